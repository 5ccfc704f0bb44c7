//! The inline driver: operations and ring changes run to their end on the calling thread, against replicas in the same
//! process, by the wall clock.
//!
//! A flight is one operation on its way. The driver polls it, stages what it sends on the replica's own locks, and
//! keeps back the replies that depend on a log. When every flight waits, each touched log is committed once and the
//! replies are fed back: the three copies of a put cost one write each, and a batch shares them.
//!
//! No thread waits for another but for the locks of a replica. The topology and the table of nodes are swapped as
//! wholes; a flight that planned with an old topology is refused by the replicas and plans again. Replicas answer at
//! once, so a flight that waits with nothing under way waits for time alone, and is told that it has passed.
//!
//! Nodes can be made silent, and parted from each other, by [`InjectedFaults`]. They travel with the table of nodes, so that
//! where nothing is broken they cost a look at a pointer.

mod change;
mod commit_round;
mod faults;
mod nodes;
mod running_op;

use std::iter;

use crate::clock::time::ProcessClock;
use crate::node::{Replica, Staged};
use crate::protocol::message::{Refusal, Request};
use crate::protocol::operation::Step;
use crate::storage::cache::CacheIndex;
use crate::sync::atomic::{AtomicU64, Ordering};
use crate::sync::{Arc, ArcSwap, Guard};
use crate::topology::{Need, NoPlan, Topology};
use crate::types::{Entry, Key, Level, NodeId, Time};

use commit_round::{CommitRound, InlineDelivery, ReplyStatus};
pub use faults::InjectedFaults;
use faults::Passage;
pub use nodes::NodeTable;
pub use running_op::RunningOp;
use running_op::{is_cleared, version_above};

/// The nodes of one process under one topology. Thread-safe; see the module's page.
#[derive(Debug)]
pub struct InlineDriver {
    topology: ArcSwap<Topology>,
    nodes: ArcSwap<NodeTable>,
    clock: ProcessClock,
    missed: AtomicU64,
}

impl InlineDriver {
    /// No nodes yet, at `topology`.
    pub fn new(topology: Arc<Topology>) -> InlineDriver {
        InlineDriver {
            topology: ArcSwap::from(topology),
            nodes: ArcSwap::from_pointee(NodeTable::default()),
            clock: ProcessClock::new(),
            missed: AtomicU64::new(0),
        }
    }

    /// The topology new flights plan with.
    pub fn topology(&self) -> Guard<Arc<Topology>> {
        self.topology.load()
    }

    /// The replicas there are.
    pub fn nodes(&self) -> Guard<Arc<NodeTable>> {
        self.nodes.load()
    }

    /// The clock all flights take their time and versions from.
    pub fn clock(&self) -> &ProcessClock {
        &self.clock
    }

    /// How often a write did not reach a replica that should have it. Told before the write ends.
    pub fn missed(&self) -> u64 {
        self.missed.load(Ordering::Relaxed)
    }

    /// Makes a replica reachable: before any topology that names it is published.
    pub fn insert(&self, replica: Arc<Replica>) {
        self.nodes.rcu(|nodes| nodes.with(replica.id(), Some(Arc::clone(&replica))));
    }

    /// Makes a replica unreachable, and returns it: after a topology that does not name it is published.
    pub fn withdraw(&self, node: NodeId) -> Option<Arc<Replica>> {
        let before = self.nodes.rcu(|nodes| nodes.with(node, None));
        before.get(node).cloned()
    }

    /// Breaks something, or puts it right. Who is on its way may not have noticed when this returns.
    pub fn change_faults(&self, change: impl Fn(&mut InjectedFaults)) {
        self.nodes.rcu(|nodes| nodes.switched(&change));
    }

    /// A put at `level` that has a plan and waits for [`InlineDriver::run`]. Its version is of this driver's clock; it takes
    /// another one when all data is cleared meanwhile. Its coordinator is the node `via`, if one is named.
    #[inline]
    pub fn start_put(
        &self,
        key: Key,
        mut entry: Entry,
        level: Level,
        via: Option<NodeId>,
    ) -> Result<RunningOp, NoPlan> {
        let topology = self.topology.load();
        let plan = topology.write_plan(key.token(), level)?;
        let nodes = self.nodes.load();
        prefetch(&nodes, &key, &plan.current, plan.current.replicas.len());
        if is_cleared(entry.version, &topology) {
            entry.version = version_above(&topology, &self.clock);
        }
        let outlook = nodes.outlook(via, &plan.current, plan.next.as_ref());
        Ok(RunningOp::put(plan, key, entry, level, outlook))
    }

    /// A get likewise.
    #[inline]
    pub fn start_get(&self, key: Key, level: Level, via: Option<NodeId>) -> Result<RunningOp, NoPlan> {
        let plans = self.topology.load().read_and_repair_plans(key.token(), level)?;
        let nodes = self.nodes.load();
        prefetch(&nodes, &key, &plans.0.current, usize::from(plans.0.current.need));
        let outlook = nodes.outlook(via, &plans.0.current, plans.0.next.as_ref());
        Ok(RunningOp::get(plans, key, level, outlook))
    }

    /// Runs all flights to their end. They share the commits: one a round on each log they touched.
    pub fn run(&self, flights: &mut [RunningOp]) {
        self.settle(flights, CommitRound::new(self.nodes.load()));
    }

    /// Starts flights and runs them as [`InlineDriver::run`] does, where they are so many that not all fit into the processor's
    /// caches: what has been fetched for one is used before it is pushed out, and who waits for no log lands before others
    /// start. From the first on that has no plan, none is run. Gives what `land` makes of each.
    pub fn start_and_run<T>(
        &self,
        mut starts: impl Iterator<Item = Result<RunningOp, NoPlan>>,
        land: impl Fn(Result<&mut RunningOp, NoPlan>) -> T,
    ) -> Vec<T> {
        let mut round = CommitRound::new(self.nodes.load());
        let mut landed = Vec::with_capacity(starts.size_hint().0);
        let mut flights: Vec<RunningOp> = Vec::with_capacity(WINDOW);
        let mut unplanned = None;
        while unplanned.is_none() {
            let begun = flights.len();
            for start in starts.by_ref().take(WINDOW) {
                match start {
                    Ok(flight) => flights.push(flight),
                    Err(no_plan) => {
                        unplanned = Some(no_plan);
                        break;
                    }
                }
            }
            if flights.len() == begun {
                break;
            }
            prefetch_values(round.nodes(), flights.get(begun..).unwrap_or_default());
            for (index, flight) in flights.iter_mut().enumerate().skip(begun) {
                self.advance(index, flight, &mut round);
            }
            if round.is_empty() {
                landed.extend(flights.iter_mut().map(|flight| land(Ok(flight))));
                flights.clear();
            }
        }
        self.settle(&mut flights, round);
        landed.extend(flights.iter_mut().map(|flight| land(Ok(flight))));
        let others = unplanned.into_iter().flat_map(|no_plan| iter::repeat_n(no_plan, 1 + starts.by_ref().count()));
        landed.extend(others.map(|no_plan| land(Err(no_plan))));
        landed
    }

    /// Goes on with flights until all are over, whatever replies `round` holds back for them.
    fn settle(&self, flights: &mut [RunningOp], mut round: CommitRound<usize>) {
        loop {
            for (index, flight) in flights.iter_mut().enumerate() {
                self.advance(index, flight, &mut round);
            }
            if round.is_empty() {
                return;
            }
            // Persist before replying: until its log is committed, no machine hears of an acknowledgement.
            round.settle(|index, from, answer| {
                if let Some(flight) = flights.get_mut(index) {
                    flight.on_reply(from, answer);
                }
            });
        }
    }

    /// Polls a flight until it waits for replies that are held back, or is over.
    fn advance(&self, index: usize, flight: &mut RunningOp, round: &mut CommitRound<usize>) {
        while !flight.is_over() {
            // Read anew: a put that takes a new version must not be judged by the time of the old one.
            let now = flight.begun();
            let (awaiting, from) = (flight.is_awaiting(), flight.coordinator());
            let (to, asked) = match flight.poll() {
                Step::Send { to, request } => (to, self.ask(index, from, to, now, request, round)),
                Step::SendTopology { to } => {
                    let request = Request::Fence { topology: self.topology.load_full() };
                    (to, self.ask(index, from, to, now, &request, round))
                }
                Step::Replan(topology) => {
                    self.adopt(topology);
                    flight.replan(&self.topology.load(), &self.clock);
                    continue;
                }
                Step::NewVersion { above } => {
                    self.clock.observe(above);
                    flight.restamp(self.clock.version());
                    continue;
                }
                // The replica is made equal to the others when it is back.
                Step::Hint { .. } => {
                    self.missed.fetch_add(1, Ordering::Relaxed);
                    continue;
                }
                Step::Answer(outcome) => {
                    flight.end(outcome);
                    continue;
                }
                Step::Wait if awaiting => return,
                Step::Wait => {
                    flight.pass_time();
                    continue;
                }
                Step::Drained => {
                    flight.drain();
                    continue;
                }
            };
            match asked {
                ReplyStatus::Answered(reply) => flight.on_immediate_reply(to, Ok(reply)),
                ReplyStatus::Held => flight.expect_reply(),
                ReplyStatus::InVain => {}
            }
        }
    }

    /// Asks `to` for `from`. An answer that has to wait for a log is held back in `round`, for whom it is.
    #[inline]
    fn ask<T>(
        &self,
        whose: T,
        from: NodeId,
        to: NodeId,
        now: Time,
        request: &Request,
        round: &mut CommitRound<T>,
    ) -> ReplyStatus {
        if round.nodes().get(to).is_none() {
            // It may have joined since the round began.
            round.see(self.nodes.load());
        }
        let delivery = self.deliver(round.nodes(), from, to, now, request);
        round.take(whose, to, delivery)
    }

    #[inline]
    fn deliver(&self, nodes: &NodeTable, from: NodeId, to: NodeId, now: Time, request: &Request) -> InlineDelivery {
        if let Some(switches) = nodes.faults() {
            match switches.passage(from, to, request) {
                Passage::Open => {}
                Passage::Cut => return InlineDelivery::Lost,
                Passage::Mute => return InlineDelivery::Unheard(self.stage(nodes, to, now, request)),
                Passage::Refused(refusal) => return InlineDelivery::Answered(Err(refusal)),
            }
        }
        InlineDelivery::Answered(self.stage(nodes, to, now, request))
    }

    fn stage(&self, nodes: &NodeTable, to: NodeId, now: Time, request: &Request) -> Result<Staged, Refusal> {
        // Every version is of this process's one clock: none is of the future, however long ago the operation began.
        let now = if let Request::Put { entry, .. } = request { now.max(entry.version.time) } else { now };
        match nodes.get(to) {
            Some(replica) => replica.stage(now, request),
            None => Err(self.absence(to)),
        }
    }

    /// What a node that is not there would answer. Nodes are withdrawn after a topology without them is published, so
    /// whoever still asks one plans with an older topology.
    fn absence(&self, node: NodeId) -> Refusal {
        let topology = self.topology.load_full();
        if topology.label(node).is_some() { Refusal::Stopped } else { Refusal::Stale { topology } }
    }

    /// Plans are made with `topology` from here on, unless a newer one is in use.
    fn adopt(&self, topology: Arc<Topology>) {
        self.topology
            .rcu(|held| if topology.epoch() > held.epoch() { Arc::clone(&topology) } else { Arc::clone(held) });
    }
}

/// The first `asked` replicas will look the key up, one after the other: what they wait for comes to all at once.
#[inline]
fn prefetch(nodes: &NodeTable, key: &Key, need: &Need, asked: usize) {
    for node in need.replicas.as_slice().iter().take(asked) {
        nodes.get(*node).inspect(|replica| replica.store().prefetch(key));
    }
}

/// Whoever is asked for the value, or has it replaced, finds it in its cache: the way there is longer by two steps, each
/// taken for all flights before the next.
fn prefetch_values(nodes: &NodeTable, flights: &[RunningOp]) {
    let mut places = [CacheIndex::NONE; WINDOW];
    let store = |flight: &RunningOp| nodes.get(flight.coordinator()).map(|replica| replica.store());
    for (flight, place) in flights.iter().zip(&mut places) {
        *place = store(flight).map_or(CacheIndex::NONE, |store| store.prefetch_cached(flight.key()));
    }
    for (flight, place) in flights.iter().zip(places) {
        store(flight).inspect(|store| store.prefetch_value(flight.key(), place));
    }
}

/// Flights for which memory is fetched at once: their lines fit into the first cache.
const WINDOW: usize = 32;
#[cfg(test)]
mod tests;
