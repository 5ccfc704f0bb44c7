//! Sizes of pages, windows and steps.

/// How much a node does at once. The defaults suit real loads. Campaigns draw tiny ones, so that a dozen keys fill a second
/// page and every window.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// Keys in one page of a transfer, at least 1.
    pub page_keys: usize,
    /// Bytes of keys and values in one page. A larger entry travels alone.
    pub page_bytes: usize,
    /// Transfers that a leader runs at once, at least 1: enough to hide the network's delay, few enough to bound its memory.
    pub streams: usize,
    /// Hints under way to one replica, at least 1: few enough not to bury a node that has just come back.
    pub hint_window: usize,
    /// Parts into which a repair cuts a range that differs, at least 2. With 16, three rounds find one version among 250,000.
    pub repair_parts: usize,
    /// A repair sends the versions of a part with at most so many versions, and does not cut it further.
    pub repair_versions: u64,
    /// Ranges in one request for digests, at least 1. Each takes 16 bytes.
    pub digest_ranges: usize,
    /// Records that one step of a log merge copies, at least 1. A thousand take less than a millisecond.
    pub merge_records: usize,
}

impl Limits {
    /// The limits of every node outside a campaign.
    pub const DEFAULT: Limits = Limits {
        page_keys: 500,
        page_bytes: 256 << 10,
        streams: 16,
        hint_window: 16,
        repair_parts: 16,
        repair_versions: 64,
        digest_ranges: 1_024,
        merge_records: 1_000,
    };
}
