//! Writes metrics in the Prometheus text format.

use kvsim_sim::api::OperationMetrics;

/// Returns a metric with several samples. A `name` that ends in `_total` is a counter, and any
/// other a gauge. For the name `requests_total` and the sample `({op="get"}, 3)`:
///
/// ```text
/// # HELP kvsim_requests_total <help>
/// # TYPE kvsim_requests_total counter
/// kvsim_requests_total{op="get"} 3
/// ```
pub(super) fn family(
    name: &str,
    help: &str,
    samples: impl IntoIterator<Item = (impl AsRef<str>, u64)>,
) -> String {
    let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
    let mut text = format!("# HELP kvsim_{name} {help}\n# TYPE kvsim_{name} {kind}\n");
    for (labels, value) in samples {
        text += &format!("kvsim_{name}{} {value}\n", labels.as_ref());
    }
    text
}

/// Returns a metric with one sample and no labels.
pub(super) fn metric(name: &str, help: &str, value: u64) -> String {
    family(name, help, [("", value)])
}

/// Returns a summary with the latency quantiles of each kind of operation, in seconds.
pub(super) fn latency_summary(name: &str, help: &str, operations: &[OperationMetrics]) -> String {
    let mut text = format!("# HELP kvsim_{name} {help}\n# TYPE kvsim_{name} summary\n");
    for op in operations.iter().filter(|op| op.ok > 0) {
        let kind = op.kind.name();
        for (quantile, latency) in [(0.5, op.p50), (0.95, op.p95), (0.99, op.p99)] {
            let seconds = std::time::Duration::from(latency).as_secs_f64();
            text += &format!("kvsim_{name}{{op=\"{kind}\",quantile=\"{quantile}\"}} {seconds}\n");
        }
        let sum = std::time::Duration::from(op.total).as_secs_f64();
        text += &format!("kvsim_{name}_sum{{op=\"{kind}\"}} {sum}\n");
        text += &format!("kvsim_{name}_count{{op=\"{kind}\"}} {}\n", op.ok);
    }
    text
}
