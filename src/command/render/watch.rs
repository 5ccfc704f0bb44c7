//! One screen of `watch`.
//!
//! ```text
//! node            state  seen as  copies  requests/s
//! node1           down   dead          ?           -
//! node2 (leader)  up     up        1,000         104
//! node3           up     up        1,000         101
//!
//! goodput      98/s  ▇█▇▇▅▆▇▇█▇
//! errors        0/s  ▁▁▁▁█▃▁▁▁▁
//! p99        2.1 ms  ▂▂▂▂█▅▂▂▂▂
//!
//!   0.518 s  node2 was elected leader
//!   3.614 s  node2 and node3 marked node1 as dead
//!
//! 5.006 s. Ctrl-C stops.
//! ```

use std::collections::VecDeque;

use kvsim_core::types::{Duration, Time};
use kvsim_sim::api::{Activity, ClientsSample};

use super::{TextStyle, TextWriter, TimeBase, activity, status, text};
use crate::command::numbers::{clock, grouped, percent, plural, timespan};
use crate::command::{CommandResult, Response};

/// What `watch` shows around the result of its command.
#[derive(Default)]
pub struct Frame {
    /// The virtual time, in a simulation.
    pub now: Option<Time>,
    /// The virtual seconds per real second, while a simulation cannot keep up.
    pub speed: Option<f64>,
    /// What the nodes have done on their own since `watch` began.
    pub activity: Vec<Activity>,
    /// A real cluster's notes on the result.
    pub notes: Vec<String>,
    /// What the clients saw between the frames, oldest first. `None` once they have ended.
    samples: VecDeque<Option<ClientsSample>>,
}

impl Frame {
    /// Adds what the clients have seen since the previous frame, or `None` if none ran.
    pub fn add_sample(&mut self, sample: Option<ClientsSample>) {
        if self.samples.len() == MAX_SAMPLES {
            self.samples.pop_front();
        }
        self.samples.push_back(sample);
    }

    /// Returns at most `height` lines, of which the last is the status line. Rows of a table may be
    /// wider than `style` allows.
    pub fn lines(
        &self,
        result: &CommandResult,
        style: TextStyle,
        base: TimeBase,
        height: usize,
    ) -> Vec<String> {
        // The result gets at least half of the screen, and what the other parts leave.
        let mut below = Vec::new();
        let clients = written(style, |out| self.clients(out));
        let events = self.latest_events(style, height / 4);
        for part in [written(style, |out| out.notes(&self.notes)), clients, events] {
            if !part.is_empty() && below.len() + 1 + part.len() <= height / 2 {
                below.push(String::new());
                below.extend(part);
            }
        }
        below.push(String::new());
        below.extend(written(TextStyle { terminal: false, ..style }, |out| self.status_line(out)));

        let mut lines = fitted(result, style, base, height.saturating_sub(below.len()));
        lines.extend(below);
        lines.split_off(lines.len().saturating_sub(height))
    }

    /// Writes the clients' latest numbers, each with a sparkline of the earlier ones.
    fn clients(&self, out: &mut TextWriter) {
        let room = out.style.width.saturating_sub(LABEL_WIDTH + NUMBER_WIDTH + 2);
        let recent = self.samples.range(self.samples.len().saturating_sub(room)..);
        if recent.clone().all(Option::is_none) {
            return;
        }

        for Series { label, value, format } in SERIES {
            let values: Vec<Option<f64>> =
                recent.clone().map(|sample| value(sample.as_ref()?)).collect();
            let latest = values.last().copied().flatten().map_or("-".to_owned(), format);
            let row =
                format!("{label:LABEL_WIDTH$}{latest:>NUMBER_WIDTH$}  {}", sparkline(&values));
            out.row(row.trim_end());
        }
    }

    /// Returns as many of the latest events as fit into `max_lines`.
    fn latest_events(&self, style: TextStyle, max_lines: usize) -> Vec<String> {
        let mut choices = (0..self.activity.len())
            .map(|first| written(style, |out| activity::list(out, &self.activity[first..])));
        choices.find(|lines| lines.len() <= max_lines).unwrap_or_default()
    }

    fn status_line(&self, out: &mut TextWriter) {
        let time = match (self.now, self.speed) {
            (Some(now), Some(speed)) => {
                format!("{} at {} speed. ", clock(now), percent(speed))
            }
            (Some(now), None) => format!("{}. ", clock(now)),
            (None, _) => String::new(),
        };
        out.dim(&format!("{time}Ctrl-C stops."));
    }
}

/// Returns the text of a result in at most `room` lines.
fn fitted(result: &CommandResult, style: TextStyle, base: TimeBase, room: usize) -> Vec<String> {
    let mut lines = split(&match result {
        Ok(response) => text::render_with(response, style, base),
        Err(error) => text::error(error, None, style),
    });

    // `nodes` drops its healthy rows first, and keeps the lines below its table. Either way, one
    // line says what is missing.
    if lines.len() > room
        && let Ok(Response::Nodes { nodes, network_faults, change }) = result
        && let Some(rows) = (nodes.len() + room).checked_sub(lines.len() + 1)
    {
        lines =
            written(style, |out| status::text(out, nodes, network_faults, change.as_ref(), rows));
    }
    if lines.len() > room {
        let hidden = lines.split_off(room.saturating_sub(1)).len();
        lines
            .extend(written(style, |out| out.dim(&format!("and {}", plural(hidden, "more line")))));
        lines.truncate(room);
    }
    lines
}

/// Returns a bar for each value, or a gap. The scale runs from zero to the highest value, and only
/// zero gets the lowest bar.
fn sparkline(values: &[Option<f64>]) -> String {
    let highest = values.iter().flatten().copied().fold(f64::MIN_POSITIVE, f64::max);
    let top = (BARS.len() - 1) as f64;
    let bar = |value: f64| BARS[(value / highest * top).ceil() as usize];
    values.iter().map(|value| value.map_or(' ', bar)).collect()
}

fn written(style: TextStyle, write: impl FnOnce(&mut TextWriter)) -> Vec<String> {
    let mut out = TextWriter::new(style);
    write(&mut out);
    split(&out.into_bytes())
}

fn split(text: &[u8]) -> Vec<String> {
    String::from_utf8_lossy(text).lines().map(str::to_owned).collect()
}

/// One number that the clients saw.
struct Series {
    label: &'static str,
    value: fn(&ClientsSample) -> Option<f64>,
    format: fn(f64) -> String,
}

const SERIES: [Series; 3] = [
    Series { label: "goodput", value: |sample| Some(sample.goodput()), format: rate },
    Series {
        label: "errors",
        value: |sample| Some(sample.failures as f64 * 1e6 / sample.ran.as_micros() as f64),
        format: rate,
    },
    Series {
        label: "p99",
        value: |sample| Some(sample.latencies.p99?.as_micros() as f64),
        format: |us| timespan(Duration::from_micros(us as u64)),
    },
];

fn rate(per_second: f64) -> String {
    format!("{}/s", grouped(per_second.round() as u64))
}

const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
const LABEL_WIDTH: usize = 7;
const NUMBER_WIDTH: usize = 10;
/// The longest sparkline: a minute of frames.
const MAX_SAMPLES: usize = 120;

#[cfg(test)]
mod tests;
