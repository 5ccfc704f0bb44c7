//! The table of measures.

use kvsim_core::protocol::hints::HintOutcome;
use kvsim_core::types::{Duration, TokenRange};
use kvsim_sim::api::{CacheReads, InFlightReport, OperationKind};

use super::{Measure, Period, Reading, Role, Sample, Unit};

/// All measures. Programs may rely on the order of a sweep's columns, so a new one goes last.
pub static MEASURES: &[Measure] = &[
    Measure {
        name: "goodput",
        unit: Unit::PerSecond,
        sentence: "The clients' successes, except those after the load ended.",
        label: "successful requests per second",
        role: Role::Outcome,
        period: Period::Clients,
        sample: Some(Sample { needed: FOR_RATE, count: ended }),
        read: |run| Some(run.sample()?.goodput()),
    },
    Measure {
        name: "error_share",
        unit: Unit::Percent,
        sentence: "The clients' requests that ended with an error.",
        label: "requests with an error",
        role: Role::Outcome,
        period: Period::Clients,
        sample: Some(Sample { needed: FOR_RATE, count: ended }),
        read: |run| run.sample()?.error_percent(),
    },
    Measure {
        role: Role::Outcome,
        ..latency(
            "p50",
            "median latency",
            "The median latency of the clients' successes.",
            Sample { needed: FOR_RATE, count: successes },
            |run| run.sample()?.latencies.p50.map(micros),
        )
    },
    Measure {
        role: Role::Outcome,
        ..latency(
            "p99",
            "p99 latency",
            "The 99th percentile of their latency.",
            Sample { needed: FOR_P99, count: successes },
            |run| run.sample()?.latencies.p99.map(micros),
        )
    },
    Measure {
        name: "hit_rate",
        unit: Unit::Percent,
        sentence: "The values read that came from a cache.",
        label: "cache hit rate",
        role: Role::Outcome,
        period: Period::Clients,
        sample: Some(Sample {
            needed: FOR_RATE,
            count: |run| run.reads().map(|it| it.cache.hits + it.cache.misses),
        }),
        read: |run| {
            let CacheReads { hits, misses, .. } = run.reads()?.cache;
            percentage(hits, hits + misses)
        },
    },
    Measure {
        name: "stale_share",
        unit: Unit::Percent,
        sentence: "The successful reads that missed an acknowledged write.",
        label: "share of stale reads",
        role: Role::Outcome,
        period: Period::Clients,
        sample: Some(Sample { needed: FOR_RATE, count: |run| Some(run.reads()?.successes) }),
        read: |run| {
            let reads = run.reads()?;
            percentage(reads.stale, reads.successes)
        },
    },
    Measure {
        name: "lost_updates",
        unit: Unit::Count,
        sentence: "The acknowledged increments that the counters lack after a whole run of \
                   `--workload counter` or `incr`, with its warm-up.",
        label: "lost updates",
        role: Role::Anomaly,
        period: Period::Clients,
        sample: None,
        read: |run| Some(run.cluster.inspect().workload().increments()?.lost()? as f64),
    },
    Measure {
        name: "no_quorum_share",
        unit: Unit::Percent,
        sentence: "The keys of which no node can reach a majority of running replicas.",
        label: "share of keys without a quorum",
        role: Role::Outcome,
        period: Period::Present,
        sample: None,
        read: |run| percentage(run.availability().no_quorum, run.availability().keys),
    },
    Measure {
        name: "fullest",
        unit: Unit::Ratio,
        sentence: "The copies on the fullest running node, divided by its fair share.",
        label: "load of the fullest node",
        role: Role::Outcome,
        period: Period::Present,
        sample: None,
        read: |run| {
            let stats = run.cluster.inspect().stats();
            if stats.copies > 0 { Some(stats.max_over_mean) } else { None }
        },
    },
    Measure {
        role: Role::Outcome,
        ..reaction(
            "detection_time",
            "time to detect the crash",
            "From the last `kill` until every running node knows of it.",
            |run| run.cluster.inspect().reactions().detection.map(micros),
        )
    },
    // Anomalies.
    anomaly("lost_writes", "lost writes", "Acknowledged writes that were lost.", |run| {
        Some(run.metrics().anomalies.lost_writes as f64)
    }),
    anomaly("lost_to_skew", "writes lost to clock skew", "Writes lost to a wrong clock.", |run| {
        Some(run.metrics().anomalies.lost_to_skew as f64)
    }),
    anomaly("stale_reads", "stale reads", "Reads that missed an acknowledged write.", |run| {
        Some(run.metrics().anomalies.stale_reads as f64)
    }),
    anomaly("conflicts", "conflicts", "Pairs of writes that did not see each other.", |run| {
        Some(run.metrics().anomalies.conflicts as f64)
    }),
    // More about the clients.
    latency(
        "mean",
        "mean latency",
        "The mean latency of the clients' successes.",
        Sample { needed: FOR_RATE, count: successes },
        |run| run.sample()?.latencies.mean.map(micros),
    ),
    latency(
        "p999",
        "p99.9 latency",
        "The 99.9th percentile of their latency.",
        Sample { needed: FOR_P999, count: successes },
        |run| run.sample()?.latencies.p999.map(micros),
    ),
    latency(
        "read_p50",
        "median latency of reads",
        "The median latency of their reads.",
        Sample { needed: FOR_RATE, count: successful_reads },
        |run| run.sample()?.reads.p50.map(micros),
    ),
    latency(
        "read_p99",
        "p99 latency of reads",
        "The 99th percentile of that latency.",
        Sample { needed: FOR_P99, count: successful_reads },
        |run| run.sample()?.reads.p99.map(micros),
    ),
    latency(
        "write_p50",
        "median latency of writes",
        "The median latency of their writes.",
        Sample { needed: FOR_RATE, count: successful_writes },
        |run| run.sample()?.writes.p50.map(micros),
    ),
    latency(
        "write_p99",
        "p99 latency of writes",
        "The 99th percentile of that latency.",
        Sample { needed: FOR_P99, count: successful_writes },
        |run| run.sample()?.writes.p99.map(micros),
    ),
    Measure {
        name: "attempts",
        unit: Unit::PerSecond,
        sentence: "The clients' requests and their retries.",
        label: "attempts per second",
        role: Role::Detail,
        period: Period::Clients,
        sample: Some(Sample { needed: FOR_RATE, count: ended }),
        read: |run| Some(run.sample()?.attempt_rate()),
    },
    // The session.
    total("reads", "successful reads", "Successful reads.", |run| {
        Some(succeeded(run, &[OperationKind::Get]) as f64)
    }),
    total(
        "writes",
        "acknowledged writes",
        "Acknowledged puts and deletes, without the clients' preload.",
        |run| {
            let writes = succeeded(run, &[OperationKind::Put, OperationKind::Delete]);
            Some((writes - run.cluster.inspect().preload().ok) as f64)
        },
    ),
    total("commits", "committed transactions", "Committed transactions.", |run| {
        Some(succeeded(run, &[OperationKind::Transaction]) as f64)
    }),
    total("failed", "errors", "Requests with an error. Each retry counts.", |run| {
        let all = run.cluster.world_view().operation_counts();
        let preload = run.cluster.inspect().preload();
        Some((all.failed + all.indeterminate - preload.failed - preload.indeterminate) as f64)
    }),
    total("hints_delivered", "delivered hints", "Hints that reached their replica.", |run| {
        Some(run.metrics().hints.ended(HintOutcome::Delivered) as f64)
    }),
    total("read_repairs", "read repairs", "Replicas that a read has updated.", |run| {
        Some(run.metrics().read_repairs as f64)
    }),
    total("terms", "new election terms", "Election terms.", |run| {
        Some(run.cluster.inspect().leader().term as f64)
    }),
    // Failures and the ring.
    total(
        "false_deaths",
        "running nodes that were declared dead",
        "The times that a node was declared dead while it was running, paused or cut off.",
        |run| Some(run.cluster.inspect().reactions().false_deaths as f64),
    ),
    reaction(
        "suspicion_time",
        "time to suspect the crash",
        "From the last `kill` until some node suspects it.",
        |run| run.cluster.inspect().reactions().suspicion.map(micros),
    ),
    reaction(
        "failover_time",
        "time to a new leader",
        "From the last crash, pause or partition that stopped the leader until a node is \
         elected, and a majority has confirmed that it leads.",
        |run| run.cluster.inspect().reactions().failover.map(micros),
    ),
    reaction(
        "change_time",
        "time of the last ring change",
        "The duration of the last join or removal, if it was completed.",
        |run| run.cluster.inspect().reactions().ring_change.map(micros),
    ),
    Measure {
        name: "no_copy_share",
        unit: Unit::Percent,
        sentence: "The keys of which no running replica has a copy that can be read.",
        label: "share of keys without a running copy",
        role: Role::Detail,
        period: Period::Present,
        sample: None,
        read: |run| percentage(run.availability().no_copy, run.availability().keys),
    },
    Measure {
        name: "largest_share",
        unit: Unit::Percent,
        sentence: "The largest part of the ring that has one primary.",
        label: "largest share of the ring",
        role: Role::Detail,
        period: Period::Present,
        sample: None,
        read: |run| {
            let owners = run.cluster.inspect().ring().owners;
            owners.iter().map(|owner| 100.0 * owner.primary).reduce(f64::max)
        },
    },
    // For goals.
    Measure {
        role: Role::Goal,
        ..total("cache_misses", "cache misses", "Cache misses of the running nodes.", |run| {
            Some(run.metrics().cache_misses as f64)
        })
    },
    Measure {
        unit: Unit::Seconds,
        role: Role::Goal,
        ..total("seconds", "seconds used", "Virtual time.", |run| {
            Some(micros(run.cluster.now().since_start()) / 1e6)
        })
    },
    gauge("nodes", "nodes", "The nodes on the ring.", |run| {
        Some(run.cluster.inspect().ring().owners.len() as f64)
    }),
    gauge("nodes_down", "nodes down", "The nodes that are down.", |run| {
        Some(run.cluster.world_view().hosts.down_nodes().len() as f64)
    }),
    gauge("faults", "active faults", "The active faults.", |run| {
        Some(run.cluster.inspect().faults().len() as f64)
    }),
    gauge("no_quorum", "keys without a quorum", "The keys without a quorum.", |run| {
        Some(run.availability().no_quorum as f64)
    }),
    gauge(
        "orphaned_commits",
        "commits that lost their coordinator",
        "The commits with an intent and a dead coordinator.",
        orphaned_commits,
    ),
    total(
        "moved",
        "moved copies",
        "The copies that all completed joins and removals moved.",
        |run| run.cluster.inspect().reactions().copies_moved.map(|copies| copies as f64),
    ),
    gauge(
        "tombstones",
        "tombstones",
        "The copies of deleted or expired keys on running nodes, until a repair purges them.",
        tombstones,
    ),
    gauge("hints_waiting", "waiting hints", "The hints that are not delivered yet.", |run| {
        Some(run.metrics().hints.pending as f64)
    }),
    // Costs, and the latency without the clients' link.
    Measure {
        role: Role::OnRequest,
        ..latency(
            "coordinator_p99",
            "p99 latency at the coordinator",
            "Like `p99`, but at the coordinator: without the client's own two messages, which are \
             never hedged, and without earlier attempts.",
            Sample { needed: FOR_P99, count: successes },
            |run| run.sample()?.at_coordinator.p99.map(micros),
        )
    },
    Measure {
        name: "messages_per_request",
        unit: Unit::Ratio,
        sentence: "The messages between nodes for each request of the clients, or of yours if none \
                   have run. Resends, retries and read repair count. Hints and gossip do not, nor \
                   do replies that are still due at the end, so `advance` after a few requests.",
        label: "messages for each request",
        role: Role::OnRequest,
        period: Period::Clients,
        sample: Some(Sample { needed: FOR_RATE, count: |run| Some(messages_and_requests(run)?.1) }),
        read: |run| {
            let (messages, requests) = messages_and_requests(run)?;
            (requests > 0).then(|| messages as f64 / requests as f64)
        },
    },
    Measure {
        role: Role::OnRequest,
        ..total(
            "bytes_written",
            "bytes written to the logs",
            "The bytes that all nodes have written to their logs, with those that compaction wrote \
             again, but without the clients' preload.",
            |run| Some(run.cluster.inspect().bytes_written() as f64),
        )
    },
];

/// With so many requests, a share has a standard error of at most five points.
const FOR_RATE: u64 = 100;
/// With so many, ten requests lie beyond the percentile.
const FOR_P99: u64 = 1_000;
const FOR_P999: u64 = 10_000;

type Text = &'static str;
type ReadFn = fn(&Reading) -> Option<f64>;

/// Returns a count of the events of the whole session.
const fn total(name: Text, label: Text, sentence: Text, read: ReadFn) -> Measure {
    let period = Period::Session;
    Measure {
        name,
        unit: Unit::Count,
        sentence,
        label,
        role: Role::Detail,
        period,
        sample: None,
        read,
    }
}

/// Like [`total`], for events that are wrong results.
const fn anomaly(name: Text, label: Text, sentence: Text, read: ReadFn) -> Measure {
    Measure { role: Role::Anomaly, ..total(name, label, sentence, read) }
}

/// Returns a count of the things that exist now.
const fn gauge(name: Text, label: Text, sentence: Text, read: ReadFn) -> Measure {
    Measure { period: Period::Present, role: Role::Goal, ..total(name, label, sentence, read) }
}

/// Returns a latency of the clients.
const fn latency(name: Text, label: Text, sentence: Text, sample: Sample, read: ReadFn) -> Measure {
    Measure {
        unit: Unit::Micros,
        period: Period::Clients,
        sample: Some(sample),
        ..total(name, label, sentence, read)
    }
}

/// Returns the time that the cluster took after the last event of some kind.
const fn reaction(name: Text, label: Text, sentence: Text, read: ReadFn) -> Measure {
    Measure { unit: Unit::Micros, period: Period::Present, ..total(name, label, sentence, read) }
}

fn ended(run: &Reading) -> Option<u64> {
    run.sample().map(|sample| sample.successes + sample.failures)
}

fn successes(run: &Reading) -> Option<u64> {
    Some(run.sample()?.latencies.count)
}

fn successful_reads(run: &Reading) -> Option<u64> {
    Some(run.sample()?.reads.count)
}

fn successful_writes(run: &Reading) -> Option<u64> {
    Some(run.sample()?.writes.count)
}

fn micros(duration: Duration) -> f64 {
    duration.as_micros() as f64
}

fn percentage(part: u64, whole: u64) -> Option<f64> {
    if whole > 0 { Some(100.0 * part as f64 / whole as f64) } else { None }
}

/// Counts the successful operations of the given kinds.
fn succeeded(run: &Reading, kinds: &[OperationKind]) -> u64 {
    let selected = run.metrics().operations.iter().filter(|it| kinds.contains(&it.kind));
    selected.map(|metrics| metrics.ok).sum()
}

/// Counts those of the clients, or those of the user if no clients have run.
fn messages_and_requests(run: &Reading) -> Option<(u64, u64)> {
    let Some(messages) = run.cluster.inspect().workload().own_messages() else {
        return Some((run.sample()?.messages, ended(run)?));
    };
    let all = run.cluster.world_view().operation_counts();
    Some((messages, all.ok + all.failed + all.indeterminate))
}

/// Asks the digests, because a store's own count includes purged tombstones until a compaction.
fn tombstones(run: &Reading) -> Option<f64> {
    let world = run.cluster.world_view();
    let stores = world.hosts.ids().filter_map(|id| world.hosts.store(*id));
    let digests = stores.flat_map(|store| store.digests(&[[TokenRange::ALL]], world.now));
    Some(digests.map(|digest| digest.deleted()).sum::<u64>() as f64)
}

/// Counts the commits in flight whose coordinator has died after a replica stored one of their
/// intents (provisional writes).
fn orphaned_commits(run: &Reading) -> Option<f64> {
    let has_intent = |request: &InFlightReport| {
        request.crashed_with_intent || request.intents.iter().any(|intent| !intent.nodes.is_empty())
    };
    let requests = run.cluster.inspect().requests_in_flight();
    Some(requests.iter().filter(|request| request.is_orphan && has_intent(request)).count() as f64)
}
