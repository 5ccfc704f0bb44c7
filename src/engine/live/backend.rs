//! Reports on live nodes: the `kvsim node` processes that a [`LiveClient`] talks to.
//!
//! A report queries all nodes in parallel. A *page* is a node's JSON response to a path such as
//! `/status`. A node that does not respond has no page (`None`), and counts as down.

use std::collections::BTreeMap;

use kvsim_core::error::LostMajority;
use kvsim_core::storage::directory::node_uid;
use kvsim_core::types::Key;
use kvsim_sim::api::summary::{REBALANCING_NOTE, outage_note};
use kvsim_sim::api::{
    Diagnostic, Error, ErrorCode, Inspection, LeaderReport, LeaderView, MemberState,
    MemberViewReport, MembersReport, MetricsView, NoLeaderReason, NodeCounters, NodeReport,
    NodeState, OperationCounts, Placement, ReplicaCopy, RingReport, Scanned, StatsReport,
    StatusReport, VoterReport,
};

use super::bulk::MAX_READS;
use super::dump_watch::{DumpWatch, quorum_peek};
use super::key_scan::visible;
use super::messages::{MembersPage, StatusPage};
use super::{LiveClient, NodeAddr};

impl LiveClient {
    /// Returns all keys that have a value, in byte order.
    pub(crate) fn scan(&mut self) -> Result<Scanned<Vec<Vec<u8>>>, Error> {
        let mut census = self.list_cluster()?;
        let mut keys = census.take_keys();

        // A listing cannot tell whether a key with an intent (a transaction's pending write) has a
        // value, so read those keys.
        let mut undecided: Vec<_> = keys.iter_mut().filter(|listed| listed.has_intent).collect();
        for chunk in undecided.chunks_mut(MAX_READS) {
            let names: Vec<Key> = chunk.iter().map(|listed| listed.key.clone()).collect();
            for (listed, read) in chunk.iter_mut().zip(self.get_all(&names, &quorum_peek())?) {
                listed.visible = read.value.is_some();
                listed.has_ttl = read.ttl.is_some();
                listed.version = listed.version.max(read.version.unwrap_or_default());
            }
        }

        let (skipped, is_rebalancing) = (census.skipped.clone(), census.is_rebalancing);
        let scanned = Scanned { skipped, is_rebalancing, ..Scanned::complete(visible(&keys)) };
        if let DumpWatch::Armed = self.dump_watch {
            self.dump_watch = DumpWatch::Listed { census, keys };
        }
        Ok(scanned)
    }
}

/// A running ring change appears only as a note under `nodes`.
impl Inspection for LiveClient {
    fn ring_report(&mut self) -> RingReport {
        RingReport::new(&self.routing.members, &self.routing.ring, self.routing.epoch)
    }

    fn placement(&mut self, key: &[u8]) -> Result<Placement, Error> {
        Ok(self.routing.locate(&Key::new(key)?))
    }

    fn replica_copies(&mut self, _key: &[u8]) -> Result<Vec<ReplicaCopy>, Error> {
        let hint = "`where KEY` lists a key's replicas, and `show NODE` lists a node's keys";
        let refusal =
            Diagnostic::new(ErrorCode::Unsupported, "`show KEY` is not available on live nodes");
        Err(Error::External(refusal.hint(hint)))
    }

    fn keys_on(&mut self, name: &str) -> Result<Vec<Vec<u8>>, Error> {
        let node = self.select(Some(name))?.remove(0);
        Ok(visible(&self.list_node(&node)?))
    }

    fn stats_report(&mut self) -> Result<StatsReport, Error> {
        // Count first, because that brings the ring up to date.
        let (counts, is_rebalancing) = self.count_cluster()?;
        let nodes = self.node_reports()?;
        let counters = self.counters()?;
        // Drop the notes about unresponsive nodes, because the report itself shows them as down.
        self.notes.clear();
        if is_rebalancing {
            self.notes.push(REBALANCING_NOTE.to_owned());
        }

        let mut reports = Vec::new();
        for report in nodes {
            let Some(member) = self.routing.member(&report.id) else { continue };
            reports.push((member.id, report));
        }

        let mut total = OperationCounts::default();
        for NodeCounters { operations, .. } in &counters {
            total.issued = total.issued.saturating_add(operations.issued);
            total.ok = total.ok.saturating_add(operations.ok);
            total.failed = total.failed.saturating_add(operations.failed);
            total.indeterminate = total.indeterminate.saturating_add(operations.indeterminate);
            total.in_flight = total.in_flight.saturating_add(operations.in_flight);
        }
        Ok(StatsReport::from_counts(reports.into_iter(), &counts, &self.routing.ring, total))
    }

    fn node_reports(&mut self) -> Result<Vec<NodeReport>, Error> {
        let pages = self.all_pages::<StatusPage>("/status")?;
        Ok(pages.iter().map(|(node, status)| self.node_report(node, status.as_ref())).collect())
    }

    fn status_reports(&mut self) -> Result<Vec<StatusReport>, Error> {
        let pages = self.all_pages::<StatusPage>("/status")?;
        let ring = self.ring_report();
        if let Some(stage) = self.routing.change {
            self.notes.push(format!("a ring change is in progress ({})", stage.name()));
        }
        for (node, status) in &pages {
            if let Some(outage) = status.as_ref().and_then(|status| status.outage.as_ref()) {
                self.notes.push(format!("{}: {outage}", node.name));
            }
        }

        let mut beliefs = self.beliefs(&pages)?;
        let leaders = pages.iter().filter_map(|(node, status)| {
            let status = status.as_ref()?;
            if status.leader.as_ref() == Some(&node.name) {
                Some((status.term, node))
            } else {
                None
            }
        });
        let leader = leaders.max_by_key(|(term, _)| *term).map(|(_, node)| &node.name);

        let cluster = self.routing.cluster.ok_or(Error::NoNodes)?;
        let mut reports = Vec::new();
        for (node, status) in &pages {
            let Some(member) = self.routing.member(&node.name) else { continue };
            let host_id = node_uid(cluster, &node.name, member.id);
            let keys = status.as_ref().map_or(0, |status| status.keys);
            let report = NodeReport { keys, ..self.node_report(node, status.as_ref()) };
            reports.push(StatusReport {
                is_leader: leader == Some(&node.name),
                seen_as: beliefs.remove(&node.name).unwrap_or_default(),
                ..StatusReport::new(host_id, report, &ring)
            });
        }
        Ok(reports)
    }

    fn members_report(&mut self, seen_by: Option<&str>) -> Result<MembersReport, Error> {
        let nodes = self.select(seen_by)?;
        let views = self.pages::<MembersPage>(&nodes, "/members")?;
        let statuses = self.pages::<StatusPage>(&nodes, "/status")?;

        let mut members = Vec::new();
        let mut leaders = Vec::new();
        let mut notes = Vec::new();
        for ((node, view), (_, status)) in views.into_iter().zip(statuses) {
            let (Some(view), Some(status)) = (view, status) else {
                if seen_by.is_some() || self.http.is_interrupted() {
                    return Err(Error::NodeDown { label: node.name });
                }
                notes.push(format!("{node} does not respond"));
                continue;
            };
            leaders.push(leader_view(&node, &status));
            notes.extend(outage_note(&node.name, status.state));
            members.extend(view.members.into_iter().map(|member| MemberViewReport {
                id: member.node,
                state: member.state,
                phi: member.phi,
                incarnation: member.incarnation,
                epoch: member.epoch,
                as_seen_by: node.name.clone(),
            }));
        }

        members
            .sort_by(|one, other| (&one.id, &one.as_seen_by).cmp(&(&other.id, &other.as_seen_by)));
        Ok(MembersReport { members, leaders, seen_by: seen_by.map(str::to_owned), notes })
    }

    /// Reports the known leader with the highest term.
    fn leader_report(&mut self) -> Result<LeaderReport, Error> {
        let pages = self.all_pages::<StatusPage>("/status")?;
        let mut views = Vec::new();
        let mut down = Vec::new();
        let mut lost_votes = Vec::new();
        for (node, status) in pages {
            let Some(status) = status else {
                down.push(node.name);
                continue;
            };
            views.push(leader_view(&node, &status));
            if status.lost_vote {
                lost_votes.push(node.name);
            }
        }

        let newest_view =
            views.iter().filter(|view| view.leader.is_some()).max_by_key(|view| view.term);
        let leader = newest_view.and_then(|view| view.leader.clone());
        let term = views.iter().map(|view| view.term).max().unwrap_or_default();
        let (agreeing, others): (Vec<_>, _) =
            views.into_iter().partition(|view| view.leader == leader);

        // Take the voters from the first node that answers.
        let mut voters = Vec::new();
        let pages = self.all_pages::<MembersPage>("/members")?;
        if let Some(page) = pages.into_iter().find_map(|(_, page)| page) {
            for voter in page.members.into_iter().filter(|member| member.voter) {
                voters.push(VoterReport { id: voter.node, state: voter.state.into() });
            }
        }

        let lost = LostMajority { down, without_vote: lost_votes.clone(), has_appointment: false };
        let absence = match leader {
            Some(_) => None,
            None => Some(NoLeaderReason { why: "no reachable node knows of one".to_owned(), lost }),
        };
        let epoch = self.routing.epoch;
        let known_to = agreeing.into_iter().map(|view| view.node).collect();
        Ok(LeaderReport {
            critical_zone: None,
            leader,
            is_ready: true,
            term,
            epoch,
            voters,
            lost_votes,
            known_to,
            others,
            absence,
        })
    }

    fn metrics_report(&mut self) -> Result<MetricsView, Error> {
        self.counters().map(MetricsView::Nodes)
    }
}

impl LiveClient {
    /// Builds a node's report from `/status`. No page means that the node is down.
    fn node_report(&self, node: &NodeAddr, status: Option<&StatusPage>) -> NodeReport {
        let vnodes = self.routing.member(&node.name).map_or(0, |member| member.vnodes);
        let Some(status) = status else {
            return NodeReport::new(node.name.clone(), NodeState::Down, vnodes, None);
        };
        let report = NodeReport::new(node.name.clone(), status.state, vnodes, None);
        NodeReport { store: status.store, ..report }
    }

    /// Counts, for each node, the others that believe it to be in each state. It asks only the
    /// nodes that have just sent their status, so that it does not wait for the others again.
    fn beliefs(
        &mut self,
        statuses: &[(NodeAddr, Option<StatusPage>)],
    ) -> Result<BTreeMap<String, BTreeMap<MemberState, usize>>, Error> {
        let responsive = statuses.iter().filter(|(_, status)| status.is_some());
        let observers: Vec<NodeAddr> = responsive.map(|(node, _)| node.clone()).collect();

        let mut beliefs: BTreeMap<String, BTreeMap<MemberState, usize>> = BTreeMap::new();
        for (observer, page) in self.pages::<MembersPage>(&observers, "/members")? {
            for member in page.into_iter().flat_map(|page| page.members) {
                if member.node != observer.name {
                    *beliefs.entry(member.node).or_default().entry(member.state).or_default() += 1;
                }
            }
        }
        Ok(beliefs)
    }

    /// Returns the counters of each node that answers.
    fn counters(&mut self) -> Result<Vec<NodeCounters>, Error> {
        // Add a note only for a node that has just stopped responding. The request below adds such
        // nodes to `self.silent`, so copy that first.
        let was_silent = self.silent.clone();

        let mut counters = Vec::new();
        for (node, status) in self.all_pages::<StatusPage>("/status")? {
            let Some(status) = status else {
                if !was_silent.contains_key(&node.address) {
                    self.notes.push(format!("{node} does not respond"));
                }
                continue;
            };

            counters.push(NodeCounters {
                id: node.name,
                operations: status.operation_counts(),
                latencies: status.latencies,
                store: status.store,
                hints: status.hints,
            });
        }
        Ok(counters)
    }
}

fn leader_view(node: &NodeAddr, status: &StatusPage) -> LeaderView {
    LeaderView { node: node.name.clone(), leader: status.leader.clone(), term: status.term }
}
