//! What there is to see of the nodes: each is asked for its own pages, all at once, and one that does not answer is down.

use serde_json::Value as Json;

use super::{LiveClient, NodeAddr};
use crate::cluster::{
    LeaderReport, LeaderView, MemberViewReport, MembersReport, NoLeaderReason, NodeReport, NodeStatus, OperationCounts,
    RingReport, StatsReport, StatusReport, StoredKeys, VoterReport,
};
use crate::command::response::NodeCounters;
use crate::error::Error;
use crate::ring::Member;
use crate::storage::directory::node_uid;
use crate::types::{Epoch, Key, NodeId};

impl LiveClient {
    /// Each node with its state.
    pub(super) fn node_reports(&mut self) -> Result<Vec<NodeReport>, Error> {
        let pages = self.all_pages("/status")?;
        let report = |(node, page): &(NodeAddr, Option<Json>)| self.node_report(node, page.as_ref());
        Ok(pages.iter().map(report).collect())
    }

    fn node_report(&self, node: &NodeAddr, page: Option<&Json>) -> NodeReport {
        let tokens = self.member(&node.label).map_or(0, |member| member.vnodes);
        let log_bytes = page.map_or(0, |page| number(page, "log_bytes"));
        NodeReport { log_bytes, ..NodeReport::of(node.label.clone(), page.map_or("down", state), tokens, None) }
    }

    /// Balance, cache and log figures. O(keys).
    pub(super) fn stats(&mut self) -> Result<StatsReport, Error> {
        let (nodes, figures, holdings) = (self.node_reports()?, self.figures()?, self.holdings()?);
        // The report names the nodes that are down.
        self.notes.clear();
        let nodes = nodes.into_iter().filter_map(|node| {
            let own = figures.iter().find(|figures| figures.id == node.id);
            let (cache_hits, cache_misses) = own.map_or((0, 0), |own| (own.cache_hits, own.cache_misses));
            Some((self.member(&node.id)?.id, NodeReport { cache_hits, cache_misses, ..node }))
        });
        let sum = |count: fn(&OperationCounts) -> u64| figures.iter().map(|node| count(&node.operations)).sum();
        let operations = OperationCounts {
            issued: sum(|count| count.issued),
            ok: sum(|count| count.ok),
            failed: sum(|count| count.failed),
            indeterminate: sum(|count| count.indeterminate),
            in_flight: sum(|count| count.in_flight),
        };
        Ok(StatsReport::of(nodes, &holdings, &self.routing.ring, operations))
    }

    /// Lists the keys of the nodes that answer, and counts their copies. O(keys).
    pub(super) fn holdings(&mut self) -> Result<StoredKeys, Error> {
        let held = self.list(None)?;
        let copies = held.copies.iter().filter_map(|(label, copies)| Some((self.member(label)?.id, *copies))).collect();
        Ok(StoredKeys { copies, keys: held.visible().iter().filter_map(|key| Key::new(key).ok()).collect() })
    }

    /// What each node that answers counts.
    pub(super) fn figures(&mut self) -> Result<Vec<NodeCounters>, Error> {
        let nodes = self.routing.contacts();
        let known = self.silent.clone();
        let metrics = self.ask_each(&nodes, "/metrics");
        let pages = self.all_pages("/status")?;
        let mut all = Vec::new();
        for ((node, page), metrics) in std::iter::zip(pages, metrics) {
            let (Some(page), Some(metrics)) = (page, metrics) else {
                let is_news = !known.contains_key(&node.address);
                self.notes.extend(is_news.then(|| format!("{} does not answer", node.describe())));
                continue;
            };
            let metrics = String::from_utf8_lossy(&metrics.body).into_owned();
            let ended = &page["operations"];
            let (ok, failed) = (number(ended, "ok"), number(ended, "failed"));
            let (indeterminate, in_flight) = (number(ended, "indeterminate"), number(&page, "in_flight"));
            let issued = ok + failed + indeterminate + in_flight;
            all.push(NodeCounters {
                id: node.label,
                operations: OperationCounts { issued, ok, failed, indeterminate, in_flight },
                cache_hits: sample(&metrics, "kvsim_replica_reads_total{from=\"cache\"}"),
                cache_misses: sample(&metrics, "kvsim_replica_reads_total{from=\"log\"}"),
                hints: number(&page, "hints"),
                tombstones: number(&page, "tombstones"),
                log_bytes: number(&page, "log_bytes"),
            });
        }
        Ok(all)
    }

    /// The ring in force, as the client knows it.
    pub(super) fn ring(&self) -> RingReport {
        RingReport::of(&self.routing.members, &self.routing.ring, self.routing.epoch)
    }

    /// As `nodetool status` shows the nodes: by who answers.
    pub(super) fn status_of_all(&mut self) -> Result<Vec<StatusReport>, Error> {
        let pages = self.all_pages("/status")?;
        let ring = self.ring();
        let cluster = pages.iter().find_map(|(_, page)| cluster(page.as_ref()?));
        let status = |(node, page): &(NodeAddr, Option<Json>)| {
            // Each peer that knows no other is a cluster of its own.
            let cluster = page.as_ref().and_then(self::cluster).or(cluster).unwrap_or_default();
            let host_id = node_uid(cluster, &node.label, self.member(&node.label)?.id);
            Some(StatusReport::of(host_id, self.node_report(node, page.as_ref()), &ring))
        };
        let nodes = pages.iter().filter_map(status).collect();
        if let Some(stage) = &self.routing.change {
            self.notes.push(format!("a ring change is under way: {stage}"));
        }
        Ok(nodes)
    }

    /// The same as one node sees it, by what it was told.
    pub(super) fn status_seen_by(&mut self, label: &str) -> Result<Vec<StatusReport>, Error> {
        let node = self.find(label)?;
        let [members, own] = ["/members", "/status"].map(|path| self.pages(std::slice::from_ref(&node), path).pop());
        let (Some((_, Some(members))), Some((_, Some(own)))) = (members, own) else {
            return Err(Error::NodeDown { label: label.to_owned() });
        };
        let ring = self.ring();
        let status = |told: &Json| {
            let (id, label) = (u32::try_from(told["number"].as_u64()?).ok()?, told["node"].as_str()?);
            let host_id = node_uid(cluster(&own).unwrap_or_default(), label, NodeId(id));
            let vitality = match standing(told) {
                "up" => NodeStatus::Up,
                "suspect" => NodeStatus::Unknown,
                _ => NodeStatus::Down,
            };
            let state = if told["in_ring"] == true { "up" } else { "joining" };
            let tokens = self.member(label).map_or(0, |member| member.vnodes);
            let node = NodeReport::of(label.to_owned(), state, tokens, None);
            Some(StatusReport { vitality, ..StatusReport::of(host_id, node, &ring) })
        };
        let mut nodes: Vec<StatusReport> =
            members["members"].as_array().into_iter().flatten().filter_map(status).collect();
        nodes.sort_by(|one, other| one.id.cmp(&other.id));
        Ok(nodes)
    }

    /// What the nodes believe of each other, or one of them.
    pub(super) fn members(&mut self, seen_by: Option<&str>) -> Result<MembersReport, Error> {
        let asked = match seen_by {
            Some(label) => vec![self.find(label)?],
            None => self.routing.contacts(),
        };
        let (views, statuses) = (self.pages(&asked, "/members"), self.pages(&asked, "/status"));
        let mut report = MembersReport {
            members: Vec::new(),
            leaders: Vec::new(),
            seen_by: seen_by.map(str::to_owned),
            notes: Vec::new(),
        };
        for ((node, view), (_, status)) in std::iter::zip(views, statuses) {
            let (Some(view), Some(status)) = (view, status) else {
                if seen_by.is_some() || self.http.is_interrupted() {
                    return Err(Error::NodeDown { label: node.label });
                }
                report.notes.push(format!("{} does not answer", node.describe()));
                continue;
            };
            report.leaders.push(leader_belief(&node, &status));
            report.members.extend(view["members"].as_array().into_iter().flatten().map(|told| MemberViewReport {
                id: told["node"].as_str().unwrap_or("?").to_owned(),
                state: standing(told),
                phi: told["phi"].as_f64().unwrap_or_default(),
                incarnation: number(told, "incarnation"),
                epoch: Epoch(number(told, "epoch")),
                as_seen_by: node.label.clone(),
            }));
        }
        report.members.sort_by(|one, other| (&one.id, &one.as_seen_by).cmp(&(&other.id, &other.as_seen_by)));
        Ok(report)
    }

    /// Who leads, by the newest term that any node knows.
    pub(super) fn leader(&mut self) -> Result<LeaderReport, Error> {
        let pages = self.all_pages("/status")?;
        let beliefs: Vec<LeaderView> =
            pages.iter().filter_map(|(node, page)| Some(leader_belief(node, page.as_ref()?))).collect();
        let newest = beliefs.iter().filter(|belief| belief.leader.is_some()).max_by_key(|belief| belief.term);
        let leader = newest.and_then(|belief| belief.leader.clone());
        let term = beliefs.iter().map(|belief| belief.term).max().unwrap_or_default();
        let (known, others): (Vec<LeaderView>, Vec<LeaderView>) =
            beliefs.iter().cloned().partition(|belief| belief.leader == leader);
        let members = self.all_pages("/members")?.into_iter().find_map(|(_, page)| page).unwrap_or_default();
        let voters = members["members"].as_array().into_iter().flatten().filter(|told| told["voter"] == true);
        let absence = leader.is_none().then(|| NoLeaderReason {
            why: "no node that answers knows of one".to_owned(),
            remedy: "start nodes again until a majority of the voters is up".to_owned(),
        });
        Ok(LeaderReport {
            leader,
            is_ready: true,
            term,
            epoch: self.routing.epoch,
            voters: voters
                .map(|told| VoterReport { id: told["node"].as_str().unwrap_or("?").to_owned(), state: standing(told) })
                .collect(),
            forgetful: Vec::new(),
            known_to: known.into_iter().map(|belief| belief.node).collect(),
            others,
            absence,
        })
    }

    /// A page of every node. E145 where none answers.
    pub(super) fn all_pages(&mut self, path: &str) -> Result<Vec<(NodeAddr, Option<Json>)>, Error> {
        let nodes = self.routing.contacts();
        let pages = self.pages(&nodes, path);
        if pages.iter().any(|(_, page)| page.is_some()) && !self.http.is_interrupted() {
            return Ok(pages);
        }
        let asked = format!("no node answers ({})", super::addresses(&nodes));
        Err(Error::NoNodeAnswered { asked, remedy: "start nodes again: kvsim node PORT".to_owned() })
    }

    fn member(&self, label: &str) -> Option<&Member> {
        self.routing.members.iter().find(|member| *member.label == *label)
    }
}

/// The number of the cluster that a node says it is of.
fn cluster(status: &Json) -> Option<u64> {
    u64::from_str_radix(status["cluster"].as_str()?, 16).ok()
}

fn leader_belief(node: &NodeAddr, status: &Json) -> LeaderView {
    let leader = status["leader"].as_str().map(str::to_owned);
    LeaderView { node: node.label.clone(), leader, term: number(status, "term") }
}

/// A node's state, as the prompt calls it.
fn state(status: &Json) -> &'static str {
    let state = status["state"].as_str().unwrap_or_default();
    ["joining", "recovering", "read-only", "stopped"].into_iter().find(|known| *known == state).unwrap_or("up")
}

/// What is believed of a member.
fn standing(told: &Json) -> &'static str {
    let standing = told["standing"].as_str().unwrap_or_default();
    ["up", "suspect", "left"].into_iter().find(|known| *known == standing).unwrap_or("down")
}

fn number(object: &Json, name: &str) -> u64 {
    object[name].as_u64().unwrap_or_default()
}

/// A figure in the text format of Prometheus.
fn sample(metrics: &str, name: &str) -> u64 {
    let value = metrics.lines().find_map(|line| line.strip_prefix(name));
    value.and_then(|value| value.trim().parse().ok()).unwrap_or_default()
}
