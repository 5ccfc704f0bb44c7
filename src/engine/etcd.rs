//! etcd, through its JSON gateway.
//!
//! Every member holds every key, and every write goes through Raft to a majority of the voters,
//! among which a *learner* does not count. A read at level one is *serializable*: the node answers
//! from its own copy. A read at quorum is *linearizable*.
//!
//! A TTL is a lease, with a resolution of one second. Only the keys of one batch share leases.
//!
//! Requests go to *named* members: those that the user's URL lists, or that kvsim has started. The
//! address that another member advertises may reach a different server from this machine. Such a
//! member is used only with `--via`, after its identity is verified.

mod batch;
mod call;
mod failure;
mod gateway;
mod members;
mod metrics;
mod reply;
mod room;
mod snapshot;

use std::io;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use self::call::{Bytes, Call, Compare, Delete, Id, Number, Put, Range, Step};
use self::gateway::Gateway;
pub use self::gateway::LIST_HTTP_PORTS;
use self::reply::{Body, Ignored, KeyResult, Lease, Member, MemberList, Reply, version_of};
pub use self::room::FOOTPRINT;
use self::snapshot::Snapshot;
use kvsim_core::types::{Duration, Entry, KeyChange, Level, Levels, Time};
use kvsim_sim::api::{Error, ErrorCode, KeyAction, OpReport, Scanned};

use super::adapter::{
    ADMIN_TIMEOUT, Access, Answer, BatchResults, Client, Endpoint, Engine, Launch, NodeView,
    PreferredNode, Request, Retry, Scan, Site, error, no_transactions, unsupported,
};

pub struct Etcd;

impl Engine for Etcd {
    fn default_levels(&self) -> Levels {
        Levels { read: Level::Quorum, write: Level::Quorum }
    }

    fn check(&self, request: &Request) -> Result<(), Error> {
        if ![Level::One, Level::Quorum].contains(&request.level) {
            let message = format!("etcd has no consistency level `{}`", request.level.name());
            return Err(unsupported(message, "use `quorum`, or `one` for a serializable read"));
        }
        Ok(())
    }

    fn client(&self, access: Arc<Access>, number: usize) -> Box<dyn Client> {
        let preferred = PreferredNode { index: number };
        Box::new(EtcdClient {
            gateway: Gateway::new(access),
            preferred,
            snapshot: Snapshot::Off,
            lacks_ttls: false,
        })
    }

    fn size(&self, nodes: Option<usize>, replicas: Option<usize>) -> Result<(usize, usize), Error> {
        let nodes = nodes.or(replicas).unwrap_or(3);
        if replicas.is_some_and(|replicas| replicas != nodes) {
            return Err(error(
                ErrorCode::Usage,
                "etcd stores every key on every node",
                "omit `--replicas`",
            ));
        }
        Ok((nodes, nodes))
    }

    fn prepare(
        &self,
        Launch { node, members, is_joining, settings, .. }: &Launch,
    ) -> io::Result<Command> {
        let cluster: Vec<String> =
            members.iter().map(|site| format!("{}={}", site.name, peer_url(site))).collect();
        let mut command = Command::new("etcd");
        // etcd also reads flags from `ETCD_*` variables, which may point at the user's own cluster
        // or WAL directory. Keep only the variable that etcd 3.4 needs on ARM.
        for (name, _) in std::env::vars_os() {
            let Some(name) = name.to_str() else { continue };
            if name.starts_with("ETCD_") && name != "ETCD_UNSUPPORTED_ARCH" {
                command.env_remove(name);
            }
        }

        command.args(["--name", &node.name, "--data-dir", "data"]);
        command.args(["--listen-client-urls", &url(node.client.own)]);
        command.args(["--advertise-client-urls", &url(node.client.advertised)]);
        command.args(["--listen-peer-urls", &url(node.peer.own)]);
        command.args(["--initial-advertise-peer-urls", &peer_url(node)]);
        command.args(["--initial-cluster", &cluster.join(",")]);
        command.args(["--initial-cluster-state", if *is_joining { "existing" } else { "new" }]);
        command.args(settings.iter().map(|(name, value)| format!("--{name}={value}")));
        Ok(command)
    }

    fn how_to_install(&self) -> &'static str {
        "install it with `sudo apt install etcd-server` or `brew install etcd`"
    }

    /// A member sends this header to its peers, so a proxy can tell whose connection to cut. Health
    /// probes lack the header and so cross partitions, but Raft does not use them.
    fn marks(&self, node: &Site) -> Vec<String> {
        vec![format!("X-Peerurls: {}\r\n", peer_url(node))]
    }

    /// A learner does not vote, so the cluster keeps its quorum while the new node copies the keys.
    fn before_join(&self, node: &Site, members: &[Site], retry: &Retry) -> Result<(), Error> {
        change_member(node, members, retry, |member| match member {
            None => Some(Call::AddMember { peer_urls: [peer_url(node)], is_learner: true }),
            Some(_) => None,
        })
    }

    fn after_join(&self, node: &Site, members: &[Site], retry: &Retry) -> Result<(), Error> {
        change_member(node, members, retry, |member| match member {
            Some(member) if member.is_learner => Some(Call::PromoteMember(member.id())),
            _ => None,
        })
    }

    fn remove(
        &self,
        node: &Site,
        _is_down: bool,
        others: &[Site],
        retry: &Retry,
    ) -> Result<(), Error> {
        change_member(node, others, retry, |member| {
            member.map(|member| Call::RemoveMember(member.id()))
        })
    }
}

/// Changes the membership of `node`, through the first of the `others`. `next` gets the node's
/// entry in the member list, if any, and returns the call to send, or `None` if the change is made.
///
/// Retries, because etcd rejects a change until its members have been connected for five seconds,
/// or while a learner lags.
fn change_member(
    node: &Site,
    others: &[Site],
    retry: &Retry,
    next: impl Fn(Option<&Member>) -> Option<Call<'static>>,
) -> Result<(), Error> {
    let mut gateway = Gateway::new(Arc::new(Access::new(ADMIN_TIMEOUT)));
    let contact = others.first().ok_or(Error::NoNodes)?.endpoint();
    retry.until(|| {
        let list: MemberList = gateway.post(&contact, &Call::ListMembers {})?.body;
        let url = peer_url(node);
        let member = list.members.iter().find(|member| member.peer_urls.first() == Some(&url));
        let Some(call) = next(member) else { return Ok(()) };
        gateway.post::<Ignored>(&contact, &call).map(drop)
    })
}

fn peer_url(node: &Site) -> String {
    url(node.peer.advertised)
}

fn url(port: u16) -> String {
    format!("http://127.0.0.1:{port}")
}

struct EtcdClient {
    gateway: Gateway,
    preferred: PreferredNode,
    snapshot: Snapshot,
    /// True once the running `dump` has found that etcd cannot tell TTLs.
    lacks_ttls: bool,
}

/// What is left of a lease.
#[derive(Clone, Copy)]
enum Ttl {
    Left(Duration),
    Expired,
    Unknown,
}

impl EtcdClient {
    /// Executes a request. A put with a TTL first gets a lease of its own.
    fn answer(&mut self, request: &Request) -> Result<Answer, Error> {
        self.prove(request.via.as_ref(), request.is_write())?;
        let Some(seconds) = lease_seconds(request) else { return self.run(request, NO_LEASE) };
        let (lease, _) = self.send::<Lease>(request, &Call::GrantLease { seconds })?;
        let lease = lease.body.id();
        let result = self.run(request, lease.id);

        // Revoking deletes the lease's key, so it must be certain that nothing was written.
        let is_unused = match &result {
            Ok(answer) => request.only_if_absent && answer.existed,
            Err(error) => !error.is_indeterminate(),
        };
        if is_unused {
            // If this fails, the lease expires anyway.
            let _ = self.send::<Ignored>(request, &Call::RevokeLease(lease));
        }
        result
    }

    /// Sends a `call` for a request. Returns etcd's reply, and an [`Answer`] for the caller to
    /// complete: it has only the replicas, the quorum size and the member that replied.
    fn send<T: Body>(
        &mut self,
        request: &Request,
        call: &Call,
    ) -> Result<(Reply<T>, Answer), Error> {
        let access = Arc::clone(&self.gateway.access);
        let (name, reply) = self.preferred.send(&access, request.via.as_ref(), |node| {
            request.note_node(node);
            Ok((node.name.clone(), self.gateway.post(node, call)?))
        })?;
        let replicas: Vec<String> =
            access.endpoints().into_iter().map(|endpoint| endpoint.name).collect();
        let needed = Level::Quorum.need(access.replicas.load(Ordering::Relaxed).max(1));
        Ok((reply, Answer { needed, acks: vec![name], replicas, ..Answer::default() }))
    }

    /// Sends a request that writes no key to the preferred member.
    fn post<T: Body>(&mut self, call: &Call) -> Result<T, Error> {
        Ok(self.post_via(None, call)?.body)
    }

    /// Like [`EtcdClient::post`], to `via` if given, and with the header of the reply.
    fn post_via<T: Body>(
        &mut self,
        via: Option<&Endpoint>,
        call: &Call,
    ) -> Result<Reply<T>, Error> {
        let access = Arc::clone(&self.gateway.access);
        self.preferred.send(&access, via, |node| self.gateway.post(node, call))
    }

    /// Executes a request, attaching any written value to `lease`.
    fn run(&mut self, request: &Request, lease: Number) -> Result<Answer, Error> {
        let key = Bytes(request.key.bytes());
        let is_serializable = !request.is_write() && request.level == Level::One;
        let put = |value| Put { key, value: Bytes(value), lease, ignore_lease: false };
        let write = match request.action {
            KeyAction::Get => None,
            KeyAction::Change(change) => return self.change(request, change, lease),
            KeyAction::Transaction(_) => return Err(no_transactions()),
            KeyAction::Delete => Some(Call::Delete(Delete { key })),
            KeyAction::Put(value) if request.only_if_absent => Some(Call::Transaction {
                compare: vec![Compare::is_absent(key)],
                success: vec![Step::Put(put(value))],
            }),
            KeyAction::Put(value) => Some(Call::Put(put(value))),
        };

        let (reply, answer) = match write {
            Some(call) => self.send(request, &call)?,
            None => self.at_snapshot(|client, revision| {
                let range =
                    Range { key, revision, serializable: is_serializable, ..Range::default() };
                client.send(request, &Call::Range(range))
            })?,
        };
        let result: KeyResult = reply.body;
        let (value, version) = result.found().unzip();
        // `existed` is meaningful only for a put-if-absent or a delete.
        let existed = if request.only_if_absent { !result.succeeded } else { result.deleted > 0 };
        let needed = if is_serializable { 1 } else { answer.needed };
        let answer = Answer { value, version, existed, needed, ..answer };

        let lease = result.lease();
        if request.reads_ttl && lease != NO_LEASE {
            Ok(with_ttl(answer, self.lease_ttl(request, lease)?))
        } else {
            Ok(answer)
        }
    }

    /// Only the leader knows a lease's TTL. A `dump` at level one goes on without.
    fn lease_ttl(&mut self, request: &Request, lease: Number) -> Result<Ttl, Error> {
        if self.lacks_ttls {
            return Ok(Ttl::Unknown);
        }
        let is_optional = self.snapshot != Snapshot::Off && request.level == Level::One;
        let lease = match self.send::<Lease>(request, &Call::ReadLease(Id { id: lease })) {
            Ok((reply, _)) => reply.body,
            Err(error) if is_optional && error.code() == ErrorCode::Timeout => {
                self.lacks_ttls = true;
                return Ok(Ttl::Unknown);
            }
            Err(error) => return Err(error),
        };
        let Ok(seconds) = u64::try_from(lease.ttl) else { return Ok(Ttl::Expired) };
        // etcd drops the fraction of a second.
        Ok(Ttl::Left(Duration::from_secs(seconds + 1)))
    }

    /// Runs a read-modify-write as a compare-and-swap on the key's revision, retrying on conflict.
    fn change(
        &mut self,
        request: &Request,
        change: &KeyChange,
        lease: Number,
    ) -> Result<Answer, Error> {
        let key = Bytes(request.key.bytes());
        for _ in 0..MAX_ATTEMPTS {
            // Read the key, and apply the change on the client.
            let (read, _) =
                self.send::<KeyResult>(request, &Call::Range(Range { key, ..Range::default() }))?;
            let old =
                read.body.found().map(|(value, version)| Entry::new(Some(value), version, None));
            let applied = change.apply(old.as_ref(), Time(0), None);
            let (value, _expires) =
                applied.map_err(|reason| Error::unchanged(request.key, reason))?;

            // Write only if the key has not changed since the read. A version's time is the key's
            // revision (see `version_of`), and an absent key has revision 0.
            let mod_revision = match &old {
                Some(old) => Number(old.version.time.0.into()),
                None => Number(0),
            };
            let keeps_lease = old.is_some() && change.keeps_ttl();
            let compare = vec![Compare::Modified { key, mod_revision }];
            let success = vec![Step::write(key, value.as_deref(), lease, keeps_lease)];
            let (reply, answer) =
                self.send::<KeyResult>(request, &Call::Transaction { compare, success })?;
            if reply.body.succeeded {
                let version = Some(version_of(reply.header.revision));
                return Ok(Answer { existed: old.is_some(), value, version, ..answer });
            }
        }
        Err(Error::Contended { may_have_written: false })
    }
}

/// Adds the [TTL of its lease](EtcdClient::lease_ttl) to a get's response.
fn with_ttl(answer: Answer, ttl: Ttl) -> Answer {
    match ttl {
        Ttl::Left(ttl) => Answer { ttl: Some(ttl), ..answer },
        // The lease expired after the get, deleting the value.
        Ttl::Expired => Answer { value: None, version: None, ..answer },
        Ttl::Unknown => answer,
    }
}

/// Returns the length of the lease that a put needs. It is rounded up, because a lock must not
/// expire early.
fn lease_seconds(put: &Request) -> Option<u64> {
    put.ttl.map(|ttl| ttl.as_micros().div_ceil(Duration::SECOND.as_micros()))
}

impl Client for EtcdClient {
    fn call(&mut self, request: &Request) -> Result<OpReport, Error> {
        Ok(self.answer(request)?.into_report(request))
    }

    /// etcd's default limit is 128 operations per transaction.
    fn max_batch(&self) -> usize {
        100
    }

    fn call_batch(&mut self, requests: &[Request]) -> BatchResults {
        batch::call(self, requests)
    }

    fn scan(&mut self, Scan { prefix, level, via }: &Scan) -> Result<Scanned<Vec<Vec<u8>>>, Error> {
        let is_write = false;
        self.prove(via.as_ref(), is_write)?;
        let serializable = *level == Level::One;
        let (mut from, end) = match prefix.as_bytes() {
            // The keys that begin with `ab` lie in the range `ab..ac`.
            [start @ .., last] => (prefix.as_bytes().to_vec(), [start, &[last + 1]].concat()),
            // A range from `\0` to `\0` covers all keys.
            [] => (vec![0], vec![0]),
        };

        let mut found = Vec::new();
        loop {
            let Reply::<KeyResult> { header, body: page } =
                self.at_snapshot(|client, revision| {
                    let keys =
                        Range { key: Bytes(&from), range_end: Bytes(&end), ..Range::default() };
                    let range =
                        Range { keys_only: true, limit: PAGE, revision, serializable, ..keys };
                    client.post_via(via.as_ref(), &Call::Range(range))
                })?;
            if self.snapshot == Snapshot::Armed {
                self.snapshot = Snapshot::At(header.revision);
            }
            let before = found.len();
            found.extend(page.kvs.into_iter().map(|item| item.key));
            match found[before..].last() {
                // The next page starts at the smallest key after `last`.
                Some(last) if page.more => from = [last, &[0][..]].concat(),
                _ => return Ok(Scanned::complete(found)),
            }
        }
    }

    fn set_dumping(&mut self, is_on: bool) {
        self.snapshot = if is_on { Snapshot::Armed } else { Snapshot::Off };
        self.lacks_ttls = false;
    }

    fn dump_doubt(&mut self, _level: Level) -> Option<String> {
        if self.lacks_ttls {
            return Some("etcd had no leader to tell the TTLs, so its keys lack theirs".into());
        }
        if self.snapshot != Snapshot::Lost {
            return None;
        }
        Some("etcd compacted its first revision while it ran, so it has keys of later ones".into())
    }

    fn renew_members(&mut self) {
        if let Ok(Some(listing)) = self.list_members(None) {
            self.gateway.access.set_members(listing.endpoints);
        }
    }

    fn view(&mut self, node: &Endpoint) -> Result<NodeView, Error> {
        self.ask_for_view(node)
    }
}

/// The maximum number of compare-and-swap attempts.
const MAX_ATTEMPTS: usize = 100;
const NO_LEASE: Number = Number(0);
/// The number of keys in one page of a scan.
const PAGE: u64 = 1_000;
