//! The protocols of clients.

pub(crate) mod http;
pub(crate) mod redis;
#[cfg(feature = "s3")]
pub(crate) mod s3;
