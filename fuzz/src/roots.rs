//! The fuzzed stores: the structure of their changes, and honest writes.

use std::fmt::Debug;

use rejoin::codec::Columns;
use rejoin::kernel::Handle;
use rejoin::{
    Counter, DotStore, DwFlag, EwFlag, Highest, Lowest, LwwMap, LwwRegister, Map, MvRegister, OrSet, RwSet,
    TtlMap, record,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::wire::Shape::{self, DotMap, Leaf, Record};
use crate::wire::Value;

record! {
    /// A record with a field of every type, and records of its own type.
    #[derive(Debug, PartialEq, Serialize, Deserialize, Codec)]
    pub struct Everything {
        /// Adding wins.
        pub members: OrSet<u8>,
        /// Removing wins.
        pub banned: RwSet<u8>,
        /// All values are kept.
        pub title: MvRegister<u8>,
        /// The latest is read.
        pub color: LwwRegister<u8>,
        /// All increments count.
        pub visits: Counter,
        /// Enabling wins.
        pub open: EwFlag,
        /// Disabling wins.
        pub public: DwFlag,
        /// The latest is read, key by key.
        pub settings: LwwMap<u8, u8>,
        /// The greatest is read.
        pub best: Highest<u8>,
        /// The least is read.
        pub worst: Lowest<u8>,
        /// The latest is read, until the latest deadline.
        pub sessions: TtlMap<u8, u8>,
        /// The same once more, by key.
        pub inside: Map<u8, Everything>,
    }
}

/// A store to fuzz.
pub(crate) trait Root {
    type Store: DotStore<Change: Serialize + DeserializeOwned + PartialEq + Debug>
        + Columns
        + PartialEq
        + Debug
        + 'static;

    /// The structure of a change.
    const SHAPE: &'static Shape;

    /// Performs a write that two bytes choose.
    fn write(edit: &mut Handle<'_, Self::Store>, what: u8, value: u8);

    /// Writes a value that no other write contains.
    fn mark(edit: &mut Handle<'_, Self::Store>);

    /// Returns true if this value can be read.
    fn is_marked(store: &Self::Store) -> bool;

    /// Removes everything.
    fn erase(edit: &mut Handle<'_, Self::Store>);
}

/// The value that only [`Root::mark`] writes.
const MARK: u8 = 250;

pub(crate) struct Set;

impl Root for Set {
    type Store = OrSet<u8>;

    const SHAPE: &'static Shape = &DotMap(&Leaf(Value::Unit));

    fn write(set: &mut Handle<'_, OrSet<u8>>, what: u8, value: u8) {
        match what % 8 {
            0..=4 => _ = set.insert(value % 4),
            5 | 6 => _ = set.remove(&(value % 4)),
            _ => set.clear(),
        }
    }

    fn mark(set: &mut Handle<'_, OrSet<u8>>) {
        set.insert(MARK);
    }

    fn is_marked(set: &OrSet<u8>) -> bool {
        set.contains(&MARK)
    }

    fn erase(set: &mut Handle<'_, OrSet<u8>>) {
        set.clear();
    }
}

pub(crate) struct Settings;

impl Root for Settings {
    type Store = LwwMap<u8, u8>;

    const SHAPE: &'static Shape = &DotMap(&Leaf(Value::Timed));

    fn write(map: &mut Handle<'_, LwwMap<u8, u8>>, what: u8, value: u8) {
        match what % 8 {
            0..=4 => _ = map.insert(value % 4, what),
            5 | 6 => _ = map.remove(&(value % 4)),
            _ => map.clear(),
        }
    }

    fn mark(map: &mut Handle<'_, LwwMap<u8, u8>>) {
        map.insert(MARK, MARK);
    }

    fn is_marked(map: &LwwMap<u8, u8>) -> bool {
        map.get(&MARK) == Some(&MARK)
    }

    fn erase(map: &mut Handle<'_, LwwMap<u8, u8>>) {
        map.clear();
    }
}

pub(crate) struct Nested;

impl Root for Nested {
    type Store = Map<u8, Map<u8, RwSet<u8>>>;

    const SHAPE: &'static Shape = &DotMap(&DotMap(&DotMap(&Leaf(Value::Bool))));

    fn write(map: &mut Handle<'_, Self::Store>, what: u8, value: u8) {
        let (outer, inner, member) = (value % 2, value / 2 % 2, value / 4 % 2);
        match what % 8 {
            0..=2 => _ = map.entry(outer).entry(inner).insert(member),
            3 => _ = map.entry(outer).entry(inner).remove(member),
            4 => map.entry(outer).entry(inner).reset(),
            5 => _ = map.entry(outer).remove(&inner),
            6 => _ = map.remove(&outer),
            _ => map.clear(),
        }
    }

    fn mark(map: &mut Handle<'_, Self::Store>) {
        map.entry(MARK).entry(MARK).insert(MARK);
    }

    fn is_marked(map: &Self::Store) -> bool {
        map.get(&MARK).and_then(|map| map.get(&MARK)).is_some_and(|set| set.contains(&MARK))
    }

    fn erase(map: &mut Handle<'_, Self::Store>) {
        map.clear();
    }
}

impl Root for Everything {
    type Store = Everything;

    const SHAPE: &'static Shape = &EVERYTHING;

    fn write(record: &mut Handle<'_, Everything>, what: u8, value: u8) {
        let (field, what) = (what % 14, what / 14);
        match field {
            0 => Set::write(&mut record.members, what, value),
            1 if what == 0 => record.banned.reset(),
            1 if what % 2 == 0 => _ = record.banned.remove(value % 3),
            1 => _ = record.banned.insert(value % 3),
            2 if what == 0 => record.title.clear(),
            2 => record.title.set(value % 4),
            3 if what == 0 => record.color.clear(),
            3 => record.color.set(value),
            4 if what == 0 => record.visits.reset(),
            4 => record.visits.add(i64::from(value) << (what % 8 * 8)),
            5 if what % 2 == 0 => record.open.disable(),
            5 => record.open.enable(),
            6 if what == 0 => record.public.reset(),
            6 if what % 2 == 0 => record.public.disable(),
            6 => record.public.enable(),
            7 => Settings::write(&mut record.settings, what, value),
            8 if what == 0 => record.best.clear(),
            8 => record.best.offer(value),
            9 if what == 0 => record.worst.clear(),
            9 => record.worst.offer(value),
            10 if what == 0 => record.sessions.purge(value.into(), 1),
            10 if what % 2 == 0 => _ = record.sessions.touch(&(value % 4), value.into()),
            10 => _ = record.sessions.insert(value % 4, what, value.into()),
            11 => _ = record.inside.remove(&(value % 2)),
            _ => Everything::write(&mut record.inside.entry(what % 2), value, what),
        }
    }

    fn mark(record: &mut Handle<'_, Everything>) {
        record.members.insert(MARK);
        record.inside.entry(MARK).color.set(MARK);
    }

    fn is_marked(record: &Everything) -> bool {
        record.members.contains(&MARK)
            && record.inside.get(&MARK).is_some_and(|inner| inner.color.get() == Some(&MARK))
    }

    fn erase(record: &mut Handle<'_, Everything>) {
        record.members.clear();
        record.banned.reset();
        record.title.clear();
        record.color.clear();
        record.visits.reset();
        record.open.disable();
        record.public.reset();
        record.settings.clear();
        record.best.clear();
        record.worst.clear();
        record.sessions.clear();
        record.inside.clear();
    }
}

static EVERYTHING: Shape = Record(&[
    ("members", &DotMap(&Leaf(Value::Unit))),
    ("banned", &DotMap(&Leaf(Value::Bool))),
    ("title", &Leaf(Value::Byte)),
    ("color", &Leaf(Value::Timed)),
    ("visits", &Leaf(Value::Number)),
    ("open", &Leaf(Value::Unit)),
    ("public", &Leaf(Value::Bool)),
    ("settings", &DotMap(&Leaf(Value::Timed))),
    ("best", &Leaf(Value::Byte)),
    ("worst", &Leaf(Value::Byte)),
    ("sessions", &DotMap(&Leaf(Value::Expiring))),
    ("inside", &DotMap(&EVERYTHING)),
]);
