//! Draws the plain plan of a seed. The order of the draws is part of what a seed means: any change
//! here changes every plan.

use std::collections::VecDeque;

use kvsim_core::protocol::ring_change::SILENCE_TIMEOUT;
use kvsim_core::storage::wal::SyncPolicy;
use kvsim_core::types::rng::{Rng, RngStreams};
use kvsim_core::types::{Duration, Level, Limits};
use kvsim_sim::api::latency::Latency;
use kvsim_sim::api::{DiskCorruption, DiskFault, Fault, HealScope, KillStage, MessageKind};
use kvsim_sim::cluster::{ClusterConfig, TestOptions, Trap, TrapEffect, TrapEvent};

use super::plan::{LastingFault, NemesisOp, PlanOp, PlanRequest, PlanStep, SeedPlan};
use super::profile::{NemesisKind, Profile, RequestMix};

impl SeedPlan {
    /// Like [`SeedPlan::draw`], without the [variations](super::variations).
    pub fn draw_plain(seed: u64, profile: Profile, nodes: Option<u32>, ops: u64) -> SeedPlan {
        let streams = RngStreams::new(seed);
        let mut rng = streams.stream("swarm");

        let mut config = ClusterConfig { seed, ..ClusterConfig::default() };
        // There are few keys. Two shards are enough to try the code that spans shards.
        let mut test_options = TestOptions { table_shards: 2, ..TestOptions::default() };
        // The number is drawn even if it is given, so the draws after it are the same either way.
        config.nodes = nodes.unwrap_or(3 + rng.below(4) as u32) as usize;
        config.replicas = pick(&mut rng, &[3, 3, 3, 3, 2, 5]);
        config.vnodes = pick(&mut rng, &[4, 8, 16, 64]);
        config.sync = match profile {
            Profile::BeyondBudget => {
                pick(&mut rng, &[SyncPolicy::Interval, SyncPolicy::Never, SyncPolicy::Interval])
            }
            _ => pick(&mut rng, &[SyncPolicy::Always, SyncPolicy::Interval, SyncPolicy::Never]),
        };
        config.hints.ttl = pick(&mut rng, &[Duration::from_secs(2), Duration::from_secs(60)]);
        // A run waits for a repair at its end, so long intervals are expensive.
        config.repair_every = Some(Duration::from_secs(if rng.below(8) == 0 { 12 } else { 3 }));
        test_options.segment_bytes = pick(&mut rng, &[2_048, 16_384, 64 << 20]);
        config.recover_prefix = rng.below(2) == 0;
        let joins =
            if nodes.is_none() { draw_size(&mut streams.stream("size"), &mut config) } else { 0 };

        let mut generator = PlanGenerator::new(rng, profile, &config, joins);
        // A transaction takes many round trips. Under frequent faults, or among many others, hardly
        // any commits.
        if profile.requests(seed) == RequestMix::Transactions && streams.stream("calm").below(4) > 0
        {
            generator.calm = 64;
            generator.gap = 20_000;
        }
        let steps = generator.steps(ops);

        // These draws have their own stream, so they do not depend on the number of steps. The
        // limits are tiny so that a run with few keys reaches them.
        let rng = &mut streams.stream("limits");
        config.hints.capacity = if rng.below(2) == 0 { tiny(rng) } else { usize::MAX };
        config.cache_entries = tiny(rng);
        test_options.limits = Limits {
            page_keys: tiny(rng),
            page_bytes: tiny(rng) * ENTRY_BYTES,
            read_ahead_bytes: streams.stream("read ahead").below(4 << 10) as usize,
            frame_bytes: MAX_ENTRY_BYTES
                + streams.stream("frames").below(ENTRY_BYTES as u64) as usize,
            streams: tiny(rng),
            hint_window: tiny(rng),
            transaction_window: tiny(&mut streams.stream("transaction window")),
            repair_parts: tiny(rng).max(2),
            repair_versions: tiny(rng) as u64,
            // A node owns about three ranges for each of its tokens.
            digest_ranges: tiny(rng) * usize::from(config.vnodes),
            compaction_records: tiny(rng),
        };
        test_options.rare_branches = rng.below(4) == 0;

        let outage = outage(rng);
        let damages_all =
            generator.kinds.iter().any(|(kind, _)| *kind == NemesisKind::Rot) && rng.below(2) == 0;
        SeedPlan { config, test_options, steps, outage, damages_all, only: None }
    }
}

/// Makes some clusters small, and lets some begin with one node, as real ones do. Returns the
/// number of nodes that join.
fn draw_size(rng: &mut Rng, config: &mut ClusterConfig) -> usize {
    let (first, joins) = match rng.below(8) {
        0 => (1, 0),
        1 => (2, 0),
        2 | 3 => (1, config.nodes - 1),
        _ => (config.nodes, 0),
    };
    config.nodes = first;
    joins
}

/// Makes a clock wrong by `small` microseconds; or with `rng`, mostly by seconds or hours, and
/// perhaps all clocks.
fn skew(node: String, small: i64, rng: Option<&mut Rng>) -> NemesisOp {
    let Some(rng) = rng else { return NemesisOp::Fault(Fault::Skew { node, us: small }) };
    // No clock goes below zero. So a step back by hours is mostly the end of an error forward.
    let us = small + pick(rng, &[0, 0, -4, -1, 1, 4, -3_600, 3_600, 3_600, 7_200]) * 1_000_000;
    if rng.below(2) == 0 {
        NemesisOp::SkewAll(us)
    } else {
        NemesisOp::Fault(Fault::Skew { node, us })
    }
}

fn outage(rng: &mut Rng) -> Option<LastingFault> {
    if rng.below(4) > 0 {
        return None;
    }
    let faults = [LastingFault::Dead, LastingFault::Dead, LastingFault::Deaf, LastingFault::Mute];
    Some(pick(rng, &faults))
}

/// Draws a size from 1 to 4.
pub(super) fn tiny(rng: &mut Rng) -> usize {
    1 + rng.below(4) as usize
}

/// Draws steps. It tracks a guess at the state of the cluster, so that most steps make sense when
/// they are played.
struct PlanGenerator {
    rng: Rng,
    /// The kinds that this seed turns on, each with its weight.
    kinds: Vec<(NemesisKind, u64)>,
    /// The mean number of requests between two nemesis operations.
    calm: u64,
    /// The mean time between two requests, in microseconds.
    gap: u64,
    levels: &'static [Level],
    keys: u64,
    /// The percentage of reads among the requests.
    reads: u64,
    /// The percentage of deletes among the writes of the keys that have deletes.
    deletes: u64,
    /// The percentage of puts of those keys that expire.
    expiring: u64,
    /// The percentage of requests that name their coordinator.
    routed: u64,
    last_value: u64,
    last_node: usize,
    members: Vec<String>,
    down: Vec<String>,
    paused: Vec<String>,
    /// True if no more disks are damaged. With two damaged disks no copy might be left; and a ring
    /// change that needs a node which refuses its log never ends.
    spares_disks: bool,
    /// The fewest members with which a disk is damaged. A node that refuses its log must be
    /// removable.
    min_to_damage: usize,
    /// The fewest members that removals leave.
    min_members: usize,
    /// The number of nodes that have yet to join before the faults begin.
    joins: usize,
    /// The first node of a cluster that has grown from one. Bit rot hits it first, because the
    /// start of its log says that it is alone.
    founder: Option<String>,
    /// The node whose files were copied, and are put back next.
    backed_up: Option<String>,
    /// The remaining steps of a fault that has several.
    pending: VecDeque<NemesisOp>,
    /// Draws clock errors of seconds and hours, in the seeds that have them.
    clocks: Option<Rng>,
    /// True if admin commands come several at a time.
    has_several_operators: bool,
}

impl PlanGenerator {
    fn new(mut rng: Rng, profile: Profile, config: &ClusterConfig, joins: usize) -> PlanGenerator {
        let kinds = profile.swarm(&mut rng);
        let streams = RngStreams::new(config.seed);
        let ring_changes = [NemesisKind::Join, NemesisKind::Leave, NemesisKind::ForcedRemoval];
        let mut clock_rng = streams.stream("clocks");
        let has_large_skews = clock_rng.below(3) > 0;

        // The fields are drawn in the order in which they are written. Another order gives other
        // plans.
        PlanGenerator {
            calm: pick(&mut rng, &[4, 8, 16]),
            gap: pick(&mut rng, &[200, 1_000, 5_000, 20_000]),
            levels: pick(&mut rng, &LEVEL_SETS),
            keys: 2 + rng.below(20),
            reads: 20 + rng.below(60),
            deletes: pick(&mut rng, &[0, 0, 10, 30]),
            expiring: pick(&mut rng, &[0, 30]),
            routed: pick(&mut rng, &[0, 30]),
            last_value: 0,
            last_node: config.nodes,
            members: (1..=config.nodes).map(|number| format!("node{number}")).collect(),
            down: Vec::new(),
            paused: Vec::new(),
            spares_disks: !config.recover_prefix
                && kinds.iter().any(|(kind, _)| ring_changes.contains(kind)),
            min_to_damage: if config.recover_prefix { 1 } else { MIN_MEMBERS },
            min_members: MIN_MEMBERS.min(config.nodes + joins),
            joins,
            founder: if joins > 0 { Some("node1".to_owned()) } else { None },
            backed_up: None,
            pending: VecDeque::new(),
            clocks: has_large_skews.then_some(clock_rng),
            has_several_operators: streams.stream("operators").below(4) == 0,
            kinds,
            rng,
        }
    }

    fn steps(&mut self, ops: u64) -> Vec<PlanStep> {
        let mut steps = Vec::new();
        for op in 1..=ops {
            let joins_before = self.joins;
            if let Some(nemesis) = self.nemesis_op() {
                steps.push(PlanStep::Nemesis(nemesis));
            }
            steps.push(PlanStep::Request(self.request()));
            // A join of a growing cluster gets time to end, because the next one would be refused
            // while it runs.
            if self.joins < joins_before {
                steps.push(PlanStep::Advance(JOIN_TIME));
            }

            // Some requests come at the same time.
            if self.rng.below(4) > 0 {
                // A rare pause is long enough for failure detection, elections and timeouts.
                let (least, spread) =
                    if self.rng.below(300) == 0 { (500_000, 8_000_000) } else { (0, 2 * self.gap) };
                steps
                    .push(PlanStep::Advance(Duration::from_micros(least + self.rng.below(spread))));
            }

            // The last check comes with the end of the plan.
            if op.is_multiple_of((ops / CHECKS).max(1)) && op < ops {
                steps.push(PlanStep::Check);
            }
        }
        steps
    }

    fn request(&mut self) -> PlanRequest {
        let number = self.rng.below(self.keys);
        let level = self.levels[number as usize % self.levels.len()];
        // A history with deletes is checked by other rules, so only some keys have them.
        let has_deletes = self.deletes + self.expiring > 0 && number % 5 < 2;
        let key = format!("{}{}{number}", if has_deletes { "d" } else { "" }, level.name());

        let op = if self.rng.below(100) < self.reads {
            PlanOp::Get
        } else if has_deletes && self.rng.below(100) < self.deletes {
            PlanOp::Delete
        } else {
            self.last_value += 1;
            let ttl = if has_deletes && self.rng.below(100) < self.expiring {
                Some(Duration::from_millis(pick(&mut self.rng, &[1, 50, 1_000, 60_000])))
            } else {
                None
            };
            PlanOp::Put(self.last_value, ttl)
        };

        let via = if self.rng.below(100) < self.routed {
            pick_node(&mut self.rng, &self.members)
        } else {
            None
        };
        PlanRequest { key, level, via: via.filter(|node| !self.down.contains(node)), op }
    }

    fn nemesis_op(&mut self) -> Option<NemesisOp> {
        if let Some(op) = self.pending.pop_front() {
            return Some(op);
        }
        if self.rng.below(self.calm) > 0 || self.kinds.is_empty() {
            return None;
        }
        if self.joins > 0 {
            self.joins -= 1;
            return self.draw(NemesisKind::Join);
        }

        // Each kind has as many lots as its weight.
        let lots = self
            .kinds
            .iter()
            .flat_map(|(kind, weight)| std::iter::repeat_n(*kind, *weight as usize));
        let lots: Vec<NemesisKind> = lots.collect();
        let kind = pick(&mut self.rng, &lots);

        // A run in which most nodes are down shows little.
        let is_deadly =
            matches!(kind, NemesisKind::Kill | NemesisKind::PowerLoss | NemesisKind::ScheduledKill);
        let restarts =
            is_deadly && self.down.len() * 2 >= self.members.len() && self.rng.below(4) > 0;
        let op = self.draw(if restarts { NemesisKind::Restart } else { kind })?;

        if self.has_several_operators && op.command().is_some() {
            return Some(self.together_with(op));
        }
        Some(op)
    }

    /// Draws up to two more admin commands that come at the same moment as `first`.
    fn together_with(&mut self, first: NemesisOp) -> NemesisOp {
        let mut ops = vec![first];
        for _ in 0..2 {
            let kind =
                pick(&mut self.rng, &[NemesisKind::Join, NemesisKind::Leave, NemesisKind::Clear]);
            let is_on = self.kinds.iter().any(|(other, _)| *other == kind);
            if let Some(op) = self.draw(if is_on { kind } else { NemesisKind::Repair }) {
                ops.push(op);
            }
        }
        NemesisOp::Together(ops)
    }

    /// Draws an operation of a kind; `None` if that is not possible now.
    fn draw(&mut self, kind: NemesisKind) -> Option<NemesisOp> {
        let PlanGenerator { rng, members, down, paused, .. } = self;
        // A node is drawn for every kind, needed or not. Leaving this draw out would shift all
        // later ones.
        let node = pick_node(rng, members)?;

        Some(match kind {
            NemesisKind::Partition | NemesisKind::OneWay => {
                partition(rng, members, kind == NemesisKind::OneWay)?
            }
            NemesisKind::Drop => {
                NemesisOp::Fault(Fault::Drop { percent: 1.0 + rng.below(25) as f64 })
            }
            NemesisKind::Duplicate => {
                NemesisOp::Fault(Fault::Duplicate { percent: 1.0 + rng.below(25) as f64 })
            }
            NemesisKind::Latency => {
                NemesisOp::Fault(Fault::Latency(Latency::parse(pick(rng, &LATENCIES)).ok()?))
            }
            NemesisKind::Slow => {
                NemesisOp::Fault(Fault::Slow { node, factor: 2.0 + rng.below(50) as f64 })
            }
            NemesisKind::Skew => {
                skew(node, rng.below(800_000) as i64 - 400_000, self.clocks.as_mut())
            }
            NemesisKind::DiskFull => {
                NemesisOp::Fault(Fault::Disk { node, fault: Some(DiskFault::Full) })
            }
            NemesisKind::DiskFailing => {
                NemesisOp::Fault(Fault::Disk { node, fault: Some(DiskFault::Failing) })
            }
            NemesisKind::DiskSlow => {
                NemesisOp::Fault(Fault::Disk { node, fault: Some(DiskFault::Slow) })
            }
            NemesisKind::Pause => NemesisOp::Fault(Fault::Pause { node: add(paused, node) }),
            NemesisKind::Resume => NemesisOp::Resume(take_node(rng, paused)?),
            NemesisKind::ScheduledKill => {
                let at = pick(rng, &KillStage::ALL);
                NemesisOp::Fault(Fault::ScheduledKill { node, at, power_loss: rng.below(2) == 0 })
            }
            NemesisKind::Corrupt => NemesisOp::Corrupt(rng.below(40) as f64),
            NemesisKind::Kill => NemesisOp::Kill { node: add(down, node), power_loss: false },
            NemesisKind::PowerLoss => NemesisOp::Kill { node: add(down, node), power_loss: true },
            NemesisKind::Rot | NemesisKind::Wipe
                if !self.spares_disks && members.len() >= self.min_to_damage =>
            {
                self.spares_disks = true;
                let damage = if kind == NemesisKind::Rot {
                    DiskCorruption::Rot
                } else {
                    DiskCorruption::Wiped
                };
                let founder = self
                    .founder
                    .take()
                    .filter(|founder| members.contains(founder) && !down.contains(founder));
                let node = match founder {
                    Some(founder) if kind == NemesisKind::Rot => founder,
                    _ => node,
                };
                NemesisOp::Damage { node: add(down, node), damage }
            }
            // A single node has no witness.
            NemesisKind::Backup if !self.spares_disks && members.len() > 1 => {
                match self.backed_up.take() {
                    Some(node) => {
                        self.spares_disks = true;
                        NemesisOp::Damage { node: add(down, node), damage: DiskCorruption::Backup }
                    }
                    None => NemesisOp::BackUp(self.backed_up.insert(node).clone()),
                }
            }
            NemesisKind::SyncTrap => {
                let nth = 1 + rng.below(8) as u32;
                NemesisOp::Trap(power_loss_at(rng, node, TrapEvent::DiskSync, nth))
            }
            NemesisKind::DoublePowerLoss => self.double_power_loss(node),
            NemesisKind::Restart => NemesisOp::Restart(take_node(rng, down)?),
            NemesisKind::Join if members.len() < MAX_MEMBERS => {
                self.last_node += 1;
                NemesisOp::Join(
                    add(members, format!("node{}", self.last_node)),
                    pick(rng, &[1.0, 1.0, 0.25, 2.0]),
                    None,
                )
            }
            NemesisKind::Leave | NemesisKind::ForcedRemoval if members.len() > self.min_members => {
                let force = kind == NemesisKind::ForcedRemoval;
                let node = if force { pick_node(rng, down)? } else { node };
                members.retain(|other| *other != node);
                down.retain(|other| *other != node);
                NemesisOp::Leave { nodes: vec![node], force }
            }
            NemesisKind::MessageTrap | NemesisKind::KillTrap => {
                NemesisOp::Trap(message_trap(rng, node, kind))
            }
            // A clear is rare, since it also deletes the harm that other faults have done to the
            // data.
            NemesisKind::Clear if rng.below(4) == 0 => NemesisOp::Clear,
            NemesisKind::Repair => NemesisOp::Repair,
            NemesisKind::Heal => NemesisOp::Heal(pick(rng, &HEAL_SCOPES)),
            _ => return None,
        })
    }

    /// Cuts the power of `node`, and again when its restore is about to be synced. An old fence may
    /// reach its next run.
    fn double_power_loss(&mut self, node: String) -> NemesisOp {
        let effect = TrapEffect::Repeat(Duration::from_micros(self.rng.below(150_000)));
        let repeat = Trap {
            node: node.clone(),
            event: TrapEvent::Message(MessageKind::Fence),
            nth: 1,
            effect,
        };
        let second =
            power_loss_at(&mut self.rng, node.clone(), TrapEvent::Message(MessageKind::Sync), 1);
        self.pending.extend([
            NemesisOp::Trap(repeat),
            NemesisOp::Trap(second),
            NemesisOp::Restart(node.clone()),
        ]);
        NemesisOp::Kill { node, power_loss: true }
    }
}

/// Draws a partition of the `members`; `None` if a side stays empty.
fn partition(rng: &mut Rng, members: &[String], is_one_way: bool) -> Option<NemesisOp> {
    let mut sides: Vec<Vec<String>> = vec![Vec::new(); 3];
    for member in members {
        sides[rng.below(3) as usize].push(member.clone());
    }
    // The third group is on neither side.
    sides.pop();
    if sides.iter().any(Vec::is_empty) {
        return None;
    }
    Some(NemesisOp::Fault(Fault::Partition { sides, is_one_way }))
}

/// Draws a trap that waits for a message. A `KillTrap` kills `node`; any other kind loses or delays
/// the message.
fn message_trap(rng: &mut Rng, node: String, kind: NemesisKind) -> Trap {
    let ms = Duration::from_millis;
    let time = pick(rng, &[ms(1), ms(20), ms(150), ms(700), STALL_TIME]);
    let is_severe = rng.below(2) == 0;
    let effect = if kind == NemesisKind::KillTrap {
        TrapEffect::Kill { power_loss: is_severe, down_for: time }
    } else if is_severe {
        TrapEffect::Lose
    } else {
        TrapEffect::Delay(time)
    };
    Trap { node, event: TrapEvent::Message(pick(rng, &TRAPPED)), nth: tiny(rng) as u32, effect }
}

/// Returns a trap that cuts the power of `node` so briefly that a running change does not give up
/// on it.
fn power_loss_at(rng: &mut Rng, node: String, event: TrapEvent, nth: u32) -> Trap {
    let down_for = Duration::from_millis(pick(rng, &[1, 20, 150]));
    Trap { node, event, nth, effect: TrapEffect::Kill { power_loss: true, down_for } }
}

pub(super) fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.below(choices.len() as u64) as usize]
}

fn pick_node(rng: &mut Rng, nodes: &[String]) -> Option<String> {
    nodes.get(rng.below(nodes.len() as u64) as usize).cloned()
}

/// Picks a node, and removes it from the list.
fn take_node(rng: &mut Rng, nodes: &mut Vec<String>) -> Option<String> {
    let node = pick_node(rng, nodes)?;
    nodes.retain(|other| *other != node);
    Some(node)
}

/// Adds a node to a list, and returns it.
fn add(nodes: &mut Vec<String>, node: String) -> String {
    nodes.push_mut(node).clone()
}

const LEVEL_SETS: [&[Level]; 4] = [
    &[Level::Quorum],
    &[Level::Quorum, Level::One],
    &[Level::Quorum],
    &[Level::One, Level::All, Level::Quorum],
];
const LATENCIES: [&str; 4] = ["uniform:1,3", "const:5", "exp:0.2", "uniform:0.1,50"];
const HEAL_SCOPES: [HealScope; 4] =
    [HealScope::Network, HealScope::All, HealScope::Disk, HealScope::Clock];
/// The messages that traps wait for: those of elections, ring changes, repairs and hints.
const TRAPPED: [MessageKind; 20] = [
    MessageKind::PreVote,
    MessageKind::AskForVote,
    MessageKind::Vote,
    MessageKind::Propose,
    MessageKind::Progress,
    MessageKind::Topology,
    MessageKind::Fence,
    MessageKind::Fenced,
    MessageKind::PageOfEntries,
    MessageKind::Absorb,
    MessageKind::Absorbed,
    MessageKind::Sync,
    MessageKind::Done,
    MessageKind::Restored,
    MessageKind::Discard,
    MessageKind::Digests,
    MessageKind::Promise,
    MessageKind::RaiseFloor,
    MessageKind::Hint,
    MessageKind::WriteBack,
];
/// The approximate size of a key with its value.
pub(super) const ENTRY_BYTES: usize = 24;
/// The size of the longest key with the longest value. No page of these tiny sizes has more.
const MAX_ENTRY_BYTES: usize = 40;
/// The number of full checks during the steps of a run.
const CHECKS: u64 = 4;
/// The time in which a join without faults is over.
const JOIN_TIME: Duration = Duration::from_millis(300);
/// Longer than a leader waits for a silent node.
pub(super) const STALL_TIME: Duration = SILENCE_TIMEOUT.plus(Duration::from_millis(500));
/// More nodes would only cost time.
const MAX_MEMBERS: usize = 9;
/// With fewer nodes, none would be left when two copies are lost at once.
const MIN_MEMBERS: usize = 3;
