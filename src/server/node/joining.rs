//! Determines a starting node's identity: from its directory, by joining a cluster, or by founding
//! one. A *contact* is the address of a node that may be in the cluster: the `--join` address, or
//! one that is saved in the directory.
//!
//! | data directory | the node |
//! |---|---|
//! | none, with `--join` and `--recover` | reclaims its ID if its name is a member's, else joins |
//! | none, with `--join` | joins, and gets an ID |
//! | none, with neither flag | is undecided, until it gets a [`Decision`] |
//! | a member's | restarts under the ID in its WAL |
//! | left by an unfinished join | joins the same cluster again, and gets a new ID |

use std::collections::BTreeSet;
use std::sync::mpsc::channel;
use std::thread;

use kvsim_core::protocol::wire::PeerAddr;
use kvsim_core::storage::StorageError;
use kvsim_core::types::clock::time::MonotonicClock;
use kvsim_core::types::{Duration, NodeId, Time, check_new_name};
use kvsim_sim::api::{Error, ErrorCode};
use log::{info, warn};
use tokio::sync::watch;

use super::address_book::AddressBook;
use super::data_dir::NodeDir;
use super::event_loop::NodeInput;
use super::handle::NodeHandle;
use super::rpc::RpcError;
use super::{NodeError, NodeSettings};
use crate::engine::live::Identity;
use crate::engine::live::messages::{ClusterId, Decision, JoinResponse, Rpc, RpcRequest};
use crate::quoting::shell_word;
use crate::server::service::Phase;
use crate::users::Users;

/// A process that is looking for its identity.
pub struct Startup<'a> {
    pub settings: &'a NodeSettings,
    /// The address at which the other nodes reach this one.
    pub address: &'a str,
    /// Tells the HTTP server when a join begins.
    pub phase: &'a watch::Sender<Phase>,
    /// True after an aborted join. The ID in the WAL is then ignored.
    pub rejoins: bool,
}

/// An open data directory, and the node's ID. A node that founds a new cluster has no ID yet.
pub type Identified = (NodeDir, Option<NodeId>);

impl Startup<'_> {
    /// Opens the node's data directory. Returns `None` for a new node, which has none.
    pub fn open_existing(&self) -> Result<Option<Identified>, NodeError> {
        let Startup { settings, address, .. } = *self;
        let mut has_dir = NodeDir::exists(settings)?;

        // With `--recover` but no directory, ask the cluster whether this node is a member.
        if !has_dir && settings.config.recover_prefix {
            let Some(contact) = &settings.flags.join else {
                // `kvsim client` would otherwise found a second cluster by accident.
                return Err(NodeError::NothingToRecover { directory: settings.location() });
            };
            has_dir = reclaim_identity(settings, contact, address)?;
        }
        if !has_dir {
            check_new_name(&settings.name()).map_err(Error::from)?;
            return Ok(None);
        }
        self.reopen().map(Some)
    }

    /// Carries out the `decision` of a new node, and creates its data directory.
    pub fn create(&self, decision: &Decision) -> Result<Identified, NodeError> {
        // Another process may have used the directory while this one was undecided.
        if NodeDir::exists(self.settings)? {
            return self.reopen();
        }
        let Decision::Join { contact, cluster } = decision else {
            return self.found(NodeDir::open(self.settings, None)?);
        };

        // A new directory takes its settings from the cluster, so the join comes first.
        let response = self.join_as_new(contact, *cluster)?;
        let dir = NodeDir::open(self.settings, Some(&response))?;
        save_cluster_addresses(&dir, &response)?;
        Ok((dir, Some(response.number)))
    }

    /// Opens a directory that exists, and joins again if it is from an unfinished join.
    fn reopen(&self) -> Result<Identified, NodeError> {
        let Startup { settings, address, rejoins, .. } = *self;
        let dir = NodeDir::open(settings, None)?;
        let addresses = dir.load_addresses()?;
        let saved = addresses.0.values().map(|peer| &peer.address);
        let others = saved.filter(|other| *other != address);
        let contacts: Vec<String> = settings.flags.join.iter().chain(others).cloned().collect();

        // A member restarts under its ID.
        if !rejoins && let Some(id) = dir.id {
            find_peers(&dir, addresses, contacts, id, address)?;
            return Ok((dir, Some(id)));
        }

        // The directory has a cluster ID, but nothing shows that this cluster has any node.
        if !dir.has_wal && contacts.is_empty() {
            return self.found(dir);
        }

        // The directory is from an unfinished join. The node gets a new ID, and starts empty.
        let response = self.join_again(&dir, &contacts)?;
        if dir.has_wal {
            dir.directory.remove_node(&dir.name)?;
        }
        save_cluster_addresses(&dir, &response)?;
        Ok((dir, Some(response.number)))
    }

    /// Prepares the directory for the first node of a new cluster.
    fn found(&self, dir: NodeDir) -> Result<Identified, NodeError> {
        // A join that was killed before the directory was complete may have left addresses.
        dir.save_addresses(&AddressBook::default())?;
        info!(
            "founding a new cluster; to add a node, run `kvsim node PORT --join {}`",
            shell_word(self.address)
        );
        Ok((dir, None))
    }

    /// Asks `contact` to add this new node, retrying until the join starts, is rejected, or times
    /// out.
    fn join_as_new(
        &self,
        contact: &str,
        cluster: Option<ClusterId>,
    ) -> Result<JoinResponse, NodeError> {
        let name = self.settings.name();
        let cluster = cluster.map(|cluster| Identity { cluster: cluster.0, node: None });
        let mut attempts = self.begin_join(&name, cluster);

        loop {
            let error = match attempts.send(contact) {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };

            // A member has this exact name, so it may be this node. Check that after any refusal,
            // because a cluster that misses this node may be unable to elect a leader.
            if matches!(error, RpcError::Refused(_))
                && matches!(find_member(&self.settings.users, contact, &name), Ok(Some(_)))
            {
                let is_ephemeral = self.settings.data_dir.is_none();
                return Err(NodeError::NameTaken { name, address: contact.into(), is_ephemeral });
            }

            let timeout = match &error {
                // Without `--join`, a client waits for this node, maybe to remove the lost voters.
                RpcError::Refused(refusal)
                    if refusal.code == Some(ErrorCode::NoLeader)
                        && self.settings.flags.join.is_none() =>
                {
                    ELECTION_TIMEOUT
                }
                RpcError::Refused(_) | RpcError::Malformed(_) => JOIN_TIMEOUT,
                RpcError::Transport(_) | RpcError::OtherNode => CONTACT_TIMEOUT,
                RpcError::OtherUser => Duration::ZERO,
            };
            if !is_transient(&error) || attempts.clock.elapsed() >= timeout {
                return Err(join_error(error, contact));
            }
            attempts.pause(contact, &error);
        }
    }

    /// Asks the `contacts` to add this node to the cluster of its directory.
    ///
    /// There is no timeout. The node can be in no other cluster, so like a member it waits for the
    /// others, in whatever order they are started.
    fn join_again(&self, dir: &NodeDir, contacts: &[String]) -> Result<JoinResponse, NodeError> {
        let cluster = Identity { cluster: dir.cluster(), node: None };
        let mut attempts = self.begin_join(&dir.name, Some(cluster));

        for contact in contacts.iter().cycle() {
            match attempts.send(contact) {
                Ok(response) => return Ok(response),
                Err(RpcError::OtherNode) if self.settings.flags.join.as_ref() == Some(contact) => {
                    let directory = self.settings.location();
                    return Err(NodeError::OtherCluster { address: contact.clone(), directory });
                }
                Err(error @ RpcError::OtherUser)
                    if self.settings.flags.join.as_ref() == Some(contact) =>
                {
                    return Err(join_error(error, contact));
                }
                Err(error) if is_transient(&error) => attempts.pause(contact, &error),
                Err(error) => return Err(join_error(error, contact)),
            }
        }
        // There are no contacts.
        Err(NodeError::NoIdentity {
            name: dir.name.to_string(),
            directory: self.settings.location(),
        })
    }

    /// Prepares the request to join `cluster` under `name`. Without a cluster, any will do.
    fn begin_join(&self, name: &str, cluster: Option<Identity>) -> JoinAttempts {
        self.phase.send_replace(Phase::Joining);
        let rpc = Rpc::new(RpcRequest::Join {
            name: name.to_owned(),
            address: self.address.to_owned(),
            replicas: self.settings.replicas,
            vnodes: self.settings.vnodes,
        });
        JoinAttempts {
            rpc,
            users: self.settings.users.clone(),
            cluster,
            clock: MonotonicClock::start(),
            logged: BTreeSet::new(),
        }
    }
}

/// A request to join, which may have to be sent many times.
struct JoinAttempts {
    rpc: Rpc,
    users: Users,
    cluster: Option<Identity>,
    /// Started at the first attempt.
    clock: MonotonicClock,
    /// The reasons for a retry that were logged already.
    logged: BTreeSet<String>,
}

impl JoinAttempts {
    fn send(&self, contact: &str) -> Result<JoinResponse, RpcError> {
        self.rpc.send(&self.users, contact, self.cluster)
    }

    /// Waits before the next attempt, after `contact` has failed with `error`.
    #[expect(
        clippy::disallowed_methods,
        reason = "only trying again can find out when the cluster is ready"
    )]
    fn pause(&mut self, contact: &str, error: &RpcError) {
        let why = match error {
            RpcError::Refused(refusal) => format!("{contact} responded: {}", refusal.message),
            _ => format!("{contact} does not respond ({error})"),
        };
        if self.logged.insert(why.clone()) {
            info!("retrying the join, because {why}");
        }
        thread::sleep(RETRY_DELAY);
    }
}

/// Returns true if a later attempt to join may succeed.
fn is_transient(error: &RpcError) -> bool {
    match error {
        RpcError::Refused(refusal) => {
            refusal.code.is_some_and(|code| TRANSIENT_CODES.contains(&code))
        }
        RpcError::Transport(_) | RpcError::OtherNode | RpcError::OtherUser => true,
        RpcError::Malformed(_) => false,
    }
}

/// Returns the error with which a node gives up on `contact`.
fn join_error(error: RpcError, contact: &str) -> NodeError {
    match error {
        // Omit "Nothing was changed" from the error, because a joining node has no data.
        RpcError::Refused(refusal) => NodeError::Refused(refusal.unchanged_if(false)),
        RpcError::Malformed(problem) => NodeError::Refused(problem),
        RpcError::OtherUser => NodeError::ContactOfOtherUser { address: contact.to_owned() },
        RpcError::Transport(_) | RpcError::OtherNode => {
            NodeError::NoContact { address: contact.to_owned(), why: error.to_string() }
        }
    }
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
    let member = find_member(&settings.users, contact, &settings.name())
        .map_err(|error| join_error(error, contact))?;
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
fn find_member(users: &Users, contact: &str, name: &str) -> Result<Option<JoinResponse>, RpcError> {
    Rpc::new(RpcRequest::Identify { name: name.to_owned() }).send(users, contact, None)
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
        let users = settings.users.clone();
        thread::spawn(move || {
            let response = request_addresses(&users, &contact, cluster);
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
        && is_running_at(&settings.users, &old.address, Identity { node: Some(id), ..cluster })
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
fn request_addresses(
    users: &Users,
    address: &str,
    identity: Identity,
) -> Result<Vec<PeerAddr>, RpcError> {
    Rpc::new(RpcRequest::Peers).send(users, address, Some(identity))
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
fn is_running_at(users: &Users, address: &str, node: Identity) -> bool {
    for attempt in 0..DUPLICATE_TRIES {
        if attempt > 0 {
            thread::sleep(RETRY_DELAY);
        }
        match request_addresses(users, address, node) {
            Ok(_) | Err(RpcError::Refused(_) | RpcError::Malformed(_)) => return true,
            Err(RpcError::Transport(_) | RpcError::OtherNode | RpcError::OtherUser) => {}
        }
    }
    false
}

/// Polls `contact` for peer addresses until it responds, and passes them to the running node.
///
/// The contact may have been down when this node started. If all peers have moved, it is the only
/// way to find them.
#[expect(clippy::disallowed_methods, reason = "only trying again can find a process that is back")]
pub fn poll_contact(contact: &str, cluster: u64, node: &NodeHandle) {
    let cluster = Identity { cluster, node: None };
    let peers = loop {
        match request_addresses(&node.users, contact, cluster) {
            Ok(peers) => break peers,
            Err(RpcError::OtherNode | RpcError::OtherUser) => return,
            Err(RpcError::Transport(_) | RpcError::Refused(_) | RpcError::Malformed(_)) => {
                thread::sleep(RETRY_DELAY)
            }
        }
    };
    // This fails only if the node has ended.
    _ = node.inputs.send(NodeInput::Run(Box::new(move |node| node.merge_addresses(&peers))));
}

/// Transient errors: there is no leader yet, or the ring is changing.
const TRANSIENT_CODES: [ErrorCode; 4] = [
    ErrorCode::NodeState,
    ErrorCode::Unavailable,
    ErrorCode::NoLeader,
    ErrorCode::ChangeInProgress,
];
/// How long a new node waits for an election or another ring change.
const JOIN_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a node waits for an election if a client has told it to join.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a new node waits for a contact that does not answer.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: std::time::Duration = std::time::Duration::from_millis(250);
/// The number of probes for a duplicate process at the node's previous address.
const DUPLICATE_TRIES: usize = 5;
