//! Commands on keys.

use super::StoreBackend;
use crate::cluster::{ReadReport, RequestOptions, WriteReport};
use crate::embedded::{TraceOptions, TracedRead, TracedWrite};
use crate::error::Error;
use crate::types::{Key, Time};

impl StoreBackend<'_> {
    pub(super) fn put(&self, key: &[u8], value: &[u8], options: &RequestOptions) -> Result<WriteReport, Error> {
        let started = self.clock.now();
        let told = self.store.traced_set(key, value, options.ttl, asking(options))?;
        self.watched_keys.note_writes(&Key::new(key));
        Ok(self.write_report(key, false, told, started))
    }

    pub(super) fn get(&self, key: &[u8], options: &RequestOptions) -> Result<ReadReport, Error> {
        let started = self.clock.now();
        let TracedRead { quorum: asked, entry, is_visible, repaired } = self.store.traced_get(key, asking(options))?;
        Ok(ReadReport {
            key: key.to_vec(),
            version: entry.as_ref().map(|entry| entry.version),
            expires: entry.as_ref().and_then(|entry| entry.expires),
            value: entry.filter(|_| is_visible).and_then(|entry| entry.value),
            replicas: asked.replicas,
            acks: asked.acks,
            needed: asked.needed,
            repaired,
            missed: None,
            lost: Vec::new(),
            took: self.clock.now().since(started),
        })
    }

    pub(super) fn delete(&self, key: &[u8], options: &RequestOptions) -> Result<WriteReport, Error> {
        let started = self.clock.now();
        let (existed, told) = self.store.traced_remove(key, asking(options))?;
        Ok(self.write_report(key, existed, told, started))
    }

    pub(super) fn list_keys(&self, node: Option<&str>) -> Result<Vec<Vec<u8>>, Error> {
        let Some(label) = node else {
            let mut keys: Vec<Vec<u8>> = self.store.key_holders().map(|(key, _)| key.bytes().to_vec()).collect();
            keys.sort_unstable();
            return Ok(keys);
        };
        let keys = self.store.keys_for_server(label)?;
        let is_down = self.store.topology().find(label).is_some_and(|member| self.store.faults().is_down(member.id));
        if is_down { Err(Error::NodeDown { label: label.to_owned() }) } else { Ok(keys) }
    }

    fn write_report(&self, key: &[u8], existed: bool, told: TracedWrite, started: Time) -> WriteReport {
        let (topology, switches) = (self.store.topology(), self.store.faults());
        let unreachable = |label: &String| match topology.find(label)?.id {
            node if switches.is_down(node) => Some((label.clone(), "down".into())),
            node if switches.are_parted(told.coordinator, node) => {
                Some((label.clone(), format!("partitioned from {}", self.label(told.coordinator)).into()))
            }
            _ => None,
        };
        WriteReport {
            unreachable: told.quorum.replicas.iter().filter_map(unreachable).collect(),
            key: key.to_vec(),
            replicas: told.quorum.replicas,
            acks: told.quorum.acks,
            needed: told.quorum.needed,
            version: told.version,
            newer: told.newer,
            existed,
            hinted: Vec::new(),
            took: self.clock.now().since(started),
        }
    }
}

fn asking(options: &RequestOptions) -> TraceOptions<'_> {
    TraceOptions { level: options.level, via: options.via.as_deref() }
}
