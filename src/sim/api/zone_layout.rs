//! The zones of a new cluster's nodes, as `--zones` gives them.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::{fmt, iter};

use kvsim_core::ring::{Member, Zone};

/// Assigns `node1`, `node2` and so on to the zones `a`, `b` and so on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ZoneLayout {
    /// This many zones take turns.
    InTurn(usize),
    /// The first nodes fill zone `a`, the next ones zone `b`, and so on. No size is 0.
    Sizes(Vec<usize>),
}

impl ZoneLayout {
    /// Returns the layout with as many zones as `members` have, of the same sizes.
    pub(crate) fn from_members(members: &[Member]) -> ZoneLayout {
        let sizes: Vec<usize> = zone_sizes(members).into_values().collect();
        if sizes.len() > 1 { ZoneLayout::Sizes(sizes) } else { ZoneLayout::default() }
    }

    /// Returns the number of zones.
    pub fn count(&self) -> usize {
        match self {
            ZoneLayout::InTurn(count) => *count,
            ZoneLayout::Sizes(sizes) => sizes.len(),
        }
    }

    /// Returns the zone of each node in order. The sequence repeats forever.
    pub fn zones(&self) -> impl Iterator<Item = Zone> + use<> {
        let sizes = match self {
            ZoneLayout::InTurn(count) => vec![1; *count],
            ZoneLayout::Sizes(sizes) => sizes.clone(),
        };
        Zone::lettered().zip(sizes).flat_map(|(zone, size)| iter::repeat_n(zone, size)).cycle()
    }

    /// Returns the number of nodes that suits this layout and is closest to `wanted`.
    pub fn closest_size(&self, wanted: usize) -> usize {
        match self {
            // One zone is no constraint, so it suits an empty cluster too.
            ZoneLayout::InTurn(1) => wanted,
            ZoneLayout::InTurn(count) => wanted.max(*count),
            ZoneLayout::Sizes(sizes) => sizes.iter().sum(),
        }
    }

    /// Returns true if `members` have this number of zones, or zones of these sizes.
    pub fn describes(&self, members: &[Member]) -> bool {
        let actual = zone_sizes(members);
        match self {
            ZoneLayout::InTurn(count) => actual.len().max(1) == *count,
            ZoneLayout::Sizes(sizes) => actual.values().eq(sizes),
        }
    }
}

impl Default for ZoneLayout {
    fn default() -> ZoneLayout {
        ZoneLayout::InTurn(1)
    }
}

/// Parses `3` or `1,4,4`.
impl FromStr for ZoneLayout {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<ZoneLayout, &'static str> {
        let expected = "expected a number of zones from 1 to 26, or their sizes, such as 1,4,4";
        let numbers: Result<Vec<u16>, _> = text.split(',').map(str::parse::<u16>).collect();
        let numbers = numbers.map_err(|_| expected)?;
        if numbers.contains(&0) {
            return Err(expected);
        }

        let layout = match &numbers[..] {
            [count] => ZoneLayout::InTurn(usize::from(*count)),
            sizes => ZoneLayout::Sizes(sizes.iter().copied().map(usize::from).collect()),
        };
        if layout.count() <= Zone::LETTERS { Ok(layout) } else { Err(expected) }
    }
}

impl fmt::Display for ZoneLayout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ZoneLayout::InTurn(count) => write!(f, "{count}"),
            ZoneLayout::Sizes(sizes) => {
                let sizes: Vec<String> = sizes.iter().map(usize::to_string).collect();
                f.write_str(&sizes.join(","))
            }
        }
    }
}

/// Returns the number of members in each zone.
pub fn zone_sizes(members: &[Member]) -> BTreeMap<&Zone, usize> {
    let mut sizes = BTreeMap::new();
    for member in members {
        *sizes.entry(&member.zone).or_default() += 1;
    }
    sizes
}
