//! Copying long byte strings behind a short header.
//!
//! glibc copies them with `rep movsb`. On AMD processors that is up to 16 times slower if the destination
//! lies a few bytes further into its page than the source (glibc's bug 30994). Allocators align large
//! blocks, so it would hit each large value that is put into a message.

use alloc::vec::Vec;

const PAGE_BYTES: usize = 4_096;
/// The distances within a page at which the instruction is slow.
const SLOW_OFFSETS: core::ops::Range<usize> = 1..32;
/// The length up to which glibc does not use the instruction.
const PIECE_BYTES: usize = 2_048;

/// Appends bytes, like [`Vec::extend_from_slice`].
#[inline]
pub fn append(to: &mut Vec<u8>, bytes: &[u8]) {
    if bytes.len() <= PIECE_BYTES { to.extend_from_slice(bytes) } else { append_long(to, bytes) }
}

fn append_long(to: &mut Vec<u8>, bytes: &[u8]) {
    to.reserve(bytes.len());
    let offset = to.as_ptr_range().end.addr().wrapping_sub(bytes.as_ptr().addr()) % PAGE_BYTES;
    let len = if SLOW_OFFSETS.contains(&offset) { PIECE_BYTES } else { bytes.len() };
    bytes.chunks(len).for_each(|piece| to.extend_from_slice(piece));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_appended_at_every_offset() {
        let all: Vec<u8> = (0..251).cycle().take(3 * PAGE_BYTES).collect();
        let mut to = Vec::with_capacity(all.len());
        for start in 0..PAGE_BYTES {
            to.clear();
            append(&mut to, &all[start..]);
            assert!(to == all[start..], "from {start}");
        }
    }
}
