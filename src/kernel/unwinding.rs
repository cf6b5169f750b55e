//! The state after a panic in the code of a key or value.
//!
//! `Ord`, `Clone` and `Drop` of keys and values may panic at any call, and some panic at each, such
//! as an order of floats that meets a `NaN`. So a state changes in two steps.
//!
//! ```text
//! add     compares and clones. It can be taken back by event, without comparing the key that panics.
//! bury    drops dead facts. If dropping one value panics, the others are dropped all the same.
//! ```

use core::mem::DropGuard;

/// Calls `work` with a value. If that panics, calls `repair` with it while the panic unwinds.
pub(crate) fn guarded<T, R>(value: &mut T, work: impl FnOnce(&mut T) -> R, repair: impl FnOnce(&mut T)) -> R {
    let mut guard = DropGuard::new(value, repair);
    let result = work(&mut guard);
    // Without a panic there is nothing to repair.
    DropGuard::dismiss(guard);
    result
}

/// Removes dead facts by calling `bury`, and calls it again for the rest if it panics.
pub(crate) fn bury<S>(store: &mut S, bury: impl FnMut(&mut S)) {
    guarded(&mut (store, bury), |(store, bury)| bury(store), |(store, bury)| bury(store));
}
