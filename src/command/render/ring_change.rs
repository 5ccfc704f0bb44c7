//! `addnode`, `removenode`, `plan` and `repair`: the data that moved, compared with the minimum and
//! with `hash mod N`.

use kvsim_core::protocol::ring_change::RepairStats;
use kvsim_sim::api::{
    NewPrimaries, PairReport, PlannedStatus, RepairReport, RingChangeReport, RingPlan,
};

use super::TextWriter;
use crate::command::escape;
use crate::command::numbers::{bytes, counted, grouped, percent, share};

/// Shows a completed change. The `verb` is `added` or `removed`.
pub(super) fn completed(out: &mut TextWriter, verb: &str, report: &RingChangeReport) {
    let noun = if report.nodes.len() == 1 { "Node" } else { "Nodes" };
    let headline = format!("{noun} {verb}: {}", report.nodes.join(", "));
    if report.is_counted() {
        let mut details = counted(report.tokens.into(), "virtual node");
        if let Some(zone) = &report.zone {
            details += &format!(", zone {zone}");
        }
        out.lead(&format!("{headline} ({details})"));
        movement(out, report, ["moved", "got"]);
    } else {
        // A note says that the totals are missing.
        out.lead(&headline);
        transfers(out, &report.pairs, "copy");
    }
}

/// Shows each member's share of the ring before and after, then the data that would move.
pub(super) fn planned(out: &mut TextWriter, plan: &RingPlan) {
    let rows = plan.members.iter().map(|member| {
        let pending = if member.status == PlannedStatus::Leaving { 0.0 } else { member.pending };
        [member.status.name().to_owned(), percent(member.ring), percent(pending), member.id.clone()]
    });
    out.table(["status", "ring now", "ring after", "node"], 4, rows);
    if let Some(zone) = &plan.change.zone {
        out.line(&format!("{} would join zone {zone}", plan.change.nodes.join(", ")));
    }

    movement(out, &plan.change, ["would move", "would get"]);
    if plan.change.copies > 0 {
        if let (Some(sender), Some(receiver)) = (plan.busiest_sender(), plan.busiest_receiver()) {
            out.line(&format!("{} in all", bytes(plan.bytes())));
            for (role, node) in [("sender", sender), ("receiver", receiver)] {
                out.line(&format!(
                    "busiest {role} {}: {}, {}",
                    node.id,
                    counted(node.keys, "copy"),
                    bytes(node.bytes)
                ));
            }
        }
        let (_, before) = plan.balance_before;
        let (_, after) = plan.balance_after;
        out.line(&format!(
            "the fullest node would have {after:.2} times its fair share (now {before:.2})"
        ));
    }

    let force = if plan.is_forced { " and with --force" } else { "" };
    out.dim(&format!("this is only a plan; to do it, type the command without plan{force}"));
}

pub(super) fn repaired(out: &mut TextWriter, report: &RepairReport) {
    let RepairStats { digests, tombstones, dropped, .. } = report.compared;
    match report.pairs.iter().map(|pair| pair.keys).sum() {
        0 if dropped > 0 => out.lead("the replicas are equal again"),
        0 if report.left_out.is_empty() => out.lead("nothing to repair: the replicas are equal"),
        0 => out.lead("nothing to repair among the nodes that answered"),
        repaired => out.lead(&format!("repaired {}", counted(repaired, "version"))),
    }
    transfers(out, &report.pairs, "version");

    if !report.left_out.is_empty() {
        out.line(&format!(
            "skipped {} (not answering, or unable to write)",
            report.left_out.join(" ")
        ));
    }
    if dropped > 0 {
        out.line(&format!(
            "dropped {} that the other replicas had deleted",
            counted(dropped, "value")
        ));
    }
    if tombstones > 0 {
        out.line(&format!("purged {}", counted(tombstones, "tombstone")));
    }
    out.dim(&format!(
        "compared {}; {}",
        counted(digests, "digest"),
        out.base.timespan(report.took.into())
    ));
    if let Some(remedy) = &report.remedy {
        out.dim(&format!("hint: include the skipped nodes (at the prompt: {remedy}; repair)"));
    }
}

/// Shows the data that a change moves. The verbs are in the past tense, or in the conditional for a
/// plan.
fn movement(out: &mut TextWriter, report: &RingChangeReport, [moved, got]: [&str; 2]) {
    if report.copies == 0 && report.copied == 0 {
        out.line("nothing to move: there are no keys");
        return;
    }

    let copied = grouped(report.copied);
    let copies = grouped(report.copies);
    let actual = share(report.copied, report.copies);
    // If no key gets a new replica, as when all nodes hold all keys, there is no share to expect.
    let fair = if report.minimum > 0 {
        format!("; fair share {}", percent(report.fair_share))
    } else {
        String::new()
    };
    out.line(&format!("{moved} {copied} of {copies} copies ({actual}{fair})"));

    if let Some(NewPrimaries { keys, on_ring, by_modulo }) = report.new_primaries {
        let ring = format!("{} of {} {got} a new primary", grouped(on_ring), counted(keys, "key"));
        let modulo = format!("with hash mod N, {}", grouped(by_modulo));
        out.line(&format!(
            "{ring} ({}); {modulo} ({})",
            share(on_ring, keys),
            share(by_modulo, keys)
        ));
    }
    if report.copied > 0 && !report.named_keys.is_empty() {
        let keys: Vec<String> = report.named_keys.iter().map(|key| escape::word(key)).collect();
        out.line(&format!("keys that {moved}: {}", keys.join(" ")));
    }

    transfers(out, &report.pairs, "copy");
    if let Some(keys) = report.between_others {
        out.line(&format!("{} {moved} between the other nodes", counted(keys, "key")));
    }
}

fn transfers(out: &mut TextWriter, pairs: &[PairReport], noun: &str) {
    for pair in pairs {
        out.line(&format!(
            "{} -> {}: {}, {}",
            pair.from,
            pair.to,
            counted(pair.keys, noun),
            bytes(pair.bytes)
        ));
    }
}
