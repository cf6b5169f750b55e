//! The change of a boxed part.

use alloc::boxed::Box;
use core::fmt;

use crate::causality::Version;
use crate::kernel::{Change, Step};

/// The change of a [`Boxed`](super::Boxed): that of its content, allocated on first use. So a write to a
/// record does not build, visit and drop an empty change for each leaf of the parts that it leaves alone.
///
/// It is compared, printed and encoded as the change of the content.
#[derive(Clone, Default)]
pub struct BoxedChange<C>(pub(super) Option<Box<C>>);

impl<C: Change> BoxedChange<C> {
    /// Boxes a change, unless it is empty.
    #[inline]
    pub fn new(change: C) -> Self {
        BoxedChange(if change.is_empty() { None } else { Some(Box::new(change)) })
    }

    /// Returns the change of the content, which may be empty; `None` if it was never used.
    #[inline]
    pub fn get(&self) -> Option<&C> {
        self.0.as_deref()
    }

    /// Returns the change of the content, to write to it.
    #[inline]
    pub(super) fn open(&mut self) -> &mut C {
        self.0.get_or_insert_default()
    }

    /// Calls `read` with the change of the content, or with an empty one.
    fn with<R>(&self, read: impl FnOnce(&C) -> R) -> R {
        read(self.get().unwrap_or(&C::default()))
    }

    fn combine(&mut self, other: Self, combine: fn(&mut C, C)) {
        match (&mut self.0, other.0) {
            (Some(mine), Some(other)) => combine(mine, *other),
            (None, other) => self.0 = other,
            (Some(_), None) => {}
        }
    }
}

impl<C: Change> Change for BoxedChange<C> {
    const IS_FLAT: bool = C::IS_FLAT;
    const IS_LEAF: bool = C::IS_LEAF;

    fn union(&mut self, other: Self) {
        self.combine(other, C::union);
    }

    fn append(&mut self, other: Self) {
        self.combine(other, C::append);
    }

    #[inline]
    fn is_empty(&self) -> bool {
        self.get().is_none_or(C::is_empty)
    }

    #[inline]
    fn is_solid(&self) -> bool {
        self.get().is_some_and(C::is_solid)
    }

    #[inline]
    fn forget(&mut self) {
        if let Some(change) = &mut self.0 {
            change.forget();
        }
    }

    fn keep_lost(&mut self) {
        if let Some(change) = &mut self.0 {
            change.keep_lost();
        }
    }

    fn drop_facts(&mut self, dead: &Version) {
        if let Some(change) = &mut self.0 {
            change.drop_facts(dead);
        }
    }

    #[inline]
    fn depth(&self) -> u32 {
        self.get().map_or(0, C::depth)
    }

    fn select(&self, wanted: &Version) -> Self {
        self.get().map_or_default(|change| Self::new(change.select(wanted)))
    }

    #[inline]
    fn visit(&self, visit: &mut dyn FnMut(Step<'_>)) {
        if let Some(change) = &self.0 {
            change.visit(visit);
        }
    }
}

impl<C: Change + PartialEq> PartialEq for BoxedChange<C> {
    fn eq(&self, other: &Self) -> bool {
        self.with(|mine| other.with(|other| mine == other))
    }
}

impl<C: Change + Eq> Eq for BoxedChange<C> {}

impl<C: Change + fmt::Debug> fmt::Debug for BoxedChange<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.with(|change| change.fmt(f))
    }
}

#[cfg(feature = "serde")]
mod wire {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::{BoxedChange, Change};
    use crate::kernel::fields::{ReadChange, read_whole};

    impl<C: Change + Serialize> Serialize for BoxedChange<C> {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            self.with(|change| change.serialize(serializer))
        }
    }

    impl<'de, C: Change + ReadChange<'de>> Deserialize<'de> for BoxedChange<C> {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            read_whole(deserializer)
        }
    }

    impl<'de, C: Change + ReadChange<'de>> ReadChange<'de> for BoxedChange<C> {
        fn read_change<D: Deserializer<'de>>(deserializer: D, records: u32) -> Result<Self, D::Error> {
            C::read_change(deserializer, records).map(Self::new)
        }
    }
}
