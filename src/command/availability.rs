//! Commands that only a simulated cluster has, and what to do instead on live nodes.

/// Returns what to do instead of `command` on live nodes, or `None` if it works there too.
pub fn alternative(command: &str) -> Option<&'static str> {
    Some(match command {
        "addnode" => "start one: kvsim node PORT --join HOST:PORT",
        "plan" => "a simulated cluster plans: kvsim",
        "explain" => "where KEY names its replicas, kvsim shows the messages of a simulated cluster",
        "events" => "metrics has the nodes' figures, kvsim the events of a simulated cluster",
        "check" => "repair compares live replicas, kvsim checks a simulated cluster",
        "kill" => "do it to the process: kill -9",
        "restart" => "start its process again: kvsim node PORT",
        "pause" => "do it to the process: kill -STOP",
        "resume" => "do it to the process: kill -CONT",
        "partition" | "heal" | "drop" | "duplicate" | "latency" => {
            "the network is the machine's, kvsim breaks a simulated one"
        }
        "slow" | "skew" | "disk" => "clocks and disks are the machine's, kvsim breaks simulated ones",
        "advance" | "step" | "clock" | "goto" => "these nodes run in real time: just wait",
        "back" => "kvsim can undo, live nodes cannot",
        "save" => "the address of a node shows the cluster in a browser",
        "clients" | "demo" | "lesson" => "simulated clusters have it: kvsim",
        "benchmark" => "it measures clusters of its own: kvsim benchmark",
        "compare" | "balance" | "durability" | "validate" => INSTEAD_OF_QUERY,
        _ => return None,
    })
}

/// The hint for `compare` and the other queries on a server, which they would keep busy.
pub const INSTEAD_OF_QUERY: &str = "type it in your shell, with kvsim in front";
