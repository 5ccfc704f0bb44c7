use super::*;

#[test]
fn typos_get_suggestions() {
    let words = ["put", "get", "del", "addnode", "removenode", "nodes"];
    let nearest = |typed| nearest(typed, words);
    assert_eq!(nearest("pt"), Some("put"));
    assert_eq!(nearest("PTU"), Some("put"), "letters swapped, any case");
    assert_eq!(nearest("adnode"), Some("addnode"));
    assert_eq!(nearest("addnodes"), Some("addnode"));
    assert_eq!(nearest("xyzzy"), None);
    assert_eq!(nearest(""), None);
    assert_eq!(nearest(&"put".repeat(100_000)), None);
}

#[test]
fn first_closest_match_wins() {
    assert_eq!(nearest("abcdex", ["abcdyy", "abcdey", "abcdez"]), Some("abcdey"));
}
