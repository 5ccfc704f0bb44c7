//! Compares random sessions with a model of their keys and settings. [`super::sessions`] compares
//! kvsim only with itself, so it misses a result that is wrong every time.
//!
//! The model is two maps, and undo is a stack of their copies. No fault costs the cluster its
//! quorum, so each command has exactly one correct result. A change of shape keeps all keys.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{mem, thread};

use kvsim::repl::SessionOptions;
use kvsim_sim::cluster::ClusterConfig;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::sessions::{MARK, json_session, parts};
use super::supply::Supply;

/// The bytes choose one session in memory, or several on a data directory. After every command, the
/// cluster has the keys and settings of the model.
pub fn judge(bytes: &[u8]) {
    let mut supply = Supply(bytes);
    let mut model = Model::new(supply.byte().into(), supply.flag());
    while !supply.is_empty() {
        let key = supply.one_of(&KEYS);
        let number = supply.byte();
        let count = 1 + usize::from(number % 3);
        match supply.below(24) {
            0 | 1 => model.put(key, number),
            2 => model.delete(key),
            3 => model.fill(count, number.is_multiple_of(2)),
            4..=6 => model.load(supply.one_of(&LAYOUTS), key, number, supply.flag()),
            7 => model.set_sync(supply.one_of(&["always", "interval", "never"])),
            8 => model.set_cache_entries(number),
            9 => model.set_timeout(count),
            10 | 11 => model.back(count),
            12 => model.redo(count),
            13 => model.reshape("vnodes", json!(1 + number % 8)),
            14 => model.reshape("replicas", json!(1 + number % 5)),
            15 | 16 => model.reshape("nodes", json!(1 + number % 5)),
            17 => model.reshape("zones", json!(supply.one_of(&["1", "2,2", "1,1,1"]))),
            18 => model.reshape("seed", json!(number)),
            19 | 20 => model.reset(),
            _ if model.options.directory.is_none() => {}
            21 => model.kill(count, Duration::from_micros(100) * number.into()),
            _ => {
                match supply.below(3) {
                    0 => model.leave_hint(key, number),
                    1 => model.fail_disk(),
                    _ => {}
                }
                model.exit();
            }
        }
    }
    model.finish();
}

/// Writes a script, and predicts the state after each of its lines.
struct Model {
    options: SessionOptions,
    files: TempDir,
    state: State,
    /// The state of a new cluster.
    fresh: State,
    /// True if an earlier session has created the cluster.
    is_reopened: bool,
    /// The state before each change.
    past: Vec<State>,
    undone: Vec<State>,
    steps: Vec<Step>,
    /// The lines of all sessions, for the message of a failure.
    story: String,
}

#[derive(Clone)]
struct State {
    keys: BTreeMap<String, String>,
    /// The fields in the response of `config`.
    settings: BTreeMap<&'static str, Value>,
}

struct Step {
    line: String,
    succeeds: bool,
    state: State,
}

/// A way to load one record. In the templates, `K` stands for a key and `V` for a number.
#[derive(Clone, Copy)]
struct Layout {
    flags: &'static str,
    content: &'static str,
    value: &'static str,
}

impl Model {
    fn new(seed: u64, has_directory: bool) -> Model {
        let files = tempfile::tempdir().unwrap();
        let config = ClusterConfig { seed, ..ClusterConfig::default() };
        let directory = has_directory.then(|| files.path().join("data"));
        let options = SessionOptions { directory, ..json_session(3, config) };
        let settings = BTreeMap::from([
            ("nodes", json!(3)),
            ("zones", json!("1")),
            ("replicas", json!(3)),
            ("vnodes", json!(128)),
            ("seed", json!(seed)),
            ("sync", json!("interval")),
            ("cache_entries", json!(1_000)),
            ("timeout_virtual_us", json!(SECOND_US)),
        ]);
        let state = State { keys: BTreeMap::new(), settings };
        Model {
            options,
            files,
            fresh: state.clone(),
            is_reopened: false,
            state,
            past: Vec::new(),
            undone: Vec::new(),
            steps: Vec::new(),
            story: String::new(),
        }
    }

    fn put(&mut self, key: &str, number: u8) {
        self.change().keys.insert(key.to_owned(), number.to_string());
        self.succeeds(&format!("put {key} {number}"));
    }

    fn delete(&mut self, key: &str) {
        self.change().keys.remove(key);
        self.succeeds(&format!("del {key}"));
    }

    fn fill(&mut self, count: usize, overwrites: bool) {
        let keys = &mut self.change().keys;
        for number in 1..=count {
            let key = format!("key{number}");
            if overwrites || !keys.contains_key(&key) {
                keys.insert(key, format!("value{number}"));
            }
        }
        self.succeeds(&format!("fill {count}{}", if overwrites { " --overwrite" } else { "" }));
    }

    /// Loads one record, unless a bad line follows.
    fn load(&mut self, layout: Layout, key: &str, number: u8, has_bad_line: bool) {
        // On a directory, the failure would end the session's script.
        let has_bad_line = has_bad_line && self.options.directory.is_none();
        let expand = |template: &str| template.replace('K', key).replace('V', &number.to_string());
        let mut content = expand(layout.content);
        if has_bad_line {
            content += "bad\n";
        }
        let file = self.file(&format!("input{}", self.steps.len()));
        fs::write(&file, content).unwrap();

        if !has_bad_line {
            self.change().keys.insert(key.to_owned(), expand(layout.value));
        }
        let line = format!("load '{}' --overwrite {}", file.display(), layout.flags);
        self.add_step(&line, !has_bad_line);
    }

    fn set_sync(&mut self, policy: &str) {
        self.change().settings.insert("sync", json!(policy));
        self.succeeds(&format!("config sync {policy}"));
    }

    fn set_cache_entries(&mut self, entries: u8) {
        self.change().settings.insert("cache_entries", json!(entries));
        self.succeeds(&format!("config cache-entries {entries}"));
    }

    fn set_timeout(&mut self, seconds: usize) {
        self.change().settings.insert("timeout_virtual_us", json!(seconds * SECOND_US));
        self.succeeds(&format!("config timeout {seconds}s"));
    }

    /// Changes the shape, unless the zones or an older directory forbid that.
    fn reshape(&mut self, name: &'static str, value: Value) {
        let line = format!("config {name} {value} --yes");
        let mut settings = self.state.settings.clone();
        settings.insert(name, value);

        let zoned_nodes = match settings["zones"].as_str().unwrap() {
            "2,2" => json!(4),
            "1,1,1" => json!(3),
            _ => settings["nodes"].clone(),
        };
        if name == "zones" {
            settings.insert("nodes", zoned_nodes.clone());
        }

        let succeeds = settings["nodes"] == zoned_nodes
            && (!self.is_reopened || settings == self.state.settings);
        if succeeds {
            self.change().settings = settings;
        }
        self.add_step(&line, succeeds);
    }

    fn reset(&mut self) {
        self.state = self.fresh.clone();
        self.is_reopened = false;
        self.past.clear();
        self.undone.clear();
        self.succeeds("reset --yes");
    }

    fn back(&mut self, count: usize) {
        let succeeds = travel(&mut self.state, count, &mut self.past, &mut self.undone);
        self.add_step(&format!("back {count}"), succeeds);
    }

    fn redo(&mut self, count: usize) {
        let succeeds = travel(&mut self.state, count, &mut self.undone, &mut self.past);
        self.add_step(&format!("redo {count}"), succeeds);
    }

    /// Leaves a write that node3 has missed, for `exit` to deliver. It must end its session.
    fn leave_hint(&mut self, key: &str, number: u8) {
        if !self.state.has_usual_size() {
            return;
        }
        self.delete(key);
        self.succeeds("kill node3");
        self.put(key, number);
        self.succeeds("advance 4s; restart node3");
    }

    /// Leaves a fault that `exit` must end before it syncs. It must end its session.
    fn fail_disk(&mut self) {
        self.succeeds("disk node1 failing");
    }

    /// Checks the session, and starts the next one on the same directory.
    fn exit(&mut self) {
        self.check_session();
        self.reopen();
        if self.state.has_usual_size() {
            // List the keys of each replica before a read can repair them.
            self.succeeds("keys node1; keys node2; keys node3");
        }
    }

    /// Checks the session in a real process. Then asks for a number of `replicas`, and kills the
    /// process after `delay`. The next session finds the old cluster or the new one.
    #[expect(clippy::disallowed_methods, reason = "the sleep picks a moment in a real process")]
    fn kill(&mut self, replicas: usize, delay: Duration) {
        self.succeeds("clock");
        let steps = mem::take(&mut self.steps);
        let (reader, writer) = io::pipe().unwrap();
        let mut process = Command::new(env!("CARGO_BIN_EXE_kvsim"))
            .args(["--trust", "--format", "json", "--data-dir"])
            .arg(self.file("data"))
            .arg(format!("--seed={}", self.fresh.settings["seed"]))
            .stdin(Stdio::piped())
            .stdout(writer.try_clone().unwrap())
            .stderr(writer)
            .spawn()
            .unwrap();

        let mut input = process.stdin.take().unwrap();
        let mut lines = BufReader::new(reader).lines().map(Result::unwrap);
        for step in &steps {
            write!(input, "{}{}", step.line, audit()).unwrap();
            let objects = lines.by_ref().filter_map(|line| line.parse::<Value>().ok());
            let output: Vec<_> =
                objects.take_while(|object| object["command"] != "timing").collect();
            self.story += &format!("{}\n", step.line);
            step.check(&output, &self.story);
        }

        writeln!(input, "config replicas {replicas} --yes").unwrap();
        thread::sleep(delay);
        process.kill().unwrap();
        process.wait().unwrap();
        self.story += &format!("config replicas {replicas} --yes\nkill -9 after {delay:?}\n");

        let output = parts("config replicas", &self.options).concat();
        if !self.is_reopened && output.iter().any(|response| response["replicas"] == replicas) {
            self.state.settings.insert("replicas", json!(replicas));
        }
        self.reopen();
    }

    /// Forgets what a data directory does not store.
    fn reopen(&mut self) {
        self.is_reopened = true;
        self.past.clear();
        self.undone.clear();
        for name in ["timeout_virtual_us", "seed"] {
            self.state.settings.insert(name, self.fresh.settings[name].clone());
        }
    }

    /// Checks the last session, which ends with a dump.
    fn finish(mut self) {
        let file = self.file("dump.jsonl");
        self.succeeds(&format!("dump '{}'", file.display()));
        self.check_session();

        let dump = fs::read_to_string(file).unwrap();
        let found: Vec<Value> = dump.lines().map(|line| line.parse().unwrap()).collect();
        let expected: Vec<Value> = self
            .state
            .keys
            .iter()
            .map(|(key, value)| json!({"key": key, "value": value}))
            .collect();
        assert_eq!(found, expected, "{}", self.story);
    }

    fn check_session(&mut self) {
        let steps = mem::take(&mut self.steps);
        // No audit follows the last line, because its reads could do the work of `exit`.
        let lines: Vec<&str> = steps.iter().map(|step| step.line.as_str()).collect();
        let outputs = parts(&lines.join(&audit()), &self.options);
        assert!(outputs.len() >= steps.len(), "{outputs:?}");

        for (step, output) in steps.iter().zip(&outputs) {
            self.story += &format!("{}\n", step.line);
            step.check(output, &self.story);
        }
        self.story += "exit\n";
        if self.options.directory.is_some() {
            let closing = outputs.concat().pop().unwrap().to_string();
            assert!(closing.contains("The data is saved in"), "{closing}\n{}", self.story);
        }
    }

    /// Starts a change, and returns the state to edit.
    fn change(&mut self) -> &mut State {
        self.past.push(self.state.clone());
        self.undone.clear();
        &mut self.state
    }

    fn succeeds(&mut self, line: &str) {
        self.add_step(line, true);
    }

    fn add_step(&mut self, line: &str, succeeds: bool) {
        self.steps.push(Step { line: line.to_owned(), succeeds, state: self.state.clone() });
    }

    fn file(&self, name: &str) -> PathBuf {
        self.files.path().join(name)
    }
}

impl State {
    /// Returns true for three nodes that all hold every key.
    fn has_usual_size(&self) -> bool {
        self.settings["nodes"] == 3 && self.settings["replicas"] == 3
    }
}

impl Step {
    fn check(&self, output: &[Value], story: &str) {
        let State { keys, settings } = &self.state;
        let failures = output.iter().filter(|response| response["ok"] == false).count();
        assert_eq!(failures, if self.succeeds { 0 } else { 1 }, "{output:?}\n{story}");

        for response in output {
            match response["command"].as_str() {
                Some("keys") => {
                    let expected: Value = keys.keys().cloned().collect();
                    assert_eq!(response["keys"], expected, "{story}");
                }
                Some("mget") => {
                    for (index, key) in KEYS.into_iter().enumerate() {
                        let value = &response["results"][index]["value"];
                        assert_eq!(*value, json!(keys.get(key)), "{key}\n{story}");
                    }
                }
                // The copies of a node that is down are not counted.
                Some("show") if !response.to_string().contains("down") => {
                    let [nodes, replicas] =
                        ["nodes", "replicas"].map(|name| settings[name].as_u64().unwrap() as usize);
                    assert_eq!(response["nodes"].as_array().unwrap().len(), nodes, "{story}");
                    assert_eq!(response["copies"], keys.len() * replicas.min(nodes), "{story}");
                }
                Some("config") if response["ok"] == true && response.get("was").is_none() => {
                    for (name, value) in settings {
                        assert_eq!(response[name], *value, "{name}\n{story}");
                    }
                }
                _ => {}
            }
        }
    }
}

/// Returns the line that follows a step, and shows the state.
fn audit() -> String {
    format!("\nconfig; keys; mget {}; show; {MARK}\n", KEYS.join(" "))
}

/// Takes `count` states from one stack, and leaves those that they replace on the other. Returns
/// false if there are too few.
fn travel(state: &mut State, count: usize, from: &mut Vec<State>, to: &mut Vec<State>) -> bool {
    let Some(first) = from.len().checked_sub(count) else { return false };
    for next in from.drain(first..).rev() {
        to.push(mem::replace(state, next));
    }
    true
}

const SECOND_US: usize = 1_000_000;
const KEYS: [&str; 4] = ["key1", "key2", "key3", "key4"];
const LAYOUTS: [Layout; 8] = [
    Layout { flags: "", content: "K\told\nK\tV\n", value: "V" },
    Layout { flags: "--as csv", content: "a,b\nK,V\n", value: "V" },
    Layout { flags: "--as csv --key b", content: "a,b\nV,K\n", value: "V" },
    Layout { flags: "--as tsv --key 2 --no-header", content: "V\tK\n", value: "V" },
    Layout { flags: "--as csv --key c --value 2", content: "a,b,c\nx,V,K\n", value: "V" },
    Layout { flags: "--as csv", content: "a,b,c\nK,V,x\n", value: r#"{"a":"K","b":"V","c":"x"}"# },
    Layout { flags: "--as jsonl", content: "{\"key\":\"K\",\"value\":\"V\"}\n", value: "V" },
    Layout {
        flags: "--as jsonl --key b --value a",
        content: "{\"a\":V,\"b\":\"K\"}\n",
        value: "V",
    },
];

#[test]
fn every_layout_stores_its_value() {
    let mut model = Model::new(1, false);
    for (number, layout) in (1..).zip(LAYOUTS) {
        model.load(layout, "key1", number, false);
    }
    model.finish();
}

#[test]
fn back_restores_the_previous_shape() {
    for has_directory in [false, true] {
        let mut model = Model::new(1, has_directory);
        model.fill(3, false);
        model.reshape("vnodes", json!(2));
        model.reshape("zones", json!("2,2"));
        model.reshape("nodes", json!(5));
        model.reshape("replicas", json!(1));
        model.back(1);
        model.back(2);
        model.redo(3);
        model.finish();
    }
}

#[test]
fn shape_survives_kill_and_reopening() {
    for delay_ms in [0, 3, 10] {
        let mut model = Model::new(1, true);
        model.fill(3, false);
        model.set_cache_entries(2);
        model.reshape("nodes", json!(5));
        model.reshape("seed", json!(2));
        model.reshape("vnodes", json!(4));
        model.back(1);
        model.kill(2, Duration::from_millis(delay_ms));
        model.reshape("nodes", json!(4));
        model.put("key4", 4);
        model.exit();
        model.finish();
    }
}

#[test]
fn exit_delivers_hints_to_a_live_replica() {
    let mut model = Model::new(1, true);
    model.leave_hint("key1", 1);
    model.exit();
    model.finish();
}

#[test]
fn exit_syncs_despite_an_injected_disk_fault() {
    let mut model = Model::new(1, true);
    model.put("key1", 1);
    model.fail_disk();
    model.exit();
    model.finish();
}
