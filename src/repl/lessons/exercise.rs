//! An exercise, and the commands that it allows.

use super::ExerciseGoal;
use crate::command::grammar;
use crate::session::input::parse_line;

/// A task that is solved when the cluster reaches all goals at once.
#[derive(Clone, Debug, Default)]
pub struct Exercise {
    /// The task.
    pub text: String,
    /// The commands that may change the cluster; an empty list allows all.
    pub allowed: Vec<AllowedCommand>,
    /// The goals, at least one.
    pub goals: Vec<ExerciseGoal>,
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
                let mut words = command.split_whitespace();
                let Some(name) = words.next() else { continue };
                let spec = grammar::find(name).ok_or(format!("there is no command '{name}'"))?;
                let arguments = words.map(str::to_owned).collect();
                allowed.push(AllowedCommand { name: spec.name, arguments });
            }
        }
        Ok(allowed)
    }

    fn accepts(&self, name: &str, arguments: &[&str]) -> bool {
        if self.name != name {
            return false;
        }
        if self.arguments.is_empty() {
            return true;
        }
        if self.arguments.len() != arguments.len() {
            return false;
        }

        let is_wildcard = |word: &str| word.bytes().all(|byte| byte.is_ascii_uppercase());
        let mut pairs = self.arguments.iter().zip(arguments);
        pairs.all(|(expected, actual)| {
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

impl Exercise {
    /// Returns true if the command `name` may change the cluster with these arguments.
    pub(crate) fn allows(&self, name: &str, arguments: &[&str]) -> bool {
        self.allowed.is_empty()
            || self.allowed.iter().any(|allowed| allowed.accepts(name, arguments))
    }

    /// Returns the number of commands in the solution.
    pub(super) fn solution_length(&self) -> usize {
        self.solution.iter().map(|line| parse_line(line.as_bytes()).count()).sum()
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
