//! What a node shows of itself: the pages of its endpoint, and its figures.

use serde_json::{Value as Json, json};

use super::super::service::StatusView;
use super::event_loop::NodeLoop;
use crate::cluster::primary_shares;
use crate::cluster::{figures_event, view_of};
use crate::protocol::membership::{MemberState, MemberView};
use crate::serve::prometheus::{family, figure};
use crate::sim::recording::{RecordedEvent, Recording};
use crate::storage::StorageError;
use crate::topology::Stage;

/// A page.
pub(super) fn page(engine: &NodeLoop, page: StatusView) -> Json {
    match page {
        StatusView::Status => status(engine),
        StatusView::Ring => ring(engine),
        StatusView::Members => members(engine),
    }
}

/// Returns the cluster as this node sees it. It knows the figures and beliefs of no other node.
pub(super) fn picture(engine: &NodeLoop) -> Recording {
    let (topology, label) = (engine.topology(), |node| engine.name(node).into());
    let view = view_of(&engine.node, engine.now().monotonic, label);
    let mut events = vec![RecordedEvent::ring(&topology)];
    for member in topology.nodes() {
        let state = match state(engine) {
            own if member.id == engine.me() && own != "serving" => own,
            _ if view.dead.contains(&member.label) => "down",
            _ if view.suspects.contains(&member.label) => "suspect",
            _ => "up",
        };
        events.push(RecordedEvent::Node { node: member.label, state, faults: Vec::new() });
    }
    events
        .extend([figures_event(&engine.node, label), RecordedEvent::Beliefs { nodes: vec![label(engine.me())], view }]);
    Recording::of_state(format!("The cluster as node {} sees it", engine.label), events)
}

fn status(engine: &NodeLoop) -> Json {
    let (topology, agent) = (engine.topology(), engine.node.agent());
    let store = engine.node.replica().store();
    let (stats, counts) = (store.stats(), engine.operations.counts);
    json!({
        "node": &*engine.label,
        "number": engine.me().0,
        "state": state(engine),
        "address": engine.addresses.get(engine.me()).map(|own| &own.address),
        "cluster": engine.cluster(),
        "epoch": topology.epoch().0,
        "ring_change": topology.stage().map(Stage::name),
        "leader": agent.leader().map(|leader| engine.name(leader)),
        "term": agent.election().term(),
        "copies": topology.record().copies,
        "keys": stats.keys,
        "tombstones": stats.tombstones,
        "log_bytes": stats.log_bytes,
        "in_flight": engine.node.tasks().len(),
        "hints": engine.node.hints().counts().pending,
        "operations": { "ok": counts.ok, "failed": counts.failed, "indeterminate": counts.indeterminate },
    })
}

fn state(engine: &NodeLoop) -> &'static str {
    if let Some(failure) = engine.node.replica().store().failure() {
        if matches!(failure, StorageError::DiskFull { .. }) { "read-only" } else { "stopped" }
    } else if !engine.is_serving() {
        "joining"
    } else if engine.node.replica().is_recovering() {
        "recovering"
    } else {
        "serving"
    }
}

/// What a client needs to route by the ring: members in the order of their numbers, with their tokens' count.
fn ring(engine: &NodeLoop) -> Json {
    let topology = engine.topology();
    let record = topology.record();
    let shares = primary_shares(topology.ring());
    let members = record.members.iter().map(|member| {
        let address = engine.addresses.get(member.id).map(|known| &known.address);
        let share = shares.get(&member.id).copied().unwrap_or_default();
        json!({ "node": &*member.label, "number": member.id.0, "vnodes": member.vnodes, "address": address, "share": share })
    });
    json!({
        "cluster": engine.cluster(),
        "epoch": record.epoch.0,
        "copies": record.copies,
        "ring_change": topology.stage().map(Stage::name),
        "members": members.collect::<Vec<Json>>(),
    })
}

fn members(engine: &NodeLoop) -> Json {
    let topology = engine.topology();
    let view = engine.node.agent().view(engine.now().monotonic);
    let member = |MemberView { node, state: standing, phi, incarnation, epoch, .. }: MemberView| {
        json!({
            "node": engine.name(node),
            "number": node.0,
            "address": engine.addresses.get(node).map(|known| &known.address),
            "standing": standing.name(),
            "phi": phi,
            "incarnation": incarnation,
            "epoch": epoch.0,
            "in_ring": topology.record().members.iter().any(|member| member.id == node),
            "voter": topology.record().voters.contains(&node),
        })
    };
    json!({ "epoch": topology.epoch().0, "members": view.into_iter().map(member).collect::<Vec<Json>>() })
}

/// Figures in the text format of Prometheus.
pub(super) fn metrics(engine: &NodeLoop) -> String {
    let (agent, store) = (engine.node.agent(), engine.node.replica().store());
    let (stats, hints) = (store.stats(), engine.node.hints().counts());
    let counts = engine.operations.counts;
    let ended = [
        ("{ending=\"ok\"}", counts.ok),
        ("{ending=\"failed\"}", counts.failed),
        ("{ending=\"indeterminate\"}", counts.indeterminate),
    ];
    let reads = [("{from=\"cache\"}", stats.hits), ("{from=\"log\"}", stats.misses)];
    let late = engine.node.late_answers();
    let up = agent.view(engine.now().monotonic).iter().filter(|member| member.state <= MemberState::Suspect).count();
    [
        family("operations_total", "Operations that this node coordinated, by how they ended.", ended),
        figure("operations_in_flight", "Operations under way.", engine.node.tasks().len() as u64),
        figure("keys", "Keys with a value in this node's table.", stats.keys),
        figure("tombstones", "Keys with a tombstone in this node's table.", stats.tombstones),
        figure("log_bytes", "Bytes of this node's log.", stats.log_bytes),
        family("replica_reads_total", "Values read from this replica, by where they were.", reads),
        figure("late_answers_total", "Answers to an earlier process of this node, which were dropped.", late),
        figure("hints_pending", "Writes kept for replicas out of reach.", hints.pending),
        figure("hints_created_total", "Writes that were kept for replicas out of reach.", hints.created),
        figure("epoch", "The epoch of the ring in force here.", engine.topology().epoch().0),
        figure("members_up", "Nodes believed alive, this one among them.", up as u64),
        figure("is_leader", "1 where this node leads.", u64::from(agent.election().is_leader())),
    ]
    .concat()
}
