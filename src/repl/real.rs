//! Sessions on real engines: `kvsim client`, `--connect`, and `--engine` with one engine or several.

use std::env;

use kvsim_sim::api::ErrorCode;
use kvsim_sim::history::Verdict;

use super::save::SaveTarget;
use super::session::{Flow, Session, Subject};
use super::{CtrlC, ReplError, SessionOptions, SessionStatus, engine, open, run_script, run_to_the_end};
use crate::command::Response;
use crate::engine::{EngineCluster, EngineKind, EngineSettings, EngineUrl};
use crate::server::limits::descriptors_for_connections;

/// Runs a session on a cluster that somebody else runs.
pub(crate) fn run_connected(
    url: &EngineUrl,
    settings: &EngineSettings,
    options: &SessionOptions,
) -> Result<SessionStatus, ReplError> {
    run_to_the_end(session(options, || connect(url, settings))?, options)
}

/// Removes the keys that an earlier session has left on a cluster that somebody else runs.
pub(crate) fn remove_prefix(
    url: &EngineUrl,
    prefix: &str,
    settings: &EngineSettings,
    options: &SessionOptions,
) -> Result<SessionStatus, ReplError> {
    let removed = connect(url, settings)?.remove_prefix(prefix)?;
    options.printer().notice(&engine::removed_keys(removed, prefix));
    Ok(SessionStatus::Done)
}

fn connect(url: &EngineUrl, settings: &EngineSettings) -> Result<EngineCluster, ReplError> {
    let variable = |name| env::var(name).ok().filter(|value| !value.is_empty());
    Ok(EngineCluster::connect(url, (variable("KVSIM_USER"), variable("KVSIM_PASSWORD")), settings)?)
}

/// Runs a session on a new cluster of an engine; `None` stands for the simulated one.
///
/// With several engines, the script runs on each in turn, and a table of their verdicts follows. An engine that cannot
/// be started is left out.
pub(crate) fn run_engines(
    engines: &[Option<EngineKind>],
    settings: &EngineSettings,
    options: &SessionOptions,
) -> Result<SessionStatus, ReplError> {
    let options = &SessionOptions { directory: None, ..options.clone() };
    if let [engine] = engines {
        return run_to_the_end(start(*engine, settings, options)?, options);
    }

    // One handler serves all sessions, because a process can install only one.
    let interrupt = CtrlC::listen(None);
    let mut status = SessionStatus::Done;
    let mut runs = Vec::new();
    let mut left_out = Vec::new();
    for engine in engines {
        let name = engine.map_or("sim", EngineKind::name);
        options.printer().heading(name)?;
        let mut session = match start(*engine, settings, options) {
            Err(ReplError::Cluster(error)) if error.code() == ErrorCode::EngineFailed => {
                left_out.push((name, error.diagnostic().message));
                options.printer().failure(None, &error.into(), None);
                status = SessionStatus::Failed;
                continue;
            }
            started => started?,
        };
        session.set_interrupt(interrupt.clone());
        // All engines run the same lines, and would save to the same file.
        session.save_prefix = format!("{name}-");

        let mut ran = run_script(&mut session, options, false);
        if matches!(ran, Ok(Flow::Continue | Flow::Exit)) {
            ran = final_verdict(&mut session).map(|verdict| {
                let Some((version, verdict)) = verdict else { return Flow::Interrupted };
                runs.push((name, version, verdict));
                Flow::Exit
            });
        }
        match session.end(ran, false)? {
            SessionStatus::Interrupted => return Ok(SessionStatus::Interrupted),
            SessionStatus::Done | SessionStatus::Undecided => {}
            failed => status = failed,
        }
    }

    let mut output = options.printer();
    output.heading("all")?;
    output.answer("run", &engine::comparison(&runs, &left_out))?;
    let has = |decision| runs.iter().any(|(.., verdict)| verdict.is_linearizable() == decision);
    Ok(match status {
        _ if has(Some(false)) => SessionStatus::Failed,
        SessionStatus::Done if has(None) => SessionStatus::Undecided,
        status => status,
    })
}

/// Checks the history, and returns the engine's version with the verdict. Returns `None` after Ctrl-C.
fn final_verdict(session: &mut Session) -> Result<Option<(String, Verdict)>, ReplError> {
    let version = match &session.subject {
        Subject::Engine(cluster) => cluster.version.clone(),
        _ => env!("CARGO_PKG_VERSION").to_owned(),
    };
    // Another check would read all keys again, and count these reads too.
    if let Some(verdict) = session.last_verdict.take() {
        return Ok(Some((version, verdict)));
    }
    let checked = match &mut session.subject {
        Subject::Engine(cluster) => engine::check(cluster, &mut session.output),
        Subject::Simulated(simulated) => simulated.check_history(&mut session.output),
    };
    if session.interrupt.is_set() {
        return Ok(None);
    }
    let response = checked?;
    session.output.answer("check", &response)?;
    Ok(if let Response::Judged { verdict, .. } = response { Some((version, *verdict)) } else { None })
}

fn start(
    engine: Option<EngineKind>,
    settings: &EngineSettings,
    options: &SessionOptions,
) -> Result<Session, ReplError> {
    let Some(kind) = engine else { return open::session(options, options.printer()) };
    session(options, || {
        options.printer().notice(&format!("starting {} ..", kind.name()));
        Ok(EngineCluster::start(kind, settings)?)
    })
}

/// Opens a session on the cluster that `open` returns, and prints its first lines.
fn session(
    options: &SessionOptions,
    open: impl FnOnce() -> Result<EngineCluster, ReplError>,
) -> Result<Session, ReplError> {
    let target = options.save.as_ref().map(|path| SaveTarget::of_flag(path, None)).transpose()?;
    target.as_ref().map_or(Ok(()), SaveTarget::check_for_engine)?;
    descriptors_for_connections(WANTED_DESCRIPTORS);
    let mut cluster = open()?;

    let mut output = options.printer();
    let is_operator = cluster.is_operator();
    let (opening, notes, suggestions) = match cluster.own_nodes() {
        Some(own) if is_operator => (vec![own.opening()?], own.take_notes(), own.suggestions()),
        _ => (engine::opening(&mut cluster), Vec::from_iter(cluster.take_detour()), suggestions(&cluster)),
    };
    output.greet(&opening, &notes, options.is_interactive().then_some(suggestions));
    let mut session = Session::new(Subject::Engine(Box::new(cluster)), output);
    session.save_at_end = target;
    session.trusts_scripts = options.trusts_scripts;
    Ok(session)
}

fn suggestions(cluster: &EngineCluster) -> String {
    let commands = match cluster.directory() {
        Some(_) => "put apple red; partition @primary:apple; put apple green --via @last; wait failover; heal; check",
        None => "nodes; clients 4 --for 2s; check",
    };
    format!("Try: {commands}. More: kvsim guide engines")
}

/// Enough for the most clients on the most nodes, with three descriptors for each connection through a proxy.
const WANTED_DESCRIPTORS: usize = 8_192;
