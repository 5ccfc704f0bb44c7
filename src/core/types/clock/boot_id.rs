//! Identifies the current boot of the machine.
//!
//! Unsynced writes survive a process crash but not a power loss. A WAL therefore records the boot
//! in which it acknowledged unsynced writes. If it is reopened in another boot without a clean
//! shutdown, some may be lost.
//!
//! Only Linux provides a boot id. Elsewhere every open counts as a new boot, so a process crash
//! looks like a power loss. That causes an unnecessary restore from the replicas and a notice, but
//! no data loss.

use std::fs;
use std::hash::{BuildHasher, RandomState};

/// Returns the id of this boot, which is never 0.
pub fn id() -> u128 {
    if let Ok(text) = fs::read_to_string("/proc/sys/kernel/random/boot_id")
        && let Some(id) = parse(&text)
    {
        return id;
    }
    unique()
}

/// Returns 64 random bits, from the keys that the standard library draws from the operating system
/// for its hash maps.
pub fn random() -> u64 {
    RandomState::new().hash_one(())
}

/// Parses a UUID other than zero.
fn parse(text: &str) -> Option<u128> {
    let digits = text.trim().replace('-', "");
    if digits.len() != UUID_DIGITS {
        return None;
    }
    u128::from_str_radix(&digits, 16).ok().filter(|boot| *boot != 0)
}

/// Returns a random nonzero id.
fn unique() -> u128 {
    (u128::from(random()) << 64 | u128::from(random())).max(1)
}

const UUID_DIGITS: usize = 32;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parse_accepts_only_nonzero_uuids() {
        assert_eq!(parse("00000000-0000-0000-0000-00000000012c\n"), Some(300));
        for other in [
            "",
            "\n",
            "12c",
            "00000000-0000-0000-0000-000000000000",
            "zz000000-0000-0000-0000-00000000012c",
        ] {
            assert_eq!(parse(other), None, "{other}");
        }
    }

    #[test]
    fn boot_id_is_stable() {
        assert!(!cfg!(target_os = "linux") || id() == id());
        assert_ne!(unique(), unique());
    }
}
