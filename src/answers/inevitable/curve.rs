//! The search for the moments at which a chance jumps.
//!
//! The search measures evenly spaced moments, then halves the stretch with the largest rise again and again. It favours
//! rises that sampling has made too large. So each jump is measured again with new random numbers, and counts only if
//! the two new confidence intervals do not overlap.
//!
//! Caveat: a rise and a fall between two measured moments hide each other.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;

use crate::command::CommandError;

/// The chance of an ending over the moments of a run.
pub struct ChanceCurve {
    pub points: BTreeMap<u64, HitRate>,
    /// In the order of their moments.
    pub jumps: Vec<ChanceJump>,
}

/// A moment that made the ending more likely.
pub struct ChanceJump {
    pub moment: u64,
    pub before: HitRate,
    pub after: HitRate,
}

impl ChanceCurve {
    /// Measures the moments from 0 to `end`. `measure` gets a moment and the number of a set of random numbers.
    pub fn measure(
        end: u64,
        measure: impl Fn(u64, u64) -> Result<HitRate, CommandError>,
    ) -> Result<ChanceCurve, CommandError> {
        let mut curve = ChanceCurve { points: BTreeMap::new(), jumps: Vec::new() };
        let stretches = end.clamp(1, FIRST_STRETCHES);
        for moment in (0..=stretches).map(|nth| end * nth / stretches) {
            curve.points.insert(moment, measure(moment, 0)?);
        }
        while curve.points.len() < MAX_POINTS
            && let Some((from, to)) = curve.largest_rises().into_iter().find(|(from, to)| to - from > 1)
        {
            curve.points.insert(from.midpoint(to), measure(from.midpoint(to), 0)?);
        }
        for (moment, next) in curve.largest_rises().into_iter().filter(|(from, to)| to - from == 1) {
            let (before, after) = (measure(moment, 1)?, measure(next, 1)?);
            curve.points.extend([(moment, before), (next, after)]);
            if before.is_clearly_below(after) {
                curve.jumps.push(ChanceJump { moment, before, after });
            }
        }
        curve.jumps.sort_by_key(|jump| jump.moment);
        Ok(curve)
    }

    /// Returns the largest jump.
    pub fn cause(&self) -> Option<&ChanceJump> {
        self.jumps.iter().max_by_key(|jump| jump.after.hits - jump.before.hits)
    }

    /// Returns pairs of neighbouring points, the largest rise first.
    fn largest_rises(&self) -> Vec<(u64, u64)> {
        let pairs = self.points.iter().zip(self.points.iter().skip(1));
        let mut rises: Vec<_> = pairs.filter(|((_, from), (_, to))| to.share() - from.share() >= MIN_RISE).collect();
        rises.sort_by_key(|((_, from), (_, to))| Reverse(to.hits - from.hits));
        rises.into_iter().take(MAX_JUMPS).map(|((from, _), (to, _))| (*from, *to)).collect()
    }
}

/// A chance as it was sampled. It is displayed in whole percent, as 0 % only without hits and 100 % only without misses.
#[derive(Clone, Copy, Debug)]
pub struct HitRate {
    pub hits: u64,
    pub trials: u64,
}

impl HitRate {
    pub fn share(self) -> f64 {
        self.hits as f64 / self.trials as f64
    }

    /// Returns the 95 % score interval (Wilson 1927), which has a width at 0 % and 100 % too.
    pub fn interval(self) -> (f64, f64) {
        let (share, weight) = (self.share(), 1.96 * 1.96 / self.trials as f64);
        let spread = libm::sqrt(weight * share * (1.0 - share) + weight * weight / 4.0);
        let bound = |spread: f64| (share + weight / 2.0 + spread) / (1.0 + weight);
        (bound(-spread).clamp(0.0, share), bound(spread).clamp(share, 1.0))
    }

    /// Returns the interval in words, rounded outwards.
    pub fn range(self) -> String {
        let (low, high) = self.interval();
        format!("{} to {} %", (low * 100.0).floor(), (high * 100.0).ceil())
    }

    pub fn is_clearly_below(self, other: HitRate) -> bool {
        self.interval().1 < other.interval().0
    }
}

impl fmt::Display for HitRate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.share() * 100.0).round() {
            0.0 if self.hits > 0 => write!(f, "<1 %"),
            100.0 if self.hits < self.trials => write!(f, ">99 %"),
            percent => write!(f, "{percent} %"),
        }
    }
}

const FIRST_STRETCHES: u64 = 8;
/// Enough to find three jumps among a million moments.
const MAX_POINTS: usize = 64;
const MAX_JUMPS: usize = 3;
/// A smaller rise is mostly noise, and no cause.
const MIN_RISE: f64 = 0.1;
