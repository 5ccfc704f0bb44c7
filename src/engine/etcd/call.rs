//! The requests that kvsim sends to etcd, with the names of its API (`rpc.proto`). Bytes are sent
//! in Base64.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde::{Serialize, Serializer};

/// A request to a member's gateway. Its fields are the body.
#[derive(Serialize)]
#[serde(untagged)]
pub enum Call<'a> {
    Range(Range<'a>),
    Put(Put<'a>),
    Delete(Delete<'a>),
    /// Runs `success` if all of `compare` hold.
    Transaction {
        compare: Vec<Compare<'a>>,
        success: Vec<Step<'a>>,
    },
    GrantLease {
        #[serde(rename = "TTL")]
        seconds: u64,
    },
    ReadLease(Id),
    RevokeLease(Id),
    ListMembers {},
    AddMember {
        #[serde(rename = "peerURLs")]
        peer_urls: [String; 1],
        #[serde(rename = "isLearner")]
        is_learner: bool,
    },
    PromoteMember(Id),
    RemoveMember(Id),
    Status {},
    LogIn {
        name: &'a str,
        password: &'a str,
    },
}

impl Call<'_> {
    /// An empty transaction. It needs no permission or quorum, and its reply contains the cluster
    /// and member ids.
    pub const IDENTIFY: Call<'static> =
        Call::Transaction { compare: Vec::new(), success: Vec::new() };

    /// Returns the path below `/v3/`.
    pub fn path(&self) -> &'static str {
        match self {
            Call::Range(_) => "kv/range",
            Call::Put(_) => "kv/put",
            Call::Delete(_) => "kv/deleterange",
            Call::Transaction { .. } => "kv/txn",
            Call::GrantLease { .. } => "lease/grant",
            Call::ReadLease(_) => "lease/timetolive",
            Call::RevokeLease(_) => "lease/revoke",
            Call::ListMembers {} => "cluster/member/list",
            Call::AddMember { .. } => "cluster/member/add",
            Call::PromoteMember(_) => "cluster/member/promote",
            Call::RemoveMember(_) => "cluster/member/remove",
            Call::Status {} => "maintenance/status",
            Call::LogIn { .. } => "auth/authenticate",
        }
    }

    /// Returns `true` if the call may change a key, which makes it indeterminate without a reply.
    pub fn is_write(&self) -> bool {
        match self {
            Call::Put(_) | Call::Delete(_) => true,
            Call::Transaction { success, .. } => {
                success.iter().any(|step| !matches!(step, Step::Range(_)))
            }
            _ => false,
        }
    }
}

/// Reads `key`, or the range `key..range_end`.
#[derive(Default, Serialize)]
pub struct Range<'a> {
    pub key: Bytes<'a>,
    pub range_end: Bytes<'a>,
    /// The maximum number of keys to return, or 0 for no limit.
    pub limit: u64,
    /// The revision to read, or 0 for the newest.
    pub revision: u64,
    /// Lets the member answer from its own copy.
    pub serializable: bool,
    pub keys_only: bool,
    pub count_only: bool,
}

#[derive(Serialize)]
pub struct Put<'a> {
    pub key: Bytes<'a>,
    pub value: Bytes<'a>,
    pub lease: Number,
    /// Keeps the key's current lease.
    pub ignore_lease: bool,
}

#[derive(Serialize)]
pub struct Delete<'a> {
    pub key: Bytes<'a>,
}

/// A step of a transaction.
#[derive(Serialize)]
pub enum Step<'a> {
    #[serde(rename = "request_range")]
    Range(Range<'a>),
    #[serde(rename = "request_put")]
    Put(Put<'a>),
    #[serde(rename = "request_delete_range")]
    Delete(Delete<'a>),
}

impl<'a> Step<'a> {
    /// Returns a put of `value`, or a delete if there is none.
    pub fn write(
        key: Bytes<'a>,
        value: Option<&'a [u8]>,
        lease: Number,
        ignore_lease: bool,
    ) -> Step<'a> {
        match value {
            Some(value) => Step::Put(Put { key, value: Bytes(value), lease, ignore_lease }),
            None => Step::Delete(Delete { key }),
        }
    }
}

/// The condition that a key was created, or last written, at a revision. A missing key has the
/// revision 0.
#[derive(Serialize)]
#[serde(tag = "target")]
pub enum Compare<'a> {
    #[serde(rename = "CREATE")]
    Created { key: Bytes<'a>, create_revision: Number },
    #[serde(rename = "MOD")]
    Modified { key: Bytes<'a>, mod_revision: Number },
}

impl Compare<'_> {
    pub fn is_absent(key: Bytes) -> Compare {
        Compare::Created { key, create_revision: Number(0) }
    }
}

/// Names a lease or a member.
#[derive(Clone, Copy, Serialize)]
pub struct Id {
    #[serde(rename = "ID")]
    pub id: Number,
}

#[derive(Clone, Copy, Default)]
pub struct Bytes<'a>(pub &'a [u8]);

impl Serialize for Bytes<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&BASE64_STANDARD.encode(self.0))
    }
}

/// A 64-bit integer, sent to the gateway as a string. User-chosen lease ids may be negative.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Number(pub i128);

impl Serialize for Number {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}
