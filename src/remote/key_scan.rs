//! Lists the keys of the nodes, page by page. The newest version among them decides whether a key has a value.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::Value as Json;

use super::backend::items;
use super::http::NodeRequest;
use super::keys::{parse_version, percent_encoded};
use super::{LiveClient, unanswered};
use crate::api::Error;
use crate::types::Version;

/// The merged key listings of several nodes.
#[derive(Default)]
pub struct MergedKeys {
    /// The newest version of each key, and true if that is a value.
    newest: BTreeMap<Vec<u8>, (Version, bool)>,
    /// The number of keys with a value in each node's table.
    pub copies: BTreeMap<String, u64>,
}

impl MergedKeys {
    /// Returns the keys with a value, in byte order.
    pub fn visible(self) -> Vec<Vec<u8>> {
        self.newest.into_iter().filter(|(_, (_, is_value))| *is_value).map(|(key, _)| key).collect()
    }

    fn add(&mut self, node: &str, key: Vec<u8>, listed: (Version, bool)) {
        let (_, is_value) = listed;
        *self.copies.entry(node.to_owned()).or_default() += u64::from(is_value);
        self.newest.entry(key).and_modify(|known| *known = listed.max(*known)).or_insert(listed);
    }
}

impl LiveClient {
    /// Lists the keys of one node, or of all that answer.
    pub(super) fn list(&mut self, label: Option<&str>) -> Result<MergedKeys, Error> {
        let nodes = self.select(label)?;
        let mut merged = MergedKeys::default();
        let mut failures = Vec::new();

        // Each node that has more to list, with the key after which it goes on.
        let mut cursors: Vec<(_, Option<Vec<u8>>)> = nodes.iter().map(|node| (node, None)).collect();
        while !cursors.is_empty() {
            let requests = cursors.iter().map(|(node, after)| {
                let after = after.as_ref().map_or(String::new(), |after| format!("&after={}", percent_encoded(after)));
                (*node, NodeRequest::new("GET", &format!("/keys?limit={PAGE_KEYS}{after}")), self.timeout_for(node))
            });
            let responses = self.http.send_all(requests.collect());

            for ((node, after), response) in std::mem::take(&mut cursors).into_iter().zip(responses) {
                let page = match response {
                    Ok(response) => response.into_json()?,
                    Err(failure) => {
                        failures.push((node, failure));
                        continue;
                    }
                };
                for item in items(&page, "keys") {
                    if let Some(key) = bytes(item, "key")
                        && let Some(version) = item["version"].as_str().and_then(parse_version)
                    {
                        merged.add(&node.label, key, (version, item["value"] == true));
                    }
                }

                let next = bytes(&page, "next");
                // A node that repeats its cursor would be read for ever.
                if next.is_some() && next != after {
                    cursors.push((node, next));
                }
            }
        }

        if self.http.is_interrupted() || failures.len() == nodes.len() {
            let each: Vec<String> = failures.iter().map(|(node, failure)| failure.describe(node)).collect();
            return Err(unanswered(each.join("; "), "start it again (kvsim node PORT)"));
        }
        for (node, failure) in &failures {
            self.observe(node, Some(failure));
        }
        self.unlisted = failures.iter().map(|(node, _)| node.label.clone()).collect();
        Ok(merged)
    }
}

/// Returns a field of bytes. It is text, or in base64 under another name if the bytes are not UTF-8.
fn bytes(object: &Json, name: &str) -> Option<Vec<u8>> {
    let text = object[name].as_str().map(Vec::from);
    text.or_else(|| BASE64_STANDARD.decode(object[&format!("{name}_base64")].as_str()?).ok())
}

/// The number of keys that one request asks for.
const PAGE_KEYS: usize = 2_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newest_version_decides_visibility() {
        let version = |time| Version { time: crate::types::Time(time), ..Version::ZERO };
        let mut merged = MergedKeys::default();
        merged.add("a", b"kept".to_vec(), (version(1), true));
        merged.add("a", b"gone".to_vec(), (version(1), true));
        merged.add("b", b"gone".to_vec(), (version(2), false));
        merged.add("c", b"gone".to_vec(), (version(1), true));
        assert_eq!(merged.copies.get("a"), Some(&2));
        assert_eq!(merged.copies.get("b"), Some(&0));
        assert_eq!(merged.visible(), [b"kept".to_vec()]);
    }
}
