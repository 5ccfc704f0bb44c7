//! `kvsim`: arguments in, exit code out. What happens between is the library's.

use std::io::{self, IsTerminal, Write};
use std::process::{Command, ExitCode, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};

use kvsim::bench;
use kvsim::campaign;
use kvsim::cli::{self, CliTask};
use kvsim::command::escape;
use kvsim::command::render::split_hint;
use kvsim::guide;
use kvsim::shell::{self, OutputFormat, SessionStatus, ShellError};

/// Values are of some hundred bytes and of many threads, and the system's allocator spreads them over small pages.
#[cfg(feature = "mimalloc")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// What a program returns after Ctrl-C: 128 and the number of SIGINT.
const INTERRUPTED_CODE: i32 = 130;
/// Set by whoever wants a benchmark or a campaign to stop.
static INTERRUPTED: AtomicBool = AtomicBool::new(false);

fn main() -> ExitCode {
    match cli::read(std::env::args_os()) {
        Ok(CliTask::Session(options)) => ended(shell::run(&options), options.format),
        Ok(CliTask::Demo(options)) => ended(shell::walkthrough(&options), OutputFormat::Text),
        Ok(CliTask::Benchmark(settings)) => benchmark(&settings),
        Ok(CliTask::Lesson(options)) => ended(shell::lesson(&options), options.format),
        Ok(CliTask::Query(query, format)) => ended(shell::run_query(&query, format), format),
        Ok(CliTask::Ui(options)) => ended(shell::run_ui(&options), OutputFormat::Text),
        Ok(CliTask::Simulate(settings, save)) => match save.map(|path| shell::save_seed(&settings, &path)) {
            Some(Err(error)) => fail(&error.into(), OutputFormat::Text),
            _ => simulate(&settings),
        },
        Ok(CliTask::Node(settings)) => node(&settings),
        Ok(CliTask::Serve(settings)) => serve(&settings),
        Ok(CliTask::Client(options)) => ended(shell::run_live(&options), options.format),
        Ok(CliTask::Completions(shell)) => print(&cli::completions(shell)),
        Ok(CliTask::Guide(Some(page))) => {
            let paragraphs = page.split_inclusive("\n\n").filter(|paragraph| !paragraph.starts_with("<!--"));
            open(paragraphs.collect::<String>().as_bytes(), &["less"])
        }
        Ok(CliTask::Guide(None)) => {
            let line = |(name, about, _): &(&str, &str, &str)| format!("{name:<13}{about}\n");
            print(guide::PAGES.iter().map(line).collect::<String>().as_bytes())
        }
        Ok(CliTask::Man(command)) => match cli::man(command.as_deref()) {
            Ok(page) => open(&page, &["man", "-l", "-"]),
            Err(error) => fail(&error.into(), OutputFormat::Text),
        },
        Err(error) => refuse(&error),
    }
}

fn ended(session: Result<SessionStatus, ShellError>, format: OutputFormat) -> ExitCode {
    match session.map_err(anyhow::Error::from) {
        Ok(ending) => ExitCode::from(ending.exit_code()),
        Err(error) => fail(&error, format),
    }
}

fn benchmark(settings: &bench::Settings) -> ExitCode {
    // Without a handler Ctrl-C ends the process at once, and the scratch files stay.
    let _ = ctrlc::set_handler(|| INTERRUPTED.store(true, Ordering::Relaxed));
    match bench::run(settings, &INTERRUPTED, &mut io::stdout(), &mut io::stderr()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            match settings.format {
                bench::Format::Json => drop(io::stderr().write_all(&error.json())),
                bench::Format::Text | bench::Format::Csv => say(&error.to_string()),
            }
            ExitCode::FAILURE
        }
    }
}

fn simulate(settings: &campaign::CampaignConfig) -> ExitCode {
    // The seeds under way come to their ends first; a second Ctrl-C does not wait for them.
    let _ = ctrlc::set_handler(|| {
        if INTERRUPTED.swap(true, Ordering::Relaxed) {
            std::process::exit(INTERRUPTED_CODE);
        }
        say("stopping once the seeds under way have ended; Ctrl-C again stops at once");
    });
    // What panics is a finding, and told as one.
    std::panic::set_hook(Box::new(|_| {}));
    match campaign::run(settings, shell::look(), &INTERRUPTED, &mut io::stdout(), &mut io::stderr()) {
        Ok(campaign::CampaignStatus::Clean) => ExitCode::SUCCESS,
        Ok(campaign::CampaignStatus::Violated | campaign::CampaignStatus::BelowFloor) => ExitCode::FAILURE,
        Ok(campaign::CampaignStatus::Stopped) => ExitCode::from(INTERRUPTED_CODE as u8),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => ExitCode::FAILURE,
        Err(error) => fail(&error.into(), OutputFormat::Text),
    }
}

fn node(settings: &kvsim::serve::node::NodeSettings) -> ExitCode {
    match kvsim::serve::node::run(settings, &mut tell) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => fail(&error.into(), OutputFormat::Text),
    }
}

fn serve(settings: &kvsim::serve::redis::ServeSettings) -> ExitCode {
    match kvsim::serve::redis::run(settings, &mut tell) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => fail(&error.into(), OutputFormat::Text),
    }
}

/// A line on standard output, escaped.
fn tell(line: &str) {
    let _ = writeln!(io::stdout(), "{}", escape::escaped(line.as_bytes()));
}

/// Prints the error that ended the session, and gives the exit code.
fn fail(error: &anyhow::Error, format: OutputFormat) -> ExitCode {
    let known = error.downcast_ref::<ShellError>();
    match known {
        Some(known) if format == OutputFormat::Json => {
            let _ = io::stderr().write_all(&known.json());
        }
        _ => {
            let text = format!("{error:#}");
            let (what, hint) = split_hint(&text);
            say(what);
            hint.into_iter().for_each(|hint| say(&format!("hint: {hint}")));
        }
    }
    ExitCode::from(known.map_or(1, ShellError::exit_code))
}

/// Prints what is wrong with the arguments (or the help that was asked for), and gives the exit code.
fn refuse(error: &clap::Error) -> ExitCode {
    if !error.use_stderr() {
        let _ = error.print();
        return ExitCode::SUCCESS;
    }
    let text = error.render().to_string();
    let text = text.strip_prefix("error: ").map_or(text.clone(), |text| format!("KV-E401 {text}"));
    let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with("Usage: "));
    let has_tip = text.contains("  tip: ");
    for line in lines {
        match line.strip_prefix("For more information, ") {
            Some(_) if has_tip => {}
            Some(_) => say("hint: --help lists the arguments"),
            None => say(&line.replacen("  tip: ", "hint: ", 1)),
        }
    }
    ExitCode::from(2)
}

/// Shows a page by a program that turns pages, if there is a terminal and such a program; else prints it.
fn open(page: &[u8], by: &[&str]) -> ExitCode {
    let viewer = io::stdout().is_terminal().then(|| by.split_first()).flatten();
    let started = viewer.and_then(|(name, arguments)| {
        Command::new(name).args(arguments).stdin(Stdio::piped()).stderr(Stdio::null()).spawn().ok()
    });
    let Some(mut viewer) = started else { return print(page) };
    // Whoever leaves before the end has read enough.
    drop(viewer.stdin.take().map(|mut input| input.write_all(page)));
    match viewer.wait() {
        Ok(status) if status.success() => ExitCode::SUCCESS,
        _ => print(page),
    }
}

/// Prints what was made, on standard output.
fn print(bytes: &[u8]) -> ExitCode {
    let mut output = io::stdout().lock();
    match output.write_all(bytes).and_then(|()| output.flush()) {
        // Whoever reads only the first lines is content.
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => fail(&error.into(), OutputFormat::Text),
        _ => ExitCode::SUCCESS,
    }
}

/// A line on standard error, escaped: it may repeat what was typed. There is nobody to tell if that fails.
fn say(line: &str) {
    let _ = writeln!(io::stderr(), "{}", escape::escaped(line.as_bytes()));
}
