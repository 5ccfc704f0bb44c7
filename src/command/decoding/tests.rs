use super::*;

fn lines_of(input: impl BufRead) -> Vec<Vec<u8>> {
    script_lines(input).map(Result::unwrap).collect()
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
    assert!(script_lines(io::BufReader::new(io::repeat(0))).next().unwrap().is_err());
}

#[test]
fn every_line_end_counts_once() {
    // A buffer of one byte splits each CRLF.
    let input = BufReader::with_capacity(1, &b"a\r\nb\r\rc\n\r\nd\r"[..]);
    assert_eq!(lines_of(input), [&b"a"[..], b"b", b"", b"c", b"", b"d"]);
}

#[test]
fn return_inside_quotes_is_data() {
    let lines = ["# it's", "put it's \"1\r\\\"\r2\"; put b '3\r\"\r'", "get a"];
    assert_eq!(lines_of(lines.join("\r").as_bytes()), lines.map(str::as_bytes));
}

#[test]
fn malformed_text_is_never_replaced() {
    let lone_surrogate = b"\xff\xfea\0\n\0\x00\xd8b\0\n\0";
    let half_a_character = b"\xfe\xff\0a\0\n\0";
    let files: [&[u8]; 5] =
        [lone_surrogate, half_a_character, b"\xef\xbb\xbfa\n\xe9\n", b"a\n\xe9\n", b"a\nb\0\n"];
    for file in files {
        let mut lines = script_lines(decoded(file).unwrap());
        assert_eq!(lines.next().unwrap().unwrap(), b"a");
        assert_eq!(lines.next().unwrap().unwrap_err().kind(), ErrorKind::InvalidData, "{file:?}");
    }
}
