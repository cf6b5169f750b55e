//! Messages that wait for a [merge](Replica::is_merging). A delta can only be applied to keys that are
//! merged, and merging those of a whole frame at once may take as long as all others.

use super::Link;
use crate::replica::{Replica, Replicated};
use crate::sync::LinkError;
use crate::sync::message::Message;

impl<T: Replicated> Link<T> {
    /// Returns true if a delta of the peer waits for keys that are not [merged](Replica::is_merged) yet.
    /// These are merged first. Meanwhile the link sends nothing. Call [`resume`](Self::resume) after each
    /// [`work`](Replica::work), and hold back further frames: one would complete the merge at once.
    pub fn is_deferring(&self) -> bool {
        !self.deferred.is_empty()
    }

    /// Handles the [deferred](Self::is_deferring) messages, as far as their keys are merged. Returns true
    /// if the state has grown.
    ///
    /// # Errors
    ///
    /// As [`handle_frame`](Self::handle_frame).
    pub fn resume(&mut self, replica: &mut Replica<T>, now: u64) -> Result<bool, LinkError> {
        replica.need_log();
        let mut grew = false;
        while let Some(message) = self.deferred.pop_front_if(|message| !must_wait(replica, message)) {
            self.idle_until = 0;
            grew |= self.handle_message(replica, now, message).inspect_err(|_| self.fail(now))?;
        }
        Ok(grew)
    }

    /// Handles a message, unless it or an earlier one must wait.
    #[inline]
    pub(super) fn handle_or_defer(
        &mut self,
        replica: &mut Replica<T>,
        now: u64,
        message: Message<T>,
    ) -> Result<bool, LinkError> {
        if self.is_deferring() || must_wait(replica, &message) {
            self.deferred.push_back(message);
            return Ok(false);
        }
        self.handle_message(replica, now, message)
    }
}

#[inline]
fn must_wait<T: Replicated>(replica: &mut Replica<T>, message: &Message<T>) -> bool {
    let Some(slicer) = replica.slicer.as_mut().filter(|slicer| slicer.is_merging()) else { return false };
    match message {
        Message::Events(delta) => !slicer.request(delta),
        // These need all keys.
        Message::Whole | Message::State(_) | Message::Reconcile(_) => true,
        _ => false,
    }
}
