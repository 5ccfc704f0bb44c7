//! Commands on all keys: `DBSIZE`, `KEYS`, `SCAN`, `RANDOMKEY`.
//!
//! # Promise
//! They look into the tables of the nodes that are up. The newest version of a key there says whether it is there: what was
//! acknowledged is on a quorum, so that a key is missed, or one that was deleted seen, only while so many nodes are down
//! that it could not be read either. `SCAN` goes by token, and its cursor is where to go on: a key that is there from the
//! beginning to the end is returned exactly once, whatever happens to others, and to the ring, meanwhile.
//!
//! A client has the keys of the database that it has selected, under the names that it gave them.
//!
//! # Caveats
//! `DBSIZE`, `KEYS` and a `SCAN` with a large `COUNT` go through all keys while everybody waits.

use std::hash::{BuildHasher, RandomState};

use bytes::Bytes;

use super::glob;
use crate::types::{Key, Token, database_of};
use crate::wire::resp::Resp;

/// All keys of a cluster.
pub(super) trait Keyspace {
    /// The keys with a value among the next ones from `from` on, in (token, key) order, and where to go on. About `limit`
    /// are looked at: a page ends between two tokens.
    fn page(&mut self, from: Token, limit: usize) -> (Vec<Key>, Option<Token>);
}

/// What is asked of all keys.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum KeyQuery {
    /// `DBSIZE`.
    Count,
    /// `KEYS`.
    Keys { pattern: Bytes },
    /// `SCAN`: from a token on, about so many keys looked at; none is returned unless they are of the type that is asked for.
    Scan { cursor: u64, pattern: Option<Bytes>, count: usize, has_type: bool },
    /// `RANDOMKEY`.
    Random,
}

impl KeyQuery {
    /// Looks at the keys of a database.
    pub(super) fn answer(&self, keyspace: &mut impl Keyspace, database: u8) -> Resp {
        match self {
            KeyQuery::Count => {
                let mut count = 0;
                for_each_page(keyspace, |keys| count += names(keys, database).count());
                Resp::Integer(count as i64)
            }
            KeyQuery::Keys { pattern } => {
                let mut found = Vec::new();
                for_each_page(keyspace, |keys| found.extend(replies(keys, database, Some(pattern))));
                Resp::Array(found)
            }
            KeyQuery::Scan { cursor, pattern, count, has_type } => {
                let (mut keys, mut next) = keyspace.page(Token(*cursor), *count);
                if let Some(from) = next.filter(|_| names(&keys, database).next().is_none()) {
                    // Among many keys of another database those of this one are far apart.
                    (keys, next) = keyspace.page(from, MANY.max(*count));
                }
                let found = replies(&keys, database, pattern.as_ref()).filter(|_| *has_type).collect();
                // No page goes on at 0: it would be the first one.
                let next = next.map_or(0, |next| next.0);
                Resp::Array(vec![Resp::bulk(next.to_string()), Resp::Array(found)])
            }
            KeyQuery::Random => random(keyspace, database).unwrap_or(Resp::Nil),
        }
    }
}

/// All keys of a database, as they are stored.
pub(super) fn stored_keys(keyspace: &mut impl Keyspace, database: u8) -> Vec<Key> {
    let mut found = Vec::new();
    let is_in = |key: &&Key| database_of(key.bytes()).0 == database;
    for_each_page(keyspace, |keys| found.extend(keys.iter().filter(is_in).cloned()));
    found
}

/// The key behind a random place of the ring; from the last place on it is the first.
fn random(keyspace: &mut impl Keyspace, database: u8) -> Option<Resp> {
    let from = Token(RandomState::new().hash_one(()));
    first(keyspace, database, from).or_else(|| first(keyspace, database, Token(0)))
}

fn first(keyspace: &mut impl Keyspace, database: u8, mut from: Token) -> Option<Resp> {
    let mut limit = FEW;
    loop {
        let (keys, next) = keyspace.page(from, limit);
        match replies(&keys, database, None).next() {
            Some(key) => return Some(key),
            None => from = next?,
        }
        limit = PAGE;
    }
}

fn for_each_page(keyspace: &mut impl Keyspace, mut note: impl FnMut(&[Key])) {
    let mut from = Token(0);
    loop {
        let (keys, next) = keyspace.page(from, PAGE);
        note(&keys);
        match next {
            Some(next) => from = next,
            None => return,
        }
    }
}

/// What clients call the keys that are in a database.
fn names(keys: &[Key], database: u8) -> impl Iterator<Item = &[u8]> {
    keys.iter().map(|key| database_of(key.bytes())).filter(move |(of, _)| *of == database).map(|(_, name)| name)
}

fn replies(keys: &[Key], database: u8, pattern: Option<&Bytes>) -> impl Iterator<Item = Resp> {
    let matching = names(keys, database).filter(move |name| pattern.is_none_or(|pattern| glob::matches(pattern, name)));
    matching.map(|name| Resp::Bulk(Bytes::copy_from_slice(name)))
}

/// Keys looked at once where all are.
const PAGE: usize = 10_000;
/// Keys looked at once where a few may be found among many.
const MANY: usize = 1_000;
/// Keys looked at once where the first is wanted.
const FEW: usize = 16;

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
    }

    impl Keyspace for FakeKeyspace {
        fn page(&mut self, from: Token, limit: usize) -> (Vec<Key>, Option<Token>) {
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

    fn scan(table: &mut FakeKeyspace, cursor: u64, count: usize) -> (u64, Vec<String>) {
        let look = KeyQuery::Scan { cursor, pattern: None, count, has_type: true };
        match look.answer(table, 0) {
            Resp::Array(parts) => match &parts[..] {
                [Resp::Bulk(next), keys] => (std::str::from_utf8(next).unwrap().parse().unwrap(), texts(keys)),
                other => panic!("{other:?}"),
            },
            other => panic!("{other:?}"),
        }
    }

    proptest! {
        /// Others come and go between the pages.
        #[test]
        fn a_scan_returns_what_stays_exactly_once(
            staying in proptest::collection::btree_set(0_u16..500, 0..60),
            others in proptest::collection::vec((500_u16..600, any::<bool>()), 0..60),
            count in 1_usize..20,
        ) {
            let mut table = FakeKeyspace::of(staying.iter().map(|number| (*number, true)));
            let (mut cursor, mut found, mut others) = (0, Vec::new(), others.into_iter());
            loop {
                let (next, keys) = scan(&mut table, cursor, count);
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
    fn what_was_deleted_is_not_counted_nor_drawn() {
        let mut table = FakeKeyspace::of((0..1_000).map(|number| (number, number == 7)));
        assert_eq!(KeyQuery::Count.answer(&mut table, 0), Resp::Integer(1));
        assert_eq!(KeyQuery::Random.answer(&mut table, 0), Resp::bulk("7"));
        assert_eq!(KeyQuery::Random.answer(&mut FakeKeyspace::default(), 0), Resp::Nil);
    }

    #[test]
    fn keys_are_those_that_match() {
        let mut table = FakeKeyspace::of((0..30).map(|number| (number, true)));
        let mut found = texts(&KeyQuery::Keys { pattern: "1?".into() }.answer(&mut table, 0));
        found.sort();
        assert_eq!(found, (10..20).map(|number| number.to_string()).collect::<Vec<_>>());
        let (_, of_other_type) = {
            let look = KeyQuery::Scan { cursor: 0, pattern: None, count: 100, has_type: false };
            let Resp::Array(parts) = look.answer(&mut table, 0) else { panic!() };
            (parts[0].clone(), texts(&parts[1]))
        };
        assert!(of_other_type.is_empty());
    }
}
