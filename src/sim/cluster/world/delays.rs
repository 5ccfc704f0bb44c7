//! The four delays of a write and a read, as in Bailis et al., "Probabilistically Bounded Staleness for Practical Partial
//! Quorums" (VLDB 2012).

use kvsim_core::types::Duration;

use crate::api::latency::Latency;

/// One-way delays between a coordinator and a replica. They include the replica's work and its disk.
#[derive(Clone, PartialEq, Debug)]
pub struct Delays {
    /// w: a write on its way to a replica.
    pub write: Latency,
    /// a: the acknowledgement on its way back.
    pub ack: Latency,
    /// r: a read on its way to a replica.
    pub read: Latency,
    /// s: the response on its way back.
    pub response: Latency,
    /// The additional delay of a message between two data centres. Each replica has a data centre of its own.
    pub remote: Duration,
}

impl Delays {
    /// The names of the paper's fits to production systems: LinkedIn on SSDs and on disks, Yammer, and LinkedIn's disks in
    /// several data centres.
    pub const PRESETS: [&str; 4] = ["lnkd-ssd", "lnkd-disk", "ymmr", "wan"];

    /// Returns four delays of the same distribution, in one data centre.
    pub fn equal(latency: &Latency) -> Delays {
        let [write, ack, read, response] = [latency; 4].map(Latency::clone);
        Delays { write, ack, read, response, remote: Duration::ZERO }
    }

    /// Returns one of [`Delays::PRESETS`].
    pub fn preset(name: &str) -> Option<Delays> {
        let fit = |percent, least, alpha, rate| {
            Latency::Mix(vec![
                (percent, Latency::Pareto { least, alpha }),
                (100.0 - percent, Latency::Exponential { rate }),
            ])
        };
        Some(match name {
            "lnkd-ssd" => Delays::equal(&fit(91.22, 0.235, 10.0, 1.66)),
            "lnkd-disk" => Delays { write: fit(38.0, 1.05, 1.51, 0.183), ..Delays::preset("lnkd-ssd")? },
            "ymmr" => Delays { write: fit(93.9, 3.0, 3.35, 0.0028), ..Delays::equal(&fit(98.2, 1.5, 3.8, 0.0217)) },
            "wan" => Delays { remote: Duration::from_millis(75), ..Delays::preset("lnkd-disk")? },
            _ => return None,
        })
    }
}
