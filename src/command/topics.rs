//! The subject in short: what `help quorum` says, with a command that shows it.

use super::grammar::{SPECS, Spec};
use super::suggest;

/// A word of the subject, explained.
#[derive(Debug)]
pub struct Topic {
    /// What it is called; the first name is listed.
    pub names: &'static [&'static str],
    /// The guide's page that has more.
    pub page: &'static str,
    /// What it is, in at most three lines.
    pub text: &'static str,
    /// A line that shows it, on a new cluster of three nodes.
    pub example: &'static str,
}

/// The topic of that name, in any case.
pub fn find(name: &str) -> Option<&'static Topic> {
    TOPICS.iter().find(|topic| topic.names.iter().any(|known| known.eq_ignore_ascii_case(name)))
}

/// The name of a command or a topic that is nearest to `typed`.
pub(super) fn nearest(typed: &str) -> Option<&'static str> {
    let names = TOPICS.iter().flat_map(|topic| topic.names).copied();
    suggest::nearest(typed, SPECS.iter().flat_map(Spec::names).chain(names))
}

/// Every topic, in the order in which one best reads them. Of those that share their name with a command, `help` shows both.
pub static TOPICS: &[Topic] = &[
    Topic {
        names: &["replica", "replicas", "copies", "replication"],
        page: "replication",
        text: "A replica is a node that holds a copy of a key. Each key has three: the next three different nodes \
               clockwise on the ring. If one fails, the other two still have the key.",
        example: "where apple",
    },
    Topic {
        names: &["quorum", "majority"],
        page: "replication",
        text: "A quorum is a majority of a key's replicas: 2 of 3. A write waits for two of them, a read asks two. Any \
               two pairs share a replica, so the read finds the last write.",
        example: "explain put apple 1; explain get apple",
    },
    Topic {
        names: &["stale", "freshness"],
        page: "replication",
        text: "A stale read returns an old value although a newer write was acknowledged before. It can happen when a \
               read and a write together ask no more than all replicas: at level one, for example.",
        example: "put apple 1; kill node2; put apple 2; restart node2; get apple --consistency one",
    },
    Topic {
        names: &["hashing", "hash", "consistent"],
        page: "ring",
        text: "Consistent hashing puts keys and nodes on one ring of hashes. A key belongs to the next node clockwise. A \
               node that joins takes only its own share; with hash mod N nearly every key would move.",
        example: "plan addnode node4",
    },
    Topic {
        names: &["vnode", "vnodes", "token", "tokens", "virtual"],
        page: "ring",
        text: "A virtual node, or token, is one of a node's places on the ring. Each node has 128, so that its keys come \
               in many small parts and a new node takes a little from every other.",
        example: "ring",
    },
    Topic {
        names: &["coordinator", "primary"],
        page: "replication",
        text: "The coordinator of a request asks the key's replicas and answers the client. It is the key's first \
               replica, its primary; if that is down, the next one.",
        example: "explain get apple",
    },
    Topic {
        names: &["partition"],
        page: "faults",
        text: "In a partition the nodes of one side do not hear those of the other. Only a side with a quorum goes on \
               writing. At level one both sides do, and then one of two writes of a key is lost.",
        example: "partition node1 | node2,node3; put apple 1 --via node1",
    },
    Topic {
        names: &["cap"],
        page: "replication",
        text: "CAP: while nodes do not hear each other, a store either refuses requests or gives answers that may be old. \
               kvsim refuses at quorum and answers at level one. You choose, for each request.",
        example: "put apple 1; partition node1 | node2,node3; get apple --via node1 --consistency one",
    },
    Topic {
        names: &["conflict", "conflicts", "lost"],
        page: "replication",
        text: "Two writes of a key conflict when neither saw the other. The one with the newer timestamp wins, the other \
               is lost although it was acknowledged. heal, or the read that meets both, names it.",
        example: "partition node1 | node2,node3; put a 1 --via node1 --consistency one; put a 2 --via node2; heal",
    },
    Topic {
        names: &["hint", "hints", "handoff"],
        page: "replication",
        text: "Hinted handoff: when a replica is down, the coordinator keeps the write for it, as a hint, and delivers it \
               when the replica is back. A hint does not count for the quorum.",
        example: "kill node2; advance 5s; put apple 1; restart node2; advance 1s; events --kind hint",
    },
    Topic {
        names: &["repair", "antientropy", "merkle"],
        page: "replication",
        text: "Repair compares the replicas of each range by digests (sums over keys and versions) and sends only what \
               one of them lacks. It also runs by itself once a minute.",
        example: "repair",
    },
    Topic {
        names: &["tombstone", "tombstones", "delete"],
        page: "replication",
        text: "A delete writes a tombstone: a version that says that the key is gone. Without it, a replica that missed \
               the delete would bring the value back. Once every replica has it, it is dropped.",
        example: "put apple 1; del apple; repair",
    },
    Topic {
        names: &["version", "versions", "timestamp", "hlc"],
        page: "replication",
        text: "Every write gets a version: a timestamp, the node that gave it, and a counter. The newest version wins. So \
               a clock that is ahead can hide a write that came later.",
        example: "explain put apple 1",
    },
    Topic {
        names: &["gossip", "membership"],
        page: "membership",
        text: "Ten times a second each node tells another, chosen at random, what it knows of all nodes. In this way news \
               reach everybody within a second, without a central list.",
        example: "advance 1s; members",
    },
    Topic {
        names: &["phi", "suspect", "detector", "failure"],
        page: "membership",
        text: "Phi says how likely it is that a silent node has failed, judged by the rhythm of its messages before. At 8 \
               the node is suspected. If it does not answer then, it counts as down.",
        example: "kill node2; advance 2500ms; members",
    },
    Topic {
        names: &["leader", "election", "raft", "term"],
        page: "membership",
        text: "The leader carries out changes of the ring. A majority of the voters elects it, and there is one leader a \
               term at most. Reads and writes do not need it.",
        example: "advance 1s; leader; kill node1; advance 5s; leader",
    },
    Topic {
        names: &["rebalancing", "rebalance", "join", "leave"],
        page: "ring",
        text: "When a node joins or leaves, only the keys with a new owner are copied. Reads and writes go on meanwhile: \
               writes go to old and new owners, reads to the old ones until the copy is complete.",
        example: "clients 20 --for 200ms; addnode node4",
    },
    Topic {
        names: &["log", "wal", "durability", "sync"],
        page: "storage",
        text: "A node appends each write to its write-ahead log before it answers, and reads the log again after a crash. \
               What a power failure can take depends on --sync: always, interval or never.",
        example: "put apple 1; kill node2 --power-loss; restart node2",
    },
    Topic {
        names: &["cache", "lru"],
        page: "storage",
        text: "Each node keeps the values that were read last, 1,000 of them, in a cache. When it is full, the least \
               recently used value goes. A value that is not in it is read from the log.",
        example: "put apple 1; get apple; get apple; stats",
    },
    Topic {
        names: &["time", "virtual-time", "seed"],
        page: "faults",
        text: "Virtual time moves only while a command runs, and with advance. So an hour passes in a second, and the same \
               commands with the same seed give the same answers on every machine.",
        example: "advance 1h; clock",
    },
    Topic {
        names: &["dynamo", "cassandra", "riak"],
        page: "replication",
        text: "kvsim is built like Amazon's Dynamo (2007), as Cassandra, Riak and Voldemort are: consistent hashing, \
               quorums, hinted handoff, gossip. Their commands for operators look much like its own.",
        example: "status",
    },
];

#[cfg(test)]
mod tests;
