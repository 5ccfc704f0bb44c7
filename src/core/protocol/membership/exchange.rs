//! One push-pull gossip exchange. Each node starts one per *round*, the period of its timer:
//!
//! ```text
//! A --Digest--> B   A's record of each member: incarnation, heartbeat and state
//! A <--Answer-- B   the records that are newer at B, and the names that A lacks
//! A --Names---> B   the names that B lacks, if its answer asked for any
//! ```
//!
//! A digest covers a range of node ids. If the members do not fit into one message, the next
//! round's digest continues at the *cursor*.

use std::sync::Arc;

use super::member::RemoteMember;
use super::record::{MemberState, MemberUpdate};
use super::wire::{Gossip, GossipHeader, GossipKind, MAX_NAMES, MAX_UPDATES};
use super::{MAX_KNOWN, Membership, MembershipEvent, MembershipOutbox};
use crate::types::{NodeId, Time};

/// The number of members that get the digest in an [urgent round](super::URGENT_ROUNDS).
const URGENT_TARGETS: usize = 4;
/// The maximum number of new suspects that get the digest in one round, so that they can refute.
const MAX_NEW_SUSPECTS: usize = 8;

impl Membership {
    /// Sends a digest to the new suspects, and to a random member. Sometimes it also probes a
    /// *doubtful* member: one that has been silent, or is not believed to be up.
    pub(super) fn send_digest(
        &mut self,
        now: Time,
        rng: &mut dyn FnMut() -> u64,
        out: &mut MembershipOutbox,
    ) {
        let bytes = self.next_digest(now);
        let targets = if self.urgent_rounds > 0 { URGENT_TARGETS } else { 1 };
        self.urgent_rounds = self.urgent_rounds.saturating_sub(1);

        for node in self.new_suspects.drain(..).take(MAX_NEW_SUSPECTS) {
            out.messages.push((node, bytes.clone()));
        }

        let preferred = if self.responsive.is_empty() { &self.doubtful } else { &self.responsive };
        for _ in 0..targets {
            if let Some(node) = pick(preferred, rng) {
                out.messages.push((node, bytes.clone()));
            }
        }

        // Without probes, the sides of a healed partition would never meet. If no member is
        // responsive, the digest has already gone to a doubtful one.
        let is_probe_due = rng().is_multiple_of(self.options.probe_one_in);
        if is_probe_due
            && !self.responsive.is_empty()
            && let Some(node) = pick(&self.doubtful, rng)
        {
            out.messages.push((node, bytes));
        }
    }

    /// Encodes the members from the cursor on, as many as fit into a message, and advances the
    /// cursor.
    fn next_digest(&mut self, now: Time) -> Vec<u8> {
        let start = self.members.partition_point(|member| member.node < self.cursor);
        let mut members =
            self.members.iter().skip(start).filter(|member| member.is_gossiped(now, &self.options));
        self.outgoing.clear();
        self.outgoing.extend(members.by_ref().take(MAX_UPDATES).map(RemoteMember::update));

        // If no member is left over, the digest covers all remaining ids, and the cursor wraps
        // around to 0.
        let has_more = members.next().is_some();
        let last = match self.outgoing.last() {
            Some(update) if has_more => update.node,
            _ => NodeId(u32::MAX),
        };
        let first = std::mem::replace(&mut self.cursor, NodeId(last.0.wrapping_add(1)));

        let mut digest = self.message(GossipKind::Digest);
        digest.head.first = first;
        digest.head.last = last;
        digest.encode(&self.outgoing)
    }

    /// Handles a gossip message and replies to it.
    pub fn on_gossip(&mut self, now: Time, from: NodeId, bytes: &[u8], out: &mut MembershipOutbox) {
        let mut updates = std::mem::take(&mut self.incoming);
        match Gossip::decode(from, bytes, &mut updates) {
            Ok(gossip) => self.on_valid_gossip(now, from, gossip, &updates, out),
            Err(_) => self.dropped += 1,
        }
        self.incoming = updates;
        self.request_incarnation(out);
    }

    fn on_valid_gossip(
        &mut self,
        now: Time,
        from: NodeId,
        gossip: Gossip<'_>,
        updates: &[MemberUpdate],
        out: &mut MembershipOutbox,
    ) {
        if self.own_record.removed || from == self.me {
            return;
        }

        // A removed node that still gossips does not know of its removal, so tell it. But like all
        // gossip, that must wait until this node has a durable incarnation (above 0).
        if let Some(sender) = self.member(from)
            && sender.record.removed
        {
            if gossip.head.kind == GossipKind::Digest && self.own_record.incarnation > 0 {
                let answer = self.message(GossipKind::Answer).encode(&[sender.update()]);
                out.messages.push((from, answer));
            }
            return;
        }

        self.merge_gossip(now, &gossip, updates, out);
        // The message may just have told this node of its own removal.
        if self.own_record.incarnation > 0 && !self.own_record.removed {
            self.reply(now, gossip, updates, out);
        }
    }

    /// Merges a message into this node's view, and refutes any suspicion of this node.
    fn merge_gossip(
        &mut self,
        now: Time,
        gossip: &Gossip<'_>,
        updates: &[MemberUpdate],
        out: &mut MembershipOutbox,
    ) {
        self.notice_pause(now);
        // Time that this node spent isolated does not count as the members' silence.
        if self.is_isolated(now) {
            self.discount_pause(now.since(self.last_contact), now);
        }
        self.last_contact = now;

        self.merge(now, &[gossip.head.sender], out);
        self.merge(now, updates, out);
        for (node, name) in &gossip.names {
            if let Ok(index) = self.position(*node) {
                self.members[index].name.get_or_insert_with(|| Arc::from(*name));
            }
        }

        // The message may also have a record about this node.
        let Ok(index) = updates.binary_search_by_key(&self.me, |update| update.node) else {
            return;
        };
        let about_me = updates[index].record;
        if about_me.removed {
            self.remove(self.me, now, out);
        } else if about_me.has_news_for(&self.own_record)
            && about_me.incarnation >= self.wanted_incarnation
        {
            // The sender has a record from before this node restarted, or one that suspects this
            // node. A higher incarnation overrides both, and none has been requested yet.
            self.wanted_incarnation = about_me.incarnation.saturating_add(1);
            out.events.push(MembershipEvent::Raised { incarnation: self.wanted_incarnation });
        }
    }

    /// Merges `updates`, which are sorted by node. Skips an update about this node.
    fn merge(&mut self, now: Time, updates: &[MemberUpdate], out: &mut MembershipOutbox) {
        let mut index = 0;
        for update in updates.iter().filter(|update| update.node != self.me) {
            let node = update.node;
            // Both lists are ascending, so the search continues where the last one ended.
            index +=
                self.members.iter().skip(index).take_while(|member| member.node < node).count();

            if let Some(member) = self.members.get_mut(index)
                && member.node == node
            {
                if update.record.incarnation > member.record.incarnation {
                    self.incarnations_seen += 1;
                }
                out.events.extend(member.merge(update, now, &self.options));
            } else if self.members.len() < MAX_KNOWN {
                let member = self.members.insert_mut(index, RemoteMember::new(node, now));
                // The merge reports a change from the default state, which the new member never
                // had. So ignore that event, and report the state in which the member arrives.
                member.merge(update, now, &self.options);
                if !member.record.removed {
                    out.events.push(match member.record.state {
                        MemberState::Up | MemberState::Suspect => MembershipEvent::Joined { node },
                        MemberState::Down => MembershipEvent::Died { node },
                        MemberState::Left => MembershipEvent::Left { node },
                    });
                }
                self.incarnations_seen += 1;
            }
        }
    }

    /// Replies to a `Digest` with the records that its sender lacks, and to an `Answer` with the
    /// requested names.
    fn reply(
        &mut self,
        now: Time,
        gossip: Gossip<'_>,
        updates: &[MemberUpdate],
        out: &mut MembershipOutbox,
    ) {
        // `wants` lists the nodes whose names the sender needs.
        let Gossip { head, mut wants, .. } = gossip;
        self.outgoing.clear();
        let mut reply = match head.kind {
            GossipKind::Digest => {
                self.collect_news(now, &head, updates, &mut wants);
                self.message(GossipKind::Answer)
            }
            GossipKind::Answer if !wants.is_empty() => self.message(GossipKind::Names),
            GossipKind::Answer | GossipKind::Names => return,
        };

        reply.names = wants
            .iter()
            .filter_map(|&node| Some((node, self.name_of(node)?)))
            .take(MAX_NAMES)
            .collect();
        out.messages.push((head.sender.node, reply.encode(&self.outgoing)));
    }

    /// Returns the name of `node`, which may be this node, if it is known.
    fn name_of(&self, node: NodeId) -> Option<&str> {
        if node == self.me { Some(&self.name) } else { self.member(node)?.name.as_deref() }
    }

    /// Fills `outgoing` with the records that are newer than those in `digest`, including any
    /// suspicion of the digest's sender. Adds the members that the sender does not know at all to
    /// `unknown_nodes`, because the sender needs their names.
    fn collect_news(
        &mut self,
        now: Time,
        head: &GossipHeader,
        digest: &[MemberUpdate],
        unknown_nodes: &mut Vec<NodeId>,
    ) {
        let sender = head.sender;
        let mut digest = digest.iter().peekable();
        let start = self.members.partition_point(|member| member.node < head.first);
        let covered = self.members.iter().skip(start).take_while(|member| member.node <= head.last);
        for member in covered.filter(|member| member.node != sender.node) {
            // Both lists are ascending, so one pass over the digest is enough.
            while digest.next_if(|update| update.node < member.node).is_some() {}

            if let Some(update) = digest.next_if(|update| update.node == member.node) {
                if member.record.has_news_for(&update.record) {
                    self.outgoing.push(member.update());
                }
            } else if member.is_gossiped(now, &self.options) {
                // The digest omits this member, so its sender does not know it.
                unknown_nodes.push(member.node);
                self.outgoing.push(member.update());
            }
        }

        // Reserve a slot for a suspicion of the sender, which must learn of it to refute it.
        self.outgoing.truncate(MAX_UPDATES - 1);
        if let Some(member) = self.member(sender.node)
            && member.record.has_news_for(&sender.record)
        {
            let update = member.update();
            // The receiver drops a message whose updates are not ascending.
            let index = self.outgoing.partition_point(|other| other.node < update.node);
            self.outgoing.insert(index, update);
        }
    }

    /// Returns a message that covers all ids, and asks for the names that this node lacks.
    pub(super) fn message(&self, kind: GossipKind) -> Gossip<'_> {
        let sender = MemberUpdate { node: self.me, record: self.own_record, first_hand: false };
        let head = GossipHeader { kind, sender, first: NodeId(0), last: NodeId(u32::MAX) };
        let unnamed =
            self.members.iter().filter(|member| member.name.is_none() && !member.record.removed);
        Gossip {
            head,
            names: Vec::new(),
            wants: unnamed.map(|member| member.node).take(MAX_NAMES).collect(),
        }
    }
}

/// Picks a random node. Does not call `rng` if `nodes` is empty.
fn pick(nodes: &[NodeId], rng: &mut dyn FnMut() -> u64) -> Option<NodeId> {
    if nodes.is_empty() {
        return None;
    }
    let index = rng() % nodes.len() as u64;
    Some(nodes[index as usize])
}
