//! The seed and the sizes of a simulated story.

use clap::builder::RangedU64ValueParser as Ranged;

// Each story has its own defaults for the sizes that are `None`.
#[derive(Clone, Debug, PartialEq, clap::Args)]
pub(crate) struct Setup {
    /// The seed of all random numbers
    #[arg(long, value_name = "N", default_value_t = Setup::default().seed)]
    pub(crate) seed: u64,
    /// The number of nodes, 3 to 1000: for nodes, social, gossip, faults, cluster
    #[arg(long, value_name = "N", value_parser = Ranged::<usize>::new().range(3..=1_000))]
    pub(crate) nodes: Option<usize>,
    /// The number of peers that a node picks in a round, 1 to 8: for gossip [default: 1]
    #[arg(long, value_name = "K", value_parser = Ranged::<usize>::new().range(1..=8))]
    pub(crate) fanout: Option<usize>,
    /// The number of seeds, from --seed on: for faults [default: 60]
    #[arg(long, value_name = "N", value_parser = Ranged::<u64>::new().range(1..))]
    pub(crate) seeds: Option<u64>,
}

impl Default for Setup {
    fn default() -> Self {
        Setup { seed: 1, nodes: None, fanout: None, seeds: None }
    }
}
