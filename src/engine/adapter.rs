//! The traits of an adapter: [`Client`] talks to a cluster, and [`Engine`] knows how to run one.

mod access;
mod errors;

use std::cell::Cell;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;

use kvsim_core::types::clock::time::MonotonicClock;
use kvsim_core::types::{CacheMode, Duration, Key, Level, Levels, Value, Version};
use kvsim_sim::api::{
    Error, ErrorCode, KeyAction, NodeState, OpReport, ReadReport, Role, Scanned, WriteReport,
};

pub(crate) use self::access::{Access, Endpoint};
pub(crate) use self::errors::*;
use crate::engine::live::LiveClient;

/// One kind of store. A cluster on this machine calls the administrative methods in this order:
///
/// ```text
/// start:       size, prepare (each node), form
/// addnode:     before_join, prepare, [prepare and replicate (each replica)], after_join
/// removenode:  [replicas_of], remove, [remove (each replica)]
/// ```
///
/// The steps in brackets matter only if the store [has shards](Engine::has_shards).
pub trait Engine: Sync {
    /// Returns the consistency levels that the store's own clients use by default.
    fn default_levels(&self) -> Levels;

    /// Rejects a request that the store does not support.
    fn check(&self, _request: &Request) -> Result<(), Error> {
        Ok(())
    }

    /// Returns a client. Clients with different numbers prefer different nodes, where the store
    /// leaves a choice.
    fn client(&self, access: Arc<Access>, number: usize) -> Box<dyn Client>;

    /// Returns a new cluster's node and replica counts, filling in defaults.
    fn size(&self, nodes: Option<usize>, replicas: Option<usize>) -> Result<(usize, usize), Error>;

    /// Prepares the directory of a node. Returns the command that starts it, now and after each
    /// kill.
    fn prepare(&self, launch: &Launch) -> io::Result<Command>;

    /// Returns installation instructions for the store.
    fn how_to_install(&self) -> &'static str;

    /// Returns strings that `node` sends on the connections that it opens to other nodes. A
    /// [proxy](super::proxy) looks for them to tell which node has connected.
    fn marks(&self, node: &Site) -> Vec<String>;

    /// Forms a cluster from the initial nodes, which are already running.
    fn form(&self, _nodes: &[Site], _replicas: usize, _retry: &Retry) -> Result<(), Error> {
        Ok(())
    }

    /// Announces a new node to the `members`, before it is started.
    fn before_join(&self, _node: &Site, _members: &[Site], _retry: &Retry) -> Result<(), Error> {
        Ok(())
    }

    /// Returns true if the store is sharded. A primary then joins and leaves together with its
    /// replicas.
    fn has_shards(&self) -> bool {
        false
    }

    /// Makes a started `node` a replica of a new `primary`, which has no keys yet.
    fn replicate(
        &self,
        _node: &Site,
        _primary: &Site,
        _members: &[Site],
        _retry: &Retry,
    ) -> Result<(), Error> {
        Ok(())
    }

    /// Returns the `others` that are replicas of a primary.
    fn replicas_of(&self, _primary: &Site, _others: &[Site]) -> Result<Vec<Site>, Error> {
        Ok(Vec::new())
    }

    /// Gives a new node its share of the keys, after it is started.
    fn after_join(&self, _node: &Site, _members: &[Site], _retry: &Retry) -> Result<(), Error> {
        Ok(())
    }

    /// Hands the keys of a node to the `others`, which are running, and makes them forget it.
    ///
    /// kvsim's own nodes need no such step, because their [client](Client::own_nodes) removes them.
    fn remove(
        &self,
        _node: &Site,
        _is_down: bool,
        _others: &[Site],
        _retry: &Retry,
    ) -> Result<(), Error> {
        Ok(())
    }
}

/// The connections of one client. Each method blocks until it gets a response or times out.
pub trait Client: Send {
    /// Executes a request. It must not be retried once it may have had an effect.
    fn call(&mut self, request: &Request) -> Result<OpReport, Error>;

    /// Returns the size that the next [batch](Client::call_batch) may have.
    fn max_batch(&self) -> usize;

    /// Sends writes or gets of distinct keys at once. All must have the same level and `via`.
    ///
    /// Returns one result per request. `None` means that the request had no effect, and needs its
    /// own [`Client::call`]. If an `only_if_absent` put would find a value, all results should be
    /// `None`, because `load` stops at that key. kvsim's nodes cannot know that in advance.
    fn call_batch(&mut self, requests: &[Request]) -> BatchResults;

    /// Returns the keys of `rows` that have another value on `node`. A key that the node cannot
    /// read has none. There is at least one row, and at most a batch.
    ///
    /// # Errors
    /// The node does not answer.
    fn conflicts(&mut self, node: &Endpoint, rows: &[(Key, Value)]) -> Result<Vec<Key>, Error> {
        conflicts_by_gets(self, node, rows)
    }

    /// Returns the keys that `scan` asks for, in byte order.
    fn scan(&mut self, scan: &Scan) -> Result<Scanned<Vec<Vec<u8>>>, Error>;

    /// Begins or ends a `dump`: a scan, and the gets that follow it.
    fn set_dumping(&mut self, _is_on: bool) {}

    /// Returns the reason why the running `dump`, which has read all its keys at `level`, may not
    /// show the store at one moment. Valkey cannot tell.
    fn dump_doubt(&mut self, _level: Level) -> Option<String> {
        None
    }

    /// Checks that the user may list the keys under `prefix`.
    fn check_can_scan(&mut self, prefix: &str) -> Result<(), Error> {
        self.scan(&Scan::new(prefix)).map(drop)
    }

    /// Asks the cluster for its members, and updates the [shared list](Access::endpoints). The list
    /// stays as it is if no node can tell.
    fn renew_members(&mut self) {}

    /// Asks one node about itself and its cluster.
    fn view(&mut self, node: &Endpoint) -> Result<NodeView, Error>;

    /// Downcasts to the client for kvsim's own nodes, which supports more operations.
    fn own_nodes(&mut self) -> Option<&mut LiveClient> {
        None
    }
}

/// Implements [`Client::conflicts`] by gets through `node`.
pub fn conflicts_by_gets(
    client: &mut (impl Client + ?Sized),
    node: &Endpoint,
    rows: &[(Key, Value)],
) -> Result<Vec<Key>, Error> {
    let get = |key| Request {
        via: Some(node.clone()),
        cache: CacheMode::Peek,
        ..Request::new(key, &KeyAction::Get, Level::One)
    };
    let gets: Vec<_> = rows.iter().map(|(key, _)| get(key)).collect();
    let results = client.call_batch(&gets);
    let mut has_answered = results.iter().any(Option::is_some);

    let mut conflicts = Vec::new();
    for (((key, value), get), result) in rows.iter().zip(&gets).zip(results) {
        let stored = match result.unwrap_or_else(|| client.call(get)) {
            Ok(report) => report.into_read().value,
            Err(_) if has_answered => continue,
            Err(error) => return Err(error),
        };
        has_answered = true;
        if stored.is_some_and(|stored| stored != *value) {
            conflicts.push(key.clone());
        }
    }
    Ok(conflicts)
}

/// The results of [`Client::call_batch`].
pub type BatchResults = Vec<Option<Result<OpReport, Error>>>;

/// A request for a list of keys.
pub struct Scan<'a> {
    /// The beginning of the keys. It has only letters, digits and colons.
    pub prefix: &'a str,
    /// At level one, an etcd member lists its own copy.
    pub level: Level,
    /// The node that lists the keys which it holds.
    pub via: Option<Endpoint>,
}

impl Scan<'_> {
    /// Returns a scan that sees every acknowledged write, if the store can.
    pub fn new(prefix: &str) -> Scan<'_> {
        Scan { prefix, level: Level::Quorum, via: None }
    }
}

/// Decides whether a node may get the requests of a workload.
pub trait Guard {
    fn clear(&self, node: &Endpoint) -> Result<(), Error>;
}

/// A request for one key.
pub(crate) struct Request<'a> {
    pub key: &'a Key,
    pub action: &'a KeyAction,
    pub level: Level,
    /// The node to ask; `None` lets the client choose.
    pub via: Option<Endpoint>,
    pub ttl: Option<Duration>,
    /// True for a put that must change nothing if the key has a value.
    pub only_if_absent: bool,
    /// True for a get that must report the value's TTL.
    pub reads_ttl: bool,
    /// The effect of a get on the store's caches. etcd ignores it.
    pub cache: CacheMode,
    /// A client that finds the node of a key by itself must ask this first.
    pub guard: Option<Arc<dyn Guard>>,
    /// The last node that the client tried, for the history.
    pub sent_to: Cell<Option<String>>,
}

impl<'a> Request<'a> {
    /// Returns a request without options.
    pub(crate) fn new(key: &'a Key, action: &'a KeyAction, level: Level) -> Request<'a> {
        Request {
            key,
            action,
            level,
            via: None,
            ttl: None,
            only_if_absent: false,
            reads_ttl: false,
            cache: CacheMode::Fill,
            guard: None,
            sent_to: Cell::default(),
        }
    }

    /// Fails unless the request's guard lets it go to `node`.
    pub(crate) fn clear(&self, node: &Endpoint) -> Result<(), Error> {
        self.guard.as_ref().map_or(Ok(()), |guard| guard.clear(node))
    }

    /// Records that the request is being sent to `node`. Called for every attempt.
    pub(crate) fn note_node(&self, node: &Endpoint) {
        self.sent_to.set(Some(node.name.clone()));
    }

    pub(crate) fn is_write(&self) -> bool {
        !matches!(self.action, KeyAction::Get)
    }
}

/// The response from etcd, Valkey or Redis to a successful [`Request`].
#[derive(Clone, Debug, Default)]
pub struct Answer {
    /// The value that a get read or a change wrote.
    pub value: Option<Value>,
    /// The value's version, if the store supports conditions on versions.
    pub version: Option<Version>,
    /// The remaining TTL, if `reads_ttl` was set.
    pub ttl: Option<Duration>,
    /// True if a delete or an `only_if_absent` put found an existing value.
    pub existed: bool,
    /// The replicas of the key.
    pub replicas: Vec<String>,
    /// The replicas that are known to have answered. Most stores name only the node that was asked.
    pub acks: Vec<String>,
    /// The number of replicas that had to answer.
    pub needed: usize,
}

impl Answer {
    /// Returns the report of `request`, without its duration.
    pub fn into_report(self, request: &Request) -> OpReport {
        let Answer { value, version, ttl, existed, replicas, acks, needed } = self;
        let replicas = replicas.into_iter().map(Arc::from).collect();
        let acks = acks.into_iter().map(Arc::from).collect();
        if request.is_write() {
            let report = WriteReport::new(request.key, version.unwrap_or(Version::ZERO));
            OpReport::Written(WriteReport { replicas, acks, needed, existed, value, ..report })
        } else {
            let key = request.key.bytes().to_vec();
            let ttl = ttl.map(Into::into);
            OpReport::Read(ReadReport {
                key,
                value,
                version,
                ttl,
                replicas,
                acks,
                needed,
                ..ReadReport::default()
            })
        }
    }
}

/// A node's view of itself and its cluster. A metric is `None` if the user lacks permission to read
/// it.
pub struct NodeView {
    pub version: Option<String>,
    pub role: Option<Role>,
    /// The number of keys that it holds.
    pub keys: Option<u64>,
    /// The size of those keys in bytes, as measured by the store.
    pub bytes: Option<u64>,
    /// True if it serves requests, and follows its leader or its primary.
    pub is_ready: bool,
    /// The state in which the node refuses requests, if it names one.
    pub outage: Option<NodeState>,
    /// All nodes that it knows.
    pub members: Vec<Endpoint>,
    /// The nodes that it suspects to have failed, and therefore avoids.
    pub suspected: Vec<String>,
    /// The leader, if the store elects one.
    pub leader: Option<String>,
    /// The replication groups. Each lists its leader first, then the other nodes in sorted order.
    pub groups: Vec<Vec<String>>,
    pub placement: Placement,
}

/// Returns the replicas of a key, with its primary first.
pub type Placement = Box<dyn Fn(&Key) -> Vec<String> + Send>;

/// A connection, with or without TLS.
pub trait Socket: Read + Write + Send {
    fn tcp(&self) -> &TcpStream;
}

impl Socket for TcpStream {
    fn tcp(&self) -> &TcpStream {
        self
    }
}

/// The name, the ports and the directory of a node on this machine.
#[derive(Clone, Debug)]
pub struct Site {
    pub name: String,
    pub client: Port,
    /// The port for other nodes, if the store has a second one.
    pub peer: Port,
    pub directory: PathBuf,
}

/// A node's port on 127.0.0.1, and the port of its proxy.
#[derive(Clone, Copy, Debug)]
pub struct Port {
    /// The port that the node listens on.
    pub own: u16,
    /// The proxy's port, which the node advertises.
    pub advertised: u16,
}

impl Site {
    /// Returns the node as clients know it: behind its proxy.
    pub fn endpoint(&self) -> Endpoint {
        Endpoint::named(&self.name, &format!("127.0.0.1:{}", self.client.advertised))
    }
}

/// The parameters for a node's first start.
pub struct Launch<'a> {
    pub node: &'a Site,
    /// All nodes, this one included.
    pub members: &'a [Site],
    /// True if the other members are a running cluster already.
    pub is_joining: bool,
    pub replicas: usize,
    /// The user's settings for the store, by name.
    pub settings: &'a [(String, String)],
}

/// Retries administrative steps until the cluster is ready for them.
#[derive(Clone, Default)]
pub struct Retry {
    /// Set by Ctrl-C.
    pub interrupt: Arc<AtomicBool>,
}

impl Retry {
    pub fn is_interrupted(&self) -> bool {
        self.interrupt.load(Ordering::Relaxed)
    }

    /// Calls `step` until it succeeds. Returns its last error after a minute, after Ctrl-C, or if
    /// retrying cannot help.
    pub fn until<T>(&self, mut step: impl FnMut() -> Result<T, Error>) -> Result<T, Error> {
        let clock = MonotonicClock::start();
        loop {
            let error = match step() {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            let is_fatal = matches!(error.code(), ErrorCode::EngineFailed | ErrorCode::Unsupported);
            if is_fatal || clock.elapsed() >= MAX_WAIT || self.is_interrupted() {
                return Err(error);
            }
            self.pause();
        }
    }

    /// Sleeps briefly between attempts.
    #[expect(
        clippy::disallowed_methods,
        reason = "only asking again can find out when another program is ready"
    )]
    pub fn pause(&self) {
        thread::sleep(RETRY_DELAY);
    }
}

/// Locks a mutex, ignoring poisoning.
pub fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The node that a client uses, in a store where any node can serve any request.
///
/// A client stays with one node until a request fails there, and chooses only among the named
/// nodes, as etcdctl does.
pub struct PreferredNode {
    /// The node's index in [`Access::endpoints`], modulo their number.
    pub index: usize,
}

impl PreferredNode {
    /// Sends a request to `via` or the preferred node. Without `via`, tries the next node if
    /// nothing was sent.
    pub fn send<T>(
        &mut self,
        access: &Access,
        via: Option<&Endpoint>,
        mut send: impl FnMut(&Endpoint) -> Result<T, Error>,
    ) -> Result<T, Error> {
        if let Some(node) = via {
            return send(node);
        }

        let mut last_error = Error::NoNodes;
        for node in access.endpoints_from(self.index) {
            if !node.is_named {
                self.index += 1;
                continue;
            }
            let error = match send(&node) {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };

            // The next request avoids this node. This request moves on only if it was not sent.
            self.index += 1;
            if error.code() != ErrorCode::NoAnswer {
                return Err(error);
            }
            last_error = error;
        }

        let has_unnamed = access.endpoints().iter().any(|node| !node.is_named);
        if last_error.code() == ErrorCode::NoAnswer && has_unnamed {
            let hint = "start it, or list more members with `--connect etcd://HOST:PORT,...`";
            return Err(with_hint(&last_error, hint));
        }
        Err(last_error)
    }
}

/// Returns E147 for a transaction, which only kvsim's own nodes run.
pub fn no_transactions() -> Error {
    unsupported(
        "kvsim does not support transactions on this store",
        "run `kvsim --engine kvsim`, or `kvsim` for a simulated cluster",
    )
}

/// Returns [`NodeView::groups`] for a store with one leader: a single group of all `members`, or no
/// group without a leader.
pub fn one_group(leader: Option<&String>, members: &[Endpoint]) -> Vec<Vec<String>> {
    let Some(leader) = leader else { return Vec::new() };
    let mut names: Vec<String> = members.iter().map(|member| member.name.clone()).collect();
    // `false` sorts first, so the leader precedes the others.
    names.sort_by_key(|name| (name != leader, name.clone()));
    vec![names]
}

/// The timeout for one administrative step.
pub const ADMIN_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum time to wait for a cluster. With default settings, a Valkey failover takes about
/// 20 s.
pub const MAX_WAIT: Duration = Duration::from_secs(60);
const RETRY_DELAY: std::time::Duration = std::time::Duration::from_millis(100);

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the nodes that two requests were sent to, if `a` fails as `failure` says.
    fn asked(failure: fn(&Endpoint) -> Error) -> String {
        let access = Access::new(Duration::SECOND);
        let advertised = Endpoint { is_named: false, ..Endpoint::named("x", "x") };
        *locked(&access.endpoints) =
            vec![Endpoint::named("a", "a"), advertised, Endpoint::named("b", "b")];
        let mut preferred = PreferredNode { index: 0 };
        let mut asked = String::new();
        for _ in 0..2 {
            let _ = preferred.send(&access, None, |node| {
                asked += &node.name;
                if node.name == "a" { Err(failure(node)) } else { Ok(()) }
            });
            asked += ";";
        }
        asked
    }

    #[test]
    fn only_unsent_request_goes_to_next_node() {
        assert_eq!(asked(|node| unreachable(node, "down")), "ab;b;");
        assert_eq!(asked(|node| unconfirmed(node, "late", true)), "a;b;");
    }
}
