//! A node's view of its cluster: which primary serves each of the 16,384 hash slots, and which
//! nodes replicate it.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::atomic::Ordering;

use kvsim_core::types::Key;
use kvsim_sim::api::{Error, ErrorCode};
use redis_protocol::redis_keyslot;

use super::connection::{Connection, field, replication_id};
use super::server::Server;
use crate::engine::adapter::{Access, Endpoint, error, locked, unproven};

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
    /// The slots being migrated key by key, each with its destination.
    pub migrating: BTreeMap<u16, Endpoint>,
}

/// A primary with its slots and its replicas.
#[derive(Clone, Debug)]
pub struct Shard {
    pub slots: Vec<RangeInclusive<u16>>,
    /// The primary, then the replicas by name.
    pub nodes: Vec<Endpoint>,
}

impl SlotMap {
    /// Fetches a node's slot map and updates `access`. A server that is not in cluster mode counts
    /// as one shard.
    pub fn fetch(connection: &mut Connection, access: &Access) -> Result<SlotMap, Error> {
        let server = Server::ask(connection)?;
        let asked = &connection.node.clone();
        let map = if server.is_cluster {
            let nodes = connection.text_if_allowed(&["CLUSTER", "NODES"])?;
            let state = connection.text_if_allowed(&["CLUSTER", "INFO"])?;
            let is_ok = state.is_none_or(|state| field(&state, "cluster_state") == Some("ok"));
            let map = match nodes {
                Some(nodes) => SlotMap::parse(&nodes, asked, &access.endpoints()),
                None => SlotMap::alone(asked),
            };
            SlotMap { is_ok, ..map }
        } else {
            match &server.info {
                Some(info) if server.is_replica == Some(true) => {
                    SlotMap::from_replica(info, asked, access)?
                }
                Some(info) => SlotMap::from_primary(info, asked),
                None => SlotMap::alone(asked),
            }
        };

        access.replicas.fetch_max(map.replicas.unwrap_or(0), Ordering::Relaxed);
        if asked.is_named && map.replicas.is_some() {
            let primaries = match &map.shards[..] {
                [shard] => format!("its primary {}", shard.nodes[0].name),
                _ => "the primaries of its cluster".to_owned(),
            };
            let detour =
                format!("{} is a replica, so writes and reads go to {primaries}", asked.address);
            *locked(&access.detour) =
                if server.is_replica == Some(true) { Some(detour) } else { None };
        }
        Ok(map)
    }

    /// Returns the slot map of a node that reports no other nodes.
    pub fn alone(node: &Endpoint) -> SlotMap {
        SlotMap { replicas: None, ..SlotMap::from_shard(vec![node.clone()]) }
    }

    fn from_shard(nodes: Vec<Endpoint>) -> SlotMap {
        let replicas = Some(nodes.len());
        let shards = vec![Shard { slots: vec![0..=SLOTS - 1], nodes: nodes.clone() }];
        SlotMap { members: nodes, shards, is_ok: true, replicas, migrating: BTreeMap::new() }
    }

    fn from_primary(info: &str, primary: &Endpoint) -> SlotMap {
        let mut nodes = vec![Endpoint { id: replication_id(info, "master"), ..primary.clone() }];
        // A line such as `slave0:ip=10.0.0.2,port=6379,state=online`.
        let replica = |number| {
            let (host, rest) = field(info, &format!("slave{number}"))?
                .strip_prefix("ip=")?
                .split_once(",port=")?;
            Some((host, rest.split(',').next()?))
        };
        // A client that only fetches a backup has no port.
        for (host, port) in (0..).map_while(replica).filter(|(_, port)| *port != "0") {
            let address = join(host, port);
            // Replicas share an id, so trust only the first one at each address.
            let is_first = nodes[1..].iter().all(|node| node.address != address);
            let id = if is_first { replication_id(info, "slave") } else { None };
            nodes.push(advertised(address, id, &nodes));
        }
        SlotMap::from_shard(nodes)
    }

    /// Builds the map from the replica's primary, because a replica does not know its siblings.
    fn from_replica(info: &str, replica: &Endpoint, access: &Access) -> Result<SlotMap, Error> {
        let [host, port, own_port] =
            ["master_host", "master_port", "tcp_port"].map(|name| field(info, name).unwrap_or(""));
        let id = replication_id(info, "master");
        let known = access.endpoints().into_iter().find(|node| node.id == id);
        let primary = known
            .unwrap_or_else(|| advertised(join(host, port), id, std::slice::from_ref(replica)));
        let mut connection = match Connection::open(&primary, access) {
            Err(failure)
                if failure.code() == ErrorCode::NodeState
                    && field(info, "master_link_status") != Some("up") =>
            {
                let message = format!(
                    "{} is a replica that has not synchronized with its primary",
                    replica.name
                );
                return Err(error(
                    ErrorCode::NoLeader,
                    message,
                    "wait until it has, or pass `--connect` the primary's address",
                ));
            }
            opened => opened?,
        };
        let primary_info = connection.text(&["INFO"])?;
        if field(&primary_info, "role") != Some("master") {
            return Err(unproven(&primary));
        }

        // The primary may know this replica by another host, and does not list it while their link
        // is down.
        let mut nodes = SlotMap::from_primary(&primary_info, &primary).members;
        let own_port = format!(":{own_port}");
        let at_address = (1..nodes.len()).find(|at| nodes[*at].address == replica.address);
        let at_port: Vec<usize> =
            (1..nodes.len()).filter(|at| nodes[*at].address.ends_with(&own_port)).collect();
        let itself = Endpoint { id: replication_id(info, "slave"), ..replica.clone() };
        match (at_address, &at_port[..]) {
            // The port identifies the replica only if no other replica has it.
            (Some(at), _) | (None, &[at]) => {
                nodes[at] = Endpoint { name: nodes[at].name.clone(), ..itself };
            }
            _ if field(info, "master_link_status") != Some("up") => nodes.push(itself),
            // Its entry is ambiguous. Keep it as an extra member, because the URL must remain the
            // first contact.
            _ => {
                return Ok(SlotMap {
                    members: [&nodes[..], &[itself]].concat(),
                    ..SlotMap::from_shard(nodes)
                });
            }
        }
        Ok(SlotMap::from_shard(nodes))
    }

    /// Parses `asked`'s reply to `CLUSTER NODES`. The `known` nodes keep their names.
    fn parse(text: &str, asked: &Endpoint, known: &[Endpoint]) -> SlotMap {
        let mut taken = [known, std::slice::from_ref(asked)].concat();
        let mut lines = Vec::new();
        for line in text.lines() {
            if let Some(line) = NodeLine::parse(line, asked, &taken) {
                taken.push(line.endpoint.clone());
                lines.push(line);
            }
        }

        let shard = |primary: &NodeLine| {
            let replicas = lines.iter().filter(|line| line.primary == primary.id);
            let mut nodes: Vec<Endpoint> = replicas.map(|line| line.endpoint.clone()).collect();
            nodes.sort_by(|one, other| one.name.cmp(&other.name));
            nodes.insert(0, primary.endpoint.clone());
            Shard { slots: primary.slots.clone(), nodes }
        };
        let mut shards: Vec<Shard> =
            lines.iter().filter(|line| !line.slots.is_empty()).map(shard).collect();
        shards.sort_by_key(|shard| *shard.slots[0].start());

        // A replaced primary is listed without a shard. Count it anyway, or the quorum would
        // shrink.
        let replaced = lines
            .iter()
            .filter(|line| line.is_down && line.primary == "-" && line.slots.is_empty())
            .count();
        let sizes = || shards.iter().map(|shard| shard.nodes.len());
        let mean = (sizes().sum::<usize>() + replaced).div_ceil(shards.len().max(1));
        let replicas = Some(sizes().max().unwrap_or(1).max(mean));

        let receiver = |(slot, id): &(u16, &str)| {
            Some((*slot, lines.iter().find(|line| line.id == *id)?.endpoint.clone()))
        };
        let migrating =
            lines.iter().flat_map(|line| &line.migrating).filter_map(receiver).collect();
        let members = lines.iter().map(|line| line.endpoint.clone()).collect();
        SlotMap { members, shards, is_ok: false, replicas, migrating }
    }

    /// Returns `node` with its current id. Replication ids can change, for example on restart.
    pub fn current<'a>(&'a self, node: &'a Endpoint) -> &'a Endpoint {
        self.members
            .iter()
            .find(|member| member.name == node.name && !node.is_named)
            .unwrap_or(node)
    }

    pub fn shard_of(&self, key: &Key) -> Option<&Shard> {
        let slot = redis_keyslot(key.bytes());
        self.shards.iter().find(|shard| shard.slots.iter().any(|range| range.contains(&slot)))
    }

    /// Returns the slots of a primary.
    pub fn slots_of(&self, primary: &str) -> Vec<u16> {
        let shards = self.shards.iter().filter(|shard| shard.nodes[0].name == primary);
        shards.flat_map(|shard| shard.slots.clone()).flatten().collect()
    }
}

impl Shard {
    pub fn names(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.name.clone()).collect()
    }
}

/// One line of `CLUSTER NODES`.
struct NodeLine<'a> {
    id: &'a str,
    endpoint: Endpoint,
    /// The id of the node that it replicates, or `-`.
    primary: &'a str,
    is_down: bool,
    slots: Vec<RangeInclusive<u16>>,
    /// The slots that it is handing over, each with the id of its receiver.
    migrating: Vec<(u16, &'a str)>,
}

impl<'a> NodeLine<'a> {
    /// Returns `None` for a node that is not a member yet.
    fn parse(line: &'a str, asked: &Endpoint, known: &[Endpoint]) -> Option<NodeLine<'a>> {
        let words: Vec<&'a str> = line.split(' ').collect();
        let [id, address, flags, primary, _ping, _pong, _epoch, _link, slots @ ..] = &words[..]
        else {
            return None;
        };
        if flags.contains("handshake") {
            return None;
        }

        let address = normalized(address.split('@').next()?, asked);
        // Local nodes are matched by address. Behind a load balancer, the URL may reach a different
        // node each time, so `asked`'s name is reserved for the node that replied.
        let is_it = |node: &&Endpoint| match &node.id {
            Some(known_id) => known_id == id,
            None => node.address == address,
        };
        let endpoint = match known.iter().filter(|node| node.name != asked.name).find(is_it) {
            _ if flags.contains("myself") => {
                Endpoint { id: Some((*id).to_owned()), ..asked.clone() }
            }
            Some(node) if node.is_named => node.clone(),
            Some(node) => Endpoint { address, ..node.clone() },
            None => advertised(address, Some((*id).to_owned()), known),
        };
        // A slot that is being moved is listed once more, in brackets. That does not parse, and is
        // left out.
        let range = |word: &&str| {
            let (first, last) = word.split_once('-').unwrap_or((word, word));
            Some(first.parse().ok()?..=last.parse().ok()?)
        };
        let handover = |word: &&'a str| {
            let (slot, receiver) = word.strip_prefix('[')?.strip_suffix(']')?.split_once("->-")?;
            Some((slot.parse().ok()?, receiver))
        };
        let migrating = slots.iter().filter_map(handover).collect();
        let slots = slots.iter().filter_map(range).collect();
        Some(NodeLine { id, endpoint, primary, is_down: flags.contains("fail"), slots, migrating })
    }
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

/// Normalizes a reported address to `HOST:PORT`. An empty host means `asked`'s host.
fn normalized(address: &str, asked: &Endpoint) -> String {
    match (address.rsplit_once(':'), asked.address.rsplit_once(':')) {
        (Some(("", port)), Some((own_host, _))) => format!("{own_host}:{port}"),
        (Some((host, port)), _) => join(host, port),
        (None, _) => address.to_owned(),
    }
}

fn join(host: &str, port: &str) -> String {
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

        let asked = Endpoint::named("asked", "db:7001");
        let map = SlotMap::parse(text, &asked, &[]);
        assert_eq!(map.members.len(), 4);

        // The slots of these keys are 7,092 and 12,182.
        let replicas = |key| map.shard_of(&Key::new(key).unwrap()).unwrap().names();
        assert_eq!(replicas("apple"), ["asked"]);
        assert_eq!(replicas("foo"), ["[::1]:7002", "10.0.0.3:7003"]);
        assert_eq!(map.slots_of("asked").len(), 8_191);
        assert_eq!(map.migrating[&5].name, "asked");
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
        assert_eq!(SlotMap::parse(text, &Endpoint::named("a", "db:1"), &[]).replicas, Some(2));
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
