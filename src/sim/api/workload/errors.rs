//! Counts client errors by kind, to find the most frequent one.

use std::mem::{Discriminant, discriminant};

use kvsim_core::error::{Absence, Error};

use crate::api::ErrorCode;
use crate::api::report::FrequentError;

/// The first error of each kind, with the number of errors of that kind.
#[derive(Debug, Default)]
pub(super) struct ErrorTally(Vec<(ErrorKind, FrequentError)>);

/// What errors must have in common to be counted together. Their messages may differ.
#[derive(Debug, PartialEq)]
struct ErrorKind {
    variant: Discriminant<Error>,
    code: ErrorCode,
    /// The reason why the first missing replica did not respond, if the error lists replicas.
    absence: Option<Discriminant<Absence>>,
}

impl ErrorTally {
    pub(super) fn add(&mut self, error: &Error) {
        let kind = ErrorKind {
            variant: discriminant(error),
            code: error.code(),
            absence: error.missing().first().map(|(_, why)| discriminant(why)),
        };
        if let Some((_, tally)) = self.0.iter_mut().find(|(other, _)| *other == kind) {
            tally.count += 1;
            return;
        }
        let tally = FrequentError { error: error.diagnostic(), cause: error.clone(), count: 1 };
        self.0.push((kind, tally));
    }

    pub(super) fn most_frequent(&self) -> Option<FrequentError> {
        self.0.iter().map(|(_, tally)| tally).max_by_key(|tally| tally.count).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::Diagnostic;

    #[test]
    fn external_errors_count_by_code() {
        let mut tally = ErrorTally::default();
        for key in ["a", "b", "c"] {
            tally.add(&Error::External(Diagnostic::new(
                ErrorCode::AccessDenied,
                format!("no rights for {key}"),
            )));
        }
        for _ in 0..2 {
            tally.add(&Error::External(Diagnostic::new(ErrorCode::Unavailable, "LOADING")));
        }
        let FrequentError { error, count, .. } = tally.most_frequent().unwrap();
        assert_eq!((&*error.message, count), ("no rights for a", 3));
    }
}
