//! A background thread for periodic work, tied to its owner's lifetime.

use std::io;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// A background thread that is stopped and joined on drop. Nothing is sent on the channel: closing
/// it is the signal to stop.
pub struct SideThread(Option<(Sender<()>, JoinHandle<()>)>);

impl SideThread {
    pub fn start(work: impl FnOnce(StopSignal) + Send + 'static) -> io::Result<SideThread> {
        let (sender, receiver) = channel();
        let thread = thread::Builder::new().spawn(|| work(StopSignal(receiver)))?;
        Ok(SideThread(Some((sender, thread))))
    }
}

impl Drop for SideThread {
    fn drop(&mut self) {
        if let Some((sender, thread)) = self.0.take() {
            drop(sender);
            // The thread must have finished with the terminal or the files before its owner goes
            // on.
            let _ = thread.join();
        }
    }
}

/// Lets a [`SideThread`] detect that its owner dropped it.
pub struct StopSignal(Receiver<()>);

impl StopSignal {
    /// Waits for `time`, or until the owner drops the thread. Returns false if the thread
    /// should stop.
    pub fn sleep(&self, time: Duration) -> bool {
        self.0.recv_timeout(time) == Err(RecvTimeoutError::Timeout)
    }
}
