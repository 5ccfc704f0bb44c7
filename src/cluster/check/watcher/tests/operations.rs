//! Each check of an operation gets the true messages of one, and then an answer or a request that is wrong.

use super::*;
use crate::cluster::world::observation::{Observation, Sink};
use crate::node::ClientAnswer;
use crate::protocol::envelope::TaskId;
use crate::protocol::operation::{FailureReason, MissingReplicas, NodeList, Outcome, Unavailable};
use crate::ring::topology::Need;

/// Runs an operation at quorum on node A, and keeps its answer from the client. Returns the cluster at that moment.
fn decided(op: ClientOp) -> (Cluster, ClientAnswer) {
    let mut cluster = cluster();
    let options = RequestOptions { via: Some("a".to_owned()), ..RequestOptions::default() };
    cluster.start_op(Key::new(b"1").unwrap(), op, &options).unwrap();
    loop {
        let (at, event) = cluster.world.queue.pop().unwrap();
        cluster.world.now = at;
        let (envelope, number) = match event {
            SimEvent::Arrive { envelope, number, .. }
                if matches!(*envelope, Envelope { to: A, body: Body::Answer(_), .. }) =>
            {
                (envelope, number)
            }
            other => {
                cluster.play(other);
                continue;
            }
        };

        cluster.world.deliver(envelope, false, number, &mut cluster.observers);
        let mut outputs = Vec::new();
        cluster.world.step_node(A, |node, _| node.swap_outputs(&mut outputs));
        for output in outputs {
            match output {
                NodeOutput::Answer(answer) => return (cluster, *answer),
                NodeOutput::Conclusion(..) => unreachable!("no key has an intent"),
                NodeOutput::Send(envelope) => cluster.world.send(Box::new(envelope), &mut cluster.observers),
                NodeOutput::Event(event) => {
                    cluster.observers.observe(&cluster.world, Observation::Reported { node: A, event: &event })
                }
            }
        }
        cluster.handle_outputs(A);
    }
}

type Change = fn(&mut ClientAnswer);

/// Asserts that the true answer passes, and that each change of it is found, with these words.
#[track_caller]
fn assert_finds(op: ClientOp, changes: &[(Change, &str)]) {
    let (mut cluster, answer) = decided(op);
    assert_eq!(check(&mut cluster, &answer), "");
    for (change, words) in changes {
        let mut wrong = answer.clone();
        change(&mut wrong);
        let found = check(&mut cluster, &wrong);
        assert!(found.contains(words), "{words}: {found}");
    }
}

fn check(cluster: &mut Cluster, answer: &ClientAnswer) -> String {
    let client = &cluster.world.clients.open[&answer.operation];
    cluster.observers.checkers.check_outcome(&cluster.world, answer, client);
    take_violations(cluster)
}

fn take_violations(cluster: &mut Cluster) -> String {
    cluster.observers.checkers.violations.0.drain(..).map(|(_, what)| what).collect()
}

fn put() -> ClientOp {
    ClientOp::Put { value: Some(b"new"[..].into()), expires: None }
}

fn stranger() -> NodeList {
    [NodeId(9)].into_iter().collect()
}

fn failed(reason: FailureReason) -> Result<Outcome, Unavailable> {
    Ok(Outcome::Indeterminate(MissingReplicas { needed: 2, acks: NodeList::NONE, missing: vec![(B, reason)] }))
}

#[test]
fn answer_to_a_put_agrees_with_the_replicas() {
    fn stored(answer: &mut ClientAnswer) -> (&mut Version, &mut NodeList, &mut Option<Version>) {
        let Ok(Outcome::Stored { version, acks, newer }) = &mut answer.outcome else { panic!("another outcome") };
        (version, acks, newer)
    }
    assert_finds(
        put(),
        &[
            (|it| it.is_write = false, "KV-13 a: answers a client about 1: found another key, level or action"),
            (|it| it.planned.replicas = [NodeId(9)].into_iter().collect(), "found other replicas"),
            (|it| it.planned.needed = 1, "found a quorum of 1, expected 2"),
            (|it| *stored(it).0 = Version::ZERO, "found version 0"),
            (|it| *stored(it).1 = stranger(), "has not confirmed this version"),
            (|it| it.confirmed = NodeList::NONE, "found 0 confirmations"),
            (|it| it.planned.all_replicas = stranger(), "without the write and without a hint"),
            (|it| it.hinted = it.confirmed, "a hint for a replica that has confirmed"),
            (|it| *stored(it).2 = Some(Version::ZERO), "as the newer one, expected no version"),
            (|it| it.existed = true, "found that the key existed"),
            (|it| it.outcome = failed(FailureReason::ReadOnly), "found the reason ReadOnly for b"),
            (|it| it.outcome = failed(FailureReason::NoAnswer), "an error before the deadline"),
            (|it| it.outcome = Err(Unavailable::TooFewAlive(Need { replicas: it.planned.replicas, need: 2 })), "KV-6"),
        ],
    );
}

#[test]
fn answer_to_a_read_agrees_with_the_replicas() {
    fn found(answer: &mut ClientAnswer) -> (&mut NodeList, &mut NodeList) {
        let Ok(Outcome::Found { acks, repaired, .. }) = &mut answer.outcome else { panic!("another outcome") };
        (acks, repaired)
    }
    fn reverse(nodes: &mut NodeList) {
        *nodes = nodes.as_slice().iter().rev().copied().collect();
    }
    assert_finds(
        ClientOp::Get,
        &[
            (|it| *found(it).0 = stranger(), "a replica that has not answered"),
            (|it| *found(it).1 = stranger(), "a repair or a version that no replica has reported"),
            (|it| it.versions_seen = 2, "a repair or a version that no replica has reported"),
            (|it| it.versions_seen = 0, "found no version seen"),
            (|it| reverse(found(it).0), "expected the one that sent the value"),
        ],
    );
    assert_finds(ClientOp::Delete, &[(|it| it.existed = false, "found that the key did not exist")]);
}

#[test]
fn operation_without_faults_is_fast_and_asks_once() {
    let (mut cluster, answer) = decided(put());
    let repeat = |cluster: &mut Cluster, after| {
        cluster.world.now = cluster.world.now.plus(after);
        let (key, entry) = (answer.key.clone(), answer.written.clone().unwrap());
        let request =
            Request::Put { epoch: answer.planned.epoch, key, entry, origin: crate::protocol::message::Origin::Client };
        let request_id =
            RequestId::Task { run: RunId(0), task: TaskId(0), operation: answer.operation, attempt: 0, sent: Time(0) };
        let to = answer.planned.replicas.as_slice()[0];
        let envelope =
            Envelope { from: A, run: RunId(0), log: None, future: None, to, request_id, body: Body::Request(request) };
        cluster.observers.checkers.observe(&cluster.world, Observation::Sent { envelope: &envelope, number: 0 });
        take_violations(cluster)
    };

    assert!(repeat(&mut cluster, Time(1)).contains("found a retry after"));
    assert!(check(&mut cluster, &answer).contains("found 3 puts, expected 2"));
    cluster.world.now = cluster.world.now.plus(Time(25_000));
    assert!(check(&mut cluster, &answer).contains("found a latency of"));

    let (mut cluster, _) = decided(put());
    assert!(repeat(&mut cluster, Time(10_000)).contains("found a wait for a timer"));
}

#[test]
fn short_fault_excuses_no_timeout() {
    let is_excused = |fault: fn(&mut Cluster), lasts: Time| {
        let (mut cluster, mut answer) = decided(put());
        answer.outcome = failed(FailureReason::NoAnswer);
        fault(&mut cluster);
        let started = cluster.now();
        cluster.advance(lasts);
        cluster.heal(crate::api::HealScope::All);
        cluster.advance(Time::SECOND.since(lasts));
        cluster.observers.checkers.check_available(&cluster.world, A, &answer, (started, answer.planned.epoch));
        !take_violations(&mut cluster).contains("AV-1")
    };
    let cut: fn(&mut Cluster) = |cluster| {
        cluster.partition(&[vec!["a".to_owned()], vec!["b".to_owned(), "c".to_owned()]], false).unwrap();
    };
    assert_eq!([400_000, 600_000].map(|lasts| is_excused(cut, Time(lasts))), [false, true]);
    assert!(!is_excused(|cluster| _ = cluster.set_latency(Latency::Constant { ms: 50.0 }), Time(900_000)));
    assert!(is_excused(|cluster| _ = cluster.set_latency(Latency::Constant { ms: 51.0 }), Time(900_000)));
    assert!(!is_excused(|cluster| _ = cluster.slow("a", 20.0), Time(900_000)));
    assert!(is_excused(|cluster| _ = cluster.slow("a", 21.0), Time(900_000)));
}
