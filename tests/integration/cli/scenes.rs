//! The pictures of lessons: `# scene:`, `# headline:` and `# clients:`, and what a step records.

use std::fs;

use kvsim::repl::lessons::{ChapterStep, lessons};
use kvsim_sim::api::recording::RecordedEvent;
use serde_json::{Value, json};

use crate::cli::{kvsim, parsed, text};

/// Runs kvsim beside the file `own`. Returns the events of the saved page, and standard error.
fn saved(arguments: &[&str], own: &str) -> (Vec<Value>, String) {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("own"), own).unwrap();
    let output =
        kvsim(directory.path()).args(arguments).args(["--save", "a.html"]).output().unwrap();
    let Ok(page) = fs::read_to_string(directory.path().join("a.html")) else {
        return (Vec::new(), text(&output.stderr));
    };

    let (_, data) = page.split_once(r#"<script id="data""#).unwrap();
    let data = data.split_once('>').unwrap().1.split_once("</script>").unwrap().0;
    let events = parsed(data)["recordings"][0]["events"].as_array().unwrap().clone();
    (events, text(&output.stderr))
}

/// Returns the events from the paragraph that begins with `start` up to the next one.
fn step<'a>(events: &'a [Value], start: &str) -> Vec<&'a Value> {
    let is_start = |event: &&Value| event["text"].as_str().is_some_and(|it| it.starts_with(start));
    let from_start = events.iter().skip_while(|event| !is_start(event));
    from_start.take_while(|event| event["type"] != "scene").collect()
}

#[test]
fn scene_directly_precedes_each_paragraph() {
    let own = "#: None.\nput a 1\n# scene: race\nget a\n# headline: Two\n# headline: clients\n\
               # clients: ann@node2 node1\n#: First.\nput a 2\n#= Second.\nget a\n# scene: ring\n\
               # question: Third?\n# right: a\n# wrong: b\n# continue: More\n#: None again.\n";
    for arguments in [&["run", "own"][..], &["run", "--demo", "own"], &["lesson", "own"]] {
        let (events, _) = saved(arguments, own);
        let scenes: Vec<Value> = events
            .windows(2)
            .filter(|pair| pair[0]["type"] == "scene")
            .map(|it| json!([it[1]["text"], it[0]["name"], it[0]["headline"], it[0]["clients"]]))
            .collect();
        let clients = [["ann", "node2"], ["client 2", "node1"]];
        let expected = [
            json!(["First.", "race", "Two clients", clients]),
            json!(["Second.", "race", null, clients]),
            json!(["Third?", "ring", null, clients]),
        ];
        assert_eq!(scenes, expected, "{arguments:?}");
    }
}

#[test]
fn invalid_scene_reports_its_line() {
    for (marks, problem) in [
        ("# scene: rnig", "line 2: unknown scene `rnig`, expected one of `ring`, `cluster`, "),
        ("# headline: Hello", "line 2: `# headline:` must follow a `# scene:`"),
        ("# scene: race\n# clients: node1", "line 3: `# clients:` takes two different nodes"),
    ] {
        for command in ["run", "lesson"] {
            let (_, errors) = saved(&[command, "own"], &format!("put a 1\n{marks}\n#: Text.\n"));
            assert!(errors.contains(problem), "{command}: {errors}");
        }
    }
}

#[test]
fn every_builtin_step_has_a_scene_and_a_headline() {
    for lesson in lessons() {
        let mut has_headline = false;
        for step in &lesson.steps {
            let is_paragraph = !matches!(step, ChapterStep::Scene(_) | ChapterStep::Type(..));
            assert_eq!(has_headline, is_paragraph, "{}: {step:?}", lesson.title);
            has_headline =
                matches!(step, ChapterStep::Scene(RecordedEvent::Scene { headline: Some(_), .. }));
        }
    }
}

#[test]
fn quorums_of_lesson_overlap_in_one_replica() {
    let (events, _) = saved(&["lesson", "7"], "");
    let acks = |start| {
        let end = step(&events, start).into_iter().find(|event| event["type"] == "end").unwrap();
        let mut acks: Vec<_> = end["acks"].as_array().unwrap().iter().map(Value::as_str).collect();
        acks.sort_unstable();
        json!(acks)
    };
    assert_eq!(acks("node3 is down, so"), json!(["node1", "node2"]));
    assert_eq!(acks("Then node3 is back"), json!(["node2", "node3"]));
}

/// A coordinator keeps a hint at once only if it already believes the replica dead.
#[test]
fn hints_are_recorded_in_the_steps_that_name_them() {
    for (number, start, node, what) in [
        ("9", "node3 coordinates", "node3", "kept"),
        ("9", "node2 restarts", "node3", "delivered"),
        ("9", "node2 goes down again", "node3", "kept"),
        ("10", "A delete erases nothing", "node1", "kept"),
    ] {
        let (events, _) = saved(&["lesson", number], "");
        let hints = step(&events, start).into_iter().filter(|event| event["type"] == "hint");
        let hints: Vec<_> = hints.map(|hint| json!([hint["node"], hint["what"]])).collect();
        assert_eq!(hints, [json!([node, what])], "{start}");
    }
}
