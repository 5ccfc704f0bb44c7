//! Keeps the bytes that `load` and `latency file:` read, so that a replay of these commands never
//! opens their files.
//!
//! The bytes are copied as the command consumes them, because a pipe may never end, and a huge file
//! may be refused at its first line. If the copy fails, the command continues, but the session can
//! no longer be replayed.
//!
//! A command opens its file with [`Inputs::open`]. Afterwards [`Inputs::finish`] returns the bytes
//! that it has read, and a replay reads them through [`reopen`].

use std::cell::RefCell;
use std::io::{self, BufRead, BufReader, BufWriter, IsTerminal, Read, Write};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use crate::command::files::{self, InputFile};
use crate::command::grammar::BulkCommand;
use crate::command::spool::{Spool, SpoolReader};
use crate::command::{Command, CommandError, bulk, paths};

/// The input of all commands of a session. They share one [`Spool`], an append-only temporary file,
/// to use only one file descriptor.
pub struct Inputs(Rc<RefCell<Copier>>);

struct Copier {
    /// The writer, or the first error, after which nothing more is copied.
    writer: io::Result<BufWriter<Spool>>,
    /// The offset of the running command's input, once the command has opened its file.
    start: Option<u64>,
    /// True if the running command has read its file to the end.
    reached_end: bool,
}

/// The bytes that one command has read.
#[derive(Clone)]
pub struct KeptInput {
    bytes: SpoolReader,
    reached_end: bool,
}

/// The input of a `load` that has not run yet. Its pipe is read before the data directory is
/// locked, because the writer may need that lock: `kvsim dump - | kvsim load -`.
pub struct EarlyInput {
    path: PathBuf,
    bytes: KeptInput,
}

impl EarlyInput {
    /// Reads the input of `command`, if that loads from a pipe or a device.
    pub fn read(command: &Command) -> Result<Option<EarlyInput>, CommandError> {
        let Command::Bulk(BulkCommand::Load { path, layout, .. }) = command else {
            return Ok(None);
        };
        let is_refused = paths::is_stream(path) && io::stdin().is_terminal();
        if is_refused || (!paths::is_stream(path) && path.is_file()) {
            return Ok(None);
        }

        let inputs = Inputs::default();
        bulk::read_ahead(path, layout, &|path| inputs.open(path));
        let input = inputs.finish().map(|bytes| EarlyInput { path: path.clone(), bytes });
        let Some(why) = inputs.error() else { return Ok(input) };
        let problem = format!("it cannot be kept in a temporary file ({why})");
        let remedy = "load a file, or set `TMPDIR` to a directory with enough space";
        Err(CommandError::file("the input", &problem, "nothing was loaded", remedy))
    }

    /// Takes the bytes out of `slot`, if they are the input of `command`.
    pub fn take_for(slot: &mut Option<EarlyInput>, command: &Command) -> Option<KeptInput> {
        let Command::Bulk(BulkCommand::Load { path, .. }) = command else { return None };
        slot.take_if(|input| input.path == *path).map(|input| input.bytes)
    }
}

/// A reader that copies what is consumed. It has no buffer of its own, which would take lines away
/// from the next `load -`.
struct Tee {
    reader: Box<dyn BufRead>,
    copier: Rc<RefCell<Copier>>,
}

impl Inputs {
    /// Opens the file of the running command, and copies what is read from it.
    pub fn open(&self, path: &Path) -> io::Result<InputFile> {
        let InputFile { reader, size } = files::open_input(path)?;
        let mut copier = self.0.borrow_mut();
        copier.start = copier.spool().map(Spool::size);
        copier.reached_end = false;
        Ok(InputFile { reader: Box::new(Tee { reader, copier: Rc::clone(&self.0) }), size })
    }

    /// Ends the running command, and returns its input if it had any.
    pub fn finish(&self) -> Option<KeptInput> {
        let mut copier = self.0.borrow_mut();
        let start = copier.start.take()?;
        copier.write_with(BufWriter::flush);
        Some(KeptInput { bytes: copier.spool()?.since(start), reached_end: copier.reached_end })
    }

    /// Returns the reason if some input could not be kept.
    pub fn error(&self) -> Option<String> {
        self.0.borrow().writer.as_ref().err().map(io::Error::to_string)
    }
}

impl Default for Inputs {
    fn default() -> Inputs {
        let writer = Ok(BufWriter::new(Spool::default()));
        Inputs(Rc::new(RefCell::new(Copier { writer, start: None, reached_end: false })))
    }
}

impl Copier {
    fn spool(&self) -> Option<&Spool> {
        self.writer.as_ref().ok().map(BufWriter::get_ref)
    }

    fn write_with(&mut self, write: impl FnOnce(&mut BufWriter<Spool>) -> io::Result<()>) {
        if let Ok(writer) = &mut self.writer
            && let Err(error) = write(writer)
        {
            self.writer = Err(error);
        }
    }
}

/// Opens the input of a replayed command.
pub fn reopen(input: Option<KeptInput>) -> io::Result<InputFile> {
    let input = input.ok_or_else(not_kept)?;
    Ok(InputFile { size: input.bytes.remaining(), reader: Box::new(BufReader::new(input)) })
}

impl Read for KeptInput {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        // Suppose that a `load` failed halfway, so only half of its file was kept. A replay on
        // another shape may get further, and must not take the copy's end for that of the file.
        if self.bytes.remaining() == 0 && !self.reached_end {
            return Err(not_kept());
        }
        self.bytes.read(buffer)
    }
}

impl BufRead for Tee {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        let bytes = self.reader.fill_buf()?;
        self.copier.borrow_mut().reached_end = bytes.is_empty();
        Ok(bytes)
    }

    fn consume(&mut self, count: usize) {
        // The `fill_buf` below returns the bytes to copy. But if the buffer is empty, it would wait
        // for more input.
        if count == 0 {
            return;
        }
        let mut copier = self.copier.borrow_mut();
        copier.write_with(|writer| writer.write_all(&self.reader.fill_buf()?[..count]));
        self.reader.consume(count);
    }
}

impl Read for Tee {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(buffer)?;
        self.consume(count);
        Ok(count)
    }
}

fn not_kept() -> io::Error {
    io::Error::other("was not read this far when the command first ran")
}
