//! Published figures on the balance of rings and on the loss of data.

use super::Claim;
use crate::answers::QueryContext;
use crate::answers::balance::random_rings::{INTERVAL, RandomRings, quantile, spread};
use crate::answers::durability::binomial;
use crate::answers::durability::sets::{ReplicaSets, all_dead};
use crate::answers::layout::NodeLayout;
use crate::command::CommandError;
use crate::command::render::counted;

/// Figure 2 of "A Fast, Minimal Memory, Consistent Hash Algorithm".
pub fn jump_hash(context: &QueryContext<'_>) -> Result<Vec<Claim>, CommandError> {
    /// The largest power of ten whose sampling error explains all twelve figures.
    const SAMPLE: f64 = 10_000.0;
    let table = [
        (1, "0.9979", ["0.005", "5.25"]),
        (10, "0.3152", ["0.37", "1.98"]),
        (100, "0.0997", ["0.76", "1.28"]),
        (1_000, "0.0316", ["0.92", "1.09"]),
    ];
    let mut claims = Vec::new();
    for (vnodes, published, ends) in table {
        let loads = RandomRings::draw(context, &NodeLayout::numbered(1_000), vnodes, 1, 500)?.loads;
        let claim = |what, published, ours, error| {
            let what = format!("{}: {what}", counted(vnodes, "vnode"));
            Claim::sampled("Jump hash (Lamping and Veach 2014)", &what, published, (ours, error))
        };
        // The error of a standard deviation grows with the excess kurtosis, which is 6 / vnodes.
        let error = spread(&loads) * ((2.0 + 6.0 / vnodes as f64) / (4.0 * SAMPLE)).sqrt();
        claims.push(claim("spread", published, spread(&loads), error));
        for ((what, published), share) in ["99 % from", "99 % up to"].into_iter().zip(ends).zip(INTERVAL) {
            let step = (share * (1.0 - share) / SAMPLE).sqrt();
            let error = (quantile(&loads, share + step) - quantile(&loads, share - step)) / 2.0;
            claims.push(claim(what, published, quantile(&loads, share), error));
        }
    }
    claims[0].remark = "The paper gives no sample size for this table. Its tolerances assume 10,000 nodes, the largest power of ten that fits all its figures.";
    Ok(claims)
}

/// The abstract of "Copysets: Reducing the Frequency of Data Loss in Cloud Storage": 50 of 5,000 nodes die.
pub fn copysets(context: &QueryContext<'_>) -> Result<Vec<Claim>, CommandError> {
    let source = "Copysets (Cidon et al. 2013)";
    let loss = |width| {
        ReplicaSets::copysets(5_000, 3, width, context.seed).curve(context, 3_000).map(|curve| curve.chances[50])
    };
    // A node holds 8,000 chunks, and each chunk is on three random nodes.
    let random = at_least_once(all_dead(3, 50, 5_000), 5_000.0 * 8_000.0 / 3.0);
    let remark = "The printed figures fit 99.9996 % and 0.157 % cut off, not rounded. Ours are cut off too.";
    Ok(vec![
        Claim::formula(source, "RAMCloud, random sets", "99.99 %", cut_off(random, 1e4)).remark(remark),
        Claim::sampled(source, "RAMCloud, scatter width 2", "0.15 %", (cut_off(loss(2)?, 1e4), 0.0)).remark(remark),
        Claim::sampled(source, "Facebook, scatter width 10", "0.78 %", (loss(10)?, 0.0)),
    ])
}

/// "Cassandra Availability with Virtual Nodes" and its notebook: 96 nodes in three racks. Each fails 25 times a century
/// and is back after 2,457 s. An outage is the failure of a neighbour within that time.
pub fn virtual_nodes() -> Vec<Claim> {
    let source = "Cassandra vnodes (Lynch and Snyder 2018)";
    // Each token draws four neighbours from the 64 nodes of the other racks.
    let neighbours = |draws: f64| 64.0 * at_least_once(1.0 / 64.0, draws);
    let failure = -libm::expm1(-2_457.0 * 25.0 / (100.0 * 365.0 * 86_400.0));
    let outages = |draws: f64| 96.0 * 25.0 * at_least_once(failure, neighbours(draws));
    vec![
        Claim::formula(source, "256 vnodes: outages a century", "2.98", cut_off(outages(256.0 * 4.0), 100.0))
            .remark("The paper cuts off its notebook's figure (next row). Ours is cut off too."),
        Claim::formula(source, "256 vnodes: in the notebook", "2.989917", outages(256.0 * 4.0)),
        Claim::formula(source, "4 vnodes: outages a century", "0.35", outages(4.0 * 2.0)).remark(
            "The printed 0.35 is left from a draft with two neighbours a token; ours repeats that. The paper's \
                     final formula has four and gives 0.67 (next row), which it does not print.",
        ),
        Claim::formula(source, "4 vnodes: by its own formula", "0.67", outages(4.0 * 4.0)),
        Claim::formula(source, "4 vnodes: neighbours", "14.255", neighbours(4.0 * 4.0)),
    ]
}

/// The README of Backblaze's `erasure-coding-durability`: 20 shards, 0.405 % fail a year, a repair takes 6.5 days.
pub fn backblaze() -> Vec<Claim> {
    let (source, periods) = ("Backblaze durability (2018)", 365.0 / 6.5);
    let failure = -libm::expm1(-0.00405 / periods);
    let loss = |parity: usize| at_least_once((parity + 1..=20).map(|dead| binomial(20, dead, failure)).sum(), periods);
    vec![
        Claim::formula(source, "17+3 shards: loss in a year", "7.354e-12", loss(3)).remark(
            "Backblaze counts failures within fixed periods of 6.5 days; ours repeats that. With repairs that \
                     overlap at any time, as in durability, the chance is four times as high.",
        ),
        Claim::formula(source, "18+2 shards: loss in a year", "2.399e-8", loss(2)),
    ]
}

/// Returns the chance that an event happens in any of several independent tries.
fn at_least_once(chance: f64, tries: f64) -> f64 {
    -libm::expm1(tries * libm::log1p(-chance))
}

/// Rounds down to a multiple of `1 / scale`.
fn cut_off(number: f64, scale: f64) -> f64 {
    (number * scale).floor() / scale
}
