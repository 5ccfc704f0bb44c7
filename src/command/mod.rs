//! What a person or a script can ask of a cluster, from the bytes of a line to the bytes of the answer.
//!
//! A line is cut into statements and words ([`split`]); one table of specifications ([`grammar`]) says what each
//! command takes, and everything that has to know it reads that table: the parser, `help`, did-you-mean. A parsed
//! [`Command`] is executed on a [`Backend`] into a [`Response`], which is data;
//! [`render`] makes text or JSON of it and knows nothing about clusters.
//!
//! Nothing here reads a clock, a terminal or the environment, and no input makes it panic: a line may hold any bytes.

pub mod availability;
pub mod backend;
pub mod dump;
pub mod error;
pub mod execute;
pub mod findings;
pub mod grammar;
pub mod help;
pub mod latency;
pub mod load;
pub mod parse;
mod query;
pub mod render;
pub mod response;
pub mod script_header;
pub mod simulated;
pub mod split;
pub mod suggest;
pub mod topics;
pub mod units;

pub use availability::alternative;
pub use backend::Backend;
pub use error::{CommandError, UsageError};
pub use execute::{Execution, Milestone, ProgressFn, execute, repeat};
pub use parse::{Command, ParsedCommand, parse};
pub use query::Query;
pub use response::Response;

pub use crate::types::escape;
