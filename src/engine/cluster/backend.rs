//! Implements the backend traits, as far as the store and kvsim's permissions allow.
//!
//! The permissions depend on who has started the cluster:
//!
//! - *Local*: this process has, so it may also add, restart and break nodes.
//! - *Operator*: the user has started kvsim nodes. This process may remove nodes, repair and clear.
//! - *Guest*: the cluster is an external etcd, Valkey or Redis. This process may not administer it.
//!
//! `own_nodes` returns a client with more operations if the store is kvsim itself, whoever has
//! started it.

use std::sync::Arc;

use kvsim_core::types::clock::time::MonotonicClock;
use kvsim_core::types::{Duration, Key, Levels};
use kvsim_sim::api::backend::unsupported;
use kvsim_sim::api::{
    AdminCommand, AdminResult, Administration, Backend, ClientsOptions, ClientsReport,
    ClientsSample, Error, ErrorCode, FailoverReport, FaultInjection, Inspection, KeyRequest,
    OpReport, OpenTransactions, Scanned, Servers, ServersReport,
};

use super::{EngineCluster, check_sees_roles};
use crate::engine::EngineKind;
use crate::engine::adapter::{self, error};
use crate::engine::workload::BackgroundClients;

impl Backend for EngineCluster {
    fn open_transactions(&mut self) -> Result<&mut OpenTransactions, Error> {
        Ok(&mut self.transactions)
    }

    fn runs_transactions(&mut self) -> bool {
        self.client.own_nodes().is_some()
    }

    fn call(&mut self, request: KeyRequest) -> Result<OpReport, Error> {
        // `mput` and `mget` continue after a key has failed, even if Ctrl-C was the reason.
        if self.retry.is_interrupted() {
            let message = "the request was not sent, because the command was stopped";
            return Err(error(ErrorCode::Unavailable, message, "try again"));
        }
        self.send(&request)
    }

    fn max_batch(&mut self) -> usize {
        self.client.max_batch()
    }

    fn call_batch(&mut self, requests: Vec<KeyRequest>) -> Vec<Result<OpReport, Error>> {
        self.send_batch(requests).unwrap_or_else(|error| vec![Err(error)])
    }

    /// Skips the temporary keys under the session's prefix. Omits keys that are invalid in kvsim.
    fn scan(&mut self) -> Result<Scanned<Vec<Vec<u8>>>, Error> {
        let mut scanned = self.scan_all()?;
        let is_scratch =
            |key: &[u8]| self.is_prefix_used && key.starts_with(self.prefix.as_bytes());
        scanned.found.retain(|key| !is_scratch(key));
        for _ in scanned.found.extract_if(.., |key| Key::new(key).is_err()) {
            *scanned.omitted.entry("empty or long name".to_owned()).or_default() += 1;
        }
        Ok(scanned)
    }

    fn must_stop(&mut self) -> bool {
        self.retry.is_interrupted()
    }

    fn administration(&mut self) -> Result<&mut dyn Administration, Error> {
        Ok(self)
    }

    fn inspection(&mut self) -> Result<&mut dyn Inspection, Error> {
        Ok(self.client.own_nodes().ok_or_else(|| unsupported("inspection"))?)
    }

    fn servers(&mut self) -> Result<&mut dyn Servers, Error> {
        if self.is_operator() { Err(unsupported("a report of the servers")) } else { Ok(self) }
    }

    fn faults(&mut self) -> Result<&mut dyn FaultInjection, Error> {
        if self.is_operator() {
            return Err(unsupported("fault injection"));
        }
        Ok(self.local()?)
    }
}

impl Administration for EngineCluster {
    fn administer(
        &mut self,
        command: AdminCommand,
        _: &mut dyn FnMut(u8),
    ) -> Result<AdminResult, Error> {
        self.check_not_guest()?;
        let is_local = self.local.is_some();
        match command {
            AdminCommand::AddNode { name, weight: 1.0, zone: None, via: None } if is_local => {
                self.add_node(&name)
            }
            AdminCommand::RemoveNodes { names, force } if is_local && names.len() == 1 => {
                self.remove_node(&names[0], force)
            }
            AdminCommand::Restart { name } if is_local => {
                Ok(AdminResult::ServerStarted { answers: self.restart(&name)?, node: name })
            }
            AdminCommand::RemoveNodes { names, force } => self.remove_own_nodes(names, force),
            AdminCommand::Repair => self.own_cluster("repair")?.repair(false),
            AdminCommand::ForceRepair => self.own_cluster("repair")?.repair(true),
            AdminCommand::ClearData => {
                let cleared = match self.client.own_nodes() {
                    Some(client) => client.clear(),
                    None => self.delete_all("").map(AdminResult::Cleared),
                };
                // The deletes are not in the history, so start a new one, even if only some of them
                // have succeeded.
                self.history.recorder().restart();
                cleared
            }
            AdminCommand::AddNode { .. } | AdminCommand::Restart { .. } => {
                Err(unsupported("starting a node"))
            }
        }
    }

    fn default_levels(&mut self) -> Levels {
        self.levels
    }

    fn set_default_levels(&mut self, levels: Levels) -> Result<(), Error> {
        self.check_request_levels(Some(levels.read), Some(levels.write))?;
        self.levels = levels;
        Ok(())
    }
}

impl Servers for EngineCluster {
    fn servers_report(&mut self) -> ServersReport {
        let size_name = match self.kind {
            EngineKind::Etcd => "database size",
            EngineKind::Valkey | EngineKind::Redis => "memory",
            EngineKind::Kvsim => "log size",
        };
        ServersReport { store: self.title(), size_name, nodes: self.nodes() }
    }

    fn replicas(&mut self, key: &[u8]) -> Result<Vec<String>, Error> {
        Ok((self.best_view()?.placement)(&Key::new(key)?))
    }

    fn leader(&mut self) -> Result<String, Error> {
        if self.engine.has_shards() {
            let message = format!("{} has no leader, but a primary for each key", self.kind.name());
            return Err(adapter::unsupported(
                message,
                "`where KEY` shows it, and `@primary:KEY` names it in a command",
            ));
        }
        let view = self.best_view()?;
        check_sees_roles(&view)?;
        view.leader
            .ok_or_else(|| error(ErrorCode::NoLeader, "there is no leader", "run `wait failover`"))
    }

    fn wait(&mut self, duration: Duration, progress: &mut dyn FnMut(Duration)) -> bool {
        let clock = MonotonicClock::start();
        while clock.elapsed() < duration && !self.retry.is_interrupted() {
            progress(clock.elapsed());
            self.retry.pause();
        }
        !self.retry.is_interrupted()
    }

    fn wait_for_failover(
        &mut self,
        progress: &mut dyn FnMut(Duration, Duration),
    ) -> Result<FailoverReport, Error> {
        self.settle(progress)
    }

    fn start_clients(&mut self, mut options: ClientsOptions) -> Result<ClientsOptions, Error> {
        self.check_clients(options)?;
        // Probes are writes whose loss no later write can hide. They use extra keys, which neither
        // a guest nor a YCSB workload may do.
        let has_writes = options.reads < 1.0;
        options.has_probes = has_writes && !self.is_guest() && options.preset.is_none();
        let max_requests = u64::MAX;
        let plan = self.plan(options, Arc::clone(&self.history), "", max_requests)?;
        self.clients = Some(BackgroundClients::start(plan, |number| self.new_client(number))?);
        Ok(options)
    }

    fn take_sample(&mut self) -> Option<ClientsSample> {
        self.clients.as_ref()?.take_sample()
    }

    fn stop_clients(&mut self) -> Option<ClientsReport> {
        self.clients.take().map(BackgroundClients::finish)
    }
}
