//! Dry runs of joins and removals. A ring changes by one step at a time, so each step is planned on
//! the ring that the steps before it would leave.

use std::cell::Cell;
use std::collections::BTreeSet;

use kvsim_core::node;
use kvsim_core::protocol::ring_change::Change;
use kvsim_core::ring::Zone;
use kvsim_core::ring::topology::Topology;
use kvsim_core::types::{Key, NodeId};

use super::admin::validate::joiner;
use super::change::ChangeLog;
use crate::api::summary::{ALL_REPLICAS, copies_by_node};
use crate::api::{Error, RingPlan, StoredKeys};
use crate::world::World;

pub(super) fn joins(
    world: &World,
    changes: &ChangeLog,
    names: &[impl AsRef<str>],
    weight: f64,
    zone: Option<&Zone>,
) -> Result<Vec<RingPlan>, Error> {
    let names: Vec<&str> = names.iter().map(AsRef::as_ref).collect();
    for name in &names {
        joiner(world, changes, name, weight, zone)?;
    }

    let mut planner = Planner::new(world)?;
    for name in names {
        // The real ring lacks this name, so it was given twice.
        if planner.topology.find(name).is_some() {
            continue;
        }
        let member = node::joiner(&planner.topology, name, weight, zone);
        planner.add_step(Change::Add(member.map_err(|why| world.hosts.rejected(why))?))?;
    }
    Ok(planner.steps)
}

pub(super) fn removals(
    world: &World,
    changes: &ChangeLog,
    names: &[impl AsRef<str>],
) -> Result<Vec<RingPlan>, Error> {
    let mut groups = vec![BTreeSet::new()];
    for name in names {
        let id = world.hosts.find(name.as_ref())?;
        if world.hosts.is_down(id) {
            groups[0].insert(id);
        } else if !groups.contains(&[id].into()) {
            groups.push([id].into());
        }
    }
    groups.retain(|group| !group.is_empty());
    changes.check_no_change(world)?;

    let mut planner = Planner::new(world)?;
    for leavers in groups {
        let health = |id| world.hosts.health_of(id);
        let keys = || planner.stored.keys.len() as u64;
        let change = node::removal(&planner.topology, &leavers, true, &health, keys);
        planner.add_step(change.map_err(|why| world.hosts.rejected(why))?)?;
    }
    Ok(planner.steps)
}

struct Planner<'a> {
    world: &'a World,
    stored: StoredKeys,
    /// The ring after the `steps`.
    topology: Topology,
    steps: Vec<RingPlan>,
}

impl<'a> Planner<'a> {
    fn new(world: &'a World) -> Result<Planner<'a>, Error> {
        let topology = Topology::new(world.topology.record().clone());
        let stored = world.scan_keys()?;
        Ok(Planner { world, stored, topology, steps: Vec::new() })
    }

    fn add_step(&mut self, change: Change) -> Result<(), Error> {
        let world = self.world;
        world.check_interrupt()?;
        // A node that has only joined in the plan would be up.
        let is_up = |node| !world.hosts.contains(node) || !world.hosts.is_down(node);
        let missing = Cell::new(0);
        let value_of = |donor: NodeId, key: &Key| {
            world.check_interrupt()?;
            // The donor may get its own copy only in an earlier step.
            let replicas = world.topology.replicas(key.token());
            if replicas.contains(donor) {
                if let Some(value) = world.hosts.stored_value(donor, key)? {
                    return Ok(Some(value));
                }
                missing.set(missing.get() + 1);
            }
            let holders = replicas.as_slice().iter().filter(|node| is_up(**node));
            let mut values = holders.map(|holder| world.hosts.stored_value(*holder, key));
            values.find_map(Result::transpose).transpose()
        };
        let step = RingPlan::new(&self.topology, &change, &self.stored, &is_up, &value_of)?;
        self.steps.push(RingPlan { missing_copies: missing.get(), ..step });

        let mut record = self.topology.record().clone();
        match change {
            Change::Add(member) => {
                record.next_node = NodeId(member.id.0 + 1);
                record.members.push(member);
            }
            Change::Remove(leaver) => record.members.retain(|member| member.id != leaver),
            Change::ForceRemove(leavers) => record.members = record.survivors(&leavers),
            _ => unreachable!("nodes join or leave"),
        }
        self.topology = Topology::new(record);
        self.stored.copies = copies_by_node(&self.stored.keys, self.topology.ring(), ALL_REPLICAS);
        Ok(())
    }
}
