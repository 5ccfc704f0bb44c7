//! The errors of adapters.
//!
//! A request succeeds, fails or is indeterminate, and the errors here preserve that distinction. A
//! timed-out write may still take effect, so recording it as failed could make a correct store look
//! faulty.
//!
//! A *guest*, a session on somebody else's etcd, Valkey or Redis, sees these errors too. So the
//! hints must not suggest `heal` or `restart`, which a guest cannot use. An error whose cause is
//! unknown has the server's words, and no guess.

use std::fmt::Display;
use std::io::{self, ErrorKind};

use kvsim_sim::api::{Diagnostic, Error, ErrorCode};

use super::Endpoint;
use crate::engine::live::connecting::never_connected;

/// Creates a definite error: the request had no effect.
pub fn error(code: ErrorCode, message: impl Into<String>, hint: impl Into<String>) -> Error {
    Error::External(Diagnostic::new(code, message).hint(hint))
}

/// Replaces the hint of an error.
pub fn with_hint(error: &Error, hint: impl Into<String>) -> Error {
    Error::External(error.diagnostic().hint(hint))
}

/// Returns true if the error shows that its node is down, or cannot be reached from here.
pub fn is_absence(error: &Error) -> bool {
    matches!(error.code(), ErrorCode::NoAnswer | ErrorCode::Timeout | ErrorCode::NodeState)
}

/// Returns E145: the request was not sent.
pub fn unreachable(node: &Endpoint, why: impl Display) -> Error {
    let message = format!("cannot connect to {}: {why}", node.name);
    error(ErrorCode::NoAnswer, message, "check that the node is running, or run `wait failover`")
}

/// Returns E136: the server at an advertised address could not be verified, so no key was sent to
/// it.
pub fn unproven(node: &Endpoint) -> Error {
    let message = format!(
        "the server at {} cannot prove that it is the cluster's node {}",
        node.address, node.name
    );
    error(
        ErrorCode::NodeState,
        message,
        "pass `--connect` an address that reaches that node from this machine",
    )
}

/// Returns E203: the node rejected the request.
pub fn refused(node: &Endpoint, why: impl Display) -> Error {
    let message = format!("{} refused the request: {why}", node.name);
    Error::External(Diagnostic::new(ErrorCode::Unavailable, message))
}

/// Returns E203: the node rejected the request, because it misses other nodes.
pub fn unavailable(node: &Endpoint, why: impl Display) -> Error {
    let hint = "if nodes are down or unreachable, bring them back or run `wait failover`";
    with_hint(&refused(node, why), hint)
}

/// Returns E124: the node rejects writes because it is out of space.
pub fn full(node: &Endpoint, why: impl Display, is_indeterminate: bool) -> Error {
    let effect = if is_indeterminate { MAY_TAKE_EFFECT } else { "" };
    let diagnostic =
        Diagnostic::new(ErrorCode::NoRoom, format!("{} is full ({why}){effect}", node.name));
    Error::External(Diagnostic {
        is_indeterminate,
        ..diagnostic.hint("free some space in the store, or raise its limit")
    })
}

/// Returns E122: the node does not accept this user.
pub fn denied(node: &Endpoint, why: impl Display) -> Error {
    let hint = "set `KVSIM_PASSWORD` (and `KVSIM_USER`, if needed) to log in with the required \
         permissions";
    error(ErrorCode::AccessDenied, format!("{} denied access: {why}", node.name), hint)
}

/// Returns E202: the request was sent, and the node or those that it needs did not answer.
pub fn unconfirmed(node: &Endpoint, why: impl Display, is_write: bool) -> Error {
    let then = if is_write { REPEAT_WRITE } else { "try again" };
    let hint = format!("bring the nodes back or run `wait failover`, then {then}");
    with_hint(&unexplained(node, why, is_write), hint)
}

/// Returns E202: the node's reply does not tell the outcome of the request.
pub fn unexplained(node: &Endpoint, why: impl Display, is_write: bool) -> Error {
    let name = &node.name;
    Error::External(if is_write {
        let message = format!("{name} did not confirm the write ({why}){MAY_TAKE_EFFECT}");
        let diagnostic = Diagnostic::new(ErrorCode::Timeout, message).hint(REPEAT_WRITE);
        Diagnostic { is_indeterminate: true, ..diagnostic }
    } else {
        Diagnostic::new(ErrorCode::Timeout, format!("{name} did not confirm the request ({why})"))
    })
}

/// Returns E147: the store cannot do this.
pub fn unsupported(message: impl Into<String>, hint: &str) -> Error {
    error(ErrorCode::Unsupported, message, hint)
}

/// Describes the failure of a connection in plain words.
pub fn describe(failure: &io::Error) -> String {
    match failure.kind() {
        // On Unix, the timeout of a socket is reported as `WouldBlock`.
        ErrorKind::TimedOut | ErrorKind::WouldBlock => TIMED_OUT.to_owned(),
        ErrorKind::ConnectionRefused => "connection refused".to_owned(),
        _ if is_closed(failure) => "the connection was closed".to_owned(),
        _ => failure.to_string(),
    }
}

pub fn is_closed(failure: &io::Error) -> bool {
    use ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    matches!(failure.kind(), UnexpectedEof | ConnectionReset | BrokenPipe)
}

/// Returns the error for an HTTP request without a response.
pub fn no_response(node: &Endpoint, failure: &ureq::Error, is_write: bool) -> Error {
    use ureq::Error::{Io, Timeout};
    if let Some(why) = never_connected(failure) {
        return unreachable(node, why);
    }
    match failure {
        Timeout(_) => unconfirmed(node, TIMED_OUT, is_write),
        Io(io) => unconfirmed(node, describe(io), is_write),
        _ => unexplained(node, failure, is_write),
    }
}

const TIMED_OUT: &str = "timed out";
const MAY_TAKE_EFFECT: &str = "; the write may still take effect, even after a later read";
const REPEAT_WRITE: &str = "write it again if it is a `put` or a `del`; other writes, such as \
                            `incr`, could take effect twice";
