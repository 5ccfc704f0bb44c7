//! One gossip exchange: a node sends a digest of its view, and the receiver merges it and answers with what it knows
//! better.

use std::sync::Arc;

use super::member::RemoteMember;
use super::record::{MemberState, MemberUpdate};
use super::wire::{Gossip, GossipHeader, GossipKind, MAX_LABELS, MAX_UPDATES};
use super::{MAX_KNOWN, Membership, MembershipEvent, MembershipOutbox};
use crate::types::{NodeId, Time};

/// The number of members that get the digest in an urgent round.
const URGENT_TARGETS: usize = 4;
/// The most new suspects that get the digest in one round, so that they can refute.
const MAX_ACCUSED: usize = 8;

impl Membership {
    /// Sends a digest to the new suspects, to a random member, and sometimes to a doubtful one as a probe.
    pub(super) fn send_digest(&mut self, now: Time, rng: &mut dyn FnMut() -> u64, out: &mut MembershipOutbox) {
        let bytes = self.next_digest(now);
        let targets = if self.urgent_rounds > 0 { URGENT_TARGETS } else { 1 };
        self.urgent_rounds = self.urgent_rounds.saturating_sub(1);
        out.messages.extend(self.accused.drain(..).take(MAX_ACCUSED).map(|node| (node, bytes.clone())));
        let preferred = if self.responsive.is_empty() { &self.doubtful } else { &self.responsive };
        out.messages.extend((0..targets).filter_map(|_| pick(preferred, rng)).map(|node| (node, bytes.clone())));
        if rng().is_multiple_of(self.options.probe_one_in) && !self.responsive.is_empty() {
            out.messages.extend(pick(&self.doubtful, rng).map(|node| (node, bytes)));
        }
    }

    /// Encodes the members from the cursor on, as many as fit into a message, and advances the cursor.
    fn next_digest(&mut self, now: Time) -> Vec<u8> {
        let rest = self.members.iter().skip(self.members.partition_point(|member| member.node < self.cursor));
        let mut rest = rest.filter(|member| member.is_gossiped(now, &self.options));
        self.outgoing.clear();
        self.outgoing.extend(rest.by_ref().take(MAX_UPDATES).map(RemoteMember::update));
        let last = rest.next().and(self.outgoing.last()).map_or(NodeId(u32::MAX), |update| update.node);
        let first = std::mem::replace(&mut self.cursor, NodeId(last.0.wrapping_add(1)));
        let mut digest = self.message(GossipKind::Digest);
        (digest.head.first, digest.head.last) = (first, last);
        digest.encode(&self.outgoing)
    }

    /// Handles a message of `from`, and answers it.
    pub fn on_gossip(&mut self, now: Time, from: NodeId, bytes: &[u8], out: &mut MembershipOutbox) {
        let mut updates = std::mem::take(&mut self.incoming);
        match (Gossip::decode(from, bytes, &mut updates), self.member(from).filter(|member| member.record.removed)) {
            (Err(_), _) => self.dropped += 1,
            _ if self.own.removed || from == self.me => {}
            // A removed node that still gossips does not know of its removal.
            (Ok(gossip), Some(removed)) if gossip.head.kind == GossipKind::Digest && self.own.incarnation > 0 => {
                out.messages.push((from, self.message(GossipKind::Answer).encode(&[removed.update()])));
            }
            (Ok(_), Some(_)) => {}
            (Ok(gossip), None) => {
                self.believe(now, &gossip, &updates, out);
                if self.own.incarnation > 0 && !self.own.removed {
                    self.reply(now, gossip, &updates, out);
                }
            }
        }
        self.incoming = updates;
        self.request_incarnation(out);
    }

    fn believe(&mut self, now: Time, gossip: &Gossip<'_>, updates: &[MemberUpdate], out: &mut MembershipOutbox) {
        self.notice_pause(now);
        // The members were not silent while this node was isolated: it could not hear them.
        if self.is_isolated(now) {
            self.forgive(now.since(self.last_contact), now);
        }
        self.last_contact = now;
        self.merge(now, &[gossip.head.sender], out);
        self.merge(now, updates, out);
        for (node, label) in &gossip.labels {
            let Some(member) = self.position(*node).ok().and_then(|at| self.members.get_mut(at)) else { continue };
            member.label.get_or_insert_with(|| Arc::from(*label));
        }
        let Ok(at) = updates.binary_search_by_key(&self.me, |update| update.node) else { return };
        let about_me = updates[at].record;
        if about_me.removed {
            self.remove(self.me, now, out);
        } else if about_me.has_news_for(&self.own) && about_me.incarnation >= self.wanted_incarnation {
            // This comes from an earlier run of this node, or from an accuser. A higher incarnation overrides both.
            self.wanted_incarnation = about_me.incarnation.saturating_add(1);
            out.events.push(MembershipEvent::Raised { incarnation: self.wanted_incarnation });
        }
    }

    /// Merges ascending updates about other members.
    fn merge(&mut self, now: Time, updates: &[MemberUpdate], out: &mut MembershipOutbox) {
        let mut at = 0;
        for update in updates.iter().filter(|update| update.node != self.me) {
            let node = update.node;
            at += self.members.iter().skip(at).take_while(|member| member.node < node).count();
            if let Some(member) = self.members.get_mut(at).filter(|member| member.node == node) {
                self.reborn += u64::from(update.record.incarnation > member.record.incarnation);
                out.events.extend(member.merge(update, now, &self.options));
            } else if self.members.len() < MAX_KNOWN {
                let member = self.members.insert_mut(at, RemoteMember::new(node, now));
                // Its previous state was only assumed, so the event of this merge means nothing.
                member.merge(update, now, &self.options);
                out.events.extend((!member.record.removed).then_some(match member.record.state {
                    MemberState::Up | MemberState::Suspect => MembershipEvent::Joined { node },
                    MemberState::Down => MembershipEvent::Died { node },
                    MemberState::Left => MembershipEvent::Left { node },
                }));
                self.reborn += 1;
            }
        }
    }

    /// Answers a digest with the news that its sender lacks, and an answer with the labels that it asks for.
    fn reply(&mut self, now: Time, gossip: Gossip<'_>, updates: &[MemberUpdate], out: &mut MembershipOutbox) {
        let Gossip { head, mut wants, .. } = gossip;
        self.outgoing.clear();
        let mut reply = match head.kind {
            GossipKind::Digest => {
                self.collect_news(now, &head, updates, &mut wants);
                self.message(GossipKind::Answer)
            }
            GossipKind::Answer if !wants.is_empty() => self.message(GossipKind::Labels),
            GossipKind::Answer | GossipKind::Labels => return,
        };
        let label = |node| if node == self.me { Some(&*self.label) } else { self.member(node)?.label.as_deref() };
        reply.labels = wants.iter().filter_map(|node| Some((*node, label(*node)?))).take(MAX_LABELS).collect();
        out.messages.push((head.sender.node, reply.encode(&self.outgoing)));
    }

    /// Fills `outgoing` with the records that are newer than those in `digest`, an accusation of its sender included.
    /// Adds the members that the sender does not know at all to `unknown`, because it needs their labels.
    fn collect_news(&mut self, now: Time, head: &GossipHeader, digest: &[MemberUpdate], unknown: &mut Vec<NodeId>) {
        let (sender, mut digest) = (head.sender, digest.iter().peekable());
        let covered = self.members.iter().skip(self.members.partition_point(|member| member.node < head.first));
        for member in covered.take_while(|member| member.node <= head.last).filter(|it| it.node != sender.node) {
            while digest.next_if(|theirs| theirs.node < member.node).is_some() {}
            match digest.next_if(|theirs| theirs.node == member.node) {
                Some(theirs) if member.record.has_news_for(&theirs.record) => {}
                None if member.is_gossiped(now, &self.options) => unknown.push(member.node),
                _ => continue,
            }
            self.outgoing.push(member.update());
        }
        self.outgoing.truncate(MAX_UPDATES - 1);
        let accused = self.member(sender.node).filter(|member| member.record.has_news_for(&sender.record));
        if let Some(update) = accused.map(RemoteMember::update) {
            self.outgoing.insert(self.outgoing.partition_point(|other| other.node < update.node), update);
        }
    }

    /// Returns a message that covers all ids, and asks for the labels that this node lacks.
    pub(super) fn message(&self, kind: GossipKind) -> Gossip<'_> {
        let sender = MemberUpdate { node: self.me, record: self.own, first_hand: false };
        let head = GossipHeader { kind, sender, first: NodeId(0), last: NodeId(u32::MAX) };
        let unnamed = self.members.iter().filter(|member| member.label.is_none() && !member.record.removed);
        Gossip { head, labels: Vec::new(), wants: unnamed.map(|member| member.node).take(MAX_LABELS).collect() }
    }
}

/// Returns a random one of `nodes`. Draws no number if there are none.
fn pick(nodes: &[NodeId], rng: &mut dyn FnMut() -> u64) -> Option<NodeId> {
    (!nodes.is_empty()).then(|| nodes[(rng() % nodes.len() as u64) as usize])
}
