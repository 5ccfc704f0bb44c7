//! Commands on keys, whatever their values are.

use bytes::Bytes;

use super::super::working_set::WorkingSet;
use super::{all_keys, key};
use crate::types::Key;
use crate::wire::resp::Resp;

pub(super) fn del(words: &[Bytes], view: &mut WorkingSet) -> Result<Resp, String> {
    let keys = all_keys(words.iter().skip(1))?;
    // If one cannot be read, none is deleted.
    keys.iter().try_for_each(|key| view.get(key).map(drop))?;
    let mut deleted = 0;
    for key in keys {
        if view.get(&key)?.is_some() {
            view.delete(key);
            deleted += 1;
        }
    }
    Ok(Resp::Integer(deleted))
}

pub(super) fn exists(words: &[Bytes], view: &mut WorkingSet) -> Result<Resp, String> {
    let held = |key: &Key| view.get(key).map(|held| i64::from(held.is_some()));
    all_keys(words.iter().skip(1))?.iter().map(held).sum::<Result<_, _>>().map(Resp::Integer)
}

pub(super) fn type_of(words: &[Bytes], view: &mut WorkingSet) -> Result<Resp, String> {
    Ok(Resp::Simple(if view.get(&key(words, 1)?)?.is_some() { "string" } else { "none" }))
}
