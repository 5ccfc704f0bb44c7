//! The table of measures, read from clusters that have run a script.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use kvsim::command::measures::{MEASURES, find};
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
    cluster.stop_clients();
    (cluster, last.unwrap())
}

fn measure(name: &str, script: &str) -> Option<f64> {
    find(name).unwrap().value(&after(script).0)
}

#[test]
fn measure_without_data_is_empty() {
    let (cluster, _) = after("clock");
    for measure in MEASURES {
        let value = measure.value(&cluster);
        assert_eq!(value.is_none(), measure.is_shown_by_default(), "{}", measure.name);
    }
    assert_eq!(measure("hit_rate", "clients --mix 0/100; advance 1s"), None);
    assert_eq!(measure("p99", "clients; kill node1; kill node2; advance 2s"), None);
}

#[test]
fn clients_measures_are_those_of_the_last_advance() {
    let (cluster, response) = after("clients --rate 500; advance 1s; slow node1 9x; advance 1s");
    let Response::Advanced { clients: Some(sample), .. } = response else { panic!() };
    let value = |name| find(name).unwrap().value(&cluster);
    assert_eq!(value("goodput"), Some(sample.goodput()));
    assert_eq!(value("p99"), Some(sample.p99.unwrap().as_micros() as f64));

    // Neither the time before it counts, nor the time after it.
    let outage = "kill node1; kill node2";
    let script = format!("clients --for 4s; advance 1s; {outage}");
    assert_eq!(measure("error_share", &script), Some(0.0));
    assert_eq!(measure("error_share", &format!("{script}; advance 1s; advance 1s")), Some(100.0));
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
fn earlier_advance_warms_the_cache() {
    let cold = "fill 100; kill node1; restart node1; kill node2; restart node2; kill node3; \
                restart node3; advance 5s; clients --rate 1000 --mix 100/0; advance 1s";
    assert!(measure("hit_rate", cold).unwrap() < 95.0);
    assert!(measure("hit_rate", &format!("{cold}; advance 2s; advance 1s")).unwrap() > 99.0);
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
fn help_lists_every_measure() {
    let help = text(&run("help measures", &[]).stdout);
    let (replies, _) = json("help hit_rate", &[]);
    for (index, measure) in MEASURES.iter().enumerate() {
        assert!(help.contains(&format!("  {} ", measure.name)), "{help}");
        assert_eq!(replies[0]["measures"][index]["sentence"], measure.sentence);
    }
}
