//! KV-1 across a reopening with `--recover prefix`: the cluster keeps every version that a log has
//! before its damage, unless a newer write, a delete, an expiry, a clear or a ring change has
//! removed it.

use std::collections::BTreeMap;

use kvsim_core::types::{Invariant, Key, NodeId, TokenRange, Version, Violation};
use kvsim_sim::check::rules::{shown, shown_version};
use kvsim_sim::cluster::view::WorldView;

/// The versions that each node's log has before its damage.
pub(super) struct IntactVersions(BTreeMap<NodeId, Vec<(Key, Version)>>);

impl IntactVersions {
    /// Reads the logs one by one, each on a copy of its files.
    pub fn read(world: &WorldView) -> IntactVersions {
        let logs = world.hosts.ids().filter_map(|node| {
            let store = world.after_prefix_recovery(*node)?;
            let (versions, _) = store.versions(&[TokenRange::ALL], None, usize::MAX);
            Some((*node, versions))
        });
        IntactVersions(logs.collect())
    }

    /// Describes a version that the `reopened` cluster has lost. `closed` is the cluster that has
    /// written the logs.
    pub fn check_kept(&self, closed: &WorldView, reopened: &WorldView) -> Option<Violation> {
        let held = reopened.hosts.newest_versions(&[]);
        let cleared = reopened.topology.record().cleared_before;
        let now = closed.latest_clock().max(reopened.latest_clock());

        for (&node, versions) in &self.0 {
            // A node that has left need have handed over only what was acknowledged, and not even
            // that if a forced removal has named it.
            let has_left = reopened.topology.name(node).is_none();
            let is_named =
                closed.is_given_up(node) || closed.topology.record().dead.contains(&node);
            let is_due = |key: &Key, version: Version| {
                let is_acknowledged = closed.acks.due(key) == Some(version);
                let is_removed = version <= cleared
                    || closed.acks.may_be_deleted_since(key, version, now)
                    || (has_left && (is_named || !is_acknowledged));
                !key.is_hidden() && !is_removed
            };

            for (key, version) in versions {
                let found = held.get(key).copied();
                if found < Some(*version) && is_due(key, *version) {
                    let subject = format!("{} after the start with damaged logs", shown(key));
                    let name = closed.hosts.name(node);
                    let expected = format!("version {version}, which the log of {name} had");
                    let found = shown_version(found);
                    return Some(Violation::new(Invariant::Kv1, subject, found, expected));
                }
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use kvsim_sim::api::RequestOptions;
    use kvsim_sim::cluster::{Backing, Cluster, ClusterConfig};

    use super::*;

    #[test]
    fn reopening_may_lose_only_deleted_keys() {
        let config = ClusterConfig { nodes: 3, ..ClusterConfig::default() };
        let open = || Cluster::open(config.clone(), Backing::Memory).unwrap().0;
        let (mut closed, empty) = (open(), open());
        closed.put("a", "1", &RequestOptions::default()).unwrap();
        let intact = IntactVersions::read(&closed.world_view());

        assert_eq!(intact.check_kept(&closed.world_view(), &closed.world_view()), None);
        assert!(intact.check_kept(&closed.world_view(), &empty.world_view()).is_some());
        closed.delete("a", &RequestOptions::default()).unwrap();
        assert_eq!(intact.check_kept(&closed.world_view(), &empty.world_view()), None);
    }
}
