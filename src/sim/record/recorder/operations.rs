//! Records client operations: their start, their end, and a *mark* on the page's timeline if one
//! fails or reveals an anomaly, such as a stale read.
//!
//! The events of an operation form one group on the [tape](super::tape), which drops most groups. A
//! marked operation gets a second chance: it is offered to the [`Pool`] for its kind of mark.

use kvsim_core::node::ClientOp;
use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::types::{Key, KeyChange, NodeId, Token, Version, escape};

use super::tape::{GroupId, Pool};
use super::{Allowance, Recorder, key_text};
use crate::api::recording::{
    Activity, AsText, MarkKind, OperationStart, RecordedEvent, ShortKey, ShortValue,
};
use crate::api::stats::OpStatus;
use crate::api::{Error, OpReport, OperationKind, WriteSummary};
use crate::check::ack_history::{AckHistory, write_summary};
use crate::world::World;
use crate::world::clients::PendingClient;

/// A failure or an anomaly that deserves a mark.
struct Incident<'a> {
    pool: Pool,
    key: &'a Key,
    victim: Victim,
    /// The version that a stale read has missed, or that hides a write.
    newer_version: Option<Version>,
}

/// The operation that has suffered an [`Incident`].
enum Victim {
    /// The operation that has just ended: it has failed, or was a stale read.
    Itself,
    /// The operation that wrote this version, which is now hidden.
    WriterOf(Version),
}

/// Why one acknowledged write (the winner) hides another (the loser).
#[derive(Clone, Copy)]
pub(super) enum HiddenBy {
    Skew,
    Conflict,
}

impl Recorder {
    /// Records the start of an operation, and decides whether it is typed.
    pub fn on_start(&mut self, world: &World, id: OperationId, client: &PendingClient) {
        let OperationId(op) = id;
        let request = &client.request;
        let key = &request.key;
        if let Some(pulse) = &mut self.pulse {
            pulse.on_request(op, client.coordinator, key.token());
        }

        // Background operations are not counted when they end. A simulated client counts a request
        // itself, after its last attempt. A preload's burst would dwarf the run on the timeline.
        let is_preload = world.clients.preload.contains(&op);
        if world.config.capacity.is_some() && !is_preload {
            self.tape.count(world.now, Activity { arrived: 1, ..Activity::default() });
        }
        let is_background = self.step.is_client_turn || is_preload;
        if is_background {
            self.background_operations.insert(op);
        } else {
            self.command_operations = self.command_operations.saturating_add(1);
        }

        let is_typed = !is_background && self.command_operations <= TYPED_PER_COMMAND;
        let replicas = world.topology.replicas(key.token()).as_slice();
        self.tape.start_operation(op, is_typed);
        self.own_texts.on_request(key, &request.op, is_typed);
        if is_typed {
            self.follow(world, key, replicas);
        } else {
            self.allowance = Allowance::NONE;
        }

        let node = world.hosts.shared_name(client.coordinator);
        let what = OperationKind::from_op(&request.op).name();
        let needed = request.level.need(replicas.len());
        let replicas = world.hosts.shared_names(replicas);
        let token = format!("{:016x}", key.token().0);
        let key = key_text(key);
        let value = match &request.op {
            ClientOp::Put { value, .. } => value.as_ref().map(ShortValue::text),
            ClientOp::Change { change, .. } => match change {
                KeyChange::Write { value, .. } => value.as_ref().map(ShortValue::text),
                KeyChange::Increment(_) => None,
            },
            ClientOp::Get | ClientOp::Delete | ClientOp::Transaction(_) => None,
        };
        let start = OperationStart {
            op,
            node,
            what,
            key,
            token,
            value,
            replicas,
            needed,
            sample: !is_typed,
        };
        self.tape.add_to_group(GroupId::Operation(op), world.now, || {
            RecordedEvent::Start(Box::new(start))
        });

        if is_typed && let ClientOp::Transaction(transaction) = &request.op {
            self.follow_commit(world, op, transaction);
        }
    }

    /// Records a client's answer, and marks the operation if anything has gone wrong.
    pub fn on_answer(
        &mut self,
        world: &World,
        OperationId(op): OperationId,
        client: &PendingClient,
        answer: &Result<OpReport, Error>,
        checker: &AckHistory,
    ) {
        // A dead coordinator sends nothing: its client has given up.
        if let Some(pulse) = &mut self.pulse
            && !world.hosts.is_down(client.coordinator)
        {
            pulse.on_reply(op, client.coordinator, client.request.key.token(), answer.is_ok());
        }

        self.on_end(world, op, answer);
        self.mark_stale_or_failed(world, op, &client.request.key, answer);
        if let Some(hidden_by) = self.count_anomalies(world, checker) {
            self.mark_hidden_write(world, op, hidden_by, checker);
        }
        self.key_sampler.on_answer(world, client, OpStatus::from_result(answer));
    }

    /// Notes that `node` has refused the request of a simulated client at once.
    pub fn on_refusal(&mut self, node: NodeId, token: Option<Token>) {
        if let Some(pulse) = &mut self.pulse {
            pulse.on_refusal(node, token);
        }
    }

    /// Records the end of an operation, and counts it unless it is a background operation.
    fn on_end(&mut self, world: &World, op: u64, answer: &Result<OpReport, Error>) {
        let (acks, version, value) = match answer {
            Ok(OpReport::Written(write)) => (write.acks.clone(), Some(write.version), None),
            Ok(OpReport::Read(read)) => (read.acks.clone(), read.version, read.value.as_ref()),
            Err(
                Error::WriteTimeout { acks, .. }
                | Error::ReadTimeout { acks, .. }
                | Error::ReplicaDisks { acks, .. },
            ) => (acks.iter().map(|node| node.as_str().into()).collect(), None, None),
            Ok(OpReport::Committed(_)) | Err(_) => (Vec::new(), None, None),
        };
        if let Ok(OpReport::Written(write)) = answer {
            // This is the sum of an increment.
            self.own_texts.add_value(write.value.as_ref());
        } else if let Some(value) = value
            && self.tape.is_typed(op)
        {
            self.own_texts.on_typed_read(value);
        }
        let status = OpStatus::from_result(answer);
        let value = value.map(ShortValue::text);
        let error = answer.as_ref().err().map(|error| error.code().name());
        self.tape.add_to_group(GroupId::Operation(op), world.now, || RecordedEvent::End {
            op,
            outcome: status.name(),
            acks,
            version: version.map(AsText),
            value,
            error,
        });

        // A read has a version too, but `writer_of` must find only the operation that wrote it.
        let is_write = matches!(answer, Ok(OpReport::Written(_)));
        self.tape.end_operation(op, if is_write { version } else { None });

        if !self.background_operations.remove(&op) {
            self.count_request(world, status);
        }
    }

    /// Counts a request that has ended.
    pub fn count_request(&mut self, world: &World, status: OpStatus) {
        let mut activity = Activity::default();
        match status {
            OpStatus::Ok => activity.ok = 1,
            OpStatus::Failed => activity.failed = 1,
            OpStatus::Indeterminate => activity.indeterminate = 1,
        }
        self.tape.count(world.now, activity);
    }

    /// Adds the anomalies since the last call to the counts. If they include a hidden write,
    /// returns its cause.
    pub(super) fn count_anomalies(
        &mut self,
        world: &World,
        checker: &AckHistory,
    ) -> Option<HiddenBy> {
        let counts = checker.anomalies.counts();
        let before = std::mem::replace(&mut self.anomalies, counts);
        if counts != before {
            let activity = Activity {
                stale: counts.stale_reads - before.stale_reads,
                conflict: counts.conflicts - before.conflicts,
                lost: counts.lost_writes as i64 - before.lost_writes as i64,
                ..Activity::default()
            };
            self.tape.count(world.now, activity);
        }

        if counts.lost_to_skew > before.lost_to_skew {
            Some(HiddenBy::Skew)
        } else if counts.conflicts > before.conflicts {
            Some(HiddenBy::Conflict)
        } else {
            None
        }
    }

    /// Marks `op` if it was a stale read, or ended with an error.
    fn mark_stale_or_failed(
        &mut self,
        world: &World,
        op: u64,
        key: &Key,
        answer: &Result<OpReport, Error>,
    ) {
        let short_key = ShortKey(key.clone());
        let victim = Victim::Itself;
        if let Ok(OpReport::Read(read)) = answer
            && let Some(missed) = &read.missed
        {
            let newer_version = Some(missed.write.version);
            let incident = Incident { pool: Pool::Stale, key, victim, newer_version };
            let is_own = missed.write.value.as_ref().is_none_or(|it| self.own_texts.has_value(it));
            self.mark_operation(world, op, incident, || {
                let write = if is_own { &describe_write(&missed.write) } else { "an older value" };
                format!("stale read of {short_key}: {write} was already acknowledged")
            });
        } else if let Err(error) = answer {
            let incident = Incident { pool: Pool::Failed, key, victim, newer_version: None };
            let describe = || format!("{short_key}: {}", error.diagnostic().summary());
            self.mark_operation(world, op, incident, describe);
        }
    }

    /// Marks `op`, whose acknowledgement has revealed the checker's latest hidden write.
    fn mark_hidden_write(&mut self, world: &World, op: u64, cause: HiddenBy, checker: &AckHistory) {
        let (writes, pool) = match cause {
            HiddenBy::Skew => (&checker.anomalies.lost_to_skew, Pool::Lost),
            HiddenBy::Conflict => (&checker.anomalies.conflicts, Pool::Conflict),
        };
        let Some(hidden) = writes.recent.back() else { return };

        let incident = Incident {
            pool,
            key: &hidden.key,
            victim: Victim::WriterOf(hidden.loser.version),
            newer_version: Some(hidden.winner.version),
        };
        self.mark_operation(world, op, incident, || {
            let key = ShortKey(hidden.key.clone());
            let loser = describe_write(&write_summary(world, &hidden.loser));
            let winner = describe_write(&write_summary(world, &hidden.winner));
            let what = format!("{key}: {loser} is hidden by {winner}");
            match cause {
                HiddenBy::Skew => format!("lost write of {what}, because a clock is wrong"),
                HiddenBy::Conflict => {
                    format!("conflict on {what}, because neither write saw the other")
                }
            }
        });
    }

    /// Adds a mark to the events of `op`, with the text from `describe`. If the incident's pool
    /// admits it, the tape keeps the operations involved, so that the page can show their messages.
    fn mark_operation(
        &mut self,
        world: &World,
        op: u64,
        incident: Incident,
        describe: impl FnOnce() -> String,
    ) {
        // A typed operation is shown anyway, so it gets its mark even if the pool declines.
        let admission = self.tape.request_admission(incident.pool);
        let is_shown = admission.is_some() || self.tape.is_typed(op);
        if !is_shown || !self.tape.has_operation(op) {
            return;
        }

        // Find the operations involved. The tape may have dropped a writer already.
        let victim = match incident.victim {
            Victim::Itself => Some(op),
            Victim::WriterOf(version) => self.tape.writer_of(version),
        };
        let newer_writer = incident.newer_version.and_then(|version| self.tape.writer_of(version));
        if let Some(admission) = admission {
            for involved in [victim, newer_writer].into_iter().flatten() {
                self.tape.admit(GroupId::Operation(involved), admission);
            }
        }

        // The first of `ops` stands for the victim, so the newer writer cannot be listed alone.
        let ops = match (victim, newer_writer) {
            (Some(victim), Some(newer_writer)) => vec![victim, newer_writer],
            (Some(victim), None) => vec![victim],
            (None, _) => Vec::new(),
        };
        let kind = match incident.pool {
            Pool::Stale => MarkKind::Stale,
            Pool::Conflict => MarkKind::Conflict,
            Pool::Lost => MarkKind::Lost,
            _ => MarkKind::Failed,
        };
        let key = Some(key_text(incident.key));
        let event = || RecordedEvent::Mark { kind, text: describe(), key, ops };
        self.tape.add_to_group(GroupId::Operation(op), world.now, event);
    }

    /// Notes that the user has run `op` with `explain`.
    pub fn on_explained(&mut self, OperationId(op): OperationId) {
        self.tape.explain_operation(op);
    }
}

fn describe_write(write: &WriteSummary) -> String {
    match &write.value {
        Some(value) => escape::abbreviated(value),
        None if write.is_deletion => "a delete".to_owned(),
        None => "a long value".to_owned(),
    }
}

/// The number of operations of one command that count as *typed*, and are recorded in full. The
/// further ones of a `load` or a long `mput` are kept only in pools, like those of simulated
/// clients.
pub(super) const TYPED_PER_COMMAND: u32 = 16;
