//! Conversion from and to the values of `serde_json`.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use serde_json::{Number, Value};

use super::{Json, JsonRef, Scalar};
use crate::kernel::Edit;
use crate::types::{ListOf, Text};

/// A text becomes a string, and a float that JSON cannot express `null`.
impl From<&Json> for Value {
    fn from(json: &Json) -> Self {
        match json.get() {
            JsonRef::Null => Value::Null,
            JsonRef::Bool(value) => value.into(),
            JsonRef::Integer(n) => {
                i64::try_from(n).map_or_else(|_| u64::try_from(n).ok().into(), Value::from)
            }
            JsonRef::Float(n) => n.into(),
            JsonRef::Str(text) => text.into(),
            JsonRef::Object(members) => {
                Value::Object(members.iter().map(|(name, member)| (name.clone(), member.into())).collect())
            }
            JsonRef::Array(items) => Value::Array(items.iter().map(Value::from).collect()),
            JsonRef::MergedText(text) => text.to_string().into(),
        }
    }
}

impl Edit<'_, Json> {
    /// Makes the value equal to `value`, and writes only where they differ. So concurrent writes to
    /// other members, items and characters stay. `O(n · depth)`.
    ///
    /// An array or a text keeps the beginning and the end that it has in common with the new one.
    ///
    /// ```
    /// use rejoin::{Json, Replica};
    /// use serde_json::{Value, json};
    ///
    /// let mut phone = Replica::<Json>::new();
    /// phone.edit(|settings| settings.assign(&json!({ "size": 12, "fonts": ["serif"] })));
    /// let mut laptop = phone.fork();
    ///
    /// phone.edit(|settings| settings.assign(&json!({ "size": 14, "fonts": ["serif"] })));
    /// laptop.edit(|settings| settings.assign(&json!({ "size": 12, "fonts": ["mono", "serif"] })));
    /// phone.join_ref(laptop.state());
    /// assert_eq!(Value::from(&**phone.state()), json!({ "size": 14, "fonts": ["mono", "serif"] }));
    /// ```
    pub fn assign(&mut self, value: &Value) {
        let scalar: Scalar = match value {
            Value::Null => ().into(),
            Value::Bool(value) => (*value).into(),
            Value::Number(n) => number(n),
            Value::String(new) if matches!(self.get(), JsonRef::MergedText(_)) => {
                return splice(self.text(), new);
            }
            Value::String(new) => new.as_str().into(),
            Value::Array(new) => return assign_items(self.items(), new),
            Value::Object(new) => {
                let mut members = self.members();
                members.retain(|name, _| new.contains_key(name));
                return new.iter().for_each(|(name, member)| members.entry(name.clone()).assign(member));
            }
        };
        if self.parts.scalar.get() != Some(&scalar.0) {
            self.set(scalar);
        }
    }
}

fn number(n: &Number) -> Scalar {
    let integer = n.as_i64().map(Scalar::from).or_else(|| n.as_u64().map(Scalar::from));
    integer.or_else(|| n.as_f64().map(Scalar::from)).unwrap_or_else(|| ().into())
}

/// Returns the lengths of the common beginning, and of the common end after it.
fn common<T: PartialEq>(old: &[T], new: &[T]) -> (usize, usize) {
    let start = old.iter().zip(new).take_while(|(a, b)| a == b).count();
    (start, old[start..].iter().rev().zip(new[start..].iter().rev()).take_while(|(a, b)| a == b).count())
}

fn splice(mut text: Edit<'_, Text>, new: &str) {
    let [old, new]: [Vec<char>; 2] = [text.to_string().chars().collect(), new.chars().collect()];
    let (start, end) = common(&old, &new);
    text.replace(start..old.len() - end, &new[start..new.len() - end].iter().collect::<String>());
}

fn assign_items(mut items: Edit<'_, ListOf<Json>>, new: &[Value]) {
    let old: Vec<Value> = items.iter().map(Value::from).collect();
    let (start, end) = common(&old, new);
    let (old_end, new_end) = (old.len() - end, new.len() - end);
    (new_end..old_end).rev().for_each(|at| items.remove(at));
    for (at, value) in new[..new_end].iter().enumerate().skip(start) {
        let item = if at < old_end { items.get_mut(at) } else { items.try_insert(at) };
        item.into_iter().for_each(|mut item| item.assign(value));
    }
}
