//! Profiles: the faults that a campaign may turn on, and how often each is drawn.

use kvsim_core::types::named_enum;
use kvsim_core::types::rng::{Rng, RngStreams};

named_enum! {
    /// A set of faults for a campaign.
    #[derive(clap::ValueEnum, Clone, Copy, PartialEq, Eq, Debug, Default)]
    #[value(rename_all = "kebab-case")]
    pub enum Profile {
        /// All faults that the cluster must tolerate
        #[default]
        Default = "default",
        /// Lost, duplicated and delayed messages, partitions, slow and paused nodes
        Network = "network",
        /// Crashes, power losses, and disks that are full, slow, failing, corrupted, wiped or
        /// restored from a backup
        Disk = "disk",
        /// Joins, removals, and crashes at every stage of them
        Membership = "membership",
        /// Clock skew
        Skew = "skew",
        /// More power losses at once than there are replicas: data may be lost, but never silently
        BeyondBudget = "beyond-budget",
        /// The default faults, while clients mix conditional writes, increments and plain requests
        /// on a few keys
        Updates = "updates",
        /// The default faults, while clients mix transactions, conditional writes and plain
        /// requests on a few keys
        Transactions = "transactions",
    }
}

/// The requests that the clients of a seed send, beside plain ones.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum RequestMix {
    Plain,
    Updates,
    Transactions,
}

/// A kind of [`NemesisOp`](super::plan::NemesisOp), before its node and parameters are drawn.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum NemesisKind {
    Partition,
    OneWay,
    Drop,
    Duplicate,
    Corrupt,
    Latency,
    Slow,
    Pause,
    Resume,
    Skew,
    DiskFull,
    DiskFailing,
    DiskSlow,
    Kill,
    PowerLoss,
    ScheduledKill,
    MessageTrap,
    KillTrap,
    Clear,
    Rot,
    Wipe,
    Backup,
    SyncTrap,
    DoublePowerLoss,
    Restart,
    Join,
    Leave,
    ForcedRemoval,
    Repair,
    Heal,
}

impl Profile {
    /// Draws the requests of a seed.
    pub(super) fn requests(self, seed: u64) -> RequestMix {
        match (self, RngStreams::new(seed).stream("requests").below(12)) {
            (Profile::Updates, _) | (Profile::Default, 0) => RequestMix::Updates,
            (Profile::Transactions, _) | (Profile::Default, 1) => RequestMix::Transactions,
            _ => RequestMix::Plain,
        }
    }

    /// Returns true if the profile has all of the `wanted` kinds.
    pub(super) fn allows(self, wanted: &[NemesisKind]) -> bool {
        wanted.iter().all(|wanted| self.kinds().iter().any(|(kind, _)| kind == wanted))
    }

    fn kinds(self) -> &'static [(NemesisKind, u64)] {
        match self {
            Profile::Default | Profile::Updates | Profile::Transactions => &DEFAULT,
            Profile::Network => &NETWORK,
            Profile::Disk => &DISK,
            Profile::Membership => &MEMBERSHIP,
            Profile::Skew => &SKEW,
            Profile::BeyondBudget => &BEYOND_BUDGET,
        }
    }

    /// Draws the kinds that one seed turns on, each with its weight. Those that end a fault are
    /// always among them.
    pub(super) fn swarm(self, rng: &mut Rng) -> Vec<(NemesisKind, u64)> {
        let kinds = self.kinds();
        let ends_fault =
            |kind| matches!(kind, NemesisKind::Heal | NemesisKind::Restart | NemesisKind::Resume);
        // A kind that ends a fault takes no draw. Swapping the two conditions would change every
        // plan.
        kinds.iter().copied().filter(|(kind, _)| ends_fault(*kind) || rng.below(2) == 0).collect()
    }
}

// The order of each list is part of what a seed means.
const DEFAULT: [(NemesisKind, u64); 30] = [
    (NemesisKind::MessageTrap, 2),
    (NemesisKind::KillTrap, 2),
    (NemesisKind::Clear, 1),
    (NemesisKind::Partition, 3),
    (NemesisKind::OneWay, 2),
    (NemesisKind::Drop, 2),
    (NemesisKind::Duplicate, 2),
    (NemesisKind::Corrupt, 1),
    (NemesisKind::Latency, 1),
    (NemesisKind::Slow, 1),
    (NemesisKind::Pause, 2),
    (NemesisKind::Resume, 2),
    (NemesisKind::Skew, 1),
    (NemesisKind::DiskFull, 1),
    (NemesisKind::DiskFailing, 1),
    (NemesisKind::DiskSlow, 1),
    (NemesisKind::Kill, 4),
    (NemesisKind::PowerLoss, 2),
    (NemesisKind::ScheduledKill, 1),
    (NemesisKind::Rot, 1),
    (NemesisKind::Wipe, 1),
    (NemesisKind::Restart, 6),
    (NemesisKind::Join, 2),
    (NemesisKind::Leave, 2),
    (NemesisKind::ForcedRemoval, 1),
    (NemesisKind::Repair, 1),
    (NemesisKind::Heal, 5),
    (NemesisKind::Backup, 1),
    (NemesisKind::SyncTrap, 2),
    (NemesisKind::DoublePowerLoss, 1),
];

const NETWORK: [(NemesisKind, u64); 12] = [
    (NemesisKind::MessageTrap, 4),
    (NemesisKind::Partition, 4),
    (NemesisKind::OneWay, 3),
    (NemesisKind::Drop, 3),
    (NemesisKind::Duplicate, 3),
    (NemesisKind::Corrupt, 2),
    (NemesisKind::Latency, 2),
    (NemesisKind::Slow, 2),
    (NemesisKind::Pause, 3),
    (NemesisKind::Resume, 3),
    (NemesisKind::Repair, 1),
    (NemesisKind::Heal, 6),
];

const DISK: [(NemesisKind, u64); 16] = [
    (NemesisKind::KillTrap, 3),
    (NemesisKind::Clear, 1),
    (NemesisKind::DiskFull, 3),
    (NemesisKind::DiskFailing, 3),
    (NemesisKind::DiskSlow, 2),
    (NemesisKind::Kill, 4),
    (NemesisKind::PowerLoss, 4),
    (NemesisKind::Rot, 2),
    (NemesisKind::Wipe, 1),
    (NemesisKind::Restart, 8),
    (NemesisKind::Repair, 1),
    (NemesisKind::Drop, 1),
    (NemesisKind::Heal, 5),
    (NemesisKind::Backup, 2),
    (NemesisKind::SyncTrap, 3),
    (NemesisKind::DoublePowerLoss, 2),
];

const MEMBERSHIP: [(NemesisKind, u64); 16] = [
    (NemesisKind::MessageTrap, 4),
    (NemesisKind::KillTrap, 4),
    (NemesisKind::Clear, 1),
    (NemesisKind::Join, 5),
    (NemesisKind::Leave, 5),
    (NemesisKind::ForcedRemoval, 2),
    (NemesisKind::ScheduledKill, 5),
    (NemesisKind::Kill, 3),
    (NemesisKind::PowerLoss, 2),
    (NemesisKind::Restart, 6),
    (NemesisKind::Partition, 2),
    (NemesisKind::OneWay, 1),
    (NemesisKind::Pause, 1),
    (NemesisKind::Resume, 1),
    (NemesisKind::Heal, 4),
    (NemesisKind::SyncTrap, 4),
];

const SKEW: [(NemesisKind, u64); 8] = [
    (NemesisKind::Clear, 1),
    (NemesisKind::Skew, 6),
    (NemesisKind::Partition, 2),
    (NemesisKind::Drop, 1),
    (NemesisKind::Kill, 2),
    (NemesisKind::Restart, 3),
    (NemesisKind::Repair, 1),
    (NemesisKind::Heal, 3),
];

const BEYOND_BUDGET: [(NemesisKind, u64); 7] = [
    (NemesisKind::PowerLoss, 8),
    (NemesisKind::Kill, 3),
    (NemesisKind::Restart, 9),
    (NemesisKind::ForcedRemoval, 3),
    (NemesisKind::Join, 2),
    (NemesisKind::Partition, 2),
    (NemesisKind::Heal, 4),
];
