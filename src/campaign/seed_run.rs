//! One run: a plan is played on a cluster, then everything is healed, and the cluster has to become whole again.

mod branch;
mod damage;
mod healing;

use std::any::Any;
use std::collections::BTreeMap;
use std::panic;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

pub use branch::play_branch;

use super::clients::PlanClients;
use super::plan::{NemesisOp, PlanStep, SeedPlan};
use super::story::key_of;
use crate::cluster::{Backing, Cluster, ClusterConfig, Fault, Probe, TracedMessage, Trap, TrapEffect};
use crate::error::Error;
use crate::protocol::agent::AgentOptions;
use crate::protocol::hints::HintOptions;
use crate::sim::recording::RecordedEvent;
use crate::storage::disk::{Disk, MemoryDisk};
use crate::storage::log::SyncPolicy;
use crate::types::Time;

/// What came of a run.
#[derive(Clone, Debug, Default)]
pub struct SeedOutcome {
    /// Answers that clients were given, by their code; `ok` for those without.
    pub answers: BTreeMap<&'static str, u64>,
    /// Disturbances that took place, by name, and what became of messages.
    pub faults: BTreeMap<&'static str, u64>,
    /// What ended or mended faults, by name.
    pub mended: BTreeMap<&'static str, u64>,
    /// Situations that were met, and how often.
    pub probes: BTreeMap<Probe, u64>,
    /// Messages between nodes.
    pub messages: u64,
    /// Things that invariants were checked on.
    pub checks: u64,
    /// Virtual time.
    pub took: Time,
    /// Whether it ended without a leader: most voters had forgotten what they promised, and could not be removed.
    pub is_stranded: bool,
    /// The hash of every event.
    pub hash: u64,
    /// When each step was taken.
    pub step_times: Vec<Time>,
    /// The steps of the healing, and when each was taken.
    pub healing: Vec<(Time, String)>,
    /// What must never happen, and did.
    pub violation: Option<Violation>,
    /// Of a run that is [told](play_with_trace), for the key that the violation names: the messages that are still in the trace.
    pub messages_about: Option<(String, Vec<TracedMessage>)>,
}

/// What must never happen, and did.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    /// A sentence that begins with the invariant's name.
    pub what: String,
    /// When, in virtual time.
    pub at: Time,
    /// After so many steps of the plan it was there; all, where it came with the healing.
    pub steps: usize,
}

impl Violation {
    /// The invariant's name.
    pub fn invariant(&self) -> &str {
        self.what.split_whitespace().next().unwrap_or_default()
    }
}

/// Plays a plan to its end, or to the first violation. A panic is one, too.
pub fn play(plan: &SeedPlan) -> SeedOutcome {
    play_or_catch(plan, Cluster::keep_only_counts)
}

/// The same, and what is to be told of it: [`SeedOutcome::messages_about`]. Slower.
pub fn play_with_trace(plan: &SeedPlan) -> SeedOutcome {
    play_or_catch(plan, |_| {})
}

/// Plays a plan with a recorder, and returns its cluster; `None` if that does not start.
pub(super) fn record(plan: &SeedPlan) -> Option<Cluster> {
    let mut episode = SeedRun::new(plan).ok()?;
    episode.cluster.start_recording();
    let (text, ok) = match episode.run() {
        Ok(()) => ("every invariant holds".to_owned(), true),
        Err(violation) => (violation.what, false),
    };
    episode.cluster.narrate(|| RecordedEvent::Answer { text, ok, plots: Vec::new() });
    Some(episode.cluster)
}

fn play_or_catch(plan: &SeedPlan, prepare: fn(&mut Cluster)) -> SeedOutcome {
    let played = panic::catch_unwind(|| play_through(plan, prepare));
    played.unwrap_or_else(|panic| {
        let violation = Violation { what: panic_text(&*panic), at: Time(0), steps: plan.steps.len() };
        SeedOutcome { violation: Some(violation), ..SeedOutcome::default() }
    })
}

fn panic_text(panic: &dyn Any) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
    format!("PANIC {}", text.unwrap_or("without a word"))
}

fn play_through(plan: &SeedPlan, prepare: fn(&mut Cluster)) -> SeedOutcome {
    let mut episode = match SeedRun::new(plan) {
        Ok(episode) => episode,
        Err(error) => return SeedOutcome { violation: Some(refused(&error)), ..SeedOutcome::default() },
    };
    prepare(&mut episode.cluster);
    let ended = episode.run();
    episode.outcome(ended.err())
}

fn refused(error: &Error) -> Violation {
    Violation { what: format!("MOVE-4 the cluster does not start: {error}"), at: Time(0), steps: 0 }
}

struct SeedRun<'a> {
    plan: &'a SeedPlan,
    cluster: Cluster,
    /// The files of all nodes.
    disk: Arc<dyn Disk>,
    clients: PlanClients,
    faults: BTreeMap<&'static str, u64>,
    mended: BTreeMap<&'static str, u64>,
    checks: u64,
    /// Probes that the cluster cannot count itself.
    met: Vec<Probe>,
    /// When each step was taken.
    moments: Vec<Time>,
    healing: Vec<(Time, String)>,
    is_stranded: bool,
    /// While it is set, what would wait for a leader or a ring change leaves it at that.
    impatient: Arc<AtomicBool>,
    /// Ends a replay early.
    is_done: &'a dyn Fn(&Cluster) -> bool,
}

type RunResult = Result<(), Violation>;

impl SeedRun<'_> {
    fn new(plan: &SeedPlan) -> Result<SeedRun<'_>, Error> {
        let config = ClusterConfig {
            nodes: plan.nodes as usize,
            seed: plan.seed,
            copies: plan.copies,
            vnodes: plan.vnodes,
            sync: plan.sync,
            cache_entries: plan.cache_entries,
            limits: plan.limits,
            rare_branches: plan.rare_branches,
            segment_bytes: plan.segment_bytes,
            // Few keys; two, so that what spans shards is tried.
            table_shards: 2,
            recover_prefix: plan.recover_prefix,
            hints: HintOptions { ttl: plan.hints_for, capacity: plan.max_hints },
            agents: AgentOptions { repair_every: plan.repair_every, ..AgentOptions::default() },
            ..ClusterConfig::default()
        };
        let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new());
        let (mut cluster, _) = Cluster::open(config, Backing::Disk(Arc::clone(&disk)))?;
        cluster.watch(true);
        let impatient = Arc::new(AtomicBool::new(false));
        cluster.set_interrupt(Arc::clone(&impatient));
        Ok(SeedRun {
            plan,
            cluster,
            disk,
            clients: PlanClients::default(),
            faults: BTreeMap::new(),
            mended: BTreeMap::new(),
            checks: 0,
            met: Vec::new(),
            moments: Vec::new(),
            healing: Vec::new(),
            is_stranded: false,
            impatient,
            is_done: &|_| false,
        })
    }

    /// Plays the steps and the healing.
    fn run(&mut self) -> RunResult {
        self.catch_panic(|episode| {
            episode.plan.steps.iter().try_for_each(|step| episode.take_step(step))?;
            episode.check().and_then(|()| episode.heal())
        })
    }

    fn catch_panic(&mut self, play: impl FnOnce(&mut Self) -> RunResult) -> RunResult {
        let ended = panic::catch_unwind(panic::AssertUnwindSafe(|| play(self)));
        ended.unwrap_or_else(|panic| self.violated(&panic_text(&*panic)))
    }

    fn take_step(&mut self, step: &PlanStep) -> RunResult {
        self.moments.push(self.cluster.now());
        if !matches!(step, PlanStep::Advance(_)) {
            self.cluster.narrate(|| RecordedEvent::Command { text: step.to_string() });
        }
        match step {
            PlanStep::Request(ask) => self.clients.ask(&mut self.cluster, ask),
            PlanStep::Advance(time) => {
                self.cluster.advance(*time);
                self.collect()?;
            }
            PlanStep::Nemesis(disturbance) => {
                self.clients.is_history_over |= self.ends_history(disturbance);
                if let NemesisOp::Fault(Fault::Skew { us, .. }) = disturbance {
                    self.clients.max_skew = self.clients.max_skew.max(Time(us.unsigned_abs()));
                }
                let done = self.disturb(disturbance);
                // What only could not wait for its end goes on by itself.
                let is_done = done.map_or_else(|error| error.code() == "KV-E301", |()| true);
                let counts = if disturbance.mends() { &mut self.mended } else { &mut self.faults };
                *counts.entry(disturbance.name()).or_default() += u64::from(is_done);
            }
            PlanStep::Check => self.check()?,
        }
        Ok(())
    }

    /// Begins a disturbance, and does not wait for its end.
    fn disturb(&mut self, disturbance: &NemesisOp) -> Result<(), Error> {
        self.impatient.store(true, Ordering::Relaxed);
        let cluster = &mut self.cluster;
        let done = match disturbance {
            NemesisOp::Fault(fault) => turn_on(cluster, fault),
            NemesisOp::Corrupt(percent) => {
                cluster.corrupt_gossip(*percent);
                Ok(())
            }
            NemesisOp::Kill { node, power_loss: false } => cluster.kill(node),
            NemesisOp::Kill { node, .. } => cluster.power_loss(node).map(drop),
            NemesisOp::Damage { node, damage } => cluster.damage_disk(node, *damage),
            NemesisOp::Restart(node) => cluster.restart(node).map(drop),
            NemesisOp::Resume(node) => cluster.resume(node).map(drop),
            NemesisOp::Heal(scope) => {
                cluster.heal(*scope);
                Ok(())
            }
            NemesisOp::Join(node, weight) => cluster.start_add_node(node, *weight),
            NemesisOp::Trap(trap) => cluster.set_trap(trap.clone()),
            NemesisOp::Clear => cluster.start_clear_data(),
            NemesisOp::Leave { node, force } => cluster.start_remove_node(node, *force),
            NemesisOp::Repair => cluster.repair().map(drop),
        };
        self.impatient.store(false, Ordering::Relaxed);
        done
    }

    /// Takes the answers that are there, and stops at the first violation that was seen.
    fn collect(&mut self) -> RunResult {
        let late = self.clients.collect(&mut self.cluster);
        if let Some((at, what)) = self.cluster.first_violation() {
            return self.violated_at(*at, what);
        }
        late.map_or(Ok(()), |what| self.violated(&what))?;
        self.stop_if_done()
    }

    fn check(&mut self) -> RunResult {
        self.collect()?;
        let report = self.cluster.check();
        self.checks += report.checked.iter().map(|(_, things)| things).sum::<u64>();
        if let Some(what) = report.violations.first() {
            return self.violated(what);
        }
        Ok(())
    }

    fn check_history(&self) -> RunResult {
        self.clients.judge().map_or(Ok(()), |(at, what)| self.violated_at(at, &what))
    }

    /// KV-5 is promised without skew; and what a clear, a power loss or a damaged disk took from all who had it is gone, not
    /// unread.
    fn ends_history(&self, disturbance: &NemesisOp) -> bool {
        match disturbance {
            NemesisOp::Fault(Fault::Skew { .. }) | NemesisOp::Damage { .. } | NemesisOp::Clear => true,
            NemesisOp::Kill { power_loss: true, .. }
            | NemesisOp::Fault(Fault::ScheduledKill { power_loss: true, .. })
            | NemesisOp::Trap(Trap { effect: TrapEffect::Kill { power_loss: true, .. }, .. })
            | NemesisOp::Leave { force: true, .. } => self.plan.sync != SyncPolicy::Always,
            _ => false,
        }
    }

    fn violated(&self, what: &str) -> RunResult {
        self.violated_at(self.cluster.now(), what)
    }

    fn violated_at(&self, at: Time, what: &str) -> RunResult {
        Err(Violation { what: what.to_owned(), at, steps: self.moments.len() })
    }

    fn outcome(self, violation: Option<Violation>) -> SeedOutcome {
        let messages_about = violation.as_ref().and_then(|violation| {
            let key = key_of(violation, self.clients.keys())?;
            let messages = self.cluster.messages_about(key.as_bytes());
            Some((key, messages))
        });
        let network = self.cluster.network();
        let (dropped, duplicated, corrupted) = (network.drop.hits, network.duplicate.hits, network.corrupt.hits);
        let struck = [("message lost", dropped), ("message repeated", duplicated), ("message damaged", corrupted)];
        SeedOutcome {
            messages_about,
            step_times: self.moments,
            healing: self.healing,
            messages: self.cluster.messages_sent(),
            answers: self.clients.answers,
            faults: self.faults.into_iter().chain(struck).collect(),
            mended: self.mended,
            probes: self.cluster.probes().into_iter().chain(self.met.into_iter().map(|probe| (probe, 1))).collect(),
            checks: self.checks,
            took: self.cluster.now(),
            is_stranded: self.is_stranded,
            hash: self.cluster.event_hash(),
            violation,
        }
    }
}

fn turn_on(cluster: &mut Cluster, fault: &Fault) -> Result<(), Error> {
    let report = match fault {
        Fault::Partition { sides, is_one_way } => cluster.partition(sides, *is_one_way),
        Fault::Drop { percent } => Ok(cluster.drop_messages(*percent)),
        Fault::Duplicate { percent } => Ok(cluster.duplicate_messages(*percent)),
        Fault::Latency(latency) => Ok(cluster.set_latency(latency.clone())),
        Fault::Slow { node, factor } => cluster.slow(node, *factor),
        Fault::Skew { node, us } => cluster.skew(node, *us),
        Fault::Pause { node } => cluster.pause(node),
        Fault::ScheduledKill { node, at, power_loss } => cluster.kill_at(node, *at, *power_loss),
        Fault::Disk { node, fault } => cluster.set_disk(node, *fault),
    };
    report.map(drop)
}
