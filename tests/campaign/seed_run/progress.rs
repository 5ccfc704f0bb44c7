//! AV-4: some time after the last fault and the last conflicting write, a load below the capacity
//! is served as before.
//!
//! A cluster that is left alone often recovers from what it never recovers from under load, because
//! the load itself keeps the trouble alive (Bronson et al., "Metastable Failures in Distributed
//! Systems", 2021). So this load never pauses. It gets a hot key and puts other keys, and no client
//! retries.
//!
//! The requests are judged in windows. The first window without an error gives the usual cost. Then
//! come some updates or transactions of the hot key, and a fault. Within [`RECOVERY_BOUND`] of its
//! end, a window must be as good as the first.

use std::collections::BTreeMap;

use kvsim_core::types::rng::{Rng, RngStreams};
use kvsim_core::types::{Duration, Invariant, Level, Violation};
use kvsim_sim::api::latency::Latency;
use kvsim_sim::api::{Fault, HealScope, MessageKind};
use kvsim_sim::cluster::Capacity;

use super::healing::TIMEOUT;
use super::{RunResult, SeedRun};
use crate::draw::pick;
use crate::plan::{HotOp, NemesisOp, PlanOp, PlanRequest, PlanStep, TransactionOp};
use crate::transactions::has_room_for_intents;
use crate::watcher::probes::Probe;
use crate::watcher::{Watch, convergence};

/// A load that goes on, and the healthy cluster that serves it.
struct SteadyLoad {
    rng: Rng,
    /// The time between two requests.
    gap: Duration,
    /// The time that the latency of the load adds to a request and its reply.
    round_trip: Duration,
    /// The number of puts among four requests.
    puts: u64,
    /// True if transactions write the hot keys, and false if increments do.
    has_transactions: bool,
    is_near_capacity: bool,
    /// The reads that hedges may add to a window, although they added none to the first.
    tied_hedges: u64,
    members: Vec<String>,
    /// The coordinators of [`WINDOW`] requests, which then repeat. On a slow network, the order
    /// decides how often a request is resent. So windows can be compared only if they share it.
    coordinators: Vec<String>,
    /// The number of the load's requests so far.
    turn: u64,
    /// The same with the writes of the hot key. It gives each write a value of its own.
    sent: u64,
}

/// What the cluster has done during [`WINDOW`] requests.
struct Window {
    successes: u64,
    errors: u64,
    /// The requests to replicas, except those of ring changes and repairs.
    requests: BTreeMap<MessageKind, u64>,
    /// The growth of all logs beyond that of idle nodes, if the load only reads.
    log_bytes: u64,
}

impl SeedRun<'_> {
    /// Runs the load on a cluster that has healed, and leaves it at rest.
    pub(super) fn check_progress(&mut self) -> RunResult {
        // These clients have a history of their own, and their answers are not those of the plan.
        let planned = std::mem::take(&mut self.clients);
        let result = self.serve_steady_load();
        let steady = std::mem::replace(&mut self.clients, planned);
        self.clients.keys.extend(steady.keys);
        result
    }

    fn serve_steady_load(&mut self) -> RunResult {
        let load = &mut self.begin_load();
        // A get of a missing key needs no disk read, so it is hedged less often. The usual cost
        // must be that of a key with a value, as in the later windows.
        self.write_hot_key(load, 1);
        // The timeout is for a healed network, and the load may have slowed it down.
        let timeout = TIMEOUT + load.round_trip * REPAIR_ROUND_TRIPS;
        self.await_end_of(timeout, |cluster| convergence::unfinished_tasks(cluster, &[]))?;
        let usual = self.await_window(load, None)?;
        self.disturb(load)?;
        self.await_window(load, Some(&usual))?;

        self.say("the load ends".to_owned());
        self.cluster.rig().end_campaign_faults();
        self.operate(NemesisOp::Heal(HealScope::All));
        self.await_end_of(TIMEOUT, |cluster| convergence::unfinished_tasks(cluster, &[]))?;
        self.outcome.is_undecided |= self.clients.check_history()? > 0;
        self.check()
    }

    /// Draws the load, and gives the cluster the network and the capacity for it.
    fn begin_load(&mut self) -> SteadyLoad {
        let mut rng = RngStreams::new(self.plan.config.seed).stream("steady load");
        let has_transactions =
            has_room_for_intents(&self.plan.test_options.limits) && rng.below(4) > 0;
        let is_near_capacity = rng.below(8) == 0;
        let members: Vec<String> = self.names().collect();
        let any_member = |_| members[rng.below(members.len() as u64) as usize].clone();
        let coordinators = (0..WINDOW).map(any_member).collect();
        let mut load = SteadyLoad {
            rng,
            gap: Duration::ZERO,
            round_trip: Duration::ZERO,
            puts: 0,
            has_transactions,
            is_near_capacity,
            tied_hedges: 0,
            members,
            coordinators,
            turn: 0,
            sent: 0,
        };

        // A skew that is not over is still a fault for puts: each may take several tries to get
        // above the future.
        let has_puts = !self.is_skewed();
        if is_near_capacity {
            let puts = pick(&mut load.rng, &[1, 4, 4]);
            load.puts = if has_puts { puts } else { 0 };
            let percent = pick(&mut load.rng, &[60, 80]);
            load.gap = self.gap_at(&load, percent);
            self.say(format!(
                "the smallest node now serves {CAPACITY} requests per second, and gets up to \
                 {percent} % of that"
            ));
            let capacity = Capacity::new((CAPACITY as f64 / self.smallest_weight()).ceil() as u64);
            self.cluster.rig().set_capacity(capacity);
            self.outcome.probes.insert(Probe::LoadNearCapacity, 1);
        } else {
            let puts = load.rng.below(2);
            load.puts = if has_puts { puts } else { 0 };
            let ms = pick(&mut load.rng, &LATENCIES_MS);
            // Two gets come in each round trip, so that every get overlaps with others.
            load.gap = Duration::from_millis(ms.max(1));
            // If the replies arrive just as the hedge is due, the order of the events decides
            // whether a get asks every replica once more. That order can stay either way.
            let config = self.cluster.config();
            load.round_trip = Duration::from_millis(2 * ms);
            let reply_times = load.round_trip..=load.round_trip + config.miss_cost;
            if config.hedge.is_some_and(|hedge| reply_times.contains(&hedge)) {
                load.tied_hedges = WINDOW * u64::from(config.replicas);
            }
            if ms > 0 {
                self.operate(NemesisOp::Fault(Fault::Latency(Latency::Constant { ms: ms as f64 })));
            }
        }

        let (gap, puts) = (load.gap.as_micros(), load.puts);
        self.say(format!(
            "a request every {gap} us: {puts} in 4 put other keys, and the rest get a hot key"
        ));
        load
    }

    /// Returns the weight of the smallest member, by which its capacity is scaled.
    fn smallest_weight(&self) -> f64 {
        let world = self.cluster.world_view();
        let members = &world.topology.record().members;
        let weights = members.iter().map(|member| world.hosts.weight(member.id));
        weights.reduce(f64::min).unwrap_or(1.0)
    }

    /// Returns the gap at which the busiest node works for at most this `percent` of the time.
    fn gap_at(&self, load: &SteadyLoad, percent: u64) -> Duration {
        let mut owned: BTreeMap<String, u64> = BTreeMap::new();
        let placements =
            (0..PUT_KEYS).filter_map(|number| self.cluster.locate(put_key(number).as_bytes()).ok());
        for node in placements.flat_map(|placement| placement.replicas) {
            *owned.entry(node).or_default() += 1;
        }

        // At worst, that node is also asked by every get.
        let puts = owned.into_values().max().unwrap_or(PUT_KEYS) as f64 / PUT_KEYS as f64;
        let share = (load.puts as f64 * puts + (4 - load.puts) as f64) / 4.0;
        let service_us = Duration::SECOND.as_micros() as f64 / CAPACITY as f64;
        Duration::from_micros((service_us * share * 100.0 / percent as f64) as u64)
    }

    /// Returns true until the right clocks have passed all versions that a wrong one has left.
    fn is_skewed(&self) -> bool {
        self.cluster.world_view().versions_right_since() > self.cluster.now()
    }

    /// Writes the hot key through some nodes at once. Most of the time a fault then strikes, and
    /// ends again.
    fn disturb(&mut self, load: &mut SteadyLoad) -> RunResult {
        let first = load.rng.below(load.members.len() as u64) as usize;
        load.members.rotate_left(first);
        let writers = 1 + load.rng.below(2) as usize;
        self.write_hot_key(load, writers);
        // The fault comes at any step of these writes.
        let before_fault = load.rng.below(16);
        self.send(load, before_fault)?;

        let (fault, end) = load.draw_fault();
        if !fault.is_empty() {
            for op in fault {
                self.operate(op);
            }
            // Long enough for timeouts, unless that would take too many requests.
            let requests = LONGEST_FAULT.as_micros() / load.gap.as_micros();
            self.send(load, if requests <= MAX_FAULT_REQUESTS { requests } else { WINDOW })?;
            for op in end {
                self.operate(op);
            }
        }
        Ok(())
    }

    /// Starts a write of the hot key through each of the first `writers` members.
    fn write_hot_key(&mut self, load: &mut SteadyLoad, writers: usize) {
        for via in load.members.clone().into_iter().take(writers) {
            let request = load.hot_request(via, HotOp::Increment, TransactionOp::WriteAll);
            self.say(PlanStep::Request(request.clone()).to_string());
            self.clients.start(&mut self.cluster, &request);
        }
    }

    /// Keeps up the load until a window is served, at the `usual` cost if that is known. Returns
    /// that window.
    fn await_window(&mut self, load: &mut SteadyLoad, usual: Option<&Window>) -> RunResult<Window> {
        let start = self.cluster.now();
        loop {
            let waited = self.cluster.now().since(start);
            let window = self.measure(load)?;
            let Some((found, expected)) = window.shortfall(usual, load.tied_hedges) else {
                return Ok(window);
            };
            // Only busy nodes have a backlog. Hints and sweeps take longer, but must let most
            // requests succeed meanwhile.
            let bound = if 2 * window.errors > WINDOW && !load.is_near_capacity {
                SUCCESS_BOUND
            } else {
                RECOVERY_BOUND
            };
            if waited >= bound {
                let since =
                    if usual.is_some() { "the last fault and conflict" } else { "its start" };
                let seconds = waited.as_micros() / Duration::SECOND.as_micros();
                let subject =
                    format!("{WINDOW} requests of a steady load, {seconds} s after {since}");
                return Err(Violation::new(Invariant::Av4, subject, found, expected));
            }
        }
    }

    fn measure(&mut self, load: &mut SteadyLoad) -> RunResult<Window> {
        // Each repair logs its floors again while tombstones from the future are left.
        let writes_nothing = load.puts == 0 && !self.is_skewed();
        let before = self.totals();
        self.send(load, WINDOW)?;
        let mut after = self.totals();
        let seconds = (load.gap * WINDOW).as_micros() / Duration::SECOND.as_micros() + 1;
        let idle_bytes = seconds * IDLE_BYTES_PER_SECOND * load.members.len() as u64;

        for (kind, count) in &mut after.requests {
            *count -= before.requests.get(kind).unwrap_or(&0);
        }
        Ok(Window {
            successes: after.successes - before.successes,
            errors: after.errors - before.errors,
            requests: after.requests,
            log_bytes: if writes_nothing {
                after.log_bytes.saturating_sub(before.log_bytes + idle_bytes)
            } else {
                0
            },
        })
    }

    /// Returns the counts since the start of the run.
    fn totals(&self) -> Window {
        let successes = self.clients.answers.get("ok").copied().unwrap_or(0);
        let world = self.cluster.world_view();
        Window {
            successes,
            errors: self.clients.answers.values().sum::<u64>() - successes,
            requests: self.cluster.replica_requests(),
            log_bytes: world
                .hosts
                .processes()
                .map(|(_, process)| process.replica().store().stats().counters.log_bytes)
                .sum(),
        }
    }

    fn send(&mut self, load: &mut SteadyLoad, requests: u64) -> RunResult {
        for _ in 0..requests {
            self.clients.start(&mut self.cluster, &load.next_request());
            self.cluster.advance_part(self.cluster.now() + load.gap);
            self.collect()?;
        }
        Ok(())
    }
}

impl SteadyLoad {
    fn next_request(&mut self) -> PlanRequest {
        let turn = self.turn;
        self.turn += 1;
        let via = self.coordinators[(turn % WINDOW) as usize].clone();
        if turn % 4 >= self.puts {
            return self.hot_request(via, HotOp::Get, TransactionOp::Get);
        }

        // The keys take turns, so that two puts of one key do not conflict.
        let key = put_key((turn / 4 * self.puts + turn % 4) % PUT_KEYS);
        self.sent += 1;
        PlanRequest { key, level: Level::Quorum, via: Some(via), op: PlanOp::Put(self.sent, None) }
    }

    fn hot_request(
        &mut self,
        via: String,
        of_counter: HotOp,
        of_registers: TransactionOp,
    ) -> PlanRequest {
        self.sent += 1;
        let op = if self.has_transactions {
            PlanOp::Transaction(of_registers, self.sent)
        } else {
            PlanOp::Hot(of_counter, self.sent)
        };
        PlanRequest { key: HOT_KEY.to_owned(), level: Level::Quorum, via: Some(via), op }
    }

    /// Returns the steps that begin a fault, and those that end it. It hits the first member, which
    /// has written last.
    fn draw_fault(&mut self) -> (Vec<NemesisOp>, Vec<NemesisOp>) {
        let first = self.members[0].clone();
        match self.rng.below(6) {
            0 => (
                vec![NemesisOp::Kill { node: first.clone(), power_loss: false }],
                vec![NemesisOp::Restart(first)],
            ),
            1 => {
                let drop = |percent| vec![NemesisOp::Fault(Fault::Drop { percent })];
                (drop(40.0), drop(0.0))
            }
            2 | 3 => {
                let nodes = self.members.iter().take(2).cloned();
                let pauses = nodes.clone().map(|node| NemesisOp::Fault(Fault::Pause { node }));
                (pauses.collect(), nodes.map(NemesisOp::Resume).collect())
            }
            _ => (Vec::new(), Vec::new()),
        }
    }
}

impl Window {
    /// Returns what was found and what was expected, unless the window is as good as the promise.
    fn shortfall(&self, usual: Option<&Window>, tied_hedges: u64) -> Option<(String, String)> {
        // A few answers may still be on their way.
        if self.errors > 0 || self.successes < WINDOW * 9 / 10 {
            return Some((
                format!("{} successes and {} errors", self.successes, self.errors),
                "only successes".into(),
            ));
        }
        if self.log_bytes > 0 {
            return Some((
                format!("{} more bytes in the logs", self.log_bytes),
                "none, since it only reads".into(),
            ));
        }

        for (kind, count) in &self.requests {
            let is_read = matches!(kind, MessageKind::Get | MessageKind::GetVersion);
            let is_plain = is_read || *kind == MessageKind::Put;
            let hedges = if is_read { tied_hedges } else { 0 };
            let most = match usual {
                Some(usual) => MARGIN * usual.requests.get(kind).unwrap_or(&0) + hedges,
                None if is_plain => u64::MAX,
                None => 0,
            };
            if *count > most {
                let found = format!("{count} messages '{}'", kind.name());
                return Some((found, format!("at most {most}")));
            }
        }
        None
    }
}

fn put_key(number: u64) -> String {
    format!("load{number}")
}

/// The time in which most requests must succeed again, if the nodes are not busy.
const SUCCESS_BOUND: Duration = Duration::from_secs(15);
/// The time in which the load must be served again at the usual cost.
const RECOVERY_BOUND: Duration = Duration::from_secs(60);
/// The number of requests that are judged together.
const WINDOW: u64 = 40;
/// A window may have this many times the usual messages of a type. Hedges and resends depend on
/// the retry budget, and on what the window before has left in flight.
const MARGIN: u64 = 2;
/// The requests per second of a busy node. A low rate gives the same backlog, in seconds, with
/// fewer requests.
const CAPACITY: u64 = 50;
/// The latencies of a healthy network; 0 stands for the default. The slow ones take much virtual
/// time, and are rare.
const LATENCIES_MS: [u64; 12] = [0, 0, 0, 5, 5, 5, 5, 5, 20, 20, 75, 200];
/// Three times the clients' timeout.
const LONGEST_FAULT: Duration = Duration::from_secs(3);
/// An idle node logs the time once a second.
const IDLE_BYTES_PER_SECOND: u64 = 45;
const MAX_FAULT_REQUESTS: u64 = 300;
/// Every window puts the same keys through the same nodes, because with one replica a put costs far
/// less if that replica coordinates it.
const PUT_KEYS: u64 = WINDOW / 4;
/// The name of the counter, or of the registers.
const HOT_KEY: &str = "hotlast";
/// A periodic repair may be running when a load begins. With the smallest pages, it takes a round
/// trip for each version that it compares.
const REPAIR_ROUND_TRIPS: u64 = 200;
