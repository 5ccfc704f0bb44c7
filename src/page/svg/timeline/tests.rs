use kvsim_core::types::Time;

use super::*;

fn drawn(operations: Vec<RecordedOp>, faults: Vec<HistoryFault>) -> String {
    let history = RecordedHistory { operations, faults, ..RecordedHistory::default() };
    timeline(&history, &history.judge().violations).unwrap().svg.to_string()
}

fn at(ms: u64) -> Moment {
    Moment { tick: ms + 1, time: Time(ms * 1_000) }
}

/// Returns a request that takes a millisecond.
fn request(ms: u64, node: &str, action: Action, outcome: OpStatus) -> RecordedOp {
    let operation = RecordedOp::between(0, 0, b"k", action, outcome);
    RecordedOp { node: Some(node.into()), start: at(ms), end: at(ms + 1), ..operation }
}

fn write(ms: u64, node: &str, outcome: OpStatus) -> RecordedOp {
    request(ms, node, Action::Write(Some((*b"1").into())), outcome)
}

fn fault(name: &str, from_ms: u64, to_ms: u64) -> HistoryFault {
    HistoryFault { fault: name.to_owned(), from: at(from_ms), to: Some(at(to_ms)) }
}

#[test]
fn faults_and_requests_lie_at_their_times() {
    let operations = vec![
        write(0, "n1", OpStatus::Ok),
        write(3_000, "n2", OpStatus::Failed),
        write(6_000, "n2", OpStatus::Indeterminate),
        request(7_999, "n1", Action::Read(None), OpStatus::Ok),
    ];
    let svg = drawn(operations, vec![fault("n2 <down>", 2_000, 4_000)]);
    let x = |second: f64| LEFT + (RIGHT - LEFT) * second / 8.0;
    let begins_at = |color: &str, second: f64| {
        svg.lines().any(|line| {
            line.contains(color) && line.starts_with(&format!("<path d=\"M{:.1} ", x(second)))
        })
    };

    assert!(begins_at(DONE, 0.0), "{svg}");
    assert!(begins_at(SHADE, 2.0), "{svg}");
    assert!(begins_at(FAILED, 3.0), "{svg}");
    assert!(begins_at(INDETERMINATE, 6.0), "{svg}");
    assert!(svg.contains(&format!("H{:.1}V", x(4.0))), "{svg}");

    for text in [
        "n2 &lt;down&gt;",
        "n2: 0 done, 1 failed, 1 indeterminate",
        "operations of the proof",
        ">seconds<",
    ] {
        assert!(svg.contains(text), "{text}: {svg}");
    }
}

#[test]
fn initial_value_is_no_request() {
    let initial = request(0, "n1", Action::Initial(None), OpStatus::Ok);
    let svg = drawn(vec![initial, write(5, "n1", OpStatus::Ok)], Vec::new());
    assert!(svg.contains("n1: 1 done"), "{svg}");
}

#[test]
fn long_history_gives_small_picture() {
    let writes = (0..2_000).map(|number| write(number * 10, &format!("n{number}"), OpStatus::Ok));
    let faults =
        (0..2_000).map(|number| fault(&format!("n{number}"), number * 10, number * 10 + 2));
    let svg = drawn(writes.collect(), faults.collect());

    assert!(svg.len() < 30_000, "{} bytes", svg.len());
    assert!(svg.contains("1,984 other faults"), "{svg}");
    assert!(svg.contains("other nodes: 1,988 done"), "{svg}");
}

#[test]
fn any_times_give_an_axis() {
    let late = drawn(vec![write(86_400_123, "n1", OpStatus::Ok)], Vec::new());
    assert!(late.contains("seconds after 86,400 s"), "{late}");
    assert!(late.contains(">0.123"), "{late}");

    let instant =
        drawn(vec![RecordedOp { end: at(7), ..write(7, "n1", OpStatus::Ok) }], Vec::new());
    for svg in [late, instant] {
        assert!(!svg.contains("NaN"), "{svg}");
        assert!(!svg.contains("inf"), "{svg}");
    }

    assert!(timeline(&RecordedHistory::default(), &[]).is_none());
}
