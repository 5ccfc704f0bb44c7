//! `KVSIM`: a line of the prompt as statements, and what came of them as one reply.
//!
//! Clients over the network do not open files of the server: such a statement is refused here, which all of them pass.

use std::collections::VecDeque;

use crate::command::render::text::{self, TextStyle};
use crate::command::{CommandError, ParsedCommand, Response, parse, split};
use crate::wire::resp::Resp;

/// The statements of a line. Of one that cannot be cut into words there is none but the error.
pub(super) fn statements(line: &[u8]) -> VecDeque<Result<ParsedCommand, CommandError>> {
    match split::statements(line) {
        Ok(statements) => statements.map(|statement| without_file(parse(statement?)?)).collect(),
        Err(error) => VecDeque::from([Err(error.into())]),
    }
}

fn without_file(parsed: ParsedCommand) -> Result<ParsedCommand, CommandError> {
    if !parsed.opens_file {
        return Ok(parsed);
    }
    let command = parsed.spec.name;
    let instead = match command {
        "load" => "redis-cli --pipe sends the SET commands of a file on your side",
        "dump" => "redis-cli --scan lists the keys, and GET reads them",
        "latency" => "describe it instead: latency uniform:1,3",
        _ => "type it at a prompt of your own: kvsim",
    };
    Err(CommandError::OpensFile { command, instead })
}

/// All that was answered, as text. An error is an error to the client only where it is the only answer.
pub(super) fn reply(mut results: Vec<Result<Response, CommandError>>) -> Resp {
    if let (1, Some(Err(_))) = (results.len(), results.last())
        && let Some(Err(error)) = results.pop()
    {
        return Resp::Error(text::error_line(&error, None));
    }
    let mut all = Vec::new();
    for result in results {
        match result {
            Ok(response) => all.extend(text::render(&response, TextStyle::default())),
            Err(error) => {
                all.extend(text::error_line(&error, None).bytes());
                all.push(b'\n');
            }
        }
    }
    let text = String::from_utf8_lossy(&all);
    Resp::Text(text.strip_suffix('\n').unwrap_or(&text).to_owned())
}
