//! A session's open transactions and indeterminate commits.
//!
//! A transaction is *open* from `begin` until `commit` or `abort`. Its *steps* are the commands
//! that run while it is the current one. Once a step has failed, the transaction is *spoiled*: it
//! can only be aborted, so that a script never commits a part of what it meant to.
//!
//! A commit is remembered by name in two cases:
//!
//! - It is *indeterminate*: its outcome is unknown, and `commit NAME` can send it again.
//! - It is *in flight*: `goto` has stopped virtual time before its reply.

use kvsim_core::types::{ErrorCode, Transaction, TransactionDraft};

/// A session's open transactions. They are client-side state: no node sees a transaction before its
/// commit.
///
/// A backend keeps them, so that going back in time rewinds them too.
#[derive(Debug, Default)]
pub struct OpenTransactions {
    /// Oldest first.
    open: Vec<OpenTransaction>,
    /// The name of the transaction that key commands apply to.
    current: Option<String>,
    /// The indeterminate commits by name, oldest first. They accept no more steps, because a retry
    /// must send the same transaction.
    indeterminate: Vec<(String, Transaction)>,
    /// The commits that `goto` left in flight.
    in_flight: Vec<InFlightCommit>,
    /// The counter for generated names.
    unnamed: u64,
    /// See [`OpenTransactions::changes`].
    changes: u64,
}

/// An open transaction.
#[derive(Debug)]
pub struct OpenTransaction {
    pub name: String,
    pub draft: TransactionDraft,
    /// The first step that has failed. After one, the transaction can only be aborted.
    pub failed_step: Option<FailedStep>,
    /// True if it only stands in for a failed `begin`: see [`Spoils::New`].
    is_placeholder: bool,
}

/// A commit whose reply has not arrived yet.
#[derive(Debug)]
struct InFlightCommit {
    name: String,
    /// True if it retries an indeterminate commit.
    is_repeat: bool,
}

/// The transactions that a failed line spoils.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Spoils {
    /// The line was a step of the current transaction.
    Current,
    /// The line was a `begin`. A placeholder transaction is opened and spoiled, because the
    /// following steps would otherwise run outside a transaction and take effect at once.
    New,
    /// The line was a `switch` outside a transaction. The following steps could be meant for any
    /// open one.
    All,
}

/// A failed transaction step.
#[derive(Clone, Debug)]
pub struct FailedStep {
    /// The step as a person would type it, escaped and shortened.
    pub text: String,
    /// The error code; `None` for Ctrl-C.
    pub code: Option<ErrorCode>,
}

impl OpenTransactions {
    /// Returns the name of the current transaction.
    pub fn current(&self) -> Option<&str> {
        self.current.as_deref()
    }

    /// Returns the names of the open transactions, oldest first.
    pub fn names(&self) -> Vec<String> {
        self.open.iter().map(|open| open.name.clone()).collect()
    }

    /// Returns the names of the indeterminate commits that can be repeated, the oldest first.
    pub fn indeterminate_names(&self) -> Vec<String> {
        self.indeterminate.iter().map(|(name, _)| name.clone()).collect()
    }

    /// Returns the step that has spoiled the current transaction, if one has.
    pub fn failed_step(&self) -> Option<&FailedStep> {
        let position = self.current_position()?;
        self.open[position].failed_step.as_ref()
    }

    /// Returns a number that grows whenever a transaction begins, changes, ends or becomes the
    /// current one.
    pub fn changes(&self) -> u64 {
        self.changes
    }

    /// Opens a transaction, and makes it the current one. Returns its name, or `None` if that is
    /// taken.
    pub fn begin(&mut self, name: Option<String>) -> Option<String> {
        let name = name.unwrap_or_else(|| self.new_name());
        if self.position(&name).is_some() {
            return None;
        }

        // `commit NAME` now means the new transaction, so forget an older commit of that name.
        self.take_indeterminate(&name);
        // A successful `begin` replaces the placeholders of failed ones.
        self.open.retain(|open| !open.is_placeholder);

        let draft = TransactionDraft::default();
        self.open.push(OpenTransaction {
            name: name.clone(),
            draft,
            failed_step: None,
            is_placeholder: false,
        });
        self.changes += 1;
        self.current = Some(name.clone());
        Some(name)
    }

    /// Sets or clears the current transaction. Returns `false` if `name` is not open.
    pub fn switch(&mut self, name: Option<&str>) -> bool {
        if let Some(name) = name
            && self.position(name).is_none()
        {
            return false;
        }
        self.current = name.map(str::to_owned);
        self.changes += 1;
        true
    }

    /// Returns the reads and writes of the current transaction.
    pub fn draft(&self) -> Option<&TransactionDraft> {
        let position = self.current_position()?;
        Some(&self.open[position].draft)
    }

    /// Mutable version of [`OpenTransactions::draft`].
    pub fn draft_mut(&mut self) -> Option<&mut TransactionDraft> {
        let position = self.current_position()?;
        self.changes += 1;
        Some(&mut self.open[position].draft)
    }

    /// Spoils transactions because `step` has failed. One that is spoiled already keeps its earlier
    /// failed step.
    pub fn spoil(&mut self, which: Spoils, step: &FailedStep) {
        // The following steps must go to a spoiled transaction, so make one the current one.
        match which {
            Spoils::Current => {}
            Spoils::New => {
                self.begin(None);
            }
            Spoils::All => self.current = self.open.last().map(|open| open.name.clone()),
        }

        for open in &mut self.open {
            let is_current = self.current.as_ref() == Some(&open.name);
            if is_current || which == Spoils::All {
                open.failed_step.get_or_insert_with(|| step.clone());
                if which == Spoils::New {
                    open.is_placeholder = true;
                }
            }
        }
        self.changes += 1;
    }

    /// Closes a transaction. If it was the current one, the newest of the others takes its place.
    pub fn end(&mut self, name: &str) -> Option<OpenTransaction> {
        let ended = self.open.remove(self.position(name)?);
        if self.current() == Some(name) {
            self.current = self.open.last().map(|open| open.name.clone());
        }
        self.changes += 1;
        Some(ended)
    }

    /// Keeps a commit that was indeterminate, so that it can be sent again.
    pub fn keep_indeterminate(&mut self, name: String, transaction: Transaction) {
        if self.indeterminate.len() == MAX_INDETERMINATE {
            self.indeterminate.remove(0);
        }
        self.indeterminate.push((name, transaction));
    }

    /// Records a commit that is in flight. Its name stays reserved, because the commit may turn out
    /// indeterminate, and the user is then told to retry it by name.
    pub fn keep_in_flight(&mut self, name: String, is_repeat: bool) {
        self.in_flight.push(InFlightCommit { name, is_repeat });
    }

    pub fn is_in_flight(&self, name: &str) -> bool {
        self.in_flight.iter().any(|commit| commit.name == name)
    }

    /// Forgets a commit that is no longer in flight. Returns `true` if it was a retry.
    pub fn take_in_flight(&mut self, name: &str) -> bool {
        self.in_flight.extract_if(.., |commit| commit.name == name).any(|commit| commit.is_repeat)
    }

    /// Removes the indeterminate commit of this name, and returns it.
    pub fn take_indeterminate(&mut self, name: &str) -> Option<Transaction> {
        let position = self.indeterminate.iter().position(|(other, _)| other == name)?;
        self.changes += 1;
        Some(self.indeterminate.remove(position).1)
    }

    fn current_position(&self) -> Option<usize> {
        self.position(self.current()?)
    }

    fn position(&self, name: &str) -> Option<usize> {
        self.open.iter().position(|open| open.name == name)
    }

    /// Returns `t1`, then `t2` and so on.
    fn new_name(&mut self) -> String {
        loop {
            self.unnamed += 1;
            let name = format!("t{}", self.unnamed);
            let is_reserved = self.is_in_flight(&name)
                || self.indeterminate.iter().any(|(other, _)| *other == name);
            if self.position(&name).is_none() && !is_reserved {
                return name;
            }
        }
    }
}

/// The maximum number of indeterminate commits kept, to bound memory if a script never retries.
const MAX_INDETERMINATE: usize = 16;
