//! Reports on live nodes.
//!
//! A report queries all nodes in parallel. A node that does not respond counts as down.

use kvsim_core::error::LostMajority;
use kvsim_core::storage::directory::node_uid;
use kvsim_core::types::{Key, Level};
use kvsim_sim::api::summary::outage_note;
use kvsim_sim::api::{
    Diagnostic, Error, ErrorCode, Inspection, LeaderReport, LeaderView, MemberViewReport,
    MembersReport, MetricsView, NoLeaderReason, NodeCounters, NodeReport, NodeState,
    OperationCounts, Placement, ReplicaCopy, RequestOptions, RingReport, Scanned, StatsReport,
    StatusReport, StoredKeys, VoterReport,
};

use super::messages::{MembersPage, StatusPage};
use super::{LiveClient, NodeAddr};

impl LiveClient {
    /// Returns all keys that have a value, in byte order.
    pub(crate) fn scan(&mut self) -> Result<Scanned<Vec<Vec<u8>>>, Error> {
        let mut merged = self.list(None)?;
        let with_intents = std::mem::take(&mut merged.with_intents);
        merged.keys.retain(|key| !with_intents.contains(key));
        for key in with_intents {
            let options =
                RequestOptions { level: Some(Level::Quorum), ..RequestOptions::default() };
            if self.get(&key, &options)?.value.is_some() {
                merged.keys.push(key);
            }
        }
        let found = merged.visible();
        Ok(Scanned { found, skipped: self.unlisted.clone() })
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
        let instead = "`where KEY` lists a key's replicas, and `show NODE` lists a node's keys";
        let refusal =
            Diagnostic::new(ErrorCode::Unsupported, "`show KEY` is not available on live nodes");
        Err(Error::External(refusal.hint(instead)))
    }

    fn keys_on(&mut self, node: &str) -> Result<Vec<Vec<u8>>, Error> {
        Ok(self.list(Some(node))?.visible())
    }

    /// Lists all keys, so it takes O(keys).
    fn stats_report(&mut self) -> Result<StatsReport, Error> {
        let nodes = self.node_reports()?;
        let counters = self.counters()?;
        let stored = self.stored_keys()?;
        // The report itself names the nodes that are down.
        self.notes.clear();

        let nodes = nodes.into_iter().filter_map(|node| {
            let id = self.routing.member(&node.id)?.id;
            let (cache_hits, cache_misses) = match counters.iter().find(|own| own.id == node.id) {
                Some(own) => (own.cache_hits, own.cache_misses),
                None => (0, 0),
            };
            Some((id, NodeReport { cache_hits, cache_misses, ..node }))
        });
        let sum = |count: fn(&OperationCounts) -> u64| {
            counters.iter().map(|node| count(&node.operations)).sum()
        };
        let all = OperationCounts {
            issued: sum(|counts| counts.issued),
            ok: sum(|counts| counts.ok),
            failed: sum(|counts| counts.failed),
            indeterminate: sum(|counts| counts.indeterminate),
            in_flight: sum(|counts| counts.in_flight),
        };
        Ok(StatsReport::new(nodes, &stored, &self.routing.ring, all))
    }

    fn node_reports(&mut self) -> Result<Vec<NodeReport>, Error> {
        Ok(self
            .all_pages::<StatusPage>("/status")?
            .iter()
            .map(|(node, status)| self.node_report(node, status.as_ref()))
            .collect())
    }

    fn status_reports(&mut self) -> Result<Vec<StatusReport>, Error> {
        let pages = self.all_pages::<StatusPage>("/status")?;
        let ring = self.ring_report();
        if let Some(stage) = self.routing.change {
            self.notes.push(format!("a ring change is in progress ({})", stage.name()));
        }
        for (node, status) in &pages {
            if let Some(outage) = status.as_ref().and_then(|status| status.outage.as_ref()) {
                self.notes.push(format!("{}: {outage}", node.label));
            }
        }

        // Host IDs depend on the cluster id, which a down node cannot report.
        let any_cluster = pages.iter().find_map(|(_, status)| Some(status.as_ref()?.cluster.0));
        let reports = pages.iter().filter_map(|(node, status)| {
            // An independent node is a cluster of its own.
            let cluster =
                status.as_ref().map(|status| status.cluster.0).or(any_cluster).unwrap_or_default();
            let host_id = node_uid(cluster, &node.label, self.routing.member(&node.label)?.id);
            Some(StatusReport::new(host_id, self.node_report(node, status.as_ref()), &ring))
        });
        Ok(reports.collect())
    }

    fn members_report(&mut self, seen_by: Option<&str>) -> Result<MembersReport, Error> {
        self.check_is_cluster("members")?;
        let nodes = self.select(seen_by)?;
        let views = self.pages::<MembersPage>(&nodes, "/members")?;
        let statuses = self.pages::<StatusPage>(&nodes, "/status")?;

        let mut members = Vec::new();
        let mut leaders = Vec::new();
        let mut notes = Vec::new();
        for ((node, view), (_, status)) in views.into_iter().zip(statuses) {
            let (Some(view), Some(status)) = (view, status) else {
                if seen_by.is_some() || self.http.is_interrupted() {
                    return Err(Error::NodeDown { label: node.label });
                }
                notes.push(format!("{node} does not respond"));
                continue;
            };
            leaders.push(leader_view(&node, &status));
            notes.extend(outage_note(&node.label, status.state));
            members.extend(view.members.into_iter().map(|member| MemberViewReport {
                id: member.node,
                state: member.state,
                phi: member.phi,
                incarnation: member.incarnation,
                epoch: member.epoch,
                as_seen_by: node.label.clone(),
            }));
        }

        members
            .sort_by(|one, other| (&one.id, &one.as_seen_by).cmp(&(&other.id, &other.as_seen_by)));
        Ok(MembersReport { members, leaders, seen_by: seen_by.map(str::to_owned), notes })
    }

    /// Reports the known leader with the highest term.
    fn leader_report(&mut self) -> Result<LeaderReport, Error> {
        self.check_is_cluster("leader")?;
        let pages = self.all_pages::<StatusPage>("/status")?;
        let views: Vec<_> = pages
            .iter()
            .filter_map(|(node, status)| Some(leader_view(node, status.as_ref()?)))
            .collect();
        let newest = views.iter().filter(|view| view.leader.is_some()).max_by_key(|view| view.term);
        let leader = newest.and_then(|view| view.leader.clone());
        let term = views.iter().map(|view| view.term).max().unwrap_or_default();
        let (agreeing, others): (Vec<_>, _) =
            views.into_iter().partition(|view| view.leader == leader);

        let members =
            self.all_pages::<MembersPage>("/members")?.into_iter().find_map(|(_, page)| page);
        let voters =
            members.into_iter().flat_map(|page| page.members).filter(|member| member.voter);
        let voters =
            voters.map(|voter| VoterReport { id: voter.node, state: voter.state.into() }).collect();

        let down = pages
            .iter()
            .filter(|(_, status)| status.is_none())
            .map(|(node, _)| node.label.clone())
            .collect();
        let lost = LostMajority { down, ..LostMajority::default() };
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
            lost_votes: vec![],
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
    /// Lists the keys of the nodes that answer, and counts their copies. Takes O(keys).
    pub(super) fn stored_keys(&mut self) -> Result<StoredKeys, Error> {
        let merged = self.list(None)?;
        let copies = merged
            .copies
            .iter()
            .filter_map(|(label, count)| Some((self.routing.member(label)?.id, *count)))
            .collect();
        Ok(StoredKeys { copies, keys: merged.keys })
    }

    /// Builds a node's report from `/status`. No page means that the node is down.
    fn node_report(&self, node: &NodeAddr, status: Option<&StatusPage>) -> NodeReport {
        let Some(status) = status else { return self.bare_report(&node.label, NodeState::Down) };
        let StatusPage { state, log_bytes, tombstones, .. } = *status;
        NodeReport { log_bytes, tombstones, ..self.bare_report(&node.label, state) }
    }

    fn bare_report(&self, label: &str, state: NodeState) -> NodeReport {
        NodeReport::new(
            label.to_owned(),
            state,
            self.routing.member(label).map_or(0, |member| member.vnodes),
            None,
        )
    }

    /// Returns the counters of each node that answers.
    fn counters(&mut self) -> Result<Vec<NodeCounters>, Error> {
        // A silent node is reported only once. The request below adds to `silent`, hence the copy.
        let was_silent = self.silent.clone();

        let mut all = Vec::new();
        for (node, status) in self.all_pages::<StatusPage>("/status")? {
            let Some(status) = status else {
                if !was_silent.contains_key(&node.address) {
                    self.notes.push(format!("{node} does not respond"));
                }
                continue;
            };

            all.push(NodeCounters {
                id: node.label,
                operations: status.operation_counts(),
                latencies: status.latencies,
                cache_hits: status.cache_hits,
                cache_misses: status.cache_misses,
                hints: status.hints,
                tombstones: status.tombstones,
                log_bytes: status.log_bytes,
            });
        }
        Ok(all)
    }
}

fn leader_view(node: &NodeAddr, status: &StatusPage) -> LeaderView {
    LeaderView { node: node.label.clone(), leader: status.leader.clone(), term: status.term }
}
