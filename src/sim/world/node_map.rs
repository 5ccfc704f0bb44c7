//! A map from node ids to values, for the lookups that the simulator makes for every message.
//!
//! Ids are assigned consecutively, so an id predicts its position in a sorted vector. Indexing by
//! id would be simpler, but the ids in a data directory can be arbitrarily large.

use kvsim_core::types::NodeId;

/// A map ordered by node id, with the interface of a `BTreeMap`.
///
/// A lookup takes one step, plus at most one for each missing id between the first node and the
/// wanted one.
#[derive(Debug)]
pub(crate) struct NodeMap<T> {
    /// Sorted, and separate from the values so that a search reads little memory.
    ids: Vec<NodeId>,
    values: Vec<T>,
}

impl<T> Default for NodeMap<T> {
    fn default() -> NodeMap<T> {
        NodeMap { ids: Vec::new(), values: Vec::new() }
    }
}

impl<T> NodeMap<T> {
    #[inline]
    pub fn get(&self, id: &NodeId) -> Option<&T> {
        self.values.get(self.position(id)?)
    }

    #[inline]
    pub fn get_mut(&mut self, id: &NodeId) -> Option<&mut T> {
        let position = self.position(id)?;
        self.values.get_mut(position)
    }

    pub fn contains_key(&self, id: &NodeId) -> bool {
        self.position(id).is_some()
    }

    pub fn insert(&mut self, id: NodeId, value: T) {
        match self.ids.binary_search(&id) {
            Ok(position) => self.values[position] = value,
            Err(position) => {
                self.ids.insert(position, id);
                self.values.insert(position, value);
            }
        }
    }

    pub fn remove(&mut self, id: &NodeId) -> Option<T> {
        let position = self.position(id)?;
        self.ids.remove(position);
        Some(self.values.remove(position))
    }

    pub fn len(&self) -> usize {
        self.ids.len()
    }

    pub fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    pub fn keys(&self) -> std::slice::Iter<'_, NodeId> {
        self.ids.iter()
    }

    pub fn values(&self) -> std::slice::Iter<'_, T> {
        self.values.iter()
    }

    pub fn values_mut(&mut self) -> std::slice::IterMut<'_, T> {
        self.values.iter_mut()
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&NodeId, &T)> {
        self.ids.iter().zip(&self.values)
    }

    #[inline]
    fn position(&self, id: &NodeId) -> Option<usize> {
        // Start where the id would be if there were no gaps. A gap can only move it to the left.
        let offset = id.0.checked_sub(self.ids.first()?.0)?;
        let mut position = (offset as usize).min(self.ids.len() - 1);
        while self.ids[position] > *id {
            position -= 1;
        }
        if self.ids[position] == *id { Some(position) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig {
            failure_persistence: None,
            ..ProptestConfig::default()
        })]

        /// A step inserts its value, or removes the id if it has none.
        #[test]
        fn matches_btree_map(
            steps in prop::collection::vec(
                (prop_oneof![9 => 0..12u32, 1 => Just(u32::MAX)], any::<Option<u8>>()),
                0..40,
            ),
        ) {
            let mut map = NodeMap::default();
            let mut model = BTreeMap::new();
            for (id, value) in steps {
                let id = NodeId(id);
                if let Some(value) = value {
                    map.insert(id, value);
                    model.insert(id, value);
                } else {
                    prop_assert_eq!(map.remove(&id), model.remove(&id));
                }

                prop_assert!(map.iter().eq(&model));
                for id in (0..14).chain([u32::MAX]).map(NodeId) {
                    prop_assert_eq!(map.get(&id), model.get(&id));
                }
            }
        }
    }
}
