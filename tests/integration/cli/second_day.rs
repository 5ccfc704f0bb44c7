//! A user comes back to a data directory, and repeats yesterday's commands.

use super::{kvsim, run, text};

/// Runs each script in its own session on one directory. Returns what the last prints as errors
/// and notes.
fn last_session(scripts: &[&str]) -> String {
    let directory = tempfile::tempdir().expect("a directory");
    let mut notes = String::new();
    for script in scripts {
        let output = kvsim(directory.path()).write_stdin(*script).output().expect("the program");
        notes = text(&output.stderr);
    }
    notes
}

const START_FRESH: &str = "note: this cluster was restored from ./kvsim-data; to start fresh, use \
                           `kvsim --ephemeral`, or `reset`, which deletes all data";

#[test]
fn repeated_change_says_that_cluster_was_restored() {
    for command in ["addnode node4", "removenode node2"] {
        let notes = last_session(&[command, command]);
        assert!(notes.contains(START_FRESH), "{notes}");
    }
}

#[test]
fn own_change_is_not_blamed_on_restore() {
    for commands in ["addnode node4; addnode node4", "removenode node2; removenode node2"] {
        let notes = last_session(&["put apple red", commands]);
        assert!(notes.contains("error[KV-E13"), "{notes}");
        assert!(!notes.contains("to start fresh"), "{notes}");
    }
}

#[test]
fn unknown_node_gets_no_substitute() {
    for command in ["removenode node9", "kill node9", "disk node9 full"] {
        let errors = text(&run(command, &[]).stderr);
        assert!(errors.ends_with("hint: the nodes are node1, node2 and node3\n"), "{errors}");
    }
}

#[test]
fn count_of_zero_does_nothing() {
    let output = run("put apple red; back 0; get apple -q", &[]);
    assert!(text(&output.stdout).ends_with("\nred\n"));

    let output = run("put apple red; back; redo 0; get apple -q", &[]);
    assert!(text(&output.stdout).ends_with("\n(nil)\n"));

    let output = run("step 0", &[]);
    assert!(text(&output.stdout).starts_with("0 events\n"));
}

#[test]
fn script_says_that_it_ignores_data_dir_variable() {
    let directory = tempfile::tempdir().expect("a directory");
    let notes = |flags: &[&str]| {
        let mut command = kvsim(directory.path());
        command.env("KVSIM_DATA_DIR", "course").args(["-c", "put a 1"]).args(flags);
        text(&command.output().expect("the program").stderr)
    };

    assert!(notes(&[]).contains("note: KVSIM_DATA_DIR does not apply to scripts"));
    assert!(!notes(&["--ephemeral"]).contains("KVSIM_DATA_DIR"));
    assert!(!notes(&["--data-dir", "other"]).contains("KVSIM_DATA_DIR"));
}
