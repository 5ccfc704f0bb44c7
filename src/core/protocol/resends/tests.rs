use super::*;
use crate::types::{CacheMode, Entry, Epoch, Key, Version};

const REPLICA: NodeId = NodeId(2);

fn ms(ms: u64) -> Time {
    Time::after_start(Duration::from_millis(1_000 + ms))
}

fn get() -> Request {
    Request::Get { epoch: Epoch(1), key: Key::new("apple").unwrap(), cache: CacheMode::Fill }
}

/// Sends `count` first requests at the time 0, and returns their operations.
fn ask(budget: &mut ResendBudget, count: usize) -> Vec<SentRequests> {
    let mut operations: Vec<SentRequests> =
        (0..count).map(|_| SentRequests::new(ms(0), ms(1_000))).collect();
    assert!(operations.iter_mut().all(|sent| budget.admit(ms(0), sent, REPLICA, &get(), false)));
    operations
}

/// Returns a budget that has seen one instant reply from its replica.
fn on_fast_network() -> ResendBudget {
    let mut budget = ResendBudget::default();
    ask(&mut budget, 1);
    budget.on_answer(Time(1), REPLICA, Time(1));
    budget
}

/// Returns the number of operations that may send their request again.
fn retry(budget: &mut ResendBudget, operations: &mut [SentRequests], now: Time) -> usize {
    operations
        .iter_mut()
        .map(|sent| usize::from(budget.admit(now, sent, REPLICA, &get(), true)))
        .sum()
}

#[test]
fn busy_replica_gets_only_its_share() {
    let mut budget = on_fast_network();
    let mut waiting = ask(&mut budget, 100);
    budget.on_answer(ms(40), REPLICA, ms(0));
    assert_eq!(
        retry(&mut budget, &mut waiting, ms(79)),
        0,
        "they would only wait in the same queue"
    );
    assert_eq!(retry(&mut budget, &mut waiting, ms(80)), 10);
    assert_eq!(retry(&mut budget, &mut waiting, ms(100)), 0);

    ask(&mut budget, 55);
    assert_eq!(retry(&mut budget, &mut waiting, ms(150)), 5);
}

#[test]
fn idle_replica_gets_every_resend() {
    let mut budget = on_fast_network();
    let mut waiting = ask(&mut budget, 100);
    budget.on_answer(ms(2), REPLICA, ms(1));
    // This reply arrives out of order.
    budget.on_answer(ms(45), REPLICA, ms(0));

    assert_eq!(retry(&mut budget, &mut waiting, ms(50)), 100);
    assert_eq!(retry(&mut budget, &mut waiting, ms(100)), 100);
}

#[test]
fn wait_counts_from_the_last_resend() {
    let mut budget = on_fast_network();
    let mut waiting = ask(&mut budget, 100);
    budget.on_answer(ms(20), REPLICA, ms(0));
    assert_eq!(retry(&mut budget, &mut waiting, ms(100)), 100);
    assert_eq!(retry(&mut budget, &mut waiting, ms(150)), 10);
}

#[test]
fn slow_network_is_no_queue() {
    let mut budget = ResendBudget::default();
    let mut waiting = ask(&mut budget, 100);
    budget.on_answer(ms(200), REPLICA, ms(0));
    assert_eq!(retry(&mut budget, &mut waiting, ms(210)), 100);
}

/// The coordinator may have started during an overload, and never have seen a quick answer.
#[test]
fn extra_request_waits_for_the_fastest_answer() {
    let (other, mut budget) = (NodeId(3), ResendBudget::default());
    let mut waiting = ask(&mut budget, 100);
    assert!(budget.admit(ms(0), &mut SentRequests::new(ms(0), ms(1_000)), other, &get(), false));
    let answer = |budget: &mut ResendBudget, from, now| {
        budget.on_answer(ms(now), from, ms(now) - Duration::from_millis(800));
    };
    answer(&mut budget, REPLICA, 10);
    answer(&mut budget, other, 10);
    assert_eq!(retry(&mut budget, &mut waiting, ms(50)), 0);
    assert!(!budget.admit(ms(50), &mut waiting[0], other, &get(), true));

    // Only the other replica still answers.
    answer(&mut budget, other, 300);
    assert!(budget.admit(ms(300), &mut waiting[0], other, &get(), true));
}

#[test]
fn last_chance_needs_time_for_its_answer() {
    // The ten operations that have taken the tokens wait 200 ms from then.
    for (took, expected) in [(200, [10, 90, 10]), (600, [0, 0, 0])] {
        let mut budget = on_fast_network();
        let mut waiting = ask(&mut budget, 100);
        let sent = [450, 620, 660].map(|now| {
            budget.on_answer(ms(now), REPLICA, ms(now) - Duration::from_millis(took));
            retry(&mut budget, &mut waiting, ms(now))
        });
        assert_eq!(sent, expected);
    }
}

#[test]
fn silent_replica_is_probed_until_it_answers() {
    let mut budget = on_fast_network();
    let mut waiting = ask(&mut budget, 100);
    budget.on_answer(ms(1), REPLICA, ms(0));
    assert_eq!(retry(&mut budget, &mut waiting, ms(300)), 1 + 10);
    assert_eq!(retry(&mut budget, &mut waiting, ms(350)), 1);

    budget.on_answer(ms(351), REPLICA, ms(350));
    assert_eq!(retry(&mut budget, &mut waiting, ms(400)), 100);
}

#[test]
fn first_write_needs_no_token() {
    let mut budget = ResendBudget::default();
    let mut waiting = ask(&mut budget, 100);
    retry(&mut budget, &mut waiting, ms(10));

    let key = Key::new("apple").unwrap();
    let entry = Entry::new(None, Version::ZERO, None);
    let put = Request::Put { epoch: Epoch(1), key, entry, origin: Origin::Client };
    let mut sent = SentRequests::new(ms(0), ms(1_000));
    assert!(!budget.admit(ms(10), &mut sent, REPLICA, &get(), true));
    assert!(budget.admit(ms(10), &mut sent, REPLICA, &put, true));
    assert!(!budget.admit(ms(20), &mut sent, REPLICA, &put, true));
    sent.next_attempt();
    assert!(budget.admit(ms(30), &mut sent, REPLICA, &put, true));
}
