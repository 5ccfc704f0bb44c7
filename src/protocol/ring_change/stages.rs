//! The order of a ring change: from phase to phase within a stage, and from stage to stage.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::plan::{self, Missing};
use super::stream::{Next, Stream};
use super::{ChangeGoal, ChangeOutcome, ChangePhase, PairStats, RingChange, StreamSet, next_record};
use crate::protocol::message::{Reply, Request};
use crate::topology::{Stage, Topology, TopologyRecord};
use crate::types::{NodeId, RangeDigest, RangeFloor, TokenRange};

impl RingChange {
    /// Goes to the next phase if this one is complete. Returns whether anything changed.
    pub(super) fn advance(&mut self) -> bool {
        match self.phase {
            ChangePhase::Publish | ChangePhase::Publishing | ChangePhase::Count | ChangePhase::Over(_) => false,
            ChangePhase::Fence => self.all_heard() && self.after_fence(),
            ChangePhase::Stream => self.start_streams(),
            _ if !self.calls.is_empty() => false,
            ChangePhase::Compare => self.after_digests(),
            ChangePhase::Promise => self.after_promise(),
            ChangePhase::Raise => {
                self.complete();
                true
            }
            ChangePhase::Sync => self.after_sync(),
            ChangePhase::Finish => self.after_finish(),
        }
    }

    pub(super) fn start_fence(&mut self) {
        self.enter(ChangePhase::Fence);
        self.fenced.clear();
        for node in self.fence_targets() {
            self.send(node, Request::Fence { topology: Arc::clone(&self.topology) }, None);
        }
    }

    /// Those who must hear of the topology: all nodes, but those that are being removed because they are dead.
    pub(super) fn fence_targets(&self) -> Vec<NodeId> {
        match &self.goal {
            ChangeGoal::HandOff(node) => vec![*node],
            ChangeGoal::Restore(node) => plan::fellows(&self.topology, *node),
            ChangeGoal::Ring { dead } => self.nodes().filter(|node| !dead.contains(node)).collect(),
            ChangeGoal::Abort { .. } | ChangeGoal::Clear | ChangeGoal::Repair => self.nodes().collect(),
        }
    }

    fn nodes(&self) -> impl Iterator<Item = NodeId> + use<> {
        self.topology.nodes().into_iter().map(|member| member.id)
    }

    pub(super) fn is_forced(&self) -> bool {
        matches!(&self.goal, ChangeGoal::Ring { dead } if !dead.is_empty())
    }

    fn after_fence(&mut self) -> bool {
        if !self.fence_holds() {
            return self.on_failed_fence();
        }
        match (self.topology.stage(), self.goal.clone()) {
            (Some(Stage::Fencing), _) => self.publish_stage(Stage::Copying),
            (Some(Stage::Copying), _) => self.start_copying(),
            (Some(Stage::ReadBoth), _) => self.publish_stage(Stage::Retiring),
            (Some(Stage::Retiring), _) if self.empties_the_ring() => {
                self.enter(ChangePhase::Count);
                self.ask_for_keys();
            }
            (Some(Stage::Retiring), _) => {
                let streams = plan::pushes(&self.topology, &self.silent);
                self.enter_streams(streams);
            }
            (None, ChangeGoal::HandOff(node)) => {
                let streams = plan::returns(&self.topology, node, &self.silent);
                self.enter_streams(streams);
            }
            (None, ChangeGoal::Restore(node)) => self.start_restoring(node),
            (None, ChangeGoal::Repair) => self.start_comparing(),
            (None, ChangeGoal::Abort { silent }) => self.enter(ChangePhase::Over(ChangeOutcome::Aborted { silent })),
            (None, ChangeGoal::Ring { .. } | ChangeGoal::Clear) => self.seat_voters(),
        }
        true
    }

    /// The new ring may want other voters; then the change is complete.
    fn seat_voters(&mut self) {
        let mut record = next_record(&self.topology);
        match self.next_voters(&record) {
            Some(voters) => {
                record.voters = voters;
                self.publish(record);
            }
            None => self.complete(),
        }
    }

    fn next_voters(&self, record: &TopologyRecord) -> Option<Vec<NodeId>> {
        record.next_voters(&|node| !self.silent.contains(&node), &|node| self.forgetful.contains(&node))
    }

    /// Too many are silent. From ReadBoth on, and once the outcome is published, there is no way back: it waits for them.
    fn on_failed_fence(&mut self) -> bool {
        let Some(silent) = self.missing_at_fence() else { return false };
        match (self.topology.stage(), &self.goal) {
            (Some(Stage::Fencing | Stage::Copying), _) => self.abort(silent),
            (None, ChangeGoal::HandOff(_) | ChangeGoal::Restore(_) | ChangeGoal::Repair) => {
                self.enter(ChangePhase::Over(ChangeOutcome::Aborted { silent }));
            }
            (Some(Stage::ReadBoth | Stage::Retiring) | None, _) => return false,
        }
        true
    }

    /// Whether the last node leaves, and is there to be asked.
    fn empties_the_ring(&self) -> bool {
        let next = self.topology.record().change.as_ref();
        next.is_some_and(|(_, members)| members.is_empty()) && !self.is_forced()
    }

    /// The fence is behind every write there was and before any other, so what this finds is final.
    fn ask_for_keys(&mut self) {
        let epoch = self.topology.epoch();
        for node in self.nodes() {
            self.send(node, Request::Digest { epoch, groups: vec![Arc::from([TokenRange::ALL])] }, None);
        }
    }

    /// What the last node holds. A value keeps the node, and so does what it may have lost.
    fn on_last_keys(&mut self, node: NodeId, digests: &[RangeDigest]) {
        let has_values = digests.iter().any(|digest| digest.versions > digest.tombstones);
        if has_values || self.recovering.contains(&node) { self.abort(node) } else { self.enter_streams(Vec::new()) }
    }

    pub(super) fn start_copying(&mut self) {
        match plan::copies(&self.topology, &self.silent, &self.recovering, self.is_forced(), self.copied_before) {
            Ok(streams) => {
                self.copied_before = true;
                self.enter_streams(streams);
            }
            Err(Missing(node)) => self.abort(node),
        }
    }

    pub(super) fn start_restoring(&mut self, node: NodeId) {
        let unsound = &self.silent | &self.recovering;
        let (mut streams, short) = plan::restores(&self.topology, node, &unsound);
        if short {
            let silent = self.fence_targets().into_iter().find(|fellow| self.silent.contains(fellow));
            if let Some(silent) = silent.filter(|_| self.is_patient) {
                return self.give_up(silent);
            }
            streams = plan::reunions(&self.topology, node, &self.silent);
        }
        if planted!(L24) {
            streams.clear();
        }
        self.moved.possible_loss = short;
        self.enter_streams(streams);
    }

    pub(super) fn enter_streams(&mut self, all: Vec<Stream>) {
        self.enter(ChangePhase::Stream);
        self.streams = StreamSet { all, started: 0, finished: 0 };
    }

    fn start_streams(&mut self) -> bool {
        let epoch = self.topology.epoch();
        let mut moved = false;
        while self.streams.started < self.streams.all.len()
            && self.streams.started - self.streams.finished < self.limits.streams
        {
            let index = self.streams.started;
            self.streams.started += 1;
            let next = self.streams.all[index].next_page(epoch);
            self.follow(index, next);
            moved = true;
        }
        if self.streams.finished == self.streams.all.len() {
            self.start_sync();
            return true;
        }
        moved
    }

    pub(super) fn on_answer(&mut self, from: NodeId, id: u64, reply: Reply) {
        let Some(call) = self.calls.take(id) else { return };
        self.silent.remove(&from);
        if let Some(then) = call.then {
            self.send(then.to, then.request, then.stream);
        } else if matches!(reply, Reply::Fenced { .. }) && self.is_handing_over() {
            // A node that was left out is back, and has missed its part.
            return self.start_fence();
        }
        match (call.stream, reply) {
            (Some(index), reply) => self.on_stream_reply(index, &call.request, reply),
            (None, Reply::Digests { digests, .. }) if self.phase == ChangePhase::Count => {
                self.on_last_keys(from, &digests)
            }
            (None, Reply::Digests { digests, now }) => self.on_digests(from, &call.request, digests, now),
            (None, Reply::Fenced { epoch, condition }) if epoch >= self.topology.epoch() => {
                self.fenced.insert(from);
                self.recovering.extend(condition.recovering.then_some(from));
                self.owing.extend(condition.has_foreign_data.then_some(from));
                self.forgetful.extend(condition.lost_vote.then_some(from));
            }
            _ => {}
        }
    }

    pub(super) fn on_stream_reply(&mut self, index: usize, request: &Request, reply: Reply) {
        let epoch = self.topology.epoch();
        let Some(stream) = self.streams.all.get_mut(index) else { return };
        if let Reply::Dropped { dropped } = reply {
            self.moved.compared.dropped += dropped;
        }
        let mut arrived = PairStats::default();
        let next = stream.on_reply(epoch, request, reply, &mut arrived);
        if arrived != PairStats::default() {
            let pair = self.moved.pairs.entry((stream.donor, stream.receiver)).or_default();
            pair.keys += arrived.keys;
            pair.bytes += arrived.bytes;
        }
        self.follow(index, next);
    }

    fn follow(&mut self, index: usize, next: Next) {
        match next {
            Next::Send(to, request) => self.send(to, request, Some(index)),
            Next::Finished => self.streams.finished += 1,
            Next::Nonsense => {
                let epoch = self.topology.epoch();
                let again = self.streams.all[index].next_page(epoch);
                self.follow(index, again);
            }
        }
    }

    fn start_sync(&mut self) {
        let mut receivers: BTreeMap<NodeId, Vec<RangeFloor>> = BTreeMap::new();
        for stream in &self.streams.all {
            receivers.entry(stream.receiver).or_default().extend(stream.floors());
        }
        // A floor says that all owners have what it covers on their disks.
        for owner in self.comparison.floored_owners() {
            receivers.entry(owner).or_default();
        }
        self.enter(ChangePhase::Sync);
        let epoch = self.topology.epoch();
        receivers.retain(|receiver, _| !self.silent.contains(receiver));
        // A promise syncs too. A node that has lost power since its first one refuses it, and then no floor is raised.
        let mut promises = self.comparison.promises(epoch);
        for (receiver, floors) in receivers {
            let promise = promises.extract_if(.., |(owner, _)| *owner == receiver).next();
            self.send(receiver, promise.map_or(Request::Sync { epoch, floors }, |(_, promise)| promise), None);
        }
    }

    fn after_sync(&mut self) -> bool {
        let epoch = self.topology.epoch();
        match (self.topology.stage(), &self.goal) {
            (Some(Stage::Copying), _) => self.publish_stage(Stage::ReadBoth),
            (None, ChangeGoal::Repair) if self.comparison.floored_owners().is_empty() => self.complete(),
            (None, ChangeGoal::Repair) => self.raise_floors(),
            (None, ChangeGoal::Restore(node)) => {
                let node = *node;
                self.enter(ChangePhase::Finish);
                self.send(node, Request::Restored { epoch }, None);
            }
            (None, ChangeGoal::HandOff(node)) => {
                let discard = (*node, self.topology.foreign_ranges(*node).collect());
                self.enter(ChangePhase::Finish);
                self.send_discards(vec![discard]);
            }
            _ => {
                let moves = self.topology.moves();
                let mut discards: Vec<_> = self.nodes().map(|node| (node, plan::lost_ranges(moves, node))).collect();
                discards.retain(|(_, ranges)| !ranges.is_empty());
                self.enter(ChangePhase::Finish);
                self.send_discards(discards);
            }
        }
        true
    }

    /// Asks those that answer to drop what is no longer theirs; the others do when they return.
    fn send_discards(&mut self, discards: Vec<(NodeId, Arc<[TokenRange]>)>) {
        let epoch = self.topology.epoch();
        for (node, ranges) in discards {
            if !ranges.is_empty() && !self.silent.contains(&node) {
                self.send(node, Request::Discard { epoch, ranges }, None);
            }
        }
    }

    fn after_finish(&mut self) -> bool {
        match (self.topology.stage(), &self.goal) {
            (Some(_), _) => {
                let mut record = next_record(&self.topology);
                if let Some((_, members)) = record.change.take() {
                    record.members = members;
                }
                record.dead.clear();
                // Who is out of the ring votes no longer.
                record.voters = self.next_voters(&record).unwrap_or(record.voters);
                self.publish(record);
            }
            (None, _) => self.complete(),
        }
        true
    }

    fn complete(&mut self) {
        self.enter(ChangePhase::Over(ChangeOutcome::Complete(self.moved.clone())));
    }

    /// Publishes the old ring again. Only before ReadBoth, afterwards reads may have seen what only new owners hold; or
    /// where there are no new owners.
    pub(super) fn abort(&mut self, silent: NodeId) {
        let mut record = next_record(&self.topology);
        record.change = None;
        record.dead.clear();
        self.goal = ChangeGoal::Abort { silent };
        self.publish(record);
    }

    fn publish_stage(&mut self, stage: Stage) {
        let mut record = next_record(&self.topology);
        if let Some((current, _)) = &mut record.change {
            *current = stage;
        }
        self.publish(record);
    }

    fn publish(&mut self, record: TopologyRecord) {
        self.topology = Arc::new(Topology::new(record));
        self.enter(ChangePhase::Publish);
    }

    /// Requests of the phase before are of no use any more, nor are their answers.
    pub(super) fn enter(&mut self, phase: ChangePhase) {
        self.phase = phase;
        self.calls.clear();
    }
}
