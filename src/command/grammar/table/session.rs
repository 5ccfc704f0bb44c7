//! Commands that break nodes, move time, and concern the session itself.

use super::NODE;
use crate::cluster::{ClientsOptions, DoomedAt};
use crate::command::grammar::{Argument, Flag, Group, Kind, Spec};
use crate::command::parse::{Command, FaultCommand};
use crate::types::Time;

pub(super) const KILL: Spec = Spec {
    name: "kill",
    aliases: &[],
    group: Group::Break,
    arguments: &[NODE],
    repeats: 0,
    flags: &[
        Flag { name: "--power-loss", value: None, summary: "its disk also loses what was not synced" },
        Flag {
            name: "--at",
            value: Some(Argument { name: "STAGE", kind: Kind::Stage, optional: false }),
            summary: "not now, but at this stage of the next ring change: fencing, copying, reading, retiring, settled",
        },
    ],
    summary: "Kills a node's process. Its log stays.",
    example: "kill node2",
    build: |given| {
        let at = given.flag_text("--at").and_then(|name| DoomedAt::ALL.into_iter().find(|at| at.name() == name));
        let power_loss = given.has("--power-loss");
        let id = given.text()?;
        Ok(match at {
            Some(at) => Command::Fault(FaultCommand::KillAt { id, at, power_loss }),
            None => Command::Kill { id, power_loss },
        })
    },
};

pub(super) const RESTART: Spec = Spec {
    name: "restart",
    aliases: &[],
    group: Group::Break,
    arguments: &[NODE],
    repeats: 0,
    flags: &[],
    summary: "Starts a killed node again. It recovers from its log.",
    example: "kill node2; restart node2",
    build: |given| Ok(Command::Restart { id: given.text()? }),
};

pub(super) const ADVANCE: Spec = Spec {
    name: "advance",
    aliases: &[],
    group: Group::Time,
    arguments: &[Argument { name: "D", kind: Kind::Duration, optional: false }],
    repeats: 0,
    flags: &[],
    summary: "Lets virtual time pass.",
    example: "advance 5s",
    build: |given| Ok(Command::Advance { duration: given.duration()? }),
};

pub(super) const STEP: Spec = Spec {
    name: "step",
    aliases: &[],
    group: Group::Time,
    arguments: &[Argument { name: "N", kind: Kind::Count, optional: true }],
    repeats: 0,
    flags: &[],
    summary: "Goes on to the next event, or the next N, but at most 10 seconds.",
    example: "kill node2; step 3",
    build: |given| Ok(Command::Step { count: given.optional_count().unwrap_or(1).max(1) }),
};

pub(super) const BACK: Spec = Spec {
    name: "back",
    aliases: &["undo"],
    group: Group::Time,
    arguments: &[Argument { name: "N", kind: Kind::Count, optional: true }],
    repeats: 0,
    flags: &[],
    summary: "Undoes the last command that changed something, or the last N, by replaying the session up to there.",
    example: "removenode node3; back",
    build: |given| {
        let count = given.optional_count().unwrap_or(1).max(1);
        Ok(Command::Back { count: usize::try_from(count).unwrap_or(usize::MAX) })
    },
};

pub(super) const GOTO: Spec = Spec {
    name: "goto",
    aliases: &[],
    group: Group::Time,
    arguments: &[Argument { name: "TIME", kind: Kind::Duration, optional: false }],
    repeats: 0,
    flags: &[],
    summary: "Goes to a moment of virtual time, forward or back.",
    example: "advance 5s; goto 2s",
    build: |given| Ok(Command::GoTo { time: given.duration()? }),
};

pub(super) const CLIENTS: Spec = Spec {
    name: "clients",
    aliases: &[],
    group: Group::Time,
    arguments: &[Argument { name: "N", kind: Kind::Count, optional: false }],
    repeats: 0,
    flags: &[
        Flag {
            name: "--mix",
            value: Some(Argument { name: "R/W", kind: Kind::Mix, optional: false }),
            summary: "reads and writes in percent (50/50)",
        },
        Flag {
            name: "--for",
            value: Some(Argument { name: "D", kind: Kind::Lifetime, optional: false }),
            summary: "how long, in virtual time (1s)",
        },
        super::CONSISTENCY,
    ],
    summary: "Starts N simulated clients that read and write while the next commands run. At their end it shows how long requests took and how many reads were stale. p99 is the time within which 99 of 100 requests were answered. Together they send at most 100,000 requests a virtual second.",
    example: "addnode node4; clients 50 --mix 90/10 --for 2s",
    build: |given| {
        let clients = usize::try_from(given.count()?).unwrap_or(usize::MAX);
        let (reads, duration) = (given.mix().unwrap_or(0.5), given.flag_duration("--for").unwrap_or(Time::SECOND));
        Ok(Command::Clients(ClientsOptions { clients, reads, level: given.request().level, duration }))
    },
};

pub(super) const CLOCK: Spec = Spec {
    name: "clock",
    aliases: &[],
    group: Group::Time,
    arguments: &[],
    repeats: 0,
    flags: &[],
    summary: "Shows virtual time, and a hash of all events: the same commands and seed give the same hash.",
    example: "clock",
    build: |_| Ok(Command::Clock),
};

const LEVEL: Argument = Argument { name: "L", kind: Kind::Level, optional: false };

pub(super) const CONSISTENCY: Spec = Spec {
    name: "consistency",
    aliases: &[],
    group: Group::Time,
    arguments: &[Argument { name: "L", kind: Kind::Level, optional: true }],
    repeats: 0,
    flags: &[
        Flag { name: "--read", value: Some(LEVEL), summary: "for reads only" },
        Flag { name: "--write", value: Some(LEVEL), summary: "for writes and deletes only" },
    ],
    summary: "Shows or sets how many replicas must answer: one, two, three (or 1, 2, 3), quorum, all.",
    example: "consistency --read one --write quorum",
    build: |given| {
        let both = given.optional_level();
        Ok(Command::Consistency {
            read: given.flag_level("--read").or(both),
            write: given.flag_level("--write").or(both),
        })
    },
};

pub(super) const TIMING: Spec = Spec {
    name: "timing",
    aliases: &[],
    group: Group::Time,
    arguments: &[Argument { name: "on|off", kind: Kind::Switch, optional: false }],
    repeats: 0,
    flags: &[],
    summary: "Shows after each command how long it took by the wall clock, or no longer.",
    example: "timing on",
    build: |given| Ok(Command::Timing { on: given.switch()? }),
};

pub(super) const HISTORY: Spec = Spec {
    name: "history",
    aliases: &[],
    group: Group::Time,
    arguments: &[Argument { name: "N", kind: Kind::Count, optional: true }],
    repeats: 0,
    flags: &[],
    summary: "Shows the lines that were typed last, 20 unless you say how many.",
    example: "history 5",
    build: |given| {
        let limit = given.optional_count().unwrap_or(20);
        Ok(Command::History { limit: usize::try_from(limit).unwrap_or(usize::MAX) })
    },
};

pub(super) const BENCHMARK: Spec = Spec {
    name: "benchmark",
    aliases: &[],
    group: Group::Time,
    arguments: &[Argument { name: "OPS", kind: Kind::Count, optional: true }],
    repeats: 0,
    flags: &[],
    summary: "Measures this machine on clusters of its own, with OPS operations each (100000). kvsim benchmark measures more.",
    example: "benchmark 2000",
    build: |given| Ok(Command::Benchmark { ops: given.optional_count().unwrap_or(100_000) }),
};

pub(super) const DEMO: Spec = Spec {
    name: "demo",
    aliases: &[],
    group: Group::Time,
    arguments: &[Argument { name: "N", kind: Kind::Count, optional: true }],
    repeats: 0,
    flags: &[],
    summary: "Shows what kvsim does, or one chapter of it, on clusters of its own.",
    example: "demo 1",
    build: |given| Ok(Command::Demo { chapter: given.optional_count() }),
};

pub(super) const HELP: Spec = Spec {
    name: "help",
    aliases: &["?"],
    group: Group::Time,
    arguments: &[Argument { name: "COMMAND|TOPIC", kind: Kind::Command, optional: true }],
    repeats: 0,
    flags: &[],
    summary: "Lists the commands and topics, or explains one of them.",
    example: "help quorum",
    build: |given| Ok(Command::Help { about: given.about() }),
};

pub(super) const EXIT: Spec = Spec {
    name: "exit",
    aliases: &["quit"],
    group: Group::Time,
    arguments: &[],
    repeats: 0,
    flags: &[],
    summary: "Syncs the logs and leaves. Ctrl-D does the same.",
    example: "exit",
    build: |_| Ok(Command::Exit),
};
