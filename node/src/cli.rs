//! The command line: its parser, and the commands other than `rejoin serve`.

pub(crate) mod admin;
pub(crate) mod args;
pub(crate) mod demo;
pub(crate) mod sim;
