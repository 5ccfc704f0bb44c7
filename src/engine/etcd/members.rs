//! The members of an etcd cluster: who they are, who leads, and whether an address leads to one.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use kvsim_sim::api::{Error, ErrorCode, Role};

use super::EtcdClient;
use super::call::{Bytes, Call, Range};
use super::gateway::NO_ADDRESS;
use super::metrics::Metrics;
use super::reply::{Header, Ignored, KeyResult, Lease, Member, MemberList, Status};
use crate::engine::adapter::{Endpoint, NodeView, one_group, unproven, with_hint};

/// The members that one of them has listed.
pub struct Listing {
    members: Vec<Member>,
    pub endpoints: Vec<Endpoint>,
}

impl EtcdClient {
    /// Asks `via` or the preferred member for the members, and notes the number of voters. Returns
    /// `None` if the user may not see them.
    pub(super) fn list_members(
        &mut self,
        via: Option<&Endpoint>,
    ) -> Result<Option<Listing>, Error> {
        let access = Arc::clone(&self.gateway.access);
        self.preferred.send(&access, via, |node| {
            let reply = self.gateway.post_if_allowed::<MemberList>(node, &Call::ListMembers {})?;
            Ok(reply.map(|reply| {
                let members = reply.body.members;
                let voters = members.iter().filter(|member| !member.is_learner).count();
                access.replicas.store(voters, Ordering::Relaxed);
                let endpoints = endpoints(&members, node, reply.header, self.gateway.scheme());
                Listing { members, endpoints }
            }))
        })
    }

    /// Implements [`Client::view`](crate::engine::adapter::Client::view).
    pub(super) fn ask_for_view(&mut self, node: &Endpoint) -> Result<NodeView, Error> {
        let (header, status) = match self.gateway.post_if_allowed(node, &Call::Status {})? {
            Some(reply) => (reply.header, Some::<Status>(reply.body)),
            // Any user may send an empty transaction, which distinguishes a missing permission from
            // a wrong password.
            None => match self.gateway.post::<Ignored>(node, &Call::IDENTIFY) {
                Ok(reply) => (reply.header, None),
                Err(error) => (self.header_of_learner(node).ok_or(error)?, None),
            },
        };
        let is_learner = match &status {
            Some(status) => status.is_learner,
            None => self.gateway.metrics(node).is_ok_and(|metrics| metrics.is_learner()),
        };
        // A learner lists no members, so another one is asked in its place.
        let via = if is_learner && self.gateway.access.has_members() { None } else { Some(node) };
        let listed = self.list_members(via)?.map(|listing| listing.members).unwrap_or_default();
        let status = status.or_else(|| self.status_in_metrics(node, header, &listed));

        // A range from `\0` to `\0` covers all keys.
        let all = Bytes(&[0]);
        let range = Range {
            key: all,
            range_end: all,
            count_only: true,
            serializable: true,
            ..Range::default()
        };
        let count = self.gateway.post_if_allowed::<KeyResult>(node, &Call::Range(range))?;

        let members = endpoints(&listed, node, header, self.gateway.scheme());
        let leader_id = status.as_ref().map(|status| status.leader);
        let leader = listed.iter().find(|member| Some(member.id) == leader_id);
        let leader = leader.and_then(|member| member.name.clone());
        let role = match leader_id {
            Some(id) if id == header.member_id => Some(Role::Leader),
            Some(_) if is_learner => Some(Role::Learner),
            Some(_) => Some(Role::Follower),
            None => None,
        };

        // Every member holds every key.
        let groups = one_group(leader.as_ref(), &members);
        let replicas: Vec<String> = match groups.first() {
            Some(group) => group.clone(),
            None => members.iter().map(|member| member.name.clone()).collect(),
        };
        Ok(NodeView {
            role,
            keys: count.map(|reply| reply.body.count),
            bytes: status.as_ref().map(|status| status.db_size),
            version: status.and_then(|status| status.version),
            is_ready: leader.is_some(),
            outage: None,
            members,
            suspected: Vec::new(),
            leader,
            groups,
            placement: Box::new(move |_| replicas.clone()),
        })
    }

    /// A learner answers no transaction, but its metrics have its id.
    fn header_of_learner(&mut self, node: &Endpoint) -> Option<Header> {
        let metrics = self.gateway.metrics(node).ok().filter(Metrics::is_learner)?;
        let header = self.post_via::<Ignored>(None, &Call::IDENTIFY).ok()?.header;
        Some(Header { member_id: metrics.member_id()?, ..header })
    }

    /// Makes up a status from the metrics of `node`, whose replies have `header`. A follower's
    /// metrics do not name its leader, so those of the other members are read too.
    fn status_in_metrics(
        &self,
        node: &Endpoint,
        header: Header,
        listed: &[Member],
    ) -> Option<Status> {
        let metrics = self.gateway.metrics(node).ok()?;
        let db_size = metrics.db_size()?;
        let known = self.gateway.access.endpoints();
        let leads = |member: &&Member| {
            if member.id == header.member_id {
                return metrics.is_leader();
            }
            let id = Some(header.qualified_id(member.id));
            let other = known.iter().find(|other| other.id == id && !metrics.is_leader());
            other.is_some_and(|other| self.gateway.metrics(other).is_ok_and(|it| it.is_leader()))
        };
        let leader = if metrics.has_leader() { listed.iter().find(leads) } else { None };
        let leader = leader.map_or(0, |member| member.id);
        Some(Status { version: metrics.version(), leader, db_size, ..Status::default() })
    }

    /// Verifies that a `via` node which is not named belongs to this cluster. A named member grants
    /// a lease, and the node must see it.
    ///
    /// Ids are not enough: etcd derives them from the peer URLs, so identically configured clusters
    /// share them.
    pub(super) fn prove(&mut self, via: Option<&Endpoint>, is_write: bool) -> Result<(), Error> {
        let Some(node) = via.filter(|node| !node.is_named) else { return Ok(()) };
        let lease = match self.post::<Lease>(&Call::GrantLease { seconds: PROOF_SECONDS }) {
            Ok(lease) => lease.id(),
            Err(error) if error.code() == ErrorCode::NoRoom && !is_write => {
                return self.prove_by_revision(node);
            }
            Err(error) => {
                let context =
                    format!("the proof that {} is a member needs a majority with space", node.name);
                let error = Error::External(error.diagnostic().context(context));
                return Err(with_hint(&error, "list its address in the URL, which needs no proof"));
            }
        };
        let reply = self.gateway.post::<Lease>(node, &Call::ReadLease(lease));
        // If this fails, the lease expires anyway.
        let _ = self.post::<Ignored>(&Call::RevokeLease(lease));
        match reply {
            Ok(reply) if reply.body.granted_ttl == PROOF_SECONDS => Ok(()),
            Err(error) if matches!(error.code(), ErrorCode::NoAnswer | ErrorCode::NodeState) => {
                Err(error)
            }
            _ => Err(unproven(node)),
        }
    }

    /// A full cluster grants no lease, but only deletes still raise its revision. Another cluster
    /// would need the same ids, and the same number of writes and elections in its past.
    fn prove_by_revision(&mut self, node: &Endpoint) -> Result<(), Error> {
        let before = self.post_via::<Ignored>(None, &Call::IDENTIFY)?.header;
        let own = self.gateway.post::<Ignored>(node, &Call::IDENTIFY)?.header;
        let after = self.post_via::<Ignored>(None, &Call::IDENTIFY)?.header;
        let is_in_step = (before.revision..=after.revision).contains(&own.revision)
            && (before.raft_term..=after.raft_term).contains(&own.raft_term);
        if is_in_step { Ok(()) } else { Err(unproven(node)) }
    }
}

/// Returns the `listed` members, with an address under `scheme` if they have one. Always includes
/// `contact`, whose reply had `header`.
fn endpoints(listed: &[Member], contact: &Endpoint, header: Header, scheme: &str) -> Vec<Endpoint> {
    let contact = Endpoint { id: Some(header.qualified_id(header.member_id)), ..contact.clone() };
    let mut members = Vec::new();
    for member in listed {
        let name = member.name.clone().unwrap_or_else(|| format!("{:x}", member.id));
        if member.id == header.member_id {
            members.push(Endpoint { name, ..contact.clone() });
            continue;
        }
        // A member that kvsim cannot talk to still has a quota, so it must be listed.
        let url = member.client_urls.iter().min_by_key(|url| !url.starts_with(scheme));
        let address = url.and_then(|url| url.split_once("://")).map_or(NO_ADDRESS, |url| url.1);
        let id = Some(header.qualified_id(member.id));
        members.push(Endpoint { name, address: address.to_owned(), id, is_named: false });
    }
    if members.iter().all(|member| member.id != contact.id) {
        members.push(contact);
    }
    members
}

/// The TTL of the lease that verifies a member. It matters only if the lease is not revoked.
const PROOF_SECONDS: u64 = 60;
