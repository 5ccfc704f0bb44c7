//! Compares each answer to a client with the messages of its operation (KV-13), and checks what an
//! operation may cost (AV-3).
//!
//! It checks what safety or cost rests on. Fields that only explain an answer, such as the repaired
//! replicas or the reason why one is missing, are shown by the scripts in
//! `src/core/protocol/operation/scripts`. To derive them here would take a second copy of each
//! operation.
//!
//! Each step has a precondition:
//!
//! - A first request: the coordinator believes that its receiver, and enough replicas, are alive
//!   (KV-6).
//! - A request that no answer has caused: the operation has waited for [`WIDEN_AFTER`]; if all is
//!   well, an answer is due (AV-3).
//! - Any outcome: it has the client's key and level, and the replicas and the quorum of its epoch
//!   (KV-13).
//! - Stored: each replica in it has confirmed this version; each other one was asked, or has a hint
//!   (KV-13).
//! - Found: each replica in it has answered; `existed` agrees with the read (KV-13).
//! - Found, in `ReadBoth`: a quorum of the old and of the new owners has answered (KV-13).
//! - Failed or indeterminate: before the deadline, some replica has refused (KV-13).
//! - An accept: a majority of each replica set has voted for its ballot, and it follows their
//!   newest entry (KV-14).
//! - The success of an update: a majority of each replica set has voted for its accept (KV-14).
//! - Stored or found, at a majority: a majority has replied with no ballot above the version
//!   (KV-14).
//! - Too few replicas are alive: the coordinator's view says so (KV-6).
//! - Any outcome, if all is well: it took at most [`MAX_LATENCY`], and asked no more replicas than
//!   it needs (AV-3).

use std::collections::BTreeSet;

use kvsim_core::node::{ClientAnswer, ClientOp};
use kvsim_core::protocol::envelope::{Envelope, OperationId, RequestId, TaskId};
use kvsim_core::protocol::message::{Origin, Refusal, Reply, Request};
use kvsim_core::protocol::operation::{NodeList, Outcome, Unavailable, WIDEN_AFTER};
use kvsim_core::ring::topology::Stage;
use kvsim_core::types::{
    Duration, Entry, Epoch, Invariant, Level, NodeId, Replicas, Time, Version, Violation,
};
use kvsim_sim::api::latency::Latency;
use kvsim_sim::check::rules::{is_majority, needed, shortfall, shown, shown_version};
use kvsim_sim::cluster::view::WorldView;
use kvsim_sim::world::clients::PendingClient;

use super::Watcher;

/// The messages of one operation so far.
#[derive(Debug, Default)]
pub(super) struct Exchange {
    requests: Vec<(NodeId, Round, Question)>,
    answers: Vec<(NodeId, Round, Result<Reply, Refusal>)>,
    /// The arrival of the last answer.
    answered_at: Time,
    /// The epoch of the last request for a value or a version.
    read_epoch: Epoch,
    /// True if [all was well](is_all_well) at the start.
    began_well: bool,
    had_rare_branches: bool,
    /// The time of the last prepare that began an attempt of an update.
    prepared: Option<Time>,
    started: Time,
    /// True for a transaction, and for a request that has met an intent or a ballot. Their messages
    /// are about several keys or serve several requests, so only the history of the clients judges
    /// them (KV-15).
    has_steps: bool,
}

/// A task and its attempt. Answers count only for their own round.
type Round = (TaskId, u8);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Question {
    Value,
    Version,
    Put,
    Prepare,
    Topology,
}

/// What a check has found, and what it has expected.
type Mismatch = (String, String);

impl Watcher {
    /// Begins to note the messages of an operation.
    pub fn begin_exchange(&mut self, world: &WorldView, id: OperationId, client: &PendingClient) {
        let exchange = Exchange {
            began_well: is_all_well(world, client),
            had_rare_branches: world.test_options.rare_branches,
            started: world.now,
            has_steps: matches!(client.request.op, ClientOp::Transaction(_)),
            ..Exchange::default()
        };
        self.exchanges.insert(id, exchange);
    }

    /// Notes that a request has met an intent or a ballot.
    pub fn on_blocked(&mut self, id: OperationId) {
        if let Some(exchange) = self.exchanges.get_mut(&id) {
            exchange.has_steps = true;
        }
    }

    /// Forgets the messages of an operation whose client has its answer, or has given up.
    pub fn end_exchange(&mut self, id: OperationId) {
        self.exchanges.remove(&id);
    }

    /// Notes an answer that a coordinator is about to handle.
    pub fn note_answer(
        &mut self,
        world: &WorldView,
        envelope: &Envelope,
        answer: &Result<Reply, Refusal>,
    ) {
        if let RequestId::Task { operation, task, attempt, .. } = envelope.request_id
            && let Some(exchange) = self.exchanges.get_mut(&operation)
        {
            exchange.answers.push((envelope.from, (task, attempt), answer.clone()));
            exchange.answered_at = world.now;
        }
    }

    /// Checks the answer to a client.
    pub fn check_outcome(
        &mut self,
        world: &WorldView,
        answer: &ClientAnswer,
        client: &PendingClient,
    ) {
        let Some(exchange) = self.exchanges.get(&answer.operation) else { return };
        if exchange.has_steps {
            return;
        }

        if answer.is_update {
            if let Some((found, expected)) = self.wrong_update(exchange, answer) {
                let subject = format!("ends an update of {}", shown(&client.request.key));
                self.findings.push(
                    Violation::new(Invariant::Kv14, subject, found, expected)
                        .by(&[client.coordinator]),
                );
            }
            return;
        }

        let wrong_field = self
            .wrong_plan(answer, client)
            .or_else(|| match &answer.outcome {
                Ok(Outcome::Stored { version, acks, .. }) => {
                    exchange.wrong_stored(world, answer, *version, acks)
                }
                Ok(Outcome::Found { acks, .. }) => {
                    exchange.wrong_found(acks).or_else(|| self.unread_ring(exchange, answer))
                }
                Ok(Outcome::Failed(_) | Outcome::Indeterminate(_)) => {
                    exchange.wrong_error(world, client)
                }
                Ok(Outcome::Contended { .. }) => {
                    mismatch("the outcome of an update", "that of a put or a get")
                }
                Err(_) => None,
            })
            .or_else(|| exchange.wrong_existed(answer, client));
        let (invariant, (found, expected)) = if let Some(wrong) = wrong_field {
            (Invariant::Kv13, wrong)
        } else if let Some(wrong) = exchange.wrong_votes(answer) {
            (Invariant::Kv14, wrong)
        } else if let Some(wrong) = wrong_refusal(world, answer, client) {
            (Invariant::Kv6, wrong)
        } else if let Some(wrong) = exchange.wrong_cost(world, answer, client) {
            (Invariant::Av3, wrong)
        } else {
            return;
        };
        let subject = format!("answers a client about {}", shown(&client.request.key));
        self.findings
            .push(Violation::new(invariant, subject, found, expected).by(&[client.coordinator]));
    }

    /// Notes a request of an operation, and checks that no timer has sent it without need.
    pub(super) fn check_operation_request(
        &mut self,
        world: &WorldView,
        sent: &Envelope,
        request: &Request,
    ) -> Option<Violation> {
        let RequestId::Task { operation, task, attempt, .. } = sent.request_id else { return None };
        let exchange = self.exchanges.get_mut(&operation)?;
        if exchange.has_steps {
            return None;
        }
        let client = world.client(operation)?;
        let was_idle = exchange.requests.len() == exchange.answers.len();
        let question = match request {
            Request::Get { .. } => Question::Value,
            Request::Version { .. } => Question::Version,
            Request::Put { .. } => Question::Put,
            Request::Prepare { .. } => Question::Prepare,
            _ => Question::Topology,
        };
        let is_first = !exchange
            .requests
            .iter()
            .any(|(_, round, asked)| (*round, *asked) == ((task, attempt), question));
        exchange.requests.push((sent.to, (task, attempt), question));
        match request {
            Request::Get { epoch, .. } | Request::Version { epoch, .. } => {
                exchange.read_epoch = *epoch
            }
            Request::Prepare { .. } if is_first => exchange.prepared = Some(world.now),
            Request::Put { epoch, key, entry, origin: Origin::Accept } if is_first => {
                let sets = self.moves.write_sets(*epoch, key.token());
                let (found, expected) = exchange.wrong_accept((task, attempt), entry, sets)?;
                let subject = format!("sends an accept of {}", shown(key));
                return Some(
                    Violation::new(Invariant::Kv14, subject, found, expected).by(&[sent.from]),
                );
            }
            _ => {}
        }
        // An update may wait for its turn, or after a defeat.
        if exchange.prepared.is_some() {
            return None;
        }

        let subject = || format!("sends '{}' of {}", sent.name(), shown(&client.request.key));
        if world.now == client.started
            && exchange.answers.is_empty()
            && let Some(owners) =
                self.moves.stable_owners(request.epoch(), client.request.key.token())
            && let Some((found, expected)) = wrong_first_request(world, sent, client, owners)
        {
            return Some(
                Violation::new(Invariant::Kv6, subject(), found, expected).by(&[sent.from]),
            );
        }

        let is_by_timer = world.now != client.started && world.now != exchange.answered_at;
        if !is_by_timer || !exchange.is_well(world, client) {
            return None;
        }
        let waited = world.now.since(client.started);
        let (found, expected) = if waited < WIDEN_AFTER {
            (
                format!("a retry after {} us", waited.as_micros()),
                format!("none before {}", WIDEN_AFTER.as_micros()),
            )
        } else if was_idle {
            ("a wait for a timer".to_owned(), "none, since every request was answered".to_owned())
        } else {
            return None;
        };
        Some(Violation::new(Invariant::Av3, subject(), found, expected).by(&[sent.from]))
    }

    /// Returns true if an update did not begin at once, or has needed a second ballot, or if a
    /// request was blocked.
    pub(super) fn is_contended(&self, operation: OperationId) -> bool {
        let Some(exchange) = self.exchanges.get(&operation) else { return false };
        exchange.prepared > Some(exchange.started) || exchange.has_steps
    }

    /// Returns true if an update has had its turn only just before its deadline, and rare branches
    /// have then made the coordinator take all replicas for dead. It has sent nothing, so
    /// [`Watcher::is_contended`] cannot tell.
    pub(super) fn has_missed_its_turn(&self, answer: &ClientAnswer) -> bool {
        let Some(exchange) = self.exchanges.get(&answer.operation) else { return false };
        answer.is_update
            && answer.outcome.is_ok()
            && exchange.had_rare_branches
            && exchange.requests.is_empty()
    }

    fn wrong_update(&self, exchange: &Exchange, answer: &ClientAnswer) -> Option<Mismatch> {
        answer.effect.as_ref()?;
        let Some(entry) = &answer.written else { return mismatch("no accept", "one") };
        let last = exchange.round();
        let voters = exchange.answers.iter().filter(|(_, round, answer)| {
            Some(*round) == last
                && matches!(answer, Ok(Reply::Stored { ballot, .. }) if *ballot <= entry.version)
        });
        let sets = self.moves.write_sets(answer.planned.epoch, answer.key.token());
        too_few_votes(&voters.map(|(node, ..)| *node).collect(), sets)
    }

    /// Describes a read in [`Stage::ReadBoth`] that lacks the quorum of one of the two rings.
    fn unread_ring(&self, exchange: &Exchange, answer: &ClientAnswer) -> Option<Mismatch> {
        let epoch = answer.planned.epoch;
        let (stage, _) = self.moves.record(epoch)?.change.as_ref()?;
        // A get that enters this stage during its write-back does not read again.
        if *stage != Stage::ReadBoth || exchange.read_epoch != epoch {
            return None;
        }
        let has_replied = |node| exchange.versions().any(|(replica, _)| replica == node);
        let mut sets = self.moves.write_sets(epoch, answer.key.token());
        let (replies, needed) =
            sets.find_map(|owners| shortfall(answer.level, &owners, has_replied))?;
        mismatch(format!("replies from {replies} of the replicas in one ring"), needed)
    }

    fn wrong_plan(&self, answer: &ClientAnswer, client: &PendingClient) -> Option<Mismatch> {
        let request = &client.request;
        let is_write = match request.op {
            ClientOp::Get => false,
            ClientOp::Put { .. } | ClientOp::Change { .. } | ClientOp::Transaction(_) => true,
            // A delete may fail before it writes.
            ClientOp::Delete => answer.is_write || answer.written.is_some(),
        };
        if (&answer.key, answer.level, answer.is_write) != (&request.key, request.level, is_write) {
            return mismatch("another key, level or action", "those of the request");
        }

        let (epoch, replicas) = (answer.planned.epoch, answer.planned.replicas);
        if answer.outcome.is_err() || replicas.is_empty() || self.moves.record(epoch).is_none() {
            return None;
        }
        let sets = || self.moves.write_sets(epoch, request.key.token());
        let quorum = needed(request.level, &replicas);
        if !sets().any(|owners| owners == replicas) {
            mismatch("other replicas", format!("the owners at epoch {}", epoch.0))
        } else if usize::from(answer.planned.needed).min(replicas.len()) != quorum {
            mismatch(format!("a quorum of {}", answer.planned.needed), quorum)
        } else {
            None
        }
    }
}

impl Exchange {
    /// Returns true if nothing has kept the operation from its shortest path.
    fn is_well(&self, world: &WorldView, client: &PendingClient) -> bool {
        let is_undisturbed =
            world.network_sound_since().is_some_and(|since| since < client.started);
        self.began_well
            && is_undisturbed
            && world.faults.last_disruption < client.started
            && !self.has_refusal()
            && is_all_well(world, client)
    }

    fn has_refusal(&self) -> bool {
        self.answers.iter().any(|(.., answer)| answer.is_err())
    }

    /// Returns the last round. A delete's read may still repair a replica, but its task is the
    /// earlier one.
    fn round(&self) -> Option<Round> {
        self.requests.iter().map(|(_, round, _)| *round).max()
    }

    /// Returns the replicas that have confirmed the write of the last round.
    fn confirmed(&self) -> NodeList {
        let last = self.round();
        let answers = self.answers.iter().filter(|(_, round, _)| Some(*round) == last);
        answers
            .filter(|(.., answer)| matches!(answer, Ok(Reply::Stored { .. })))
            .map(|(node, ..)| *node)
            .collect()
    }

    /// Returns the answers to reads: each replica, and its version.
    fn versions(&self) -> impl Iterator<Item = (NodeId, Option<Version>)> {
        self.answers.iter().filter_map(|(node, _, answer)| match answer {
            Ok(Reply::Value { entry, .. }) => {
                Some((*node, entry.as_ref().map(|entry| entry.version)))
            }
            Ok(Reply::Version { version, .. }) => Some((*node, *version)),
            _ => None,
        })
    }

    /// Returns the entries that replicas have sent.
    fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.answers.iter().filter_map(|(.., answer)| match answer {
            Ok(Reply::Value { entry, .. }) => entry.as_ref(),
            _ => None,
        })
    }

    /// Describes an accept that the answers to its prepare do not allow. `sets` are the replica
    /// sets of its epoch.
    fn wrong_accept(
        &self,
        round: Round,
        entry: &Entry,
        sets: impl Iterator<Item = Replicas>,
    ) -> Option<Mismatch> {
        // A replica may answer a repeated prepare with a newer entry. Its first answer counts.
        let mut heard = BTreeSet::new();
        let mut votes = Vec::new();
        for (node, of, answer) in &self.answers {
            let is_final =
                !matches!(answer, Ok(Reply::Fenced { .. }) | Err(Refusal::Behind { .. }));
            if *of != round || !is_final || !heard.insert(*node) {
                continue;
            }
            let Ok(Reply::Value { entry: held, floor, ballot, .. }) = answer else { continue };
            let (version, id) = match held {
                Some(held) => (held.version, held.id()),
                None => (*floor, *floor),
            };
            if *ballot == entry.version && version <= entry.version {
                votes.push((*node, version, id));
            }
        }
        if let Some(wrong) = too_few_votes(&votes.iter().map(|(node, ..)| *node).collect(), sets) {
            return Some(wrong);
        }

        let (.., newest) = votes.iter().max_by_key(|(_, version, _)| *version)?;
        let before = entry.lineage.as_ref()?.ids().iter().find(|id| **id != entry.version);
        if before == Some(newest) {
            return None;
        }
        mismatch(
            format!("a successor of {}", shown_version(before.copied())),
            format!("one of {newest}"),
        )
    }

    /// Describes the success of a put or a get at a majority that rests on replies with a higher
    /// ballot.
    fn wrong_votes(&self, answer: &ClientAnswer) -> Option<Mismatch> {
        if !is_majority(answer.level) {
            return None;
        }
        let replies = || {
            self.answers.iter().filter_map(|(node, _, answer)| Some((*node, answer.as_ref().ok()?)))
        };
        let version = match answer.outcome.as_ref().ok()? {
            Outcome::Stored { version, .. } => *version,
            Outcome::Found { entry, .. } => {
                // A ballot at or below a floor can no longer be accepted.
                let floors = replies().filter_map(|(_, reply)| match reply {
                    Reply::Value { floor, .. } | Reply::Version { floor, .. } => Some(*floor),
                    _ => None,
                });
                floors.chain(entry.as_ref().map(|entry| entry.version)).max()?
            }
            _ => return None,
        };
        let voters =
            replies().filter(|(_, reply)| reply.ballot().is_some_and(|ballot| ballot <= version));
        too_few_votes(
            &voters.map(|(node, _)| node).collect(),
            std::iter::once(answer.planned.replicas),
        )
    }

    fn wrong_stored(
        &self,
        world: &WorldView,
        answer: &ClientAnswer,
        version: Version,
        acks: &NodeList,
    ) -> Option<Mismatch> {
        let written = answer.written.as_ref().map(|entry| entry.version);
        if written != Some(version) {
            return mismatch(shown_version(Some(version)), shown_version(written));
        }

        let last = self.round();
        let confirmed = self.confirmed();
        if !is_subset(acks, &confirmed) || !is_subset(&answer.confirmed, &confirmed) {
            return mismatch(
                "a replica that has not confirmed this version",
                "only those that have",
            );
        }
        if acks.len() < usize::from(answer.planned.needed) || !is_subset(acks, &answer.confirmed) {
            return mismatch(
                format!("{} confirmations", acks.len().min(answer.confirmed.len())),
                "all that were counted",
            );
        }

        let was_asked =
            |node| self.requests.iter().any(|(to, round, _)| *to == node && Some(*round) == last);
        let got_hint = |node| answer.hinted.contains(node) || answer.hint_dropped.contains(node);
        let is_left_out = |&node: &NodeId| !was_asked(node) && !got_hint(node);
        let replicas = answer.planned.all_replicas.as_slice();
        if world.config.hints.is_on && replicas.iter().any(is_left_out) {
            return mismatch("a replica without the write and without a hint", "none");
        }
        if answer.hinted.as_slice().iter().any(|node| acks.contains(*node)) {
            return mismatch("a hint for a replica that has confirmed", "none");
        }
        None
    }

    fn wrong_found(&self, acks: &NodeList) -> Option<Mismatch> {
        if is_subset(acks, &self.versions().map(|(node, _)| node).collect()) {
            return None;
        }
        mismatch("a replica that has not answered", "only those that have")
    }

    fn wrong_existed(&self, answer: &ClientAnswer, client: &PendingClient) -> Option<Mismatch> {
        let is_delete = matches!(client.request.op, ClientOp::Delete);
        if answer.existed {
            let has_value = is_delete && self.entries().any(|entry| entry.value.is_some());
            return if has_value {
                None
            } else {
                mismatch("that the key existed", "not, since no replica sent a value")
            };
        }

        let is_on_all =
            |entry: &Entry| self.versions().all(|(_, version)| version == Some(entry.version));
        let has_value = self
            .entries()
            .any(|entry| entry.value.is_some() && entry.expires.is_none() && is_on_all(entry));
        let is_wrong = is_delete && answer.is_write && has_value && !self.has_refusal();
        if is_wrong {
            mismatch("that the key did not exist", "that it did, since all replicas had a value")
        } else {
            None
        }
    }

    fn wrong_error(&self, world: &WorldView, client: &PendingClient) -> Option<Mismatch> {
        // A node that learns of its rollback ends all its operations. So does the last node when it
        // leaves.
        let has_stopped = world.hosts.has_lost_vote(client.coordinator)
            || world.topology.record().next_members().is_empty();
        let is_early = !world.has_passed(client.started, world.config.timeout) && !has_stopped;

        if is_early && !self.answers.iter().any(|(.., answer)| counts_as_refusal(answer)) {
            mismatch("an error before the deadline", "none, since no replica has refused")
        } else {
            None
        }
    }

    fn wrong_cost(
        &self,
        world: &WorldView,
        answer: &ClientAnswer,
        client: &PendingClient,
    ) -> Option<Mismatch> {
        // The read of a delete may have become an update.
        if !self.is_well(world, client) || self.prepared.is_some() {
            return None;
        }
        let took = world.now.since(client.started);
        if took > MAX_LATENCY {
            return mismatch(
                format!("a latency of {} us", took.as_micros()),
                format!("at most {} while all is well", MAX_LATENCY.as_micros()),
            );
        }
        // A slow read asks more replicas, and a put below a version from the future starts over.
        if took >= WIDEN_AFTER || self.round().is_some_and(|(_, attempt)| attempt > 0) {
            return None;
        }

        let puts = self.requests.iter().filter(|(.., question)| *question == Question::Put).count();
        let asked: NodeList = self
            .requests
            .iter()
            .filter(|(.., question)| *question != Question::Put)
            .map(|(node, ..)| *node)
            .collect();
        let agree = self.versions().all(|(_, it)| self.versions().all(|(_, other)| other == it));
        let (things, found, most) = match client.request.op {
            ClientOp::Put { .. } => ("puts", puts, answer.planned.replicas.len()),
            ClientOp::Get if agree && puts > 0 => ("repairs", puts, 0),
            ClientOp::Get => ("replicas asked", asked.len(), answer.planned.needed.into()),
            _ => return None,
        };
        if found <= most {
            return None;
        }
        mismatch(format!("{found} {things}"), format!("at most {most}"))
    }
}

/// Describes the first replica set in which the `voters` are no majority.
fn too_few_votes(voters: &NodeList, mut sets: impl Iterator<Item = Replicas>) -> Option<Mismatch> {
    let (votes, needed) =
        sets.find_map(|set| shortfall(Level::Quorum, &set, |node| voters.contains(node)))?;
    mismatch(format!("the votes of {votes} of the replicas"), needed)
}

/// Describes a request that goes against the coordinator's view of the `owners`.
fn wrong_first_request(
    world: &WorldView,
    sent: &Envelope,
    client: &PendingClient,
    owners: Replicas,
) -> Option<Mismatch> {
    let is_alive = |node: NodeId| world.hosts.is_believed_alive(sent.from, node);
    let alive = owners.as_slice().iter().filter(|node| is_alive(**node)).count();
    let quorum = needed(client.request.level, &owners);
    if alive < quorum {
        return mismatch(format!("{alive} live replicas in its view"), quorum);
    }
    // A rare branch takes live replicas for dead, and then the order among all dead ones decides.
    if is_alive(sent.to) || world.test_options.rare_branches {
        return None;
    }
    mismatch("a replica that it believes dead", "a live one")
}

/// Describes a refusal for too few live replicas that the coordinator's own view does not support.
fn wrong_refusal(
    world: &WorldView,
    answer: &ClientAnswer,
    client: &PendingClient,
) -> Option<Mismatch> {
    let Err(Unavailable::TooFewAlive(set)) = answer.outcome else { return None };
    let alive = set
        .replicas
        .as_slice()
        .iter()
        .filter(|node| world.hosts.is_believed_alive(client.coordinator, **node))
        .count();
    if alive < usize::from(set.need) {
        return None;
    }
    mismatch(format!("{alive} live replicas in its view"), format!("fewer than {}", set.need))
}

/// Returns true if an answer may keep its replica from counting.
fn counts_as_refusal(answer: &Result<Reply, Refusal>) -> bool {
    match answer {
        // A newer version from the future counts as a refusal, and so does a ballot.
        Ok(Reply::Stored { newer, ballot, .. }) => newer.is_some() || *ballot > Version::ZERO,
        Ok(_) => false,
        Err(_) => true,
    }
}

/// Returns true if nothing is lost or delayed, the ring stands still, and the coordinator knows
/// that the replicas are sound.
fn is_all_well(world: &WorldView, client: &PendingClient) -> bool {
    let WorldView { config, test_options, .. } = world;
    let is_sound = |node: &NodeId| {
        let is_current = world
            .hosts
            .sound_replica(*node)
            .is_some_and(|replica| replica.topology_epoch() == client.epoch);
        is_current
            && world.hosts.is_readable(*node)
            && world.hosts.is_believed_alive(client.coordinator, *node)
    };
    world.faults.delay_nothing(world.network)
        && config.latency == Latency::NETWORK
        && !test_options.rare_branches
        && config.capacity.is_none()
        && config.miss_cost <= Duration::MILLISECOND
        && config.hedge == Some(WIDEN_AFTER)
        && world.topology.epoch() == client.epoch
        && world.topology.stage().is_none()
        && world.topology.replicas(client.request.key.token()).as_slice().iter().all(is_sound)
}

fn is_subset(some: &NodeList, all: &NodeList) -> bool {
    some.as_slice().iter().all(|node| all.contains(*node))
}

fn mismatch(found: impl ToString, expected: impl ToString) -> Option<Mismatch> {
    Some((found.to_string(), expected.to_string()))
}

/// Twice the time of the longest operation: a delete that reads, fetches, repairs and writes, and
/// each time waits for two syncs. It is half of the time after which a request is repeated.
const MAX_LATENCY: Duration = Duration::from_millis(25);
