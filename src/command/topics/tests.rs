use std::collections::BTreeSet;

use kvsim_sim::api::LogRecord;
use kvsim_sim::cluster::{Backing, Cluster, ClusterConfig};

use super::*;
use crate::command::grammar::{self, SPECS};
use crate::command::help;
use crate::command::index::HelpSubject;
use crate::command::split::statements;
use crate::command::{Response, execute, parse};

#[test]
fn topics_are_short_and_found_by_name() {
    let names: Vec<&str> = TOPICS.iter().flat_map(|topic| &topic.names).copied().collect();
    assert_eq!(TOPICS.len(), guide::page("glossary").unwrap().matches("\n## ").count());
    assert!(TOPICS.iter().all(|topic| guide::page(topic.page).is_some()));
    assert_eq!(names.iter().collect::<BTreeSet<_>>().len(), names.len());
    for topic in TOPICS.iter() {
        let lines = help::text(HelpSubject::Topic(topic), 80);
        let text = lines.iter().take_while(|line| !line.is_empty()).count();
        assert!(text <= 3, "{lines:#?}");
        assert!(
            topic.names.iter().all(|name| std::ptr::eq(find(&name.to_uppercase()).unwrap(), topic))
        );
    }
}

/// If a command and a topic share a name, `help` shows the command and includes the topic.
#[test]
fn command_help_includes_matching_topic() {
    let both: Vec<&str> =
        SPECS.iter().map(|spec| spec.name).filter(|name| find(name).is_some()).collect();
    assert_eq!(both, ["repair", "log", "cache", "leader", "partition"]);
    for name in both {
        let shown = help::text(HelpSubject::Command(grammar::find(name).unwrap()), 200).join(" ");
        assert!(shown.contains(find(name).unwrap().text.get(..40).unwrap()), "{shown}");
    }
}

#[test]
fn help_explains_every_kind_of_record() {
    let mut cluster =
        Cluster::open(ClusterConfig { nodes: 3, ..ClusterConfig::default() }, Backing::Memory)
            .unwrap()
            .0;
    let script = "fill 9; incr n; begin; mput a 1 b 2; commit; del a; advance 5s; repair; \
                  addnode x; put a 1; kill node2 --power-loss; restart node2; advance 5s; \
                  log node2 --all";
    let run = |statement: Result<_, _>| {
        execute(&mut cluster, parse(statement.unwrap()).unwrap().command, &mut |_| {})
    };
    let mut responses: Vec<_> = statements(script.as_bytes()).unwrap().map(run).collect();
    let Some(Ok(Response::Log(log))) = responses.pop() else { panic!("{responses:?}") };

    let kinds: BTreeSet<_> = log
        .tail
        .iter()
        .map(|(LogRecord::Write(_, kind, ..) | LogRecord::Control(_, kind, _), _)| *kind)
        .collect();
    assert_eq!(kinds.len(), 12, "{kinds:?}");
    // A clock record needs a shutdown or a compaction.
    let others = "clock segment obsolete compaction synced written lost torn internal term vote \
                  epoch marker version";
    for word in kinds.into_iter().chain(others.split(' ')) {
        assert!(find(word).is_some() || grammar::find(word).is_some(), "{word}");
    }
}

#[test]
#[ignore = "slow"]
fn examples_run_on_new_cluster() {
    for topic in TOPICS.iter() {
        let config = ClusterConfig { nodes: 3, ..ClusterConfig::default() };
        let mut cluster = Cluster::open(config, Backing::Memory).unwrap().0;
        for statement in statements(topic.example.as_bytes()).unwrap() {
            let command = parse(statement.unwrap()).unwrap().command;
            let answer = execute(&mut cluster, command, &mut |_| {});
            // These show a write that has no quorum.
            assert!(
                answer.is_ok() || ["partition", "sloppy"].contains(&topic.names[0]),
                "{}: {answer:?}",
                topic.example
            );
        }
    }
}
