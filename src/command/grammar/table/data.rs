//! Commands on keys and values.

use super::{CONSISTENCY, KEY, TTL, VALUE, VIA, optional, plain, required, switch};
use crate::command::error::UsageError;
use crate::command::grammar::{ArgKind, HelpGroup, Spec};
use crate::command::parse::Command;

pub(super) const SPECS: &[Spec] = &[
    Spec {
        name: "put",
        aliases: &["set"],
        arguments: &[KEY, VALUE],
        flags: &[TTL, CONSISTENCY, VIA],
        summary: "Writes a value to the key's replicas. Waits until as many as the level asks for have it.",
        example: "put apple 1",
        build: |given| Ok(Command::Put { key: given.bytes()?, value: given.bytes()?, options: given.request() }),
        ..plain(HelpGroup::Data)
    },
    Spec {
        name: "get",
        arguments: &[KEY],
        flags: &[switch("-q", "prints only the value"), CONSISTENCY, VIA],
        summary: "Reads a key from as many replicas as the level asks for. The newest version wins. (nil) if there is none.",
        example: "get apple",
        build: |given| Ok(Command::Get { key: given.bytes()?, quiet: given.has("-q"), options: given.request() }),
        ..plain(HelpGroup::Data)
    },
    Spec {
        name: "del",
        aliases: &["remove"],
        arguments: &[KEY],
        flags: &[CONSISTENCY, VIA],
        summary: "Deletes a key, by writing a tombstone to its replicas.",
        example: "del apple",
        build: |given| Ok(Command::Delete { key: given.bytes()?, options: given.request() }),
        ..plain(HelpGroup::Data)
    },
    Spec {
        name: "exists",
        arguments: &[KEY],
        flags: &[CONSISTENCY, VIA],
        summary: "Says whether a key has a value.",
        example: "exists apple",
        build: |given| Ok(Command::Exists { key: given.bytes()?, options: given.request() }),
        ..plain(HelpGroup::Data)
    },
    Spec {
        name: "mput",
        arguments: &[KEY, VALUE],
        repeats: 2,
        flags: &[TTL, CONSISTENCY, VIA],
        summary: "Writes several keys, one after the other. Each succeeds or fails by itself.",
        example: "mput apple 1 banana 2 cherry 3",
        build: |given| {
            let mut pairs = Vec::with_capacity(given.len() / 2);
            while given.len() > 0 {
                pairs.push((given.bytes()?, given.bytes()?));
            }
            Ok(Command::PutMany { pairs, options: given.request() })
        },
        ..plain(HelpGroup::Data)
    },
    Spec {
        name: "mget",
        arguments: &[KEY],
        repeats: 1,
        flags: &[CONSISTENCY, VIA],
        summary: "Reads several keys, one after the other. Each succeeds or fails by itself.",
        example: "mget apple banana cherry",
        build: |given| {
            let mut keys = Vec::with_capacity(given.len());
            while given.len() > 0 {
                keys.push(given.bytes()?);
            }
            Ok(Command::GetMany { keys, options: given.request() })
        },
        ..plain(HelpGroup::Data)
    },
    Spec {
        name: "load",
        arguments: &[required("FILE", ArgKind::Path)],
        flags: &[CONSISTENCY, VIA],
        summary: "Puts every line of a file: key, tab, value. Stops at the first line that cannot be put.",
        example: "put apple 1; dump apples.tsv; load apples.tsv",
        build: |given| Ok(Command::Load { path: given.text()?.into(), options: given.request() }),
        ..plain(HelpGroup::Data)
    },
    Spec {
        name: "dump",
        arguments: &[required("FILE", ArgKind::Path)],
        flags: &[CONSISTENCY, VIA],
        summary: "Writes every key and its value to a new file, in the form that load reads.",
        example: "dump fruits.tsv",
        build: |given| Ok(Command::Dump { path: given.text()?.into(), options: given.request() }),
        ..plain(HelpGroup::Data)
    },
    Spec {
        name: "keys",
        arguments: &[optional("NODE", ArgKind::Node)],
        summary: "Lists all keys, or those that one node holds.",
        example: "keys node1",
        build: |given| Ok(Command::Keys { node: given.optional_text() }),
        ..plain(HelpGroup::Data)
    },
    Spec {
        name: "count",
        summary: "Counts the keys.",
        example: "count",
        build: |_| Ok(Command::Count),
        ..plain(HelpGroup::Data)
    },
    Spec {
        name: "clear",
        flags: &[
            switch("--data", "deletes every key; asks first on a terminal"),
            switch("--yes", "does not ask; needed in scripts"),
        ],
        summary: "Clears the screen. With --data, deletes every key.",
        example: "clear",
        build: |given| match (given.has("--data"), given.has("--yes")) {
            (true, confirmed) => Ok(Command::ClearData { confirmed }),
            (false, false) => Ok(Command::ClearScreen),
            (false, true) => {
                Err(UsageError::BadFlag { spec: given.spec(), flag: "--yes", problem: "goes with --data" })
            }
        },
        ..plain(HelpGroup::Data)
    },
];
