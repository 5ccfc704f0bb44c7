//! Four consistent hashing schemes. Only the ring supports replication.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::hint::black_box;

use kvsim_core::ring::Ring;
use kvsim_core::types::clock::time::MonotonicClock;
use kvsim_core::types::rng::Rng;
use kvsim_core::types::{Duration, Token};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::calculators::layout::{NodeLayout, normalized, width};

/// A consistent hashing scheme.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HashScheme {
    /// kvsim's ring.
    Ring { vnodes: u64, copies: u8 },
    /// Lamping and Veach, "A Fast, Minimal Memory, Consistent Hash Algorithm", 2014. It has no weights.
    Jump,
    /// Thaler and Ravishankar, "Using Name-Based Mappings to Increase Hit Rates", 1998.
    Rendezvous,
    /// Eisenbud et al., "Maglev", 2016, with a table of this prime size.
    Maglev(u64),
}

/// The data that a scheme needs for a lookup.
pub enum KeyLocator {
    Ring(Ring),
    /// The number of nodes.
    Jump(usize),
    /// The nodes grouped by weight, each as its label hash and node number.
    Rendezvous(Vec<(f64, Vec<(u64, usize)>)>),
    /// The node of each slot.
    Maglev(Vec<u16>),
}

impl HashScheme {
    /// Returns Maglev with the paper's 65,537 slots, or more so that a node has at least 100.
    pub fn maglev(nodes: usize) -> HashScheme {
        let mut slots = (100 * nodes as u64).max(65_537);
        // The size must be prime: only then does a walk with any step visit every slot.
        while (2..=slots.isqrt()).any(|divisor| slots.is_multiple_of(divisor)) {
            slots += 1;
        }
        HashScheme::Maglev(slots)
    }

    /// Returns the number of replicas per key.
    pub fn copies(self) -> u8 {
        if let HashScheme::Ring { copies, .. } = self { copies } else { 1 }
    }

    pub fn build(self, layout: &NodeLayout) -> KeyLocator {
        let labels = layout.labels.iter().map(|label| label.as_bytes());
        match self {
            HashScheme::Ring { vnodes, copies } => KeyLocator::Ring(Ring::of_members(&layout.members(vnodes), copies)),
            HashScheme::Jump => KeyLocator::Jump(layout.len()),
            HashScheme::Rendezvous => {
                // A float cannot be the key of a map, but its bits can.
                let mut groups = BTreeMap::<_, Vec<_>>::new();
                for (node, label) in labels.enumerate() {
                    groups.entry(layout.weights[node].to_bits()).or_default().push((xxh3_64(label), node));
                }
                KeyLocator::Rendezvous(groups.into_iter().map(|(bits, nodes)| (f64::from_bits(bits), nodes)).collect())
            }
            HashScheme::Maglev(slots) => {
                // The step is never 0, or the walk would stay on its first slot.
                let walk = |label| (xxh3_64(label) % slots, xxh3_64_with_seed(label, 1) % (slots - 1) + 1);
                KeyLocator::Maglev(maglev_table(slots, labels.map(walk).collect(), &layout.weights))
            }
        }
    }
}

impl KeyLocator {
    /// Returns the number of the node that has the first copy of a key with this hash.
    #[inline]
    pub fn node(&self, hash: u64) -> usize {
        match self {
            KeyLocator::Ring(ring) => ring.owners(Token(hash)).as_slice()[0].0 as usize,
            KeyLocator::Jump(nodes) => jump(hash, *nodes),
            KeyLocator::Rendezvous(groups) => rendezvous(hash, groups),
            KeyLocator::Maglev(table) => table[(hash % table.len() as u64) as usize].into(),
        }
    }

    /// Adds `weight` to the sum of each node that has a copy of a key with this hash.
    #[inline]
    pub fn count(&self, hash: u64, weight: u64, sums: &mut [u64]) {
        match self {
            KeyLocator::Ring(ring) => {
                for node in ring.owners(Token(hash)).as_slice() {
                    sums[node.0 as usize] += weight;
                }
            }
            _ => sums[self.node(hash)] += weight,
        }
    }

    /// Returns each node's share of all copies, for uniform keys. Jump hash and rendezvous are fair by construction.
    pub fn shares(&self, layout: &NodeLayout) -> Vec<f64> {
        let mut amounts = vec![0.0; layout.len()];
        match self {
            KeyLocator::Ring(ring) => {
                for (range, owners) in ring.ranges() {
                    for node in owners.as_slice() {
                        amounts[node.0 as usize] += width(range);
                    }
                }
            }
            KeyLocator::Maglev(table) => {
                for node in table {
                    amounts[usize::from(*node)] += 1.0;
                }
            }
            KeyLocator::Jump(_) | KeyLocator::Rendezvous(_) => return layout.fair_shares(1),
        }
        normalized(&amounts)
    }

    /// Returns the share of all copies that the last node's join or leave moves, and the minimum: that node's share.
    pub fn moved(&self, layout: &NodeLayout, without_last: &KeyLocator) -> (f64, f64) {
        let minimum = self.shares(layout)[layout.len() - 1];
        let moved = match (self, without_last) {
            (KeyLocator::Ring(with), KeyLocator::Ring(without)) => {
                let copies = with.owners(Token(0)).len() as f64;
                with.diff(without).iter().map(|moved| width(moved.range) / copies).sum()
            }
            (KeyLocator::Maglev(with), KeyLocator::Maglev(without)) => {
                with.iter().zip(without).filter(|(one, other)| one != other).count() as f64 / with.len() as f64
            }
            // Jump hash and rendezvous move only the keys of that node.
            _ => minimum,
        };
        (moved, minimum)
    }

    /// Returns the size of the lookup tables, in bytes.
    pub fn bytes(&self) -> usize {
        match self {
            KeyLocator::Ring(ring) => ring.bytes(),
            KeyLocator::Jump(_) => 0,
            KeyLocator::Rendezvous(groups) => groups.iter().map(|(_, nodes)| nodes.len() * size_of::<[u64; 2]>()).sum(),
            KeyLocator::Maglev(table) => size_of_val(table.as_slice()),
        }
    }

    /// Returns the wall-clock microseconds of a lookup, from the fastest of 20 short rounds.
    pub fn lookup_time(&self) -> f64 {
        let mut rng = Rng::from_seed(0);
        let mut fastest = f64::INFINITY;
        for _ in 0..20 {
            let clock = MonotonicClock::start();
            let mut lookups = 0.0;
            let start = clock.now();
            while clock.now().since(start) < Duration::MILLISECOND {
                // Without `black_box`, the compiler could drop lookups whose results are not used.
                black_box((0..500).map(|_| self.node(rng.next_u64())).sum::<usize>());
                lookups += 500.0;
            }
            fastest = fastest.min(clock.now().since(start).as_micros() as f64 / lookups);
        }
        fastest
    }
}

/// Jump consistent hash. Uses the paper's random number generator, so the results match.
fn jump(mut state: u64, nodes: usize) -> usize {
    let mut node = 0;
    loop {
        state = state.wrapping_mul(2_862_933_555_777_941_757).wrapping_add(1);
        let next = f64::from(node + 1) * (2_147_483_648.0 / f64::from((state >> 33) as u32 + 1));
        if next >= nodes as f64 {
            return node as usize;
        }
        node = next as u32;
    }
}

/// Each node draws a number for the key, and the highest `ln(draw) / weight` wins.
fn rendezvous(hash: u64, groups: &[(f64, Vec<(u64, usize)>)]) -> usize {
    // The low 16 bits of a draw name its node, so that finding the highest needs no branch.
    let draw = |(label, node): &(u64, usize)| {
        let product = u128::from(hash ^ label) * 0x9e37_79b9_7f4a_7c15;
        ((product as u64 ^ (product >> 64) as u64).wrapping_mul(0xbf58_476d_1ce4_e5b9) & !0xffff) | *node as u64
    };
    let score = |(weight, draw): &(f64, u64)| libm::log(*draw as f64 / u64::MAX as f64) / weight;
    // Within one weight the highest draw has the highest score. So only the winner of each group needs a logarithm.
    let winners = groups.iter().map(|(weight, nodes)| (*weight, nodes.iter().map(draw).fold(0, u64::max)));
    winners.max_by(|one, other| score(one).total_cmp(&score(other))).map_or(0, |(_, draw)| usize::from(draw as u16))
}

/// Builds Maglev's lookup table. Nodes take turns, heavier ones more often, claiming the next free slot in their
/// permutation. `walks` holds each permutation's offset and skip.
pub fn maglev_table(slots: u64, mut walks: Vec<(u64, u64)>, weights: &[f64]) -> Vec<u16> {
    const FREE: u16 = u16::MAX;
    let mut table = vec![FREE; slots as usize];
    // Times are stored as `f64` bits, which preserve order for non-negative values.
    let mut turns: BinaryHeap<_> = (0..walks.len()).map(|node| Reverse((0, node))).collect();
    for _ in 0..slots {
        let Some(mut turn) = turns.peek_mut() else { break };
        let Reverse((time, node)) = &mut *turn;
        let (slot, step) = &mut walks[*node];
        while table[*slot as usize] != FREE {
            *slot = (*slot + *step) % slots;
        }
        table[*slot as usize] = *node as u16;
        *time = (f64::from_bits(*time) + 1.0 / weights[*node]).to_bits();
    }
    table
}
