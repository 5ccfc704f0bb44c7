//! The run of one seed: its plan is played on a cluster, then the faults end, and the cluster has
//! to recover.

mod damage;
mod dumps;
mod healing;
mod intact_versions;
mod mechanisms;
mod operators;
mod progress;

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Arc;

use kvsim_core::storage::disk::{Disk, MemoryDisk};
use kvsim_core::types::{Duration, ErrorCode, Invariant, Time, Violation};
use kvsim_sim::api::recording::RecordedEvent;
use kvsim_sim::api::{Error, TracedMessage};
use kvsim_sim::cluster::{AdminJob, Backing, Cluster};

use self::dumps::STEPS_PER_DUMP;
use super::clients::PlanClients;
use super::plan::{NemesisOp, PlanStep, SeedPlan};
use crate::watcher::Watch;
use crate::watcher::probes::{Probe, forced_removal_probe};

/// The result of a run.
#[derive(Clone, Debug, Default)]
pub struct SeedOutcome {
    /// The number of answers to clients by error code, and under `ok` the successes.
    pub answers: BTreeMap<&'static str, u64>,
    /// The number of injected faults by name, including messages lost, duplicated and damaged.
    pub faults: BTreeMap<&'static str, u64>,
    /// The number of steps that ended or repaired faults, by name.
    pub mended: BTreeMap<&'static str, u64>,
    /// The number of hits of each probe.
    pub probes: BTreeMap<Probe, u64>,
    /// The number of messages between nodes.
    pub messages: u64,
    /// The number of things on which invariants were checked.
    pub checks: u64,
    /// The sum of the latencies of the operations that succeeded.
    pub latency: Duration,
    /// The number of terms in which a leader was elected.
    pub terms: u64,
    /// The virtual time at the end.
    pub took: Time,
    /// True if no log of a running member knew the ring, so that no forced command could go on from
    /// it.
    pub is_stranded: bool,
    /// True if the history of some key is unchecked, because the search for its order gave up.
    pub is_undecided: bool,
    /// The hash of all events.
    pub hash: u64,
    /// The time of each step of the plan that was taken.
    pub step_times: Vec<Time>,
    /// The steps of the healing, each with its time.
    pub healing: Vec<(Time, String)>,
    /// The number of steps of the plan that may have led to the violation.
    pub steps: usize,
    /// The violation that ended the run. If it has no time, it was found at the end.
    pub violation: Option<Violation>,
    /// The key that was used last before the violation, and its messages until then that are still
    /// in the [trace](play_with_trace).
    pub messages_about: Option<(String, Vec<TracedMessage>)>,
}

/// Plays a plan to its end, or to the first violation. A panic counts as a violation.
pub fn play(plan: &SeedPlan) -> SeedOutcome {
    play_prepared(plan, |cluster| cluster.records().keep_only_counts())
}

/// Plays a plan like [`play`], but keeps a trace for [`SeedOutcome::messages_about`]. That is
/// slower.
pub fn play_with_trace(plan: &SeedPlan) -> SeedOutcome {
    play_prepared(plan, |_| {})
}

fn play_prepared(plan: &SeedPlan, prepare: fn(&mut Cluster)) -> SeedOutcome {
    // `SeedRun::play` catches the panics of the steps. This catches those before and after them.
    let played = panic::catch_unwind(|| {
        let mut run = SeedRun::new(plan)?;
        prepare(&mut run.cluster);
        run.outcome.violation = run.play();
        Ok::<_, Error>(run.into_outcome())
    });

    let (violation, steps) = match played {
        Ok(Ok(outcome)) => return outcome,
        Ok(Err(error)) => {
            (Violation::new(Invariant::Move4, "the start", an_error(error), "a cluster"), 0)
        }
        Err(panic) => (violation_of(&*panic), plan.steps.len()),
    };
    SeedOutcome { violation: Some(violation), steps, ..SeedOutcome::default() }
}

/// Plays a plan with a recorder, and returns its cluster; `None` if that does not start.
pub fn record(plan: &SeedPlan) -> Option<Cluster> {
    let mut run = SeedRun::new(plan).ok()?;
    run.cluster.records().start_recording();
    let (text, ok) = match run.play() {
        Some(violation) => (violation.to_string(), false),
        None if run.outcome.is_undecided => {
            ("undecided: the history of a key is unchecked".to_owned(), false)
        }
        None => ("every invariant holds".to_owned(), true),
    };
    run.cluster.records().narrate(|| RecordedEvent::Answer { text, ok, plots: Vec::new() });
    Some(run.cluster)
}

fn violation_of(panic: &dyn Any) -> Violation {
    // A formatted message is a `String`, and a literal one is a `&str`.
    let text = panic
        .downcast_ref::<String>()
        .map(String::as_str)
        .or(panic.downcast_ref::<&str>().copied());
    Violation::described(Invariant::Panic, text.unwrap_or("(no message)"))
}

struct SeedRun<'a> {
    plan: &'a SeedPlan,
    cluster: Cluster,
    /// The files of all nodes.
    disk: Arc<dyn Disk>,
    clients: PlanClients,
    /// The admin commands that were given together and have no result yet.
    jobs: Vec<(NemesisOp, AdminJob)>,
    /// The outcome so far.
    outcome: SeedOutcome,
}

/// A violation ends a run early.
type RunResult<T = ()> = Result<T, Violation>;

/// Ends the run if there is a violation.
fn ensure_none(violation: Option<Violation>) -> RunResult {
    match violation {
        Some(violation) => Err(violation),
        None => Ok(()),
    }
}

/// Describes an error as what a check has found.
fn an_error(error: impl Display) -> String {
    format!("an error ({error})")
}

impl<'a> SeedRun<'a> {
    fn new(plan: &'a SeedPlan) -> Result<SeedRun<'a>, Error> {
        let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new());
        let backing = Backing::Disk(Arc::clone(&disk));
        let (mut cluster, _) = Cluster::open_with(
            plan.config.clone(),
            plan.test_options.clone(),
            backing,
            Arc::default(),
        )?;
        cluster.watch(true);
        Ok(SeedRun {
            plan,
            cluster,
            disk,
            clients: PlanClients::default(),
            jobs: Vec::new(),
            outcome: SeedOutcome::default(),
        })
    }

    /// Plays the steps and the healing. Returns the first violation.
    fn play(&mut self) -> Option<Violation> {
        let played = panic::catch_unwind(AssertUnwindSafe(|| {
            self.take_steps()?;
            self.heal()
        }));
        match played {
            Ok(result) => result.err(),
            Err(panic) => Some(violation_of(&*panic)),
        }
    }

    fn take_steps(&mut self) -> RunResult {
        for step in &self.plan.steps {
            self.outcome.step_times.push(self.cluster.now());
            if !matches!(step, PlanStep::Advance(_)) {
                self.cluster
                    .records()
                    .narrate(|| RecordedEvent::Command { text: step.to_string() });
            }
            match step {
                PlanStep::Request(request) => self.clients.start(&mut self.cluster, request),
                PlanStep::Advance(time) => {
                    self.cluster.advance(*time);
                    if self.outcome.step_times.len().is_multiple_of(STEPS_PER_DUMP) {
                        self.dump();
                    }
                    self.collect()?;
                }
                PlanStep::Nemesis(op) => self.inject(op),
                PlanStep::Check => self.check()?,
            }
        }
        self.check()
    }

    /// Applies a step of the plan, and counts it.
    fn inject(&mut self, op: &NemesisOp) {
        let has_begun = match self.apply(op) {
            Ok(()) => true,
            // It was refused, because another change runs.
            Err(Error::ChangeInProgress { .. }) => false,
            // A command that was not waited for goes on by itself.
            Err(error) => error.code() == ErrorCode::ChangeInProgress,
        };
        let mends = matches!(
            op,
            NemesisOp::Restart(_)
                | NemesisOp::Resume(_)
                | NemesisOp::Heal(_)
                | NemesisOp::Repair
                | NemesisOp::ForceRepair
                | NemesisOp::BackUp(_)
        );
        let counts = if mends { &mut self.outcome.mended } else { &mut self.outcome.faults };
        *counts.entry(op.name()).or_default() += u64::from(has_begun);
    }

    /// Begins a fault or an admin command, and does not wait for its end.
    fn apply(&mut self, op: &NemesisOp) -> Result<(), Error> {
        if let NemesisOp::Together(ops) = op {
            return self.start_jobs(ops);
        }
        if let NemesisOp::ForceRepair = op {
            return self.start_jobs(std::slice::from_ref(op));
        }
        if let NemesisOp::Leave { nodes, force: true } = op {
            // The operator may have to ask more than once, so this is a job too.
            self.await_detection(nodes);
            self.start_jobs(std::slice::from_ref(op))?;
            if let Some(probe) = forced_removal_probe(&self.cluster.world_view()) {
                *self.outcome.probes.entry(probe).or_default() += 1;
            }
            return Ok(());
        }

        // A command that waited for its end would keep the next requests and faults from
        // overlapping with it.
        self.cluster.without_waiting(|cluster| op.apply(cluster))
    }

    /// Takes the answers that have arrived, and ends the run at the first violation seen.
    fn collect(&mut self) -> RunResult {
        // Both run in any case, because they also take the answers.
        let wrong_result = self.poll_jobs();
        let wrong_answer = self.clients.collect(&mut self.cluster);

        // The cluster's own violation comes first: it has the time at which it happened.
        ensure_none(self.cluster.first_violation().cloned().or(wrong_result).or(wrong_answer))
    }

    fn check(&mut self) -> RunResult {
        self.collect()?;
        let report = self.cluster.check();
        self.outcome.checks += report.checked.iter().map(|(_, things)| things).sum::<u64>();
        ensure_none(report.violations.into_iter().next())
    }

    fn into_outcome(self) -> SeedOutcome {
        let SeedRun { cluster, clients, mut outcome, .. } = self;
        let messages_about = match &outcome.violation {
            Some(violation) => {
                clients.last_used_key(&cluster, violation.at.unwrap_or(cluster.now()))
            }
            None => None,
        };

        let hits = cluster.world_view().network.message_faults();
        outcome
            .faults
            .extend(["message lost", "message repeated", "message damaged"].into_iter().zip(hits));
        outcome.probes.extend(cluster.probes());
        let commits = clients.transactions.judged_commits;
        if commits > 0 {
            outcome.probes.insert(Probe::JudgedCommit, commits);
        }

        SeedOutcome {
            answers: clients.answers,
            messages: cluster.world_view().network.counts().sent,
            latency: clients.latency,
            terms: cluster.world_view().terms_led(),
            took: cluster.now(),
            hash: cluster.inspect().event_hash(),
            steps: outcome.step_times.len(),
            messages_about,
            ..outcome
        }
    }
}
