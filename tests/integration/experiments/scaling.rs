//! Joins and removals under load.

use super::{SEEDS, Session, list, number};

#[test]
#[ignore = "slow"]
fn join_under_load_fails_no_request() {
    for setting in SETTINGS {
        setting.assert_no_downtime(setting.nodes, "addnode");
    }
}

#[test]
#[ignore = "slow"]
fn removal_under_load_fails_no_request() {
    for setting in SETTINGS {
        setting.assert_no_downtime(setting.nodes + 1, "removenode");
    }
}

/// Each load is about 108 % of what three nodes can serve, and so about 81 % for four.
#[test]
#[ignore = "slow"]
fn join_ends_an_overload() {
    for seed in SEEDS {
        for (capacity, rate, mix) in [(500, 650, "50/50"), (200, 216, "0/100"), (200, 310, "90/10")]
        {
            let commands = format!(
                "clients --rate {rate} --mix {mix} --for 1000s --every 5s; advance 15s; \
                 addnode node4; advance 60s; clients stop"
            );
            let session = Session::run(seed, &format!("--capacity {capacity}"), &commands);

            // `clients stop` cuts the last interval short.
            let [_, _, before, .., after, _] = list(&session.report()["intervals"]) else {
                panic!("{}", session.report())
            };
            assert!(number(&before["failures"]) > 0.0, "{before}");
            assert!(after["failures"] == 0, "{after}");
            assert!(number(&after["p99_us"]) < 250_000.0, "{after}");
        }
    }
}

/// A cluster and its load.
struct Setting {
    /// The size of the smaller cluster: before a join, or after a removal.
    nodes: u32,
    replicas: u32,
    keys: u32,
    value_size: u32,
    mix: &'static str,
}

const SETTINGS: [Setting; 5] = [
    Setting { nodes: 3, replicas: 3, keys: 5_000, value_size: 20, mix: "50/50" },
    Setting { nodes: 4, replicas: 3, keys: 10_000, value_size: 1_000, mix: "100/0" },
    Setting { nodes: 4, replicas: 3, keys: 10_000, value_size: 1_000, mix: "95/5" },
    Setting { nodes: 4, replicas: 3, keys: 500, value_size: 20_000, mix: "95/5" },
    Setting { nodes: 6, replicas: 5, keys: 5_000, value_size: 1_000, mix: "95/5" },
];

impl Setting {
    /// Starts with `nodes` nodes and runs the command `change`, under a load that would keep the
    /// busiest node of the smaller cluster 80 % busy.
    fn assert_no_downtime(&self, nodes: u32, change: &str) {
        // Utilisation is proportional to the rate, so a light load shows where 80 % is.
        let light = self.run(1, self.nodes, "--hedge off", 50.0, "advance 80s");
        let rate = 0.8 * light.goodput() / light.utilisation();

        for seed in SEEDS {
            let commands = format!("advance 2s; {change} node{}; advance 3s", self.nodes + 1);
            let session = self.run(seed, nodes, "", rate, &commands);
            assert_eq!(session.total("failures"), 0.0);

            // Write-backs would take the spare capacity that the transfers need.
            let write_backs = number(&session.report()["write_backs"]);
            let reads = session.operation("get", "ok");
            assert!(write_backs < 0.1 * reads, "{write_backs} write-backs for {reads} reads");
        }
    }

    /// Runs commands while clients send `rate` requests per second.
    fn run(&self, seed: u64, nodes: u32, flags: &str, rate: f64, commands: &str) -> Session {
        let Setting { replicas, keys, value_size, mix, .. } = self;
        let flags = format!(
            "--nodes {nodes} --replicas {replicas} --capacity 100000 --bandwidth 2MB/s {flags}"
        );
        let data = format!("--keys {keys} --value-size {value_size}");
        let commands = format!(
            "clients 16 --workload ycsb-load {data} --for 10s; advance 10s; config capacity 500; \
             clients --rate {rate:.0} --mix {mix} {data} --for 1000s; {commands}; clients stop"
        );
        Session::run(seed, &flags, &commands)
    }
}
