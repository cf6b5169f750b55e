//! Turns to pull a state: one link of a replica at a time, in the order in which they ask.

use alloc::collections::VecDeque;
use alloc::sync::{Arc, Weak};

/// The time for which a waiting link keeps its place without asking again, as a fraction of a turn.
const KEEPS_PLACE: u64 = 4;
/// Waiting links share a turn, so a crowd of peers that never answer delays the others little
/// longer than one of them would. A share is never smaller than this fraction: most peers have
/// answered by then.
const MAX_SHARES: u64 = 32;

#[derive(Debug, Default)]
pub(crate) struct Turn {
    holder: Weak<()>,
    since: u64,
    waiting: VecDeque<Waiting>,
}

#[derive(Debug)]
struct Waiting {
    ticket: Weak<()>,
    /// The time when it last asked. A link that does not ask again delays no others.
    asked: u64,
}

/// The place of a link in the queue.
#[derive(Debug, Default)]
pub(crate) struct Ticket(Arc<()>);

/// Proof that its holder is pulling. The turn ends when it is dropped, or when the time is over.
#[derive(Debug)]
pub(crate) struct Permit(#[allow(dead_code, reason = "it is there to be dropped")] Arc<()>);

impl Turn {
    /// Returns a permit to pull if no other link is pulling, or has done so for longer than its
    /// share of a `turn`, and none has waited for longer. After its share a link may continue; it
    /// only no longer keeps the others waiting.
    pub(crate) fn permit(&mut self, ticket: &Ticket, now: u64, turn: u64) -> Option<Permit> {
        let is_mine = |waiting: &Waiting| waiting.ticket.as_ptr() == Arc::as_ptr(&ticket.0);
        match self.waiting.iter_mut().find(|waiting| is_mine(waiting)) {
            Some(waiting) => waiting.asked = now,
            None => self.waiting.push_back(Waiting { ticket: Arc::downgrade(&ticket.0), asked: now }),
        }
        let is_late = |waiting: &Waiting| now > waiting.asked.saturating_add(turn / KEEPS_PLACE);
        // A link that is gone, or does not ask again, must not delay those behind it.
        self.waiting.retain(|waiting| waiting.ticket.strong_count() > 0 && !is_late(waiting));
        let share = turn / (self.waiting.len() as u64).clamp(1, MAX_SHARES);
        let is_free = self.holder.strong_count() == 0 || now >= self.since.saturating_add(share);
        if !is_free || !self.waiting.front().is_some_and(is_mine) {
            return None;
        }
        // The previous holder may keep its permit, but others wait only for the new one.
        self.waiting.pop_front();
        let permit = Arc::new(());
        (self.holder, self.since) = (Arc::downgrade(&permit), now);
        Some(Permit(permit))
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn links_take_turns_in_the_order_in_which_they_asked() {
        let (mut turn, [a, b, c]) = (Turn::default(), [(); 3].map(|()| Ticket::default()));
        let _first = turn.permit(&a, 0, 100).expect("nobody is at it");
        for now in [10, 20, 30] {
            let asked = [&b, &c, &a].map(|ticket| turn.permit(ticket, now, 100).is_some());
            assert_eq!(asked, [false; 3]);
        }
        assert!(turn.permit(&a, 35, 100).is_none() && turn.permit(&c, 35, 100).is_none());
        let second = turn.permit(&b, 35, 100).expect("the first has had its share, a third");
        assert!(turn.permit(&a, 40, 100).is_none() && turn.permit(&c, 40, 100).is_none());
        drop(second);
        assert!(turn.permit(&a, 45, 100).is_none() && turn.permit(&c, 45, 100).is_some());
    }

    #[test]
    fn a_crowd_has_no_smaller_shares_than_the_smallest() {
        let (mut turn, first) = (Turn::default(), Ticket::default());
        let crowd: Vec<Ticket> = (0..100).map(|_| Ticket::default()).collect();
        let _permit = turn.permit(&first, 0, 3_200).expect("nobody is at it");
        let mut permits = Vec::new();
        let begun = [1, 99, 100, 199, 200].map(|now| {
            permits.extend(crowd.iter().filter_map(|ticket| turn.permit(ticket, now, 3_200)));
            permits.len()
        });
        assert_eq!(begun, [0, 0, 1, 1, 2]);
    }

    #[test]
    fn a_link_that_is_gone_or_does_not_ask_keeps_no_others_waiting() {
        let (mut turn, [a, b, c, d]) = (Turn::default(), [(); 4].map(|()| Ticket::default()));
        let first = turn.permit(&a, 0, 100).expect("nobody is at it");
        for ticket in [&b, &c, &d] {
            assert!(turn.permit(ticket, 10, 100).is_none());
        }
        let (mut other, late) = (Turn::default(), Ticket::default());
        let held = other.permit(&a, 0, 100).expect("nobody is at it");
        assert!(other.permit(&late, 10, 100).is_none());
        drop((held, late));
        assert!(other.permit(&d, 11, 100).is_some(), "the one before it is gone");
        drop((first, b));
        assert!(turn.permit(&d, 20, 100).is_none(), "c may still ask");
        assert!(turn.permit(&d, 40, 100).is_some(), "c has not asked for long");
    }

    #[test]
    fn a_turn_and_a_place_end_on_the_millisecond() {
        let place = |now| {
            let (mut turn, [a, b, c]) = (Turn::default(), [(); 3].map(|()| Ticket::default()));
            let first = turn.permit(&a, 0, 100).expect("nobody is at it");
            assert!(turn.permit(&b, 10, 100).is_none());
            drop(first);
            turn.permit(&c, now, 100).is_some()
        };
        assert_eq!([place(35), place(36)], [false, true], "a quarter of a turn after b has asked");
        let (mut turn, [a, b]) = (Turn::default(), [(); 2].map(|()| Ticket::default()));
        let _first = turn.permit(&a, 0, 100).expect("nobody is at it");
        assert!(turn.permit(&b, 99, 100).is_none() && turn.permit(&b, 100, 100).is_some());
    }
}
