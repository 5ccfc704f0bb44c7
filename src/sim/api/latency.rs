//! Latency distributions, sampled in whole microseconds.
//!
//! The simulated network and disks have a minimum and an exponential tail. Other distributions are
//! written as one line, with times in milliseconds:
//!
//! | description | time |
//! |---|---|
//! | `const:MS` | always the same |
//! | `uniform:FROM,TO` | each in between equally likely |
//! | `exp:RATE` | exponential: on average 1/RATE |
//! | `pareto:XM,ALPHA` | at least XM, and beyond `x` with the probability (XM/`x`)^ALPHA |
//! | `mix:P%PART+P%PART..` | each part, one of those above, with its share of 100 % |
//!
//! Bailis et al. describe production systems with the last three ("Probabilistically Bounded
//! Staleness for Practical Partial Quorums", 2012). [`Latency::measured`] samples from measured
//! times.
//!
//! No sample exceeds [`MAX_LATENCY`]. Logarithms and powers come from `libm`, whose results do not
//! depend on the platform.

use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;

use kvsim_core::types::Duration;
use kvsim_core::types::rng::Rng;

/// A distribution of times.
#[derive(Clone, PartialEq, Debug)]
pub enum Latency {
    /// `least` plus an exponential tail with a mean of `tail_us` microseconds.
    Tailed { least: Duration, tail_us: f64 },
    /// `const:MS`: always `ms` milliseconds.
    Constant { ms: f64 },
    /// `uniform:FROM,TO`: between `from` and `to` milliseconds.
    Uniform { from: f64, to: f64 },
    /// `exp:RATE`: on average 1 / `rate` milliseconds.
    Exponential { rate: f64 },
    /// `pareto:XM,ALPHA`: at least `least` milliseconds. A smaller `alpha` gives a heavier tail.
    Pareto { least: f64, alpha: f64 },
    /// `mix:P%PART+..`: parts with their percentages.
    Mix(Vec<(f64, Latency)>),
    /// `file:PATH`: one of the `times` from the file `name`, in microseconds. There is at least
    /// one.
    Measured { name: String, times: Arc<[u64]> },
}

/// An error in the description of a distribution.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LatencyParseError {
    /// The position of the first wrong character, counted from 1.
    pub at: usize,
    /// A description of the text expected there.
    pub expected: &'static str,
}

impl Latency {
    /// One-way network latency: 0.5 ms on average.
    pub const NETWORK: Latency =
        Latency::Tailed { least: Duration::from_micros(300), tail_us: 200.0 };
    /// Handing a batch to the operating system: 75 us on average.
    pub(crate) const WRITE: Latency =
        Latency::Tailed { least: Duration::from_micros(50), tail_us: 25.0 };
    /// Writing and syncing a batch: 1 ms on average.
    pub(crate) const SYNC: Latency =
        Latency::Tailed { least: Duration::from_micros(700), tail_us: 300.0 };

    /// Parses any description but `file:`.
    pub fn parse(text: &str) -> Result<Latency, LatencyParseError> {
        let parsed = match text.strip_prefix("mix:") {
            Some(parts) => parse_mix(parts),
            None => parse_shape(text),
        };
        parsed.map_err(|(part, expected)| {
            // The wrong part is a slice of `text`, so its address gives its position.
            let offset = part.as_ptr().addr() - text.as_ptr().addr();
            LatencyParseError { at: text[..offset].chars().count() + 1, expected }
        })
    }

    /// Parses measured times in milliseconds, one per line. Skips empty lines and `#` comments.
    ///
    /// # Errors
    /// The position in the error is a line number.
    pub fn measured(name: &str, text: &str) -> Result<Latency, LatencyParseError> {
        let mut times = Vec::new();
        for (line, at) in text.lines().zip(1..) {
            let line = match line.split_once('#') {
                Some((before_comment, _)) => before_comment.trim(),
                None => line.trim(),
            };
            if line.is_empty() {
                continue;
            }

            let ms = parse_ms(line, 0.0, MILLISECONDS)
                .map_err(|(_, expected)| LatencyParseError { at, expected })?;
            // The cast drops a fraction of a microsecond.
            times.push((ms * US_PER_MS) as u64);
        }

        if times.is_empty() {
            return Err(LatencyParseError {
                at: 1,
                expected: "at least one line with a number of milliseconds",
            });
        }
        Ok(Latency::Measured { name: name.to_owned(), times: times.into() })
    }

    /// Draws a time, from 1 us to [`MAX_LATENCY`].
    pub fn sample(&self, rng: &mut Rng) -> Duration {
        // The cast saturates.
        Duration::from_micros((self.sample_us(rng) as u64).clamp(1, MAX_LATENCY.as_micros()))
    }

    /// Estimates the time that nine of ten messages stay below.
    pub(crate) fn p90(&self) -> Duration {
        let mut rng = Rng::from_seed(0);
        let mut samples: Vec<Duration> = (0..100).map(|_| self.sample(&mut rng)).collect();
        samples.sort();
        samples[90]
    }

    fn sample_us(&self, rng: &mut Rng) -> f64 {
        match self {
            Latency::Tailed { least, tail_us } => {
                least.as_micros() as f64 + (exponential(rng) * tail_us).floor()
            }
            Latency::Constant { ms } => ms * US_PER_MS,
            Latency::Uniform { from, to } => (from + (to - from) * rng.unit()) * US_PER_MS,
            Latency::Exponential { rate } => exponential(rng) / rate * US_PER_MS,
            // Faster than `pow`.
            Latency::Pareto { least, alpha } => {
                least * libm::exp(exponential(rng) / alpha) * US_PER_MS
            }
            Latency::Mix(parts) => {
                let mut percent_left = rng.unit() * 100.0;
                for (percent, part) in parts {
                    percent_left -= percent;
                    if percent_left < 0.0 {
                        return part.sample_us(rng);
                    }
                }
                // The percentages may add up to a little less than 100.
                match parts.last() {
                    Some((_, part)) => part.sample_us(rng),
                    None => 0.0,
                }
            }
            Latency::Measured { times, .. } => {
                let index = rng.below(times.len() as u64) as usize;
                times.get(index).copied().unwrap_or_default() as f64
            }
        }
    }
}

/// Formats the description that the user would type. [`Latency::Tailed`] has none, so it is written
/// as prose.
impl fmt::Display for Latency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Latency::Tailed { least, tail_us } => {
                write!(
                    f,
                    "{} ms plus an exponential tail of {} ms on average",
                    least.as_micros() as f64 / US_PER_MS,
                    tail_us / US_PER_MS
                )
            }
            Latency::Constant { ms } => write!(f, "const:{ms}"),
            Latency::Uniform { from, to } => write!(f, "uniform:{from},{to}"),
            Latency::Exponential { rate } => write!(f, "exp:{rate}"),
            Latency::Pareto { least, alpha } => write!(f, "pareto:{least},{alpha}"),
            Latency::Mix(parts) => {
                let parts: Vec<String> =
                    parts.iter().map(|(percent, part)| format!("{percent}%{part}")).collect();
                write!(f, "mix:{}", parts.join("+"))
            }
            Latency::Measured { name, .. } => write!(f, "file:{name}"),
        }
    }
}

/// The error holds the offending slice of the input, and what was expected there.
type LatencyResult<'a, T> = Result<T, (&'a str, &'static str)>;

fn parse_mix(text: &str) -> LatencyResult<'_, Latency> {
    let mut parts = Vec::new();
    for part in text.split('+') {
        let (percent, shape) =
            split_pair(part, '%', "a percentage and a part, such as 90%const:1")?;
        let percent =
            parse_number(percent, MIN_POSITIVE..=100.0, "a percentage above 0, up to 100")?;
        if parts.len() == MAX_PARTS {
            return Err((part, "no more than 16 parts"));
        }
        parts.push((percent, parse_shape(shape)?));
    }

    let error = parts.iter().map(|(percent, _)| percent).sum::<f64>() - 100.0;
    if error.abs() > MAX_ROUNDING {
        Err((text, "percentages that add up to 100"))
    } else {
        Ok(Latency::Mix(parts))
    }
}

fn parse_shape(text: &str) -> LatencyResult<'_, Latency> {
    Ok(match text.split_once(':') {
        Some(("const", ms)) => Latency::Constant { ms: parse_ms(ms, 0.0, MILLISECONDS)? },
        Some(("uniform", bounds)) => {
            let (from, to) = split_pair(bounds, ',', "two numbers, FROM,TO")?;
            let from = parse_ms(from, 0.0, MILLISECONDS)?;
            let to =
                parse_ms(to, from, "a number of milliseconds up to 3600000, not below the first")?;
            Latency::Uniform { from, to }
        }
        Some(("exp", rate)) => {
            Latency::Exponential { rate: parse_number(rate, MIN_POSITIVE..=MAX_MS, POSITIVE)? }
        }
        Some(("pareto", parameters)) => {
            let (least, alpha) = split_pair(parameters, ',', "two numbers, XM,ALPHA")?;
            let least = parse_ms(least, MIN_POSITIVE, POSITIVE)?;
            Latency::Pareto { least, alpha: parse_number(alpha, MIN_POSITIVE..=MAX_MS, POSITIVE)? }
        }
        // A time alone stands for `const:`.
        _ => Latency::Constant { ms: parse_ms(text, 0.0, SHAPES)? },
    })
}

fn split_pair<'a>(
    text: &'a str,
    separator: char,
    expected: &'static str,
) -> LatencyResult<'a, (&'a str, &'a str)> {
    match text.split_once(separator) {
        Some((first, second)) if !second.contains(separator) => Ok((first, second)),
        _ => Err((text, expected)),
    }
}

/// Parses a time of at least `min` milliseconds. Without a unit the number is in milliseconds.
fn parse_ms<'a>(text: &'a str, min: f64, expected: &'static str) -> LatencyResult<'a, f64> {
    // "s" comes last, because the other two units end with it.
    let (number, us_per_unit) = if let Some(number) = text.strip_suffix("us") {
        (number, 1.0)
    } else if let Some(number) = text.strip_suffix("ms") {
        (number, US_PER_MS)
    } else if let Some(number) = text.strip_suffix('s') {
        (number, US_PER_MS * US_PER_MS)
    } else {
        return parse_number(text, min..=MAX_MS, expected);
    };

    let ms = parse_number(number.trim_end(), 0.0..=f64::MAX, expected)? * us_per_unit / US_PER_MS;
    if (min..=MAX_MS).contains(&ms) { Ok(ms) } else { Err((text, expected)) }
}

/// Parses a decimal number without sign or exponent.
fn parse_number<'a>(
    text: &'a str,
    range: RangeInclusive<f64>,
    expected: &'static str,
) -> LatencyResult<'a, f64> {
    // The parser of `f64` also accepts signs, exponents, "inf" and "NaN".
    let is_plain = text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    match text.parse::<f64>() {
        Ok(number) if is_plain && range.contains(&number) => Ok(number),
        _ => Err((text, expected)),
    }
}

/// Draws from the exponential distribution with a mean of 1.
pub(crate) fn exponential(rng: &mut Rng) -> f64 {
    // 1 - unit is above 0, so the logarithm is finite.
    -libm::log(1.0 - rng.unit())
}

/// The longest sample: an hour, far beyond any timeout. Without a limit a heavy tail could stall a
/// run for ever.
pub const MAX_LATENCY: Duration = Duration::from_secs(3_600);
const US_PER_MS: f64 = 1_000.0;
/// The longest time in a description, in milliseconds.
const MAX_MS: f64 = 3_600_000.0;
/// A smaller rate or exponent would give an hour nearly every time.
const MIN_POSITIVE: f64 = 0.000_001;
/// The percentages of a mixture are rounded, so their sum may differ from 100 by this much.
const MAX_ROUNDING: f64 = 0.1;
/// Every sample searches the parts of a mixture, so they must be few.
const MAX_PARTS: usize = 16;

const SHAPES: &str =
    "const:MS, uniform:FROM,TO, exp:RATE, pareto:XM,ALPHA, mix:P%PART+P%PART or file:PATH";
const MILLISECONDS: &str = "a number of milliseconds up to 3600000";
const POSITIVE: &str = "a number above 0, up to 3600000";

#[cfg(test)]
mod tests;
