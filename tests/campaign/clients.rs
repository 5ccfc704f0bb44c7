//! The clients of a run: their requests, the answers, and whether a single copy of the data could
//! have given them.

use std::collections::{BTreeMap, BTreeSet};

use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::types::{Duration, Invariant, Key, Time, Violation};
use kvsim_sim::api::{
    KeyAction, OpReport, ReadReport, RequestOptions, TracedMessage, TransactionReport, WriteReport,
};
use kvsim_sim::cluster::Cluster;

use super::history::PeriodHistory;
use super::plan::{PlanOp, PlanRequest, number_of, value_of};
use super::transactions::TransactionClients;
use super::updates::{HotClients, ttl_of};
use crate::watcher::Watch;

/// The requests of a plan that were started so far.
#[derive(Debug, Default)]
pub(super) struct PlanClients {
    /// The requests without an answer, each with its start.
    pub open: BTreeMap<OperationId, (PlanRequest, Time)>,
    /// The requests that are [checked for linearizability](PlanRequest::is_in_history).
    history: PeriodHistory,
    /// The requests for hot keys, which have checks of their own.
    hot: HotClients,
    pub transactions: TransactionClients,
    /// Every key of a request.
    pub keys: BTreeSet<String>,
    /// The sum of the latencies of the operations that succeeded.
    pub latency: Duration,
    /// The number of answers by error code, and under `ok` the successes.
    pub answers: BTreeMap<&'static str, u64>,
}

impl PlanClients {
    /// Starts a request, and does not wait for its answer.
    pub fn start(&mut self, cluster: &mut Cluster, request: &PlanRequest) {
        let ttl = if let PlanOp::Put(_, ttl) = request.op { ttl.map(Into::into) } else { None };
        let options = RequestOptions {
            level: Some(request.level),
            via: request.via.clone(),
            ttl,
            ..RequestOptions::default()
        };
        if !self.keys.contains(&request.key) {
            self.keys.insert(request.key.clone());
        }

        let started = match request.op {
            PlanOp::Put(number, _) => {
                cluster.start_put(request.key.as_bytes(), value_of(number).as_bytes(), &options)
            }
            PlanOp::Get => cluster.start_get(request.key.as_bytes(), &options),
            PlanOp::Delete => cluster.start_delete(request.key.as_bytes(), &options),
            PlanOp::Hot(kind, number) => {
                let key = self.hot.periods.key(cluster, &request.key);
                self.keys.insert(key.clone());
                self.hot.start(cluster, key, (kind, number), &options)
            }
            PlanOp::Transaction(kind, number) => {
                let keys = self.transactions.keys(cluster, &request.key);
                self.keys.extend(keys.iter().cloned());
                self.transactions.start(cluster, &keys, (kind, number), &options)
            }
        };
        match started {
            Ok(id) => {
                if request.is_in_history()
                    && let Ok(key) = Key::new(&request.key)
                {
                    let action = match request.op {
                        PlanOp::Put(number, _) => {
                            KeyAction::Put(value_of(number).as_bytes().into())
                        }
                        _ => KeyAction::Get,
                    };
                    self.history.begin(id, &key, &action, cluster.now());
                }
                self.open.insert(id, (request.clone(), cluster.now()));
            }
            Err(error) => *self.answers.entry(error.code().name()).or_default() += 1,
        }
    }

    /// Takes the answers that have arrived. Returns a violation if one of them is wrong or overdue.
    pub fn collect(&mut self, cluster: &mut Cluster) -> Option<Violation> {
        let now = cluster.now();
        let period = cluster.linearizable_since();
        for (id, answer) in cluster.clients().take_answers() {
            let Some((request, start)) = self.open.remove(&id) else { continue };
            self.history.end(id, &answer, (now, period));
            self.hot.end(id, &answer, (now, period));
            self.transactions.end(cluster, id, &answer);
            match &answer {
                Ok(OpReport::Read(read)) if ignores_expiry(cluster, read, start) => {
                    let (found, expected) = match read.value {
                        Some(_) => ("an expired value", "none"),
                        None => ("no value", "one that has not expired yet"),
                    };
                    return Some(Violation::new(
                        Invariant::Kv4,
                        format!("a read of {}", request.key),
                        found,
                        expected,
                    ));
                }
                Ok(OpReport::Read(read)) if has_wrong_ttl(cluster, &request, read) => {
                    let subject = format!("a read of {}", request.key);
                    return Some(Violation::new(
                        Invariant::Kv4,
                        subject,
                        "another TTL",
                        "the one that was written",
                    ));
                }
                Ok(
                    OpReport::Read(ReadReport { took, .. })
                    | OpReport::Written(WriteReport { took, .. })
                    | OpReport::Committed(TransactionReport { took, .. }),
                ) => {
                    self.latency += (*took).into();
                }
                Err(_) => {}
            }
            let code = match &answer {
                Ok(_) => "ok",
                Err(error) => error.code().name(),
            };
            *self.answers.entry(code).or_default() += 1;
        }

        // The oldest request is the first to be overdue.
        let (oldest, start) = self.open.values().next()?;
        let timeouts = if matches!(oldest.op, PlanOp::Transaction(..)) { 2 } else { 1 };
        let deadline = *start + cluster.config().timeout * timeouts;
        if now <= deadline + GRACE {
            return None;
        }
        let subject = format!("a client of {}", oldest.key);
        Some(Violation::new(Invariant::Kv11, subject, "no answer", "one by its deadline"))
    }

    /// Returns the key of the last message that was sent `until` a time, with its messages until
    /// then.
    ///
    /// Shrinking leaves only the keys that a violation needs, and that is mostly one.
    pub fn last_used_key(
        &self,
        cluster: &Cluster,
        until: Time,
    ) -> Option<(String, Vec<TracedMessage>)> {
        let used = self.keys.iter().filter_map(|key| {
            let mut messages = cluster.inspect().messages_about(key.as_bytes());
            messages.retain(|message| message.sent <= until);
            Some((messages.last()?.sent, key, messages))
        });
        used.max_by_key(|(sent, ..)| *sent).map(|(_, key, messages)| (key.clone(), messages))
    }

    /// KV-5, KV-14 and KV-15: checks that the history is linearizable. Returns the number of keys
    /// that stay undecided.
    ///
    /// # Errors
    /// A violation, with the time of the first read that is not linearizable.
    pub fn check_history(&self) -> Result<usize, Violation> {
        let undecided = self.history.check()? + self.hot.check()?;
        self.transactions.check()?;
        Ok(undecided)
    }
}

fn ignores_expiry(cluster: &Cluster, read: &ReadReport, start: Time) -> bool {
    // A node decides on expiry by its own clock, which may be wrong in either direction.
    let (behind, ahead) = cluster.world_view().skew_since(start);
    let answered = start + read.took.into();
    let Some(expires) = read.expires else { return false };
    match read.value {
        Some(_) => expires + Duration::from_micros(behind.unsigned_abs()) <= answered,
        None => expires > answered + Duration::from_micros(ahead.unsigned_abs()),
    }
}

/// Returns true if the value of a register has lost its TTL, has gained one, or lives too long. The
/// cluster's own checks take the expiry of a transaction from its coordinator, but here the value
/// tells which TTL the client gave.
fn has_wrong_ttl(cluster: &Cluster, request: &PlanRequest, read: &ReadReport) -> bool {
    let (PlanOp::Transaction(..), Some(value)) = (&request.op, &read.value) else { return false };
    match ttl_of(&request.key, number_of(value)) {
        Some(ttl) => {
            read.expires.is_none_or(|expires| expires > cluster.world_view().latest_clock() + ttl)
        }
        None => read.expires.is_some(),
    }
}

/// A client whose coordinator has died learns of that shortly after its deadline.
const GRACE: Duration = Duration::SECOND;

#[cfg(test)]
mod tests {
    use kvsim_core::types::Level;
    use kvsim_sim::cluster::{Backing, ClusterConfig};

    use super::*;

    #[test]
    fn last_used_key_ignores_later_messages() {
        let config = ClusterConfig { nodes: 3, vnodes: 4, ..ClusterConfig::default() };
        let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
        let mut clients = PlanClients::default();
        let starts = ["c", "a", "b", "a"].map(|key| {
            let request =
                PlanRequest { key: key.to_owned(), level: Level::All, via: None, op: PlanOp::Get };
            cluster.advance(Duration::from_millis(100));
            clients.start(&mut cluster, &request);
            cluster.now()
        });

        assert!(clients.last_used_key(&cluster, Time(0)).is_none());
        let until = starts[1] + Duration::from_millis(50);
        let (key, messages) = clients.last_used_key(&cluster, until).unwrap();
        assert_eq!(key, "a");
        assert!(
            messages.iter().all(|message| (starts[1]..until).contains(&message.sent)),
            "{messages:?}"
        );
    }
}
