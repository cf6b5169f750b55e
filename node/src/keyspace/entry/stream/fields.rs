//! The fields of an entry of a stream, in one block: each name and each value follows its length (LEB128).

use rejoin::Edit;
use rejoin::codec::Pack;
use rejoin::kernel::{Dots, Newtype};
use rejoin::observe::{Comparison, Diff, Observe};

use crate::keyspace::blob::{Blob, MIN_SHARED_BYTES};
use crate::keyspace::entry::Value;

/// The block of an entry. It has several facts if it is [large](Value), or if nodes have copied its stream concurrently.
#[derive(Clone, Debug, Default)]
pub(crate) struct Body(Dots<Blob>);

impl Body {
    /// Returns the block with the [`Fields`].
    #[inline]
    pub(crate) fn block(&self) -> Value<'_> {
        Value::latest(self.0.values().map(|bytes| ((), bytes))).map_or_default(|((), block)| block)
    }

    #[inline]
    pub(crate) fn set(mut body: Edit<'_, Body>, block: Blob) {
        let (first, rest) = Value::from(block).into_facts();
        body.inner().write(first);
        rest.into_iter().for_each(|chunk| body.inner().add(chunk));
    }
}

impl Pack for Body {
    fn is_worth_packing(&self) -> bool {
        self.0.values().all(|block| block.len() < MIN_SHARED_BYTES)
    }
}

impl Newtype for Body {
    type Inner = Dots<Blob>;

    fn inner(&self) -> &Self::Inner {
        &self.0
    }

    fn inner_mut(&mut self) -> &mut Self::Inner {
        &mut self.0
    }

    fn into_inner(self) -> Self::Inner {
        self.0
    }
}

impl Observe for Body {
    type Diff = Diff<Dots<Blob>>;

    fn diff(body: Comparison<'_, Self>) -> Self::Diff {
        Dots::diff(body.inner())
    }
}

/// The remaining names and values, alternating.
#[derive(Clone, Copy, Default)]
pub(crate) struct Fields<'a>(pub(crate) &'a [u8]);

impl Fields<'_> {
    pub(crate) fn pack<T: AsRef<[u8]>>(texts: &[T]) -> Blob {
        // With the exact size, the block is allocated once.
        let size = |len: usize| len + (len | 1).ilog2() as usize / 7 + 1;
        let mut bytes = Vec::with_capacity(texts.iter().map(|text| size(text.as_ref().len())).sum());
        for text in texts {
            let mut len = text.as_ref().len();
            while len >= 0x80 {
                bytes.push(len as u8 | 0x80);
                len >>= 7;
            }
            bytes.push(len as u8);
            bytes.extend_from_slice(text.as_ref());
        }
        bytes.into()
    }
}

#[allow(clippy::copy_iterator, reason = "it is a slice, which is passed on as often as it is read")]
impl<'a> Iterator for Fields<'a> {
    type Item = &'a [u8];

    // The block may come from a peer. It ends at the first length that is wrong.
    fn next(&mut self) -> Option<&'a [u8]> {
        let (digits, rest) = self.0.split_at(self.0.iter().take(4).position(|byte| *byte < 0x80)? + 1);
        let len = digits.iter().rev().fold(0, |len, byte| len << 7 | usize::from(byte & 0x7f));
        let (text, rest) = rest.split_at_checked(len)?;
        self.0 = rest;
        Some(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_of_any_length_are_read_back() {
        let texts = [0, 1, 127, 128, 16_384, 0].map(|len| vec![0xff; len]);
        let block = Fields::pack(&texts);
        assert!(Fields(&block).eq(texts.iter().map(Vec::as_slice)));
        assert_eq!(Fields(&block[..200]).count(), 3);
        assert_eq!(Fields(&[0xff; 20]).count(), 0);
    }
}
