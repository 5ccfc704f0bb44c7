//! Error responses: a status, and an [`ErrorReply`].

use axum::Extension;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use kvsim_sim::api::{Diagnostic, Error, ErrorCode};

use super::counters::HostileKind;
use super::{ISOLATION_HEADERS, JSON};
use crate::command::Hints;
use crate::command::render::json;
use crate::engine::live::connecting::OtherUser;
use crate::engine::live::messages::{ErrorReply, encode};

/// The response to a request that has failed.
#[derive(Debug)]
pub struct HttpError {
    pub status: StatusCode,
    error: Diagnostic,
    /// The hostile-request counter to increment, if any.
    pub kind: Option<HostileKind>,
}

impl HttpError {
    pub fn new(status: StatusCode, error: Diagnostic) -> HttpError {
        HttpError { status, error, kind: None }
    }

    /// Returns a client error that is not about a key, a value or a node.
    pub fn usage(status: StatusCode, what: &str, remedy: &str) -> HttpError {
        HttpError::new(status, Diagnostic::new(ErrorCode::Usage, what).hint(remedy))
    }

    pub fn bad_request(what: &str, remedy: &str) -> HttpError {
        HttpError::usage(StatusCode::BAD_REQUEST, what, remedy)
    }

    /// Returns the error for a request that exceeds the server's capacity.
    pub fn busy(why: &str, remedy: &str) -> HttpError {
        HttpError::new(
            StatusCode::SERVICE_UNAVAILABLE,
            Diagnostic::new(ErrorCode::Unavailable, format!("the server is busy: {why}"))
                .hint(remedy),
        )
    }

    /// Returns the error for a request that no well-behaved client makes.
    pub fn hostile(kind: HostileKind, what: &str) -> HttpError {
        let (status, remedy) = match kind {
            HostileKind::Malformed => {
                (StatusCode::BAD_REQUEST, "send one well-formed HTTP/1.1 request at a time")
            }
            HostileKind::Truncated => (StatusCode::BAD_REQUEST, "send the complete request"),
            HostileKind::TooLarge => (StatusCode::PAYLOAD_TOO_LARGE, "send less at once"),
            HostileKind::TooManyHeaders => {
                (StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, "send fewer headers")
            }
            HostileKind::ForeignHost => {
                (StatusCode::MISDIRECTED_REQUEST, "use `127.0.0.1`, `[::1]` or `localhost`")
            }
            HostileKind::ForeignOrigin => (StatusCode::FORBIDDEN, ORIGIN_REMEDY),
            HostileKind::OtherUser => (StatusCode::FORBIDDEN, USER_REMEDY),
            HostileKind::SlowHead | HostileKind::SlowBody | HostileKind::SlowReader => {
                (StatusCode::REQUEST_TIMEOUT, "send the request without pausing")
            }
        };
        HttpError::usage(status, what, remedy).with_kind(kind)
    }

    pub fn malformed(what: &str) -> HttpError {
        HttpError::hostile(HostileKind::Malformed, what)
    }

    pub fn truncated() -> HttpError {
        HttpError::hostile(HostileKind::Truncated, "the request is incomplete")
    }

    pub fn foreign_origin() -> HttpError {
        HttpError::hostile(HostileKind::ForeignOrigin, "cross-origin requests are not allowed")
    }

    /// Returns the response to a stranger. kvsim's clients know it by its status and its code.
    pub fn other_user() -> HttpError {
        let mut refusal = HttpError::hostile(HostileKind::OtherUser, &OtherUser.to_string());
        refusal.error.code = Some(ErrorCode::AccessDenied);
        refusal
    }

    pub fn with_kind(self, kind: HostileKind) -> HttpError {
        HttpError { kind: Some(kind), ..self }
    }

    /// Encodes a complete response with `Connection: close`, for a request that hyper has not
    /// parsed.
    pub fn encode(&self) -> Vec<u8> {
        let status = self.status;
        let body = self.body();
        let fields =
            format!("content-type: {JSON}\r\ncontent-length: {}\r\nconnection: close", body.len());
        let isolation =
            ISOLATION_HEADERS.map(|(name, value)| format!("{name}: {value}\r\n")).concat();
        let head = format!("HTTP/1.1 {status}\r\n{isolation}{fields}\r\n\r\n");
        [head.into_bytes(), body].concat()
    }

    pub fn body(&self) -> Vec<u8> {
        json::line(&encode(&ErrorReply::new(&self.error)))
    }

    /// Returns the response to an error of the node, with the status that suits its code.
    pub fn with_hints(error: &Error, hints: &Hints) -> HttpError {
        let status = match error.code() {
            ErrorCode::InvalidKey | ErrorCode::InvalidName | ErrorCode::Usage => {
                StatusCode::BAD_REQUEST
            }
            ErrorCode::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            ErrorCode::ConditionFailed => StatusCode::PRECONDITION_FAILED,
            ErrorCode::UnknownNode => StatusCode::NOT_FOUND,
            ErrorCode::NotANumber
            | ErrorCode::NodeExists
            | ErrorCode::SettingConflict
            | ErrorCode::ChangeInProgress
            | ErrorCode::LastNode => StatusCode::CONFLICT,
            ErrorCode::NoNodes
            | ErrorCode::NodeState
            | ErrorCode::NoQuorum
            | ErrorCode::Unavailable
            | ErrorCode::NoLeader => StatusCode::SERVICE_UNAVAILABLE,
            ErrorCode::Unsupported => StatusCode::NOT_IMPLEMENTED,
            ErrorCode::Timeout => StatusCode::GATEWAY_TIMEOUT,
            ErrorCode::DiskFull => StatusCode::INSUFFICIENT_STORAGE,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        HttpError::new(status, hints.diagnose(error))
    }
}

impl From<Error> for HttpError {
    fn from(error: Error) -> HttpError {
        HttpError::with_hints(&error, &Hints::NODE)
    }
}

impl IntoResponse for HttpError {
    fn into_response(self) -> Response {
        // The extension is not sent. It selects the hostile-request counter to increment.
        (self.status, [(CONTENT_TYPE, JSON)], self.kind.map(Extension), self.body()).into_response()
    }
}

const ORIGIN_REMEDY: &str = "send the request from a program, or type its URL into the browser";
const USER_REMEDY: &str = "use nodes of your own on other ports, or ask the owner to start all \
                           nodes with `--allow-other-users`";
