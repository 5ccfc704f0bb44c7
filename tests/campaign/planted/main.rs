//! Checks that each bug of `tests/campaign/planted/bugs.rs` is caught by its named check, and that
//! the same seeds pass without the bug. `.ci/test-planted-bugs` builds the program with the bugs
//! and runs this test.
//!
//! Most bugs are found by a campaign, which runs seeds from several starting points until the check
//! fails. A bug that needs too many coincidences has a [scenario](scenarios). A bug that only a
//! unit test catches says nothing about the campaigns, so it is planted only if its invariant has
//! no other bug.
//!
//! Caveat: a seed that another check ends first is counted apart, and the search goes on behind it.

#![cfg(kvsim_bugs)]

use std::collections::BTreeMap;
use std::env;
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use kvsim_campaign::plan::SeedPlan;
use kvsim_campaign::profile::Profile;
use kvsim_campaign::seed_run::{SeedOutcome, play};
use kvsim_core::planted::{Bug, choose};
use kvsim_core::types::{Invariant, Violation};

mod scenarios;

/// How a bug is looked for.
#[derive(Clone, Copy)]
enum Search {
    /// Runs, each of a seed.
    Runs(Runs),
    /// A test of the library.
    Test(&'static str),
}

/// Runs of one kind.
#[derive(Clone, Copy)]
struct Runs {
    /// What the table calls them.
    name: &'static str,
    kind: Kind,
    /// Seeds from each start after which the search is given up.
    most: u64,
}

#[derive(Clone, Copy)]
enum Kind {
    /// So many operations of a campaign.
    Campaign(Profile, u64),
    /// The same twice, which has to come to one hash.
    Twice(Profile, u64),
    /// A run in which all that it takes comes together.
    Scene(fn(u64) -> Vec<Violation>),
}

fn search(bug: Bug) -> Search {
    let runs = |profile: Profile, ops, most| {
        Search::Runs(Runs { name: profile.name(), kind: Kind::Campaign(profile, ops), most })
    };
    let scene = |scene| Search::Runs(Runs { name: "scene", kind: Kind::Scene(scene), most: 20 });
    match bug {
        Bug::B01 => runs(Profile::Membership, 300, 2_000),
        Bug::B02 => runs(Profile::Membership, 300, 200),
        Bug::B03 => Search::Test("protocol::election::tests::scripts::proposal"),
        Bug::B05 => runs(Profile::Membership, 300, 200),
        Bug::B06 => runs(Profile::Membership, 300, 2_000),
        Bug::B08 => runs(Profile::Network, 100, 200),
        Bug::B09 => runs(Profile::Network, 200, 50),
        Bug::B12 => runs(Profile::Skew, 300, 400),
        Bug::B14 => scene(scenarios::long_dead),
        Bug::B15 => scene(scenarios::late_hint),
        Bug::B17 => runs(Profile::Network, 200, 50),
        Bug::B18 => Search::Test("storage::store::tests::contract::puts_converge_in_any_order"),
        Bug::B19 => runs(Profile::Skew, 300, 200),
        Bug::B21 => runs(Profile::Disk, 300, 600),
        Bug::B22 => runs(Profile::Network, 200, 50),
        Bug::B23 => scene(scenarios::lost_tail),
        Bug::B25 => scene(scenarios::stale_minority),
        Bug::B27 => Search::Test("storage::wal::tests::failed_sync_is_never_retried"),
        Bug::B30 => {
            Search::Test("storage::wal::tests::compaction::compaction_is_atomic_across_crashes")
        }
        Bug::B33 => runs(Profile::Network, 200, 50),
        Bug::B34 => scene(scenarios::noise),
        Bug::B35 => {
            Search::Test("protocol::membership::tests::paused_observer_does_not_suspect_peers")
        }
        Bug::B36 => runs(Profile::Disk, 300, 200),
        Bug::L01 => runs(Profile::Network, 200, 50),
        Bug::L02 | Bug::L03 => runs(Profile::Network, 100, 20),
        Bug::L04 => runs(Profile::Network, 200, 50),
        Bug::L05 => {
            Search::Test("storage::wal::recovery::tests::bit_flip_is_truncated_unless_synced")
        }
        Bug::L07 => runs(Profile::Network, 100, 20),
        Bug::L08 => Search::Runs(Runs {
            name: "network twice",
            kind: Kind::Twice(Profile::Network, 100),
            most: 20,
        }),
        Bug::L09 => runs(Profile::Network, 200, 50),
        Bug::L10 => runs(Profile::Disk, 300, 400),
        Bug::L11 => runs(Profile::Disk, 300, 400),
        Bug::L14 => scene(scenarios::late_commit),
        Bug::L15 | Bug::L16 | Bug::L19 | Bug::L20 | Bug::L25 => runs(Profile::Network, 200, 400),
        Bug::L17 | Bug::L18 | Bug::L22 | Bug::L24 => runs(Profile::Disk, 300, 400),
        Bug::L41 | Bug::L42 => runs(Profile::Skew, 300, 400),
        Bug::L33 => Search::Test("protocol::ring_change::tests::scripts::retire_by_digests"),
        Bug::L40 => runs(Profile::Network, 300, 1_000),
        Bug::L21 => runs(Profile::Skew, 1_000, 100),
        Bug::L30 => Search::Test("node::tests::recovery::rolled_back_founder_waits_for_peers"),
        Bug::L31 => runs(Profile::Disk, 300, 400),
        Bug::L50 | Bug::L51 | Bug::L52 | Bug::L53 | Bug::L54 | Bug::L55 | Bug::L56 | Bug::L57 => {
            runs(Profile::Updates, 300, 400)
        }
        Bug::L74 => {
            Search::Test("protocol::transaction::tests::random_schedules_are_strictly_serializable")
        }
        Bug::L81 => runs(Profile::Network, 20, 50),
        Bug::L82 => runs(Profile::Transactions, 20, 600),
        Bug::L83 => runs(Profile::Network, 20, 3_000),
        Bug::L23 => runs(Profile::Membership, 300, 200),
        Bug::L90 | Bug::L95 | Bug::L96 => runs(Profile::Membership, 300, 200),
        Bug::L97 => runs(Profile::Membership, 1_000, 1_000),
        Bug::L91 | Bug::L92 => runs(Profile::Network, 200, 50),
        Bug::L98 => scene(scenarios::hand_off_to_recovering_owners),
        Bug::L99 => scene(scenarios::quiet_join),
        Bug::L100 => scene(scenarios::reads_during_forced_removal),
        Bug::L101 => runs(Profile::Membership, 100, 400),
        Bug::L102 => runs(Profile::Network, 100, 2_000),
        Bug::L103 => runs(Profile::Default, 100, 4_000),
        Bug::L104 => scene(scenarios::joiner_dies_with_last_copy),
        Bug::L105 => runs(Profile::Network, 200, 50),
        Bug::L106 => scene(scenarios::forced_removal_while_survivor_is_down),
        Bug::L107 => scene(scenarios::restore_after_damage),
        Bug::L109 => runs(Profile::Membership, 100, 1_000),
        Bug::L110 => scene(scenarios::forced_removal_while_leaver_is_down),
        Bug::L111 => runs(Profile::Network, 300, 400),
        Bug::L108 => runs(Profile::Network, 100, 4_000),
        Bug::L93 | Bug::L94 => runs(Profile::Transactions, 300, 400),
    }
}

/// What came of the search for one bug.
#[derive(Default)]
struct Found {
    /// Seeds played from each start, up to the one in which the check spoke.
    seeds: Vec<u64>,
    /// Seeds that another check ended, by its name.
    by_others: BTreeMap<String, u64>,
    /// Seeds played without the bug.
    green: usize,
    /// Why it does not count.
    wrong: Vec<String>,
}

#[test]
fn each_bug_is_caught_by_its_check() {
    let wanted = env::var("KVSIM_PLANTED").unwrap_or_else(|_| "all".to_owned());
    let is_wanted = |bug: &Bug| match wanted.as_str() {
        "all" => true,
        names => names.split(',').any(|name| name == bug.name()),
    };
    println!(
        "{:4} {:8} {:16} {:>6} {:>5}  {}",
        "bug", "check", "found by", "seeds", "green", "what it does"
    );

    let mut green = Green::default();
    let mut wrong = Vec::new();
    for bug in Bug::ALL.iter().copied().filter(is_wanted) {
        let (by, found) = match search(bug) {
            Search::Runs(runs) => (runs.name, in_runs(bug, runs, &mut green)),
            Search::Test(name) => ("test", in_test(bug, name)),
        };

        let seeds = match median(&found.seeds) {
            Some(median) => median.to_string(),
            None => "-".to_owned(),
        };
        let others: Vec<String> =
            found.by_others.iter().map(|(name, seeds)| format!("{name} {seeds}")).collect();
        let others = if others.is_empty() {
            String::new()
        } else {
            format!("; others first: {}", others.join(", "))
        };
        println!(
            "{:4} {:8} {:16} {:>6} {:>5}  {}{others}",
            bug.name(),
            bug.check(),
            by,
            seeds,
            found.green,
            bug.what()
        );
        wrong.extend(found.wrong.into_iter().map(|why| format!("{}: {why}", bug.name())));
    }

    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

/// The middle one.
fn median(seeds: &[u64]) -> Option<u64> {
    let mut sorted = seeds.to_vec();
    sorted.sort_unstable();
    sorted.get(sorted.len() / 2).copied()
}

fn in_runs(bug: Bug, runs: Runs, green: &mut Green) -> Found {
    choose(Some(bug));
    let searched = at_once(STARTS, |start| from_start(bug, runs, start));
    choose(None);
    let mut found = Found::default();
    let mut played = Vec::new();
    for (start, searched) in searched.into_iter().enumerate() {
        played.extend(seeds_of(start).take(searched.seeds as usize));
        if searched.is_caught {
            found.seeds.push(searched.seeds);
        } else {
            found.wrong.push(format!(
                "{} is silent in {} seeds from start {start}",
                bug.check(),
                searched.seeds
            ));
        }
        for name in searched.by_others {
            *found.by_others.entry(name).or_default() += 1;
        }
    }
    found.green = played.len();
    found.wrong.extend(green.play(bug, runs, &played));
    found
}

/// What came of one start.
struct Searched {
    seeds: u64,
    is_caught: bool,
    by_others: Vec<String>,
}

fn from_start(bug: Bug, runs: Runs, start: usize) -> Searched {
    let mut searched = Searched { seeds: 0, is_caught: false, by_others: Vec::new() };
    for seed in seeds_of(start).take(runs.most as usize) {
        searched.seeds += 1;
        let violations = runs.play(seed);
        let mut invariants = violations.iter().map(|violation| violation.invariant.name());
        if invariants.clone().any(|invariant| invariant == bug.check()) {
            searched.is_caught = true;
            break;
        }
        searched.by_others.extend(invariants.next().map(str::to_owned));
    }
    searched
}

impl Runs {
    /// The violations of a seed. A campaign ends a seed at the first.
    fn play(&self, seed: u64) -> Vec<Violation> {
        let run = |profile, ops| play(&SeedPlan::draw(seed, profile, None, ops));
        let what = |outcome: SeedOutcome| outcome.violation.into_iter().collect::<Vec<_>>();
        match self.kind {
            Kind::Campaign(profile, ops) => what(run(profile, ops)),
            Kind::Twice(profile, ops) => {
                let (one, other) = (run(profile, ops), run(profile, ops));
                if one.hash == other.hash {
                    what(one)
                } else {
                    vec![Violation::described(Invariant::Det1, "played twice, it had two hashes")]
                }
            }
            Kind::Scene(scene) => scene(seed),
        }
    }

    /// Runs of this kind, played for that bug, may be another's too.
    fn place(&self, bug: Bug) -> (&'static str, u64) {
        match self.kind {
            Kind::Campaign(_, ops) | Kind::Twice(_, ops) => (self.name, ops),
            Kind::Scene(_) => (bug.name(), 0),
        }
    }
}

/// Seeds that were played without any bug, with what was wrong with them.
#[derive(Default)]
struct Green(BTreeMap<((&'static str, u64), u64), Vec<Violation>>);

impl Green {
    /// What is wrong with these seeds where no bug is planted: nothing.
    fn play(&mut self, bug: Bug, runs: Runs, seeds: &[u64]) -> Vec<String> {
        let place = |seed: u64| (runs.place(bug), seed);
        let new: Vec<u64> =
            seeds.iter().copied().filter(|seed| !self.0.contains_key(&place(*seed))).collect();
        let violations = at_once(new.len(), |index| runs.play(new[index]));
        self.0.extend(new.iter().map(|seed| place(*seed)).zip(violations));
        let wrong = seeds.iter().filter_map(|seed| {
            let what = self.0.get(&place(*seed))?.first()?;
            Some(format!("seed {seed} of {} without the bug: {what}", runs.name))
        });
        wrong.collect()
    }
}

/// Runs the test with the bug, which fails, and without it, which passes.
fn in_test(bug: Bug, name: &str) -> Found {
    let run = |planted: Option<Bug>| {
        let mut command = Command::new(env!("CARGO"));
        command
            .args(["test", "--locked", "--package", "kvsim-core", "--lib"])
            .args(["--", "--include-ignored", "--exact", name])
            .env_remove("KVSIM_BUG")
            .env("PROPTEST_DISABLE_FAILURE_PERSISTENCE", "1");
        if let Some(bug) = planted {
            command.env("KVSIM_BUG", bug.name());
        }
        let output = command.output().expect("cargo starts");
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    };
    let mut found = Found::default();
    let with = run(Some(bug));
    if !with.contains("0 passed; 1 failed") {
        found.wrong.push(format!("{name} does not fail: {with}"));
    }
    let without = run(None);
    if without.contains("1 passed; 0 failed") {
        found.green = 1;
    } else {
        found.wrong.push(format!("{name} fails without the bug: {without}"));
    }
    found
}

/// Does `count` things on all cores.
fn at_once<T: Send>(count: usize, act: impl Fn(usize) -> T + Sync) -> Vec<T> {
    let next = AtomicUsize::new(0);
    let done = Mutex::new(BTreeMap::new());
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                loop {
                    let index = next.fetch_add(1, Ordering::Relaxed);
                    if index >= count {
                        return;
                    }
                    let result = act(index);
                    done.lock().expect("no thread has panicked").insert(index, result);
                }
            });
        }
    });
    done.into_inner().expect("no thread has panicked").into_values().collect()
}

/// Searches for each bug, far from each other, so that its median says something.
const STARTS: usize = 5;

fn seeds_of(start: usize) -> impl Iterator<Item = u64> {
    1 + 1_000_000 * start as u64..
}
