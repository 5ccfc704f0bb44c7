//! Writes metrics in the Prometheus text format.

/// Returns a family of samples, each with its labels in braces. A name that ends in `_total` is a
/// counter.
pub(super) fn family(
    name: &str,
    help: &str,
    samples: impl IntoIterator<Item = (impl AsRef<str>, u64)>,
) -> String {
    let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
    let lines = samples
        .into_iter()
        .map(|(labels, value)| format!("kvsim_{name}{} {value}\n", labels.as_ref()));
    format!("# HELP kvsim_{name} {help}\n# TYPE kvsim_{name} {kind}\n{}", lines.collect::<String>())
}

/// Returns a metric with one sample and no labels.
pub(super) fn figure(name: &str, help: &str, value: u64) -> String {
    family(name, help, [("", value)])
}
