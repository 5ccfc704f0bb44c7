//! Bugs that are planted on purpose. Each must be caught by the check that is named for it.
//!
//! The production code has none of them. `.ci/test-planted-bugs` builds a copy of it, with the
//! changes of `replacements.toml` and with this file as the module `planted`. In that build the
//! environment variable `KVSIM_BUG` chooses a bug; a test may choose another.
//!
//! `B` marks a bug that another system had, and `L` a local one. Some need a remark:
//! - B06 breaks KV-5. KV-3 is the part of it that is checked at each read, and so fails first.
//! - B12 has no counter to reset, because versions are times. The clock forgets its last reading.
//! - B15 breaks WAL-3 as well: the tombstone is still in the log, and is newer than the hint.
//!
//! Caveat: one bug at a time, for the whole process.

use std::sync::atomic::{AtomicUsize, Ordering};

/// Returns true if this bug is planted.
#[macro_export]
macro_rules! planted {
    ($bug:ident) => {
        $crate::planted::is_chosen($crate::planted::Bug::$bug)
    };
}

/// Each bug with the check that must catch it, and what it does.
macro_rules! bugs {
    ($($name:ident $check:literal $what:literal)*) => {
        /// A mistake that can be planted.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Bug {
            $(#[doc = $what] $name,)*
        }

        impl Bug {
            /// All of them.
            pub const ALL: &[Bug] = &[$(Bug::$name),*];

            /// Returns its name for `KVSIM_BUG`.
            pub fn name(self) -> &'static str {
                match self { $(Bug::$name => stringify!($name)),* }
            }

            /// Returns the invariant that it breaks.
            pub fn check(self) -> &'static str {
                match self { $(Bug::$name => $check),* }
            }

            /// Returns its effect, and the system that had it.
            pub fn what(self) -> &'static str {
                match self { $(Bug::$name => $what),* }
            }
        }
    };
}

bugs! {
    B01 "MOVE-2" "a joiner copies from any live replica (Cassandra 2434)"
    B02 "MOVE-1" "the answer of a replica to be counts for the old ones"
    B03 "MOVE-5" "a second change begins before the first is agreed on (Cassandra 7069)"
    B05 "RING-6" "a replica accepts keys that it does not own (Cassandra 13704)"
    B06 "KV-3" "reads ask the new owners before these have copied (Scylla 20458)"
    B08 "RING-2" "one node stands for two replicas (riak_core 913)"
    B09 "KV-2" "a quorum counts who was up, not who answered (Riak before 1.3.1)"
    B12 "KV-10" "a coordinator's clock forgets at a restart what it gave (riak_kv 679)"
    B14 "KV-7" "tombstones go while a node is away, which brings the values back (Scylla 3560)"
    B15 "KV-7" "a hint is replayed after its tombstone was collected (Scylla 23712)"
    B17 "HINT-1" "a hint is discarded while it is sent (Scylla 4122)"
    B18 "KV-8" "of equal versions the last to arrive wins (Cassandra 1039)"
    B19 "KV-10" "the raw wall clock is the version"
    B21 "KV-5" "a read does not wait for its repair (Cassandra 13115)"
    B22 "KV-2" "a write is acknowledged before it is committed (etcd 14370)"
    B23 "KV-3" "a node that lost what it had not synced answers reads (etcd 14140)"
    B25 "KV-3" "reads ask no quorum (etcd 741)"
    B27 "WAL-6" "a sync that failed is tried again (fsyncgate)"
    B30 "WAL-2" "recovery removes files before the names it found are synced (redb)"
    B33 "ELECT-1" "a vote is told before it is on the disk (redisraft 17, 28)"
    B34 "MEM-5" "gossip is believed whatever its checksum says"
    B35 "MEM-2" "an observer that slept holds it against the others (Lifeguard)"
    B36 "MEM-3" "a node starts again at a low incarnation (memberlist 311)"
    L01 "CACHE-1" "a write leaves the old value in the cache"
    L02 "RING-3" "a key at a token belongs to the next one"
    L03 "RING-3" "behind the last token the circle does not close"
    L04 "CACHE-1" "the cache holds one value more than it may"
    L05 "WAL-5" "the first bad record is taken for the end of the log"
    L07 "STAT-1" "a hit is counted twice"
    L08 "DET-1" "the order of a hash map decides who is told first"
    L09 "KV-2" "the comparison of two versions is the wrong way round"
    L10 "KV-2" "under `always` nothing is synced"
    L11 "KV-2" "an answer to a node's earlier process counts for the next one"
    L14 "KV-2" "a commit of a node's earlier process releases the replies of the next one"
    L15 "KV-4" "a replica keeps its old value under the new version if the new value is shorter"
    L16 "KV-4" "a copy loses its expiry on the way to another node"
    L17 "KV-2" "`interval` syncs every 100 s"
    L18 "WAL-4" "a node takes every restart for a power loss"
    L19 "AV-1" "a read never asks further replicas"
    L20 "AV-2" "the leader never repairs by itself"
    L21 "AV-2" "logs are never merged"
    L22 "HINT-1" "a hint that was refused counts as delivered"
    L23 "MOVE-2" "a transfer ends after its first page"
    L24 "KV-1" "a node that lost data is called restored without copying"
    L25 "KV-4" "a read shows a value that has expired"
    L30 "RING-7" "a node that lost synced records believes its log that it is the only voter"
    L31 "KV-1" "a new run of a node confirms the pages that its power loss took"
    L33 "MOVE-3" "an old owner discards a range although the digest of a new one differs"
    L40 "AV-2" "a repair fetches all missing values in one message, however large they are"
    L41 "AV-1" "replicas refuse versions from the future, and a clock that was there stays there"
    L42 "KV-10" "a write is acknowledged although a version from the future hides it"
    L50 "KV-14" "a put or a write-back ignores the ballot"
    L51 "KV-14" "a get ignores the ballot"
    L52 "KV-14" "an accept ignores the ballot"
    L53 "KV-14" "a prepare counts a replica whose entry is above its ballot"
    L54 "KV-14" "a condition that fails skips the accept"
    L55 "KV-14" "a retry does not look for its own write"
    L56 "KV-14" "a retry that cannot tell guesses that its write has had no effect"
    L57 "KV-14" "an accept that changes nothing adds an id"
    L74 "KV-15" "a read-only transaction reads once"
    L81 "AV-4" "a get that meets a ballot takes one of its own"
    L82 "AV-4" "the clean-up of an intent ends with the request that began it"
    L83 "AV-4" "hints do not yield to clients"
    L90 "MOVE-4" "every forced removal claims that no survivor knows the ring"
    L91 "CACHE-1" "the cache stores nothing"
    L92 "STAT-1" "only the last page of a stream counts as moved"
    L93 "KV-4" "a transaction on several keys drops its TTL"
    L94 "KV-4" "a transaction on one key drops its TTL"
    L95 "KV-13" "reads ask only the old ring during `ReadBoth`"
    L96 "KV-5" "a read of a moving key skips its write-back if a quorum of the old owners agrees"
    L97 "AV-1" "the end of a repair stops a removed node that still has clients"
    L98 "MOVE-3" "a recovering replica confirms versions that it lacks"
    L99 "MEM-2" "a new member believes that its join was aborted, and falls silent"
    L100 "KV-3" "reads find nothing during a forced removal"
    L101 "AV-1" "a member that has restarted ignores the clients of a removed node"
    L102 "ELECT-2" "a pre-vote of an earlier term counts"
    L103 "KV-1" "an abort drops the copies that an old owner has lost"
    L104 "KV-1" "a write whose last copy leaves with an aborted join is not reported as lost"
    L105 "AV-1" "a replica refuses hints in the name of a floor that it does not have"
    L106 "KV-3" "a forced removal does without a survivor that has the last copy of a quorum write"
    L107 "KV-2" "a restored node drops the versions above the floors that it has just confirmed"
    L108 "REP-3" "a read repairs no replica once a quorum has the newest version"
    L109 "KV-1" "a leaver stops with the last copies of a range whose new owners are given up"
    L110 "KV-1" "a change ends without a leaver or a joiner that is down with last copies"
    L111 "KV-3" "an agreed read does not compare the versions"
}

/// The place of the chosen bug in [`Bug::ALL`], or one of the two below.
static CHOSEN: AtomicUsize = AtomicUsize::new(NOT_ASKED);
const NOT_ASKED: usize = usize::MAX;
const NONE: usize = usize::MAX - 1;

/// Plants this bug in place of any other, or none.
pub fn choose(bug: Option<Bug>) {
    CHOSEN.store(bug.map_or(NONE, |bug| bug as usize), Ordering::Relaxed);
}

/// Returns true if the bug is planted.
///
/// # Panics
/// When `KVSIM_BUG` names no bug.
pub fn is_chosen(bug: Bug) -> bool {
    if CHOSEN.load(Ordering::Relaxed) == NOT_ASKED {
        choose(std::env::var("KVSIM_BUG").ok().map(|name| named(&name)));
    }
    CHOSEN.load(Ordering::Relaxed) == bug as usize
}

fn named(name: &str) -> Bug {
    let bug = Bug::ALL.iter().find(|bug| bug.name().eq_ignore_ascii_case(name));
    bug.copied().unwrap_or_else(|| panic!("KVSIM_BUG={name} is none of {:?}", Bug::ALL))
}
