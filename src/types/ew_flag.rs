//! The enable-wins flag: it is enabled while an enabling is left that no disabling has seen.

use core::fmt;

use crate::kernel::{Dots, Edit, Newtype};

/// A flag in which enabling wins. It starts disabled.
///
/// # When replicas disagree
///
/// | one does | another does | both read |
/// |---|---|---|
/// | `enable()` | `disable()` | enabled |
/// | `enable()` | `enable()` | enabled |
/// | `disable()` | `disable()` | disabled |
///
/// # Writing
///
/// In a transaction of a [`Replica`](crate::Replica), through [`Edit`](crate::Edit): `enable()`,
/// `disable()`.
///
/// # Example
///
/// ```
/// use rejoin::{EwFlag, Replica};
///
/// let mut author = Replica::<EwFlag>::new();
/// author.edit(|needs_review| needs_review.enable());
/// let mut reviewer = author.fork();
///
/// reviewer.edit(|needs_review| needs_review.disable()); // has reviewed the first version
/// author.edit(|needs_review| needs_review.enable()); // has written another one meanwhile
///
/// reviewer.join_ref(author.state());
/// assert!(reviewer.is_enabled());
/// ```
///
/// # Cost
///
/// 16 bytes, plus 8 for each concurrent enabling until the next write. Reading is `O(1)`. A write
/// is `O(k)` for `k` concurrent enablings, since it names all that it replaces: 10 ns each, even if
/// the write is undone.
///
/// # Not for
///
/// Flags that must stay off once they are disabled: use [`DwFlag`](crate::DwFlag). One flag for
/// several owners, such as the presence of a person with several devices, since disabling it also
/// disables what the other devices have written. Give each device a flag of its own, in a
/// [`Map`](crate::Map).
///
/// # Where it comes from
///
/// The enable-wins flag of Riak. It is an [`OrSet`](crate::OrSet) with one possible member.
#[derive(Clone, Default)]
pub struct EwFlag {
    enabled: Dots<()>,
}

impl EwFlag {
    /// Returns true if the flag is enabled.
    pub fn is_enabled(&self) -> bool {
        !self.enabled.is_empty()
    }
}

impl Edit<'_, EwFlag> {
    /// Enables the flag.
    pub fn enable(&mut self) {
        // The new fact replaces the earlier ones, so that the flag does not grow.
        self.inner().write(());
    }

    /// Disables the flag; if it is not enabled, nothing happens.
    pub fn disable(&mut self) {
        // The event kills the enablings that are here. A concurrent one survives.
        self.inner().clear();
    }
}

impl Newtype for EwFlag {
    type Inner = Dots<()>;

    fn inner(&self) -> &Dots<()> {
        &self.enabled
    }

    fn inner_mut(&mut self) -> &mut Dots<()> {
        &mut self.enabled
    }

    fn into_inner(self) -> Dots<()> {
        self.enabled
    }
}

impl PartialEq for EwFlag {
    fn eq(&self, other: &Self) -> bool {
        self.is_enabled() == other.is_enabled()
    }
}

impl Eq for EwFlag {}

impl fmt::Debug for EwFlag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("EwFlag").field(&self.is_enabled()).finish()
    }
}
