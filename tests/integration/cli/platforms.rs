//! The ways in which Windows and macOS differ from Linux: names, paths, text files and the user's
//! directories.

use std::fs;

use kvsim::KeyValueStore;
use tempfile::tempdir;

use super::directory::on_directory;
use super::{kvsim, run, text};

#[test]
fn new_node_needs_a_name_that_windows_accepts() {
    for name in ["node4.", "aux", "NUL", "Con", "prn.a.b", "com1", "LPT9.x"] {
        let output = run(&format!("addnode {name}"), &[]);
        assert!(text(&output.stderr).contains("KV-E132"), "{name}");
        assert_eq!(KeyValueStore::new().add_server(name).unwrap_err().code(), "KV-E132");
    }
    for name in ["node.4", "aux1", "a.aux", "com", "com10"] {
        assert!(KeyValueStore::new().add_server(name).unwrap());
    }
    let output = run("plan addnode aux", &[]);
    assert!(text(&output.stderr).contains("KV-E132"), "{output:?}");
}

#[cfg(unix)]
#[test]
fn real_node_with_a_reserved_name_creates_nothing() {
    let folder = tempdir().unwrap();
    let port = crate::processes::world::free_port().to_string();
    let output = kvsim(folder.path())
        .args(["node", &port, "--id", "aux"])
        .timeout(PATIENCE)
        .output()
        .unwrap();
    assert!(text(&output.stderr).contains("KV-E132"), "{output:?}");
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
}

/// The files are from a kvsim that still accepted the name:
/// `--nodes 0 --vnodes 4 -c "addnode aux; put apple red"`.
#[cfg(unix)]
#[test]
fn existing_node_keeps_its_reserved_name() {
    let folder = tempdir().unwrap();
    let data = folder.path().join("d");
    fs::create_dir_all(data.join("aux")).unwrap();
    fs::write(data.join("FORMAT"), include_bytes!("platforms/node_aux.format")).unwrap();
    fs::write(data.join("aux/00000000000000000001.wal"), include_bytes!("platforms/node_aux.wal"))
        .unwrap();

    let commands =
        "kill aux; restart aux; addnode b; plan removenode aux; removenode aux; get apple -q";
    let (code, out, said) = on_directory(folder.path(), commands, &[]);
    assert!(code == Some(0), "{out}{said}");
    assert!(out.ends_with("\nred\n"), "{out}{said}");
}

#[test]
fn backslash_path_needs_single_quotes() {
    let folder = tempdir().unwrap();
    fs::create_dir(folder.path().join("data")).unwrap();
    fs::write(folder.path().join(r"data\new.tsv"), "apple\tred\n").unwrap();
    for command in
        [r#"load "data\new.tsv""#, r#"dump "data\all.tsv""#, r#"latency "file:data\times""#]
    {
        let (code, _, said) = on_directory(folder.path(), command, &[]);
        assert!(code != Some(0), "{said}");
        assert!(said.contains("single quotes"), "{said}");
    }
    let (_, out, said) = on_directory(folder.path(), r"load 'data\new.tsv'; get apple -q", &[]);
    assert!(out.ends_with("\nred\n"), "{out}{said}");
}

#[test]
fn every_reader_names_bad_text_and_directories() {
    let folder = tempdir().unwrap();
    // Half of a surrogate pair is malformed in UTF-16.
    let malformed = b"\xff\xfe\x00\xd8a\0";
    fs::write(folder.path().join("wide"), malformed).unwrap();
    fs::create_dir(folder.path().join("sub")).unwrap();
    for (file, problem) in
        [("./wide", "line 1 is not in the encoding"), ("./sub", "is a directory")]
    {
        for reader in ["run|@", "lesson|@", "-c|load @", "-c|latency file:@"] {
            let output =
                kvsim(folder.path()).args(reader.replace('@', file).split('|')).output().unwrap();
            assert!(!output.status.success(), "{reader}: {output:?}");
            assert!(text(&output.stderr).contains(problem), "{reader}: {output:?}");
        }
    }
    let said = text(&kvsim(folder.path()).write_stdin(*malformed).output().unwrap().stderr);
    assert!(said.contains("order mark, so nothing was run\nhint: save it as UTF-8"), "{said}");
}

#[test]
fn byte_order_mark_is_no_part_of_the_first_line() {
    let folder = tempdir().unwrap();
    let answers = ["1\n2\n", "\u{feff}1\r\n2\r\n"].map(|lines| {
        fs::write(folder.path().join("numbers"), lines).unwrap();
        let commands = "latency file:numbers; put a 1";
        text(&kvsim(folder.path()).args(["-c", commands]).assert().success().get_output().stdout)
    });
    assert_eq!(answers[0], answers[1]);
}

#[test]
fn history_needs_no_home_variable() {
    let folder = tempdir().unwrap();
    let mut prompt = kvsim(folder.path());
    prompt.env_remove("HOME").env(super::STATE_HOME, folder.path());
    prompt.arg("--interactive").write_stdin("put a 1\n").assert().success();
    assert!(fs::read_to_string(folder.path().join("kvsim/history")).unwrap().contains("put a 1"));
}

/// A FIFO stands in for the device, which only root can make.
#[cfg(unix)]
#[test]
fn history_leaves_a_linked_device_alone() {
    let folder = tempdir().unwrap();
    let device = folder.path().join("device");
    assert_cmd::Command::new("mkfifo").args(["-m", "666"]).arg(&device).assert().success();
    let before = device.metadata().unwrap().permissions();
    fs::create_dir(folder.path().join("kvsim")).unwrap();
    std::os::unix::fs::symlink(&device, folder.path().join("kvsim/history")).unwrap();

    let mut prompt = kvsim(folder.path());
    prompt.env("XDG_STATE_HOME", folder.path()).timeout(PATIENCE);
    prompt.arg("--interactive").write_stdin("put a 1\n").assert().success();
    assert_eq!(device.metadata().unwrap().permissions(), before);
}

/// The time after which a program that should have ended is killed.
#[cfg(unix)]
const PATIENCE: std::time::Duration = std::time::Duration::from_secs(60);
