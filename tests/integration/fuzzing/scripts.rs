//! Scripts as anybody may write them, run as `kvsim run` runs them.

use std::cell::RefCell;
use std::io::{self, Write};
use std::rc::Rc;

use kvsim::SyncPolicy;
use kvsim::repl::{LineSource, OutputFormat, Printer, SessionOptions, SessionStatus, run_into};
use kvsim_core::types::MAX_REPLICAS;
use kvsim_sim::cluster::ClusterConfig;
use serde_json::Value;

use super::sessions::json_session;
use super::supply::Supply;

/// The bytes choose a cluster and a script. Whatever the script does, it ends, every answer and
/// every error is one object of JSON, `check` finds nothing at its end, and the same script says
/// the same again.
pub fn judge(bytes: &[u8]) {
    let mut supply = Supply(bytes);
    let config = config(&mut supply);
    let nodes = supply.one_of(&[3, 1, 5, 0]);
    let script = script(&mut supply);
    let format = if supply.flag() { OutputFormat::Text } else { OutputFormat::Json };
    runs(&script, &SessionOptions { format, ..json_session(nodes, config) });
}

/// Like [`judge`], for a script that was written down.
pub fn judge_text(script: &str) {
    runs(script, &SessionOptions::default());
}

fn runs(script: &str, options: &SessionOptions) {
    let checked = SessionOptions {
        format: OutputFormat::Json,
        input: LineSource::Text(format!("{script}check\nheal\nadvance 5s\ncheck\n")),
        ..options.clone()
    };
    let (results, asides) = ran(&checked);
    let objects: Vec<Value> =
        (results.lines().chain(asides.lines()).filter(|line| line.starts_with('{')))
            .map(|line| {
                serde_json::from_str(line)
                    .unwrap_or_else(|error| panic!("{error}: {line}\n{script}"))
            })
            .collect();
    assert!(results.lines().all(|line| line.starts_with('{')), "{script}{results}");
    let checks: Vec<&Value> =
        objects.iter().filter_map(|object| object.get("violations")).collect();
    assert!(checks.len() >= 2, "not checked:\n{script}{results}{asides}");
    for found in checks {
        assert_eq!(found, &Value::Array(Vec::new()), "{options:?}\n{script}");
    }
    if options.format == OutputFormat::Text {
        let again = SessionOptions { format: OutputFormat::Text, ..checked.clone() };
        assert_eq!(ran(&again), ran(&again), "{script}");
    } else {
        assert_eq!(ran(&checked), (results, asides), "{script}");
    }
}

/// What is written to both streams.
fn ran(options: &SessionOptions) -> (String, String) {
    let (results, asides) = (Written::default(), Written::default());
    let output = Printer::to(options.format, Box::new(results.clone()), Box::new(asides.clone()));
    assert_ne!(run_into(options, output).unwrap(), SessionStatus::Interrupted);
    (results.text(), asides.text())
}

/// A stream that keeps what is written.
#[derive(Clone, Default)]
pub(super) struct Written(Rc<RefCell<Vec<u8>>>);

impl Written {
    pub(super) fn text(&self) -> String {
        String::from_utf8(self.0.borrow().clone()).expect("what is written is escaped")
    }
}

impl Write for Written {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.borrow_mut().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(super) fn config(supply: &mut Supply<'_>) -> ClusterConfig {
    let sync = supply.one_of(&[SyncPolicy::Interval, SyncPolicy::Always, SyncPolicy::Never]);
    let replicas = supply.one_of(&[3, 1, 2, 5, MAX_REPLICAS as u8]);
    ClusterConfig {
        replicas,
        vnodes: 8,
        cache_entries: 4,
        sync,
        seed: supply.byte().into(),
        ..ClusterConfig::default()
    }
}

fn script(supply: &mut Supply<'_>) -> String {
    let mut script = String::new();
    for _ in 0..MAX_COMMANDS {
        if supply.is_empty() {
            break;
        }
        let form = supply.one_of(FORMS);
        script.push_str(&command(form, supply));
        // A statement of its own line, or behind others on it.
        script.push_str(if supply.byte() < 200 { "\n" } else { ";" });
    }
    script + "\n"
}

/// Returns a form with all its choices made.
pub(super) fn command(form: &str, supply: &mut Supply<'_>) -> String {
    let words =
        |form: &str| form.split(' ').map(|word| filled(word, supply)).collect::<Vec<_>>().join(" ");
    form.split("; ").map(words).collect::<Vec<_>>().join("; ") + " "
}

/// The word that stands for a choice, chosen; any other as it is.
fn filled(word: &str, supply: &mut Supply<'_>) -> String {
    let choices: &[&str] = match word {
        "NODE" => &["node1", "node2", "node3", "node4", "node5", "nobody"],
        "NEW" => &["node4", "node5", "node6", "Node1", "-x", "a/b"],
        "KEY" => &["k1", "k2", "k3", "k4", "kvsim:client:1", "\"\\x00\\xff\"", "\"\""],
        "VALUE" => &["1", "two", "''", "\"\\x1b[2J\"", "--ttl"],
        "GOOD_KEY" => &["k1", "k2", "k3", "k4"],
        "NAME" => &["ann", "bob", "t1"],
        "LEVEL" => &["quorum", "one", "two", "three", "all", "most"],
        "SPAN" => &["100ms", "1us", "0s", "1s", "3s", "20s", "1.5h", "5"],
        // Time that is played: an hour and a half of it would take a minute.
        "WAIT" => &["100ms", "1us", "0s", "1s", "3s", "11s", "-1s"],
        "OFFSET" => &["+400ms", "-2s", "0s", "1000d", "-1000d"],
        "SIDES" => &[
            "node1 | node2,node3",
            "node1,node2 | node3,node4",
            "node2 -> node1",
            "node1 | node1",
            "a |",
        ],
        "SCOPE" => &["all", "network", "disk", "clock", "nothing"],
        "PERCENT" => &["0%", "5%", "50%", "100%", "101%"],
        "LATENCY" => &[
            "const:1",
            "uniform:1,30",
            "exp:2",
            "pareto:1,0.1",
            "mix:50%const:1+50%exp:0.01",
            "const:3600000",
        ],
        "FACTOR" => &["1x", "10x", "10000x", "0x"],
        "DISK" => &["ok", "full", "slow", "failing", "wet"],
        "STAGE" => &["fencing", "copying", "reading", "retiring", "settled"],
        "COUNT" => &["1", "3", "20", "0", "18446744073709551615"],
        "CLIENTS" => &["1", "5", "20", "0", "100000"],
        "WEIGHT" => &["1", "0.5", "3", "0.001", "600"],
        "KIND" => &["elect", "suspect", "kill", "answer", "none"],
        "COMMAND" => &["put", "get", "advance", "pt"],
        "NONSENSE" => &[
            "puf",
            "\"",
            "put",
            "get a b c",
            "# x",
            "kill",
            "--",
            ";;",
            "addnode",
            "\\",
            "\u{202e}",
            "{\"a\":1}",
        ],
        _ => return word.to_owned(),
    };
    supply.one_of(choices).to_owned()
}

/// Commands, the data's and the faults' more than once. `forms_cover_the_grammar` names those that
/// are left out.
#[rustfmt::skip]
pub const FORMS: &[&str] = &[
    "put KEY VALUE", "put KEY VALUE --via NODE --consistency LEVEL", "put KEY VALUE --ttl SPAN",
    "put KEY VALUE", "get KEY", "get KEY --via NODE --consistency LEVEL", "get -q KEY",
    "exists KEY", "del KEY", "del KEY --via NODE", "del KEY KEY KEY", "ttl KEY", "keys k*",
    "kill NODE NODE", "restart all", "pause NODE NODE", "resume all", "slow zone:a FACTOR",
    "mput KEY VALUE KEY VALUE KEY VALUE --consistency LEVEL", "mget KEY KEY KEY",
    "explain put KEY VALUE", "explain get KEY", "incr KEY", "incr GOOD_KEY --via NODE",
    "put KEY VALUE --if VALUE", "put KEY VALUE --if-absent", "explain incr GOOD_KEY", "fill 3",
    "begin", "begin NAME", "begin; incr GOOD_KEY; incr GOOD_KEY",
    "begin NAME; mput GOOD_KEY 1 GOOD_KEY 2", "switch", "switch NAME", "abort", "commit",
    "commit NAME", "commit --via NODE", "explain commit", "begin; mput k1 1 k2 2; commit",
    "begin; mput GOOD_KEY 3 GOOD_KEY 4; del GOOD_KEY; commit",
    "begin; get GOOD_KEY; put GOOD_KEY 5; commit --via NODE", "wait failover", "show GOOD_KEY",
    "check --history", "load missing.tsv", "dump missing/file.tsv", "source missing.kvsim",
    "addnode NEW", "addnode NEW --weight WEIGHT", "addnode NEW --via NODE", "removenode NODE",
    "removenode NODE --force", "removenode NODE NODE --force", "plan addnode NEW --weight WEIGHT",
    "plan removenode NODE", "repair", "repair", "kill NODE", "kill NODE", "kill NODE --power-loss",
    "kill NODE --at STAGE", "kill NODE --at STAGE --power-loss", "restart NODE", "restart NODE",
    "restart NODE", "pause NODE", "resume NODE", "resume NODE", "partition SIDES",
    "partition SIDES", "heal SCOPE", "heal", "drop PERCENT", "duplicate PERCENT", "latency LATENCY",
    "slow NODE FACTOR", "skew NODE OFFSET", "disk NODE DISK", "disk NODE DISK", "advance WAIT",
    "advance WAIT", "advance WAIT", "step COUNT", "step", "back", "back COUNT", "redo",
    "redo COUNT", "reset --yes", "goto WAIT", "clients CLIENTS --for WAIT",
    "clients CLIENTS --for WAIT --mix 9/1 --consistency LEVEL", "consistency LEVEL", "clients stop",
    "clients --rate 5 --keys 20",
    "config", "config cache-entries 2", "config sync always", "config sync never",
    "config capacity 500", "config capacity off", "config queue 5", "config timeout 300ms",
    "config hedge 1ms", "config vnodes 4", "config nodes 4", "config zones 2", "config replicas 2",
    "config seed 9", "config read one", "config latency exp:1", "config max-value 4",
    "put GOOD_KEY 1; goto 7200us",
    "begin; mput k1 1 k2 2; commit; goto 13ms", "clear --data --yes", "clear --data", "clear",
    "keys", "keys NODE", "count", "where KEY", "nodes", "show", "stats", "members",
    "members --as NODE", "leader", "ring", "ring --tokens", "metrics", "events COUNT",
    "events --kind KIND --node NODE", "clock", "check", "history", "help", "help COMMAND",
    "NONSENSE", "NONSENSE NONSENSE", "COMMAND KEY NONSENSE", "put KEY VALUE NONSENSE",
];

/// The commands that only look. Their arguments can be parsed: in a transaction, any other line
/// would be a failed step.
#[rustfmt::skip]
pub const LOOKS: &[&str] = &[
    "stats", "stats", "check", "check", "check --all", "count", "keys", "keys NODE", "nodes",
    "show", "show NODE", "show GOOD_KEY", "where GOOD_KEY", "ring", "ring GOOD_KEY",
    "ring --tokens", "members", "members --as NODE", "leader", "metrics", "log NODE", "cache NODE",
    "events", "clock", "plan addnode node6", "plan removenode NODE", "consistency", "balance",
    "balance --nodes 4 --vnodes 8", "history", "help", "lesson", "clear",
];

/// Of one script, so that none takes long.
const MAX_COMMANDS: usize = 40;
