//! Which boot of the machine this process runs in.
//!
//! What was written but not synced survives the process and goes with the machine. So a log notes the boot in which
//! its writes were acknowledged before they were synced; found again in another boot, without word that the process
//! ended well, it may lack some of them. On Linux the kernel gives each boot a number. Where there is none to be read
//! every opening takes itself for another boot: a process that was killed is then taken for a machine that went down,
//! which costs a merge of all copies and a note too many, but no data.

use std::fs;
use std::hash::{BuildHasher, RandomState};

/// The number of this boot, not 0.
pub fn id() -> u128 {
    let boot = fs::read_to_string(LINUX_BOOT_ID).ok().and_then(|text| parse(&text));
    boot.unwrap_or_else(no_other)
}

/// 64 random bits, from the keys that the standard library draws from the operating system for its hash maps.
pub fn random() -> u64 {
    RandomState::new().hash_one(())
}

/// A UUID as a number.
fn parse(text: &str) -> Option<u128> {
    let digits = text.trim().replace('-', "");
    u128::from_str_radix(&digits, 16).ok().filter(|boot| digits.len() == UUID_DIGITS && *boot != 0)
}

/// A number that no other opening has.
fn no_other() -> u128 {
    (u128::from(random()) << 64 | u128::from(random())).max(1)
}

const LINUX_BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";
const UUID_DIGITS: usize = 32;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_uuid_is_a_boot() {
        assert_eq!(parse("00000000-0000-0000-0000-00000000012c\n"), Some(300));
        for other in ["", "\n", "12c", "00000000-0000-0000-0000-000000000000", "zz000000-0000-0000-0000-00000000012c"] {
            assert_eq!(parse(other), None, "{other}");
        }
    }

    #[test]
    fn a_boot_has_one_number() {
        assert!(!cfg!(target_os = "linux") || id() == id());
        assert_ne!(no_other(), no_other());
    }
}
