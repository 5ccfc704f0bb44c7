//! Checks every invariant against the current state. Ids such as WAL-3 name an [`Invariant`].
//!
//! The checks compare the nodes with naive reference implementations and with the history of
//! acknowledged writes. They have no side effects, so runs stay deterministic (DET-1). The report
//! notes what could not be checked: nodes that are down, writes in flight, a ring change in
//! progress.

mod control_plane;
mod copies;
mod rings;

use kvsim_core::protocol::hints::HintCounts;
use kvsim_core::ring::topology::Stage;
use kvsim_core::types::{Invariant, Violation};

use super::Checkers;
use super::ack_history::MAX_FINDINGS;
use super::rules::shown;
use crate::api::stage_name;
use crate::api::summary::down_note;
use crate::api::{CheckReport, QueueCounts};
use crate::world::World;

impl CheckReport {
    /// Records that a `check`, named after its invariants, has covered `count` items and found
    /// these violations.
    fn add(
        &mut self,
        check: &'static str,
        count: u64,
        violations: impl IntoIterator<Item = Violation>,
    ) {
        self.checked.push((check, count));

        // List the first violations, and replace the rest with one entry: "and 7 more like this".
        let mut violations = violations.into_iter();
        self.violations.extend(violations.by_ref().take(MAX_FINDINGS));
        if let Some(next) = violations.next() {
            self.violations.push(next.with_others(check, violations.count()));
        }
    }

    /// Records one result for each item checked: its violation, or `None`.
    fn add_each(
        &mut self,
        check: &'static str,
        results: impl IntoIterator<Item = Option<Violation>>,
    ) {
        let mut count = 0;
        let mut violations = Vec::new();
        for result in results {
            count += 1;
            violations.extend(result);
        }
        self.add(check, count, violations);
    }
}

/// One check of the present state.
pub(crate) struct StateCheck<'a> {
    pub world: &'a World,
    pub checkers: &'a mut Checkers,
    /// True if a test's observer checks every event, and so covers [`NEED_EVERY_EVENT`].
    pub is_observed: bool,
    /// The ring change in progress: its stage, if it is in one, and the percent done.
    pub ring_change: Option<(Option<Stage>, u8)>,
    /// The hint counts of all processes, from the metrics.
    pub hints: HintCounts,
    /// The successful, failed and indeterminate operation counts, from the metrics.
    pub operations: [u64; 3],
}

/// Reports progress before a long step of a check. Returns `None` if the check is to stop, so
/// callers write `next_step()?`.
type NextStep<'a> = &'a mut dyn FnMut() -> Option<()>;

impl StateCheck<'_> {
    /// Runs all checks. Calls `should_continue` with the percent done before each long step, and
    /// stops with `None` if it returns false.
    pub fn run(mut self, should_continue: &mut dyn FnMut(u8) -> bool) -> Option<CheckReport> {
        // `check_stores` and `check_copies` each read every log. A last step compares the copies.
        let steps = 2 * self.world.hosts.processes().count() + 1;
        let mut done = 0;
        let next_step = &mut || {
            let percent = (100 * done / steps) as u8;
            done += 1;
            if should_continue(percent) { Some(()) } else { None }
        };

        // Violations that were found as they happened come first, since they are nearer to the
        // cause.
        let mut violations = self.checkers.violations.clone();
        for violation in &mut violations {
            if let Some(at) = violation.at {
                violation.what.push_str(&format!(" (at {} us)", at.0));
            }
        }

        let mut unchecked = if self.is_observed { Vec::new() } else { NEED_EVERY_EVENT.to_vec() };
        unchecked.extend(NEED_A_CAMPAIGN);
        let mut report = CheckReport {
            checked: Vec::new(),
            unchecked,
            violations,
            anomalies: self.checkers.acks.anomalies.counts(),
            notes: self.limitations(),
        };

        self.check_rings(&mut report);
        check_stores(self.world, &mut report, next_step)?;
        self.check_copies(&mut report, next_step)?;
        report.add_each("STAT-1, HINT-1", self.check_counters());
        check_hints(self.world, &mut report);
        self.check_answers(&mut report);
        self.check_control_plane(&mut report);
        Some(report)
    }

    /// Returns a note for each circumstance that limits the check.
    fn limitations(&self) -> Vec<String> {
        let world = self.world;
        let one_down = "data that only it holds is not checked";
        let many_down = "data that only they hold is not checked";
        let mut notes = down_note(&world.hosts.down_nodes(), one_down, many_down);
        for (id, name, _) in world.hosts.running() {
            if !world.hosts.is_readable(id) {
                notes.push(format!(
                    "the log of {name} has failed, so it is not checked until the node restarts"
                ));
            }
        }

        if let Some((stage, percent)) = self.ring_change {
            let stage = stage_name(stage);
            notes.push(format!(
                "a ring change is in progress ({stage}, {percent}%), so copies are not counted"
            ));
        }
        let in_flight = world.clients.counts().in_flight;
        match in_flight {
            0 => {}
            1 => notes.push(
                "1 operation is in flight, so its write may or may not take effect".to_owned(),
            ),
            _ => notes.push(format!(
                "{in_flight} operations are in flight, so their writes may or may not take effect"
            )),
        }
        let faults: Vec<String> = world.faults().iter().map(ToString::to_string).collect();
        if !faults.is_empty() {
            notes.push(format!("active faults: {} (`heal` ends them)", faults.join("; ")));
        }

        let acks = &self.checkers.acks;
        if acks.forgets_entries {
            notes.push(
                "KV-4 is not checked, because the session has too many writes to remember their \
                 values"
                    .to_owned(),
            );
        }
        if acks.is_recovered {
            notes.push("data recovered from disk counts as written and acknowledged".to_owned());
        }
        notes
    }

    /// STAT-1 and HINT-1: checks that counters which are kept in different places agree. Returns a
    /// result for each comparison.
    fn check_counters(&self) -> Vec<Option<Violation>> {
        let mut equations = Vec::from(self.message_equations());
        if self.world.config.capacity.is_some() {
            equations.push(self.queue_equation());
        }
        equations.extend(self.operation_equations());
        equations.extend(self.read_equations());

        let mut results = vec![self.hint_equation().check(Invariant::Hint1)];
        results.extend(equations.iter().map(|equation| equation.check(Invariant::Stat1)));
        results
    }

    /// Every hint has ended, or is still pending.
    fn hint_equation(&self) -> Equation {
        Equation {
            counter: "hints created".to_owned(),
            found: self.hints.created,
            expected: self.hints.ended.values().sum::<u64>() + self.hints.pending,
            source: "delivered + expired + dropped + pending",
        }
    }

    /// Every message was delivered or dropped, or is still on its way.
    fn message_equations(&self) -> [Equation; 2] {
        let counts = self.world.network.counts();
        let events = self.world.queue.iter().chain(self.world.faults.waiting());
        [
            Equation {
                counter: "messages sent + duplicated".to_owned(),
                found: counts.sent + counts.duplicated,
                expected: counts.delivered + counts.dropped + counts.in_flight,
                source: "delivered + dropped + in flight",
            },
            Equation {
                counter: "messages in flight".to_owned(),
                found: counts.in_flight,
                expected: events.filter(|event| event.is_in_flight()).count() as u64,
                source: "queued + waiting at paused nodes",
            },
        ]
    }

    /// Every request that reached a busy node has left its queue, or is still in it. `copies` are
    /// re-sends that were dropped because the node already had the request.
    fn queue_equation(&self) -> Equation {
        let QueueCounts { arrived, served, copies, overflowed, shed, lost_by_kill, queued } =
            self.world.queue_counts();
        Equation {
            counter: "requests that reached a queue".to_owned(),
            found: arrived,
            expected: served + copies + overflowed + shed + lost_by_kill + queued,
            source: "served + copies + overflowed + shed + lost by kill + queued",
        }
    }

    /// Every operation has one outcome, and the metrics count it too.
    fn operation_equations(&self) -> Vec<Equation> {
        let counts = self.world.clients.counts();
        let mut equations = vec![Equation {
            counter: "operations issued".to_owned(),
            found: counts.issued,
            expected: counts.ok + counts.failed + counts.indeterminate + counts.in_flight,
            source: "ok + failed + indeterminate + in flight",
        }];

        let totals =
            [("ok", counts.ok), ("failed", counts.failed), ("indeterminate", counts.indeterminate)];
        for ((status, total), metrics_sum) in totals.into_iter().zip(self.operations) {
            equations.push(Equation {
                counter: format!("operations {status}"),
                found: total,
                expected: metrics_sum,
                source: "sum per coordinator + those without one",
            });
        }
        equations
    }

    /// Every read is a cache hit or a miss, and the stores count the same reads as the checkers.
    fn read_equations(&self) -> Vec<Equation> {
        let mut equations = Vec::new();
        let mut store_reads = 0;
        let mut observed_reads = 0;
        for (id, name, process) in self.world.hosts.running() {
            let stats = process.replica().store().stats();
            equations.push(Equation {
                counter: format!("{name}: reads"),
                found: stats.reads,
                expected: stats.counters.cache_hits + stats.counters.cache_misses,
                source: "hits + misses",
            });

            // Skip a node whose log has failed, because its store counts reads that are not served.
            if self.world.hosts.is_readable(id) {
                store_reads += stats.reads;
                if let Some(notes) = self.checkers.processes.get(&id) {
                    observed_reads += notes.values_read;
                }
            }
        }

        equations.push(Equation {
            counter: "reads of all nodes".to_owned(),
            found: store_reads,
            expected: observed_reads,
            source: "reads that the cluster has served",
        });
        equations
    }

    /// Stale reads (KV-3), hidden writes (KV-10) and late replies (KV-11) were checked at each
    /// reply, and are only counted.
    fn check_answers(&self, report: &mut CheckReport) {
        let acks = &self.checkers.acks;
        let values = &self.checkers.values;
        report.add("KV-3", values.reads, None);
        report.add("KV-10", acks.writes, None);
        report.add("KV-11", values.answers, None);
    }
}

/// FILE-1: checks that the data directory is still the one that was opened. WAL-3 and CACHE-1: has
/// each store read its whole log again, and compare it with its table and cache.
fn check_stores(world: &World, report: &mut CheckReport, next_step: NextStep<'_>) -> Option<()> {
    let mut refusal = None;
    if let Err(error) = world.dir.directory.verify() {
        let found = format!("an error ({error})");
        let expected = "a directory that the next start accepts";
        refusal = Some(Violation::new(Invariant::File1, "the data directory", found, expected));
    }
    report.add("FILE-1", 1, refusal);

    let mut stores = 0;
    let mut violations = Vec::new();
    for (id, name, process) in world.hosts.running() {
        if !world.hosts.is_readable(id) {
            continue;
        }
        next_step()?;
        stores += 1;
        match process.replica().store().verify() {
            Ok(found) => {
                for violation in found {
                    violations.push(violation.by(&[id]).with_labels(|_| name.to_owned()));
                }
            }
            Err(error) => {
                let subject = format!("{name}: rereads its log");
                let found = format!("an error ({error})");
                violations.push(Violation::new(Invariant::Wal3, subject, found, "an intact log"));
            }
        }
    }
    report.add("WAL-3, CACHE-1", stores, violations);
    Some(())
}

/// HINT-2: checks that each hint is for a replica of its key, by the topology of the node that
/// keeps it.
fn check_hints(world: &World, report: &mut CheckReport) {
    let mut results = Vec::new();
    for (_, name, process) in world.hosts.running() {
        let topology = process.replica().topology();
        // During a ring change the replicas differ from stage to stage, so only a stable ring is
        // checked.
        if topology.stage().is_some() {
            continue;
        }
        for (target, key) in process.node.hints().iter() {
            let violation = if topology.is_replica(target, key.token()) {
                None
            } else {
                let subject = format!("{name}: keeps a hint for {}", shown(key));
                let found = format!("the target {}", world.hosts.name(target));
                Some(Violation::new(Invariant::Hint2, subject, found, "a replica of the key"))
            };
            results.push(violation);
        }
    }
    report.add_each("HINT-2", results);
}

/// A counter, and the value that it must have according to another source.
struct Equation {
    counter: String,
    found: u64,
    expected: u64,
    /// Describes where `expected` comes from.
    source: &'static str,
}

impl Equation {
    /// Returns a violation of `invariant` if the two values differ.
    fn check(&self, invariant: Invariant) -> Option<Violation> {
        let Equation { counter, found, expected, source } = self;
        if found == expected {
            return None;
        }
        Some(Violation::new(invariant, counter, found, format!("{expected} ({source})")))
    }
}

/// Invariants that only an observer of every event can check.
const NEED_EVERY_EVENT: [(&str, &str); 13] = [
    ("AV-1", "an operation with enough replicas succeeds"),
    ("AV-3", "without faults an operation is fast"),
    ("AV-4", "a steady load is served again after a fault"),
    ("KV-2", "a replica keeps what it confirms"),
    ("KV-9", "a replica's version never decreases"),
    ("KV-13", "an answer agrees with what the replicas said"),
    ("REP-1", "a repair never lowers a version"),
    ("WAL-4", "only faults damage a log"),
    ("WAL-6", "only faults stop a log"),
    ("HINT-1, in part", "a delivered hint has arrived"),
    ("HINT-3", "hints are sent as soon as they can be"),
    ("MEM-6", "gossip and its events are true"),
    ("RING, MOVE, ELECT, MEM", "these invariants also hold between checks"),
];

/// Invariants whose check would change the cluster, or needs the histories of clients. Only a
/// *campaign*, the randomized test in `tests/campaign`, checks them.
const NEED_A_CAMPAIGN: [(&str, &str); 6] = [
    ("KV-5", "quorum reads and writes are linearizable"),
    ("KV-14", "updates are linearizable too"),
    ("KV-15", "transactions are serializable"),
    ("AV-2", "a healed cluster recovers by itself"),
    ("REP-3", "a read repairs the replicas of its key"),
    ("DET-1", "the same seed gives the same run"),
];
