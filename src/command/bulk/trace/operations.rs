//! The words of Redis, memcached and HTTP for what a row of a trace does.

use std::collections::BTreeMap;

use crate::command::response::TraceReading;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Operation {
    Read,
    Write,
    Delete,
}

/// Looks the words up, and counts those that it does not know.
#[derive(Default)]
pub(super) struct Words {
    /// The number of rows with each, in lower case.
    pub skipped: BTreeMap<String, u64>,
    folded: String,
}

impl Words {
    pub fn operation(&mut self, word: &str) -> Option<Operation> {
        self.folded.clear();
        self.folded.extend(word.chars().take(MAX_WORD_CHARS).map(|it| it.to_ascii_lowercase()));
        let operation = named(&self.folded);
        if operation.is_none() {
            let has_room =
                self.skipped.len() < MAX_WORDS || self.skipped.contains_key(&self.folded);
            let word = if has_room { &self.folded } else { TraceReading::OTHER_WORDS };
            *self.skipped.entry(word.to_owned()).or_default() += 1;
        }
        operation
    }
}

/// A change to a part of a value, such as `hdel`, writes its key.
fn named(word: &str) -> Option<Operation> {
    Some(match word {
        "read" | "get" | "head" | "gets" | "gat" | "gats" | "mg" | "mget" | "getex"
        | "getrange" | "strlen" | "exists" | "hget" | "hmget" | "hgetall" | "hexists" | "hkeys"
        | "hvals" | "hlen" | "lindex" | "llen" | "lrange" | "scard" | "sismember" | "smembers"
        | "zcard" | "zrange" | "zrangebyscore" | "zrank" | "zrevrange" | "zscore" => {
            Operation::Read
        }
        "write" | "update" | "insert" | "put" | "post" | "patch" | "set" | "add" | "replace"
        | "cas" | "append" | "prepend" | "ms" | "ma" | "incr" | "decr" | "incrby" | "decrby"
        | "incrbyfloat" | "setex" | "psetex" | "setnx" | "setrange" | "getset" | "mset"
        | "msetnx" | "hset" | "hmset" | "hsetnx" | "hincrby" | "hdel" | "lpush" | "rpush"
        | "lpop" | "rpop" | "lrem" | "lset" | "ltrim" | "sadd" | "spop" | "srem" | "zadd"
        | "zincrby" | "zrem" => Operation::Write,
        "delete" | "del" | "unlink" | "getdel" | "md" => Operation::Delete,
        _ => return None,
    })
}

/// The column may be the wrong one, and have another long text in each row.
const MAX_WORDS: usize = 100;
const MAX_WORD_CHARS: usize = 40;
