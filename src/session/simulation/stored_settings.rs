//! Persists the `sync` and `cache-entries` settings in a data directory, as a file of `NAME VALUE`
//! lines.

use std::io;

use kvsim_core::storage::StorageError;
use kvsim_core::storage::directory::Note;
use kvsim_core::storage::disk::Disk;
use kvsim_sim::api::{Setting, SettingName};
use kvsim_sim::cluster::ClusterConfig;

use crate::command::settings;

const STORED: [SettingName; 2] = [SettingName::Sync, SettingName::CacheEntries];

/// Applies the stored settings to `config`, except those that command-line flags have set. Returns
/// a warning if the file is corrupt.
pub fn load(
    disk: &dyn Disk,
    set_by_flags: &[SettingName],
    config: &mut ClusterConfig,
) -> Result<Option<String>, StorageError> {
    let mut warning = None;
    for line in Note::Settings.read(disk)?.lines() {
        match parse(line) {
            Some(setting) if set_by_flags.contains(&setting.name()) => {}
            Some(Setting::Sync(policy)) => config.sync = policy,
            Some(Setting::CacheEntries(entries)) => config.cache_entries = entries,
            _ => {
                warning = Some(
                    "a stored setting is corrupt and was ignored; set `config sync` and `config \
                     cache-entries` again",
                )
            }
        }
    }
    Ok(warning.map(str::to_owned))
}

/// Stores a setting durably. Returns false, and writes nothing, unless it is one of [`STORED`].
pub fn store(disk: &dyn Disk, setting: Setting) -> io::Result<bool> {
    if !STORED.contains(&setting.name()) {
        return Ok(false);
    }
    let old = Note::Settings.read(disk).map_err(io::Error::other)?;
    let mut settings: Vec<Setting> = old.lines().filter_map(parse).collect();
    settings.retain(|other| other.name() != setting.name());
    settings.push(setting);

    let text: String = settings.into_iter().map(|setting| line(setting) + "\n").collect();
    Note::Settings.write(disk, &text)?;
    Ok(true)
}

/// Returns `NAME VALUE` for each [`STORED`] setting that differs from its default in `config`.
pub fn non_default(config: &ClusterConfig) -> Vec<String> {
    let values = |config: &ClusterConfig| {
        [Setting::Sync(config.sync), Setting::CacheEntries(config.cache_entries)]
    };
    let defaults = values(&ClusterConfig::default());
    values(config).into_iter().filter(|setting| !defaults.contains(setting)).map(line).collect()
}

fn line(setting: Setting) -> String {
    format!("{} {}", setting.name().name(), settings::literal(setting))
}

fn parse(line: &str) -> Option<Setting> {
    let (name, value) = line.split_once(' ')?;
    settings::parse(STORED.into_iter().find(|known| known.name() == name)?, value).ok()
}
