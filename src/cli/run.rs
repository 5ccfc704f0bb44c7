//! Runs a subcommand and reports fatal errors.

use std::io::{self, IsTerminal, Write};
use std::process::{self, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kvsim_sim::api::balance::BalanceOptions;
use kvsim_sim::api::{Diagnostic, ErrorCode};

use super::{Cli, CliCommand, command, help};
use crate::benchmark;
use crate::command::render::{headline, json};
use crate::command::wrap::widest;
use crate::command::{CommandError, escape};
use crate::engine::EngineUrl;
use crate::guide;
use crate::repl::{self, LineSource, OutputFormat, ReplError, SessionOptions, SessionStatus};
use crate::server::node;

/// Runs the subcommand. The arguments must already be validated.
pub(super) fn run(cli: Cli, format: OutputFormat) -> anyhow::Result<SessionStatus> {
    let Cli { action, commands, interactive, demo, no_pause, remove_prefix, shared } = cli;
    let session = |input| shared.session(input, format);
    let typed =
        |commands: Option<String>| session(commands.map_or(LineSource::Standard, LineSource::Text));
    let done = |()| SessionStatus::Done;
    let run_session = |options: &SessionOptions| {
        let engines: Vec<_> = shared.started.engine.iter().map(|choice| choice.0).collect();
        match shared.connected.connect.as_deref().and_then(|url| EngineUrl::parse(url).ok()) {
            Some(url) if let Some(prefix) = &remove_prefix => {
                repl::remove_prefix(&url, prefix, &shared.engine_settings(), options)
            }
            Some(url) => repl::run_connected(&url, &shared.engine_settings(), options),
            None if engines.is_empty() => repl::run(options),
            None => repl::run_engines(&engines, &shared.engine_settings(), options),
        }
    };

    let Some(action) = action else {
        let options = if interactive { session(LineSource::Prompt) } else { typed(commands) };
        let status =
            if demo { repl::demo(None, !no_pause, &options)? } else { run_session(&options)? };
        return Ok(status);
    };

    Ok(match action {
        CliCommand::Run { file, demo: true, no_pause, .. } => {
            repl::demo(None, !no_pause, &session(LineSource::File(file)))?
        }
        CliCommand::Run { file, .. } if file.as_os_str() == "-" => {
            run_session(&session(LineSource::Piped))?
        }
        CliCommand::Run { file, .. } => run_session(&session(LineSource::File(file)))?,
        CliCommand::Demo { chapter, no_pause, .. } => repl::demo(chapter, !no_pause, &typed(None))?,
        CliCommand::Lesson { name, answer, .. } => {
            repl::lesson(name.as_deref(), answer.as_deref(), &typed(None))?
        }
        CliCommand::Ui { script, port, no_open, .. } => {
            let input = match script {
                Some(path) => LineSource::File(path),
                None => LineSource::Text(String::new()),
            };
            repl::run_ui(&session(input), port.unwrap_or(0), !no_open)?
        }
        CliCommand::Benchmark { flags, .. } if shared.is_real() => {
            let ops = flags.ops.map_or_else(String::new, |ops| ops.to_string());
            run_session(&session(LineSource::Text(format!("benchmark {ops}"))))?
        }
        CliCommand::Benchmark {
            flags: flags @ benchmark::Flags { curve: Some(curve), .. },
            ..
        } => {
            repl::run_curve(curve, &shared.benchmark(&flags), shared.save.value.as_deref(), format)?
        }
        CliCommand::Benchmark { flags, .. } => benchmark(&shared.benchmark(&flags)),
        CliCommand::Node { flags, .. } => node::run(&shared.node(flags)).map(done)?,
        CliCommand::Client { flags, .. } => repl::run_connected(
            &EngineUrl::from_peers(&flags.peers),
            &shared.engine_settings(),
            &typed(flags.commands),
        )?,
        CliCommand::Balance { nodes, vnodes, replicas, .. } => {
            repl::run_balance(&BalanceOptions { nodes, vnodes, replicas: replicas.value }, format)?
        }
        CliCommand::Completions { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut command(), "kvsim", &mut script);
            print(&script).map(done)?
        }
        CliCommand::Guide { page: Some(page) } => {
            // A Markdown viewer hides comments, but a pager would show them.
            let paragraphs =
                page.split_inclusive("\n\n").filter(|paragraph| !paragraph.starts_with("<!--"));
            let markdown: String = paragraphs.collect();
            let text = if io::stdout().is_terminal() { indent_code(&markdown) } else { markdown };
            show_in_pager(text.as_bytes(), "less", &[]).map(done)?
        }
        CliCommand::Guide { page: None } => print(guide::contents().as_bytes()).map(done)?,
        CliCommand::Help { words } => print(help::text(&words.join(" "))?.as_bytes()).map(done)?,
        CliCommand::Man { command: name } => {
            let mut program = command();
            program.build();
            let subject = name.and_then(|name| program.find_subcommand(name)).unwrap_or(&program);
            let mut page = Vec::new();
            clap_mangen::Man::new(subject.clone()).render(&mut page)?;
            show_in_pager(&page, "man", &["-l", "-"]).map(done)?
        }
    })
}

fn benchmark(settings: &benchmark::Settings) -> SessionStatus {
    // Without a handler, Ctrl-C would end the process at once and leave the temporary files behind.
    let stop = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&stop);
    let _ = ctrlc::set_handler(move || flag.store(true, Ordering::Relaxed));
    let mut out = repl::with_escape_codes(io::stdout());
    match benchmark::run(settings, repl::stdout_style(), &stop, &mut out, &mut io::stderr()) {
        Ok(succeeded) => SessionStatus::from_success(succeeded),
        Err(error) if settings.format == benchmark::Format::Json => {
            let _ = io::stderr().write_all(&json::failure(
                Some("benchmark"),
                &error.diagnostic(),
                None,
            ));
            SessionStatus::Failed
        }
        Err(error) => print_error(&error.into(), OutputFormat::Text),
    }
}

/// Prints an error with its hint, and returns the exit status.
pub fn print_error(error: &anyhow::Error, format: OutputFormat) -> SessionStatus {
    if let Some(error) = error.downcast_ref() {
        return print_usage_error(error);
    }

    let diagnostic = diagnose(error);
    if format == OutputFormat::Json && error.is::<ReplError>() {
        let _ = io::stderr().write_all(&json::failure(None, &diagnostic, None));
    } else {
        eprint_line(&headline(&diagnostic));
        if let Some(hint) = &diagnostic.hint {
            eprint_line(&format!("hint: {hint}"));
        }
    }

    let contradicts_directory = diagnostic.code == Some(ErrorCode::SettingConflict);
    if contradicts_directory { SessionStatus::WrongArguments } else { SessionStatus::Failed }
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
    let text = without_passwords(&error.render().to_string());
    let text = match text.strip_prefix("error: ") {
        Some(rest) => format!("error[KV-E401]: {rest}"),
        None => text,
    };
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with("Usage: ")) {
        if !line.starts_with("For more information, ") {
            eprint_line(&line.replacen("  tip: ", "hint: ", 1));
        } else if !text.contains("  tip: ") {
            eprint_line("hint: `--help` lists the arguments");
        }
    }
    SessionStatus::WrongArguments
}

/// Redacts URL credentials, because clap echoes misplaced arguments in its errors.
fn without_passwords(text: &str) -> String {
    let hide = |word: &str| match word.split_once("://").zip(word.rsplit_once('@')) {
        Some(((scheme, _), (_, host))) => format!("{scheme}://***@{host}"),
        None => word.to_owned(),
    };
    text.split_inclusive(char::is_whitespace).map(hide).collect()
}

/// Drops the fences of Markdown code blocks, and indents the code instead, as far as 80 columns
/// allow.
fn indent_code(markdown: &str) -> String {
    let mut text = String::new();
    let mut block: Option<Vec<&str>> = None;
    for line in markdown.split_inclusive('\n') {
        match (&mut block, line.starts_with("```")) {
            (None, false) => text += line,
            (None, true) => block = Some(Vec::new()),
            (Some(code), false) => code.push(line),
            (Some(code), true) => {
                let room = 80_usize.saturating_sub(widest(code.iter().map(|line| line.trim_end())));
                let indent = " ".repeat(room.min(4));
                for line in code {
                    text.extend([if line.trim().is_empty() { "" } else { &indent }, line]);
                }
                block = None;
            }
        }
    }
    text
}

/// Shows a page in `pager`. Prints it if there is no terminal, or if the pager fails.
fn show_in_pager(page: &[u8], pager: &str, arguments: &[&str]) -> io::Result<()> {
    if !io::stdout().is_terminal() {
        return print(page);
    }
    let started = process::Command::new(pager)
        .args(arguments)
        .stdin(Stdio::piped())
        .stderr(Stdio::null())
        .spawn();
    let Ok(mut pager) = started else { return print(page) };

    if let Some(mut input) = pager.stdin.take() {
        // The write fails if the user quits before the end of the page.
        let _ = input.write_all(page);
    }
    if pager.wait().is_ok_and(|status| status.success()) { Ok(()) } else { print(page) }
}

/// Writes to standard output, ignoring a broken pipe.
fn print(bytes: &[u8]) -> io::Result<()> {
    let written = io::stdout().write_all(bytes).and_then(|()| io::stdout().flush());
    match written {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        other => other,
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
