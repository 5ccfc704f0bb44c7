//! The interface between the HTTP server and the node that it serves. Tests put a fake behind it.

use std::io::ErrorKind;
use std::net::TcpStream;
use std::sync::Arc;

use kvsim_sim::api::recording::Recording;
use kvsim_sim::api::{AdminCommand, Diagnostic, Error, ErrorCode, KeyRequest, OpReport};

use crate::engine::live::Identity;
use crate::engine::live::messages::{MembersPage, RingPage, RpcResponse, StatusPage};
pub use kvsim_core::storage::store::KeyListing;
use kvsim_core::types::{Duration, Key};

/// The requests of clients, operators and other nodes. A service is cheap to clone, may be called from any task, and answers each
/// call by its deadline. It begins no write and no change once the `client` has closed its connection.
pub trait Service: Clone + Send + Sync + 'static {
    /// Carries out a request for a key, or a transaction. Without a `timeout`, the server's own counts.
    fn request(
        &self,
        request: KeyRequest,
        timeout: Option<Duration>,
        client: ClientConnection,
    ) -> impl Future<Output = Result<OpReport, Error>> + Send;

    /// Returns the node's report on itself.
    fn status(&self) -> impl Future<Output = Result<StatusPage, Error>> + Send;

    /// Returns the ring as the node knows it.
    fn ring(&self) -> impl Future<Output = Result<RingPage, Error>> + Send;

    /// Returns the members that the node knows, and their states as it sees them.
    fn members(&self) -> impl Future<Output = Result<MembersPage, Error>> + Send;

    /// Returns the present state for the page in the browser.
    fn snapshot(&self) -> impl Future<Output = Result<Recording, Error>> + Send;

    /// Returns the metrics in the text format of Prometheus.
    fn metrics(&self) -> impl Future<Output = String> + Send;

    /// Returns the reason why clients cannot be served, if there is one.
    fn health(&self) -> impl Future<Output = Result<(), Error>> + Send;

    /// Lists at most `limit` keys behind `after`, from this node's own table.
    fn keys(&self, after: Option<Key>, limit: usize) -> impl Future<Output = Result<ListedKeys, Error>> + Send;

    /// Has the leader make a change, and returns the report when it is finished.
    fn change(
        &self,
        change: AdminCommand,
        client: ClientConnection,
    ) -> impl Future<Output = Result<RpcResponse, Error>> + Send;

    /// Returns the node's identity.
    fn identity(&self) -> Identity;

    /// Takes frames from another node of the cluster. Returns false if they cannot be decoded.
    fn receive_frames(&self, frames: Vec<u8>) -> impl Future<Output = bool> + Send;

    /// Handles another process's request, such as one to join. Request and response are in the nodes' own encoding.
    fn admit(&self, joiner: Vec<u8>, client: ClientConnection) -> impl Future<Output = Result<Vec<u8>, Error>> + Send;
}

/// The connection of a request, by which any thread can tell that the client has given up.
#[derive(Clone, Debug)]
pub struct ClientConnection(Arc<TcpStream>);

impl ClientConnection {
    /// Wraps a second handle of the connection's socket, which must not block.
    pub fn new(socket: TcpStream) -> ClientConnection {
        ClientConnection(Arc::new(socket))
    }

    /// Returns E203 if the client has closed the connection, or only its sending side: TCP does not tell these apart.
    ///
    /// It asks the system each time. After a pause of the process, no task need have noticed the end yet.
    pub fn check_open(&self) -> Result<(), Error> {
        let is_open = match self.0.peek(&mut [0]) {
            Ok(unread) => unread > 0,
            Err(error) => matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted),
        };
        if is_open {
            return Ok(());
        }
        let error = Diagnostic::new(ErrorCode::Unavailable, "the client has closed its side of the connection");
        Err(Error::Relayed(error.unchanged().hint("keep it open until the response has arrived")))
    }
}

/// Keys in (token, key) order, and true if more follow.
pub type ListedKeys = (Vec<KeyListing>, bool);
