//! A node's picture of its cluster: which primary serves each of the 16,384 hash slots, and which nodes replicate it.

use std::ops::RangeInclusive;

use redis_protocol::redis_keyslot;

use super::connection::Connection;
use crate::api::Error;
use crate::engine::adapter::{Access, Endpoint};
use crate::types::Key;

pub const SLOTS: u16 = 16_384;

#[derive(Clone, Debug)]
pub struct SlotMap {
    pub members: Vec<Endpoint>,
    /// The shards that have slots, in the order of their first.
    pub shards: Vec<Shard>,
    /// True if the node serves requests: it reaches most primaries, and every slot has one.
    pub is_ok: bool,
}

/// A primary with its slots and its replicas.
#[derive(Clone, Debug)]
pub struct Shard {
    pub slots: Vec<RangeInclusive<u16>>,
    /// The primary, then the replicas by name.
    pub nodes: Vec<Endpoint>,
}

impl SlotMap {
    /// Asks a node. A server that is not in cluster mode counts as one shard.
    pub fn fetch(connection: &mut Connection, access: &Access) -> Result<SlotMap, Error> {
        let info = connection.text(&["INFO"])?;
        if field(&info, "cluster_enabled") != Some("1") {
            let Some((host, port)) = field(&info, "master_host").zip(field(&info, "master_port")) else {
                return Ok(SlotMap::of_server(&info, &connection.node, access));
            };
            // A replica takes no writes, and does not know the other replicas.
            let primary = access.endpoint_at(&join(host, port));
            let info = Connection::open(&primary, access)?.text(&["INFO"])?;
            return Ok(SlotMap::of_server(&info, &primary, access));
        }
        let is_ok = field(&connection.text(&["CLUSTER", "INFO"])?, "cluster_state") == Some("ok");
        let nodes = connection.text(&["CLUSTER", "NODES"])?;
        Ok(SlotMap { is_ok, ..SlotMap::parse(&nodes, &connection.node, access) })
    }

    fn of_server(info: &str, server: &Endpoint, access: &Access) -> SlotMap {
        // A line such as `slave0:ip=10.0.0.2,port=6379,state=online`.
        let replica = |number| {
            let (host, rest) = field(info, &format!("slave{number}"))?.strip_prefix("ip=")?.split_once(",port=")?;
            Some(access.endpoint_at(&join(host, rest.split(',').next()?)))
        };
        let nodes: Vec<Endpoint> = std::iter::once(server.clone()).chain((0..).map_while(replica)).collect();
        SlotMap { members: nodes.clone(), shards: vec![Shard { slots: vec![0..=SLOTS - 1], nodes }], is_ok: true }
    }

    /// Parses the reply of the node `asked` to `CLUSTER NODES`.
    fn parse(text: &str, asked: &Endpoint, access: &Access) -> SlotMap {
        let lines: Vec<NodeLine> = text.lines().filter_map(|line| NodeLine::parse(line, asked, access)).collect();
        let shard = |primary: &NodeLine| {
            let replicas = lines.iter().filter(|line| line.primary == primary.id);
            let mut nodes: Vec<Endpoint> = replicas.map(|line| line.endpoint.clone()).collect();
            nodes.sort_by(|one, other| one.name.cmp(&other.name));
            nodes.insert(0, primary.endpoint.clone());
            Shard { slots: primary.slots.clone(), nodes }
        };
        let mut shards: Vec<Shard> = lines.iter().filter(|line| !line.slots.is_empty()).map(shard).collect();
        shards.sort_by_key(|shard| *shard.slots[0].start());
        SlotMap { members: lines.into_iter().map(|line| line.endpoint).collect(), shards, is_ok: false }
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
    slots: Vec<RangeInclusive<u16>>,
}

impl<'a> NodeLine<'a> {
    /// Returns `None` for a node that is not a member yet.
    fn parse(line: &'a str, asked: &Endpoint, access: &Access) -> Option<NodeLine<'a>> {
        let words: Vec<&str> = line.split(' ').collect();
        let [id, address, flags, primary, _ping, _pong, _epoch, _link, slots @ ..] = &words[..] else { return None };
        if flags.contains("handshake") {
            return None;
        }

        let address = address.split('@').next()?;
        // A node that has met no other does not know its own address.
        let is_own = flags.contains("myself") && address.starts_with(':');
        let endpoint = if is_own { asked.clone() } else { access.endpoint_at(&normalized(address, asked)) };
        // A slot that is being moved is listed once more, in brackets. That does not parse, and is left out.
        let range = |word: &&str| {
            let (first, last) = word.split_once('-').unwrap_or((word, word));
            Some(first.parse().ok()?..=last.parse().ok()?)
        };
        Some(NodeLine { id, endpoint, primary, slots: slots.iter().filter_map(range).collect() })
    }
}

/// Returns an address that the node `asked` has named, as `HOST:PORT`. An empty host stands for its own.
pub fn normalized(address: &str, asked: &Endpoint) -> String {
    match (address.rsplit_once(':'), asked.address.rsplit_once(':')) {
        (Some(("", port)), Some((own_host, _))) => format!("{own_host}:{port}"),
        (Some((host, port)), _) => join(host, port),
        (None, _) => address.to_owned(),
    }
}

fn join(host: &str, port: &str) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Returns the value of a line `name:value` in a reply to `INFO`.
pub fn field<'a>(info: &'a str, name: &str) -> Option<&'a str> {
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Time;

    #[test]
    fn cluster_nodes_are_grouped_into_shards() {
        let text = "\
b ::1:7002@17002,host master - 0 0 2 connected 8192-16383 100 [5->-a]
c 10.0.0.3:7003@17003 slave,fail b 0 0 2 disconnected
a :7001@17001 myself,master - 0 0 1 connected 0-99 101-8191
d 10.0.0.4:7004@17004 handshake - 0 0 0 connected
e 10.0.0.5:7005@17005 master,fail - 0 0 0 disconnected
";
        let asked = Endpoint { name: "asked".to_owned(), address: "db:7001".to_owned() };
        let map = SlotMap::parse(text, &asked, &Access::new(Time::SECOND));
        assert_eq!(map.members.len(), 4);
        // The slots of these keys are 7,092 and 12,182.
        let replicas = |key| map.shard_of(&Key::new(key).unwrap()).unwrap().names();
        assert_eq!(replicas("apple"), ["asked"]);
        assert_eq!(replicas("foo"), ["[::1]:7002", "10.0.0.3:7003"]);
        assert_eq!(map.slots_of("asked").len(), 8_191);
    }
}
