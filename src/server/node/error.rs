//! A node's startup errors and fatal errors.

use kvsim_core::storage::StorageError;
use kvsim_core::types::{Diagnostic, ErrorCode, error_with_diagnostic};
use kvsim_sim::api::Error;

use crate::command::Hints;
use crate::engine::live::connecting::OtherUser;
use crate::engine::live::other_ports;
use crate::quoting::shell_word;

/// An error from `kvsim node`.
#[derive(Debug)]
pub enum NodeError {
    /// An error that clients can get too.
    Cluster(Error),
    /// The port cannot be bound, or its threads cannot be started.
    Port(u16, std::io::Error),
    /// Another user has the port. `directory` is this node's, if it has data.
    PortOfOtherUser { port: u16, directory: Option<String> },
    /// The node to join through belongs to another user.
    ContactOfOtherUser { address: String },
    /// The node to join through does not answer.
    NoContact { address: String, why: String },
    /// `--join` names the port of the node itself.
    OwnAddress { address: String },
    /// The cluster refuses the join.
    Refused(Diagnostic),
    /// A process without data has a member's name. It may be that member, in the wrong directory or
    /// having lost its data.
    NameTaken { name: String, address: String, is_ephemeral: bool },
    /// The directory belongs to a node that was removed.
    HasLeft { name: String, directory: String },
    /// Neither the WAL nor the saved addresses identify the directory's member.
    NoIdentity { name: String, directory: String },
    /// `--recover` was given without a directory, and without a node that could restore this one.
    NothingToRecover { directory: String },
    /// The directory holds two or more nodes.
    SeveralNodes { names: String, directory: String },
    /// `--join` names a node in a different cluster from the directory's.
    OtherCluster { address: String, directory: String },
    /// `--recover alone` was given, and another node of the cluster answers.
    NotAlone { address: String },
    /// Another process is already running as this node.
    Running { name: String, address: String, directory: String },
    /// `--id` differs from the name stored in the directory.
    OtherId { given: String, stored: String, directory: String },
}

error_with_diagnostic!(NodeError, Cluster(Error));

impl NodeError {
    /// Describes the error for a user.
    #[expect(clippy::too_many_lines, reason = "one arm for each variant")]
    pub fn diagnostic(&self) -> Diagnostic {
        match self {
            Self::Cluster(error) => Hints::NODE.diagnose(error),
            Self::Port(port, why) => Diagnostic::new(
                ErrorCode::CannotListen,
                format!("cannot listen on port {port}: {why}"),
            )
            .hint("stop the process that uses it, or choose another port"),
            Self::PortOfOtherUser { port, directory } => Diagnostic::new(
                ErrorCode::CannotListen,
                format!("cannot listen on port {port}: {OtherUser}"),
            )
            .hint(other_port_hint(directory.as_deref())),
            Self::ContactOfOtherUser { address } => Diagnostic::new(
                ErrorCode::AccessDenied,
                format!("cannot join {address}: {OtherUser}"),
            )
            .hint(
                "join a node of your own; to share a cluster, this node and all its members need \
                 `--allow-other-users`",
            ),
            Self::NoContact { address, why } => Diagnostic::new(
                ErrorCode::NoAnswer,
                format!("no node responds at {address} ({why})"),
            )
            .hint("start it first, then try again"),
            Self::OwnAddress { address } => Diagnostic::new(
                ErrorCode::NoAnswer,
                format!("`--join {address}` is this node's own address"),
            )
            .hint("give the address of a running node, or omit `--join` to start a new cluster"),
            Self::Refused(diagnostic) => diagnostic.clone(),
            Self::NameTaken { name, address, is_ephemeral } => {
                let message = format!("the cluster already has a node named '{name}'");
                let remedy = if *is_ephemeral {
                    format!("remove it with `removenode {name} --force`, so that it can join anew")
                } else {
                    format!(
                        "give it the `--data-dir` that has its files, or rebuild it with \
                         `--recover prefix --join {address}`"
                    )
                };
                Diagnostic::new(ErrorCode::NodeExists, message).hint(format!(
                    "if this is that node, {remedy}; otherwise choose another name with `--id`"
                ))
            }
            Self::HasLeft { name, directory } => {
                Diagnostic::new(ErrorCode::NodeLeft, format!("node {name} has left its cluster"))
                    .hint(format!("remove {directory} to use it for a new node"))
            }
            Self::NoIdentity { name, directory } => Diagnostic::new(
                ErrorCode::MissingFiles,
                format!("{directory} has lost the member ID of node {name}"),
            )
            .hint("move it away, and start the node with `--join HOST:PORT --recover prefix`"),
            Self::NothingToRecover { directory } => Diagnostic::new(
                ErrorCode::MissingFiles,
                format!("there is no node to recover in {directory}"),
            )
            .hint(
                "add `--join HOST:PORT` to rebuild it from the others, or omit `--recover` to \
                 start a new cluster",
            ),
            Self::SeveralNodes { names, directory } => Diagnostic::new(
                ErrorCode::WrongDirectoryKind,
                format!(
                    "{directory} holds several nodes ({names}), but `kvsim node` runs only one"
                ),
            )
            .hint("open it with the library, or choose another `--data-dir`"),
            Self::OtherCluster { address, directory } => Diagnostic::new(
                ErrorCode::SettingConflict,
                format!(
                    "`--join {address}` conflicts with {directory}, which belongs to another \
                     cluster"
                ),
            )
            .hint("join a node of the directory's cluster, or choose another `--data-dir`"),
            Self::NotAlone { address } => Diagnostic::new(
                ErrorCode::SettingConflict,
                format!(
                    "`--recover alone` is not allowed, because the node at {address} belongs to \
                     the same cluster"
                ),
            )
            .hint("use `--recover prefix`"),
            Self::Running { name, address, directory } => Diagnostic::new(
                ErrorCode::AlreadyRunning,
                format!("node {name} is already running at {address}"),
            )
            .hint(format!(
                "stop that process first, or remove {directory} if it is a copy, and join as a \
                 new node"
            )),
            Self::OtherId { given, stored, directory } => Diagnostic::new(
                ErrorCode::SettingConflict,
                format!(
                    "`--id {given}` conflicts with {directory}, which belongs to node {stored}"
                ),
            )
            .hint("omit `--id`, or choose another `--data-dir`"),
        }
    }
}

/// Returns the way to another port. A node that has a `directory` must take it along, because the
/// default one is named after the port.
fn other_port_hint(directory: Option<&str>) -> String {
    let Some(directory) = directory else { return other_ports::cluster_hint() };
    let [port, ..] = other_ports::free_ports();
    format!(
        "move this node with `kvsim node {port} --data-dir {}`, and give `kvsim client` its new \
         address in `--peers`",
        shell_word(directory)
    )
}

impl From<StorageError> for NodeError {
    fn from(error: StorageError) -> NodeError {
        NodeError::Cluster(error.into())
    }
}
