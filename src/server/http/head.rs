//! Checks the head of a request before hyper parses it.
//!
//! hyper rejects most malformed heads itself. It accepts, without a trace in the parsed request, lines that end in a bare line
//! feed, a repeated `Content-Length`, and one beside `Transfer-Encoding`. Those are the means of request smuggling, so they are
//! rejected here, together with heads that are too large or for another host.

use super::counters::HostileKind;
use super::error::HttpError;
use super::{MAX_HEAD_BYTES, MAX_HEADERS};

/// Returns the length in bytes of the head that `bytes` begin with, or `None` if it is incomplete.
pub fn length(bytes: &[u8]) -> Result<Option<usize>, HttpError> {
    let end = bytes.windows(4).position(|window| window == b"\r\n\r\n").map(|at| at + 4);
    let head = &bytes[..end.unwrap_or(bytes.len())];

    // The line feed behind a last carriage return may be yet to come.
    let text = String::from_utf8_lossy(head.strip_suffix(b"\r").unwrap_or(head));
    if text.split("\r\n").any(|line| line.bytes().any(|byte| byte.is_ascii_control() && byte != b'\t')) {
        return Err(HttpError::malformed("the headers contain control characters, or lines that do not end in CR LF"));
    }
    // An incomplete head will have at least one more byte.
    if head.len() + usize::from(end.is_none()) > MAX_HEAD_BYTES {
        let what = format!("the request headers exceed {MAX_HEAD_BYTES} bytes");
        return Err(HttpError::hostile(HostileKind::TooLarge, &what));
    }

    if end.is_some() {
        check_fields(&text)?;
    }
    Ok(end)
}

fn check_fields(head: &str) -> Result<(), HttpError> {
    let lines = head.lines().skip(1).filter(|line| !line.is_empty());
    // A line without a colon gets an empty name, which is rejected below.
    let fields: Vec<_> = lines.map(|line| line.split_once(':').unwrap_or_default()).collect();
    if fields.len() > MAX_HEADERS {
        let what = format!("the request has more than {MAX_HEADERS} headers");
        return Err(HttpError::hostile(HostileKind::TooManyHeaders, &what));
    }
    if fields.iter().any(|(name, _)| name.is_empty() || name.contains([' ', '\t'])) {
        return Err(HttpError::malformed("a header name is missing or invalid"));
    }

    let named = |wanted: &'static str| fields.iter().filter(move |(name, _)| name.eq_ignore_ascii_case(wanted));
    if named("content-length").chain(named("transfer-encoding")).count() > 1 {
        return Err(HttpError::malformed("the length of the body is given more than once"));
    }
    match named("host").collect::<Vec<_>>()[..] {
        [(_, host)] => check_host(host.trim_ascii()),
        _ => Err(HttpError::malformed("the request must have exactly one Host header")),
    }
}

/// Rejects a request for another host.
pub fn check_host(host: &str) -> Result<(), HttpError> {
    if !is_local(host) {
        return Err(HttpError::hostile(HostileKind::ForeignHost, "the request is for another host"));
    }
    Ok(())
}

/// Returns true if `host`, with or without a port, names this machine.
pub fn is_local(host: &str) -> bool {
    let name = match host.rsplit_once(':') {
        // `parse` accepts a plus sign, which a port must not have.
        Some((name, port)) if port.parse::<u16>().is_ok() && !port.starts_with('+') => name,
        _ => host,
    };
    name == "127.0.0.1" || name == "[::1]" || name.eq_ignore_ascii_case("localhost")
}
