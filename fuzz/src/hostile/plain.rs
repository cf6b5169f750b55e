//! Plain values, which must obey the laws of a lattice even if they are forged; and operations.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use rejoin::kernel::Versioned;
use rejoin::kernel::{Editable, Plain, VersionedDelta};
use rejoin::lattice::Lex;
use rejoin::op::Mint;
use rejoin::op::OpSet;
use rejoin::{
    BoundedCounter, Crdt, Data, Dot, Edit, GCounter, GSet, Latest, Lattice, Max, Min, NotEnough, OpBased,
    PnCounter, Replica, ReplicaId, TwoPhaseSet, VectorClock, Version, laws,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value as Json, json};

use crate::formats::survives;
use crate::source::Source;
use crate::wire;

pub(super) fn run(source: &mut Source<'_>) {
    match source.below(14) {
        0 => write::<GCounter, _>(source, shares, |counter, _, n| counter.increment(n)),
        1 => write::<PnCounter, _>(source, pairs_of_shares, |counter, what, n| match what % 2 {
            0 => counter.add(n),
            _ => counter.subtract(n),
        }),
        2 | 3 => write::<BoundedCounter, _>(source, accounts, spend),
        4 => write::<GSet<u8>, _>(
            source,
            |source| json!(set(source)),
            |set, what, _| {
                set.insert(what % 8);
            },
        ),
        5 => write::<TwoPhaseSet<u8>, _>(source, live_and_removed, |set, what, _| match what % 3 {
            0 => _ = set.remove(&(what / 3 % 8)),
            _ => _ = set.insert(what / 3 % 8),
        }),
        6 => write::<Max<u8>, _>(source, none_or_one, |max, what, _| max.offer(what % 8)),
        7 => write::<Min<u8>, _>(source, none_or_one, |min, what, _| min.offer(what % 8)),
        8 => write::<Latest<u8>, _>(source, stamped, |register, what, _| register.set(what % 4)),
        9 => write::<BTreeMap<u8, GCounter>, _>(source, by_key, |map, what, n| {
            // Even a refused increment creates the counter under its key.
            let _ = map.entry(what % 4).increment(n);
        }),
        10 => write::<(GCounter, Max<u8>), _>(
            source,
            |source| json!([shares(source), none_or_one(source)]),
            |(counter, max), what, n| {
                max.offer(what % 8);
                let _ = counter.increment(n);
            },
        ),
        11 => {
            let _ = samples::<Lex<Max<u8>, GSet<u8>>>(
                source,
                |source| json!({ "first": none_or_one(source), "second": set(source) }),
            );
        }
        12 => {
            let _ = samples::<VectorClock>(source, shares);
            let _ = samples::<Version>(source, |source| json!(wire::version(source)));
        }
        _ => operations(source),
    }
}

/// The result of a write.
trait Outcome {
    fn is_refusal(&self) -> bool;
}

impl Outcome for () {
    fn is_refusal(&self) -> bool {
        false
    }
}

impl<E> Outcome for Result<(), E> {
    fn is_refusal(&self) -> bool {
        self.is_err()
    }
}

/// Returns some forged values, after checking that they obey the laws of a lattice.
fn samples<T>(source: &mut Source<'_>, forge: fn(&mut Source<'_>) -> Json) -> Vec<T>
where
    T: Lattice + Clone + PartialEq + Debug + Serialize + DeserializeOwned,
{
    let samples: Vec<T> = (0..3).map(|_| wire::decoded(&forge(source))).collect();
    samples.iter().for_each(survives);
    laws::lattice(&samples).unwrap_or_else(|failure| panic!("{failure}"));
    samples
}

/// Runs a writer that receives forged values between its writes.
fn write<T, O>(
    source: &mut Source<'_>,
    forge: fn(&mut Source<'_>) -> Json,
    write: fn(&mut <T as Editable>::Edit<'_>, u8, u64) -> O,
) where
    T: Data<State = Versioned<T>> + Plain + Debug + Serialize + DeserializeOwned,
    O: Outcome,
{
    let samples: Vec<T> = samples(source, forge);
    let told: Vec<VersionedDelta<T>> = (1..).zip(&samples).map(|(n, sample)| told(n, sample)).collect();
    let mut writer = Replica::with_ids(Versioned::<T>::default(), super::ids());
    for _ in 0..super::MAX_STEPS {
        if source.is_empty() {
            break;
        }
        if source.below(4) == 0 {
            let delta = &told[source.below(told.len())];
            let (is_new, mut by_hand) = (!writer.has(delta.events()), T::clone(writer.state()));
            let grew = by_hand.join(delta.change().clone());
            assert!(is_new || !grew, "a known delta changes nothing");
            assert_eq!(writer.apply(delta.clone()), is_new);
            assert!(!writer.apply(delta.clone()));
            assert_eq!(**writer.state(), by_hand);
        } else {
            let (now, what, n) = (u64::from(source.byte()), source.byte(), wire::count(source));
            let (mut before, mut refused) = (writer.state().clone(), false);
            let delta = writer.edit_at(now, |edit| refused = write(edit, what, n).is_refusal()).delta;
            assert!(!refused || writer.state() == &before, "a refused write changes nothing");
            before.apply(delta.clone());
            assert_eq!(&before, writer.state(), "the delta has the effect of the write");
            survives(&delta);
        }
        survives(writer.state());
    }
}

/// Returns a forged value as a delta of a replica that writes nothing else.
fn told<T: Serialize + DeserializeOwned>(n: u64, value: &T) -> VersionedDelta<T> {
    let dot = Dot::new(ReplicaId::from_u128(u128::MAX), n).expect("a counter");
    wire::decoded(&json!({ "events": Version::from_iter([dot]), "change": value }))
}

fn spend(stock: &mut Edit<'_, BoundedCounter>, what: u8, n: u64) -> Result<(), NotEnough> {
    let (rights, me) = (stock.rights(stock.replica()), stock.replica());
    let to = ReplicaId::from_u128(u128::from(what / 4 % 5));
    let outcome = match what % 4 {
        0 => return stock.increment(n),
        1 if to == me => return stock.transfer(to, n),
        1 => stock.transfer(to, n),
        _ => stock.decrement(n),
    };
    match outcome {
        Ok(()) => assert_eq!(stock.rights(me) + u128::from(n), rights, "rights are spent or given away"),
        Err(refused) => assert!(refused.held < u128::from(n) && refused.held <= rights),
    }
    outcome
}

fn shares(source: &mut Source<'_>) -> Json {
    let shares: BTreeMap<ReplicaId, u64> =
        (0..source.below(4)).map(|_| (wire::replica(source), wire::count(source))).collect();
    json!(Vec::from_iter(shares))
}

fn pairs_of_shares(source: &mut Source<'_>) -> Json {
    let shares: BTreeMap<ReplicaId, (u64, u64)> = (0..source.below(4))
        .map(|_| {
            let (replica, n) = (wire::replica(source), wire::count(source));
            let others = [0, 1, n, wire::count(source)];
            (replica, if source.flip() { (n, source.one_of(&others)) } else { (source.one_of(&others), n) })
        })
        .collect();
    json!(Vec::from_iter(shares))
}

fn accounts(source: &mut Source<'_>) -> Json {
    let given: BTreeMap<(ReplicaId, ReplicaId), u64> = (0..source.below(6))
        .map(|_| ((wire::replica(source), wire::replica(source)), wire::count(source)))
        .collect();
    json!({ "given": Vec::from_iter(given), "spent": shares(source) })
}

fn set(source: &mut Source<'_>) -> BTreeSet<u8> {
    (0..source.below(6)).map(|_| source.byte() % 8).collect()
}

fn live_and_removed(source: &mut Source<'_>) -> Json {
    let (live, removed) = (set(source), set(source));
    json!({ "live": &live - &removed, "removed": removed })
}

fn none_or_one(source: &mut Source<'_>) -> Json {
    match source.byte() {
        0..=63 => json!([]),
        value => json!([value % 8]),
    }
}

fn stamped(source: &mut Source<'_>) -> Json {
    match source.byte() {
        0..=63 => Json::Null,
        value => json!([[wire::ticks(source), wire::replica(source)], value % 4]),
    }
}

fn by_key(source: &mut Source<'_>) -> Json {
    (0..source.below(4)).map(|_| ((source.byte() % 4).to_string(), shares(source))).collect()
}

/// Applies forged operations to an op-based set. There is no condition about other replicas.
fn operations(source: &mut Source<'_>) {
    let (mut set, mut mint) = (OpSet::<u8>::new(), Mint::new(ReplicaId::from_u128(1)));
    for _ in 0..super::MAX_STEPS {
        if source.is_empty() {
            break;
        }
        let value = source.byte() % 4;
        match source.byte() % 4 {
            0 => {
                let op = set.prepare_insert(value, &mut mint);
                set.effect(op);
                assert!(set.contains(&value));
            }
            1 => {
                if let Some(op) = set.prepare_remove(&value) {
                    set.effect(op);
                }
                assert!(!set.contains(&value));
            }
            what => {
                let dots: Vec<_> = (0..source.below(3)).map(|_| wire::dot(source)).collect();
                let json = if what == 2 {
                    json!({ "Insert": { "value": value, "dot": wire::dot(source), "replaces": dots } })
                } else {
                    json!({ "Remove": { "value": value, "insertions": dots } })
                };
                set.effect(wire::decoded(&json));
            }
        }
        survives(&set);
    }
}
