//! The rate limit of each device: a leaky bucket that all its connections share.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::Options;
use crate::protocol::Device;
use crate::runtime::lock;

/// The time for which a device may exceed its rate without waiting.
const BURST: Duration = Duration::from_secs(2);
/// The seconds for which a device is only slowed down, at least.
const GRACE_SECONDS: u64 = 5;
/// A device waits for this many times the CPU time that it has taken.
const WORK_FACTOR: u32 = 5;

/// The buckets of the devices that are connected, or have just left.
#[derive(Default)]
pub(super) struct Rates(Mutex<HashMap<[u8; 16], Arc<Mutex<Bucket>>>>);

pub(super) struct Bucket {
    /// The time at which it is empty.
    empty_at: Instant,
    /// The bytes since it was last less than half full.
    excess: u64,
}

impl Rates {
    pub(super) fn of(&self, device: Device) -> Arc<Mutex<Bucket>> {
        let (mut buckets, now) = (lock(&self.0), Instant::now());
        // A bucket outlives its connections until it is empty, so reconnecting gains nothing.
        if buckets.len() == buckets.capacity() {
            buckets.retain(|_, bucket| Arc::strong_count(bucket) > 1 || lock(bucket).empty_at > now);
            // As many devices again must connect before the next sweep.
            let len = buckets.len();
            buckets.shrink_to(2 * len);
            buckets.reserve(len);
        }
        let empty = || Arc::new(Mutex::new(Bucket { empty_at: now, excess: 0 }));
        buckets.entry(device.secret()).or_insert_with(empty).clone()
    }
}

impl Bucket {
    /// Returns true if the device has been slowed down for too long. Any one document fits into that time,
    /// so each attempt makes progress.
    pub(super) fn is_exceeded(&mut self, options: &Options) -> bool {
        if self.empty_at < Instant::now() + BURST / 2 {
            self.excess = 0;
        }
        let grace_bytes = options.max_bytes_per_second.saturating_mul(GRACE_SECONDS);
        self.excess > grace_bytes.max(options.max_document_bytes.saturating_mul(2))
    }

    /// Adds a message, and the work for earlier ones. Returns the time to wait before the next message.
    pub(super) fn add(&mut self, bytes: u64, work: Duration, options: &Options) -> Duration {
        let (nanos, now) = (bytes * 1_000_000_000 / options.max_bytes_per_second.max(1), Instant::now());
        self.empty_at = now.max(self.empty_at) + Duration::from_nanos(nanos) + work * WORK_FACTOR;
        self.excess += bytes;
        self.empty_at.saturating_duration_since(now + BURST)
    }
}
