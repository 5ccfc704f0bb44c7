//! Encodes and decodes frames. Their [format](super#format), with the sizes in bytes:
//!
//! ```text
//! | "KVW" (3) | version (1) | kind (1) | length (4) | content (length) | checksum (8) |
//! ```

use std::convert::Infallible;

use postcard::ser_flavors::Flavor;
use xxhash_rust::xxh3::xxh3_64;

use super::content::{FrameContent, MAX_CONTENT_BYTES, PeerList};
use crate::protocol::envelope::Envelope;

/// The format version that this build writes. It reads no other.
pub const VERSION: u8 = 12;

/// A decoded frame.
#[derive(Clone, Debug)]
pub enum Frame {
    /// A protocol message.
    Envelope(Envelope),
    /// Node addresses.
    Peers(PeerList),
}

/// An error in encoding or decoding a frame. Earlier frames are not affected. Only `Incomplete` is
/// worth a retry.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum FrameError {
    /// The rest may still arrive.
    #[error("incomplete frame: at least {missing} more bytes are needed")]
    Incomplete { missing: usize },
    #[error("not a valid frame")]
    Foreign,
    #[error("the frame has version {found}, but this build reads only version {VERSION}")]
    Version { found: u8 },
    #[error("the frame's content exceeds {MAX_CONTENT_BYTES} bytes, or the limit for its kind")]
    TooLong,
    #[error("the frame's checksum does not match")]
    Damaged,
    /// The checksum is right, but the kind is unknown, the encoding is not canonical, or a limit is
    /// exceeded. The sender has a bug or is hostile.
    #[error("the frame's content is not a valid message")]
    Unsound,
}

/// An iterator over the frames in a buffer. It ends after an error, because the start of the next
/// frame is unknown.
#[derive(Clone, Debug)]
pub struct Frames<'a> {
    rest: &'a [u8],
    has_failed: bool,
}

impl<'a> Frames<'a> {
    /// Creates an iterator over the frames in `bytes`.
    pub fn new(bytes: &'a [u8]) -> Frames<'a> {
        Frames { rest: bytes, has_failed: false }
    }

    /// Returns the bytes that are not decoded yet. After [`FrameError::Incomplete`], keep them
    /// until more arrive.
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }

    fn decode_next(&mut self) -> Result<Frame, FrameError> {
        let bytes = self.rest;

        // Check the magic and the version even on a partial header, so that the reader rejects
        // other protocols without waiting.
        let magic = &bytes[..bytes.len().min(MAGIC.len())];
        if !MAGIC.starts_with(magic) {
            return Err(FrameError::Foreign);
        }
        if let [_, _, _, found, ..] = *bytes
            && found != VERSION
        {
            return Err(FrameError::Version { found });
        }

        let Some(header) = bytes.first_chunk::<HEADER_BYTES>() else {
            return Err(FrameError::Incomplete { missing: HEADER_BYTES - bytes.len() });
        };
        let [_, _, _, _, kind, length_bytes @ ..] = *header;
        let length = u32::from_le_bytes(length_bytes) as usize;
        // Check before waiting for the content, or a corrupt length could make a reader buffer
        // gigabytes.
        if length > MAX_CONTENT_BYTES {
            return Err(FrameError::TooLong);
        }

        let content_end = HEADER_BYTES + length;
        let frame_end = content_end + CHECKSUM_BYTES;
        let Some((frame, rest)) = bytes.split_at_checked(frame_end) else {
            return Err(FrameError::Incomplete { missing: frame_end - bytes.len() });
        };
        if frame[content_end..] != xxh3_64(&frame[..content_end]).to_le_bytes() {
            return Err(FrameError::Damaged);
        }

        let content = &frame[HEADER_BYTES..content_end];
        let frame = match kind {
            Envelope::KIND => Frame::Envelope(decode(content)?),
            PeerList::KIND => Frame::Peers(decode(content)?),
            _ => return Err(FrameError::Unsound),
        };
        self.rest = rest;
        Ok(frame)
    }
}

impl Iterator for Frames<'_> {
    type Item = Result<Frame, FrameError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.has_failed || self.rest.is_empty() {
            return None;
        }
        let frame = self.decode_next();
        self.has_failed = frame.is_err();
        Some(frame)
    }
}

impl Envelope {
    /// Appends its frame to `into`.
    ///
    /// # Errors
    /// [`FrameError::Unsound`] or [`FrameError::TooLong`] if it is outside the limits. Then `into`
    /// is unchanged.
    pub fn encode(&self, into: &mut Vec<u8>) -> Result<(), FrameError> {
        append(self, into)
    }
}

impl PeerList {
    /// Appends its frame to `into`.
    ///
    /// # Errors
    /// [`FrameError::Unsound`] or [`FrameError::TooLong`] if it is outside the limits. Then `into`
    /// is unchanged.
    pub fn encode(&self, into: &mut Vec<u8>) -> Result<(), FrameError> {
        append(self, into)
    }
}

/// Appends the frame of `content` to `into`. On an error `into` is unchanged.
fn append<C: FrameContent>(content: &C, into: &mut Vec<u8>) -> Result<(), FrameError> {
    if !content.is_valid() {
        return Err(FrameError::Unsound);
    }

    let start = into.len();
    let content_start = start + HEADER_BYTES;
    into.extend_from_slice(&MAGIC);
    // The zeros are a placeholder for the length, which is filled in after encoding.
    into.extend_from_slice(&[VERSION, C::KIND, 0, 0, 0, 0]);
    let is_encoded = postcard::serialize_with_flavor(content, &mut *into).is_ok();
    if !is_encoded || into.len() - content_start > C::MAX_BYTES {
        into.truncate(start);
        return Err(FrameError::TooLong);
    }

    let length = (into.len() - content_start) as u32;
    into[content_start - size_of::<u32>()..content_start].copy_from_slice(&length.to_le_bytes());
    into.extend_from_slice(&xxh3_64(&into[start..]).to_le_bytes());
    Ok(())
}

/// Decodes content. Each message has exactly one valid (*canonical*) encoding, so this checks that
/// encoding the content again gives the same bytes.
fn decode<C: FrameContent>(bytes: &[u8]) -> Result<C, FrameError> {
    if bytes.len() > C::MAX_BYTES {
        return Err(FrameError::TooLong);
    }

    let content: C = postcard::from_bytes(bytes).map_err(|_| FrameError::Unsound)?;
    let is_canonical = postcard::serialize_with_flavor(&content, CompareWith(bytes)) == Ok(true);
    if is_canonical && content.is_valid() { Ok(content) } else { Err(FrameError::Unsound) }
}

/// A postcard output that writes nothing. It fails at the first byte that differs from the expected
/// ones.
struct CompareWith<'a>(&'a [u8]);

#[derive(Debug, PartialEq, thiserror::Error)]
#[error("the bytes differ")]
struct Differs;

impl Flavor for CompareWith<'_> {
    /// `true` if no expected byte is left over.
    type Output = bool;
    type PushError = Differs;
    type FinalizeError = Infallible;

    fn try_push(&mut self, byte: u8) -> Result<(), Differs> {
        self.try_extend(&[byte])
    }

    fn try_extend(&mut self, bytes: &[u8]) -> Result<(), Differs> {
        self.0 = self.0.strip_prefix(bytes).ok_or(Differs)?;
        Ok(())
    }

    fn finalize(self) -> Result<bool, Infallible> {
        Ok(self.0.is_empty())
    }
}

const MAGIC: [u8; 3] = *b"KVW";
/// Magic, version, kind and length.
const HEADER_BYTES: usize = 9;
const CHECKSUM_BYTES: usize = 8;
