//! What all clients of a cluster share: the login, and the one list of members that routing,
//! `nodes` and the space quota go by.
//!
//! An advertised address such as `localhost` may reach a different server from this machine. An
//! adapter therefore sends keys only to an [`Endpoint`] that is [*named*](Endpoint::is_named), or
//! whose server is verified as a cluster member.

use std::sync::Mutex;
use std::sync::atomic::AtomicUsize;

use kvsim_core::types::Duration;

use super::locked;

/// A node as clients know it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Endpoint {
    pub name: String,
    /// `HOST:PORT`
    pub address: String,
    /// The server's id, if the cluster reported one.
    pub id: Option<String>,
    /// True if the address is trusted, because it is in the URL or kvsim started the node.
    pub is_named: bool,
}

impl Endpoint {
    /// Creates an endpoint with a trusted address.
    pub(crate) fn named(name: &str, address: &str) -> Endpoint {
        Endpoint { name: name.to_owned(), address: address.to_owned(), id: None, is_named: true }
    }
}

/// The settings that all clients of a cluster share.
pub struct Access {
    /// The nodes. They change when one joins or leaves.
    pub endpoints: Mutex<Vec<Endpoint>>,
    /// The addresses in the URL of a guest. Only a guest learns its nodes from the cluster.
    pub url_addresses: Vec<String>,
    pub timeout: Duration,
    pub user: Option<String>,
    pub password: Option<String>,
    pub uses_tls: bool,
    /// The database number, on Valkey and Redis.
    pub database: u32,
    /// The highest replica count that any client has seen, or 0. Consistency levels use this count,
    /// so that a quorum does not shrink when a replica dies. On etcd it is the number of voters.
    pub replicas: AtomicUsize,
    /// What the user should know about the cluster, in the order in which clients found it out.
    pub notices: Mutex<Vec<String>>,
}

impl Access {
    /// Creates settings with no nodes and no password.
    pub fn new(timeout: Duration) -> Access {
        Access {
            endpoints: Mutex::default(),
            url_addresses: Vec::new(),
            timeout,
            user: None,
            password: None,
            uses_tls: false,
            database: 0,
            replicas: AtomicUsize::new(0),
            notices: Mutex::default(),
        }
    }

    pub fn endpoints(&self) -> Vec<Endpoint> {
        locked(&self.endpoints).clone()
    }

    /// Returns false while the session connects, and has only the addresses of its URL.
    pub fn has_members(&self) -> bool {
        !locked(&self.endpoints).is_empty()
    }

    /// Replaces a guest's nodes by the `members` that the cluster lists, with the named ones first.
    pub fn set_members(&self, mut members: Vec<Endpoint>) {
        if self.url_addresses.is_empty() {
            return;
        }
        let mut known = locked(&self.endpoints);
        for old in known.iter().filter(|old| old.is_named) {
            let is_same = |new: &&mut Endpoint| (&new.id, &new.name) == (&old.id, &old.name);
            if let Some(new) = members.iter_mut().find(is_same) {
                new.clone_from(old);
            }
        }
        // A member that was down or absent at the start may advertise an address of the URL.
        for address in &self.url_addresses {
            if !members.iter().any(|member| member.is_named && member.address == *address)
                && let Some(member) = members.iter_mut().find(|it| it.address == *address)
            {
                member.is_named = true;
            }
        }
        members.sort_by_key(|member| !member.is_named);
        *known = members;
    }

    /// Adds to a guest's nodes the `members` that one node has listed. Removes none, because that
    /// node may be behind.
    pub fn add_members(&self, members: &[Endpoint]) {
        let mut known = locked(&self.endpoints);
        if self.url_addresses.is_empty() || known.is_empty() {
            return;
        }
        for member in members.iter().filter(|member| !member.is_named) {
            match known.iter_mut().find(|node| node.name == member.name) {
                Some(node) if node.is_named => {}
                Some(node) => node.clone_from(member),
                None => known.push(member.clone()),
            }
        }
    }

    /// Tells a guest something, once in the session.
    pub fn notify(&self, notice: String) {
        let mut notices = locked(&self.notices);
        if !self.url_addresses.is_empty() && !notices.contains(&notice) {
            notices.push(notice);
        }
    }

    /// Returns the nodes, rotated to start at index `first`.
    pub fn endpoints_from(&self, first: usize) -> Vec<Endpoint> {
        let mut endpoints = self.endpoints();
        let first = first.checked_rem(endpoints.len()).unwrap_or(0);
        endpoints.rotate_left(first);
        endpoints
    }

    pub fn timeout(&self) -> std::time::Duration {
        self.timeout.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(name: &str, address: &str, is_named: bool) -> Endpoint {
        Endpoint { id: Some(name.to_owned()), is_named, ..Endpoint::named(name, address) }
    }

    fn guest(url: &[&str], members: Vec<Endpoint>) -> Access {
        let url_addresses = url.iter().map(|address| (*address).to_owned()).collect();
        let access = Access { url_addresses, ..Access::new(Duration::SECOND) };
        access.set_members(members);
        access
    }

    #[test]
    fn member_keeps_the_address_that_the_url_gave_it() {
        let access = guest(&["url"], vec![member("a", "url", true), member("b", "b", false)]);

        access.set_members(vec![member("c", "c", false), member("a", "advertised", false)]);

        assert_eq!(access.endpoints(), [member("a", "url", true), member("c", "c", false)]);
    }

    #[test]
    fn address_of_the_url_names_one_member() {
        let members = [("a", "x", false), ("b", "x", true), ("c", "y", false), ("d", "y", false)];

        let access = guest(&["x", "y"], members.map(|it| member(it.0, it.1, it.2)).into());

        let named = access.endpoints().into_iter().filter(|node| node.is_named);
        assert_eq!(named.map(|node| node.name).collect::<String>(), "bc");
    }
}
