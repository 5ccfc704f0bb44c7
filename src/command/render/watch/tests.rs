use kvsim_sim::api::{
    ActivityKind, Fault, Latencies, MemberState, NodeReport, NodeState, StatusReport,
};

use super::*;

const TERMINAL: TextStyle = TextStyle { terminal: true, color: false, width: 79 };

/// Returns `nodes` of a cluster whose last node is down.
fn nodes(count: usize) -> CommandResult {
    let status = |number| {
        let (state, belief) = if number == count {
            (NodeState::Down, MemberState::Down)
        } else {
            (NodeState::Up, MemberState::Up)
        };
        StatusReport {
            node: NodeReport { id: format!("node{number}"), state, ..NodeReport::default() },
            is_leader: number == 2,
            seen_as: [(belief, count - 1)].into(),
            ..StatusReport::default()
        }
    };
    let network_faults = vec![Fault::Drop { percent: 1.0 }];
    Ok(Response::Nodes { nodes: (1..=count).map(status).collect(), network_faults, change: None })
}

fn sample(successes: u64, failures: u64, p99_ms: Option<u64>) -> Option<ClientsSample> {
    let p99 = p99_ms.map(Duration::from_millis);
    let ran = Duration::from_millis(500);
    let latencies = Latencies { p99, ..Latencies::default() };
    Some(ClientsSample { ran, successes, failures, latencies, ..ClientsSample::default() })
}

fn frame() -> Frame {
    let kind = ActivityKind::Elected { leader: "node2".to_owned(), elections: 1 };
    let activity = vec![Activity { at: Time(518_000), kind }];
    let mut frame = Frame { now: Some(Time(2_000_000)), activity, ..Frame::default() };
    frame.add_sample(sample(50, 0, Some(2)));
    frame.add_sample(sample(0, 50, None));
    frame.add_sample(sample(25, 25, Some(70)));
    frame.add_sample(sample(49, 1, Some(2)));
    frame
}

fn screen(frame: &Frame, result: &CommandResult, height: usize) -> String {
    frame.lines(result, TERMINAL, TimeBase::Virtual, height).join("\n")
}

#[test]
fn large_cluster_shows_its_troubled_nodes() {
    insta::assert_snapshot!(screen(&frame(), &nodes(100), 16));
}

#[test]
fn frame_fits_every_window() {
    let lines = (0..100).map(|number| number.to_string()).collect();
    for result in [nodes(3), nodes(100), Ok(Response::Demonstrated(lines))] {
        for (width, height) in
            [1, 20, 39, 79].into_iter().flat_map(|width| (1..30).map(move |height| (width, height)))
        {
            let style = TextStyle { width, ..TERMINAL };
            let lines = frame().lines(&result, style, TimeBase::Virtual, height);
            assert!(lines.len() <= height, "{lines:#?}");
            assert!(lines.last().unwrap().contains("Ctrl-C"), "{lines:#?}");
        }
    }
}

#[test]
fn ended_clients_scroll_out() {
    let mut frame = frame();
    frame.add_sample(None);
    assert!(screen(&frame, &nodes(3), 24).contains("goodput         -  █▁▅█\n"));

    for _ in 0..1_000 {
        frame.add_sample(None);
    }
    assert!(!screen(&frame, &nodes(3), 24).contains("goodput"));
    assert_eq!(frame.samples.len(), MAX_SAMPLES);
}

#[test]
fn slow_simulation_says_its_speed() {
    let frame = Frame { speed: Some(0.25), ..frame() };
    assert!(screen(&frame, &nodes(3), 24).contains("2.000 s at 25.0% speed."));
}

#[test]
fn colour_marks_only_trouble() {
    let style = TextStyle { color: true, ..TERMINAL };
    let lines = Frame::default().lines(&nodes(3), style, TimeBase::Virtual, 24);
    assert!(lines[1].starts_with("node1"), "{lines:?}");
    assert!(lines[3].starts_with("\x1b[31mnode3"), "{lines:?}");
    assert!(lines[4].starts_with("\x1b[33mNetwork faults"), "{lines:?}");
}
