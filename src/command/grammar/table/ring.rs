//! Commands that change the ring, and mend what it holds.

use super::{NODE, SAVE, WEIGHT, option, optional, plain, required, setting, switch};
use crate::command::error::UsageError;
use crate::command::grammar::{ArgKind, HelpGroup, Spec};
use crate::command::parse::Command;

pub(super) const SPECS: &[Spec] = &[
    Spec {
        name: "addnode",
        arguments: &[required("ID", ArgKind::NewNode)],
        flags: &[
            WEIGHT,
            option("--via", required("NODE", ArgKind::Node), "the node that it joins through, which must be up"),
        ],
        summary: "Adds a node and copies to it the keys that it now owns. Reads and writes go on.",
        example: "addnode node4",
        build: |given| {
            let (weight, via) = (given.weight().unwrap_or(1.0), given.flag_text("--via"));
            Ok(Command::AddNode { id: given.text()?, weight, via })
        },
        ..plain(HelpGroup::Ring)
    },
    Spec {
        name: "removenode",
        arguments: &[NODE],
        repeats: 1,
        flags: &[switch("--force", "for dead nodes: copies from the survivors; the rest is lost")],
        summary: "Hands a node's keys to their new owners, then removes the node. With --force, removes dead nodes.",
        example: "removenode node3",
        build: |given| {
            let (ids, force) = (given.texts()?, given.has("--force"));
            if ids.len() > 1 && !force {
                let problem = "is needed to remove several nodes at once, which must all be down";
                return Err(UsageError::BadFlag { spec: given.spec(), flag: "--force", problem });
            }
            Ok(Command::RemoveNode { ids, force })
        },
        ..plain(HelpGroup::Ring)
    },
    Spec {
        name: "plan",
        arguments: &[required("addnode|removenode", ArgKind::RingChange), optional("ID", ArgKind::NewNode)],
        repeats: 1,
        flags: &[
            WEIGHT,
            setting("--nodes", "N", "nodes before the change (12, or the session's)"),
            setting("--vnodes", "LIST", "virtual nodes to compare (16,64,256, and the session's)"),
            setting("--replicas", "N", "copies of each key (3, or the session's)"),
            setting("--data", "SIZE", "all keys and values, each counted once (1TB, or the session's)"),
            setting("--bandwidth", "RATE", "bytes that one node can send or receive (100MB/s)"),
            SAVE,
        ],
        summary: "Shows what adding or removing a node would move. Changes nothing. With --data, --bandwidth or \
                  --nodes it needs no ID, and compares bytes and hours for several numbers of virtual nodes.",
        example: "plan addnode --nodes 12 --data 2TB --bandwidth 100MB/s",
        build: |given| {
            if given.spec().flags.iter().any(|flag| flag.name != WEIGHT.name && given.has(flag.name)) {
                return given.query();
            }
            if given.len() < 2 {
                return Err(UsageError::MissingArgument { spec: given.spec(), name: "ID", commented: false });
            }
            let (change, ids) = (given.text()?, given.texts()?);
            let joins = change == "addnode";
            match given.weight() {
                Some(_) if !joins => {
                    Err(UsageError::BadFlag { spec: given.spec(), flag: "--weight", problem: "goes with addnode" })
                }
                weight if joins => match <[String; 1]>::try_from(ids) {
                    Ok([id]) => Ok(Command::PlanAddNode { id, weight: weight.unwrap_or(1.0) }),
                    Err(ids) => {
                        let typed = ids.into_iter().nth(1).unwrap_or_default();
                        Err(UsageError::ExtraArgument { spec: given.spec(), typed })
                    }
                },
                _ => Ok(Command::PlanRemoveNode { ids }),
            }
        },
        ..plain(HelpGroup::Ring)
    },
    Spec {
        name: "repair",
        summary: "Compares the replicas of all keys and makes them equal. The newest versions win.",
        example: "repair",
        build: |_| Ok(Command::Repair),
        ..plain(HelpGroup::Ring)
    },
];
