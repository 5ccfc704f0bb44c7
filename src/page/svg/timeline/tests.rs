use kvsim_sim::history::{judge, read};

use super::*;

fn drawn(file: &str) -> String {
    let history = read(file, &mut |_| ()).unwrap();
    let verdict = judge(&history.operations, &mut |_| ());
    timeline(&history, &verdict.violations).unwrap().svg.to_string()
}

/// Returns the events of a request that takes a millisecond.
fn request(ms: u64, node: &str, function: &str, kind: &str) -> String {
    let value = if function == "write" { "1" } else { "nil" };
    let event = |kind, ms: u64| {
        format!(
            "{{:process 0 :type :{kind} :f :{function} :value {value} :node \"{node}\" :time {}}}\n",
            ms * 1_000_000
        )
    };
    event("invoke", ms) + &event(kind, ms + 1)
}

fn fault(ms: u64, function: &str, name: &str) -> String {
    format!("{{:process :nemesis :f :{function}-fault :value \"{name}\" :time {}}}\n", ms * 1_000_000)
}

#[test]
fn faults_and_requests_lie_at_their_times() {
    let file = [
        request(0, "n1", "write", "ok"),
        fault(2_000, "start", "n2 <down>"),
        request(3_000, "n2", "write", "fail"),
        fault(4_000, "stop", "n2 <down>"),
        request(6_000, "n2", "write", "info"),
        request(7_999, "n1", "read", "ok"),
    ];
    let svg = drawn(&file.concat());
    let x = |second: f64| LEFT + (RIGHT - LEFT) * second / 8.0;
    let begins_at = |color: &str, second: f64| {
        svg.lines().any(|line| line.contains(color) && line.starts_with(&format!("<path d=\"M{:.1} ", x(second))))
    };
    assert!(begins_at(DONE, 0.0) && begins_at(SHADE, 2.0) && begins_at(FAILED, 3.0), "{svg}");
    assert!(begins_at(INDETERMINATE, 6.0) && svg.contains(&format!("H{:.1}V", x(4.0))), "{svg}");
    for text in ["n2 &lt;down&gt;", "n2: 0 done, 1 failed, 1 indeterminate", "operations of the proof", ">seconds<"] {
        assert!(svg.contains(text), "{text}: {svg}");
    }
}

#[test]
fn initial_value_is_no_request() {
    let svg = drawn(
        &(request(0, "n1", "initial", "ok") + &request(5, "n1", "write", "ok") + &request(9, "n1", "read", "ok")),
    );
    assert!(svg.contains("n1: 2 done"), "{svg}");
}

#[test]
fn long_history_gives_small_picture() {
    let step = |number: u64| {
        let (ms, name) = (number * 10, format!("n{number}"));
        fault(ms, "start", &name) + &request(ms, &name, "write", "ok") + &fault(ms + 2, "stop", &name)
    };
    let svg = drawn(&String::from_iter((0..2_000).map(step)));
    assert!(svg.len() < 30_000, "{} bytes", svg.len());
    assert!(svg.contains("1,984 other faults") && svg.contains("other nodes: 1,988 done"), "{svg}");
}

#[test]
fn any_times_give_an_axis() {
    let since_1970 = drawn(&request(1_700_000_000_123, "n1", "write", "ok"));
    assert!(since_1970.contains("seconds after 1,700,000,000 s") && since_1970.contains(">0.123"), "{since_1970}");
    let untimed = drawn("{:process :nemesis :f :start :time 5} {:process 0 :type :invoke :f :read}");
    assert!(untimed.contains("the history has no times") && untimed.contains("all requests: 0 done"), "{untimed}");
    let instant = drawn("{:process :nemesis :f :start} {:process 0 :type :invoke :f :read :time 7}");
    assert!([since_1970, untimed, instant].iter().all(|svg| !svg.contains("NaN") && !svg.contains("inf")));
    assert!(timeline(&RecordedHistory::default(), &[]).is_none());
}
