//! Replicas, the events that each knows, and the laws between them.

mod settling;

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::event_set::EventSet;
use super::ids::Ids;
use super::story::{Line, name};
use super::values::{
    Verdict, algebra, alike, apply, broken, joined, meets_specification, reports_growth, require,
};
use super::{Event, Failure, Hand, Known, Law, Subject};
use crate::lattice::{Crdt, Lattice, OpBased};

pub(super) type Delta<S> = <<S as Subject>::State as Crdt>::Delta;

/// The maximum number of events for which the specification is checked after every step, and not
/// only at the end: its time may grow with their square.
const SPECIFIED_AT_EVERY_STEP: usize = 64;

/// A state, and the events in it.
#[derive(Clone, Debug, Default)]
pub(super) struct Informed<T> {
    pub(super) state: T,
    pub(super) knows: EventSet,
}

pub(super) struct World<'s, S: Subject> {
    subject: &'s S,
    ids: Ids,
    /// The number of replicas at the start. Later ones write once.
    founders: usize,
    replicas: Vec<Informed<S::State>>,
    hands: Vec<Hand>,
    events: Vec<Event<S::Mutation>>,
    deltas: Vec<Delta<S>>,
    snapshots: Vec<Informed<S::State>>,
    /// All states that occurred, one for each set of events.
    met: Vec<Informed<S::State>>,
    story: Vec<Line>,
}

impl<'s, S: Subject> World<'s, S> {
    pub(super) fn new(subject: &'s S, founders: usize, ids: Ids) -> Self {
        let mut world = World {
            subject,
            ids,
            founders,
            replicas: Vec::new(),
            hands: Vec::new(),
            events: Vec::new(),
            deltas: Vec::new(),
            snapshots: Vec::new(),
            met: Vec::new(),
            story: Vec::new(),
        };
        (0..founders).for_each(|_| world.add_replica());
        world
    }

    fn add_replica(&mut self) {
        self.hands.push(Hand::new(self.ids.id(self.replicas.len())));
        self.replicas.push(Informed::default());
    }

    /// Returns the number of replicas to choose from.
    pub(super) fn replicas(&self) -> usize {
        self.founders
    }

    /// Returns the number of events to deliver.
    pub(super) fn events(&self) -> usize {
        self.events.len()
    }

    fn alike(&self, law: Law, left: &S::State, right: &S::State) -> Verdict {
        alike(self.subject, law, left, right)
    }

    fn same_bytes(&self, left: &S::State, right: &S::State) -> Verdict {
        require(Law::SameBytes, &self.subject.encode(left), &self.subject.encode(right))
    }

    /// Does several mutations in a row on one replica, while its clock stands still.
    pub(super) fn write(&mut self, who: usize, row: &[S::Mutation], now: u64) -> Verdict {
        let (first, before) = (self.events.len(), self.replicas[who].clone());
        // The mutations of a row know each other, so the first one decides for all.
        let well_informed = self.is_closed(&before.knows);
        self.hands[who].set_clock(now);
        row.iter().for_each(|mutation| self.mutate(who, mutation, well_informed));
        self.story.push(Line::Does(who, first..self.events.len()));

        let after = &self.replicas[who].state;
        self.alike(Law::Inflates, after, &joined(after, &before.state))?;
        let (mut by_deltas, mut again) = (before.state, after.clone());
        for delta in &self.deltas[first..] {
            apply(&mut by_deltas, delta.clone())?;
        }
        self.alike(Law::DeltaIsMutation, after, &by_deltas)?;
        // The replica has these events already, so their deltas must change nothing.
        let applied = self.deltas[first..].iter().filter(|delta| again.apply((*delta).clone())).count();
        if let Err(broken) = self.same_again(after, applied > 0, &again) {
            self.story.push(Line::ReceivesAgain(who));
            return Err(broken);
        }
        self.look_at(who)
    }

    /// Records a mutation as the latest event.
    fn mutate(&mut self, who: usize, mutation: &S::Mutation, well_informed: bool) {
        let (hand, me) = (&mut self.hands[who], &mut self.replicas[who]);
        self.deltas.push(self.subject.write(&mut me.state, hand, mutation));
        // An event is not among those that its writer knew.
        let (replica, now, knew) = (hand.replica(), hand.now(), me.knows.clone());
        me.knows.insert(self.events.len());
        self.events.push(Event { mutation: mutation.clone(), by: who, replica, now, knew, well_informed });
    }

    /// Adds a newcomer for each mutation, which does it without having received anything, and
    /// merges the replica with all newcomers.
    pub(super) fn welcome(&mut self, who: usize, row: &[S::Mutation]) -> Verdict {
        let (first, mut by_deltas) = (self.events.len(), self.replicas[who].state.clone());
        for mutation in row {
            self.add_replica();
            // A newcomer knows nothing, so nothing is missing from what it knows.
            self.mutate(self.replicas.len() - 1, mutation, true);
        }
        self.story.push(Line::Welcomes(who, first..self.events.len()));
        for newcomer in self.replicas.len() - row.len()..self.replicas.len() {
            let Informed { state, knows } = self.replicas[newcomer].clone();
            self.replicas[who].state.join(state);
            self.replicas[who].knows.union(&knows);
        }
        // In reverse, so that the order differs from that of the merges.
        for delta in self.deltas[first..].iter().rev() {
            by_deltas.apply(delta.clone());
        }
        self.alike(Law::SameEventsSameState, &self.replicas[who].state, &by_deltas)?;
        self.look_at(who)
    }

    /// Delivers events to a replica, grouped into one delta.
    pub(super) fn deliver(&mut self, who: usize, events: &[usize]) -> Verdict {
        self.story.push(Line::Receives(who, events.to_vec()));
        let group = self.group(events);
        self.apply_delta(who, events, group)
    }

    /// Delivers an event to a replica after grouping it with another one and splitting it off
    /// again.
    pub(super) fn deliver_out_of(&mut self, who: usize, event: usize, other: usize) -> Verdict {
        let group = self.group(&[event, other]);
        let Some(delta) = self.subject.only(&group, &self.deltas[event]) else {
            // The type cannot split a group, so all of it arrives.
            return self.deliver(who, &[event, other]);
        };
        self.story.push(Line::ReceivesOutOf(who, event, other));
        self.apply_delta(who, &[event], delta)
    }

    fn group(&self, events: &[usize]) -> Delta<S> {
        let mut group = Delta::<S>::default();
        for event in events {
            group.join(self.deltas[*event].clone());
        }
        group
    }

    fn apply_delta(&mut self, who: usize, events: &[usize], delta: Delta<S>) -> Verdict {
        let replica = &mut self.replicas[who];
        apply(&mut replica.state, delta.clone())?;
        events.iter().for_each(|event| replica.knows.insert(*event));
        let once = &self.replicas[who].state;
        let mut twice = once.clone();
        let grew = twice.apply(delta);
        self.same_again(once, grew, &twice)?;
        self.look_at(who)
    }

    /// Checks that a second arrival changes nothing and returns false.
    fn same_again(&self, once: &S::State, grew: bool, twice: &S::State) -> Verdict {
        if grew {
            return broken(Law::Idempotent, format!("it returned true\nonce:  {once:?}\ntwice: {twice:?}"));
        }
        self.alike(Law::Idempotent, once, twice)
    }

    pub(super) fn keep(&mut self, who: usize) {
        self.story.push(Line::Keeps(who));
        self.snapshots.push(self.replicas[who].clone());
    }

    /// Merges a replica with another one.
    pub(super) fn merge(&mut self, who: usize, other: usize) -> Verdict {
        let state = self.replicas[other].clone();
        self.merge_with(who, &state, name(other))
    }

    /// Merges a replica with an old copy, if there is one.
    pub(super) fn merge_old(&mut self, who: usize, choice: usize) -> Verdict {
        // Without a snapshot, `max` avoids a remainder by 0.
        let Some(old) = self.snapshots.get(choice % self.snapshots.len().max(1)).cloned() else {
            return Ok(());
        };
        self.merge_with(who, &old, "an old copy".to_string())
    }

    fn merge_with(&mut self, who: usize, other: &Informed<S::State>, what: String) -> Verdict {
        self.story.push(Line::Merges(who, what));
        let before = self.replicas[who].state.clone();
        let mine = &mut self.replicas[who];
        let grew = mine.state.join(other.state.clone());
        mine.knows.union(&other.knows);
        let merged = &self.replicas[who].state;
        reports_growth(&before, grew, merged)?;
        self.alike(Law::Commutative, merged, &joined(&other.state, &before))?;
        for part in [&other.state, &before] {
            self.alike(Law::UpperBound, merged, &joined(merged, part))?;
        }
        self.look_at(who)
    }

    pub(super) fn save_and_load(&mut self, who: usize) -> Verdict {
        let Some(loaded) = self.subject.save_and_load(&self.replicas[who].state) else { return Ok(()) };
        self.story.push(Line::Loads(who));
        let saved = &self.replicas[who].state;
        self.alike(Law::RoundTrip, saved, &loaded)?;
        self.same_bytes(saved, &loaded)?;
        // The replica continues with the loaded state, so later steps show what it may have lost.
        self.replicas[who].state = loaded;
        Ok(())
    }

    /// Checks the laws that hold for a replica at any time: its state and reading follow from its
    /// events.
    fn look_at(&mut self, who: usize) -> Verdict {
        let Informed { state, knows } = &self.replicas[who];
        // One state is kept for each set of events, and all others with these events must be equal
        // to it.
        if let Some(twin) = self.met.iter().find(|other| other.knows == *knows) {
            self.alike(Law::SameEventsSameState, &twin.state, state)?;
            self.same_bytes(&twin.state, state)?;
        } else {
            if self.events.len() <= SPECIFIED_AT_EVERY_STEP {
                self.specified(state, knows)?;
            }
            self.met.push(self.replicas[who].clone());
        }
        Ok(())
    }

    /// Returns true if the set has everything that happened before one of its events, and each
    /// writer's knowledge had that too. (A removal by a writer that lacks earlier events removes
    /// less than what happened before it. Textbooks that assume causal delivery do not specify that
    /// case.)
    fn is_closed(&self, knows: &EventSet) -> bool {
        knows.iter().map(|event| &self.events[event]).all(|e| e.well_informed && e.knew.is_subset(knows))
    }

    fn specified(&self, state: &S::State, knows: &EventSet) -> Verdict {
        let events = Known { all: &self.events, known: knows };
        if self.is_closed(knows) { meets_specification(self.subject, state, &events) } else { Ok(()) }
    }

    /// Delivers everything in every way, and checks the algebra on states and deltas of this
    /// history.
    pub(super) fn end(&mut self) -> Verdict {
        // A step is in the story only while it may break a law.
        self.story.push(Line::Everything);
        self.deliver_everything()?;
        self.story.pop();

        self.story.push(Line::MergesInAnyOrder);
        // All triples of the samples are merged, so there are few.
        let samples: Vec<S::State> = self.met.iter().rev().take(4).map(|other| other.state.clone()).collect();
        algebra(&samples, |law, left, right| self.alike(law, left, right))?;
        self.story.pop();
        self.groups()?;
        self.settle()
    }

    fn deliver_everything(&self) -> Verdict {
        let mut by_state = S::State::default();
        for replica in &self.replicas {
            by_state.join(replica.state.clone());
        }
        // Events that only a crashed replica had are in none of the states.
        for delta in &self.deltas {
            by_state.apply(delta.clone());
        }
        let (mut forward, mut backward, mut grouped) = <(S::State, S::State, S::State)>::default();
        let mut group = Delta::<S>::default();
        // One state receives the events in order, and another one in reverse.
        for (delta, op) in self.deltas.iter().zip(self.deltas.iter().rev()) {
            forward.apply(delta.clone());
            backward.effect(op.clone());
            group.join(delta.clone());
        }
        grouped.apply(group);
        for other in [&forward, &backward, &grouped] {
            self.alike(Law::SameEventsSameState, &by_state, other)?;
            self.same_bytes(&by_state, other)?;
        }
        self.specified(&by_state, &(0..self.events.len()).collect())
    }

    /// Deltas are a lattice as well: however the latest ones are grouped, the group has the same
    /// effect as the deltas one by one, even if some of it has arrived before.
    fn groups(&mut self) -> Verdict {
        let latest: Vec<usize> = (0..self.events.len()).rev().take(3).collect();
        // With fewer than three events, the last one is in the group several times, which must do
        // no harm.
        let [Some(a), Some(b), Some(c)] = [0, 1, 2].map(|n| latest.get(n).or(latest.last())) else {
            return Ok(());
        };
        let [a, b, c] = [a, b, c].map(|event| &self.deltas[*event]);
        let (ab, bc) = (joined(a, b), joined(b, c));
        let ways = [
            ("the first and a group of the others", joined(a, &bc)),
            ("the last and a group of the others", joined(c, &ab)),
            ("two groups that share a part", joined(&ab, &bc)),
            ("all of them and an empty one", joined(&joined(&ab, c), &Delta::<S>::default())),
        ];
        for (how, group) in ways {
            if let Err(broken) = self.does_as_its_parts(group, [a, b, c]) {
                self.story.push(Line::Groups(latest, how));
                return Err(broken);
            }
        }
        Ok(())
    }

    fn does_as_its_parts(&self, mut group: Delta<S>, parts: [&Delta<S>; 3]) -> Verdict {
        // A receiver may have a part of the group already.
        for has in [None, Some(parts[0]), Some(parts[2])] {
            let mut one_by_one = S::State::default();
            if let Some(delta) = has {
                one_by_one.apply(delta.clone());
            }
            let mut at_once = one_by_one.clone();
            at_once.apply(group.clone());
            for delta in parts {
                one_by_one.apply(delta.clone());
            }
            self.alike(Law::SameEventsSameState, &one_by_one, &at_once)?;
        }
        if parts.iter().any(|part| group.join((*part).clone())) {
            return broken(
                Law::ReportsGrowth,
                "joining a part of the group to it again has returned true".to_string(),
            );
        }
        Ok(())
    }

    /// Returns the states of replicas with any events, one for each set of events.
    pub(super) fn into_states(self) -> Vec<S::State> {
        self.met.into_iter().map(|other| other.state).collect()
    }

    pub(super) fn fail(&self, (law, seen): (Law, String)) -> Failure {
        // There can be hundreds of newcomers, each with one mutation.
        let readings = self.replicas[..self.founders].iter().map(|replica| self.subject.read(&replica.state));
        let readings = readings.enumerate().map(|(n, reading)| format!("{} reads {reading:?}", name(n)));
        let seen = core::iter::once(seen).chain(readings).collect::<Vec<_>>().join("\n");
        // Small ids are usual, so the story does not mention them.
        let ids = (self.ids != Ids::Small).then_some(self.ids.to_string());
        let story =
            ids.into_iter().chain(self.story.iter().map(|line| line.describe(&self.events))).collect();
        Failure { law, story, seen }
    }
}
