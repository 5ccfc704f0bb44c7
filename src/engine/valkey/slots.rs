//! A node's view of its cluster: which primary serves each of the 16,384 hash slots, and which
//! nodes replicate it.
//!
//! The view comes from one node, the *contact*. In cluster mode, the contact lists all nodes and
//! their slots in reply to `CLUSTER NODES`. Any other server counts as a single shard that has all
//! slots, and the `INFO` of its primary lists the replicas.
//!
//! Nodes are listed at the addresses that they advertise, which may reach a different server from
//! this machine. Each such endpoint therefore carries the node's id, for [`Connection::open`] to
//! verify. Only a *named* endpoint is trusted without that: the user's URL lists its address, or
//! kvsim has started the node.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::atomic::Ordering;

use kvsim_core::types::Key;
use kvsim_sim::api::{Error, ErrorCode};
use redis_protocol::redis_keyslot;

use super::connection::{Connection, field, has_flag, replication_id};
use super::replication::ReplicaLine;
use super::server::Server;
use crate::engine::adapter::{Access, Endpoint, error, is_absence, unproven, with_hint};

pub const SLOTS: u16 = 16_384;

#[derive(Clone, Debug)]
pub struct SlotMap {
    pub members: Vec<Endpoint>,
    /// The shards that own slots, ordered by their first slot.
    pub shards: Vec<Shard>,
    /// True if the node serves requests: it reaches a majority of primaries, and every slot has
    /// one.
    pub is_ok: bool,
    /// The number of nodes that should hold a key. `None` if the user may not see the other nodes.
    pub replicas: Option<usize>,
    /// True if `members` has the nodes that are down too. Outside cluster mode, a primary forgets
    /// a replica as soon as their link breaks.
    pub lists_all: bool,
    /// The slots being migrated key by key, each with its destination.
    pub migrating: BTreeMap<u16, Endpoint>,
}

/// A primary with its slots and its replicas.
#[derive(Clone, Debug)]
pub struct Shard {
    pub slots: Vec<RangeInclusive<u16>>,
    /// The primary, then the replicas by name.
    pub nodes: Vec<Endpoint>,
    /// The primary's configuration epoch. It grows if a slot leaves the shard and comes back.
    epoch: u64,
}

impl SlotMap {
    /// Fetches a node's slot map and updates `access`. A server that is not in cluster mode counts
    /// as one shard.
    pub fn fetch(connection: &mut Connection, access: &Access) -> Result<SlotMap, Error> {
        let server = Server::ask(connection)?;
        let contact = connection.node.clone();
        let is_replica = server.is_replica == Some(true);
        let map = if server.is_cluster {
            SlotMap::from_cluster(connection, &contact, access)?
        } else {
            match &server.info {
                Some(info) if is_replica => SlotMap::from_replica(info, &contact, access)?,
                Some(info) => SlotMap::from_primary(info, &contact),
                None => SlotMap::single_node(&contact),
            }
        };

        // A user who may not see the other nodes has learned nothing about them.
        let Some(replicas) = map.replicas else { return Ok(map) };
        access.replicas.fetch_max(replicas, Ordering::Relaxed);
        // If the user has connected to a replica, say that requests go elsewhere.
        if contact.is_named && is_replica {
            access.notify(map.redirect_notice(&contact));
        }
        access.add_members(&map.members);
        Ok(map)
    }

    /// Returns the slot map of a `contact` in cluster mode.
    fn from_cluster(
        connection: &mut Connection,
        contact: &Endpoint,
        access: &Access,
    ) -> Result<SlotMap, Error> {
        let nodes = connection.text_if_allowed(&["CLUSTER", "NODES"])?;
        let info = connection.text_if_allowed(&["CLUSTER", "INFO"])?;
        let is_ok = info.is_none_or(|info| field(&info, "cluster_state") == Some("ok"));
        let map = match nodes {
            Some(nodes) => SlotMap::parse(&nodes, contact, &access.endpoints()),
            None => SlotMap::single_node(contact),
        };
        Ok(SlotMap { is_ok, ..map })
    }

    /// Returns the slot map of a node that reports no other nodes.
    pub fn single_node(node: &Endpoint) -> SlotMap {
        SlotMap { replicas: None, ..SlotMap::from_shard(vec![node.clone()]) }
    }

    /// Returns the map of one shard that has all slots. The first of `nodes` is its primary.
    fn from_shard(nodes: Vec<Endpoint>) -> SlotMap {
        let replicas = Some(nodes.len());
        let all_slots = 0..=SLOTS - 1;
        let shards = vec![Shard { slots: vec![all_slots], nodes: nodes.clone(), epoch: 0 }];
        SlotMap {
            members: nodes,
            shards,
            is_ok: true,
            replicas,
            lists_all: false,
            migrating: BTreeMap::new(),
        }
    }

    /// Builds the map from the `INFO` of a primary that is not in cluster mode.
    fn from_primary(info: &str, primary: &Endpoint) -> SlotMap {
        let mut nodes = vec![Endpoint { id: replication_id(info, "master"), ..primary.clone() }];
        for ReplicaLine { host, port, .. } in ReplicaLine::all(info) {
            // All replicas have the same id, so two at one address cannot be told apart. Only the
            // first gets the id, and can be verified.
            let address = host_port(host, port);
            let is_first = nodes[1..].iter().all(|node| node.address != address);
            let id = if is_first { replication_id(info, "slave") } else { None };
            nodes.push(advertised(address, id, &nodes));
        }
        SlotMap::from_shard(nodes)
    }

    /// Builds the map from the `INFO` of a replica that is not in cluster mode. Asks its primary,
    /// because a replica does not know its siblings.
    fn from_replica(info: &str, replica: &Endpoint, access: &Access) -> Result<SlotMap, Error> {
        let is_link_up = field(info, "master_link_status") == Some("up");
        let primary = primary_endpoint(info, replica, access);
        let replica = Endpoint { id: replication_id(info, "slave"), ..replica.clone() };
        let mut connection = match Connection::open(&primary, access) {
            Ok(connection) => connection,
            // A replica learns its primary's replication id only when they synchronize.
            Err(failure) if failure.code() == ErrorCode::NodeState && !is_link_up => {
                return Err(not_synchronized(&replica));
            }
            // The replica's own copy can still be read.
            Err(failure) if matches!(failure.code(), ErrorCode::NoAnswer | ErrorCode::Timeout) => {
                let nodes = vec![primary, replica];
                return Ok(SlotMap { is_ok: false, ..SlotMap::from_shard(nodes) });
            }
            Err(failure) => return Err(failure),
        };
        let primary_info = connection.text(&["INFO"])?;
        if field(&primary_info, "role") != Some("master") {
            return Err(unproven(&primary));
        }

        // Replace the primary's entry for this replica with the endpoint that reached it.
        let mut nodes = SlotMap::from_primary(&primary_info, &primary).members;
        let port = field(info, "tcp_port").unwrap_or("");
        if let Some(entry) = find_replica(&mut nodes[1..], &replica.address, port) {
            *entry = Endpoint { name: entry.name.clone(), ..replica };
            return Ok(SlotMap::from_shard(nodes));
        }

        // The primary does not list a replica while their link is down.
        if !is_link_up {
            nodes.push(replica);
            return Ok(SlotMap::from_shard(nodes));
        }

        // The primary lists this replica, but it is unclear in which entry. Add the replica as a
        // member outside the shard, so that the address in the URL remains the first contact.
        let mut map = SlotMap::from_shard(nodes);
        map.members.push(replica);
        Ok(map)
    }

    /// Parses the reply of `contact` to `CLUSTER NODES`. The `known` nodes keep their names. The
    /// caller sets `is_ok`, which the reply does not tell.
    fn parse(text: &str, contact: &Endpoint, known: &[Endpoint]) -> SlotMap {
        // Each parsed node becomes known, so that no later node takes its name.
        let mut known = known.to_vec();
        known.push(contact.clone());
        let mut lines = Vec::new();
        for line in text.lines() {
            if let Some(line) = NodeLine::parse(line, contact, &known) {
                known.push(line.endpoint.clone());
                lines.push(line);
            }
        }

        let primaries = lines.iter().filter(|line| !line.slots.is_empty());
        let mut shards: Vec<Shard> = primaries.map(|primary| Shard::new(primary, &lines)).collect();
        shards.sort_by_key(|shard| *shard.slots[0].start());

        let mut migrating = BTreeMap::new();
        for &(slot, receiver_id) in lines.iter().flat_map(|line| &line.migrating) {
            if let Some(receiver) = lines.iter().find(|line| line.id == receiver_id) {
                migrating.insert(slot, receiver.endpoint.clone());
            }
        }

        let replicas = Some(replica_count(&shards, &lines));
        let members = lines.iter().map(|line| line.endpoint.clone()).collect();
        SlotMap { members, shards, is_ok: false, replicas, lists_all: true, migrating }
    }

    /// Returns the notice that requests bypass `replica`, which the user has connected to.
    fn redirect_notice(&self, replica: &Endpoint) -> String {
        let primaries = match &self.shards[..] {
            [shard] => format!("its primary {}", shard.primary().name),
            _ => "the primaries of its cluster".to_owned(),
        };
        let notice =
            format!("{} is a replica, so writes and reads go to {primaries}", replica.address);
        // A cluster that is down serves no reads, unless it is told to.
        if self.is_ok || self.lists_all {
            notice
        } else {
            format!("{notice}; {}", read_via(replica))
        }
    }

    /// Returns `node` with its current id. Replication ids can change, for example on restart.
    pub fn current<'a>(&'a self, node: &'a Endpoint) -> &'a Endpoint {
        // The id of a named node is never verified.
        if node.is_named {
            return node;
        }
        self.members.iter().find(|member| member.name == node.name).unwrap_or(node)
    }

    pub fn shard_of(&self, key: &Key) -> Option<&Shard> {
        let slot = redis_keyslot(key.bytes());
        self.shards.iter().find(|shard| shard.slots.iter().any(|range| range.contains(&slot)))
    }

    /// Returns the epoch of `shard` in this map, which must come from the shard's primary. Returns
    /// `None` if the primary has other slots by now, or is handing one over.
    pub fn settled_epoch(&self, shard: &Shard) -> Option<u64> {
        let current = self.shards.iter().find(|own| own.primary().name == shard.primary().name)?;
        let is_settled = current.slots == shard.slots && self.migrating.is_empty();
        if is_settled { Some(current.epoch) } else { None }
    }

    /// Returns the slots of a primary.
    pub fn slots_of(&self, primary: &str) -> Vec<u16> {
        let shards = self.shards.iter().filter(|shard| shard.primary().name == primary);
        shards.flat_map(|shard| shard.slots.clone()).flatten().collect()
    }
}

impl Shard {
    /// Returns the shard of `primary`, with its replicas from `lines`.
    fn new(primary: &NodeLine, lines: &[NodeLine]) -> Shard {
        let replicas = lines.iter().filter(|line| line.primary == primary.id);
        let mut nodes: Vec<Endpoint> = replicas.map(|line| line.endpoint.clone()).collect();
        nodes.sort_by(|one, other| one.name.cmp(&other.name));
        nodes.insert(0, primary.endpoint.clone());
        Shard { slots: primary.slots.clone(), nodes, epoch: primary.epoch }
    }

    pub fn primary(&self) -> &Endpoint {
        &self.nodes[0]
    }

    /// The primary may know the replica of the URL by another name.
    pub fn has(&self, node: &Endpoint) -> bool {
        self.nodes.iter().any(|own| {
            own.name == node.name || own.is_named && node.is_named && own.address == node.address
        })
    }

    /// Adds to the error of a read that the URL names a replica, if the primary is absent.
    pub fn explain(&self, error: Error) -> Error {
        match self.nodes[1..].iter().find(|node| node.is_named) {
            Some(replica) if is_absence(&error) && !self.primary().is_named => {
                with_hint(&error, format!("the URL names a replica; {}", read_via(replica)))
            }
            _ => error,
        }
    }

    pub fn names(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.name.clone()).collect()
    }
}

/// One line of `CLUSTER NODES`, such as:
///
/// ```text
/// ID 10.0.0.2:7002@17002 myself,master - 0 0 2 connected 0-99 120 [5->-RECEIVER_ID]
/// ```
struct NodeLine<'a> {
    id: &'a str,
    endpoint: Endpoint,
    /// The id of the node that it replicates, or `-`.
    primary: &'a str,
    is_down: bool,
    epoch: u64,
    slots: Vec<RangeInclusive<u16>>,
    /// The slots that it is handing over, each with the id of its receiver.
    migrating: Vec<(u16, &'a str)>,
}

impl<'a> NodeLine<'a> {
    /// Returns `None` for a node that is not a member yet.
    fn parse(line: &'a str, contact: &Endpoint, known: &[Endpoint]) -> Option<NodeLine<'a>> {
        let words: Vec<&'a str> = line.split(' ').collect();
        let [id, address, flags, primary, _ping, _pong, epoch, _link, slots @ ..] = &words[..]
        else {
            return None;
        };
        let has = |flag| has_flag(flags, flag);
        if has("handshake") {
            return None;
        }

        // The port of the cluster bus follows the `@`.
        let address = normalized(address.split('@').next()?, contact);
        let endpoint = if has("myself") {
            Endpoint { id: Some((*id).to_owned()), ..contact.clone() }
        } else {
            peer_endpoint(id, address, contact, known)
        };
        Some(NodeLine {
            id,
            endpoint,
            primary,
            is_down: has("fail") || has("fail?"),
            epoch: epoch.parse().ok()?,
            // A migrating slot is listed twice: among the ranges, and once more in brackets.
            slots: slots.iter().copied().filter_map(parse_range).collect(),
            migrating: slots.iter().copied().filter_map(parse_migration).collect(),
        })
    }

    /// Returns true for a failed primary whose slots another node has taken over.
    fn is_replaced_primary(&self) -> bool {
        self.is_down && self.primary == "-" && self.slots.is_empty()
    }
}

/// Parses `FIRST-LAST` or a single slot.
fn parse_range(word: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = word.split_once('-').unwrap_or((word, word));
    Some(first.parse().ok()?..=last.parse().ok()?)
}

/// Parses `[SLOT->-RECEIVER_ID]`.
fn parse_migration(word: &str) -> Option<(u16, &str)> {
    let (slot, receiver_id) = word.strip_prefix('[')?.strip_suffix(']')?.split_once("->-")?;
    Some((slot.parse().ok()?, receiver_id))
}

/// Returns the number of nodes that a shard should have.
fn replica_count(shards: &[Shard], lines: &[NodeLine]) -> usize {
    let largest = shards.iter().map(|shard| shard.nodes.len()).max().unwrap_or(1);

    // After a failover, the failed primary is listed without a shard. Its shard would seem to need
    // one node less, and the quorum would shrink. So take the mean size too, with such primaries.
    let in_shards: usize = shards.iter().map(|shard| shard.nodes.len()).sum();
    let replaced = lines.iter().filter(|line| line.is_replaced_primary()).count();
    let mean = (in_shards + replaced).div_ceil(shards.len().max(1));
    largest.max(mean)
}

/// Returns the endpoint of a cluster node other than `contact`. A `known` node keeps its name.
fn peer_endpoint(id: &str, address: String, contact: &Endpoint, known: &[Endpoint]) -> Endpoint {
    // Behind a load balancer, the URL may reach a different node each time, so the contact's name
    // is reserved for the node that replied.
    let mut candidates = known.iter().filter(|node| node.name != contact.name);
    let known_node = candidates.find(|node| match &node.id {
        Some(known_id) => known_id == id,
        // The nodes that kvsim has started have no id, and are matched by address.
        None => node.address == address,
    });
    match known_node {
        Some(node) if node.is_named => node.clone(),
        Some(node) => Endpoint { address, ..node.clone() },
        None => advertised(address, Some(id.to_owned()), known),
    }
}

/// Returns the endpoint of the primary that the `info` of `replica` names.
fn primary_endpoint(info: &str, replica: &Endpoint, access: &Access) -> Endpoint {
    let id = replication_id(info, "master");
    if let Some(primary) = access.endpoints().into_iter().find(|node| node.id == id) {
        return primary;
    }
    let host = field(info, "master_host").unwrap_or("");
    let port = field(info, "master_port").unwrap_or("");
    advertised(host_port(host, port), id, std::slice::from_ref(replica))
}

/// Finds the entry of the replica at `address` in its primary's list. The primary may know it by
/// another host, so the `port` that it listens on suffices if no other replica has it.
fn find_replica<'a>(
    replicas: &'a mut [Endpoint],
    address: &str,
    port: &str,
) -> Option<&'a mut Endpoint> {
    if let Some(index) = replicas.iter().position(|node| node.address == address) {
        return Some(&mut replicas[index]);
    }
    let suffix = format!(":{port}");
    let mut with_port = replicas.iter_mut().filter(|node| node.address.ends_with(&suffix));
    let first = with_port.next();
    if with_port.next().is_none() { first } else { None }
}

/// Says how to get by without the primary of `replica`.
fn read_via(replica: &Endpoint) -> String {
    format!("`get` and `dump` read the replica's own copy with `--via {}`", replica.name)
}

fn not_synchronized(replica: &Endpoint) -> Error {
    let message =
        format!("{} is a replica that has not synchronized with its primary", replica.name);
    let hint = "wait until it has, or pass `--connect` the primary's address";
    error(ErrorCode::NoLeader, message, hint)
}

/// Returns an unverified endpoint named after its address, with a numeric suffix if that name is
/// taken.
fn advertised(address: String, id: Option<String>, others: &[Endpoint]) -> Endpoint {
    let mut name = address.clone();
    let mut number = 1;
    while others.iter().any(|other| other.name == name) {
        number += 1;
        name = format!("{address}-{number}");
    }
    Endpoint { name, address, id, is_named: false }
}

/// Normalizes a reported address to `HOST:PORT`. An empty host means the contact's host.
fn normalized(address: &str, contact: &Endpoint) -> String {
    let Some((host, port)) = address.rsplit_once(':') else { return address.to_owned() };
    if host.is_empty()
        && let Some((contact_host, _)) = contact.address.rsplit_once(':')
    {
        return format!("{contact_host}:{port}");
    }
    host_port(host, port)
}

/// Joins a host and a port, with brackets around an IPv6 address.
fn host_port(host: &str, port: &str) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_nodes_are_grouped_into_shards() {
        let text = "\
b ::1:7002@17002,host master - 0 0 2 connected 8192-16383 100 [5->-a]
c 10.0.0.3:7003@17003 slave,fail b 0 0 2 disconnected
a :7001@17001 myself,master - 0 0 1 connected 0-99 101-8191
d 10.0.0.4:7004@17004 handshake - 0 0 0 connected
e 10.0.0.5:7005@17005 master,fail - 0 0 0 disconnected
";

        let contact = Endpoint::named("contact", "db:7001");
        let map = SlotMap::parse(text, &contact, &[]);
        assert_eq!(map.members.len(), 4);

        // The slots of these keys are 7,092 and 12,182.
        let replicas = |key| map.shard_of(&Key::new(key).unwrap()).unwrap().names();
        assert_eq!(replicas("apple"), ["contact"]);
        assert_eq!(replicas("foo"), ["[::1]:7002", "10.0.0.3:7003"]);
        assert_eq!(map.slots_of("contact").len(), 8_191);
        assert_eq!(map.migrating[&5].name, "contact");
    }

    #[test]
    fn moved_slot_unsettles_its_shard() {
        let map = |own_line: &str| {
            let text = format!("a :1@1 {own_line}\nb db:2@1 master - 0 0 2 connected 100-16383");
            SlotMap::parse(&text, &Endpoint::named("a", "db:1"), &[])
        };
        let shard = &map("myself,master - 0 0 1 connected 0-99").shards[0];

        for (own_line, epoch) in [
            ("myself,master - 0 0 1 connected 0-99", Some(1)),
            ("myself,master - 0 0 3 connected 0-99", Some(3)),
            ("myself,master - 0 0 1 connected 0-99 [5->-b]", None),
            ("myself,master - 0 0 1 connected 0-98", None),
            ("myself,slave b 0 0 2 connected", None),
        ] {
            assert_eq!(map(own_line).settled_epoch(shard), epoch, "{own_line}");
        }
    }

    #[test]
    fn nodes_at_one_address_stay_apart() {
        let text = "\
a localhost:7001@1 master - 0 0 1 connected 0-99
b localhost:7001@1 myself,master - 0 0 2 connected 100-199
c localhost:7001@1 master - 0 0 3 connected 200-16383
";
        let map = SlotMap::parse(text, &Endpoint::named("localhost:7001", "localhost:7001"), &[]);
        let nodes: Vec<_> = map.members.iter().map(|node| (&*node.name, node.is_named)).collect();
        assert_eq!(
            nodes,
            [("localhost:7001-2", false), ("localhost:7001", true), ("localhost:7001-3", false)]
        );
    }

    #[test]
    fn replaced_primary_counts_as_a_copy() {
        let text = "a :1@1 myself,master - 0 0 2 connected 0-16383\n\
                    b db:2@1 master,fail - 0 0 1 disconnected";
        let replicas =
            |text: &str| SlotMap::parse(text, &Endpoint::named("a", "db:1"), &[]).replicas;
        assert_eq!(replicas(text), Some(2));
        assert_eq!(replicas(&text.replace("fail", "nofailover")), Some(1));
    }

    #[test]
    fn backup_client_is_no_replica() {
        let info = "master_replid:7\nslave0:ip=a,port=0,state=online\nslave1:ip=a,port=1,x\n\
                    slave2:ip=a,port=1,x";
        let map = SlotMap::from_primary(info, &Endpoint::named("p", "p:1"));
        let nodes: Vec<_> =
            map.members.iter().map(|node| (&*node.name, node.id.as_deref())).collect();
        assert_eq!(
            nodes,
            [("p", Some("master of 7")), ("a:1", Some("slave of 7")), ("a:1-2", None)]
        );
    }
}
