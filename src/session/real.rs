//! A session on a real cluster. [`command::execute()`] runs its commands.
//!
//! This module also reports background events, reserves a guest's quota, and runs `check` and
//! `benchmark`.
//!
//! On an external cluster, the session is the *operator* of kvsim nodes, but only a *guest* on
//! etcd, Valkey or Redis. A guest may use only a limited amount of space, its quota.

mod demand;
mod reports;

use std::collections::BTreeSet;

pub use self::reports::{EngineRun, comparison, opening, removed_keys};
use kvsim_core::node::agreed_reads::AgreedRead;
use kvsim_core::types::{Duration, Key, Level, Value};
use kvsim_sim::api::{
    Backend, ClientsOptions, ClientsReport, Error, ErrorCode, KeyCount, KeyRequest, Load, OpReport,
    RequestOptions, Servers,
};

use super::input::{LostStep, Typed};
use super::progress::{Progress, Report};
use super::roles::Roles;
use super::save::SaveTarget;
use super::{Session, verdict};
use crate::benchmark::cpu_wait;
use crate::benchmark::rounds::ROUND;
use crate::command::grammar::{
    BulkCommand, ConsoleCommand, OperatorCommand, SimulatorCommand, Spec,
};
use crate::command::units::check_ops;
use crate::command::{
    self, Command, CommandBackend, CommandError, CommandFile, CommandResult, Effect, Hints,
    InputSpool, Milestone, ParsedCommand, RealCluster, Response, Work,
};
use crate::engine::{EngineCluster, EngineKind, PutMode};

/// A session on real processes: kvsim's own nodes, or another engine such as etcd.
pub struct RealSession {
    cluster: EngineCluster,
    kind: RealCluster,
    roles: Roles,
}

impl RealSession {
    pub fn new(cluster: EngineCluster) -> RealSession {
        let kind = if cluster.is_operator() {
            RealCluster::Nodes
        } else {
            RealCluster::Engine(cluster.kind.name())
        };
        RealSession { cluster, kind, roles: Roles::default() }
    }
}

impl Session for RealSession {
    fn backend(&mut self) -> &mut dyn CommandBackend {
        &mut self.cluster
    }

    fn real_cluster(&self) -> Option<RealCluster> {
        Some(self.kind)
    }

    fn is_guest(&self) -> bool {
        self.cluster.is_guest()
    }

    fn execute(
        &mut self,
        typed: Typed,
        parsed: ParsedCommand,
        progress: &mut dyn Progress,
    ) -> CommandResult {
        let result =
            self.roles.run(&mut self.cluster, parsed.command.clone(), |cluster, command| {
                run(cluster, parsed.spec, command, progress)
                    .map_err(|error| self.kind.refusal(&parsed, error))
            });
        if let Err(error) = &result
            && let Some(step) = LostStep::from_command(&parsed.command, &typed, error)
        {
            step.spoil(self.cluster.open_transactions()?);
        }
        result
    }

    fn take_reports(&mut self) -> Vec<Report> {
        let mut reports = Vec::new();
        if let Some(nodes) = self.cluster.own_nodes() {
            reports.extend(nodes.take_notes().into_iter().map(Report::Note));
        }
        reports.extend(self.cluster.take_clients().map(Report::clients_ended));
        reports
    }

    fn finish_clients(&mut self, _: &mut dyn Progress) {
        self.cluster.await_clients();
    }

    fn stop_clients(&mut self) {
        self.cluster.end_clients();
    }

    fn keys_to_clear(&mut self) -> Result<KeyCount, Error> {
        self.cluster.check_not_guest()?;
        Ok(self.cluster.key_count()?.found)
    }

    fn save(&mut self, target: &SaveTarget, _: &mut dyn Progress) -> CommandResult {
        target.write_history(self.cluster.history(), &self.cluster.title())
    }

    fn close(self: Box<Self>) -> Result<Option<String>, CommandError> {
        let prefix = self.cluster.prefix.clone();
        let removed = self.cluster.close()?;
        if removed == 0 {
            return Ok(None);
        }
        Ok(Some(removed_keys(removed, &prefix)))
    }
}

impl CommandBackend for EngineCluster {
    fn node_names(&self) -> Vec<String> {
        self.addresses().into_iter().map(|(name, _)| name).collect()
    }

    fn read_agreed(
        &mut self,
        keys: &[Key],
        level: Option<Level>,
    ) -> Option<Vec<Option<AgreedRead>>> {
        EngineCluster::read_agreed(self, keys, level)
    }

    fn call_together(&mut self, requests: &[KeyRequest]) -> Vec<Result<OpReport, Error>> {
        self.send_together(requests)
    }

    fn max_loaded_value(&mut self) -> usize {
        self.nodes_max_value().unwrap_or_else(|| self.max_value())
    }

    /// A read at the level of the puts writes back to as many replicas as they would reach.
    fn skipping_level(&mut self, level: Option<Level>) -> Option<Level> {
        self.majority_level(level)
    }

    fn conflicts(&mut self, rows: &mut dyn Iterator<Item = (Key, Value)>) -> BTreeSet<Key> {
        self.find_conflicts(rows)
    }
}

/// Executes a command on a real engine. If Ctrl-C has interrupted it, its error usually becomes
/// [`CommandError::Stopped`] or [`CommandError::StoppedPartway`].
fn run(
    cluster: &mut EngineCluster,
    spec: &Spec,
    command: Command,
    progress: &mut dyn Progress,
) -> CommandResult {
    // A guest may not clear the data. Refuse now, or `clear --data` would first ask for `--yes`.
    if let Command::Operator(OperatorCommand::ClearData { .. }) = command {
        cluster.check_not_guest()?;
    }
    cluster.refresh();
    // Record the active faults, because a node may have exited since the last command.
    cluster.note_faults(false);

    let result = match command {
        // As the operator, kvsim records no history and starts no clients.
        command if cluster.is_operator() => run_plain(cluster, command, progress),
        Command::Simulator(SimulatorCommand::Check { .. }) | Command::CheckHistory => {
            check(cluster, progress)
        }
        Command::Console(ConsoleCommand::Benchmark { ops }) => benchmark(cluster, ops),
        command => run_plain(cluster, command, progress),
    };
    cluster.note_faults(false);
    for notice in cluster.take_notices() {
        progress.report(Report::Note(notice))?;
    }

    match result {
        // An unsupported command says so, even after Ctrl-C.
        Err(error) if matches!(error.cluster_error(), Some(Error::Unsupported { .. })) => {
            Err(error)
        }
        // Only the original error can tell what was changed, and how to continue safely.
        Err(error) if cluster.must_stop() && may_have_effect(&error) => {
            Err(CommandError::StoppedPartway(error.diagnostic()))
        }
        Err(CommandError::Cluster { .. }) if cluster.is_operator() && cluster.must_stop() => {
            Err(match spec.effect {
                Effect::Writes => CommandError::stopped_unchanged(Work::Command(spec.name)),
                _ => CommandError::stopped(spec.name, ""),
            })
        }
        // Keep timeout errors, which are more informative than "stopped".
        Err(CommandError::Cluster { error, .. })
            if cluster.must_stop() && error.code() != ErrorCode::Timeout =>
        {
            Err(CommandError::stopped(spec.name, format!(": {}", error.diagnostic().message)))
        }
        other => other,
    }
}

/// Returns true if the failed command may have changed something, or still may.
fn may_have_effect(error: &CommandError) -> bool {
    matches!(error, CommandError::Load { .. } | CommandError::Fill { .. })
        || error.diagnostic().is_indeterminate
}

/// Executes a `dump` with its `options`. If it may not show the store at one moment, it keeps its
/// file but fails, as tar does.
fn dump(
    cluster: &mut EngineCluster,
    options: RequestOptions,
    command: Command,
    progress: &mut dyn Progress,
) -> CommandResult {
    let level = options.level;
    cluster.set_dumping(Some(options));
    let mut result = command::execute(cluster, command, &mut |milestone| progress.show(milestone));
    if let Ok(Response::Dumped { is_torn, notes, .. }) = &mut result
        && let Some(doubt) = cluster.dump_doubt(level)
    {
        *is_torn = true;
        notes.push(format!("this dump is no backup, because {doubt}"));
    }
    cluster.set_dumping(None);
    result
}

/// Executes a command as on any backend, within the rules for a guest.
fn run_plain(
    cluster: &mut EngineCluster,
    command: Command,
    progress: &mut dyn Progress,
) -> CommandResult {
    let mut file = CommandFile::new(&InputSpool::default());

    // A guest needs a permit for the space that `fill` or `load` will use. Inside a transaction it
    // needs none, because these commands are refused there.
    if cluster.is_guest() && cluster.open_transactions()?.current().is_none() {
        let show = &mut |milestone| progress.show(milestone);
        cluster.permit = match demand::estimate(&command, &mut file, cluster, show)? {
            Some(demand) => cluster.admit(demand)?,
            None => None,
        };
    }

    // Some commands need a report first, or change how keys are put.
    match &command {
        // New clients replace the running ones, unless they would be refused.
        Command::Simulator(SimulatorCommand::Clients(options, None))
            if cluster.check_clients(*options).is_ok() =>
        {
            report_clients(cluster.stop_clients(), progress)?
        }
        Command::Bulk(BulkCommand::Dump { .. }) if cluster.is_guest() => {
            let note = "`dump` is not a backup, because it writes only plain values with keys of \
                        1 to 1,024 bytes";
            progress.report(Report::Note(note.to_owned()))?;
        }
        Command::Bulk(BulkCommand::Fill { .. }) => cluster.put_mode = PutMode::Scratch,
        // On kvsim's nodes, a condition would raise a lower level to a majority.
        Command::Bulk(BulkCommand::Load { overwrites: false, options, .. })
            if cluster.own_nodes().is_none() || cluster.majority_level(options.level).is_some() =>
        {
            cluster.put_mode = PutMode::KeepExisting
        }
        _ => {}
    }

    let response = match &command {
        Command::Bulk(BulkCommand::Dump { options, .. }) => {
            dump(cluster, options.clone(), command, progress)
        }
        _ => command::execute_with(cluster, command, &mut file, &mut |it| progress.show(it)),
    };
    cluster.put_mode = PutMode::Plain;
    cluster.permit = None;

    // Add what only this engine knows.
    match response? {
        Response::Filled { keys, kept, took, .. } => {
            Ok(Response::Filled { keys, kept, took, prefix: cluster.prefix.clone() })
        }
        Response::Loaded(load) if load.ttls > 0 && cluster.kind == EngineKind::Etcd => {
            let note = "etcd keeps a TTL as a lease, so it is rounded up to whole seconds, and an \
                 election extends it";
            progress.report(Report::Note(note.to_owned()))?;
            Ok(Response::Loaded(load))
        }
        response => Ok(response),
    }
}

fn report_clients(
    report: Option<ClientsReport>,
    progress: &mut dyn Progress,
) -> std::io::Result<()> {
    let Some(report) = report else { return Ok(()) };
    progress.report(Report::clients_ended(report))
}

/// Waits for the clients, reads every key of the history once more, and judges the history.
fn check(cluster: &mut EngineCluster, progress: &mut dyn Progress) -> CommandResult {
    cluster.await_clients();
    report_clients(cluster.stop_clients(), progress)?;
    // Just after a heal, the old primary may still serve a value that it is about to lose.
    let mut show = |waited, limit| progress.show(Milestone::Advanced(waited, limit));
    if cluster.is_healed()
        && let Err(error) = cluster.wait_for_failover(&mut show)
    {
        progress.report(Report::Note(error.diagnostic().message))?;
    }

    let unread = cluster.read_back(&mut |done, all| progress.show(Milestone::Checked(done, all)));
    if cluster.must_stop() {
        return Err(CommandError::stopped("check", " without a result"));
    }
    Ok(verdict::judge(&cluster.history(), unread))
}

fn benchmark(cluster: &mut EngineCluster, ops: Option<u64>) -> CommandResult {
    check_ops(ops, MAX_BENCHMARK_OPS)?;

    // A given number of operations replaces the time limit.
    let duration = if ops.is_some() { Duration::MAX } else { Duration::SECOND };
    let workloads = WORKLOADS.map(|(_, reads)| ClientsOptions {
        reads,
        duration,
        every: Some(ROUND.into()),
        ..ClientsOptions::new(Load::Clients(BENCHMARK_CLIENTS))
    });
    let reports = cluster.benchmark(&workloads, ops.unwrap_or(u64::MAX))?;

    if cluster.must_stop() {
        return Err(CommandError::stopped("benchmark", ""));
    }
    if reports.iter().all(ClientsReport::has_only_failures)
        && let Some((_, frequent)) = reports::most_frequent_error(&reports)
    {
        return Err(Hints::PROMPT.diagnose(&frequent.cause).context("no request succeeded").into());
    }

    let cpu_wait_share = cpu_wait::measure(BENCHMARK_CLIENTS);
    let names = WORKLOADS.map(|(name, _)| name);
    Ok(reports::benchmark(cluster, BENCHMARK_CLIENTS, &names, &reports, cpu_wait_share))
}

/// The workloads of a benchmark, each with its share of reads. The writes come first, so that the
/// reads find values.
const WORKLOADS: [(&str, f64); 3] = [("write", 0.0), ("read", 1.0), ("mixed", 0.5)];
const BENCHMARK_CLIENTS: usize = 8;
const MAX_BENCHMARK_OPS: usize = 10_000_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_sent_write_may_have_effect() {
        let asked = "node a does not answer".to_owned();
        assert!(may_have_effect(&Error::WriteUnanswered { asked }.into()));
        assert!(!may_have_effect(&Error::NoNodes.into()));
    }
}
