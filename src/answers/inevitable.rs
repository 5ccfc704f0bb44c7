//! `inevitable`: finds the moment that decided a lost write, a stale read, a refused request or a violation.
//!
//! A run is replayed exactly up to a moment, and continued many times with other random numbers. The share of these
//! replays that end in the same way is the chance of the ending at that moment. The cause is where the chance jumps.
//!
//! The requests stay in every replay, so "the same way" means that the same request has the same kind of ending. A
//! [`session`] keeps its typed faults too; a [`seed`] draws its later faults anew.

mod curve;
mod seed;
mod session;

use std::sync::atomic::Ordering;

use super::{Pool, line_plot, table};
use crate::cluster::{BadEnding, BadEndingKind, Branch, Cluster, Fork};
use crate::command::findings::{Figure, Findings, Scale};
use crate::command::render::{counted, timespan};
use crate::command::{CommandError, Query, escape};
use crate::types::Time;
use crate::types::rng::RngStreams;
use curve::{ChanceCurve, ChanceJump, HitRate};
pub use seed::answer;
pub use session::{PastCommand, SessionHistory, answer_session};

/// Plays a run again, until its end or until the second argument says that it is done.
type Replayer<'a> = &'a (dyn Fn(Branch, &dyn Fn(&Cluster) -> bool) -> Result<Branch, CommandError> + Sync);

/// The search for the cause of one bad ending.
struct CauseSearch<'a> {
    pool: &'a Pool,
    seed: u64,
    trials: u64,
    original: &'a Branch,
    ending: &'a BadEnding,
    /// The ending in words: "the loss of 'put a 1'".
    name: String,
}

impl CauseSearch<'_> {
    /// Measures the chance of the ending at a moment. Measurements of one `round` use the same random numbers.
    fn measure(&self, replay: Replayer<'_>, moment: u64, round: u64) -> Result<HitRate, CommandError> {
        let hits = self.pool.map(&format!("replays from moment {moment}"), self.trials as usize, |trial| {
            let streams =
                RngStreams::new(RngStreams::new(self.seed).number(&format!("replay {trial} of round {round}")));
            let branch = replay(Branch::at(Fork { moment, streams }), &|cluster| self.is_done(cluster))?;
            Ok(u64::from(branch.endings.contains_key(self.ending)))
        })?;
        Ok(HitRate { hits: hits.into_iter().sum::<Result<_, CommandError>>()?, trials: self.trials })
    }

    fn is_done(&self, cluster: &Cluster) -> bool {
        cluster.has_decided(self.ending) || self.pool.interrupt.load(Ordering::Relaxed)
    }

    /// Returns the curve and its jumps as findings, and the chance at the start.
    fn run(&self, replay: Replayer<'_>) -> Result<(Findings, HitRate), CommandError> {
        let (end, ended) = self.original.endings[self.ending];
        let curve = ChanceCurve::measure(end, |moment, round| self.measure(replay, moment, round))?;
        let asked = Branch::describing(curve.points.keys().copied());
        let mut moments = replay(asked, &|cluster| self.is_done(cluster))?.described;
        self.pool.check()?;
        let last = moments.range(..end).map(|(_, (time, _))| *time).fold(ended, Time::max);
        moments.insert(end, (last, String::new()));

        let (start, name) = (curve.points[&0], &self.name);
        let cause = curve.cause().map(|jump| (jump, &moments[&jump.moment]));
        let headline = match cause {
            Some((ChanceJump { before, after, .. }, (time, what))) => {
                format!("The chance of {name} jumps from {before} to {after} at {}: {what}.", timespan(*time))
            }
            None if start.hits == start.trials => {
                format!("From the start, {name} was inevitable: it happens in {0} of {0} replays.", start.trials)
            }
            None => format!("No single moment stands out as the cause of {name}. At the start its chance is {start}."),
        };
        let points = curve.points.iter().map(|(moment, rate)| (moments[moment].0, *rate));
        let point = |(time, rate): (Time, HitRate)| {
            let (low, high) = rate.interval();
            serde_json::json!({ "virtual_us": time.0, "chance": rate.share(), "low": low, "high": high })
        };
        let mut fields = vec![
            ("ending", self.ending.kind.name().into()),
            ("virtual_us", ended.0.into()),
            ("trials", self.trials.into()),
            ("curve", points.clone().map(point).collect()),
        ];
        let milliseconds = |time: Time| time.0 as f64 / 1_000.0;
        let curves = vec![(String::new(), points.map(|(at, rate)| (milliseconds(at), rate.share())).collect())];
        let marks = cause.iter().map(|(_, (time, _))| (milliseconds(*time), "cause".to_owned())).collect();
        let labels = [&format!("chance of {name}"), "virtual time, ms"];
        let plot = line_plot(labels, (Scale::Linear, Scale::Percent), curves, marks);
        let rows = curve.jumps.iter().map(|jump| jump_row(jump, &moments[&jump.moment])).collect();
        let mut tables = vec![table("rows", "", 1, rows)];
        if curve.jumps.is_empty() {
            tables.clear();
            fields.push(("rows", serde_json::json!([])));
        }
        let remarks = self.remarks(&curve, ended);
        Ok((Findings { headline, fields, tables, plots: vec![plot], remarks, ..Findings::default() }, start))
    }

    fn remarks(&self, curve: &ChanceCurve, ended: Time) -> Vec<String> {
        let error = match curve.cause() {
            Some(jump) => format!("{} before the jump and {} after it", jump.before.range(), jump.after.range()),
            None => format!("{} at the start", curve.points[&0].range()),
        };
        let (replays, ended) = (counted(self.trials, "replay"), timespan(ended));
        let mut remarks = vec![format!(
            "The ending came at {ended}. Each chance counts {replays} (--trials). With 95 % confidence it is {error}."
        )];
        if self.original.endings.len() > 1 {
            remarks.push(format!("Bad endings in this run: {}. Choose with --ending and --key.", count(self.original)));
        }
        remarks
    }
}

fn jump_row(ChanceJump { before, after, .. }: &ChanceJump, (time, what): &(Time, String)) -> Vec<Figure> {
    vec![
        Figure::new("virtual_us", "at", time.0, timespan(*time)),
        Figure::new("before", "before", before.share(), before.to_string()),
        Figure::new("after", "after", after.share(), after.to_string()),
        Figure::words("event", "what happened", what),
    ]
}

fn trials(query: &Query) -> Result<Option<u64>, CommandError> {
    Ok(query.count("--trials", 10..=100_000)?)
}

/// Returns the ending with the lowest `rank` among those that the flags allow. `rank` gets a kind and a moment.
fn choose<'a, R: Ord>(
    query: &Query,
    original: &'a Branch,
    rank: impl Fn(BadEndingKind, u64) -> R,
    hint: &str,
) -> Result<&'a BadEnding, CommandError> {
    let named = |text: &str| BadEndingKind::ALL.into_iter().find(|kind| kind.name().eq_ignore_ascii_case(text));
    let kind = query.value("--ending", "lost, stale, refused or violation", named)?;
    let allowed = original.endings.iter().filter(|(ending, _)| {
        let has_key = |typed: &str| ending.request.key.as_ref().is_some_and(|key| key.bytes() == typed.as_bytes());
        kind.is_none_or(|kind| kind == ending.kind) && query.text("--key").is_none_or(has_key)
    });
    let problem = match allowed.min_by_key(|(ending, (moment, _))| rank(ending.kind, *moment)) {
        Some((ending, _)) => return Ok(ending),
        None if original.endings.is_empty() => {
            format!("no write was lost, no read was stale and no request was refused; {hint}")
        }
        None => format!("no bad ending fits --ending and --key; this run has {}", count(original)),
    };
    Err(query.error(problem).into())
}

/// Returns "1 lost, 12 refused".
fn count(run: &Branch) -> String {
    let of_kind = |kind: BadEndingKind| {
        let count = run.endings.keys().filter(|ending| ending.kind == kind).count();
        (count > 0).then(|| format!("{count} {}", kind.name()))
    };
    BadEndingKind::ALL.into_iter().filter_map(of_kind).collect::<Vec<_>>().join(", ")
}

/// Returns an ending in words. `subject` is its request, or the invariant of a violation.
fn name(kind: BadEndingKind, subject: &str) -> String {
    match kind {
        BadEndingKind::Violation => format!("a violation of {subject}"),
        BadEndingKind::Lost => format!("the loss of {subject}"),
        BadEndingKind::Stale => format!("a stale answer to {subject}"),
        BadEndingKind::Refused => format!("the failure of {subject}"),
    }
}

fn quoted(command: &str) -> String {
    format!("'{}'", escape::abbreviated(command.as_bytes()))
}

#[cfg(test)]
mod tests;
