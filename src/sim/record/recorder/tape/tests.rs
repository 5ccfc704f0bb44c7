use super::*;
use crate::api::recording::MarkKind;

const PAGE_CODE: &str = include_str!("../../../../page/page.html");

/// Records an operation of about 1 KB.
fn operate(tape: &mut Tape, op: u64, marked: Option<(Pool, MarkKind)>) {
    let (id, at) = (GroupId::Operation(op), Time(op * 1_000));
    tape.start_operation(op, false);
    tape.add_to_group(id, at, || RecordedEvent::Command { text: "x".repeat(900) });
    tape.end_operation(op, None);
    if let Some((pool, kind)) = marked {
        tape.offer_to_pool(id, pool);
        tape.add_to_group(id, at, || RecordedEvent::Mark {
            kind,
            text: String::new(),
            key: None,
            ops: vec![op],
        });
    }
}

fn marks(tape: &Tape, wanted: MarkKind) -> u64 {
    let is_wanted = |timed: &TimedEvent| {
        matches!(
            timed.event,
            RecordedEvent::Mark { kind, .. } if kind == wanted
        )
    };
    tape.events(Time(u64::MAX)).filter(is_wanted).count() as u64
}

#[test]
fn marked_operations_displace_plain_samples() {
    // The marked operations alone nearly fill the budget.
    let marked = (BUDGET_BYTES as u64 - 40_000) / 1_000;
    let mut tape = Tape::default();
    (0..marked * 4).for_each(|op| {
        operate(&mut tape, op, (op % 4 == 0).then_some((Pool::Stale, MarkKind::Stale)))
    });
    assert_eq!((marks(&tape, MarkKind::Stale), tape.only_counted()), (marked, 0));
}

#[test]
fn budget_leaves_room_for_the_rest_of_a_saved_page() {
    let counts_and_transcript = 60_000;
    let bytes = BUDGET_BYTES + PAGE_CODE.len() + counts_and_transcript;
    assert!(bytes <= 1_000_000, "{bytes} bytes: lower BUDGET_BYTES, or shrink the page");
}

#[test]
fn ten_minute_recording_fits_size_limit() {
    let mut tape = Tape::default();
    for ms in 0..600_000_u64 {
        let at = Time(ms * 1_000);
        tape.count(at, Activity { ok: 10, ..Activity::default() });
        match (ms % 200, ms % 3_000, ms % 60_000) {
            (0, ..) => operate(&mut tape, ms, Some((Pool::Stale, MarkKind::Stale))),
            (_, 1, _) => {
                _ = tape.add_permanent(at, [RecordedEvent::Command { text: "state".repeat(200) }])
            }
            (.., 2) => operate(&mut tape, ms, Some((Pool::Lost, MarkKind::Lost))),
            _ => {}
        }
    }
    let events: usize = tape.events(Time(u64::MAX)).map(|timed| json_len(&timed.event)).sum();
    let bytes = PAGE_CODE.len() + events;

    assert!(bytes < 995_000, "{bytes}");
    assert_eq!(
        (marks(&tape, MarkKind::Lost), marks(&tape, MarkKind::Stale) + tape.only_counted()),
        (10, 3_000)
    );
}
