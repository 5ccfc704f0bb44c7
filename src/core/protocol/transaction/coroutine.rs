//! The interface between a procedure and its driver.
//!
//! A *procedure* runs a [transaction](super), or cleans up after one. It does no I/O, and instead
//! returns each [`Demand`] to its *driver*: a node's coordinator, or the embedded store.
//!
//! ```text
//! results = []
//! loop:
//!     demand = procedure.resume(clocks, results)
//!     if demand is Done(output): return output
//!     results = carry out the demand
//! ```
//!
//! A procedure is an `async` function, so that it reads as the list of its steps. It needs no
//! runtime: each `await` on its [`Context`] leaves a demand in a mailbox and suspends. `resume`
//! puts the results into the same mailbox, and polls the function again.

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
    /// Run these steps concurrently, each at a majority of its key's replicas, and resume with
    /// their results in the same order.
    Run(Phase, Vec<(Key, KeyStep)>),
    /// Resume after this time, without results.
    Pause(Duration),
    /// Another transaction's intents are in the way. Run [`Procedure::unblock`], which resolves
    /// them, and resume with its [results](Blocker::results). The driver may share that procedure
    /// among several blocked ones, and keep it running after they have ended.
    Unblock(Blocker),
    /// Resume at once, without results, and run this clean-up in the background. The driver may
    /// also drop the clean-up, because a later [sweep](Procedure::sweep) for abandoned transactions
    /// does the same work.
    Defer(Procedure<Conclusion>),
    /// The procedure has ended. Do not resume it.
    Done(T),
}

/// A transaction whose *intents*, the tentative writes beside its keys' values, block a request.
#[derive(Clone, Debug)]
pub(crate) struct Blocker {
    pub transaction: TransactionId,
    /// The keys on which the request found the intents.
    pub keys: Vec<Key>,
    /// How long the transaction may stay pending before the request aborts it. A slow network
    /// extends this time, except that zero always aborts at once.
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
    /// An atomic read-modify-write of the value. It writes nothing if the entry has an intent.
    Change { change: KeyChange, expires: Option<Time> },
    /// An atomic read-modify-write of the key's intent.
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
    /// The key's entry. A missing key gets a tombstone whose version is the *floor*: the version up
    /// to which the replicas count a missing key as deleted.
    pub entry: Entry,
    /// `true` for a put, and for a change that has taken effect.
    pub has_written: bool,
}

/// A step that has failed, or whose effect is unknown.
#[derive(Clone, Debug)]
pub struct StepFailure {
    pub key: Key,
    /// `Err` if the step could not start. Otherwise the [`Outcome`] with which it ended, which is
    /// no success despite the `Ok`.
    pub outcome: Result<Outcome, Unavailable>,
}

impl StepFailure {
    /// Returns the failure of a step for which no time was left.
    pub(crate) fn too_late(key: Key) -> Box<StepFailure> {
        Box::new(StepFailure { key, outcome: Ok(Outcome::Contended { may_have_written: false }) })
    }

    /// Returns the failure for the transaction record under `key`, which cannot be decoded.
    pub(super) fn corrupt_record(key: Key) -> Box<StepFailure> {
        Box::new(StepFailure { key, outcome: Err(Unavailable::CorruptRecord) })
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
    /// Wraps the future that `start` returns. It does not run before the first `resume`.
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

        // The mailbox does not know `T`, so rebuild its `Demand<()>` as a `Demand<T>`.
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

/// A procedure's handle to its driver. Each `async` method makes one [`Demand`].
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
        // Suspend until the next `resume`, which begins with an empty `demand`.
        poll_fn(|_| if self.mailbox().demand.is_some() { Poll::Pending } else { Poll::Ready(()) })
            .await;
    }

    fn mailbox(&self) -> MutexGuard<'_, Mailbox> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
