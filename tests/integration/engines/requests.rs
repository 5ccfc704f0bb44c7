//! The errors of `clients` and `benchmark`, and `kvsim benchmark` on a real engine.

use serde_json::json;

use super::connect::Server;
use super::{PATIENT, Run};
use crate::cli::{kvsim, text};

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn load_fails_if_every_request_is_denied() {
    let server = Server::start(
        "redis",
        "redis-server --port PORT --user default on nopass '~*' +@all -@string",
    );
    let clients = "clients 2 --workload ycsb-load --keys 2";

    // The report comes with the end of the session, inside a command, or behind one.
    for script in
        [clients, &format!("{clients}; check"), &format!("{clients}; advance 1s"), "benchmark 2"]
    {
        let arguments = ["--connect", &server.url, "--timeout", PATIENT, "-c", script];
        let output = kvsim(server.folder.path()).args(arguments).output().unwrap();
        let printed = text(&[output.stdout, output.stderr].concat());
        assert_eq!(output.status.code(), Some(1), "{script}: {printed}");
        let verdict = if script == "benchmark 2" { "no request" } else { "\n0 requests" };
        assert!(printed.contains(&format!("{verdict} succeeded")), "{script}: {printed}");
        assert!(printed.contains("NOPERM"), "{script}: {printed}");
    }
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn benchmark_names_the_error_of_some_requests() {
    let server =
        Server::start("redis", "redis-server --port PORT --user default on nopass '~*' +@all -get");
    let run = server.run("benchmark 8");
    let error = &run.last("benchmark")["frequent_error"];
    assert_eq!([&error["code"], &error["count"]], [&json!("KV-E122"), &json!(8)], "{error}");
}

#[test]
fn simulated_clients_fail_if_every_request_does() {
    let script = |level| {
        format!("kill node2; kill node3; clients 2 --for 10ms --consistency {level}; advance 3s")
    };
    for (level, code) in [("one", 0), ("all", 1)] {
        let output = kvsim(&std::env::temp_dir()).args(["-c", &script(level)]).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{output:?}");
    }
    let run = Run::with(&[], &script("all"));
    let report = run.last("clients");
    assert_eq!(
        [&report["ok"], &report["frequent_error"]["count"]],
        [&json!(false), &report["total"]["failures"]]
    );
}

#[test]
fn benchmark_command_measures_an_engine() {
    let arguments = [
        "benchmark",
        "--engine",
        "kvsim",
        "--nodes",
        "1",
        "--replicas",
        "1",
        "--ops",
        "8",
        "--timeout",
        PATIENT,
    ];

    let run = Run::from_command(kvsim(&std::env::temp_dir()).args(arguments));
    assert!(run.last("benchmark")["answer"].as_str().unwrap().starts_with("kvsim "));
    assert_eq!(run.last("benchmark")["rows"][0]["errors"], 0);
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn benchmark_command_is_a_guest() {
    let server = Server::redis();
    let run = |room| {
        let arguments = [
            "benchmark",
            "--connect",
            &server.url,
            "--ops",
            "8",
            "--timeout",
            PATIENT,
            "--room",
            room,
        ];
        Run::from_command(kvsim(server.folder.path()).args(arguments))
    };

    assert_eq!(run("1KB").codes(), ["KV-E124"]);
    assert_eq!((&run("1MB").last("benchmark")["ok"], server.count()), (&json!(true), 0));
}

#[test]
fn flags_without_an_effect_on_an_engine_are_refused() {
    for (arguments, problem) in [
        ("benchmark --engine etcd --keys 5", "`benchmark --engine` does not take `--keys`"),
        ("benchmark --engine etcd read", "does not take a WORKLOAD"),
        ("--seed 1 benchmark --engine etcd", "does not take `--seed`"),
        ("benchmark --connect etcd://a --nodes 1", "`benchmark --connect` does not take `--nodes`"),
        ("benchmark --engine etcd --format csv", "supports `--format json`"),
        ("benchmark --engine etcd,redis", "one real engine"),
        ("benchmark --room 1MB", "`--room` requires `--connect`"),
        ("--engine etcd --room 1MB", "does not take `--room`"),
    ] {
        let output = kvsim(&std::env::temp_dir()).args(arguments.split(' ')).output().unwrap();
        assert!(output.status.code() == Some(2), "{arguments}: {output:?}");
        assert!(text(&output.stderr).contains(problem), "{arguments}: {output:?}");
    }
}
