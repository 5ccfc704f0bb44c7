//! Agreed reads against gets, on replicas that differ.

use proptest::collection::vec;

use super::*;
use crate::node::agreed_reads::{
    AgreedRead, Answers, MAX_REPLY_BYTES, Question, ReplicaAccess, read_agreed,
};
use crate::protocol::message::Origin;
use crate::types::{Intent, IntentChange, Lineage, Token, TransactionId};

impl ReplicaAccess for Net {
    fn is_responsive(&self, node: NodeId) -> bool {
        self.nodes.contains_key(&node)
    }

    fn ask(&mut self, questions: BTreeMap<NodeId, Vec<Question>>) -> BTreeMap<NodeId, Answers> {
        let epoch = self.topology().epoch();
        let answer = |(id, questions)| {
            Some((id, self.nodes[&id].answer(&self.now(), epoch, questions, || false)?))
        };
        questions.into_iter().filter_map(answer).collect()
    }
}

impl Net {
    fn topology(&self) -> Arc<Topology> {
        self.nodes.values().next().unwrap().replica().topology()
    }

    fn read_agreed(&mut self, keys: &[Key], level: Level) -> Vec<Option<AgreedRead>> {
        let topology = self.topology();
        read_agreed(self, topology.ring(), keys, level)
    }

    fn plant(&mut self, id: u32, key: &Key, (held, ballot): Planted) {
        if let Some(entry) = held.entry() {
            let origin = Origin::Client;
            Net::ask(self, id, |epoch| Request::Put { epoch, key: key.clone(), entry, origin })
                .unwrap();
        }
        if let Some(time) = ballot {
            Net::ask(self, id, |epoch| Request::Prepare {
                epoch,
                key: key.clone(),
                ballot: at(time),
            })
            .unwrap();
        }
    }

    fn copies(&self, key: &Key) -> Vec<Option<Entry>> {
        self.nodes.values().map(|node| node.replica().store().peek(key).unwrap()).collect()
    }
}

/// What one replica has for a key, and the time of a ballot that it has prepared.
type Planted = (Held, Option<u64>);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Held {
    Nothing,
    Old,
    New,
    Deleted,
    Expired,
    Expiring,
    Updated,
    Intent,
}

impl Held {
    const ALL: [Held; 8] = {
        use Held::*;
        [Nothing, Old, New, Deleted, Expired, Expiring, Updated, Intent]
    };

    fn entry(self) -> Option<Entry> {
        let value = Some(format!("{self:?}").as_bytes().into());
        let entry = Entry::new(value, at(10 * self as u64), None);
        match self {
            Held::Nothing => None,
            Held::Old | Held::New => Some(entry),
            Held::Deleted => Some(entry.without_value()),
            Held::Expired => Some(Entry { expires: Some(at(100).time), ..entry }),
            Held::Expiring => Some(Entry { expires: Some(Time::NEVER), ..entry }),
            Held::Updated => Some(Entry { lineage: Some(Lineage::new(at(55))), ..entry }),
            Held::Intent => {
                let transaction = TransactionId::new(at(65), Token(0));
                let intent = Intent { transaction, value: None, expires: None };
                IntentChange::Place(intent).apply(&Held::Old.entry()?, entry.version)
            }
        }
    }
}

fn at(time: u64) -> Version {
    Version { time: BEGINNING + Duration::from_micros(time), ..Version::ZERO }
}

/// Returns the copies of a key on three nodes. Each is often the same as the others.
fn copies() -> impl Strategy<Value = Vec<Planted>> {
    let held = || prop::sample::select(&Held::ALL[..]);
    let copy = (prop::option::weighted(0.3, held()), prop::option::weighted(0.2, 1..80_u64));
    (held(), vec(copy, 3)).prop_map(|(usual, copies)| {
        copies.into_iter().map(|(own, ballot)| (own.unwrap_or(usual), ballot)).collect()
    })
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 48,
        failure_persistence: None,
        rng_seed: prop::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn agreed_reads_equal_gets(
        tables in vec(copies(), 1..24),
        level in prop::sample::select(&[Level::One, Level::Quorum, Level::All][..]),
        dead in prop::option::of(1..=3_u32),
    ) {
        let mut net = Net::new(3, 1);
        let names: Vec<String> = (0..tables.len()).map(|number| format!("key{number}")).collect();
        let keys: Vec<Key> = names.iter().map(|name| Key::new(name).unwrap()).collect();
        for (key, copies) in keys.iter().zip(&tables) {
            for (id, copy) in (1..).zip(copies) {
                net.plant(id, key, *copy);
            }
        }
        if let Some(dead) = dead {
            net.kill(dead);
        }

        let reads = net.read_agreed(&keys, level);
        prop_assert_eq!(reads.len(), keys.len());
        for (index, read) in reads.into_iter().enumerate() {
            let key = &keys[index];
            let owners = *net.topology().replicas(key.token());
            let alive = owners.as_slice().iter().map(|id| id.0).filter(|id| Some(*id) != dead);
            let quorum: Vec<u32> = alive.take(level.need(3)).collect();
            let copy = |id: &u32| tables[index][*id as usize - 1];
            let (first, _) = copy(&quorum[0]);
            let is_settled = quorum.len() == level.need(3)
                && first != Held::Intent
                && quorum.iter().map(copy).all(|(held, ballot)| {
                    held == first && ballot.is_none_or(|time| time <= 10 * held as u64)
                });
            prop_assert_eq!(read.is_some(), is_settled, "{:?}", tables[index]);

            let Some(read) = read else { continue };
            let before = net.copies(key);
            let get = net.begin_get(quorum[0], &names[index], level);
            let Ok(Outcome::Found { entry, .. }) = net.await_answer(get) else {
                panic!("the get of {:?} has failed", tables[index]);
            };
            prop_assert_eq!(&read.entry, &entry);
            prop_assert_eq!(read.value().is_some(), matches!(
                first,
                Held::Old | Held::New | Held::Expiring | Held::Updated
            ));
            // A hedge may reach a replica outside the quorum, and repair it.
            if dead.is_none() {
                prop_assert_eq!(net.copies(key), before);
            }
        }
    }
}

#[test]
fn large_values_end_a_batch_early() {
    let mut net = Net::new(1, 1);
    let keys = ["a", "b", "c"].map(|name| Key::new(name).unwrap());
    for key in &keys {
        let entry = Entry::new(Some(vec![7; MAX_REPLY_BYTES / 2].into()), at(1), None);
        let origin = Origin::Client;
        Net::ask(&mut net, 1, |epoch| Request::Put { epoch, key: key.clone(), entry, origin })
            .unwrap();
    }
    let reads = net.read_agreed(&keys, Level::Quorum);
    assert_eq!(reads.iter().map(Option::is_some).collect::<Vec<_>>(), [true, true]);
}

#[test]
fn uncommitted_record_is_not_read() {
    let mut net = Net::new(1, 1);
    let (key, entry) = net.apple();
    let replica = net.node(1).replica();
    let epoch = replica.topology_epoch();
    let put = Request::Put { epoch, key: key.clone(), entry, origin: Origin::Client };
    replica.stage(BEGINNING, &put).unwrap();
    assert!(net.read_agreed(&[key], Level::One)[0].is_none());
}

/// Node 2 is restored from a backup, and then agrees with node 3, which has missed the new value.
#[test]
fn rolled_back_replica_does_not_vote() {
    let mut net = Net::new(3, 8);
    let (apple, _) = net.apple();
    assert!(net.put(1, "apple", "old", Level::All));
    let backup = net.back_up(2);
    net.start_on(2, backup.after_kill());
    let third = net.back_up(3);
    assert!(net.put(1, "apple", "new", Level::Quorum));
    net.kill(1);
    net.start_on(3, third);
    net.advance(Duration::SECOND);

    net.kill(2);
    net.start_on(2, backup);
    assert_eq!([2, 3].map(|id| net.value(id, "apple").unwrap()), ["old", "old"]);
    assert!(net.read_agreed(&[apple], Level::Quorum)[0].is_none());
}
