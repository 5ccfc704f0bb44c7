use super::*;

#[test]
fn wrapping_keeps_words_whole() {
    assert_eq!(fold("would move 39.9%)", 16, 0), ["would move", "39.9%)"]);
    assert_eq!(fold("would move 39.9%)", 16, 2), ["would move", "  39.9%)"]);
    assert_eq!(fold("39.9%)", 5, 0), ["39.9%)"], "too narrow for the word");
    assert_eq!(fold("a b", 2, 0), ["a", "b"]);
}

#[test]
fn wrapping_counts_columns() {
    assert_eq!(fold("日本 日本 日本", 9, 0), ["日本 日本", "日本"]);
    assert_eq!(fold("e\u{301}e\u{301} ab", 5, 0).len(), 1, "an accent takes no column");
}

#[test]
fn wrapping_goes_on_after_long_word() {
    assert_eq!(fold("a abcdefgh b c d e", 5, 0), ["a", "abcdefgh", "b c d", "e"]);
}

#[test]
fn wrapping_keeps_commands_whole() {
    assert_eq!(fold("just run `kill a b`", 16, 0), ["just run", "`kill a b`"]);
    assert_eq!(fold("run `kill a b c d e f`", 12, 0), ["run `kill a", "b c d e f`"]);
    assert_eq!(fold("just run `kill a b", 16, 0), ["just run `kill a", "b"]);
}
