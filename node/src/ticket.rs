//! The name of a waiting request.

/// Identifies a client that waits. The layers below `db` store it with a wait, and return it when
/// the wait ends.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Ticket {
    /// A connection of the event loop. Its slot is used again after it has left, and its id is not.
    Client { slot: usize, id: u64 },
    /// A task on another thread.
    Task(u64),
    /// The node itself, which needs no answer.
    Node,
}
