//! Runs a subcommand and reports fatal errors.

use std::io::{self, IsTerminal, Write};
use std::path::PathBuf;
use std::process::{self, Stdio};

use clap::ArgMatches;
use kvsim_sim::api::balance::BalanceOptions;
use kvsim_sim::api::{Diagnostic, ErrorCode};

use super::shared::SharedFlags;
use super::{Cli, CliCommand, command, help, real};
use crate::benchmark;
use crate::command::passwords;
use crate::command::render::{headline, json};
use crate::command::wrap::widest;
use crate::command::{CommandError, Effect, escape, parse, paths, split};
use crate::guide;
use crate::repl::{
    self, LineSource, OutputFormat, ReplError, SessionOptions, SessionStatus, signal,
};
use crate::server::node;
use crate::users::Users;

/// Runs the subcommand, or a session if there is none. The arguments must already be validated.
/// `matches` has those of the subcommand.
pub(super) fn run(
    cli: Cli,
    matches: &ArgMatches,
    format: OutputFormat,
) -> anyhow::Result<SessionStatus> {
    let Cli { action, commands, interactive, demo, no_pause, remove_prefix, shared } = cli;
    if let Some(action) = action {
        return run_subcommand(action, &shared, matches, format);
    }

    let input = if interactive { LineSource::Prompt } else { commands_or_stdin(commands) };
    let options = shared.session(input, format);
    if demo {
        let only_chapter = None;
        return Ok(repl::demo(only_chapter, !no_pause, &options)?);
    }
    if let Some(prefix) = &remove_prefix
        && let Some(url) = shared.connection.url()
    {
        return Ok(real::remove_prefix(&url, prefix, &shared.engine_settings(), &options)?);
    }
    Ok(run_session(&shared, &options)?)
}

fn run_subcommand(
    action: CliCommand,
    shared: &SharedFlags,
    matches: &ArgMatches,
    format: OutputFormat,
) -> anyhow::Result<SessionStatus> {
    let options = |input| shared.session(input, format);
    let status = match action {
        CliCommand::Run { file, demo: true, no_pause, .. } => {
            repl::demo(None, !no_pause, &options(LineSource::File(file)))?
        }
        CliCommand::Run { file, .. } => run_session(shared, &options(file_or_stdin(file)))?,
        CliCommand::Keys(command) => {
            // Reject a mistake before a directory is created for it.
            let line = split::joined(&command.statement.words);
            let parsed =
                parse(command.statement).map_err(|error| ReplError::Script(error.into()))?;
            let only_reads = parsed.effect != Effect::Writes;
            run_session(shared, &SessionOptions { only_reads, ..options(LineSource::Shell(line)) })?
        }
        CliCommand::Sweep { flags, .. } => {
            let sweep = flags.sweep(matches).map_err(|error| ReplError::Script(error.into()))?;
            let input = match flags.file {
                Some(file) => file_or_stdin(file),
                None => commands_or_stdin(flags.commands),
            };
            let is_csv = shared.format.value == benchmark::Format::Csv;
            let command = super::sweep::command_line();
            repl::run_sweep(sweep, command, &shared.header, &options(input), is_csv)?
        }
        CliCommand::Demo { chapter, no_pause, .. } => {
            repl::demo(chapter, !no_pause, &options(LineSource::Standard))?
        }
        CliCommand::Lesson { name: Some(name), handout: true, .. } => {
            repl::handout(&name, &options(LineSource::Standard))?
        }
        CliCommand::Lesson { name: Some(name), answer, .. } if !answer.is_empty() => {
            let is_csv = shared.format.value == benchmark::Format::Csv;
            repl::grade(&name, &answer, is_csv, &options(LineSource::Standard))?
        }
        CliCommand::Lesson { name, .. } => {
            repl::lesson(name.as_deref(), &options(LineSource::Standard))?
        }
        CliCommand::Ui { script, port, no_open, .. } => {
            let input = match script {
                Some(path) => LineSource::File(path),
                None => LineSource::Text(String::new()),
            };
            // Port 0 stands for any free port.
            repl::run_ui(&options(input), port.unwrap_or(0), !no_open)?
        }
        // A real engine is measured by the prompt's `benchmark` command.
        CliCommand::Benchmark { flags, .. } if shared.has_engine_or_connect() => {
            let ops = flags.ops.map(|ops| ops.to_string()).unwrap_or_default();
            run_session(shared, &options(LineSource::Text(format!("benchmark {ops}"))))?
        }
        CliCommand::Benchmark { flags, .. } => benchmark(&shared.benchmark(&flags)),
        CliCommand::Node { flags, other_users, .. } => {
            let users = Users::new(other_users.value)
                .map_err(|error| node::NodeError::Port(flags.port, error))?;
            node::run(&shared.node(flags, users))?;
            SessionStatus::Done
        }
        CliCommand::Client { flags, .. } => {
            let input = commands_or_stdin(flags.commands);
            real::run_client(flags.peers, &shared.engine_settings(), &options(input))?
        }
        CliCommand::Balance { nodes, vnodes, rings, .. } => {
            let replicas = shared.settings.if_given("replicas", shared.config.replicas);
            repl::run_balance(&BalanceOptions { nodes, vnodes, replicas, rings }, format)?
        }
        CliCommand::Completions { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut command(), "kvsim", &mut script);
            print(&script)?
        }
        CliCommand::Guide { page: Some(page) } => show_guide_page(page)?,
        CliCommand::Guide { page: None } => print(guide::contents().as_bytes())?,
        CliCommand::Help { words } => print(help::text(&words.join(" "))?.as_bytes())?,
        CliCommand::Man { command } => show_man_page(command)?,
    };
    Ok(status)
}

fn file_or_stdin(file: PathBuf) -> LineSource {
    if paths::is_stream(&file) { LineSource::Piped } else { LineSource::File(file) }
}

/// Returns the text of `-c` as the input, or standard input if there is none.
fn commands_or_stdin(commands: Option<String>) -> LineSource {
    match commands {
        Some(text) => LineSource::Text(text),
        None => LineSource::Standard,
    }
}

/// Runs a session on the cluster of `--connect` or `--engine`, or else on a simulated one.
fn run_session(shared: &SharedFlags, options: &SessionOptions) -> Result<SessionStatus, ReplError> {
    if let Some(url) = shared.connection.url() {
        return real::run_connected(&url, &shared.engine_settings(), options);
    }
    // In this list, `None` stands for the simulated cluster.
    let engines: Vec<_> = shared.engines.engine.iter().map(|choice| choice.0).collect();
    if engines.is_empty() {
        repl::run(options)
    } else {
        real::run_engines(&engines, &shared.engine_settings(), options)
    }
}

fn show_guide_page(page: &str) -> io::Result<SessionStatus> {
    // A Markdown viewer hides comments, but a pager would show them.
    let paragraphs = page.split_inclusive("\n\n");
    let markdown: String = paragraphs.filter(|paragraph| !paragraph.starts_with("<!--")).collect();
    let text = if io::stdout().is_terminal() { indent_code(&markdown) } else { markdown };
    show_in_pager(text.as_bytes(), "less", &[])
}

/// Shows the man page of a subcommand, or that of the program.
fn show_man_page(subcommand: Option<String>) -> io::Result<SessionStatus> {
    let mut program = command();
    program.build();
    let subject = subcommand.and_then(|name| program.find_subcommand(name)).unwrap_or(&program);

    let mut page = Vec::new();
    clap_mangen::Man::new(subject.clone()).render(&mut page)?;
    show_in_pager(&page, "man", &["-l", "-"])
}

/// Runs the built-in benchmark, and prints its results or its error.
fn benchmark(settings: &benchmark::Settings) -> SessionStatus {
    // Without a handler, Ctrl-C would end the process at once and leave the temporary files behind.
    let stop = signal::listen().flag();

    let mut out = repl::with_escape_codes(io::stdout());
    match benchmark::run(settings, repl::stdout_style(), &stop, &mut out, &mut io::stderr()) {
        Ok(succeeded) => SessionStatus::from_success(succeeded),
        Err(error) if settings.format == benchmark::Format::Json => {
            let diagnostic = error.diagnostic();
            print_object(&json::failure(Some("benchmark"), &diagnostic, None), diagnostic.code);
            SessionStatus::Failed
        }
        Err(error) => print_error(&error.into(), OutputFormat::Text),
    }
}

/// Prints the object of an error that ends the program. Like any other, it goes to standard output,
/// unless the arguments are wrong or that stream is broken.
fn print_object(line: &[u8], code: Option<ErrorCode>) {
    let mut stdout = io::stdout();
    if is_in_arguments(code) || stdout.write_all(line).and_then(|()| stdout.flush()).is_err() {
        let _ = io::stderr().write_all(line);
    }
}

/// Prints an error with its hint, and returns the exit status.
pub fn print_error(error: &anyhow::Error, format: OutputFormat) -> SessionStatus {
    if let Some(error) = error.downcast_ref() {
        return print_usage_error(error);
    }

    let diagnostic = diagnose(error);
    if format == OutputFormat::Json && error.is::<ReplError>() {
        print_object(&json::unsolicited(&json::failure(None, &diagnostic, None)), diagnostic.code);
    } else {
        eprint_line(&headline(&diagnostic, io::stderr().is_terminal()));
        if let Some(hint) = &diagnostic.hint {
            eprint_line(&format!("hint: {hint}"));
        }
    }

    if is_in_arguments(diagnostic.code) {
        SessionStatus::WrongArguments
    } else {
        SessionStatus::Failed
    }
}

fn is_in_arguments(code: Option<ErrorCode>) -> bool {
    matches!(code, Some(ErrorCode::SettingConflict | ErrorCode::Usage))
}

/// Describes the error of any subcommand.
fn diagnose(error: &anyhow::Error) -> Diagnostic {
    if let Some(error) = error.downcast_ref::<ReplError>() {
        error.diagnostic()
    } else if let Some(error) = error.downcast_ref::<CommandError>() {
        error.diagnostic()
    } else if let Some(error) = error.downcast_ref::<node::NodeError>() {
        error.diagnostic()
    } else {
        Diagnostic::new(None, format!("{error:#}"))
    }
}

/// Prints an error in the arguments, and returns the exit status. clap passes `--help` and
/// `--version` as errors too.
pub(super) fn print_usage_error(error: &clap::Error) -> SessionStatus {
    if !error.use_stderr() {
        let _ = error.print();
        return SessionStatus::Done;
    }

    // clap's text is reworded to look like every other error: a code, the problem, and a hint.
    let text = passwords::hidden(&error.render().to_string());
    let text = match text.strip_prefix("error: ") {
        Some(rest) => {
            headline(&Diagnostic::new(ErrorCode::Usage, rest), io::stderr().is_terminal())
        }
        None => text,
    };
    let has_tip = text.contains("  tip: ");
    for line in text.lines() {
        if line.is_empty() || line.starts_with("Usage: ") {
            continue;
        }
        if line.starts_with("For more information, ") {
            if !has_tip {
                eprint_line("hint: `--help` lists the arguments");
            }
            continue;
        }
        eprint_line(&line.replacen("  tip: ", "hint: ", 1));
    }
    SessionStatus::WrongArguments
}

/// Drops the fences of Markdown code blocks, and indents the code instead, as far as 80 columns
/// allow.
fn indent_code(markdown: &str) -> String {
    let mut text = String::new();
    // The lines of the code block that is open, if any.
    let mut block: Option<Vec<&str>> = None;
    for line in markdown.split_inclusive('\n') {
        if line.starts_with("```") {
            match block.take() {
                Some(code) => push_indented(&mut text, &code),
                None => block = Some(Vec::new()),
            }
        } else if let Some(code) = &mut block {
            code.push(line);
        } else {
            text += line;
        }
    }
    text
}

fn push_indented(text: &mut String, code: &[&str]) {
    let width = widest(code.iter().map(|line| line.trim_end()));
    let indent = " ".repeat(80_usize.saturating_sub(width).min(4));
    for line in code {
        if !line.trim().is_empty() {
            text.push_str(&indent);
        }
        text.push_str(line);
    }
}

/// Shows a page in `pager`. Prints it if there is no terminal, or if the pager fails.
fn show_in_pager(page: &[u8], pager: &str, arguments: &[&str]) -> io::Result<SessionStatus> {
    if !io::stdout().is_terminal() {
        return print(page);
    }
    let child = process::Command::new(pager)
        .args(arguments)
        .stdin(Stdio::piped())
        .stderr(Stdio::null())
        .spawn();
    let Ok(mut pager) = child else { return print(page) };

    if let Some(mut input) = pager.stdin.take() {
        // The write fails if the user quits before the end of the page.
        let _ = input.write_all(page);
    }
    let has_succeeded = pager.wait().is_ok_and(|status| status.success());
    if has_succeeded { Ok(SessionStatus::Done) } else { print(page) }
}

/// Writes to standard output, ignoring a broken pipe.
fn print(bytes: &[u8]) -> io::Result<SessionStatus> {
    let written = io::stdout().write_all(bytes).and_then(|()| io::stdout().flush());
    match written {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error),
        _ => Ok(SessionStatus::Done),
    }
}

/// Prints a line on standard error. It is escaped, since it may repeat what the user typed.
fn eprint_line(line: &str) {
    let _ = writeln!(io::stderr(), "{}", escape::escaped(line.as_bytes()));
}

#[cfg(test)]
mod tests {
    use super::indent_code;

    #[test]
    fn code_is_indented_without_fences() {
        let markdown = "Try `get`:\n\n```console\nkvsim> get a\n\n  (nil)\n```\n\nDone.\n";
        let text = "Try `get`:\n\n    kvsim> get a\n\n      (nil)\n\nDone.\n";
        assert_eq!(indent_code(markdown), text);
    }

    #[test]
    fn wide_code_is_indented_less() {
        let wide = "█".repeat(79);
        assert_eq!(indent_code(&format!("```\na\n{wide}\n```\n")), format!(" a\n {wide}\n"));
    }
}
