//! See `rejoin_fuzz::document`.
#![cfg_attr(fuzzing, no_main)]

rejoin_fuzz::target!(rejoin_fuzz::document::run);
