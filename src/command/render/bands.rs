//! Arranges the faults of a run as the bands of a plot. Each band takes a row, so faults share one
//! where they must, and none is left out.

use kvsim_core::types::Duration;
use kvsim_sim::api::FaultSpan;

use super::group_by_key;
use crate::command::findings::Band;
use crate::command::numbers::grouped;

/// Returns the bands of a run that lasted until `end`. Their spans are in seconds.
pub(super) fn of_faults(faults: &[FaultSpan], end: Duration) -> Vec<Band> {
    // The faults of one command begin at one instant. They look alike if they also end together.
    let mut together: Vec<Vec<&FaultSpan>> = Vec::new();
    for fault in faults {
        let is_alike = |group: &&mut Vec<&FaultSpan>| {
            let FaultSpan { from, to, .. } = *group[0];
            let gap = to.max(fault.to) - to.min(fault.to);
            from == fault.from && gap * 200 <= end && kind(group[0]) == kind(fault)
        };
        match together.iter_mut().find(is_alike) {
            Some(group) => group.push(fault),
            None => together.push(vec![fault]),
        }
    }

    if together.len() <= MAX_ROWS {
        let band =
            |group: &Vec<_>| Band { spans: vec![span(group)], label: label(group, MAX_NAMES) };
        return together.iter().map(band).collect();
    }
    let by_kind = group_by_key(together.iter().map(|group| (kind(group[0]), group)));
    by_kind.into_iter().map(|(_, groups)| shared_band(&groups)).collect()
}

/// Returns one band for all faults of a kind.
fn shared_band(groups: &[&Vec<&FaultSpan>]) -> Band {
    let label = match groups {
        [first, .., last] => {
            let count = grouped(groups.len() as u64);
            format!("{count} times: first {}, last {}", label(first, 1), label(last, 1))
        }
        _ => label(groups[0], MAX_NAMES),
    };
    Band { spans: groups.iter().map(|group| span(group)).collect(), label }
}

/// Returns `down`, or the first word of a fault, such as `slow`.
fn kind(FaultSpan { fault, .. }: &FaultSpan) -> &str {
    if fault.ends_with(DOWN) { DOWN } else { fault.split(' ').next().unwrap_or_default() }
}

fn label(group: &[&FaultSpan], max_names: usize) -> String {
    let faults: Vec<&str> = group.iter().map(|span| span.fault.as_str()).collect();
    let down: Option<Vec<&str>> = faults.iter().map(|fault| fault.strip_suffix(DOWN)).collect();
    let count = grouped(group.len() as u64);
    match down {
        Some(nodes) if nodes.len() <= max_names => nodes.join(", ") + DOWN,
        Some(_) => format!("{count} nodes{DOWN}"),
        None if faults.len() <= max_names => faults.join(", "),
        None => format!("{}, {count} such faults", faults[0]),
    }
}

fn span(group: &[&FaultSpan]) -> (f64, f64) {
    let to = group.iter().map(|span| span.to).max().unwrap_or_default();
    (seconds(group[0].from), seconds(to))
}

pub(super) fn seconds(time: Duration) -> f64 {
    time.as_micros() as f64 / Duration::SECOND.as_micros() as f64
}

const DOWN: &str = " down";
/// With more rows than this, the faults of each kind share one.
const MAX_ROWS: usize = 8;
const MAX_NAMES: usize = 4;
