//! Renders the responses to `config`.

use super::TextWriter;
use crate::command::numbers::{counted, grouped, percent, plural};
use crate::command::response::{ReplayReport, SettingChange};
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
    out.dim("Change one with `config NAME VALUE`.");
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
    let ReplayReport { commands, differences, before, after } = *report;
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
    if commands > 0 {
        let commands = counted(commands as u64, "command");
        let verdict = if differences == 0 { ", and no outcome changed" } else { "" };
        out.dim(&format!("Replayed {commands} on the new cluster{verdict}."));
    }
}
