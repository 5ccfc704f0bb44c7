//! The parts that kvsim has written itself, beside the crates that it could use in their place.

use std::hint::black_box;
use std::time::Instant;

use anyhow::Result;
use kvsim_core::Ring;
use kvsim_core::types::Key;

use crate::data::key;
use crate::table::{Plan, median, print_head, print_row, rate};

/// The work, kvsim's rate, the peer, and its rate.
type Row = (&'static str, f64, &'static str, f64);

pub fn compare(plan: &Plan) -> Result<()> {
    let keys = (0..plan.keys).map(|number| Key::new(key(number))).collect::<Result<Vec<_>, _>>()?;
    let rounds = plan.repeat(|| Ok(rings(&keys)))?;

    print_head(plan, &format!("The parts, {} keys, one thread; operations per second", plan.keys));
    for (index, &(work, _, peer, _)) in rounds[0].iter().enumerate() {
        let ours = median(rounds.iter().map(|round| round[index].1));
        print_row(work, ours, peer, median(rounds.iter().map(|round| round[index].3)));
    }
    Ok(())
}

/// Both rings have 100 nodes with 128 virtual nodes each, and hash the key's bytes.
fn rings(keys: &[Key]) -> [Row; 1] {
    let ours = Ring::new((1..=100).map(|id| format!("node{id}")));
    let mut theirs = hashring::HashRing::new();
    theirs.batch_add(
        (1..=100_u32).flat_map(|node| (0..128_u32).map(move |vnode| (node, vnode))).collect(),
    );

    let our_rate = each(keys, |key| ours.primary(key.bytes()));
    [(
        "ring: owner of a key",
        our_rate,
        "hashring",
        each(keys, |key| theirs.get(&key.bytes()).copied()),
    )]
}

/// Returns the items per second at which `work` takes them.
fn each<T, R>(items: &[T], mut work: impl FnMut(&T) -> R) -> f64 {
    let started = Instant::now();
    for item in items {
        black_box(work(item));
    }
    rate(items.len() as u64, started)
}
