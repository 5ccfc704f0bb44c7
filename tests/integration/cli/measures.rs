//! The table of measures, read from clusters that have run a script.

use kvsim::command::measures::{MEASURES, Reading, Role, Unit, find};
use kvsim::command::split::statements;
use kvsim::command::{Response, execute, parse};
use kvsim_sim::cluster::{Backing, Cluster, ClusterConfig};

use crate::cli::{json, run, text};

/// Runs a script on three nodes. Returns the cluster and the last response.
fn after(script: &str) -> (Cluster, Response) {
    let config = ClusterConfig { nodes: 3, ..ClusterConfig::default() };
    let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
    let mut last = None;
    for statement in statements(format!("advance 3s; {script}").as_bytes()).unwrap() {
        let command = parse(statement.unwrap()).unwrap().command;
        last = Some(execute(&mut cluster, command, &mut |_| {}).unwrap());
    }
    cluster.finish_clients(|_| {});
    (cluster, last.unwrap())
}

fn measure(name: &str, script: &str) -> Option<f64> {
    find(name).unwrap().value(&Reading::of_whole_run(&after(script).0))
}

#[test]
fn measure_without_data_is_empty() {
    let (cluster, _) = after("clock");
    for measure in MEASURES.iter().filter(|measure| measure.role != Role::Goal) {
        let value = measure.value(&Reading::of_whole_run(&cluster));
        let is_total =
            measure.unit == Unit::Count && !["lost_updates", "moved"].contains(&measure.name);
        assert_eq!(value.is_some(), is_total || measure.name == "largest_share", "{measure:?}");
    }
    assert_eq!(measure("hit_rate", "clients --mix 0/100; advance 1s"), None);
    assert_eq!(measure("p99", "clients; kill node1; kill node2; advance 2s"), None);
}

#[test]
fn goals_see_the_last_advance() {
    let (cluster, response) = after("clients --rate 500; advance 1s; slow node1 9x; advance 1s");
    let Response::Advanced { clients: Some(sample), .. } = response else { panic!() };
    let value = |name| find(name).unwrap().value(&Reading::of_last_advance(&cluster));
    assert_eq!(value("goodput"), Some(sample.goodput()));
    assert_eq!(value("p99"), Some(sample.latencies.p99.unwrap().as_micros() as f64));
}

#[test]
fn error_share_depends_neither_on_the_run_nor_on_the_timeout() {
    for (timeout, length) in [("100ms", "3s"), ("1s", "500ms"), ("2s", "1s")] {
        for warmup in ["0s", "200ms"] {
            let script = format!(
                "config timeout {timeout}; clients --rate 2000 --keys 10 --warmup {warmup}; \
                 partition node1; advance {length}"
            );
            let share = measure("error_share", &script).unwrap();
            assert!((28.0..39.0).contains(&share), "{script}: {share}");
        }
    }
}

/// A third of the attempts go to the node that is cut off.
#[test]
fn end_of_a_script_takes_no_retry_from_a_request() {
    let script = "clients --rate 2000 --keys 10 --retries 1; partition node1; advance 500ms";
    let share = measure("error_share", script).unwrap();
    assert!((8.0..14.0).contains(&share), "{share}");
    let attempts = measure("attempts", script).unwrap();
    assert!((2_400.0..2_900.0).contains(&attempts), "{attempts}");
}

/// Each request waits most of a second, so few begin and end in the time that is measured.
#[test]
fn warmup_leaves_the_goodput_of_a_long_queue() {
    let script = "config capacity 100; clients 80 --mix 0/100 --warmup 2s --for 3s";
    let goodput = measure("goodput", script).unwrap();
    assert!((98.0..=102.0).contains(&goodput), "{goodput}");
}

#[test]
fn closed_loop_is_not_measured_until_its_last_timeout() {
    let script = "config timeout 10s; clients 4 --for 200ms; advance 190ms; pause all";
    let (replies, _) = json(script, &[]);
    let report = replies.last().unwrap();
    assert!(report["virtual_us"].as_u64() > Some(10_000_000), "{report}");
    let successes = report["total"]["successes"].as_f64().unwrap();
    assert_eq!(report["goodput_per_second"], successes * 5.0);
    assert!(text(&run(script, &[]).stdout).contains("succeeded in 200.0 ms"));
}

#[test]
fn warmup_is_left_out_of_the_whole_report() {
    let outage = "slow node1 100x; partition node3; advance 1s; heal; advance 4s";
    let report = |flags: &str| {
        let script =
            format!("clients --keys 3 --consistency 2 --for 5s --every 1s {flags}; {outage}");
        json(&script, &["--capacity", "400"]).0.pop().unwrap()
    };
    let [whole, warm] = [report(""), report("--warmup 3s")];
    assert!(whole["total"]["failures"] != 0 && whole["frequent_error"].is_object(), "{whole}");
    assert!(warm["total"]["failures"] == 0 && warm["frequent_error"].is_null(), "{warm}");
    assert_eq!(
        warm["intervals"].as_array().unwrap()[..],
        whole["intervals"].as_array().unwrap()[3..]
    );

    let count = |name: &str| warm["total"][name].as_u64().unwrap();
    let operations = warm["operations"].as_array().unwrap();
    let successes: u64 = operations.iter().map(|kind| kind["ok"].as_u64().unwrap()).sum();
    assert_eq!([count("offered"), count("attempts"), count("successes")], [successes; 3]);
    assert_eq!(warm["cache_hits"], operations[1]["ok"]);
    let utilisation =
        |report: &serde_json::Value| report["total"]["busiest"]["utilisation"].as_f64();
    assert!(utilisation(&warm) < utilisation(&whole));
}

#[test]
fn clients_that_wait_since_the_warmup_have_errors() {
    let script = "config timeout 5s; clients 4 --keys 9 --warmup 1s --for 3s; advance 500ms; \
                  kill node1 node2";
    assert_eq!(measure("error_share", script), Some(100.0));
    let output = text(&run(script, &[]).stdout);
    assert!(output.contains("and 4 from the warm-up got an error."), "{output}");
}

#[test]
fn lost_updates_include_the_warmup() {
    let lost = |flags| measure("lost_updates", &format!("clients 4 --workload counter {flags}"));
    assert!(lost("--for 200ms") > Some(0.0));
    assert_eq!(lost("--for 200ms --warmup 150ms"), lost("--for 200ms"));
}

#[test]
fn run_that_ends_in_its_warmup_measures_nothing() {
    assert_eq!(measure("goodput", "clients --warmup 2s; advance 1s"), None);
    let output = text(&run("clients --warmup 2s; advance 1s", &[]).stdout);
    assert!(output.contains("so nothing was measured"), "{output}");
    let errors = text(&run("clients --warmup 2s --for 2s", &[]).stderr);
    assert!(errors.contains("must be shorter than `--for`"), "{errors}");
}

#[test]
fn preload_is_no_write() {
    assert_eq!(measure("writes", "put a 1; clients --keys 50 --mix 100/0; advance 1s"), Some(1.0));
}

#[test]
fn rates_count_only_the_time_that_the_clients_ran() {
    for rest in ["", "; advance 0s", "; advance 10s", "; advance 10s; advance 1s"] {
        let goodput = measure("goodput", &format!("clients --rate 1000 --for 1s{rest}")).unwrap();
        assert!((900.0..1_100.0).contains(&goodput), "{rest}: {goodput}");
    }
    // The `advance` of an earlier run says nothing about this one.
    let script = "clients --for 1s; advance 2s; clients --rate 1000 --for 1s";
    assert!(measure("goodput", script).unwrap() > 900.0);
}

#[test]
fn late_successes_are_not_goodput() {
    let overload = "clients --rate 150 --mix 100/0 --for 1s; advance 3s";
    let goodput = measure("goodput", &format!("config capacity 50; {overload}")).unwrap();
    assert!(goodput <= 75.0, "{goodput}");

    let output = text(&run(overload, &["--nodes", "1", "--capacity", "100"]).stdout);
    assert!(output.contains("succeeded in 1.000 s (9"), "{output}");
    assert!(output.contains(" more succeeded only after the load had ended."), "{output}");
}

#[test]
fn warmup_fills_the_cache() {
    let cold = "fill 100; kill all; restart all; advance 5s; clients --rate 1000 --mix 100/0";
    assert!(measure("hit_rate", &format!("{cold} --for 1s")).unwrap() < 95.0);
    assert!(measure("hit_rate", &format!("{cold} --warmup 1s --for 2s")).unwrap() > 99.0);
}

/// A quorum read writes back to both of its replicas, of which one has the version already.
#[test]
fn read_repair_counts_only_the_replica_that_it_updates() {
    let script = "kill node3; put a 1 --via node1; kill node1; restart node3; get a";
    assert_eq!(measure("read_repairs", script), Some(1.0));
}

#[test]
fn own_reads_count_without_clients() {
    let script = "put a 1; partition node3; put a 2 --via node1; \
                  get a --via node3 --consistency one; get a --via node1";
    assert_eq!(measure("stale_share", script), Some(50.0));
}

#[test]
fn only_unsafe_increments_are_lost() {
    let lost = |workload| {
        measure("lost_updates", &format!("clients 4 --workload {workload} --keys 1 --for 200ms"))
    };
    assert!(lost("counter").unwrap() > 0.0);
    assert_eq!(lost("incr"), Some(0.0));
}

#[test]
fn placement_measures_describe_the_end() {
    assert_eq!(measure("no_quorum_share", "fill 10"), Some(0.0));
    assert_eq!(measure("no_quorum_share", "fill 10; kill node1; kill node2"), Some(100.0));
    assert_eq!(measure("no_copy_share", "fill 10; kill node1; kill node2"), Some(0.0));
    assert_eq!(measure("no_copy_share", "fill 10; kill all"), Some(100.0));
    let missed = "kill node3; fill 10; kill node1 node2; restart node3";
    assert_eq!(measure("no_copy_share", missed), Some(100.0));
    assert_eq!(measure("fullest", "fill 10"), Some(1.0));
}

#[test]
fn detection_ends_when_the_last_node_knows() {
    let took = measure("detection_time", "kill node3; advance 20s").unwrap() as u64;
    let believers = |us: u64| {
        let (_, response) = after(&format!("kill node3; advance {us}us; members"));
        let Response::Members(report) = response else { panic!() };
        let views = report.members.iter().filter(|view| view.id == "node3");
        views.filter(|view| view.state == kvsim_sim::api::MemberState::Down).count()
    };
    assert!(believers(took - 1) < 2);
    assert_eq!(believers(took), 2);

    for script in [
        "kill node3; advance 100ms",
        "kill node3; restart node3; advance 20s",
        "kill node3; advance 20s; kill node2",
        "kill node1; kill node2; kill node3; advance 20s",
    ] {
        assert_eq!(measure("detection_time", script), None, "{script}");
    }
}

#[test]
fn suspicion_begins_when_the_first_node_suspects() {
    let took = measure("suspicion_time", "kill node3; advance 20s").unwrap() as u64;
    let is_suspected = |us: u64| {
        let (_, response) = after(&format!("kill node3; advance {us}us; members"));
        let Response::Members(report) = response else { panic!() };
        report.members.iter().any(|view| view.state == kvsim_sim::api::MemberState::Suspect)
    };
    assert_eq!([is_suspected(took - 1), is_suspected(took)], [false, true]);
    assert_eq!(measure("suspicion_time", "kill node3; advance 20s; kill node2"), None);
}

#[test]
fn only_a_node_that_is_up_dies_falsely() {
    for (script, deaths) in [
        ("kill node3; advance 20s; restart node3; advance 20s", 0.0),
        ("pause node3; advance 1s; resume node3; advance 20s", 0.0),
        ("pause node3; advance 20s", 1.0),
        ("pause node3; advance 9s; resume node3; advance 9s; pause node3; advance 9s", 2.0),
        ("removenode node3; advance 20s", 0.0),
    ] {
        assert_eq!(measure("false_deaths", script), Some(deaths), "{script}");
    }
    // The verdict on the old process may come just after the restart.
    for ms in (2_400..3_000).step_by(50) {
        let script = format!("kill node3; advance {ms}ms; restart node3; advance 5s");
        assert_eq!(measure("false_deaths", &script), Some(0.0), "{script}");
    }
}

#[test]
fn failover_lasts_until_a_node_takes_over() {
    let leader = after("clock").0.inspect().leader().leader.unwrap();
    for fault in ["kill", "pause", "partition"] {
        let after_fault = |us: u64| format!("{fault} {leader}; advance {us}us");
        let took = measure("failover_time", &after_fault(20_000_000)).unwrap() as u64;
        let has_successor = |us| {
            let report = after(&after_fault(us)).0.inspect().leader();
            report.is_ready && report.leader.is_some_and(|name| name != leader)
        };
        assert_eq!([has_successor(took - 1), has_successor(took)], [false, true], "{fault}");
    }

    let follower = if leader == "node1" { "node2" } else { "node1" };
    let harmless = format!("pause {leader}; resume {leader}; kill {follower}; advance 20s");
    assert_eq!(measure("failover_time", &harmless), None);
}

#[test]
fn change_time_is_that_of_the_last_change() {
    let (replies, _) =
        json("fill 99; addnode node4; removenode node1; sweep hedge 10ms --seeds 1", &[]);
    assert_eq!(replies[3]["runs"][0]["change_time_virtual_us"], replies[2]["virtual_us"]);
    assert_eq!(measure("change_time", "fill 10; repair"), None);
}

#[test]
fn help_lists_every_measure() {
    let help = text(&run("help measures", &[]).stdout);
    let (replies, _) = json("help measures", &[]);
    let (_, for_goals) = help.split_once("For the goals of lessons").unwrap();
    assert!(for_goals.contains("  faults ") && !for_goals.contains("  lost_writes "), "{help}");
    for (index, measure) in MEASURES.iter().enumerate() {
        assert!(help.contains(&format!("  {} ", measure.name)), "{help}");
        assert_eq!(replies[0]["measures"][index]["sentence"], measure.sentence);
    }
}

#[test]
fn coordinator_sees_the_gain_of_hedging() {
    let p99s = |hedge| {
        let script = format!(
            "fill 100; config hedge {hedge}; latency mix:99%const:1+1%const:100; \
             clients --rate 2000 --mix 100/0; advance 2s"
        );
        let (cluster, _) = after(&script);
        let reading = Reading::of_whole_run(&cluster);
        ["coordinator_p99", "p99"].map(|name| find(name).unwrap().value(&reading).unwrap() / 1e3)
    };
    let ([unhedged, _], [hedged, at_client]) = (p99s("off"), p99s("5ms"));
    assert!(unhedged > 40.0 && hedged < 10.0 && at_client > 100.0, "{unhedged} {hedged}");
}

#[test]
fn coordinator_counts_both_halves_of_a_read_modify_write() {
    let script = "latency const:10; clients --workload counter --rate 5 --consistency all --for 2s";
    let [at_coordinator, at_client] = ["coordinator_p99", "p99"].map(|it| measure(it, script));
    let own_messages = at_client.unwrap() - at_coordinator.unwrap();
    assert!((39e3..41e3).contains(&own_messages), "{at_coordinator:?} {at_client:?}");
}

#[test]
fn messages_are_those_of_the_clients_requests() {
    // The coordinator is a replica, and sends a write to the two others, which both reply.
    assert_eq!(measure("messages_per_request", "put a 1; put b 2; advance 1s"), Some(4.0));
    // Neither the preload, the warm-up nor the user's requests count.
    for (flags, expected) in [("--mix 0/100", 4.0), ("--mix 100/0 --consistency all", 4.0)] {
        let script = format!("clients {flags} --keys 9 --warmup 1s --for 3s; advance 2s; fill 900");
        let messages = measure("messages_per_request", &script).unwrap();
        assert!((messages - expected).abs() < 0.03, "{flags}: {messages}");
    }
}

#[test]
fn bytes_written_include_compaction_and_outlast_a_restart() {
    let written = |script: &str| measure("bytes_written", script).unwrap();
    let (idle, filled) = (written("clock"), written("fill 100"));
    assert!(filled > idle + 3.0 * 100.0 * "key1value1".len() as f64);
    assert!(written("fill 100; kill all") >= filled);
    assert_eq!(written("clients --mix 100/0 --for 1s"), idle, "`writes` has no preload either");

    // With few keys, compaction finds almost nothing to copy.
    let [few, many] = [10, 1_000].map(|keys| {
        written(&format!(
            "clients --rate 500 --mix 0/100 --keys {keys} --value-size 10KB --for 10s"
        ))
    });
    assert!(many > 1.1 * few, "{few} {many}");
}
