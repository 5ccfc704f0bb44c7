//! The server's side of the Redis protocol, RESP2 and RESP3
//! (<https://redis.io/docs/latest/develop/reference/protocol-spec/>).
//!
//! [`RequestParser`] finds the requests in a client's bytes, however they are split into packets. It reports invalid
//! input in Redis's words. It never allocates for an announced length: its memory grows only with the bytes received.
//! [`Resp`] encodes a reply in the version that the client asked for.
//!
//! # Limits
//! A request has at most [`MAX_WORDS`] elements and [`MAX_REQUEST_BYTES`] bytes. An inline request, and a line that
//! announces a length, has at most [`request::MAX_LINE_BYTES`]. As in Redis, a request is a flat array of bulk strings.

mod inline;
mod reply;
mod request;
#[cfg(test)]
mod tests;

pub use reply::{DIGITS, MAX_REPLY_BYTES, Protocol, Resp, decimal};
pub use request::{MAX_REQUEST_BYTES, MAX_WORDS, RequestParser};
