//! The errors of clients and hubs.

use std::sync::Arc;

use rejoin::EditError;
use rejoin::codec::DecodeError;
use rejoin::sync::LinkError;

use crate::protocol::MAX_NAME_BYTES;

/// The reason why an operation of a client or a hub has failed. Edits that are on the client's disk
/// stay there, whatever the error is.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The hub refuses the document, or its edits. The client tries again from time to time.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The server has refused the connection, or its certificate is not trusted.
    #[error("the connection was rejected: {0}")]
    Rejected(String),
    /// Newer code has written a value that this code cannot read, such as a variant of an enum. Own
    /// edits still reach the hub, and those of others arrive after an update.
    #[error("update this program to see newer edits: {0}")]
    Outdated(DecodeError),
    /// The hub has sent data that this client cannot accept.
    #[error("the hub's data was not accepted: {0}")]
    Link(LinkError),
    /// The transaction was undone.
    #[error("the edit was undone: {0}")]
    Edit(EditError<!>),
    /// The disk has failed, or its data is damaged or in use. An edit with this error is in memory, and
    /// is stored and sent once the disk works again.
    #[error("the storage has failed: {0}")]
    Storage(Arc<dyn std::error::Error + Send + Sync>),
    /// The name of a document is not valid.
    #[error("the name of a document has 1 to {MAX_NAME_BYTES} bytes, and no control characters")]
    Name,
    /// The URL or the token cannot be used.
    #[error("{0}")]
    Config(&'static str),
    /// The document is open in this client with another type.
    #[error("the document is open with another type")]
    OtherType,
    /// The hub was closed, or the client's runtime has shut down.
    #[error("the client or the hub has stopped")]
    Stopped,
}

impl Error {
    #[cfg(any(feature = "client", feature = "hub"))]
    pub(crate) fn storage(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Self {
        Error::Storage(error.into().into())
    }
}

/// The hub's reason for closing a document, or for not accepting edits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The token gives no access to the document.
    #[error("the token gives no access to this document")]
    Denied = 0,
    /// The access has expired. The client needs a new token.
    #[error("the token has expired")]
    Expired = 1,
    /// The token only permits reading. Edits of others still arrive.
    #[error("the token only permits reading this document")]
    ReadOnly = 2,
    /// The document was deleted. Its name cannot be used again.
    #[error("the document was deleted")]
    Deleted = 3,
    /// The edits would exceed the hub's limit for a document. They are accepted once the client has
    /// removed enough.
    #[error("the document would be larger than the hub permits")]
    TooLarge = 4,
    /// The connection has as many open documents as the hub permits.
    #[error("too many documents are open on this connection")]
    TooManyDocuments = 5,
    /// The client has edits of other devices that this hub lacks: they were written to another node, or
    /// the hub was restored from a backup.
    #[error("the hub lacks edits of other devices, and accepts this one's after those have arrived")]
    Behind = 6,
    /// The hub cannot load or store the document at present.
    #[error("the hub cannot serve this document at present")]
    Unavailable = 7,
    /// The hub cannot read the client's data: it is damaged, or in a format of another version.
    #[error("the hub cannot read this client's data: one of them needs an update")]
    Unreadable = 8,
    /// The device has exceeded the hub's rate for some time. The client pauses, and then sends the result
    /// of its edits.
    #[error("this device sends edits faster than the hub permits")]
    TooFast = 9,
}

impl Refusal {
    /// Returns true if the refusal usually ends by itself within moments.
    pub fn is_temporary(self) -> bool {
        matches!(self, Refusal::Behind | Refusal::Unavailable)
    }

    pub(crate) fn from_code(code: u8) -> Self {
        use Refusal::{Behind, Deleted, Denied, Expired, ReadOnly, TooLarge, TooManyDocuments, Unavailable};
        let known = [Denied, Expired, ReadOnly, Deleted, TooLarge, TooManyDocuments, Behind, Unavailable];
        // A newer hub may have more reasons.
        known
            .into_iter()
            .chain([Refusal::TooFast])
            .find(|refusal| *refusal as u8 == code)
            .unwrap_or(Refusal::Unreadable)
    }
}
