//! Each check of an operation gets the true messages of one, and then an answer or a request that
//! is wrong.

use std::fmt;

use kvsim_core::node::{ClientAnswer, ClientOp};
use kvsim_core::protocol::envelope::TaskId;
use kvsim_core::protocol::message::Refusal;
use kvsim_core::protocol::operation::{
    FailureReason, MAX_NEW_VERSIONS, MissingReplicas, NodeList, Outcome, Unavailable,
};
use kvsim_core::ring::topology::Need;
use kvsim_core::types::Violation;
use kvsim_sim::api::latency::Latency;
use kvsim_sim::api::{Fault, FaultInjection, HealScope};

use super::*;

/// Runs an operation at quorum on node A. At the moment of its outcome, `act` is called instead of
/// the watcher.
fn decided(
    op: ClientOp,
    act: impl FnOnce(&mut Watcher, &WorldView, &ClientAnswer) + Send + 'static,
) -> (Cluster, ClientAnswer) {
    let mut cluster = cluster();
    let watcher = take_watcher(&mut cluster);
    cluster.rig().replace_observer(Some(Box::new(Interceptor {
        watcher,
        act: Some(Box::new(act)),
        answer: None,
    })));

    let options = RequestOptions { via: Some("a".to_owned()), ..RequestOptions::default() };
    match op {
        ClientOp::Put { value, .. } => _ = cluster.put("1", value.unwrap(), &options).unwrap(),
        ClientOp::Get => _ = cluster.get("1", &options).unwrap(),
        ClientOp::Delete => _ = cluster.delete("1", &options).unwrap(),
        ClientOp::Change { .. } | ClientOp::Transaction(_) => unreachable!("no test asks for that"),
    }

    let observer: Box<dyn Any> = cluster.rig().replace_observer(None).unwrap();
    let Interceptor { watcher, answer, .. } = *observer.downcast().unwrap();
    cluster.rig().replace_observer(Some(watcher));
    assert_eq!(caught(&cluster), [""; 0]);
    (cluster, answer.unwrap())
}

/// Stands between a cluster and its watcher, and keeps the first outcome of an operation from the
/// watcher.
struct Interceptor {
    watcher: Box<Watcher>,
    act: Option<Act>,
    answer: Option<ClientAnswer>,
}

type Act = Box<dyn FnOnce(&mut Watcher, &WorldView, &ClientAnswer) + Send>;

impl Observer for Interceptor {
    fn observe(&mut self, world: &WorldView, observation: Observation) -> Vec<Violation> {
        if let Observation::Decided { answer, .. } = observation
            && let Some(act) = self.act.take()
        {
            act(&mut self.watcher, world, answer);
            self.answer = Some(answer.clone());
            return Vec::new();
        }
        self.watcher.observe(world, observation)
    }

    fn check(&self, world: &WorldView, report: &mut CheckReport) {
        self.watcher.check(world, report);
    }

    fn has_held(&self, node: NodeId, key: &Key, version: Version) -> bool {
        self.watcher.has_held(node, key, version)
    }
}

impl fmt::Debug for Interceptor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.watcher.fmt(f)
    }
}

type Change = fn(&mut ClientAnswer);

/// Asserts that the true answer passes, and that each change of it is found, with these words.
fn assert_finds(op: ClientOp, changes: &[(Change, &'static str)]) {
    let changes = changes.to_vec();
    decided(op, move |watcher, world, answer| {
        assert_eq!(check(watcher, world, answer), "");
        for (change, words) in changes {
            let mut wrong = answer.clone();
            change(&mut wrong);
            let found = check(watcher, world, &wrong);
            assert!(found.contains(words), "{words}: {found}");
        }
    });
}

fn check(watcher: &mut Watcher, world: &WorldView, answer: &ClientAnswer) -> String {
    watcher.check_outcome(world, answer, world.client(answer.operation).unwrap());
    take_findings(watcher, world).concat()
}

/// Returns a view in which `time` more has passed.
fn later<'a>(world: &WorldView<'a>, time: Duration) -> WorldView<'a> {
    let mut later = *world;
    later.now = world.now + time;
    later
}

fn put() -> ClientOp {
    ClientOp::Put { value: Some(b"new"[..].into()), expires: None }
}

fn stranger() -> NodeList {
    [NodeId(9)].into_iter().collect()
}

fn timed_out() -> Result<Outcome, Unavailable> {
    Ok(Outcome::Indeterminate(MissingReplicas {
        needed: 2,
        acks: NodeList::NONE,
        missing: vec![(B, FailureReason::NoAnswer)],
    }))
}

#[test]
fn answer_to_a_put_agrees_with_the_replicas() {
    fn stored(answer: &mut ClientAnswer) -> (&mut Version, &mut NodeList) {
        let Ok(Outcome::Stored { version, acks, .. }) = &mut answer.outcome else {
            panic!("another outcome")
        };
        (version, acks)
    }

    assert_finds(
        put(),
        &[
            (
                |it| it.is_write = false,
                "KV-13 a: answers a client about 1: found another key, level or action",
            ),
            (|it| it.planned.replicas = [NodeId(9)].into_iter().collect(), "found other replicas"),
            (|it| it.planned.needed = 1, "found a quorum of 1, expected 2"),
            (|it| *stored(it).0 = Version::ZERO, "found version 0"),
            (|it| *stored(it).1 = stranger(), "has not confirmed this version"),
            (|it| it.confirmed = NodeList::NONE, "found 0 confirmations"),
            (|it| it.planned.all_replicas = stranger(), "without the write and without a hint"),
            (|it| it.hinted = it.confirmed, "a hint for a replica that has confirmed"),
            (|it| it.existed = true, "found that the key existed"),
            (|it| it.outcome = timed_out(), "an error before the deadline"),
            (
                |it| {
                    it.outcome = Err(Unavailable::TooFewAlive(Need {
                        replicas: it.planned.replicas,
                        need: 2,
                    }))
                },
                "KV-6",
            ),
        ],
    );
}

#[test]
fn answer_to_a_read_agrees_with_the_replicas() {
    fn acks(answer: &mut ClientAnswer) -> &mut NodeList {
        let Ok(Outcome::Found { acks, .. }) = &mut answer.outcome else {
            panic!("another outcome")
        };
        acks
    }
    assert_finds(
        ClientOp::Get,
        &[(|it| *acks(it) = stranger(), "a replica that has not answered")],
    );
    assert_finds(
        ClientOp::Delete,
        &[(|it| it.existed = false, "found that the key did not exist")],
    );
}

#[test]
fn operation_without_faults_is_fast_and_asks_once() {
    fn repeat(watcher: &mut Watcher, world: &WorldView, answer: &ClientAnswer) -> String {
        let (key, entry) = (answer.key.clone(), answer.written.clone().unwrap());
        let request =
            Request::Put { epoch: answer.planned.epoch, key, entry, origin: Origin::Client };
        let request_id = RequestId::Task {
            run: RunId(0),
            task: TaskId(0),
            operation: answer.operation,
            attempt: 0,
            sent: Time(0),
        };
        let to = answer.planned.replicas.as_slice()[0];
        let envelope = Envelope { request_id, ..envelope(A, to, Body::Request(request)) };
        watcher.on_observation(world, Observation::Sent { envelope: &envelope, number: 0 });
        take_findings(watcher, world).concat()
    }

    decided(put(), |watcher, world, answer| {
        let world = &later(world, Duration::from_micros(1));
        assert!(repeat(watcher, world, answer).contains("found a retry after"));
        assert!(check(watcher, world, answer).contains("found 3 puts, expected at most 2"));
        assert!(
            check(watcher, &later(world, Duration::from_millis(25)), answer)
                .contains("found a latency of")
        );
    });
    decided(put(), |watcher, world, answer| {
        assert!(
            repeat(watcher, &later(world, Duration::from_millis(10)), answer)
                .contains("found a wait for a timer")
        );
    });
}

#[test]
fn short_fault_excuses_no_timeout() {
    let is_excused = |fault: fn(&mut Cluster), lasts: Duration| {
        let (mut cluster, mut answer) = decided(put(), |_, _, _| {});
        answer.outcome = timed_out();
        fault(&mut cluster);
        let started = cluster.now();
        cluster.advance(lasts);
        cluster.heal(HealScope::All);
        cluster.advance(Duration::SECOND - lasts);
        with_watcher(&mut cluster, |watcher, world| {
            watcher.check_available(world, A, &answer, (started, answer.planned.epoch))
        });
        !caught(&cluster).contains(&"AV-1")
    };

    let cut: fn(&mut Cluster) = |cluster| {
        cluster.partition(&[vec!["a"], vec!["b", "c"]]).unwrap();
    };
    assert_eq!(
        [400_000, 600_000].map(|lasts| is_excused(cut, Duration::from_micros(lasts))),
        [false, true]
    );
    assert!(!is_excused(
        |cluster| _ = cluster.inject(Fault::Latency(Latency::Constant { ms: 50.0 })).unwrap(),
        Duration::from_millis(900)
    ));
    assert!(is_excused(
        |cluster| _ = cluster.inject(Fault::Latency(Latency::Constant { ms: 51.0 })).unwrap(),
        Duration::from_millis(900)
    ));
    assert!(!is_excused(|cluster| _ = cluster.slow("a", 20.0), Duration::from_millis(900)));
    assert!(is_excused(|cluster| _ = cluster.slow("a", 21.0), Duration::from_millis(900)));
}

/// After a short partition a put must succeed by a re-send, unless old answers make its replicas
/// look busy.
#[test]
fn late_answers_excuse_only_resends() {
    let is_excused = |is_cut: bool, age_ms: u64, arrives_before_put: bool| {
        let (mut cluster, mut answer) = decided(put(), |_, _, _| {});
        answer.outcome = timed_out();
        let deliver_old_answers = |cluster: &mut Cluster| {
            with_watcher(cluster, |watcher, world| {
                let sent = world.monotonic() - Duration::from_millis(age_ms);
                let request_id = RequestId::Task {
                    run: RunId(0),
                    task: TaskId(0),
                    operation: answer.operation,
                    attempt: 0,
                    sent,
                };
                for replica in
                    answer.planned.replicas.as_slice().iter().filter(|replica| **replica != A)
                {
                    let body = Body::Answer(Err(Refusal::Stopped));
                    watcher.note_if_late(
                        world,
                        &Envelope { request_id, ..envelope(*replica, A, body) },
                    );
                }
            });
        };

        if arrives_before_put {
            deliver_old_answers(&mut cluster);
        }
        cluster.advance(Duration::from_millis(1));
        if is_cut {
            cluster.partition(&[vec!["a"], vec!["b", "c"]]).unwrap();
        }
        let started = cluster.now();
        cluster.advance(Duration::from_millis(400));
        cluster.heal(HealScope::All);
        if !arrives_before_put {
            deliver_old_answers(&mut cluster);
        }
        cluster.advance(Duration::from_millis(600));
        !is_unavailable(&mut cluster, &answer, started, &[])
    };
    assert!(is_excused(true, 501, false));
    assert!(!is_excused(true, 500, false), "these answers are not late");
    assert!(!is_excused(true, 501, true), "the late answers have ended before the put");
    assert!(!is_excused(false, 501, false), "its first requests could get through");
}

#[test]
fn aborted_join_excuses_only_later_requests() {
    let is_excused = |aborted_after_ms: u64| {
        let (mut cluster, mut answer) = decided(put(), |_, _, _| {});
        answer.outcome = timed_out();
        let aborted = cluster.now() + Duration::from_millis(aborted_after_ms);
        with_watcher(&mut cluster, |watcher, _| watcher.aborted_joins.insert(A, aborted));
        cluster.advance(Duration::from_millis(2));
        let started = cluster.now();
        cluster.advance(Duration::SECOND);
        !is_unavailable(&mut cluster, &answer, started, &[])
    };
    assert!(is_excused(1));
    assert!(!is_excused(3), "the members still hear a joiner that has clients");
}

/// Returns true if AV-1 reports a put that ends now, and of which a floor has just `refused` these
/// versions.
fn is_unavailable(
    cluster: &mut Cluster,
    answer: &ClientAnswer,
    started: Time,
    refused: &[Version],
) -> bool {
    with_watcher(cluster, |watcher, world| {
        watcher.overtaken.insert(
            answer.operation,
            refused.iter().map(|version| (*version, world.now)).collect(),
        );
        watcher.check_available(world, A, answer, (started, answer.planned.epoch));
        watcher.findings.drain(..).any(|finding| finding.invariant == Invariant::Av1)
    })
}

/// On a single node, repairs and clears can follow each other so fast that they overtake all
/// versions of one put.
#[test]
fn put_may_fail_if_each_of_its_versions_is_overtaken() {
    let (mut cluster, mut answer) = decided(put(), |_, _, _| {});
    answer.outcome = Ok(Outcome::Failed(MissingReplicas {
        needed: 2,
        acks: NodeList::NONE,
        missing: Vec::new(),
    }));
    let last = answer.written.as_ref().unwrap().version;
    let earlier = (0..MAX_NEW_VERSIONS).map(|time| Version { time: Time(time.into()), ..last });
    let versions: Vec<_> = earlier.chain([last]).collect();

    let started = cluster.now();
    assert!(!is_unavailable(&mut cluster, &answer, started, &versions));
    assert!(
        is_unavailable(&mut cluster, &answer, started, &versions[1..]),
        "it could have taken another version"
    );

    answer.retried_for_skew = true;
    assert!(!is_unavailable(&mut cluster, &answer, started, &versions[1..]), "one was hidden");
    assert!(is_unavailable(&mut cluster, &answer, started, &versions[2..]));
}

/// A floor overtakes a put. The clocks step back just before its deadline, so its new version has
/// no time for a retry.
#[test]
fn overtaken_put_may_time_out_if_clocks_step_back() {
    let (mut cluster, mut answer) = decided(put(), |_, _, _| {});
    answer.outcome = timed_out();
    let started = cluster.now();
    cluster.rig().skew_all(1_000_000);
    cluster.advance(cluster.config().timeout);
    assert!(is_unavailable(&mut cluster, &answer, started, &[Version::ZERO]));

    cluster.rig().skew_all(0);
    assert!(!is_unavailable(&mut cluster, &answer, started, &[Version::ZERO]));
    assert!(is_unavailable(&mut cluster, &answer, started, &[]), "no floor has held it up");
}

#[test]
fn detects_non_quorum_read_with_replicas_down() {
    let (mut cluster, answer) = decided(ClientOp::Get, |_, _, _| {});
    ["a", "b", "c"].into_iter().for_each(|node| cluster.kill(node).unwrap());
    let written = cluster.world_view().acks.due(&answer.key).unwrap();
    with_watcher(&mut cluster, |watcher, _| watcher.on_returned(A, &answer, written));
    assert_eq!(caught(&cluster), [""; 0]);
    with_watcher(&mut cluster, |watcher, _| watcher.on_returned(A, &answer, Version::MAX));
    assert_eq!(caught(&cluster), ["KV-5"]);
}
