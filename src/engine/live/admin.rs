//! Administrative commands. Any node forwards them to the leader, and responds when they finish.
//!
//! Ctrl-C ends the client's wait, not the command.

use kvsim_core::protocol::membership::MemberState;
use kvsim_core::protocol::ring_change::RepairStats;
use kvsim_core::types::{Duration, ErrorCode};
use kvsim_sim::api::{AdminResult, Diagnostic, Error, NodeState, RepairReport};

use super::http::{NoResponse, NodeRequest, NodeResponse};
use super::keys::percent_encoded;
use super::messages::{
    ClearReply, GossipMember, MembersPage, RemovalReply, RepairReply, StatusPage,
};
use super::{LiveClient, NodeAddr, undelivered};

impl LiveClient {
    /// Removes nodes from the ring in one change. Several can be removed only if all of them are
    /// down.
    pub(crate) fn remove(&mut self, names: Vec<String>, force: bool) -> Result<AdminResult, Error> {
        let started = self.http.now();
        // Reject unknown names early. But a forced removal during a ring change may name a node
        // that died while joining, which the client's ring lacks.
        let is_forced_during_change = force && self.is_ring_changing()?;
        if !is_forced_during_change {
            for name in &names {
                self.select(Some(name.as_str()))?;
            }
        }

        let running = self.reachable()?.into_iter().find(|node| names.contains(&node.name));
        if let Some(node) = running {
            if names.len() != 1 {
                return Err(Error::LeavingNodeUp { label: node.name });
            }
        } else if force {
            self.await_detection(&names)?;
        }

        // List each node's keys now, to report later what has moved. During another ring change
        // that list would be wrong.
        let baseline = if is_forced_during_change { None } else { self.baseline() };
        let encoded: Vec<String> =
            names.iter().map(|name| percent_encoded(name.as_bytes())).collect();
        let path = format!("/members/{}/remove?force={force}", encoded.join(","));
        let response = self.post_to_any(&path, names.first().map(String::as_str))?;
        let RemovalReply { pairs, copied_without, notes, .. } = response.into_success()?.parse()?;
        let took = self.http.now().since(started);

        let mut report = self.change_report(names, baseline, pairs, took);
        if force {
            // No other node can list the writes that only a dead node had.
            report.lost_keys = None;
        }
        report.notes.extend(notes);
        report.notes.extend(self.weak_write_note(&copied_without));
        Ok(AdminResult::Removed(report))
    }

    /// Waits, up to a timeout, until gossip declares the nodes `names` dead and the reachable
    /// nodes alive. Until then, the leader would expect the dead nodes to hand over their data.
    #[expect(
        clippy::disallowed_methods,
        reason = "only asking again can find out what another program knows"
    )]
    fn await_detection(&mut self, names: &[String]) -> Result<(), Error> {
        let deadline = self.http.now() + DETECTION_TIMEOUT;
        let others = self.reachable()?;
        let is_outdated = |member: GossipMember| {
            let is_believed_alive = matches!(member.state, MemberState::Up | MemberState::Suspect);
            if is_believed_alive {
                names.contains(&member.node)
            } else {
                // A node that has just restarted cannot receive keys while it is believed to be
                // dead.
                others.iter().any(|node| node.name == member.node)
            }
        };

        loop {
            let pages = self.pages::<MembersPage>(&others, "/members")?;
            let mut members =
                pages.into_iter().filter_map(|(_, page)| page).flat_map(|page| page.members);
            if !members.any(is_outdated) || self.http.now() >= deadline {
                return Ok(());
            }
            if self.http.is_interrupted() {
                return Err(Error::LeavingNodeSuspect { label: names.join(", ") });
            }
            std::thread::sleep(DETECTION_POLL.into());
        }
    }

    /// Runs anti-entropy: the replicas of every range are compared and made equal. With `force`,
    /// nodes that cannot elect a leader appoint new voters first.
    pub(crate) fn repair(&mut self, force: bool) -> Result<AdminResult, Error> {
        let started = self.http.now();
        let path = if force { "/repair?force=true" } else { "/repair" };
        let response = self.post_to_any(path, None)?;
        // A partial repair returns a report along with its error. Prefer the report, which names
        // the skipped nodes.
        let RepairReply { pairs, left_out, digests, tombstones, dropped, appointed, notes, .. } =
            match response.parse() {
                Err(_) if !response.is_success() => return Err(response.error()),
                report => report?,
            };

        let compared = RepairStats { groups: 0, digests, tombstones, dropped };
        let took = self.http.now().duration_since(started);
        let repair = RepairReport { pairs, left_out, compared, took };
        if appointed.is_empty() {
            return Ok(AdminResult::Repaired(repair));
        }
        Ok(AdminResult::Reappointed { voters: appointed, repair, notes })
    }

    /// Deletes every key.
    pub(crate) fn clear(&mut self) -> Result<AdminResult, Error> {
        let keys = self.scan()?.found.len() as u64;
        self.post_to_any("/clear", None)?.into_success()?.parse::<ClearReply>()?;
        Ok(AdminResult::Cleared(keys))
    }

    pub(crate) fn is_ring_changing(&mut self) -> Result<bool, Error> {
        let pages = self.all_pages::<StatusPage>("/status")?;
        Ok(pages.into_iter().filter_map(|(_, page)| page).any(|page| page.ring_change.is_some()))
    }

    /// Returns the nodes that answer now, at least one.
    fn reachable(&mut self) -> Result<Vec<NodeAddr>, Error> {
        let pages = self.all_pages::<StatusPage>("/status")?;
        Ok(pages.into_iter().filter(|(_, page)| page.is_some()).map(|(node, _)| node).collect())
    }

    /// Posts a command to a reachable node. It avoids `leaving` and a node that is leaving already,
    /// because those may exit before they can answer.
    fn post_to_any(&mut self, path: &str, leaving: Option<&str>) -> Result<NodeResponse, Error> {
        let pages = self.all_pages::<StatusPage>("/status")?;
        let reachable = pages.iter().filter_map(|(node, page)| Some((node, page.as_ref()?)));
        let is_leaving = |(node, page): &(&NodeAddr, &StatusPage)| {
            Some(&*node.name) == leaving || page.state == NodeState::Leaving
        };
        let (node, _) = reachable.min_by_key(is_leaving).ok_or(Error::NoNodes)?;

        match self.http.send(node, NodeRequest::new("POST", path), CHANGE_TIMEOUT) {
            Ok(response) => Ok(response),
            Err(failure @ NoResponse::Unreached(_)) => {
                Err(undelivered(failure.describe(node), "try again"))
            }
            // The node may have received the command, and may still carry it out.
            Err(failure) => {
                let message =
                    format!("{}, so the command may still take effect", failure.describe(node));
                let error = Diagnostic::new(ErrorCode::Timeout, message)
                    .hint("wait until `nodes` shows no ring change, then repeat it");
                Err(Error::External(Diagnostic { is_indeterminate: true, ..error }))
            }
        }
    }
}

/// The timeout for gossip to detect a failure: about twice the usual time.
const DETECTION_TIMEOUT: Duration = Duration::from_secs(10);
/// The polling interval: one gossip round.
const DETECTION_POLL: Duration = Duration::from_millis(100);
/// The longest wait for a ring change.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(125);
