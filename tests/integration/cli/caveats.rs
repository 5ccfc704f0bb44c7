//! Raises each caveat, and looks for it in every output that shows a measure which it touches.

use std::fs;

use serde_json::Value;
use tempfile::TempDir;

use crate::cli::{kvsim, objects, text};

/// A way to raise a caveat.
struct Case {
    name: &'static str,
    /// A part of its sentence.
    words: &'static str,
    flags: &'static str,
    script: &'static str,
    touches: &'static str,
    /// The outputs besides those of `sweep` that show a measure which it touches.
    outputs: &'static [Output],
}

#[derive(Clone, Copy, PartialEq)]
enum Output {
    Report,
    /// The picture of `clients --every`.
    Plots,
    Config,
}

const EVERYWHERE: &[Output] = &[Output::Report, Output::Plots, Output::Config];
const CASES: [Case; 11] = [
    Case {
        name: "few_requests",
        words: "Too few requests succeeded for the p99 latency",
        flags: "",
        script: "clients --keys 5 --for 400ms --every 200ms; advance 1s",
        touches: "p99",
        outputs: EVERYWHERE,
    },
    Case {
        name: "missing_keys",
        words: "No read found its key.",
        flags: "",
        script: "clients --trace keys.txt --for 400ms --every 200ms; advance 1s",
        touches: "error_share",
        outputs: EVERYWHERE,
    },
    Case {
        name: "trace_ended_early",
        words: "The trace ended before the last fault",
        flags: "",
        script: "fill 9; clients --trace keys.txt --rate 1000; advance 1s; kill node1",
        touches: "error_share",
        outputs: &[Output::Config],
    },
    Case {
        name: "few_nodes",
        words: "each key has only 2 replicas instead of 3",
        flags: "--nodes 2",
        script: "clients --keys 5 --for 400ms --every 200ms; advance 1s",
        touches: "goodput",
        outputs: EVERYWHERE,
    },
    Case {
        name: "filling_caches",
        words: "The caches were still filling.",
        flags: "",
        script: "clients --keys 100 --for 400ms; advance 1s",
        touches: "hit_rate",
        outputs: &[Output::Report],
    },
    Case {
        name: "stalls",
        words: "stalled",
        flags: "--nodes 1 --replicas 1",
        script: "clients 1 --keys 1 --for 1s --every 500ms; advance 200ms; pause node1; \
                 advance 500ms; resume node1; advance 1s",
        touches: "p50",
        outputs: EVERYWHERE,
    },
    Case {
        name: "client_limit",
        words: "hit their limit of 100,000 requests per second",
        flags: "--nodes 1 --replicas 1 --latency const:0",
        script: "clients 10 --keys 1 --mix 100/0 --for 20ms --every 10ms; advance 1s",
        touches: "goodput",
        outputs: EVERYWHERE,
    },
    Case {
        name: "write_backs",
        words: "Reads found replicas that differ",
        flags: "--capacity 5000 --hints off",
        script: "kill node1; fill 100; restart node1; \
                 clients --mix 100/0 --consistency all --for 400ms --every 200ms; advance 1s",
        touches: "goodput",
        outputs: EVERYWHERE,
    },
    Case {
        name: "uncounted_losses",
        words: "still down after a power loss",
        flags: "",
        script: "put a 1; kill node1 --power-loss",
        touches: "lost_writes",
        outputs: &[Output::Config],
    },
    Case {
        name: "unmeasured_clients",
        words: "warm-up",
        flags: "",
        script: "clients --keys 5 --warmup 1s; advance 100ms; clients stop",
        touches: "goodput",
        outputs: &[Output::Report, Output::Config],
    },
    Case {
        name: "one_ring",
        words: "All seeds share one ring",
        flags: "--nodes 5",
        script: "fill 20",
        touches: "fullest",
        outputs: &[],
    },
];

/// A directory with a trace of nine keys.
struct Lab(TempDir);

impl Lab {
    fn new() -> Lab {
        let folder = tempfile::tempdir().unwrap();
        let keys: String = (0..100).map(|read| format!("key{}\n", read % 9 + 1)).collect();
        fs::write(folder.path().join("keys.txt"), keys).unwrap();
        Lab(folder)
    }

    /// Returns standard output.
    fn run(&self, flags: &str, script: &str) -> String {
        let mut command = kvsim(self.0.path());
        text(&command.args(flags.split_whitespace()).args(["-c", script]).output().unwrap().stdout)
    }

    fn prose(&self, flags: &str, script: &str) -> String {
        one_line(&self.run(flags, script))
    }

    /// Returns the last answer that has caveats, or else the clients' report.
    fn object(&self, flags: &str, script: &str) -> Value {
        let all = objects(self.run(&format!("{flags} --format json"), script).as_bytes());
        let has_caveats = |it: &Value| it["caveats"].is_object() || it["runs"].is_array();
        let solicited = all.iter().rfind(|it| has_caveats(it) && it["unsolicited"].is_null());
        solicited.or(all.iter().rfind(|it| has_caveats(it))).unwrap().clone()
    }

    /// Returns what `--save` writes to a file with this extension.
    fn saved(&self, flags: &str, script: &str, extension: &str) -> String {
        self.run(&format!("{flags} --save out.{extension}"), script);
        let path = self.0.path().join(format!("out.{extension}"));
        let content = fs::read_to_string(&path).unwrap_or_default();
        let _ = fs::remove_file(path);
        content
    }

    /// Returns the words of a saved picture.
    fn picture(&self, flags: &str, script: &str) -> String {
        let svg = self.saved(flags, script, "svg");
        let texts = svg.lines().filter_map(|line| line.strip_suffix("</text>")?.split_once('>'));
        one_line(&texts.map(|(_, words)| words).collect::<Vec<_>>().join(" "))
    }
}

fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[track_caller]
fn assert_has(output: &str, words: &str) {
    assert!(output.contains(words), "no '{words}' in: {output:.3000}");
}

#[test]
fn sweep_has_the_caveats_of_its_measures_in_every_format() {
    let lab = Lab::new();
    for Case { name, words, flags, script, touches, .. } in CASES {
        let sweep = |measures| format!("sweep {flags} --vary phi 8 --seeds 1 --measure {measures}");
        // A measure without data has no plot.
        let flags = sweep(format!("{touches},nodes"));
        assert_has(&lab.prose(&flags, script), words);
        assert_has(&lab.saved(&flags, script, "html"), words);
        if name != "unmeasured_clients" {
            assert_has(&lab.picture(&flags, script), words);
        }
        assert!(lab.object(&flags, script)["runs"][0]["caveats"][name].is_object(), "{name}");
        let csv = lab.run(&format!("{flags} --format csv"), script);
        assert!(csv.lines().next().unwrap().ends_with(",caveats"), "{csv}");
        assert_has(csv.rsplit_once(',').unwrap().1, name);

        let untouched = sweep("nodes".to_owned());
        assert!(!lab.prose(&untouched, script).contains(words), "{name}");
        assert!(lab.run(&format!("{untouched} --format csv"), script).ends_with(",\n"), "{name}");
    }
}

#[test]
fn session_has_the_caveats_of_its_measures_in_every_output() {
    let lab = Lab::new();
    for Case { name, words, flags, script, touches, outputs } in CASES {
        // The commands after the script must say it again.
        let last_answer = |command: &str| {
            let output = lab.prose(flags, &format!("{script}; clock; {command}"));
            output.rsplit_once("event hash").unwrap().1.to_owned()
        };
        assert_has(&last_answer(&format!("sweep phi 8 --seeds 1 --measure {touches}")), words);
        assert_eq!(last_answer("config phi 9").contains(words), outputs.contains(&Output::Config));
        if outputs.contains(&Output::Config) {
            let object = lab.object(flags, &format!("{script}; config phi 9"));
            let has_it = |field: &str| object[field][name].is_object();
            assert!(has_it("caveats") && has_it("caveats_before"), "{name}: {object}");
        }
        if outputs.contains(&Output::Report) {
            assert_has(&lab.prose(flags, script), words);
            assert_has(&lab.saved(flags, script, "html"), words);
            assert!(lab.object(flags, script)["caveats"][name].is_object(), "{name}");
        }
        if outputs.contains(&Output::Plots) {
            assert_has(&lab.picture(flags, script), words);
        }
    }
}

#[test]
fn plan_has_its_caveats_in_every_output() {
    let lab = Lab::new();
    for (name, words, script) in [
        ("few_nodes", "only 2 replicas instead of 3", "plan removenode node1 node2 node3"),
        ("nodes_down", "node1 is down, so the change", "kill node1; plan addnode x"),
        ("unlisted_keys", "whose replicas are all down", "kill node1 node2 node3; plan addnode x"),
        (
            "missing_copies",
            "The senders lack",
            "kill node1; fill 90; restart node1; plan addnode x",
        ),
    ] {
        let (flags, script) = ("--nodes 5 --hints off", &format!("fill 30; {script}"));
        assert_has(&lab.prose(flags, script), words);
        assert_has(&lab.picture(flags, script), words);
        assert_has(&lab.saved(flags, script, "html"), words);
        assert!(lab.object(flags, script)["caveats"][name].is_object(), "{name}");
    }
    assert_eq!(
        lab.object("--nodes 5", "fill 9; plan removenode node1")["caveats"].to_string(),
        "{}"
    );
}

#[test]
fn sweep_and_config_name_the_rows() {
    let lab = Lab::new();
    let output = lab.prose("sweep --vary replicas 3 5 7 --measure no_quorum_share", "fill 9");
    assert_has(&output, "With replicas 5 and replicas 7: There are fewer nodes than replicas");
    let grid = |nodes| format!("sweep --vary replicas 3 5 --vary nodes {nodes} --measure failed");
    assert_has(&lab.prose(&grid("3 4"), "fill 9"), "With replicas 5: There are fewer");
    assert_has(&lab.prose(&grid("3 5"), "fill 9"), "With (replicas 5, nodes 3): There are too few");

    let output = lab.prose("--nodes 2", "clients --keys 5; advance 2s; config nodes 3");
    assert_has(&output, "Before: There are too few nodes");
    let output = lab.prose("", "clients --rate 900 --keys 5; advance 500ms; config capacity 100");
    assert!(!output.contains("still wait"), "{output}");
    let overload = "clients --rate 900 --keys 5; advance 500ms; config phi 9";
    assert_has(&lab.prose("--capacity 100", overload), "requests that still wait");
    assert!(lab.object("--capacity 100", overload)["caveats"]["waiting_requests"].is_object());
}

#[test]
fn percentile_needs_its_requests() {
    let lab = Lab::new();
    let script = "clients --rate {rate} --mix 0/100 --keys 5 --for 1s";
    let output = lab.prose("sweep --vary rate 50 500 --measure p99,p999", script);
    assert_has(
        &output,
        "With rate 50: Too few requests succeeded for the p99 latency (under 100) and",
    );
    assert_has(&output, "With rate 500: Too few requests succeeded for the p99.9 latency");

    // The latencies differ, so the sweep would choose all of them.
    let output = lab.prose("sweep --vary latency 1ms 9ms", &script.replace("{rate}", "200"));
    assert!(output.contains("p99 (ms)") && !output.contains("p999"), "{output}");
    assert!(!lab.prose("", "clients --keys 5; advance 100ms; clock").contains("ms. Too few"));

    let (flags, script) = ("", "clients --keys 5 --for 4s --every 200ms; advance 5s");
    assert_has(&lab.picture(flags, script), "In 20 intervals, under 100 requests succeeded");
    assert_eq!(lab.object(flags, script)["caveats"]["sparse_intervals"]["intervals"], 20);
}

#[test]
fn varied_period_of_repair_is_a_caveat() {
    let lab = Lab::new();
    let has_it = |vary, script| {
        let flags = format!("sweep {vary} --seeds 1 --measure stale_reads");
        lab.prose(&flags, script).contains("multiples of the period")
    };
    assert!(has_it("--vary repair 10s 20s", "get a"));
    assert!(has_it("--vary period 10s 20s", "config repair {period}"));
    assert!(!has_it("--repair 10s --vary phi 8 9", "get a"));

    let flags = "sweep --vary repair 10s 20s --seeds 1 --measure stale_reads";
    assert_has(&lab.picture(flags, "get a"), "multiples of the period");
    assert_has(&lab.saved(flags, "get a", "html"), "multiples of the period");
    assert_has(&lab.run(&format!("{flags} --format csv"), "get a"), "repair_timing");
    assert!(lab.object(flags, "get a")["runs"][0]["caveats"]["repair_timing"].is_object());
}

#[test]
fn mean_says_in_how_many_runs() {
    let lab = Lab::new();
    let flags = "sweep --nodes 12 --vary vnodes 1 128 --seeds 20 --measure no_copy_share";
    let script = "fill 300; kill --random 3";
    let runs = lab.object(flags, script)["runs"].as_array().unwrap().clone();
    let outputs = [lab.prose(flags, script), lab.picture(flags, script)];
    for row in runs.chunks(20) {
        let count = row.iter().filter(|run| run["no_copy_share_percent"] != 0).count();
        for output in &outputs {
            assert_has(output, &format!("in {count} of 20 runs"));
        }
    }
    assert!(!lab.prose(&flags.replace("no_copy_share", "fullest"), script).contains("of 20 runs"));
}

#[test]
fn picture_has_every_fault_or_says_what_it_lacks() {
    let lab = Lab::new();
    let restarts = |count: usize, node: fn(usize) -> usize| {
        let one = |nth| format!("kill node{0}; advance 20ms; restart node{0}; ", node(nth));
        let all: String = (1..=count).map(one).collect();
        format!("clients --keys 5 --for 100s --every 1s; {all}advance 2s; clients stop")
    };
    let bands = |svg: &str| svg.matches(r#"fill-opacity="0.2""#).count() / 2;

    let rolling = restarts(100, |nth| nth);
    let svg = lab.saved("--nodes 100 --vnodes 4", &rolling, "svg");
    assert_eq!(bands(&svg), 100);
    assert_has(&svg, "100 times: first node1 down, last node100 down");
    assert_has(&svg, "<title>100 requests per second (50% reads) for ");

    let zone = "clients --keys 5 --for 2s --every 1s; kill zone:a; advance 1s; restart zone:a";
    let svg = lab.saved("--nodes 9 --zones 3", zone, "svg");
    assert_eq!(bands(&svg), 1);
    assert_has(&svg, "node1, node4, node7 down");

    let at_once = "clients --keys 5 --for 2s --every 1s; advance 1s; kill node1; restart node1";
    assert_has(&lab.picture("", at_once), "node1 down");

    let too_many = restarts(1_001, |_| 1);
    assert_has(&lab.picture("", &too_many), "The plots have only the first 1,000 faults");
    assert!(lab.object("", &too_many)["caveats"]["omitted_faults"].is_object());
}
