//! Writes the records of the `log` crate to standard error, filtered by `RUST_LOG`.
//!
//! A separate thread does the writing, because a full pipe or a paused terminal must not stop the
//! node. While its queue is full, lines are dropped and counted.

use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, SyncSender, channel, sync_channel};
use std::time::{Duration, UNIX_EPOCH};
use std::{env, thread};

use kvsim_core::types::clock::time::wall_clock;
use kvsim_core::types::escape;
use log::{Level, LevelFilter, Log, Metadata, Record, warn};

/// Installs the logger. Each line names the `port`, because nodes often share a terminal.
pub fn start(port: u16) -> io::Result<FlushGuard> {
    let mut builder = env_filter::Builder::new();
    builder.filter_level(LevelFilter::Info);
    let parse_error = builder.try_parse(&env::var("RUST_LOG").unwrap_or_default()).err();
    let filter = builder.build();
    log::set_max_level(filter.filter());

    let (queue, messages) = sync_channel(MAX_QUEUED_LINES);
    thread::Builder::new().name("logger".to_owned()).spawn(|| write_lines(messages))?;
    let logger = Logger { port, filter, queue, dropped: AtomicU64::new(0) };
    // This fails only if the program has a logger already, which then gets the records.
    let _ = log::set_logger(Box::leak(Box::new(logger)));
    if let Some(error) = parse_error {
        warn!("ignoring RUST_LOG: {error}");
    }
    Ok(FlushGuard)
}

/// Waits briefly for the queued lines to be written when it is dropped.
pub struct FlushGuard;

impl Drop for FlushGuard {
    fn drop(&mut self) {
        log::logger().flush();
    }
}

struct Logger {
    port: u16,
    filter: env_filter::Filter,
    queue: SyncSender<Message>,
    /// The number of dropped lines that have not been reported yet.
    dropped: AtomicU64,
}

enum Message {
    Text(String),
    /// Asks for a reply once all earlier text is written.
    Flush(Sender<()>),
}

impl Logger {
    fn line(&self, level: Level, message: &str) -> String {
        let now = UNIX_EPOCH + Duration::from_micros(wall_clock().0);
        let time = humantime::format_rfc3339_millis(now);
        format!("{time} {level:<5} [{}] {}\n", self.port, escape::escaped(message.as_bytes()))
    }
}

impl Log for Logger {
    fn enabled(&self, metadata: &Metadata) -> bool {
        // Other crates are left out, because ureq traces the bytes that it sends, including values.
        metadata.target().starts_with("kvsim") && self.filter.enabled(metadata)
    }

    fn log(&self, record: &Record) {
        if !self.enabled(record.metadata()) || !self.filter.matches(record) {
            return;
        }

        let mut text = String::new();
        let dropped = self.dropped.swap(0, Ordering::Relaxed);
        if dropped > 0 {
            let warning = format!("lines dropped while standard error was blocked: {dropped}");
            text += &self.line(Level::Warn, &warning);
        }
        text += &self.line(record.level(), &record.args().to_string());
        if self.queue.try_send(Message::Text(text)).is_err() {
            self.dropped.fetch_add(dropped + 1, Ordering::Relaxed);
        }
    }

    fn flush(&self) {
        let (reply, written) = channel();
        if self.queue.try_send(Message::Flush(reply)).is_ok() {
            let _ = written.recv_timeout(FLUSH_TIMEOUT);
        }
    }
}

fn write_lines(messages: Receiver<Message>) {
    for message in messages {
        match message {
            // The reader may have closed the pipe.
            Message::Text(text) => _ = io::stderr().write_all(text.as_bytes()),
            Message::Flush(reply) => _ = reply.send(()),
        }
    }
}

/// The capacity of the queue. The longest lines quote a request path of up to 8 KiB.
const MAX_QUEUED_LINES: usize = 1_024;
/// How long an exiting node waits for a blocked standard error.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);
