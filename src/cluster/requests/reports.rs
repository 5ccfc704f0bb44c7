//! The reports that clients get of operations that succeeded.

use super::super::report::{MissedWrite, ReadReport, WriteReport};
use super::super::{Cluster, NodeId, Probe};
use crate::node;
use crate::protocol::operation::Outcome;

impl Cluster {
    pub(super) fn write_report(&self, node: NodeId, answer: &node::ClientAnswer) -> Option<WriteReport> {
        let Ok(Outcome::Stored { version, acks, newer }) = &answer.outcome else { return None };
        let replicas = answer.planned.replicas;
        let missing = replicas.as_slice().iter().filter(|replica| !acks.contains(**replica));
        let why =
            missing.map(|replica| (replica, self.silence(*replica, Some(node), self.log_failure(*replica).into())));
        let unreachable =
            why.filter(|(_, why)| !why.is_empty()).map(|(replica, why)| (self.label(*replica), why)).collect();
        let client = self.clients.open.get(&answer.operation)?;
        Some(WriteReport {
            hinted: self.labels_of(answer.hinted.as_slice()),
            key: client.key.bytes().to_vec(),
            replicas: self.labels_of(replicas.as_slice()),
            acks: self.labels_of(acks.as_slice()),
            unreachable,
            needed: usize::from(answer.planned.needed),
            version: *version,
            newer: *newer,
            existed: answer.existed,
            took: self.simulation.now.since(client.started),
        })
    }

    pub(super) fn read_report(&mut self, node: NodeId, answer: &node::ClientAnswer) -> Option<ReadReport> {
        let Ok(Outcome::Found { entry, acks, repaired }) = &answer.outcome else { return None };
        if let Some(entry) = entry {
            self.checkers.acks.on_read(&answer.key, entry);
        }
        let version = entry.as_ref().map(|entry| entry.version);
        self.checkers.on_found(&self.simulation, answer.operation, node, &answer.key, version);
        version.into_iter().for_each(|version| self.checkers.on_returned(&self.simulation, node, answer, version));
        // Only where a person sees it: what was told is not told again.
        let is_seen = !self.simulation.is_served && !self.workload.waits_for(answer.operation);
        let met_both = version.filter(|_| is_seen && answer.versions_seen > 1);
        let lost = met_both.map(|version| self.checkers.acks.report_conflicts(Some((&answer.key, version))));
        let client = self.clients.open.get(&answer.operation)?;
        let value = entry.as_ref().and_then(|entry| entry.visible(self.clients_now_at(node))).cloned();
        let is_expired = value.is_none() && entry.as_ref().is_some_and(|entry| entry.value.is_some());
        self.checkers.hit(Probe::ExpiredValue, u64::from(is_expired));
        let missed = self.checkers.acks.missed(&answer.key, (version, value.is_some()), client.started);
        Some(ReadReport {
            key: answer.key.bytes().to_vec(),
            value,
            replicas: self.labels_of(answer.planned.replicas.as_slice()),
            acks: self.labels_of(acks.as_slice()),
            needed: usize::from(answer.planned.needed),
            version,
            expires: entry.as_ref().and_then(|entry| entry.expires),
            repaired: self.labels_of(repaired.as_slice()),
            missed: missed.map(|write| MissedWrite {
                write: self.write_summary(write),
                before: client.started.since(write.acknowledged),
            }),
            lost: self.lost_writes(lost.iter().flatten()),
            took: self.simulation.now.since(client.started),
        })
    }
}
