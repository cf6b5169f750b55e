//! The memory for chunks, which is reused.
//!
//! A chunk is allocated on one thread and freed on another. The allocator takes such memory back only after
//! a hundred further allocations of the first thread, so without a pool each thread would keep 100 MiB.

use std::ops::{Deref, DerefMut};
use std::sync::Mutex;

use crate::keyspace::objects::manifest::CHUNK_BYTES;

/// The maximum number of unused buffers.
const MAX_POOLED: usize = 48;
static POOL: Mutex<Vec<Vec<u8>>> = Mutex::new(Vec::new());

#[derive(Debug, Default)]
pub(crate) struct Buffer(Vec<u8>);

impl Buffer {
    /// Returns an empty buffer with room for some bytes of a chunk.
    pub(crate) fn with_capacity(len: usize) -> Self {
        if len < CHUNK_BYTES / 16 {
            return Buffer(Vec::with_capacity(len));
        }
        Buffer(
            POOL.lock()
                .ok()
                .and_then(|mut pool| pool.pop())
                .unwrap_or_else(|| Vec::with_capacity(CHUNK_BYTES)),
        )
    }
}

impl From<Vec<u8>> for Buffer {
    fn from(bytes: Vec<u8>) -> Self {
        Buffer(bytes)
    }
}

impl Deref for Buffer {
    type Target = Vec<u8>;

    fn deref(&self) -> &Vec<u8> {
        &self.0
    }
}

impl DerefMut for Buffer {
    fn deref_mut(&mut self) -> &mut Vec<u8> {
        &mut self.0
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        if self.0.capacity() == CHUNK_BYTES
            && let Ok(mut pool) = POOL.lock()
            && pool.len() < MAX_POOLED
        {
            self.0.clear();
            pool.push(std::mem::take(&mut self.0));
        }
    }
}
