//! The syntax of all commands: one table that the parser, `help`, completion and did-you-mean all
//! read.
//!
//! The table, [`SPECS`], has a [`Spec`] for each command. The parser [finds](find) the `Spec` by a
//! statement's first word, checks each argument against its [`ArgKind`], and calls the `Spec`'s
//! `build` function to get a [`Command`].
//!
//! To add a command, add a [`Spec`] to the table and a variant to its group of [`Command`]. The
//! compiler then asks for its handler and its [treatment](Command::treatment).

mod args;
mod build;
mod command;
mod files;
mod flags;
mod listings;
mod table;
mod treatment;

use std::path::PathBuf;

pub(super) use args::Args;
pub use command::{BulkCommand, Command};
pub(crate) use command::{
    ConsoleCommand, DataCommand, Delimiter, FaultCommand, FileFormat, FileLayout, InspectCommand,
    JournalCommand, NestedCommand, NodeFault, OperatorCommand, SimulatorCommand, TraceFile,
    TransactionCommand,
};
pub use table::SPECS;
pub(crate) use treatment::{FileUse, Pace, TimeUse, Treatment};

use kvsim_core::ring::Zone;
use kvsim_core::types::prose::list;
use kvsim_core::types::{Duration, Level, Version, named_enum};
use kvsim_sim::api::{HealScope, KillStage, Preset};
use kvsim_sim::cluster::EventKind;

use super::{UsageError, paths, settings, suggest, units};

/// The specification of one command: its syntax, its help, and how to build it.
#[derive(Clone, Copy, Debug)]
pub struct Spec {
    /// The name. JSON shows it, whichever alias was typed.
    pub name: &'static str,
    /// Other names for the command.
    pub aliases: &'static [&'static str],
    /// The group in which `help` lists the command.
    pub group: HelpGroup,
    /// The capability that the command requires. Some forms require another: `keys NODE` inspects a
    /// node.
    pub need: Need,
    /// The command's strongest effect. Some forms do less: see
    /// [`ParsedCommand`](super::ParsedCommand).
    pub effect: Effect,
    /// The hint to show if the command is not available on live kvsim nodes. `None` selects the
    /// default hint for its `need`.
    pub on_nodes: Option<&'static str>,
    /// Like `on_nodes`, for a real engine such as etcd.
    pub on_engines: Option<&'static str>,
    /// The arguments in order, with the optional ones last.
    pub arguments: &'static [Argument],
    /// The number of trailing arguments that may be repeated together: 2 for `mput K V K V`.
    pub repeats: usize,
    /// The flags. They may appear anywhere between the name and `--`.
    pub flags: &'static [Flag],
    /// A one-line description for command lists.
    pub brief: &'static str,
    /// The description that `help COMMAND` shows.
    pub summary: &'static str,
    /// A line that works on a new cluster of three nodes.
    pub example: &'static str,
    /// What a user may want instead, for its help and its usage errors.
    pub see_also: &'static [&'static str],
    /// Builds the command from arguments that have been checked against this specification.
    pub(super) build: fn(&mut Args) -> Result<Command, UsageError>,
}

/// The backend capability that a command requires.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Need {
    /// Key-value operations, which every backend supports.
    Data,
    Transactions,
    Inspection,
    Administration,
    Faults,
    /// Virtual time, with its events.
    Time,
    /// No capability, because the session handles the command itself.
    Session,
}

/// A command's effect on the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Effect {
    /// Has no effect. This includes `source`, whose lines each have their own effect.
    Looks,
    /// Reads keys as a client, which takes time and changes caches.
    Reads,
    /// Only moves time, forward or back.
    Waits,
    /// Changes keys, a transaction, nodes, faults or settings.
    Writes,
}

/// A positional argument, or the value of a flag.
#[derive(Clone, Copy, Debug)]
pub struct Argument {
    /// The placeholder that `help` shows, such as `KEY`.
    pub name: &'static str,
    /// The values that are valid.
    pub kind: ArgKind,
    /// True if the argument may be left out.
    pub optional: bool,
}

/// A flag, with the value that follows it if it takes one.
#[derive(Clone, Copy, Debug)]
pub struct Flag {
    /// The name, with its dashes.
    pub name: &'static str,
    /// The value, if the flag takes one.
    pub value: Option<Argument>,
    /// The description that `help` shows.
    pub summary: &'static str,
}

named_enum! {
    /// The type of an argument. The string of each variant completes the error "'x' is not ..".
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub enum ArgKind {
        /// The name of a node that is a member.
        Node = "a node id",
        /// Nodes, zones or `all`, in any number of words.
        Nodes = "a list of nodes (`node1 node2`, `zone:a` or `all`)",
        /// A name for a new node.
        NewNode = "a node id",
        /// The name of a node, or else a key.
        NodeOrKey = "a node id or a key",
        /// The name of a zone, which may be new.
        Zone = "a zone: up to 20 letters, digits and dashes (b, us-east-1a)",
        /// A key: any bytes.
        Key = "a key",
        /// A value: any bytes.
        Value = "a value",
        /// A duration of virtual time.
        Duration = units::DURATION_FORM,
        /// A duration above zero.
        Lifetime = "a duration above zero, up to 100 years (10ms, 5s, 2m, 500us, 1.5h)",
        /// A whole number.
        Count = "a whole number below 2^64 (1, 20, 500)",
        /// A number of clients, or the word `stop`.
        Clients = "a number of clients (1, 20, 500), or `stop`",
        /// The name of a setting.
        Setting = "a setting (`config` lists them)",
        /// Names of measures, with commas between them.
        Measures = "a list of measures (`help measures` lists them)",
        /// A whole number, which may be negative.
        Integer = "a 64-bit integer (1, 20, -5)",
        /// The version of a write.
        Version = "a version, as a failed condition or `--format json` shows it (1004210.1.0)",
        /// A number above zero.
        Weight = "a weight: a number above 0 and at most 4096 (1, 0.5, 2)",
        /// A consistency level.
        Level = "a consistency level (1 to 7, quorum, all, strong, eventual)",
        /// A file.
        Path = "a file name",
        /// The format of a file of keys.
        FileFormat = "one of csv, tsv, jsonl",
        /// The delimiter of a CSV file.
        Delimiter = "one of ',', ';', '|'",
        /// The number of a lesson, or a file.
        Lesson = "the number of a lesson, or a file name",
        /// The ratio of reads to writes: `90/10`.
        Mix = "a mix of reads and writes (50/50, 95/5, 100/0)",
        /// A number of bytes: `64KiB`.
        Size = units::SIZE_FORM,
        /// The exponent of a Zipf distribution.
        Exponent = "a number from 0 to 5 (0.99)",
        /// A YCSB workload.
        Workload = "one of ycsb-load, ycsb-a, ycsb-b, ycsb-c, ycsb-d, ycsb-f, counter, incr \
                    (workload E needs range scans)",
        /// `addnode` or `removenode`.
        RingChange = "a ring change (addnode, removenode)",
        /// `put`, `get`, `incr` or `commit`.
        Operation = "an operation (put, get, incr, commit)",
        /// The name of a transaction.
        Transaction = "a name of up to 20 letters and digits (t1, alice)",
        /// The name of a command or a topic.
        Command = "a command or a topic",
        /// A whole command that only looks at the cluster, in any number of words.
        Look = "a command that only looks at the cluster (stats, members, show KEY)",
        /// `on` or `off`.
        Switch = "on or off",
        /// The word `failover`.
        Failover = "the word `failover` (to let time pass, use `advance 5s`)",
        /// Sides of a partition: `node1,node2 | node3`, in any number of words.
        Sides = "a partition (`node1`, `node1,node2 | node3`, or `node1 -> node2` for one way)",
        /// The faults that `heal` ends.
        Scope = "one of network, disk, clock, all",
        /// A percentage: `5%`.
        Percent = "a percentage from 0% to 100% (5%, 0.1%)",
        /// A latency distribution.
        Latency = "a latency (20ms, uniform:1,3, exp:2)",
        /// A slowdown: `10x`.
        Factor = "a slowdown from 1x to 10000x (10x, 1.5x)",
        /// The offset of a clock: `+400ms`.
        Offset = "an offset up to 1000 days (+400ms, -2s, 0s)",
        /// The fault of a disk, or `ok`.
        DiskState = "one of full, slow, failing, ok",
        /// A stage of a ring change.
        Stage = "one of fencing, copying, reading, retiring, settled",
        /// Numbers of virtual nodes: `1,16,256`.
        VnodeCounts = units::VNODE_COUNTS_FORM,
        /// A kind of event.
        EventKind = "a kind of event (`help events` lists them)",
    }
}

impl ArgKind {
    /// Returns the fixed words that are of this kind. Some kinds also take other text.
    pub(crate) fn keywords(self) -> &'static [&'static str] {
        match self {
            Self::FileFormat => &FileFormat::NAMES,
            Self::Delimiter => &Delimiter::NAMES,
            Self::Workload => &Preset::NAMES,
            Self::Scope => &HealScope::NAMES,
            Self::Stage => &KillStage::NAMES,
            Self::EventKind => &EventKind::NAMES,
            Self::Level => &Level::NAMES,
            Self::DiskState => &["full", "slow", "failing", "ok"],
            Self::Switch => &["on", "off"],
            Self::Failover => &["failover"],
            Self::Clients => &["stop"],
            Self::RingChange => &["addnode", "removenode"],
            Self::Operation => &["put", "get", "incr", "commit"],
            _ => &[],
        }
    }

    /// Returns the normal spelling of `text` (`copying` for `COPYING`), or `None` if it is not of
    /// this kind.
    fn normalize(self, text: &str) -> Option<String> {
        match self {
            // Keywords match in any case.
            Self::Setting => Some(settings::find(&text.to_ascii_lowercase())?.name.to_owned()),
            Self::FileFormat
            | Self::Delimiter
            | Self::Workload
            | Self::Scope
            | Self::Stage
            | Self::EventKind
            | Self::DiskState
            | Self::Switch
            | Self::Failover => find_keyword(text, self.keywords()),
            Self::Clients if let Some(stop) = find_keyword(text, self.keywords()) => Some(stop),

            // A command may also be given by an alias.
            Self::RingChange | Self::Operation => find_keyword(find(text)?.name, self.keywords()),

            Self::Weight => Some(units::weight(text)?.to_string()),
            Self::Zone => {
                let zone = Zone::new(&text.to_ascii_lowercase());
                if zone.is_valid() { Some(zone.to_string()) } else { None }
            }
            Self::Path | Self::Lesson => Some(paths::expand_home(text)),

            // All other kinds stay as they were typed.
            _ if self.accepts_verbatim(text) => Some(text.to_owned()),
            _ => None,
        }
    }

    /// Returns true if `text` is valid for a kind that [`ArgKind::normalize`] does not respell.
    fn accepts_verbatim(self, text: &str) -> bool {
        match self {
            Self::Duration => units::duration(text).is_some(),
            Self::Lifetime => units::duration(text).is_some_and(|span| span > Duration::ZERO),
            Self::Count | Self::Clients => units::whole_number(text).is_some(),
            Self::Integer => text.parse::<i64>().is_ok(),
            Self::Version => text.parse::<Version>().is_ok(),
            Self::Level => units::level(text).is_some(),
            Self::VnodeCounts => units::vnode_counts(text).is_some(),
            Self::Mix => units::mix(text).is_some(),
            Self::Size => units::size(text).is_some(),
            Self::Exponent => units::exponent(text).is_some(),
            Self::Percent => units::percent(text).is_some(),
            Self::Factor => units::factor(text).is_some(),
            Self::Offset => units::offset(text).is_some(),
            Self::Transaction => {
                (1..=20).contains(&text.len()) && text.bytes().all(|c| c.is_ascii_alphanumeric())
            }
            // Any text is valid, or the command checks it later.
            _ => true,
        }
    }

    /// Returns the files that an argument of this kind names. The match lists every kind, so that a
    /// new kind that names a file cannot be overlooked.
    fn files(self, typed: &str) -> Vec<PathBuf> {
        match self {
            Self::Path => vec![typed.into()],
            Self::Lesson if typed.bytes().all(|byte| byte.is_ascii_digit()) => vec![],
            Self::Lesson => vec![typed.into()],
            Self::Latency => paths::named_by(typed).into_iter().collect(),
            Self::Node
            | Self::Nodes
            | Self::NewNode
            | Self::NodeOrKey
            | Self::Zone
            | Self::Key
            | Self::Value
            | Self::Duration
            | Self::Lifetime
            | Self::Count
            | Self::Clients
            | Self::Setting
            | Self::Measures
            | Self::Integer
            | Self::Version
            | Self::Weight
            | Self::Level
            | Self::FileFormat
            | Self::Delimiter
            | Self::Mix
            | Self::Size
            | Self::Exponent
            | Self::Workload
            | Self::RingChange
            | Self::Operation
            | Self::Transaction
            | Self::Command
            | Self::Look
            | Self::Switch
            | Self::Failover
            | Self::Sides
            | Self::Scope
            | Self::Percent
            | Self::Factor
            | Self::Offset
            | Self::DiskState
            | Self::Stage
            | Self::VnodeCounts
            | Self::EventKind => vec![],
        }
    }
}

named_enum! {
    /// The groups of `help all`, in its order.
    #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
    pub enum HelpGroup {
        /// Keys and values.
        Data = "data",
        /// Commands that change or repair the ring.
        Ring = "ring",
        /// Commands that inspect the cluster.
        Look = "look",
        /// Commands that inject faults, and end them.
        Break = "break",
        /// Virtual time, and clients that work while it passes.
        Time = "time",
        /// Commands that teach or measure, and leave the cluster alone.
        Learn = "learn",
        /// The session itself.
        Session = "session",
    }
}

impl HelpGroup {
    /// Returns the heading above the group's commands.
    pub(crate) fn heading(self) -> &'static str {
        match self {
            HelpGroup::Data => "Read and write",
            HelpGroup::Ring => "Change the cluster",
            HelpGroup::Look => "Look at the cluster",
            HelpGroup::Break => "Inject faults",
            HelpGroup::Time => "Control time",
            HelpGroup::Learn => "Learn and measure",
            HelpGroup::Session => "The session",
        }
    }
}

impl Spec {
    /// Returns true if the command is about a file, which is then one of its arguments.
    pub(crate) fn is_file_command(&self) -> bool {
        self.arguments.iter().any(|argument| argument.kind == ArgKind::Path)
    }

    /// Returns the name, then the aliases.
    pub(crate) fn names(&self) -> impl Iterator<Item = &'static str> {
        std::iter::once(self.name).chain(self.aliases.iter().copied())
    }

    /// Returns true if one of the arguments is of this kind.
    pub(crate) fn takes(&self, kind: ArgKind) -> bool {
        self.arguments.iter().any(|argument| argument.kind == kind)
    }

    /// Returns the full syntax: `put KEY VALUE [--ttl D] [--consistency L] [--via NODE]`.
    pub(crate) fn usage(&self) -> String {
        let flags = self.flags.iter().map(|flag| format!(" [{}]", flag.usage()));
        self.short_usage() + &flags.collect::<String>()
    }

    /// Returns the syntax without flags.
    pub(crate) fn short_usage(&self) -> String {
        let mut usage = self.name.to_owned();
        for argument in self.arguments {
            if argument.optional {
                usage += &format!(" [{}]", argument.name);
            } else {
                usage += &format!(" {}", argument.name);
            }
            if argument.kind == ArgKind::Nodes {
                usage.push_str(" ..");
            }
        }

        // The placeholder of a partition already stands for all of its words.
        let shows_all = self.takes(ArgKind::Sides);
        if self.repeats > 0 && !shows_all {
            usage.push_str(" ..");
        }
        usage
    }

    /// Returns the syntax without flags, and the example if that is this command alone.
    pub(crate) fn usage_with_example(&self) -> String {
        let usage = self.short_usage();
        if self.example.contains(';') || self.example == self.name {
            return usage;
        }
        format!("{usage}, as in `{}`", self.example)
    }

    /// Returns [`Spec::see_also`] as a phrase, unless it is empty.
    pub(crate) fn other_commands(&self) -> Option<String> {
        let lines: Vec<String> = self.see_also.iter().map(|line| format!("`{line}`")).collect();
        if lines.is_empty() { None } else { Some(list(&lines)) }
    }

    /// Returns the index in `arguments` for the next word, after `count` arguments have been read.
    /// For `mput KEY VALUE ..` the indexes are 0, 1, 0, 1 and so on. The index is out of range if
    /// no more arguments are allowed.
    pub(crate) fn argument_index(&self, count: usize) -> usize {
        let first_repeated = self.arguments.len().saturating_sub(self.repeats);
        if self.repeats == 0 || count < first_repeated {
            return count;
        }
        first_repeated + (count - first_repeated) % self.repeats
    }

    /// Returns the required argument that is missing if a statement ends after `count` arguments.
    fn missing(&self, count: usize) -> Option<&'static Argument> {
        let index = self.argument_index(count);
        let next = self.arguments.get(index)?;

        // A statement may end between groups of repeated arguments, but not inside one:
        // `mput a 1 b` lacks a value.
        let starts_group = index + self.repeats == self.arguments.len();
        let is_between_groups = starts_group && count >= self.arguments.len();
        if next.optional || is_between_groups { None } else { Some(next) }
    }

    /// Returns the flag with this name.
    pub fn flag(&self, name: &str) -> Option<&'static Flag> {
        self.flags.iter().find(|flag| flag.name == name)
    }
}

impl Flag {
    /// Returns the flag with the name of its value: `--ttl D`.
    pub(crate) fn usage(&self) -> String {
        match self.value {
            Some(value) => format!("{} {}", self.name, value.name),
            None => self.name.to_owned(),
        }
    }
}

/// Returns the command with this name or alias, ignoring case.
pub fn find(name: &str) -> Option<&'static Spec> {
    SPECS.iter().find(|spec| spec.names().any(|known| known.eq_ignore_ascii_case(name)))
}

/// Returns the keyword that equals `text`, ignoring case.
fn find_keyword(text: &str, keywords: &[&str]) -> Option<String> {
    let keyword = keywords.iter().find(|keyword| keyword.eq_ignore_ascii_case(text))?;
    Some(keyword.to_string())
}

/// Returns the name or alias nearest to `typed`, if one is near.
pub(crate) fn nearest(typed: &str) -> Option<&'static str> {
    suggest::nearest(typed, SPECS.iter().flat_map(Spec::names))
}

#[cfg(test)]
mod tests;
