//! Lists and trees: their facts one after the other, and then the contents as a map.
//!
//! ```text
//! fact    kind | at << 3 | time << 6      time?   item?   slot or parent?
//! time    0: none    1: one tick after that of the previous fact    2: ticks follow    3: round and ticks follow
//! dot     distance to the fact's own event << 1,   or   number of another replica << 1 | 1   id?   counter
//! ```
//!
//! The other replicas are numbered as they occur in a list, and the id follows the first time.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::facts::{FactReader, FactWriter, read_runs, runs};
use super::number::{fold, unfold};
use super::{
    BLOCK, Columns, DecodeError, DecodeErrorKind, Element, FactList, Few, Input, Output, Shape, few, shape,
    time,
};
use crate::blocks::Blocks;
use crate::causality::{Dot, ReplicaId, Ticks};
use crate::kernel::arranged::{
    Act, Arranged, ArrangedChange, At, Done, Fact, Origin, Place, Removal, Rules, Time,
};
use crate::kernel::{DotMap, DotMapChange};

/// The memory of a fact in a state, with its part of the index.
type Indexed = [u8; 640];

/// Written as its dot. A key after one of the same replica is written as the distance to that, and
/// any other key after a 0.
impl Element for Place {
    fn shape(shape: &mut Shape) {
        shape.code(shape::PLACE);
    }

    fn write(&self, out: &mut Output<'_>) {
        self.0.write(out);
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        Dot::read(input).map(Place)
    }

    fn write_key(&self, previous: Option<&Self>, out: &mut Output<'_>) {
        let Some(Place(previous)) = previous else { return self.write(out) };
        if previous.replica() == self.0.replica() {
            return out.number(self.0.counter().saturating_sub(previous.counter()));
        }
        out.put(&[0]);
        self.write(out);
    }

    fn read_key(previous: Option<&Self>, input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let Some(Place(previous)) = previous else { return Place::read(input) };
        let distance: u64 = input.number()?;
        if distance > 0 {
            let dot = Dot::new(previous.replica(), previous.counter().saturating_add(distance));
            return input.ok(dot, DecodeErrorKind::Number).map(Place);
        }
        let place = Place::read(input)?;
        input.check(place.0.replica() != previous.replica(), DecodeErrorKind::Replica)?;
        Ok(place)
    }
}

const INSERT: u8 = 0;
const MOVE: u8 = 1;
const RESTORE: u8 = 2;
const REMOVE: u8 = 3;
const EXPIRE: u8 = 4;
const SPENT: u8 = 5;
const UNDO: u8 = 6;
const WITNESS: u8 = 7;

const REMOVALS: [Removal; 3] = [Removal::Final, Removal::Kept, Removal::Withdrawal];
const ACTS: [Act; 5] = [Act::Move, Act::Insert, Act::Withdraw, Act::Trash, Act::Rescue];

/// The facts so far, on which the bytes of the next one depend.
#[derive(Default)]
struct Context {
    numbers: BTreeMap<ReplicaId, u64>,
    /// The replicas by number; only for reading.
    replicas: Vec<ReplicaId>,
    time: Option<Time>,
}

impl Context {
    fn head(&self, fact: &Fact) -> u8 {
        let kind = match fact {
            Fact::Insert { .. } => INSERT,
            Fact::Move { .. } => MOVE,
            Fact::Restore { .. } => RESTORE,
            // A removal has no slot, so these bits are free for its kind.
            Fact::Remove { kind, .. } => REMOVE | (*kind as u8) << 3,
            Fact::Expire { .. } => EXPIRE,
            Fact::Spent { .. } => SPENT,
            Fact::Undo(Some(_)) => UNDO,
            Fact::Undo(None) => WITNESS,
        };
        let at = match fact.at() {
            None => 0,
            Some(At::Top) => 1,
            Some(At::Below(_)) => 2,
            Some(At::Before(_)) => 3,
            Some(At::After(_)) => 4,
        };
        let time = match fact.time() {
            time if time == Time::default() => 0,
            time if time.round != self.time.unwrap_or_default().round => 3,
            time if Some(time.ticks) == self.time.and_then(|before| before.ticks.next()) => 1,
            _ => 2,
        };
        kind | at << 3 | time << 6
    }

    fn write(&mut self, own: Dot, fact: &Fact, out: &mut Output<'_>) {
        let head = self.head(fact);
        out.put(&[head]);
        if head >> 6 == 3 {
            out.number(fact.time().round);
        }
        match (head >> 6, self.time) {
            (2 | 3, Some(before)) => time::write(fact.time().ticks, before.ticks.millis(), out),
            (2 | 3, None) => fact.time().ticks.write(out),
            _ => {}
        }
        self.time = (head >> 6 > 0).then_some(fact.time()).or(self.time);
        if let Some(subject) = fact.subject(own).filter(|_| head & 7 != INSERT) {
            self.write_dot(own, subject, out);
        }
        if let Fact::Expire { removal } = fact {
            self.write_dot(own, *removal, out);
        }
        if let Some(At::Below(Place(dot)) | At::Before(dot) | At::After(dot)) = fact.at() {
            self.write_dot(own, dot, out);
        }
        if let Fact::Undo(Some(done)) = fact {
            write_done(done, out);
        }
    }

    fn read(&mut self, head: u8, own: Dot, input: &mut Input<'_>) -> Result<Fact, DecodeError> {
        let round = match head >> 6 {
            0 => 0,
            3 => input.number()?,
            _ => self.time.unwrap_or_default().round,
        };
        let ticks = match (head >> 6, self.time.map(|before| before.ticks)) {
            (2 | 3, Some(before)) => time::read(before.millis(), input)?,
            (2 | 3, None) => Ticks::read(input)?,
            (1, before) => input.ok(before.and_then(Ticks::next), DecodeErrorKind::Value("a time"))?,
            _ => Ticks::default(),
        };
        let time = Time { round, ticks };
        let of = if (MOVE..SPENT).contains(&(head & 7)) { self.read_dot(own, input)? } else { own };
        let at = match head >> 3 & 7 {
            _ if head & 7 == REMOVE => None,
            1 => Some(At::Top),
            2 => Some(At::Below(Place(self.read_dot(own, input)?))),
            3 => Some(At::Before(self.read_dot(own, input)?)),
            4 => Some(At::After(self.read_dot(own, input)?)),
            _ => None,
        };
        let fact = match (head & 7, at) {
            (INSERT, Some(at)) => Fact::Insert { time, at },
            (MOVE, Some(at)) => Fact::Move { of, time, at },
            (RESTORE, Some(at)) => Fact::Restore { item: Place(of), time, at },
            (REMOVE, _) => Fact::Remove { of, time, kind: REMOVALS[usize::from(head >> 3 & 7).min(2)] },
            (EXPIRE, _) => Fact::Expire { removal: of },
            (SPENT, at) => Fact::Spent { time, at },
            (UNDO, _) => Fact::Undo(Some(read_done(input)?)),
            _ => Fact::Undo(None),
        };
        // Each fact has one head, which refuses all other combinations.
        input.check(head == self.head(&fact), DecodeErrorKind::Value("a fact of a list"))?;
        self.time = (head >> 6 > 0).then_some(time).or(self.time);
        Ok(fact)
    }

    fn write_dot(&mut self, own: Dot, dot: Dot, out: &mut Output<'_>) {
        if dot.replica() == own.replica() {
            return out.number(fold(own.counter().cast_signed() - dot.counter().cast_signed()) << 1);
        }
        let next = self.numbers.len() as u64;
        let number = *self.numbers.entry(dot.replica()).or_insert(next);
        out.number(number << 1 | 1);
        if number == next {
            dot.replica().write(out);
        }
        out.number(dot.counter());
    }

    fn read_dot(&mut self, own: Dot, input: &mut Input<'_>) -> Result<Dot, DecodeError> {
        let head: u64 = input.number()?;
        if head & 1 == 0 {
            let counter = own.counter().checked_add_signed(-unfold(head >> 1));
            return input
                .ok(counter.and_then(|counter| Dot::new(own.replica(), counter)), DecodeErrorKind::Number);
        }
        if head >> 1 == self.replicas.len() as u64 {
            let id = ReplicaId::read(input)?;
            input.check(self.numbers.insert(id, head >> 1).is_none(), DecodeErrorKind::Replica)?;
            input.room::<[ReplicaId; 6]>(1)?;
            self.replicas.push(id);
        }
        let id = usize::try_from(head >> 1).ok().and_then(|number| self.replicas.get(number));
        // The replica of the event has the shorter form above, and no other.
        let id = *input.ok(id.filter(|id| **id != own.replica()), DecodeErrorKind::Replica)?;
        let counter = input.number()?;
        input.ok(Dot::new(id, counter), DecodeErrorKind::Number)
    }
}

fn write_done(Done { act, item, origin, has_emptied }: &Done, out: &mut Output<'_>) {
    out.put(&[*act as u8 | u8::from(*has_emptied) << 7]);
    item.write(out);
    origin.map(|at| ((at.parent, at.slot, at.time), (at.before, at.after, at.index))).write(out);
}

fn read_done(input: &mut Input<'_>) -> Result<Box<Done>, DecodeError> {
    input.room::<Done>(1)?;
    let head = input.byte()?;
    let act = ACTS.get(usize::from(head & 0x7F));
    let (act, item) = (*input.ok(act, DecodeErrorKind::Number)?, Place::read(input)?);
    let origin = Option::read(input)?;
    let origin = origin.map(|((parent, slot, time), (before, after, index))| Origin {
        parent,
        slot,
        time,
        before,
        after,
        index,
    });
    Ok(Box::new(Done { act, item, origin, has_emptied: head >> 7 == 1 }))
}

/// Writes the number of facts of each list, and then the facts, each block after its events.
fn write_facts<'a>(
    lists: impl ExactSizeIterator<Item = impl Iterator<Item = (Dot, &'a Fact)>> + Clone,
    writer: &mut FactWriter<'_, '_>,
) {
    runs(lists.clone().map(|facts| facts.count() as u64), writer.out);
    let (mut facts, mut context) = (lists.flatten().peekable(), Context::default());
    while facts.peek().is_some() {
        let block: Few<_> = facts.by_ref().take(BLOCK).collect();
        let dots = few(block.iter().map(|(dot, _)| writer.dot(*dot)));
        writer.dots(&dots);
        block.into_iter().for_each(|(dot, fact)| context.write(dot, fact, writer.out));
    }
}

/// Reads the facts of `n` lists, and charges a `Room` for each fact.
fn read_facts<Room>(n: usize, reader: &mut FactReader<'_, '_>) -> Result<Vec<Vec<(Dot, Fact)>>, DecodeError> {
    let sizes: Few<usize> = read_runs(n, reader.input)?;
    let mut left = sizes.iter().fold(0_usize, |sum, size| sum.saturating_add(*size));
    reader.input.allow(left as u64)?;
    reader.input.room::<Room>(left)?;
    let (mut lists, mut events, mut context) = (Vec::new(), Few::new().into_iter(), Context::default());
    for size in sizes {
        let mut facts: Vec<(Dot, Fact)> = Vec::with_capacity(size);
        while facts.len() < size {
            let Some(tag) = events.next() else {
                events = reader.events(left.min(BLOCK))?.into_iter();
                left -= events.len();
                continue;
            };
            let dot = reader.full(tag);
            reader.input.check(facts.last().is_none_or(|(last, _)| *last < dot), DecodeErrorKind::Order)?;
            facts.push((dot, context.read(reader.input.byte()?, dot, reader.input)?));
        }
        lists.push(facts);
    }
    Ok(lists)
}

/// The first byte of an event within an item. It is the head of no fact.
const WITHIN: u8 = 0xFF;

impl<R: Rules, S: Columns> Columns for Arranged<R, S> {
    fn list_facts(&self, list: &mut FactList) {
        for (dot, fact) in self.facts() {
            list.push_unsettled(dot, |out| Context::default().write(dot, fact, out));
        }
        self.contents.list_facts(list);
    }

    fn shape(shape: &mut Shape) {
        shape.code(if R::HAS_PARENTS { shape::TREE } else { shape::LIST_OF });
        S::shape(shape);
    }

    fn write_column(stores: &[&Self], writer: &mut FactWriter<'_, '_>) {
        writer.out.enter();
        write_facts(stores.iter().map(|store| store.facts()), writer);
        DotMap::write_column(&few(stores.iter().map(|store| &store.contents)), writer);
        writer.out.leave();
    }

    fn read_column(
        n: usize,
        reader: &mut FactReader<'_, '_>,
        take: &mut dyn FnMut(Self),
    ) -> Result<(), DecodeError> {
        reader.input.enter()?;
        let lists = read_facts::<Indexed>(n, reader)?;
        let is_undo = |(_, fact): &(Dot, Fact)| matches!(fact, Fact::Undo(_));
        reader
            .input
            .check(!lists.iter().flatten().any(is_undo), DecodeErrorKind::Value("a fact of a list"))?;
        // The index of a list with any facts.
        reader.input.room::<([Indexed; 3], S)>(lists.iter().filter(|facts| !facts.is_empty()).count())?;
        let mut lists = lists.into_iter();
        DotMap::read_column(n, reader, &mut |contents| {
            take(Arranged::of(lists.next().unwrap_or_default(), contents))
        })?;
        reader.input.leave();
        Ok(())
    }

    fn write_changes(changes: &[&Self::Change], writer: &mut FactWriter<'_, '_>) {
        writer.out.enter();
        write_facts(changes.iter().map(|change| change.facts.iter().map(|(dot, fact)| (*dot, fact))), writer);
        DotMap::<Place, S>::write_changes(&few(changes.iter().map(|change| &change.contents)), writer);
        writer.out.leave();
    }

    fn read_changes(
        n: usize,
        reader: &mut FactReader<'_, '_>,
        take: &mut dyn FnMut(Self::Change),
    ) -> Result<(), DecodeError> {
        reader.input.enter()?;
        let mut lists = read_facts::<[(Dot, Fact); 2]>(n, reader)?.into_iter();
        DotMap::<Place, S>::read_changes(n, reader, &mut |contents| {
            take(ArrangedChange::new(lists.next().into_iter().flatten().collect(), contents));
        })?;
        reader.input.leave();
        Ok(())
    }

    fn write_event(change: &Self::Change, out: &mut Output<'_>) {
        out.enter();
        if let Some((dot, fact)) = change.facts.only() {
            Context::default().write(*dot, fact, out);
        } else {
            out.put(&[WITHIN]);
            DotMap::<Place, S>::write_event(&change.contents, out);
        }
        out.leave();
    }

    fn read_event(dot: Dot, input: &mut Input<'_>) -> Result<Self::Change, DecodeError> {
        input.enter()?;
        let change = match input.byte()? {
            WITHIN => ArrangedChange::new(Blocks::default(), DotMap::<Place, S>::read_event(dot, input)?),
            head => {
                let fact = Context::default().read(head, dot, input)?;
                ArrangedChange::new(Blocks::one((dot, fact)), DotMapChange::default())
            }
        };
        input.leave();
        Ok(change)
    }
}
