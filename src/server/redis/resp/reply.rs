//! Encodes replies.

use bytes::{BufMut, Bytes, BytesMut};

use crate::types::Value;

/// The maximum [size](Resp::size) of a reply in bytes.
pub const MAX_REPLY_BYTES: usize = 64 << 20;

/// The protocol version that a client speaks. It decides how a [`Resp`] is encoded.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Protocol {
    /// The version until the client sends `HELLO 3`.
    #[default]
    Resp2,
    /// The version after `HELLO 3`.
    Resp3,
}

/// A reply of the server.
#[derive(Clone, PartialEq, Debug)]
pub enum Resp {
    /// A simple string, such as `+OK`.
    Simple(&'static str),
    /// An error, such as `-ERR syntax error`. Line ends in it become spaces.
    Error(String),
    /// An integer.
    Integer(i64),
    /// A bulk string.
    Bulk(Bytes),
    /// A bulk string that shares the bytes of a stored value.
    Value(Value),
    /// Text for people: a verbatim string in RESP3, a bulk string in RESP2.
    Text(String),
    /// A missing value.
    Nil,
    /// A missing array: the reply to an aborted `EXEC`.
    NilArray,
    /// An array.
    Array(Vec<Resp>),
    /// A map in RESP3; in RESP2 an array of names and values in turn.
    Map(Vec<(Resp, Resp)>),
}

impl Resp {
    /// Creates a bulk string.
    pub fn bulk(bytes: impl Into<Bytes>) -> Resp {
        Resp::Bulk(bytes.into())
    }

    /// Returns about the length of the encoded reply, in bytes. Values are shared until then, so a small reply can be long.
    pub fn size(&self) -> usize {
        let content = match self {
            Resp::Simple(text) => text.len(),
            Resp::Error(text) | Resp::Text(text) => text.len(),
            Resp::Bulk(bytes) => bytes.len(),
            Resp::Value(value) => value.len(),
            Resp::Integer(_) | Resp::Nil | Resp::NilArray => 0,
            Resp::Array(items) => items.iter().map(Resp::size).fold(0, usize::saturating_add),
            Resp::Map(pairs) => pairs.iter().map(|(name, value)| name.size() + value.size()).sum(),
        };
        content.saturating_add(FRAMING_BYTES)
    }

    /// Appends the reply's bytes to `into`.
    pub fn encode(&self, protocol: Protocol, into: &mut BytesMut) {
        let is_resp3 = protocol == Protocol::Resp3;
        match self {
            Resp::Simple(text) => line(b'+', text.as_bytes(), into),
            Resp::Error(text) => line(b'-', text.replace(['\r', '\n'], " ").as_bytes(), into),
            Resp::Integer(number) => line(b':', decimal(*number, &mut [0; DIGITS]), into),
            Resp::Bulk(bytes) => bulk(b'$', &[bytes], into),
            Resp::Value(value) => bulk(b'$', &[value], into),
            Resp::Text(text) if is_resp3 => bulk(b'=', &[b"txt:", text.as_bytes()], into),
            Resp::Text(text) => bulk(b'$', &[text.as_bytes()], into),
            Resp::Nil | Resp::NilArray if is_resp3 => into.extend_from_slice(b"_\r\n"),
            Resp::Nil => into.extend_from_slice(b"$-1\r\n"),
            Resp::NilArray => into.extend_from_slice(b"*-1\r\n"),
            Resp::Array(items) => {
                length(b'*', items.len(), into);
                for item in items {
                    item.encode(protocol, into);
                }
            }
            Resp::Map(pairs) => {
                let (kind, count) = if is_resp3 { (b'%', pairs.len()) } else { (b'*', 2 * pairs.len()) };
                length(kind, count, into);
                for (name, value) in pairs {
                    name.encode(protocol, into);
                    value.encode(protocol, into);
                }
            }
        }
    }
}

fn line(kind: u8, text: &[u8], into: &mut BytesMut) {
    into.reserve(text.len() + 3);
    into.put_u8(kind);
    into.extend_from_slice(text);
    into.extend_from_slice(b"\r\n");
}

fn length(kind: u8, length: usize, into: &mut BytesMut) {
    line(kind, decimal(length as i64, &mut [0; DIGITS]), into);
}

/// Writes a number in decimal at the end of `into`, and returns that part. Unlike `to_string`, it does not allocate.
pub fn decimal(number: i64, into: &mut [u8; DIGITS]) -> &[u8] {
    let mut rest = number.unsigned_abs();
    let mut start = DIGITS;
    // Zero has one digit too.
    while rest > 0 || start == DIGITS {
        start -= 1;
        into[start] = b'0' + (rest % 10) as u8;
        rest /= 10;
    }
    if number < 0 {
        start -= 1;
        into[start] = b'-';
    }
    &into[start..]
}

/// About the bytes around the content of a reply: its type, its length and line ends.
const FRAMING_BYTES: usize = 12;

/// The most bytes of a number: a sign and 19 digits.
pub const DIGITS: usize = 20;

fn bulk(kind: u8, parts: &[&[u8]], into: &mut BytesMut) {
    length(kind, parts.iter().map(|part| part.len()).sum(), into);
    for part in parts {
        into.extend_from_slice(part);
    }
    into.extend_from_slice(b"\r\n");
}
