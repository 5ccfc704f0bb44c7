//! One suite for every backend: a map, the simulated cluster, kvsim's processes, etcd and Valkey.

#![expect(clippy::unwrap_used, reason = "a call that fails fails its test")]

mod engines;
mod map;
mod output;

use kvsim::Cluster;
use kvsim::command::render::TextStyle;
use kvsim::command::render::text::render as render_text;
use kvsim::command::split::statements;
use kvsim::command::{CommandBackend, CommandError, execute, parse};
use kvsim::simulator::{ErrorCode, RequestOptions};
use kvsim_sim::api::{KeyAction, KeyRequest};
use kvsim_sim::cluster::{Backing, ClusterConfig};

#[test]
fn map_conforms() {
    let mut map = map::MapBackend::default();
    assert_serves_keys(&mut map);
    assert_offers(&mut map, &[]);
}

#[test]
fn simulated_cluster_conforms() {
    let (mut cluster, _) =
        Cluster::open(ClusterConfig { nodes: 3, ..Default::default() }, Backing::Memory).unwrap();
    assert_serves_keys(&mut cluster);

    let all = [
        "consistency",
        "repair",
        "overview",
        "leader",
        "ring",
        "node views",
        "faults",
        "waiting",
        "simulator",
        "changes",
    ];

    assert_offers(&mut cluster, &all);
    assert_knows_versions(&mut cluster);
    assert_changes_keys(&mut cluster);
    assert_runs_transactions(&mut cluster);
    assert_increment_keeps_ttl(&mut cluster);
    assert_dump_keeps_ttl(&mut cluster);
}

#[cfg(unix)]
#[test]
fn live_nodes_conform() {
    use kvsim::engine::{EngineCluster, EngineSettings, EngineUrl};

    let mut world = crate::processes::world::World::new();
    let address = world.cluster_of(&["node1", "node2", "node3"])[0].address();
    let url = EngineUrl::parse(&format!("kvsim://{address}")).unwrap();
    let settings = EngineSettings {
        timeout: kvsim_core::types::Duration::from_secs(10),
        ..EngineSettings::default()
    };
    let mut client = EngineCluster::connect(&url, (None, None), &settings).unwrap();
    assert_serves_keys(&mut client);
    assert_json_names(&mut client, &["nodes", "stats", "show", "where apple", "leader"]);
    assert_offers(
        &mut client,
        &["consistency", "repair", "overview", "leader", "ring", "node views", "changes"],
    );
    assert_knows_versions(&mut client);
    assert_changes_keys(&mut client);
    assert_runs_transactions(&mut client);
    assert_increment_keeps_ttl(&mut client);
    assert_dump_keeps_ttl(&mut client);
}

/// Runs the prompt's data commands, and compares the start of each answer. The rest names nodes and
/// times.
fn assert_serves_keys(backend: &mut impl CommandBackend) {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("keys.tsv");
    let dump = format!("dump '{}'", file.display());
    let load = format!("load '{}'", file.display());
    let script = [
        ("get apple", "(nil)\n"),
        ("put apple red", "PUT apple = red\n"),
        ("get apple", "red\n"),
        ("put apple green", "PUT apple = green\n"),
        ("get apple", "green\n"),
        ("exists apple", "true\n"),
        ("put \"\\xff\\x00\" ''", "PUT \"\\xff\\x00\" = \"\"\n"),
        ("get \"\\xff\\x00\"", "\n"),
        ("del \"\\xff\\x00\"", "DEL \"\\xff\\x00\"\n"),
        ("mput b 2 a 1", "PUT b = 2\n"),
        ("mget a nothing b", "a = 1\nnothing (nil)\nb = 2\n"),
        ("fill 2", "Wrote 2 keys"),
        ("keys", "a\napple\nb\nkey1\nkey2\n"),
        (&dump, "Dumped 5 keys"),
        ("del apple", "DEL apple\n"),
        ("del apple", "DEL apple (it was not there)\n"),
        ("exists apple", "false\n"),
        ("count", "4 keys\n"),
        (&load, "Loaded 5 keys"),
        ("get apple", "green\n"),
    ];
    for (line, expected) in script {
        let answer = run(backend, line).unwrap_or_else(|error| panic!("{line}: {error}"));
        // A write names a replica first: `[node2] PUT apple = red`.
        let answer = match answer.split_once("] ") {
            Some((_, rest)) if answer.starts_with('[') => rest,
            _ => &answer,
        };
        assert!(answer.starts_with(expected), "{line}: {answer}");
    }

    // The invalid key comes last, and still none of the others is written.
    assert_eq!(run(backend, "mput first 1 '' 2").unwrap_err().code(), Some(ErrorCode::InvalidKey));
    assert!(run(backend, "get first").unwrap().starts_with("(nil)"));
}

/// Runs conditional writes and increments, and looks for a part of each answer or error.
fn assert_changes_keys(backend: &mut impl CommandBackend) {
    let answer =
        |backend: &mut _, line: &str| run(backend, line).unwrap_or_else(|error| error.to_string());
    let script = [
        ("put lock ann --if nobody", "KV-E139 the condition does not hold: 'lock' has no value"),
        ("put lock ann --if-absent", "PUT lock = ann\n"),
        ("put lock bob --if-absent", "KV-E139 the condition does not hold: 'lock' is 'ann'"),
        ("del lock --if bob", "KV-E139"),
        ("put lock \"\\xff\" --if ann", "PUT lock"),
        ("del lock --if \"\\xff\"", "DEL lock\n"),
        ("get lock", "(nil)"),
        ("incr n", "PUT n = 1\n"),
        ("incr n -11 --consistency one", "PUT n = -10\n"),
        ("put n ten", "PUT n = ten\n"),
        ("incr n", "KV-E137"),
    ];
    for (line, expected) in script {
        let answer = answer(backend, line);
        assert!(answer.contains(expected), "{line}: {answer}");
    }
    assert_eq!(
        answer(backend, "keys")
            .lines()
            .filter(|key| ["n", "lock"].contains(key))
            .collect::<Vec<_>>(),
        ["n"]
    );
}

/// Writes on the condition of a version, which a refusal has named.
fn assert_knows_versions(backend: &mut impl CommandBackend) {
    let answer =
        |backend: &mut _, line: &str| run(backend, line).unwrap_or_else(|error| error.to_string());
    run(backend, "put n 1").unwrap();
    // A refused condition leaves the version as it was.
    let refusal = answer(backend, "put n 0 --if-absent");
    assert_eq!(answer(backend, "put n 0 --if-absent"), refusal);
    let (version, _) = refusal.split_once("(version ").unwrap().1.split_once(')').unwrap();
    assert!(answer(backend, &format!("put n 0 --if-version {version}")).contains("PUT n = 0"));
    assert!(answer(backend, &format!("del n --if-version {version}")).contains("KV-E139"));
    run(backend, "del n").unwrap();
}

/// Interleaves two transactions, and looks for a part of each answer or error.
fn assert_runs_transactions(backend: &mut impl CommandBackend) {
    let script = [
        ("mput ann 100 bob 100", ""),
        ("begin late", ""),
        ("incr ann -1", "99"),
        ("put carol 1", ""),
        ("begin early", ""),
        ("incr ann -10", "90"),
        ("del bob", ""),
        ("put \"\\xff\" \"\\xfe\"", ""),
        ("commit early", "COMMIT"),
        ("commit late", "KV-E139"),
        ("mget ann bob carol \"\\xff\"", "ann = 90\nbob (nil)\ncarol (nil)\n\"\\xff\" = \\xfe\n"),
    ];
    for (line, expected) in script {
        let answer = run(backend, line).unwrap_or_else(|error| error.to_string());
        assert!(answer.contains(expected), "{line}: {answer}");
        assert!(answer.contains("KV-E") == expected.contains("KV-E"), "{line}: {answer}");
    }
}

/// Increments a key with a TTL by itself, and then in a transaction.
fn assert_increment_keeps_ttl(backend: &mut impl CommandBackend) {
    let get = || KeyRequest::new(b"visits", KeyAction::Get, &RequestOptions::default()).unwrap();
    run(backend, "put visits 1 --ttl 3600s").unwrap();
    let before = backend.call(get()).unwrap().into_read();
    for line in ["incr visits", "begin", "incr visits", "put other 1", "commit"] {
        run(backend, line).unwrap();
    }
    let after = backend.call(get()).unwrap().into_read();
    assert_eq!((&*after.value.unwrap(), after.expires), (&b"3"[..], Some(before.expires.unwrap())));
}

/// Overwrites a key with a TTL and one without, and loads a dump of them.
fn assert_dump_keeps_ttl(backend: &mut impl CommandBackend) {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("keys.tsv");
    let (dump, load) = (format!("dump '{}'", file.display()), format!("load '{}'", file.display()));
    for line in
        ["put lease 1 --ttl 1h", "put kept 1", &dump, "put lease 2", "put kept 2 --ttl 1h", &load]
    {
        run(backend, line).unwrap();
    }
    let mut ttl = |key: &[u8]| {
        let get = KeyRequest::new(key, KeyAction::Get, &RequestOptions::default()).unwrap();
        backend.call_batch(vec![get]).remove(0).unwrap().into_read().ttl
    };
    assert!((1..=3_600_000_000).contains(&ttl(b"lease").unwrap().as_micros()));
    assert_eq!(ttl(b"kept"), None);
}

/// Checks that a command works if the backend offers what it needs, and is refused with E147
/// otherwise.
fn assert_offers(backend: &mut impl CommandBackend, offered: &[&str]) {
    let needs = [
        ("consistency", vec!["consistency --write quorum"]),
        ("repair", vec!["repair"]),
        ("overview", vec!["where apple", "nodes", "show", "stats"]),
        ("leader", vec!["leader"]),
        ("ring", vec!["show node1", "keys node1", "ring"]),
        ("changes", vec!["incr offered", "put offered 2 --if 1"]),
        ("node views", vec!["members", "metrics"]),
        ("waiting", vec!["advance 1ms", "wait failover"]),
        (
            "simulator",
            vec![
                "step",
                "clock",
                "events",
                "log node1",
                "cache node1",
                "check",
                "config",
                "config hedge 20ms",
                "explain put explained yes",
            ],
        ),
        ("faults", vec!["pause node3", "resume node3", "partition node3", "heal", "kill node3"]),
    ];
    for (needed, lines) in needs {
        // A command that is refused has no effect. A real store may not answer after the faults.
        if needed == "faults" {
            let expected = if offered.contains(&"simulator") { "yes" } else { "(nil)" };
            assert!(run(backend, "get explained").unwrap().starts_with(expected));
        }
        let expected =
            if offered.contains(&needed) { Ok(()) } else { Err(Some(ErrorCode::Unsupported)) };
        for line in lines {
            assert_eq!(
                run(backend, line).map(drop).map_err(|error| error.code()),
                expected,
                "{line}"
            );
        }
    }
}

/// Checks that each answer has all the names of the simulated cluster's, also for each node.
#[cfg(unix)]
fn assert_json_names(backend: &mut impl CommandBackend, lines: &[&str]) {
    let (mut simulated, _) =
        Cluster::open(ClusterConfig { nodes: 3, ..Default::default() }, Backing::Memory).unwrap();
    run(&mut simulated, "wait failover").unwrap();
    for line in lines {
        let (expected, found) = (json(&mut simulated, line), json(backend, line));
        for (expected, found) in [(&expected, &found), (&expected["nodes"][0], &found["nodes"][0])]
        {
            for name in expected.as_object().into_iter().flat_map(|object| object.keys()) {
                assert!(found.get(name).is_some(), "{line} lacks {name}: {found}");
            }
        }
    }
}

/// Executes one command, and returns its JSON.
#[cfg(unix)]
fn json(backend: &mut impl CommandBackend, line: &str) -> serde_json::Value {
    let parsed = parse(statements(line.as_bytes()).unwrap().next().unwrap().unwrap()).unwrap();
    let response = execute(backend, parsed.command, &mut |_| {}).unwrap();
    serde_json::from_slice(&kvsim::command::render::json::render(parsed.spec.name, &response))
        .unwrap()
}

/// Executes one command, and returns its text.
fn run(backend: &mut impl CommandBackend, line: &str) -> Result<String, CommandError> {
    let statement = statements(line.as_bytes())?.next().unwrap()?;
    let response = execute(backend, parse(statement)?.command, &mut |_| {})?;
    Ok(String::from_utf8(render_text(&response, TextStyle::default())).unwrap())
}
