use super::*;
use crate::engine::adapter::{denied, unreachable};

const MB: u64 = 1_000_000;
const CACHE: Footprint = Footprint {
    per_key: 100,
    per_client: Some(MB),
    keeps_revisions: false,
    reaches_absent_nodes: false,
    gauge: |_| unreachable!(),
};
const REVISIONS: Footprint =
    Footprint { per_client: None, keeps_revisions: true, reaches_absent_nodes: true, ..CACHE };

/// Returns the report of a node with a limit of 100 MB.
fn using(megabytes: u64) -> Space {
    Space { used: megabytes * MB, limit: 100 * MB, rehash_bytes: 0, evictions: 7, has_alarm: false }
}

fn down() -> Error {
    unreachable(&Endpoint::named("n", "n"), "connection refused")
}

/// A node without a space is down.
fn admit(account: &mut Account, spaces: &[Option<Space>], demand: Demand) -> Result<(), Error> {
    let measured =
        spaces.iter().enumerate().map(|(nth, space)| (format!("n{nth}"), space.ok_or_else(down)));
    account.admit(measured.collect(), demand)
}

fn admitted(
    footprint: &'static Footprint,
    granted: Option<u64>,
    spaces: &[Option<Space>],
) -> Account {
    let mut account = Account::new(footprint, granted);
    admit(&mut account, spaces, Demand::default()).unwrap();
    account
}

#[test]
fn fullest_node_sets_the_share() {
    let left =
        |granted, used| admitted(&CACHE, granted, &[Some(using(0)), Some(using(used))]).left / MB;
    assert_eq!([0, 30, 48, 60].map(|used| left(None, used)), [10, 7, 2, 0]);
    assert_eq!([0, 60, 95].map(|used| left(Some(40 * MB), used)), [40, 30, 0]);
    assert_eq!(
        admitted(&CACHE, None, &[Some(Space { limit: u64::MAX, ..using(0) })]).left,
        MAX_DEFAULT_QUOTA
    );
}

#[test]
fn commands_of_a_session_have_one_share() {
    let mut account = admitted(&REVISIONS, None, &[Some(using(0))]);
    account.charge(b"a", Some(4 * MB as usize)).unwrap();
    // The store's figure lags.
    assert!(admit(&mut account, &[Some(using(0))], Demand::for_puts(1, 2 * MB)).is_err());
}

#[test]
fn only_revisions_make_overwrites_cost() {
    let writes = |footprint| {
        let mut account = admitted(footprint, None, &[Some(using(0))]);
        (0..100).take_while(|_| account.charge(b"a", Some(MB as usize)).is_ok()).count()
    };
    assert_eq!([writes(&CACHE), writes(&REVISIONS)], [100, 4]);
}

#[test]
fn connections_take_room() {
    let mut account = Account::new(&CACHE, None);
    let mut fit = |clients| {
        admit(&mut account, &[Some(using(0))], Demand { clients, ..Demand::default() }).is_ok()
    };
    assert_eq!([fit(11), fit(8), fit(8)], [false, true, true]);
}

#[test]
fn opaque_node_needs_the_flag() {
    let opaque = || Err(denied(&Endpoint::named("n", "n"), "no INFO"));
    let admit = |granted| {
        Account::new(&CACHE, granted).admit(vec![("n".to_owned(), opaque())], Demand::default())
    };
    let hint = admit(None).unwrap_err().diagnostic().hint.unwrap();
    assert!(hint.starts_with("set `KVSIM_PASSWORD`") && hint.ends_with(BLIND), "{hint}");
    admit(Some(MB)).unwrap();

    let joins = |granted| admitted(&CACHE, granted, &[Some(using(0))]).add_node("n", opaque());
    assert_eq!([joins(None).is_ok(), joins(Some(MB)).is_ok()], [false, true]);
}

#[test]
fn absent_node_counts_only_if_writes_reach_it() {
    let left = |footprint, granted| admitted(footprint, granted, &[Some(using(0)), None]).left / MB;
    assert_eq!([left(&CACHE, None), left(&REVISIONS, None)], [10, 1]);
    assert_eq!(left(&REVISIONS, Some(30 * MB)), 30);
}

#[test]
fn node_that_has_gone_down_will_catch_up_unless_it_is_removed() {
    let large = |used| Some(Space { limit: 1_000 * MB, ..using(used) });
    let mut account = admitted(&REVISIONS, Some(100 * MB), &[large(0), Some(using(0))]);

    admit(&mut account, &[large(80), None], Demand::default()).unwrap();
    assert_eq!(account.left / MB, 10);

    admit(&mut account, &[large(80)], Demand::default()).unwrap();
    assert_eq!(account.left / MB, 100);
}

#[test]
fn late_node_must_have_room_for_what_is_written() {
    let joins = |measured| {
        let mut account = admitted(&CACHE, None, &[Some(using(0))]);
        account.charge(b"a", Some(MB as usize)).unwrap();
        let result = account.add_node("new", measured);
        assert_eq!(result.is_ok(), account.is_cleared("new"));
        (result.is_ok(), account.charge(b"a", None).is_ok(), account.left / MB)
    };
    assert_eq!(joins(Ok(using(0))), (true, true, 7));
    assert_eq!(joins(Ok(using(45))), (true, true, 2));
    assert_eq!(joins(Ok(using(49))), (false, false, 0));
    assert_eq!(joins(Err(down())), (false, true, 7));
}

#[test]
fn first_sign_of_a_full_store_ends_the_load() {
    let node = Endpoint::named("n0", "n0");
    let goes_on = |granted, space| {
        let mut account = admitted(&CACHE, granted, &[Some(using(10))]);
        account.on_measured(&node, space);
        account.charge(b"a", None).is_ok()
    };
    assert_eq!([49, 51].map(|used| goes_on(None, using(used))), [true, false]);
    assert_eq!([89, 91].map(|used| goes_on(Some(MB), using(used))), [true, false]);
    assert!(!goes_on(Some(MB), Space { evictions: 8, ..using(10) }));
    assert!(!goes_on(Some(MB), Space { has_alarm: true, ..using(10) }));
}

#[test]
fn flag_is_offered_only_if_it_helps() {
    let hint = |used| {
        let refused = admit(
            &mut Account::new(&CACHE, None),
            &[Some(using(used))],
            Demand::for_puts(1, 10 * MB),
        );
        refused.unwrap_err().diagnostic().hint.unwrap()
    };
    assert!(hint(60).ends_with("`--room 30MB`"));
    assert!(hint(80).starts_with("write less"));
}
