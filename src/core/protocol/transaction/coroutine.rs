//! The interface between a procedure and its driver.
//!
//! A procedure is an `async` function, so that it reads as the list of its steps. It needs no
//! runtime: each `await` leaves a [`Demand`] in a mailbox and returns to the driver, which polls
//! again when it has the results.

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{self, Poll, Waker};

use super::{Conclusion, TransactionError};
use crate::protocol::operation::{Outcome, Unavailable};
use crate::types::sync::{Arc, Mutex, MutexGuard, PoisonError};
use crate::types::{
    Duration, Entry, IntentChange, Key, KeyChange, Time, TransactionId, Value, Version, named_enum,
};

/// A deterministic coroutine that returns a `T`.
pub(crate) struct Procedure<T> {
    future: Pin<Box<dyn Future<Output = T> + Send>>,
    context: Context,
}

/// The next action for the driver of a [`Procedure`].
#[derive(Debug)]
pub(crate) enum Demand<T> {
    /// Run these steps at a majority, all at once, and resume with their results in the same order.
    Run(Phase, Vec<(Key, KeyStep)>),
    /// Resume after this time, without results.
    Pause(Duration),
    /// Run [`Procedure::unblock`], and resume with its [results](Blocker::results). One run may
    /// serve several procedures, and continue after they have ended.
    Unblock(Blocker),
    /// Resume at once, without results, and run this clean-up in the background. It may be dropped:
    /// a sweep does the same.
    Defer(Procedure<Conclusion>),
    /// The procedure has ended. Do not resume it.
    Done(T),
}

/// A transaction whose intents block a request.
#[derive(Clone, Debug)]
pub(crate) struct Blocker {
    pub transaction: TransactionId,
    /// The keys on which the request found them.
    pub keys: Vec<Key>,
    /// How long to wait for a pending transaction on a fast network. Zero aborts it immediately on
    /// any network.
    pub max_wait: Duration,
}

impl Blocker {
    /// Converts the conclusion of a [`Demand::Unblock`] into its results: the failed step, or
    /// nothing on success.
    pub(crate) fn results(conclusion: &Conclusion) -> Vec<StepResult> {
        if let Err(TransactionError::Failed(failure)) = conclusion {
            vec![Err(failure.clone())]
        } else {
            Vec::new()
        }
    }
}

/// An operation on one key.
#[derive(Clone, Debug)]
pub(crate) enum KeyStep {
    /// A get that returns the entry with its intent.
    Get,
    /// A plain put or delete.
    Put { value: Option<Value>, expires: Option<Time> },
    /// An update. It writes nothing if the entry has an intent.
    Change { change: KeyChange, expires: Option<Time> },
    /// An update of the intent.
    Intent(IntentChange),
}

impl KeyStep {
    /// Returns the number of round trips that the step takes without retries or read repair.
    pub(crate) fn round_trips(&self) -> u8 {
        match self {
            KeyStep::Get | KeyStep::Put { .. } => 1,
            KeyStep::Change { .. } | KeyStep::Intent(_) => 2,
        }
    }
}

named_enum! {
    /// The transaction phase that a batch of steps belongs to, for traces.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub enum Phase {
        Read = "read the keys",
        CreateRecord = "create the record",
        PlaceIntents = "place intents",
        Validate = "validate",
        Commit = "commit",
        ApplyIntents = "apply intents",
        RemoveIntents = "remove intents",
        DeleteRecord = "delete the record",
        ReadRecord = "read another's record",
        Abort = "abort the other",
    }
}

/// The result of a [`KeyStep`].
pub(crate) type StepResult = Result<StepSuccess, Box<StepFailure>>;

/// The state of a key after a step.
#[derive(Clone, Debug)]
pub(crate) struct StepSuccess {
    /// The key's entry. For a missing key it is a tombstone at the floor.
    pub entry: Entry,
    /// `true` for a put, and for a change that has taken effect.
    pub has_written: bool,
}

/// A step that has not reached its majority.
#[derive(Clone, Debug)]
pub struct StepFailure {
    pub key: Key,
    pub outcome: Result<Outcome, Unavailable>,
}

impl StepFailure {
    /// Returns the failure of a step for which no time was left.
    pub(crate) fn too_late(key: Key) -> Box<StepFailure> {
        Box::new(StepFailure { key, outcome: Ok(Outcome::Contended { may_have_written: false }) })
    }

    /// Returns `true` if a step that writes may still take effect.
    pub(crate) fn may_have_written(&self) -> bool {
        matches!(
            self.outcome,
            Ok(Outcome::Indeterminate(_) | Outcome::Contended { may_have_written: true })
        )
    }

    /// Returns `true` if concurrent writes or the deadline kept the step from finishing.
    pub(crate) fn is_contended(&self) -> bool {
        matches!(self.outcome, Ok(Outcome::Contended { .. }))
    }
}

/// The driver's clocks when it resumes a procedure.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clocks {
    /// The wall-clock time, used for expiry.
    pub now: Time,
    /// A fresh, unique version.
    pub version: Version,
}

impl<T> Procedure<T> {
    pub(super) fn new<F: Future<Output = T> + Send + 'static>(
        start: impl FnOnce(Context) -> F,
    ) -> Procedure<T> {
        let clocks = Clocks { now: Time(0), version: Version::ZERO };
        let context =
            Context(Arc::new(Mutex::new(Mailbox { clocks, demand: None, results: Vec::new() })));
        Procedure { future: Box::pin(start(context.clone())), context }
    }

    /// Runs the procedure up to its next demand. `results` answer the last one.
    pub(crate) fn resume(&mut self, clocks: Clocks, results: Vec<StepResult>) -> Demand<T> {
        *self.context.mailbox() = Mailbox { clocks, demand: None, results };

        // Only the driver resumes a procedure, so no waker is needed.
        let mut task_context = task::Context::from_waker(Waker::noop());
        if let Poll::Ready(output) = self.future.as_mut().poll(&mut task_context) {
            return Demand::Done(output);
        }

        // The mailbox does not know `T`, so convert its `Demand<()>`.
        match self.context.mailbox().demand.take() {
            Some(Demand::Run(phase, steps)) => Demand::Run(phase, steps),
            Some(Demand::Pause(time)) => Demand::Pause(time),
            Some(Demand::Unblock(blocker)) => Demand::Unblock(blocker),
            Some(Demand::Defer(clean_up)) => Demand::Defer(clean_up),
            _ => unreachable!("a procedure waits only for its driver"),
        }
    }
}

impl<T> fmt::Debug for Procedure<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Procedure").finish_non_exhaustive()
    }
}

/// A procedure's handle to its driver.
#[derive(Clone)]
pub(super) struct Context(Arc<Mutex<Mailbox>>);

struct Mailbox {
    clocks: Clocks,
    demand: Option<Demand<()>>,
    results: Vec<StepResult>,
}

impl Context {
    pub fn clocks(&self) -> Clocks {
        self.mailbox().clocks
    }

    pub async fn run(&self, phase: Phase, steps: Vec<(Key, KeyStep)>) -> Vec<StepResult> {
        self.wait_for(Demand::Run(phase, steps)).await;
        std::mem::take(&mut self.mailbox().results)
    }

    pub async fn run_one(&self, phase: Phase, key: &Key, step: KeyStep) -> StepResult {
        self.run(phase, vec![(key.clone(), step)]).await.swap_remove(0)
    }

    pub async fn pause(&self, time: Duration) {
        self.wait_for(Demand::Pause(time)).await;
    }

    pub async fn unblock(&self, blocker: Blocker) -> Result<(), Box<StepFailure>> {
        self.wait_for(Demand::Unblock(blocker)).await;
        let result = self.mailbox().results.pop();
        match result {
            Some(Err(failure)) => Err(failure),
            Some(Ok(_)) | None => Ok(()),
        }
    }

    pub async fn defer(&self, clean_up: Procedure<Conclusion>) {
        self.wait_for(Demand::Defer(clean_up)).await;
    }

    async fn wait_for(&self, demand: Demand<()>) {
        self.mailbox().demand = Some(demand);
        // The driver takes the demand before it polls again.
        poll_fn(|_| if self.mailbox().demand.is_some() { Poll::Pending } else { Poll::Ready(()) })
            .await;
    }

    fn mailbox(&self) -> MutexGuard<'_, Mailbox> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
