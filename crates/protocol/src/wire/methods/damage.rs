//! The call of `atoll repair accept-loss`.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::ids::Name;
use crate::wire::{Effect, Method, NodeMethod, NodeReply, Rule};

/// Gives up the damaged data that a node reports as having no other replica. The node replies with the affected keyspaces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct AcceptLoss {
    /// The node with the damaged files. Other nodes do nothing.
    pub node: Name,
}

impl AcceptLoss {
    /// Accepts the loss on `node`.
    pub fn new(node: Name) -> Self {
        Self { node }
    }
}

impl Method for AcceptLoss {
    const NAME: &'static str = "repair.accept_loss";
    const EFFECT: Effect = Effect::Command;
    type Reply = Vec<NodeReply<BTreeSet<Name>>>;

    fn rule(&self) -> Rule<'_> {
        Rule::Admin("accepting the loss of damaged data")
    }
}

impl NodeMethod for AcceptLoss {
    type Report = BTreeSet<Name>;
}
