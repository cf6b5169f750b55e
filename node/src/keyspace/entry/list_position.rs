//! The places of the items in a list.
//!
//! ```text
//! at          -1        0                                1     a push at an end takes the next integer
//! between               | 5c.. | 80.. | 80 17.. | c1..         an insertion takes bytes between those of its neighbours
//! ```

use std::cmp::Ordering;

use rejoin::codec::{DecodeError, Element, Input, Output, Shape};
use smallvec::SmallVec;

use super::Blob;

/// The place of an item in a list: an integer, and bytes for the position before the next integer. The
/// bytes never end with a 0, so there is room before them.
///
/// Between two places there is always room for another one. Places that two nodes choose concurrently
/// differ, since each ends with random bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ListPosition {
    /// Only the random bytes, as after a push.
    Short(i64, [u8; 5]),
    Long(Box<(i64, Blob)>),
}

impl ListPosition {
    fn new(at: i64, start: &[u8]) -> Self {
        let mut between = SmallVec::<[u8; 16]>::from_slice(start);
        between.extend_from_slice(&fastrand::u32(..).to_le_bytes());
        // With a 0 at the end, there might be no room for a place right before this one.
        between.push(fastrand::u8(1..));
        ListPosition::of(at, &between)
    }

    fn of(at: i64, between: &[u8]) -> Self {
        match between.try_into() {
            Ok(short) => ListPosition::Short(at, short),
            Err(_) => ListPosition::Long(Box::new((at, between.into()))),
        }
    }

    fn parts(&self) -> (i64, &[u8]) {
        match self {
            ListPosition::Short(at, between) => (*at, between),
            ListPosition::Long(long) => (long.0, &long.1),
        }
    }

    /// Returns the number of bytes after the integer.
    pub(crate) fn size(&self) -> usize {
        self.parts().1.len()
    }

    /// Returns a place between two others. `None` stands for an end of the list.
    pub(crate) fn between(before: Option<&ListPosition>, after: Option<&ListPosition>) -> Self {
        match (before.map(ListPosition::parts), after.map(ListPosition::parts)) {
            (None, None) => ListPosition::new(0, &[]),
            (Some((before, _)), None) => ListPosition::new(before.saturating_add(1), &[]),
            (None, Some((after, _))) => ListPosition::new(after.saturating_sub(1), &[]),
            (Some((before, between)), Some((after, limit))) => {
                if let Some(at) = before.checked_add(1).filter(|at| *at < after) {
                    return ListPosition::new(at, &[]);
                }
                ListPosition::new(before, &middle(between, (before == after).then_some(limit)))
            }
        }
    }
}

impl PartialOrd for ListPosition {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for ListPosition {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        self.parts().cmp(&other.parts())
    }
}

impl Element for ListPosition {
    fn shape(shape: &mut Shape) {
        shape.name("ListPosition");
    }

    fn write(&self, out: &mut Output<'_>) {
        let (at, between) = self.parts();
        at.write(out);
        out.count(between.len());
        out.put(between);
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let place = ListPosition::of(i64::read(input)?, &Blob::read(input)?);
        input.room::<(i64, Blob)>(matches!(place, ListPosition::Long(_)).into())?;
        Ok(place)
    }
}

/// Returns bytes that sort after `before` and before `limit`. At the first difference they are less
/// than the limit, so they stay before it with any bytes appended.
fn middle(before: &[u8], limit: Option<&[u8]>) -> Vec<u8> {
    let (mut found, mut limit) = (Vec::new(), limit);
    for at in 0.. {
        let low = before.get(at).copied().map_or(0, u16::from);
        let high = limit.map_or(256, |limit| limit.get(at).copied().map_or(0, u16::from));
        // If there is no byte between the two, this one is copied, and the next decides.
        let digit = if high > low + 1 { u16::midpoint(low, high) } else { low };
        found.push(u8::try_from(digit).unwrap_or(u8::MAX));
        if digit > low {
            break;
        }
        if low < high {
            // The bytes so far are less than the limit already, so the rest can be anything.
            limit = None;
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn there_is_a_place_between_any_two() {
        let mut places = vec![ListPosition::between(None, None)];
        let mut random = fastrand::Rng::with_seed(3);
        for step in 0..3_000 {
            // Half of them at one point, so that the places there get long.
            let at = if step % 2 == 0 { random.usize(..=places.len()) } else { places.len() / 2 };
            let place = ListPosition::between(at.checked_sub(1).map(|at| &places[at]), places.get(at));
            places.insert(at, place);
        }
        assert!(places.windows(2).all(|pair| pair[0] < pair[1]));
        assert!(places.iter().all(|place| place.parts().1.last() != Some(&0)));
        let longest = places.iter().map(|place| place.parts().1.len()).max().unwrap();
        assert!(longest < 1_000, "{longest}");
    }
}
