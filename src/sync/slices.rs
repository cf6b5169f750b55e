//! The methods of a replica whose state is sent, stored, joined and settled in [slices](crate::slices).

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::any::Any;

use super::PeerName;
use super::shared::transfers::{Incoming, Source, Stage};
use crate::causality::Version;
use crate::codec::{Columns, DecodeError, DecodeErrorKind, Element, Output};
use crate::kernel::{Causal, DotMap};
use crate::replica::Replica;
use crate::replica::durability::Unlogged;
use crate::replica::slicer::{Claim, MergedKey, Slicer, Slices};
use crate::slices::{self, Base, Comparison, MAX_RECORDS, Slice};

/// The progress of a transfer in [slices](Replica::use_slices).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Transfer {
    /// The replica on the other side.
    pub peer: PeerName,
    /// True if this replica receives the state.
    pub is_incoming: bool,
    /// The number of keys that were sent or compared. It is an estimate if keys were added or removed
    /// since the start, and may exceed the total.
    pub keys: u64,
    /// The number of keys that the sender had at the start.
    pub total_keys: u64,
    /// The number of bytes of facts so far.
    pub bytes: u64,
}

/// The state of a replica at one version, which is [read](Replica::next_slice) slice by slice.
#[derive(Debug)]
pub struct Snapshot {
    claim: Claim,
    is_done: bool,
    /// The state without its facts, until the first slice is read.
    context: Arc<Vec<u8>>,
}

impl Snapshot {
    /// Returns true once the last slice was read.
    pub fn is_done(&self) -> bool {
        self.is_done
    }
}

/// The join of another replica's [`Snapshot`], whose slices are [added](Replica::join_slice) one by one.
/// Dropping it before it [is over](Self::is_over) gives the join up.
#[derive(Debug)]
pub struct PendingJoin {
    claim: Claim,
    staged: u64,
    version: Option<Version>,
}

impl PendingJoin {
    /// Returns the version of the snapshot, once its last slice was added.
    pub fn version(&self) -> Option<&Version> {
        self.version.as_ref()
    }

    /// Returns true once the replica has joined the snapshot, or has given that up, as it does to join or
    /// save a state in one step. [`Replica::has`] tells which.
    pub fn is_over(&self) -> bool {
        !self.claim.is_valid()
    }
}

impl<S: Columns> Causal<S> {
    /// Decodes a state from all slices of a [`Snapshot`], in their order.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if a slice is malformed or belongs to another state, or if the last one is missing.
    /// The facts of any other missing slice count as removed.
    pub fn from_slices<B: AsRef<[u8]>>(slices: impl IntoIterator<Item = B>) -> Result<Self, DecodeError> {
        let (mut state, mut is_complete) = (None, false);
        for slice in slices {
            let slice = Slice::decode(slice.as_ref())?;
            match &mut state {
                None => state = Some(slices::decode(&slice.facts, None)?),
                Some(_) if slice.facts.is_empty() => {}
                Some(state) => slices::add_slice(state, &slice.facts)?,
            }
            is_complete = slice.is_last();
        }
        state.filter(|_| is_complete).ok_or(DecodeError { at: 0, kind: DecodeErrorKind::Truncated })
    }
}

impl<K, S> Replica<DotMap<K, S>>
where
    K: Element + Ord + Clone + Send + Sync + 'static,
    S: Columns + Send + Sync + 'static,
{
    /// Sends, stores, joins and settles the state in slices of about `bytes` bytes from now on, so
    /// that no step takes long or needs a copy of the state. 256 KiB take about a millisecond. A
    /// further call changes the size.
    ///
    /// Links use slices with [authenticated](super::Link::authenticated_as) peers that use them too,
    /// outside of groups. A [`Folder`](crate::Folder) writes its snapshots in slices. The application
    /// has four duties in return:
    ///
    /// * Call [`work`](Self::work) while there [is any](Self::has_work), and at least once a second.
    /// * While the replica [is merging](Self::is_merging), call [`merge_key`](Self::merge_key) before
    ///   a key is read or written. Readers then see each transaction of the peer whole or not at all.
    /// * [Resume](super::Link::resume) the links that [are deferring](super::Link::is_deferring) a delta.
    /// * Call [`take_merged_keys`](Self::take_merged_keys) from time to time.
    ///
    /// The [state](Self::state) must not be saved or sent as a whole while there is work: take a
    /// [`snapshot`](Self::snapshot). If the code of a key or value panics in a step, drop the replica.
    ///
    /// ```
    /// use rejoin::kernel::DotMap;
    /// use rejoin::sync::{Config, Link, PeerName};
    /// use rejoin::{Counter, Replica};
    ///
    /// let [mut old, mut new] = [(); 2].map(|()| Replica::<DotMap<u32, Counter>>::new());
    /// old.edit(|visits| (0..10_000).for_each(|page| visits.entry(page).add(1)));
    /// let [mut to_new, mut to_old] =
    ///     [1, 2].map(|peer| Link::random(Config::default()).authenticated_as(PeerName::from_u128(peer)));
    /// old.use_slices(64 << 10);
    /// new.use_slices(64 << 10);
    ///
    /// while !new.is_merging() {
    ///     while let Some(frame) = to_new.poll_frame(&mut old, 0) {
    ///         to_old.handle_frame(&mut new, 0, &frame)?;
    ///     }
    ///     while let Some(frame) = to_old.poll_frame(&mut new, 0) {
    ///         to_new.handle_frame(&mut old, 0, &frame)?;
    ///     }
    ///     old.work(0);
    ///     new.work(0);
    /// }
    /// while !new.merge_key(&7_000) {}
    /// assert_eq!(new.get(&7_000).unwrap().get(), 1); // before most other keys are merged
    /// # Ok::<(), rejoin::sync::LinkError>(())
    /// ```
    ///
    /// # Panics
    ///
    /// If the data has a text, a list, a tree, a [`Shared`](crate::Shared) record or a record that
    /// contains itself. These cannot be cut into slices.
    pub fn use_slices(&mut self, bytes: usize) {
        assert!(S::has_ranges(MAX_RECORDS), "the data cannot be cut into slices");
        let budget = bytes.clamp(1, 1 << 24);
        match concrete::<K, S>(&mut self.slicer) {
            Some(slices) => slices.budget = budget,
            None => self.slicer = Some(Box::new(Slices::<K, S>::new(budget))),
        }
    }

    /// Sets whether the slices of a peer wait for their join in memory. By default, a replica with data in a
    /// [`Folder`](crate::Folder) spills them: it reads them back from the log there. A cache may prefer to
    /// [make room](Self::sender_lacks) for them. Call [`use_slices`](Self::use_slices) first.
    pub fn stage_in_memory(&mut self, in_memory: bool) {
        concrete::<K, S>(&mut self.slicer).into_iter().for_each(|slices| slices.stages_in_memory = in_memory);
    }

    /// Returns true if [`work`](Self::work) can do something now.
    pub fn has_work(&self) -> bool {
        let (Some(slices), transfers) = (self.slices(), &self.shared.transfers) else { return false };
        let may_begin = |source: &Source| matches!(source, Source::Requested(..)) && !slices.is_join_due();
        !slices.is_finished()
            || slices.is_freeing()
            || slices.is_join_due() && !slices.is_capturing() && !transfers.is_ending(None)
            || transfers.incoming.as_ref().is_some_and(Incoming::has_work)
            || transfers.outgoing.values().any(|outgoing| outgoing.has_room() || may_begin(&outgoing.source))
    }

    /// Does the next step for each transfer, and one of a merge or a settling. A step of a settling grows with the
    /// increments since the last one, up to 16 slices, so it keeps pace with the writers. It also gives up
    /// transfers and snapshots that have made no progress for 30 s, or for as little as 5 s while others wait.
    /// `now` is on the clock of the links. Store the replica and poll its links afterwards.
    ///
    /// # Panics
    ///
    /// If the disk has lost a [spilled](Self::stage_in_memory) slice after its join. Any step of a merge panics
    /// then. Drop the replica, and recover it.
    pub fn work(&mut self, now: u64) {
        let changes = self.changes();
        let Some(slices) = concrete::<K, S>(&mut self.slicer) else { return };
        for outgoing in self.shared.transfers.outgoing.values() {
            if let Source::Capture(claim) = &outgoing.source {
                slices.keep_alive(claim, outgoing.progress_at);
            }
        }
        self.shared.transfers.expire(now);
        slices.expire(now);
        self.shared.transfers.outgoing.retain(|_, outgoing| {
            let state = self.writer.state();
            if let Source::Requested(base, has_waited) = &mut outgoing.source {
                let Some(claim) = slices.capture(state, base) else {
                    *has_waited = true;
                    return true;
                };
                // The peer may lack less by now. It asks again if it must.
                if *has_waited {
                    return false;
                }
                (outgoing.source, outgoing.keys) = (Source::Capture(claim), (0, state.len() as u64));
                outgoing.changes = changes;
            }
            if outgoing.has_room()
                && let Source::Capture(claim) = &outgoing.source
            {
                slices.next_slice(state, claim).into_iter().for_each(|captured| outgoing.push(captured));
            }
            !outgoing.is_done()
        });
        if slices.merge.is_some() {
            slices.merge_next(self.writer.state_mut());
        } else if let Some(settlement) = &mut slices.settlement {
            if settlement.step(self.writer.state_mut(), slices.budget) {
                slices.settlement = None;
            }
        } else if slices.unsettled.is_settling() {
            slices.unsettled.step(self.writer.state_mut(), slices.budget);
        } else if slices.is_join_due() {
            if !slices.is_capturing() && !self.shared.transfers.is_ending(Some(now)) {
                self.join_staged();
            }
        } else if let Some(mut incoming) = self.shared.transfers.incoming.take() {
            // A transfer with a malformed slice is given up.
            self.shared.transfers.incoming = self.receive(&mut incoming, now).map(|()| incoming);
        }
    }

    /// Returns true if the replica has joined a peer's state, and has not merged all of its keys yet.
    /// [Applying](Self::apply) a delta for such a key completes the merge at once, so links
    /// [defer](super::Link::is_deferring) it.
    pub fn is_merging(&self) -> bool {
        self.slices().is_some_and(|slices| slices.merge.is_some())
    }

    /// Returns true if a key can be read and written. `O(log slices)`.
    pub fn is_merged(&self, key: &K) -> bool {
        self.slices().and_then(|slices| slices.merge.as_ref()?.part_of(key)).is_none()
    }

    /// Merges the next slice of a key. Returns true if the key [is merged](Self::is_merged).
    pub fn merge_key(&mut self, key: &K) -> bool {
        if let Some(slices) = concrete::<K, S>(&mut self.slicer)
            && let Some(at) = slices.merge.as_ref().and_then(|merge| merge.part_of(key))
        {
            slices.merge_part(self.writer.state_mut(), at);
        }
        self.is_merged(key)
    }

    /// Returns the keys that the deltas and slices of other replicas have changed since the last call, each
    /// once it is merged, and some several times. They take memory until they are taken.
    pub fn take_merged_keys(&mut self) -> Vec<MergedKey<K>> {
        concrete::<K, S>(&mut self.slicer).map_or_default(|slices| core::mem::take(&mut slices.merged_keys))
    }

    /// Sets a function that examines each value right after a delta has changed it, while it is in the processor's cache.
    /// Its result is the [summary](MergedKey::summary) of the key, with which an index can be updated without
    /// a second search. A key that is gone has the empty value, and the keys of slices have no summary. Call
    /// [`use_slices`](Self::use_slices) first.
    ///
    /// ```
    /// use rejoin::kernel::DotMap;
    /// use rejoin::replica::{LogBounds, MergedKey};
    /// use rejoin::{OrSet, Replica};
    ///
    /// let [mut phone, mut server] = [(); 2].map(|()| Replica::<DotMap<u32, OrSet<u8>>>::new());
    /// server.keep_log(LogBounds::default()); // as links do
    /// server.use_slices(64 << 10);
    /// server.summarize_merged_keys(|cart| Some(cart.len() as u64));
    ///
    /// server.apply(phone.edit(|carts| carts.entry(7).extend([1, 2])).delta);
    /// server.apply(phone.edit(|carts| carts.remove(&7)).delta);
    /// let sizes = [2, 0].map(|size| MergedKey { key: 7, summary: Some(size) });
    /// assert_eq!(server.take_merged_keys(), sizes);
    /// ```
    pub fn summarize_merged_keys(&mut self, summarize: fn(&S) -> Option<u64>) {
        concrete::<K, S>(&mut self.slicer).into_iter().for_each(|slices| slices.summarize = summarize);
    }

    /// Returns true if writers should wait (backpressure): the facts that they have replaced, and that
    /// transfers and snapshots still need, would fill more than 128 slices. Each slice that is taken
    /// then makes room for half a slice of further writes.
    pub fn is_backlogged(&self) -> bool {
        self.slices().is_some_and(Slices::is_backlogged)
    }

    /// Returns the transfers that have begun and are not complete.
    pub fn transfers(&self) -> impl Iterator<Item = Transfer> {
        let of = |peer, is_incoming, (keys, total_keys), bytes| Transfer {
            peer,
            is_incoming,
            keys,
            total_keys,
            bytes,
        };
        let transfers = &self.shared.transfers;
        let incoming = transfers.incoming.iter().map(move |it| of(it.peer, true, it.keys, it.bytes));
        let outgoing = transfers.outgoing.iter().map(move |(peer, it)| of(*peer, false, it.keys, it.bytes));
        incoming.chain(outgoing).filter(|transfer| transfer.bytes > 0)
    }

    /// Returns true if the sender of the incoming transfer has none of this replica's facts of a key: it has
    /// removed them, or never had them. Then a removal of the key changes nothing there, so a cache can make
    /// room for the slices. Returns `None` without a transfer, and until the slice of the key has arrived. Costs as
    /// much as cloning the value.
    pub fn sender_lacks(&self, key: &K) -> Option<bool> {
        let (_, staged) = self.slices().filter(|slices| slices.is_staging())?.staged.as_ref()?;
        staged.lacks(key, &self.token(|keys| keys.get(key)))
    }

    /// Begins a snapshot of the present state, in `O(replicas)`. Returns `None` if the replica does not
    /// [use slices](Self::use_slices), or must do its [work](Self::work) first.
    ///
    /// ```
    /// use rejoin::kernel::DotMap;
    /// use rejoin::{Causal, Counter, Replica};
    ///
    /// let mut visits = Replica::<DotMap<u32, Counter>>::new();
    /// visits.use_slices(1_000);
    /// visits.edit(|visits| (0..100).for_each(|page| visits.entry(page).add(1)));
    ///
    /// let (mut snapshot, mut slices) = (visits.snapshot().unwrap(), Vec::new());
    /// while let Some(slice) = visits.next_slice(&mut snapshot) {
    ///     slices.push(slice);
    ///     visits.edit(|visits| visits.clear()); // the snapshot does not change
    /// }
    /// assert!(snapshot.is_done());
    /// assert_eq!(Causal::<DotMap<u32, Counter>>::from_slices(slices)?.len(), 100);
    /// # Ok::<(), rejoin::codec::DecodeError>(())
    /// ```
    pub fn snapshot(&mut self) -> Option<Snapshot> {
        // Captures follow the deltas on their way into the log.
        self.need_log();
        let (slicer, state) = (self.slicer.as_mut()?, self.writer.state());
        let claim = slicer.capture(state, &Base::default())?;
        let context = slicer.next_slice(state, &claim)?.slice.facts;
        Some(Snapshot { claim, is_done: false, context })
    }

    /// Returns the next slice of a snapshot, for [`Causal::from_slices`] or [`join_slice`](Self::join_slice).
    /// Returns `None` if the snapshot [is done](Snapshot::is_done), or was given up: see [`work`](Self::work).
    pub fn next_slice(&mut self, snapshot: &mut Snapshot) -> Option<Vec<u8>> {
        let mut slice = self.slicer.as_mut()?.next_slice(self.writer.state(), &snapshot.claim)?.slice;
        snapshot.is_done = slice.is_last();
        // The first slice must have the context, also if it has no facts.
        let context = core::mem::take(&mut snapshot.context);
        if slice.facts.is_empty() {
            slice.facts = context;
        }
        let mut out = Output::default();
        slice.write(&mut out);
        Some(out.finish())
    }

    /// Begins to join a snapshot that has not come by a link, and gives up an incomplete transfer from a peer. Returns
    /// `None` if the replica does not [use slices](Self::use_slices), joins another snapshot, or must do its
    /// [work](Self::work) first.
    ///
    /// ```
    /// use rejoin::kernel::DotMap;
    /// use rejoin::{Counter, Replica};
    ///
    /// let [mut old, mut new] = [(); 2].map(|()| Replica::<DotMap<u32, Counter>>::new());
    /// old.use_slices(1_000);
    /// new.use_slices(1_000);
    /// old.edit(|visits| (0..100).for_each(|page| visits.entry(page).add(1)));
    ///
    /// let (mut snapshot, mut join) = (old.snapshot().unwrap(), new.begin_join().unwrap());
    /// while let Some(slice) = old.next_slice(&mut snapshot) {
    ///     new.join_slice(&mut join, &slice)?;
    /// }
    /// while new.has_work() {
    ///     new.work(0);
    /// }
    /// assert!(join.is_over() && new.len() == 100);
    /// # Ok::<(), rejoin::codec::DecodeError>(())
    /// ```
    pub fn begin_join(&mut self) -> Option<PendingJoin> {
        // Deltas that arrive during the merge pass the slicer on their way into the log.
        self.need_log();
        // The peer may be gone. Its link asks again afterwards, if it has further events.
        self.shared.transfers.incoming.take_if(|incoming| !incoming.is_complete);
        let claim = self.slicer.as_mut()?.stage(&Base::default())?;
        Some(PendingJoin { claim, staged: 0, version: None })
    }

    /// Adds the next slice of a snapshot. Readers see nothing of them until [`work`](Self::work) joins all,
    /// after the last one. Does nothing if the join [is over](PendingJoin::is_over). Store the replica from
    /// time to time: its records have the slices.
    ///
    /// # Errors
    ///
    /// As [`Causal::from_slices`]. Drop the join then. The memory for a slice has no limit, so it must
    /// come from a trusted source.
    pub fn join_slice(&mut self, join: &mut PendingJoin, slice: &[u8]) -> Result<(), DecodeError> {
        if !self.slices().is_some_and(|slices| slices.is_staging_for(&join.claim)) {
            return Ok(());
        }
        let slice = Slice::decode(slice)?;
        join.staged += 1;
        self.stage(&Base::default(), join.staged, slice, false)?;
        join.version = self.slices().and_then(|slices| slices.staged.as_ref()?.1.version().cloned());
        Ok(())
    }

    /// Stages the slice with a number, and keeps it for the next record.
    fn stage(&mut self, base: &Base, number: u64, slice: Slice, is_equal: bool) -> Result<(), DecodeError> {
        if number == 1 {
            let parts = [&base.version, &base.horizon];
            self.record_step(Unlogged::Base, |out| parts.iter().for_each(|part| part.write(out)));
        }
        // An empty replica needs the memory for these facts anyway.
        let may_spill = self.durable.is_tracked()
            && !self.is_empty()
            && slice.is_worth_spilling()
            && self.slices().is_some_and(|slices| !slices.stages_in_memory);
        // A recovery reads the slices only if they are joined, so a malformed one does no harm.
        self.record_step(Unlogged::Slice { facts: Arc::clone(&slice.facts), may_spill }, |out| {
            out.number(number);
            slice.write_head(out);
        });
        let jump = may_spill.then(|| self.moment().jumps);
        let staged = concrete::<K, S>(&mut self.slicer).and_then(|slices| slices.staged.as_mut());
        staged.map_or(Ok(()), |(_, staged)| staged.add(slice, is_equal, jump))
    }

    fn slices(&self) -> Option<&Slices<K, S>> {
        (self.slicer.as_deref()? as &dyn Any).downcast_ref()
    }

    /// Stages or compares the next slice. Returns `None` if it is malformed.
    fn receive(&mut self, incoming: &mut Incoming, now: u64) -> Option<()> {
        let slices = concrete::<K, S>(&mut self.slicer)?;
        let (_, staged) = slices.staged.as_mut()?;
        if let Some(Stage::Ready { is_equal }) = incoming.inbox.front().map(|first| first.stage) {
            let slice = incoming.inbox.pop_front()?.slice;
            (incoming.staged, incoming.bytes) =
                (incoming.staged + 1, incoming.bytes + slice.facts.len() as u64);
            (incoming.is_complete, incoming.progress_at) = (slice.is_last(), now);
            return self.stage(&incoming.base, incoming.staged, slice, is_equal).ok();
        }
        let Some(arrived) = incoming.inbox.iter_mut().find(|at| at.stage == Stage::Uncompared) else {
            return Some(());
        };
        let start = || Comparison { cursor: staged.cursor().clone(), ..Comparison::default() };
        let comparison = incoming.comparison.get_or_insert_with(start);
        if staged.compare(
            self.writer.state(),
            comparison,
            (arrived.slice.end.as_ref()?, incoming.id),
            slices.budget,
        ) {
            let (digest, has_others) =
                (core::mem::take(&mut comparison.digest), core::mem::take(&mut comparison.has_others));
            let is_equal = !has_others && arrived.slice.facts.is_empty();
            arrived.stage =
                if digest == arrived.digest { Stage::Ready { is_equal } } else { Stage::Differing };
        }
        incoming.progress_at = now;
        Some(())
    }

    fn join_staged(&mut self) {
        let Some((_, staged)) = concrete::<K, S>(&mut self.slicer).and_then(|slices| slices.staged.take())
        else {
            return;
        };
        self.shared.transfers.incoming = None;
        let (mut taken, is_watched) = (self.slicer.take(), self.observer.is_some());
        let is_joined = self.observed(|state| {
            let slices = concrete::<K, S>(&mut taken)?;
            slices.merge = Some(staged.join(state).ok()?);
            // Watchers get the difference of the whole join.
            if is_watched {
                slices.finish_merge(state);
            }
            Some(())
        });
        self.slicer = taken;
        if is_joined.is_some() {
            let version = self.version().clone();
            self.record_step(Unlogged::Join, |out| version.write(out));
            self.changed();
        }
    }
}

type AnySlicer<K, S> = Box<dyn Slicer<Causal<DotMap<K, S>>>>;

fn concrete<K: 'static + Ord + Clone, S: Columns + 'static>(
    slicer: &mut Option<AnySlicer<K, S>>,
) -> Option<&mut Slices<K, S>> {
    (slicer.as_deref_mut()? as &mut dyn Any).downcast_mut()
}
