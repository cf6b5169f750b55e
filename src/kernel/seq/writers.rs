//! The writers of the elements of a sequence.

use alloc::vec::Vec;
use core::ops::Range;

use super::{Seq, Values};
use crate::causality::Dot;
use crate::kernel::{Causal, Newtype};

impl<S> Causal<S> {
    /// Returns the events that have inserted the elements of a [`Text`](crate::Text) or a
    /// [`List`](crate::List): ranges of elements in order, each with the dot of its first element.
    /// The other elements have the dots that follow. The result is empty if `place` finds nothing.
    ///
    /// ```
    /// use rejoin::{Replica, Text};
    ///
    /// let mut ada = Replica::<Text>::new();
    /// ada.edit(|text| text.push("Tea for two"));
    /// let mut ben = ada.fork();
    /// ben.edit(|text| text.insert(3, " and cake"));
    /// ada.join_ref(ben.state());
    ///
    /// let writers = ada.writers(|text| Some(text)).into_iter().map(|(range, dot)| (ada.slice(range), dot.replica()));
    /// assert!(writers.eq([("Tea".into(), ada.id()), (" and cake".into(), ben.id()), (" for two".into(), ada.id())]));
    /// ```
    ///
    /// `O(n)` for `n` ranges and removed ones.
    pub fn writers<V: Values + 'static, T: Newtype<Inner = Seq<V>> + 'static>(
        &self,
        place: impl FnOnce(&S) -> Option<&T>,
    ) -> Vec<(Range<usize>, Dot)> {
        let mut writers: Vec<(Range<usize>, Dot)> = Vec::new();
        let content = place(self).and_then(|place| place.inner().content.as_ref());
        for span in content.into_iter().flat_map(|content| content.visible_spans()) {
            let (dot, len) = (self.names().dot(span.first), span.len as usize);
            // Deleted elements between two ranges are invisible, so the ranges are one if their
            // dots are consecutive.
            let follows = |(range, first): &&mut (Range<usize>, Dot)| {
                first.replica() == dot.replica() && first.counter() + range.len() as u64 == dot.counter()
            };
            let start = writers.last().map_or(0, |(range, _)| range.end);
            match writers.last_mut().filter(follows) {
                Some((range, _)) => range.end += len,
                None => writers.push((start..start + len, dot)),
            }
        }
        writers
    }
}
