//! The values for all libraries, and the sizes of collections.

/// A permutation of all 64-bit numbers: random to a tree or a hash table, and the same in each run.
pub fn mix(n: u64) -> u64 {
    let n = (n ^ (n >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    let n = (n ^ (n >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    n ^ (n >> 31)
}

/// A member of a set. Different numbers result in different elements.
pub trait Element: Ord + std::hash::Hash + Clone + std::fmt::Debug + Send + 'static {
    const NAME: &'static str;

    fn nth(n: u64) -> Self;

    /// Returns a word of the element, so that reading it cannot be optimised away.
    fn word(&self) -> u64;
}

impl Element for u64 {
    const NAME: &'static str = "u64";

    fn nth(n: u64) -> Self {
        mix(n)
    }

    fn word(&self) -> u64 {
        *self
    }
}

impl Element for String {
    const NAME: &'static str = "text";

    /// Returns 24 bytes, of which the first 16 are random.
    fn nth(n: u64) -> Self {
        format!("{:016x}{n:08x}", mix(n))
    }

    fn word(&self) -> u64 {
        self.len() as u64
    }
}

/// Returns the elements from number `from` up to `to`, exclusive.
pub fn elements<T: Element>(from: usize, to: usize) -> Vec<T> {
    (from as u64..to as u64).map(T::nth).collect()
}

/// Returns the keys and values of a document.
pub fn pairs(n: usize) -> Vec<(String, i64)> {
    (0..n as u64).map(|n| (format!("key-{:08x}", mix(n) >> 32), (mix(n) >> 40).cast_signed())).collect()
}

/// Returns true for a short run, with at most 10,000 elements: see `cargo xtask bench all`.
pub fn is_quick() -> bool {
    std::env::var_os("QUICK").is_some()
}

/// Returns the sizes of collections.
pub fn sizes() -> Vec<usize> {
    if is_quick() { vec![100, 1_000, 10_000] } else { vec![100, 1_000, 10_000, 1_000_000] }
}
