//! The reply of etcd to a call that has failed.
//!
//! A gRPC status code has several causes, and etcd's own client tells them apart by their text
//! (`rpctypes/error.go`). That happens here, and nowhere else.

use kvsim_sim::api::{Error, ErrorCode};
use serde::Deserialize;
use ureq::http::StatusCode;

use super::call::Call;
use crate::engine::adapter::{Endpoint, denied, error, full, refused, unconfirmed, unexplained};

/// A failure, with etcd's words for it.
pub struct Failure {
    pub cause: Cause,
    why: String,
}

/// Each cause but the last three proves that the call had no effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cause {
    /// The token has expired, or the users or roles have changed since the login.
    StaleToken,
    Denied,
    /// A login was sent, but the cluster has no authentication.
    NoAuthentication,
    /// The member is a learner, which serves only its status and serializable reads.
    Learner,
    /// The request exceeds `--max-request-bytes`.
    TooLarge,
    /// The server has no such path, because its JSON gateway is off or it is no etcd.
    NoGateway,
    /// The revision of a read is compacted, or the member has yet to reach it.
    NoRevision,
    Invalid,
    /// The database is full. etcd may say so after it has applied a write.
    Full,
    /// The member has no leader, or has waited for the others in vain.
    NoMajority,
    Unknown,
}

/// The body of the reply.
#[derive(Default, Deserialize)]
struct GrpcStatus {
    code: Option<u64>,
    message: Option<String>,
}

impl Failure {
    /// Parses a reply to `call` that reports a failure, or is invalid.
    pub fn parse(call: &Call, status: StatusCode, body: &[u8]) -> Failure {
        let GrpcStatus { code, message } = serde_json::from_slice(body).unwrap_or_default();
        let why = message.unwrap_or_else(|| "not a valid etcd response".to_owned());
        let is_login = matches!(call, Call::LogIn { .. });

        // etcd's versions differ in the codes of some of these, and in the prefix of their text.
        let cause = match (code, why.rsplit(": ").next().unwrap_or_default()) {
            (None, _) if status == StatusCode::NOT_FOUND => Cause::NoGateway,
            (None, _) => Cause::Unknown,
            (Some(UNAUTHENTICATED), _)
            | (_, "revision of auth store is old" | "revision in header is old") => {
                Cause::StaleToken
            }
            (_, "authentication is not enabled") => Cause::NoAuthentication,
            (_, "rpc not supported for learner") => Cause::Learner,
            (
                _,
                "required revision has been compacted" | "required revision is a future revision",
            ) => Cause::NoRevision,
            (_, "database space exceeded") => Cause::Full,
            (Some(INVALID_ARGUMENT), "request is too large") => Cause::TooLarge,
            (Some(RESOURCE_EXHAUSTED), text) if is_about_size(call, text) => Cause::TooLarge,
            (Some(PERMISSION_DENIED), _) | (_, "user name is empty") => Cause::Denied,
            (Some(INVALID_ARGUMENT), _) if is_login => Cause::Denied,
            (Some(INVALID_ARGUMENT), _) => Cause::Invalid,
            (Some(UNAVAILABLE | DEADLINE_EXCEEDED), _) | (_, "context deadline exceeded") => {
                Cause::NoMajority
            }
            _ => Cause::Unknown,
        };
        Failure { cause, why }
    }

    /// Returns the error of `call`, which `node` has answered with this failure.
    pub fn into_error(self, node: &Endpoint, call: &Call) -> Error {
        let Failure { cause, why } = self;
        let name = &node.name;
        match cause {
            Cause::StaleToken | Cause::Denied | Cause::NoAuthentication => denied(node, why),
            // With this code, a client tries the next member.
            Cause::Learner => error(
                ErrorCode::NoAnswer,
                format!(
                    "{name} is a learner, which serves only reads at `one`, and only if the URL \
                     names it"
                ),
                "use a member that votes",
            ),
            Cause::TooLarge => error(
                ErrorCode::TooLarge,
                format!("{name} refused the request for its size ({why})"),
                "store a smaller value, or raise etcd's `--max-request-bytes`",
            ),
            Cause::NoGateway => error(
                ErrorCode::Unsupported,
                format!("{name} does not serve etcd's JSON gateway, which kvsim needs"),
                "for a kvsim node, use `kvsim://`; for etcd, check that this is its client port, \
                 and set its `enable-grpc-gateway` to true",
            ),
            // With this code, a dump goes on at the newest revision.
            Cause::NoRevision => error(ErrorCode::ConditionFailed, why, "try again"),
            Cause::Invalid => refused(node, why),
            Cause::Full => full(node, why, call.is_write()),
            Cause::NoMajority => unconfirmed(node, why, call.is_write()),
            Cause::Unknown => unexplained(node, why, call.is_write()),
        }
    }
}

/// Returns true if gRPC has refused a write for its size. It has the same words for a large reply,
/// which only a read can have.
fn is_about_size(call: &Call, text: &str) -> bool {
    call.is_write() && text.starts_with("received message larger than max")
}

const INVALID_ARGUMENT: u64 = 3;
const DEADLINE_EXCEEDED: u64 = 4;
const PERMISSION_DENIED: u64 = 7;
const RESOURCE_EXHAUSTED: u64 = 8;
const UNAVAILABLE: u64 = 14;
const UNAUTHENTICATED: u64 = 16;

#[cfg(test)]
mod tests {
    use super::super::call::{Bytes, Delete, Range};
    use super::super::reply::{KeyResult, Reply};
    use super::*;

    const WRITE: Call = Call::Delete(Delete { key: Bytes(b"a") });

    fn is_indeterminate(call: &Call, reply: &str) -> bool {
        let failure = Failure::parse(call, StatusCode::OK, reply.as_bytes());
        failure.into_error(&Endpoint::named("a", "a:1"), call).is_indeterminate()
    }

    #[test]
    fn invalid_reply_leaves_only_writes_indeterminate() {
        for reply in [r#"{"header":{},"deleted":"x"}"#, r#"{"header":{"revision":1.5}}"#, "{}", "<"]
        {
            assert!(Reply::<KeyResult>::parse(reply.as_bytes(), &WRITE).is_none());
            assert!(is_indeterminate(&WRITE, reply));
            assert!(!is_indeterminate(&Call::Range(Range::default()), reply));
        }
    }

    #[test]
    fn only_a_missing_majority_calls_for_a_failover() {
        for (code, message, is_advised) in [
            (14, "etcdserver: no leader", true),
            (2, "context deadline exceeded", true),
            (3, "etcdserver: too many operations in txn request", false),
            (15, "etcdserver: corrupt cluster", false),
        ] {
            let reply = serde_json::json!({ "code": code, "message": message }).to_string();
            let failure = Failure::parse(&WRITE, StatusCode::OK, reply.as_bytes());
            let text = failure.into_error(&Endpoint::named("a", "a:1"), &WRITE).to_string();
            assert!(text.contains(message), "{text}");
            assert_eq!(text.contains("failover"), is_advised, "{text}");
        }
    }

    #[test]
    fn exhausted_resource_is_definite_only_for_the_size() {
        for (message, is_unknown) in [
            ("grpc: received message larger than max (900013 vs. 786432)", false),
            ("etcdserver: mvcc: database space exceeded", true),
            ("etcdserver: too many requests", true),
        ] {
            let reply = serde_json::json!({ "code": 8, "message": message }).to_string();
            assert_eq!(is_indeterminate(&WRITE, &reply), is_unknown, "{message}");
        }
    }
}
