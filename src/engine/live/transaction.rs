//! The JSON of `POST /txn`, for the client and for the server.
//!
//! ```text
//! {"if":  [{"key": "a", "value": "100"},
//!          {"key": "b", "version": "1004210.1.0"},
//!          {"key": "c", "exists": false}],
//!  "get": [{"key": "d"}],
//!  "put": [{"key": "a", "value": "90"}, {"key": "c", "value": "10", "ttl_us": 5000000}],
//!  "del": [{"key": "b"}]}
//! ```
//!
//! The response has a list `values`, with a key, a value and a version for each `get`. Bytes that
//! are not UTF-8 go into `key_base64` and `value_base64`. Requests also use those fields where they
//! are shorter, because JSON needs up to six bytes per control character.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use kvsim_core::types::{
    Condition, Duration, Expiry, Found, Key, KeyWrite, LimitError, Time, Transaction, Value, escape,
};
use kvsim_sim::api::{Diagnostic, Error, ErrorCode};
use serde::{Deserialize, Serialize};

use super::messages::{BadField, MAX_PROBLEM_CHARS, bytes_of, decode, text_or_base64};

#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct RequestBody {
    #[serde(rename = "if")]
    conditions: Vec<Item>,
    get: Vec<Item>,
    put: Vec<Item>,
    del: Vec<Item>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct ResponseBody {
    values: Vec<Item>,
}

/// An element of any list. Each list allows only some of the fields.
#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Item {
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    exists: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_us: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_us: Option<u64>,
}

impl Item {
    fn new(key: &Key, value: Option<&Value>) -> Item {
        let (key, key_base64) = text_or_base64(key.bytes());
        let (value, value_base64) = value.map(|value| text_or_base64(value)).unwrap_or_default();
        Item { key, key_base64, value, value_base64, ..Item::default() }
    }

    /// Moves the key and the value to their Base64 fields, where that is shorter.
    fn shorten(&mut self) {
        if let Some(key) = self.key.take_if(|key| is_shorter_in_base64(key)) {
            self.key_base64 = Some(BASE64_STANDARD.encode(key));
        }
        if let Some(value) = self.value.take_if(|value| is_shorter_in_base64(value)) {
            self.value_base64 = Some(BASE64_STANDARD.encode(value));
        }
    }

    fn take_key(&mut self) -> Result<Key, Error> {
        let bytes = bytes_of(self.key.take(), self.key_base64.take()).map_err(invalid)?;
        Ok(Key::new(bytes.ok_or_else(|| invalid("an element has no key"))?)?)
    }

    fn take_value(&mut self) -> Result<Option<Value>, Error> {
        bytes_of(self.value.take(), self.value_base64.take()).map_err(invalid)
    }

    fn take_condition(&mut self) -> Result<Condition, Error> {
        Ok(match (self.take_value()?, self.version.take(), self.exists.take()) {
            (Some(value), None, None) => Condition::Value(value),
            (None, Some(version), None) => Condition::Version(version.parse().map_err(invalid)?),
            (None, None, Some(true)) => Condition::Present,
            (None, None, Some(false)) => Condition::Absent,
            _ => {
                return Err(invalid(
                    "a condition needs exactly one of `value`, `version` and `exists`",
                ));
            }
        })
    }

    fn take_expiry(&mut self) -> Result<Expiry, Error> {
        Ok(match (self.ttl_us.take(), self.expires_us.take()) {
            (None, None) => Expiry::Never,
            (Some(ttl), None) => Expiry::After(Duration::from_micros(ttl)),
            (None, Some(time)) => Expiry::At(Time(time)),
            (Some(_), Some(_)) => return Err(invalid("a put has both `ttl_us` and `expires_us`")),
        })
    }

    /// Returns the value and the version in an element of a response.
    fn into_found(mut self) -> Result<Found, BadField> {
        match self.take_value().map_err(|_| BadField::invalid("value"))? {
            Some(value) => {
                let version = self.version.ok_or_else(|| BadField::missing("version"))?;
                let version = version.parse().map_err(|_| BadField::invalid("version"))?;
                Ok(Some((value, version)))
            }
            None if self.exists == Some(false) => Ok(None),
            None => Err(BadField::missing("value")),
        }
    }

    /// Fails if a field was not taken. Ignoring it could drop a condition.
    fn finish(self, list: &str) -> Result<(), Error> {
        if self == Item::default() {
            Ok(())
        } else {
            Err(invalid(&format!("an element of `{list}` has an extra field")))
        }
    }
}

/// Returns the body of the request.
///
/// # Errors
/// E131 if the body exceeds the nodes' size limit.
pub(crate) fn encode_request(transaction: &Transaction) -> Result<Vec<u8>, LimitError> {
    let mut body = RequestBody::default();
    for (key, condition) in &transaction.conditions {
        body.conditions.push(match condition {
            Condition::Value(value) => Item::new(key, Some(value)),
            Condition::Version(version) => {
                Item { version: Some(version.to_string()), ..Item::new(key, None) }
            }
            Condition::Present => Item { exists: Some(true), ..Item::new(key, None) },
            Condition::Absent => Item { exists: Some(false), ..Item::new(key, None) },
        });
    }
    body.get = transaction.reads.iter().map(|key| Item::new(key, None)).collect();
    for (key, KeyWrite { value, expiry }) in &transaction.writes {
        let (ttl_us, expires_us) = match *expiry {
            Expiry::Never => (None, None),
            Expiry::After(ttl) => (Some(ttl.as_micros()), None),
            Expiry::At(time) => (None, Some(time.0)),
        };
        let list = if value.is_some() { &mut body.put } else { &mut body.del };
        list.push(Item { ttl_us, expires_us, ..Item::new(key, value.as_ref()) });
    }
    for list in [&mut body.conditions, &mut body.get, &mut body.put, &mut body.del] {
        list.iter_mut().for_each(Item::shorten);
    }

    let json = serde_json::to_vec(&body).expect("strings and numbers always serialize");
    // A node would close the connection in the middle of the body, and the client could not rule
    // out a commit.
    if json.len() > MAX_TRANSACTION_BODY { Err(body_too_large(json.len())) } else { Ok(json) }
}

/// Returns E131 for a request whose body has `size` bytes.
pub(crate) fn body_too_large(size: usize) -> LimitError {
    LimitError::Transaction { size, max: MAX_TRANSACTION_BODY, unit: "bytes of JSON" }
}

/// Parses the body of a request.
///
/// # Errors
/// E401 if it is malformed, or has two conditions or two writes for one key. E130 for an invalid
/// key.
pub(crate) fn decode_request(body: &[u8]) -> Result<Transaction, Error> {
    let body: RequestBody =
        serde_json::from_slice(body).map_err(|error| invalid(&error.to_string()))?;
    let duplicate = |what: &str, key: &Key| {
        invalid(&format!("'{}' has two {what}", escape::abbreviated(key.bytes())))
    };

    let mut transaction = Transaction::default();
    for mut item in body.conditions {
        let key = item.take_key()?;
        if transaction.conditions.insert(key.clone(), item.take_condition()?).is_some() {
            return Err(duplicate("conditions", &key));
        }
        item.finish("if")?;
    }
    for mut item in body.get {
        transaction.reads.push(item.take_key()?);
        item.finish("get")?;
    }
    for mut item in body.put {
        let key = item.take_key()?;
        let value =
            item.take_value()?.ok_or_else(|| invalid("an element of `put` has no value"))?;
        let write = KeyWrite { value: Some(value), expiry: item.take_expiry()? };
        if transaction.writes.insert(key.clone(), write).is_some() {
            return Err(duplicate("writes", &key));
        }
        item.finish("put")?;
    }
    for mut item in body.del {
        let key = item.take_key()?;
        if transaction.writes.insert(key.clone(), KeyWrite::DELETE).is_some() {
            return Err(duplicate("writes", &key));
        }
        item.finish("del")?;
    }
    Ok(transaction)
}

/// Returns the response to a transaction that has found `values` for its `reads`.
pub(crate) fn encode_response(reads: &[Key], values: &[Found]) -> ResponseBody {
    let item = |(key, found): (&Key, &Found)| match found {
        Some((value, version)) => {
            Item { version: Some(version.to_string()), ..Item::new(key, Some(value)) }
        }
        None => Item { exists: Some(false), ..Item::new(key, None) },
    };
    ResponseBody { values: reads.iter().zip(values).map(item).collect() }
}

/// Parses the body of a successful response to a transaction with `reads`.
pub(crate) fn decode_response(reads: &[Key], body: &[u8]) -> Result<Vec<Found>, BadField> {
    let ResponseBody { values } = decode(body)?;
    // The values are matched to the keys by position.
    if values.len() != reads.len() {
        return Err(BadField::invalid("values"));
    }
    values.into_iter().map(Item::into_found).collect()
}

/// Returns true if Base64, with its longer field name, is shorter than JSON-escaped `text`.
fn is_shorter_in_base64(text: &str) -> bool {
    let escaped_len = |byte: u8| match byte {
        b'"' | b'\\' | b'\x08' | b'\x0c' | b'\n' | b'\r' | b'\t' => 2,
        ..b' ' => 6,
        _ => 1,
    };
    text.len().div_ceil(3) * 4 + "_base64".len() < text.bytes().map(escaped_len).sum()
}

fn invalid(problem: &str) -> Error {
    let hint = concat!(
        "send JSON such as ",
        r#"{"if": [{"key": "a", "value": "1"}], "put": [{"key": "a", "value": "2"}]}"#
    );
    let problem: String = problem.chars().take(MAX_PROBLEM_CHARS).collect();
    Error::External(
        Diagnostic::new(ErrorCode::Usage, format!("the transaction is invalid: {problem}"))
            .hint(hint),
    )
}

/// The maximum size of a request body, in bytes. Parsing it may take a few times as much memory.
pub(crate) const MAX_TRANSACTION_BODY: usize = 8 << 20;

#[cfg(test)]
mod tests;
