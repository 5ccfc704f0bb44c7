//! Finds the run that `inevitable` is about: a script, a seed or the session.

use std::path::Path;

use super::interrupt::CtrlC;
use super::script::{self, Lines};
use super::session::{LineContext, LineOrigin, Session};
use super::simulated::SimSession;
use super::undo::UndoLog;
use super::{Printer, open};
use crate::answers;
use crate::cluster::{Backing, Cluster, ClusterConfig};
use crate::command::findings::Findings;
use crate::command::script_header::ScriptHeader;
use crate::command::{CommandError, Query, escape};
use crate::types::MAX_NODES;

/// Answers any query. Only `inevitable` needs more of a session than its cluster.
pub(super) fn answer(
    query: &Query,
    session: Option<&mut SimSession>,
    interrupt: &CtrlC,
) -> Result<Findings, CommandError> {
    let file = query.arguments.first();
    if query.spec.name != "inevitable" || file.is_none() && query.has("--seed") {
        return answers::answer(query, session.map(|session| &session.cluster), interrupt.flag());
    }
    if query.has("--profile") || query.has("--ops") || file.is_none() && query.has("--nodes") {
        return Err(query.error("these flags describe a seed of kvsim simulate; give --seed, and no script").into());
    }
    let mut script = file.map(|file| run_script(query, Path::new(file), interrupt)).transpose()?;
    let Some(session) = script.as_mut().and_then(|script| script.subject.simulated()).or(session) else {
        return answers::answer(query, None, interrupt.flag());
    };
    let history = session.undo.history(session.cluster.event_hash()).map_err(|problem| query.error(problem))?;
    answers::answer_session(query, &history, interrupt.flag())
}

/// Runs a script as `kvsim run` does, but shows nothing and writes no file.
fn run_script(query: &Query, path: &Path, interrupt: &CtrlC) -> Result<Session, CommandError> {
    if !path.is_file() {
        let name = escape::path(path);
        return Err(query.error(format!("there is no script {name}; for a key, say --key {name}")).into());
    }
    let (shape, usual) =
        (ScriptHeader::from_file(path).map_err(|problem| query.error(problem))?, ClusterConfig::default());
    let nodes = query.count("--nodes", 0..=MAX_NODES as u64)?.or(shape.nodes.map(u64::from));
    let config = ClusterConfig {
        nodes: nodes.map_or(open::DEFAULT_NODES, |nodes| nodes as usize),
        seed: query.count("--seed", 0..=u64::MAX)?.or(shape.seed).unwrap_or(usual.seed),
        copies: shape.replicas.unwrap_or(usual.copies),
        vnodes: shape.vnodes.unwrap_or(usual.vnodes),
        latency: shape.latency.unwrap_or(usual.latency),
        ..usual
    };
    let (cluster, _) = Cluster::open(config.clone(), Backing::Memory)?;
    let mut journal = UndoLog::new(config, None);
    journal.is_dry_run = true;
    let mut session = Session::new(Box::new(SimSession::new(cluster, journal, None)), Printer::silent());
    session.set_interrupt(interrupt.clone());
    let (lines, name) = Lines::of_file(path)?;
    script::run(&mut session, lines, &name, LineContext::new(LineOrigin::User))?;
    match &session.first_mistake {
        Some(mistake) => Err(query.error(format!("{name} cannot be replayed: {mistake}")).into()),
        None => Ok(session),
    }
}

#[cfg(test)]
mod tests;
