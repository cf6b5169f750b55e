//! The bounds of keys and values, as traits, so that compiler errors can name the missing bound.

/// A type for the members of sets and the keys of maps: any that is `Ord + Clone`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be a member of a set or a key of a map",
    label = "`{Self}` is not `Ord + Clone`",
    note = "for a type of your own, write `#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]`",
    note = "floats have no total order: write `Total<f64>`, or store integers, such as a price in cents"
)]
pub trait Key: Ord + Clone {}

#[diagnostic::do_not_recommend]
impl<T: Ord + Clone> Key for T {}

/// A type for the values of registers and [`LwwMap`](crate::LwwMap)s: any that is `Clone + Eq`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be the value of a register",
    label = "`{Self}` is not `Clone + Eq`",
    note = "for a type of your own, write `#[derive(Clone, PartialEq, Eq)]`",
    note = "floats are not `Eq`: write `Total<f64>`"
)]
pub trait Value: Clone + Eq {}

#[diagnostic::do_not_recommend]
impl<T: Clone + Eq> Value for T {}
