//! Flow control for large messages.
//!
//! All requests share one connection, and each has a fixed timeout. If all shards sent their snapshots at
//! once over a slow network, none would arrive in time, and neither would the probe of the breaker.

use std::cell::Cell;

use tokio::sync::{Mutex, Semaphore, SemaphorePermit};

use crate::jetstream::stream::MAX_MESSAGE_BYTES;

/// The least size that a message counts as. A server drops requests when thousands are waiting.
const MIN_BYTES: usize = 4 << 10;

/// A bound for the bytes in flight. A request waits here before its timeout begins.
pub(super) struct Window {
    room: Semaphore,
    /// Held by the first request that waits, so that later ones count with a later estimate.
    turn: Mutex<()>,
    /// The estimated size of the next reply. It follows large replies at once, and small ones slowly.
    estimate: Cell<usize>,
}

impl Window {
    /// Creates a window for some of the largest messages.
    pub(super) fn new(messages: usize) -> Self {
        let room = Semaphore::new(messages * MAX_MESSAGE_BYTES);
        Window { room, turn: Mutex::new(()), estimate: Cell::new(MAX_MESSAGE_BYTES) }
    }

    /// Waits for room for a message, which is free again when the result is dropped.
    pub(super) async fn reserve(&self, bytes: usize) -> Option<SemaphorePermit<'_>> {
        self.room.acquire_many(bytes.clamp(MIN_BYTES, MAX_MESSAGE_BYTES) as u32).await.ok()
    }

    /// Does the same for a reply whose size is unknown.
    pub(super) async fn reserve_estimate(&self) -> Option<SemaphorePermit<'_>> {
        let _turn = self.turn.lock().await;
        self.reserve(self.estimate.get()).await
    }

    /// Records the size of such a reply.
    pub(super) fn observe(&self, bytes: usize) {
        self.estimate.set(bytes.max(self.estimate.get() / 4 * 3));
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use tokio::time::{Instant, sleep};

    use super::*;
    use crate::jetstream::simulated::{DELAY, run};

    #[test]
    fn large_replies_take_turns_and_small_ones_do_not() {
        for (bytes, round_trips) in [(MAX_MESSAGE_BYTES, 128..129), (100, 1..12)] {
            run(1, async {
                let (window, begun) = (Window::new(1), Instant::now());
                let request = async |_| {
                    let _room = window.reserve_estimate().await;
                    sleep(DELAY).await;
                    window.observe(bytes);
                };
                join_all((0..128).map(request)).await;
                let taken = begun.elapsed().as_millis() / DELAY.as_millis();
                assert!(round_trips.contains(&taken), "{taken} round trips for {bytes} bytes");
            });
        }
    }
}
