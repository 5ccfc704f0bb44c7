//! Sums up what a campaign has done, and compares it with a required minimum. A clean campaign
//! proves nothing if it was too small, or never reached the dangerous situations.

use std::collections::BTreeMap;

use kvsim_campaign::seed_run::SeedOutcome;
use kvsim_campaign::watcher::probes::Probe;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The sums of the [outcomes](SeedOutcome) of seeds.
#[derive(Clone, Debug, Default)]
pub(super) struct Totals {
    pub seeds: u64,
    pub answers: BTreeMap<&'static str, u64>,
    pub faults: BTreeMap<&'static str, u64>,
    pub mended: BTreeMap<&'static str, u64>,
    pub probes: BTreeMap<Probe, u64>,
    pub messages: u64,
    pub checks: u64,
    pub virtual_us: u64,
    pub latency_us: u64,
    pub terms: u64,
    /// The number of seeds that [could not be healed](SeedOutcome::is_stranded).
    pub stranded: u64,
    /// The number of seeds with an [unchecked history](SeedOutcome::is_undecided).
    pub undecided: u64,
    /// A hash over the hashes of all seeds, in order.
    pub hash: u64,
}

impl Totals {
    /// Adds the next seed.
    pub fn add(&mut self, outcome: &SeedOutcome) {
        self.seeds += 1;
        add_counts(&mut self.answers, &outcome.answers);
        add_counts(&mut self.faults, &outcome.faults);
        add_counts(&mut self.mended, &outcome.mended);
        add_counts(&mut self.probes, &outcome.probes);
        self.messages += outcome.messages;
        self.checks += outcome.checks;
        self.virtual_us += outcome.took.0;
        self.latency_us += outcome.latency.as_micros();
        self.terms += outcome.terms;
        self.stranded += u64::from(outcome.is_stranded);
        self.undecided += u64::from(outcome.is_undecided);
        self.hash = xxh3_64_with_seed(&outcome.hash.to_le_bytes(), self.hash);
    }

    /// Returns the number of operations that were answered.
    pub fn ops(&self) -> u64 {
        self.answers.values().sum()
    }

    /// Returns the number of injected faults, including each message lost, duplicated or damaged at
    /// random.
    pub fn faults(&self) -> u64 {
        self.faults.values().sum()
    }

    /// Returns true if so many histories are unchecked that the campaign does not pass. An
    /// undecided key may hide a violation, but updates give about one such seed in a hundred.
    pub fn is_undecided(&self) -> bool {
        self.undecided * 100 > self.seeds * MAX_UNDECIDED_PERCENT
    }

    /// Returns the names of the probes without a hit.
    pub fn unmet(&self) -> Vec<&'static str> {
        Probe::ALL
            .into_iter()
            .filter(|probe| !self.probes.contains_key(probe))
            .map(Probe::name)
            .collect()
    }
}

fn add_counts<K: Ord + Copy>(sums: &mut BTreeMap<K, u64>, counts: &BTreeMap<K, u64>) {
    for (name, count) in counts {
        *sums.entry(*name).or_default() += count;
    }
}

/// The minimum that a campaign has to do.
#[derive(clap::ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub enum CoverageGate {
    /// 2,000 seeds, 300,000 faults, 4,000 commits, 80% of the probes; takes minutes
    Ci,
    /// 80,000 seeds, 13,000,000 faults, 160,000 commits, every probe; takes most of an hour
    Hour,
}

impl CoverageGate {
    /// Returns the required numbers of seeds and of faults, and the required percentage of probes.
    pub(super) fn minimum(self) -> (u64, u64, usize) {
        match self {
            CoverageGate::Ci => (2_000, 300_000, 80),
            CoverageGate::Hour => (80_000, 13_000_000, 100),
        }
    }

    /// Returns a sentence for each requirement that `totals` miss.
    pub(super) fn lacks(self, totals: &Totals) -> Vec<String> {
        let (seeds, faults, percent) = self.minimum();
        let hits = |probe: Probe| (probe.name(), totals.probes.get(&probe).copied().unwrap_or(0));
        let floors = [
            // A seed that cannot be healed may end before its last operation.
            (("operations", totals.ops()), seeds.saturating_sub(totals.stranded) * OPS_PER_SEED),
            (("faults", totals.faults()), faults),
            // Only these can show a transaction that is not atomic, or not isolated.
            (hits(Probe::JudgedCommit), seeds * COMMITS_PER_SEED),
            // Only these check the reads of `dump`.
            (hits(Probe::AgreedRead), seeds),
            // Only these make a leader choose between aborting, waiting and leaving a node out.
            (hits(Probe::SilentAtCopying), seeds / SEEDS_PER_SILENCE),
            (hits(Probe::SilentAtRetiring), seeds / SEEDS_PER_SILENCE),
            // These reads have to write back to both rings.
            (hits(Probe::UnequalWhileMoving), seeds),
            // These crashes leave many keys with exactly a quorum, or with none.
            (hits(Probe::ZoneDown), seeds / SEEDS_PER_LOST_ZONE),
            // These take the vote from a healthy member while the number of voters stays the same.
            (hits(Probe::VoterSwapped), seeds / SEEDS_PER_SWAP),
        ];

        let openings = OPENING_PROBES.map(|probe| (hits(probe), seeds / SEEDS_PER_OPENING));

        let mut lacks = Vec::new();
        for ((what, count), floor) in floors.into_iter().chain(openings) {
            if count < floor {
                lacks.push(format!("{what}: {count} of {floor}"));
            }
        }
        // Such a seed skips the checks of the healing, so a bug that strands clusters hides others.
        let max_stranded = totals.seeds * MAX_STRANDED_PERCENT / 100;
        if totals.stranded > max_stranded {
            lacks.push(format!("seeds not healed: {}, of at most {max_stranded}", totals.stranded));
        }
        let probes = totals.probes.len();
        let min_probes = (Probe::ALL.len() * percent).div_ceil(100);
        if probes < min_probes {
            let unmet = totals.unmet().join(", ");
            lacks.push(format!("probes: {probes} of {min_probes}; never hit: {unmet}"));
        }
        lacks
    }
}

const OPS_PER_SEED: u64 = 1_000;
/// One seed in twelve of the default profile has transactions.
const COMMITS_PER_SEED: u64 = 2;
/// A node must fall silent in one of so many seeds, in each stage that transfers data.
const SEEDS_PER_SILENCE: u64 = 25;
/// A whole zone must die once in so many seeds.
const SEEDS_PER_LOST_ZONE: u64 = 10;
/// A voter must be swapped for one of another zone once in so many seeds.
const SEEDS_PER_SWAP: u64 = 40;
/// The situations that only the scripted openings reach often. A change of the node's timing could
/// make a script miss its aim.
const OPENING_PROBES: [Probe; 12] = [
    Probe::OutdatedPreVote,
    Probe::RemovedBeforeRestart,
    Probe::RemovalMissed,
    Probe::PurgedByRecoveringOwner,
    Probe::HandedBack,
    Probe::RestoredAfterLoss,
    Probe::ForcedAtFencing,
    Probe::ForcedAtCopying,
    Probe::ForcedAtReading,
    Probe::ForcedAtRetiring,
    Probe::KeptByHeir,
    Probe::ForcedRepair,
];
/// Each of [`OPENING_PROBES`] must be hit once in so many seeds.
const SEEDS_PER_OPENING: u64 = 500;
/// The share of the seeds that need not be healed: about twice that of a sound node.
const MAX_STRANDED_PERCENT: u64 = 2;
/// The share of the seeds that may have an unchecked history.
pub(super) const MAX_UNDECIDED_PERCENT: u64 = 3;

#[cfg(test)]
mod tests;
