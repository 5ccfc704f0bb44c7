//! Lists the keys of one node.

use std::collections::{BTreeMap, BTreeSet};

use kvsim_core::types::escape;
use kvsim_sim::api::Error;

use super::bulk;
use crate::engine::adapter::refused;
use crate::engine::valkey::connection::{Connection, Reply, UNEXPECTED};

/// A scan may return a key twice, so the keys are kept in a set.
type Keys = BTreeSet<Vec<u8>>;

/// Returns the string keys that match `pattern`.
pub fn strings(connection: &mut Connection, pattern: &str) -> Result<Keys, Error> {
    scan(connection, &["MATCH", pattern, "TYPE", "string"], |_| true)
}

/// Adds the keys that are not among the node's `strings` to the `counts` of their types.
pub fn count_others(
    connection: &mut Connection,
    strings: &Keys,
    counts: &mut BTreeMap<String, u64>,
) -> Result<(), Error> {
    if connection.ask_if_allowed(&["DBSIZE"])? == Some(Reply::Integer(strings.len() as i64)) {
        return Ok(());
    }

    let others = Vec::from_iter(scan(connection, &[], |key| !strings.contains(key))?);
    for keys in others.chunks(PAGE) {
        let commands: Vec<_> = keys.iter().map(|key| [b"TYPE", key.as_slice()]).collect();
        let mut replies = Vec::new();
        connection.pipeline(&commands, false, &mut replies)?;
        for reply in replies {
            let kind = match &reply {
                // The key has been written or deleted since the first scan.
                Reply::SimpleString(kind) if matches!(&kind[..], b"string" | b"none") => continue,
                Reply::SimpleString(kind) => escape::abbreviated(kind),
                _ => "unknown type".to_owned(),
            };
            *counts.entry(kind).or_default() += 1;
        }
    }
    Ok(())
}

/// Returns the keys that pass both the server's `filter` and `is_wanted`.
fn scan(
    connection: &mut Connection,
    filter: &[&str],
    is_wanted: impl Fn(&Vec<u8>) -> bool,
) -> Result<Keys, Error> {
    let mut found = Keys::new();
    let mut cursor = "0".to_owned();
    loop {
        let page =
            connection.ask(&[&["SCAN", &cursor, "COUNT", &PAGE.to_string()], filter].concat())?;
        let (next, keys) =
            parse_page(&page).ok_or_else(|| refused(&connection.node, UNEXPECTED))?;
        found.extend(keys.into_iter().filter(&is_wanted));
        if next == "0" {
            return Ok(found);
        }
        cursor = next;
    }
}

/// Returns the next cursor and the keys in a reply to SCAN, or `None` if the reply is malformed.
fn parse_page(page: &Reply) -> Option<(String, Vec<Vec<u8>>)> {
    let Reply::Array(page) = page else { return None };
    let [Reply::BulkString(next), Reply::Array(listed)] = &page[..] else { return None };
    let mut keys = Vec::new();
    for key in listed {
        keys.push(bulk(key)?.to_vec());
    }
    Some((String::from_utf8_lossy(next).into_owned(), keys))
}

/// The number of keys that one round trip covers.
const PAGE: usize = 1_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scan_rejects_a_malformed_key() {
        let page = |key| Reply::Array(vec![Reply::BulkString("0".into()), Reply::Array(vec![key])]);

        let valid = parse_page(&page(Reply::BulkString("a".into())));

        assert_eq!(valid, Some(("0".to_owned(), vec![b"a".to_vec()])));
        assert_eq!(parse_page(&page(Reply::Integer(1))), None);
    }
}
