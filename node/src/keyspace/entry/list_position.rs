//! The places of the items in a list.
//!
//! ```text
//! at          -1        0                                1     a push at an end takes the next integer
//! between               | 5c.. | 80.. | 80 17.. | c1..         an insertion takes bytes between those of its neighbours
//! ```

use std::cmp::Ordering;

use rejoin::codec::{DecodeError, Element, Input, Output, Shape};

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
        let [mut random @ .., _, _, _] = fastrand::u64(..).to_le_bytes();
        // With a 0 at the end, there might be no room for a place right before this one.
        random[4] = random[4].max(1);
        if start.is_empty() {
            ListPosition::Short(at, random)
        } else {
            ListPosition::of(at, &[start, &random].concat())
        }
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
///
/// Repeated insertions beside one item would take a bit each. They leave a run of `ff` or `00`, and after a run
/// the bytes are a counter instead. So the places grow with the logarithm of their number.
fn middle(before: &[u8], mut limit: Option<&[u8]>) -> Vec<u8> {
    let (mut found, mut run) = (Vec::new(), 0);
    loop {
        let at = found.len();
        let (lower, upper) = (before.get(at..).unwrap_or_default(), limit.and_then(|limit| limit.get(at..)));
        let low = lower.first().copied().unwrap_or(0);
        match upper.unwrap_or_default() {
            [] if low == 0xff => run += 1,
            [0, ..] if lower.is_empty() => run += 1,
            [] if run > 0 => return [found, counted(lower, run, 1)].concat(),
            upper if run > 0 => return [found, counted(upper, run, -1)].concat(),
            upper => {
                let high = upper.first().copied().map_or(256, u16::from);
                if high > u16::from(low) + 1 {
                    found.push(u16::midpoint(low.into(), high) as u8);
                    return found;
                }
                // No byte is between the two, so the next decides. Below the limit, the rest can be anything.
                limit = limit.filter(|_| u16::from(low) == high);
            }
        }
        found.push(low);
    }
}

/// Adds a step to the number in the first bytes of a place. It has a byte for each one of the run before it.
fn counted(bytes: &[u8], run: usize, step: i64) -> Vec<u8> {
    let width = run.min(4);
    let number = (0..width).fold(0, |number, at| number << 8 | bytes.get(at).copied().map_or(0, i64::from));
    (number + step).to_be_bytes()[8 - width..].into()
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

    #[test]
    fn insertions_beside_one_item_keep_the_places_short() {
        for (is_ascending, has_one_integer) in [(false, false), (false, true), (true, false), (true, true)] {
            let first = ListPosition::between(None, None);
            let mut last = ListPosition::between(Some(&first), None);
            if has_one_integer {
                last = ListPosition::between(Some(&first), Some(&last));
            }
            let mut gap = [first, last];
            for _ in 0..100_000 {
                let place = ListPosition::between(Some(&gap[0]), Some(&gap[1]));
                assert!(gap[0] < place && place < gap[1] && place.size() <= 32, "{gap:?} {place:?}");
                gap[usize::from(!is_ascending)] = place;
            }
        }
    }
}
