//! The properties that the targets judge: the same that `cargo test --test integration any_bytes` judges on a stable compiler.

#[path = "../fuzzing/mod.rs"]
mod properties;

pub use properties::*;
