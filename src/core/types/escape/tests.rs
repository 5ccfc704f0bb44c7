use proptest::prelude::*;

use super::*;

#[test]
fn unsafe_characters_are_escaped() {
    assert_eq!(escaped(b"plain text, \xc3\xa4\xc3\xb6"), "plain text, äö");
    assert_eq!(escaped(b"\x1b[2J\x07\x7f"), "\\x1b[2J\\x07\\x7f");
    assert_eq!(escaped(b"a\nb\tc\rd"), "a\\nb\\tc\\rd");
    assert_eq!(
        escaped("\u{9b}31m".as_bytes()),
        "\\xc2\\x9b31m",
        "C1 controls are escape sequences too"
    );
    assert_eq!(escaped("ab\u{202e}dc".as_bytes()), "ab\\xe2\\x80\\xaedc");
    assert_eq!(escaped(b"\xff\xfe!"), "\\xff\\xfe!");
    assert_eq!(escaped("👩\u{200d}🚀".as_bytes()), "👩\u{200d}🚀", "joiners hold emoji together");
}

/// Eight bytes are tested at once, and one of them must not hide another.
#[test]
fn every_pair_of_ascii_bytes_is_judged_right_at_every_place() {
    for (first, second) in (0..128).flat_map(|first| (0..128).map(move |second| (first, second))) {
        for at in 0..9 {
            let mut bytes = *b"0123456789";
            (bytes[at], bytes[at + 1]) = (first, second);
            assert_eq!(
                plain_text(&bytes, &[]).is_some(),
                !bytes.iter().any(u8::is_ascii_control),
                "{bytes:?}"
            );
        }
    }
}

#[test]
fn words_are_quoted_when_needed() {
    assert_eq!(word(b"city:1796236"), "city:1796236");
    assert_eq!(word(b"a b"), "\"a b\"");
    assert_eq!(word(b""), "\"\"");
    assert_eq!(word(b"#1"), "\"#1\"");
    assert_eq!(word(b"--flag"), "\"--flag\"");
    assert_eq!(word(b"-q"), "\"-q\"", "a flag of get");
    assert_eq!(word(b"say \"hi\" \\"), "\"say \\\"hi\\\" \\\\\"");
    assert_eq!(word(b"\x00\xff"), "\"\\x00\\xff\"");
}

#[test]
fn long_words_are_truncated() {
    assert_eq!(abbreviated(&[b'a'; 64]), "a".repeat(64));
    assert_eq!(abbreviated(&[b'a'; 65]), "a".repeat(64) + "…");
    assert_eq!(abbreviated("🍎".repeat(65).as_bytes()), "🍎".repeat(64) + "…");
    assert_eq!(abbreviated(&vec![0xff; 100 << 20]).chars().count(), 65);
}

#[test]
fn escaped_json_round_trips() {
    let text = "\u{7f}\u{9b}\u{202e}\u{e0001}ä";
    let escaped = json(&serde_json::to_string(text).unwrap());
    assert_eq!(escaped, "\"\\u007f\\u009b\\u202e\\udb40\\udc01ä\"");
    assert_eq!(serde_json::from_str::<String>(&escaped).unwrap(), text);
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn copying_plain_text_equals_escaping_it(
        text in "[a-c ~\n\t\u{7f}\u{9b}ä…\u{202e}]{0,3}[a-c]{0,40}[a…\u{202e}]{0,2}[a-c]{0,9}",
    ) {
        prop_assert_eq!(escaped(text.as_bytes()), escape(text.as_bytes(), &[]));
        prop_assert_eq!(lines(text.as_bytes()), escape(text.as_bytes(), &[]).replace("\\n", "\n"));
    }

    #[test]
    fn escaping_is_safe_and_idempotent(
        bytes in proptest::collection::vec(any::<u8>(), 0..100),
        text in "\\PC{0,5}.{0,30}",
    ) {
        for text in [escaped(&bytes), word(&bytes), abbreviated(&bytes), escaped(text.as_bytes())] {
            prop_assert!(!text.chars().any(is_unsafe));
            prop_assert_eq!(escaped(text.as_bytes()), text, "escaping again changes nothing");
        }
    }
}
