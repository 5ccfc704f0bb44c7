//! Judges a history of transactions by the cycles among their dependencies, as Elle does (Kingsbury
//! and Alvaro, "Elle: Inferring Isolation Anomalies from Experimental Observations", 2020; the
//! dependencies are those of Adya, 1999).
//!
//! Each write has a value of its own, so a read names the transaction that it depends on. The order
//! of a key's values is inferred: a write follows what its transaction has read of the key, and
//! what had been seen of the key before it began. If the dependencies and real time form a cycle,
//! no serial order explains the history: it is not strictly serializable.
//!
//! Caveat: a cycle is a proof, but its absence is none. Two writes that overlap, and that nobody
//! has read, have no known order.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// A transaction that has committed, or may have. A plain get or put is one too. Leave out those
/// that have failed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ObservedTransaction {
    /// The value that it has found in each key, before its own writes. `None` is the initial state.
    pub reads: BTreeMap<u64, Option<u64>>,
    /// The value that it writes to each key. No other transaction writes that value to that key.
    pub writes: BTreeMap<u64, u64>,
    /// The time of the request.
    pub start: u64,
    /// The time of the answer; `None` if the outcome is indeterminate.
    pub end: Option<u64>,
}

/// The reason why one transaction must come before another.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Dependency {
    /// The second has read a value of the first.
    WriteRead,
    /// The second has replaced a value of the first.
    WriteWrite,
    /// The second has replaced a value that the first has read.
    ReadWrite,
    /// The first had its answer before the second began.
    RealTime,
}

impl Dependency {
    fn name(self) -> &'static str {
        match self {
            Dependency::WriteRead => "write-read",
            Dependency::WriteWrite => "write-write",
            Dependency::ReadWrite => "read-write",
            Dependency::RealTime => "real time",
        }
    }
}

/// A proof that a history is not strictly serializable. Transactions are named by their indexes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum IsolationAnomaly {
    /// The transaction has read a value that was never written, or whose writer has failed.
    UnwrittenRead(usize),
    /// Each transaction must come before the next, and the last before the first.
    Cycle(Vec<(usize, Dependency)>),
}

impl IsolationAnomaly {
    /// Returns the transactions that it consists of.
    pub fn transactions(&self) -> Vec<usize> {
        match self {
            IsolationAnomaly::UnwrittenRead(reader) => vec![*reader],
            IsolationAnomaly::Cycle(cycle) => {
                cycle.iter().map(|(transaction, _)| *transaction).collect()
            }
        }
    }
}

impl fmt::Display for IsolationAnomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            IsolationAnomaly::UnwrittenRead(_) => {
                f.write_str("a read of a value that was not committed")
            }
            IsolationAnomaly::Cycle(cycle) => {
                let kinds: Vec<&str> =
                    cycle.iter().map(|(_, dependency)| dependency.name()).collect();
                write!(f, "a cycle of dependencies ({})", kinds.join(", "))
            }
        }
    }
}

/// A key, and one of its values.
type KeyValue = (u64, Option<u64>);

/// Returns an anomaly of the history, if it finds one. It takes O(transactions × concurrent
/// transactions).
pub fn find_isolation_anomaly(history: &[ObservedTransaction]) -> Option<IsolationAnomaly> {
    let mut writers: BTreeMap<KeyValue, usize> = BTreeMap::new();
    for (index, transaction) in history.iter().enumerate() {
        writers.extend(transaction.writes.iter().map(|(key, value)| ((*key, Some(*value)), index)));
    }

    // An indeterminate transaction has committed if one that has committed has read its write.
    let mut committed: BTreeSet<usize> =
        (0..history.len()).filter(|index| history[*index].end.is_some()).collect();
    let mut unvisited: Vec<_> = committed.iter().copied().collect();
    let mut readers: BTreeMap<KeyValue, Vec<usize>> = BTreeMap::new();
    let mut graph = Graph::default();
    while let Some(reader) = unvisited.pop() {
        for (&key, &value) in &history[reader].reads {
            readers.entry((key, value)).or_default().push(reader);
            match writers.get(&(key, value)) {
                None if value.is_none() => {}
                Some(&writer) if writer != reader => {
                    graph.add(writer, reader, Dependency::WriteRead);
                    if committed.insert(writer) {
                        unvisited.push(writer);
                    }
                }
                _ => return Some(IsolationAnomaly::UnwrittenRead(reader)),
            }
        }
    }

    for (first, second) in in_sequence(history, committed.iter().copied()) {
        graph.add(first, second, Dependency::RealTime);
    }
    for (key, earlier, later) in value_order(history, &committed) {
        let Some(&second) = writers.get(&(key, later)) else { continue };
        if let Some(&first) = writers.get(&(key, earlier)) {
            graph.add(first, second, Dependency::WriteWrite);
        }
        for &reader in readers.get(&(key, earlier)).into_iter().flatten() {
            graph.add(reader, second, Dependency::ReadWrite);
        }
    }
    graph.cycle().map(IsolationAnomaly::Cycle)
}

/// Returns each key with an earlier and a later value, as far as their order is known.
fn value_order(
    history: &[ObservedTransaction],
    committed: &BTreeSet<usize>,
) -> BTreeSet<(u64, Option<u64>, Option<u64>)> {
    let mut order = BTreeSet::new();
    let mut users: BTreeMap<u64, BTreeSet<usize>> = BTreeMap::new();
    for &index in committed {
        let ObservedTransaction { reads, writes, .. } = &history[index];
        for &key in reads.keys().chain(writes.keys()) {
            users.entry(key).or_default().insert(index);
        }
        for (&key, &value) in writes {
            order.insert((key, None, Some(value)));
            if let Some(&read) = reads.get(&key) {
                order.insert((key, read, Some(value)));
            }
        }
    }

    for (key, users) in users {
        let read = |index: usize| history[index].reads.get(&key).copied();
        let written = |index: usize| history[index].writes.get(&key).map(|value| Some(*value));
        for (first, second) in in_sequence(history, users.into_iter()) {
            let earlier = written(first).or(read(first)).flatten();
            let later = read(second).or(written(second)).flatten();
            if earlier != later {
                order.insert((key, earlier, later));
            }
        }
    }
    order
}

/// Returns the pairs of `transactions` of which the first ends before the second starts, with no
/// third between them.
fn in_sequence(
    history: &[ObservedTransaction],
    transactions: impl Iterator<Item = usize>,
) -> Vec<(usize, usize)> {
    // At equal times starts come first: transactions that touch are concurrent.
    let mut events = BTreeSet::new();
    for index in transactions {
        events.insert((history[index].start, false, index));
        if let Some(end) = history[index].end {
            events.insert((end, true, index));
        }
    }

    let mut pairs = Vec::new();
    let mut latest: Vec<usize> = Vec::new();
    for (_, is_end, index) in events {
        if is_end {
            latest.retain(|earlier| history[*earlier].end >= Some(history[index].start));
            latest.push(index);
        } else {
            pairs.extend(latest.iter().map(|earlier| (*earlier, index)));
        }
    }
    pairs
}

/// For each transaction, those that must come after it.
#[derive(Default)]
struct Graph(BTreeMap<usize, BTreeMap<usize, Dependency>>);

impl Graph {
    fn add(&mut self, first: usize, second: usize, dependency: Dependency) {
        if first != second {
            self.0.entry(first).or_default().entry(second).or_insert(dependency);
        }
    }

    /// Searches depth first, without recursion: a history may have many thousands of transactions
    /// in sequence.
    fn cycle(&self) -> Option<Vec<(usize, Dependency)>> {
        let successors =
            |index: usize| self.0.get(&index).into_iter().flat_map(BTreeMap::keys).copied();
        let mut finished = BTreeSet::new();
        for &root in self.0.keys() {
            let mut path = vec![(root, successors(root))];
            let mut on_path = BTreeSet::from([root]);
            while let Some((last, rest)) = path.last_mut() {
                let Some(next) = rest.find(|next| !finished.contains(next)) else {
                    finished.insert(*last);
                    on_path.remove(last);
                    path.pop();
                    continue;
                };
                if !on_path.insert(next) {
                    let members: Vec<_> = path
                        .iter()
                        .map(|(index, _)| *index)
                        .skip_while(|index| *index != next)
                        .collect();
                    let following = members.iter().skip(1).chain([&next]);
                    return Some(
                        members
                            .iter()
                            .zip(following)
                            .map(|(one, next)| (*one, self.0[one][next]))
                            .collect(),
                    );
                }
                path.push((next, successors(next)));
            }
        }
        None
    }
}

#[cfg(test)]
mod tests;
