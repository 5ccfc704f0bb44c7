//! Applies a model's delays to read and write messages, for tests that compare the cluster with that model.

use std::collections::BTreeMap;

use kvsim_core::protocol::envelope::{Body, Envelope};
use kvsim_core::protocol::message::{Reply, Request};
use kvsim_core::types::rng::Rng;
use kvsim_core::types::{Duration, NodeId};

use super::World;
use super::delays::Delays;
use crate::api::Error;

/// The delays that [`World::set_delays`] has set.
#[derive(Debug)]
pub(super) struct RequestDelays {
    delays: Delays,
    data_centres: BTreeMap<NodeId, usize>,
    rng: Rng,
}

impl RequestDelays {
    /// Draws the delay of a message, if it is part of a read or a write.
    pub(super) fn of(&mut self, envelope: &Envelope) -> Option<Duration> {
        let latency = match &envelope.body {
            Body::Request(Request::Put { .. }) => &self.delays.write,
            Body::Answer(Ok(Reply::Stored { .. })) => &self.delays.ack,
            Body::Request(Request::Get { .. } | Request::Version { .. }) => &self.delays.read,
            Body::Answer(Ok(Reply::Value { .. } | Reply::Version { .. })) => &self.delays.response,
            _ => return None,
        };

        let is_remote = self.data_centres.get(&envelope.from) != self.data_centres.get(&envelope.to);
        let extra = if is_remote { self.delays.remote } else { Duration::ZERO };
        Some(latency.sample(&mut self.rng).plus(extra))
    }
}

impl World {
    /// Implements [`Rig::set_delays`](crate::cluster::Rig::set_delays).
    pub(crate) fn set_delays(&mut self, delays: Delays, data_centres: &[(&str, usize)]) -> Result<(), Error> {
        let nodes = data_centres.iter().map(|(label, number)| Ok((self.find(label)?, *number)));
        let data_centres = nodes.collect::<Result<_, Error>>()?;
        self.delays = Some(RequestDelays { delays, data_centres, rng: self.streams.stream("delays") });
        Ok(())
    }
}
