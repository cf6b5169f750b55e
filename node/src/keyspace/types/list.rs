//! Lists. An item is a register at a position between those of its neighbours.
//!
//! | one node | another node, concurrently | both read |
//! |---|---|---|
//! | pushes `a` | pushes `b` | both items |
//! | pops `a` | pops `a` | no `a`: both clients have received it |
//! | replaces an item | removes it | the new item |

use rejoin::Edit;
use rejoin::kernel::DotMap;
use smallvec::SmallVec;

use super::parts;
use crate::error::Error;
use crate::keyspace::Keyspace;
use crate::keyspace::entry::{Blob, Item, ListPosition, Value, View};

pub(crate) type Items = DotMap<ListPosition, Item>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    Left,
    Right,
}

impl End {
    /// Returns the names of the notifications for a push and a pop.
    fn events(self) -> [&'static str; 2] {
        if self == End::Left { ["lpush", "lpop"] } else { ["rpush", "rpop"] }
    }

    /// Returns the item at this end.
    pub(crate) fn of(self, items: &Items) -> Option<(&ListPosition, &Item)> {
        if self == End::Left { items.iter().next() } else { items.iter().next_back() }
    }
}

pub(super) fn add(items: &mut Edit<'_, Items>, end: End, item: &[u8]) {
    // The new position is beyond the end, so the other items keep their positions.
    let place = match end {
        End::Left => ListPosition::between(None, items.iter().next().map(|(place, _)| place)),
        End::Right => ListPosition::between(items.iter().next_back().map(|(place, _)| place), None),
    };
    Item::create(items.entry(place), item.into());
}

impl Keyspace {
    /// Adds items at an end. Returns the length of the list.
    pub(crate) fn push(&mut self, key: &[u8], end: End, items: &[&[u8]]) -> Result<usize, Error> {
        let (is_list, mut len) = (|old: View<'_>| old.list().is_some(), 0);
        for items in parts(key, items) {
            len = self.update_collection(key, is_list, |more| {
                items.iter().for_each(|item| add(&mut more.list, end, item));
                more.list.len()
            })?;
        }
        self.notify(b'l', end.events()[0], key);
        self.signal_ready(key);
        Ok(len)
    }

    /// Removes up to `count` items from an end, and returns them; `None` if there is no list.
    pub(crate) fn pop(
        &mut self,
        key: &[u8],
        end: End,
        count: usize,
    ) -> Result<Option<SmallVec<Value<'static>, 1>>, Error> {
        if self.list(key)?.is_none() {
            return Ok(None);
        }
        let mut taken = SmallVec::new();
        self.update_members(key, |more| {
            while taken.len() < count {
                let Some((position, register)) = end.of(&more.list) else { break };
                taken.push(register.value().into_owned());
                let position = position.clone();
                more.list.remove(&position);
            }
        });
        if !taken.is_empty() {
            self.notify_removal(b'l', end.events()[1], key);
        }
        Ok(Some(taken))
    }

    /// Moves an item from an end of one list to an end of another. Returns it; `None` if there is none.
    pub(crate) fn move_item(
        &mut self,
        [from, to]: [&[u8]; 2],
        ends: [End; 2],
    ) -> Result<Option<Blob>, Error> {
        let Some((_, first)) = self.list(from)?.and_then(|items| ends[0].of(items)) else { return Ok(None) };
        let moved = first.value().into_blob();
        self.coalesce_if_small(moved.len());
        // The push comes first, as in Redis. It may fail, and a list that is rotated must keep its expiry.
        self.push(to, ends[1], &[&moved])?;
        self.pop(from, ends[0], 1)?;
        Ok(Some(moved))
    }

    /// Sets the item at a position, new or not, of a list that exists. Returns its length.
    pub(crate) fn set_item(
        &mut self,
        key: &[u8],
        position: ListPosition,
        item: &[u8],
        event: &'static str,
    ) -> usize {
        let now = self.now;
        let len = self.update_members(key, |more| {
            Item::set(more.list.entry(position), item.into(), now);
            more.list.len()
        });
        self.notify(b'l', event, key);
        len
    }

    /// Removes the items at some positions of a list that exists.
    pub(crate) fn remove_items(&mut self, key: &[u8], positions: &[ListPosition], event: &'static str) {
        self.update_members(key, |more| positions.iter().for_each(|position| _ = more.list.remove(position)));
        self.notify_removal(b'l', event, key);
    }

    /// Replaces a value of any type by a list. There are no empty lists, so the key may be deleted.
    pub(crate) fn store_list(&mut self, key: &[u8], items: &[Vec<u8>], event: &'static str) {
        if items.is_empty() {
            self.delete(key);
            return;
        }
        self.replace(key, |entry| {
            entry.more.edit(|more| items.iter().for_each(|item| add(&mut more.list, End::Right, item)));
        });
        self.notify(b'l', event, key);
        self.signal_ready(key);
    }
}
