//! A forecast of the data that a transaction writes. A write cannot be undone, so `EXEC` claims
//! this memory before the first one, and is executed as a whole or not at all.
//!
//! Most requests write their arguments. The others write a part of a value again (`APPEND`) or copy it
//! (`COPY`, `LMOVE`), so the forecast follows the size of each key.

use std::collections::{HashMap, HashSet};

use super::{Call, Growth, borrowed, dump, find, sort};
use crate::db::budget::{ELEMENT_BYTES, size_of_all, size_of_value};
use crate::keyspace::Keyspace;
use crate::keyspace::entry::pages::{MAX_STRING_BYTES, rewritten_bytes};

/// Returns the bytes that some requests write at most. Only `SORT` and the moves of items can write more.
pub(super) fn written_bytes(call: &mut Call<'_>, requests: &[Vec<Vec<u8>>]) -> usize {
    let mut forecast = Forecast { depth: requests.len(), ..Forecast::default() };
    let bytes = requests.iter().map(|request| {
        call.db.keys.pack_batch();
        forecast.add(call, &borrowed(request))
    });
    bytes.fold(0, usize::saturating_add)
}

#[derive(Default)]
struct Forecast<'a> {
    /// The size of each value before the transaction. Measuring a collection takes `O(n)`.
    stored: HashMap<&'a [u8], usize>,
    /// The bytes by which each value may have grown since.
    grown: HashMap<&'a [u8], usize>,
    /// The largest item that a request may move, and the lists whose ends were searched for it.
    largest_item: usize,
    searched: HashSet<&'a [u8]>,
    /// The keys that may have become lists with unknown items.
    copies: HashSet<&'a [u8]>,
    /// The keys to which earlier requests write.
    changed: HashSet<&'a [u8]>,
    /// The number of requests, and so of the items that can be moved from one end.
    depth: usize,
}

impl<'a> Forecast<'a> {
    /// Adds the next request, and returns the bytes that it writes.
    fn add(&mut self, call: &mut Call<'_>, args: &[&'a [u8]]) -> usize {
        let Some(command) = find(args[0]).filter(|command| command.is_write()) else { return 0 };
        let (keys, own) = (command.keys_of(args), size_of_all(args));
        let is_unchanged = keys.last().is_some_and(|source| !self.changed.contains(source));
        self.changed.extend(keys.iter().take(if matches!(command.growth, Growth::Found(_)) {
            1
        } else {
            keys.len()
        }));
        if !command.adds_data() {
            return 0;
        }
        let (Some(&first), Some(&last)) = (keys.first(), keys.last()) else { return own };
        let shards = &call.db.keys;
        let (target, size) = match command.growth {
            Growth::Append => (first, self.size(shards, first).saturating_add(args[2].len())),
            Growth::Padding(end) => {
                // A request for a longer string fails.
                let end = Some(end(args))
                    .filter(|end| *end <= MAX_STRING_BYTES)
                    .map_or(0, |end| end + ELEMENT_BYTES);
                (first, self.size(shards, first).max(end))
            }
            Growth::Copy => (last, self.size(shards, first)),
            Growth::FirstSource => (first, self.sizes(shards, &keys).next().unwrap_or(0)),
            Growth::Smallest => {
                // Each source is a bound, so a large one need not be measured.
                let len = |key: &&&[u8]| shards.peek(key).map_or(0, |entry| entry.view().len());
                (first, keys[1..].iter().min_by_key(len).map_or(0, |key| self.size(shards, key)))
            }
            Growth::Found(size) => {
                let found = is_unchanged.then(|| size(call, args).ok()).flatten();
                (first, found.unwrap_or_else(|| self.size(shards, last)))
            }
            Growth::Largest => (first, self.sizes(shards, &keys).max().unwrap_or(0)),
            Growth::Sum => (first, self.sizes(shards, &keys).fold(0, usize::saturating_add)),
            Growth::Restore => (first, dump::restored_size(args[3])),
            Growth::Sort if keys.len() > 1 => {
                let columns = args.iter().filter(|word| word.eq_ignore_ascii_case(b"get")).count();
                let members = self.size(shards, first).saturating_mul(columns.max(1));
                // The values that patterns name are taken as they are before the transaction.
                (last, members.saturating_add(if columns > 0 { sort::stored_size(call, args) } else { 0 }))
            }
            Growth::Move => {
                self.search(shards, first);
                self.grow(last, self.largest_item);
                return own.saturating_add(self.largest_item);
            }
            Growth::Arguments | Growth::Items | Growth::Pairs | Growth::Sort => {
                self.add_arguments(&command.growth, last, args);
                return own;
            }
        };
        if matches!(command.growth, Growth::Restore | Growth::Sort | Growth::Copy) {
            self.copies.insert(target);
        }
        let grown = size.saturating_sub(self.stored(&call.db.keys, target));
        self.grown.entry(target).and_modify(|most| *most = grown.max(*most)).or_insert(grown);
        if !matches!(command.growth, Growth::Append | Growth::Padding(_)) {
            return own.saturating_add(size);
        }
        let copies = call.db.keys.peek(target).and_then(|entry| Some(entry.view().text()?.base_count()));
        own.saturating_add(rewritten_bytes(size, args.len())).saturating_mul(copies.unwrap_or(1))
    }

    /// Adds a request that writes nothing but its arguments.
    fn add_arguments(&mut self, growth: &Growth, key: &'a [u8], args: &[&'a [u8]]) {
        if matches!(growth, Growth::Pairs) {
            return args[1..].chunks(2).for_each(|pair| self.grow(pair[0], size_of_all(pair)));
        }
        if matches!(growth, Growth::Items) {
            self.largest_item = args.iter().map(|item| item.len()).fold(self.largest_item, usize::max);
        }
        self.grow(key, size_of_all(args));
    }

    fn grow(&mut self, key: &'a [u8], bytes: usize) {
        let grown = self.grown.entry(key).or_default();
        *grown = grown.saturating_add(bytes).saturating_add(ELEMENT_BYTES);
    }

    fn stored(&mut self, shards: &Keyspace, key: &'a [u8]) -> usize {
        let measure = || shards.peek(key).map_or(0, |entry| size_of_value(entry.view()));
        *self.stored.entry(key).or_insert_with(measure)
    }

    fn size(&mut self, shards: &Keyspace, key: &'a [u8]) -> usize {
        self.stored(shards, key).saturating_add(self.grown.get(key).copied().unwrap_or(0))
    }

    /// Returns the sizes of the sources, which follow the target.
    fn sizes(&mut self, shards: &Keyspace, keys: &[&'a [u8]]) -> impl Iterator<Item = usize> {
        keys[1..].iter().map(|key| self.size(shards, key))
    }

    /// Looks for the largest item near the ends of a list.
    fn search(&mut self, shards: &Keyspace, key: &'a [u8]) {
        if self.copies.contains(key) {
            self.largest_item = self.largest_item.max(self.size(shards, key));
        } else if self.searched.insert(key)
            && let Ok(Some(list)) = shards.list(key)
        {
            let ends = list.iter().take(self.depth).chain(list.iter().rev().take(self.depth));
            self.largest_item = ends.map(|(_, item)| item.value().len()).fold(self.largest_item, usize::max);
        }
    }
}
