//! Openings: short scripts that some plans begin with.
//!
//! Each leads into a situation that takes four or five faults in the right order, so that random
//! faults reach it about once in ten thousand seeds. The seed draws the details, and a
//! [probe](crate::watcher::probes::Probe) counts how often the situation arises. The plan's own
//! steps follow, on whatever the opening has left.

use kvsim_core::ring::topology::MAX_VOTERS;
use kvsim_core::types::rng::{Rng, RngStreams};
use kvsim_core::types::{Duration, Level};
use kvsim_sim::api::{DiskCorruption, Fault, HealScope, KillStage, MessageKind};
use kvsim_sim::cluster::{Trap, TrapEffect, TrapEvent};

use super::draw::{STALL_TIME, pick};
use super::plan::{NemesisOp, PlanOp, PlanRequest, PlanStep, SeedPlan};
use super::profile::{NemesisKind, Profile};
use super::variations::{ELECTION_TIME, STALL_POINTS, first_nodes};

/// Puts an opening before the steps of one plan in four, if one suits its cluster and `profile`.
pub(super) fn add_to(plan: &mut SeedPlan, profile: Profile) {
    use NemesisKind::{
        ForcedRemoval, Join, Kill, KillTrap, Leave, Partition, Pause, PowerLoss, Rot, Wipe,
    };

    let mut rng = RngStreams::new(plan.config.seed).stream("openings");
    // A plan that relies on one mechanism lacks the repairs and ring changes of the openings.
    if rng.below(4) > 0 || plan.only.is_some() {
        return;
    }

    let nodes = plan.config.nodes;
    let may_damage =
        plan.config.recover_prefix && profile.allows(&[Join, KillTrap, PowerLoss, Rot, Wipe]);
    let scripts: [(Script, bool); 8] = [
        (Opening::outdate_pre_vote, nodes >= 6 && profile.allows(&[Partition, Pause])),
        (Opening::restart_after_removal, profile.allows(&[Join, Leave, Kill, Partition])),
        (Opening::force_during_removal, nodes >= 2 && profile.allows(&[Leave, ForcedRemoval])),
        (Opening::revive_purged_copies, may_damage && nodes >= 3),
        (Opening::damage_during_join, may_damage && nodes <= 2),
        (Opening::lose_most_votes, may_damage && nodes >= 2),
        (Opening::forget_abort, may_damage && nodes <= 2),
        (Opening::grow_after_loss, may_damage && nodes == 1),
    ];
    let suitable: Vec<Script> =
        scripts.into_iter().filter(|(_, suits)| *suits).map(|(script, _)| script).collect();
    if suitable.is_empty() {
        return;
    }

    let script = pick(&mut rng, &suitable);
    let mut opening = Opening { members: first_nodes(plan), plan, rng, steps: Vec::new() };
    opening.advance(ELECTION_TIME);
    script(&mut opening);
    let Opening { steps, .. } = opening;
    plan.steps.splice(..0, steps);
}

type Script = fn(&mut Opening<'_>);

struct Opening<'a> {
    /// The plan, without the requests that the opening has taken from it.
    plan: &'a mut SeedPlan,
    /// The first nodes.
    members: Vec<String>,
    rng: Rng,
    steps: Vec<PlanStep>,
}

/// The scripts.
impl Opening<'_> {
    /// Has node5 hear of a new leader only by way of node6, which has no vote. It asks the paused
    /// node1 for a pre-vote, and gets that when it is a pre-candidate in the next term.
    fn outdate_pre_vote(opening: &mut Opening<'_>) {
        opening.partition(&[1, 5], &[2, 3, 4]);
        opening.advance(ELECTION_TIME);
        opening.fault(NemesisOp::Fault(Fault::Pause { node: node(1) }));
        opening.advance(Duration::SECOND);
        opening.fault(NemesisOp::Heal(HealScope::Network));
        opening.advance(Duration::from_millis(300));

        opening.partition(&[4, 5], &[2, 3]);
        opening.advance(ELECTION_TIME);
        opening.fault(NemesisOp::Resume(node(1)));
        opening.requests(10, None);
        opening.fault(NemesisOp::Heal(HealScope::Network));
    }

    /// Removes a node whose requests wait for their retries, and restarts the members just then.
    fn restart_after_removal(opening: &mut Opening<'_>) {
        opening.join(1.0);
        opening.advance(ELECTION_TIME);
        let sides = vec![vec![JOINER.to_owned()], opening.members.clone()];
        opening.fault(NemesisOp::Fault(Fault::Partition { sides, is_one_way: false }));
        opening.requests(12, Some(JOINER));
        opening.fault(NemesisOp::Heal(HealScope::Network));

        // Without data, a removal takes about 20 ms. The retries come after 50 ms.
        opening.fault(NemesisOp::Leave { nodes: vec![JOINER.to_owned()], force: false });
        let wait = 15 + opening.rng.below(30);
        opening.advance(Duration::from_millis(wait));
        for member in opening.members.clone() {
            opening.fault(NemesisOp::Kill { node: member.clone(), power_loss: false });
            opening.fault(NemesisOp::Restart(member));
        }
        opening.advance(ELECTION_TIME);
    }

    /// Kills nodes at any stage of another node's removal, and removes them by force. With few
    /// replicas, the leaver then has the last copies of some keys.
    fn force_during_removal(opening: &mut Opening<'_>) {
        opening.plan.config.replicas = pick(&mut opening.rng, &[1, 1, 2]);
        opening.requests(40, None);

        // A removal aborts in its first two stages, unless its leader dies too. So the dead nodes
        // are the first ones, which vote.
        let leaver = opening.any_member();
        let count = pick(&mut opening.rng, &[1, 2, 3]);
        let others = opening.members.iter().filter(|member| **member != leaver);
        let mut dead: Vec<String> = others.take(count).cloned().collect();
        let stages =
            [KillStage::Fencing, KillStage::Copying, KillStage::Reading, KillStage::Retiring];
        let at = pick(&mut opening.rng, &stages);
        for node in dead.clone() {
            opening.fault(NemesisOp::Fault(Fault::ScheduledKill { node, at, power_loss: false }));
        }
        opening.fault(NemesisOp::Leave { nodes: vec![leaver.clone()], force: false });
        opening.requests(30, None);
        opening.advance(Duration::SECOND);

        if opening.rng.below(3) == 0 {
            opening.fault(NemesisOp::Kill { node: leaver.clone(), power_loss: false });
            if opening.rng.below(3) == 0 {
                dead.push(leaver.clone());
            }
        }
        // The operator repeats the command, in case it has waited for the leaver.
        for _ in 0..2 {
            opening.fault(NemesisOp::Leave { nodes: dead.clone(), force: true });
            for _ in 0..30 {
                opening.requests(1, None);
                opening.advance(Duration::from_millis(150));
            }
            opening.fault(NemesisOp::Restart(leaver.clone()));
        }
    }

    /// Moves keys away, and has their new owners purge them. Then a flipped bit may bring them back
    /// to a former owner, while all other nodes recover from a power loss.
    fn revive_purged_copies(opening: &mut Opening<'_>) {
        opening.delete_keys(24);
        opening.join(2.0);
        opening.advance(ELECTION_TIME);
        opening.fault(NemesisOp::Repair);
        opening.requests(10, None);
        opening.advance(ELECTION_TIME);

        let damaged = opening.any_member();
        let mut nodes = opening.members.clone();
        nodes.push(JOINER.to_owned());
        for other in nodes.iter().filter(|node| **node != damaged) {
            opening.fault(NemesisOp::Kill { node: other.clone(), power_loss: true });
            opening.fault(NemesisOp::Restart(other.clone()));
        }
        opening.damage(damaged, DiskCorruption::Rot);
    }

    /// Stalls a join, and damages the disk of the only voter at any moment of it.
    fn damage_during_join(opening: &mut Opening<'_>) {
        opening.requests(20, None);
        opening.join(1.0);
        let point = pick(&mut opening.rng, &STALL_POINTS);
        let down_for = pick(&mut opening.rng, &[Duration::from_millis(150), STALL_TIME]);
        opening.kill_at(JOINER.to_owned(), point, down_for);
        let count = opening.rng.below(20) as usize;
        opening.requests(count, None);

        let wait = pick(&mut opening.rng, &[1, 10, 100, 2_000]);
        opening.advance(Duration::from_millis(wait));
        opening.damage_any_way(node(1));
        if opening.rng.below(2) == 0 {
            opening.force_repair();
        }
    }

    /// Damages the disks of most voters, or of all nodes, and has a forced repair appoint others.
    /// The plan's own faults may strike at any moment of that.
    fn lose_most_votes(opening: &mut Opening<'_>) {
        opening.plan.config.replicas = pick(&mut opening.rng, &[1, 2, 3]);
        opening.requests(40, None);

        let most = opening.members.len().min(MAX_VOTERS).div_ceil(2);
        let count = pick(&mut opening.rng, &[most, most, opening.members.len()]);
        for index in 0..count {
            opening.damage(opening.members[index].clone(), DiskCorruption::Rot);
        }
        opening.force_repair();
    }

    /// Has the only voter abort a join while node2 is down, and then damages the voter's disk.
    fn forget_abort(opening: &mut Opening<'_>) {
        if opening.members.len() == 1 {
            opening.fault(NemesisOp::Join("second".to_owned(), 1.0, None));
            opening.members.push("second".to_owned());
        }
        opening.requests(20, None);
        opening.advance(ELECTION_TIME);

        // A donor that recovers from a power loss aborts the join. The other donor dies at the
        // fence that would tell it of that.
        opening.join(1.0);
        opening.kill_at(opening.members[1].clone(), (MessageKind::Fence, 5), STALL_TIME);
        opening.advance(Duration::from_millis(3));
        opening.fault(NemesisOp::Kill { node: node(1), power_loss: true });
        opening.fault(NemesisOp::Restart(node(1)));
        opening.advance(ELECTION_TIME);
        opening.damage_any_way(node(1));
        opening.advance(STALL_TIME * 2);
    }

    /// Has the only node lose writes with its disk. Then a node joins, from which the first is
    /// restored after a power loss.
    fn grow_after_loss(opening: &mut Opening<'_>) {
        if opening.rng.below(2) == 0 {
            // The writes get later epochs than the node reaches again.
            opening.fault(NemesisOp::Join("guest".to_owned(), 1.0, None));
            opening.advance(ELECTION_TIME);
            opening.fault(NemesisOp::Leave { nodes: vec!["guest".to_owned()], force: false });
            opening.advance(ELECTION_TIME);
        }
        opening.requests(20, None);
        opening.damage_any_way(node(1));
        opening.advance(ELECTION_TIME);

        opening.join(1.0);
        opening.advance(ELECTION_TIME);
        opening.fault(NemesisOp::Kill { node: node(1), power_loss: true });
        opening.fault(NemesisOp::Restart(node(1)));
        opening.advance(ELECTION_TIME);
    }
}

/// Their steps.
impl Opening<'_> {
    fn fault(&mut self, op: NemesisOp) {
        self.steps.push(PlanStep::Nemesis(op));
    }

    fn advance(&mut self, time: Duration) {
        self.steps.push(PlanStep::Advance(time));
    }

    /// Begins a forced repair, and gives it up to three seconds.
    fn force_repair(&mut self) {
        self.fault(NemesisOp::ForceRepair);
        for _ in 0..self.rng.below(30) {
            self.requests(1, None);
            self.advance(Duration::from_millis(100));
        }
    }

    fn any_member(&mut self) -> String {
        self.members[self.rng.below(self.members.len() as u64) as usize].clone()
    }

    fn join(&mut self, weight: f64) {
        self.fault(NemesisOp::Join(JOINER.to_owned(), weight, None));
    }

    fn partition(&mut self, one: &[u32], other: &[u32]) {
        let sides = [one, other].map(|side| side.iter().copied().map(node).collect()).to_vec();
        self.fault(NemesisOp::Fault(Fault::Partition { sides, is_one_way: false }));
    }

    /// Kills `node` at the nth message of a kind, and restarts it later.
    fn kill_at(&mut self, node: String, (kind, nth): (MessageKind, u32), down_for: Duration) {
        let effect = TrapEffect::Kill { power_loss: false, down_for };
        self.fault(NemesisOp::Trap(Trap { node, event: TrapEvent::Message(kind), nth, effect }));
    }

    fn damage_any_way(&mut self, node: String) {
        let damage = pick(&mut self.rng, &[DiskCorruption::Rot, DiskCorruption::Wiped]);
        self.damage(node, damage);
    }

    /// Damages the disk of `node`, and restarts it. The plan's own damage goes, because it
    /// assumes that all other disks are intact.
    fn damage(&mut self, node: String, damage: DiskCorruption) {
        self.plan.steps.retain(|step| {
            !matches!(step, PlanStep::Nemesis(NemesisOp::Damage { .. } | NemesisOp::RotRecord(_)))
        });
        self.fault(NemesisOp::Damage { node: node.clone(), damage });
        self.fault(NemesisOp::Restart(node));
    }

    /// Takes the plan's next `count` requests, and sends them a millisecond apart. So the seed
    /// keeps its number of operations.
    fn requests(&mut self, count: usize, via: Option<&str>) {
        for mut request in self.take_requests(count) {
            request.via = via.map(str::to_owned);
            self.steps.push(PlanStep::Request(request));
            self.advance(Duration::from_millis(1));
        }
    }

    /// Deletes keys of the opening's own, in place of the plan's next `count` requests.
    fn delete_keys(&mut self, count: usize) {
        for number in 0..self.take_requests(count).len() {
            // Only keys that begin with `d` may be deleted.
            let key = format!("dopening{number}");
            let request = PlanRequest { key, level: Level::Quorum, via: None, op: PlanOp::Delete };
            self.steps.push(PlanStep::Request(request));
        }
        self.advance(Duration::from_millis(100));
    }

    fn take_requests(&mut self, count: usize) -> Vec<PlanRequest> {
        let steps = self.plan.steps.extract_if(.., |step| matches!(step, PlanStep::Request(_)));
        let requests = steps.take(count).filter_map(|step| match step {
            PlanStep::Request(request) => Some(request),
            _ => None,
        });
        requests.collect()
    }
}

fn node(number: u32) -> String {
    format!("node{number}")
}

/// The plan's own nodes have numbers.
const JOINER: &str = "joiner";
