//! Bytes of data: text for people, JSON for programs. Neither knows where the bytes go.

mod axis;
mod explain;
mod faults;
mod findings;
pub mod json;
mod membership;
mod metrics;
mod numbers;
mod ownership;
mod plot;
mod ring;
mod tables;
pub mod text;
mod writer;

pub use axis::{PlotLayout, bar_scale};
pub use explain::{diagram, participants};
pub use findings::Column;
pub use numbers::{bytes, chance, clock, counted, grouped, percent, significant, timespan};
pub use plot::{clipped, widest};
pub use text::{TextStyle, duration_literal};
pub use writer::{TextWriter, flow, fold, split_hint};

use crate::types::Time;

/// The clock that times are of.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TimeBase {
    /// Of a simulation.
    Virtual,
    /// Of this machine, where the nodes are processes of their own.
    Wall,
}

impl TimeBase {
    /// A duration, for people.
    fn timespan(self, time: Time) -> String {
        match self {
            TimeBase::Virtual => format!("{} virtual", timespan(time)),
            TimeBase::Wall => timespan(time),
        }
    }

    /// What JSON calls a duration.
    fn field(self) -> &'static str {
        match self {
            TimeBase::Virtual => "virtual_us",
            TimeBase::Wall => "took_us",
        }
    }
}
