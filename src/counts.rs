//! Counts of comparisons and moves. Tests of complexity use them, because times vary from run to
//! run. Release builds count nothing.

#[cfg(test)]
pub(crate) use counted::{Work, compared, moved, of};
#[cfg(not(test))]
pub(crate) use uncounted::{compared, moved};

// Tests of other packages read this count, so it cannot depend on `cfg(test)`.
#[cfg(all(debug_assertions, feature = "sim"))]
std::thread_local! {
    static VISITED: core::cell::Cell<usize> = const { core::cell::Cell::new(0) };
}

/// Counts entries and nodes of maps, or facts of leaves, that were visited.
#[inline(always)]
#[allow(clippy::inline_always, unused_variables, reason = "it is empty, except in debug builds")]
pub(crate) fn visited(n: usize) {
    #[cfg(all(debug_assertions, feature = "sim"))]
    VISITED.set(VISITED.get().wrapping_add(n));
}

/// Returns the number of entries, nodes and facts that this thread has visited so far.
#[cfg(all(debug_assertions, feature = "sim"))]
pub fn visits() -> usize {
    VISITED.get()
}

#[cfg(not(test))]
mod uncounted {
    #[inline(always)]
    pub(crate) fn compared() {}

    #[inline(always)]
    pub(crate) fn moved(_: usize) {}
}

#[cfg(test)]
mod counted {
    extern crate std;

    use core::cell::Cell;

    /// Counts of work.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub(crate) struct Work {
        /// The number of comparisons of two intervals, or of a fact and an interval.
        pub(crate) compared: usize,
        /// The number of intervals, names and facts that were moved or copied.
        pub(crate) moved: usize,
    }

    // Tests run in parallel, and each thread counts its own work.
    std::thread_local! {
        static DONE: Cell<Work> = const { Cell::new(Work { compared: 0, moved: 0 }) };
    }

    pub(crate) fn compared() {
        DONE.set(Work { compared: DONE.get().compared + 1, ..DONE.get() });
    }

    pub(crate) fn moved(n: usize) {
        DONE.set(Work { moved: DONE.get().moved + n, ..DONE.get() });
    }

    /// Returns the result, and the work that it took.
    pub(crate) fn of<R>(act: impl FnOnce() -> R) -> (R, Work) {
        DONE.set(Work::default());
        (act(), DONE.get())
    }
}
