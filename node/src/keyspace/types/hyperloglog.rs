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
use crate::keyspace::entry::registers::{RegisterList, Sketch, keep_highest};
use crate::keyspace::entry::{StringValue, raise_registers, set, view};

/// The maximum number of registers in the text of a new key. With so few, its creation is one event.
const MAX_CREATED_REGISTERS: usize = 12;
/// The number of registers whose searches take as long as reading all.
const MAX_SEARCHED_REGISTERS: usize = 256;

impl Keyspace {
    pub(crate) fn sketch(&self, key: &[u8]) -> Result<Option<Sketch<'_>>, Error> {
        self.get(key).map(|entry| Sketch::of(entry.view())).transpose()
    }

    /// [Raises](Self::raise) the registers of a union. As in Redis, that has a notification even without an effect.
    pub(crate) fn merge_registers(
        &mut self,
        key: &[u8],
        registers: impl Iterator<Item = Register>,
    ) -> Result<(), Error> {
        if !self.raise(key, registers)? {
            self.notify(b'$', "pfadd", key);
        }
        Ok(())
    }

    /// Raises registers, and creates the key if there is none. Returns true if anything has changed.
    pub(crate) fn raise(
        &mut self,
        key: &[u8],
        registers: impl Iterator<Item = Register>,
    ) -> Result<bool, Error> {
        let mut registers: RegisterList = registers.collect();
        // A full sketch rarely changes, and a transaction takes longer than a read. A new one nearly always does, and
        // a read would only add a search for the key.
        if !std::mem::take(&mut self.has_raised)
            && let Some(old) = self.sketch(key)?
        {
            retain_higher(&mut registers, &old);
            if registers.is_empty() {
                return Ok(false);
            }
        }
        let raised = self.try_update(key, |entry| {
            let is_new = view(entry).kind().is_none();
            let old = (!is_new).then(|| Sketch::of(view(entry))).transpose()?;
            old.iter().for_each(|old| retain_higher(&mut registers, old));
            if !is_new && registers.is_empty() {
                return Err(None);
            }
            keep_highest(&mut registers);
            let count = old
                .filter(|_| registers.len() <= MAX_SEARCHED_REGISTERS)
                .and_then(|old| old.take_count_with(&registers));
            let fits = is_new && registers.len() <= MAX_CREATED_REGISTERS;
            let (created, raised) = registers.split_at(if fits { registers.len() } else { 0 });
            if is_new {
                set(entry, StringValue::implicit(created));
            }
            raise_registers(entry, raised);
            if let Some((count, registers)) = count.zip(view(entry).registers()) {
                registers.restore_count(count);
            }
            Ok(())
        });
        match raised {
            Ok(()) => self.notify(b'$', "pfadd", key),
            Err(_) => self.record_use(key),
        }
        self.has_raised = raised.is_ok();
        raised.err().flatten().map_or(Ok(self.has_raised), Err)
    }
}

fn retain_higher(registers: &mut RegisterList, old: &Sketch<'_>) {
    if registers.len() > MAX_SEARCHED_REGISTERS {
        let all = old.read();
        registers.retain(|(index, value)| all.values()[usize::from(*index)] < *value);
    } else {
        registers.retain(|(index, value)| old.get(*index) < *value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::sharding::Sharding;

    #[test]
    fn the_cached_count_follows_all_writes() {
        let [mut oslo, mut lima] = [(); 2].map(|()| Keyspace::new(Sharding::default()));
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..3_000 {
            match random.u8(..100) {
                0 => _ = oslo.delete(b"seen"),
                1..10 => _ = oslo.all[0].join_ref(lima.all[0].state()),
                10..20 => std::mem::swap(&mut oslo, &mut lima),
                _ => {}
            }
            let len = random.choice([1, 20, 2 * MAX_SEARCHED_REGISTERS]).unwrap();
            oslo.raise(b"seen", (0..len).map(|_| (random.u16(..2_000), random.u8(1..30)))).unwrap();
            let sketch = oslo.sketch(b"seen").unwrap().unwrap();
            assert_eq!(sketch.count(), sketch.read().histogram().estimate());
        }
        oslo.raise(b"seen", [(3_000, 1)].into_iter()).unwrap();
        assert!(oslo.sketch(b"seen").unwrap().unwrap().take_count_with(&[]).is_some());
    }

    #[test]
    fn the_registers_of_deleted_values_do_not_pile_up() {
        let [mut oslo, mut lima] = [(); 2].map(|()| Keyspace::new(Sharding::default()));
        for round in 0..100 {
            oslo.delete(b"seen");
            oslo.raise(b"seen", [(round, 1)].into_iter()).unwrap();
            lima.raise(b"seen", (0..20).map(|index| (index, 2))).unwrap();
            oslo.all[0].join_ref(lima.all[0].state());
            lima.all[0].join_ref(oslo.all[0].state());
        }
        assert_eq!(oslo.sketch(b"seen").unwrap().unwrap().count(), 1);
        assert!(oslo.view(b"seen").and_then(|view| view.registers()).unwrap().size() <= 60);
    }
}
