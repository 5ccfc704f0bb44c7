//! Finds the caveats of the clients' report, of a whole run, of the live charts, and of a plan.

use std::collections::BTreeMap;

use kvsim_sim::Cluster;
use kvsim_sim::api::recording::TrafficSecond;
use kvsim_sim::api::{ClientsOptions, ClientsReport, ClientsSample, Load, Preset, RingPlan};

use super::{Caveat, Caveats, KeySource};

impl Caveats {
    /// Returns those of the clients' final report, with its table and plots of `--every`.
    pub fn of_report(report: &ClientsReport) -> Caveats {
        let mut caveats = Caveats::of_clients(report);
        caveats.0.extend(report.shortage.map(Caveat::FewNodes));
        caveats.0.extend(sparse_intervals(report.intervals.iter().map(|it| it.successes)));
        if let Some(from_us) = report.faults_omitted_from {
            caveats.add(Caveat::OmittedFaults { from_us });
        }
        caveats
    }

    /// Returns those of the [measures](crate::command::measures::Reading::of_whole_run) of a
    /// simulated cluster.
    pub fn of_run(cluster: &Cluster) -> Caveats {
        let inspector = cluster.inspect();
        let workload = inspector.workload();
        let report = workload.report_so_far(cluster.now());
        let mut caveats = report.as_ref().map(Caveats::of_clients).unwrap_or_default();

        let waiting = workload.unfinished();
        if let Some(sample) = report.and_then(|report| report.sample)
            && waiting > (sample.successes + sample.failures) / 20
        {
            caveats.add(Caveat::WaitingRequests { waiting });
        }
        if inspector.has_outlasted_trace() {
            caveats.add(Caveat::TraceEndedEarly {});
        }
        if workload.own_reads().is_some_and(|reads| reads.cache.were_filling()) {
            caveats.add(Caveat::FillingCaches {});
        }
        caveats.0.extend(inspector.replica_shortage().map(Caveat::FewNodes));
        if inspector.has_uncounted_losses() {
            caveats.add(Caveat::UncountedLosses {});
        }
        caveats
    }

    /// Returns those of the page's live charts, which show the clients' last `seconds`.
    pub fn of_traffic(cluster: &Cluster, seconds: &[TrafficSecond]) -> Caveats {
        if seconds.iter().all(|second| second.ok + second.errors == 0) {
            return Caveats::default();
        }
        let mut caveats = Caveats::of_run(cluster);
        // These are about the totals of the run, and the charts count each second for itself.
        caveats.0.retain(|caveat| {
            use Caveat::{FewRequests, UnmeasuredClients, WaitingRequests};
            !matches!(caveat, FewRequests(_) | UnmeasuredClients {} | WaitingRequests { .. })
        });
        caveats.0.extend(sparse_intervals(seconds.iter().map(|second| second.ok)));
        caveats.touching_named(&["goodput", "error_share", "p99"])
    }

    /// Returns those of a plan, which has at least one step.
    pub fn of_plan(steps: &[RingPlan]) -> Caveats {
        let mut caveats = Caveats::default();
        let last = &steps[steps.len() - 1];
        caveats.0.extend(last.shortage.map(Caveat::FewNodes));
        if steps.iter().any(|step| step.has_unlisted_keys) {
            caveats.add(Caveat::UnlistedKeys { is_removal: !last.joins });
        }
        let nodes = last.staying_down();
        if !nodes.is_empty() {
            caveats.add(Caveat::NodesDown { nodes });
        }
        if let copies @ 1.. = steps.iter().map(|step| step.missing_copies).sum() {
            caveats.add(Caveat::MissingCopies { copies });
        }
        caveats
    }

    fn of_clients(report: &ClientsReport) -> Caveats {
        let Some(sample) = report.sample else {
            return Caveats(vec![Caveat::UnmeasuredClients {}]);
        };
        let mut caveats = Caveats(missing_keys(report, &sample).into_iter().collect());
        let too_few: BTreeMap<_, _> = percentiles(&sample)
            .into_iter()
            .filter(|(_, least, count)| (1..*least).contains(count))
            .map(|(name, _, count)| (name, count))
            .collect();
        if !too_few.is_empty() {
            caveats.add(Caveat::FewRequests(too_few));
        }
        if report.cache.is_some_and(|cache| cache.were_filling()) {
            caveats.add(Caveat::FillingCaches {});
        }

        if let Load::Clients(clients) = report.options.load {
            if let Some(stall) = report.stall {
                let time = (report.took - report.total.from).as_micros() as f64 * clients as f64;
                let share_of_time = stall.waited.as_micros() as f64 / time.max(1.0);
                caveats.add(Caveat::Stalls { stall, share_of_time });
            }
            if is_simulated(report) && sample.is_at_client_limit() {
                caveats.add(Caveat::ClientLimit {});
            }
        }
        if let Some(write_backs) = report.write_backs.filter(|it| *it > sample.reads.count / 10) {
            caveats.add(Caveat::WriteBacks { write_backs });
        }
        if report.unsent > 0 {
            caveats.add(Caveat::UnsentRequests { unsent: report.unsent });
        }
        caveats
    }
}

/// Returns the name of each measure that is a high percentile, the least number of successes of
/// which one lies beyond it, and the number that `sample` has.
pub(super) fn percentiles(sample: &ClientsSample) -> [(&'static str, u64, u64); 5] {
    [
        ("p99", FOR_P99, sample.latencies.count),
        ("p999", 10 * FOR_P99, sample.latencies.count),
        ("read_p99", FOR_P99, sample.reads.count),
        ("write_p99", FOR_P99, sample.writes.count),
        ("coordinator_p99", FOR_P99, sample.at_coordinator.count),
    ]
}

/// `successes` has a number for each interval.
fn sparse_intervals(successes: impl Iterator<Item = u64>) -> Option<Caveat> {
    let intervals = successes.filter(|count| (1..FOR_P99).contains(count)).count();
    if intervals > 0 { Some(Caveat::SparseIntervals { intervals }) } else { None }
}

fn missing_keys(report: &ClientsReport, sample: &ClientsSample) -> Option<Caveat> {
    let ClientsOptions { keys, value_size, trace, .. } = report.options;
    let (missing, reads) = (report.empty_reads, sample.reads.count);
    let source = match trace {
        Some(_) if missing > 0 => KeySource::Trace,
        _ if missing <= reads / 10 => return None,
        // Simulated clients preload their keys, so loading them by hand would not help.
        _ if is_simulated(report) => KeySource::Own(None),
        _ if value_size == 0 || report.stopped_by.is_some() => return None,
        _ => KeySource::Own(Some(format!(
            "clients 8 --workload {} --keys {keys} --value-size {value_size}",
            Preset::YcsbLoad.name()
        ))),
    };
    Some(Caveat::MissingKeys { missing, reads, source })
}

/// Only a simulated cluster knows its stale reads at once.
fn is_simulated(report: &ClientsReport) -> bool {
    report.stale.is_some()
}

pub(super) const FOR_P99: u64 = 100;
