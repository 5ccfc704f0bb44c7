//! `kvsim serve`, with real Redis clients, beside a real Redis server, and over HTTP.

#![cfg(feature = "cli")]

mod clients;
mod http;
mod oracle;
