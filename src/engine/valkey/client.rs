//! The client for Valkey and Redis. It sends each request to the primary of its key.
//!
//! A key hashes to a *slot*, and each slot belongs to a *shard*: a primary with its replicas. A
//! request takes these steps:
//!
//! 1. [`ValkeyClient::route`] looks up the key's shard in the cached [`SlotMap`].
//! 2. [`attempt`] sends the command. If a write needs more nodes than the primary, a wait follows.
//! 3. A node that does not have the key's slot replies with a redirection, and step 2 is repeated
//!    at the right node. `MOVED` means that the slot has another primary. `ASK` means that the slot
//!    is migrating, and its new node then serves the request only after `ASKING`.
//!
//! The store's access rules may hide the other nodes from the user. The slot map then has only the
//! node that was asked, and its `replicas` is `None`.

mod batch;
mod scan;
mod ttls;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use kvsim_core::types::{CacheMode, Condition, Key, KeyChange, Level, Unchanged, Value, Version};
use kvsim_sim::api::{Error, ErrorCode, KeyAction, OpReport, Role, Scanned};
use redis_protocol::redis_keyslot;

use super::connection::{Connection, Reply, UNEXPECTED, field};
use super::rejection::Rejection;
use super::replication;
use super::server::Server;
use super::slots::SlotMap;
use crate::engine::adapter::{
    Access, Answer, BatchResults, Client, Endpoint, NodeView, Request, Scan, error,
    no_transactions, unavailable, unexplained, unsupported, with_hint,
};

pub struct ValkeyClient {
    access: Arc<Access>,
    /// Idle connections, keyed by the endpoint's name, address and `is_named`.
    connections: BTreeMap<(String, String, bool), Connection>,
    /// The cached slot map, dropped on an error or a redirection.
    map: Option<SlotMap>,
    /// The index of the node that is asked for the slots first.
    contact: usize,
}

/// The result of sending a request to one node.
enum Attempt {
    Done(Answer),
    /// The node redirected the request without running it. `is_migrating` means that the key's slot
    /// is still on its way to the node `to`.
    Redirected {
        to: Endpoint,
        is_migrating: bool,
    },
}

impl ValkeyClient {
    /// Creates the client with this `number`. It connects on its first request.
    pub fn new(access: Arc<Access>, number: usize) -> ValkeyClient {
        // Spread the clients over the nodes only if all addresses are trusted (`is_named`).
        // Otherwise begin with the first node, which is one from the user's URL.
        let contact = if access.endpoints().iter().all(|node| node.is_named) { number } else { 0 };
        ValkeyClient { access, connections: BTreeMap::new(), map: None, contact }
    }

    /// Runs commands on a connection to `node`. After an error the connection is closed, since a
    /// reply may still come.
    fn with_connection<T>(
        &mut self,
        node: &Endpoint,
        run: impl FnOnce(&mut Connection) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let key = (node.name.clone(), node.address.clone(), node.is_named);
        let idle = self.connections.remove(&key).filter(Connection::is_open);
        let mut connection = match idle {
            Some(connection) => connection,
            None => Connection::open(node, &self.access)?,
        };
        let result = run(&mut connection)?;
        self.connections.insert(key, connection);
        Ok(result)
    }

    /// Returns the cached slot map. Without one, asks the nodes in turn until one reports a healthy
    /// cluster.
    fn map(&mut self) -> Result<&SlotMap, Error> {
        if let Some(map) = self.map.take() {
            return Ok(self.map.insert(map));
        }

        let access = Arc::clone(&self.access);
        let mut first_map = None;
        let mut last_error = Error::NoNodes;
        for node in access.endpoints_from(self.contact) {
            match self.with_connection(&node, |connection| SlotMap::fetch(connection, &access)) {
                Ok(map) if map.is_ok => return Ok(self.map.insert(map)),
                Ok(map) => first_map = first_map.or(Some(map)),
                // Report only errors from named nodes: advertised addresses may be wrong.
                Err(failure) if node.is_named => last_error = failure,
                Err(_) => {}
            }
            self.contact += 1;
        }

        // No node is healthy, so any map will do.
        match first_map {
            Some(map) => Ok(self.map.insert(map)),
            None => Err(last_error),
        }
    }

    /// A map from a time of trouble may lack replicas that a write must reach.
    fn drop_weak_map(&mut self, request: &Request) {
        self.map.take_if(|map| !map.is_ok && request.is_write());
    }

    /// Returns the node to try first, and an [`Answer`] that has only `replicas` and `needed`.
    /// Fails if the consistency level cannot be met.
    fn route(&mut self, request: &Request) -> Result<(Endpoint, Answer), Error> {
        let access = Arc::clone(&self.access);
        let map = self.map()?;
        let Some(shard) = map.shard_of(request.key) else {
            let message = "no node serves the slot of this key";
            return Err(error(ErrorCode::NoNodes, message, "assign all slots first"));
        };

        // Take the highest replica count that any client has seen. It is 0 if the other nodes have
        // always been hidden.
        let replicas = access.replicas.load(Ordering::Relaxed).max(map.replicas.unwrap_or(0));
        if replicas == 0 && matches!(request.level, Level::Quorum | Level::All) {
            let message = format!(
                "this user may not see the replicas, so kvsim cannot tell how many `{}` needs",
                request.level.name()
            );
            let hint = "give a number, as in `--consistency 2`, or grant the user `+info` \
                        (in a cluster, also `+cluster|nodes`)";
            return Err(error(ErrorCode::AccessDenied, message, hint));
        }

        let needed = request.level.need(replicas);
        let reachable = shard.nodes.len();
        let sees_all_nodes = map.replicas.is_some();
        if sees_all_nodes && needed > reachable {
            let message = format!(
                "{needed} nodes must confirm the write, but the key's shard has only {reachable}"
            );
            let hint = "bring its other nodes back, or risk the write with a lower `--consistency`";
            return Err(error(ErrorCode::NoQuorum, message, hint));
        }

        let node = match &request.via {
            // A node of another shard would only redirect each read of a `dump`.
            Some(via) if !request.reads_ttl || shard.has(via) => map.current(via).clone(),
            _ => shard.primary().clone(),
        };
        Ok((node, Answer { replicas: shard.names(), needed, ..Answer::default() }))
    }

    /// Returns a node's server info, key count and slot map.
    fn inspect(&mut self, node: &Endpoint) -> Result<(Server, Option<Reply>, SlotMap), Error> {
        let access = Arc::clone(&self.access);
        self.with_connection(node, |connection| {
            let server = Server::ask(connection)?;
            let keys = connection.ask_if_allowed(&["DBSIZE"])?;
            let map = match SlotMap::fetch(connection, &access) {
                // Outside cluster mode, a replica's slot map comes from its primary, which may be
                // unreachable. A known member (one with an id) still counts as responding.
                Err(_) if node.id.is_some() && !server.is_cluster => {
                    SlotMap { is_ok: false, ..SlotMap::single_node(node) }
                }
                fetched => fetched?,
            };
            Ok((server, keys, map))
        })
    }

    /// Routes a request, sends it, and follows its redirections.
    fn send(&mut self, request: &Request) -> Result<Answer, Error> {
        let access = Arc::clone(&self.access);
        let (mut node, routed) = self.route(request)?;
        let mut is_asking = false;
        for _ in 0..MAX_REDIRECTIONS {
            request.clear(&node)?;
            request.note_node(&node);
            let outcome = self.with_connection(&node, |connection| {
                attempt(connection, &access, request, routed.needed, is_asking)
            })?;
            match outcome {
                Attempt::Done(answer) => return Ok(Answer { replicas: routed.replicas, ..answer }),
                Attempt::Redirected { to, is_migrating } => {
                    self.map = None;
                    node = to;
                    is_asking = is_migrating;
                }
            }
        }
        Err(unavailable(&node, "the nodes redirect to each other"))
    }
}

impl Client for ValkeyClient {
    fn call(&mut self, request: &Request) -> Result<OpReport, Error> {
        self.drop_weak_map(request);
        let had_map = self.map.is_some();
        let error = match self.send(request) {
            Ok(answer) => return Ok(answer.into_report(request)),
            Err(error) => error,
        };
        let map = self.map.take();

        // These errors mean that nothing was sent: the node was unreachable, the shard was too
        // small, or the server could not be verified. A stale map can cause each of them, so try
        // once more with a fresh map.
        let is_unsent = matches!(
            error.code(),
            ErrorCode::NoAnswer | ErrorCode::NoQuorum | ErrorCode::NodeState
        );
        if had_map && is_unsent {
            return self.call(request);
        }
        match map.as_ref().and_then(|map| map.shard_of(request.key)) {
            Some(shard) if !request.is_write() && request.via.is_none() => {
                Err(shard.explain(error))
            }
            _ => Err(error),
        }
    }

    /// Batches are small because Ctrl-C must wait for one, and its keys may be sent one by one.
    fn max_batch(&self) -> usize {
        250
    }

    fn call_batch(&mut self, requests: &[Request]) -> BatchResults {
        batch::call(self, requests)
    }

    /// A list, a hash or the like is another value too, although `get` cannot read it.
    fn conflicts(&mut self, node: &Endpoint, rows: &[(Key, Value)]) -> Result<Vec<Key>, Error> {
        let gets: Vec<_> = rows.iter().map(|(key, _)| [b"GET", key.bytes()]).collect();
        let mut replies = Vec::new();
        self.with_connection(node, |connection| {
            let is_write = false;
            // Without this, a replica redirects every read to its primary.
            connection.send(&["READONLY"], is_write)?;
            connection.set_cache_mode(CacheMode::Peek)?;
            connection.pipeline(&gets, is_write, &mut replies)
        })?;

        let differs = |value: &[u8], reply: &Reply| match reply {
            Reply::Error(why) => Rejection::parse(why) == Rejection::WrongType,
            reply => bulk(reply).is_some_and(|stored| stored != value),
        };
        let conflicts =
            rows.iter().zip(&replies).filter(|((_, value), reply)| differs(value, reply));
        Ok(conflicts.map(|((key, _), _)| key.clone()).collect())
    }

    /// Lists only string keys, because `get` cannot read other types. Without a prefix, it counts
    /// those as omitted.
    fn scan(&mut self, Scan { prefix, via, .. }: &Scan) -> Result<Scanned<Vec<Vec<u8>>>, Error> {
        self.map = None;
        // If a cluster's other nodes are hidden, only one node can be scanned. That suffices for
        // the session's own keys, which have a prefix, but a list of all keys would be incomplete.
        let lists_all_keys = prefix.is_empty();
        if lists_all_keys && self.map()?.replicas.is_none() {
            let node = self.map()?.members[0].clone();
            if self.with_connection(&node, Server::ask)?.is_cluster {
                return Err(hidden_nodes("list all keys"));
            }
        }
        let pattern = format!("{prefix}*");
        let mut found = BTreeSet::new();
        let mut omitted = BTreeMap::new();
        let mut is_rebalancing = false;
        let access = Arc::clone(&self.access);
        let map = self.map()?.clone();
        for shard in &map.shards {
            let via = via.as_ref().filter(|via| shard.has(via));
            let node = via.map_or(shard.primary(), |via| map.current(via));
            // A key that moves can be missed on both of its nodes. Only a primary itself knows
            // that it is handing over a slot, so ask each one before and after its scan.
            let scanned = self.with_connection(node, |connection| {
                let before = SlotMap::fetch(connection, &access)?.settled_epoch(shard);
                let strings = scan::strings(connection, &pattern)?;
                if lists_all_keys {
                    scan::count_others(connection, &strings, &mut omitted)?;
                }
                found.extend(strings);
                let after = SlotMap::fetch(connection, &access)?.settled_epoch(shard);
                is_rebalancing |= before.is_none() || after != before;
                Ok(())
            });
            scanned.map_err(|error| if via.is_none() { shard.explain(error) } else { error })?;
        }
        Ok(Scanned { is_rebalancing, omitted, ..Scanned::complete(found.into_iter().collect()) })
    }

    /// Asks for one small page, because a whole scan would visit every key of the store.
    fn check_can_scan(&mut self, _prefix: &str) -> Result<(), Error> {
        let Some(shard) = self.map()?.shards.first() else { return Ok(()) };
        let node = shard.primary().clone();
        self.with_connection(&node, |connection| {
            connection.ask(&["SCAN", "0", "COUNT", "1"]).map(drop)
        })
    }

    /// Fetching a map adds its nodes. Only that of a healthy cluster shows which have left.
    fn renew_members(&mut self) {
        self.map = None;
        let access = Arc::clone(&self.access);
        if let Ok(map) = self.map()
            && map.is_ok
            && map.lists_all
        {
            access.set_members(map.members.clone());
        }
    }

    fn view(&mut self, node: &Endpoint) -> Result<NodeView, Error> {
        let (server, keys, map) = match self.inspect(node) {
            // The server at an advertised address did not have the expected id. An id can change,
            // for example on a restart, so retry with the id from the slot map.
            Err(failure) if failure.code() == ErrorCode::NodeState && !node.is_named => {
                let current = self.map().map_err(|_| failure)?.current(node).clone();
                self.inspect(&current)?
            }
            result => result?,
        };

        let info = server.info.as_deref().unwrap_or_default();
        // Only a replica reports the state of its link to a primary.
        let is_link_up = field(info, "master_link_status").is_none_or(|link| link == "up");
        let role = match server.is_replica {
            Some(true) => Some(Role::Replica),
            Some(false) => Some(Role::Primary),
            None => None,
        };
        let keys = match keys {
            Some(Reply::Integer(keys)) => Some(keys.unsigned_abs()),
            _ => None,
        };
        Ok(NodeView {
            version: server.version,
            role,
            keys,
            bytes: field(info, "used_memory").and_then(|bytes| bytes.parse().ok()),
            is_ready: map.is_ok && is_link_up,
            outage: None,
            members: map.members.clone(),
            suspected: Vec::new(),
            leader: None,
            groups: map.shards.iter().map(|shard| shard.names()).collect(),
            placement: Box::new(move |key| {
                map.shard_of(key).map(|shard| shard.names()).unwrap_or_default()
            }),
        })
    }
}

/// Finds the target of a redirection in the slot map of the node that sent it. The redirection
/// itself has only an address, and no node id to verify the server there.
fn redirection(
    connection: &mut Connection,
    access: &Access,
    request: &Request,
) -> Result<Attempt, Error> {
    let map = SlotMap::fetch(connection, access)?;
    if map.replicas.is_none() {
        return Err(hidden_nodes("reach the node of this key"));
    }
    if let Some(receiver) = map.migrating.get(&redis_keyslot(request.key.bytes())) {
        return Ok(Attempt::Redirected { to: receiver.clone(), is_migrating: true });
    }
    let shard = map
        .shard_of(request.key)
        .ok_or_else(|| unavailable(&connection.node, "no node serves this key"))?;
    Ok(Attempt::Redirected { to: shard.primary().clone(), is_migrating: false })
}

/// Returns E122 for a user who may not list the cluster's nodes.
fn hidden_nodes(purpose: &str) -> Error {
    let message =
        format!("this user may not see the other nodes of the cluster, so kvsim cannot {purpose}");
    error(ErrorCode::AccessDenied, message, "grant the user `+cluster|nodes`")
}

/// Sends a request to one node. A write then waits until `needed` nodes have it. `is_asking` is
/// true if the key's slot is migrating to this node.
fn attempt(
    connection: &mut Connection,
    access: &Access,
    request: &Request,
    needed: usize,
    is_asking: bool,
) -> Result<Attempt, Error> {
    connection.set_cache_mode(request.cache)?;
    replication::check_can_wait(connection, needed)?;
    // With `via`, a get may go to a replica, which in a cluster serves it only after READONLY. A
    // standalone server replies to READONLY with an error, which is ignored.
    let may_read_replica = request.via.is_some() && !request.is_write();
    let lacks_readonly = may_read_replica
        && matches!(connection.send(&["READONLY"], false)?,
            Reply::Error(why) if Rejection::parse(&why).is_forbidden());
    if is_asking {
        connection.ask(&["ASKING"])?;
    }
    let (reply, ttl) = if request.reads_ttl {
        ttls::read_one(connection, request.key.bytes())?
    } else {
        (connection.send(&command(request)?, request.is_write())?, None)
    };
    if may_read_replica {
        connection.send(&["READWRITE"], false)?;
    }

    // Turn each kind of failure into its error.
    match &reply {
        Reply::Error(why) => {
            return match Rejection::parse(why) {
                Rejection::NotANumber => Err(Error::unchanged(request.key, Unchanged::NotANumber)),
                // The user has asked for this copy, and must not get the primary's.
                Rejection::Redirected
                    if lacks_readonly && Server::ask(connection)?.is_replica == Some(true) =>
                {
                    Err(connection.forbidden("READONLY"))
                }
                Rejection::ClusterDown if may_read_replica => Err(with_hint(
                    &connection.refusal(why),
                    "bring the nodes back; until then, a node serves reads only with \
                     `cluster-allow-reads-when-down yes`",
                )),
                Rejection::Redirected => redirection(connection, access, request),
                _ => Err(connection.refusal(why)),
            };
        }
        reply if !is_expected(request, reply) => {
            return Err(unexplained(&connection.node, UNEXPECTED, request.is_write()));
        }
        // Only `WRITE_IF` returns a list: the value that failed the condition. The store has no
        // versions to report with it.
        Reply::Array(found) => {
            let found = found.first().and_then(bulk).map(|value| (value.into(), Version::ZERO));
            return Err(Error::unchanged(request.key, Unchanged::Condition(found)));
        }
        _ => {}
    }

    if request.is_write() && needed > 1 {
        replication::wait(connection, access, needed, was_idle(request, &reply))?;
    }

    let acks = vec![connection.node.name.clone()];
    let existed = match &reply {
        Reply::Integer(deleted) => *deleted > 0,
        // `SET NX` returns null if the key has a value.
        Reply::Null => request.only_if_absent,
        _ => false,
    };
    let value = match (request.action.change(), &reply) {
        (None, _) => bulk(&reply).map(Into::into),
        (Some(KeyChange::Write { value, .. }), _) => value.clone(),
        (Some(KeyChange::Increment(_)), Reply::Integer(sum)) => {
            Some(sum.to_string().as_bytes().into())
        }
        (Some(KeyChange::Increment(_)), _) => unreachable!("`is_expected` demands a number"),
    };
    Ok(Attempt::Done(Answer { value, ttl, existed, acks, needed, ..Answer::default() }))
}

/// Returns true if `reply` has a type that the [`command`] for `request` returns. Any other reply
/// would pass for a missing key or a successful write.
fn is_expected(request: &Request, reply: &Reply) -> bool {
    let is_value = |reply: &Reply| matches!(reply, Reply::BulkString(_) | Reply::Null);
    let is_stored = matches!(reply, Reply::SimpleString(_))
        || (request.only_if_absent && *reply == Reply::Null);
    let is_number = matches!(reply, Reply::Integer(_));
    let is_refused =
        matches!(reply, Reply::Array(found) if found.len() == 1 && is_value(&found[0]));
    match request.action {
        KeyAction::Get => is_value(reply),
        KeyAction::Put(_) => is_stored,
        KeyAction::Delete | KeyAction::Change(KeyChange::Increment(_)) => is_number,
        KeyAction::Change(KeyChange::Write { value: Some(_), .. }) => is_stored || is_refused,
        KeyAction::Change(KeyChange::Write { value: None, .. }) => is_number || is_refused,
        KeyAction::Transaction(_) => false,
    }
}

/// Returns the words of the command that executes `request`.
fn command(request: &Request) -> Result<Vec<Vec<u8>>, Error> {
    let key = request.key.bytes();
    Ok(match request.action {
        KeyAction::Get => vec!["GET".into(), key.into()],
        KeyAction::Put(value) => write_command(request, Some(value)),
        KeyAction::Delete => write_command(request, None),
        KeyAction::Change(KeyChange::Increment(by)) => {
            vec!["INCRBY".into(), key.into(), by.to_string().into()]
        }
        KeyAction::Change(KeyChange::Write { value, condition }) => {
            // `1` is the number of keys that the script gets.
            let mut words = vec!["EVAL".into(), WRITE_IF.into(), "1".into(), key.into()];
            words.extend(condition_arguments(condition)?);
            words.extend(write_command(request, value.as_ref()));
            words
        }
        KeyAction::Transaction(_) => return Err(no_transactions()),
    })
}

/// Returns a `SET` of `value`, or a `DEL` if it is `None`.
fn write_command(request: &Request, value: Option<&Value>) -> Vec<Vec<u8>> {
    let key = request.key.bytes().to_vec();
    let Some(value) = value else { return vec!["DEL".into(), key] };
    let mut words = vec!["SET".into(), key, value.to_vec()];
    if let Some(ttl) = request.ttl {
        words.extend(["PX".into(), ttl.as_micros().div_ceil(1_000).to_string().into()]);
    }
    if request.only_if_absent {
        words.push("NX".into());
    }
    words
}

/// Returns the first two arguments of [`WRITE_IF`]: the kind of test, and the expected value.
fn condition_arguments(condition: &Condition) -> Result<[Vec<u8>; 2], Error> {
    match condition {
        Condition::Absent => Ok(["absent".into(), Vec::new()]),
        Condition::Present => Ok(["present".into(), Vec::new()]),
        Condition::Value(expected) => Ok(["equal".into(), expected.to_vec()]),
        Condition::Version(_) => {
            Err(unsupported("keys have no versions in this store", "use `--if OLD`"))
        }
    }
}

/// A Lua script that runs the command in `ARGV[3..]` if the condition holds, or else returns the
/// current value in a list. The built-in `SET IFEQ` needs Valkey 8.1, and Redis 7 lacks it.
const WRITE_IF: &str = "\
    local old = redis.call('GET', KEYS[1]) \
    local holds = { absent = not old, present = old, equal = old == ARGV[2] } \
    if holds[ARGV[1]] then return redis.call(unpack(ARGV, 3)) end \
    return { old }";

/// Returns true if the `reply` to a write says that it has changed nothing: a delete has found no
/// key, or a `SET NX` has found one.
fn was_idle(request: &Request, reply: &Reply) -> bool {
    let is_increment = matches!(request.action.change(), Some(KeyChange::Increment(_)));
    !is_increment && matches!(reply, Reply::Integer(0) | Reply::Null)
}

fn bulk(reply: &Reply) -> Option<&[u8]> {
    if let Reply::BulkString(bytes) = reply { Some(bytes) } else { None }
}

const MAX_REDIRECTIONS: usize = 5;

#[cfg(test)]
mod tests {
    use kvsim_core::types::Key;

    use super::*;

    #[test]
    fn reply_must_fit_its_command() {
        let key = Key::new("a").unwrap();
        let fits = |action: &KeyAction, reply: Reply| {
            is_expected(&Request::new(&key, action, Level::One), &reply)
        };
        let put = KeyAction::Put(b"1"[..].into());
        let delete_if =
            KeyAction::Change(KeyChange::Write { value: None, condition: Condition::Present });

        assert!(fits(&KeyAction::Get, Reply::Null));
        assert!(!fits(&KeyAction::Get, Reply::Integer(1)));
        assert!(fits(&put, Reply::SimpleString("OK".into())));
        assert!(!fits(&put, Reply::Null));
        assert!(!fits(&put, Reply::Array(vec![Reply::Null])));
        assert!(!fits(&KeyAction::Delete, Reply::SimpleString("OK".into())));
        assert!(fits(&delete_if, Reply::Integer(1)));
        assert!(fits(&delete_if, Reply::Array(vec![Reply::Null])));
        assert!(!fits(&delete_if, Reply::Array(vec![Reply::Integer(1)])));
    }
}
