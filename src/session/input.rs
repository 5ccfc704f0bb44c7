//! One statement on its way from a driver, such as the prompt or a script,
//! to the session.
//!
//! A statement that cannot be parsed, or that a driver refuses, still reaches the session, because
//! it may be a step of a transaction. In `begin; putt a 1; put b 2; commit`, `b` must not be
//! written without `a`. So the [`LostStep`] *spoils* the transaction, which then cannot commit.
//!
//! A failed `begin` opens a spoiled transaction for the same reason, even if it is misspelt. Only
//! an unknown word that a person has typed alone does not, nor does such a `switch` while no
//! transaction is open: they see the error before they go on.

use kvsim_core::types::ErrorCode;
use kvsim_sim::api::{FailedStep, OpenTransactions, Spoils};

use crate::command::grammar::{self, NestedCommand, Spec, TransactionCommand};
use crate::command::{
    Command, CommandError, ParsedCommand, UsageError, escape, parse, passwords, split, step_text,
    suggest,
};

/// A statement, with its command or the reason why it must not run.
pub struct Input {
    pub typed: Typed,
    pub parsed: Result<ParsedCommand, Refusal>,
}

/// A statement as recordings and saved scripts show it.
#[derive(Clone, Default)]
pub struct Typed {
    pub text: String,
    /// True if a lesson has typed it, and not the user.
    pub is_by_lesson: bool,
    /// True if recordings omit the response.
    pub is_quiet: bool,
    /// True if a person has typed it on a line of its own.
    pub is_alone: bool,
    /// The number of the click or drag on the page that has sent it. `back` undoes all statements
    /// of such a gesture at once.
    pub gesture: Option<u64>,
    /// What becomes of a hint that suggests a command, if the statement fails when it runs.
    pub suggestions: Suggestions,
}

/// The trailing comment that marks a lesson's own lines in a saved script. Grading skips these
/// lines.
pub const TYPED_BY_LESSON: &str = "  # typed by the lesson";

/// The cluster does not know which commands an exercise allows, so a lesson overrules its hints.
#[derive(Clone, Copy, Default)]
pub enum Suggestions {
    #[default]
    Shown,
    Replaced(&'static str),
    Hidden,
}

impl Suggestions {
    pub fn apply(self, error: &mut CommandError) {
        // A hint always has its commands and flags in backticks.
        let suggests_command = || error.diagnostic().hint.is_some_and(|hint| hint.contains('`'));
        match self {
            Suggestions::Replaced(hint) if suggests_command() => error.set_hint(Some(hint)),
            Suggestions::Hidden if suggests_command() => error.set_hint(None),
            _ => {}
        }
    }
}

/// The failure of a statement that is not executed.
pub struct Refusal {
    /// The name of the command, if it is known.
    name: Option<String>,
    pub error: CommandError,
    /// The step that a transaction loses by this failure, if any.
    pub step: Option<LostStep>,
}

/// Splits a line into statements, and parses them one at a time. A line that cannot be split is
/// refused as a whole.
pub fn parse_line(line: &[u8]) -> Box<dyn Iterator<Item = Input> + '_> {
    match split::statements(line) {
        // The whole line has been checked, so `flatten` drops no error.
        Ok(statements) => Box::new(statements.flatten().map(|statement| {
            let text = split::joined(&statement.words);
            Input::new(text, parse(statement))
        })),
        Err(error) => {
            let text = String::from_utf8_lossy(line).into_owned();
            Box::new([Input::new(text, Err(error))].into_iter())
        }
    }
}

/// Like [`parse_line`], for a line that a person has typed.
pub fn parse_typed(line: &[u8]) -> impl Iterator<Item = Input> + '_ {
    let is_alone = !line.contains(&b';') && !line.contains(&b'\n');
    parse_line(line).map(move |mut input| {
        input.typed.is_alone = is_alone;
        if let Err(Refusal { step: Some(step), .. }) = &mut input.parsed {
            step.is_alone = is_alone;
            let first_word = input.typed.text.split_whitespace().next();
            if is_alone && first_word.and_then(grammar::find).is_none() {
                step.enters = None;
            }
        }
        input
    })
}

impl Input {
    fn new(text: String, parsed: Result<ParsedCommand, UsageError>) -> Input {
        let error = match parsed {
            Ok(parsed) => return Input { typed: text.into(), parsed: Ok(parsed) },
            Err(error) => error,
        };
        // A guess such as `connect URL` would bring its password into a saved page.
        let is_guess = matches!(error, UsageError::UnknownCommand { .. });
        let text = if is_guess { passwords::hidden(&text) } else { text };
        let step = LostStep::from_line(&text, Some(ErrorCode::Usage));
        let name = error.command().map(str::to_owned);
        Input {
            typed: text.into(),
            parsed: Err(Refusal { name, error: error.into(), step: Some(step) }),
        }
    }

    /// Refuses the statement if `rule` fails. The rule gets the command, which it may modify, and
    /// its text. It does not run if the statement is refused already.
    pub fn check(
        &mut self,
        rule: impl FnOnce(&mut ParsedCommand, &str) -> Result<(), CommandError>,
    ) {
        if let Ok(parsed) = &mut self.parsed
            && let Err(error) = rule(parsed, &self.typed.text)
        {
            self.refuse(error);
        }
    }

    /// Makes the statement fail with `error`, unless it is refused already.
    pub fn refuse(&mut self, error: CommandError) {
        if let Ok(parsed) = &self.parsed {
            let step = LostStep::from_command(&parsed.command, &self.typed, &error);
            self.parsed = Err(Refusal { name: Some(parsed.spec.name.to_owned()), error, step });
        }
    }

    /// Returns the command, unless the statement is refused.
    pub fn command(&self) -> Option<&Command> {
        self.parsed.as_ref().ok().map(|parsed| &parsed.command)
    }

    /// Returns the name of the first wanted command that the statement is, or probably means. A
    /// line that cannot be split may hold several.
    pub fn find(&self, is_wanted: impl Fn(&Spec) -> bool) -> Option<&'static str> {
        if let Ok(parsed) = &self.parsed {
            return is_wanted(parsed.spec).then_some(parsed.spec.name);
        }
        let statements = self.typed.text.split([';', '\n']);
        let words = statements.filter_map(|statement| statement.split_whitespace().next());
        let mut specs =
            words.filter_map(|word| grammar::find(word).or_else(|| guess_command(word)));
        specs.find(|spec| is_wanted(spec)).map(|spec| spec.name)
    }

    /// Returns the name that JSON gives the command.
    pub fn name(&self) -> Option<&str> {
        match &self.parsed {
            Ok(parsed) => Some(parsed.spec.name),
            Err(refusal) => refusal.name.as_deref(),
        }
    }
}

impl From<String> for Typed {
    fn from(text: String) -> Typed {
        Typed { text, ..Typed::default() }
    }
}

/// Input that has failed, and may have belonged to a transaction.
#[derive(Clone)]
pub struct LostStep {
    step: FailedStep,
    /// The transactions to spoil if none is current. `None` unless the input was a `begin` or a
    /// `switch`.
    enters: Option<Spoils>,
    /// See [`Typed::is_alone`].
    is_alone: bool,
}

impl LostStep {
    /// Describes a line whose commands are not known.
    pub fn from_line(line: &str, code: Option<ErrorCode>) -> LostStep {
        LostStep {
            step: FailedStep { text: escape::abbreviated(line.as_bytes()), code },
            enters: entered_by(line),
            is_alone: false,
        }
    }

    /// Returns the lost step for a failed command, or `None` if it cannot affect a transaction.
    pub fn from_command(
        command: &Command,
        typed: &Typed,
        error: &CommandError,
    ) -> Option<LostStep> {
        let code = error.code();
        match command {
            Command::Transaction(
                TransactionCommand::Begin { .. } | TransactionCommand::Switch { .. },
            )
            | Command::Nested(NestedCommand::Source { .. }) => Some(LostStep {
                is_alone: typed.is_alone,
                ..LostStep::from_line(&typed.text, code)
            }),
            command => Some(LostStep {
                step: FailedStep { text: step_text(command)?, code },
                enters: None,
                is_alone: typed.is_alone,
            }),
        }
    }

    pub fn text(&self) -> &str {
        &self.step.text
    }

    /// Spoils the transactions that lost this step, so that they cannot commit, and returns them.
    ///
    /// A failed `begin` or `switch` still enters a transaction, a spoiled one, so that the steps
    /// after it do not take effect one by one.
    pub fn spoil(&self, transactions: &mut OpenTransactions) -> Option<Spoils> {
        let spoiled = if transactions.current().is_some() {
            Spoils::Current
        } else {
            // Outside a transaction, only a `begin` or a `switch` has anything to spoil.
            match self.enters? {
                entered if !transactions.names().is_empty() => entered,
                Spoils::All if self.is_alone => return None,
                // A `switch` needs a new transaction too if none is open.
                _ => Spoils::New,
            }
        };

        if transactions.failed_step().is_none() {
            transactions.spoil(spoiled, &self.step);
        }
        Some(spoiled)
    }
}

/// Guesses whether a line that may be invalid ends inside a transaction, after a `begin` or a
/// `switch NAME`.
///
/// The last statement that enters or leaves a transaction decides. A misspelt `begin` or `switch`
/// counts, but a misspelt `commit` or `abort` does not.
pub fn entered_by(line: &str) -> Option<Spoils> {
    // Split twice, because the line may be huge. A search for one character uses `memrchr`, but a
    // search for either of two decodes every character.
    for statement in line.rsplit('\n').flat_map(|part| part.rsplit(';')) {
        let mut words = statement.split_whitespace();
        let Some(word) = words.next() else { continue };
        let exact = grammar::find(word);
        let Some(spec) = exact.or_else(|| guess_command(word)) else { continue };

        match spec.name {
            "begin" => return Some(Spoils::New),
            "switch" if words.next().is_some() => return Some(Spoils::All),
            "switch" => return None,
            "commit" | "abort" if exact.is_some() => return None,
            _ => {}
        }
    }
    None
}

/// Returns the command that an unknown word probably means.
fn guess_command(word: &str) -> Option<&'static Spec> {
    let name = suggest::synonym(word).or_else(|| grammar::nearest(word))?;
    grammar::find(name)
}
