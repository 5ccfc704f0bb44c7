//! The command line: the program's arguments, the subcommand that they select, and its exit code.
//!
//! The parser, `--help`, the shell completions and the man pages all come from the definitions here. A shared flag may
//! stand before or after the subcommand. A subcommand that does not support it hides it from its help and rejects it.
//!
//! Tests: `tests/cli/exit.rs` (arguments, streams, exit codes) and `tests/cli/help.rs` (help, completions, man pages).

mod help;
mod queries;
mod run;
mod shared;

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::error::{ContextKind, ErrorKind};
use clap::{ArgMatches, Command, CommandFactory, FromArgMatches, Parser, Subcommand};
use clap_complete::Shell;

pub use self::run::print_error;
use self::shared::{EngineChoice, SharedFlags};
use crate::benchmark;
use crate::command::capacity_flags::CapacityFlags;
use crate::command::script_header::ScriptHeader;
use crate::command::{FileAccess, escape, grammar, topics};
use crate::engine::{EngineUrl, parse_prefix};
use crate::guide;
use crate::remote;
use crate::server::node;
use crate::shell::{self, OutputFormat, SessionStatus};

/// Runs the program with the arguments of this process, and returns its exit code.
pub fn main() -> ExitCode {
    let typed: Vec<OsString> = std::env::args_os().collect();
    let status = match command().override_help(help::first_screen()).try_get_matches_from(&typed) {
        Ok(matches) => {
            let is_json = matches.get_one("format") == Some(&benchmark::Format::Json);
            let format = if is_json { OutputFormat::Json } else { OutputFormat::Text };
            check_and_run(&matches, format).unwrap_or_else(|error| print_error(&error, format))
        }
        Err(error) => run::print_usage_error(&with_hint(error, &typed)),
    };
    ExitCode::from(status as u8)
}

/// Returns the definition of all arguments.
pub fn command() -> Command {
    Cli::command().subcommands(queries::specs().map(queries::subcommand)).mut_subcommands(|action| {
        let unsupported = shared::unsupported_flags(action.get_name());
        let reworded = shared::reworded_flags(action.get_name());
        // clap lists a shared flag as it is defined, unless the subcommand has a flag of the same name.
        action.args(unsupported.into_iter().map(|flag| flag.hide(true))).args(reworded)
    })
}

/// Checks the rules between the arguments, then runs the subcommand.
///
/// These rules cannot be clap's `conflicts_with` and `requires`: clap checks each level of the command line alone, and
/// would miss a shared flag in front of the subcommand.
fn check_and_run(matches: &ArgMatches, format: OutputFormat) -> anyhow::Result<SessionStatus> {
    let invalid = |problem| command().error(ErrorKind::ArgumentConflict, problem);
    check_subcommand(matches).map_err(invalid)?;
    if let Some(query) = queries::read(matches) {
        return Ok(shell::run_query(&query, format)?);
    }

    let mut cli = Cli::from_arg_matches(matches)?;
    if let Some(CliCommand::Run { file, .. } | CliCommand::Ui { script: Some(file), .. }) = &cli.action {
        let access = FileAccess::of_script(Some(file), cli.shared.trust);
        let header = ScriptHeader::from_file(file, &access).map_err(invalid)?;
        cli.shared.default_to(header);
    }
    if let Some(CliCommand::Benchmark(benchmark::Flags { curve: Some(_), .. })) = cli.action {
        cli.shared.capacity.capacity.get_or_insert(benchmark::Curve::DEFAULT_CAPACITY);
    }
    cli.check_values().map_err(invalid)?;
    cli.shared.capacity.validate().map_err(invalid)?;
    run::run(cli, format)
}

/// Checks that the subcommand goes with the flags that were given.
fn check_subcommand(matches: &ArgMatches) -> Result<(), String> {
    let subcommand = matches.subcommand_name();
    let has_commands = matches.contains_id("commands");

    if matches.get_flag("interactive") && (matches.get_flag("demo") || has_commands || subcommand.is_some()) {
        Err("--interactive cannot be used with a subcommand, -c or --demo".to_owned())
    } else if matches.get_flag("demo") && (has_commands || subcommand.is_some()) {
        Err("--demo cannot be used with a subcommand or -c".to_owned())
    } else if has_commands && subcommand.is_some() {
        Err("-c cannot be used with a subcommand".to_owned())
    } else if let Some(problem) = shared::find_unsupported(matches) {
        Err(problem)
    } else if matches.get_one("format") == Some(&benchmark::Format::Csv) && subcommand != Some("benchmark") {
        Err("only benchmark supports --format csv".to_owned())
    } else {
        Ok(())
    }
}

/// Adds a hint to the errors of `kvsim put a 1`, `kvsim --demo 1` and `kvsim FILE`.
fn with_hint(error: clap::Error, typed: &[OsString]) -> clap::Error {
    let Some(unknown) = error.get(ContextKind::InvalidSubcommand).map(ToString::to_string) else { return error };
    let words = typed.iter().skip(1).skip_while(|word| **word != *unknown);
    let line = words.map(prompt_word).collect::<Vec<_>>().join(" ");

    let hint = if grammar::find(&unknown).is_some() {
        format!("type it at the prompt, or: kvsim -c '{line}'")
    } else if typed.iter().any(|word| word == "--demo") && unknown.parse::<usize>().is_ok() {
        format!("to show one chapter: kvsim demo {unknown}")
    } else if Path::new(&unknown).is_file() {
        format!("to run a script: kvsim run {line}")
    } else {
        return error;
    };
    clap::Error::raw(error.kind(), format!("unknown subcommand '{unknown}'\nhint: {hint}"))
}

/// Returns an argument as the prompt takes it. A flag stays bare: in quotes, the prompt would take it for a value.
fn prompt_word(word: &OsString) -> String {
    let bytes = word.as_encoded_bytes();
    let (dashes, name) = bytes.split_at(bytes.iter().take(2).take_while(|byte| **byte == b'-').count());
    if name.first().is_some_and(u8::is_ascii_alphabetic) {
        escape::escaped(dashes) + &escape::word(name)
    } else {
        escape::word(bytes)
    }
}

/// A distributed key-value store for learning: use it, break it, rewind it.
///
/// Without a command, kvsim opens the prompt on the cluster in ./kvsim-data.
#[derive(Parser, Debug)]
#[command(name = "kvsim", version, max_term_width = 80, after_long_help = AFTER_HELP, disable_help_subcommand = true)]
struct Cli {
    #[command(subcommand)]
    action: Option<CliCommand>,

    /// Run these commands and exit. In memory, unless --data-dir is given
    #[arg(short = 'c', value_name = "COMMANDS", allow_hyphen_values = true)]
    commands: Option<String>,

    /// Open the prompt, even if the input is not a terminal
    #[arg(long)]
    interactive: bool,

    /// Show a tour of kvsim, chapter by chapter
    #[arg(long)]
    demo: bool,

    /// With --demo: do not wait for Enter between chapters
    #[arg(long, requires = "demo")]
    no_pause: bool,

    /// With --connect: remove the keys that an earlier session has left, and exit
    #[arg(long, value_name = "PREFIX", value_parser = parse_prefix, requires = "connect")]
    remove_prefix: Option<String>,

    #[command(flatten)]
    shared: SharedFlags,
}

#[derive(Subcommand, Debug)]
enum CliCommand {
    /// Run a script. In memory, unless --data-dir is given
    Run {
        /// The script; - reads standard input
        file: PathBuf,
        /// Present the script in chapters, like `kvsim demo`
        #[arg(long)]
        demo: bool,
        /// With --demo: do not wait for Enter between chapters
        #[arg(long, requires = "demo")]
        no_pause: bool,
    },
    /// Show a tour of kvsim, chapter by chapter
    Demo {
        /// Show only the chapter with this number
        chapter: Option<usize>,
        /// Do not wait for Enter between chapters
        #[arg(long)]
        no_pause: bool,
    },
    /// List the lessons, or start one with its questions and exercises
    Lesson {
        /// A lesson number, or a lesson file of your own
        #[arg(value_name = "N|FILE")]
        name: Option<String>,
        /// Grade this script: exit with 0 if it solves every exercise, otherwise with 1
        #[arg(long, value_name = "SCRIPT", requires = "name")]
        answer: Option<PathBuf>,
    },
    /// Show a simulated cluster in the browser, with a prompt. In memory, unless --data-dir is given
    Ui {
        /// A script or a lesson to run first
        script: Option<PathBuf>,
        /// The port on 127.0.0.1 [default: any free port]
        #[arg(long)]
        port: Option<u16>,
        /// Print the address without opening a browser
        #[arg(long)]
        no_open: bool,
    },
    /// Measure throughput and latency on this machine, in about ten seconds
    Benchmark(benchmark::Flags),
    /// Check whether a recorded history of reads and writes is linearizable
    #[command(after_help = CHECK_HELP)]
    Check {
        /// The history, in Jepsen's EDN or in JSON Lines
        file: PathBuf,
    },
    /// Run one cluster node as a process that serves HTTP on localhost. Data is kept in ./kvsim-node-PORT
    Node(node::NodeFlags),
    /// Connect the prompt to running nodes
    Client(remote::ClientFlags),
    /// Print a shell completion script
    Completions {
        /// The shell
        shell: Shell,
    },
    /// Show a page of the guide, or list the pages
    Guide {
        /// The page: ring, replication and so on; or a topic of `help`, such as quorum
        #[arg(value_parser = guide_page)]
        page: Option<&'static str>,
    },
    /// Show the man page of kvsim, or of one of its commands
    Man {
        /// The command
        #[arg(value_parser = subcommand_name)]
        command: Option<String>,
    },
    /// Explain a command or a term; `all` lists every command and option
    Help {
        /// A subcommand, a prompt command, or a term such as quorum
        #[arg(value_name = "WORD")]
        words: Vec<String>,
    },
}

impl Cli {
    /// Checks that the values of the flags go together.
    fn check_values(&self) -> Result<(), String> {
        let SharedFlags { replicas, vnodes, save, recover, data_dir, .. } = &self.shared;
        let SharedFlags { engine, set, connect, capacity, format, .. } = &self.shared;
        let is_script = self.commands.is_some() || self.action.is_some();
        let is_file = matches!(&self.action, Some(CliCommand::Run { file, .. }) if file.is_file() || !file.exists() && file != "-");
        let problem = match &self.action {
            // clap would repeat the URL in its error, and with it a password.
            _ if let Some(Err(problem)) = connect.as_deref().map(EngineUrl::parse) => &format!("--connect: {problem}"),
            _ if self.remove_prefix.is_some() && is_script => "--remove-prefix cannot be used with a subcommand or -c",
            _ if self.shared.room.is_some() && connect.is_none() => "--room requires --connect",
            _ if !set.is_empty() && !matches!(engine[..], [EngineChoice(Some(_))]) => {
                "--set requires --engine with one real engine"
            }
            Some(CliCommand::Benchmark(_)) if self.shared.is_real() => match engine[..] {
                _ if *format == benchmark::Format::Csv => "a benchmark of a real engine has no --format csv: use json",
                [] | [EngineChoice(Some(_))] => return Ok(()),
                _ => "benchmark takes one real engine: run it once for each, and without --engine for sim",
            },
            _ if engine.len() > 1 && self.commands.is_none() && !is_file => {
                "several engines require a script that can be read again: kvsim run FILE, or -c"
            }
            _ if engine.len() > 1 && save.is_some() => "--save cannot be used with several engines",
            Some(CliCommand::Benchmark(flags))
                if flags.curve.is_none() && (save.is_some() || *capacity != CapacityFlags::default()) =>
            {
                "benchmark takes --save and the flags of busy nodes only with --curve"
            }
            Some(CliCommand::Benchmark(_))
                if capacity.capacity.is_some_and(|rate| rate < benchmark::Curve::MIN_CAPACITY) =>
            {
                &format!("--curve requires a --capacity from {} to 1M", benchmark::Curve::MIN_CAPACITY)
            }
            Some(CliCommand::Benchmark(flags)) if flags.curve.is_some() && *format == benchmark::Format::Csv => {
                "--curve cannot be used with --format csv: use json"
            }
            Some(CliCommand::Benchmark(flags)) => return self.shared.benchmark(flags.clone()).validate(),
            Some(CliCommand::Lesson { name, answer }) if save.is_some() && (name.is_none() || answer.is_some()) => {
                "--save requires a lesson, and cannot be used with --answer"
            }
            Some(CliCommand::Node(flags)) if flags.join.is_some() && (replicas.is_some() || vnodes.is_some()) => {
                "--replicas and --vnodes cannot be used with --join: the cluster sets them"
            }
            // A node has a data directory by default.
            Some(CliCommand::Node(_)) => return Ok(()),
            Some(CliCommand::Client(flags)) if let Some(peer) = flags.duplicate_peer() => {
                &format!("--peers lists {peer} twice")
            }
            Some(CliCommand::Client(flags)) if vnodes.is_some() && !flags.is_static => {
                "--vnodes requires --static: otherwise the cluster sets it"
            }
            // The prompt has a data directory by default too.
            _ if recover.is_some() && data_dir.is_none() && is_script => "--recover requires --data-dir",
            _ => return Ok(()),
        };
        Err(problem.to_owned())
    }
}

/// Parses the argument of `kvsim guide` into the text of that page, or of the page that covers that topic.
fn guide_page(name: &str) -> Result<&'static str, String> {
    let of_topic = || topics::find(name).and_then(|topic| guide::page(topic.page));
    guide::page(name).or_else(of_topic).ok_or_else(|| {
        let names: Vec<_> = guide::PAGES.iter().map(|(name, ..)| *name).collect();
        format!("expected one of {}, or a help topic", names.join(", "))
    })
}

/// Parses the argument of `kvsim man`.
fn subcommand_name(name: &str) -> Result<String, String> {
    let program = command();
    let names: Vec<&str> = program.get_subcommands().map(Command::get_name).collect();
    if names.contains(&name) { Ok(name.to_owned()) } else { Err(format!("expected one of {}", names.join(", "))) }
}

/// The end of `kvsim check --help`.
const CHECK_HELP: &str = "\
Exit codes: 0 linearizable, 1 not linearizable, 2 no valid history, 3 undecided.
At the prompt, check takes no file: it checks the session.
More: kvsim guide histories";

/// The end of `--help` and of the man page.
const AFTER_HELP: &str = "\
Environment:
  KVSIM_DATA_DIR  The prompt's data directory, if --data-dir is not given
  KVSIM_PASSWORD  The password for --connect; KVSIM_USER is its user
  NO_COLOR        Disables colour, if set and not empty

Exit codes: 0 success, 1 a command or a check failed, 2 invalid arguments,
3 kvsim check could not decide. At the prompt, help lists the commands.";
