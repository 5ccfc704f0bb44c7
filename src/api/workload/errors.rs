//! Counts the errors of clients by kind, to find the most frequent one.

use std::mem::{Discriminant, discriminant};

use crate::api::error::Error;
use crate::api::report::FrequentError;

#[derive(Debug, Default)]
pub(super) struct ErrorTally(Vec<ErrorKind>);

/// Errors with the same variant, code and cause. Digits do not count in a cause: they only tell keys and nodes apart.
#[derive(Debug)]
struct ErrorKind {
    variant: Discriminant<Error>,
    cause: Vec<u8>,
    first: FrequentError,
}

impl ErrorTally {
    pub(super) fn add(&mut self, error: &Error) {
        let is_same = |kind: &&mut ErrorKind| {
            kind.variant == discriminant(error)
                && kind.first.error.code == Some(error.code())
                && without_digits(cause(error)).eq(kind.cause.iter().copied())
        };
        if let Some(kind) = self.0.iter_mut().find(is_same) {
            kind.first.count += 1;
        } else if self.0.len() < MAX_KINDS {
            let first = FrequentError { error: error.diagnostic(), count: 1 };
            self.0.push(ErrorKind {
                variant: discriminant(error),
                cause: without_digits(cause(error)).collect(),
                first,
            });
        }
    }

    pub(super) fn most_frequent(&self) -> Option<FrequentError> {
        self.0.iter().map(|kind| &kind.first).max_by_key(|first| first.count).cloned()
    }
}

/// Returns words that the error has already. Describing each error in full would slow an overloaded simulation down.
fn cause(error: &Error) -> &str {
    match error {
        Error::Relayed(relayed) => &relayed.message,
        Error::NoQuorum { missing, .. } | Error::WriteTimeout { missing, .. } | Error::ReadTimeout { missing, .. } => {
            missing.first().map_or("", |(_, why)| why)
        }
        _ => "",
    }
}

fn without_digits(text: &str) -> impl Iterator<Item = u8> {
    text.bytes().filter(|byte| !byte.is_ascii_digit())
}

/// Later kinds are not counted. It takes a server that words each refusal differently to have so many.
const MAX_KINDS: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{Diagnostic, ErrorCode};

    fn refusal(message: String) -> Error {
        Error::Relayed(Diagnostic::new(ErrorCode::Unavailable, message))
    }

    #[test]
    fn refusals_of_different_keys_count_together() {
        let mut tally = ErrorTally::default();
        for message in
            ["LOADING", "LOADING", "no rights for client:1", "no rights for client:2", "no rights for client:30"]
        {
            tally.add(&refusal(message.to_owned()));
        }
        let FrequentError { error, count } = tally.most_frequent().unwrap();
        assert_eq!((&*error.message, count), ("no rights for client:1", 3));
    }

    #[test]
    fn number_of_kinds_is_bounded() {
        let mut tally = ErrorTally::default();
        (0..2 * MAX_KINDS).for_each(|length| tally.add(&refusal("x".repeat(length))));
        assert_eq!(tally.0.len(), MAX_KINDS);
    }
}
