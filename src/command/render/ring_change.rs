//! `addnode`, `removenode`, `plan` and `repair`: the data that moved, compared with the minimum and
//! with `hash mod N`.
//!
//! A *copy* is one key on one of its replicas, so 100 keys with 3 replicas make 300 copies.

use kvsim_core::protocol::ring_change::RepairStats;
use kvsim_core::types::prose::list;
use kvsim_sim::api::summary::saturating_sum;
use kvsim_sim::api::{
    NewPrimaries, PairReport, PlannedStatus, RepairReport, RingChangeReport, RingPlan,
};

use super::TextWriter;
use crate::command::caveats::Caveats;
use crate::command::escape;
use crate::command::numbers::{bytes, counted, grouped, percent, share, timespan};

/// Shows a completed change. The `verb` is `added` or `removed`.
pub(super) fn completed(out: &mut TextWriter, verb: &str, report: &RingChangeReport) {
    lost_keys(out, report);
    let noun = if report.nodes.len() == 1 { "Node" } else { "Nodes" };
    let headline = format!("{noun} {verb}: {}", report.nodes.join(", "));
    if report.is_counted() {
        let mut details = counted(report.tokens.into(), "virtual node");
        if let Some(zone) = &report.zone {
            details += &format!(", zone {zone}");
        }
        out.lead(&format!("{headline} ({details})"));
        movement(out, report, "Moved");
    } else {
        // The keys could not be counted, which one of the report's notes tells the user.
        out.lead(&headline);
        transfers(out, &report.pairs, "copy");
    }
    if report.had_bandwidth {
        out.line(&format!("It took {}.", timespan(report.took.into())));
    }
    warn_of_critical_zones(out, report);
}

/// Names the keys that a forced removal has lost, if there are any.
fn lost_keys(out: &mut TextWriter, report: &RingChangeReport) {
    let Some(count @ 1..) = report.lost_keys else { return };
    let mut names: Vec<String> = report.lost.iter().map(|key| escape::word(key)).collect();
    let unnamed = count - names.len() as u64;
    if unnamed > 0 {
        names.push(format!("{} more", grouped(unnamed)));
    }
    out.error(&format!("Lost the newest version of {}: {}.", counted(count, "key"), list(&names)));
}

pub(super) fn planned(out: &mut TextWriter, steps: &[RingPlan]) {
    match steps {
        [plan] => one_step(out, plan),
        _ => several_steps(out, steps),
    }
    for sentence in Caveats::of_plan(steps).sentences() {
        out.line(&sentence);
    }
    let how = match steps {
        [plan] if plan.is_forced => "the command without `plan` and with `--force`",
        [_] => "the command without `plan`",
        _ => "these steps in order, with the same flags",
    };
    out.dim(&format!("Nothing was changed. To do it, type {how}."));
}

/// Shows a row for each step, and their total.
fn several_steps(out: &mut TextWriter, steps: &[RingPlan]) {
    let mut rows = Vec::new();
    for step in steps {
        let command = if step.joins { "addnode" } else { "removenode" };
        let force = if step.is_forced { " --force" } else { "" };
        let (_spread, load) = step.balance_after;
        rows.push([
            format!("{command} {}{force}", step.change.nodes.join(" ")),
            step.zones.join(", "),
            grouped(step.change.copied),
            bytes(step.bytes()),
            step.fullest_after.as_ref().map_or("-".to_owned(), |node| format!("{node} {load:.2}")),
        ]);
    }
    let copies = grouped(saturating_sum(steps.iter().map(|step| step.change.copied)));
    let size = bytes(saturating_sum(steps.iter().map(RingPlan::bytes)));
    rows.push(["total".to_owned(), String::new(), copies, size, String::new()]);

    let zone = if steps.iter().any(|step| !step.zones.is_empty()) { "zone" } else { "" };
    let left_aligned_columns = 2;
    let header = ["step", zone, "copies moved", "bytes", "fullest afterwards"];
    out.table(header, left_aligned_columns, rows);
    if steps[0].change.copies > 0 {
        let (_spread, now) = steps[0].balance_before;
        out.line(&format!("The fullest node now has {now:.2} times its fair share."));
    }

    for step in steps.iter().filter(|step| !step.change.critical_zones.is_empty()) {
        let when = format!("the step for {}", list(&step.change.nodes));
        out.line(&format!("warning: {}", zone_risk(&when, &step.change)));
    }
}

/// Shows each member's share of the ring before and after, and the share of the keys that it would
/// hold. Then shows the data that would move.
fn one_step(out: &mut TextWriter, plan: &RingPlan) {
    let rows = plan.members.iter().map(|member| {
        let after = if member.status == PlannedStatus::Leaving { 0.0 } else { member.pending };
        [
            member.id.clone(),
            member.status.name().to_owned(),
            percent(member.ring),
            percent(after),
            percent(member.pending_effective),
        ]
    });
    let header = ["node", "status", "ring now", "ring after", "would hold"];
    let left_aligned_columns = 2;
    out.table(header, left_aligned_columns, rows);
    if let Some(zone) = &plan.change.zone {
        out.line(&format!("{} would join zone {zone}.", plan.change.nodes.join(", ")));
    }

    movement(out, &plan.change, "Would move");
    if plan.change.copies > 0
        && let (Some(sender), Some(receiver)) = (plan.busiest_sender(), plan.busiest_receiver())
    {
        out.line(&format!(
            "Of {} in all, {} would send the most ({}), and {} receive the most ({}).",
            bytes(plan.bytes()),
            sender.id,
            bytes(sender.bytes),
            receiver.id,
            bytes(receiver.bytes)
        ));
    }
    if plan.change.copies > 0 && plan.fullest_after.is_some() {
        let (_spread, before) = plan.balance_before;
        let (_spread, after) = plan.balance_after;
        out.line(&format!(
            "The fullest node would have {after:.2} times its fair share (now {before:.2})."
        ));
    }
    warn_of_critical_zones(out, &plan.change);
}

/// Returns the warning about a completed or planned change that defeats the zones.
pub(super) fn zone_warning(report: &RingChangeReport) -> Option<String> {
    if report.critical_zones.is_empty() { None } else { Some(zone_risk("this change", report)) }
}

fn zone_risk(change: &str, report: &RingChangeReport) -> String {
    let zones = report.critical_zones.join(" or ");
    format!("after {change}, losing zone {zones} would leave keys without a quorum")
}

fn warn_of_critical_zones(out: &mut TextWriter, report: &RingChangeReport) {
    if let Some(warning) = zone_warning(report) {
        out.line(&format!("warning: {warning}"));
        out.line("hint: to spread the replicas, add a node in a new zone: `addnode ID --zone Z`");
    }
}

/// Shows what a repair has copied, dropped and purged, and the nodes that it has skipped.
pub(super) fn repaired(out: &mut TextWriter, report: &RepairReport) {
    let RepairStats { digests, tombstones, dropped, .. } = report.compared;
    let versions_sent = saturating_sum(report.pairs.iter().map(|pair| pair.keys));
    match versions_sent {
        0 if dropped > 0 => out.lead("The replicas are equal again."),
        0 if report.left_out.is_empty() => {
            out.lead("The replicas are equal, so there is nothing to repair.")
        }
        0 => out.lead("There is nothing to repair among the nodes that responded."),
        _ => out.lead(&format!("Repaired {}.", counted(versions_sent, "version"))),
    }
    transfers(out, &report.pairs, "version");

    if !report.left_out.is_empty() {
        out.line(&format!(
            "Skipped {}, which did not respond or could not write.",
            list(&report.left_out)
        ));
    }
    if dropped > 0 {
        out.line(&format!(
            "Dropped {} that the other replicas had deleted.",
            counted(dropped, "value")
        ));
    }
    if tombstones > 0 {
        out.line(&format!("Purged {}.", counted(tombstones, "tombstone")));
    }
    out.dim(&format!(
        "Compared {} in {}.",
        counted(digests, "digest"),
        timespan(report.took.into())
    ));
    if !report.left_out.is_empty() {
        out.line("hint: `nodes` shows what is wrong; fix that, then run `repair` again");
    }
}

/// Shows the data that a change moves. The `verb` is `Moved`, or `Would move` for a plan.
fn movement(out: &mut TextWriter, report: &RingChangeReport, verb: &str) {
    if report.copies == 0 && report.copied == 0 {
        return out.line("There are no keys to move.");
    }

    let copied = grouped(report.copied);
    let copies = counted(report.copies, "copy");
    let mut line =
        format!("{verb} {copied} of {copies} ({}).", share(report.copied, report.copies));
    // If no key gets a new replica, as when all nodes hold all keys, there is no share to expect.
    // Nor is there one if keys were lost, because the ideal assumes that they move too.
    if report.minimum > 0 && report.lost.is_empty() {
        line += &format!(" The ideal is {}.", percent(report.ideal_share));
    }
    out.line(&line);
    transfers(out, &report.pairs, "copy");

    if let Some(keys) = report.between_others
        && keys > 0
    {
        out.line(&format!("{verb} {} needlessly between other nodes.", counted(keys, "key")));
    }
    if report.copied > 0 && !report.named_keys.is_empty() {
        let keys: Vec<String> = report.named_keys.iter().map(|key| escape::word(key)).collect();
        out.line(&format!("Keys: {}", keys.join(", ")));
    }
    if let Some(NewPrimaries { keys, on_ring, by_modulo }) = report.new_primaries {
        out.line(&format!(
            "{} of the keys get a new primary. With hash mod N it would be {}.",
            share(on_ring, keys),
            share(by_modulo, keys)
        ));
    }
}

/// Lists what each node sent to each other node, as in `node1 -> node4: 12 copies (..)`. If there
/// are more than [`MAX_PAIRS`] pairs, the last line sums up the rest.
fn transfers(out: &mut TextWriter, pairs: &[PairReport], noun: &str) {
    let shown = if pairs.len() > MAX_PAIRS { MAX_PAIRS - 1 } else { pairs.len() };
    let (listed, others) = pairs.split_at(shown);
    let amount = |keys, size| format!("{} ({})", counted(keys, noun), bytes(size));

    for PairReport { from, to, keys, bytes, .. } in listed {
        out.line(&format!("  {from} -> {to}: {}", amount(*keys, *bytes)));
    }
    if !others.is_empty() {
        let keys = saturating_sum(others.iter().map(|pair| pair.keys));
        let size = saturating_sum(others.iter().map(|pair| pair.bytes));
        out.line(&format!("  {} more transfers: {}", others.len(), amount(keys, size)));
    }
}

/// More rows would push the result off the screen.
const MAX_PAIRS: usize = 10;
