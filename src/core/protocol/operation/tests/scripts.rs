//! Runs the golden scripts in `../scripts/`: see [`crate::protocol::testing`].
//!
//! The script plays the replicas and the clock. After each command the operation is polled until it
//! waits, unless the command has the tag `[no_poll]`. Every operation starts at time 0 with a
//! deadline of one second. In the output, `v10` is a version, `e1` an epoch, and bare numbers are
//! nodes.

use std::str::FromStr;

use goldenscript::Context;

use super::*;
use crate::protocol::testing::{Scripted, millis, scripts};
use crate::types::{CacheMode, Condition, KeyChange};

scripts!(
    Driver,
    "operation",
    [
        get_below_floor,
        get_fetch_value,
        get_hedged,
        get_new_epoch,
        get_outvoted,
        get_quorum,
        get_refused,
        get_report,
        get_timeout,
        get_two_rings,
        put_below_floor,
        put_below_future,
        put_cleared,
        put_failed,
        put_hints,
        put_indeterminate,
        put_new_epoch,
        put_outvoted,
        put_quorum,
        put_timeout,
        put_two_rings,
        read_repair,
        read_repair_background,
        read_repair_late_replies,
        read_repair_two_rings,
        replica_behind,
        update_failed,
        update_quorum,
        update_retry
    ]
);

const DEADLINE: Time = Time::after_start(Duration::SECOND);

#[derive(goldenscript::Command)]
enum Command {
    /// Starts a put of v10: `put "2 of 1,2,3"`. A second set is that of the new owners during a
    /// ring change. `dead` lists the replicas that are believed dead.
    Put {
        current: ReplicaSet,
        next: Option<ReplicaSet>,
        #[arg(key)]
        epoch: Option<u64>,
        #[arg(key, optional)]
        dead: Nodes,
    },
    /// Starts a get, with the arguments of `put`. Repairs go to the sets that are read, unless
    /// `write` or `write_next` replace them. `blocking=false` is a level below a majority.
    Get {
        current: ReplicaSet,
        next: Option<ReplicaSet>,
        #[arg(key)]
        epoch: Option<u64>,
        #[arg(key, optional)]
        dead: Nodes,
        #[arg(key)]
        write: Option<ReplicaSet>,
        #[arg(key)]
        write_next: Option<ReplicaSet>,
        #[arg(key)]
        blocking: Option<bool>,
    },
    /// Starts an update: `update incr "2 of 1,2,3"`. The goal is `incr`, `get`, `put` (of v10), or
    /// `if_absent`.
    Update { goal: String, current: ReplicaSet, next: Option<ReplicaSet> },
    /// Gives an update a ballot, in the epoch of its plan or in `epoch`.
    Ballot {
        time: u64,
        #[arg(key)]
        epoch: Option<u64>,
    },
    /// Makes a put or a get heed ballots.
    HeedBallots,
    /// Delivers a replica's reply: `reply 2 version 10`. [`answer`] lists the kinds. `key`
    /// overrides the operation's key. `ids` is the lineage of a value, and `text` its bytes.
    Reply {
        from: u32,
        kind: String,
        number: Option<u64>,
        #[arg(key, optional)]
        floor: u64,
        #[arg(key)]
        ballot: Option<u64>,
        #[arg(key, optional)]
        ids: Nodes,
        #[arg(key)]
        text: Option<String>,
        #[arg(key = "key")]
        other_key: Option<String>,
    },
    /// Gives the operation a new plan. A put takes `version`, if the new topology clears its old
    /// one.
    Replan {
        current: ReplicaSet,
        next: Option<ReplicaSet>,
        #[arg(key)]
        epoch: u64,
        #[arg(key)]
        write_next: Option<ReplicaSet>,
        #[arg(key)]
        version: Option<u64>,
    },
    /// Gives a put a new version.
    SetVersion(u64),
    /// Tells a put that later versions are from the future.
    Horizon(u64),
    /// Advances the clock to the time for which the operation waits, or to the given microsecond.
    Wake(Option<u64>),
    /// Advances the clock to the deadline.
    Deadline,
    /// Reports that the last requests to these replicas were not sent, and may be tried at 15 ms.
    Withhold(Nodes),
    /// Only polls.
    Poll,
    /// Polls exactly once.
    Step,
    /// Shows the number of distinct versions that a get has seen.
    VersionsSeen,
}

#[derive(Default)]
struct Driver {
    operation: Option<Operation>,
    /// The plan of an update.
    plan: Option<WritePlan>,
}

impl Scripted for Driver {
    type Command = Command;

    fn run(&mut self, command: Command, context: &Context) -> Vec<String> {
        if let Command::Step = command {
            return vec![describe(&self.operation().poll())];
        }
        if let Command::VersionsSeen = command {
            return vec![self.operation().versions_seen().to_string()];
        }
        self.apply(command);
        if context.tags.contains("no_poll") {
            vec!["(not polled)".to_owned()]
        } else {
            vec![self.poll()]
        }
    }
}

impl Driver {
    fn operation(&mut self) -> &mut Operation {
        self.operation.as_mut().expect("a script starts with `put`, `get` or `update`")
    }

    fn apply(&mut self, command: Command) {
        let set = |set: Option<ReplicaSet>| set.map(|set| set.0);
        match command {
            Command::Put { current, next, epoch, dead } => {
                let plan = write_plan(epoch.unwrap_or(1), current.0, set(next));
                self.operation =
                    Some(Operation::put(plan, key(), entry(10), dead.list(), Time(0), DEADLINE));
            }
            Command::Get { current, next, epoch, dead, write, write_next, blocking } => {
                let plan =
                    read_plan(epoch.unwrap_or(1), current.0, set(next), blocking.unwrap_or(true));
                let repair =
                    write_plan(plan.epoch.0, write.unwrap_or(current).0, set(write_next.or(next)));
                self.operation = Some(Operation::get(
                    plan,
                    repair,
                    key(),
                    CacheMode::Fill,
                    dead.list(),
                    Time(0),
                    DEADLINE,
                ));
            }
            Command::Update { goal, current, next } => {
                let plan = *self.plan.insert(write_plan(1, current.0, set(next)));
                self.operation =
                    Some(Operation::update(plan, key(), goal_of(&goal), NodeList::NONE, DEADLINE));
                self.operation().begin();
            }
            Command::Ballot { time, epoch } => {
                let plan = self.plan.as_mut().expect("only an update has ballots");
                if let Some(epoch) = epoch {
                    plan.epoch = Epoch(epoch);
                }
                let plan = *plan;
                self.operation().prepare(plan, version(time));
            }
            Command::HeedBallots => self.operation().heed_ballots(),
            Command::Reply { from, kind, number, floor, ballot, ids, text, other_key } => {
                let key = other_key.map_or(key(), |other| Key::new(other.as_bytes()).unwrap());
                let ballot = ballot.map_or(Version::ZERO, version);
                let mut answer = answer(&kind, number, [version(floor), ballot], &key);
                if let Ok(Reply::Value { entry: Some(entry), .. }) = &mut answer {
                    entry.lineage =
                        (ids.0.iter().map(|id| version((*id).into())).collect::<Vec<_>>(), None)
                            .try_into()
                            .ok();
                    entry.value = text.map(|text| text.as_bytes().into()).or(entry.value.take());
                }
                self.operation().on_reply(NodeId(from), answer);
            }
            Command::Replan { current, next, epoch, write_next, version: above } => {
                let plan = write_plan(epoch, current.0, set(write_next.or(next)));
                match (self.operation(), above) {
                    (get @ Operation::Get(_), _) => {
                        _ = get.replan_get(read_plan(epoch, current.0, set(next), true), plan, true)
                    }
                    (put, Some(above)) => put.replan_put_above(plan, version(above)),
                    (put, None) => _ = put.replan_put(plan, true),
                }
            }
            Command::SetVersion(time) => self.operation().set_version(version(time)),
            Command::Horizon(time) => self.operation().set_horizon(Time(time)),
            Command::Wake(at) => {
                let at = at.map_or(self.operation().wake_at(), Time);
                self.operation().on_time(at);
            }
            Command::Withhold(nodes) => {
                for node in nodes.0 {
                    self.operation().withhold(NodeId(node), Time(15_000));
                }
            }
            Command::Deadline => self.operation().on_time(DEADLINE),
            Command::Poll | Command::Step | Command::VersionsSeen => {}
        }
    }

    /// Polls until the operation waits or is over. Joins equal requests to several replicas.
    fn poll(&mut self) -> String {
        let mut steps: Vec<String> = Vec::new();
        let is_update = matches!(self.operation(), Operation::Update(_));
        for _ in 0..100 {
            let text = match self.operation().poll() {
                Step::Wait => {
                    return steps
                        .into_iter()
                        .chain([self.waiting()])
                        .collect::<Vec<_>>()
                        .join("; ");
                }
                Step::Drained => {
                    return steps
                        .into_iter()
                        .chain(["drained".to_owned()])
                        .collect::<Vec<_>>()
                        .join("; ");
                }
                // The update repeats this step until it gets a ballot.
                step @ Step::NewBallot { .. } => {
                    return steps
                        .into_iter()
                        .chain([describe(&step)])
                        .collect::<Vec<_>>()
                        .join("; ");
                }
                Step::Replan(topology) if is_update => {
                    self.operation().replan_update();
                    describe(&Step::Replan(topology))
                }
                Step::Answer(outcome) => {
                    describe_outcome(&outcome) + &describe_effect(self.operation().effect())
                }
                step => describe(&step),
            };
            match (steps.last_mut(), text.split_once(" to ")) {
                (Some(last), Some((request, to)))
                    if last.starts_with(&format!("{request} to ")) =>
                {
                    *last += &format!(",{to}");
                }
                _ => steps.push(text),
            }
        }
        panic!("the operation never waits: {steps:?}");
    }

    fn waiting(&mut self) -> String {
        let note = if self.operation().is_speculative() { " (speculative)" } else { "" };
        format!("wait until {}{note}", millis(self.operation().wake_at()))
    }
}

fn goal_of(name: &str) -> Goal {
    let change = match name {
        "get" => return Goal::Get { ballot: Version::ZERO },
        "put" => return Goal::Put(Entry::new(Some(b"mine"[..].into()), version(10), None)),
        "incr" => KeyChange::Increment(1),
        "if_absent" => {
            KeyChange::Write { value: Some(b"mine"[..].into()), condition: Condition::Absent }
        }
        _ => panic!("no such goal: {name}"),
    };
    Goal::Change { change, expires: None }
}

fn describe_effect(effect: Option<&Effect>) -> String {
    match effect {
        Some(Effect::Written { id, value }) => {
            format!(
                ", wrote {} as v{}",
                String::from_utf8_lossy(value.as_deref().unwrap_or_default()),
                id.time.0
            )
        }
        Some(Effect::Unchanged(_)) => ", wrote nothing".to_owned(),
        Some(Effect::Read) | None => String::new(),
    }
}

/// Returns the answer for `reply NODE KIND [NUMBER]`.
fn answer(
    kind: &str,
    number: Option<u64>,
    [floor, ballot]: [Version; 2],
    key: &Key,
) -> Result<Reply, Refusal> {
    let (token, floor) = (key.token(), if floor.time == Time(0) { Version::ZERO } else { floor });
    match (kind, number) {
        // The number is a newer version that the replica has.
        ("stored", newer) => Ok(Reply::Stored { token, newer: newer.map(version), ballot }),
        ("value", Some(time)) => {
            Ok(Reply::Value { token, entry: Some(entry(time)), floor, ballot })
        }
        ("tombstone", Some(time)) => Ok(Reply::Value {
            token,
            entry: Some(Entry { value: None, ..entry(time) }),
            floor,
            ballot,
        }),
        ("no_value", None) => Ok(Reply::Value { token, entry: None, floor, ballot }),
        ("version", Some(time)) => {
            Ok(Reply::Version { token, version: Some(version(time)), floor, ballot })
        }
        ("no_version", None) => Ok(Reply::Version { token, version: None, floor, ballot }),
        ("done", None) => Ok(Reply::Done),
        // The number is the replica's epoch.
        ("fenced", Some(epoch)) => fenced(epoch),
        ("stale", Some(epoch)) => stale(epoch),
        ("behind", Some(epoch)) => behind(epoch),
        ("below_floor", Some(time)) => Err(Refusal::BelowFloor { floor: version(time) }),
        ("not_replica", None) => Err(Refusal::NotReplica),
        ("recovering", None) => Err(Refusal::Recovering),
        ("read_only", None) => Err(Refusal::ReadOnly),
        ("stopped", None) => Err(Refusal::Stopped),
        _ => panic!("no such reply: {kind} {number:?}"),
    }
}

/// Nodes, written as `1,2,3`.
#[derive(Default)]
struct Nodes(Vec<u32>);

impl Nodes {
    fn list(&self) -> NodeList {
        self.0.iter().copied().map(NodeId).collect()
    }
}

impl FromStr for Nodes {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Nodes, Self::Err> {
        text.split(',').map(str::parse).collect::<Result<_, _>>().map(Nodes)
    }
}

/// A quorum size and its replicas, written as `2 of 1,2,3`.
#[derive(Clone, Copy)]
struct ReplicaSet(Need);

impl FromStr for ReplicaSet {
    type Err = Box<dyn std::error::Error>;

    fn from_str(text: &str) -> Result<ReplicaSet, Self::Err> {
        let (quorum, nodes) =
            text.split_once(" of ").ok_or("expected a set such as `2 of 1,2,3`")?;
        Ok(ReplicaSet(need(&nodes.parse::<Nodes>()?.0, quorum.parse()?)))
    }
}
