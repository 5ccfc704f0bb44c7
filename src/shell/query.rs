//! Runs the queries of [`crate::answers`], such as `compare`, and finds the run that `inevitable` is about.

use std::io::ErrorKind;
use std::path::Path;

use super::save::SaveTarget;
use super::simulated::SimSession;
use super::{CtrlC, LineContext, OutputFormat, Printer, Script, Session, SessionStatus, ShellError, Subject, prompt};
use crate::answers;
use crate::cluster::Backing;
use crate::command::findings::Findings;
use crate::command::script_header::ScriptHeader;
use crate::command::{CommandError, FileAccess, Query, Response, escape};
use crate::types::MAX_NODES;

/// Answers a query from the command line, without a session.
pub fn run_query(query: &Query, format: OutputFormat, trusts_scripts: bool) -> Result<SessionStatus, ShellError> {
    let target = SaveTarget::of_query(query, "kvsim", None, prompt::confirm)?;
    let mut output = Printer::standard(format, false);
    let findings = answer(query, None, &CtrlC::listen(None), trusts_scripts);
    let findings = match findings.inspect_err(|error| output.failure(Some(query.spec.name), error, None)) {
        Ok(findings) => findings,
        Err(CommandError::Stopped { .. }) => return Ok(SessionStatus::Interrupted),
        Err(CommandError::Usage(_)) => return Ok(SessionStatus::WrongArguments),
        Err(_) => return Ok(SessionStatus::Failed),
    };
    let saved = target.map(|target| target.write_findings(&findings));
    let response = Response::Findings(Box::new(findings));
    let printed = output.answer(query.spec.name, &response);
    saved.transpose()?.iter().for_each(|saved| output.answer_as_note(saved));
    match printed {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(SessionStatus::of(response.ok())),
    }
}

/// Answers a query. `inevitable` is about a script, a seed or the session; the others need at most its cluster.
pub fn answer(
    query: &Query,
    session: Option<&mut SimSession>,
    interrupt: &CtrlC,
    trusts_scripts: bool,
) -> Result<Findings, CommandError> {
    let file = query.arguments.first();
    if query.spec.name != "inevitable" || file.is_none() && query.has("--seed") {
        return answers::answer(query, session.map(|session| &session.cluster), interrupt.flag());
    }
    if query.has("--profile") || query.has("--ops") || file.is_none() && query.has("--nodes") {
        return Err(query.error("these flags describe a seed of kvsim simulate; give --seed, and no script").into());
    }
    let mut script = file.map(|file| dry_run(query, Path::new(file), interrupt, trusts_scripts)).transpose()?;
    let Some(session) = script.as_mut().and_then(|script| script.subject.simulated()).or(session) else {
        return answers::answer(query, None, interrupt.flag());
    };
    let history = session.undo.history(session.cluster.event_hash()).map_err(|problem| query.error(problem))?;
    answers::answer_session(query, &history, interrupt.flag())
}

/// Runs a script as `kvsim run` does, but prints nothing and writes no file.
fn dry_run(query: &Query, path: &Path, interrupt: &CtrlC, is_trusted: bool) -> Result<Session, CommandError> {
    if !path.is_file() {
        return Err(query
            .error(format!("there is no script {0}; for a key, say --key {0}", escape::path(path)))
            .into());
    }
    let access = FileAccess::of_script(Some(path), is_trusted);
    let mut header = ScriptHeader::from_file(path, &access).map_err(|problem| query.error(problem))?;
    header.nodes = query.count("--nodes", 0..=MAX_NODES as u64)?.map(|nodes| nodes as u16).or(header.nodes);
    header.seed = query.count("--seed", 0..=u64::MAX)?.or(header.seed);
    let (mut simulated, _) = SimSession::open(header.into_config(1), Backing::Memory)?;
    simulated.undo.is_dry_run = true;
    let mut session = Session::new(Subject::Simulated(simulated), Printer::silent());
    session.set_interrupt(interrupt.clone());
    session.trusts_scripts = is_trusted;
    Script::open(path, is_trusted)?.run(&mut session, LineContext::default())?;
    let Some(mistake) = &session.first_mistake else { return Ok(session) };
    Err(query.error(format!("{} cannot be replayed: {mistake}", super::script::file_name(path))).into())
}

#[cfg(test)]
mod tests;
