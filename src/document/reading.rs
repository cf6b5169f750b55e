//! A document as serde's data, for people and programs that read it as JSON.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::Write;

use serde::ser::{Error, Serialize, SerializeMap, Serializer};

use super::Document;
use super::store::{Leaf, Map, Store, items, present};
use super::value::Value;
use crate::codec::{Element, Input, Limits};
use crate::kernel::Chars;

/// Writes what can be read without the type. It cannot be deserialized.
///
/// | data | in JSON |
/// |---|---|
/// | a record | an object, without its empty fields. Fields of one name are `name#type`, with the codes of the type in hexadecimal |
/// | `OrSet` | an array of the members |
/// | other maps | an object if the keys are strings, integers or ids; otherwise an array of `[key, value]` |
/// | `LwwRegister` | its value; in a `TtlMap`, `[deadline, value]` |
/// | other leaves | an array of the live values |
/// | `Text`; `List`, `ListOf` | a string; an array, in which an empty item is `null` |
/// | `MovableTree` | an array of `{"depth", "value"}`, each node before those below it |
/// | a struct, a tuple | an array of the parts that take bytes; the part, if there is only one |
/// | a variant of an enum | its number; with parts, `{"variant", "parts"}` |
/// | an integer beyond 64 bits | a string |
///
/// The bytes have no names of variants and of the fields of structs, and no meanings of leaves. So a
/// `Counter` is an array of its increments, which the reader adds up. An `RwSet` maps each member to
/// its insertions (true) and removals, and a `RichText` is a record of its text and its marks.
///
/// ```
/// use rejoin::{Causal, Codec, Counter, Document, LwwRegister, OrSet, Replica, record};
///
/// record! {
///     #[derive(Shared)]
///     struct Cart {
///         items: OrSet<String>,
///         owner: LwwRegister<String>,
///         visits: Counter,
///     }
/// }
///
/// let mut phone = Replica::<Cart>::new();
/// phone.edit(|cart| {
///     cart.items.insert("tea".into());
///     cart.owner.set("Ada".into());
///     cart.visits.add(2);
/// });
/// let state = Causal::<Document>::decode(&phone.state().encode())?;
/// assert_eq!(serde_json::to_string(&*state)?, r#"{"items":["tea"],"owner":"Ada","visits":[2]}"#);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
impl Serialize for Document {
    fn serialize<Z: Serializer>(&self, serializer: Z) -> Result<Z::Ok, Z::Error> {
        let fields: Vec<_> = present(self.fields.iter()).collect();
        let mut map = serializer.serialize_map(Some(fields.len()))?;
        for same in fields.chunk_by(|(a, _), (b, _)| a.name() == b.name()) {
            for (field, store) in same {
                let mut name = String::from(field.name());
                if same.len() > 1 {
                    name.push('#');
                    field.types().codes().iter().for_each(|code| _ = write!(name, "{code:02x}"));
                }
                map.serialize_entry(&name, store)?;
            }
        }
        map.end()
    }
}

impl Serialize for Store {
    fn serialize<Z: Serializer>(&self, serializer: Z) -> Result<Z::Ok, Z::Error> {
        match self {
            Store::Empty => serializer.serialize_unit(),
            Store::Leaf(values) => leaf(values, serializer),
            Store::Map(children) => map(children, serializer),
            Store::Record(record) => record.serialize(serializer),
            Store::Text(text) => text.parts().map(Chars::as_str).collect::<String>().serialize(serializer),
            Store::List(list) => serializer.collect_seq(list.parts().flatten().map(|item| &item.0)),
            Store::ListOf(list) => serializer.collect_seq(items(list).map(|(_, item)| item)),
            // A tree may be as deep as it has nodes, so nested objects could exhaust the stack.
            Store::Tree(tree) => {
                serializer.collect_seq(items(tree).map(|(depth, value)| Node { depth, value }))
            }
        }
    }
}

#[derive(serde::Serialize)]
struct Node<'a> {
    depth: usize,
    value: &'a Store,
}

#[derive(serde::Serialize)]
struct Variant<'a> {
    variant: u8,
    parts: &'a [Value],
}

fn leaf<Z: Serializer>(leaf: &Leaf, serializer: Z) -> Result<Z::Ok, Z::Error> {
    let writes = leaf.values().map_while(|value| match value.parts() {
        [Value::Ticks(time), value] => Some((time, value)),
        _ => None,
    });
    // As in a register, the greatest dot wins among equal times.
    match writes.max_by_key(|(time, _)| *time) {
        Some((_, latest)) => latest.serialize(serializer),
        None => serializer.collect_seq(leaf.values()),
    }
}

fn map<Z: Serializer>(map: &Map, serializer: Z) -> Result<Z::Ok, Z::Error> {
    match map.iter().next() {
        Some((_, Store::Leaf(leaf))) if leaf.values().next() == Some(&Value::Unit) => {
            serializer.collect_seq(map.iter().map(|(member, _)| member))
        }
        _ => entries(present(map.iter()), serializer),
    }
}

/// Writes an object if the keys have names, and otherwise pairs.
fn entries<'a, V: Serialize, Z: Serializer>(
    entries: impl Iterator<Item = (&'a Value, V)>,
    serializer: Z,
) -> Result<Z::Ok, Z::Error> {
    let mut entries = entries.peekable();
    if entries.peek().is_none_or(|(key, _)| name(key).is_some()) {
        serializer.collect_map(entries.map(|(key, value)| (name(key).unwrap_or_default(), value)))
    } else {
        serializer.collect_seq(entries)
    }
}

/// Returns a key as that of an object. Either all keys of a type have such a name, or none.
fn name(key: &Value) -> Option<String> {
    Some(match key {
        Value::String(text) => text.as_str().into(),
        Value::Char(letter) => format!("{letter}"),
        Value::Bool(value) => format!("{value}"),
        Value::Byte(n) => format!("{n}"),
        Value::Unsigned(n) => format!("{n}"),
        Value::Signed(n) => format!("{n}"),
        Value::U128(n) => format!("{n}"),
        Value::I128(n) => format!("{n}"),
        Value::Uuid(id) => format!("{id}"),
        Value::Replica(id) => format!("{id}"),
        Value::Tuple(parts) if parts.len() == 1 => return name(&parts[0]),
        _ => return None,
    })
}

impl Serialize for Value {
    fn serialize<Z: Serializer>(&self, serializer: Z) -> Result<Z::Ok, Z::Error> {
        match self {
            Value::Option(value) => value.serialize(serializer),
            Value::Tuple(parts) if parts.len() == 1 => parts[0].serialize(serializer),
            Value::Pair(_) | Value::Tuple(_) => self.parts().serialize(serializer),
            Value::Vec(values) | Value::Set(values) => values.serialize(serializer),
            Value::Map(pairs) => entries(pairs.iter().map(|(key, value)| (key, value)), serializer),
            Value::Variant(value) => match &value.1 {
                Some(parts) => Variant { variant: value.0, parts: &parts.values }.serialize(serializer),
                None => value.0.serialize(serializer),
            },
            _ => scalar(self, serializer),
        }
    }
}

/// Writes a value that contains no others.
fn scalar<Z: Serializer>(value: &Value, serializer: Z) -> Result<Z::Ok, Z::Error> {
    match value {
        Value::Bool(value) => value.serialize(serializer),
        Value::Byte(n) => n.serialize(serializer),
        Value::Unsigned(n) => n.serialize(serializer),
        Value::Signed(n) => n.serialize(serializer),
        Value::U128(n) => match u64::try_from(**n) {
            Ok(n) => n.serialize(serializer),
            Err(_) => serializer.collect_str(n),
        },
        Value::I128(n) => match i64::try_from(**n) {
            Ok(n) => n.serialize(serializer),
            Err(_) => serializer.collect_str(n),
        },
        Value::F32(bytes) => float::<f32, Z>(bytes, serializer),
        Value::F64(bytes) => float::<f64, Z>(bytes, serializer),
        Value::Char(letter) => letter.serialize(serializer),
        Value::String(text) => text.as_str().serialize(serializer),
        Value::Array(bytes) | Value::Bytes(bytes) => bytes.serialize(serializer),
        Value::Uuid(id) => id.serialize(serializer),
        Value::Replica(id) => id.serialize(serializer),
        Value::Dot(dot) => dot.serialize(serializer),
        Value::Ticks(time) => time.serialize(serializer),
        Value::Stamp(stamp) => stamp.serialize(serializer),
        Value::Version(events) => events.0.serialize(serializer),
        Value::Place(place) => place.serialize(serializer),
        Value::After(_) | Value::Before(_) => value.anchor().serialize(serializer),
        _ => serializer.serialize_unit(),
    }
}

fn float<F: Element + Serialize, Z: Serializer>(bytes: &[u8], serializer: Z) -> Result<Z::Ok, Z::Error> {
    F::read(&mut Input::of(bytes, &Limits::default())).map_err(Z::Error::custom)?.serialize(serializer)
}
