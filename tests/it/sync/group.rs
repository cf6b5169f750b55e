//! Groups: members, stable events, and replicas that return too late.

use rejoin::sync::{Group, LinkError, Membership};
use rejoin::{Causal, Counter, Replica, ReplicaId, RwSet, record};

use super::net::Pair;

record! {
    #[derive(Debug, PartialEq, Codec)]
    pub(crate) struct Ledger {
        pub(crate) sold: Counter,
        pub(crate) banned: RwSet<String>,
    }
}

type Team = Replica<Group<Ledger>>;

fn writer(id: u128) -> Replica<Group<Ledger>> {
    let next = std::sync::atomic::AtomicU32::new(0);
    Replica::with_ids(Causal::default(), move || {
        ReplicaId::from_u128(id + 1_000 * u128::from(next.fetch_add(1, std::sync::atomic::Ordering::Relaxed)))
    })
}

/// Returns a founder and a newcomer that have exchanged their greetings.
fn pair() -> Pair<Group<Ledger>> {
    let (mut founder, newcomer) = (writer(1).found_group(), writer(2).enter_group());
    founder.admit(newcomer.id()).unwrap();
    let mut pair = Pair::new(founder, newcomer, 7);
    pair.run();
    assert!(pair.replicas[1].is_member());
    pair
}

fn probe(pair: &mut Pair<Group<Ledger>>) {
    pair.links.iter_mut().for_each(|link| link.report_version());
    pair.run();
}

fn sell(replica: &mut Team, n: i64) {
    replica.edit_at(0, |shared| shared.data.sold.add(n));
}

#[test]
fn events_that_all_members_have_acknowledged_are_settled() {
    let mut pair = pair();
    for n in 1..=20 {
        sell(&mut pair.replicas[n as usize % 2], n);
    }
    pair.replicas[0].edit_at(0, |shared| shared.data.banned.remove("tea".into()));
    pair.run();
    assert!(
        !pair.replicas[0].stable().covers(pair.replicas[1].version()),
        "the other member has not acknowledged it yet"
    );
    probe(&mut pair);
    let before = pair.replicas[0].state().clone();
    assert!(pair.replicas[0].settle_stable());
    let after = pair.replicas[0].state();
    assert_eq!((after.data.sold.get(), after.data.banned.contains("tea")), (210, false));
    assert_eq!(
        after.facts(|shared| Some(rejoin::kernel::Newtype::inner(&shared.data.sold))).count(),
        2,
        "one for each"
    );
    assert!(before.facts(|shared| Some(rejoin::kernel::Newtype::inner(&shared.data.sold))).count() == 20);
    assert_eq!(pair.replicas[0].log_len().0, 0, "and the log is trimmed");

    // The other member receives the horizon, and settles as well.
    probe(&mut pair);
    assert_eq!(pair.replicas[0].state(), pair.replicas[1].state());
    assert_eq!(pair.replicas[0].state().horizon(), pair.replicas[1].state().horizon());
    sell(&mut pair.replicas[1], -10);
    pair.replicas[0].edit_at(0, |shared| shared.data.sold.reset());
    pair.run();
    assert_eq!(pair.replicas.each_ref().map(|replica| replica.data.sold.get()), [-10, -10]);
}

/// All members have seen the increments. But a reset that has not seen the last one may still be on
/// its way.
#[test]
fn an_event_that_all_have_seen_may_be_unstable() {
    let mut pair = pair();
    sell(&mut pair.replicas[0], 1);
    pair.run();
    // The second member resets the count. Before it sends the reset, it receives another increment.
    sell(&mut pair.replicas[0], 10);
    let increment = pair.replicas[0].since(pair.replicas[1].version()).unwrap();
    let known = pair.replicas[1].version().clone();
    pair.replicas[1].edit_at(0, |shared| shared.data.sold.reset());
    pair.replicas[1].try_apply(increment).unwrap();
    let (name, has) = (pair.replicas[1].id(), pair.replicas[1].version().clone());

    let founder = &mut pair.replicas[0];
    founder.handle_acknowledgement(name, &has);
    assert!(has.covers(founder.version()), "all members have seen the increments");
    assert!(founder.stable().dots().all(|dot| known.contains(dot)), "but they are not stable");
    founder.settle_stable();
    let reset = pair.replicas[1].since(pair.replicas[0].version()).unwrap();
    pair.replicas[0].try_apply(reset).unwrap();
    assert_eq!(pair.replicas.each_ref().map(|replica| replica.data.sold.get()), [10, 10]);
    let founder = &mut pair.replicas[0];
    assert!(founder.stable().covers(&has), "now they are stable");
    assert!(founder.settle_stable());
    assert_eq!(founder.data.sold.get(), 10);
}

#[test]
fn a_silent_member_keeps_all_from_settling() {
    let mut pair = pair();
    probe(&mut pair);
    pair.replicas[0].settle_stable();
    let third = pair.replicas[0].fork_member();
    sell(&mut pair.replicas[0], 1);
    sell(&mut pair.replicas[1], 2);
    probe(&mut pair);
    assert!(!pair.replicas[0].settle_stable(), "the third member has not acknowledged anything");
    pair.replicas[0].retire(third.id()).unwrap();
    pair.run();
    probe(&mut pair);
    assert!(pair.replicas[0].settle_stable(), "and it was retired");
}

/// The admission of a fork is an event as well. Until it is stored, the fork could not be told from
/// its parent.
#[test]
fn a_forked_member_is_silent_until_its_admission_is_stored() {
    let mut founder = writer(1).found_group();
    founder.stored(founder.mark());
    let mut fork = founder.fork_member();
    fork.stored(fork.mark());
    assert!(!fork.is_stored() && !founder.is_stored());
    founder.stored(founder.mark());
    assert!(fork.is_stored());
}

#[test]
fn a_fork_is_a_member_and_knows_it() {
    let mut pair = pair();
    let mut fork = pair.replicas[0].fork_member();
    assert!(fork.is_member());
    sell(&mut fork, 5);
    pair.run();
    pair.replace(1, fork);
    pair.run();
    assert_eq!(pair.replicas.each_ref().map(|replica| replica.data.sold.get()), [5, 5]);
}

/// Row 20 of the pitfalls: two nodes retire a third one concurrently. Then a node brings a copy
/// from before.
#[test]
fn a_member_that_is_retired_twice_is_counted_once() {
    let mut pair = pair();
    let mut third = pair.replicas[0].fork_member();
    sell(&mut third, 100);
    let news = third.since(pair.replicas[0].version()).unwrap();
    pair.replicas[0].try_apply(news).unwrap();
    pair.run();
    let copy = pair.replicas[1].state().clone();
    let id = third.id();
    pair.replicas.iter_mut().for_each(|replica| {
        replica.retire(id).unwrap();
    });
    pair.run();
    probe(&mut pair);
    assert!(pair.replicas.iter_mut().all(|replica| replica.settle_stable()));
    pair.replicas[0].try_join(std::borrow::Cow::Owned(copy)).unwrap();
    probe(&mut pair);
    assert_eq!(pair.replicas.each_ref().map(|replica| replica.data.sold.get()), [100, 100]);
    assert_eq!(pair.replicas[0].state().membership(id), Membership::Left);
}

/// Row 21 of the pitfalls: a replica that was away while everything was settled returns with its
/// old state, and is refused.
#[test]
fn a_replica_that_returns_too_late_is_refused_with_an_error() {
    let mut pair = pair();
    let mut late = pair.replicas[0].fork_member();
    pair.replicas[0].edit_at(0, |shared| shared.data.banned.insert("tea".into()));
    pair.run();
    // While it is away, `tea` is removed from the banned items. All members settle, and the removal
    // is dropped.
    late.edit_at(0, |shared| shared.data.banned.insert("tea".into()));
    pair.replicas[0].retire(late.id()).unwrap();
    pair.replicas[0].edit_at(0, |shared| shared.data.banned.remove("tea".into()));
    pair.run();
    probe(&mut pair);
    assert!(pair.replicas[0].settle_stable());
    let [founder, _] = pair.replicas;
    let (id, state) = (late.id(), founder.state().clone());
    let mut pair = Pair::new(founder, late, 11);
    let refused = pair.run_until_refused();
    assert!(refused.contains(&LinkError::HasLeft(id)) || refused.contains(&LinkError::Left), "{refused:?}");
    assert_eq!(pair.replicas[0].state(), &state, "nothing is restored");

    // Under a new id, and without data, it is admitted.
    let newcomer = writer(77).enter_group();
    let [mut founder, _] = pair.replicas;
    founder.admit(newcomer.id()).unwrap();
    let mut pair = Pair::new(founder, newcomer, 13);
    pair.run();
    assert!(!pair.replicas[1].data.banned.contains("tea"));
    sell(&mut pair.replicas[1], 3);
    pair.run();
    assert_eq!(pair.replicas[0].data.sold.get(), 3);
}

#[test]
fn events_of_strangers_are_refused() {
    let founder = writer(1).found_group();
    let mut stranger = writer(2).found_group();
    sell(&mut stranger, 5);
    let mut pair = Pair::new(founder, stranger, 17);
    let refused = pair.run_until_refused();
    assert!(!refused.is_empty());
    assert_eq!(pair.replicas[0].data.sold.get(), 0);
}

/// A member was retired. Another member does not know it yet, and still accepts an event of the
/// retired one.
#[test]
fn nothing_settles_before_all_members_know_a_retirement() {
    let mut pair = pair();
    let mut third = pair.replicas[0].fork_member();
    sell(&mut pair.replicas[0], 5);
    third.try_apply(pair.replicas[0].since(third.version()).unwrap()).unwrap();
    sell(&mut pair.replicas[0], 3);
    pair.run();
    probe(&mut pair);
    // The third member has not seen the 3. For the second member, the next event of the third is
    // still a write by a member.
    third.edit_at(0, |shared| shared.data.sold.reset());
    pair.replicas[0].retire(third.id()).unwrap();
    pair.replicas[0].settle_stable();
    let [founder, second] = pair.replicas;
    let mut pair = Pair::new(second, third, 19);
    pair.run();
    let [second, _] = pair.replicas;
    let mut pair = Pair::new(founder, second, 23);
    pair.run();
    probe(&mut pair);
    assert_eq!(pair.replicas.each_ref().map(|replica| replica.data.sold.get()), [3, 3]);
    assert_eq!(pair.replicas[0].state(), pair.replicas[1].state());
    pair.replicas[0].settle_stable();
    probe(&mut pair);
    probe(&mut pair);
    let stable = pair.replicas[1].stable();
    assert!(
        !stable.is_empty() && pair.replicas[0].state().horizon().covers(&stable),
        "now all members know it"
    );
    assert_eq!(pair.replicas.each_ref().map(|replica| replica.data.sold.get()), [3, 3]);
    assert_eq!(pair.replicas[0].state(), pair.replicas[1].state());
}

/// A plain copy of a member follows the rules of its group.
#[test]
fn a_plain_fork_is_in_the_group_too() {
    let pair = pair();
    let fork = pair.replicas[0].fork();
    let mut stranger = writer(5).found_group();
    sell(&mut stranger, 5);
    let mut pair = Pair::new(fork, stranger, 29);
    assert!(!pair.run_until_refused().is_empty());
    assert_eq!(pair.replicas[0].data.sold.get(), 0);
}

/// Returns a founder, and a member that it has retired. The retired member does not know it yet,
/// and has only one of the eleven sold items.
fn let_go() -> (Team, Team) {
    let mut founder = writer(1).found_group();
    let mut expelled = founder.fork_member();
    sell(&mut founder, 1);
    expelled.try_apply(founder.since(expelled.version()).unwrap()).unwrap();
    sell(&mut founder, 10);
    founder.retire(expelled.id()).unwrap();
    assert!(founder.settle_stable(), "no other member must acknowledge");
    (founder, expelled)
}

/// A retired member that does not know of its retirement connects with a newcomer before the others
/// do.
#[test]
fn a_newcomer_accepts_nothing_from_a_replica_that_does_not_know_it() {
    let (mut founder, mut expelled) = let_go();
    expelled.edit_at(0, |shared| shared.data.sold.reset());

    let newcomer = writer(2).enter_group();
    founder.admit(newcomer.id()).unwrap();
    let mut pair = Pair::new(expelled, newcomer, 31);
    assert!(pair.run_until_refused().is_empty());
    let [_, newcomer] = pair.replicas;
    assert!(
        newcomer.version().is_empty(),
        "the reset would be accepted from a member, and would not fit the settled events"
    );

    let mut pair = Pair::new(founder, newcomer, 37);
    pair.run();
    assert!(pair.replicas[1].is_member());
    assert_eq!(pair.replicas.each_ref().map(|replica| replica.data.sold.get()), [11, 11]);
}

/// A retired member has writes that no other member has. What the others have settled does not fit
/// them.
#[test]
fn a_retired_member_accepts_no_settled_facts() {
    let (mut founder, mut expelled) = let_go();
    expelled.edit_at(0, |shared| shared.data.sold.reset());
    let newcomer = writer(2).enter_group();
    founder.admit(newcomer.id()).unwrap();
    let mut pair = Pair::new(founder, newcomer, 41);
    pair.run();
    let [founder, newcomer] = pair.replicas;

    // The events arrive from the newcomer, which the retired member does not know either, and from
    // the founder.
    for (peer, seed) in [(newcomer, 43), (founder, 47)] {
        let mut pair = Pair::new(peer, expelled, seed);
        let refused = pair.run_until_refused();
        assert!(refused.contains(&LinkError::Left), "{refused:?}");
        let [peer, back] = pair.replicas;
        assert_eq!(peer.data.sold.get(), 11);
        assert!(back.state().horizon().is_empty(), "it reads what its events yield");
        expelled = back;
    }
}

/// A member crashes after it has received an event, and before the event was on its disk.
#[cfg(feature = "serde")]
#[test]
fn nothing_is_acknowledged_before_it_is_stored() {
    let mut pair = pair();
    sell(&mut pair.replicas[0], 1);
    pair.run();
    let (identity, state) = (pair.replicas[1].identity(), pair.replicas[1].state());
    let disk = (serde_json::to_string(identity).unwrap(), state.clone());
    let mark = pair.replicas[1].mark();
    pair.replicas[1].stored(mark);

    sell(&mut pair.replicas[0], 10);
    for now in (pair.now..pair.now + 20_000).step_by(50) {
        while let Some(frame) = pair.links[0].poll_frame(&mut pair.replicas[0], now) {
            pair.links[1].handle_frame(&mut pair.replicas[1], now, &frame).unwrap();
        }
        // It acknowledges frames. This does not mean that it has stored their content.
        while let Some(frame) = pair.links[1].poll_frame(&mut pair.replicas[1], now) {
            pair.links[0].handle_frame(&mut pair.replicas[0], now, &frame).unwrap();
        }
        pair.now = now;
    }
    assert_eq!(pair.replicas[1].data.sold.get(), 11, "it has received the event");
    assert!(!pair.replicas[1].is_stored());
    pair.replicas[0].settle_stable();

    // It restarts from its disk, and resets the count there. If it had acknowledged the ten, they
    // would be combined with the one.
    let writer = Replica::resume(serde_json::from_str(&disk.0).unwrap(), disk.1);
    let mut restarted = writer.enter_group();
    restarted.edit_at(0, |shared| shared.data.sold.reset());
    pair.replace(1, restarted);
    pair.run();
    assert_eq!(pair.replicas.each_ref().map(|replica| replica.data.sold.get()), [10, 10]);
    probe(&mut pair);
    assert!(pair.replicas[0].settle_stable());
    assert_eq!(pair.replicas[0].data.sold.get(), 10);
}

/// Two members admit the same newcomer. It starts with the state of the one that the other has
/// retired, and writes.
#[test]
fn a_newcomer_admitted_twice_counts_from_the_admission_that_it_has_seen() {
    let (mut founder, mut expelled) = let_go();
    let newcomer = writer(2).enter_group();
    founder.admit(newcomer.id()).unwrap();
    expelled.admit(newcomer.id()).unwrap();

    let mut pair = Pair::new(expelled, newcomer, 53);
    pair.run();
    let [_, mut newcomer] = pair.replicas;
    assert!(newcomer.is_member());
    newcomer.edit_at(0, |shared| shared.data.sold.reset());

    let id = newcomer.id();
    let mut pair = Pair::new(founder, newcomer, 59);
    let refused = pair.run_until_refused();
    assert!(
        refused.contains(&LinkError::Stranger(id)) || refused.contains(&LinkError::Outside),
        "{refused:?}"
    );
    assert_eq!(pair.replicas[0].data.sold.get(), 11, "the reset does not fit the settled events");
    assert!(pair.replicas[1].state().horizon().is_empty());
}

#[test]
fn a_member_is_not_admitted_again() {
    let mut founder = writer(1).found_group();
    let before = founder.version().clone();
    assert_eq!(founder.admit(founder.id()), Ok(before));
}

#[test]
fn a_member_that_leaves_accepts_nothing_and_keeps_sending() {
    let mut pair = pair();
    sell(&mut pair.replicas[1], 1);
    let leaver = pair.replicas[1].id();
    pair.replicas[1].retire(leaver).unwrap();
    sell(&mut pair.replicas[0], 10);
    let now = pair.now;
    while let Some(frame) = pair.links[0].poll_frame(&mut pair.replicas[0], now) {
        pair.links[1].handle_frame(&mut pair.replicas[1], now, &frame).unwrap();
    }
    assert_eq!(pair.replicas[1].data.sold.get(), 1);
    pair.run_until_refused();
    assert_eq!(pair.replicas.each_ref().map(|replica| replica.data.sold.get()), [11, 1]);
}
