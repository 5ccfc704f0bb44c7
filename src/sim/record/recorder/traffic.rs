//! The goodput, errors and latency of simulated clients in each of the last seconds.

use std::collections::VecDeque;

use kvsim_core::types::{Duration, Time};

use crate::api::recording::TrafficSecond;
use crate::api::stats::{OpStats, OpStatus};
use crate::api::{Error, OperationKind};
use crate::bounded::push_bounded;

#[derive(Debug, Default)]
pub(crate) struct Traffic {
    /// The earlier seconds in which requests ended, each with its number since the start.
    closed: VecDeque<(u64, TrafficSecond)>,
    /// The requests of the latest such second, whose number is `open_number`.
    open: OpStats,
    open_number: u64,
    /// The error of the last request that failed.
    pub last_error: Option<Error>,
}

impl Traffic {
    /// Counts a request that has ended.
    pub fn add(&mut self, now: Time, status: OpStatus, took: Duration) {
        if second_of(now) != self.open_number {
            let ended = (self.open_number, summary(&std::mem::take(&mut self.open)));
            push_bounded(&mut self.closed, ended, SECONDS as usize);
            self.open_number = second_of(now);
        }
        self.open.ended(status, if status == OpStatus::Ok { Some(took) } else { None });
    }

    /// Returns the last whole seconds before `now`, the oldest first.
    pub fn last_seconds(&self, now: Time) -> Vec<TrafficSecond> {
        let second = |number| {
            if number == self.open_number {
                return summary(&self.open);
            }
            let found = self.closed.iter().find(|(other, _)| *other == number);
            found.map_or_else(TrafficSecond::default, |(_, second)| *second)
        };
        let end = second_of(now);
        (end.saturating_sub(SECONDS)..end).map(second).collect()
    }
}

fn second_of(time: Time) -> u64 {
    time.0 / Duration::SECOND.as_micros()
}

fn summary(requests: &OpStats) -> TrafficSecond {
    let metrics = requests.report(OperationKind::Any);
    TrafficSecond {
        ok: metrics.ok,
        errors: metrics.failed + metrics.indeterminate,
        p99_us: if metrics.ok > 0 { Some(metrics.p99) } else { None },
    }
}

/// The page's `panels/Traffic.tsx` has room for as many.
const SECONDS: u64 = 30;
