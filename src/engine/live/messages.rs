//! The messages of our HTTP protocol. A node writes these types, and clients and other nodes read
//! the same ones. A *page* is the body of the response to a `GET`. In all messages, `node` is a
//! node's name and `number` its [`NodeId`].
//!
//! A missing or mistyped field is an error that names the field; nothing defaults to 0. Nullable
//! fields use `Option::deserialize`, because serde would otherwise treat a missing field as null.
//! Unknown fields are ignored.
//!
//! The body of `POST /txn` is in [`transaction`](super::transaction).

use std::sync::Arc;

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use kvsim_core::protocol::wire::PeerAddr;
use kvsim_core::ring::topology::Stage;
use kvsim_core::storage::store::{KeyListing, StoreCounters};
use kvsim_core::types::{Epoch, NodeId, Value};
use kvsim_sim::api::summary::saturating_sum;
use kvsim_sim::api::{
    AdminCommand, Diagnostic, ErrorCode, MemberState, NodeState, OperationCounts, OperationMetrics,
    PairReport,
};
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::identity::cluster_number;

/// `GET /status`: a node's report on itself.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct StatusPage {
    pub node: String,
    /// Null until the node is in a cluster, like `cluster`.
    #[serde(deserialize_with = "Option::deserialize")]
    pub number: Option<NodeId>,
    #[serde(deserialize_with = "Option::deserialize")]
    pub address: Option<String>,
    #[serde(with = "own_state")]
    pub state: NodeState,
    /// The reason that the node is not serving clients, with a hint.
    #[serde(deserialize_with = "Option::deserialize")]
    pub outage: Option<String>,
    #[serde(deserialize_with = "Option::deserialize")]
    pub cluster: Option<ClusterId>,
    pub epoch: Epoch,
    #[serde(rename = "copies")]
    pub replicas: u8,
    #[serde(deserialize_with = "Option::deserialize")]
    pub ring_change: Option<Stage>,
    #[serde(deserialize_with = "Option::deserialize")]
    pub leader: Option<String>,
    /// True if the node has lost its vote along with part of its WAL.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lost_vote: bool,
    pub term: u64,
    pub keys: u64,
    #[serde(flatten, deserialize_with = "store_counters")]
    pub store: StoreCounters,
    pub in_flight: u64,
    /// The hints that wait for unreachable replicas.
    pub hints: u64,
    pub operations: EndedOperations,
    /// The same operations by kind, with the latencies of the successful ones.
    pub latencies: Vec<OperationMetrics>,
    /// The last join that the node has led, unless that was aborted or left to another leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_join: Option<JoinStatus>,
}

/// A join as its leader sees it. The [`JoinResponse`] cannot carry the transfers, because it
/// precedes them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct JoinStatus {
    /// The number of the joining node.
    pub number: NodeId,
    /// The transfers; null until the join is complete.
    #[serde(deserialize_with = "Option::deserialize")]
    pub pairs: Option<Vec<PairReport>>,
    /// The replicas that the join would have copied from, had they answered.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub copied_without: Vec<String>,
}

impl StatusPage {
    /// Returns true if the node is in no cluster, and is not trying to join one.
    pub(crate) fn is_undecided(&self) -> bool {
        self.cluster.is_none() && self.state != NodeState::Joining
    }

    /// Returns the counts of the operations that the node has coordinated.
    pub(crate) fn operation_counts(&self) -> OperationCounts {
        let EndedOperations { ok, failed, indeterminate } = self.operations;
        let in_flight = self.in_flight;
        let issued = saturating_sum([ok, failed, indeterminate, in_flight]);
        OperationCounts { issued, ok, failed, indeterminate, in_flight }
    }
}

/// The operations that a node has answered, by outcome.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct EndedOperations {
    pub ok: u64,
    pub failed: u64,
    pub indeterminate: u64,
}

/// `GET /ring`: all that a client needs to compute the ring.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RingPage {
    /// Null until the node is in a cluster.
    #[serde(deserialize_with = "Option::deserialize")]
    pub cluster: Option<ClusterId>,
    pub epoch: Epoch,
    #[serde(rename = "copies")]
    pub replicas: u8,
    #[serde(deserialize_with = "Option::deserialize")]
    pub ring_change: Option<Stage>,
    /// Empty until the node has joined.
    pub members: Vec<RingMember>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RingMember {
    pub node: String,
    pub number: NodeId,
    #[serde(deserialize_with = "Option::deserialize")]
    pub address: Option<String>,
    pub vnodes: u16,
    /// The share of the hash space for which it is the primary, from 0 to 1.
    pub share: f64,
}

/// `GET /members`: the members as a node knows them from gossip.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct MembersPage {
    pub epoch: Epoch,
    pub members: Vec<GossipMember>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct GossipMember {
    pub node: String,
    pub number: NodeId,
    #[serde(deserialize_with = "Option::deserialize")]
    pub address: Option<String>,
    #[serde(rename = "standing")]
    pub state: MemberState,
    /// The suspicion level from the phi accrual failure detector.
    pub phi: f64,
    pub incarnation: u64,
    /// The epoch that the member last reported.
    pub epoch: Epoch,
    pub in_ring: bool,
    pub voter: bool,
}

/// `GET /keys`: a part of a node's own table. Bytes that are not UTF-8 go into a field that ends in
/// `_base64`.
#[derive(Serialize)]
pub(crate) struct KeysPage {
    keys: Vec<ListedKey>,
    /// The key after which the next page begins. On the last page it is null (`Some(None)`). It is
    /// absent (`None`) only if `next_base64` is set.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<Option<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_base64: Option<String>,
}

#[derive(Serialize)]
struct ListedKey {
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    version: String,
    /// True if the key has a value that has not expired.
    value: bool,
    /// True if the key has a transaction's pending write.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    intent: bool,
}

impl ListedKey {
    fn new(entry: &KeyListing) -> ListedKey {
        let (key, key_base64) = text_or_base64(entry.key.bytes());
        let version = entry.version.to_string();
        ListedKey { key, key_base64, version, value: entry.visible, intent: entry.has_intent }
    }
}

impl KeysPage {
    pub(crate) fn new(listing: &[KeyListing], has_more: bool) -> KeysPage {
        let (next, next_base64) = match listing.last() {
            Some(last) if has_more => text_or_base64(last.key.bytes()),
            _ => (None, None),
        };
        // A cursor in Base64 replaces the `next` field, because a null there would end the listing.
        let next = if next_base64.is_some() { None } else { Some(next) };
        let keys = listing.iter().map(ListedKey::new).collect();
        KeysPage { keys, next, next_base64 }
    }
}

/// The body of the response to a write of one key.
#[derive(Serialize, Deserialize)]
pub(crate) struct WriteReply {
    /// The result of an increment.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// Whether a delete has found a value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub existed: Option<bool>,
    pub version: String,
}

/// The replicas that took part in a request for one key. They are in headers, since the body may be
/// the value.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Quorum {
    /// The replicas of the key, in preference order.
    pub replicas: Vec<Arc<str>>,
    /// The replicas that answered before the client got its response, in order of arrival.
    pub acks: Vec<Arc<str>>,
    /// The number of answers needed.
    pub needed: usize,
}

impl Quorum {
    pub(crate) fn headers(&self) -> HeaderMap {
        let Quorum { replicas, acks, needed } = self;
        let fields =
            [(REPLICAS, replicas.join(",")), (ACKS, acks.join(",")), (NEEDED, needed.to_string())];
        let mut headers = HeaderMap::new();
        for (header, text) in fields {
            // Node names are valid here: they consist of letters, digits, '.', '_' and '-'.
            if let Ok(value) = HeaderValue::try_from(text) {
                headers.insert(header, value);
            }
        }
        headers
    }

    pub(crate) fn from_headers(headers: &HeaderMap) -> Result<Quorum, BadField> {
        let names = |list: &str| Some(list.split_terminator(',').map(Arc::from).collect());
        Ok(Quorum {
            replicas: header(headers, &REPLICAS, names)?,
            acks: header(headers, &ACKS, names)?,
            needed: header(headers, &NEEDED, |number| number.parse().ok())?,
        })
    }
}

/// The body of a response that reports an error: the JSON that the prompt prints for errors, and
/// its parts.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct ErrorReply {
    /// Always null, because no prompt command is involved. Omitted inside a repair report.
    #[serde(skip_serializing_if = "Option::is_none", skip_deserializing)]
    #[cfg_attr(test, ts(optional))]
    pub command: Option<()>,
    #[serde(skip_deserializing)]
    ok: bool,
    /// Null if a key was not found.
    #[serde(deserialize_with = "Option::deserialize")]
    pub code: Option<String>,
    /// The full human-readable text. Programs should use the fields below.
    #[serde(skip_deserializing)]
    message: String,
    problem: String,
    /// True if the text says that nothing was changed.
    unchanged: bool,
    #[serde(deserialize_with = "Option::deserialize")]
    hint: Option<String>,
    indeterminate: bool,
}

impl ErrorReply {
    pub(crate) fn new(error: &Diagnostic) -> ErrorReply {
        ErrorReply {
            command: Some(()),
            ok: false,
            code: error.code.map(|code| code.name().to_owned()),
            message: error.without_code(),
            problem: error.message.clone(),
            unchanged: error.says_unchanged,
            hint: error.hint.clone(),
            indeterminate: error.is_indeterminate,
        }
    }

    /// A newer node may send a code that is unknown here. That becomes E199, and the message names
    /// the node's code.
    pub(crate) fn diagnostic(&self) -> Diagnostic {
        let known = self.code.as_deref().and_then(ErrorCode::from_name);
        let message = match &self.code {
            Some(unknown) if known.is_none() => {
                format!("the node reports {unknown}: {}", self.problem)
            }
            _ => self.problem.clone(),
        };
        Diagnostic {
            code: known.or(Some(ErrorCode::Unknown)),
            message,
            hint: self.hint.clone(),
            says_unchanged: self.unchanged,
            is_indeterminate: self.indeterminate,
        }
    }
}

/// `POST /init`: tells an undecided node which cluster to be in. Any other node ignores it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Decision {
    /// Start a new cluster, as its only member.
    Found,
    /// Join through the node at `contact`, which must be in `cluster` if that is given.
    Join { contact: String, cluster: Option<ClusterId> },
}

/// `POST /peer/join`: any request from a member or a joining node, not only a join.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Rpc {
    /// The number of times it was forwarded to the leader: at most once.
    #[serde(rename = "passed_on")]
    pub forwards: u8,
    #[serde(rename = "wish")]
    pub request: RpcRequest,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RpcRequest {
    /// Adds the sender to the ring. The sender gets a [`JoinResponse`] once a majority knows of
    /// it, and must then listen at `address`.
    Join {
        #[serde(rename = "label")]
        name: String,
        address: String,
        /// The sender's `--replicas` and `--vnodes`. The cluster must agree with those given.
        #[serde(skip_serializing_if = "Option::is_none")]
        replicas: Option<u8>,
        #[serde(skip_serializing_if = "Option::is_none")]
        vnodes: Option<u16>,
    },
    /// Asks for the [`JoinResponse`] of a member that has lost its directory. It is `null` if no
    /// member has that name.
    Identify {
        #[serde(rename = "label")]
        name: String,
    },
    /// An operator's command to the leader.
    Change(AdminCommand),
    /// Asks for a list of [`PeerAddr`]s.
    Peers,
}

/// The response to an [`RpcRequest`]. It is untagged on the wire, because the sender knows which
/// type to expect.
#[derive(Serialize)]
#[serde(untagged)]
pub(crate) enum RpcResponse {
    Joined(Option<JoinResponse>),
    Peers(Vec<PeerAddr>),
    Removed(RemovalReply),
    Repaired(RepairReply),
    Cleared(ClearReply),
}

/// The information that a joining node needs.
#[derive(Serialize, Deserialize)]
pub(crate) struct JoinResponse {
    pub cluster: ClusterId,
    #[serde(rename = "copies")]
    pub replicas: u8,
    pub vnodes: u16,
    /// The number of the joining node.
    pub number: NodeId,
    /// The number of the node that answers.
    pub contact: NodeId,
    /// The addresses of the other nodes.
    pub book: Vec<PeerAddr>,
}

/// The result of [`AdminCommand::RemoveNodes`].
#[derive(Serialize, Deserialize)]
pub(crate) struct RemovalReply {
    /// The names, separated by commas.
    pub removed: String,
    pub pairs: Vec<PairReport>,
    /// The replicas that the removal would have copied from, had they answered.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub copied_without: Vec<String>,
    /// The warnings of a forced removal.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

/// The result of [`AdminCommand::Repair`].
#[derive(Serialize, Deserialize)]
pub(crate) struct RepairReply {
    pub pairs: Vec<PairReport>,
    /// The nodes that did not answer.
    pub left_out: Vec<String>,
    /// The number of digests that were requested to compare the replicas.
    pub digests: u64,
    /// The number of tombstones that may now be purged.
    pub tombstones: u64,
    /// The number of values that a replica dropped, because they were deleted while it was away.
    pub dropped: u64,
    /// The voters that a forced repair has appointed first, if any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub appointed: Vec<String>,
    /// What that appointment may have undone.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// The error that `POST /repair` adds if nodes were left out.
    #[serde(flatten, skip_deserializing)]
    pub error: Option<ErrorReply>,
}

/// The result of [`AdminCommand::ClearData`].
#[derive(Serialize, Deserialize)]
pub(crate) struct ClearReply {
    pub cleared: bool,
}

/// A cluster id. Serialized as hexadecimal, because JSON parsers round large numbers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ClusterId(pub u64);

impl Serialize for ClusterId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&format!("{:016x}", self.0))
    }
}

impl<'de> Deserialize<'de> for ClusterId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<ClusterId, D::Error> {
        let number = cluster_number(&String::deserialize(deserializer)?);
        number.map(ClusterId).ok_or_else(|| D::Error::custom("expected 16 hexadecimal digits"))
    }
}

/// A node reports its own state as `serving`, which the prompt shows as `up`.
mod own_state {
    use kvsim_sim::api::NodeState;
    use serde::de::IntoDeserializer;
    use serde::{Deserialize, Deserializer, Serializer};

    pub fn serialize<S: Serializer>(state: &NodeState, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(if *state == NodeState::Up { SERVING } else { state.name() })
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<NodeState, D::Error> {
        let name = String::deserialize(deserializer)?;
        if name == SERVING {
            Ok(NodeState::Up)
        } else {
            NodeState::deserialize(name.into_deserializer())
        }
    }

    const SERVING: &str = "serving";
}

/// Reads flattened counters, and names an invalid one. serde reads them only after all other
/// fields, so the position in its own error would point to the wrong field.
fn store_counters<'de, D: Deserializer<'de>>(deserializer: D) -> Result<StoreCounters, D::Error> {
    let fields = serde_json::Value::deserialize(deserializer)?;
    for name in StoreCounters::NAMES {
        if fields.get(name).is_some_and(|value| !value.is_u64()) {
            return Err(D::Error::custom(BadField::invalid(name)));
        }
    }
    StoreCounters::deserialize(fields).map_err(D::Error::custom)
}

/// A decoding error that names the offending field.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct BadField(String);

impl BadField {
    pub(crate) fn missing(name: &str) -> BadField {
        BadField(format!("missing field `{name}`"))
    }

    pub(crate) fn invalid(name: &str) -> BadField {
        BadField(format!("invalid field `{name}`"))
    }

    fn in_json(body: &[u8], error: &serde_json::Error) -> BadField {
        let problem: String = error.to_string().chars().take(MAX_PROBLEM_CHARS).collect();
        let names_field =
            problem.starts_with("missing field") || problem.starts_with("invalid field");
        if error.is_eof() || names_field {
            return BadField(problem);
        }

        // serde reports only the line and column of an invalid value. Take the text up to there,
        // and find the last `"name":` in it.
        let lines =
            body.split_inclusive(|byte| *byte == b'\n').take(error.line().saturating_sub(1));
        let end = lines.map(<[u8]>::len).sum::<usize>() + error.column();
        let before = String::from_utf8_lossy(body.get(..end).unwrap_or(body));
        if let Some((through_name, _)) = before.rsplit_once("\":")
            && let Some((_, name)) = through_name.rsplit_once('"')
        {
            return BadField(format!("invalid field `{name:.MAX_PROBLEM_CHARS$}`: {problem}"));
        }
        BadField(problem)
    }
}

/// Parses a body.
pub(crate) fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, BadField> {
    serde_json::from_slice(body).map_err(|error| BadField::in_json(body, &error))
}

/// Converts a message to a JSON value.
pub(crate) fn encode(message: &impl Serialize) -> serde_json::Value {
    serde_json::to_value(message).expect("all map keys are strings")
}

/// Parses a required header.
pub(crate) fn header<T>(
    headers: &HeaderMap,
    name: &HeaderName,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<T, BadField> {
    let value = headers.get(name).ok_or_else(|| BadField::missing(name.as_str()))?;
    value.to_str().ok().and_then(parse).ok_or_else(|| BadField::invalid(name.as_str()))
}

/// Encodes bytes for a text field if they are UTF-8, or else for its `_base64` counterpart.
/// Returns the two fields in that order.
pub(super) fn text_or_base64(bytes: &[u8]) -> (Option<String>, Option<String>) {
    match str::from_utf8(bytes) {
        Ok(text) => (Some(text.to_owned()), None),
        Err(_) => (None, Some(BASE64_STANDARD.encode(bytes))),
    }
}

/// Reverses [`text_or_base64`].
pub(super) fn bytes_of(
    text: Option<String>,
    base64: Option<String>,
) -> Result<Option<Value>, &'static str> {
    match (text, base64) {
        (text, None) => Ok(text.map(|text| text.as_bytes().into())),
        (None, Some(base64)) => {
            Ok(Some(BASE64_STANDARD.decode(base64).map_err(|_| "bad Base64")?.into()))
        }
        (Some(_), Some(_)) => Err("an element has a field both as text and in Base64"),
    }
}

/// Limits parser messages, which may quote a whole field.
pub(super) const MAX_PROBLEM_CHARS: usize = 200;
const REPLICAS: HeaderName = HeaderName::from_static("kvsim-replicas");
const ACKS: HeaderName = HeaderName::from_static("kvsim-acks");
const NEEDED: HeaderName = HeaderName::from_static("kvsim-needed");
/// A value's expiry time, in microseconds on the nodes' clock.
pub(crate) const EXPIRES: HeaderName = HeaderName::from_static("kvsim-expires-us");
/// A value's remaining TTL, in microseconds.
pub(crate) const TTL: HeaderName = HeaderName::from_static("kvsim-ttl-us");

#[cfg(test)]
pub(crate) mod tests;
