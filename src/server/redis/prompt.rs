//! `KVSIM`: parses a line of the prompt, and renders the results of its statements as one reply.
//!
//! Clients on the network must not open the server's files, so statements that would are rejected here.

use crate::command::render::{TextStyle, text};
use crate::command::{CommandError, ParsedCommand, Response, parse, split};
use crate::server::redis::resp::{MAX_REPLY_BYTES, Resp};

/// Parses the statements of a line, each when it is taken. A line that cannot be split into words yields only that error.
pub fn statements(line: &[u8]) -> impl Iterator<Item = Result<ParsedCommand, CommandError>> {
    let (statements, error) = match split::statements(line) {
        Ok(statements) => (Some(statements), None),
        Err(error) => (None, Some(Err(error.into()))),
    };
    statements.into_iter().flatten().map(|statement| reject_file_access(parse(statement?)?)).chain(error)
}

fn reject_file_access(parsed: ParsedCommand) -> Result<ParsedCommand, CommandError> {
    if !parsed.opens_file() {
        return Ok(parsed);
    }
    let instead = match parsed.spec.name {
        "load" => "use redis-cli --pipe to send a local file of SET commands",
        "dump" => "use redis-cli --scan to list the keys, and GET to read them",
        "latency" => "give a distribution instead: latency uniform:1,3",
        _ => "run it at a local kvsim prompt",
    };
    Err(CommandError::OpensFile { command: parsed.spec.name, instead })
}

/// The results of a line as text. An error becomes an error reply only if it is the only result.
#[derive(Default)]
pub struct LineOutput {
    text: Vec<u8>,
    results: usize,
    is_last_error: bool,
}

impl LineOutput {
    /// Renders the result of the next statement, unless the text is too long for a reply already.
    pub fn push(&mut self, result: &Result<Response, CommandError>) {
        self.results += 1;
        self.is_last_error = result.is_err();
        if self.text.len() > MAX_REPLY_BYTES {
            return;
        }
        match result {
            Ok(response) => self.text.extend(text::render(response, TextStyle::default())),
            Err(error) => self.text.extend(format!("{error}\n").into_bytes()),
        }
    }

    pub fn into_reply(self) -> Resp {
        let text = String::from_utf8_lossy(self.text.strip_suffix(b"\n").unwrap_or(&self.text)).into_owned();
        if self.results == 1 && self.is_last_error { Resp::Error(text) } else { Resp::Text(text) }
    }
}
