//! The items of a list.

use rejoin::Edit;
use rejoin::codec::{DecodeError, Element, Input, Output, Shape};
use rejoin::kernel::{Dots, Newtype};
use rejoin::observe::{Comparison, Diff, Observe};

use super::{Blob, Value};

/// A register in which the latest write wins. Unlike an `LwwRegister`, it stores no time for its first
/// value: nothing is concurrent with that, and most items never get another one.
#[derive(Clone, Debug, Default)]
pub(crate) struct Item(Dots<Written>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Written {
    First(Blob),
    /// The time in milliseconds since the Unix epoch, which is not 0, and the value.
    Later(Box<(u64, Blob)>),
}

impl Written {
    fn new(time: u64, bytes: Blob) -> Self {
        if time == 0 { Written::First(bytes) } else { Written::Later(Box::new((time, bytes))) }
    }

    fn parts(&self) -> (u64, &Blob) {
        match self {
            Written::First(bytes) => (0, bytes),
            Written::Later(later) => (later.0, &later.1),
        }
    }
}

impl Item {
    #[inline]
    pub(crate) fn value(&self) -> Value<'_> {
        self.latest().map_or_default(|(_, value)| value)
    }

    /// Returns the bytes of all concurrent values.
    pub(crate) fn size(&self) -> usize {
        self.0.values().map(|written| written.parts().1.len()).sum()
    }

    /// Returns the write with the greatest time; of equal ones, that with the greatest dot.
    #[inline]
    fn latest(&self) -> Option<(u64, Value<'_>)> {
        Value::latest(self.0.values().map(Written::parts))
    }

    /// Sets the value of a new item.
    pub(crate) fn create(item: Edit<'_, Item>, bytes: Blob) {
        Item::write(item, 0, bytes.into());
    }

    /// Makes a new item equal to another one. It keeps the time, since a copy has the position of its original, and
    /// may meet a concurrent write there.
    pub(crate) fn copy(item: Edit<'_, Item>, from: &Item) {
        if let Some((time, value)) = from.latest() {
            Item::write(item, time, value);
        }
    }

    /// Sets the value of any item.
    pub(crate) fn set(item: Edit<'_, Item>, bytes: Blob, now: u64) {
        let time = item.latest().map_or(0, |(time, _)| time.max(now));
        Item::write(item, time, bytes.into());
    }

    #[inline]
    fn write(mut item: Edit<'_, Item>, time: u64, value: Value<'_>) {
        let (first, rest) = value.into_facts();
        item.inner().write(Written::new(time, first));
        rest.into_iter().for_each(|chunk| item.inner().add(Written::new(time, chunk)));
    }
}

impl Newtype for Item {
    type Inner = Dots<Written>;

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

impl Observe for Item {
    type Diff = Diff<Dots<Written>>;

    fn diff(item: Comparison<'_, Self>) -> Self::Diff {
        Dots::diff(item.inner())
    }
}

impl Element for Written {
    fn shape(shape: &mut Shape) {
        shape.name("ChunkedItem");
    }

    fn write(&self, out: &mut Output<'_>) {
        let (time, bytes) = self.parts();
        time.write(out);
        bytes.write(out);
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let time = u64::read(input)?;
        input.room::<(u64, Blob)>(usize::from(time > 0))?;
        Ok(Written::new(time, Blob::read(input)?))
    }
}
