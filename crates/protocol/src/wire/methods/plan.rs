//! The method that checks a topology plan.

use serde::{Deserialize, Serialize};

use crate::topology::Edit;
use crate::wire::{Effect, Method, Rule};

/// Fails as a change with these edits would, but changes nothing. Only a node can tell, because a client's topology lacks
/// residency rules and dropped keyspaces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CheckEdits {
    /// The edits.
    pub edits: Vec<Edit>,
}

impl CheckEdits {
    /// Checks `edits`.
    pub fn new(edits: Vec<Edit>) -> Self {
        Self { edits }
    }
}

impl Method for CheckEdits {
    const NAME: &'static str = "topology.check";
    const EFFECT: Effect = Effect::Report;
    type Reply = ();

    fn rule(&self) -> Rule<'_> {
        Rule::Anyone
    }
}
