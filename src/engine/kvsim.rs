//! Processes of `kvsim node`: how to run them, and [`LiveClient`] as their adapter.

use std::process::Command;
use std::sync::Arc;
use std::{env, io};

use kvsim_core::types::{Condition, Duration, Key, KeyChange, Level, Levels, Value, Version};
use kvsim_sim::api::{
    ClusterConfig, Error, ErrorCode, KeyAction, KeyRequest, MemberState, NodeState, OpReport,
    RequestOptions, Role, Scanned, WriteReport,
};
use serde::de::DeserializeOwned;

use super::adapter::{
    Access, BatchResults, Client, Endpoint, Engine, Launch, NodeView, Request, Retry, Scan, Site,
    conflicts_by_gets, one_group, unavailable,
};
use crate::engine::live::messages::{Decision, MembersPage, StatusPage};
use crate::engine::live::{
    ClientSettings, LiveClient, NodeAddr, NodeRequest, RoutingTable, sender_name,
};

pub struct Kvsim;

impl Engine for Kvsim {
    fn default_levels(&self) -> Levels {
        Levels { read: Level::Quorum, write: Level::Quorum }
    }

    fn client(&self, access: Arc<Access>, _number: usize) -> Box<dyn Client> {
        Box::new(client_of_started_nodes(access.timeout))
    }

    fn size(&self, nodes: Option<usize>, replicas: Option<usize>) -> Result<(usize, usize), Error> {
        Ok((nodes.unwrap_or(3), replicas.unwrap_or(3)))
    }

    fn prepare(
        &self,
        Launch { node, members, replicas, settings, .. }: &Launch,
    ) -> io::Result<Command> {
        let mut command = Command::new(env::current_exe()?);
        command.args([
            "node",
            &node.client.own.to_string(),
            "--id",
            &node.name,
            "--data-dir",
            "data",
        ]);
        command.args(["--advertise", &node.endpoint().address]);
        // The first node founds the cluster, and the others join it.
        let founder = &members[0];
        if founder.name == node.name {
            command.args(["--replicas", &replicas.to_string()]);
        } else {
            command.args(["--join", &founder.endpoint().address]);
        }
        command.args(settings.iter().map(|(name, value)| format!("--{name}={value}")));
        Ok(command)
    }

    fn how_to_install(&self) -> &'static str {
        "reinstall kvsim, because its executable is missing"
    }

    /// A founder without other nodes gets no `--join` that would decide for it.
    fn form(&self, nodes: &[Site], _replicas: usize, retry: &Retry) -> Result<(), Error> {
        let Endpoint { name, address, .. } = nodes[0].endpoint();
        let founder = NodeAddr { name, address, identity: None };
        let client = client_of_started_nodes(ClusterConfig::default().timeout);
        retry.until(|| client.decide(&founder, &Decision::Found))
    }

    fn marks(&self, node: &Site) -> Vec<String> {
        vec![sender_name(&node.endpoint().address)]
    }
}

/// Returns a client without a ring. It gets one when the cluster has settled.
fn client_of_started_nodes(timeout: Duration) -> LiveClient {
    LiveClient::new(ClientSettings { peers: Vec::new(), timeout, restart_command: "restart NODE" })
}

impl Client for LiveClient {
    fn call(&mut self, request: &Request) -> Result<OpReport, Error> {
        let result = self.request(request.key, &action(request), &options(request));
        request.sent_to.set(self.take_last_contact());
        with_existed(request, result)
    }

    fn max_batch(&self) -> usize {
        self.batch_size()
    }

    fn call_batch(&mut self, requests: &[Request]) -> BatchResults {
        let to_owned = |request: &Request| KeyRequest {
            key: request.key.clone(),
            action: action(request),
            options: options(request),
        };
        let batch: Vec<_> = requests.iter().map(to_owned).collect();

        let mut results = Vec::new();
        for (request, reply) in requests.iter().zip(self.request_batch(&batch)) {
            match reply {
                Some(reply) => {
                    request.sent_to.set(Some(reply.name));
                    results.push(Some(with_existed(request, reply.result)));
                }
                None => results.push(None),
            }
        }
        results
    }

    fn conflicts(&mut self, node: &Endpoint, rows: &[(Key, Value)]) -> Result<Vec<Key>, Error> {
        let keys: Vec<Key> = rows.iter().map(|(key, _)| key.clone()).collect();
        let mut reads = Vec::new();
        while reads.len() < keys.len() {
            // Only the result is kept, because the values may be large.
            let rest = &rows[reads.len()..];
            let found = self.read_copies(&node.name, &keys[reads.len()..])?;
            reads.extend(found.into_iter().zip(rest).map(|(read, (_, value))| {
                read.map(|read| read.value().is_some_and(|stored| stored != value))
            }));
        }

        let mut conflicts = Vec::new();
        let mut unread = Vec::new();
        for (row @ (key, _), differs) in rows.iter().zip(reads) {
            match differs {
                Some(true) => conflicts.push(key.clone()),
                Some(false) => {}
                None => unread.push(row.clone()),
            }
        }
        conflicts.extend(conflicts_by_gets(self, node, &unread)?);
        Ok(conflicts)
    }

    fn set_dumping(&mut self, is_on: bool) {
        self.watch_dump(is_on);
    }

    fn dump_doubt(&mut self, level: Level) -> Option<String> {
        LiveClient::dump_doubt(self, level)
    }

    fn scan(&mut self, scan: &Scan) -> Result<Scanned<Vec<Vec<u8>>>, Error> {
        let mut scanned = LiveClient::scan(self)?;
        scanned.found.retain(|key| key.starts_with(scan.prefix.as_bytes()));
        Ok(scanned)
    }

    fn own_nodes(&mut self) -> Option<&mut LiveClient> {
        Some(self)
    }

    fn view(&mut self, node: &Endpoint) -> Result<NodeView, Error> {
        let status: StatusPage = page(self, node, "/status")?;
        let ring = if status.is_undecided() { RoutingTable::empty() } else { ring(self, node)? };
        let endpoint = |node: NodeAddr| Endpoint::named(&node.name, &node.address);
        let members: Vec<Endpoint> = ring.nodes().into_iter().map(endpoint).collect();
        let gossip: MembersPage = page(self, node, "/members")?;
        let suspected = gossip.members.into_iter().filter(|member| member.state != MemberState::Up);
        let leader = status.leader;
        let is_leader = leader.as_ref() == Some(&node.name);
        Ok(NodeView {
            version: Some(env!("CARGO_PKG_VERSION").to_owned()),
            role: Some(if is_leader { Role::Leader } else { Role::Follower }),
            keys: Some(status.keys),
            bytes: Some(status.store.log_bytes),
            is_ready: status.state == NodeState::Up && leader.is_some() && ring.change.is_none(),
            outage: if status.state.is_outage() { Some(status.state) } else { None },
            groups: one_group(leader.as_ref(), &members),
            members,
            suspected: suspected.map(|member| member.node).collect(),
            leader,
            placement: Box::new(move |key: &Key| {
                ring.owners(key).map(|member| member.name.to_string()).collect()
            }),
        })
    }
}

fn action(request: &Request) -> KeyAction {
    match request.action {
        KeyAction::Put(value) if request.only_if_absent => {
            let value = Some(value.clone());
            KeyAction::Change(KeyChange::Write { value, condition: Condition::Absent })
        }
        action => action.clone(),
    }
}

/// Reports an `only_if_absent` put as the other stores do: it succeeds, and says whether it has
/// found a value.
fn with_existed(request: &Request, result: Result<OpReport, Error>) -> Result<OpReport, Error> {
    match result {
        Ok(OpReport::Written(report)) if request.only_if_absent => {
            Ok(OpReport::Written(WriteReport { existed: false, ..report }))
        }
        Err(error) if request.only_if_absent && error.code() == ErrorCode::ConditionFailed => {
            let report = WriteReport::new(request.key, Version::ZERO);
            Ok(OpReport::Written(WriteReport { existed: true, ..report }))
        }
        result => result,
    }
}

fn options(request: &Request) -> RequestOptions {
    RequestOptions {
        level: Some(request.level),
        via: request.via.as_ref().map(|node| node.name.clone()),
        ttl: request.ttl.map(Into::into),
        cache: request.cache,
    }
}

/// Returns the ring that `node` has.
pub fn ring(client: &LiveClient, node: &Endpoint) -> Result<RoutingTable, Error> {
    RoutingTable::read(&page(client, node, "/ring")?)
        .ok_or_else(|| unavailable(node, "it has not joined a ring yet"))
}

fn page<T: DeserializeOwned>(client: &LiveClient, node: &Endpoint, path: &str) -> Result<T, Error> {
    client.ask(&node.name, &node.address, NodeRequest::new("GET", path))?.into_success()?.parse()
}
