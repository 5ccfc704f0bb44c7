//! etcd, through its JSON gateway.
//!
//! Every member holds every key, and every write goes through Raft to a majority. A read at level
//! one is *serializable*: the node answers from its own copy. A read at quorum is *linearizable*.
//!
//! A TTL is a lease, with a resolution of one second. Only the keys of one batch share leases.
//!
//! Keys are sent to the members in the URL. Other members are used only with `--via`, after
//! verifying their identity.
//!
//! The gateway writes 64-bit numbers as strings, and omits fields that are zero or false.

mod batch;
mod call;
mod gateway;
mod room;

use std::io;
use std::process::Command;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::Value as Json;

use self::call::{Bytes, Call, Compare, Delete, Id, Number, Put, Range, Step};
use self::gateway::{Gateway, member_id};
pub use self::room::FOOTPRINT;
use kvsim_core::types::{Duration, Entry, Found, KeyChange, Level, Levels, Time, Version};
use kvsim_sim::api::{Error, ErrorCode, KeyAction, OpReport, Role, Scanned};

use super::adapter::{
    ADMIN_TIMEOUT, Access, Answer, BatchResults, Client, Endpoint, Engine, Launch, NodeView,
    PreferredNode, Request, Retry, Site, error, no_transactions, one_group, unproven, unsupported,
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

    /// etcd's default limit is 128 operations per transaction.
    fn max_batch(&self) -> usize {
        100
    }

    fn client(&self, access: Arc<Access>, number: usize) -> Box<dyn Client> {
        Box::new(EtcdClient { gateway: Gateway::new(access), preferred: PreferredNode(number) })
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
        let is_flag = |name: &str| name.starts_with("ETCD_") && name != "ETCD_UNSUPPORTED_ARCH";
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_str().is_some_and(is_flag))
        {
            command.env_remove(name);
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

    /// Health probes lack this header and so cross partitions. Raft does not use them.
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
        change_member(node, members, retry, |member| {
            member
                .filter(|member| member["isLearner"] == true)
                .map(|member| Call::PromoteMember(id_of(member)))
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
            member.map(|member| Call::RemoveMember(id_of(member)))
        })
    }
}

/// Sends the call that `next` derives from `node`'s member entry, until it succeeds or none is
/// needed.
///
/// etcd rejects a change until its members have been connected for five seconds, or while a learner
/// lags.
fn change_member(
    node: &Site,
    others: &[Site],
    retry: &Retry,
    next: impl Fn(Option<&Json>) -> Option<Call<'static>>,
) -> Result<(), Error> {
    let mut gateway = Gateway::new(Arc::new(Access::new(ADMIN_TIMEOUT)));
    let contact = others.first().ok_or(Error::NoNodes)?.endpoint();
    retry.until(|| {
        let list = gateway.post(&contact, &Call::ListMembers {})?;
        let member =
            items(&list["members"]).iter().find(|member| member["peerURLs"][0] == peer_url(node));
        let Some(call) = next(member) else { return Ok(()) };
        gateway.post(&contact, &call).map(drop)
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
}

impl EtcdClient {
    /// Sends a `call` for a request. Returns the reply, and an answer that only names the nodes.
    fn send(&mut self, request: &Request, call: &Call) -> Result<(Json, Answer), Error> {
        let access = Arc::clone(&self.gateway.access);
        let (node, reply) = self.preferred.send(&access, request.via.as_ref(), |node| {
            request.note_node(node);
            Ok((node.name.clone(), self.gateway.post(node, call)?))
        })?;
        let replicas: Vec<String> =
            access.endpoints().into_iter().map(|endpoint| endpoint.name).collect();
        let needed = Level::Quorum.need(replicas.len());
        Ok((reply, Answer { needed, acks: vec![node], replicas, ..Answer::default() }))
    }

    /// Checks that an unnamed `via` node sees a lease which a named member has just granted.
    ///
    /// Ids are not enough: etcd derives them from the peer URLs, so identically configured clusters
    /// share them.
    fn prove_via(&mut self, request: &Request) -> Result<(), Error> {
        let Some(node) = request.via.as_ref().filter(|node| !node.is_named) else { return Ok(()) };
        let lease = id_of(&self.post(&Call::GrantLease { seconds: PROOF_SECONDS })?);
        let seen = self.gateway.post(node, &Call::ReadLease(lease));
        // If this fails, the lease expires anyway.
        let _ = self.post(&Call::RevokeLease(lease));
        match seen {
            Ok(seen) if number(&seen["grantedTTL"]) == PROOF_SECONDS => Ok(()),
            Err(error) if error.code() == ErrorCode::NoAnswer => Err(error),
            _ => Err(unproven(node)),
        }
    }

    /// Sends a request that writes no key to the preferred member.
    fn post(&mut self, call: &Call) -> Result<Json, Error> {
        let access = Arc::clone(&self.gateway.access);
        self.preferred.send(&access, None, |node| self.gateway.post(node, call))
    }

    /// Executes a request, attaching any written value to `lease`.
    fn run(&mut self, request: &Request, lease: Number) -> Result<Answer, Error> {
        let key = Bytes(request.key.bytes());
        let is_serializable = !request.is_write() && request.level == Level::One;
        let put = |value| Put { key, value: Bytes(value), lease, ignore_lease: false };
        let call = match request.action {
            KeyAction::Get => {
                Call::Range(Range { key, serializable: is_serializable, ..Range::default() })
            }
            KeyAction::Change(change) => return self.change(request, change, lease),
            KeyAction::Transaction(_) => return Err(no_transactions()),
            KeyAction::Delete => Call::Delete(Delete { key }),
            KeyAction::Put(value) if request.only_if_absent => Call::Transaction {
                compare: vec![Compare::is_absent(key)],
                success: vec![Step::Put(put(value))],
            },
            KeyAction::Put(value) => Call::Put(put(value)),
        };

        let (reply, answer) = self.send(request, &call)?;
        let (value, version) = found_in(&reply).unzip();
        let answer = Answer {
            value,
            version,
            existed: if request.only_if_absent {
                reply["succeeded"] != true
            } else {
                number(&reply["deleted"]) > 0
            },
            needed: if is_serializable { 1 } else { answer.needed },
            ..answer
        };
        let lease = wide_number(&reply["kvs"][0]["lease"]);
        if request.reads_ttl && lease != NO_LEASE {
            Ok(with_ttl(answer, self.lease_ttl(request, lease)?))
        } else {
            Ok(answer)
        }
    }

    /// Returns the remaining TTL of `lease`, or `None` if it has expired.
    fn lease_ttl(&mut self, request: &Request, lease: Number) -> Result<Option<Duration>, Error> {
        let (reply, _) = self.send(request, &Call::ReadLease(Id { id: lease }))?;
        if reply["TTL"].as_str().is_some_and(|seconds| seconds.starts_with('-')) {
            return Ok(None);
        }
        // etcd drops the fraction of a second.
        Ok(Some(Duration::from_secs(number(&reply["TTL"]).saturating_add(1))))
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
            let (read, _) = self.send(request, &Call::Range(Range { key, ..Range::default() }))?;
            let old =
                found_in(&read).map(|(value, version)| Entry::new(Some(value), version, None));
            let applied = change.apply(old.as_ref(), Time(0), None);
            let (value, _) = applied.map_err(|reason| Error::unchanged(request.key, reason))?;

            let mod_revision = Number(old.as_ref().map_or(0, |old| old.version.time.0.into()));
            let keeps_lease = old.is_some() && matches!(change, KeyChange::Increment(_));
            let compare = vec![Compare::Modified { key, mod_revision }];
            let success = vec![Step::write(key, value.as_deref(), lease, keeps_lease)];
            let (reply, answer) = self.send(request, &Call::Transaction { compare, success })?;
            if reply["succeeded"] == true {
                let version = Some(version_of(&reply["header"]["revision"]));
                return Ok(Answer { existed: old.is_some(), value, version, ..answer });
            }
        }
        Err(Error::Contended { may_have_written: false })
    }
}

/// Adds the [TTL of its lease](EtcdClient::lease_ttl) to a get's response.
fn with_ttl(answer: Answer, ttl: Option<Duration>) -> Answer {
    match ttl {
        Some(_) => Answer { ttl, ..answer },
        // The lease expired after the get, deleting the value.
        None => Answer { value: None, version: None, ..answer },
    }
}

/// Returns the length of the lease that a put needs. It is rounded up, because a lock must not
/// expire early.
fn lease_seconds(put: &Request) -> Option<u64> {
    put.ttl.map(|ttl| ttl.as_micros().div_ceil(Duration::SECOND.as_micros()))
}

/// Returns the first value in the reply to a range, with its version.
fn found_in(reply: &Json) -> Found {
    items(&reply["kvs"])
        .first()
        .map(|item| (decoded(&item["value"]).into(), version_of(&item["mod_revision"])))
}

/// Converts a revision to a version: 7 becomes `7.0.0`.
fn version_of(revision: &Json) -> Version {
    Version { time: Time(number(revision)), ..Version::ZERO }
}

impl EtcdClient {
    fn answer(&mut self, request: &Request) -> Result<Answer, Error> {
        self.prove_via(request)?;
        let Some(seconds) = lease_seconds(request) else { return self.run(request, NO_LEASE) };
        let (lease, _) = self.send(request, &Call::GrantLease { seconds })?;
        let lease = id_of(&lease);
        let result = self.run(request, lease.id);

        // Revoking deletes the lease's key, so it must be certain that nothing was written.
        let is_unused = match &result {
            Ok(answer) => request.only_if_absent && answer.existed,
            Err(error) => !error.is_indeterminate(),
        };
        if is_unused {
            // If this fails, the lease expires anyway.
            let _ = self.send(request, &Call::RevokeLease(lease));
        }
        result
    }
}

impl Client for EtcdClient {
    fn call(&mut self, request: &Request) -> Result<OpReport, Error> {
        Ok(self.answer(request)?.into_report(request))
    }

    fn call_batch(&mut self, requests: &[Request]) -> BatchResults {
        batch::call(self, requests)
    }

    fn scan(&mut self, prefix: &str) -> Result<Scanned<Vec<Vec<u8>>>, Error> {
        // A range from `\0` to `\0` covers all keys.
        let (mut from, end) = match prefix.as_bytes() {
            [start @ .., last] => (prefix.as_bytes().to_vec(), [start, &[last + 1]].concat()),
            [] => (vec![0], vec![0]),
        };
        let mut found = Vec::new();
        loop {
            let keys = Range { key: Bytes(&from), range_end: Bytes(&end), ..Range::default() };
            let page = self.post(&Call::Range(Range { keys_only: true, limit: PAGE, ..keys }))?;
            let before = found.len();
            found.extend(items(&page["kvs"]).iter().map(|item| decoded(&item["key"])));
            match found[before..].last() {
                Some(last) if page["more"] == true => from = [last, &[0][..]].concat(),
                _ => return Ok(Scanned { found, skipped: Vec::new() }),
            }
        }
    }

    fn view(&mut self, node: &Endpoint) -> Result<NodeView, Error> {
        let status = self.gateway.post_if_allowed(node, &Call::Status {})?;
        // Any user may send an empty transaction, which distinguishes a missing permission from a
        // wrong password.
        let own = status.clone().map_or_else(|| self.gateway.post(node, &Call::IDENTIFY), Ok)?;
        let list = self.gateway.post_if_allowed(node, &Call::ListMembers {})?.unwrap_or_default();
        let all = Bytes(&[0]);
        let count = Range {
            key: all,
            range_end: all,
            count_only: true,
            serializable: true,
            ..Range::default()
        };
        let count = self.gateway.post_if_allowed(node, &Call::Range(count))?;

        let header = &own["header"];
        let itself = Endpoint { id: Some(member_id(header, &header["member_id"])), ..node.clone() };
        let endpoint = |member: &Json| {
            let name = member["name"].as_str()?.to_owned();
            if member["ID"] == header["member_id"] {
                return Some(Endpoint { name, ..itself.clone() });
            }
            let mut urls = items(&member["clientURLs"]).iter().filter_map(Json::as_str);
            let address = urls.find_map(|url| url.strip_prefix(self.gateway.scheme()))?.to_owned();
            Some(Endpoint {
                name,
                address,
                id: Some(member_id(header, &member["ID"])),
                is_named: false,
            })
        };
        let listed = items(&list["members"]);
        let mut members: Vec<Endpoint> = listed.iter().filter_map(endpoint).collect();
        if members.iter().all(|member| member.id != itself.id) {
            members.push(itself);
        }
        let leader_id = status.as_ref().map(|status| &status["leader"]);
        let leader = listed.iter().find(|member| Some(&member["ID"]) == leader_id);
        let leader = leader.and_then(|member| member["name"].as_str()).map(str::to_owned);

        let groups = one_group(leader.as_ref(), &members);
        let names = || members.iter().map(|member| member.name.clone()).collect();
        let replicas: Vec<String> = groups.first().cloned().unwrap_or_else(names);
        Ok(NodeView {
            version: status
                .as_ref()
                .and_then(|status| status["version"].as_str())
                .map(str::to_owned),
            role: leader_id
                .map(|id| if *id == header["member_id"] { Role::Leader } else { Role::Follower }),
            keys: count.map(|count| number(&count["count"])),
            bytes: status.as_ref().map(|status| number(&status["dbSize"])),
            is_ready: leader.is_some(),
            outage: None,
            members,
            suspected: Vec::new(),
            leader,
            groups,
            placement: Box::new(move |_| replicas.clone()),
        })
    }
}

/// Returns the id of a lease or a member.
fn id_of(object: &Json) -> Id {
    Id { id: wide_number(&object["ID"]) }
}

fn wide_number(field: &Json) -> Number {
    Number(field.as_str().and_then(|text| text.parse().ok()).unwrap_or(0))
}

fn decoded(field: &Json) -> Vec<u8> {
    field.as_str().and_then(|text| BASE64_STANDARD.decode(text).ok()).unwrap_or_default()
}

fn number(field: &Json) -> u64 {
    field.as_str().and_then(|text| text.parse().ok()).unwrap_or(0)
}

fn items(field: &Json) -> &[Json] {
    field.as_array().map_or(&[], Vec::as_slice)
}

/// The maximum number of compare-and-swap attempts.
const MAX_ATTEMPTS: usize = 100;
const NO_LEASE: Number = Number(0);
/// The TTL of the lease that verifies a member. It matters only if the lease is not revoked.
const PROOF_SECONDS: u64 = 60;
/// The number of keys in one page of a scan.
const PAGE: u64 = 1_000;
