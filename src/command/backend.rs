//! The backends that commands run on.
//!
//! One executor serves every backend, but some commands need the simulator, and others report more
//! there. [`Backend`] cannot offer a [`Cluster`], because the cluster is built on that trait.

use kvsim_sim::Cluster;
use kvsim_sim::api::Backend;

/// A [`Backend`] that commands run on.
pub trait CommandBackend: Backend {
    /// Returns the simulated cluster, or `None` if the backend is a real store.
    fn simulator(&mut self) -> Option<&mut Cluster> {
        None
    }

    /// Returns the names of the nodes, without contacting them.
    fn node_names(&self) -> Vec<String> {
        Vec::new()
    }
}

impl CommandBackend for Cluster {
    fn simulator(&mut self) -> Option<&mut Cluster> {
        Some(self)
    }

    fn node_names(&self) -> Vec<String> {
        self.members()
    }
}
