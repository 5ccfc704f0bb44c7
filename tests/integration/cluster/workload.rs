//! Closed-loop test clients that record a history. Every written value is unique, so the history
//! can be checked.

use std::collections::BTreeMap;

use kvsim::simulator::{Error, OpReport, OperationId, RequestOptions};
use kvsim::{Cluster, Level, Time};
use kvsim_core::types::rng::Rng;
use kvsim_core::types::{Duration, Key};
use kvsim_sim::api::KeyAction;
use kvsim_sim::history::{HistoryRecorder, Ownership, Ticket};

/// Clients at work on one cluster.
pub(crate) struct TestClients {
    rng: Rng,
    keys: u64,
    levels: Vec<Level>,
    clients: Vec<Option<Asked>>,
    next_value: u64,
    /// Of the keys that are read and written at quorum.
    history: HistoryRecorder,
    /// Whether clients may see this error, at this level.
    allowed: Allowed,
    /// Errors that no client should have seen.
    pub(crate) surprises: Vec<String>,
    /// Answers by their code, "ok" for those without.
    pub(crate) answers: BTreeMap<&'static str, u64>,
}

pub(crate) type Allowed = fn(&Error, Level) -> bool;

struct Asked {
    id: OperationId,
    level: Level,
    ticket: Option<Ticket>,
}

impl TestClients {
    /// `clients` clients on `keys` keys of each level.
    pub(crate) fn new(
        seed: u64,
        clients: usize,
        keys: u64,
        levels: &[Level],
        allowed: Allowed,
    ) -> TestClients {
        TestClients {
            rng: Rng::from_seed(seed),
            keys,
            levels: levels.to_vec(),
            clients: (0..clients).map(|_| None).collect(),
            next_value: 0,
            history: HistoryRecorder::new(usize::MAX, Ownership::Exclusive),
            allowed,
            surprises: Vec::new(),
            answers: BTreeMap::new(),
        }
    }

    /// Collects answers, and lets every idle client ask again.
    pub(crate) fn tend(&mut self, cluster: &mut Cluster) {
        self.collect(cluster);
        for client in 0..self.clients.len() {
            if self.clients[client].is_none() {
                self.clients[client] = self.ask(cluster);
            }
        }
    }

    /// Plays events until `done`, tending the clients after each. False if `most` events were not
    /// enough.
    pub(crate) fn run(
        &mut self,
        cluster: &mut Cluster,
        most: u64,
        mut done: impl FnMut(&mut Cluster) -> bool,
    ) -> bool {
        for _ in 0..most {
            self.tend(cluster);
            if done(cluster) {
                return true;
            }
            if !cluster.step() {
                // Nothing is in flight, as on a ring without nodes: time goes on all the same.
                cluster.advance(Duration::MILLISECOND);
            }
        }
        false
    }

    /// So many more answers.
    pub(crate) fn run_answers(&mut self, cluster: &mut Cluster, more: u64) {
        let goal = self.total() + more;
        for _ in 0..more * 1_000 {
            self.tend(cluster);
            if self.total() >= goal {
                return;
            }
            if !cluster.step() {
                cluster.advance(Duration::MILLISECOND);
            }
        }
        panic!("{more} answers take too long: {:?}", self.answers);
    }

    /// Waits for the last answers and asks nothing more.
    pub(crate) fn finish(&mut self, cluster: &mut Cluster) {
        while self.clients.iter().any(Option::is_some) {
            assert!(cluster.step(), "clients wait for nothing");
            self.collect(cluster);
        }
        cluster.advance(Duration::from_secs(3));
    }

    /// What the history of the quorum keys says, and the surprises.
    pub(crate) fn judge(&self) {
        assert_eq!(self.surprises, Vec::<String>::new());
        let verdict = self.history.history().judge();
        assert_eq!((verdict.violations, verdict.undecided), (vec![], vec![]));
    }

    pub(crate) fn total(&self) -> u64 {
        self.answers.values().sum()
    }

    fn collect(&mut self, cluster: &mut Cluster) {
        for client in 0..self.clients.len() {
            let Some(asked) = &self.clients[client] else { continue };
            if let Some(answer) = cluster.take_answer(asked.id) {
                let asked = self.clients[client].take().unwrap();
                self.note(asked, answer, cluster.now());
            }
        }
    }

    fn ask(&mut self, cluster: &mut Cluster) -> Option<Asked> {
        let level = self.levels[self.rng.below(self.levels.len() as u64) as usize];
        let key = format!("{}-{}", level.name(), self.rng.below(self.keys));
        let options = RequestOptions { level: Some(level), ..RequestOptions::default() };
        let written = if self.rng.below(2) == 0 {
            self.next_value += 1;
            Some(self.next_value)
        } else {
            None
        };
        let started = match written {
            Some(value) => cluster.start_put(key.as_bytes(), value.to_string(), &options),
            None => cluster.start_get(key.as_bytes(), &options),
        };
        match started {
            Ok(id) => {
                let action = match written {
                    Some(value) => KeyAction::Put(value.to_string().as_bytes().into()),
                    None => KeyAction::Get,
                };
                let ticket = if level == Level::Quorum {
                    self.history.begin(&Key::new(key).unwrap(), &action, None, cluster.now())
                } else {
                    None
                };
                Some(Asked { id, level, ticket })
            }
            Err(error) => {
                self.note_error(&error, level);
                None
            }
        }
    }

    fn note(&mut self, asked: Asked, answer: Result<OpReport, Error>, now: Time) {
        self.history.end(asked.ticket, answer.as_ref(), now);
        match answer {
            Ok(_) => *self.answers.entry("ok").or_default() += 1,
            Err(error) => self.note_error(&error, asked.level),
        }
    }

    fn note_error(&mut self, error: &Error, level: Level) {
        *self.answers.entry(error.code().name()).or_default() += 1;
        if !(self.allowed)(error, level) {
            self.surprises.push(format!("{} at level {}", error, level.name()));
        }
    }
}

/// No error at all.
pub(crate) fn none(_: &Error, _: Level) -> bool {
    false
}

/// A cluster on which `check` finds nothing.
#[track_caller]
pub(crate) fn assert_sound(cluster: &mut Cluster) {
    let hash = cluster.inspect().event_hash();
    let report = cluster.check();
    assert_eq!(report.violations, [], "notes: {:?}", report.notes);
    assert_eq!(cluster.inspect().event_hash(), hash, "looking changes nothing");
}
