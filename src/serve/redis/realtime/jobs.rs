//! What clients want, each as one async function from its beginning to its answer.
//!
//! A job on keys reads, decides and writes. `KVSIM` carries out a line of the prompt, one statement after the other: what
//! returns at once at the prompt does so here, and nothing else waits for a statement but its own client. A statement on keys has
//! them to itself, as a command of Redis has. Between two statements others write the same keys.
//!
//! # Caveats
//! - Time cannot be moved, and what belongs to a terminal is not there: E147.
//! - In a transaction all clients wait for a line, so that it has no simulated clients at work.

use std::collections::{BTreeMap, VecDeque};

use super::context::{KeyOp, TaskContext};
use super::locks::{LockMode, LockRequest};
use crate::cluster::{self, AdminCommand, AdminResult, Cluster, ReadReport, WriteReport};
use crate::command::backend::BackendRequest;
use crate::command::execute::request;
use crate::command::{Command, CommandError, Execution, ParsedCommand, Response};
use crate::error::Error;
use crate::serve::redis::batch::JobBatch;
use crate::serve::redis::commands::StoreCall;
use crate::serve::redis::engine::{self, HttpCall, Job, JobKind, JobReply, RedisCall, ReplyTo, TxStep};
use crate::serve::redis::keyspace::{Keyspace, stored_keys};
use crate::serve::redis::prompt;
use crate::serve::service::{FoundValue, QuorumInfo, WriteResult};
use crate::types::{Entry, Key, Token};
use crate::wire::resp::Resp;

/// A line of the prompt, cut into statements.
type ParsedLine = VecDeque<Result<ParsedCommand, CommandError>>;

/// Does a job of a client.
pub(super) async fn run(context: TaskContext, job: Job) -> JobReply {
    let ticket = job.ticket;
    if let JobKind::One(RedisCall { store: Some(StoreCall::Prompt { line }), .. }) = &job.work {
        return JobReply::Reply(prompt::reply(run_line(&context, prompt::statements(line), false).await));
    }
    let _locked = context.lock(wants(&job)).await;
    if !job.has_store_call() {
        return run_on_keys(&context, job).await;
    }
    match job.work {
        JobKind::One(call) => JobReply::Reply(run_call(&context, ticket, call).await),
        JobKind::Transaction { watched, steps } => {
            if !watched.is_empty() {
                let work = JobKind::Transaction { watched, steps: Vec::new() };
                match run_on_keys(&context, Job { ticket, work }).await {
                    JobReply::Reply(Resp::Array(_)) => {}
                    called_off => return called_off,
                }
            }
            let mut replies = Vec::new();
            for step in steps {
                replies.push(match step {
                    TxStep::Ready(reply) => reply,
                    TxStep::Call(call) => run_call(&context, ticket, call).await,
                });
            }
            JobReply::Reply(Resp::Array(replies))
        }
        JobKind::Watch(_) => unreachable!("who watches looks at keys alone"),
    }
}

/// Reads, decides and writes.
async fn run_on_keys(context: &TaskContext, job: Job) -> JobReply {
    let mut stretch = JobBatch::new(context.max_value, context.watched_keys.clone());
    let read = {
        let shared = context.shared();
        stretch.begin(vec![job], shared.cluster.now(), shared.unix)
    };
    let found = context.perform(read.iter().cloned().map(KeyOp::Read).collect()).await;
    for (key, found) in read.iter().zip(found) {
        stretch.note(key, found.map(entry).map_err(|error| error.to_string()));
    }
    let writes = stretch.run().iter().map(|write| {
        // A transaction may write a key more than once: its writes begin in order.
        KeyOp::Write(write.key.clone(), write.value.clone(), write.expires)
    });
    for (nth, written) in context.perform(writes.collect()).await.into_iter().enumerate() {
        written.err().into_iter().for_each(|error| stretch.fail(nth, &error.to_string()));
    }
    let mut answer = JobReply::Reply(Resp::Nil);
    stretch.end(&mut |_, given| answer = given);
    answer
}

/// One command, which may be about the whole store.
async fn run_call(context: &TaskContext, ticket: ReplyTo, mut call: RedisCall) -> Resp {
    let call = match call.store.take() {
        Some(StoreCall::FlushDatabase) if !has_only(&context.shared().cluster, call.database) => {
            RedisCall::delete_all(&stored_keys(&mut AllKeys(&context.shared().cluster), call.database))
        }
        Some(StoreCall::FlushAll | StoreCall::FlushDatabase) => {
            let begun = context.shared().cluster.start_admin(AdminCommand::ClearData);
            let done = match begun {
                Ok(mut undertaking) => context.until(|cluster| cluster.poll_admin(&mut undertaking)).await,
                Err(error) => Err(error),
            };
            return match done {
                Ok(AdminResult::Cleared(_)) => Resp::Simple("OK"),
                Ok(done) => unreachable!("a clearing ends with a number of keys: {done:?}"),
                Err(error) => Resp::Error(error.to_string()),
            };
        }
        Some(StoreCall::Prompt { line }) => {
            return prompt::reply(run_line(context, prompt::statements(&line), true).await);
        }
        Some(StoreCall::Look(look)) => return look.answer(&mut AllKeys(&context.shared().cluster), call.database),
        Some(StoreCall::Refused(error)) => return Resp::Error(error),
        None => call,
    };
    match run_on_keys(context, Job { ticket, work: JobKind::One(call) }).await {
        JobReply::Reply(reply) => reply,
        // Nobody watches within a transaction.
        JobReply::Watched(_) => Resp::Nil,
    }
}

/// Carries out the statements of a line, each with its own locks unless it `has_store`.
async fn run_line(
    context: &TaskContext,
    statements: ParsedLine,
    has_store: bool,
) -> Vec<Result<Response, CommandError>> {
    let mut results = Vec::new();
    for statement in statements {
        let wants = if has_store { Vec::new() } else { wants_of(&statement) };
        let _locked = context.lock(wants).await;
        if context.is_forgotten.get() {
            break;
        }
        results.push(match statement {
            Ok(parsed) => run_statement(context, parsed, has_store).await,
            Err(error) => Err(error),
        });
    }
    results
}

async fn run_statement(
    context: &TaskContext,
    parsed: ParsedCommand,
    has_store: bool,
) -> Result<Response, CommandError> {
    let ParsedCommand { spec, command, .. } = parsed;
    let refused = |of, instead| Err(CommandError::NotLive { command: spec.name, of, instead });
    if let Some(instead) = instead(&command) {
        return refused("a cluster in real time", instead);
    }
    if let Command::Clients(options) = command {
        if has_store {
            let instead = "all other clients would wait for it: run it before MULTI or after EXEC";
            return refused("a transaction", instead);
        }
        context.shared().cluster.start_clients(options)?;
        let report = context.until(|cluster| {
            if context.is_forgotten.get() {
                cluster.stop_clients();
            }
            cluster.take_clients()
        });
        return Ok(Response::ClientsEnded(report.await));
    }
    for (key, _) in keys(&command).filter(|(_, is_put)| *is_put) {
        context.watched_keys.note_writes(&Key::new(key));
    }
    let mut execution = Execution::new(command);
    context.until(|cluster| execution.poll(cluster)).await
}

/// Answers what was asked by HTTP. Who asks may be gone by then.
pub(super) async fn answer(context: TaskContext, question: HttpCall) {
    match question {
        HttpCall::Read { key, reply } => {
            let _locked = context.lock(vec![(None, LockMode::Share), (Some(key.clone()), LockMode::Share)]).await;
            let found = context.perform(vec![KeyOp::Read(key)]).await.pop().unwrap_or(Err(Error::NoNodes));
            drop(reply.send(found.map(|found| match found {
                cluster::OpReport::Read(ReadReport { value, version, expires, replicas, acks, needed, .. }) => {
                    let read = value.zip(version).map(|(value, version)| FoundValue { value, version, expires });
                    (read, votes(replicas, acks, needed))
                }
                cluster::OpReport::Written(_) => unreachable!("a get is answered by what was read"),
            })));
        }
        HttpCall::Write { key, value, ttl, reply } => {
            let _locked = context.lock(vec![(None, LockMode::Share), (Some(key.clone()), LockMode::Alone)]).await;
            // To delete what may not be there is no change.
            context.watched_keys.note_writes(value.as_ref().map(|_| &key));
            let now = context.shared().cluster.now();
            let operation = match value {
                Some(_) => KeyOp::Write(key, value, ttl.map(|ttl| now.plus(ttl))),
                None => KeyOp::Delete(key),
            };
            let written = context.perform(vec![operation]).await.pop().unwrap_or(Err(Error::NoNodes));
            drop(reply.send(written.map(|written| match written {
                cluster::OpReport::Written(WriteReport { replicas, acks, needed, version, existed, .. }) => {
                    (WriteResult { version, existed }, votes(replicas, acks, needed))
                }
                cluster::OpReport::Read(_) => unreachable!("a put is answered by what was written"),
            })));
        }
        HttpCall::List { after, limit, reply } => {
            let _locked = context.lock(vec![(None, LockMode::Look)]).await;
            drop(reply.send(context.shared().cluster.list(after.as_ref(), limit)));
        }
        HttpCall::Picture { reply } => drop(reply.send(context.shared().cluster.state_events())),
        HttpCall::Operate { statement, reply } => {
            if let Some(result) = run_line(&context, [Ok(statement)].into(), false).await.pop() {
                drop(reply.send(result));
            }
        }
    }
}

fn votes(replicas: Vec<String>, acks: Vec<String>, needed: usize) -> QuorumInfo {
    QuorumInfo { replicas, acks, needed: u8::try_from(needed).unwrap_or(u8::MAX) }
}

/// What was read.
fn entry(answer: cluster::OpReport) -> Option<Entry> {
    match answer {
        cluster::OpReport::Read(read) => {
            read.version.map(|version| Entry { value: read.value, version, expires: read.expires })
        }
        cluster::OpReport::Written(_) => None,
    }
}

/// What a job has to have before it begins.
fn wants(job: &Job) -> Vec<LockRequest> {
    if let JobKind::One(RedisCall { store: Some(store), .. }) = &job.work {
        return match store {
            StoreCall::FlushAll | StoreCall::FlushDatabase => vec![(None, LockMode::Alone)],
            StoreCall::Look(_) => vec![(None, LockMode::Look)],
            StoreCall::Prompt { .. } | StoreCall::Refused(_) => Vec::new(),
        };
    }
    if job.has_store_call() {
        return vec![(None, LockMode::Alone)];
    }
    let mut keys: BTreeMap<Key, LockMode> = BTreeMap::new();
    job.for_each_key(&mut |key, is_written| {
        let mode = keys.entry(key).or_insert(LockMode::Share);
        *mode = (*mode).max(if is_written { LockMode::Alone } else { LockMode::Share });
    });
    with_store(keys)
}

/// What a statement has to have to itself.
fn wants_of(statement: &Result<ParsedCommand, CommandError>) -> Vec<LockRequest> {
    match statement {
        Ok(ParsedCommand { command: Command::ClearData { confirmed: true }, .. }) => vec![(None, LockMode::Alone)],
        Ok(ParsedCommand { command, .. }) => {
            with_store(keys(command).filter_map(|(key, _)| Some((Key::new(key).ok()?, LockMode::Alone))).collect())
        }
        Err(_) => Vec::new(),
    }
}

/// Who writes several keys keeps out who looks at all.
fn with_store(keys: BTreeMap<Key, LockMode>) -> Vec<LockRequest> {
    let written = keys.values().filter(|mode| **mode == LockMode::Alone).count();
    let store = if written > 1 { LockMode::Several } else { LockMode::Share };
    let store = (!keys.is_empty()).then_some((None, store));
    store.into_iter().chain(keys.into_iter().map(|(key, mode)| (Some(key), mode))).collect()
}

/// The keys of a command, and whether each is put.
fn keys(command: &Command) -> impl Iterator<Item = (&[u8], bool)> {
    (0..).map_while(|nth| request(command, nth)).filter_map(|request| match request {
        BackendRequest::Get(key, _) | BackendRequest::Delete(key, _) => Some((key, false)),
        BackendRequest::Put(key, ..) => Some((key, true)),
        BackendRequest::Admin(_) => None,
    })
}

fn has_only(cluster: &Cluster, database: u8) -> bool {
    let glance = cluster.quick_stats();
    engine::has_only(database, &glance.held, cluster.config().copies, glance.nodes - glance.nodes_up)
}

/// All keys of the nodes that are up.
struct AllKeys<'a>(&'a Cluster);

impl Keyspace for AllKeys<'_> {
    fn page(&mut self, from: Token, limit: usize) -> (Vec<Key>, Option<Token>) {
        self.0.keys_from(from, limit)
    }
}

/// What to do instead of a command that is not for a cluster in real time.
fn instead(command: &Command) -> Option<&'static str> {
    Some(match command {
        Command::Advance { .. } | Command::Step { .. } => "these nodes run in real time: just wait",
        Command::GoTo { .. } | Command::Back { .. } => "its time is that of this machine: the prompt (kvsim) goes back",
        Command::Benchmark { .. } => "redis-benchmark measures it; kvsim benchmark measures this machine",
        Command::Query(_) => crate::command::availability::INSTEAD_OF_QUERY,
        Command::Demo { .. } => "kvsim --demo shows it",
        Command::Lesson { .. } => "kvsim lesson lists them",
        Command::History { .. } => "the terminal has the lines that were typed",
        Command::Timing { .. } => "redis-cli measures it: --latency",
        Command::Exit => "QUIT ends the connection, SIGTERM the server",
        _ => return None,
    })
}
