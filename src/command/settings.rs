//! The settings of a cluster: one table that flags, `config`, a script's `# with:` line, stored
//! settings, saved scripts, completion and the page's sliders all read.
//!
//! The table, [`SETTINGS`], has a [`Setting`] for each name. Every source of settings parses its
//! text into [`Overrides`], which are then applied to a [`ClusterConfig`]. [`difference`] goes the
//! other way, from a configuration back to text.
//!
//! `--trust`, and flags that name a file, a directory, an engine or a server, are not settings,
//! because a stranger's script must not set them.
//!
//! To add a setting, add a field to [`ClusterConfig`] and a row to the table.

mod table;
mod value;

use std::fmt;
use std::sync::Arc;

use kvsim_core::types::MAX_NODES;
use kvsim_sim::api::{Capacity, ClusterConfig};

pub use self::table::SETTINGS;
pub use self::value::SettingValue;

/// The definition of one setting.
#[derive(Debug)]
pub struct Setting {
    /// The name, which is also that of its flag.
    pub name: &'static str,
    /// The placeholder of its value in `--help`, such as `N`.
    pub value_name: &'static str,
    /// The description in `--help`, without the default.
    pub help: &'static str,
    /// The values that completion and the page's sliders offer. Others may be valid too.
    pub choices: &'static [&'static str],
    pub change: Change,
    pub scope: Scope,
    /// The settings that this one is a shorthand for.
    stands_for: &'static [&'static str],
    /// True if the value is part of the nodes' capacity, and so cannot exist without one.
    needs_capacity: bool,
    /// Parses a value. An error says what was expected.
    parse: fn(&str) -> Result<Edit, String>,
    get: fn(&ClusterConfig) -> SettingValue,
    /// Returns a sentence, without a full stop, on the effect of the current value.
    meaning: fn(&ClusterConfig) -> String,
}

/// The way in which `config` changes a setting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Change {
    /// The change applies at once, until the session ends.
    Live,
    /// The change applies at once, and a data directory stores it for later sessions.
    Stored,
    /// The setting is part of the cluster's *shape*, so the session is replayed on a new cluster.
    Shape,
    /// A node reads the setting when it starts, so the session is replayed too. Unlike the shape,
    /// the data does not depend on it.
    Startup,
}

/// The programs that take a setting. Each scope includes the previous ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Scope {
    Simulator,
    /// `kvsim node`
    Nodes,
    /// The clients of real backends.
    Clients,
}

/// A setting with a parsed value.
#[derive(Clone)]
pub struct Override {
    pub setting: &'static Setting,
    edit: Edit,
}

/// A function that assigns a parsed value.
type Edit = Arc<dyn Fn(&mut ClusterConfig) + Send + Sync>;

/// The settings that one source gives, such as the command line. If it gives a setting twice, the
/// later value wins.
#[derive(Clone, Debug, Default)]
pub struct Overrides(Vec<Override>);

/// A combination of settings that is not valid.
#[derive(Clone, Debug)]
pub enum Conflict {
    /// The named setting was given, but the nodes have no capacity.
    NoCapacity(&'static str),
    /// The `zones` need this many nodes, and another number was `given`.
    NodeCount { zones: String, needed: usize, given: usize },
    /// These zones need more nodes than a cluster can have.
    TooManyNodes(String),
}

/// A setting with its value in one configuration.
#[derive(Clone, Debug)]
pub struct SettingReport {
    pub setting: &'static Setting,
    pub value: SettingValue,
    /// A sentence on the effect of the value, without a full stop.
    pub meaning: String,
}

impl Setting {
    /// Parses a value of this setting. An error says what was expected.
    pub fn parse(&'static self, text: &str) -> Result<Override, String> {
        Ok(Override { setting: self, edit: (self.parse)(text)? })
    }

    /// Returns the value that `text` would give this setting, on any cluster.
    pub(crate) fn parse_value(&self, text: &str) -> Result<SettingValue, String> {
        // The parts of a capacity cannot be set without one.
        let mut config = ClusterConfig { capacity: Some(Capacity::new(1)), ..defaults() };
        (self.parse)(text)?(&mut config);
        Ok(self.value(&config))
    }

    pub fn value(&self, config: &ClusterConfig) -> SettingValue {
        (self.get)(config)
    }

    /// Returns the command that changes it: `config shed D|off`.
    pub(crate) fn usage(&self) -> String {
        format!("config {} {}", self.name, self.value_name)
    }

    /// Returns true if a change replays the session on a new cluster.
    pub(crate) fn replays(&self) -> bool {
        matches!(self.change, Change::Shape | Change::Startup)
    }

    /// Returns true if both are the same setting, or one is a shorthand for the other.
    pub(crate) fn overlaps(&self, other: &Setting) -> bool {
        self.name == other.name
            || self.stands_for.contains(&other.name)
            || other.stands_for.contains(&self.name)
    }

    pub(crate) fn report(&'static self, config: &ClusterConfig) -> SettingReport {
        SettingReport { setting: self, value: self.value(config), meaning: (self.meaning)(config) }
    }
}

impl Override {
    /// Returns an override of `setting` whose value the caller has parsed.
    pub(super) fn new(
        setting: &'static Setting,
        edit: impl Fn(&mut ClusterConfig) + Send + Sync + 'static,
    ) -> Override {
        Override { setting, edit: Arc::new(edit) }
    }

    /// Returns `config` with only this setting changed. See [`Overrides::apply`].
    pub(crate) fn apply(&self, config: &ClusterConfig) -> Result<ClusterConfig, Conflict> {
        Overrides(vec![self.clone()]).apply(config)
    }
}

impl fmt::Debug for Override {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.setting.name)
    }
}

impl Overrides {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns true if the setting `name` is given, directly or by a shorthand.
    pub(crate) fn has(&self, name: &str) -> bool {
        let name = named(name).name;
        self.0
            .iter()
            .any(|given| given.setting.name == name || given.setting.stands_for.contains(&name))
    }

    /// Returns `value` if the setting `name` is given.
    pub(crate) fn if_given<T>(&self, name: &str, value: T) -> Option<T> {
        if self.has(name) { Some(value) } else { None }
    }

    /// Adds `later` ones from the same source, as further flags do on a command line.
    pub(crate) fn and(&self, later: impl IntoIterator<Item = Override>) -> Overrides {
        self.0.iter().cloned().chain(later).collect()
    }

    /// Returns those that refine the `shorthand`, as `read` does for `consistency`.
    pub(crate) fn refining(&self, shorthand: &Setting) -> Overrides {
        let refines = |given: &&Override| shorthand.stands_for.contains(&given.setting.name);
        self.0.iter().filter(refines).cloned().collect()
    }

    /// Adds those of `others` that are not given here.
    pub(crate) fn or(&self, others: Overrides) -> Overrides {
        let missing = others.0.into_iter().filter(|other| !self.has(other.setting.name));
        self.0.iter().cloned().chain(missing).collect()
    }

    /// Returns `config` with these settings changed. `zones` alone also adjusts the number of
    /// nodes.
    pub fn apply(&self, config: &ClusterConfig) -> Result<ClusterConfig, Conflict> {
        let mut config = config.clone();
        // The order is that of the table, so that `capacity` comes before its parts, and a
        // shorthand before the settings that refine it.
        for setting in SETTINGS {
            for given in self.0.iter().filter(|given| given.setting.name == setting.name) {
                (given.edit)(&mut config);
            }
        }
        if self.has("zones") && !self.has("nodes") {
            config.nodes = config.zones.closest_size(config.nodes);
        }
        self.validate(&config)?;
        Ok(config)
    }

    /// Checks the relations between these settings and the others, in the resulting `config`.
    fn validate(&self, config: &ClusterConfig) -> Result<(), Conflict> {
        if config.capacity.is_none()
            && let Some(given) = self.0.iter().find(|given| given.setting.needs_capacity)
        {
            return Err(Conflict::NoCapacity(given.setting.name));
        }

        if self.has("zones") || self.has("nodes") {
            let zones = config.zones.to_string();
            let needed = config.zones.closest_size(config.nodes);
            if needed > MAX_NODES {
                return Err(Conflict::TooManyNodes(zones));
            }
            if needed != config.nodes {
                return Err(Conflict::NodeCount { zones, needed, given: config.nodes });
            }
        }
        Ok(())
    }
}

impl FromIterator<Override> for Overrides {
    fn from_iter<I: IntoIterator<Item = Override>>(overrides: I) -> Overrides {
        Overrides(overrides.into_iter().collect())
    }
}

impl Conflict {
    /// Describes the conflict. `prefix`, such as `--`, precedes the name of each setting.
    pub(crate) fn describe(&self, prefix: &str) -> String {
        match self {
            Conflict::NoCapacity(name) => {
                format!("`{prefix}{name}` needs a capacity, such as `{prefix}capacity 1000`")
            }
            Conflict::NodeCount { zones, needed, given } => {
                format!("`{prefix}zones {zones}` needs {needed} nodes, not {given}")
            }
            Conflict::TooManyNodes(zones) => {
                format!("`{prefix}zones {zones}` needs more than {MAX_NODES} nodes")
            }
        }
    }
}

/// Returns the setting with this name.
pub fn find(name: &str) -> Option<&'static Setting> {
    SETTINGS.iter().find(|setting| setting.name == name)
}

/// Like [`find`], for a name that the code gives.
pub(crate) fn named(name: &str) -> &'static Setting {
    find(name).expect("the table has the setting")
}

/// Returns the configuration of a new cluster for which no setting is given.
pub fn defaults() -> ClusterConfig {
    ClusterConfig { nodes: 3, ..ClusterConfig::default() }
}

/// Returns the settings that turn `from` into `to`, with their values in `to`.
pub fn difference(
    from: &ClusterConfig,
    to: &ClusterConfig,
) -> impl Iterator<Item = (&'static Setting, SettingValue)> {
    SETTINGS
        .iter()
        .filter(|setting| setting.stands_for.is_empty())
        .map(|setting| (setting, setting.value(to)))
        .filter(|(setting, value)| setting.value(from) != *value)
}

/// Formats settings as flags: `--nodes 5 --sync always`.
pub fn flags(settings: impl IntoIterator<Item = (&'static Setting, SettingValue)>) -> String {
    let flag = |(setting, value): (&Setting, _)| format!("--{} {value}", setting.name);
    settings.into_iter().map(flag).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests;
