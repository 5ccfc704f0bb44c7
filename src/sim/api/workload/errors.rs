//! Counts client errors by kind, to find the most frequent one.

use std::mem::{Discriminant, discriminant};

use kvsim_core::error::{Absence, Error};

use crate::api::report::FrequentError;

#[derive(Debug, Default)]
pub(super) struct ErrorTally(Vec<ErrorKind>);

/// Errors with the same variant, code and cause. Digits in messages are ignored, since they vary by key and node.
#[derive(Debug)]
struct ErrorKind {
    variant: Discriminant<Error>,
    absence: Option<Discriminant<Absence>>,
    message: Vec<u8>,
    first: FrequentError,
}

impl ErrorTally {
    pub(super) fn add(&mut self, error: &Error) {
        let is_same = |kind: &&mut ErrorKind| {
            kind.variant == discriminant(error)
                && kind.first.error.code == Some(error.code())
                && kind.absence == first_absence(error)
                && relayed_message(error).eq(kind.message.iter().copied())
        };
        if let Some(kind) = self.0.iter_mut().find(is_same) {
            kind.first.count += 1;
        } else if self.0.len() < MAX_KINDS {
            let first = FrequentError { error: error.diagnostic(), count: 1 };
            self.0.push(ErrorKind {
                variant: discriminant(error),
                absence: first_absence(error),
                message: relayed_message(error).collect(),
                first,
            });
        }
    }

    pub(super) fn most_frequent(&self) -> Option<FrequentError> {
        self.0.iter().map(|kind| &kind.first).max_by_key(|first| first.count).cloned()
    }
}

fn first_absence(error: &Error) -> Option<Discriminant<Absence>> {
    match error {
        Error::NoQuorum { missing, .. } | Error::WriteTimeout { missing, .. } | Error::ReadTimeout { missing, .. } => {
            missing.first().map(|(_, why)| discriminant(why))
        }
        _ => None,
    }
}

/// Returns a relayed error's message without digits, as a stand-in for its cause.
fn relayed_message(error: &Error) -> impl Iterator<Item = u8> {
    let message = if let Error::Relayed(relayed) = error { relayed.message.as_str() } else { "" };
    message.bytes().filter(|byte| !byte.is_ascii_digit())
}

/// The maximum number of error kinds tracked, in case a server words every error differently.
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
