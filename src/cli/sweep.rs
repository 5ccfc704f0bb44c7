//! The arguments of `kvsim sweep`.

use std::path::PathBuf;

use clap::{ArgMatches, Args};

use crate::command::UsageError;
use crate::command::sweep::{Sweep, Varied};

#[derive(Args, Clone, Debug)]
pub(super) struct SweepFlags {
    /// The script, or `-` for standard input. Put it before `--vary`
    #[arg(required_unless_present = "script_text")]
    pub(super) file: Option<PathBuf>,

    /// Run these commands instead of a file
    #[arg(id = "script_text", short = 'c', value_name = "COMMANDS", conflicts_with = "file")]
    pub(super) commands: Option<String>,

    /// A setting, or the name of a `{placeholder}` in the script, and its values. They override the
    /// setting's flag. A second `--vary` gives several curves
    #[arg(long, value_names = ["NAME", "VALUE"], num_args = 2.., required = true)]
    vary: Vec<String>,

    /// What to measure (`kvsim help measures`) [default: those that differ]
    #[arg(long, value_name = "NAME,..", num_args = 1..)]
    measure: Vec<String>,

    /// Run each value with this many seeds, counting up from `--seed` [default: 5]
    #[arg(long, value_name = "N")]
    seeds: Option<usize>,
}

impl SweepFlags {
    /// Returns the plan. Only `matches` tells which values belong to which `--vary`.
    pub(super) fn sweep(&self, matches: &ArgMatches) -> Result<Sweep, UsageError> {
        let mut varied = Vec::new();
        for mut words in matches.get_occurrences::<String>("vary").into_iter().flatten() {
            let name = words.next().expect("clap requires two words").clone();
            varied.push(Varied { name, values: words.cloned().collect() });
        }
        let measures = if self.measure.is_empty() { None } else { Some(self.measure.join(",")) };
        Sweep::new(varied, self.seeds, measures.as_deref())
    }
}
