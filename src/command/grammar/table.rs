//! The table itself, in the order in which `help` lists the commands of a group.

mod answers;
mod data;
mod faults;
mod inspect;
mod ring;
mod session;

use super::{ArgKind, Args, Argument, Flag, HelpGroup, Spec, UsageError};

/// Every command there is.
pub static SPECS: &[Spec] = &{
    const GROUPS: [&[Spec]; 6] =
        [data::SPECS, ring::SPECS, inspect::SPECS, faults::SPECS, answers::SPECS, session::SPECS];
    // `concat` and iterators are not available in constants.
    let mut all = [plain(HelpGroup::Data); count(&GROUPS)];
    let (mut groups, mut free) = (GROUPS.as_slice(), all.as_mut_slice());
    while let [group, others @ ..] = groups {
        let (filled, rest) = free.split_at_mut(group.len());
        filled.copy_from_slice(group);
        (groups, free) = (others, rest);
    }
    all
};

const fn count(groups: &[&[Spec]]) -> usize {
    if let [first, others @ ..] = groups { first.len() + count(others) } else { 0 }
}

/// Returns the defaults of a command: no aliases, arguments or flags.
const fn plain(group: HelpGroup) -> Spec {
    let build = |given: &mut Args| Err(UsageError::MissingArgument { spec: given.spec(), name: "", commented: false });
    Spec { name: "", aliases: &[], group, arguments: &[], repeats: 0, flags: &[], summary: "", example: "", build }
}

const fn required(name: &'static str, kind: ArgKind) -> Argument {
    Argument { name, kind, optional: false }
}

const fn optional(name: &'static str, kind: ArgKind) -> Argument {
    Argument { name, kind, optional: true }
}

/// Returns a flag without a value.
const fn switch(name: &'static str, summary: &'static str) -> Flag {
    Flag { name, value: None, summary }
}

/// Returns a flag with a value.
const fn option(name: &'static str, value: Argument, summary: &'static str) -> Flag {
    Flag { name, value: Some(value), summary }
}

/// Returns a flag whose value the command itself checks.
const fn setting(name: &'static str, value: &'static str, summary: &'static str) -> Flag {
    option(name, required(value, ArgKind::Text), summary)
}

const SAVE: Flag =
    option("--save", required("FILE", ArgKind::Path), "saves the answer as a page (.html) or a picture (.svg)");
const SEED: Flag = setting("--seed", "N", "the seed of all random numbers (1, or the session's)");
const THREADS: Flag = setting("--threads", "N", "threads to use (all cores); the figures do not depend on it");

const KEY: Argument = required("KEY", ArgKind::Key);
const VALUE: Argument = required("VALUE", ArgKind::Value);
const NODE: Argument = required("ID", ArgKind::Node);

const WEIGHT: Flag =
    option("--weight", required("W", ArgKind::Weight), "its share of the ring: 2 is twice that of an ordinary node");
const TTL: Flag = option("--ttl", required("D", ArgKind::Lifetime), "how long the value lives: 10ms, 5s, 2m");
const CONSISTENCY: Flag = option(
    "--consistency",
    required("L", ArgKind::Level),
    "how many replicas must answer: one, two, three, quorum, all",
);
const AS: Flag = option("--as", required("NODE", ArgKind::Node), "as this node sees it; it must be up");
const VIA: Flag = option(
    "--via",
    required("NODE", ArgKind::Node),
    "the node that coordinates the request, instead of the first replica that is up",
);
