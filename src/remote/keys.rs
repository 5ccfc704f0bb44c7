//! Requests for keys: the nodes that they go to, and the reports that their responses give.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};

use super::http::{NoResponse, NodeRequest, NodeResponse};
use super::{LiveClient, NodeAddr, not_static};
use crate::api::{Error, ErrorCode, ReadReport, RequestOptions, WriteReport};
use crate::types::{Key, Level, Time, Version};

impl NodeRequest {
    /// Returns a request for a key. The node waits for the replicas up to `timeout`.
    pub fn for_key(
        method: &'static str,
        key: &Key,
        body: Vec<u8>,
        level: Level,
        timeout: Time,
        ttl: Option<Time>,
    ) -> Self {
        let ttl = ttl.map_or(String::new(), |ttl| format!("&ttl={}us", ttl.0));
        let options = format!("consistency={}&timeout={}us{ttl}", level.name(), timeout.0);
        NodeRequest { method, path: format!("/kv/{}?{options}", percent_encoded(key.bytes())), body }
    }
}

impl LiveClient {
    pub(super) fn get(&mut self, key: &[u8], options: &RequestOptions) -> Result<ReadReport, Error> {
        let (node, response, took) = self.send_for_key("GET", &Key::new(key)?, Vec::new(), options)?;
        // A 404 with an error code is a failure. Without one it means that the key has no value.
        let is_absent = response.status == 404 && !response.has_code();
        if !response.is_success() && !is_absent {
            return Err(response.error());
        }

        let (replicas, acks, needed) = self.quorum_info(&Key::new(key)?, &node, &response);
        let version = parse_version(response.header("etag"));
        let value = if is_absent { None } else { Some(response.body.into()) };
        Ok(ReadReport { key: key.to_vec(), version, value, replicas, acks, needed, took, ..ReadReport::default() })
    }

    /// Puts a value, or deletes the key if there is none.
    pub(super) fn write(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        options: &RequestOptions,
    ) -> Result<WriteReport, Error> {
        let (method, body) = match value {
            Some(value) => ("PUT", value.to_vec()),
            None => ("DELETE", Vec::new()),
        };
        let (node, response, took) = self.send_for_key(method, &Key::new(key)?, body, options)?;
        if !response.is_success() {
            return Err(response.error());
        }

        let version = parse_version(response.header("etag")).unwrap_or(Version::ZERO);
        let (replicas, acks, needed) = self.quorum_info(&Key::new(key)?, &node, &response);
        let silent = self.routing.nodes().into_iter().filter(|node| self.is_silent(node));
        let unreachable = silent.map(|node| (node.label, "down".into())).collect();
        // Only the response to a delete has this field.
        let existed = value.is_some() || response.json()["existed"] != false;
        Ok(WriteReport {
            key: key.to_vec(),
            replicas,
            acks,
            unreachable,
            needed,
            version,
            existed,
            took,
            value: None,
            newer: None,
            hinted: vec![],
        })
    }

    /// Asks the key's primary, then the others, until one answers. Returns that node, its response and the time taken.
    fn send_for_key(
        &mut self,
        method: &'static str,
        key: &Key,
        body: Vec<u8>,
        options: &RequestOptions,
    ) -> Result<(NodeAddr, NodeResponse, Time), Error> {
        let is_write = method != "GET";
        let levels = self.config.levels;
        let Time(timeout) = self.config.timeout;
        let level = options.level.unwrap_or(if is_write { levels.write } else { levels.read });
        let request = NodeRequest::for_key(method, key, body, level, self.config.timeout, options.ttl);

        let started = self.http.now();
        // This is twice the wait for one node, so that a second node can be asked after a silent one.
        let deadline = started.plus(Time(timeout.saturating_mul(5) / 2));
        let mut failures = Vec::new();
        let mut newly_silent = Vec::new();
        let mut is_unsure = false;
        for node in self.route(key, options.via.as_deref())? {
            let left = deadline.since(self.http.now());
            if left == Time(0) || self.http.is_interrupted() {
                break;
            }

            match self.http.send(&node, request.clone(), self.timeout_for(&node).min(left)) {
                // The node is about to stop, or has yet to join. It has changed nothing, and another may do better.
                Ok(response)
                    if response.status >= 500
                        && matches!(response.error().code(), ErrorCode::NoNodes | ErrorCode::Unavailable) =>
                {
                    failures.push(NoResponse::Unreached(response.error().to_string()).describe(&node));
                }
                // This node has changed nothing, but an earlier one may have stored the write.
                Ok(response) if is_write && is_unsure && !response.is_success() => {
                    failures.push(format!("{node} refuses: {}", response.error().diagnostic().message));
                    break;
                }
                Ok(response) => {
                    self.observe(&node, None);
                    self.notes.extend(newly_silent.iter().map(|silent| format!("{silent}: asked {}", node.label)));
                    return Ok((node, response, self.http.now().since(started)));
                }
                Err(failure) => {
                    if self.observe(&node, Some(&failure)) {
                        let why =
                            if let NoResponse::OtherNode = failure { format!(" ({failure})") } else { String::new() };
                        newly_silent.push(format!("{node} does not answer{why}"));
                    }
                    is_unsure |= matches!(failure, NoResponse::Unsure(_) | NoResponse::Stopped);
                    failures.push(failure.describe(&node));
                }
            }
        }

        let asked = if failures.is_empty() { "there is no node to ask".to_owned() } else { failures.join("; ") };
        // A node may have stored the write, so the error must not say that nothing was changed.
        if is_write && is_unsure {
            return Err(Error::WriteUnanswered { asked });
        }
        let remedy = if self.flags.is_static {
            "start it again (keys on the other nodes are still available)"
        } else {
            "restart nodes (kvsim node PORT) until a quorum of the key's replicas is up"
        };
        Err(Error::NoNodeAnswered { asked, is_write, remedy: remedy.to_owned() })
    }

    /// Returns the nodes to ask for a key, in order.
    fn route(&self, key: &Key, via: Option<&str>) -> Result<Vec<NodeAddr>, Error> {
        let owners: Vec<NodeAddr> = self.routing.owners(key).filter_map(|owner| self.routing.node(owner)).collect();
        // In a static ring, a value that another node stored would not be found again.
        if self.flags.is_static {
            return Ok(owners);
        }

        let mut route = self.select(via)?;
        // Any node can coordinate, so the nodes that hold no replica are asked too, after the owners.
        let rank = |node: &NodeAddr| owners.iter().position(|owner| owner == node).unwrap_or(usize::MAX);
        route.sort_by_key(|node| (self.is_silent(node), rank(node)));
        Ok(route)
    }

    /// Returns the key's replicas, those that answered, and how many had to, according to the response of `node`.
    fn quorum_info(
        &mut self,
        key: &Key,
        node: &NodeAddr,
        response: &NodeResponse,
    ) -> (Vec<String>, Vec<String>, usize) {
        let replicas = labels_in(response.header("kvsim-replicas"));
        let acks = labels_in(response.header("kvsim-acks"));
        let needed = response.header("kvsim-needed").parse().unwrap_or_default();

        if !self.flags.is_static {
            // The node and the client disagree on the replicas, so the client's ring may be old.
            if replicas != self.routing.locate(key).replicas {
                self.refresh_at = Time(0);
            }
        } else if replicas.len() < 2 {
            // A static ring is the client's own, and so are the names in it.
            return (vec![node.label.clone()], vec![node.label.clone()], needed);
        } else if !self.notes.contains(&not_static(node, replicas.len())) {
            self.notes.push(not_static(node, replicas.len()));
        }
        (replicas, acks, needed)
    }
}

/// Returns the names in a header's comma-separated list.
pub fn labels_in(header: &str) -> Vec<String> {
    header.split(',').map(str::trim).filter(|label| !label.is_empty()).map(str::to_owned).collect()
}

/// Parses `time.coordinator.counter`, which may be in quotes as in an ETag.
pub fn parse_version(text: &str) -> Option<Version> {
    text.trim_matches('"').parse().ok()
}

/// Encodes bytes for a path or a query.
pub fn percent_encoded(bytes: &[u8]) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'~');
    percent_encode(bytes, ESCAPED).to_string()
}
