//! Checks that the current ring is deterministic and balanced, and assigns the right owners (RING-1
//! to RING-7).
//!
//! Owners are checked at a sample of tokens, the [`probes`]. The expected owners come from
//! [`NaiveRing`], a simple reference implementation that shares no code with [`Ring`].

use std::collections::BTreeMap;
use std::sync::Arc;

use kvsim_core::ring::naive::NaiveRing;
use kvsim_core::ring::{Member, Ring};
use kvsim_core::types::{Invariant, Replicas, Token, TokenRange, Violation};

use super::StateCheck;
use crate::api::CheckReport;
use crate::world::World;

impl StateCheck<'_> {
    /// Checks the ring and the epochs. A topology is immutable, so the result for its ring is
    /// cached until the cluster has another topology.
    pub(super) fn check_rings(&mut self, report: &mut CheckReport) {
        let world = self.world;
        let cache = &mut self.checkers.checked_ring;
        if cache.as_ref().is_some_and(|(topology, _)| !Arc::ptr_eq(topology, &world.topology)) {
            *cache = None;
        }
        let (_, ring_report) =
            cache.get_or_insert_with(|| (Arc::clone(&world.topology), check_ring(world)));

        report.checked.extend(&ring_report.checked);
        report.violations.extend_from_slice(&ring_report.violations);
        self.check_epochs(report);
    }

    /// RING-7: checks that no node is ahead of the newest epoch, and that the nodes at that epoch
    /// have its ring. A node that is behind only gets a note, and none during a ring change.
    fn check_epochs(&self, report: &mut CheckReport) {
        let world = self.world;
        let newest = world.topology.epoch().0;
        let mut results = Vec::new();
        for (_, name, process) in world.hosts.running() {
            let topology = process.replica().topology();
            let epoch = topology.epoch().0;
            if epoch < newest && self.ring_change.is_none() {
                report.notes.push(format!(
                    "{name} has not caught up yet (it is at epoch {epoch}, the cluster at \
                     {newest})"
                ));
            }

            // Most nodes share the topology itself, which spares the comparison of all tokens.
            let is_same =
                Arc::ptr_eq(&topology, &world.topology) || topology.ring() == world.topology.ring();
            let violation = if epoch > newest {
                let subject = format!("{name}: has adopted a topology");
                let expected = format!("at most {newest}, the newest");
                Some(Violation::new(Invariant::Ring7, subject, format!("epoch {epoch}"), expected))
            } else if epoch == newest && !is_same {
                let subject = format!("{name}: is at epoch {epoch}");
                let expected = "the ring of that epoch";
                Some(Violation::new(Invariant::Ring7, subject, "a different ring", expected))
            } else {
                None
            };
            results.push(violation);
        }
        report.add_each("RING-7", results);
    }
}

/// Checks RING-1 to RING-6 on the current ring.
fn check_ring(world: &World) -> CheckReport {
    let ring = world.topology.ring();
    let record = world.topology.record();
    let members = &record.members;
    let replicas = record.replicas;
    let probes = probes(ring);
    let naive = NaiveRing::new(members, replicas);
    let member_count = members.len() as u64;
    let probe_count = probes.len() as u64;

    let mut report = CheckReport::default();
    report.add("RING-1", member_count, check_join_order(ring, members, replicas));
    let owner_count = members.len().min(replicas.into());
    report.add("RING-2, RING-3", probe_count, check_owners(ring, &naive, &probes, owner_count));
    report.add("RING-4", probe_count, check_last_join(&naive, &probes, members, replicas));
    report.add("RING-5", member_count, check_shares(ring, members));
    report.add("RING-6", probe_count, check_replica_status(world, &naive, &probes));
    report
}

/// RING-6: checks that exactly the owners on the naive ring count as replicas.
fn check_replica_status(world: &World, naive: &NaiveRing, probes: &[Token]) -> Vec<Violation> {
    // During a ring change the owners on the next ring are replicas too, so skip the check.
    if world.topology.stage().is_some() {
        return Vec::new();
    }

    let mut violations = Vec::new();
    for &token in probes {
        let owners = naive.owners(token);
        for (&id, name) in world.hosts.names().iter() {
            if world.topology.is_replica(id, token) != owners.contains(id) {
                let (found, expected) = if owners.contains(id) {
                    ("no replica", "a replica")
                } else {
                    ("a replica", "no replica")
                };
                let subject = format!("{name}: its role for token {:016x}", token.0);
                violations.push(Violation::new(Invariant::Ring6, subject, found, expected));
            }
        }
    }
    violations
}

/// Returns the tokens to check: both ends of the token space, and virtual nodes all over the ring
/// with their neighbours.
fn probes(ring: &Ring) -> Vec<Token> {
    let stride = ring.tokens().count().div_ceil(MAX_PROBED_TOKENS).max(1);
    let mut probes = vec![TokenRange::ALL.first, TokenRange::ALL.last];
    for (Token(token), _) in ring.tokens().step_by(stride) {
        // Owners change only at a virtual node, so an off-by-one error shows next to it.
        probes.extend([token.wrapping_sub(1), token, token.wrapping_add(1)].map(Token));
    }
    probes
}

/// RING-1: checks that tokens ascend, and that the order of joining makes no difference.
fn check_join_order(ring: &Ring, members: &[Member], replicas: u8) -> Vec<Violation> {
    let mut violations = Vec::new();
    if !ring.tokens().is_sorted_by(|(one, _), (other, _)| one < other) {
        let subject = "the tokens of the ring";
        let found = "one out of order or repeated";
        violations.push(Violation::new(Invariant::Ring1, subject, found, "ascending order"));
    }

    let reversed: Vec<Member> = members.iter().rev().cloned().collect();
    if Ring::from_members(&reversed, replicas) != *ring {
        let subject = "the members join in reverse order";
        let found = "a different ring";
        violations.push(Violation::new(Invariant::Ring1, subject, found, "the same ring"));
    }
    violations
}

/// RING-2 and RING-3: checks that every probe has the `wanted` number of owners: those of the naive
/// ring, in its order.
fn check_owners(ring: &Ring, naive: &NaiveRing, probes: &[Token], wanted: usize) -> Vec<Violation> {
    let mut violations = Vec::new();
    for &token in probes {
        let owners = ring.owners(token);
        let subject = || format!("the replicas of token {:016x}", token.0);
        if owners.len() != wanted {
            violations.push(Violation::new(Invariant::Ring2, subject(), owners.len(), wanted));
        }
        let reference = naive.owners(token);
        if *owners != reference {
            let expected = format!("{}, as in the reference implementation", shown_ids(&reference));
            violations.push(Violation::new(
                Invariant::Ring3,
                subject(),
                shown_ids(owners),
                expected,
            ));
        }
    }
    violations
}

/// RING-4: checks that the last member to join is the only new owner of any token, and displaces at
/// most one node.
fn check_last_join(
    naive: &NaiveRing,
    probes: &[Token],
    members: &[Member],
    replicas: u8,
) -> Vec<Violation> {
    let Some((last, others)) = members.split_last() else { return Vec::new() };
    let earlier = NaiveRing::new(others, replicas);

    let mut violations = Vec::new();
    for &token in probes {
        let before = earlier.owners(token);
        let after = naive.owners(token);
        let gained = after.without(&before);
        let displaced = before.without(&after);
        let has_other_gained = gained.as_slice().iter().any(|node| *node != last.id);
        if has_other_gained || displaced.len() > gained.len() {
            let subject =
                format!("{}: joins and changes the replicas of token {:016x}", last.name, token.0);
            let expected =
                format!("{} with at most one replaced by node {}", shown_ids(&before), last.id.0);
            violations.push(Violation::new(Invariant::Ring4, subject, shown_ids(&after), expected));
        }
    }
    violations
}

/// RING-5: checks that each node's share of the ring, which is Beta distributed, is within six
/// standard deviations.
fn check_shares(ring: &Ring, members: &[Member]) -> Vec<Violation> {
    let total: f64 = members.iter().map(|member| f64::from(member.vnodes)).sum();
    // Only the first owner of a range counts: the distribution is that of the arcs before a node's
    // own tokens.
    let mut shares = BTreeMap::new();
    for (range, owners) in ring.ranges() {
        let width = (range.last.0 - range.first.0) as f64 / u64::MAX as f64;
        *shares.entry(owners.as_slice().first().copied()).or_insert(0.0) += width;
    }

    let mut violations = Vec::new();
    for member in members.iter().filter(|member| member.vnodes >= MIN_TOKENS) {
        let vnodes = f64::from(member.vnodes);
        let share = shares.get(&Some(member.id)).copied().unwrap_or(0.0);
        // The mean and the standard deviation of Beta(vnodes, total - vnodes).
        let mean = vnodes / total;
        let deviation = (vnodes * (total - vnodes) / (total * total * (total + 1.0))).sqrt();
        // A single node has no deviation, so rounding errors need a margin of their own.
        if f64::abs(share - mean) > 6.0 * deviation + 1e-9 {
            let subject = format!("{}: its share of the ring", member.name);
            violations.push(Violation::new(
                Invariant::Ring5,
                subject,
                format!("{share:.3}"),
                format!("about {mean:.3}"),
            ));
        }
    }
    violations
}

/// Displays replicas by their ids: `nodes [1, 3]`.
fn shown_ids(replicas: &Replicas) -> String {
    let ids: Vec<u32> = replicas.as_slice().iter().map(|node| node.0).collect();
    format!("nodes {ids:?}")
}

/// Enough for all tokens of a usual cluster, and few enough for the largest.
const MAX_PROBED_TOKENS: usize = 2_000;
/// With fewer tokens a share has so long a tail that a bound in deviations means little.
const MIN_TOKENS: u16 = 12;

#[cfg(test)]
mod tests {
    use kvsim_core::types::NodeId;

    use super::*;

    fn members(names: &[&str]) -> Vec<Member> {
        let member = |(id, name): (usize, &&str)| Member::new(NodeId(id as u32), *name, 32);
        names.iter().enumerate().map(member).collect()
    }

    #[test]
    fn detects_ring_with_wrong_members() {
        let (right, wrong) = (members(&["a", "b", "c", "d"]), members(&["a", "b", "x", "d"]));
        let ring = Ring::from_members(&right, 2);
        let (naive, other) = (NaiveRing::new(&right, 2), NaiveRing::new(&wrong, 2));
        let probes = probes(&ring);

        assert_eq!(probes.len(), 2 + 3 * 128);
        assert_eq!(check_owners(&ring, &naive, &probes, 2), []);
        assert!(!check_owners(&ring, &other, &probes, 2).is_empty());
        assert!(!check_owners(&ring, &naive, &probes, 3).is_empty());
        assert_eq!(check_join_order(&ring, &right, 2), []);
        assert!(!check_join_order(&ring, &wrong, 2).is_empty());
        assert_eq!(check_last_join(&naive, &probes, &right, 2), []);
        assert!(!check_last_join(&other, &probes, &right, 2).is_empty());
        assert_eq!(check_shares(&ring, &right), []);
        assert!(!check_shares(&Ring::from_members(&right[..1], 2), &right).is_empty());
    }
}
