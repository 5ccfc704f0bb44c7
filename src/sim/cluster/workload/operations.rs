//! Tells which operations belong to the clients, also after their answer, when the slower replicas
//! still reply.

use std::ops::Range;

use kvsim_core::protocol::envelope::OperationId;

/// The operations of a run's attempts, each with whether the report includes its request.
#[derive(Debug, Default)]
pub(super) struct OwnOperations {
    /// Ids are consecutive, unless the user's own requests come between them. So few ranges do.
    ranges: Vec<(Range<u64>, bool)>,
    /// The attempt that is being started. It sends its first messages before it has an id.
    starting: Option<bool>,
}

impl OwnOperations {
    pub fn begin(&mut self, is_measured: bool) {
        self.starting = Some(is_measured);
    }

    /// Takes the id of the attempt that has begun, unless it was refused.
    pub fn on_started(&mut self, id: Option<OperationId>) {
        let (Some(is_measured), Some(OperationId(id))) = (self.starting.take(), id) else { return };
        match self.ranges.last_mut() {
            Some((last, was_measured)) if last.end == id && *was_measured == is_measured => {
                last.end += 1;
            }
            _ => self.ranges.push((id..id + 1, is_measured)),
        }
    }

    /// Returns whether the report includes an operation, or `None` if it is not the clients'.
    pub fn is_measured(&self, OperationId(id): OperationId) -> Option<bool> {
        let index = self.ranges.partition_point(|(range, _)| range.end <= id);
        match self.ranges.get(index) {
            Some((range, is_measured)) if range.contains(&id) => Some(*is_measured),
            _ => self.starting,
        }
    }
}
