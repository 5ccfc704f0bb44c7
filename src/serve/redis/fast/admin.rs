//! The operator's way in, with `--fast`: commands of the prompt on the embedded store.
//!
//! The answers are the simulation's, as far as they can be known, in the wall clock's time. Kill, restart and partition are
//! [switches](crate::embedded::inline::InjectedFaults). What needs time is refused (KV-E143), for nothing takes any here; and what is
//! for terminals (KV-E147).
//!
//! Caveats: a command runs on the caller's thread until it is over, and may take long. A key that it writes is changed
//! between two turns of the clients, not within one; an `EXEC` that watches the key is called off.

mod keys;
mod look;
mod ring;
mod switch;
#[cfg(test)]
mod tests;

use crate::clock::time::MonotonicClock;
use crate::cluster::{
    self, AdminCommand, ChangeUnderWay, HealScope, NodeReport, Placement, RingPlan, RingReport, StatsReport,
    StatusReport,
};
use crate::command::backend::{Backend, BackendReply, BackendRequest};
use crate::command::parse::FaultCommand;
use crate::command::{Command, CommandError, Response, execute};
use crate::embedded::KeyValueStore;
use crate::error::{Error, reword_for_plan};
use crate::serve::redis::watched_keys::WatchedKeys;
use crate::sim::recording::RecordedEvent;
use crate::types::{Key, Levels, NodeId, Time};

/// Performs the command called `name`. What it changes, and where it is refused, is as the simulation has it.
pub(super) fn perform(
    store: &KeyValueStore,
    watched_keys: &WatchedKeys,
    name: &'static str,
    command: Command,
) -> Result<Response, CommandError> {
    match instead(&command) {
        Some(Ok(instead)) => return Err(CommandError::NeedsTime { command: refused(name, &command), instead }),
        Some(Err(instead)) => {
            return Err(CommandError::NotLive { command: name, of: "a cluster without delays", instead });
        }
        None => {}
    }
    let mut operator = StoreBackend { store, watched_keys, clock: MonotonicClock::start() };
    match execute(&mut operator, command, &mut |_| Ok(()))? {
        // What is said of these is not of the cluster.
        answer @ (Response::Help(_) | Response::ClearScreen) => Ok(answer),
        answer => Ok(Response::Live(Box::new(answer))),
    }
}

/// One command at work.
struct StoreBackend<'a> {
    store: &'a KeyValueStore,
    watched_keys: &'a WatchedKeys,
    /// Since it began.
    clock: MonotonicClock,
}

/// What to do instead of a command that this cluster does not have. `Err`: it belongs to terminals.
fn instead(command: &Command) -> Option<Result<&'static str, &'static str>> {
    Some(match command {
        Command::Status { seen_by: Some(_) } | Command::Members { .. } | Command::Leader => {
            Ok("nodes do not gossip or vote here: status and nodes say how they are, kvsim serve --realtime has it")
        }
        Command::Kill { power_loss: true, .. } => Ok("kill without it, or kvsim serve --realtime"),
        Command::Fault(FaultCommand::KillAt { .. }) => Ok("kill without it, or kvsim serve --realtime"),
        Command::Fault(FaultCommand::Partition { .. } | FaultCommand::Heal { .. }) => return None,
        Command::Fault(_) => Ok("kvsim serve --realtime has it, here there are kill, restart and partition"),
        Command::Advance { .. }
        | Command::Step { .. }
        | Command::Clock
        | Command::GoTo { .. }
        | Command::Back { .. } => Ok("these nodes run in real time: just wait"),
        Command::ExplainPut { .. } | Command::ExplainGet { .. } | Command::Events { .. } => {
            Ok("kvsim serve --realtime shows messages, here none are sent")
        }
        Command::Metrics => Ok("stats has some figures, kvsim serve --realtime has all"),
        Command::Check { .. } => Ok("repair compares the replicas, kvsim serve --realtime has check"),
        Command::Clients(_) => Ok("connect as many as you like: redis-benchmark"),
        Command::Benchmark { .. } => Ok("it measures clusters of its own: kvsim benchmark"),
        Command::Query(_) => Ok(crate::command::availability::INSTEAD_OF_QUERY),
        Command::Demo { .. } => Ok("simulated clusters have it: kvsim --demo"),
        Command::Lesson { .. } => Ok("kvsim lesson lists them"),
        Command::Exit => Ok("QUIT closes the connection, Ctrl-C ends the server"),
        Command::History { .. } => Err("the terminal has the lines that were typed"),
        Command::Timing { .. } => Err("redis-cli measures it: --latency"),
        _ => return None,
    })
}

/// Returns the events that describe the present state of the store.
pub(super) fn state_events(store: &KeyValueStore, watched_keys: &WatchedKeys) -> Vec<RecordedEvent> {
    StoreBackend { store, watched_keys, clock: MonotonicClock::start() }.state_events()
}

/// The command as it is refused: with the flag that is meant.
fn refused(name: &'static str, command: &Command) -> &'static str {
    match command {
        Command::Kill { .. } => "kill --power-loss",
        Command::Fault(FaultCommand::KillAt { .. }) => "kill --at",
        _ => name,
    }
}

/// A request has its answer when it has been started: the store works on the caller's thread.
impl Backend for StoreBackend<'_> {
    type Pending = Option<Result<BackendReply, Error>>;

    fn start(&mut self, request: BackendRequest<'_>) -> Result<Self::Pending, Error> {
        let read = |report| BackendReply::Operation(cluster::OpReport::Read(report));
        let written = |report| BackendReply::Operation(cluster::OpReport::Written(report));
        Ok(Some(match request {
            BackendRequest::Get(key, options) => self.get(key, options).map(read),
            BackendRequest::Put(key, value, options) => self.put(key, value, options).map(written),
            BackendRequest::Delete(key, options) => self.delete(key, options).map(written),
            BackendRequest::Admin(order) => {
                let done = match order {
                    AdminCommand::AddNode { label, weight, via } => self.add(label, weight, via.as_deref()),
                    AdminCommand::RemoveNodes { labels, force } => self.remove(&labels, force),
                    AdminCommand::Restart { label } => self.restart(label),
                    AdminCommand::Repair => self.repair(),
                    AdminCommand::ClearData => self.clear(),
                };
                done.map(BackendReply::Done)
            }
        }))
    }

    fn poll(&mut self, pending: &mut Self::Pending) -> Option<Result<BackendReply, Error>> {
        pending.take()
    }

    /// Nobody can: the client that asked waits for the answer.
    fn must_stop(&mut self) -> bool {
        false
    }

    fn time(&mut self) -> Option<Time> {
        Some(self.store.now())
    }

    fn max_value(&mut self) -> usize {
        self.store.max_value()
    }

    fn base_vnodes(&mut self) -> u16 {
        self.store.topology().record().vnodes
    }

    fn levels(&mut self) -> Levels {
        self.store.levels()
    }

    fn set_levels(&mut self, levels: Levels) {
        self.store.set_levels(levels);
    }

    fn key_list(&mut self, node: Option<&str>) -> Result<Vec<Vec<u8>>, Error> {
        self.list_keys(node)
    }

    fn key_count(&mut self) -> Result<u64, Error> {
        Ok(self.store.len() as u64)
    }

    fn nodes_not_asked(&mut self) -> Vec<String> {
        let (topology, switches) = (self.store.topology(), self.store.faults());
        let down = topology.nodes().into_iter().filter(|member| switches.is_down(member.id));
        down.map(|member| member.label.to_string()).collect()
    }

    fn placement(&mut self, key: &[u8]) -> Result<Placement, Error> {
        Placement::of(&Key::new(key)?, &self.store.topology())
    }

    fn stats_report(&mut self) -> Result<StatsReport, Error> {
        Ok(StoreBackend::stats(self))
    }

    fn status_reports(&mut self, _seen_by: Option<&str>) -> Result<Vec<StatusReport>, Error> {
        let ring = self.ring_report();
        let status = |node: NodeReport| StatusReport::of(self.store.host_id(&node.id), node, &ring);
        Ok(self.stats().nodes.into_iter().map(status).collect())
    }

    fn ring_report(&mut self) -> RingReport {
        let topology = self.store.topology();
        RingReport::of(&topology.nodes(), topology.ring(), topology.epoch())
    }

    fn running_change(&mut self) -> Option<ChangeUnderWay> {
        StoreBackend::change_under_way(self)
    }

    fn addition_plan(&mut self, label: &str, weight: f64) -> Result<RingPlan, Error> {
        self.plan_joining(label, weight).map_err(reword_for_plan)
    }

    fn removal_plan(&mut self, labels: &[String]) -> Result<RingPlan, Error> {
        self.plan_leaving(labels).map_err(reword_for_plan)
    }

    fn kill_node(&mut self, node: String, _power_loss: bool) -> Result<Response, Error> {
        self.store.kill(&node)?;
        Ok(Response::Killed { node, now: self.store.now() })
    }

    fn inject_fault(&mut self, fault: FaultCommand) -> Result<Response, CommandError> {
        Ok(match fault {
            FaultCommand::Partition { sides, is_one_way } => self.partition(&sides, is_one_way)?,
            FaultCommand::Heal { scope } => self.heal(scope),
            other => unreachable!("it takes time, and was refused: {other:?}"),
        })
    }
}

impl StoreBackend<'_> {
    fn clear(&self) -> Result<Response, Error> {
        let keys = self.store.len() as u64;
        self.store.try_clear_data()?;
        Ok(Response::Cleared(keys))
    }

    /// The name of a node that is, or is about to be, a member.
    fn label(&self, node: NodeId) -> String {
        self.store.topology().label(node).map_or_else(|| "a node that left".to_owned(), |label| label.to_string())
    }

    /// Partitions are the network's; of the others there are none.
    fn heal(&self, scope: HealScope) -> Response {
        match scope {
            HealScope::Network | HealScope::All => self.heal_network(scope),
            HealScope::Disk | HealScope::Clock => self.healed(&[], Vec::new()),
        }
    }
}
