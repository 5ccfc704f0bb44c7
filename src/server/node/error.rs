//! The errors that keep a node from starting, or end it.

use crate::api::Error;
use crate::storage::StorageError;

/// An error of `kvsim node`. Its text has a code, what happened and what to do. Those with a code here change nothing.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// An error that the client of a cluster can meet too.
    #[error(transparent)]
    Cluster(#[from] Error),
    /// The operating system refuses the port, or the threads that serve it.
    #[error("KV-E144 cannot listen on port {0}: {1}; stop the process that uses it, or choose another port")]
    Port(u16, std::io::Error),
    /// The node to join through does not answer.
    #[error("KV-E145 no node answers at {address}: {why}; start it first, or omit --join to start a new cluster")]
    NoContact { address: String, why: String },
    /// `--join` names the port of the node itself.
    #[error(
        "KV-E145 --join {address} is this node's own address; give the address of a running node, or omit --join to \
         start a new cluster"
    )]
    OwnAddress { address: String },
    /// The cluster refuses the join. The text is that of its error, with the code.
    #[error("{0}")]
    Refused(String),
    /// A process without files has the name of a member. It may be that member, after the loss of its directory.
    #[error(
        "KV-E134 the cluster already has a node '{label}'; choose another name with --id, or, if that node has lost \
         its files, rebuild it with --recover prefix --join {address}"
    )]
    NameTaken { label: String, address: String },
    /// The directory belongs to a node that was removed.
    #[error("KV-E146 '{label}' has left its cluster; remove {directory} to use it for a new node")]
    HasLeft { label: String, directory: String },
    /// Neither the log nor the saved addresses say which member the directory belongs to.
    #[error(
        "KV-E102 {directory} has lost the member ID of '{label}'; move it away, and start the node with --join \
         HOST:PORT --recover prefix"
    )]
    NoIdentity { label: String, directory: String },
    /// `--recover` was given without a directory, and without a node that could restore this one.
    #[error(
        "KV-E102 there is no node to recover in {directory}; add --join HOST:PORT to rebuild it from the others, or \
         omit --recover to start a new cluster"
    )]
    NothingToRecover { directory: String },
    /// The directory is that of an embedded store, or something else was put into it.
    #[error(
        "KV-E106 {directory} holds several nodes ({labels}), but kvsim node runs only one; open it with kvsim serve \
         --fast, or choose another --data-dir"
    )]
    SeveralNodes { labels: String, directory: String },
    /// `--join` names a node of another cluster than the directory's.
    #[error(
        "KV-E140 --join {address} conflicts with {directory}, which belongs to another cluster; join a node of the \
         directory's cluster, or choose another --data-dir"
    )]
    OtherCluster { address: String, directory: String },
    /// `--recover alone` was given, and another node of the cluster answers.
    #[error(
        "KV-E140 --recover alone is not allowed: the node at {address} belongs to the same cluster; use --recover \
         prefix"
    )]
    NotAlone { address: String },
    /// Another process is this node already.
    #[error(
        "KV-E148 node '{label}' is already running at {address}; stop that process first, or remove {directory} if it \
         is a copy, and join as a new node"
    )]
    Running { label: String, address: String, directory: String },
    /// `--id` differs from the name that the directory has kept.
    #[error(
        "KV-E140 --id {given} conflicts with {directory}, which belongs to node '{kept}'; omit the flag, or choose \
         another --data-dir"
    )]
    OtherId { given: String, kept: String, directory: String },
}

impl From<StorageError> for NodeError {
    fn from(error: StorageError) -> NodeError {
        NodeError::Cluster(error.into())
    }
}
