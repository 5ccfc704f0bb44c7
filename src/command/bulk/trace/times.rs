//! The times of a trace: how they are written, and when the clients send each row.
//!
//! A log's *resolution* is the largest of a second, a tenth and so on that divides all its times. A
//! row may have happened anywhere in the *slot* from its time to the next that the log can tell
//! from it. The simulator draws that moment, so that it depends on the seed.

use std::{io, iter};

use jiff::fmt::temporal::Pieces;
use jiff::tz::Offset;
use kvsim_core::types::Duration;
use kvsim_sim::api::{MAX_RATE, TraceTiming};
use kvsim_sim::cluster::Slot;

use super::bad_field;
use super::spooled::SpooledTrace;
use crate::command::bulk::input::FileProblem;
use crate::command::bulk::spooled_rows::spool_problem;
use crate::command::numbers::{grouped, timespan};

/// The units that may follow the name of a column, each in microseconds.
const UNITS: [(&str, f64); 5] = [("s", 1e6), ("ms", 1e3), ("us", 1.0), ("µs", 1.0), ("ns", 1e-3)];
const NAME_THE_UNIT: &str = "name the unit, as in `--time COLUMN:ms`: s, ms, us or ns";
/// As seconds this would be the year 5138, and as milliseconds it is 1973.
const MAX_WITHOUT_UNIT: f64 = 1e11;
const SECOND: i64 = 1_000_000;
const MAX_SPAN: i64 = 31 * 24 * 60 * 60 * SECOND;
const MAX_LATENESS: i64 = 60 * SECOND;

/// Follows the times of a log, in microseconds.
pub(super) struct Clock {
    unit: Option<f64>,
    first: Option<i64>,
    /// The latest time so far, since the first.
    latest: i64,
    resolution: i64,
}

/// Maps the times of a whole log to those of a run.
#[derive(Clone, Copy)]
pub(super) struct Schedule {
    rows: u64,
    resolution: u64,
    /// From the first row to the end of the last slot.
    span: u64,
    /// The factor by which `--rate` speeds the log up.
    speed: Option<f64>,
}

/// Returns the name in the value of `--time`, such as `ts` for `ts:ms`.
pub(super) fn column_name(typed: &str) -> &str {
    with_unit(typed).map_or(typed, |(name, _)| name)
}

fn with_unit(typed: &str) -> Option<(&str, f64)> {
    let (name, unit) = typed.rsplit_once(':')?;
    UNITS.iter().find(|(known, _)| *known == unit).map(|(_, micros)| (name, *micros))
}

impl Clock {
    pub fn for_column(typed: &str) -> Clock {
        let unit = with_unit(typed).map(|(_, micros)| micros);
        Clock { unit, first: None, latest: 0, resolution: SECOND }
    }

    /// Returns when to send the row on `line`, since the first, and whether the row is late.
    pub fn place(&mut self, line: u64, text: &str) -> Result<(u64, bool), FileProblem> {
        let time = self.parse(line, text)?;
        while time % self.resolution != 0 {
            self.resolution /= 10;
        }

        let at = time.saturating_sub(*self.first.get_or_insert(time));
        if at > MAX_SPAN {
            return Err(FileProblem {
                problem: format!("line {line} is more than 31 days after the first"),
                remedy: "play a part of the log, or name its unit, as in `--time COLUMN:ms`: s, \
                         ms, us or ns",
            });
        }
        if at < self.latest - MAX_LATENESS {
            return Err(FileProblem {
                problem: format!("line {line} is more than a minute older than an earlier line"),
                remedy: "order the rows by their time, as with `sort`",
            });
        }
        let is_late = at < self.latest;
        self.latest = self.latest.max(at);
        Ok((self.latest as u64, is_late))
    }

    fn parse(&self, line: u64, text: &str) -> Result<i64, FileProblem> {
        // An f64 tells microseconds apart until the year 2100.
        match (text.parse::<f64>().ok().filter(|number| number.is_finite()), self.unit) {
            (Some(number), None) if number.abs() > MAX_WITHOUT_UNIT => {
                Err(bad_field(line, text, "a number of seconds", NAME_THE_UNIT))
            }
            (Some(number), unit) => Ok((number * unit.unwrap_or(1e6)).round() as i64),
            (None, _) => date_and_time(text).ok_or_else(|| {
                let remedy = "give `--time` seconds like 1.5, or times like 2027-01-08 20:00:00";
                bad_field(line, text, "a time", remedy)
            }),
        }
    }

    /// With a `rate`, the log is scaled to that mean.
    pub fn schedule(self, rows: u64, rate: Option<usize>) -> Schedule {
        let span = (self.latest + self.resolution) as u64;
        let own_rate = rows as f64 * 1e6 / span as f64;
        // The clients will refuse a rate of 0.
        let speed = rate.map(|rate| rate.max(1) as f64 / own_rate);
        Schedule { rows, resolution: self.resolution as u64, span, speed }
    }
}

/// Returns the microseconds since 1970. A time without an offset counts as UTC.
fn date_and_time(text: &str) -> Option<i64> {
    // Some databases write a space before the offset, or its name.
    let text = text.strip_suffix(" UTC").unwrap_or(text);
    let text = match text.rsplit_once(' ') {
        Some((time, offset)) if offset.starts_with(['+', '-', 'Z']) => &[time, offset].concat(),
        _ => text,
    };
    let pieces = Pieces::parse(text).ok()?;
    let offset = pieces.to_numeric_offset().unwrap_or(Offset::UTC);
    let time = offset.to_timestamp(pieces.date().to_datetime(pieces.time()?)).ok()?;
    Some(time.as_microsecond())
}

impl Schedule {
    /// Describes the run. Fails if the clients cannot send its busiest second.
    pub fn timing(self, rows: &SpooledTrace) -> Result<TraceTiming, FileProblem> {
        let (second, requests) = self.busiest_second(rows).map_err(|it| spool_problem(&it))?;
        let busiest_second = Duration::from_secs(second);
        if requests > MAX_RATE as u64 {
            let (requests, most) = (grouped(requests), grouped(MAX_RATE as u64));
            let start = timespan(busiest_second);
            return Err(FileProblem {
                problem: format!(
                    "the second from {start} on would have {requests} requests, and the clients \
                     send at most {most}"
                ),
                remedy: "slow the log down with a lower `--rate`",
            });
        }

        let span = self.scaled(self.span);
        Ok(TraceTiming {
            span: Duration::from_micros((span.round() as u64).max(1)),
            speed: self.speed,
            mean_rate: self.rows as f64 * 1e6 / span,
            highest_rate: requests,
            busiest_second,
        })
    }

    /// Returns the slot of each row.
    pub fn slot_of_each(
        self,
        rows: &SpooledTrace,
    ) -> impl Iterator<Item = io::Result<Slot>> + use<> {
        let mut slots = self.slots(rows);
        let mut current: Option<Slot> = None;
        iter::from_fn(move || {
            let slot = match current.take() {
                Some(slot) if slot.rows > 1 => Slot { rows: slot.rows - 1, ..slot },
                _ => match slots.next()? {
                    Ok(slot) => slot,
                    error => return Some(error),
                },
            };
            Some(Ok(*current.insert(slot)))
        })
    }

    /// Returns the slots that have rows.
    fn slots(self, rows: &SpooledTrace) -> impl Iterator<Item = io::Result<Slot>> + use<> {
        let mut times = rows.heads().map(|head| Ok(head?.at)).peekable();
        iter::from_fn(move || {
            Some(times.next()?.map(|at| {
                let is_same = |next: &io::Result<u64>| next.as_ref().is_ok_and(|next| *next == at);
                let rows = 1 + iter::from_fn(|| times.next_if(is_same)).count() as u64;
                Slot { from_us: self.scaled(at), to_us: self.scaled(at + self.resolution), rows }
            }))
        })
    }

    /// Returns the first second of the run that has the most requests, and their number. Of a slot
    /// that `--rate` has put across seconds, each gets its expected part.
    fn busiest_second(self, rows: &SpooledTrace) -> io::Result<(u64, u64)> {
        let (mut current, mut busiest) = ((0, 0.0), (0, 0));
        for slot in self.slots(rows) {
            let Slot { from_us, to_us, rows } = slot?;
            for second in (from_us / 1e6) as u64..(to_us / 1e6).ceil() as u64 {
                let start = second as f64 * 1e6;
                let part = (to_us.min(start + 1e6) - from_us.max(start)) / (to_us - from_us);
                let before = if current.0 == second { current.1 } else { 0.0 };
                current = (second, before + part * rows as f64);
                let requests = (current.1.round() as u64).max(1);
                if requests > busiest.1 {
                    busiest = (second, requests);
                }
            }
        }
        Ok(busiest)
    }

    fn scaled(self, micros: u64) -> f64 {
        micros as f64 / self.speed.unwrap_or(1.0)
    }
}
