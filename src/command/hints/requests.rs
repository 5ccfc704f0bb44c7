//! The hints for reads, writes and commits that too few replicas have served.
//!
//! A plain write is simply written again. A conditional write is retried with the same condition,
//! which no longer holds if the first attempt took effect.
//!
//! An increment has no condition, so the client must first learn its outcome. A coordinator sends
//! an accept only after a majority has stored its ballot, and only before its deadline. A quorum
//! get that starts after the deadline therefore sees the ballot, and returns only once the
//! increment is accepted or permanently outvoted. The deadline has passed once the coordinator
//! responds, or at most one timeout after the client disconnects.
//!
//! Tests: `tests/integration/cluster/late_effects.rs` and
//! `tests/integration/processes/late_effects.rs` follow the hints.

use kvsim_core::node::RestoreWait;
use kvsim_core::types::KeyChange;
use kvsim_core::types::prose::list;
use kvsim_sim::api::{Absence, Error, Obstacles};

use super::{Hints, Target, simulated};

type Missing = [(String, Absence)];

impl Hints<'_> {
    pub(super) fn failed_request(&self, error: &Error) -> String {
        let missing = error.missing();
        match error {
            Error::NoQuorum { reachable, .. } if missing.is_empty() => {
                format!("the key has too few replicas, so {}", lower_level(*reachable))
            }
            // An update needs a majority at every consistency level.
            Error::NoQuorum { reachable, .. }
                if *reachable == 0 || (self.change.is_some() && *reachable <= missing.len()) =>
            {
                format!("{}, then try again", self.bring_back(missing))
            }
            Error::NoQuorum { reachable, .. } => {
                format!("{}, or {}", self.bring_back(missing), lower_level(*reachable))
            }
            Error::ReadTimeout { acks, .. } if !acks.is_empty() => {
                format!("{}, or {}", self.bring_back(missing), lower_level(acks.len()))
            }
            Error::ReadTimeout { .. } | Error::NoMajority { .. }
                if self.may_be_cut_off(missing) =>
            {
                format!(
                    "{}, or choose another coordinator with `--via NODE`",
                    self.bring_back(missing)
                )
            }
            Error::DiskFull { nodes } => {
                let missing: Vec<_> =
                    nodes.iter().map(|node| (node.clone(), Absence::DiskFull)).collect();
                self.bring_back(&missing)
            }
            Error::Contended { may_have_written: false } => {
                format!("try again with fewer clients on this key, or {}", self.raise_timeout())
            }
            Error::Contended { .. } if self.change.is_none() => match self.target {
                Target::Simulator(_) => {
                    "write it again; if no other client writes the key, run `heal clock`".to_owned()
                }
                _ => {
                    "write it again; if no other client writes the key, check the clocks".to_owned()
                }
            },
            Error::WriteUnanswered { .. } if self.is_increment() => {
                format!("wait as long as `--timeout`, then {}", self.write_again())
            }
            _ if !error.is_indeterminate() => self.bring_back(missing),
            _ if missing.is_empty() => self.write_again().to_owned(),
            _ => format!("{}, then {}", self.bring_back(missing), self.write_again()),
        }
    }

    /// Returns true if the coordinator itself may be the node that is partitioned. Only the
    /// simulator knows whether a silent node is.
    fn may_be_cut_off(&self, missing: &Missing) -> bool {
        missing.iter().any(|(_, why)| match why {
            Absence::PartitionedFrom(_) => true,
            Absence::BelievedDownBy(_) | Absence::NoAnswer => {
                !matches!(self.target, Target::Simulator(_))
            }
            _ => false,
        })
    }

    fn is_increment(&self) -> bool {
        matches!(self.change, Some(KeyChange::Increment(_)))
    }

    /// Says how to repeat a write that may have taken effect.
    fn write_again(&self) -> &'static str {
        match self.change {
            None => "write it again",
            Some(KeyChange::Write { .. }) => {
                "repeat it with the same condition; if that fails, the first attempt may be the \
                 cause"
            }
            Some(KeyChange::Increment(_)) => {
                "`get` the key with `--consistency quorum`, and repeat the `incr` only if it was \
                 not applied; if others write the key too, see `kvsim guide updates`"
            }
        }
    }

    fn raise_timeout(&self) -> String {
        match &self.target {
            Target::Simulator(obstacles) => simulated::raise_timeout(obstacles),
            Target::Prompt | Target::Client | Target::Node => "raise `--timeout`".to_owned(),
        }
    }

    /// Says how to make the missing replicas respond.
    fn bring_back(&self, missing: &Missing) -> String {
        let restore = restore_wait(missing);
        match &self.target {
            // No command repairs a real disk.
            Target::Simulator(obstacles)
                if !simulated::has_real_disk_failure(obstacles, &names(missing, |_| true)) =>
            {
                self.bring_back_simulated(obstacles, missing, restore)
            }
            _ => match restore {
                Some(wait) => self.restore(&wait),
                None => self.bring_back_real(missing),
            },
        }
    }

    fn bring_back_simulated(
        &self,
        obstacles: &Obstacles,
        missing: &Missing,
        restore: Option<RestoreWait>,
    ) -> String {
        let mut nodes = names(missing, |_| true);
        let has = |cause: Absence| missing.iter().any(|(_, why)| *why == cause);

        match restore {
            Some(wait) if wait.nodes.is_empty() => {
                return simulated::regain_votes(obstacles).unwrap_or_else(|| self.wait(&nodes));
            }
            Some(wait) => {
                nodes.extend(wait.nodes.iter().cloned());
                let removal =
                    if wait.can_remove { self.or_remove(&wait.nodes) } else { String::new() };
                return format!("{}{removal}", self.restart(&nodes));
            }
            None => {}
        }

        // A slow coordinator makes every replica look slow.
        if has(Absence::NoAnswer) {
            nodes.extend(simulated::slow_nodes(obstacles));
        }
        if !simulated::reach(obstacles, &nodes).is_empty() {
            self.restart(&nodes)
        } else if has(Absence::Overloaded) {
            "lower the load, or run `config capacity off`".to_owned()
        } else if obstacles.has_network_fault {
            format!("run `heal network`, or {}", self.raise_timeout())
        } else if has(Absence::NoAnswer) {
            self.raise_timeout()
        } else {
            self.wait(&[])
        }
    }

    fn bring_back_real(&self, missing: &Missing) -> String {
        let down = names(missing, |why| matches!(why, Absence::Down | Absence::CoordinatorDied));
        let full = names(missing, |why| matches!(why, Absence::DiskFull | Absence::ReadOnly));
        let failed = names(missing, |why| matches!(why, Absence::Stopped | Absence::DiskFailed));
        let unheard = names(missing, |why| matches!(why, Absence::BelievedDownBy(_)));

        let mut steps = Vec::new();
        if !full.is_empty() {
            steps.push(format!("free some space, then restart {}", list(&full)));
        }
        if !failed.is_empty() {
            steps.push(format!("check the disk, then restart {}", list(&failed)));
        }
        if !down.is_empty() {
            steps.push(format!("start {} again", list(&down)));
        }
        if !steps.is_empty() {
            return steps.join(", and ");
        }

        // A silent node may well be up.
        if !unheard.is_empty() {
            "restart the nodes that are down, and wait until the coordinator hears from them"
                .to_owned()
        } else if missing.iter().any(|(_, why)| *why == Absence::NoAnswer) {
            "restart the nodes that are down, or raise `--timeout` if they are slow".to_owned()
        } else {
            "wait a moment".to_owned()
        }
    }
}

fn lower_level(replicas: usize) -> String {
    format!("lower the consistency level with `--consistency {replicas}`")
}

fn names(missing: &Missing, has_cause: fn(&Absence) -> bool) -> Vec<String> {
    missing.iter().filter(|(_, why)| has_cause(why)).map(|(node, _)| node.clone()).collect()
}

/// Merges what the recovering replicas wait for. Returns `None` if none is recovering.
fn restore_wait(missing: &Missing) -> Option<RestoreWait> {
    let mut merged: Option<RestoreWait> = None;
    for (_, why) in missing {
        let Absence::Recovering(wait) = why else { continue };
        let merged = merged.get_or_insert_with(|| wait.clone());
        for node in &wait.nodes {
            if !merged.nodes.contains(node) {
                merged.nodes.push(node.clone());
            }
        }
    }
    merged
}
