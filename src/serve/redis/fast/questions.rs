//! What is asked by HTTP. All that wait at one time are done together, as commands are.

use std::collections::BTreeSet;
use std::mem::take;
use std::thread;

use super::{FastEngine, admin};
use crate::command::ParsedCommand;
use crate::embedded::{BatchWrite, QuorumAcks};
use crate::serve::redis::engine::HttpCall;
use crate::serve::service::{FoundValue, QuorumInfo, WriteResult};
use crate::types::{Entry, Key, Time};

impl FastEngine {
    pub(super) fn answer_questions(&mut self) {
        if self.questions.is_empty() {
            return;
        }
        let (mut gets, mut puts) = ((Vec::new(), Vec::new()), (Vec::new(), Vec::new()));
        let now = self.store.now();
        for question in take(&mut self.questions) {
            match question {
                HttpCall::Read { key, reply } => {
                    gets.0.push(key);
                    gets.1.push(reply);
                }
                HttpCall::Write { key, value, ttl, reply } => {
                    puts.0.push(BatchWrite { key, value, expires: ttl.map(|ttl| now.plus(ttl)) });
                    puts.1.push(reply);
                }
                HttpCall::List { after, limit, reply } => drop(reply.send(self.store.list(after.as_ref(), limit))),
                HttpCall::Picture { reply } => drop(reply.send(admin::state_events(&self.store, &self.watched_keys))),
                HttpCall::Operate { statement: ParsedCommand { spec, command, .. }, reply } => {
                    let (store, watched_keys) = (self.store.clone(), self.watched_keys.clone());
                    // It may take its time. Where no thread can be had, nobody is told, as where the server ends.
                    let carry_out = move || drop(reply.send(admin::perform(&store, &watched_keys, spec.name, command)));
                    let _ = thread::Builder::new().spawn(carry_out);
                }
            }
        }
        let turn = self.store.batch();
        for (result, reply) in turn.read_with_acks(&gets.0).into_iter().zip(gets.1) {
            let read = result.map(|(entry, voters)| (entry.and_then(|entry| read(entry, now)), votes(voters)));
            let _ = reply.send(read);
        }
        let deletes = puts.0.iter().filter(|write| write.value.is_none());
        let deletes: Vec<Key> = deletes.map(|write| write.key.clone()).collect();
        let found = turn.read_with_acks(&deletes).into_iter().zip(deletes);
        let has_value = |(entry, _): (Option<Entry>, _)| entry.is_some_and(|entry| entry.visible(now).is_some());
        let found: BTreeSet<Key> = found.filter_map(|(found, key)| found.is_ok_and(has_value).then_some(key)).collect();
        let existed: Vec<bool> = puts.0.iter().map(|write| found.contains(&write.key)).collect();
        // To delete what may not be there is no change.
        self.watched_keys.note_writes(puts.0.iter().filter(|write| write.value.is_some()).map(|write| &write.key));
        // Persist before replying: the answers wait for the commits.
        for ((result, existed), reply) in turn.write_with_acks(puts.0).into_iter().zip(existed).zip(puts.1) {
            let _ = reply.send(result.map(|(version, voters)| (WriteResult { version, existed }, votes(voters))));
        }
    }
}

/// What a client sees of a version.
fn read(entry: Entry, now: Time) -> Option<FoundValue> {
    let value = entry.visible(now)?.clone();
    Some(FoundValue { value, version: entry.version, expires: entry.expires })
}

fn votes(QuorumAcks { replicas, acks, needed }: QuorumAcks) -> QuorumInfo {
    QuorumInfo { replicas, acks, needed: needed as u8 }
}
