//! The traits of a backend, as far as the store and kvsim's rights on it allow.

use super::EngineCluster;
use crate::api::backend::unsupported;
use crate::api::{
    AdminCommand, AdminResult, Administration, Backend, ClusterSettings, Error, FaultInjection, Inspection, KeyRequest,
    NodeViews, OpReport, OpenTransactions, ReadReport, Scanned,
};
use crate::types::{Key, Levels};

/// It blocks in `start`.
impl Backend for EngineCluster {
    type Pending = Option<OpReport>;

    fn open_transactions(&mut self) -> Result<&mut OpenTransactions, Error> {
        if let Some(own) = self.client.own_nodes() {
            own.check_is_cluster("a transaction")?;
        }
        Ok(&mut self.transactions)
    }

    fn start(&mut self, request: KeyRequest) -> Result<Self::Pending, Error> {
        self.send(request, false).map(Some)
    }

    fn max_batch(&mut self) -> usize {
        self.engine.max_batch()
    }

    fn put_batch(&mut self, puts: Vec<KeyRequest>) -> Vec<Result<OpReport, Error>> {
        self.send_batch(&puts)
    }

    fn read_with_ttl(&mut self, get: KeyRequest) -> Result<ReadReport, Error> {
        Ok(self.send(get, true)?.into_read())
    }

    fn poll(&mut self, pending: &mut Self::Pending) -> Option<Result<OpReport, Error>> {
        pending.take().map(Ok)
    }

    /// Leaves out the keys with the session's prefix, and those that kvsim cannot name.
    fn scan(&mut self) -> Result<Scanned<Vec<Vec<u8>>>, Error> {
        let mut scanned = self.client.scan("")?;
        let is_scratch = |key: &[u8]| self.is_prefix_used && key.starts_with(self.prefix.as_bytes());
        scanned.found.retain(|key| !is_scratch(key) && Key::new(key).is_ok());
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

    fn node_views(&mut self) -> Result<&mut dyn NodeViews, Error> {
        Ok(self.client.own_nodes().ok_or_else(|| unsupported("the view of a node"))?)
    }

    fn faults(&mut self) -> Result<&mut dyn FaultInjection, Error> {
        if self.is_operator() {
            return Err(unsupported("fault injection"));
        }
        Ok(self.local()?)
    }
}

/// The reports of ring changes and restarts describe kvsim's own nodes. So these commands have methods of their own.
impl Administration for EngineCluster {
    fn administer(&mut self, command: AdminCommand, _: &mut dyn FnMut(u8)) -> Result<AdminResult, Error> {
        self.check_not_guest()?;
        match command {
            AdminCommand::RemoveNodes { labels, force } => self.remove_own_nodes(labels, force),
            AdminCommand::Repair => self.own_cluster("repair")?.repair(),
            AdminCommand::ClearData => {
                let cleared = match self.client.own_nodes() {
                    Some(own) => own.clear(),
                    None => self.delete_all("").map(AdminResult::Cleared),
                };
                // Also after an error: the history lacks the deletes that were done.
                self.history.recorder().restart();
                cleared
            }
            AdminCommand::AddNode { .. } | AdminCommand::Restart { .. } => Err(unsupported("starting a node")),
        }
    }

    fn base_vnodes(&mut self) -> u16 {
        ClusterSettings::default().vnodes
    }

    fn default_levels(&mut self) -> Levels {
        self.levels
    }

    fn set_default_levels(&mut self, levels: Levels) {
        self.levels = levels;
    }
}
