//! Replicas, events, times and versions as elements.

use alloc::vec::Vec;

use super::collection::read_few;
use super::roots::{read_runs, write_runs};
use super::{DecodeError, DecodeErrorKind, Element, Input, Output, Shape, shape, time};
use crate::causality::{Dot, ReplicaId, Stamp, Ticks, Version};
use crate::kernel::Anchor;

impl Element for ReplicaId {
    fn shape(shape: &mut Shape) {
        shape.code(shape::REPLICA);
    }

    fn write(&self, out: &mut Output<'_>) {
        out.replica(*self);
    }

    #[inline]
    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        input.replica()
    }
}

impl Element for Dot {
    fn shape(shape: &mut Shape) {
        shape.code(shape::DOT);
    }

    fn write(&self, out: &mut Output<'_>) {
        self.replica().write(out);
        out.number(self.counter());
    }

    #[inline]
    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let (replica, counter) = (ReplicaId::read(input)?, input.number()?);
        input.ok(Dot::new(replica, counter), DecodeErrorKind::Number)
    }
}

/// Written as a byte for the side and for whether there is an element, and then its dot.
impl Element for Anchor {
    fn shape(shape: &mut Shape) {
        shape.code(shape::ANCHOR);
    }

    fn write(&self, out: &mut Output<'_>) {
        let (side, element) = match self {
            Anchor::After(element) => (0, element),
            Anchor::Before(element) => (2, element),
        };
        out.put(&[side + u8::from(element.is_some())]);
        element.iter().for_each(|dot| dot.write(out));
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        Ok(match input.byte()? {
            0 => Anchor::After(None),
            1 => Anchor::After(Some(Dot::read(input)?)),
            2 => Anchor::Before(None),
            3 => Anchor::Before(Some(Dot::read(input)?)),
            _ => return Err(input.error(DecodeErrorKind::Value("a side of an element"))),
        })
    }
}

/// A column has a bit for each time that equals the one before, and the differences of the others.
/// A long one in a state is bit-packed.
impl Element for Ticks {
    fn shape(shape: &mut Shape) {
        shape.code(shape::TICKS);
    }

    fn write(&self, out: &mut Output<'_>) {
        match out.base_of(self.millis()) {
            Some(base) => time::write(*self, base, out),
            // A state has no base: its bytes must not depend on when it was written.
            None => out.number(self.get()),
        }
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        // Deltas and conversations have a base. States have none, so their times are absolute.
        if let Some(base) = input.base()? {
            return time::read(base, input);
        }
        let ticks: u64 = input.number()?;
        input.ok(Ticks::new(ticks), DecodeErrorKind::Value("a time"))
    }

    fn write_column<'a>(values: impl Iterator<Item = &'a Self> + Clone, out: &mut Output<'_>) {
        if out.packs(values.clone()) {
            let mut times = Vec::with_capacity(values.size_hint().0);
            values.for_each(|value| times.push(*value));
            return time::write_long(times, out);
        }
        let mut others = values.clone();
        let Some(first) = others.next() else { return };
        first.write(out);
        let pairs = values.zip(others);
        // All writes of a transaction have one time.
        bool::write_column(pairs.clone().map(|(a, b)| if a == b { &true } else { &false }), out);
        for (before, value) in pairs.filter(|(a, b)| a != b) {
            if out.is_compact() {
                time::write(*value, before.millis(), out);
            } else {
                out.signed(i128::from(value.get()) - i128::from(before.get()));
            }
        }
    }

    fn read_column(n: usize, input: &mut Input<'_>, take: &mut dyn FnMut(Self)) -> Result<(), DecodeError> {
        if input.is_packed(n) {
            return time::read_long(n, input, take);
        }
        let Some(others) = n.checked_sub(1) else { return Ok(()) };
        let mut before = Ticks::read(input)?;
        take(before);
        for is_same in read_few::<bool>(others, input)? {
            if !is_same {
                let ticks = if input.is_compact() {
                    Some(time::read(before.millis(), input)?)
                } else {
                    let more: i128 = input.signed()?;
                    u64::try_from(more.wrapping_add(before.get().into())).ok().and_then(Ticks::new)
                };
                // An equal time has its bit, and no other form.
                let ticks = ticks.filter(|ticks| *ticks != before);
                before = input.ok(ticks, DecodeErrorKind::Value("a time"))?;
            }
            take(before);
        }
        Ok(())
    }
}

impl Element for Stamp {
    fn shape(shape: &mut Shape) {
        shape.code(shape::STAMP);
    }

    fn write(&self, out: &mut Output<'_>) {
        self.time().write(out);
        self.replica().write(out);
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        Ok(Stamp::new(Ticks::read(input)?, ReplicaId::read(input)?))
    }
}

impl Element for Version {
    fn shape(shape: &mut Shape) {
        shape.code(shape::VERSION);
    }

    fn write(&self, out: &mut Output<'_>) {
        out.count(self.replicas().count());
        for replica in self.replicas() {
            replica.write(out);
            write_runs(self.runs_of(replica), out);
        }
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let n = input.count()?;
        input.check(n <= input.limits.replicas, DecodeErrorKind::Limit("replicas"))?;
        let mut version = Version::new();
        let mut last = None;
        for _ in 0..n {
            let replica = ReplicaId::read(input)?;
            // In another order, or with replicas without events, a version would have a second
            // form.
            input.check(last < Some(replica), DecodeErrorKind::Order)?;
            last = Some(replica);
            let runs = read_runs(input)?;
            input.check(!runs.is_empty(), DecodeErrorKind::Empty)?;
            version.push(replica, runs);
        }
        Ok(version)
    }
}
