//! Checks the properties of this module on inputs that proptest generates.
//!
//! Bytes alone seldom make a command or a record. So most of what is judged here is made of parts
//! that are right.

use kvsim::command::grammar::SPECS;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::string::string_regex;
use proptest::test_runner::RngSeed;

use super::supply::{Supply, damaged};
use super::{grammar, log_records, messages, model, progress, scripts, sessions};

fn cases(cases: u32) -> ProptestConfig {
    // The same cases each time: what other seeds find is for whoever fuzzes, not for who changes
    // something else.
    let (failure_persistence, rng_seed) = (None, RngSeed::Fixed(1));
    ProptestConfig { failure_persistence, rng_seed, ..ProptestConfig::with_cases(cases) }
}

fn bytes(most: usize) -> impl Strategy<Value = Vec<u8>> {
    vec(any::<u8>(), 0..most)
}

/// Generates names, flags, numbers and punctuation, most of which mean something to the parser.
fn word() -> impl Strategy<Value = String> {
    // A bare string is a strategy too, but it compiles its pattern again for every input.
    let regex = |pattern| string_regex(pattern).unwrap();
    prop_oneof![
        6 => (0..SPECS.len()).prop_map(|at| SPECS[at].name.to_owned()),
        3 => regex("-{0,2}(ttl|via|consistency|weight|data|yes|force|node)=?"),
        3 => regex("-{0,2}(kind|at|for|mix|as|q|power-loss|tokens)=?"),
        2 => regex("quorum|all|fencing|[+-]?[0-9]{1,3}(ms|s|%)?"),
        8 => regex("[0-9]{0,3}[.]?[0-9]{1,21}(us|ms|s|m|h|d|x|X|%|KiB|gib|/[0-9]{1,3})?"),
        4 => regex("(const|uniform|exp|pareto|mix|file):[0-9.,%+]{0,8}((const|exp):[0-9.]{1,4})?"),
        4 => regex("(node[1-3]|a|,|\\||->| ){1,6}"),
        3 => regex("[a\"'\\\\;#\n\t-]{1,4}"),
        2 => regex("\"-{0,2}[q#;]{0,2}\""),
        2 => regex("\\PC{0,6}"),
        2 => select(&["\0", "\x1b[2J", "a\u{202e}b", r#""\x1b\xff""#]).prop_map(str::to_owned),
    ]
}

fn line() -> impl Strategy<Value = String> {
    let gap = prop_oneof![8 => Just(" "), 1 => Just("")];
    vec((word(), gap), 0..8).prop_map(|words| {
        words.into_iter().flat_map(|(word, gap)| [word, gap.to_owned()]).collect()
    })
}

/// Generates a command's name or example, followed by arbitrary words and its own flags.
fn command() -> impl Strategy<Value = String> {
    let arguments = vec((any::<Option<Index>>(), word()), 0..4);
    (0..SPECS.len(), any::<bool>(), arguments).prop_map(|(index, is_example, arguments)| {
        let spec = &SPECS[index];
        let mut words = vec![if is_example { spec.example } else { spec.name }];
        for (flag, word) in &arguments {
            if let Some(flag) = flag
                && !spec.flags.is_empty()
            {
                words.push(flag.get(spec.flags).name);
            }
            words.push(word);
        }
        words.join(" ")
    })
}

/// Found by fuzzing: the key was printed without its quotes and then parsed as a flag.
#[test]
fn quoted_dash_stays_a_key() {
    grammar::judge(br#"get "-q" k"#);
    grammar::judge(br#"get "-q""#);
}

/// Found by fuzzing: the error repeated the sides as typed, including terminal control characters.
#[test]
fn invalid_partition_sides_are_escaped() {
    grammar::judge(b"partition \"\\x1b[2J\"");
    grammar::judge("partition a\u{202e}b | c".as_bytes());
}

/// Found by fuzzing: all data is cleared while clients write, and some writes are acknowledged
/// after the clear.
#[test]
#[ignore = "slow"]
fn clear_during_writes_passes_check() {
    scripts::judge_text(
        "clients 20 --for 300ms; advance 100ms; clear --data --yes; advance 300ms\n",
    );
}

#[test]
fn forms_cover_the_grammar() {
    // They need files or a cluster of their own, use the wall clock, or end the session.
    let left_out = ["save", "demo", "benchmark", "sweep", "timing", "watch", "exit"];
    let forms = || scripts::FORMS.iter().chain(scripts::LOOKS);
    for name in SPECS.iter().map(|spec| spec.name).filter(|name| !left_out.contains(name)) {
        assert!(forms().any(|form| form.split([' ', ';']).next() == Some(name)), "{name}");
    }
}

/// Found by fuzzing: a segment with a valid checksum that ends at the largest sequence number.
#[test]
fn log_at_max_sequence_is_handled() {
    let bytes = [b"V\x01".as_slice(), &[0xff; 27], b"\x07"].concat();
    log_records::judge(&bytes);
}

proptest! {
    #![proptest_config(cases(8_000))]

    #[test]
    #[ignore = "slow"]
    fn any_line_parses_consistently(line in line()) {
        grammar::judge(line.as_bytes());
    }

    #[test]
    #[ignore = "slow"]
    fn any_log_is_refused_or_reopens_identically(bytes in bytes(400)) {
        log_records::judge(&bytes);
    }

    #[test]
    #[ignore = "slow"]
    fn any_message_is_refused_or_valid(bytes in bytes(120)) {
        messages::judge(&bytes);
    }
}

proptest! {
    #![proptest_config(cases(25_000))]

    #[test]
    #[ignore = "slow"]
    fn any_damaged_command_parses_consistently(command in command(), damage in bytes(24)) {
        grammar::judge(command.as_bytes());
        grammar::judge(&damaged(command.as_bytes(), &mut Supply(&damage)));
    }

    #[test]
    #[ignore = "slow"]
    fn any_record_has_one_encoding(bytes in bytes(120)) {
        log_records::judge_one(&bytes);
    }

    #[test]
    #[ignore = "slow"]
    fn any_message_has_one_encoding(bytes in bytes(120)) {
        messages::judge_one(&bytes);
    }
}

proptest! {
    #![proptest_config(cases(16))]

    #[test]
    fn any_script_terminates_and_passes_check(bytes in bytes(120)) {
        scripts::judge(&bytes);
    }

    #[test]
    fn session_matches_the_model(bytes in vec(any::<u8>(), 40..80)) {
        model::judge(&bytes);
    }

    #[test]
    fn every_key_has_all_copies(bytes in vec(any::<u8>(), 15..40)) {
        progress::judge_copies(&bytes);
    }

    #[test]
    fn hints_lead_out(bytes in vec(any::<u8>(), 10..26)) {
        progress::judge_hints(&bytes, str::to_owned);
    }

    #[test]
    #[should_panic = "the hints do not lead out"]
    fn broken_hint_is_noticed(seed in any::<u8>()) {
        // These bytes kill node1 and node2.
        progress::judge_hints(&[0, 0, seed, 0, 0, 0, 0, 0, 1], |hint| {
            hint.replace("restart", "log")
        });
    }
}

proptest! {
    #![proptest_config(cases(4))]

    #[test]
    fn looking_changes_no_output(bytes in vec(any::<u8>(), 30..60)) {
        sessions::judge_looks(&bytes);
    }

    #[test]
    fn back_undoes_exactly_the_last_change(bytes in vec(any::<u8>(), 10..20)) {
        sessions::judge_back(&bytes);
    }

    #[test]
    fn redo_returns_to_the_present(bytes in vec(any::<u8>(), 20..40)) {
        sessions::judge_redo(&bytes);
    }

    #[test]
    fn bank_keeps_its_sum(bytes in vec(any::<u8>(), 20..40)) {
        sessions::judge_bank(&bytes);
    }
}

proptest! {
    #![proptest_config(cases(150))]

    #[test]
    #[ignore = "slow"]
    fn session_matches_the_model_in_many_scripts(bytes in vec(any::<u8>(), 40..120)) {
        model::judge(&bytes);
    }

    #[test]
    #[ignore = "slow"]
    fn looking_changes_no_output_in_many_scripts(bytes in vec(any::<u8>(), 30..120)) {
        sessions::judge_looks(&bytes);
    }

    #[test]
    #[ignore = "slow"]
    fn back_undoes_exactly_the_last_change_in_many_scripts(bytes in vec(any::<u8>(), 10..50)) {
        sessions::judge_back(&bytes);
    }
}

proptest! {
    #![proptest_config(cases(60))]

    #[test]
    #[ignore = "slow"]
    fn redo_returns_to_the_present_in_many_scripts(bytes in vec(any::<u8>(), 20..60)) {
        sessions::judge_redo(&bytes);
    }

    #[test]
    #[ignore = "slow"]
    fn bank_keeps_its_sum_in_many_scripts(bytes in vec(any::<u8>(), 20..60)) {
        sessions::judge_bank(&bytes);
    }
}

mod long {
    use super::*;

    proptest! {
        #![proptest_config(cases(1_000))]

        #[test]
        #[ignore = "slow"]
        fn every_key_has_all_copies_in_many_sessions(bytes in vec(any::<u8>(), 15..40)) {
            progress::judge_copies(&bytes);
        }

        #[test]
        #[ignore = "slow"]
        fn hints_lead_out_in_many_sessions(bytes in vec(any::<u8>(), 10..26)) {
            progress::judge_hints(&bytes, str::to_owned);
        }
    }
}
