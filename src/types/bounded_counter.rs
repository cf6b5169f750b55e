//! The counter that never falls below zero.
//!
//! ```text
//! given   (A, A): 10      A has added 10 units, with the rights to remove them
//!         (A, B): 4       A has given 4 of these rights to B
//! spent   B: 3            so A has 6 rights, B has 1, and the count is 7
//! ```
//!
//! Only replica A raises the accounts `(A, _)` and `A`. They never fall, so a merge takes the
//! greater balances.

use alloc::collections::BTreeMap;
use core::fmt;

use smallvec::SmallVec;

use crate::causality::ReplicaId;
use crate::counts::compared;
use crate::kernel::{Data, Edit, EditContext, Editable, KeptPart, Partial, Plain, Versioned};
use crate::lattice::{Crdt, Lattice, join_counts};

/// A counter that never falls below zero, on any replica, whatever others do concurrently.
///
/// Each unit comes with the *right* to remove it again. The right belongs to the replica that added
/// the unit, which can spend it or transfer it to another replica. A replica spends only rights
/// that it owns, and needs no answer from others for that. So no unit is spent twice.
///
/// # When replicas disagree
///
/// | one does | another does | both read |
/// |---|---|---|
/// | `increment(m)` | `increment(n)` | `m + n` more |
/// | `decrement(m)` | `decrement(n)` | `m + n` less: each has spent rights of its own |
/// | `decrement(m)` | `transfer(n)` | `m` less; the rights have moved |
/// | `increment(m)` | `decrement(n)` | `m` more and `n` less |
/// | `decrement(m)` with too few rights | `transfer(m)` to it | refused; it would have been done after the transfer arrived |
///
/// # Writing
///
/// In a transaction of a [`Replica`](crate::Replica), through [`Edit`](crate::Edit):
/// `increment(n)`, `decrement(n)`, `transfer(to, n)`.
///
/// # Example
///
/// ```
/// use rejoin::{BoundedCounter, EditError, Replica};
///
/// let mut north = Replica::<BoundedCounter>::new();
/// let mut south = Replica::<BoundedCounter>::new();
/// let delivery = north.try_edit(|stock| {
///     stock.increment(10)?;
///     stock.transfer(south.id(), 4)
/// })?;
/// south.apply(delivery.delta);
///
/// south.try_edit(|stock| stock.decrement(4))?;
/// let refused = south.try_edit(|stock| stock.decrement(1));
/// let Err(EditError::Failed(refused)) = refused else { panic!("there are no rights left") };
/// assert_eq!(refused.held, 0);
/// assert_eq!(refused.holder, Some((north.id(), 6))); // ask there
///
/// north.join(south.into_state());
/// assert_eq!(north.get(), 6);
/// # Ok::<(), EditError<rejoin::NotEnough>>(())
/// ```
///
/// # Reading
///
/// [`get`](Self::get) returns the count that this replica knows: too high if it has not received a
/// decrement, too low if it has received a decrement but not the increment before it, and never
/// less than zero. [`rights`](Self::rights) is exact only for the replica's own id. Rights in
/// transit belong to no replica: the sender has given them up, and the receiver does not have them
/// yet.
///
/// # Rights and identity
///
/// Rights belong to a replica *id*. A replica that takes a new id (the default at each start) loses
/// its rights. So [`transfer`](Self::transfer) them before it stops, or keep the id with a stored
/// [`Identity`](crate::Identity). A backup has the rights of the time when it was made, so rights
/// that were spent later could be spent again. After restoring one, apply the events of the other
/// replicas before spending, and use a new id if some were missing.
///
/// # Cost
///
/// 24 bytes for each replica that ever spent, and 40 for each replica that ever added and for each
/// pair that ever transferred rights. Spending is `O(p)` for `p` such pairs. Each transaction also
/// visits the pairs of its own replica.
///
/// # Not for
///
/// Bounds other than zero: count the distance from the bound instead. Bounds on several counters
/// together.
///
/// # Where it comes from
///
/// Balegas, Serra, Duarte et al., *Extending Eventually Consistent Cloud Databases for Enforcing
/// Numeric Invariants* (2015), after O'Neil's escrow method (1986).
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct BoundedCounter {
    /// The rights that the first replica has given to the second, in total; under (r, r) those that
    /// r has added. Never 0.
    pub(crate) given: BTreeMap<(ReplicaId, ReplicaId), u64>,
    /// The rights that each replica has spent, in total. Never 0.
    pub(crate) spent: BTreeMap<ReplicaId, u64>,
}

impl BoundedCounter {
    /// Creates a counter at 0.
    pub fn new() -> Self {
        BoundedCounter::default()
    }

    /// Returns the count, as far as it is known here. `O(p)`.
    pub fn get(&self) -> u128 {
        let added: u128 = self.given.iter().filter(|((a, b), _)| a == b).map(|(_, n)| u128::from(*n)).sum();
        // A decrement may arrive before the increment whose rights it has spent.
        added.saturating_sub(self.spent.values().map(|n| u128::from(*n)).sum())
    }

    /// Returns the rights of `replica`, as far as they are known here; exact for the replica's own
    /// id. `O(p)`.
    pub fn rights(&self, replica: ReplicaId) -> u128 {
        let (mut owned, mut gone) = (0, u128::from(self.spent.get(&replica).copied().unwrap_or(0)));
        for ((from, to), n) in &self.given {
            compared();
            if *to == replica {
                owned += u128::from(*n);
            } else if *from == replica {
                gone += u128::from(*n);
            }
        }
        // Rights may be spent before their transfer has arrived here.
        owned.saturating_sub(gone)
    }

    /// Returns the replicas with rights, as far as they are known here, and the number of their
    /// rights. `O(p log p)`.
    ///
    /// ```
    /// use rejoin::{BoundedCounter, Replica};
    ///
    /// let mut north = Replica::<BoundedCounter>::new();
    /// let south = Replica::<BoundedCounter>::new();
    /// north.try_edit(|stock| {
    ///     stock.increment(10)?;
    ///     stock.transfer(south.id(), 4)
    /// })?;
    /// let all: u128 = north.holders().map(|(_, rights)| rights).sum();
    /// assert_eq!((north.holders().count(), all), (2, 10));
    /// # Ok::<(), rejoin::EditError<rejoin::NotEnough>>(())
    /// ```
    pub fn holders(&self) -> impl Iterator<Item = (ReplicaId, u128)> {
        // A balance is negative while a transfer to that replica is still in flight.
        let mut balances = BTreeMap::<ReplicaId, i128>::new();
        for ((from, to), n) in &self.given {
            compared();
            *balances.entry(*to).or_default() += i128::from(*n);
            // Added rights are new: they are taken from no replica.
            if from != to {
                *balances.entry(*from).or_default() -= i128::from(*n);
            }
        }
        for (replica, n) in &self.spent {
            *balances.entry(*replica).or_default() -= i128::from(*n);
        }
        let rights = |(replica, balance)| Some((replica, u128::try_from(balance).ok().filter(|n| *n > 0)?));
        balances.into_iter().filter_map(rights)
    }

    /// Adds `n` for `replica`, which gets the rights, and returns the delta.
    ///
    /// A [`Replica`](crate::Replica) does this under its own id. No two programs may act under one
    /// id.
    ///
    /// # Errors
    ///
    /// [`NotEnough`] room, if the total of the replica would exceed `u64::MAX`; nothing has
    /// changed.
    pub fn increment(&mut self, replica: ReplicaId, n: u64) -> Result<Self, NotEnough> {
        let room = u64::MAX - self.given.get(&(replica, replica)).copied().unwrap_or(0);
        if n > room {
            return Err(NotEnough { asked: n, held: room.into(), holder: None });
        }
        Ok(self.give(replica, replica, n))
    }

    /// Subtracts `n` for `replica`, and returns the delta. `O(p)`; if it is refused, `O(p log p)`.
    ///
    /// # Errors
    ///
    /// [`NotEnough`] if the replica has fewer rights; nothing has changed.
    pub fn decrement(&mut self, replica: ReplicaId, n: u64) -> Result<Self, NotEnough> {
        let spent = self.spent.get(&replica).copied().unwrap_or(0);
        self.check(replica, n, u64::MAX - spent)?;
        let mut delta = BoundedCounter::new();
        if n > 0 {
            self.spent.insert(replica, spent + n);
            delta.spent.insert(replica, spent + n);
        }
        Ok(delta)
    }

    /// Transfers `n` rights from replica `from` to replica `to`, and returns the delta. Costs as
    /// much as a [`decrement`](Self::decrement).
    ///
    /// # Errors
    ///
    /// [`NotEnough`] if `from` has fewer rights; nothing has changed.
    pub fn transfer(&mut self, from: ReplicaId, to: ReplicaId, n: u64) -> Result<Self, NotEnough> {
        // A transfer to itself changes nothing. Writing it would add rights, since `(r, r)` has
        // those that `r` has added.
        let given = self.given.get(&(from, to)).copied().unwrap_or(0);
        self.check(from, n, if from == to { u64::MAX } else { u64::MAX - given })?;
        Ok(if from == to { BoundedCounter::new() } else { self.give(from, to, n) })
    }

    /// Checks that `replica` has `n` rights, and its account room for moving them.
    fn check(&self, replica: ReplicaId, n: u64, room: u64) -> Result<(), NotEnough> {
        // The totals must stay within 64 bits, so a full account refuses even a replica that has
        // the rights.
        let held = self.rights(replica).min(room.into());
        if u128::from(n) <= held {
            return Ok(());
        }
        // Only a refusal looks for other holders, which takes longer than the check.
        let holder = self.holders().filter(|(other, _)| *other != replica).max_by_key(|(_, rights)| *rights);
        Err(NotEnough { asked: n, held, holder })
    }

    fn give(&mut self, from: ReplicaId, to: ReplicaId, n: u64) -> Self {
        let mut delta = BoundedCounter::new();
        if n > 0 {
            let given = self.given.entry((from, to)).or_insert(0);
            *given += n;
            // The delta has the new balance and not `n`, so applying it twice gives once.
            delta.given.insert((from, to), *given);
        }
        delta
    }
}

/// A replica does not have enough rights. Nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NotEnough {
    /// The requested number.
    pub asked: u64,
    /// The possible number: the replica's rights, or, if an increment was refused, the room in its
    /// account.
    pub held: u128,
    /// The other replica with the most rights, as far as it is known here, and their number. More
    /// replicas may have rights: see [`BoundedCounter::holders`].
    pub holder: Option<(ReplicaId, u128)>,
}

impl fmt::Display for NotEnough {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} asked for, and {} held; nothing was changed", self.asked, self.held)?;
        match self.holder {
            Some((replica, rights)) => write!(f, " (replica {replica} holds {rights})"),
            None => Ok(()),
        }
    }
}

impl core::error::Error for NotEnough {}

impl Edit<'_, BoundedCounter> {
    /// Adds `n`, with the rights for this replica to subtract it again.
    ///
    /// # Errors
    ///
    /// [`NotEnough`] room, if the total of this replica would exceed `u64::MAX`; nothing has
    /// changed.
    pub fn increment(&mut self, n: u64) -> Result<(), NotEnough> {
        let replica = self.cx.replica();
        self.note(Account::Given(replica, replica));
        let delta = self.state.increment(replica, n)?;
        self.change.join(delta);
        Ok(())
    }

    /// Subtracts `n`.
    ///
    /// # Errors
    ///
    /// [`NotEnough`] if this replica has fewer rights; nothing has changed.
    pub fn decrement(&mut self, n: u64) -> Result<(), NotEnough> {
        let replica = self.cx.replica();
        self.note(Account::Spent(replica));
        let delta = self.state.decrement(replica, n)?;
        self.change.join(delta);
        Ok(())
    }

    /// Transfers `n` of this replica's rights to replica `to`.
    ///
    /// # Errors
    ///
    /// [`NotEnough`] if this replica has fewer rights; nothing has changed.
    pub fn transfer(&mut self, to: ReplicaId, n: u64) -> Result<(), NotEnough> {
        let replica = self.cx.replica();
        self.note(Account::Given(replica, to));
        let delta = self.state.transfer(replica, to, n)?;
        self.change.join(delta);
        Ok(())
    }

    /// Records the balance of an account before it changes.
    fn note(&mut self, account: Account) {
        let held = match account {
            Account::Given(from, to) => self.state.given.get(&(from, to)),
            Account::Spent(replica) => self.state.spent.get(&replica),
        };
        self.change.before().push((account, held.copied().unwrap_or(0)));
    }
}

/// The place of a number in a [`BoundedCounter`].
#[derive(Clone, Copy, Debug)]
pub enum Account {
    /// The rights that the first replica has given to the second.
    Given(ReplicaId, ReplicaId),
    /// The rights that a replica has spent.
    Spent(ReplicaId),
}

impl Partial for BoundedCounter {
    /// The balances before each of the writes, in the order of the writes.
    type Part = SmallVec<(Account, u64), 1>;

    fn put_back(&mut self, part: Self::Part) {
        // Several writes may have changed one account. The balance before the first of them is
        // restored last.
        for (account, held) in part.into_iter().rev() {
            match (account, held) {
                // An account of 0 did not exist before the transaction.
                (Account::Given(from, to), 0) => drop(self.given.remove(&(from, to))),
                (Account::Given(from, to), _) => drop(self.given.insert((from, to), held)),
                (Account::Spent(replica), 0) => drop(self.spent.remove(&replica)),
                (Account::Spent(replica), _) => drop(self.spent.insert(replica, held)),
            }
        }
    }
}

impl Editable for BoundedCounter {
    type Change = KeptPart<Self>;
    type Edit<'a> = Edit<'a, Self>;

    fn edit<'a>(&'a mut self, change: &'a mut Self::Change, cx: &'a EditContext<'a>) -> Edit<'a, Self> {
        Edit::new(self, change, cx)
    }
}

impl Plain for BoundedCounter {}

impl Data for BoundedCounter {
    type State = Versioned<Self>;
}

impl Lattice for BoundedCounter {
    fn join(&mut self, other: Self) -> bool {
        join_counts(&mut self.given, other.given) | join_counts(&mut self.spent, other.spent)
    }
}

impl Crdt for BoundedCounter {
    type Delta = Self;

    fn apply(&mut self, delta: Self) -> bool {
        self.join(delta)
    }
}

impl fmt::Debug for BoundedCounter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BoundedCounter").field("given", &self.given).field("spent", &self.spent).finish()
    }
}

#[cfg(feature = "serde")]
mod wire {
    use alloc::collections::BTreeMap;

    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::{BoundedCounter, ReplicaId};
    use crate::sorted::pairs;

    struct Accounts<'a, K>(&'a BTreeMap<K, u64>);

    impl<K: Serialize> Serialize for Accounts<'_, K> {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            pairs::serialize(self.0, serializer)
        }
    }

    fn accounts<'de, D: Deserializer<'de>, K: Deserialize<'de> + Ord>(
        deserializer: D,
    ) -> Result<BTreeMap<K, u64>, D::Error> {
        let accounts = pairs::deserialize_each(deserializer, |n: u64| {
            // Equal counters have one encoded form.
            if n == 0 { Err("an account is empty") } else { Ok(n) }
        })?;
        Ok(accounts.into_iter().collect())
    }

    impl Serialize for BoundedCounter {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            #[derive(Serialize)]
            #[serde(rename = "BoundedCounter")]
            struct Wire<'a> {
                given: Accounts<'a, (ReplicaId, ReplicaId)>,
                spent: Accounts<'a, ReplicaId>,
            }
            Wire { given: Accounts(&self.given), spent: Accounts(&self.spent) }.serialize(serializer)
        }
    }

    impl<'de> Deserialize<'de> for BoundedCounter {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            #[derive(Deserialize)]
            #[serde(rename = "BoundedCounter", deny_unknown_fields)]
            struct Wire {
                #[serde(deserialize_with = "accounts")]
                given: BTreeMap<(ReplicaId, ReplicaId), u64>,
                #[serde(deserialize_with = "accounts")]
                spent: BTreeMap<ReplicaId, u64>,
            }
            let Wire { given, spent } = Wire::deserialize(deserializer)?;
            Ok(BoundedCounter { given, spent })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: ReplicaId = ReplicaId::from_u128(1);
    const B: ReplicaId = ReplicaId::from_u128(2);

    #[test]
    fn a_refusal_visits_each_account_twice_at_most() {
        let (pairs, mut counter) = (1_000, BoundedCounter::new());
        for n in 1..=pairs {
            counter.increment(ReplicaId::from_u128(n), 1 + u64::from(n == 7)).unwrap();
        }
        let (refused, work) = crate::counts::of(|| counter.decrement(A, 2));
        let refused = refused.unwrap_err();
        assert_eq!((refused.held, refused.holder), (1, Some((ReplicaId::from_u128(7), 2))));
        assert!(work.compared as u128 <= 2 * pairs, "{work:?}");
    }

    #[test]
    fn a_decrement_that_arrives_before_its_increment_reads_0() {
        let (mut at_a, mut at_b) = (BoundedCounter::new(), BoundedCounter::new());
        let delivery = at_a.increment(A, 5).unwrap();
        at_b.join(at_a.clone());
        let rights = at_a.transfer(A, B, 5).unwrap();
        at_b.apply(rights.clone());
        let sale = at_b.decrement(B, 3).unwrap();

        let mut third = BoundedCounter::new();
        third.apply(sale);
        assert_eq!((third.get(), third.rights(B)), (0, 0));
        third.apply(rights);
        assert_eq!((third.get(), third.rights(B)), (0, 2));
        third.apply(delivery);
        assert_eq!((third.get(), third.rights(A), third.rights(B)), (2, 0, 2));
    }

    #[test]
    fn writes_of_0_leave_no_accounts() {
        let mut counter = BoundedCounter::new();
        for delta in [counter.increment(A, 0), counter.decrement(A, 0), counter.transfer(A, B, 0)] {
            assert_eq!(delta, Ok(BoundedCounter::new()));
        }
        assert_eq!(counter, BoundedCounter::new());
    }

    #[test]
    fn a_full_account_refuses_more() {
        let mut counter = BoundedCounter::new();
        counter.increment(A, u64::MAX).unwrap();
        assert!(counter.increment(A, 1).is_err());
        assert!(counter.transfer(A, A, 1).is_ok());
        counter.transfer(A, B, u64::MAX).unwrap();
        counter.transfer(B, A, u64::MAX).unwrap();
        // A has the rights, but the account of its transfers to B is full.
        assert_eq!(counter.rights(A), u64::MAX.into());
        assert!(counter.transfer(A, B, 1).is_err());
        assert!(counter.decrement(A, u64::MAX).is_ok());
        assert_eq!(counter.get(), 0);
    }
}
