//! Validates a parsed request head against the rules that hyper leaves to the server.
//!
//! hyper accepts three forms that RFC 9112 tolerates: bare LF line endings, a repeated identical
//! `Content-Length`, and `Content-Length` with `Transfer-Encoding`. In the last case, hyper ignores
//! `Content-Length` and closes the connection after the request.

use axum::http::header::{HOST, TRANSFER_ENCODING};
use axum::http::{Method, Request, StatusCode, Version};

use super::MAX_HEADERS;
use super::counters::HostileKind;
use super::error::HttpError;

/// Rejects a request that has too many headers, is ambiguous, or is meant for a proxy or another
/// host.
pub fn check<B>(request: &Request<B>) -> Result<(), HttpError> {
    let headers = request.headers();
    if headers.len() > MAX_HEADERS {
        let what = format!("the request has more than {MAX_HEADERS} headers");
        return Err(HttpError::hostile(HostileKind::TooManyHeaders, &what));
    }
    if headers.get_all(TRANSFER_ENCODING).iter().count() > 1 {
        return Err(HttpError::malformed("the length of the body is given more than once"));
    }
    // hyper decodes only `chunked`, and ignores the codings before it.
    if let Some(codings) = headers.get(TRANSFER_ENCODING)
        && !codings.as_bytes().trim_ascii().eq_ignore_ascii_case(b"chunked")
    {
        let (what, remedy) = ("the transfer coding is not supported", "use only `chunked`");
        return Err(HttpError::usage(StatusCode::NOT_IMPLEMENTED, what, remedy));
    }

    let mut hosts = headers.get_all(HOST).iter();
    match (hosts.next(), hosts.next()) {
        (Some(host), None) => check_host(host.to_str().unwrap_or_default())?,
        // The health checks of load balancers may name no host. A browser always does.
        (None, _) if request.version() == Version::HTTP_10 => {}
        _ => return Err(HttpError::malformed("the request must have exactly one Host header")),
    }

    if request.method() == Method::CONNECT {
        return Err(HttpError::malformed("this server is not a proxy"));
    }
    match request.uri().authority() {
        Some(authority) => check_host(authority.as_str()),
        None => Ok(()),
    }
}

/// Rejects a request for another host.
fn check_host(host: &str) -> Result<(), HttpError> {
    if !is_local(host) {
        return Err(HttpError::hostile(
            HostileKind::ForeignHost,
            "the request is for another host",
        ));
    }
    Ok(())
}

/// Returns true if `host`, ignoring its port, is `localhost`, `127.0.0.1` or `[::1]`.
pub fn is_local(host: &str) -> bool {
    let name = match host.rsplit_once(':') {
        // `parse` accepts a plus sign, which a port must not have.
        Some((name, port)) if port.parse::<u16>().is_ok() && !port.starts_with('+') => name,
        _ => host,
    };
    name == "127.0.0.1" || name == "[::1]" || name.eq_ignore_ascii_case("localhost")
}
