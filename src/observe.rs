//! The differences between two readings of some data: see
//! [`Replica::watch`](crate::Replica::watch).
//!
//! A difference compares two readings of the same data. It has the form of the data:
//!
//! | data | difference |
//! |---|---|
//! | [`Counter`], [`EwFlag`], [`DwFlag`], [`LwwRegister`], [`MvRegister`], [`Highest`], [`Lowest`] | `Option<`[`Changed`]`>`: the value before and after |
//! | [`OrSet`], [`RwSet`] | [`SetDiff`]: the members that came and went |
//! | [`Map`] | the changed keys, each with an [`Entry`] |
//! | [`LwwMap`], [`TtlMap`] | the changed keys, each with its value before and after |
//! | [`Text`], [`List`] | [`Splice`]s, in order |
//! | [`RichText`] | [`RichTextDiff`]: the same, and the marks that characters have gained and lost |
//! | [`ListOf`] | [`ListDiff`]: the splices of the order, and the changes of items |
//! | [`MovableTree`] | [`TreeDiff`]: the new parents and positions, and the changes of nodes |
//! | a `record!` that derives `Observe` | a struct with the difference of each field, under its name |
//! | [`Boxed`] | the difference of its content |
//! | [`Dots`], [`DotMap`] | the same as for an [`MvRegister`] and a [`Map`] |
//!
//! The default value of a difference means that nothing has changed.
//!
//! [`Counter`]: crate::Counter
//! [`Dots`]: crate::kernel::Dots
//! [`DwFlag`]: crate::DwFlag
//! [`EwFlag`]: crate::EwFlag
//! [`Highest`]: crate::Highest
//! [`DotMap`]: crate::kernel::DotMap
//! [`List`]: crate::List
//! [`ListOf`]: crate::ListOf
//! [`Lowest`]: crate::Lowest
//! [`LwwMap`]: crate::LwwMap
//! [`LwwRegister`]: crate::LwwRegister
//! [`Map`]: crate::Map
//! [`MovableTree`]: crate::MovableTree
//! [`MvRegister`]: crate::MvRegister
//! [`OrSet`]: crate::OrSet
//! [`Boxed`]: crate::kernel::Boxed
//! [`RichText`]: crate::RichText
//! [`RwSet`]: crate::RwSet
//! [`Text`]: crate::Text
//! [`TtlMap`]: crate::TtlMap

pub use crate::kernel::observe::{Changed, Comparison, Diff, Entry, Observe, SetDiff, Shown};
pub use crate::kernel::seq::Splice;
pub use crate::replica::watcher::{Update, Watcher};
pub use crate::types::list_of::ListDiff;
pub use crate::types::movable_tree::{Moved, TreeDiff};
pub use crate::types::rich_text::{Marked, RichTextDiff};
