//! Writes the sample files of `kvsim guide planning`: some users, and a trace that reads them.

use std::{fs, io};

/// The users are in groups of 1, 2, 4 and so on. Each group gets as many reads as any other, which
/// is close to Zipf's law.
const GROUPS: u64 = 11;
const READS: usize = 10_000;

fn main() -> io::Result<()> {
    let user = |id| format!("user:{id}\tmember since {}\n", 2000 + id % 27);
    fs::write("examples/users.tsv", (1..1 << GROUPS).map(user).collect::<String>())?;

    // Lehmer's generator gives the same trace on every machine.
    let mut state = 1;
    let mut below = |limit: u64| {
        state = state * 48_271 % 2_147_483_647;
        state % limit
    };
    let read = |_| {
        let first = 1 << below(GROUPS);
        format!("user:{}\n", first + below(first))
    };
    fs::write("examples/reads.txt", (0..READS).map(read).collect::<String>())
}
