//! A node's fair share is the part of all copies that it should hold by its weight and zone.
//!
//! The replicas of a key are first divided among the zones, as the ring does it. The nodes of a
//! zone then divide its copies by their weights.
//!
//! For example, take 3 replicas and three zones with 1, 4 and 4 equal nodes. Each zone gets one
//! replica of every key. So the single node's share is 1/3, and every other node's is 1/12.

use std::collections::BTreeMap;

use kvsim_core::ring::Member;

/// Like [`fair_shares`], for the members of a ring.
pub(super) fn fair_shares_of_members(members: &[Member], replicas: usize) -> Vec<f64> {
    let nodes: Vec<_> =
        members.iter().map(|member| (f64::from(member.vnodes), &member.zone)).collect();
    fair_shares(&nodes, replicas)
}

/// Returns each node's fair share, from 0 to 1, given its positive weight and its zone.
pub(super) fn fair_shares<Z: Ord>(nodes: &[(f64, Z)], replicas: usize) -> Vec<f64> {
    let replicas = replicas.min(nodes.len());
    let mut indices_by_zone: BTreeMap<&Z, Vec<usize>> = BTreeMap::new();
    for (index, (_, zone)) in nodes.iter().enumerate() {
        indices_by_zone.entry(zone).or_default().push(index);
    }
    let weights: Vec<f64> = nodes.iter().map(|(weight, _)| *weight).collect();
    let zones: Vec<Vec<f64>> = indices_by_zone
        .values()
        .map(|indices| indices.iter().map(|index| weights[*index]).collect())
        .collect();

    // A node's share is its zone's share of all copies, times its own share within the zone.
    let mut shares = vec![0.0; nodes.len()];
    let zone_replicas = replicas_by_zone(&zones, replicas);
    for (zone, indices) in indices_by_zone.values().enumerate() {
        let zone_share = zone_replicas[zone] / replicas as f64;
        let shares_within_zone = divide(&zones[zone], zone_replicas[zone]);
        for (index, share) in indices.iter().zip(shares_within_zone) {
            shares[*index] = zone_share * share;
        }
    }
    shares
}

/// Returns the mean number of a key's replicas in each zone. `zones` has the weights of each zone's
/// nodes.
fn replicas_by_zone(zones: &[Vec<f64>], replicas: usize) -> Vec<f64> {
    let mut counts = vec![0.0; zones.len()];
    let mut replicas_left = replicas;

    // Deal the replicas out in rounds. In each, every zone with an unused node gets one replica.
    for round in 0..replicas {
        let candidates: Vec<usize> =
            (0..zones.len()).filter(|zone| zones[*zone].len() > round).collect();
        if candidates.len() <= replicas_left {
            replicas_left -= candidates.len();
            for zone in candidates {
                counts[zone] += 1.0;
            }
            continue;
        }

        // Too few replicas are left for all these zones, so divide them by each zone's unused
        // weight. The earlier rounds have used `round` of its nodes, taken to be of average weight.
        if replicas_left > 0 {
            let unused_weight = |zone: &usize| {
                let weights = &zones[*zone];
                weights.iter().sum::<f64>() * (1.0 - round as f64 / weights.len() as f64)
            };
            let weights: Vec<f64> = candidates.iter().map(unused_weight).collect();
            for (zone, share) in candidates.iter().zip(divide(&weights, replicas_left as f64)) {
                counts[*zone] += share * replicas_left as f64;
            }
        }
        break;
    }
    counts
}

/// Divides `replicas` copies of every key among holders, which are nodes or zones. Returns each
/// holder's share, from 0 to 1.
///
/// Shares are proportional to `weights`, but no holder gets two of a key's copies. So no share
/// exceeds `1 / replicas`, and the lighter holders divide the excess among themselves. For example,
/// with 2 replicas the weights 4, 1 and 1 get 1/2, 1/4 and 1/4.
fn divide(weights: &[f64], replicas: f64) -> Vec<f64> {
    let mut heaviest_first = weights.to_vec();
    heaviest_first.sort_by(|one, other| other.total_cmp(one));

    // Each holder that is heavy enough to get every key leaves one replica fewer for the others.
    let mut replicas_left = replicas;
    let mut weight_left: f64 = weights.iter().sum();
    for weight in heaviest_first {
        if replicas_left <= 1.0 || weight * replicas_left <= weight_left {
            break;
        }
        replicas_left -= 1.0;
        weight_left -= weight;
    }

    let limit = 1.0 / replicas;
    let share_left = replicas_left / replicas;
    weights.iter().map(|weight| (share_left * weight / weight_left).min(limit)).collect()
}

#[cfg(test)]
mod tests;
