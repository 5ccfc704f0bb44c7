use super::*;

#[test]
fn pasted_transcript_runs_only_commands() {
    let session = "$ kvsim --ephemeral\nkvsim> put a 1\n[node2] PUT a = 1\nkvsim> get a\n1\n\
                   read from node2's log\n";
    assert_eq!(typed_in(session), "put a 1\nget a");
    let quoted = "put note \"see\nkvsim> del a\nend\"";
    assert_eq!(typed_in(quoted), quoted);
    assert_eq!(typed_in(&format!("kvsim> {quoted}\nstored")), quoted);
    assert_eq!(
        typed_in("kvsim> begin\nkvsim t1> incr a\n[t1] PUT a = 1\nkvsim t1!> abort"),
        "begin\nincr a\nabort"
    );
    assert_eq!(typed_in("put a 1\nget a"), "put a 1\nget a");
    assert_eq!(typed_in("put a 'kvsim> '"), "put a 'kvsim> '");
}

#[test]
fn pause_ends_line_by_line_paste() {
    let (mut paste, at_once) = (Paste::default(), Duration::ZERO);
    for (line, waited, is_output) in [
        ("$ kvsim --ephemeral", Duration::SECOND, true),
        ("kvsim> get a", at_once, false),
        ("kill node2", at_once, true),
        ("count", Duration::SECOND, false),
        ("keys", at_once, false),
        ("kvsim> get a\n1", at_once, false),
        ("keys", at_once, false),
    ] {
        assert_eq!(paste.try_skip(line, waited), is_output, "{line}");
    }
}
