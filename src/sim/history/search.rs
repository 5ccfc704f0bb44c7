//! Decides whether one key is linearizable.
//!
//! If all written values are unique, the [`zones`] check takes O(n log n). With conditions,
//! increments, deletes or repeated values the problem is NP-complete. Then a depth-first search
//! looks for an order (Wing and Gong, 1993), and memoises visited states (Lowe, "Testing for
//! Linearizability", 2017). It gives up when its budget is spent.
//!
//! The search builds an order of the key's [accesses](Access), one step at a time. A *done* access
//! has completed, and must be in the order. An *indeterminate* write has an unknown outcome, so it
//! may take effect at any time after its start, or never. The key is linearizable if all done
//! accesses can be placed.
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
    /// The indeterminate writes, keyed by written value and then by expected value (`None` if
    /// unconditional). Each list is sorted by start.
    indeterminate: BTreeMap<ValueId, BTreeMap<Option<ValueId>, Vec<Access>>>,
    /// The indeterminate increments, keyed by amount and sorted by start.
    increments: BTreeMap<i64, Vec<Access>>,
}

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
    /// The first `admitted` accesses of [`Search::done`] have taken effect or are `open`. The rest
    /// start too late to be next.
    admitted: usize,
    /// The sorted indices into [`Search::done`] of the accesses that may be next. They all overlap
    /// in time.
    open: Vec<usize>,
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
        let position = Position { value: ValueId::Nil, admitted: 0, open: Vec::new() };
        let mut first = State { position, used: Vec::new() };
        self.admit(&mut first.position);

        // For each position, the sets of indeterminate writes with which it was reached.
        let mut visited: HashMap<Position, Vec<Vec<usize>>> = HashMap::new();
        // The DFS stack: each state with its untried steps.
        let mut path: Vec<(State, Vec<Step>)> = Vec::new();
        let mut next = Some(first);
        while let Some(state) = next {
            if state.position.open.is_empty() {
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
                let steps = self.steps(&state, budget);
                path.push((state, steps));
            }
            next = self.next_state(&mut path);
        }
        Decision::NotLinearizable
    }

    /// Takes an untried step from the deepest state on the path that has one, and returns the state
    /// after it. Returns `None` once all steps are tried.
    fn next_state(&self, path: &mut Vec<(State, Vec<Step>)>) -> Option<State> {
        loop {
            let (state, steps) = path.last_mut()?;
            if let Some(step) = steps.pop() {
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
        let deadline = self.deadline(open);
        let mut needed_values: Vec<ValueId> =
            open.iter().flat_map(|index| self.done[*index].found()).collect();

        // Returns the earliest unused one of some equivalent writes, if it can be next.
        let mut next_unused = |equivalents: &[Access]| {
            // The used ones are always the earliest.
            let used_count =
                equivalents.partition_point(|write| state.used.binary_search(&write.index).is_ok());
            budget.spend(1);
            equivalents.get(used_count).copied().filter(|write| write.start <= deadline)
        };

        // An increment can help only if an open access needs another value than the current one.
        let mut steps = Vec::new();
        if needed_values.iter().any(|needed| needed != value) {
            let increments: Vec<_> = self
                .increments
                .values()
                .filter_map(|equivalents| next_unused(equivalents))
                .collect();
            // Increments may lead from any number to the one that is needed, so every written
            // number is needed too. Numbers sort before the other values.
            if !increments.is_empty() {
                let written_values = self.indeterminate.keys();
                needed_values.extend(written_values.take_while(|value| value.number().is_some()));
            }
            for increment in &increments {
                if let Some(writes) = increment.apply(*value) {
                    steps.push(Step::Indeterminate { index: increment.index, writes });
                }
            }
        }

        // Work backwards from each needed value to the writes that could store it now.
        let mut visited = BTreeSet::from([*value]);
        while let Some(writes) = needed_values.pop() {
            if !visited.insert(writes) {
                continue;
            }
            let Some(by_expected) = self.indeterminate.get(&writes) else { continue };
            for (&reads, equivalents) in by_expected {
                let Some(write) = next_unused(equivalents) else { continue };
                match reads {
                    // Another indeterminate write may provide the value that this compare-and-set
                    // expects.
                    Some(expected) if expected != *value => needed_values.push(expected),
                    _ => steps.push(Step::Indeterminate { index: write.index, writes }),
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
                self.admit(&mut next.position);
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
    fn admit(&self, position: &mut Position) {
        let mut deadline = self.deadline(&position.open);
        while let Some(access) = self.done.get(position.admitted)
            && access.start <= deadline
        {
            deadline = deadline.min(access.end);
            position.open.push(position.admitted);
            position.admitted += 1;
        }
    }

    /// Returns the earliest end of the `open` accesses. An access that starts later cannot be next.
    fn deadline(&self, open: &[usize]) -> u64 {
        open.iter().map(|index| self.done[*index].end).min().unwrap_or(NEVER)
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
