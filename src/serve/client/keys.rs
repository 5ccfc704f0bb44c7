//! Requests for keys: whom they go to, and what an answer says.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};

use super::http::{NoResponse, NodeRequest, NodeResponse};
use super::{LiveClient, NodeAddr, of_a_ring};
use crate::cluster::{ReadReport, RequestOptions, WriteReport};
use crate::error::{Error, unchanged};
use crate::types::{Key, NodeId, Time, Version};

/// An answer for a key, and whose it is.
struct KeyResponse {
    node: NodeAddr,
    answer: NodeResponse,
    took: Time,
}

impl LiveClient {
    pub(super) fn get(&mut self, key: &[u8], options: &RequestOptions) -> Result<ReadReport, Error> {
        let key = Key::new(key)?;
        let heard = self.ask_for_key("GET", &key, Vec::new(), options)?;
        let is_absent = heard.answer.status == 404 && heard.answer.code().is_empty();
        if !heard.answer.is_done() && !is_absent {
            return Err(heard.answer.error());
        }
        let (replicas, acks, needed) = self.fellows(&key, &heard);
        let KeyResponse { answer, took, .. } = heard;
        Ok(ReadReport {
            key: key.bytes().to_vec(),
            version: etag_version(&answer),
            expires: None,
            value: (!is_absent).then(|| answer.body.into()),
            replicas,
            acks,
            needed,
            repaired: Vec::new(),
            missed: None,
            lost: Vec::new(),
            took,
        })
    }

    pub(super) fn write(
        &mut self,
        method: &'static str,
        key: &[u8],
        body: Vec<u8>,
        options: &RequestOptions,
    ) -> Result<WriteReport, Error> {
        let key = Key::new(key)?;
        let heard = self.ask_for_key(method, &key, body, options)?;
        if !heard.answer.is_done() {
            return Err(heard.answer.error());
        }
        let (replicas, acks, needed) = self.fellows(&key, &heard);
        let silent = self.routing.contacts().into_iter().filter(|node| self.is_silent(node));
        let unreachable = silent.map(|node| (node.label, "down".into())).collect();
        Ok(WriteReport {
            key: key.bytes().to_vec(),
            replicas,
            acks,
            unreachable,
            needed,
            version: etag_version(&heard.answer).unwrap_or(Version::ZERO),
            newer: None,
            existed: method == "PUT" || heard.answer.json()["existed"] != false,
            hinted: Vec::new(),
            took: heard.took,
        })
    }

    /// Asks the key's primary, then the others, until one answers or there is no time left.
    fn ask_for_key(
        &mut self,
        method: &'static str,
        key: &Key,
        body: Vec<u8>,
        options: &RequestOptions,
    ) -> Result<KeyResponse, Error> {
        let levels = self.settings.levels;
        let level = options.level.unwrap_or(if method == "GET" { levels.read } else { levels.write });
        let ttl = options.ttl.map_or(String::new(), |ttl| format!("&ttl={}us", ttl.0));
        let (key_text, timeout) = (percent_encoded(key.bytes()), self.settings.timeout.0);
        let path = format!("/kv/{key_text}?consistency={}&timeout={timeout}us{ttl}", level.name());
        let question = NodeRequest::new(method, path, body);
        let started = self.http.now();
        let deadline = started.plus(Time(self.settings.timeout.0.saturating_mul(5) / 2));
        let mut unheard: Vec<(NodeAddr, NoResponse, bool)> = Vec::new();
        for node in self.route(key, options.via.as_deref())? {
            let left = deadline.since(self.http.now());
            if left == Time(0) || self.http.is_interrupted() {
                break;
            }
            match self.http.ask(&node, question.clone(), self.timeout_for(&node).min(left)) {
                // It is about to stop, or has yet to join: nothing was changed.
                Ok(answer) if is_of_no_use(&answer) => {
                    let why = answer.error().to_string();
                    unheard.push((node, NoResponse::Unreached(why), false));
                }
                Ok(answer) => {
                    self.silent.remove(&node.address);
                    self.note_detour(&unheard, &node);
                    return Ok(KeyResponse { took: self.http.now().since(started), node, answer });
                }
                Err(silence) => {
                    let is_news = self.mark_silent(&node, &silence);
                    unheard.push((node, silence, is_news));
                }
            }
        }
        Err(self.nobody_answers(&unheard, question.is_write()))
    }

    /// Whom to ask for a key, in order: of a ring of one copy the owner alone.
    fn route(&self, key: &Key, via: Option<&str>) -> Result<Vec<NodeAddr>, Error> {
        // What is stored at another is not found again.
        if let Some(label) = via.filter(|_| !self.settings.is_static) {
            return Ok(vec![self.find(label)?]);
        }
        let owners = self.routing.owners(key).into_iter();
        let mut route: Vec<NodeAddr> = owners.filter_map(|owner| self.routing.contact_of(owner)).collect();
        if !self.settings.is_static {
            let others: Vec<NodeAddr> =
                self.routing.contacts().into_iter().filter(|node| !route.contains(node)).collect();
            route.extend(others);
            route.sort_by_key(|node| self.is_silent(node));
        }
        Ok(route)
    }

    /// Says who did not answer and who was asked instead, of each once until it answers again.
    fn note_detour(&mut self, unheard: &[(NodeAddr, NoResponse, bool)], node: &NodeAddr) {
        for (silent, why, _) in unheard.iter().filter(|(.., is_news)| *is_news) {
            let why = if *why == NoResponse::Another { format!(", for {}", why.why()) } else { String::new() };
            self.notes.push(format!("{} does not answer{why}: asked {}", silent.describe(), node.label));
        }
    }

    fn nobody_answers(&self, unheard: &[(NodeAddr, NoResponse, bool)], is_write: bool) -> Error {
        let each: Vec<String> = unheard
            .iter()
            .map(|(node, why, _)| format!("{} does not answer: {}", node.describe(), why.why()))
            .collect();
        let asked = if each.is_empty() { "nobody can be asked".to_owned() } else { each.join("; ") };
        let is_unsure =
            unheard.iter().any(|(_, why, _)| !matches!(why, NoResponse::Unreached(_) | NoResponse::Another));
        if is_write && is_unsure {
            return Error::WriteUnanswered { asked };
        }
        let remedy = match self.settings.is_static {
            true => "start it again: the keys of the others are served",
            false => "start nodes again (kvsim node PORT), until a quorum of the key's replicas is up",
        };
        Error::NoNodeAnswered { asked: asked + unchanged(is_write), remedy: remedy.to_owned() }
    }

    /// The key's replicas, those that answered, and how many had to: as the node says, which knows.
    fn fellows(&mut self, key: &Key, heard: &KeyResponse) -> (Vec<String>, Vec<String>, usize) {
        let labels = |name| {
            let list = heard.answer.header(name).unwrap_or_default().split(',').map(str::trim);
            list.filter(|label| !label.is_empty()).map(str::to_owned).collect::<Vec<_>>()
        };
        let (replicas, acks) = (labels("kvsim-replicas"), labels("kvsim-acks"));
        let needed = heard.answer.header("kvsim-needed").and_then(|needed| needed.parse().ok()).unwrap_or_default();
        if self.settings.is_static {
            if replicas.len() < 2 {
                // The ring is the client's own, and so are the names in it.
                let node = vec![heard.node.label.clone()];
                return (node.clone(), node, needed);
            }
            let note = of_a_ring(&heard.node, replicas.len());
            if !self.notes.contains(&note) {
                self.notes.push(note);
            }
        } else {
            self.is_stale |= replicas != self.routing.locate(key).replicas;
        }
        (replicas, acks, needed)
    }
}

/// Whether the node says that it can do nothing for anybody: another may.
fn is_of_no_use(answer: &NodeResponse) -> bool {
    answer.status >= 500 && matches!(&*answer.code(), "KV-E135" | "KV-E203")
}

/// The version that an answer names: `"time.coordinator.counter"`.
fn etag_version(answer: &NodeResponse) -> Option<Version> {
    parse_version(answer.header("etag")?.trim_matches('"'))
}

/// A version as it is printed.
pub(super) fn parse_version(text: &str) -> Option<Version> {
    let mut parts = text.splitn(3, '.');
    let (time, coordinator) = (Time(parts.next()?.parse().ok()?), NodeId(parts.next()?.parse().ok()?));
    Some(Version { time, coordinator, counter: parts.next()?.parse().ok()? })
}

/// Bytes as they can stand in a path or a query.
pub(super) fn percent_encoded(bytes: &[u8]) -> String {
    percent_encode(bytes, ESCAPED).to_string()
}

/// All but what needs no escape anywhere.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'~');
