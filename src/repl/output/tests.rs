use std::fs;

use kvsim_core::storage::disk::{DiskFile, FaultyDisk, MemoryDisk, SyncFault};
use tempfile::NamedTempFile;

use super::*;

/// A printer on a data directory with one log. Both streams go to one file.
struct SyncedPrinter {
    printer: Printer,
    output: NamedTempFile,
    log: Arc<dyn DiskFile>,
    real_disk: Arc<FaultyDisk>,
}

impl SyncedPrinter {
    fn new() -> SyncedPrinter {
        let output = NamedTempFile::new().unwrap();
        let stream = || Box::new(output.as_file().try_clone().unwrap());
        let mut printer = Printer::to(OutputFormat::Text, stream(), stream());
        let real_disk = Arc::new(FaultyDisk::new(Arc::new(MemoryDisk::new())));
        let disk = Arc::new(TrackedDisk::new(real_disk.clone()));
        let log = disk.create("log").unwrap();
        printer.sync_before_output(disk);
        SyncedPrinter { printer, output, log, real_disk }
    }

    /// Returns what was printed, and the number of bytes that the log has on disk.
    fn state(&self) -> (String, u64) {
        (fs::read_to_string(&self.output).unwrap(), self.real_disk.synced("log").unwrap())
    }
}

#[test]
fn both_streams_sync_first() {
    let mut synced = SyncedPrinter::new();
    synced.log.append(b"1").unwrap();
    synced.printer.write_answer(b"answer ").unwrap();
    assert_eq!(synced.state(), ("answer ".to_owned(), 1));

    synced.log.append(b"2").unwrap();
    synced.printer.write_note(b"note");
    assert_eq!(synced.state(), ("answer note".to_owned(), 2));
}

#[test]
fn buffered_output_shares_one_sync() {
    let mut synced = SyncedPrinter::new();
    synced.printer.start_buffering();
    for _ in 0..3 {
        synced.log.append(b"1").unwrap();
        synced.printer.write_answer(b"a").unwrap();
        synced.printer.write_note(b"n");
    }
    assert_eq!(synced.state(), (String::new(), 0));

    let steps = synced.real_disk.steps();
    synced.printer.flush().unwrap();
    assert_eq!(synced.state(), ("ananan".to_owned(), 3));
    assert_eq!(synced.real_disk.steps() - steps, 1);
}

#[test]
fn nothing_is_printed_after_a_failed_sync() {
    let mut synced = SyncedPrinter::new();
    synced.real_disk.fail_syncs(SyncFault::OnceThenLie);
    synced.log.append(b"1").unwrap();
    for _ in 0..2 {
        synced.printer.write_answer(b"Stored").unwrap_err();
        synced.printer.write_note(b"note");
    }
    assert_eq!(synced.state().0, "");
    assert!(synced.printer.sync_failure().is_some());
}

#[test]
fn terminal_output_is_never_buffered() {
    for terminal in [true, false] {
        let file = NamedTempFile::new().unwrap();
        let mut printer =
            Printer::to(OutputFormat::Text, Box::new(file.reopen().unwrap()), Box::new(io::sink()));
        printer.answer_style.terminal = terminal;
        printer.start_buffering();
        printer.write_answer(b"red").unwrap();
        assert_eq!(fs::read(file.path()).unwrap() == b"red", terminal);
    }
}

#[test]
fn interrupt_cuts_long_answer_on_terminal_only() {
    let keys =
        Response::Keys { keys: vec![b"apple".to_vec(); 50_000], client_keys: 0, notes: Vec::new() };
    let print = |terminal, is_interrupted| {
        let file = NamedTempFile::new().unwrap();
        let mut printer =
            Printer::to(OutputFormat::Text, Box::new(file.reopen().unwrap()), Box::new(io::sink()));
        printer.answer_style.terminal = terminal;
        printer.interrupt.set(is_interrupted);
        printer.answer("keys", &keys).unwrap();
        fs::read_to_string(file.path()).unwrap()
    };

    let (whole, cut) = (print(true, false), print(true, true));
    assert!(whole.starts_with(&cut));
    assert!(cut.ends_with("apple\n"));
    assert!(cut.len() < whole.len() / 2);
    assert_eq!(print(false, true), print(false, false));
}
