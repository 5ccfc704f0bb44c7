//! A length of time.

use std::ops::{Add, AddAssign, Div, Mul, Sub};

use serde::{Deserialize, Serialize};

/// A length of time in whole microseconds, such as a timeout, a TTL or a latency. A point in time
/// is a [`Time`](super::Time).
///
/// Unlike [`std::time::Duration`], it takes eight bytes, is serialized as one number, and its
/// arithmetic saturates. It is internal: the public API uses the standard type, and converts with
/// [`From`].
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize,
)]
pub struct Duration(u64);

impl Duration {
    /// A zero duration.
    pub const ZERO: Duration = Duration(0);
    /// One millisecond.
    pub const MILLISECOND: Duration = Duration(1_000);
    /// One second.
    pub const SECOND: Duration = Duration(1_000_000);
    /// The maximum duration.
    pub const MAX: Duration = Duration(u64::MAX);

    /// Returns a duration of this many seconds.
    #[inline]
    pub const fn from_secs(seconds: u64) -> Duration {
        Duration::SECOND.times(seconds)
    }

    /// Returns a duration of this many milliseconds.
    #[inline]
    pub const fn from_millis(milliseconds: u64) -> Duration {
        Duration::MILLISECOND.times(milliseconds)
    }

    /// Returns a duration of this many microseconds.
    pub const fn from_micros(microseconds: u64) -> Duration {
        Duration(microseconds)
    }

    /// Returns the number of microseconds.
    pub const fn as_micros(self) -> u64 {
        self.0
    }

    /// Like `+`, for constants.
    #[must_use]
    pub const fn plus(self, other: Duration) -> Duration {
        Duration(self.0.saturating_add(other.0))
    }

    /// Like `*`, for constants.
    #[must_use]
    pub const fn times(self, factor: u64) -> Duration {
        Duration(self.0.saturating_mul(factor))
    }
}

/// Saturates at [`Duration::MAX`].
impl Add for Duration {
    type Output = Duration;

    #[inline]
    fn add(self, other: Duration) -> Duration {
        self.plus(other)
    }
}

impl AddAssign for Duration {
    #[inline]
    fn add_assign(&mut self, other: Duration) {
        *self = *self + other;
    }
}

/// Saturates at zero.
impl Sub for Duration {
    type Output = Duration;

    #[inline]
    fn sub(self, other: Duration) -> Duration {
        Duration(self.0.saturating_sub(other.0))
    }
}

/// Saturates at [`Duration::MAX`].
impl Mul<u64> for Duration {
    type Output = Duration;

    #[inline]
    fn mul(self, factor: u64) -> Duration {
        self.times(factor)
    }
}

/// Rounds down, and panics if the divisor is 0.
impl Div<u64> for Duration {
    type Output = Duration;

    #[inline]
    fn div(self, divisor: u64) -> Duration {
        Duration(self.0 / divisor)
    }
}

/// Rounds down to microseconds, and saturates at [`Duration::MAX`].
impl From<std::time::Duration> for Duration {
    fn from(duration: std::time::Duration) -> Duration {
        Duration(u64::try_from(duration.as_micros()).unwrap_or(u64::MAX))
    }
}

impl From<Duration> for std::time::Duration {
    fn from(duration: Duration) -> std::time::Duration {
        std::time::Duration::from_micros(duration.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Time;

    #[test]
    fn arithmetic_saturates() {
        assert_eq!(Duration::from_secs(u64::MAX), Duration::MAX);
        assert_eq!(Duration::MAX + Duration::SECOND, Duration::MAX);
        assert_eq!(Duration::MILLISECOND - Duration::SECOND, Duration::ZERO);
        assert_eq!(Duration::MAX * 2, Duration::MAX);
        assert_eq!(Time(1) + Duration::MAX, Time::NEVER);
        assert_eq!(Time(1) - Duration::SECOND, Time(0));
        assert_eq!(Time(1).since(Time(2)), Duration::ZERO);
    }

    #[test]
    fn conversion_from_std_rounds_down_and_saturates() {
        assert_eq!(
            Duration::from(std::time::Duration::from_nanos(1_999)),
            Duration::from_micros(1)
        );
        assert_eq!(Duration::from(std::time::Duration::MAX), Duration::MAX);
        assert_eq!(
            std::time::Duration::from(Duration::from_millis(1_500)),
            std::time::Duration::from_millis(1_500)
        );
    }

    #[test]
    fn is_serialized_as_its_microseconds() {
        assert_eq!(
            postcard::to_vec(&Duration::SECOND).unwrap(),
            postcard::to_vec(&1_000_000_u64).unwrap()
        );
    }
}
