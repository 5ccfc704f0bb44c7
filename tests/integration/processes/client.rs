//! `kvsim client` against real node processes: routing, unreachable nodes, and JSON output.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, UdpSocket};
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Output, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use expectrl::{Eof, Expect, Session};
use kvsim_core::types::rng::Rng;
use serde_json::Value as Json;

use crate::cities::cities;
use crate::cli::{self, bank};
use crate::processes::world::{self, Node, World, wait_until};

/// `--peers` of these nodes.
pub(super) fn peers(nodes: &[Node]) -> String {
    nodes.iter().map(|node| node.address()).collect::<Vec<_>>().join(",")
}

/// A client of these nodes, with patience: a machine with much else to do is slow.
pub(super) fn client(nodes: &[Node], flags: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvsim"));
    command.args(["client", "--peers", &peers(nodes)]).args(flags);
    if !flags.contains(&"--timeout") {
        command.args(["--timeout", "10s"]);
    }
    command.current_dir(std::env::temp_dir()).env_remove("KVSIM_DATA_DIR");
    world::with_dead_proxy(&mut command);
    command
}

pub(super) fn run(nodes: &[Node], commands: &str, flags: &[&str]) -> Output {
    client(nodes, flags).args(["-c", commands]).output().expect("the program")
}

/// Its objects on standard output.
pub(super) fn json(nodes: &[Node], commands: &str, flags: &[&str]) -> Vec<Json> {
    cli::objects(&run(nodes, commands, &[flags, &["--format", "json"]].concat()).stdout)
}

/// The key's primary.
fn primary(nodes: &[Node], key: &str, flags: &[&str]) -> String {
    json(nodes, &format!("where {key}"), flags)[0]["replicas"][0]
        .as_str()
        .expect("a node")
        .to_owned()
}

/// A client that goes on: a line in, an object out.
pub(super) struct Talk {
    child: Child,
    input: Option<ChildStdin>,
    /// Its answers, without the errors.
    output: Receiver<String>,
    errors: JoinHandle<String>,
    asides: JoinHandle<String>,
}

impl Talk {
    pub(super) fn start(nodes: &[Node], flags: &[&str]) -> Talk {
        let mut command = client(nodes, &[flags, &["--format", "json"]].concat());
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let mut asides = child.stderr.take().unwrap();
        let asides = thread::spawn(move || {
            let mut text = String::new();
            asides.read_to_string(&mut text).unwrap();
            text
        });
        let (sender, output) = channel();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines().map_while(Result::ok);
        let errors = thread::spawn(move || {
            let mut errors = String::new();
            for line in lines {
                if cli::parsed(&line)["message"].is_string() {
                    errors += &format!("{line}\n");
                } else {
                    // The test may have ended.
                    drop(sender.send(line));
                }
            }
            errors
        });
        Talk { input: child.stdin.take(), child, output, errors, asides }
    }

    pub(super) fn send(&mut self, line: &str) {
        writeln!(self.input.as_ref().unwrap(), "{line}").unwrap();
    }

    pub(super) fn ask(&mut self, line: &str) -> Json {
        self.send(line);
        let answer = self.output.recv_timeout(world::PATIENCE);
        cli::parsed(&answer.unwrap_or_else(|_| panic!("`{line}` has failed")))
    }

    /// Its errors and notes, and its exit code.
    pub(super) fn end(mut self) -> (String, Option<i32>) {
        drop(self.input.take());
        let status = self.child.wait().unwrap();
        (self.errors.join().unwrap() + &self.asides.join().unwrap(), status.code())
    }
}

#[test]
fn dump_and_writes_leave_live_caches() {
    let mut world = World::new();
    let nodes = world.cluster(1);
    let output = run(&nodes, "mput a 1 b 2 c 3; dump -; del b; put c 4 --if 3; get a", &[]);
    assert!(output.status.success(), "{output:?}");
    let stats = json(&nodes, "stats", &[]);
    let node = &stats[0]["nodes"][0];
    assert_eq!([&node["cache_hits"], &node["cache_misses"]], [0, 1], "{stats:?}");
}

#[test]
fn live_metrics_include_latencies() {
    let mut world = World::new();
    let nodes = world.cluster(1);
    let answers = json(&nodes, "put a x; put b x; incr a; get a; metrics", &[]);
    let latencies = &answers[4]["nodes"][0]["latencies"];
    assert_eq!([&latencies[0]["name"], &latencies[1]["name"]], ["put", "get"]);
    assert_eq!([&latencies[0]["ok"], &latencies[0]["failed"], &latencies[1]["ok"]], [2, 1, 1]);
    assert!(latencies[0]["p50_us"].as_u64().unwrap() > 0, "{latencies}");

    let text = cli::text(&run(&nodes, "metrics", &[]).stdout);
    assert!(text.contains(" p99 "), "{text}");
    assert!(text.contains(" put "), "{text}");
    let (_, page) = world::Client::new().ask(nodes[0], "GET", "/metrics", b"").unwrap();
    assert!(page.contains(r#"operation_duration_seconds{op="put",quantile="0.99"} "#), "{page}");
}

#[test]
fn live_replicas_share_reads_at_one() {
    let mut world = World::new();
    let nodes = world.cluster(3);
    let commands = "put a 1 --consistency all; get a; get a; get a; stats";
    let results = json(&nodes, commands, &["--read", "one"]);
    for node in results[4]["nodes"].as_array().unwrap() {
        assert_eq!([&node["cache_hits"], &node["cache_misses"]], [0, 1], "{results:?}");
    }
}

#[test]
fn failed_step_spoils_live_transaction() {
    let mut world = World::new();
    let nodes = world.cluster(1);
    for (step, code) in
        [("incr word", "KV-E137"), ("icnr b", "KV-E401"), ("count", "KV-E401"), ("keys", "KV-E401")]
    {
        let output = run(
            &nodes,
            &format!("put word x; begin; put a 1; {step}; commit; exists a"),
            &["--format", "json"],
        );
        let (_, errors) = cli::answers_and_errors(&output);
        assert!(bank::is_spoiled_commit(errors.last().unwrap(), code), "{errors:?}");
        assert_eq!(world::get(nodes[0], "a"), None);
    }

    // A command that live nodes do not offer is no step.
    json(&nodes, "begin; put a 1; advance 1s; nodes; commit", &[]);
    assert_eq!(world::get(nodes[0], "a").as_deref(), Some("1"));
}

/// Two clerks ignore every error, while two of three nodes die or hang between their steps.
#[test]
#[ignore = "slow"]
fn careless_bank_keeps_its_sum_on_live_nodes() {
    let mut world = World::new();
    let nodes = world.cluster(3);
    assert!(run(&nodes, bank::OPENING, &[]).status.success());
    let rng = &mut Rng::from_seed(1);
    let mut clerks = [(); 2].map(|()| Talk::start(&nodes, &["--timeout", "500ms"]));
    let mut commits = 0;
    // Errors are kept apart, so only an answer shows that a clerk has got this far.
    let mut wait_for = |clerk: &mut Talk| {
        clerk.send("timing off");
        let answers = clerk.output.iter().map(|line| cli::parsed(&line));
        let before = answers.take_while(|answer| answer["command"] != "timing");
        commits += before.filter(|answer| answer["command"] == "commit").count();
    };

    for round in 0..6 {
        for clerk in &mut clerks {
            (0..8).flat_map(|_| bank::transfer(rng)).for_each(|line| clerk.send(&line));
        }
        clerks.iter_mut().for_each(&mut wait_for);

        // The first clerk is between its two steps, and the second is anywhere in its transfers.
        clerks[0].send("begin; incr account0 -5");
        wait_for(&mut clerks[0]);
        (0..2).flat_map(|_| bank::transfer(rng)).for_each(|line| clerks[1].send(&line));
        let struck = [nodes[round % 3], nodes[(round + 1) % 3]];
        let is_killed = round % 2 == 0;
        struck.iter().for_each(|node| {
            if is_killed { world.kill(*node) } else { world.signal(*node, "STOP") }
        });
        clerks[0].send("incr account1 5");
        wait_for(&mut clerks[0]);
        struck.iter().for_each(|node| {
            if is_killed { world.restart(*node) } else { world.signal(*node, "CONT") }
        });
        clerks[0].send("commit");
        clerks.iter_mut().for_each(&mut wait_for);
    }

    let errors = clerks.map(|clerk| cli::objects(clerk.end().0.as_bytes())).concat();
    // A commit with an unknown outcome may still take effect, so the audit is a transaction too.
    let audit = world.until("an audit commits", || {
        let answers = json(&nodes, &format!("begin; {}; commit", bank::AUDIT), &[]);
        if answers.len() == 3 { Some(answers[1].clone()) } else { None }
    });
    assert_eq!(bank::sum(&audit), bank::TOTAL);
    let is_spoiled_by_fault = |error| {
        ["KV-E145", "KV-E201", "KV-E202"].iter().any(|it| bank::is_spoiled_commit(error, it))
    };
    assert!(commits > 0, "{commits} commits: {errors:?}");
    assert!(errors.iter().any(is_spoiled_by_fault), "{commits} commits: {errors:?}");
}

#[test]
fn requests_are_routed_to_primary() {
    let mut world = World::new();
    let nodes = world.cluster(3);
    let node = primary(&nodes, "username", &[]);
    let mut piped = client(&nodes, &[])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let lines =
        b"SET username Alice\nGET username; GET k\nget username -q\n# nothing\nDEL username\nEXIT\n\
          put never 1\n";
    piped.stdin.take().unwrap().write_all(lines).unwrap();

    let output = piped.wait_with_output().unwrap();
    let said = cli::text(&output.stdout);
    let lines: Vec<&str> = said.lines().collect();
    assert_eq!(lines[0], format!("[{node}] PUT username = Alice"));

    // A quorum is two nodes, and the third may have responded by then.
    assert!(lines[1].starts_with(&format!("Stored on {node}")), "{said}");
    assert!(lines[1].contains(" and "), "{said}");
    assert!(!said.contains("no confirmation"), "{said}");
    assert_eq!(lines[2], "Alice");
    assert!(lines[3].starts_with(&format!("Read from {node}")), "{said}");
    assert!(lines[3].contains(" and "), "{said}");
    assert_eq!((lines[4], lines[6]), ("(nil)", "Alice"));
    assert_eq!((lines[7], lines.len()), (&*format!("[{node}] DEL username"), 9));

    let opening = cli::text(&output.stderr);
    let names: Vec<String> = nodes.iter().map(|node| node.port.to_string()).collect();
    assert!(
        opening.starts_with(&format!(
            "Connected to 3 nodes: {}, {} and {} (3 replicas, leader ",
            names[0], names[1], names[2]
        )),
        "{opening}"
    );
    assert!(opening.trim_end().lines().count() == 1, "{opening}");
    assert_eq!(output.status.code(), Some(0));

    // Any one of them leads to the others.
    assert_eq!(primary(&nodes[2..], "username", &[]), node);
}

/// The time is `took_us` by the wall clock, not `virtual_us`.
#[test]
fn json_matches_prompt_fields() {
    let mut world = World::new();
    let nodes = world.cluster(3);
    let node = primary(&nodes, "apple", &[]);
    let commands = "put apple \"\\xff\"; get apple; get pear; exists apple; mput a 1 b 2; \
                    mget a nothing; count; keys";

    let answers = json(&nodes, commands, &[]);
    for answer in &answers[..3] {
        let fields = cli::fields(answer);
        for field in ["key", "node", "primary", "replicas", "acks", "needed", "version", "took_us"]
        {
            assert!(fields.contains(&field), "{field}: {answer}");
        }
        assert!(!fields.contains(&"virtual_us"), "{answer}");
    }

    assert_eq!(
        (&answers[0]["node"], &answers[0]["primary"], &answers[0]["needed"]),
        (&node.as_str().into(), &node.as_str().into(), &2.into())
    );
    assert_eq!(
        (&answers[1]["value_base64"], &answers[1]["version"]),
        (&"/w==".into(), &answers[0]["version"])
    );
    assert!(answers[1]["acks"].as_array().unwrap().len() >= 2, "{}", answers[1]);
    assert_eq!((&answers[2]["ok"], &answers[2]["value"]), (&true.into(), &Json::Null));
    assert_eq!(answers[3]["exists"], true);
    assert_eq!(
        (&answers[4]["results"][1]["value"], &answers[5]["results"][1]["value"]),
        (&"2".into(), &Json::Null)
    );
    assert_eq!(
        (&answers[6]["count"], &answers[7]["keys"]),
        (&3.into(), &serde_json::json!(["a", "apple", "b"]))
    );
}

#[test]
fn simulator_only_commands_suggest_alternatives() {
    let mut world = World::new();
    let nodes = world.cluster(1);
    let output = run(
        &nodes,
        "addnode x; kill 1; explain get a; clear --data; help kill; help; put a 1",
        &[],
    );

    let said = cli::text(&output.stderr);
    assert!(said.contains("KV-E147"), "{said}");
    assert!(said.contains("kvsim node PORT --join HOST:PORT"), "{said}");
    assert!(said.contains("kill -9"), "{said}");
    assert!(said.contains("KV-E401"), "{said}");

    let answers = cli::text(&output.stdout);
    let instead = "needs a simulated cluster.\nhint: kill the node's process with `kill -9 PID`";
    assert!(answers.contains(instead), "{answers}");
    assert!(answers.contains("Simulated only: addnode, benchmark, clients, kill, "), "{answers}");
    assert!(cli::text(&output.stdout).contains("] PUT a = "));
    assert_eq!(output.status.code(), Some(1));

    let output = run(&nodes, "frobnicate; put a 1", &["--bail", "--format", "json"]);
    let objects = cli::objects(&output.stdout);
    assert_eq!((objects.len(), output.status.code()), (1, Some(1)));
    assert_eq!(objects[0]["code"], "KV-E401");

    let refusal = cli::text(&run(&nodes, "partition node1", &[]).stderr);
    assert!(refusal.contains("`kvsim --engine kvsim`"), "{refusal}");
}

/// The rules for guests do not apply: `fill` has no prefix, `load` overwrites, and `clear` works.
#[test]
fn url_connects_as_the_client_does() {
    let mut world = World::new();
    let nodes = world.cluster(2);
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("in.tsv"), "key1\tnew\n").unwrap();
    let url = format!("kvsim://{}", peers(&nodes));
    let connect = |flags: &[&str]| {
        cli::kvsim(folder.path()).args(["--connect", &url]).args(flags).output().unwrap()
    };

    let commands = "fill 2; load in.tsv --overwrite; get key1; keys; clear --data --yes";
    let output = connect(&["--timeout", "10s", "--format", "json", "-c", commands]);
    assert!(output.status.success(), "{output:?}");
    assert!(cli::text(&output.stderr).starts_with("Connected to 2 nodes: "), "{output:?}");
    let answers = cli::objects(&output.stdout);
    assert_eq!(
        (&answers[2]["value"], &answers[3]["keys"]),
        (&"new".into(), &serde_json::json!(["key1", "key2"]))
    );
    assert_eq!(answers[4]["cleared"], 2);
    for flags in [&["--room", "1MB"][..], &["--save", "h.edn"], &["benchmark"]] {
        assert_eq!(connect(flags).status.code(), Some(2), "{flags:?}");
    }
}

#[test]
fn wrong_arguments_are_refused() {
    let refused: &[&[&str]] = &[
        &["--peers", "8081"],
        &["--peers", "127.0.0.1:1,localhost:1"],
        &["--vnodes", "8"],
        &["--data-dir", "x"],
        &["--format", "csv"],
    ];
    for flags in refused {
        let output =
            Command::new(env!("CARGO_BIN_EXE_kvsim")).arg("client").args(*flags).output().unwrap();
        assert_eq!(output.status.code(), Some(2), "{flags:?}: {}", cli::text(&output.stderr));
    }
}

#[test]
#[ignore = "slow"]
fn error_lists_unreachable_peers() {
    let nobody = [Node::new(), Node::new()];
    let output = run(&nobody, "get a", &[]);
    let said = cli::text(&output.stderr);
    assert!(said.starts_with("error[KV-E145]: "), "{said}");
    assert!(nobody.iter().all(|node| said.contains(&node.address())), "{said}");
    assert_eq!((output.status.code(), output.stdout.len()), (Some(1), 0));
    let output = run(&nobody, "get a", &["--format", "json"]);
    assert_eq!(cli::objects(&output.stdout)[0]["code"], "KV-E145");
}

#[test]
fn client_fails_over_from_killed_primary() {
    let mut world = World::new();
    let nodes = world.cluster(3);
    let node = primary(&nodes, "username", &[]);
    let victim = *nodes.iter().find(|known| known.port.to_string() == node).unwrap();
    let mut talk = Talk::start(&nodes, &[]);
    assert_eq!(talk.ask("put username Alice")["node"], *node);

    world.kill(victim);
    for value in ["Bob", "Carol"] {
        let put = talk.ask(&format!("put username {value}"));
        assert!(put["ok"] == true, "{put}");
        assert!(put["node"] != *node, "{put}");
        assert!(put["primary"] == *node, "{put}");
        assert_eq!(talk.ask("get username")["value"], value);
    }

    let listed = talk.ask("nodes");
    let down: Vec<&Json> =
        listed["nodes"].as_array().unwrap().iter().filter(|node| node["state"] == "down").collect();
    assert!(down.len() == 1, "{listed}");
    assert!(down[0]["id"] == *node, "{listed}");
    assert_eq!(talk.ask("count")["count"], 1);

    world.restart(victim);
    wait_until("it is asked again", || talk.ask("get username")["node"] == *node);
    let (said, code) = talk.end();
    let named = format!("note: node {node} at {} did not respond, so node ", victim.address());
    assert_eq!((said.matches(&named).count(), code), (1, Some(0)), "{said}");
}

#[test]
fn client_discovers_new_node() {
    let mut world = World::new();
    let nodes = world.cluster(2);
    let mut talk = Talk::start(&nodes[..1], &[]);
    assert_eq!(talk.ask("put a 1")["ok"], true);
    let third = world.join(nodes[0]);
    world.await_members(nodes[0], 3);
    let keys = (0..).map(|number| format!("key{number}"));
    let owned =
        keys.take(100).find(|key| primary(&nodes, key, &[]) == third.port.to_string()).unwrap();
    wait_until("the newcomer is asked", || {
        talk.ask(&format!("put {owned} 1"))["node"] == *third.port.to_string()
    });
    assert_eq!(talk.end().1, Some(0));
}

/// The client refreshes its ring only once a second, so it usually lists with the old one.
#[test]
fn dump_after_join_is_complete() {
    let (mut world, first) = (World::new(), Node::new());
    world.found(first, &["--replicas", "1"]);
    let folder = tempfile::tempdir().unwrap();
    let mut talk = Talk::start(&[first], &["--trust"]);
    assert_eq!(talk.ask("fill 40")["ok"], true);

    for members in 2..=4 {
        talk.ask("get key1");
        world.join(first);
        world.await_members(first, members);
        let file = folder.path().join(format!("{members}.tsv"));
        assert_eq!(talk.ask(&format!("dump '{}'", file.display()))["keys"], 40);
    }
}

#[test]
#[ignore = "slow"]
fn cities_survive_joins_and_a_killed_node() {
    let mut world = World::new();
    let mut nodes = world.undecided(3);
    let folder = tempfile::tempdir().unwrap();
    let (input, output) = (folder.path().join("in.tsv"), folder.path().join("out.tsv"));
    let cities: String = cities().iter().map(|(key, value)| format!("{key}\t{value}\n")).collect();
    std::fs::write(&input, &cities).unwrap();
    let loaded = run(&nodes, &format!("load '{}'", input.display()), &[]);
    assert!(loaded.status.success(), "{loaded:?}");

    // One node joins through the client, and one through `--join`.
    nodes.extend(world.undecided(1));
    assert_eq!(json(&nodes, "nodes", &[])[0]["nodes"].as_array().unwrap().len(), 4);
    let fifth = world.join(nodes[0]);
    world.await_members(fifth, 5);

    world.kill(nodes[0]);
    let dumped = run(&[fifth], &format!("dump '{}'", output.display()), &[]);
    assert!(dumped.status.success(), "{dumped:?}");
    let dump = std::fs::read_to_string(&output).unwrap();
    assert_eq!(dump.lines().collect::<BTreeSet<_>>(), cities.lines().collect());
}

#[test]
fn three_nodes_and_client_need_no_flags() {
    let commands = "kvsim node 8081 &\nkvsim node 8082 &\nkvsim node 8083 &\nkvsim client\n";
    assert!(include_str!("../../../README.md").contains(commands));
    let nodes = world::DEFAULT_PORTS.map(|port| Node { first: port, port });
    // Another run of this test may have the ports.
    let _reservation =
        world::patiently("the ports are free", || UdpSocket::bind(nodes[0].address()).ok());
    if nodes.iter().any(|node| TcpListener::bind(node.address()).is_err()) {
        crate::skipped::skipped("one of the ports 8081 to 8083 is in use");
        return;
    }

    // A busy machine may exceed the default timeouts, so start afresh until the client succeeds.
    let (_world, output) = world::patiently("the client succeeds", || {
        let mut world = World::new();
        for node in nodes {
            world.spawn(node, world.bare_command(node));
        }
        let mut client = cli::kvsim(&std::env::temp_dir());
        let output = client.arg("client").write_stdin("SET username Alice\nGET username\n").ok();
        Some((world, output.ok()?))
    });
    let answers = cli::text(&output.stdout);
    assert!(answers.starts_with("[8082] PUT username = Alice\n"), "{answers}");
    assert!(answers.contains("\nAlice\n"), "{answers}");
    let notes = cli::text(&output.stderr);
    assert!(notes.starts_with("Connected to 3 nodes: 8081, 8082 and 8083 (3 replicas"), "{notes}");
}

#[test]
#[ignore = "slow"]
fn admin_commands_work_on_live_cluster() {
    let mut world = World::new();
    let nodes = world.cluster(3);
    let names: Vec<String> = nodes.iter().map(|node| node.port.to_string()).collect();
    let folder = tempfile::tempdir().unwrap();
    let file = |name: &str| folder.path().join(name).display().to_string();
    std::fs::write(folder.path().join("in.tsv"), "a\t1\nb\t2\nc\t3\n").unwrap();

    let commands = format!("load {}; dump {}", file("in.tsv"), file("out.tsv"));
    let answers = json(&nodes, &commands, &[]);
    assert!(answers[0]["keys"] == 3, "{answers:?}");
    assert!(answers[0]["took_us"].is_u64(), "{answers:?}");
    assert!(answers[1]["keys"] == 3, "{answers:?}");
    assert_eq!(
        std::fs::read_to_string(folder.path().join("out.tsv")).unwrap(),
        "a\t1\nb\t2\nc\t3\n"
    );

    let looks =
        format!("stats; nodes; ring --tokens; metrics; members --as {0}; leader; repair", names[0]);
    let answers = json(&nodes, &looks, &[]);
    assert_eq!(answers.len(), 7, "{answers:?}");
    assert!(answers[0]["keys"] == 3, "{}", answers[0]);
    assert!(answers[0]["nodes"][2]["id"] == *names[2], "{}", answers[0]);

    let listed = &answers[1]["nodes"];
    assert!(listed[0]["state"] == "up", "{listed}");
    assert!(listed[0]["owns"].as_f64().unwrap() > 0.999, "{listed}");
    assert!(listed[0]["keys"] == 3 && listed[0]["seen_as"]["up"].is_u64(), "{listed}");
    let leaders = listed.as_array().unwrap().iter().filter(|node| node["is_leader"] == true);
    assert_eq!(leaders.count(), 1, "{listed}");
    assert_ne!(listed[0]["host_id"], listed[1]["host_id"]);
    assert_eq!(answers[2]["tokens"].as_array().unwrap().len(), 3 * 128);
    assert!(answers[3]["nodes"][0]["operations"]["ok"].is_u64(), "{}", answers[3]);
    assert_eq!(answers[4]["members"].as_array().unwrap().len(), 3, "{}", answers[4]);
    assert_eq!(answers[5]["voters"].as_array().unwrap().len(), 3, "{}", answers[5]);
    assert!(answers[6]["repaired"] == 0, "{}", answers[6]);
    assert!(answers[6]["digests"].is_u64(), "{}", answers[6]);

    let removed = &json(&nodes, &format!("removenode {}", names[2]), &[])[0];
    assert!(removed["ok"] == true, "{removed}");
    assert!(removed["nodes"][0] == *names[2], "{removed}");
    assert!(removed["tokens"] == 128, "{removed}");
    assert!(removed["took_us"].is_u64(), "{removed}");
    assert!(removed["lost_keys"] == 0, "{removed}");

    world.await_exit(nodes[2]);
    world.await_members(nodes[0], 2);
    let answers = json(&nodes[..2], "count; clear --data --yes; count; removenode nobody", &[]);
    assert_eq!(
        (&answers[0]["count"], &answers[1]["cleared"], &answers[2]["count"]),
        (&3.into(), &3.into(), &0.into())
    );
    assert_eq!(answers[3]["code"], "KV-E133");
}

#[test]
#[ignore = "slow"]
fn live_removal_output_matches_simulator() {
    let mut world = World::new();
    let nodes = world.cluster(4);
    let puts: String =
        (0..120).map(|number| format!("put k{number} v --consistency all; ")).collect();
    let commands = format!("{puts}removenode {}", nodes[3].port);
    let removal = |output: Output| -> Vec<String> {
        let text = cli::text(&output.stdout);
        text.lines()
            .skip_while(|line| !line.starts_with("Node removed"))
            .map(str::to_owned)
            .collect()
    };

    let live = removal(run(&nodes, &commands, &[]));
    assert_eq!(live[0], format!("Node removed: {} (128 virtual nodes)", nodes[3].port));
    assert!(live[1].contains(" of 360 copies ("), "{live:?}");
    assert!(live[1].ends_with("The ideal is 25.0%."), "{live:?}");

    let joins: String = nodes.iter().map(|node| format!("addnode {}; ", node.port)).collect();
    let simulated = cli::kvsim(&std::env::temp_dir())
        .args(["--nodes", "0", "-c", &(joins + &commands)])
        .output();
    assert_eq!(live, removal(simulated.unwrap()));
}

#[test]
#[ignore = "slow"]
fn hung_node_does_not_block_client() {
    let mut world = World::new();
    let nodes = world.cluster(3);
    let node = primary(&nodes, "username", &[]);
    let hung = *nodes.iter().find(|known| known.port.to_string() == node).unwrap();
    let mut talk = Talk::start(&nodes, &["--timeout", "2s"]);
    assert_eq!(talk.ask("put username Alice")["node"], *node);

    world.signal(hung, "STOP");
    assert_eq!(talk.ask("get username")["value"], "Alice");

    let (said, code) = talk.end();
    assert!(said.contains("did not respond, so node "), "{said}");
    assert!(code == Some(0), "{said}");
    world.signal(hung, "CONT");

    // Ctrl-C does not wait for it.
    let flags = ["--timeout", "60s"];
    let mut talk = Talk::start(&nodes, &flags);
    assert_eq!(talk.ask("where username")["replicas"][0], *node);

    world.signal(hung, "STOP");
    talk.send("get username");
    interrupt_once_it_waits(&talk.child);
    let (said, code) = talk.end();
    assert!(said.contains("`get` stopped"), "{code:?} {said}");
    assert!(!said.contains("changed"), "{code:?} {said}");
    assert!(code.is_none(), "it must die of the signal: {code:?} {said}");
}

/// Sends SIGINT to a client that waits for a node by now.
fn interrupt_once_it_waits(client: &Child) {
    world::pause(2_000);
    assert!(
        Command::new("kill").args(["-INT", &client.id().to_string()]).status().unwrap().success()
    );
}

#[test]
fn interactive_prompt_works_on_live_nodes() {
    let mut world = World::new();
    let nodes = world.cluster(3);
    let node = primary(&nodes, "username", &[]);
    let folder = tempfile::tempdir().unwrap();
    let mut command = client(&nodes, &[]);
    command
        .env("XDG_STATE_HOME", folder.path())
        .env("TERM", "xterm")
        .env("NO_COLOR", "1")
        .current_dir(Path::new("/"));
    let mut terminal = Session::spawn(command).expect("a terminal");
    terminal.set_expect_timeout(Some(Duration::from_secs(30)));
    let mut talk = |keys: &str, seen: &[&str]| {
        terminal.send(keys).expect("keys");
        for text in seen {
            terminal
                .expect(*text)
                .unwrap_or_else(|error| panic!("{text:?} does not come: {error}"));
        }
    };

    talk("", &["Connected to 3 nodes: ", "Try `put apple red`, `get apple`", "kvsim> "]);
    talk("SET username Alice\r", &[&format!("[{node}] PUT username = Alice"), "kvsim> "]);
    talk("ge\tuser\t\r", &["Alice", &format!("Read from {node}"), "kvsim> "]);
    talk("clear --data\r", &["Delete all data (1 key) from every node? [y/N] "]);
    talk("n\r", &["Nothing was changed.", "kvsim> "]);
    talk(&format!("keys {node}\t\r"), &["username", "1 key", "kvsim> "]);
    talk("EXIT\r", &[]);
    terminal.expect(Eof).expect("the end");
}

#[test]
fn rejected_removal_of_several_nodes_changes_nothing() {
    let mut world = World::new();
    let nodes = world.cluster(3);
    let names: Vec<String> = nodes.iter().map(|node| node.port.to_string()).collect();

    for (leavers, code) in
        [([&*names[1], &*names[2]], "KV-E136"), ([&*names[1], "nobody"], "KV-E133")]
    {
        let refused = run(&nodes, &format!("removenode {} --force", leavers.join(" ")), &[]);
        assert!(String::from_utf8_lossy(&refused.stderr).contains(code), "{refused:?}");
        world.await_members(nodes[0], 3);
    }
}

#[test]
#[ignore = "slow"]
fn partial_repair_is_reported() {
    let mut world = World::new();
    let nodes = world.cluster(3);
    world.await_voters(nodes[0]);
    world.kill(nodes[2]);
    let without = format!("{}, which did not respond or could not write", nodes[2].port);

    let repair = || world::Client::new().ask(nodes[1], "POST", "/repair", b"");
    let (status, body) =
        world.until("it has run", || repair().filter(|(_, body)| body.contains("left_out")));
    assert!(status == 503, "{status} {body}");
    assert!(body.contains(&format!("skipped {without}")), "{status} {body}");

    wait_until("the prompt shows the report", || {
        let report = cli::text(&run(&nodes[..1], "repair", &[]).stdout);
        report.contains(&format!("Skipped {without}"))
    });
}

/// Two of three voters are dead, so no leader can be elected until the operator names both.
#[test]
#[ignore = "slow"]
fn forced_removal_replaces_lost_majority() {
    let mut world = World::new();
    let nodes = world.cluster(3);
    assert_eq!(world::put(nodes[2], "apple?consistency=all", "red"), 200);
    world.await_voters(nodes[2]);
    nodes[..2].iter().for_each(|node| world.kill(*node));
    let (survivor, both) =
        (&nodes[2..], format!("removenode {} {} --force", nodes[0].port, nodes[1].port));
    let errors = |commands: &str| String::from_utf8(run(survivor, commands, &[]).stderr).unwrap();
    wait_until("the hint names both", || errors("repair").contains(&both));

    let refused = errors(&format!("removenode {} --force", nodes[0].port));
    assert!(refused.contains("KV-E136"), "{refused}");
    assert!(refused.contains(&both), "{refused}");
    let removed = run(survivor, &both, &[]);
    assert!(removed.status.success(), "{removed:?}");
    assert!(
        String::from_utf8_lossy(&removed.stdout).contains("never start a removed node again"),
        "{removed:?}"
    );
    assert_eq!(world::get(nodes[2], "apple").as_deref(), Some("red"));

    // The removed nodes run as a second cluster, but only until the survivor is back. Their write
    // must not reach it.
    world.kill(nodes[2]);
    nodes[..2].iter().for_each(|node| world.restart(*node));
    wait_until("the second cluster has taken a write", || {
        world::put(nodes[0], "apple", "green") == 200
    });
    world.restart(nodes[2]);
    for node in &nodes[..2] {
        world.says(*node, "the node has left its cluster and is exiting");
        world.await_exit(*node);
    }
    let joiner = world.join(nodes[2]);
    assert_eq!(world::get(joiner, "apple").as_deref(), Some("red"));
}

/// The survivor that is asked does not become a voter. It passes the command on to the one that
/// does.
#[test]
#[ignore = "slow"]
fn forced_removal_reaches_every_survivor() {
    let mut world = World::new();
    let nodes = world.cluster(4);
    let keys = world.put_all(&nodes, "key", 20);
    world.until("the replicas are equal", || world::done(nodes[0], "/repair"));
    nodes[..2].iter().for_each(|node| world.kill(*node));
    let path = format!("/members/{},{}?force=true", nodes[0].port, nodes[1].port);
    wait_until("both are removed", || world::delete(nodes[3], &path).0 == 200);
    nodes[2..].iter().for_each(|node| world.await_members(*node, 2));
    for key in keys {
        assert_eq!(world::get(nodes[3], &key).as_deref(), Some("v"), "{key}");
    }
}

#[test]
fn client_timeout_propagates_to_nodes() {
    let mut world = World::new();
    let nodes = world.cluster(3);
    nodes[1..].iter().for_each(|node| world.signal(*node, "STOP"));
    // The nodes themselves would wait for ten seconds.
    let put = format!("put k v --via {}", nodes[0].port);
    let refused = run(&nodes[..1], &put, &["--timeout", "300ms"]);
    let said = String::from_utf8_lossy(&refused.stderr).into_owned();
    let node_says = said.contains("KV-E202") || said.contains("KV-E201");
    assert!(node_says, "{said}");
    assert!(!said.contains(&format!("node {} ", nodes[0].port)), "{said}");
}

#[test]
fn hinted_level_works_at_the_prompt_and_in_a_url() {
    let mut world = World::new();
    let nodes = world.cluster(1);

    let refused = run(&nodes, "put k v --consistency 2", &[]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("`--consistency 1`"), "{refused:?}");
    assert!(run(&nodes, "put k v --consistency 1", &[]).status.success());

    let (status, body) = world::delete(nodes[0], "/kv/k?consistency=2");
    assert!(status == 503 && body.contains("`?consistency=1`"), "{status} {body}");
    assert_eq!(world::delete(nodes[0], "/kv/k?consistency=1").0, 200);
}
