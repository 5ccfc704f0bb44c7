//! Valkey and Redis in cluster mode.
//!
//! A key belongs to one of 16,384 hash slots, and a slot to one primary. The primary acknowledges a
//! write at once, and replicates it asynchronously. A write at a level above one is followed by
//! a [wait](replication::wait). There is no quorum read.
//!
//! A *shard* is a primary with the nodes that replicate it, and `replicas` is the size of a shard.
//! Each node listens on its `own` ports, but advertises those of kvsim's proxies in front of it.

mod client;
mod connection;
mod rejection;
mod replication;
mod room;
mod server;
mod slots;

use std::process::Command;
use std::sync::Arc;
use std::{fs, io};

use xxhash_rust::xxh3::xxh3_128;

use self::client::ValkeyClient;
use self::connection::{Connection, field};
pub use self::room::FOOTPRINT;
use kvsim_core::types::{Level, Levels};
use kvsim_sim::api::{Error, ErrorCode};

use self::slots::{SLOTS, SlotMap};
use super::adapter::{
    ADMIN_TIMEOUT, Access, Client, Engine, Launch, Request, Retry, Site, error, locked,
    unavailable, unsupported,
};

/// The engine for Valkey or Redis. They differ only in their packages, and in whether kvsim can
/// move their slots.
pub struct Valkey {
    program: &'static str,
    how_to_install: &'static str,
}

pub const VALKEY: Valkey = Valkey {
    program: "valkey-server",
    how_to_install: "install it with `conda install -c conda-forge valkey-server` or \
                     `brew install valkey`",
};
pub const REDIS: Valkey = Valkey {
    program: "redis-server",
    how_to_install: "install it with `sudo apt install redis-server` or `brew install redis`",
};

impl Engine for Valkey {
    fn default_levels(&self) -> Levels {
        Levels { read: Level::One, write: Level::One }
    }

    fn check(&self, request: &Request) -> Result<(), Error> {
        if request.is_write() || request.level == Level::One {
            return Ok(());
        }
        let hint = "raise it for writes only, with `consistency --read one --write quorum`";
        Err(unsupported("Valkey and Redis read from one node, so they have no quorum read", hint))
    }

    fn client(&self, access: Arc<Access>, number: usize) -> Box<dyn Client> {
        Box::new(ValkeyClient::new(access, number))
    }

    /// Returns `(nodes, replicas)`. The default is three shards, because a failover needs a
    /// majority of the primaries.
    fn size(&self, nodes: Option<usize>, replicas: Option<usize>) -> Result<(usize, usize), Error> {
        let replicas = replicas.unwrap_or(2);
        let nodes = nodes.unwrap_or(3 * replicas);
        if !nodes.is_multiple_of(replicas) {
            let message = format!(
                "{nodes} nodes cannot form shards of {replicas}, because each node belongs to \
                 exactly one shard"
            );
            return Err(error(
                ErrorCode::Usage,
                message,
                "omit `--nodes`, or make it a multiple of `--replicas`",
            ));
        }
        Ok((nodes, replicas))
    }

    fn prepare(&self, Launch { node, settings, .. }: &Launch) -> io::Result<Command> {
        // A server normally picks a random id. Assign one in its `nodes.conf` instead, because the
        // proxies must know the id before the node sends anything (see `marks`).
        let own_line = format!("{} :0@0 myself,master - 0 0 0 connected", id(node));
        fs::write(
            node.directory.join("nodes.conf"),
            own_line + "\nvars currentEpoch 0 lastVoteEpoch 0\n",
        )?;

        let mut command = Command::new(self.program);
        let mut set = |name: &str, value: &str| _ = command.args([&format!("--{name}"), value]);
        set("bind", "127.0.0.1");
        set("port", &node.client.own.to_string());
        set("cluster-enabled", "yes");
        set("cluster-port", &node.peer.own.to_string());
        set("cluster-announce-ip", "127.0.0.1");
        set("cluster-announce-port", &node.client.advertised.to_string());
        set("cluster-announce-bus-port", &node.peer.advertised.to_string());
        // Fail over after 5 s instead of the default 15 s. With only 2 s, load alone can cause a
        // failover on a small machine.
        set("cluster-node-timeout", "5000");
        // Lets a killed node recover from its log, as in the other engines.
        set("appendonly", "yes");
        set("repl-diskless-sync-delay", "0");
        for (name, value) in *settings {
            set(name, value);
        }
        Ok(command)
    }

    fn how_to_install(&self) -> &'static str {
        self.how_to_install
    }

    /// A proxy recognises the connections that `node` opens by two strings. Messages on the cluster
    /// bus carry the id of their sender, and a replica tells its primary its `listening-port`.
    fn marks(&self, node: &Site) -> Vec<String> {
        let port = node.client.own.to_string();
        vec![id(node), format!("listening-port\r\n${}\r\n{port}\r\n", port.len())]
    }

    /// The first nodes become primaries; the rest are assigned to them round-robin.
    fn form(&self, nodes: &[Site], replicas: usize, retry: &Retry) -> Result<(), Error> {
        let (primaries, others) = nodes.split_at(nodes.len() / replicas);
        let first_slot = |nth: usize| nth * usize::from(SLOTS) / primaries.len();
        for (nth, node) in primaries.iter().enumerate() {
            let first = first_slot(nth).to_string();
            let last = (first_slot(nth + 1) - 1).to_string();
            cluster_command(node, &["ADDSLOTSRANGE", &first, &last])?;
            cluster_command(node, &["SET-CONFIG-EPOCH", &(nth + 1).to_string()])?;
        }
        for (nth, node) in nodes.iter().enumerate() {
            meet(node, &nodes[..nth])?;
        }
        for (node, primary) in others.iter().zip(primaries.iter().cycle()) {
            retry.until(|| cluster_command(node, &["REPLICATE", &id(primary)]))?;
        }
        Ok(())
    }

    fn before_join(&self, _node: &Site, members: &[Site], _retry: &Retry) -> Result<(), Error> {
        check_can_move_slots(&members[0])
    }

    fn has_shards(&self) -> bool {
        true
    }

    fn replicate(
        &self,
        node: &Site,
        primary: &Site,
        members: &[Site],
        retry: &Retry,
    ) -> Result<(), Error> {
        // Wait until the primary listens, or the handshake would be abandoned.
        retry.until(|| open(primary)?.ask(&["PING"]))?;
        retry.until(|| meet(node, members))?;
        retry.until(|| cluster_command(node, &["REPLICATE", &id(primary)]))
    }

    fn replicas_of(&self, primary: &Site, others: &[Site]) -> Result<Vec<Site>, Error> {
        // The slot map would not do: it omits a primary whose join failed, which has replicas but
        // no slots.
        let listing = open(&others[0])?.text(&["CLUSTER", "NODES"])?;

        // A line begins with a node's id, and its fourth word is the id of that node's primary.
        let primary_id = id(primary);
        let replica_lines: Vec<&str> =
            listing.lines().filter(|line| line.split(' ').nth(3) == Some(&primary_id)).collect();
        let is_replica =
            |node: &&Site| replica_lines.iter().any(|line| line.starts_with(&id(node)));
        Ok(others.iter().filter(is_replica).cloned().collect())
    }

    /// The new node becomes a primary. Each other primary gives it the same share of its slots.
    fn after_join(&self, node: &Site, members: &[Site], retry: &Retry) -> Result<(), Error> {
        retry.until(|| meet(node, members))?;
        retry.until(|| {
            if !slot_map(node, members)?.is_ok {
                return Err(unavailable(&node.endpoint(), "it does not know the cluster yet"));
            }
            Ok(())
        })?;

        let map = slot_map(&members[0], members)?;
        for donor in members {
            let slots = map.slots_of(&donor.name);
            let share = slots.len() / (map.shards.len() + 1);
            move_slots(donor, node, &slots[..share], retry)?;
        }
        Ok(())
    }

    /// Moves the node's slots to the other primaries, then makes all other nodes forget it.
    fn remove(
        &self,
        node: &Site,
        is_down: bool,
        others: &[Site],
        retry: &Retry,
    ) -> Result<(), Error> {
        let all = [others, std::slice::from_ref(node)].concat();
        let map = slot_map(&others[0], &all)?;
        hand_over_slots(node, is_down, others, &map, retry)?;

        for other in others {
            retry.until(|| {
                let known = slot_map(other, &all)?.members;
                if known.iter().any(|member| member.name == node.name) {
                    cluster_command(other, &["FORGET", &id(node)])?;
                }
                Ok(())
            })?;
        }
        Ok(())
    }
}

/// Returns the id of a node: 40 hexadecimal digits.
fn id(node: &Site) -> String {
    format!("{:040x}", xxh3_128(node.directory.as_os_str().as_encoded_bytes()))
}

fn open(node: &Site) -> Result<Connection, Error> {
    Connection::open(&node.endpoint(), &Access::new(ADMIN_TIMEOUT))
}

fn cluster_command(node: &Site, words: &[&str]) -> Result<(), Error> {
    open(node)?.ask(&[&["CLUSTER"], words].concat()).map(drop)
}

/// Returns the slots as `node` sees them, with the names of `members`.
fn slot_map(node: &Site, members: &[Site]) -> Result<SlotMap, Error> {
    let access = Access::new(ADMIN_TIMEOUT);
    *locked(&access.endpoints) = members.iter().map(Site::endpoint).collect();
    SlotMap::fetch(&mut open(node)?, &access)
}

/// Introduces a node to all `others`. Gossip would do that too, but takes seconds.
fn meet(node: &Site, others: &[Site]) -> Result<(), Error> {
    for other in others {
        let client = other.client.advertised.to_string();
        let bus = other.peer.advertised.to_string();
        cluster_command(node, &["MEET", "127.0.0.1", &client, &bus])?;
    }
    Ok(())
}

/// Rejects servers without `MIGRATESLOTS`. Key-by-key migration takes minutes, and kvsim does not
/// support the equivalent command in newer Redis versions.
fn check_can_move_slots(node: &Site) -> Result<(), Error> {
    let info = open(node)?.text(&["INFO"])?;
    let major = field(&info, "valkey_version")
        .and_then(|version| version.split('.').next()?.parse::<u32>().ok());
    if major.is_some_and(|major| major >= 9) {
        return Ok(());
    }
    let message = "this server lacks `CLUSTER MIGRATESLOTS`, which kvsim needs to move slots";
    Err(unsupported(message, "run `kvsim --engine valkey` with Valkey 9 or later"))
}

/// Spreads the slots of a leaving `node`, if it has any, evenly over the other primaries.
fn hand_over_slots(
    node: &Site,
    is_down: bool,
    others: &[Site],
    map: &SlotMap,
    retry: &Retry,
) -> Result<(), Error> {
    let slots = map.slots_of(&node.name);
    if slots.is_empty() {
        return Ok(());
    }

    let cannot_hand_over = |hint| {
        let message = format!("{} is a primary, and cannot hand its slots to another", node.name);
        error(ErrorCode::NodeState, message, hint)
    };
    if is_down {
        return Err(cannot_hand_over("run `wait failover` first, or restart it"));
    }
    // Check this first: the `addnode` hint below is useless without slot migration.
    check_can_move_slots(node)?;
    let receivers: Vec<&Site> =
        others.iter().filter(|other| !map.slots_of(&other.name).is_empty()).collect();
    if receivers.is_empty() {
        return Err(cannot_hand_over("add another primary first, with `addnode NAME`"));
    }

    let shares = slots.chunks(slots.len().div_ceil(receivers.len()));
    for (receiver, share) in receivers.iter().zip(shares) {
        move_slots(node, receiver, share, retry)?;
    }
    Ok(())
}

/// Moves ascending `slots` with their keys, and waits until the donor has given them up.
fn move_slots(donor: &Site, receiver: &Site, slots: &[u16], retry: &Retry) -> Result<(), Error> {
    let Some(first) = slots.first() else { return Ok(()) };

    // The command takes the first and the last slot of each run of consecutive slots.
    let mut bounds = Vec::new();
    for run in slots.chunk_by(|slot, next| slot + 1 == *next) {
        bounds.push(run[0].to_string());
        bounds.push(run[run.len() - 1].to_string());
    }
    let bounds: Vec<&str> = bounds.iter().map(String::as_str).collect();
    let receiver_id = id(receiver);
    let words = [&["MIGRATESLOTS", "SLOTSRANGE"], &bounds[..], &["NODE", &receiver_id]].concat();

    // Repeat the command until the donor no longer owns the slots. It rejects the command until it
    // knows the receiver, and while the migration is running. Those errors only cause a retry.
    retry.until(|| {
        let map = slot_map(donor, std::slice::from_ref(donor))?;
        if !map.slots_of(&donor.name).contains(first) {
            return Ok(());
        }
        cluster_command(donor, &words)?;
        Err(unavailable(&donor.endpoint(), "it is still moving slots"))
    })
}
