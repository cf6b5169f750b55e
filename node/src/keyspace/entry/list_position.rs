//! The places of the items in a list.
//!
//! ```text
//! at          -1        0                                1     a push at an end takes the next integer
//! between               | 5c.. | 80.. | 80 17.. | c1..         an insertion takes bytes between those of its neighbours
//! ```

use rejoin::element;

use super::Blob;

element! {
    /// The place of an item in a list.
    ///
    /// Between two places there is always room for another one. Places that two nodes choose
    /// concurrently differ, since each ends with random bytes.
    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
    pub(crate) struct ListPosition {
        at: i64,
        /// The position between two integers. It never ends with a 0, so there is room before it.
        between: Blob,
    }
}

impl ListPosition {
    fn new(at: i64, mut between: Vec<u8>) -> Self {
        between.extend(fastrand::u32(..).to_le_bytes());
        // With a 0 at the end, there might be no room for a place right before this one.
        between.push(fastrand::u8(1..));
        ListPosition { at, between: between.into() }
    }

    /// Returns a place between two others. `None` stands for an end of the list.
    pub(crate) fn between(before: Option<&ListPosition>, after: Option<&ListPosition>) -> Self {
        match (before, after) {
            (None, None) => ListPosition::new(0, Vec::new()),
            (Some(before), None) => ListPosition::new(before.at.saturating_add(1), Vec::new()),
            (None, Some(after)) => ListPosition::new(after.at.saturating_sub(1), Vec::new()),
            (Some(before), Some(after)) => {
                if let Some(at) = before.at.checked_add(1).filter(|at| *at < after.at) {
                    return ListPosition::new(at, Vec::new());
                }
                let limit = (before.at == after.at).then_some(&*after.between);
                ListPosition::new(before.at, middle(&before.between, limit))
            }
        }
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
        assert!(places.iter().all(|place| place.between.last() != Some(&0)));
        let longest = places.iter().map(|place| place.between.len()).max().unwrap();
        assert!(longest < 1_000, "{longest}");
    }
}
