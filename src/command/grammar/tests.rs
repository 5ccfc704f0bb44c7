use std::collections::BTreeSet;

use super::*;
use crate::command::index::HelpSubject;
use crate::command::split::statements;
use crate::command::{help, parse};

#[test]
fn names_are_unique_and_lowercase() {
    let names: Vec<&str> = SPECS.iter().flat_map(Spec::names).collect();
    assert_eq!(names.iter().collect::<BTreeSet<_>>().len(), names.len());
    assert!(names.iter().all(|name| name.bytes().all(|b| b.is_ascii_lowercase() || b == b'?')));
}

/// Optional arguments come last. A command that repeats a group of arguments has no optional ones.
#[test]
fn optional_and_repeated_arguments_are_unambiguous() {
    for spec in SPECS {
        let optional: Vec<bool> = spec.arguments.iter().map(|argument| argument.optional).collect();
        assert!(optional.is_sorted(), "{}", spec.name);
        assert!(spec.repeats <= optional.len(), "{}", spec.name);
        assert!(spec.repeats <= 1 || !optional.contains(&true), "{}", spec.name);
    }
}

/// Runs every `build` function with all arguments and flags of its spec. This catches one that
/// reads an undeclared argument.
const TRACE_FLAGS: [&str; 8] =
    ["--trace", "--key", "--time", "--op", "--size", "--as", "--delimiter", "--no-header"];

#[test]
fn every_command_parses_with_all_arguments() {
    let sample = |kind| match kind {
        ArgKind::Node | ArgKind::Nodes | ArgKind::NewNode => "node1",
        ArgKind::Zone => "US-east",
        ArgKind::Duration | ArgKind::Lifetime => "5s",
        ArgKind::Count | ArgKind::Clients | ArgKind::Transaction => "3",
        ArgKind::Setting => "Queue",
        ArgKind::Measures => "p50,p99",
        ArgKind::Integer => "-3",
        ArgKind::Version => "1004210.1.0",
        ArgKind::Weight | ArgKind::Exponent => "0.5",
        ArgKind::Size => "1KiB",
        ArgKind::FileFormat => "CSV",
        ArgKind::Delimiter => "|",
        ArgKind::Workload => "YCSB-A",
        ArgKind::Level => "ALL",
        ArgKind::Mix => "90/10",
        ArgKind::RingChange => "addnode",
        ArgKind::Operation | ArgKind::Command => "put",
        ArgKind::Look => "stats",
        ArgKind::Switch => "OFF",
        ArgKind::Failover => "failover",
        ArgKind::Sides => "node1|node2",
        ArgKind::Scope => "DISK",
        ArgKind::Percent => "0.5%",
        ArgKind::Latency => "const:1",
        ArgKind::Factor => "1.5x",
        ArgKind::Offset => "-400ms",
        ArgKind::DiskState => "Full",
        ArgKind::Stage => "copying",
        ArgKind::Key | ArgKind::NodeOrKey | ArgKind::Path | ArgKind::Lesson => "x",
        ArgKind::VnodeCounts => "1,16",
        ArgKind::Value => "7",
        ArgKind::EventKind => "elect",
    };

    for spec in SPECS {
        for name in spec.names() {
            // One node joins at a time, a side follows a separator, and a condition has one key.
            let takes_one = matches!(spec.name, "plan" | "partition" | "del");
            let more = if takes_one { 0 } else { 2 * spec.repeats };
            let mut line = name.to_uppercase();
            for argument in (0..spec.arguments.len() + more)
                .map(|taken| spec.arguments[spec.argument_index(taken)])
            {
                line += &format!(" {}", sample(argument.kind));
            }

            // `check` takes either --all or --history, a write takes one condition, `clients` one
            // kind of load, and `kill` either a node or --random, and one way to end.
            let conflicts = |name: &str| {
                ["--history", "--rate", "--workload", "--random", "--graceful"].contains(&name)
                    || name.starts_with("--if-")
                    || (spec.name == "clients" && TRACE_FLAGS.contains(&name))
            };
            for flag in spec.flags.iter().filter(|flag| !conflicts(flag.name)) {
                line += &format!(" {}", flag.name);
                if let Some(value) = flag.value {
                    let word = match flag.name {
                        "--measure" => "p99",
                        "--warmup" => "0s",
                        _ => sample(value.kind),
                    };
                    line += &format!(" {word}");
                }
            }

            let statement = statements(line.as_bytes()).unwrap().next().unwrap().unwrap();
            assert_eq!(parse(statement).unwrap().spec.name, spec.name, "{line}");
        }
    }
}

/// A file that is written must not pass for one that is only read.
#[test]
fn command_on_a_file_says_how_it_uses_it() {
    let mut uses = Vec::new();
    for spec in SPECS.iter().filter(|spec| spec.is_file_command()) {
        let last = statements(spec.example.as_bytes()).unwrap().last().unwrap().unwrap();
        let command = parse(last).unwrap().command;
        assert_ne!(command.treatment().file, FileUse::NoFile, "{}", spec.name);
        uses.push(command.treatment().written_file().is_some());
    }
    assert!(uses.contains(&true) && uses.contains(&false));
}

#[test]
fn every_example_ends_with_its_command() {
    for spec in SPECS {
        let last = statements(spec.example.as_bytes()).unwrap().last().unwrap().unwrap();
        assert_eq!(parse(last).unwrap().spec.name, spec.name);
    }
}

/// The row of a command names what one of its forms needs. `clear` reaches the backend only with
/// `--data`.
#[test]
fn need_column_agrees_with_the_command() {
    let need = |line: &str| {
        Some(match parse(statements(line.as_bytes()).ok()?.last()?.ok()?).ok()?.command {
            Command::Data(_) | Command::Bulk(_) => Need::Data,
            Command::Transaction(_) => Need::Transactions,
            Command::Inspect(_) => Need::Inspection,
            Command::Operator(_) => Need::Administration,
            Command::Fault(_) => Need::Faults,
            Command::Simulator(_) => Need::Time,
            Command::Nested(_)
            | Command::Console(_)
            | Command::Journal(_)
            | Command::Help { .. }
            | Command::CheckHistory => Need::Session,
        })
    };

    for spec in SPECS {
        let without_flags = spec.example.split(" --").next().unwrap();
        let forms = [spec.name, spec.example, without_flags, &format!("{} --data", spec.name)];
        assert!(forms.map(need).contains(&Some(spec.need)), "{}", spec.name);
    }
}

#[test]
fn a_form_may_do_less_than_its_row() {
    let effect = |line: &str| {
        parse(statements(line.as_bytes()).unwrap().next().unwrap().unwrap()).unwrap().effect
    };

    assert_eq!(
        ["consistency", "clear", "explain get a"].map(effect),
        [Effect::Looks, Effect::Looks, Effect::Reads]
    );

    for line in [
        "consistency --read one",
        "clear --data",
        "explain put a 1",
        "explain incr a",
        "explain commit",
    ] {
        assert_eq!(effect(line), Effect::Writes, "{line}");
    }
}

#[test]
fn help_fits_a_small_terminal() {
    let overview = help::text(HelpSubject::Everything, 80);

    for spec in SPECS {
        assert!(overview.iter().any(|line| line.contains(&spec.short_usage())), "{}", spec.name);

        let lines = help::text(HelpSubject::Command(spec), 80);
        assert!(lines.iter().all(|line| line.len() < 80), "{}", spec.name);
        assert!(lines.iter().any(|line| line.starts_with("Example: ")), "{}", spec.name);
    }
    assert!(overview.iter().all(|line| line.len() < 80));
    assert!(help::text(HelpSubject::Basics, 40).iter().all(|line| line.len() <= 40));
}

#[test]
fn command_lookup_ignores_case() {
    assert_eq!(find("SET").unwrap().name, "put");
    assert_eq!(find("Quit").unwrap().name, "exit");
    assert!(find("").is_none());
    assert_eq!(nearest("pt"), Some("put"));
}

#[test]
fn only_the_last_arguments_repeat() {
    let parsed = |line: &str| parse(statements(line.as_bytes()).unwrap().next().unwrap().unwrap());
    let error = |line: &str| parsed(line).unwrap_err().to_string();

    assert!(matches!(
        parsed("plan removenode a b c").unwrap().command,
        Command::Operator(OperatorCommand::PlanRemoveNode { names }) if names == ["a", "b", "c"]
    ));
    assert!(error("plan removenode").contains("`plan` needs ID"));
    assert!(error("mput a 1 b").contains("`mput` needs VALUE"));
    assert!(error("mput").contains("`mput` needs KEY"));
    assert!(error("get a b").contains("`get` does not take 'b'"));
}

#[test]
fn removing_several_nodes_requires_force() {
    let parsed = |line: &str| parse(statements(line.as_bytes()).unwrap().next().unwrap().unwrap());
    let several = parsed("removenode a --force b").unwrap().command;
    assert!(matches!(
        several,
        Command::Operator(OperatorCommand::RemoveNode { names, force: true }) if names == ["a", "b"]
    ));
    assert!(parsed("removenode a").is_ok());
    assert!(parsed("removenode a b").unwrap_err().to_string().contains("`--force` is required"));
}

#[test]
fn events_help_lists_every_kind() {
    let flag = find("events").and_then(|spec| spec.flag("--kind")).unwrap();
    let (_, named) = flag.summary.split_once(": ").unwrap();
    let mut named: Vec<&str> = named.split([',', ';']).map(str::trim).collect();
    let mut kinds: Vec<&str> = kvsim_sim::cluster::EventKind::ALL.map(|kind| kind.name()).into();

    named.sort_unstable();
    kinds.sort_unstable();
    assert_eq!(named, kinds);
}
