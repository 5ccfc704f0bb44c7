//! The Redis commands (<https://redis.io/docs/latest/commands/>). One [table](table::COMMANDS) gives each command's arity, key
//! positions and handler.
//!
//! A command on keys does no I/O: it is a function of its arguments and a [`WorkingSet`]. The keys that it reads are known
//! beforehand, so the engine can fetch them for a whole batch at once.
//!
//! A command on a session, on the connections or on the server is only named here, by a [`LoopCommand`]. The event loop has that
//! state, and implements it.
//!
//! # Caveats
//! - Every command rejects a key that the store does not allow, such as an empty one.
//! - In a transaction, `CLIENT`, `HELLO` and `INFO` run before the commands on keys, even if `EXEC` is then aborted.

mod connection;
mod docs;
mod expiry;
mod scan;
mod strings;
mod table;
#[cfg(test)]
mod tests;

use std::iter::StepBy;
use std::ops::Range;

use bytes::Bytes;

pub use self::connection::authenticate;
pub use self::table::DELETE_ALL;
use super::keyspace::KeyQuery;
use super::working_set::WorkingSet;
use crate::server::redis::resp::Resp;
use crate::types::{Key, LimitError, database_of, parse_integer};

/// A row of the command table.
#[derive(Debug)]
pub struct RedisCommand {
    /// The name in lower case. A subcommand is written as `client|id`.
    pub name: &'static str,
    /// The number of arguments, including the name. `-n` means at least `n`.
    pub arity: i32,
    /// The flags that `COMMAND` shows, such as `write` and `fast`.
    pub flags: &'static [&'static str],
    pub keys: KeySpec,
    pub handler: Handler,
}

/// The index of the first key (0 if there is none), that of the last (from the end if negative), and the step between keys.
type KeySpec = (usize, i32, usize);

/// The implementation of a command, by the state that it needs.
#[derive(Clone, Copy, Debug)]
pub enum Handler {
    /// Runs in the engine, on the keys that the command names. `reads` tells from the arguments if they must be fetched first.
    Keys { reads: fn(&[Bytes]) -> bool, writes: bool, run: KeysFn },
    /// Parses a command that the engine runs on the whole store.
    Store(fn(&[Bytes]) -> Result<StoreCall, String>),
    /// Runs in the event loop, without the engine.
    Loop(LoopCommand),
    /// `EXEC`, which hands the session's transaction to the engine.
    Exec,
    /// `WATCH`, for which the engine reads the versions of keys into the session.
    Watch,
}

/// A command that the event loop runs by itself.
#[derive(Clone, Copy, Debug)]
pub enum LoopCommand {
    ClientGetName,
    ClientId,
    ClientInfo,
    ClientKill,
    ClientList,
    ClientNoEvict,
    ClientReply,
    ClientSetName,
    ConfigGet,
    ConfigResetStat,
    ConfigRewrite,
    ConfigSet,
    Discard,
    Hello,
    Info,
    Multi,
    Quit,
    Reset,
    Select,
    Unwatch,
}

pub type KeysFn = fn(&[Bytes], &mut WorkingSet) -> RespResult;

/// A reply, or the text of an error reply, which begins with its code (`ERR ..`).
pub type RespResult = Result<Resp, String>;

/// A parsed command on the whole store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StoreCall {
    /// `DBSIZE`, `KEYS`, `SCAN` or `RANDOMKEY`.
    Query(KeyQuery),
    /// `FLUSHALL`.
    FlushAll,
    /// `FLUSHDB`.
    FlushDatabase,
    /// `KVSIM`, with a line for the prompt.
    Prompt(Bytes),
    /// A command with invalid arguments, and its error reply.
    Invalid(String),
}

impl RedisCommand {
    /// Returns the indexes of the keys among `count` arguments.
    pub fn key_indexes(&self, count: usize) -> StepBy<Range<usize>> {
        let (first, last, step) = self.keys;
        let end = if first == 0 {
            0
        } else if last < 0 {
            count.saturating_add_signed(last as isize + 1)
        } else {
            last as usize + 1
        };
        // A command without keys has a step of 0, on which `step_by` panics.
        (first..end.min(count)).step_by(step.max(1))
    }

    /// Returns true if the command may write its keys.
    pub fn is_write(&self) -> bool {
        matches!(self.handler, Handler::Keys { writes: true, .. })
    }

    /// Returns true if the command runs at once even between `MULTI` and `EXEC`.
    pub fn is_immediate(&self) -> bool {
        use LoopCommand::{Discard, Multi, Quit, Reset};
        matches!(self.handler, Handler::Exec | Handler::Watch | Handler::Loop(Discard | Multi | Quit | Reset))
    }

    /// Returns true if the command is answered from the server's settings and figures.
    pub fn is_on_server(&self) -> bool {
        use LoopCommand::{ConfigGet, ConfigRewrite, ConfigSet, Info};
        matches!(self.handler, Handler::Loop(ConfigGet | ConfigRewrite | ConfigSet | Info))
    }

    fn accepts(&self, count: usize) -> bool {
        let min = self.arity.unsigned_abs() as usize;
        if self.arity < 0 { count >= min } else { count == min }
    }
}

/// Finds the command that `args` begin with, and checks its arity. If a client repeats its `last` command, and that is on keys
/// (so it has no subcommands), the search is skipped.
pub fn look_up(args: &[Bytes], last: Option<&'static RedisCommand>) -> Result<&'static RedisCommand, String> {
    let command = match last {
        Some(last) if last.keys != table::NO_KEYS && is(&args[0], last.name) => last,
        _ => table::resolve(args)?,
    };
    if command.accepts(args.len()) { Ok(command) } else { Err(wrong_arity(command.name)) }
}

fn wrong_arity(command: &str) -> String {
    format!("ERR wrong number of arguments for '{command}' command")
}

/// Returns an argument as text for an error message. As in Redis, a zero byte ends it.
pub fn shown(arg: &[u8]) -> String {
    String::from_utf8_lossy(arg.split(|byte| *byte == 0).next().unwrap_or_default()).into_owned()
}

/// Returns the name of the command in lower case, for an error message.
fn command_name(args: &[Bytes]) -> String {
    shown(&args[0]).to_ascii_lowercase()
}

/// Parses a key that has its database's prefix already. The lengths in the error leave the prefix out.
fn parse_key(arg: &[u8]) -> Result<Key, String> {
    Key::new(arg).map_err(|_| {
        let (_, name) = database_of(arg);
        let prefix_len = arg.len() - name.len();
        format!("ERR {}", LimitError::Key { len: name.len(), max: Key::MAX_LEN - prefix_len })
    })
}

pub fn parse_keys(args: &[Bytes]) -> Result<Vec<Key>, String> {
    args.iter().map(|arg| parse_key(arg)).collect()
}

/// Parses a 64-bit integer in canonical form: no plus sign, space or leading zero.
pub fn integer(arg: &[u8]) -> Result<i64, &'static str> {
    parse_integer(arg).ok_or(NO_INTEGER)
}

/// Compares an argument with a keyword, ignoring case.
pub fn is(arg: &[u8], keyword: &str) -> bool {
    arg.eq_ignore_ascii_case(keyword.as_bytes())
}

/// Returns a map reply with these names and values.
pub fn map(fields: impl IntoIterator<Item = (&'static str, Resp)>) -> Resp {
    Resp::Map(fields.into_iter().map(|(name, value)| (Resp::bulk(name), value)).collect())
}

/// The usual reply to a command that succeeded.
pub const OK: Resp = Resp::Simple("OK");
pub const SYNTAX: &str = "ERR syntax error";
const NO_INTEGER: &str = "ERR value is not an integer or out of range";
