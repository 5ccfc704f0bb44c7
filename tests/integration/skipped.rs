//! The one way for a test to check nothing. The unit tests of the crates include this file too.

/// Says that the running test cannot work here. In CI that fails the step, unless `.ci/steps.sh`
/// lists the reason.
pub fn skipped(reason: &str) {
    eprintln!("skipped: {reason}");
}
