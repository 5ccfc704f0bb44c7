//! Finds the stale reads and the lost increments of a counter, in O(n log n).
//!
//! A *counter* is a key whose increments all add at least 1, and begin after its other writes have
//! ended. An increment from 3 to 5 *covers* the numbers 4 and 5. Two rules then hold, even with
//! indeterminate increments, so two operations are enough to prove an anomaly:
//!
//! - The value never *falls*. If one operation has left 5, an operation that begins after its end
//!   cannot find 4.
//! - No number is *repeated*. If two increments both cover 5, one of them is lost.

use super::{Evidence, KeyFindings};
use crate::history::register::{Access, running_max};

/// Returns the anomalies of a key, or `None` if it is not a counter. `last_read` is the key's final
/// read, if it has succeeded.
pub(super) fn findings(accesses: &[Access], last_read: Option<&Access>) -> Option<KeyFindings> {
    let increments = || accesses.iter().filter(|access| access.adds.is_some());
    let first_start = increments().map(|increment| increment.start).min()?;
    let other_writes =
        accesses.iter().filter(|access| access.adds.is_none() && access.writes.is_some());
    let last_write_end = other_writes.map(|write| write.end).max().unwrap_or(0);
    let only_grows = increments().all(|increment| increment.adds.is_some_and(|adds| adds >= 1));
    if last_write_end >= first_start || !only_grows {
        return None;
    }

    let later_accesses = accesses.iter().filter(|access| access.start > last_write_end);
    let mut steps: Vec<Step> = later_accesses.filter_map(Step::from_access).collect();
    let mut findings = KeyFindings::default();
    let fall = find_falls(&mut steps, &mut findings);
    let repetition = find_losses(&mut steps, last_read, &mut findings);
    findings.evidence = fall.or(repetition).map(Evidence::Counter);
    Some(findings)
}

/// A successful read or increment, with the counter's value before and after.
#[derive(Clone, Copy)]
struct Step {
    access: Access,
    from: i64,
    to: i64,
}

impl Step {
    fn from_access(access: &Access) -> Option<Step> {
        let from = access.reads?.number()?;
        let to = match access.writes {
            Some(sum) => sum.number()?,
            None => from,
        };
        Some(Step { access: *access, from, to })
    }
}

/// Records stale reads. Returns the first [earlier, later] pair between which the counter
/// decreased.
fn find_falls(steps: &mut [Step], findings: &mut KeyFindings) -> Option<[Access; 2]> {
    steps.sort_by_key(|step| step.access.end);

    // A read is stale if an increment had counted further before the read began.
    let increments: Vec<_> =
        steps.iter().copied().filter(|step| step.access.adds.is_some()).collect();
    let highest_sums = running_max(increments.iter().map(|step| step.to));
    for read in steps.iter().filter(|step| step.access.adds.is_none()) {
        if let Some([newer, _]) = find_fall_to(&increments, &highest_sums, read) {
            findings.stale.push((read.access.index, newer.index));
        }
    }

    // Any two steps can prove a decrease, including two reads.
    let highest = running_max(steps.iter().map(|step| step.to));
    steps.iter().find_map(|step| find_fall_to(steps, &highest, step))
}

/// Looks for a step that ended before `later` began, and left a higher value than `later` found.
/// Returns the accesses of the first such step and of `later`.
///
/// `steps` are sorted by end, and `highest[i]` is the highest `to` in `steps[..=i]`. So a binary
/// search finds the first step with a higher value. If that one ended too late, so did the rest.
fn find_fall_to(steps: &[Step], highest: &[i64], later: &Step) -> Option<[Access; 2]> {
    let earlier = steps.get(highest.partition_point(|number| *number <= later.from))?;
    if earlier.access.end >= later.access.start {
        return None;
    }
    Some([earlier.access, later.access])
}

/// Classifies increments as lost or kept. Returns two that cover the same number, if any.
fn find_losses(
    steps: &mut [Step],
    last_read: Option<&Access>,
    findings: &mut KeyFindings,
) -> Option<[Access; 2]> {
    let last_read = last_read.and_then(Step::from_access);
    // Go through the increments by their result, and keep each that does not overlap the previous
    // one. As in interval scheduling this keeps the most, so the loss count is a lower bound.
    steps.sort_by_key(|step| (step.to, std::cmp::Reverse(step.access.start)));

    let mut repetition = None;
    let mut previous: Option<&Step> = None;
    for step in steps.iter().filter(|step| step.access.adds.is_some()) {
        // Two increments cannot cover the same number, so one of them is lost.
        if let Some(other) = previous
            && other.to > step.from
        {
            repetition.get_or_insert([other.access, step.access]);
            findings.lost.push(step.access.index);
            continue;
        }
        previous = Some(step);

        // Only a read that began after the increment can tell whether it is kept.
        if let Some(read) = last_read
            && read.access.start > step.access.end
        {
            if read.from < step.to {
                findings.lost.push(step.access.index);
            } else {
                findings.kept.push(step.access.index);
            }
        }
    }
    repetition
}
