//! A sorted map for dots, which are mostly close to one another.
//!
//! ```text
//! page    A64..A128    present 0110...1    values [a65, a66, a127]
//! ```
//!
//! A search compares only pages, and an entry takes little more memory than its value.

use alloc::vec::Vec;

use crate::blocks::Blocks;
use crate::{Dot, ReplicaId};

#[derive(Clone, Debug)]
pub(super) struct DotMap<V>(Blocks<Page<V>>);

#[derive(Clone, Debug)]
struct Page<V> {
    key: Key,
    /// A bit for each of 64 counters; never 0.
    present: u64,
    values: Vec<V>,
}

/// A replica, and the first counter of a page.
type Key = (ReplicaId, u64);

/// Returns the page of a dot, and its bit there.
fn split(dot: Dot) -> (Key, u64) {
    ((dot.replica(), dot.counter() & !63), 1 << (dot.counter() & 63))
}

/// Appends to a vector. That grows by half and from 1, since a map may have many short lists.
pub(super) fn push<T>(all: &mut Vec<T>, new: T) {
    if all.len() == all.capacity() {
        all.reserve_exact(all.len() / 2 + 1);
    }
    all.push(new);
}

impl<V> Page<V> {
    /// Returns the position of a value, or the one to insert it at.
    fn find(&self, bit: u64) -> Result<usize, usize> {
        let at = (self.present & (bit - 1)).count_ones() as usize;
        if self.present & bit == 0 { Err(at) } else { Ok(at) }
    }
}

impl<V: Clone> DotMap<V> {
    /// Creates a map from entries in the order of their dots.
    pub(super) fn of(entries: impl Iterator<Item = (Dot, V)>) -> Self {
        let mut pages = Vec::<Page<V>>::new();
        for (dot, value) in entries {
            let (key, bit) = split(dot);
            match pages.last_mut().filter(|page| page.key == key) {
                Some(page) => {
                    page.present |= bit;
                    page.values.push(value);
                }
                None => push(&mut pages, Page { key, present: bit, values: Vec::from([value]) }),
            }
        }
        DotMap(pages.into_iter().collect())
    }

    pub(super) fn get(&self, dot: Dot) -> Option<&V> {
        let (key, bit) = split(dot);
        let page = self.0.get(self.0.find(|page| page.key.cmp(&key)).ok()?)?;
        page.values.get(page.find(bit).ok()?)
    }

    /// Returns the value of a dot, which is `new` if it had none.
    pub(super) fn get_or(&mut self, dot: Dot, new: V) -> &mut V {
        let (key, bit) = split(dot);
        let place = loop {
            match self.0.find(|page| page.key.cmp(&key)) {
                Ok(place) => break place,
                // The insertion may split a block, so the page is searched again.
                Err(place) => self.0.insert(place, Page { key, present: 0, values: Vec::with_capacity(1) }),
            }
        };
        let page = self.0.get_mut(place).expect("the page that was just found");
        let at = page.find(bit).unwrap_or_else(|at| {
            page.present |= bit;
            page.values.insert(at, new);
            at
        });
        &mut page.values[at]
    }

    pub(super) fn remove(&mut self, dot: Dot) {
        let (key, bit) = split(dot);
        if let Ok(place) = self.0.find(|page| page.key.cmp(&key))
            && let Some(page) = self.0.get_mut(place)
            && let Ok(at) = page.find(bit)
        {
            page.present &= !bit;
            page.values.remove(at);
            if page.present == 0 {
                self.0.remove(place);
            }
        }
    }

    /// Returns the values, in the order of their dots.
    pub(super) fn values(&self) -> impl Iterator<Item = &V> + Clone {
        self.0.iter().flat_map(|page| &page.values)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Dot, &V)> {
        self.0.iter().flat_map(|Page { key: (replica, first), present, values }| {
            let offsets = (0..64).filter(move |offset| present >> offset & 1 == 1);
            offsets.map(move |offset| Dot::trusted(*replica, first + offset)).zip(values)
        })
    }
}

impl<V> Default for DotMap<V> {
    fn default() -> Self {
        DotMap(Blocks::default())
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn behaves_as_a_sorted_map(steps in prop::collection::vec((0..3_u128, 1..200_u64, any::<bool>()), 0..300)) {
            let (mut map, mut model) = (DotMap::default(), BTreeMap::new());
            for (value, (replica, counter, is_removal)) in steps.into_iter().enumerate() {
                let dot = Dot::trusted(ReplicaId::from_u128(replica), counter);
                if is_removal {
                    map.remove(dot);
                    model.remove(&dot);
                } else {
                    prop_assert_eq!(map.get_or(dot, value), model.entry(dot).or_insert(value));
                }
                prop_assert_eq!(map.get(dot), model.get(&dot));
            }
            for map in [map, DotMap::of(model.clone().into_iter())] {
                prop_assert!(map.iter().eq(model.iter().map(|(dot, value)| (*dot, value))));
            }
        }
    }
}
