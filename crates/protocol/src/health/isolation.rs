//! Distinguishes a node that is cut off from one that has survived the failure of others.

use std::collections::BTreeSet;

use crate::ids::DcIndex;

/// With more neighbours than this, two of them hold a majority for less than 5% of a node's keys: 1 of 21 pairs.
const FEW_NEIGHBOURS_MAX: usize = 6;

/// The same limit for 1% of the keys: 1 of 105 pairs. It applies if no rack failure explains the loss.
const SCATTERED_NEIGHBOURS_MAX: usize = 14;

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

/// Whether a node is a poor coordinator because `lost` of the `neighbours` in its datacenter respond only to other nodes. One
/// lost neighbour leaves every quorum intact. A large datacenter requires half, so that a rack failure does not impair all nodes.
/// `lost` has the rack of each such neighbour.
pub fn is_partly_isolated<R: PartialEq>(own_rack: &R, lost: &[R], neighbours: usize) -> bool {
    let is_one_rack = lost.iter().all(|rack| rack != own_rack && Some(rack) == lost.first());
    let few = if is_one_rack { FEW_NEIGHBOURS_MAX } else { SCATTERED_NEIGHBOURS_MAX };
    lost.len() >= 2 && (neighbours <= few || 2 * lost.len() >= neighbours)
}
