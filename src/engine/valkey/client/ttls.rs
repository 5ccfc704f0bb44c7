//! Reads values together with their TTLs.
//!
//! A write between `GET` and `PTTL` would pair the old value with the new TTL, so both go into a
//! transaction. But a user may lack that permission, and Redis 7.0 queues no command while it is
//! full. Then the value is read before and after the TTL, and both reads must agree. A write of the
//! same value in between goes unnoticed.

use kvsim_core::types::Duration;
use kvsim_sim::api::Error;

use crate::engine::adapter::refused;
use crate::engine::valkey::connection::{Connection, MAX_VALUE_BYTES, Reply, UNEXPECTED};
use crate::engine::valkey::rejection::Rejection;

/// The reply to a `GET`, with the value's TTL. If any command has failed, the reply is that error,
/// or the value would appear to have no TTL.
pub type Timed = (Reply, Option<Duration>);

/// Reads one key, and tries again while others write it.
pub fn read_one(connection: &mut Connection, key: &[u8]) -> Result<Timed, Error> {
    for _ in 0..MAX_READS {
        if let Some(Some(timed)) = read(connection, &[key])?.pop() {
            return Ok(timed);
        }
    }
    Err(Error::Contended { may_have_written: false })
}

/// Reads `keys` in one pipeline. The result for a key that changed meanwhile may be `None`.
pub fn read(connection: &mut Connection, keys: &[&[u8]]) -> Result<Vec<Option<Timed>>, Error> {
    if !connection.lacks_transactions {
        // Each key needs its own transaction, because a transaction cannot span slots.
        let replies = send(connection, keys, [b"MULTI", b"GET", b"PTTL", b"EXEC"])?;
        connection.lacks_transactions = replies.iter().any(refuses_transaction);
        if !connection.lacks_transactions {
            return replies.into_iter().map(|it| executed(connection, it).map(Some)).collect();
        }
    }

    let mut results = Vec::new();
    for [value, ttl, again] in send(connection, keys, [b"GET", b"PTTL", b"GET"])? {
        results.push(if value == again { Some(timed(connection, value, ttl)?) } else { None });
    }
    Ok(results)
}

/// Reads a large value. The server keeps a copy of a reply until it is sent, and might evict keys
/// to make room, so the value comes in pieces. Returns `None` if it has changed meanwhile, or if
/// the server refuses that.
pub fn read_large(connection: &mut Connection, key: &[u8]) -> Result<Option<Timed>, Error> {
    let Some(value) = read_pieces(connection, key)? else { return Ok(None) };
    let ttl = connection.send(&[b"PTTL", key], false)?;
    if read_pieces(connection, key)?.as_ref() != Some(&value) {
        return Ok(None);
    }
    timed(connection, Reply::BulkString(value), ttl).map(Some)
}

/// A missing key reads as an empty value, so that gives `None` too.
fn read_pieces(connection: &mut Connection, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
    let mut value = Vec::new();
    while value.len() <= MAX_VALUE_BYTES {
        let [first, last] = [value.len(), value.len() + PIECE_BYTES - 1].map(|at| at.to_string());
        let words = [b"GETRANGE", key, first.as_bytes(), last.as_bytes()];
        let Reply::BulkString(piece) = connection.send(&words, false)? else { break };
        value.extend_from_slice(&piece);
        if piece.len() < PIECE_BYTES {
            return Ok(Some(value).filter(|value| !value.is_empty()));
        }
    }
    Ok(None)
}

/// Sends `commands` for each key, and returns their replies.
fn send<const N: usize>(
    connection: &mut Connection,
    keys: &[&[u8]],
    commands: [&'static [u8]; N],
) -> Result<Vec<[Reply; N]>, Error> {
    let words = |key| {
        commands.map(|it| if matches!(it, b"MULTI" | b"EXEC") { vec![it] } else { vec![it, key] })
    };
    let pipeline: Vec<_> = keys.iter().copied().flat_map(words).collect();
    let mut replies = Vec::new();
    connection.pipeline(&pipeline, false, &mut replies)?;

    let mut replies = replies.into_iter();
    let mut next = |_| replies.next().expect("a pipeline has a reply for each command");
    Ok(keys.iter().map(|_| std::array::from_fn(&mut next)).collect())
}

fn refuses_transaction([multi, get, _, _]: &[Reply; 4]) -> bool {
    matches!(multi, Reply::Error(why) if Rejection::parse(why).is_forbidden())
        || matches!(get, Reply::Error(why) if Rejection::parse(why) == Rejection::OutOfMemory)
}

/// Returns the outcome of a transaction, which the reply to `EXEC` has.
fn executed(connection: &Connection, replies: [Reply; 4]) -> Result<Timed, Error> {
    if let Some(error) = replies.iter().find(|reply| matches!(reply, Reply::Error(_))) {
        return Ok((error.clone(), None));
    }
    if let [.., Reply::Array(executed)] = replies
        && let Ok([value, ttl]) = <[Reply; 2]>::try_from(executed)
    {
        return timed(connection, value, ttl);
    }
    Err(refused(&connection.node, UNEXPECTED))
}

fn timed(connection: &Connection, value: Reply, ttl: Reply) -> Result<Timed, Error> {
    match ttl {
        // It is negative if the key is missing or has no TTL.
        Reply::Integer(milliseconds) => {
            let milliseconds = u64::try_from(milliseconds).ok();
            Ok((value, milliseconds.map(|it| Duration::from_millis(it.max(1)))))
        }
        Reply::Error(_) => Ok((ttl, None)),
        _ => Err(refused(&connection.node, UNEXPECTED)),
    }
}

/// A longer value is [large](read_large).
pub const PIECE_BYTES: usize = 256 << 10;
const MAX_READS: usize = 100;
