//! `kvsim sweep`, and `sweep` at the prompt. The wording of the results is in the golden script
//! `sweep`, and their truth is tested in `experiments`.

use std::fs;
use std::path::Path;
use std::process::Output;

use kvsim::command::measures::MEASURES;
use serde_json::Value;

use crate::cli::{json, kvsim, objects, text};

const LOAD: &str = "clients --rate {rate} --keys 20; advance 500ms";

/// Runs `kvsim sweep FLAGS -c SCRIPT`, or without `-c` if the script is empty.
fn sweep_in(folder: &Path, flags: &str, script: &str) -> Output {
    let mut command = kvsim(folder);
    command.arg("sweep").args(flags.split_whitespace());
    if !script.is_empty() {
        command.args(["-c", script]);
    }
    command.output().unwrap()
}

fn sweep(flags: &str, script: &str) -> Output {
    sweep_in(&std::env::temp_dir(), flags, script)
}

fn runs(flags: &str, script: &str) -> Vec<Value> {
    let output = sweep(&format!("{flags} --format json"), script);
    assert!(output.status.success(), "{output:?}");
    objects(&output.stdout)[0]["runs"].as_array().unwrap().clone()
}

#[test]
fn run_with_the_seed_repeats_each_run() {
    let runs = runs("--seed 7 --seeds 2 --vary rate 100 300 --vary write 1 3 --measure p99", LOAD);
    let order: Vec<_> = runs
        .iter()
        .map(|run| format!("{} {} {}", run["rate"], run["write"], run["seed"]))
        .collect();
    assert_eq!(order[..5], ["100 1 7", "100 1 8", "100 3 7", "100 3 8", "300 1 7"]);
    assert_eq!(order.len(), 8);

    for run in runs {
        let [rate, write, seed] = ["rate", "write", "seed"].map(|name| run[name].to_string());
        let (replies, _) =
            json(&LOAD.replace("{rate}", &rate), &["--write", &write, "--seed", &seed]);
        assert_eq!(replies[2]["total"]["p99_us"], run["p99_virtual_us"]);
    }
}

#[test]
fn session_and_script_give_the_same_runs() {
    let script = "fill 50; clients --mix 100/0 --for 3s; kill @leader; advance 1s";
    let (replies, _) = json(&format!("{script}; sweep cache-entries 0 10 --seeds 2"), &[]);
    let replayed = replies.iter().find(|reply| reply["command"] == "sweep").unwrap();
    assert_eq!(replayed["runs"], Value::from(runs("--vary cache-entries 0 10 --seeds 2", script)));
    assert_ne!(replayed["runs"][0]["hit_rate_percent"], replayed["runs"][2]["hit_rate_percent"]);
}

#[test]
fn sweep_leaves_the_session_unchanged() {
    let [with, without] = ["sweep nodes 4 5 --seeds 1;", ""].map(|sweep| {
        let commands =
            format!("clients; advance 1s; put a 1; back; {sweep} redo; advance 1s; clock");
        let (mut replies, errors) = json(&commands, &[]);
        assert!(errors.iter().all(|error| error["ok"] != false), "{errors:?}");
        replies.retain(|reply| reply["command"] != "sweep");
        replies
    });
    assert_eq!(with, without);
}

#[test]
fn session_sweep_starts_from_its_directory() {
    let folder = tempfile::tempdir().unwrap();
    let session = |commands| {
        let flags = ["--data-dir", "d", "--format", "json", "-c", commands];
        kvsim(folder.path()).args(flags).output().unwrap()
    };
    session("fill 30");

    let output = session(
        "get key1; get key1; sweep cache-entries 0 9 --measure hit_rate --seeds 1; sweep nodes 4",
    );
    let runs = &objects(&output.stdout)[2]["runs"];
    assert_eq!([&runs[0]["hit_rate_percent"], &runs[1]["hit_rate_percent"]], [0, 50]);
    assert!(text(&output.stdout).contains("comes from an earlier session"), "{output:?}");

    let output =
        session("kill node3; advance 9s; sweep phi 4 8 --measure suspicion_time --seeds 1");
    let runs = &objects(&output.stdout)[2]["runs"];
    let [sooner, later] =
        [0, 1].map(|run| runs[run]["suspicion_time_virtual_us"].as_u64().unwrap());
    assert!(sooner < later, "{runs}");
}

#[test]
fn session_sweeps_a_part_of_its_capacity() {
    let commands = "config capacity 50; clients --keys 9; advance 2s; sweep queue 1 999 --seeds 1";
    let (replies, _) = json(commands, &[]);
    let runs = &replies[3]["runs"];
    assert_ne!(runs[0]["p50_virtual_us"], runs[1]["p50_virtual_us"], "{runs}");
}

#[test]
fn csv_has_a_row_for_each_run() {
    let flags =
        "--vary latency const:1 pareto:1,2 --seeds 1 --measure p50,no_quorum_share --format csv";
    let output = sweep(flags, "fill 4; kill node1; kill node2");
    let measures = ["p50_virtual_us", "no_quorum_share_percent", "error_share_percent"];
    let ends = measures.map(|name| format!("{name}_ci_low,{name}_ci_high")).join(",");
    let expected = format!(
        "latency,seed,{},{ends},caveats\nconst:1,1,,100,,,,,,,,\n\"pareto:1,2\",1,,100,,,,,,,,\n",
        measures.join(",")
    );
    assert_eq!(text(&output.stdout), expected);
}

#[test]
fn records_have_all_measures_after_the_first_ten() {
    let output = text(&sweep("--vary n 1 2 --format csv", "fill {n}").stdout);
    let first = "n,seed,goodput_per_second,error_share_percent,p50_virtual_us,p99_virtual_us,\
                 hit_rate_percent,stale_share_percent,lost_updates,no_quorum_share_percent,fullest,\
                 detection_time_virtual_us,";
    assert!(output.starts_with(first), "{output}");
    let run = &runs("--vary n 1 2", "fill {n}")[0];
    assert!(MEASURES.iter().all(|measure| run.get(measure.field()).is_some()), "{run}");
}

#[test]
fn records_have_the_interval_of_their_row() {
    let runs = runs("--vary rate 100 300 --seeds 2 --measure goodput", LOAD);
    for pair in runs.chunks(2) {
        let [a, b] = [0, 1].map(|run| pair[run]["goodput_per_second"].as_f64().unwrap());
        // Student's t for two values, from a table.
        let expected = a.midpoint(b) + 12.706 * (a - b).abs() / 2.0;
        for run in pair {
            let high = run["goodput_per_second_ci_high"].as_f64().unwrap();
            assert!(a != b && (high - expected).abs() < 0.1, "{run}");
        }
    }
}

#[test]
fn varied_name_is_not_lost_to_a_measure() {
    let run = &runs("--vary writes 3 --vary nodes 4 --seeds 1", "fill {writes}0; addnode x")[0];
    let names = ["writes", "writes_measured", "nodes", "nodes_measured"];
    assert_eq!(names.map(|name| &run[name]), [3, 30, 4, 5]);
}

#[test]
fn values_may_be_negative_or_have_commas() {
    let values = |flags: &str, script, name: &str| -> Vec<String> {
        let runs = runs(&format!("{flags} --seeds 1 --measure writes"), script);
        runs.iter().map(|run| run[name].to_string()).collect()
    };
    let skew = "skew node1 {by}";
    assert_eq!(values("--vary by -1s +1s -.5", "put a x{by}", "by")[2], r#""-.5""#);
    assert_eq!(values("--vary by -1s +1s -2s", skew, "by"), [r#""-1s""#, r#""+1s""#, r#""-2s""#]);
    assert_eq!(values("--vary n 1,000 2", "fill {n}", "writes"), ["1000", "2"]);
    assert_eq!(values("--vary zones 1,1,1", "fill 1", "zones"), [r#""1,1,1""#]);
    assert_eq!(values("--vary nodes 3 6", "config zones 3; fill 1", "nodes"), ["3", "6"]);
}

#[test]
fn placeholder_does_not_change_phi_hints_or_repair() {
    let script = "kill node3; wait failover; fill {hints}; restart node3; advance {repair}";
    let flags = "--vary hints 7 --vary repair 500ms --seeds 1 --measure hints_delivered";
    assert_eq!(runs(flags, script)[0]["hints_delivered"], 7);
    assert!(text(&sweep(flags, script).stdout).contains("`--vary hints` only fills `{hints}`"));
}

#[test]
fn default_table_has_what_differs() {
    let table = |flags, script| {
        let output = text(&sweep(flags, script).stdout);
        output.split('┤').next().unwrap().to_owned()
    };
    let power_loss = "fill 100; kill node1 --power-loss; restart node1";
    let losses = table("--nodes 1 --vary sync interval always", power_loss);
    assert!(losses.contains("lost_writes") && !losses.contains("conflicts"), "{losses}");

    // The name of the key changes only the luck of the clients.
    let script = "put {key} 1; clients --keys 9 --mix 0/100; advance 1s";
    let noise = text(&sweep("--vary key a b", script).stdout);
    assert!(noise.contains("No outcome of `help measures` differs by more than"), "{noise}");

    let levels = table("--vary write 1 3", "clients --keys 9 --mix 0/100; advance 11s");
    assert!(levels.contains("p999") && !levels.contains("write_p50"), "{levels}");
    assert!(!levels.contains("goodput"), "{levels}");
}

#[test]
fn remarks_say_what_the_runs_cannot_show() {
    let has = |flags: &str, script, remark| {
        text(&sweep(&format!("--seeds 1 {flags}"), script).stdout).contains(remark)
    };
    assert!(!has("--vary nodes 2 3", "fill 1", "share one ring"));
    assert!(has("--vary nodes 3 4", "fill 1", "share one ring"));
    assert!(has("--vary read 1", "addnode x; fill 1; removenode x", "share one ring"));
    assert!(has("--vary read 1", "clients --warmup 2s; advance 1s", "clients need time"));
    let flags = "--vary t 1s 9s --measure detection_time";
    assert!(has(flags, "kill node1; advance {t}", "`detection_time` leaves out 1 run"));
    assert!(has("--vary read 1", "fill 1; kill node1 --power-loss", "is still down"));
    assert!(!has(
        "--vary read 1",
        "fill 1; kill node1 --power-loss; restart node1",
        "is still down"
    ));
}

/// Returns the picture that a sweep saves.
fn picture(flags: &str, script: &str) -> String {
    let folder = tempfile::tempdir().unwrap();
    sweep_in(folder.path(), &format!("--seeds 1 --save plot.svg {flags}"), script);
    fs::read_to_string(folder.path().join("plot.svg")).unwrap()
}

#[test]
fn line_joins_only_numbers() {
    let svg = picture("--vary hedge 1ms off 10ms 100ms --measure writes", "put a 1");
    let curves =
        svg.lines().filter(|line| line.starts_with("<polyline") && line.contains("\"2.0\""));
    let points: Vec<_> = curves.map(|line| line.matches(',').count()).collect();
    assert_eq!(points, [3, 1], "{svg}");
    assert!(svg.contains(">hedge (logarithmic)<"), "{svg}");
}

#[test]
fn saved_plot_has_the_errors_and_its_command() {
    let flags = "--vary dead 1 2 --measure p99";
    let svg = picture(flags, "clients --keys 9; advance 1s; kill --random {dead}; advance 1s");
    assert!(svg.contains(">error_share (%)<"), "{svg}");
    assert!(svg.contains(&format!(">kvsim sweep --seeds 1 {flags} -c ")), "{svg}");
    assert!(!picture("--vary read 1 --measure p99", "clients; advance 1s").contains("error_share"));
}

#[test]
fn latency_comes_with_errors_if_there_are_any() {
    let table = |rates| {
        let flags = format!("--capacity 50 --seeds 1 --measure p99 --vary rate {rates}");
        text(&sweep(&flags, "clients --rate {rate} --keys 9; advance 3s").stdout)
    };
    assert!(table("10 200").contains("error_share"));
    assert!(!table("10 20").contains("error_share"));
}

#[test]
fn plot_shows_the_measure_that_changes_most() {
    let script = "clients --rate 400 --mix 100/0 --keys 50; advance 1s";
    let output = text(&sweep("--vary cache-entries 1 50 --seeds 1", script).stdout);
    assert!(output.contains("\n\nhit_rate (%)\n"), "{output}");
}

#[test]
fn bad_input_stops_before_the_first_run() {
    for (flags, commands, problem) in [
        ("--vary rat 1", "clients --rate {rate}", "did you mean `rate`"),
        ("--vary nodes 3", "clients --rate {rate}", "no values"),
        ("--vary nodes 3 x", "", "not a valid value"),
        ("--vary rate 1 x", "clients --rate {rate}", "with rate x, line 2"),
        ("--vary queue 1", "", "needs a capacity"),
        ("--vary nodes 3 --measure p98", "", "did you mean `p99`"),
        ("--vary nodes 3 --seeds 0", "", "`--seeds` must be"),
        ("--vary nodes 3 --vary nodes 4", "", "varied twice"),
        ("--vary nodes 3 --vary read 1 --vary write 1", "", "at most two"),
        ("--vary seed 3", "", "`--seeds N`"),
        ("--vary nodes 3", "config nodes 4", "sets `nodes` itself"),
        ("--vary read 1", "consistency one", "sets `read` itself"),
        ("--vary consistency one", "config write 1", "sets `consistency` itself"),
        ("--vary read 1", "clients --consistency all", "sets `read` itself"),
        ("--vary latency exp:1", "latency 5ms", "sets `latency` itself"),
        ("--vary nodes 9 5", "config zones 3,3,3", "with nodes 5, line 2"),
        ("--vary queue 5 --capacity 9", "config capacity off", "sets `queue` itself"),
        ("--vary rate 50,100", "clients --rate {rate}", "write `50 100` for several"),
        ("--vary phi 2", "", "from 3 to 12"),
        ("--vary nodes 3", "config seed 4", "sets `seed` itself"),
        ("--vary nodes 3", "dump keys.tsv", "a sweep"),
        ("--vary nodes 3", "save run.html", "a sweep"),
        ("--vary nodes 3", "sweep read 1", "a sweep"),
    ] {
        // A run would take hours.
        let output = sweep(flags, &format!("advance 1000h\n{commands}"));
        assert_eq!(output.status.code(), Some(2), "{flags}: {output:?}");
        assert!(text(&output.stderr).contains(problem), "{flags}: {output:?}");
    }
}

#[test]
fn error_names_the_first_run_that_has_it() {
    let output = sweep("--vary nodes 5 4 3 --seed 3", "kill node1; kill node2; get a; kill node5");
    assert_eq!(output.status.code(), Some(1));
    assert!(text(&output.stderr).contains("KV-E133]: with nodes 4 and seed 3: "), "{output:?}");
}

#[test]
fn script_reads_only_its_files_and_writes_none() {
    let folder = tempfile::tempdir().unwrap();
    let write = |name, contents| fs::write(folder.path().join(name), contents).unwrap();
    let run = || sweep_in(folder.path(), "run.kvsim --vary read 1 --measure no_quorum_share", "");
    write("keys.tsv", "a\t1\n");
    write("writes.kvsim", "dump out.tsv");

    write("run.kvsim", "# with: --nodes 1\nload keys.tsv; kill node1");
    assert!(text(&run().stdout).contains(" 100\n"), "{:?}", run());
    for refused in ["load ../keys.tsv", "source writes.kvsim", "load -"] {
        write("run.kvsim", refused);
        assert!(!run().status.success(), "{refused}");
    }
    assert!(!folder.path().join("out.tsv").exists());
}

#[test]
fn plot_is_saved_from_both_front_ends() {
    let folder = tempfile::tempdir().unwrap();
    sweep_in(folder.path(), "--vary rate 100 200 --measure p99 --save script.svg", LOAD);
    let commands = "clients; advance 1s; sweep write 1 2 --measure p99; save session.svg";
    kvsim(folder.path()).args(["-c", commands]).assert().success();
    for name in ["script.svg", "session.svg"] {
        let picture = fs::read_to_string(folder.path().join(name)).unwrap();
        assert!(picture.contains("p99 (ms)"), "{name}: {picture}");
    }
}

#[test]
fn sweep_without_data_saves_no_empty_plot() {
    let folder = tempfile::tempdir().unwrap();
    let output = sweep_in(folder.path(), "--vary read 1 2 --save script.svg", "clock");
    assert!(text(&output.stderr).contains("nothing was measured"), "{output:?}");
    assert!(!folder.path().join("script.svg").exists());

    let commands = "save before.svg; sweep read 1 2; save after.svg";
    kvsim(folder.path()).args(["-c", commands]).assert().success();
    let picture = |name| fs::read_to_string(folder.path().join(name)).unwrap();
    assert_eq!(picture("before.svg"), picture("after.svg"));
}

/// Writing to the pipe blocks until the last run has begun.
#[cfg(unix)]
#[test]
fn interrupt_prints_the_finished_runs() {
    use std::os::unix::process::ExitStatusExt;
    use std::process::Command;

    let folder = tempfile::tempdir().unwrap();
    let cores = std::thread::available_parallelism().unwrap().get().min(90);
    // All cores but one wait in a long run, so the last run begins only after the first has ended.
    fs::write(folder.path().join("short.kvsim"), "fill 1").unwrap();
    fs::write(folder.path().join("long.kvsim"), "advance 1000h").unwrap();
    let last = folder.path().join("last.kvsim");
    assert!(Command::new("mkfifo").arg(&last).status().unwrap().success());

    let mut arguments = vec!["sweep", "-c", "source {part}.kvsim; advance 1ms", "--seeds", "1"];
    arguments.extend(["--format", "json", "--vary", "part", "short"]);
    arguments.extend(vec!["long"; cores - 1]);
    arguments.push("last");
    let child = crate::cli::exit::spawn(folder.path(), &arguments);
    fs::write(last, "advance 1000h").unwrap();
    assert!(
        Command::new("kill").args(["-INT", &child.id().to_string()]).status().unwrap().success()
    );

    let output = child.wait_with_output().unwrap();
    assert_eq!(output.status.signal(), Some(libc::SIGINT));
    let runs = objects(&output.stdout)[0]["runs"].clone();
    assert_eq!((runs.as_array().unwrap().len(), &runs[0]["part"]), (1, &"short".into()));
}

#[test]
fn varied_consistency_leaves_the_read_flag() {
    let script = "latency exp:0.1; clients --rate 500 --keys 5; advance 1s";
    let stale = |runs: &[Value]| runs[0]["stale_reads"].as_u64().unwrap();
    let flags = "--vary consistency one --measure stale_reads --seeds 1";
    assert!(stale(&runs(flags, script)) > 0);
    assert_eq!(stale(&runs(&format!("--read all {flags}"), script)), 0);

    let at_prompt = format!("{script}; sweep consistency one --measure stale_reads --seeds 1");
    let (answers, _) = json(&at_prompt, &["--read", "all"]);
    let sweep = answers.iter().find_map(|answer| answer["runs"].as_array()).unwrap();
    assert_eq!(stale(sweep), 0);
}
