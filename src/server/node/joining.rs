//! Determines a starting node's identity: from its directory, by joining a cluster, or by founding
//! one.

use std::sync::mpsc::channel;
use std::thread;

use kvsim_core::protocol::wire::PeerAddr;
use kvsim_core::storage::StorageError;
use kvsim_core::storage::directory::FORMAT;
use kvsim_core::types::clock::time::MonotonicClock;
use kvsim_core::types::{Duration, NodeId, Time, check_new_label};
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
/// The node listens at `address`. If it `rejoins`, the ID in its WAL is ignored.
pub fn find_identity(
    settings: &NodeSettings,
    address: &str,
    rejoins: bool,
) -> Result<(NodeDir, Option<NodeId>), NodeError> {
    let mut exists = settings.data_dir.as_ref().is_some_and(|path| path.join(FORMAT).exists());
    if !exists && settings.config.recover_prefix {
        let Some(contact) = &settings.flags.join else {
            // Founding a cluster here would accidentally create a second one that acknowledges
            // writes.
            return Err(NodeError::NothingToRecover { directory: settings.place() });
        };
        exists = reclaim_identity(settings, contact, address)?;
    }
    if !exists {
        check_new_label(&settings.label()).map_err(Error::from)?;
    }

    let (dir, joined) = if !exists && let Some(contact) = settings.flags.join.clone() {
        // A new directory takes its settings from the cluster, so the join comes first.
        let joined = join(settings, &[contact], None, address)?;
        (NodeDir::open(settings, Some(&joined))?, joined)
    } else {
        let dir = NodeDir::open(settings, None)?;
        let known = dir.load_addresses()?;
        let others = known.0.values().map(|peer| &peer.address).filter(|other| *other != address);
        let contacts: Vec<String> = settings.flags.join.iter().chain(others).cloned().collect();
        if !rejoins && let Some(number) = dir.number {
            find_peers(&dir, known, contacts, number, address)?;
            return Ok((dir, Some(number)));
        }
        if !exists || (!dir.has_wal && contacts.is_empty()) {
            info!("starting a new cluster; to add a node, run `kvsim node PORT --join {address}`");
            return Ok((dir, None));
        }

        let joined = join(settings, &contacts, Some(&dir), address)?;
        if dir.has_wal {
            // The WAL is from an unfinished join. The node has a new ID, and starts empty.
            dir.directory.remove_node(&dir.label)?;
        }
        (dir, joined)
    };

    let mut addresses = AddressBook::default();
    addresses.merge(&joined.book);
    dir.save_addresses(&addresses)?;
    Ok((dir, Some(joined.number)))
}

/// Recreates a member's lost directory. Returns false if the cluster has no member with that name.
fn reclaim_identity(
    settings: &NodeSettings,
    contact: &str,
    address: &str,
) -> Result<bool, NodeError> {
    let no_contact = |why: String| NodeError::NoContact { address: contact.to_owned(), why };
    let member =
        find_member(contact, &settings.label()).map_err(|error| no_contact(error.to_string()))?;
    let Some(member) = member else { return Ok(false) };

    let mut addresses = AddressBook::default();
    addresses.merge(&member.book);
    // Prefer the address known to the cluster, to detect a process still running there.
    let own = PeerAddr {
        node: member.number,
        label: settings.label(),
        address: address.to_owned(),
        since: Time(0),
    };
    addresses.merge(&[own]);
    NodeDir::open(settings, Some(&member))?.become_lost_member(&addresses)?;
    Ok(true)
}

/// Asks `contact` for the member with exactly this name.
fn find_member(contact: &str, label: &str) -> Result<Option<JoinResponse>, RpcError> {
    Rpc::new(RpcRequest::Identify { label: label.to_owned() }).send(contact, None)
}

/// Fetches current addresses for a restarting node, and checks that it is not already running
/// elsewhere.
#[expect(
    clippy::disallowed_methods,
    reason = "only trying again can find a process that is starting"
)]
fn find_peers(
    dir: &NodeDir,
    mut known: AddressBook,
    contacts: Vec<String>,
    number: NodeId,
    address: &str,
) -> Result<(), NodeError> {
    let cluster = dir.cluster();
    let directory = dir.settings.place();
    let ask = move |address: &str, node| {
        Rpc::new(RpcRequest::Peers).send::<Vec<PeerAddr>>(address, Some(Identity { cluster, node }))
    };

    // All contacts are asked at once, so that the timeouts of those that hang do not add up.
    let (sender, answers) = channel();
    for contact in contacts {
        let sender = sender.clone();
        thread::spawn(move || {
            let answer = ask(&contact, None);
            let _ = sender.send((answer, contact));
        });
    }
    // The loop below ends only when all senders are dropped.
    drop(sender);

    for (answer, address) in answers {
        match answer {
            Ok(_) | Err(RpcError::Malformed(_)) if dir.settings.is_alone => {
                return Err(NodeError::NotAlone { address });
            }
            Ok(peers) => _ = known.merge(&peers),
            // The other contacts may know the addresses.
            Err(RpcError::Malformed(problem)) => warn!("{problem}"),
            // A member that accepts the connection and then hangs is still there.
            Err(RpcError::Transport(ureq::Error::Timeout(step)))
                if dir.settings.is_alone && step != ureq::Timeout::Connect =>
            {
                return Err(NodeError::NotAlone { address });
            }
            Err(RpcError::OtherNode) if dir.settings.flags.join.as_ref() == Some(&address) => {
                return Err(NodeError::OtherCluster { address, directory });
            }
            Err(_) => {}
        }
    }

    // If the node has moved, its earlier process may still run at the old address.
    if let Some(PeerAddr { label, address, .. }) =
        known.get(number).filter(|own| own.address != address).cloned()
    {
        // A process that was started together with this one, from a copy of the directory, may not
        // listen yet.
        for nth in 0..DUPLICATE_TRIES {
            if nth > 0 {
                thread::sleep(RETRY_DELAY);
            }
            if matches!(
                ask(&address, Some(number)),
                Ok(_) | Err(RpcError::Refused(_) | RpcError::Malformed(_))
            ) {
                return Err(NodeError::Running { label, address, directory });
            }
        }
    }

    match dir.save_addresses(&known) {
        // The old file stays, and the peers send the rest again.
        Err(StorageError::NoRoom { .. }) => Ok(()),
        saved => Ok(saved?),
    }
}

/// Polls `contact` for peer addresses until it responds, and passes them to the running node.
///
/// The contact may have been down when this node started. If all peers have moved, it is the only
/// way to find them.
#[expect(clippy::disallowed_methods, reason = "only trying again can find a process that is back")]
pub fn keep_asking(contact: &str, node: &NodeHandle) {
    let cluster = Identity { node: None, ..node.identity };
    let peers: Vec<PeerAddr> = loop {
        match Rpc::new(RpcRequest::Peers).send(contact, Some(cluster)) {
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
    address: &str,
) -> Result<JoinResponse, NodeError> {
    let label = match dir {
        Some(dir) => dir.label.to_string(),
        None => settings.label(),
    };
    let rpc = Rpc::new(RpcRequest::Join { label: label.clone(), address: address.to_owned() });
    let cluster = dir.map(|dir| Identity { cluster: dir.cluster(), node: None });
    let clock = MonotonicClock::start();

    loop {
        let mut last_error = None;
        for address in contacts.iter().cloned() {
            last_error = match rpc.send(&address, cluster) {
                Ok(response) => return Ok(response),
                Err(RpcError::Malformed(problem)) => return Err(NodeError::Refused(problem)),
                Err(RpcError::Refused(refusal)) => {
                    // A joining node has no data that could have changed.
                    let refusal = refusal.unchanged_if(false);
                    // Rebuilding a member requires a new directory and the member's exact name.
                    let can_rebuild = dir.is_none() && settings.data_dir.is_some();
                    if can_rebuild
                        && refusal.code == Some(ErrorCode::NodeExists)
                        && matches!(find_member(&address, &label), Ok(Some(_)))
                    {
                        return Err(NodeError::NameTaken { label, address });
                    }

                    let is_transient =
                        refusal.code.is_some_and(|code| TRANSIENT_CODES.contains(&code));
                    if !is_transient || clock.elapsed() >= JOIN_TIMEOUT {
                        return Err(NodeError::Refused(refusal));
                    }
                    info!("retrying the join, because {address} responded: {refusal}");
                    None
                }
                Err(RpcError::OtherNode) => {
                    Some(NodeError::OtherCluster { address, directory: settings.place() })
                }
                Err(error) => Some(NodeError::NoContact { address, why: error.to_string() }),
            };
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
