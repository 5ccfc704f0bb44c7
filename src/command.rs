//! The command language of the prompt and of scripts, from the bytes of a line to the bytes of its
//! response.
//!
//! 1. [`split`] cuts a line into statements and words.
//! 2. [`parse()`] checks a statement against the table in [`grammar`], and builds a [`Command`].
//! 3. [`execute()`] runs it on a [`CommandBackend`], and returns a [`Response`], which is data. A
//!    backend that lacks what the command needs refuses it, and [`availability`] says what to do
//!    instead.
//! 4. [`render`] turns the response into text or JSON. After an error, [`hints`] says what to do.
//!
//! No step imports from a later one. All of them build on [`error`], [`units`] (parses numbers),
//! [`numbers`] (formats them) and [`wrap`] (breaks lines).
//!
//! Commands, their help and their output belong here. Terminal input belongs in `repl`, and the
//! journal in `session`. A line may hold any bytes, and no input may cause a panic.
//!
//! Tests: the `tests.rs` beside each file; `tests/integration/cli/scripts.rs` runs the golden
//! scripts in `tests/integration/cli/scripts`; `tests/integration/cli/render.rs`,
//! `tests/integration/cli/json.rs` and `tests/integration/cli/help.rs` pin text, JSON and help;
//! `tests/integration/fuzzing/smoke.rs` tries arbitrary input.

pub(crate) mod availability;
mod backend;
pub(crate) mod bulk;
pub(crate) mod caveats;
pub(crate) mod decoding;
pub(crate) mod directive;
pub(crate) mod error;
pub mod execute;
mod faults;
pub(crate) mod files;
pub(crate) mod findings;
mod formula;
pub mod grammar;
pub mod help;
pub(crate) mod hints;
pub mod index;
mod kept_file;
pub mod latency;
pub mod measures;
pub(crate) mod node_list;
pub mod numbers;
pub mod parse;
pub(crate) mod passwords;
pub(crate) mod paths;
pub(crate) mod progress_bar;
pub mod render;
pub mod response;
pub(crate) mod script_header;
pub mod settings;
pub mod split;
pub(crate) mod spool;
pub(crate) mod suggest;
pub mod sweep;
pub(crate) mod topics;
mod transaction;
pub mod units;
pub mod wrap;

pub(crate) use availability::RealCluster;
pub use backend::CommandBackend;
pub use error::{CommandError, UsageError, Work};
pub use execute::execute;
pub(crate) use execute::{admin_name, clients_ended, execute_with, take_ended, time_progress};
pub(crate) use files::FileAccess;
pub use grammar::Command;
pub(crate) use grammar::Effect;
pub(crate) use hints::Hints;
pub(crate) use kept_file::{CommandFile, InputSpool, KeptFile};
pub use parse::{ParsedCommand, parse};
pub(crate) use response::ProgressFn;
pub use response::{Milestone, Response};

pub use kvsim_core::types::escape;
pub(crate) use transaction::step_text;

/// The result of a command.
pub(crate) type CommandResult = Result<Response, CommandError>;
