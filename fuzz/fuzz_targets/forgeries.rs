//! See `rejoin_fuzz::forgeries`.
#![cfg_attr(fuzzing, no_main)]

rejoin_fuzz::target!(rejoin_fuzz::forgeries::run);
