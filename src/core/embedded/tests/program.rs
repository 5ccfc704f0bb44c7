//! The steps of a program, and the strategies that generate them.

use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;

use crate::embedded::settings::StoreSettings;
use crate::storage::cache::CacheLimit;
use crate::storage::disk::CrashEffect;
use crate::storage::store::StoreOptions;
use crate::storage::wal::{SyncPolicy, WalOptions};
use crate::types::Level;

/// One step of a program.
#[derive(Clone, Debug)]
pub enum Step {
    Call(Call),
    /// The process ends during the call, or right after it if the call has too few disk steps.
    Crash(Call, CrashPoint, Restart),
    /// The store is dropped. The process may end during that.
    Close(Option<CrashPoint>, Restart),
}

/// A public call of the store, or a piece of its background work.
#[derive(Clone, Debug)]
pub enum Call {
    /// Reads the value and the TTL.
    Get(String),
    Exists(String),
    GetMany(Vec<String>),
    Scan(String),

    Set(String, String, Option<Days>),
    SetMany(Vec<(String, String)>, Option<Days>),
    Remove(String),
    RemoveMany(Vec<String>),
    SetIfAbsent(String, String),
    CompareAndSet {
        key: String,
        expected: Option<String>,
        new: Option<String>,
    },
    /// Appends the suffix. Without one it removes the key.
    Update {
        key: String,
        suffix: Option<String>,
    },
    Increment(String, i64),
    SetTtl(String, Option<Days>),

    AddServer(String),
    TryAddServer(String),
    /// Adds a server of weight 2.
    AddDoubleServer(String),
    RemoveServer(String),
    TryRemoveServer(String),
    Clear,
    ClearData,
    Sync,
    Repair,
    CollectGarbage,
    /// Compacts the WALs. A small step count leaves the compaction unfinished.
    Maintain {
        compaction_steps: usize,
        ends_interval: bool,
    },
}

/// A TTL.
pub type Days = u64;

impl Call {
    /// Returns true if the call may move or drop data of any key.
    pub fn is_admin(&self) -> bool {
        matches!(
            self,
            Call::AddServer(_)
                | Call::TryAddServer(_)
                | Call::AddDoubleServer(_)
                | Call::RemoveServer(_)
                | Call::TryRemoveServer(_)
                | Call::Clear
                | Call::ClearData
                | Call::Repair
                | Call::CollectGarbage
                | Call::Maintain { .. }
        )
    }
}

/// The disk step at which the process ends.
#[derive(Clone, Copy, Debug)]
pub struct CrashPoint {
    /// The number of steps that still succeed.
    pub steps: u64,
    pub effect: CrashEffect,
}

/// The failures between two processes.
#[derive(Clone, Debug)]
pub struct Restart {
    pub failure: Failure,
    /// A second failure, while the store is being opened.
    pub in_recovery: Option<(CrashPoint, Failure)>,
}

impl Restart {
    pub fn loses_power(&self) -> bool {
        self.failure != Failure::Kill
            || self.in_recovery.is_some_and(|(_, failure)| failure != Failure::Kill)
    }
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Failure {
    /// Only the process ends.
    Kill,
    /// The seed chooses which unsynced directory entries survive and, if `is_torn`, each file's
    /// tail.
    PowerLoss { is_torn: bool, seed: u64 },
}

pub fn settings() -> impl Strategy<Value = StoreSettings> {
    let sync = select(&[SyncPolicy::Always, SyncPolicy::Interval, SyncPolicy::Never]);
    // With each of these a read sees every acknowledged write.
    let levels = select(&[
        (Level::Quorum, Level::Quorum),
        (Level::One, Level::All),
        (Level::All, Level::One),
    ]);
    let segment_bytes = select(&[400, 1_500, 1 << 20]);
    let cache = prop_oneof![
        (0..4_usize).prop_map(CacheLimit::Entries),
        (0..400_usize).prop_map(CacheLimit::Bytes)
    ];
    (sync, levels, 1..=4_u8, cache, segment_bytes).prop_map(
        |(sync, (read_level, write_level), replicas, cache, segment_bytes)| StoreSettings {
            vnodes: VNODES,
            replicas,
            read_level,
            write_level,
            max_value: MAX_VALUE,
            store: StoreOptions {
                wal: WalOptions { sync, segment_bytes, ..WalOptions::default() },
                cache,
                ..StoreSettings::default().store
            },
            boot: Some(1),
        },
    )
}

pub fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        6 => read().prop_map(Step::Call),
        20 => write().prop_map(Step::Call),
        8 => admin().prop_map(Step::Call),
        2 => (write(), crash_point(6), restart())
            .prop_map(|(call, point, restart)| Step::Crash(call, point, restart)),
        3 => (admin(), crash_point(60), restart())
            .prop_map(|(call, point, restart)| Step::Crash(call, point, restart)),
        1 => (option::of(crash_point(30)), restart())
            .prop_map(|(point, restart)| Step::Close(point, restart)),
    ];
    // Without servers most calls would only be refused.
    let joins = vec(name().prop_map(|name| Step::Call(Call::AddServer(name))), 0..6);
    (joins, vec(step, 0..60)).prop_map(|(joins, steps)| [joins, steps].concat())
}

/// Returns every valid key that a program may use.
pub fn all_keys() -> impl Iterator<Item = String> {
    (0..KEYS).map(|number| format!("k{number}"))
}

fn read() -> impl Strategy<Value = Call> {
    prop_oneof![
        3 => key().prop_map(Call::Get),
        1 => key().prop_map(Call::Exists),
        2 => batch(key(), valid_key()).prop_map(Call::GetMany),
        1 => key().prop_map(Call::Scan),
    ]
}

fn write() -> impl Strategy<Value = Call> {
    let pairs = batch((key(), value()), (valid_key(), valid_value()));
    let comparison = (key(), option::of(value()), option::of(value()));
    prop_oneof![
        4 => (key(), value(), ttl()).prop_map(|(key, value, ttl)| Call::Set(key, value, ttl)),
        4 => (pairs, ttl()).prop_map(|(pairs, ttl)| Call::SetMany(pairs, ttl)),
        2 => key().prop_map(Call::Remove),
        1 => batch(key(), valid_key()).prop_map(Call::RemoveMany),
        1 => (key(), value()).prop_map(|(key, value)| Call::SetIfAbsent(key, value)),
        2 => comparison.prop_map(|(key, expected, new)| Call::CompareAndSet { key, expected, new }),
        1 => (key(), option::of(value())).prop_map(|(key, suffix)| Call::Update { key, suffix }),
        1 => (key(), select(&[-1, 1, i64::MAX])).prop_map(|(key, by)| Call::Increment(key, by)),
        1 => (key(), ttl()).prop_map(|(key, ttl)| Call::SetTtl(key, ttl)),
    ]
}

fn admin() -> impl Strategy<Value = Call> {
    let add = prop_oneof![
        name().prop_map(Call::AddServer),
        name().prop_map(Call::TryAddServer),
        name().prop_map(Call::AddDoubleServer),
    ];
    let remove =
        prop_oneof![name().prop_map(Call::RemoveServer), name().prop_map(Call::TryRemoveServer)];
    let maintain = (1..20_usize, any::<bool>());
    prop_oneof![
        12 => add,
        10 => remove,
        1 => Just(Call::Clear),
        2 => Just(Call::ClearData),
        3 => Just(Call::Sync),
        2 => Just(Call::Repair),
        5 => Just(Call::CollectGarbage),
        8 => maintain.prop_map(|(compaction_steps, ends_interval)| Call::Maintain {
            compaction_steps,
            ends_interval,
        }),
    ]
}

/// Generates a short batch, or rarely one that is longer than the store's windows and chunks. A
/// long batch has only `valid` elements, or it would nearly always be refused.
fn batch<S: Strategy>(
    any: S,
    valid: impl Strategy<Value = S::Value>,
) -> impl Strategy<Value = Vec<S::Value>> {
    prop_oneof![15 => vec(any, 0..8), 1 => vec(valid, 0..300)]
}

/// Generates a crash point. `max_steps` approximates the disk steps of the interrupted work.
fn crash_point(max_steps: u64) -> impl Strategy<Value = CrashPoint> {
    // Small stores take far fewer steps than large ones.
    let steps = prop_oneof![0..max_steps / 3, 0..max_steps];
    let effect = select(&[CrashEffect::Nothing, CrashEffect::Half, CrashEffect::Whole]);
    (steps, effect).prop_map(|(steps, effect)| CrashPoint { steps, effect })
}

fn restart() -> impl Strategy<Value = Restart> {
    let in_recovery = option::weighted(0.25, (crash_point(60), failure()));
    (failure(), in_recovery).prop_map(|(failure, in_recovery)| Restart { failure, in_recovery })
}

fn failure() -> impl Strategy<Value = Failure> {
    let power_loss =
        any::<(bool, u64)>().prop_map(|(is_torn, seed)| Failure::PowerLoss { is_torn, seed });
    prop_oneof![Just(Failure::Kill), power_loss]
}

fn key() -> impl Strategy<Value = String> {
    prop_oneof![50 => valid_key(), 1 => Just(String::new())]
}

fn valid_key() -> impl Strategy<Value = String> {
    select(all_keys().collect::<Vec<_>>())
}

fn value() -> impl Strategy<Value = String> {
    prop_oneof![50 => valid_value(), 1 => Just("x".repeat(MAX_VALUE + 1))]
}

fn valid_value() -> impl Strategy<Value = String> {
    prop_oneof![
        // Few values, so that comparisons often match.
        select(&["0", "1"]).prop_map(str::to_owned),
        // Many values, so that a stale one rarely equals the expected one.
        (select(&["a", "b", "c", "d"]), 0..=MAX_VALUE)
            .prop_map(|(letter, length)| letter.repeat(length)),
    ]
}

fn ttl() -> impl Strategy<Value = Option<Days>> {
    // While any key has a TTL, `len` does not take its fast path.
    option::weighted(0.2, 0..3_u64)
}

fn name() -> impl Strategy<Value = String> {
    select(&["a", "b", "c", "d", "e"]).prop_map(str::to_owned)
}

/// The virtual nodes of a server of weight 1.
pub const VNODES: u16 = 3;
/// The size of the largest value, in bytes.
pub const MAX_VALUE: usize = 40;
/// Few keys, so that calls often collide. `k1` is a prefix of some others.
const KEYS: usize = 14;
