//! Reports how much data a join or a removal has moved between `kvsim node` processes.
//!
//! 1. Before the change, the client lists the members and their keys: the [`Baseline`].
//! 2. During the change, the leader counts the keys that each donor sends to each receiver, in one
//!    [`PairReport`] per pair of nodes.
//! 3. [`LiveClient::change_report`] compares those transfers with the keys that had to move. It
//!    uses the simulator's [`MoveTracker`], so the metrics have the simulator's definitions.
//!
//! If the keys cannot be listed, the change still succeeds, and its report has fewer numbers.

use std::sync::atomic::Ordering;

use kvsim_core::ring::Member;
use kvsim_core::ring::topology::{Topology, TopologyRecord};
use kvsim_core::types::{Duration, Key, NodeId, Time};
use kvsim_sim::api::movement::{MoveTracker, weak_write_note};
use kvsim_sim::api::{ClusterConfig, PairReport, RingChangeReport, StoredKeys};

use super::LiveClient;
use super::messages::{JoinStatus, StatusPage};

/// The members and the keys before a ring change.
pub(crate) struct Baseline {
    members: Vec<Member>,
    stored: StoredKeys,
}

impl LiveClient {
    /// Lists the members and their keys. Returns `None` if the listing fails.
    pub(crate) fn baseline(&mut self) -> Option<Baseline> {
        let stored = self.settled_keys()?;
        Some(Baseline { members: self.routing.members.clone(), stored })
    }

    /// Lists all keys, in O(keys). Returns `None` if that fails, or if keys are moving.
    fn settled_keys(&mut self) -> Option<StoredKeys> {
        let mut census = self.list_cluster().ok().filter(|census| !census.is_rebalancing)?;
        let values = census.take_keys().into_iter().filter(|listed| listed.visible);
        // A `MoveTracker` reads only the keys.
        Some(StoredKeys {
            keys: values.map(|listed| listed.key).collect(),
            ..StoredKeys::default()
        })
    }

    /// Returns the status of the join of the member `name`. Only the leader that ran the join has
    /// it, so this returns `None` if that leader has died, or has stepped down during the join.
    pub(crate) fn join_status(&mut self, name: &str) -> Option<JoinStatus> {
        let number = self.routing.member(name)?.id;
        self.statuses().filter_map(|status| status.last_join).find(|join| join.number == number)
    }

    /// Reports the completed change in which the nodes `names` have joined or left. `pairs` are the
    /// transfers that the leader has counted. Without a `baseline`, nothing is compared.
    pub(crate) fn change_report(
        &mut self,
        names: Vec<String>,
        baseline: Option<Baseline>,
        pairs: Vec<PairReport>,
        took: Duration,
    ) -> RingChangeReport {
        self.refresh_now();
        // The refreshed ring may come from a node that lags behind, so take the highest epoch that
        // any node reports.
        let epoch = self.statuses().map(|status| status.epoch).fold(self.routing.epoch, Ord::max);
        let Some(Baseline { members: before, stored }) = baseline else {
            let notes = vec!["more copies may have moved than could be counted".to_owned()];
            return RingChangeReport {
                nodes: names,
                pairs,
                epoch,
                notes,
                took: took.into(),
                ..RingChangeReport::default()
            };
        };

        // Compute the members after this change from those before it. The current ring cannot serve
        // as a whole, because another operator may have changed it again.
        let is_in_change = |member: &Member| names.iter().any(|name| **name == *member.name);
        let staying = before.iter().filter(|member| !is_in_change(member));
        let current = self.routing.members.iter();
        let joined = current.filter(|member| is_in_change(member) && !before.contains(member));
        let after: Vec<Member> = staying.chain(joined).cloned().collect();

        // Predict the moves from the baseline. If the prediction is off, for example because
        // clients wrote during the change, count again with the keys that are stored now.
        let mut tracker = MoveTracker::new(&before, &after, self.routing.replicas, &stored);
        if let Ok((counts, false)) = self.count_cluster()
            && tracker.needs_recount(&pairs, counts.copies.values().sum())
            && let Some(current) = self.settled_keys()
        {
            // Assume that each new replica holds its keys, because the change would not have
            // completed otherwise. The listings cannot show it: each node is listed at another
            // instant.
            let holds_key = |_node: NodeId, _key: &Key| true;
            tracker.recount(&current, holds_key);
        }

        // The tracker reads only the members, the epoch and the replica count of this topology.
        let empty = Topology::empty(self.routing.replicas, ClusterConfig::default().vnodes);
        let topology =
            Topology::new(TopologyRecord { members: after, epoch, ..empty.record().clone() });
        let lost_keys = [];
        let mut report = tracker.report(&topology, pairs, &lost_keys, took);

        // `between_others` counts needless transfers between nodes that neither join nor leave. The
        // leader does not report which keys such nodes exchanged, so the count is then unknown.
        let is_between_others =
            |pair: &PairReport| !names.contains(&pair.from) && !names.contains(&pair.to);
        if report.pairs.iter().any(is_between_others) {
            report.between_others = None;
        }
        RingChangeReport { nodes: names, ..report }
    }

    /// Warns of a ring change that has `copied_without` some replicas, if this session has written
    /// below a majority.
    pub(crate) fn weak_write_note(&self, copied_without: &[String]) -> Option<String> {
        if !self.has_weak_write.load(Ordering::Relaxed) {
            return None;
        }
        weak_write_note(copied_without)
    }

    /// Refreshes the ring, even if no refresh is due.
    pub(crate) fn refresh_now(&mut self) {
        self.refresh_at = Time(0);
        self.refresh();
    }

    /// Returns the status of each node that answers.
    fn statuses(&mut self) -> impl Iterator<Item = StatusPage> + use<> {
        self.all_pages("/status").unwrap_or_default().into_iter().filter_map(|(_, page)| page)
    }
}
