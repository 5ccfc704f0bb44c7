//! The prompt's `benchmark`. It runs on a separate cluster with the session's settings and number
//! of nodes.
//!
//! The session's data, faults and node weights are not copied.

use kvsim_sim::cluster::{Cluster, ClusterConfig};

use super::{OutputFormat, Printer};
use crate::benchmark::{self, Format, Settings};
use crate::command::render::TextStyle;
use crate::command::units::check_ops;
use crate::command::{CommandError, Response, Work};
use crate::session::{CtrlC, interrupt};

/// Runs the prompt's `benchmark [OPS]` on a cluster like the session's.
///
/// The results go to standard output only at a text prompt, because a script's output must be
/// deterministic.
pub fn run(
    ops: Option<u64>,
    cluster: &Cluster,
    output: &mut Printer,
    interrupt: &CtrlC,
    is_prompt: bool,
) -> Result<Response, CommandError> {
    check_ops(ops, MAX_OPS)?;

    // The configuration has the initial number of nodes, but nodes may have joined or left since.
    let config = ClusterConfig { nodes: cluster.members().len(), ..cluster.config().clone() };
    let format = if output.format == OutputFormat::Json { Format::Json } else { Format::Text };
    let settings = Settings::simulated(ops, config, format);
    settings.validate()?;

    output.end_progress();
    let mut notes = Vec::new();
    let (style, out) = if is_prompt && output.format == OutputFormat::Text {
        (output.style(), &mut output.answers)
    } else {
        (TextStyle::default(), &mut output.notes)
    };
    let result = benchmark::run(&settings, style, &interrupt.flag(), out, &mut notes);
    if interrupt.is_set() {
        return Err(interrupt::stopped(Work::Command("benchmark")));
    }

    for line in String::from_utf8_lossy(&notes).lines() {
        output.notice(line);
    }
    Ok(Response::Benchmarked { ops, succeeded: result? })
}

/// The same limit as for `kvsim benchmark --ops`.
const MAX_OPS: usize = 1_000_000_000;
