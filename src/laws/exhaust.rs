//! A search through every history up to a bound.
//!
//! By the laws, a state is a function of the events that its replica knows. So the search does not
//! go through the orders in which replicas meet. A *history* only says what was done, by which
//! replica, and knowing which events. In each history, every pair of possible states meets once.
//! Any merge and any delivery, of any old copy, is one of these meetings.
//!
//! A meeting of two replicas that know only a part of the history also belongs to a shorter
//! history, which was searched before. So only meetings that involve the whole history take place
//! here.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::event_set::EventSet;
use super::story::{name, title};
use super::values::{Verdict, alike, meets_specification, reads, reports_growth, require};
use super::world::Delta;
use super::{Event, Failure, Hand, Known, Law, Subject};
use crate::causality::ReplicaId;
use crate::lattice::{Crdt, Lattice};

/// The bounds of [`exhaust`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scope {
    /// The number of replicas.
    pub replicas: usize,
    /// The maximum number of mutations in a history.
    pub updates: usize,
    /// True if single deltas travel, in any order and with losses, so a replica may know any set of
    /// events. Otherwise whole states travel, and a replica that knows an event knows all that
    /// happened before it.
    pub deltas: bool,
}

/// The extent of a search by [`exhaust`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Explored {
    /// The number of histories.
    pub histories: usize,
    /// The number of meetings, of two replicas that know parts of one history.
    pub meetings: usize,
}

/// Searches every history within `scope`, merges all pairs of states in it, and checks the laws.
///
/// Concurrent steps have no order. Replicas are interchangeable except for their ids, which are
/// tried in ascending and in descending order.
///
/// ```
/// use rejoin::laws::{self, Hand, Scope, Subject};
/// use rejoin::{Causal, Delta, EwFlag};
///
/// struct Flags;
///
/// impl Subject for Flags {
///     type State = Causal<EwFlag>;
///     type Mutation = bool;
///     type Reading = bool;
///
///     fn mutations(&self) -> Vec<bool> {
///         vec![true, false]
///     }
///     fn write(&self, flag: &mut Causal<EwFlag>, hand: &mut Hand, on: &bool) -> Delta<EwFlag> {
///         hand.edit(flag, |flag| if *on { flag.enable() } else { flag.disable() })
///     }
///     fn read(&self, flag: &Causal<EwFlag>) -> bool {
///         flag.is_enabled()
///     }
/// }
///
/// let explored = laws::exhaust(&Flags, Scope { replicas: 2, updates: 3, deltas: true }).unwrap();
/// assert!(explored.meetings > explored.histories);
/// ```
///
/// # Errors
///
/// The first broken law; no shorter history breaks one.
///
/// # Panics
///
/// If the scope has more than 16 updates.
pub fn exhaust<S: Subject>(subject: &S, scope: Scope) -> Result<Explored, Failure> {
    assert!(scope.updates <= 16, "more than 16 updates cannot be searched in a useful time");
    let ids = |n: usize| ReplicaId::from_u128(n as u128 + 1);
    let ascending: Vec<ReplicaId> = (0..scope.replicas).map(ids).collect();
    let descending: Vec<ReplicaId> = (0..scope.replicas).rev().map(ids).collect();
    let mut explored = Explored::default();
    // Shorter histories come first, so the story of the first broken law is the shortest one.
    for updates in 0..=scope.updates {
        // Ids break ties between concurrent events, so a mistake may show in one of the two orders
        // only.
        for ids in [&ascending, &descending] {
            let mut search = Search::new(subject, ids, scope.deltas);
            let found = search.extend(updates);
            found.map_err(|(law, seen)| Failure { law, story: search.story(), seen })?;
            explored.histories += search.explored.histories;
            explored.meetings += search.explored.meetings;
        }
    }
    Ok(explored)
}

/// A set of events, as bits: what a replica knows.
type Part = usize;

/// A history, and the states of the replicas that know parts of it.
struct Search<'a, S: Subject> {
    subject: &'a S,
    mutations: Vec<S::Mutation>,
    ids: &'a [ReplicaId],
    deltas_travel: bool,
    events: Vec<Event<S::Mutation>>,
    /// For each event, the events that its writer knew.
    knew: Vec<Part>,
    deltas: Vec<Delta<S>>,
    /// For each event, the hand of its writer after it.
    hands: Vec<Hand>,
    /// The states by known part; `None` if no replica can know exactly that part.
    known: Vec<Option<Informed<S>>>,
    /// The last meeting, for the report if it breaks a law.
    scene: String,
    explored: Explored,
}

/// A replica that knows a part of the history.
struct Informed<S: Subject> {
    /// The state after one event at a time.
    one_by_one: S::State,
    /// The reading of that state.
    reads: S::Reading,
    /// The state after all events at once.
    at_once: S::State,
    group: Delta<S>,
}

impl<'a, S: Subject> Search<'a, S> {
    fn new(subject: &'a S, ids: &'a [ReplicaId], deltas_travel: bool) -> Self {
        let nobody = Informed {
            one_by_one: S::State::default(),
            reads: subject.read(&S::State::default()),
            at_once: S::State::default(),
            group: Delta::<S>::default(),
        };
        Search {
            subject,
            mutations: subject.mutations(),
            ids,
            deltas_travel,
            events: Vec::new(),
            knew: Vec::new(),
            deltas: Vec::new(),
            hands: Vec::new(),
            known: Vec::from([Some(nobody)]),
            scene: String::new(),
            explored: Explored::default(),
        }
    }

    /// Searches all histories with up to `updates` more events.
    fn extend(&mut self, updates: usize) -> Verdict {
        if updates == 0 {
            return self.look();
        }
        // Replicas that have not written yet are interchangeable.
        let active = self.events.iter().map(|event| event.by + 1).max().unwrap_or(0);
        for who in 0..self.ids.len().min(active + 1) {
            for knows in 0..self.known.len() {
                // Parts that no replica can know have no state.
                if self.known[knows].is_some() && self.comes_next(who, knows) {
                    for kind in 0..self.mutations.len() {
                        self.write(who, knows, kind)?;
                        self.extend(updates - 1)?;
                        self.take_back();
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns true if a replica that knows `knows` may write the next event. This selects one of
    /// the orders in which a history can be written down: the smaller replica's event comes first
    /// if two are concurrent.
    fn comes_next(&self, who: usize, knows: Part) -> bool {
        // A replica knows its own events, and whatever it knew when it wrote them.
        let mut own = (0..self.events.len()).filter(|n| self.events[*n].by == who);
        let forgets_nothing = own.all(|n| includes(knows, self.knew[n] | 1 << n));
        let since = (0..self.events.len()).rev().take_while(|n| !contains(knows, *n));
        forgets_nothing && since.into_iter().all(|n| self.events[n].by < who)
    }

    fn write(&mut self, who: usize, knows: Part, kind: usize) -> Verdict {
        let (event, mutation) = (self.events.len(), self.mutations[kind].clone());
        let before = self.known[knows].as_ref().map_or_default(|known| known.one_by_one.clone());
        let previous = self.events.iter().rposition(|event| event.by == who);
        // A replica continues with the clock of its last event.
        let mut hand = previous.map_or_else(|| Hand::new(self.ids[who]), |n| self.hands[n].duplicate());
        let mut after = before.clone();
        let delta = self.subject.write(&mut after, &mut hand, &mutation);
        self.events.push(Event {
            mutation,
            by: who,
            replica: self.ids[who],
            now: 0,
            knew: members(knows).collect(),
            well_informed: self.is_closed(knows),
        });
        self.knew.push(knows);
        self.deltas.push(delta.clone());
        self.hands.push(hand);

        self.scene = String::new();
        let mut joined = after.clone();
        joined.join(before.clone());
        alike(self.subject, Law::Inflates, &after, &joined)?;
        self.scene = "a replica in the same state receives it".to_string();
        let mut by_delta = before;
        by_delta.apply(delta.clone());
        alike(self.subject, Law::DeltaIsMutation, &after, &by_delta)?;

        // The parts are numbered by the bits of their events. So the parts with the new event
        // follow those without it, in the same order.
        for rest in 0..self.known.len() {
            // Where whole states travel, the new event comes with all events that its writer knew.
            let before = self.known[rest].as_ref().filter(|_| self.deltas_travel || includes(rest, knows));
            let informed = before.map(|known| {
                let mut one_by_one = known.one_by_one.clone();
                one_by_one.apply(delta.clone());
                let mut group = delta.clone();
                group.join(known.group.clone());
                let mut at_once = S::State::default();
                at_once.apply(group.clone());
                Informed { reads: self.subject.read(&one_by_one), one_by_one, at_once, group }
            });
            self.known.push(informed);
        }
        // The writer's own state stands for its part: a mutation has made it, and not a delta.
        if let Some(author) = &mut self.known[knows | 1 << event] {
            author.reads = self.subject.read(&after);
            author.one_by_one = after;
        }
        Ok(())
    }

    fn take_back(&mut self) {
        // Each event doubles the number of parts.
        self.known.truncate(self.known.len() / 2);
        self.events.pop();
        self.knew.pop();
        self.deltas.pop();
        self.hands.pop();
    }

    /// Merges all pairs of states that involve the whole history.
    fn look(&mut self) -> Verdict {
        self.explored.histories += 1;
        // A part has a bit for each event, so the last one has all events.
        let whole: Part = self.known.len() - 1;
        for here in 0..=whole {
            let Some(me) = &self.known[here] else { continue };
            if self.past(here) == whole {
                self.scene = format!(
                    "a replica receives {} one by one, and another one all at once",
                    self.titles(here)
                );
                alike(self.subject, Law::SameEventsSameState, &me.one_by_one, &me.at_once)?;
                self.specified(here, &me.one_by_one)?;
            }
            for there in 0..=whole {
                let both = here | there;
                if self.past(both) != whole {
                    continue;
                }
                let (Some(other), Some(expected)) = (&self.known[there], &self.known[both]) else { continue };
                self.explored.meetings += 1;
                self.scene = format!(
                    "a replica that knows {} meets one that knows {}",
                    self.titles(here),
                    self.titles(there)
                );
                let mut merged = me.one_by_one.clone();
                let grew = merged.join(other.at_once.clone());
                arrived(self.subject, &me.one_by_one, grew, &merged, expected)?;

                let mut receiver = me.at_once.clone();
                let grew = receiver.apply(other.group.clone());
                arrived(self.subject, &me.at_once, grew, &receiver, expected)?;
            }
            for (event, delta) in self.deltas.iter().enumerate() {
                let both = here | 1 << event;
                if let Some(expected) = &self.known[both]
                    && self.past(both) == whole
                {
                    self.scene = format!(
                        "a replica that knows {} receives {}",
                        self.titles(here),
                        self.titles(1 << event)
                    );
                    let mut receiver = me.one_by_one.clone();
                    let grew = receiver.apply(delta.clone());
                    arrived(self.subject, &me.one_by_one, grew, &receiver, expected)?;
                }
            }
        }
        Ok(())
    }

    fn specified(&self, part: Part, state: &S::State) -> Verdict {
        let known: EventSet = members(part).collect();
        let known = Known { all: &self.events, known: &known };
        if self.is_closed(part) { meets_specification(self.subject, state, &known) } else { Ok(()) }
    }

    /// As [`World::is_closed`](super::world::World::is_closed).
    fn is_closed(&self, part: Part) -> bool {
        members(part).all(|n| self.events[n].well_informed && includes(part, self.knew[n]))
    }

    /// Returns a part and all events that happened before it.
    fn past(&self, part: Part) -> Part {
        // Events are numbered in an order in which they happened.
        (0..self.events.len())
            .rev()
            .fold(part, |past, n| if contains(past, n) { past | self.knew[n] } else { past })
    }

    fn titles(&self, part: Part) -> String {
        let titles: Vec<String> = members(part).map(|event| title(&self.events, event)).collect();
        if titles.is_empty() { "nothing".to_string() } else { titles.join(" and ") }
    }

    fn story(&self) -> Vec<String> {
        let mut story = Vec::new();
        for (n, event) in self.events.iter().enumerate() {
            let previous = (0..n).rev().find(|n| self.events[*n].by == event.by);
            let knew = previous.map_or(0, |n| self.knew[n] | 1 << n);
            // The replica has received something since its last event.
            if self.knew[n] != knew {
                story.push(format!("{} receives {}", name(event.by), self.titles(self.knew[n] & !knew)));
            }
            story.push(format!("{} does {:?}", name(event.by), event.mutation));
        }
        story.extend(Some(self.scene.clone()).filter(|scene| !scene.is_empty()));
        story
    }
}

/// Checks the state of a replica that has received something, and the returned bool.
fn arrived<S: Subject>(
    subject: &S,
    before: &S::State,
    grew: bool,
    after: &S::State,
    expected: &Informed<S>,
) -> Verdict {
    require(Law::SameEventsSameState, &expected.one_by_one, after)?;
    reads(subject, Law::SameEventsSameState, after, &expected.reads)?;
    reports_growth(before, grew, after)
}

fn contains(part: Part, event: usize) -> bool {
    part >> event & 1 == 1
}

fn includes(part: Part, other: Part) -> bool {
    other & !part == 0
}

fn members(part: Part) -> impl Iterator<Item = usize> {
    // `exhaust` refuses longer histories.
    (0..16).filter(move |event| contains(part, *event))
}
