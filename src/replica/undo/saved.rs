//! The binary format of an undo log.
//!
//! ```text
//! window, limit, whether registers return over later writes, day, its source   steps to undo   steps to redo   successors
//! step          its events, and its inverse as a delta
//! successors    runs of events, with the first ones of those that stand for them
//! ```

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::{Config, Inverse, MAX_SUCCESSORS, UndoLog};
use crate::causality::{Dot, Version};
use crate::codec::{Codec, Columns, DecodeError, DecodeErrorKind, Element, Input, Kind, Output, Shape};
use crate::kernel::{Change, Delta, Successors};

/// Store it with the state and the [`Identity`](crate::Identity), in one atomic write.
impl<S: Columns + 'static> Codec for UndoLog<S> {
    const KINDS: &'static [Kind] = &[Kind::Value];

    fn shape(shape: &mut Shape) {
        shape.name("UndoLog");
        S::shape(shape);
    }

    fn write_body(&self, out: &mut Output<'_>) {
        let Config { window, limit, goes_over_others } = self.config;
        out.number(window);
        out.count(limit);
        goes_over_others.write(out);
        out.number(self.day);
        self.has_system_time.write(out);
        out.count(self.to_undo.len());
        self.to_undo.iter().for_each(|inverse| write(inverse, out));
        out.count(self.to_redo.len());
        self.to_redo.iter().for_each(|inverse| write(inverse, out));
        self.successors.for_inverses(self.inverses()).runs.write(out);
    }

    fn read_body(_: Kind, input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let (window, limit) = (input.number()?, input.number()?);
        let config = Config { window, limit, goes_over_others: bool::read(input)? };
        let (day, has_system_time) = (input.number()?, bool::read(input)?);
        let (to_undo, to_redo) = (read_all(input)?, read_all(input)?);
        let runs = BTreeMap::<Dot, (u64, Dot)>::read(input)?;
        // The runs may be forged, and must not go beyond the greatest counter.
        let is_run = |first: Dot, len: u64| {
            len > 0 && first.counter().checked_add(len).is_some_and(|end| end <= Dot::MAX_COUNTER + 1)
        };
        let are_runs = runs.iter().all(|(old, (len, new))| is_run(*old, *len) && is_run(*new, *len));
        input.check(are_runs, DecodeErrorKind::Number)?;
        // Otherwise the search for the event that stands for another one might not end.
        let old = Version::from_runs(runs.iter().map(|(old, (len, _))| (*old, *len)));
        let new = Version::from_runs(runs.values().map(|(len, new)| (*new, *len)));
        input.check(!old.intersects(&new), DecodeErrorKind::Twice)?;
        Ok(UndoLog {
            to_undo: to_undo.into(),
            to_redo,
            max_successors: MAX_SUCCESSORS.max(2 * runs.len()),
            successors: Successors { runs },
            config,
            last_edit: None,
            day,
            has_system_time,
            has_expired: false,
        })
    }
}

fn write<S: Columns>(inverse: &Inverse<S>, out: &mut Output<'_>) {
    inverse.events.write(out);
    let mut events = Version::new();
    inverse.change.visit(&mut |step| step.insert_into(&mut events));
    // An inverse has the form of a delta, and is written as one.
    Delta::<S> { events, change: inverse.change.clone(), ..Delta::default() }.write_part(out);
}

fn read_all<S: Columns>(input: &mut Input<'_>) -> Result<Vec<Inverse<S>>, DecodeError> {
    let n = input.count()?;
    input.room::<Inverse<S>>(n)?;
    let read = |_| {
        let events = Version::read(input)?;
        Ok(Inverse { events, change: Delta::<S>::read_part(input)?.change })
    };
    (0..n).map(read).collect()
}
