use super::*;

/// Each part stands for one write to a pipe.
#[test]
fn batch_does_not_wait_for_unfinished_line() {
    let input = b"a\n\nb\nc".chain(&b"d\n"[..]).chain(&b"e\nf"[..]);
    let text = |line: io::Result<Vec<u8>>| String::from_utf8(line.unwrap()).unwrap();
    let all: Vec<_> = batches(BufReader::new(input))
        .map(|batch| batch.into_iter().map(text).collect::<Vec<_>>())
        .collect();
    assert_eq!(all, [&["a", "", "b"][..], &["cd"], &["e"], &["f"]]);
}

#[test]
fn last_line_of_a_batch_has_no_next() {
    let line = |text: &str, has_next| ScriptLine { bytes: text.into(), has_next };
    let lines = script_lines(vec![Ok("a".into()), Ok("b".into())]).map(Result::unwrap);
    assert_eq!(lines.into_iter().collect::<Vec<_>>(), [line("a", true), line("b", false)]);
}
