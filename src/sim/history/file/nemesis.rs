//! Extracts faults from the events of `nemesis`, Jepsen's fault-injection process.
//!
//! kvsim's own events name the fault that they start or stop. Jepsen tests choose their own event names, so matching
//! relies on conventions. An unrecognised event becomes an instantaneous fault, never an error.

use std::collections::{BTreeMap, BTreeSet};

use kvsim_core::types::Time;

use super::{Datum, Event, Place};
use crate::history::{FULL, HistoryFault, LEFT_OUT, Moment, Omissions, START_FAULT, STOP_FAULT};

/// The relevant fields of a nemesis event.
pub(super) struct NemesisEvent {
    function: String,
    value: Option<String>,
    moment: Moment,
}

impl NemesisEvent {
    /// Returns `None` for an event without `f`. Inherits the tick of the `last` client event, and its time if needed.
    pub fn new(event: &Event, last: Option<Place>) -> Option<NemesisEvent> {
        let own_time = if let Datum::Number(time) = event.time { Some(time) } else { None };
        let time = own_time.or(last.and_then(|last| last.nanoseconds)).map(|nanoseconds| Time(nanoseconds / 1_000));
        let text = |datum: &Datum| datum.is_some().then(|| datum.text());
        let moment = Moment { tick: last.map_or(1, |last| last.number), time };
        Some(NemesisEvent { function: text(&event.function)?, value: text(&event.value), moment })
    }
}

/// Removes the events that describe a saved history's omissions, and returns those omissions.
pub(super) fn take_omissions(events: &mut Vec<NemesisEvent>) -> Omissions {
    let left_out = events.extract_if(.., |event| event.function == LEFT_OUT);
    let inexpressible_keys = left_out.map(|event| event.value.unwrap_or_default().as_bytes().into()).collect();
    let is_full = events.extract_if(.., |event| event.function == FULL).count() > 0;
    Omissions { inexpressible_keys, shared_keys: Vec::new(), is_full }
}

/// Returns the faults, in the order of their first events.
pub(super) fn faults(events: &[NemesisEvent]) -> Vec<HistoryFault> {
    let functions: BTreeSet<&str> = events.iter().map(|event| &*event.function).collect();
    let mut faults: Vec<HistoryFault> = Vec::new();
    // The indices of the active faults, keyed by each event that would end them.
    let mut open: BTreeMap<String, Vec<usize>> = BTreeMap::new();

    for step in steps(events) {
        let (first, last) = (&step[0], &step[step.len() - 1]);
        let function = &*first.function;
        let mut values: Vec<&str> = step.iter().filter_map(|event| event.value.as_deref()).collect();
        values.dedup();
        let details = values.join(" ");

        let ending = if function == STOP_FAULT { format!("{STOP_FAULT} {details}") } else { function.to_owned() };
        for index in open.remove(&ending).unwrap_or_default() {
            faults[index].to.get_or_insert(last.moment);
        }
        if is_remedy(function, &functions) {
            continue;
        }

        let (fault, endings) = match function.strip_prefix("start-") {
            Some(_) if function == START_FAULT => (details.clone(), vec![format!("{STOP_FAULT} {details}")]),
            Some(kind) => (format!("{kind} {details}"), vec![format!("stop-{kind}")]),
            None if function == "start" => (format!("fault {details}"), vec!["stop".to_owned()]),
            None => (format!("{function} {details}"), remedies(function, &functions)),
        };
        let to = endings.is_empty().then_some(first.moment);
        for ending in endings {
            open.entry(ending).or_default().push(faults.len());
        }
        faults.push(HistoryFault { fault: fault.trim_end().to_owned(), from: first.moment, to });
    }
    faults
}

/// Groups the events. Jepsen records each step twice, when it begins and when it is done. kvsim records it once.
fn steps(events: &[NemesisEvent]) -> impl Iterator<Item = &[NemesisEvent]> {
    let is_own = |event: &NemesisEvent| [START_FAULT, STOP_FAULT].contains(&&*event.function);
    events.chunk_by(move |one, next| one.function == next.function && !is_own(one)).flat_map(|run| run.chunks(2))
}

/// Returns true if `function` ends faults, in a history that has these `functions`.
fn is_remedy(function: &str, functions: &BTreeSet<&str>) -> bool {
    // `start` begins a fault in tests that have `stop`. In others it starts the nodes again after a `kill`.
    if let Some(kind) = function.strip_prefix("start") {
        return functions.contains(&*format!("kill{kind}")) && !functions.contains(&*format!("stop{kind}"));
    }
    function.starts_with("stop-") || REMEDIES.iter().any(|(_, remedies)| remedies.contains(&function))
}

/// Returns the `functions` that end the fault `function`. With none, the fault counts as instantaneous.
fn remedies(function: &str, functions: &BTreeSet<&str>) -> Vec<String> {
    let known = REMEDIES.iter().filter(|(fault, _)| *fault == function).flat_map(|(_, remedies)| *remedies);
    let restart = function.strip_prefix("kill-").map(|kind| format!("start-{kind}"));
    let all = known.map(|remedy| (*remedy).to_owned()).chain(restart);
    all.filter(|remedy| functions.contains(&**remedy) && is_remedy(remedy, functions)).collect()
}

/// The usual faults whose `f` does not begin with `start`, and the events that end them.
const REMEDIES: &[(&str, &[&str])] = &[
    ("kill", &["start", "restart", "recover"]),
    ("pause", &["resume", "recover"]),
    ("partition", &["heal", "stop", "recover"]),
    ("isolate", &["heal", "stop", "recover"]),
];
