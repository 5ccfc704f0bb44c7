//! Admin commands, and the rules by which [`ClusterView::decide`] turns one into a [`Change`] for
//! the leader to run.
//!
//! The rules are free functions because three callers apply them to different facts: the leader to
//! its gossip state, the simulated operator (and `plan`) to the true state, and the embedded store
//! to members that are always up.
//!
//! # Forced commands
//! `removenode --force` removes dead nodes, but those very nodes may block the change. The command
//! then only clears the obstacle, and the caller has to repeat it:
//!
//! - The dead nodes are needed for a majority of the *voters*, the members that elect the leader.
//!   One survivor [appoints](crate::protocol::election#an-appointment) new voters.
//! - An earlier join or removal is in progress, and may wait for the dead nodes or rely on their
//!   copies. The leader *gives up* on them, so that the earlier change can end.
//! - The dead nodes are the whole next ring of a change that can no longer abort. An appointment
//!   takes the survivor back to the old ring.
//!
//! `repair --force` makes the same appointment with nobody removed, if all members run but most
//! voters have lost their votes. It has to be repeated too.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::local::Local;
use super::{Now, Replica, list_page};
use crate::protocol::agent::{Agent, ChangeId};
use crate::protocol::membership::MemberState;
use crate::protocol::ring_change::Change;
use crate::ring::topology::{Topology, TopologyRecord, founding_voters};
use crate::ring::{Member, Zone, unclamped_vnodes};
use crate::types::sync::Arc;
use crate::types::{LimitError, MAX_NODES, MAX_VNODES, NodeId, TokenRange, check_new_name};

/// An operator's command, as passed from the prompt or HTTP to the leader.
// Forwarded to the leader as JSON, except for the commands that need a new process.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AdminCommand {
    /// Adds a node to the ring.
    #[serde(skip)]
    AddNode {
        /// The name of the new node.
        #[serde(rename = "label")]
        name: String,
        /// Scales the node's number of virtual nodes.
        weight: f64,
        /// A [valid](Zone::is_valid) zone, which may be new; `None` for the smallest one.
        zone: Option<Zone>,
        /// The node to join through; `None` for the first one that serves.
        via: Option<String>,
    },
    /// Removes nodes from the ring in one change.
    #[serde(rename = "remove")]
    RemoveNodes {
        /// One node, or several that are all down.
        #[serde(rename = "labels")]
        names: Vec<String>,
        /// Allows removing nodes that are down. Their ranges are copied from the surviving
        /// replicas.
        force: bool,
    },
    /// Restarts a node that is down or whose WAL has failed.
    #[serde(skip)]
    Restart {
        /// The name of the node.
        #[serde(rename = "label")]
        name: String,
    },
    /// Runs anti-entropy repair on all ranges.
    Repair,
    /// Like [`AdminCommand::Repair`], but first appoints new voters if all members run and cannot
    /// elect a leader.
    ForceRepair,
    /// Deletes all keys.
    #[serde(rename = "clear")]
    ClearData,
}

impl AdminCommand {
    /// Returns the command `repair`, with or without `--force`.
    pub fn repair(force: bool) -> AdminCommand {
        if force { AdminCommand::ForceRepair } else { AdminCommand::Repair }
    }

    /// Drops the nodes that are no longer in `topology` from a forced removal, because an earlier
    /// change may have removed them in the meantime. Returns true if none remain.
    pub fn drop_removed(&mut self, topology: &Topology) -> bool {
        let AdminCommand::RemoveNodes { names, force: true } = self else { return false };
        names.retain(|name| topology.find(name).is_some());
        names.is_empty()
    }
}

/// What a node did about a command that it accepted. A forced command may first have to unblock the
/// cluster. The caller then repeats the command until its change has started.
#[derive(Debug)]
pub enum Admitted {
    /// The change has started. An [event](crate::protocol::agent::AgentEvent::ChangeEnded) with
    /// this id reports its end.
    Started(ChangeId, Change),
    /// The node has appointed new voters, which will now elect a leader.
    VotersAppointed,
    /// An earlier change, which is `percent` done, must finish first. It no longer waits for
    /// `nodes`.
    GaveUp { nodes: BTreeSet<NodeId>, percent: u8 },
}

impl Admitted {
    /// Returns the change, or why it has not started yet.
    pub fn started(self) -> Result<(ChangeId, Change), Rejection> {
        match self {
            Admitted::Started(id, change) => Ok((id, change)),
            Admitted::VotersAppointed => Err(Rejection::Electing),
            Admitted::GaveUp { percent, .. } => Err(Rejection::ChangeInProgress { percent }),
        }
    }
}

/// Why a command was rejected.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Rejection {
    /// Ask the given node instead. `None` means that no leader can be elected.
    NotLeader(Option<NodeId>),
    /// No leader is known, but one may soon be.
    Electing,
    /// A node cannot restart a process.
    NeedsHost,
    /// Another change is running, and is `percent` (0 to 100) done.
    ChangeInProgress { percent: u8 },
    /// The joining node's name is not valid.
    InvalidName(LimitError),
    /// The joining node's weight gives an invalid number of virtual nodes: zero, or more than
    /// [`MAX_VNODES`].
    InvalidWeight { vnodes: usize },
    /// No member is called `label`. `members` lists the names that exist.
    UnknownNode { label: String, members: Vec<String> },
    /// This member already has the joining node's name.
    NameTaken(NodeId),
    /// The ring has [`MAX_NODES`] members.
    RingFull,
    /// These members would remain, but all have lost their vote, so they could elect no leader.
    NoVoterStays(Vec<NodeId>),
    /// The node does not answer, but is not known to be dead yet.
    Suspect(NodeId),
    /// The node is up, but only nodes that are down can be removed together.
    Up(NodeId),
    /// The node is down, and the removal is not forced.
    Down(NodeId),
    /// `node` would remain, but is down too. `leavers` lists every node that is down, including
    /// `node`.
    SurvivorDown { node: NodeId, leavers: BTreeSet<NodeId> },
    /// All members are down.
    AllDown(NodeId),
    /// `node` is the last member, and has this many `keys`.
    LastCopy { node: NodeId, keys: u64 },
}

/// The facts about a member that decide whether it can be removed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemberHealth {
    pub is_up: bool,
    /// Set if the member is unresponsive, but not yet declared dead.
    pub is_suspect: bool,
    /// Set if the member has lost synced WAL records, and until it is restored
    /// [may not vote](crate::protocol::election#a-lost-vote).
    pub has_lost_vote: bool,
    /// Set if the member may have lost data, and is not restored yet.
    pub is_recovering: bool,
}

impl MemberHealth {
    /// A member that answers and can vote.
    pub(crate) const UP: MemberHealth =
        MemberHealth { is_up: true, is_suspect: false, has_lost_vote: false, is_recovering: false };
}

/// Returns the member that a node called `name` becomes if it joins `topology` with `weight`. It
/// joins `zone`, or else the smallest zone.
///
/// # Errors
/// [`Rejection::InvalidWeight`], or those of [`admission`].
pub fn joiner(
    topology: &Topology,
    name: &str,
    weight: f64,
    zone: Option<&Zone>,
) -> Result<Member, Rejection> {
    let mut member = admission(topology, name, vnodes_of_weight(topology, weight)?)?;
    if let Some(zone) = zone {
        assert!(zone.is_valid(), "a topology with zone '{zone}' could not be decoded");
        member.zone = zone.clone();
    }
    Ok(member)
}

/// Returns the number of virtual nodes for `weight`.
pub fn vnodes_of_weight(topology: &Topology, weight: f64) -> Result<u16, Rejection> {
    // The cast saturates, and turns NaN into 0.
    let vnodes = unclamped_vnodes(topology.record().vnodes, weight) as usize;
    match u16::try_from(vnodes) {
        Ok(vnodes @ 1..=MAX_VNODES) => Ok(vnodes),
        _ => Err(Rejection::InvalidWeight { vnodes }),
    }
}

/// Like [`joiner`], for a given number of virtual nodes and the smallest zone.
///
/// # Errors
/// [`Rejection::NameTaken`], [`Rejection::InvalidName`] or [`Rejection::RingFull`].
pub(crate) fn admission(topology: &Topology, name: &str, vnodes: u16) -> Result<Member, Rejection> {
    let record = topology.record();
    // Names are directory names, and some file systems ignore case.
    if let Some(member) =
        record.members.iter().find(|member| member.name.eq_ignore_ascii_case(name))
    {
        return Err(Rejection::NameTaken(member.id));
    }
    check_new_name(name).map_err(Rejection::InvalidName)?;
    if record.members.len() >= MAX_NODES {
        return Err(Rejection::RingFull);
    }
    let zone = topology.ring().smallest_zone();
    Ok(Member { id: record.next_node, name: Arc::from(name), vnodes, zone })
}

/// Returns the change that removes `leavers` from `topology`: one node that is up, or if `forced`
/// any number that are down. `count_keys` is called only if the leaver is the last member.
///
/// # Errors
/// Rejects any other removal, and any unforced one that would lose the last voter or the last copy
/// of the data.
pub fn removal(
    topology: &Topology,
    leavers: &BTreeSet<NodeId>,
    forced: bool,
    health: &dyn Fn(NodeId) -> MemberHealth,
    count_keys: impl FnOnce() -> u64,
) -> Result<Change, Rejection> {
    let survivors: Vec<NodeId> =
        topology.record().survivors(leavers).iter().map(|member| member.id).collect();
    if let Some(suspect) = leavers.iter().find(|node| health(**node).is_suspect) {
        return Err(Rejection::Suspect(*suspect));
    }

    // A node that is up leaves on its own, and hands over its keys.
    if let Some(&node) = leavers.iter().find(|node| health(**node).is_up) {
        if leavers.len() > 1 {
            return Err(Rejection::Up(node));
        }
        if !survivors.is_empty() && survivors.iter().all(|node| health(*node).has_lost_vote) {
            return Err(Rejection::NoVoterStays(survivors));
        }
        // The last member has no other node to hand its keys to.
        if survivors.is_empty() {
            let keys = count_keys();
            if keys > 0 {
                return Err(Rejection::LastCopy { node, keys });
            }
        }
        return Ok(Change::Remove(node));
    }

    // All leavers are down.
    if let Some(&first) = leavers.first() {
        if survivors.is_empty() {
            return Err(Rejection::AllDown(first));
        }
        if !forced {
            return Err(Rejection::Down(first));
        }
    }
    Ok(Change::ForceRemove(leavers.clone()))
}

/// Returns the voters that cannot vote, or an empty set if the rest still form a majority.
pub fn missing_voters(voters: &[NodeId], can_vote: impl Fn(NodeId) -> bool) -> BTreeSet<NodeId> {
    let missing: BTreeSet<NodeId> =
        voters.iter().copied().filter(|voter| !can_vote(*voter)).collect();
    if missing.len() * 2 >= voters.len() { missing } else { BTreeSet::new() }
}

/// Returns the topology that a survivor appoints in a cluster that has permanently lost the nodes
/// in `gone`, of which there may be none. Its first voter makes the appointment.
///
/// An appointment bypasses the old voters, which is safe only if the missing ones never return.
/// Every member that is down must therefore be in `gone`.
///
/// # Errors
/// [`Rejection::SurvivorDown`].
pub fn appointment(
    topology: &Topology,
    gone: &BTreeSet<NodeId>,
    health: &dyn Fn(NodeId) -> MemberHealth,
) -> Result<TopologyRecord, Rejection> {
    let mut record = topology.record().clone();
    let mut survivors = record.survivors(gone);

    // A join that can abort is left to the next leader if the joiner may have last copies, because
    // only a leader can have them handed back. The joiner is then needed like a survivor.
    let may_lack_writes = survivors.iter().any(|member| health(member.id).is_recovering);
    let joiner = record.joiner().filter(|joiner| record.can_abort() && !gone.contains(joiner));
    let needed_joiner = joiner.filter(|joiner| may_lack_writes || health(*joiner).is_up);

    let needed = survivors.iter().map(|member| member.id).chain(needed_joiner);
    let down: Vec<NodeId> = needed.filter(|node| !health(*node).is_up).collect();
    if let Some(&node) = down.first() {
        let leavers = gone.iter().copied().chain(down).collect();
        return Err(Rejection::SurvivorDown { node, leavers });
    }

    if !record.can_abort() && !record.loses_next_ring(gone) {
        // The change is bound to finish, so members of its next ring become voters. If only its
        // leaver has a vote, that node leads until it has restored one of them.
        let stays = |member: &Member| record.next_members().contains(member);
        let has_vote = |member: &&Member| !health(member.id).has_lost_vote;
        let with_vote: Vec<&Member> = survivors.iter().filter(has_vote).collect();
        if with_vote.is_empty() || with_vote.into_iter().any(stays) {
            survivors.retain(stays);
        }
    } else if needed_joiner.is_none() {
        record.change = None;
        record.dead.clear();
    }
    record.voters = appointed_voters(&record.voters, survivors, health);
    Ok(record)
}

/// Chooses the voters among the `survivors` that replace the `former` ones. The module docs of the
/// [election](crate::protocol::election#an-appointment) say why no second leader can arise.
fn appointed_voters(
    former: &[NodeId],
    survivors: Vec<Member>,
    health: &dyn Fn(NodeId) -> MemberHealth,
) -> Vec<NodeId> {
    let (without_vote, with_vote): (Vec<Member>, Vec<Member>) =
        survivors.into_iter().partition(|member| health(member.id).has_lost_vote);
    if with_vote.is_empty() {
        return without_vote.iter().take(1).map(|member| member.id).collect();
    }

    let may_regain_vote = without_vote.iter().any(|member| former.contains(&member.id));
    let ids = with_vote.iter().map(|member| member.id);
    let intact_voters: Vec<NodeId> = ids.filter(|node| former.contains(node)).collect();
    if may_regain_vote && !intact_voters.is_empty() {
        intact_voters
    } else {
        founding_voters(&with_vote)
    }
}

/// What a node does about a command that it accepts.
#[derive(Debug)]
pub(super) enum Decision {
    /// Lead this change.
    Start(Change),
    /// Propose this topology, whose voters replace a lost majority.
    Appoint(TopologyRecord),
    /// Let the running join or removal end without these dead nodes.
    GiveUpOn(BTreeSet<NodeId>),
}

/// Applies the rules above to what one node knows from gossip and elections. Read-only, so a
/// rejected command cannot affect the cluster.
#[derive(Debug)]
pub struct ClusterView<'a> {
    pub(super) agent: &'a Agent,
}

impl ClusterView<'_> {
    /// Decides what to do about `command`. `local` is mutable only because a clear takes a version
    /// from the clock.
    pub(super) fn decide(
        &self,
        now: &Now,
        local: &mut Local,
        command: &AdminCommand,
    ) -> Result<Decision, Rejection> {
        let election = self.agent.election();
        if !election.is_leader() {
            return self.decide_as_follower(now, &local.replica, command);
        }

        let committed = election.committed();
        let change = match command {
            AdminCommand::AddNode { name, weight, zone, .. } => {
                Change::Add(joiner(committed, name, *weight, zone.as_ref())?)
            }
            AdminCommand::RemoveNodes { names, force } => {
                let leavers = self.members_named(names)?;
                self.removal(now, &local.replica, &leavers, *force)?
            }
            // After an appointment, a repair would skip the nodes that are not restored yet.
            AdminCommand::ForceRepair if self.agent.next_task(now.monotonic).is_some() => {
                return Err(Rejection::ChangeInProgress { percent: self.percent_done() });
            }
            AdminCommand::Repair | AdminCommand::ForceRepair => Change::Repair,
            AdminCommand::ClearData => Change::Clear(local.clear_version(now)),
            AdminCommand::Restart { .. } => return Err(Rejection::NeedsHost),
        };

        // A running join or removal must end before the removal can start.
        if let Change::ForceRemove(dead) = &change
            && committed.stage().is_some()
        {
            // The operator may have named other nodes in an earlier command.
            let mut gone = dead.clone();
            gone.extend(self.agent.change().into_iter().flat_map(|(_, change)| change.given_up()));
            if committed.record().loses_next_ring(&gone) {
                // That change removes this node, and all nodes that were to stay are dead. Only an
                // appointment can take this node back to the old ring.
                return self.appointment(now, &local.replica, &gone).map(Decision::Appoint);
            }
            return Ok(Decision::GiveUpOn(gone));
        }

        // Only one change runs at a time. This node may be leading one, still be committing a
        // topology, or have to resume the change of an earlier leader.
        if self.agent.change().is_some()
            || !election.is_ready_to_propose()
            || committed.stage().is_some()
        {
            return Err(Rejection::ChangeInProgress { percent: self.percent_done() });
        }
        Ok(Decision::Start(change))
    }

    /// A follower rejects every command, except a forced one that has to restore a majority
    /// first.
    fn decide_as_follower(
        &self,
        now: &Now,
        replica: &Replica,
        command: &AdminCommand,
    ) -> Result<Decision, Rejection> {
        let has_majority = self.missing_voters().is_empty();
        // Refer to the leader only while there is a majority. Without one the leader steps down,
        // but a node that is no voter may still find its name in the gossip.
        if has_majority && let Some(leader) = self.leader() {
            return Err(Rejection::NotLeader(Some(leader)));
        }

        match command {
            AdminCommand::RemoveNodes { names, force: true } => {
                let leavers = self.members_named(names)?;
                // A node that is up leaves in an ordinary removal, which needs a leader.
                let change = self.removal(now, replica, &leavers, true)?;
                if !matches!(change, Change::ForceRemove(_)) {
                    return Err(Rejection::Electing);
                }
                self.appointment(now, replica, &leavers).map(Decision::Appoint)
            }
            AdminCommand::ForceRepair => match self.appointment(now, replica, &BTreeSet::new()) {
                // The error for a missing leader says which nodes to start.
                Err(Rejection::SurvivorDown { .. }) => Err(Rejection::NotLeader(None)),
                result => result.map(Decision::Appoint),
            },
            // An election is under way, or this node has just started and has not heard from the
            // leader yet.
            _ if has_majority => Err(Rejection::Electing),
            _ => Err(Rejection::NotLeader(None)),
        }
    }

    /// Returns the topology that this node should appoint, so that the nodes other than `gone` can
    /// elect a leader.
    ///
    /// # Errors
    /// - Those of [`appointment`].
    /// - [`Rejection::Electing`] if no appointment is needed, or it is too early for one.
    /// - [`Rejection::NotLeader`] if another survivor must make the appointment.
    fn appointment(
        &self,
        now: &Now,
        replica: &Replica,
        gone: &BTreeSet<NodeId>,
    ) -> Result<TopologyRecord, Rejection> {
        let committed = self.agent.election().committed();

        // An appointment is needed only if the voters have lost their majority, or the nodes that
        // are gone are the whole next ring of a change that cannot abort.
        let loses_next_ring = !gone.is_empty() && committed.record().loses_next_ring(gone);
        if self.missing_voters().is_empty() && !loses_next_ring {
            return Err(Rejection::Electing);
        }

        let health = |node| self.health_of(now, node);
        let record = appointment(committed, gone, &health)?;

        // Wait while a node that stays is suspected, because it may be dead too. Also wait while
        // one is at another epoch, because it may know a newer topology.
        let members = committed.record().survivors(gone).into_iter().map(|member| member.id);
        for node in members.chain(record.joiner().filter(|joiner| !gone.contains(joiner))) {
            if health(node).is_suspect
                || self.agent.membership().self_report(node).epoch != committed.epoch()
            {
                return Err(Rejection::Electing);
            }
        }

        // Only the first of the new voters may appoint, whichever survivor got the command.
        // Otherwise two survivors could commit different topologies.
        if record.voters.first() != Some(&replica.id()) {
            return Err(Rejection::NotLeader(record.voters.first().copied()));
        }
        Ok(record)
    }

    /// Like [`removal`], with the health of the members as this node knows it from gossip.
    fn removal(
        &self,
        now: &Now,
        replica: &Replica,
        leavers: &BTreeSet<NodeId>,
        forced: bool,
    ) -> Result<Change, Rejection> {
        let committed = self.agent.election().committed();
        let health = |node| self.health_of(now, node);
        // The store's own count includes values that have expired.
        let count_keys = || {
            let (keys, _) =
                list_page(replica.store(), committed, TokenRange::ALL, None, usize::MAX, now.wall);
            keys.iter().filter(|key| key.visible).count() as u64
        };
        removal(committed, leavers, forced, &health, count_keys)
    }

    /// Looks up members or joining nodes by name. Fails if a name is unknown or `names` is empty.
    fn members_named(&self, names: &[String]) -> Result<BTreeSet<NodeId>, Rejection> {
        let members = self.agent.election().committed().nodes();
        let unknown = |name: &str| Rejection::UnknownNode {
            label: name.to_owned(),
            members: members.iter().map(|member| member.name.to_string()).collect(),
        };
        if names.is_empty() {
            return Err(unknown(""));
        }

        let mut nodes = BTreeSet::new();
        for name in names {
            let Some(member) = members.iter().find(|member| *member.name == **name) else {
                return Err(unknown(name));
            };
            nodes.insert(member.id);
        }
        Ok(nodes)
    }

    /// Returns the leader, as far as this node knows.
    pub fn leader(&self) -> Option<NodeId> {
        // Gossip may still name a leader that has lost its vote since.
        self.agent.leader().filter(|leader| !self.agent.has_lost_vote(*leader))
    }

    /// Like [`missing_voters`], as far as this node knows from gossip.
    pub fn missing_voters(&self) -> BTreeSet<NodeId> {
        let can_vote =
            |node| self.agent.membership().is_up(node) && !self.agent.has_lost_vote(node);
        let election = self.agent.election();
        let missing = missing_voters(&election.committed().record().voters, can_vote);
        // An uncommitted proposal needs a majority of its own voters too.
        match election.uncommitted() {
            Some(proposal) if missing.is_empty() => {
                missing_voters(&proposal.topology.record().voters, can_vote)
            }
            _ => missing,
        }
    }

    /// Returns the health of a member, as far as this node knows from gossip.
    pub fn health_of(&self, now: &Now, node: NodeId) -> MemberHealth {
        let membership = self.agent.membership();
        MemberHealth {
            is_up: membership.is_up(node),
            is_suspect: membership
                .states(now.monotonic)
                .any(|(id, _, state)| id == node && state == MemberState::Suspect),
            has_lost_vote: self.agent.has_lost_vote(node),
            is_recovering: self.agent.is_recovering(node),
        }
    }

    /// Returns the progress of the change that this node leads, or 0 if there is none.
    pub(super) fn percent_done(&self) -> u8 {
        self.agent.change().map_or(0, |(_, running)| running.percent())
    }
}
