//! The program's arguments: their definitions, which the parser, `--help`, the completions and the man page share, and
//! the [`CliTask`] they ask for.
//!
//! A shared flag stands before or after the command, and means the same wherever it means something. A command that
//! does without one neither lists nor takes it.

mod generate;
mod queries;
mod shared;
mod unsupported_flags;
mod values;

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::error::{ContextKind, ErrorKind};
use clap::{ArgMatches, Command, CommandFactory, FromArgMatches, Parser, Subcommand};
pub use clap_complete::Shell;
pub use generate::{completions, man};
use shared::{SharedFlags, shared};
use unsupported_flags::{is_unsupported, unsupported_flag};
use values::guide_page;

use crate::bench;
use crate::campaign;
use crate::command::script_header::ScriptHeader;
use crate::command::{Query, escape, grammar};
use crate::serve::{client, node, redis};
use crate::shell::{DemoOptions, LessonOptions, LiveOptions, UiOptions};
use crate::shell::{LineSource, OutputFormat, SessionOptions};

/// What the arguments ask for.
#[derive(Debug)]
pub enum CliTask {
    /// A prompt or a script.
    Session(SessionOptions),
    /// The walkthrough, or a script that is shown in its way.
    Demo(DemoOptions),
    /// A lesson.
    Lesson(LessonOptions),
    /// A session in the browser.
    Ui(UiOptions),
    /// `compare`, `balance` or another answer for choosing a store.
    Query(Query, OutputFormat),
    /// A benchmark.
    Benchmark(bench::Settings),
    /// A campaign over seeds, and the file that its seed is saved in.
    Simulate(campaign::CampaignConfig, Option<PathBuf>),
    /// A node of a cluster.
    Node(Box<node::NodeSettings>),
    /// A cluster behind the Redis protocol.
    Serve(Box<redis::ServeSettings>),
    /// A prompt or a script on live nodes.
    Client(Box<LiveOptions>),
    /// The completions of a shell, on standard output.
    Completions(Shell),
    /// A page of the guide, or the list of pages.
    Guide(Option<&'static str>),
    /// The man page of the program or of one of its commands.
    Man(Option<String>),
}

/// The task that `arguments` ask for; the first is the program's name. The error prints itself: it is also how help
/// and version come back.
pub fn read(arguments: impl IntoIterator<Item = OsString>) -> Result<CliTask, clap::Error> {
    let typed: Vec<OsString> = arguments.into_iter().collect();
    let matches = command().try_get_matches_from(&typed).map_err(|error| with_hint(error, &typed))?;
    if let Some(problem) = conflict(&matches) {
        return Err(command().error(ErrorKind::ArgumentConflict, problem));
    }
    if let Some((name, inner)) = matches.subcommand()
        && let Some(spec) = queries::find(name)
    {
        let is_json = matches.get_one("format") == Some(&bench::Format::Json);
        return Ok(CliTask::Query(
            queries::read(spec, inner),
            if is_json { OutputFormat::Json } else { OutputFormat::Text },
        ));
    }
    let mut arguments = Cli::from_arg_matches(&matches)?;
    if let Some(CliCommand::Run { file, .. } | CliCommand::Ui { script: Some(file), .. }) = &arguments.action {
        let shape =
            ScriptHeader::from_file(file).map_err(|problem| command().error(ErrorKind::InvalidValue, problem))?;
        arguments.shared.default_to(shape);
    }
    match arguments.problem() {
        Some((kind, problem)) => Err(command().error(kind, problem)),
        None => Ok(arguments.task()),
    }
}

/// Returns why the shared flags do not go with the subcommand.
fn conflict(matches: &ArgMatches) -> Option<String> {
    let (subcommand, has_commands) = (matches.subcommand_name(), matches.contains_id("commands"));
    if matches.get_flag("demo") && (has_commands || subcommand.is_some()) {
        return Some("--demo stands instead of a command or of -c: give one of them".to_owned());
    }
    if has_commands && subcommand.is_some() {
        return Some("-c stands instead of a command: give one of the two".to_owned());
    }
    let lacks_csv = matches.get_one("format") == Some(&bench::Format::Csv) && subcommand != Some("benchmark");
    unsupported_flag(matches).or_else(|| lacks_csv.then(|| "only benchmark has --format csv".to_owned()))
}

/// Says what to type instead of `kvsim put a 1`, `kvsim help quorum` or `kvsim FILE`.
fn with_hint(error: clap::Error, typed: &[OsString]) -> clap::Error {
    let Some(unknown) = error.get(ContextKind::InvalidSubcommand).map(ToString::to_string) else { return error };
    let words = typed.iter().skip(1).skip_while(|word| **word != *unknown && *word != "help");
    let line = words.map(|word| escape::word(word.as_encoded_bytes())).collect::<Vec<_>>().join(" ");
    let hint = if grammar::find(&unknown).is_some() || line.starts_with("help ") {
        format!("type it at the prompt, or: kvsim -c '{line}'")
    } else if Path::new(&unknown).is_file() {
        format!("to run a script: kvsim run {line}")
    } else {
        return error;
    };
    clap::Error::raw(error.kind(), format!("unknown subcommand '{unknown}'\nhint: {hint}"))
}

/// Every argument, as clap knows it.
pub fn command() -> Command {
    Cli::command().subcommands(queries::specs().map(queries::subcommand)).mut_subcommands(|action| {
        let name = action.get_name().to_owned();
        let vain = shared().into_iter().filter(|flag| is_unsupported(&name, flag.get_id().as_str()));
        // A hidden flag of the command's own stands in for the shared one, which would be listed.
        vain.fold(action, |action, flag| action.arg(flag.hide(true)))
    })
}

/// A distributed key-value store to learn from: type at it, break it, go back in time.
///
/// Without a command it opens the prompt, on the cluster in ./kvsim-data.
#[derive(Parser, Debug)]
#[command(name = "kvsim", version, max_term_width = 100, after_long_help = AFTER_HELP)]
struct Cli {
    #[command(subcommand)]
    action: Option<CliCommand>,

    /// Run these commands and end. In memory, unless --data-dir is given
    #[arg(short = 'c', value_name = "COMMANDS", allow_hyphen_values = true)]
    commands: Option<String>,

    /// Show what kvsim does, chapter by chapter
    #[arg(long)]
    demo: bool,

    /// With --demo: do not wait for Enter between chapters
    #[arg(long, requires = "demo")]
    no_pause: bool,

    #[command(flatten)]
    shared: SharedFlags,
}

#[derive(Subcommand, Debug)]
enum CliCommand {
    /// Run a script. In memory, unless --data-dir is given
    Run {
        /// The script; - reads standard input
        file: PathBuf,
        /// Show it as `kvsim demo` shows its chapters
        #[arg(long)]
        demo: bool,
        /// With --demo: do not wait for Enter between chapters
        #[arg(long, requires = "demo")]
        no_pause: bool,
    },
    /// Show what kvsim does, chapter by chapter
    Demo {
        /// The number of one chapter to show alone
        chapter: Option<usize>,
        /// Do not wait for Enter between chapters
        #[arg(long)]
        no_pause: bool,
    },
    /// List the lessons, or play one with its questions and exercises
    Lesson {
        /// The number of a lesson, or a file with your own
        #[arg(value_name = "N|FILE")]
        name: Option<String>,
        /// Mark this script as a solution: exit with 0 if it solves every exercise, else with 1
        #[arg(long, value_name = "SCRIPT", requires = "name")]
        answer: Option<PathBuf>,
    },
    /// Show a simulated cluster in the browser, with a prompt. In memory, unless --data-dir is given
    Ui {
        /// A script or a lesson to play first
        script: Option<PathBuf>,
        /// The port on 127.0.0.1 [default: any free one]
        #[arg(long)]
        port: Option<u16>,
        /// Only print the address, and open no browser
        #[arg(long)]
        no_open: bool,
    },
    /// Measure throughput and latency, on real files in a temporary directory
    Benchmark(bench::Flags),
    /// Play clusters under random faults, seed by seed, and check every invariant
    Simulate(campaign::CampaignFlags),
    /// Run one node of a cluster as a process, with HTTP on this machine. Its files are in ./kvsim-node-PORT
    Node(node::NodeFlags),
    /// Serve a cluster over the Redis protocol on this machine. In memory, unless --data-dir is given
    Serve(redis::ServeFlags),
    /// Open the prompt on live nodes
    Client(client::ClientFlags),
    /// Print the completions for a shell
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
        #[arg(value_parser = generate::page)]
        command: Option<String>,
    },
}

impl Cli {
    /// Returns why the values of the flags do not go together.
    fn problem(&self) -> Option<(ErrorKind, String)> {
        let is_script = self.commands.is_some() || self.action.is_some();
        match &self.action {
            Some(CliCommand::Benchmark(flags)) => {
                let invalid = self.shared.settings(flags.clone()).validate().err()?;
                Some((ErrorKind::InvalidValue, invalid))
            }
            Some(CliCommand::Simulate(flags)) if self.shared.seed.is_some() && flags.selects_seeds() => {
                let problem = "--seed plays one seed: give it, --seeds, --for, --minutes or --gate";
                Some((ErrorKind::ArgumentConflict, problem.to_owned()))
            }
            Some(CliCommand::Simulate(_)) if self.shared.save.is_some() && self.shared.seed.is_none() => {
                Some((ErrorKind::MissingRequiredArgument, "--save records one seed: give --seed too".to_owned()))
            }
            Some(CliCommand::Lesson { name, answer })
                if self.shared.save.is_some() && (name.is_none() || answer.is_some()) =>
            {
                Some((ErrorKind::ArgumentConflict, "--save takes one lesson, without --answer".to_owned()))
            }
            Some(CliCommand::Simulate(_)) if self.shared.nodes == Some(0) => {
                Some((ErrorKind::InvalidValue, "a campaign needs nodes: --nodes from 1 on".to_owned()))
            }
            Some(CliCommand::Node(flags)) => {
                let is_given = self.shared.replicas.is_some() || self.shared.vnodes.is_some();
                let problem = "--replicas and --vnodes are the cluster's that is joined: leave them out, or --join";
                (flags.join.is_some() && is_given).then(|| (ErrorKind::ArgumentConflict, problem.to_owned()))
            }
            Some(CliCommand::Client(flags)) if let Some(twin) = flags.twin() => {
                Some((ErrorKind::InvalidValue, format!("--peers names {twin} twice: name each node once")))
            }
            Some(CliCommand::Client(flags)) => {
                let problem = "--vnodes is the nodes' own: leave it out, or take the peers for the ring with --static";
                let is_vain = self.shared.vnodes.is_some() && !flags.is_static;
                is_vain.then(|| (ErrorKind::ArgumentConflict, problem.to_owned()))
            }
            _ if self.shared.recover.is_some() && self.shared.data_dir.is_none() && is_script => {
                Some((ErrorKind::ArgumentConflict, "--recover needs a directory: give --data-dir too".to_owned()))
            }
            _ => None,
        }
    }

    fn task(self) -> CliTask {
        let shared = self.shared;
        let (seed, save) = (shared.seed(), shared.save.clone());
        let demo = |script, chapter, no_pause: bool| {
            CliTask::Demo(DemoOptions { script, chapter, seed, pauses: !no_pause, save: save.clone() })
        };
        match (self.action, self.commands) {
            _ if self.demo => demo(None, None, self.no_pause),
            (_, Some(commands)) => CliTask::Session(shared.options(LineSource::Text(commands))),
            (None, None) => CliTask::Session(shared.options(LineSource::Standard)),
            (Some(CliCommand::Run { file, demo: true, no_pause }), None) => demo(Some(file), None, no_pause),
            (Some(CliCommand::Run { file, .. }), None) if file.as_os_str() == "-" => {
                CliTask::Session(shared.options(LineSource::Piped))
            }
            (Some(CliCommand::Run { file, .. }), None) => CliTask::Session(shared.options(LineSource::File(file))),
            (Some(CliCommand::Demo { chapter, no_pause }), None) => demo(None, chapter, no_pause),
            (Some(CliCommand::Lesson { name, answer }), None) => {
                CliTask::Lesson(LessonOptions { name, answer, save, format: shared.text_or_json() })
            }
            (Some(CliCommand::Ui { script, port, no_open }), None) => {
                let session = shared.options(script.map_or(LineSource::Text(String::new()), LineSource::File));
                CliTask::Ui(UiOptions { session, port: port.unwrap_or(0), opens_browser: !no_open })
            }
            (Some(CliCommand::Benchmark(flags)), None) => CliTask::Benchmark(shared.settings(flags)),
            (Some(CliCommand::Simulate(flags)), None) => CliTask::Simulate(shared.campaign(&flags), save),
            (Some(CliCommand::Node(flags)), None) => CliTask::Node(Box::new(shared.node(flags))),
            (Some(CliCommand::Serve(flags)), None) => CliTask::Serve(Box::new(shared.serve(&flags))),
            (Some(CliCommand::Client(flags)), None) => CliTask::Client(Box::new(shared.client(flags))),
            (Some(CliCommand::Completions { shell }), None) => CliTask::Completions(shell),
            (Some(CliCommand::Guide { page }), None) => CliTask::Guide(page),
            (Some(CliCommand::Man { command }), None) => CliTask::Man(command),
        }
    }
}

/// What `--help` and the man page end with.
const AFTER_HELP: &str = "\
Environment:
  KVSIM_DATA_DIR  The prompt's data directory, where --data-dir is not given
  NO_COLOR        No colour, if set and not empty

Exit codes: 0 done, 1 a command or a check failed, 2 wrong arguments.
At the prompt, help lists the commands.";
