//! The data that links can carry: its state is encoded, and its facts can be listed and compared.

use alloc::vec::Vec;

use crate::causality::{Dot, Version};
use crate::codec::{
    Codec, Columns, DecodeError, DecodeErrorKind, Element, FactList, Input, Kind, Output, Shape,
};
use crate::kernel::{
    Causal, Change, Data, Delta, Events, Full, Plain, Rest, Root, Versioned, VersionedDelta,
};
use crate::lattice::Crdt;
use crate::slices::{self, Base, Slice, Staged};

/// Data that [links](crate::sync::Link) can carry: its keys and values have a [`Codec`]. Functions
/// that are generic over such data need it as a bound; no type implements it by hand.
#[diagnostic::on_unimplemented(
    message = "a link cannot send `{Self}`, which has no binary format",
    label = "`{Self}` cannot be encoded",
    note = "for a record, write `#[derive(Codec)]` on it, inside `record!`",
    note = "for keys and values of a type of your own, declare the type inside `rejoin::element!`",
    note = "`&str` can be encoded but not decoded: write `String`"
)]
pub trait Replicated: Data<State: Portable> {}

#[diagnostic::do_not_recommend]
impl<D: Data<State: Portable>> Replicated for D {}

/// A state that can be sent, and compared with another one.
pub trait Portable: Root<Delta: PortableDelta> + Codec {
    /// Returns the facts that were removed before they arrived.
    fn ahead(&self) -> Version {
        Version::new()
    }

    /// Returns the settled events.
    fn horizon(&self) -> Version {
        Version::new()
    }

    /// True if peers that lack much reconcile single facts. Otherwise they are sent the whole
    /// state, which is as small as what they lack.
    const HAS_FACTS: bool;

    /// Returns all live facts, as if the state had settled up to `horizon`, which covers its own. A
    /// plain value has none.
    fn list_facts(&self, horizon: &Version) -> FactList;

    /// Returns those of the wanted facts that are live, as a delta that completes another state and
    /// must not be applied. A plain value is returned as a whole.
    fn facts_of(&self, wanted: &Version) -> Self::Delta;

    /// Joins with a state of which only the missing part was sent, except for its horizon.
    ///
    /// # Errors
    ///
    /// [`Full`], as for [`try_join`](Root::try_join).
    fn complete(&mut self, rest: Rest<Self::Delta>) -> Result<(), Full>;

    /// Adds the facts of a later slice of the snapshot that this state was decoded from.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the bytes are no such slice.
    fn add_slice(&mut self, _facts: &[u8]) -> Result<(), DecodeError> {
        Err(NO_SLICES)
    }

    /// Joins with a state of which all slices were sent to this one at `base`.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the slices are not those of a state.
    fn join_slices(&mut self, _base: Base, _slices: Vec<Slice>) -> Result<(), DecodeError> {
        Err(NO_SLICES)
    }
}

const NO_SLICES: DecodeError = DecodeError { at: 0, kind: DecodeErrorKind::Value("the slices of a state") };

/// A delta that can be sent.
pub trait PortableDelta: Events + Codec {
    /// Returns true if each of its events adds a fact or an unsettled deletion to a state: see
    /// [`Portable::facts_of`].
    fn only_adds(&self) -> bool;

    /// Writes the change of its only event: the body of [`Kind::Event`] after the dot.
    fn write_event(&self, out: &mut Output<'_>);

    /// Reads the change of an event.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the bytes are not what `write_event` writes.
    fn read_event(dot: Dot, input: &mut Input<'_>) -> Result<Self, DecodeError>;
}

impl<S: Columns + 'static> Portable for Causal<S> {
    fn ahead(&self) -> Version {
        self.ahead().clone()
    }

    fn horizon(&self) -> Version {
        self.horizon().clone()
    }

    const HAS_FACTS: bool = true;

    fn list_facts(&self, horizon: &Version) -> FactList {
        self.list_facts(horizon)
    }

    fn facts_of(&self, wanted: &Version) -> Delta<S> {
        self.facts_of(wanted)
    }

    fn complete(&mut self, rest: Rest<Delta<S>>) -> Result<(), Full> {
        self.complete(rest)
    }

    fn add_slice(&mut self, facts: &[u8]) -> Result<(), DecodeError> {
        slices::add_slice(self, facts)
    }

    fn join_slices(&mut self, base: Base, slices: Vec<Slice>) -> Result<(), DecodeError> {
        // The sender has left out the facts that were combined here at that time.
        self.settle(&base.horizon);
        let mut staged = Staged::new(base);
        slices.into_iter().try_for_each(|slice| staged.add(slice, false, None))?;
        let mut merge = staged.is_complete().then(|| staged.join(self).ok()).flatten().ok_or(NO_SLICES)?;
        while !merge.is_done() {
            if let Some(at) = merge.next_part(self) {
                merge.step(self, at, usize::MAX / 2, None);
            }
        }
        merge.settlement(self).into_iter().for_each(|mut settlement| _ = settlement.step(self, usize::MAX));
        Ok(())
    }
}

impl<S: Columns> PortableDelta for Delta<S> {
    fn only_adds(&self) -> bool {
        // With as many steps as events, each event has exactly one.
        let (mut only_adds, mut facts) = (self.sweeps().len() == 0, 0_u128);
        self.change().visit(&mut |step| {
            only_adds &= step.can_be_kept();
            facts += u128::from(step.len);
        });
        only_adds && facts == self.events().dot_count()
    }

    fn write_event(&self, out: &mut Output<'_>) {
        S::write_event(self.change(), out);
    }

    fn read_event(dot: Dot, input: &mut Input<'_>) -> Result<Self, DecodeError> {
        Delta::read_event(dot, input)
    }
}

impl<T: Plain + Element + 'static> Portable for Versioned<T> {
    const HAS_FACTS: bool = false;

    fn list_facts(&self, _: &Version) -> FactList {
        FactList::default()
    }

    fn facts_of(&self, wanted: &Version) -> VersionedDelta<T> {
        // A plain value cannot be taken apart by events.
        VersionedDelta { events: self.version.intersection(wanted), change: self.value.clone() }
    }

    fn complete(&mut self, rest: Rest<VersionedDelta<T>>) -> Result<(), Full> {
        // The value has everything that the other side has seen.
        let delta = VersionedDelta { events: rest.seen, change: rest.facts.change };
        <Self as Crdt>::apply(self, delta);
        Ok(())
    }
}

impl<T: Plain + Element> PortableDelta for VersionedDelta<T> {
    /// A plain value only grows.
    fn only_adds(&self) -> bool {
        true
    }

    fn write_event(&self, out: &mut Output<'_>) {
        self.change.write(out);
    }

    fn read_event(dot: Dot, input: &mut Input<'_>) -> Result<Self, DecodeError> {
        Ok(VersionedDelta { events: Version::of_one(dot), change: T::read(input)? })
    }
}

impl<T: Element> Codec for Versioned<T> {
    const KINDS: &'static [Kind] = &[Kind::State];

    fn shape(shape: &mut Shape) {
        T::shape(shape);
    }

    fn write_body(&self, out: &mut Output<'_>) {
        self.version.write(out);
        self.value.write(out);
    }

    fn read_body(_: Kind, input: &mut Input<'_>) -> Result<Self, DecodeError> {
        Ok(Versioned { version: Version::read(input)?, value: T::read(input)? })
    }
}

impl<D: Element> Codec for VersionedDelta<D> {
    const KINDS: &'static [Kind] = &[Kind::Event, Kind::Delta];

    fn kind(&self) -> Kind {
        if self.events.only().is_some() { Kind::Event } else { Kind::Delta }
    }

    fn shape(shape: &mut Shape) {
        D::shape(shape);
    }

    fn write_body(&self, out: &mut Output<'_>) {
        match self.events.only() {
            Some(dot) => dot.write(out),
            None => self.events.write(out),
        }
        self.change.write(out);
    }

    fn read_body(kind: Kind, input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let events = match kind {
            Kind::Event => Version::of_one(Dot::read(input)?),
            _ => Version::read(input)?,
        };
        // A single event has a kind of its own.
        input.check(kind == Kind::Event || events.only().is_none(), DecodeErrorKind::Kind(kind as u8))?;
        Ok(VersionedDelta { events, change: D::read(input)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Crdt, EwFlag, GCounter, Lattice, PnCounter, Replica, ReplicaId};

    type Likes = Versioned<GCounter>;

    #[test]
    fn numbered_writes_are_counted_and_joined() {
        let id = ReplicaId::from_u128(1);
        let mut likes = Replica::<GCounter>::with_id(id);
        let [one, two] = [3, 4].map(|n| likes.edit_at(0, |likes| likes.increment(n).unwrap()).delta);
        assert_eq!((likes.state().last_of(id), likes.state().get()), (2, 7));
        let mut group = one.clone();
        assert!(group.join(two) && !group.join(one));
        let mut other = Likes::default();
        assert_eq!((other.apply(group.clone()), other.apply(group)), (true, false));
        assert_eq!(&other, likes.state());
        assert!(!other.settle(&likes.state().version().clone()));
    }

    /// Only a peer that does not know better compares plain values.
    #[test]
    fn a_plain_value_is_completed_by_a_whole_one() {
        let [mut here, there] = [1, 2].map(|n| {
            let mut likes = Replica::<GCounter>::with_id(ReplicaId::from_u128(n));
            likes.edit_at(0, |likes| likes.increment(3).unwrap());
            likes.into_state()
        });
        let facts = there.facts_of(&there.version().difference(here.version()));
        assert!(facts.only_adds() && here.list_facts(Version::EMPTY).facts.is_empty());
        here.complete(Rest { seen: there.version().clone(), facts, ..Rest::default() }).unwrap();
        assert_eq!((here.get(), here.version().dot_count()), (6, 2));
    }

    #[test]
    fn bytes_of_another_value_are_refused() {
        let mut likes = Replica::<GCounter>::with_id(ReplicaId::from_u128(1));
        let delta = likes.edit_at(0, |likes| likes.increment(1).unwrap()).delta;
        assert!(Likes::decode(&likes.state().encode()).is_ok());
        let wrong = [
            Versioned::<PnCounter>::decode(&likes.state().encode()).unwrap_err().kind,
            VersionedDelta::<PnCounter>::decode(&delta.encode()).unwrap_err().kind,
        ];
        assert_eq!(wrong, [DecodeErrorKind::Type, DecodeErrorKind::Type]);
    }

    #[test]
    fn a_delta_that_replaces_or_removes_a_fact_does_more_than_add() {
        let mut flag = Replica::<EwFlag>::with_id(ReplicaId::from_u128(1));
        let deltas = [true, true, false]
            .map(|on| flag.edit_at(0, |flag| if on { flag.enable() } else { flag.disable() }).delta);
        assert_eq!(deltas.map(|delta| delta.only_adds()), [true, false, false]);
    }
}
