//! A thread that does something from time to time, for as long as its owner lives.

use std::io;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// A thread beside the session's. Dropping it ends the thread, and waits for that.
pub struct SideThread(Option<(Sender<()>, JoinHandle<()>)>);

impl SideThread {
    pub fn start(work: impl FnOnce(ThreadOwner) + Send + 'static) -> io::Result<SideThread> {
        let (sender, receiver) = channel();
        let thread = thread::Builder::new().spawn(|| work(ThreadOwner(receiver)))?;
        Ok(SideThread(Some((sender, thread))))
    }
}

impl Drop for SideThread {
    fn drop(&mut self) {
        if let Some((sender, thread)) = self.0.take() {
            drop(sender);
            // The thread must have finished with the terminal or the files before its owner goes on.
            let _ = thread.join();
        }
    }
}

/// The owner of a [`SideThread`], as the thread sees it.
pub struct ThreadOwner(Receiver<()>);

impl ThreadOwner {
    /// Waits until the owner drops the thread, or for `time`. Returns true if it has not dropped it.
    pub fn outlasts(&self, time: Duration) -> bool {
        self.0.recv_timeout(time) == Err(RecvTimeoutError::Timeout)
    }
}
