//! Checks that a history of reads and writes is linearizable, key by key, in O(n log n): the zone check of Gibbons and
//! Korach ("Testing Shared Memories", 1997).
//!
//! Every write writes a value of its own. Take a write and the reads that returned its value, with f their earliest
//! finish and s their latest start. If f < s, the value must have been the newest one from f to s: a forward zone.
//! Otherwise some moment between s and f is enough: a backward zone. The history is legal exactly if no read finished
//! before its write began, no two forward zones overlap, and no backward zone lies inside a forward one.
//!
//! A write without an answer may take effect at any time, or never, so it counts as finishing at the end of time. The
//! caller leaves out reads without an answer.
//!
//! Caveats: a delete has no value of its own, so keys with deletes need another checker. Times are ticks of any one
//! clock; operations that touch in one tick count as concurrent.

use std::collections::BTreeMap;

/// One operation of a client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HistoryEntry<K> {
    /// The key, or a number that stands for it.
    pub key: K,
    /// The time of the request.
    pub start: u64,
    /// The time of the answer. `None` for a write that may or may not have taken effect.
    pub finish: Option<u64>,
    /// The value written or read.
    pub action: HistoryAction,
}

/// A write or a read. Each write of a key writes another number.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HistoryAction {
    /// Wrote this value.
    Write(u64),
    /// Read this value, or that there was none yet.
    Read(Option<u64>),
}

/// The reason why the history of a key is not linearizable. Each variant has the key and the values involved.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Anomaly<K> {
    /// The value read was never written.
    #[error("{0}: read {1}, which nobody wrote")]
    Unwritten(K, u64),
    /// Two writes have the same value, so the history cannot be checked.
    #[error("{0}: {1} was written twice")]
    WrittenTwice(K, u64),
    /// The value was read before its write began.
    #[error("{0}: {1} was read before it was written")]
    FromTheFuture(K, u64),
    /// Both values were the newest at one time, or one came back after the other had replaced it.
    #[error("{0}: {one} and {other} were each read or written both before and after the other", one = or_nil(*.1), other = or_nil(*.2))]
    Contradiction(K, Option<u64>, Option<u64>),
}

fn or_nil(value: Option<u64>) -> String {
    value.map_or_else(|| "(nil)".to_owned(), |value| value.to_string())
}

/// Returns the first anomaly of each key, ordered by key. The history may be in any order.
pub fn check<K: Ord + Clone>(history: &[HistoryEntry<K>]) -> Vec<Anomaly<K>> {
    let mut by_key: BTreeMap<&K, Vec<&HistoryEntry<K>>> = BTreeMap::new();
    for entry in history {
        by_key.entry(&entry.key).or_default().push(entry);
    }
    by_key.into_iter().filter_map(|(key, entries)| check_key(key, &entries).err()).collect()
}

/// The zone of a value. The default is the zone of "no value yet", which is written before all time.
#[derive(Clone, Copy, Debug, Default)]
struct ValueZone {
    value: Option<u64>,
    write_start: u64,
    earliest_finish: u64,
    latest_start: u64,
}

fn check_key<K: Clone>(key: &K, entries: &[&HistoryEntry<K>]) -> Result<(), Anomaly<K>> {
    let zones = zones(key, entries)?.into_values();
    let (mut forward, backward): (Vec<_>, Vec<_>) = zones.partition(|zone| zone.earliest_finish < zone.latest_start);
    forward.sort_by_key(|zone| zone.earliest_finish);

    // In this order, if any two forward zones overlap, then two neighbours do.
    let neighbours = forward.iter().zip(forward.iter().skip(1));
    // If no forward zones overlap, only the last one that begins before a backward zone can surround it.
    let nested = backward.iter().filter_map(|inner| {
        let earlier = forward.partition_point(|zone| zone.earliest_finish < inner.latest_start);
        Some((forward[..earlier].last()?, inner))
    });

    match neighbours.chain(nested).find(|(one, other)| other.earliest_finish < one.latest_start) {
        Some((one, other)) => Err(Anomaly::Contradiction(key.clone(), one.value, other.value)),
        None => Ok(()),
    }
}

fn zones<K: Clone>(key: &K, entries: &[&HistoryEntry<K>]) -> Result<BTreeMap<Option<u64>, ValueZone>, Anomaly<K>> {
    let mut zones = BTreeMap::from([(None, ValueZone::default())]);
    for &&HistoryEntry { start, finish, action, .. } in entries {
        let HistoryAction::Write(value) = action else { continue };
        let earliest_finish = finish.unwrap_or(u64::MAX);
        let zone = ValueZone { value: Some(value), write_start: start, earliest_finish, latest_start: start };
        if zones.insert(Some(value), zone).is_some() {
            return Err(Anomaly::WrittenTwice(key.clone(), value));
        }
    }

    // Reads need a pass of their own, since a read may come before its write in the history.
    for &&HistoryEntry { start, finish, action, .. } in entries {
        let HistoryAction::Read(value) = action else { continue };
        let number = value.unwrap_or_default();
        let finish = finish.unwrap_or(u64::MAX);
        let zone = zones.get_mut(&value).ok_or_else(|| Anomaly::Unwritten(key.clone(), number))?;
        if finish < zone.write_start {
            return Err(Anomaly::FromTheFuture(key.clone(), number));
        }
        zone.earliest_finish = zone.earliest_finish.min(finish);
        zone.latest_start = zone.latest_start.max(start);
    }
    Ok(zones)
}

#[cfg(test)]
mod tests;
