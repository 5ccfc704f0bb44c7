//! The suite on etcd and Valkey.

#![cfg(unix)]

use kvsim::internals::real::{EngineCluster, EngineKind, EngineSettings};

use super::*;

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn etcd_conforms() {
    let mut cluster = start(EngineKind::Etcd);
    assert_serves_keys(&mut cluster);
    assert_changes_keys(&mut cluster);
    assert_knows_versions(&mut cluster);
    assert_dump_keeps_ttl(&mut cluster);
    assert_json_names(&mut cluster, &["nodes", "stats", "show", "where apple", "leader"]);
    assert_offers(&mut cluster, &["consistency", "overview", "leader", "faults", "waiting", "changes"]);
}

#[test]
#[ignore = "needs Valkey: .ci/test-engines runs it"]
fn valkey_conforms() {
    let mut cluster = start(EngineKind::Valkey);
    assert_serves_keys(&mut cluster);
    assert_changes_keys(&mut cluster);
    assert_dump_keeps_ttl(&mut cluster);
    assert_json_names(&mut cluster, &["nodes", "stats", "show", "where apple"]);
    assert_offers(&mut cluster, &["consistency", "overview", "faults", "waiting", "changes"]);
}

/// Starts another store than kvsim. Its own nodes would be processes of this test's program.
fn start(kind: EngineKind) -> impl Backend {
    let settings = EngineSettings { timeout: kvsim::Time(20_000_000), ..EngineSettings::default() };
    let mut cluster = EngineCluster::start(kind, &settings).unwrap();
    assert_eq!(run(&mut cluster, "begin").unwrap_err().code(), Some(ErrorCode::Unsupported));
    cluster
}
