//! `clients` and `benchmark` on a store that refuses their requests.

use serde_json::json;

use super::connect::Server;
use super::{PATIENT, Run};
use crate::cli::{kvsim, text};

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn load_fails_if_every_request_is_denied() {
    let server = Server::start("redis", "redis-server --port PORT --user default on nopass '~*' +@all -@string");
    let clients = "clients 2 --workload ycsb-load --keys 2";
    // The report comes with the end of the session, inside a command, or behind one.
    for script in [clients, &format!("{clients}; check"), &format!("{clients}; advance 1s"), "benchmark 2"] {
        let arguments = ["--connect", &server.url, "--timeout", PATIENT, "-c", script];
        let output = kvsim(server.folder.path()).args(arguments).output().unwrap();
        let printed = text(&[output.stdout, output.stderr].concat());
        assert_eq!(output.status.code(), Some(1), "{script}: {printed}");
        assert!(printed.contains("no request succeeded") && printed.contains("NOPERM"), "{script}: {printed}");
    }
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn benchmark_names_the_error_of_some_requests() {
    let server = Server::start("redis", "redis-server --port PORT --user default on nopass '~*' +@all -get");
    let run = server.run("benchmark 8");
    let error = &run.last("benchmark")["frequent_error"];
    assert_eq!([&error["code"], &error["count"]], [&json!("KV-E122"), &json!(8)], "{error}");
}

#[test]
fn simulated_clients_fail_if_every_request_does() {
    let script = |level| format!("kill node2; kill node3; clients 2 --for 10ms --consistency {level}; advance 3s");
    for (level, code) in [("one", 0), ("all", 1)] {
        let output = kvsim(&std::env::temp_dir()).args(["-c", &script(level)]).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{output:?}");
    }
    let run = Run::with(&[], &script("all"));
    let report = run.last("clients");
    assert_eq!([&report["ok"], &report["frequent_error"]["count"]], [&json!(false), &report["total"]["failures"]]);
}
