//! A description determines the bytes, and the bytes and their description determine the value.

use std::any::type_name;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rejoin::causality::Ticks;
use rejoin::codec::{Columns, Element};
use rejoin::*;
use uuid::Uuid;

use self::samples::{Both, BoxedJson, Color, Json, Sample, Unit, samples};
use self::untyped::{Untyped, Value};
use super::{id, travels};

mod samples;
mod untyped;

/// Calls a function with each of some types.
macro_rules! each {
    ($function:ident $arguments:tt: $($type:ty),+ $(,)?) => {
        $($function::<$type> $arguments;)+
    };
}

/// The bytes of each position and head, with the types that have written them.
#[derive(Default)]
struct Written(BTreeMap<Head, (Vec<u8>, Vec<&'static str>)>);

/// The name of a position, and the head of the bytes.
type Head = (&'static str, Vec<u8>);

impl Written {
    /// Checks that all earlier types with this head have written the same bytes in this position.
    fn add<T>(&mut self, position: &'static str, bytes: &[u8]) {
        let head = if bytes[1] == b'j' { 5 + usize::from(bytes[4]) } else { 6 };
        let key = (position, bytes[..head].to_vec());
        let (first, types) = self.0.entry(key).or_insert_with(|| (bytes.to_vec(), Vec::new()));
        assert_eq!(*first, bytes, "{position}: {} has the description of {types:?}", type_name::<T>());
        types.push(type_name::<T>());
    }

    /// Adds a plain value, and checks that its bytes alone tell what it is.
    fn plain<T: Sample>(&mut self, position: &'static str, value: &T) {
        let bytes = travels(value);
        assert_eq!(Untyped::decode(&bytes), value.untyped(), "{position}: {}", type_name::<T>());
        self.add::<T>(position, &bytes);
    }

    /// Adds a delta of one event, a delta of many, and the state.
    fn causal<S: Columns + 'static, T: Sample>(
        &mut self,
        position: &'static str,
        write: impl Fn(&mut kernel::Handle<'_, S>, T),
    ) {
        let mut replica = Replica::<S>::with_id(id(1));
        let one = replica.edit_at(0, |store| write(store, T::nth(3))).delta;
        let many = replica.edit_at(0, |store| samples().for_each(|value| write(store, value))).delta;
        // Enough for packed columns.
        replica.edit_at(0, |store| (0..600).for_each(|n| write(store, T::nth(n))));
        assert!(Causal::<S>::decode(&replica.state().encode()).unwrap() == *replica.state());
        [one.encode(), many.encode(), replica.state().encode()]
            .into_iter()
            .for_each(|bytes| self.add::<S>(position, &bytes));
    }

    /// Returns the number of types that share their description with `T`, itself included.
    fn sharing<T>(&self, position: &str) -> usize {
        let mut groups = self.0.iter().filter(|((at, _), _)| *at == position).map(|(_, (_, types))| types);
        groups.find(|types| types.contains(&type_name::<T>())).unwrap().len()
    }
}

/// `T` inside each type that has parts.
type Nested<T> = (Option<T>, Vec<T>, Box<T>, (T,), Vec<Option<Box<T>>>);

fn as_value<T: Sample>(written: &mut Written) {
    written.plain("alone", &T::nth(3));
    // The column has more than one block.
    written.plain("column", &(0..1_100).map(|n| T::nth(n % 50)).collect::<Vec<T>>());
    written.plain("nested", &Nested::<T>::nth(3));
    written.plain("nested column", &samples().collect::<Vec<Nested<T>>>());
}

fn as_key<T: Sample + Ord>(written: &mut Written) {
    as_value::<T>(written);
    written.plain("set", &samples().collect::<BTreeSet<T>>());
    written.plain("map", &samples().zip(samples()).collect::<BTreeMap<T, T>>());
}

#[test]
fn types_with_one_description_have_the_same_bytes_which_need_no_type_to_be_read() {
    let written = &mut Written::default();
    each!(as_value(written): f32, f64, Anchor, Version, Box<Anchor>);
    each!(as_key(written):
        (), Box<()>, ((), ()), (Box<()>, ()), Unit, [u8; 0], Box<[u8; 0]>,
        bool, Box<bool>, u8, u16, u32, Box<u32>, Box<Box<u32>>, u64, u128, i8, i16, i32, i64, Box<i64>, i128,
        Total<f32>, Total<f64>, char, String, Box<str>, Arc<str>, Box<String>, [u8; 16], Uuid,
        ReplicaId, Dot, Ticks, Box<Ticks>, Stamp,
        Option<u32>, Box<Option<u32>>, Option<Box<u32>>, Vec<bool>, Vec<Box<bool>>,
        BTreeSet<String>, BTreeSet<Arc<str>>, BTreeMap<u32, bool>, BTreeMap<Box<u32>, Box<bool>>,
        (bool, String), Box<(bool, String)>, Both, Json, Box<Json>, BoxedJson,
    );
    assert_eq!([written.sharing::<u32>("alone"), written.sharing::<String>("alone")], [3, 4]);
    // All enums have one description. Their values describe the rest.
    as_key::<Color>(&mut Written::default());
}

fn in_stores<T: Sample + Ord + 'static>(written: &mut Written) {
    written.causal::<OrSet<T>, T>("members", |set, value| _ = set.insert(value));
    written.causal::<Map<T, MvRegister<T>>, T>("entries", |map, value| map.entry(value.clone()).set(value));
    written.causal::<List<T>, T>("elements", |list, value| list.push(value));
}

#[test]
fn stores_with_one_description_have_the_same_bytes() {
    let written = &mut Written::default();
    each!(in_stores(written): u32, Box<u32>, String, Arc<str>, Box<String>, (bool, String), Box<Both>, Json, BoxedJson);
    written.causal::<List<char>, char>("elements", |list, value| list.push(value));
    written.causal::<Text, char>("elements", |text, value| text.push(&value.to_string()));
    assert_eq!([written.sharing::<List<u32>>("elements"), written.sharing::<Text>("elements")], [2, 1]);
}

/// Otherwise a few bytes could claim any number of elements.
#[test]
fn elements_without_bytes_take_a_byte_each_in_a_list() {
    let mut list = Replica::<List<()>>::with_id(id(1));
    let delta = list.edit(|list| list.insert_all(0, [(); 5_000])).delta;
    assert!(travels(&delta).len() > 5_000 && travels(list.state()).len() > 5_000);
}

record! {
    #[derive(Debug, Codec)]
    struct Card {
        colors: OrSet<Color>,
        fields: Map<Arc<str>, MvRegister<Json>>,
        cards: Map<Json, Card>,
        unused: Counter,
    }
}

#[test]
fn the_state_of_a_record_is_read_without_its_type() {
    fn untyped(card: &Card) -> Value {
        let pair = |key: Value, store: Value| Value::List(vec![key, store]);
        let exists = || Value::List(vec![().untyped()]);
        let cards = card.cards.iter().map(|(key, card)| pair(key.untyped(), untyped(card))).collect();
        let colors = card.colors.iter().map(|color| pair(color.untyped(), exists())).collect();
        let values = |values: &MvRegister<Json>| Value::List(values.values().map(Sample::untyped).collect());
        let fields = card.fields.iter().map(|(key, all)| pair(key.untyped(), values(all))).collect();
        let all: [(&str, Vec<Value>); 3] = [("cards", cards), ("colors", colors), ("fields", fields)];
        let used = all.into_iter().filter(|(_, entries)| !entries.is_empty());
        Value::List(
            used.map(|(name, entries)| pair(Value::Text(name.into()), Value::List(entries))).collect(),
        )
    }
    let mut card = Replica::<Card>::with_id(id(1));
    card.edit(|card| {
        for n in 0..1_100 {
            card.colors.insert(Color::nth(n));
            card.fields.entry(Sample::nth(n)).set(Json::nth(n % 50));
            card.cards.entry(Json::nth(n % 50)).colors.insert(Color::nth(n / 50));
        }
    });
    assert_eq!(Untyped::decode(&card.state().encode()), untyped(&card));
}
