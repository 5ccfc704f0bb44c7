//! Live nodes as a [`Backend`]. A request has its answer when it has been started: the client waits for the node.

use super::LiveClient;
use crate::cluster::{
    self, AdminCommand, ChangeUnderWay, LeaderReport, MembersReport, NodeReport, Placement, RingReport, StatsReport,
    StatusReport,
};
use crate::command::Response;
use crate::command::backend::{Backend, BackendReply, BackendRequest};
use crate::error::Error;
use crate::types::{Key, Levels, MAX_VALUE_CAP, Time};

impl Backend for LiveClient {
    type Pending = Option<Result<BackendReply, Error>>;

    fn start(&mut self, request: BackendRequest<'_>) -> Result<Self::Pending, Error> {
        let read = |report| BackendReply::Operation(cluster::OpReport::Read(report));
        let written = |report| BackendReply::Operation(cluster::OpReport::Written(report));
        Ok(Some(match request {
            BackendRequest::Get(key, options) => self.get(key, options).map(read),
            BackendRequest::Put(key, value, options) => self.write("PUT", key, value.to_vec(), options).map(written),
            BackendRequest::Delete(key, options) => self.write("DELETE", key, Vec::new(), options).map(written),
            BackendRequest::Admin(order) => match order {
                AdminCommand::RemoveNodes { labels, force } => self.remove(labels, force).map(BackendReply::Done),
                AdminCommand::Repair => self.repair().map(|report| BackendReply::Done(Response::Repaired(report))),
                AdminCommand::ClearData => self.clear().map(|keys| BackendReply::Done(Response::Cleared(keys))),
                AdminCommand::AddNode { .. } | AdminCommand::Restart { .. } => {
                    unreachable!("processes are started by hand")
                }
            },
        }))
    }

    fn poll(&mut self, pending: &mut Self::Pending) -> Option<Result<BackendReply, Error>> {
        pending.take()
    }

    fn must_stop(&mut self) -> bool {
        self.http.is_interrupted()
    }

    /// Each node has its own clock.
    fn time(&mut self) -> Option<Time> {
        None
    }

    /// What nodes take at most; each refuses what is too large for it.
    fn max_value(&mut self) -> usize {
        MAX_VALUE_CAP
    }

    fn base_vnodes(&mut self) -> u16 {
        self.settings.vnodes
    }

    fn levels(&mut self) -> Levels {
        self.settings.levels
    }

    fn set_levels(&mut self, levels: Levels) {
        self.settings.levels = levels;
    }

    fn key_list(&mut self, node: Option<&str>) -> Result<Vec<Vec<u8>>, Error> {
        Ok(self.list(node)?.visible().into_iter().collect())
    }

    fn key_count(&mut self) -> Result<u64, Error> {
        LiveClient::count(self)
    }

    fn nodes_not_asked(&mut self) -> Vec<String> {
        self.unlisted.clone()
    }

    fn placement(&mut self, key: &[u8]) -> Result<Placement, Error> {
        Ok(self.routing.locate(&Key::new(key)?))
    }

    fn node_reports(&mut self) -> Result<Vec<NodeReport>, Error> {
        self.node_reports()
    }

    fn stats_report(&mut self) -> Result<StatsReport, Error> {
        LiveClient::stats(self)
    }

    fn status_reports(&mut self, seen_by: Option<&str>) -> Result<Vec<StatusReport>, Error> {
        match seen_by {
            Some(label) => self.status_seen_by(label),
            None => self.status_of_all(),
        }
    }

    fn ring_report(&mut self) -> RingReport {
        LiveClient::ring(self)
    }

    /// `status` notes one.
    fn running_change(&mut self) -> Option<ChangeUnderWay> {
        None
    }

    fn metrics_report(&mut self) -> Result<Response, Error> {
        Ok(Response::NodeCounters(self.figures()?))
    }

    fn members_report(&mut self, seen_by: Option<&str>) -> Result<MembersReport, Error> {
        LiveClient::members(self, seen_by)
    }

    fn leader_report(&mut self) -> Result<LeaderReport, Error> {
        LiveClient::leader(self)
    }
}
