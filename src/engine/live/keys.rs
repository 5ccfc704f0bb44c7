//! Routes key requests to nodes, and turns the responses into reports.
//!
//! [`LiveClient::route`] orders the nodes for a key, and [`LiveClient::send`] tries them in turn. A
//! read moves on to the next node after any failure to respond. A write moves on only if it
//! certainly had no effect, because sending it twice could overwrite another client's write.
//!
//! A node is *silent* if it did not respond to its last request, and *failing* if it responded with
//! a server error. The client asks such nodes last.

mod batch;
pub(super) mod pace;

use std::sync::Arc;
use std::sync::atomic::Ordering;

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

impl LiveClient {
    /// Executes a request for a key, or a transaction.
    pub(crate) fn request(
        &mut self,
        key: &Key,
        action: &KeyAction,
        options: &RequestOptions,
    ) -> Result<OpReport, Error> {
        // A time of zero means that the ring may be stale. Refresh it at once, because this may be
        // one of many requests of a workload or a long-running command.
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
        let request = self.read_request(key, options.level.unwrap_or_default(), options.cache);
        let (_, response) = self.send(key, &request, options, self.config.timeout)?;
        self.read_report(key, &response, started)
    }

    /// Puts `value`, or deletes the key if it is `None`.
    pub(super) fn write(
        &mut self,
        key: &Key,
        value: Option<&[u8]>,
        options: &RequestOptions,
    ) -> Result<WriteReport, Error> {
        let started = self.http.now();
        let request = self.write_request(key, value, options);
        let (_, response) = self.send(key, &request, options, self.config.timeout)?;
        self.write_report(key, &response.into_success()?, value.is_none(), started)
    }

    /// Executes a conditional write or an increment.
    pub(super) fn change(
        &mut self,
        key: &Key,
        change: &KeyChange,
        options: &RequestOptions,
    ) -> Result<WriteReport, Error> {
        match change {
            KeyChange::Write { value, condition } => {
                self.write_if(key, value.as_ref(), condition, options)
            }
            KeyChange::Increment(by) => self.increment(key, *by, options),
        }
    }

    /// Puts `value`, or deletes the key, if `condition` holds.
    ///
    /// Nodes do not compare values. A condition on a value therefore takes two requests: a get, and
    /// a write on the condition that the version is unchanged.
    fn write_if(
        &mut self,
        key: &Key,
        value: Option<&Value>,
        condition: &Condition,
        options: &RequestOptions,
    ) -> Result<WriteReport, Error> {
        let started = self.http.now();
        let mut request = self.write_request(key, value.map(|value| &value[..]), options);
        for _ in 0..MAX_COMPARISONS {
            request.condition = Some(self.precondition(key, condition, options)?);
            let (_, response) = self.send(key, &request, options, self.config.timeout)?;

            // The version changed after the get. The value may still be the same, so compare again.
            if response.status == PRECONDITION_FAILED && matches!(condition, Condition::Value(_)) {
                continue;
            }

            let response = response.into_success()?;
            let report = self.write_report(key, &response, value.is_none(), started)?;
            return Ok(WriteReport { value: value.cloned(), ..report });
        }
        Err(Error::Contended { may_have_written: false })
    }

    /// Returns the name and the value of the HTTP header for `condition`. For a condition on a
    /// value, reads the key, and fails unless it has that value.
    fn precondition(
        &mut self,
        key: &Key,
        condition: &Condition,
        options: &RequestOptions,
    ) -> Result<(&'static str, String), Error> {
        let version = match condition {
            Condition::Absent => return Ok(("if-none-match", "*".to_owned())),
            Condition::Present => return Ok(("if-match", "*".to_owned())),
            Condition::Version(version) => *version,
            Condition::Value(_) => {
                let request = self.read_request(key, Level::Quorum, CacheMode::Peek);
                let (_, response) = self.send(key, &request, options, self.config.timeout)?;
                let found = response.found()?;
                match found {
                    Some((_, version)) if condition.holds(found.as_ref()) => version,
                    _ => return Err(Error::unchanged(key, Unchanged::Condition(found))),
                }
            }
        };
        Ok(("if-match", format!("\"{version}\"")))
    }

    /// Adds `by` to the number in a key. The report has the sum.
    fn increment(
        &mut self,
        key: &Key,
        by: i64,
        options: &RequestOptions,
    ) -> Result<WriteReport, Error> {
        let started = self.http.now();
        let mut path = self.write_path(key, options);
        path += &format!("&increment={by}");
        let request = NodeRequest::new("POST", &path);
        let (_, response) = self.send(key, &request, options, self.config.timeout)?;

        let response = response.into_success()?;
        let Some(sum) = response.parse::<WriteReply>()?.value else {
            return Err(response.malformed(BadField::missing("value")));
        };
        let is_delete = false;
        let report = self.write_report(key, &response, is_delete, started)?;
        Ok(WriteReport { value: Some(sum.as_bytes().into()), ..report })
    }

    /// Commits a transaction through a replica of `key`.
    pub(super) fn commit(
        &mut self,
        key: &Key,
        transaction: &Transaction,
        options: &RequestOptions,
    ) -> Result<TransactionReport, Error> {
        transaction.check_limits(MAX_VALUE_CAP)?;

        let started = self.http.now();
        let level = options.level.unwrap_or_default().name();
        let path =
            format!("/txn?consistency={level}&timeout={}us", self.config.timeout.as_micros());
        let request = NodeRequest {
            body: encode_request(transaction)?,
            is_repeatable: transaction.writes.is_empty(),
            ..NodeRequest::new("POST", &path)
        };

        // Without a valid response, the transaction may or may not have committed.
        let timeout = transaction.timeout(self.config.timeout);
        let (node, response) = match self.send(key, &request, options, timeout) {
            Err(Error::WriteUnanswered { asked }) => {
                let error = Error::CommitUnknown { missing: Vec::new() };
                return Err(Error::External(error.diagnostic().context(asked)));
            }
            result => result?,
        };
        let body = response.into_success()?.body;
        let values = decode_response(&transaction.reads, &body).map_err(|problem| {
            let absence = Absence::Malformed(problem.to_string());
            Error::CommitUnknown { missing: vec![(node.name, absence)] }
        })?;
        Ok(TransactionReport { values, took: self.http.now().duration_since(started) })
    }

    /// Returns the HTTP request for a get.
    fn read_request(&self, key: &Key, level: Level, cache: CacheMode) -> NodeRequest {
        let mut path = self.key_path(key, level);
        if cache == CacheMode::Peek {
            path += "&cache=peek";
        }
        NodeRequest::new("GET", &path)
    }

    /// Returns the HTTP request for a put of `value`, or for a delete if it is `None`.
    fn write_request(
        &self,
        key: &Key,
        value: Option<&[u8]>,
        options: &RequestOptions,
    ) -> NodeRequest {
        self.note_write_level(options);
        let path = self.write_path(key, options);
        match value {
            Some(value) => NodeRequest { body: value.to_vec(), ..NodeRequest::new("PUT", &path) },
            None => NodeRequest::new("DELETE", &path),
        }
    }

    fn note_write_level(&self, options: &RequestOptions) {
        if !self.is_majority(options.level.unwrap_or_default()) {
            self.has_weak_write.store(true, Ordering::Relaxed);
        }
    }

    /// Returns true if `level` needs more than half of a key's replicas.
    pub(crate) fn is_majority(&self, level: Level) -> bool {
        level.is_majority_of(usize::from(self.routing.replicas).min(self.routing.members.len()))
    }

    /// Returns the nodes that the report of a write lists as down.
    fn unreachable(&self) -> Vec<(Arc<str>, Absence)> {
        let silent = self.routing.nodes().into_iter().filter(|node| self.is_silent(node));
        silent.map(|node| (node.name.into(), Absence::Down)).collect()
    }

    /// Like [`LiveClient::key_path`], with the TTL of a write.
    fn write_path(&self, key: &Key, options: &RequestOptions) -> String {
        let mut path = self.key_path(key, options.level.unwrap_or_default());
        if let Some(ttl) = options.ttl {
            path += &format!("&ttl={}us", Duration::from(ttl).as_micros());
        }
        path
    }

    /// Returns the path of a key. Its query tells the node how many replicas to wait for, and for
    /// how long.
    fn key_path(&self, key: &Key, level: Level) -> String {
        let key = percent_encoded(key.bytes());
        let timeout = self.config.timeout.as_micros();
        format!("/kv/{key}?consistency={}&timeout={timeout}us", level.name())
    }

    /// Builds the report of a get from its response.
    fn read_report(
        &mut self,
        key: &Key,
        response: &NodeResponse,
        started: Time,
    ) -> Result<ReadReport, Error> {
        let (value, version) = response.found()?.unzip();
        let (expires, ttl) = response.expiry()?.unzip();
        let Quorum { replicas, acks, needed } = self.quorum_info(key, response)?;
        Ok(ReadReport {
            key: key.bytes().to_vec(),
            version,
            value,
            expires,
            ttl: ttl.map(Into::into),
            replicas,
            acks,
            needed,
            took: self.http.now().duration_since(started),
            ..ReadReport::default()
        })
    }

    /// Builds the report of a write from its successful response.
    fn write_report(
        &mut self,
        key: &Key,
        response: &NodeResponse,
        is_delete: bool,
        started: Time,
    ) -> Result<WriteReport, Error> {
        let version = response.version()?;
        let Quorum { replicas, acks, needed } = self.quorum_info(key, response)?;
        let unreachable = self.unreachable();
        let existed = if is_delete { response.existed()? } else { true };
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

    /// Asks the nodes of the key's route in turn, until one answers. Returns that node and its
    /// response. `timeout` is how long a node waits for the replicas.
    fn send(
        &mut self,
        key: &Key,
        request: &NodeRequest,
        options: &RequestOptions,
        timeout: Duration,
    ) -> Result<(NodeAddr, NodeResponse), Error> {
        let is_write = !request.is_repeatable;
        // The extra quarter lets the response of a node that has timed out arrive.
        let full_wait = timeout + timeout / 4;
        // This is twice the full wait, so that a second node can be asked after a silent one.
        let deadline = self.http.now() + timeout * 5 / 2;
        // The reason that each node failed, for the error if all do.
        let mut failures = Vec::new();
        // The nodes that have just become unresponsive, for notes if a later node answers.
        let mut newly_silent = Vec::new();

        for node in self.route(key, options, is_write)? {
            let time_left = deadline.since(self.http.now());
            if time_left == Duration::ZERO || self.http.is_interrupted() {
                break;
            }

            // `timeout_for` gives up early on a silent node. That suits only a read, which can go
            // to another node, and only the usual timeout: a transaction may have a longer one.
            let may_give_up_early = !is_write && timeout == self.config.timeout;
            let wait = if may_give_up_early { self.timeout_for(&node) } else { full_wait };
            self.last_contact = Some(node.name.clone());
            match self.http.send(&node, request.clone(), wait.min(time_left)) {
                Ok(response) if is_declined(&response, is_write) => {
                    failures.push(format!("{node} refused the request ({})", response.error()));
                }
                Ok(response) => {
                    self.observe_response(&node, &response);
                    for failure in newly_silent {
                        self.notes.push(format!("{failure}, so node {} was asked", node.name));
                    }
                    return Ok((node, response));
                }
                Err(failure) => {
                    failures.push(failure.describe(&node));
                    let is_newly_silent = self.observe(&node, Some(&failure));
                    if is_newly_silent {
                        newly_silent.push(match failure {
                            NoResponse::OtherNode | NoResponse::OtherUser => {
                                failure.describe(&node)
                            }
                            _ => format!("{node} did not respond"),
                        });
                    }

                    // The node may have stored the write, so it must not be sent again, and the
                    // error must not say that nothing was changed.
                    if is_write && failure.may_have_arrived() {
                        return Err(Error::WriteUnanswered { asked: failures.join(", ") });
                    }
                }
            }
        }
        Err(self.no_node_answered(&failures, is_write))
    }

    /// Returns E145 for a request that no node has executed.
    fn no_node_answered(&self, failures: &[String], is_write: bool) -> Error {
        let asked = if failures.is_empty() {
            "there is no node to ask".to_owned()
        } else {
            failures.join(", ")
        };
        let command = self.config.restart_command;
        let advice =
            format!("start nodes with `{command}` until a quorum of the key's replicas is up");
        Error::NoNodeAnswered { asked, is_write, advice }
    }

    /// Records that `node` has responded, for later routing.
    fn observe_response(&mut self, node: &NodeAddr, response: &NodeResponse) {
        self.observe(node, None);
        // After a server error, prefer other nodes for a while. This node may be cut off from
        // replicas that they still reach.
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

        // A replica that coordinates a read below a majority reads its own copy first. So rotate
        // through the replicas, or the primary would serve all such reads.
        let replicas = owners.len();
        let needed = options.level.unwrap_or_default().need(replicas);
        let is_weak_read = !is_write && 2 * needed <= replicas;
        if is_weak_read && replicas > 0 {
            owners.rotate_left(self.weak_reads % replicas);
            self.weak_reads = self.weak_reads.wrapping_add(1);
        }

        // Any node can coordinate. Silent nodes go last, and failing nodes just before them. Among
        // equals, the owners come first.
        let mut route = self.select(options.via.as_deref())?;
        let now = self.http.now();
        route.sort_by_key(|node| {
            // A read tries a silent node again after `SILENT_FOR`. A write cannot fail over from a
            // hung node, so it avoids the node until that has answered another request.
            let is_silent = if is_write {
                self.silent.contains_key(&node.address)
            } else {
                self.is_silent(node)
            };
            let failing_until = self.failing.get(&node.address).filter(|until| now < **until);
            let rank = owners.iter().position(|owner| owner == node).unwrap_or(usize::MAX);
            // `false` and `None` sort first.
            (is_silent, failing_until, rank)
        });
        Ok(route)
    }

    /// Returns the key's replicas, those that answered, and how many had to, according to the
    /// `response`.
    fn quorum_info(&mut self, key: &Key, response: &NodeResponse) -> Result<Quorum, Error> {
        let quorum = response.quorum()?;
        // If the node and the client disagree on the replicas, the client's ring may be stale.
        let expected = self.routing.locate(key).replicas;
        if !quorum.replicas.iter().map(|name| &**name).eq(&expected) {
            self.refresh_at = Time(0);
        }
        Ok(quorum)
    }
}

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

/// Returns true if the node declined without effect, because it is stopping, busy or still joining.
fn is_declined(response: &NodeResponse, is_write: bool) -> bool {
    if response.status < 500 {
        return false;
    }
    let error = response.error();
    if is_write && error.is_indeterminate() {
        return false;
    }
    matches!(error.code(), ErrorCode::NoNodes | ErrorCode::Unavailable)
}

/// Encodes bytes for a path or a query.
pub fn percent_encoded(bytes: &[u8]) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'~');
    percent_encode(bytes, ESCAPED).to_string()
}

/// The maximum number of attempts for a value condition under contention.
const MAX_COMPARISONS: usize = 16;
/// The HTTP status of a write whose condition does not hold.
const PRECONDITION_FAILED: u16 = 412;
