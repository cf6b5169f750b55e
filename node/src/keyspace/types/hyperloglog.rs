//! Strings that estimate the number of different elements. Their [`registers`] only grow.
//!
//! | one node | another node, concurrently | both read |
//! |---|---|---|
//! | adds `a` | adds `b` | both, also if each has created the key |
//! | creates the key | renames another HyperLogLog to it | the elements of both |
//! | adds `a` | sets or deletes the key | what the other node has left |
//!
//! [`registers`]: crate::keyspace::entry::registers

use crate::error::Error;
use crate::keyspace::Keyspace;
use crate::keyspace::entry::hyperloglog::Register;
use crate::keyspace::entry::registers::{Sketch, highest};
use crate::keyspace::entry::{StringValue, raise_registers, set};

/// The maximum number of registers in the text of a new key. With so few, its creation is one event.
const MAX_CREATED_REGISTERS: usize = 12;
/// The number of registers whose searches take as long as reading all.
const MAX_SEARCHED_REGISTERS: usize = 256;

impl Keyspace {
    pub(crate) fn sketch(&self, key: &[u8]) -> Result<Option<Sketch<'_>>, Error> {
        self.get(key).map(|entry| Sketch::of(entry.view())).transpose()
    }

    /// Raises registers, and creates the key if there is none. Returns true if anything has changed.
    pub(crate) fn raise(
        &mut self,
        key: &[u8],
        registers: impl Iterator<Item = Register>,
    ) -> Result<bool, Error> {
        let old = self.sketch(key)?;
        let mut registers: Vec<Register> = registers.collect();
        match &old {
            Some(old) if registers.len() > MAX_SEARCHED_REGISTERS => {
                let all = old.read();
                registers.retain(|(index, value)| all.values()[usize::from(*index)] < *value);
            }
            Some(old) => registers.retain(|(index, value)| old.get(*index) < *value),
            None => {}
        }
        let is_new = old.is_none();
        drop(old);
        if !is_new && registers.is_empty() {
            return Ok(false);
        }
        let registers = highest(registers);
        let fits = is_new && registers.len() <= MAX_CREATED_REGISTERS;
        let (created, raised) = registers.split_at(if fits { registers.len() } else { 0 });
        self.update(key, |entry| {
            if is_new {
                set(entry, StringValue::implicit(created));
            }
            raise_registers(entry, raised);
        });
        self.notify(b'$', "pfadd", key);
        Ok(true)
    }
}
