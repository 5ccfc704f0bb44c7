//! The smallest backend: one map, without replicas or expiry.

use std::collections::BTreeMap;

use kvsim::command::CommandBackend;
use kvsim::simulator::{Error, OpReport, ReadReport, WriteReport};
use kvsim_core::types::Key;
use kvsim_sim::api::{Backend, KeyAction, KeyRequest, Scanned};

#[derive(Default)]
pub(super) struct MapBackend(BTreeMap<Vec<u8>, std::sync::Arc<[u8]>>);

impl CommandBackend for MapBackend {}

impl Backend for MapBackend {
    fn call(&mut self, request: KeyRequest) -> Result<OpReport, Error> {
        if request.options.ttl.is_some() {
            return Err(Error::Unsupported {
                what: "a TTL",
                on: "a map",
                instead: Some("omit it"),
            });
        }
        let key = request.key.bytes().to_vec();
        Ok(match request.action {
            KeyAction::Get => OpReport::Read(ReadReport {
                value: self.0.get(&key).cloned(),
                key,
                ..Default::default()
            }),
            KeyAction::Put(value) => written(&request.key, self.0.insert(key, value).is_some()),
            KeyAction::Delete => written(&request.key, self.0.remove(&key).is_some()),
            KeyAction::Change(_) | KeyAction::Transaction(_) => {
                return Err(Error::Unsupported {
                    what: "a change",
                    on: "a map",
                    instead: Some("use `put`"),
                });
            }
        })
    }

    fn scan(&mut self) -> Result<Scanned<Vec<Vec<u8>>>, Error> {
        let found = self.0.keys().cloned().collect();
        Ok(Scanned::complete(found))
    }
}

fn written(key: &Key, existed: bool) -> OpReport {
    OpReport::Written(WriteReport { key: key.bytes().to_vec(), existed, ..Default::default() })
}
