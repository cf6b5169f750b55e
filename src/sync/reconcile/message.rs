//! The messages of a reconciliation.

use alloc::vec::Vec;

use super::estimate::Estimator;
use crate::causality::Version;
use crate::codec::{Codec, DecodeError, DecodeErrorKind, Element, Input, Output};

/// A message of a reconciliation. `D` is the delta type of the states.
#[derive(Debug)]
pub(crate) enum Message<D> {
    /// The question of the asker.
    Ask(Ask),
    /// The answer of the server.
    Answer(Answer<D>),
    /// The cells do not suffice: send another table.
    More,
    /// The cells of another table.
    Cells(Vec<u8>),
    /// Send the whole state instead, because most facts differ or the cells do not lead to a
    /// solution. `ahead` are the facts that were removed here before they arrived.
    Whole { ahead: Version },
    /// Ask again at this horizon, because the server has settled more.
    Again(Version),
    /// Confirm a difference: the sorted numbers of the facts that only one side lists, and a sum as
    /// in [`Solved`].
    Check { items: Vec<u64>, sum: u64 },
    /// The difference is confirmed.
    Checked,
    /// The difference is known.
    Solved(Solved<D>),
}

#[derive(Debug)]
pub(crate) struct Ask {
    pub(super) salt: u64,
    pub(super) ahead: Version,
    /// The horizon at which the asker lists its facts.
    pub(in crate::sync) horizon: Version,
    pub(super) estimator: Estimator,
}

#[derive(Debug)]
pub(crate) struct Answer<D> {
    /// True if this side has live facts that it does not list.
    pub(super) hides: bool,
    pub(super) ahead: Version,
    /// The sum of the hashes of this side's facts of common events.
    pub(super) sum: u64,
    pub(super) cells: Vec<u8>,
    /// The facts here that are new to the other side.
    pub(super) facts: D,
}

#[derive(Debug)]
pub(crate) struct Solved<D> {
    /// The numbers of the other side's facts that were removed here, sorted.
    pub(super) gone: Vec<u64>,
    /// The sum of the hashes, with their values, of the common facts that are live on both sides.
    pub(super) sum: u64,
    /// The facts here that are new to the other side.
    pub(super) facts: D,
}

impl<D> Message<D> {
    /// Returns the number of version intervals in the message, which are held for a while.
    pub(in crate::sync) fn intervals(&self) -> usize {
        match self {
            Message::Ask(Ask { ahead, horizon, .. }) => ahead.interval_count() + horizon.interval_count(),
            Message::Answer(Answer { ahead, .. }) | Message::Whole { ahead } => ahead.interval_count(),
            Message::Again(horizon) => horizon.interval_count(),
            Message::More
            | Message::Cells(_)
            | Message::Check { .. }
            | Message::Checked
            | Message::Solved(_) => 0,
        }
    }
}

impl<D: Codec + Default> Message<D> {
    /// Returns the message for a peer that would not accept the facts that are new to it.
    pub(in crate::sync) fn without_new_facts(self) -> Self {
        match self {
            // The peer still needs the other parts: they name its facts that were removed here.
            Message::Solved(solved) => Message::Solved(Solved { facts: D::default(), ..solved }),
            part => part,
        }
    }
}

impl<D: Codec> Message<D> {
    pub(in crate::sync) fn write(&self, out: &mut Output<'_>) {
        match self {
            Message::Ask(Ask { salt, ahead, horizon, estimator }) => {
                out.put(&[0]);
                // A random number has no shorter form.
                out.put(&salt.to_le_bytes());
                ahead.write(out);
                horizon.write(out);
                out.number(estimator.facts());
                write_bytes(estimator.bytes(), out);
            }
            Message::Answer(Answer { hides, ahead, sum, cells, facts }) => {
                out.put(&[if *hides { 6 } else { 1 }]);
                ahead.write(out);
                out.put(&sum.to_le_bytes());
                write_bytes(cells, out);
                facts.write_part(out);
            }
            Message::More => out.put(&[2]),
            Message::Cells(cells) => {
                out.put(&[3]);
                write_bytes(cells, out);
            }
            Message::Whole { ahead } => {
                out.put(&[4]);
                ahead.write(out);
            }
            Message::Solved(Solved { gone, sum, facts }) => {
                out.put(&[5]);
                write_sorted(gone, out);
                out.put(&sum.to_le_bytes());
                facts.write_part(out);
            }
            Message::Again(horizon) => {
                out.put(&[7]);
                horizon.write(out);
            }
            Message::Check { items, sum } => {
                out.put(&[8]);
                write_sorted(items, out);
                out.put(&sum.to_le_bytes());
            }
            Message::Checked => out.put(&[9]),
        }
    }

    pub(in crate::sync) fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        Ok(match input.byte()? {
            0 => {
                let salt = u64::from_le_bytes(input.array()?);
                let (ahead, horizon) = (Version::read(input)?, Version::read(input)?);
                let facts = input.number()?;
                let estimator = Estimator::read(read_bytes(input)?, facts);
                let estimator = input.ok(estimator, DecodeErrorKind::Value("an estimate"))?;
                Message::Ask(Ask { salt, ahead, horizon, estimator })
            }
            kind @ (1 | 6) => Message::Answer(Answer {
                hides: kind == 6,
                ahead: Version::read(input)?,
                sum: u64::from_le_bytes(input.array()?),
                cells: read_bytes(input)?,
                facts: input.part_of_state()?,
            }),
            2 => Message::More,
            3 => Message::Cells(read_bytes(input)?),
            4 => Message::Whole { ahead: Version::read(input)? },
            5 => Message::Solved(Solved {
                gone: read_sorted(input)?,
                sum: u64::from_le_bytes(input.array()?),
                facts: input.part_of_state()?,
            }),
            7 => Message::Again(Version::read(input)?),
            8 => Message::Check { items: read_sorted(input)?, sum: u64::from_le_bytes(input.array()?) },
            9 => Message::Checked,
            _ => return Err(input.error(DecodeErrorKind::Value("a message of a reconciliation"))),
        })
    }
}

fn write_bytes(bytes: &[u8], out: &mut Output<'_>) {
    out.count(bytes.len());
    out.put(bytes);
}

fn read_bytes(input: &mut Input<'_>) -> Result<Vec<u8>, DecodeError> {
    let len = input.number()?;
    input.bytes(len)
}

/// Writes sorted numbers as the gaps between them.
fn write_sorted(numbers: &[u64], out: &mut Output<'_>) {
    out.count(numbers.len());
    // The numbers are sorted and distinct, so the gaps are small, and 0 is one of them.
    let mut next = 0;
    for number in numbers {
        out.number(number - next);
        next = number + 1;
    }
}

fn read_sorted(input: &mut Input<'_>) -> Result<Vec<u64>, DecodeError> {
    // The vector grows with the numbers that arrive, because the count may be false.
    let (count, mut numbers, mut next) = (input.count()?, Vec::new(), 0_u64);
    for _ in 0..count {
        let number = next.checked_add(input.number()?).filter(|number| *number < u64::MAX);
        let number = input.ok(number, DecodeErrorKind::Number)?;
        numbers.push(number);
        next = number + 1;
    }
    Ok(numbers)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{Limits, Output};

    /// Each number is written as the gap to the one before.
    #[test]
    fn sorted_numbers_end_before_the_greatest() {
        let read = |gaps: &[u64]| {
            let mut out = Output::default();
            out.count(gaps.len());
            gaps.iter().for_each(|gap| out.number(*gap));
            let (bytes, limits) = (out.finish(), Limits::default());
            read_sorted(&mut Input::of(&bytes, &limits))
        };
        assert_eq!(read(&[3, 0, 1]), Ok(Vec::from([3, 4, 6])));
        assert_eq!(read(&[u64::MAX - 2, 0]), Ok(Vec::from([u64::MAX - 2, u64::MAX - 1])));
        assert!(read(&[u64::MAX - 2, 1]).is_err() && read(&[u64::MAX]).is_err());
        assert!(read(&[u64::MAX - 1, 0]).is_err());
    }
}
