//! The store as its documentation describes it: a map of keys, and a map of servers.

use std::collections::BTreeMap;

use super::program::{Call, Days, MAX_VALUE, VNODES};
use crate::embedded::ErrorKind;

/// The state that a store must have.
#[derive(Clone, Debug, Default)]
pub struct Model {
    /// The number of virtual nodes of each server.
    pub servers: BTreeMap<String, u16>,
    pub items: BTreeMap<String, Item>,
    /// The items that writes have replaced since the last sync. A crash may bring each of them
    /// back.
    replaced: Vec<(String, Option<Item>)>,
}

/// A value that has not expired.
#[derive(Clone, PartialEq, Debug)]
pub struct Item {
    pub value: String,
    pub ttl: Option<Days>,
}

/// The result of a [`Call`] that has succeeded.
#[derive(PartialEq, Debug)]
pub enum Answer {
    Done,
    Bool(bool),
    Count(usize),
    Number(i64),
    Item(Option<Item>),
    Values(Vec<Option<String>>),
    Pairs(Vec<(String, String)>),
}

impl Model {
    /// Carries out a call. An error changes nothing.
    pub fn call(&mut self, call: &Call) -> Result<Answer, ErrorKind> {
        match call {
            Call::Get(key) => self.get(key).map(Answer::Item),
            Call::Exists(key) => Ok(Answer::Bool(self.get(key)?.is_some())),
            Call::GetMany(keys) => self.get_many(keys).map(Answer::Values),
            Call::Scan(prefix) => Ok(Answer::Pairs(self.scan(prefix))),

            Call::Set(key, value, ttl) => self.set_many(&[(key.clone(), value.clone())], *ttl),
            Call::SetMany(pairs, ttl) => self.set_many(pairs, *ttl),
            Call::Remove(key) => {
                Ok(Answer::Bool(self.remove_many(std::slice::from_ref(key))? == 1))
            }
            Call::RemoveMany(keys) => self.remove_many(keys).map(Answer::Count),
            Call::SetIfAbsent(key, value) => self.compare_and_set(key, None, Some(value)),
            Call::CompareAndSet { key, expected, new } => {
                self.compare_and_set(key, expected.as_ref(), new.as_ref())
            }
            Call::Update { key, suffix } => self.update(key, suffix.as_ref()),
            Call::Increment(key, by) => self.increment(key, *by),
            Call::SetTtl(key, ttl) => {
                let Some(old) = self.get(key)? else { return Ok(Answer::Bool(false)) };
                self.write(key, Some(old.value), *ttl);
                Ok(Answer::Bool(true))
            }

            Call::AddServer(name) | Call::TryAddServer(name) => Ok(self.add_server(name, VNODES)),
            Call::AddDoubleServer(name) => Ok(self.add_server(name, 2 * VNODES)),
            Call::RemoveServer(name) | Call::TryRemoveServer(name) => self.remove_server(name),
            // A clear is a change of the topology, which is synced under every policy.
            Call::Clear => {
                *self = Model::default();
                Ok(Answer::Done)
            }
            Call::ClearData => {
                self.items.clear();
                self.sync();
                Ok(Answer::Done)
            }
            Call::Sync => {
                self.sync();
                Ok(Answer::Done)
            }
            Call::Repair | Call::CollectGarbage if self.servers.is_empty() => {
                Err(ErrorKind::NoServer)
            }
            Call::Repair | Call::CollectGarbage | Call::Maintain { .. } => Ok(Answer::Done),
        }
    }

    /// Makes all writes so far durable.
    pub fn sync(&mut self) {
        self.replaced.clear();
    }

    /// Returns true if a crash in this state may result in `found`.
    pub fn allows(&self, found: &Model) -> bool {
        let is_allowed = |key: &String| {
            let item = found.items.get(key);
            item == self.items.get(key) || self.replaced.contains(&(key.clone(), item.cloned()))
        };
        found.servers == self.servers && self.items.keys().chain(found.items.keys()).all(is_allowed)
    }

    pub fn scan(&self, prefix: &str) -> Vec<(String, String)> {
        let matching = self.items.iter().filter(|(key, _)| key.starts_with(prefix));
        matching.map(|(key, item)| (key.clone(), item.value.clone())).collect()
    }

    fn get(&self, key: &str) -> Result<Option<Item>, ErrorKind> {
        check_key(key)?;
        if self.servers.is_empty() {
            return Err(ErrorKind::NoServer);
        }
        Ok(self.items.get(key).cloned())
    }

    fn get_many(&self, keys: &[String]) -> Result<Vec<Option<String>>, ErrorKind> {
        keys.iter().try_for_each(|key| check_key(key))?;
        keys.iter().map(|key| Ok(self.get(key)?.map(|item| item.value))).collect()
    }

    fn set_many(
        &mut self,
        pairs: &[(String, String)],
        ttl: Option<Days>,
    ) -> Result<Answer, ErrorKind> {
        for (key, value) in pairs {
            check_key(key)?;
            check_value(value)?;
        }
        for (key, value) in pairs {
            if self.servers.is_empty() {
                return Err(ErrorKind::NoServer);
            }
            self.write(key, Some(value.clone()), ttl);
        }
        Ok(Answer::Done)
    }

    fn remove_many(&mut self, keys: &[String]) -> Result<usize, ErrorKind> {
        // A removal fails where a read would.
        self.get_many(keys)?;
        let before = self.items.len();
        for key in keys {
            self.write(key, None, None);
        }
        Ok(before - self.items.len())
    }

    fn compare_and_set(
        &mut self,
        key: &str,
        expected: Option<&String>,
        new: Option<&String>,
    ) -> Result<Answer, ErrorKind> {
        if let Some(value) = new {
            check_value(value)?;
        }
        let is_expected = self.get(key)?.map(|item| item.value).as_ref() == expected;
        if is_expected {
            self.write(key, new.cloned(), None);
        }
        Ok(Answer::Bool(is_expected))
    }

    fn update(&mut self, key: &str, suffix: Option<&String>) -> Result<Answer, ErrorKind> {
        let (old, ttl) = match self.get(key)? {
            Some(item) => (item.value, item.ttl),
            None => (String::new(), None),
        };
        let new = suffix.map(|suffix| old + suffix);
        if let Some(value) = &new {
            check_value(value)?;
        }
        self.write(key, new.clone(), ttl);
        Ok(Answer::Values(vec![new]))
    }

    fn increment(&mut self, key: &str, by: i64) -> Result<Answer, ErrorKind> {
        let (old, ttl) = match self.get(key)? {
            Some(item) => (item.value, item.ttl),
            None => ("0".to_owned(), None),
        };
        // As in Redis, a number has only one spelling: `01` is not a number.
        let number = old.parse::<i64>().ok().filter(|number| number.to_string() == old);
        let sum = number.and_then(|number| number.checked_add(by)).ok_or(ErrorKind::NotANumber)?;
        self.write(key, Some(sum.to_string()), ttl);
        Ok(Answer::Number(sum))
    }

    fn write(&mut self, key: &str, value: Option<String>, ttl: Option<Days>) {
        let old = match value {
            Some(value) if ttl != Some(0) => self.items.insert(key.to_owned(), Item { value, ttl }),
            _ => self.items.remove(key),
        };
        self.replaced.push((key.to_owned(), old));
    }

    fn add_server(&mut self, name: &str, vnodes: u16) -> Answer {
        let is_new = !self.servers.contains_key(name);
        if is_new {
            self.servers.insert(name.to_owned(), vnodes);
        }
        Answer::Bool(is_new)
    }

    fn remove_server(&mut self, name: &str) -> Result<Answer, ErrorKind> {
        let is_last = self.servers.keys().eq([name]);
        if is_last && !self.items.is_empty() {
            return Err(ErrorKind::LastServer);
        }
        Ok(Answer::Bool(self.servers.remove(name).is_some()))
    }
}

fn check_key(key: &str) -> Result<(), ErrorKind> {
    if key.is_empty() { Err(ErrorKind::InvalidArgument) } else { Ok(()) }
}

fn check_value(value: &str) -> Result<(), ErrorKind> {
    if value.len() > MAX_VALUE { Err(ErrorKind::InvalidArgument) } else { Ok(()) }
}
