//! Chooses the hint for an error of the cluster: the `hint:` line that tells the user what to do.
//!
//! An [`Error`] holds only facts. What the user can do about it depends on the backend: a real node
//! has to be started again and waited for, while a simulated one needs `restart` and `advance`.
//! Every command that a hint suggests is in backticks, and works when it is typed.
//!
//! Tests: `tests/integration/cli/error_hints.rs` follows the hints on a simulated cluster, and
//! `tests/integration/engines/hints.rs` on real stores.

mod requests;
mod simulated;

use std::slice;

use kvsim_core::node::{NodeOutage, RestoreWait};
use kvsim_core::types::prose::{first_names, is_or_are, list};
use kvsim_core::types::{KeyChange, LimitError, MAX_VALUE_CAP};
use kvsim_sim::api::{Diagnostic, Error, LostMajority, Obstacles, StorageError};

use super::CommandBackend;

/// Words the hints for one kind of backend. Start at [`Hints::hint`].
#[derive(Debug)]
pub(crate) struct Hints<'a> {
    target: Target,
    /// The conditional write or the increment that has failed. Neither can be retried blindly.
    change: Option<&'a KeyChange>,
    syntax: Syntax,
}

/// The way in which the user gives a request its options.
#[derive(Clone, Copy, Debug)]
enum Syntax {
    /// The flags of a command, such as `--consistency 2`.
    Flags,
    /// The query of a URL, such as `?consistency=2`.
    Query,
}

/// The place where the user reads a hint.
#[derive(Debug)]
enum Target {
    /// The prompt of a simulated cluster.
    Simulator(Obstacles),
    /// The prompt of a real store that kvsim has started, or the shell.
    Prompt,
    /// The prompt of a real store whose processes kvsim cannot restart.
    Client,
    /// The log or the HTTP API of `kvsim node`.
    Node,
}

impl<'a> Hints<'a> {
    /// The hints for a real store, and for a cluster that is not open.
    pub(crate) const PROMPT: Hints<'a> = Hints::for_target(Target::Prompt);
    /// The hints of `kvsim node`.
    pub(crate) const NODE: Hints<'a> = Hints::for_target(Target::Node);
    /// The hints of `kvsim node` for a user who writes the URL of a request, as with curl.
    pub(crate) const HTTP: Hints<'a> =
        Hints { target: Target::Node, change: None, syntax: Syntax::Query };

    /// Returns the hints for `backend` in its present state.
    pub(crate) fn new(backend: &mut dyn CommandBackend) -> Hints<'a> {
        let target = if let Some(cluster) = backend.simulator() {
            Target::Simulator(cluster.inspect().obstacles())
        } else if backend.faults().is_ok() {
            // A backend that can inject faults also has `kill` and `restart`.
            Target::Prompt
        } else {
            Target::Client
        };
        Hints::for_target(target)
    }

    const fn for_target(target: Target) -> Hints<'a> {
        Hints { target, change: None, syntax: Syntax::Flags }
    }

    /// Makes the hints safe to follow for a conditional write or an increment.
    pub(crate) fn for_change(self, change: Option<&'a KeyChange>) -> Hints<'a> {
        Hints { change, ..self }
    }

    /// Describes an error with its hint.
    pub(crate) fn diagnose(&self, error: &Error) -> Diagnostic {
        Diagnostic { hint: self.hint(error), ..error.diagnostic() }
    }

    /// Returns the hint. Only an external error may lack one.
    #[expect(clippy::too_many_lines, reason = "one arm for each variant")]
    pub(crate) fn hint(&self, error: &Error) -> Option<String> {
        Some(match error {
            Error::External(diagnostic) => return diagnostic.hint.clone(),
            Error::Limit(error) => self.limit(error).to_owned(),
            Error::Storage(error) => self.storage(error),
            Error::Outage(outage) => self.outage(outage),

            // A similar name is not suggested, because the command may be destructive.
            Error::UnknownNode { known, .. } if !known.is_empty() => existing("node", known),
            Error::UnknownNode { .. } | Error::NoNodes => "add one with `addnode node1`".to_owned(),
            Error::UnknownZone { known, .. } => existing("zone", known),
            Error::NoZones => {
                "name the nodes instead, or start a cluster with `kvsim --ephemeral --zones 3`"
                    .to_owned()
            }
            Error::NodeExists { .. } => "`nodes` lists the names that are taken".to_owned(),
            Error::NodeDown { label } => self.restart(slice::from_ref(label)),
            Error::NodeUp { label } => format!("to crash it first, run `kill {label}`"),
            Error::NodePaused { label } => format!("run `resume {label}`"),
            Error::NotPaused { label } => format!("to pause it, run `pause {label}`"),
            Error::TwoSides { .. } => {
                "name it once, or leave it out to let it reach both sides".to_owned()
            }
            Error::NodeGivenUp { label, leavers } if leavers.is_empty() => {
                format!("add it again with `advance 20s; addnode {label}`")
            }
            Error::NodeGivenUp { leavers, .. } => {
                format!("finish the removal with {}", self.forced_removal(leavers))
            }

            Error::NoQuorum { .. }
            | Error::NoMajority { .. }
            | Error::WriteTimeout { .. }
            | Error::ReadTimeout { .. }
            | Error::ReplicaDisks { .. }
            | Error::WriteUnanswered { .. }
            | Error::DiskFull { .. }
            | Error::Contended { .. } => self.failed_request(error),
            Error::NoNodeAnswered { advice, .. } => advice.clone(),
            Error::CommitUnknown { .. } => {
                "send it again with the same conditions; if they fail, the first attempt may be \
                 the cause"
                    .to_owned()
            }
            Error::CorruptTransaction => {
                "overwrite the key, without a condition or a transaction".to_owned()
            }
            Error::NotANumber { .. } => "set it to an integer, or choose another key".to_owned(),
            Error::Overflow { .. } => "set it to another number first".to_owned(),
            Error::ConditionFailed { .. } => {
                "if you still want the write, retry with a condition on the current value"
                    .to_owned()
            }
            Error::NotServing { .. } => "try again in a moment, or use another node".to_owned(),
            Error::Busy { .. } => format!("{}, then try again", self.wait(&[])),

            Error::LeavingNodeDown { label } => self.restart_or_remove(slice::from_ref(label)),
            Error::LeavingNodeUp { .. } => "name it in a command of its own".to_owned(),
            Error::LeavingNodeUnheard { .. } | Error::LeavingNodeSuspect { .. } => {
                format!("{}, then try again", self.wait(&[]))
            }
            Error::LastCopy { .. }
                if let Target::Simulator(obstacles) = &self.target
                    && obstacles.has_clients =>
            {
                "add another node first, or delete the keys with `clients stop; clear --data --yes`"
                    .to_owned()
            }
            Error::LastCopy { .. } => "add another node first, or delete the keys".to_owned(),
            Error::NoVoterStays { .. } => "add a node first".to_owned(),
            Error::NoMemberStays { label } => match &self.target {
                // A member that a forced removal has given up must not start again.
                Target::Simulator(obstacles) => {
                    self.restart(&simulated::restartable_member(obstacles, label))
                }
                _ => self.restart(slice::from_ref(label)),
            },
            Error::NoLeader(reason) | Error::ChangeHasNoLeader { reason, .. } => {
                self.elect(&reason.lost)
            }
            Error::RemovalBegun(cause) if matches!(**cause, Error::ReceiverDown { .. }) => {
                return self.hint(cause);
            }
            Error::RemovalBegun(_) => {
                "start any other node that is down, then repeat the removal with all lost nodes"
                    .to_owned()
            }
            Error::VotersAppointed(cause) => return self.hint(cause),
            Error::ChangeForgotten { gone } => self.forgotten_change(gone),
            Error::LeaderSteppedDown => "check the ring with `GET /ring`".to_owned(),
            Error::ChangeInProgress { awaited, .. } if !awaited.is_empty() => {
                self.restart_or_remove(awaited)
            }
            Error::ChangeInProgress { .. } | Error::ChangeUnfinished { .. } => self.finish_change(),
            Error::ChangeBlocked { nodes, .. } => {
                let names: Vec<String> = nodes.iter().map(|(name, _)| name.clone()).collect();
                self.restart_or_remove(&names)
            }
            Error::ChangeLost { leader } => {
                format!("{}, then try again", self.wait(slice::from_ref(leader)))
            }
            Error::ChangeOverloaded { .. } => {
                "lower the load, run `config capacity off`, or start kvsim with more `--bandwidth`"
                    .to_owned()
            }
            Error::ChangeAborted { label }
            | Error::ReceiverNotRestored { label }
            | Error::ClearNeedsNode { label }
            | Error::ClearUnconfirmed { label } => self.reach_silent_node(error, label),
            Error::ReceiverRecovering { awaited, .. } => {
                format!("{}, then try again", self.restart(awaited))
            }
            Error::ReceiverDown { label, leavers } => self.restart_or_remove_all(label, leavers),

            Error::Unsupported { instead, .. } => match (instead, &self.target) {
                (Some(instead), _) => (*instead).to_owned(),
                (None, Target::Node) => "start the process again with `kvsim node`".to_owned(),
                (None, _) => USE_SIMULATOR.to_owned(),
            },
            Error::Setting { .. } => "choose another value".to_owned(),
            Error::Forked => "open the store after the fork".to_owned(),
            Error::EmptyPath => "specify a directory".to_owned(),
            Error::NoNodeAddress => "use the form 127.0.0.1:PORT".to_owned(),
        })
    }

    /// Says how to get a leader, given the nodes that prevent an election.
    pub(crate) fn elect(&self, lost: &LostMajority) -> String {
        // An unfinished forced removal has appointed new voters, so the old ones must stay down.
        if lost.has_appointment && !lost.down.is_empty() {
            let removal = self.forced_removal(&lost.down);
            return format!(
                "start the nodes that should remain, or finish the removal with {removal}"
            );
        }

        if !lost.down.is_empty() {
            let remedy = self.restart_or_remove(&lost.down);
            return match self.target {
                Target::Simulator(_) => remedy,
                // The node that answered may not know of a forced removal that another has begun.
                Target::Prompt | Target::Client | Target::Node => {
                    format!("{remedy}, but never start a node that a forced removal has named")
                }
            };
        }

        if !lost.without_vote.is_empty() {
            // A voter that is only paused may give the others their majority back.
            if let Target::Simulator(obstacles) = &self.target
                && let commands @ [_, ..] = &simulated::resume_voters(obstacles)[..]
            {
                return suggest(commands);
            }
            return self.regain_votes(&lost.without_vote);
        }

        // No voter is down or has lost its vote, so the election only needs time.
        match &self.target {
            Target::Simulator(obstacles) => simulated::await_election(obstacles),
            _ => "try again in a few seconds".to_owned(),
        }
    }

    /// Says how to get a leader if all members run, but too many have lost their votes.
    fn regain_votes(&self, without_vote: &[String]) -> String {
        format!(
            "run {} to appoint new voters, so that a leader can restore {}",
            self.command("repair --force"),
            first_names(without_vote, MAX_LISTED)
        )
    }

    /// Says how to bring nodes back.
    fn restart(&self, names: &[String]) -> String {
        match &self.target {
            Target::Simulator(obstacles) => match &simulated::end_faults(obstacles, names)[..] {
                [] => self.wait(names),
                commands => suggest(commands),
            },
            Target::Prompt => {
                let commands: Vec<String> =
                    names.iter().map(|name| format!("restart {name}")).collect();
                suggest(&commands)
            }
            Target::Client | Target::Node => format!("start {} again", list(names)),
        }
    }

    /// Like [`Hints::restart`], but also offers to remove the nodes if they are all down.
    fn restart_or_remove(&self, names: &[String]) -> String {
        format!("{}{}", self.restart(names), self.or_remove(names))
    }

    /// Says how to go on with a forced removal that needs the node `label`, which is down too.
    /// `leavers` are the nodes to remove and all others that are down.
    fn restart_or_remove_all(&self, label: &str, leavers: &[String]) -> String {
        let restart = self.restart(&[label.to_owned()]);
        if let Target::Simulator(obstacles) = &self.target
            && !simulated::leaves_member(obstacles, leavers)
        {
            return restart;
        }
        let removal = self.forced_removal(leavers);
        format!("{restart}, or, if every node that is down is lost for good, {removal}")
    }

    /// Returns a clause that offers a forced removal, or nothing if the simulator rules it out.
    fn or_remove(&self, names: &[String]) -> String {
        if let Target::Simulator(obstacles) = &self.target
            && !simulated::can_remove(obstacles, names)
        {
            return String::new();
        }
        let they = if names.len() == 1 { "it" } else { "they" };
        let are = is_or_are(names.len());
        format!(" (or, if {they} {are} lost for good, {})", self.forced_removal(names))
    }

    fn forced_removal(&self, names: &[String]) -> String {
        let mut names = names.to_vec();
        // The simulator accepts no forced removal that omits the nodes of an unfinished one.
        if let Target::Simulator(obstacles) = &self.target {
            let mut given_up = simulated::given_up(obstacles);
            given_up.retain(|name| !names.contains(name));
            names.extend(given_up);
        }
        self.command(&format!("removenode {} --force", names.join(" ")))
    }

    /// Quotes a command of the prompt, which a user of the HTTP API has yet to open.
    fn command(&self, command: &str) -> String {
        let place = if matches!(self.target, Target::Node) { " in `kvsim client`" } else { "" };
        format!("`{command}`{place}")
    }

    /// Says how to let the cluster catch up. The simulator's advice also restarts the nodes in
    /// `names`, which may be empty.
    fn wait(&self, names: &[String]) -> String {
        match &self.target {
            Target::Simulator(obstacles) => suggest(&simulated::settle(obstacles, names)),
            Target::Prompt | Target::Client | Target::Node => "wait a few seconds".to_owned(),
        }
    }

    /// Says how to let the ring change in progress finish.
    fn finish_change(&self) -> String {
        // Without a majority of the voters, time alone does not help.
        if let Target::Simulator(obstacles) = &self.target {
            let voters = simulated::missing_voters(obstacles);
            if !voters.is_empty() {
                return self.restart_or_remove(&voters);
            }
        }
        format!("{} to let it finish", self.wait(&[]))
    }

    /// Returns the hint for a ring change that the node `label` has not responded to.
    fn reach_silent_node(&self, error: &Error, label: &str) -> String {
        let names = [label.to_owned()];
        // The fault may be elsewhere: a slow leader makes every node look silent.
        let is_simulated = matches!(self.target, Target::Simulator(_));
        let remedy = if is_simulated || matches!(error, Error::ReceiverNotRestored { .. }) {
            self.wait(&names)
        } else {
            format!("wait until {label} responds, or start it again")
        };

        // A clear needs every member, so it cannot succeed until a lost one is removed.
        let needs_node =
            matches!(error, Error::ClearNeedsNode { .. } | Error::ClearUnconfirmed { .. });
        let removal = if needs_node { self.or_remove(&names) } else { String::new() };
        format!("{remedy}{removal}, then try again")
    }

    /// Says how to recover the last ring change, which only the nodes in `gone` know of. `gone` is
    /// empty if no WAL has the change any more.
    fn forgotten_change(&self, gone: &[String]) -> String {
        if gone.is_empty() {
            return "exit, and open the directory again with `--recover prefix`".to_owned();
        }

        let mut commands: Vec<String> = gone.iter().map(|name| format!("restart {name}")).collect();
        commands.push("advance 5s".to_owned());
        for name in gone {
            // A node that has left the ring stops by itself.
            let has_left = matches!(&self.target, Target::Simulator(obstacles)
                if !simulated::is_member(obstacles, name));
            if !has_left {
                commands.push(format!("kill {name}"));
            }
        }
        format!("{} so that the others learn of it, then try again", suggest(&commands))
    }

    fn storage(&self, error: &StorageError) -> String {
        let has_disk_fault = match &self.target {
            Target::Simulator(obstacles) => obstacles.nodes.iter().any(|node| node.has_disk_fault),
            _ => false,
        };
        let hint = match error {
            StorageError::DiskFull { .. }
            | StorageError::NoRoom { .. }
            | StorageError::FlushFailed { .. }
                if has_disk_fault =>
            {
                "run `heal disk`, then try again"
            }
            StorageError::DiskFull { .. } => "free some space, then restart the node",
            StorageError::FlushFailed { .. } => "check the disk, then restart the node",
            StorageError::Damaged { .. } | StorageError::BadCompaction { .. } => {
                "use `--recover prefix` to keep the intact part; the rest is lost unless other \
                 replicas have it"
            }
            StorageError::MissingSegment { .. } => {
                "put the file back, or use `--recover prefix`, which loses its data unless other \
                 replicas have it"
            }
            StorageError::FromCopy { .. } => {
                "move that log out of the data directory, then put back the original, or rebuild \
                 the node with `--recover prefix`"
            }
            StorageError::OtherClock { is_simulated: false, .. } => {
                "open it with the library or with `kvsim node`, or choose another `--data-dir`"
            }
            StorageError::Contradiction { setting, .. } => {
                return format!("omit `--{setting}`, or choose another `--data-dir`");
            }
            other => return other.general_advice("`--data-dir`"),
        };
        hint.to_owned()
    }

    fn outage(&self, outage: &NodeOutage) -> String {
        match outage {
            NodeOutage::Wal(error) => self.storage(error),
            NodeOutage::Joining => "wait until it has joined, or ask another node".to_owned(),
            // The WAL may have lost the ring too, and with it the other members' names.
            NodeOutage::RolledBack(wait) if wait.nodes.is_empty() => {
                "start the nodes that are down, or use `--recover alone` if this is the only \
                 member (if all are up and no leader restores it, run `repair --force` in \
                 `kvsim client`)"
                    .to_owned()
            }
            NodeOutage::Recovering(wait) | NodeOutage::RolledBack(wait) => self.restore(wait),
            NodeOutage::Removed | NodeOutage::ShuttingDown => "ask another node".to_owned(),
        }
    }

    /// Says how to unblock the restore of a node that has lost data, and waits for `wait.nodes`.
    fn restore(&self, wait: &RestoreWait) -> String {
        if wait.nodes.is_empty() {
            let repair = self.command("repair");
            format!("wait until the leader has restored it (if it does not, {repair} shows why)")
        } else if wait.can_remove {
            self.restart_or_remove(&wait.nodes)
        } else {
            self.restart(&wait.nodes)
        }
    }

    fn limit(&self, error: &LimitError) -> &'static str {
        match error {
            LimitError::Key { .. } => "choose another key",
            LimitError::Value { max: MAX_VALUE_CAP.., .. } => "split the value",
            LimitError::Value { .. } if matches!(self.target, Target::Prompt) => {
                "raise `--max-value` (up to 16MiB; with `--engine kvsim`, by `--set \
                 max-value=SIZE`), or split the value"
            }
            LimitError::Value { .. } if matches!(self.target, Target::Client | Target::Node) => {
                "raise `--max-value` (up to 16MiB) on the nodes, or split the value"
            }
            LimitError::Value { .. } => "raise `--max-value` (up to 16MiB), or split the value",
            LimitError::Transaction { .. } => "split it into smaller transactions",
            LimitError::Label { .. }
            | LimitError::UnportableLabel { .. }
            | LimitError::ReservedLabel => "choose another name",
        }
    }
}

/// Returns a phrase such as `the nodes are a, b and c`.
fn existing(noun: &str, names: &[String]) -> String {
    match names {
        [only] => format!("the only {noun} is {only}"),
        _ => format!("the {noun}s are {}", first_names(names, MAX_LISTED)),
    }
}

/// Suggests commands as one line that can be pasted.
fn suggest(commands: &[String]) -> String {
    format!("run `{}`", commands.join("; "))
}

/// The fallback hint for an unsupported command.
pub(super) const USE_SIMULATOR: &str = "run `kvsim` in your shell to use it on a simulated cluster";
/// The maximum number of names that a hint lists.
const MAX_LISTED: usize = 16;
