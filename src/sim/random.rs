//! Random numbers that are the same on every machine.

use crate::codec::digest::mix;

/// A reproducible source of random numbers.
///
/// `SplitMix64`, by Steele, Lea and Flood: small, good enough here, and the same on every machine.
#[derive(Clone, Debug)]
pub struct Random(u64);

impl Random {
    /// Creates the source for a seed.
    pub fn new(seed: u64) -> Self {
        Random(seed)
    }

    /// Returns a number of 64 bits.
    pub fn number(&mut self) -> u64 {
        let number = mix(self.0);
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        number
    }

    /// Returns a number below `n`; 0 if there is none.
    pub fn below(&mut self, n: u64) -> u64 {
        // The upper half of the product needs no division. Its bias is below `n` in 2^64.
        ((u128::from(self.number()) * u128::from(n)) >> 64) as u64
    }

    /// Returns a number between two others, inclusive.
    pub fn between(&mut self, least: u64, most: u64) -> u64 {
        least + self.below(most.saturating_sub(least).saturating_add(1))
    }

    /// Returns an index into a list of this length.
    pub fn index(&mut self, len: usize) -> usize {
        self.below(len as u64) as usize
    }

    /// Returns true in `n` of a thousand cases.
    pub fn per_mille(&mut self, n: u64) -> bool {
        self.below(1_000) < n
    }

    /// Returns a number in `0.0..1.0`.
    pub fn unit(&mut self) -> f64 {
        // An `f64` has 53 significant bits.
        (self.number() >> 11) as f64 / (1_u64 << 53) as f64
    }
}
