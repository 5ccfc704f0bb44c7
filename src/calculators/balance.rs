//! `balance`: how evenly the ring and three other consistent hashing schemes spread keys, and what they cost.
//!
//! Load counts every copy of a key. The other schemes place only one copy, so they appear only with `--replicas 1`.
//! Load is computed over the whole hash space unless keys are given; data movement always is.

mod hashing;
mod keys;
pub mod random_rings;

use kvsim_core::types::MAX_COPIES;

use super::layout::{
    MAX_DESCRIBED_NODES, MAX_INTERVAL_TOKENS, MAX_TOKENS, NodeLayout, default_copies, featured, normalized,
};
use super::{QueryContext, bar_plot, line_plot, table};
use crate::command::findings::{Figure, Findings, Plot, Scale};
use crate::command::numbers::{bytes, chance, counted, grouped, percent, significant};
use crate::command::{CommandError, UsageError, units};
use hashing::{HashScheme, KeyLocator};
use keys::KeySource;
use random_rings::{INTERVAL, RandomRings, loads, quantile, sorted, spread};

pub fn answer(context: &QueryContext<'_>) -> Result<Findings, CommandError> {
    let layouts = read_layouts(context)?;
    let largest = &layouts[layouts.len() - 1];
    let vnodes = largest.vnodes(context, &[1, 8, 32, 128])?;
    let keys = KeySource::read(context)?;
    let copies = context.query.count("--replicas", 1..=MAX_COPIES as u64)?.unwrap_or(default_copies(context));
    let mut cases = build_cases(context, &layouts, &vnodes, copies as u8)?;
    let mut remarks = case_remarks(&cases, largest, copies);

    // The costs come before the keys: counting keys may drop a slow case, whose costs are still shown.
    let is_timed = context.query.has("--time");
    let mut costs = Vec::new();
    for case in &cases {
        context.pool.check()?;
        costs.push(case.cost_row(is_timed));
    }
    remarks.push(if is_timed { TIME_REMARK } else { "--time adds the time of a lookup." }.to_owned());

    let count = match &keys {
        Some(keys) => Some(count_keys(context, keys, &mut cases, &mut remarks)?),
        None => None,
    };
    let zipf = if let Some(KeySource::Numbered { zipf, .. }) = keys { zipf } else { None };
    let title = match (count, zipf) {
        (None, _) => "load, for uniform keys".to_owned(),
        (Some(count), None) => format!("load, for {}", counted(count, "key")),
        (Some(count), Some(zipf)) => format!("load, for requests to {} (zipfian, {zipf})", counted(count, "key")),
    };
    let rows = cases.iter().map(|case| case.load_row(context)).collect::<Result<_, _>>()?;

    // Each cluster's cases start with its rings in `vnodes` order, so one index fits both lists.
    let by_size: Vec<_> = cases.chunk_by(|one, other| one.layout.len() == other.layout.len()).collect();
    let position = featured(context, &vnodes);
    let main = &by_size[by_size.len() - 1][position];
    let mut plots = vec![main.share_plot()];
    if vnodes.len() > 1 {
        // A terminal shows only the first plot, so the comparison goes first if there are several clusters.
        plots.insert(usize::from(layouts.len() == 1), vnodes_plot(&by_size, &vnodes));
    }

    Ok(Findings {
        headline: headline(largest, vnodes[position], copies, main.fullest(), count.is_some()),
        fields: vec![
            ("ids", largest.labels.iter().map(|label| &**label).collect()),
            ("weights", largest.weights.clone().into()),
            ("replicas", copies.into()),
            ("keys", count.into()),
            ("zipf", zipf.into()),
        ],
        tables: vec![table("rows", &title, 2, rows), table("costs", "costs, for uniform keys", 2, costs)],
        plots,
        remarks,
        ..Findings::default()
    })
}

/// Describes the load of the fullest node, and its cause. `has_keys` is true if keys were counted.
fn headline(layout: &NodeLayout, vnodes: u64, copies: u64, fullest: f64, has_keys: bool) -> String {
    let copies_held = copies.min(layout.len() as u64);
    let is_too_heavy = normalized(&layout.weights).iter().any(|share| share * copies_held as f64 > 1.0 + 1e-9);
    let rule = if is_too_heavy {
        " A node holds at most one copy of a key, which limits the fair share of the heaviest."
    } else if copies >= layout.len() as u64 {
        " Every node holds every key."
    } else if has_keys {
        // Few keys or popular ones leave a spread that no number of virtual nodes removes.
        ""
    } else {
        " On average, four times as many virtual nodes halve the spread."
    };

    let ring = counted(vnodes, "virtual node");
    let replicas = counted(copies_held, "replica");
    let node = match layout.len() {
        1 => "the only node".to_owned(),
        nodes => format!("the fullest of {}", counted(nodes as u64, "node")),
    };
    format!("With {ring} and {replicas}, {node} has {fullest:.2} times its fair share.{rule}")
}

/// Returns the remarks on how to read the tables, and on what the cases leave out.
fn case_remarks(cases: &[BalanceCase<'_>], largest: &NodeLayout, copies: u64) -> Vec<String> {
    let mut remarks = vec![LOAD_REMARK.to_owned(), INTERVAL_REMARK.to_owned(), MOVE_REMARK.to_owned()];
    if cases.iter().any(|case| case.vnodes().is_some() && case.random_rings().is_none()) {
        remarks.push(format!(
            "Rings of over {} tokens have intervals only with --replicas 1.",
            grouped(MAX_INTERVAL_TOKENS)
        ));
    }
    if copies > 1 {
        remarks.push("--replicas 1 adds jump hash, rendezvous hashing and Maglev, which place one copy.".to_owned());
    } else if !cases.iter().any(|case| case.scheme == HashScheme::Jump && case.layout.len() == largest.len()) {
        remarks.push("Jump hash is omitted: it does not support weights.".to_owned());
    }
    if largest.weights.iter().any(|weight| *weight != 1.0) {
        remarks.push(
            "A node of weight 2 has twice the virtual nodes and twice the fair share, up to one copy of every key."
                .to_owned(),
        );
    }
    remarks
}

/// Returns the clusters to compare, at least one, from small to large.
fn read_layouts(context: &QueryContext<'_>) -> Result<Vec<NodeLayout>, UsageError> {
    let query = context.query;
    let weight = |text: &str| units::decimal(text).filter(|weight| (0.01..=100.0).contains(weight));
    let list = |text: &str| text.split(',').map(weight).collect::<Option<Vec<_>>>();
    let weights = query.value("--weights", "a list of weights from 0.01 to 100 (2,2,0.5)", list)?;
    let mut layouts = match (query.counts("--nodes", 1..=MAX_DESCRIBED_NODES)?, context.cluster) {
        (Some(counts), _) => counts.into_iter().map(NodeLayout::numbered).collect(),
        (None, Some(cluster)) => vec![NodeLayout::of(cluster)],
        (None, None) => vec![NodeLayout::numbered(12)],
    };
    if layouts[0].labels.is_empty() {
        return Err(query.error("the cluster has no nodes", "describe one with --nodes 12"));
    }

    let Some(weights) = weights else { return Ok(layouts) };
    if weights.len() > layouts[0].len() {
        return Err(query.error("there are more weights than nodes", "raise --nodes"));
    }
    for layout in &mut layouts {
        // The flag overrides all session weights; unlisted nodes get weight 1.
        layout.weights.fill(1.0);
        layout.weights[..weights.len()].copy_from_slice(&weights);
    }
    Ok(layouts)
}

/// Returns for each cluster its rings, then the other schemes.
fn build_cases<'a>(
    context: &QueryContext<'_>,
    layouts: &'a [NodeLayout],
    vnodes: &[u64],
    copies: u8,
) -> Result<Vec<BalanceCase<'a>>, CommandError> {
    let mut cases = Vec::new();
    let mut tokens = 0;
    for layout in layouts {
        tokens += vnodes.iter().flat_map(|vnodes| layout.tokens(*vnodes)).sum::<u64>();
        cases.extend(vnodes.iter().map(|&vnodes| (layout, HashScheme::Ring { vnodes, copies })));
        // The other schemes place only one copy, and jump hash has no weights.
        if copies == 1 {
            if layout.weights.iter().all(|weight| *weight == 1.0) {
                cases.push((layout, HashScheme::Jump));
            }
            cases.push((layout, HashScheme::Rendezvous));
            cases.push((layout, HashScheme::maglev(layout.len())));
        }
    }
    if tokens > 2 * MAX_TOKENS {
        let problem = format!("all rings together have at most {} tokens", grouped(2 * MAX_TOKENS));
        return context.refuse(problem, "use fewer --vnodes");
    }

    context.pool.map("placements", cases.len(), |index| {
        let (layout, scheme) = cases[index];
        BalanceCase::new(layout, scheme)
    })
}

/// Recomputes each case's shares from actual keys, and returns the key count.
fn count_keys(
    context: &QueryContext<'_>,
    keys: &KeySource,
    cases: &mut Vec<BalanceCase<'_>>,
    remarks: &mut Vec<String>,
) -> Result<u64, CommandError> {
    let max_nodes = (MAX_RENDEZVOUS_DRAWS / keys.rough_count().max(1)).max(20);
    let is_slow =
        |case: &mut BalanceCase<'_>| case.scheme == HashScheme::Rendezvous && case.layout.len() as u64 > max_nodes;
    if cases.extract_if(.., is_slow).count() > 0 {
        remarks.push(format!("Rendezvous is omitted: it is too slow on more than {}.", counted(max_nodes, "node")));
    }

    let locators: Vec<_> = cases.iter().map(|case| (&case.locator, case.layout.len())).collect();
    let (count, shares) = keys.count(context, &locators)?;
    for (case, shares) in cases.iter_mut().zip(shares) {
        case.shares = shares;
    }
    Ok(count)
}

/// One scheme on one cluster.
struct BalanceCase<'a> {
    layout: &'a NodeLayout,
    scheme: HashScheme,
    locator: KeyLocator,
    shares: Vec<f64>,
    /// The share that moves when a node joins, and its minimum.
    added: (f64, f64),
    /// The same when the last node leaves, unless too few would be left for all copies.
    removed: Option<(f64, f64)>,
}

impl BalanceCase<'_> {
    fn new(layout: &NodeLayout, scheme: HashScheme) -> BalanceCase<'_> {
        let locator = scheme.build(layout);
        let more = layout.clone().with(None, 1.0);
        let added = scheme.build(&more).moved(&more, &locator);

        let last = layout.len() - 1;
        let fewer = NodeLayout { labels: layout.labels[..last].to_vec(), weights: layout.weights[..last].to_vec() };
        // If every node holds every key, the copies of a leaving node have nowhere to go.
        let has_receiver = last >= scheme.copies().into();
        let removed = has_receiver.then(|| locator.moved(layout, &scheme.build(&fewer)));
        BalanceCase { layout, scheme, shares: locator.shares(layout), locator, added, removed }
    }

    fn sorted_loads(&self) -> Vec<f64> {
        sorted(loads(&self.shares, &self.layout.fair_shares(self.scheme.copies())))
    }

    fn fullest(&self) -> f64 {
        quantile(&self.sorted_loads(), 1.0)
    }

    /// Returns the scheme's JSON name and display name.
    fn names(&self) -> (&'static str, String) {
        match self.scheme {
            HashScheme::Ring { vnodes, .. } => ("ring", counted(vnodes, "vnode")),
            HashScheme::Jump => ("jump", "jump hash".to_owned()),
            HashScheme::Rendezvous => ("rendezvous", "rendezvous".to_owned()),
            HashScheme::Maglev(_) => ("maglev", "Maglev".to_owned()),
        }
    }

    fn vnodes(&self) -> Option<u64> {
        if let HashScheme::Ring { vnodes, .. } = self.scheme { Some(vnodes) } else { None }
    }

    /// Returns the number of random rings for its intervals, if it gets any.
    fn random_rings(&self) -> Option<usize> {
        let vnodes = self.vnodes()?;
        if self.scheme.copies() == 1 { Some(RANDOM_RINGS) } else { self.layout.rings_for_interval(vnodes) }
    }

    fn key_cells(&self) -> Vec<Figure> {
        let (value, text) = self.names();
        vec![
            Figure::count("nodes", "nodes", self.layout.len() as u64),
            Figure::new("placement", "placement", value, text),
            Figure::new("vnodes", "", self.vnodes(), ""),
        ]
    }

    fn load_row(&self, context: &QueryContext<'_>) -> Result<Vec<Figure>, CommandError> {
        let rings = match self.vnodes().zip(self.random_rings()) {
            Some((vnodes, count)) => {
                Some(RandomRings::draw(context, self.layout, vnodes, self.scheme.copies(), count)?)
            }
            None => None,
        };
        let interval = |field, heading, of: fn(&RandomRings) -> &[f64]| {
            let ends = rings.as_ref().map(|rings| INTERVAL.map(|share| quantile(of(rings), share)));
            let text = ends.map_or("-".to_owned(), |[low, high]| format!("{low:.2} to {high:.2}"));
            Figure::new(field, heading, ends.map(Vec::from), text)
        };

        let loads = self.sorted_loads();
        let load = |name, load: f64| Figure::new(name, name, load, format!("{load:.2}"));
        let mut row = self.key_cells();
        row.extend([
            Figure::new("spread", "spread", spread(&loads), percent(spread(&loads))),
            load("emptiest", loads[0]),
            load("fullest", self.fullest()),
            interval("fullest_99", "fullest,\n99 % interval", |rings| &rings.fullest),
            interval("node_99", "any node,\n99 % interval", |rings| &rings.loads),
            Figure::new("shares", "", self.shares.clone(), ""),
        ]);
        Ok(row)
    }

    fn cost_row(&self, is_timed: bool) -> Vec<Figure> {
        let share = |field, heading, share: Option<f64>| {
            Figure::new(field, heading, share, share.map_or("-".to_owned(), chance))
        };
        let (add_moved, add_minimum) = self.added;
        let memory = self.locator.bytes() as u64;

        let mut row = self.key_cells();
        row.extend([
            Figure::chance("add_moved", "moved\non add", add_moved),
            Figure::chance("add_minimum", "minimum", add_minimum),
            share("remove_moved", "moved\non remove", self.removed.map(|(moved, _)| moved)),
            share("remove_minimum", "minimum", self.removed.map(|(_, minimum)| minimum)),
            Figure::new("memory_bytes", "memory", memory, bytes(memory)),
        ]);
        if is_timed {
            let micros = self.locator.lookup_time();
            row.push(Figure::new("lookup_us", "lookup", micros, format!("{} ns", significant(micros * 1_000.0))));
        }
        row
    }

    fn share_plot(&self) -> Plot {
        let (_, name) = self.names();
        if self.layout.len() > MAX_BARS {
            let curves = vec![(name, (1..).map(f64::from).zip(self.sorted_loads()).collect())];
            let labels = ["load of each node", "nodes, from the emptiest to the fullest"];
            return line_plot(labels, (Scale::Linear, Scale::Linear), curves);
        }

        let nodes = self.layout.labels.iter().zip(&self.shares);
        let bars = nodes.map(|(label, share)| (label.to_string(), *share, chance(*share))).collect();
        // One line can show the fair share only if it is the same for all nodes.
        let fair = self.layout.fair_shares(self.scheme.copies());
        let limit = fair.iter().all(|share| *share == fair[0]).then_some((fair[0], "fair share"));
        bar_plot(&format!("share of each node with {name}"), bars, limit)
    }
}

fn vnodes_plot(by_size: &[&[BalanceCase<'_>]], vnodes: &[u64]) -> Plot {
    let curve = |cases: &&[BalanceCase<'_>]| {
        let points = vnodes.iter().zip(*cases).map(|(vnodes, case)| (*vnodes as f64, case.fullest()));
        (counted(cases[0].layout.len() as u64, "node"), points.collect())
    };
    let labels = ["load of the fullest node", "virtual nodes"];
    line_plot(labels, (Scale::Log, Scale::Linear), by_size.iter().map(curve).collect())
}

const LOAD_REMARK: &str =
    "Load is a node's share of all copies divided by its fair share. Spread is the standard deviation of the loads.";
const INTERVAL_REMARK: &str = "The intervals are over rings with random node names, for uniform keys.";
const MOVE_REMARK: &str =
    "moved: the share of all copies that moves. minimum: the share of the node that joins, or of the last node.";
const TIME_REMARK: &str = "Lookup times are wall-clock times on this machine. They vary from run to run.";
/// The sample size for one replica, where sampling is cheap. Leaves ten rings in each tail.
const RANDOM_RINGS: usize = 2_000;
/// Rendezvous draws once for every key and node. These draws take a few seconds.
const MAX_RENDEZVOUS_DRAWS: u64 = 2_000_000_000;
/// More bars do not fit a terminal.
const MAX_BARS: usize = 24;

#[cfg(test)]
mod tests;
