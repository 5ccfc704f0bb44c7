//! The server of `kvsim ui`, tested with the requests that the page sends. `.ci/test-page` tests
//! the page itself in a browser.

#![cfg(unix)]

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::lessons::{SOLUTIONS, exercises, opening_answers};
use super::save::page_events;
use crate::cli::{kvsim, parsed};

const KVSIM: &str = env!("CARGO_BIN_EXE_kvsim");

struct Ui {
    process: Child,
    folder: TempDir,
    host: String,
    query: String,
    updates: BufReader<TcpStream>,
    events: Vec<Value>,
    pulses: Vec<Value>,
    lines: u32,
}

/// Uses HTTP/1.0, so that the answer does not come in chunks.
fn request(host: &str, start: &str, headers: &str, body: &str) -> BufReader<TcpStream> {
    let mut stream = TcpStream::connect(host).unwrap();
    write!(stream, "{start} HTTP/1.0\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}", body.len())
        .unwrap();
    BufReader::new(stream)
}

impl Ui {
    /// Starts on an empty cluster, unless the first argument is a script.
    fn start(arguments: &[&str]) -> Ui {
        let has_script = arguments.first().is_some_and(|first| !first.starts_with('-'));
        Ui::start_plain(&[if has_script { &[][..] } else { &["/dev/null"] }, arguments].concat())
    }

    fn start_plain(arguments: &[&str]) -> Ui {
        Ui::spawn(Command::new(KVSIM).args(["ui", "--no-open"]).args(arguments))
    }

    fn spawn(command: &mut Command) -> Ui {
        let folder = tempfile::tempdir().unwrap();
        command.env("XDG_STATE_HOME", folder.path());
        command.current_dir(folder.path()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut process = command.spawn().unwrap();
        let url = BufReader::new(process.stdout.take().unwrap()).lines().next().unwrap().unwrap();
        let (host, query) = url.strip_prefix("http://").unwrap().split_once('/').unwrap();
        let updates = request(host, &format!("GET /updates{query}"), &format!("Host: {host}"), "");
        Ui {
            process,
            folder,
            host: host.to_owned(),
            query: query.to_owned(),
            updates,
            events: Vec::new(),
            pulses: Vec::new(),
            lines: 0,
        }
    }

    fn status(&self, start: &str, headers: &str, body: &str) -> u16 {
        request(&self.host, start, headers, body).lines().next().unwrap().unwrap()[9..12]
            .parse()
            .unwrap()
    }

    fn post(&self, path: &str, body: &str) -> u16 {
        self.status(
            &format!("POST {path}{}", self.query),
            &format!("Host: {0}\r\nOrigin: http://{0}", self.host),
            body,
        )
    }

    /// Applies updates until one is as wanted, and returns it.
    #[expect(clippy::disallowed_methods, reason = "a test that would hang fails instead")]
    fn wait(&mut self, is_wanted: impl Fn(&Value) -> bool) -> Value {
        let started = Instant::now();
        for line in (&mut self.updates)
            .lines()
            .map(Result::unwrap)
            .take_while(|_| started.elapsed() < Duration::from_secs(300))
        {
            let Some(update) = line.strip_prefix("data: ").map(parsed) else { continue };
            if update["messages"].is_array() {
                self.pulses.push(update);
                continue;
            }
            self.events.truncate(update["keep"].as_u64().unwrap() as usize);
            self.events.extend_from_slice(update["events"].as_array().unwrap());
            if is_wanted(&update) {
                return update;
            }
        }
        panic!("the update did not come");
    }

    /// Runs a line. A command behind it shows when it is done.
    fn run(&mut self, line: &str) -> Value {
        self.lines += 1;
        let end = format!("where line{}.", self.lines);
        assert_eq!([self.post("/command", line), self.post("/command", &end)], [204, 204]);
        self.wait(|update| update["events"].to_string().contains(&end))
    }

    fn count(&self, part: &str) -> usize {
        self.events
            .iter()
            .filter(|event| event["text"].as_str().is_some_and(|text| text.contains(part)))
            .count()
    }

    fn end(&mut self, saved: &str) -> String {
        self.end_by(Signal::INT, saved)
    }

    fn end_by(&mut self, signal: Signal, saved: &str) -> String {
        kill_process(Pid::from_child(&self.process), signal).unwrap();
        assert!(self.process.wait().unwrap().success());
        fs::read_to_string(self.folder.path().join(saved)).unwrap()
    }
}

impl Drop for Ui {
    fn drop(&mut self) {
        drop((self.process.kill(), self.process.wait()));
    }
}

#[test]
fn foreign_requests_and_file_commands_are_rejected() {
    let mut ui = Ui::start(&[]);
    let (own, other) = (format!("Host: {}", ui.host), Ui::start(&[]));
    assert_eq!(ui.status(&format!("GET /{}", ui.query), &own, ""), 200);

    let posts = "command speed complete stop continue undo replay preview layer save".split(' ');
    for start in &posts
        .map(|path| format!("POST /{path}"))
        .chain(["GET /", "GET /updates"].map(String::from))
        .collect::<Vec<_>>()
    {
        for (query, headers, status) in [
            ("", own.clone(), 403),
            ("?token=", own.clone(), 403),
            (&other.query, own.clone(), 403),
            (&ui.query, "Host: example.org".to_owned(), 421),
            (&ui.query, format!("{own}\r\nOrigin: http://example.org"), 403),
            (&ui.query, format!("{own}\r\nSec-Fetch-Site: same-site"), 403),
            (&ui.query, format!("{own}\r\nOrigin: http://{}", other.host), 403),
        ] {
            assert_eq!(
                ui.status(&format!("{start}{query}"), &headers, "kill node1"),
                status,
                "{start}{query} {headers}"
            );
        }
    }

    assert_eq!(["NaN", "-1", "11"].map(|speed| ui.post("/speed", speed)), [400; 3]);

    let rings = [r#"{"vnodes":0,"replicas":1}"#, r#"{"vnodes":1,"replicas":8}"#, "{}"];
    assert_eq!(rings.map(|ring| ui.post("/preview", ring)), [400; 3]);

    ui.run(
        "save a.html; source a; load a; dump a; lesson a; latency file:a; exit; benchmark; watch",
    );
    assert_eq!(
        [ui.count("KV-E147"), ui.count("not allowed in the browser"), ui.count("kill")],
        [6, 3, 0]
    );
    assert_eq!(fs::read_dir(ui.folder.path()).unwrap().count(), 0);
}

#[test]
fn only_a_new_session_in_memory_gets_clients_and_time() {
    let opening = "clients --rate 2 --keys 5";
    for (arguments, vnodes, openings) in [
        (&[][..], 4, 1),
        (&["--vnodes", "9"], 9, 1),
        (&["--data-dir", "data"], 128, 0),
        (&["/dev/null"], 128, 0),
    ] {
        let mut ui = Ui::start_plain(arguments);
        let first = ui.wait(|_| true);
        assert_eq!(first["settings"]["vnodes"], vnodes);
        assert_eq!(first["speed"], openings as f64);
        assert_eq!(first["client_rate"].is_number(), openings > 0);
        assert_eq!(ui.events.iter().filter(|event| event["text"] == opening).count(), openings);
    }
    let mut ui = Ui::start_plain(&["--save", "a.kvsim"]);
    assert!(replayable_script(&mut ui).contains(&format!("\n{opening}\n")));
}

#[test]
fn running_time_sends_pulses_and_no_command() {
    let mut ui = Ui::start_plain(&["--save", "a.kvsim"]);
    ui.post("/speed", "10");
    let update = ui.wait(|update| update["traffic"][2].is_object());
    assert!(update["traffic"][1]["ok"].as_u64() > Some(0));
    assert!(ui.pulses.iter().any(|pulse| pulse["messages"].to_string().contains("response")));
    assert_eq!(ui.count("advance"), 0);

    assert_eq!(ui.run("keys")["speed"], 10.0);
    assert_eq!(ui.count("kvsim:client"), 0);
    assert!(replayable_script(&mut ui).contains("\nadvance "));
}

#[test]
fn back_undoes_a_command_and_not_just_running_time() {
    let mut ui = Ui::start_plain(&["--save", "a.kvsim"]);
    // A change of shape replays the session, and must not pause it.
    let killed = ui.run("kill node2; config nodes 6")["virtual_us"].as_u64();
    ui.wait(|update| update["virtual_us"].as_u64() > killed);

    assert_eq!(ui.run("back 2")["speed"], 0.0);
    assert!(!ui.events.iter().any(|event| event["state"] == "down"));
    assert_eq!(ui.count("advance"), 0);
    ui.run("redo");
    assert!(replayable_script(&mut ui).contains("\nkill node2\n"));
}

#[test]
fn lesson_stops_running_time() {
    let mut ui = Ui::start_plain(&[]);
    assert_eq!(ui.run("lesson 11")["speed"], 0.0);
}

#[test]
fn looking_in_the_past_keeps_the_future() {
    for arguments in [&[][..], &["--data-dir", "data"]] {
        let mut ui = Ui::start(arguments);
        let hash = ui.run("put a 1; kill node1")["event_hash"].clone();
        for line in ["stats", "kil node2", "'open", "help; nodes", "consistency", "load a"] {
            let moment = json!({ "commands": 1, "virtual_us": 0, "line": line });
            ui.post("/continue", &moment.to_string());
            let update = ui.wait(|_| true);
            assert_eq!(update["event_hash"], hash, "{line}");
            assert_eq!(update["outcome"], "present", "{line}");
        }
        assert_eq!(ui.count("kil node2"), 1);
    }
}

#[test]
fn read_in_the_past_drops_no_command() {
    let mut ui = Ui::start(&[]);
    ui.run("put a 1; put b 2");
    ui.post("/continue", &json!({ "commands": 1, "virtual_us": 0, "line": "get a" }).to_string());
    assert_eq!(ui.wait(|_| true)["outcome"], "present");
    assert_eq!([ui.count("get a"), ui.count("put b 2")], [1, 1]);
}

#[test]
fn fault_at_the_first_instant_keeps_the_command_and_shows_its_outcome() {
    for (before, line, outcome) in [
        ("get a", "put a 1", "Stored on"),
        ("put a 1", "del a", "Deleted"),
        ("fill 100", "addnode node4", "node4"),
        ("begin", "get a", "(nil)"),
        ("get a", "fill 500", "Wrote 500 keys"),
        ("get a", "mput a 1 b 2 c 3", "Wrote 3 keys"),
    ] {
        let mut ui = Ui::start(&[]);
        ui.run(&format!("{before}; {line}"));
        let moment =
            json!({ "commands": 2, "virtual_us": 0, "line": "kill node3", "is_fault": true });
        ui.post("/continue", &moment.to_string());
        ui.wait(|_| true);

        let last = ui.events.iter().rposition(|event| event["text"] == line);
        let later = &ui.events[last.unwrap_or_else(|| panic!("`{line}` is missing"))..];
        let is_outcome = |event: &Value| {
            event["type"] == "answer" && event["text"].as_str().unwrap().contains(outcome)
        };
        assert!(later.iter().any(is_outcome), "{line}: {later:?}");
        assert!(later.iter().any(|event| event["text"] == "kill node3"), "{line}");
    }
}

#[test]
fn slider_asks_before_fewer_replicas_undo_a_write() {
    let mut ui = Ui::start(&["--nodes", "5", "--replicas", "5"]);
    ui.run("put a 1; put b 2 --consistency 3; put c 3 --consistency 3");
    let mut drag = |replicas| {
        ui.post("/gesture", &format!("config replicas {replicas}"));
        let update = ui.wait(|_| true);
        (update["settings"]["replicas"].clone(), update["question"].as_str().map(str::to_owned))
    };
    assert_eq!(drag(3), (json!(3), None));
    let (replicas, question) = drag(2);
    assert_eq!(replicas, 3);
    let question = question.unwrap();
    assert!(question.contains("`put b 2 --consistency 3` and 1 later write would fail"));
    assert!(!question.contains("rest of the line"), "{question}");

    ui.post("/confirm", "true");
    assert_eq!(ui.wait(|_| true)["settings"]["replicas"], 2);
}

#[test]
fn node_keeps_its_hue_whoever_comes_and_goes() {
    let mut ui = Ui::start(&["--nodes", "7"]);
    let changes = "removenode node2; addnode node2; removenode node7; addnode x; removenode node1";
    ui.run(&format!("{changes}; addnode node7; addnode y; removenode node3"));

    let mut hues = std::collections::BTreeMap::new();
    for ring in ui.events.iter().filter(|event| event["type"] == "ring") {
        for member in ring["members"].as_array().unwrap() {
            let first = hues.entry(member[0].to_string()).or_insert(&member[2]);
            assert_eq!(**first, member[2], "{member}");
        }
    }
    assert_eq!(hues.len(), 9);
}

#[test]
fn back_undoes_a_whole_gesture_which_prints_no_report() {
    let mut ui = Ui::start(&[]);
    ui.run("clients --rate 10; advance 1s");
    ui.post("/gesture", "clients stop; kill node1; get a; kill node2");
    ui.post("/gesture", "kill node3");
    ui.run("back");
    assert_eq!([ui.count("kill node2"), ui.count("requests succeeded")], [1, 0]);
    ui.run("back");
    assert_eq!(ui.events.iter().filter(|event| event["text"] == "clients stop").count(), 0);
    assert_eq!(ui.run("redo 1")["client_rate"], Value::Null);
    assert_eq!(ui.events.iter().filter(|event| event["text"] == "kill node2").count(), 1);
}

#[test]
fn goto_asks_before_it_removes_writes() {
    let mut ui = Ui::start(&["--data-dir", "data"]);
    ui.run("put a 1; put b 2");
    for (answer, writes_left) in [("false", 1), ("true", 0)] {
        ui.post("/command", "goto 0; kill node1");
        let asked = ui.wait(|update| update["question"].is_string());
        assert!(asked["question"].as_str().unwrap().contains("Undo 2 commands?"), "{asked}");
        assert_eq!(asked["data_dir"], "data");
        ui.post("/confirm", answer);
        ui.wait(|update| update["question"].is_null());
        let puts = ui.events.iter().filter(|event| event["text"] == "put b 2");
        assert_eq!([puts.count(), ui.count("kill node1")], [writes_left, 0]);
    }
}

#[test]
fn scenario_gets_keys_that_have_no_value() {
    let mut ui = Ui::start(&[]);
    assert_eq!(ui.run("put pear 1")["free_key"], "apple");
    assert_eq!(ui.run("mput apple 1 apple2 2")["free_key"], "apple3");
}

/// Only on Linux is the program that opens the browser looked up in the `PATH`.
#[cfg(target_os = "linux")]
#[test]
fn browser_gets_the_token_in_a_private_file() {
    use std::os::unix::fs::PermissionsExt;

    use crate::processes::world::patiently;

    let browser = tempfile::tempdir().unwrap();
    let launcher = browser.path().join("xdg-open");
    fs::write(&launcher, "#!/bin/sh\necho \"$@\" > arguments\n").unwrap();
    fs::set_permissions(&launcher, fs::Permissions::from_mode(0o755)).unwrap();
    let mut ui = Ui::spawn(Command::new(KVSIM).arg("ui").env("PATH", browser.path()));

    let arguments = patiently("the browser is opened", || {
        let line = fs::read_to_string(ui.folder.path().join("arguments")).ok()?;
        Some(line.strip_suffix('\n')?.to_owned())
    });
    assert!(!arguments.contains("token"), "{arguments}");
    assert_eq!(fs::metadata(&arguments).unwrap().permissions().mode() & 0o777, 0o600);
    let redirect = format!(r#"content="0;url=http://{}/{}""#, ui.host, ui.query);
    assert!(fs::read_to_string(&arguments).unwrap().contains(&redirect));

    // To the server, a redirect from a file comes from another site.
    let headers =
        format!("Host: {}\r\nSec-Fetch-Site: cross-site\r\nSec-Fetch-Dest: document", ui.host);
    assert_eq!(ui.status(&format!("GET /{}", ui.query), &headers, ""), 200);

    ui.end("arguments");
    assert!(!fs::exists(&arguments).unwrap());
}

#[test]
fn browser_without_token_gets_a_sentence() {
    let ui = Ui::start(&[]);
    let answer =
        std::io::read_to_string(request(&ui.host, "GET /", &format!("Host: {}", ui.host), ""))
            .unwrap();
    assert!(answer.contains("text/html"), "{answer}");
    assert!(answer.contains("Open the full URL"), "{answer}");
    assert!(!answer.contains(&ui.query));
}

#[test]
fn streamed_updates_match_recording() {
    let mut ui = Ui::start(&[
        concat!(env!("CARGO_MANIFEST_DIR"), "/examples/lecture.kvsim"),
        "--save",
        "a.html",
    ]);
    for line in ["clients 5 --for 200ms; advance 50ms", "advance 1s", "kill node1", "back", "'open"]
    {
        ui.run(line);
    }
    assert!(ui.run("put a 1")["keep"].as_u64() > Some(100));
    assert_eq!([ui.count("hidden by"), ui.count("Hidden by")], [1, 1]);
    assert_eq!(page_events(&ui.end("a.html")), ui.events);
}

/// The server refuses these steps before the session sees them.
#[test]
fn refused_line_spoils_its_transaction() {
    let mut ui = Ui::start(&[]);
    ui.run("begin; put a 1");
    let head = format!(
        "POST /command{} HTTP/1.0\r\nHost: {}\r\nContent-Length: 2000000\r\n\r\n",
        ui.query, ui.host
    );
    let mut too_long = TcpStream::connect(&ui.host).unwrap();
    too_long.write_all(head.as_bytes()).unwrap();
    assert!(BufReader::new(too_long).lines().next().unwrap().unwrap().contains(" 413 "));
    ui.run("commit");
    assert_eq!([ui.count("t1 is aborted"), ui.count("COMMIT")], [1, 0]);

    // The long command keeps the session busy, until its queue is full.
    ui.post("/command", "advance 10000h");
    while ui.post("/command", "clock") == 204 {}
    assert_eq!(["begin", "put a 1"].map(|line| ui.post("/command", line)), [503; 2]);
    ui.post("/stop", "");
    ui.wait(|update| update["events"].to_string().contains("event hash"));
    ui.run("commit");
    assert_eq!(ui.count("t2 is aborted"), 1);
}

#[test]
fn sighup_saves_session() {
    super::hangup::undo_nohup();
    let mut ui = Ui::start(&["--save", "a.kvsim"]);
    ui.run("put a 1");
    assert!(ui.end_by(Signal::HUP, "a.kvsim").contains("put a 1\n"));
}

#[test]
#[ignore = "slow"]
fn realtime_session_saves_replayable_script() {
    let mut ui = Ui::start(&["--save", "a.kvsim"]);
    ui.post("/speed", "10");
    for line in ["clients 2 --for 100ms", "kill node1", "put a 1"] {
        let then = ui.run(line)["virtual_us"].as_u64().unwrap();
        ui.wait(|update| update["virtual_us"].as_u64() > Some(then + 2_500_000));
    }
    assert_eq!(ui.run("back")["speed"], 0.0);
    replayable_script(&mut ui);
}

/// Returns the script of a session, after checking that it reaches the session's event hash.
fn replayable_script(ui: &mut Ui) -> String {
    let script = ui.end("a.kvsim");
    kvsim(ui.folder.path()).args(["run", "a.kvsim", "--save", "b.kvsim"]).output().unwrap();
    assert_eq!(fs::read_to_string(ui.folder.path().join("b.kvsim")).unwrap(), script);
    script
}

#[test]
fn continued_session_saves_replayable_script() {
    let mut ui = Ui::start(&["--save", "a.kvsim"]);
    ui.run("put a 1; put b 1; back; advance 5s; kill node1");
    ui.post("/continue", r#"{"commands": 3, "virtual_us": 2000000}"#);
    assert_eq!(
        ui.wait(|update| update["can_undo"] == true)["notice"],
        "Continued from 2.000 s, and dropped 2 later commands."
    );
    assert_eq!(ui.run("put c 1; get c")["can_undo"], false);
    assert!(replayable_script(&mut ui).contains("put a 1\nadvance 5s\ngoto 2s\nput c 1\nget c\n"));
}

#[test]
fn fault_on_paused_page_hits_the_commit() {
    let mut ui = Ui::start(&["--save", "a.kvsim"]);
    ui.run("begin; mput ann 90 bob 110; commit --via node1");
    ui.post("/continue", r#"{"commands": 3, "virtual_us": 12000, "line": "kill node1"}"#);
    ui.run("advance 3s; mget ann bob");
    assert_eq!([ui.count("It was coordinating t1"), ui.count("do not `begin` again")], [1, 1]);
    assert_eq!(ui.count("[t1] COMMIT"), 0);
    assert!(replayable_script(&mut ui).contains("goto 12ms\nkill node1\n"));
}

#[test]
fn undo_restores_dropped_writes_in_data_directory() {
    let mut ui = Ui::start(&["--data-dir", "data", "--save", "a.kvsim"]);
    let hash = ui.run("put a 1; put b 2")["event_hash"].clone();
    ui.post("/continue", r#"{"commands": 0, "virtual_us": 0, "line": "put c 3"}"#);
    assert_eq!(ui.wait(|update| update["notice"].is_string())["event_hash"], hash);
    ui.post("/continue", r#"{"commands": 0, "virtual_us": 0}"#);
    assert_ne!(ui.wait(|update| update["can_undo"] == true)["event_hash"], hash);
    ui.post("/undo", "");
    // The page cannot ask for the confirmation that a data directory needs.
    ui.run("config replicas 1");
    assert_eq!(ui.run("nodes")["event_hash"], hash);
    ui.end("a.kvsim");
    kvsim(ui.folder.path()).args(["--data-dir", "data", "-c", "dump keys.tsv"]).assert().success();
    assert!(fs::read_to_string(ui.folder.path().join("keys.tsv")).unwrap().contains("b\t2"));
}

#[test]
fn undo_returns_to_the_present_until_the_next_change() {
    let mut ui = Ui::start(&[]);
    ui.run("kill node1; kill node2; kill node3");
    for commands in [2, 1] {
        ui.post("/continue", &format!(r#"{{"commands": {commands}, "virtual_us": 0}}"#));
    }
    ui.post("/undo", "");
    ui.run("nodes");
    assert_eq!(ui.count("kill node"), 3);

    let change = r#"{"commands": 1, "virtual_us": 0, "line": "pause node2"}"#;
    ui.post("/continue", change);
    assert_eq!(ui.run("nodes")["can_undo"], true);
    assert_eq!([ui.count("kill node"), ui.count("pause node2")], [1, 2], "a command and its mark");
    ui.post("/undo", "");
    ui.run("nodes");
    assert_eq!([ui.count("kill node"), ui.count("pause node2")], [3, 0]);

    ui.post("/continue", change);
    assert_eq!(ui.run("resume node2")["can_undo"], false);
}

#[test]
fn undo_of_a_change_in_the_past_leaves_a_replayable_session() {
    let mut ui = Ui::start(&["--save", "a.kvsim"]);
    let hash = ui.run("put a 1; kill node1; put b 2; back; get a")["event_hash"].clone();
    let line = "config nodes 5; put c 3; put d 4; put e 5; put f 6";
    ui.post("/continue", &format!(r#"{{"commands": 1, "virtual_us": 0, "line": "{line}"}}"#));
    ui.post("/undo", "");
    assert_eq!(ui.run("nodes")["event_hash"], hash);
    ui.run("redo");
    assert!(replayable_script(&mut ui).contains("kill node1\nput b 2\n"));
}

#[test]
fn failed_command_in_the_past_keeps_the_future() {
    let mut ui = Ui::start(&[]);
    let hash = ui.run("put a 1; kill node1")["event_hash"].clone();
    // The second would succeed in the present.
    for (line, error) in [("kill node9", "no node named"), ("restart node1", "node1 is")] {
        ui.post("/continue", &format!(r#"{{"commands": 0, "virtual_us": 0, "line": "{line}"}}"#));
        let update = ui.wait(|update| update["notice"].to_string().contains(error));
        assert_eq!(update["event_hash"], hash, "{line}");
    }
}

#[test]
fn command_stopped_at_its_end_is_replayable() {
    let mut ui = Ui::start(&["--save", "a.kvsim"]);
    ui.run("put a 1; goto 150ms; advance 300ms; goto 150ms; put b 1");
    ui.post("/continue", r#"{"commands": 3, "virtual_us": 150000}"#);
    ui.run("back");
    replayable_script(&mut ui);
}

#[test]
fn replay_names_a_different_result() {
    let mut ui = Ui::start(&[]);
    ui.run("put a 1 --consistency three; config replicas 2");
    assert_eq!(ui.count("three` now fails"), 1);
}

#[test]
fn continuing_keeps_the_commands_of_a_lesson() {
    let mut ui = Ui::start(&[]);
    ui.run("lesson 11; kill node1");
    ui.post("/continue", r#"{"commands": 0, "virtual_us": 0}"#);
    assert_eq!(ui.wait(|update| update["can_undo"] == true)["lesson"], "question");
    assert_eq!([ui.count("kill node4"), ui.count("kill node1")], [1, 0]);
}

#[test]
fn lesson_reports_choice_goals_and_progress() {
    let mut ui = Ui::start(&[]);
    let open = ui.run("lesson 1; b");
    assert!(ui.events.iter().any(|event| event["type"] == "choice" && event["choice"] == 1));
    assert_eq!(open["goals"][0][1], false);
    assert_eq!(open["solved"], json!([]));

    // A hint must not become a step of the lesson.
    let paragraphs = |ui: &Ui| ui.events.iter().filter(|event| event["type"] == "say").count();
    let before = paragraphs(&ui);
    ui.run("hint");
    assert_eq!(paragraphs(&ui), before);

    assert_eq!(ui.run("solution")["solved"], json!([]));
    assert_eq!(ui.run("again; removenode node1")["solved"], json!([1]));
}

#[test]
fn lesson_continues_from_the_solved_cluster() {
    let mut ui = Ui::start(&[]);
    // The `back` leaves an undone command, so the reads that solve the exercise are a detour.
    let solved = ui.run("lesson 4; c; get d; back; get a; get d");
    assert_eq!(solved["lesson"], "solved");
    assert_eq!(solved["steps_ahead"], 4);

    assert_eq!(ui.run("get x; kill node1")["lesson"], "solved");
    assert_eq!(ui.count("node1 is down"), 1);
    assert_eq!(ui.run("next")["lesson"], "question");
    assert_eq!([ui.count("kill node1"), ui.count("get a")], [0, 1]);
    assert_eq!(ui.events.iter().filter(|event| event["type"] == "solved").count(), 1);
}

#[test]
fn undo_reopens_a_solved_exercise() {
    let mut ui = Ui::start(&[]);
    ui.run("lesson 5; c; kill node1 --power-loss; restart node1");
    for (line, state) in [("back", "exercise"), ("redo", "solved"), ("again", "exercise")] {
        assert_eq!(ui.run(line)["lesson"], state, "{line}");
    }
    // Solving the first exercise twice does not solve the second one.
    let solved = ui.run("kill node1 --power-loss; restart node1");
    assert_eq!(solved["solved"], json!([]));
}

#[test]
fn replayed_error_suggests_no_refused_move() {
    let mut ui = Ui::start(&[]);
    ui.run("lesson 13; c; put seat bob --via node3; advance 1s; back");
    assert_eq!([ui.count("type `hint`"), ui.count("heal network")], [1, 0]);
}

#[test]
fn next_leaves_a_lesson_that_ends_with_its_exercise() {
    let directory = tempfile::tempdir().unwrap();
    let own = directory.path().join("own");
    fs::write(&own, "# exercise: Write.\n# goal: writes = 1\n").unwrap();
    let mut ui = Ui::start(&[own.to_str().unwrap()]);
    assert_eq!(ui.run("put a 1")["lesson"], "solved");
    assert_eq!(ui.run("next")["lesson"], Value::Null);
}

#[test]
fn save_keeps_the_answers_to_the_lesson_of_the_file() {
    let lesson = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&lesson, "# exercise: Write.\n# goal: writes = 1\n").unwrap();
    let mut ui = Ui::start(&[lesson.path().to_str().unwrap(), "--save", "ann.kvsim"]);
    let update = ui.run("put a 1; next; put b 2; lesson 1; a");
    assert_eq!(update["file_lesson"]["is_open"], false);
    assert_eq!(ui.end("ann.kvsim"), "# answer to exercise 1: Write.\nput a 1\n# solved\n");
}

#[test]
fn lesson_has_no_running_time() {
    let mut ui = Ui::start(&[]);
    ui.post("/speed", "1");
    ui.wait(|update| update["speed"] == 1.0);
    assert_eq!(ui.run("lesson 17")["speed"], 0.0);

    // Nor can the page start its time.
    ui.post("/speed", "1");
    assert_eq!(ui.run("nodes")["speed"], 0.0);
}

#[test]
fn replayed_session_saves_replayable_script() {
    let mut ui = Ui::start(&["--save", "a.kvsim"]);
    ui.run("put a 1; advance 9s; goto 1s; addnode node4");
    ui.run("config vnodes 4; config replicas 2");
    assert_eq!(
        ui.run("get a")["settings"],
        json!({ "vnodes": 4, "replicas": 2, "read": 2, "write": 2 })
    );
    let script = replayable_script(&mut ui);
    assert!(script.contains("config replicas 2\nadvance 9s"), "{script}");
    assert!(script.contains("9s\ngoto "), "{script}");
}

#[test]
#[ignore = "slow"]
fn lessons_accept_only_correct_solutions() {
    let mut ui = Ui::start(&[]);
    for (number, (right, wrong)) in (1..).zip(SOLUTIONS) {
        assert_eq!(ui.run(&format!("lesson {number}"))["lesson"], "question");
        let answers = opening_answers(number);
        assert_eq!(ui.run(&format!("{answers}; {wrong}"))["lesson"], "exercise", "{wrong}");
        ui.run("again");
        for command in right.split("; ") {
            if ui.run(command)["lesson"] == "solved" {
                ui.run("next");
            }
        }
        // The letter answers a closing question, if there is one.
        assert_eq!(ui.run("a")["lesson"], "end", "{right}");
        let solved = ui.events.iter().filter(|event| event["type"] == "solved");
        assert_eq!(solved.count(), exercises(number));
    }
    assert_eq!(ui.run("leave")["lesson"], Value::Null);
}
