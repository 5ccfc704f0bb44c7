//! `durability`: the chance that some key loses all its copies, when nodes die at once and within a year.
//!
//! Both figures come from one curve, the chance of a loss by the number of dead nodes. Every replica set is taken to
//! hold a key, and nodes die independently: there are no racks. A repair is a wait, and then the copying that `plan`
//! computes.

pub mod sets;

use super::layout::{MAX_DESCRIBED_NODES, MAX_TOKENS, NodeLayout, default_copies, featured};
use super::plan::{TERABYTE, duration, read_bandwidth, read_data, restore_seconds};
use super::{QueryContext, line_plot, table};
use crate::command::findings::{Figure, Findings, Plot, Scale};
use crate::command::numbers::{bytes, chance, counted, grouped, significant};
use crate::command::{CommandError, Query, UsageError, units};
use crate::types::MAX_COPIES;
use sets::{ReplicaSets, all_dead};

pub fn answer(context: &QueryContext<'_>) -> Result<Findings, CommandError> {
    let query = context.query;
    let layout = NodeLayout::of(context, query.count("--nodes", 1..=MAX_DESCRIBED_NODES)?, 100)?;
    let nodes = layout.len() as u64;
    let vnodes = layout.vnodes(context, &[1, 16, 128])?;
    let copies = query.counts("--replicas", 1..=nodes.min(MAX_COPIES as u64))?;
    let copies = copies.unwrap_or_else(|| vec![default_copies(context).min(nodes)]);
    let widths = query.counts("--copysets", 1..=(nodes - 1).clamp(1, MAX_TOKENS / nodes))?.unwrap_or_default();
    let model = FailureModel::read(query, nodes, copies[copies.len() - 1])?;

    let rings = vnodes.iter().copied().map(SetRule::Ring);
    let rules: Vec<SetRule> = rings.chain(widths.into_iter().map(SetRule::Copysets)).collect();
    let mut risks = Vec::new();
    for &copies in &copies {
        for &rule in &rules {
            risks.push(model.risk(context, &layout, rule, copies)?);
        }
    }

    // The risks begin with the rings, in the order of `vnodes`. So one position serves both.
    let position = featured(context, &vnodes);
    let main = &risks[position];
    let ring = counted(vnodes[position], "virtual node");
    let deaths = match model.dead {
        1 if nodes == 1 => "the only node dies".to_owned(),
        1 => format!("1 of {} dies", counted(nodes, "node")),
        dead => format!("{} of {} die at once", grouped(dead), counted(nodes, "node")),
    };
    let at_once = shown(main.at_once);
    let per_year = shown(main.per_year);
    let blocked = chance(main.without_quorum);
    let replicas = counted(main.copies, "replica");
    let setting = match main.copying.map(duration) {
        None => "With 1 replica there is no copy to repair from, so every failure loses data.".to_owned(),
        Some(copying) => format!(
            "This assumes {replicas}, {ring}, and a repair that waits {} and copies for {copying}.",
            duration(model.wait)
        ),
    };

    Ok(Findings {
        headline: format!(
            "If {deaths}, the chance of data loss is {at_once}, and {blocked} of the keys have no quorum on average. \
             With independent failures, the chance of data loss in a year is {per_year}. {setting}"
        ),
        fields: vec![
            ("nodes", nodes.into()),
            ("dead", model.dead.into()),
            ("failures_per_year", model.failures.into()),
            ("repair_hours", (model.wait / 3_600.0).into()),
            ("data_bytes", model.data.into()),
            ("bytes_per_second", model.bandwidth.into()),
            ("trials", model.trials.into()),
        ],
        tables: vec![table("rows", "", 2, risks.iter().map(LossRisk::row).collect())],
        // A plot has at most eight curves.
        plots: risks.chunks(8).map(|risks| plot(risks, model.dead)).collect(),
        remarks: model.remarks(&risks),
    })
}

/// A rule that chooses the replicas of keys.
#[derive(Clone, Copy)]
enum SetRule {
    /// The ring with so many virtual nodes.
    Ring(u64),
    /// Copysets with this scatter width.
    Copysets(u64),
}

/// The failures that the flags describe.
struct FailureModel {
    /// Nodes that die at once.
    dead: u64,
    /// Failures of one node in a year.
    failures: f64,
    /// Seconds from a failure until the copying begins.
    wait: f64,
    /// Bytes of one copy of all keys.
    data: u64,
    /// Bytes per second that a node sends or receives.
    bandwidth: u64,
    trials: u64,
}

/// One row of the answer. A chance that is sampled has a standard error.
struct LossRisk {
    rule: SetRule,
    copies: u64,
    sets: usize,
    at_once: (f64, Option<f64>),
    without_quorum: f64,
    /// Seconds. `None` with one replica, which leaves nothing to copy from.
    copying: Option<f64>,
    per_year: (f64, Option<f64>),
    curve: Vec<f64>,
}

impl FailureModel {
    fn read(query: &Query, nodes: u64, copies: u64) -> Result<FailureModel, UsageError> {
        let dead = query.value("--dead", &format!("a number from 0 to {nodes} or a percentage"), |text| {
            let of_percent = units::percent(text).map(|percent| (percent / 100.0 * nodes as f64).round() as u64);
            of_percent.or(units::count(text)).filter(|dead| *dead <= nodes)
        })?;
        let wait = query.value("--repair", "a duration up to 30d (40m, 6h, 2d)", |text| {
            units::duration(text).map(|time| time.0 as f64 / 1e6).filter(|seconds| *seconds <= MAX_SECONDS)
        })?;

        Ok(FailureModel {
            // By default 1 % of the nodes die, but at least as many as can lose a key.
            dead: dead.unwrap_or(((nodes + 50) / 100).max(copies)),
            failures: query.share("--failures")?.unwrap_or(0.05),
            wait: wait.unwrap_or(3_600.0),
            data: read_data(query)?.unwrap_or(nodes * TERABYTE),
            bandwidth: read_bandwidth(query)?,
            trials: query.count("--trials", 1_000..=100_000_000)?.unwrap_or(10_000),
        })
    }

    fn risk(
        &self,
        context: &QueryContext<'_>,
        layout: &NodeLayout,
        rule: SetRule,
        copies: u64,
    ) -> Result<LossRisk, CommandError> {
        context.pool.check()?;
        let sets = match rule {
            SetRule::Ring(vnodes) => ReplicaSets::ring(&layout.members(vnodes), copies as usize),
            SetRule::Copysets(width) => {
                ReplicaSets::copysets(layout.len(), copies as usize, width as usize, context.seed)
            }
        };

        let all = self.data as f64;
        let rate = self.bandwidth as f64;
        let copying = if copies == 1 {
            None
        } else if copies == layout.len() as u64 {
            // No other node can take the copies, so a new one receives them all.
            Some(all / rate)
        } else {
            Some(match rule {
                SetRule::Ring(vnodes) => restore_seconds(context, layout, vnodes, copies, self.data, self.bandwidth)?,
                // Each set of the dead node is copied by one of its survivors, all at once.
                SetRule::Copysets(_) => all / sets.sets.len() as f64 / rate,
            })
        };
        if copying.is_some_and(|seconds| seconds > MAX_SECONDS) {
            return context.refuse("a repair would copy for more than 30 days", "raise --bandwidth or lower --data");
        }

        context.pool.check()?;
        let curve = sets.curve(context, self.trials)?;
        // Trials that all agree show neither that there is no error nor that a loss is certain.
        let one_trial = 1.0 / self.trials as f64;
        let estimate = |figure: &dyn Fn(&[f64]) -> f64| match (figure(&curve.chances), curve.error(figure)) {
            (chance, Some(error)) => (chance.min(1.0), Some(error.max(chance * one_trial))),
            (chance, None) => (chance.min(1.0 - f64::EPSILON), None),
        };

        let dead = self.dead as usize;
        let at_once = match sets.obvious(dead) {
            Some(chance) => (chance, None),
            None => estimate(&|curve| curve[dead]),
        };
        let repair_years = copying.map_or(0.0, |seconds| (self.wait + seconds) / (365.0 * DAY));
        let per_year = estimate(&|curve| loss_per_year(curve, self.failures, repair_years));
        let without_quorum = without_quorum(copies as usize, dead, layout.len());
        Ok(LossRisk {
            rule,
            copies,
            sets: sets.sets.len(),
            at_once,
            without_quorum,
            copying,
            per_year,
            curve: curve.chances,
        })
    }

    fn remarks(&self, risks: &[LossRisk]) -> Vec<String> {
        let failures = chance(self.failures);
        let wait = duration(self.wait);
        let data = bytes(self.data);
        let bandwidth = bytes(self.bandwidth);
        let share =
            |risk: &LossRisk| format!("{} with {}", chance(risk.without_quorum), counted(risk.copies, "replica"));
        let mut blocked: Vec<_> = risks.iter().map(share).collect();
        // The share depends only on the number of replicas, and risks with the same number are neighbours.
        blocked.dedup();

        let mut remarks = vec![
            "sets: distinct replica sets. A key is lost when all nodes of its replica set are dead.".to_owned(),
            format!("Keys without a quorum, on average, for any placement: {}.", blocked.join(", ")),
            format!("Nodes fail independently, at a rate of {failures} per year (--failures)."),
        ];

        let repaired: Vec<_> = risks.iter().filter(|risk| risk.copying.is_some()).collect();
        if !repaired.is_empty() {
            remarks.push(format!(
                "A repair waits {wait} (--repair), then copies the dead node's part of {data} (--data) at \
                 {bandwidth}/s per node (--bandwidth)."
            ));
        }
        if repaired.iter().any(|risk| risk.sets == 1) {
            remarks.push("If every node holds every key, a repair copies all data to a new node.".to_owned());
        }
        if repaired.windows(2).any(|pair| pair[0].copies == pair[1].copies && pair[0].sets != pair[1].sets) {
            remarks.extend([
                "Fewer sets make a loss at once rarer, but larger. More sets spread a repair over more nodes."
                    .to_owned(),
                "The ranking for a year therefore depends on --repair, --data and --bandwidth.".to_owned(),
            ]);
        }
        if risks.iter().any(|risk| risk.at_once.1.is_some()) {
            remarks.push(format!("error: the standard error of {} trials.", grouped(self.trials)));
        }
        if repaired.iter().any(|risk| matches!(risk.rule, SetRule::Copysets(_))) {
            remarks.push("copysets S: each node shares keys with about S others (Cidon et al. 2013).".to_owned());
        }
        remarks
    }
}

impl LossRisk {
    fn name(&self) -> String {
        match self.rule {
            SetRule::Ring(vnodes) => counted(vnodes, "vnode"),
            SetRule::Copysets(width) => format!("copysets {width}"),
        }
    }

    fn row(&self) -> Vec<Figure> {
        let (placement, vnodes, width) = match self.rule {
            SetRule::Ring(vnodes) => ("ring", Some(vnodes), None),
            SetRule::Copysets(width) => ("copysets", None, Some(width)),
        };
        let error = |(_, error): (f64, Option<f64>)| {
            error.map_or("exact".to_owned(), |error| significant(error * 100.0) + " %")
        };
        let copying = self.copying.map_or("-".to_owned(), duration);
        vec![
            Figure::new("placement", "placement", placement, self.name()),
            Figure::new("vnodes", "", vnodes, ""),
            Figure::new("scatter_width", "", width, ""),
            Figure::count("replicas", "replicas", self.copies),
            Figure::count("sets", "sets", self.sets as u64),
            Figure::new("loss", "loss\nat once", self.at_once.0, shown(self.at_once)),
            Figure::new("loss_error", "error", self.at_once.1, error(self.at_once)),
            Figure::words("method", "", if self.at_once.1.is_some() { "sampled" } else { "exact" }),
            Figure::chance("without_quorum", "", self.without_quorum),
            Figure::new("copying_hours", "copying", self.copying.map(|seconds| seconds / 3_600.0), copying),
            Figure::new("loss_per_year", "loss in\na year", self.per_year.0, shown(self.per_year)),
            Figure::new("loss_per_year_error", "", self.per_year.1, ""),
        ]
    }
}

/// Formats a chance. A sample that cannot be told from certainty gives only a bound.
fn shown(estimate: (f64, Option<f64>)) -> String {
    match estimate {
        (figure, Some(error)) if figure + error >= 1.0 => format!("over {}", chance(figure - 3.0 * error)),
        (figure @ 1e-14..1e-5, _) => {
            let units = [(1e12, " trillion"), (1e9, " billion"), (1e6, " million")];
            let (unit, name) = units.into_iter().find(|(unit, _)| figure * unit <= 1.0).unwrap_or((1e3, " thousand"));
            format!("1 in {}{name}", significant(1.0 / figure / unit))
        }
        (figure, _) => chance(figure),
    }
}

fn plot(risks: &[LossRisk], dead: u64) -> Plot {
    // The axis ends where a loss is nearly certain on every curve, but not before the mark.
    let nearly_certain = |risk: &LossRisk| risk.curve.iter().take_while(|chance| **chance < 0.99).count();
    let last = risks.iter().map(nearly_certain).fold(dead as usize, usize::max);
    let curve = |risk: &LossRisk| {
        let points = (0..last).step_by(last / 200 + 1).chain([last]).map(|dead| (dead as f64, risk.curve[dead]));
        (format!("{}, {}", risk.name(), counted(risk.copies, "replica")), points.collect())
    };

    let labels = ["chance of data loss", "nodes that die at once"];
    let mark = format!("{} dead", grouped(dead));
    line_plot(labels, (Scale::Linear, Scale::Percent), risks.iter().map(curve).collect(), vec![(dead as f64, mark)])
}

/// Returns the mean share of keys with no live majority if `dead` random nodes die. It is the same for every placement.
fn without_quorum(copies: usize, dead: usize, nodes: usize) -> f64 {
    let exactly = |alive: usize| {
        let ways: f64 = (0..alive).map(|taken| (copies - taken) as f64 / (taken + 1) as f64).product();
        ways * all_dead(alive, nodes - dead, nodes) * all_dead(copies - alive, dead, nodes - alive)
    };
    // Rounding must not turn a certainty into "nearly 100 %".
    if nodes - dead <= copies / 2 { 1.0 } else { (0..=copies / 2).map(exactly).sum() }
}

/// Returns the chance of a loss within a year. `curve` has the chance of a loss by the number of dead nodes.
///
/// The number of nodes under repair is binomial. One more failure causes a loss as often as the curve rises there.
/// That rate is taken as constant, which holds while a repair is short beside a year.
fn loss_per_year(curve: &[f64], failures: f64, repair_years: f64) -> f64 {
    let nodes = curve.len() - 1;
    let down = failures * repair_years / (1.0 + failures * repair_years);

    let mut losses = 0.0;
    let mut safe = 0.0;
    for dead in (0..nodes).take_while(|dead| curve[*dead] < 1.0) {
        let time_share = binomial(nodes, dead, down);
        losses += time_share * (nodes - dead) as f64 * failures * (curve[dead + 1] - curve[dead]);
        safe += time_share * (1.0 - curve[dead]);
    }

    // Losses at a constant rate give the chance 1 - e^-rate. `expm1` keeps a tiny chance from being rounded to 0.
    if safe > 1e-100 { -libm::expm1(-losses.max(0.0) / safe) } else { 1.0 }
}

/// Returns the chance that exactly `dead` of `nodes` are dead, if each is dead with a chance below 1.
fn binomial(nodes: usize, dead: usize, chance: f64) -> f64 {
    // Logarithms are used because the factorials of thousands of nodes overflow a float.
    let log_factorial = |number: usize| libm::lgamma(number as f64 + 1.0);
    let ways = log_factorial(nodes) - log_factorial(dead) - log_factorial(nodes - dead);
    // With a chance of 0 the logarithm is infinite, and 0 times that is NaN.
    let deaths = if dead == 0 { 0.0 } else { dead as f64 * libm::log(chance) };
    libm::exp(ways + deaths + (nodes - dead) as f64 * libm::log1p(-chance))
}

const DAY: f64 = 86_400.0;
/// The longest wait, and the longest copying: [`loss_per_year`] needs repairs that are short beside a year.
const MAX_SECONDS: f64 = 30.0 * DAY;

#[cfg(test)]
mod tests;
