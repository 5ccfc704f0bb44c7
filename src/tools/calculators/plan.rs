//! `plan` for a described cluster: the bytes that a ring change moves, and for how long.
//!
//! The bytes come from the difference of two real rings. One ring's tokens are luck, so numbers of virtual nodes are
//! compared by their means over random rings. The time is a lower bound: all transfers run at once, and only the bandwidth
//! of the busiest node limits them.

use std::collections::BTreeMap;

use super::balance::random_rings::{INTERVAL, quantile, sorted};
use super::layout::{MAX_DESCRIBED_NODES, MAX_INTERVAL_TOKENS, NodeLayout, default_copies, featured, width};
use super::{QueryContext, bar_plot, table};
use crate::api::Error;
use crate::api::movement::transfers;
use crate::command::findings::{Figure, Findings};
use crate::command::numbers::{bytes, counted, grouped, significant};
use crate::command::{CommandError, Query, UsageError, escape, grammar, units};
use crate::ring::{Member, Ring};
use crate::types::{MAX_COPIES, MAX_VNODES, NodeId, Token, TokenRange, check_label};

pub fn answer(context: &QueryContext<'_>) -> Result<Findings, CommandError> {
    let change = DescribedChange::read(context)?;
    let bandwidth = read_bandwidth(context.query)?;
    let data = DataVolume::read(context)?;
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
    // The session's tokens are known. Those of a described cluster are not.
    let known = (context.cluster.is_some() && !context.query.has("--nodes")).then_some(&exact);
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

    Ok(Findings {
        headline: headline(&subject, main, known, bandwidth),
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
    })
}

/// Gives the cost on the `known` ring, or else the mean of the sample.
fn headline(subject: &str, sample: &CostSample, known: Option<&ChangeCost>, bandwidth: u64) -> String {
    let figure = |of: fn(&ChangeCost) -> f64| known.map_or(sample.mean(of), of);
    let moved = figure(|cost| cost.moved);
    let stranded = figure(|cost| cost.stranded);
    let time = duration(figure(|cost| cost.seconds));
    let ring = counted(sample.vnodes, "virtual node");

    let mean = match (known, sample.interval(|cost| cost.moved)) {
        (Some(_), _) => String::new(),
        (None, None) => " on average".to_owned(),
        (None, Some([low, high])) => format!(" on average (99 % of rings: {} to {})", size(low), size(high)),
    };
    let headline = match moved {
        0.0 => format!("{subject} moves nothing with {ring}."),
        _ => format!(
            "{subject} moves {}{mean} and takes at least {time} at {}/s, with {ring}.",
            size(moved),
            bytes(bandwidth)
        ),
    };
    if stranded > 0.0 { format!("{headline} {} has no live copy and cannot move.", size(stranded)) } else { headline }
}

/// A node that joins, or nodes that leave.
struct DescribedChange {
    /// All nodes, with those that join or leave.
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

impl DescribedChange {
    fn read(context: &QueryContext<'_>) -> Result<DescribedChange, CommandError> {
        let query = context.query;

        let joins = match query.arguments.first().and_then(|word| grammar::find(word)).map(|spec| spec.name) {
            Some("addnode") => true,
            Some("removenode") => false,
            _ => return context.refuse("the change must be addnode or removenode", query.usual_hint()),
        };
        let ids = &query.arguments[1..];
        let count = query.count("--nodes", 1..=MAX_DESCRIBED_NODES)?;
        let mut layout = NodeLayout::of(context, count, 12)?;
        let is_weight = |weight: &f64| *weight > 0.0 && *weight <= MAX_VNODES.into();
        let weight =
            query.value("--weight", grammar::ArgKind::Weight.name(), |text| text.parse().ok().filter(is_weight))?;

        for id in ids {
            check_label(&escape::abbreviated(id.as_bytes())).map_err(Error::from)?;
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
        let down = match context.cluster {
            // With `--nodes`, the nodes are not the session's, even if they have the same names.
            Some(cluster) if count.is_none() => cluster.world().down_nodes(),
            _ => Vec::new(),
        };
        Ok(DescribedChange { layout, changed, joins, copies, down })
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
        let with = Ring::new(&members, self.copies as u8);
        members.retain(|member| !self.changed.contains(&member.id));
        let without = Ring::new(&members, self.copies as u8);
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

/// One copy of all data.
enum DataVolume {
    /// Bytes that are spread evenly over all hashes.
    Even(u64),
    /// The session's keys with their sizes, sorted by token.
    Keys(Vec<(Token, u64)>),
}

impl DataVolume {
    fn read(context: &QueryContext<'_>) -> Result<DataVolume, CommandError> {
        let given = read_data(context.query)?;
        if given.is_some() || context.cluster.is_none() {
            return Ok(DataVolume::Even(given.unwrap_or(TERABYTE)));
        }

        let keys = context.key_sizes()?;
        if keys.is_empty() {
            return context.refuse("the cluster holds no keys", "describe its data with --data 2TB");
        }
        Ok(DataVolume::Keys(keys))
    }

    /// Returns the bytes in a range.
    fn within(&self, range: TokenRange) -> f64 {
        match self {
            DataVolume::Even(total) => *total as f64 * width(range),
            DataVolume::Keys(keys) => {
                let rest = &keys[keys.partition_point(|(token, _)| *token < range.first)..];
                rest.iter().take_while(|(token, _)| *token <= range.last).map(|(_, size)| size).sum::<u64>() as f64
            }
        }
    }
}

/// Reads `--data`, in bytes.
fn read_data(query: &Query) -> Result<Option<u64>, UsageError> {
    query.value("--data", "a size from 1B to 1000PB (500GB, 2TB, 1TiB)", |text| {
        let size = units::size(text).or_else(|| units::size(&format!("{text}B")));
        size.filter(|size| (1..=1_000_000 * TERABYTE).contains(size))
    })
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

const TERABYTE: u64 = 1_000_000_000_000;

#[cfg(test)]
mod tests;
