//! Lets a test wait for another thread without hanging if that thread never gets there.

use std::thread;
use std::time::{Duration, Instant};

/// Polls `is_so` until it is true. On timeout, fails the test and names `what` it waited for.
#[track_caller]
#[expect(clippy::disallowed_methods, reason = "other threads run in real time")]
pub fn wait_until(what: &str, mut is_so: impl FnMut() -> bool) {
    let started = Instant::now();
    while !is_so() {
        assert!(started.elapsed() < TIMEOUT, "not in time: {what}");
        thread::yield_now();
    }
}

/// Far more than any wait takes, even in a debug build on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(120);
