//! Damage in the logs of all nodes at once, placed so that a repair is possible (Alagappan et al.,
//! "Protocol-Aware Recovery for Consensus-Based Storage", 2018).
//!
//! Every key gets a last value, which reaches the replicas in different orders. A log loses
//! everything from its flipped bit on, so each bit goes as far back as leaves one copy of every
//! value. Then the directory is opened with `--recover prefix`.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::io;
use std::sync::Arc;

use kvsim_core::storage::StorageError::{AllWalsGone, NothingIntact};
use kvsim_core::storage::disk::Disk;
use kvsim_core::types::{Invariant, Level, Violation};
use kvsim_sim::api::{Error, RequestOptions};
use kvsim_sim::cluster::{Backing, Cluster, ClusterConfig};

use super::healing::{POLL_INTERVAL, TIMEOUT, shown_value};
use super::intact_versions::IntactVersions;
use super::{RunResult, SeedRun, an_error, ensure_none};
use crate::watcher::Watch;
use crate::watcher::convergence;
use crate::watcher::probes::Probe;

impl SeedRun<'_> {
    pub(super) fn damage_all_logs(&mut self) -> RunResult {
        let keys = self.clients.keys.clone();
        let everywhere = RequestOptions { level: Some(Level::All), ..RequestOptions::default() };
        self.say("put every key --consistency all".to_owned());
        self.on_every_key(&keys, &|cluster, key| {
            cluster.start_put(key, last_value(key), &everywhere)
        })?;

        let names: Vec<String> = self.names().collect();
        // Damage differs from a torn tail only where a later record says that the place was synced.
        let sealed = self.cluster.rig().seal_logs();
        self.say(
            "stop all nodes, flip a bit in every log, and start them with --recover prefix"
                .to_owned(),
        );
        sealed.map_err(failed_recovery)?;
        flip_bits(&*self.disk, &names, &keys).map_err(failed_recovery)?;
        ensure_none(self.reopen(&keys).map_err(failed_recovery)?)?;

        self.outcome.probes.insert(Probe::AllLogsDamaged, 1);
        Ok(())
    }

    /// Ends a run in which damage has taken the ring, as `guide membership` advises: the operator
    /// reopens the directory.
    pub(super) fn recover_stranded(&mut self) -> RunResult {
        self.check()?;
        self.check_history()?;

        self.say("stop all nodes, and start them with --recover prefix".to_owned());
        let world = self.cluster.world_view();
        let members = world.topology.record().survivors(&BTreeSet::new());
        let is_all_damaged = members.iter().all(|member| self.cluster.is_damaged(member.id));
        // The damage may have taken any last value.
        match self.cluster.rig().seal_logs().and_then(|()| self.reopen(&BTreeSet::new())) {
            Ok(found) => ensure_none(found),
            Err(Error::Storage(NothingIntact { .. } | AllWalsGone { .. })) if is_all_damaged => {
                Ok(())
            }
            Err(error) => Err(failed_recovery(error)),
        }
    }

    /// Starts another cluster on the same files. It must keep what the logs have before their
    /// damage, have the last values of `keys`, and take a write. Returns its first violation.
    fn reopen(&self, keys: &BTreeSet<String>) -> Result<Option<Violation>, Error> {
        let intact = IntactVersions::read(&self.cluster.world_view());

        // Only periodic repair makes these replicas equal, and some plans turn it off.
        let repair_every = Some(TIMEOUT / 4);
        let config =
            ClusterConfig { recover_prefix: true, repair_every, ..self.cluster.config().clone() };
        let test_options = self.cluster.world_view().test_options.clone();
        let (mut cluster, _) = Cluster::open_with(
            config,
            test_options,
            Backing::Disk(Arc::clone(&self.disk)),
            Arc::default(),
        )?;

        cluster.watch(true);

        let deadline = cluster.now() + TIMEOUT;
        while let Some(work) = convergence::unfinished_work(&cluster, &[]) {
            if cluster.now() > deadline {
                return Ok(Some(work.in_context("long after the start with damaged logs")));
            }
            cluster.advance_part(cluster.now() + POLL_INTERVAL);
        }

        if let Some(lost) = intact.check_kept(&self.cluster.world_view(), &cluster.world_view()) {
            return Ok(Some(lost));
        }
        for key in keys {
            let found = cluster.get(key.as_bytes(), &RequestOptions::default())?.value;
            if found.as_deref() != Some(&last_value(key.as_bytes())) {
                let expected = "its last one, which one damaged log still had";
                return Ok(Some(Violation::new(
                    Invariant::Kv1,
                    key,
                    shown_value(found.as_deref()),
                    expected,
                )));
            }
        }
        // The recovery may have completed the removal of the last node.
        if !cluster.inspect().nodes().is_empty() {
            cluster.put("recovered", "", &RequestOptions::default())?;
        }
        let mut violation = cluster.check().violations.into_iter().next();
        if let Some(violation) = &mut violation {
            // That time is by the clock of the second cluster, and the run's steps are by that of
            // the first.
            violation.at = None;
        }
        Ok(violation)
    }
}

fn failed_recovery(error: impl Display) -> Violation {
    Violation::new(Invariant::Wal4, "the start with damaged logs", an_error(error), "a recovery")
}

fn last_value(key: &[u8]) -> Vec<u8> {
    [b"<last of ", key, b">"].concat()
}

/// A byte of a log: its file and offset.
type LogByte = (String, usize);

/// The log of one node.
struct DamagedLog<'a> {
    /// The last values before the damage, in the order of the log.
    kept: Vec<(LogByte, &'a str)>,
    damage: LogByte,
}

/// Flips one bit in the log of each node, so that every last value keeps a copy before the damage
/// of some log.
fn flip_bits(disk: &dyn Disk, names: &[String], keys: &BTreeSet<String>) -> io::Result<()> {
    let mut logs =
        names.iter().map(|name| find_values(disk, name, keys)).collect::<io::Result<Vec<_>>>()?;

    // The logs take turns at giving up their last value, so the surviving copies are spread over
    // the nodes.
    for index in (0..logs.len()).cycle().take(logs.len() * keys.len()) {
        let last = logs[index].kept.last().map(|(_, key)| *key);
        let copies =
            logs.iter().flat_map(|log| &log.kept).filter(|(_, key)| Some(*key) == last).count();
        if copies > 1
            && let Some((byte, _)) = logs[index].kept.pop()
        {
            logs[index].damage = byte;
        }
    }

    for (path, offset) in logs.into_iter().map(|log| log.damage) {
        let mut bytes = read(disk, &path)?;
        let file = disk.open(&path)?;
        bytes[offset] ^= 1;
        file.truncate(offset as u64)?;
        file.append(&bytes[offset..])?;
        file.sync()?;
    }
    Ok(())
}

/// Searches the files of a node for the last values, without the help of the log's own code. The
/// damage is in its last byte.
fn find_values<'a>(
    disk: &dyn Disk,
    name: &str,
    keys: &'a BTreeSet<String>,
) -> io::Result<DamagedLog<'a>> {
    let mut log = DamagedLog { kept: Vec::new(), damage: LogByte::default() };
    for file in disk.list(name)? {
        if !file.ends_with(".wal") {
            continue;
        }
        let path = format!("{name}/{file}");
        let bytes = read(disk, &path)?;
        for offset in (0..bytes.len()).filter(|offset| bytes[*offset..].starts_with(b"<last")) {
            if let Some(key) =
                keys.iter().find(|key| bytes[offset..].starts_with(&last_value(key.as_bytes())))
            {
                // A put that had to get above a version from the future is in the log twice, and
                // its first try loses to that version.
                log.kept.retain(|(_, earlier)| earlier != key);
                log.kept.push(((path.clone(), offset), key.as_str()));
            }
        }
        log.damage = (path, bytes.len() - 1);
    }
    Ok(log)
}

fn read(disk: &dyn Disk, path: &str) -> io::Result<Vec<u8>> {
    let file = disk.open(path)?;
    let mut bytes = vec![0; file.size()? as usize];
    file.read_at(0, &mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use kvsim_core::storage::disk::MemoryDisk;

    use super::*;

    #[test]
    fn first_try_of_a_put_is_no_copy() {
        let disk = MemoryDisk::new();
        disk.plant("node1/1.wal", b"<last of a><last of a>.");
        disk.plant("node2/1.wal", b"<last of a>.");
        let names = ["node1", "node2"].map(String::from);
        flip_bits(&disk, &names, &["a".to_owned()].into()).unwrap();
        assert_eq!(disk.dump()["node1/1.wal"], b"<last of a>=last of a>.");
        assert_eq!(disk.dump()["node2/1.wal"], b"<last of a>/");
    }
}
