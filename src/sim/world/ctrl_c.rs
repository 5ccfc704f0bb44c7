//! The flag that Ctrl-C sets, as a simulated cluster sees it.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The flag, and a count of the checks, by which a test can press Ctrl-C at each chance in turn.
#[derive(Debug)]
pub(crate) struct CtrlCFlag {
    pub flag: Arc<AtomicBool>,
    checks: Cell<u64>,
    /// The number of checks after which the flag sets itself.
    pub set_after: Option<u64>,
}

impl CtrlCFlag {
    pub fn new(flag: Arc<AtomicBool>) -> CtrlCFlag {
        CtrlCFlag { flag, checks: Cell::new(0), set_after: None }
    }

    pub fn checks(&self) -> u64 {
        self.checks.get()
    }

    pub fn is_pressed(&self) -> bool {
        let is_pressed = self.flag.load(Ordering::Relaxed);
        self.checks.set(self.checks.get() + 1);
        if self.set_after == Some(self.checks.get()) {
            self.flag.store(true, Ordering::Relaxed);
        }
        is_pressed
    }
}
