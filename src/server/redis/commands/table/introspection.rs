//! `COMMAND` and its subcommands, which show the command table to clients, and the `HELP` subcommands.

use bytes::Bytes;

use super::{COMMANDS, NO_KEYS, find, resolve, subcommands, top_level};
use crate::server::redis::commands::docs::{self, DOCS};
use crate::server::redis::commands::{Handler, RedisCommand, RespResult, SYNTAX, is, map};
use crate::server::redis::glob;
use crate::server::redis::resp::Resp;
use crate::server::redis::working_set::WorkingSet;

/// `COMMAND` and `COMMAND INFO`.
pub fn info(args: &[Bytes], _: &mut WorkingSet) -> RespResult {
    if args.len() <= 2 {
        return Ok(Resp::Array(top_level().map(description).collect()));
    }
    Ok(Resp::Array(args[2..].iter().map(|name| find(name).map_or(Resp::Nil, description)).collect()))
}

/// `COMMAND LIST`. It lists subcommands only if it has a filter.
pub fn list(args: &[Bytes], _: &mut WorkingSet) -> RespResult {
    let commands: Vec<_> = match &args[2..] {
        [] => top_level().collect(),
        [by, kind, pattern] if is(by, "filterby") && is(kind, "pattern") => {
            let pattern = pattern.to_ascii_lowercase();
            COMMANDS.iter().filter(|command| glob::matches(&pattern, command.name.as_bytes())).collect()
        }
        [by, kind, name] if is(by, "filterby") && is(kind, "aclcat") => {
            COMMANDS.iter().filter(|command| is(name, category(command).trim_start_matches('@'))).collect()
        }
        [by, kind, _] if is(by, "filterby") && is(kind, "module") => Vec::new(),
        _ => return Err(SYNTAX.to_owned()),
    };
    Ok(Resp::Array(commands.iter().map(|command| Resp::bulk(command.name)).collect()))
}

pub fn docs(args: &[Bytes], _: &mut WorkingSet) -> RespResult {
    Ok(match &args[2..] {
        [] => map(top_level().map(documentation)),
        names => map(names.iter().filter_map(|name| find(name)).map(documentation)),
    })
}

pub fn getkeys(args: &[Bytes], _: &mut WorkingSet) -> RespResult {
    let args = &args[2..];
    let command = resolve(args).map_err(|_| "ERR Invalid command specified")?;
    if command.keys == NO_KEYS {
        return Err("ERR The command has no key arguments".to_owned());
    }
    if !command.accepts(args.len()) {
        return Err("ERR Invalid number of arguments specified for command".to_owned());
    }
    Ok(Resp::Array(command.key_indexes(args.len()).map(|index| Resp::Bulk(args[index].clone())).collect()))
}

/// Returns a line for each subcommand of the command in `args[0]`.
pub fn help(args: &[Bytes], _: &mut WorkingSet) -> RespResult {
    let mut lines = Vec::new();
    for subcommand in find(&args[0]).into_iter().flat_map(subcommands) {
        let [name, .., usage, summary] = docs_row(subcommand);
        let name = name.replace('|', " ").to_uppercase();
        let synopsis = format!("{name} {usage}");
        lines.push(Resp::bulk(format!("{}: {summary}", synopsis.trim_end())));
    }
    Ok(Resp::Array(lines))
}

/// Returns a command's entry in the reply to `COMMAND`.
fn description(command: &RedisCommand) -> Resp {
    let (first, last, step) = command.keys;
    Resp::Array(vec![
        Resp::bulk(command.name),
        Resp::Integer(command.arity.into()),
        Resp::Array(command.flags.iter().copied().map(Resp::Simple).collect()),
        Resp::Integer(first as i64),
        Resp::Integer(last.into()),
        Resp::Integer(step as i64),
        Resp::Array(vec![Resp::Simple(category(command))]),
        // No tips and no key specifications.
        Resp::Array(Vec::new()),
        Resp::Array(Vec::new()),
        Resp::Array(subcommands(command).map(description).collect()),
    ])
}

/// Returns a command's ACL category.
fn category(command: &RedisCommand) -> &'static str {
    match command.handler {
        Handler::Keys { .. } if command.keys != NO_KEYS => "@string",
        Handler::Store(_) => "@keyspace",
        Handler::Loop(_) if command.is_on_server() => "@admin",
        _ => "@connection",
    }
}

/// Returns a command's name and its entry in the reply to `COMMAND DOCS`.
fn documentation(command: &RedisCommand) -> (&'static str, Resp) {
    let [name, since, group, complexity, usage, summary] = docs_row(command);
    let texts = [("summary", summary), ("since", since), ("group", group), ("complexity", complexity)];
    let mut fields = texts.map(|(field, text)| (field, Resp::bulk(text))).to_vec();
    if !usage.is_empty() {
        fields.push(("arguments", docs::arguments(usage)));
    }
    if subcommands(command).next().is_some() {
        fields.push(("subcommands", map(subcommands(command).map(documentation))));
    }
    (name, map(fields))
}

fn docs_row(command: &RedisCommand) -> [&'static str; 6] {
    DOCS.iter().copied().find(|[name, ..]| *name == command.name).unwrap_or_default()
}
