//! Lets a *call*, a single command from the shell, wait for its turn on a data directory.

use std::path::Path;
use std::time::SystemTime;

use kvsim_core::storage::StorageError;
use kvsim_core::storage::directory::{LOCK, LockHolder, LockedDir};
use kvsim_core::types::clock::time::MonotonicClock;
use kvsim_core::types::{Duration, Time};

/// Waits for the lock on a data directory, for as long as it keeps changing hands.
#[expect(clippy::disallowed_methods, reason = "only asking again can find out when a lock is free")]
pub(super) fn await_lock(path: &Path) -> Result<LockedDir, StorageError> {
    let clock = MonotonicClock::start();
    let mut wait = Wait::default();
    let mut pause = Duration::MILLISECOND;
    loop {
        let result = LockedDir::lock_as(path, Some(LockHolder::Call));
        let is_in_use = matches!(result, Err(StorageError::InUse { .. }));
        if !is_in_use || wait.is_over(Turn::read(path), clock.now()) {
            return result;
        }
        // Many waiters that ask all the time would slow the holder down.
        pause = pause.times(2).min(MAX_POLL);
        std::thread::sleep(pause.into());
    }
}

/// One holder's time with the directory, as LOCK shows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Turn {
    holder: Option<LockHolder>,
    /// When the holder wrote LOCK. Windows lets nobody else read the file, but shows this time.
    began: Option<SystemTime>,
}

impl Turn {
    fn read(path: &Path) -> Turn {
        let began = path.join(LOCK).metadata().and_then(|file| file.modified()).ok();
        Turn { holder: LockHolder::of(path), began }
    }

    fn timeout(self) -> Duration {
        if self.holder == Some(LockHolder::Call) { CALL_TIMEOUT } else { TIMEOUT }
    }
}

/// The turn that a call waits for, and the time at which it first saw that turn.
#[derive(Default)]
struct Wait(Option<(Turn, Time)>);

impl Wait {
    /// Returns true if the `current` turn has outlasted its timeout.
    ///
    /// LOCK can change while it is read. Any such reading differs from the one before, and so
    /// starts a new wait: the time spent on one holder never counts against the limit of another.
    fn is_over(&mut self, current: Turn, now: Time) -> bool {
        match self.0 {
            Some((turn, since)) if turn == current => now.since(since) >= turn.timeout(),
            _ => {
                self.0 = Some((current, now));
                false
            }
        }
    }
}

/// How long a call waits for one holder that may never let go.
const TIMEOUT: Duration = Duration::from_secs(5);
/// How long it waits for another call, which may load a large file, or may have been suspended.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);
const MAX_POLL: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the second at which a call gives up, if LOCK shows each turn from its second on.
    fn gives_up_at(turns: &[(u64, Turn)]) -> u64 {
        let mut wait = Wait::default();
        let is_over = |second: &u64| {
            let (_, turn) = turns.iter().rfind(|(from, _)| from <= second).unwrap();
            wait.is_over(*turn, Time::after_start(Duration::from_secs(*second)))
        };
        (0..).find(is_over).unwrap()
    }

    fn turn(holder: Option<LockHolder>, second: u64) -> Turn {
        Turn {
            holder,
            began: Some(SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(second)),
        }
    }

    #[test]
    fn each_holder_gets_its_own_time() {
        let call = |second| (second, turn(Some(LockHolder::Call), second));
        let prompt = |second| (second, turn(Some(LockHolder::Prompt), second));
        assert_eq!(gives_up_at(&[call(0)]), 60);
        assert_eq!(gives_up_at(&[prompt(0)]), 5);
        assert_eq!(gives_up_at(&[call(0), call(50)]), 110);
        assert_eq!(gives_up_at(&[call(0), prompt(50)]), 55);
        assert_eq!(gives_up_at(&[prompt(0), call(4)]), 64);
    }

    /// The time is still that of the old holder, but the lines are not.
    #[test]
    fn reading_during_a_hand_over_starts_a_new_wait() {
        let first = (0, turn(Some(LockHolder::Call), 0));
        assert_eq!(gives_up_at(&[first, (6, turn(None, 0))]), 11);
        assert_eq!(gives_up_at(&[first, (6, turn(None, 0)), (7, turn(first.1.holder, 6))]), 67);
    }
}
