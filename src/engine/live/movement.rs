//! The report of a ring change on live nodes.
//!
//! The client lists the keys before the change, and the leader counts the transfers. The
//! simulator's [`MoveTracker`] compares the two, so the metrics match the simulator's definitions.
//! A failed count never fails the change.

use kvsim_core::ring::Member;
use kvsim_core::ring::topology::{Topology, TopologyRecord};
use kvsim_core::types::{Duration, Time};
use kvsim_sim::api::movement::MoveTracker;
use kvsim_sim::api::{ClusterSettings, PairReport, RingChangeReport, StoredKeys};

use super::LiveClient;
use super::messages::{JoinStatus, StatusPage};

/// The members and the keys before a ring change.
pub(crate) struct Baseline {
    members: Vec<Member>,
    stored: StoredKeys,
}

impl LiveClient {
    /// Lists the members and their keys, in O(keys). Returns `None` if the listing fails.
    pub(crate) fn baseline(&mut self) -> Option<Baseline> {
        self.refresh_now();
        let stored = self.stored_keys().ok()?;
        Some(Baseline { members: self.routing.members.clone(), stored })
    }

    /// Returns the status of the join of the member `name`, unless its leader has died or stepped
    /// down.
    pub(crate) fn join_status(&mut self, name: &str) -> Option<JoinStatus> {
        let number = self.routing.member(name)?.id;
        self.statuses().filter_map(|status| status.last_join).find(|join| join.number == number)
    }

    /// Reports the completed change in which the nodes `names` have joined or left, and `pairs`
    /// were transferred.
    pub(crate) fn change_report(
        &mut self,
        names: Vec<String>,
        baseline: Option<Baseline>,
        pairs: Vec<PairReport>,
        took: Duration,
    ) -> RingChangeReport {
        self.refresh_now();
        // The node that has answered with its ring may lag behind the leader.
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

        // Another operator may have changed the ring again, so take only the nodes of this change
        // from the current ring.
        let is_in_change = |member: &Member| names.iter().any(|name| **name == *member.name);
        let staying = before.iter().filter(|member| !is_in_change(member));
        let current = self.routing.members.iter();
        let joined = current.filter(|member| is_in_change(member) && !before.contains(member));
        let after: Vec<Member> = staying.chain(joined).cloned().collect();

        let mut tracker = MoveTracker::new(&before, &after, self.routing.replicas, &stored);
        if let Ok(current) = self.stored_keys()
            && tracker.needs_recount(&pairs, current.copies.values().sum())
        {
            // The nodes are not listed at the same instant, so their lists cannot be compared. But
            // a change completes only when the new replicas have their keys.
            tracker.recount(&current, |_, _| true);
        }

        let empty = Topology::empty(self.routing.replicas, ClusterSettings::default().vnodes);
        let topology =
            Topology::new(TopologyRecord { members: after, epoch, ..empty.record().clone() });
        let mut report = tracker.report(&topology, pairs, &[], took);

        // The leader reports counts, not keys, so it is unknown whether these transfers were
        // needed.
        let is_between_others =
            |pair: &PairReport| !names.contains(&pair.from) && !names.contains(&pair.to);
        if report.pairs.iter().any(is_between_others) {
            report.between_others = None;
        }
        RingChangeReport { nodes: names, ..report }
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
