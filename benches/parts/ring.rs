//! The ring's three costs: looking a key up, building a ring, and planning a change.

use std::hint::black_box;

use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use kvsim_core::Ring;
use kvsim_core::ring::Member;
use kvsim_core::ring::topology::{Stage, Topology, TopologyRecord};
use kvsim_core::types::NodeId;

const VNODES: u16 = 128;
const REPLICAS: u8 = 3;

fn names(nodes: u32) -> Vec<String> {
    (1..=nodes).map(|id| format!("node{id}")).collect()
}

fn members(nodes: u32) -> Vec<Member> {
    let member = |(id, name): (u32, String)| Member::new(NodeId(id), name, VNODES);
    (1..).zip(names(nodes)).map(member).collect()
}

/// Each key is new, so no cache can foresee its token.
fn lookup(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("ring/lookup");
    group.throughput(Throughput::Elements(1));
    for nodes in [3, 100, 1_000] {
        let ring = Ring::new(names(nodes));
        let mut key = 0_u64;
        group.bench_function(BenchmarkId::from_parameter(nodes), |bench| {
            bench.iter(|| {
                key += 1;
                ring.primary(black_box(key.to_le_bytes()))
            });
        });
    }
    group.finish();
}

fn build(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("ring/build");
    group.sample_size(20);
    for nodes in [4, 100, 1_000] {
        let names = names(nodes);
        group.throughput(Throughput::Elements(u64::from(nodes) * u64::from(VNODES)));
        group.bench_function(BenchmarkId::from_parameter(nodes), |bench| {
            bench.iter(|| Ring::new(black_box(&names)));
        });
    }
    group.finish();
}

/// The topology of a join builds both rings, and compares them.
fn change(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("ring/change");
    group.sample_size(20);
    for nodes in [4, 100, 1_000] {
        let change = Some((Stage::Copying, members(nodes + 1)));
        let record = TopologyRecord {
            members: members(nodes),
            change,
            ..Topology::empty(REPLICAS, VNODES).next_record()
        };
        group.bench_function(BenchmarkId::from_parameter(nodes), |bench| {
            bench.iter(|| Topology::new(black_box(record.clone())));
        });
    }
    group.finish();
}

criterion_group!(benches, lookup, build, change);
criterion_main!(benches);
