//! The command line: the program's arguments, the subcommand that they select, and its exit code.
//!
//! The parser, `--help`, the shell completions and the man pages all come from the definitions
//! here. Each subcommand declares the flag groups that it accepts. These flags may also precede the
//! subcommand.
//!
//! Tests: `tests/integration/cli/exit.rs` (arguments, streams, exit codes) and
//! `tests/integration/cli/help.rs` (help, completions, man pages).

mod help;
mod keys;
mod real;
mod run;
mod setting_flags;
mod shared;
mod support;
mod sweep;

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::error::{ContextKind, ErrorKind};
use clap::{
    Arg, ArgMatches, Command, CommandFactory, FromArgMatches, Parser, Subcommand, value_parser,
};
use clap_complete::Shell;
use kvsim_core::types::MAX_NODES;
use kvsim_sim::api::ClusterConfig;
use kvsim_sim::api::balance::MAX_RINGS;

use self::keys::KeyCommand;
pub use self::run::print_error;
use self::shared::{
    BailFlag, ConnectFlags, EngineFlags, FormatFlag, OtherUsersFlag, SaveFlag, SharedFlags,
    StorageFlags, TrustFlag,
};
use self::sweep::SweepFlags;
use crate::benchmark;
use crate::command::{FileAccess, grammar, paths, script_header, suggest, topics, units};
use crate::engine::live;
use crate::engine::{EngineUrl, parse_prefix};
use crate::guide;
use crate::repl::{OutputFormat, SessionStatus, signal};
use crate::server::node;

/// Runs the program with the arguments of this process, and returns its exit code.
pub fn main() -> ExitCode {
    let mut arguments: Vec<OsString> = std::env::args_os().collect();
    let program = command().override_help(help::first_screen());
    // This reorders `arguments`: `kvsim --seed 7 run FILE` becomes `kvsim run --seed 7 FILE`.
    let subcommand = support::move_subcommand_first(&program, &mut arguments);
    if subcommand.as_deref() == Some("sweep") {
        sweep::mark_negative_values(&mut arguments);
    }

    let status = match program.try_get_matches_from(&arguments) {
        Ok(matches) => {
            let is_json = format_of(&matches) == benchmark::Format::Json;
            let format = if is_json { OutputFormat::Json } else { OutputFormat::Text };
            check_and_run(&matches, format).unwrap_or_else(|error| print_error(&error, format))
        }
        Err(error) => {
            if let Some(subcommand) = &subcommand
                && let Some(problem) = support::undeclared_flag(subcommand, &error)
            {
                run::print_usage_error(&invalid(problem))
            } else {
                run::print_usage_error(&with_hint(error, &arguments))
            }
        }
    };
    signal::pass_on(status);
    ExitCode::from(status as u8)
}

/// Returns the definition of all arguments.
fn command() -> Command {
    let program = setting_flags::all(Cli::command()).subcommands(keys::subcommands());
    program.mut_subcommands(|subcommand| {
        let subcommand = setting_flags::for_subcommand(subcommand);
        match subcommand.get_name() {
            "benchmark" => subcommand.mut_args(reworded_for_benchmark),
            "sweep" => subcommand.mut_arg("save", |flag| {
                flag.help("Save the plot as a picture (.svg), or with its table as a page (.html)")
            }),
            _ => subcommand,
        }
    })
}

/// Validates the arguments, then runs the subcommand.
fn check_and_run(matches: &ArgMatches, format: OutputFormat) -> anyhow::Result<SessionStatus> {
    check_subcommand(matches).map_err(invalid)?;
    let cli = resolve_flags(matches)?;
    cli.check_values().map_err(invalid)?;
    run::run(cli, innermost(matches), format)
}

/// Returns the parsed arguments, with the shared flags that apply to this run in `Cli::shared`.
fn resolve_flags(matches: &ArgMatches) -> Result<Cli, clap::Error> {
    // If there is a subcommand, clap has put the shared flags into its fields instead.
    let mut cli = Cli::from_arg_matches(matches)?;
    if let Some(command) = KeyCommand::from_matches(matches)? {
        cli.action = Some(CliCommand::Keys(Box::new(command)));
    }
    if let Some(action) = &cli.action {
        cli.shared = action.shared_flags();
    }
    let flags = setting_flags::given(innermost(matches));

    // The `# with:` line of a script supplies the flags that the command line lacks.
    if let Some(
        CliCommand::Run { file, .. }
        | CliCommand::Ui { script: Some(file), .. }
        | CliCommand::Sweep { flags: SweepFlags { file: Some(file), .. }, .. },
    ) = &cli.action
        && !paths::is_stream(file)
    {
        let access = FileAccess::for_script(Some(file), cli.shared.trust.value);
        cli.shared.header = script_header::from_file(file, &access).map_err(invalid)?;
    }

    // The varied settings of a sweep join its flags, which may be valid only together with them.
    if let Some(CliCommand::Sweep { .. }) = cli.action {
        cli.shared.settings = flags;
        return Ok(cli);
    }

    let given = flags.or(cli.shared.header.clone());
    let defaults = setting_flags::defaults(matches.subcommand_name().unwrap_or_default());
    let config = given.apply(&defaults).map_err(|conflict| invalid(conflict.describe("--")))?;
    let recover_prefix = cli.shared.storage.recover.is_some();
    cli.shared.config = ClusterConfig { recover_prefix, ..config };
    cli.shared.settings = given;
    Ok(cli)
}

fn invalid(problem: String) -> clap::Error {
    command().error(ErrorKind::ArgumentConflict, problem)
}

/// Returns the arguments of the subcommand, or those of the program if there is none.
fn innermost(matches: &ArgMatches) -> &ArgMatches {
    match matches.subcommand() {
        Some((_, inner)) => inner,
        None => matches,
    }
}

fn format_of(matches: &ArgMatches) -> benchmark::Format {
    match innermost(matches).try_get_one("format") {
        Ok(Some(format)) => *format,
        // The lookup fails for a subcommand that does not declare the flag.
        Ok(None) | Err(_) => benchmark::Format::default(),
    }
}

/// Rejects flags that conflict with the subcommand.
fn check_subcommand(matches: &ArgMatches) -> Result<(), String> {
    let subcommand = matches.subcommand_name();
    let has_commands = matches.contains_id("commands");
    let has_action = has_commands || subcommand.is_some();
    let is_demo = matches.get_flag("demo");

    if matches.get_flag("interactive") && (is_demo || has_action) {
        return Err("`--interactive` cannot be used with a subcommand, `-c` or `--demo`".into());
    }
    if is_demo && has_action {
        return Err("`--demo` cannot be used with a subcommand or `-c`".into());
    }
    if has_commands && subcommand.is_some() {
        return Err("`-c` cannot be used with a subcommand".into());
    }
    if matches.contains_id("remove_prefix") && has_action {
        return Err("`--remove-prefix` cannot be used with a subcommand or `-c`".into());
    }
    if let Some(problem) = support::ignored_flag(subcommand, innermost(matches)) {
        return Err(problem);
    }
    let has_table = match subcommand {
        Some("lesson") => innermost(matches).contains_id("answer"),
        other => matches!(other, Some("benchmark" | "sweep")),
    };
    if format_of(matches) == benchmark::Format::Csv && !has_table {
        return Err("only `benchmark`, `sweep` and `--answer` support `--format csv`".into());
    }
    Ok(())
}

/// Replaces clap's hint where it would lead astray, as for `kvsim FILE` and `kvsim --json`.
fn with_hint(error: clap::Error, arguments: &[OsString]) -> clap::Error {
    let context = |kind| error.get(kind).map(ToString::to_string);
    let (problem, hint) = if let Some(word) = context(ContextKind::InvalidSubcommand) {
        (format!("unknown subcommand '{word}'"), subcommand_hint(&word, arguments))
    } else if error.kind() == ErrorKind::UnknownArgument
        && let Some(flag) = context(ContextKind::InvalidArg)
    {
        (format!("unknown flag '{flag}'"), flag_hint(&flag, arguments))
    } else {
        return error;
    };
    match hint {
        Some(hint) => clap::Error::raw(error.kind(), format!("{problem}\nhint: {hint}")),
        None => error,
    }
}

fn subcommand_hint(unknown: &str, arguments: &[OsString]) -> Option<String> {
    if arguments.iter().any(|word| word == "--demo") && unknown.parse::<usize>().is_ok() {
        return Some(format!("to show one chapter, run `kvsim demo {unknown}`"));
    }
    if Path::new(unknown).is_file() {
        let file = paths::for_shell(Path::new(unknown));
        return Some(format!("to run a script, use `kvsim run {file}`"));
    }

    // The whole command may be in quotes.
    let word = unknown.split(' ').next()?;
    let line = match suggest::synonym(word).or(suggest::counterpart(word)) {
        Some(line) => line,
        // For a typo of any other subcommand, clap finds the nearest.
        None => grammar::find(word).or_else(|| keys::find(grammar::nearest(word)?))?.name,
    };
    let name = suggest::first_word(line);
    Some(match keys::find(name) {
        Some(spec) if line == name => format!("use `kvsim {}`", spec.short_usage()),
        Some(_) => format!("use `kvsim {line}`"),
        None if name == "help" => format!("see `kvsim {line}`"),
        None if command().find_subcommand(name).is_some() => format!("see `kvsim help {name}`"),
        None => format!("type `{line}` at the prompt of `kvsim`, or pipe the line into it"),
    })
}

fn flag_hint(flag: &str, arguments: &[OsString]) -> Option<String> {
    match flag {
        // These are flags of redis-cli.
        "--json" => Some("use `--format json`".to_owned()),
        "--raw" => Some("omit it, because a pipe gets the value as it is".to_owned()),
        // clap would simply advise to pass the flag as a value, and `del` would take it for a key.
        _ => {
            let name = keys::find(arguments.get(1)?.to_str()?)?.name;
            Some(format!(
                "see `kvsim help {name}`, or put `--` before it if it is a key or a value"
            ))
        }
    }
}

/// A distributed key-value store for learning: use it, break it, rewind it.
///
/// Without a command, kvsim opens the prompt on the cluster in ./kvsim-data.
#[derive(Parser, Debug)]
// Without a fixed name, the usage line on Windows would say kvsim.exe.
#[command(bin_name = "kvsim")]
#[command(
    name = "kvsim",
    version,
    max_term_width = 80,
    after_long_help = AFTER_HELP,
    disable_help_subcommand = true
)]
struct Cli {
    #[command(subcommand)]
    action: Option<CliCommand>,

    /// Run these commands and exit (in memory, unless you give `--data-dir`)
    #[arg(short = 'c', value_name = "COMMANDS", allow_hyphen_values = true)]
    commands: Option<String>,

    /// Open the prompt, even if the input is not a terminal
    #[arg(long)]
    interactive: bool,

    /// Show a tour of kvsim in 10 chapters
    #[arg(long)]
    demo: bool,

    /// With `--demo`, do not wait for Enter between chapters
    #[arg(long, requires = "demo")]
    no_pause: bool,

    /// With `--connect`, remove the keys that an earlier session left behind, and exit
    #[arg(long, value_name = "PREFIX", value_parser = parse_prefix, requires = "connect")]
    remove_prefix: Option<String>,

    #[command(flatten)]
    shared: SharedFlags,
}

#[derive(Subcommand, Clone, Debug)]
enum CliCommand {
    /// `put`, `get` and the others, which [`keys`] adds.
    #[command(skip)]
    Keys(Box<KeyCommand>),
    /// Run a script (in memory, unless you give `--data-dir`)
    Run {
        /// The script, or `-` for standard input
        file: PathBuf,
        /// Present the script in chapters, like `kvsim demo`
        #[arg(long)]
        demo: bool,
        /// With `--demo`, do not wait for Enter between chapters
        #[arg(long, requires = "demo")]
        no_pause: bool,
        #[command(flatten)]
        shared: Box<SharedFlags>,
    },
    /// Run a script with several values and seeds, and show the results as a table and a plot
    #[command(after_help = "Example:\n  \
        kvsim sweep --capacity 1000 --vary rate 200 600 1000 --measure p99 \\\n    \
        -c 'clients --rate {rate}; advance 3s'\n\
        For more, run `kvsim guide experiments`.")]
    Sweep {
        #[command(flatten)]
        flags: SweepFlags,
        #[command(flatten)]
        format: FormatFlag,
        #[command(flatten)]
        trust: TrustFlag,
        #[command(flatten)]
        save: SaveFlag,
    },
    /// Show a tour of kvsim in 10 chapters
    Demo {
        /// Show only the chapter with this number
        chapter: Option<usize>,
        /// Do not wait for Enter between chapters
        #[arg(long)]
        no_pause: bool,
        #[command(flatten)]
        save: SaveFlag,
    },
    /// List the lessons, or start one with its questions and exercises
    Lesson {
        /// A lesson number, or a lesson file of your own
        #[arg(value_name = "N|FILE")]
        name: Option<String>,
        /// Grade these files, and exit with 0 if each solves every exercise, otherwise with 1
        #[arg(long, value_name = "SCRIPT", num_args = 1.., requires = "name")]
        answer: Vec<PathBuf>,
        /// Print the lesson without its answers, for students
        #[arg(long, requires = "name", conflicts_with_all = ["answer", "format", "save"])]
        handout: bool,
        #[command(flatten)]
        format: FormatFlag,
        #[command(flatten)]
        trust: TrustFlag,
        #[command(flatten)]
        save: SaveFlag,
    },
    /// Show a simulated cluster in the browser, with a prompt (in memory, unless you give
    /// `--data-dir`)
    Ui {
        /// A script or a lesson to run first [default: slow clients on five keys, with
        /// `--nodes 4 --vnodes 4`, or none with `--data-dir`]
        script: Option<PathBuf>,
        /// The port on 127.0.0.1 [default: any free port]
        #[arg(long)]
        port: Option<u16>,
        /// Print the address without opening a browser
        #[arg(long)]
        no_open: bool,
        #[command(flatten)]
        storage: StorageFlags,
        #[command(flatten)]
        trust: TrustFlag,
        #[command(flatten)]
        save: SaveFlag,
    },
    /// Measure throughput and latency on this machine, in about ten seconds
    Benchmark {
        #[command(flatten)]
        flags: benchmark::Flags,
        #[command(flatten)]
        format: FormatFlag,
        #[command(flatten)]
        engines: EngineFlags,
        #[command(flatten)]
        connection: ConnectFlags,
    },
    /// Run one cluster node as a process that serves HTTP on localhost. Data is kept in
    /// ./kvsim-node-PORT
    Node {
        #[command(flatten)]
        flags: node::NodeFlags,
        #[command(flatten)]
        storage: StorageFlags,
        #[command(flatten)]
        other_users: OtherUsersFlag,
    },
    /// Connect the prompt to running nodes, and form a cluster of the new ones
    Client {
        #[command(flatten)]
        flags: live::ClientFlags,
        #[command(flatten)]
        format: FormatFlag,
        #[command(flatten)]
        bail: BailFlag,
        #[command(flatten)]
        trust: TrustFlag,
    },
    /// Show how evenly keys spread over the nodes, for several numbers of virtual nodes
    #[command(after_help = "Example: kvsim balance --nodes 5 --vnodes 1,16,256\n\
                      For more, run `kvsim guide ring`.")]
    Balance {
        /// Number of nodes [default: 10]
        #[arg(
            long,
            value_name = "N",
            value_parser = value_parser!(u16).range(1..=MAX_NODES as i64)
        )]
        nodes: Option<u16>,
        /// Numbers of virtual nodes to compare [default: 1,8,32,128]
        // With the full path of `Vec`, clap parses the list as one value.
        #[arg(long, value_name = "LIST", value_parser = vnode_counts)]
        vnodes: Option<std::vec::Vec<u16>>,
        /// Average over this many rings with different node names
        #[arg(
            long,
            value_name = "N",
            default_value_t = 1,
            value_parser = value_parser!(u16).range(1..=MAX_RINGS as i64)
        )]
        rings: u16,
        #[command(flatten)]
        format: FormatFlag,
    },
    /// Print a shell completion script
    Completions {
        /// The shell
        shell: Shell,
    },
    /// Show a page of the guide, or list the pages
    Guide {
        /// A page such as `ring`, or a term such as `quorum`
        #[arg(value_parser = guide_page)]
        page: Option<&'static str>,
    },
    /// Show the man page of kvsim, or of one of its commands
    Man {
        /// The command
        #[arg(value_parser = subcommand_name)]
        command: Option<String>,
    },
    /// Explain a command or a term (`kvsim help all` lists every command and option)
    Help {
        /// A subcommand, a prompt command, or a term such as `quorum`
        #[arg(value_name = "WORD")]
        words: Vec<String>,
    },
}

impl CliCommand {
    /// Returns the flags that the subcommand shares with the prompt. The rest have their defaults.
    fn shared_flags(&self) -> SharedFlags {
        let none = SharedFlags::default();
        match self.clone() {
            Self::Keys(command) => command.shared,
            Self::Run { shared, .. } => *shared,
            Self::Demo { save, .. } => SharedFlags { save, ..none },
            Self::Lesson { format, trust, save, .. } | Self::Sweep { format, trust, save, .. } => {
                SharedFlags { format, trust, save, ..none }
            }
            Self::Ui { storage, trust, save, .. } => SharedFlags { storage, trust, save, ..none },
            Self::Benchmark { format, engines, connection, .. } => {
                SharedFlags { format, engines, connection, ..none }
            }
            Self::Node { storage, .. } => SharedFlags { storage, ..none },
            Self::Client { format, bail, trust, .. } => SharedFlags { format, bail, trust, ..none },
            Self::Balance { format, .. } => SharedFlags { format, ..none },
            Self::Completions { .. }
            | Self::Guide { .. }
            | Self::Man { .. }
            | Self::Help { .. } => none,
        }
    }
}

/// Replaces the general help of a shared flag where it is untrue for `kvsim benchmark`.
fn reworded_for_benchmark(flag: Arg) -> Arg {
    match flag.get_id().as_str() {
        "nodes" => flag.help("Number of nodes [default: 5]"),
        "engine" => flag.help(
            "Measure a new cluster of this store instead, with fixed workloads on 1,000 keys. With \
             this or `--connect`, only `--ops` shapes the load",
        ),
        _ => flag,
    }
}

impl Cli {
    /// Rejects conflicting flag values.
    fn check_values(&self) -> Result<(), String> {
        self.check_connection()?;
        self.check_standard_input()?;

        let SharedFlags { storage, settings, engines, save, .. } = &self.shared;
        if !engines.set.is_empty() && !engines.has_one_real_engine() {
            return Err("`--set` requires `--engine` with one real engine".into());
        }
        if engines.other_users.value && !engines.engine.iter().any(|choice| choice.is_real()) {
            return Err("`--allow-other-users` requires `kvsim node` or a real `--engine`".into());
        }

        if let Some(CliCommand::Benchmark { flags, .. }) = &self.action {
            return self.check_benchmark(flags);
        }
        self.check_engines()?;

        match &self.action {
            Some(CliCommand::Lesson { name, answer, .. })
                if save.value.is_some() && (name.is_none() || !answer.is_empty()) =>
            {
                return Err("`--save` requires a lesson, and cannot be used with `--answer`".into());
            }
            Some(CliCommand::Node { flags, .. }) => {
                let sets_ring = settings.has("replicas") || settings.has("vnodes");
                if flags.join.is_some() && sets_ring {
                    let problem = "`--join` does not take `--replicas` or `--vnodes`, because the \
                                   cluster sets them";
                    return Err(problem.into());
                }
            }
            Some(CliCommand::Client { flags, .. }) if let Some(peer) = flags.duplicate_peer() => {
                return Err(format!("`--peers` lists {peer} twice"));
            }
            _ => {}
        }

        // Only the prompt, its commands on keys and a node have a data directory by default.
        let is_prompt = self.commands.is_none() && self.action.is_none();
        let has_default =
            matches!(self.action, Some(CliCommand::Keys(_) | CliCommand::Node { .. }));
        let has_directory = storage.data_dir.is_some() || is_prompt || has_default;
        if storage.recover.is_some() && !has_directory {
            return Err("`--recover` requires `--data-dir`".into());
        }
        Ok(())
    }

    /// Rejects `-` as a script, except in a plain `kvsim run`.
    fn check_standard_input(&self) -> Result<(), String> {
        let reader = match &self.action {
            Some(CliCommand::Run { file, demo: true, .. }) if paths::is_stream(file) => "--demo",
            Some(CliCommand::Ui { script: Some(file), .. }) if paths::is_stream(file) => "ui",
            Some(CliCommand::Lesson { name: Some(name), .. })
                if paths::is_stream(name.as_ref()) =>
            {
                "lesson"
            }
            Some(CliCommand::Lesson { answer, .. })
                if answer.iter().any(|it| paths::is_stream(it)) =>
            {
                "--answer"
            }
            _ => return Ok(()),
        };
        Err(format!("`{reader}` cannot read standard input\n  tip: give a file instead of `-`"))
    }

    /// Checks `--connect` and the flags that depend on it.
    fn check_connection(&self) -> Result<(), String> {
        let ConnectFlags { connect, room } = &self.shared.connection;
        let Some(url) = connect else {
            if room.is_some() {
                return Err("`--room` requires `--connect`".into());
            }
            return Ok(());
        };

        // Validated here because clap's error would echo the password in the URL.
        let url = EngineUrl::parse(url).map_err(|problem| format!("`--connect`: {problem}"))?;
        // A foreign store is any store other than kvsim's own nodes, such as etcd.
        let needs_foreign_store =
            self.shared.save.value.is_some() || room.is_some() || self.remove_prefix.is_some();
        if needs_foreign_store && !url.is_foreign() {
            let problem =
                "`--connect kvsim://` does not take `--save`, `--room` or `--remove-prefix`";
            return Err(problem.into());
        }
        Ok(())
    }

    /// Checks that the session can run on the engines that were chosen.
    fn check_engines(&self) -> Result<(), String> {
        let SharedFlags { settings, engines, connection, save, .. } = &self.shared;
        let has_real_nodes =
            connection.connect.is_some() || engines.engine.iter().any(|choice| choice.is_real());
        if settings.has("zones") && has_real_nodes {
            return Err("the script has `--zones`, which only a simulated cluster takes".into());
        }

        if engines.engine.len() > 1 {
            if !self.can_reread_script() {
                let problem = "several engines require a script that can be read again, so use \
                               `kvsim run FILE` or `-c`";
                return Err(problem.into());
            }
            if save.value.is_some() {
                return Err("`--save` cannot be used with several engines".into());
            }
        }
        Ok(())
    }

    /// Returns true if the script is the text of `-c` or a regular file. A missing file counts too,
    /// and is reported when it is opened.
    fn can_reread_script(&self) -> bool {
        if self.commands.is_some() {
            return true;
        }
        let Some(CliCommand::Run { file, .. }) = &self.action else { return false };
        !paths::is_stream(file) && (file.is_file() || !file.exists())
    }

    /// Checks the flags of `kvsim benchmark`.
    fn check_benchmark(&self, flags: &benchmark::Flags) -> Result<(), String> {
        if self.shared.has_engine_or_connect() {
            return self.check_real_benchmark();
        }

        self.shared.benchmark(flags).validate().map_err(|error| {
            // clap's tip is printed as the hint.
            let diagnostic = error.diagnostic();
            format!("{}\n  tip: {}", diagnostic.message, diagnostic.hint.unwrap_or_default())
        })
    }

    /// Checks the flags of `kvsim benchmark` with `--engine` or `--connect`.
    fn check_real_benchmark(&self) -> Result<(), String> {
        let SharedFlags { engines, connection, format, .. } = &self.shared;
        let problem = if connection.url().is_some_and(|url| !url.is_foreign()) {
            "`benchmark` cannot connect to kvsim://\n  tip: use `--engine kvsim`"
        } else if format.value == benchmark::Format::Csv {
            "a benchmark of a real engine supports `--format json`, but not `--format csv`"
        } else if !engines.engine.is_empty() && !engines.has_one_real_engine() {
            "`benchmark` takes one real engine, so run it once for each (and without `--engine` \
             for the simulator)"
        } else {
            return Ok(());
        };
        Err(problem.into())
    }
}

/// Parses the `--vnodes` of `kvsim balance`.
fn vnode_counts(text: &str) -> Result<Vec<u16>, String> {
    units::vnode_counts(text).ok_or_else(|| format!("expected {}", units::VNODE_COUNTS_FORM))
}

/// Parses the argument of `kvsim guide` into the text of that page, or of the page that covers that
/// topic.
fn guide_page(name: &str) -> Result<&'static str, String> {
    if let Some(text) = guide::page(name) {
        return Ok(text);
    }
    if let Some(topic) = topics::find(name)
        && let Some(text) = guide::page(topic.page)
    {
        return Ok(text);
    }
    let names: Vec<_> = guide::pages().map(|page| page.name).collect();
    Err(format!("expected one of {}, or a help topic", names.join(", ")))
}

/// Parses the argument of `kvsim man`.
fn subcommand_name(name: &str) -> Result<String, String> {
    let program = command();
    let names: Vec<&str> = program.get_subcommands().map(Command::get_name).collect();
    if names.contains(&name) {
        Ok(name.to_owned())
    } else {
        Err(format!("expected one of {}", names.join(", ")))
    }
}

/// The end of `--help` and of the man page.
const AFTER_HELP: &str = "\
Environment:
  KVSIM_DATA_DIR  The default data directory, except for scripts
  KVSIM_PASSWORD  The password for `--connect` (KVSIM_USER is the user)
  NO_COLOR        Disables colour, if set and not empty
  RUST_LOG        What `kvsim node` logs: off, warn, info (default) or debug

Exit codes: 0 success, 1 a command or a check failed, 2 invalid arguments,
3 a check could not decide, 4 a key was not found (as with `kvsim get`).
Inside kvsim, `help` lists the commands.";
