//! The messages for the event loop, in bounded lanes that are served in turn. A sender that fills
//! its lane delays the others by one message each time.

use std::collections::VecDeque;

use tokio::sync::mpsc::error::TryRecvError;
use tokio::sync::mpsc::{self, Receiver, Sender};

/// The origin of the messages in a lane.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    Local,
    /// The writes of other nodes.
    Remote,
}

pub(crate) struct Inbox<T> {
    lanes: VecDeque<(Receiver<T>, Source)>,
}

impl<T> Inbox<T> {
    pub(crate) fn new() -> Self {
        Inbox { lanes: VecDeque::new() }
    }

    /// Adds a lane with room for some messages. It lasts as long as its senders.
    pub(crate) fn lane(&mut self, room: usize, source: Source) -> Sender<T> {
        let (sender, lane) = mpsc::channel(room);
        self.lanes.push_back((lane, source));
        sender
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.lanes.iter().all(|(lane, _)| lane.is_empty())
    }

    /// Takes a message from the next lane that has one, and whose source is not held back.
    pub(crate) fn take(&mut self, held: Option<Source>) -> Option<T> {
        for _ in 0..self.lanes.len() {
            let (mut lane, source) = self.lanes.pop_front()?;
            let message = if held == Some(source) { Err(TryRecvError::Empty) } else { lane.try_recv() };
            if !matches!(message, Err(TryRecvError::Disconnected)) {
                self.lanes.push_back((lane, source));
            }
            if message.is_ok() {
                return message.ok();
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_delays_and_refuses_only_its_own_lane() {
        let place_after = |flood: usize, has_own_lane: bool| {
            let mut inbox = Inbox::new();
            let loud = inbox.lane(100, Source::Local);
            let quiet = if has_own_lane { inbox.lane(100, Source::Local) } else { loud.clone() };
            (0..flood).for_each(|_| _ = loud.try_send("loud"));
            quiet.try_send("quiet").ok()?;
            std::iter::from_fn(|| inbox.take(None)).position(|message| message == "quiet")
        };
        assert_eq!([place_after(99, false), place_after(500, false)], [Some(99), None]);
        assert_eq!([place_after(99, true), place_after(500, true)], [Some(1); 2]);
    }

    #[test]
    fn a_lane_is_removed_after_its_last_message() {
        let mut inbox = Inbox::new();
        inbox.lane(1, Source::Local).try_send(7).unwrap();
        assert_eq!((inbox.take(None), inbox.take(None), inbox.lanes.len()), (Some(7), None, 0));
    }
}
