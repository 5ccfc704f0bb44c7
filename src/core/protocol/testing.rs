//! Golden scripts for the state machines of this module.
//!
//! A script is a file in a machine's `scripts/` directory. It has blocks of commands, each followed
//! by `---` and the machine's output ([goldenscript](https://docs.rs/goldenscript)). The enum in
//! the machine's `tests/scripts.rs` lists its commands.
//!
//! To add a script, write the commands and `---`, begin with a comment that says why it matters,
//! and add its name to the machine's `scripts!`. Never type the output. Generate it, then review it
//! with `git diff`:
//!
//! ```sh
//! UPDATE_GOLDENFILES=1 cargo test --lib protocol::operation::tests::scripts
//! ```

use std::error::Error;
use std::fmt::Display;
use std::path::{Path, PathBuf};

use goldenscript::{Command, Context, Runner};

use crate::types::{Entry, NodeId, Time, Version};

/// A machine that scripts can drive.
pub trait Scripted: Default {
    type Command: for<'a> TryFrom<&'a Command, Error = Box<dyn Error>>;

    /// Carries out a command, and returns the lines that describe its effects.
    fn run(&mut self, command: Self::Command, context: &Context) -> Vec<String>;
}

/// Defines one test for each script in `src/core/protocol/$machine/scripts/`, and one that fails if
/// a script is not listed.
macro_rules! scripts {
    ($runner:ty, $machine:literal, [$($script:ident),+ $(,)?]) => {
        $(
            #[test]
            fn $script() {
                crate::protocol::testing::run::<$runner>($machine, stringify!($script));
            }
        )+

        #[test]
        fn every_script_is_listed() {
            crate::protocol::testing::assert_listed($machine, &[$(stringify!($script)),+]);
        }
    };
}
pub(crate) use scripts;

/// Runs a script, and compares its output with the one in the file.
pub fn run<S: Scripted>(machine: &str, script: &str) {
    let path = script_directory(machine).join(script);
    assert!(
        std::fs::read_to_string(&path).unwrap().starts_with("# "),
        "{script} must first say why it matters"
    );
    goldenscript::run(&mut Transcript(S::default()), path).unwrap();
}

pub fn assert_listed(machine: &str, listed: &[&str]) {
    for file in std::fs::read_dir(script_directory(machine)).unwrap() {
        let name = file.unwrap().file_name().into_string().unwrap();
        assert!(
            name.starts_with('.') || listed.contains(&name.as_str()),
            "add `{name}` to `scripts!` of {machine}"
        );
    }
}

fn script_directory(machine: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("protocol").join(machine).join("scripts")
}

/// Prints each command before its effects, so that the output is self-contained.
struct Transcript<S>(S);

impl<S: Scripted> Runner for Transcript<S> {
    type Command = Command;

    fn run(&mut self, command: &Command, context: &Context) -> Result<String, Box<dyn Error>> {
        let echo = command.to_string();
        Ok(match self.0.run(command.try_into()?, context).as_slice() {
            [] => echo,
            [effect] => format!("{echo:24} → {effect}"),
            effects => format!("{echo}\n  {}", effects.join("\n  ")),
        })
    }
}

/// Returns the version that scripts call `v{time}`.
pub fn version(time: u64) -> Version {
    Version { time: Time(time), coordinator: NodeId(9), counter: 0 }
}

/// Returns an entry with a value, and the [`version`] of `time`.
pub fn entry(time: u64) -> Entry {
    Entry::new(Some(time.to_be_bytes().as_slice().into()), version(time), None)
}

/// Formats items as `1,2,3`.
pub fn list<T: Display>(items: impl IntoIterator<Item = T>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(",")
}

/// Formats nodes as `1,2,3`.
pub fn ids(nodes: &[NodeId]) -> String {
    list(nodes.iter().map(|node| node.0))
}

/// Formats a time in milliseconds.
pub fn millis(time: Time) -> String {
    if time == Time::NEVER { "never".to_owned() } else { format!("{}ms", time.0 as f64 / 1_000.0) }
}
