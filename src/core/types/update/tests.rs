use super::*;

fn version(time: u64) -> Version {
    Version { time: Time(time), ..Version::ZERO }
}

fn value(text: &str) -> Value {
    text.as_bytes().into()
}

/// Returns an entry that was written at 10, stored again at 20, and expires at 100.
fn entry(text: &str) -> Entry {
    Entry {
        lineage: Some(Lineage::new(version(10))),
        ..Entry::new(Some(value(text)), version(20), Some(Time(100)))
    }
}

#[test]
fn conditions_see_only_visible_values() {
    let conditions = [
        Condition::Absent,
        Condition::Present,
        Condition::Value(value("5")),
        Condition::Value(value("6")),
        Condition::Version(version(10)),
        Condition::Version(version(20)),
    ];
    let holding = |old: Option<&Entry>, now| {
        conditions.clone().map(|condition| {
            KeyChange::Write { value: None, condition }.apply(old, now, None).is_ok()
        })
    };

    assert_eq!(holding(Some(&entry("5")), Time(99)), [false, true, true, false, true, false]);
    assert_eq!(holding(Some(&entry("5")), Time(100)), [true, false, false, false, false, false]);
    assert_eq!(holding(None, Time(0)), [true, false, false, false, false, false]);
}

#[test]
fn increment_keeps_a_running_ttl() {
    let add = |text, by, now| KeyChange::Increment(by).apply(Some(&entry(text)), Time(now), None);
    assert_eq!(add("5", -7, 99), Ok((Some(value("-2")), Some(Time(100)))));
    assert_eq!(add("5", 1, 100), Ok((Some(value("1")), None)));
    assert_eq!(add("five", 1, 0), Err(Unchanged::NotANumber));
    assert_eq!(add("5", i64::MAX, 0), Err(Unchanged::Overflow { number: 5, by: i64::MAX }));
}

#[test]
fn lineage_forgets_its_oldest_ids() {
    let lineage =
        (2..=10).fold(Lineage::new(version(1)), |lineage, time| lineage.followed_by(version(time)));
    assert_eq!(lineage.ids(), (3..=10).rev().map(version).collect::<Vec<_>>());
    assert!(lineage.reaches(version(3)));
    assert!(!lineage.reaches(version(2)));
    assert!(Lineage::try_from((Vec::new(), None)).is_err());
    assert!(Lineage::try_from((vec![version(1); 9], None)).is_err());
}
