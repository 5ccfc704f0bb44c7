//! Inline requests, for people who type into `nc`: words between spaces, with Redis's quotes and escapes.

use bytes::Bytes;

/// Splits a line into words. Returns `None` if a quote is not closed, or if text follows a closing quote.
pub(super) fn split(mut rest: &[u8]) -> Option<Vec<Bytes>> {
    let mut words = Vec::new();
    while let Some(start) = rest.iter().position(|byte| !is_space(byte)) {
        let unquoted = rest[start..].iter().take_while(|byte| !is_space(byte) && !matches!(byte, b'"' | b'\''));
        let mut word: Vec<u8> = unquoted.copied().collect();
        rest = &rest[start + word.len()..];
        if let [quote @ (b'"' | b'\''), inner @ ..] = rest {
            let (text, after) = quoted(*quote, inner).filter(|(_, after)| after.first().is_none_or(is_space))?;
            word.extend(text);
            rest = after;
        }
        words.push(word.into());
    }
    Some(words)
}

/// Returns the unescaped text up to the closing `quote`, and the bytes after it, or `None` if it is not closed.
///
/// Inside single quotes the only escape is `\'`.
pub fn quoted(quote: u8, mut rest: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    let hex = |digit: &u8| char::from(*digit).to_digit(16).map(|value| value as u8);
    let mut word = Vec::new();
    loop {
        let (byte, length) = match rest {
            [byte, after @ ..] if *byte == quote => return Some((word, after)),
            [b'\\', b'x', high, low, ..] if quote == b'"' && high.is_ascii_hexdigit() && low.is_ascii_hexdigit() => {
                (hex(high)? << 4 | hex(low)?, 4)
            }
            [b'\\', escaped, ..] if quote == b'"' || *escaped == quote => (unescape(*escaped), 2),
            _ => (*rest.first()?, 1),
        };
        word.push(byte);
        rest = &rest[length..];
    }
}

fn unescape(byte: u8) -> u8 {
    match byte {
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'b' => 8,
        b'a' => 7,
        other => other,
    }
}

/// Like C's `isspace`, which includes the vertical tab.
fn is_space(byte: &u8) -> bool {
    matches!(byte, b' ' | b'\t'..=b'\r')
}
