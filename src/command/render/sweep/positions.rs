//! Places the values of a sweep along the horizontal axis of its plot.
//!
//! The shape of a curve must not depend on which values were chosen, so numbers stand at their true
//! distances. A word such as `off` has no distance from anything, and stands apart to their right.
//!
//! ```text
//! •--•------•--------------•        •
//! 1  2      4              8       off
//! ```

use crate::command::units;

/// The horizontal axis of a sweep.
#[derive(Debug)]
pub(super) struct Positions {
    /// One for each value, from left to right.
    pub values: Vec<Position>,
    pub is_logarithmic: bool,
}

/// The position of one value.
#[derive(Clone, Copy, Debug)]
pub(super) struct Position {
    /// The index of the value among those that were given.
    pub index: usize,
    /// The fraction of the axis to its left.
    pub place: f64,
    pub is_word: bool,
}

impl Positions {
    pub fn new(values: &[String]) -> Positions {
        let mut numbers = Vec::new();
        let mut words = Vec::new();
        for (index, number) in parse_all(values).into_iter().enumerate() {
            match number {
                Some(number) => numbers.push((index, number)),
                None => words.push(index),
            }
        }
        numbers.sort_by(|(_, a), (_, b)| a.total_cmp(b));

        // Each word gets a slot, and the numbers share the rest.
        let even_slot = 1.0 / values.len() as f64;
        let slot = even_slot.max(MIN_SLOT.min(0.5 / words.len().max(1) as f64));
        let numbers_end = 1.0 - slot * words.len() as f64;

        let low = numbers.first().map_or(0.0, |(_, number)| *number);
        let high = numbers.last().map_or(0.0, |(_, number)| *number);
        let is_logarithmic = low > 0.0 && high >= LOGARITHMIC_SPAN * low;
        let scaled = |number| if is_logarithmic { libm::log10(number) } else { number };
        let span = scaled(high) - scaled(low);

        let mut positions = Vec::new();
        for (index, number) in numbers {
            let share = if span > 0.0 { (scaled(number) - scaled(low)) / span } else { 0.5 };
            let place = numbers_end * (MARGIN + share * (1.0 - 2.0 * MARGIN));
            positions.push(Position { index, place, is_word: false });
        }
        for (nth, index) in words.into_iter().enumerate() {
            let place = numbers_end + slot * (nth as f64 + 0.5);
            positions.push(Position { index, place, is_word: true });
        }
        Positions { values: positions, is_logarithmic }
    }
}

/// Returns each value as a number, or `None` for a word. All numbers are of the kind that most
/// values have, so `5m` is five minutes beside `30s`, and five million beside `500k`.
fn parse_all(values: &[String]) -> Vec<Option<f64>> {
    let readings = KINDS.map(|kind| values.iter().map(|value| parse(value, kind)).collect());
    let count = |numbers: &Vec<Option<f64>>| numbers.iter().flatten().count();
    readings.into_iter().max_by_key(count).unwrap_or_default()
}

/// Parses a number of this `kind`, with or without a sign. Zero needs no unit.
fn parse(text: &str, kind: Kind) -> Option<f64> {
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    let size = if digits == "0" { 0.0 } else { kind(digits)? };
    if !size.is_finite() {
        return None;
    }
    Some(if text.starts_with('-') { -size } else { size })
}

/// A parser for numbers of one kind.
type Kind = fn(&str) -> Option<f64>;

const KINDS: [Kind; 6] = [
    |text| {
        let whole = units::whole_number(text).or(units::count(text));
        whole.map(|whole| whole as f64).or(units::decimal(text))
    },
    |text| Some(units::duration(text)?.as_micros() as f64),
    |text| Some(units::size(text)? as f64),
    |text| Some(units::bandwidth(text)? as f64),
    units::percent,
    units::factor,
];
/// Values that span this factor would crowd together at the start of a linear axis.
const LOGARITHMIC_SPAN: f64 = 100.0;
/// The share of the numbers' part of the axis that stays free at each end.
const MARGIN: f64 = 0.05;
/// The share of the axis that a word gets beside many numbers, unless there are many words too.
const MIN_SLOT: f64 = 0.15;

#[cfg(test)]
mod tests {
    use super::*;

    fn positions(values: &str) -> Positions {
        Positions::new(&values.split(' ').map(str::to_owned).collect::<Vec<_>>())
    }

    /// Returns the step between the last two of three numbers, in steps between the first two.
    fn last_step(values: &str) -> f64 {
        let mut numbers = positions(values).values;
        numbers.retain(|position| !position.is_word);
        let [a, b, c] = numbers[..] else { panic!("{values}: {numbers:?}") };
        (c.place - b.place) / (b.place - a.place)
    }

    #[test]
    fn numbers_stand_at_their_distances() {
        for values in [
            "1 2 5",
            "5 1 2",
            "0.1 0.2 0.5",
            "500 1,000 2.5k",
            "500k 1m 2.5m",
            "30s 1m 150s",
            "-1s 0 +3s",
            "0% 1% 4%",
            "2x 3x 6x",
            "512KiB 1MiB 2.5MiB",
            "1MB/s 16Mbit/s 5MB/s",
            "off 1ms 2ms 5ms",
        ] {
            assert!((last_step(values) - 3.0).abs() < 1e-9, "{values}");
        }
    }

    #[test]
    fn only_a_wide_span_is_logarithmic() {
        assert!((last_step("1 10 100") - 1.0).abs() < 1e-9);
        for (values, expected) in [("1 100", true), ("1 99", false), ("0 1 1000", false)] {
            assert_eq!(positions(values).is_logarithmic, expected, "{values}");
        }
    }

    #[test]
    fn words_stand_apart_in_their_order() {
        for values in ["off 1 2", "all one", "3,3,3 1,4,4", "5 5 x", "7", "90/10 1e999 inf"] {
            let positions = positions(values).values;
            assert!(positions.is_sorted_by_key(|it| (it.is_word, it.place)), "{positions:?}");
            assert!(positions.iter().all(|it| 0.0 < it.place && it.place < 1.0), "{positions:?}");
        }
        let order: Vec<_> = positions("off 2 on 1").values.iter().map(|it| it.index).collect();
        assert_eq!(order, [3, 1, 0, 2]);
    }
}
