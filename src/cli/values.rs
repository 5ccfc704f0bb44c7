//! What the values of flags may be.

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};

use crate::bench;
use crate::command::{self, CommandError, UsageError, grammar, topics, units};
use crate::guide;
use crate::sim::latency::Latency;
use crate::storage::log::SyncPolicy;
use crate::types::{Level, MAX_VALUE_CAP, Time};

/// A parser of these words, which the completions offer too.
pub(super) fn one_of<T: Clone + Send + Sync + 'static>(
    words: impl Into<PossibleValuesParser>,
    meaning: fn(&str) -> Option<T>,
) -> impl TypedValueParser<Value = T> {
    words.into().try_map(move |word| meaning(&word).ok_or("it has no meaning"))
}

/// The text of the guide's page of that name, or of the one that has the topic.
pub(super) fn guide_page(name: &str) -> Result<&'static str, String> {
    let of_topic = || topics::find(name).and_then(|topic| guide::page(topic.page));
    let names = || guide::PAGES.iter().map(|(name, ..)| *name).collect::<Vec<_>>().join(", ");
    guide::page(name).or_else(of_topic).ok_or_else(|| format!("it is one of {}, or a topic of help", names()))
}

/// A level by its name, or by its number of replicas.
pub(super) fn level() -> impl TypedValueParser<Value = Level> {
    let levels = [("one", "1"), ("two", "2"), ("three", "3"), ("quorum", ""), ("all", "")];
    let named = levels.map(|(name, number)| match number {
        "" => PossibleValue::new(name),
        number => PossibleValue::new(name).alias(number),
    });
    one_of(named, grammar::level)
}

pub(super) fn sync_policy(word: &str) -> Option<SyncPolicy> {
    SyncPolicy::ALL.into_iter().find(|policy| policy.name() == word)
}

pub(super) fn format(word: &str) -> Option<bench::Format> {
    bench::Format::ALL.into_iter().find(|format| format.name() == word)
}

pub(super) fn timeout(text: &str) -> Result<Time, String> {
    units::duration(text)
        .filter(|time| (Time(1)..=MAX_TIMEOUT).contains(time))
        .ok_or_else(|| format!("it is {}, above zero and at most 1h", units::DURATION_FORM))
}

pub(super) fn latency(text: &str) -> Result<Latency, String> {
    command::latency::read(text).map_err(|error| match error {
        CommandError::Usage(UsageError::BadLatency { at, expected, .. }) => {
            format!("from character {at} on, expected {expected}")
        }
        error => error.to_string(),
    })
}

pub(super) fn max_value(text: &str) -> Result<usize, String> {
    units::size(text)
        .and_then(|size| usize::try_from(size).ok())
        .filter(|size| (1..=MAX_VALUE_CAP).contains(size))
        .ok_or_else(|| format!("it is {}, at most 16MiB", units::SIZE_FORM))
}

/// Virtual time is played event by event: a request that nobody answers takes as long as this.
const MAX_TIMEOUT: Time = Time(3_600 * Time::SECOND.0);
