//! Writes over a token: they replace the facts that a client has read, and leave the others.
//!
//! ```text
//! facts of a place    A3=x  B1=y        the client has read x: its token is A3
//! a write over it     C1=z  B1=y        kills A3; y stays, as if z had been written before y arrived
//! ```

use core::cell::{Cell, RefCell};
use core::mem::DropGuard;

use super::{Causal, Change, DotStore, Dots, Edit, EditContext, Selection};
use crate::causality::{Dot, ReplicaId, Tag, Version};

/// The tokens of a transaction.
#[derive(Debug, Default)]
pub(super) struct Tokens {
    /// True if the transaction has used any token.
    is_used: Cell<bool>,
    /// The one in use.
    token: RefCell<Option<Version>>,
    /// The events that leave earlier facts in their places. Those that only add a fact are here in
    /// debug builds only.
    leaving: RefCell<Version>,
}

impl EditContext<'_> {
    /// Returns true if writes replace only the facts of a token.
    #[inline]
    pub(super) fn has_token(&self) -> bool {
        self.tokens().is_some_and(|tokens| tokens.token.borrow().is_some())
    }

    /// Returns true if a write to a leaf certainly replaces all of its facts. It visits few of them.
    pub(super) fn replaces_all<V>(&self, leaf: &Dots<V>) -> bool {
        let names = self.names();
        let covers = |token: &Version| {
            leaf.ends(names).all(|[_, (last, _)]| last.counter() <= token.prefix(names.id(last.slot())))
        };
        self.tokens().is_none_or(|tokens| tokens.token.borrow().as_ref().is_none_or(covers))
    }

    /// Returns true if the transaction has used any token.
    pub(super) fn has_used_token(&self) -> bool {
        self.tokens().is_some_and(|tokens| tokens.is_used.get())
    }

    /// Returns true if a write to its place replaces the fact.
    #[inline]
    pub(super) fn replaces(&self, fact: Tag) -> bool {
        // The transaction has seen its own writes, and no token can name them yet.
        let has = |token: &Version| token.contains(self.names().dot(fact)) || self.has_minted(fact);
        self.tokens().is_none_or(|tokens| tokens.token.borrow().as_ref().is_none_or(has))
    }

    /// Records that an event of this transaction has left earlier facts in its place.
    pub(super) fn leave_facts(&self, event: Tag) {
        self.tokens_to_use().leaving.borrow_mut().insert(self.dot(event));
    }

    /// Returns true if the event has left earlier facts in its place.
    pub(super) fn leaves_facts(&self, event: Dot) -> bool {
        self.tokens().is_some_and(|tokens| tokens.leaving.borrow().contains(event))
    }

    /// Returns true if any event has left earlier facts in its place.
    #[inline]
    pub(super) fn leaves_any_facts(&self) -> bool {
        self.tokens().is_some_and(|tokens| !tokens.leaving.borrow().is_empty())
    }
}

impl<T: DotStore> Edit<'_, T> {
    /// Runs `write` so that its writes to this place replace only the facts of `token`. Other facts
    /// stay beside the new ones, as if they had been written at the same time.
    ///
    /// A client that has read a place under a [token](Causal::token), such as the `ETag` of an HTTP
    /// response, thus overwrites and removes nothing that it has not seen. An empty token replaces
    /// nothing. Any version is a token: the [events](crate::Commit::events) of an earlier write
    /// stand for the facts that it has written.
    ///
    /// ```
    /// use rejoin::{Map, MvRegister, Replica};
    ///
    /// let mut shop = Replica::<Map<&str, MvRegister<u32>>>::new();
    /// shop.edit(|prices| prices.entry("tea").set(3));
    /// let token = shop.token(|prices| prices.get("tea"));
    ///
    /// // Two clients have read this price, and both change it.
    /// shop.edit(|prices| prices.replacing(&token, |prices| prices.entry("tea").set(4)));
    /// shop.edit(|prices| prices.replacing(&token, |prices| prices.entry("tea").set(5)));
    /// assert!(shop.get("tea").unwrap().values().eq(&[4, 5]));
    ///
    /// // The third one has seen both.
    /// let token = shop.token(|prices| prices.get("tea"));
    /// shop.edit(|prices| prices.replacing(&token, |prices| prices.entry("tea").set(6)));
    /// assert_eq!(shop.get("tea").unwrap().get(), Some(&6));
    /// ```
    ///
    /// The replica that runs the transaction and one at the version of the token would write the
    /// same, except that `write` *reads* the present state.
    ///
    /// A [`Counter`](crate::Counter), an [`RwSet`](crate::RwSet) and a [`DwFlag`](crate::DwFlag)
    /// can only be replaced as a whole. If the token lacks a fact there, the whole transaction
    /// fails with [`EditError::Stale`](super::EditError::Stale), so use
    /// [`try_edit`](crate::Replica::try_edit). Adding to a counter replaces nothing, and always
    /// works.
    pub fn replacing<R>(&mut self, token: &Version, write: impl FnOnce(&mut Self) -> R) -> R {
        let tokens = self.cx.tokens_to_use();
        // Without a token, only a mistake in a type can leave settled facts in a place. An
        // assertion distinguishes these cases.
        tokens.is_used.set(true);
        let previous = tokens.token.replace(Some(token.clone()));
        // The previous token returns also after a panic.
        let _restore = DropGuard::new(previous, |previous| *tokens.token.borrow_mut() = previous);
        write(self)
    }
}

impl<S: DotStore> Causal<S> {
    /// Returns the events of the facts in a place: a token for [writing over](Edit::replacing) what
    /// was read there. It is empty if `place` finds nothing.
    ///
    /// Its [encoding](crate::Codec) is canonical, so equal tokens have equal bytes: 25 to 30 for
    /// one fact, and some 20 for each concurrent one.
    ///
    /// Costs as much as cloning the place.
    pub fn token<P: DotStore>(&self, place: impl FnOnce(&S) -> Option<&P>) -> Version {
        place(&self.store).map_or_else(Version::new, |place| self.token_of(place))
    }

    /// Returns the [token](Self::token) of a place that was borrowed from this state.
    #[doc(hidden)]
    pub fn token_of<P: DotStore>(&self, place: &P) -> Version {
        self.events_of(place, &Selection::ALL)
    }

    /// Returns a part of that token which `version` covers, or intersects, iff it does so with the whole. Unless the
    /// version has gaps, the increments of a counter are not visited.
    #[doc(hidden)]
    pub fn token_against<P: DotStore>(&self, place: &P, version: &Version) -> Version {
        self.events_of(place, &if version.is_prefix() { Selection::ends() } else { Selection::ALL })
    }

    fn events_of<P: DotStore>(&self, place: &P, wanted: &Selection<'_>) -> Version {
        let mut events = Version::new();
        // Exporting finds the events in any kind of place.
        place.export(self.names(), wanted).visit(&mut |step| step.insert_into(&mut events));
        events
    }

    /// Returns the replicas in the [token](Self::token_of) of a leaf, without visiting all of its facts.
    #[doc(hidden)]
    pub fn writers_of<'a, V>(&'a self, leaf: &'a Dots<V>) -> impl Iterator<Item = ReplicaId> {
        leaf.ends(self.names()).map(|[(first, _), _]| self.names().id(first.slot()))
    }
}
