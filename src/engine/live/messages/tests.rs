//! The JSON is spelled out here, so that a renamed field fails a test: other programs read these
//! names.

use serde_json::{Value as Json, json};

use super::*;

pub fn status() -> Json {
    json!({
        "node": "a",
        "number": 1,
        "address": "127.0.0.1:1",
        "state": "serving",
        "outage": null,
        "cluster": "00000000000000c1",
        "epoch": 3,
        "copies": 3,
        "ring_change": "reading both",
        "leader": "a",
        "term": 1,
        "keys": 4,
        "tombstones": 5,
        "log_bytes": 6,
        "cache_hits": 7,
        "cache_misses": 8,
        "in_flight": 0,
        "hints": 0,
        "operations": { "ok": 7, "failed": 8, "indeterminate": 9 },
        "latencies": [{
            "name": "put", "ok": 7, "failed": 8, "indeterminate": 9,
            "mean_us": 2, "p50_us": 1, "p95_us": 3, "p99_us": 4, "max_us": 5,
        }],
    })
}

pub fn ring() -> Json {
    json!({
        "cluster": "00000000000000c1",
        "epoch": 5,
        "copies": 2,
        "ring_change": null,
        "members": [
            { "node": "a", "number": 1, "vnodes": 8, "address": "127.0.0.1:1", "share": 1.0 },
        ],
    })
}

pub fn members() -> Json {
    json!({
        "epoch": 5,
        "members": [{
            "node": "a",
            "number": 1,
            "address": null,
            "standing": "suspect",
            "phi": 8.5,
            "incarnation": 2,
            "epoch": 4,
            "in_ring": true,
            "voter": false,
        }],
    })
}

/// Returns the pointer of each object in `json`, with the name of each of its fields.
fn fields(json: &Json, pointer: &str) -> Vec<(String, String)> {
    match json {
        Json::Object(object) => {
            let own = object.keys().map(|name| (pointer.to_owned(), name.clone()));
            own.chain(
                object.iter().flat_map(|(name, value)| fields(value, &format!("{pointer}/{name}"))),
            )
            .collect()
        }
        Json::Array(items) => match items.first() {
            Some(first) => fields(first, &format!("{pointer}/0")),
            None => Vec::new(),
        },
        _ => Vec::new(),
    }
}

/// Checks that `json` survives reading and writing, and that each of its fields is named if it is
/// missing or mistyped.
#[track_caller]
fn check<T: Serialize + DeserializeOwned>(json: &Json) {
    let read = |json: &Json| decode::<T>(json.to_string().as_bytes());
    assert_eq!(encode(&read(json).unwrap()), *json);

    for (pointer, name) in fields(json, "") {
        for wrong in [None, Some(json!([[]]))] {
            let mut json = json.clone();
            let object = json.pointer_mut(&pointer).unwrap().as_object_mut().unwrap();
            match wrong {
                Some(wrong) => object.insert(name.clone(), wrong),
                None => object.shift_remove(&name),
            };
            let problem =
                read(&json).err().unwrap_or_else(|| panic!("{json} is accepted")).to_string();
            assert!(problem.contains(&format!("field `{name}`")), "{json}: {problem}");
        }
    }
}

#[test]
fn every_bad_field_is_named() {
    let pairs = json!([{ "from": "a", "to": "b", "keys": 1, "bytes": 2 }]);
    check::<StatusPage>(&status());
    check::<RingPage>(&ring());
    check::<MembersPage>(&members());
    check::<WriteReply>(&json!({ "version": "1.1.0" }));
    check::<RemovalReply>(&json!({ "removed": "a,b", "pairs": pairs }));
    check::<RepairReply>(
        &json!({ "pairs": pairs, "left_out": ["c"], "digests": 1, "tombstones": 2, "dropped": 3 }),
    );
    check::<ClearReply>(&json!({ "cleared": true }));
    check::<JoinResponse>(&json!({
        "cluster": "00000000000000c1", "copies": 3, "vnodes": 8, "number": 2, "contact": 1,
        "book": [{ "node": 1, "label": "a", "address": "127.0.0.1:1", "since": 5 }],
    }));
}

#[test]
fn stages_have_their_names() {
    for stage in Stage::ALL {
        assert_eq!(encode(&stage), stage.name());
    }
}

#[test]
fn parts_of_an_error_survive_the_network() {
    let error = Diagnostic::new(ErrorCode::NoLeader, "a is down; b is down");
    let with_semicolon = error.clone().unchanged().hint("heal; restart a");
    let indeterminate = Diagnostic { is_indeterminate: true, ..error.clone() };
    for sent in [error, with_semicolon, indeterminate] {
        let received: ErrorReply = serde_json::from_value(encode(&ErrorReply::new(&sent))).unwrap();
        assert_eq!(received.diagnostic(), sent);
    }
}
