use super::*;

#[test]
fn of_a_pasted_session_only_the_commands_are_run() {
    let session = "$ kvsim --ephemeral\nkvsim> put a 1\n[node2] PUT a = 1\nkvsim> get a\n1\nread from node2's log\n";
    assert_eq!(typed_in(session), "put a 1\nget a");
    assert_eq!(typed_in("put a 1\nget a"), "put a 1\nget a");
    assert_eq!(typed_in("put a 'kvsim> '"), "put a 'kvsim> '");
}
