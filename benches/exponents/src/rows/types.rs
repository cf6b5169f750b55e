//! The writes of each data type.

use std::collections::BTreeMap;

use rejoin::kernel::Versioned;
use rejoin::{
    BoundedCounter, Causal, Counter, DwFlag, EwFlag, GCounter, GSet, Highest, Latest, Lowest, LwwMap,
    LwwRegister, Map, Max, Min, MvRegister, OrSet, PnCounter, RwSet, TtlMap, TwoPhaseSet, record,
};

use super::Row;
use super::writes::writes;

record! {
    #[derive(Clone, Debug)]
    #[derive(Codec, Serialize, Deserialize)]
    pub struct Shop {
        books: OrSet<u64>,
        notes: Map<u64, LwwRegister<u64>>,
        visits: Counter,
    }
}

pub const CAUSAL: &[&[Row]] = &[
    writes!("Edit<OrSet>::insert", "Causal", "Delta", "", Causal<OrSet<u64>>, |set, n| set.insert(n)),
    writes!(
        "Edit<OrSet>::remove",
        "Causal",
        "Delta",
        "",
        Causal<OrSet<u64>>,
        |set, n| set.remove(&n),
        |set, n| set.insert(n)
    ),
    writes!("Edit<RwSet>::insert", "Causal", "Delta", "", Causal<RwSet<u64>>, |set, n| set.insert(n)),
    writes!(
        "Edit<RwSet>::remove",
        "Causal",
        "Delta",
        "",
        Causal<RwSet<u64>>,
        |set, n| set.remove(n),
        |set, n| set.insert(n)
    ),
    writes!("Edit<LwwRegister>::set", "Causal", "Delta", "", Causal<LwwRegister<u64>>, |register, n| {
        register.set(n)
    }),
    writes!("Edit<MvRegister>::set", "Causal", "Delta", "", Causal<MvRegister<u64>>, |register, n| register
        .set(n)),
    writes!("Edit<Highest>::offer", "Causal", "Delta", "", Causal<Highest<u64>>, |highest, n| highest
        .offer(n)),
    writes!("Edit<Lowest>::offer", "Causal", "Delta", "", Causal<Lowest<u64>>, |lowest, n| lowest.offer(n)),
    writes!("Edit<Counter>::add", "Causal", "Delta", "", Causal<Counter>, |count, n| count.add(n as i64)),
    writes!("Edit<EwFlag>::enable", "Causal", "Delta", "", Causal<EwFlag>, |flag, _| flag.enable()),
    writes!("Edit<DwFlag>::disable", "Causal", "Delta", "", Causal<DwFlag>, |flag, _| flag.disable()),
    writes!("Edit<LwwMap>::insert", "Causal", "Delta", "", Causal<LwwMap<u64, u64>>, |map, n| map
        .insert(n, n)),
    writes!(
        "Edit<LwwMap>::remove",
        "Causal",
        "Delta",
        "",
        Causal<LwwMap<u64, u64>>,
        |map, n| map.remove(&n),
        |map, n| map.insert(n, n)
    ),
    writes!("Edit<TtlMap>::insert", "Causal", "Delta", "", Causal<TtlMap<u64, u64>>, |map, n| map
        .insert(n, n, n)),
    writes!(
        "Edit<TtlMap>::touch",
        "Causal",
        "Delta",
        "",
        Causal<TtlMap<u64, u64>>,
        |map, n| map.touch(&n, n + 1),
        |map, n| map.insert(n, n, n)
    ),
    writes!(
        "Edit<TtlMap>::remove",
        "Causal",
        "Delta",
        "",
        Causal<TtlMap<u64, u64>>,
        |map, n| map.remove(&n),
        |map, n| map.insert(n, n, n)
    ),
    writes!("Edit<Map>::entry", "Causal", "Delta", "counters ", Causal<Map<u64, Counter>>, |map, n| map
        .entry(n)
        .add(1)),
    writes!("Edit<Map>::entry", "Causal", "Delta", "one key ", Causal<Map<u64, OrSet<u64>>>, |map, n| map
        .entry(1)
        .insert(n)),
    writes!(
        "Edit<Map>::remove",
        "Causal",
        "Delta",
        "",
        Causal<Map<u64, Counter>>,
        |map, n| map.remove(&n),
        |map, n| map.entry(n).add(1)
    ),
    writes!("Edit<Map>::entry", "Causal", "Delta", "in a record ", Causal<Shop>, |shop, n| {
        shop.books.insert(n);
        shop.notes.entry(n).set(n);
        shop.visits.add(1);
    }),
];

pub const PLAIN: &[&[Row]] = &[
    writes!("Edit<GSet>::insert", "GSet", "GSet", "", Versioned<GSet<u64>>, |set, n| set.insert(n)),
    writes!(
        "Edit<TwoPhaseSet>::insert",
        "TwoPhaseSet",
        "TwoPhaseSet",
        "",
        Versioned<TwoPhaseSet<u64>>,
        |set, n| set.insert(n)
    ),
    writes!(
        "Edit<TwoPhaseSet>::remove",
        "TwoPhaseSet",
        "TwoPhaseSet",
        "",
        Versioned<TwoPhaseSet<u64>>,
        |set, n| set.remove(&n),
        |set, n| set.insert(n)
    ),
    writes!("Edit<GCounter>::increment", "GCounter", "GCounter", "", Versioned<GCounter>, |count, _| count
        .increment(1)),
    writes!("Edit<PnCounter>::subtract", "PnCounter", "PnCounter", "", Versioned<PnCounter>, |count, _| {
        count.subtract(1)
    }),
    writes!(
        "Edit<BoundedCounter>::increment",
        "BoundedCounter",
        "BoundedCounter",
        "",
        Versioned<BoundedCounter>,
        |count, _| count.increment(1)
    ),
    writes!("Edit<Latest>::set", "Latest", "Latest", "", Versioned<Latest<u64>>, |register, n| register
        .set(n)),
    writes!("Edit<Max>::offer", "Max", "Max", "", Versioned<Max<u64>>, |max, n| max.offer(n)),
    writes!("Edit<Min>::offer", "Min", "Min", "", Versioned<Min<u64>>, |min, n| min.offer(n)),
    writes!(
        "Edit<BTreeMap>::entry",
        "BTreeMap",
        "BTreeMap",
        "",
        Versioned<BTreeMap<u64, GCounter>>,
        |map, n| map.entry(n).increment(1)
    ),
];
