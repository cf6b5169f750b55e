//! Writes outside a transaction, and data outside a replica. They do not compile, and the error says
//! how to write: without these methods, `phone.items.insert("tea")` would be answered by "no method
//! named `insert`".

use core::ops::Range;

use super::{
    Counter, DwFlag, EwFlag, Highest, List, ListOf, Lowest, LwwMap, LwwRegister, Map, MovableTree,
    MvRegister, OrSet, Place, RichText, RwSet, Text, TtlMap,
};
use crate::kernel::{DotStore, Key, Value};

/// No type implements this, so the methods below never compile.
#[diagnostic::on_unimplemented(
    message = "`{Self}` can only be written to in a transaction",
    label = "not in a transaction",
    note = "call `edit` on the replica, and write through the handle that it passes to the closure: \
            `phone.edit(|cart| cart.items.insert(\"tea\"))`"
)]
pub trait InTransaction<'any> {}

/// No type implements this either.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is always the data of a replica, or a part of it",
    label = "not in a replica",
    note = "create the replica: `Replica::<{Self}>::new()`"
)]
pub trait InReplica<'any> {}

/// Declares methods with the signatures of those of [`Edit`](crate::Edit). Their bound has a
/// lifetime, because the compiler refuses methods whose bound can never hold.
macro_rules! outside {
    ($([$($generics:tt)*] $type:ty { $($write:ident($($argument:ty),*) $(-> $result:ty)?;)* })*) => {$(
        #[doc(hidden)]
        #[allow(clippy::missing_panics_doc, clippy::new_without_default, clippy::unused_self, reason = "never called")]
        impl<$($generics)*> $type {
            pub fn new() -> Self
            where
                // For a type without parameters, a bound that cannot hold is an error in the
                // definition. With the lifetime, it is one in each call.
                for<'any> Self: InReplica<'any>,
            {
                unreachable!("the bound never holds")
            }

            $(pub fn $write(&self, $(_: $argument),*) $(-> $result)?
            where
                for<'any> Self: InTransaction<'any>,
            {
                unreachable!("the bound never holds")
            })*
        }
    )*};
}

outside! {
    [T: Ord + Clone] OrSet<T> {
        insert(T) -> bool;
        remove(&(impl Ord + ?Sized)) -> bool;
        clear();
        extend(impl IntoIterator<Item = T>);
    }
    [T: Ord + Clone] RwSet<T> {
        insert(T) -> bool;
        remove(T) -> bool;
        clear();
        reset();
        extend(impl IntoIterator<Item = T>);
    }
    [V: Clone + Eq] MvRegister<V> {
        set(V);
        clear();
    }
    [V: Clone + Eq] LwwRegister<V> {
        set(V);
        clear();
    }
    [T: Ord + Clone] Highest<T> {
        offer(T);
        clear();
    }
    [T: Ord + Clone] Lowest<T> {
        offer(T);
        clear();
    }
    [] Counter {
        add(i64);
        reset();
    }
    [] EwFlag {
        enable();
        disable();
    }
    [] DwFlag {
        enable();
        disable();
        reset();
    }
    [K: Ord + Clone, S: DotStore] Map<K, S> {
        entry(K) -> S::Edit<'_>;
        remove(&(impl Ord + ?Sized));
        clear();
    }
    [K: Ord + Clone, V: Clone + Eq] LwwMap<K, V> {
        insert(K, V);
        remove(&(impl Ord + ?Sized));
        clear();
        extend(impl IntoIterator<Item = (K, V)>);
    }
    [K: Ord + Clone, V: Clone + Eq] TtlMap<K, V> {
        insert(K, V, u64) -> bool;
        touch(&(impl Ord + ?Sized), u64) -> bool;
        remove(&(impl Ord + ?Sized)) -> bool;
        purge(u64, u64);
        clear();
    }
    [] Text {
        insert(usize, &str);
        push(&str);
        remove(Range<usize>);
        replace(Range<usize>, &str);
        clear();
    }
    [K: Key, V: Value] RichText<K, V> {
        insert(usize, &str);
        push(&str);
        remove(Range<usize>);
        replace(Range<usize>, &str);
        clear();
        mark(Range<usize>, impl Into<K>, impl Into<V>);
        mark_exactly(Range<usize>, impl Into<K>, impl Into<V>);
        unmark(Range<usize>, impl Into<K>);
    }
    [T: Value] List<T> {
        insert(usize, T);
        push(T);
        extend(impl IntoIterator<Item = T>);
        remove(usize);
        clear();
    }
    [S: DotStore] ListOf<S> {
        insert(usize) -> S::Edit<'_>;
        push() -> S::Edit<'_>;
        move_to(usize, usize);
        remove(usize);
        clear();
    }
    [S: DotStore] MovableTree<S> {
        insert(Option<&Place>, usize) -> Place;
        push(Option<&Place>) -> Place;
        move_to(&Place, Option<&Place>, usize) -> bool;
        remove(&Place) -> bool;
        clear();
    }
}
