//! Decides whether one key is linearizable.
//!
//! If all written values are unique, the [`zones`] check takes O(n log n). With conditions,
//! increments, deletes or repeated values the problem is NP-complete. Then a depth-first search
//! looks for an order (Wing and Gong, 1993), and memoises visited states (Lowe, "Testing for
//! Linearizability", 2017). It gives up when its budget is spent.
//!
//! The search builds an order of the key's [accesses](Access), one step at a time, and backtracks
//! when no access can be next. The key is linearizable if all *done* (completed) accesses can be
//! placed. One of them can be next if it is *open*: no other unplaced one ended before it began.
//!
//! ```text
//! |----- write 1 -----|                At first, the write and the read of nil are open. If the
//!     |- read nil -|     |- read 1 -|  write goes first, the read cannot follow. If the read goes
//!                                      first, the write can. That opens the read of 1.
//! ```
//!
//! An *indeterminate* write may take effect at any time after its start, or never.
//!
//! Four rules prune the search without losing a valid order:
//! - A read that matches the current value takes effect at once. It changes nothing, so waiting
//!   cannot help.
//! - An indeterminate write takes effect only if another operation needs its value, or one derived
//!   from it by increments.
//! - Of several indeterminate writes with the same condition and effect, the earliest is taken.
//! - A state is skipped if it was already reached using a subset of the same indeterminate writes.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::register::{Access, NEVER, ValueId};
use super::zones;

/// The result for one key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Decision {
    Linearizable,
    NotLinearizable,
    /// The search has spent its budget.
    Undecided,
}

/// The remaining search budget. One unit is about one word stored or compared, so the budget bounds
/// both time and memory, and the result is the same on every machine.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    pub units: usize,
}

impl Budget {
    /// Returns the budget for a key with this many accesses: a few seconds, and more for a long
    /// history.
    pub fn for_accesses(accesses: usize) -> Budget {
        Budget { units: BASE_BUDGET + BUDGET_PER_ACCESS * accesses }
    }

    pub fn spend(&mut self, units: usize) {
        self.units = self.units.saturating_sub(units);
    }
}

/// Decides whether the accesses of one key are linearizable. They may be in any order.
pub fn decide(accesses: &[Access], budget: &mut Budget) -> Decision {
    match zones::is_linearizable(accesses) {
        Some(true) => Decision::Linearizable,
        Some(false) => Decision::NotLinearizable,
        None => Search::new(accesses).run(budget),
    }
}

/// The accesses of a key, arranged for the search.
struct Search {
    /// The completed accesses, sorted by start.
    done: Vec<Access>,
    /// The indeterminate writes other than increments, by the value that they write.
    indeterminate: BTreeMap<ValueId, WritesByExpected>,
    /// The indeterminate increments, keyed by amount and sorted by start.
    increments: BTreeMap<i64, Vec<Access>>,
}

/// Writes by the value that they expect (`None` if unconditional). Each list is sorted by start.
type WritesByExpected = BTreeMap<Option<ValueId>, Vec<Access>>;

/// A point in the search: the result of putting some accesses in order.
#[derive(Clone)]
struct State {
    position: Position,
    /// The [`Access::index`] of each indeterminate write that has taken effect, ascending.
    used: Vec<usize>,
}

/// The done accesses that have taken effect, and the value of the key after them.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Position {
    value: ValueId,
    /// The index of the first access in [`Search::done`] that starts too late to be open. Those
    /// before it have taken effect or are open.
    next_to_open: usize,
    /// The sorted indices into [`Search::done`] of the open accesses.
    open: Vec<usize>,
}

/// A state on the search's stack, with the steps from it that are still to be tried.
struct Branch {
    state: State,
    untried: Vec<Step>,
}

/// The access that takes effect next.
#[derive(Clone, Copy)]
enum Step {
    /// The access at this index in [`Search::done`].
    Done(usize),
    /// The indeterminate write with this [`Access::index`], and the value that it `writes`.
    Indeterminate { index: usize, writes: ValueId },
}

impl Search {
    fn new(accesses: &[Access]) -> Search {
        let mut by_start = accesses.to_vec();
        by_start.sort_by_key(|access| access.start);

        let mut search = Search {
            done: Vec::new(),
            indeterminate: BTreeMap::new(),
            increments: BTreeMap::new(),
        };
        for access in by_start {
            if access.is_done() {
                search.done.push(access);
            } else if let Some(by) = access.adds {
                search.increments.entry(by).or_default().push(access);
            } else if let Some(value) = access.writes {
                let by_expected = search.indeterminate.entry(value).or_default();
                by_expected.entry(access.reads).or_default().push(access);
            }
        }
        search
    }

    fn run(&self, budget: &mut Budget) -> Decision {
        let position = Position { value: ValueId::Nil, next_to_open: 0, open: Vec::new() };
        let mut first = State { position, used: Vec::new() };
        self.open_more(&mut first.position);

        // For each position, the sets of indeterminate writes with which it was reached.
        let mut visited: HashMap<Position, Vec<Vec<usize>>> = HashMap::new();
        let mut path: Vec<Branch> = Vec::new();
        let mut next = Some(first);
        while let Some(state) = next {
            let are_all_placed = state.position.open.is_empty();
            if are_all_placed {
                return Decision::Linearizable;
            }
            if budget.units == 0 {
                return Decision::Undecided;
            }

            let visits = visited.entry(state.position.clone()).or_default();
            let comparison_cost = state.used.len() * (1 + visits.len());
            budget.spend(STATE_COST + state.position.open.len() + comparison_cost);

            let is_redundant = visits.iter().any(|used| is_subset(used, &state.used));
            if !is_redundant {
                visits.push(state.used.clone());
                let untried = self.steps(&state, budget);
                path.push(Branch { state, untried });
            }
            next = self.next_state(&mut path);
        }
        Decision::NotLinearizable
    }

    /// Takes an untried step from the deepest state on the path that has one, and returns the state
    /// after it. Returns `None` once all steps are tried.
    fn next_state(&self, path: &mut Vec<Branch>) -> Option<State> {
        loop {
            let Branch { state, untried } = path.last_mut()?;
            if let Some(step) = untried.pop() {
                return Some(self.after(state, step));
            }
            path.pop();
        }
    }

    /// Returns the steps that are possible in `state`, the most promising last.
    fn steps(&self, state: &State, budget: &mut Budget) -> Vec<Step> {
        let Position { value, open, .. } = &state.position;
        let matches = |index: &usize| self.done[*index].apply(*value).is_some();
        let mut possible: Vec<usize> = open.iter().copied().filter(matches).collect();

        // A matching read is taken at once, and no alternative is tried.
        if let Some(&read) = possible.iter().find(|index| self.done[**index].writes.is_none()) {
            return vec![Step::Done(read)];
        }

        // The access that ends first is the most urgent. Indeterminate writes are the last resort.
        possible.sort_by_key(|index| std::cmp::Reverse(self.done[*index].end));
        let mut steps = self.indeterminate_steps(state, budget);
        steps.extend(possible.into_iter().map(Step::Done));
        steps
    }

    /// Returns the indeterminate writes that are possible now, and that lead to a value which an
    /// open access needs.
    fn indeterminate_steps(&self, state: &State, budget: &mut Budget) -> Vec<Step> {
        let Position { value, open, .. } = &state.position;
        let mut picker = WritePicker { used: &state.used, deadline: self.deadline(open), budget };
        let mut needed: Vec<ValueId> =
            open.iter().flat_map(|index| self.done[*index].found()).collect();

        // An increment can help only if an open access needs another value than the current one.
        let mut increments = Vec::new();
        if needed.iter().any(|needed| needed != value) {
            increments.extend(self.increments.values().filter_map(|equal| picker.pick(equal)));
        }
        // Increments may lead from any number to the one that is needed, so every written number is
        // needed too. Numbers sort before the other values.
        if !increments.is_empty() {
            needed.extend(self.indeterminate.keys().take_while(|value| value.number().is_some()));
        }

        let mut steps = Vec::new();
        for increment in increments {
            if let Some(writes) = increment.apply(*value) {
                steps.push(Step::Indeterminate { index: increment.index, writes });
            }
        }
        steps.extend(self.steps_towards(needed, *value, &mut picker));
        steps
    }

    /// Works backwards from each `needed` value to the indeterminate writes that lead to it, and
    /// that can replace the `current` value.
    fn steps_towards(
        &self,
        mut needed: Vec<ValueId>,
        current: ValueId,
        picker: &mut WritePicker,
    ) -> Vec<Step> {
        let mut steps = Vec::new();
        let mut visited = BTreeSet::from([current]);
        while let Some(value) = needed.pop() {
            if !visited.insert(value) {
                continue;
            }
            let Some(by_expected) = self.indeterminate.get(&value) else { continue };
            for equal_writes in by_expected.values() {
                let Some(write) = picker.pick(equal_writes) else { continue };
                match write.reads {
                    // Another indeterminate write may provide what this compare-and-set expects.
                    Some(expected) if expected != current => needed.push(expected),
                    _ => steps.push(Step::Indeterminate { index: write.index, writes: value }),
                }
            }
        }
        steps
    }

    /// Returns the state after `step` has taken effect.
    fn after(&self, state: &State, step: Step) -> State {
        let mut next = state.clone();
        match step {
            Step::Done(index) => {
                next.position.value = self.done[index].writes.unwrap_or(state.position.value);
                next.position.open.retain(|open| *open != index);
                self.open_more(&mut next.position);
            }
            Step::Indeterminate { index, writes } => {
                next.position.value = writes;
                let slot = state.used.partition_point(|used| *used < index);
                next.used.insert(slot, index);
            }
        }
        next
    }

    /// Opens the accesses that start before any open one has ended.
    fn open_more(&self, position: &mut Position) {
        let mut deadline = self.deadline(&position.open);
        while let Some(access) = self.done.get(position.next_to_open)
            && access.start <= deadline
        {
            deadline = deadline.min(access.end);
            position.open.push(position.next_to_open);
            position.next_to_open += 1;
        }
    }

    /// Returns the earliest end of the `open` accesses. An access that starts later cannot be next.
    fn deadline(&self, open: &[usize]) -> u64 {
        open.iter().map(|index| self.done[*index].end).min().unwrap_or(NEVER)
    }
}

/// Picks the indeterminate writes that can be next in one [`State`].
struct WritePicker<'a> {
    used: &'a [usize],
    deadline: u64,
    budget: &'a mut Budget,
}

impl WritePicker<'_> {
    /// Returns the earliest unused one of some writes with the same condition and effect, unless it
    /// starts after the deadline.
    fn pick(&mut self, writes: &[Access]) -> Option<Access> {
        self.budget.spend(1);
        // The used ones are always the earliest.
        let is_used = |write: &Access| self.used.binary_search(&write.index).is_ok();
        let first_unused = *writes.get(writes.partition_point(is_used))?;
        (first_unused.start <= self.deadline).then_some(first_unused)
    }
}

/// Returns true if `some` is a subset of `all`. Both must be sorted.
fn is_subset(some: &[usize], all: &[usize]) -> bool {
    let mut rest = all.iter();
    some.iter().all(|item| rest.any(|other| other == item))
}

/// The minimum budget, which uses up to about 500 MB.
const BASE_BUDGET: usize = 60_000_000;
/// Enough to visit a few states for each access, so that a long and easy history is decided.
const BUDGET_PER_ACCESS: usize = 200;
/// The fixed cost of a state, excluding its lists.
const STATE_COST: usize = 30;

#[cfg(test)]
mod tests;
