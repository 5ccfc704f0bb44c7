//! The requests of clients and operators.

use std::sync::Arc;

use super::Error;
use super::report::{RepairReport, RestartReport, RingChangeReport, ServerChangeReport};
pub use kvsim_core::node::AdminCommand;
use kvsim_core::node::ClientOp;
use kvsim_core::types::{
    CacheMode, Key, KeyChange, Level, LimitError, Time, Transaction, Value, named_enum,
    serde_by_name,
};

/// A client's request for one key, or a transaction.
#[derive(Clone, Debug)]
pub struct KeyRequest {
    /// The key. For a transaction it only chooses the coordinator.
    pub key: Key,
    /// The action.
    pub action: KeyAction,
    /// The consistency level, the coordinator and the TTL.
    pub options: RequestOptions,
}

impl KeyRequest {
    /// Returns a request, or E130 if `key` is empty or too long.
    pub fn new(
        key: impl AsRef<[u8]>,
        action: KeyAction,
        options: &RequestOptions,
    ) -> Result<KeyRequest, Error> {
        Ok(KeyRequest { key: Key::new(key.as_ref())?, action, options: options.clone() })
    }

    /// Returns the request that commits a transaction, or `None` if it has no keys.
    pub fn transaction(transaction: Transaction, options: &RequestOptions) -> Option<KeyRequest> {
        let key = transaction.first_key()?.clone();
        Some(KeyRequest {
            key,
            action: KeyAction::Transaction(Arc::new(transaction)),
            options: options.clone(),
        })
    }

    /// Returns the total size of its keys and written values, in bytes.
    pub fn size(&self) -> usize {
        if let KeyAction::Transaction(transaction) = &self.action {
            let key_bytes: usize = transaction.keys().iter().map(|key| key.bytes().len()).sum();
            let values = transaction.writes.values().filter_map(|write| write.value.as_ref());
            let value_bytes: usize = values.map(|value| value.len()).sum();
            return key_bytes + value_bytes;
        }
        self.key.bytes().len() + self.action.value().map_or(0, |value| value.len())
    }
}

/// The action of a [`KeyRequest`].
#[derive(Clone, Debug)]
pub enum KeyAction {
    /// Reads the newest value.
    Get,
    /// Stores a value.
    Put(Value),
    /// Deletes the key, even if it has no value. The reply says whether it had one.
    Delete,
    /// Writes if a condition holds, or increments. It needs a majority, whatever the level.
    Change(KeyChange),
    /// Reads and writes several keys atomically. It needs a majority for each, whatever the level.
    Transaction(Arc<Transaction>),
}

impl KeyAction {
    /// Returns its kind, which has the name of its command.
    pub fn kind(&self) -> OperationKind {
        match self {
            KeyAction::Get => OperationKind::Get,
            KeyAction::Put(_) => OperationKind::Put,
            KeyAction::Delete => OperationKind::Delete,
            KeyAction::Change(change) => OperationKind::from_change(change),
            KeyAction::Transaction(_) => OperationKind::Transaction,
        }
    }

    /// Returns `true` unless it only reads.
    pub fn is_write(&self) -> bool {
        match self {
            KeyAction::Get => false,
            KeyAction::Transaction(transaction) => !transaction.writes.is_empty(),
            KeyAction::Put(_) | KeyAction::Delete | KeyAction::Change(_) => true,
        }
    }

    /// Checks that no value has more than `max_value` bytes, and that a transaction is not too
    /// large.
    ///
    /// # Errors
    /// E131.
    pub fn check_limits(&self, max_value: usize) -> Result<(), Error> {
        if let KeyAction::Transaction(transaction) = self {
            transaction.check_limits(max_value)?;
        } else if let Some(value) = self.value()
            && value.len() > max_value
        {
            return Err(LimitError::Value { len: value.len(), max: max_value }.into());
        }
        Ok(())
    }

    /// Returns the value that the client wants stored under the request's key.
    pub fn value(&self) -> Option<&Value> {
        match self {
            KeyAction::Put(value) => Some(value),
            KeyAction::Change(change) => change.value(),
            KeyAction::Get | KeyAction::Delete | KeyAction::Transaction(_) => None,
        }
    }

    /// Returns the change of a conditional write or an increment.
    pub fn change(&self) -> Option<&KeyChange> {
        if let KeyAction::Change(change) = self { Some(change) } else { None }
    }

    /// Converts the action into a node operation. `expires` is a time on the node's clock.
    pub fn into_op(self, expires: Option<Time>) -> ClientOp {
        match self {
            KeyAction::Get => ClientOp::Get,
            KeyAction::Put(value) => ClientOp::Put { value: Some(value), expires },
            KeyAction::Delete => ClientOp::Delete,
            KeyAction::Change(change) => ClientOp::Change { change, expires },
            KeyAction::Transaction(transaction) => ClientOp::Transaction(transaction),
        }
    }
}

named_enum! {
    /// A kind of client operation. It has the name of its command.
    #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
    pub enum OperationKind {
        /// A write of a value.
        Put = "put",
        /// A read.
        Get = "get",
        /// A delete.
        Delete = "del",
        /// A transaction.
        Transaction = "commit",
        /// An increment.
        Increment = "incr",
        /// A read and then a write of the same key, which together are not atomic.
        GetAndPut = "get+put",
        /// Any of them.
        Any = "all",
    }
}

serde_by_name!(OperationKind);

impl OperationKind {
    /// Returns the kind of an update. A conditional write has the kind of the plain one.
    pub fn from_change(change: &KeyChange) -> OperationKind {
        match change {
            KeyChange::Write { value: Some(_), .. } => OperationKind::Put,
            KeyChange::Write { value: None, .. } => OperationKind::Delete,
            KeyChange::Increment(_) => OperationKind::Increment,
        }
    }

    /// Returns the kind as which a request is counted. An update counts as a put unless it deletes.
    #[doc(hidden)]
    pub fn from_op(op: &ClientOp) -> OperationKind {
        match op {
            ClientOp::Put { value: None, .. } | ClientOp::Delete => OperationKind::Delete,
            ClientOp::Change { change, .. } if Self::from_change(change) == Self::Delete => {
                OperationKind::Delete
            }
            ClientOp::Put { .. } | ClientOp::Change { .. } => OperationKind::Put,
            ClientOp::Get => OperationKind::Get,
            ClientOp::Transaction(_) => OperationKind::Transaction,
        }
    }
}

/// The options of a single request.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RequestOptions {
    /// The consistency level; `None` for the cluster's default.
    pub level: Option<Level>,
    /// The coordinator's name; `None` for the first replica that is up.
    pub via: Option<String>,
    /// The time to live of a put.
    pub ttl: Option<std::time::Duration>,
    /// The effect of a get on the caches of kvsim's nodes.
    #[doc(hidden)]
    pub cache: CacheMode,
}

impl RequestOptions {
    /// Sends the request to this coordinator.
    pub fn via(self, node: &str) -> RequestOptions {
        RequestOptions { via: Some(node.to_owned()), ..self }
    }

    /// Sets the consistency level.
    pub fn level(self, level: Level) -> RequestOptions {
        RequestOptions { level: Some(level), ..self }
    }
}

/// The result of an [`AdminCommand`].
#[derive(Clone, Debug)]
pub enum AdminResult {
    /// A node has joined.
    Added(RingChangeReport),
    /// Nodes have left.
    Removed(RingChangeReport),
    /// A node has restarted.
    Restarted(RestartReport),
    /// A server of a third-party store has joined or left.
    ServerChanged(ServerChangeReport),
    /// A server of a real store is running again.
    ServerStarted {
        /// The name of the node.
        node: String,
        /// False if it does not answer yet.
        answers: bool,
    },
    /// A repair has finished.
    Repaired(RepairReport),
    /// A forced repair has appointed new voters, and has then finished.
    Reappointed {
        /// The appointed voters. The leader adds others once it has restored them.
        voters: Vec<String>,
        /// The repair after the restores.
        repair: RepairReport,
        /// What the appointment may have undone, and how the restores have ended.
        notes: Vec<String>,
    },
    /// This many keys were deleted.
    Cleared(u64),
}
