//! Converts the responses of a real store, such as etcd, into [`Findings`]: a headline, with
//! optional remarks and a table, that can be shown as text or as JSON.
//!
//! The JSON has all the fields of a simulated cluster's response. The fields that a real store does
//! not report are called `unknown` here, and are null.

use kvsim_core::storage::store::StoreCounters;
use kvsim_core::types::Duration;
use kvsim_core::types::prose::list;
use kvsim_sim::api::{
    ClientsSample, FailoverReport, NodeState, Role, ServerChangeReport, ServerReport, ServersReport,
};
use serde_json::Value;

use crate::command::escape;
use crate::command::findings::{Figure, FigureTable, Findings};
use crate::command::numbers::{bytes, counted, grouped, percent, plural, timespan};
use crate::command::response::StoreResponse;

pub(super) fn findings(response: &StoreResponse) -> Findings {
    match response {
        StoreResponse::Nodes(report) => nodes(report),
        StoreResponse::Stats(report) => stats(report),
        StoreResponse::Where { key, replicas } => {
            let nodes = if replicas.is_empty() { "no node".to_owned() } else { list(replicas) };
            let fields = with_unknown(("replicas", replicas.clone().into()), &["hash", "token"]);
            line(format!("{} belongs on {nodes}.", escape::word(key)), fields)
        }
        StoreResponse::Leader(leader) => {
            let fields = with_unknown(
                ("leader", leader.clone().into()),
                &["term", "epoch", "ready", "voters", "known_to"],
            );
            line(format!("{leader} is the leader."), fields)
        }
        StoreResponse::Resumed(name) => {
            line(format!("{name} is up."), with_unknown(("node", name.clone().into()), &["waited"]))
        }
        StoreResponse::Waited { duration, clients } => waited(*duration, clients.as_deref()),
        StoreResponse::Settled(report) => settled(report),
    }
}

fn waited(duration: Duration, sample: Option<&ClientsSample>) -> Findings {
    let fields = vec![("took_us", duration.as_micros().into())];
    let mut findings = line(format!("Waited {}.", timespan(duration)), fields);
    if let Some(sample) = sample {
        findings.remarks.push(super::clients_sample(sample));
        findings.fields.push(("clients", serde_json::json!(sample)));
    }
    findings
}

fn nodes(ServersReport { store, nodes, .. }: &ServersReport) -> Findings {
    let mut rows = Vec::new();
    for node in nodes {
        let is_leader = node.role.map(|role| role == Role::Leader);
        let known = vec![
            copies(node),
            Figure::words("address", "address", &node.address),
            Figure::new("is_leader", "", is_leader, ""),
        ];
        let unknown = ["tokens", "faults", "owns", "host_id", "seen_as", "requests_per_second"];
        rows.push(row(node, known, &unknown));
    }

    let up = nodes.iter().filter(|node| node.state == NodeState::Up).count();
    let headline = format!("{store}: {up} of {} up", plural(nodes.len(), "node"));
    let remark = "The address of an unproven node may lead to another server from here, so kvsim \
                  sends it no keys.";
    let has_unproven = nodes.iter().any(|node| node.state == NodeState::Unproven);
    let remarks = if has_unproven { vec![remark.to_owned()] } else { Vec::new() };
    Findings { remarks, ..table(headline, rows) }
}

fn stats(ServersReport { size_name, nodes, .. }: &ServersReport) -> Findings {
    let mut rows = Vec::new();
    for node in nodes {
        let known = vec![
            copies(node),
            Figure::new("bytes", size_name, node.bytes, node.bytes.map_or("?".to_owned(), bytes)),
        ];
        let unknown = [&["primaries", "share"][..], &StoreCounters::NAMES].concat();
        rows.push(row(node, known, &unknown));
    }

    let key_counts: Vec<u64> = nodes.iter().filter_map(|node| node.keys).collect();
    let copies = key_counts.iter().copied().reduce(u64::saturating_add);
    let headline = match copies {
        Some(copies) => {
            format!("{} on {}.", counted(copies, "copy"), plural(key_counts.len(), "node"))
        }
        None => "No node reported its number of copies.".to_owned(),
    };
    let fields =
        with_unknown(("copies", copies.into()), &["keys", "cv", "max_over_mean", "operations"]);
    Findings { fields, ..table(headline, rows) }
}

fn copies(node: &ServerReport) -> Figure {
    Figure::new("keys", "copies", node.keys, node.keys.map_or("?".to_owned(), grouped))
}

/// Returns the name, the state and the role of a node, then the `known` figures. Only JSON has the
/// `unknown` ones.
fn row(node: &ServerReport, known: Vec<Figure>, unknown: &[&'static str]) -> Vec<Figure> {
    let role = node.role.map(Role::name);
    let role = Figure::new("role", "role", role, role.unwrap_or("?"));
    let identity = [
        Figure::words("id", "node", &node.name),
        Figure::words("state", "state", node.state.name()),
        role,
    ];
    let unknown = unknown.iter().map(|field| Figure::new(field, "", Value::Null, ""));
    identity.into_iter().chain(known).chain(unknown).collect()
}

/// Describes the end of a wait for a failover: the store's leader, or else its primaries.
fn settled(FailoverReport { heads, has_primaries, took }: &FailoverReport) -> Findings {
    let state = if !has_primaries {
        format!("The leader is {}", list(heads))
    } else if let [primary] = &heads[..] {
        format!("The primary is {primary}")
    } else {
        format!("The primaries are {}", list(heads))
    };
    line(
        format!("{state}, after {}.", timespan(*took)),
        vec![("nodes", heads.clone().into()), ("took_us", took.as_micros().into())],
    )
}

/// Describes a node that `restart` has started.
pub(super) fn started(name: &str, answers: bool) -> Findings {
    let state = if answers {
        "is up"
    } else {
        "is running, but does not respond yet. It may be waiting for a majority"
    };
    line(
        format!("{name} {state}."),
        vec![
            ("node", name.into()),
            ("records", Value::Null),
            ("lost_writes", Value::Null),
            ("answers", answers.into()),
        ],
    )
}

/// Describes a node that was added or removed, and compares the keys that moved with kvsim's ring.
pub(super) fn changed(report: &ServerChangeReport) -> Findings {
    let name = &report.node;
    // Only a node that was added has an address.
    let verb = if report.address.is_some() { "added" } else { "removed" };

    let ServerChangeReport { keys, moved, on_ring, replicas, .. } = *report;
    let share = |part: u64| percent(part as f64 / keys.max(1) as f64);
    let copied = format!(
        "{} of {} got a new replica ({}).",
        grouped(moved),
        counted(keys, "key"),
        share(moved)
    );
    let ring = format!("kvsim's ring, with the same nodes and {}", plural(replicas, "replica"));
    let on_our_ring = format!("On {ring}, it would be {} ({}).", grouped(on_ring), share(on_ring));

    let mut remarks = vec![copied, on_our_ring];
    if let Some(address) = &report.address {
        remarks.push(format!("{name} listens on {address}."));
    }
    if !report.followers.is_empty() {
        remarks.push(format!("Also {verb} its replicas: {}.", list(&report.followers)));
    }
    Findings { remarks, ..line(format!("Node {verb}: {name}"), change_fields(report)) }
}

/// Returns the JSON fields of a node that was added or removed.
fn change_fields(report: &ServerChangeReport) -> Vec<(&'static str, Value)> {
    let name = &report.node;
    let unknown = [
        "tokens",
        "copied",
        "copies",
        "fair_share",
        "modulo_moved",
        "between_others",
        "pairs",
        "epoch",
        "new_primaries",
    ];
    let mut fields = with_unknown(("node", name.clone().into()), &unknown);
    // The names are those of the simulator's response, and so differ from the report's.
    fields.extend([
        ("moved_keys", report.changed.into()),
        ("minimum", report.minimum.into()),
        ("took_us", report.took.as_micros().into()),
        ("keys", report.keys.into()),
        ("on_ring", report.on_ring.into()),
        ("replicas", report.followers.clone().into()),
    ]);
    // A removed node has no address, and its response has more fields.
    if report.address.is_none() {
        fields.extend(with_unknown(("nodes", vec![name.clone()].into()), &["lost_keys", "lost"]));
    }
    fields
}

/// Returns the `known` field, and a null for each of the `unknown` ones.
fn with_unknown(
    known: (&'static str, Value),
    unknown: &[&'static str],
) -> Vec<(&'static str, Value)> {
    [known].into_iter().chain(unknown.iter().map(|field| (*field, Value::Null))).collect()
}

/// Returns findings whose text is only a headline. `fields` are for JSON.
fn line(headline: String, fields: Vec<(&'static str, Value)>) -> Findings {
    Findings { headline, fields, ..Findings::default() }
}

fn table(headline: String, rows: Vec<Vec<Figure>>) -> Findings {
    let table = Some(FigureTable { field: "nodes", rows });
    Findings { headline, table, ..Findings::default() }
}
