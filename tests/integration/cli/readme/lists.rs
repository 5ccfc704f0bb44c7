//! Generates the guide's lists from the constants of the code.

use kvsim::command::wrap::fold;
use kvsim_core::protocol::election::ELECTION_BOUND;
use kvsim_core::protocol::membership::MembershipOptions;
use kvsim_core::types::Duration;
use kvsim_sim::record::trace::EventKind;

/// What lists there are, sorted.
pub(crate) const NAMES: [&str; 2] = ["bounds", "kinds of events"];

/// The list of that name, in Markdown.
pub(crate) fn named(name: &str) -> Option<String> {
    match name {
        "bounds" => Some(bounds()),
        "kinds of events" => {
            Some(EventKind::ALL.iter().map(|kind| item(kind.name(), kind.meaning())).collect())
        }
        _ => None,
    }
}

/// In what time the nodes notice and agree, by the bounds that the machines promise.
fn bounds() -> String {
    let options = MembershipOptions::default();
    let seconds =
        |time: Duration| format!("{:.1} s", time.as_micros().div_ceil(100_000) as f64 / 10.0);
    let rows: [(&str, [Duration; 2]); 4] = [
        (
            "all connected nodes have heard some news",
            [3, 100].map(|nodes| options.dissemination(nodes)),
        ),
        (
            "all connected nodes know that a node is dead",
            [3, 100].map(|nodes| options.detection_bound(nodes)),
        ),
        ("a majority of the voters has a leader", [ELECTION_BOUND; 2]),
        ("all views agree after a partition", [3, 100].map(|nodes| options.healing_bound(nodes))),
    ];
    let rows = rows
        .map(|(what, [few, many])| format!("| {what} | {} | {} |\n", seconds(few), seconds(many)));
    format!("| at the latest after | 3 nodes | 100 nodes |\n|---|--:|--:|\n{}", rows.concat())
}

/// An item of a list. Brackets would make links, and `<` tags.
fn item(name: &str, text: &str) -> String {
    let text = text.replace('[', "(").replace(']', ")");
    assert!(!text.contains('<'), "{text}");
    let lines = fold(&format!("- `{name}`: {text}"), WIDTH, 2);
    lines.join("\n") + "\n"
}

const WIDTH: usize = 80;
