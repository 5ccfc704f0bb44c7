//! The hints for reads, writes and commits that too few replicas have served.
//!
//! Most hints say how to bring the missing replicas back, and then how to retry. If a write may
//! have taken effect, the safe way to retry depends on its kind:
//!
//! - A plain write is simply written again.
//! - A conditional write is retried with the same condition, which no longer holds if the first
//!   attempt took effect.
//! - An increment would count twice, so the user first reads the key at quorum to see whether the
//!   first attempt took effect.
//!
//! That read is reliable if it starts after the increment's deadline. An increment runs as a Paxos
//! round: the coordinator has a majority store its ballot, and then asks the replicas to accept the
//! new value, but only before the deadline. So if the value was sent, the read finds the ballot. It
//! then returns only once the increment has taken effect, or never can. The deadline has passed
//! once the coordinator responds, or at most one timeout after the client disconnects.
//!
//! Tests: `tests/integration/cluster/late_effects.rs` and
//! `tests/integration/processes/late_effects.rs` follow the hints.

use kvsim_core::node::RestoreWait;
use kvsim_core::types::KeyChange;
use kvsim_core::types::prose::list;
use kvsim_sim::api::{Absence, Error, Obstacles, OperationKind};

use super::{Hints, Syntax, Target, simulated};

/// The name of each replica that did not serve a request, with the reason.
type Missing = [(String, Absence)];

impl Hints<'_> {
    /// Returns the hint for a failed read or write.
    pub(super) fn failed_request(&self, error: &Error) -> String {
        let missing = error.missing();
        match error {
            Error::NoQuorum { reachable, needed, .. } if reachable < needed => {
                self.no_quorum(*reachable, missing)
            }
            Error::ReadTimeout { acks, needed, .. } if (1..*needed).contains(&acks.len()) => {
                format!("{}, or {}", self.bring_back(missing), self.lower_level(acks.len()))
            }
            Error::ReadTimeout { .. } | Error::NoMajority { .. }
                if self.coordinator_may_be_cut_off(missing) =>
            {
                format!("{}, or {}", self.bring_back(missing), self.change_coordinator())
            }
            Error::DiskFull { nodes: names } => {
                let missing: Vec<_> =
                    names.iter().map(|name| (name.clone(), Absence::DiskFull)).collect();
                self.bring_back(&missing)
            }
            Error::Contended { may_have_written } => self.contention(*may_have_written),
            // Without a response, the update's deadline may still lie ahead.
            Error::WriteUnanswered { .. } if !self.is_idempotent() => {
                format!("wait as long as `--timeout`, then {}", self.write_again())
            }
            _ if error.is_indeterminate() => self.indeterminate_write(missing),
            _ => self.bring_back(missing),
        }
    }

    /// Returns the hint for a request whose consistency level needs more than the `reachable`
    /// replicas.
    fn no_quorum(&self, reachable: usize, missing: &Missing) -> String {
        if missing.is_empty() {
            return format!("the key has too few replicas, so {}", self.lower_level(reachable));
        }

        // Offer a lower level only if it can succeed. An update needs a majority at every level.
        let has_majority = reachable > missing.len();
        let lower_level_helps = if self.is_update() { has_majority } else { reachable > 0 };
        if lower_level_helps {
            format!("{}, or {}", self.bring_back(missing), self.lower_level(reachable))
        } else {
            format!("{}, then try again", self.bring_back(missing))
        }
    }

    /// Returns the hint for a request that lost to other writes of its key.
    fn contention(&self, may_have_written: bool) -> String {
        if !may_have_written {
            return format!(
                "try again with fewer clients on this key, or {}",
                self.raise_timeout()
            );
        }
        if self.is_update() {
            return self.write_again();
        }

        let clock_remedy = match self.target {
            Target::Simulator(_) => "run `heal clock`",
            _ => "check the clocks",
        };
        format!("write it again; if no other client writes the key, {clock_remedy}")
    }

    /// Returns the hint for a write that may have taken effect.
    fn indeterminate_write(&self, missing: &Missing) -> String {
        if missing.is_empty() {
            return self.write_again();
        }
        format!("{}, then {}", self.bring_back(missing), self.write_again())
    }

    /// Returns true if a partition may separate the coordinator from a missing replica, so that
    /// another coordinator could succeed.
    fn coordinator_may_be_cut_off(&self, missing: &Missing) -> bool {
        missing.iter().any(|(_, cause)| match cause {
            Absence::PartitionedFrom(_) => true,
            // Only the simulator can tell a partition from other causes of silence.
            Absence::BelievedDownBy(_) | Absence::NoAnswer => {
                !matches!(self.target, Target::Simulator(_))
            }
            _ => false,
        })
    }

    /// Returns true if the failed request is a conditional write or an increment.
    fn is_update(&self) -> bool {
        self.change.is_some()
    }

    /// Returns true if the failed request can be repeated even if it has taken effect.
    fn is_idempotent(&self) -> bool {
        self.change.is_none_or(KeyChange::is_idempotent)
    }

    /// Says how to repeat a write that may have taken effect.
    fn write_again(&self) -> String {
        let Some(change) = self.change else { return "write it again".to_owned() };
        if change.is_idempotent() {
            return "repeat it with the same condition; if that fails, the first attempt may be the \
                    cause"
                .to_owned();
        }
        let read_and_repeat = match self.syntax {
            Syntax::Flags => &format!(
                "`get` the key with `--consistency quorum`, and repeat the `{}`",
                OperationKind::from_change(change).name()
            ),
            Syntax::Query => "GET the key with `?consistency=quorum`, and repeat the POST",
        };
        format!(
            "{read_and_repeat} only if it was not applied; if others write the key too, see \
             `kvsim guide updates`"
        )
    }

    fn lower_level(&self, replicas: usize) -> String {
        let option = match self.syntax {
            Syntax::Flags => "--consistency ",
            Syntax::Query => "?consistency=",
        };
        format!("lower the consistency level with `{option}{replicas}`")
    }

    fn change_coordinator(&self) -> &'static str {
        match self.syntax {
            Syntax::Flags => "choose another coordinator with `--via NODE`",
            Syntax::Query => "send the request to another node",
        }
    }

    fn raise_timeout(&self) -> String {
        match (&self.target, self.syntax) {
            (Target::Simulator(obstacles), _) => simulated::raise_timeout(obstacles),
            (_, Syntax::Flags) => "raise `--timeout`".to_owned(),
            (_, Syntax::Query) => "raise the timeout with `?timeout=DURATION`".to_owned(),
        }
    }

    /// Says how to make the missing replicas respond.
    fn bring_back(&self, missing: &Missing) -> String {
        let restore = restore_wait(missing);

        // A simulated cluster may keep its files on a real disk. If that disk has failed, the
        // simulator's commands cannot help, so give the advice for real nodes.
        if let Target::Simulator(obstacles) = &self.target
            && !simulated::has_real_disk_failure(obstacles, &all_names(missing))
        {
            return self.bring_back_simulated(obstacles, missing, restore);
        }
        match restore {
            Some(wait) => self.restore(&wait),
            None => self.bring_back_real(missing),
        }
    }

    fn bring_back_simulated(
        &self,
        obstacles: &Obstacles,
        missing: &Missing,
        restore: Option<RestoreWait>,
    ) -> String {
        let mut names = all_names(missing);
        let has_cause = |wanted: Absence| missing.iter().any(|(_, cause)| *cause == wanted);

        // A recovering replica may have lost data, and serves no reads until the leader has
        // restored it from other replicas. So also bring back the nodes that block the restore.
        if let Some(wait) = restore {
            if wait.nodes.is_empty() {
                // No node is known to block the restore, so it needs a leader, or only time.
                return match &simulated::lost_votes(obstacles)[..] {
                    [] => self.wait(&names),
                    without_vote => self.regain_votes(without_vote),
                };
            }
            names.extend(wait.nodes.iter().cloned());
            let removal = if wait.can_remove { self.or_remove(&wait.nodes) } else { String::new() };
            return format!("{}{removal}", self.restart(&names));
        }

        // A replica may have timed out because the coordinator is slow, so include all slow nodes.
        if has_cause(Absence::NoAnswer) || has_cause(Absence::Shedding) {
            names.extend(simulated::slow_nodes(obstacles));
        }

        // Suggest the remedy for the most specific cause.
        let have_own_faults = !simulated::end_faults(obstacles, &names).is_empty();
        if have_own_faults {
            self.restart(&names)
        } else if has_cause(Absence::Overloaded) {
            "lower the load, or run `config capacity off`".to_owned()
        } else if has_cause(Absence::Shedding) {
            "raise the age limit with `config shed`, or run `config shed off`".to_owned()
        } else if obstacles.has_network_fault {
            format!("run `heal network`, or {}", self.raise_timeout())
        } else if has_cause(Absence::NoAnswer) {
            self.raise_timeout()
        } else {
            self.wait(&[])
        }
    }

    fn bring_back_real(&self, missing: &Missing) -> String {
        let down =
            names_where(missing, |cause| matches!(cause, Absence::Down | Absence::CoordinatorDied));
        let full =
            names_where(missing, |cause| matches!(cause, Absence::DiskFull | Absence::ReadOnly));
        let failed =
            names_where(missing, |cause| matches!(cause, Absence::Stopped | Absence::DiskFailed));
        let believed_down =
            names_where(missing, |cause| matches!(cause, Absence::BelievedDownBy(_)));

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

        // No replica is known to be down. One that has not responded may only be slow or cut off.
        if !believed_down.is_empty() {
            "restart the nodes that are down, and wait until the coordinator hears from them"
                .to_owned()
        } else if missing.iter().any(|(_, cause)| *cause == Absence::NoAnswer) {
            format!("restart the nodes that are down, or {} if they are slow", self.raise_timeout())
        } else {
            "wait a moment".to_owned()
        }
    }
}

fn all_names(missing: &Missing) -> Vec<String> {
    missing.iter().map(|(name, _)| name.clone()).collect()
}

fn names_where(missing: &Missing, has_cause: fn(&Absence) -> bool) -> Vec<String> {
    missing.iter().filter(|(_, cause)| has_cause(cause)).map(|(name, _)| name.clone()).collect()
}

/// Collects the nodes that block the restores of the recovering replicas. Returns `None` if no
/// replica is recovering.
fn restore_wait(missing: &Missing) -> Option<RestoreWait> {
    let mut merged: Option<RestoreWait> = None;
    for (_, cause) in missing {
        let Absence::Recovering(wait) = cause else { continue };
        let merged = merged.get_or_insert_with(|| wait.clone());
        for name in &wait.nodes {
            if !merged.nodes.contains(name) {
                merged.nodes.push(name.clone());
            }
        }
    }
    merged
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A read can fail although enough replicas respond, for example if it cannot write back.
    #[test]
    fn suggested_level_is_lower_than_the_failed_one() {
        for (needed, suggests_two) in [(2, false), (3, true)] {
            let missing = vec![("node3".to_owned(), Absence::DiskFull)];
            let acks = vec!["node1".to_owned(), "node2".to_owned()];
            let errors = [
                Error::ReadTimeout { needed, acks, missing: missing.clone() },
                Error::NoQuorum { is_write: false, needed, reachable: 2, missing },
            ];

            for error in errors {
                let hint = Hints::PROMPT.failed_request(&error);
                assert_eq!(hint.contains("--consistency 2"), suggests_two, "{error}: {hint}");
            }
        }
    }
}
