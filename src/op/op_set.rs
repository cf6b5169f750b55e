//! The op-based add-wins set: its members, each with the dots of its live insertions.
//!
//! ```text
//! members   "milk" -> { A:1, B:3 }      two replicas have inserted it at the same time
//!           "tea"  -> { A:2 }           an insertion replaces those that it has seen
//! ```

use alloc::collections::BTreeSet;
use alloc::collections::btree_map::{BTreeMap, Entry};
use alloc::vec::Vec;
use core::borrow::Borrow;

use super::Mint;
use crate::causality::Dot;
use crate::codec::{DecodeError, DecodeErrorKind, Element, Input, Output, Shape};
use crate::lattice::OpBased;

/// An add-wins set that is replicated by operations.
///
/// It keeps no version, so it cannot detect whether it has seen an operation before. Each operation
/// must therefore take effect **exactly once** on every replica, and **after** the operations that
/// its sender had seen. If something else guarantees that already (a replicated log, reliable
/// causal broadcast), this is the smallest add-wins set. Otherwise use [`OrSet`](crate::OrSet),
/// which has no such conditions, or put a [`CausalInbox`](super::CausalInbox) in front of it.
///
/// # When replicas disagree
///
/// | one does | another does | both read |
/// |---|---|---|
/// | `prepare_insert(x)` | `prepare_remove(x)` | `x` is in |
/// | `prepare_insert(x)` | `prepare_insert(x)` | `x` is in |
/// | `prepare_remove(x)` | `prepare_remove(x)` | `x` is out |
///
/// # Example
///
/// ```
/// use rejoin::op::{OpSet, Mint};
/// use rejoin::{OpBased, ReplicaId};
///
/// let (mut a, mut b) = (OpSet::new(), OpSet::new());
/// let (mut at_a, mut at_b) = (Mint::new(ReplicaId::random()), Mint::new(ReplicaId::random()));
///
/// let first = a.prepare_insert("milk", &mut at_a);
/// a.effect(first.clone());
/// b.effect(first);
///
/// let removal = a.prepare_remove("milk").expect("it is in");
/// let second = b.prepare_insert("milk", &mut at_b);
/// a.effect(removal.clone());
/// b.effect(second.clone());
/// a.effect(second);
/// b.effect(removal);
///
/// assert!(a.contains("milk"));
/// assert_eq!(a, b);
/// ```
///
/// # Cost
///
/// `O(log n)`; a tree of dots for each member, with one dot unless the member is inserted
/// concurrently. Removed members leave nothing behind.
///
/// # Not for
///
/// Networks that lose, duplicate or reorder messages, without an inbox in between.
///
/// # Where it comes from
///
/// Specification 15 of Shapiro et al. (2011).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpSet<T> {
    pub(crate) members: BTreeMap<T, BTreeSet<Dot>>,
}

/// An operation on an [`OpSet`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(deny_unknown_fields))]
#[non_exhaustive]
pub enum SetOp<T> {
    /// Inserts `value`, in place of the insertions that were seen.
    #[non_exhaustive]
    Insert {
        /// The inserted value.
        #[cfg_attr(
            feature = "serde",
            serde(serialize_with = "crate::lossless::serialize", bound(serialize = "T: serde::Serialize"))
        )]
        value: T,
        /// The dot of the insertion.
        dot: Dot,
        /// The insertions that it replaces.
        replaces: Vec<Dot>,
    },
    /// Removes the insertions of `value` that were seen.
    #[non_exhaustive]
    Remove {
        /// The removed value.
        #[cfg_attr(
            feature = "serde",
            serde(serialize_with = "crate::lossless::serialize", bound(serialize = "T: serde::Serialize"))
        )]
        value: T,
        /// The removed insertions.
        insertions: Vec<Dot>,
    },
}

impl<T> OpSet<T> {
    /// Creates an empty set.
    pub fn new() -> Self {
        OpSet::default()
    }

    /// Returns the number of members.
    pub fn len(&self) -> usize {
        self.members.len()
    }

    /// Returns true if there are no members.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns the members, in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &T> {
        self.members.keys()
    }
}

impl<T: Ord> OpSet<T> {
    /// Returns true if `value` is a member. `O(log n)`.
    pub fn contains<Q: Ord + ?Sized>(&self, value: &Q) -> bool
    where
        T: Borrow<Q>,
    {
        self.members.contains_key(value)
    }

    /// Returns an operation that inserts `value`. It changes nothing until it takes
    /// [effect](OpBased::effect), here as on other replicas.
    pub fn prepare_insert(&self, value: T, mint: &mut Mint) -> SetOp<T> {
        // The insertion replaces the earlier ones, so a member that is inserted often keeps one
        // dot.
        let replaces = self.insertions(&value);
        SetOp::Insert { value, dot: mint.mint(), replaces }
    }

    /// Returns an operation that removes `value`; `None` if it is not a member.
    pub fn prepare_remove<Q: Ord + ?Sized>(&self, value: &Q) -> Option<SetOp<T>>
    where
        T: Borrow<Q> + Clone,
    {
        let (value, insertions) = self.members.get_key_value(value)?;
        // Only the insertions that were seen: a concurrent one has another dot, and survives.
        Some(SetOp::Remove { value: value.clone(), insertions: insertions.iter().copied().collect() })
    }

    fn insertions(&self, value: &T) -> Vec<Dot> {
        self.members.get(value).into_iter().flatten().copied().collect()
    }
}

impl<T: Ord> OpBased for OpSet<T> {
    type Op = SetOp<T>;

    /// Applies an operation. Each must arrive exactly once, after those that its sender had seen.
    fn effect(&mut self, op: SetOp<T>) {
        match op {
            SetOp::Insert { value, dot, replaces } => {
                let insertions = self.members.entry(value).or_default();
                // Each dot is looked up among those that are here, since hostile peers can make
                // either list long.
                replaces.iter().for_each(|dot| _ = insertions.remove(dot));
                insertions.insert(dot);
            }
            // One search, since the code of a value may panic in each.
            SetOp::Remove { value, insertions } => {
                if let Entry::Occupied(mut live) = self.members.entry(value) {
                    insertions.iter().for_each(|dot| _ = live.get_mut().remove(dot));
                    // A member without insertions does not exist, so that equal sets are equal
                    // maps.
                    if live.get().is_empty() {
                        live.remove();
                    }
                }
            }
        }
    }
}

impl<T> Default for OpSet<T> {
    fn default() -> Self {
        OpSet { members: BTreeMap::new() }
    }
}

#[cfg(feature = "serde")]
impl<T: serde::Serialize> serde::Serialize for OpSet<T> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        crate::sorted::pairs::serialize(&self.members, serializer)
    }
}

#[cfg(feature = "serde")]
impl<'de, T: serde::Deserialize<'de> + Ord> serde::Deserialize<'de> for OpSet<T> {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let members = crate::sorted::pairs::deserialize_each(deserializer, |dots: Vec<Dot>| {
            // Duplicates and disorder are refused, because equal sets must have one encoded form.
            let is_set = !dots.is_empty() && dots.is_sorted_by(|a, b| a < b);
            if is_set {
                Ok(BTreeSet::from_iter(dots))
            } else {
                Err("a member has no insertions, or they are not in order")
            }
        })?;
        Ok(OpSet { members: members.into_iter().collect() })
    }
}

impl<T: Element + Ord + Clone> Element for OpSet<T> {
    fn shape(shape: &mut Shape) {
        shape.name("OpSet");
        T::shape(shape);
    }

    fn write(&self, out: &mut Output<'_>) {
        self.members.write(out);
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let members: BTreeMap<T, BTreeSet<Dot>> = BTreeMap::read(input)?;
        // `effect` never leaves a member without insertions.
        let are_in = members.values().all(|insertions| !insertions.is_empty());
        input.check(are_in, DecodeErrorKind::Value("a set of members with insertions"))?;
        Ok(OpSet { members })
    }
}

/// The kind of operation, the value, and its dots.
impl<T: Element> Element for SetOp<T> {
    fn shape(shape: &mut Shape) {
        shape.name("SetOp");
        T::shape(shape);
    }

    fn write(&self, out: &mut Output<'_>) {
        match self {
            SetOp::Insert { value, dot, replaces } => {
                out.put(&[0]);
                value.write(out);
                dot.write(out);
                replaces.write(out);
            }
            SetOp::Remove { value, insertions } => {
                out.put(&[1]);
                value.write(out);
                insertions.write(out);
            }
        }
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        match input.byte()? {
            0 => Ok(SetOp::Insert {
                value: T::read(input)?,
                dot: Dot::read(input)?,
                replaces: Vec::read(input)?,
            }),
            1 => Ok(SetOp::Remove { value: T::read(input)?, insertions: Vec::read(input)? }),
            _ => Err(input.error(DecodeErrorKind::Value("an operation on a set"))),
        }
    }
}
