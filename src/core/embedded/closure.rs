//! Runs the user's transaction or update closure, and remembers its first failed *step*: a read or
//! a write that the closure makes.
//!
//! A closure may run several times, and only its last run counts. A direct call on the store would
//! escape that run: a read would not be validated, and a write would take effect on every retry. So
//! the store refuses such calls, and counts the refusal as a failed step. A run with a failed step
//! writes nothing, whatever the closure returns.
//!
//! Caveat: the check uses a thread-local, so it does not catch calls from threads that the closure
//! spawns.

use std::cell::RefCell;
use std::mem::ManuallyDrop;
use std::ptr;

use super::error::{Error, LibraryError};
use super::inner::StoreInner;
use crate::types::sync::{Arc, OnceLock, thread_local};

/// One run of a closure. It is shared, because a [`Txn`](super::Txn) may be lent to a scoped
/// thread.
#[derive(Clone, Debug)]
pub struct ClosureRun {
    /// The method that was given the closure: `transaction` or `update`.
    method: &'static str,
    /// E141 for the first step that has failed.
    failure: Arc<OnceLock<LibraryError>>,
}

impl ClosureRun {
    pub fn new(method: &'static str) -> ClosureRun {
        ClosureRun { method, failure: Arc::default() }
    }

    /// Calls `closure`. While it runs, [`check_outside`] refuses this thread's calls on `store`.
    pub fn call<T>(&self, store: &StoreInner, closure: impl FnOnce() -> T) -> T {
        RUNS.with(|runs| runs.borrow_mut().push((ptr::from_ref(store), self.clone())));
        // A guard ends the run even if the closure panics.
        let _end = EndOfRun;
        closure()
    }

    /// Fails with E141 once a step has failed.
    pub fn check(&self) -> Result<(), Error> {
        match self.failure.get() {
            Some(failure) => Err(failure.clone().into()),
            None => Ok(()),
        }
    }

    /// Records that `step` has failed, unless an earlier one has.
    pub fn fail(&self, step: &str, cause: &Error) {
        self.failure.get_or_init(|| LibraryError::step_failed(self.method, step, cause));
    }
}

/// Fails if this thread is in a closure of `store`. The method `call` is then a failed step of that
/// closure's run.
#[inline]
pub fn check_outside(store: &StoreInner, call: &'static str) -> Result<(), Error> {
    if RUNS.with(|runs| runs.borrow().is_empty()) { Ok(()) } else { check_runs(store, call) }
}

#[cold]
fn check_runs(store: &StoreInner, call: &'static str) -> Result<(), Error> {
    let run = RUNS.with(|runs| {
        runs.borrow()
            .iter()
            .find(|(address, _)| ptr::eq(*address, store))
            .map(|(_, run)| run.clone())
    });
    let Some(run) = run else { return Ok(()) };

    // An earlier failed step takes precedence over this refusal.
    run.check()?;
    let refusal = LibraryError::in_closure(run.method, call).into();
    run.fail(&format!("KeyValueStore::{call}"), &refusal);
    Err(refusal)
}

/// Pops the innermost run from [`RUNS`] on drop.
struct EndOfRun;

impl Drop for EndOfRun {
    fn drop(&mut self) {
        RUNS.with(|runs| {
            let mut runs = runs.borrow_mut();
            runs.pop();
            // The list is never dropped, so an empty one must hold no memory.
            runs.shrink_to_fit();
        });
    }
}

/// Runs with the addresses of their stores, the innermost last.
type Runs = Vec<(*const StoreInner, ClosureRun)>;

thread_local! {
    /// The closures running on this thread. It has no destructor, so other thread-local destructors
    /// can still use a store.
    static RUNS: RefCell<ManuallyDrop<Runs>> =
        const { RefCell::new(ManuallyDrop::new(Vec::new())) };
}
