//! The program that `cargo simulate` runs: the arguments and the exit code of a [campaign].
//!
//! It tests kvsim and is no part of it, so it is built as an example. Tests:
//! `tests/integration/cli/simulate.rs`.

#![cfg_attr(not(test), warn(clippy::too_many_lines))]

mod campaign;

use std::io::{self, Write};
use std::path::PathBuf;
use std::process::{self, ExitCode};
use std::sync::atomic::{AtomicBool, Ordering};

use clap::error::ErrorKind;
use clap::{CommandFactory, Parser, value_parser};
use kvsim::cli::print_error;
use kvsim::repl::{OutputFormat, SessionStatus, save_seed, stdout_style};
use kvsim_core::types::MAX_NODES;

use self::campaign::{CampaignConfig, CampaignFlags, CampaignStatus};

/// The allocator of the program `kvsim`.
#[cfg(feature = "mimalloc")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Set by Ctrl-C.
static INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Run clusters under random faults, one per seed, and check every invariant
#[derive(Parser, Debug)]
#[command(bin_name = "cargo simulate", max_term_width = 80)]
struct Arguments {
    #[command(flatten)]
    flags: CampaignFlags,

    /// Run only this seed
    #[arg(long, value_name = "N")]
    seed: Option<u64>,

    /// Number of nodes at the start [default: 1 to 6, drawn from each seed]
    #[arg(long, value_name = "N", value_parser = value_parser!(u16).range(..=MAX_NODES as i64))]
    nodes: Option<u16>,

    /// Output format; json prints the summary as one object
    #[arg(long, value_name = "FORMAT", default_value = "text", value_parser = ["text", "json"])]
    format: String,

    /// With --seed: save the run as a replay page (.html) or a picture (.svg)
    #[arg(long, value_name = "FILE")]
    save: Option<PathBuf>,
}

impl Arguments {
    /// Checks that the values of the flags go together, and returns the campaign that they
    /// describe.
    fn config(&self) -> Result<CampaignConfig, String> {
        let Arguments { flags, seed, nodes, format, save } = self;
        let problem = if seed.is_some() && flags.selects_seeds() {
            "--seed cannot be used with --seeds, --for, --minutes or --gate"
        } else if seed.is_none() && flags.story.is_some() {
            "--story requires --seed: it names steps of that seed"
        } else if seed.is_none() && save.is_some() {
            "--save requires --seed: it records a single run"
        } else if *nodes == Some(0) {
            "simulate requires --nodes of at least 1"
        } else {
            let config = CampaignConfig::new(flags, *seed, *nodes, format == "json");
            config.validate()?;
            return Ok(config);
        };
        Err(problem.to_owned())
    }
}

fn main() -> ExitCode {
    let status = check_and_run().unwrap_or_else(|error| print_error(&error, OutputFormat::Text));
    ExitCode::from(status as u8)
}

fn check_and_run() -> anyhow::Result<SessionStatus> {
    let arguments = Arguments::try_parse()?;
    let invalid = |problem| Arguments::command().error(ErrorKind::ArgumentConflict, problem);
    let config = arguments.config().map_err(invalid)?;
    if let Some(path) = &arguments.save {
        save_seed(path, || campaign::record(&config))?;
    }
    Ok(simulate(&config)?)
}

fn simulate(config: &CampaignConfig) -> io::Result<SessionStatus> {
    let _ = ctrlc::set_handler(|| {
        if INTERRUPTED.swap(true, Ordering::Relaxed) {
            process::exit(SessionStatus::Interrupted as i32);
        }
        let _ = writeln!(
            io::stderr(),
            "stopping after the running seeds finish; press Ctrl-C again to stop now"
        );
    });
    // The campaign reports a panic as the failure of its seed, so the default hook need not print
    // it.
    std::panic::set_hook(Box::new(|_| {}));

    match campaign::run(config, stdout_style(), &INTERRUPTED, &mut io::stdout(), &mut io::stderr())?
    {
        CampaignStatus::Stopped => Ok(SessionStatus::Interrupted),
        CampaignStatus::Undecided => Ok(SessionStatus::Undecided),
        status => Ok(SessionStatus::from_success(status == CampaignStatus::Clean)),
    }
}
