//! Recorded edits of texts, and the measurement of their replay.

use std::io::Read;
use std::ops::Range;

use cpu_time::ProcessTime;
use yrs::Text as _;

/// A blog post of 137,993 edits.
pub const BLOG: &[u8] = include_bytes!("../traces/seph-blog1.json.gz");

/// A file of code.
pub const CODE: &[u8] = include_bytes!("../traces/rustcode.json.gz");

/// The number of samples, whose median is shown.
const SAMPLES: usize = 5;

/// The milliseconds from which on work is measured only once.
const LONG: f64 = 1_000.0;

/// The replacement of some characters by others.
pub struct Edit {
    pub gone: Range<usize>,
    pub new: String,
}

impl Edit {
    /// Writes the edit to a text of `yrs`, which searches for the position even to remove nothing.
    pub fn write_in_yrs(&self, text: &yrs::TextRef, transaction: &mut yrs::TransactionMut<'_>) {
        if !self.gone.is_empty() {
            text.remove_range(transaction, self.gone.start as u32, self.gone.len() as u32);
        }
        if !self.new.is_empty() {
            text.insert(transaction, self.gone.start as u32, &self.new);
        }
    }
}

/// Reads recorded edits.
///
/// # Panics
///
/// If they are not in the form of the files in `traces`.
pub fn edits(gz: &[u8]) -> Vec<Edit> {
    let mut json = String::new();
    flate2::read::GzDecoder::new(gz).read_to_string(&mut json).unwrap();
    let steps: Vec<(isize, usize, String)> = serde_json::from_str(&json).unwrap();
    // Each recorded position is relative to the end of the previous edit.
    let mut end = 0_usize;
    let edit = |(step, gone, new): (isize, usize, String)| {
        let at = end.checked_add_signed(step).unwrap();
        end = at + new.len();
        Edit { gone: at..at + gone, new }
    };
    steps.into_iter().map(edit).collect()
}

/// Returns the median of the process's time in milliseconds. Preparing, and dropping the results,
/// are not timed.
pub fn time<A, R>(mut prepare: impl FnMut() -> A, mut work: impl FnMut(&mut A) -> R) -> f64 {
    let mut sample = |_| {
        let mut prepared = prepare();
        let began = ProcessTime::now();
        let result = work(&mut prepared);
        let time = began.elapsed().as_secs_f64() * 1e3;
        drop(result);
        time
    };
    let mut samples = vec![sample(0)];
    if samples[0] < LONG {
        samples.extend((1..SAMPLES).map(&mut sample));
    }
    samples.sort_by(f64::total_cmp);
    samples[samples.len() / 2]
}
