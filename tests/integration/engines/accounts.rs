//! `--connect` as a user with few rights, and with the URLs that other clients take.

use std::fs;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use super::addresses::{redis_cluster, replicated};
use super::connect::{Server, eventually};
use super::{PATIENT, Run};
use crate::cli::text;

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn redis_user_needs_no_info() {
    let (server, _replica) = replicated("");
    server.cli("ACL SETUSER app on >sesame ~* +@all -@dangerous");
    let levels = "put b 1 --consistency all; put b 1 --consistency quorum; put c 1 --consistency 2";
    let refused = server.run_as("app:sesame", "fill 3");
    assert_eq!(refused.codes(), ["KV-E124"]);
    refused.assert_advises("; grant the user `+info`; or start kvsim with `--room");
    refused.assert_advises("kvsim is blind, and the store may evict keys");
    let run_with_room = |login: &str, commands: &str| {
        let url = server.url.replace("://", &format!("://{login}@"));
        Run::with(&["--connect", &url, "--timeout", PATIENT, "--room", "1MB"], commands)
    };
    let run = run_with_room("app:sesame", &format!("put a 1 --ttl 1h; {levels}; fill 3; stats"));
    assert_eq!((run.codes(), &*server.cli("EXISTS b")), (vec!["KV-E122"; 2], "0"));
    let node = &run.last("stats")["nodes"][0];
    assert_eq!(
        [&node["role"], &node["keys"], &node["bytes"]],
        [&json!("primary"), &json!(5), &Value::Null]
    );

    server.cli("ACL SETUSER plain on nopass ~* +@read +@write");
    let run = server.run_as("plain", "dump a.tsv");
    assert_eq!([&run.last("dump")["keys"], &run.last("dump")["ttls"]], [2, 1]);

    // This user could not remove the keys of `fill`.
    server.cli("ACL SETUSER least on nopass ~* +get +set");
    let run = run_with_room("least", "get a; fill 3; stats");
    assert_eq!(
        (run.codes(), &run.last("stats")["nodes"][0]["keys"]),
        (vec!["KV-E122"], &Value::Null)
    );
    assert_eq!(server.cli("DBSIZE"), "2");
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn cluster_user_reaches_the_nodes_that_it_may_see() {
    let nodes = redis_cluster();
    let run_with = |rights: &str| {
        for node in &nodes {
            node.cli(&format!("ACL SETUSER app on >sesame ~apple ~foo {rights}"));
        }
        nodes[0].run_as("app:sesame", "put apple 1; put foo 2; count")
    };
    let hidden = run_with("+@read +@write");
    assert_eq!((hidden.codes(), &*nodes[0].cli("GET apple")), (vec!["KV-E122"; 2], "1"));
    hidden.assert_advises("+cluster|nodes");
    assert_eq!((run_with("+cluster|nodes").codes(), &*nodes[1].cli("GET foo")), (vec![], "2"));
}

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn etcd_user_needs_only_its_prefix() {
    let server = Server::etcd("etcd", "http", "--bcrypt-cost 4");
    // From `app/` to `app0`.
    enable_auth(&server, "YXBwLw==", "YXBwMA==");

    fs::write(server.folder.path().join("a.tsv"), "app/b\t2\nother\t3\n").unwrap();
    assert_eq!(server.run_as("app:sesame", "load a.tsv").codes(), ["KV-E122"]);
    assert_eq!(server.run_as("app:sesame", "load a.tsv --overwrite").codes(), ["KV-E122"]);
    let run = server.run_as("app:sesame", "put app/a 1; get app/b; stats");
    assert_eq!((run.codes(), &run.last("get")["value"]), (vec![], &json!("2")));
    assert_eq!(run.last("stats")["nodes"][0]["keys"], Value::Null);
    assert_eq!(
        [server.run("nodes").codes(), server.run_as("app:wrong", "nodes").codes()],
        [["KV-E122"]; 2]
    );
}

/// Gives etcd the users `root` and `app` with the password `sesame`. `app` may use a range of keys,
/// which is given in Base64.
pub(super) fn enable_auth(server: &Server, key: &str, range_end: &str) {
    let range = json!({ "permType": "READWRITE", "key": key, "range_end": range_end });
    server.post("auth/role/add", &json!({ "name": "app" }));
    server.post("auth/role/grant", &json!({ "name": "app", "perm": range }));
    for user in ["root", "app"] {
        server.post("auth/user/add", &json!({ "name": user, "password": "sesame" }));
        server.post("auth/user/grant", &json!({ "user": user, "role": user }));
    }
    server.post("auth/enable", &json!({}));
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn url_selects_the_database() {
    let server = Server::redis();
    let put = |database| {
        Run::with(
            &["--connect", &format!("{}/{database}", server.url)],
            &format!("put a {database}"),
        )
    };
    assert_eq!(
        [put(0).codes(), put(3).codes(), put(99).codes()],
        [vec![], vec![], vec!["KV-E401"]]
    );
    assert_eq!([server.cli("GET a"), server.cli("-n 3 GET a")], ["0", "3"]);
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn key_cleaner_gets_the_password_unseen() {
    let server = Server::redis();
    server.cli("ACL SETUSER app on >sesame ~* +@all");
    server.cli("ACL SETUSER default -del");
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvsim"));
    let url = format!("redis://app:sesame@{}/2", server.address());
    command.args(["--connect", &url, "--timeout", PATIENT, "-c", "fill 5; advance 1h"]);
    let mut session = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    let was_filled = eventually(|| server.cli("-n 2 DBSIZE") == "5");
    let processes =
        text(&Command::new("ps").args(["-A", "-ww", "-o", "args="]).output().unwrap().stdout);
    session.kill().unwrap();
    session.wait().unwrap();

    let cleaner = processes
        .lines()
        .find(|line| line.contains(server.address()) && line.contains("--remove-prefix"));
    assert!(was_filled, "{cleaner:?}");
    assert!(!cleaner.unwrap().contains("sesame"), "{cleaner:?}");
    assert!(eventually(|| server.cli("-n 2 DBSIZE") == "0"));
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn user_who_cannot_delete_leaves_no_keys() {
    let server = Server::redis();
    server.cli("ACL SETUSER app on nopass ~* +@all -del");
    assert_eq!(
        server.run_as("app", "fill 5; clients 1 --mix 100/0 --for 100ms").codes(),
        ["KV-E122"]
    );
    assert_eq!(server.cli("DBSIZE").trim(), "0");
}
