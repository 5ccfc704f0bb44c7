//! `plan --bandwidth`: estimates how much data a ring change moves, and how long it takes.
//!
//! The byte count comes from diffing two real rings. Token placement varies by chance, so vnode counts are compared by
//! averaging over random rings. The time is a lower bound: it assumes that all transfers run in parallel, limited only
//! by the busiest node's bandwidth.

use std::collections::BTreeMap;

use kvsim_core::ring::{Member, Ring};
use kvsim_core::types::{MAX_COPIES, MAX_VNODES, NodeId, Token, TokenRange, check_label, check_new_label};
use kvsim_sim::api::Error;
use kvsim_sim::api::movement::transfers;
use kvsim_sim::cluster::Cluster;

use super::balance::random_rings::{INTERVAL, quantile, sorted};
use super::layout::{MAX_INTERVAL_TOKENS, NodeLayout, default_copies, featured};
use super::{QueryContext, bar_plot, table};
use crate::command::findings::{Figure, Findings};
use crate::command::numbers::{bytes, counted, grouped, significant};
use crate::command::{CommandError, Query, UsageError, escape, grammar, units};

pub fn answer(context: &QueryContext<'_>, cluster: &Cluster) -> Result<Findings, CommandError> {
    let change = PlannedChange::read(context, cluster)?;
    let bandwidth = read_bandwidth(context.query)?;
    let data = DataVolume::read(context, &change.down)?;
    let vnodes = change.layout.vnodes(context, &[8, 32, 128])?;

    let mut samples = Vec::new();
    for &vnodes in &vnodes {
        let rings = change.layout.rings_for_interval(vnodes);
        let count = rings.unwrap_or(change.layout.rings_for_mean(vnodes));
        let costs = change.random_costs(context, vnodes, count, &data, bandwidth)?;
        samples.push(CostSample { vnodes, costs, has_interval: rings.is_some() });
    }
    let main = &samples[featured(context, &vnodes)];
    let exact = change.cost(change.layout.members(main.vnodes), &data, bandwidth);

    let labels: Vec<&str> = change.changed.iter().map(|node| change.label(*node)).collect();
    let total = data.within(TokenRange::ALL) as u64;
    // The layout includes a joining node, which is not there before the change.
    let nodes = change.layout.len() as u64 - u64::from(change.joins);
    let subject = format!("{} {}", if change.joins { "Adding" } else { "Removing" }, labels.join(" "));
    let bar = |sample: &CostSample| {
        let mean = sample.mean(|cost| cost.pair_bytes);
        (counted(sample.vnodes, "vnode"), mean, size(mean))
    };

    let copies = counted(change.copies.min(nodes), "copy");
    let mut remarks = vec![
        format!("Before the change: {} with {copies} of {}.", counted(nodes, "node"), bytes(total)),
        format!("A node sends or receives at most {}/s. The busiest node determines the time.", bytes(bandwidth)),
        "Tokens are derived from node names. The random rings use random names.".to_owned(),
    ];
    if samples.iter().any(|sample| !sample.has_interval) {
        remarks.push(format!("Intervals are omitted for rings of over {} tokens.", grouped(MAX_INTERVAL_TOKENS)));
    }
    if !change.down.is_empty() {
        remarks.push(format!("Nodes that are down send nothing: {}.", change.down.join(" ")));
    }
    if change.down.len() as u64 >= default_copies(context).min(nodes) {
        remarks.push("No figure counts the keys whose replicas are all down.".to_owned());
    }

    Ok(Findings {
        headline: headline(&subject, main.vnodes, &exact, bandwidth),
        fields: vec![
            ("change", if change.joins { "addnode" } else { "removenode" }.into()),
            ("ids", labels.into()),
            ("nodes", nodes.into()),
            ("replicas", change.copies.into()),
            ("data_bytes", total.into()),
            ("bytes_per_second", bandwidth.into()),
        ],
        tables: vec![
            table("rows", "means of random rings", 1, samples.iter().map(CostSample::row).collect()),
            table("exact", "the ring with these node names", 1, vec![change.row(main.vnodes, &exact)]),
        ],
        plots: vec![bar_plot("mean bytes of the busiest pair", samples.iter().map(bar).collect(), None)],
        remarks,
        ..Findings::default()
    })
}

/// Gives the cost on the ring with the real node names.
fn headline(subject: &str, vnodes: u64, cost: &ChangeCost, bandwidth: u64) -> String {
    let ring = counted(vnodes, "virtual node");
    let time = duration(cost.seconds);
    let mut headline = match cost.moved {
        0.0 => format!("{subject} moves nothing with {ring}."),
        moved => {
            format!("{subject} moves {} and takes at least {time} at {}/s, with {ring}.", size(moved), bytes(bandwidth))
        }
    };
    if cost.stranded > 0.0 {
        headline += &format!(" {} has no live copy and cannot move.", size(cost.stranded));
    }
    headline
}

/// A node that joins, or nodes that leave.
struct PlannedChange {
    /// All nodes, including joining or leaving ones.
    layout: NodeLayout,
    changed: Vec<NodeId>,
    joins: bool,
    copies: u64,
    down: Vec<String>,
}

/// The traffic of a change on one ring, in bytes.
struct ChangeCost {
    moved: f64,
    /// Bytes that should move, but whose replicas are all down.
    stranded: f64,
    seconds: f64,
    pairs: usize,
    busiest_pair: Option<(NodeId, NodeId)>,
    pair_bytes: f64,
}

/// The traffic of a change on random rings with one number of virtual nodes.
struct CostSample {
    vnodes: u64,
    costs: Vec<ChangeCost>,
    has_interval: bool,
}

impl CostSample {
    fn mean(&self, of: fn(&ChangeCost) -> f64) -> f64 {
        self.costs.iter().map(of).sum::<f64>() / self.costs.len() as f64
    }

    fn interval(&self, of: fn(&ChangeCost) -> f64) -> Option<[f64; 2]> {
        let figures = sorted(self.costs.iter().map(of));
        self.has_interval.then(|| INTERVAL.map(|share| quantile(&figures, share)))
    }

    fn row(&self) -> Vec<Figure> {
        let seconds = self.mean(|cost| cost.seconds);
        let ends = self.interval(|cost| cost.moved);
        let interval = ends.map_or("-".to_owned(), |[low, high]| format!("{} to {}", size(low), size(high)));
        vec![
            Figure::count("vnodes", "vnodes", self.vnodes),
            Figure::count("rings", "rings", self.costs.len() as u64),
            size_cell("moved_bytes", "moved", self.mean(|cost| cost.moved)),
            Figure::new("moved_99", "99 % interval", ends.map(Vec::from), interval),
            Figure::new("hours", "time", seconds / 3_600.0, duration(seconds)),
            size_cell("stranded_bytes", "", self.mean(|cost| cost.stranded)),
            Figure::number("pairs", "pairs", self.mean(|cost| cost.pairs as f64)),
            size_cell("busiest_bytes", "busiest pair", self.mean(|cost| cost.pair_bytes)),
        ]
    }
}

impl PlannedChange {
    fn read(context: &QueryContext<'_>, cluster: &Cluster) -> Result<PlannedChange, CommandError> {
        let query = context.query;

        let joins = match query.arguments.first().and_then(|word| grammar::find(word)).map(|spec| spec.name) {
            Some("addnode") => true,
            Some("removenode") => false,
            _ => return context.refuse("the change must be addnode or removenode", query.usual_hint()),
        };
        let ids = &query.arguments[1..];
        let mut layout = NodeLayout::of(cluster);
        if layout.labels.is_empty() {
            return context.refuse("the cluster has no nodes", "add one: addnode node1");
        }
        let is_weight = |weight: &f64| *weight > 0.0 && *weight <= MAX_VNODES.into();
        let weight =
            query.value("--weight", grammar::ArgKind::Weight.name(), |text| text.parse().ok().filter(is_weight))?;

        let check_name = if joins { check_new_label } else { check_label };
        for id in ids {
            check_name(&escape::abbreviated(id.as_bytes())).map_err(Error::from)?;
            if joins && layout.has(id) {
                return context.refuse(format!("node '{id}' already exists"), "choose another name");
            } else if !joins && !layout.labels.contains(&id.as_str().into()) {
                let hint = format!("name one, such as {}", layout.labels[0]);
                return context.refuse(format!("node '{id}' does not exist"), hint);
            }
        }
        if joins {
            if ids.len() > 1 {
                return context.refuse("only one node can join at a time", query.usual_hint());
            }
            layout = layout.with(ids.first().cloned(), weight.unwrap_or(1.0));
        } else if weight.is_some() {
            return context.refuse("--weight applies only to addnode", query.usual_hint());
        }

        // Without a name, the last node changes. For a join, that is the node which was just added.
        let is_changed = |node: &usize| match ids {
            [] => node + 1 == layout.len(),
            _ => ids.iter().any(|id| **id == *layout.labels[*node]),
        };
        let changed: Vec<_> = (0..layout.len()).filter(is_changed).map(|node| NodeId(node as u32)).collect();
        if changed.len() == layout.len() {
            return context.refuse("no node would be left", "keep at least one");
        }

        let copies = query.count("--replicas", 1..=MAX_COPIES as u64)?.unwrap_or(default_copies(context));
        Ok(PlannedChange { layout, changed, joins, copies, down: cluster.world_view().down_nodes() })
    }

    fn random_costs(
        &self,
        context: &QueryContext<'_>,
        vnodes: u64,
        rings: usize,
        data: &DataVolume,
        bandwidth: u64,
    ) -> Result<Vec<ChangeCost>, CommandError> {
        let QueryContext { seed, pool, .. } = context;
        let cost = |nth| self.cost(self.layout.random_members(vnodes, *seed, nth), data, bandwidth);
        pool.map("random rings", rings, cost)
    }

    fn cost(&self, mut members: Vec<Member>, data: &DataVolume, bandwidth: u64) -> ChangeCost {
        let with = Ring::of_members(&members, self.copies as u8);
        members.retain(|member| !self.changed.contains(&member.id));
        let without = Ring::of_members(&members, self.copies as u8);
        let moves = if self.joins { without.diff(&with) } else { with.diff(&without) };

        let is_up = |node| !self.down.iter().any(|label| label == self.label(node));
        let mut pairs = BTreeMap::<_, f64>::new();
        let mut stranded = 0.0;
        let mut sent_and_received = vec![[0.0; 2]; self.layout.len()];
        for moved in moves {
            let size = data.within(moved.range);
            if !moved.old.as_slice().iter().any(|node| is_up(*node)) {
                stranded += size;
            }
            for (donor, receiver) in transfers(&moved.old, &moved.new, &is_up) {
                *pairs.entry((donor, receiver)).or_default() += size;
                sent_and_received[donor.0 as usize][0] += size;
                sent_and_received[receiver.0 as usize][1] += size;
            }
        }

        // A range without keys moves nothing, and its two nodes must not count as a pair.
        pairs.retain(|_, size| *size > 0.0);
        let busiest = pairs.iter().max_by(|one, other| one.1.total_cmp(other.1));
        ChangeCost {
            moved: pairs.values().sum(),
            // A node sends and receives at the same time, each at the full bandwidth.
            seconds: sent_and_received.into_iter().flatten().fold(0.0, f64::max) / bandwidth as f64,
            stranded,
            pairs: pairs.len(),
            busiest_pair: busiest.map(|(pair, _)| *pair),
            pair_bytes: busiest.map_or(0.0, |(_, size)| *size),
        }
    }

    fn row(&self, vnodes: u64, cost: &ChangeCost) -> Vec<Figure> {
        let pair = cost.busiest_pair.map(|(from, to)| (self.label(from), self.label(to)));
        vec![
            Figure::count("vnodes", "vnodes", vnodes),
            size_cell("moved_bytes", "moved", cost.moved),
            Figure::new("hours", "time", cost.seconds / 3_600.0, duration(cost.seconds)),
            size_cell("stranded_bytes", "", cost.stranded),
            Figure::count("pairs", "pairs", cost.pairs as u64),
            Figure::words("", "busiest pair", &pair.map_or("-".to_owned(), |(from, to)| format!("{from} -> {to}"))),
            Figure::new("busiest_from", "", pair.map(|(from, _)| from), ""),
            Figure::new("busiest_to", "", pair.map(|(_, to)| to), ""),
            size_cell("busiest_bytes", "pair bytes", cost.pair_bytes),
        ]
    }

    fn label(&self, node: NodeId) -> &str {
        &self.layout.labels[node.0 as usize]
    }
}

/// One copy of the session's data.
struct DataVolume {
    /// The token and the size of each key, sorted by token.
    keys: Vec<(Token, u64)>,
}

impl DataVolume {
    fn read(context: &QueryContext<'_>, down: &[String]) -> Result<DataVolume, CommandError> {
        let keys = context.key_sizes()?;
        if keys.is_empty() {
            return match down.first() {
                Some(node) => context.refuse("no node that is up holds a key", format!("restart {node}")),
                None => context.refuse("the cluster holds no keys", "write some: fill 1000"),
            };
        }
        Ok(DataVolume { keys })
    }

    /// Returns the bytes in a range.
    fn within(&self, range: TokenRange) -> f64 {
        let rest = &self.keys[self.keys.partition_point(|(token, _)| *token < range.first)..];
        rest.iter().take_while(|(token, _)| *token <= range.last).map(|(_, size)| size).sum::<u64>() as f64
    }
}

/// Returns bytes per second.
fn read_bandwidth(query: &Query) -> Result<u64, UsageError> {
    let rate = |text: &str| units::bandwidth(text).filter(|rate| *rate > 0);
    let given = query.value("--bandwidth", "a rate above 0 (100MB/s, 1Gbit/s)", rate)?;
    Ok(given.unwrap_or(100_000_000))
}

fn size(amount: f64) -> String {
    bytes(amount.round() as u64)
}

fn size_cell(field: &'static str, heading: &'static str, amount: f64) -> Figure {
    Figure::new(field, heading, amount.round() as u64, size(amount))
}

fn duration(seconds: f64) -> String {
    match seconds {
        ..1.0 => format!("{} ms", significant(seconds * 1_000.0)),
        1.0..60.0 => format!("{} s", significant(seconds)),
        60.0..3_600.0 => format!("{} min", significant(seconds / 60.0)),
        _ => format!("{} h", significant(seconds / 3_600.0)),
    }
}

#[cfg(test)]
mod tests;
