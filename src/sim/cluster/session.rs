//! Session support: interrupting commands, collecting background results, checking the state and
//! changing settings.
//!
//! A running command repeatedly *polls* whether it should stop. The polls are counted, so that a
//! replay can stop the command at the poll at which Ctrl-C first did. `goto` instead stops a
//! replayed command at a point in time, which may leave its requests in flight.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use kvsim_core::protocol::ring_change::ChangeOutcome;
use kvsim_core::storage::wal::SyncPolicy;
use kvsim_core::types::prose::list;

use super::admin::settle;
use super::change::ChangeLog;
use super::effects::Effects;
use super::interrupt::{InterruptState, ReplayPoint};
use super::observers::Observers;
use super::replies::Replies;
use super::view::WorldView;
use crate::api::{
    Activity, AdminCommand, AdminResult, Capacity, CheckReport, ClusterConfig, ConfigEffects,
    Error, OpReport, RequestSender, StoppedRequest,
};
use crate::check::state::StateCheck;
use crate::world::World;

/// The controls that the prompt needs beyond the library API. None of them runs events.
#[derive(Debug)]
pub struct SessionControl<'a> {
    pub(super) world: &'a mut World,
    pub(super) observers: &'a mut Observers,
    pub(super) changes: &'a mut ChangeLog,
    pub(super) replies: &'a mut Replies,
    pub(super) interrupt: &'a mut InterruptState,
}

impl SessionControl<'_> {
    /// Makes `flag` interrupt [`advance`](super::Cluster::advance) and admin commands. They stop
    /// between two events, so the cluster stays consistent. Full key scans, and a restart that is
    /// still replaying its WAL, end without a result.
    pub fn set_interrupt(&mut self, flag: Arc<AtomicBool>) {
        self.world.ctrl_c.flag = flag;
    }

    /// Interrupts all commands, and kills the nodes, once the cluster has
    /// [run](super::Inspector::events_run) more events than `limit`. It is then of no further use.
    pub fn limit_events(&mut self, limit: Option<u64>) {
        self.world.events.limit = limit.unwrap_or(u64::MAX);
    }

    /// Returns true if Ctrl-C was pressed. This does not count as a poll, so it suits work that a
    /// replay skips.
    pub fn is_ctrl_c_pressed(&self) -> bool {
        self.world.ctrl_c.is_pressed()
    }

    /// Returns how often the cluster has checked the interrupt flag.
    pub fn interrupt_checks(&self) -> u64 {
        self.world.ctrl_c.checks()
    }

    /// For tests: sets the interrupt flag just after that many further `checks` of it.
    pub fn interrupt_after(&mut self, checks: u64) {
        self.world.ctrl_c.set_after = Some(self.interrupt_checks() + checks);
    }

    /// Marks the start of a command. A replayed command stops at `planned`.
    pub fn begin_command(&mut self, planned: Option<ReplayPoint>) {
        *self.interrupt = InterruptState::new(planned);
        self.replies.begin_command();
        self.observers.effects = Some(Effects::default());
        if let Some(recorder) = &mut self.observers.recorder {
            recorder.between_commands(self.world);
        }
    }

    /// Returns the poll at which the last command was interrupted, if it was.
    pub fn stop_poll(&self) -> Option<u64> {
        self.interrupt.stop_poll()
    }

    /// Records which command sent the requests that `goto` has just left in flight.
    pub fn set_sender_of_left_requests(&mut self, sender: &RequestSender) {
        self.replies.set_sender_of_left_requests(sender);
    }

    /// Takes a request that `goto` left in flight and that has finished since, with its reply.
    /// Requests come in the order in which they finished.
    pub fn take_ended_request(&mut self) -> Option<(StoppedRequest, Result<OpReport, Error>)> {
        self.replies.take_ended()
    }

    /// Starts to collect what the nodes do on their own.
    pub fn watch_activity(&mut self) {
        self.observers.activity = Some(Box::default());
    }

    /// Summarises what has happened since [`Self::watch_activity`].
    pub fn activity(&self) -> Vec<Activity> {
        match &self.observers.activity {
            Some(log) => log.summary(self.world),
            None => Vec::new(),
        }
    }

    /// Returns the [`Self::activity`], and stops collecting.
    pub fn take_activity(&mut self) -> Vec<Activity> {
        let activity = self.activity();
        self.observers.activity = None;
        activity
    }

    /// Takes the last ring change that finished in the background, with its result.
    pub fn take_ring_change(&mut self) -> Option<(AdminCommand, Result<AdminResult, Error>)> {
        self.changes.take_unclaimed()
    }

    /// Takes one note for each node that the leader has restored in the background.
    pub fn take_restores(&mut self) -> Vec<String> {
        let mut notes = Vec::new();
        for (task, outcome) in self.changes.take_tasks() {
            if let ChangeOutcome::Complete(_) = outcome {
                notes.extend(settle::task_note(self.world, task, &outcome));
            }
        }
        notes
    }

    /// Like [`check`](super::Cluster::check), but returns `None` after an interrupt. If the logs
    /// are large, it calls `progress` with the percent done.
    pub fn check_with_progress(&mut self, progress: &mut dyn FnMut(u8)) -> Option<CheckReport> {
        let is_long = self.world.hosts.log_bytes() > LONG_CHECK_BYTES;
        check_state(self.world, self.changes, self.observers, &mut |percent| {
            if is_long {
                progress(percent);
            }
            !self.interrupt.poll(self.world)
        })
    }

    /// Replaces the configuration. The ring and the seed must stay as they are.
    ///
    /// A change applies at once to every node that is up, even if paused, and to nodes that start
    /// later. Requests in flight keep their timeout and hedge delay, and queued requests stay
    /// queued.
    pub fn configure(&mut self, new: ClusterConfig) -> ConfigEffects {
        let mut effects = ConfigEffects::default();
        let old = self.world.config.clone();
        if new == old {
            return effects;
        }

        // The pattern names every field, so that the compiler asks how a new one takes effect.
        let ClusterConfig {
            // The nodes and the network have copies of these.
            sync,
            cache_entries,
            hedge,
            ref latency,
            // These are read from the configuration whenever they are needed.
            capacity,
            levels: _,
            timeout: _,
            max_value: _,
            miss_cost: _,
            // These cannot change.
            nodes: _,
            zones: _,
            replicas: _,
            vnodes: _,
            seed: _,
            hints: _,
            phi: _,
            repair_every: _,
            recover_prefix: _,
        } = new;
        if sync != old.sync {
            effects.notes = set_sync(self.world, sync);
        }
        for id in self.world.hosts.ids_where(|_, _| true) {
            effects.evicted += self.world.hosts.size_cache(id, cache_entries) as u64;
        }
        for node in self.world.hosts.nodes_mut() {
            node.set_hedge(hedge);
        }
        if *latency != old.latency {
            effects.notes.extend(self.world.set_normal_latency(latency.clone()));
        }

        // `queue`, `shed` and others are parts of the capacity, and are dropped with it.
        if let (Some(dropped), None) = (old.capacity, capacity)
            && dropped != Capacity::new(dropped.rate)
        {
            let note = "the other settings for busy nodes are back to their defaults";
            effects.notes.push(note.to_owned());
        }
        self.world.config = new;

        if let Some(recorder) = &mut self.observers.recorder {
            recorder.on_configured(self.world);
        }
        effects
    }
}

/// Syncs the log of each node that is up, and changes the policy. Returns a note on the logs that
/// could not be synced.
fn set_sync(world: &mut World, policy: SyncPolicy) -> Vec<String> {
    let mut unsynced_names = Vec::new();
    let nodes: Vec<_> = world.hosts.ids().copied().collect();
    for id in nodes {
        let name = world.hosts.name(id);
        let boot = world.dir.boot_id(&name);
        let is_synced = match world.hosts.process_mut(id) {
            Some(process) => process.node.set_sync(policy, boot).is_ok(),
            None => false,
        };
        if !is_synced {
            unsynced_names.push(name);
        }
    }
    if unsynced_names.is_empty() {
        return Vec::new();
    }
    let names = list(&unsynced_names);
    vec![format!("the log could not be synced on {names} (down or failed); a restart syncs it")]
}

/// Runs a [`StateCheck`]. If a test watches the cluster, its observer (`outside`) adds to the
/// report. `should_continue` gets the percent done, and can stop the check.
pub(super) fn check_state(
    world: &World,
    changes: &ChangeLog,
    observers: &mut Observers,
    should_continue: &mut dyn FnMut(u8) -> bool,
) -> Option<CheckReport> {
    let Observers { checkers, metrics, outside, .. } = observers;
    let check = StateCheck {
        world,
        checkers,
        is_observed: outside.is_some(),
        ring_change: changes.progress(world),
        hints: metrics.hint_counts(world),
        operations: metrics.sums(),
    };
    let mut report = check.run(should_continue)?;

    if let Some(outside) = outside {
        outside.check(&WorldView::new(world, checkers, metrics), &mut report);
    }
    Some(report)
}

/// The total log size above which a check shows progress. Smaller logs are checked within some
/// hundredths of a second.
const LONG_CHECK_BYTES: u64 = 4 << 20;
