//! A stream, with its consumer groups.
//!
//! ```text
//! logs      node A: 110  120  130      each node appends to a log of its own, and readers merge them
//!           node B: 115
//! cursors   A: 130   B: none           a group has a position in each log, so it still delivers 115
//! ```
//!
//! The entries of one node arrive in the order of their ids, while those of different nodes need not. The
//! Active-Active databases of Redis also have a log for each region. Unlike them, nodes replicate all
//! state of a group.

mod fields;
mod id;

use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::ops::RangeInclusive;

use rejoin::codec::{PackedMap, PackedValue};
use rejoin::kernel::{DotMap, Handle, Newtype};
use rejoin::{Edit, Highest, MvRegister, OrSet, element, record};
use smallvec::SmallVec;

pub(crate) use self::fields::{Body, Fields};
pub(crate) use self::id::Id;
use crate::keyspace::blob::Blob;
use crate::keyspace::members::NodeId;

/// The maximum length of the name of a group or a consumer. It is compared for each pending entry.
pub(crate) const MAX_NAME_BYTES: usize = 4 << 10;
/// The number of groups that are visited for the size of a stream. One with more is removed in parts anyway.
const MAX_COUNTED_GROUPS: usize = 4_096;

record! {
    #[derive(Clone, Debug, Codec, Observe)]
    pub(crate) struct Stream {
        /// The last id of each writer, and the number of entries that it has added. The stream exists as
        /// long as there is one. Writes to groups leave them alone, so a concurrent `DEL` wins over these.
        pub(crate) heads: DotMap<NodeId, Highest<Mark>>,
        /// The entries of each writer, with their [`Fields`]. Blocks of them share the names of these.
        pub(crate) logs: DotMap<NodeId, PackedMap<Id, Body>>,
        /// The greatest id that `XDEL` has removed.
        pub(crate) max_deleted: Highest<Id>,
        pub(crate) groups: DotMap<Blob, Group>,
        /// The names of those that exist. Each is written and removed together with the creation of its group.
        pub(crate) group_names: OrSet<Blob>,
    }

    #[derive(Clone, Debug, Codec, Observe)]
    pub(crate) struct Group {
        /// A random id for each `XGROUP CREATE`. The group exists as long as there is one, so a concurrent
        /// write does not bring a destroyed group back. A position names one, and ends with it.
        pub(crate) creations: MvRegister<u64>,
        /// The position at which the group has begun; the least one of several.
        pub(crate) start: MvRegister<(u64, Mark)>,
        /// The last entry that was delivered from each log, and the number that the group had read then.
        pub(crate) cursors: DotMap<NodeId, MvRegister<(u64, Mark)>>,
        /// The pending entries of all consumers. Each is written and removed together with its delivery.
        /// An id has several owners if nodes have delivered it concurrently.
        pub(crate) owners: OrSet<(Id, Blob)>,
        pub(crate) consumers: DotMap<Blob, Consumer>,
    }

    #[derive(Clone, Debug, Codec, Observe)]
    pub(crate) struct Consumer {
        pub(crate) seen_at: Highest<u64>,
        pub(crate) pending: DotMap<Id, MvRegister<Delivery>>,
    }
}

element! {
    /// A position in a stream, and the number of entries up to it if that is known.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
    pub(crate) struct Mark {
        pub(crate) id: Id,
        pub(crate) count: Option<u64>,
    }

    /// The time at which an entry was last delivered, and the number of its deliveries.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
    pub(crate) struct Delivery {
        pub(crate) at: u64,
        pub(crate) count: u64,
    }
}

#[derive(Clone, Copy)]
pub(crate) struct StreamEntry<'a> {
    pub(crate) id: Id,
    pub(crate) writer: NodeId,
    pub(crate) body: PackedValue<'a, Body>,
}

/// An entry that was delivered, and is not acknowledged yet.
#[derive(Clone, Copy)]
pub(crate) struct Pending<'a> {
    pub(crate) id: Id,
    pub(crate) consumer: &'a [u8],
    pub(crate) delivery: Delivery,
}

/// The figures of a stream, from which Redis derives the progress of a group.
#[derive(Clone, Copy)]
pub(crate) struct Summary {
    pub(crate) len: u64,
    pub(crate) added: u64,
    pub(crate) first: Id,
    pub(crate) last: Id,
    pub(crate) max_deleted: Id,
}

/// A whole stream as plain data.
#[derive(Debug, PartialEq)]
pub(crate) struct Contents {
    pub(crate) heads: Vec<(NodeId, Mark)>,
    pub(crate) entries: Vec<(NodeId, Id, Blob)>,
    pub(crate) max_deleted: Id,
    pub(crate) groups: Vec<GroupContents>,
}

#[derive(Debug, PartialEq)]
pub(crate) struct GroupContents {
    pub(crate) name: Blob,
    pub(crate) start: Mark,
    pub(crate) cursors: Vec<(NodeId, Mark)>,
    pub(crate) consumers: Vec<ConsumerContents>,
}

#[derive(Debug, PartialEq)]
pub(crate) struct ConsumerContents {
    pub(crate) name: Blob,
    pub(crate) seen_at: u64,
    pub(crate) pending: Vec<(Id, Delivery)>,
}

/// A member of a stream, as a removal in several steps counts them.
#[derive(PartialEq)]
pub(crate) enum Part {
    Entry(NodeId, Id),
    Pending(Blob, (Id, Blob)),
    Consumer(Blob, Blob),
    Group(Blob),
}

// With `w` writers, finding an entry is `O(w log n)`, and each further one `O(w)`.
impl Stream {
    pub(crate) fn exists(&self) -> bool {
        !self.heads.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.logs.iter().map(|(_, log)| log.len()).sum()
    }

    pub(crate) fn last_id(&self) -> Id {
        marks(&self.heads).map(|(_, head)| head.id).max().unwrap_or_default()
    }

    /// Returns the number of entries that were ever added.
    pub(crate) fn added(&self) -> u64 {
        marks(&self.heads).filter_map(|(_, head)| head.count).fold(0, u64::saturating_add)
    }

    pub(crate) fn summary(&self) -> Summary {
        Summary {
            len: self.len() as u64,
            added: self.added(),
            first: self.iter().next().map_or(Id::MIN, |entry| entry.id),
            last: self.last_id(),
            max_deleted: self.max_deleted.get().copied().unwrap_or_default(),
        }
    }

    /// Returns the entries with an id. There are several if clients of different nodes have chosen it.
    pub(crate) fn get(&self, id: Id) -> impl Iterator<Item = StreamEntry<'_>> {
        self.range(id..=id, false)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = StreamEntry<'_>> {
        self.range(Id::MIN..=Id::MAX, false)
    }

    pub(crate) fn range(
        &self,
        ids: RangeInclusive<Id>,
        is_reversed: bool,
    ) -> impl Iterator<Item = StreamEntry<'_>> {
        self.merged(move |_| bounds(&ids), is_reversed)
    }

    pub(crate) fn after(&self, id: Id) -> impl Iterator<Item = StreamEntry<'_>> {
        self.merged(move |_| (Excluded(id), Unbounded), false)
    }

    pub(crate) fn count_before(&self, id: Id) -> usize {
        self.logs.iter().map(|(_, log)| log.partition_point(|other| *other < id)).sum()
    }

    /// Returns the entry at an index, by a binary search for its id.
    pub(crate) fn nth(&self, index: usize) -> Option<StreamEntry<'_>> {
        let id = Id::from((0..u128::BITS).rev().fold(0, |bits, at| {
            if self.count_before(Id::from(bits | 1 << at)) <= index { bits | 1 << at } else { bits }
        }));
        self.get(id).nth(index - self.count_before(id))
    }

    /// Returns the entries that a group has not delivered yet.
    pub(crate) fn undelivered<'a>(&'a self, group: &'a Group) -> impl Iterator<Item = StreamEntry<'a>> {
        self.merged(move |writer| (Excluded(group.last_delivered_of(writer)), Unbounded), false)
    }

    pub(crate) fn undelivered_len(&self, group: &Group) -> usize {
        let undelivered = |(writer, log): (&NodeId, &PackedMap<Id, Body>)| {
            let last = group.last_delivered_of(*writer);
            log.len() - log.partition_point(|id| *id <= last)
        };
        self.logs.iter().map(undelivered).sum()
    }

    pub(crate) fn group(&self, name: &[u8]) -> Option<&Group> {
        self.groups.get(name).filter(|group| !group.creations.is_empty())
    }

    /// Returns the state that concurrent reads have left in a destroyed group.
    pub(crate) fn remains_of(&self, name: &[u8]) -> Option<&Group> {
        self.groups.get(name).filter(|group| group.creations.is_empty())
    }

    pub(crate) fn all_groups(&self) -> impl Iterator<Item = (&Blob, &Group)> {
        self.group_names.iter().filter_map(|name| Some((name, self.group(name)?)))
    }

    /// Returns the number of entries that a group has read, and the number that it has yet to read.
    pub(crate) fn progress(&self, group: &Group) -> (Option<u64>, Option<i128>) {
        let (summary, Mark { id, count }) = (self.summary(), group.position());
        // Counting along works only if entries arrive in the order of their ids.
        if self.heads.len() > 1 || self.logs.len() > 1 {
            let lag = self.undelivered_len(group) as u64;
            return (Some(summary.added.saturating_sub(lag)), Some(lag.into()));
        }
        let read = count.filter(|_| summary.added > 0 && !summary.has_gaps_from(id));
        let lag = read.or_else(|| summary.rank(id)).map(|read| i128::from(summary.added) - i128::from(read));
        (count, lag)
    }

    /// Returns the number of [parts](Self::parts). Groups beyond [`MAX_COUNTED_GROUPS`] count as one each.
    pub(crate) fn parts_len(&self) -> usize {
        let contents = self.groups.iter().take(MAX_COUNTED_GROUPS).map(|(_, group)| group.parts_len() - 1);
        self.len() + self.groups.len() + contents.sum::<usize>()
    }

    /// Returns all members, each after those that it contains.
    pub(crate) fn parts(&self) -> impl Iterator<Item = Part> {
        let groups = self.groups.iter().flat_map(|(name, group)| group.parts(name));
        self.iter().map(|entry| Part::Entry(entry.writer, entry.id)).chain(groups)
    }

    /// Returns the bytes of each of the [parts](Self::parts).
    pub(crate) fn sizes(&self) -> impl Iterator<Item = usize> {
        let groups = self.groups.iter().flat_map(|(name, group)| {
            let names =
                group.owners.iter().map(|(_, name)| name).chain(group.consumers.iter().map(|(name, _)| name));
            names.chain([name]).map(|name| name.len())
        });
        self.iter().map(|entry| entry.body.peek().block().len()).chain(groups)
    }

    pub(crate) fn contents(&self) -> Contents {
        let group = |(name, group): (&Blob, &Group)| GroupContents {
            name: name.clone(),
            start: group.start(),
            cursors: group.positions().collect(),
            consumers: group
                .consumers
                .iter()
                .map(|(name, consumer)| ConsumerContents {
                    name: name.clone(),
                    seen_at: consumer.seen_at(),
                    pending: consumer.pending.iter().map(|(id, all)| (*id, latest(all))).collect(),
                })
                .collect(),
        };
        Contents {
            heads: marks(&self.heads).collect(),
            entries: self
                .iter()
                .map(|entry| (entry.writer, entry.id, entry.body.peek().block().into_blob()))
                .collect(),
            max_deleted: self.summary().max_deleted,
            groups: self.all_groups().map(group).collect(),
        }
    }

    /// Merges a range of each log. Equal ids, which clients have chosen, are in the order of their writers.
    fn merged(
        &self,
        range: impl Fn(NodeId) -> (Bound<Id>, Bound<Id>),
        is_reversed: bool,
    ) -> impl Iterator<Item = StreamEntry<'_>> {
        let logs = self.logs.iter().map(|(&writer, log)| {
            let mut entries = log.range(range(writer));
            let entries =
                std::iter::from_fn(move || if is_reversed { entries.next_back() } else { entries.next() });
            entries.map(move |(id, body)| StreamEntry { id, writer, body }).peekable()
        });
        let mut logs: SmallVec<_, 1> = logs.collect();
        std::iter::from_fn(move || {
            let firsts = logs.iter_mut().enumerate().filter_map(|(at, log)| Some((log.peek()?.id, at)));
            let (_, at) = if is_reversed { firsts.max() } else { firsts.min() }?;
            logs[at].next()
        })
    }
}

impl Group {
    /// Returns the greatest id that was delivered, or the start.
    pub(crate) fn position(&self) -> Mark {
        self.positions().map(|(_, cursor)| cursor).fold(self.start(), Mark::max)
    }

    pub(crate) fn pending(&self, ids: RangeInclusive<Id>) -> impl Iterator<Item = Pending<'_>> {
        owners_in(&self.owners, ids).map(|(id, name)| {
            let all = self.consumers.get(name).and_then(|consumer| consumer.pending.get(id));
            Pending { id: *id, consumer: name, delivery: all.map_or_default(latest) }
        })
    }

    pub(crate) fn pending_of<'a>(
        &'a self,
        name: &'a [u8],
        ids: RangeInclusive<Id>,
    ) -> impl Iterator<Item = Pending<'a>> {
        let all = self.consumers.get(name).map(|consumer| consumer.pending.range::<Id>(bounds(&ids)));
        all.into_iter().flatten().map(move |(id, all)| Pending {
            id: *id,
            consumer: name,
            delivery: latest(all),
        })
    }

    /// Returns the consumers for which an entry is pending, each with its id.
    pub(crate) fn owners_of(&self, id: Id) -> impl Iterator<Item = &(Id, Blob)> {
        owners_in(&self.owners, id..=id)
    }

    /// Returns the latest delivery of a pending entry to any consumer.
    pub(crate) fn delivery(&self, id: Id) -> Option<Delivery> {
        self.pending(id..=id).map(|pending| pending.delivery).max()
    }

    pub(crate) fn parts_len(&self) -> usize {
        self.owners.len() + self.consumers.len() + 1
    }

    /// Returns the pending entries, the consumers, and the group itself.
    pub(crate) fn parts<'a>(&'a self, name: &'a Blob) -> impl Iterator<Item = Part> {
        let pending = self.owners.iter().map(|owner| Part::Pending(name.clone(), owner.clone()));
        let consumers = self.consumers.iter().map(|(its, _)| Part::Consumer(name.clone(), its.clone()));
        pending.chain(consumers).chain([Part::Group(name.clone())])
    }

    fn start(&self) -> Mark {
        self.current(&self.start).min().unwrap_or_default()
    }

    /// Returns the position in each log from which the group has delivered.
    fn positions(&self) -> impl Iterator<Item = (NodeId, Mark)> {
        self.cursors.iter().filter_map(|(writer, cursor)| Some((*writer, self.current(cursor).max()?)))
    }

    /// Returns some concurrent positions, except those in a former group of this name.
    fn current<'a>(&'a self, marks: &'a MvRegister<(u64, Mark)>) -> impl Iterator<Item = Mark> {
        let current = marks.values().filter(|(creation, _)| self.creations.values().any(|it| it == creation));
        current.map(|(_, mark)| *mark)
    }

    fn last_delivered_of(&self, writer: NodeId) -> Id {
        let cursors = self.cursors.get(&writer).into_iter().flat_map(|cursor| self.current(cursor));
        cursors.fold(self.start(), Mark::max).id
    }
}

impl Consumer {
    pub(crate) fn seen_at(&self) -> u64 {
        self.seen_at.get().copied().unwrap_or_default()
    }

    /// Returns the pending entries, and the consumer itself.
    pub(crate) fn parts<'a>(&'a self, group: &'a Blob, name: &'a Blob) -> impl Iterator<Item = Part> {
        let pending = self.pending.iter().map(|(id, _)| Part::Pending(group.clone(), (*id, name.clone())));
        pending.chain([Part::Consumer(group.clone(), name.clone())])
    }
}

impl Part {
    pub(crate) fn name_size(&self) -> usize {
        match self {
            Part::Entry(..) => 0,
            Part::Pending(_, (_, name)) | Part::Consumer(_, name) | Part::Group(name) => name.len(),
        }
    }
}

impl Summary {
    /// Returns the position of a group that has delivered one more entry.
    pub(crate) fn advance(&self, from: Mark, id: Id) -> Mark {
        let counted = from.count.filter(|_| !self.has_gaps_from(id)).map(|count| count.saturating_add(1));
        Mark { id, count: counted.or_else(|| self.rank(id)) }
    }

    fn has_gaps_from(&self, id: Id) -> bool {
        self.len > 0 && self.max_deleted != Id::MIN && self.first.max(id) <= self.max_deleted
    }

    /// Returns the number of entries that were added up to an id, in the cases in which Redis knows it.
    pub(crate) fn rank(&self, id: Id) -> Option<u64> {
        if self.added == 0 || id == self.last || self.len == 0 && id < self.last {
            return Some(self.added);
        }
        let is_known = id < self.last && id <= self.first && !self.has_gaps_from(Id::MIN);
        is_known.then(|| self.added.saturating_sub(self.len) + u64::from(id == self.first))
    }
}

fn marks(all: &DotMap<NodeId, Highest<Mark>>) -> impl Iterator<Item = (NodeId, Mark)> {
    all.iter().filter_map(|(writer, mark)| Some((*writer, *mark.get()?)))
}

fn latest(deliveries: &MvRegister<Delivery>) -> Delivery {
    deliveries.values().max().copied().unwrap_or_default()
}

/// Returns the bounds of some ids. The end of an empty range is not before its start.
fn bounds(ids: &RangeInclusive<Id>) -> (Bound<Id>, Bound<Id>) {
    (Included(*ids.start()), if ids.is_empty() { Excluded(*ids.start()) } else { Included(*ids.end()) })
}

fn owners_in(owners: &OrSet<(Id, Blob)>, ids: RangeInclusive<Id>) -> impl Iterator<Item = &(Id, Blob)> {
    let all = owners.inner().range::<(Id, Blob)>((*ids.start(), Blob::EMPTY)..).map(|(owner, _)| owner);
    all.take_while(move |(id, _)| id <= ids.end())
}

/// Makes an empty group exist.
pub(crate) fn create(stream: &mut Handle<'_, Stream>, name: &Blob, start: Mark) {
    stream.group_names.insert(name.clone());
    let group = &mut stream.groups.entry(name.clone());
    group.creations.set(fastrand::u64(..));
    restart(group, start);
}

/// Lets a group continue after a position.
pub(crate) fn restart(group: &mut Handle<'_, Group>, start: Mark) {
    set_position(&mut group.start, group.creations.values(), start);
    group.cursors.clear();
}

/// Records the last entry that a group has delivered from a log.
pub(crate) fn set_cursor(group: &mut Handle<'_, Group>, writer: NodeId, cursor: Mark) {
    set_position(&mut group.cursors.entry(writer), group.creations.values(), cursor);
}

/// Sets a position for each creation of a group, since a concurrent removal may have seen only some.
fn set_position<'a>(
    position: &mut Edit<'_, MvRegister<(u64, Mark)>>,
    creations: impl Iterator<Item = &'a u64>,
    mark: Mark,
) {
    let mut marks = creations.map(|creation| (*creation, mark));
    marks.next().into_iter().for_each(|first| position.set(first));
    marks.for_each(|other| position.inner().add(other));
}

/// Makes an entry pending for a consumer. Other consumers keep it.
pub(crate) fn add_pending(group: &mut Handle<'_, Group>, id: Id, consumer: &Blob, delivery: Delivery) {
    group.owners.insert((id, consumer.clone()));
    group.consumers.entry(consumer.clone()).pending.entry(id).set(delivery);
}

/// Takes a pending entry from all consumers.
pub(crate) fn release(group: &mut Handle<'_, Group>, id: Id) {
    let owners: SmallVec<_, 1> = owners_in(&group.owners, id..=id).cloned().collect();
    owners.iter().for_each(|owner| remove_pending(group, owner));
}

pub(crate) fn remove_pending(group: &mut Handle<'_, Group>, owner: &(Id, Blob)) {
    group.owners.remove(owner);
    group.consumers.entry(owner.1.clone()).pending.remove(&owner.0);
}

pub(crate) fn remove(stream: &mut Handle<'_, Stream>, part: &Part) {
    match part {
        Part::Entry(writer, id) => _ = stream.logs.entry(*writer).remove(id),
        Part::Pending(group, owner) => remove_pending(&mut stream.groups.entry(group.clone()), owner),
        Part::Consumer(group, name) => _ = stream.groups.entry(group.clone()).consumers.remove(name),
        Part::Group(name) => {
            stream.groups.remove(name);
            stream.group_names.remove(name);
        }
    }
}

/// Fills an empty stream.
pub(crate) fn fill(stream: &mut Handle<'_, Stream>, contents: Contents) {
    contents.heads.into_iter().for_each(|(writer, head)| stream.heads.entry(writer).offer(head));
    for (writer, id, fields) in contents.entries {
        Body::set(stream.logs.entry(writer).entry(id), fields);
    }
    stream.max_deleted.offer(contents.max_deleted);
    for GroupContents { name, start, cursors, consumers } in contents.groups {
        create(stream, &name, start);
        let group = &mut stream.groups.entry(name);
        cursors.into_iter().for_each(|(writer, cursor)| set_cursor(group, writer, cursor));
        for ConsumerContents { name, seen_at, pending } in consumers {
            group.consumers.entry(name.clone()).seen_at.offer(seen_at);
            pending.into_iter().for_each(|(id, delivery)| add_pending(group, id, &name, delivery));
        }
    }
}
