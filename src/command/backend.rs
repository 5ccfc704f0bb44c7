//! What commands are executed on: a simulated cluster, the embedded store, or live nodes.
//!
//! A [`BackendRequest`] takes time: it is started, and polled for its answer. Everything else is answered at once. Commands that a
//! backend does not have are refused before it is asked ([`alternative`](super::alternative) and the like), so it need not
//! implement them.

use super::error::CommandError;
use super::parse::FaultCommand;
use super::response::Response;
use super::simulated;
use crate::cluster::{
    self, AdminCommand, ChangeUnderWay, Cluster, Explanation, LeaderReport, MembersReport, NodeReport, Placement,
    ReadReport, RequestOptions, RingPlan, RingReport, StatsReport, StatusReport, WriteReport,
};
use crate::error::{Error, reword_for_plan};
use crate::types::{Levels, Time};

/// Something that takes time.
#[derive(Debug)]
pub enum BackendRequest<'a> {
    /// Reads a key.
    Get(&'a [u8], &'a RequestOptions),
    /// Writes a value.
    Put(&'a [u8], &'a [u8], &'a RequestOptions),
    /// Deletes a key.
    Delete(&'a [u8], &'a RequestOptions),
    /// Changes the ring, or all of the data.
    Admin(AdminCommand),
}

/// The answer to a [`BackendRequest`].
#[derive(Debug)]
pub enum BackendReply {
    /// To a get, a put or a delete.
    Operation(cluster::OpReport),
    /// To what an administrator asked for.
    Done(Response),
}

/// See the module's page. What a backend does not answer itself, its simulated cluster does.
pub trait Backend {
    /// A request that was started.
    type Pending;

    /// Starts a request. An error means that nothing was sent.
    fn start(&mut self, request: BackendRequest<'_>) -> Result<Self::Pending, Error>;

    /// The answer to a request, once it is there.
    fn poll(&mut self, pending: &mut Self::Pending) -> Option<Result<BackendReply, Error>>;

    /// The simulated cluster.
    fn cluster(&mut self) -> &mut Cluster {
        unreachable!("a backend refuses the commands that it does not have before they are executed")
    }

    /// Lets time pass while a request has no answer.
    fn pass_time(&mut self) {
        assert!(self.cluster().step(), "a request without an answer has a timer or a message in the queue");
    }

    /// Whether the command that runs is to stop.
    fn must_stop(&mut self) -> bool {
        self.cluster().is_interrupted()
    }

    /// The time by which values expire; `None` where that is not known here.
    fn time(&mut self) -> Option<Time> {
        Some(self.cluster().now())
    }

    /// The largest value that can be put, in bytes.
    fn max_value(&mut self) -> usize {
        self.cluster().config().max_value
    }

    /// The number of virtual nodes of a node of weight 1.
    fn base_vnodes(&mut self) -> u16 {
        self.cluster().config().vnodes
    }

    /// The levels of requests that name none.
    fn levels(&mut self) -> Levels {
        self.cluster().config().levels
    }

    /// Sets them.
    fn set_levels(&mut self, levels: Levels) {
        self.cluster().set_levels(levels);
    }

    /// Every key with a value, in byte order, or those that one node holds.
    fn key_list(&mut self, node: Option<&str>) -> Result<Vec<Vec<u8>>, Error> {
        self.cluster().keys(node)
    }

    /// The number of keys with a value.
    fn key_count(&mut self) -> Result<u64, Error> {
        Ok(self.cluster().count())
    }

    /// The nodes that are down: `key_list` and `key_count` do not ask them.
    fn nodes_not_asked(&mut self) -> Vec<String> {
        self.cluster().down_nodes()
    }

    /// Where a key is stored.
    fn placement(&mut self, key: &[u8]) -> Result<Placement, Error> {
        self.cluster().locate(key)
    }

    /// Each node with its state.
    fn node_reports(&mut self) -> Result<Vec<NodeReport>, Error> {
        Ok(self.stats_report()?.nodes)
    }

    /// Balance, cache and log figures.
    fn stats_report(&mut self) -> Result<StatsReport, Error> {
        Ok(self.cluster().stats())
    }

    /// The members, as they are or as one of them sees it.
    fn status_reports(&mut self, seen_by: Option<&str>) -> Result<Vec<StatusReport>, Error> {
        let cluster = self.cluster();
        seen_by.map_or_else(|| Ok(cluster.status()), |node| cluster.status_seen_by(node))
    }

    /// The ring in force.
    fn ring_report(&mut self) -> RingReport {
        self.cluster().ring()
    }

    /// The ring change under way.
    fn running_change(&mut self) -> Option<ChangeUnderWay> {
        self.cluster().change_under_way()
    }

    /// Operations, messages, disks in figures.
    fn metrics_report(&mut self) -> Result<Response, Error> {
        Ok(Response::Metrics(self.cluster().metrics()))
    }

    /// What the nodes believe of each other, or one of them.
    fn members_report(&mut self, seen_by: Option<&str>) -> Result<MembersReport, Error> {
        self.cluster().member_views(seen_by)
    }

    /// Who leads.
    fn leader_report(&mut self) -> Result<LeaderReport, Error> {
        Ok(self.cluster().leader())
    }

    /// What a new node would change.
    fn addition_plan(&mut self, label: &str, weight: f64) -> Result<RingPlan, Error> {
        self.cluster().plan_add_node(label, weight).map_err(reword_for_plan)
    }

    /// What the removal of nodes would change.
    fn removal_plan(&mut self, labels: &[String]) -> Result<RingPlan, Error> {
        self.cluster().plan_remove_nodes(labels).map_err(reword_for_plan)
    }

    /// Kills a node.
    fn kill_node(&mut self, node: String, power_loss: bool) -> Result<Response, Error> {
        simulated::kill(self.cluster(), node, power_loss)
    }

    /// Breaks something, or mends it.
    fn inject_fault(&mut self, fault: FaultCommand) -> Result<Response, CommandError> {
        simulated::fault(self.cluster(), fault)
    }

    /// How an operation went that was started at `began`.
    fn explanation(
        &mut self,
        _operation: &Self::Pending,
        _key: &[u8],
        _began: Time,
        _answer: Result<cluster::OpReport, Error>,
    ) -> Result<Explanation, Error> {
        unreachable!("only messages that are simulated can be told of")
    }
}

/// Starts a request, and waits for the answer.
pub(super) fn ask(backend: &mut impl Backend, request: BackendRequest<'_>) -> Result<BackendReply, Error> {
    let mut pending = backend.start(request)?;
    loop {
        if let Some(answer) = backend.poll(&mut pending) {
            return answer;
        }
        backend.pass_time();
    }
}

impl BackendReply {
    /// Of a get.
    pub(super) fn read(self) -> ReadReport {
        match self {
            BackendReply::Operation(cluster::OpReport::Read(report)) => report,
            other => unreachable!("a get is answered by what was read: {other:?}"),
        }
    }

    /// Of a put or a delete.
    pub(super) fn written(self) -> WriteReport {
        match self {
            BackendReply::Operation(cluster::OpReport::Written(report)) => report,
            other => unreachable!("a write is answered by what was written: {other:?}"),
        }
    }

    /// Of what an administrator asked for.
    pub(super) fn done(self) -> Response {
        match self {
            BackendReply::Done(response) => response,
            other => unreachable!("an administrator is told what was done: {other:?}"),
        }
    }
}
