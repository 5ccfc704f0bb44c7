//! The end of a run with only one [`Mechanism`]: it alone has to give every replica the newest
//! version of each key.

use kvsim_core::types::{Invariant, Level, Version, Violation};
use kvsim_sim::api::RequestOptions;

use super::healing::TIMEOUT;
use super::{RunResult, SeedRun, an_error};
use crate::plan::{Mechanism, NemesisOp};
use crate::watcher::Watch;
use crate::watcher::convergence;
use crate::watcher::probes::Probe;

/// More than the restores that a run can have left. A leader that never stops is then judged.
const MAX_READS: usize = 10;

impl SeedRun<'_> {
    /// Lets the mechanism do its work once, and checks the replicas.
    pub(super) fn rely_on(&mut self, only: Mechanism) -> RunResult {
        self.say("wait for a leader and no hints".to_owned());
        self.await_end_of(TIMEOUT, |cluster| convergence::unfinished_tasks(cluster, &[]))?;
        if self.cluster.world_view().ring_names().is_empty() {
            return Ok(());
        }

        let had_work = match only {
            Mechanism::Hints => self.cluster.probes().contains_key(&Probe::HintDelivered),
            _ => convergence::stale_replica(&self.cluster.world_view(), |_| true).is_some(),
        };
        let (invariant, work, probe) = match only {
            Mechanism::Hints => (Invariant::Hint2, "all hints", Probe::HintsAlone),
            Mechanism::ReadRepair => {
                self.read_within_one_epoch()?;
                (Invariant::Rep3, "a read", Probe::ReadRepairAlone)
            }
            Mechanism::Repair => {
                self.say(NemesisOp::Repair.to_string());
                if let Err(error) = self.cluster.repair() {
                    return Err(Violation::new(
                        Invariant::Rep2,
                        "a repair after healing",
                        an_error(error),
                        "success",
                    ));
                }
                (Invariant::Rep2, "a repair", Probe::RepairAlone)
            }
        };

        // Hints end with the process that keeps them. These plans have no skew, so a version has
        // the time of its write.
        let world = self.cluster.world_view();
        let has_kept_hints = |version: Version| {
            world.hosts.process(version.coordinator).is_some_and(|it| it.started < version.time)
        };
        let stale = convergence::stale_replica(&world, |version| {
            only != Mechanism::Hints || has_kept_hints(version)
        });
        if let Some(mut stale) = stale {
            stale.invariant = invariant;
            return Err(stale.in_context(format!("after {work}")));
        }

        if had_work {
            self.outcome.probes.insert(probe, 1);
        }
        Ok(())
    }

    /// Reads every key, and again if the epoch rose meanwhile, as it does when a restore begins. A
    /// replica refuses a repair of an older epoch, and a get that has answered does not resend it.
    fn read_within_one_epoch(&mut self) -> RunResult {
        for _ in 0..MAX_READS {
            let epoch = self.cluster.world_view().topology.epoch();
            self.read_every_key()?;
            if self.cluster.world_view().topology.epoch() == epoch {
                break;
            }
        }
        Ok(())
    }

    /// Reads every key at ALL, because a read repairs only the replicas that it asks.
    fn read_every_key(&mut self) -> RunResult {
        let keys = self.clients.keys.clone();
        self.say("get every key --consistency all".to_owned());
        let options = RequestOptions { level: Some(Level::All), ..RequestOptions::default() };
        self.on_every_key(&keys, &|cluster, key| cluster.start_get(key, &options))?;
        self.await_end_of(TIMEOUT, |cluster| convergence::unfinished_tasks(cluster, &[]))
    }
}
