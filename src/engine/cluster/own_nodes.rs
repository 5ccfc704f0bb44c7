//! Operations that only kvsim nodes support, whether local or external.
//!
//! *Own* nodes run kvsim, and not etcd, Valkey or Redis. They are *local* if this session has
//! started them. Otherwise the session is their *operator*.

use kvsim_core::types::Duration;
use kvsim_core::types::clock::time::MonotonicClock;
use kvsim_sim::api::backend::unsupported;
use kvsim_sim::api::{AdminResult, Error, ErrorCode};
use kvsim_sim::history::HistoryRecorder;

use super::{EngineCluster, EngineSettings};
use crate::engine::EngineKind;
use crate::engine::adapter::{Access, Endpoint, error, locked};
use crate::engine::live::messages::JoinStatus;
use crate::engine::live::{Baseline, ClientSettings, LiveClient, NodeAddr, UndecidedPeers};
use crate::engine::workload::SharedHistory;

impl EngineCluster {
    /// Connects to external kvsim nodes.
    pub(crate) fn connect_as_operator(
        peers: Vec<NodeAddr>,
        undecided: UndecidedPeers,
        settings: &EngineSettings,
    ) -> Result<EngineCluster, Error> {
        let timeout = settings.timeout;
        let mut client =
            LiveClient::new(ClientSettings { peers, timeout, restart_command: "kvsim node PORT" });
        client.connect(undecided)?;

        let mut cluster = EngineCluster::new(EngineKind::Kvsim, Access::new(timeout), settings)?;
        cluster.client = Box::new(client);
        // Record no history: operators cannot check it, and it would keep growing.
        cluster.history = SharedHistory::new(HistoryRecorder::default());
        cluster.refresh();
        Ok(cluster)
    }

    /// Returns the client of the nodes, if they are kvsim's own.
    pub(crate) fn own_nodes(&mut self) -> Option<&mut LiveClient> {
        self.client.own_nodes()
    }

    /// Refreshes the member list. Call this before each command.
    pub(crate) fn refresh(&mut self) {
        let is_operator = self.is_operator();
        let Some(client) = self.client.own_nodes() else { return };
        client.refresh();
        if is_operator {
            let members =
                client.members().into_iter().map(|node| Endpoint::named(&node.name, &node.address));
            *locked(&self.access.endpoints) = members.collect();
        }
    }

    /// Returns the client for `command`, which needs kvsim's own nodes.
    pub(super) fn own_cluster(&mut self, command: &'static str) -> Result<&mut LiveClient, Error> {
        self.client.own_nodes().ok_or_else(|| unsupported(command))
    }

    /// Reports the join of the node `name`, after the cluster has settled. `baseline` has the
    /// members and the keys before the join. Without it, the report does not count the moved keys.
    pub(super) fn report_own_join(
        &mut self,
        name: &str,
        baseline: Option<Baseline>,
        took: Duration,
    ) -> Result<AdminResult, Error> {
        let retry = self.retry.clone();
        let client = self.own_cluster("addnode")?;
        // The nodes adopt the new ring shortly before their leader ends the change. Only then does
        // the leader report the `pairs`: the transfers from one node to another.
        let join = retry.until(|| match client.join_status(name) {
            Some(join) if join.pairs.is_none() => Err(error(
                ErrorCode::Unavailable,
                "the node is still joining",
                "wait a few seconds",
            )),
            join => Ok(join),
        });
        let names = vec![name.to_owned()];
        let Ok(Some(JoinStatus { pairs: Some(pairs), copied_without, .. })) = join else {
            // The node has joined, but its leader has died or stepped down, or the wait has ended.
            // So the transfers are unknown.
            return Ok(AdminResult::Added(client.change_report(names, None, Vec::new(), took)));
        };
        let mut report = client.change_report(names, baseline, pairs, took);
        report.notes.extend(client.weak_write_note(&copied_without));
        Ok(AdminResult::Added(report))
    }

    /// Removes a node that kvsim has started, by force if it `is_down`.
    pub(super) fn remove_own_process(
        &mut self,
        name: &str,
        is_down: bool,
    ) -> Result<AdminResult, Error> {
        let clock = MonotonicClock::start();
        let names = vec![name.to_owned()];
        let client = self.own_cluster("removenode")?;
        client.refresh_now();
        // A failed join or an interrupted removal leaves a process outside the ring. The node of a
        // join that is still in progress may have last copies, so only the leader can remove it.
        let is_member = client.nodes().iter().any(|member| member == name);
        if !is_member && !client.is_ring_changing()? {
            self.discard(&names)?;
            let client = self.own_cluster("removenode")?;
            let report = client.change_report(names, None, Vec::new(), clock.elapsed());
            return Ok(AdminResult::Removed(report));
        }
        // The leader rejects the change while it still considers a restarted node dead.
        if !is_down {
            self.wait_until_settled()?;
        }
        self.remove_own_nodes(names, is_down)
    }

    /// Removes nodes in one ring change. Also deletes the files of local nodes.
    pub(super) fn remove_own_nodes(
        &mut self,
        names: Vec<String>,
        force: bool,
    ) -> Result<AdminResult, Error> {
        // The history records the ring change as a fault. Check first that the command is
        // supported, so that a refused one records nothing.
        self.own_cluster("removenode")?;
        self.note_faults(true);
        let removed = self.own_cluster("removenode")?.remove(names.clone(), force)?;
        self.discard(&names)?;
        Ok(removed)
    }

    /// Ends the processes of former members and deletes their files, if kvsim has started them.
    fn discard(&mut self, names: &[String]) -> Result<(), Error> {
        let Some(local) = &mut self.local else { return Ok(()) };
        for name in names {
            local.discard(name);
        }
        self.update_endpoints();
        self.wait_until_settled()
    }
}
