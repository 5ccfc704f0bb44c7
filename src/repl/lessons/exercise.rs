//! An exercise, and the commands that it allows.

use kvsim_core::types::Duration;

use super::ExerciseGoal;
use crate::command::{grammar, split};

/// A task that is solved when the cluster reaches all goals at once.
#[derive(Clone, Debug, Default)]
pub struct Exercise {
    /// The task.
    pub text: String,
    /// The commands that may change the cluster; an empty list allows all.
    pub allowed: Vec<AllowedCommand>,
    /// The goals, at least one.
    pub goals: Vec<ExerciseGoal>,
    /// If set, the goals must also hold this much later.
    pub settle: Option<Duration>,
    /// A hint; may be empty.
    pub hint: String,
    /// The lines of a solution; may be empty.
    pub solution: Vec<String>,
}

/// A command that an exercise allows.
#[derive(Clone, Debug)]
pub struct AllowedCommand {
    /// The name of the command.
    pub name: &'static str,
    /// The required arguments. An uppercase word matches any word but a flag, and an empty list
    /// allows any arguments.
    arguments: Vec<String>,
}

impl AllowedCommand {
    /// Parses the text of `# allowed:`, such as ``get `kill node1` ``. A bare name allows any
    /// arguments, and a command between backticks allows only its own.
    pub(super) fn parse_all(text: &str) -> Result<Vec<AllowedCommand>, String> {
        let mut allowed = Vec::new();
        for (index, part) in text.split('`').enumerate() {
            // Every second part is between backticks, and is one command with its arguments.
            let is_quoted = index % 2 == 1;
            let commands = if is_quoted { vec![part] } else { part.split([' ', ',']).collect() };

            for command in commands {
                let words = split_words(command);
                let Some((name, arguments)) = words.split_first() else { continue };
                let spec = grammar::find(name).ok_or(format!("there is no command '{name}'"))?;
                allowed.push(AllowedCommand { name: spec.name, arguments: arguments.to_vec() });
            }
        }
        Ok(allowed)
    }

    fn accepts(&self, name: &str, arguments: &[String]) -> bool {
        if self.name != name {
            return false;
        }
        if self.arguments.is_empty() {
            return true;
        }
        let [expected, actual] = [&self.arguments, arguments].map(|it| in_fixed_order(name, it));
        if expected.len() != actual.len() {
            return false;
        }

        let is_wildcard = |word: &str| word.bytes().all(|byte| byte.is_ascii_uppercase());
        expected.into_iter().zip(actual).all(|(expected, actual)| {
            expected == actual || (is_wildcard(expected) && !actual.starts_with("--"))
        })
    }

    fn has_arguments(&self) -> bool {
        !self.arguments.is_empty()
    }

    /// Returns the name and the arguments.
    pub(super) fn words(&self) -> Vec<String> {
        let mut words = vec![self.name.to_owned()];
        words.extend_from_slice(&self.arguments);
        words
    }

    /// Returns the command between backticks.
    fn text(&self) -> String {
        format!("`{}`", self.words().join(" "))
    }
}

/// Returns the words of a command as they are typed. A quoted text is one word.
pub(super) fn split_words(command: &str) -> Vec<String> {
    match split::statements(command.as_bytes()).map(|statements| statements.flatten().next()) {
        Ok(Some(statement)) => statement.words.iter().map(|word| word.as_typed().into()).collect(),
        _ => command.split_whitespace().map(str::to_owned).collect(),
    }
}

/// Moves the flags of the command `name` behind its other arguments, and sorts them. Each keeps its
/// value, as a word of its own.
fn in_fixed_order<'a>(name: &str, arguments: &'a [String]) -> Vec<&'a str> {
    let known = grammar::find(name).map_or(&[][..], |spec| spec.flags);
    let mut words = arguments.iter().map(String::as_str);
    let mut ordered = Vec::new();
    let mut flags = Vec::new();
    while let Some(word) = words.next() {
        let (start, attached) = word.split_once('=').map_or((word, None), |(a, b)| (a, Some(b)));
        match known.iter().find(|flag| flag.name == start) {
            Some(flag) if flag.value.is_some() => {
                flags.push((start, attached.or_else(|| words.next())))
            }
            Some(_) => flags.push((word, None)),
            // No word after `--` is a flag.
            None if word == "--" => ordered.extend(words.by_ref()),
            None => ordered.push(word),
        }
    }

    flags.sort_by_key(|(name, _)| *name);
    for (name, value) in flags {
        ordered.push(name);
        ordered.extend(value);
    }
    ordered
}

impl Exercise {
    /// Returns true if the command `name` may change the cluster with these arguments.
    pub(crate) fn allows(&self, name: &str, arguments: &[String]) -> bool {
        self.allowed.is_empty()
            || self.allowed.iter().any(|allowed| allowed.accepts(name, arguments))
    }

    /// Returns the allowed commands, separated by commas.
    pub(crate) fn allowed_commands(&self) -> String {
        let mut texts = Vec::new();
        for command in &self.allowed {
            // If the bare name is allowed too, a form with arguments is only a suggestion.
            let is_suggestion = command.has_arguments() && self.allows(command.name, &[]);
            if !is_suggestion {
                texts.push(command.text());
            }
        }
        texts.join(", ")
    }

    /// Returns the commands to suggest with the task: each allowed command that has arguments, and
    /// each bare name that is not also listed with arguments.
    pub fn suggested_commands(&self) -> Vec<String> {
        let mut texts = Vec::new();
        for command in &self.allowed {
            let is_spelled_out =
                self.allowed.iter().any(|form| form.name == command.name && form.has_arguments());
            if command.has_arguments() || !is_spelled_out {
                texts.push(command.text());
            }
        }
        texts
    }
}
