//! A fake replica for the golden scripts. `tests/integration/cluster/ring_change.rs` uses real
//! ones.

mod scripts;

use super::stream::{StreamKind, StreamPlan};
use super::*;
use crate::protocol::membership::DataHealth;
use crate::types::{Entry, Epoch, Key, RangeDigest, TokenRange};

/// The wall clock of every replica. A repair raises floors to it.
const CLOCK: Time = Time(100);

/// A replica that refuses nothing, fits all entries in one page, and remembers no epoch, promise or
/// floor.
#[derive(Default)]
struct FakeReplica {
    entries: BTreeMap<Key, Entry>,
    is_down: bool,
    is_recovering: bool,
}

impl FakeReplica {
    /// Carries out `request` as the replica `node`.
    fn answer(&mut self, node: NodeId, request: &Request) -> Reply {
        match request {
            Request::Fence { topology } => {
                self.entries.retain(|_, entry| entry.version > topology.record().cleared_before);
                let has_foreign_data =
                    self.entries.keys().any(|key| !topology.is_replica(node, key.token()));
                let condition = DataHealth {
                    has_foreign_data,
                    recovering: self.is_recovering,
                    lost_vote: false,
                };
                Reply::Fenced { epoch: topology.epoch(), condition, newest: Version::ZERO }
            }
            Request::Page { ranges, values: true, .. } => page(self.within(ranges)),
            Request::Page { ranges, .. } => {
                let versions = self
                    .within(ranges)
                    .into_iter()
                    .map(|(key, entry)| (key, entry.version))
                    .collect();
                Reply::Versions { versions, more: false }
            }
            Request::Confirm { versions, .. } => {
                let missing = versions.iter().filter(|(key, version)| self.lacks(key, *version));
                Reply::Missing {
                    keys: missing.map(|(key, _)| key.clone()).collect(),
                    deleted: Vec::new(),
                }
            }
            Request::Entries { keys, .. } => {
                page(keys.iter().map(|key| (key.clone(), self.entries[key].clone())).collect())
            }
            Request::Floors { .. } => page(Vec::new()),
            Request::Absorb { entries, .. } => self.absorb(entries),
            Request::Digest { groups, .. } => Reply::Digests {
                digests: groups.iter().map(|ranges| self.digest(ranges)).collect(),
                now: CLOCK,
            },
            Request::RaiseFloor { ranges, version, .. } => {
                self.entries.retain(|key, entry| {
                    entry.value.is_some() || entry.version > *version || !covers(ranges, key)
                });
                Reply::Done
            }
            Request::Discard { ranges, .. } => {
                self.entries.retain(|key, _| !covers(ranges, key));
                Reply::Done
            }
            Request::Restored { .. } => {
                self.is_recovering = false;
                Reply::Done
            }
            Request::Sync { .. } | Request::Promise { .. } => Reply::Done,
            _ => panic!("the fake cannot answer {request:?}"),
        }
    }

    fn absorb(&mut self, entries: &[(Key, Entry)]) -> Reply {
        let (mut arrived, mut fresh, mut applied) = (0, 0, 0);
        for (key, entry) in entries {
            arrived += u64::from(entry.value.is_some());
            fresh += u64::from(entry.value.is_some() && !self.entries.contains_key(key));
            if self.lacks(key, entry.version) {
                self.entries.insert(key.clone(), entry.clone());
                applied += 1;
            }
        }
        Reply::Absorbed { arrived, fresh, applied, bytes: 0, fresh_bytes: 0 }
    }

    /// Sums the times of versions instead of hashes, so that a reader can check the sum.
    fn digest(&self, ranges: &[TokenRange]) -> RangeDigest {
        let mut digest = RangeDigest::default();
        for (_, entry) in self.within(ranges) {
            let tombstones = u64::from(entry.value.is_none());
            digest.add(RangeDigest {
                versions: 1,
                tombstones,
                sum: entry.version.time.0,
                ..RangeDigest::default()
            });
        }
        digest
    }

    fn lacks(&self, key: &Key, version: Version) -> bool {
        self.entries.get(key).is_none_or(|held| held.version < version)
    }

    fn within(&self, ranges: &[TokenRange]) -> Vec<(Key, Entry)> {
        self.entries.clone().into_iter().filter(|(key, _)| covers(ranges, key)).collect()
    }
}

fn covers(ranges: &[TokenRange], key: &Key) -> bool {
    ranges.iter().any(|range| range.contains(key.token()))
}

fn page(entries: Vec<(Key, Entry)>) -> Reply {
    Reply::Page { entries, more: false, floors: Vec::new() }
}

/// The stream ends even if the page announces more.
#[test]
fn empty_page_ends_stream() {
    let mut plan = StreamPlan::default();
    plan.add(StreamKind::Push, &[NodeId(1)], &[NodeId(2)], TokenRange::ALL);
    let mut stream = plan.into_streams(Epoch(1)).next().unwrap();
    let (_, request) = stream.start().unwrap();
    let empty = Reply::Versions { versions: Vec::new(), more: true };
    assert!(stream.on_reply(&request, empty, &mut TransferStats::default()).is_none());
}

/// Starts the removal of node 1 from a ring of two voters.
fn removal() -> RingChange {
    let mut record = Topology::empty(2, 1).next_record();
    record.members = (1..=2).map(|id| Member::new(NodeId(id), format!("node{id}"), 1)).collect();
    record.voters = vec![NodeId(1), NodeId(2)];
    record.next_node = NodeId(3);
    RingChange::new(Arc::new(Topology::new(record)), Change::Remove(NodeId(1)), Time(0))
}

#[test]
fn removal_aborts_if_no_voter_would_stay() {
    let mut change = removal();
    let outcome = loop {
        match change.poll() {
            ChangeStep::Publish(_) => change.on_published(),
            ChangeStep::Send { to, id, request } => {
                let condition = DataHealth {
                    has_foreign_data: false,
                    recovering: false,
                    lost_vote: to == NodeId(2),
                };
                change.on_reply(
                    to,
                    id,
                    Ok(Reply::Fenced { epoch: request.epoch(), condition, newest: Version::ZERO }),
                );
            }
            ChangeStep::Wait => panic!("every request has its answer"),
            ChangeStep::Done(outcome) => break outcome,
        }
    };

    assert_eq!(outcome, ChangeOutcome::Aborted { silent: NodeId(2) });
}

#[test]
fn unexpected_inputs_change_nothing() {
    let mut change = removal();
    assert!(matches!(change.poll(), ChangeStep::Publish(_)));
    change.on_published();
    let ChangeStep::Send { to, id, .. } = change.poll() else { panic!("a fence follows") };

    change.on_published();
    change.on_reply(NodeId(9), id, Ok(Reply::Done));
    assert!(change.awaits(to, id));
}
