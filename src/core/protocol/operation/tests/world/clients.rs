//! Clients and the driver of their operations.

use super::*;
use crate::types::CacheMode;

impl World {
    pub(super) fn start_put(&mut self) {
        let epoch = self.some_epoch();
        let skewed = self.faults == Faults::All && self.rng.roll(10) == 0;
        let ahead = if skewed { self.rng.roll(900) as u64 * 1_000 } else { 0 };
        let id = NodeId(self.running.len() as u32);
        let version = Version { time: Time(self.now.0 + ahead), coordinator: id, counter: 0 };
        let tombstone = self.rng.roll(3) == 0;
        let value = if tombstone { None } else { Some(id.0.to_be_bytes().as_slice().into()) };
        let entry = Entry::new(value, version, None);
        let deadline = self.now + TIMEOUT;
        let plan = self.write_plan(epoch);
        let absent = self.some_absent();
        self.start(
            Operation::put(plan, key(), entry, absent, self.now, deadline),
            true,
            plan,
            None,
        );
    }

    pub(super) fn start_get(&mut self) {
        let epoch = self.some_epoch();
        let (plan, repair) = (self.read_plan(epoch), self.write_plan(epoch));
        let absent = self.some_absent();
        let machine = Operation::get(
            plan,
            repair,
            key(),
            CacheMode::Fill,
            absent,
            self.now,
            self.now + TIMEOUT,
        );
        self.start(machine, false, repair, self.reported);
    }

    /// The nodes that a coordinator believes dead. Without faults, the belief is always right.
    pub(super) fn some_absent(&mut self) -> NodeList {
        if self.faults == Faults::None || self.rng.roll(3) > 0 {
            return NodeList::NONE;
        }
        let nodes: Vec<u32> = self.nodes.keys().copied().collect();
        nodes.into_iter().filter(|_| self.rng.roll(3) == 1).map(NodeId).collect()
    }

    pub(super) fn start(
        &mut self,
        machine: Operation,
        is_put: bool,
        plan: WritePlan,
        bound: Option<Version>,
    ) {
        let deadline = self.now + TIMEOUT;
        let acknowledged = BTreeSet::new();
        let running = Running {
            machine,
            is_put,
            plan,
            deadline,
            bound,
            acknowledged,
            round: 0,
            repeated: false,
            outcome: None,
            hinted: BTreeSet::new(),
            drained: false,
        };
        self.running.push(running);
        self.pump(self.running.len() - 1);
    }

    /// Carries out the operation's steps until it waits.
    pub(super) fn pump(&mut self, index: usize) {
        for _ in 0..1_000 {
            let step = self.running[index].machine.poll();
            self.story.push(format!("#{index}: {}", describe(&step)));
            match step {
                Step::Outvoted(_) | Step::NewBallot { .. } | Step::Propose(_) => {
                    panic!("this world has no ballots")
                }
                Step::Send { to, request } => {
                    let body = Body::Request(request.clone());
                    let machine = &mut self.running[index].machine;
                    if self.faults == Faults::All
                        && machine.is_speculative()
                        && self.rng.roll(2) == 1
                    {
                        machine.withhold(to, self.now + Duration::MILLISECOND);
                    } else {
                        self.send(index, to, body);
                    }
                }
                Step::SendTopology { to } => {
                    let body = Body::Fence(self.published);
                    self.send(index, to, body);
                }
                Step::Replan(topology) => {
                    let epoch = topology.epoch().0;
                    self.replan(index, epoch);
                }
                Step::NewVersion { above } => {
                    self.set_version(index, above);
                }
                Step::Hint { target } => {
                    let is_new = self.running[index].hinted.insert(target);
                    self.check(
                        is_new && self.running[index].is_put,
                        "HINT: twice, or for a get",
                        index,
                    );
                    self.count("hint");
                }
                Step::Answer(outcome) => self.answer(index, outcome),
                Step::Wait => return,
                Step::Drained => {
                    self.running[index].drained = true;
                    return;
                }
            }
        }
        self.fail("never waits", index);
    }

    pub(super) fn send(&mut self, index: usize, to: NodeId, body: Body) {
        let round = self.running[index].round;
        self.network.push(Message { operation: index, round, node: to.0, body });
    }

    /// Plans again, or lets the operation time out instead.
    pub(super) fn replan(&mut self, index: usize, epoch: u64) {
        self.count("replan");
        if self.faults == Faults::All && self.rng.roll(12) == 1 {
            let running = &mut self.running[index];
            return running.machine.on_time(running.deadline);
        }
        let (plan, repair) = (self.read_plan(epoch), self.write_plan(epoch));
        let running = &mut self.running[index];
        running.plan = repair;
        if running.is_put {
            running.machine.replan_put(repair, true);
        } else {
            running.machine.replan_get(plan, repair, true);
        }
    }

    /// Gives a put a new version. The old one must never appear, or the put would take effect
    /// twice.
    pub(super) fn set_version(&mut self, index: usize, above: Version) {
        self.count("new version");
        let old = self.running[index].machine.version_of_put();
        self.forbid(index, old);
        self.running[index].round += 1;
        let time = self.now.max(above.time) + Duration::from_micros(1);
        self.running[index].machine.set_version(Version {
            time,
            coordinator: NodeId(index as u32),
            counter: 1,
        });
    }

    pub(super) fn forbid(&mut self, index: usize, version: Version) {
        if !self.running[index].repeated {
            self.check(!self.applied.contains(&version), "KV-6: taken by a replica", index);
            self.forbidden.insert(version);
        }
    }

    pub(super) fn answer(&mut self, index: usize, outcome: Outcome) {
        let running = &self.running[index];
        self.check(running.outcome.is_none(), "answered twice", index);
        let is_failed = matches!(outcome, Outcome::Failed(_));
        self.check(
            !is_failed || running.hinted.is_empty(),
            "KV-6: a put that failed leaves a hint",
            index,
        );
        match &outcome {
            Outcome::Stored { version, acks, .. } => self.check_stored(index, *version, acks),
            Outcome::Found { entry, .. } => self.check_found(index, entry.as_ref()),
            Outcome::Failed(_) | Outcome::Indeterminate(_) => {}
            Outcome::Contended { .. } => panic!("this world has no updates"),
        }
        match &outcome {
            Outcome::Stored { version, .. } => {
                self.reported = self.reported.max(Some(*version));
                self.count("stored");
            }
            Outcome::Found { entry, repaired, .. } => {
                let found = entry.as_ref().map(|entry| entry.version).or(self.collected);
                if self.reads == Level::Quorum {
                    self.reported = self.reported.max(found);
                }
                self.count(if repaired.is_empty() { "found" } else { "repaired" });
            }
            Outcome::Contended { .. } => {}
            Outcome::Failed(_) if running.is_put => {
                let version = self.running[index].machine.version_of_put();
                self.forbid(index, version);
                self.count("put failed");
            }
            Outcome::Failed(_) => self.count("get failed"),
            Outcome::Indeterminate(_) => self.count("indeterminate"),
        }
        self.running[index].outcome = Some(outcome);
    }

    /// Checks that a quorum of each set acknowledged the put and stored it (KV-2, MOVE-1).
    pub(super) fn check_stored(&self, index: usize, version: Version, acks: &NodeList) {
        let running = &self.running[index];
        let distinct: BTreeSet<NodeId> = acks.as_slice().iter().copied().collect();
        self.check(distinct.len() == acks.len(), "counted twice", index);
        self.check(distinct.is_subset(&running.acknowledged), "not all of them said so", index);
        for set in std::iter::once(&running.plan.current).chain(running.plan.next.as_ref()) {
            let members = set.replicas.as_slice().iter().filter(|node| distinct.contains(node));
            let holding = members.filter(|node| self.has_stored(**node, version)).count();
            self.check(
                holding >= usize::from(set.need),
                "KV-2: on fewer replicas than needed",
                index,
            );
        }
    }

    /// Checks that a read finds nothing older than any version reported before it began (KV-3 to
    /// KV-5).
    pub(super) fn check_found(&self, index: usize, entry: Option<&Entry>) {
        if let Some(entry) = entry {
            self.check(self.applied.contains(&entry.version), "KV-4: never written", index);
            let written = entry.version.coordinator.0.to_be_bytes();
            self.check(
                entry.value.as_deref().is_none_or(|value| value == written),
                "KV-4: another value",
                index,
            );
            if (self.reads, self.writes) == (Level::Quorum, Level::Quorum) {
                self.check_written_back(index, entry.version);
            }
        }
        let found = entry.map(|entry| entry.version).or(self.collected);
        if self.sees_latest() {
            self.check(
                found >= self.running[index].bound,
                "KV-3: older than what was told before",
                index,
            );
        }
    }

    /// Checks that a write quorum of each ring has the version that a get returns (KV-5). A later
    /// read would rarely reveal a violation, because the ring change copies the version too.
    fn check_written_back(&self, index: usize, version: Version) {
        let plan = &self.running[index].plan;
        for set in std::iter::once(&plan.current).chain(plan.next.as_ref()) {
            let holds = |node: &&NodeId| {
                // A future owner refuses a version below its floor, and gets it with the copy.
                let awaits_copy =
                    !plan.current.replicas.contains(**node) && self.nodes[&node.0].floor >= version;
                self.has_stored(**node, version) || awaits_copy
            };
            let holding = set.replicas.as_slice().iter().filter(holds).count();
            self.check(holding >= usize::from(set.need), "KV-5: not on a write quorum", index);
        }
    }

    /// Returns true if `node` has `version` or a newer one, or was allowed to drop it.
    fn has_stored(&self, node: NodeId, version: Version) -> bool {
        let replica = &self.nodes[&node.0];
        !replica.lacks(version)
            || self.collected >= Some(version)
            || replica.discarded >= Some(version)
    }

    /// Returns true if reads must see every acknowledged write: at majorities, or if quorums
    /// overlap on a fixed ring.
    pub(super) fn sees_latest(&self) -> bool {
        let set = self.rings[0].len();
        let overlap = self.reads.need(set) + self.writes.need(set) > set;
        let majorities = (self.reads, self.writes) == (Level::Quorum, Level::Quorum);
        majorities || (overlap && self.rings.len() == 1)
    }
}
