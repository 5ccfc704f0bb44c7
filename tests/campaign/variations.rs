//! Changes to a drawn plan that lead it into situations which random faults rarely give.
//!
//! They have a stream of their own, so a seed's plain plan stays the same when one is added. Tests
//! keep seeds that once found a bug, and play their plain plans.

use std::collections::BTreeSet;

use kvsim_core::types::Duration;
use kvsim_core::types::rng::{Rng, RngStreams};
use kvsim_sim::api::latency::Latency;
use kvsim_sim::api::{Fault, HealScope, MessageKind, PHI_THRESHOLDS};
use kvsim_sim::cluster::{Capacity, ServiceTime, Trap, TrapEffect, TrapEvent};

use super::draw::{ENTRY_BYTES, STALL_TIME, pick, tiny};
use super::plan::{Mechanism, NemesisOp, PlanOp, PlanRequest, PlanStep, SeedPlan};
use super::profile::{Profile, RequestMix};
use super::{transactions, updates};

impl SeedPlan {
    /// Draws the plan of a seed: `ops` requests, and the faults and admin commands between them.
    pub fn draw(seed: u64, profile: Profile, nodes: Option<u32>, ops: u64) -> SeedPlan {
        let mut plan = SeedPlan::draw_plain(seed, profile, nodes, ops);
        vary(&mut plan, profile);
        super::rare_faults::add_to(&mut plan);
        super::openings::add_to(&mut plan, profile);
        super::zones::add_to(&mut plan);
        let rng = &mut RngStreams::new(seed).stream("capacity");
        if rng.below(4) == 0 {
            limit_capacity(&mut plan, rng);
        }
        vary_settings(&mut plan, &mut RngStreams::new(seed).stream("settings"));
        let rng = &mut RngStreams::new(seed).stream("graceful stops");
        if rng.below(8) == 0 {
            stop_gracefully(&mut plan, rng);
        }
        plan
    }
}

/// Turns most plain kills into graceful stops.
fn stop_gracefully(plan: &mut SeedPlan, rng: &mut Rng) {
    for step in &mut plan.steps {
        if let PlanStep::Nemesis(NemesisOp::Kill { node, power_loss: false }) = step
            && rng.below(4) > 0
        {
            *step = PlanStep::Nemesis(NemesisOp::Stop(node.clone()));
        }
    }
}

/// Draws the variations of a seed, and applies them to its plain plan.
fn vary(plan: &mut SeedPlan, profile: Profile) {
    let rng = &mut RngStreams::new(plan.config.seed).stream("variations");
    plan.test_options.draws_per_message = true;
    if rng.below(4) == 0 {
        plan.config.hints.max_bytes_per_target = tiny(rng) * ENTRY_BYTES;
        plan.config.hints.max_bytes = 2 * tiny(rng) * ENTRY_BYTES;
    }

    let requests = profile.requests(plan.config.seed);
    match requests {
        RequestMix::Updates => updates::add_to(plan, rng),
        RequestMix::Transactions => transactions::add_to(plan, rng),
        RequestMix::Plain if rng.below(8) == 0 => heat_one_key(plan, rng),
        RequestMix::Plain => {}
    }

    if matches!(
        profile,
        Profile::Default | Profile::Membership | Profile::Updates | Profile::Transactions
    ) {
        if rng.below(2) == 0 {
            remove_pair(plan, rng);
        }
        if rng.below(2) == 0 {
            cut_off_before_changes(plan, rng);
        }
        if rng.below(2) == 0 {
            stall_changes(plan, rng);
        }
        if plan.config.nodes == 1 && rng.below(4) == 0 {
            remove_last_node(plan);
        }
    }

    // A hint can reach an old owner after its range was copied. So hints alone are enough only
    // while the ring stays.
    let has_fixed_ring = plan.config.nodes > 1 && !plan.steps.iter().any(is_ring_change);
    let suits_hints = has_fixed_ring && matches!(profile, Profile::Default | Profile::Network);
    // Only repair brings a ballot to a replica that has missed it.
    let has_ballots = requests != RequestMix::Plain;
    match rng.below(8) {
        0 if !has_ballots => rely_on(plan, Mechanism::ReadRepair),
        1 => rely_on(plan, Mechanism::Repair),
        2..=4 if suits_hints && !has_ballots => rely_on(plan, Mechanism::Hints),
        _ => {}
    }

    if rng.below(16) == 0 {
        slow_down_network(plan, rng);
    }
}

/// Gives some seeds another threshold of the failure detector, no hints, or no periodic repair.
fn vary_settings(plan: &mut SeedPlan, rng: &mut Rng) {
    if rng.below(4) == 0 {
        plan.config.phi = pick(rng, &PHI_THRESHOLDS.collect::<Vec<_>>());
    }
    if plan.only.is_some() {
        return;
    }
    if rng.below(8) == 0 {
        plan.config.hints.is_on = false;
    }
    // No repair can be asked for while a node is cut off, so such an ending needs periodic ones.
    if rng.below(8) == 0 && plan.outage.is_none() {
        plan.config.repair_every = None;
    }
}

/// Sends most requests to the key of the first one.
fn heat_one_key(plan: &mut SeedPlan, rng: &mut Rng) {
    let mut requests = requests_mut(plan);
    let Some(hot) = requests.next() else { return };
    for request in requests {
        // Only some keys may be deleted or expire.
        let suits = matches!(request.op, PlanOp::Get | PlanOp::Put(_, None));
        if suits && rng.below(8) > 0 {
            request.key = hot.key.clone();
            request.level = hot.level;
        }
    }
}

/// Gives the network a long latency from the start, and again after each step that heals it.
fn slow_down_network(plan: &mut SeedPlan, rng: &mut Rng) {
    let latency = Latency::Constant { ms: pick(rng, &[20.0, 75.0, 200.0]) };
    let slow = PlanStep::Nemesis(NemesisOp::Fault(Fault::Latency(latency)));
    let mut steps = vec![slow.clone()];
    for step in plan.steps.drain(..) {
        let heals =
            matches!(step, PlanStep::Nemesis(NemesisOp::Heal(HealScope::All | HealScope::Network)));
        steps.push(step);
        if heals {
            steps.push(slow.clone());
        }
    }
    plan.steps = steps;
}

/// Stretches or shortens the gaps between the requests, so that a node that gets them all is 80 %
/// busy.
fn load_near_capacity(plan: &mut SeedPlan, rate: u64) {
    let wanted_us = plan.ops() as u64 * Duration::SECOND.as_micros() * 100 / (80 * rate);
    let gaps = plan.steps.iter_mut().filter_map(|step| match step {
        PlanStep::Advance(gap) if *gap < LONGEST_GAP => Some(gap),
        _ => None,
    });
    let gaps: Vec<_> = gaps.collect();
    let planned_us: u64 = gaps.iter().map(|gap| gap.as_micros()).sum();
    for gap in gaps {
        *gap = Duration::from_micros(gap.as_micros() * wanted_us / planned_us.max(1));
    }
}

/// Makes the nodes busy. A plan sends 50 to 5,000 requests per second, so some seeds are overloaded
/// and others are not.
fn limit_capacity(plan: &mut SeedPlan, rng: &mut Rng) {
    let ms = Duration::from_millis;
    let usual = Capacity::new(pick(rng, &[200, 1_000, 5_000, 20_000]));
    let service = pick(rng, &ServiceTime::ALL);
    // An entry takes about a millisecond.
    let bandwidth = pick(rng, &[None, Some(ENTRY_BYTES as u64 * 1_000)]);
    plan.config.miss_cost = pick(rng, &[ms(0), ms(2)]);
    plan.config.capacity = Some(Capacity {
        service,
        bandwidth,
        queue: pick(rng, &[2, 16, usual.queue, usual.queue]),
        shed: pick(rng, &[None, None, Some(ms(20)), Some(ms(900))]),
        ..usual
    });
    if rng.below(3) == 0 {
        load_near_capacity(plan, usual.rate);
    }

    let hedge = plan.config.hedge;
    plan.config.hedge = pick(rng, &[hedge, hedge, hedge, Some(ms(1)), Some(ms(200)), None]);
    // The reads of a lone quorum must get past the nodes that stay out.
    if plan.config.hedge.is_none() {
        plan.outage = None;
    }
}

/// Kills two nodes in the middle of the run, and removes both in one ring change. Live nodes can
/// only leave one by one.
fn remove_pair(plan: &mut SeedPlan, rng: &mut Rng) {
    let middle = plan.steps.len() / 2;
    // A join may be refused, so only the first nodes are sure to be members.
    let leaves = |node: &String| {
        let mut ops = plan.steps[..middle].iter().flat_map(operations);
        ops.any(|op| matches!(op, NemesisOp::Leave { nodes, .. } if nodes.contains(node)))
    };
    let mut staying: Vec<String> =
        first_nodes(plan).into_iter().filter(|node| !leaves(node)).collect();
    // A plan without ring changes may damage a log in a way that would block one.
    if staying.len() < 4 || !plan.steps.iter().any(is_ring_change) {
        return;
    }

    let first = staying.remove(rng.below(staying.len() as u64) as usize);
    let second = staying.remove(rng.below(staying.len() as u64) as usize);
    let nodes = vec![first, second];
    let kills = nodes.iter().map(|node| NemesisOp::Kill { node: node.clone(), power_loss: false });
    let start: Vec<PlanStep> =
        [NemesisOp::Heal(HealScope::All)].into_iter().chain(kills).map(PlanStep::Nemesis).collect();
    let removal = PlanStep::Nemesis(NemesisOp::Leave { nodes, force: true });

    // It is refused while there is no leader or another change runs, so it is tried again. The
    // later steps go in first.
    for later in [80, 40] {
        let at = (middle + later).min(plan.steps.len());
        plan.steps.splice(at..at, [PlanStep::Advance(ELECTION_TIME), removal.clone()]);
    }
    plan.steps.splice(middle..middle, start.into_iter().chain([removal]));
}

/// Cuts a node off for some requests before each ring change, so that the change begins with
/// unequal replicas.
fn cut_off_before_changes(plan: &mut SeedPlan, rng: &mut Rng) {
    let mut members = first_nodes(plan);
    let mut from = 0;
    while let Some(mut change) = next_ring_change(&plan.steps, from) {
        if members.len() > 1 {
            let mut others = members.clone();
            let alone = others.remove(rng.below(members.len() as u64) as usize);
            let cut = Fault::Partition { sides: vec![vec![alone], others], is_one_way: false };
            let start = change.saturating_sub(pick(rng, &[6, 20, 60])).max(from);
            plan.steps.insert(change, PlanStep::Nemesis(NemesisOp::Heal(HealScope::Network)));
            plan.steps.insert(start, PlanStep::Nemesis(NemesisOp::Fault(cut)));
            change += 2;
        }

        for op in operations(&plan.steps[change]) {
            match op {
                NemesisOp::Join(node, ..) => members.push(node.clone()),
                NemesisOp::Leave { nodes, .. } => members.retain(|member| !nodes.contains(member)),
                _ => {}
            }
        }
        from = change + 1;
    }
}

/// Kills nodes in the middle of a ring change, for so long that the leader counts them as silent.
///
/// The plan's other faults are postponed, because they would get most changes refused, or depose
/// the leader before its timeout.
fn stall_changes(plan: &mut SeedPlan, rng: &mut Rng) {
    // A node that refuses its damaged log would block an added change for good.
    let damages =
        plan.steps.iter().flat_map(operations).any(|op| matches!(op, NemesisOp::Damage { .. }));
    let may_block = damages && !plan.config.recover_prefix;
    let mut from = if may_block { 0 } else { add_early_change(plan, rng) };
    for _ in 0..MAX_STALLED_CHANGES {
        let Some(change) = next_ring_change(&plan.steps, from) else { return };
        let mut steps = end_faults(&plan.steps[..change]);
        steps.push(plan.steps[change].clone());

        // The traps come after the command, because a joiner can get one only once it exists.
        let (kind, nth) = pick(rng, &STALL_POINTS);
        for node in stalled_nodes(plan, &plan.steps[change], rng) {
            let effect = TrapEffect::Kill { power_loss: false, down_for: STALL_TIME };
            let trap = Trap { node, event: TrapEvent::Message(kind), nth, effect };
            steps.push(PlanStep::Nemesis(NemesisOp::Trap(trap)));
        }

        let next_change = next_ring_change(&plan.steps, change + 1).unwrap_or(plan.steps.len());
        let end = next_change.min(change + OVERLAPPING_STEPS);
        let (faults, requests) = split_faults(&plan.steps[change + 1..end]);

        // Lost messages leave partial writes, which reads then find while the keys move.
        steps.push(PlanStep::Nemesis(NemesisOp::Fault(Fault::Drop { percent: 15.0 })));
        steps.extend(requests);
        steps.push(PlanStep::Nemesis(NemesisOp::Heal(HealScope::Network)));
        steps.push(PlanStep::Advance(STALL_TIME));
        steps.extend(faults);

        from = change + steps.len();
        plan.steps.splice(change..end, steps);
    }
}

/// Adds the join or the removal of an extra node before the first fault, so that the change is sure
/// to begin. Returns the index of its step.
fn add_early_change(plan: &mut SeedPlan, rng: &mut Rng) -> usize {
    let end = plan.steps.len().min(OVERLAPPING_STEPS);
    let (faults, mut steps) = split_faults(&plan.steps[..end]);
    // The first requests store the data to move.
    let overlapping = steps.split_off(steps.len() / 4);

    let join = PlanStep::Nemesis(NemesisOp::Join(EXTRA_NODE.to_owned(), 1.0, None));
    if rng.below(2) == 0 {
        steps.push(join);
    } else {
        let removal = NemesisOp::Leave { nodes: vec![EXTRA_NODE.to_owned()], force: false };
        steps.extend([PlanStep::Advance(ELECTION_TIME), join, PlanStep::Nemesis(removal)]);
    }
    let change = steps.len() - 1;

    steps.extend(overlapping);
    steps.extend(faults);
    plan.steps.splice(..end, steps);
    change
}

/// Separates the faults and admin commands among `steps` from the other steps.
fn split_faults(steps: &[PlanStep]) -> (Vec<PlanStep>, Vec<PlanStep>) {
    steps.iter().cloned().partition(|step| matches!(step, PlanStep::Nemesis(_)))
}

/// Returns steps that end the faults of the `earlier` steps, and wait for a leader.
fn end_faults(earlier: &[PlanStep]) -> Vec<PlanStep> {
    let mut stopped = BTreeSet::new();
    for op in earlier.iter().flat_map(operations) {
        if let NemesisOp::Kill { node, .. } | NemesisOp::Fault(Fault::Disk { node, .. }) = op {
            stopped.insert(node.clone());
        }
    }

    let mut steps = vec![PlanStep::Nemesis(NemesisOp::Heal(HealScope::All))];
    steps.extend(stopped.into_iter().map(NemesisOp::Restart).map(PlanStep::Nemesis));
    steps.push(PlanStep::Advance(ELECTION_TIME));
    steps
}

/// Draws the nodes that fall silent in `change`: the one that joins or leaves, any node, or both.
fn stalled_nodes(plan: &SeedPlan, change: &PlanStep, rng: &mut Rng) -> Vec<String> {
    let any = first_nodes(plan).swap_remove(rng.below(plan.config.nodes as u64) as usize);
    let subject = match operations(change) {
        [NemesisOp::Join(joiner, ..), ..] => joiner.clone(),
        [NemesisOp::Leave { nodes, force: false }, ..] => nodes[0].clone(),
        _ => return vec![any],
    };
    match rng.below(3) {
        0 => vec![subject],
        1 => vec![any],
        _ => vec![subject, any],
    }
}

/// Removes the only node while it is empty. The first requests race with that, and keep it if they
/// store a value.
fn remove_last_node(plan: &mut SeedPlan) {
    let removal = NemesisOp::Leave { nodes: first_nodes(plan), force: false };
    plan.steps.splice(..0, [PlanStep::Advance(ELECTION_TIME), PlanStep::Nemesis(removal)]);
}

/// Turns off all mechanisms but one. Read repair cannot be turned off, so the other two go without
/// gets.
fn rely_on(plan: &mut SeedPlan, only: Mechanism) {
    plan.only = Some(only);
    // These endings need repairs that start by themselves.
    plan.outage = None;
    plan.damages_all = false;
    plan.config.repair_every = None;

    let hints = &mut plan.config.hints;
    hints.is_on = only == Mechanism::Hints;
    hints.capacity = usize::MAX;
    hints.max_bytes = usize::MAX;
    hints.max_bytes_per_target = usize::MAX;
    hints.ttl = LONGER_THAN_A_RUN;

    plan.steps.retain(|step| {
        operations(step).iter().all(|op| match only {
            Mechanism::Hints => *op != NemesisOp::Repair && !defeats_hints(op),
            Mechanism::ReadRepair => *op != NemesisOp::Repair,
            Mechanism::Repair => true,
        })
    });

    // The gets become puts, so that the seed keeps its number of operations.
    for (value, PlanRequest { op, .. }) in (FIRST_UNUSED_VALUE..).zip(requests_mut(plan)) {
        if *op == PlanOp::Get && only != Mechanism::ReadRepair {
            *op = PlanOp::Put(value, None);
        }
    }
}

/// Returns true if `op` can take a write from a replica that has confirmed it, or make a replica
/// refuse a hint.
fn defeats_hints(op: &NemesisOp) -> bool {
    let moves_clock = matches!(op, NemesisOp::Fault(Fault::Skew { .. }) | NemesisOp::SkewAll(_));
    moves_clock || op.cuts_power() || matches!(op, NemesisOp::Damage { .. } | NemesisOp::Clear)
}

pub(super) fn first_nodes(plan: &SeedPlan) -> Vec<String> {
    (1..=plan.config.nodes).map(|number| format!("node{number}")).collect()
}

fn requests_mut(plan: &mut SeedPlan) -> impl Iterator<Item = &mut PlanRequest> {
    plan.steps.iter_mut().filter_map(|step| match step {
        PlanStep::Request(request) => Some(request),
        _ => None,
    })
}

/// Returns the faults and admin commands of a step.
fn operations(step: &PlanStep) -> &[NemesisOp] {
    match step {
        PlanStep::Nemesis(NemesisOp::Together(ops)) => ops,
        PlanStep::Nemesis(op) => std::slice::from_ref(op),
        _ => &[],
    }
}

fn is_ring_change(step: &PlanStep) -> bool {
    operations(step).iter().any(|op| matches!(op, NemesisOp::Join(..) | NemesisOp::Leave { .. }))
}

fn next_ring_change(steps: &[PlanStep], from: usize) -> Option<usize> {
    (from..steps.len()).find(|index| is_ring_change(&steps[*index]))
}

/// The time in which most elections are over.
pub(super) const ELECTION_TIME: Duration = Duration::from_secs(2);
/// A longer time between two requests of a plain plan is a pause.
const LONGEST_GAP: Duration = Duration::from_millis(40);
/// The messages at which a stalled node dies, each with its position among those of its type.
pub(super) const STALL_POINTS: [(MessageKind, u32); 8] = [
    // The copy begins after the second fence.
    (MessageKind::Fenced, 2),
    (MessageKind::Page, 1),
    (MessageKind::Absorb, 1),
    (MessageKind::Sync, 1),
    // The handover begins after the fourth.
    (MessageKind::Fenced, 4),
    (MessageKind::Sync, 2),
    (MessageKind::Confirm, 1),
    (MessageKind::Discard, 1),
];
/// The most steps of a plan whose requests overlap with one stalled change.
const OVERLAPPING_STEPS: usize = 150;
/// Each takes as much virtual time as many requests.
const MAX_STALLED_CHANGES: usize = 3;
/// A plain plan numbers its nodes from 1.
const EXTRA_NODE: &str = "node0";
const LONGER_THAN_A_RUN: Duration = Duration::from_secs(1_000_000);
/// A plain plan numbers its values from 1, and has at most a million.
const FIRST_UNUSED_VALUE: u64 = 1_000_001;
