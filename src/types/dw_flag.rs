//! The disable-wins flag: all operations that are left must enable it.

use core::fmt;

use crate::kernel::{Dots, DotsChange, Edit, Newtype, Reverting, Settled, Settling};

/// A flag in which disabling wins. It starts disabled.
///
/// # When replicas disagree
///
/// | one does | another does | both read |
/// |---|---|---|
/// | `enable()` | `disable()` | disabled |
/// | `enable()` | `enable()` | enabled |
/// | `disable()` | `disable()` | disabled |
/// | `enable()` | `reset()` | enabled: a reset takes away only the operations that it has seen |
/// | `disable()` | `reset()` | disabled |
///
/// Disabling counts even if the flag is not enabled, because an enabling may be in flight.
///
/// # Writing
///
/// In a transaction of a [`Replica`](crate::Replica), through [`Edit`](crate::Edit): `enable()`,
/// `disable()`, `reset()`.
///
/// # Example
///
/// ```
/// use rejoin::{DwFlag, Replica};
///
/// let mut a = Replica::<DwFlag>::new();
/// a.edit(|sharing| sharing.enable());
/// let mut b = a.fork();
///
/// a.edit(|sharing| sharing.disable());
/// b.edit(|sharing| sharing.enable());
///
/// b.join_ref(a.state());
/// assert!(!b.is_enabled());
/// ```
///
/// # Cost
///
/// 16 bytes, plus 16 for each concurrent operation until the next one. With `k` of them, reading
/// and writing are `O(k)`: a write names all that it replaces, at 10 ns each, even if it is undone.
/// A disabled flag takes no memory once that is [settled](crate::Causal::settle).
///
/// # Not for
///
/// Presence, which must show as long as any device reports it: use [`EwFlag`](crate::EwFlag).
///
/// # Where it comes from
///
/// The disable-wins flag of Riak and Antidote. It is an [`RwSet`](crate::RwSet) with one possible
/// member.
#[derive(Clone, Default)]
pub struct DwFlag {
    /// The operations that no later operation has seen: true enables, false disables.
    operations: Dots<bool>,
}

impl DwFlag {
    /// Returns true if the flag is enabled.
    pub fn is_enabled(&self) -> bool {
        // A flag without operations was never enabled, or was reset.
        !self.operations.is_empty() && self.operations.values().all(|enables| *enables)
    }
}

impl Edit<'_, DwFlag> {
    /// Enables the flag.
    pub fn enable(&mut self) {
        self.inner().overwrite(true);
    }

    /// Disables the flag, even if it is not enabled.
    pub fn disable(&mut self) {
        // Disabling counts even if the flag is off, since an enabling may be in flight.
        self.inner().overwrite(false);
    }

    /// Removes all operations that this replica has seen. The flag is disabled, but a concurrent
    /// enabling now wins. Removing the map key of a flag has the same effect.
    pub fn reset(&mut self) {
        self.inner().clear();
    }
}

impl Newtype for DwFlag {
    type Inner = Dots<bool>;

    fn inner(&self) -> &Dots<bool> {
        &self.operations
    }

    fn inner_mut(&mut self) -> &mut Dots<bool> {
        &mut self.operations
    }

    fn into_inner(self) -> Dots<bool> {
        self.operations
    }

    fn is_visible(&self) -> bool {
        self.is_enabled()
    }

    const SETTLED: Settled = Settled::Dropped;

    fn settle_facts(&mut self, settling: &Settling) {
        // Every enabling that is still to come has seen the settled disablings, so they can go.
        self.operations.drop_settled(settling, |operations| operations.values().any(|enables| !enables));
    }

    fn revert_facts(edit: &mut Edit<'_, Self>, inverse: DotsChange<bool>, reverting: &mut Reverting<'_>) {
        edit.inner().revert_operations(inverse, reverting);
    }
}

impl PartialEq for DwFlag {
    fn eq(&self, other: &Self) -> bool {
        self.is_enabled() == other.is_enabled()
    }
}

impl Eq for DwFlag {}

impl fmt::Debug for DwFlag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("DwFlag").field(&self.is_enabled()).finish()
    }
}
