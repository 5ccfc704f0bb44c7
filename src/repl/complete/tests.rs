use super::*;

fn names() -> KnownNames {
    let mut used = UsedKeys::default();
    ["apple", "a b", "apple"].iter().for_each(|key| used.push(key.as_bytes()));
    let nodes = vec!["node1".to_owned(), "Node3".to_owned()];
    KnownNames { nodes, keys: used.words(), ..KnownNames::default() }
}

fn offered(text: &str) -> Vec<String> {
    word_at_end(text).candidates(&names())
}

#[test]
fn first_word_completes_to_command() {
    assert_eq!(offered("ad"), ["addnode", "advance"]);
    assert_eq!(offered("get a; AD"), ["addnode", "advance"]);
    assert_eq!(offered("help exi"), ["exists", "exit"]);
    assert!(offered("").len() > 20);
    assert_eq!(offered("nonsense a"), [""; 0]);
}

#[test]
fn arguments_complete_by_kind() {
    assert_eq!(offered("kill n"), ["node1", "Node3"]);
    assert_eq!(offered("restart node1 "), ["node1", "Node3", "all"]);
    assert_eq!(offered("addnode "), ["node2"]);
    assert_eq!(offered("get "), ["apple", "\"a b\""]);
    assert_eq!(offered("mput apple 1 ap"), ["apple"]);
    assert_eq!(offered("get APP"), [""; 0], "keys are as typed");
    assert_eq!(offered("consistency q"), ["quorum"]);
    assert_eq!(offered("timing o"), ["on", "off"]);
    assert_eq!(offered("put apple "), [""; 0]);
}

#[test]
fn watched_command_completes() {
    assert_eq!(offered("watch s"), ["status", "show", "stats"]);
    assert_eq!(offered("watch log n"), ["node1", "Node3"]);
}

#[test]
fn roles_complete_after_at_sign() {
    assert_eq!(offered("kill @"), ["@leader", "@last", "@primary:apple", "@replica:apple"]);
    assert_eq!(offered("get a --via @primary:ap"), ["@primary:apple"]);
}

#[test]
fn flags_and_flag_values_complete() {
    assert_eq!(
        offered("put a 1 --"),
        ["--ttl", "--consistency", "--via", "--if", "--if-absent", "--if-version"]
    );
    assert_eq!(offered("put a 1 --via n"), ["node1", "Node3"]);
    assert_eq!(offered("put --consistency quorum ap"), ["apple"], "a flag's value is no argument");
    assert_eq!(offered("removenode n --f"), ["--force"]);
    assert_eq!(offered("members --as n"), ["node1", "Node3"]);
    assert_eq!(offered("members --as n"), ["node1", "Node3"]);
    assert_eq!(offered("events --kind el"), ["elect"]);
}

#[test]
fn settings_and_their_values_complete() {
    assert_eq!(offered("config sy"), ["sync"]);
    assert_eq!(offered("config SYNC "), ["always", "interval", "never"]);
    assert_eq!(offered("config --yes vnodes 1"), ["1", "16", "128"]);
    assert_eq!(offered("config hedge o"), ["off"]);
    assert_eq!(offered("config sync always "), [""; 0]);
    assert_eq!(offered("sweep --seeds 2 write one q"), ["quorum"]);
    assert_eq!(offered("put sync "), [""; 0]);
}

#[test]
fn last_measure_of_a_list_completes() {
    assert_eq!(offered("sweep write 1 --measure goodp"), ["goodput"]);
    for line in ["sweep write 1 --measure p50,goodp", "sweep write 1 --measure=p50,goodp"] {
        assert_eq!(offered(line), ["goodput"]);
        assert_eq!(&line[word_at_end(line).start..], "goodp");
    }
}

#[test]
fn keywords_complete() {
    assert_eq!(offered("plan r"), ["removenode"]);
    assert_eq!(offered("explain "), ["put", "get", "incr", "commit"]);
    assert_eq!(offered("load a.csv --delimiter "), [",", "\";\"", "|"]);
    assert_eq!(offered("get a --consistency=q"), ["quorum"]);
    assert_eq!(offered("get --consistency=one ap"), ["apple"]);
}

#[test]
fn help_completes_words_that_it_explains() {
    assert_eq!(offered("help tombs"), ["tombstone", "tombstones"]);
    assert_eq!(offered("help leader"), ["leader"]);
    assert_eq!(offered("tombs"), [""; 0]);
    for word in offered("help ") {
        assert!(crate::command::index::HelpSubject::find(&word).is_some(), "{word}");
    }
}

/// Returns the unknown commands of a line in which `^` stands for the cursor.
fn unknown(text: &str, names: &KnownNames) -> Vec<String> {
    let cursor = text.find('^').unwrap();
    let line = text.replace('^', "");
    let ranges = unknown_commands(&line, cursor, names);
    ranges.into_iter().map(|range| line[range].to_owned()).collect()
}

#[test]
fn unknown_commands_are_found() {
    let cases: [(&str, &[&str]); 12] = [
        ("^", &[]),
        ("PU^", &[]),
        ("pu^ a 1", &[]),
        ("pu ^", &["pu"]),
        ("pux^", &["pux"]),
        ("pu; ge^", &["pu"]),
        ("SET a 1;gte a\n caf\u{e9}^", &["gte", "caf\u{e9}"]),
        ("put a 'x; y' # or; not^", &[]),
        ("putt a \"x; y^", &["putt"]),
        ("> \"get\" a^", &[]),
        ("'open^", &[]),
        ("hint^", &["hint"]),
    ];
    for (text, expected) in cases {
        assert_eq!(unknown(text, &names()), expected, "{text}");
    }
}

#[test]
fn no_completion_inside_quotes() {
    assert_eq!(offered("get \"a"), [""; 0]);
    assert_eq!(offered("put \"a b\" 1 --t"), ["--ttl"], "a quoted word is one word");
    assert_eq!(offered("put \"a\\\" ; \" 1 --t"), ["--ttl"]);
}

#[test]
fn hint_shows_remaining_arguments() {
    let hint = |text| word_at_end(text).hint();
    assert_eq!(hint("put "), Some("KEY VALUE".to_owned()));
    assert_eq!(hint("put a "), Some("VALUE".to_owned()));
    assert_eq!(hint("put a 1 "), None);
    assert_eq!(hint("put a"), None);
    assert_eq!(hint("keys "), Some("[PREFIX*|NODE]".to_owned()));
    assert_eq!(hint("mput a 1 "), Some("KEY VALUE".to_owned()));
    assert_eq!(hint(""), None);
}

#[test]
fn odd_input_does_not_panic() {
    for text in [
        "\u{e9}",
        "put \u{e9}",
        "'",
        "\"",
        ";",
        "put ;",
        "\\",
        "mput",
        "put a --ttl",
        "\u{1f980} \u{1f980}",
    ] {
        offered(text);
        unknown_commands(text, text.len(), &names());
        word_at_end(text).hint();
    }
}

#[test]
fn recent_keys_are_capped() {
    let mut used = UsedKeys::default();
    (0..5_000).for_each(|key| used.push(format!("key{key}").as_bytes()));
    // A hot key must not push the others out.
    (0..5_000).for_each(|_| used.push(b"hot"));
    let words = used.words();
    assert_eq!([&words[0], &words[1], &words[RECENT_KEYS - 1]], ["hot", "key4999", "key4801"]);
    assert_eq!(words.len(), RECENT_KEYS);
    assert!(used.0.len() <= 10 * RECENT_KEYS);
}

#[test]
fn completed_file_name_parses() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::create_dir(folder.path().join("my files")).unwrap();
    let file = folder.path().join("my files/it's; #1.csv");
    std::fs::write(&file, "").unwrap();

    let mut line = format!("load '{}", folder.path().join("my").display());
    for _ in 0..2 {
        line = format!("load {}", word_at_end(&line).files()[0].1);
    }
    let statement =
        crate::command::split::statements(line.as_bytes()).unwrap().next().unwrap().unwrap();
    assert_eq!(crate::command::parse(statement).unwrap().files, [file]);
}
