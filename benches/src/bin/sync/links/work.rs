//! The writes that links carry.

use rejoin::replica::Replicated;
use rejoin::{LwwMap, OrSet, Replica};
use rejoin_benches::data::mix;

use crate::pair::writer;

/// Milliseconds since the Unix epoch when virtual time begins.
pub(crate) const START: u64 = 1_700_000_000_000;
/// The number of keys in a table.
pub(crate) const KEYS: u64 = 100_000;

/// The handle through which data is written.
pub(crate) type Edit<'a, T> = rejoin::kernel::Handle<'a, T>;

/// Some data, and transactions of one write each.
pub(crate) trait Work: 'static {
    type Data: Replicated;
    /// A prepared write: creating its key does not count as work.
    type Write;

    const NAME: &'static str;

    /// Writes the contents that the data has before the measured writes.
    fn begin(edit: &mut Edit<'_, Self::Data>);

    fn prepare(n: u64) -> Self::Write;

    fn write(edit: &mut Edit<'_, Self::Data>, write: Self::Write);

    /// Returns a replica with these contents, and without a log.
    fn writer() -> Replica<Self::Data> {
        let mut writer: Replica<Self::Data> = writer(1, Default::default());
        writer.edit_at(START, |edit| Self::begin(edit));
        writer
    }
}

pub(crate) type Table = LwwMap<String, u32>;

/// Returns a key of eleven bytes.
pub(crate) fn key(n: u64) -> String {
    format!("key-{n:07}")
}

/// Returns a number that is encoded in four bytes, of seven bits each.
pub(crate) fn value(n: u64) -> u32 {
    (mix(!n) >> 40) as u32 | 1 << 23
}

/// Writes a key of a table that has [`KEYS`] of them.
pub(crate) struct Overwrite;

impl Work for Overwrite {
    type Data = Table;
    type Write = (String, u32);

    const NAME: &'static str = "one of 100,000 keys";

    fn begin(edit: &mut Edit<'_, Table>) {
        edit.extend((0..KEYS).map(|n| (key(n), value(n))));
    }

    fn prepare(n: u64) -> (String, u32) {
        (key(mix(n) % KEYS), value(n + KEYS))
    }

    fn write(edit: &mut Edit<'_, Table>, (key, value): (String, u32)) {
        edit.insert(key, value);
    }
}

/// Inserts a number into a set that is empty at first.
pub(crate) struct Insert;

impl Work for Insert {
    type Data = OrSet<u64>;
    type Write = u64;

    const NAME: &'static str = "a number into a growing set";

    fn begin(_: &mut Edit<'_, Self::Data>) {}

    fn prepare(n: u64) -> u64 {
        mix(n)
    }

    fn write(edit: &mut Edit<'_, Self::Data>, number: u64) {
        edit.insert(number);
    }
}
