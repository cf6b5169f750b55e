//! Causal states among forged deltas and states.

use std::borrow::Cow;
use std::collections::BTreeSet;

use rejoin::kernel::{ApplyError, Handle};
use rejoin::{Causal, Delta, Dot, DotStore, Identity, Lattice, Replica, ReplicaId, Version};
use serde_json::json;

use crate::forge::{self, Alive};
use crate::formats::{Format, survives, survives_in_own};
use crate::roots::Root;
use crate::source::Source;
use crate::{tamper, wire};

/// The most deltas and states that are kept. Later ones replace the first.
const MAX_KEPT: usize = 12;

/// Some writers with a common source of ids, and the deltas and states that may arrive.
struct World<R: Root, I> {
    ids: I,
    writers: Vec<Replica<R::Store>>,
    deltas: Vec<Delta<R::Store>>,
    states: Vec<Causal<R::Store>>,
    /// The dots of all honest writes.
    minted: BTreeSet<Dot>,
    now: u64,
}

pub(super) fn run<R: Root>(source: &mut Source<'_>) {
    let ids = super::ids();
    let first = Replica::with_ids(Causal::<R::Store>::default(), ids.clone());
    let second = first.fork();
    let mut world = World::<R, _> {
        ids,
        writers: vec![first, second],
        deltas: Vec::new(),
        states: Vec::new(),
        minted: BTreeSet::new(),
        now: 1,
    };
    for _ in 0..super::MAX_STEPS {
        if source.is_empty() {
            break;
        }
        world.step(source);
    }
    world.end();
}

fn keep<T>(kept: &mut Vec<T>, new: T) {
    if kept.len() == MAX_KEPT {
        kept.remove(0);
    }
    kept.push(new);
}

/// Chooses by a number below 12, however many values there are, so that a few bytes choose an
/// existing one.
fn choose<'a, T>(from: &'a [T], source: &mut Source<'_>) -> Option<&'a T> {
    let place = source.below(MAX_KEPT);
    from.get(place % from.len().max(1))
}

impl<R: Root, I: Fn() -> ReplicaId + Clone + Send + Sync + 'static> World<R, I> {
    fn step(&mut self, source: &mut Source<'_>) {
        let at = source.below(4) % self.writers.len();
        match source.byte() % 24 {
            0..=3 => self.write(at, source),
            4..=6 => {
                let delta: Delta<R::Store> = wire::decoded(&forge::delta(R::SHAPE, &self.alive(at), source));
                keep(&mut self.deltas, delta.clone());
                self.apply(at, delta);
            }
            7 | 8 => {
                let state = wire::decoded(&forge::state(R::SHAPE, &self.alive(at), source));
                self.join(at, &state, source.flip());
                keep(&mut self.states, state);
            }
            9 => self.tamper(source),
            10..=12 => {
                if let Some(delta) = choose(&self.deltas, source).cloned() {
                    self.apply(at, delta);
                }
            }
            13..=15 => {
                if let Some(state) = choose(&self.states, source).cloned() {
                    self.join(at, &state, source.flip());
                }
            }
            16 => self.group(source),
            17 => self.split(at, source),
            18 => {
                let state = self.writers[source.below(self.writers.len())].state().clone();
                self.join(at, &state, true);
            }
            19 => keep(&mut self.states, self.writers[at].state().clone()),
            20 => self.mix(source),
            21 => self.restart(at),
            22 if self.writers.len() < 4 => {
                let fork = self.writers[at].fork();
                self.writers.push(fork);
            }
            _ => {
                let _ = self.writers[at].renew_identity();
                self.edit(at, |edit| R::erase(edit));
                assert!(DotStore::is_empty(&**self.writers[at].state()), "everything was removed");
            }
        }
    }

    fn write(&mut self, at: usize, source: &mut Source<'_>) {
        let [what, value, more] = [source.byte(), source.byte(), source.byte()];
        self.now += u64::from(more / 2);
        self.edit(at, |edit| {
            R::write(edit, what, value);
            if more % 2 == 1 {
                R::write(edit, value, what);
            }
        });
    }

    /// Runs a transaction, and checks that its events are new to all replicas, and that its delta
    /// has the same effect as the writes.
    fn edit(&mut self, at: usize, write: impl FnOnce(&mut Handle<'_, R::Store>)) {
        let writer = &mut self.writers[at];
        let before = writer.state().clone();
        let delta = writer.edit_at(self.now, write).delta;
        let _ = writer.renewed();
        let replica = writer.id();
        assert!(!before.version().intersects(delta.events()) && !before.ahead().intersects(delta.events()));
        assert!(delta.events().dot_count() < 1_000);
        for dot in delta.events().dots() {
            assert_eq!(dot.replica(), replica);
            assert!(self.minted.insert(dot), "{dot} was used twice");
        }
        let mut by_delta = before;
        assert_eq!(by_delta.try_apply(delta.clone()), Ok(!delta.is_empty()));
        assert_eq!(&by_delta, writer.state(), "the delta has the effect of the writes");
        survives_in_own(&delta);
        survives_in_own(writer.state());
        keep(&mut self.deltas, delta);
    }

    /// Returns the live facts of a writer, which liars then try to kill.
    fn alive(&self, at: usize) -> Alive {
        forge::alive(R::SHAPE, &json!(self.writers[at].state()))
    }

    /// Changes some bytes of a delta or a state, and keeps the result if it can still be decoded.
    fn tamper(&mut self, source: &mut Source<'_>) {
        if source.flip() {
            let Some(delta) = choose(&self.deltas, source) else { return };
            let mut bytes = Format::Postcard.encode(delta);
            tamper::bytes(&mut bytes, source);
            if let Ok(delta) = Format::Postcard.decode_within_bounds(&bytes) {
                keep(&mut self.deltas, delta);
            }
        } else {
            let Some(state) = choose(&self.states, source) else { return };
            let mut bytes = Format::Postcard.encode(state);
            tamper::bytes(&mut bytes, source);
            if let Ok(state) = Format::Postcard.decode_within_bounds(&bytes) {
                keep(&mut self.states, state);
            }
        }
    }

    fn apply(&mut self, at: usize, delta: Delta<R::Store>) {
        let writer = &mut self.writers[at];
        if writer.version().covers(delta.events()) {
            assert_eq!(writer.try_apply(delta), Ok(false));
            return;
        }
        let mut both = writer.version().clone();
        both.union(delta.events());
        // A delta may settle only events that the writer knows afterwards.
        if !delta.sweeps().all(|sweep| both.covers(sweep.horizon())) {
            let before = writer.state().clone();
            assert_eq!(writer.try_apply(delta), Err(ApplyError::Behind));
            assert_eq!(writer.state(), &before, "a refused delta changes nothing");
            return;
        }
        assert_eq!(writer.try_apply(delta.clone()), Ok(true));
        assert_eq!(writer.version(), &both, "the events of the delta are known, and no others");
        let once = writer.state().clone();
        assert_eq!(writer.try_apply(delta), Ok(false));
        assert_eq!(writer.state(), &once);
        survives_in_own(&once);
    }

    fn join(&mut self, at: usize, state: &Causal<R::Store>, owned: bool) {
        let writer = &mut self.writers[at];
        let known = writer.version().covers(state.version()) && writer.horizon().covers(state.horizon());
        let mut both = writer.version().clone();
        both.union(state.version());
        let state = if owned { Cow::Owned(state.clone()) } else { Cow::Borrowed(state) };
        assert_eq!(writer.try_join(state.clone()), Ok(!known));
        if known {
            return;
        }
        assert_eq!(writer.version(), &both, "the events of the state are known, and no others");
        let once = writer.state().clone();
        assert_eq!(writer.try_join(state), Ok(false));
        assert_eq!(writer.state(), &once);
        survives_in_own(&once);
    }

    fn group(&mut self, source: &mut Source<'_>) {
        let Some(mut group) = choose(&self.deltas, source).cloned() else { return };
        let Some(other) = choose(&self.deltas, source).cloned() else { return };
        let is_new = !group.events().covers(other.events());
        assert_eq!(group.join(other), is_new);
        survives_in_own(&group);
        keep(&mut self.deltas, group);
    }

    /// Splits a delta into two, and checks that their join is the delta again.
    fn split(&mut self, at: usize, source: &mut Source<'_>) {
        let Some(delta) = choose(&self.deltas, source) else { return };
        let between: Version = match source.byte() % 4 {
            0 => self.writers[at].version().clone(),
            1 => wire::version(source),
            _ => choose(&self.deltas, source).map(|other| other.events().clone()).unwrap_or_default(),
        };
        let (with, without) = (delta.only(&between), delta.without(&between));
        assert!(between.covers(with.events()) && !between.intersects(without.events()));
        for (a, b) in [(&with, &without), (&without, &with)] {
            let mut both = a.clone();
            assert_eq!(both.join(b.clone()), !b.is_empty());
            assert_eq!(&both, delta);
        }
        survives_in_own(&with);
        survives_in_own(&without);
        keep(&mut self.deltas, with);
        keep(&mut self.deltas, without);
    }

    /// Lets a forged state apply a delta or join another state.
    fn mix(&mut self, source: &mut Source<'_>) {
        let Some(mut state) = choose(&self.states, source).cloned() else { return };
        if source.flip() {
            if let Some(delta) = choose(&self.deltas, source).cloned() {
                let is_new = !state.version().covers(delta.events());
                let applied = state.try_apply(delta);
                assert!(applied == Ok(is_new) || is_new && applied == Err(ApplyError::Behind));
            }
        } else if let Some(other) = choose(&self.states, source) {
            let is_new = !state.version().covers(other.version()) || !state.horizon().covers(other.horizon());
            assert_eq!(state.try_join(Cow::Borrowed(other)), Ok(is_new));
        }
        survives_in_own(&state);
        keep(&mut self.states, state);
    }

    /// Saves a writer, and resumes it.
    fn restart(&mut self, at: usize) {
        let mut writer = self.writers.remove(at);
        // Liars may have sent events with the writer's next dots. It then takes a new id, and does
        // so here, so that the id can be compared below.
        let _ = writer.renew_identity();
        let replica = writer.id();
        let (identity, state) = writer.suspend();
        survives(&identity);
        let identity: Identity =
            Format::Json.decode(&Format::Json.encode(&identity)).expect("an encoded value");
        let state: Causal<R::Store> =
            Format::Json.decode(&Format::Json.encode(&state)).expect("an encoded value");
        let mut writer = Replica::resume_with_ids(identity, state, self.ids.clone());
        assert!(writer.renew_identity().is_none(), "nothing was forgotten");
        assert_eq!(writer.id(), replica);
        self.writers.insert(at, writer);
    }

    /// Joins all writers, and checks that each can still write.
    fn end(mut self) {
        self.deltas.iter().for_each(survives);
        self.states.iter().for_each(survives);
        self.writers.iter().for_each(|writer| survives(writer.state()));
        let writers = self.writers.len();
        for (a, b) in (0..writers).flat_map(|a| (0..writers).map(move |b| (a, b))) {
            let state = self.writers[b].state().clone();
            self.join(a, &state, (a + b) % 2 == 0);
        }
        for at in 0..writers {
            let states: Vec<_> = self.writers.iter().map(|writer| writer.state().clone()).collect();
            self.edit(at, |edit| R::mark(edit));
            assert!(R::is_marked(self.writers[at].state()), "a writer reads its own write");
            let delta = self.deltas.last().expect("`edit` keeps the delta").clone();
            let mut newcomer = Causal::<R::Store>::default();
            // After a tampered state, events may count as settled that a new state does not have.
            if delta.sweeps().len() == 0 {
                assert_eq!(newcomer.try_apply(delta.clone()), Ok(true));
                assert!(R::is_marked(&newcomer), "a new state has the write too");
            }
            for other in 0..writers {
                self.apply(other, delta.clone());
                if states[other] == states[at] {
                    assert_eq!(self.writers[other].state(), self.writers[at].state());
                }
            }
            self.edit(at, |edit| R::erase(edit));
            assert!(DotStore::is_empty(&**self.writers[at].state()), "everything was removed");
            assert!(!format!("{:?}", self.writers[at]).is_empty());
        }
    }
}
