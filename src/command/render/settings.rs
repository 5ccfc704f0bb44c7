//! Renders the responses to `config`.

use kvsim_core::types::Duration;

use super::TextWriter;
use super::clients::rate;
use crate::command::caveats::Caveats;
use crate::command::measures::{Measure, Role, Unit};
use crate::command::numbers::{counted, grouped, percent, plural, significant, timespan};
use crate::command::response::{Comparison, ReplayReport, SettingChange};
use crate::command::settings::SettingReport;

/// Shows one setting with its meaning, or a table of several.
pub(super) fn list(out: &mut TextWriter, settings: &[SettingReport]) {
    if let [SettingReport { setting, value, meaning }] = settings {
        out.line(&format!("{} {value}", setting.name));
        out.dim(&format!("{meaning}."));
        return;
    }
    let row = |SettingReport { setting, value, meaning }: &SettingReport| {
        [setting.name.to_owned(), value.to_string(), meaning.clone()]
    };
    let header = ["name", "value", "meaning"];
    // A narrow window drops the meaning.
    let min_columns = 2;
    let left_aligned = header.len();
    out.table_keeping(min_columns, header, left_aligned, settings.iter().map(row));
    let replaying = settings.iter().map(|it| it.setting).filter(|setting| setting.replays());
    let names: Vec<&str> = replaying.map(|setting| setting.name).collect();
    out.dim("Change one with `config NAME VALUE`. Most apply from then on.");
    out.dim(&format!("These replay the past: {}.", names.join(", ")));
}

pub(super) fn changed(out: &mut TextWriter, SettingChange { old, new, effects }: &SettingChange) {
    if *old == new.value {
        return out.line(&format!("{}, as before.", new.meaning));
    }
    out.line(&format!("{} (was {old}).", new.meaning));
    if effects.evicted > 0 {
        out.dim(&format!("The nodes evicted {}.", counted(effects.evicted, "value")));
    }
    // Changing the policy syncs the logs. If some could not be synced, a note names them instead.
    if new.setting.name == "sync" && effects.notes.is_empty() {
        out.dim("The logs were synced first, so earlier writes survive `kill --power-loss`.");
    }
}

/// Shows a change that has replayed the session on a new cluster, with the numbers that differ.
pub(super) fn replayed(out: &mut TextWriter, change: &SettingChange, report: &ReplayReport) {
    let ReplayReport { commands, differences, ref before, ref after, .. } = *report;
    // Even an equal number may stand for other writes than before.
    let lost = report.measure("lost_writes");
    let has_lost_writes = commands > 0 && lost.after > Some(0.0);
    if has_lost_writes {
        let writes = counted(lost.after.unwrap_or_default() as u64, "acknowledged write");
        let was = shown(lost.before, Unit::Count);
        out.line(&format!("The new cluster has lost {writes} (was {was})."));
        if lost.after >= lost.before {
            out.line("`back` undoes this change.");
        }
    }

    changed(out, change);
    // For `config nodes`, the first line has said as much.
    if after.nodes != before.nodes && change.new.setting.name != "nodes" {
        out.line(&format!(
            "The cluster now has {} (was {}).",
            plural(after.nodes, "node"),
            before.nodes
        ));
    }
    let [old_share, share] = [before.largest_share, after.largest_share].map(percent);
    if after.largest_share > 0.0 && share != old_share {
        out.line(&format!("The largest share of the ring is {share} (was {old_share})."));
    }
    if after.keys != before.keys {
        let keys = counted(after.keys, "key");
        out.line(&format!("The nodes that are up hold {keys} (was {}).", grouped(before.keys)));
    }
    if commands == 0 {
        return caveats(out, report, &[]);
    }

    let mut compared = clients(out, report);
    compared.extend(has_lost_writes.then_some(lost.measure));
    for Comparison { measure, before, after } in &report.measures {
        let is_count = measure.role == Role::Anomaly || measure.name == "failed";
        let was_shown = has_lost_writes && measure.name == lost.measure.name;
        if is_count && before != after && !was_shown {
            let [before, after] = [*before, *after].map(|count| shown(count, Unit::Count));
            out.line(&format!("The number of {} is {after} (was {before}).", measure.label));
            compared.push(measure);
        }
    }
    caveats(out, report, &compared);

    let commands = counted(commands as u64, "command");
    let is_alike = differences == 0 && !report.measures.iter().any(Comparison::differs);
    let verdict = if is_alike {
        ", with the same errors and the same values read"
    } else {
        " on the new cluster"
    };
    out.dim(&format!("Replayed {commands}{verdict}."));
}

/// Writes the caveats of the new cluster, and those of the old one that touch the `compared`
/// measures, whose old values were shown.
fn caveats(out: &mut TextWriter, report: &ReplayReport, compared: &[&Measure]) {
    let mut runs = vec![("After", report.after.caveats.clone())];
    if !compared.is_empty() {
        runs.insert(0, ("Before", report.before.caveats.touching(compared)));
    }
    for sentence in Caveats::sentences_by_row(&runs, |rows| rows.concat()) {
        out.line(&sentence);
    }
}

/// Compares the last run of clients on the two clusters, if there was one. Returns the measures
/// that it has shown.
fn clients(out: &mut TextWriter, report: &ReplayReport) -> Vec<&'static Measure> {
    let rows = ["goodput", "error_share", "p99"].map(|name| report.measure(name));
    if rows.iter().all(|row| row.before.is_none() && row.after.is_none()) {
        return Vec::new();
    }
    let measures = rows.iter().map(|row| row.measure).collect();
    let names = ["successes per second", "errors", "p99"];
    let rows = names.into_iter().zip(rows).map(|(name, Comparison { measure, before, after })| {
        [name.to_owned(), shown(before, measure.unit), shown(after, measure.unit)]
    });
    out.table(["clients", "before", "after"], 1, rows);
    measures
}

/// Formats the value of a measure as the clients' report does.
fn shown(value: Option<f64>, unit: Unit) -> String {
    let Some(value) = value else { return "-".to_owned() };
    match unit {
        Unit::PerSecond => rate(value),
        Unit::Percent => format!("{}%", significant(value)),
        Unit::Micros => timespan(Duration::from_micros(value as u64)),
        Unit::Count => grouped(value as u64),
        Unit::Ratio | Unit::Seconds => significant(value),
    }
}
