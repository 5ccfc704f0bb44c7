//! AV-1: an operation succeeds if enough of its replicas were up, reachable and in time, whatever else is broken.
//!
//! Caveats: a coordinator refuses at once what it believes hopeless (KV-6), so such a refusal is wrong only when gossip has had
//! time to tell it better. A write may stay in doubt if a clear, or a repair that collects tombstones, overtakes it: replicas
//! then refuse its version, and it cannot take a new one because somebody may have read it.

use super::super::{Checkers, NodeId, Probe, Simulation};
use super::Observer;
use super::impairments::Impairment;
use crate::node::ClientAnswer;
use crate::protocol::operation::Outcome;
use crate::sim::checkers::{Finding, shown};
use crate::types::{Epoch, Replicas, Time};

impl Checkers {
    /// A coordinator answers an operation that it got at the time `started`, when it knew the topology of `epoch`.
    pub(in crate::cluster) fn check_available(
        &mut self,
        sim: &Simulation,
        coordinator: NodeId,
        answer: &ClientAnswer,
        (started, epoch): (Time, Epoch),
    ) {
        let Some(watch) = self.observer.as_ref().filter(|_| sim.config.timeout >= Time::SECOND) else { return };
        let how = match &answer.outcome {
            Ok(Outcome::Stored { .. } | Outcome::Found { .. }) => {
                return self.hit(Probe::ServedDespiteFaults, u64::from(!sim.faults.are_off()));
            }
            Ok(Outcome::Indeterminate(_))
                if answer.written.as_ref().is_some_and(|entry| watch.overtaken.contains(&entry.version)) =>
            {
                return;
            }
            Ok(Outcome::Indeterminate(_)) => "does not complete",
            Ok(Outcome::Failed(_)) | Err(_) => "refuses",
        };
        let troubles = &watch.troubles;
        if troubles.running_since(sim, coordinator).max(troubles.ended(&[Impairment::Network])) >= started {
            return;
        }
        let is_enough = |owners: Replicas| {
            let able =
                owners.as_slice().iter().filter(|node| watch.able_since(sim, coordinator, **node, answer) < started);
            able.count() >= answer.level.need(owners.len())
        };
        if watch.moves.owners_since(epoch, answer.key.token()).all(is_enough) {
            let (kind, key, level) =
                (if answer.is_write { "write" } else { "read" }, shown(&answer.key), answer.level.name());
            let what = format!(
                "{how} the {kind} of {key} at {level} that began at {} us, though it could reach enough replicas",
                started.0
            );
            self.report(sim, [Finding::new("AV-1", &[coordinator], what)]);
        }
    }
}

impl Observer {
    /// Returns since when the coordinator of an operation could count on `replica`.
    fn able_since(&self, sim: &Simulation, coordinator: NodeId, replica: NodeId, answer: &ClientAnswer) -> Time {
        let troubles = &self.troubles;
        let cuts = [Impairment::Cut(coordinator, replica), Impairment::Cut(replica, coordinator)];
        let reached = troubles.running_since(sim, replica).max(troubles.ended(&cuts));
        if answer.outcome.is_err() {
            let heard = troubles
                .ended(&[Impairment::Network, Impairment::Gossip])
                .max(troubles.running_since(sim, coordinator));
            return reached.max(heard).plus(sim.belief_bound());
        }
        // The read of a delete may have used up its time.
        let reads = answer.written.as_ref().is_none_or(|entry| entry.value.is_none());
        let recovered = if reads { troubles.ended(&[Impairment::Recovering(replica)]) } else { Time(0) };
        reached.max(recovered).max(troubles.ended(&[Impairment::Clock(replica)]))
    }
}
