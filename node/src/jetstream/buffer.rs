//! The bytes of a snapshot on their way between a replica and the stream.

use std::collections::VecDeque;
use std::io::Read;
use std::pin::pin;
use std::time::Duration;

use futures_util::stream::LocalBoxStream;
use futures_util::{Stream, StreamExt, TryStreamExt};
use tokio::time::{Instant, timeout_at};

use super::stream::{MAX_BUFFERED_BYTES, Result};

/// The longest time between two slices of an own snapshot. A replica gives up one that makes no progress.
const KEEP_ALIVE: Duration = Duration::from_secs(1);

/// Reads the bytes of a snapshot ahead.
pub(crate) struct Buffer<'a> {
    source: LocalBoxStream<'a, Result<Vec<u8>>>,
    bytes: VecDeque<u8>,
    read_at: Instant,
}

impl<'a> Buffer<'a> {
    pub(super) fn new(source: impl Stream<Item = Result<Vec<u8>>> + 'a) -> Self {
        Buffer { source: source.fuse().boxed_local(), bytes: VecDeque::new(), read_at: Instant::now() }
    }

    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }

    pub(super) async fn fill(&mut self) -> Result {
        self.fill_to(MAX_BUFFERED_BYTES).await
    }

    /// Waits for a transmission. If that is slow, it reads on meanwhile, also beyond its usual size.
    pub(super) async fn keep_alive<T>(&mut self, transmission: impl Future<Output = Result<T>>) -> Result<T> {
        let mut transmission = pin!(transmission);
        loop {
            match timeout_at(self.read_at + KEEP_ALIVE, &mut transmission).await {
                Ok(outcome) => return outcome,
                Err(_) => self.fill_to(self.len() + 1).await?,
            }
        }
    }

    /// Reads until it has a number of bytes, or all.
    pub(super) async fn fill_to(&mut self, len: usize) -> Result {
        while self.bytes.len() < len {
            self.read_at = Instant::now();
            let Some(bytes) = self.source.try_next().await? else { break };
            self.bytes.extend(bytes);
        }
        Ok(())
    }

    /// Takes up to `len` of the bytes that it has.
    pub(super) fn take(&mut self, len: usize) -> Vec<u8> {
        let mut taken = vec![0; len.min(self.bytes.len())];
        self.bytes.read_exact(&mut taken).expect("the buffer has that many");
        taken
    }
}
