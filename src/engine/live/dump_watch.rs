//! Finds out whether the keys have changed during a `dump`, whose reads are no snapshot.
//!
//! The dump's listing is kept with its digests, which were taken before it. Equal digests after the
//! last read prove that nothing has changed. The other ranges are listed again, and a get decides
//! about each key of the user that differs. A newer version alone proves no change, because an
//! update that fails its condition or finishes a read stores the old value again.

use kvsim_core::storage::store::KeyListing;
use kvsim_core::types::{CacheMode, Key, Level, Version, escape};
use kvsim_sim::api::{Error, ReadReport, RequestOptions, is_client_key};

use super::LiveClient;
use super::bulk::MAX_READS;
use super::key_scan::Census;

#[derive(Debug)]
pub(super) enum DumpWatch {
    Off,
    /// The next scan is that of a dump.
    Armed,
    Listed {
        census: Census,
        keys: Vec<KeyListing>,
    },
}

impl LiveClient {
    /// Makes the next scan the beginning of a dump, or ends a dump.
    pub(crate) fn watch_dump(&mut self, is_on: bool) {
        self.dump_watch = if is_on { DumpWatch::Armed } else { DumpWatch::Off };
    }

    /// Returns the reason why the dump, which has read at `level`, may not be of one moment.
    pub(crate) fn dump_doubt(&mut self, level: Level) -> Option<String> {
        let watch = std::mem::replace(&mut self.dump_watch, DumpWatch::Off);
        let DumpWatch::Listed { census, keys } = watch else { return None };
        self.compare(&census, &keys, level)
            .unwrap_or_else(|error| Some(unknown(&error.diagnostic().message)))
    }

    fn compare(
        &mut self,
        before: &Census,
        keys_before: &[KeyListing],
        level: Level,
    ) -> Result<Option<String>, Error> {
        let mut after =
            self.census(|digests, range| !digests.is_unchanged(range, &before.digests))?;
        if after.is_rebalancing {
            return Ok(Some(unknown("keys are moving between nodes")));
        }
        if !self.has_quorums_without(&after.skipped, level) {
            return Ok(Some(unknown("too few nodes respond")));
        }

        let keys_after = after.take_keys();
        let is_newer = |now: &&KeyListing| {
            find(keys_before, &now.key).is_none_or(|then| now.version > then.version)
        };
        let mut suspects: Vec<&KeyListing> = keys_after.iter().filter(is_newer).collect();

        // A key can also vanish: its tombstone may be purged already, or all data cleared.
        for (index, range) in after.digests.ranges.iter().enumerate() {
            if after.digests.is_unchanged(index, &before.digests) {
                continue;
            }
            let start = keys_before.partition_point(|then| then.key.token() < range.first);
            let listed = keys_before[start..].iter().take_while(|it| it.key.token() <= range.last);
            suspects.extend(listed.filter(|it| it.visible && find(&keys_after, &it.key).is_none()));
        }

        let suspects = suspects.into_iter().map(|listed| listed.key.clone());
        let suspects: Vec<Key> = suspects.filter(|key| !is_client_key(key.bytes())).collect();
        for keys in suspects.chunks(MAX_READS) {
            for (key, read) in keys.iter().zip(self.get_all(keys, &quorum_peek())?) {
                if has_changed(find(keys_before, key), &read) {
                    let key = escape::abbreviated(key.bytes());
                    return Ok(Some(format!("keys changed while it ran, such as '{key}'")));
                }
            }
        }
        Ok(None)
    }

    /// Returns true if every range has the replicas for `level` outside the nodes `skipped`.
    fn has_quorums_without(&self, skipped: &[String], level: Level) -> bool {
        let silent: Vec<_> =
            skipped.iter().filter_map(|name| self.routing.member(name)).map(|it| it.id).collect();
        self.routing.ring.ranges().all(|(_, owners)| {
            let responding = owners.as_slice().iter().filter(|owner| !silent.contains(owner));
            responding.count() >= level.need(owners.len()).min(owners.len())
        })
    }
}

/// Returns the options of a get that decides about a listed key.
pub(super) fn quorum_peek() -> RequestOptions {
    RequestOptions { cache: CacheMode::Peek, ..RequestOptions::default().level(Level::Quorum) }
}

/// Returns true if `read` shows a write after the key was `listed`. An expiry is no write.
fn has_changed(listed: Option<&KeyListing>, read: &ReadReport) -> bool {
    let Some(listed) = listed.filter(|listed| listed.visible) else { return read.value.is_some() };
    let is_rewritten = read.version.unwrap_or(Version::ZERO) > listed.version;
    is_rewritten || (read.value.is_none() && !listed.has_ttl)
}

fn find<'a>(keys: &'a [KeyListing], key: &Key) -> Option<&'a KeyListing> {
    keys.binary_search_by(|listed| listed.key.cmp(key)).ok().map(|index| &keys[index])
}

fn unknown(why: &str) -> String {
    format!("kvsim cannot tell whether keys changed while it ran ({why})")
}
