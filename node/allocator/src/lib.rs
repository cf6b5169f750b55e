//! Controls when `mimalloc` *purges* free pages, that is, returns them to the system. The crate `mimalloc`
//! has no safe interface for that.

use libmimalloc_sys::{mi_collect, mi_option_get, mi_option_set, mi_option_t, mi_thread_init};

/// `mi_option_purge_delay` in mimalloc.h.
const PURGE_DELAY: mi_option_t = 15;

/// The delay with which a process starts, in milliseconds.
pub const DEFAULT_PURGE_DELAY: u16 = 10;

/// Sets the time for which all threads keep free pages for reuse, in milliseconds. Whole segments of 32 MiB are kept ten
/// times as long.
pub fn set_purge_delay(millis: u16) {
    // Without a delay, mimalloc never looks at the segments that wait for their purge. A new thread has no pages to visit.
    if millis == 0 && purge_delay() != 0 {
        _ = std::thread::Builder::new().spawn(purge).map(|thread| thread.join());
    }
    // SAFETY: The option is one aligned word, which other threads only read. They may use either value.
    unsafe { mi_option_set(PURGE_DELAY, millis.into()) }
}

fn purge_delay() -> std::ffi::c_long {
    // SAFETY: As above.
    unsafe { mi_option_get(PURGE_DELAY) }
}

/// Purges the free pages of the calling thread, and the free segments of all threads. It visits each page of the caller.
pub fn purge() {
    // SAFETY: Any thread may call these at any time. They free no block that is in use.
    unsafe {
        // The purge would do nothing on a thread that has not allocated yet.
        mi_thread_init();
        mi_collect(true);
    }
}

#[cfg(test)]
mod tests {
    /// The bindings have no constant for the option, and a new version may renumber it.
    #[test]
    fn the_option_has_the_default_of_the_purge_delay() {
        assert_eq!(super::purge_delay(), super::DEFAULT_PURGE_DELAY.into());
    }
}
