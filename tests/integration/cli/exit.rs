//! Arguments, streams and exit codes: what a shell script that calls the program relies on.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use kvsim::command::grammar::SPECS;
use kvsim_core::types::rng::Rng;

use crate::cli::{self, answers_and_errors, json, kvsim, objects, parsed, run, text};

fn temporary() -> tempfile::TempDir {
    tempfile::tempdir().expect("a temporary directory")
}

/// The program with both ends of its pipes in hand.
pub(super) fn spawn(folder: &Path, arguments: &[&str]) -> Child {
    Command::new(env!("CARGO_BIN_EXE_kvsim"))
        .args(arguments)
        .current_dir(folder)
        .env_remove("KVSIM_DATA_DIR")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the program")
}

#[test]
fn wrong_program_arguments_exit_with_2() {
    let folder = temporary();

    for arguments in [
        "--vnodes 0",
        "--vnodes 4097",
        "--replicas 0",
        "--replicas 8",
        "--nodes 1025",
        "--nodes -1",
        "--nodes 1000000000000000000000000000000",
        "--cache-entries 99999999999",
        "--timeout 0s",
        "--timeout 2h",
        "--timeout 5",
        "--max-value 0",
        "--max-value 17MiB",
        "--max-value 1000000000000000000000000000000",
        "--sync sometimes",
        "--consistency most",
        "--recover all",
        "--format xml",
        "--seed x",
        "--frobnicate",
        "--data-dir d --ephemeral",
        "run",
        "run a b",
        "frobnicate",
        "-c count run x",
        "--recover prefix --ephemeral",
        "--recover prefix -c count",
        "--recover prefix run -",
    ] {
        let output = kvsim(folder.path()).args(arguments.split(' ')).output().expect("the program");
        assert_eq!(output.status.code(), Some(2), "{arguments}");
        assert_eq!(
            (output.stdout.as_slice(), output.stderr.is_empty()),
            (&b""[..], false),
            "{arguments}"
        );
    }

    assert_eq!(fs::read_dir(folder.path()).expect("the folder").count(), 0, "nothing was made");
}

#[test]
fn wrong_capacity_flags_name_their_range() {
    for (arguments, said) in [
        ("--capacity 0", "from 1 to 1,000,000"),
        ("--capacity 9 --service slow", "`fixed` and `exp`"),
        ("--capacity 9 --bandwidth 0MB/s", "at least `1KB/s`"),
        ("--miss-cost 2s", "from `0s` to `1s`"),
        ("--capacity 9 --queue 0", "from 1 to 1,000,000"),
        ("--capacity 9 --shed 0s", "from `1us` to `3600s`"),
        ("--hedge never", "or `off`"),
        ("--shed 1s", "`--shed` needs a capacity"),
        ("--capacity 9 node 8080", "`node` does not take `--capacity`"),
        ("--capacity 9 --engine kvsim", "`--engine` does not take `--capacity`"),
    ] {
        let output = kvsim(temporary().path()).args(arguments.split(' ')).output().unwrap();
        assert!(output.status.code() == Some(2), "{arguments}: {output:?}");
        assert!(text(&output.stderr).contains(said), "{arguments}: {output:?}");
    }
}

/// After its first keys, `fill` keeps many puts in flight.
#[test]
fn fill_does_not_overload_slow_nodes() {
    let (_, errors) = json("fill 10500", &["--nodes", "1", "--capacity", "50"]);
    assert!(errors.is_empty(), "{errors:?}");
}

#[test]
fn argument_errors_escape_input() {
    let output =
        kvsim(temporary().path()).args(["--format", "\x1b[2Jxml"]).output().expect("the program");
    assert!(!text(&output.stderr).contains('\x1b'));
}

#[test]
fn help_and_version() {
    let folder = temporary();
    let help = kvsim(folder.path()).arg("--help").output().expect("the program");
    assert_eq!(help.status.code(), Some(0));
    insta::assert_snapshot!(text(&help.stdout));
    let version = kvsim(folder.path()).arg("--version").output().expect("the program");
    assert_eq!(text(&version.stdout), format!("kvsim {}\n", env!("CARGO_PKG_VERSION")));
}

#[test]
fn failed_commands_exit_with_1() {
    assert_eq!(run("put a 1; get a", &[]).status.code(), Some(0));
    assert_eq!(run("", &[]).status.code(), Some(0));
    assert_eq!(run("get missing; exists missing", &[]).status.code(), Some(0), "(nil) is no error");
    assert_eq!(run("frobnicate", &[]).status.code(), Some(1));
    assert_eq!(run("put a 1", &["--nodes", "0"]).status.code(), Some(1));
    assert_eq!(run("mput a 1 b 2", &["--nodes", "0"]).status.code(), Some(1));
    assert_eq!(run("exit; frobnicate", &[]).status.code(), Some(0), "nothing runs behind exit");
}

#[test]
fn script_continues_after_error_unless_bail() {
    let commands = "put a 1\nfrobnicate; put b 2\ncount";
    let (objects, _) = json(commands, &[]);
    assert_eq!(objects.last().expect("an answer")["count"], 2);
    let output = run(commands, &["--bail", "--format", "json"]);
    assert_eq!(output.status.code(), Some(1));
    assert_eq!(cli::objects(&output.stdout).len(), 2, "only the first put, and the error");
}

/// Results go to standard output without colour or escaping. The banner goes to standard error.
#[test]
fn piped_output_is_raw() {
    let output = run("put a 1; get a -q; get b -q", &[]);
    assert!(text(&output.stdout).ends_with("\n1\n(nil)\n"), "{}", text(&output.stdout));
    assert!(
        text(&output.stderr)
            .starts_with("Simulating 3 nodes in memory (3 replicas, quorum 2, seed 1).\n")
    );
    assert!(!text(&output.stdout).contains('\x1b'), "no colour in a pipe");
    let output = run(r#"put a "\x00\xff\x1b"; get a -q"#, &[]);
    assert!(output.stdout.ends_with(b"\n\x00\xff\x1b\n"), "a value in a pipe is itself");
}

#[test]
fn run_reads_file_or_stdin() {
    let folder = temporary();
    fs::write(folder.path().join("s.kvsim"), "\u{feff}put a 1\r\nget a -q\r\nput \"x\n")
        .expect("a script");

    let output = kvsim(folder.path()).args(["run", "s.kvsim"]).output().expect("the program");
    assert_eq!(output.status.code(), Some(1));
    assert!(text(&output.stdout).ends_with("\n1\n"));
    assert!(
        text(&output.stderr).contains("\nerror[KV-E401]: line 3: a double quote"),
        "{}",
        text(&output.stderr)
    );

    let output = kvsim(folder.path())
        .args(["run", "-"])
        .write_stdin("put a 1\nget a -q")
        .output()
        .expect("the program");
    assert_eq!((output.status.code(), text(&output.stdout).ends_with("\n1\n")), (Some(0), true));

    let missing = kvsim(folder.path()).args(["run", "missing"]).output().expect("the program");
    assert_eq!(missing.status.code(), Some(1));
    assert!(text(&missing.stderr).contains("\nerror[KV-E402]: missing: "), "{missing:?}");

    let directory = kvsim(folder.path()).args(["run", "."]).output().expect("the program");
    assert_eq!(directory.status.code(), Some(1));
    assert!(text(&directory.stderr).contains("\nerror[KV-E402]: .: "), "{directory:?}");
    assert_eq!(
        fs::read_dir(folder.path()).expect("the folder").count(),
        1,
        "scripts run in memory"
    );
}

#[test]
fn pipe_is_answered_line_by_line() {
    for arguments in [&["run", "-", "--format", "json"][..], &["--ephemeral", "--format", "json"]] {
        let folder = temporary();
        let mut child = spawn(folder.path(), arguments);
        let mut input = child.stdin.take().expect("its input");
        let mut output = BufReader::new(child.stdout.take().expect("its output")).lines();
        for n in 0..3 {
            writeln!(input, "put a {n}").expect("a line");
            let answer =
                parsed(&output.next().expect("an answer before the next line").expect("text"));
            assert_eq!(answer["value"], n.to_string());
        }
        drop(input);
        assert!(child.wait().expect("its end").success());
    }
}

#[test]
fn huge_line_is_refused() {
    let line = format!("put a {}\ncount\n", "x".repeat(100 << 20));
    let output = kvsim(&std::env::temp_dir())
        .args(["run", "-", "--format", "json"])
        .write_stdin(line)
        .output()
        .expect("the program");
    assert_eq!(output.status.code(), Some(1));
    assert_eq!(objects(&output.stdout)[0]["code"], "KV-E401");
    assert_eq!(objects(&output.stdout)[1]["count"], 0);
}

#[test]
fn broken_pipe_exits_quietly() {
    let folder = temporary();
    let mut child = spawn(folder.path(), &["run", "-", "--data-dir", "d", "--format", "json"]);
    let mut input = child.stdin.take().expect("its input");
    let mut output = BufReader::new(child.stdout.take().expect("its output"));
    writeln!(input, "put a 1").expect("a line");
    output.read_line(&mut String::new()).expect("an answer");
    drop(output);

    for _ in 0..1_000 {
        // The program may be gone already.
        if writeln!(input, "put b 2").is_err() {
            break;
        }
    }

    drop(input);
    let ended = child.wait_with_output().expect("its end");
    assert_eq!(ended.status.code(), Some(0), "{}", text(&ended.stderr));
    assert!(!text(&ended.stderr).contains("panic"));

    let again = kvsim(folder.path())
        .args(["-c", "get a -q", "--data-dir", "d"])
        .output()
        .expect("the program");
    assert!(text(&again.stdout).starts_with("1\n"), "what was answered is there");
}

#[test]
fn no_panic_on_arbitrary_bytes() {
    let mut rng = Rng::from_seed(1);
    let bytes: Vec<u8> = (0..200_000).map(|_| rng.next_u64() as u8).collect();
    let output = kvsim(&std::env::temp_dir())
        .args(["run", "-"])
        .write_stdin(bytes)
        .output()
        .expect("the program");
    assert_eq!(output.status.code(), Some(1));
    assert!(!text(&output.stderr).contains("panicked"));
}

/// Each invalid command gives its error code and exit code 1.
#[test]
fn bad_input_changes_nothing() {
    let long_key = "k".repeat(1_025);
    let long_value = "v".repeat((1 << 20) + 1);
    let long_id = "n".repeat(64);
    let cases = [
        ("frobnicate", "KV-E401"),
        ("put a", "KV-E401"),
        ("put a 1 2", "KV-E401"),
        ("put a \"1", "KV-E401"),
        ("put a 1 --ttl x", "KV-E401"),
        ("advance 10000000000000000000000000000000s", "KV-E401"),
        ("addnode x --weight nan", "KV-E401"),
        ("addnode x --weight 33", "KV-E401"),
        ("clear --data", "KV-E401"),
        ("load missing.tsv", "KV-E402"),
        ("put \"\" 1", "KV-E130"),
        (&format!("put {long_key} 1"), "KV-E130"),
        (&format!("get {long_key}"), "KV-E130"),
        (&format!("put a {long_value}"), "KV-E131"),
        (&format!("mput b 1 a {long_value}"), "KV-E131"),
        ("addnode ../x", "KV-E132"),
        (&format!("addnode {long_id}"), "KV-E132"),
        ("addnode \"\\xff\"", "KV-E132"),
        ("addnode LOCK", "KV-E132"),
        ("removenode node9", "KV-E133"),
        ("kill ../x", "KV-E133"),
        ("get a --via node9", "KV-E133"),
        ("addnode node1", "KV-E134"),
        ("addnode NODE1", "KV-E134"),
        ("restart node1", "KV-E136"),
        ("addnode x --via node9", "KV-E133"),
        ("members --as node9", "KV-E133"),
        ("events --kind elected", "KV-E401"),
        ("put a 2 --consistency three", "KV-E201"),
        ("get a --consistency three", "KV-E201"),
    ];

    for (line, code) in cases {
        let script = format!("put a 1\nstats\n{line}\nstats\nget a\ncheck\n");
        let output = kvsim(&std::env::temp_dir())
            .args(["run", "-", "--nodes", "2", "--format", "json"])
            .write_stdin(script)
            .output()
            .expect("the program");

        let shown = &line[..line.len().min(60)];
        assert_eq!(output.status.code(), Some(1), "{shown}");
        let (answers, errors) = answers_and_errors(&output);
        assert_eq!(
            (errors.len(), &errors[0]["code"], &errors[0]["line"]),
            (1, &code.into(), &3.into()),
            "{shown}"
        );

        assert_eq!(
            (&answers[1]["keys"], &answers[1]["copies"]),
            (&answers[2]["keys"], &answers[2]["copies"]),
            "{shown}"
        );
        assert_eq!(
            answers[1]["nodes"].as_array().map(Vec::len),
            answers[2]["nodes"].as_array().map(Vec::len)
        );
        assert_eq!(
            (&answers[3]["value"], &answers[4]["ok"]),
            (&"1".into(), &true.into()),
            "{shown}"
        );
    }
}

#[test]
fn last_node_with_data_cannot_leave() {
    let (answers, errors) =
        json("put a 1; removenode node1; get a; del a; removenode node1; count", &["--nodes", "1"]);
    assert_eq!((errors.len(), &errors[0]["code"]), (1, &"KV-E302".into()));
    assert_eq!(answers[1]["value"], "1");
}

#[test]
fn requests_fail_without_nodes_or_quorum() {
    let (_, errors) = json("put a 1", &["--nodes", "0"]);
    assert_eq!(errors[0]["code"], "KV-E135");
    let (_, errors) = json("put a 1; kill node2; kill node3; kill node3; put a 2; get a", &[]);
    let codes: Vec<&str> = errors.iter().filter_map(|error| error["code"].as_str()).collect();
    assert_eq!(codes, ["KV-E136", "KV-E202", "KV-E202"]);
}

#[test]
fn view_of_dead_node_is_rejected() {
    let output = run("kill node2; members --as node2; members; leader", &["--format", "json"]);
    assert_eq!(output.status.code(), Some(1));
    let (answers, errors) = answers_and_errors(&output);
    let codes: Vec<_> = errors.into_iter().map(|error| error["code"].clone()).collect();
    assert_eq!(codes, ["KV-E136"]);
    assert_eq!(answers.len(), 3, "the others are asked");
}

#[test]
fn dead_node_rejects_join_and_plain_removal() {
    let (answers, errors) = json(
        "kill node2; addnode x --via node2; nodes; removenode node2; addnode x --via node1; \
         removenode node2 --force",
        &[],
    );
    let told: Vec<(&str, bool)> = errors
        .iter()
        .map(|error| {
            (
                error["code"].as_str().expect("a code"),
                error.to_string().contains("removenode node2 --force"),
            )
        })
        .collect();

    assert_eq!(told, [("KV-E136", false), ("KV-E136", true)]);
    assert_eq!(answers[1]["nodes"].as_array().map(Vec::len), Some(3), "nothing was changed");
    assert_eq!(answers[2]["command"], "addnode");
    assert_eq!(answers[3]["command"], "removenode");
}

#[test]
fn dump_and_load_round_trip() {
    let folder = temporary();
    let on = |commands: &str| {
        let output = kvsim(folder.path())
            .args(["-c", commands, "--format", "json"])
            .output()
            .expect("the program");
        let (answers, errors) = answers_and_errors(&output);
        (output.status.code(), answers, errors)
    };

    let (code, answers, _) = on(r#"put a 1; put "b c" " x\ty\r"; put d ""; dump d.tsv"#);
    assert_eq!((code, &answers[3]["keys"]), (Some(0), &3.into()));

    let dumped = fs::read(folder.path().join("d.tsv")).expect("the file");
    assert_eq!(text(&dumped), "a\t1\n\t\"b c\"\t\" x\\ty\\r\"\nd\t\n");

    let (_, answers, _) = on(r#"load d.tsv; get "b c"; get d; count"#);
    assert_eq!((&answers[1]["value"], &answers[2]["value"]), (&" x\ty\r".into(), &"".into()));

    let (code, _, errors) = on("put a 2; dump d.tsv");
    assert_eq!(
        (code, &errors[0]["code"]),
        (Some(1), &"KV-E402".into()),
        "a file that is there stays"
    );
    assert_eq!(fs::read(folder.path().join("d.tsv")).expect("the file"), dumped);
}

/// A spreadsheet on Windows writes a byte order mark and `\r\n`, which `load` strips. The same
/// bytes in a dump are data, and are kept.
#[test]
fn load_handles_bom_and_crlf() {
    let folder = tempfile::tempdir().expect("a directory");
    let on = |commands: &str| {
        text(&kvsim(folder.path()).args(["-c", commands]).output().expect("the program").stdout)
    };
    fs::write(folder.path().join("excel.tsv"), "\u{feff}apple\tred\r\npear\tgreen\r\n")
        .expect("a file");

    let loaded = on("load excel.tsv; get apple -q; get pear -q; keys");
    assert!(loaded.contains("\nred\ngreen\napple\npear\n"), "{loaded:?}");

    let dumped = on("put \"\u{feff}a\" \"1\\r\"; put b \"2\\r\"; dump odd.tsv");
    assert!(dumped.contains("Dumped 2 keys"), "{dumped}");

    let again = on("load odd.tsv; get \"\u{feff}a\" -q; get b -q");
    assert!(again.ends_with("1\r\n2\r\n"), "{again:?}");
}

#[test]
fn script_header_sets_cluster_flags() {
    let folder = tempfile::tempdir().expect("a directory");
    fs::write(folder.path().join("five"), "# Five nodes.\n# with: --nodes 5\nnodes\n")
        .expect("a file");
    fs::write(folder.path().join("wrong"), "# with: --data-dir x\nnodes\n").expect("a file");
    let run =
        |arguments: &[&str]| kvsim(folder.path()).args(arguments).output().expect("the program");
    assert!(text(&run(&["run", "five"]).stderr).starts_with("Simulating 5 nodes "));
    assert!(
        text(&run(&["run", "five", "--nodes", "2"]).stderr).starts_with("Simulating 2 nodes "),
        "the command line wins"
    );
    let refused = run(&["run", "wrong"]);
    assert_eq!(refused.status.code(), Some(2));
    assert!(text(&refused.stderr).contains("does not take '--data-dir'"), "{refused:?}");
}

#[test]
fn unknown_node_gets_list_of_nodes() {
    // A similar name is not suggested, because the command may be destructive.
    for name in ["nod2", "zebra"] {
        let said = text(&run(&format!("kill {name}"), &[]).stderr);
        let end = format!("no node named '{name}'\nhint: the nodes are node1, node2 and node3\n");
        assert!(said.ends_with(&end), "{said}");
    }
}

#[test]
fn timing_goes_to_stderr() {
    let output = run("timing on; count; kill zebra; timing OFF; count", &[]);
    let (out, said) = (text(&output.stdout), text(&output.stderr));
    assert_eq!(said.matches(" (wall clock).\n").count(), 3, "{said}");
    assert!(!out.contains("Took "), "{out}");
}

#[test]
fn invalid_name_is_escaped_once() {
    let said = text(&run(r#"addnode "a\x1b[31m""#, &[]).stderr);
    assert!(said.contains(r"[KV-E132]: line 1: 'a\x1b[31m' is not a valid name"), "{said}");
}

#[test]
#[ignore = "slow"]
fn help_examples_run_on_new_cluster() {
    let folder = temporary();
    fs::write(folder.path().join("cities.tsv"), "city:1\tShanghai\n").expect("a file");
    // `watch` needs a terminal, so `prompt.rs` runs its example.
    for spec in SPECS.iter().filter(|spec| spec.name != "watch") {
        let output = kvsim(folder.path()).args(["-c", spec.example]).output().expect("the program");
        assert_eq!(output.status.code(), Some(0), "{}: {}", spec.example, text(&output.stderr));
    }
}

#[cfg(target_os = "linux")]
#[test]
fn stdout_write_failure_is_reported() {
    for format in ["text", "json"] {
        let full = fs::OpenOptions::new().write(true).open("/dev/full").expect("a device of Linux");
        let output = Command::new(env!("CARGO_BIN_EXE_kvsim"))
            .args(["-c", "put a 1", "--format", format])
            .stdout(full)
            .output()
            .expect("the program");
        assert_eq!(output.status.code(), Some(1));
        let said = text(&output.stderr);
        let last = said.lines().last().expect("a line");
        assert!(last.contains("cannot write to standard output: No space left"), "{said}");
        assert_eq!(said.matches("No space left").count(), 1, "{said}");
    }
}

#[test]
fn error_is_printed_once() {
    for arguments in ["lesson 99", "demo 99", "lesson 0 --format json", "run missing.kvsim"] {
        let output =
            kvsim(&std::env::temp_dir()).args(arguments.split(' ')).output().expect("the program");
        let said = text(&output.stderr);
        assert!(said.matches("KV-E").count() == 1, "{arguments}: {said}");
        assert!(!output.status.success(), "{arguments}: {said}");
    }
}

#[test]
fn argument_error_has_message_and_hint() {
    for (arguments, hint) in [
        ("check h.edn", "or pipe the line into it"),
        ("put a", "as in `put apple 1`"),
        ("Cargo.toml", "`kvsim run Cargo.toml`"),
        ("run --demo x --data-dir d", "`--help` lists the arguments"),
        ("--node 5", "'--nodes'"),
        ("--nodes many", "`--help` lists the arguments"),
    ] {
        let output = kvsim(env!("CARGO_MANIFEST_DIR").as_ref())
            .args(arguments.split(' '))
            .output()
            .expect("the program");

        let said = text(&output.stderr);
        let [what, next] = said.lines().collect::<Vec<_>>()[..] else { panic!("{said}") };
        assert!(what.starts_with("error[KV-E401]: "), "{said}");
        assert!(next.starts_with("hint: "), "{said}");
        assert!(next.ends_with(hint), "{said}");
        assert_eq!(output.status.code(), Some(2));
    }
}

#[test]
fn only_failed_writes_say_nothing_changed() {
    let reads = "get k; exists k; mget k l; explain get k; keys; keys node1; count; where k; \
                 nodes; leader; members --as node1; plan addnode x; \
                 latency file:missing; dump .; get";

    for (nodes, trouble, write) in [
        ("1", "put k v", "removenode node1"),
        ("3", "put k v; kill node1; kill node2; advance 10s", "put k w"),
        ("3", "put k v; partition node1 | node2 | node3; advance 10s", "put k w"),
        ("3", "disk node1 full; disk node2 full; disk node3 full; put k v", "put k w"),
    ] {
        let count = |commands: &str| {
            let script = format!("{trouble}; {commands}");
            let output = crate::cli::kvsim(&std::env::temp_dir())
                .args(["--nodes", nodes, "-c", &script])
                .output()
                .unwrap();
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat())
                .matches("nothing was changed")
                .count()
        };
        let before = count("clock");
        assert_eq!(
            (count(reads), count(&format!("{reads}; {write}"))),
            (before, before + 1),
            "{trouble}"
        );
    }
}
