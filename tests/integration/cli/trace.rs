//! `clients --trace`, and what the clients' report says about keys and caches.

use std::fs;

use kvsim_core::types::rng::Rng;
use serde_json::{Value, json};

use crate::cli::{self, kvsim, objects, text};

/// Runs `commands` in a directory with one file. Returns standard output and standard error.
pub(super) fn run_with(
    file: &str,
    bytes: &[u8],
    commands: &str,
    flags: &[&str],
) -> (String, String) {
    let folder = tempfile::tempdir().expect("a directory");
    fs::write(folder.path().join(file), bytes).expect("a file");
    let output =
        kvsim(folder.path()).args(["-c", commands]).args(flags).output().expect("the program");
    (text(&output.stdout), text(&output.stderr))
}

/// Returns the last report of clients.
pub(super) fn report_of(file: &str, bytes: &[u8], commands: &str, flags: &[&str]) -> Value {
    let (out, errors) = run_with(file, bytes, commands, &[flags, &["--format=json"]].concat());
    let is_report = |reply: &Value| reply["command"] == "clients" && reply["done"] == true;
    objects(out.as_bytes()).into_iter().rfind(is_report).unwrap_or_else(|| panic!("{out}{errors}"))
}

/// Returns a trace of the keys of `fill 200`, in which low numbers are popular.
fn skewed_trace(reads: usize) -> String {
    let mut rng = Rng::from_seed(1);
    let mut number = || {
        let limit = 1 + rng.below(200);
        1 + rng.below(limit)
    };
    (0..reads).map(|_| format!("key{}\n", number())).collect()
}

#[test]
fn hit_rate_on_one_node_is_that_of_a_plain_lru() {
    let trace = skewed_trace(3_000);
    let mut cached: Vec<&str> = Vec::new();
    let mut hits = 0;
    for key in trace.lines() {
        hits += u64::from(cached.contains(&key));
        cached.retain(|other| *other != key);
        cached.insert(0, key);
        cached.truncate(40);
    }

    for load in ["1", "8", "--rate 5000"] {
        let commands = format!("fill 200; clients {load} --trace t");
        let flags = ["--nodes=1", "--cache-entries=40"];
        let report = report_of("t", trace.as_bytes(), &commands, &flags);
        assert_eq!(
            [&report["cache_hits"], &report["cache_misses"]],
            [hits, 3_000 - hits],
            "{load}"
        );
    }
}

#[test]
fn trace_only_reads_and_counts_missing_keys() {
    let commands = "fill 2; clients --trace t; advance 1s; count";
    let (out, _) = run_with("t", b"key1\nnone\nkey2\nkey1\n", commands, &[]);
    assert!(out.contains("4 requests succeeded"), "{out}");
    assert!(out.contains("1 read (25.0%) found no key"), "{out}");
    assert!(out.ends_with("\n2 keys\n"), "{out}");
}

#[test]
fn every_form_of_a_trace_gives_the_same_run() {
    let utf16 = "\u{feff}key1\r\nkey2\r\nkey1\r\n".encode_utf16().flat_map(u16::to_le_bytes);
    let utf16: Vec<u8> = utf16.collect();
    let forms: [(&str, &[u8], &str); 12] = [
        ("t", b"\xef\xbb\xbfkey1\r\n\r\nkey2\r\nkey1", ""),
        ("t", &utf16, ""),
        ("t.csv", b"time,id\n1,key1\n2,\"key2\"\n3,key1\n", "--key id"),
        ("t.csv", b"Time, Id\n1, key1\n2, key2\n3, key1\n", "--key id"),
        ("t.csv", b"id\nkey1\nkey2\nkey1\n", "--key id"),
        ("t.tsv", b"time\tid\n1\tkey1\n2\tkey2\n3\tkey1\n", "--key id"),
        ("t", b"1|key1\n2|key2\n3|key1\n", "--key 2 --as csv --delimiter '|' --no-header"),
        ("t.jsonl", b"{\"id\":\"key1\"}\n{\"id\":\"key2\"}\n{\"id\":\"key1\"}\n", "--key id"),
        ("t", b"key1\rkey2\rkey1\r", ""),
        ("t", b"key1 \n  key2\n\"key1\"\n", ""),
        ("t.csv", b"time,id\n1, key1\n2,key2 \n3, \"key1\"\n", "--key id"),
        ("t", b"key1 \t1\n key2\t2\nkey1\t3\n", "--key 1 --as tsv --no-header"),
    ];
    let clean = report_of("t", b"key1\nkey2\nkey1\n", "fill 2; clients --trace t", &[]);
    assert_eq!([&clean["trace_reads"], &clean["empty_reads"]], [3, 0]);
    for (file, bytes, flags) in forms {
        let commands = format!("fill 2; clients --trace {file} {flags}");
        assert_eq!(report_of(file, bytes, &commands, &[]), clean, "{file} {flags}");
    }
}

#[test]
fn spaces_inside_quotes_belong_to_the_key() {
    for (file, bytes, flags) in [
        ("t", "\" a \"\n", ""),
        ("t.csv", "id\n\" a \"\n", "--key id"),
        ("t.jsonl", "{\"id\":\" a \"}\n", "--key id"),
    ] {
        let commands = format!("put ' a ' 1; clients --trace {file} {flags}");
        assert_eq!(report_of(file, bytes.as_bytes(), &commands, &[])["empty_reads"], 0, "{file}");
    }
}

#[test]
fn refused_trace_names_the_cause_and_leaves_the_old_clients() {
    let long_key = "k".repeat(1_025);
    let cases: [(&[u8], &str, &str); 13] = [
        (b"\x1f\x8b\x08\0", "--trace t", "is compressed with gzip"),
        (b"", "--trace t", "has no keys"),
        (b"a\nb\tc\n", "--trace t", "line 2 has a tab"),
        (b"a\ncaf\xe9\n", "--trace t", "line 2"),
        (long_key.as_bytes(), "--trace t", "line 1 has a key of 1025 bytes"),
        (b"id,n\n,1\n", "--trace t --key id --as csv", "line 2 has a key of 0 bytes"),
        (b"id,n\na,1\n", "--trace t --key name --as csv", "no column 'name'"),
        (b"a\n", "--trace missing", "missing"),
        (b"a\n", "--trace t --key id", "needs a format"),
        (b"a\n", "--trace t --no-header", "needs `--key`"),
        (b"a\n", "--key 5", "`--keys`"),
        (b"a\n", "--trace t --zipf 1", "cannot be used with `--trace`"),
        (b"a\n", "--trace t --workload ycsb-c", "cannot be used with `--trace`"),
    ];
    for (bytes, flags, cause) in cases {
        let commands = format!("clients --keys 5; clients {flags}; advance 1s");
        let (out, errors) = run_with("t", bytes, &commands, &[]);
        assert!(errors.contains(cause), "{flags}: {errors}");
        assert!(out.contains("successes per second, no errors"), "{flags}: {out}");
    }
}

#[test]
fn retry_reads_the_same_key_again() {
    let commands = "fill 200; kill node1 node2; clients 4 --trace t --retries 20 --backoff 100ms; \
                    advance 1s; restart all";
    let trace = ["key1\n"; 3].concat() + &["none\n"; 9].concat();
    let report = report_of("t", trace.as_bytes(), commands, &[]);
    assert!(report["total"]["attempts"].as_u64() > Some(12), "{report}");
    assert_eq!([&report["total"]["successes"], &report["empty_reads"]], [12, 9]);
}

#[test]
fn replays_use_the_copy_of_the_trace() {
    // `save` replaces the trace with a script.
    let start = "fill 200; clients --trace t.kvsim --rate 1000; advance 100ms; save t.kvsim --yes";
    let trace = skewed_trace(500);
    let hits = |rest: &str, flags: &[&str]| {
        let report = report_of("t.kvsim", trace.as_bytes(), &format!("{start}; {rest}"), flags);
        assert_eq!([&report["total"]["successes"], &report["empty_reads"]], [500, 0], "{rest}");
        report["cache_hits"].as_f64().unwrap()
    };
    let expected = hits("", &[]);
    assert_eq!(hits("kill node1; back", &[]), expected);
    assert_eq!(hits("config nodes 5", &[]), hits("", &["--nodes=5"]));

    let commands = format!("{start}; sweep cache-entries 0 1000 --seeds 1 --measure hit_rate");
    let (out, _) = run_with("t.kvsim", trace.as_bytes(), &commands, &["--format=json"]);
    let sweep = objects(out.as_bytes()).into_iter().find(|it| it["command"] == "sweep").unwrap();
    let rates = [0, 1].map(|run| sweep["runs"][run]["hit_rate_percent"].as_f64().unwrap());
    assert!(rates[0] == 0.0 && (rates[1] - expected / 5.0).abs() < 1e-6, "{rates:?}");
}

#[test]
fn hot_keys_are_named_with_their_primaries() {
    let cold: String = (10..110).map(|number| format!("key{number}\n")).collect();
    let trace =
        ["key1\n"; 60].concat() + &["key2\n"; 30].concat() + &["key3\n"; 10].concat() + &cold;
    let report = report_of("t", trace.as_bytes(), "clients --trace t", &["--nodes=6"]);

    let hot_key = |key: &str, share: f64| {
        let (replies, _) = cli::json(&format!("put {key} 1"), &["--nodes=6"]);
        json!({ "key": key, "share": share, "primary": replies[0]["replicas"][0] })
    };
    let expected = [hot_key("key1", 0.3), hot_key("key2", 0.15), hot_key("key3", 0.05)];
    assert_eq!(report["hot_keys"], json!(expected));
    assert_eq!(report["hot_keys_estimated"], false);

    let names_hot_keys = |flags| {
        let output = cli::run(&format!("clients --rate 1000 --for 1s --keys 100 {flags}"), &[]);
        text(&output.stdout).contains("Hottest keys (share, primary): kvsim:client:0 (")
    };
    assert_eq!(["--zipf 0.99", ""].map(names_hot_keys), [true, false]);
}

#[test]
fn caches_that_are_still_filling_are_named() {
    let clients = "clients --rate 1000 --for 1s --keys 300 --mix 100/0";
    let is_filling = |entries| {
        let output = cli::run(clients, &["--cache-entries", entries]);
        text(&output.stdout).contains("The caches were still filling. A longer `--warmup`")
    };
    assert_eq!(["0", "10", "1000"].map(is_filling), [false, false, true]);

    let remark = |measure| {
        let sweep = format!("{clients}; sweep cache-entries 10 1000 --seeds 1 --measure {measure}");
        text(&cli::run(&sweep, &[]).stdout).contains("With cache-entries 1000: The caches were")
    };
    assert_eq!(["hit_rate", "p99"].map(remark), [true, false]);
}
