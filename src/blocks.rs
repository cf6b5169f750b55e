//! A sorted list in blocks: the facts of one leaf, its events, the names of replicas, or sweeps.
//!
//! ```text
//! One     the element itself, in place
//! Other   nothing, or a pointer to two elements and more, in blocks of about a hundred
//! ```
//!
//! A set of a million members has a million leaves, so a leaf with one fact takes no more memory
//! than the fact itself, and 16 bytes at least: the tag of a fact is never 0, so a 0 there marks
//! the other form. A counter may have a million increments, so an insertion moves the elements of
//! one block only. Elements that are built at once (decoded, merged) are in one block until an
//! insertion or a removal splits it.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::fmt;
use core::slice::Iter as SliceIter;

use smallvec::SmallVec;

use crate::counts::{moved, visited};

/// Elements in one row, while they are built or taken apart.
pub(crate) type Few<T> = SmallVec<T, 1>;

/// The most elements that an insertion or a removal moves. A block with more of them after the
/// position is split.
const MOST: usize = 128;

/// The length beyond which appending begins another block, so that a later split is short.
const MAX_APPENDED: usize = 32 * MOST;

/// The fewest elements for which a sum is kept. Adding up fewer is as fast.
const SUMMED: usize = 64;

/// The index of a block, and an index in it.
pub(crate) type Place = (usize, usize);

#[derive(Clone)]
pub(crate) struct Blocks<T>(Inner<T>);

#[derive(Clone)]
enum Inner<T> {
    One(T),
    /// No elements, or at least two.
    Other(Pointer<T>),
}

/// A pointer to several elements; nearly always `None`. Dropping them is a separate function, so
/// the code that drops a leaf stays short, which saves 4 % of a removal from a set.
#[derive(Clone)]
struct Pointer<T>(Option<Box<Many<T>>>);

impl<T> Drop for Pointer<T> {
    #[inline]
    fn drop(&mut self) {
        if let Some(many) = self.0.take() {
            discard(many);
        }
    }
}

#[cold]
#[inline(never)]
fn discard<T>(many: Box<Many<T>>) {
    drop(many);
}

#[derive(Clone)]
struct Many<T> {
    len: usize,
    /// At least one block, none of them empty.
    blocks: SmallVec<Vec<T>, 1>,
    /// Kept for long counters, because adding up all increments at each reading would be slow.
    sum: Option<Sum<T>>,
}

/// The sum of the elements' amounts. It is updated when an element is inserted, removed or
/// replaced.
#[derive(Clone)]
struct Sum<T> {
    amount: fn(&T) -> i128,
    total: i128,
}

impl<T> Many<T> {
    fn find(&self, mut order: impl FnMut(&T) -> Ordering) -> Result<Place, Place> {
        let last = self.blocks.len() - 1;
        let mut is_before = |block: &Vec<T>| block.last().is_some_and(|last| order(last).is_lt());
        // The usual case: a new element comes after all others.
        if is_before(&self.blocks[last]) {
            return Err((last, self.blocks[last].len()));
        }
        let block = self.blocks[..last].partition_point(is_before);
        let found = self.blocks[block].binary_search_by(order);
        found.map(|at| (block, at)).map_err(|at| (block, at))
    }

    fn insert(&mut self, place: Place, element: T) {
        if let Some(sum) = &mut self.sum {
            sum.total += (sum.amount)(&element);
        }
        let (block, at) = self.make_room(place);
        if at >= MAX_APPENDED {
            // A few elements may follow, such as the increments of another writer.
            let next = core::iter::once(element).chain(self.blocks[block].drain(at..)).collect();
            self.blocks.insert(block + 1, next);
        } else {
            self.blocks[block].insert(at, element);
        }
        self.len += 1;
    }

    fn remove(&mut self, place: Place) -> T {
        let (at_block, at) = self.make_room(place);
        let block = &mut self.blocks[at_block];
        let element = block.remove(at);
        if let Some(sum) = &mut self.sum {
            sum.total -= (sum.amount)(&element);
        }
        if block.is_empty() {
            self.blocks.remove(at_block);
        // Releases memory late, so that alternating insertions and removals do not allocate.
        } else if block.capacity() > 4 * block.len().max(4) {
            block.shrink_to(2 * block.len());
        }
        self.len -= 1;
        element
    }

    fn remove_run(&mut self, order: impl Fn(&T) -> Ordering) -> Vec<Vec<T>> {
        let bound = |many: &Self, tie| many.find(|it| order(it).then(tie)).unwrap_or_else(|place| place);
        let end = bound(self, Ordering::Less);
        if end == bound(self, Ordering::Greater) {
            return Vec::new();
        }
        // This may split the block in which the run begins.
        let (last, end) = self.make_room(end);
        let (first, start) = bound(self, Ordering::Greater);
        let mut run: Vec<Vec<T>> = Vec::new();
        if first < last {
            run.push(self.blocks[first].split_off(start));
            run.extend(self.blocks.drain(first + 1..last));
        }
        let (last, start) = if first < last { (first + 1, 0) } else { (first, start) };
        run.push(self.blocks[last].drain(start..end).collect());
        for at in (first..=last).rev() {
            match self.blocks[at].len() {
                0 => _ = self.blocks.remove(at),
                len => self.blocks[at].shrink_to(4 * len),
            }
        }
        let removed: usize = run.iter().map(Vec::len).sum();
        self.len -= removed;
        // Adding up the remaining ones again is faster.
        self.sum.take_if(|_| removed > self.len);
        if let Some(sum) = &mut self.sum {
            sum.total -= run.iter().flatten().map(sum.amount).sum::<i128>();
        }
        run
    }

    /// Splits the block if too many elements come after the position. Returns the new position.
    fn make_room(&mut self, (block, at): Place) -> Place {
        let len = self.blocks[block].len();
        if len - at <= MOST {
            moved(len - at);
            return (block, at);
        }
        moved(len);
        // Blocks start half full, so the next split is as many insertions away.
        let size = len.div_ceil(len / (MOST / 2));
        let mut whole = core::mem::take(&mut self.blocks[block]).into_iter();
        let cut = (0..len.div_ceil(size)).map(|_| whole.by_ref().take(size).collect());
        let cut: Vec<Vec<T>> = cut.collect();
        self.blocks.splice(block..=block, cut);
        (block + at / size, at % size)
    }

    fn into_few(mut self) -> Few<T> {
        if self.blocks.len() == 1 {
            return Few::from_vec(core::mem::take(&mut self.blocks[0]));
        }
        moved(self.len);
        let mut all = Few::with_capacity(self.len);
        self.blocks.into_iter().for_each(|block| all.extend(block));
        all
    }
}

impl<T> Blocks<T> {
    pub(crate) const NONE: Self = Blocks(Inner::Other(Pointer(None)));

    #[inline]
    pub(crate) fn one(element: T) -> Self {
        Blocks(Inner::One(element))
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        match &self.0 {
            Inner::One(_) => 1,
            Inner::Other(many) => many.0.as_ref().map_or(0, |many| many.len),
        }
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        matches!(self.0, Inner::Other(Pointer(None)))
    }

    /// Returns the element, if there is only one.
    #[inline]
    pub(crate) fn only(&self) -> Option<&T> {
        match &self.0 {
            Inner::One(element) => Some(element),
            Inner::Other(_) => None,
        }
    }

    #[inline]
    pub(crate) fn only_mut(&mut self) -> Option<&mut T> {
        if let Inner::One(element) = &mut self.0 { Some(element) } else { None }
    }

    #[inline]
    pub(crate) fn iter(&self) -> Iter<'_, T> {
        let (first, more): (&[T], &[Vec<T>]) = match &self.0 {
            Inner::One(element) => (core::slice::from_ref(element), &[]),
            Inner::Other(Pointer(None)) => (&[], &[]),
            Inner::Other(Pointer(Some(many))) => (&[], &many.blocks),
        };
        Iter { block: first.iter(), blocks: more.iter() }
    }

    /// Returns the elements from a position on that [`find`](Self::find) has returned.
    pub(crate) fn iter_from(&self, (block, at): Place) -> Iter<'_, T> {
        let (first, more): (&[T], &[Vec<T>]) = match &self.0 {
            Inner::One(element) => (core::slice::from_ref(element), &[]),
            Inner::Other(Pointer(None)) => (&[], &[]),
            Inner::Other(Pointer(Some(many))) => (&many.blocks[block], &many.blocks[block + 1..]),
        };
        Iter { block: first[at..].iter(), blocks: more.iter() }
    }

    #[inline]
    pub(crate) fn for_each_mut(&mut self, mut act: impl FnMut(&mut T)) {
        match &mut self.0 {
            Inner::One(element) => act(element),
            Inner::Other(Pointer(None)) => {}
            Inner::Other(Pointer(Some(many))) => {
                // `act` may change any amount.
                many.sum = None;
                many.blocks.iter_mut().flatten().for_each(act);
            }
        }
    }

    #[inline]
    pub(crate) fn last(&self) -> Option<&T> {
        match &self.0 {
            Inner::One(element) => Some(element),
            Inner::Other(many) => many.0.as_ref()?.blocks.last()?.last(),
        }
    }

    pub(crate) fn last_mut(&mut self) -> Option<&mut T> {
        match &mut self.0 {
            Inner::One(element) => Some(element),
            Inner::Other(many) => {
                let many = many.0.as_mut()?;
                many.sum = None;
                many.blocks.last_mut()?.last_mut()
            }
        }
    }

    /// Returns the position before one that [`find`](Self::find) has returned, unless that is the first.
    pub(crate) fn before(&self, (block, at): Place) -> Option<Place> {
        match &self.0 {
            Inner::Other(Pointer(Some(many))) if at == 0 && block > 0 => {
                Some((block - 1, many.blocks[block - 1].len() - 1))
            }
            _ => Some((block, at.checked_sub(1)?)),
        }
    }

    #[inline]
    pub(crate) fn get(&self, (block, at): Place) -> Option<&T> {
        match &self.0 {
            Inner::One(element) => (at == 0).then_some(element),
            Inner::Other(many) => many.0.as_ref()?.blocks.get(block)?.get(at),
        }
    }

    pub(crate) fn get_mut(&mut self, (block, at): Place) -> Option<&mut T> {
        match &mut self.0 {
            Inner::One(element) => (at == 0).then_some(element),
            Inner::Other(many) => {
                let many = many.0.as_mut()?;
                many.sum = None;
                many.blocks.get_mut(block)?.get_mut(at)
            }
        }
    }

    /// Returns the sum of all amounts. `O(1)` if it is [kept](Self::keep_sum), otherwise `O(n)`.
    pub(crate) fn sum(&self, amount: fn(&T) -> i128) -> i128 {
        let kept = match &self.0 {
            Inner::Other(Pointer(Some(many))) => many.sum.as_ref(),
            _ => None,
        };
        kept.map_or_else(|| self.iter().map(amount).sum(), |sum| sum.total)
    }

    /// Keeps the sum of many elements from now on, until several change at once. `O(1)` if it is
    /// kept already, otherwise `O(n)`. All callers must pass the same function.
    #[inline]
    pub(crate) fn keep_sum(&mut self, amount: fn(&T) -> i128) {
        if let Inner::Other(Pointer(Some(many))) = &mut self.0
            && many.len >= SUMMED
            && many.sum.is_none()
        {
            let total = many.blocks.iter().flatten().map(amount).sum();
            many.sum = Some(Sum { amount, total });
        }
    }

    /// Returns the position of the element that `order` considers equal, or the one to insert it
    /// at. `O(log n)`.
    #[inline]
    pub(crate) fn find(&self, mut order: impl FnMut(&T) -> Ordering) -> Result<Place, Place> {
        match &self.0 {
            Inner::One(element) => match order(element) {
                Ordering::Less => Err((0, 1)),
                Ordering::Equal => Ok((0, 0)),
                Ordering::Greater => Err((0, 0)),
            },
            Inner::Other(Pointer(None)) => Err((0, 0)),
            Inner::Other(Pointer(Some(many))) => many.find(order),
        }
    }

    /// Inserts an element at a position that [`find`](Self::find) has returned as an error.
    #[inline]
    pub(crate) fn insert(&mut self, place: Place, element: T) {
        match &mut self.0 {
            Inner::Other(Pointer(None)) => self.0 = Inner::One(element),
            Inner::Other(Pointer(Some(many))) => many.insert(place, element),
            Inner::One(_) => {
                // A vector that grows by itself would start with room for four.
                let mut two = Vec::with_capacity(2);
                two.extend(core::mem::take(self).into_few());
                two.insert(place.1, element);
                *self = Few::from_vec(two).into();
            }
        }
    }

    /// Replaces the element at a position that [`find`](Self::find) has returned by an equal one
    /// with another value.
    pub(crate) fn replace(&mut self, place: Place, element: T) {
        let sum = match &mut self.0 {
            Inner::Other(Pointer(Some(many))) => many.sum.take(),
            _ => None,
        };
        let Some(old) = self.get_mut(place) else { return };
        // The sum was taken out, so a panic in `amount` leaves no sum rather than a wrong one.
        let difference = sum.as_ref().map(|sum| (sum.amount)(&element) - (sum.amount)(old));
        let old = core::mem::replace(old, element);
        if let Inner::Other(Pointer(Some(many))) = &mut self.0 {
            many.sum = sum.zip(difference).map(|(sum, more)| Sum { total: sum.total + more, ..sum });
        }
        // Dropping an element may panic, so this comes last.
        drop(old);
    }

    /// Removes the element at a position that [`find`](Self::find) has returned.
    #[inline]
    pub(crate) fn remove(&mut self, place: Place) -> Option<T> {
        match &mut self.0 {
            Inner::Other(Pointer(None)) => None,
            Inner::Other(Pointer(Some(many))) => {
                let removed = many.remove(place);
                // `Other` never has exactly one element.
                if many.len == 1
                    && let Some(last) = many.blocks[0].pop()
                {
                    *self = Blocks::one(last);
                }
                Some(removed)
            }
            Inner::One(_) => core::mem::take(self).into_few().pop(),
        }
    }

    /// Removes and returns all elements that `order` considers equal. Whole blocks are moved, and not copied.
    pub(crate) fn remove_run(&mut self, order: impl Fn(&T) -> Ordering) -> Vec<Vec<T>> {
        let Inner::Other(Pointer(Some(many))) = &mut self.0 else {
            return alloc::vec![self.take_out(|element| order(element).is_eq()).into_vec()];
        };
        let run = many.remove_run(order);
        if many.len < 2 {
            *self = core::mem::take(self).into_few().into();
        }
        run
    }

    /// Removes and returns the elements that `is_out` accepts. `O(n)`.
    #[inline]
    pub(crate) fn take_out(&mut self, mut is_out: impl FnMut(&T) -> bool) -> Few<T> {
        // Usually nothing goes, and then nothing needs to be moved.
        let any_is_out = match &self.0 {
            Inner::One(element) => is_out(element),
            Inner::Other(_) => self.iter().any(&mut is_out),
        };
        if !any_is_out {
            return Few::new();
        }
        // The usual case is a single fact that is replaced.
        if self.only().is_some() {
            return core::mem::take(self).into_few();
        }
        moved(self.len());
        let (out, left): (Few<T>, Few<T>) = core::mem::take(self).into_few().into_iter().partition(is_out);
        *self = left.into();
        out
    }

    /// Returns the elements in one row. `O(1)` if they are in one block.
    #[inline]
    pub(crate) fn into_few(self) -> Few<T> {
        match self.0 {
            Inner::One(element) => SmallVec::from([element]),
            Inner::Other(mut many) => many.0.take().map_or_else(Few::new, |many| many.into_few()),
        }
    }
}

impl<T> From<Few<T>> for Blocks<T> {
    fn from(mut elements: Few<T>) -> Self {
        if elements.len() > 1 {
            let many = Many { len: elements.len(), blocks: SmallVec::from([elements.into_vec()]), sum: None };
            Blocks(Inner::Other(Pointer(Some(Box::new(many)))))
        } else {
            elements.pop().map_or_else(Blocks::default, Blocks::one)
        }
    }
}

impl<T> FromIterator<T> for Blocks<T> {
    fn from_iter<I: IntoIterator<Item = T>>(elements: I) -> Self {
        elements.into_iter().collect::<Few<T>>().into()
    }
}

impl<T> Default for Blocks<T> {
    fn default() -> Self {
        Blocks::NONE
    }
}

impl<T: PartialEq> PartialEq for Blocks<T> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<T: Eq> Eq for Blocks<T> {}

impl<T: fmt::Debug> fmt::Debug for Blocks<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

#[derive(Clone)]
pub(crate) struct Iter<'a, T> {
    block: SliceIter<'a, T>,
    blocks: SliceIter<'a, Vec<T>>,
}

impl<'a, T> Iterator for Iter<'a, T> {
    type Item = &'a T;

    #[inline]
    fn next(&mut self) -> Option<&'a T> {
        visited(1);
        loop {
            if let Some(element) = self.block.next() {
                return Some(element);
            }
            self.block = self.blocks.next()?.iter();
        }
    }

    /// Exact, since serde's formats may write the length first.
    fn size_hint(&self) -> (usize, Option<usize>) {
        let left = self.block.len() + self.blocks.clone().map(Vec::len).sum::<usize>();
        (left, Some(left))
    }
}

impl<T> ExactSizeIterator for Iter<'_, T> {}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    #[cfg(target_pointer_width = "64")]
    fn a_leaf_takes_little_room() {
        use crate::causality::Tag;

        assert_eq!(size_of::<Blocks<(Tag, ())>>(), 16);
        assert_eq!(size_of::<Blocks<(Tag, i64)>>(), 16);
        assert_eq!(size_of::<Blocks<(Tag, (u64, i64))>>(), 24);
        assert_eq!(size_of::<Blocks<(Tag, alloc::string::String)>>(), 32);
    }

    fn assert_invariants<T>(blocks: &Blocks<T>) {
        if let Inner::Other(Pointer(Some(many))) = &blocks.0 {
            assert!(many.len > 1 && many.blocks.iter().all(|block| !block.is_empty()));
            assert_eq!(many.len, many.blocks.iter().map(Vec::len).sum::<usize>());
        }
    }

    #[test]
    fn a_block_stays_short_if_it_grows_before_its_last_element() {
        let mut blocks = Blocks::one(u32::MAX);
        (0..20_000).for_each(|n| blocks.insert(blocks.find(|other| other.cmp(&n)).unwrap_err(), n));
        assert!(blocks.iter().copied().eq((0..20_000).chain([u32::MAX])));
        let Inner::Other(Pointer(Some(many))) = &blocks.0 else { unreachable!() };
        assert!(many.blocks.iter().all(|block| block.len() <= MAX_APPENDED + MOST));
    }

    proptest! {
        #![proptest_config(crate::proptest_config())]

        #[test]
        fn a_run_is_removed_across_blocks(len in 2..9_000_u16, runs in any::<[(u16, u16); 4]>()) {
            let (mut blocks, mut all) = (Blocks::default(), (0..len).collect::<Vec<_>>());
            (0..len).for_each(|n| blocks.insert(blocks.find(|other: &u16| other.cmp(&n)).unwrap_err(), n));
            blocks.keep_sum(|n| (*n).into());
            for (from, n) in runs.into_iter().chain([(1, u16::MAX), (0, u16::MAX)]) {
                let run = from % len..from % len + n / 7;
                let order = |n: &u16| if run.contains(n) { Ordering::Equal } else { n.cmp(&run.start).then(Ordering::Greater) };
                let removed = blocks.remove_run(order);
                prop_assert!(removed.into_iter().flatten().eq(all.extract_if(.., |n| run.contains(n))));
                assert_invariants(&blocks);
                prop_assert!(blocks.iter().eq(&all));
                prop_assert_eq!(blocks.sum(|n| (*n).into()), all.iter().map(|n| i128::from(*n)).sum());
            }
        }

        /// Built at once, and then changed one by one.
        #[test]
        fn behaves_as_a_sorted_set(
            first in prop::collection::btree_set(0..2_000_u16, 0..1_200),
            steps in prop::collection::vec((any::<bool>(), 0..2_000_u16), 0..600),
        ) {
            let (mut blocks, mut set): (Blocks<u16>, _) = (first.iter().copied().collect(), first);
            for (comes, n) in steps {
                let found = blocks.find(|other| other.cmp(&n));
                prop_assert_eq!(found.is_ok(), set.contains(&n));
                match found {
                    Ok(place) if !comes => prop_assert_eq!(blocks.remove(place), Some(n)),
                    Err(place) if comes => blocks.insert(place, n),
                    _ => continue,
                }
                if comes { set.insert(n); } else { set.remove(&n); }
                assert_invariants(&blocks);
                prop_assert_eq!((blocks.len(), blocks.iter().len()), (set.len(), set.len()));
                prop_assert_eq!(blocks.sum(|n| (*n).into()), set.iter().map(|n| i128::from(*n)).sum());
                if n % 16 == 0 {
                    blocks.keep_sum(|n| (*n).into());
                }
            }
            prop_assert!(blocks.iter().eq(&set) && blocks.last() == set.last());
            blocks.keep_sum(|n| (*n).into());
            if let Ok(last) = blocks.find(|other| other.cmp(set.last().unwrap_or(&0))) {
                let sum = blocks.sum(|n| (*n).into());
                blocks.replace(last, 3_000);
                prop_assert_eq!(blocks.sum(|n| (*n).into()), blocks.iter().map(|n| i128::from(*n)).sum());
                blocks.replace(last, *set.last().unwrap_or(&0));
                prop_assert_eq!(blocks.sum(|n| (*n).into()), sum);
            }
            let out = blocks.take_out(|n| n % 3 == 0);
            prop_assert!(out.iter().eq(set.iter().filter(|n| *n % 3 == 0)));
            set.retain(|n| n % 3 > 0);
            assert_invariants(&blocks);
            prop_assert!(blocks.into_few().into_iter().eq(set));
        }
    }
}
