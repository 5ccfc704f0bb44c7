//! Plans, repairs, stories, ownership and metrics.

use super::{Object, TimeBase, faults, hex, ring_change};
use crate::cluster::{
    ChangeUnderWay, ClientsReport, Explanation, LostWrite, MessageEnd, MetricsReport, OpReport, PlannedTraffic,
    RepairReport, RingPlan, RingReport, StatusReport, TracedMessage, WriteSummary,
};
use crate::command::error::message;
use crate::command::response::NodeCounters;
use crate::protocol::hints::{HintCounts, HintOutcome};

pub(super) fn planned(object: Object, plan: &RingPlan) -> Object {
    let balance = |(cv, max_over_mean): (f64, f64)| Object::new().with("cv", cv).with("max_over_mean", max_over_mean);
    ring_change(object.with("change", if plan.joins { "addnode" } else { "removenode" }), &plan.change)
        .with("members", &plan.members)
        .with("bytes", plan.bytes())
        .with("busiest_sender", traffic(plan.busiest_sender()))
        .with("busiest_receiver", traffic(plan.busiest_receiver()))
        .with("balance_before", balance(plan.balance_before))
        .with("balance_after", balance(plan.balance_after))
}

/// Empty where nothing would move.
fn traffic(node: Option<PlannedTraffic>) -> Object {
    node.into_iter().fold(Object::new(), |object, node| {
        object.with("id", node.id).with("keys", node.keys).with("bytes", node.bytes)
    })
}

pub(super) fn repaired(object: Object, report: &RepairReport, by: TimeBase) -> Object {
    let repaired: u64 = report.pairs.iter().map(|pair| pair.keys).sum();
    let object = object.with("repaired", repaired).with("pairs", &report.pairs).with("left_out", &report.left_out);
    let object = if by == TimeBase::Wall { object } else { object.with("groups", report.compared.groups) };
    object
        .with("digests", report.compared.digests)
        .with("tombstones_collectable", report.compared.tombstones)
        .with("dropped", report.compared.dropped)
        .time(by.field(), report.took)
}

pub(super) fn explained(object: Object, key: &[u8], put: Option<&[u8]>, story: &Explanation) -> Object {
    let object = object
        .bytes("key", key)
        .with("operation", if put.is_some() { "put" } else { "get" })
        .with("hash", hex(story.placement.hash))
        .with("token", hex(story.placement.token))
        .with("replicas", &story.placement.replicas)
        .with("coordinator", &story.coordinator)
        .list("messages", &story.messages, |each| told(each, story))
        .with("taken_for_dead", &story.taken_for_dead)
        .with("hinted", &story.hinted);
    let object = match &story.answer {
        Ok(OpReport::Written(report)) => object
            .bytes("value", put.unwrap_or_default())
            .with("acks", &report.acks)
            .with("needed", report.needed)
            .with("version", report.version.to_string()),
        Ok(OpReport::Read(report)) => object
            .value(report.value.as_deref())
            .with("acks", &report.acks)
            .with("needed", report.needed)
            .with("version", report.version.map(|version| version.to_string()))
            .with("repaired", &report.repaired),
        Err(error) => object.with("code", error.code()).with("message", message(error)),
    };
    object.time("virtual_us", story.took)
}

/// Times are counted from the beginning of the operation.
fn told(each: &TracedMessage, story: &Explanation) -> Object {
    let (state, at) = match each.end {
        MessageEnd::InFlight => ("on its way", None),
        MessageEnd::Arrived(at) => ("arrived", Some(at)),
        MessageEnd::Lost(at) => ("lost", Some(at)),
    };
    Object::new()
        .with("from", &each.from)
        .with("to", &each.to)
        .with("what", each.what)
        .with("version", each.version.map(|version| version.to_string()))
        .time("sent_us", each.sent.since(story.started))
        .with("state", state)
        .with("end_us", at.map(|at| at.since(story.started).0))
}

pub(super) fn status(object: Object, status: &[StatusReport], seen_by: Option<&str>) -> Object {
    let object = seen_by.into_iter().fold(object, |object, node| object.with("as_seen_by", node));
    object.list("nodes", status, |node| {
        Object::new()
            .with("id", &node.id)
            .with("status", node.vitality.name())
            .with("state", node.phase.to_string())
            .with("load_bytes", node.load_bytes)
            .with("tokens", node.tokens)
            .with("owns", node.owns)
            .with("host_id", hex(node.host_id))
            .with("recovering", node.is_recovering)
            .with("faults", faults::each(&node.faults))
    })
}

/// The ring change under way; nothing where there is none.
pub(super) fn under_way(object: Object, change: Option<&ChangeUnderWay>) -> Object {
    change.into_iter().fold(object, |object, change| object.with("ring_change", change))
}

pub(super) fn ring(object: Object, ring: &RingReport, tokens: bool) -> Object {
    let object = object.with("epoch", ring.epoch.0).with("ring_hash", hex(ring.hash)).with("owners", &ring.owners);
    if !tokens {
        return object;
    }
    object.list("tokens", &ring.tokens, |token| {
        Object::new().with("token", hex(token.token)).with("replicas", &token.replicas)
    })
}

pub(super) fn metrics(object: Object, metrics: &MetricsReport) -> Object {
    let messages = Object::new()
        .with("sent", metrics.messages.sent)
        .with("duplicated", metrics.messages.duplicated)
        .with("delivered", metrics.messages.delivered)
        .with("dropped", metrics.messages.dropped)
        .with("in_flight", metrics.messages.in_flight)
        .with("late_answers", metrics.late_answers);
    object
        .with("operations", &metrics.operations)
        .with("nodes", &metrics.nodes)
        .with("in_flight", metrics.in_flight)
        .with("messages", messages)
        .with("read_repairs", metrics.read_repairs)
        .with("repair_passes", metrics.repairs.passes)
        .with("digests", metrics.repairs.digests)
        .with("versions_streamed", metrics.repairs.versions_streamed)
        .with("bytes_streamed", metrics.repairs.bytes_streamed)
        .with("tombstones_collectable", metrics.repairs.tombstones_collectable)
        .with("values_dropped", metrics.repairs.values_dropped)
        .with("hints", hints(&metrics.hints))
        .with("lost_to_skew", metrics.lost_to_skew.count)
        .list("skewed", &metrics.lost_to_skew.newest, lost_write)
        .with("lost_to_conflict", metrics.lost_to_conflict.count)
        .list("conflicts", &metrics.lost_to_conflict.newest, lost_write)
        .with("cache_hits", metrics.cache_hits)
        .with("cache_misses", metrics.cache_misses)
}

/// What a live node counts.
pub(super) fn figures(node: &NodeCounters) -> Object {
    let operations = Object::new()
        .with("ok", node.operations.ok)
        .with("failed", node.operations.failed)
        .with("indeterminate", node.operations.indeterminate)
        .with("in_flight", node.operations.in_flight);
    Object::new()
        .with("id", &node.id)
        .with("operations", operations)
        .with("cache_hits", node.cache_hits)
        .with("cache_misses", node.cache_misses)
        .with("hints_pending", node.hints)
        .with("tombstones", node.tombstones)
        .with("log_bytes", node.log_bytes)
}

fn hints(counts: &HintCounts) -> Object {
    let object = Object::new().with("created", counts.created);
    let ended = HintOutcome::ALL
        .iter()
        .fold(object, |object, end| object.with(&end.name().replace(' ', "_"), counts.ended(*end)));
    ended.with("pending", counts.pending)
}

pub(super) fn told_write(write: &WriteSummary) -> Object {
    let object = Object::new().with("version", write.version.to_string()).value(write.value.as_deref());
    object.with("deletion", write.is_deletion).with("through", &write.through).time("virtual_us", write.at)
}

pub(super) fn lost_write(loss: &LostWrite) -> Object {
    Object::new()
        .bytes("key", &loss.key)
        .with("lost", told_write(&loss.lost))
        .with("winner", told_write(&loss.winner))
        .time("before_us", loss.before)
        .time("ahead_us", loss.ahead)
}

pub(super) fn clients(object: Object, report: &ClientsReport) -> Object {
    object
        .with("done", true)
        .with("clients", report.clients)
        .with("operations", &report.operations)
        .with("stale", report.stale)
        .time("virtual_us", report.took)
}
