//! Each kind of job as one async function, from its arrival to its reply.
//!
//! A job on keys reads, decides and writes. `KVSIM` runs the statements of a line one after the other, and only its own client
//! waits for it. A statement locks its keys like a Redis command; between two statements other clients may write them.
//!
//! # Caveats
//! - Commands that move time or need a terminal are rejected with E147.
//! - In a transaction all clients wait for a line, so it may not start simulated clients.

use std::collections::BTreeMap;

use super::context::{Reactor, TaskContext};
use super::locks::{LockMode, LockRequest};
use crate::api::{AdminCommand, Error, KeyAction, KeyRequest, OpReport, ReadReport};
use crate::cluster::Cluster;
use crate::command::{Command, CommandError, Execution, ParsedCommand, Response};
use crate::node::ClientOp;
use crate::server::redis::batch::{JobBatch, KEYS_PER_FETCH};
use crate::server::redis::commands::{OK, StoreCall};
use crate::server::redis::engine::{self, HttpCall, Job, JobKind, RedisCall, ReplyTo, TxStep};
use crate::server::redis::resp::Resp;
use crate::server::redis::working_set::QueuedWrite;
use crate::server::redis::{keyspace, prompt};
use crate::types::{Entry, Key};

type StatementResult = Result<Response, CommandError>;

/// Runs a client's job.
pub async fn run(context: &TaskContext, kind: JobKind) -> Resp {
    let _locked = context.lock(job_locks(&kind)).await;
    let has_store_call = kind.has_store_call();
    match kind {
        JobKind::One(call) => run_call(context, call, false).await,
        JobKind::Transaction { watched, steps } if has_store_call => {
            // A transaction without steps only checks the watched keys. Any reply but an array ends it.
            let checked = run_on_keys(context, JobKind::Transaction { watched, steps: Vec::new() }).await;
            let Resp::Array(mut replies) = checked else { return checked };
            for step in steps {
                replies.push(match step {
                    TxStep::Ready(reply) => reply,
                    TxStep::Call(call) => run_call(context, call, true).await,
                });
            }
            Resp::Array(replies)
        }
        kind => run_on_keys(context, kind).await,
    }
}

/// Runs a job on keys as a batch of its own.
async fn run_on_keys(context: &TaskContext, kind: JobKind) -> Resp {
    // The block ends the borrow of the reactor, which must not be held across an `await`.
    let (mut batch, keys) = {
        let Reactor { cluster, unix, max_value, watched_keys, .. } = &*context.reactor();
        let mut batch = JobBatch::new(*max_value, watched_keys.clone());
        let keys = batch.begin(vec![Job { reply_to: ReplyTo::default(), kind }], cluster.now(), *unix);
        (batch, keys)
    };

    let entry = |ReadReport { value, version, expires, .. }| version.map(|version| Entry::new(value, version, expires));
    for keys in keys.chunks(KEYS_PER_FETCH) {
        let reads = keys.iter().map(|key| (key.clone(), ClientOp::Get)).collect();
        for (key, result) in keys.iter().zip(context.perform(reads).await) {
            batch.keys.load(key, result.map(OpReport::into_read).map(entry));
        }
    }

    for group in batch.run() {
        let put = |write: &QueuedWrite| {
            // A tombstone has no expiry.
            let expires = write.value.as_ref().and(write.expires);
            (write.key.clone(), ClientOp::Put { value: write.value.clone(), expires })
        };
        let request = group.transaction(&batch.keys).and_then(|it| KeyRequest::transaction(it, &Default::default()));
        let operations = match request {
            Some(KeyRequest { key, action, .. }) => vec![(key, action.into_op(None))],
            None => batch.keys.writes[group.writes.clone()].iter().map(put).collect(),
        };
        for (write, result) in group.writes.zip(context.perform(operations).await) {
            if let Err(error) = result {
                batch.fail(write, &error);
            }
        }
    }

    let mut result = Resp::Nil;
    batch.finish(&mut |_, reply| result = reply);
    result
}

/// Runs one command. A transaction that has a command on the whole store holds the store's lock.
async fn run_call(context: &TaskContext, mut call: RedisCall, in_transaction: bool) -> Resp {
    let pager = |from, limit| context.reactor().cluster.world().keys_from(from, limit);
    match call.store.take() {
        None => run_on_keys(context, JobKind::One(call)).await,
        Some(StoreCall::Query(query)) => query.answer(&pager, call.database),
        // A clear would empty the other databases too, so this one's keys are deleted by name.
        Some(StoreCall::FlushDatabase) if !is_only_database(&context.reactor().cluster, call.database) => {
            let delete = RedisCall::delete_all(keyspace::all_keys(&pager, call.database));
            run_on_keys(context, JobKind::One(delete)).await
        }
        Some(StoreCall::FlushAll | StoreCall::FlushDatabase) => {
            clear(context).await.unwrap_or_else(|error| Resp::Error(error.to_string()))
        }
        Some(StoreCall::Prompt(line)) => {
            let mut output = prompt::LineOutput::default();
            for statement in prompt::statements(&line) {
                let Some(result) = run_statement(context, statement, in_transaction).await else { break };
                output.push(&result);
            }
            output.into_reply()
        }
        Some(StoreCall::Invalid(error)) => Resp::Error(error),
    }
}

async fn clear(context: &TaskContext) -> Result<Resp, Error> {
    let mut job = context.reactor().cluster.start_admin(AdminCommand::ClearData)?;
    context.until(|reactor| reactor.cluster.poll_admin(&mut job)).await?;
    Ok(OK)
}

/// Locks the keys of a statement, unless its transaction holds the store, and executes it. Returns `None` if the client has
/// disconnected by then.
async fn run_statement(
    context: &TaskContext,
    statement: Result<ParsedCommand, CommandError>,
    in_transaction: bool,
) -> Option<StatementResult> {
    let locks = match &statement {
        Ok(parsed) if !in_transaction => statement_locks(&parsed.command),
        _ => Vec::new(),
    };
    let _locked = context.lock(locks).await;
    if context.is_cancelled() {
        return None;
    }

    match statement {
        Ok(parsed) => Some(execute(context, parsed, in_transaction).await),
        Err(error) => Some(Err(error)),
    }
}

async fn execute(context: &TaskContext, statement: ParsedCommand, in_transaction: bool) -> StatementResult {
    let ParsedCommand { spec, command, .. } = statement;
    let unavailable = |on, instead| Err(Error::Unsupported { what: spec.name, on, instead }.into());
    if let Some(instead) = alternative(&command) {
        return unavailable("a cluster in real time", instead);
    }

    if let Command::Clients(options) = command {
        if in_transaction {
            let instead = "all other clients would wait for it: run it before MULTI or after EXEC";
            return unavailable("a transaction", instead);
        }
        let receiver = context.reactor().cluster.start_own_clients(options)?;
        let report = context.until(|Reactor { cluster, waits, .. }| {
            let report = receiver.try_recv().ok();
            // Once these clients have ended, those that run are another job's.
            if report.is_none() && waits.cancelled.contains(&context.id) {
                cluster.stop_clients();
            }
            report
        });
        return Ok(Response::ClientsEnded(Box::new(report.await)));
    }

    let put = statement_keys(&command).filter(|(_, is_put)| *is_put);
    let put: Vec<Key> = put.filter_map(|(key, _)| Key::new(key).ok()).collect();
    let mut execution = Execution::new(command);
    let result = context.until(|reactor| execution.poll(&mut reactor.cluster)).await;
    if !matches!(&result, Err(CommandError::Cluster(error)) if !error.is_indeterminate()) {
        context.reactor().watched_keys.note_writes(&put);
    }
    result
}

/// Answers an HTTP call.
pub async fn answer_http(context: &TaskContext, call: HttpCall) {
    match call {
        HttpCall::Request { request, reply } => {
            let _locked = context.lock(request_locks(&request)).await;
            let put = request.put_keys();
            let KeyRequest { key, action, options } = request;
            let expires = options.ttl.map(|ttl| context.reactor().cluster.now().plus(ttl));
            let result = context.perform(vec![(key, action.into_op(expires))]).await.remove(0);
            if result.as_ref().err().is_none_or(Error::is_indeterminate) {
                context.reactor().watched_keys.note_writes(&put);
            }
            _ = reply.send(result);
        }
        HttpCall::List { after, limit, reply } => {
            let _locked = context.lock(vec![(None, LockMode::Scan)]).await;
            _ = reply.send(context.reactor().cluster.world().list(after.as_ref(), limit));
        }
        HttpCall::Snapshot { reply } => _ = reply.send(context.reactor().cluster.state_events()),
        HttpCall::Execute { statement, reply } => {
            if let Some(result) = run_statement(context, Ok(statement), false).await {
                _ = reply.send(result);
            }
        }
    }
}

/// Returns the locks that a job needs. A `KVSIM` line takes them statement by statement instead.
fn job_locks(kind: &JobKind) -> Vec<LockRequest> {
    match kind {
        JobKind::One(RedisCall { store: Some(StoreCall::Query(_)), .. }) => vec![(None, LockMode::Scan)],
        JobKind::One(RedisCall { store: Some(StoreCall::Prompt(_) | StoreCall::Invalid(_)), .. }) => Vec::new(),
        _ if kind.has_store_call() => vec![(None, LockMode::Exclusive)],
        _ => {
            let used = kind.calls().flat_map(RedisCall::keys).chain(kind.watched_keys());
            let written = kind.calls().filter(|call| call.command.is_write()).flat_map(RedisCall::keys);
            // The written keys come last, so that their exclusive mode replaces the shared one.
            key_locks(used.map(|key| (key, LockMode::Shared)).chain(written.map(|key| (key, LockMode::Exclusive))))
        }
    }
}

fn request_locks(KeyRequest { key, action, .. }: &KeyRequest) -> Vec<LockRequest> {
    let mode = |is_write| if is_write { LockMode::Exclusive } else { LockMode::Shared };
    match action {
        KeyAction::Transaction(transaction) => key_locks(
            transaction.keys().into_iter().map(|key| (key.clone(), mode(transaction.writes.contains_key(key)))),
        ),
        _ => key_locks([(key.clone(), mode(action.is_write()))]),
    }
}

fn statement_locks(command: &Command) -> Vec<LockRequest> {
    match command {
        Command::ClearData { confirmed: true } => vec![(None, LockMode::Exclusive)],
        _ => key_locks(statement_keys(command).filter_map(|(key, _)| Some((Key::new(key).ok()?, LockMode::Exclusive)))),
    }
}

/// Returns the locks on these keys, and the lock on the store that goes with them. If a key is repeated, its last mode counts.
fn key_locks(keys: impl IntoIterator<Item = (Key, LockMode)>) -> Vec<LockRequest> {
    let mut modes = BTreeMap::new();
    modes.extend(keys);
    if modes.is_empty() {
        return Vec::new();
    }

    let written = modes.values().filter(|mode| **mode == LockMode::Exclusive).count();
    // A scan must not see half of a write to several keys.
    let store_mode = if written > 1 { LockMode::MultiWrite } else { LockMode::Shared };
    let on_keys = modes.into_iter().map(|(key, mode)| (Some(key), mode));
    std::iter::once((None, store_mode)).chain(on_keys).collect()
}

/// Returns the keys of a statement, each with true if the statement puts it.
fn statement_keys(command: &Command) -> impl Iterator<Item = (&[u8], bool)> {
    let (keys, is_put): (Vec<&Vec<u8>>, bool) = match command {
        Command::Put { key, .. }
        | Command::Change { key, .. }
        | Command::ExplainPut { key, .. }
        | Command::ExplainChange { key, .. } => (vec![key], true),
        Command::PutMany { pairs, .. } => (pairs.iter().map(|(key, _)| key).collect(), true),
        Command::Get { key, .. }
        | Command::Exists { key, .. }
        | Command::ExplainGet { key, .. }
        | Command::Delete { key, .. } => (vec![key], false),
        Command::GetMany { keys, .. } => (keys.iter().collect(), false),
        _ => (Vec::new(), false),
    };
    keys.into_iter().map(move |key| (key.as_slice(), is_put))
}

fn is_only_database(cluster: &Cluster, database: u8) -> bool {
    let stats = cluster.world().quick_stats();
    engine::is_only_database(database, &stats.held, cluster.config().replicas, stats.nodes - stats.nodes_up)
}

/// Returns the hint for a command that a cluster in real time does not have.
fn alternative(command: &Command) -> Option<&'static str> {
    Some(match command {
        Command::Advance { .. } | Command::Step { .. } => "these nodes run in real time: just wait",
        Command::GoTo { .. } | Command::Back { .. } => "use the kvsim prompt to go back in time",
        Command::Fill { .. } => "use mput, or redis-benchmark -t set -r 1000 for many keys",
        Command::Benchmark { .. } => "use redis-benchmark for this server, or kvsim benchmark for this machine",
        Command::Query(_) => crate::command::availability::INSTEAD_OF_QUERY,
        Command::Demo { .. } => "run kvsim --demo",
        Command::Lesson { .. } => "run kvsim lesson to list the lessons",
        Command::History { .. } => "use your client's history",
        Command::Timing { .. } => "use redis-cli --latency",
        Command::Exit => "QUIT closes the connection, SIGTERM stops the server",
        _ => return None,
    })
}
