//! Clients that run while other commands do: when they end, and what is reported about them.

use kvsim::command::numbers::grouped;
use serde_json::Value;

use crate::cli::{json, kvsim, objects, run, text};

/// Four nodes that get almost twice the requests that they can serve.
const OVERLOAD: &str = "config nodes 4; config capacity 100; clients --rate 300 --keys 100";

fn replies(commands: &str, flags: &[&str]) -> Vec<Value> {
    let (replies, errors) = json(commands, flags);
    assert!(errors.iter().all(|error| error["ok"] != false), "{errors:?}");
    replies
}

fn of<'a>(replies: &'a [Value], command: &str) -> Vec<&'a Value> {
    replies.iter().filter(|reply| reply["command"] == command).collect()
}

fn reports(replies: &[Value]) -> Vec<&Value> {
    replies.iter().filter(|reply| reply["done"] == true).collect()
}

fn count(value: &Value) -> u64 {
    value.as_u64().unwrap_or_else(|| panic!("{value} is not a count"))
}

#[test]
fn clients_run_until_stopped() {
    let replies = replies("clients; advance 20s; advance 1s; clients stop; advance 1s", &[]);
    let advances = of(&replies, "advance");
    assert!((70..130).contains(&count(&advances[1]["clients"]["successes"])), "{advances:?}");
    assert!(advances[2]["clients"].is_null());
    assert_eq!(reports(&replies)[0]["total"]["to_us"], 21_000_000);
}

#[test]
fn new_clients_replace_the_old_after_their_report() {
    let replies = replies("clients; advance 1s; clients --rate 1000; advance 1s", &[]);
    let order: Vec<_> = of(&replies, "clients")
        .iter()
        .map(|reply| (count(&reply["rate"]), reply["done"] == true))
        .collect();
    assert_eq!(order, [(100, false), (100, true), (1_000, false), (1_000, true)]);
    assert!((900..1_100).contains(&count(&of(&replies, "advance")[1]["clients"]["successes"])));
}

#[test]
fn refused_clients_leave_the_old_running() {
    for refused in ["clients 1001", "clients --keys 1000000000", "clients --every 1s"] {
        let (replies, errors) = json(&format!("clients; {refused}; advance 1s"), &[]);
        assert_eq!(errors.iter().filter(|error| error["ok"] == false).count(), 1, "{errors:?}");
        assert!(count(&of(&replies, "advance")[0]["clients"]["successes"]) > 50, "{refused}");
    }
}

#[test]
fn advances_add_up_to_the_report() {
    let commands =
        "clients --rate 300 --for 4s; advance 1s; partition node1; advance 2s; advance 5s";
    let replies = replies(commands, &[]);
    let samples: Vec<_> = of(&replies, "advance").iter().map(|reply| &reply["clients"]).collect();
    let sum = |field: &str| samples.iter().map(|sample| count(&sample[field])).sum::<u64>();

    let total = &reports(&replies)[0]["total"];
    assert_eq!(
        [sum("successes"), sum("failures")],
        [&total["successes"], &total["failures"]].map(count)
    );
    assert_eq!(sum("ran_us"), 4_000_000, "only the time in which they ran counts");
    assert_eq!(samples[0]["failures"], 0);
    assert!(count(&samples[1]["failures"]) > 50);
}

#[test]
fn advance_leaves_out_earlier_commands() {
    let replies = replies("clients --rate 1000; pause node1; addnode x; heal; advance 100ms", &[]);
    assert_eq!(of(&replies, "advance")[0]["clients"]["ran_us"], 100_000);
}

/// The queue drains after the load has ended, and those successes are not goodput.
#[test]
fn advance_shows_no_goodput_above_capacity() {
    let commands = "clients --rate 150 --mix 100/0 --for 1s; advance 3s";
    let output = text(&run(commands, &["--nodes", "1", "--capacity", "100"]).stdout);
    assert!(output.contains("\nClients: 9"), "{output}");
}

#[test]
fn every_changes_no_total() {
    for load in ["clients --rate 400", "clients 10 --retries 1"] {
        let [plain, with_every] = ["", "--every 70ms"].map(|every| {
            let commands =
                format!("{load} --for 2s {every}; advance 500ms; kill node2; advance 3s");
            let replies = replies(&commands, &["--capacity", "500", "--service", "exp"]);
            let report = reports(&replies)[0];
            [report["total"].clone(), report["operations"].clone()]
        });
        assert_eq!(plain, with_every);
    }
}

#[test]
fn script_end_finishes_or_stops_clients() {
    for (clients, ran_us) in [("clients --for 3s", 3_000_000), ("clients", 1_000_000)] {
        for end in ["", "; exit"] {
            let replies = replies(&format!("{clients}; advance 1s{end}"), &[]);
            let [report] = reports(&replies)[..] else { panic!("{replies:?}") };
            assert_eq!(report["total"]["to_us"], ran_us);
        }
    }
    let loaded = replies("clients --workload ycsb-load --keys 50", &[]);
    assert_eq!(reports(&loaded)[0]["total"]["successes"], 50);
}

#[test]
fn failed_clients_fail_the_script() {
    let output = run("kill node1; kill node2; clients; advance 2s", &[]);
    assert_eq!(output.status.code(), Some(1));
}

#[test]
fn prompt_exit_reports_clients_once() {
    for storage in [&["--ephemeral"][..], &[]] {
        let directory = tempfile::tempdir().unwrap();
        let output = kvsim(directory.path())
            .args(["--interactive", "--format", "json"])
            .args(storage)
            .write_stdin("clients --for 1h\nadvance 1s\n")
            .output()
            .unwrap();
        let replies = objects(&output.stdout);
        let [report] = reports(&replies)[..] else { panic!("{replies:?}") };
        assert_eq!(report["total"]["to_us"], 1_000_000);
    }
}

#[test]
fn history_check_stops_clients_first() {
    let replies = replies(&format!("{OVERLOAD} --for 1h; advance 2s; check --history; clock"), &[]);
    let [.., report, check, clock] = &replies[..] else { panic!("{replies:?}") };
    assert_eq!((&report["done"], &check["command"]), (&true.into(), &"check".into()));
    assert!(count(&clock["virtual_us"]) < 30_000_000, "{clock}");
}

#[test]
fn back_undoes_the_stop_of_clients() {
    for stop in ["check --history", "clients --rate 1"] {
        let replies = replies(&format!("clients; advance 1s; {stop}; back; advance 1s"), &[]);
        let last = of(&replies, "advance").pop().unwrap();
        assert!(count(&last["clients"]["successes"]) > 50, "{stop}: {last}");
    }
}

#[test]
fn overloaded_ring_change_continues_in_background() {
    let commands = format!("{OVERLOAD}; advance 2s; addnode x; clock; clients stop; advance 2m");
    let (replies, errors) = json(&commands, &[]);
    assert!(errors.iter().any(|error| error["code"] == "KV-E301"), "{errors:?}");
    assert!(count(&of(&replies, "clock")[0]["virtual_us"]) < 100_000_000);
    assert_eq!(of(&replies, "addnode")[0]["ok"], true);
}

#[test]
fn report_counts_dropped_requests() {
    for (flag, value, field) in [("--queue", "2", "overflowed"), ("--shed", "5ms", "shed")] {
        let load = "clients --rate 900 --mix 100/0 --keys 10 --for 1s; advance 3s";
        let flags = ["--nodes", "1", "--capacity", "1000", "--service", "exp", flag, value];
        let replies = replies(&format!("{load}; {load}; metrics"), &flags);

        let drops: Vec<u64> =
            reports(&replies).iter().map(|report| count(&report[field])).collect();
        assert!(drops.iter().all(|drops| *drops > 0), "{drops:?}");
        assert_eq!(of(&replies, "metrics")[0]["queues"][field], drops.iter().sum::<u64>());
        let line = format!(" dropped {} requests", grouped(drops[0]));
        assert!(text(&run(load, &flags).stdout).contains(&line), "{line}");
    }
}

/// The new node is overloaded, but for less than half of the run.
#[test]
fn late_joiner_can_be_the_busiest() {
    let commands =
        "clients --rate 450 --keys 100 --for 8s; advance 5s; addnode x --weight 2; slow x 4x";
    let replies = replies(commands, &["--nodes", "9", "--capacity", "200"]);
    let busiest = &reports(&replies)[0]["total"]["busiest"];
    assert_eq!(busiest["node"], "x", "{busiest}");
}

#[test]
fn longest_queue_decides_among_saturated_nodes() {
    let replies = replies(&format!("{OVERLOAD} --for 20s; advance 20s; nodes"), &[]);
    let nodes = of(&replies, "nodes")[0]["nodes"].as_array().unwrap();
    let longest = nodes.iter().max_by_key(|node| count(&node["queue"])).unwrap();
    assert_eq!(reports(&replies)[0]["total"]["busiest"]["node"], longest["id"]);
}

#[test]
fn long_command_says_what_clients_saw() {
    let notes = |command| text(&run(&format!("{OVERLOAD}; {command}"), &[]).stderr);
    let slow = notes("advance 2s; addnode x");
    assert!(slow.contains(" s passed. Clients: 0 successes per second, 100% errors"), "{slow}");
    for quick in ["put a 1", "advance 2s"] {
        assert!(!notes(quick).contains("Clients:"), "{quick}");
    }
}

#[test]
fn timeouts_have_no_latency() {
    let (replies, _) = json("kill node1; kill node2; clients 2 --for 1s; advance 3s", &[]);
    for operation in reports(&replies)[0]["operations"].as_array().unwrap() {
        assert_eq!((count(&operation["ok"]), count(&operation["max_us"])), (0, 0));
    }
}
