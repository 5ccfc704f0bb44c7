//! The messages of the routes under `/bulk/`, which carry many keys. They are binary, and private
//! to kvsim: a client and a node of different [formats](FORMAT) refuse each other's.
//!
//! | route | request | response |
//! |---|---|---|
//! | [`READ_PATH`] | a [`Batch`] of gets | an [`Outcome`] for each |
//! | [`WRITE_PATH`] | a [`Batch`] of writes | an [`Outcome`] for each |
//! | [`INQUIRY_PATH`] | an [`Inquiry`] | a [`Finding`] |
//!
//! A node that responds with an error has started none of the operations.

use std::fmt;
use std::marker::PhantomData;

use kvsim_core::node::agreed_reads::{Answers, Question};
use kvsim_core::protocol::wire;
use kvsim_core::storage::store::KeyListing;
use kvsim_core::types::{
    CacheMode, Epoch, Key, Level, MAX_VALUE_CAP, RangeDigest, Time, Token, TokenRange, Value,
    Version, deserialize_value, serialize_value,
};
use serde::de::{DeserializeOwned, Error as _, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use super::messages::Quorum;

pub(crate) const READ_PATH: &str = "/bulk/read";
pub(crate) const WRITE_PATH: &str = "/bulk/write";
pub(crate) const INQUIRY_PATH: &str = "/bulk/inquiry";

/// Operations that the node coordinates at the same time, each like a request of its own.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Batch {
    pub level: Level,
    pub timeout_micros: u64,
    pub cache: CacheMode,
    #[serde(deserialize_with = "at_most::<MAX_WRITES, _, _>")]
    pub operations: Vec<(Key, Action)>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Action {
    Get,
    /// Puts `value`, or deletes the key.
    Write {
        #[serde(serialize_with = "serialize_value", deserialize_with = "deserialize_value")]
        value: Option<Value>,
        ttl_micros: Option<u64>,
        only_if_absent: bool,
    },
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Outcome {
    Read {
        #[serde(serialize_with = "serialize_value", deserialize_with = "deserialize_value")]
        value: Option<Value>,
        version: Option<Version>,
        expires: Option<Time>,
        ttl_micros: Option<u64>,
        quorum: Quorum,
    },
    Written {
        version: Version,
        existed: bool,
        quorum: Quorum,
    },
    /// The status and the body that a request for this key alone would have got.
    Failed {
        status: u16,
        body: Vec<u8>,
    },
    /// The value of a get is left out, because the response has [`MAX_READ_BYTES`] already.
    LeftOut,
}

/// A look at the node's own store, which changes nothing. The node answers only a part of it if the
/// whole would hold up its other work.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Inquiry {
    /// For [agreed reads](kvsim_core::node::agreed_reads).
    Entries {
        epoch: Epoch,
        #[serde(deserialize_with = "at_most::<MAX_QUESTIONS, _, _>")]
        questions: Vec<Question>,
    },
    /// The digests of `ranges`, without the tokens below `from`.
    Digests {
        #[serde(deserialize_with = "at_most::<MAX_RANGES, _, _>")]
        ranges: Vec<TokenRange>,
        from: Token,
    },
    /// The keys in `ranges` that follow `after`.
    Keys {
        #[serde(deserialize_with = "at_most::<MAX_RANGES, _, _>")]
        ranges: Vec<TokenRange>,
        after: Option<Key>,
    },
    /// The size of the largest value that the node takes.
    MaxValue,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Finding {
    /// `None` if the node takes no part in agreed reads now.
    Entries(Option<Answers>),
    Digests(DigestPage),
    /// In (token, key) order.
    Keys {
        keys: Vec<KeyListing>,
        has_more: bool,
    },
    MaxValue(usize),
}

/// The digests of ranges, up to some token. A range is named by its index in the inquiry.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct DigestPage {
    /// The digests of a range add up. An empty range has none.
    pub digests: Vec<(usize, RangeDigest)>,
    /// The ranges with an intent or the record of a transaction, whose digests do not tell the
    /// number of values.
    pub unfinished: Vec<usize>,
    /// The token at which the next page begins.
    pub next: Option<Token>,
}

impl Batch {
    /// Returns false if it names a hidden key.
    pub(crate) fn is_valid(&self) -> bool {
        self.operations.iter().all(|(key, _)| !key.is_hidden())
    }

    /// Returns true if it has only writes.
    pub(crate) fn is_write(&self) -> bool {
        self.operations.iter().all(|(_, action)| matches!(action, Action::Write { .. }))
    }

    /// Returns true if it has only gets, and not too many.
    pub(crate) fn is_read(&self) -> bool {
        self.operations.len() <= MAX_READS
            && self.operations.iter().all(|(_, action)| matches!(action, Action::Get))
    }
}

impl Inquiry {
    /// Returns false if it names a hidden key, or if its ranges are not ascending and disjoint.
    pub(crate) fn is_valid(&self) -> bool {
        match self {
            Inquiry::Entries { questions, .. } => {
                questions.iter().all(|question| !question.key.is_hidden())
            }
            Inquiry::Digests { ranges, .. } | Inquiry::Keys { ranges, .. } => {
                wire::are_valid_ranges(ranges)
            }
            Inquiry::MaxValue => true,
        }
    }
}

pub(crate) fn encode(message: &impl Serialize) -> Vec<u8> {
    let mut bytes = FORMAT.to_vec();
    postcard::serialize_with_flavor(message, &mut bytes)
        .expect("postcard can encode every message");
    bytes
}

/// Returns `None` if `bytes` are not such a message in this format.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    match postcard::take_from_bytes(bytes.strip_prefix(&FORMAT)?) {
        Ok((message, [])) => Some(message),
        _ => None,
    }
}

/// Decodes a list of at most `MAX` items. An item takes far more memory than its encoding.
fn at_most<'de, const MAX: usize, D, T>(deserializer: D) -> Result<Vec<T>, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de>,
{
    struct List<const MAX: usize, T>(PhantomData<T>);

    impl<'de, const MAX: usize, T: Deserialize<'de>> Visitor<'de> for List<MAX, T> {
        type Value = Vec<T>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            write!(f, "at most {MAX} items")
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Vec<T>, A::Error> {
            let mut list = Vec::with_capacity(items.size_hint().unwrap_or(0).min(MAX));
            while let Some(item) = items.next_element()? {
                if list.len() == MAX {
                    return Err(A::Error::invalid_length(MAX + 1, &self));
                }
                list.push(item);
            }
            Ok(list)
        }
    }

    deserializer.deserialize_seq(List::<MAX, T>(PhantomData))
}

/// Begins every message: the version of these messages, and that of the protocol's types in them.
const FORMAT: [u8; 2] = [1, wire::VERSION];

/// The most writes in a batch: half of the operations that a node coordinates at once.
pub(crate) const MAX_WRITES: usize = 2_048;
/// The most gets in a batch. The node may hold all their values, whose sizes nobody knows before.
pub(crate) const MAX_READS: usize = 128;
/// The size of the values in a response, from which on further ones are left out.
pub(crate) const MAX_READ_BYTES: usize = 16 << 20;
/// The most keys of an agreed read.
pub(crate) const MAX_QUESTIONS: usize = 4_096;
/// Enough for the largest cluster, with eight times the usual tokens.
const MAX_RANGES: usize = (1 << 20) + 1;
/// The size of a batch's values, from which on it takes no further write.
pub(crate) const MAX_WRITE_BYTES: usize = 1 << 20;
/// The size limit of a request: the values of a batch, and 5 MiB for the longest keys.
pub(crate) const MAX_BODY: usize = MAX_WRITE_BYTES + MAX_VALUE_CAP + (5 << 20);
