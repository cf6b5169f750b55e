//! The expiries beside a value, and the time of its beginning.
//!
//! A write that keeps an expiry *repeats* it: if another node purges the key concurrently, the write survives, and must
//! expire as well. A repetition leaves the original in place, and applies only without one. So it does not undo a
//! concurrent `EXPIRE`, which has replaced that original. Nor does it apply to a value that has begun later.
//!
//! | one node | another node, concurrently | both read |
//! |---|---|---|
//! | `EXPIRE k 10` | `EXPIRE k 60` | the longer time |
//! | `EXPIRE k 10` | `SET k a` | `a`, with the expiry that SET gave it |
//! | `EXPIRE k 10`, `DEL k` | `INCR k` | 1, until the deadline: a removal leaves it as a tombstone |
//! | `EXPIRE k 10` | `DEL k`, and after the deadline `INCR k` | 1, without an expiry: the value has begun later |
//! | `EXPIRE k 10` | `INCR k`, which repeats an earlier expiry | the sum, for 10 seconds |
//! | `DEL k`, `SADD k a` | `SADD k b`, which repeats an earlier expiry | both, without an expiry |
//! | evicts a large `k` | `EXPIRE k 60` | nothing |
//! | `SET k a EX 60` | a later `APPEND k b` | the appended text, for 60 seconds |

use rejoin::causality::Ticks;
use rejoin::element;
use rejoin::kernel::{Handle, Newtype};

use super::{Entry, Extras, NEVER, StringValue, View, view, winner};

/// Stands for the expiry in a [`Deadline`] that only records when a value began.
const BIRTH: u64 = 0;
/// The bit that marks a repetition. No clock gets that far.
const REPEATED: u64 = 1 << 48;
/// The bit that marks the eviction of a large value.
const EVICTED: u64 = 1 << 49;
/// The expiry of such a value. It has passed on all clocks, so no node can read or prolong the rest.
pub(crate) const EVICTED_AT: u64 = 1;

element! {
    /// An expiry that was set without a text, as by `EXPIRE`.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub(crate) struct Deadline {
        /// The time, in milliseconds since the Unix epoch, or [`BIRTH`].
        at: u64,
        /// The time at which the value began, as far as the writer knew, with [`REPEATED`] or [`EVICTED`]. The expiry
        /// does not apply to later texts.
        seen: u64,
    }
}

impl Deadline {
    fn seen(&self) -> u64 {
        self.seen & !(REPEATED | EVICTED)
    }

    fn is_repeated(&self) -> bool {
        self.seen & REPEATED != 0
    }
}

impl<'a> View<'a> {
    /// Returns the expiry, or [`NEVER`].
    pub(crate) fn expires_at(self) -> u64 {
        let text = self.last_set().map_or(NEVER, |(_, text)| text.expires_at());
        // Each write asks several times, and most values have no expiry.
        let may_expire = |extras: &Extras| {
            let all = extras.expires_at.inner();
            all.len() > 1 || all.values().next().is_some_and(|deadline| deadline.at != BIRTH)
        };
        if text == NEVER && !self.extras.is_some_and(may_expire) { NEVER } else { self.resolve_expiry(text) }
    }

    /// Returns the one that applies of the text's expiry and those beside it.
    #[inline(never)]
    fn resolve_expiry(self, text: u64) -> u64 {
        let (mut set, mut repeated, mut evicted, mut birth, mut began) = (None, None, None, None, 0);
        self.deadlines().for_each(|deadline| {
            began = began.max(deadline.seen());
            if deadline.seen & EVICTED != 0 {
                evicted = evicted.max(Some(deadline.at));
            }
            match deadline.at {
                BIRTH => birth = birth.max(Some(deadline.seen())),
                at if deadline.is_repeated() => repeated = repeated.max(Some((deadline.seen(), at))),
                // Two nodes may have set an expiry concurrently. The longer one counts.
                at => set = set.max(Some(at)),
            }
        });
        let birth = birth.max(self.implicit_birth());
        if evicted >= Some(began) && evicted > birth {
            return EVICTED_AT;
        }
        // The expiry of a SET is only left as a repetition once its text is continued.
        let applies = |seen: u64| seen == began && Some(seen) >= birth || self.last_set_at() > 0;
        let repeated = repeated.filter(|(seen, _)| applies(*seen)).map(|(_, at)| at);
        let deadline = set.filter(|at| *at > began).or(set.max(repeated)).unwrap_or(text);
        // A deadline that had passed when the value began was that of an earlier value.
        if deadline == NEVER || birth >= Some(deadline) { NEVER } else { deadline }
    }

    /// Returns the time at which `PFADD` has created the value, unless an expiry was set for that value.
    fn implicit_birth(self) -> Option<u64> {
        let birth = self.implicit_texts().map(|(time, _)| time.millis()).max()?;
        self.deadlines().all(|deadline| deadline.seen() < birth).then_some(birth)
    }

    /// Returns the expiries that apply to the value.
    fn deadlines(self) -> impl Iterator<Item = &'a Deadline> {
        let since = self.extras.map_or(0, |_| self.last_set_at());
        self.all_deadlines().filter(move |deadline| deadline.seen() >= since)
    }

    /// Returns those of former values too. Equal ones may repeat, since finding them takes longer than reading them.
    fn all_deadlines(self) -> impl Iterator<Item = &'a Deadline> {
        self.extras.into_iter().flat_map(|extras| extras.expires_at.inner().values())
    }

    /// Returns the text of the latest SET, or one that continues it. A concurrent APPEND may have won over it, and
    /// then keeps its expiry.
    fn last_set(self) -> Option<&'a (Ticks, StringValue)> {
        let mut all = self.text?.inner().values();
        if self.text?.inner().len() == 1 {
            return all.next();
        }
        all.max_by_key(|(time, text)| (text.set_at(*time), text.is_set(), *time))
    }

    /// Returns the time of the SET that has begun the value, or 0. It has an expiry of its own, or none, so an EXPIRE
    /// that has not seen it no longer applies.
    pub(super) fn last_set_at(self) -> u64 {
        self.last_set().map_or(0, |(time, text)| text.set_at(*time))
    }

    /// Returns the time at which the value began.
    pub(crate) fn began(self) -> u64 {
        let seen = || self.all_deadlines().map(Deadline::seen).max();
        match self.text.and_then(winner) {
            Some((time, text)) if text.is_set() => Some(time.millis()),
            Some((time, text)) if text.is_implicit() => seen().max(Some(time.millis())),
            _ => seen().max(Some(self.last_set_at())),
        }
        .unwrap_or_default()
    }

    /// Returns true if there is an expiry or a time of creation beside the value.
    pub(crate) fn has_deadline(self) -> bool {
        self.extras.is_some_and(|extras| !extras.expires_at.is_empty())
    }

    /// Returns true if the value expires, and that is recorded beside it.
    pub(crate) fn leaves_tombstone(self) -> bool {
        self.deadlines().any(|deadline| deadline.at != BIRTH) && self.expires_at() != NEVER
    }

    /// Returns an expiry that applies to the present value.
    fn expiry(self, at: u64) -> Deadline {
        let seen = self.deadlines().map(|deadline| deadline.seen()).chain(self.implicit_birth());
        Deadline { at, seen: seen.fold(self.began(), u64::max) }
    }
}

/// Records when a new value began, so that no earlier deadline applies to it. The text of a SET or a PFADD has its own time.
pub(crate) fn begin(entry: &mut Handle<'_, Entry>, now: u64) {
    if view(entry).written().is_none_or(|text| !text.is_set() && !text.is_implicit()) {
        let at = Some(view(entry).expires_at()).filter(|expires_at| *expires_at != NEVER).unwrap_or(BIRTH);
        entry.extras.edit(|extras| extras.expires_at.set(Deadline { at, seen: now }));
    }
}

/// Does the same beside concurrent writes, which may have repeated the expiry of the former value.
pub(crate) fn begin_without_expiry(entry: &mut Handle<'_, Entry>, now: u64) {
    entry.extras.edit(|extras| extras.expires_at.set(Deadline { at: BIRTH, seen: now }));
}

/// Sets the expiry, or removes it with [`NEVER`].
pub(crate) fn expire(entry: &mut Handle<'_, Entry>, at: u64) {
    let deadline = view(entry).expiry(at);
    entry.extras.edit(|extras| extras.expires_at.set(deadline));
}

/// Expires a value whose members are about to be evicted. A concurrent expiry must not win: it would show the rest of them.
pub(crate) fn expire_for_eviction(entry: &mut Handle<'_, Entry>, now: u64) {
    let Deadline { seen, .. } = view(entry).expiry(now);
    entry.extras.edit(|extras| extras.expires_at.set(Deadline { at: now, seen: seen | EVICTED }));
}

/// Repeats the present expiry.
pub(crate) fn repeat_expiry(entry: &mut Handle<'_, Entry>, at: u64) {
    let (Deadline { seen, .. }, since) = (view(entry).expiry(at), view(entry).last_set_at());
    let is_replaced = |old: &Deadline| old.is_repeated() || old.at <= seen || old.seen() < since;
    let new = Deadline { at, seen: seen | REPEATED };
    entry.extras.edit(|extras| extras.expires_at.inner().write_where(new, is_replaced));
}

/// Records the beginning and the expiry of a value beside it, before its text is replaced by one without those.
pub(super) fn carry_over(entry: &mut Handle<'_, Entry>) {
    let (old, at) = (view(entry), view(entry).expires_at());
    if at != NEVER || old.deadlines().any(|deadline| deadline.at == NEVER) {
        repeat_expiry(entry, at)
    } else if old.written().is_some_and(StringValue::is_implicit) {
        expire(entry, BIRTH)
    }
}
