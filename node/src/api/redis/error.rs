//! Errors as Redis sends them: a code, and a message.

use std::borrow::Cow;
use std::ops::Deref;

use crate::error::Error;

/// The text of an error reply, such as `ERR syntax error`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ErrorReply(Cow<'static, str>);

impl ErrorReply {
    /// Returns the error of a request of which earlier parts may have been executed.
    pub(super) fn partial(error: Error) -> Self {
        let cause = error.to_string();
        let reply = ErrorReply::from(error);
        format!("{} only a part may be done: {cause}", reply.split(' ').next().unwrap_or_default()).into()
    }
}

/// Clients compare these codes, and the tests of Redis also the messages.
impl From<Error> for ErrorReply {
    fn from(error: Error) -> Self {
        match error {
            Error::WrongType => "WRONGTYPE Operation against a key holding the wrong kind of value".into(),
            Error::NotInteger => "ERR value is not an integer or out of range".into(),
            Error::NotNumber => "ERR value is not a valid float".into(),
            Error::FieldNotInteger => "ERR hash value is not an integer".into(),
            Error::FieldNotNumber => "ERR hash value is not a float".into(),
            Error::Overflow => "ERR increment or decrement would overflow".into(),
            Error::NotFinite => "ERR increment would produce NaN or Infinity".into(),
            Error::ScoreNotNumber => "ERR resulting score is not a number (NaN)".into(),
            Error::NotHyperLogLog => "WRONGTYPE Key is not a valid HyperLogLog string value.".into(),
            Error::DamagedHyperLogLog => "INVALIDOBJ Corrupted HLL object detected".into(),
            Error::Stale
            | Error::NoLevelAll
            | Error::Stopped
            | Error::NeedsLinks
            | Error::EntryTooLarge
            | Error::OtherVersion
            | Error::NotLeader => format!("ERR {error}").into(),
            Error::Unknown => format!("UNKNOWN it may be done: {error}").into(),
            Error::NotEnough { .. } => format!("NOTENOUGH {error}").into(),
            Error::MemoryFull => "OOM command not allowed when used memory > 'maxmemory'.".into(),
            Error::WriteTooLarge => {
                "OOM command not allowed when it would use far more memory than 'maxmemory'.".into()
            }
            Error::RequestTooLarge => format!("OOM {error}").into(),
            Error::DiskFailed(_) => format!("MISCONF {error}").into(),
            Error::Retired | Error::Returning => format!("READONLY {error}").into(),
            Error::Behind | Error::Starting | Error::Stopping | Error::TokenAhead => {
                format!("TRYAGAIN {error}").into()
            }
            Error::Busy => format!("BUSY nothing was done: {error}").into(),
            // Redis uses this code while it reads its data. Clients try again later.
            Error::NotLoaded(_) => format!("LOADING nothing was done: {error}").into(),
            Error::NoQuorum(_)
            | Error::NoGroup
            | Error::NoLeader
            | Error::NoStrongKeys
            | Error::StrongDamaged
            | Error::StrongStopped(_) => format!("NOQUORUM nothing was done: {error}").into(),
            Error::Unconfirmed(_) => format!("NOQUORUM {error}").into(),
            Error::NotStored(_) => format!("MISCONF the write is {error}").into(),
        }
    }
}

impl From<&'static str> for ErrorReply {
    fn from(text: &'static str) -> Self {
        ErrorReply(text.into())
    }
}

impl From<String> for ErrorReply {
    fn from(text: String) -> Self {
        ErrorReply(text.into())
    }
}

impl Deref for ErrorReply {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}
