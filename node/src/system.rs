//! Readings of the operating system.

use std::time::{SystemTime, UNIX_EPOCH};

/// Returns the time in milliseconds since the Unix epoch.
pub(crate) fn clock() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// Returns the memory that the process takes, in bytes; 0 on systems other than Linux.
pub(crate) fn resident() -> u64 {
    // `/proc/self/statm` would be shorter, but counts pages, whose size differs between machines.
    let about = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let resident = about.lines().find_map(|line| line.strip_prefix("VmRSS:")?.split_whitespace().next());
    resident.and_then(|kilobytes| kilobytes.parse::<u64>().ok()).unwrap_or_default() * 1_024
}
