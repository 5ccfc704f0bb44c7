//! The errors that keep a node from starting, or end it.

use crate::error::Error;
use crate::storage::StorageError;

/// An error of `kvsim node`. Its text has a code, what happened and what to do. Those with a code here change nothing.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// An error that the client of a cluster can meet too.
    #[error(transparent)]
    Cluster(#[from] Error),
    /// The operating system refuses the port, or the threads that serve it.
    #[error("KV-E144 port {0} cannot be listened on: {1}; end what has it, or choose another")]
    Port(u16, std::io::Error),
    /// The node to join through does not answer.
    #[error(
        "KV-E145 no node of a cluster answers at {address}: {why}; start it first, or leave --join out to found a cluster"
    )]
    NoContact { address: String, why: String },
    /// `--join` names the port of the node itself.
    #[error(
        "KV-E145 --join {address} names this node itself; name a node that runs already, or leave --join out to found a cluster"
    )]
    OwnAddress { address: String },
    /// The cluster refuses the join. The text is that of its error, with the code.
    #[error("{0}")]
    Refused(String),
    /// A process without files has the name of a member. It may be that member, after the loss of its directory.
    #[error(
        "KV-E134 the cluster has a node '{label}' already; choose another name with --id, or, if that node has lost its files, rebuild it with --recover prefix --join {address}"
    )]
    NameTaken { label: String, address: String },
    /// The directory belongs to a node that was removed.
    #[error("KV-E146 '{label}' has left its cluster; remove {directory} to use it for a new node")]
    HasLeft { label: String, directory: String },
    /// Neither the log nor the saved addresses say which member the directory belongs to.
    #[error(
        "KV-E102 {directory} no longer says which member '{label}' is; move it away, and start the node with --join HOST:PORT --recover prefix"
    )]
    NoIdentity { label: String, directory: String },
    /// `--recover` was given without a directory, and without a node that could restore this one.
    #[error(
        "KV-E102 there is no node to recover in {directory}; add --join HOST:PORT to rebuild it from the others, or leave --recover out to found a cluster"
    )]
    NothingToRecover { directory: String },
    /// The directory is that of an embedded store, or something else was put into it.
    #[error(
        "KV-E106 {directory} holds several nodes ({labels}), and a process runs only one; open it with kvsim serve --fast, or choose another --data-dir"
    )]
    SeveralNodes { labels: String, directory: String },
    /// `--join` names a node of another cluster than the directory's.
    #[error(
        "KV-E140 --join {address} contradicts {directory}, which belongs to another cluster; name a node of its own cluster, or choose another --data-dir"
    )]
    OtherCluster { address: String, directory: String },
    /// `--recover alone` was given, and another node of the cluster answers.
    #[error(
        "KV-E140 --recover alone contradicts the node at {address}, which belongs to the same cluster; use --recover prefix"
    )]
    NotAlone { address: String },
    /// Another process is this node already.
    #[error(
        "KV-E148 node '{label}' runs already, at {address}; end that process first, or remove {directory} if it is a copy, and join as a new node"
    )]
    Running { label: String, address: String, directory: String },
    /// `--id` differs from the name that the directory has kept.
    #[error(
        "KV-E140 --id {given} contradicts {directory}, which belongs to node '{kept}'; leave the flag out, or choose another --data-dir"
    )]
    OtherId { given: String, kept: String, directory: String },
}

impl From<StorageError> for NodeError {
    fn from(error: StorageError) -> NodeError {
        NodeError::Cluster(error.into())
    }
}
