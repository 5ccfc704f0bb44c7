//! Did-you-mean: synonyms of commands, and the nearest word by edit distance.
//!
//! The distance is the restricted Damerau-Levenshtein distance ("optimal string alignment"),
//! divided by the longer length. Two words are near if it is at most 0.4. So `pt` finds `put`,
//! which Jaro-Winkler misses.

/// The longest word that is compared, in characters. This bounds the work, which is quadratic.
const MAX_COMPARED: usize = 32;

/// Returns the kvsim command for a word that people try instead, such as `del` for `rm`.
pub(crate) fn synonym(typed: &str) -> Option<&'static str> {
    let typed = typed.to_ascii_lowercase();
    SYNONYMS.iter().find(|(_, words)| words.contains(&typed.as_str())).map(|(command, _)| *command)
}

/// Commands, and the words that people try for them.
const SYNONYMS: &[(&str, &[&str])] = &[
    ("get", &["read", "fetch", "cat"]),
    ("put", &["write", "insert", "store", "update", "save"]),
    ("del", &["delete", "rm", "unset", "unlink"]),
    ("incr", &["incrby", "increment"]),
    ("begin", &["multi", "transaction", "txn"]),
    ("commit", &["exec", "end"]),
    ("abort", &["discard"]),
    ("keys", &["ls", "list"]),
    ("mput", &["mset"]),
    ("count", &["dbsize"]),
    ("stats", &["info"]),
    ("addnode", &["add", "join", "create", "bootstrap"]),
    ("removenode", &["leave", "decommission", "drain", "forget"]),
    ("nodes", &["cluster", "servers", "ping"]),
    ("where", &["find", "locate", "getendpoints"]),
    ("explain", &["trace", "tracing", "why"]),
    ("kill", &["stop", "crash", "shutdown", "fail"]),
    ("restart", &["start", "boot", "up", "revive"]),
    ("partition", &["split", "cut", "isolate"]),
    ("heal", &["fix", "mend", "reconnect"]),
    ("advance", &["sleep", "tick"]),
    ("clients", &["traffic", "load-test", "workload", "stress"]),
    ("check", &["verify", "validate"]),
    ("demo", &["tutorial", "tour"]),
    ("help", &["man"]),
    ("clock", &["time", "now"]),
];

/// Translates a Redis command whose counterpart takes other arguments. For example, `setex a 5`
/// becomes `put a VALUE --ttl 5s`: a missing argument stays as a placeholder.
pub(crate) fn from_redis(typed: &str, arguments: &[String]) -> Option<String> {
    let (_, names, template) =
        REDIS.iter().find(|(command, ..)| command.eq_ignore_ascii_case(typed))?;
    let words: Vec<_> = template.split(' ').map(|word| fill_in(word, names, arguments)).collect();
    Some(words.join(" "))
}

/// Replaces the placeholder in a `word` of a template with the argument of that name.
fn fill_in(word: &str, names: &[&str], arguments: &[String]) -> String {
    for (name, argument) in names.iter().zip(arguments) {
        if !word.contains(name) {
            continue;
        }
        // Two minus signs cancel: `decrby a -5` is `incr a 5`.
        if word == "-N"
            && let Some(positive) = argument.strip_prefix('-')
        {
            return positive.to_owned();
        }
        return word.replace(name, argument);
    }
    word.to_owned()
}

/// Redis commands, their arguments and their kvsim equivalents. Edit distance would suggest the
/// wrong command.
const REDIS: &[(&str, &[&str], &str)] = &[
    ("decr", &["KEY"], "incr KEY -1"),
    ("decrby", &["KEY", "N"], "incr KEY -N"),
    ("setnx", &["KEY", "VALUE"], "put KEY VALUE --if-absent"),
    ("setex", &["KEY", "N", "VALUE"], "put KEY VALUE --ttl Ns"),
    ("expire", &["KEY", "N"], "put KEY VALUE --ttl Ns"),
    ("scan", &[], "keys"),
    ("flushall", &[], "clear --data"),
    ("flushdb", &[], "clear --data"),
];

/// Returns the candidate nearest to `typed`, ignoring case, if one is near. The first wins a tie.
pub(crate) fn nearest<'a>(
    typed: &str,
    candidates: impl IntoIterator<Item = &'a str>,
) -> Option<&'a str> {
    let length = typed.chars().count();
    if length > MAX_COMPARED {
        return None;
    }

    let typed = typed.to_lowercase();
    let mut best = None;
    let mut best_distance = f64::INFINITY;
    for word in candidates {
        let longer_length = word.chars().count().max(length);
        let distance = strsim::osa_distance(&typed, word) as f64 / longer_length as f64;
        if distance <= 0.4 && distance < best_distance {
            best = Some(word);
            best_distance = distance;
        }
    }
    best
}

#[cfg(test)]
mod tests;
