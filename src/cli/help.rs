//! `kvsim --help` and `kvsim help WORD`.

use clap::error::ErrorKind;

use super::command;
use crate::command::help;
use crate::command::index::HelpSubject;
use crate::command::parse;
use crate::command::wrap::fold;
use crate::repl;

/// Returns the text of `kvsim --help`: what a beginner needs, on one screen of 80 by 24.
pub(super) fn first_screen() -> String {
    let width = repl::stdout_style().width;
    let mut text = String::new();
    for line in FIRST_SCREEN.lines() {
        // The rows of the table wrap with a hanging indent.
        let indent = if line.starts_with(' ') { 6 } else { 0 };
        for part in fold(line, width, indent) {
            text += &part;
            text.push('\n');
        }
    }
    text
}

/// Returns the help for a subcommand, falling back to a prompt command or a term.
pub(super) fn text(word: &str) -> Result<String, clap::Error> {
    if word.is_empty() {
        return Ok(first_screen());
    }

    let mut program = command();
    // Building puts the program's name into the usage of each subcommand.
    program.build();
    let subject = HelpSubject::find(word);
    if matches!(subject, Some(HelpSubject::Everything)) {
        return Ok(program.render_long_help().to_string());
    }
    // Some words, such as `demo`, are also commands of the prompt. On the command line the
    // subcommand wins.
    if let Some(subcommand) = program.find_subcommand_mut(word) {
        return Ok(subcommand.render_help().to_string());
    }
    if let Some(subject) = subject {
        return Ok(help::text(subject, repl::stdout_style().width).join("\n") + "\n");
    }

    let error = parse::unknown_topic(word.as_bytes()).diagnostic();
    let text = format!("{}\nhint: {}", error.message, error.hint.unwrap_or_default());
    Err(clap::Error::raw(ErrorKind::InvalidValue, text))
}

const FIRST_SCREEN: &str = "\
A distributed key-value store for learning: use it, break it, rewind it.

  kvsim              open the prompt with three nodes in ./kvsim-data
  kvsim --demo       watch a short tour
  kvsim benchmark    measure performance on this machine
  kvsim lesson       learn with questions and exercises
  kvsim ui           watch a cluster in the browser
  kvsim get KEY      read a key of the prompt's cluster (`kvsim put` writes one)
  kvsim run FILE     run a script (`kvsim -c 'put a 1; get a'` runs one line)
  kvsim sweep        run a script with several settings, and plot the results
  kvsim node PORT    run a node as a real process (`kvsim client` talks to it)

Options: --nodes N, --replicas N, --data-dir DIR, --ephemeral (keep no files)
`kvsim help all` lists every option, and `kvsim help quorum` explains a term.
";
