//! A hint never names a command that the backend refuses.

use std::collections::BTreeSet;

use kvsim::command::grammar::SPECS;
use serde_json::Value;

use super::connect::Server;
use super::{PATIENT, Run};

/// A failure of these ends a script, so each needs a session of its own.
const USE_FILES: [&str; 4] = ["dump", "load", "save", "source"];

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn hints_for_a_guest_name_what_works() {
    let server = Server::redis();
    let mut run = server.run(&format!("{}; remove {}", every_command(), server.address()));

    let folder = tempfile::tempdir().unwrap();
    for spec in SPECS.iter().filter(|spec| USE_FILES.contains(&spec.name)) {
        for command in [spec.name, spec.example] {
            let alone = Run::in_folder(folder.path(), &["--connect", &server.url], command);
            run.errors.extend(alone.errors);
        }
    }

    // A store that refuses writes, and then one that does not answer them.
    for (replicas, pause) in [(1, 0), (0, 600_000)] {
        server.cli(&format!("CONFIG SET min-replicas-to-write {replicas}"));
        server.cli(&format!("CLIENT PAUSE {pause} WRITE"));
        let failing = Run::with(
            &["--connect", &server.url, "--timeout", "2s"],
            "put a 1; put a 1 --consistency 2",
        );
        assert_eq!(failing.errors.len(), 2);
        run.errors.extend(failing.errors);
    }
    assert_hints_work(&run, "heal");
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn hints_on_a_started_engine_name_what_works() {
    let folder = tempfile::tempdir().unwrap();
    let flags = ["--engine", "redis", "--nodes", "1", "--replicas", "1", "--timeout", PATIENT];
    let commands =
        format!("removenode node1; kill node1; put a 1; restart node1; {}", every_command());
    assert_hints_work(&Run::in_folder(folder.path(), &flags, &commands), "addnode");
}

#[test]
fn own_engine_refuses_only_the_form() {
    assert_refused_as(
        "kvsim",
        "show a; addnode n --weight 2",
        &["`show KEY`", "`addnode` with `--weight`, `--zone` or `--via`"],
    );
}

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn etcd_refuses_only_the_form() {
    let forms = ["`show` with a node or a key", "`keys NODE`", "`removenode` with several nodes"];
    assert_refused_as("etcd", "show a; keys node1; removenode node1 node2 --force", &forms);
}

fn assert_refused_as(engine: &str, commands: &str, forms: &[&str]) {
    let run = Run::new(engine, commands);
    assert_eq!(run.errors.len(), forms.len(), "{:?}", run.errors);
    for (error, form) in run.errors.iter().zip(forms) {
        assert!(
            error["message"].as_str().unwrap().contains(&format!("{form} is not available")),
            "{error}"
        );
    }
}

/// Returns the name and the example of each command that ends soon, and mistakes that have hints of
/// their own.
fn every_command() -> String {
    let is_quick = |name| {
        !["exit", "benchmark", "advance", "wait", "clients", "fill", "pause", "kill"]
            .contains(&name)
    };
    let specs = SPECS.iter().filter(|spec| is_quick(spec.name) && !USE_FILES.contains(&spec.name));
    // An example may leave a transaction open.
    let commands = specs.map(|spec| format!("{}; {}; abort", spec.name, spec.example));
    let mistakes = "get a --via @last; kill n; pause n; addnode n --weight 2; removenode m n; \
                    begin; put a 1; commit";
    format!("{mistakes}; {}", commands.into_iter().collect::<Vec<_>>().join("; "))
}

/// A command counts as refused if it has got KV-E147, and has never succeeded. `example` must be
/// among those.
fn assert_hints_work(run: &Run, example: &str) {
    let command = |object: &Value| object["command"].as_str().unwrap_or_default().to_owned();
    let mut refused: BTreeSet<_> =
        run.errors.iter().filter(|error| error["code"] == "KV-E147").map(command).collect();
    // Two of the commands are everyday words: "bring the nodes back", "kvsim's ring".
    refused.retain(|name| {
        run.answers.iter().all(|answer| command(answer) != *name)
            && name != "back"
            && name != "ring"
    });
    assert!(refused.contains(example), "{refused:?}");
    assert!(refused.contains("begin"), "{refused:?}");

    for answer in &run.answers {
        let denial = format!("{} is not available", command(answer));
        assert!(
            run.errors.iter().all(|error| !error.to_string().replace('`', "").contains(&denial)),
            "{denial}, but it has worked"
        );
    }

    let names_refused = |error: &&Value| {
        let (_, hint) = error["message"].as_str().unwrap().split_once("; ").unwrap_or_default();
        // A line of usage, or the help, explains the syntax of the command that was typed.
        !hint.starts_with("usage: ")
            && hint != format!("see `help {}`", command(error))
            && hint.split([' ', ',', ':', ';', '(', ')', '`']).any(|word| refused.contains(word))
    };
    let wrong: Vec<_> = run.errors.iter().filter(names_refused).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}
