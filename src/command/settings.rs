//! Parses and formats the settings shared by `config` and the command-line flags.

use kvsim_core::storage::wal::SyncPolicy;
use kvsim_core::types::prose::list;
use kvsim_core::types::{Duration, MAX_VNODES};
use kvsim_sim::api::{Setting, SettingName};

use super::capacity_flags::{self, DelayOrOff};
use super::numbers::duration_literal;
use super::units;

/// Parses the value of a setting. An error says what was expected.
pub(crate) fn parse(name: SettingName, text: &str) -> Result<Setting, String> {
    let delay = || capacity_flags::delay(text).map(|DelayOrOff(delay)| delay);
    Ok(match name {
        SettingName::CacheEntries => Setting::CacheEntries(cache_entries(text)?),
        SettingName::Sync => Setting::Sync(sync(text)?),
        // Equivalent to omitting `--capacity`.
        SettingName::Capacity if text == OFF => Setting::Capacity(None),
        SettingName::Capacity => Setting::Capacity(Some(
            capacity_flags::rate(text).map_err(|expected| format!("{expected}, or `{OFF}`"))?,
        )),
        SettingName::Queue => Setting::Queue(capacity_flags::queue(text)?),
        SettingName::Shed => Setting::Shed(delay()?),
        SettingName::Hedge => Setting::Hedge(delay()?),
        SettingName::Timeout => Setting::Timeout(timeout(text)?),
        SettingName::Vnodes => Setting::Vnodes(vnodes(text)?),
    })
}

/// Returns the value of a setting, as [`parse`] takes it.
pub(crate) fn literal(setting: Setting) -> String {
    match setting {
        Setting::CacheEntries(count) | Setting::Queue(count) => count.to_string(),
        Setting::Sync(policy) => policy.name().to_owned(),
        Setting::Capacity(Some(rate)) => rate.to_string(),
        Setting::Shed(Some(time)) | Setting::Hedge(Some(time)) | Setting::Timeout(time) => {
            duration_literal(time)
        }
        Setting::Capacity(None) | Setting::Shed(None) | Setting::Hedge(None) => OFF.to_owned(),
        Setting::Vnodes(count) => count.to_string(),
    }
}

/// Parses a sync policy.
pub(crate) fn sync(text: &str) -> Result<SyncPolicy, String> {
    let policy = SyncPolicy::ALL.into_iter().find(|policy| policy.name() == text);
    policy.ok_or_else(|| {
        let names = SyncPolicy::ALL.map(|policy| format!("`{}`", policy.name()));
        format!("expected one of {}", list(&names))
    })
}

/// Parses the size of a cache.
pub(crate) fn cache_entries(text: &str) -> Result<usize, &'static str> {
    match units::count(text).or(units::whole_number(text)) {
        Some(entries) if entries <= MAX_CACHE_ENTRIES => Ok(entries as usize),
        _ => Err("expected a number of values from 0 to 10M"),
    }
}

/// Parses the timeout of a request.
pub(crate) fn timeout(text: &str) -> Result<Duration, String> {
    match units::duration(text) {
        Some(timeout) if (Duration::from_micros(1)..=MAX_TIMEOUT).contains(&timeout) => Ok(timeout),
        _ => Err("expected a duration from `1us` to `1h`".to_owned()),
    }
}

/// Parses a number of virtual nodes.
pub(crate) fn vnodes(text: &str) -> Result<u16, String> {
    match text.parse() {
        Ok(vnodes) if (1..=MAX_VNODES).contains(&vnodes) => Ok(vnodes),
        _ => Err(format!("expected a number of virtual nodes from 1 to {MAX_VNODES}")),
    }
}

const OFF: &str = "off";
/// More would take gigabytes for the bookkeeping alone.
const MAX_CACHE_ENTRIES: u64 = 10_000_000;
/// An unanswered request is simulated event by event for this long.
const MAX_TIMEOUT: Duration = Duration::from_secs(3_600);
