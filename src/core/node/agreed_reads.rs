//! Agreed reads: a get whose read quorum agrees needs no coordinator, and writes nothing.
//!
//! One replica is asked for the entry, and the rest of a quorum for its version. A
//! [get](crate::protocol::operation) would count equal replies as a quorum and need no write-back,
//! so it would return the same. In every other case the caller runs a get. Read repair, floors,
//! intents and ring changes are therefore handled only there.
//!
//! [`agreed_entry`] is the rule. The library applies it to each get. The simulator and the client
//! of real nodes apply it to a batch of keys with [`read_agreed`], and supply only the
//! [`ReplicaAccess`].

use std::collections::BTreeMap;
use std::vec;

use serde::{Deserialize, Serialize};

use super::{Node, Now};
use crate::protocol::message::{Reply, Request};
use crate::protocol::witness::{WalClaim, Witness};
use crate::ring::Ring;
use crate::types::{
    CacheMode, Entry, Epoch, Key, Level, NodeId, Replicas, RunId, Time, Value, Version,
};

/// A way to ask replicas directly.
pub trait ReplicaAccess {
    /// Returns false if `node` is not expected to answer.
    fn is_responsive(&self, node: NodeId) -> bool;

    /// Gets [`Node::answer`] from each node. Omits the nodes that give no answers.
    fn ask(&mut self, questions: BTreeMap<NodeId, Vec<Question>>) -> BTreeMap<NodeId, Answers>;
}

/// Asks a replica for the entry of a key, or only for its version.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Question {
    pub key: Key,
    pub wants_entry: bool,
}

/// A node's replies to its first questions.
#[derive(Debug, Serialize, Deserialize)]
pub struct Answers {
    /// `None` if the replica has refused, or its reply would have to wait for a commit.
    replies: Vec<Option<Reply>>,
    /// The node's wall clock, by which values expire.
    now: Time,
    /// The node's run, its claim and its knowledge of others: see [`Witness`].
    run: RunId,
    claim: Option<WalClaim>,
    witness: Witness,
}

/// The result that a get would have.
#[derive(Debug)]
pub struct AgreedRead {
    /// The entry, even a tombstone or an expired value.
    pub entry: Option<Entry>,
    /// The replica that has sent it, and its wall clock.
    pub node: NodeId,
    pub now: Time,
}

impl AgreedRead {
    /// Returns the value, unless it has expired.
    pub fn value(&self) -> Option<&Value> {
        self.entry.as_ref()?.visible(self.now)
    }
}

/// Reads the first of `keys`: at least one, and as many as fit into the replies. A key gets `None`
/// if it needs a get.
pub fn read_agreed(
    access: &mut impl ReplicaAccess,
    ring: &Ring,
    keys: &[Key],
    level: Level,
) -> Vec<Option<AgreedRead>> {
    // Asking for each key would take longer than its read.
    let mut is_responsive = BTreeMap::new();
    let mut questions: BTreeMap<NodeId, Vec<Question>> = BTreeMap::new();
    let mut quorums = Vec::with_capacity(keys.len());
    for key in keys {
        let quorum = choose_quorum(ring.owners(key.token()), level, |node| {
            *is_responsive.entry(node).or_insert_with(|| access.is_responsive(node))
        });
        for (index, node) in quorum.as_slice().iter().enumerate() {
            let question = Question { key: key.clone(), wants_entry: index == 0 };
            questions.entry(*node).or_default().push(question);
        }
        quorums.push(quorum);
    }

    let mut unread = trusted_replies(access.ask(questions));
    let mut reads = Vec::with_capacity(keys.len());
    for quorum in quorums {
        let is_cut_off = |node| unread.get(node).is_some_and(|(replies, _)| replies.len() == 0);
        if quorum.as_slice().iter().any(is_cut_off) && !reads.is_empty() {
            break;
        }
        reads.push(take_read(quorum, &mut unread));
    }
    reads
}

/// Returns the entry that a get would return, or `None` if the replies do not settle that. `first`
/// is the reply to a [`Request::Get`], and `others` are those to a [`Request::Version`] from the
/// rest of the quorum. No ring change may be running.
#[inline]
pub(crate) fn agreed_entry(
    first: Option<Reply>,
    mut others: impl Iterator<Item = Option<Reply>>,
) -> Option<Option<Entry>> {
    let Some(Reply::Value { entry, ballot, .. }) = first else { return None };
    let newest = entry.as_ref().map(|entry| entry.version);
    // An update with a higher ballot may be about to write without having seen the entry.
    let is_outvoted = |ballot| ballot > newest.unwrap_or(Version::ZERO);
    let has_intent = entry.as_ref().is_some_and(|entry| entry.intent().is_some());
    if has_intent || is_outvoted(ballot) {
        return None;
    }

    let agrees = |reply| match reply {
        Some(Reply::Version { version, ballot, .. }) => version == newest && !is_outvoted(ballot),
        _ => false,
    };
    if others.all(agrees) { Some(entry) } else { None }
}

impl Node {
    /// Answers the first of the `questions`, until the values have [`MAX_REPLY_BYTES`] or
    /// `is_overdue` returns true. The cache and its counters do not change.
    ///
    /// Returns `None` if the node would refuse them all, or a ring change is running.
    pub fn answer(
        &self,
        now: &Now,
        epoch: Epoch,
        questions: Vec<Question>,
        mut is_overdue: impl FnMut() -> bool,
    ) -> Option<Answers> {
        let replica = self.replica();
        let topology = replica.topology();
        if topology.epoch() != epoch || topology.stage().is_some() || replica.is_recovering() {
            return None;
        }

        let mut replies = Vec::with_capacity(questions.len());
        let mut bytes = 0;
        for Question { key, wants_entry } in questions {
            let request = if wants_entry {
                Request::Get { epoch, key, cache: CacheMode::Peek }
            } else {
                Request::Version { epoch, key }
            };
            let staged = replica.stage(now.wall, &request);
            let reply = staged.ok().and_then(|staged| staged.if_committed());
            if let Some(Reply::Value { entry: Some(entry), .. }) = &reply {
                bytes += entry.data_bytes();
            }
            replies.push(reply);
            if bytes >= MAX_REPLY_BYTES || is_overdue() {
                break;
            }
        }

        let witness = self.control.witness.clone();
        Some(Answers {
            replies,
            now: now.wall,
            run: self.run(),
            claim: self.local.claim(),
            witness,
        })
    }
}

impl Answers {
    /// Applies the rule to a quorum of this one `node`, which was asked for entries.
    pub fn into_reads(self, node: NodeId) -> impl Iterator<Item = Option<AgreedRead>> {
        let now = self.now;
        self.replies.into_iter().map(move |reply| {
            agreed_entry(reply, std::iter::empty()).map(|entry| AgreedRead { entry, node, now })
        })
    }
}

/// Returns the first responsive `replicas` that `level` needs, or none if there are too few.
fn choose_quorum(
    replicas: &Replicas,
    level: Level,
    mut is_responsive: impl FnMut(NodeId) -> bool,
) -> Replicas {
    let needed = level.need(replicas.len());
    let responsive = replicas.as_slice().iter().copied().filter(|node| is_responsive(*node));
    let quorum: Replicas = responsive.take(needed).collect();
    if quorum.len() == needed { quorum } else { Replicas::NONE }
}

/// Each node's replies that are still to be compared, and its clock.
type UnreadReplies = BTreeMap<NodeId, (vec::IntoIter<Option<Reply>>, Time)>;

/// Drops the answers of a node whose WAL another one knows to be rolled back, as a coordinator
/// would.
fn trusted_replies(answers: BTreeMap<NodeId, Answers>) -> UnreadReplies {
    let mut distrusted = Vec::new();
    for (node, Answers { run, claim, .. }) in &answers {
        let Some(claim) = claim else { continue };
        let mut others = answers.iter().filter(|(other, _)| *other != node);
        if others.any(|(_, other)| other.witness.disproves(*node, *run, claim)) {
            distrusted.push(*node);
        }
    }

    let trusted = answers.into_iter().filter(|(node, _)| !distrusted.contains(node));
    trusted.map(|(node, answers)| (node, (answers.replies.into_iter(), answers.now))).collect()
}

/// Takes the next reply of each node in `quorum`, and applies the rule to them.
fn take_read(quorum: Replicas, unread: &mut UnreadReplies) -> Option<AgreedRead> {
    let (&node, others) = quorum.as_slice().split_first()?;
    let now = unread.get(&node).map(|(_, now)| *now);
    let mut next_reply = |node: &NodeId| unread.get_mut(node)?.0.next()?;
    let first = next_reply(&node);
    let mut others = others.iter().map(next_reply);
    let entry = agreed_entry(first, others.by_ref());

    // The rule may have stopped early, but the next key must find its own replies.
    others.for_each(drop);
    Some(AgreedRead { entry: entry?, node, now: now? })
}

/// A reply ends with the value that brings it to this size.
pub const MAX_REPLY_BYTES: usize = 1 << 20;
