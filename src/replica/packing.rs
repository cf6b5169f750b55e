//! Packs the values of a map again after they were used.

use core::borrow::Borrow;

use super::Replica;
use crate::codec::{Pack, Packed};
use crate::kernel::DotMap;

impl<K: Ord + Clone + 'static, S: Pack + 'static> Replica<DotMap<K, Packed<S>>> {
    /// [Packs](Packed) the value of a key, if there is one that [is worth it](Pack::is_worth_packing).
    /// This is no write: the facts and the version stay. `O(log n + size)`.
    pub fn pack<Q: Ord + ?Sized>(&mut self, key: &Q)
    where
        K: Borrow<Q>,
    {
        let (values, _) = self.writer.state_mut().store_mut();
        values.children.occupied(key).into_iter().for_each(|mut entry| entry.get_mut().pack());
    }
}
