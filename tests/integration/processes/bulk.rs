//! `load`, `dump` and other commands on many keys, while other clients write and nodes die.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

use tempfile::TempDir;

use super::client::{client, json, run};
use super::world::{Client, Node, World, done, get, pause, put};
use crate::cli::text;

/// Enough for many batches, so that a command can be stopped in the middle.
const ROWS: usize = 20_000;

/// Nodes, and a folder with the file `rows.tsv`.
struct Scene {
    world: World,
    nodes: Vec<Node>,
    folder: TempDir,
}

impl Scene {
    fn new(nodes: usize, rows: usize) -> Scene {
        let mut world = World::new();
        let nodes = world.cluster(nodes);
        let folder = TempDir::new().unwrap();
        fs::write(folder.path().join("rows.tsv"), (1..=rows).map(row).collect::<String>()).unwrap();
        Scene { world, nodes, folder }
    }

    fn command(&self, commands: &str) -> Command {
        let mut command = client(&self.nodes, &["-c", commands]);
        command.current_dir(&self.folder).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    /// Runs commands that must succeed, and returns their output.
    fn run(&self, commands: &str) -> String {
        let output = self.command(commands).output().unwrap();
        assert!(output.status.success(), "{commands}: {output:?}");
        text(&output.stdout)
    }

    /// Starts a `load`, and freezes it once it has written its first row.
    fn freeze_load(&self, flags: &str) -> Frozen {
        let command = self.command(&format!("load rows.tsv {flags}"));
        let client = Client::new();
        Frozen::once(command, || client.get(self.nodes[0], &key(1)).is_some())
    }

    fn freeze_dump(&self) -> Frozen {
        Frozen::dump(self.command("dump dump.tsv"), self.folder.path())
    }

    fn take_dump(&self) -> String {
        let path = self.folder.path().join("dump.tsv");
        let dump = fs::read_to_string(&path).unwrap();
        fs::remove_file(path).unwrap();
        dump
    }

    /// Returns the number of requests that the nodes have answered on routes that begin so.
    fn requests(&self, route: &str) -> u64 {
        let pages = self.nodes.iter().map(|node| Client::new().ask(*node, "GET", "/metrics", b""));
        let text: String = pages.map(|page| page.unwrap().1).collect();
        let lines = text.lines().filter(|line| line.contains(&format!("route=\"{route}")));
        lines.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum()
    }
}

/// A command that is stopped in the middle of its work.
pub(crate) struct Frozen(Child);

impl Frozen {
    fn once(mut command: Command, mut has_begun: impl FnMut() -> bool) -> Frozen {
        let mut frozen = Frozen(command.spawn().unwrap());
        while !has_begun() {
            assert!(frozen.0.try_wait().unwrap().is_none(), "it has ended too soon");
            pause(1);
        }
        frozen.signal("-STOP");
        frozen
    }

    /// Freezes a `dump` into `folder` once it has written some lines.
    pub(crate) fn dump(command: Command, folder: &Path) -> Frozen {
        let names = || fs::read_dir(folder).unwrap().map(|file| file.unwrap().path());
        let before: BTreeSet<_> = names().collect();
        Frozen::once(command, || {
            let mut new = names().filter(|name| !before.contains(name));
            new.any(|name| fs::metadata(name).is_ok_and(|file| file.len() > 0))
        })
    }

    pub(crate) fn finish(self) -> Output {
        self.signal("-CONT");
        self.0.wait_with_output().unwrap()
    }

    fn signal(&self, signal: &str) {
        let id = self.0.id().to_string();
        assert!(Command::new("kill").args([signal, &id]).status().unwrap().success());
    }
}

fn key(line: usize) -> String {
    format!("k{line:06}")
}

fn row(line: usize) -> String {
    format!("{}\tfile\n", key(line))
}

/// Returns the number that follows `words` in `message`.
fn number_after(message: &str, words: &str) -> Option<usize> {
    let (_, rest) = message.split_once(words)?;
    rest.split(' ').next()?.replace(',', "").parse().ok()
}

#[test]
fn one_request_carries_many_keys() {
    let scene = Scene::new(3, 1_000);
    let pairs: String = (0..100).map(|number| format!(" m{number} {number}")).collect();
    let keys: String = (0..100).map(|number| format!(" m{number}")).collect();
    scene.run(&format!("load rows.tsv; fill 1000; fill 1000; mput{pairs} m7 again"));
    let reads = &json(&scene.nodes, &format!("mget{keys}"), &[])[0]["results"];
    assert_eq!([&reads[7]["value"], &reads[99]["value"]], ["again", "99"]);

    scene.run("dump dump.tsv");
    let dump = scene.take_dump();
    assert_eq!(dump.lines().count(), 2_100);
    scene.run("dump dump.tsv --consistency all");
    assert_eq!(scene.take_dump(), dump);
    scene.run(&format!("dump dump.tsv --via {}", scene.nodes[1].first));
    assert_eq!(scene.take_dump(), dump);

    assert_eq!(json(&scene.nodes, "stats", &[])[0]["keys"], 2_100);
    assert_eq!((scene.requests("/kv"), scene.requests("/keys")), (0, 0));
    assert!(scene.requests("/bulk") < 1_000);
}

#[test]
fn load_skips_the_rows_that_the_nodes_have() {
    let scene = Scene::new(1, 600);
    let version = || json(&scene.nodes, "get k000300", &[])[0]["version"].clone();
    scene.run("put k000300 file");
    let before = version();

    assert!(scene.run("load rows.tsv").contains("600 keys"));
    assert_eq!(version(), before);
    scene.run("load rows.tsv --overwrite");
    assert_ne!(version(), before);

    // The TTL of a skipped row does not begin again.
    fs::write(scene.folder.path().join("ttl.tsv"), "\t\"a\"\t\"1\"\tttl=1h\n").unwrap();
    assert!(scene.run("load ttl.tsv").contains("counts from now"));
    let again = scene.command("load ttl.tsv").output().unwrap();
    assert!(!text(&again.stdout).contains("counts from now"), "{again:?}");
    assert!(text(&again.stdout).contains("the nodes had 1 row already"), "{again:?}");
}

#[test]
fn ballots_of_a_load_are_no_tombstones() {
    let scene = Scene::new(1, 50);
    let report = scene.run("load rows.tsv; del k000001; repair");
    assert!(report.contains("Purged 1 tombstone."), "{report}");
}

#[test]
fn value_above_the_limit_of_the_nodes_loads_nothing() {
    let scene = Scene::new(1, 0);
    let rows = (1..=600).map(row).collect::<String>() + "large\t" + &"x".repeat((1 << 20) + 1);
    fs::write(scene.folder.path().join("rows.tsv"), rows).unwrap();

    let message = text(&scene.command("load rows.tsv").output().unwrap().stderr);
    assert!(message.contains("line 601 of rows.tsv"), "{message}");
    assert!(message.contains("`--max-value` (up to 16MiB) on the nodes"), "{message}");
    assert_eq!(get(scene.nodes[0], &key(1)), None);
}

#[test]
#[ignore = "slow"]
fn suspended_client_blames_no_node() {
    let scene = Scene::new(1, ROWS);
    let mut load = client(&scene.nodes, &["--timeout", "4s", "-c", "load rows.tsv"]);
    load.current_dir(&scene.folder).stdout(Stdio::piped()).stderr(Stdio::piped());
    let load = Frozen::once(load, || get(scene.nodes[0], &key(1)).is_some());
    // Longer than the client waits for a response.
    pause(5_500);
    let output = load.finish();
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn load_below_a_majority_needs_none() {
    let mut scene = Scene::new(2, 600);
    scene.world.kill(scene.nodes[1]);
    assert!(scene.run("load rows.tsv --consistency one").contains("600 keys"));
}

#[test]
fn hot_counter_is_cached() {
    let scene = Scene::new(1, 0);
    let commands = "incr n; get n; get n; incr n; get n; stats";
    let node = &json(&scene.nodes, commands, &[])[5]["nodes"][0];
    assert_eq!([&node["cache_hits"], &node["cache_misses"]], [2, 1]);
}

#[test]
#[ignore = "slow"]
fn load_keeps_a_write_that_comes_while_it_runs() {
    let scene = Scene::new(1, ROWS);
    let load = scene.freeze_load("");
    // The row's own value is no conflict.
    assert_eq!(put(scene.nodes[0], &key(ROWS - 1), "file"), 200);
    assert_eq!(put(scene.nodes[0], &key(ROWS), "mine"), 200);
    let output = load.finish();

    let message = text(&output.stderr);
    assert!(message.contains("KV-E138"), "{output:?}");
    assert_eq!(number_after(&message, "stopped at line "), Some(ROWS), "{message}");
    assert_eq!(number_after(&message, "rows.tsv ("), Some(ROWS - 1), "{message}");
    assert_eq!(get(scene.nodes[0], &key(ROWS)).unwrap(), "mine");
}

#[test]
#[ignore = "slow"]
fn every_row_is_accounted_for_if_a_node_dies_during_a_load() {
    for flags in ["", "--overwrite"] {
        let mut scene = Scene::new(3, ROWS);
        let load = scene.freeze_load(flags);
        // The node takes the next batch with it.
        let victim = scene.nodes[1];
        scene.world.signal(victim, "STOP");
        load.signal("-CONT");
        pause(1_000);
        scene.world.kill(victim);
        let output = load.finish();

        let message = text(&output.stderr);
        let stopped_at = number_after(&message, "stopped at line ").expect(&message);
        let last_sent = number_after(&message, "lines up to ").unwrap_or(stopped_at);
        scene.world.restart(victim);
        let dump = || run(&scene.nodes, "dump - --consistency all", &[]);
        let dump =
            scene.world.until("all nodes serve", || Some(dump()).filter(|it| it.status.success()));
        let stored: BTreeSet<String> =
            text(&dump.stdout).split_inclusive('\n').map(Into::into).collect();
        assert!((1..stopped_at).all(|line| stored.contains(&row(line))), "{message}");
        assert!(last_sent < ROWS, "{message}");
        assert!((last_sent + 1..=ROWS).all(|line| !stored.contains(&row(line))), "{message}");

        scene.run("load rows.tsv; dump dump.tsv");
        assert_eq!(scene.take_dump(), (1..=ROWS).map(row).collect::<String>());
    }
}

#[test]
#[ignore = "slow"]
fn dump_is_whole_or_missing_if_nodes_die() {
    let mut scene = Scene::new(3, ROWS);
    scene.run("load rows.tsv --overwrite --consistency all");
    let dump = scene.freeze_dump();
    scene.world.kill(scene.nodes[1]);
    let output = dump.finish();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(scene.take_dump(), (1..=ROWS).map(row).collect::<String>());

    let dump = scene.freeze_dump();
    scene.world.kill(scene.nodes[2]);
    assert_eq!(dump.finish().status.code(), Some(1));
    assert!(!scene.folder.path().join("dump.tsv").exists());
}

#[test]
#[ignore = "slow"]
fn dump_says_if_keys_changed_while_it_ran() {
    let scene = Scene::new(1, ROWS);
    scene.run("load rows.tsv --overwrite; put lock ann --if-absent; put token t --ttl 3s");

    let dump = scene.freeze_dump();
    let no_changes =
        "put lock bob --if-absent; put absent 1 --if 0; del nothing; put kvsim:client:1 v";
    for command in no_changes.split("; ") {
        run(&scene.nodes, command, &[]);
    }
    scene.world.until("it expires", || get(scene.nodes[0], "token").is_none().then_some(()));
    done(scene.nodes[0], "/repair").unwrap();
    let output = dump.finish();
    assert!(output.status.success(), "{output:?}");
    scene.take_dump();

    for (change, key) in [
        ("put new 1", "'new'"),
        ("put k000001 file", "'k000001'"),
        ("del k000002", "'k000002'"),
        ("begin; put k000003 a; put k000004 b; commit", "'k00000"),
        ("clear --data --yes", "'"),
    ] {
        let dump = scene.freeze_dump();
        scene.run(change);
        let output = dump.finish();
        let printed = text(&[output.stdout, output.stderr].concat());
        assert_eq!(output.status.code(), Some(1), "{change}: {printed}");
        assert!(
            printed.contains(&format!("keys changed while it ran, such as {key}")),
            "{printed}"
        );
        assert!(scene.take_dump().starts_with(&row(1)));
    }
}
