//! The stories of `rejoin sim`. Each one simulates a situation, prints what happens, and checks its
//! own claims.

mod bookshop;
mod cluster;
mod faults;
mod gossip;
mod nodes;
mod social;
mod strong;
mod warehouse;

pub(crate) use gossip::spread_to_all;
pub(crate) use nodes::{Entries, Writes, options as node_options};

use clap::ValueEnum;

use crate::cli::sim::setup::Setup;
use crate::cli::sim::stage::Stage;
use crate::cli::sim::summary::Summary;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Story {
    /// A key-value store on some nodes: a crash, a cut connection, a partition
    Nodes,
    /// Branches of a bookshop that are offline by day and reconcile at night
    Bookshop,
    /// Stock in four regions, one of them cut off: it is never oversold
    Warehouse,
    /// Posts, replies and likes: readers move between nodes and always see their own posts
    Social,
    /// One rumour among many nodes that pick random peers, compared with the theory
    Gossip,
    /// A single master, compared with replicas that are written anywhere
    Strong,
    /// Random faults of every kind, for many seeds
    Faults,
    /// Shards in an engine: a partition, a lost zone, and nodes that join
    Cluster,
    /// All stories, one after the other
    All,
}

impl Story {
    /// Returns the stories to run, in order.
    pub(crate) fn stories(self) -> Vec<Story> {
        match self {
            Story::All => {
                Story::value_variants().iter().copied().filter(|story| *story != Story::All).collect()
            }
            story => vec![story],
        }
    }

    pub(crate) fn has_any_number_of_nodes(self) -> bool {
        matches!(
            self,
            Story::Nodes | Story::Social | Story::Gossip | Story::Faults | Story::Cluster | Story::All
        )
    }

    /// Runs the story. Returns its figures, and its picture as SVG.
    pub(crate) fn run(self, stage: &mut Stage, setup: &Setup) -> (Summary, String) {
        match self {
            // `stories` replaces `All` by the others, so it does not arrive here.
            Story::Nodes | Story::All => nodes::run(stage, setup),
            Story::Bookshop => bookshop::run(stage, setup),
            Story::Warehouse => warehouse::run(stage, setup),
            Story::Social => social::run(stage, setup),
            Story::Gossip => gossip::run(stage, setup),
            Story::Strong => strong::run(stage, setup),
            Story::Faults => faults::run(stage, setup),
            Story::Cluster => cluster::run(stage, setup),
        }
    }
}
