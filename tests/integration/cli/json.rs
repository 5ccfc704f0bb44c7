//! JSON output: each command's object has exactly the documented fields.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};

use crate::cli::{self, fields, json, run, text};
use serde_json::{Value, json as value};

/// The object of the last of `commands`.
fn last(commands: &str) -> Value {
    let (mut objects, errors) = json(commands, &[]);
    assert_eq!(errors, Vec::<Value>::new(), "{commands}");
    objects.pop().unwrap_or_else(|| panic!("no answer to {commands}"))
}

#[track_caller]
fn assert_fields(object: &Value, names: &str) {
    let mut expected: Vec<&str> = names.split_whitespace().collect();
    expected.sort_unstable();
    assert_eq!(fields(object), expected, "{object}");
}

const REQUEST: &str = "command ok key value node primary replicas acks needed version virtual_us";

#[test]
fn single_key_command_fields() {
    for (commands, name, val) in [
        ("PUT a 1", "put", value!("1")),
        ("put a 1; GET a", "get", value!("1")),
        ("get a", "get", Value::Null),
    ] {
        let object = last(commands);
        let source = if name == "get" && !val.is_null() { "source" } else { "" };
        assert_fields(&object, &format!("{REQUEST} {source}"));
        assert_eq!((&object["command"], &object["ok"]), (&value!(name), &value!(true)));
        assert_eq!((&object["key"], &object["value"]), (&value!("a"), &val));
        assert_eq!(object["primary"], object["replicas"][0]);
        assert_eq!(object["replicas"].as_array().unwrap().len(), 3);
        assert_eq!(object["needed"], 2);
        let acks = object["acks"].as_array().unwrap();
        assert!(acks.len() >= 2);
        assert!(acks.contains(&object["node"]));
        assert_eq!(object["version"].is_string(), commands != "get a");
        assert!(object["virtual_us"].as_u64().unwrap() > 0);
    }

    let object = last("set a 1; REMOVE a");
    assert_fields(&object, &format!("{REQUEST} existed"));
    assert_eq!(
        (&object["command"], &object["value"], &object["existed"]),
        (&value!("del"), &Value::Null, &value!(true))
    );
    assert_eq!(last("del a")["existed"], false);
    assert_eq!(
        last("put a 1; exists a"),
        value!({"command": "exists", "ok": true, "key": "a", "exists": true})
    );
    assert_eq!(last("exists a")["exists"], false);
}

#[test]
fn multi_key_command_fields() {
    let object = last("mput a 1 b 2");
    assert_fields(&object, "command ok results");
    assert_fields(&object["results"][1], &REQUEST.replace("command", ""));
    let object = last("put b 2; mget a b");
    assert_eq!(
        (&object["results"][0]["value"], &object["results"][1]["value"]),
        (&Value::Null, &value!("2"))
    );

    let (objects, _) = json("mget a b", &["--nodes", "0"]);
    assert_eq!(objects[0]["ok"], false);
    assert_fields(&objects[0]["results"][0], "ok key code message");
    assert_eq!(objects[0]["results"][0]["code"], "KV-E135");
}

#[test]
fn non_utf8_bytes_are_base64() {
    let object = last(r#"put "\xff\x00" "\xfe""#);
    assert_fields(&object, &REQUEST.replace("key", "key_base64").replace("value", "value_base64"));
    assert_eq!(
        (&object["key_base64"], &object["value_base64"]),
        (&value!("/wA="), &value!("/g=="))
    );
    let object = last(r#"put "\xff" 1; put a 2; keys"#);
    assert_eq!(
        object,
        value!({"command": "keys", "ok": true, "keys": ["a"], "keys_base64": ["/w=="],
                "client_keys": 0})
    );
}

#[test]
fn inspection_command_fields() {
    let object = last("put a 1; where a");
    assert_fields(&object, "command ok key hash token replicas");
    assert_eq!(object["hash"], format!("{:016x}", xxhash_rust::xxh3::xxh3_64(b"a")));
    assert_eq!(last("put b 2; put a 1; keys")["keys"], value!(["a", "b"]));
    assert_eq!(last("put a 1; keys node1")["keys"], value!(["a"]));
    assert_eq!(
        last("mput a 1 kvsim:client:0 1 kvsim:client:1 1; count"),
        value!({"command": "count", "ok": true, "count": 1, "client_keys": 2})
    );

    let object = last("clock");
    assert_fields(&object, "command ok virtual_us event_hash");
    assert_eq!(object["event_hash"].as_str().unwrap().len(), 16);
    assert_fields(
        &last("check"),
        "command ok violations checked unchecked stale_reads conflict_count lost_writes \
         lost_to_disks lost_to_removal lost_to_skew lost_to_updates",
    );

    let object = last("put a 1; events 5");
    assert_fields(&object, "command ok events");
    assert_fields(&object["events"][0], "virtual_us node kind detail");
}

#[test]
fn ring_change_fields() {
    let object = last("put a 1; addnode node4");
    let names = "command ok node tokens moved_keys copied minimum copies fair_share modulo_moved \
                 between_others pairs epoch virtual_us new_primaries";
    assert_fields(&object, names);
    assert_eq!((&object["command"], &object["between_others"]), (&value!("addnode"), &value!(0)));
    assert_eq!(object["copied"], object["minimum"]);
    let object = last("mput a 1 b 2 c 3 d 4 e 5; addnode node4; removenode node1");
    assert_fields(&object, &format!("{names} nodes lost_keys lost"));
    assert_eq!((&object["command"], &object["nodes"]), (&value!("removenode"), &value!(["node1"])));
    assert_eq!((&object["lost_keys"], &object["lost"]), (&value!(0), &value!([])));
    for pair in object["pairs"].as_array().unwrap() {
        assert_fields(pair, "from to keys bytes");
    }
}

#[test]
fn figures_of_a_dead_node_are_null() {
    let object = last("put a 1; kill node1; stats");
    assert!(object["nodes"][0]["keys"].is_null(), "{object}");
    assert!(object["nodes"][0]["log_bytes"].is_null(), "{object}");
}

#[test]
fn stats_fields() {
    let object = last("mput a 1 b 2 c 3; get a; stats");
    assert_fields(&object, "command ok keys copies nodes cv max_over_mean operations");
    assert_eq!((&object["keys"], &object["copies"]), (&value!(3), &value!(9)));
    let nodes = object["nodes"].as_array().unwrap();
    for node in nodes {
        assert_fields(
            node,
            "id state keys primaries share cache_hits cache_misses log_bytes tombstones",
        );
        assert_eq!(node["keys"], 3);
    }
    let sum: f64 = nodes.iter().map(|node| node["share"].as_f64().unwrap()).sum();
    assert!((sum - 1.0).abs() < 1e-9, "shares are ratios and add up: {sum}");
    assert_fields(&object["operations"], "issued ok failed indeterminate in_flight");
    assert_fields(&last("show"), "command ok keys copies nodes cv max_over_mean operations");
}

#[test]
fn leader_and_members_fields() {
    let object = last("advance 1s; leader");
    assert_fields(&object, "command ok leader term epoch ready voters known_to");
    assert_eq!(
        (&object["leader"], &object["term"], &object["epoch"]),
        (&value!("node1"), &value!(1), &value!(1))
    );
    assert_eq!(object["voters"][2], value!({"id": "node3", "state": "up"}));
    let object = last("advance 1s; kill node1; kill node2; advance 5s; leader");
    assert_fields(&object, "command ok leader term epoch ready voters known_to why");
    assert_eq!((&object["ok"], &object["leader"]), (&value!(true), &Value::Null));

    let object = last("advance 1s; members");
    assert_fields(&object, "command ok members");
    assert_eq!(
        object["members"].as_array().unwrap().len(),
        9,
        "a row for each member and observer"
    );
    let object = last("advance 1s; kill node2; advance 2500ms; members --as node3");
    let rows = object["members"].as_array().unwrap();
    rows.iter().for_each(|row| assert_fields(row, "id state phi incarnation epoch as_seen_by"));
    let told: Vec<_> =
        rows.iter().map(|row| (&row["id"], &row["state"], &row["as_seen_by"])).collect();
    let [up, suspect, node3] = [value!("up"), value!("suspect"), value!("node3")];
    assert_eq!(told[1], (&value!("node2"), &suspect, &node3));
    assert_eq!(told[2], (&node3, &up, &node3));
    let phi = rows[1]["phi"].as_f64().unwrap();
    assert!(phi >= 8.0, "one decimal: {phi}");
    assert!((phi * 10.0).fract() < 1e-9, "one decimal: {phi}");
}

#[test]
fn nodes_have_their_shares_and_host_ids() {
    let object = last("addnode node4; kill node2; nodes");
    assert_fields(&object, "command ok nodes");
    let nodes = object["nodes"].as_array().unwrap();
    assert_fields(
        &nodes[1],
        "id state tokens faults owns host_id is_leader seen_as keys requests_per_second",
    );
    assert!(nodes[1]["keys"].is_null(), "a node that is down cannot be asked");
    let owned: f64 = nodes.iter().map(|node| node["owns"].as_f64().unwrap()).sum();
    assert!((owned - 3.0).abs() < 1e-9, "{owned}");
    assert_ne!(nodes[0]["host_id"], nodes[1]["host_id"]);
}

#[test]
fn nodes_with_a_capacity_have_a_queue() {
    let node = &last("config capacity 100; put a 1; advance 100ms; nodes")["nodes"][0];
    assert_eq!(node["utilisation"], 0.01);
    assert_eq!((&node["queue"], &node["overloaded"]), (&value!(0), &value!(false)));
}

#[test]
fn other_command_fields() {
    assert_fields(&last("kill node2"), "command ok node virtual_us");
    assert_fields(&last("kill node2; restart node2"), "command ok node records lost_writes");
    assert_fields(&last("advance 5s"), "command ok virtual_us");
    assert_eq!(last("consistency ONE")["level"], "one");
    assert_eq!(last("put a 1; clear --data --yes")["cleared"], 1);
    for name in ["clear", "exit"] {
        assert_eq!(last(name), value!({"command": name, "ok": true}));
    }
    assert_eq!(last("quit"), value!({"command": "exit", "ok": true}));
    assert_fields(&last("help put"), "command ok name usage group summary example");
    assert!(last("help")["commands"].as_array().unwrap().len() > 20);
}

#[test]
fn load_reports_progress_every_500_keys() {
    let folder = tempfile::tempdir().unwrap();
    let lines: String = (0..1_200).map(|n| format!("key{n}\tvalue {n}\n")).collect();
    let path = folder.path().join("data.tsv");
    std::fs::write(&path, lines).unwrap();
    let (objects, progress) = json(&format!("load '{}'; count", path.display()), &[]);
    assert_eq!(progress.iter().map(|object| &object["lines"]).collect::<Vec<_>>(), [500, 1_000]);
    assert_fields(&objects[0], "command ok keys lines ttls done virtual_us");
    assert_eq!(objects[1]["count"], 1_200);
}

#[test]
fn errors_are_json_on_stdout() {
    let output = run("put a 1\n\nput a; pt; put \"x", &["--format", "json"]);
    assert_eq!(output.status.code(), Some(1));
    assert_eq!(cli::objects(&output.stderr).len(), 0);
    let errors = &cli::objects(&output.stdout)[1..];
    assert_eq!(errors.len(), 1, "a line with an open quote runs nothing");
    assert_fields(&errors[0], "command ok code message line");
    assert_eq!((&errors[0]["command"], &errors[0]["line"]), (&Value::Null, &value!(3)));

    let (_, errors) = json("\nput a; Pt", &[]);
    let heads: Vec<_> =
        errors.iter().map(|error| (&error["command"], &error["ok"], &error["line"])).collect();
    assert_eq!(
        heads,
        [(&value!("put"), &value!(false), &value!(2)), (&value!("Pt"), &value!(false), &value!(2))]
    );
    assert!(errors.iter().all(|error| error["code"] == "KV-E401"));
    assert!(errors.iter().all(|error| !error["message"].as_str().unwrap().contains("KV-E401")));
}

#[test]
fn argument_error_leaves_stdout_empty() {
    let output = run("count", &["--format", "json", "--vnodes", "0"]);
    assert_eq!((output.status.code(), text(&output.stdout).as_str()), (Some(2), ""));
}

/// The driver waits for each answer before it writes on. It would hang if one were missing.
#[test]
fn program_can_drive_a_session_line_by_line() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("two.kvsim"), "put b 1\nputt\n").unwrap();
    let mut kvsim = Command::new(env!("CARGO_BIN_EXE_kvsim"))
        .args(["--interactive", "--data-dir", "data", "--format", "json"])
        .current_dir(&folder)
        .env(cli::STATE_HOME, folder.path())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let mut input = kvsim.stdin.take().unwrap();
    let lines = BufReader::new(kvsim.stdout.take().unwrap()).lines();
    let mut objects = lines.map(|line| cli::parsed(&line.unwrap()));

    let mut unsolicited = Vec::new();
    for (line, command, code) in [
        ("put a x", Some("put"), None),
        ("putt a", Some("putt"), Some("KV-E401")),
        ("put \"a", None, Some("KV-E401")),
        ("incr a", Some("incr"), Some("KV-E137")),
        ("kill node9", Some("kill"), Some("KV-E133")),
        ("load missing.tsv", Some("load"), Some("KV-E402")),
        // Nobody would see a question.
        ("reset", Some("reset"), Some("KV-E401")),
        ("put caf\u{e9} 1", None, Some("KV-E401")),
        ("source two.kvsim", Some("source"), None),
        ("source missing.kvsim", Some("source"), Some("KV-E402")),
        ("clients --keys 5 --for 100ms", Some("clients"), None),
        ("advance 1s", Some("advance"), None),
        ("lesson 99", Some("lesson"), Some("KV-E401")),
        ("lesson 1", Some("lesson"), None),
        ("b", Some("lesson"), None),
        ("leave", Some("lesson"), None),
        ("kill node1 node2", Some("kill"), None),
        ("put a 2", Some("put"), Some("KV-E202")),
        ("exit", Some("exit"), None),
    ] {
        let latin1: Vec<u8> = line.chars().chain(['\n']).map(|it| it as u8).collect();
        input.write_all(&latin1).unwrap();
        let answer = loop {
            let object = objects.next().unwrap();
            if object["unsolicited"] != true {
                break object;
            }
            unsolicited.push(object);
        };
        let head = (answer["command"].as_str(), answer["ok"].as_bool(), answer["code"].as_str());
        assert_eq!(head, (command, Some(code.is_none()), code), "{line}");
    }
    assert!(objects.all(|object| object["unsolicited"] == true));
    assert!(unsolicited.iter().any(|it| it["command"] == "clients" && it["done"] == true));
    assert!(kvsim.wait().unwrap().success());
}
