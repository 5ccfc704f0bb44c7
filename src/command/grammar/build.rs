//! The [`Spec::build`] functions that are too long for the command table, [`SPECS`](super::SPECS).
//! Each is named after its command, and gets [`Args`] that are already valid one by one.

use kvsim_core::types::{KeyChange, MAX_NODES, MAX_REPLICAS};
use kvsim_sim::api::balance::{BalanceOptions, MAX_RINGS};
use kvsim_sim::api::{ClientsOptions, KeyAction, KillStage, Load, Preset};

use super::Effect::Looks;
use super::flags::{IF, IF_ABSENT, IF_VERSION, TTL, VERBOSE, WEIGHT, ZONE};
use super::{
    ArgKind, Args, Command, DataCommand, FaultCommand, InspectCommand, JournalCommand, NodeFault,
    OperatorCommand, SimulatorCommand, Spec, TransactionCommand, files, find,
};
use crate::command::settings::{self, Change};
use crate::command::sweep::{Sweep, Varied};
use crate::command::units::{self, whole_number};
use crate::command::{UsageError, escape};

/// The requests per second of `clients` alone: enough to see a fault, and cheap to simulate.
const DEFAULT_RATE: usize = 100;

pub(super) fn balance(args: &mut Args) -> Result<Command, UsageError> {
    let nodes = args.flag("--nodes", count);
    if nodes.is_some_and(|nodes| !(1..=MAX_NODES).contains(&nodes)) {
        return Err(args.bad_flag("--nodes", "must be from 1 to 1024"));
    }
    let replicas = args.flag("--replicas", count);
    if replicas.is_some_and(|replicas| !(1..=MAX_REPLICAS).contains(&replicas)) {
        return Err(args.bad_flag("--replicas", "must be from 1 to 7"));
    }
    let rings = args.flag("--rings", count).unwrap_or(1);
    if !(1..=MAX_RINGS).contains(&rings) {
        return Err(args.bad_flag("--rings", "must be from 1 to 1000"));
    }
    Ok(Command::Inspect(InspectCommand::Balance(BalanceOptions {
        nodes: nodes.map(|nodes| nodes as u16),
        vnodes: args.flag("--vnodes", units::vnode_counts),
        replicas: replicas.map(|replicas| replicas as u8),
        rings: rings as u16,
    })))
}

/// `del KEY ..`
pub(super) fn del(args: &mut Args) -> Result<Command, UsageError> {
    let mut keys = args.keys();
    if keys.len() == 1 {
        return args.write(keys.remove(0), None);
    }
    if let Some(flag) = args.first_given(&[IF.name, IF_VERSION.name]) {
        return Err(args.bad_flag(flag, "cannot be used with several keys"));
    }
    Ok(Command::Data(DataCommand::DeleteMany { keys, options: args.request() }))
}

/// `kill ID ..` or `kill --random N`
pub(super) fn kill(args: &mut Args) -> Result<Command, UsageError> {
    let at = args.flag("--at", KillStage::from_name);
    let fault = match (args.has("--graceful"), args.first_given(&["--power-loss", "--at"])) {
        (true, Some(flag)) => return Err(args.bad_flag(flag, "cannot be used with `--graceful`")),
        (true, None) => NodeFault::Stop,
        (false, _) => NodeFault::Kill { at, power_loss: args.has("--power-loss") },
    };
    let words = args.nodes();
    match args.flag("--random", count) {
        None if words.is_empty() => Err(args.missing("ID")),
        None => Ok(Command::Fault(FaultCommand::OnNodes { words, fault })),
        Some(count) if words.is_empty() => {
            Ok(Command::Fault(FaultCommand::OnRandomNodes { count, fault }))
        }
        Some(_) => Err(args.bad_flag("--random", "cannot be used with a node's name")),
    }
}

/// `plan addnode NAME..` or `plan removenode NAME..`
pub(super) fn plan(args: &mut Args) -> Result<Command, UsageError> {
    let is_addnode = args.text()? == "addnode";
    let names = args.texts();

    if !is_addnode {
        if let Some(flag) = args.first_given(&[WEIGHT.name, ZONE.name]) {
            return Err(args.bad_flag(flag, "applies only to `addnode`"));
        }
        return Ok(Command::Operator(OperatorCommand::PlanRemoveNode { names }));
    }

    Ok(Command::Operator(OperatorCommand::PlanAddNode {
        names,
        weight: args.weight(),
        zone: args.zone(),
    }))
}

/// `explain get KEY`, `explain put KEY VALUE`, `explain incr KEY [N]` or `explain commit [NAME]`
pub(super) fn explain(args: &mut Args) -> Result<Command, UsageError> {
    // `explain` really runs the request, so it has the effect of the explained command.
    let &Spec { name: explained, effect, .. } = args.value(find)?;
    args.effect = effect;
    let options = args.request();
    let verbose = args.has(VERBOSE.name);
    if explained != "put"
        && let Some(flag) = args.first_given(&[TTL.name, IF.name, IF_ABSENT.name, IF_VERSION.name])
    {
        return Err(args.bad_flag(flag, "applies only to `put`"));
    }

    // `first` is the key, or for `commit` the transaction's name. `second` is the value of a `put`
    // or the amount of an `incr`.
    let first = args.optional_bytes();
    let second = args.optional_bytes();
    if matches!(explained, "get" | "commit")
        && let Some(extra) = &second
    {
        return Err(args.extra(extra.clone(), []));
    }
    if explained == "commit" {
        let name = first.map(|name| escape::abbreviated(&name));
        return Ok(Command::Transaction(TransactionCommand::Explain { name, options, verbose }));
    }
    let Some(key) = first else { return Err(args.missing("KEY")) };

    let action = match (explained, second) {
        ("get", _) => KeyAction::Get,
        ("incr", None) => KeyAction::Change(KeyChange::Increment(1)),
        ("incr", Some(by)) => {
            let number = str::from_utf8(&by).ok().and_then(|text| text.parse().ok());
            let number = number.ok_or_else(|| args.invalid(&by, ArgKind::Integer))?;
            KeyAction::Change(KeyChange::Increment(number))
        }
        ("put", None) => return Err(args.missing("VALUE")),
        ("put", Some(value)) => match args.condition()? {
            Some(condition) => {
                KeyAction::Change(KeyChange::Write { value: Some(value.into()), condition })
            }
            None => KeyAction::Put(value.into()),
        },
        _ => unreachable!("`ArgKind::Operation` accepts no other command"),
    };
    Ok(Command::Simulator(SimulatorCommand::Explain { key, action, options, verbose }))
}

/// `clients`, `clients N`, `clients --rate R` or `clients stop`
pub(super) fn clients(args: &mut Args) -> Result<Command, UsageError> {
    let first = args.optional_text();
    if first.as_deref() == Some("stop") {
        return match args.spec.flags.iter().find(|flag| args.has(flag.name)) {
            Some(flag) => Err(args.bad_flag(flag.name, "cannot be used with `clients stop`")),
            None => Ok(Command::Simulator(SimulatorCommand::StopClients)),
        };
    }

    let load = match (first.as_deref().and_then(count), args.flag("--rate", count)) {
        (Some(0), None) => return Err(args.invalid(b"0", ArgKind::Clients)),
        (Some(clients), None) => Load::Clients(clients),
        (None, Some(rate)) => Load::Rate(rate),
        (None, None) => Load::Rate(DEFAULT_RATE),
        (Some(_), Some(_)) => {
            return Err(args.bad_flag("--rate", "cannot be used with a number of clients"));
        }
    };
    let trace = files::trace(args, load)?;
    let preset = args.flag("--workload", Preset::from_name);

    // Reject flags that conflict, or that would have no effect.
    if preset.is_some()
        && let Some(flag) = args.first_given(&["--mix", "--zipf"])
    {
        return Err(args.bad_flag(flag, "cannot be used with `--workload`"));
    }
    if matches!(preset, Some(Preset::Counter | Preset::Incr)) && args.has("--value-size") {
        return Err(args.bad_flag("--value-size", "cannot be used with counters"));
    }
    if !args.has("--retries")
        && let Some(flag) = args.first_given(&["--backoff", "--retry-budget"])
    {
        return Err(args.bad_flag(flag, "needs `--retries`"));
    }
    // Without an end, the rows of the report or the keys would fill the memory.
    if !args.has("--for") {
        if args.has("--every") && trace.is_none() {
            return Err(args.bad_flag("--every", "needs `--for`"));
        }
        if preset == Some(Preset::YcsbD) {
            return Err(
                args.bad_flag("--workload ycsb-d", "keeps adding keys, so it needs `--for`")
            );
        }
    }

    let defaults = match preset {
        Some(preset) => ClientsOptions::from_preset(load, preset),
        None => ClientsOptions::new(load),
    };
    let duration = args.flag("--for", units::duration).unwrap_or(defaults.duration);
    let warmup = args.flag("--warmup", units::duration).unwrap_or(defaults.warmup);
    if warmup >= duration {
        return Err(args.bad_flag("--warmup", "must be shorter than `--for`, which includes it"));
    }
    let size =
        |text: &str| units::size(text).map(|size| usize::try_from(size).unwrap_or(usize::MAX));
    let options = ClientsOptions {
        reads: args.flag("--mix", units::mix).unwrap_or(defaults.reads),
        level: args.request().level,
        duration,
        warmup,
        keys: args.flag("--keys", whole_number).unwrap_or(defaults.keys),
        limits_keys: args.has("--keys"),
        zipf: args.flag("--zipf", units::exponent).unwrap_or(defaults.zipf),
        value_size: args.flag("--value-size", size).unwrap_or(defaults.value_size),
        retries: args.flag("--retries", count).unwrap_or(defaults.retries),
        backoff: args.flag("--backoff", units::duration).unwrap_or(defaults.backoff),
        retry_budget: args.flag("--retry-budget", units::percent).map(|percent| percent / 100.0),
        every: args.flag("--every", units::duration),
        ..defaults
    };
    Ok(Command::Simulator(SimulatorCommand::Clients(options, trace)))
}

/// `config [NAME]` shows settings, and `config NAME VALUE` changes one.
pub(super) fn config(args: &mut Args) -> Result<Command, UsageError> {
    let only = args.optional(settings::find);
    let (Some(setting), Some(value)) = (only, args.optional_bytes()) else {
        args.effect = Looks;
        return Ok(Command::Simulator(SimulatorCommand::ShowSettings { only }));
    };

    let change = setting.parse(&String::from_utf8_lossy(&value)).map_err(|expected| {
        let value = escape::abbreviated(&value);
        UsageError::BadSetting {
            command: args.spec.name,
            problem: format!("'{value}' is not a valid value for `{}` ({expected})", setting.name),
            hint: "type `config` to see the current values".to_owned(),
        }
    })?;
    Ok(match setting.change {
        Change::Live | Change::Stored => Command::Simulator(SimulatorCommand::Configure(change)),
        Change::Shape | Change::Startup => {
            Command::Journal(JournalCommand::Reshape { change, confirmed: args.has("--yes") })
        }
    })
}

/// `sweep NAME VALUE..`
pub(super) fn sweep(args: &mut Args) -> Result<Command, UsageError> {
    let name = args.value(settings::find)?.name.to_owned();
    let varied = vec![Varied::new(name, args.texts())];
    let measures = args.flag("--measure", |text| Some(text.to_owned()));
    let sweep = Sweep::new(varied, args.flag("--seeds", count), measures.as_deref())?;
    Ok(Command::Journal(JournalCommand::Sweep(sweep)))
}

/// Parses a whole number, and saturates if it is too large for a `usize`.
pub(super) fn count(text: &str) -> Option<usize> {
    whole_number(text).map(|number| usize::try_from(number).unwrap_or(usize::MAX))
}
