//! The routes, and their handlers, which turn requests into calls of a [`Service`].

use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::header::{CONTENT_RANGE, CONTENT_TYPE, ETAG, USER_AGENT};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::{delete, get, post};
use axum::{Extension, Router};
use kvsim_core::types::{Duration, Value, Version, prose};
use kvsim_sim::api::{
    AdminCommand, Diagnostic, Error, ErrorCode, KeyAction, KeyChange, KeyRequest, OpReport,
    WriteReport,
};
use serde::Serialize;

use super::counters::HttpCounters;
use super::error::HttpError;
use super::request::{self, Parameters};
use super::{HttpLimits, HttpServer, JSON, MAX_PEER_BODY, bulk, ui};
use crate::command::Hints;
use crate::command::escape;
use crate::command::render::json;
use crate::engine::live::bulk::{INQUIRY_PATH, READ_PATH, WRITE_PATH};
use crate::engine::live::messages::{
    Decision, EXPIRES, ErrorReply, KeysPage, Quorum, RpcResponse, TTL, WriteReply, decode, encode,
};
use crate::engine::live::transaction::{decode_request, encode_response};
use crate::engine::live::{CLIENT_NAME, Identity, is_node_address};
use crate::page::{LiveState, PageData, html};
use crate::server::service::{ClientConnection, Service};

/// The state that all handlers share.
struct AppState<S> {
    service: S,
    limits: HttpLimits,
    counters: Arc<HttpCounters>,
}

/// The router clones its state several times for each request, hence the `Arc`.
type App<S> = State<Arc<AppState<S>>>;

/// The connection that a request arrived on.
type Client = Extension<ClientConnection>;

/// Marks the response to a path that has no route.
#[derive(Clone)]
struct Unrouted;

/// Returns a server that answers all routes from `service`.
pub fn server<S: Service>(service: S, limits: HttpLimits) -> HttpServer {
    let counters = Arc::<HttpCounters>::default();
    let state = Arc::new(AppState { service, limits, counters: Arc::clone(&counters) });
    let router =
        routes().method_not_allowed_fallback(wrong_method).fallback(not_found).with_state(state);
    HttpServer::with_router(router, limits, counters)
}

/// Returns the routes. A route with a parameter needs an arm in [`pattern`].
fn routes<S: Service>() -> Router<Arc<AppState<S>>> {
    let key = get(read).put(write).post(write).delete(delete_key);
    Router::new()
        // A catch-all does not match the empty key, which has an error of its own.
        .route("/kv/", key.clone())
        .route("/kv/{*key}", key)
        .route("/", get(async || ui::page(html(&PageData::Watch).into())))
        .route("/updates", get(updates))
        .route("/layer", post(layer))
        .route("/status", get(async |app: App<S>, uri| page(uri, app.service.status()).await))
        .route("/ring", get(async |app: App<S>, uri| page(uri, app.service.ring()).await))
        .route("/members", get(async |app: App<S>, uri| page(uri, app.service.members()).await))
        .route("/members/{label}", delete(remove))
        .route("/members/{label}/remove", post(remove))
        .route("/txn", post(transaction))
        .route("/keys", get(keys))
        .route(READ_PATH, post(batch))
        .route(WRITE_PATH, post(batch))
        .route(INQUIRY_PATH, post(inquiry))
        .route("/repair", post(repair))
        .route("/clear", post(clear))
        .route("/init", post(init))
        .route("/healthz", get(health))
        .route("/metrics", get(metrics))
        .route("/peer/frames", post(frames))
        .route("/peer/join", post(rpc))
}

/// Responds with a key's value, unless it is missing or the client has this version already.
async fn read<S: Service>(
    app: App<S>,
    client: Client,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, HttpError> {
    let query = Parameters::parse(&uri, &["consistency", "timeout", "cache"])?;
    let key = request::key(&uri)?;
    let request = KeyRequest { key: key.clone(), action: KeyAction::Get, options: query.options };
    let read = run(&app, request, query.timeout, client, &headers).await?.into_read();

    let quorum = Quorum { replicas: read.replicas, acks: read.acks, needed: read.needed }.headers();
    let (Some(value), Some(version)) = (read.value, read.version) else {
        // A precondition does not apply to a request that fails anyway (RFC 9110, section 13.2.1).
        let what = format!("key not found: {}", escape::abbreviated(key.bytes()));
        let error = HttpError::new(StatusCode::NOT_FOUND, Diagnostic::new(None, what));
        return Ok((quorum, error).into_response());
    };

    let etag = etag(version);
    if !request::accepts_version(&headers, &etag) {
        let what = format!("the key has another version, {version}");
        let error = Diagnostic::new(ErrorCode::ConditionFailed, what).hint("omit `If-Match`");
        let error = HttpError::new(StatusCode::PRECONDITION_FAILED, error);
        return Ok((quorum, [(ETAG, etag)], error).into_response());
    }
    if request::has_version(&headers, &etag) {
        return Ok((StatusCode::NOT_MODIFIED, quorum, [(ETAG, etag)]).into_response());
    }

    let expiry_headers = match (read.expires, read.ttl) {
        (Some(time), Some(ttl)) => {
            Some([(EXPIRES, time.0), (TTL, Duration::from(ttl).as_micros())])
        }
        _ => None,
    };
    // Bytes are sent as application/octet-stream.
    Ok((quorum, [(ETAG, etag)], expiry_headers, Bytes::from_owner(value)).into_response())
}

/// Writes a key: a plain put, a conditional put, or an increment.
async fn write<S: Service>(
    app: App<S>,
    client: Client,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, HttpError> {
    let query = Parameters::parse(&uri, &["consistency", "ttl", "timeout", "increment"])?;
    let key = request::key(&uri)?;
    if query.increment.is_some() && method == Method::PUT {
        let what = "an increment cannot be a PUT, which clients repeat if its response is lost";
        return Err(HttpError::bad_request(what, "send it as a POST"));
    }
    // `curl -d increment=1` would otherwise replace the counter with that text.
    if query.increment.is_none() && method == Method::POST {
        let remedy = "add `?increment=N` to the URL, or store a value with PUT";
        return Err(HttpError::bad_request("a POST to a key must be an increment", remedy));
    }
    if headers.contains_key(CONTENT_RANGE) {
        let what = "a part of a value cannot be written";
        return Err(HttpError::bad_request(what, "send the whole value, without `Content-Range`"));
    }
    let value = Value::from(request::value(body, app.limits.max_value, app.limits.body).await?);

    let action = match (query.increment, request::condition(&headers)?) {
        (None, None) => KeyAction::Put(value),
        (None, Some(condition)) => {
            KeyAction::Change(KeyChange::Write { value: Some(value), condition })
        }
        (Some(by), None) if value.is_empty() && query.options.ttl.is_none() => {
            KeyAction::Change(KeyChange::Increment(by))
        }
        (Some(_), _) => {
            return Err(HttpError::bad_request(
                "an increment takes no body, condition or `ttl`",
                "omit them",
            ));
        }
    };
    let request = KeyRequest { key, action, options: query.options };
    let report = run(&app, request, query.timeout, client, &headers).await?.into_written();

    let sum = match &report.value {
        Some(sum) if query.increment.is_some() => Some(String::from_utf8_lossy(sum).into_owned()),
        _ => None,
    };
    Ok(write_response(report, sum, None))
}

async fn transaction<S: Service>(
    app: App<S>,
    client: Client,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, HttpError> {
    let query = Parameters::parse(&uri, &["consistency", "timeout"])?;
    // The body is freed at once, so that a slow transaction does not hold its memory twice.
    let transaction = decode_request(&request::transaction(body, app.limits.body).await?)?;
    transaction.check_limits(app.limits.max_value).map_err(Error::Limit)?;

    let reads = transaction.reads.clone();
    let values = match KeyRequest::transaction(transaction, &query.options) {
        Some(request) => {
            run(&app, request, query.timeout, client, &headers).await?.into_committed().values
        }
        // The transaction has no keys.
        None => Vec::new(),
    };
    Ok(json(&encode_response(&reads, &values)))
}

async fn delete_key<S: Service>(
    app: App<S>,
    client: Client,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, HttpError> {
    let query = Parameters::parse(&uri, &["consistency", "timeout"])?;
    let action = match request::condition(&headers)? {
        Some(condition) => KeyAction::Change(KeyChange::Write { value: None, condition }),
        None => KeyAction::Delete,
    };
    let request = KeyRequest { key: request::key(&uri)?, action, options: query.options };
    let report = run(&app, request, query.timeout, client, &headers).await?.into_written();
    let existed = report.existed;
    Ok(write_response(report, None, Some(existed)))
}

async fn batch<S: Service>(
    app: App<S>,
    client: Client,
    uri: Uri,
    body: Body,
) -> Result<Vec<u8>, HttpError> {
    bulk::run_batch(&app.service, &app.limits, client.0, uri, body).await
}

async fn inquiry<S: Service>(app: App<S>, uri: Uri, body: Body) -> Result<Vec<u8>, HttpError> {
    bulk::inquire(&app.service, &app.limits, uri, body).await
}

/// Runs a request. The hint of an error depends on who has sent it, and on the kind of write.
async fn run<S: Service>(
    app: &App<S>,
    request: KeyRequest,
    timeout: Option<Duration>,
    client: Client,
    headers: &HeaderMap,
) -> Result<OpReport, HttpError> {
    let change = request.action.change().cloned();
    app.service.request(request, timeout, client.0).await.map_err(|error| {
        let is_prompt = headers.get(USER_AGENT).is_some_and(|name| name == CLIENT_NAME);
        let hints = if is_prompt { Hints::NODE } else { Hints::HTTP };
        HttpError::with_hints(&error, &hints.for_change(change.as_ref()))
    })
}

/// Responds with a status page as JSON.
async fn page(
    uri: Uri,
    page: impl Future<Output = Result<impl Serialize, Error>>,
) -> Result<Response, HttpError> {
    Parameters::parse(&uri, &[])?;
    Ok(json(&page.await?))
}

/// Sends the cluster's state to the page as one server-sent event. The stream then closes, so that
/// it cannot delay shutdown, and the browser reconnects after a second.
async fn updates<S: Service>(app: App<S>) -> Result<Response, HttpError> {
    let state = LiveState { recording: app.service.snapshot().await?, ..LiveState::default() };
    let update = state.update(&LiveState::default());
    Ok(ui::event_stream(format!("retry: 1000\n{update}").into()))
}

/// Responds with one SVG layer of the page's ring. The body names the layer.
async fn layer<S: Service>(app: App<S>, body: Body) -> Result<Response, HttpError> {
    ui::layer(&app.service.snapshot().await?, body).await
}

/// Removes the nodes that the path names, separated by commas.
async fn remove<S: Service>(app: App<S>, client: Client, uri: Uri) -> Result<Response, HttpError> {
    let query = Parameters::parse(&uri, &["force"])?;
    let part = uri.path().strip_prefix("/members/").unwrap_or_default();
    let list = part.strip_suffix("/remove").unwrap_or(part);
    // Split before decoding, so that an encoded comma is not a separator.
    let names = list.split(',').map(request::name).collect::<Result<_, _>>()?;

    let command = AdminCommand::RemoveNodes { names, force: query.force };
    Ok(json(&app.service.change(command, client.0).await?))
}

/// Runs a repair and responds with its report. The status is 503 if nodes were skipped, because
/// scripts check only the status.
async fn repair<S: Service>(app: App<S>, client: Client, uri: Uri) -> Result<Response, HttpError> {
    let command = AdminCommand::repair(Parameters::parse(&uri, &["force"])?.force);
    let mut report = match app.service.change(command, client.0).await? {
        RpcResponse::Repaired(report) if !report.left_out.is_empty() => report,
        response => return Ok(json(&response)),
    };

    let message = format!(
        "the repair skipped {}, which did not respond or could not write",
        prose::list(&report.left_out)
    );
    let skipped = Diagnostic::new(ErrorCode::NodeState, message)
        .hint("bring all nodes back, then repair again");
    // The error must not say that nothing was changed, because the other nodes were repaired.
    let mut error = ErrorReply::new(&Diagnostic { is_indeterminate: true, ..skipped });
    error.command = None;
    report.error = Some(error);
    Ok((StatusCode::SERVICE_UNAVAILABLE, json(&report)).into_response())
}

async fn clear<S: Service>(app: App<S>, client: Client, uri: Uri) -> Result<Response, HttpError> {
    Parameters::parse(&uri, &[])?;
    Ok(json(&app.service.change(AdminCommand::ClearData, client.0).await?))
}

/// Tells an undecided node to found or join a cluster.
async fn init<S: Service>(
    app: App<S>,
    client: Client,
    uri: Uri,
    body: Body,
) -> Result<Response, HttpError> {
    Parameters::parse(&uri, &[])?;
    let body = request::body(body, MAX_DECISION_BODY, app.limits.body).await?;
    let decision = decode(&body).map_err(|problem| {
        let what = format!("the request is invalid ({problem})");
        HttpError::bad_request(&what, "let `kvsim client` form the cluster")
    })?;
    if let Decision::Join { contact, .. } = &decision
        && !is_node_address(contact)
    {
        return Err(Error::NoNodeAddress.into());
    }

    app.service.decide(decision, client.0).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

async fn keys<S: Service>(app: App<S>, uri: Uri) -> Result<Response, HttpError> {
    let query = Parameters::parse(&uri, &["after", "limit"])?;
    let limit = query.limit.unwrap_or(DEFAULT_LIMIT);
    let (keys, more) = app.service.keys(query.after, limit).await?;
    let body = json::line(&encode(&KeysPage::new(&keys, more)));
    Ok(([(CONTENT_TYPE, JSON)], body).into_response())
}

async fn health<S: Service>(app: App<S>, uri: Uri) -> Result<Response, HttpError> {
    Parameters::parse(&uri, &[])?;
    if let Err(error) = app.service.health().await {
        // Load balancers and scripts expect this status, whatever the reason.
        return Err(HttpError::new(StatusCode::SERVICE_UNAVAILABLE, Hints::NODE.diagnose(&error)));
    }
    Ok("ok\n".into_response())
}

async fn metrics<S: Service>(app: App<S>, uri: Uri) -> Result<Response, HttpError> {
    Parameters::parse(&uri, &[])?;
    let mut text = app.service.metrics().await?;
    if !text.ends_with('\n') {
        text.push('\n');
    }
    text.push_str(&app.counters.text());
    Ok(([(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], text).into_response())
}

/// Takes a batch of frames from a peer.
async fn frames<S: Service>(
    app: App<S>,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, HttpError> {
    Parameters::parse(&uri, &[])?;
    if Identity::from_headers(&headers).is_none() {
        return Err(HttpError::bad_request(
            "the `kvsim-cluster` header is missing",
            "set it to the cluster ID",
        ));
    }

    let frames = request::body(body, MAX_PEER_BODY, app.limits.body).await?;
    if app.service.receive_frames(frames).await {
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    Err(HttpError::bad_request(
        "this node cannot decode these frames",
        "run the same version of kvsim on all nodes",
    ))
}

/// Answers a peer's RPC, such as a join.
async fn rpc<S: Service>(
    app: App<S>,
    client: Client,
    uri: Uri,
    body: Body,
) -> Result<Response, HttpError> {
    Parameters::parse(&uri, &[])?;
    let request = request::body(body, MAX_PEER_BODY, app.limits.body).await?;
    let response = app.service.receive_rpc(request, client.0).await?;
    Ok(([(CONTENT_TYPE, "application/octet-stream")], response).into_response())
}

async fn wrong_method() -> HttpError {
    HttpError::usage(
        StatusCode::METHOD_NOT_ALLOWED,
        "method not allowed",
        "the `Allow` header lists the methods",
    )
}

async fn not_found() -> impl IntoResponse {
    let remedy =
        "try `/kv/KEY`, `/txn`, `/keys`, `/status`, `/ring`, `/members`, `/healthz` or `/metrics`";
    (Extension(Unrouted), HttpError::usage(StatusCode::NOT_FOUND, "unknown path", remedy))
}

/// Returns the matched route pattern, for metrics. Getting it from the router would add a layer to
/// every request.
pub(super) fn pattern<'a>(path: &'a str, response: &Response) -> Option<&'a str> {
    if response.extensions().get::<Unrouted>().is_some() {
        return None;
    }
    Some(match path.strip_prefix("/members/") {
        Some(rest) if rest.contains('/') => "/members/{label}/remove",
        Some(_) => "/members/{label}",
        None if path.starts_with("/kv/") && path != "/kv/" => "/kv/{*key}",
        None => path,
    })
}

fn etag(version: Version) -> String {
    format!("\"{version}\"")
}

/// Returns the response to a write. An increment reports its `sum`, and a delete whether the key
/// `existed`.
fn write_response(report: WriteReport, sum: Option<String>, existed: Option<bool>) -> Response {
    let WriteReport { replicas, acks, needed, version, .. } = report;
    let body =
        json::line(&encode(&WriteReply { value: sum, existed, version: version.to_string() }));
    let quorum = Quorum { replicas, acks, needed }.headers();
    (quorum, [(CONTENT_TYPE, HeaderValue::from_static(JSON))], [(ETAG, etag(version))], body)
        .into_response()
}

/// Returns a response with a line of JSON, whose objects have their keys sorted.
fn json(message: &impl Serialize) -> Response {
    let mut value = encode(message);
    value.sort_all_objects();
    ([(CONTENT_TYPE, JSON)], json::line(&value)).into_response()
}

/// The number of keys in a page if the request gives no `limit`.
const DEFAULT_LIMIT: usize = 1_000;
/// The size limit of a [`Decision`] in bytes. It holds only an address and a cluster ID.
const MAX_DECISION_BODY: usize = 1 << 10;
