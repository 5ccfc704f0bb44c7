//! A zone is a group of nodes that can fail together, such as a rack or an availability zone.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// The name of a zone. Every node is in one: in zone `a`, unless the user has chosen another.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Zone(Arc<str>);

impl Zone {
    /// The number of zones that have a [letter](Zone::lettered) as their name.
    pub const LETTERS: usize = 26;

    /// Returns the zone of this name. A cluster accepts it only if it [is valid](Zone::is_valid).
    pub fn new(name: &str) -> Zone {
        Zone(name.into())
    }

    /// Returns the zones `a` to `z`.
    pub fn lettered() -> impl Iterator<Item = Zone> + Clone {
        ('a'..='z').map(|letter| Zone(letter.to_string().into()))
    }

    /// Returns the name.
    pub fn name(&self) -> &str {
        &self.0
    }

    /// Returns true if the name matches `[a-z0-9][a-z0-9-]{0,19}`, as `us-east-1a` does.
    pub fn is_valid(&self) -> bool {
        let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
        (1..=20).contains(&self.0.len())
            && !self.0.starts_with('-')
            && self.0.bytes().all(is_allowed)
    }

    /// Returns true for zone `a`. A cluster that has no other zone does not mention zones at all.
    pub fn is_default(&self) -> bool {
        self.name() == DEFAULT_NAME
    }
}

impl Default for Zone {
    fn default() -> Zone {
        Zone::new(DEFAULT_NAME)
    }
}

impl fmt::Display for Zone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

const DEFAULT_NAME: &str = "a";
