//! Commands that look and change nothing, but for `explain`, which runs what it tells of.

use super::{AS, CONSISTENCY, KEY, NODE, TTL, VIA, option, optional, plain, required, switch};
use crate::command::error::UsageError;
use crate::command::escape;
use crate::command::grammar::{ArgKind, HelpGroup, Spec};
use crate::command::parse::Command;

/// Those of the control plane, of changes of the ring, of processes and faults, of operations, of messages, of disks.
const EVENT_KINDS_NAMED: &str = "only of this kind: meet, suspect, refuted, dead, return, raise, left, removed, elect, \
                                 depose; stage, change, add, remove, stop; open, kill, restart, fault, heal; \
                                 start, answer, replan, hint; send, deliver, local, drop, cut, duplicate; \
                                 commit, upkeep";

pub(super) const SPECS: &[Spec] = &[
    Spec {
        name: "explain",
        arguments: &[required("put|get", ArgKind::Operation), KEY, optional("VALUE", ArgKind::Value)],
        flags: &[TTL, CONSISTENCY, VIA],
        summary: "Runs a put or a get and shows every message: when it was sent, when it arrived, which version won.",
        example: "explain put apple 1",
        build: |given| {
            let (operation, key, value) = (given.text()?, given.bytes()?, given.optional_bytes());
            let (spec, options) = (given.spec(), given.request());
            match (operation == "put", value) {
                (true, Some(value)) => Ok(Command::ExplainPut { key, value, options }),
                (true, None) => Err(UsageError::MissingArgument { spec, name: "VALUE", commented: false }),
                (false, Some(value)) => Err(UsageError::ExtraArgument { spec, typed: escape::abbreviated(&value) }),
                (false, None) if options.ttl.is_some() => {
                    Err(UsageError::BadFlag { spec, flag: "--ttl", problem: "goes with put" })
                }
                (false, None) => Ok(Command::ExplainGet { key, options }),
            }
        },
        ..plain(HelpGroup::Look)
    },
    Spec {
        name: "where",
        arguments: &[KEY],
        summary: "Shows the nodes that hold a key, and its place on the ring.",
        example: "where apple",
        build: |given| Ok(Command::Where { key: given.bytes()? }),
        ..plain(HelpGroup::Look)
    },
    Spec {
        name: "nodes",
        summary: "Lists the nodes and their state.",
        example: "nodes",
        build: |_| Ok(Command::Nodes),
        ..plain(HelpGroup::Look)
    },
    Spec {
        name: "show",
        summary: "Draws a bar for each node: the keys it holds, and those whose primary it is.",
        example: "show",
        build: |_| Ok(Command::Show),
        ..plain(HelpGroup::Look)
    },
    Spec {
        name: "stats",
        summary: "Shows each node's keys, cache and log, and how many operations succeeded.",
        example: "stats",
        build: |_| Ok(Command::Stats),
        ..plain(HelpGroup::Look)
    },
    Spec {
        name: "status",
        flags: &[AS],
        summary: "Shows the nodes as Cassandra's nodetool does: up or down, log size, tokens, share of the ring.",
        example: "status",
        build: |given| Ok(Command::Status { seen_by: given.flag_text("--as") }),
        ..plain(HelpGroup::Look)
    },
    Spec {
        name: "members",
        flags: &[AS],
        summary: "Shows which nodes are believed to be up, suspect or down. Phi says how likely it is that a node has failed; at 8 it is suspected.",
        example: "kill node2; advance 2500ms; members; members --as node3",
        build: |given| Ok(Command::Members { seen_by: given.flag_text("--as") }),
        ..plain(HelpGroup::Look)
    },
    Spec {
        name: "leader",
        summary: "Shows the leader, its term and the voters, or why there is no leader.",
        example: "advance 1s; leader",
        build: |_| Ok(Command::Leader),
        ..plain(HelpGroup::Look)
    },
    Spec {
        name: "ring",
        flags: &[switch("--tokens", "lists every token with its replicas")],
        summary: "Draws the ring and the part that each node owns.",
        example: "ring",
        build: |given| Ok(Command::Ring { tokens: given.has("--tokens") }),
        ..plain(HelpGroup::Look)
    },
    Spec {
        name: "metrics",
        summary: "Shows how long operations took, and what became of messages, hints and repairs.",
        example: "metrics",
        build: |_| Ok(Command::Metrics),
        ..plain(HelpGroup::Look)
    },
    Spec {
        name: "events",
        arguments: &[optional("N", ArgKind::Count)],
        flags: &[
            option("--node", NODE, "only of this node"),
            option("--kind", required("K", ArgKind::EventKind), EVENT_KINDS_NAMED),
        ],
        summary: "Shows the latest events, 20 unless you say how many.",
        example: "advance 1s; events --kind elect",
        build: |given| {
            let limit = given.optional_count().unwrap_or(20);
            Ok(Command::Events {
                limit: usize::try_from(limit).unwrap_or(usize::MAX),
                node: given.flag_text("--node"),
                kind: given.flag_text("--kind"),
            })
        },
        ..plain(HelpGroup::Look)
    },
    Spec {
        name: "check",
        flags: &[switch("--all", "lists every invariant, with how many things were checked")],
        summary: "Checks what is visible now: ring, logs, caches, replicas, and every acknowledged write.",
        example: "check",
        build: |given| Ok(Command::Check { lists: given.has("--all") }),
        ..plain(HelpGroup::Look)
    },
];
