//! A sorted map for dots, which are mostly close to one another.
//!
//! ```text
//! writer    A        pages  0..64  64..128  320..384
//! page      64..128  present 0110...1    values [a65, a66, a127]
//! ```
//!
//! An entry takes little more memory than its value. It is found in `O(log n)`, and without a search
//! if no page before it is missing.

use alloc::vec::Vec;

use crate::blocks::{Blocks, Place};
use crate::causality::{Dot, ReplicaId};

#[derive(Clone, Debug)]
pub(super) struct ByDot<V>(Blocks<Writer<V>>);

#[derive(Clone, Debug)]
struct Writer<V> {
    id: ReplicaId,
    pages: Blocks<Page<V>>,
}

#[derive(Clone, Debug)]
struct Page<V> {
    /// Its first counter, divided by 64.
    number: u64,
    /// A bit for each counter; never 0.
    present: u64,
    values: Vec<V>,
}

/// Appends to a vector. That grows by half and from 1, since a map may have many short lists.
pub(super) fn push<T>(all: &mut Vec<T>, new: T) {
    if all.len() == all.capacity() {
        all.reserve_exact(all.len() / 2 + 1);
    }
    all.push(new);
}

/// Returns the element that `find` finds, and inserts it first if it is missing.
fn entry<T>(
    all: &mut Blocks<T>,
    find: impl Fn(&Blocks<T>) -> Result<Place, Place>,
    new: impl Fn() -> T,
) -> &mut T {
    let place = loop {
        match find(all) {
            Ok(place) => break place,
            // The insertion may split a block, so the element is searched again.
            Err(place) => all.insert(place, new()),
        }
    };
    all.get_mut(place).expect("the element that was just found")
}

impl<V> Writer<V> {
    fn find(all: &Blocks<Self>, dot: Dot) -> Result<Place, Place> {
        all.find(|writer| writer.id.cmp(&dot.replica()))
    }
}

impl<V> Page<V> {
    fn find(all: &Blocks<Self>, dot: Dot) -> Result<Place, Place> {
        let number = dot.counter() / 64;
        let guess = all.get((0, 0)).and_then(|first| usize::try_from(number.checked_sub(first.number)?).ok());
        let guess =
            guess.map(|at| (0, at)).filter(|at| all.get(*at).is_some_and(|page| page.number == number));
        guess.map_or_else(|| all.find(|page| page.number.cmp(&number)), Ok)
    }

    fn bit(dot: Dot) -> u64 {
        1 << (dot.counter() % 64)
    }

    /// Returns the position of a value, or the one to insert it at.
    fn position(&self, dot: Dot) -> Result<usize, usize> {
        let at = (self.present & (Self::bit(dot) - 1)).count_ones() as usize;
        if self.present & Self::bit(dot) == 0 { Err(at) } else { Ok(at) }
    }
}

impl<V: Clone> ByDot<V> {
    pub(super) fn get(&self, dot: Dot) -> Option<&V> {
        let pages = &self.0.get(Writer::find(&self.0, dot).ok()?)?.pages;
        let page = pages.get(Page::find(pages, dot).ok()?)?;
        page.values.get(page.position(dot).ok()?)
    }

    /// Returns the value of a dot, which is `new` if it had none.
    pub(super) fn get_or(&mut self, dot: Dot, new: V) -> &mut V {
        let writer = || Writer { id: dot.replica(), pages: Blocks::NONE };
        let pages = &mut entry(&mut self.0, |all| Writer::find(all, dot), writer).pages;
        let page = || Page { number: dot.counter() / 64, present: 0, values: Vec::with_capacity(1) };
        let page = entry(pages, |all| Page::find(all, dot), page);
        let at = page.position(dot).unwrap_or_else(|at| {
            page.present |= Page::<V>::bit(dot);
            page.values.insert(at, new);
            at
        });
        &mut page.values[at]
    }

    pub(super) fn remove(&mut self, dot: Dot) -> Option<V> {
        let pages = &mut self.0.get_mut(Writer::find(&self.0, dot).ok()?)?.pages;
        let place = Page::find(pages, dot).ok()?;
        let page = pages.get_mut(place)?;
        let value = page.values.remove(page.position(dot).ok()?);
        page.present &= !Page::<V>::bit(dot);
        if page.present == 0 {
            pages.remove(place);
        }
        Some(value)
    }

    /// Returns the values, in the order of their dots.
    pub(super) fn values(&self) -> impl Iterator<Item = &V> + Clone {
        self.0.iter().flat_map(|writer| writer.pages.iter()).flat_map(|page| &page.values)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Dot, &V)> {
        let pages = self.0.iter().flat_map(|writer| writer.pages.iter().map(|page| (writer.id, page)));
        pages.flat_map(|(id, Page { number, present, values })| {
            // Each step clears the lowest bit.
            let rests = core::iter::successors(Some(*present), |rest| Some(rest & rest.wrapping_sub(1)));
            rests.zip(values).map(move |(rest, value)| {
                (Dot::trusted(id, number * 64 + u64::from(rest.trailing_zeros())), value)
            })
        })
    }
}

impl<V> Default for ByDot<V> {
    fn default() -> Self {
        ByDot(Blocks::NONE)
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(crate::proptest_config())]

        #[test]
        fn behaves_as_a_sorted_map(steps in prop::collection::vec((0..3_u128, 1..500_u64, any::<bool>()), 0..300)) {
            let (mut map, mut model) = (ByDot::default(), BTreeMap::new());
            for (value, (replica, counter, is_removal)) in steps.into_iter().enumerate() {
                let dot = Dot::trusted(ReplicaId::from_u128(replica), counter);
                if is_removal {
                    prop_assert_eq!(map.remove(dot), model.remove(&dot));
                } else {
                    prop_assert_eq!(map.get_or(dot, value), model.entry(dot).or_insert(value));
                }
                prop_assert_eq!(map.get(dot), model.get(&dot));
            }
            prop_assert!(map.iter().eq(model.iter().map(|(dot, value)| (*dot, value))));
        }
    }
}
