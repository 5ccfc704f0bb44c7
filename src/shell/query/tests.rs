use std::fs;

use serde_json::Value;

use super::*;
use crate::cluster::ClusterConfig;
use crate::command::{Command, parse, split};
use crate::shell::session::{Flow, LineOrigin};
use crate::shell::{SessionOptions, open};

fn session_in(directory: Option<&Path>, seed: u64, line: &str) -> Session {
    let config = ClusterConfig { seed, vnodes: 8, table_shards: 1, ..ClusterConfig::default() };
    let options = SessionOptions { config, directory: directory.map(Path::to_owned), ..SessionOptions::default() };
    let mut session = open::session(&options, Printer::silent()).unwrap();
    session.run_typed(line.as_bytes(), LineOrigin::User).unwrap();
    session
}

fn ask(session: &mut Session, flags: &str) -> Result<Findings, CommandError> {
    let line = format!("inevitable {flags}");
    let statement = split::statements(line.as_bytes())?.next().unwrap()?;
    let Command::Query(query) = parse(statement)?.command else { panic!("{line} is no query") };
    answer(&query, session.subject.simulated(), &session.interrupt, false)
}

/// Returns the headline or the error.
fn headline(line: &str, flags: &str) -> String {
    let answer = ask(&mut session_in(None, 1, line), &format!("--trials 10 {flags}"));
    answer.map_or_else(|error| error.to_string(), |findings| findings.headline)
}

/// Returns the answer for the first seed with a bad ending.
fn unlucky(line: &str, flags: &str) -> Findings {
    (1..40).find_map(|seed| ask(&mut session_in(None, seed, line), flags).ok()).unwrap()
}

fn curve(findings: &Findings) -> &[Value] {
    findings.fields.iter().find(|(name, _)| *name == "curve").unwrap().1.as_array().unwrap()
}

/// The read asks only node3, before the write is sent again. So it is stale if one message is dropped.
const ONE_DROP: &str = "consistency one; drop 30%; put a 1 --via node1; advance 20ms; get a --via node3";
const ALL_DOWN: &str = "kill node1; kill node2; kill node3";

#[test]
fn a_dropped_message_is_the_cause_and_had_the_chance_of_a_drop() {
    let findings = unlucky(ONE_DROP, "--trials 100");
    assert!(
        findings.headline.ends_with("100 % at 0 us: message 'put a' from node1 to node3 is dropped."),
        "{findings:?}"
    );
    let [first, .., last] = curve(&findings) else { panic!("{findings:?}") };
    assert!((first["low"].as_f64()..first["high"].as_f64()).contains(&Some(0.3)), "{first}");
    assert_eq!(last["chance"], 1.0);
}

#[test]
fn a_late_message_is_the_cause() {
    let line =
        "consistency one; latency mix:80%const:1+20%const:30; put a 1 --via node1; advance 5ms; get a --via node3";
    let headline = unlucky(line, "--trials 20").headline;
    assert!(headline.ends_with("message 'put a' from node1 to node3 takes 30.00 ms."), "{headline}");
}

#[test]
fn threads_do_not_change_the_figures() {
    let [one, two] =
        [1, 2].map(|threads| format!("{:?}", unlucky(ONE_DROP, &format!("--trials 10 --threads {threads}"))));
    assert_eq!(one, two);
}

#[test]
fn a_forced_ending_names_the_commands_that_it_depends_on() {
    assert_eq!(
        headline("put a 1; kill node2; kill node3; get a", ""),
        "From the start, the failure of 'get a' was inevitable: it happens in 10 of 10 replays. \
         It depends on 'kill node2' and 'kill node3'."
    );
    let spare = headline(&format!("{ALL_DOWN}; get a"), "");
    assert!(spare.ends_with("Without 'kill node2' and the other commands after it, the chance is 0 %."), "{spare}");
    let named = headline(&format!("addnode x; {ALL_DOWN}; get a --via x"), "");
    assert!(named.contains("'kill node") && !named.contains("addnode"), "{named}");
}

#[test]
fn every_kind_of_lost_write_is_an_ending() {
    for line in [
        "partition node1 | node2,node3; put a 1 --via node1; put a 2 --via node2",
        "skew node2 300ms; put a 2 --via node2; put a 1 --via node1",
        "put b 0; advance 500ms; drop 100%; put a 1 --via node1; kill node1 --power-loss; heal; restart node1",
        "drop 100%; put a 1 --via node1; kill node1; heal; removenode node1 --force",
    ] {
        // The error lists the endings, and needs only one replay.
        let error = headline(&format!("consistency one; {line}"), "--ending stale");
        assert!(error.ends_with("this run has 1 lost"), "{line}: {error}");
    }
    let skewed = headline("consistency one; skew node2 300ms; put a 2 --via node2; put a 1 --via node1", "");
    assert!(skewed.contains("the loss of 'put a 1"), "{skewed}");
    assert!(headline("put a 1; put a 2; kill node1 --power-loss; restart node1", "").contains("no write was lost"));
}

#[test]
fn the_last_ending_counts_unless_a_flag_chooses() {
    let line = "kill node1; mget a b --via node1; get c --via node1; get d --via typo";
    assert!(headline(line, "").contains("the failure of 'get c"));
    assert!(headline(line, "--key a").contains("the failure of key a of 'mget"));
    assert!(headline(&format!("{line}; back"), "").contains("no request was refused"));
    let clients = format!("{ALL_DOWN}; clients 2 --for 3ms; advance 3ms");
    assert!(headline(&clients, "").contains("the failure of a request of 'clients 2"));
}

#[test]
fn the_session_and_its_directory_stay_as_they_are() {
    let directory = tempfile::tempdir().unwrap();
    session_in(Some(directory.path()), 1, "partition node1,node2 | node3; put a 1 --via node1")
        .end(Ok(Flow::Exit), false)
        .unwrap();
    let mut session = session_in(Some(directory.path()), 1, "get a --via node3 --consistency one");
    let state = |session: &mut Session| {
        let nodes = fs::read_dir(directory.path()).unwrap().filter_map(|node| fs::read_dir(node.unwrap().path()).ok());
        let logs: Vec<_> = nodes.flatten().map(|log| fs::read(log.unwrap().path()).unwrap()).collect();
        (logs, session.subject.simulated().unwrap().cluster.event_hash())
    };
    let before = state(&mut session);
    assert!(ask(&mut session, "--trials 10").unwrap().headline.contains("a stale answer to 'get a"));
    assert_eq!(state(&mut session), before);
    session.interrupt.set(true);
    assert!(matches!(ask(&mut session, ""), Err(CommandError::Stopped { .. })));
}

#[test]
fn a_script_has_its_own_cluster_and_writes_no_file() {
    let directory = tempfile::tempdir().unwrap();
    let [script, dump, page] =
        ["s.kvsim", "dump", "s.html"].map(|name| directory.path().join(name).display().to_string());
    let lines = format!("put a 1; dump '{dump}'; save '{page}'; kill node4; get a --via node4; inevitable '{script}'");
    fs::write(&script, format!("# with: --nodes 4 --vnodes 4\n{lines}\n")).unwrap();
    let headline = headline("", &format!("'{script}'"));
    assert!(headline.ends_with("It depends on 'kill node4'."), "{headline}");
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    fs::write(&script, "put a 1\nkil node2\n").unwrap();
    assert!(self::headline("", &format!("'{script}'")).contains("unknown command 'kil'"));
}
