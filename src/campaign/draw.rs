//! Draws the plan of a seed.

use super::plan::{NemesisOp, Outage, PlanOp, PlanRequest, PlanStep, SeedPlan};
use super::profile::{NemesisKind, Profile};
use crate::cluster::{DiskCorruption, DiskFault, Fault, HealScope, KillStage, Trap, TrapEffect};
use crate::sim::latency::Latency;
use crate::types::rng::{Rng, RngStreams};
use crate::types::{Level, Limits, Time};

impl SeedPlan {
    /// The plan of a seed: `ops` questions, and what is done to the cluster between them.
    pub fn draw(seed: u64, profile: Profile, nodes: Option<u32>, ops: u64) -> SeedPlan {
        SeedPlan::draw_with_state(seed, profile, nodes, ops).0
    }

    /// Returns this plan with the same requests, and with faults from `rng` after the first `kept` steps. `profile` and
    /// `nodes` are those that it was drawn with. The healing counts as one more step.
    pub fn with_other_faults(&self, profile: Profile, nodes: Option<u32>, kept: usize, rng: Rng) -> SeedPlan {
        // A request has at most one fault before it, so the request after a kept fault is kept too.
        let ends_in_fault = matches!(self.steps.iter().take(kept).next_back(), Some(PlanStep::Nemesis(_)));
        let mut plan = self.clone();
        let later = plan.steps.split_off(self.steps.len().min(kept + usize::from(ends_in_fault)));
        let mut drawing =
            PlanGenerator { rng, ..SeedPlan::draw_with_state(self.seed, profile, nodes, plan.ops() as u64).1 };
        for mut step in later.into_iter().filter(|step| !matches!(step, PlanStep::Nemesis(_))) {
            if let PlanStep::Request(ask) = &mut step {
                plan.steps.extend(drawing.disturbance().map(PlanStep::Nemesis));
                ask.via.take_if(|node| drawing.down.contains(node) || !drawing.members.contains(node));
            }
            plan.steps.push(step);
        }
        if kept <= self.steps.len() {
            plan.outage = outage(&mut drawing.rng);
        }
        plan
    }

    fn draw_with_state(seed: u64, profile: Profile, nodes: Option<u32>, ops: u64) -> (SeedPlan, PlanGenerator) {
        let streams = RngStreams::new(seed);
        let mut rng = streams.stream("swarm");
        let nodes = nodes.unwrap_or(3 + rng.below(4) as u32);
        let copies = [3, 3, 3, 3, 2, 5][rng.below(6) as usize];
        let vnodes = [4, 8, 16, 64][rng.below(4) as usize];
        let sync = profile.sync(&mut rng);
        let hints_for = pick(&mut rng, &[Time(2_000_000), Time(60_000_000)]);
        // A run waits for a repair at its end, so long intervals are expensive.
        let repair_every = Time(if rng.below(8) == 0 { 12_000_000 } else { 3_000_000 });
        let segment_bytes = pick(&mut rng, &[2_048, 16_384, 64 << 20]);
        let recover_prefix = rng.below(2) == 0;
        let mut drawing = PlanGenerator::new(rng, profile, nodes);
        drawing.spares_disks = !recover_prefix && drawing.changes_the_ring();
        let steps = drawing.steps(ops);
        let rng = &mut streams.stream("limits");
        let plan = SeedPlan {
            seed,
            nodes,
            copies,
            vnodes,
            segment_bytes,
            recover_prefix,
            sync,
            hints_for,
            repair_every,
            max_hints: if rng.below(2) == 0 { tiny(rng) } else { usize::MAX },
            cache_entries: tiny(rng),
            limits: limits(rng, vnodes),
            rare_branches: rng.below(4) == 0,
            steps,
            outage: outage(rng),
            damages_all: drawing.kinds.iter().any(|(kind, _)| *kind == NemesisKind::Rot) && rng.below(2) == 0,
        };
        (plan, drawing)
    }
}

fn outage(rng: &mut Rng) -> Option<Outage> {
    (rng.below(4) == 0).then(|| pick(rng, &[Outage::Dead, Outage::Dead, Outage::Deaf, Outage::Mute]))
}

fn limits(rng: &mut Rng, vnodes: u16) -> Limits {
    Limits {
        page_keys: tiny(rng),
        page_bytes: tiny(rng) * ENTRY_BYTES,
        streams: tiny(rng),
        hint_window: tiny(rng),
        repair_parts: tiny(rng).max(2),
        repair_versions: tiny(rng) as u64,
        // A node owns about three ranges for each of its tokens.
        digest_ranges: tiny(rng) * usize::from(vnodes),
        merge_records: tiny(rng),
    }
}

/// Draws a size from 1 to 4.
fn tiny(rng: &mut Rng) -> usize {
    1 + rng.below(4) as usize
}

/// A plan on its way, with a guess at what the cluster will be like.
struct PlanGenerator {
    rng: Rng,
    /// What this seed turns on, with its weight.
    kinds: Vec<(NemesisKind, u64)>,
    /// Questions between two disturbances, on the average.
    calm: u64,
    /// Microseconds between two questions, on the average.
    gap: u64,
    levels: Vec<Level>,
    keys: u64,
    reads: u64,
    deletes: u64,
    /// Of 100 puts of the keys with deletes.
    expiring: u64,
    /// Of 100 operations: they name their coordinator.
    routed: u64,
    next_value: u64,
    next_node: u32,
    members: Vec<String>,
    down: Vec<String>,
    /// Whether no disk is damaged any more: with two that are, nobody might be left to ask; and a ring change that needs a node
    /// which is gone for good never ends.
    spares_disks: bool,
    paused: Vec<String>,
}

impl PlanGenerator {
    fn new(mut rng: Rng, profile: Profile, nodes: u32) -> PlanGenerator {
        let kinds = profile.swarm(&mut rng);
        let level_sets: [&[Level]; 4] = [
            &[Level::Quorum],
            &[Level::Quorum, Level::One],
            &[Level::Quorum],
            &[Level::One, Level::All, Level::Quorum],
        ];
        PlanGenerator {
            calm: pick(&mut rng, &[4, 8, 16]),
            gap: pick(&mut rng, &[200, 1_000, 5_000, 20_000]),
            levels: pick(&mut rng, &level_sets).to_vec(),
            keys: 2 + rng.below(20),
            reads: 20 + rng.below(60),
            deletes: pick(&mut rng, &[0, 0, 10, 30]),
            expiring: pick(&mut rng, &[0, 30]),
            routed: pick(&mut rng, &[0, 30]),
            next_value: 0,
            next_node: nodes + 1,
            members: (1..=nodes).map(|number| format!("node{number}")).collect(),
            down: Vec::new(),
            spares_disks: false,
            paused: Vec::new(),
            kinds,
            rng,
        }
    }

    fn changes_the_ring(&self) -> bool {
        self.kinds
            .iter()
            .any(|(kind, _)| matches!(kind, NemesisKind::Join | NemesisKind::Leave | NemesisKind::ForcedRemoval))
    }

    fn steps(&mut self, ops: u64) -> Vec<PlanStep> {
        let mut steps = Vec::new();
        for op in 0..ops {
            steps.extend(self.disturbance().map(PlanStep::Nemesis));
            steps.push(PlanStep::Request(self.ask()));
            // Some questions come together.
            if self.rng.below(4) > 0 {
                steps.push(PlanStep::Advance(self.pause()));
            }
            // The last comes with the end of the plan.
            if (op + 1).is_multiple_of((ops / CHECKS).max(1)) && op + 1 < ops {
                steps.push(PlanStep::Check);
            }
        }
        steps
    }

    fn pause(&mut self) -> Time {
        match self.rng.below(300) {
            // Long enough for deaths to be noticed, elections, retries.
            0 => Time(500_000 + self.rng.below(5_000_000)),
            _ => Time(self.rng.below(2 * self.gap)),
        }
    }

    fn ask(&mut self) -> PlanRequest {
        let number = self.rng.below(self.keys);
        let level = self.levels[number as usize % self.levels.len()];
        let is_read = self.rng.below(100) < self.reads;
        // A history with deletes is judged by other rules, so these keys are apart.
        let has_deletes = self.deletes + self.expiring > 0 && number % 5 < 2;
        let key = format!("{}{}{number}", if has_deletes { "d" } else { "" }, level.name());
        let wish = match is_read {
            true => PlanOp::Get,
            false if has_deletes && self.rng.below(100) < self.deletes => PlanOp::Delete,
            false => {
                self.next_value += 1;
                let expires = has_deletes && self.rng.below(100) < self.expiring;
                PlanOp::Put(
                    self.next_value,
                    expires.then(|| Time(pick(&mut self.rng, &[1, 50, 1_000, 60_000]) * 1_000)),
                )
            }
        };
        let via = if self.rng.below(100) < self.routed { pick_any(&mut self.rng, &self.members) } else { None };
        PlanRequest { key, level, via: via.filter(|node| !self.down.contains(node)), op: wish }
    }

    fn disturbance(&mut self) -> Option<NemesisOp> {
        if self.rng.below(self.calm) > 0 || self.kinds.is_empty() {
            return None;
        }
        let total: u64 = self.kinds.iter().map(|(_, weight)| weight).sum();
        let mut at = self.rng.below(total);
        let kind = self.kinds.iter().find(|(_, weight)| {
            let is_it = at < *weight;
            at = at.saturating_sub(*weight);
            is_it
        });
        let kind = kind.map(|(kind, _)| *kind)?;
        // With too many down nothing could be learned any more.
        let is_deadly = matches!(kind, NemesisKind::Kill | NemesisKind::PowerLoss | NemesisKind::Doom);
        if is_deadly && self.down.len() * 2 >= self.members.len() && self.rng.below(4) > 0 {
            return self.draw(NemesisKind::Restart);
        }
        self.draw(kind)
    }

    fn draw(&mut self, kind: NemesisKind) -> Option<NemesisOp> {
        let node = pick_any(&mut self.rng, &self.members)?;
        let fault = match kind {
            NemesisKind::Partition | NemesisKind::OneWay => {
                Fault::Partition { sides: self.sides()?, is_one_way: kind == NemesisKind::OneWay }
            }
            NemesisKind::Drop => Fault::Drop { percent: 1.0 + self.rng.below(25) as f64 },
            NemesisKind::Duplicate => Fault::Duplicate { percent: 1.0 + self.rng.below(25) as f64 },
            NemesisKind::Latency => Fault::Latency(self.latency()),
            NemesisKind::Slow => Fault::Slow { node, factor: 2.0 + self.rng.below(50) as f64 },
            NemesisKind::Skew => Fault::Skew { node, us: self.rng.below(800_000) as i64 - 400_000 },
            NemesisKind::DiskFull => Fault::Disk { node, fault: Some(DiskFault::Full) },
            NemesisKind::DiskFailing => Fault::Disk { node, fault: Some(DiskFault::Failing) },
            NemesisKind::DiskSlow => Fault::Disk { node, fault: Some(DiskFault::Slow) },
            NemesisKind::Pause => {
                self.paused.push(node.clone());
                Fault::Pause { node }
            }
            NemesisKind::Doom => {
                let at = pick(&mut self.rng, &KillStage::ALL);
                Fault::ScheduledKill { node, at, power_loss: self.rng.below(2) == 0 }
            }
            _ => return self.draw_other(kind, node),
        };
        Some(NemesisOp::Fault(fault))
    }

    fn draw_other(&mut self, kind: NemesisKind, node: String) -> Option<NemesisOp> {
        Some(match kind {
            NemesisKind::Corrupt => NemesisOp::Corrupt(self.rng.below(40) as f64),
            NemesisKind::Kill | NemesisKind::PowerLoss => {
                self.down.push(node.clone());
                NemesisOp::Kill { node, power_loss: kind == NemesisKind::PowerLoss }
            }
            NemesisKind::Rot | NemesisKind::Wipe if !self.spares_disks && self.members.len() >= MIN_MEMBERS => {
                self.spares_disks = true;
                self.down.push(node.clone());
                NemesisOp::Damage {
                    node,
                    damage: if kind == NemesisKind::Rot { DiskCorruption::Rot } else { DiskCorruption::Wiped },
                }
            }
            NemesisKind::Restart => {
                let node = pick_any(&mut self.rng, &self.down)?;
                self.down.retain(|down| *down != node);
                NemesisOp::Restart(node)
            }
            NemesisKind::Resume => {
                let node = pick_any(&mut self.rng, &self.paused)?;
                self.paused.retain(|paused| *paused != node);
                NemesisOp::Resume(node)
            }
            NemesisKind::Join if self.members.len() < MAX_MEMBERS => {
                let label = format!("node{}", self.next_node);
                self.next_node += 1;
                self.members.push(label.clone());
                NemesisOp::Join(label, pick(&mut self.rng, &[1.0, 1.0, 0.25, 2.0]))
            }
            NemesisKind::Leave | NemesisKind::ForcedRemoval if self.members.len() > MIN_MEMBERS => {
                let force = kind == NemesisKind::ForcedRemoval;
                let node = if force { pick_any(&mut self.rng, &self.down)? } else { node };
                self.members.retain(|member| *member != node);
                self.down.retain(|down| *down != node);
                NemesisOp::Leave { node, force }
            }
            NemesisKind::MessageTrap | NemesisKind::KillTrap => {
                NemesisOp::Trap(self.trap(node, kind == NemesisKind::KillTrap))
            }
            // Rare, for it takes with it what other faults have done to the data.
            NemesisKind::Clear if self.rng.below(4) == 0 => NemesisOp::Clear,
            NemesisKind::Repair => NemesisOp::Repair,
            NemesisKind::Heal => {
                let scopes = [HealScope::Network, HealScope::All, HealScope::Disk, HealScope::Clock];
                NemesisOp::Heal(pick(&mut self.rng, &scopes))
            }
            _ => return None,
        })
    }

    fn trap(&mut self, node: String, kills: bool) -> Trap {
        let time = Time(pick(&mut self.rng, &[1, 20, 150, 700]) * 1_000);
        let effect = match (kills, self.rng.below(2) == 0) {
            (true, power_loss) => TrapEffect::Kill { power_loss, down_for: time },
            (false, true) => TrapEffect::Lose,
            (false, false) => TrapEffect::Delay(time),
        };
        Trap { node, message: pick(&mut self.rng, &TRAPPED), nth: tiny(&mut self.rng) as u32, effect }
    }

    /// Two sides, and maybe some nodes on neither.
    fn sides(&mut self) -> Option<Vec<Vec<String>>> {
        let mut sides = vec![Vec::new(), Vec::new()];
        for member in &self.members {
            if let Some(side) = sides.get_mut(self.rng.below(3) as usize) {
                side.push(member.clone());
            }
        }
        sides.iter().all(|side| !side.is_empty()).then_some(sides)
    }

    fn latency(&mut self) -> Latency {
        let specs = ["uniform:1,3", "const:5", "exp:0.2", "uniform:0.1,50"];
        Latency::parse(pick(&mut self.rng, &specs)).unwrap_or(Latency::NETWORK)
    }
}

fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.below(choices.len() as u64) as usize]
}

fn pick_any(rng: &mut Rng, names: &[String]) -> Option<String> {
    names.get(rng.below(names.len() as u64) as usize).cloned()
}

/// The messages that traps wait for: those of elections, ring changes, repairs and hints.
const TRAPPED: [&str; 20] = [
    "pre-vote",
    "ask for vote",
    "vote",
    "propose",
    "progress",
    "topology",
    "fence",
    "fenced",
    "a page",
    "absorb",
    "absorbed",
    "sync",
    "done",
    "restored",
    "discard",
    "digests",
    "promise",
    "raise floor",
    "hint",
    "write back",
];
/// A key and its value take about so many bytes.
const ENTRY_BYTES: usize = 24;
/// How often a run is checked on its way.
const CHECKS: u64 = 4;
/// A cluster grows no further than this: more nodes only cost time.
const MAX_MEMBERS: usize = 9;
/// A cluster shrinks no further than this: two copies of three can be lost at once only where there are others.
const MIN_MEMBERS: usize = 3;
