//! Catches up with a peer that cannot store anything, as with a full disk.
//!
//! In a repair, a node learns that its cells were purged when the peer refuses them. Here nothing is sent, so this node applies
//! the peer's frontiers itself:
//!
//! 1. Read the peer's frontiers, and then fetch everything that this node lacks.
//! 2. A local cell that these frontiers cover, and that the peer does not hold, was superseded.
//! 3. Check that the peer has lost nothing meanwhile, adopt its frontiers, and remove those cells.
//!
//! Invariant: the peer gets no frontier and is told to forget nothing, because it may lack writes.

use std::sync::Arc;

use atoll_protocol::ids::NodeIndex;
use atoll_protocol::merkle::record_digest;
use atoll_protocol::purge::PurgeFrontier;
use atoll_protocol::record::Record;
use atoll_protocol::wire::{Purged, RECORDS_BYTES_MAX, RECORDS_MAX, RepairReply, RepairRequest};
use bytes::Bytes;

use super::error::{RepairError, malformed, unexpected};
use super::exchange::Flow;
use super::owned::MerkleTreeId;
use super::purged::Repaired;
use super::state::Initiator;
use crate::mutants::{Mutant, seeded_bug};
use crate::store::replica::{Frontiers, ReadSource, Replica, StoredKey};

/// A key whose local record the peer lacks.
struct Unsent {
    key: StoredKey,
    /// The digest of the peer's record, if it has one.
    peer_digest: Option<u64>,
    /// The peer's frontier for the key.
    frontier: Arc<PurgeFrontier>,
}

impl Initiator {
    /// Fetches what this node lacks of `tree`, which must be claimed, and removes the cells that `peer` has purged.
    pub(super) async fn pull(
        &self,
        peer: NodeIndex,
        tree: MerkleTreeId,
        repaired: &mut Repaired,
    ) -> Result<(), RepairError> {
        let mut scope = self.open_scope(peer, tree.sets, vec![tree.partition]).await?;
        repaired.clear_purged();
        self.transfer_difference(peer, tree, Flow::Pull(&scope.peer_coverage()), repaired).await?;
        if !seeded_bug(Mutant::FullPeerToldToForget) {
            scope.withhold_frontiers();
            repaired.ours.clear();
        }
        self.settle_purged(peer, scope, tree.partition, repaired).await
    }

    /// Adds to `repaired` the local cells of `keys` that `peer` would refuse. Each key has the digest of the peer's record.
    pub(super) async fn find_purged(
        &self,
        peer: NodeIndex,
        keys: Vec<(Bytes, Option<u64>)>,
        frontiers: &Frontiers,
        repaired: &mut Repaired,
    ) -> Result<(), RepairError> {
        if seeded_bug(Mutant::PullKeepsPurged) {
            return Ok(());
        }
        let covered = keys.into_iter().filter_map(|(key, peer_digest)| {
            let key = StoredKey::parse(key)?;
            let frontier = frontiers.covering(&key, self.local.replica.partitions())?;
            Some(Unsent { key, peer_digest, frontier })
        });
        let mut left: Vec<Unsent> = covered.collect();
        repaired.step.work.reads += left.len();
        while !left.is_empty() {
            let replica = self.local.replica.clone();
            let records;
            (records, left) =
                self.env.background(move || (read_covered(&replica, &mut left), left)).await;
            for (Unsent { key, peer_digest, frontier }, mut record) in records? {
                let held = match peer_digest {
                    Some(_) => self.record_at(peer, &key).await?,
                    None => None,
                };
                let held = held.unwrap_or_else(|| Record::empty(record.conflict()));
                let dots = frontier.strip(&mut record, &held);
                if !dots.is_empty() {
                    repaired.theirs.push(Purged { key: key.bytes().clone(), dots });
                }
            }
        }
        Ok(())
    }

    /// The whole record of `key` at `peer`.
    async fn record_at(
        &self,
        peer: NodeIndex,
        key: &StoredKey,
    ) -> Result<Option<Record>, RepairError> {
        let request = RepairRequest::Fetch { keys: vec![key.bytes().clone()] };
        match self.ask(peer, request, Bytes::new()).await? {
            (RepairReply::Records { lengths }, bytes) if lengths.len() == 1 => {
                self.complete_record(peer, key, bytes).await
            }
            _ => Err(unexpected()),
        }
    }
}

/// Takes a page of keys from `left`, and returns those whose record differs from the peer's and has a covered cell. Blocks on disk.
fn read_covered(
    replica: &Replica,
    left: &mut Vec<Unsent>,
) -> Result<Vec<(Unsent, Record)>, RepairError> {
    let (mut covered, mut bytes) = (Vec::new(), 0);
    for _ in 0..RECORDS_MAX {
        let Some(unsent) = left.pop_if(|_| bytes < RECORDS_BYTES_MAX) else { break };
        let stored = replica.read_encoded(&unsent.key, ReadSource::Disk)?;
        let Some(stored) = stored.filter(|own| Some(record_digest(own)) != unsent.peer_digest)
        else {
            continue;
        };
        bytes += stored.len();
        let record = Record::decode(stored).map_err(|_| malformed())?;
        if unsent.frontier.concerns(&record) {
            covered.push((unsent, record));
        }
    }
    Ok(covered)
}
