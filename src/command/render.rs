//! Renders responses as text or JSON. Nothing here writes to a stream.

mod activity;
mod axis;
mod balance;
mod bands;
mod clients;
mod each_node;
mod explain;
mod faults;
mod findings;
mod grades;
mod in_flight;
pub mod json;
mod membership;
mod metrics;
mod nodes;
mod plot;
mod ring;
mod ring_change;
mod settings;
mod show;
mod status;
mod storage;
mod store;
pub(crate) mod sweep;
pub mod text;
mod tips;
mod trace;
mod transaction;
mod verdict;
pub(crate) mod watch;
mod writer;

pub(crate) use axis::PlotLayout;
pub(crate) use clients::{clients_picture, clients_sample, clients_with_plots, frequent_error};
pub use explain::diagram;
pub(crate) use explain::{is_same_loss, participants};
pub(crate) use findings::Column;
pub(crate) use grades::Gradebook;
pub(crate) use tips::{quick_advance, tip};
pub(crate) use verdict::{ProofDiagram, operation_label};
pub(crate) use writer::headline;
pub use writer::{TextStyle, TextWriter};

/// The clock that measured the durations in a response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TimeBase {
    /// The simulation's clock.
    Virtual,
    /// This machine's clock, for nodes that run in real time.
    Wall,
}

impl TimeBase {
    /// Returns the name of a duration in JSON.
    fn field(self) -> &'static str {
        match self {
            TimeBase::Virtual => "virtual_us",
            TimeBase::Wall => "took_us",
        }
    }
}

/// Collects the values that have equal keys. The groups keep the order in which their keys first
/// appear.
fn group_by_key<K: PartialEq, V>(pairs: impl IntoIterator<Item = (K, V)>) -> Vec<(K, Vec<V>)> {
    let mut groups: Vec<(K, Vec<V>)> = Vec::new();
    for (key, value) in pairs {
        match groups.iter_mut().find(|(known, _)| *known == key) {
            Some((_, values)) => values.push(value),
            None => groups.push((key, vec![value])),
        }
    }
    groups
}

/// Returns the value of a measure in JSON. A whole number has no fraction.
fn measured(value: Option<f64>) -> serde_json::Value {
    match value {
        Some(value) if value == (value as i64) as f64 => (value as i64).into(),
        value => value.into(),
    }
}
