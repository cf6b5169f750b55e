//! The properties of an entry that the indexes need after a write.
//!
//! The replica [summarizes](rejoin::Replica::summarize_merged_keys) each entry that a delta changes, in one number.
//! Searching for the entries again took up to a fifth of a receiving node's time.

use rejoin::codec::Packed;

use super::entry::Entry;
use super::expiry::deadline_in;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Summary {
    /// The deadline under which the entry belongs in the index.
    pub(super) deadline: Option<u64>,
    pub(super) form: Form,
}

/// The state of an entry with regard to [packing](super::packing).
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum Form {
    #[default]
    Other,
    /// A small collection that is not packed.
    Small,
    Packed,
}

impl Summary {
    pub(super) fn of(entry: &Packed<Entry>) -> Self {
        let form = match () {
            () if entry.is_packed() => Form::Packed,
            () if entry.get().view().is_small_collection() => Form::Small,
            () => Form::Other,
        };
        Summary { deadline: deadline_in(entry), form }
    }

    /// Returns the form in two bits, after the deadline plus 1; `None` if that is too large.
    pub(super) fn to_bits(self) -> Option<u64> {
        let deadline = self.deadline.map_or(Some(0), |deadline| deadline.checked_add(1))?;
        Some(deadline.checked_mul(4)? | self.form as u64)
    }

    pub(super) fn from_bits(bits: u64) -> Self {
        let form = [Form::Other, Form::Small, Form::Packed][bits as usize % 4];
        Summary { deadline: (bits / 4).checked_sub(1), form }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::Keyspace;
    use crate::keyspace::entry::{LATEST, NEVER, StringValue};
    use crate::keyspace::expiry::TOMBSTONE;
    use crate::keyspace::sharding::Sharding;

    #[test]
    fn a_summary_fits_into_a_number_unless_its_deadline_is_forged() {
        for form in [Form::Other, Form::Small, Form::Packed] {
            for deadline in [None, Some(TOMBSTONE), Some(1), Some(LATEST)] {
                let summary = Summary { deadline, form };
                assert_eq!(summary.to_bits().map(Summary::from_bits), Some(summary));
            }
            for deadline in [u64::MAX / 4, u64::MAX].map(Some) {
                assert_eq!(Summary { deadline, form }.to_bits(), None);
            }
        }
    }

    #[test]
    fn the_last_of_several_deltas_decides_the_deadline() {
        let [mut oslo, mut lima] = [(); 2].map(|()| Keyspace::new(Sharding::default()));
        for keys in [&mut oslo, &mut lima] {
            keys.use_slices();
            keys.keep_logs();
        }
        let (before, later) = (oslo.watch(0), lima.now() + 1_000);
        for deadlines in [[later, NEVER], [later + 1, later + 1], [NEVER, later + 2]] {
            for (key, deadline) in [b"a", b"b"].into_iter().zip(deadlines) {
                lima.set_string(key, StringValue::new(&b"text"[..], deadline));
            }
            let delta = lima.all[0].since(oslo.all[0].version()).unwrap();
            oslo.all[0].apply(delta);
        }
        oslo.merged(0, &before);
        assert_eq!([b"a", b"b"].map(|key| oslo.indexes[0].deadline(key)), [None, Some(later + 2)]);
    }
}
