//! The real machine loses power at each disk operation of a command, and the files are reopened.
//!
//! A command counts as reported once the sync that precedes all output has succeeded.

use std::io;

use kvsim_core::storage::directory::LockedDir;
use kvsim_core::storage::disk::{CrashEffect, Disk, FaultyDisk, MemoryDisk};
use kvsim_core::types::rng::Rng;
use kvsim_sim::api::RequestOptions;
use tempfile::{TempDir, tempdir};

use super::*;
use crate::command::Milestone;
use crate::session::TrackedDisk;

#[test]
fn commit_is_whole_or_absent() {
    assert_commit_is_whole_or_absent("interval");
}

#[test]
#[ignore = "slow"]
fn commit_is_whole_or_absent_under_the_other_policies() {
    assert_commit_is_whole_or_absent("never");
    assert_commit_is_whole_or_absent("always");
}

fn assert_commit_is_whole_or_absent(policy: &str) {
    let (keys, replicas) = keys_on_disjoint_replicas();
    let [first, second] = &keys;
    let mut outcomes = BTreeSet::new();
    let setup = [
        &format!("config sync {policy}"),
        &format!("mput {first} old {second} old"),
        "begin",
        &format!("put {first} new"),
        &format!("put {second} new"),
    ];

    cut_power_during(12, &setup, "commit", |cut| {
        let cut_nodes = [&replicas[0][..], &replicas[1], &cut.random_nodes(), &cut.nodes];
        for nodes in cut_nodes {
            let mut machine = Machine::start(cut.files_after_cutting(nodes), 12);
            let values = keys.each_ref().map(|key| machine.get(key).unwrap());
            let when = format!("{policy}, step {}, {nodes:?} cut back", cut.step);
            assert_eq!(values[0], values[1], "{when}");
            assert!(values[0] == "new" || !cut.is_reported, "{when}");
            outcomes.insert(values[0].clone());
        }
    });
    assert_eq!(outcomes, ["new", "old"].map(String::from).into());
}

#[test]
#[ignore = "slow"]
fn load_keeps_the_reported_rows() {
    const ROWS: u64 = 1_100;
    let folder = tempdir().unwrap();
    let path = folder.path().join("rows.tsv");
    fs::write(&path, (0..ROWS).map(|row| format!("key{row}\t{row}\n")).collect::<String>())
        .unwrap();

    let mut counts = BTreeSet::new();
    cut_power_during(3, &["config sync never"], &format!("load '{}'", path.display()), |cut| {
        let reported = if cut.is_reported { ROWS } else { cut.reported_rows };
        counts.insert(reported);
        let mut machine = Machine::start(cut.files_after_cutting(&cut.nodes), 3);
        for row in 0..reported {
            let value = machine.get(&format!("key{row}"));
            assert_eq!(value, Some(row.to_string()), "step {}", cut.step);
        }
    });
    assert!(counts.len() > 2, "no cut came between two reports: {counts:?}");
}

#[test]
#[ignore = "slow"]
fn join_keeps_every_key_and_a_reported_node() {
    let pairs: String = (0..20).map(|number| format!(" key{number} {number}")).collect();
    cut_power_during(3, &[&format!("mput{pairs}")], "addnode node4", |cut| {
        for nodes in [&cut.nodes, &cut.random_nodes()] {
            let when = format!("step {}, {nodes:?} cut back", cut.step);
            let mut machine = Machine::start(cut.files_after_cutting(nodes), 3);
            for number in 0..20 {
                let value = machine.get(&format!("key{number}"));
                assert_eq!(value, Some(number.to_string()), "{when}");
            }
            let members = machine.world.cluster().inspect().nodes().len();
            assert!(members == 4 || !cut.is_reported, "{when}");
            assert!(machine.world.run("check").unwrap().ok(), "{when}");
        }
    });
}

/// Returns two keys of a cluster of twelve nodes, and their replicas.
fn keys_on_disjoint_replicas() -> ([String; 2], [Vec<String>; 2]) {
    let mut machine = Machine::start(MemoryDisk::new(), 12);
    let cluster = machine.world.cluster();
    let replicas = |key: &str| cluster.locate(key).unwrap().replicas;
    let first = replicas("first");
    let mut candidates = (0..).map(|number| format!("second{number}"));
    let key = candidates.find(|key| replicas(key).iter().all(|node| !first.contains(node)));
    let second = key.unwrap();
    (["first".to_owned(), second.clone()], [first, replicas(&second)])
}

/// Runs `setup`, then `line` with a power cut at its first disk operation, and calls `check`. Does
/// so again for each later operation, until the command is reported.
fn cut_power_during(nodes: usize, setup: &[&str], line: &str, mut check: impl FnMut(&PowerCut)) {
    for step in 0.. {
        let files = MemoryDisk::new();
        let mut machine = Machine::start(files.clone(), nodes);
        for line in setup {
            assert!(machine.report(line), "{line}");
        }

        machine.faults.crash_at(machine.faults.steps() + step, CrashEffect::Half);
        let is_reported = machine.report(line);
        assert!(is_reported || machine.faults.crashed(), "{line} has failed by itself");
        let reported_rows = machine.output.rows;
        let nodes = (1..=nodes + 1).map(|number| format!("node{number}")).collect();
        check(&PowerCut { step, files, nodes, is_reported, reported_rows });
        if !machine.faults.crashed() {
            return;
        }
    }
}

/// The moment of a power cut.
struct PowerCut {
    step: u64,
    files: MemoryDisk,
    /// The names of all nodes, including one that may be joining.
    nodes: Vec<String>,
    is_reported: bool,
    /// The rows that the progress of a `load` has reported.
    reported_rows: u64,
}

impl PowerCut {
    /// Returns the files, with those of `nodes` and of the directory itself cut back to their last
    /// fsync. The OS happens to have flushed the others.
    fn files_after_cutting(&self, nodes: &[String]) -> MemoryDisk {
        let files = self.files.after_power_loss();
        for (name, bytes) in self.files.dump() {
            if let Some((node, _)) = name.split_once('/')
                && !nodes.iter().any(|cut| cut == node)
                && files.open(&name).is_ok()
            {
                files.plant(&name, &bytes);
            }
        }
        files
    }

    fn random_nodes(&self) -> Vec<String> {
        let mut rng = Rng::from_seed(self.step);
        self.nodes.iter().filter(|_| rng.below(2) == 0).cloned().collect()
    }
}

/// A session whose real files are in memory.
struct Machine {
    world: World,
    faults: Arc<FaultyDisk>,
    output: SyncedOutput,
    /// Holds only the lock.
    _folder: TempDir,
}

impl Machine {
    fn start(files: MemoryDisk, nodes: usize) -> Machine {
        let folder = tempdir().unwrap();
        let mut locked = LockedDir::lock(folder.path()).unwrap();
        let faults = Arc::new(FaultyDisk::new(Arc::new(files)));
        locked.disk = faults.clone();
        let directory = DataDir::new(folder.path(), locked);
        let output = SyncedOutput { disk: Arc::clone(&directory.disk), rows: 0 };
        let world = World::with_nodes(nodes, Some(directory));
        Machine { world, faults, output, _folder: folder }
    }

    /// Runs a command, and returns true if its success could be printed.
    fn report(&mut self, line: &str) -> bool {
        let result = self.world.run_with_progress(line, &mut self.output);
        self.output.disk.sync_dirty_files().is_ok() && result.is_ok_and(|response| response.ok())
    }

    fn get(&mut self, key: &str) -> Option<String> {
        let found = self.world.cluster().get(key, &RequestOptions::default()).unwrap();
        found.value.map(|value| String::from_utf8(value.to_vec()).unwrap())
    }
}

/// Syncs before it reports the progress of a `load`, as the printer does.
struct SyncedOutput {
    disk: Arc<TrackedDisk>,
    rows: u64,
}

impl Progress for SyncedOutput {
    fn show(&mut self, milestone: Milestone) {
        if let Milestone::Loaded(records, _) = milestone
            && self.disk.sync_dirty_files().is_ok()
        {
            self.rows = records;
        }
    }

    fn report(&mut self, _: Report) -> io::Result<()> {
        Ok(())
    }
}
