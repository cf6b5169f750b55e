//! Types that settle, but whose writes do not fit what other replicas have settled.

use std::collections::{BTreeMap, BTreeSet};

use rejoin::kernel::{Dots, Newtype};
use rejoin::kernel::{Handle, Settled, Settling};
use rejoin::laws::{self, Hand, Law, Subject};
use rejoin::*;

use super::{AS_USERS_DO, is_rejected};

/// The replica of an event, and its number there.
type Dot = (u128, u64);

/// Each event with the amount that it adds, and the events that it kills.
#[derive(Clone, Debug, Default, PartialEq)]
struct Events(BTreeMap<Dot, (Option<i64>, BTreeSet<Dot>)>);

/// A counter made of sets of dots. With `PARTLY`, a reset kills only the latest increment that it sees.
#[derive(Clone, Debug, Default, PartialEq)]
struct Count<const PARTLY: bool> {
    seen: BTreeSet<Dot>,
    ahead: BTreeSet<Dot>,
    live: BTreeMap<Dot, i64>,
}

impl Lattice for Events {
    fn join(&mut self, other: Self) -> bool {
        let before = self.0.len();
        self.0.extend(other.0);
        self.0.len() > before
    }
}

impl<const PARTLY: bool> Crdt for Count<PARTLY> {
    type Delta = Events;

    fn apply(&mut self, delta: Events) -> bool {
        let before = self.seen.len();
        for (dot, (add, kills)) in delta.0 {
            if self.seen.insert(dot) {
                self.live.extend(add.filter(|_| !self.ahead.contains(&dot)).map(|n| (dot, n)));
                self.live.retain(|dot, _| !kills.contains(dot));
                self.ahead.extend(kills);
            }
        }
        self.ahead.retain(|dot| !self.seen.contains(dot));
        self.seen.len() > before
    }
}

impl<const PARTLY: bool> Lattice for Count<PARTLY> {
    fn join(&mut self, other: Self) -> bool {
        let before = self.clone();
        let knows = |state: &Self, dot: &Dot| state.seen.contains(dot) || state.ahead.contains(dot);
        self.live.retain(|dot, _| other.live.contains_key(dot) || !knows(&other, dot));
        self.live.extend(other.live.iter().filter(|(dot, _)| !knows(&before, dot)));
        self.seen.extend(other.seen);
        self.ahead.extend(other.ahead);
        self.ahead.retain(|dot| !self.seen.contains(dot));
        self.seen != before.seen
    }
}

struct Counts<const PARTLY: bool>;

impl<const PARTLY: bool> Subject for Counts<PARTLY> {
    type State = Count<PARTLY>;
    type Mutation = Option<i64>;
    type Reading = i64;

    /// The mutations: adding 1, and resetting.
    fn mutations(&self) -> Vec<Option<i64>> {
        vec![Some(1), None]
    }

    fn write(&self, count: &mut Count<PARTLY>, hand: &mut Hand, add: &Option<i64>) -> Events {
        let id = hand.replica().as_u128();
        let made = count.seen.union(&count.ahead).filter(|dot| dot.0 == id).map(|dot| dot.1).max();
        let kills = match add {
            Some(_) => BTreeSet::new(),
            None if PARTLY => count.live.keys().next_back().copied().into_iter().collect(),
            // The kills include increments that were combined here, but are still separate
            // elsewhere.
            None => count.seen.clone(),
        };
        let delta = Events(BTreeMap::from([((id, made.unwrap_or(0) + 1), (*add, kills))]));
        count.apply(delta.clone());
        delta
    }

    fn read(&self, count: &Count<PARTLY>) -> i64 {
        count.live.values().sum()
    }

    /// Combines the increments of each replica, under the last of their dots.
    fn settle(&self, count: &mut Count<PARTLY>, stable: &Events) -> bool {
        let (settled, mut live): (BTreeMap<Dot, i64>, BTreeMap<Dot, i64>) =
            count.live.iter().partition(|(dot, _)| stable.0.contains_key(dot));
        for (dot, n) in settled.iter().rev() {
            let last = settled.keys().rfind(|last| last.0 == dot.0).unwrap_or(dot);
            *live.entry(*last).or_insert(0) += n;
        }
        count.live = live;
        true
    }
}

#[test]
fn killing_all_seen_increments_is_accepted() {
    laws::check(&Counts::<false>);
}

/// If the killed increment was combined with others before, either these die with it, or it
/// survives.
#[test]
fn killing_a_part() {
    is_rejected(&Counts::<true>, AS_USERS_DO, &[Law::Settling], 5);
}

/// Declares a type of the kernel, with its facts, the way in which it settles them, and its writes.
macro_rules! newtypes {
    ($(
        $(#[doc = $doc:literal])+
        $name:ident($subject:ident) of $value:ty, $settled:ident |$dots:ident, $settling:ident| $settle:expr;
        write |$edit:ident, $what:ident| $write:expr;
        reads $reading:ty: $read:expr;
    )+) => {
        $(
            $(#[doc = $doc])+
            #[derive(Clone, Default)]
            struct $name(Dots<$value>);

            impl Newtype for $name {
                type Inner = Dots<$value>;

                fn inner(&self) -> &Dots<$value> {
                    &self.0
                }

                fn inner_mut(&mut self) -> &mut Dots<$value> {
                    &mut self.0
                }

                fn into_inner(self) -> Dots<$value> {
                    self.0
                }

                const SETTLED: Settled = Settled::$settled;

                fn settle_facts(&mut self, $settling: &Settling) {
                    let $dots = &mut self.0;
                    $settle;
                }
            }

            impl std::fmt::Debug for $name {
                fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                    self.0.fmt(f)
                }
            }

            struct $subject;

            impl Subject for $subject {
                type State = Causal<$name>;
                type Mutation = Option<$value>;
                type Reading = $reading;

                fn mutations(&self) -> Vec<Option<$value>> {
                    vec![Some(<$value>::from(true)), Some(<$value>::from(false)), None]
                }

                fn write(&self, state: &mut Causal<$name>, hand: &mut Hand, $what: &Option<$value>) -> Delta<$name> {
                    hand.edit(state, |$edit: &mut Handle<'_, $name>| $write)
                }

                fn read(&self, state: &Causal<$name>) -> $reading {
                    $read(&state.0)
                }

                fn settle(&self, state: &mut Causal<$name>, stable: &Delta<$name>) -> bool {
                    state.settle(stable.events())
                }
            }
        )+
    };
}

newtypes! {
    /// It combines increments, but a reset names only the combined ones.
    Tally(Tallies) of i64, Combined |dots, settling| dots.fold(settling, |a, b| a.checked_add(*b));
    write |tally, what| match what {
        Some(n) => tally.inner().add(*n),
        None => tally.inner().clear(),
    };
    reads i64: |dots: &Dots<i64>| dots.values().sum();

    /// It drops settled refusals. A consent does not replace those that are dropped only here.
    Consent(Consents) of bool, Dropped |dots, settling| dots.drop_settled(settling, |dots| !is_given(dots));
    write |consent, what| match what {
        Some(gives) => consent.inner().write(*gives),
        None => consent.inner().clear(),
    };
    reads bool: is_given;

    /// It drops settled refusals. A consent is added beside them.
    Vote(Votes) of bool, Dropped |dots, settling| dots.drop_settled(settling, |dots| !is_given(dots));
    write |vote, what| match what {
        Some(gives) => vote.inner().add(*gives),
        None => vote.inner().clear(),
    };
    reads bool: is_given;
}

fn is_given(answers: &Dots<bool>) -> bool {
    !answers.is_empty() && answers.values().all(|gives| *gives)
}

#[test]
fn combining_without_clear_folded() {
    is_rejected(&Tallies, AS_USERS_DO, &[Law::Settling], 5);
}

#[test]
fn dropping_without_overwrite() {
    is_rejected(&Consents, AS_USERS_DO, &[Law::Settling], 5);
}

/// Transactions check this in debug builds, and the law kit in other builds.
#[test]
fn adding_where_facts_are_dropped() {
    let failure = std::panic::catch_unwind(|| laws::check_with(&Votes, AS_USERS_DO.0, AS_USERS_DO.1));
    if cfg!(debug_assertions) {
        let panic = failure.expect_err("a broken type was accepted");
        assert!(panic.downcast_ref::<&str>().is_some_and(|told| told.contains("kernel::Settled")));
    } else {
        assert_eq!(failure.unwrap().unwrap_err().law, Law::Settling);
    }
}
