//! Executes commands on a [`Backend`]. The results are data; nothing is printed here.

use super::backend::{Backend, BackendReply, BackendRequest};
use super::render::{clock, counted};
use super::response::{KeyResult, LoadProgress, PutResponse};
use super::{Command, CommandError, Response, UsageError, bulk};
use crate::api::summary::down_note;
use crate::api::{AdminCommand, Error, RequestOptions};
use crate::cluster::Cluster;
use crate::types::{Key, Levels, LimitError, Time};

/// A callback that a long command calls now and then. An error from it stops a `load`.
pub type ProgressFn<'a> = &'a mut dyn FnMut(Milestone) -> std::io::Result<()>;

/// The progress of a long command.
#[derive(Clone, Copy, Debug)]
pub enum Milestone {
    /// A `load` has read this much.
    Loaded(LoadProgress),
    /// A `fill` has written the first number of keys out of the second.
    Filled(u64, u64),
    /// An `advance` or a `goto` has played the first duration out of the second.
    Advanced(Time, Time),
}

/// The events between two reports of an `advance`. They take some hundredths of a second, so a short one shows no bar.
const EVENTS_PER_REPORT: u64 = 50_000;

/// Executes `command`, and waits for its response.
///
/// # Errors
/// An error leaves the cluster unchanged, except for a write that timed out (E202) and a `load` or `fill` that
/// stopped in the middle. An unconfirmed [`Command::ClearData`] is refused: the terminal has to ask first. After an interrupt
/// ([`Cluster::set_interrupt`]), a long command ends with [`CommandError::Stopped`].
pub fn execute(
    backend: &mut impl Backend,
    command: Command,
    progress: ProgressFn<'_>,
) -> Result<Response, CommandError> {
    match command {
        Command::Load { path, options } => bulk::load(backend, &path, &options, progress).map(Response::Loaded),
        Command::Fill { keys, options } => bulk::fill(backend, keys, &options, progress),
        Command::Dump { path, options } => bulk::dump(backend, &path, &options),
        Command::Advance { duration } => advance(backend.cluster(), duration, progress),
        Command::GoTo { time } if time >= backend.cluster().now() => {
            let duration = time.since(backend.cluster().now());
            advance(backend.cluster(), duration, progress)
        }
        Command::Back { .. } | Command::GoTo { .. } => {
            Err(CommandError::CannotUndo { why: "no commands were recorded".into(), remedy: "try it at the prompt" })
        }
        command => {
            let mut execution = Execution::new(command);
            loop {
                if let Some(answer) = execution.poll(backend) {
                    return answer;
                }
                backend.pass_time();
            }
        }
    }
}

/// Replays a command for its effect on the cluster alone: the response is dropped, and no file is written.
pub fn repeat(cluster: &mut Cluster, command: Command, progress: ProgressFn<'_>) {
    match command {
        Command::Dump { options, .. } => bulk::read_all(cluster, &options),
        command => drop(execute(cluster, command, progress)),
    }
}

/// A command in progress, for callers that cannot block in [`execute`].
#[derive(Debug)]
pub struct Execution<P> {
    command: Option<Command>,
    /// The request that has no reply yet, and its start time.
    pending: Option<(P, Time)>,
    answers: Vec<FinishedRequest<P>>,
}

/// A request with its start time, and its result. The request is `None` if it was refused before it started.
type FinishedRequest<P> = (Option<(P, Time)>, Result<BackendReply, Error>);

impl<P> Execution<P> {
    /// Prepares a command; the first poll starts it.
    /// Only [`execute`] runs commands that use files or move virtual time.
    pub fn new(command: Command) -> Execution<P> {
        Execution { command: Some(command), pending: None, answers: Vec::new() }
    }

    /// Starts the next request once the previous one has its reply. Returns the response after the last.
    pub fn poll(&mut self, backend: &mut impl Backend<Pending = P>) -> Option<Result<Response, CommandError>> {
        let command = self.command.as_ref()?;
        if self.pending.is_none()
            && let Err(refused) = check(command, backend)
        {
            self.command = None;
            return Some(Err(refused));
        }
        loop {
            if let Some((pending, _)) = &mut self.pending {
                let answer = backend.poll(pending)?;
                self.answers.push((self.pending.take(), answer));
            }
            let Some(request) = request(command, self.answers.len()) else { break };
            match backend.start(request) {
                Ok(pending) => self.pending = Some((pending, backend.time().unwrap_or_default())),
                Err(error) => self.answers.push((None, Err(error))),
            }
        }
        let command = self.command.take()?;
        Some(respond(backend, command, std::mem::take(&mut self.answers).into_iter()))
    }
}

/// Returns the `nth` request of a command, counted from 0, or `None` after its last.
pub(crate) fn request(command: &Command, nth: usize) -> Option<BackendRequest<'_>> {
    use BackendRequest::{Admin, Delete, Get, Put};
    Some(match command {
        Command::GetMany { keys, options } => Get(keys.get(nth)?, options),
        Command::PutMany { pairs, options } => pairs.get(nth).map(|(key, value)| Put(key, value, options))?,
        _ if nth > 0 => return None,
        Command::Get { key, options, .. } | Command::Exists { key, options } => Get(key, options),
        Command::ExplainGet { key, options, .. } => Get(key, options),
        Command::Put { key, value, options } | Command::ExplainPut { key, value, options, .. } => {
            Put(key, value, options)
        }
        Command::Delete { key, options } => Delete(key, options),
        Command::AddNode { id, weight, via } => {
            Admin(AdminCommand::AddNode { label: id.clone(), weight: *weight, via: via.clone() })
        }
        Command::RemoveNode { ids, force } => Admin(AdminCommand::RemoveNodes { labels: ids.clone(), force: *force }),
        Command::Restart { id } => Admin(AdminCommand::Restart { label: id.clone() }),
        Command::Repair => Admin(AdminCommand::Repair),
        Command::ClearData { confirmed: true } => Admin(AdminCommand::ClearData),
        _ => return None,
    })
}

/// Builds the response to a command whose requests have all finished.
fn respond<B: Backend>(
    backend: &mut B,
    command: Command,
    mut answers: impl Iterator<Item = FinishedRequest<B::Pending>>,
) -> Result<Response, CommandError> {
    let mut next = || answers.next().unwrap_or((None, Err(Error::NoNodes)));
    Ok(match command {
        Command::Get { quiet, .. } => Response::Get { read: next().1?.read(), quiet },
        Command::Exists { .. } => Response::Exists(next().1?.read()),
        Command::Put { value, options, .. } => Response::Put(put_response(backend, next().1?, value, &options)),
        Command::Delete { .. } => Response::Deleted(next().1?.written()),
        Command::GetMany { keys, .. } => {
            let results = keys.into_iter().map(|key| KeyResult { key, result: next().1.map(BackendReply::read) });
            Response::GetMany(results.collect())
        }
        Command::PutMany { pairs, options } => {
            let mut put = |value| next().1.map(|reply| put_response(backend, reply, value, &options));
            Response::PutMany(pairs.into_iter().map(|(key, value)| KeyResult { key, result: put(value) }).collect())
        }
        Command::ExplainPut { key, value, verbose, .. } => explained(backend, key, Some(value), verbose, next())?,
        Command::ExplainGet { key, verbose, .. } => explained(backend, key, None, verbose, next())?,
        Command::AddNode { .. } => next().1.map_err(|error| interrupted(backend, "addnode", error))?.done(),
        Command::RemoveNode { .. } => next().1.map_err(|error| interrupted(backend, "removenode", error))?.done(),
        Command::Restart { .. } => next().1.map_err(|error| interrupted(backend, "restart", error))?.done(),
        Command::Repair => next().1.map_err(|error| interrupted(backend, "repair", error))?.done(),
        Command::ClearData { .. } => next().1?.done(),
        Command::PlanAddNode { id, weight } => Response::Planned(backend.addition_plan(&id, weight)?),
        Command::PlanRemoveNode { ids } => Response::Planned(backend.removal_plan(&ids)?),
        Command::Where { key, verbose } => Response::Where { placement: backend.placement(&key)?, key, verbose },
        Command::Keys { node } => Response::Keys {
            keys: backend.key_list(node.as_deref())?,
            notes: if node.is_none() { not_asked(backend) } else { Vec::new() },
        },
        Command::Count => Response::Count { keys: backend.key_count()?, notes: not_asked(backend) },
        Command::Nodes => Response::Nodes { nodes: backend.node_reports()?, change: backend.running_change() },
        Command::Show => Response::Show(backend.stats_report()?),
        Command::ShowNamed { name, is_key, verbose } => show_named(backend, name, is_key, verbose)?,
        Command::Stats => Response::Stats(backend.stats_report()?),
        Command::Status { seen_by } => {
            let nodes = backend.status_reports(seen_by.as_deref())?;
            let change = backend.running_change().filter(|_| seen_by.is_none());
            Response::Status { nodes, seen_by, change }
        }
        Command::Members { seen_by } => Response::Members(backend.members_report(seen_by.as_deref())?),
        Command::Leader => Response::Leader(backend.leader_report()?),
        Command::Ring { key, tokens, verbose } => {
            let key = key.map(Key::new).transpose().map_err(Error::from)?;
            Response::Ring { ring: backend.ring_report(), key, tokens, verbose }
        }
        Command::Metrics => backend.metrics_report()?,
        Command::Kill { id, power_loss } => backend.kill_node(id, power_loss)?,
        Command::Fault(fault) => backend.inject_fault(fault)?,
        Command::Consistency { read, write } => {
            let old = backend.levels();
            let levels = Levels { read: read.unwrap_or(old.read), write: write.unwrap_or(old.write) };
            backend.set_levels(levels);
            let notes = unreachable_level(backend, levels).into_iter().collect();
            Response::Consistency { levels, set: read.is_some() || write.is_some(), notes }
        }
        Command::ClearScreen => Response::ClearScreen,
        Command::Timing { on } => Response::Timing { on },
        // Only a terminal has a history, and there the shell answers first.
        Command::History { .. } => Response::History(Vec::new()),
        Command::Help { about } => Response::Help(about),
        Command::Exit => Response::Exit,
        command => on_simulated(backend.cluster(), command)?,
    })
}

/// Returns a note if a level needs more replicas than a key has.
fn unreachable_level(backend: &mut impl Backend, Levels { read, write }: Levels) -> Option<String> {
    let replicas = backend.ring_report().tokens.first()?.replicas.len();
    let requests = match [read, write].map(|level| level.need(replicas) > replicas) {
        [true, true] => "reads and writes",
        [true, false] => "reads",
        [false, true] => "writes",
        [false, false] => return None,
    };
    Some(format!("{requests} will fail: a key has only {}", counted(replicas as u64, "replica")))
}

/// Lists the keys of the node called `name`, or else the copies of the key.
fn show_named(
    backend: &mut impl Backend,
    name: Vec<u8>,
    is_key: bool,
    verbose: bool,
) -> Result<Response, CommandError> {
    let ring = backend.ring_report();
    let Some(node) = ring.owners.iter().find(|owner| !is_key && owner.id.as_bytes() == name) else {
        return Ok(Response::KeyCopies { copies: backend.replica_copies(&name)?, key: name, verbose });
    };
    let is_primary = |key: &Vec<u8>| Key::new(&key[..]).is_ok_and(|key| ring.replicas(&key).first() == Some(&node.id));
    let (primaries, others) = backend.key_list(Some(&node.id))?.into_iter().partition(is_primary);
    Ok(Response::NodeKeys { node: node.id.clone(), primaries, others })
}

/// Returns a note that names the nodes whose keys are missing from a list or a count.
fn not_asked(backend: &mut impl Backend) -> Vec<String> {
    down_note(&backend.nodes_not_asked(), "keys that only it holds are missing", "keys that only they hold are missing")
}

/// Executes a command that only a simulated cluster has.
fn on_simulated(cluster: &mut Cluster, command: Command) -> Result<Response, CommandError> {
    Ok(match command {
        Command::Step { count } => Response::Stepped { events: cluster.step_traced(count), now: cluster.now() },
        Command::Clients(options) => {
            cluster.start_clients(options)?;
            Response::ClientsStarted { options, until: cluster.now().plus(options.duration) }
        }
        Command::Clock => Response::Clock { now: cluster.now(), event_hash: cluster.event_hash() },
        Command::Events { limit, node, kind } => {
            Response::Events(cluster.events(limit, node.as_deref(), kind.as_deref())?)
        }
        Command::Check { lists } => Response::Checked { report: cluster.check(), lists },
        // The shell runs the following commands, which need a session or clusters of their own.
        Command::Demo { .. } => Response::Demonstrated(Vec::new()),
        Command::Save { .. } => return Err(needs_session("save")),
        Command::Query(query) => return Err(needs_session(query.spec.name)),
        Command::Source { .. } => return Err(needs_session("source")),
        Command::Lesson { .. } => return Err(needs_session("lesson")),
        Command::Benchmark { ops } => Response::Benchmarked { ops },
        command => unreachable!("every other command is answered above: {command:?}"),
    })
}

fn needs_session(command: &'static str) -> CommandError {
    UsageError::NotHere { command, place: "a chapter", instead: "type it at the prompt".to_owned() }.into()
}

fn explained<B: Backend>(
    backend: &mut B,
    key: Vec<u8>,
    put: Option<Vec<u8>>,
    verbose: bool,
    (request, answer): FinishedRequest<B::Pending>,
) -> Result<Response, Error> {
    let Some((pending, began)) = request else { return answer.map(BackendReply::done) };
    let Some(id) = B::operation_id(&pending) else { unreachable!("only simulated operations are explained") };
    let report = answer.map(|reply| match reply {
        BackendReply::Operation(report) => report,
        BackendReply::Done(response) => unreachable!("not the reply to an operation: {response:?}"),
    });
    let explanation = backend.cluster().explain(id, &key, began, report)?;
    Ok(Response::Explained { key, put, explanation: Box::new(explanation), verbose })
}

fn advance(cluster: &mut Cluster, duration: Time, progress: ProgressFn<'_>) -> Result<Response, CommandError> {
    let (start, mut events) = (cluster.now(), 0_u64);
    let until = start.plus(duration);
    cluster.advance_with_progress(duration, |now| {
        events += 1;
        if events.is_multiple_of(EVENTS_PER_REPORT) {
            // A broken output is reported when the response is written.
            let _ = progress(Milestone::Advanced(now.since(start), duration));
        }
    });
    if cluster.now() < until {
        let holds = format!(" at virtual time {}: all earlier events have run", clock(cluster.now()));
        return Err(CommandError::Stopped { command: "advance", holds });
    }
    Ok(Response::Advanced { now: cluster.now(), change: cluster.change_under_way() })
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

fn put_response(
    backend: &mut impl Backend,
    reply: BackendReply,
    value: Vec<u8>,
    options: &RequestOptions,
) -> PutResponse {
    PutResponse { value, report: reply.written(), ttl: options.ttl.zip(backend.time()) }
}

/// Refuses a command that is unconfirmed or outside the limits.
/// `mput` and `mget` are checked whole, before any key is sent.
fn check(command: &Command, backend: &mut impl Backend) -> Result<(), CommandError> {
    match command {
        Command::ClearData { confirmed: false } => return Err(UsageError::NotConfirmed.into()),
        &Command::AddNode { weight, .. } | &Command::PlanAddNode { weight, .. } => {
            UsageError::check_weight(weight, backend.base_vnodes())?;
        }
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
