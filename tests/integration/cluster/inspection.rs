//! Read-only inspection of a cluster: plans, ownership, metrics and `explain` traces.

use kvsim::command::split::statements;
use kvsim::command::{Response, execute, parse};
use kvsim::simulator::{OpReport, RequestOptions};
use kvsim::{Cluster, Level};
use kvsim_core::ring::topology::Stage;
use kvsim_core::types::{CacheMode, Duration};
use kvsim_sim::api::{
    Explanation, Inspection, MessageEnd, MessageKind, NodeState, PlannedMember, TracedMessage,
};

use super::{at, cluster_of, fill, small};

const PLAIN: RequestOptions =
    RequestOptions { level: None, via: None, ttl: None, cache: CacheMode::Fill };

#[test]
fn plan_predicts_change_without_side_effects() {
    let mut cluster = cluster_of(4, small(1));
    fill(&mut cluster, 500);
    let (hash, now) = (cluster.inspect().event_hash(), cluster.now());

    let joining = cluster.inspect().plan_joins(&["node5"], 2.0, None).unwrap().remove(0);
    assert_eq!((cluster.inspect().event_hash(), cluster.now()), (hash, now));

    let added = cluster.add_node("node5", 2.0).unwrap();
    let leaving = cluster.inspect().plan_removals(&["node2"]).unwrap().remove(0);
    let removed = cluster.remove_node("node2").unwrap();

    for (plan, done) in [(&joining, &added), (&leaving, &removed)] {
        let planned = &plan.change;
        assert_eq!(planned.nodes, done.nodes);
        assert_eq!(
            (planned.tokens, planned.moved_keys, planned.copied, planned.minimum, planned.copies),
            (done.tokens, done.moved_keys, done.copied, done.minimum, done.copies)
        );
        assert_eq!(
            (planned.fair_share, planned.modulo_moved),
            (done.fair_share, done.modulo_moved)
        );
        let pairs = |report: &kvsim::simulator::RingChangeReport| {
            let pairs = report.pairs.iter();
            pairs
                .map(|pair| (pair.from.clone(), pair.to.clone(), pair.keys, pair.bytes))
                .collect::<Vec<_>>()
        };
        assert_eq!(pairs(planned), pairs(done));
    }

    assert!(joining.joins);
    assert!(!leaving.joins);
    let stats = cluster.inspect().stats();
    let after = (stats.cv, stats.max_over_mean);
    assert!((leaving.balance_after.0 - after.0).abs() < 1e-9);
    assert!((leaving.balance_after.1 - after.1).abs() < 1e-9);
}

/// Without concurrent writes, the plan matches the join for each pair of nodes, in keys and bytes.
/// With fewer nodes than replicas the joiner merges from all nodes, and the planned donor is not
/// the first to send.
#[test]
fn planned_transfers_match_actual_join() {
    for seed in 1..=12 {
        let mut cluster = cluster_of(1 + (seed % 5) as u32, small(seed));
        for key in 0..200_u64 {
            let value = "x".repeat((key * seed % 50) as usize);
            cluster.put(format!("key{key}"), value.as_bytes(), &at(Level::All)).unwrap();
        }
        let weight = if seed % 2 == 0 { 1.0 } else { 2.5 };

        let plan = cluster.inspect().plan_joins(&["joiner"], weight, None).unwrap().remove(0);
        let added = cluster.add_node("joiner", weight).unwrap();
        let told = |report: &kvsim::simulator::RingChangeReport| format!("{:?}", report.pairs);
        assert_eq!(told(&plan.change), told(&added), "seed {seed}");
        assert_eq!(
            (plan.change.copied, added.copied),
            (added.minimum, added.minimum),
            "seed {seed}"
        );
        assert_eq!(plan.bytes(), added.pairs.iter().map(|pair| pair.bytes).sum::<u64>());

        let receiver = plan.busiest_receiver().unwrap();
        assert_eq!(
            (&*receiver.id, receiver.keys, receiver.bytes),
            ("joiner", added.copied, plan.bytes())
        );
        let sender = plan.busiest_sender().unwrap();
        let most = added.pairs.iter().max_by_key(|pair| pair.bytes).unwrap();
        assert_eq!((&*sender.id, sender.bytes), (&*most.from, most.bytes));

        let stats = cluster.inspect().stats();
        assert!((plan.balance_after.1 - stats.max_over_mean).abs() < 1e-9, "seed {seed}");
    }
}

#[test]
fn ring_change_reports_progress() {
    let mut cluster = cluster_of(3, small(1));
    fill(&mut cluster, 100);
    assert!(cluster.inspect().change_under_way().is_none());

    cluster.start_add_node("node4", 1.0).unwrap();
    let mut seen = Vec::new();
    while let Some(change) = cluster.inspect().change_under_way() {
        assert_eq!(change.what, "node4 joins");
        if seen.last().is_none_or(|(stage, _)| *stage != change.stage) {
            seen.push((change.stage, change.percent));
        }
        assert!(cluster.step());
    }

    assert!(
        seen.iter().any(|(stage, percent)| *stage == Some(Stage::Copying) && *percent < 100),
        "{seen:?}"
    );
    assert!(seen.is_sorted_by_key(|(_, percent)| *percent), "{seen:?}");
}

#[test]
fn plan_lists_shares_before_and_after() {
    let mut cluster = cluster_of(3, small(1));
    cluster.kill("node2").unwrap();

    let plan = cluster.inspect().plan_joins(&["node0"], 1.0, None).unwrap().remove(0);
    let told: Vec<(&str, &str)> =
        plan.members.iter().map(|member| (&*member.id, member.status.name())).collect();
    assert_eq!(
        told,
        [("node0", "joining"), ("node1", "valid"), ("node2", "down"), ("node3", "valid")]
    );

    for share in [|member: &PlannedMember| member.ring, |member: &PlannedMember| member.pending] {
        let all: f64 = plan.members.iter().map(share).sum();
        assert!((all - 1.0).abs() < 1e-9, "{all}");
    }
    assert!(plan.members[0].ring == 0.0);
    assert!(plan.members[0].pending > 0.0);

    let plan = cluster.inspect().plan_removals(&["node3"]).unwrap().remove(0);
    assert_eq!((plan.members[2].status.name(), plan.members[2].pending), ("leaving", 0.0));
}

#[test]
fn plan_rejects_invalid_changes() {
    let mut cluster = cluster_of(1, small(1));
    cluster.put("apple", "1", &PLAIN).unwrap();
    assert_eq!(cluster.inspect().plan_joins(&["NODE1"], 1.0, None).unwrap_err().code(), "KV-E134");
    assert_eq!(cluster.inspect().plan_joins(&["../x"], 1.0, None).unwrap_err().code(), "KV-E132");
    assert_eq!(cluster.inspect().plan_removals(&["node9"]).unwrap_err().code(), "KV-E133");
    assert_eq!(cluster.inspect().plan_removals(&["node1"]).unwrap_err().code(), "KV-E302");
    cluster.start_add_node("node2", 1.0).unwrap();
    assert_eq!(cluster.inspect().plan_joins(&["node3"], 1.0, None).unwrap_err().code(), "KV-E301");
    assert_eq!(cluster.inspect().plan_removals(&["node1"]).unwrap_err().code(), "KV-E301");
}

#[test]
fn ownership_sums_to_replica_count() {
    let mut cluster = cluster_of(5, small(1));
    fill(&mut cluster, 20);

    let status = cluster.status_reports().unwrap();
    let owned: f64 = status.iter().map(|node| node.owns).sum();
    assert!((owned - 3.0).abs() < 1e-9, "{owned}");
    assert!(
        status
            .iter()
            .all(|status| status.node.state == NodeState::Up && status.node.store.log_bytes > 0)
    );

    let ring = cluster.ring_report();
    let (primary, effective) = ring
        .owners
        .iter()
        .fold((0.0, 0.0), |sum, owner| (sum.0 + owner.primary, sum.1 + owner.effective));
    assert!((primary - 1.0).abs() < 1e-9);
    assert!((effective - 3.0).abs() < 1e-9);
    assert_eq!(
        ring.tokens.len(),
        ring.owners.iter().map(|owner| usize::from(owner.tokens)).sum::<usize>()
    );
    assert!(ring.tokens.is_sorted_by_key(|token| token.token));

    let placement = cluster.locate("key1").unwrap();
    let token = ring.tokens.iter().find(|token| token.token == placement.token).unwrap();
    assert_eq!(token.replicas, placement.replicas);

    cluster.kill("node3").unwrap();
    let status = cluster.status_reports().unwrap();
    assert!(status[2].node.state == NodeState::Down);
    assert!((status[2].owns - cluster.ring_report().owners[2].effective).abs() < 1e-9);
}

#[test]
fn metrics_count_outcomes_per_operation() {
    let mut cluster = cluster_of(3, small(1));
    fill(&mut cluster, 50);
    for number in 0..20 {
        cluster.get(format!("key{number}"), &PLAIN).unwrap();
    }

    let took = Duration::from(cluster.delete("key1", &PLAIN).unwrap().took);
    cluster.kill("node2").unwrap();
    let _ = cluster.get("key2", &at(Level::All)).unwrap_err();
    for node in ["node1", "node3"] {
        cluster.kill(node).unwrap();
    }

    cluster.put("key3", "x", &PLAIN).unwrap_err();
    let metrics = cluster.inspect().metrics();
    let told: Vec<_> = metrics
        .operations
        .iter()
        .map(|kind| (kind.kind.name(), kind.ok, kind.failed, kind.indeterminate))
        .collect();
    assert_eq!(told, [("put", 50, 1, 0), ("get", 20, 1, 0), ("del", 1, 0, 0)]);

    let counts = cluster.inspect().stats().operations;
    let sum: u64 =
        told.iter().map(|(_, ok, failed, indeterminate)| ok + failed + indeterminate).sum();
    assert_eq!((counts.issued, counts.in_flight), (sum, 0));

    for kind in &metrics.operations {
        assert!(Duration::ZERO < kind.p50, "{kind:?}");
        assert!(kind.p50 <= kind.p95, "{kind:?}");
        assert!(kind.p95 <= kind.p99, "{kind:?}");
        assert!(kind.p99 <= kind.max, "{kind:?}");
    }

    // Three digits of it are kept.
    let deleted = metrics.operations[2];
    assert!(
        deleted.mean.as_micros().abs_diff(took.as_micros()) * 1_000 <= took.as_micros(),
        "{deleted:?} {took:?}"
    );
    assert!(deleted.max >= took, "{deleted:?} {took:?}");

    let messages = metrics.messages;
    assert_eq!(messages.sent, messages.delivered + messages.dropped + messages.in_flight);
}

#[test]
fn coordinator_metrics_sum_to_totals() {
    let mut cluster = cluster_of(3, small(1));
    let via = |node: &str| RequestOptions { via: Some(node.to_owned()), ..PLAIN };
    cluster.put("a", "1", &via("node2")).unwrap();
    cluster.put("b", "2", &via("node2")).unwrap();
    cluster.get("a", &via("node3")).unwrap();
    for node in ["node1", "node2", "node3"] {
        cluster.kill(node).unwrap();
    }
    cluster.get("a", &PLAIN).unwrap_err();

    let metrics = cluster.inspect().metrics();
    let nodes: Vec<_> =
        metrics.nodes.iter().map(|node| (node.id.as_deref(), node.operations.len())).collect();
    assert_eq!(nodes, [(None, 1), (Some("node2"), 1), (Some("node3"), 1)], "only what there was");

    let [nobody, puts, gets] = [0, 1, 2].map(|node| metrics.nodes[node].operations[0]);
    assert_eq!(
        (nobody.kind.name(), nobody.ok, nobody.failed),
        ("get", 0, 1),
        "no node could take it"
    );
    assert_eq!((puts.kind.name(), puts.ok, gets.kind.name(), gets.ok), ("put", 2, "get", 1));

    let [all_puts, all_gets, deletes] = metrics.operations[..] else { panic!("{metrics:?}") };
    assert_eq!(
        (all_puts.ok, all_puts.mean, all_puts.p99, all_puts.max),
        (2, puts.mean, puts.p99, puts.max)
    );
    assert_eq!((all_gets.ok, all_gets.failed, all_gets.max), (1, 1, gets.max));
    assert_eq!((deletes.ok, deletes.failed), (0, 0));
    assert!(cluster.check().violations.is_empty());
}

fn explain(cluster: &mut Cluster, line: &str) -> Explanation {
    let statement = statements(line.as_bytes()).unwrap().next().unwrap().unwrap();
    match execute(cluster, parse(statement).unwrap().command, &mut |_| {}).unwrap() {
        Response::Explained { explanation, .. } => *explanation,
        other => panic!("{other:?}"),
    }
}

#[test]
fn explain_traces_every_message() {
    let mut cluster = cluster_of(3, small(1));
    let story = explain(&mut cluster, "explain put apple 1");

    let Ok(OpReport::Written(report)) = &story.answer else { panic!("{:?}", story.answer) };
    assert_eq!(story.coordinator, *report.replicas[0]);
    assert_eq!(
        (story.took, story.placement.replicas.join(" ")),
        (report.took.into(), report.replicas.join(" "))
    );

    let asked: Vec<&str> = story
        .messages
        .iter()
        .filter(|message| message.kind == MessageKind::Put)
        .map(|message| &*message.to)
        .collect();
    let (mut asked, mut replicas) =
        (asked, report.replicas.iter().map(|node| &**node).collect::<Vec<_>>());

    asked.sort_unstable();
    replicas.sort_unstable();
    assert_eq!(asked, replicas, "every replica is asked, the coordinator's own too");
    assert!(
        story
            .messages
            .iter()
            .filter(|message| message.kind == MessageKind::Put)
            .all(|put| put.version == Some(report.version))
    );

    let answered = |message: &&kvsim_sim::api::TracedMessage| {
        message.kind == MessageKind::Stored
            && matches!(
                message.end,
                MessageEnd::Arrived(at) if at <= story.started + story.took
            )
    };

    assert_eq!(story.messages.iter().filter(answered).count(), report.acks.len());
    assert!(TracedMessage::in_order(&story.messages).is_sorted_by_key(|(at, _)| *at));
}

#[test]
fn explain_shows_undelivered_messages() {
    let mut cluster = cluster_of(3, small(1));
    cluster.put("apple", "1", &PLAIN).unwrap();
    cluster.advance(Duration::SECOND);
    let dead = cluster.locate("apple").unwrap().replicas[1].clone();
    cluster.kill(&dead).unwrap();

    let story = explain(&mut cluster, "explain get apple");
    assert!(
        matches!(&story.answer, Ok(OpReport::Read(report)) if report.value.as_deref() == Some(b"1"))
    );
    assert!(
        story
            .messages
            .iter()
            .filter(|message| message.to == dead)
            .all(|message| !matches!(message.end, MessageEnd::Arrived(_)))
    );
    assert!(story.messages.iter().any(|message| message.to == dead));

    let story = explain(&mut cluster, "explain get apple --consistency all");
    assert_eq!(story.answer.as_ref().unwrap_err().code(), "KV-E202");
    assert!(story.messages.iter().any(|message| matches!(message.end, MessageEnd::Lost(_))));
}

/// Without the note, the total number of copies would look complete.
#[test]
fn stats_name_uncounted_down_nodes() {
    let mut cluster = cluster_of(4, small(1));
    fill(&mut cluster, 10);
    assert_eq!(
        (cluster.inspect().stats().copies, cluster.inspect().stats().notes),
        (30, Vec::<String>::new())
    );

    cluster.kill("node2").unwrap();
    assert_eq!(cluster.inspect().stats().notes, ["node2 is down, so its copies are not counted"]);
    assert!(cluster.inspect().stats().copies < 30);
    assert_eq!(
        cluster.check().notes[0],
        "node2 is down, so data that only it holds is not checked"
    );

    cluster.kill("node4").unwrap();
    assert_eq!(
        cluster.inspect().stats().notes,
        ["node2 and node4 are down, so their copies are not counted"]
    );
}
