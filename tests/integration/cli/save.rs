//! `save`, `--save` and `source`: the files, and what a recording says of its session.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use kvsim_campaign::plan::SeedPlan;
use kvsim_campaign::profile::Profile;
use kvsim_campaign::seed_run;
use serde_json::{Value, json};
use tempfile::tempdir;

use crate::cli::{kvsim, objects, parsed, simulate, text};

const LECTURE: &str = include_str!("../../../examples/lecture.kvsim");
const ROUGH: &str = "put a 1; duplicate 20%; drop 10%; kill node2; advance 5s; put a 2; del b; \
                     restart node2; pause node3; get a --consistency all; heal; advance 2s; \
                     addnode node4; kill node1 --power-loss; restart node1; removenode node2";

/// Returns the exit code, and standard output followed by standard error.
fn run(folder: &Path, arguments: &[&str]) -> (i32, String) {
    let output = kvsim(folder).args(arguments).output().unwrap();
    (output.status.code().unwrap(), text(&output.stdout) + &text(&output.stderr))
}

/// Returns the file that `--save` writes, and the program's output.
fn saved(name: &str, arguments: &[&str]) -> (String, String) {
    let folder = tempdir().unwrap();
    let (_, output) = run(folder.path(), &[arguments, &["--save", name]].concat());
    (fs::read_to_string(folder.path().join(name)).unwrap_or_else(|_| panic!("{output}")), output)
}

fn events(commands: &str) -> Vec<Value> {
    page_events(&saved("a.html", &["-c", commands]).0)
}

/// Returns the data that is embedded in a saved page.
fn page_data(page: &str) -> Value {
    parsed(page.split_once(r#"type="application/json">"#).unwrap().1.split_once('<').unwrap().0)
}

/// Returns the events of the first recording in a saved page.
pub(super) fn page_events(page: &str) -> Vec<Value> {
    page_data(page)["recordings"][0]["events"].as_array().unwrap().clone()
}

fn of_kind<'a>(events: &'a [Value], kind: &'a str) -> impl DoubleEndedIterator<Item = &'a Value> {
    events.iter().filter(move |event| event["type"] == kind)
}

fn counted(events: &[Value], field: &str) -> u64 {
    of_kind(events, "counts").map(|counts| counts[field].as_u64().unwrap_or(0)).sum()
}

fn assert_connected(events: &[Value]) {
    assert!(events.is_sorted_by_key(|event| event["virtual_us"].as_u64()));
    let (mut messages, mut operations) = (BTreeSet::new(), BTreeSet::new());
    for event in events {
        match event["type"].as_str().unwrap() {
            "start" => assert!(operations.insert(event["op"].as_u64())),
            "send" => assert!(messages.insert(event["id"].as_u64())),
            "arrive" => assert!(messages.contains(&event["id"].as_u64()), "{event}"),
            _ => {}
        }
        assert!(event["op"].is_null() || operations.contains(&event["op"].as_u64()), "{event}");
    }
}

#[test]
fn lecture_recording_explains_conflict() {
    let (file, _) = saved("a.html", &["-c", LECTURE]);
    let events = page_events(&file);
    assert_eq!(
        (LECTURE.lines().count(), &page_data(&file)["recordings"][0]["title"]),
        (10, &json!("How a partition drops an item from a cart"))
    );
    assert_eq!(of_kind(&events, "say").count(), 3);
    let conflict = of_kind(&events, "mark").find(|mark| mark["kind"] == "conflict").unwrap();
    let value =
        |op: &Value| &of_kind(&events, "start").find(|start| start["op"] == *op).unwrap()["value"];
    assert_eq!([value(&conflict["ops"][0]), value(&conflict["ops"][1])], ["milk,eggs", "milk,tea"]);

    let fate = |send: &Value| {
        &of_kind(&events, "arrive").find(|arrive| arrive["id"] == send["id"]).unwrap()["fate"]
    };
    let crossing = of_kind(&events, "send")
        .filter(|send| send["op"] == conflict["ops"][0] && send["to"] != "node1");
    assert_eq!(crossing.map(fate).collect::<Vec<_>>(), ["cut", "cut"]);

    let on_node1 = of_kind(&events, "store")
        .filter(|store| store["node"] == "node1")
        .map(|store| &store["value"]);
    assert_eq!(on_node1.collect::<Vec<_>>(), ["milk", "milk,eggs", "milk,tea"]);
}

#[test]
fn recording_counts_a_write_lost_with_the_power() {
    let commands = "put a 1; advance 1s; put a 2; kill node1 --power-loss; restart node1";
    let (file, _) = saved("a.html", &["--nodes", "1", "-c", commands]);
    assert_eq!(counted(&page_events(&file), "lost"), 1);
}

#[test]
fn recording_matches_command_output() {
    let (file, output) = saved(
        "a.html",
        &["--format", "json", "-c", &format!("{ROUGH}; stats; leader; where a; clock")],
    );
    let (events, answers) = (page_events(&file), objects(output.as_bytes()));
    let answer =
        |command: &str| answers.iter().find(|answer| answer["command"] == command).unwrap();

    assert_connected(&events);
    assert_eq!(page_data(&file)["recordings"][0]["event_hash"], answer("clock")["event_hash"]);

    for node in answer("stats")["nodes"].as_array().unwrap() {
        let last =
            |kind| of_kind(&events, kind).rfind(|event| event["node"] == node["id"]).unwrap();
        assert_eq!(
            [&last("node")["state"], &last("figures")["keys"]],
            [&node["state"], &node["keys"]]
        );
    }

    assert_eq!(
        of_kind(&events, "beliefs").next_back().unwrap()["leader"],
        answer("leader")["leader"]
    );
    assert!(of_kind(&events, "beliefs").any(|beliefs| beliefs["dead"] == json!(["node2"])));

    let stores = of_kind(&events, "store").filter(|store| store["key"] == "a");
    let held: BTreeMap<_, _> =
        stores.map(|store| (store["node"].as_str(), &store["value"])).collect();
    for replica in answer("where")["replicas"].as_array().unwrap() {
        assert_eq!(held[&replica.as_str()], "2");
    }

    let hints =
        of_kind(&events, "hint").filter(|hint| hint["key"] == "a").map(|hint| &hint["what"]);
    assert_eq!(hints.collect::<Vec<_>>(), ["kept", "delivered"]);

    let marks: BTreeSet<_> =
        of_kind(&events, "mark").map(|mark| mark["kind"].as_str().unwrap()).collect();
    assert_eq!(
        marks.into_iter().collect::<Vec<_>>(),
        ["election", "failed", "fault", "heal", "ring"]
    );
    assert_eq!(
        of_kind(&events, "ring").next_back().unwrap()["members"],
        json!([["node1", 128, 1], ["node3", 128, 3], ["node4", 128, 4]])
    );
}

/// Returns the number of records in the log of node1, and the last ones.
fn log_of(events: &[Value]) -> (u64, Vec<Value>) {
    let (mut total, mut records, mut is_compacted) = (0, Vec::new(), false);
    for log in of_kind(events, "log").filter(|log| log["node"] == "node1") {
        records.retain(|_| log["continues"] == true);
        records.extend_from_slice(log["records"].as_array().unwrap());
        let before = std::mem::replace(&mut total, log["total"].as_u64().unwrap());
        is_compacted |= total < before;
        // A merge drops records, and the others keep their numbers.
        let numbers: Vec<_> = records.iter().map(|record| record[0].as_u64().unwrap()).collect();
        if numbers.last().is_some_and(|last| *last > total) {
            assert!(is_compacted, "{records:?}");
            assert!(numbers.is_sorted_by(|a, b| a < b), "{records:?}");
        } else {
            assert!(
                numbers.iter().rev().zip(0..).all(|(number, back)| *number == total - back),
                "{records:?}"
            );
        }
    }
    (total, records)
}

#[test]
fn recorded_log_reflects_power_loss() {
    let commands = format!("{} kill node1 --power-loss; restart node1", "put a 1; ".repeat(30));
    let (file, output) = saved("a.html", &["--sync", "never", "--format", "json", "-c", &commands]);

    let events = page_events(&file);
    let before = |text: &str| {
        log_of(&events[..events.iter().position(|event| event["text"] == text).unwrap()])
    };
    let ((written, records), (left, _)) =
        (before("kill node1 --power-loss"), before("restart node1"));
    assert!(records.len() as u64 == written, "{left} of {written}");
    assert!(left < written, "{left} of {written}");
    assert!(output.contains(&format!("{left} records kept")), "{left}: {output}");

    let mut until_answered = events.iter().take_while(|event| event["type"] != "end");
    assert!(
        until_answered.any(|event| event["records"][0][1] == "put"),
        "a write is logged before it is acknowledged"
    );
}

/// The recorder judges only the end of a log, and records only what has changed. The prompt reads
/// all of it.
#[test]
fn recorded_log_and_cache_match_the_prompt() {
    let start =
        "advance 1s; mput a 1 b 2 c 3; mget a b c; put b 4; del a; advance 150ms; put c 5; put c 6";
    for end in [
        "get b",
        "kill node1",
        "kill node1 --power-loss",
        "kill node1 --power-loss; restart node1; get b",
    ] {
        let commands = format!(
            "{start}; {end}; log node1 20{}",
            if end.ends_with('b') { "; cache node1" } else { "" }
        );
        let (file, output) = saved(
            "a.html",
            &["--nodes", "1", "--cache-entries", "2", "--format", "json", "-c", &commands],
        );
        let (events, answers) = (page_events(&file), objects(output.as_bytes()));
        let answer = |command: &str| answers.iter().find(|answer| answer["command"] == command);

        let log = answer("log").unwrap();
        assert_eq!(of_kind(&events, "log").next_back().unwrap()["synced"], log["synced"], "{end}");
        let lost = of_kind(&events, "log")
            .rev()
            .find_map(|event| event.get("lost"))
            .unwrap_or(&Value::Null);
        assert_eq!(lost["count"], log["lost"]["count"], "{end}");
        let mut obsolete = Vec::new();
        for event in of_kind(&events, "log") {
            obsolete.retain(|_| event["continues"] == true);
            obsolete.extend(event["obsolete"].as_array().into_iter().flatten());
        }
        for record in log["records"].as_array().unwrap() {
            assert_eq!(
                obsolete.contains(&&record["sequence"]),
                record["obsolete"],
                "{end}: {record}"
            );
        }

        let Some(cache) = answer("cache") else { continue };
        let (recorded, shard) =
            (of_kind(&events, "cache").next_back().unwrap(), &cache["shards"][0]);
        let keys: Vec<_> =
            shard["newest"].as_array().unwrap().iter().map(|value| &value["key"]).collect();
        assert_eq!(
            [&recorded["newest"], &recorded["oldest"]],
            [&json!(keys), &shard["oldest"]["key"]],
            "{end}"
        );
        assert_eq!(
            [&recorded["hits"], &recorded["misses"]],
            [&cache["hits"], &cache["misses"]],
            "{end}"
        );
    }
}

#[test]
fn recorded_log_includes_earlier_sessions() {
    let folder = tempdir().unwrap();
    run(
        folder.path(),
        &["--data-dir", "data", "-c", &format!("{} del a; advance 1s", "put a 1; ".repeat(30))],
    );
    run(folder.path(), &["--data-dir", "data", "-c", "save a.html"]);
    let (total, records) =
        log_of(&page_events(&fs::read_to_string(folder.path().join("a.html")).unwrap()));
    assert!(total > 31, "{total}");
    assert!(records.len() == 20, "{total}");
    for part in [r#""put","…","…""#, r#""delete","","…""#, r#""clock""#] {
        assert!(json!(records).to_string().contains(part), "{records:?}");
    }
}

#[test]
fn saved_files_are_deterministic() {
    for name in ["a.html", "a.jsonl", "a.kvsim", "a.svg"] {
        assert_eq!(saved(name, &["-c", ROUGH]), saved(name, &["-c", ROUGH]), "{name}");
    }
}

#[test]
#[ignore = "slow"]
fn recording_does_not_change_a_run() {
    for (seed, profile) in (1..).zip(Profile::ALL) {
        let arguments = [
            "--seed",
            &seed.to_string(),
            "--profile",
            profile.name(),
            "--ops",
            "200",
            "--save",
            "a.html",
        ];

        let folder = tempdir().unwrap();
        let output = simulate::program(folder.path()).args(arguments).output().unwrap();
        assert!(output.status.success(), "{output:?}");

        let file = fs::read_to_string(folder.path().join("a.html")).unwrap();
        let events = page_events(&file);
        let unrecorded = seed_run::play(&SeedPlan::draw(seed, profile, None, 200));
        assert_eq!(
            page_data(&file)["recordings"][0]["event_hash"],
            format!("{:016x}", unrecorded.hash)
        );
        assert_connected(&events);
    }
}

/// Reads time out, and writes are indeterminate. Each request is tried twice.
#[test]
fn outage_has_one_count() {
    let commands = "config timeout 20ms; clients --rate 200 --retries 1 --for 200ms; \
                    advance 100ms; latency 50ms; advance 1s";
    let report = crate::cli::json(commands, &[]).0.pop().unwrap();
    let [put, get] = [0, 1].map(|kind| &report["operations"][kind]);
    let [failed, indeterminate] =
        [&get["failed"], &put["indeterminate"]].map(|count| count.as_u64().unwrap());
    assert!(failed > 0, "{report}");
    assert!(indeterminate > 0, "{report}");
    assert!(put["failed"] == 0, "{report}");
    assert!(get["indeterminate"] == 0, "{report}");
    assert_eq!(report["total"]["failures"], failed + indeterminate);
    assert_eq!(report["frequent_error"]["count"], failed.max(indeterminate));

    let (recording, output) = saved("a.html", &["-c", commands]);
    let counts = format!(" {failed} failed and {indeterminate} may or may not have worked.\nMost");
    assert!(output.contains(&counts), "{output}");
    let events = page_events(&recording);
    let on_page = ["ok", "failed", "indeterminate"].map(|field| counted(&events, field));
    assert_eq!(
        on_page,
        [put["ok"].as_u64().unwrap() + get["ok"].as_u64().unwrap(), failed, indeterminate]
    );
}

#[test]
fn jsonl_file_has_the_history() {
    let (file, output) = saved("a.jsonl", &["-c", "put a 1"]);
    let events = objects(file.as_bytes());
    assert_eq!(events.iter().map(|event| &event["type"]).collect::<Vec<_>>(), ["invoke", "ok"]);
    assert!(output.contains("the history of what the clients saw"), "{output}");
}

#[test]
fn saved_script_repeats_settings() {
    let commands = "put a 1; config sync always; config vnodes 4; put b 1; config vnodes 8; back; \
                    config hedge off; clients 2; advance 5ms; clients stop";
    let (script, _) = saved("a.kvsim", &["-c", commands]);
    let folder = tempdir().unwrap();
    fs::write(folder.path().join("a.kvsim"), &script).unwrap();
    let (again, _) = saved("b.kvsim", &["run", folder.path().join("a.kvsim").to_str().unwrap()]);
    assert_eq!(again, script, "its last line is the event hash");

    let events = events("put a 1; config sync always; config vnodes 4");
    let recorded: Vec<_> = of_kind(&events, "command").map(|command| &command["text"]).collect();
    assert_eq!(recorded, ["put a 1", "config sync always", "config vnodes 4"]);
}

#[test]
fn undo_truncates_recording() {
    let mut undone = events(&format!("{ROUGH}; show; put a 3; kill node3; advance 1s; back 3"));
    let back = undone.iter().position(|event| event["text"] == "back 3").unwrap();
    undone.drain(back..back + 2);
    assert_eq!(undone, events(&format!("{ROUGH}; show")));
    let cut = events("put a 1; advance 5s; put a 2; goto 2s; get a");
    assert_connected(&cut);
    assert_eq!(
        of_kind(&cut, "command").map(|command| &command["text"]).collect::<Vec<_>>(),
        ["put a 1", "advance 5s", "goto 2s", "get a"]
    );
}

fn assert_small_under_load(clients: u64, seconds: u64) {
    let commands = format!(
        "clients {clients} --for {seconds}s --consistency one; drop 5%; \
         partition node1 | node2,node3,node4,node5; advance {half}s; \
         explain put apple red --via node2; heal; kill node2; advance {half}s; advance 2s; metrics",
        half = seconds / 2
    );
    let (file, output) = saved("a.html", &["--nodes", "5", "--format", "json", "-c", &commands]);
    let bytes = page_data(&file)["recordings"].to_string().len();
    assert!(bytes + include_str!("../../../src/page/page.html").len() < 1_000_000, "{bytes} bytes");
    let (events, answers) = (page_events(&file), objects(output.as_bytes()));
    assert_connected(&events);
    let metrics = answers.iter().find(|answer| answer["command"] == "metrics").unwrap();
    let ok: u64 = metrics["operations"]
        .as_array()
        .unwrap()
        .iter()
        .map(|kind| kind["ok"].as_u64().unwrap())
        .sum();
    let preloaded = answers.iter().find_map(|answer| answer["preloaded"].as_u64()).unwrap();
    assert_eq!(counted(&events, "ok"), ok - preloaded);
    assert!(log_of(&events).0 > 100);
    assert!(of_kind(&events, "start").count() < 1_000, "{ok}");
    assert!(ok > 4_000, "{ok}");
    let ops: Vec<_> = of_kind(&events, "start").map(|start| &start["op"]).collect();
    let kept =
        of_kind(&events, "mark").filter(|mark| ops.contains(&&mark["ops"][0])).count() as u64;
    let [stale, conflicts, failed] =
        ["stale", "conflict", "failed"].map(|kind| counted(&events, kind));
    let marked = kept + page_data(&file)["recordings"][0]["only_counted"].as_u64().unwrap();
    let errors = failed + counted(&events, "indeterminate");
    assert!((stale + conflicts..=stale + conflicts + errors).contains(&marked), "{marked}");
    assert_eq!(of_kind(&events, "start").filter(|start| start["sample"] == false).count(), 1);
    for kind in ["stale", "conflict", "failed"] {
        let is_kept =
            |mark: &Value| of_kind(&events, "start").any(|start| start["op"] == mark["ops"][0]);
        assert!(
            of_kind(&events, "mark").any(|mark| mark["kind"] == kind && is_kept(mark)),
            "{kind}"
        );
    }
}

#[test]
fn load_is_counted_and_sampled() {
    assert_small_under_load(20, 2);
}

#[test]
fn saved_script_replays_to_same_hash() {
    let commands = format!(
        "{ROUGH}; put 'a b' \"\\xff;\\n\"; put \u{200b} '--via'; nonsense; put c 1; back; \
         advance 3s; goto 12s; get a"
    );

    let shape = ["--seed", "7", "--nodes", "4", "--latency", "uniform:1,3", "--read", "one"];
    for flags in [&[][..], &shape, &["--data-dir", "data"]] {
        let (script, output) = saved("a.kvsim", &[flags, &["-c", &commands]].concat());
        assert!(!script.contains("# note"), "{script}{output}");
        assert!(!script.contains("nonsense"), "{script}{output}");
        let folder = tempdir().unwrap();
        fs::write(folder.path().join("a.kvsim"), &script).unwrap();
        let (again, _) =
            saved("b.kvsim", &["run", folder.path().join("a.kvsim").to_str().unwrap()]);
        assert_eq!(again, script, "its last line is the event hash");
    }
}

#[test]
fn save_replays_to_the_live_recording() {
    let commands = format!(
        "{ROUGH}; dump a.tsv; help put; puf; show; explain put b 1; put c 1; back; begin; count; \
         abort"
    );
    let [live, replayed] = [(); 2].map(|()| tempdir().unwrap());
    for folder in [&live, &replayed] {
        run(folder.path(), &["--data-dir", "data", "-c", "put old 1"]);
    }

    let (_, expected) = run(
        live.path(),
        &[
            "--data-dir",
            "data",
            "-c",
            &format!("{commands}; save a.html; save a.svg; clock"),
            "--save",
            "b.svg",
        ],
    );

    let (_, found) = run(
        replayed.path(),
        &["--data-dir", "data", "-c", &format!("{commands}; save a.html; save a.svg; clock")],
    );
    let hash =
        |output: &str| output.lines().find(|line| line.contains("event hash")).unwrap().to_owned();
    assert_eq!(hash(&found), hash(&expected));

    for name in ["a.html", "a.svg"] {
        assert!(
            fs::read(live.path().join(name)).unwrap()
                == fs::read(replayed.path().join(name)).unwrap(),
            "{name}"
        );
    }
}

#[cfg(unix)]
#[test]
fn session_that_cannot_be_replayed_needs_the_flag() {
    let folder = tempdir().unwrap();
    let rows = format!("a\t{0}\nb\t{0}\n", "x".repeat(600_000));
    let mut load = kvsim(folder.path());
    load.args(["--data-dir", "large", "-c", "load -"]).write_stdin(rows).assert().success();
    let run = |flags: &[&str]| {
        kvsim(folder.path())
            .args(["--data-dir", "large", "-c", "put c 3; save a.html"])
            .args(flags)
            .env("TMPDIR", "missing")
            .output()
            .unwrap()
    };
    let error = text(&run(&[]).stderr);
    assert!(error.contains("could not be copied"), "{error}");
    assert!(error.contains("--save FILE"), "{error}");
    assert!(run(&["--save", "b.html"]).status.success());
}

#[test]
fn save_notes_missing_script_inputs() {
    let folder = tempdir().unwrap();
    run(folder.path(), &["--data-dir", "data", "-c", "put a 1; dump a.tsv"]);
    let (_, output) = run(folder.path(), &["--data-dir", "data", "-c", "load a.tsv; save a.kvsim"]);
    for note in ["lacks the keys that the data directory held", "`load a.tsv` needs its file"] {
        assert!(output.contains(note), "{output}");
    }
}

#[test]
fn save_rejects_existing_or_invalid_paths() {
    let folder = tempdir().unwrap();
    let old = folder.path().join("old.html");
    fs::write(&old, "old").unwrap();

    for (arguments, why) in [
        (&["-c", "save old.html"][..], "the file exists"),
        (&["-c", "put a 1", "--save", "old.html"], "the file exists"),
        (&["demo", "1", "--save", "old.html"], "the file exists"),
        (&["-c", "save a.png"], "unknown file extension"),
        (&["-c", "put a 1", "--save", "no/a.html"], "its directory cannot be written"),
        (&["--data-dir", "data", "-c", "save data/a.html"], "inside the data directory"),
        (&["--data-dir", "data", "-c", "lesson 12; save data/a.html"], "inside the data directory"),
        (&["--data-dir", "data", "-c", "dump data/a.tsv"], "inside the data directory"),
    ] {
        let (code, output) = run(folder.path(), arguments);
        assert!(code == 1, "{arguments:?}: {output}");
        assert!(output.contains(why), "{arguments:?}: {output}");
        assert!(!output.contains("PUT"), "{arguments:?}: {output}");
    }

    assert_eq!(fs::read_to_string(&old).unwrap(), "old");
    assert_eq!(run(folder.path(), &["-c", "save old.html --yes"]).0, 0);
    assert!(fs::read_to_string(&old).unwrap().contains("event_hash"));
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 2);
}

#[test]
fn values_are_escaped_in_markup() {
    let hostile = "</script><script>alert(1)</script><!--";
    let (page, _) = saved("a.html", &["-c", &format!("put '{hostile}' '{hostile}'")]);
    let data = page_data(&page);
    let events = data["recordings"][0]["events"].as_array().unwrap();
    assert_eq!(of_kind(events, "start").next().unwrap()["value"], hostile);

    for commands in ["put <b>& <i>; where <b>&", "explain put <b>& <i>"] {
        let (svg, _) = saved("a.svg", &["-c", commands]);
        assert!(svg.contains("&lt;b&gt;&amp;"), "{svg}");
        assert!(svg.contains("&lt;i&gt;"), "{svg}");
        assert!(!svg.contains("<i>"), "{svg}");
    }
}

#[test]
fn svg_shows_last_explain_or_ring() {
    let (svg, _) =
        saved("a.svg", &["-c", "kill node3; explain put apple red --consistency all; stats"]);
    assert!(svg.contains("<title>put apple = red<"), "{svg}");
    assert!(svg.matches("put, lost").count() == 1, "{svg}");
    for commands in ["stats", "explain get apple; ring", "explain put a 1; back"] {
        assert!(saved("a.svg", &["-c", commands]).0.contains(">3 nodes, 384 virtual nodes"));
    }
}

#[test]
fn svg_compares_only_with_enough_keys() {
    let svg = |commands| saved("a.svg", &["-c", commands]).0;
    assert!(svg("fill 200; addnode node4; stats").contains("hash mod N"));
    assert!(svg("fill 200; addnode node4; removenode node1").contains("<title>node1 leaves"));
    assert!(
        svg("fill 20; partition node3; put a 1 --via node3 --consistency one; kill node3; \
             advance 9s; removenode node3 --force")
        .contains("was lost with node3")
    );

    let few = svg("fill 20; addnode node4");
    assert!(few.contains("<title>node4 joins"));
    assert!(!few.contains("hash mod N"));
    assert!(
        svg("fill 20; addnode node4; clear --data --yes; put a 1; addnode node5")
            .contains("<title>5 nodes, 640")
    );
}

#[test]
fn dots_follow_the_stored_keys() {
    // `save FILE.svg` lists the keys of the nodes, but the page has only the recorder's sample.
    for commands in [
        "fill 30; del key3; put brief 1 --ttl 1s; put kept 1 --ttl 1s; put kept 2; advance 2s",
        "fill 30; put brief 1 --ttl 1s; incr brief; advance 2s",
        "fill 30; clear --data --yes; put a 1",
        "fill 2100; put a 1",
        "fill 30; addnode node4; kill node1; removenode node1 --force; ring",
    ] {
        let (page, _) = saved("a.html", &["-c", commands]);
        let data = page_data(&page);

        let last = |kind| {
            of_kind(data["recordings"][0]["events"].as_array().unwrap(), kind).last().unwrap()["id"]
                .clone()
        };
        let name =
            format!("dots/{}/{}", last("ring").as_str().unwrap(), last("keys").as_str().unwrap());
        let dots = data["layers"][&name]["svg"].as_str().unwrap();
        assert!(saved("a.svg", &["-c", commands]).0.contains(dots), "{commands}");
    }
}

/// Returns the picture that the README's command saves as `name`.
fn readme_picture(name: &str) -> String {
    let line = include_str!("../../../README.md")
        .lines()
        .find(|line| line.contains(&format!("--save {name}")))
        .unwrap();
    let [flags, commands, _] =
        line.split_once("kvsim ").unwrap().1.split('"').collect::<Vec<_>>()[..]
    else {
        panic!("{line}")
    };
    let arguments: Vec<&str> = flags.split_whitespace().chain([commands]).collect();
    saved(name, &arguments).0
}

#[test]
fn readme_command_reproduces_its_picture() {
    assert_eq!(readme_picture("join.svg"), include_str!("../../../.github/join.svg"));
}

#[test]
#[ignore = "slow"]
fn readme_sweep_reproduces_its_picture() {
    assert_eq!(readme_picture("sweep.svg"), include_str!("../../../.github/sweep.svg"));
}

#[test]
fn each_chapter_gets_own_recording() {
    let folder = tempdir().unwrap();
    let path = folder.path().join("two.kvsim");
    fs::write(
        &path,
        format!("{LECTURE}# chapter: Two\n# with: --nodes 5\nput a 1  # output hidden\n"),
    )
    .unwrap();

    let data = page_data(&saved("a.html", &["run", "--demo", path.to_str().unwrap()]).0);
    let recordings = data["recordings"].as_array().unwrap();
    assert_eq!((recordings.len(), &recordings[1]["title"]), (2, &json!("Two")));
    let second = recordings[1]["events"].as_array().unwrap();
    assert_eq!(["node", "command", "answer"].map(|kind| of_kind(second, kind).count()), [5, 1, 0]);

    let (_, output) = run(folder.path(), &["run", "two.kvsim"]);
    assert!(output.contains("`kvsim run --demo` gives each its own"), "{output}");
    assert!(saved("a.kvsim", &["demo", "5"]).0.contains("\nget apple --consistency one "));
}

#[test]
fn source_runs_in_current_session() {
    let folder = tempdir().unwrap();
    fs::write(
        folder.path().join("a"),
        "# with: --nodes 5\nget a\nput b 2\nsource a\nexit\nput b 3\n",
    )
    .unwrap();
    let (code, output) =
        run(folder.path(), &["-c", "put a 1; source a; get b; source none; save b.kvsim"]);

    for part in [
        "\n1\n",
        "\n2\n",
        "error[KV-E402]: line 4: a: scripts source each other in a cycle",
        "error[KV-E402]: line 1: none",
        "runs on this cluster",
    ] {
        assert!(code == 1, "{part}: {output}");
        assert!(output.contains(part), "{part}: {output}");
    }

    assert!(
        fs::read_to_string(folder.path().join("b.kvsim"))
            .unwrap()
            .starts_with("put a 1\nget a\nput b 2\nget b\n#")
    );
}

#[test]
#[ignore = "slow"]
fn recording_keeps_final_value_despite_sampling() {
    let pairs: String = (0..600)
        .map(|n| if n == 100 { "apple new ".to_owned() } else { format!("k{n} v ") })
        .collect();
    for commands in [
        format!("get b; get b; put apple new; {}", "get apple; ".repeat(400)),
        format!("mput {pairs}"),
        format!("put apple new; {} get apple", "put b 1; ".repeat(400)),
    ] {
        let events = events(&format!("put apple old; {commands}"));
        let stores = of_kind(&events, "store").filter(|store| store["key"] == "apple");
        let held: BTreeMap<_, _> =
            stores.map(|store| (store["node"].as_str(), &store["value"])).collect();
        assert_eq!(held.into_values().collect::<Vec<_>>(), ["new"; 3]);
    }
}

#[test]
fn save_prefers_session_over_open_lesson() {
    assert!(saved("a.kvsim", &["-c", "put mine 1; lesson 7"]).0.starts_with("put mine 1\n#"));
    assert!(saved("a.kvsim", &["-c", "lesson 7"]).0.contains("# answer to exercise 1"));
}

#[test]
fn saved_lesson_includes_solution_with_note() {
    let (page, output) = saved("a.html", &["lesson", "13"]);
    assert!(page.contains("ann is hidden by bob"), "{output}");
    assert!(output.contains("the page has the answers"), "{output}");
}

#[cfg(unix)]
#[test]
fn overwriting_keeps_links_and_permissions() {
    use std::os::unix::fs::{PermissionsExt, symlink};
    let folder = tempdir().unwrap();
    let file = folder.path().join("file");
    fs::write(&file, "").unwrap();
    fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).unwrap();
    symlink("file", folder.path().join("a.svg")).unwrap();
    run(folder.path(), &["-c", "save a.svg --yes"]);
    let metadata = file.metadata().unwrap();
    assert!(metadata.len() > 0);
    assert!(metadata.permissions().mode() & 0o777 == 0o600);
}

const SWEEP: [&str; 7] = ["sweep", "-c", "fill 20", "--vary", "nodes", "1", "4"];

#[test]
fn sweep_is_saved_as_picture_or_page() {
    let (svg, output) = saved("a.svg", &SWEEP);
    assert!(svg.contains("5 seeds and 95% confidence interval, by nodes."), "{svg}");
    assert!(output.contains("Saved a.svg"), "{output}");
    assert!(saved("a.html", &SWEEP).0.contains(r#""command":"kvsim sweep"#));
}

#[test]
fn save_path_is_checked_before_sweep() {
    let folder = tempdir().unwrap();
    fs::write(folder.path().join("old.svg"), "old").unwrap();
    run(folder.path(), &["--data-dir", "data", "-c", "count"]);
    for (name, why) in [
        ("old.svg", "the file exists"),
        ("a.edn", "or .svg"),
        ("no/a.svg", "its directory"),
        ("data/a.svg", "inside the data directory"),
    ] {
        let (_, output) = run(folder.path(), &[&SWEEP[..], &["--save", name]].concat());
        assert!(output.contains(why), "{output}");
        assert!(!output.contains("seeds"), "{output}");
    }
    assert_eq!(fs::read_to_string(folder.path().join("old.svg")).unwrap(), "old");
}

mod long {
    use super::*;

    #[test]
    #[ignore = "long: .ci/run-long has it"]
    fn long_recording_stays_below_one_megabyte() {
        assert_small_under_load(2, 600);
    }
}

/// Without the failed steps, the script would commit what the session did not.
#[test]
fn saved_script_repeats_failed_steps() {
    let steps = [
        "icnr b",
        "put b \"1",
        "count",
        "remove node1",
        "source missing.kvsim",
        "get b --via @nobody",
    ];

    for (start, step) in steps
        .map(|step| ("begin; put a 1", step))
        .into_iter()
        .chain([("begin a b", "put a 1"), ("begin; switch; switch a", "")])
    {
        let (script, _) = saved("a.kvsim", &["-c", &format!("{start}\n{step}\ncommit")]);
        let (_, errors) = crate::cli::json(&script, &[]);
        assert_eq!(errors.last().unwrap()["code"], "KV-E141", "{script}");
    }
}
