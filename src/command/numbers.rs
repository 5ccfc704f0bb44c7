//! Human-readable number formatting. The output is the same on every machine.

use kvsim_core::types::{Duration, Time};
use kvsim_sim::api::KeyCount;

/// Formats a number with commas: `2,154`.
pub fn grouped(number: u64) -> String {
    if number < 1_000 {
        number.to_string()
    } else {
        format!("{},{:03}", grouped(number / 1_000), number % 1_000)
    }
}

/// Formats a count with its noun: `1 key`, `2,154 keys`.
pub fn counted(number: u64, noun: &str) -> String {
    if number == 1 {
        return format!("1 {noun}");
    }
    match noun {
        "copy" => grouped(number) + " copies",
        "primary" => grouped(number) + " primaries",
        _ => [&grouped(number), " ", noun, "s"].concat(),
    }
}

/// Returns `3 keys`, or `3 keys plus 500 client keys`.
pub(crate) fn counted_keys(KeyCount { user, clients }: KeyCount) -> String {
    let keys = counted(user, "key");
    if clients == 0 { keys } else { format!("{keys} plus {}", counted(clients, "client key")) }
}

/// Returns `1 node` or `1024 nodes`. Unlike [`counted`], it does not group the digits.
pub(crate) fn plural(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Formats a ratio as `23.9%`. A ratio that is not finite gives `0.0%`.
pub(crate) fn percent(ratio: f64) -> String {
    format!("{:.1}%", if ratio.is_finite() { ratio * 100.0 } else { 0.0 })
}

/// Formats a number with three significant digits: `0.657`, `45.5`, `1,364`, `7.35e-12`.
pub(crate) fn significant(number: f64) -> String {
    match number {
        0.0 => "0".to_owned(),
        ..0.0 => format!("-{}", significant(-number)),
        // From 99.95 on, a number rounds to at least 100 and needs no decimals.
        99.95..1e15 => grouped(number.round() as u64),
        0.000_099_95..99.95 => {
            // The exponent is the power of ten of the first digit. The division raises it by one
            // if the number rounds up to the next power: 9.996 is shown as 10.0, not as 10.00.
            let exponent = libm::log10(number / 0.9995).floor();
            let decimals = (2.0 - exponent) as usize;
            format!("{number:.decimals$}")
        }
        _ => format!("{number:.2e}"),
    }
}

/// Formats `part` as a percentage of `whole`; `0.0%` if `whole` is zero.
pub(super) fn share(part: u64, whole: u64) -> String {
    percent(part as f64 / whole as f64)
}

/// Formats a size in powers of 1,000: `718 bytes`, `20 KB`, `1.2 MB`. The unit is chosen after
/// rounding, so 999,500 bytes are `1.0 MB`, not `1000 KB`.
pub(crate) fn bytes(number: u64) -> String {
    match number {
        0..1_000 => counted(number, "byte"),
        1_000..10_000 => tenths(number, 1_000, "KB"),
        10_000..999_500 => format!("{} KB", (number + 500) / 1_000),
        999_500..999_950_000 => tenths(number, 1_000_000, "MB"),
        999_950_000..999_950_000_000 => tenths(number, 1_000_000_000, "GB"),
        _ => tenths(number, 1_000_000_000_000, "TB"),
    }
}

/// Formats a duration: `500 µs`, `1.3 ms`, `2.500 s`.
pub fn timespan(time: Duration) -> String {
    match time.as_micros() {
        0..1_000 => format!("{} µs", time.as_micros()),
        1_000..999_950 => tenths(time.as_micros(), 1_000, "ms"),
        _ => seconds(time),
    }
}

/// Formats a point in virtual time: `0.412 s`.
pub(crate) fn clock(time: Time) -> String {
    seconds(time.since_start())
}

/// Formats a duration in seconds, however short it is: `0.412 s`.
pub(crate) fn seconds(duration: Duration) -> String {
    let us = duration.as_micros();
    format!("{}.{:03} s", grouped(us / 1_000_000), us % 1_000_000 / 1_000)
}

/// Formats a point in virtual time as seconds with all their digits: `0.412999`.
pub(crate) fn precise_clock(time: Time) -> String {
    format!("{}.{:06}", time.0 / 1_000_000, time.0 % 1_000_000)
}

/// Formats a duration in the syntax that commands accept: `90s`, `1500ms`.
pub(crate) fn duration_literal(time: Duration) -> String {
    match time.as_micros() {
        us if us.is_multiple_of(1_000_000) => format!("{}s", us / 1_000_000),
        us if us.is_multiple_of(1_000) => format!("{}ms", us / 1_000),
        us => format!("{us}us"),
    }
}

/// Formats a size in the syntax that commands accept: `1MiB`, `100MB`, `1500B`.
pub(crate) fn size_literal(bytes: u64) -> String {
    let units = [(1 << 20, "MiB"), (1_000_000, "MB"), (1_000, "KB"), (1 << 10, "KiB")];
    match units.into_iter().find(|(factor, _)| bytes.is_multiple_of(*factor)) {
        Some((factor, unit)) => format!("{}{unit}", bytes / factor),
        None => format!("{bytes}B"),
    }
}

/// Formats `number` in multiples of `unit`, rounded to one decimal: `1.3 ms`.
fn tenths(number: u64, unit: u64, name: &str) -> String {
    let tenths = (u128::from(number) * 10 + u128::from(unit) / 2) / u128::from(unit);
    format!("{}.{} {name}", tenths / 10, tenths % 10)
}

#[cfg(test)]
mod tests;
