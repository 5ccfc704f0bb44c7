//! What is asked of the node, and how its answers look in HTTP.

use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::header::{CONTENT_TYPE, ETAG};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::{delete, get, post};
use axum::{Extension, Router};
use serde_json::json;

use super::counters::HttpCounters;
use super::error::HttpError;
use super::identity::Identity;
use super::request::{self, Parameters};
use super::{HttpLimits, JSON, MAX_PEER_BODY, ui};
use crate::command::escape;
use crate::command::render::json;
use crate::error::Error;
use crate::page::{LiveState, PageData, html};
use crate::serve::service::{AdminChange, KeyListing, PeerService, QuorumInfo, Service, StatusView};
use crate::types::{LimitError, Value, Version};

/// What every handler has at hand.
struct AppState<S> {
    service: S,
    options: HttpLimits,
    counters: Arc<HttpCounters>,
}

/// The router clones its state several times for each request.
type SharedState<S> = Arc<AppState<S>>;

/// Marks the answer to a path that has no route.
#[derive(Clone)]
struct Unrouted;

/// The routes of a cluster.
pub(super) fn router<S: Service>(service: S, options: HttpLimits, counters: Arc<HttpCounters>) -> Router {
    finished(routes(), AppState { service, options, counters })
}

/// The routes of a node: also those for other nodes.
pub(super) fn node_router<N: PeerService>(service: N, options: HttpLimits, counters: Arc<HttpCounters>) -> Router {
    let peers = Router::new().route("/peer/frames", post(hear)).route("/peer/join", post(admit));
    finished(routes().merge(peers), AppState { service, options, counters })
}

fn finished<S: Service>(routes: Router<SharedState<S>>, state: AppState<S>) -> Router {
    routes.method_not_allowed_fallback(wrong_method).fallback(nowhere).with_state(Arc::new(state))
}

/// A route with a parameter needs an arm in [`pattern`].
fn routes<S: Service>() -> Router<SharedState<S>> {
    let key = get(read).put(write).post(write).delete(erase);
    Router::new()
        // A catch-all takes no empty rest, and an empty key has an error of its own.
        .route("/kv/", key.clone())
        .route("/kv/{*key}", key)
        .route("/", get(async || ui::page(html(&PageData::Watch).into())))
        .route("/updates", get(updates))
        .route("/status", get(|desk, uri| page(desk, uri, StatusView::Status)))
        .route("/ring", get(|desk, uri| page(desk, uri, StatusView::Ring)))
        .route("/members", get(|desk, uri| page(desk, uri, StatusView::Members)))
        .route("/members/{label}", delete(remove))
        .route("/members/{label}/remove", post(remove))
        .route("/keys", get(keys))
        .route("/repair", post(|desk, uri| change(desk, uri, AdminChange::Repair)))
        .route("/clear", post(|desk, uri| change(desk, uri, AdminChange::Clear)))
        .route("/healthz", get(health))
        .route("/metrics", get(metrics))
}

async fn read<S: Service>(desk: State<SharedState<S>>, uri: Uri, headers: HeaderMap) -> Result<Response, HttpError> {
    let asked = Parameters::of(&uri, &["consistency", "timeout"])?;
    let key = request::key(&uri)?;
    let (read, votes) = desk.service.get(key.clone(), asked.terms).await?;
    let votes = voted(&votes);
    let Some(read) = read else {
        let what = format!("there is no value under the key {}", escape::abbreviated(key.bytes()));
        return Ok((votes, HttpError::absent(what)).into_response());
    };
    let etag = etag(read.version);
    if request::has_version(&headers, &etag) {
        return Ok((StatusCode::NOT_MODIFIED, votes, [(ETAG, etag)]).into_response());
    }
    // Bytes are sent as application/octet-stream.
    Ok((votes, [(ETAG, etag)], Bytes::from_owner(read.value)).into_response())
}

async fn write<S: Service>(desk: State<SharedState<S>>, uri: Uri, body: Body) -> Result<Response, HttpError> {
    let asked = Parameters::of(&uri, &["consistency", "ttl", "timeout"])?;
    let key = request::key(&uri)?;
    let max = desk.options.max_value;
    let too_large =
        |len| HttpError::from(Error::Limit(LimitError::Value { len, max })).of_kind(super::HostileKind::TooLarge);
    let value = request::body(body, max, desk.options.body, too_large).await?;
    let (written, votes) = desk.service.write(key, Some(Value::from(value)), asked.ttl, asked.terms).await?;
    Ok(acknowledged(json!({}), written.version, &votes))
}

async fn erase<S: Service>(desk: State<SharedState<S>>, uri: Uri) -> Result<Response, HttpError> {
    let asked = Parameters::of(&uri, &["consistency", "timeout"])?;
    let (deleted, votes) = desk.service.write(request::key(&uri)?, None, None, asked.terms).await?;
    Ok(acknowledged(json!({ "existed": deleted.existed }), deleted.version, &votes))
}

async fn page<S: Service>(desk: State<SharedState<S>>, uri: Uri, page: StatusView) -> Result<Response, HttpError> {
    Parameters::of(&uri, &[])?;
    Ok(json(&desk.service.view(page).await?))
}

/// Sends one event and ends. The browser asks again after a second, and holds up no shutdown meanwhile.
async fn updates<S: Service>(desk: State<SharedState<S>>) -> Result<Response, HttpError> {
    let state = LiveState { recording: desk.service.snapshot().await?, ..LiveState::default() };
    Ok(ui::event_stream(state.update(&LiveState::default()).into()))
}

async fn remove<S: Service>(desk: State<SharedState<S>>, uri: Uri) -> Result<Response, HttpError> {
    let asked = Parameters::of(&uri, &["force"])?;
    let part = uri.path().strip_prefix("/members/").unwrap_or_default();
    let label = request::label(part.strip_suffix("/remove").unwrap_or(part))?;
    Ok(json(&desk.service.change(AdminChange::Remove { label, force: asked.force }).await?))
}

async fn change<S: Service>(desk: State<SharedState<S>>, uri: Uri, change: AdminChange) -> Result<Response, HttpError> {
    Parameters::of(&uri, &[])?;
    Ok(json(&desk.service.change(change).await?))
}

async fn keys<S: Service>(desk: State<SharedState<S>>, uri: Uri) -> Result<Response, HttpError> {
    let asked = Parameters::of(&uri, &["after", "limit"])?;
    let (listed, more) = desk.service.keys(asked.after, asked.limit.unwrap_or(KEYS)).await?;
    let last = listed.last().filter(|_| more);
    let next = last.map_or_else(|| json!({ "next": null }), |last| json::bytes("next", last.key.bytes()));
    let page =
        json::merge([serde_json::Value::from_iter([("keys", listed.iter().map(told).collect::<Vec<_>>())]), next]);
    Ok(([(CONTENT_TYPE, JSON)], json::line(&page)).into_response())
}

fn told(listed: &KeyListing) -> serde_json::Value {
    let version = listed.version.to_string();
    json::merge([json::bytes("key", listed.key.bytes()), json!({ "version": version, "value": listed.visible })])
}

async fn health<S: Service>(desk: State<SharedState<S>>, uri: Uri) -> Result<Response, HttpError> {
    Parameters::of(&uri, &[])?;
    if desk.service.is_ready().await {
        return Ok("ok\n".into_response());
    }
    let text = "the node does not serve clients: it is in no ring that it knows, or its log has failed; see /status";
    Err(HttpError::unavailable(None, text.to_owned()))
}

async fn metrics<S: Service>(desk: State<SharedState<S>>, uri: Uri) -> Result<Response, HttpError> {
    Parameters::of(&uri, &[])?;
    let mut text = desk.service.metrics().await;
    if !text.is_empty() && !text.ends_with('\n') {
        text.push('\n');
    }
    text.push_str(&desk.counters.text());
    Ok(([(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], text).into_response())
}

async fn hear<N: PeerService>(
    desk: State<SharedState<N>>,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, HttpError> {
    Parameters::of(&uri, &[])?;
    if Identity::from_headers(&headers).is_none() {
        return Err(HttpError::bad("kvsim-cluster is missing", "say which cluster the frames are for"));
    }
    let frames = request::body(body, MAX_PEER_BODY, desk.options.body, |_| HttpError::body_too_large(MAX_PEER_BODY));
    if desk.service.receive_frames(frames.await?).await {
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    Err(HttpError::bad("this node does not understand these frames", "run the same version of kvsim on all nodes"))
}

async fn admit<N: PeerService>(desk: State<SharedState<N>>, uri: Uri, body: Body) -> Result<Response, HttpError> {
    Parameters::of(&uri, &[])?;
    let joiner = request::body(body, MAX_PEER_BODY, desk.options.body, |_| HttpError::body_too_large(MAX_PEER_BODY));
    let book = desk.service.admit(joiner.await?).await?;
    Ok(([(CONTENT_TYPE, "application/octet-stream")], book).into_response())
}

async fn wrong_method() -> HttpError {
    HttpError::usage(StatusCode::METHOD_NOT_ALLOWED, "there is no such method here", "see the field Allow")
}

async fn nowhere() -> impl IntoResponse {
    let remedy = "try /kv/KEY, /keys, /status, /ring, /members, /healthz or /metrics";
    (Extension(Unrouted), HttpError::usage(StatusCode::NOT_FOUND, "there is nothing at this path", remedy))
}

/// Returns the pattern of the route that has answered, for the counters. Asking the router would cost a layer for each request.
pub(super) fn pattern<'a>(path: &'a str, response: &Response) -> Option<&'a str> {
    response.extensions().get::<Unrouted>().is_none().then(|| match path.strip_prefix("/members/") {
        Some(rest) if rest.contains('/') => "/members/{label}/remove",
        Some(_) => "/members/{label}",
        None if path.starts_with("/kv/") && path != "/kv/" => "/kv/{*key}",
        None => path,
    })
}

fn etag(version: Version) -> String {
    format!("\"{version}\"")
}

fn acknowledged(mut fields: serde_json::Value, version: Version, votes: &QuorumInfo) -> Response {
    fields["version"] = version.to_string().into();
    let body = json::line(&fields);
    (voted(votes), [(CONTENT_TYPE, HeaderValue::from_static(JSON))], [(ETAG, etag(version))], body).into_response()
}

/// Who answered, as fields of the head.
fn voted(votes: &QuorumInfo) -> HeaderMap {
    let fields =
        [(REPLICAS, votes.replicas.join(",")), (ACKS, votes.acks.join(",")), (NEEDED, votes.needed.to_string())];
    // Names of nodes are of letters, digits, '.', '_' and '-'.
    let field = |(name, value): (HeaderName, String)| Some((name, HeaderValue::try_from(value).ok()?));
    fields.into_iter().filter_map(field).collect()
}

fn json(value: &serde_json::Value) -> Response {
    let line = escape::json(&value.to_string()) + "\n";
    ([(CONTENT_TYPE, JSON)], line).into_response()
}

/// The replicas of the key, in preference order.
const REPLICAS: HeaderName = HeaderName::from_static("kvsim-replicas");
/// Those that answered before the client was, in order of arrival.
const ACKS: HeaderName = HeaderName::from_static("kvsim-acks");
/// How many had to.
const NEEDED: HeaderName = HeaderName::from_static("kvsim-needed");
/// Keys of a page, unless told otherwise.
const KEYS: usize = 1_000;
