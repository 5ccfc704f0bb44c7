//! Parsers for durations, sizes and other numbers as people write them: `10ms`, `64KiB`, `5%`,
//! `10x`.
//!
//! Durations and sizes are exact: there is no floating point and no overflow.
//! Each parser returns `None` for invalid input.

use kvsim_core::types::{Duration, Level, MAX_VNODES, Time};
use kvsim_sim::api::Error;

/// The longest duration that can be typed: a hundred years. The sum of a few of them does not
/// overflow.
pub const MAX_DURATION: Duration = Duration::from_secs(100 * 365 * 86_400);

/// The maximum clock offset: 1,000 days.
pub const MAX_OFFSET: Duration = Duration::from_secs(1_000 * 86_400);

/// Describes the input of [`duration`] in error messages.
pub(crate) const DURATION_FORM: &str =
    "a duration such as `10ms`, `5s` or `1.5h` (at most 100 years)";

/// Describes the input of [`size`] in error messages.
pub(crate) const SIZE_FORM: &str = "a size such as `100`, `64KiB` or `1MiB`";

/// Describes the input of [`vnode_counts`] in error messages.
pub(crate) const VNODE_COUNTS_FORM: &str =
    "a list such as `1,16,256` (up to 8 numbers from 1 to 4096)";

/// Parses `10ms` or `1.5s`. The units are us, ms, s, m, h and d, and `0` needs none. The result
/// must be whole microseconds, up to [`MAX_DURATION`].
pub fn duration(text: &str) -> Option<Duration> {
    let (number, unit) = number_and_unit(text);
    let micros = match unit {
        "" if number == "0" => 1,
        "us" | "µs" => 1,
        "ms" => 1_000,
        "s" => 1_000_000,
        "m" => 60_000_000,
        "h" => 3_600_000_000,
        "d" => 86_400_000_000,
        _ => return None,
    };
    let total = decimal_times(number, micros)?;
    if total > MAX_DURATION.as_micros() {
        return None;
    }
    Some(Duration::from_micros(total))
}

/// Parses a point in virtual time, which is typed as the [`duration`] since the start.
pub(crate) fn time(text: &str) -> Option<Time> {
    duration(text).map(Time::after_start)
}

/// Parses `5000`, `5k` or `1.5M`. The result must be whole.
pub(crate) fn count(text: &str) -> Option<u64> {
    let (number, unit) = number_and_unit(text);
    let factor = match unit {
        "" => 1,
        "k" | "K" => 1_000,
        "m" | "M" => 1_000_000,
        _ => return None,
    };
    decimal_times(number, factor)
}

/// Parses a consistency level, ignoring case: its name, a number of replicas, `strong` or
/// `eventual`.
pub(crate) fn level(name: &str) -> Option<Level> {
    match name.to_ascii_lowercase().as_str() {
        "1" | "eventual" => Some(Level::One),
        "2" => Some(Level::Two),
        "3" => Some(Level::Three),
        "4" => Some(Level::Four),
        "5" => Some(Level::Five),
        "6" => Some(Level::Six),
        "7" => Some(Level::Seven),
        "strong" => Some(Level::Quorum),
        name => Level::from_name(name),
    }
}

/// Parses `100`, `64KiB` (powers of 1,024) or `5KB` (powers of 1,000) as bytes, ignoring case.
pub fn size(text: &str) -> Option<u64> {
    let (number, unit) = number_and_unit(text);
    let factor = match unit.to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "kib" => 1 << 10,
        "mib" => 1 << 20,
        "gib" => 1 << 30,
        "tib" => 1 << 40,
        "pib" => 1 << 50,
        "kb" => 1_000,
        "mb" => 1_000_000,
        "gb" => 1_000_000_000,
        "tb" => 1_000_000_000_000,
        "pb" => 1_000_000_000_000_000,
        _ => return None,
    };
    decimal_times(number, factor)
}

/// Parses `100MB/s` or `1Gbit/s` as bytes per second. `1Gb/s` is refused, because it usually means
/// bits.
pub(crate) fn bandwidth(text: &str) -> Option<u64> {
    // Bits have the same prefixes as bytes, so both are parsed as a size.
    for unit in ["bit/s", "bit", "bps"] {
        if let Some(amount) = text.strip_suffix(unit) {
            let bits = size(&format!("{amount}B"))?;
            return Some(bits / 8);
        }
    }
    let amount = text.strip_suffix("B/s")?;
    size(&format!("{amount}B"))
}

/// Parses `90/10` as the share of the first number in the sum: 0.9.
pub fn mix(text: &str) -> Option<f64> {
    let (first, second) = text.split_once('/')?;
    let first = u32::try_from(whole_number(first)?).ok()?;
    let second = u32::try_from(whole_number(second)?).ok()?;
    if first == 0 && second == 0 {
        return None;
    }
    Some(f64::from(first) / (f64::from(first) + f64::from(second)))
}

/// Parses digits without a sign or a unit. `1,000` is accepted too, because kvsim prints numbers
/// that way.
pub(crate) fn whole_number(text: &str) -> Option<u64> {
    let mut groups = text.split(',');
    let first = groups.next()?;
    // `parse` would accept a plus sign.
    if first.is_empty() || first.starts_with('+') || groups.any(|group| group.len() != 3) {
        return None;
    }
    text.replace(',', "").parse().ok()
}

/// Parses numbers of virtual nodes, `1,16,256`, and returns them sorted and deduplicated.
pub(crate) fn vnode_counts(text: &str) -> Option<Vec<u16>> {
    let mut counts = Vec::new();
    for number in text.split(',') {
        let count: u16 = number.parse().ok()?;
        // Without the rule against a leading zero, `1,024` would be read as 1 and 24.
        if number.starts_with('0') || !(1..=MAX_VNODES).contains(&count) {
            return None;
        }
        counts.push(count);
    }
    counts.sort_unstable();
    counts.dedup();
    if counts.len() > MAX_VNODE_COUNTS {
        return None;
    }
    Some(counts)
}

/// Parses the weight of a node: above 0, and at most 4,096.
pub(crate) fn weight(text: &str) -> Option<f64> {
    text.parse().ok().filter(|weight| *weight > 0.0 && *weight <= 4096.0)
}

/// Parses `5%` or `0.1%` as a number from 0 to 100.
pub fn percent(text: &str) -> Option<f64> {
    decimal(text.strip_suffix('%')?).filter(|percent| *percent <= 100.0)
}

/// Parses the exponent of a Zipf distribution: from 0 to 5.
pub(crate) fn exponent(text: &str) -> Option<f64> {
    decimal(text).filter(|exponent| *exponent <= 5.0)
}

/// Parses `10x` or `1.5x` as a number from 1 to 10,000.
pub fn factor(text: &str) -> Option<f64> {
    let number = text.strip_suffix(['x', 'X'])?;
    decimal(number).filter(|factor| (1.0..=10_000.0).contains(factor))
}

/// Parses `+400ms`, `-2s` or `0s` as microseconds, up to [`MAX_OFFSET`].
pub fn offset(text: &str) -> Option<i64> {
    let span = duration(text.strip_prefix(['+', '-']).unwrap_or(text))
        .filter(|span| *span <= MAX_OFFSET)?;
    let us = i64::try_from(span.as_micros()).ok()?;
    Some(if text.starts_with('-') { -us } else { us })
}

/// Parses partition sides: `a,b`, `a,b | c` or `a -> b`. The flag is true for the last, one-way
/// form.
pub fn sides(text: &str) -> Option<(Vec<Vec<String>>, bool)> {
    let is_one_way = !text.contains('|') && text.contains("->");
    let separator = if is_one_way { "->" } else { "|" };

    let mut sides = Vec::new();
    for side in text.split(separator) {
        let names: Vec<String> = side.split(',').map(|name| name.trim().to_owned()).collect();
        if names.iter().any(|name| name.is_empty() || name.contains(char::is_whitespace)) {
            return None;
        }
        sides.push(names);
    }

    if is_one_way && sides.len() != 2 {
        return None;
    }
    Some((sides, is_one_way))
}

/// Parses a number without a sign or an exponent.
pub(crate) fn decimal(text: &str) -> Option<f64> {
    // `parse` would also accept a sign, an exponent, `inf` and `NaN`.
    if !text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') {
        return None;
    }
    text.parse().ok()
}

fn number_and_unit(text: &str) -> (&str, &str) {
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    text.split_at(end)
}

/// Multiplies a decimal `number` by `factor`. The product must be whole, and fit in a `u64`.
fn decimal_times(number: &str, factor: u64) -> Option<u64> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
    let is_number = |text: &str| {
        (1..=MAX_DIGITS).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_digit())
    };
    if !is_number(whole) || !is_number(fraction) {
        return None;
    }

    // The fraction is multiplied first and divided afterwards, so nothing is rounded.
    let scale = 10_u128.pow(u32::try_from(fraction.len()).ok()?);
    let parts = fraction.parse::<u128>().ok()? * u128::from(factor);
    if !parts.is_multiple_of(scale) {
        return None;
    }
    let rest = u64::try_from(parts / scale).ok()?;
    whole.parse::<u64>().ok()?.checked_mul(factor)?.checked_add(rest)
}

/// Checks that a number is between 1 and `most`.
pub(crate) fn check_range(setting: &'static str, given: usize, most: usize) -> Result<(), Error> {
    if (1..=most).contains(&given) {
        Ok(())
    } else {
        Err(Error::Setting { setting, given, least: 1, most })
    }
}

/// Checks the number of operations of a `benchmark`, if one is given.
pub(crate) fn check_ops(ops: Option<u64>, most: usize) -> Result<(), Error> {
    let Some(ops) = ops else { return Ok(()) };
    check_range("the number of operations", usize::try_from(ops).unwrap_or(usize::MAX), most)
}

/// The most rings that `balance` compares. The largest ring takes seconds to build.
const MAX_VNODE_COUNTS: usize = 8;

/// The most digits on each side of the point.
/// That is enough for any `u64`, and the product with any unit fits in a `u128`.
const MAX_DIGITS: usize = 20;

#[cfg(test)]
mod tests;
