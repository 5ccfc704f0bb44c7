use kvsim_core::types::Level;
use kvsim_sim::api::KeyAction;
use proptest::prelude::*;

use super::*;
use crate::command::grammar::{
    BulkCommand, DataCommand, InspectCommand, OperatorCommand, SimulatorCommand,
};
use crate::command::split::statements;

fn parsed(line: &str) -> Result<Command, UsageError> {
    let statement = statements(line.as_bytes())?.next().unwrap()?;
    parse(statement).map(|parsed| parsed.command)
}

fn shown(line: &str) -> String {
    match parsed(line) {
        Ok(command) => format!("{command:?}"),
        Err(error) => error.to_string(),
    }
}

#[test]
fn flags_parse_in_any_position() {
    let plain = shown("put a 1 --ttl 5s --consistency one");
    for line in [
        "put --ttl 5s a --consistency one 1",
        "PUT a 1 --TTL=5s --consistency=ONE",
        "set --consistency one --ttl 5s -- a 1",
    ] {
        assert_eq!(shown(line), plain, "{line}");
    }
    assert!(plain.contains("ttl: Some(5s)"));
    assert!(plain.contains("level: Some(One)"));
}

#[test]
fn flag_like_words_can_be_values() {
    for line in ["put a -- --ttl", "put a '--ttl'", "put a \"--ttl\""] {
        assert!(
            matches!(
                parsed(line),
                Ok(Command::Data(DataCommand::Write { action: KeyAction::Put(value), .. }))
                    if *value == *b"--ttl"
            ),
            "{line}"
        );
    }

    assert!(matches!(
        parsed("put a -5"),
        Ok(Command::Data(DataCommand::Write { action: KeyAction::Put(value), .. }))
            if *value == *b"-5"
    ));
    assert!(matches!(
        parsed("put a -q"),
        Ok(Command::Data(DataCommand::Write { action: KeyAction::Put(value), .. }))
            if *value == *b"-q"
    ));
    assert!(matches!(
        parsed("get -- -q"),
        Ok(Command::Data(DataCommand::Get { key, quiet: false, .. })) if key == b"-q"
    ));
    assert!(matches!(
        parsed("get -q a"),
        Ok(Command::Data(DataCommand::Get { key, quiet: true, .. })) if key == b"a"
    ));
    assert!(matches!(
        parsed("put a '--' --ttl=1s"),
        Ok(Command::Data(DataCommand::Write { action: KeyAction::Put(value), .. }))
            if *value == *b"--"
    ));
}

#[test]
fn ids_and_keys_are_kept_verbatim() {
    assert!(matches!(
        parsed("AddNode NodeX"),
        Ok(Command::Operator(OperatorCommand::AddNode { name, .. })) if name == "NodeX"
    ));
    assert!(matches!(
        parsed(r#"get "\xff\x00""#),
        Ok(Command::Data(DataCommand::Get { key, .. })) if key == b"\xff\x00"
    ));
}

#[test]
fn mput_and_mget_take_lists() {
    assert!(matches!(
        parsed("mput a 1 b 2"),
        Ok(Command::Data(DataCommand::PutMany { pairs, .. })) if pairs.len() == 2
    ));
    assert!(matches!(
        parsed("mget a b c"),
        Ok(Command::Data(DataCommand::GetMany { keys, .. })) if keys.len() == 3
    ));
}

#[test]
fn optional_arguments() {
    assert!(matches!(parsed("keys"), Ok(Command::Bulk(BulkCommand::Keys { .. }))));
    assert!(matches!(parsed("keys n1"), Ok(Command::Inspect(InspectCommand::KeysOn { .. }))));
    assert!(matches!(
        parsed("events"),
        Ok(Command::Simulator(SimulatorCommand::Events { limit: 20, .. }))
    ));

    assert!(matches!(
        parsed("consistency Three"),
        Ok(Command::Operator(OperatorCommand::Consistency {
            read: Some(Level::Three),
            write: Some(Level::Three)
        }))
    ));

    assert!(matches!(
        parsed("help GET"),
        Ok(Command::Help { words }) if words == "GET"
    ));
}

#[test]
fn invalid_numbers_are_rejected() {
    let long = "9".repeat(1_000_000);

    for line in [
        "events 1000000000000000000000000000000",
        "events -1",
        "events 1e3",
        &format!("events {long}"),
        "advance 1000000000000000000000000000000s",
        "put a 1 --ttl 0s",
        "addnode x --weight NaN",
        "addnode x --weight inf",
        "addnode x --weight -1",
        "addnode x --weight 0",
        "addnode x --weight 1e400",
        "addnode x --weight 4097",
        &format!("advance {long}s"),
    ] {
        let Err(UsageError::BadArgument { typed, .. }) = parsed(line) else { panic!("{line:.60}") };
        assert!(typed.chars().count() <= 65);
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        failure_persistence: None,
        cases: 2_000,
        ..ProptestConfig::default()
    })]

    #[test]
    fn arbitrary_bytes_parse_or_give_usage_error(
        line in proptest::collection::vec(any::<u8>(), 0..120),
    ) {
        for statement in statements(&line).into_iter().flatten().flatten() {
            if let Err(error) = parse(statement) {
                prop_assert!(error.to_string().starts_with("KV-E401 "));
            }
        }
    }

    #[test]
    #[ignore = "slow"]
    fn arbitrary_arguments_parse_or_give_usage_error(
        spec in 0..grammar::SPECS.len(),
        words in proptest::collection::vec(
            "(--)?[a-z0-9.=-]{0,8}\
             |--(ttl|via|consistency|weight|data|yes|force|node|kind)(=?[0-9a-z]{0,3})?\
             |\\PC{0,6}",
            0..6,
        ),
    ) {
        let line = format!("{} {}", grammar::SPECS[spec].name, words.join(" "));
        for statement in statements(line.as_bytes()).into_iter().flatten().flatten() {
            match parse(statement) {
                Ok(parsed) => prop_assert!(!parsed.spec.name.is_empty()),
                Err(error) => prop_assert!(error.to_string().starts_with("KV-E401 ")),
            }
        }
    }
}

#[test]
fn count_may_have_thousands_separators() {
    assert_eq!(shown("fill 1,000"), shown("fill 1000"));
    assert_ne!(shown("fill 10,00"), shown("fill 1000"));
}

#[test]
fn suggested_line_parses() {
    let suggestions = [
        ("servers --as n", "nodes"),
        ("membrs --as n", "members --as n"),
        ("pt a '--b' --ttl=5s", "put a \"--b\" --ttl=5s"),
        ("DECR N", "incr N -1"),
        ("decrby N -5", "incr N 5"),
        ("decrby N 5", "incr N -5"),
        ("setnx a 'b c'", "put a \"b c\" --if-absent"),
        ("setex a 10 b", "put a b --ttl 10s"),
        ("mset a 1 b 2", "mput a 1 b 2"),
        ("scan 0 match a", "keys a"),
        ("dbsize", "count"),
        ("info memory", "stats"),
        ("flushall", "clear --data"),
        ("fetch a -q", "get a -q"),
        ("kvsim balance --nodes 5", "balance --nodes 5"),
    ];

    for (typed, expected) in suggestions {
        let Err(UsageError::UnknownCommand { hint, .. }) = parsed(typed) else { panic!("{typed}") };
        assert_eq!(hint, format!("did you mean `{expected}`?"), "{typed}");
        assert!(parsed(expected).is_ok(), "{typed}");
    }
}

#[test]
fn nested_watch_does_not_recurse() {
    assert!(shown(&"watch ".repeat(20_000)).contains("only looks"));
}
