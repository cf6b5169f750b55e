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

use crate::cli::sim::setup::Setup;
use crate::cli::sim::stage::Stage;
use crate::cli::sim::summary::Told;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Story {
    Nodes,
    Bookshop,
    Warehouse,
    Social,
    Gossip,
    Strong,
    Faults,
    Cluster,
    All,
}

impl Story {
    const NAMES: [(&'static str, Story); 9] = [
        ("nodes", Story::Nodes),
        ("bookshop", Story::Bookshop),
        ("warehouse", Story::Warehouse),
        ("social", Story::Social),
        ("gossip", Story::Gossip),
        ("strong", Story::Strong),
        ("faults", Story::Faults),
        ("cluster", Story::Cluster),
        ("all", Story::All),
    ];

    pub(crate) fn named(name: &str) -> Option<Self> {
        Story::NAMES.iter().find(|(known, _)| *known == name).map(|(_, story)| *story)
    }

    /// Returns the stories to tell, in order.
    pub(crate) fn stories(self) -> Vec<Story> {
        match self {
            Story::All => {
                Story::NAMES.iter().map(|(_, story)| *story).filter(|story| *story != Story::All).collect()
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

    pub(crate) fn tell(self, stage: &mut Stage, setup: &Setup) -> Told {
        match self {
            // `stories` replaces `All` by the others, so it does not arrive here.
            Story::Nodes | Story::All => nodes::tell(stage, setup),
            Story::Bookshop => bookshop::tell(stage, setup),
            Story::Warehouse => warehouse::tell(stage, setup),
            Story::Social => social::tell(stage, setup),
            Story::Gossip => gossip::tell(stage, setup),
            Story::Strong => strong::tell(stage, setup),
            Story::Faults => faults::tell(stage, setup),
            Story::Cluster => cluster::tell(stage, setup),
        }
    }
}
