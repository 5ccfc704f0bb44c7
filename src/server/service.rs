//! The interface between the HTTP server and the node that it serves. Tests put a fake behind it.

use std::io::ErrorKind;
use std::net::TcpStream;
use std::sync::Arc;

use kvsim_sim::api::recording::Recording;
use kvsim_sim::api::{AdminCommand, Diagnostic, Error, ErrorCode, KeyRequest, OpReport};
use tokio::sync::watch;

use crate::engine::live::Identity;
use crate::engine::live::bulk::{Finding, Inquiry};
use crate::engine::live::messages::{Decision, MembersPage, RingPage, RpcResponse, StatusPage};
pub use kvsim_core::storage::store::KeyListing;
use kvsim_core::types::{Duration, Key};

/// Handles client, admin and peer requests. A service is cheap to clone and can be called from any
/// task. It starts no write or ring change once it sees that the `client` has disconnected.
pub(crate) trait Service: Clone + Send + Sync + 'static {
    /// Executes a key request or a transaction. Without a `timeout`, the server's default applies.
    fn request(
        &self,
        request: KeyRequest,
        timeout: Option<Duration>,
        client: ClientConnection,
    ) -> impl Future<Output = Result<OpReport, Error>> + Send;

    /// Executes requests for distinct keys at the same time, and returns their results in order.
    /// After an outer error, none was started.
    fn requests(
        &self,
        requests: Vec<KeyRequest>,
        timeout: Duration,
        client: ClientConnection,
    ) -> impl Future<Output = Result<Vec<Result<OpReport, Error>>, Error>> + Send;

    /// Answers a valid inquiry about the node's own store.
    fn inquire(&self, inquiry: Inquiry) -> impl Future<Output = Result<Finding, Error>> + Send;

    /// Returns the node's status.
    fn status(&self) -> impl Future<Output = Result<StatusPage, Error>> + Send;

    /// Returns the ring as the node knows it.
    fn ring(&self) -> impl Future<Output = Result<RingPage, Error>> + Send;

    /// Returns the members that the node knows, and their states as it sees them.
    fn members(&self) -> impl Future<Output = Result<MembersPage, Error>> + Send;

    /// Returns the present state for the page in the browser.
    fn snapshot(&self) -> impl Future<Output = Result<Recording, Error>> + Send;

    /// Returns the metrics in the Prometheus text format.
    fn metrics(&self) -> impl Future<Output = Result<String, Error>> + Send;

    /// Returns the reason why clients cannot be served, if there is one.
    fn health(&self) -> impl Future<Output = Result<(), Error>> + Send;

    /// Lists up to `limit` of this node's keys that follow `after`.
    fn keys(
        &self,
        after: Option<Key>,
        limit: usize,
    ) -> impl Future<Output = Result<ListedKeys, Error>> + Send;

    /// Runs an admin command on the leader, and returns its report.
    fn change(
        &self,
        change: AdminCommand,
        client: ClientConnection,
    ) -> impl Future<Output = Result<RpcResponse, Error>> + Send;

    /// Makes an undecided node found or join a cluster. Succeeds once the node is in a cluster,
    /// which is another one if an earlier decision has come first.
    fn decide(
        &self,
        decision: Decision,
        client: ClientConnection,
    ) -> impl Future<Output = Result<(), Error>> + Send;

    /// Returns the node's phase, now and as it changes.
    fn phase(&self) -> watch::Receiver<Phase>;

    /// Takes frames from another node of the cluster. Returns false if they cannot be decoded.
    fn receive_frames(&self, frames: Vec<u8>) -> impl Future<Output = bool> + Send;

    /// Handles a peer RPC, such as a join. The request and the response are JSON.
    fn receive_rpc(
        &self,
        body: Vec<u8>,
        client: ClientConnection,
    ) -> impl Future<Output = Result<Vec<u8>, Error>> + Send;
}

/// How far a node's process has come on its way into a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Phase {
    /// It is reading its data directory, and accepts no connections yet.
    Starting,
    /// It is new, and waits for a [`Decision`].
    Undecided,
    /// It has asked to join a cluster, and waits for its ID.
    Joining,
    /// It runs this node.
    Running(Identity),
}

impl Phase {
    pub(crate) fn identity(self) -> Option<Identity> {
        match self {
            Phase::Running(identity) => Some(identity),
            Phase::Starting | Phase::Undecided | Phase::Joining => None,
        }
    }
}

/// A request's connection, which lets any thread detect that the client has disconnected.
#[derive(Clone, Debug)]
pub struct ClientConnection(Arc<TcpStream>);

impl ClientConnection {
    /// Wraps a duplicate handle to the socket, which must be non-blocking.
    pub fn new(socket: TcpStream) -> ClientConnection {
        ClientConnection(Arc::new(socket))
    }

    /// Returns E203 if the client has closed or half-closed the connection. TCP does not
    /// distinguish the two.
    ///
    /// This queries the socket each time, because after a process pause no task may have noticed
    /// the close yet.
    pub fn check_open(&self) -> Result<(), Error> {
        let is_open = match self.0.peek(&mut [0]) {
            Ok(unread) => unread > 0,
            Err(error) => matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted),
        };
        if is_open {
            return Ok(());
        }
        let error = Diagnostic::new(
            ErrorCode::Unavailable,
            "the client has closed its side of the connection",
        );
        Err(Error::External(error.unchanged().hint("keep it open until the response has arrived")))
    }
}

/// Keys in (token, key) order, and true if more follow.
pub type ListedKeys = (Vec<KeyListing>, bool);
