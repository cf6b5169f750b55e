//! Incoming fragments, and the message that they form.

use alloc::borrow::Cow;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use smallvec::SmallVec;

use super::frame::HEAD;
use super::window::MAX_FLIGHTS;
use crate::codec::{DecodeError, DecodeErrorKind};
use crate::sync::Config;

/// Complete messages. A message of one fragment is not copied.
pub(in crate::sync) type Messages<'a> = SmallVec<Cow<'a, [u8]>, 1>;

#[derive(Debug)]
pub(super) struct Incoming {
    /// The number of the next fragment.
    expected: u64,
    /// Fragments that arrived early, and whether they are the last of their message.
    early: BTreeMap<u64, (Vec<u8>, bool)>,
    early_bytes: usize,
    /// The part of the present message that has arrived.
    partial: Vec<u8>,
}

impl Default for Incoming {
    fn default() -> Self {
        Incoming { expected: 1, early: BTreeMap::new(), early_bytes: 0, partial: Vec::new() }
    }
}

impl Incoming {
    pub(super) fn expected(&self) -> u64 {
        self.expected
    }

    pub(super) fn is_partial(&self) -> bool {
        !self.partial.is_empty()
    }

    pub(super) fn held(&self) -> usize {
        self.early_bytes + self.partial.len()
    }

    /// Returns true if the fragment has not arrived.
    pub(super) fn lacks(&self, number: u64) -> bool {
        number >= self.expected && !self.early.contains_key(&number)
    }

    /// Returns the numbers after the expected one that have arrived, as bits.
    pub(super) fn later(&self) -> u64 {
        let range = self.expected + 1..=self.expected + MAX_FLIGHTS as u64;
        self.early.range(range).fold(0, |bits, (number, _)| bits | 1 << (number - self.expected - 1))
    }

    /// Accepts a fragment. Returns true if it was the expected one.
    pub(super) fn take<'a>(
        &mut self,
        number: u64,
        fragment: &'a [u8],
        is_last: bool,
        config: &Config,
        messages: &mut Messages<'a>,
    ) -> Result<bool, DecodeError> {
        if number != self.expected {
            let size = fragment.len() + HEAD;
            let is_early = number > self.expected && number - self.expected <= MAX_FLIGHTS as u64;
            // A fragment for which there is no room will be retransmitted. There is room for one
            // beyond the sender's window: if the expected one was acknowledged by mistake, it shows
            // that.
            let max_bytes = config.window.saturating_add(config.max_frame);
            if is_early && self.early_bytes <= max_bytes {
                self.early.entry(number).or_insert_with(|| {
                    // The head counts too, so that empty fragments take room.
                    self.early_bytes += size;
                    (fragment.to_vec(), is_last)
                });
            }
            return Ok(false);
        }
        self.put(Cow::Borrowed(fragment), is_last, config, messages)?;
        while let Some((fragment, is_last)) = self.early.remove(&self.expected) {
            self.early_bytes -= fragment.len() + HEAD;
            self.put(Cow::Owned(fragment), is_last, config, messages)?;
        }
        Ok(true)
    }

    fn put<'a>(
        &mut self,
        fragment: Cow<'a, [u8]>,
        is_last: bool,
        config: &Config,
        messages: &mut Messages<'a>,
    ) -> Result<(), DecodeError> {
        self.expected += 1;
        // A hostile peer could otherwise send a message that never ends.
        if (self.partial.len() + fragment.len()) as u64 > config.limits.bytes {
            return Err(DecodeError { at: 0, kind: DecodeErrorKind::Limit("bytes") });
        }
        if is_last && self.partial.is_empty() {
            messages.push(fragment);
            return Ok(());
        }
        self.partial.extend_from_slice(&fragment);
        if is_last {
            messages.push(Cow::Owned(core::mem::take(&mut self.partial)));
        }
        Ok(())
    }
}
