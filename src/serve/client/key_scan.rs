//! What the nodes hold, key by key: the newest version over all that answer says whether a key has a value.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value as Json;

use super::http::{NoResponse, NodeRequest};
use super::keys::{parse_version, percent_encoded};
use super::{LiveClient, NodeAddr};
use crate::error::Error;
use crate::types::Version;

/// A version, and whether it is a value.
type ListedVersion = (Version, bool);

/// What nodes hold.
#[derive(Debug, Default)]
pub(super) struct MergedKeys {
    newest: BTreeMap<Vec<u8>, ListedVersion>,
    /// Keys with a value in each node's table.
    pub(super) copies: BTreeMap<String, u64>,
}

impl MergedKeys {
    /// The keys with a value.
    pub(super) fn visible(self) -> BTreeSet<Vec<u8>> {
        self.newest.into_iter().filter(|(_, (_, is_value))| *is_value).map(|(key, _)| key).collect()
    }

    fn take(&mut self, node: &str, key: Vec<u8>, version: ListedVersion) {
        *self.copies.entry(node.to_owned()).or_default() += u64::from(version.1);
        let known = self.newest.entry(key).or_insert(version);
        *known = version.max(*known);
    }
}

/// How far a node has told what it holds.
struct NodeCursor {
    node: NodeAddr,
    /// The key behind which it goes on.
    after: Option<Vec<u8>>,
}

impl LiveClient {
    /// What one node holds, or all that answer.
    pub(super) fn list(&mut self, node: Option<&str>) -> Result<MergedKeys, Error> {
        let nodes = match node {
            Some(label) => vec![self.find(label)?],
            None => self.routing.contacts(),
        };
        let mut held = MergedKeys::default();
        let mut unheard: Vec<(NodeAddr, NoResponse)> = Vec::new();
        let mut readers: Vec<NodeCursor> =
            nodes.iter().map(|node| NodeCursor { node: node.clone(), after: None }).collect();
        while !readers.is_empty() {
            let question =
                |reader: &NodeCursor| (reader.node.clone(), reader.question(), self.timeout_for(&reader.node));
            let answers = self.http.ask_all(readers.iter().map(question).collect());
            let mut next = Vec::new();
            for (mut reader, answer) in std::iter::zip(readers, answers) {
                match answer {
                    Ok(answer) if answer.is_done() => {
                        if reader.take_in(&answer.json(), &mut held) {
                            next.push(reader);
                        }
                    }
                    Ok(answer) => return Err(answer.error()),
                    Err(silence) => unheard.push((reader.node, silence)),
                }
            }
            readers = next;
        }
        if self.http.is_interrupted() || unheard.len() == nodes.len() {
            let each: Vec<String> = unheard
                .iter()
                .map(|(node, why)| format!("{} does not answer: {}", node.describe(), why.why()))
                .collect();
            let remedy = "start it again (kvsim node PORT)".to_owned();
            return Err(Error::NoNodeAnswered { asked: each.join("; "), remedy });
        }
        unheard.iter().for_each(|(node, silence)| _ = self.mark_silent(node, silence));
        self.unlisted = unheard.into_iter().map(|(node, _)| node.label).collect();
        Ok(held)
    }

    /// Distinct keys with a value.
    pub fn count(&mut self) -> Result<u64, Error> {
        Ok(self.list(None)?.visible().len() as u64)
    }
}

impl NodeCursor {
    fn question(&self) -> NodeRequest {
        let after = self.after.as_ref().map_or(String::new(), |after| format!("&after={}", percent_encoded(after)));
        NodeRequest::get(format!("/keys?limit={PAGE_KEYS}{after}"))
    }

    /// Takes in a page. Whether there is another.
    fn take_in(&mut self, page: &Json, held: &mut MergedKeys) -> bool {
        for told in page["keys"].as_array().into_iter().flatten() {
            let version = told["version"].as_str().and_then(parse_version);
            if let (Some(key), Some(version)) = (bytes(told, "key"), version) {
                held.take(&self.node.label, key, (version, told["value"].as_bool().unwrap_or_default()));
            }
        }
        let after = bytes(page, "next");
        // A node that begins anew would be read for ever.
        let goes_on = after.is_some() && after != self.after;
        self.after = after;
        goes_on
    }
}

/// A field of bytes: as text, or in base64 where they are none.
fn bytes(object: &Json, name: &str) -> Option<Vec<u8>> {
    let text = object[name].as_str().map(|text| text.as_bytes().to_vec());
    text.or_else(|| STANDARD.decode(object[&format!("{name}_base64")].as_str()?).ok())
}

/// Keys that a node is asked for at one time.
const PAGE_KEYS: usize = 2_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_version_of_all_nodes_says_whether_there_is_a_value() {
        let version = |time| Version { time: crate::types::Time(time), ..Version::ZERO };
        let mut held = MergedKeys::default();
        held.take("a", b"kept".to_vec(), (version(1), true));
        held.take("a", b"gone".to_vec(), (version(1), true));
        held.take("b", b"gone".to_vec(), (version(2), false));
        held.take("c", b"gone".to_vec(), (version(1), true));
        assert_eq!(held.copies.get("a"), Some(&2));
        assert_eq!(held.copies.get("b"), Some(&0));
        assert_eq!(held.visible(), BTreeSet::from([b"kept".to_vec()]));
    }
}
