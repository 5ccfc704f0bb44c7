//! Completion and hints for the word under the cursor, based on the grammar, node names and
//! recently used keys.
//!
//! Inside quotes only files are offered.

use std::collections::BTreeSet;
use std::path::{self, Path};

use kvsim_core::types::{Key, Level};
use kvsim_sim::api::{DiskFault, HealScope, KillStage, SettingName, Ycsb};
use kvsim_sim::cluster::EventKind;

use crate::command::grammar::{self, ArgKind, FileFormat, SPECS, Spec};
use crate::command::{escape, paths};

/// The number of keys that are remembered.
const RECENT_KEYS: usize = 200;

/// Completion candidates that come from the session rather than the grammar.
#[derive(Clone, Debug, Default)]
pub struct KnownNames {
    pub nodes: Vec<String>,
    /// Recently used keys, newest first, quoted for the prompt.
    pub keys: Vec<String>,
}

/// Recently used keys, oldest first. Duplicates are allowed, so that scripts do not pay for a
/// search per command.
#[derive(Debug, Default)]
pub struct UsedKeys(Vec<Key>);

impl UsedKeys {
    pub fn push(&mut self, key: &[u8]) {
        if self.0.len() == 10 * RECENT_KEYS {
            self.0 = self.latest().into_iter().rev().cloned().collect();
        }
        if let Ok(key) = Key::new(key) {
            self.0.push(key);
        }
    }

    /// Returns the recently used keys, newest first, quoted for the prompt.
    pub fn words(&self) -> Vec<String> {
        self.latest().into_iter().map(|key| escape::word(key.bytes())).collect()
    }

    fn latest(&self) -> Vec<&Key> {
        let mut seen = BTreeSet::new();
        self.0.iter().rev().filter(|key| seen.insert(*key)).take(RECENT_KEYS).collect()
    }
}

/// The part of a word before the cursor, and its role in the command.
pub struct CursorWord<'a> {
    /// The byte offset of the word in the line.
    pub start: usize,
    word: &'a str,
    role: WordRole,
}

#[derive(Clone, Copy)]
enum WordRole {
    Command,
    Flag(&'static Spec),
    Argument { spec: &'static Spec, index: usize },
    FlagValue(ArgKind),
    Nothing,
}

/// Returns the word at the end of `text`. After a space it is empty.
pub fn word_at_end(text: &str) -> CursorWord<'_> {
    // The finished words of the last statement.
    let mut words: Vec<&str> = Vec::new();
    // The offset of the unfinished word.
    let mut start: Option<usize> = None;
    let mut quote: Option<char> = None;
    let mut escaped = false;
    for (at, c) in text.char_indices() {
        match quote {
            Some(_) if escaped => escaped = false,
            Some(open) if c == open => quote = None,
            // Only double quotes have escapes.
            Some(open) => escaped = c == '\\' && open == '"',
            None if c == ';' || c == '\n' => {
                words = Vec::new();
                start = None;
            }
            None if c.is_whitespace() => {
                if let Some(start) = start.take() {
                    words.push(&text[start..at]);
                }
            }
            None if start.is_none() => {
                start = Some(at);
                if matches!(c, '"' | '\'') {
                    quote = Some(c);
                }
            }
            None => {}
        }
    }

    let start = start.unwrap_or(text.len());
    let word = &text[start..];
    let role = if let Some((name, before)) = words.split_first() {
        match grammar::find(name) {
            Some(spec) => role_in(spec, before, word),
            None => WordRole::Nothing,
        }
    } else {
        WordRole::Command
    };
    let found = CursorWord { start, word, role };
    if quote.is_some() && !found.is_file() {
        CursorWord { role: WordRole::Nothing, ..found }
    } else {
        found
    }
}

/// Returns the role of `word` in a command, after the arguments and flags `before` it.
fn role_in(spec: &'static Spec, before: &[&str], word: &str) -> WordRole {
    let mut index = 0;
    let mut awaited_value = None;
    for word in before {
        if awaited_value.is_some() {
            // The value of a flag does not count as an argument.
            awaited_value = None;
        } else if let Some(flag) = spec.flag(word) {
            awaited_value = flag.value;
        } else {
            index += 1;
        }
    }

    match awaited_value {
        Some(value) => WordRole::FlagValue(value.kind),
        None if word.starts_with('-') => WordRole::Flag(spec),
        None => WordRole::Argument { spec, index: spec.place(index) },
    }
}

impl CursorWord<'_> {
    /// Returns the kind of value that the word must be, if that is known.
    pub fn kind(&self) -> Option<ArgKind> {
        match self.role {
            WordRole::Argument { spec, index } => {
                spec.arguments.get(index).map(|argument| argument.kind)
            }
            WordRole::FlagValue(kind) => Some(kind),
            WordRole::Command | WordRole::Flag(_) | WordRole::Nothing => None,
        }
    }

    pub fn is_file(&self) -> bool {
        matches!(self.kind(), Some(ArgKind::Path | ArgKind::Lesson))
    }

    /// Returns the display name and replacement text of each matching file.
    pub fn files(&self) -> Vec<(String, String)> {
        let typed = match self.word.as_bytes() {
            [quote @ (b'"' | b'\''), rest @ ..] => {
                let Some((path, _)) = escape::unquote(*quote, &[rest, &[*quote]].concat()) else {
                    return Vec::new();
                };
                String::from_utf8_lossy(&path).into_owned()
            }
            _ => self.word.to_owned(),
        };
        let name_start = typed.rfind(path::is_separator).map_or(0, |at| at + 1);
        let (directory, start) = typed.split_at(name_start);
        let names = names_in(directory, start);

        // TAB inserts the common prefix of the paths, so all of them are quoted or none is.
        let path_of = |name: &String| format!("{directory}{name}");
        let is_plain = typed == self.word
            && names.iter().map(path_of).all(|path| escape::word(path.as_bytes()) == path);

        let mut files = Vec::new();
        for name in &names {
            let mut path = path_of(name);
            if !is_plain {
                path = escape::quoted(path.as_bytes());
                // Leave the quote open, so that completion can continue inside the directory.
                if name.ends_with('/') {
                    path.pop();
                }
            }
            files.push((escape::escaped(name.as_bytes()), path));
        }
        files
    }

    /// Returns the completions of the word, in the order in which they are offered.
    pub fn candidates(&self, names: &KnownNames) -> Vec<String> {
        let commands = || SPECS.iter().flat_map(Spec::names).map(str::to_owned).collect();
        let all: Vec<String> = match (self.role, self.kind()) {
            (WordRole::Command, _) | (_, Some(ArgKind::Command)) => commands(),
            (WordRole::Flag(spec), _) => {
                spec.flags.iter().map(|flag| flag.name.to_owned()).collect()
            }
            (_, Some(ArgKind::Node | ArgKind::Sides)) if self.word.starts_with('@') => {
                roles(&names.keys)
            }
            (_, Some(ArgKind::Node | ArgKind::Sides)) => names.nodes.clone(),
            (_, Some(ArgKind::NewNode)) => vec![free_id(&names.nodes)],
            (_, Some(ArgKind::Key)) => names.keys.clone(),
            (_, Some(ArgKind::NodeOrKey)) => {
                names.nodes.iter().chain(&names.keys).cloned().collect()
            }
            (_, Some(ArgKind::Level)) => {
                Level::ALL.iter().map(|level| level.name().to_owned()).collect()
            }
            (_, Some(ArgKind::Switch)) => vec!["on".to_owned(), "off".to_owned()],
            (_, Some(ArgKind::Failover)) => vec!["failover".to_owned()],
            (_, Some(ArgKind::Clients)) => vec!["stop".to_owned()],
            (_, Some(ArgKind::Setting)) => {
                SettingName::ALL.map(|name| name.name().to_owned()).into()
            }
            (_, Some(ArgKind::Scope)) => HealScope::ALL.map(|scope| scope.name().to_owned()).into(),
            (_, Some(ArgKind::EventKind)) => {
                EventKind::ALL.map(|kind| kind.name().to_owned()).into()
            }
            (_, Some(ArgKind::Stage)) => KillStage::ALL.map(|at| at.name().to_owned()).into(),
            (_, Some(ArgKind::FileFormat)) => {
                FileFormat::ALL.map(|format| format.name().to_owned()).into()
            }
            (_, Some(ArgKind::Workload)) => Ycsb::ALL.map(|ycsb| ycsb.name().to_owned()).into(),
            (_, Some(ArgKind::DiskState)) => DiskFault::ALL
                .map(DiskFault::name)
                .into_iter()
                .chain(["ok"])
                .map(str::to_owned)
                .collect(),
            _ => Vec::new(),
        };

        // Keys that differ only in case are different keys.
        let is_key = self.kind() == Some(ArgKind::Key);
        let matches =
            |start: &str| start == self.word || !is_key && start.eq_ignore_ascii_case(self.word);
        all.into_iter()
            .filter(|candidate| candidate.get(..self.word.len()).is_some_and(matches))
            .collect()
    }

    /// Returns the names of the remaining arguments, if the cursor follows a space.
    pub fn hint(&self) -> Option<String> {
        let WordRole::Argument { spec, index } = self.role else { return None };
        let rest = spec.arguments.get(index..)?;
        if !self.word.is_empty() || rest.is_empty() {
            return None;
        }
        let names = rest.iter().map(|argument| {
            if argument.optional {
                format!("[{}]", argument.name)
            } else {
                argument.name.to_owned()
            }
        });
        Some(names.collect::<Vec<_>>().join(" "))
    }
}

/// Returns the readable names in `directory` that begin with `start`. The name of a directory ends
/// with a slash.
fn names_in(directory: &str, start: &str) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    let directory = Path::new(".").join(paths::expand_home(directory));
    let Ok(entries) = directory.read_dir() else { return names };
    for entry in entries.flatten() {
        let Ok(mut name) = entry.file_name().into_string() else { continue };
        if entry.path().is_dir() {
            name.push('/');
        }
        if name.starts_with(start) {
            names.insert(name);
        }
    }
    names
}

/// Returns role completions, using only the most recent key.
fn roles(keys: &[String]) -> Vec<String> {
    let mut roles = vec!["@leader".to_owned(), "@last".to_owned()];
    if let Some(key) = keys.first() {
        roles.push(format!("@primary:{key}"));
        roles.push(format!("@replica:{key}"));
    }
    roles
}

/// Returns the first of `node1`, `node2` and so on that is not taken.
fn free_id(taken: &[String]) -> String {
    let is_free = |id: &String| !taken.iter().any(|known| known.eq_ignore_ascii_case(id));
    let mut ids = (1..).map(|number: u32| format!("node{number}"));
    ids.find(is_free).expect("there are more numbers than nodes")
}

#[cfg(test)]
mod tests;
