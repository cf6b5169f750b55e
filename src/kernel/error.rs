//! The reasons why a transaction, a delta or a state was refused. Nothing has changed in any of
//! these cases.

use core::fmt;

/// The reason why a transaction had no effect. The state is as before.
///
/// ```
/// use rejoin::{BoundedCounter, EditError, Replica};
///
/// let mut stock = Replica::<BoundedCounter>::new();
/// let sale = stock.try_edit(|stock| {
///     stock.increment(2)?;
///     stock.decrement(3)
/// });
/// let Err(EditError::Failed(too_few)) = sale else { panic!("it has two") };
/// assert_eq!(too_few.held, 2);
/// assert_eq!(stock.get(), 0); // the increment is undone
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum EditError<E> {
    /// The closure has returned this error.
    Failed(E),
    /// The transaction nests records, keys or values more than 64 levels deep, which every reader
    /// would refuse: see [`Limits::depth`](crate::codec::Limits::depth).
    TooDeep,
    /// The state names about a million replicas, and the writer is not one of them.
    Full,
    /// The transaction [replaces](crate::Edit::replacing) only a part of a
    /// [`Counter`](crate::Counter), an [`RwSet`](crate::RwSet) or a [`DwFlag`](crate::DwFlag),
    /// because the token lacks the rest. Read the place again, and write over a new token.
    Stale,
    /// The time is after the [year 9999](crate::causality::Ticks::LAST_MILLIS), so it is not in
    /// milliseconds since the Unix epoch.
    NotMillis,
    /// The transaction writes to a key into which a peer's [slices](crate::Replica::use_slices) are
    /// still to be merged. Call [`merge_key`](crate::Replica::merge_key) first.
    Unmerged,
}

impl<E> EditError<E> {
    /// Returns the closure's error, if there is one.
    pub fn failed(self) -> Option<E> {
        match self {
            EditError::Failed(error) => Some(error),
            _ => None,
        }
    }
}

impl EditError<!> {
    /// Panics with the reason.
    pub(crate) fn raise<T>(self) -> T {
        // `Replica::edit` returns no `Result`, since its closure cannot fail.
        panic!("{self}")
    }
}

impl<E: fmt::Display> fmt::Display for EditError<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reason = match self {
            EditError::Failed(error) => return error.fmt(f),
            EditError::TooDeep => "the transaction nests more than 64 levels deep",
            EditError::Full => "the state names too many replicas to name the writer",
            EditError::Stale => "the token lacks some of the facts to be replaced",
            EditError::NotMillis => "the time is not in milliseconds since the Unix epoch",
            EditError::Unmerged => "a key is still to be merged with a peer's state",
        };
        write!(f, "{reason}; nothing was written")
    }
}

impl<E: core::error::Error + 'static> core::error::Error for EditError<E> {
    fn source(&self) -> Option<&(dyn core::error::Error + 'static)> {
        match self {
            EditError::Failed(error) => error.source(),
            _ => None,
        }
    }
}

/// The state would have to name more than about a million replicas. Nothing was applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Full;

impl fmt::Display for Full {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the state cannot name more replicas; nothing was applied")
    }
}

impl core::error::Error for Full {}

/// The reason why a state has refused a delta. Nothing was applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ApplyError {
    /// The state would have to name more than about a million replicas.
    Full,
    /// The delta depends on [swept](super::Sweep) events that this state does not have: join with a state of the
    /// writer, or of any replica with these events, and then apply the delta.
    Behind,
}

impl fmt::Display for ApplyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ApplyError::Full => Full.fmt(f),
            ApplyError::Behind => f.write_str("the state is behind: take a state first; nothing was applied"),
        }
    }
}

impl core::error::Error for ApplyError {}

impl From<Full> for ApplyError {
    fn from(Full: Full) -> Self {
        ApplyError::Full
    }
}
