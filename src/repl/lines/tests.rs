use super::*;

fn lines_of(input: impl BufRead) -> Vec<Vec<u8>> {
    lines(input).map(Result::unwrap).collect()
}

#[test]
fn lines_end_at_newline_or_eof() {
    assert_eq!(lines_of(&b"a\n\nb"[..]), [b"a".to_vec(), b"".to_vec(), b"b".to_vec()]);
    assert_eq!(lines_of(&b""[..]), Vec::<Vec<u8>>::new());
}

#[test]
fn overlong_line_is_truncated() {
    let long = io::repeat(b'a').take(100 << 20);
    let input = io::BufReader::new(long.chain(&b"\nget a\n"[..]));
    let all = lines_of(input);
    assert_eq!(all.len(), 2);
    assert_eq!(all[0].len(), MAX_LINE + 1);
    assert_eq!(all[1], b"get a");
}

#[test]
fn line_at_limit_is_kept() {
    let input = io::BufReader::new(io::repeat(b'a').take(MAX_LINE as u64).chain(&b"\nb"[..]));
    let sizes: Vec<usize> = lines_of(input).iter().map(Vec::len).collect();
    assert_eq!(sizes, [MAX_LINE, 1]);
}

#[test]
fn endless_line_ends_the_script() {
    assert!(lines(io::BufReader::new(io::repeat(0))).next().unwrap().is_err());
}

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
