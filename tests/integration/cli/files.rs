//! File access restrictions for scripts and lessons, and the `dump` file.

use std::fs;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use crate::cli::{kvsim, objects, text};

/// A home with the working directory `work`, and the directory `course` of a script beside it.
struct Home(TempDir);

impl Home {
    fn new() -> Home {
        let home = Home(tempfile::tempdir().unwrap());
        for dir in ["", "work", "work/sub", "work/.git", "course"] {
            fs::create_dir_all(home.path(dir)).unwrap();
            // It is a latency, a key to count, and a line to load.
            fs::write(home.path(dir).join("data"), "1\t\n").unwrap();
            fs::write(home.path(dir).join("old.html"), "mine").unwrap();
        }
        home
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Returns both streams of a run in `work`. `script` is in the file [`SCRIPT`], and on standard
    /// input unless an argument is that file.
    fn run(&self, arguments: &[&str], script: &str) -> String {
        fs::write(self.path("course/script"), script).unwrap();
        let input = if arguments.contains(&SCRIPT) { "" } else { script };
        let mut command = kvsim(&self.path("work"));
        command.env("HOME", self.0.path()).env("USERPROFILE", self.0.path());
        let output = command.args(arguments).write_stdin(input).output().unwrap();
        text(&output.stdout) + &text(&output.stderr)
    }
}

const SCRIPT: &str = "../course/script";

/// Counts the refusals in an output, whose lines may be folded.
fn refusals(output: &str) -> usize {
    output
        .lines()
        .filter(|line| line.contains("--trust") || line.ends_with("choose another name"))
        .count()
}

fn count_files(dir: &Path) -> usize {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths
        .map(|path| if path.symlink_metadata().unwrap().is_dir() { count_files(&path) } else { 1 })
        .sum()
}

#[test]
fn script_uses_visible_files_nearby() {
    let home = Home::new();
    let script = "# with: --latency file:sub/data\n\
                  load data; load ../course/data; dump sub/new; save new.html";
    let output = home.run(&["run", SCRIPT], script);
    assert!(!output.contains("KV-E"), "{output}");
    assert!(home.path("work/sub/new").exists());
    assert!(home.path("work/new.html").exists());
}

#[test]
fn script_cannot_read_outside_sandbox() {
    let home = Home::new();
    let absolute = home.path("data").display().to_string().replace('\\', "/");

    for file in [
        "../data",
        "sub/../../data",
        "missing/../../data",
        ".git/data",
        "../missing",
        &absolute,
        "~/data",
    ] {
        let commands = ["load FILE", "source FILE", "lesson FILE", "latency file:FILE"];
        let output = home.run(&["run", SCRIPT], &commands.join("\n").replace("FILE", file));
        assert_eq!(refusals(&output), commands.len(), "{output}");
    }
}

/// A script cannot create hidden files or overwrite files either.
#[test]
fn only_save_is_told_of_overwriting() {
    let home = Home::new();
    for (command, is_told) in [("save old.html", true), ("dump old.html", false)] {
        let output = home.run(&["run", SCRIPT], command);
        assert!(output.contains("choose another name"), "{output}");
        assert_eq!(output.contains("`save FILE --yes`"), is_told, "{output}");
    }
}

#[test]
fn script_cannot_write_outside_sandbox() {
    let home = Home::new();
    home.run(&["run", SCRIPT], "");
    let before = count_files(home.0.path());

    for file in [
        "../new.html",
        "../course/new.html",
        ".new.html",
        ".git/new.html",
        "old.html",
        "../old.html",
        "~/new.html",
    ] {
        let output = home.run(&["run", SCRIPT], &format!("dump {file}; save {file} --yes"));
        assert_eq!(refusals(&output), 2, "{output}");
    }

    assert_eq!(count_files(home.0.path()), before);
    for file in ["old.html", "work/old.html"] {
        assert_eq!(fs::read_to_string(home.path(file)).unwrap(), "mine");
    }
}

#[cfg(unix)]
#[test]
fn script_cannot_escape_via_symlink() {
    let home = Home::new();
    for (target, link) in
        [("..", "up"), ("../data", "out"), ("../new.html", "broken.html"), (".git/data", "hidden")]
    {
        std::os::unix::fs::symlink(target, home.path("work").join(link)).unwrap();
    }

    assert!(
        std::process::Command::new("mkfifo")
            .arg(home.path("work/fifo"))
            .status()
            .unwrap()
            .success()
    );

    // The comment is read when it is recorded, and must not wait for the FIFO.
    let script = "load out; load up/data; load hidden; load fifo; dump up/new; \
                  save broken.html --yes\n\
                  # with: --latency file:fifo";
    let output = home.run(&["run", SCRIPT], script);
    assert_eq!(refusals(&output), 6, "{output}");
}

#[test]
fn all_script_sources_are_confined() {
    let home = Home::new();
    let (source, lesson) = (format!("source {SCRIPT}"), format!("lesson {SCRIPT}"));
    let with_header: [&[&str]; 4] =
        [&["run", SCRIPT], &["run", "--demo", SCRIPT], &["lesson", SCRIPT], &["-c", &lesson]];
    let without_header: [&[&str]; 3] = [&["run", "-"], &["--ephemeral"], &["-c", &source]];
    let headers =
        with_header.map(|arguments| (arguments, "# with: --latency file:../data\nput a 1\n"));

    let loads = with_header
        .into_iter()
        .chain(without_header)
        .map(|arguments| (arguments, "load ../data\n"));
    for (arguments, script) in loads.chain(headers) {
        let output = home.run(arguments, script);
        assert_eq!(refusals(&output), 1, "{arguments:?}: {output}");
        let output = home.run(&[arguments, &["--trust"]].concat(), script);
        assert!(refusals(&output) == 0, "{arguments:?}: {output}");
        assert!(!output.contains("KV-E402"), "{arguments:?}: {output}");
    }

    home.run(&["--data-dir", "d", "-c", "count"], "");
    let output = home.run(&["run", "--demo", SCRIPT], "dump ../new; dump d/node1/REMOVED\n");
    assert_eq!(output.matches("`dump` is not allowed in a chapter").count(), 2, "{output}");
}

#[test]
fn trusted_commands_use_any_file() {
    let commands = "load ../data; dump ../.new; save ../old.html --yes";
    for arguments in [&["-c", commands][..], &["run", SCRIPT, "--trust"]] {
        let home = Home::new();
        let output = home.run(arguments, commands);
        assert!(!output.contains("KV-E"), "{output}");
        assert_eq!(fs::read_to_string(home.path(".new")).unwrap(), "1\t\n");
        assert_ne!(fs::read_to_string(home.path("old.html")).unwrap(), "mine");
    }
}

#[test]
fn oversized_lesson_is_rejected() {
    let home = Home::new();
    fs::File::create(home.path("work/huge")).unwrap().set_len(17 << 20).unwrap();
    for arguments in [&["lesson", "huge"][..], &["run", "--demo", "huge"]] {
        assert!(home.run(arguments, "").contains("is larger than 16 MiB"), "{arguments:?}");
    }
}

#[test]
fn dump_round_trips_arbitrary_bytes() {
    let home = Home::new();
    let all: String = (0..=255).map(|byte| format!("\\x{byte:02x}")).collect();

    // The last value has the largest size, and each of its bytes is escaped.
    let largest = format!("\\n{}", "\\x00".repeat(1_023));
    let pairs = [
        (&*all, &*all),
        ("\\t", r#"\"a\"\t\"b\""#),
        ("note", r"one\ntwo\r"),
        ("plain", r"\\n"),
        ("z", &largest),
    ];
    let puts: String =
        pairs.iter().map(|(key, value)| format!("put \"{key}\" \"{value}\"\n")).collect();
    let gets: String = pairs.iter().map(|(key, _)| format!("get \"{key}\" -q\n")).collect();
    let values = |commands: String| {
        let output = kvsim(&home.path("work"))
            .args(["--max-value", "1KiB", "-c", &commands])
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        let start = output.stdout.windows(8).rposition(|bytes| bytes == b"\n5 keys\n").unwrap();
        output.stdout[start..].to_vec()
    };

    assert_eq!(
        values(format!("{puts}dump all; count; {gets}")),
        values(format!("load all; count; {gets}"))
    );

    let dumped = text(&fs::read(home.path("work/all")).unwrap());
    assert!(dumped.contains("\n\t\"note\"\t\"one\\ntwo\\r\"\nplain\t\\n\n"), "{dumped}");
}

/// The limit on the size of a file kills the process in the middle of the dump.
#[cfg(unix)]
#[test]
fn killed_dump_leaves_no_file() {
    let home = Home::new();
    fs::write(
        home.path("work/many"),
        (0..20).map(|key| format!("{key}\t{:1000}\n", "")).collect::<String>(),
    )
    .unwrap();
    let mut shell = std::process::Command::new("sh");
    shell.args([
        "-c",
        "ulimit -c 0; ulimit -f 4; exec \"$0\" -c 'load many; dump all'",
        env!("CARGO_BIN_EXE_kvsim"),
    ]);

    let output = shell.current_dir(home.path("work")).output().unwrap();
    assert!(!output.status.success(), "{output:?}");
    assert!(text(&output.stdout).contains("20 keys"), "{output:?}");
    assert!(!home.path("work/all").exists());
}

/// The lines of `dump -` outgrow the memory, and there is no place for a temporary file.
#[cfg(unix)]
#[test]
fn dump_that_fails_halfway_fails_there_in_a_replay() {
    let folder = tempfile::tempdir().unwrap();
    let rows: String = (0..4).map(|key| format!("{key}\t{}\n", "x".repeat(600_000))).collect();
    let output = kvsim(folder.path())
        .args(["-c", "load -; dump -; put a 1; back; config vnodes 4"])
        .env("TMPDIR", "missing")
        .write_stdin(rows)
        .output()
        .unwrap();
    let errors = text(&output.stderr);
    assert!(errors.contains("its lines cannot be kept"), "{errors}");
    assert_eq!(errors.matches("KV-E").count(), 1, "{errors}");
    assert!(text(&output.stdout).contains("with the same errors"), "{output:?}");
}

/// Real logs are read side by side, and those in memory one after another.
#[test]
fn dump_of_a_directory_equals_that_in_memory() {
    let folder = tempfile::tempdir().unwrap();
    let miss = "kill node3; put key7 new --via node1; kill node1; restart node3";
    let script = format!("fill 2000; advance 1s; {miss}; dump -");
    let dump = |place| {
        let output = kvsim(folder.path()).args([place, "-c", &script]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let text = text(&output.stdout);
        text.lines().filter(|line| line.contains('\t')).map(str::to_owned).collect::<Vec<_>>()
    };
    let lines = dump("--data-dir=data");
    assert!(lines.len() == 2000 && lines.contains(&"key7\tnew".to_owned()), "{lines:?}");
    assert_eq!(lines, dump("--ephemeral"));
}

/// The replica that is up has missed every key, so no read fails.
#[test]
fn dump_refuses_without_a_read_quorum() {
    let output =
        crate::cli::run("kill node3; fill 5; kill node1; kill node2; restart node3; dump -", &[]);
    assert!(text(&output.stderr).contains("some keys have too few replicas"), "{output:?}");
    assert!(text(&output.stderr).contains("--consistency one"), "{output:?}");
}

#[test]
fn dump_refuses_when_all_replicas_of_a_range_are_down() {
    let home = Home::new();
    let dump = |replicas| {
        let arguments = ["--replicas", replicas, "-c", "fill 20; kill node1; dump keys.tsv"];
        let output = kvsim(&home.path("work")).args(arguments).output().unwrap();
        (output.status.code(), text(&[output.stdout, output.stderr].concat()))
    };
    let (code, said) = dump("1");
    assert!(code == Some(1), "{said}");
    assert!(said.contains("some keys have too few replicas without node1,"), "{said}");
    assert!(!said.contains("--consistency"), "{said}");
    assert!(!home.path("work/keys.tsv").exists());

    let (code, said) = dump("3");
    assert!(code == Some(0), "{said}");
    assert!(said.contains("Dumped 20 keys"), "{said}");
    assert!(said.contains("note: node1 is down"), "{said}");
}

#[test]
fn load_counts_a_repeated_key_once() {
    let home = Home::new();
    fs::write(home.path("work/in"), "\t\"a\"\t\"1\"\tttl=1s\nb\t2\r\na\t3\n").unwrap();
    let output = home.run(&["-c", "load in; advance 2s; get a -q"], "");
    for part in ["Loaded 2 keys", "1 of 3 lines repeated a key", "\n3\n"] {
        assert!(output.contains(part), "{part}: {output}");
    }
    let load = &objects(home.run(&["--format", "json", "-c", "load in"], "").as_bytes())[0];
    assert_eq!(["keys", "lines", "ttls"].map(|field| &load[field]), [2, 3, 0]);
}

#[test]
fn tilde_is_the_home_directory() {
    let home = Home::new();
    let commands = [
        "load ~/data; dump ~/new.tsv; put a 1; back; latency file:~/data; save ~/new.kvsim; \
         source ~/course/script",
        "save ~/new.svg; lesson ~/course/script",
    ];
    let arguments = [
        "--latency=file:~/data",
        "--save=~/run.html",
        "--data-dir=~/d",
        "-c",
        &commands.join("; "),
    ];
    let output = home.run(&arguments, "count");
    assert!(!output.contains("KV-E"), "{output}");
    home.run(&["-c", "count", "--save=~/new.html"], "");
    for name in ["new.tsv", "new.kvsim", "new.svg", "run.html", "new.html", "d"] {
        assert!(home.path(name).exists(), "{name}");
    }

    // The saved script keeps the names as they were typed.
    fs::remove_file(home.path("new.tsv")).unwrap();
    let replay = home.run(&["run", "../new.kvsim", "--trust"], "");
    assert!(replay.contains("Loaded 1 key"), "{replay}");
    assert!(!replay.contains("KV-E"), "{replay}");
    assert_eq!(refusals(&home.run(&["run", SCRIPT], "# with: --latency file:~/data")), 1);
}

#[test]
fn dump_can_be_piped_into_load() {
    let home = Home::new();
    let work = home.path("work");
    // A file of that name is neither read nor in the way.
    fs::write(work.join("-"), "other\t1\n").unwrap();
    home.run(&["--data-dir", "d", "-c", r#"put a "\x1b\xff"; put b 2"#], "");
    let dumped = kvsim(&work).args(["--data-dir", "d", "-c", "dump -"]).output().unwrap();
    assert_eq!(dumped.stdout, b"\t\"a\"\t\"\\x1b\\xff\"\nb\t2\n");
    assert!(text(&dumped.stderr).contains("Dumped 2 keys"), "{dumped:?}");

    let loaded = kvsim(&work)
        .args(["-c", "load -; put c 3; back 2; redo 1; keys"])
        .write_stdin(dumped.stdout)
        .output()
        .unwrap();
    assert!(loaded.status.success(), "{loaded:?}");
    assert!(text(&loaded.stdout).contains("\na\nb\n2 keys"), "{loaded:?}");
    assert!(home.run(&["run", SCRIPT], "load ./-; dump -").contains("other\t1\n"));
}

#[test]
fn dash_is_refused_where_it_cannot_work() {
    let home = Home::new();
    let runs: [(&[&str], &str, &str); 11] = [
        (&["--format", "json", "-c", "dump -"], "", "omit `--format json`"),
        (&["run", "-", "--trust"], "load -\na\t1", "pipe the data into"),
        (&["--engine", "sim,sim", "-c", "load -"], "a\t1", "pipe the data into"),
        (&["run", SCRIPT], "load -", "may not read standard input"),
        (&["--data-dir", "-", "-c", "count"], "", "expected a name"),
        (&["--save", "-", "-c", "count"], "", "expected a name"),
        (&["--latency", "file:-", "-c", "count"], "", "cannot be read from standard input"),
        (&["run", "-", "--demo"], "", "`--demo` cannot read standard input"),
        (&["ui", "-", "--no-open"], "", "`ui` cannot read standard input"),
        (&["lesson", "-"], "", "`lesson` cannot read standard input"),
        (&["lesson", "1", "--answer", "-"], "", "`--answer` cannot read standard input"),
    ];
    for (arguments, script, refusal) in runs {
        let output = home.run(arguments, script);
        assert!(output.contains(refusal), "{arguments:?}: {output}");
    }

    let others = "save -; source -; lesson -; latency file:-";
    assert_eq!(home.run(&["-c", others], "").matches("'-' is not a file name").count(), 4);
    assert!(!home.path("work/-").exists());
}

#[test]
fn piped_script_ignores_a_file_named_dash() {
    let home = Home::new();
    fs::write(home.path("work/-"), "# with: --nodes 7\n").unwrap();

    let output = home.run(&["run", "-"], "count");
    assert!(output.contains("Simulating 3 nodes"), "{output}");

    let output = home.run(&["run", "-", "--engine", "sim,sim"], "count");
    assert!(output.contains("a script that can be read again"), "{output}");
}

#[test]
fn missing_latency_file_is_one_error() {
    let output = Home::new().run(&["--latency", "file:no", "-c", "count"], "");
    assert_eq!((output.matches("KV-E").count(), output.lines().count()), (1, 2), "{output}");
    assert!(output.trim_end().ends_with("hint: check the path"), "{output}");
}

#[test]
fn failed_load_prints_only_its_error() {
    let folder = tempfile::tempdir().unwrap();
    let lines: String = (0..1_200).map(|number| format!("k{number}\tv\n")).collect();
    fs::write(folder.path().join("rows.tsv"), lines + "no tab\n").unwrap();
    let output =
        kvsim(folder.path()).args(["--format", "json", "-c", "load rows.tsv"]).output().unwrap();
    let stdout = text(&output.stdout);
    assert!(stdout.lines().count() == 1 && stdout.contains("nothing was loaded"), "{output:?}");
}

#[test]
fn dump_with_the_name_of_a_csv_file_is_not_misread() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("old.csv"), "a\t1,2\nb\t3,4\n").unwrap();
    let output = kvsim(folder.path()).args(["-c", "load old.csv"]).output().unwrap();
    let error = text(&output.stderr);
    assert!(error.contains("line 1 has tabs, so nothing was loaded"), "{error}");
}

#[cfg(unix)]
#[test]
fn only_a_large_load_needs_a_tmpdir() {
    let folder = tempfile::tempdir().unwrap();
    let run = |rows: usize| {
        kvsim(folder.path())
            .args(["-c", "load -; put c 3; back; count"])
            .env("TMPDIR", "missing")
            .write_stdin(format!("a\t{}\n", "x".repeat(1_000_000)).repeat(rows))
            .output()
            .unwrap()
    };
    let small = run(2);
    assert!(small.status.success() && text(&small.stdout).ends_with("\n1 key\n"), "{small:?}");
    let error = text(&run(17).stderr);
    assert!(error.contains("nothing was loaded") && error.contains("set `TMPDIR`"), "{error}");
}

/// A pipe is parsed before the data directory is opened.
#[test]
fn error_of_a_pipe_waits_for_its_load() {
    let folder = tempfile::tempdir().unwrap();
    let output = kvsim(folder.path())
        .args(["--data-dir", "d", "-c", "put a 1; load - --as csv"])
        .write_stdin("a,b;c\n1,2;3\n")
        .output()
        .unwrap();
    assert!(text(&output.stdout).contains("PUT a = 1"), "{output:?}");
    assert!(text(&output.stderr).contains("the delimiter could be"), "{output:?}");
}
