//! The table of all commands, and the search in it.

mod introspection;

use bytes::Bytes;

use super::expiry::{self, EX, EXAT, PX, PXAT};
use super::{
    Handler, KeySpec, KeysFn, LoopCommand, OK, RedisCommand, StoreCall, connection, integer, parse_keys, scan, shown,
    strings,
};
use crate::server::redis::keyspace::KeyQuery;
use crate::server::redis::resp::Resp;

/// All commands, sorted by name, so subcommands follow their command. The arity is checked before a handler runs, so a handler
/// may index its required arguments.
pub static COMMANDS: &[RedisCommand] = &[
    changing("append", 3, GROW_FAST, ONE, strings::append),
    plain("auth", -2, CONNECTION, connection::auth),
    plain("client", -2, CONNECTION, introspection::help),
    in_loop("client|getname", 2, CONNECTION, LoopCommand::ClientGetName),
    plain("client|help", 2, LOADING, introspection::help),
    in_loop("client|id", 2, CONNECTION, LoopCommand::ClientId),
    in_loop("client|info", 2, CONNECTION, LoopCommand::ClientInfo),
    in_loop("client|kill", -3, ADMIN, LoopCommand::ClientKill),
    in_loop("client|list", -2, ADMIN, LoopCommand::ClientList),
    in_loop("client|no-evict", 3, ADMIN, LoopCommand::ClientNoEvict),
    in_loop("client|reply", 3, CONNECTION, LoopCommand::ClientReply),
    in_loop("client|setname", 3, CONNECTION, LoopCommand::ClientSetName),
    plain("cluster", -2, LOADING, |_, _| Err("ERR This instance has cluster support disabled".to_owned())),
    plain("command", -1, LOADING, introspection::info),
    plain("command|count", 2, LOADING, |_, _| Ok(Resp::Integer(top_level().count() as i64))),
    plain("command|docs", -2, LOADING, introspection::docs),
    plain("command|getkeys", -4, LOADING, introspection::getkeys),
    plain("command|help", 2, LOADING, introspection::help),
    plain("command|info", -2, LOADING, introspection::info),
    plain("command|list", -2, LOADING, introspection::list),
    plain("config", -2, ADMIN, introspection::help),
    in_loop("config|get", -3, ADMIN, LoopCommand::ConfigGet),
    plain("config|help", 2, LOADING, introspection::help),
    in_loop("config|resetstat", 2, ADMIN, LoopCommand::ConfigResetStat),
    in_loop("config|rewrite", 2, ADMIN, LoopCommand::ConfigRewrite),
    in_loop("config|set", -4, ADMIN, LoopCommand::ConfigSet),
    other("dbsize", 1, READ_FAST, Handler::Store(|_| Ok(StoreCall::Query(KeyQuery::Count)))),
    changing("decr", 2, GROW_FAST, ONE, |args, keys| strings::add(args, keys, -1)),
    changing("decrby", 3, GROW_FAST, ONE, strings::decrby),
    changing("del", -2, WRITE, ALL, strings::del),
    in_loop("discard", 1, CONNECTION, LoopCommand::Discard),
    plain("echo", 2, FAST, |args, _| Ok(Resp::Bulk(args[1].clone()))),
    other("exec", 1, CONNECTION, Handler::Exec),
    reading("exists", -2, READ_FAST, ALL, strings::exists),
    changing("expire", -3, WRITE_FAST, ONE, |args, keys| expiry::expire(args, keys, EX)),
    changing("expireat", -3, WRITE_FAST, ONE, |args, keys| expiry::expire(args, keys, EXAT)),
    reading("expiretime", 2, READ_FAST, ONE, |args, keys| expiry::ttl(args, keys, EXAT)),
    other("flushall", -1, WRITE, Handler::Store(|args| scan::flush(args, StoreCall::FlushAll))),
    other("flushdb", -1, WRITE, Handler::Store(|args| scan::flush(args, StoreCall::FlushDatabase))),
    reading("get", 2, READ_FAST, ONE, strings::get),
    changing("getdel", 2, WRITE_FAST, ONE, strings::getdel),
    changing("getex", -2, WRITE_FAST, ONE, strings::getex),
    changing("getset", 3, GROW_FAST, ONE, strings::getset),
    in_loop("hello", -1, CONNECTION, LoopCommand::Hello),
    changing("incr", 2, GROW_FAST, ONE, |args, keys| strings::add(args, keys, 1)),
    changing("incrby", 3, GROW_FAST, ONE, |args, keys| strings::add(args, keys, integer(&args[2])?)),
    in_loop("info", -1, LOADING, LoopCommand::Info),
    other("keys", 2, READ, Handler::Store(scan::keys)),
    other("kvsim", -2, ADMIN, Handler::Store(scan::kvsim)),
    reading("mget", -2, READ_FAST, ALL, strings::mget),
    writing("mset", -3, GROW, PAIRS, strings::mset),
    changing("msetnx", -3, GROW, PAIRS, strings::msetnx),
    in_loop("multi", 1, CONNECTION, LoopCommand::Multi),
    changing("persist", 2, WRITE_FAST, ONE, expiry::persist),
    changing("pexpire", -3, WRITE_FAST, ONE, |args, keys| expiry::expire(args, keys, PX)),
    changing("pexpireat", -3, WRITE_FAST, ONE, |args, keys| expiry::expire(args, keys, PXAT)),
    reading("pexpiretime", 2, READ_FAST, ONE, |args, keys| expiry::ttl(args, keys, PXAT)),
    plain("ping", -1, FAST, connection::ping),
    writing("psetex", 4, GROW, ONE, |args, keys| strings::setex(args, keys, PX)),
    reading("pttl", 2, READ_FAST, ONE, |args, keys| expiry::ttl(args, keys, PX)),
    in_loop("quit", -1, CONNECTION, LoopCommand::Quit),
    other("randomkey", 1, READ, Handler::Store(|_| Ok(StoreCall::Query(KeyQuery::Random)))),
    in_loop("reset", 1, CONNECTION, LoopCommand::Reset),
    other("scan", -2, READ, Handler::Store(scan::scan)),
    in_loop("select", 2, CONNECTION, LoopCommand::Select),
    RedisCommand { handler: strings::SET, ..writing("set", -3, GROW, ONE, strings::set) },
    writing("setex", 4, GROW, ONE, |args, keys| strings::setex(args, keys, EX)),
    changing("setnx", 3, GROW_FAST, ONE, strings::setnx),
    reading("strlen", 2, READ_FAST, ONE, strings::strlen),
    plain("time", 1, FAST, connection::time),
    reading("ttl", 2, READ_FAST, ONE, |args, keys| expiry::ttl(args, keys, EX)),
    reading("type", 2, READ_FAST, ONE, strings::type_of),
    changing("unlink", -2, WRITE_FAST, ALL, strings::del),
    in_loop("unwatch", 1, CONNECTION, LoopCommand::Unwatch),
    RedisCommand { keys: ALL, ..other("watch", -2, CONNECTION, Handler::Watch) },
];

/// Deletes keys without reading them. Clients cannot send it: `FLUSHDB` runs it if other databases have keys too.
pub static DELETE_ALL: RedisCommand = writing("flushdb", -1, &[], ALL, |args, keys| {
    for key in parse_keys(&args[1..])? {
        keys.delete(key);
    }
    Ok(OK)
});

/// Returns the command that the first argument names, or the subcommand that the first two name.
pub fn resolve(args: &[Bytes]) -> Result<&'static RedisCommand, String> {
    let name = &args[0];
    // Only the table writes a subcommand with a bar.
    if name.contains(&b'|') {
        return Err(unknown_command(args));
    }
    let index = position(&[name]).ok_or_else(|| unknown_command(args))?;
    let command = &COMMANDS[index];

    // The table is sorted, so a command's first subcommand is in the next row.
    let has_subcommands = COMMANDS.get(index + 1).is_some_and(|next| is_subcommand(next, command));
    if !has_subcommands {
        return Ok(command);
    }
    let Some(second) = args.get(1) else { return Ok(command) };
    position(&[name, b"|", second]).map(|index| &COMMANDS[index]).ok_or_else(|| {
        format!("ERR unknown subcommand '{}'. Try {} HELP.", shortened(second, MAX_SHOWN), command.name.to_uppercase())
    })
}

/// Returns the command with this name, which is written as in the table but in any case.
fn find(name: &[u8]) -> Option<&'static RedisCommand> {
    COMMANDS.get(position(&[name])?)
}

/// Returns the commands that are not subcommands.
fn top_level() -> impl Iterator<Item = &'static RedisCommand> {
    COMMANDS.iter().filter(|command| !command.name.contains('|'))
}

fn subcommands(parent: &RedisCommand) -> impl Iterator<Item = &'static RedisCommand> {
    COMMANDS.iter().filter(|command| is_subcommand(command, parent))
}

fn is_subcommand(command: &RedisCommand, parent: &RedisCommand) -> bool {
    command.name.strip_prefix(parent.name).is_some_and(|rest| rest.starts_with('|'))
}

/// Returns the index of the name that `parts` spell together, ignoring case.
fn position(parts: &[&[u8]]) -> Option<usize> {
    let name = || parts.iter().copied().flatten().map(u8::to_ascii_lowercase);
    COMMANDS.binary_search_by(|command| command.name.bytes().cmp(name())).ok()
}

fn unknown_command(args: &[Bytes]) -> String {
    let mut rest = String::new();
    for arg in &args[1..] {
        if rest.len() >= MAX_SHOWN {
            break;
        }
        let room = MAX_SHOWN - rest.len();
        rest += &format!("'{}' ", shortened(arg, room));
    }
    format!("ERR unknown command '{}', with args beginning with: {rest}", shortened(&args[0], MAX_SHOWN))
}

fn shortened(arg: &[u8], max: usize) -> String {
    shown(&arg[..arg.len().min(max)])
}

/// A command that only reads its keys.
const fn reading(name: CommandName, arity: i32, flags: FlagList, keys: KeySpec, run: KeysFn) -> RedisCommand {
    RedisCommand { name, arity, flags, keys, handler: Handler::Keys { reads: |_| true, writes: false, run } }
}

/// A command that reads its keys and may write them.
const fn changing(name: CommandName, arity: i32, flags: FlagList, keys: KeySpec, run: KeysFn) -> RedisCommand {
    RedisCommand { name, arity, flags, keys, handler: Handler::Keys { reads: |_| true, writes: true, run } }
}

/// A command that writes its keys without reading them.
const fn writing(name: CommandName, arity: i32, flags: FlagList, keys: KeySpec, run: KeysFn) -> RedisCommand {
    RedisCommand { name, arity, flags, keys, handler: Handler::Keys { reads: |_| false, writes: true, run } }
}

/// A command that needs no state but the engine's clock.
const fn plain(name: CommandName, arity: i32, flags: FlagList, run: KeysFn) -> RedisCommand {
    RedisCommand { name, arity, flags, keys: NO_KEYS, handler: Handler::Keys { reads: |_| false, writes: false, run } }
}

/// A command without keys.
const fn other(name: CommandName, arity: i32, flags: FlagList, handler: Handler) -> RedisCommand {
    RedisCommand { name, arity, flags, keys: NO_KEYS, handler }
}

/// A command that the event loop runs by itself.
const fn in_loop(name: CommandName, arity: i32, flags: FlagList, command: LoopCommand) -> RedisCommand {
    other(name, arity, flags, Handler::Loop(command))
}

type CommandName = &'static str;
type FlagList = &'static [&'static str];

const READ: FlagList = &["readonly"];
const READ_FAST: FlagList = &["readonly", "fast"];
const WRITE: FlagList = &["write"];
const WRITE_FAST: FlagList = &["write", "fast"];
const GROW: FlagList = &["write", "denyoom"];
const GROW_FAST: FlagList = &["write", "denyoom", "fast"];
const FAST: FlagList = &["fast"];
const LOADING: FlagList = &["loading", "stale"];
const CONNECTION: FlagList = &["noscript", "loading", "stale", "fast"];
const ADMIN: FlagList = &["admin", "noscript", "loading", "stale"];

pub const NO_KEYS: KeySpec = (0, 0, 0);
const ONE: KeySpec = (1, 1, 1);
const ALL: KeySpec = (1, -1, 1);
/// Each key is followed by a value.
const PAIRS: KeySpec = (1, -1, 2);

/// The most bytes of an unknown command that the error repeats, as in Redis.
const MAX_SHOWN: usize = 128;
