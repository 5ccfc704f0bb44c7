//! A *caveat* is a reason why some numbers of a run may mislead.
//!
//! Each is defined here once: its facts, its sentence, and the measures that it touches. An output
//! takes the caveats that [touch](Caveats::touching) the measures which it shows. `raising` has the
//! conditions under which a run gets each.
//!
//! Tests: `tests/integration/cli/caveats.rs`.

mod raising;

use std::collections::BTreeMap;

use kvsim_core::types::Duration;
use kvsim_core::types::prose::list;
use kvsim_sim::api::summary::down_note;
use kvsim_sim::api::workload::MAX_FAULT_SPANS;
use kvsim_sim::api::{MAX_RATE, ReplicaShortage, Stall};
use serde::Serialize;
use serde_json::Value;

use self::raising::{FOR_P99, percentiles};
use super::measures::{self, Measure, Period};
use super::numbers::{counted, grouped, percent, plural, share, timespan};

/// In JSON, a caveat is its name with the object of its facts. So each variant needs braces.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Caveat {
    /// The clients ended in their warm-up, or as soon as they had started.
    UnmeasuredClients {},
    /// The clients are still running, and many of their requests have not ended.
    WaitingRequests {
        waiting: u64,
    },
    /// The number of successes behind each percentile that has too few.
    FewRequests(BTreeMap<&'static str, u64>),
    /// Some intervals of `--every` or of the live charts have too few successes for their p99.
    SparseIntervals {
        intervals: usize,
    },
    MissingKeys {
        missing: u64,
        reads: u64,
        #[serde(skip)]
        source: KeySource,
    },
    TraceEndedEarly {},
    FillingCaches {},
    /// Clients that wait for a response send nothing meanwhile: *coordinated omission*.
    Stalls {
        #[serde(flatten)]
        stall: Stall,
        share_of_time: f64,
    },
    ClientLimit {},
    WriteBacks {
        write_backs: u64,
    },
    UnsentRequests {
        unsent: u64,
    },
    /// The plots of `--every` lack the faults that began at this time or later.
    OmittedFaults {
        from_us: Duration,
    },
    FewNodes(ReplicaShortage),
    UncountedLosses {},
    /// The seeds of a sweep place the keys alike.
    OneRing {
        /// With a capacity, the clients depend on the fullest node.
        #[serde(skip)]
        has_capacity: bool,
    },
    /// A sweep varies the period of repair.
    RepairTiming {},
    /// These members of a planned ring are down.
    NodesDown {
        nodes: Vec<String>,
    },
    /// The senders of a plan lack this many of the copies that they should send.
    MissingCopies {
        copies: u64,
    },
    /// A plan cannot see the keys whose replicas are all down.
    UnlistedKeys {
        #[serde(skip)]
        is_removal: bool,
    },
}

/// The keys that clients read, which decide what helps if they are missing.
#[derive(Clone, Debug)]
pub enum KeySource {
    Trace,
    /// Their own, with the command that writes them if the clients do not preload them.
    Own(Option<String>),
}

/// The caveats of a run, at most one of each kind.
#[derive(Clone, Debug, Default)]
pub struct Caveats(Vec<Caveat>);

impl Caveat {
    fn touches(&self, measure: &Measure) -> bool {
        let is = |names: &[&str]| names.contains(&measure.name);
        let of_clients = measure.period == Period::Clients;
        let of_copies = is(&["no_quorum_share", "no_copy_share", "no_quorum", "moved"]);
        match self {
            Self::UnmeasuredClients {} | Self::WaitingRequests { .. } => of_clients,
            Self::TraceEndedEarly {} => of_clients || is(&["failed", "stale_reads"]),
            Self::FewRequests(counts) => counts.contains_key(measure.name),
            Self::SparseIntervals { .. } => is(&["p99"]),
            Self::MissingKeys { .. } => of_clients || is(&["failed", "cache_misses"]),
            Self::FillingCaches {} => is(&["hit_rate"]),
            Self::Stalls { .. } => measure.is_latency(),
            Self::ClientLimit {} => is(&["goodput", "attempts"]),
            Self::WriteBacks { .. } => is(&["goodput"]),
            Self::UnsentRequests { .. } => is(&["error_share"]),
            Self::OmittedFaults { .. } => of_clients,
            Self::FewNodes(_) => {
                of_clients || of_copies || is(&["lost_writes", "stale_reads", "failed"])
            }
            Self::UncountedLosses {} => is(&["lost_writes"]),
            Self::OneRing { has_capacity } => {
                let of_load = is(&["goodput", "error_share", "failed"]) || measure.is_latency();
                of_copies
                    || is(&["fullest", "largest_share", "change_time"])
                    || *has_capacity && of_load
            }
            Self::RepairTiming {} => {
                is(&["stale_share", "stale_reads", "read_repairs", "tombstones", "lost_writes"])
            }
            Self::NodesDown { .. } | Self::MissingCopies { .. } | Self::UnlistedKeys { .. } => {
                is(&["moved", "fullest"])
            }
        }
    }

    /// Returns what users read, with the numbers of this run.
    fn sentence(&self) -> String {
        match self {
            Self::WaitingRequests { waiting } => {
                format!("This leaves out the requests that still wait ({}).", grouped(*waiting))
            }
            Self::FewRequests(counts) => too_few_requests(counts, |count, least| {
                format!("{} of {}", grouped(count), grouped(least))
            }),
            Self::SparseIntervals { intervals } => {
                format!(
                    "In {}, under {FOR_P99} requests succeeded, which is too few for a p99.",
                    plural(*intervals, "interval")
                )
            }
            Self::MissingKeys { missing, reads, source: KeySource::Trace } if missing == reads => {
                format!("No read found its key. {LOAD_FIRST}")
            }
            Self::MissingKeys { missing, reads, source: KeySource::Trace } => format!(
                "{} ({}) found no key. The hit rate counts only the others.",
                counted(*missing, "read"),
                share(*missing, *reads)
            ),
            Self::MissingKeys { missing, reads, source: KeySource::Own(load) } => {
                let remedy =
                    load.as_ref().map(|it| format!(" To write all keys first, run `{it}`."));
                let share = share(*missing, *reads);
                format!("{share} of the reads found no value.{}", remedy.unwrap_or_default())
            }
            Self::Stalls { stall: Stall { requests, threshold, .. }, share_of_time } => format!(
                "{} stalled for over {}, which took {} of the clients' time.",
                counted(*requests, "request"),
                timespan(*threshold),
                percent(*share_of_time)
            ),
            Self::WriteBacks { write_backs } => format!(
                "Reads found replicas that differ, which added {} to the load.",
                counted(*write_backs, "write-back")
            ),
            Self::UnsentRequests { unsent } => format!(
                "{} failed unsent, because all connections were in use until the timeout.",
                counted(*unsent, "request")
            ),
            Self::OmittedFaults { from_us } => format!(
                "The plots have only the first {}, and leave out those from {} on.",
                counted(MAX_FAULT_SPANS as u64, "fault"),
                timespan(*from_us)
            ),
            Self::FewNodes(shortage) => format!("There are too few nodes, so {shortage}."),
            Self::NodesDown { nodes } => {
                let effect = "the change may be refused, or take its data from other nodes.";
                down_note(nodes, effect, effect).concat()
            }
            Self::MissingCopies { copies } => format!(
                "The senders lack {} of these copies, so fewer may move. `repair` brings them.",
                grouped(*copies)
            ),
            _ => self.gist(),
        }
    }

    /// Returns what holds for every run that has this caveat, whatever its numbers.
    fn gist(&self) -> String {
        let text = match self {
            Self::UnmeasuredClients {} => {
                "To be measured, clients need time after their start and warm-up."
            }
            Self::WaitingRequests { .. } => "This leaves out the many requests that still wait.",
            Self::FewRequests(counts) => {
                return too_few_requests(counts, |_, least| format!("under {}", grouped(least)));
            }
            Self::MissingKeys { .. } => {
                "Some reads found no key. They are cheap, and the hit rate leaves them out."
            }
            Self::TraceEndedEarly {} => {
                "The trace ended before the last fault or change of nodes, so the clients never \
                 met that."
            }
            Self::FillingCaches {} => {
                "The caches were still filling. A longer `--warmup` leaves those misses out."
            }
            Self::Stalls { .. } => {
                "Some requests stalled. Their clients sent nothing meanwhile, so the latencies \
                 hide much of that time."
            }
            Self::ClientLimit {} => {
                return format!(
                    "The clients hit their limit of {} requests per second, but the nodes may \
                     serve more.",
                    grouped(MAX_RATE as u64)
                );
            }
            Self::WriteBacks { .. } => {
                "Reads found replicas that differ, and their write-backs added to the load."
            }
            Self::FewNodes(_) => {
                "There are fewer nodes than replicas, so each key has fewer copies."
            }
            Self::UncountedLosses {} => {
                "A node is still down after a power loss. The writes that it has lost count only \
                 once it restarts."
            }
            Self::OneRing { .. } => {
                "All seeds share one ring, and another would place the keys differently. `balance \
                 --rings 100` compares rings."
            }
            Self::RepairTiming {} => {
                "All seeds repair at multiples of the period. So the result follows the time to \
                 the next of those, and not the period itself."
            }
            Self::UnlistedKeys { is_removal: false } => UNLISTED,
            Self::UnlistedKeys { is_removal: true } => {
                return format!("{UNLISTED} A key is lost if all its replicas are removed.");
            }
            // No output merges the runs that have these.
            Self::SparseIntervals { .. }
            | Self::UnsentRequests { .. }
            | Self::OmittedFaults { .. }
            | Self::NodesDown { .. }
            | Self::MissingCopies { .. } => return self.sentence(),
        };
        text.to_owned()
    }
}

impl Caveats {
    pub fn add(&mut self, caveat: Caveat) {
        self.0.push(caveat);
    }

    /// Returns the caveats that touch some of the `shown` measures.
    pub fn touching(&self, shown: &[&Measure]) -> Caveats {
        let mut caveats = self.0.clone();
        for caveat in &mut caveats {
            if let Caveat::FewRequests(counts) = caveat {
                counts.retain(|name, _| shown.iter().any(|measure| measure.name == *name));
            }
        }
        caveats.retain(|caveat| shown.iter().any(|measure| caveat.touches(measure)));
        Caveats(caveats)
    }

    /// Like [`Caveats::touching`], for names that the code gives.
    pub(crate) fn touching_named(&self, names: &[&str]) -> Caveats {
        self.touching(&names.iter().map(|name| measures::named(name)).collect::<Vec<_>>())
    }

    /// Returns true if `measure` is a percentile of too few requests.
    pub fn has_few_requests(&self, measure: &Measure) -> bool {
        self.0.iter().any(|it| matches!(it, Caveat::FewRequests(_)) && it.touches(measure))
    }

    pub fn has_unmeasured_clients(&self) -> bool {
        self.0.iter().any(|caveat| matches!(caveat, Caveat::UnmeasuredClients {}))
    }

    pub fn sentences(&self) -> Vec<String> {
        self.0.iter().map(Caveat::sentence).collect()
    }

    /// Returns an object that has the facts of each caveat under its name.
    pub fn json(&self) -> Value {
        let entry = |caveat| match serde_json::to_value(caveat) {
            Ok(Value::Object(entry)) => entry,
            _ => unreachable!("each variant has fields, and their keys are strings"),
        };
        Value::Object(self.0.iter().flat_map(entry).collect())
    }

    /// Returns a sentence for each caveat of some runs, which come with their row, in the order of
    /// the rows. `introduce` names the rows of a caveat that not all rows have.
    pub fn sentences_by_row<Row: Copy + PartialEq>(
        runs: &[(Row, Caveats)],
        introduce: impl Fn(&[Row]) -> String,
    ) -> Vec<String> {
        let mut groups: Vec<(String, Vec<Row>, Vec<&Caveat>)> = Vec::new();
        for (row, caveat) in runs.iter().flat_map(|(row, it)| it.0.iter().map(move |it| (*row, it)))
        {
            let gist = caveat.gist();
            match groups.iter_mut().find(|(known, ..)| *known == gist) {
                Some((_, rows, alike)) => {
                    rows.push(row);
                    alike.push(caveat);
                }
                None => groups.push((gist, vec![row], vec![caveat])),
            }
        }

        let row_count = runs.chunk_by(|(one, _), (next, _)| one == next).count();
        let describe = |(gist, mut rows, alike): (String, Vec<Row>, Vec<&Caveat>)| {
            let first = alike[0].sentence();
            let text = if alike.iter().all(|it| it.sentence() == first) { first } else { gist };
            rows.dedup();
            if rows.len() == row_count { text } else { format!("{}: {text}", introduce(&rows)) }
        };
        groups.into_iter().map(describe).collect()
    }
}

/// `amount` describes a number of requests, given the least that would do.
fn too_few_requests(
    counts: &BTreeMap<&'static str, u64>,
    amount: impl Fn(u64, u64) -> String,
) -> String {
    let describe = |(name, least, _): &(&str, u64, _)| {
        let count = counts.get(name)?;
        Some(format!("the {} ({})", measures::named(name).label, amount(*count, *least)))
    };
    let parts: Vec<String> = percentiles(&Default::default()).iter().filter_map(describe).collect();
    format!("Too few requests succeeded for {}.", list(&parts))
}

const LOAD_FIRST: &str =
    "`load` your data first, or give `--size`; a trace with columns needs `--key`.";
const UNLISTED: &str = "These numbers leave out keys whose replicas are all down.";
