use std::collections::BTreeMap;

use super::*;
use crate::campaign::seed_run::SeedOutcome;

fn totals(ops: u64, faults: u64, probes: &[Probe]) -> Totals {
    let outcome = SeedOutcome {
        answers: BTreeMap::from([("ok", ops)]),
        faults: BTreeMap::from([("kill", faults)]),
        probes: probes.iter().map(|probe| (*probe, 1)).collect(),
        ..SeedOutcome::default()
    };
    let mut totals = Totals::default();
    totals.add(&outcome);
    totals
}

#[test]
fn gate_passes_at_its_floors() {
    assert_eq!(CoverageGate::Ci.lacks(&totals(2_000_000, 300_000, &Probe::ALL[..32])), [""; 0]);
    assert_eq!(CoverageGate::Hour.lacks(&totals(80_000_000, 13_000_000, &Probe::ALL)), [""; 0]);
}

#[test]
fn gate_names_each_missed_floor() {
    let lacks = CoverageGate::Ci.lacks(&totals(1_999_999, 299_999, &Probe::ALL[..31]));
    assert_eq!(
        lacks,
        [
            "operations: 1999999 of 2000000",
            "faults: 299999 of 300000",
            "probes: 31 of 32; never hit: quorum recovered alone, all logs damaged, copying from unequal replicas, \
             several nodes leave at once, only hints, only read repair, only repair, queue full, request shed"
        ]
    );
    let lacks = CoverageGate::Hour.lacks(&totals(80_000_000, 13_000_000, &Probe::ALL[1..]));
    assert_eq!(lacks, ["probes: 39 of 40; never hit: torn tail recovered"]);
}

#[test]
fn leaderless_seed_may_lack_operations() {
    let mut totals = totals(1_999_000, 300_000, &Probe::ALL);
    (totals.seeds, totals.stranded) = (2_000, 1);
    assert_eq!(CoverageGate::Ci.lacks(&totals), [""; 0]);
}
