use super::*;
use crate::command::{FileAccess, script_header};

/// A value for each setting that is not its default.
const OTHER: &str = "--nodes 6 --zones 1,2,3 --replicas 5 --vnodes 4 --seed 7 --read one \
                     --write all --timeout 2s --hedge off --latency exp:0.5 --sync always \
                     --cache-entries 0 --miss-cost 2ms --max-value 64KiB --capacity 1500 \
                     --service exp --bandwidth 100MB/s --queue 7 --shed 900ms";

fn overrides(flags: &str) -> Overrides {
    script_header::read(flags, &FileAccess::Any).unwrap()
}

fn config(flags: &str) -> ClusterConfig {
    overrides(flags).apply(&defaults()).unwrap()
}

#[test]
fn difference_repeats_the_flags() {
    for given in [OTHER, "--miss-cost 5ms", "--read one --write one", ""] {
        assert_eq!(flags(difference(&defaults(), &config(given))), given);
    }
}

#[test]
fn every_value_parses_as_it_is_printed() {
    let other = config(&format!("{OTHER} --write one --phi 5 --hints off --repair 7s"));
    let usual = ClusterConfig { capacity: config("--capacity 1").capacity, ..defaults() };
    for setting in SETTINGS {
        // Otherwise a setting that another one resets would not move.
        assert_ne!(setting.value(&usual), setting.value(&other), "{}", setting.name);
        for (from, to) in [(&usual, &other), (&other, &usual)] {
            let mut changed = from.clone();
            let text = setting.value(to).to_string();
            (setting.parse(&text).unwrap().edit)(&mut changed);

            assert_eq!(setting.value(&changed), setting.value(to), "{}", setting.name);
            assert!(!setting.report(&changed).meaning.is_empty());

            // A layout of zones gives the number of nodes too.
            let is_layout = |name| ["nodes", "zones"].contains(&name);
            let is_tied = |it: &Setting| is_layout(it.name) && is_layout(setting.name);
            for other in SETTINGS.iter().filter(|it| !it.overlaps(setting) && !is_tied(it)) {
                let what = format!("{} moves {}", setting.name, other.name);
                assert_eq!(other.value(&changed), other.value(from), "{what}");
            }
        }
    }
}

#[test]
fn choices_are_valid() {
    for setting in SETTINGS {
        for choice in setting.choices {
            assert!(setting.parse(choice).is_ok(), "{} {choice}", setting.name);
        }
    }
}

#[test]
fn order_of_flags_does_not_matter() {
    for (first, second) in [
        ("--queue 5", "--capacity 10"),
        ("--read all", "--consistency one"),
        ("--nodes 7", "--zones 3"),
    ] {
        assert_eq!(config(&format!("{first} {second}")), config(&format!("{second} {first}")));
    }
    assert_eq!(config("--queue 5 --capacity 10").capacity.unwrap().queue, 5);
    assert_eq!(config("--read all --consistency one"), config("--read all --write one"));
}

#[test]
fn first_source_wins_over_shorthands() {
    let merged = |first, second| overrides(first).or(overrides(second)).apply(&defaults()).unwrap();
    assert_eq!(merged("--consistency one", "--read all"), config("--consistency one"));
    assert_eq!(merged("--read all", "--consistency one"), config("--read all --write one"));
}

#[test]
fn zones_adjust_the_nodes() {
    let nodes = ["--zones 3,3,3", "--zones 5", "--zones 2"].map(|flags| config(flags).nodes);
    assert_eq!(nodes, [9, 5, 3]);
}
