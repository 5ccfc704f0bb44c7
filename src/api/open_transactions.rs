//! The transactions that a person has begun at the prompt, and not ended yet.

use crate::types::TransactionDraft;

/// The open transactions of a session. They are only notes of the client: no node knows of them before their commit.
///
/// A backend keeps them, so that going back in time rewinds them too.
#[derive(Debug, Default)]
pub struct OpenTransactions {
    /// Each with its name, the oldest first.
    open: Vec<(String, TransactionDraft)>,
    /// The name of the one that commands on keys belong to.
    current: Option<String>,
    /// The number of those that were begun without a name.
    unnamed: u64,
}

impl OpenTransactions {
    /// Returns the name of the transaction that commands on keys belong to.
    pub fn current(&self) -> Option<&str> {
        self.current.as_deref()
    }

    /// Returns the names of all, the oldest first.
    pub fn names(&self) -> Vec<String> {
        self.open.iter().map(|(name, _)| name.clone()).collect()
    }

    /// Opens a transaction, and makes it the current one. Returns its name, or `None` if that is taken.
    pub(crate) fn begin(&mut self, name: Option<String>) -> Option<String> {
        let name = name.unwrap_or_else(|| self.new_name());
        if self.position(&name).is_some() {
            return None;
        }
        self.open.push((name.clone(), TransactionDraft::default()));
        Some(self.current.insert(name).clone())
    }

    /// Makes a transaction the current one, or none. Returns `false` if it is not open.
    pub(crate) fn switch(&mut self, name: Option<&str>) -> bool {
        let is_open = name.is_none_or(|name| self.position(name).is_some());
        if is_open {
            self.current = name.map(str::to_owned);
        }
        is_open
    }

    pub(crate) fn draft(&mut self, name: &str) -> Option<&mut TransactionDraft> {
        let position = self.position(name)?;
        Some(&mut self.open[position].1)
    }

    /// Closes a transaction. If it was the current one, the newest of the others takes its place.
    pub(crate) fn end(&mut self, name: &str) -> Option<TransactionDraft> {
        let (_, draft) = self.open.remove(self.position(name)?);
        if self.current() == Some(name) {
            self.current = self.open.last().map(|(name, _)| name.clone());
        }
        Some(draft)
    }

    fn position(&self, name: &str) -> Option<usize> {
        self.open.iter().position(|(open, _)| open == name)
    }

    /// Returns `t1`, then `t2` and so on.
    fn new_name(&mut self) -> String {
        loop {
            self.unnamed += 1;
            let name = format!("t{}", self.unnamed);
            if self.position(&name).is_none() {
                return name;
            }
        }
    }
}
