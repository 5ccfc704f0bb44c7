//! Renders the responses to `config`.

use super::TextWriter;
use crate::command::numbers::{counted, percent};
use crate::command::response::SettingChange;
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
        out.dim("The logs were synced first, so earlier writes survive a power loss.");
    }
}

/// Shows a change that has replayed the session's `commands` on a new cluster. The shares are the
/// largest that any node has of the old ring and of the new one.
pub(super) fn replayed(
    out: &mut TextWriter,
    change: &SettingChange,
    commands: usize,
    [old_share, new_share]: [f64; 2],
) {
    changed(out, change);
    // The share is 0 if the ring has no nodes.
    if new_share > 0.0 && new_share != old_share {
        out.line(&format!(
            "The largest share of the ring is {} (was {}).",
            percent(new_share),
            percent(old_share)
        ));
    }
    if commands > 0 {
        out.dim(&format!("Replayed {} on the new cluster.", counted(commands as u64, "command")));
    }
}
