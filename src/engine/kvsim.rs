//! Processes of `kvsim node`, through their HTTP interface.
//!
//! Unlike `kvsim client`, this client never sends a write to a second node, so its history shows every write.

use std::process::Command;
use std::sync::Arc;
use std::time::Duration;
use std::{env, io};

use serde::de::DeserializeOwned;
use ureq::Agent;

use super::adapter::{
    Access, Answer, Client, Endpoint, Engine, Launch, MAX_WAIT, NodeView, PreferredNode, Request, Retry, Role, Site,
    no_response, no_transactions, one_group, refused,
};
use crate::api::{Backend, ClusterSettings, Error, KeyAction, KeyChange, MemberState, NodeState, Scanned};
use crate::remote::messages::{MembersPage, Quorum, StatusPage};
use crate::remote::{
    ClientFlags, LiveClient, NodeAddr, NodeRequest, NodeResponse, RoutingTable, peer_agent, send_change, sender_name,
};
use crate::types::{Key, Level, Levels};

pub struct Kvsim;

impl Engine for Kvsim {
    fn default_levels(&self) -> Levels {
        Levels { read: Level::Quorum, write: Level::Quorum }
    }

    fn client(&self, access: Arc<Access>, number: usize) -> Box<dyn Client> {
        // The node itself waits up to the timeout. The extra quarter lets its answer arrive.
        let agent = peer_agent(access.timeout() * 5 / 4);
        Box::new(KvsimClient { access, agent, preferred: PreferredNode(number) })
    }

    fn size(&self, nodes: Option<usize>, replicas: Option<usize>) -> Result<(usize, usize), Error> {
        Ok((nodes.unwrap_or(3), replicas.unwrap_or(3)))
    }

    fn prepare(&self, Launch { node, members, replicas, settings, .. }: &Launch) -> io::Result<Command> {
        let mut command = Command::new(env::current_exe()?);
        command.args(["node", &node.client.own.to_string(), "--id", &node.name, "--data-dir", "data"]);
        command.args(["--advertise", &node.endpoint().address]);
        match &members[0] {
            first if first.name == node.name => command.args(["--replicas", &replicas.to_string()]),
            first => command.args(["--join", &first.endpoint().address]),
        };
        command.args(settings.iter().map(|(name, value)| format!("--{name}={value}")));
        Ok(command)
    }

    fn how_to_install(&self) -> &'static str {
        "install kvsim again: its own program file is gone"
    }

    fn marks(&self, node: &Site) -> Vec<String> {
        vec![sender_name(&node.endpoint().address)]
    }

    fn remove(&self, node: &Site, is_down: bool, others: &[Site], retry: &Retry) -> Result<(), Error> {
        let agent = peer_agent(Duration::from_micros(MAX_WAIT.0));
        let contact = others[0].endpoint();
        let request = NodeRequest::new("POST", &format!("/members/{}/remove?force={is_down}", node.name));
        // A node can be removed by force only once the others hold it dead.
        retry.until(|| match ring(&agent, &contact)?.member(&node.name) {
            Some(_) => send(&agent, &contact, &request)?.into_success().map(drop),
            None => Ok(()),
        })
    }
}

struct KvsimClient {
    access: Arc<Access>,
    agent: Agent,
    preferred: PreferredNode,
}

impl Client for KvsimClient {
    fn call(&mut self, request: &Request) -> Result<Answer, Error> {
        let timeout = self.access.timeout;
        let mut send = |http: &NodeRequest| {
            self.preferred.send(&self.access, request.via.as_ref(), |node| {
                request.note_node(node);
                let response = send(&self.agent, node, http)?;
                // The next request goes to another node after an error, but not after an answer about the key.
                if response.status < 500 { Ok(response) } else { Err(response.error()) }
            })
        };
        let plain = |method, body| NodeRequest::for_key(method, request.key, body, request.level, timeout, request.ttl);
        let (response, value) = match request.action {
            KeyAction::Get => {
                let response = send(&plain("GET", Vec::new()))?;
                let value = response.found()?.map(|(value, _)| value);
                (response, value)
            }
            KeyAction::Put(value) => (send(&plain("PUT", value.to_vec()))?.into_success()?, None),
            KeyAction::Delete => (send(&plain("DELETE", Vec::new()))?.into_success()?, None),
            KeyAction::Change(change) => send_change(request.key, change, (request.level, timeout, request.ttl), send)?,
            KeyAction::Transaction(_) => return Err(no_transactions()),
        };
        let is_delete =
            matches!(request.action, KeyAction::Delete | KeyAction::Change(KeyChange::Write { value: None, .. }));
        let Quorum { replicas, acks, needed } = response.quorum()?;
        Ok(Answer {
            existed: is_delete && response.existed()?,
            replicas,
            acks,
            needed,
            // A key that was not found has no version.
            version: response.is_success().then(|| response.version()).transpose()?,
            ttl: response.expiry()?.map(|(_, ttl)| ttl),
            value,
        })
    }

    fn scan(&mut self, prefix: &str) -> Result<Scanned<Vec<Vec<u8>>>, Error> {
        let peer = |node: Endpoint| NodeAddr { label: node.name, address: node.address, identity: None };
        let peers = self.access.endpoints().into_iter().map(peer).collect();
        let settings = ClusterSettings { timeout: self.access.timeout, ..ClusterSettings::default() };
        let (mut client, _) = LiveClient::connect(ClientFlags { peers, is_static: false, commands: None }, settings)?;
        let mut scanned = client.scan()?;
        scanned.found.retain(|key| key.starts_with(prefix.as_bytes()));
        Ok(scanned)
    }

    fn view(&mut self, node: &Endpoint) -> Result<NodeView, Error> {
        let status: StatusPage = page(&self.agent, node, "/status")?;
        let ring = ring(&self.agent, node)?;
        let endpoint = |node: NodeAddr| Endpoint::named(&node.label, &node.address);
        let members: Vec<Endpoint> = ring.nodes().into_iter().map(endpoint).collect();
        let gossip: MembersPage = page(&self.agent, node, "/members")?;
        let suspected = gossip.members.into_iter().filter(|member| member.state != MemberState::Up);
        let leader = status.leader;
        Ok(NodeView {
            version: Some(env!("CARGO_PKG_VERSION").to_owned()),
            role: Some(if leader.as_ref() == Some(&node.name) { Role::Leader } else { Role::Follower }),
            keys: Some(status.keys),
            bytes: Some(status.log_bytes),
            is_ready: status.state == NodeState::Up && leader.is_some() && ring.change.is_none(),
            outage: status.state.is_outage().then_some(status.state),
            groups: one_group(leader.as_ref(), &members),
            members,
            suspected: suspected.map(|member| member.node).collect(),
            leader,
            placement: Box::new(move |key: &Key| ring.owners(key).map(|member| member.label.to_string()).collect()),
        })
    }
}

fn ring(agent: &Agent, node: &Endpoint) -> Result<RoutingTable, Error> {
    RoutingTable::read(&page(agent, node, "/ring")?).ok_or_else(|| refused(node, "it has not joined a ring yet"))
}

fn page<T: DeserializeOwned>(agent: &Agent, node: &Endpoint, path: &str) -> Result<T, Error> {
    send(agent, node, &NodeRequest::new("GET", path))?.into_success()?.parse()
}

fn send(agent: &Agent, node: &Endpoint, request: &NodeRequest) -> Result<NodeResponse, Error> {
    let sent = request.send(agent, &node.address, None);
    let mut response = sent.map_err(|failure| no_response(node, &failure, request.method != "GET"))?;
    response.sender.clone_from(&node.name);
    Ok(response)
}
