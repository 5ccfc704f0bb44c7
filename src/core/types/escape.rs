//! Escapes untrusted text before it reaches a terminal.
//!
//! Control characters, invalid UTF-8, and characters that are invisible or reverse the direction of
//! text are escaped. Otherwise a key could clear the screen, or look like another key. Zero-width
//! joiners are left alone: Persian words and emoji need them.

use std::borrow::Cow;
use std::fmt::Write;

/// Returns `true` if `c` must be escaped before it reaches a terminal.
pub fn is_unsafe(c: char) -> bool {
    c.is_control()
        // Invisible characters, line and paragraph separators, and marks of text direction.
        || matches!(c,
            '\u{00ad}' | '\u{061c}' | '\u{180e}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{feff}'
            | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{fff9}'..='\u{fffb}'
            | '\u{e0000}'..='\u{e007f}')
}

/// Returns a path as it can be shown on a terminal.
pub fn path(path: &std::path::Path) -> String {
    escaped(path.as_os_str().as_encoded_bytes())
}

/// Returns `bytes` with the unsafe characters written as `\n`, `\t`, `\r` or `\xHH`.
pub fn escaped(bytes: &[u8]) -> String {
    printable(bytes).into_owned()
}

/// Like [`escaped`], but borrows text that needs no escaping.
pub fn printable(bytes: &[u8]) -> Cow<'_, str> {
    match plain_text(bytes, &[]) {
        Some(text) => text.into(),
        None => escape(bytes, &[]).into(),
    }
}

/// Like [`escaped`], but keeps newlines.
pub fn lines(bytes: &[u8]) -> Cow<'_, str> {
    match plain_text(bytes, &['\n']) {
        Some(text) => text.into(),
        None => {
            let lines: Vec<_> = bytes.split(|byte| *byte == b'\n').map(escaped).collect();
            lines.join("\n").into()
        }
    }
}

/// Returns `bytes` as a word that can be typed at the prompt again, in double quotes if it needs
/// them.
pub fn word(bytes: &[u8]) -> String {
    let is_special = |c: char| c.is_whitespace() || matches!(c, '"' | '\'' | ';');
    let Some(text) = plain_text(bytes, &[]) else { return quoted(bytes) };
    let needs_quotes = text.is_empty() || text.starts_with(['#', '-']) || text.contains(is_special);
    if needs_quotes { quoted(bytes) } else { text.to_owned() }
}

/// Returns `bytes` in double quotes, as the prompt reads them.
pub fn quoted(bytes: &[u8]) -> String {
    format!("\"{}\"", escape(bytes, &['"', '\\']))
}

/// Returns the beginning of `bytes`, escaped, for a message that has to fit on a line.
pub fn abbreviated(bytes: &[u8]) -> String {
    // A character has at most four bytes, so the rest of a long input need not be escaped.
    let prefix_len = bytes.len().min(4 * (MAX_SHOWN + 1));
    let mut text = escaped(&bytes[..prefix_len]);
    if let Some((end, _)) = text.char_indices().nth(MAX_SHOWN) {
        text.truncate(end);
        text.push('…');
    }
    text
}

/// Returns `json`, which must be valid JSON, with the unsafe characters in its strings written as
/// `\uXXXX`.
pub fn json(json: &str) -> String {
    let mut text = String::with_capacity(json.len());
    for c in json.chars() {
        if is_unsafe(c) {
            // JSON writes a character above U+FFFF as a UTF-16 surrogate pair.
            for unit in c.encode_utf16(&mut [0; 2]) {
                let _ = write!(text, "\\u{unit:04x}");
            }
        } else {
            text.push(c);
        }
    }
    text
}

/// Returns `bytes` as text if they have no unsafe character, except for `allowed` ones. That is the
/// usual case, and a copy is ten times as fast as [`escape`].
fn plain_text<'a>(bytes: &'a [u8], allowed: &[char]) -> Option<&'a str> {
    let text = str::from_utf8(bytes).ok()?;
    let mut rest = text;
    while let Some(at) = skip_printable_ascii(rest.as_bytes()) {
        // Only a character outside printable ASCII needs a closer look.
        let c = rest[at..].chars().next()?;
        if is_unsafe(c) && !allowed.contains(&c) {
            return None;
        }
        rest = &rest[at + c.len_utf8()..];
    }
    Some(text)
}

/// Returns the index of the first byte that is not printable ASCII.
fn skip_printable_ascii(bytes: &[u8]) -> Option<usize> {
    // Skip eight bytes at a time, then search the rest byte by byte.
    let (chunks, _) = bytes.as_chunks::<8>();
    let start = 8 * chunks.iter().take_while(|chunk| is_printable_ascii(**chunk)).count();
    let at = bytes[start..].iter().position(|byte| !(b' '..=b'~').contains(byte))?;
    Some(start + at)
}

/// Returns `true` if all eight bytes are printable ASCII. It tests them at once, as one word.
fn is_printable_ascii(chunk: [u8; 8]) -> bool {
    const SPACES: u64 = u64::from_ne_bytes([b' '; 8]);
    const ONES: u64 = u64::from_ne_bytes([1; 8]);
    const HIGH_BITS: u64 = u64::from_ne_bytes([0x80; 8]);

    // A byte outside ASCII has its high bit set. Subtracting a space sets that bit for a byte below
    // the space, and adding one sets it for DEL.
    let word = u64::from_ne_bytes(chunk);
    (word | word.wrapping_sub(SPACES) | word.wrapping_add(ONES)) & HIGH_BITS == 0
}

/// Escapes the unsafe characters, and puts a backslash before each of `special`.
fn escape(bytes: &[u8], special: &[char]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                '\n' | '\r' | '\t' => text.extend(c.escape_default()),
                c if is_unsafe(c) => push_hex(&mut text, c.encode_utf8(&mut [0; 4]).as_bytes()),
                c if special.contains(&c) => text.extend(['\\', c]),
                c => text.push(c),
            }
        }
        push_hex(&mut text, chunk.invalid());
    }
    text
}

fn push_hex(text: &mut String, bytes: &[u8]) {
    for byte in bytes {
        let _ = write!(text, "\\x{byte:02x}");
    }
}

/// The maximum number of input characters that a message quotes. Every node name fits.
const MAX_SHOWN: usize = 64;

/// Reads a quoted word, the inverse of [`quoted`]. `rest` begins after the opening `quote`. Returns
/// the unescaped word and the bytes after the closing quote, or `None` if there is none.
///
/// Inside single quotes the only escape is `\'`.
pub fn unquote(quote: u8, mut rest: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    let is_double = quote == b'"';
    let mut word = Vec::new();
    loop {
        match rest {
            [] => return None,
            [byte, after @ ..] if *byte == quote => return Some((word, after)),
            [b'\\', b'x', high, low, after @ ..]
                if is_double && high.is_ascii_hexdigit() && low.is_ascii_hexdigit() =>
            {
                word.push(hex_digit(*high)? << 4 | hex_digit(*low)?);
                rest = after;
            }
            [b'\\', byte, after @ ..] if is_double || *byte == quote => {
                word.push(unescape(*byte));
                rest = after;
            }
            [byte, after @ ..] => {
                word.push(*byte);
                rest = after;
            }
        }
    }
}

fn hex_digit(digit: u8) -> Option<u8> {
    char::from(digit).to_digit(16).map(|value| value as u8)
}

/// Returns the byte that a backslash followed by `byte` stands for.
fn unescape(byte: u8) -> u8 {
    match byte {
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'b' => 8, // Backspace.
        b'a' => 7, // Bell.
        other => other,
    }
}

#[cfg(test)]
mod tests;
