//! Bytes of data: text for people, JSON for programs. Neither knows where the bytes go.

mod axis;
mod beliefs;
mod faults;
mod figures;
mod findings;
pub mod json;
mod metrics;
mod ownership;
mod page;
mod plot;
mod ring;
mod story;
mod tables;
pub mod text;

pub use axis::{PlotLayout, bar_scale};
pub use figures::{bytes, chance, clock, counted, grouped, percent, significant, timespan};
pub use findings::Column;
pub use page::{TextWriter, flow, fold, split_hint};
pub use plot::{clipped, widest};
pub use story::{diagram, participants};
pub use text::{TextStyle, duration_literal};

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
