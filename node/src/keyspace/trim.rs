//! The removal of many members from a value that stays, as by `LTRIM`, `XTRIM`, `ZREMRANGEBYSCORE` or `XGROUP DESTROY`.
//!
//! As with [a whole value](super::lazy_free), each iteration of the event loop removes a part. The answer waits for
//! the last one, and so do all requests for the key. The range is fixed by its first and last member, since other
//! nodes change the indexes meanwhile. Members that they add or change stay.

use std::ops::{Deref, Range, RangeInclusive};

use rejoin::kernel::DotMap;
use rejoin::{DotStore, Replica, Version};

use super::Keyspace;
use super::entry::stream::{Id, Part};
use super::entry::{Blob, Field, Keys, ListPosition, View, delete, view};
use super::lazy_free::{
    Deferral, MAX_REMOVED_BYTES, MAX_REMOVED_MEMBERS, RemovedPart, cost_of, removed_size,
};
use super::members::NodeId;
use super::ranks::Row;
use super::types::list::{End, Items};

/// The least share of [`MAX_REMOVED_BYTES`] that a member takes. Ranks, packed entries and pending ones make it
/// several times as costly as the member of a set.
const MEMBER_BYTES: usize = 4 * MAX_REMOVED_BYTES / MAX_REMOVED_MEMBERS;

/// The members that a trim has yet to visit.
pub(crate) enum Trimmed {
    /// The items at both ends of a list. The outermost go first, so the list never has a gap.
    Items(Vec<(End, RangeInclusive<ListPosition>)>),
    /// The rows of a sorted set, and the name of the notification.
    Rows(RangeInclusive<Row>, &'static str),
    /// The entries of a stream, by their ids and writers.
    Entries(RangeInclusive<(Id, NodeId)>),
    /// A consumer group, or one of its consumers, with the number of parts that it had.
    Group { name: Blob, consumer: Option<Blob>, len: usize },
    /// The pending entries and consumers that concurrent reads have left in a destroyed group. No client sees them.
    Remains(Blob),
}

impl Trimmed {
    /// Returns the items before and after some indexes of a list.
    pub(crate) fn outside_of(items: &Items, stays: Range<usize>) -> Self {
        let at = |index| items.iter().nth(index).map(|(position, _)| position.clone());
        let ends = [(End::Left, 0..stays.start), (End::Right, stays.end..items.len())];
        let ends = ends.into_iter().filter(|(_, gone)| !gone.is_empty());
        Trimmed::Items(
            ends.filter_map(|(end, gone)| Some((end, at(gone.start)?..=at(gone.end - 1)?))).collect(),
        )
    }

    /// Returns the number of some rows, or more if their members have long names or many increments.
    pub(crate) fn cost_of_rows<'a>(
        scores: &DotMap<Blob, Field>,
        len: usize,
        rows: impl Iterator<Item = &'a Row>,
    ) -> usize {
        cost_of(len, || rows.filter_map(|(_, name)| Some(removed_size(name, scores.get(name)?))).sum())
    }

    /// Returns the class and the name of the notification, if there is one.
    fn event(&self) -> Option<(u8, &'static str)> {
        Some(match self {
            Trimmed::Items(_) => (b'l', "ltrim"),
            Trimmed::Rows(_, event) => (b'z', event),
            Trimmed::Entries(_) => (b't', "xtrim"),
            Trimmed::Group { consumer: None, .. } => (b't', "xgroup-destroy"),
            Trimmed::Group { consumer: Some(_), .. } => (b't', "xgroup-delconsumer"),
            Trimmed::Remains(_) => return None,
        })
    }

    /// Returns the next part, and the rest if there is one; `None` if another node has removed the value.
    fn next_part(self, view: View<'_>, unchanged: Unchanged<'_>) -> Option<(RemovedPart, Option<Self>)> {
        let mut part = RemovedPart::default();
        let rest = match self {
            Trimmed::Items(mut ends) => {
                let (end, range) = ends.pop()?;
                let mut items = view.list()?.range::<ListPosition>(range.clone());
                let items =
                    std::iter::from_fn(|| if end == End::Left { items.next() } else { items.next_back() });
                let items =
                    items.map(|(at, item)| (unchanged.has(|| Some(item)).then(|| at.size()), at.clone()));
                let (next, (first, last)) = (take_part(items, &mut part.list), range.into_inner());
                ends.extend(
                    next.map(|next| (end, if end == End::Left { next..=last } else { first..=next })),
                );
                (!ends.is_empty()).then_some(Trimmed::Items(ends))
            }
            Trimmed::Rows(range, event) => {
                let (scores, ranks, (first, last)) =
                    (view.sorted()?, view.ranked()?.ranks(), range.into_inner());
                let rows = ranks.rows(ranks.count(|row| *row < first)..ranks.count(|row| *row <= last));
                let size = |name: &Blob| {
                    let score = scores.get(name).filter(|score| unchanged.has(|| Some(*score)));
                    score.map(|score| removed_size(name, score))
                };
                let mut taken = Vec::new();
                let next = take_part(rows.map(|row| (size(&row.1), row)), &mut taken);
                part.sorted.extend(taken.into_iter().map(|(_, member)| member.clone()));
                next.map(|next| Trimmed::Rows(next.clone()..=last, event))
            }
            Trimmed::Entries(range) => {
                let stream = view.stream()?;
                let entries = stream.range(range.start().0..=range.end().0, false);
                let entries = entries
                    .map(|it| (unchanged.has(|| Some(it.body.peek())).then_some(0), (it.id, it.writer)));
                let mut taken = Vec::new();
                let next = take_part(entries.filter(|(_, it)| range.contains(it)), &mut taken);
                part.stream.extend(taken.into_iter().map(|(id, writer)| Part::Entry(writer, id)));
                next.map(|next| Trimmed::Entries(next..=*range.end()))
            }
            // The group or consumer exists until the last step, which takes what other nodes have delivered meanwhile.
            Trimmed::Group { name, consumer, len } => {
                let group = view.stream()?.group(&name)?;
                let mut parts: Box<dyn Iterator<Item = Part>> = match &consumer {
                    Some(its) => Box::new(group.consumers.get(its)?.parts(&name, its)),
                    None => Box::new(group.parts(&name)),
                };
                let sized = parts.by_ref().take(len).map(|part| (Some(part.name_size()), part));
                let is_last = take_part(sized, &mut part.stream).is_none();
                part.stream.extend(parts.take_while(|_| is_last));
                (!is_last).then(|| Trimmed::Group { name, consumer, len: len - part.stream.len() })
            }
            // Another node may create the group meanwhile.
            Trimmed::Remains(name) => {
                let parts = view.stream()?.remains_of(&name)?.parts(&name);
                let next = take_part(parts.map(|part| (Some(part.name_size()), part)), &mut part.stream);
                next.map(|_| Trimmed::Remains(name))
            }
        };
        Some((part, rest))
    }
}

/// The test for the members to which no other node has written since a trim began.
#[derive(Clone, Copy)]
struct Unchanged<'a> {
    shard: &'a Replica<Keys>,
    seen: Option<&'a Version>,
}

impl Unchanged<'_> {
    fn has<M: Deref<Target: DotStore>>(self, member: impl FnOnce() -> Option<M>) -> bool {
        self.seen.is_none_or(|seen| {
            member().is_some_and(|member| seen.covers(&self.shard.token_against(&*member, seen)))
        })
    }
}

pub(super) struct Trim {
    rest: Trimmed,
    /// The version before the first write of another node to the key, if there was one.
    pub(super) seen: Option<Version>,
}

impl Keyspace {
    /// Returns true if the present request may remove this many members in parts.
    pub(crate) fn may_trim_in_parts(&self, count: usize) -> bool {
        count > MAX_REMOVED_MEMBERS && self.unfinished.is_some()
    }

    /// Begins to remove members in parts. The answer of the present request must wait for that.
    pub(crate) fn begin_trim(&mut self, key: &[u8], rest: Trimmed) {
        self.trims.insert(key.into(), Trim { rest, seen: None });
        self.unfinished.get_or_insert_default().push(key.into());
        self.changes.add(key);
    }

    /// Begins to remove the remains of a group in parts, and defers the present write until then. Returns false if they
    /// are few, or if it cannot wait.
    pub(super) fn defer_for_remains(&mut self, key: &[u8], name: &[u8]) -> bool {
        let remains = self.part(key, View::stream).ok().flatten().and_then(|stream| stream.remains_of(name));
        let is_large = remains.is_some_and(|group| group.parts_len() > MAX_REMOVED_MEMBERS);
        let defers = is_large && matches!(self.deferral, Deferral::Allowed);
        if defers {
            self.trims.insert(key.into(), Trim { rest: Trimmed::Remains(name.into()), seen: None });
            self.deferral = Deferral::Deferred;
        }
        defers
    }

    pub(crate) fn has_trims(&self) -> bool {
        !self.trims.is_empty()
    }

    pub(crate) fn is_trimming(&self, key: &[u8]) -> bool {
        self.has_trims() && self.trims.contains_key(key)
    }

    /// Completes the trim of a key, if one is under way.
    pub(super) fn finish_trim(&mut self, key: &[u8]) {
        while self.is_trimming(key) {
            self.finish_merging(key);
            self.trim_some(key);
        }
    }

    /// Removes the next part of a key that is merged. It may have expired meanwhile, and be prolonged by another node.
    pub(super) fn trim_some(&mut self, key: &[u8]) {
        let Some((key, Trim { rest, seen })) = self.trims.remove_entry(key) else { return };
        let (shard, now, event) = (self.of(&key), self.now, rest.event());
        let unchanged = Unchanged { shard: &self.all[shard], seen: seen.as_ref() };
        let next = self.view(&key).and_then(|view| rest.next_part(view, unchanged));
        self.changes.add(&key);
        if let Some((part, rest)) = next {
            self.writer_of(shard).edit_at(now, |keys| {
                let entry = &mut keys.entry(key.clone());
                entry.more.edit(|more| part.remove_from(more));
                if view(entry).kind().is_none() {
                    delete(entry);
                }
            });
            self.index(shard, &key);
            if let Some(rest) = rest {
                self.trims.insert(key, Trim { rest, seen });
                return;
            }
            event.into_iter().for_each(|(class, event)| self.notify_removal(class, event, &key));
        }
        // Blocked clients with this key were passed over, also for their other keys.
        self.signal_ready(&key);
        self.signal_postponed();
    }
}

/// Moves the next members into a part, and returns the first one after it. Each comes with the size of its removal, or
/// with `None` if it stays. Passing over those takes little room, so other nodes cannot add them faster.
fn take_part<T>(mut members: impl Iterator<Item = (Option<usize>, T)>, part: &mut Vec<T>) -> Option<T> {
    let mut room = MAX_REMOVED_BYTES;
    while room > 0 {
        let (size, member) = members.next()?;
        room = room.saturating_sub(size.map_or(MEMBER_BYTES / 4, |size| size.max(MEMBER_BYTES)));
        part.extend(size.map(|_| member));
    }
    members.next().map(|(_, member)| member)
}
