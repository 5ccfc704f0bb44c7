//! The routes that carry many keys.

use kvsim_core::types::{CacheMode, Key, Level, Token, TokenRange};

use super::fake::Server;
use super::server;
use crate::engine::live::bulk::{
    Action, Batch, INQUIRY_PATH, Inquiry, MAX_READ_BYTES, MAX_READS, MAX_WRITES, Outcome,
    READ_PATH, WRITE_PATH, decode, encode,
};

fn key(name: &str) -> Key {
    Key::new(name).unwrap()
}

fn put(bytes: usize, only_if_absent: bool) -> Action {
    Action::Write { value: Some(vec![7; bytes].into()), ttl_micros: None, only_if_absent }
}

fn batch(operations: Vec<(Key, Action)>) -> Batch {
    Batch { level: Level::Quorum, timeout_micros: 1_000, cache: CacheMode::Peek, operations }
}

/// Returns the status that each operation would have had alone, or 0 if it is left out.
fn statuses(server: &Server, path: &str, operations: Vec<(Key, Action)>) -> Vec<u16> {
    let reply = server.ask("POST", path, encode(&batch(operations)));
    let status = |outcome| match outcome {
        Outcome::Read { value: None, .. } => 404,
        Outcome::Read { .. } | Outcome::Written { .. } => 200,
        Outcome::Failed { status, .. } => status,
        Outcome::LeftOut => 0,
    };
    decode::<Vec<Outcome>>(&reply.body).unwrap().into_iter().map(status).collect()
}

#[test]
fn each_key_has_its_own_outcome() {
    let server = server();
    server.fake.hold("taken", b"v".to_vec());
    let writes = vec![
        (key("large"), put(1_001, false)),
        (key("plain"), put(1_000, false)),
        (key("taken"), put(1, true)),
        (key("free"), put(1, true)),
    ];
    assert_eq!(statuses(&server, WRITE_PATH, writes), [413, 200, 412, 200]);
    let gets = ["large", "no quorum", "free"].map(|name| (key(name), Action::Get));
    assert_eq!(statuses(&server, READ_PATH, gets.into()), [404, 503, 200]);
}

#[test]
fn response_leaves_out_values_beyond_its_limit() {
    let server = server();
    let names = ["a", "b", "c"];
    for name in names {
        server.fake.hold(name, vec![0; MAX_READ_BYTES / 2]);
    }
    let gets = names.map(|name| (key(name), Action::Get));
    assert_eq!(statuses(&server, READ_PATH, gets.into()), [200, 200, 0]);
}

#[test]
fn invalid_messages_reach_no_node() {
    let many = |count, action: fn() -> Action| {
        encode(&batch((0..count).map(|number| (key(&format!("{number}")), action())).collect()))
    };
    let valid = many(1, || put(1, false));
    let backwards = vec![TokenRange::single(Token(2)), TokenRange::single(Token(1))];
    let server = server();
    for (path, body) in [
        (WRITE_PATH, Vec::new()),
        (WRITE_PATH, [&[0], &valid[1..]].concat()),
        (WRITE_PATH, valid[..valid.len() - 1].to_vec()),
        (WRITE_PATH, [&valid[..], &[0]].concat()),
        (WRITE_PATH, many(MAX_WRITES + 1, || put(1, false))),
        (WRITE_PATH, many(1, || Action::Get)),
        (WRITE_PATH, encode(&batch(vec![(key("a").ballot(), put(1, false))]))),
        (WRITE_PATH, encode(&Batch { timeout_micros: u64::MAX, ..batch(Vec::new()) })),
        (READ_PATH, valid.clone()),
        (READ_PATH, many(MAX_READS + 1, || Action::Get)),
        (INQUIRY_PATH, encode(&Inquiry::Keys { ranges: backwards, after: None })),
    ] {
        assert_eq!(server.ask("POST", path, &body).status, 400, "{path} {body:?}");
    }
    assert_eq!(server.fake.last_call(), "");
}
