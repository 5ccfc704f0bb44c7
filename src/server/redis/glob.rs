//! Redis's patterns: `*`, `?`, `[a-c]`, `[^a]`, and `\` to escape the next byte. They match bytes, not characters.

/// Returns true if the whole `text` matches. It takes O(pattern length × text length).
pub fn matches(mut pattern: &[u8], mut text: &[u8]) -> bool {
    // The pattern behind the last star, and the text that it is tried on. Only the last star needs backtracking.
    let mut star: Option<(&[u8], &[u8])> = None;
    while !pattern.is_empty() || !text.is_empty() {
        if let [b'*', rest @ ..] = pattern {
            // A star first matches nothing.
            star = Some((rest, text));
            pattern = rest;
        } else if let [byte, after @ ..] = text
            && let Some(rest) = match_one(pattern, *byte)
        {
            pattern = rest;
            text = after;
        } else if let Some((rest, [_, after @ ..])) = star {
            // After a mismatch, the last star takes one more byte.
            star = Some((rest, after));
            pattern = rest;
            text = after;
        } else {
            return false;
        }
    }
    true
}

/// Returns the rest of the pattern if its first element, which is not a star, matches `byte`.
fn match_one(pattern: &[u8], byte: u8) -> Option<&[u8]> {
    match pattern {
        [] => None,
        [b'?', rest @ ..] => Some(rest),
        [b'[', class @ ..] => match_class(class, byte),
        [b'\\', literal, rest @ ..] | [literal, rest @ ..] => (*literal == byte).then_some(rest),
    }
}

/// Like [`match_one`], for a class behind its opening bracket. An unclosed class ends with the pattern.
fn match_class(class: &[u8], byte: u8) -> Option<&[u8]> {
    let (is_negated, mut class) = match class {
        [b'^', rest @ ..] => (true, rest),
        rest => (false, rest),
    };
    let mut is_in = false;
    loop {
        let (matched, rest) = match class {
            [] | [b']', ..] => break,
            [b'\\', literal, rest @ ..] => (*literal == byte, rest),
            // As in Redis, the ends of a range may come in either order.
            [one, b'-', other, rest @ ..] => ((*one.min(other)..=*one.max(other)).contains(&byte), rest),
            [literal, rest @ ..] => (*literal == byte, rest),
        };
        is_in |= matched;
        class = rest;
    }

    let after_bracket = class.get(1..).unwrap_or_default();
    (is_in != is_negated).then_some(after_bracket)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Every part of the text is tried for every star.
    fn naive(pattern: &[u8], text: &[u8]) -> bool {
        match (pattern, text) {
            ([b'*', rest @ ..], _) => (0..=text.len()).any(|taken| naive(rest, &text[taken..])),
            ([], _) => text.is_empty(),
            (_, []) => false,
            (_, [byte, after @ ..]) => match_one(pattern, *byte).is_some_and(|rest| naive(rest, after)),
        }
    }

    #[test]
    fn patterns_match_as_in_redis() {
        let cases = [
            ("*", "", true),
            ("", "", true),
            ("", "a", false),
            ("h?llo", "hello", true),
            ("h?llo", "hllo", false),
            ("h*llo", "heeeello", true),
            ("h[ae]llo", "hallo", true),
            ("h[ae]llo", "hillo", false),
            ("h[^e]llo", "hallo", true),
            ("h[^e]llo", "hello", false),
            ("h[a-b]llo", "hbllo", true),
            ("h[b-a]llo", "hbllo", true),
            ("h[a-b]llo", "hcllo", false),
            ("a\\*b", "a*b", true),
            ("a\\*b", "axb", false),
            ("[\\]]", "]", true),
            ("[]", "]", false),
            ("[^]", "]", true),
            ("[a", "a", true),
            ("[a-", "-", true),
            ("a\\", "a\\", true),
            ("*a*b*c", "xxaxxbxxc", true),
            ("*a*b*c", "xxaxxcxxb", false),
        ];
        for (pattern, text, is_match) in cases {
            assert_eq!(matches(pattern.as_bytes(), text.as_bytes()), is_match, "{pattern} on {text}");
        }
    }

    /// A naive backtracking matcher would not finish.
    #[test]
    fn many_stars_avoid_exponential_backtracking() {
        let pattern = b"a*".repeat(500);
        let text = [vec![b'a'; 1_000], vec![b'b']].concat();
        assert!(matches(&pattern, &text));
        assert!(!matches(&[pattern, b"c".to_vec()].concat(), &text));
    }

    proptest! {
        #[test]
        fn agrees_with_naive_matcher(pattern in r"[ab*?\[\]^\\-]{0,10}", text in r"[ab\]\[-]{0,8}") {
            prop_assert_eq!(matches(pattern.as_bytes(), text.as_bytes()), naive(pattern.as_bytes(), text.as_bytes()));
        }
    }
}
