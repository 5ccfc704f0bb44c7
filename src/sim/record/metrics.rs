//! Counts and latencies of client operations, by coordinator and kind.
//!
//! Cluster-wide metrics are sums over all coordinators. An operation refused before it reached a
//! node counts as failed, without a coordinator.
//!
//! Caveat: each coordinator and kind has a histogram of up to about 100 KB. Those of removed nodes
//! are kept.

use std::collections::BTreeMap;

use kvsim_core::protocol::envelope::{Body, Envelope};
use kvsim_core::protocol::hints::HintCounts;
use kvsim_core::protocol::message::{Origin, Request};
use kvsim_core::protocol::ring_change::{ChangeOutcome, TransferStats};
use kvsim_core::types::{Duration, Key, NodeId, Version};

use crate::api::stats::{OpStats, OpStatus};
use crate::api::{MetricsReport, NodeMetrics, OperationKind, OperationMetrics, RepairCounts};
use crate::check::ack_history::{AckHistory, loss_reports};
use crate::world::World;
use crate::world::observation::{Observation, Sink};

/// Counts and latencies since the cluster was opened.
#[derive(Debug, Default)]
pub(crate) struct Metrics {
    /// By coordinator and kind. The coordinator is `None` for refused operations.
    stats: BTreeMap<(Option<NodeId>, OperationKind), OpStats>,
    /// True if latencies are not recorded.
    pub(crate) is_count_only: bool,
    /// Replicas that read repair updated, before or after the answer.
    pub(crate) read_repairs: u64,
    /// The key and the version of the read repair that a replica is handling.
    arriving_repair: Option<(Key, Version)>,
    /// Answers that were dropped because they were meant for an earlier process of a node.
    late_answers: u64,
    /// The hint counts of processes that have ended.
    pub(crate) hints_of_gone: HintCounts,
    /// The bytes that those processes have written to their WALs.
    bytes_written_by_gone: u64,
    repairs: RepairCounts,
    /// The puts with which simulated clients have written their keys before they started.
    pub(crate) preload: OpStats,
    /// The bytes that the WALs have taken meanwhile.
    pub(crate) preloaded_bytes: u64,
    /// True once a client has sent a write, whatever became of it.
    pub(crate) has_written: bool,
}

impl Sink for Metrics {
    #[inline(always)]
    fn observe(&mut self, world: &World, observation: Observation) {
        match observation {
            Observation::Refused(op) => {
                self.ended(None, OperationKind::from_op(op), OpStatus::Failed, Duration::ZERO)
            }
            Observation::Requested { client, .. } => {
                self.has_written |= client.request.op.is_write()
            }
            Observation::Answered { id, client, answer } => {
                if world.clients.preload.contains(&id.0) {
                    self.preload.ended(OpStatus::from_result(answer), None);
                }
                let kind = OperationKind::from_op(&client.request.op);
                self.ended(
                    Some(client.coordinator),
                    kind,
                    OpStatus::from_result(answer),
                    world.now.since(client.started),
                );
            }
            Observation::Receiving { envelope, is_trusted: true, .. } => {
                self.on_receiving(world, envelope)
            }
            Observation::Received(node) => self.on_received(world, node),
            // The metrics cover the whole session, so the hint counts must outlive the process.
            Observation::ProcessEnded { hints, .. } => self.hints_of_gone.add(hints),
            Observation::ProcessEnding(node) => {
                let store = world.hosts.store(node);
                self.bytes_written_by_gone += store.map_or(0, |store| store.bytes_written());
            }
            Observation::ChangeEnded {
                origin, outcome: ChangeOutcome::Complete(moved), ..
            } if origin.is_repair() => self.count_repair(moved),
            _ => {}
        }
    }
}

impl Metrics {
    /// Counts an answer that is late, and notes a read repair for a replica that needs it. A quorum
    /// read also writes back to the replicas that have the version.
    fn on_receiving(&mut self, world: &World, envelope: &Envelope) {
        match &envelope.body {
            Body::Answer(_) => {
                let process = world.hosts.process(envelope.to);
                if process.is_some_and(|process| process.is_late(envelope.request_id)) {
                    self.late_answers += 1;
                }
            }
            Body::Request(Request::Put { key, entry, origin: Origin::ReadRepair, .. })
                if world.hosts.version_at(envelope.to, key) < Some(entry.version) =>
            {
                self.arriving_repair = Some((key.clone(), entry.version));
            }
            _ => {}
        }
    }

    /// Counts the read repair that `node` has just handled, unless it has refused it.
    fn on_received(&mut self, world: &World, node: NodeId) {
        if let Some((key, version)) = self.arriving_repair.take()
            && world.hosts.version_at(node, &key) == Some(version)
        {
            self.read_repairs += 1;
        }
    }

    fn count_repair(&mut self, moved: &TransferStats) {
        let totals = &mut self.repairs;
        totals.passes += 1;
        totals.digests += moved.compared.digests;
        totals.versions_streamed += moved.pairs.values().map(|pair| pair.keys).sum::<u64>();
        totals.bytes_streamed += moved.pairs.values().map(|pair| pair.bytes).sum::<u64>();
        totals.tombstones_collectable += moved.compared.tombstones;
        totals.values_dropped += moved.compared.dropped;
    }

    /// Counts an operation that has ended, and the latency of a successful one.
    pub(crate) fn ended(
        &mut self,
        coordinator: Option<NodeId>,
        kind: OperationKind,
        status: OpStatus,
        took: Duration,
    ) {
        let latency = if status == OpStatus::Ok && !self.is_count_only { Some(took) } else { None };
        self.stats.entry((coordinator, kind)).or_default().ended(status, latency);
    }

    /// Returns the numbers of successful, failed and indeterminate operations, for the check that
    /// the counters agree (STAT-1).
    pub(crate) fn sums(&self) -> [u64; 3] {
        std::array::from_fn(|status| self.stats.values().map(|stats| stats.counts[status]).sum())
    }

    /// Returns the metrics of operations, messages, repairs, hints and caches since the cluster was
    /// opened.
    pub(crate) fn report(&self, world: &World, acks: &AckHistory) -> MetricsReport {
        let stats_of = |kind| {
            self.stats.iter().filter(move |((_, other), _)| *other == kind).map(|(_, stats)| stats)
        };
        let mut by_node: BTreeMap<Option<NodeId>, Vec<OperationMetrics>> = BTreeMap::new();
        for ((node, kind), stats) in &self.stats {
            by_node.entry(*node).or_default().push(stats.report(*kind));
        }

        let nodes = by_node.into_iter().map(|(node, operations)| {
            let id = node.map(|node| world.hosts.name(node));
            NodeMetrics { id, operations }
        });
        let stores: Vec<_> =
            world.hosts.processes().map(|(_, process)| process.replica().store().stats()).collect();

        let mut kinds = vec![OperationKind::Put, OperationKind::Get, OperationKind::Delete];
        // Most sessions have no transactions.
        if stats_of(OperationKind::Transaction).next().is_some() {
            kinds.push(OperationKind::Transaction);
        }
        let operations = kinds.into_iter().map(|kind| OpStats::sum(stats_of(kind)).report(kind));

        MetricsReport {
            operations: operations.collect(),
            nodes: nodes.collect(),
            in_flight: world.clients.counts().in_flight,
            messages: world.network.counts(),
            queues: world.config.capacity.map(|_| world.queue_counts()),
            late_answers: self.late_answers,
            read_repairs: self.read_repairs,
            repairs: self.repairs,
            hints: self.hint_counts(world),
            anomalies: acks.anomalies.counts(),
            skewed: loss_reports(world, acks.anomalies.lost_to_skew.recent.iter()),
            conflicts: loss_reports(world, acks.anomalies.conflicts.recent.iter()),
            cache_hits: stores.iter().map(|store| store.counters.cache_hits).sum(),
            cache_misses: stores.iter().map(|store| store.counters.cache_misses).sum(),
        }
    }

    /// Counts the bytes that all processes have written to their WALs.
    pub(crate) fn bytes_written(&self, world: &World) -> u64 {
        let stores = world.hosts.processes().map(|(_, process)| process.replica().store());
        self.bytes_written_by_gone + stores.map(|store| store.bytes_written()).sum::<u64>()
    }

    /// Returns the hint counts of all processes, including those that have ended.
    pub(crate) fn hint_counts(&self, world: &World) -> HintCounts {
        let mut counts = self.hints_of_gone.clone();
        for (_, process) in world.hosts.processes() {
            counts.add(&process.node.hints().counts());
        }
        counts
    }
}
