//! [Streams](crate::keyspace::entry::stream). The caller has checked the ids, and that the stream and the
//! group exist.
//!
//! | one node | another node, concurrently | both read |
//! |---|---|---|
//! | adds `a` | adds `b` | both entries, in the order of their ids |
//! | adds `a` | trims or deletes the stream | `a` |
//! | adds `a` | delivers a later entry to a group | the group delivers `a` next |
//! | delivers `a` | delivers `a` | `a` is pending for both consumers |
//! | delivers or claims `a` | acknowledges `a` | `a` is pending |
//! | delivers `a` | destroys the group, or deletes the stream | no group |

use std::collections::BTreeMap;

use rejoin::kernel::Handle;
use smallvec::SmallVec;

use crate::error::Error;
use crate::keyspace::entry::stream::{
    Body, Delivery, Fields, Group, Id, Mark, Part, Stream, add_pending, create, release, remove,
    remove_pending, restart, set_cursor,
};
use crate::keyspace::entry::{Blob, View, edit_stream};
use crate::keyspace::members::NodeId;
use crate::keyspace::{Keyspace, random};

/// The number of groups that `XGROUP DESTROY` examines, and the number of parts that it removes of their remains.
const DRAWN_GROUPS: usize = 4;
const MAX_LEFT_PARTS: usize = if cfg!(test) { 40 } else { 4_000 };

/// The entries that a consumer has read or claimed.
#[derive(Default)]
pub(crate) struct Assignment {
    /// The entries that are pending for this consumer from now on, and for no other.
    pub(crate) pending: BTreeMap<Id, Delivery>,
    /// The new positions of the group in the logs.
    pub(crate) cursors: BTreeMap<NodeId, Mark>,
}

impl Keyspace {
    pub(crate) fn stream(&self, key: &[u8]) -> Result<Option<&Stream>, Error> {
        self.part(key, View::stream)
    }

    /// Adds an entry whose id is greater than the last one. Creates the stream if there is none.
    pub(crate) fn add_entry(&mut self, key: &[u8], writer: NodeId, id: Id, fields: &[&[u8]]) {
        self.update_stream(key, |stream| {
            Body::set(stream.logs.entry(writer).entry(id), Fields::pack(fields));
            let mut head = stream.heads.entry(writer);
            let added = head.get().and_then(|head| head.count).unwrap_or_default();
            head.offer(Mark { id, count: Some(added.saturating_add(1)) });
        });
        self.notify(b't', "xadd", key);
        self.signal_ready(key);
    }

    /// Removes the first entries.
    pub(crate) fn trim_stream(&mut self, key: &[u8], count: usize) {
        let Ok(Some(stream)) = self.stream(key) else { return };
        let first: Vec<_> = stream.iter().take(count).map(|entry| (entry.writer, entry.id)).collect();
        self.update_stream(key, |stream| {
            for run in first.chunk_by(|a, b| a.0 == b.0) {
                let mut log = stream.logs.entry(run[0].0);
                run.iter().for_each(|(_, id)| _ = log.remove(id));
            }
        });
        self.notify(b't', "xtrim", key);
    }

    /// Removes the entries with some ids. Returns their number.
    pub(crate) fn remove_entries(&mut self, key: &[u8], mut ids: Vec<Id>) -> Result<usize, Error> {
        let Some(stream) = self.stream(key)? else { return Ok(0) };
        ids.sort_unstable();
        ids.dedup();
        let entries = ids.into_iter().flat_map(|id| stream.get(id));
        let parts: Vec<Part> = entries.map(|entry| Part::Entry(entry.writer, entry.id)).collect();
        if let Some(&Part::Entry(_, greatest)) = parts.last() {
            self.update_stream(key, |stream| stream.max_deleted.offer(greatest));
            self.remove_parts(key, &parts, "xdel");
        }
        Ok(parts.len())
    }

    /// Sets the last id, the number of entries that were ever added, and the greatest deleted id.
    pub(crate) fn set_head(&mut self, key: &[u8], writer: NodeId, head: Mark, max_deleted: Option<Id>) {
        self.update_stream(key, |stream| {
            stream.heads.clear();
            stream.heads.entry(writer).offer(head);
            if let Some(id) = max_deleted {
                stream.max_deleted.clear();
                stream.max_deleted.offer(id);
            }
        });
        self.notify(b't', "xsetid", key);
    }

    /// Creates a group that does not exist, and the stream if there is none.
    pub(crate) fn create_group(&mut self, key: &[u8], writer: NodeId, name: &[u8], start: Mark) {
        if self.defer_for_remains(key, name) {
            return;
        }
        self.update_stream(key, |stream| {
            if stream.heads.is_empty() {
                stream.heads.entry(writer).offer(Mark::default());
            }
            stream.groups.remove(name);
            create(stream, &name.into(), start);
        });
        self.notify(b't', "xgroup-create", key);
    }

    /// Lets a group continue after a position. Only `XGROUP SETID` has a notification.
    pub(crate) fn move_group(&mut self, key: &[u8], name: &[u8], start: Mark, notifies: bool) {
        self.update_group(key, name, |group| restart(group, start));
        if notifies {
            self.notify(b't', "xgroup-setid", key);
        }
    }

    pub(crate) fn destroy_group(&mut self, key: &[u8], name: &[u8]) {
        // Reads that were concurrent with the end of a group have left their state. Each end removes some of those.
        let stream = self.stream(key).ok().flatten();
        let drawn = std::iter::from_fn(|| random(&stream?.groups)).take(DRAWN_GROUPS);
        let left: BTreeMap<_, _> = drawn.filter(|(_, group)| group.creations.is_empty()).collect();
        let left = left.into_iter().flat_map(|(name, group)| group.parts(name)).take(MAX_LEFT_PARTS);
        let parts: Vec<Part> = left.chain([Part::Group(name.into())]).collect();
        self.remove_parts(key, &parts, "xgroup-destroy");
        // Its blocked readers get an error.
        self.signal_ready(key);
    }

    /// Records that a consumer was seen, and what it has received. Creates it if there is none.
    pub(crate) fn assign(&mut self, key: &[u8], group: &[u8], consumer: &[u8], assignment: &Assignment) {
        let (now, name) = (self.now, Blob::from(consumer));
        let is_new = self.update_group(key, group, |group| {
            let is_new = group.consumers.get(consumer).is_none();
            group.consumers.entry(name.clone()).seen_at.offer(now);
            for (id, delivery) in &assignment.pending {
                release(group, *id);
                add_pending(group, *id, &name, *delivery);
            }
            assignment.cursors.iter().for_each(|(writer, cursor)| set_cursor(group, *writer, *cursor));
            is_new
        });
        if is_new {
            self.notify(b't', "xgroup-createconsumer", key);
        }
    }

    /// Removes pending entries, if the group exists. Returns how many of them were pending.
    pub(crate) fn acknowledge(&mut self, key: &[u8], name: &[u8], ids: &[Id]) -> Result<usize, Error> {
        let Some(group) = self.stream(key)?.and_then(|stream| stream.group(name)) else { return Ok(0) };
        let mut owners: SmallVec<_, 1> = ids.iter().flat_map(|id| group.owners_of(*id)).cloned().collect();
        owners.sort_unstable();
        if !owners.is_empty() {
            self.update_group(key, name, |group| owners.iter().for_each(|it| remove_pending(group, it)));
        }
        Ok(owners.chunk_by(|a, b| a.0 == b.0).count())
    }

    /// Removes a consumer, if there is one.
    pub(crate) fn remove_consumer(&mut self, key: &[u8], group: &[u8], name: &[u8]) {
        let found =
            self.stream(key).ok().flatten().and_then(|stream| stream.group(group)?.consumers.get(name));
        let Some(consumer) = found else { return };
        let parts: Vec<Part> = consumer.parts(&group.into(), &name.into()).collect();
        self.remove_parts(key, &parts, "xgroup-delconsumer");
    }

    fn remove_parts(&mut self, key: &[u8], parts: &[Part], event: &'static str) {
        self.update_stream(key, |stream| parts.iter().for_each(|part| remove(stream, part)));
        self.notify(b't', event, key);
    }

    fn update_stream<R>(&mut self, key: &[u8], write: impl FnOnce(&mut Handle<'_, Stream>) -> R) -> R {
        self.update_members(key, |more| edit_stream(more, write))
    }

    fn update_group<R>(
        &mut self,
        key: &[u8],
        name: &[u8],
        write: impl FnOnce(&mut Handle<'_, Group>) -> R,
    ) -> R {
        self.update_stream(key, |stream| write(&mut stream.groups.entry(name.into())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::sharding::Sharding;

    #[test]
    fn the_remains_of_destroyed_groups_do_not_pile_up() {
        let [mut oslo, mut lima] = [(); 2].map(|()| Keyspace::new(Sharding::default()));
        for name in 0..=u8::MAX {
            oslo.create_group(b"jobs", NodeId(1), &[name], Mark::default());
            lima.all[0].join_ref(oslo.all[0].state());
            let count = if name.is_multiple_of(10) { 2 * MAX_LEFT_PARTS as u128 } else { 0 };
            let pending = (0..count).map(|id| (Id::from(id), Delivery::default())).collect();
            lima.assign(b"jobs", &[name], b"worker", &Assignment { pending, ..Assignment::default() });
            oslo.destroy_group(b"jobs", &[name]);
            oslo.all[0].join_ref(lima.all[0].state());
        }
        assert!((1..16).contains(&oslo.stream(b"jobs").unwrap().unwrap().groups.len()));
    }
}
