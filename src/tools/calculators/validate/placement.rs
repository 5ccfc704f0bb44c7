//! Published figures on the balance of rings and on the loss of data.

use super::Claim;
use crate::command::CommandError;
use crate::command::numbers::counted;
use crate::tools::calculators::QueryContext;
use crate::tools::calculators::balance::random_rings::{INTERVAL, RandomRings, quantile, spread};
use crate::tools::calculators::durability::sets::ReplicaSets;
use crate::tools::calculators::layout::NodeLayout;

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
            Claim::new("Jump hash (Lamping and Veach 2014)", &what, published, (ours, error))
        };

        // The error of a standard deviation grows with the excess kurtosis, which is 6 / vnodes.
        let error = spread(&loads) * ((2.0 + 6.0 / vnodes as f64) / (4.0 * SAMPLE)).sqrt();
        claims.push(claim("spread", published, spread(&loads), error));

        for ((what, published), share) in ["99 % from", "99 % up to"].into_iter().zip(ends).zip(INTERVAL) {
            // The error of a quantile is how far it moves when its share moves by one standard error.
            let step = (share * (1.0 - share) / SAMPLE).sqrt();
            let error = (quantile(&loads, share + step) - quantile(&loads, share - step)) / 2.0;
            claims.push(claim(what, published, quantile(&loads, share), error));
        }
    }

    claims[0].remark = "The paper gives no sample size for this table. The tolerances assume 10,000 nodes, the \
                        largest power of ten that is consistent with all its figures.";
    Ok(claims)
}

/// The abstract of "Copysets: Reducing the Frequency of Data Loss in Cloud Storage": 50 of 5,000 nodes die.
pub fn copysets(context: &QueryContext<'_>) -> Result<Vec<Claim>, CommandError> {
    let source = "Copysets (Cidon et al. 2013)";
    let loss = |width| {
        ReplicaSets::copysets(5_000, 3, width, context.seed).curve(context, 3_000).map(|curve| curve.chances[50])
    };
    let remark = "The paper truncates 0.157 % to 0.15 %. Our figure is truncated too.";
    let truncated = (loss(2)? * 1e4).floor() / 1e4;
    Ok(vec![
        Claim::new(source, "RAMCloud, scatter width 2", "0.15 %", (truncated, 0.0)).remark(remark),
        Claim::new(source, "Facebook, scatter width 10", "0.78 %", (loss(10)?, 0.0)),
    ])
}
