//! Queries on all keys of a database: `DBSIZE`, `KEYS`, `SCAN` and `RANDOMKEY`.
//!
//! They read the tables of the nodes that are up, and the newest version found there decides if a key exists. An acknowledged
//! write is on a quorum, so they are wrong about a key only while so many nodes are down that it could not be read either.
//!
//! The cursor of `SCAN` is a token. A key that exists during the whole scan is returned exactly once, whatever happens to other
//! keys or to the ring.
//!
//! # Caveats
//! `DBSIZE`, `KEYS` and a `SCAN` with a large `COUNT` go through all keys while all other clients wait.

use std::hash::{BuildHasher, RandomState};

use bytes::Bytes;

use super::glob;
use crate::server::redis::resp::Resp;
use crate::types::{Key, Token, database_of};

/// Looks at about the given number of keys from a token on, in (token, key) order. Returns those that have a value, and the
/// token at which the next page begins.
type KeyPager<'a> = &'a dyn Fn(Token, usize) -> (Vec<Key>, Option<Token>);

/// A query on all keys.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KeyQuery {
    /// `DBSIZE`.
    Count,
    /// `KEYS`.
    Keys { pattern: Bytes },
    /// `SCAN`. `has_type` is false if it asks for a type other than strings, so that no key matches.
    Scan { cursor: u64, pattern: Option<Bytes>, count: usize, has_type: bool },
    /// `RANDOMKEY`.
    Random,
}

impl KeyQuery {
    /// Runs the query on one database. Keys are returned without the database's prefix.
    pub fn answer(&self, pager: KeyPager<'_>, database: u8) -> Resp {
        match self {
            KeyQuery::Count => Resp::Integer(all_keys(pager, database).count() as i64),
            KeyQuery::Keys { pattern } => Resp::Array(names(all_keys(pager, database), Some(pattern)).collect()),
            KeyQuery::Scan { cursor, pattern, count, has_type } => {
                let (mut keys, mut next) = pager(Token(*cursor), *count);
                if let Some(from) = next
                    && !keys.iter().any(|key| is_in(key, database))
                {
                    // This database's keys may be far apart among those of another.
                    (keys, next) = pager(from, SPARSE_PAGE.max(*count));
                }
                let found = names(keys.into_iter().filter(|key| *has_type && is_in(key, database)), pattern.as_ref());
                // Cursor 0 ends the scan. No later page begins at token 0.
                let next = next.map_or(0, |next| next.0);
                Resp::Array(vec![Resp::bulk(next.to_string()), Resp::Array(found.collect())])
            }
            // The first key behind a random token, going round the ring.
            KeyQuery::Random => {
                let starts = [Token(RandomState::new().hash_one(())), Token(0)];
                let keys = starts.into_iter().flat_map(|from| keys_from(pager, database, from, SMALL_PAGE));
                names(keys, None).next().unwrap_or(Resp::Nil)
            }
        }
    }
}

/// Returns all keys of a database, with their prefix.
pub fn all_keys(pager: KeyPager<'_>, database: u8) -> impl Iterator<Item = Key> {
    keys_from(pager, database, Token(0), PAGE)
}

/// Returns the keys of a database from a token on. Pages are read on demand; the first has `limit` keys.
fn keys_from(pager: KeyPager<'_>, database: u8, from: Token, mut limit: usize) -> impl Iterator<Item = Key> {
    let mut next = Some(from);
    let pages = std::iter::from_fn(move || {
        let (keys, after) = pager(next?, limit);
        next = after;
        limit = PAGE;
        Some(keys)
    });
    pages.flatten().filter(move |key| is_in(key, database))
}

fn is_in(key: &Key, database: u8) -> bool {
    database_of(key.bytes()).0 == database
}

/// Returns the names that clients use for these keys, as far as they match.
fn names(keys: impl Iterator<Item = Key>, pattern: Option<&Bytes>) -> impl Iterator<Item = Resp> {
    keys.filter_map(move |key| {
        let (_, name) = database_of(key.bytes());
        pattern.is_none_or(|pattern| glob::matches(pattern, name)).then(|| Resp::Bulk(Bytes::copy_from_slice(name)))
    })
}

/// The size of a page if all keys are needed.
const PAGE: usize = 10_000;
/// The size of the second page that `SCAN` tries if the first had no key of its database.
const SPARSE_PAGE: usize = 1_000;
/// The size of the first page if one key is needed.
const SMALL_PAGE: usize = 16;

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    /// Keys that are there, or were.
    #[derive(Default)]
    struct FakeKeyspace(BTreeMap<Key, bool>);

    impl FakeKeyspace {
        fn of(keys: impl IntoIterator<Item = (u16, bool)>) -> FakeKeyspace {
            FakeKeyspace(keys.into_iter().map(|(number, is_there)| (key(number), is_there)).collect())
        }

        fn answer(&self, query: &KeyQuery) -> Resp {
            query.answer(&|from, limit| self.page(from, limit), 0)
        }

        fn page(&self, from: Token, limit: usize) -> (Vec<Key>, Option<Token>) {
            let mut rest = self.0.iter().filter(|(key, _)| key.token() >= from);
            let page =
                rest.by_ref().take(limit).filter(|(_, is_there)| **is_there).map(|(key, _)| key.clone()).collect();
            (page, rest.next().map(|(key, _)| key.token()))
        }
    }

    fn key(number: u16) -> Key {
        Key::new(number.to_string()).unwrap()
    }

    fn texts(reply: &Resp) -> Vec<String> {
        let Resp::Array(items) = reply else { panic!("{reply:?}") };
        let text = |item: &Resp| match item {
            Resp::Bulk(bytes) => String::from_utf8(bytes.to_vec()).unwrap(),
            other => panic!("{other:?}"),
        };
        items.iter().map(text).collect()
    }

    fn scan(table: &FakeKeyspace, cursor: u64, count: usize) -> (u64, Vec<String>) {
        let query = KeyQuery::Scan { cursor, pattern: None, count, has_type: true };
        match table.answer(&query) {
            Resp::Array(parts) => match &parts[..] {
                [Resp::Bulk(next), keys] => (std::str::from_utf8(next).unwrap().parse().unwrap(), texts(keys)),
                other => panic!("{other:?}"),
            },
            other => panic!("{other:?}"),
        }
    }

    proptest! {
        /// Other keys are added and deleted between the pages.
        #[test]
        fn scan_returns_stable_keys_exactly_once(
            staying in proptest::collection::btree_set(0_u16..500, 0..60),
            others in proptest::collection::vec((500_u16..600, any::<bool>()), 0..60),
            count in 1_usize..20,
        ) {
            let mut table = FakeKeyspace::of(staying.iter().map(|number| (*number, true)));
            let (mut cursor, mut found, mut others) = (0, Vec::new(), others.into_iter());
            loop {
                let (next, keys) = scan(&table, cursor, count);
                found.extend(keys.into_iter().filter(|key| key.parse::<u16>().unwrap() < 500));
                table.0.extend(others.next().map(|(number, is_there)| (key(number), is_there)));
                cursor = next;
                if cursor == 0 {
                    break;
                }
            }
            found.sort_by_key(|key| key.parse::<u16>().unwrap());
            prop_assert_eq!(found, staying.iter().map(u16::to_string).collect::<Vec<_>>());
        }
    }

    #[test]
    fn dbsize_and_randomkey_skip_deleted_keys() {
        let table = FakeKeyspace::of((0..1_000).map(|number| (number, number == 7)));
        assert_eq!(table.answer(&KeyQuery::Count), Resp::Integer(1));
        assert_eq!(table.answer(&KeyQuery::Random), Resp::bulk("7"));
        assert_eq!(FakeKeyspace::default().answer(&KeyQuery::Random), Resp::Nil);
    }

    #[test]
    fn pattern_and_type_filter_keys() {
        let table = FakeKeyspace::of((0..30).map(|number| (number, true)));
        let mut found = texts(&table.answer(&KeyQuery::Keys { pattern: "1?".into() }));
        found.sort();
        assert_eq!(found, (10..20).map(|number| number.to_string()).collect::<Vec<_>>());
        let (_, of_other_type) = {
            let query = KeyQuery::Scan { cursor: 0, pattern: None, count: 100, has_type: false };
            let Resp::Array(parts) = table.answer(&query) else { panic!() };
            (parts[0].clone(), texts(&parts[1]))
        };
        assert!(of_other_type.is_empty());
    }
}
