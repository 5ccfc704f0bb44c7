//! The hints of errors about files.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use tempfile::TempDir;

use super::{assert_advises, damaged_formats};
use crate::cli::{kvsim, text};
use crate::processes::world::SmallDisk;

/// A working directory with the data directory `d`, in which three nodes hold `apple = red`.
struct Workspace(TempDir);

impl Workspace {
    fn new() -> Workspace {
        let workspace = Workspace(TempDir::new().unwrap());
        // The second session proves that the first one's records were synced.
        workspace.succeeds("put apple red --consistency all", &[]);
        workspace.succeeds("put pear green --consistency all", &[]);
        workspace
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Returns the first segment of a node.
    fn segment(&self, node: &str) -> PathBuf {
        let files =
            fs::read_dir(self.path("d").join(node)).unwrap().map(|entry| entry.unwrap().path());
        files
            .filter(|file| file.extension().is_some_and(|extension| extension == "wal"))
            .min()
            .unwrap()
    }

    /// Flips a bit of the key `apple` in the log of node1.
    fn damage(&self) {
        let mut bytes = fs::read(self.segment("node1")).unwrap();
        let at = bytes.windows(5).position(|window| window == b"apple").unwrap();
        bytes[at] ^= 1;
        fs::write(self.segment("node1"), bytes).unwrap();
    }

    fn run(&self, commands: &str, flags: &[&str]) -> std::process::Output {
        let directory = if flags.contains(&"--data-dir") { &[][..] } else { &["--data-dir", "d"] };
        kvsim(self.0.path()).args(["-c", commands]).args(directory).args(flags).output().unwrap()
    }

    #[track_caller]
    fn succeeds(&self, commands: &str, flags: &[&str]) -> String {
        let output = self.run(commands, flags);
        assert!(output.status.success(), "{}", text(&output.stderr));
        text(&output.stdout)
    }

    #[track_caller]
    fn is_refused(&self, flags: &[&str], code: &str, advice: &str) {
        assert_advises(&text(&self.run("count", flags).stderr), code, advice);
    }

    /// Checks that `commands` fail with KV-E402 and this `advice`.
    #[track_caller]
    fn rejects_file(&self, commands: &str, advice: &str) {
        assert_advises(&text(&self.run(commands, &[]).stderr), "KV-E402", advice);
    }

    fn rename(&self, from: &str, to: &str) {
        fs::rename(self.path(from), self.path(to)).unwrap();
    }

    /// Checks that all three nodes answer with the value.
    #[track_caller]
    fn is_whole(&self, flags: &[&str]) {
        assert_eq!(self.succeeds("get apple -q --consistency all", flags), "red\n");
    }

    /// Checks that a workspace that was harmed is whole again after `--recover prefix`, which the
    /// hint names.
    #[track_caller]
    fn recovers(harm: fn(&Workspace), code: &str) {
        let workspace = Workspace::new();
        harm(&workspace);
        workspace.is_refused(&[], code, "--recover prefix");
        workspace.is_whole(&["--recover", "prefix"]);
        workspace.is_whole(&[]);
    }

    /// Makes every node merge its first segment, because most of its keys have expired.
    fn merge(&self) {
        let puts: String = (0..1_200).map(|number| format!("put k{number} x --ttl 1s; ")).collect();
        self.succeeds(
            &format!("{puts}advance 2s; repair; advance 5s; put plum blue; advance 5s"),
            &[],
        );
    }
}

#[test]
fn e101_damaged_node_recovers() {
    Workspace::recovers(Workspace::damage, "KV-E101");
}

/// Overwrites the first sector of a file with zeros.
fn zero_sector(file: PathBuf) {
    let mut bytes = fs::read(&file).unwrap();
    bytes.iter_mut().take(512).for_each(|byte| *byte = 0);
    fs::write(file, bytes).unwrap();
}

#[test]
fn e101_node_with_zeroed_header_recovers() {
    Workspace::recovers(|workspace| zero_sector(workspace.segment("node1")), "KV-E101");
}

/// These files only help to notice a mix-up, so a cluster opens without them.
#[test]
fn zeroed_notes_lose_nothing() {
    let workspace = Workspace::new();
    for name in ["d/_MARKS", "d/_CLOSED"] {
        zero_sector(workspace.path(name));
        workspace.is_whole(&[]);
    }
}

#[test]
fn loss_of_only_replica_is_reported() {
    let workspace = Workspace(TempDir::new().unwrap());
    workspace.succeeds("put apple red", &["--replicas", "1"]);
    zero_sector(workspace.segment("node2"));
    let said = text(&workspace.run("count", &["--recover", "prefix"]).stderr);
    assert!(said.contains("the log of node2 was corrupt"), "{said}");
    assert!(said.contains("no other node has a copy"), "{said}");
}

#[test]
fn e102_backup_replaces_only_log() {
    let workspace = Workspace(TempDir::new().unwrap());
    workspace.succeeds("put apple red", &["--nodes", "1"]);
    assert!(
        Command::new("cp")
            .arg("-r")
            .args(["d", "backup"].map(|name| workspace.path(name)))
            .status()
            .unwrap()
            .success()
    );

    zero_sector(workspace.segment("node1"));
    for flags in [&["--recover", "prefix"][..], &[]] {
        workspace.is_refused(flags, "KV-E102", "restore the whole directory from a backup");
    }
    assert!(workspace.path("d/node1/00000000000000000001.wal.damaged-1").exists());

    workspace.rename("d", "damaged");
    workspace.rename("backup", "d");
    workspace.is_whole(&[]);
}

#[test]
fn e101_restored_format_file_opens() {
    let workspace = Workspace::new();
    let backup = fs::read_to_string(workspace.path("d/FORMAT")).unwrap();
    for damaged in damaged_formats(&backup) {
        fs::write(workspace.path("d/FORMAT"), damaged).unwrap();
        workspace.is_refused(&[], "KV-E101", "restore it from a backup");
        workspace.is_refused(&["--recover", "prefix"], "KV-E101", "restore it from a backup");
        fs::write(workspace.path("d/FORMAT"), &backup).unwrap();
        workspace.is_whole(&[]);
    }
}

/// The backup is older than the servers, so it says that there are none.
#[test]
fn e101_store_opens_with_restored_format_file() {
    let directory = TempDir::new().unwrap();
    let format = directory.path().join("FORMAT");
    let open = || kvsim::KeyValueStore::builder().directory(directory.path()).build();
    let store = open().unwrap();
    let backup = fs::read_to_string(&format).unwrap();
    store.add_server("a").unwrap();
    store.set("apple", "red").unwrap();
    drop(store);

    let is_refused_until_restored = |text: String, code: &str, advice: &str| {
        fs::write(&format, text).unwrap();
        let error = open().err().unwrap().to_string();
        assert!(error.starts_with(code), "{error}");
        assert!(error.contains(advice), "{error}");
        fs::write(&format, &backup).unwrap();
        assert_eq!(open().unwrap().get("apple").unwrap().as_deref(), Some(&b"red"[..]));
    };
    for damaged in damaged_formats(&backup) {
        is_refused_until_restored(damaged, "KV-E101", "restore it from a backup");
    }
    is_refused_until_restored(
        backup.replace("format: 3", "format: 4\nregions: 2"),
        "KV-E104",
        "use a newer kvsim",
    );
}

#[test]
#[ignore = "slow"]
fn e102_node_without_segment_recovers() {
    let remove_first = |workspace: &Workspace| {
        workspace.merge();
        fs::remove_file(workspace.segment("node1")).unwrap();
    };
    Workspace::recovers(remove_first, "KV-E102");
}

#[test]
#[ignore = "slow"]
fn e102_returned_segment_completes_log() {
    let workspace = Workspace::new();
    workspace.merge();
    let segment = workspace.segment("node1");
    fs::rename(&segment, workspace.path("aside")).unwrap();
    workspace.is_refused(&[], "KV-E102", "put the file back");
    fs::rename(workspace.path("aside"), &segment).unwrap();
    workspace.is_whole(&[]);
}

#[test]
fn e102_returned_node_directories_open() {
    let (workspace, nodes) = (Workspace::new(), ["node1", "node2", "node3"]);
    nodes.iter().for_each(|node| workspace.rename(&format!("d/{node}"), node));
    workspace.is_refused(&[], "KV-E102", "put the files back");
    nodes.iter().for_each(|node| workspace.rename(node, &format!("d/{node}")));
    workspace.is_whole(&[]);
}

#[test]
fn e103_directory_opens_without_foreign_file() {
    let workspace = Workspace::new();
    fs::write(workspace.path("d/node1/notes.txt"), "mine").unwrap();
    workspace.is_refused(&[], "KV-E103", "move it elsewhere");
    fs::rename(workspace.path("d/node1/notes.txt"), workspace.path("notes.txt")).unwrap();
    workspace.is_whole(&[]);
}

#[test]
fn e103_copy_replaces_link() {
    let workspace = Workspace::new();
    let (segment, outside) = (workspace.segment("node1"), workspace.path("outside"));
    fs::rename(&segment, &outside).unwrap();
    std::os::unix::fs::symlink(&outside, &segment).unwrap();
    workspace.is_refused(&[], "KV-E103", "replace it with a copy of its content");
    fs::remove_file(&segment).unwrap();
    fs::copy(&outside, &segment).unwrap();
    workspace.is_whole(&[]);
}

#[test]
fn e103_returned_format_file_opens() {
    let workspace = Workspace::new();
    workspace.rename("d/FORMAT", "backup");
    workspace.is_refused(&[], "KV-E103", "restore FORMAT from a backup");
    workspace.rename("backup", "d/FORMAT");
    workspace.is_whole(&[]);
}

/// There is no newer kvsim to run. The refusal must leave the directory as it was for the kvsim
/// that knows its format.
#[test]
fn e104_matching_version_opens_directory() {
    let workspace = Workspace::new();
    let format = fs::read_to_string(workspace.path("d/FORMAT")).unwrap();
    fs::write(workspace.path("d/FORMAT"), format.replace("format: 3", "format: 4\nregions: 2"))
        .unwrap();
    workspace.is_refused(&[], "KV-E104", "use a newer kvsim");
    fs::write(workspace.path("d/FORMAT"), format).unwrap();
    workspace.is_whole(&[]);
}

#[test]
fn e105_swapped_logs_open_when_moved_back() {
    let workspace = Workspace::new();
    let swap = || {
        for (from, to) in [("d/node1", "aside"), ("d/node2", "d/node1"), ("aside", "d/node2")] {
            fs::rename(workspace.path(from), workspace.path(to)).unwrap();
        }
    };
    swap();
    workspace.is_refused(&[], "KV-E105", "back");
    swap();
    workspace.is_whole(&[]);
}

/// `node_of_a_diverged_copy_is_refused` follows the other advice, `--recover prefix`.
#[test]
fn e105_own_log_replaces_copy() {
    let workspace = Workspace::new();
    assert!(
        Command::new("cp")
            .arg("-r")
            .args(["d", "copy"].map(|it| workspace.path(it)))
            .status()
            .unwrap()
            .success()
    );

    workspace.succeeds("clear --data --yes", &["--data-dir", "copy"]);
    workspace.rename("d/node2", "own");
    workspace.rename("copy/node2", "d/node2");
    workspace.is_refused(
        &[],
        "KV-E105",
        "move that log out of the data directory, then put back the original",
    );
    workspace.rename("d/node2", "aside");
    workspace.rename("own", "d/node2");
    workspace.is_whole(&[]);
}

#[test]
fn e106_another_directory_opens() {
    let workspace = Workspace::new();
    drop(kvsim::KeyValueStore::builder().directory(workspace.path("library")).build().unwrap());
    workspace.is_refused(&["--data-dir", "library"], "KV-E106", "choose another `--data-dir`");
    workspace.succeeds("put a 1", &["--data-dir", "other"]);
}

#[test]
#[ignore = "slow"]
fn e107_node_with_bad_merge_recovers() {
    let damage_merged = |workspace: &Workspace| {
        workspace.merge();
        workspace.damage();
    };
    Workspace::recovers(damage_merged, "KV-E107");
}

#[test]
fn e110_directory_opens_after_lock_release() {
    let workspace = Workspace::new();
    let mut other = Command::new(env!("CARGO_BIN_EXE_kvsim"));
    other.args(["run", "-", "--data-dir"]).arg(workspace.path("d"));
    let mut other =
        other.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    writeln!(other.stdin.as_ref().unwrap(), "count").unwrap();
    BufReader::new(other.stdout.as_mut().unwrap()).read_line(&mut String::new()).unwrap();
    workspace.is_refused(&[], "KV-E110", "stop that process");
    other.kill().unwrap();
    other.wait().unwrap();
    workspace.is_whole(&[]);
}

#[test]
fn e120_freed_space_admits_directory() {
    let Some(disk) = SmallDisk::mount(1) else { return };
    let (workspace, directory) = (Workspace::new(), disk.directory());
    let flags = ["--data-dir", directory.to_str().unwrap()];
    disk.fill();
    workspace.is_refused(&flags, "KV-E120", "free some space, or choose another `--data-dir`");
    disk.make_room();
    workspace.succeeds("put a 1", &flags);
}

#[test]
fn e122_permitted_file_can_be_read() {
    let workspace = Workspace::new();
    let set_mode = |mode| {
        fs::set_permissions(workspace.path("d/FORMAT"), fs::Permissions::from_mode(mode)).unwrap()
    };
    set_mode(0o000);

    // Root reads any file, unless it gives up its capabilities.
    let is_root = fs::read(workspace.path("d/FORMAT")).is_ok();
    let prefix = if is_root { "setpriv --inh-caps=-all --bounding-set=-all" } else { "" };
    let unprivileged = |command: &str| {
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("{prefix} {command}"), env!("CARGO_BIN_EXE_kvsim")]);
        shell.current_dir(workspace.path("")).output().unwrap()
    };

    if !unprivileged("\"$0\" --version").status.success()
        || unprivileged("cat d/FORMAT").status.success()
    {
        return crate::skipped::skipped("root cannot give up its capabilities here");
    }

    let count = "\"$0\" -c count --data-dir d";
    assert_advises(
        &text(&unprivileged(count).stderr),
        "KV-E122",
        "give this user read and write permission",
    );

    set_mode(0o600);
    assert_eq!(text(&unprivileged(count).stdout), "2 keys\n");
}

#[test]
fn e122_another_directory_can_be_made() {
    let workspace = Workspace::new();
    workspace.is_refused(
        &["--data-dir", &"too long".repeat(100)],
        "KV-E122",
        "choose another `--data-dir`",
    );
    workspace.succeeds("put a 1", &["--data-dir", "other"]);
}

/// Wherever the descriptors run out, the log is neither called corrupt nor cut.
#[test]
fn e123_log_opens_with_more_descriptors() {
    let workspace = Workspace::new();
    let with_limit = |descriptors| {
        let script =
            format!("ulimit -n {descriptors}; exec \"$0\" -c count --data-dir d --recover prefix");
        let mut shell = Command::new("sh");
        shell.args(["-c", &script, env!("CARGO_BIN_EXE_kvsim")]).current_dir(workspace.path(""));
        text(&shell.output().unwrap().stderr)
    };

    let refusals: Vec<String> = (4..16).map(with_limit).collect();
    for word in ["corrupt", "damaged"] {
        assert!(refusals.iter().all(|stderr| !stderr.contains(word)), "{refusals:#?}");
    }
    assert_advises(
        refusals.iter().find(|stderr| stderr.contains("KV-E123")).unwrap(),
        "KV-E123",
        "fix the cause",
    );
    workspace.is_whole(&[]);
}

#[test]
fn e140_directory_opens_without_flag() {
    let workspace = Workspace::new();
    workspace.is_refused(&["--replicas", "2"], "KV-E140", "omit `--replicas`");
    workspace.is_whole(&[]);
}

#[cfg(unix)]
#[test]
fn e142_large_directory_is_rolled_back_with_a_tmpdir() {
    let run = |tmpdir: &str| {
        let workspace = Workspace::new();
        let program = || kvsim(workspace.0.path());
        let rows = format!("a\t{0}\nb\t{0}\n", "x".repeat(600_000));
        program()
            .args(["--data-dir", "large", "-c", "load -"])
            .write_stdin(rows)
            .assert()
            .success();
        program()
            .args(["--data-dir", "large", "-c", "put c 3; back; count"])
            .env("TMPDIR", workspace.0.path().join(tmpdir))
            .output()
            .unwrap()
    };
    let refused = run("missing");
    assert_advises(&text(&refused.stderr), "KV-E142", "set `TMPDIR`");
    assert!(text(&refused.stdout).ends_with("3 keys\n"), "{refused:?}");
    assert!(text(&run(".").stdout).ends_with("2 keys\n"));
}

#[test]
fn e402_fixed_file_loads() {
    let workspace = Workspace::new();
    fs::write(workspace.path("in.tsv"), "a 1\n").unwrap();
    workspace.rejects_file("load in.tsv", "fix the line and load the file again");
    fs::write(workspace.path("in.tsv"), "a\t1\n").unwrap();
    workspace.succeeds("load in.tsv", &[]);
}

#[test]
fn e402_converted_file_loads() {
    let workspace = Workspace::new();
    fs::write(workspace.path("in.csv"), b"k,v\nJos\xe9,1\n").unwrap();
    workspace.rejects_file("load in.csv", "save it as UTF-8");
    fs::write(workspace.path("in.csv"), "k,v\nJosé,1\n").unwrap();
    workspace.succeeds("load in.csv", &[]);
}

#[test]
fn e402_corrected_path_is_read() {
    let workspace = Workspace::new();
    for (command, content) in [("load ", "a\t1\n"), ("latency file:", "5\n")] {
        fs::write(workspace.path("right"), content).unwrap();
        workspace.rejects_file(&format!("{command}wrong"), "check the path");
        workspace.succeeds(&format!("{command}right"), &[]);
    }
}

#[test]
fn e402_dump_succeeds_with_another_name() {
    let workspace = Workspace::new();
    workspace.rejects_file("dump missing/out.tsv", "check the path");
    workspace.succeeds("dump out.tsv", &[]);
    workspace.rejects_file("dump out.tsv", "choose another name");
    workspace.succeeds("dump other.tsv", &[]);
}

#[test]
fn e402_commented_heading_is_skipped() {
    let workspace = Workspace::new();
    fs::write(workspace.path("ms.txt"), "delay\n5\n").unwrap();
    workspace.rejects_file("latency file:ms.txt", "start comments with `#`");
    fs::write(workspace.path("ms.txt"), "# delay\n5\n").unwrap();
    workspace.succeeds("latency file:ms.txt", &[]);
}
