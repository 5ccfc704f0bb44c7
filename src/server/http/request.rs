//! Parses a request's key, query parameters and body.

use std::error::Error as _;
use std::io;

use axum::body::{Body, HttpBody as _};
use axum::http::header::{HOST, IF_MATCH, IF_NONE_MATCH, ORIGIN};
use axum::http::{HeaderMap, HeaderName, Method, StatusCode, Uri};
use http_body_util::BodyExt as _;
use kvsim_core::types::{CacheMode, Condition, Duration, Key, LimitError, Version};
use kvsim_sim::api::{Error, RequestOptions};

use super::counters::HostileKind;
use super::error::HttpError;
use crate::command::Hints;
use crate::command::grammar::ArgKind;
use crate::command::{escape, units};
use crate::engine::live::transaction::{MAX_TRANSACTION_BODY, body_too_large};

/// Rejects cross-origin requests.
pub fn check_origin(method: &Method, uri: &Uri, headers: &HeaderMap) -> Result<(), HttpError> {
    // Allow links to the page: loading it changes nothing, and the linking site cannot read it.
    let is_link = *method == Method::GET
        && uri.path() == "/"
        && headers.get("sec-fetch-dest").is_some_and(|destination| destination == "document");
    if is_link || is_own_origin(headers) { Ok(()) } else { Err(HttpError::foreign_origin()) }
}

/// Returns true for a request from a program, the address bar, or this server's own page. A
/// different port is a different origin.
fn is_own_origin(headers: &HeaderMap) -> bool {
    // Any `Origin` must be this server, as named by `Host`.
    for origin in headers.get_all(ORIGIN) {
        let Some(host) = headers.get(HOST) else { return false };
        if origin.as_bytes().strip_prefix(b"http://") != Some(host.as_bytes()) {
            return false;
        }
    }

    // A browser sends no `Origin` for a script, an image or a frame, but it does send this header.
    headers.get_all("sec-fetch-site").iter().all(|site| site == "same-origin" || site == "none")
}

/// Decodes `%XX` escapes. Unlike `percent_encoding`, it rejects a `%` that begins no escape.
fn percent_decode(text: &str) -> Result<Vec<u8>, HttpError> {
    for after_percent in text.split('%').skip(1) {
        let digits = after_percent.as_bytes().get(..2);
        if !digits.is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit)) {
            let remedy = "write `%25` for a literal `%`";
            return Err(HttpError::bad_request("the percent-encoding is invalid", remedy));
        }
    }
    Ok(percent_encoding::percent_decode_str(text).collect())
}

/// Returns the key in a path under `/kv/`.
pub fn key(uri: &Uri) -> Result<Key, HttpError> {
    let raw = uri.path().strip_prefix("/kv/").unwrap_or_default();
    Ok(Key::new(percent_decode(raw)?).map_err(Error::Limit)?)
}

/// Decodes the name of a node in a path.
pub fn name(part: &str) -> Result<String, HttpError> {
    String::from_utf8(percent_decode(part)?).map_err(|_| {
        HttpError::bad_request("the node's name is not UTF-8", "`GET /members` lists the names")
    })
}

/// The parameters of a query.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Parameters {
    pub options: RequestOptions,
    pub timeout: Option<Duration>,
    pub increment: Option<i64>,
    pub force: bool,
    pub after: Option<Key>,
    pub limit: Option<usize>,
}

impl Parameters {
    /// Parses the query of `uri`. Only `known` parameters are allowed, each at most once.
    pub fn parse(uri: &Uri, known: &[&str]) -> Result<Parameters, HttpError> {
        let mut parameters = Parameters::default();
        let mut seen = Vec::new();
        // The parser would replace bytes that are not UTF-8, but `after` may be any key. So the
        // escapes pass through it unchanged, and are decoded to bytes below.
        let query = uri.query().unwrap_or_default().replace('%', "%25");
        for (name, value) in form_urlencoded::parse(query.as_bytes()) {
            let name = percent_decode(&name)?;
            let Some(&name) = known.iter().find(|known| known.as_bytes() == name) else {
                let what = format!("unknown parameter '{}'", escape::abbreviated(&name));
                return Err(HttpError::bad_request(&what, &unknown_parameter_hint(known)));
            };
            if seen.contains(&name) {
                let what = format!("the parameter `{name}` is given twice");
                return Err(HttpError::bad_request(&what, "give it once"));
            }
            seen.push(name);
            parameters.set(name, &percent_decode(&value)?)?;
        }
        Ok(parameters)
    }

    /// Parses the value of the parameter `name`.
    fn set(&mut self, name: &str, value: &[u8]) -> Result<(), HttpError> {
        // Only `after` may be binary. Elsewhere, invalid UTF-8 becomes an empty string, which is
        // rejected.
        let text = str::from_utf8(value).unwrap_or_default();
        let invalid = |expected: &str| {
            let what = format!("`{name}` must be {expected}, not '{}'", escape::abbreviated(value));
            HttpError::bad_request(&what, "choose another value")
        };

        let duration = units::duration(text).filter(|time| *time > Duration::ZERO);
        match name {
            "consistency" => match units::level(text) {
                Some(level) => self.options.level = Some(level),
                None => return Err(invalid(ArgKind::Level.name())),
            },
            "timeout" => match duration {
                Some(timeout) if timeout <= MAX_TIMEOUT => self.timeout = Some(timeout),
                _ => return Err(invalid(VALID_TIMEOUTS)),
            },
            "ttl" => match duration {
                Some(ttl) => self.options.ttl = Some(ttl.into()),
                None => return Err(invalid(ArgKind::Lifetime.name())),
            },
            "increment" => match text.parse() {
                Ok(by) => self.increment = Some(by),
                Err(_) => return Err(invalid(ArgKind::Integer.name())),
            },
            "cache" => {
                self.options.cache = match text {
                    "fill" => CacheMode::Fill,
                    "peek" => CacheMode::Peek,
                    _ => return Err(invalid("`fill` or `peek`")),
                };
            }
            "after" => self.after = Some(Key::new(value).map_err(Error::Limit)?),
            "limit" => match text.parse() {
                Ok(limit @ 1..=MAX_KEYS) => self.limit = Some(limit),
                _ => return Err(invalid("a number from 1 to 10000")),
            },
            "force" => self.force = text.parse().map_err(|_| invalid("`true` or `false`"))?,
            _ => unreachable!("a route allows `{name}`, which has no parser"),
        }
        Ok(())
    }
}

const VALID_TIMEOUTS: &str = "a positive duration of at most `1h`, such as `10ms` or `5s`";
/// The longest timeout, the same as for the flag.
pub const MAX_TIMEOUT: Duration = Duration::from_secs(3_600);
/// The maximum number of keys per page.
const MAX_KEYS: usize = 10_000;

fn unknown_parameter_hint(known: &[&str]) -> String {
    if known.is_empty() {
        "omit it".to_owned()
    } else {
        format!("valid parameters: {}", known.join(", "))
    }
}

/// Returns true if `If-None-Match` says that the client has this entity tag already.
pub fn has_version(headers: &HeaderMap, etag: &str) -> bool {
    let lists = headers.get_all(IF_NONE_MATCH).iter().filter_map(|list| list.to_str().ok());
    let mut tags = lists.flat_map(|list| list.split(',')).map(str::trim);
    tags.any(|tag| tag == "*" || tag.strip_prefix("W/").unwrap_or(tag) == etag)
}

/// Returns false if `If-Match` rules this entity tag out. A weak tag never matches.
pub fn accepts_version(headers: &HeaderMap, etag: &str) -> bool {
    let tags = entity_tags(headers, IF_MATCH);
    tags.is_empty() || tags.iter().any(|tag| *tag == b"*" || *tag == etag.as_bytes())
}

/// Returns a write's precondition (RFC 9110, section 13.1).
///
/// # Errors
/// The request has a condition that cannot be checked. Writing without it could destroy a value.
pub fn condition(headers: &HeaderMap) -> Result<Option<Condition>, HttpError> {
    let if_match = entity_tags(headers, IF_MATCH);
    let if_none_match = entity_tags(headers, IF_NONE_MATCH);
    match (if_match.as_slice(), if_none_match.as_slice()) {
        ([], []) => Ok(None),
        ([], [b"*"]) => Ok(Some(Condition::Absent)),
        ([b"*"], []) => Ok(Some(Condition::Present)),
        // `If-Match` with a single tag in double quotes. An unparsable one matches no version.
        ([[b'"', tag @ .., b'"']], []) => {
            let version = str::from_utf8(tag).ok().and_then(|tag| tag.parse().ok());
            Ok(Some(Condition::Version(version.unwrap_or(Version::MAX))))
        }
        _ => {
            let remedy = "send `If-Match: *`, `If-Match` with one ETag in double quotes, or \
                 `If-None-Match: *`";
            Err(HttpError::bad_request("this precondition is not supported for writes", remedy))
        }
    }
}

/// Returns the comma-separated tags in all headers called `name`.
fn entity_tags(headers: &HeaderMap, name: HeaderName) -> Vec<&[u8]> {
    let mut tags = Vec::new();
    for list in headers.get_all(name) {
        tags.extend(list.as_bytes().split(|byte| *byte == b',').map(<[u8]>::trim_ascii));
    }
    tags
}

/// Reads a value of at most `max` bytes.
pub async fn value(
    body: Body,
    max: usize,
    timeout: std::time::Duration,
) -> Result<Vec<u8>, HttpError> {
    limited_body(body, max, timeout, |announced| {
        let too_large = LimitError::Value { len: announced.unwrap_or_default(), max };
        let mut error = Hints::NODE.diagnose(&too_large.into());
        if announced.is_none() {
            // The rest of the body stays unread, so its size is unknown.
            error.message = format!("the value is too large (more than the limit of {max} bytes)");
        }
        HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, error)
    })
    .await
}

/// Reads the JSON of a transaction.
pub async fn transaction(body: Body, timeout: std::time::Duration) -> Result<Vec<u8>, HttpError> {
    limited_body(body, MAX_TRANSACTION_BODY, timeout, |announced| {
        let mut error = Hints::NODE.diagnose(&body_too_large(announced.unwrap_or_default()).into());
        if announced.is_none() {
            error.message = format!(
                "the transaction is too large (more than {MAX_TRANSACTION_BODY} bytes of JSON)"
            );
        }
        HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, error)
    })
    .await
}

/// Reads a body of at most `max` bytes that is neither a value nor a transaction.
pub async fn body(
    body: Body,
    max: usize,
    timeout: std::time::Duration,
) -> Result<Vec<u8>, HttpError> {
    limited_body(body, max, timeout, |_| {
        let what = format!("the request body exceeds {max} bytes");
        HttpError::hostile(HostileKind::TooLarge, &what)
    })
    .await
}

/// Reads a body of at most `max` bytes, or fails with `too_large`, which gets the announced length
/// if any.
///
/// Memory grows only with the bytes received, and an announced length that is too large is rejected
/// before any is read.
async fn limited_body(
    mut body: Body,
    max: usize,
    timeout: std::time::Duration,
    too_large: impl Fn(Option<usize>) -> HttpError,
) -> Result<Vec<u8>, HttpError> {
    let too_large = |length| too_large(length).with_kind(HostileKind::TooLarge);
    let announced = usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX);
    if announced > max {
        return Err(too_large(Some(announced)));
    }

    let reading = async {
        let mut bytes = Vec::new();
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(body_error)?;
            let Ok(data) = frame.into_data() else { continue };
            // A chunked body announces no length, so the limit is checked again as the bytes
            // arrive.
            if data.len() > max - bytes.len() {
                return Err(too_large(None));
            }
            bytes.extend_from_slice(&data);
        }
        Ok(bytes)
    };

    match tokio::time::timeout(timeout, reading).await {
        Ok(result) => result,
        Err(_) => {
            Err(HttpError::hostile(HostileKind::SlowBody, "timed out reading the request body"))
        }
    }
}

/// Returns the error for a body that ends early, or whose chunks are malformed.
fn body_error(error: axum::Error) -> HttpError {
    let mut source = error.source();
    while let Some(cause) = source {
        if let Some(cause) = cause.downcast_ref::<io::Error>()
            && cause.kind() == io::ErrorKind::UnexpectedEof
        {
            return HttpError::truncated();
        }
        source = cause.source();
    }
    HttpError::malformed("the request body does not match its headers")
}
