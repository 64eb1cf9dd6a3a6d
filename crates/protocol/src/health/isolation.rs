//! Distinguishes a node that is cut off from one that has survived the failure of others.

use std::collections::BTreeSet;

use crate::ids::DcIndex;

/// How a node reaches one of its peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Contact {
    /// The peer responds.
    Direct,
    /// The peer does not respond, but another, responsive peer reports hearing it.
    Indirect,
    /// The peer gives no evidence that this node is isolated.
    None,
}

/// Whether a node in datacenter `own` is isolated from its `peers`. It is not if one failed node or one lost datacenter
/// explains the silence, or if remote nodes confirm that its neighbours are down.
pub fn is_isolated(own: DcIndex, peers: &[(DcIndex, Contact)]) -> bool {
    let local = || peers.iter().filter(|(dc, _)| *dc == own).map(|(_, contact)| *contact);
    if local().any(|contact| contact == Contact::Direct) {
        return false;
    }
    if peers.iter().any(|(_, contact)| *contact == Contact::Direct) {
        return local().filter(|contact| *contact == Contact::Indirect).count() >= 2;
    }
    let remote = BTreeSet::from_iter(peers.iter().map(|(dc, _)| *dc).filter(|dc| *dc != own));
    local().count() + remote.len() >= 2
}
