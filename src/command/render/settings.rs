//! Renders the responses to `config`.

use kvsim_core::storage::wal::{SYNC_INTERVAL, SyncPolicy};
use kvsim_sim::api::{Setting, SettingChange};

use super::TextWriter;
use crate::command::numbers::{counted, duration_literal, percent};
use crate::command::settings::literal;

/// Shows one setting with its meaning, or a table of several.
pub(super) fn list(out: &mut TextWriter, settings: &[Setting]) {
    if let [setting] = settings {
        out.line(&format!("{} {}", setting.name().name(), literal(*setting)));
        out.dim(&format!("{}.", meaning(*setting)));
        return;
    }
    let row = |setting: &Setting| {
        [setting.name().name().to_owned(), literal(*setting), meaning(*setting)]
    };
    let header = ["name", "value", "meaning"];
    // A narrow window drops the meaning.
    let min_columns = 2;
    let left_aligned = header.len();
    out.table_keeping(min_columns, header, left_aligned, settings.iter().map(row));
    out.dim("Change one with `config NAME VALUE`.");
}

pub(super) fn changed(out: &mut TextWriter, change: &SettingChange) {
    let SettingChange { old, new, evicted, .. } = *change;
    if old == new {
        return out.line(&format!("{}, as before.", meaning(new)));
    }
    out.line(&format!("{} (was {}).", meaning(new), literal(old)));
    if evicted > 0 {
        out.dim(&format!("The nodes evicted {}.", counted(evicted, "value")));
    }
    // Changing the policy syncs the logs. If some could not be synced, a note names them instead.
    if matches!(new, Setting::Sync(_)) && change.notes.is_empty() {
        out.dim("The logs were synced first, so earlier writes survive a power loss.");
    }
}

/// Shows the result of `config vnodes`, which replays the session's `commands` on a new ring. The
/// shares are the largest that any node has of the old ring and of the new one.
pub(super) fn replayed(
    out: &mut TextWriter,
    change: &SettingChange,
    commands: usize,
    [old_share, new_share]: [f64; 2],
) {
    changed(out, change);
    // The share is 0 if the ring has no nodes.
    if new_share > 0.0 {
        out.line(&format!(
            "The largest share of the ring is {} (was {}).",
            percent(new_share),
            percent(old_share)
        ));
    }
    if commands > 0 {
        out.dim(&format!("Replayed {} on the new ring.", counted(commands as u64, "command")));
    }
}

/// Returns a sentence on the effect of a setting.
fn meaning(setting: Setting) -> String {
    let value = literal(setting);
    match setting {
        Setting::CacheEntries(entries) => {
            format!("Each node caches {}", counted(entries as u64, "value"))
        }
        Setting::Sync(SyncPolicy::Always) => {
            "A node syncs its log before it acknowledges a write".to_owned()
        }
        Setting::Sync(SyncPolicy::Interval) => {
            format!("A node syncs its log every {}", duration_literal(SYNC_INTERVAL))
        }
        Setting::Sync(SyncPolicy::Never) => "A node does not sync its log for writes".to_owned(),
        Setting::Capacity(Some(rate)) => {
            format!("Each node serves {} per second", counted(rate, "request"))
        }
        Setting::Capacity(None) => "Nodes never get busy".to_owned(),
        Setting::Queue(length) => {
            format!("{} can wait at a busy node", counted(length as u64, "request"))
        }
        Setting::Shed(Some(_)) => format!("A queue drops requests that are older than {value}"),
        Setting::Shed(None) => "There is no load shedding".to_owned(),
        Setting::Hedge(Some(_)) => format!("A read asks more replicas after {value}"),
        Setting::Hedge(None) => "Reads are not hedged".to_owned(),
        Setting::Timeout(_) => format!("A request times out after {value}"),
        Setting::Vnodes(vnodes) => {
            format!("Each node has {}", counted(vnodes.into(), "virtual node"))
        }
    }
}
