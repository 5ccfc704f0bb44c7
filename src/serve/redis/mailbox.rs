//! Questions from other threads to the event loop, which has the engine answer them: it is the only entrance to the cluster.

use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};

use tokio::sync::oneshot::{self, Sender};

use super::engine::HttpCall;
use super::event_loop::{LoopHandle, RespLoop};
use super::server::ServerInfo;
use crate::error::Error;

/// What is in the mailbox.
pub(super) enum LoopMessage {
    /// For the engine.
    Question(HttpCall),
    /// What the server is and has counted.
    Server(Sender<ServerInfo>),
}

/// Where any thread puts its questions.
#[derive(Clone)]
pub(super) struct LoopSender {
    letters: SyncSender<LoopMessage>,
    bell: LoopHandle,
}

impl LoopSender {
    /// A slot, and where it leads.
    pub(super) fn new(bell: LoopHandle) -> (LoopSender, Receiver<LoopMessage>) {
        let (letters, mailbox) = sync_channel(MAX_LETTERS);
        (LoopSender { letters, bell }, mailbox)
    }

    /// Asks the engine. E203: nothing was done. None: the loop has ended meanwhile.
    pub(super) async fn ask<T>(&self, question: impl FnOnce(Sender<T>) -> HttpCall) -> Result<Option<T>, Error> {
        self.put(|reply| LoopMessage::Question(question(reply))).await
    }

    /// What the server is and has counted, as of [`LoopSender::ask`].
    pub(super) async fn server(&self) -> Result<Option<ServerInfo>, Error> {
        self.put(LoopMessage::Server).await
    }

    async fn put<T>(&self, letter: impl FnOnce(Sender<T>) -> LoopMessage) -> Result<Option<T>, Error> {
        let (reply, answer) = oneshot::channel();
        self.letters.try_send(letter(reply)).map_err(|refused| match refused {
            TrySendError::Full(_) => Error::Busy { in_flight: MAX_LETTERS },
            TrySendError::Disconnected(_) => ENDED,
        })?;
        self.bell.ring();
        Ok(answer.await.ok())
    }
}

impl RespLoop {
    /// Takes what is in the mailbox. Who puts something there later rings again.
    pub(super) fn take_letters(&mut self) {
        for _ in 0..MAX_LETTERS {
            match self.mailbox.try_recv() {
                Ok(LoopMessage::Question(question)) => self.engine.ask(question),
                Ok(LoopMessage::Server(reply)) => {
                    self.server.engine = self.engine.facts();
                    // Who has gone away needs no answer.
                    let _ = reply.send(self.server.clone());
                }
                Err(_) => return,
            }
        }
    }
}

/// Nothing was done.
pub(super) const ENDED: Error = Error::NotServing { why: "the server ends" };
/// Letters that nobody has taken yet: more than HTTP has connections.
const MAX_LETTERS: usize = 1_024;
