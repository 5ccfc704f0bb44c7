use proptest::prelude::*;

use super::*;

/// The statements of a line as text, words in brackets.
fn cut(line: &str) -> String {
    let words = |statement: Statement| -> String {
        statement
            .words
            .iter()
            .map(|word| format!("[{}]", String::from_utf8_lossy(&word.bytes)))
            .collect()
    };
    match statements(line.as_bytes()) {
        Ok(all) => all.map(|statement| words(statement.unwrap())).collect::<Vec<_>>().join(" ; "),
        Err(error) => error.to_string(),
    }
}

#[test]
fn splits_words_and_statements() {
    assert_eq!(cut(""), "");
    assert_eq!(cut("  put\ta  1 "), "[put][a][1]");
    assert_eq!(cut("put a 1;get a"), "[put][a][1] ; [get][a]");
    assert_eq!(cut(";; put a 1 ; ;"), "[put][a][1]");
    assert_eq!(cut("put a 1\r"), "[put][a][1]", "the end of a line written on Windows");
}

#[test]
fn long_word_ends_at_any_position() {
    for length in 1..100 {
        let word = "w".repeat(length);
        for end in [" ", ";", "\t", "\n", "\u{a0}"] {
            let all: Vec<_> =
                statements(format!("{word}{end}{word}").as_bytes()).unwrap().flatten().collect();
            let words: Vec<_> = all
                .iter()
                .flat_map(|statement| &statement.words)
                .map(|word| word.bytes.len())
                .collect();
            assert_eq!(words, [length; 2], "{end:?}");
        }
    }
}

#[test]
fn apostrophe_inside_word_is_ordinary() {
    assert_eq!(cut("put q it's; get q"), "[put][q][it's] ; [get][q]");
    assert_eq!(cut("put it's o'clock"), "[put][it's][o'clock]");
    assert_eq!(cut("put dogs' rock'n'roll"), "[put][dogs'][rock'n'roll]");
    assert!(!is_open(b"put q it's"));

    // The value of a flag can still be quoted.
    assert_eq!(cut("load f --key='a b'"), "[load][f][--key=a b]");
}

#[test]
fn flag_with_quoted_value_stays_flag() {
    let first_word = |line: &str| {
        let statement = statements(line.as_bytes()).unwrap().next().unwrap().unwrap();
        statement.words[0].clone()
    };

    for line in ["--if='a b'", r#"--if="a b""#, r#"--if="\x00""#, r#"--if="""#, "--if=a"] {
        let word = first_word(line);
        assert!(!word.quoted, "{line}");
        assert_eq!(first_word(&word.as_typed()), word, "{line}");
    }
    assert!(first_word(r#""--if=a b""#).quoted);
}

/// Without its quotes the word would be skipped, and the rest of the line would read as a command.
#[test]
fn quoted_prompt_keeps_its_quotes() {
    for line in [r#""kvsim>" del a"#, r#""lesson>" del a"#, r#"">" del a"#] {
        let statement = statements(line.as_bytes()).unwrap().next().unwrap().unwrap();
        assert_eq!(joined(&statement.words), line);
    }
}

#[test]
fn comments_begin_at_word_start() {
    assert_eq!(cut("# put a 1"), "");
    assert_eq!(cut("put a 1 # ; get a"), "[put][a][1]");
    assert_eq!(cut("put key#1 #2"), "[put][key#1]");
    assert_eq!(cut("put a '#1'"), "[put][a][#1]");
    assert_eq!(cut("put a 1 # one\nget a"), "[put][a][1] ; [get][a]");
    assert!(statements(b"put a #1").unwrap().next().unwrap().unwrap().commented);
}

#[test]
fn double_quotes_decode_escapes() {
    assert_eq!(cut(r#"put "a b" "x;y#z""#), "[put][a b][x;y#z]");
    assert_eq!(cut(r#"put a "\n\t\r\\\"\b\a""#), "[put][a][\n\t\r\\\"\u{8}\u{7}]");
    assert_eq!(cut(r#"put a """#), "[put][a][]");
    assert_eq!(cut(r#"put a b"c d""#), "[put][a][bc d]");
    let line = statements(br#"put a "\x00\xfF\x41""#).unwrap().next().unwrap().unwrap();
    assert_eq!(line.words[2].bytes, b"\x00\xff\x41");
}

#[test]
fn unknown_escapes_are_errors() {
    for (line, named) in
        [(r#"put a "C:\data""#, r"\d"), (r#"put a "\xzz""#, r"\x"), (r#"put a "\\\é""#, r"\é")]
    {
        assert!(
            cut(line).starts_with(&format!("KV-E401 '{named}' is not a known escape")),
            "{}",
            cut(line)
        );
    }
    assert!(!is_open(br#"put a "\q""#));
}

#[test]
fn pasted_prompts_and_nbsp_are_skipped() {
    assert_eq!(cut("> put\u{a0}a 1\nkvsim> get a\u{a0}"), "[put][a][1] ; [get][a]");
    assert_eq!(cut("put > 'a\u{a0}à'\u{a0}; >"), "[put][>][a\u{a0}à]");
}

#[test]
fn single_quotes_are_literal() {
    assert_eq!(cut(r"put a 'x\n\x41 y'"), r"[put][a][x\n\x41 y]");
    assert_eq!(cut(r"put dir 'C:\temp\'"), r"[put][dir][C:\temp\]");
    assert_eq!(cut(r"put a\b c\"), r"[put][a\b][c\]");
}

#[test]
fn newlines_separate_statements_outside_quotes() {
    assert_eq!(cut("put a 1\nput b 2"), "[put][a][1] ; [put][b][2]");
    assert_eq!(cut("put a \"1\n2\"\nget a"), "[put][a][1\n2] ; [get][a]");
}

#[test]
fn bad_quotes_reject_whole_line() {
    assert!(cut("put a 1; put b \"2").starts_with("KV-E401 a double quote (\") is not closed"));
    assert!(cut("put a 'x").starts_with("KV-E401 a single quote (') is not closed"));
    assert!(cut(r#"put a "x\"#).contains("is not closed"));
    assert!(cut(r#"put a "x"y"#).contains("text follows a closing double quote"));
    assert_eq!(cut(r#"put a "x";get a"#), "[put][a][x] ; [get][a]");

    assert!(is_open(b"put a \"x\ny"));
    assert!(!is_open(b"put a x"));
    assert!(!is_open(b"put a \"x\"y"), "more lines would not mend it");
}

#[test]
fn oversized_lines_are_rejected() {
    let many = "a ".repeat(MAX_WORDS + 1);
    assert!(matches!(
        statements(many.as_bytes()),
        Err(UsageError::TooManyWords { max: MAX_WORDS })
    ));

    let fits = "a ".repeat(MAX_WORDS);
    assert_eq!(
        statements(fits.as_bytes()).unwrap().next().unwrap().unwrap().words.len(),
        MAX_WORDS
    );

    let long = vec![b'a'; 100 << 20];
    assert!(matches!(statements(&long), Err(UsageError::LineTooLong { max: MAX_LINE })));
    assert_eq!(statements(&vec![b';'; 1 << 20]).unwrap().count(), 0);
}

proptest! {
    #![proptest_config(ProptestConfig {
        failure_persistence: None,
        cases: 2_000,
        ..ProptestConfig::default()
    })]

    #[test]
    fn arbitrary_bytes_yield_no_empty_statement(
        line in proptest::collection::vec(any::<u8>(), 0..200),
    ) {
        if let Ok(all) = statements(&line) {
            for statement in all {
                prop_assert!(!statement.unwrap().words.is_empty());
            }
        }
    }

    #[test]
    fn accepted_line_has_no_open_quote(line in "[a\"'\\\\;# \nx0]{0,40}") {
        let open = is_open(line.as_bytes());
        if let Ok(all) = statements(line.as_bytes()) {
            prop_assert!(!open);
            prop_assert!(all.count() <= line.len());
        }
    }

    /// The splitter decodes the output of `escape::word` to the original bytes.
    #[test]
    fn escaped_word_round_trips(bytes in proptest::collection::vec(any::<u8>(), 0..60)) {
        let line = format!("put {} v", crate::command::escape::word(&bytes));
        let statement = statements(line.as_bytes()).unwrap().next().unwrap().unwrap();
        prop_assert_eq!(&statement.words[1].bytes, &bytes);
        prop_assert_eq!(statement.words.len(), 3);
    }
}
