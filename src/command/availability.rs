//! Hints for the commands that live nodes do not offer. The backend refuses them; this only says what to do instead.

/// Returns what to do instead of `command` on live nodes, or `None` if it works there too.
pub fn alternative(command: &str) -> Option<&'static str> {
    Some(match command {
        "addnode" => "start one: kvsim node PORT --join HOST:PORT",
        "plan" => "run kvsim in your shell to plan on a simulated cluster",
        "explain" => "use where KEY to list the replicas, or run kvsim to see simulated messages",
        "events" => "use metrics for counters, or run kvsim to see simulated events",
        "check" => "use repair to compare the replicas, or run kvsim to check a simulated cluster",
        "kill" => "kill the node's process: kill -9 PID",
        "restart" => "start its process again: kvsim node PORT",
        "pause" => "stop the node's process: kill -STOP PID",
        "resume" => "continue the node's process: kill -CONT PID",
        "partition" | "heal" | "drop" | "duplicate" | "latency" => {
            "run kvsim in your shell to inject faults into a simulated network"
        }
        "slow" | "skew" | "disk" => "run kvsim in your shell to inject faults into simulated clocks and disks",
        "advance" | "wait" | "step" | "clock" | "goto" => "these nodes run in real time: just wait",
        "back" => "run kvsim in your shell for a simulated cluster, which can undo",
        "save" => "open the address of a node in a browser to see the cluster",
        "clients" => "run kvsim --engine kvsim, which starts its own nodes",
        "demo" | "lesson" => "run kvsim in your shell to use it on a simulated cluster",
        "benchmark" => "run kvsim benchmark in your shell",
        "compare" | "balance" => "run it in your shell, with kvsim in front",
        _ => return None,
    })
}
