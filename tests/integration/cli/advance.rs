//! `advance` does not change the run, and its summary stays short. The wording is in the golden
//! script `advance_reports`.

use super::{json, run, text};

/// Returns the lines of the summary, which are the only indented ones.
fn summary(commands: &str, nodes: &str) -> Vec<String> {
    let output = text(&run(commands, &["--nodes", nodes, "--vnodes", "4"]).stdout);
    output.lines().filter(|line| line.starts_with("  ")).map(str::to_owned).collect()
}

#[test]
fn split_advance_gives_the_same_run() {
    for start in ["put a 1", "clients --rate 200; kill node2", "config capacity 50; clients 9"] {
        let [whole, parts, uneven] = [
            "advance 3s; ".to_owned(),
            "advance 100ms; ".repeat(30),
            "advance 7ms; goto 1s; advance 3s; goto 3s; ".to_owned(),
        ]
        .map(|advances| {
            let (replies, _) = json(&format!("{start}; {advances}goto 4s; clock"), &[]);
            replies.into_iter().skip_while(|reply| reply["command"] != "clock").collect::<Vec<_>>()
        });
        assert_eq!(whole[0]["virtual_us"], 4_000_000);
        assert_eq!((&whole, &whole), (&parts, &uneven));
    }
}

#[test]
fn large_cluster_gets_few_lines() {
    let kills: String = (20..30).map(|node| format!("kill node{node}; ")).collect();
    let lines = summary(&format!("{kills}advance 20s"), "30");

    let dead = "all other running nodes marked node20, node21, node22 and 7 more as dead";
    assert!(lines.iter().any(|line| line.ends_with(dead)), "{lines:#?}");
    assert!(lines.len() <= 4, "{lines:#?}");
}

#[test]
fn long_unrest_gets_few_lines() {
    let lines = summary("drop 50%; advance 1m", "5");

    assert!(lines.iter().any(|line| line.contains(" elections")), "{lines:#?}");
    assert!(lines.len() <= 8, "{lines:#?}");
}

/// Under heavy loss, nodes mark each other as dead and take that back.
#[test]
fn summary_agrees_with_final_views() {
    let mut deaths = 0;
    for seconds in [20, 25, 30, 35] {
        let commands = format!("drop 93%; advance {seconds}s");
        let (objects, _) = json(&format!("{commands}; members"), &["--vnodes", "4"]);
        let views = objects.last().and_then(|it| it["members"].as_array()).expect("the views");

        for line in summary(&commands, "3").iter().filter(|line| line.ends_with(" as dead")) {
            let (observers, nodes) = line.split_once(" marked ").expect("a verdict");
            for view in views {
                let [node, observer] = ["id", "as_seen_by"].map(|it| view[it].as_str().expect(it));
                if observers.contains(observer) && nodes.contains(node) && node != observer {
                    assert_eq!(view["state"], "down", "{line}");
                    deaths += 1;
                }
            }
        }
    }
    assert!(deaths > 0);
}
