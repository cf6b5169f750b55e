//! The types that a [`Document`] can read, as traits, so that the compiler checks a shared record.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use uuid::Uuid;

use super::Document;
use crate::causality::{Dot, ReplicaId, Stamp, Ticks, Version};
use crate::codec::{Columns, Element};
use crate::kernel::arranged::{Arranged, Rules};
use crate::kernel::{Anchor, Boxed, Chars, DotMap, Dots, Key, Newtype, Seq, Value};
use crate::types::rich_text::Parts;
use crate::types::{Place, Total};

/// A store that can be a field of a shared record.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be in a shared record",
    label = "a server cannot read `{Self}` without its type",
    note = "for a nested record, write `#[derive(Shared)]` on it too",
    note = "for keys and values of a type of your own, declare the type inside `rejoin::element!`: an `Element` by \
            hand does not describe its bytes and its order",
    note = "a `Group` settles, which a shared record cannot",
    note = "plain lattices such as `GCounter` cannot be keys or values, and `&str` is written `String`"
)]
pub trait Shareable: Columns {}

impl Shareable for Document {}
impl Shareable for Seq<Chars> {}
impl<V: SharedElement + Clone + Eq> Shareable for Seq<Vec<V>> {}
impl<V: SharedElement + Clone + Eq> Shareable for Dots<V> {}
impl<K: SharedElement + Ord + Clone, S: Shareable> Shareable for DotMap<K, S> {}
impl<R: Rules, S: Shareable> Shareable for Arranged<R, S> {}
impl<S: Shareable> Shareable for Boxed<S> {}
impl<K: SharedElement + Key, V: SharedElement + Value> Shareable for Parts<K, V> {}

#[diagnostic::do_not_recommend]
impl<T: Newtype<Inner: Shareable>> Shareable for T {}

/// A key or value that can be in a shared record.
pub trait SharedElement: Element + Described<Levels> {}

impl<T: Element + Described<Levels>> SharedElement for T {}

/// A key or value that describes its bytes, as far as `L` levels of [`element!`](crate::element).
///
/// An enum may contain itself, and the compiler rejects a bound that depends on itself. So each
/// declared type requires one level less of its parts, and nothing at the level `()`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be a key or value in a shared record",
    label = "a server cannot read `{Self}` without its type",
    note = "declare the type inside `rejoin::element!`: an `Element` by hand does not describe its bytes and its order"
)]
pub trait Described<L> {}

/// The levels that are checked: twelve.
type Levels = Four<Four<Four<()>>>;
type Four<L> = ((((L,),),),);

macro_rules! described {
    ($($type:ty),+; $(($($part:ident),+))+) => {
        $(impl<L> Described<L> for $type {})+
        $(impl<L, $($part: Described<L>),+> Described<L> for ($($part,)+) {})+
    };
}

described! {
    (), bool, u8, u16, u32, u64, u128, i8, i16, i32, i64, i128, f32, f64, Total<f32>, Total<f64>, char,
    String, Box<str>, Arc<str>, Uuid, ReplicaId, Dot, Ticks, Stamp, Version, Place, Anchor;
    (A) (A, B) (A, B, C) (A, B, C, D) (A, B, C, D, E) (A, B, C, D, E, F)
}

impl<L, const N: usize> Described<L> for [u8; N] {}
impl<L, T: Described<L>> Described<L> for Box<T> {}
impl<L, T: Described<L>> Described<L> for Option<T> {}
impl<L, T: Described<L>> Described<L> for Vec<T> {}
impl<L, T: Described<L>> Described<L> for BTreeSet<T> {}
impl<L, K: Described<L>, V: Described<L>> Described<L> for BTreeMap<K, V> {}
