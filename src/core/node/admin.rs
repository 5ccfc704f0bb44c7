//! Admin commands, and the rules by which [`ClusterView::decide`] turns one into a [`Change`] for
//! the leader to run.
//!
//! The rules are free functions because three callers apply them to different facts: the leader to
//! its gossip state, the simulated operator (and `plan`) to the true state, and the embedded store
//! to members that are always up.
//!
//! # Forced removal
//! `removenode --force` removes dead nodes, but those very nodes may block the change. The command
//! then only clears the obstacle, and the caller has to repeat it:
//!
//! - The dead nodes are needed for a majority of the *voters*, the members that elect the leader.
//!   One survivor [appoints](crate::protocol::election#an-appointment) new voters.
//! - An earlier change waits for the dead nodes, and can no longer abort because reads already use
//!   its next ring. The leader *gives up* on them, so that the earlier change can finish.
//! - The dead nodes are the whole next ring of such a change. An appointment takes the survivor
//!   back to the old ring.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::local::Local;
use super::{Now, Replica, list_page};
use crate::protocol::agent::{Agent, ChangeId};
use crate::protocol::membership::MemberState;
use crate::protocol::ring_change::Change;
use crate::ring::topology::{Topology, founding_voters};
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
    /// Deletes all keys.
    #[serde(rename = "clear")]
    ClearData,
}

impl AdminCommand {
    /// Drops the nodes that are no longer in `topology` from a forced removal, because an earlier
    /// change may have removed them in the meantime. Returns true if none remain.
    pub fn drop_removed(&mut self, topology: &Topology) -> bool {
        let AdminCommand::RemoveNodes { names, force: true } = self else { return false };
        names.retain(|name| topology.find(name).is_some());
        names.is_empty()
    }
}

/// What a node did about a command that it accepted. A forced removal may first have to unblock the
/// cluster. The caller then repeats the command until the removal has started.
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
}

impl MemberHealth {
    /// A member that answers and can vote.
    pub(crate) const UP: MemberHealth =
        MemberHealth { is_up: true, is_suspect: false, has_lost_vote: false };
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
/// Rejects any other removal, and any that would lose the last voter or the last copy of the data.
pub fn removal(
    topology: &Topology,
    leavers: &BTreeSet<NodeId>,
    forced: bool,
    health: &dyn Fn(NodeId) -> MemberHealth,
    count_keys: impl FnOnce() -> u64,
) -> Result<Change, Rejection> {
    let survivors: Vec<NodeId> =
        topology.record().survivors(leavers).iter().map(|member| member.id).collect();
    if !survivors.is_empty() && survivors.iter().all(|node| health(*node).has_lost_vote) {
        return Err(Rejection::NoVoterStays(survivors));
    }
    if let Some(suspect) = leavers.iter().find(|node| health(**node).is_suspect) {
        return Err(Rejection::Suspect(*suspect));
    }

    // A node that is up leaves on its own, and hands over its keys.
    if let Some(&node) = leavers.iter().find(|node| health(**node).is_up) {
        if leavers.len() > 1 {
            return Err(Rejection::Up(node));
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

/// Chooses new voters for a cluster that has permanently lost the nodes in `gone`: the
/// [founding voters](founding_voters) of the survivors that can still vote.
///
/// An appointment bypasses the old voters, which is safe only if the missing ones never return.
/// Every member that is down must therefore be in `gone`.
///
/// # Errors
/// [`Rejection::SurvivorDown`] or [`Rejection::NoVoterStays`].
pub fn appointment(
    topology: &Topology,
    gone: &BTreeSet<NodeId>,
    health: &dyn Fn(NodeId) -> MemberHealth,
) -> Result<Vec<NodeId>, Rejection> {
    let record = topology.record();
    let mut survivors = record.survivors(gone);
    let down: Vec<NodeId> =
        survivors.iter().map(|member| member.id).filter(|node| !health(*node).is_up).collect();
    if let Some(&node) = down.first() {
        let leavers = gone.iter().copied().chain(down).collect();
        return Err(Rejection::SurvivorDown { node, leavers });
    }

    // If the running change is bound to finish, only members of its next ring become voters.
    let must_finish_change = !record.can_abort() && !record.loses_next_ring(gone);
    if must_finish_change {
        survivors.retain(|member| record.next_members().contains(member));
    }
    let candidates: Vec<Member> =
        survivors.iter().filter(|member| !health(member.id).has_lost_vote).cloned().collect();
    if candidates.is_empty() && !survivors.is_empty() {
        return Err(Rejection::NoVoterStays(survivors.iter().map(|member| member.id).collect()));
    }
    Ok(founding_voters(&candidates))
}

/// What a node does about a command that it accepts.
#[derive(Debug)]
pub(super) enum Decision {
    /// Lead this change.
    Start(Change),
    /// Propose these voters in place of a lost majority.
    Appoint(Vec<NodeId>),
    /// Let the running change, which can no longer abort, finish without these dead nodes.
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
            AdminCommand::Repair => Change::Repair,
            AdminCommand::ClearData => Change::Clear(local.clear_version(now)),
            AdminCommand::Restart { .. } => return Err(Rejection::NeedsHost),
        };

        // A running change that can no longer abort must finish before the removal can start.
        if let Change::ForceRemove(dead) = &change
            && !committed.record().can_abort()
        {
            if committed.record().loses_next_ring(dead) {
                // That change removes this node, and all nodes that were to stay are dead. Only an
                // appointment can take this node back to the old ring.
                return self.appointment(now, &local.replica, dead).map(Decision::Appoint);
            }
            return Ok(Decision::GiveUpOn(dead.clone()));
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

    /// A follower rejects every command, except a forced removal that has to restore a majority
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
                self.appointment(now, replica, &leavers).map(Decision::Appoint)
            }
            // An election is under way, or this node has just started and has not heard from the
            // leader yet.
            _ if has_majority => Err(Rejection::Electing),
            _ => Err(Rejection::NotLeader(None)),
        }
    }

    /// Returns the voters that this node should propose, so that the survivors can elect a leader
    /// to remove `leavers`.
    ///
    /// # Errors
    /// - Those of [`removal`] and [`appointment`].
    /// - [`Rejection::Electing`] if no appointment is needed, or it is too early for one.
    /// - [`Rejection::NotLeader`] if another survivor must make the appointment.
    pub(super) fn appointment(
        &self,
        now: &Now,
        replica: &Replica,
        leavers: &BTreeSet<NodeId>,
    ) -> Result<Vec<NodeId>, Rejection> {
        let committed = self.agent.election().committed();

        // Only a forced removal needs an appointment, and only if the voters have lost their
        // majority, or the leavers are the whole next ring of a change that cannot abort.
        let change = self.removal(now, replica, leavers, true)?;
        let is_forced = matches!(change, Change::ForceRemove(_));
        let is_blocked =
            !self.missing_voters().is_empty() || committed.record().loses_next_ring(leavers);
        if !is_forced || !is_blocked {
            return Err(Rejection::Electing);
        }

        let health = |node| self.health_of(now, node);
        let voters = appointment(committed, leavers, &health)?;

        // Wait while a survivor is suspected, because it may be dead too. Also wait while one is at
        // another epoch, because it may know a newer topology.
        for member in committed.record().survivors(leavers) {
            if health(member.id).is_suspect
                || self.agent.membership().self_report(member.id).epoch != committed.epoch()
            {
                return Err(Rejection::Electing);
            }
        }

        // Only the first of the new voters may appoint, whichever survivor got the command.
        // Otherwise two survivors could commit different topologies.
        if voters.first() != Some(&replica.id()) {
            return Err(Rejection::NotLeader(voters.first().copied()));
        }
        Ok(voters)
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
        }
    }

    /// Returns the progress of the change that this node leads, or 0 if there is none.
    pub(super) fn percent_done(&self) -> u8 {
        self.agent.change().map_or(0, |(_, running)| running.percent())
    }
}
