//! Tests of the checkers and the recorder that need a running cluster.

mod pulse;
mod recording;
mod reply_checks;
mod state_checks;
