//! The facts of lists and trees. Each insertion, move and removal is one event that adds one.

use alloc::boxed::Box;

use super::Place;
use crate::causality::{Dot, Ticks};

/// The place of a new slot in the tree of its sequence. A slot is in the list of the one that it
/// hangs on, so only the first slots of a list name it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(rename_all = "lowercase"))]
pub(crate) enum At {
    /// In the list at the top, which was empty.
    Top,
    /// In the list of a node's children, which was empty.
    Below(Place),
    /// A left child of another slot.
    Before(Dot),
    /// A right child of another slot.
    After(Dot),
}

/// The time of a fact. Between the moves of one item, the ticks decide. The round is a Lamport clock
/// that few facts advance: the rules of [lists](super::list) and [trees](super::tree) say which.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(deny_unknown_fields))]
pub(crate) struct Time {
    pub(crate) round: u64,
    pub(crate) ticks: Ticks,
}

/// A fact with an [`At`] makes a slot, which has the dot of its event. `of` is an item. In the
/// removal from a list, it is the fact that has inserted or restored the item.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(rename_all = "lowercase", deny_unknown_fields)
)]
pub(crate) enum Fact {
    /// A new item, whose place is the dot of this event.
    Insert {
        time: Time,
        at: At,
    },
    Move {
        of: Dot,
        time: Time,
        at: At,
    },
    /// A removed item of a list is there again.
    Restore {
        item: Place,
        time: Time,
        at: At,
    },
    Remove {
        of: Dot,
        time: Time,
        kind: Removal,
    },
    /// A removal from a tree can no longer be undone.
    Expire {
        removal: Dot,
    },
    /// The rest of a settled fact without effect: its slot if others hang on it, and its time if
    /// later moves must exceed it.
    Spent {
        time: Time,
        at: Option<At>,
    },
    /// Only in an [inverse](crate::kernel::reverting): the way to undo this event, or `None` for a
    /// fact of others that was there afterwards.
    Undo(Option<Box<Done>>),
}

/// The kind of a removal. Those of a list are all final.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(rename_all = "lowercase"))]
pub(crate) enum Removal {
    Final,
    /// An undo log may take the node out of the trash again, until the removal expires.
    Kept,
    /// The undo of an insertion. It is kept, too, and has no effect on a node with children.
    Withdrawal,
}

impl Fact {
    pub(crate) fn time(&self) -> Time {
        match self {
            Fact::Insert { time, .. }
            | Fact::Move { time, .. }
            | Fact::Restore { time, .. }
            | Fact::Remove { time, .. }
            | Fact::Spent { time, .. } => *time,
            Fact::Expire { .. } | Fact::Undo(_) => Time::default(),
        }
    }

    pub(crate) fn at(&self) -> Option<At> {
        match self {
            Fact::Insert { at, .. } | Fact::Move { at, .. } | Fact::Restore { at, .. } => Some(*at),
            Fact::Spent { at, .. } => *at,
            Fact::Remove { .. } | Fact::Expire { .. } | Fact::Undo(_) => None,
        }
    }

    /// Returns the slot on which the slot of this fact hangs.
    pub(super) fn anchor(&self) -> Option<Dot> {
        match self.at()? {
            At::Before(anchor) | At::After(anchor) => Some(anchor),
            At::Top | At::Below(_) => None,
        }
    }

    /// Hangs the slot of this fact on another one, on the same side.
    pub(super) fn set_anchor(&mut self, new: Dot) {
        let (Fact::Insert { at, .. }
        | Fact::Move { at, .. }
        | Fact::Restore { at, .. }
        | Fact::Spent { at: Some(at), .. }) = self
        else {
            return;
        };
        if let At::Before(anchor) | At::After(anchor) = at {
            *anchor = new;
        }
    }

    /// Returns the item that the fact of the event `dot` is about.
    pub(crate) fn subject(&self, dot: Dot) -> Option<Dot> {
        match self {
            Fact::Insert { .. } => Some(dot),
            Fact::Move { of, .. } | Fact::Remove { of, .. } | Fact::Restore { item: Place(of), .. } => {
                Some(*of)
            }
            Fact::Expire { .. } | Fact::Spent { .. } | Fact::Undo(_) => None,
        }
    }

    pub(super) fn is_spent(&self) -> bool {
        matches!(self, Fact::Spent { .. })
    }
}

/// An operation that can be undone.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(deny_unknown_fields))]
pub(crate) struct Done {
    pub(crate) act: Act,
    pub(crate) item: Place,
    /// The position of the item before; `None` if it had none.
    pub(crate) origin: Option<Origin>,
    /// True if its transaction has left no item.
    pub(crate) has_emptied: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(rename_all = "lowercase"))]
pub(crate) enum Act {
    Move,
    /// The item has come without content. An undo withdraws it, unless others have added to it.
    Insert,
    /// The item has gone without content.
    Withdraw,
    /// The node has gone to the trash, with everything in it and below it.
    Trash,
    /// The node has come out of the trash.
    Rescue,
}

/// A former position. Settling may drop its slot, so it names its neighbours and its index, too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(deny_unknown_fields))]
pub(crate) struct Origin {
    pub(crate) parent: Option<Place>,
    pub(crate) slot: Dot,
    pub(crate) time: Ticks,
    pub(crate) before: Option<Dot>,
    pub(crate) after: Option<Dot>,
    pub(crate) index: u64,
}
