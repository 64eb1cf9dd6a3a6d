//! The method by which members confirm that placement tables are unused.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::ids::Epoch;
use crate::topology::TableId;
use crate::wire::{Effect, Method, NodeMethod, NodeReply, Rule};

/// Reports the placement tables that each node's keyspaces use; `None` from a node that cannot tell yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GetTablesInUse {
    /// The epoch that the node must have reached.
    pub epoch: Epoch,
}

impl GetTablesInUse {
    /// Asks the nodes that have reached `epoch`.
    pub fn new(epoch: Epoch) -> Self {
        Self { epoch }
    }
}

impl Method for GetTablesInUse {
    const NAME: &'static str = "topology.tables";
    const EFFECT: Effect = Effect::Report;
    type Reply = Vec<NodeReply<Option<BTreeSet<TableId>>>>;

    fn rule(&self) -> Rule<'_> {
        Rule::Admin("listing the placement tables in use")
    }
}

impl NodeMethod for GetTablesInUse {
    type Report = Option<BTreeSet<TableId>>;
}
