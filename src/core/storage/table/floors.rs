//! A step function from tokens to versions. A shard keeps its
//! [floors, promises](crate::storage::store#floors-and-promises) and clears in one each.
//!
//! For example, raising tokens 10 to 19 to version A, and then 15 to 29 to a higher B, leaves the
//! steps `[(10, A), (15, B), (30, ZERO)]`.

use std::iter::once;

use crate::types::{Token, TokenRange, Version};

/// A version for each token. It is [`Version::ZERO`] until it is raised.
///
/// A lookup takes O(log steps). A change takes O(steps), and happens once per range and repair
/// pass.
#[derive(Debug, Default)]
pub struct Floors {
    /// The tokens at which the version changes, ascending, each with the new version.
    steps: Vec<(Token, Version)>,
}

impl Floors {
    /// Returns the version at `token`.
    #[inline]
    pub fn at(&self, token: Token) -> Version {
        match self.steps[..self.steps_upto(token)].last() {
            Some((_, floor)) => *floor,
            None => Version::ZERO,
        }
    }

    /// Raises the version to `floor` wherever in `range` it is lower.
    pub fn raise(&mut self, range: TokenRange, floor: Version) {
        self.change(range, |old| old.max(floor));
    }

    /// Resets `range` to zero.
    pub fn forget(&mut self, range: TokenRange) {
        self.change(range, |_| Version::ZERO);
    }

    /// Splits `range` wherever the version changes. Returns each piece with its version, ascending.
    pub fn pieces(&self, range: TokenRange) -> impl Iterator<Item = (TokenRange, Version)> {
        let inner_steps = &self.steps[self.steps_upto(range.first)..self.steps_upto(range.last)];
        // A piece starts where the range does, and at each step inside the range.
        let first_start = (range.first, self.at(range.first));
        let starts = once(first_start).chain(inner_steps.iter().copied());
        // It ends just before the next step, or where the range does.
        let ends = inner_steps.iter().map(|(next, _)| Token(next.0 - 1)).chain([range.last]);
        starts.zip(ends).map(|((first, floor), last)| (TokenRange { first, last }, floor))
    }

    /// Returns the version's time, summed over the tokens of `range`. Repair compares these sums,
    /// because a replica that has missed a floor has a smaller one.
    pub fn area(&self, range: TokenRange) -> u128 {
        let mut area = 0;
        for (piece, floor) in self.pieces(range) {
            let tokens = u128::from(piece.last.0 - piece.first.0) + 1;
            area += tokens * u128::from(floor.time.0);
        }
        area
    }

    /// Returns the number of steps at or before `token`.
    fn steps_upto(&self, token: Token) -> usize {
        self.steps.partition_point(|(first, _)| *first <= token)
    }

    /// Replaces each version in `range` by `change(version)`.
    fn change(&mut self, range: TokenRange, change: impl Fn(Version) -> Version) {
        // Keep the steps before the range, and add one for each of its pieces.
        let mut steps: Vec<_> =
            self.steps.iter().copied().take_while(|(first, _)| *first < range.first).collect();
        steps.extend(self.pieces(range).map(|(piece, floor)| (piece.first, change(floor))));

        // The old version must resume after the range, unless the range ends at the last token.
        if let Some(next) = range.last.0.checked_add(1).map(Token) {
            steps.push((next, self.at(next)));
            steps.extend(&self.steps[self.steps_upto(next)..]);
        }

        // Steps that change nothing are removed. Otherwise they would pile up, and split equal
        // pieces.
        let mut previous = Version::ZERO;
        steps.retain(|&(_, floor)| {
            let is_change = floor != previous;
            previous = floor;
            is_change
        });
        self.steps = steps;
    }
}
