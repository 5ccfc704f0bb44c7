//! The documentation that `COMMAND DOCS` returns. redis-cli makes its hints from it.
//!
//! A command's arguments are given as a usage line. `WORDS` are typed literally and `names` are placeholders; `A b` is one
//! argument behind a keyword. `[..]` is optional, `(..)` groups, `a | b` is a choice, and `...` repeats.

use std::iter::Peekable;
use std::str::SplitWhitespace;

use super::map;
use crate::server::redis::resp::Resp;

/// One row for each command, in the order of the command table. The columns are: name, the Redis version that introduced it
/// (0.1.0 for kvsim's own), group, complexity, usage line, summary.
pub static DOCS: &[[&str; 6]] = &[
    ["append", "2.0.0", VALUE, "O(length of the value)", "key value", "Append bytes to the value of a key"],
    ["auth", "1.0.0", CLIENT, ONE, "[username] password", "Authenticate the connection; kvsim has no passwords"],
    ["client", "2.4.0", CLIENT, "Depends on subcommand", "", "Manage client connections"],
    ["client|getname", "2.6.9", CLIENT, ONE, "", "Get the name of this connection"],
    ["client|help", "5.0.0", CLIENT, ONE, "", "Show help for the subcommands"],
    ["client|id", "5.0.0", CLIENT, ONE, "", "Get the ID of this connection"],
    ["client|info", "6.2.0", CLIENT, ONE, "", "Get information about this connection"],
    ["client|kill", "2.4.0", CLIENT, CONNECTIONS, KILL, "Close connections"],
    ["client|list", "2.4.0", CLIENT, CONNECTIONS, "[TYPE type] [ID client-id...]", "List connections, one per line"],
    ["client|no-evict", "7.0.0", CLIENT, ONE, "(ON | OFF)", "Accepted, but has no effect"],
    ["client|reply", "3.2.0", CLIENT, ONE, "(ON | OFF | SKIP)", "Turn replies on or off, or skip the next one"],
    ["client|setname", "2.6.9", CLIENT, ONE, "name", "Set the name of this connection"],
    ["cluster", "3.0.0", "cluster", ONE, "subcommand...", "Not supported: kvsim is not a Redis Cluster"],
    ["command", "2.8.13", SERVER, COMMANDS, "", "Get details of all commands"],
    ["command|count", "2.8.13", SERVER, ONE, "", "Count the commands"],
    ["command|docs", "7.0.0", SERVER, COMMANDS, "[name...]", "Get the documentation of commands"],
    ["command|getkeys", "2.8.13", SERVER, EACH, "command [word...]", "Extract the keys from a command"],
    ["command|help", "5.0.0", SERVER, ONE, "", "Show help for the subcommands"],
    ["command|info", "2.8.13", SERVER, COMMANDS, "[name...]", "Get details of the given commands"],
    ["command|list", "7.0.0", SERVER, COMMANDS, FILTER, "List command names"],
    ["config", "2.0.0", SERVER, "Depends on subcommand", "", "Manage the server's settings"],
    ["config|get", "2.0.0", SERVER, "O(n), the number of settings", "pattern...", "Get matching settings"],
    ["config|help", "5.0.0", SERVER, ONE, "", "Show help for the subcommands"],
    ["config|resetstat", "2.0.0", SERVER, ONE, "", "Reset the server's statistics"],
    ["config|rewrite", "2.8.0", SERVER, ONE, "", "Not supported: there is no config file"],
    ["config|set", "2.0.0", SERVER, ONE, "(setting value)...", "Not supported: settings are fixed at startup"],
    ["dbsize", "1.0.0", SERVER, ALL, "", "Count the keys in the selected database"],
    ["decr", "1.0.0", VALUE, ONE, "key", "Decrement an integer by 1"],
    ["decrby", "1.0.0", VALUE, ONE, "key decrement", "Decrement an integer by the given amount"],
    ["del", "1.0.0", KEY, EACH, "key...", "Delete keys"],
    ["discard", "2.0.0", MULTI, "O(n), the number of commands queued", "", "Discard a transaction"],
    ["echo", "1.0.0", CLIENT, ONE, "message", "Return the given message"],
    ["exec", "1.2.0", MULTI, "Depends on the queued commands", "", "Execute a transaction in isolation"],
    ["exists", "1.0.0", KEY, EACH, "key...", "Count how many of the given keys exist"],
    ["expire", "1.0.0", KEY, ONE, "key seconds [NX | XX | GT | LT]", "Set a key's TTL in seconds"],
    ["expireat", "1.2.0", KEY, ONE, "key unix-time-seconds [NX | XX | GT | LT]", "Set a key's expiry as a Unix time"],
    ["expiretime", "7.0.0", KEY, ONE, "key", "Get a key's expiry as a Unix time"],
    ["flushall", "1.0.0", SERVER, ALL, "[ASYNC | SYNC]", "Delete all keys of all databases"],
    ["flushdb", "1.0.0", SERVER, ALL, "[ASYNC | SYNC]", "Delete all keys of the selected database"],
    ["get", "1.0.0", VALUE, ONE, "key", "Get the value of a key"],
    ["getdel", "6.2.0", VALUE, ONE, "key", "Get the value of a key and delete the key"],
    ["getex", "6.2.0", VALUE, ONE, GETEX, "Get the value of a key and set its expiry"],
    ["getset", "1.0.0", VALUE, ONE, "key value", "Set a key and return its previous value"],
    ["hello", "6.0.0", CLIENT, ONE, HELLO, "Choose the protocol version and get server details"],
    ["incr", "1.0.0", VALUE, ONE, "key", "Increment an integer by 1"],
    ["incrby", "1.0.0", VALUE, ONE, "key increment", "Increment an integer by the given amount"],
    ["info", "1.0.0", SERVER, "O(n), the number of nodes", "[section...]", "Get server and cluster statistics"],
    ["keys", "1.0.0", KEY, ALL, "pattern", "List the keys that match a pattern"],
    ["kvsim", "0.1.0", SERVER, "Depends on the command", "command [word...]", "Run a prompt command, like kill node2"],
    ["mget", "1.0.0", VALUE, EACH, "key...", "Get the values of several keys"],
    ["mset", "1.0.1", VALUE, EACH, "(key value)...", "Set several keys"],
    ["msetnx", "1.0.1", VALUE, EACH, "(key value)...", "Set several keys if none of them exists"],
    ["multi", "1.2.0", MULTI, ONE, "", "Start a transaction"],
    ["persist", "2.2.0", KEY, ONE, "key", "Remove a key's expiry"],
    ["pexpire", "2.6.0", KEY, ONE, PEXPIRE, "Set a key's TTL in milliseconds"],
    ["pexpireat", "2.6.0", KEY, ONE, PEXPIREAT, "Set a key's expiry as a Unix time in milliseconds"],
    ["pexpiretime", "7.0.0", KEY, ONE, "key", "Get a key's expiry as a Unix time in milliseconds"],
    ["ping", "1.0.0", CLIENT, ONE, "[message]", "Check that the server is alive"],
    ["psetex", "2.6.0", VALUE, ONE, "key milliseconds value", "Set a key with a TTL in milliseconds"],
    ["pttl", "2.6.0", KEY, ONE, "key", "Get a key's TTL in milliseconds"],
    ["quit", "1.0.0", CLIENT, ONE, "", "Close the connection"],
    ["randomkey", "1.0.0", KEY, ONE, "", "Get a random key"],
    ["reset", "6.2.0", CLIENT, ONE, "", "Reset the connection"],
    ["scan", "2.8.0", KEY, "O(n), COUNT", SCAN, "Iterate over the keys with a cursor"],
    ["select", "1.0.0", CLIENT, ONE, "index", "Select the database, 0 to 15"],
    ["set", "1.0.0", VALUE, ONE, SET, "Set a key"],
    ["setex", "2.0.0", VALUE, ONE, "key seconds value", "Set a key with a TTL in seconds"],
    ["setnx", "1.0.0", VALUE, ONE, "key value", "Set a key if it does not exist"],
    ["strlen", "2.2.0", VALUE, ONE, "key", "Get the length of a value in bytes"],
    ["time", "2.6.0", SERVER, ONE, "", "Get the server time in seconds and microseconds"],
    ["ttl", "1.0.0", KEY, ONE, "key", "Get a key's TTL in seconds"],
    ["type", "1.0.0", KEY, ONE, "key", "Get the type of a key's value"],
    ["unlink", "4.0.0", KEY, EACH, "key...", "Delete keys"],
    ["unwatch", "2.2.0", MULTI, ONE, "", "Stop watching all keys"],
    ["watch", "2.2.0", MULTI, EACH, "key...", "Abort the next EXEC if any of the keys changes"],
];

const CLIENT: &str = "connection";
const KEY: &str = "generic";
const VALUE: &str = "string";
const SERVER: &str = "server";
const MULTI: &str = "transactions";
const ONE: &str = "O(1)";
const EACH: &str = "O(n), the number of keys named";
const ALL: &str = "O(n), the number of all keys";
const CONNECTIONS: &str = "O(n), the number of connections";
const COMMANDS: &str = "O(n), the number of commands";

const PEXPIRE: &str = "key milliseconds [NX | XX | GT | LT]";
const PEXPIREAT: &str = "key unix-time-milliseconds [NX | XX | GT | LT]";
const SET: &str = "key value [NX | XX] [GET] [EX seconds | PX milliseconds | EXAT unix-time-seconds | \
                   PXAT unix-time-milliseconds | KEEPTTL]";
const GETEX: &str =
    "key [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST]";
const KILL: &str =
    "(address | [ID client-id] [TYPE type] [USER user] [ADDR address] [LADDR address] [SKIPME yes-or-no])";
const FILTER: &str = "[FILTERBY (MODULE module-name | ACLCAT category | PATTERN pattern)]";
const HELLO: &str = "[version [AUTH username password] [SETNAME name]]";
const SCAN: &str = "cursor [MATCH pattern] [COUNT count] [TYPE type]";

/// Returns the arguments of a usage line as `COMMAND DOCS` shows them.
pub fn arguments(usage: &str) -> Resp {
    let line = spaced(usage);
    let arguments = parse_sequence(&mut line.split_whitespace().peekable());
    describe_all(&arguments)
}

/// One argument, or a group of them.
#[derive(Debug, Default)]
struct ArgumentDoc<'a> {
    name: &'a str,
    kind: &'static str,
    /// The keyword in front of it.
    token: Option<&'a str>,
    is_optional: bool,
    is_multiple: bool,
    children: Vec<ArgumentDoc<'a>>,
}

fn describe_all(arguments: &[ArgumentDoc<'_>]) -> Resp {
    Resp::Array(arguments.iter().map(describe_argument).collect())
}

fn describe_argument(argument: &ArgumentDoc<'_>) -> Resp {
    let text = |text: &str| Resp::bulk(text.to_owned());
    let is_group = !argument.children.is_empty();

    let mut flags = Vec::new();
    if argument.is_optional {
        flags.push(Resp::Simple("optional"));
    }
    if argument.is_multiple {
        flags.push(Resp::Simple("multiple"));
    }

    let mut fields = vec![("name", text(argument.name)), ("type", text(argument.kind))];
    if !is_group && argument.kind != PURE_TOKEN {
        fields.push(("display_text", text(argument.name)));
    }
    if let Some(token) = argument.token {
        fields.push(("token", text(token)));
    }
    if !flags.is_empty() {
        fields.push(("flags", Resp::Array(flags)));
    }
    if is_group {
        fields.push(("arguments", describe_all(&argument.children)));
    }
    map(fields)
}

/// Puts spaces around the punctuation of a usage line, so that it splits into tokens at whitespace.
fn spaced(usage: &str) -> String {
    let mut line = usage.to_owned();
    for sign in ["[", "]", "(", ")", "..."] {
        line = line.replace(sign, &format!(" {sign} "));
    }
    line
}

/// Parses arguments up to a bar, a closing bracket or the end.
fn parse_sequence<'a>(tokens: &mut Peekable<SplitWhitespace<'a>>) -> Vec<ArgumentDoc<'a>> {
    let is_name = |word: &&str| word.starts_with(char::is_lowercase);
    let mut arguments = Vec::new();
    while let Some(first) = tokens.next_if(|token| !matches!(*token, "]" | ")" | "|")) {
        let argument = if first == "[" || first == "(" {
            let mut choices = vec![group("together", "block", parse_sequence(tokens))];
            // The token that ends this loop is the closing bracket.
            while tokens.next() == Some("|") {
                choices.push(group("together", "block", parse_sequence(tokens)));
            }
            ArgumentDoc { is_optional: first == "[", ..group("option", "oneof", choices) }
        } else if is_name(&first) {
            ArgumentDoc { name: first, kind: kind_of(first), ..ArgumentDoc::default() }
        } else {
            // A keyword without a placeholder behind it is its own name.
            let name = tokens.next_if(is_name).unwrap_or(first);
            ArgumentDoc { name, kind: kind_of(name), token: Some(first), ..ArgumentDoc::default() }
        };
        arguments.push(ArgumentDoc { is_multiple: tokens.next_if_eq(&"...").is_some(), ..argument });
    }
    arguments
}

/// Groups arguments. A single one stays as it is.
fn group<'a>(name: &'a str, kind: &'static str, mut children: Vec<ArgumentDoc<'a>>) -> ArgumentDoc<'a> {
    if children.len() == 1 { children.remove(0) } else { ArgumentDoc { name, kind, children, ..Default::default() } }
}

fn kind_of(name: &str) -> &'static str {
    if name.starts_with(char::is_uppercase) {
        return PURE_TOKEN;
    }
    match name {
        "key" => "key",
        "pattern" => "pattern",
        "seconds" | "milliseconds" | "increment" | "decrement" | "cursor" | "count" | "index" | "client-id"
        | "version" => "integer",
        "unix-time-seconds" | "unix-time-milliseconds" => "unix-time",
        _ => "string",
    }
}

/// The kind of a keyword that has no argument behind it.
const PURE_TOKEN: &str = "pure-token";

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &'static str) -> String {
        fn describe(argument: &ArgumentDoc<'_>) -> String {
            let inner: Vec<_> = argument.children.iter().map(describe).collect();
            let token = argument.token.map(|token| format!("{token}=")).unwrap_or_default();
            let flags = ["", "?", "*", "?*"][usize::from(argument.is_optional) + 2 * usize::from(argument.is_multiple)];
            let name = if inner.is_empty() { argument.name.to_owned() } else { format!("({})", inner.join(" ")) };
            format!("{}:{token}{name}{flags}", argument.kind)
        }
        parse_sequence(&mut spaced(line).split_whitespace().peekable())
            .iter()
            .map(describe)
            .collect::<Vec<_>>()
            .join(" ")
    }

    #[test]
    fn usage_lines_are_parsed() {
        assert_eq!(parsed("key..."), "key:key*");
        assert_eq!(parsed("(key value)..."), "block:(key:key string:value)*");
        assert_eq!(
            parsed("key [NX | XX] [EX seconds | KEEPTTL] [GET]"),
            "key:key oneof:(pure-token:NX=NX pure-token:XX=XX)? \
             oneof:(integer:EX=seconds pure-token:KEEPTTL=KEEPTTL)? pure-token:GET=GET?"
        );
        assert_eq!(
            parsed("[version [AUTH user password]]"),
            "block:(integer:version block:(string:AUTH=user string:password)?)?"
        );
    }
}
