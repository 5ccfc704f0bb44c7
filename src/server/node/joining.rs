//! Determines a starting node's identity: from its directory, by joining a cluster, or by founding
//! one. A *contact* is the address of a node that may be in the cluster: the `--join` address, or
//! one that is saved in the directory.
//!
//! | data directory | the node |
//! |---|---|
//! | none, with `--join` and `--recover` | reclaims its ID if its name is a member's, else joins |
//! | none, with `--join` | joins, and gets an ID |
//! | none, with neither flag | founds a cluster |
//! | a member's | restarts under the ID in its WAL |
//! | left by an unfinished join | joins again, and gets a new ID |

use std::sync::mpsc::channel;
use std::thread;

use kvsim_core::protocol::wire::PeerAddr;
use kvsim_core::storage::StorageError;
use kvsim_core::storage::directory::FORMAT;
use kvsim_core::types::clock::time::MonotonicClock;
use kvsim_core::types::{Duration, NodeId, Time, check_new_name};
use kvsim_sim::api::{Error, ErrorCode};
use log::{info, warn};

use super::address_book::AddressBook;
use super::data_dir::NodeDir;
use super::event_loop::NodeInput;
use super::handle::NodeHandle;
use super::rpc::RpcError;
use super::{NodeError, NodeSettings};
use crate::engine::live::Identity;
use crate::engine::live::messages::{JoinResponse, Rpc, RpcRequest};

/// Opens the data directory, and returns it with the node's ID, or with `None` if the node founds a
/// new cluster.
///
/// The node listens at `address`. If it `rejoins` after an aborted join, the ID in its WAL is
/// ignored.
pub fn find_identity(
    settings: &NodeSettings,
    address: &str,
    rejoins: bool,
) -> Result<(NodeDir, Option<NodeId>), NodeError> {
    let mut has_dir = settings.data_dir.as_ref().is_some_and(|path| path.join(FORMAT).exists());

    // With `--recover` but no directory, ask the cluster whether this node is a member.
    if !has_dir && settings.config.recover_prefix {
        let Some(contact) = &settings.flags.join else {
            // Founding a cluster here would accidentally create a second one that acknowledges
            // writes.
            return Err(NodeError::NothingToRecover { directory: settings.location() });
        };
        has_dir = reclaim_identity(settings, contact, address)?;
    }
    if !has_dir {
        check_new_name(&settings.name()).map_err(Error::from)?;
    }

    // A new directory takes its settings from the cluster, so the join comes first.
    if !has_dir && let Some(contact) = settings.flags.join.clone() {
        let response = join(settings, &[contact], None, address)?;
        let dir = NodeDir::open(settings, Some(&response))?;
        save_cluster_addresses(&dir, &response)?;
        return Ok((dir, Some(response.number)));
    }

    let dir = NodeDir::open(settings, None)?;
    let addresses = dir.load_addresses()?;
    let others = addresses.0.values().map(|peer| &peer.address).filter(|other| *other != address);
    let contacts: Vec<String> = settings.flags.join.iter().chain(others).cloned().collect();

    // A member restarts under its ID.
    if !rejoins && let Some(id) = dir.id {
        find_peers(&dir, addresses, contacts, id, address)?;
        return Ok((dir, Some(id)));
    }

    // A directory without a WAL and without contacts is as good as new.
    if !has_dir || (!dir.has_wal && contacts.is_empty()) {
        info!("starting a new cluster; to add a node, run `kvsim node PORT --join {address}`");
        return Ok((dir, None));
    }

    // The directory is from an unfinished join. The node gets a new ID, and starts empty.
    let response = join(settings, &contacts, Some(&dir), address)?;
    if dir.has_wal {
        dir.directory.remove_node(&dir.name)?;
    }
    save_cluster_addresses(&dir, &response)?;
    Ok((dir, Some(response.number)))
}

/// Replaces the saved addresses with the valid ones from a join's `response`.
fn save_cluster_addresses(dir: &NodeDir, response: &JoinResponse) -> Result<(), StorageError> {
    let mut addresses = AddressBook::default();
    addresses.merge(&response.book);
    dir.save_addresses(&addresses)
}

/// Recreates a member's lost directory. Returns false if the cluster has no member with that name.
fn reclaim_identity(
    settings: &NodeSettings,
    contact: &str,
    address: &str,
) -> Result<bool, NodeError> {
    let member = find_member(contact, &settings.name()).map_err(|error| NodeError::NoContact {
        address: contact.to_owned(),
        why: error.to_string(),
    })?;
    let Some(member) = member else { return Ok(false) };

    let mut addresses = AddressBook::default();
    addresses.merge(&member.book);
    // With time 0, the merge prefers the address that the cluster knows for this node, so that
    // `find_peers` can check whether an earlier process still runs there.
    let own_address = PeerAddr {
        node: member.number,
        name: settings.name(),
        address: address.to_owned(),
        since: Time(0),
    };
    addresses.merge(&[own_address]);
    NodeDir::open(settings, Some(&member))?.become_lost_member(&addresses)?;
    Ok(true)
}

/// Asks `contact` for the member with exactly this name.
fn find_member(contact: &str, name: &str) -> Result<Option<JoinResponse>, RpcError> {
    Rpc::new(RpcRequest::Identify { name: name.to_owned() }).send(contact, None)
}

/// Fetches current addresses for a restarting node, and checks that it is not already running
/// elsewhere.
fn find_peers(
    dir: &NodeDir,
    mut addresses: AddressBook,
    contacts: Vec<String>,
    id: NodeId,
    own_address: &str,
) -> Result<(), NodeError> {
    let settings = &dir.settings;
    let cluster = Identity { cluster: dir.cluster(), node: None };

    // All contacts are asked at once, so that the timeouts of those that hang do not add up.
    let (sender, responses) = channel();
    for contact in contacts {
        let sender = sender.clone();
        thread::spawn(move || {
            let response = request_addresses(&contact, cluster);
            let _ = sender.send((response, contact));
        });
    }
    // The loop below ends only when all senders are dropped.
    drop(sender);

    for (response, address) in responses {
        if settings.is_alone && proves_member_exists(&response) {
            return Err(NodeError::NotAlone { address });
        }
        match response {
            Ok(peers) => _ = addresses.merge(&peers),
            Err(RpcError::OtherNode) if settings.flags.join.as_ref() == Some(&address) => {
                return Err(NodeError::OtherCluster { address, directory: settings.location() });
            }
            // The other contacts may know the addresses.
            Err(RpcError::Malformed(problem)) => warn!("{problem}"),
            Err(_) => {}
        }
    }

    // If the node has moved, its earlier process may still run at the old address.
    if let Some(old) = addresses.get(id)
        && old.address != own_address
        && is_running_at(&old.address, Identity { node: Some(id), ..cluster })
    {
        return Err(NodeError::Running {
            name: old.name.clone(),
            address: old.address.clone(),
            directory: settings.location(),
        });
    }

    match dir.save_addresses(&addresses) {
        // The old file stays, and the peers send the rest again.
        Err(StorageError::NoRoom { .. }) => Ok(()),
        result => Ok(result?),
    }
}

/// Asks the node at `address` for its address book. The node must match `identity`.
fn request_addresses(address: &str, identity: Identity) -> Result<Vec<PeerAddr>, RpcError> {
    Rpc::new(RpcRequest::Peers).send(address, Some(identity))
}

/// Returns true if a contact's `response` contradicts `--recover alone`, by which the operator says
/// that no other member runs.
fn proves_member_exists(response: &Result<Vec<PeerAddr>, RpcError>) -> bool {
    match response {
        Ok(_) | Err(RpcError::Malformed(_)) => true,
        // A member that accepts the connection and then hangs is still there.
        Err(RpcError::Transport(ureq::Error::Timeout(step))) => *step != ureq::Timeout::Connect,
        Err(_) => false,
    }
}

/// Returns true if `node` responds at `address`. Tries several times, because a process that was
/// started together with this one, from a copy of the directory, may not listen yet.
#[expect(
    clippy::disallowed_methods,
    reason = "only trying again can find a process that is starting"
)]
fn is_running_at(address: &str, node: Identity) -> bool {
    for attempt in 0..DUPLICATE_TRIES {
        if attempt > 0 {
            thread::sleep(RETRY_DELAY);
        }
        match request_addresses(address, node) {
            Ok(_) | Err(RpcError::Refused(_) | RpcError::Malformed(_)) => return true,
            Err(RpcError::Transport(_) | RpcError::OtherNode) => {}
        }
    }
    false
}

/// Polls `contact` for peer addresses until it responds, and passes them to the running node.
///
/// The contact may have been down when this node started. If all peers have moved, it is the only
/// way to find them.
#[expect(clippy::disallowed_methods, reason = "only trying again can find a process that is back")]
pub fn poll_contact(contact: &str, node: &NodeHandle) {
    let cluster = Identity { node: None, ..node.identity };
    let peers = loop {
        match request_addresses(contact, cluster) {
            Ok(peers) => break peers,
            Err(RpcError::OtherNode) => return,
            Err(RpcError::Transport(_) | RpcError::Refused(_) | RpcError::Malformed(_)) => {
                thread::sleep(RETRY_DELAY)
            }
        }
    };
    // This fails only if the node has ended.
    _ = node.inputs.send(NodeInput::Run(Box::new(move |node| node.merge_addresses(&peers))));
}

/// Asks the contacts to add this node, retrying until the join starts, is rejected, or times out.
///
/// A node that has a directory already joins only that directory's cluster.
#[expect(
    clippy::disallowed_methods,
    reason = "only trying again can find out when the cluster is ready"
)]
fn join(
    settings: &NodeSettings,
    contacts: &[String],
    dir: Option<&NodeDir>,
    own_address: &str,
) -> Result<JoinResponse, NodeError> {
    let name = match dir {
        Some(dir) => dir.name.to_string(),
        None => settings.name(),
    };
    let rpc = Rpc::new(RpcRequest::Join { name: name.clone(), address: own_address.to_owned() });
    let cluster = dir.map(|dir| Identity { cluster: dir.cluster(), node: None });
    let clock = MonotonicClock::start();
    // Only a node that is about to create its directory can be a member that has lost it.
    let can_rebuild = dir.is_none() && settings.data_dir.is_some();

    loop {
        // The error of the last contact; `None` if that contact only asked for a retry.
        let mut last_error = None;
        for address in contacts.iter().cloned() {
            let refusal = match rpc.send(&address, cluster) {
                Ok(response) => return Ok(response),
                // Omit "Nothing was changed" from the error, because a joining node has no data.
                Err(RpcError::Refused(refusal)) => refusal.unchanged_if(false),
                Err(RpcError::Malformed(problem)) => return Err(NodeError::Refused(problem)),
                Err(RpcError::OtherNode) => {
                    let directory = settings.location();
                    last_error = Some(NodeError::OtherCluster { address, directory });
                    continue;
                }
                Err(error @ RpcError::Transport(_)) => {
                    last_error = Some(NodeError::NoContact { address, why: error.to_string() });
                    continue;
                }
            };

            // A member has this exact name, so it may be this node. The error says how to rebuild.
            if can_rebuild
                && refusal.code == Some(ErrorCode::NodeExists)
                && matches!(find_member(&address, &name), Ok(Some(_)))
            {
                return Err(NodeError::NameTaken { name, address });
            }

            let is_transient = refusal.code.is_some_and(|code| TRANSIENT_CODES.contains(&code));
            if !is_transient || clock.elapsed() >= JOIN_TIMEOUT {
                return Err(NodeError::Refused(refusal));
            }
            info!("retrying the join, because {address} responded: {refusal}");
            last_error = None;
        }

        if let Some(error) = last_error
            && clock.elapsed() >= CONTACT_TIMEOUT
        {
            return Err(error);
        }
        thread::sleep(RETRY_DELAY);
    }
}

/// Transient errors: there is no leader yet, or the ring is changing.
const TRANSIENT_CODES: [ErrorCode; 4] = [
    ErrorCode::NodeState,
    ErrorCode::Unavailable,
    ErrorCode::NoLeader,
    ErrorCode::ChangeInProgress,
];
/// How long a joining node waits for an election or another ring change.
const JOIN_TIMEOUT: Duration = Duration::from_secs(120);
/// The longest wait for a contact that does not answer.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: std::time::Duration = std::time::Duration::from_millis(250);
/// The number of probes for a duplicate process at the node's previous address.
const DUPLICATE_TRIES: usize = 5;
