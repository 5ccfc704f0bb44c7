//! Batches, counts and listings, against fake nodes that have a table of keys.

use std::collections::BTreeMap;

use kvsim_core::storage::store::KeyListing;
use kvsim_core::types::{RangeDigest, Time, Token, TokenRange, Version};
use kvsim_sim::api::summary::REBALANCING_NOTE;

use super::*;
use crate::engine::live::bulk::{
    Action, Batch, DigestPage, Finding, Inquiry, Outcome, decode, encode,
};
use crate::engine::live::messages::Quorum;

/// A node's keys, and what it was asked.
#[derive(Default)]
struct Table {
    keys: Vec<KeyListing>,
    /// The keys that it has listed so far.
    listed: usize,
    digests: u64,
    breaks_off_listings: bool,
    withholds_its_limit: bool,
}

type SharedTable = Arc<Mutex<Table>>;

fn listed(key: &str, time: u64, visible: bool) -> KeyListing {
    let version = Version { time: Time(time), ..Version::ZERO };
    KeyListing { key: Key::new(key).unwrap(), version, visible, has_intent: false, has_ttl: false }
}

fn table(keys: impl IntoIterator<Item = KeyListing>) -> SharedTable {
    let mut keys: Vec<_> = keys.into_iter().collect();
    keys.sort();
    Arc::new(Mutex::new(Table { keys, ..Table::default() }))
}

fn values(count: usize) -> impl Iterator<Item = KeyListing> {
    (0..count).map(|number| listed(&format!("key{number}"), 1, true))
}

impl Table {
    /// Answers with small pages: the digests of half the ring, or 16 keys.
    fn inquire(&mut self, inquiry: Inquiry) -> Option<Finding> {
        let index = |ranges: &[TokenRange], listed: &KeyListing| {
            ranges.iter().position(|range| range.contains(listed.key.token()))
        };
        Some(match inquiry {
            Inquiry::Entries { .. } => Finding::Entries(None),
            Inquiry::MaxValue if self.withholds_its_limit => return None,
            Inquiry::MaxValue => Finding::MaxValue(1 << 20),
            Inquiry::Digests { ranges, from } => {
                let middle = Token(1 << 63);
                let mut page = DigestPage::default();
                if from < middle {
                    page.next = Some(middle);
                    self.digests += 1;
                }
                let is_on_page = |it: &&KeyListing| (it.key.token() < middle) == (from < middle);
                for listed in self.keys.iter().filter(is_on_page) {
                    let range = index(&ranges, listed)?;
                    let sum = listed.key.token().0.wrapping_mul(listed.version.time.0);
                    let tombstones = u64::from(!listed.visible);
                    page.digests.push((
                        range,
                        RangeDigest { versions: 1, tombstones, ballots: 0, sum, floors: 0 },
                    ));
                    page.unfinished.extend(listed.has_intent.then_some(range));
                }
                Finding::Digests(page)
            }
            Inquiry::Keys { .. } if self.breaks_off_listings => return None,
            Inquiry::Keys { ranges, after } => {
                let is_wanted = |it: &&KeyListing| {
                    Some(&it.key) > after.as_ref() && index(&ranges, it).is_some()
                };
                let mut rest = self.keys.iter().filter(is_wanted).cloned();
                let keys: Vec<_> = rest.by_ref().take(16).collect();
                let has_more = rest.next().is_some();
                self.listed += keys.len();
                Finding::Keys { keys, has_more }
            }
        })
    }
}

/// A get finds a value only in the key "new".
fn outcome((key, action): &(Key, Action)) -> Outcome {
    let quorum = Quorum { replicas: Vec::new(), acks: Vec::new(), needed: 1 };
    let Action::Get = action else {
        return Outcome::Written { version: Version::ZERO, existed: false, quorum };
    };
    let value = (key.bytes() == b"new").then(|| b"value"[..].into());
    Outcome::Read { value, version: None, expires: None, ttl_micros: None, quorum }
}

/// Serves a node for each table: `a`, `b` and so on. `ring_page` gets all nodes, and the number of
/// times that `a` has been asked for its digests. A node named in `mute` answers no batch.
fn cluster_with(
    tables: &[SharedTable],
    mute: &'static str,
    ring_page: impl Fn(&[(&str, &str)], u64) -> String + Clone + Send + 'static,
) -> LiveClient {
    let (listeners, addresses): (Vec<_>, Vec<_>) = tables.iter().map(|_| Fake::listen()).unzip();
    let mut status = status();
    status["operations"] = json!({ "ok": u64::MAX, "failed": u64::MAX, "indeterminate": u64::MAX });
    status["in_flight"] = json!(u64::MAX);

    for ((name, listener), table) in NAMES.into_iter().zip(listeners).zip(tables) {
        let (table, first) = (Arc::clone(table), Arc::clone(&tables[0]));
        let (addresses, ring_page, status) = (addresses.clone(), ring_page.clone(), status.clone());
        Fake::serve_bytes(listener, move |request, body| {
            let nodes: Vec<_> = NAMES.into_iter().zip(addresses.iter().map(|it| &**it)).collect();
            let body = match request {
                "GET /status" => status.to_string().into_bytes(),
                "GET /ring" => ring_page(&nodes, first.lock().unwrap().digests).into_bytes(),
                "POST /bulk/inquiry" => encode(&table.lock().unwrap().inquire(decode(body)?)?),
                _ if name == mute => return None,
                _ => {
                    let batch: Batch = decode(body)?;
                    encode(&batch.operations.iter().map(outcome).collect::<Vec<_>>())
                }
            };
            Some((200, String::new(), body))
        });
    }
    client(&[&addresses[0]])
}

fn cluster(tables: &[SharedTable]) -> LiveClient {
    cluster_with(tables, "", |nodes, _| ring(3, nodes))
}

/// Returns the number of keys that the nodes have listed since the last call.
fn take_listed(tables: &[SharedTable]) -> usize {
    tables.iter().map(|table| std::mem::take(&mut table.lock().unwrap().listed)).sum()
}

const NAMES: [&str; 3] = ["a", "b", "c"];

#[test]
fn batch_repeats_no_unanswered_write() {
    let mut client = cluster_with(&[table([]), table([])], "b", |nodes, _| ring(3, nodes));
    let keys = [key_of(&client, "b"), key_of(&client, "a")];
    let mut send = |action: KeyAction| {
        let request = |key| KeyRequest::new(key, action.clone(), &RequestOptions::default());
        let batch = [request(&keys[0]).unwrap(), request(&keys[1]).unwrap()];
        let mut replies = client.request_batch(&batch);
        assert!(replies.remove(1).unwrap().result.is_ok());
        replies.remove(0)
    };
    assert!(send(KeyAction::Get).is_none());
    let put = send(KeyAction::Put(b"v"[..].into()));
    assert!(put.unwrap().result.unwrap_err().is_indeterminate());
}

/// A transaction has renamed "old" to "new", and has committed. The listing still describes the
/// values before it.
#[test]
fn scan_reads_the_keys_with_intents() {
    let with_intent = |key, visible| KeyListing { has_intent: true, ..listed(key, 1, visible) };
    let keys = [with_intent("old", true), with_intent("new", false), listed("plain", 1, true)];
    assert_eq!(cluster(&[table(keys)]).scan().unwrap().found, [&b"new"[..], b"plain"]);
}

#[test]
fn key_list_merges_pages_by_newest_version() {
    let stale = table(values(40).chain([listed("gone", 1, true)]));
    let mut client = cluster(&[stale, table([listed("gone", 2, false)])]);
    let mut expected: Vec<_> = values(40).map(|it| it.key.bytes().to_vec()).collect();
    expected.sort();

    assert_eq!(client.scan().unwrap().found, expected);
    assert_eq!(client.keys_on("a").unwrap().len(), 41);
    assert_eq!(client.keys_on("c").unwrap_err().code(), "KV-E133");
}

#[test]
fn equal_ranges_are_counted_by_digest_and_listed_once() {
    let keys = || values(200).chain([listed("deleted", 1, false)]);
    let tables = [table(keys()), table(keys()), table(keys())];
    let mut client = cluster(&tables);

    let stats = client.stats_report().unwrap();
    assert_eq!((stats.keys, stats.copies, take_listed(&tables)), (200, 600, 0));
    assert_eq!((client.scan().unwrap().found.len(), take_listed(&tables)), (200, 201));

    let mut primaries = BTreeMap::new();
    for listed in values(200) {
        *primaries.entry(client.routing.locate(&listed.key).replicas.remove(0)).or_insert(0) += 1;
    }
    assert_eq!(primaries, stats.nodes.into_iter().map(|it| (it.id, it.primaries)).collect());
}

#[test]
fn only_the_ranges_that_differ_are_listed_for_a_count() {
    let deleted = values(200).skip(1).chain([listed("key0", 2, false)]);
    let longer = values(200).chain([listed("other", 1, true)]);
    let tables = [table(values(200)), table(deleted), table(longer)];

    let stats = cluster(&tables).stats_report().unwrap();
    let copies: Vec<u64> = stats.nodes.iter().map(|node| node.keys).collect();
    assert_eq!((stats.keys, copies), (200, vec![200, 199, 201]));
    assert!((4..60).contains(&take_listed(&tables)));
}

#[test]
fn others_list_the_share_of_a_node_that_fails() {
    let tables = [table(values(100)), table(values(100))];
    tables[1].lock().unwrap().breaks_off_listings = true;
    let scanned = cluster(&tables).scan().unwrap();
    assert_eq!((scanned.found.len(), scanned.skipped), (100, vec!["b".to_owned()]));
}

#[test]
fn node_that_falls_silent_before_a_load_is_named() {
    let tables = [table([]), table([])];
    tables[1].lock().unwrap().withholds_its_limit = true;
    let mut client = cluster(&tables);
    assert_eq!(client.max_value(), Some(1 << 20));
    let b = client.routing.nodes().remove(1);
    assert_eq!(client.take_notes(), [format!("{b} did not respond, so other nodes were asked")]);
}

#[test]
fn listing_out_of_order_is_an_error() {
    let unordered = table(values(10));
    unordered.lock().unwrap().keys.reverse();
    assert_eq!(cluster(&[unordered]).scan().unwrap_err().code(), "KV-E199");
}

/// Serves nodes `a` and `b`, which each hold the key of their own name.
fn moving_pair(
    ring_page: impl Fn(&[(&str, &str)], u64) -> String + Clone + Send + 'static,
) -> LiveClient {
    cluster_with(&["a", "b"].map(|name| table([listed(name, 1, true)])), "", ring_page)
}

#[test]
fn scan_starts_again_after_join() {
    let mut client = moving_pair(|nodes, scans| match scans {
        0 => ring(1, &nodes[..1]),
        _ => ring(6, nodes),
    });
    let scanned = client.scan().unwrap();
    assert_eq!(scanned.found, [b"a", b"b"]);
    assert!(!scanned.is_rebalancing);
}

#[test]
fn scan_reports_moving_keys() {
    let copying = r#""ring_change":"copying""#;
    let stuck = moving_pair(|nodes, _| ring(3, nodes).replace(r#""ring_change":null"#, copying));
    let restless = moving_pair(|nodes, scans| ring(scans, nodes));

    for mut client in [stuck, restless] {
        assert!(client.scan().unwrap().is_rebalancing);
        assert!(client.baseline().is_none());
        client.stats_report().unwrap();
        assert_eq!(client.take_notes(), [REBALANCING_NOTE]);
    }
}

#[test]
fn scan_skips_member_without_address() {
    let mut client = moving_pair(|nodes, _| ring(3, &[nodes[0], ("b", "")]));
    assert_eq!(client.scan().unwrap().skipped, ["b"]);
}

#[test]
fn huge_operation_counts_saturate() {
    let stats = cluster(&[table([]), table([])]).stats_report().unwrap();
    assert_eq!(stats.operations.ok, u64::MAX);
}
