//! `KVSIM`: parses a line of the prompt, and renders the results of its statements as one reply.
//!
//! Clients on the network must not open the server's files, so statements that would are rejected here.

use crate::command::render::text::{self, TextStyle};
use crate::command::{CommandError, ParsedCommand, Response, parse, split};
use crate::wire::resp::Resp;

/// Parses the statements of a line. A line that cannot be split into words yields only that error.
pub fn statements(line: &[u8]) -> Vec<Result<ParsedCommand, CommandError>> {
    match split::statements(line) {
        Ok(statements) => statements.map(|statement| reject_file_access(parse(statement?)?)).collect(),
        Err(error) => vec![Err(error.into())],
    }
}

fn reject_file_access(parsed: ParsedCommand) -> Result<ParsedCommand, CommandError> {
    let instead = match parsed.spec.name {
        _ if !parsed.opens_file => return Ok(parsed),
        "load" => "redis-cli --pipe sends the SET commands of a file on your side",
        "dump" => "redis-cli --scan lists the keys, and GET reads them",
        "latency" => "describe it instead: latency uniform:1,3",
        _ => "type it at a prompt of your own: kvsim",
    };
    Err(CommandError::OpensFile { command: parsed.spec.name, instead })
}

/// Renders the results of a line as text. An error becomes an error reply only if it is the only result.
pub fn reply(results: &[Result<Response, CommandError>]) -> Resp {
    if let [Err(error)] = results {
        return Resp::Error(text::error_line(error, None));
    }
    let rendered = results.iter().flat_map(|result| match result {
        Ok(response) => text::render(response, TextStyle::default()),
        Err(error) => (text::error_line(error, None) + "\n").into_bytes(),
    });
    let bytes: Vec<u8> = rendered.collect();
    Resp::Text(String::from_utf8_lossy(bytes.strip_suffix(b"\n").unwrap_or(&bytes)).into_owned())
}
