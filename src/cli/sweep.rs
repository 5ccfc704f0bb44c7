//! The arguments of `kvsim sweep`.

use std::ffi::OsString;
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
            let values = words.map(|word| word.trim_start_matches(NOT_A_FLAG).to_owned());
            varied.push(Varied::new(name, values.collect()));
        }
        let measures = if self.measure.is_empty() { None } else { Some(self.measure.join(",")) };
        Sweep::new(varied, self.seeds, measures.as_deref())
    }
}

/// Marks the negative values of `--vary`, such as `-1s`, so that clap does not take them for flags.
/// Clap's own ways accept only plain numbers, or else swallow the flags that follow.
pub(super) fn mark_negative_values(arguments: &mut [OsString]) {
    let mut is_in_list = false;
    for argument in arguments {
        match argument.as_encoded_bytes() {
            [b'-', b'0'..=b'9' | b'.', ..] if is_in_list => {
                *argument = format!("{NOT_A_FLAG}{}", argument.display()).into();
            }
            [b'-', ..] => is_in_list = argument == "--vary",
            _ => {}
        }
    }
}

/// Returns the command line for a saved result, without the name of that file.
pub(super) fn command_line() -> String {
    let mut words = vec!["kvsim".to_owned()];
    let mut arguments = std::env::args_os().skip(1).map(|it| it.to_string_lossy().into_owned());
    while let Some(argument) = arguments.next() {
        if argument == "--save" {
            arguments.next();
        } else if !argument.starts_with("--save=") {
            words.push(argument);
        }
    }
    shlex::try_join(words.iter().map(String::as_str)).expect("an argument has no NUL")
}

/// No argument of a program can contain this character.
const NOT_A_FLAG: char = '\0';
