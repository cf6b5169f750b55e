//! `rejoin sim`: simulated stories of replicas that drift apart and rejoin, as text, JSON and pictures.

pub(crate) mod baselines;
pub(crate) mod figures;
pub(crate) mod json;
pub(crate) mod master;
pub(crate) mod measure;
pub(crate) mod play;
pub(crate) mod plot;
pub(crate) mod setup;
pub(crate) mod stage;
pub(crate) mod stories;
pub(crate) mod summary;
