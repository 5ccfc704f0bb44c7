//! Commands that break the network, clocks, disks and processes, and the one that ends it all.

use super::{NODE, option, optional, plain, required, switch};
use crate::cluster::{DiskFault, HealScope, KillStage};
use crate::command::error::UsageError;
use crate::command::grammar::{ArgKind, HelpGroup, Spec};
use crate::command::parse::{Command, FaultCommand};
use crate::command::{escape, units};

pub(super) const SPECS: &[Spec] = &[
    Spec {
        name: "kill",
        arguments: &[NODE],
        flags: &[
            switch("--power-loss", "its disk also loses what was not synced"),
            option(
                "--at",
                required("STAGE", ArgKind::Stage),
                "not now, but at this stage of the next ring change: fencing, copying, reading, retiring, settled",
            ),
        ],
        summary: "Kills a node's process. Its log stays.",
        example: "kill node2",
        build: |given| {
            let at = given.flag_text("--at").and_then(|name| KillStage::ALL.into_iter().find(|at| at.name() == name));
            let power_loss = given.has("--power-loss");
            let id = given.text()?;
            Ok(match at {
                Some(at) => Command::Fault(FaultCommand::KillAt { id, at, power_loss }),
                None => Command::Kill { id, power_loss },
            })
        },
        ..plain(HelpGroup::Break)
    },
    Spec {
        name: "restart",
        arguments: &[NODE],
        summary: "Starts a killed node again. It recovers from its log.",
        example: "kill node2; restart node2",
        build: |given| Ok(Command::Restart { id: given.text()? }),
        ..plain(HelpGroup::Break)
    },
    Spec {
        name: "pause",
        arguments: &[NODE],
        summary: "Stops a node's process without killing it. Up to 10000 messages wait for it.",
        example: "pause node2",
        build: |given| Ok(Command::Fault(FaultCommand::Pause { id: given.text()? })),
        ..plain(HelpGroup::Break)
    },
    Spec {
        name: "resume",
        arguments: &[NODE],
        summary: "Lets a paused node go on. It first handles the messages that have waited.",
        example: "pause node2; resume node2",
        build: |given| Ok(Command::Fault(FaultCommand::Resume { id: given.text()? })),
        ..plain(HelpGroup::Break)
    },
    Spec {
        name: "partition",
        arguments: &[required("A,B | C", ArgKind::Sides)],
        repeats: 1,
        summary: "Loses all messages between the sides; with A -> B only those from A to B. Nodes that are not named talk to both sides. Partitions add up.",
        example: "partition node1,node2 | node3",
        build: |given| {
            let typed = given.texts()?.join(" ");
            let Some((sides, is_one_way)) = units::sides(&escape::escaped(typed.as_bytes())) else {
                let typed = escape::abbreviated(typed.as_bytes());
                return Err(UsageError::BadArgument { spec: given.spec(), typed, expected: ArgKind::Sides.name() });
            };
            Ok(Command::Fault(FaultCommand::Partition { sides, is_one_way }))
        },
        ..plain(HelpGroup::Break)
    },
    Spec {
        name: "heal",
        arguments: &[optional("network|disk|clock|all", ArgKind::Scope)],
        summary: "Ends faults and lists them: all, or only those of the network, of disks or of clocks.",
        example: "heal network",
        build: |given| {
            let scope = match given.optional_text().as_deref() {
                Some("network") => HealScope::Network,
                Some("disk") => HealScope::Disk,
                Some("clock") => HealScope::Clock,
                _ => HealScope::All,
            };
            Ok(Command::Fault(FaultCommand::Heal { scope }))
        },
        ..plain(HelpGroup::Break)
    },
    Spec {
        name: "drop",
        arguments: &[required("P%", ArgKind::Percent)],
        summary: "Loses this share of the messages between nodes. 0% ends it.",
        example: "drop 5%",
        build: |given| Ok(Command::Fault(FaultCommand::Drop { percent: given.number()? })),
        ..plain(HelpGroup::Break)
    },
    Spec {
        name: "duplicate",
        arguments: &[required("P%", ArgKind::Percent)],
        summary: "Delivers this share of the messages twice. 0% ends it.",
        example: "duplicate 1%",
        build: |given| Ok(Command::Fault(FaultCommand::Duplicate { percent: given.number()? })),
        ..plain(HelpGroup::Break)
    },
    Spec {
        name: "latency",
        arguments: &[required("SPEC", ArgKind::Latency)],
        summary: "Sets how long messages take, in ms: const:MS, uniform:FROM,TO, exp:RATE, pareto:XM,ALPHA, mix:P%PART+P%PART or file:PATH.",
        example: "latency mix:91.22%pareto:.235,10+8.78%exp:1.66",
        build: |given| Ok(Command::Fault(FaultCommand::Latency { spec: given.text()? })),
        ..plain(HelpGroup::Break)
    },
    Spec {
        name: "slow",
        arguments: &[NODE, required("Nx", ArgKind::Factor)],
        summary: "Makes a node's network and disk slower by this factor. 1x ends it.",
        example: "slow node2 10x",
        build: |given| Ok(Command::Fault(FaultCommand::Slow { id: given.text()?, factor: given.number()? })),
        ..plain(HelpGroup::Break)
    },
    Spec {
        name: "skew",
        arguments: &[NODE, required("+D", ArgKind::Offset)],
        summary: "Sets a node's clock ahead (+400ms) or behind (-400ms). 0s ends it.",
        example: "skew node1 +400ms",
        build: |given| Ok(Command::Fault(FaultCommand::Skew { id: given.text()?, us: given.offset()? })),
        ..plain(HelpGroup::Break)
    },
    Spec {
        name: "disk",
        arguments: &[NODE, required("full|slow|failing|ok", ArgKind::DiskState)],
        summary: "Makes a node's disk full (the node becomes read-only), a hundred times slower, or fail its next sync (the node stops). ok ends it; a node that has stopped needs a restart.",
        example: "disk node1 slow",
        build: |given| {
            let (id, state) = (given.text()?, given.text()?);
            let fault = DiskFault::ALL.into_iter().find(|fault| fault.name() == state);
            Ok(Command::Fault(FaultCommand::Disk { id, fault }))
        },
        ..plain(HelpGroup::Break)
    },
];
