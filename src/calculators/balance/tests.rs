use kvsim_core::ring::naive::NaiveRing;
use kvsim_core::types::Key;
use kvsim_core::types::rng::Rng;

use super::*;
use crate::calculators::layout::normalized;
use crate::calculators::testing::{ask, *};

fn shares(findings: &Findings) -> Vec<Vec<f64>> {
    serde_json::from_value(cells(&findings.tables[0], "shares").into()).unwrap()
}

#[test]
fn jump_hash_and_maglev_give_known_results() {
    assert_eq!(KeyLocator::Jump(1_024).node(256), 520);
    // The example in the Maglev paper, with and without its second node.
    assert_eq!(hashing::maglev_table(7, vec![(3, 4), (0, 2), (3, 1)], &[1.0; 3]), [1, 0, 1, 0, 2, 2, 0]);
    assert_eq!(hashing::maglev_table(7, vec![(3, 4), (3, 1)], &[1.0; 2]), [0, 0, 0, 0, 1, 1, 1]);
    assert_eq!([10, 1_000].map(HashScheme::maglev), [65_537, 100_003].map(HashScheme::Maglev));
}

#[test]
fn computed_shares_and_moves_agree_with_lookups() {
    let (even, mut rng) = (NodeLayout::numbered(4), Rng::from_seed(1));
    let uneven = NodeLayout::numbered(3).with(None, 2.5);
    let schemes = [HashScheme::Ring { vnodes: 8, copies: 1 }, HashScheme::Rendezvous, HashScheme::Maglev(31)];
    for (layout, scheme) in schemes.map(|scheme| (&uneven, scheme)).into_iter().chain([(&even, HashScheme::Jump)]) {
        let case = BalanceCase::new(layout, scheme);
        let (more, fewer) = (scheme.build(&layout.clone().with(None, 1.0)), scheme.build(&NodeLayout::numbered(3)));
        let lookups = |hash| [&case.locator, &more, &fewer].map(|locator| locator.node(hash));
        let keys: Vec<_> = (0..30_000).map(|_| lookups(rng.next_u64())).collect();
        let check = |share, counts: &dyn Fn(&[usize; 3]) -> bool| {
            assert_near(keys.iter().filter(|nodes| counts(nodes)).count() as f64 / 30_000.0, share, 0.05);
        };
        (0..4).for_each(|node| check(case.shares[node], &|[now, ..]| *now == node));
        check(case.added.0, &|[now, more, _]| now != more);
        check(case.added.1, &|[_, more, _]| *more == 4);
        check(case.removed.unwrap().0, &|[now, _, fewer]| now != fewer);
    }
}

#[test]
fn random_rings_match_real_rings() {
    for copies in [1, 3] {
        let mut layout = NodeLayout::numbered(5).with(None, 3.0);
        let drawn = with_seed(1, |context| RandomRings::draw(context, &layout, 2, copies, 4_000)).unwrap();
        let real = Vec::from_iter((0..4_000).map(|ring| {
            layout.labels = (0..6).map(|node| format!("ring{ring}-{node}").into()).collect();
            let shares = HashScheme::Ring { vnodes: 2, copies }.build(&layout).shares(&layout);
            sorted(loads(&shares, &layout.fair_shares(copies)))
        }));
        assert_near(spread(&drawn.loads), spread(&real.concat()), 0.03);
        let fullest = sorted(real.iter().map(|loads| loads[5]));
        for share in INTERVAL {
            assert_near(quantile(&drawn.fullest, share), quantile(&fullest, share), 0.07);
        }
    }
}

#[test]
fn three_replicas_fill_three_nodes_equally() {
    let findings = ask("balance --nodes 3 --vnodes 1").unwrap();
    assert!(findings.headline.ends_with("has 1.00 times its fair share. Every node holds every key."));
    assert_near(cells(&findings.tables[0], "fullest_99")[0][1].as_f64().unwrap(), 1.0, 1e-9);
    assert!(numbers(&findings.tables[1], "remove_moved").is_empty());
}

#[test]
fn replicas_never_exceed_nodes() {
    let findings = ask("balance --nodes 1 --vnodes 4").unwrap();
    assert!(findings.headline.contains("and 1 replica, the only node has 1.00"), "{}", findings.headline);
}

/// A node holds at most one copy of each key, whatever its weight.
#[test]
fn headline_reports_excessive_weight() {
    let says_so = |flags: &str| ask(&format!("balance --vnodes 16 {flags}")).unwrap().headline.contains("heaviest");
    assert!(says_so("--nodes 4 --weights 10") && says_so("--nodes 3 --weights 2"));
    assert!(!says_so("--nodes 3") && !says_so("--nodes 2") && !says_so("--nodes 8 --weights 2"));
}

#[test]
fn large_ring_has_no_interval() {
    let findings = ask("balance --nodes 200 --vnodes 256").unwrap();
    assert!(cells(&findings.tables[0], "fullest_99")[0].is_null());
    assert!(findings.remarks.concat().contains("intervals only with --replicas 1"));
}

/// `show` and `stats` print these reports.
#[test]
fn balance_agrees_with_show() {
    let mut cluster = session();
    let (stats, findings) = (cluster.inspect().stats(), ask_about(&cluster, "balance --vnodes 8 --keys session"));
    for (member, share) in cluster.world_view().ring_members().iter().zip(&shares(&findings)[0]) {
        let node = stats.nodes.iter().find(|node| *node.id == *member.label).unwrap();
        assert_eq!(*share, node.keys as f64 / stats.copies as f64);
    }
    // Moves are for uniform keys, and the session has only 200.
    let copied: u64 = cluster.add_node("node6", 1.0).unwrap().pairs.iter().map(|pair| pair.keys).sum();
    assert_near(numbers(&findings.tables[1], "add_moved")[0], copied as f64 / stats.copies as f64, 0.25);
}

#[test]
fn zipfian_shares_match_on_any_thread_count() {
    let (ring, mut amounts) = (NaiveRing::new(&NodeLayout::numbered(3).members(4), 1), [0.0; 3]);
    for number in 0..9_000 {
        let token = Key::new(format!("key:{number:012}").as_bytes()).unwrap().token();
        amounts[ring.owners(token).as_slice()[0].0 as usize] += 1.0 / f64::from(number + 1).sqrt();
    }
    let found = |threads| {
        shares(
            &ask(&format!("balance --replicas 1 --nodes 3 --vnodes 4 --keys 9k --zipf 0.5 --threads {threads}"))
                .unwrap(),
        )
    };
    let one = found(1);
    assert_eq!(one, found(3));
    one[0].iter().zip(normalized(&amounts)).for_each(|(found, expected)| assert_near(*found, expected, 1e-9));
}

#[test]
fn file_and_session_keys_match_primaries() {
    let (cluster, file) = (session(), tempfile::NamedTempFile::new().unwrap());
    let line = format!("balance --replicas 1 --vnodes 8 --keys 'file:{}'", file.path().display());
    let lines = (0..200).map(|number| format!("k{number}{}", ["\n\n", "\r\n", "\tvalue\n"][number % 3]));
    std::fs::write(&file, lines.collect::<String>().trim_end()).unwrap();
    let nodes = cluster.inspect().nodes();
    let primaries = |label: &str| nodes.iter().find(|node| node.id == label).unwrap().primaries as f64 / 200.0;
    let expected: Vec<f64> =
        cluster.world_view().ring_members().iter().map(|member| primaries(&member.label)).collect();
    assert_eq!(shares(&ask_about(&cluster, &line))[0], expected);
    assert_eq!(shares(&ask_about(&cluster, "balance --replicas 1 --vnodes 8 --keys session"))[0], expected);
}

#[test]
fn load_is_relative_to_weight() {
    let findings = ask("balance --nodes 2,4 --vnodes 1k --weights 3 --replicas 1").unwrap();
    assert_eq!(cells(&findings.tables[0], "placement"), ["ring", "rendezvous", "maglev"].repeat(2));
    shares(&findings)[3..].iter().for_each(|shares| assert_near(shares[0], 0.5, 0.05));
    numbers(&findings.tables[0], "fullest").into_iter().for_each(|load| assert_near(load, 1.0, 0.1));
    assert!(findings.tables[1].rows[0].iter().all(|cell| cell.field != "lookup_us"));
}

#[test]
fn reports_memory_and_lookup_time() {
    let costs = &ask("balance --nodes 1 --vnodes 4 --replicas 1 --time").unwrap().tables[1];
    assert_eq!(cells(costs, "memory_bytes"), [4 * 44, 0, 16, 2 * 65_537]);
    assert!(numbers(costs, "lookup_us").iter().all(|time| *time > 0.0));
    assert!(numbers(costs, "remove_moved").is_empty());
}

#[test]
fn rendezvous_is_skipped_for_large_inputs() {
    let (layout, keys) = (NodeLayout::numbered(10_000), KeySource::Session(vec![0; 250_000]));
    let (mut cases, mut remarks) = (vec![BalanceCase::new(&layout, HashScheme::Rendezvous)], Vec::new());
    with_seed(1, |context| count_keys(context, &keys, &mut cases, &mut remarks)).unwrap();
    assert!(cases.is_empty() && remarks[0].ends_with("more than 8,000 nodes."));
}

#[test]
fn invalid_flags_are_rejected() {
    assert_refused("balance --nodes 2 --weights 1,2,3", "more weights than nodes");
    assert_refused("balance --weights 0", "not a list of weights");
    assert_refused("balance --keys 0", "not a number from 1");
    assert_refused("balance --keys file:x --zipf 1", "--zipf needs");
    assert_refused("balance --nodes 1 --vnodes 1 --keys file:missing", "KV-E402");
    assert_refused("balance --nodes 1 --vnodes 1 --keys session", "no keys");
    assert_refused("balance --nodes 1k --vnodes 2k,3k,4k", "all rings together");
}

#[test]
fn vnode_advice_needs_uniform_keys() {
    let advises = |flags| ask(&format!("balance --nodes 4 --vnodes 4 {flags}")).unwrap().headline.contains("halve");
    assert_eq!(["", "--keys 10", "--keys 1k --zipf 1"].map(advises), [true, false, false]);
}
