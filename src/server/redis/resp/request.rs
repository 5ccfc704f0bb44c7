//! Parses requests incrementally, as their bytes arrive.

use bytes::{Buf, Bytes, BytesMut};

use super::inline;
use crate::types::parse_integer;

/// The maximum number of elements in a request.
pub const MAX_WORDS: usize = 65_536;

/// The maximum size of a request in bytes, summed over its elements.
pub const MAX_REQUEST_BYTES: usize = 64 << 20;

/// The maximum size in bytes of an inline request, and of a line that announces a length.
pub const MAX_LINE_BYTES: usize = 64 << 10;

/// A protocol error, in Redis's words. The rest of the connection cannot be parsed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RespError {
    /// The number of elements is not a number, or is too large.
    #[error("Protocol error: invalid multibulk length")]
    ArrayLength,
    /// The length of an element is not a number, or makes the request too large.
    #[error("Protocol error: invalid bulk length")]
    BulkLength,
    /// An element is not a bulk string.
    #[error("Protocol error: expected '$', got '{}'", char::from(*.0).escape_default())]
    NoBulk(u8),
    /// An element does not end where its length says.
    #[error("Protocol error: expected CRLF after bulk data")]
    BulkEnd,
    /// The line with the number of elements is too long.
    #[error("Protocol error: too big mbulk count string")]
    ArrayLine,
    /// The line with the length of an element is too long.
    #[error("Protocol error: too big bulk count string")]
    BulkLine,
    /// An inline request is too long.
    #[error("Protocol error: too big inline request")]
    Inline,
    /// A quote of an inline request is not closed, or is followed by text.
    #[error("Protocol error: unbalanced quotes in request")]
    Quotes,
}

/// The request parser of one connection.
#[derive(Debug, Default)]
pub struct RequestParser {
    received: BytesMut,
    /// The elements of the current array that are parsed already.
    words: Vec<Bytes>,
    /// The number of its elements that are still to come; 0 between requests.
    missing: usize,
    /// The sum of the lengths that its elements have announced.
    bytes: usize,
    /// The length of the next element, once the line that announces it is parsed.
    next_length: Option<usize>,
}

impl RequestParser {
    /// Returns the buffer to which received bytes are appended.
    pub fn received(&mut self) -> &mut BytesMut {
        &mut self.received
    }

    /// Returns the memory that incomplete and unparsed requests hold, in bytes.
    pub fn buffered(&self) -> usize {
        let parsed = if self.missing > 0 { self.bytes - self.next_length.unwrap_or(0) } else { 0 };
        self.received.len() + parsed + self.words.len() * size_of::<Bytes>()
    }

    /// Returns the words of the next request, at least one, or `None` if it is not complete yet.
    ///
    /// # Errors
    /// The bytes are not a request. The parser cannot be used any further.
    pub fn next_request(&mut self) -> Result<Option<Vec<Bytes>>, RespError> {
        // As in Redis, empty arrays and empty lines are skipped.
        while self.missing == 0 {
            if self.received.starts_with(b"*") {
                let Some(count) = self.length(RespError::ArrayLine, RespError::ArrayLength)? else { return Ok(None) };
                let count = usize::try_from(count.max(0)).ok().filter(|count| *count <= MAX_WORDS);
                self.missing = count.ok_or(RespError::ArrayLength)?;
                self.bytes = 0;
                self.words.reserve_exact(self.missing.min(PREALLOCATED_WORDS));
            } else {
                let Some(end) = self.line_end(b"\n", RespError::Inline)? else { return Ok(None) };
                let words = inline::split(&self.received.split_to(end + 1)).ok_or(RespError::Quotes)?;
                if !words.is_empty() {
                    return Ok(Some(words));
                }
            }
        }

        while self.missing > 0 {
            let Some(word) = self.bulk_string()? else { return Ok(None) };
            self.words.push(word);
            self.missing -= 1;
        }

        if self.bytes > MAX_LINE_BYTES {
            // Otherwise the connection would keep the memory of its largest request.
            self.received = BytesMut::from(&self.received[..]);
        }
        Ok(Some(std::mem::take(&mut self.words)))
    }

    /// Takes the next element of the array, if it is complete.
    fn bulk_string(&mut self) -> Result<Option<Bytes>, RespError> {
        if self.next_length.is_none() {
            if let Some(other) = self.received.first().filter(|first| **first != b'$') {
                return Err(RespError::NoBulk(*other));
            }
            let Some(length) = self.length(RespError::BulkLine, RespError::BulkLength)? else { return Ok(None) };
            let length = usize::try_from(length).map_err(|_| RespError::BulkLength)?;
            if length > MAX_REQUEST_BYTES - self.bytes {
                return Err(RespError::BulkLength);
            }
            self.next_length = Some(length);
            self.bytes += length;
        }

        let available = self.received.len();
        let Some(length) = self.next_length.take_if(|length| *length + CRLF.len() <= available) else {
            return Ok(None);
        };
        let word = self.received.split_to(length).freeze();
        if !self.received.starts_with(CRLF) {
            return Err(RespError::BulkEnd);
        }
        self.received.advance(CRLF.len());
        Ok(Some(word))
    }

    /// Takes a line such as `*3` or `$5`, if it is complete, and returns its number.
    fn length(&mut self, too_long: RespError, invalid: RespError) -> Result<Option<i64>, RespError> {
        let Some(end) = self.line_end(CRLF, too_long)? else { return Ok(None) };
        let length = parse_integer(&self.received[1..end]).ok_or(invalid)?;
        self.received.advance(end + CRLF.len());
        Ok(Some(length))
    }

    /// Returns the position of the first `terminator`, if it has arrived.
    fn line_end<const N: usize>(&self, terminator: &[u8; N], too_long: RespError) -> Result<Option<usize>, RespError> {
        let line = &self.received[..MAX_LINE_BYTES.min(self.received.len())];
        let end = line.windows(N).position(|bytes| bytes == terminator);
        if end.is_none() && self.received.len() > MAX_LINE_BYTES { Err(too_long) } else { Ok(end) }
    }
}

const CRLF: &[u8; 2] = b"\r\n";
/// Room is reserved for at most this many elements before they arrive.
const PREALLOCATED_WORDS: usize = 8;
