//! Sessions on real engines: `kvsim client`, `--connect`, and `--engine` with one engine or
//! several.
//!
//! An *engine* is a store such as etcd or Valkey. With several engines, the same script runs on
//! each in turn, and a table compares their *verdicts*: whether the history was linearizable.

use std::env;

use kvsim_core::types::prose::list;
use kvsim_sim::api::ErrorCode;

use super::setting_flags;
use crate::command::render::TimeBase;
use crate::command::settings::{Overrides, SETTINGS, Scope, Setting};
use crate::engine::live::{NodeAddr, UndecidedPeers};
use crate::engine::{EngineCluster, EngineKind, EngineSettings, EngineUrl};
use crate::repl::spinner::Spinner;
use crate::repl::{Printer, Repl, ReplError, SessionOptions, SessionStatus, open, signal};
use crate::server::limits::descriptors_for_connections;
use crate::session::real::{self, EngineRun, RealSession};

/// Runs `kvsim client`: a session on the cluster of `peers`, which it forms if necessary.
pub(super) fn run_client(
    peers: Vec<NodeAddr>,
    settings: &EngineSettings,
    options: &SessionOptions,
) -> Result<SessionStatus, ReplError> {
    let form_cluster = || {
        let _spinner = Spinner::start("waiting for the nodes");
        Ok(EngineCluster::connect_as_operator(peers, UndecidedPeers::Join, settings)?)
    };
    let (repl, _) = open_session(options, options.printer(), form_cluster)?;
    repl.run(options)
}

/// Runs a session on an external cluster.
pub(super) fn run_connected(
    url: &EngineUrl,
    settings: &EngineSettings,
    options: &SessionOptions,
) -> Result<SessionStatus, ReplError> {
    let (repl, _) = open_session(options, options.printer(), || connect(url, settings))?;
    repl.run(options)
}

/// Removes the keys that an earlier session left on an external cluster.
pub(super) fn remove_prefix(
    url: &EngineUrl,
    prefix: &str,
    settings: &EngineSettings,
    options: &SessionOptions,
) -> Result<SessionStatus, ReplError> {
    let removed = connect(url, settings)?.remove_prefix(prefix)?;
    options.printer().notice(&real::removed_keys(removed, prefix));
    Ok(SessionStatus::Done)
}

fn connect(url: &EngineUrl, settings: &EngineSettings) -> Result<EngineCluster, ReplError> {
    let variable = |name| env::var(name).ok().filter(|value| !value.is_empty());
    Ok(EngineCluster::connect(url, (variable("KVSIM_USER"), variable("KVSIM_PASSWORD")), settings)?)
}

/// Runs a session on a new cluster of an engine; `None` stands for the simulated one.
/// Several engines are compared.
pub(super) fn run_engines(
    engines: &[Option<EngineKind>],
    settings: &EngineSettings,
    options: &SessionOptions,
) -> Result<SessionStatus, ReplError> {
    let options = &SessionOptions { directory: None, ..options.clone() };
    if let [engine] = engines {
        let (repl, _) = start(*engine, settings, options, options.printer())?;
        return repl.run(options);
    }
    compare_engines(engines, settings, options)
}

/// Runs the script on each engine in turn, and prints a table of their verdicts. An engine that
/// cannot be started is left out.
fn compare_engines(
    engines: &[Option<EngineKind>],
    settings: &EngineSettings,
    options: &SessionOptions,
) -> Result<SessionStatus, ReplError> {
    // One handler serves all sessions, because a process can install only one.
    let interrupt = signal::listen();
    let mut status = SessionStatus::Done;
    let mut runs = Vec::new();
    let mut left_out = Vec::new();
    for engine in engines {
        let name = engine.map_or("sim", EngineKind::name);
        let mut output = options.printer();
        output.interrupt = interrupt.clone();
        output.heading(name)?;

        let (repl, version) = match start(*engine, settings, options, output) {
            Ok(started) => started,
            Err(ReplError::Cluster(error)) if error.code() == ErrorCode::EngineFailed => {
                left_out.push((name, error.diagnostic().message));
                options
                    .printer()
                    .unsolicited(|output| output.failure(None, &error.into(), None))?;
                status = SessionStatus::Failed;
                continue;
            }
            Err(error) => return Err(error),
        };

        let (script_status, verdict) = repl.run_and_check(name, options)?;
        if let Some(verdict) = verdict {
            runs.push(EngineRun { engine: name, version, verdict });
        }

        match script_status {
            SessionStatus::Interrupted => return Ok(SessionStatus::Interrupted),
            SessionStatus::Done | SessionStatus::Undecided => {}
            failed => status = failed,
        }
    }

    let mut output = options.printer();
    output.heading("all")?;
    output.answer("run", &real::comparison(&runs, &left_out))?;

    let verdicts: Vec<_> = runs.iter().map(|run| run.verdict.is_linearizable()).collect();
    if verdicts.contains(&Some(false)) {
        return Ok(SessionStatus::Failed);
    }
    if status == SessionStatus::Done && verdicts.contains(&None) {
        return Ok(SessionStatus::Undecided);
    }
    Ok(status)
}

/// Starts a cluster of `engine`, or a simulated one for `None`, and opens a session on it.
/// Also returns the version of the engine.
fn start(
    engine: Option<EngineKind>,
    settings: &EngineSettings,
    options: &SessionOptions,
    output: Printer,
) -> Result<(Repl, String), ReplError> {
    let Some(kind) = engine else {
        let has_page = false;
        let repl = open::simulated(options, output, has_page)?;
        return Ok((repl, env!("CARGO_PKG_VERSION").to_owned()));
    };
    open_session(options, output, || {
        options.printer().notice(&format!("Starting {}...", kind.name()));
        Ok(EngineCluster::start(kind, settings)?)
    })
}

/// Opens a session on the cluster that `open` returns, and prints its first lines. Also returns
/// the version of the engine.
fn open_session(
    options: &SessionOptions,
    mut output: Printer,
    open: impl FnOnce() -> Result<EngineCluster, ReplError>,
) -> Result<(Repl, String), ReplError> {
    let options = &SessionOptions { directory: None, ..options.clone() };
    let target = options.save_target()?;
    if let Some(target) = &target {
        target.check_for_engine()?;
    }

    // This raises the process's limit on open files.
    descriptors_for_connections(WANTED_DESCRIPTORS);
    let mut cluster = open()?;
    cluster.set_interrupt(output.interrupt.flag());
    output.time_base = TimeBase::Wall;

    // External kvsim nodes have their own greeting.
    let is_operator = cluster.is_operator();
    let (opening, mut notes, suggestions) = match cluster.own_nodes() {
        Some(nodes) if is_operator => {
            (vec![nodes.opening()?], nodes.take_notes(), NODE_SUGGESTIONS.to_owned())
        }
        _ => (real::opening(&mut cluster), cluster.take_notices(), suggestions(&cluster)),
    };
    notes.extend(cluster.user_warning().map(str::to_owned));
    notes.extend(ignored_settings(&options.simulation.given, &cluster));
    let suggestions = if options.is_interactive() { Some(suggestions) } else { None };
    let opening = if options.is_shell_command() { Vec::new() } else { opening };
    output.greet(&opening, &notes, suggestions);

    let version = cluster.version.clone();
    Ok((Repl::new(Box::new(RealSession::new(cluster)), output, target, options), version))
}

/// Returns a note on the settings of a script's header that `cluster` does not take. As flags, they
/// would have been refused.
fn ignored_settings(given: &Overrides, cluster: &EngineCluster) -> Option<String> {
    let is_local = cluster.directory().is_some();
    let applies = |setting: &Setting| {
        setting.scope == Scope::Clients || is_local && setting_flags::sizes_engine(setting)
    };
    let ignored = SETTINGS.iter().filter(|setting| given.has(setting.name) && !applies(setting));
    let flags: Vec<_> = ignored.map(|setting| format!("`--{}`", setting.name)).collect();
    if flags.is_empty() {
        return None;
    }
    Some(format!("this cluster ignores {} in the `# with:` line", list(&flags)))
}

fn suggestions(cluster: &EngineCluster) -> String {
    // Suggest faults only on a cluster that kvsim has started.
    let is_local = cluster.directory().is_some();
    let commands = if is_local {
        "put apple red; partition @primary:apple; put apple green --via @last; wait failover; \
         heal; check"
    } else {
        "nodes; clients 4 --for 2s; check"
    };
    format!("Try `{commands}`.\nFor more, run `kvsim guide engines` in your shell.")
}

const NODE_SUGGESTIONS: &str =
    "Try `put apple red`, `get apple` or `members`. Type `help` for the commands.";
/// Covers the maximum clients and nodes, at three descriptors per proxied connection.
const WANTED_DESCRIPTORS: usize = 8_192;
