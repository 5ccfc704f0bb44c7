//! Inline requests, for people who type into `nc`: words between spaces, with Redis's quotes and escapes.

use bytes::Bytes;

use crate::types::escape::unquote;

/// Splits a line into words. Returns `None` if a quote is not closed, or if text follows a closing quote.
pub(super) fn split(mut rest: &[u8]) -> Option<Vec<Bytes>> {
    let mut words = Vec::new();
    while let Some(start) = rest.iter().position(|byte| !is_space(byte)) {
        let unquoted = rest[start..].iter().take_while(|byte| !is_space(byte) && !matches!(byte, b'"' | b'\''));
        let mut word: Vec<u8> = unquoted.copied().collect();
        rest = &rest[start + word.len()..];
        // As in Redis, a quote may open in the middle of a word.
        if let [quote @ (b'"' | b'\''), inner @ ..] = rest {
            let (text, after) = unquote(*quote, inner)?;
            if after.first().is_some_and(|byte| !is_space(byte)) {
                return None;
            }
            word.extend(text);
            rest = after;
        }
        words.push(word.into());
    }
    Some(words)
}

/// Like C's `isspace`, which includes the vertical tab.
fn is_space(byte: &u8) -> bool {
    matches!(byte, b' ' | b'\t'..=b'\r')
}
