//! The seed and the sizes of a simulated story.

/// The seed and the sizes of a story. Each story has its own defaults for those that are `None`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Setup {
    pub(crate) seed: u64,
    pub(crate) nodes: Option<usize>,
    pub(crate) fanout: Option<usize>,
    pub(crate) seeds: Option<u64>,
}

impl Default for Setup {
    fn default() -> Self {
        Setup { seed: 1, nodes: None, fanout: None, seeds: None }
    }
}
