//! The suite on the engines that kvsim starts.

#![cfg(unix)]

use std::collections::BTreeSet;

use kvsim::engine::{EngineCluster, EngineKind, EngineSettings};

use serde_json::Value;

use super::*;
use crate::cli::{kvsim, objects};

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn etcd_conforms() {
    assert_engine_conforms(EngineKind::Etcd, &[Versions, Leader]);
}

#[test]
#[ignore = "needs Valkey: .ci/test-engines runs it"]
fn valkey_conforms() {
    assert_engine_conforms(EngineKind::Valkey, &[]);
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn redis_conforms() {
    assert_engine_conforms(EngineKind::Redis, &[]);
}

#[test]
#[ignore = "slow"]
fn kvsim_is_administered_as_the_simulator() {
    // A change is counted only if one leader runs all of it. On a busy machine the leader may
    // change, so there are up to three runs.
    let is_counted = |(simulated, real): &(Value, Value)| {
        simulated["tokens"].is_null() || !real["tokens"].is_null()
    };
    let answers = (0..3)
        .map(|_| assert_administration_names("kvsim"))
        .find(|answers| answers.iter().all(is_counted))
        .expect("some run counts its changes");

    for (simulated, real) in answers {
        // The ring is the same, so the same name must have the same value.
        for name in [
            "tokens",
            "moved_keys",
            "minimum",
            "copied",
            "copies",
            "fair_share",
            "between_others",
            "lost",
        ] {
            assert_eq!(real[name], simulated[name], "{name}: {real}");
        }
    }
}

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn etcd_is_administered_as_the_simulator() {
    assert_administration_names("etcd");
}

#[test]
#[ignore = "needs Valkey: .ci/test-engines runs it"]
fn valkey_is_administered_as_the_simulator() {
    assert_administration_names("valkey");
}

/// Checks that changes and faults have the simulated cluster's JSON names, and no others for the
/// same facts. Returns each answer of the simulated cluster with the engine's.
fn assert_administration_names(engine: &str) -> Vec<(Value, Value)> {
    let commands = "fill 20; addnode n9; removenode n9; pause node3; resume node3; advance 1ms; \
                    kill node3; restart node3";
    let answers = |engine| {
        let flags = ["--engine", engine, "--timeout", "20s", "--format", "json", "-c", commands];
        let output = kvsim(&std::env::temp_dir()).args(flags).output().unwrap();
        let answers = objects(&output.stdout);
        assert!(output.status.success(), "{output:?}");
        assert!(answers.len() == commands.split(';').count(), "{output:?}");
        answers
    };
    let pairs: Vec<_> = answers("sim").into_iter().zip(answers(engine)).collect();

    for (simulated, real) in &pairs {
        let own_facts: &[&str] = match real["command"].as_str().unwrap() {
            "addnode" | "removenode" if engine != "kvsim" => &["keys", "on_ring", "replicas"],
            "restart" => &["answers"],
            _ => &[],
        };
        // Each has its own clock, and `answer` is the first line of the text.
        let names = |answer: &Value| {
            let names = answer.as_object().unwrap().keys().cloned();
            names
                .filter(|name| !["virtual_us", "took_us", "answer"].contains(&&**name))
                .collect::<BTreeSet<_>>()
        };
        let mut expected = names(simulated);
        expected.extend(own_facts.iter().map(|name| name.to_string()));
        assert_eq!(names(real), expected, "{real}");
        assert!(real.get("virtual_us").is_none(), "{real}");
    }
    pairs
}

/// Starts another store than kvsim, and runs the suite on it. kvsim's own nodes would be processes
/// of this test's program.
fn assert_engine_conforms(kind: EngineKind, own_features: &[Feature]) {
    let settings = EngineSettings {
        timeout: kvsim_core::types::Duration::from_secs(20),
        ..EngineSettings::default()
    };
    let mut cluster = EngineCluster::start(kind, &settings).unwrap();
    assert_conforms(&mut cluster, &[STORE, &[Waiting, Faults], own_features].concat());
}
