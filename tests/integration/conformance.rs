//! One suite for every backend: a map, the simulated cluster, kvsim's processes, etcd, Valkey and
//! Redis. A backend lists the features that it offers, and [`assert_conforms`] chooses the checks.

mod engines;
mod map;
mod output;

use kvsim::Cluster;
use kvsim::command::render::text::render as render_text;
use kvsim::command::render::{TextStyle, TimeBase, json};
use kvsim::command::split::statements;
use kvsim::command::{CommandBackend, CommandError, execute, parse};
use kvsim::simulator::{ErrorCode, ReadReport, RequestOptions};
use kvsim_sim::api::{KeyAction, KeyRequest};
use kvsim_sim::cluster::{Backing, ClusterConfig};

use self::Feature::*;

/// Something that only some backends offer.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Feature {
    /// Conditional writes and increments.
    Changes,
    Versions,
    Ttl,
    Transactions,
    Consistency,
    Repair,
    Overview,
    Leader,
    Ring,
    NodeViews,
    Waiting,
    Simulator,
    Faults,
}

/// The features of every real or simulated store.
const STORE: &[Feature] = &[Changes, Ttl, Consistency, Overview];
/// The further features of kvsim's own nodes, simulated or real.
const OWN_NODES: &[Feature] = &[Versions, Transactions, Repair, Leader, Ring, NodeViews];

#[test]
fn map_conforms() {
    assert_conforms(&mut map::MapBackend::default(), &[]);
}

#[test]
fn simulated_cluster_conforms() {
    assert_conforms(&mut simulated(), &[STORE, OWN_NODES, &[Waiting, Faults, Simulator]].concat());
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
    assert_conforms(&mut client, &[STORE, OWN_NODES].concat());
}

/// Runs each check whose features are all `offered`. A backend cannot avoid a check by omitting a
/// feature, because it must then refuse that feature's commands.
fn assert_conforms(backend: &mut dyn CommandBackend, offered: &[Feature]) {
    type Check = fn(&mut dyn CommandBackend);
    let checks: &[(&[Feature], Check)] = &[
        (&[], assert_serves_keys),
        (&[Changes], assert_changes_keys),
        (&[Versions], assert_knows_versions),
        (&[Transactions], assert_runs_transactions),
        (&[Ttl], assert_dump_keeps_ttl),
        (&[Ttl, Changes], assert_expired_key_is_absent),
        (&[Ttl, Changes], assert_writes_set_ttl),
        (&[Ttl, Changes], |backend| assert_increment_keeps_ttl(backend, &["incr visits"])),
        (&[Ttl, Transactions], |backend| {
            assert_increment_keeps_ttl(backend, &["begin", "incr visits", "put other 1", "commit"]);
        }),
        (&[Overview], |backend| {
            assert_json_names(backend, &["nodes", "stats", "show", "where apple"]);
        }),
        (&[Leader], |backend| assert_json_names(backend, &["leader"])),
    ];
    for (needed, check) in checks {
        if needed.iter().all(|feature| offered.contains(feature)) {
            check(backend);
        }
    }
    // This comes last, because it kills a node.
    assert_offers(backend, offered);
}

/// Runs the prompt's data commands, and compares the start of each answer. The rest names nodes and
/// times.
fn assert_serves_keys(backend: &mut dyn CommandBackend) {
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
        ("put key2 mine", "PUT key2 = mine\n"),
        ("fill 2", "Wrote 1 of 2 keys"),
        ("get key2", "mine\n"),
        ("fill 2 --overwrite", "Wrote 2 keys"),
        ("fill 2", "Wrote 2 keys"),
        ("put kvsim:client:1 reserved", "PUT kvsim:client:1"),
        ("keys", "a\napple\nb\nkey1\nkey2\n5 keys plus 1 client key\n"),
        ("count", "5 keys plus 1 client key\n"),
        (&dump, "Dumped 5 keys"),
        ("del kvsim:client:1", "DEL kvsim:client:1\n"),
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
fn assert_changes_keys(backend: &mut dyn CommandBackend) {
    let answer = |backend: &mut dyn CommandBackend, line: &str| {
        run(backend, line).unwrap_or_else(|error| error.to_string())
    };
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
fn assert_knows_versions(backend: &mut dyn CommandBackend) {
    let answer = |backend: &mut dyn CommandBackend, line: &str| {
        run(backend, line).unwrap_or_else(|error| error.to_string())
    };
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
fn assert_runs_transactions(backend: &mut dyn CommandBackend) {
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

/// Runs `lines`, which increment a key that has a TTL.
fn assert_increment_keeps_ttl(backend: &mut dyn CommandBackend, lines: &[&str]) {
    run(backend, "put visits 1 --ttl 1h").unwrap();
    let before = read(backend, "visits");
    for line in lines {
        run(backend, line).unwrap();
    }
    let after = read(backend, "visits");
    assert_eq!(after.value.as_deref(), Some(&b"2"[..]));
    assert_eq!(hours_left(&after), Some(1), "{lines:?}");
    // Only kvsim's nodes report the exact time.
    assert_eq!(after.expires, before.expires);
}

/// A write replaces the TTL along with the value, and a refused write changes neither.
fn assert_writes_set_ttl(backend: &mut dyn CommandBackend) {
    let script = [
        ("put timed 1 --ttl 1h --if-absent", Some(1)),
        ("put timed 2 --ttl 5h --if-absent", Some(1)),
        ("put timed 2 --if 0", Some(1)),
        ("put timed 2 --ttl 2h --if 1", Some(2)),
        ("put timed 3 --if 2", None),
        ("put timed 4 --ttl 3h", Some(3)),
        ("put timed 5", None),
        ("put timed 6 --ttl 4h", Some(4)),
        ("del timed", None),
        ("incr timed", None),
    ];
    for (line, hours) in script {
        if let Err(error) = run(backend, line) {
            assert_eq!(error.code(), Some(ErrorCode::ConditionFailed), "{line}: {error}");
        }
        assert_eq!(hours_left(&read(backend, "timed")), hours, "{line}");
    }
}

/// Lets a key expire, and checks that neither a listing nor an increment sees its value.
fn assert_expired_key_is_absent(backend: &mut dyn CommandBackend) {
    run(backend, "put brief 41 --ttl 1ms").unwrap();
    let has_expired = (0..600).any(|_| {
        // etcd rounds a TTL up to seconds. On a backend that cannot wait, the gets take long
        // enough.
        let _ = run(backend, "advance 100ms");
        read(backend, "brief").value.is_none()
    });
    assert!(has_expired);
    assert!(!run(backend, "keys").unwrap().contains("brief"));
    assert!(run(backend, "incr brief").unwrap().contains("PUT brief = 1\n"));
    assert_eq!(read(backend, "brief").ttl, None);
}

/// Overwrites a key with a TTL and one without, and loads a dump of them.
fn assert_dump_keeps_ttl(backend: &mut dyn CommandBackend) {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("keys.tsv");
    let (dump, load) =
        (format!("dump '{}'", file.display()), format!("load '{}' --overwrite", file.display()));
    let lease = r#"put lease "\xff\r\n" --ttl 10h"#;
    for line in [lease, "put kept 1", &dump, "put lease 2", "put kept 2 --ttl 1h", &load] {
        run(backend, line).unwrap();
    }
    let lease = read(backend, "lease");
    assert_eq!((lease.value.as_deref(), hours_left(&lease)), (Some(&b"\xff\r\n"[..]), Some(10)));
    assert_eq!(read(backend, "kept").ttl, None);
}

/// Reads a key in a batch, because every store then reports the TTL.
fn read(backend: &mut dyn CommandBackend, key: &str) -> ReadReport {
    let get = KeyRequest::new(key.as_bytes(), KeyAction::Get, &RequestOptions::default()).unwrap();
    backend.call_batch(vec![get]).remove(0).unwrap().into_read()
}

/// Returns the TTL of a value, rounded to hours.
fn hours_left(read: &ReadReport) -> Option<u64> {
    Some((read.ttl?.as_secs() + 1_800) / 3_600)
}

/// Checks that a command works if the backend offers what it needs, and is refused with E147
/// otherwise.
fn assert_offers(backend: &mut dyn CommandBackend, offered: &[Feature]) {
    let needs = [
        (Consistency, vec!["consistency --write quorum"]),
        (Repair, vec!["repair"]),
        (Overview, vec!["where apple", "nodes", "show", "stats"]),
        (Leader, vec!["leader"]),
        (Ring, vec!["show node1", "keys node1", "ring"]),
        (Changes, vec!["incr offered", "put offered 2 --if 1"]),
        (Versions, vec!["del offered --if-version 1.0.0"]),
        (Ttl, vec!["put offered 3 --ttl 1h"]),
        (Transactions, vec!["begin", "commit"]),
        (NodeViews, vec!["members", "metrics"]),
        (Waiting, vec!["advance 1ms", "wait failover"]),
        (
            Simulator,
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
        (Faults, vec!["pause node3", "resume node3", "partition node3", "heal", "kill node3"]),
    ];
    for (needed, lines) in needs {
        // A command that is refused has no effect. A real store may not answer after the faults.
        if needed == Faults {
            let expected = if offered.contains(&Simulator) { "yes" } else { "(nil)" };
            assert!(run(backend, "get explained").unwrap().starts_with(expected));
        }
        let expected =
            if offered.contains(&needed) { Ok(()) } else { Err(Some(ErrorCode::Unsupported)) };
        for line in lines {
            let result = match run(backend, line).map_err(|error| error.code()) {
                // A condition that fails was supported too.
                Ok(_) | Err(Some(ErrorCode::ConditionFailed)) => Ok(()),
                // Without such a node, `keys node1` is taken for a prefix that lacks its `*`.
                Err(Some(ErrorCode::UnknownNode)) if backend.node_names().is_empty() => continue,
                Err(code) => Err(code),
            };
            assert_eq!(result, expected, "{line}");
        }
    }
}

/// Checks that each answer has all the names of the simulated cluster's, also for each node.
fn assert_json_names(backend: &mut dyn CommandBackend, lines: &[&str]) {
    let mut simulated = simulated();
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

fn simulated() -> Cluster {
    Cluster::open(ClusterConfig { nodes: 3, ..Default::default() }, Backing::Memory).unwrap().0
}

/// Executes one command, and returns its JSON.
fn json(backend: &mut dyn CommandBackend, line: &str) -> serde_json::Value {
    let parsed = parse(statements(line.as_bytes()).unwrap().next().unwrap().unwrap()).unwrap();
    let response = execute(backend, parsed.command, &mut |_| {}).unwrap();
    serde_json::from_slice(&json::render(parsed.spec.name, &response, TimeBase::Virtual)).unwrap()
}

/// Executes one command, and returns its text.
fn run(backend: &mut dyn CommandBackend, line: &str) -> Result<String, CommandError> {
    let statement = statements(line.as_bytes())?.next().unwrap()?;
    let response = execute(backend, parse(statement)?.command, &mut |_| {})?;
    Ok(String::from_utf8(render_text(&response, TextStyle::default())).unwrap())
}
