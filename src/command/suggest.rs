//! Did you mean: what a command is called elsewhere, and the nearest word by Damerau-Levenshtein distance.
//!
//! The distance is the restricted one ("optimal string alignment": insert, delete, replace, swap neighbours), divided
//! by the longer length. Two words are near when at least 0.6 of the longer one stands: `pt` finds `put`, which
//! Jaro-Winkler misses.

/// The longest word that is compared; a longer one is near nothing. Bounds the work, which is quadratic.
const MAX_COMPARED: usize = 32;

/// The command for a word that other programs use for the same.
pub fn synonym(typed: &str) -> Option<&'static str> {
    let typed = typed.to_ascii_lowercase();
    SYNONYMS.iter().find(|(_, words)| words.contains(&typed.as_str())).map(|(command, _)| *command)
}

/// Commands, and the words that people try for them.
const SYNONYMS: &[(&str, &[&str])] = &[
    ("get", &["read", "fetch", "cat"]),
    ("put", &["write", "insert", "store", "update", "save"]),
    ("del", &["delete", "rm", "unset"]),
    ("keys", &["ls", "list", "scan"]),
    ("addnode", &["add", "join", "create", "bootstrap"]),
    ("removenode", &["leave", "decommission", "drain", "forget"]),
    ("nodes", &["cluster", "servers"]),
    ("where", &["find", "locate", "getendpoints"]),
    ("explain", &["trace", "tracing"]),
    ("inevitable", &["why", "cause"]),
    ("kill", &["stop", "crash", "shutdown", "fail"]),
    ("restart", &["start", "boot", "up", "revive"]),
    ("partition", &["split", "cut", "isolate"]),
    ("heal", &["fix", "mend", "reset", "reconnect"]),
    ("advance", &["wait", "sleep", "tick"]),
    ("clients", &["load-test", "workload", "stress"]),
    ("check", &["verify", "validate"]),
    ("demo", &["tutorial", "tour"]),
    ("help", &["guide", "man"]),
    ("clock", &["time", "now"]),
];

/// The candidate nearest to `typed` in any case, the first one among equals; none when nothing is near.
pub fn nearest<'a>(typed: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let (typed, length) = (typed.to_lowercase(), typed.chars().count());
    if length > MAX_COMPARED {
        return None;
    }
    let mut best: Option<(&str, usize, usize)> = None;
    for candidate in candidates {
        let longer = candidate.chars().count().max(length);
        let distance = strsim::osa_distance(&typed, candidate);
        let near = 10 * (longer - distance.min(longer)) >= 6 * longer;
        let nearer = best.is_none_or(|(_, least, length)| distance * length < least * longer);
        if near && nearer {
            best = Some((candidate, distance, longer));
        }
    }
    best.map(|(candidate, ..)| candidate)
}

#[cfg(test)]
mod tests;
