//! The tests that use kvsim from outside, as one program: each further program takes seconds to compile and link.
//!
//! `cargo test --test integration cli_scripts` runs one module. `Cargo.toml` lists the few tests that need a program of
//! their own.

mod any_bytes;
mod bench_acknowledged;
mod bench_output;
mod cli;
mod cli_answers;
mod cli_client;
mod cli_demo;
mod cli_directory;
mod cli_exit;
mod cli_files;
mod cli_help;
mod cli_hints;
mod cli_interrupt;
mod cli_json;
mod cli_kill;
mod cli_lessons;
mod cli_prompt;
mod cli_render;
mod cli_save;
mod cli_scripts;
mod cli_simulate;
mod cli_ui;
mod cluster_behaviour;
mod conformance;
mod descriptors;
mod example_visits;
#[cfg(feature = "cli")]
pub mod fuzzing;
mod processes;
mod readme;
mod redis_clients;
mod redis_http;
mod redis_oracle;
mod ring_change;
mod store_calls;
mod store_directory;
mod store_iteration;
mod store_kill;
mod store_memory;
mod store_threads;
mod store_updates;
