//! Lists of names as they appear in a sentence.

use std::borrow::Borrow;

/// Joins names: `a`, `a and b`, `a, b and c`.
pub fn list(names: &[impl Borrow<str>]) -> String {
    match names {
        [] => String::new(),
        [only] => only.borrow().to_owned(),
        [others @ .., last] => format!("{} and {}", others.join(", "), last.borrow()),
    }
}

/// Like [`list`], but counts the names after the first `max`: `a, b and 3 more`.
pub fn first_names(names: &[impl Borrow<str>], max: usize) -> String {
    if names.len() <= max {
        return list(names);
    }
    format!("{} and {} more", names[..max].join(", "), names.len() - max)
}

/// Returns the verb that agrees with `count` subjects.
pub fn is_or_are(count: usize) -> &'static str {
    if count == 1 { "is" } else { "are" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_joined_and_cut() {
        let names = ["a", "b", "c", "d"];
        assert_eq!(list(&names[..0]), "");
        assert_eq!(list(&names[..1]), "a");
        assert_eq!(list(&names[..2]), "a and b");
        assert_eq!(first_names(&names, 4), "a, b, c and d");
        assert_eq!(first_names(&names, 2), "a, b and 2 more");
    }
}
