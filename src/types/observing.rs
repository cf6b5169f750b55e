//! The changes of the simple types.

use alloc::string::String;
use alloc::vec::Vec;

use super::{
    Counter, DwFlag, EwFlag, Highest, List, Lowest, LwwMap, LwwRegister, Map, MvRegister, OrSet, RwSet, Text,
    TtlMap,
};
use crate::kernel::observe::{
    Changed, Comparison, Diff, Entry, Observe, SetDiff, Shown, apply_to_members, apply_to_values,
    changed_members, changed_values, each_key, is_there,
};
use crate::kernel::{Applying, Between, Chars, DotMap, Dots, Key, Newtype, Seq, Splice, Value};

macro_rules! observe_values {
    ($($store:ident $(<$value:ident: $first:ident $(+ $more:ident)*>)? => $reading:ty, $read:expr;)*) => {$(
        impl $(<$value: $first $(+ $more)* + Shown>)? Observe for $store $(<$value>)? {
            type Diff = Option<Changed<$reading>>;

            fn diff(data: Comparison<'_, Self>) -> Self::Diff {
                let read: fn(&Self) -> $reading = $read;
                Changed::between(read(data.before), read(data.after))
            }
        }
    )*};
}

observe_values! {
    Counter => i128, Counter::get;
    EwFlag => bool, EwFlag::is_enabled;
    DwFlag => bool, DwFlag::is_enabled;
    LwwRegister<V: Value> => Option<V>, |register| register.get().cloned();
    MvRegister<V: Value> => Vec<V>, |register| register.values().cloned().collect();
    Dots<V: Value> => Vec<V>, |facts| facts.values().cloned().collect();
    Highest<T: Key> => Option<T>, |highest| highest.get().cloned();
    Lowest<T: Key> => Option<T>, |lowest| lowest.get().cloned();
}

impl<T: Key + Shown> Observe for OrSet<T> {
    type Diff = SetDiff<T>;

    fn diff(data: Comparison<'_, Self>) -> SetDiff<T> {
        changed_members(data.inner(), |_| true)
    }

    fn apply_observed(&mut self, change: Self::Change, applying: &mut Applying<'_>) -> SetDiff<T> {
        apply_to_members(self.inner_mut(), change, applying, |_| true)
    }
}

impl<T: Key + Shown> Observe for RwSet<T> {
    type Diff = SetDiff<T>;

    fn diff(data: Comparison<'_, Self>) -> SetDiff<T> {
        changed_members(data.inner(), is_inserted)
    }

    fn apply_observed(&mut self, change: Self::Change, applying: &mut Applying<'_>) -> SetDiff<T> {
        apply_to_members(self.inner_mut(), change, applying, is_inserted)
    }
}

/// Returns true if a member of a remove-wins set is there. Its operations are not empty, so it is enough to look for
/// removals.
fn is_inserted(operations: &Dots<bool>) -> bool {
    // This is also true without any operation, but the callers leave out empty stores.
    operations.values().all(|inserts| *inserts)
}

impl<K: Key + Shown, V: Value + Shown> Observe for LwwMap<K, V> {
    type Diff = Vec<(K, Changed<Option<V>>)>;

    fn diff(data: Comparison<'_, Self>) -> Self::Diff {
        changed_values(data.inner(), |register| register.get().cloned())
    }

    fn apply_observed(&mut self, change: Self::Change, applying: &mut Applying<'_>) -> Self::Diff {
        apply_to_values(self.inner_mut(), change, applying, |register| register.get().cloned())
    }
}

/// A reading has the deadline beside the value. When an entry expires, there is no difference.
impl<K: Key + Shown, V: Value + Shown> Observe for TtlMap<K, V> {
    type Diff = Vec<(K, Changed<Option<(V, u64)>>)>;

    fn diff(data: Comparison<'_, Self>) -> Self::Diff {
        changed_values(data.inner(), with_deadline)
    }

    fn apply_observed(&mut self, change: Self::Change, applying: &mut Applying<'_>) -> Self::Diff {
        apply_to_values(self.inner_mut(), change, applying, with_deadline)
    }
}

/// Reads an entry. A new deadline is a difference, too, even if the value is the same.
fn with_deadline<V: Value>(entry: &LwwRegister<(u64, V)>) -> Option<(V, u64)> {
    super::ttl_map::read(entry).map(|(value, deadline)| (value.clone(), deadline))
}

impl<K: Key + Shown, S: Observe> Observe for Map<K, S> {
    type Diff = Diff<DotMap<K, S>>;

    fn diff(data: Comparison<'_, Self>) -> Self::Diff {
        DotMap::diff(data.inner())
    }

    fn apply_observed(&mut self, change: Self::Change, applying: &mut Applying<'_>) -> Self::Diff {
        Observe::apply_observed(self.inner_mut(), change, applying)
    }
}

impl<K: Key + Shown, S: Observe> Observe for DotMap<K, S> {
    type Diff = Vec<(K, Entry<S::Diff>)>;

    fn diff(data: Comparison<'_, Self>) -> Self::Diff {
        let (nothing, names, mut changed) = (S::default(), data.names, Vec::new());
        each_key(data, |key, [before, after], change| {
            let values = Comparison {
                before: before.unwrap_or(&nothing),
                after: after.unwrap_or(&nothing),
                change,
                names,
            };
            // A copy of the changed places does not show this, so the change records it.
            let noted = data.change.and_then(|change| change.was_present(key));
            let was_there = noted.unwrap_or_else(|| before.is_some() && S::was_present(values));
            let entry = Entry::between(was_there, values.after, names, || S::diff(values));
            changed.extend(entry.map(|entry| (key.clone(), entry)));
        });
        changed
    }

    fn apply_observed(&mut self, change: Self::Change, applying: &mut Applying<'_>) -> Self::Diff {
        let names = Between { before: applying.names(), after: applying.names() };
        self.apply_observing(change, |child, change| {
            if is_there(child) {
                let diff = child.apply_observed(change, applying);
                Entry::between(true, child, names, || diff)
            } else {
                child.apply(change, applying);
                Entry::between(false, child, names, S::Diff::default)
            }
        })
    }
}

impl<T: Value + Shown> Observe for List<T> {
    type Diff = Vec<Splice<Vec<T>>>;

    fn diff(data: Comparison<'_, Self>) -> Self::Diff {
        let Comparison { before, after, change, names } = data.inner();
        Seq::splices(before, after, change, names)
    }
}

impl Observe for Text {
    type Diff = Vec<Splice<String>>;

    fn diff(data: Comparison<'_, Self>) -> Self::Diff {
        let Comparison { before, after, change, names } = data.inner();
        let splices = Seq::splices(before, after, change, names).into_iter();
        // Applications get strings. `Chars` also has the number of characters, which the kernel
        // needs.
        let with_text = |splice: Splice<Chars>| Splice {
            at: splice.at,
            removed: splice.removed.into(),
            inserted: splice.inserted.into(),
        };
        splices.map(with_text).collect()
    }
}
