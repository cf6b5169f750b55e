//! The protocols of clients.

pub(crate) mod http;
pub(crate) mod redis;
