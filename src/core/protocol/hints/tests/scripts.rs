//! Runs the golden scripts in `../scripts/`: see [`crate::protocol::testing`].
//!
//! Hints live for ten seconds. In the output, `#1 n2 apple v10` is hint number 1: version 10 of a
//! key, for node 2.

use goldenscript::Context;

use super::*;
use crate::protocol::testing::{Scripted, scripts};
use crate::ring::Member;

scripts!(Keeper, "hints", [pace, redirect, superseded, window]);

#[derive(goldenscript::Command)]
enum Command {
    /// Sets the maximum number of hints in flight to one replica.
    Window(usize),
    /// Keeps a hint: `keep NODE KEY VERSION`.
    Keep(u32, String, u64),
    /// Sends the hints that are due. All replicas are up.
    Due,
    /// Acknowledges the latest send of the hint with this id.
    Delivered(u64),
    /// Reports that the replica would now accept the hint with this id.
    Retry(u64),
    /// Adopts a ring of these nodes, each of which is a replica of every key.
    Ring(Vec<u32>),
    /// Advances the clock by that many milliseconds, and ends the expired hints.
    Advance(u64),
    /// Prints the time until the driver has to call again.
    NextCheck,
    /// Prints all hints, and the counts.
    Status,
}

struct Keeper {
    hints: Hints,
    now: Time,
}

impl Default for Keeper {
    fn default() -> Keeper {
        Keeper {
            hints: Hints::new(HintOptions {
                capacity: 1_000,
                ttl: Duration::from_secs(10),
                ..HintOptions::default()
            }),
            now: Time(0),
        }
    }
}

impl Scripted for Keeper {
    type Command = Command;

    fn run(&mut self, command: Command, _: &Context) -> Vec<String> {
        let (hints, mut output) = (&mut self.hints, Vec::new());
        match command {
            Command::Window(window) => hints.window = window,
            Command::Keep(target, key, time) => {
                let outcome = hints.keep(
                    NodeId(target),
                    Key::new(key.as_bytes()).unwrap(),
                    entry(time),
                    PUT,
                    self.now,
                );
                output.push(match outcome {
                    Some(reason) => reason.name().to_owned(),
                    None => format!("kept as #{}", hints.counts.created),
                });
            }
            Command::Due => {
                let due = hints.due(self.now, |_| true);
                output.extend(due.iter().map(|(id, hint)| format!("send {}", describe(*id, hint))));
                if due.is_empty() {
                    output.push("nothing".to_owned());
                }
            }
            Command::Delivered(id) => {
                let sending = |(target, queue): (&NodeId, &HintQueue)| {
                    Some((*target, *queue.in_flight.get(&id)?))
                };
                if let Some((target, sent)) = hints.queues.iter().find_map(sending) {
                    hints.on_answer(self.now, target, sent);
                }
                hints.end(id, HintOutcome::Delivered);
            }
            Command::NextCheck => output.push(format!(
                "in {} ms",
                hints.next_check(self.now).since(self.now).as_micros() / 1_000
            )),
            Command::Retry(id) => hints.retry(id),
            Command::Ring(nodes) => {
                let member = |id: &u32| Member::new(NodeId(*id), format!("n{id}"), 8);
                let (members, empty) =
                    (nodes.iter().map(member).collect(), Topology::empty(nodes.len() as u8, 8));
                hints.redirect(&Topology::new(TopologyRecord {
                    next_node: NodeId(9),
                    members,
                    ..empty.record().clone()
                }));
            }
            Command::Advance(millis) => {
                self.now += Duration::from_millis(millis);
                for id in hints.expired(self.now) {
                    output.push(format!(
                        "expired {}",
                        describe(id, &hints.end(id, HintOutcome::Expired).unwrap())
                    ));
                }
            }
            Command::Status => {
                let HintCounts { created, ended, pending } = hints.counts();
                output.extend(hints.by_id.iter().map(|(id, hint)| describe(*id, hint)));
                output.push(format!("created {created}, pending {pending}, ended {ended:?}"));
            }
        }
        output
    }
}

fn describe(id: u64, Hint { target, key, entry, .. }: &Hint) -> String {
    format!(
        "#{id} n{} {} v{}",
        target.0,
        String::from_utf8_lossy(key.bytes()),
        entry.version.time.0
    )
}
