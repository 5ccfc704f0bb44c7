//! The prompt's `benchmark`. It runs on a cluster of its own, which is as similar to the session's as possible.

use std::time::Duration;

use kvsim_sim::cluster::{Cluster, ClusterConfig};

use super::{CtrlC, OutputFormat, Printer, check_range, interrupt};
use crate::benchmark::{self, BenchError};
use crate::command::render::TextStyle;
use crate::command::{CommandError, Response};

/// Runs the prompt's `benchmark [OPS]` on a cluster like the session's.
///
/// The figures go among the answers only at a prompt in text: a script's answers must be the same every time.
pub fn run(
    ops: Option<u64>,
    cluster: &Cluster,
    output: &mut Printer,
    interrupt: &CtrlC,
    is_prompt: bool,
) -> Result<Response, CommandError> {
    if let Some(ops) = ops {
        check_range("the number of operations", usize::try_from(ops).unwrap_or(usize::MAX), MAX_OPS)?;
    }

    output.end_progress();
    let settings = benchmark_settings(ops, cluster, output.format);
    let mut notes = Vec::new();
    let (style, out) = if is_prompt && output.format == OutputFormat::Text {
        (output.style(), &mut output.answers)
    } else {
        (TextStyle::default(), &mut output.notes)
    };
    let ran = benchmark::run(&settings, style, &interrupt.flag(), out, &mut notes);
    if interrupt.is_set() {
        return Err(interrupt::stopped("benchmark"));
    }

    for line in String::from_utf8_lossy(&notes).lines() {
        output.note(line);
    }
    ran.map(|_| Response::Benchmarked { ops }).map_err(|error| match error {
        BenchError::Store(error) => error.into(),
        BenchError::Output(error) => error.into(),
        BenchError::Scratch { directory, source } => CommandError::file(
            &directory,
            &source.to_string(),
            "nothing was measured",
            "set TMPDIR to another directory",
        ),
    })
}

/// Returns the settings of a short benchmark, as close to `cluster` as possible.
fn benchmark_settings(ops: Option<u64>, cluster: &Cluster, format: OutputFormat) -> benchmark::Settings {
    let flags = benchmark::Flags {
        workloads: vec![],
        all: false,
        curve: None,
        ops,
        keys: KEYS,
        value_size: 100,
        threads: 2,
        in_flight: 1,
    };
    let usual = benchmark::Settings { duration: WORKLOAD_DURATION, ..benchmark::Settings::new(flags) };

    let ClusterConfig { replicas: copies, vnodes, sync, levels, seed, .. } = *cluster.config();
    let members = cluster.members().len();
    let nodes = if (1..=MAX_NODES).contains(&members) { members } else { usual.nodes };
    let format = if format == OutputFormat::Json { benchmark::Format::Json } else { benchmark::Format::Text };
    let settings = benchmark::Settings { nodes, copies, vnodes, sync, level: levels.write, seed, format, ..usual };

    // A level that so few nodes cannot reach would measure nothing.
    if settings.validate().is_ok() { settings } else { benchmark::Settings { level: Default::default(), ..settings } }
}

/// The keys of the prompt's benchmark. They are few, so that loading leaves time to measure.
const KEYS: u32 = 1_000;
/// The embedded store adds its nodes one by one. With more than these, that would take longer than the benchmark.
const MAX_NODES: usize = 10;
/// The workloads of the prompt's benchmark take two seconds together.
const WORKLOAD_DURATION: Duration = Duration::from_millis(300);
/// The same limit as for `kvsim benchmark --ops`.
const MAX_OPS: usize = 1_000_000_000;
