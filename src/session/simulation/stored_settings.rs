//! Persists the [stored](Change::Stored) settings in a data directory, as a file of `NAME VALUE`
//! lines.

use std::io;

use kvsim_core::storage::StorageError;
use kvsim_core::storage::directory::Note;
use kvsim_core::storage::disk::Disk;
use kvsim_sim::cluster::ClusterConfig;

use crate::command::settings::{self, Change, Override, Overrides, Setting};

/// Applies the stored settings to `config`, except those that the user has `given`. Returns a
/// warning if the file is corrupt.
pub fn load(
    disk: &dyn Disk,
    given: &Overrides,
    config: &mut ClusterConfig,
) -> Result<Option<String>, StorageError> {
    let mut warning = None;
    for line in Note::Settings.read(disk)?.lines() {
        match parse(line) {
            Some(stored) if given.has(stored.setting.name) => {}
            Some(stored) if let Ok(changed) = stored.apply(config) => *config = changed,
            _ => warning = Some(CORRUPT.to_owned()),
        }
    }
    Ok(warning)
}

/// Durably stores the value that `setting` has in `config`. Returns false, and writes nothing, if
/// it is not a stored setting.
pub fn store(disk: &dyn Disk, setting: &Setting, config: &ClusterConfig) -> io::Result<bool> {
    if setting.change != Change::Stored {
        return Ok(false);
    }
    let old = Note::Settings.read(disk).map_err(io::Error::other)?;
    let is_other = |line: &&str| parse(line).is_some_and(|old| old.setting.name != setting.name);
    let mut text: String = old.lines().filter(is_other).map(|line| format!("{line}\n")).collect();
    text += &format!("{} {}\n", setting.name, setting.value(config));
    Note::Settings.write(disk, &text)?;
    Ok(true)
}

/// Returns `NAME VALUE` for each stored setting that differs from its default in `config`.
pub fn non_default(config: &ClusterConfig) -> Vec<String> {
    settings::difference(&settings::defaults(), config)
        .filter(|(setting, _)| setting.change == Change::Stored)
        .map(|(setting, value)| format!("{} {value}", setting.name))
        .collect()
}

fn parse(line: &str) -> Option<Override> {
    let (name, value) = line.split_once(' ')?;
    let setting = settings::find(name).filter(|setting| setting.change == Change::Stored)?;
    setting.parse(value).ok()
}

const CORRUPT: &str =
    "a stored setting is corrupt and was ignored; check `config`, and set it again";
