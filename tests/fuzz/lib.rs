//! The properties that the targets judge: the same that `cargo test --test integration fuzz_smoke` judges on a stable compiler.

#[path = "../fuzzing.rs"]
mod properties;

pub use properties::*;
