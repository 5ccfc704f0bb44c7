use std::collections::BTreeMap;

use kvsim_campaign::seed_run::SeedOutcome;

use super::*;

fn totals(ops: u64, faults: u64, probes: &[Probe]) -> Totals {
    let outcome = SeedOutcome {
        answers: BTreeMap::from([("ok", ops)]),
        faults: BTreeMap::from([("kill", faults)]),
        probes: probes.iter().map(|probe| (*probe, ops / 500)).collect(),
        ..SeedOutcome::default()
    };
    let mut totals = Totals::default();
    totals.add(&outcome);
    totals
}

/// Returns all probes but the first `missing`.
fn without(missing: usize) -> &'static [Probe] {
    &Probe::ALL[missing..]
}

#[test]
fn gate_passes_at_its_floors() {
    assert_eq!(
        CoverageGate::Ci.lacks(&totals(2_000_000, 300_000, without(Probe::ALL.len() / 5))),
        [""; 0]
    );
    assert_eq!(CoverageGate::Hour.lacks(&totals(80_000_000, 13_000_000, without(0))), [""; 0]);
}

#[test]
fn gate_names_each_missed_floor() {
    let all = Probe::ALL.len();
    let lacks = CoverageGate::Ci.lacks(&totals(1_999_999, 299_999, without(all / 5 + 1)));
    let counts = [
        "operations: 1999999 of 2000000",
        "faults: 299999 of 300000",
        "judged commit of several keys: 3999 of 4000",
    ];
    assert_eq!(lacks[..3], counts);
    let probes = lacks.last().unwrap();
    assert!(probes.contains("; never hit: torn tail recovered, "), "{lacks:?}");

    let lacks = CoverageGate::Hour.lacks(&totals(80_000_000, 13_000_000, without(1)));
    assert_eq!(lacks, [format!("probes: {} of {all}; never hit: torn tail recovered", all - 1)]);
}

#[test]
fn gate_needs_rare_faults() {
    for (probe, floor) in [
        (Probe::SilentAtCopying, 80),
        (Probe::SilentAtRetiring, 80),
        (Probe::UnequalWhileMoving, 2_000),
        (Probe::ZoneDown, 200),
        (Probe::VoterSwapped, 50),
        (Probe::OutdatedPreVote, 4),
    ] {
        let mut totals = totals(2_000_000, 300_000, &Probe::ALL);
        totals.probes.insert(probe, 2);
        assert_eq!(CoverageGate::Ci.lacks(&totals), [format!("{}: 2 of {floor}", probe.name())]);
    }
}

#[test]
fn leaderless_seed_may_lack_operations() {
    let mut totals = totals(1_999_000, 300_000, &Probe::ALL);
    (totals.seeds, totals.stranded) = (2_000, 1);
    totals.probes.insert(Probe::JudgedCommit, 4_000);
    assert_eq!(CoverageGate::Ci.lacks(&totals), [""; 0]);
}

#[test]
fn gate_limits_seeds_that_are_not_healed() {
    let mut totals = totals(2_000_000, 300_000, &Probe::ALL);
    (totals.seeds, totals.stranded) = (2_000, 40);
    assert_eq!(CoverageGate::Ci.lacks(&totals), [""; 0]);
    totals.stranded += 1;
    assert_eq!(CoverageGate::Ci.lacks(&totals), ["seeds not healed: 41, of at most 40"]);
}
