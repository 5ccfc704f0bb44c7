//! The replies of etcd, with the names of its API (`rpc.proto`).
//!
//! The gateway writes 64-bit numbers as strings and bytes in Base64. It omits fields that are zero,
//! false or empty, so a missing field has its default, unless etcd never leaves it empty. A field
//! that is present but malformed makes the whole reply invalid. Unknown fields are ignored.

use std::fmt::Display;
use std::str::FromStr;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use kvsim_core::types::{Found, Time, Version};
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer};

use super::NO_LEASE;
use super::call::{Call, Id, Number, Step};

/// The reply to a successful [`Call`].
#[derive(Deserialize)]
pub struct Reply<T> {
    pub header: Header,
    #[serde(flatten)]
    pub body: T,
}

impl<T: Body> Reply<T> {
    /// Returns `None` if `bytes` are not a valid reply to `call`.
    pub fn parse(bytes: &[u8], call: &Call) -> Option<Reply<T>> {
        let reply: Reply<T> = serde_json::from_slice(bytes).ok()?;
        if reply.body.fits(call) { Some(reply) } else { None }
    }
}

/// The fields of a reply beside its header.
pub trait Body: DeserializeOwned {
    /// Returns `true` if the fields are consistent with `call`.
    fn fits(&self, _call: &Call) -> bool {
        true
    }
}

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(default)]
pub struct Header {
    #[serde(deserialize_with = "number")]
    pub cluster_id: u64,
    /// The member that replied.
    #[serde(deserialize_with = "number")]
    pub member_id: u64,
    /// The store's revision after the call.
    #[serde(deserialize_with = "number")]
    pub revision: u64,
    #[serde(deserialize_with = "number")]
    pub raft_term: u64,
}

impl Header {
    /// Returns `member`'s id, qualified by the cluster id.
    pub fn qualified_id(&self, member: u64) -> String {
        format!("{member:x} of {:x}", self.cluster_id)
    }
}

/// A body whose fields kvsim does not need.
#[derive(Deserialize)]
pub struct Ignored {}

impl Body for Ignored {}

/// The result of a range, a put, a delete or a transaction.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct KeyResult {
    /// The keys that a range found.
    pub kvs: Vec<KeyValue>,
    /// True if the range has more keys than its limit.
    pub more: bool,
    /// The number of keys in the range.
    #[serde(deserialize_with = "number")]
    pub count: u64,
    /// The number of keys that a delete removed.
    #[serde(deserialize_with = "number")]
    pub deleted: u64,
    /// True if the conditions of a transaction held.
    pub succeeded: bool,
    /// One result for each step of a transaction that succeeded.
    pub responses: Vec<StepResult>,
}

impl KeyResult {
    /// Returns the first value of a range, with its version.
    pub fn found(&self) -> Found {
        let first = self.kvs.first()?;
        Some((first.value[..].into(), version_of(first.mod_revision)))
    }

    /// Returns the lease of the first value of a range.
    pub fn lease(&self) -> Number {
        match self.kvs.first() {
            Some(first) => Number(first.lease.into()),
            None => NO_LEASE,
        }
    }
}

impl Body for KeyResult {
    /// A step without its result would look like a missing key.
    fn fits(&self, call: &Call) -> bool {
        let Call::Transaction { compare, success } = call else { return true };
        if !self.succeeded {
            return !compare.is_empty();
        }
        self.responses.len() == success.len()
            && self.responses.iter().zip(success).all(|(result, step)| result.is_for(step))
    }
}

#[derive(Deserialize)]
pub struct KeyValue {
    #[serde(deserialize_with = "bytes")]
    pub key: Vec<u8>,
    #[serde(default, deserialize_with = "bytes")]
    value: Vec<u8>,
    #[serde(deserialize_with = "number")]
    mod_revision: u64,
    #[serde(default, deserialize_with = "number")]
    lease: i64,
}

/// The result of a [`Step`].
#[derive(Deserialize)]
pub enum StepResult {
    #[serde(rename = "response_range")]
    Range(KeyResult),
    #[serde(rename = "response_put")]
    Put(KeyResult),
    #[serde(rename = "response_delete_range")]
    Delete(KeyResult),
}

impl StepResult {
    pub fn result(&self) -> &KeyResult {
        match self {
            StepResult::Range(result) | StepResult::Put(result) | StepResult::Delete(result) => {
                result
            }
        }
    }

    fn is_for(&self, step: &Step) -> bool {
        matches!(
            (self, step),
            (StepResult::Range(_), Step::Range(_))
                | (StepResult::Put(_), Step::Put(_))
                | (StepResult::Delete(_), Step::Delete(_))
        )
    }
}

#[derive(Deserialize)]
pub struct Lease {
    #[serde(rename = "ID", deserialize_with = "number")]
    id: i64,
    /// The remaining whole seconds, or -1 if the lease has expired.
    #[serde(rename = "TTL", default, deserialize_with = "number")]
    pub ttl: i64,
    #[serde(rename = "grantedTTL", default, deserialize_with = "number")]
    pub granted_ttl: u64,
}

impl Lease {
    pub fn id(&self) -> Id {
        Id { id: Number(self.id.into()) }
    }
}

impl Body for Lease {}

#[derive(Deserialize)]
pub struct MemberList {
    #[serde(default)]
    pub members: Vec<Member>,
}

impl Body for MemberList {}

#[derive(Deserialize)]
pub struct Member {
    #[serde(rename = "ID", deserialize_with = "number")]
    pub id: u64,
    /// `None` until the member has started.
    pub name: Option<String>,
    #[serde(rename = "peerURLs", default)]
    pub peer_urls: Vec<String>,
    #[serde(rename = "clientURLs", default)]
    pub client_urls: Vec<String>,
    #[serde(rename = "isLearner", default)]
    pub is_learner: bool,
}

impl Member {
    pub fn id(&self) -> Id {
        Id { id: Number(self.id.into()) }
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Status {
    pub version: Option<String>,
    /// The leader's member id, or 0 without a leader.
    #[serde(deserialize_with = "number")]
    pub leader: u64,
    #[serde(rename = "dbSize", deserialize_with = "number")]
    pub db_size: u64,
    /// The quota in bytes. It is 0 before etcd 3.6, and negative if the limit is off.
    #[serde(rename = "dbSizeQuota", deserialize_with = "number")]
    pub db_size_quota: i64,
    #[serde(rename = "isLearner")]
    pub is_learner: bool,
    /// The active alarms, among other problems.
    pub errors: Vec<String>,
}

impl Body for Status {}

#[derive(Deserialize)]
pub struct Login {
    pub token: String,
}

impl Body for Login {}

/// Converts a revision to a version: 7 becomes `7.0.0`.
pub fn version_of(revision: u64) -> Version {
    Version { time: Time(revision), ..Version::ZERO }
}

/// Parses a 64-bit integer from a string.
fn number<'de, D: Deserializer<'de>, T: FromStr<Err: Display>>(field: D) -> Result<T, D::Error> {
    String::deserialize(field)?.parse().map_err(D::Error::custom)
}

/// Decodes bytes from Base64.
fn bytes<'de, D: Deserializer<'de>>(field: D) -> Result<Vec<u8>, D::Error> {
    BASE64_STANDARD.decode(String::deserialize(field)?).map_err(D::Error::custom)
}

#[cfg(test)]
mod tests {
    use super::super::call::{Bytes, Compare, Range};
    use super::*;

    fn parse<T: Body>(call: &Call, fields: &str) -> Option<T> {
        let text = format!(r#"{{"header":{{"revision":"3"}},{fields}}}"#);
        Reply::parse(text.as_bytes(), call).map(|reply| reply.body)
    }

    fn range(fields: &str) -> Option<KeyResult> {
        parse(&Call::Range(Range::default()), fields)
    }

    #[test]
    fn range_has_value_version_and_lease() {
        let fields = r#""kvs":[{"key":"Yg==","mod_revision":"3","value":"YQ==","lease":"-5"}]"#;

        let result = range(fields).unwrap();

        assert_eq!(result.found(), Some((b"a"[..].into(), version_of(3))));
        assert_eq!(result.lease().0, -5);
    }

    #[test]
    fn omitted_fields_have_their_defaults() {
        let result = range(r#""kvs":[{"key":"YQ==","mod_revision":"2","version":"1"}]"#).unwrap();

        assert_eq!(result.found(), Some((b""[..].into(), version_of(2))));
        assert_eq!(result.lease().0, 0);
        assert_eq!(range(r#""unknown":1"#).unwrap().found(), None);
    }

    #[test]
    fn malformed_fields_are_rejected() {
        for fields in [
            r#""kvs":[{"key":"YQ==","mod_revision":"2","value":"not base64"}]"#,
            r#""kvs":[{"key":"!","mod_revision":"2"}]"#,
            r#""kvs":[{"key":"YQ==","mod_revision":"two"}]"#,
            r#""kvs":[{"key":"YQ==","mod_revision":"2","lease":""}]"#,
            r#""kvs":[{"key":"YQ=="}]"#,
            r#""kvs":"none""#,
            r#""deleted":"-1""#,
            r#""count":"18446744073709551616""#,
            r#""succeeded":"true""#,
        ] {
            assert!(range(fields).is_none(), "{fields}");
        }
    }

    #[test]
    fn transaction_needs_a_result_per_step() {
        let read = |compare, fields| {
            let call = Call::Transaction { compare, success: vec![Step::Range(Range::default())] };
            parse::<KeyResult>(&call, fields)
        };

        assert!(read(vec![], r#""succeeded":true,"responses":[{"response_range":{}}]"#).is_some());
        assert!(read(vec![], r#""succeeded":true,"responses":[{"response_put":{}}]"#).is_none());
        assert!(read(vec![], r#""succeeded":true"#).is_none());

        // Only a transaction with a condition can fail.
        assert!(read(vec![], r#""succeeded":false"#).is_none());
        assert!(read(vec![Compare::is_absent(Bytes(b"a"))], r#""succeeded":false"#).is_some());
    }

    #[test]
    fn lease_needs_an_id() {
        let lease = |fields| parse::<Lease>(&Call::GrantLease { seconds: 1 }, fields);

        assert_eq!(lease(r#""ID":"7","TTL":"-1""#).unwrap().ttl, -1);
        assert!(lease(r#""TTL":"60""#).is_none());
    }

    #[test]
    fn unstarted_member_has_no_name() {
        let fields = r#""members":[{"ID":"10276657743932975437","isLearner":true}]"#;

        let list: MemberList = parse(&Call::ListMembers {}, fields).unwrap();

        assert_eq!(list.members[0].id, 10_276_657_743_932_975_437);
        assert_eq!(list.members[0].name, None);
        assert!(list.members[0].is_learner);
    }
}
