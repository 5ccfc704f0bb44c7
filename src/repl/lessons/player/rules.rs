//! Keeps a student to the commands that the open exercise allows.

use super::Lesson;
use crate::command::grammar::{
    self, JournalCommand, SimulatorCommand, TimeUse, TransactionCommand,
};
use crate::command::numbers::counted;
use crate::command::{Command, Effect, ParsedCommand, UsageError};
use crate::repl::lessons::exercise::split_words;
use crate::session::input::{Input, Suggestions};

impl Lesson {
    /// Refuses a command that the exercise does not allow. Looking, waiting and going back are
    /// always allowed.
    pub(crate) fn allow(&self, parsed: &ParsedCommand, text: &str) -> Result<(), UsageError> {
        let ParsedCommand { spec, command, effect, .. } = parsed;
        if let Command::Journal(JournalCommand::Reset { .. }) = command {
            let instead =
                "type `again` to start over, or `leave` to return to your own cluster".to_owned();
            return Err(UsageError::NotHere { command: "reset", place: "a lesson", instead });
        }
        let Some(exercise) = self.open_exercise() else { return Ok(()) };
        if self.is_handout() && parsed.opens_file() && *effect != Effect::Looks {
            let instead = "use a command without a file, because grading opens none".to_owned();
            return Err(UsageError::NotHere { command: spec.name, place: "homework", instead });
        }
        let is_travel =
            matches!(command.treatment().time, TimeUse::Travels | TimeUse::WaitsOrTravels);
        let (moves, bytes) = self.simulation.size_since_checkpoint();
        let is_full = moves >= MAX_MOVES || bytes + text.len() > MAX_MOVES_KIB << 10;
        if is_full && !is_travel && *effect != Effect::Looks {
            let moves = counted(MAX_MOVES as u64, "move");
            return Err(UsageError::BadSetting {
                command: spec.name,
                problem: format!(
                    "an exercise takes at most {moves}, of {MAX_MOVES_KIB} KiB in all"
                ),
                hint: "undo some with `back`, or type `again` to start over".to_owned(),
            });
        }

        // `explain put k v` really runs the put, so it counts as `put` with the arguments `k v`.
        let name = match command {
            Command::Simulator(SimulatorCommand::Explain { action, .. }) => action.kind().name(),
            Command::Transaction(TransactionCommand::Explain { .. }) => "commit",
            _ => spec.name,
        };
        let is_explain = name != spec.name;
        let words_of_name = if is_explain { 2 } else { 1 };
        let words = split_words(text);
        let arguments = words.get(words_of_name..).unwrap_or_default();
        if exercise.allows(name, arguments) || matches!(effect, Effect::Looks | Effect::Waits) {
            return Ok(());
        }

        let instead =
            format!("use only {}, or type `again` to start over", exercise.allowed_commands());
        let has_other_form = exercise.allowed.iter().any(|allowed| allowed.name == name);
        let place = if has_other_form { "this form in this exercise" } else { "this exercise" };
        Err(UsageError::NotHere { command: name, place, instead })
    }

    /// Returns true if the current exercise rejects the command `name` regardless of its arguments.
    pub fn refuses(&self, name: &str) -> bool {
        let Some(exercise) = self.open_exercise() else { return false };
        let Some(spec) = grammar::find(name) else { return false };
        // Ignore aliases such as `set`, which appear in hints as ordinary words.
        if spec.name != name {
            return false;
        }

        let is_listed = exercise.allowed.is_empty()
            || exercise.allowed.iter().any(|allowed| allowed.name == spec.name);
        !is_listed && matches!(spec.effect, Effect::Reads | Effect::Writes)
    }

    /// Keeps the error of a statement from suggesting a move that the exercise would refuse.
    pub(super) fn restrict_hints(&self, input: &mut Input) {
        if self.open_exercise().is_none_or(|exercise| exercise.allowed.is_empty()) {
            return;
        }
        input.typed.suggestions = Suggestions::Replaced(HINT_IN_EXERCISE);

        // The hint for a typo is worth keeping, unless its command is of no use here. It is not
        // split at hyphens, or the flag `--consistency` would look like that command.
        if let Err(refusal) = &mut input.parsed
            && let Some(hint) = refusal.error.diagnostic().hint
            && hint.split([' ', ',', ';', ':', '`']).any(|word| self.refuses(word))
        {
            refusal.error.set_hint(Some(HINT_IN_EXERCISE));
        }
    }
}

/// These keep a student's file within what grading reads and replays.
const MAX_MOVES: usize = 4_000;
const MAX_MOVES_KIB: usize = 256;
const HINT_IN_EXERCISE: &str = "type `hint` for help with this exercise";
