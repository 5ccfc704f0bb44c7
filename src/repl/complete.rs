//! Completion and hints for the word under the cursor, based on the grammar, node names and
//! recently used keys.
//!
//! [`word_at_end`] finds out what the word must be: a command, a flag or an argument of some kind.
//! TAB then offers its [`files`](CursorWord::files) or [`candidates`](CursorWord::candidates).
//! Inside quotes only files are offered. [`unknown_commands`] finds the words to mark as mistakes.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{self, Path};

use kvsim_core::types::Key;

use crate::command::grammar::{self, ArgKind, Argument, Effect, Need, SPECS, Spec};
use crate::command::measures::MEASURES;
use crate::command::settings::{self, SETTINGS, Setting};
use crate::command::{escape, index, node_list, paths, split};

/// The number of keys that are remembered.
const RECENT_KEYS: usize = 200;

/// Completion candidates that come from the session rather than the grammar.
#[derive(Clone, Debug, Default)]
pub struct KnownNames {
    pub nodes: Vec<String>,
    /// Recently used keys, newest first, quoted for the prompt.
    pub keys: Vec<String>,
    /// The commands that the open lesson adds.
    pub lesson_commands: Vec<&'static str>,
    /// True at a lesson's question, where a line may be the text of an answer.
    pub awaits_answer: bool,
}

impl KnownNames {
    fn commands(&self) -> impl Iterator<Item = &'static str> {
        SPECS.iter().flat_map(Spec::names).chain(self.lesson_commands.iter().copied())
    }
}

/// Returns the positions of the unknown commands in `line`. The word at the `cursor` is still being
/// typed, so it is unknown only if no command begins with it.
pub fn unknown_commands(line: &str, cursor: usize, names: &KnownNames) -> Vec<Range<usize>> {
    let mut unknown = Vec::new();
    if names.awaits_answer {
        return unknown;
    }
    for (range, word) in split::first_words(line.as_bytes()) {
        let word = String::from_utf8_lossy(&word.bytes).to_ascii_lowercase();
        let is_being_typed = range.start < cursor && cursor <= range.end;
        let matches = |name: &str| name == word || (is_being_typed && name.starts_with(&word));
        if !names.commands().any(matches) {
            unknown.push(range);
        }
    }
    unknown
}

/// Recently used keys, oldest first. Duplicates are allowed, so that scripts do not pay for a
/// search per command.
#[derive(Debug, Default)]
pub struct UsedKeys(Vec<Key>);

impl UsedKeys {
    pub fn push(&mut self, key: &[u8]) {
        // Drop duplicates and old keys now and then, so that the list stays bounded.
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

    /// Returns up to [`RECENT_KEYS`] distinct keys, newest first.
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
    Argument {
        spec: &'static Spec,
        index: usize,
        /// The setting that an earlier argument has named.
        setting: Option<&'static Setting>,
    },
    FlagValue(ArgKind),
    /// The command is unknown, or the word is quoted text.
    Nothing,
}

/// Returns the word at the end of `text`. After a space it is empty.
pub fn word_at_end(text: &str) -> CursorWord<'_> {
    let Statement { words, start, is_in_quote } = last_statement(text);
    let word = &text[start..];
    // After `watch NAME`, the words are those of the watched command.
    let words = match &words[..] {
        [first, _, ..] if grammar::find(first).is_some_and(|spec| spec.takes(ArgKind::Look)) => {
            &words[1..]
        }
        words => words,
    };
    let role = match words.split_first() {
        None => WordRole::Command,
        Some((name, before)) => match grammar::find(name) {
            Some(spec) => role_in(spec, before, word),
            None => WordRole::Nothing,
        },
    };

    let mut cursor_word = CursorWord { start, word, role };
    if is_in_quote && !cursor_word.is_file() {
        cursor_word.role = WordRole::Nothing;
    }

    // Only the value of `--flag=value` is completed, and only the last item of a list.
    if let WordRole::Flag(spec) = cursor_word.role
        && let Some((name, _)) = word.split_once('=')
        && let Some(value) = spec.flag(name).and_then(|flag| flag.value)
    {
        cursor_word.role = WordRole::FlagValue(value.kind);
        cursor_word.skip(name.len() + 1);
    }
    if cursor_word.kind() == Some(ArgKind::Measures)
        && let Some(comma) = cursor_word.word.rfind(',')
    {
        cursor_word.skip(comma + 1);
    }
    cursor_word
}

/// A statement that is still being typed.
struct Statement<'a> {
    /// The finished words.
    words: Vec<&'a str>,
    /// The byte offset of the unfinished word.
    start: usize,
    /// True if the unfinished word has an open quote.
    is_in_quote: bool,
}

/// Splits the last statement of `text` into words.
fn last_statement(text: &str) -> Statement<'_> {
    let mut words: Vec<&str> = Vec::new();
    let mut start: Option<usize> = None;
    let mut quote: Option<char> = None;
    let mut is_escaped = false;
    for (offset, c) in text.char_indices() {
        if let Some(opening) = quote {
            if is_escaped {
                is_escaped = false;
            } else if c == opening {
                quote = None;
            } else if c == '\\' && opening == '"' {
                // Only double quotes have escapes.
                is_escaped = true;
            }
        } else if c == ';' || c == '\n' {
            words.clear();
            start = None;
        } else if c.is_whitespace() {
            if let Some(start) = start.take() {
                words.push(&text[start..offset]);
            }
        } else if start.is_none() {
            // A quote opens only at the start of a word.
            start = Some(offset);
            if matches!(c, '"' | '\'') {
                quote = Some(c);
            }
        }
    }
    Statement { words, start: start.unwrap_or(text.len()), is_in_quote: quote.is_some() }
}

/// Returns the role of `word` in a command, after the arguments and flags `before` it.
fn role_in(spec: &'static Spec, before: &[&str], word: &str) -> WordRole {
    let mut argument_count = 0;
    let mut awaited_value = None;
    let mut setting = None;
    for earlier in before {
        if awaited_value.is_some() {
            // The value of a flag does not count as an argument.
            awaited_value = None;
        } else if let Some(flag) = spec.flag(earlier) {
            awaited_value = flag.value;
        } else if earlier.split_once('=').is_none_or(|(name, _)| spec.flag(name).is_none()) {
            // Neither does `--flag=value`.
            if argument_count == 0 && spec.takes(ArgKind::Setting) {
                setting = settings::find(&earlier.to_ascii_lowercase());
            }
            argument_count += 1;
        }
    }

    match awaited_value {
        Some(value) => WordRole::FlagValue(value.kind),
        None if word.starts_with('-') => WordRole::Flag(spec),
        // A list of nodes has any number of words.
        None if let [Argument { kind: ArgKind::Nodes, .. }] = spec.arguments => {
            WordRole::Argument { spec, index: 0, setting }
        }
        None => WordRole::Argument { spec, index: spec.argument_index(argument_count), setting },
    }
}

impl CursorWord<'_> {
    /// Leaves the first `length` bytes of the word as they were typed.
    fn skip(&mut self, length: usize) {
        self.start += length;
        self.word = &self.word[length..];
    }

    /// Returns the kind of value that the word must be, if that is known.
    pub fn kind(&self) -> Option<ArgKind> {
        match self.role {
            WordRole::Argument { spec, index, .. } => {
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
        let Some(typed) = self.unquoted() else { return Vec::new() };
        let (directory, prefix) = match typed.rfind(path::is_separator) {
            Some(separator) => typed.split_at(separator + 1),
            None => ("", typed.as_str()),
        };
        let names = names_in(directory, prefix);

        // TAB inserts the common prefix of the paths, so all of them are quoted or none is. They
        // stay plain if the user has typed no quote, and no path needs one.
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

    /// Returns the word without its opening quote and escapes, or `None` if it is malformed.
    fn unquoted(&self) -> Option<String> {
        let [quote @ (b'"' | b'\''), rest @ ..] = self.word.as_bytes() else {
            return Some(self.word.to_owned());
        };
        // The user has not typed the closing quote yet.
        let closed = [rest, &[*quote]].concat();
        let (bytes, _) = escape::unquote(*quote, &closed)?;
        Some(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Returns the completions of the word, in the order in which they are offered.
    pub fn candidates(&self, names: &KnownNames) -> Vec<String> {
        let mut candidates = match self.role {
            WordRole::Command => to_strings(names.commands()),
            WordRole::Flag(spec) => to_strings(spec.flags.iter().map(|flag| flag.name)),
            WordRole::Argument { setting: Some(setting), .. } if self.kind().is_some() => {
                to_strings(setting.choices.iter().copied())
            }
            _ => match self.kind() {
                Some(kind) => self.values(kind, names),
                None => Vec::new(),
            },
        };

        // Keys that differ only in case are different keys.
        let is_key = self.kind() == Some(ArgKind::Key);
        candidates.retain(|candidate| {
            let Some(prefix) = candidate.get(..self.word.len()) else { return false };
            if is_key { prefix == self.word } else { prefix.eq_ignore_ascii_case(self.word) }
        });
        candidates
    }

    /// Returns the known values of an argument of this kind.
    fn values(&self, kind: ArgKind, names: &KnownNames) -> Vec<String> {
        match kind {
            ArgKind::Command => help_subjects(),
            ArgKind::Look => {
                let looks =
                    |spec: &&Spec| spec.effect == Effect::Looks && spec.need != Need::Session;
                to_strings(SPECS.iter().filter(looks).flat_map(Spec::names))
            }
            ArgKind::Node | ArgKind::Nodes | ArgKind::Sides if self.word.starts_with('@') => {
                node_roles(&names.keys)
            }
            ArgKind::Node | ArgKind::Sides => names.nodes.clone(),
            ArgKind::Nodes => [&names.nodes[..], &[node_list::ALL.to_owned()]].concat(),
            ArgKind::NewNode => vec![free_name(&names.nodes)],
            ArgKind::Key => names.keys.clone(),
            ArgKind::NodeOrKey => names.nodes.iter().chain(&names.keys).cloned().collect(),
            ArgKind::Setting => to_strings(SETTINGS.iter().map(|setting| setting.name)),
            ArgKind::Measures => to_strings(MEASURES.iter().map(|measure| measure.name)),
            // The delimiter `;` needs quotes.
            _ => kind.keywords().iter().map(|word| escape::word(word.as_bytes())).collect(),
        }
    }

    /// Returns the names of the remaining arguments, if the cursor follows a space: `VALUE` after
    /// `put apple `.
    pub fn hint(&self) -> Option<String> {
        let WordRole::Argument { spec, index, .. } = self.role else { return None };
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

fn to_strings(words: impl IntoIterator<Item = &'static str>) -> Vec<String> {
    words.into_iter().map(str::to_owned).collect()
}

/// Returns the words that `help` explains, sorted. A command and a term may have the same name.
fn help_subjects() -> Vec<String> {
    // A flag is offered without its dashes.
    to_strings(index::names().map(|name| name.trim_start_matches('-')).collect::<BTreeSet<_>>())
}

/// Returns the readable names in `directory` that begin with `prefix`. The name of a directory ends
/// with a slash.
fn names_in(directory: &str, prefix: &str) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    let directory = Path::new(".").join(paths::expand_home(directory));
    let Ok(entries) = directory.read_dir() else { return names };
    for entry in entries.flatten() {
        let Ok(mut name) = entry.file_name().into_string() else { continue };
        if entry.path().is_dir() {
            name.push('/');
        }
        if name.starts_with(prefix) {
            names.insert(name);
        }
    }
    names
}

/// Returns the words that name a node by its role, such as `@leader` or `@primary:apple`. Only the
/// most recent key is offered.
fn node_roles(keys: &[String]) -> Vec<String> {
    let mut roles = vec!["@leader".to_owned(), "@last".to_owned()];
    if let Some(key) = keys.first() {
        roles.push(format!("@primary:{key}"));
        roles.push(format!("@replica:{key}"));
    }
    roles
}

/// Returns the first of `node1`, `node2` and so on that is not taken.
fn free_name(names: &[String]) -> String {
    let is_free = |name: &String| !names.iter().any(|other| other.eq_ignore_ascii_case(name));
    let mut candidates = (1..).map(|number: u32| format!("node{number}"));
    candidates.find(is_free).expect("there are more numbers than nodes")
}

#[cfg(test)]
mod tests;
