//! Executes commands on a [`Backend`]. The results are data; nothing is printed here.

use super::grammar::FaultCommand;
use super::numbers::{clock, counted};
use super::response::{KeyResult, Milestone, ProgressFn, PutResponse};
use super::{Command, CommandError, Response, UsageError, bulk, latency, transaction};
use crate::api::error::node_remedy;
use crate::api::{
    AdminCommand, AdminResult, Backend, ChangeUnderWay, Error, Fault, Inspection, KeyAction, KeyRequest, MetricsView,
    OpReport, RequestOptions, Scanned,
};
use crate::types::{Key, KeyChange, Level, Levels, LimitError, Time};

/// The events between two reports of an `advance`. They take some hundredths of a second, so a short one shows no bar.
const EVENTS_PER_REPORT: u64 = 50_000;
/// The same for a ring change, whose events carry whole pages of keys.
const CHANGE_EVENTS_PER_REPORT: u64 = 2_000;

/// Executes `command`, and waits for its response.
///
/// # Errors
/// An error leaves the cluster unchanged, except for a write that timed out (E202) and a `load` or `fill` that
/// stopped in the middle. An unconfirmed [`Command::ClearData`] is refused: the terminal has to ask first. After an
/// interrupt, a long command ends with [`CommandError::Stopped`]. A command that needs what the backend does not offer
/// ends with [`Error::Unsupported`].
pub fn execute(
    backend: &mut impl Backend,
    command: Command,
    progress: ProgressFn<'_>,
) -> Result<Response, CommandError> {
    dispatch(backend, command, progress).map_err(|error| match error {
        CommandError::Cluster(error) if error.is_interrupt() => CommandError::stopped_unchanged("the command"),
        other => other,
    })
}

fn dispatch(backend: &mut impl Backend, command: Command, progress: ProgressFn<'_>) -> Result<Response, CommandError> {
    if let Some(name) = transaction::owner_of(backend, &command) {
        return transaction::access(backend, name, command);
    }
    match command {
        Command::Transaction(command) => transaction::control(backend, command),
        Command::Load { path, options, .. } => bulk::load(backend, &path, &options, progress).map(Response::Loaded),
        Command::Fill { keys, options } => bulk::fill(backend, keys, &options, progress),
        Command::Dump { path, options } => bulk::dump(backend, &path, &options, progress),
        Command::Check { lists, judges_history: false } => check_invariants(backend, lists, progress),
        Command::Advance { duration } => advance(backend, duration, progress),
        Command::GoTo { time } if time >= backend.simulator()?.virtual_time() => {
            let duration = time.since(backend.simulator()?.virtual_time());
            advance(backend, duration, progress)
        }
        Command::Back { .. } | Command::GoTo { .. } => {
            backend.simulator()?;
            Err(CommandError::CannotUndo { why: "no commands were recorded".into(), remedy: "try it at the prompt" })
        }
        command => {
            let mut execution = Execution::new(command);
            let mut events = 0_u64;
            loop {
                if let Some(answer) = execution.poll(backend) {
                    return answer;
                }
                backend.pass_time();
                events += 1;
                if events.is_multiple_of(CHANGE_EVENTS_PER_REPORT)
                    && execution.job.is_some()
                    && backend.simulator().is_ok()
                    && let Some(change) = running_change(backend)
                {
                    // A broken output is reported when the response is written.
                    let _ = progress(Milestone::Percent(change.percent));
                }
            }
        }
    }
}

/// Replays a command for its effect on the cluster alone: the response is dropped, and no file is written.
pub fn repeat(backend: &mut impl Backend, command: Command, progress: ProgressFn<'_>) {
    match command {
        Command::Dump { options, .. } => bulk::read_all(backend, &options),
        command => drop(execute(backend, command, progress)),
    }
}

/// A command in progress, for callers that cannot block in [`execute`].
pub struct Execution<B: Backend> {
    /// `None` once the response has been returned.
    command: Option<Command>,
    is_checked: bool,
    /// The admin command that has no result yet.
    job: Option<B::Job>,
    /// The request that has no reply yet, and its start time.
    pending: Option<(B::Pending, Time)>,
    finished: Vec<FinishedRequest<B::Pending>>,
}

/// A request with its start time, and its result. The request is `None` if it was refused before it started.
type FinishedRequest<P> = (Option<(P, Time)>, Result<OpReport, Error>);

impl<B: Backend> Execution<B> {
    /// Prepares a command; the first poll starts it.
    /// Only [`execute`] runs commands that use files or move virtual time.
    pub fn new(command: Command) -> Execution<B> {
        Execution { command: Some(command), is_checked: false, job: None, pending: None, finished: Vec::new() }
    }

    /// Starts the next request once the previous one has its reply. Returns the response after the last.
    pub fn poll(&mut self, backend: &mut B) -> Option<Result<Response, CommandError>> {
        let command = self.command.as_ref()?;
        if !self.is_checked {
            self.is_checked = true;
            if let Err(refused) = check(command, backend) {
                self.command = None;
                return Some(Err(refused));
            }
        }

        if let Some((name, admin)) = admin_command(command) {
            let result = self.poll_job(backend, admin).transpose()?;
            self.command = None;
            return Some(result.map(admin_response).map_err(|error| interrupted(backend, name, error)));
        }

        loop {
            if let Some((pending, _)) = &mut self.pending {
                let reply = backend.poll(pending)?;
                self.finished.push((self.pending.take(), reply));
            }
            let Some(request) = key_request(command, self.finished.len()) else { break };
            match request.and_then(|request| backend.start(request)) {
                Ok(pending) => self.pending = Some((pending, backend.time().unwrap_or_default())),
                Err(error) => self.finished.push((None, Err(error))),
            }
        }
        let command = self.command.take()?;
        Some(respond(backend, command, std::mem::take(&mut self.finished).into_iter()))
    }

    /// Starts `command` unless it runs already, and returns its result once it has ended.
    fn poll_job(&mut self, backend: &mut B, command: AdminCommand) -> Result<Option<AdminResult>, Error> {
        let administration = backend.administration()?;
        let job = match &mut self.job {
            Some(job) => job,
            none => none.insert(administration.start_job(command)?),
        };
        administration.poll_job(job).transpose()
    }
}

/// Returns the `nth` request of a command, counted from 0, or `None` after its last.
fn key_request(command: &Command, nth: usize) -> Option<Result<KeyRequest, Error>> {
    let put = |value: &[u8]| KeyAction::Put(value.into());
    let (key, action, options) = match command {
        Command::GetMany { keys, options } => (keys.get(nth)?, KeyAction::Get, options),
        Command::PutMany { pairs, options } => {
            let (key, value) = pairs.get(nth)?;
            (key, put(value), options)
        }
        _ if nth > 0 => return None,
        Command::Get { key, options, .. }
        | Command::Exists { key, options }
        | Command::ExplainGet { key, options, .. } => (key, KeyAction::Get, options),
        Command::Put { key, value, options } | Command::ExplainPut { key, value, options, .. } => {
            (key, put(value), options)
        }
        Command::Delete { key, options } => (key, KeyAction::Delete, options),
        Command::Change { key, change, options } | Command::ExplainChange { key, change, options, .. } => {
            (key, KeyAction::Change(change.clone()), options)
        }
        _ => return None,
    };
    Some(KeyRequest::new(key, action, options))
}

/// Returns the name and the request of a command that changes the ring, or all of the data.
fn admin_command(command: &Command) -> Option<(&'static str, AdminCommand)> {
    Some(match command {
        Command::AddNode { id, weight, via } => {
            ("addnode", AdminCommand::AddNode { label: id.clone(), weight: *weight, via: via.clone() })
        }
        Command::RemoveNode { ids, force } => {
            ("removenode", AdminCommand::RemoveNodes { labels: ids.clone(), force: *force })
        }
        Command::Restart { id } => ("restart", AdminCommand::Restart { label: id.clone() }),
        Command::Repair => ("repair", AdminCommand::Repair),
        Command::ClearData { confirmed: true } => ("clear", AdminCommand::ClearData),
        _ => return None,
    })
}

fn admin_response(result: AdminResult) -> Response {
    match result {
        AdminResult::Added(report) => Response::NodeAdded(report),
        AdminResult::Removed(report) => Response::NodeRemoved(report),
        AdminResult::HandedOver { nodes, pairs, notes, took } => Response::Removed { nodes, pairs, notes, took },
        AdminResult::Restarted(report) => Response::Restarted(report),
        AdminResult::Repaired(report) => Response::Repaired(report),
        AdminResult::Cleared(keys) => Response::Cleared(keys),
    }
}

/// Builds the response to a command whose requests have all finished.
fn respond<B: Backend>(
    backend: &mut B,
    command: Command,
    mut finished: impl Iterator<Item = FinishedRequest<B::Pending>>,
) -> Result<Response, CommandError> {
    let mut next = || finished.next().unwrap_or((None, Err(Error::NoNodes)));
    Ok(match command {
        Command::Get { quiet, .. } => Response::Get { read: next().1?.into_read(), quiet },
        Command::Exists { .. } => Response::Exists(next().1?.into_read()),
        Command::Put { value, options, .. } => Response::Put(put_response(backend, next().1?, value, &options)),
        Command::Delete { .. } => Response::Deleted(next().1?.into_written()),
        Command::Change { change, options, .. } => {
            let report = next().1.map_err(|error| with_own_hint(&change, error))?.into_written();
            match report.value.as_deref().map(<[u8]>::to_vec) {
                Some(value) => Response::Put(put_response(backend, OpReport::Written(report), value, &options)),
                None => Response::Deleted(report),
            }
        }
        Command::GetMany { keys, .. } => {
            let results = keys.into_iter().map(|key| KeyResult { key, result: next().1.map(OpReport::into_read) });
            Response::GetMany(results.collect())
        }
        Command::PutMany { pairs, options } => {
            let mut put = |value| next().1.map(|reply| put_response(backend, reply, value, &options));
            Response::PutMany(pairs.into_iter().map(|(key, value)| KeyResult { key, result: put(value) }).collect())
        }
        Command::ExplainPut { key, value, verbose, .. } => {
            explained(backend, "put", key, Some(value), verbose, next())?
        }
        Command::ExplainChange { key, change, verbose, .. } => {
            let (operation, put) = match change {
                KeyChange::Increment(_) => ("incr", None),
                KeyChange::Write { value, .. } => ("put", value.map(|value| value.to_vec())),
            };
            explained(backend, operation, key, put, verbose, next())?
        }
        Command::ExplainGet { key, verbose, .. } => explained(backend, "get", key, None, verbose, next())?,
        Command::Keys { node: None } => {
            let Scanned { found, skipped } = backend.scan()?;
            Response::Keys { keys: found, notes: bulk::skipped_note(&skipped) }
        }
        Command::Count => {
            let Scanned { found, skipped } = backend.key_count()?;
            Response::Count { keys: found, notes: bulk::skipped_note(&skipped) }
        }
        Command::PlanAddNode { id, weight } => Response::Planned(backend.administration()?.addition_plan(&id, weight)?),
        Command::PlanRemoveNode { ids } => Response::Planned(backend.administration()?.removal_plan(&ids)?),
        Command::Consistency { read, write } => set_consistency(backend, read, write)?,
        Command::Kill { id, power_loss: false } => {
            backend.faults()?.kill_node(&id)?;
            Response::Killed { node: id, now: backend.time().unwrap_or_default() }
        }
        Command::Kill { id, power_loss: true } => {
            let report = backend.faults()?.cut_power(&id)?;
            Response::PowerLost { report, now: backend.time().unwrap_or_default() }
        }
        Command::Fault(fault) => change_fault(backend, fault)?,
        Command::ClearScreen => Response::ClearScreen,
        Command::Timing { on } => Response::Timing { on },
        // Only a terminal has a history, and there the shell answers first.
        Command::History { .. } => Response::History(Vec::new()),
        Command::Help { about } => Response::Help(about),
        Command::Exit => Response::Exit,
        command => report(backend, command)?,
    })
}

/// Executes a command that only looks at the cluster.
fn report(backend: &mut impl Backend, command: Command) -> Result<Response, CommandError> {
    Ok(match command {
        Command::Where { key, verbose } => {
            Response::Where { placement: backend.inspection()?.placement(&key)?, key, verbose }
        }
        Command::Keys { node: Some(node) } => {
            Response::Keys { keys: backend.inspection()?.keys_on(&node)?, notes: Vec::new() }
        }
        Command::Nodes => {
            Response::Nodes { nodes: backend.inspection()?.status_reports()?, change: running_change(backend) }
        }
        Command::Show => Response::Show(backend.inspection()?.stats_report()?),
        Command::ShowNamed { name, is_key, verbose } => show_named(backend.inspection()?, name, is_key, verbose)?,
        Command::Stats => Response::Stats(backend.inspection()?.stats_report()?),
        Command::Ring { key, tokens, verbose } => {
            let key = key.map(Key::new).transpose().map_err(Error::from)?;
            Response::Ring { ring: backend.inspection()?.ring_report(), key, tokens, verbose }
        }
        Command::Members { seen_by } => Response::Members(backend.node_views()?.members_report(seen_by.as_deref())?),
        Command::Leader => Response::Leader(backend.node_views()?.leader_report()?),
        Command::Metrics => match backend.node_views()?.metrics_report()? {
            MetricsView::Cluster(report) => Response::Metrics(*report),
            MetricsView::Nodes(counters) => Response::NodeCounters(counters),
        },
        command => simulate(backend, command)?,
    })
}

/// Executes a command that needs a simulator.
fn simulate(backend: &mut impl Backend, command: Command) -> Result<Response, CommandError> {
    let simulator = backend.simulator()?;
    Ok(match command {
        Command::Step { count } => {
            Response::Stepped { events: simulator.step_events(count), now: simulator.virtual_time() }
        }
        Command::Clients(options) => {
            simulator.start_workload(options)?;
            Response::ClientsStarted { options, until: simulator.virtual_time().plus(options.duration) }
        }
        Command::Clock => Response::Clock { now: simulator.virtual_time(), event_hash: simulator.trace_hash() },
        Command::Events { limit, node, kind } => {
            Response::Events(simulator.last_events(limit, node.as_deref(), kind.as_deref())?)
        }
        Command::Check { lists, judges_history: false } => check_invariants(backend, lists, &mut |_| Ok(()))?,
        // The shell runs the following commands, which need a session or clusters of their own.
        Command::Demo { .. } => Response::Demonstrated(Vec::new()),
        Command::Benchmark { ops } => Response::Benchmarked { ops },
        Command::Save { .. } => return Err(needs_session("save")),
        Command::Query(query) => return Err(needs_session(query.spec.name)),
        Command::Source { .. } => return Err(needs_session("source")),
        Command::Lesson { .. } => return Err(needs_session("lesson")),
        // The rest blocks, so only `execute` can run it.
        _ => {
            return Err(
                Error::Unsupported { what: "this command", on: "a server", instead: "type it at the prompt" }.into()
            );
        }
    })
}

fn needs_session(command: &'static str) -> CommandError {
    UsageError::NotHere { command, place: "a chapter", instead: "type it at the prompt".to_owned() }.into()
}

/// Turns a fault on or off.
fn change_fault(backend: &mut impl Backend, command: FaultCommand) -> Result<Response, CommandError> {
    // A backend without faults must be refused before a file of latencies is opened.
    backend.faults()?;
    let fault = match command {
        FaultCommand::Heal { scope } => return Ok(Response::Healed(backend.faults()?.heal_faults(scope))),
        FaultCommand::Resume { id } => return Ok(Response::Faulted(backend.faults()?.resume_node(&id)?)),
        FaultCommand::KillAt { id, at, power_loss } => Fault::ScheduledKill { node: id, at, power_loss },
        FaultCommand::Pause { id } => Fault::Pause { node: id },
        FaultCommand::Partition { mut sides, is_one_way } => {
            if let [side] = &sides[..] {
                sides.push(other_nodes(backend, side)?);
            }
            Fault::Partition { sides, is_one_way }
        }
        FaultCommand::Drop { percent } => Fault::Drop { percent },
        FaultCommand::Duplicate { percent } => Fault::Duplicate { percent },
        FaultCommand::Latency { spec } => Fault::Latency(latency::read(&spec)?),
        FaultCommand::Slow { id, factor } => Fault::Slow { node: id, factor },
        FaultCommand::Skew { id, us } => Fault::Skew { node: id, us },
        FaultCommand::Disk { id, fault } => Fault::Disk { node: id, fault },
    };
    Ok(Response::Faulted(backend.faults()?.inject(fault)?))
}

/// Returns the nodes that are not on `side` of a partition, or E401 if there are none.
fn other_nodes(backend: &mut impl Backend, side: &[String]) -> Result<Vec<String>, CommandError> {
    let nodes = backend.inspection()?.node_reports()?;
    let others: Vec<String> = nodes.into_iter().map(|node| node.id).filter(|node| !side.contains(node)).collect();
    if others.is_empty() { Err(UsageError::NoOtherSide.into()) } else { Ok(others) }
}

/// Sets the default consistency levels that are given, and returns both.
fn set_consistency(backend: &mut impl Backend, read: Option<Level>, write: Option<Level>) -> Result<Response, Error> {
    let administration = backend.administration()?;
    let old = administration.default_levels();
    let levels = Levels { read: read.unwrap_or(old.read), write: write.unwrap_or(old.write) };
    administration.set_default_levels(levels);
    let notes = unreachable_level(backend, levels).into_iter().collect();
    Ok(Response::Consistency { levels, set: read.is_some() || write.is_some(), notes })
}

/// Returns a note if a level needs more replicas than a key has.
fn unreachable_level(backend: &mut impl Backend, Levels { read, write }: Levels) -> Option<String> {
    let replicas = backend.inspection().ok()?.ring_report().tokens.first()?.replicas.len();
    let requests = match [read, write].map(|level| level.need(replicas) > replicas) {
        [true, true] => "reads and writes",
        [true, false] => "reads",
        [false, true] => "writes",
        [false, false] => return None,
    };
    Some(format!("{requests} will fail: a key has only {}", counted(replicas as u64, "replica")))
}

/// Lists the keys of the node called `name`, or else the copies of the key.
fn show_named(cluster: &mut dyn Inspection, name: Vec<u8>, is_key: bool, verbose: bool) -> Result<Response, Error> {
    let ring = cluster.ring_report();
    let Some(node) = ring.owners.iter().find(|owner| !is_key && owner.id.as_bytes() == name) else {
        return Ok(Response::KeyCopies { copies: cluster.replica_copies(&name)?, key: name, verbose });
    };
    let is_primary = |key: &Vec<u8>| Key::new(&key[..]).is_ok_and(|key| ring.replicas(&key).first() == Some(&node.id));
    let (primaries, others) = cluster.keys_on(&node.id)?.into_iter().partition(is_primary);
    Ok(Response::NodeKeys { node: node.id.clone(), primaries, others })
}

fn running_change(backend: &mut impl Backend) -> Option<ChangeUnderWay> {
    backend.inspection().ok()?.running_change()
}

fn explained<B: Backend>(
    backend: &mut B,
    operation: &'static str,
    key: Vec<u8>,
    put: Option<Vec<u8>>,
    verbose: bool,
    (request, reply): FinishedRequest<B::Pending>,
) -> Result<Response, Error> {
    // A request that was refused at once has no course to explain.
    let Some((pending, started)) = request else { return Err(reply.err().unwrap_or(Error::NoNodes)) };
    let explanation = backend.simulator()?.explain_request(&pending, &key, started, reply)?;
    Ok(Response::Explained { operation, key, put, explanation: Box::new(explanation), verbose })
}

fn advance(backend: &mut impl Backend, duration: Time, progress: ProgressFn<'_>) -> Result<Response, CommandError> {
    let simulator = backend.simulator()?;
    let start = simulator.virtual_time();
    let mut events = 0_u64;
    simulator.advance_time(duration, &mut |now| {
        events += 1;
        if events.is_multiple_of(EVENTS_PER_REPORT) {
            // A broken output is reported when the response is written.
            let _ = progress(Milestone::Advanced(now.since(start), duration));
        }
    });

    let now = simulator.virtual_time();
    if now < start.plus(duration) {
        let holds = format!(" at virtual time {}: all earlier events have run", clock(now));
        return Err(CommandError::Stopped { command: "advance", holds });
    }
    Ok(Response::Advanced { now, change: running_change(backend) })
}

fn check_invariants(
    backend: &mut impl Backend,
    lists: bool,
    progress: ProgressFn<'_>,
) -> Result<Response, CommandError> {
    // A broken output is reported when the response is written.
    match backend.simulator()?.check_invariants(&mut |percent| _ = progress(Milestone::Percent(percent))) {
        Some(report) => Ok(Response::Checked { report, lists }),
        None => Err(CommandError::Stopped { command: "check", holds: ": it has no result".to_owned() }),
    }
}

/// Rewords the error of an interrupted ring change, which continues in the background.
fn interrupted(backend: &mut impl Backend, command: &'static str, error: Error) -> CommandError {
    match error {
        Error::ChangeUnfinished { percent } if backend.must_stop() => {
            let holds = format!(
                " at {percent} %: the ring change continues as virtual time advances (at the prompt: advance 5s)"
            );
            CommandError::Stopped { command, holds }
        }
        error => error.into(),
    }
}

/// Replaces the hints that are right only for a plain write.
fn with_own_hint(change: &KeyChange, error: Error) -> Error {
    let hint = match (&error, change) {
        (Error::NoQuorum { reachable, missing, .. }, _) if *reachable <= missing.len() => {
            format!("{}: this needs a majority at every consistency level", node_remedy(missing))
        }
        (_, KeyChange::Increment(_)) if error.is_indeterminate() => {
            "read the key: another incr could count it twice".to_owned()
        }
        _ => return error,
    };
    Error::Relayed(error.diagnostic().hint(hint))
}

fn put_response(backend: &mut impl Backend, reply: OpReport, value: Vec<u8>, options: &RequestOptions) -> PutResponse {
    PutResponse { value, report: reply.into_written(), ttl: options.ttl.zip(backend.time()) }
}

/// Refuses a command that is unconfirmed, outside the limits, or could only be half done.
fn check(command: &Command, backend: &mut impl Backend) -> Result<(), CommandError> {
    match command {
        Command::ClearData { confirmed: false } => return Err(UsageError::NotConfirmed.into()),
        &Command::AddNode { weight, .. } | &Command::PlanAddNode { weight, .. } => {
            UsageError::check_weight(weight, backend.administration()?.base_vnodes())?;
        }
        // Otherwise the put would take effect, and only its explanation would be refused.
        Command::ExplainPut { .. } | Command::ExplainGet { .. } | Command::ExplainChange { .. } => {
            backend.simulator()?;
        }
        // These two are checked whole, before any key is sent.
        Command::GetMany { keys, .. } => keys.iter().try_for_each(|key| check_limits(key, 0, 0))?,
        Command::PutMany { pairs, .. } => {
            let max = backend.max_value();
            pairs.iter().try_for_each(|(key, value)| check_limits(key, value.len(), max))?;
        }
        _ => {}
    }
    Ok(())
}

/// Checks a key, and that a value of `len` bytes has at most `max`.
fn check_limits(key: &[u8], len: usize, max: usize) -> Result<(), Error> {
    Key::new(key)?;
    if len > max { Err(LimitError::Value { len, max }.into()) } else { Ok(()) }
}
