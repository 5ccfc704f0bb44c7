//! Keeps the data of earlier sessions out of a recording, because pages are made for sharing.
//!
//! A session on an existing data directory records WALs, repairs and reads that hold older keys and
//! values. So the recorder notes the texts that are the session's *own*: those that it has written,
//! or that a command has named or printed. Any other key becomes a [stand-in](Key::stand_in), and
//! any other value becomes `…`. Texts are compared as the page shows them, so at most their first
//! bytes count.

use std::collections::HashSet;
use std::fmt::Display;
use std::sync::Arc;

use kvsim_core::node::ClientOp;
use kvsim_core::types::{Key, KeyChange, Value};
use xxhash_rust::xxh3::xxh3_64;

use crate::api::LogRecord;
use crate::api::recording::{AsText, RecordedEvent, ShortKey, ShortValue};

#[derive(Debug, Default)]
pub(crate) struct OwnTexts {
    /// The hashes of the texts. `None` if the cluster began empty, so that every text is its own.
    hashes: Option<HashSet<u64>>,
    /// The running command, and the values that its typed reads have returned.
    command: String,
    read_values: Vec<String>,
}

impl OwnTexts {
    pub fn new(has_older_data: bool) -> OwnTexts {
        let mut own = OwnTexts { hashes: has_older_data.then(HashSet::new), ..OwnTexts::default() };
        // These are the states of a transaction's record.
        own.add("pending");
        own.add("committed");
        own
    }

    fn add(&mut self, text: impl Display) {
        if let Some(hashes) = &mut self.hashes
            && hashes.len() < MAX_TEXTS
        {
            hashes.insert(xxh3_64(text.to_string().as_bytes()));
        }
    }

    fn contains(&self, text: impl Display) -> bool {
        let is_in = |hashes: &HashSet<u64>| hashes.contains(&xxh3_64(text.to_string().as_bytes()));
        self.hashes.as_ref().is_none_or(is_in)
    }

    /// Notes a value that the session has written.
    pub fn add_value(&mut self, value: Option<&Value>) {
        if let Some(value) = value
            && self.hashes.is_some()
        {
            self.add(ShortValue::text(value).0);
        }
    }

    pub fn has_value(&self, value: &[u8]) -> bool {
        self.hashes.is_none() || self.contains(ShortValue::text(&value.into()).0)
    }

    pub fn on_request(&mut self, key: &Key, op: &ClientOp, is_typed: bool) {
        if self.hashes.is_none() {
            return;
        }
        let text = ShortKey(key.clone());
        match op {
            // `dump` and `check` read keys that nobody has named.
            ClientOp::Get if !(is_typed && has_word(&self.command, &text.to_string())) => return,
            ClientOp::Put { value, .. }
            | ClientOp::Change { change: KeyChange::Write { value, .. }, .. } => {
                self.add_value(value.as_ref());
            }
            ClientOp::Transaction(transaction) => {
                for key in transaction.keys() {
                    self.add(ShortKey(key.clone()));
                }
                for write in transaction.writes.values() {
                    self.add_value(write.value.as_ref());
                }
            }
            ClientOp::Get | ClientOp::Delete | ClientOp::Change { .. } => {}
        }
        self.add(text);
    }

    /// Notes the result of a typed read. It counts once it is printed, which `exists` never does.
    pub fn on_typed_read(&mut self, value: &Value) {
        if self.hashes.is_some() {
            self.read_values.push(ShortValue::text(value).0.to_string());
        }
    }

    pub fn on_narration(&mut self, event: &RecordedEvent) {
        match event {
            _ if self.hashes.is_none() => {}
            RecordedEvent::Command { text } => {
                self.command.clone_from(text);
                self.read_values.clear();
            }
            RecordedEvent::Answer { text, .. } => {
                let printed = self.read_values.extract_if(.., |value| has_word(text, value));
                for value in printed.collect::<Vec<_>>() {
                    self.add(value);
                }
            }
            RecordedEvent::Focus { key: Some(key) } => self.add(&key.0),
            _ => {}
        }
    }

    /// Returns `key`, or its stand-in if it is not the session's own.
    pub fn key(&self, key: &Key) -> Key {
        let is_own = key.is_record() || self.contains(ShortKey(key.clone()));
        if is_own { key.clone() } else { key.stand_in() }
    }

    /// Replaces the texts of `event` that are not the session's own.
    pub fn redact(&self, event: &mut RecordedEvent) {
        if self.hashes.is_none() {
            return;
        }
        let redact_key = |key: &mut AsText<ShortKey>| key.0.0 = self.key(&key.0.0);
        match event {
            RecordedEvent::Keys { change, .. } => {
                let keys = &mut Arc::make_mut(change).keys;
                *keys = keys.iter().map(|(key, is_added)| (self.key(key), *is_added)).collect();
            }
            RecordedEvent::Log { records, lost, .. } => {
                let lost = lost.iter_mut().flat_map(|lost| &mut lost.records);
                records.iter_mut().chain(lost).for_each(|record| self.redact_record(record));
            }
            RecordedEvent::Cache { figures, .. } => {
                figures.newest.iter_mut().chain(&mut figures.oldest).for_each(redact_key);
            }
            RecordedEvent::Start(start) => redact_key(&mut start.key),
            RecordedEvent::End { value, .. } => {
                self.redact_value(value);
            }
            RecordedEvent::Store { key, value, intent, .. } => {
                redact_key(key);
                match intent.as_deref_mut() {
                    // `value` is then made of both.
                    Some([old, new]) => {
                        if self.redact_value(old) | self.redact_value(new) {
                            *value = Some(no_text());
                        }
                    }
                    None => {
                        self.redact_value(value);
                    }
                }
            }
            RecordedEvent::Send { key, .. } => key.iter_mut().for_each(redact_key),
            RecordedEvent::Replaced { key, .. } | RecordedEvent::Hint { key, .. } => {
                redact_key(key);
            }
            RecordedEvent::Mark { key: Some(key), text, .. } if !self.contains(&key.0) => {
                redact_key(key);
                *text = format!("a request for the older key {}", key.0);
            }
            // There is no wildcard, so that a new event cannot leak by default. These have only
            // what the session has typed or printed, or no key or value at all.
            RecordedEvent::Command { .. }
            | RecordedEvent::Answer { .. }
            | RecordedEvent::Chapter { .. }
            | RecordedEvent::Scene { .. }
            | RecordedEvent::Say { .. }
            | RecordedEvent::Question(_)
            | RecordedEvent::Exercise { .. }
            | RecordedEvent::Choice { .. }
            | RecordedEvent::Solved { .. }
            | RecordedEvent::Feedback { .. }
            | RecordedEvent::Focus { .. }
            | RecordedEvent::Ring { .. }
            | RecordedEvent::Moved { .. }
            | RecordedEvent::Network { .. }
            | RecordedEvent::Node { .. }
            | RecordedEvent::Beliefs { .. }
            | RecordedEvent::Figures { .. }
            | RecordedEvent::Uncounted { .. }
            | RecordedEvent::Clients { .. }
            | RecordedEvent::Queues { .. }
            | RecordedEvent::Commit { .. }
            | RecordedEvent::Record { .. }
            | RecordedEvent::Phase { .. }
            | RecordedEvent::Arrive { .. }
            | RecordedEvent::Mark { .. }
            | RecordedEvent::Counts { .. } => {}
        }
    }

    /// Returns true if it has replaced the value.
    fn redact_value(&self, value: &mut Option<AsText<ShortValue>>) -> bool {
        let is_older = value.as_ref().is_some_and(|value| !self.contains(&value.0));
        if is_older {
            *value = Some(no_text());
        }
        is_older
    }

    fn redact_record(&self, record: &mut LogRecord) {
        let LogRecord::Write(_, _, value, key, _) = record else { return };
        for text in [key, value] {
            if !text.is_empty() && !self.contains(&text) {
                NO_TEXT.clone_into(text);
            }
        }
    }
}

fn no_text() -> AsText<ShortValue> {
    ShortValue::text(&NO_TEXT.as_bytes().into())
}

/// Returns true if `text` has `word` between spaces or quotes.
fn has_word(text: &str, word: &str) -> bool {
    let is_edge =
        |next: Option<char>| next.is_none_or(|it| it.is_whitespace() || "\"'".contains(it));
    text.match_indices(word).any(|(at, _)| {
        is_edge(text[..at].chars().next_back()) && is_edge(text[at + word.len()..].chars().next())
    })
}

/// What the page shows for a value that is not the session's own.
pub(crate) const NO_TEXT: &str = "…";
/// Bounds the memory under endless load. Later texts are hidden as if they were older.
const MAX_TEXTS: usize = 1_000_000;
