//! Did-you-mean: synonyms of commands, and the nearest word by edit distance.
//!
//! The distance is the restricted Damerau-Levenshtein distance ("optimal string alignment"),
//! divided by the longer length. Two words are near if it is at most 0.4. So `pt` finds `put`,
//! which Jaro-Winkler misses.

use super::split::Word;

/// The longest word that is compared, in characters. This bounds the work, which is quadratic.
const MAX_COMPARED: usize = 32;

/// Returns the kvsim command for a word that people try instead, such as `del` for `rm`.
pub(crate) fn synonym(typed: &str) -> Option<&'static str> {
    let typed = typed.to_ascii_lowercase();
    SYNONYMS.iter().find(|(_, words)| words.contains(&typed.as_str())).map(|(command, _)| *command)
}

/// Commands, and the words that people try for them. A word belongs here if it is a command of
/// redis-cli, or if the [index](super::index) leads elsewhere. The words for `begin`, `dump` and
/// `load` also keep a script from running on after its mistyped line.
const SYNONYMS: &[(&str, &[&str])] = &[
    ("get", &["read", "fetch", "cat"]),
    ("put", &["write", "insert", "store", "update"]),
    ("del", &["delete", "rm", "unset", "unlink"]),
    ("incr", &["incrby", "increment"]),
    ("begin", &["multi", "transaction", "txn"]),
    ("commit", &["exec", "end"]),
    ("abort", &["discard"]),
    ("keys", &["ls", "scan", "select", ".tables"]),
    ("ttl", &["pttl"]),
    ("dump", &["export", "backup"]),
    ("load", &["import"]),
    ("mput", &["mset"]),
    ("count", &["dbsize"]),
    ("stats", &["info"]),
    ("addnode", &["add", "join", "create", "bootstrap"]),
    ("removenode", &["leave", "decommission", "drain", "forget"]),
    ("nodes", &["cluster", "servers", "ping"]),
    ("where", &["find", "locate", "getendpoints"]),
    ("explain", &["trace", "tracing", "why"]),
    ("kill", &["stop", "shutdown", "fail"]),
    ("restart", &["start", "boot", "up", "revive"]),
    ("resume", &["unpause", "continue"]),
    ("partition", &["split", "isolate"]),
    ("heal", &["fix", "mend", "reconnect"]),
    ("advance", &["sleep", "tick"]),
    ("clients", &["traffic", "load-test", "workload", "stress"]),
    ("back", &["rewind"]),
    ("latency", &["network", "lag"]),
    ("watch", &["top", "monitor"]),
    ("check", &["verify", "validate"]),
    ("demo", &["tutorial"]),
    ("help", &["man"]),
    ("clock", &["time", "now"]),
];

/// Translates a line that kvsim spells differently, such as the Redis command `setex a 5 red`.
pub(crate) fn translate(command: &str, arguments: &[Word]) -> Option<String> {
    TRANSLATIONS.iter().find_map(|(pattern, template)| {
        let (name, placeholders) = pattern.split_once(' ').unwrap_or((pattern, ""));
        if !name.eq_ignore_ascii_case(command) {
            return None;
        }
        let values = match_words(placeholders, arguments)?;
        let words: Vec<_> = template.split(' ').map(|word| fill_in(word, &values)).collect();
        Some(words.join(" "))
    })
}

/// Returns what [`translate`] makes of the lines that begin with `command`, with its placeholders.
pub(crate) fn counterpart(command: &str) -> Option<&'static str> {
    let mut translations = TRANSLATIONS.iter();
    let (_, template) =
        translations.find(|(pattern, _)| first_word(pattern).eq_ignore_ascii_case(command))?;
    Some(template)
}

/// Returns the name of the command that does what an unknown word says, if that is known.
pub(crate) fn command_for(typed: &str) -> Option<&'static str> {
    synonym(typed).or(counterpart(typed).map(first_word)).filter(|name| *name != "help")
}

pub(crate) fn first_word(line: &str) -> &str {
    line.split(' ').next().unwrap_or(line)
}

/// Pairs each word of `pattern` with its argument, or returns `None` if they do not match. A word
/// in upper case is a placeholder, and `N` stands for an integer.
fn match_words<'a>(pattern: &'a str, arguments: &[Word]) -> Option<Vec<(&'a str, String)>> {
    if pattern.split_whitespace().count() != arguments.len() {
        return None;
    }
    let mut values = Vec::new();
    for (name, argument) in pattern.split_whitespace().zip(arguments) {
        let value = argument.as_typed().into_owned();
        match name {
            "N" if value.parse::<i64>().is_err() => return None,
            "N" | "KEY" | "VALUE" => values.push((name, value)),
            keyword if keyword.eq_ignore_ascii_case(&value) => {}
            _ => return None,
        }
    }
    Some(values)
}

/// Replaces the placeholder in a `word` of a template with its value.
fn fill_in(word: &str, values: &[(&str, String)]) -> String {
    let Some((name, value)) = values.iter().find(|(name, _)| word.contains(name)) else {
        return word.to_owned();
    };
    // Two minus signs cancel: `decrby a -5` is `incr a 5`.
    match value.strip_prefix('-') {
        Some(positive) if word == "-N" => positive.to_owned(),
        _ => word.replace(name, value),
    }
}

/// Lines that people type, most of them from Redis, and their kvsim equivalents.
const TRANSLATIONS: &[(&str, &str)] = &[
    ("decr KEY", "incr KEY -1"),
    ("decrby KEY N", "incr KEY -N"),
    ("setnx KEY VALUE", "put KEY VALUE --if-absent"),
    ("setex KEY N VALUE", "put KEY VALUE --ttl Ns"),
    ("put KEY VALUE nx", "put KEY VALUE --if-absent"),
    ("put KEY VALUE ex N", "put KEY VALUE --ttl Ns"),
    ("put KEY VALUE px N", "put KEY VALUE --ttl Nms"),
    ("scan N match VALUE", "keys VALUE"),
    ("sleep N", "advance Ns"),
    ("expire KEY N", "help ttl"),
    ("persist KEY", "help ttl"),
    ("flushall", "clear --data"),
    ("flushdb", "clear --data"),
    ("stop", "clients stop"),
    ("scale N", "config nodes N"),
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
