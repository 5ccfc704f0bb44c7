//! The members of a cluster, and what each says about itself.
//!
//! The owner of an external cluster may add and remove nodes at any time. So a guest lists them
//! anew for each command that is about all nodes or many keys.

use std::thread;

use kvsim_sim::api::{Error, ErrorCode, NodeState, ServerReport};

use super::EngineCluster;
use crate::engine::adapter::{Client, Endpoint, NodeView, error};

impl EngineCluster {
    pub(super) fn renew_members(&mut self) {
        if self.is_guest() {
            self.client.renew_members();
        }
    }

    /// Returns the node called `name`, or E133.
    pub(super) fn endpoint(&mut self, name: &str) -> Result<Endpoint, Error> {
        if self.access.endpoints().iter().all(|node| node.name != name) {
            self.renew_members();
        }
        let endpoints = self.access.endpoints();
        if let Some(node) = endpoints.iter().find(|node| node.name == name) {
            return Ok(node.clone());
        }
        let known = endpoints.into_iter().map(|node| node.name).collect();
        Err(Error::UnknownNode { label: name.to_owned(), known })
    }

    /// Queries the nodes in parallel. Returns a report on each node, and its view if it answered.
    pub(super) fn views(&mut self) -> Vec<(ServerReport, Option<NodeView>)> {
        self.renew_members();
        let endpoints = self.access.endpoints();
        let states: Vec<NodeState> = match &mut self.local {
            Some(local) => endpoints.iter().map(|node| local.state(&node.name)).collect(),
            None => vec![NodeState::Up; endpoints.len()],
        };
        let clients: Vec<_> = endpoints.iter().map(|_| self.new_client(0)).collect();

        thread::scope(|scope| {
            // Start all threads before joining any, so that silent nodes share one timeout.
            let mut threads = Vec::new();
            for ((node, state), client) in endpoints.iter().zip(states).zip(clients) {
                threads.push(scope.spawn(move || EngineCluster::ask_node(node, state, client)));
            }
            threads.into_iter().filter_map(|thread| thread.join().ok()).collect()
        })
    }

    /// Asks `node` for its view, unless its known `state` rules out a response.
    fn ask_node(
        node: &Endpoint,
        mut state: NodeState,
        mut client: Box<dyn Client>,
    ) -> (ServerReport, Option<NodeView>) {
        let mut view = None;
        if matches!(state, NodeState::Up | NodeState::CutOff) {
            match client.view(node) {
                Ok(response) => view = Some(response),
                // The cluster has advertised this address, but the server there has not proven to
                // be that node.
                Err(failure) if failure.code() == ErrorCode::NodeState && !node.is_named => {
                    state = NodeState::Unproven;
                }
                Err(_) => state = NodeState::NoAnswer,
            }
        }
        let report = ServerReport {
            name: node.name.clone(),
            address: node.address.clone(),
            state,
            role: view.as_ref().and_then(|view| view.role),
            keys: view.as_ref().and_then(|view| view.keys),
            bytes: view.as_ref().and_then(|view| view.bytes),
        };
        (report, view)
    }

    /// Returns one node's view, preferring a node that is not cut off, and then one that is ready.
    pub(super) fn best_view(&mut self) -> Result<NodeView, Error> {
        let views = self.views().into_iter().filter_map(|(node, view)| Some((node.state, view?)));
        match views.min_by_key(|(state, view)| (*state != NodeState::Up, !view.is_ready)) {
            Some((_, view)) => Ok(view),
            None => Err(error(ErrorCode::NoAnswer, "no node responds", "bring the nodes back")),
        }
    }

    /// Asks all nodes for their state.
    pub(super) fn nodes(&mut self) -> Vec<ServerReport> {
        let mut reports = Vec::new();
        for (mut report, view) in self.views() {
            // A running node may still refuse requests.
            if report.state == NodeState::Up
                && let Some(outage) = view.and_then(|view| view.outage)
            {
                report.state = outage;
            }
            reports.push(report);
        }
        reports
    }
}
