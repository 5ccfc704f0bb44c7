//! Follows the hints of KV-E202, after a fault at each event of a request. No effect may count
//! twice, or come too late.

use kvsim::Cluster;
use kvsim::command::split::statements;
use kvsim::command::{CommandBackend, Response, execute, parse};
use kvsim::simulator::{Diagnostic, Error, OpReport};
use kvsim_core::types::Duration;
use kvsim_sim::api::{Backend, KeyRequest, OpenTransactions, Scanned};

use super::workload::assert_sound;
use super::{cluster_of, small};

const TRANSFER: &str = "begin; incr ann -10; incr bob 10; commit --via node1";
const WITHDRAWAL: &str = "begin; incr ann -10; commit --via node1";
const INCREMENT: &str = "incr ann -10 --via node1";

#[test]
fn repeated_commit_applies_once() {
    at_stages(TRANSFER, Fault::PausedCoordinator, 16, |prompt, hint| prompt.repeat_transfer(hint));
}

#[test]
fn settled_increment_counts_once() {
    at_stages(INCREMENT, Fault::PausedCoordinator, 3, |prompt, hint| prompt.repeat_increment(hint));
}

#[test]
#[ignore = "slow"]
fn repeated_commit_applies_once_at_every_stage() {
    for fault in Fault::ALL {
        at_stages(TRANSFER, fault, 1, |prompt, hint| prompt.repeat_transfer(hint));
        at_stages(WITHDRAWAL, fault, 1, |prompt, hint| {
            prompt.repeat_commit(hint);
            assert_eq!(prompt.settled(), [90, 100]);
        });
    }
}

#[test]
fn settled_increment_counts_once_at_every_stage() {
    for fault in Fault::ALL {
        at_stages(INCREMENT, fault, 1, |prompt, hint| prompt.repeat_increment(hint));
    }
}

/// If the transfer has committed, the other client restores the old values. A read would show the
/// transfer as missing.
#[test]
#[ignore = "slow"]
fn other_client_causes_no_second_commit() {
    at_stages(TRANSFER, Fault::PausedCoordinator, 1, |prompt, hint| {
        prompt
            .run(
                "begin other; mget ann bob --via node2; incr ann 10; incr bob -10; \
                 commit --via node2",
            )
            .unwrap();
        let before = prompt.balances();
        prompt.repeat_commit(hint);
        assert_eq!(prompt.settled(), before);
    });
}

#[test]
fn repeated_condition_applies_once() {
    for fault in Fault::ALL {
        at_stages("put ann 90 --if 100 --via node1", fault, 1, |prompt, hint| {
            assert!(hint.contains("repeat it with the same condition"), "{hint}");
            drop(prompt.run("put ann 90 --if 100 --via node2"));
            assert_eq!(prompt.balances(), [90, 100]);
            prompt.run("put ann 100 --via node2").unwrap();
            assert_eq!(prompt.settled(), [100, 100]);
        });
    }
}

#[test]
fn late_write_replaces_no_newer_one() {
    for write in ["del ann --via node1", "put ann 1 --via node1"] {
        at_stages(write, Fault::PausedCoordinator, 1, |prompt, hint| {
            assert!(hint.ends_with("write it again"), "{hint}");
            prompt.run("put ann 2 --via node2").unwrap();
            prompt.cluster.resume("node1").unwrap();
            prompt.cluster.advance_with_progress(Duration::from_millis(100), |_| {});
            assert_eq!(prompt.balances(), [2, 100]);
        });
    }
}

#[test]
fn prompt_keeps_the_last_indeterminate_commits() {
    let mut prompt = Prompt { cluster: cluster_of(3, small(1)), planned: None };
    prompt.cluster.pause("node1").unwrap();

    for name in ["t20".to_owned()].into_iter().chain((2..=17).map(|number| format!("t{number}"))) {
        assert!(
            prompt
                .run(&format!("begin {name}; put ann 1; commit --via node1"))
                .unwrap_err()
                .is_indeterminate
        );
    }
    prompt.end_fault();

    // A new transaction takes a kept name only if the user asks for that.
    prompt.run("begin; abort; begin; abort; begin t3; abort").unwrap();
    let is_kept = ["t20", "t2", "t3", "t17"]
        .map(|name| prompt.run(&format!("commit {name} --via node2")).is_ok());
    assert_eq!(is_kept, [false, true, false, true]);
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Fault {
    PausedCoordinator,
    KilledCoordinator,
    /// The coordinator's messages wait at the other two nodes, and arrive after the error.
    PausedReplicas,
}

impl Fault {
    const ALL: [Fault; 3] =
        [Fault::PausedCoordinator, Fault::KilledCoordinator, Fault::PausedReplicas];
}

/// Runs `commands` once for every `stride`th event of their write, with the `fault` at that event.
/// If the result is indeterminate, `follow` gets its hint.
fn at_stages(commands: &str, fault: Fault, stride: usize, follow: impl Fn(&mut Prompt, &str)) {
    let mut followed = 0;
    for events in (0..).step_by(stride) {
        println!("{commands}: {fault:?} after {events} events");
        let mut prompt = Prompt { cluster: cluster_of(3, small(1)), planned: None };
        prompt.run("mput ann 100 bob 100 --consistency all").unwrap();
        prompt.planned = Some((events, fault));
        let result = prompt.run(commands);
        if prompt.planned.is_some() {
            break;
        }
        if fault == Fault::PausedReplicas {
            prompt.end_fault();
        }
        match result {
            Ok(_) => {}
            Err(error) if error.is_indeterminate => {
                follow(&mut prompt, &error.hint.unwrap());
                followed += 1;
            }
            Err(error) => assert_eq!(prompt.settled(), [100, 100], "{error}"),
        }
    }
    assert!(followed > 1, "{commands}: {fault:?} has caused {followed} indeterminate results");
}

/// A cluster that gets a fault in the middle of its next write.
struct Prompt {
    cluster: Cluster,
    /// The fault, and the number of events before it. It stays if the write ends first.
    planned: Option<(u64, Fault)>,
}

impl Prompt {
    /// Returns the response to the last of the `commands`, or the first error.
    fn run(&mut self, commands: &str) -> Result<Response, Diagnostic> {
        let mut last = None;
        for statement in statements(commands.as_bytes()).unwrap() {
            let response = execute(self, parse(statement.unwrap()).unwrap().command, &mut |_| {});
            last = Some(response.map_err(|error| error.diagnostic())?);
        }
        Ok(last.unwrap())
    }

    fn number(&mut self, key: &str) -> i64 {
        let get = format!("get {key} --consistency quorum --via node2");
        let Ok(Response::Get { read, .. }) = self.run(&get) else { panic!("{get} has failed") };
        read.value.map_or(0, |value| str::from_utf8(&value).unwrap().parse().unwrap())
    }

    fn balances(&mut self) -> [i64; 2] {
        ["ann", "bob"].map(|key| self.number(key))
    }

    fn repeat_commit(&mut self, hint: &str) {
        assert!(hint.contains("repeat it with `commit t1`"), "{hint}");
        if let Err(error) = self.run("commit t1 --via node2") {
            assert!(error.is_indeterminate, "{error}");
            assert!(error.message.contains("may have committed already"), "{error}");
            assert!(!error.says_unchanged, "{error}");
        }
    }

    fn repeat_transfer(&mut self, hint: &str) {
        self.repeat_commit(hint);
        assert_eq!(self.settled(), [90, 110]);
    }

    fn repeat_increment(&mut self, hint: &str) {
        assert!(
            hint.contains(
                "`get` the key with `--consistency quorum`, and repeat the `incr` only if it was \
                 not applied"
            ),
            "{hint}"
        );
        let is_missing = self.number("ann") == 100;
        // The first attempt gets its chance between the read and the repeat.
        self.end_fault();
        self.cluster.advance_with_progress(Duration::from_millis(100), |_| {});
        if is_missing {
            self.run("incr ann -10 --via node2").unwrap();
        }
        assert_eq!(self.settled(), [90, 100]);
    }

    fn end_fault(&mut self) {
        // Each call fails unless its node has that fault.
        for node in ["node1", "node2", "node3"] {
            drop(self.cluster.resume(node));
        }
        drop(self.cluster.restart("node1"));
    }

    /// Ends the fault, lets the first attempt do what it still can, and returns the balances.
    fn settled(&mut self) -> [i64; 2] {
        self.end_fault();
        self.cluster.advance_with_progress(Duration::from_millis(1_500), |_| {});
        let balances = self.balances();
        assert_sound(&mut self.cluster);
        balances
    }

    fn inject(&mut self, fault: Fault) {
        self.planned = None;
        match fault {
            Fault::PausedCoordinator => self.cluster.pause("node1").unwrap(),
            Fault::KilledCoordinator => self.cluster.kill("node1").unwrap(),
            Fault::PausedReplicas => {
                ["node2", "node3"].iter().for_each(|node| self.cluster.pause(node).unwrap())
            }
        }
    }
}

impl CommandBackend for Prompt {}

impl Backend for Prompt {
    fn call(&mut self, request: KeyRequest) -> Result<OpReport, Error> {
        let (events, fault) = match self.planned {
            Some(planned) if request.action.is_write() => planned,
            _ => return self.cluster.call(request),
        };
        if (events, fault) == (0, Fault::PausedCoordinator) {
            // The first stage: the request waits for its coordinator.
            self.inject(fault);
            return self.cluster.call(request);
        }

        let id = self.cluster.start(request)?;
        self.cluster.step_events(events.saturating_sub(1));
        if let Some(reply) = self.cluster.clients().poll(id) {
            return reply;
        }
        self.inject(fault);
        self.cluster.wait_for(id)
    }

    fn scan(&mut self) -> Result<Scanned<Vec<Vec<u8>>>, Error> {
        self.cluster.scan()
    }

    fn open_transactions(&mut self) -> Result<&mut OpenTransactions, Error> {
        self.cluster.open_transactions()
    }
}
