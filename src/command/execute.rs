//! Executes commands on a [`CommandBackend`]. The results are data; nothing is printed here.
//!
//! [`execute`] passes each group of commands to a function of its own: see `dispatch`.
//!
//! In the simulator, `goto` can stop virtual time in the middle of a command, which leaves the
//! command's requests in flight. Each is tagged with a [`RequestSender`] if needed, so that
//! `take_ended` can still build the command's response when the reply arrives.

use std::slice;

use kvsim_core::types::{DEFAULT_VNODES, Duration, Key, Level, Levels, Time};
use kvsim_sim::Cluster;
use kvsim_sim::api::backend::unsupported;
use kvsim_sim::api::{
    AdminCommand, Backend, ClientsOptions, ClientsReport, Diagnostic, Error, Explanation,
    Inspection, KeyAction, KeyCount, KeyRequest, MetricsView, OpReport, ReadReport, RequestOptions,
    RequestSender, RingReport, Servers, StoppedRequest, WriteReport,
};
use kvsim_sim::cluster::Trace;

use super::bulk::PreparedTrace;
use super::grammar::{
    BulkCommand, DataCommand, InspectCommand, OperatorCommand, SimulatorCommand, Treatment,
};
use super::numbers::{clock, counted};
use super::response::{
    KeyResult, Milestone, ProgressFn, PutResponse, SettingChange, StoreResponse, TraceReading,
};
use super::settings::{Override, SETTINGS};
use super::{
    Command, CommandBackend, CommandError, CommandFile, Hints, InputSpool, Response, UsageError,
    Work, bulk, escape, faults, transaction,
};

/// Events between progress reports in `advance`: tens of milliseconds of work, so short runs show
/// no bar.
const EVENTS_PER_REPORT: u64 = 50_000;
/// Enough for the simulated nodes to notice a fault or its end, to elect a leader and to deliver
/// their hints.
const SIMULATED_FAILOVER: Duration = Duration::from_secs(10);

/// Executes `command`, and waits for its response.
///
/// # Errors
/// A failed command may still have taken effect, such as a timed-out write (E202), a partial `load`
/// or `fill`, or an unfinished ring change. An unconfirmed [`OperatorCommand::ClearData`] is
/// rejected. Interrupted commands return [`CommandError::Stopped`]. Session commands, and commands
/// that the backend does not support, return [`Error::Unsupported`].
pub fn execute(
    backend: &mut dyn CommandBackend,
    command: Command,
    progress: ProgressFn<'_>,
) -> Result<Response, CommandError> {
    execute_with(backend, command, &mut CommandFile::new(&InputSpool::default()), progress)
}

/// Like [`execute`], but the command reaches the file that it names through `file`.
pub(crate) fn execute_with(
    backend: &mut dyn CommandBackend,
    command: Command,
    file: &mut CommandFile,
    progress: ProgressFn<'_>,
) -> Result<Response, CommandError> {
    // Running the command consumes it, so first take what is needed afterwards.
    let Treatment { sender, key_change, refused_in_transaction, .. } = command.treatment();
    let current_transaction = transaction::current(backend);
    let key_change = match current_transaction {
        // In a transaction, a conditional write or an increment only reads.
        Some(_) => None,
        None => key_change.cloned(),
    };

    let result = match refused_in_transaction {
        Some(name) if current_transaction.is_some() => transaction::refuse_step(backend, name),
        _ => dispatch(backend, command, current_transaction, file, progress),
    };
    if let Some(sender) = sender {
        record_sender(backend, &sender);
    }

    match result {
        Err(CommandError::Cluster { error, .. }) if error.is_interrupt() => {
            Err(CommandError::stopped_unchanged(Work::UnnamedCommand))
        }
        // Hints depend on the state of the cluster, so they are added right after the failure.
        Err(CommandError::Cluster { error, .. }) => {
            let hints = Hints::new(backend).for_change(key_change.as_ref());
            Err(CommandError::with_hints(*error, &hints))
        }
        other => other,
    }
}

/// Runs a command, as a step of the transaction named `current_transaction` if there is one.
fn dispatch(
    backend: &mut dyn CommandBackend,
    command: Command,
    current_transaction: Option<String>,
    file: &mut CommandFile,
    progress: ProgressFn<'_>,
) -> Result<Response, CommandError> {
    match command {
        Command::Data(command) => match current_transaction {
            Some(name) => transaction::take_step(backend, name, command),
            None => access_keys(backend, command).map_err(CommandError::from),
        },
        Command::Bulk(command) => access_in_bulk(backend, command, file, progress),
        Command::Transaction(command) => transaction::control(backend, command),
        Command::Inspect(InspectCommand::KeysOn { name })
            if !backend.node_names().contains(&name) =>
        {
            Err(not_a_node(name).into())
        }
        Command::Inspect(command) => inspect(backend, command).map_err(CommandError::from),
        Command::Operator(command) => operate(backend, command, progress),
        Command::Fault(command) => faults::execute(backend, command, file),
        Command::Simulator(command) => match backend.simulator() {
            Some(cluster) => simulate(cluster, command, file, progress),
            None => {
                let servers = backend.servers().map_err(|_| unsupported("virtual time"))?;
                pass_real_time(servers, command, progress)
            }
        },
        // These arrive only if their handler is missing here, as the journal is on real nodes.
        Command::Nested(_)
        | Command::Console(_)
        | Command::Journal(_)
        | Command::Help { .. }
        | Command::CheckHistory => Err(unsupported("a command of the session").into()),
    }
}

/// Returns the error for `keys WORD` if the word is no node. It is probably meant as a prefix.
fn not_a_node(name: String) -> Diagnostic {
    let prefix = escape::word(format!("{name}*").as_bytes());
    let hint = format!("use `keys {prefix}` for this prefix, or `keys` for all keys");
    Error::UnknownNode { label: name, known: Vec::new() }.diagnostic().hint(hint)
}

/// Records which command sent the requests that `goto` has left in flight, so that their replies
/// render correctly.
fn record_sender(backend: &mut dyn CommandBackend, sender: &RequestSender) {
    if let Some(cluster) = backend.simulator() {
        cluster.session().set_sender_of_left_requests(sender);
    }
}

/// Takes a finished request that `goto` had left in flight, and returns its command's name and
/// result. Each request of a multi-key command is reported separately.
pub(crate) fn take_ended(
    cluster: &mut Cluster,
) -> Option<(&'static str, Result<Response, CommandError>)> {
    let (StoppedRequest { key, action, ttl, sender }, reply) =
        cluster.session().take_ended_request()?;
    let operation = action.kind();

    // A commit must also update the session's transactions.
    if let KeyAction::Transaction(txn) = &action
        && let Some(RequestSender::Commit(name)) = &sender
    {
        let result = transaction::conclude_stopped(cluster, name.clone(), (**txn).clone(), reply);
        return Some((operation.name(), result));
    }

    let is_exists = matches!(sender, Some(RequestSender::Exists));
    let name = if is_exists { "exists" } else { operation.name() };
    let report = match reply {
        Ok(report) => report,
        Err(error) => {
            let hints = Hints::new(cluster).for_change(action.change());
            return Some((name, Err(CommandError::with_hints(error, &hints))));
        }
    };

    // Build the response that the command would have returned.
    let mut response = match report {
        OpReport::Read(read) if is_exists => Response::Exists(read),
        OpReport::Read(read) => {
            Response::Get { read, quiet: matches!(sender, Some(RequestSender::QuietGet)) }
        }
        written => write_response(&action, written.into_written(), ttl),
    };
    if matches!(sender, Some(RequestSender::ManyKeys)) {
        response = Response::Part { operation, key, response: Box::new(response) };
    }
    Some((name, Ok(response)))
}

fn access_keys(backend: &mut dyn CommandBackend, command: DataCommand) -> Result<Response, Error> {
    Ok(match command {
        DataCommand::Get { key, quiet, options } => {
            Response::Get { read: get(backend, &key, &options)?, quiet }
        }
        DataCommand::Exists { key, options } => Response::Exists(get(backend, &key, &options)?),
        DataCommand::Ttl { key, options } => {
            // A real store reports a TTL only in a batch.
            let request = KeyRequest::new(&key, KeyAction::Get, &options)?;
            let reply = backend.call_batch(vec![request]).pop();
            Response::Ttl(reply.expect("the first request of a batch gets a reply")?.into_read())
        }
        DataCommand::Write { key, action, options } => {
            let request = KeyRequest::new(&key, action.clone(), &options)?;
            let report = backend.call(request)?.into_written();
            write_response(&action, report, reported_ttl(backend, &options))
        }
        DataCommand::GetMany { keys, options } => {
            let gets = keys.into_iter().map(|key| (key, KeyAction::Get));
            Response::GetMany(each_key(backend, gets, &options, |_, report| report.into_read())?)
        }
        DataCommand::DeleteMany { keys, options } => {
            let deletes = keys.into_iter().map(|key| (key, KeyAction::Delete));
            let written = |_: &KeyRequest, report: OpReport| report.into_written();
            Response::DeleteMany(each_key(backend, deletes, &options, written)?)
        }
        DataCommand::PutMany { pairs, options } => put_many(backend, pairs, &options)?,
    })
}

/// Reads a single key, and waits for the reply.
pub(super) fn get(
    backend: &mut dyn Backend,
    key: &[u8],
    options: &RequestOptions,
) -> Result<ReadReport, Error> {
    let request = KeyRequest::new(key, KeyAction::Get, options)?;
    Ok(backend.call(request)?.into_read())
}

fn access_in_bulk(
    backend: &mut dyn CommandBackend,
    command: BulkCommand,
    file: &mut CommandFile,
    progress: ProgressFn<'_>,
) -> Result<Response, CommandError> {
    match command {
        BulkCommand::Load { path, layout, options, overwrites } => {
            let rows = file.rows(&path, &layout, backend, progress)?;
            let load = bulk::Load { path: &path, options: &options, overwrites };
            load.run(backend, &rows, progress).map(Response::Loaded)
        }
        BulkCommand::Fill { keys, options, overwrites } => {
            bulk::fill(backend, keys, overwrites, &options, progress)
        }
        BulkCommand::Dump { path, format, options } => file
            .write(&path, format, |output| bulk::dump(backend, output, format, &options, progress)),
        BulkCommand::Keys { prefix } => {
            let mut scanned = backend.scan()?;
            scanned.found.retain(|key| key.starts_with(&prefix));
            let notes = bulk::scan_notes(&scanned);
            let (keys, client_keys) = bulk::without_client_keys(scanned.found);
            Ok(Response::Keys { keys, client_keys, notes })
        }
        BulkCommand::Count => {
            let scanned = backend.key_count()?;
            let KeyCount { user, clients } = scanned.found;
            Ok(Response::Count {
                keys: user,
                client_keys: clients,
                notes: bulk::scan_notes(&scanned),
            })
        }
    }
}

fn operate(
    backend: &mut dyn CommandBackend,
    command: OperatorCommand,
    progress: ProgressFn<'_>,
) -> Result<Response, CommandError> {
    match command {
        OperatorCommand::AddNode { name, weight, zone, via } => {
            check_weight(backend, weight)?;
            administer(backend, AdminCommand::AddNode { name, weight, zone, via }, progress)
        }
        OperatorCommand::RemoveNode { names, force } => {
            administer(backend, AdminCommand::RemoveNodes { names, force }, progress)
        }
        OperatorCommand::Restart { words } => faults::restart(backend, words, progress),
        OperatorCommand::Repair { force } => {
            administer(backend, AdminCommand::repair(force), progress)
        }
        OperatorCommand::ClearData { confirmed: true } => {
            administer(backend, AdminCommand::ClearData, progress)
        }
        OperatorCommand::ClearData { confirmed: false } => {
            Err(UsageError::NotConfirmed { command: "clear", form: "clear --data" }.into())
        }
        OperatorCommand::PlanAddNode { names, weight, zone } => {
            check_weight(backend, weight)?;
            let cluster = backend.simulator().ok_or_else(|| unsupported("plan"))?;
            Ok(Response::Planned(cluster.inspect().plan_joins(&names, weight, zone.as_ref())?))
        }
        OperatorCommand::PlanRemoveNode { names } => {
            let cluster = backend.simulator().ok_or_else(|| unsupported("plan"))?;
            Ok(Response::Planned(cluster.inspect().plan_removals(&names)?))
        }
        OperatorCommand::Consistency { read, write } => Ok(set_consistency(backend, read, write)?),
    }
}

/// Returns the name of `command` at the prompt.
pub(crate) fn admin_name(command: &AdminCommand) -> &'static str {
    match command {
        AdminCommand::AddNode { .. } => "addnode",
        AdminCommand::RemoveNodes { .. } => "removenode",
        AdminCommand::Restart { .. } => "restart",
        AdminCommand::Repair | AdminCommand::ForceRepair => "repair",
        AdminCommand::ClearData => "clear",
    }
}

/// Runs an admin command, reporting its progress.
fn administer(
    backend: &mut dyn Backend,
    command: AdminCommand,
    progress: ProgressFn<'_>,
) -> Result<Response, CommandError> {
    let name = admin_name(&command);
    let result = backend
        .administration()?
        .administer(command, &mut |percent| progress(Milestone::Percent(percent)));
    result.map(Response::Admin).map_err(|error| interrupted(backend, name, error))
}

fn inspect(backend: &mut dyn CommandBackend, command: InspectCommand) -> Result<Response, Error> {
    let has_ring = backend.inspection().is_ok();
    Ok(match command {
        // Real servers are listed with their addresses, which other programs need.
        InspectCommand::Nodes if let Ok(servers) = backend.servers() => {
            Response::Store(StoreResponse::Nodes(servers.servers_report()))
        }
        // A store without a ring answers from its servers.
        InspectCommand::Show | InspectCommand::Stats if !has_ring => {
            Response::Store(StoreResponse::Stats(backend.servers()?.servers_report()))
        }
        InspectCommand::Where { key, .. } if !has_ring => {
            let replicas = backend.servers()?.replicas(&key)?;
            Response::Store(StoreResponse::Where { key, replicas })
        }
        InspectCommand::Leader if !has_ring => {
            Response::Store(StoreResponse::Leader(backend.servers()?.leader()?))
        }

        InspectCommand::Where { key, verbose } => {
            Response::Where { placement: backend.inspection()?.placement(&key)?, key, verbose }
        }
        InspectCommand::KeysOn { name } => {
            let all_keys = backend.inspection()?.keys_on(&name)?;
            let (keys, client_keys) = bulk::without_client_keys(all_keys);
            Response::Keys { keys, client_keys, notes: Vec::new() }
        }
        InspectCommand::Nodes => {
            let nodes = backend.inspection()?.status_reports()?;
            let Some(cluster) = backend.simulator() else {
                return Ok(Response::Nodes { nodes, network_faults: Vec::new(), change: None });
            };
            let mut network_faults = cluster.inspect().faults();
            network_faults.retain(|fault| fault.node().is_none());
            Response::Nodes { nodes, network_faults, change: cluster.inspect().change_under_way() }
        }
        InspectCommand::Show => Response::Show(backend.inspection()?.stats_report()?),
        InspectCommand::ShowNamed { name, is_key, verbose } => {
            show_named(backend.inspection()?, name, is_key, verbose)?
        }
        InspectCommand::Stats => Response::Stats(backend.inspection()?.stats_report()?),
        InspectCommand::Balance(options) => {
            let cluster = backend.simulator().ok_or_else(|| unsupported("balance"))?;
            Response::Balance(cluster.inspect().balance(&options)?)
        }
        InspectCommand::Ring { key, tokens, verbose } => {
            let key = key.map(Key::new).transpose()?;
            Response::Ring { ring: backend.inspection()?.ring_report(), key, tokens, verbose }
        }
        InspectCommand::Members { seen_by } => {
            Response::Members(backend.inspection()?.members_report(seen_by.as_deref())?)
        }
        InspectCommand::Leader => {
            let report = backend.inspection()?.leader_report()?;
            let hint =
                report.absence.as_ref().map(|reason| Hints::new(backend).elect(&reason.lost));
            Response::Leader { report, hint }
        }
        InspectCommand::Metrics => match backend.inspection()?.metrics_report()? {
            MetricsView::Cluster(report) => Response::Metrics(*report),
            MetricsView::Nodes(counters) => Response::NodeCounters(counters),
        },
    })
}

/// Runs a simulator command on a real store, which can only wait.
fn pass_real_time(
    store: &mut dyn Servers,
    command: SimulatorCommand,
    progress: ProgressFn<'_>,
) -> Result<Response, CommandError> {
    let mut report_progress = |waited, limit| progress(Milestone::Advanced(waited, limit));
    Ok(match command {
        SimulatorCommand::Advance { duration } => {
            // Drop what the clients saw before the wait.
            store.take_sample();
            if !store.wait(duration, &mut |waited| report_progress(waited, duration)) {
                return Err(CommandError::stopped("advance", ""));
            }
            Response::Store(StoreResponse::Waited {
                duration,
                clients: store.take_sample().map(Box::new),
            })
        }
        SimulatorCommand::WaitFailover => {
            Response::Store(StoreResponse::Settled(store.wait_for_failover(&mut report_progress)?))
        }
        SimulatorCommand::Clients(options, None) => Response::ClientsStarted {
            options: Box::new(store.start_clients(options)?),
            until: Time::after_start(options.duration),
            preload: None,
            reading: None,
        },
        SimulatorCommand::StopClients => {
            let report = store.stop_clients().ok_or(UsageError::NoClients)?;
            clients_ended(report, &Hints::PROMPT)
        }
        // For real stores, the session handles `check` itself.
        SimulatorCommand::Check { .. }
        | SimulatorCommand::Clients(_, Some(_))
        | SimulatorCommand::Step { .. }
        | SimulatorCommand::GoTo { .. }
        | SimulatorCommand::ShowSettings { .. }
        | SimulatorCommand::Configure(_)
        | SimulatorCommand::Clock
        | SimulatorCommand::Events { .. }
        | SimulatorCommand::Log { .. }
        | SimulatorCommand::Cache { .. }
        | SimulatorCommand::Explain { .. } => return Err(unsupported("virtual time").into()),
    })
}

/// Runs a command that needs virtual time, or the state of the simulator.
fn simulate(
    cluster: &mut Cluster,
    command: SimulatorCommand,
    file: &mut CommandFile,
    progress: ProgressFn<'_>,
) -> Result<Response, CommandError> {
    let now = cluster.now();
    Ok(match command {
        SimulatorCommand::Advance { duration } => advance(cluster, "advance", duration, progress)?,
        SimulatorCommand::WaitFailover => advance(cluster, "wait", SIMULATED_FAILOVER, progress)?,
        // The session goes back in time by replaying. So `time` lies in the past only if a replay
        // on a different ring took longer than the original run.
        SimulatorCommand::GoTo { time } => {
            let target = time.max(now);
            advance(cluster, "goto", target.since(now), progress)?
        }
        SimulatorCommand::Step { count } => {
            let events = cluster.step_events(count);
            Response::Stepped {
                events,
                now: cluster.now(),
                in_flight: cluster.inspect().requests_in_flight(),
            }
        }
        SimulatorCommand::Clients(options, trace) => {
            let Some(trace) = trace else { return start_clients(cluster, options, None, None) };
            let parsed = file.trace(&trace, cluster, progress)?;
            let PreparedTrace { options, trace, reading } =
                parsed.prepare(options, cluster.config())?;
            start_clients(cluster, options, Some(trace), Some(reading))?
        }
        SimulatorCommand::StopClients => stop_clients(cluster)?,
        SimulatorCommand::ShowSettings { only } => {
            let settings = only.map_or(SETTINGS, slice::from_ref);
            Response::Settings(settings.iter().map(|row| row.report(cluster.config())).collect())
        }
        SimulatorCommand::Configure(change) => configure(cluster, &change)?,
        SimulatorCommand::Clock => {
            Response::Clock { now, event_hash: cluster.inspect().event_hash() }
        }
        SimulatorCommand::Events { limit, name, kind } => Response::Events(
            cluster.inspect().last_events(limit, name.as_deref(), kind.as_deref())?,
        ),
        SimulatorCommand::Log { name, limit, all } => {
            Response::Log(Box::new(cluster.inspect().log_report(&name, limit, all)?))
        }
        SimulatorCommand::Cache { name, limit } => {
            Response::Cache(cluster.inspect().cache_report(&name, limit)?)
        }
        SimulatorCommand::Check { lists_all } => check_invariants(cluster, lists_all, progress)?,
        SimulatorCommand::Explain { key, action, options, verbose } => {
            let operation = action.kind();
            let explanation = Box::new(explain(cluster, &key, &action, &options)?);
            let hints = Hints::new(cluster).for_change(action.change());
            let failure = match &explanation.answer {
                Ok(_) => None,
                Err(error) => Some(hints.diagnose(error)),
            };
            let put = action.value().map(|value| value.to_vec());
            Response::Explained { operation, key, put, explanation, failure, verbose }
        }
    })
}

fn start_clients(
    cluster: &mut Cluster,
    options: ClientsOptions,
    trace: Option<Trace>,
    reading: Option<TraceReading>,
) -> Result<Response, CommandError> {
    match cluster.start_clients_on(options, trace) {
        Ok(preload) => {
            let preload = if preload.keys > 0 { Some(preload) } else { None };
            let until = cluster.now() + options.duration;
            Ok(Response::ClientsStarted { options: Box::new(options), until, preload, reading })
        }
        Err(error) if error.is_interrupt() => {
            let detail = " before the new clients had started".to_owned();
            Err(CommandError::stopped("clients", detail))
        }
        Err(error) => Err(error.into()),
    }
}

fn stop_clients(cluster: &mut Cluster) -> Result<Response, CommandError> {
    if !cluster.stop_clients() {
        return Err(UsageError::NoClients.into());
    }
    let Some(report) = cluster.clients().take_report() else {
        let detail = ", and their last requests will end as time passes".to_owned();
        return Err(CommandError::stopped("clients", detail));
    };
    Ok(clients_ended(report, &Hints::new(cluster)))
}

/// Returns the final report of `clients`, with a hint for their most frequent error.
pub(crate) fn clients_ended(mut report: ClientsReport, hints: &Hints) -> Response {
    if let Some(frequent) = &mut report.frequent_error {
        frequent.error.hint = hints.hint(&frequent.cause);
    }
    Response::ClientsEnded(Box::new(report))
}

/// Changes a setting of the running cluster.
fn configure(cluster: &mut Cluster, change: &Override) -> Result<Response, CommandError> {
    let old = cluster.config().clone();
    let new = change.apply(&old).map_err(UsageError::from)?;
    let mut report = SettingChange::new(change.setting, &old, &new);

    let levels = new.levels;
    report.effects = cluster.session().configure(new);
    if levels != old.levels {
        report.effects.notes.extend(unreachable_level(&cluster.inspect().ring(), levels));
    }
    Ok(Response::Configured(report))
}

/// Sets the default consistency levels that are given, and returns both.
fn set_consistency(
    backend: &mut dyn Backend,
    read: Option<Level>,
    write: Option<Level>,
) -> Result<Response, Error> {
    let administration = backend.administration()?;
    let old = administration.default_levels();
    let levels = Levels { read: read.unwrap_or(old.read), write: write.unwrap_or(old.write) };
    administration.set_default_levels(levels)?;
    let ring = backend.inspection().ok().map(|inspection| inspection.ring_report());
    let notes = ring.and_then(|ring| unreachable_level(&ring, levels)).into_iter().collect();
    Ok(Response::Consistency { levels, set: read.is_some() || write.is_some(), notes })
}

/// Returns a note if a level needs more replicas than a key has.
pub(crate) fn unreachable_level(
    ring: &RingReport,
    Levels { read, write }: Levels,
) -> Option<String> {
    let replicas = ring.tokens.first()?.replicas.len();

    let reads_fail = read.need(replicas) > replicas;
    let writes_fail = write.need(replicas) > replicas;
    let requests = if reads_fail && writes_fail {
        "reads and writes"
    } else if reads_fail {
        "reads"
    } else if writes_fail {
        "writes"
    } else {
        return None;
    };
    Some(format!(
        "{requests} will fail, because a key has only {}",
        counted(replicas as u64, "replica")
    ))
}

/// Lists the keys of the node called `name`. If there is no such node, or `is_key` is set, lists
/// the copies of the key `name`.
fn show_named(
    cluster: &mut dyn Inspection,
    name: Vec<u8>,
    is_key: bool,
    verbose: bool,
) -> Result<Response, Error> {
    let ring = cluster.ring_report();
    if !is_key && let Some(node) = ring.owners.iter().find(|owner| owner.id.as_bytes() == name) {
        let keys = cluster.keys_on(&node.id)?;
        let (primaries, others) =
            keys.into_iter().partition(|key| is_primary(&ring, &node.id, key));
        return Ok(Response::NodeKeys { node: node.id.clone(), primaries, others });
    }

    let copies = cluster.replica_copies(&name)?;
    Ok(Response::KeyCopies { copies, key: name, verbose })
}

/// Returns true if the node `name` is the first replica of `key`.
fn is_primary(ring: &RingReport, name: &str, key: &[u8]) -> bool {
    let Ok(key) = Key::new(key) else { return false };
    ring.replicas(&key).first().is_some_and(|first| first == name)
}

/// Returns the TTL to show with a write. Only the simulator reports one.
fn reported_ttl(backend: &mut dyn CommandBackend, options: &RequestOptions) -> Option<Duration> {
    if backend.simulator().is_some() { options.ttl.map(Into::into) } else { None }
}

/// Returns the response to a successful write of one key.
fn write_response(action: &KeyAction, report: WriteReport, ttl: Option<Duration>) -> Response {
    // The value of an update is in the report, and that of a put is in the request. A delete has
    // none.
    match report.value.as_ref().or(action.value()).cloned() {
        Some(value) => Response::Put(PutResponse { value, report, ttl }),
        None => Response::Deleted(report),
    }
}

/// Sends a request for each key, even after one has failed. A key or a value outside the limits is
/// refused before any is sent.
fn each_key<T>(
    backend: &mut dyn CommandBackend,
    actions: impl Iterator<Item = (Vec<u8>, KeyAction)>,
    options: &RequestOptions,
    convert: impl Fn(&KeyRequest, OpReport) -> T,
) -> Result<Vec<KeyResult<T>>, Error> {
    let mut requests = Vec::new();
    for (key, action) in actions {
        let request = KeyRequest::new(key, action, options)?;
        request.action.check_limits(backend.max_value())?;
        requests.push(request);
    }

    let mut results = Vec::new();
    while let rest @ [next, ..] = &requests[results.len()..] {
        let mut replies = backend.call_together(rest);
        if replies.is_empty() {
            replies.push(backend.call(next.clone()));
        }
        for (request, reply) in rest.iter().zip(replies) {
            let result = reply.map(|report| convert(request, report));
            let result = result.map_err(|error| Hints::new(backend).diagnose(&error));
            results.push(KeyResult { key: request.key.bytes().to_vec(), result });
        }
    }
    Ok(results)
}

fn put_many(
    backend: &mut dyn CommandBackend,
    pairs: Vec<(Vec<u8>, Vec<u8>)>,
    options: &RequestOptions,
) -> Result<Response, Error> {
    let ttl = reported_ttl(backend, options);
    let puts = pairs.into_iter().map(|(key, value)| (key, KeyAction::Put(value.into())));
    let results = each_key(backend, puts, options, |request, report| {
        let value = request.action.value().cloned().expect("a put has a value");
        PutResponse { value, report: report.into_written(), ttl }
    })?;
    Ok(Response::PutMany(results))
}

/// Executes a request, and returns its trace. A request that is rejected immediately returns only
/// its error.
fn explain(
    cluster: &mut Cluster,
    key: &[u8],
    action: &KeyAction,
    options: &RequestOptions,
) -> Result<Explanation, Error> {
    let started = cluster.now();
    let id = cluster.start(KeyRequest::new(key, action.clone(), options)?)?;
    cluster.records().trace_storage(id, Key::new(key)?);
    let reply = cluster.wait_for(id);
    cluster.records().explain_request(id, key, started, reply)
}

/// Advances virtual time for a `command`, and reports what the nodes did meanwhile.
fn advance(
    cluster: &mut Cluster,
    command: &'static str,
    duration: Duration,
    progress: ProgressFn<'_>,
) -> Result<Response, CommandError> {
    let start = cluster.now();
    cluster.session().watch_activity();
    // Drop what the clients saw during earlier commands.
    cluster.clients().take_sample();
    cluster.clients().begin_advance();
    cluster.advance_with_progress(duration, time_progress(start, duration, progress));
    cluster.clients().end_advance();

    let clients = cluster.clients().take_sample();
    let activity = cluster.session().take_activity();
    let now = cluster.now();
    // Time stops short only after an interrupt.
    if now < start + duration {
        let detail = format!(" at {}", clock(now));
        return Err(CommandError::stopped(command, detail));
    }

    let in_flight = cluster.inspect().requests_in_flight();
    let change = cluster.inspect().change_under_way();
    Ok(Response::Advanced { activity, clients, now, in_flight, change })
}

/// Returns a function to call with the virtual time after each event. Now and then it reports how
/// much of `duration` has passed since `start`.
pub(crate) fn time_progress(
    start: Time,
    duration: Duration,
    progress: ProgressFn<'_>,
) -> impl FnMut(Time) {
    let mut events = 0_u64;
    move |now| {
        events += 1;
        if events.is_multiple_of(EVENTS_PER_REPORT) {
            progress(Milestone::Advanced(now.since(start), duration));
        }
    }
}

fn check_invariants(
    cluster: &mut Cluster,
    lists_all: bool,
    progress: ProgressFn<'_>,
) -> Result<Response, CommandError> {
    let mut on_progress = |percent| progress(Milestone::Percent(percent));
    match cluster.session().check_with_progress(&mut on_progress) {
        Some(report) => Ok(Response::Checked { report, lists: lists_all }),
        None => Err(CommandError::stopped("check", " without a result")),
    }
}

/// Rewords the error of an interrupted ring change, which continues in the background.
fn interrupted(backend: &mut dyn Backend, command: &'static str, error: Error) -> CommandError {
    match error {
        Error::ChangeUnfinished { percent } if backend.must_stop() => {
            let detail = format!(
                " at {percent}%, but the ring change continues as time passes (try `advance 5s`)"
            );
            CommandError::stopped(command, detail)
        }
        error => error.into(),
    }
}

/// Refuses a weight that gives a node no token, or too many.
fn check_weight(backend: &mut dyn CommandBackend, weight: f64) -> Result<(), CommandError> {
    let vnodes = match backend.simulator() {
        Some(cluster) => cluster.config().vnodes,
        None => DEFAULT_VNODES,
    };
    Ok(UsageError::check_weight(weight, vnodes)?)
}
