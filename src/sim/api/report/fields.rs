//! Field serializers for `#[serde(serialize_with)]`. [`key`] and [`value`] also choose the field's
//! name, so they need `#[serde(flatten)]`.

use std::fmt::Display;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kvsim_core::protocol::hints::{HintCounts, HintOutcome};
use kvsim_core::ring::topology::Stage;
use kvsim_core::types::Duration;
use serde::{Serialize, Serializer};

use super::node_state::stage_name;

/// Serializes (name, bytes) as a one-field object with a string or null. Non-UTF-8 bytes go into
/// `NAME_base64`.
pub struct NamedBytes<'a>(pub &'a str, pub Option<&'a [u8]>);

impl Serialize for NamedBytes<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let NamedBytes(name, bytes) = *self;
        let Some(bytes) = bytes else { return serializer.collect_map([(name, None::<&str>)]) };
        match str::from_utf8(bytes) {
            Ok(text) => serializer.collect_map([(name, text)]),
            Err(_) => serializer.collect_map([(format!("{name}_base64"), STANDARD.encode(bytes))]),
        }
    }
}

/// A hash as 16 hexadecimal digits, because many JSON parsers round large numbers.
pub struct Hex(pub u64);

impl Serialize for Hex {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&format_args!("{:016x}", self.0))
    }
}

pub fn key<S: Serializer>(key: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    NamedBytes("key", Some(key)).serialize(serializer)
}

pub fn value<S: Serializer>(
    value: &Option<impl AsRef<[u8]>>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    NamedBytes("value", value.as_ref().map(AsRef::as_ref)).serialize(serializer)
}

/// Writes the value that a transaction's intent would store as `{"value": ..}`, with null for a
/// delete (`Some(None)`). The caller skips the field if there is no intent.
pub(crate) fn intent<S: Serializer>(
    intent: &Option<Option<impl AsRef<[u8]>>>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    value(intent.as_ref().unwrap_or(&None), serializer)
}

pub fn hex<S: Serializer>(hash: &u64, serializer: S) -> Result<S::Ok, S::Error> {
    Hex(*hash).serialize(serializer)
}

pub(crate) fn text<S: Serializer>(item: &impl Display, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(item)
}

pub(crate) fn text_or_null<S: Serializer>(
    item: &Option<impl Display>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    item.as_ref().map(ToString::to_string).serialize(serializer)
}

pub(crate) fn texts<S: Serializer>(
    items: &[impl Display],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(items.iter().map(ToString::to_string))
}

/// Writes `{"latency": TEXT}`.
pub(crate) fn latency<S: Serializer>(
    latency: &impl Display,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_map([("latency", latency.to_string())])
}

/// Writes a percentage as a number from 0 to 1.
pub(crate) fn probability<S: Serializer>(percent: &f64, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_f64(percent / 100.0)
}

/// Writes an object with the number of hints that were created, ended in each way, and are pending.
pub(crate) fn hints<S: Serializer>(hints: &HintCounts, serializer: S) -> Result<S::Ok, S::Error> {
    let mut counts = vec![("created".to_owned(), hints.created)];
    for outcome in HintOutcome::ALL {
        counts.push((outcome.name().replace(' ', "_"), hints.ended(outcome)));
    }
    counts.push(("pending".to_owned(), hints.pending));
    serializer.collect_map(counts)
}

pub fn stage<S: Serializer>(stage: &Option<Stage>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(stage_name(*stage))
}

/// Writes a duration as a number of microseconds.
pub(crate) fn micros<S: Serializer>(
    duration: &std::time::Duration,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    Duration::from(*duration).serialize(serializer)
}

/// Rounds to one decimal, like the text output.
pub(crate) fn one_decimal<S: Serializer>(number: &f64, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_f64((number * 10.0).round() / 10.0)
}
