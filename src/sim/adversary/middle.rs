//! Changes in frames between honest nodes, made without understanding the frames.

use std::collections::VecDeque;

use crate::sim::Random;

/// The number of frames that are kept, to be delivered again.
const KEPT: usize = 64;

/// A man in the middle that changes frames between honest nodes and repeats old ones.
///
/// An attacker that understands the frames, and has read the calls of a conversation, can send
/// anything in the name of either side. Over an authenticated transport, all that remains possible
/// is dropping frames.
pub(in super::super) struct Middle {
    random: Random,
    per_mille: u64,
    kept: VecDeque<(usize, usize, Vec<u8>)>,
    /// True if it drops the frames that it would change.
    is_mute: bool,
}

impl Middle {
    pub(super) fn none() -> Self {
        Middle { random: Random::new(0), per_mille: 0, kept: VecDeque::new(), is_mute: true }
    }

    pub(super) fn new(seed: u64, is_mute: bool) -> Self {
        let mut random = Random::new(seed);
        let per_mille = if random.per_mille(500) { random.between(1, 60) } else { 0 };
        Middle { random, per_mille, kept: VecDeque::new(), is_mute }
    }

    /// Returns true if frames from an honest node may be forged.
    pub(in super::super) fn is_there(&self) -> bool {
        self.per_mille > 0 && !self.is_mute
    }

    /// Returns the frames that arrive in place of one.
    pub(in super::super) fn pass(&mut self, from: usize, to: usize, frame: Vec<u8>) -> Vec<Vec<u8>> {
        if self.per_mille == 0 {
            return vec![frame];
        }
        if !self.random.per_mille(self.per_mille) {
            self.keep(from, to, &frame);
            return vec![frame];
        }
        let choice = self.random.below(4);
        if self.is_mute {
            // A frame whose attack is a repetition still arrives, with the old frames behind it.
            return if choice == 0 { vec![frame] } else { Vec::new() };
        }
        match choice {
            0 => {
                // Old frames of the same direction look like late ones.
                let way = self.kept.iter().filter(|(a, b, _)| (*a, *b) == (from, to));
                let old = way.map(|(_, _, frame)| frame.clone()).take(1 + self.random.index(8));
                std::iter::once(frame).chain(old.collect::<Vec<_>>()).collect()
            }
            1 => vec![frame[..self.random.index(frame.len())].to_vec()],
            _ => vec![self.flip(frame)],
        }
    }

    fn keep(&mut self, from: usize, to: usize, frame: &[u8]) {
        if self.random.per_mille(50) {
            self.kept.push_back((from, to, frame.to_vec()));
            if self.kept.len() > KEPT {
                self.kept.pop_front();
            }
        }
    }

    fn flip(&mut self, mut frame: Vec<u8>) -> Vec<u8> {
        for _ in 0..=self.random.below(4) {
            let at = self.random.index(frame.len());
            frame[at] ^= 1 << self.random.below(8);
        }
        frame
    }
}
