//! Routes key requests to nodes, and turns the responses into reports.

mod batch;

use axum::http::HeaderName;
use axum::http::header::ETAG;
use kvsim_core::types::{
    CacheMode, Condition, Duration, Found, Key, KeyChange, Level, MAX_VALUE_CAP, Time, Transaction,
    Unchanged, Value, Version,
};
use kvsim_sim::api::{
    Absence, Error, ErrorCode, KeyAction, OpReport, ReadReport, RequestOptions, TransactionReport,
    WriteReport,
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};

use super::http::{NoResponse, NodeRequest, NodeResponse};
use super::messages::{BadField, EXPIRES, ErrorReply, Quorum, TTL, WriteReply, header};
use super::transaction::{decode_response, encode_request};
use super::{LiveClient, NodeAddr, SILENT_FOR};

impl NodeRequest {
    /// Returns a request for a key. The node waits for the replicas up to `timeout`.
    fn for_key(
        method: &'static str,
        key: &Key,
        body: Vec<u8>,
        level: Level,
        timeout: Duration,
        ttl: Option<Duration>,
    ) -> Self {
        let ttl = match ttl {
            Some(ttl) => format!("&ttl={}us", ttl.as_micros()),
            None => String::new(),
        };
        let options =
            format!("consistency={}&timeout={}us{ttl}", level.name(), timeout.as_micros());
        NodeRequest {
            body,
            ..NodeRequest::new(method, &format!("/kv/{}?{options}", percent_encoded(key.bytes())))
        }
    }

    /// Returns a get for a key.
    fn read(key: &Key, level: Level, timeout: Duration, cache: CacheMode) -> Self {
        let mut request = NodeRequest::for_key("GET", key, Vec::new(), level, timeout, None);
        if cache == CacheMode::Peek {
            request.path += "&cache=peek";
        }
        request
    }
}

/// Sends a conditional write or an increment. Returns the response and the written value.
///
/// A condition on a value takes two requests: a get, and a write on the condition that its version
/// is unchanged.
fn send_change(
    key: &Key,
    change: &KeyChange,
    (level, timeout, ttl): (Level, Duration, Option<Duration>),
    mut send: impl FnMut(&NodeRequest) -> Result<NodeResponse, Error>,
) -> Result<(NodeResponse, Option<Value>), Error> {
    let once = |method, body| NodeRequest::for_key(method, key, body, level, timeout, ttl);
    let (value, condition) = match change {
        KeyChange::Write { value, condition } => (value, condition),
        KeyChange::Increment(by) => {
            let mut request = once("POST", Vec::new());
            request.path += &format!("&increment={by}");
            let response = send(&request)?.into_success()?;
            let sum = response.parse::<WriteReply>()?.value;
            let sum = sum.ok_or_else(|| response.malformed(BadField::missing("value")))?;
            return Ok((response, Some(sum.as_bytes().into())));
        }
    };

    let mut write = match value {
        Some(value) => once("PUT", value.to_vec()),
        None => once("DELETE", Vec::new()),
    };
    for _ in 0..MAX_COMPARISONS {
        write.condition = Some(match condition {
            Condition::Absent => ("if-none-match", "*".to_owned()),
            Condition::Present => ("if-match", "*".to_owned()),
            Condition::Version(version) => ("if-match", format!("\"{version}\"")),
            Condition::Value(_) => {
                let read = NodeRequest::read(key, Level::Quorum, timeout, CacheMode::Peek);
                let found = send(&read)?.found()?;
                match found {
                    Some((_, version)) if condition.holds(found.as_ref()) => {
                        ("if-match", format!("\"{version}\""))
                    }
                    found => return Err(Error::unchanged(key, Unchanged::Condition(found))),
                }
            }
        });
        let response = send(&write)?;
        // The key may have been written again with the same value.
        if response.status != 412 || !matches!(condition, Condition::Value(_)) {
            return Ok((response.into_success()?, value.clone()));
        }
    }
    Err(Error::Contended { may_have_written: false })
}

/// The maximum number of attempts for a value condition under contention.
const MAX_COMPARISONS: usize = 16;

impl NodeResponse {
    /// Returns the replicas that took part in a request for a key.
    pub(crate) fn quorum(&self) -> Result<Quorum, Error> {
        Quorum::from_headers(&self.headers).map_err(|problem| self.malformed(problem))
    }

    /// Returns the version that was read or written.
    pub(crate) fn version(&self) -> Result<Version, Error> {
        header(&self.headers, &ETAG, |etag| etag.trim_matches('"').parse().ok())
            .map_err(|problem| self.malformed(problem))
    }

    /// Returns true if the delete found a value.
    pub(crate) fn existed(&self) -> Result<bool, Error> {
        self.parse::<WriteReply>()?
            .existed
            .ok_or_else(|| self.malformed(BadField::missing("existed")))
    }

    /// Returns the expiry time and the remaining TTL of the value that a get returned.
    pub(crate) fn expiry(&self) -> Result<Option<(Time, Duration)>, Error> {
        if !self.headers.contains_key(EXPIRES) && !self.headers.contains_key(TTL) {
            return Ok(None);
        }
        let micros = |name: HeaderName| {
            header(&self.headers, &name, |us| us.parse().ok())
                .map_err(|problem| self.malformed(problem))
        };
        Ok(Some((Time(micros(EXPIRES)?), Duration::from_micros(micros(TTL)?))))
    }

    /// Returns the value and the version in the response to a get.
    pub(crate) fn found(&self) -> Result<Found, Error> {
        // A 404 with an error code is a failure. Without one it means that the key has no value.
        if self.status == 404 && self.parse::<ErrorReply>()?.code.is_none() {
            return Ok(None);
        }
        if !self.is_success() {
            return Err(self.error());
        }
        Ok(Some((self.body[..].into(), self.version()?)))
    }
}

impl LiveClient {
    /// Executes a request for a key, or a transaction.
    pub(crate) fn request(
        &mut self,
        key: &Key,
        action: &KeyAction,
        options: &RequestOptions,
    ) -> Result<OpReport, Error> {
        // Refresh here too, for workload clients and long-running commands.
        if self.refresh_at == Time(0) {
            self.refresh();
        }
        Ok(match action {
            KeyAction::Get => OpReport::Read(self.get(key, options)?),
            KeyAction::Put(value) => OpReport::Written(self.write(key, Some(value), options)?),
            KeyAction::Delete => OpReport::Written(self.write(key, None, options)?),
            KeyAction::Change(change) => OpReport::Written(self.change(key, change, options)?),
            KeyAction::Transaction(transaction) => {
                OpReport::Committed(self.commit(key, transaction, options)?)
            }
        })
    }

    pub(super) fn get(&mut self, key: &Key, options: &RequestOptions) -> Result<ReadReport, Error> {
        let started = self.http.now();
        let level = options.level.unwrap_or_default();
        let request = NodeRequest::read(key, level, self.config.timeout, options.cache);
        let (node, response) = self.send(key, &request, options, self.config.timeout)?;
        self.read_report(key, &node, &response, started)
    }

    fn read_report(
        &mut self,
        key: &Key,
        node: &NodeAddr,
        response: &NodeResponse,
        started: Time,
    ) -> Result<ReadReport, Error> {
        let (value, version) = response.found()?.unzip();
        let (expires, ttl) = response.expiry()?.map(|(expires, ttl)| (expires, ttl.into())).unzip();

        let Quorum { replicas, acks, needed } = self.quorum_info(key, node, response)?;
        let took = self.http.now().duration_since(started);
        let key = key.bytes().to_vec();
        Ok(ReadReport {
            key,
            version,
            value,
            expires,
            ttl,
            replicas,
            acks,
            needed,
            took,
            ..ReadReport::default()
        })
    }

    /// Puts `value`, or deletes the key if it is `None`.
    pub(super) fn write(
        &mut self,
        key: &Key,
        value: Option<&[u8]>,
        options: &RequestOptions,
    ) -> Result<WriteReport, Error> {
        let (method, body) = match value {
            Some(value) => ("PUT", value.to_vec()),
            None => ("DELETE", Vec::new()),
        };
        let started = self.http.now();
        let level = options.level.unwrap_or_default();
        let request = NodeRequest::for_key(
            method,
            key,
            body,
            level,
            self.config.timeout,
            options.ttl.map(Into::into),
        );
        let (node, response) = self.send(key, &request, options, self.config.timeout)?;
        self.write_report(key, &node, &response.into_success()?, value.is_none(), started)
    }

    pub(super) fn change(
        &mut self,
        key: &Key,
        change: &KeyChange,
        options: &RequestOptions,
    ) -> Result<WriteReport, Error> {
        let started = self.http.now();
        let timeout = self.config.timeout;
        let settings = (options.level.unwrap_or_default(), timeout, options.ttl.map(Into::into));
        let mut last = None;
        let (response, value) = send_change(key, change, settings, |request| {
            let (node, response) = self.send(key, request, options, timeout)?;
            last = Some(node);
            Ok(response)
        })?;
        let report = self.write_report(
            key,
            &last.ok_or(Error::NoNodes)?,
            &response,
            value.is_none(),
            started,
        )?;
        Ok(WriteReport { value, ..report })
    }

    /// Commits a transaction through a replica of `key`.
    pub(super) fn commit(
        &mut self,
        key: &Key,
        transaction: &Transaction,
        options: &RequestOptions,
    ) -> Result<TransactionReport, Error> {
        self.check_is_cluster("a transaction")?;
        transaction.check_limits(MAX_VALUE_CAP)?;
        let started = self.http.now();
        let level = options.level.unwrap_or_default();
        let path = format!(
            "/txn?consistency={}&timeout={}us",
            level.name(),
            self.config.timeout.as_micros()
        );
        let is_repeatable = transaction.writes.is_empty();
        let request = NodeRequest {
            body: encode_request(transaction)?,
            is_repeatable,
            ..NodeRequest::new("POST", &path)
        };

        let (node, response) =
            match self.send(key, &request, options, transaction.timeout(self.config.timeout)) {
                Err(Error::WriteUnanswered { asked }) => {
                    let unknown = Error::CommitUnknown { missing: Vec::new() };
                    return Err(Error::External(unknown.diagnostic().context(asked)));
                }
                sent => sent?,
            };
        let unreadable = |problem: BadField| Error::CommitUnknown {
            missing: vec![(node.label, Absence::Malformed(problem.to_string()))],
        };
        let body = response.into_success()?.body;
        let values = decode_response(&transaction.reads, &body).map_err(unreadable)?;
        Ok(TransactionReport { values, took: self.http.now().duration_since(started) })
    }

    fn write_report(
        &mut self,
        key: &Key,
        node: &NodeAddr,
        response: &NodeResponse,
        is_delete: bool,
        started: Time,
    ) -> Result<WriteReport, Error> {
        let version = response.version()?;
        let Quorum { replicas, acks, needed } = self.quorum_info(key, node, response)?;
        let silent = self.routing.nodes().into_iter().filter(|node| self.is_silent(node));
        let unreachable = silent.map(|node| (node.label.into(), Absence::Down)).collect();
        let existed = !is_delete || response.existed()?;
        let took = self.http.now().duration_since(started);
        Ok(WriteReport {
            replicas,
            acks,
            unreachable,
            needed,
            existed,
            took,
            ..WriteReport::new(key, version)
        })
    }

    /// Asks the key's primary, then the others, until one answers. Returns that node and its
    /// response. A node itself waits up to `timeout`.
    fn send(
        &mut self,
        key: &Key,
        request: &NodeRequest,
        options: &RequestOptions,
        timeout: Duration,
    ) -> Result<(NodeAddr, NodeResponse), Error> {
        let is_write = !request.is_repeatable;
        let started = self.http.now();
        // This is twice the wait for one node, so that a second node can be asked after a silent
        // one.
        let deadline = started + timeout * 5 / 2;
        let mut failures = Vec::new();
        let mut newly_silent = Vec::new();
        let mut is_unsure = false;
        for node in self.route(key, options, is_write)? {
            let left = deadline.since(self.http.now());
            if left == Duration::ZERO || self.http.is_interrupted() || (is_unsure && is_write) {
                break;
            }

            // Giving up early on a node that was silent helps only if the request can go to
            // another.
            let wait = if request.is_repeatable && timeout == self.config.timeout {
                self.timeout_for(&node)
            } else {
                timeout + timeout / 4
            };
            self.last_asked = Some(node.label.clone());
            match self.http.send(&node, request.clone(), wait.min(left)) {
                Ok(response) if is_declined(&response, is_write) => {
                    failures.push(format!("{node} refused the request ({})", response.error()));
                }
                Ok(response) => {
                    self.observe_response(&node, &response);
                    let detour = |silent| format!("{silent}, so node {} was asked", node.label);
                    self.notes.extend(newly_silent.iter().map(detour));
                    return Ok((node, response));
                }
                Err(failure) => {
                    if self.observe(&node, Some(&failure)) {
                        let why = if let NoResponse::OtherNode = failure {
                            format!(" ({failure})")
                        } else {
                            String::new()
                        };
                        newly_silent.push(format!("{node} did not respond{why}"));
                    }
                    is_unsure |= matches!(failure, NoResponse::Unsure(_) | NoResponse::Stopped);
                    failures.push(failure.describe(&node));
                }
            }
        }

        let asked = if failures.is_empty() {
            "there is no node to ask".to_owned()
        } else {
            failures.join(", ")
        };
        // A node may have stored the write, so the error must not say that nothing was changed.
        if is_write && is_unsure {
            return Err(Error::WriteUnanswered { asked });
        }
        let remedy = if self.routing.is_sharded() {
            self.missing_shard_advice()
        } else {
            format!(
                "start nodes with `{}` until a quorum of the key's replicas is up",
                self.config.restart_command
            )
        };
        Err(Error::NoNodeAnswered { asked, is_write, advice: remedy })
    }

    /// Records that `node` has responded, for later routing.
    fn observe_response(&mut self, node: &NodeAddr, response: &NodeResponse) {
        self.observe(node, None);
        // The node may be cut off from the replicas, which another node still reaches.
        if response.status >= 500 {
            self.failing.insert(node.address.clone(), self.http.now() + SILENT_FOR);
        } else {
            self.failing.remove(&node.address);
        }
    }

    /// Returns the nodes to ask for a key, in order.
    fn route(
        &mut self,
        key: &Key,
        options: &RequestOptions,
        is_write: bool,
    ) -> Result<Vec<NodeAddr>, Error> {
        let mut owners: Vec<NodeAddr> =
            self.routing.owners(key).filter_map(|owner| self.routing.node(owner)).collect();
        // On independent nodes, reads would never find a value stored on a non-owner.
        if self.routing.is_sharded() {
            return Ok(owners);
        }

        // A replica serves such a read itself, so the primary alone would get all of them.
        let replicas = owners.len();
        let needed = options.level.unwrap_or_default().need(replicas);
        if !is_write && !owners.is_empty() && 2 * needed <= replicas {
            owners.rotate_left(self.weak_reads % replicas);
            self.weak_reads = self.weak_reads.wrapping_add(1);
        }

        let mut route = self.select(options.via.as_deref())?;
        // Any node can coordinate, so the nodes that hold no replica are asked too, after the
        // owners.
        let rank =
            |node: &NodeAddr| owners.iter().position(|owner| owner == node).unwrap_or(usize::MAX);
        // A write cannot fail over from a hung node, so leave it to reads to probe silent nodes.
        let is_silent = |node: &NodeAddr| {
            self.is_silent(node) || (is_write && self.silent.contains_key(&node.address))
        };
        let now = self.http.now();
        let failing_until =
            |node: &NodeAddr| self.failing.get(&node.address).copied().filter(|until| now < *until);
        route.sort_by_key(|node| (is_silent(node), failing_until(node), rank(node)));
        Ok(route)
    }

    /// Returns the key's replicas, those that answered, and how many had to, according to the
    /// response of `node`.
    fn quorum_info(
        &mut self,
        key: &Key,
        node: &NodeAddr,
        response: &NodeResponse,
    ) -> Result<Quorum, Error> {
        let Quorum { replicas, acks, needed } = response.quorum()?;

        if !self.routing.is_sharded() {
            // The node and the client disagree on the replicas, so the client's ring may be old.
            let expected = self.routing.locate(key).replicas;
            if !replicas.iter().map(|node| &**node).eq(&expected) {
                self.refresh_at = Time(0);
            }
        } else if replicas.len() < 2 {
            // This ring is the client's own, and so are the names in it.
            let replicas = vec![node.label.as_str().into()];
            return Ok(Quorum { acks: replicas.clone(), replicas, needed });
        } else {
            let note = format!("{node} is now in a cluster, so restart the client to use its ring");
            if !self.notes.contains(&note) {
                self.notes.push(note);
            }
        }
        Ok(Quorum { replicas, acks, needed })
    }
}

/// Returns true if the node declined without effect, because it is stopping, busy or still joining.
fn is_declined(response: &NodeResponse, is_write: bool) -> bool {
    if response.status < 500 {
        return false;
    }
    let error = response.error();
    matches!(error.code(), ErrorCode::NoNodes | ErrorCode::Unavailable)
        && !(is_write && error.is_indeterminate())
}

/// Encodes bytes for a path or a query.
pub fn percent_encoded(bytes: &[u8]) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'~');
    percent_encode(bytes, ESCAPED).to_string()
}
