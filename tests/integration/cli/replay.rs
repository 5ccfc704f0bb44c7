//! `clients --trace` with a log's own times, operations and sizes.

use std::collections::{BTreeSet, VecDeque};
use std::fs;

use kvsim_core::types::rng::Rng;
use serde_json::{Value, json};

use super::trace::{report_of, run_with};
use crate::cli::{kvsim, objects, text};

const PLAY: &str = "clients --trace t.csv --key key";

/// Returns a log with `counts[n]` reads in its second `n`, whose times are whole seconds.
fn log_with(counts: &[usize]) -> String {
    let rows = counts.iter().enumerate().flat_map(|(second, count)| {
        (0..*count).map(move |nth| format!("{},key{}\n", 1_700_000_000 + second, nth % 50))
    });
    "ts,key\n".to_owned() + &rows.collect::<String>()
}

fn report(log: &str, flags: &str, cluster: &[&str]) -> Value {
    report_of("t.csv", log.as_bytes(), &format!("{PLAY} {flags}"), cluster)
}

fn replies(log: &str, commands: &str, cluster: &[&str]) -> Vec<Value> {
    let flags = [cluster, &["--format=json"]].concat();
    objects(run_with("t.csv", log.as_bytes(), commands, &flags).0.as_bytes())
}

fn printed(log: &str, flags: &str) -> String {
    let (out, errors) = run_with("t.csv", log.as_bytes(), &format!("{PLAY} {flags}"), &[]);
    out + &errors
}

fn offered(report: &Value) -> Vec<usize> {
    let intervals = report["intervals"].as_array().unwrap_or_else(|| panic!("{report}"));
    intervals.iter().map(|it| it["offered"].as_u64().unwrap() as usize).collect()
}

#[test]
fn each_second_offers_what_the_log_has() {
    let counts = [3, 0, 0, 700, 1, 40, 0, 9];
    assert_eq!(offered(&report(&log_with(&counts), "--time ts --every 1s", &[])), counts);

    // These rows lie at the very ends of intervals, and are scheduled long before those.
    let exact = "ts,key\n0,a\n0.000001,a\n3,a\n3.999999,a\n6,a\n";
    assert_eq!(offered(&report(exact, "--time ts --every 1s", &[])), [2, 0, 0, 2, 0, 0, 1]);
}

#[test]
fn rows_of_one_second_are_spread_over_it_by_the_seed() {
    let log = log_with(&[1_000]);
    let tenths = |seed| offered(&report(&log, "--time ts --every 100ms", &["--seed", seed]));
    let (one, other) = (tenths("1"), tenths("2"));
    assert!(one.len() == 10 && one.iter().all(|count| (65..135).contains(count)), "{one:?}");
    assert_ne!(one, other);
}

#[test]
fn rate_scales_the_times_and_keeps_the_shape() {
    let log = log_with(&[100, 500, 100, 100]);
    let faster = report(&log, "--time ts --rate 400 --every 500ms", &[]);
    assert_eq!(offered(&faster), [100, 500, 100, 100]);
    assert_eq!([&faster["trace"]["highest_rate"], &faster["trace"]["span_us"]], [600, 2_000_000]);

    let slower = report(&log, "--time ts --rate 100 --every 2s", &[]);
    assert_eq!(offered(&slower), [100, 500, 100, 100]);
    assert_eq!(slower["trace"]["highest_rate"], 250);
}

#[test]
fn every_form_of_a_time_gives_the_same_run() {
    let run = |times: [&str; 3], unit: &str| {
        let rows: String = times.iter().map(|time| format!("\"{time}\",a\n")).collect();
        report(&format!("ts,key\n{rows}"), &format!("--time ts{unit} --every 1s"), &[])
    };
    let clean = run(["0", "0.25", "2"], "");
    assert_eq!(offered(&clean), [2, 0, 1]);
    for (times, unit) in [
        (["1799438399.000", " 1799438399.25", "1799438401"], ":s"),
        (["1799438399000", "1799438399250", "1799438401000"], ":ms"),
        (["1799438399000000", "1799438399250000", "1799438401000000"], ":us"),
        (["1799438399000000000", "1799438399250000000", "1799438401000000000"], ":ns"),
        (["2027-01-08T23:59:59Z", "2027-01-09t00:59:59.25+01:00", "2027-01-09T00:00:01z"], ""),
        (["2027-01-08 23:59:59", "2027-01-08 23:59:59,250", "2027-01-09 00:00:01.000000"], ""),
        (["2027-01-08 23:59:59+00", "2027-01-08 18:59:59.25 -0500", "2027-01-09 00:00:01 UTC"], ""),
    ] {
        assert_eq!(run(times, unit), clean, "{times:?}");
    }
}

#[test]
fn late_row_is_sent_at_once_and_counted() {
    let log = "ts,key\n10,a\n12,b\n9,c\n11,d\n13,e\n";
    assert_eq!(offered(&report(log, "--time ts --every 1s", &[])), [1, 0, 3, 1]);
    assert!(printed(log, "--time ts").contains("It sends 2 late rows at once."));
}

#[test]
fn refusal_names_the_cause_and_the_way_on() {
    let flood = log_with(&[1, 100_001]);
    for (log, flags, cause, remedy) in [
        ("ts,key\n1799438399000,a\n", "--time ts", "line 2", "s, ms, us or ns"),
        ("ts,key\n0,a\n2678401,a\n", "--time ts", "more than 31 days", "s, ms, us or ns"),
        ("ts,key\n61,a\n0,a\n", "--time ts", "line 3 is more than a minute", "`sort`"),
        ("ts,key\n1e300,a\n-1e300,a\n", "--time ts:s", "line 3", "`sort`"),
        ("ts,key\n2027-01-08,a\n", "--time ts", "instead of a time", "20:00:00"),
        ("ts,key\nNaN,a\n", "--time ts", "instead of a time", "20:00:00"),
        ("ts,key\n1,a\n", "--time ts:min", "no column 'ts:min'", "name or the number"),
        ("ts,key\n1,a\n", "--time ts 8", "a number of clients", "help clients"),
        ("ts,key\n1,a\n", "--time ts --rate 0", "`--rate`", "from 1 to"),
        ("ts,key\n0,a\n2000,a\n", "--time ts --every 1s", "the trace's length", "1000"),
        (&flood, "--time ts", "100,001 requests", "lower `--rate`"),
        ("ts,key\n1,a\n", "--op ts", "the column of `--op` has '1'", "`get`"),
        ("n,key\n1.5,a\n", "--size n", "'1.5' instead of a size", "bytes"),
        ("n,key\n1,a\n", "--value-size 5", "needs `--op`", "help clients"),
        ("1 get a\n", "--as tsv", "no column 'key'", "`awk`"),
    ] {
        let output = printed(log, flags);
        assert!(output.contains(cause) && output.contains(remedy), "{flags}: {output}");
        assert!(!output.contains("Started"), "{flags}: {output}");
    }
    assert!(printed(&flood, "--time ts --rate 900 --for 1ms").contains("Started"));
}

#[test]
fn operations_change_the_keys_and_others_are_counted() {
    let log = "ts,op,key\n0,PING,\n1,SET,a\n2,post,b\n3,Del,old\n4,GET,a\n5,ping,\n6,info,x\n";
    let commands = format!(
        "put old 1; {PLAY} --time ts --op op --value-size 3; advance 9s; mget a b old; check"
    );
    let replies = replies(log, &commands, &[]);
    let started = &replies[1]["trace"];
    assert_eq!([&started["reads"], &started["writes"], &started["deletes"]], [1, 2, 1]);
    assert_eq!(started["skipped"], json!({ "info": 1, "ping": 2 }));
    assert_eq!(started["span_us"], 7_000_000);
    assert!(printed(log, "--op op").contains("It skips 3 rows: 'ping' (2) and 'info' (1)."));

    let report = replies.iter().find(|it| it["done"] == true).unwrap();
    let operations = report["operations"].as_array().unwrap();
    assert_eq!(operations.iter().map(|it| &it["ok"]).collect::<Vec<_>>(), [2, 1, 1]);
    let [.., read, checked] = &replies[..] else { panic!("{replies:?}") };
    let values: Vec<_> = (0..3).map(|nth| read["results"][nth]["value"].as_str()).collect();
    assert_eq!(
        values.iter().map(|it| it.map(str::len)).collect::<Vec<_>>(),
        [Some(3), Some(3), None]
    );
    assert_ne!(values[0], values[1]);
    assert_eq!(checked["ok"], true);
}

#[test]
fn sizes_make_the_log_enough() {
    let log = "op,key,n\nget,first,0\nget,first,7\nget,first,9\nget,mine,5\nset,new,40\n\
               get,new,8\ndel,gone,-\nget,gone,4\nget,large,900\nset,empty,\nset,cut,512.0\n";
    let commands = format!(
        "put mine x; {PLAY} 1 --op op --size n; advance 1s; \
         mget first mine new gone large empty cut"
    );
    let replies = replies(log, &commands, &["--max-value=100"]);
    assert_eq!([&replies[1]["preload"]["keys"], &replies[1]["trace"]["cut"]], [2, 2]);
    let results = replies.last().unwrap()["results"].as_array().unwrap();
    let sizes: Vec<_> = results.iter().map(|it| it["value"].as_str().map(str::len)).collect();
    assert_eq!(sizes, [Some(7), Some(1), Some(40), None, Some(100), Some(0), Some(100)]);

    let rows: String = (0..1_000).map(|nth| format!("key{nth},1000000\n")).collect();
    assert!(printed(&format!("key,n\n{rows}"), "--size n").contains("the simulator's 4 GiB"));
}

#[test]
fn trace_that_writes_leaves_a_data_directory_alone() {
    let log = "op,key,n\nset,a,5\n";
    for flag in ["--op op", "--size n"] {
        let commands = format!("put a mine; {PLAY} {flag}; advance 1s; get a; {PLAY}");
        let (out, errors) = run_with("t.csv", log.as_bytes(), &commands, &["--data-dir=d"]);
        assert!(errors.contains("--ephemeral") && out.contains("\nmine\n"), "{out}{errors}");
        assert_eq!(out.matches("Started").count(), 1, "{out}");
    }
}

#[test]
fn stale_reads_and_lost_writes_cover_a_trace() {
    let rows = (0..600).map(|nth| format!("{},a\n", ["set", "get", "get"][nth % 3]));
    let log = "op,key\n".to_owned() + &rows.collect::<String>();
    let stale = |level| report(&log, &format!("--op op --rate 2000 --consistency {level}"), &[]);
    assert!(stale("one")["stale"].as_u64() > Some(0));
    assert_eq!(stale("quorum")["stale"], 0);

    let rows: String = (0..50).map(|nth| format!("set,key{nth}\n")).collect();
    let commands =
        format!("{PLAY} --op op --rate 5000; advance 30ms; kill node1 --power-loss; restart node1");
    let log = format!("op,key\n{rows}");
    let (out, errors) = run_with("t.csv", log.as_bytes(), &commands, &["--nodes=1"]);
    assert!(out.contains("acknowledged writes, which no node has"), "{out}{errors}");
}

#[test]
fn burst_fails_as_in_a_plain_queue() {
    // Each row has its own microsecond. The node serves one request in 5 ms.
    let mut times: Vec<u64> = (0..60).map(|nth| nth * 100_000).collect();
    times.extend((0..600).map(|nth| 1_000_001 + nth * 1_663));
    times.sort_unstable();

    let (service, timeout) = (5_000, 1_000_000);
    let (mut idle_at, mut failures) = (0, 0);
    for arrival in &times {
        idle_at = service + idle_at.max(*arrival);
        failures += u64::from(idle_at - arrival > timeout);
    }

    let rows: String = times.iter().map(|time| format!("{time},key1\n")).collect();
    let commands = format!("fill 1; advance 1s; {PLAY} --time ts:us");
    let log = format!("ts,key\n{rows}");
    let report = report_of("t.csv", log.as_bytes(), &commands, &["--nodes=1", "--capacity=200"]);
    assert!(failures > 100, "{failures}");
    assert_eq!(report["total"]["failures"], failures);
}

#[test]
fn hit_rate_with_writes_and_deletes_is_that_of_a_plain_lru() {
    let mut rng = Rng::from_seed(1);
    let mut log = "op,key,n\n".to_owned();
    let (mut cached, mut deleted) = (VecDeque::new(), BTreeSet::new());
    let (mut hits, mut misses) = (0, 0);
    for _ in 0..3_000 {
        let limit = 1 + rng.below(100);
        let key = rng.below(limit);
        let op = ["del", "set", "set"].get(rng.below(12) as usize).unwrap_or(&"get");
        log += &format!("{op},key{key},20\n");

        // A write updates a cached value in its place, and only a read brings one in.
        let was_cached = cached.contains(&key);
        cached.retain(|other| *other != key || *op == "set");
        match *op {
            "del" => _ = deleted.insert(key),
            "set" => _ = deleted.remove(&key),
            _ if deleted.contains(&key) => {}
            _ => {
                *(if was_cached { &mut hits } else { &mut misses }) += 1;
                cached.push_front(key);
                cached.truncate(20);
            }
        }
    }
    let report = report(&log, "1 --op op --size n", &["--nodes=1", "--cache-entries=20"]);
    assert_eq!([&report["cache_hits"], &report["cache_misses"]], [hits, misses]);
}

#[test]
fn start_says_what_is_played() {
    let log = log_with(&[100, 700, 100]);
    let output = printed(&log, "--time ts");
    assert!(
        output.contains("300 requests per second on average (a trace of 900 reads)"),
        "{output}"
    );
    assert!(output.contains("900 rows in 3.000 s. The busiest second has 700, from 1.000 s on."));
    assert!(!output.contains("The rows are"), "{output}");
    assert!(
        printed(&log, "").contains("evenly spaced reads, unless `--time`, `--op` and `--size`")
    );

    let hints_at_awk =
        |log: &[u8]| run_with("t", log, "clients --trace t", &[]).0.contains("`awk`");
    assert!(hints_at_awk(b"1 GET /a\n2 GET /b\n") && !hints_at_awk(b"New York\nParis\n"));
}

#[test]
fn every_needs_no_duration() {
    for load in ["--rate 100", "2"] {
        let offered = offered(&report(&log_with(&[300]), &format!("{load} --every 100ms"), &[]));
        assert!(offered.len() > 1 && offered.iter().sum::<usize>() == 300, "{offered:?}");
    }
}

#[test]
fn key_of_a_burst_is_named_if_it_stands_out() {
    let steady = log_with(&[200, 300, 200]);
    assert!(!printed(&steady, "--time ts").contains("In the busiest second"));

    let burst = log_with(&[200, 200]) + &"1700000001,sale\n".repeat(600);
    let output = printed(&burst, "--time ts");
    assert!(output.contains("from 1.000 s on, 75.0% of the requests were for sale"), "{output}");
}

#[test]
fn trace_comes_from_standard_input_where_load_can() {
    let folder = tempfile::tempdir().unwrap();
    let play = "clients --trace - --as tsv --no-header --time 1 --op 2 --key 3";
    let commands = format!("{play}; advance 3s; config nodes 4; count");
    let log = "0\tset\ta\n1\tset\tb\n";
    let output = kvsim(folder.path()).args(["-c", &commands]).write_stdin(log).output().unwrap();
    assert!(text(&output.stdout).ends_with("\n2 keys\n"), "{output:?}");

    let saving = format!("{play}; save s.kvsim");
    let output = kvsim(folder.path()).args(["-c", &saving]).write_stdin(log).output().unwrap();
    assert!(text(&output.stdout).contains("needs the same standard input"), "{output:?}");

    // Here the commands themselves come through it.
    let output = kvsim(folder.path()).write_stdin(format!("{play}\ncount\n")).output().unwrap();
    assert!(text(&output.stdout).ends_with("0 keys\n") && !output.status.success(), "{output:?}");
}

#[test]
fn back_config_sweep_and_save_play_the_same_log() {
    let rows = (0..400).map(|nth| {
        format!("{},{},key{},{}\n", nth / 100, ["get", "set", "get", "del"][nth % 4], nth % 7, nth)
    });
    let log = "ts,op,key,n\n".to_owned() + &rows.collect::<String>();
    let start = format!("{PLAY} --time ts --op op --size n --every 1s; advance 1500ms");
    let ending = |rest: &str, flags: &[&str]| {
        report_of("t.csv", log.as_bytes(), &format!("{start}; {rest}"), flags)
    };
    let plain = ending("", &[]);
    assert_eq!(offered(&plain), [100; 4]);
    assert_eq!(ending("kill node1; advance 1s; back 2", &[]), plain);
    assert_eq!(ending("config nodes 5", &[]), ending("", &["--nodes=5"]));

    let swept = replies(&log, &format!("{start}; sweep nodes 3 5 --measure writes"), &[]);
    assert_eq!(swept[2]["runs"][0]["writes"], 200, "{}", swept[2]);

    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("t.csv"), &log).unwrap();
    kvsim(folder.path()).args(["-c", &format!("{start}; save s.kvsim")]).assert().success();
    let output = kvsim(folder.path()).args(["run", "s.kvsim", "--format=json"]).output().unwrap();
    assert_eq!(objects(&output.stdout).last(), Some(&plain));
}
