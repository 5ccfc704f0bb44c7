//! The content of each reply to a leader. A reply may wait for a commit, so what it must say is
//! noted when the request is served.
//!
//! - `Page`, `Versions`: it has the next entries in the table, at most a page, and says so if more
//!   follow (MOVE-2).
//! - `Missing`: it names the keys that the replica lacks, and apart from them those below a floor
//!   (MOVE-3).
//! - `Absorbed`: it counts the values that have arrived, and the new ones among them (STAT-1).
//! - `Dropped`: it counts the values at or below their floors (STAT-1).
//! - `Digests`: it counts the keys of each group (REP-2).
//!
//! Caveat: the floors of a recovering replica prove less, and an `Absorb` with floors may drop
//! entries. So `Missing` and `Absorbed` are not checked then.

use kvsim_core::protocol::envelope::{Envelope, RequestId};
use kvsim_core::protocol::message::{Refusal, Reply, Request};
use kvsim_core::types::{Entry, Invariant, Key, NodeId, Version, Violation};
use kvsim_sim::check::rules::shown;
use kvsim_sim::cluster::view::WorldView;

use super::Watcher;

/// A request of a leader that a replica has served, and not answered yet.
#[derive(Debug)]
pub(super) struct Transfer {
    /// The sender and its id of the request.
    request: (NodeId, RequestId),
    expected: Expected,
}

#[derive(Debug)]
enum Expected {
    /// The entries with which a page begins. If there are more than a page holds, more must follow.
    Page(Vec<(Key, Version)>),
    /// An invariant, and the reply as [`describe`] gives it.
    Reply(Invariant, String),
    /// The reply has no content. It is the promise of this version.
    Promise(Version),
}

impl Watcher {
    /// Notes what the reply to a request that is about to be served must say.
    pub(super) fn expect_transfer(
        &mut self,
        world: &WorldView,
        envelope: &Envelope,
        request: &Request,
    ) {
        if let Some(expected) = expected(world, envelope.to, request) {
            let transfer = Transfer { request: (envelope.from, envelope.request_id), expected };
            self.transfers.entry(envelope.to).or_default().push(transfer);
        }
    }

    /// Checks an answer that leaves a replica.
    pub(super) fn check_transfer(
        &mut self,
        world: &WorldView,
        sent: &Envelope,
        answer: &Result<Reply, Refusal>,
    ) -> Option<Violation> {
        if let Ok(Reply::Digests { now, .. }) = answer {
            self.floor_history.on_clock(sent.from, *now);
        }

        let open = self.transfers.get_mut(&sent.from)?;
        let copies =
            || (0..open.len()).filter(|index| open[*index].request == (sent.to, sent.request_id));
        let Ok(reply) = answer else {
            open.remove(copies().next_back()?);
            return None;
        };

        // A repeated request may be answered before the first one, so the reply may belong to any
        // of them.
        let page_keys = world.test_options.limits.page_keys;
        let fitting =
            copies().find(|index| open[*index].expected.objection(reply, page_keys).is_none());
        let index = fitting.or(copies().next())?;
        let Transfer { expected, .. } = open.remove(index);
        if let Expected::Promise(version) = expected {
            self.floor_history.on_promise(sent.from, sent.request_id, version);
        }
        let (invariant, found, expected) = expected.objection(reply, page_keys)?;
        Some(
            Violation::new(invariant, format!("answers '{}'", sent.name()), found, expected)
                .by(&[sent.from]),
        )
    }
}

impl Expected {
    /// Returns the invariant that `reply` violates, the found value and the expected one.
    fn objection(&self, reply: &Reply, page_keys: usize) -> Option<(Invariant, String, String)> {
        match self {
            Expected::Page(next) => {
                let (listed, more) = match reply {
                    Reply::Versions { versions, more } => (versions.clone(), *more),
                    Reply::Page { entries, more, .. } => (
                        entries.iter().map(|(key, entry)| (key.clone(), entry.version)).collect(),
                        *more,
                    ),
                    _ => (Vec::new(), false),
                };
                let is_complete = listed.len() == next.len() || (more && !listed.is_empty());
                if next.starts_with(&listed) && listed.len() <= page_keys && is_complete {
                    return None;
                }
                let keys = |page: &[(Key, Version)]| list(page.iter().map(|(key, _)| key));
                Some((Invariant::Move2, keys(&listed), format!("a page of {}", keys(next))))
            }
            Expected::Reply(invariant, expected) => {
                let found = describe(reply);
                if found == *expected {
                    return None;
                }
                Some((*invariant, found, expected.clone()))
            }
            Expected::Promise(_) => None,
        }
    }
}

/// Returns what the reply of `node` must say; `None` if that is not checked.
fn expected(world: &WorldView, node: NodeId, request: &Request) -> Option<Expected> {
    let held = |key: &Key| world.hosts.version_at(node, key);
    let (invariant, reply) = match request {
        Request::Promise { version, .. } => return Some(Expected::Promise(*version)),
        Request::Page { ranges, after, .. } => {
            let limit = world.test_options.limits.page_keys.saturating_add(1);
            return Some(Expected::Page(
                world.hosts.store(node)?.versions(ranges, after.as_ref(), limit).0,
            ));
        }
        Request::Entries { keys, .. } => {
            return Some(Expected::Page(
                keys.iter().filter_map(|key| Some((key.clone(), held(key)?))).collect(),
            ));
        }
        Request::Confirm { versions, .. } => (Invariant::Move3, missing(world, node, versions)?),
        Request::Absorb { floors, entries, .. } if floors.is_empty() => {
            (Invariant::Stat1, absorbed(world, node, entries)?)
        }
        Request::Drop { deleted, .. } => {
            let mut dropped = 0;
            for (key, floor) in deleted {
                let Some(entry) = world.hosts.entry_at(node, key)? else { continue };
                // An intent would bring the key back too, even beside no value.
                let has_value = entry.value.is_some() || entry.intent().is_some();
                if has_value && entry.version <= *floor {
                    dropped += 1;
                }
            }
            (Invariant::Stat1, Reply::Dropped { dropped })
        }
        Request::Digest { groups, .. } => {
            let store = world.hosts.store(node)?;
            let counts =
                groups.iter().map(|ranges| store.versions(ranges, None, usize::MAX).0.len() as u64);
            return Some(Expected::Reply(Invariant::Rep2, describe_groups(counts)));
        }
        _ => return None,
    };
    Some(Expected::Reply(invariant, describe(&reply)))
}

fn missing(world: &WorldView, node: NodeId, versions: &[(Key, Version)]) -> Option<Reply> {
    let replica = world.hosts.sound_replica(node)?;
    let mut keys = Vec::new();
    let mut deleted = Vec::new();
    for (key, version) in versions {
        if let Some(floor) = replica.knows_deleted(key, *version) {
            deleted.push((key.clone(), floor));
        } else if world.hosts.version_at(node, key) < Some(*version) {
            keys.push(key.clone());
        }
    }
    Some(Reply::Missing { keys, deleted })
}

fn absorbed(world: &WorldView, node: NodeId, entries: &[(Key, Entry)]) -> Option<Reply> {
    let replica = world.hosts.sound_replica(node)?;
    let mut arrived = 0;
    let mut bytes = 0;
    let mut fresh = 0;
    let mut fresh_bytes = 0;
    for (key, entry) in entries {
        let Some(value) = &entry.value else { continue };
        if key.is_hidden() || replica.knows_deleted(key, entry.version).is_some() {
            continue;
        }
        let size = (key.bytes().len() + value.len()) as u64;
        arrived += 1;
        bytes += size;
        if world.hosts.version_at(node, key).is_none() {
            fresh += 1;
            fresh_bytes += size;
        }
    }
    Some(Reply::Absorbed { arrived, fresh, bytes, fresh_bytes, applied: 0 })
}

/// Describes the fields of a reply that are checked.
fn describe(reply: &Reply) -> String {
    match reply {
        Reply::Missing { keys, deleted } => {
            format!(
                "{} missing and {} deleted",
                list(keys.iter()),
                list(deleted.iter().map(|(key, _)| key))
            )
        }
        Reply::Absorbed { arrived, fresh, bytes, fresh_bytes, .. } => {
            format!(
                "{arrived} values of {bytes} bytes with {fresh} new ones of {fresh_bytes} bytes"
            )
        }
        Reply::Dropped { dropped } => format!("{dropped} dropped values"),
        Reply::Digests { digests, .. } => {
            describe_groups(digests.iter().map(|digest| digest.versions))
        }
        _ => "another reply".to_owned(),
    }
}

fn describe_groups(counts: impl Iterator<Item = u64>) -> String {
    format!("groups of {:?} keys", counts.collect::<Vec<_>>())
}

fn list<'a>(keys: impl Iterator<Item = &'a Key>) -> String {
    let keys: Vec<String> = keys.map(|key| shown(key).to_string()).collect();
    if keys.is_empty() { "no keys".to_owned() } else { keys.join(" ") }
}
