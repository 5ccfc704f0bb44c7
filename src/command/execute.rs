//! Executes commands on a [`Backend`]. What comes back is data; nothing is printed here.

use super::backend::{Backend, BackendReply, BackendRequest};
use super::error::{CommandError, UsageError};
use super::parse::Command;
use super::render::clock;
use super::response::{KeyResult, LoadProgress, PutResponse, Response};
use super::{dump, load};
use crate::cluster::{AdminCommand, Cluster, RequestOptions, WriteReport, down_note};
use crate::error::Error;
use crate::types::{Key, Levels, LimitError, MAX_VNODES, Time};

/// Called now and then while a long command runs. An error stops a `load`.
pub type ProgressFn<'a> = &'a mut dyn FnMut(Milestone) -> std::io::Result<()>;

/// How far a long command has come.
#[derive(Clone, Copy, Debug)]
pub enum Milestone {
    /// A `load` has read this much.
    Loaded(LoadProgress),
    /// An `advance` or a `goto` has played the first duration out of the second.
    Advanced(Time, Time),
}

/// Events between two reports of an `advance`: some hundredths of a second, so that a short one shows no bar.
const EVENTS_PER_REPORT: u64 = 50_000;

/// Executes `command`, and waits for the answer.
///
/// Errors leave the cluster as it was, but for E202 (see there) and a `load` that stopped in the middle (its error
/// says where). `Command::ClearData` that nobody confirmed is refused: asking is the terminal's business.
///
/// Once the backend is told to stop ([`Cluster::set_interrupt`]), a command that takes long ends with
/// [`CommandError::Stopped`], which says what holds.
pub fn execute(
    backend: &mut impl Backend,
    command: Command,
    progress: ProgressFn<'_>,
) -> Result<Response, CommandError> {
    match command {
        Command::Load { path, options } => load::load(backend, &path, &options, progress).map(Response::Loaded),
        Command::Dump { path, options } => dump::dump(backend, &path, &options),
        Command::Advance { duration } => advance(backend.cluster(), duration, progress),
        Command::GoTo { time } if time >= backend.cluster().now() => {
            let duration = time.since(backend.cluster().now());
            advance(backend.cluster(), duration, progress)
        }
        Command::Back { .. } | Command::GoTo { .. } => Err(CommandError::CannotUndo {
            why: "no commands were recorded".to_owned(),
            remedy: "try it at the prompt",
        }),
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

/// Executes a command again, of which nothing but its effect on the cluster is wanted: nothing is answered, and no file written.
pub fn repeat(cluster: &mut Cluster, command: Command, progress: ProgressFn<'_>) {
    match command {
        Command::Dump { options, .. } => dump::read(cluster, &options),
        command => drop(execute(cluster, command, progress)),
    }
}

/// A command under way, for who has other things to do meanwhile.
#[derive(Debug)]
pub struct Execution<P> {
    command: Option<Command>,
    /// The request that has no answer yet, and when it began.
    pending: Option<(P, Time)>,
    answers: Vec<FinishedRequest<P>>,
}

/// What came of a request. The first field is missing where it was refused before it began.
type FinishedRequest<P> = (Option<(P, Time)>, Result<BackendReply, Error>);

impl<P> Execution<P> {
    /// Begins with the first poll. Commands that take files or move virtual time are for [`execute`] alone.
    pub fn new(command: Command) -> Execution<P> {
        Execution { command: Some(command), pending: None, answers: Vec::new() }
    }

    /// Makes the next request once the last is answered. Gives the answer to the command when there is no more.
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
        Some(answer(backend, command, std::mem::take(&mut self.answers).into_iter()))
    }
}

/// The requests that a command makes, one after the other.
pub(crate) fn request(command: &Command, nth: usize) -> Option<BackendRequest<'_>> {
    match command {
        Command::GetMany { keys, options } => return keys.get(nth).map(|key| BackendRequest::Get(key, options)),
        Command::PutMany { pairs, options } => {
            return pairs.get(nth).map(|(key, value)| BackendRequest::Put(key, value, options));
        }
        _ if nth > 0 => return None,
        _ => {}
    }
    Some(match command {
        Command::Get { key, options, .. } | Command::Exists { key, options } | Command::ExplainGet { key, options } => {
            BackendRequest::Get(key, options)
        }
        Command::Put { key, value, options } | Command::ExplainPut { key, value, options } => {
            BackendRequest::Put(key, value, options)
        }
        Command::Delete { key, options } => BackendRequest::Delete(key, options),
        Command::AddNode { id, weight, via } => {
            BackendRequest::Admin(AdminCommand::AddNode { label: id.clone(), weight: *weight, via: via.clone() })
        }
        Command::RemoveNode { ids, force } => {
            BackendRequest::Admin(AdminCommand::RemoveNodes { labels: ids.clone(), force: *force })
        }
        Command::Restart { id } => BackendRequest::Admin(AdminCommand::Restart { label: id.clone() }),
        Command::Repair => BackendRequest::Admin(AdminCommand::Repair),
        Command::ClearData { confirmed: true } => BackendRequest::Admin(AdminCommand::ClearData),
        _ => return None,
    })
}

/// The answer to a command whose requests were answered.
fn answer<B: Backend>(
    backend: &mut B,
    command: Command,
    mut answers: impl Iterator<Item = FinishedRequest<B::Pending>>,
) -> Result<Response, CommandError> {
    let mut next = || answers.next().unwrap_or((None, Err(Error::NoNodes)));
    Ok(match command {
        Command::Get { quiet, .. } => Response::Get { read: next().1?.read(), quiet },
        Command::Exists { .. } => Response::Exists(next().1?.read()),
        Command::Put { value, options, .. } => {
            Response::Put(written(next().1?.written(), value, &options, backend.time()))
        }
        Command::Delete { .. } => Response::Deleted(next().1?.written()),
        Command::GetMany { keys, .. } => {
            let each = keys.into_iter().map(|key| KeyResult { key, result: next().1.map(BackendReply::read) });
            Response::GetMany(each.collect())
        }
        Command::PutMany { pairs, options } => {
            let each = pairs.into_iter().map(|(key, value)| {
                let report = next().1.map(BackendReply::written);
                KeyResult { key, result: report.map(|report| written(report, value, &options, backend.time())) }
            });
            Response::PutMany(each.collect())
        }
        Command::ExplainPut { key, value, .. } => explained(backend, key, Some(value), next())?,
        Command::ExplainGet { key, .. } => explained(backend, key, None, next())?,
        Command::AddNode { .. } => next().1.map_err(|error| stopped(backend, "addnode", error))?.done(),
        Command::RemoveNode { .. } => next().1.map_err(|error| stopped(backend, "removenode", error))?.done(),
        Command::Restart { .. } => next().1.map_err(|error| stopped(backend, "restart", error))?.done(),
        Command::Repair => next().1.map_err(|error| stopped(backend, "repair", error))?.done(),
        Command::ClearData { .. } => next().1?.done(),
        Command::PlanAddNode { id, weight } => Response::Planned(backend.addition_plan(&id, weight)?),
        Command::PlanRemoveNode { ids } => Response::Planned(backend.removal_plan(&ids)?),
        Command::Where { key } => {
            let placement = backend.placement(&key)?;
            Response::Where { key, placement }
        }
        Command::Keys { node } => Response::Keys {
            keys: backend.key_list(node.as_deref())?,
            notes: if node.is_none() { not_asked(backend) } else { Vec::new() },
        },
        Command::Count => Response::Count { keys: backend.key_count()?, notes: not_asked(backend) },
        Command::Nodes => Response::Nodes { nodes: backend.node_reports()?, change: backend.running_change() },
        Command::Show => Response::Show(backend.stats_report()?),
        Command::Stats => Response::Stats(backend.stats_report()?),
        Command::Status { seen_by } => {
            let nodes = backend.status_reports(seen_by.as_deref())?;
            let change = backend.running_change().filter(|_| seen_by.is_none());
            Response::Status { nodes, seen_by, change }
        }
        Command::Members { seen_by } => Response::Members(backend.members_report(seen_by.as_deref())?),
        Command::Leader => Response::Leader(backend.leader_report()?),
        Command::Ring { tokens } => Response::Ring { ring: backend.ring_report(), tokens },
        Command::Metrics => backend.metrics_report()?,
        Command::Kill { id, power_loss } => backend.kill_node(id, power_loss)?,
        Command::Fault(fault) => backend.inject_fault(fault)?,
        Command::Consistency { read, write } => {
            let known = backend.levels();
            let levels = Levels { read: read.unwrap_or(known.read), write: write.unwrap_or(known.write) };
            backend.set_levels(levels);
            Response::Consistency { levels, set: read.is_some() || write.is_some() }
        }
        Command::ClearScreen => Response::ClearScreen,
        Command::Timing { on } => Response::Timing { on },
        // Only a terminal has one: there the shell answers.
        Command::History { .. } => Response::History(Vec::new()),
        Command::Help { about } => Response::Help(about),
        Command::Exit => Response::Exit,
        command => on_simulated(backend.cluster(), command)?,
    })
}

/// Which nodes a list of all keys is without.
fn not_asked(backend: &mut impl Backend) -> Vec<String> {
    down_note(&backend.nodes_not_asked(), "keys that only it holds are missing", "keys that only they hold are missing")
}

/// Executes what only a simulated cluster has: virtual time, and what is seen from outside.
fn on_simulated(cluster: &mut Cluster, command: Command) -> Result<Response, CommandError> {
    Ok(match command {
        Command::Step { count } => {
            let events = cluster.step_traced(count);
            Response::Stepped { events, now: cluster.now() }
        }
        Command::Clients(options) => {
            cluster.start_clients(options)?;
            Response::ClientsStarted { options, until: cluster.now().plus(options.duration) }
        }
        Command::Clock => Response::Clock { now: cluster.now(), event_hash: cluster.event_hash() },
        Command::Events { limit, node, kind } => {
            Response::Events(cluster.events(limit, node.as_deref(), kind.as_deref())?)
        }
        Command::Check { lists } => Response::Checked { report: cluster.check(), lists },
        // What has clusters of its own is the shell's.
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
    (request, answer): FinishedRequest<B::Pending>,
) -> Result<Response, Error> {
    let Some((operation, began)) = request else { return answer.map(BackendReply::done) };
    let answer = answer.map(|answer| match answer {
        BackendReply::Operation(answer) => answer,
        BackendReply::Done(response) => unreachable!("an operation is no administrator's: {response:?}"),
    });
    let explanation = backend.explanation(&operation, &key, began, answer)?;
    Ok(Response::Explained { key, put, explanation: Box::new(explanation) })
}

fn advance(cluster: &mut Cluster, duration: Time, progress: ProgressFn<'_>) -> Result<Response, CommandError> {
    let (start, mut events) = (cluster.now(), 0_u64);
    let until = start.plus(duration);
    cluster.advance_with_progress(duration, |now| {
        events += 1;
        if events.is_multiple_of(EVENTS_PER_REPORT) {
            // If the output is broken, the answer finds that out.
            let _ = progress(Milestone::Advanced(now.since(start), duration));
        }
    });
    if cluster.now() < until {
        let holds = format!(" at virtual time {}: what was due until then has happened", clock(cluster.now()));
        return Err(CommandError::Stopped { command: "advance", holds });
    }
    Ok(Response::Advanced { now: cluster.now(), change: cluster.change_under_way() })
}

/// A change of the ring that is interrupted goes on beside the commands that follow.
fn stopped(backend: &mut impl Backend, command: &'static str, error: Error) -> CommandError {
    match error {
        Error::ChangeUnfinished { percent } if backend.must_stop() => {
            let holds = format!(
                " at {percent} %: the ring change goes on while virtual time moves (at the prompt: advance 5s)"
            );
            CommandError::Stopped { command, holds }
        }
        error => error.into(),
    }
}

fn written(report: WriteReport, value: Vec<u8>, options: &RequestOptions, now: Option<Time>) -> PutResponse {
    PutResponse { value, report, ttl: options.ttl.zip(now) }
}

/// Refuses a command that cannot be meant, or is outside the limits: of several keys as a whole, while nothing is written.
fn check(command: &Command, backend: &mut impl Backend) -> Result<(), CommandError> {
    match command {
        Command::ClearData { confirmed: false } => Err(UsageError::NotConfirmed.into()),
        Command::AddNode { weight, .. } | Command::PlanAddNode { weight, .. } => {
            Ok(check_weight(*weight, backend.base_vnodes())?)
        }
        Command::GetMany { .. } | Command::PutMany { .. } => {
            let max = backend.max_value();
            for request in (0..).map_while(|nth| request(command, nth)) {
                let (key, len) = match request {
                    BackendRequest::Put(key, value, _) => (key, value.len()),
                    BackendRequest::Get(key, _) | BackendRequest::Delete(key, _) => (key, 0),
                    BackendRequest::Admin(_) => continue,
                };
                Key::new(key).map_err(Error::from)?;
                if len > max {
                    return Err(Error::from(LimitError::Value { len, max }).into());
                }
            }
            Ok(())
        }
        _ => Ok(()),
    }
}

/// E401 for a weight that gives a node no token, or too many.
fn check_weight(weight: f64, vnodes: u16) -> Result<(), UsageError> {
    let tokens = (weight * f64::from(vnodes)).round();
    if tokens >= 1.0 && tokens <= f64::from(MAX_VNODES) {
        return Ok(());
    }
    Err(UsageError::BadWeight { weight, tokens, vnodes })
}
