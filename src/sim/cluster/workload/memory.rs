//! Estimates the memory that a run of simulated clients needs, because a simulated cluster may keep
//! its WALs in memory. The estimate leaves out the data that the cluster has already.

use kvsim_core::types::Duration;

use crate::api::{ClientsOptions, Error, Load, MAX_RATE, Preset};
use crate::world::World;

/// Returns E401 if a run may need more than [`MAX_MEGABYTES`]. `own_keys` is the number of keys
/// that its clients write.
pub(super) fn check_memory(
    world: &World,
    options: &ClientsOptions,
    own_keys: u64,
) -> Result<(), Error> {
    let megabytes = (peak_bytes(world, options, own_keys as f64) / 1e6).ceil() as usize;
    if megabytes <= MAX_MEGABYTES {
        return Ok(());
    }
    let setting =
        "the memory for this run in MB, which grows with `--keys`, `--value-size` and `--for`,";
    Err(Error::Setting { setting, given: megabytes, least: 1, most: MAX_MEGABYTES })
}

/// Estimates the most bytes that the run holds at once, on all replicas together.
fn peak_bytes(world: &World, options: &ClientsOptions, own_keys: f64) -> f64 {
    // Count the writes. Clients that read need their keys to be written before the run.
    let has_reads = options.reads > 0.0;
    let preloaded = if has_reads { own_keys } else { 0.0 };
    let write_rate = max_rate(world, options) * (1.0 - options.reads);
    let mut writes = write_rate * seconds(options.duration);
    if options.preset == Some(Preset::YcsbLoad) {
        writes = writes.min(own_keys);
    }

    let written = preloaded + writes;
    // Every write of workload D adds a key.
    let keys = if options.preset == Some(Preset::YcsbD) { written } else { written.min(own_keys) };

    // Count the values that a replica holds: in its WAL, in its cache, and in flight. Writes do not
    // wait for compaction, so they pile up in the WAL for the `lag` seconds until it has finished.
    let value_size = options.value_size as f64;
    let lag = seconds(COMPACTION_DELAY) + keys * value_size / COMPACTED_BYTES_PER_SECOND;
    let in_wal = written.min(keys * WAL_RECORDS_PER_KEY + write_rate * lag);
    let caches = world.hosts.values().map(|host| host.cache_entries(world.config.cache_entries));
    let cached = if has_reads { keys.min(caches.max().unwrap_or(0) as f64) } else { 0.0 };
    let in_flight = match options.load {
        Load::Clients(clients) => writes.min(clients as f64),
        // `Workload::check` limits the bytes per second of an open loop.
        Load::Rate(_) => 0.0,
    };

    let value_bytes = (in_wal * BUFFER_OVERHEAD + cached + in_flight) * value_size;
    let replicas = usize::from(world.config.replicas).min(world.hosts.len());
    (value_bytes + keys * BYTES_PER_COPY) * replicas as f64
}

/// Returns about the most requests per second that a load can send.
fn max_rate(world: &World, options: &ClientsOptions) -> f64 {
    const SAMPLES: u32 = 100;
    let clients = match options.load {
        Load::Clients(clients) => clients as f64,
        Load::Rate(rate) => return rate as f64,
    };

    // A client waits at least one round trip for each request.
    let mut rng = world.streams.stream("memory estimate");
    let delays = (0..SAMPLES).map(|_| seconds(world.network.latency().sample(&mut rng)));
    let round_trip = 2.0 * delays.sum::<f64>() / f64::from(SAMPLES);
    // A slow network may be healed during the run, so assume no more than the usual round trip.
    let shortest = round_trip.min(seconds(USUAL_ROUND_TRIP));
    let rate = (clients / shortest).min(MAX_RATE as f64);

    // Nodes with a capacity serve only so many requests per second.
    let Some(capacity) = world.config.capacity else { return rate };
    let machines: f64 = world.hosts.values().map(|host| host.weight).sum();
    rate.min(machines / seconds(capacity.mean_cost(options.value_size)))
}

fn seconds(duration: Duration) -> f64 {
    duration.as_micros() as f64 / 1e6
}

const MAX_MEGABYTES: usize = 1_000;
/// A rough size of a copy without its value: in the WAL, the table and the checkers.
const BYTES_PER_COPY: f64 = 300.0;
/// Compaction lets a WAL grow to about this multiple of its live records.
const WAL_RECORDS_PER_KEY: f64 = 4.0;
/// About how soon a node begins a compaction, and how fast that copies.
const COMPACTION_DELAY: Duration = Duration::from_millis(100);
const COMPACTED_BYTES_PER_SECOND: f64 = 100e6;
/// The buffer of a WAL in memory grows ahead of its records.
const BUFFER_OVERHEAD: f64 = 1.5;
const USUAL_ROUND_TRIP: Duration = Duration::from_millis(1);
