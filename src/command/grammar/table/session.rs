//! Commands that move time or concern the session itself.

use super::{CONSISTENCY, option, optional, plain, required};
use crate::cluster::ClientsOptions;
use crate::command::grammar::{ArgKind, Argument, HelpGroup, Spec};
use crate::command::parse::Command;
use crate::types::Time;

const LEVEL: Argument = required("L", ArgKind::Level);

pub(super) const SPECS: &[Spec] = &[
    Spec {
        name: "advance",
        arguments: &[required("D", ArgKind::Duration)],
        summary: "Lets virtual time pass.",
        example: "advance 5s",
        build: |given| Ok(Command::Advance { duration: given.duration()? }),
        ..plain(HelpGroup::Time)
    },
    Spec {
        name: "step",
        arguments: &[optional("N", ArgKind::Count)],
        summary: "Goes on to the next event, or the next N, but at most 10 seconds.",
        example: "kill node2; step 3",
        build: |given| Ok(Command::Step { count: given.optional_count().unwrap_or(1).max(1) }),
        ..plain(HelpGroup::Time)
    },
    Spec {
        name: "back",
        aliases: &["undo"],
        arguments: &[optional("N", ArgKind::Count)],
        summary: "Undoes the last command that changed something, or the last N, by replaying the session up to there.",
        example: "removenode node3; back",
        build: |given| {
            let count = given.optional_count().unwrap_or(1).max(1);
            Ok(Command::Back { count: usize::try_from(count).unwrap_or(usize::MAX) })
        },
        ..plain(HelpGroup::Time)
    },
    Spec {
        name: "goto",
        arguments: &[required("TIME", ArgKind::Duration)],
        summary: "Goes to a moment of virtual time, forward or back.",
        example: "advance 5s; goto 2s",
        build: |given| Ok(Command::GoTo { time: given.duration()? }),
        ..plain(HelpGroup::Time)
    },
    Spec {
        name: "clients",
        arguments: &[required("N", ArgKind::Count)],
        flags: &[
            option("--mix", required("R/W", ArgKind::Mix), "reads and writes in percent (50/50)"),
            option("--for", required("D", ArgKind::Lifetime), "how long, in virtual time (1s)"),
            CONSISTENCY,
        ],
        summary: "Starts N simulated clients that read and write while the next commands run. At their end it shows how long requests took and how many reads were stale. p99 is the time within which 99 of 100 requests were answered. Together they send at most 100,000 requests a virtual second.",
        example: "addnode node4; clients 50 --mix 90/10 --for 2s",
        build: |given| {
            let clients = usize::try_from(given.count()?).unwrap_or(usize::MAX);
            let (reads, duration) = (given.mix().unwrap_or(0.5), given.flag_duration("--for").unwrap_or(Time::SECOND));
            Ok(Command::Clients(ClientsOptions { clients, reads, level: given.request().level, duration }))
        },
        ..plain(HelpGroup::Time)
    },
    Spec {
        name: "clock",
        summary: "Shows virtual time, and a hash of all events: the same commands and seed give the same hash.",
        example: "clock",
        build: |_| Ok(Command::Clock),
        ..plain(HelpGroup::Time)
    },
    Spec {
        name: "consistency",
        arguments: &[optional("L", ArgKind::Level)],
        flags: &[option("--read", LEVEL, "for reads only"), option("--write", LEVEL, "for writes and deletes only")],
        summary: "Shows or sets how many replicas must answer: one, two, three (or 1, 2, 3), quorum, all.",
        example: "consistency --read one --write quorum",
        build: |given| {
            let both = given.optional_level();
            Ok(Command::Consistency {
                read: given.flag_level("--read").or(both),
                write: given.flag_level("--write").or(both),
            })
        },
        ..plain(HelpGroup::Time)
    },
    Spec {
        name: "timing",
        arguments: &[required("on|off", ArgKind::Switch)],
        summary: "Shows after each command how long it took by the wall clock, or no longer.",
        example: "timing on",
        build: |given| Ok(Command::Timing { on: given.text()? == "on" }),
        ..plain(HelpGroup::Time)
    },
    Spec {
        name: "history",
        arguments: &[optional("N", ArgKind::Count)],
        summary: "Shows the lines that were typed last, 20 unless you say how many.",
        example: "history 5",
        build: |given| {
            let limit = given.optional_count().unwrap_or(20);
            Ok(Command::History { limit: usize::try_from(limit).unwrap_or(usize::MAX) })
        },
        ..plain(HelpGroup::Time)
    },
    Spec {
        name: "benchmark",
        arguments: &[optional("OPS", ArgKind::Count)],
        summary: "Measures this machine on clusters of its own, with OPS operations each (100000). kvsim benchmark measures more.",
        example: "benchmark 2000",
        build: |given| Ok(Command::Benchmark { ops: given.optional_count().unwrap_or(100_000) }),
        ..plain(HelpGroup::Time)
    },
    Spec {
        name: "demo",
        arguments: &[optional("N", ArgKind::Count)],
        summary: "Shows what kvsim does, or one chapter of it, on clusters of its own.",
        example: "demo 1",
        build: |given| Ok(Command::Demo { chapter: given.optional_count() }),
        ..plain(HelpGroup::Time)
    },
    Spec {
        name: "lesson",
        arguments: &[optional("N|FILE", ArgKind::Lesson)],
        summary: "Lists the lessons, or plays one on a cluster of its own. In a lesson you can also type hint, again, solution, next and leave.",
        example: "lesson 4",
        build: |given| Ok(Command::Lesson { name: given.optional_text() }),
        ..plain(HelpGroup::Time)
    },
    Spec {
        name: "save",
        arguments: &[required("FILE", ArgKind::Path)],
        flags: &[super::switch("--yes", "overwrites the file without asking")],
        summary: "Saves the session. The ending decides how: .html is a page that plays it, .kvsim the commands, .jsonl the events, .svg a picture of the last explain, where, ring or plot.",
        example: "put apple red; save apple.html",
        build: |given| Ok(Command::Save { path: given.text()?.into(), confirmed: given.has("--yes") }),
        ..plain(HelpGroup::Time)
    },
    Spec {
        name: "source",
        arguments: &[required("FILE", ArgKind::Path)],
        summary: "Runs the commands of a script on this cluster.",
        example: "put apple red; save apple.kvsim; source apple.kvsim",
        build: |given| Ok(Command::Source { path: given.text()?.into() }),
        ..plain(HelpGroup::Time)
    },
    Spec {
        name: "help",
        aliases: &["?"],
        arguments: &[optional("COMMAND|TOPIC", ArgKind::Command)],
        summary: "Lists the commands and topics, or explains one of them.",
        example: "help quorum",
        build: |given| Ok(Command::Help { about: given.about() }),
        ..plain(HelpGroup::Time)
    },
    Spec {
        name: "exit",
        aliases: &["quit"],
        summary: "Syncs the logs and leaves. Ctrl-D does the same.",
        example: "exit",
        build: |_| Ok(Command::Exit),
        ..plain(HelpGroup::Time)
    },
];
