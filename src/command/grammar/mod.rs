//! What every command takes: one table that the parser, `help` and did-you-mean all read.
//!
//! To add a command, add a [`Spec`] to the table and a variant to [`Command`]; nothing else has to know its arguments.

mod args;
mod table;

pub(super) use args::{ArgValue, Args};
pub use table::SPECS;

use super::error::UsageError;
use super::parse::Command;
use super::{latency, suggest, units};
use crate::types::{Level, named_enum};

/// One command.
#[derive(Clone, Copy, Debug)]
pub struct Spec {
    /// Its name: what JSON calls it, whatever alias was typed.
    pub name: &'static str,
    /// Other names for it.
    pub aliases: &'static [&'static str],
    /// Where `help` lists it.
    pub group: HelpGroup,
    /// Its arguments in order, the optional ones last.
    pub arguments: &'static [Argument],
    /// How many of its last arguments may be given again and again, together (`mput K V K V`: two).
    pub repeats: usize,
    /// Its flags, anywhere after the name and before `--`.
    pub flags: &'static [Flag],
    /// What it does, in one sentence.
    pub summary: &'static str,
    /// A line that works now, on a new cluster of three nodes.
    pub example: &'static str,
    /// Makes the command of arguments that have been checked against this specification.
    pub(super) build: fn(&mut Args) -> Result<Command, UsageError>,
}

/// What an argument is called and what it has to be.
#[derive(Clone, Copy, Debug)]
pub struct Argument {
    /// In upper case, as `help` shows it.
    pub name: &'static str,
    /// What it has to be.
    pub kind: ArgKind,
    /// Whether it may be left out.
    pub optional: bool,
}

/// A flag, with the value that follows it if it takes one.
#[derive(Clone, Copy, Debug)]
pub struct Flag {
    /// With its dashes.
    pub name: &'static str,
    /// The value.
    pub value: Option<Argument>,
    /// What it does.
    pub summary: &'static str,
}

named_enum! {
    /// What an argument has to be.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub enum ArgKind {
        /// The id of a node that is a member.
        Node = "a node id",
        /// An id for a new node.
        NewNode = "a node id",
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
        /// A number above zero.
        Weight = "a weight: a number above 0 and at most 4096 (1, 0.5, 2)",
        /// A consistency level.
        Level = "a level (one, two, three or 1, 2, 3, quorum, all)",
        /// A file.
        Path = "a file name",
        /// The number of a lesson, or a file.
        Lesson = "the number of a lesson, or a file name",
        /// Parts of reads and writes: `90/10`.
        Mix = "a mix of reads and writes (50/50, 95/5, 100/0)",
        /// `addnode` or `removenode`.
        RingChange = "a change of the ring (addnode, removenode)",
        /// `put` or `get`.
        Operation = "an operation (put, get)",
        /// The name of a command or a topic.
        Command = "a command or a topic",
        /// `on` or `off`.
        Switch = "on or off",
        /// Sides of a partition: `node1,node2 | node3`, in any number of words.
        Sides = "a partition with two sides (node1,node2 | node3; one way: node1 -> node2)",
        /// What is healed.
        Scope = "one of network, disk, clock, all",
        /// A percentage: `5%`.
        Percent = "a percentage from 0% to 100% (5%, 0.1%)",
        /// A description of latencies.
        Latency = "a latency (const:1, uniform:1,3, exp:2)",
        /// How many times slower: `10x`.
        Factor = "how many times slower, from 1x to 10000x (10x, 1.5x)",
        /// How far a clock is off: `+400ms`.
        Offset = "an offset up to 1000 days (+400ms, -2s, 0s)",
        /// What is wrong with a disk.
        DiskState = "one of full, slow, failing, ok",
        /// A stage of a ring change.
        Stage = "one of fencing, copying, reading, retiring, settled",
        /// A value that the command itself checks. `file:` in it names a file.
        Text = "text",
        /// A kind of event.
        EventKind = "a kind of event (elect, suspect, answer; help events names them)",
    }
}

impl ArgKind {
    /// Whether `typed` is the name of a file, which the command opens. There is no wildcard: a new kind has to decide.
    pub(super) fn names_file(self, typed: &[u8]) -> bool {
        match self {
            ArgKind::Path => true,
            ArgKind::Lesson => !typed.iter().all(u8::is_ascii_digit),
            ArgKind::Text => String::from_utf8_lossy(typed).contains("file:"),
            ArgKind::Latency => latency::names_file(typed),
            ArgKind::Node
            | ArgKind::NewNode
            | ArgKind::Key
            | ArgKind::Value
            | ArgKind::Command
            | ArgKind::Operation => false,
            ArgKind::Duration
            | ArgKind::Lifetime
            | ArgKind::Count
            | ArgKind::Weight
            | ArgKind::Level
            | ArgKind::Mix => false,
            ArgKind::RingChange
            | ArgKind::Switch
            | ArgKind::Sides
            | ArgKind::Scope
            | ArgKind::Percent
            | ArgKind::Factor => false,
            ArgKind::Offset | ArgKind::DiskState | ArgKind::Stage | ArgKind::EventKind => false,
        }
    }
}

named_enum! {
    /// The groups of `help`, in its order.
    #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
    pub enum HelpGroup {
        /// Keys and values.
        Data = "data",
        /// Nodes that come and go.
        Ring = "ring",
        /// What there is; nothing changes.
        Look = "look",
        /// What can go wrong.
        Break = "break",
        /// Answers for choosing a store.
        Choose = "choose",
        /// Virtual time, and the session itself.
        Time = "time",
    }
}

impl Spec {
    /// The command as a person types it: `put KEY VALUE [--ttl D] [--consistency L] [--via NODE]`.
    pub fn usage(&self) -> String {
        let flags = self.flags.iter().map(|flag| format!(" [{}]", flag.usage()));
        self.short_usage() + &flags.collect::<String>()
    }

    /// The same without flags.
    pub fn short_usage(&self) -> String {
        let mut usage = self.name.to_owned();
        for argument in self.arguments {
            let (open, close) = if argument.optional { ("[", "]") } else { ("", "") };
            usage.push_str(&format!(" {open}{}{close}", argument.name));
        }
        let shows_all = self.arguments.iter().any(|argument| argument.kind == ArgKind::Sides);
        usage + if self.repeats > 0 && !shows_all { " .." } else { "" }
    }

    /// Which of its arguments follows `taken` others; past the end where no more are taken.
    pub fn place(&self, taken: usize) -> usize {
        let once = self.arguments.len().saturating_sub(self.repeats);
        let round = taken.checked_sub(once).and_then(|rest| rest.checked_rem(self.repeats));
        round.map_or(taken, |place| once + place)
    }

    /// The argument that has to follow `taken` others.
    pub(super) fn missing(&self, taken: usize) -> Option<&'static Argument> {
        let place = self.place(taken);
        let is_round_complete = taken >= self.arguments.len() && place + self.repeats == self.arguments.len();
        self.arguments.get(place).filter(|argument| !argument.optional && !is_round_complete)
    }

    /// The flag of that name.
    pub fn flag(&self, name: &str) -> Option<&'static Flag> {
        self.flags.iter().find(|flag| flag.name == name)
    }
}

impl Flag {
    /// The flag and its value's name: `--ttl D`.
    pub fn usage(&self) -> String {
        self.value.map_or(self.name.to_owned(), |value| format!("{} {}", self.name, value.name))
    }
}

/// The command of that name or alias, in any case.
pub fn find(name: &str) -> Option<&'static Spec> {
    SPECS.iter().find(|spec| spec.names().any(|known| known.eq_ignore_ascii_case(name)))
}

/// The name or alias nearest to `typed`, if one is near.
pub fn nearest(typed: &str) -> Option<&'static str> {
    suggest::nearest(typed, SPECS.iter().flat_map(Spec::names))
}

/// The level of that name, in any case, or of so many replicas.
pub fn level(name: &str) -> Option<Level> {
    match name {
        "1" => Some(Level::One),
        "2" => Some(Level::Two),
        "3" => Some(Level::Three),
        _ => Level::ALL.into_iter().find(|level| level.name().eq_ignore_ascii_case(name)),
    }
}

impl Spec {
    /// The name, then the aliases.
    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        std::iter::once(self.name).chain(self.aliases.iter().copied())
    }
}

#[cfg(test)]
mod tests;
