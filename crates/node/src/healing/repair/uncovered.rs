//! Keeps purged data hidden when the damaged entries above it are discarded.
//!
//! `healing/scrub` calls this between gathering and the salvage. For the keys that have readable entries behind the damage:
//!
//! 1. Read the other replicas' purge frontiers, and then their records. A later frontier could cover a write that arrived since.
//! 2. Check that no replica has lost or dropped records in between (`scope.rs`).
//! 3. Overwrite each key without the cells that a frontier covers and these replicas lack (`store/replica/remains`). The record of
//!    a stale or refilling replica does not count, because it may predate the purge.
//!
//! Invariant: a cell that no frontier covers is kept, because it may be a write that only this node has.
//! This node's own frontier cannot decide that: peers without a frontier may have lost the cell. Such keys are reported.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use atoll_protocol::collections::VecMap;
use atoll_protocol::ids::{KeyspaceId, NodeIndex};
use atoll_protocol::purge::PurgeFrontier;

use atoll_protocol::token::Partition;
use atoll_protocol::wire::{RECORDS_MAX, RepairReply, RepairRequest};
use atoll_storage::KeyRange;
use bytes::Bytes;

use super::error::{RepairError, malformed, unexpected};
use super::gather::sources;
use super::owned::MerkleTreeId;
use super::pace::Purpose;
use super::pieces::join_into;
use super::ranges::sets_of;
use super::records::split;
use super::state::Initiator;
use crate::cluster::state::Replicas;
use crate::runtime::join::join_all;

use crate::store::replica::{PeerRecord, StoredKey};

/// The number of doubtful keys that the repair of one file logs.
const LOGGED_KEYS_MAX: usize = 100;

/// The state of the overwrites for one damaged file. It is kept between attempts.
#[derive(Debug, Default)]
pub(crate) struct Uncovering {
    /// The keyspaces to overwrite.
    pub(crate) keyspaces: BTreeSet<KeyspaceId>,
    /// The peers that are being refilled.
    pub(crate) filling: BTreeSet<NodeIndex>,
    /// The number of keys that keep a value which only this node's frontier shows as purged.
    pub(crate) doubtful: usize,
    /// The frontiers that this node had for the lost keys.
    pub(super) forgotten: BTreeMap<(KeyspaceId, Partition), Arc<PurgeFrontier>>,
}

/// One peer's frontier of a keyspace.
struct PeerFrontier {
    peer: NodeIndex,
    is_complete: bool,
    frontier: PurgeFrontier,
}

/// The peers whose records show what was purged from a keyspace, and the join of their frontiers.
#[derive(Default)]
struct Authority {
    peers: BTreeSet<NodeIndex>,
    frontier: Arc<PurgeFrontier>,
}

impl Authority {
    /// Prefers complete replicas, and leaves out those whose frontier is behind another's.
    fn of(mut known: Vec<PeerFrontier>) -> Self {
        if known.iter().any(|frontier| frontier.is_complete) {
            known.retain(|frontier| frontier.is_complete);
        }
        let mut authority = Self::default();
        for PeerFrontier { peer, frontier, .. } in &known {
            let is_ahead = |other: &PeerFrontier| {
                other.frontier.includes(frontier) && !frontier.includes(&other.frontier)
            };
            if !known.iter().any(is_ahead) {
                authority.peers.insert(*peer);
                Arc::make_mut(&mut authority.frontier).join(frontier);
            }
        }
        authority
    }
}

impl Initiator {
    /// Overwrites the keys that a salvage of `lost` would uncover.
    pub(super) async fn overwrite_uncovered(
        &self,
        lost: &[KeyRange],
        state: &mut Uncovering,
    ) -> Result<(), RepairError> {
        let mut keys: Vec<StoredKey> = Vec::new();
        for range in lost {
            let mut next: Option<Bytes> = Some(range.first.clone());
            while let Some(start) = next {
                let (replica, range) = (self.local.replica.clone(), range.clone());
                let list = move || replica.uncovered_keys(&range, start);
                let (page, rest) = self.env.blocking(list).await?;
                keys.extend(
                    page.into_iter().filter(|key| state.keyspaces.contains(&keyspace_of(key))),
                );
                next = rest;
                if keys.len() >= RECORDS_MAX {
                    self.overwrite_keys(std::mem::take(&mut keys), state).await?;
                }
            }
        }
        self.overwrite_keys(keys, state).await
    }

    async fn overwrite_keys(
        &self,
        keys: Vec<StoredKey>,
        state: &mut Uncovering,
    ) -> Result<(), RepairError> {
        let (view, replica) = (self.cluster.view(), &self.local.replica);
        let mut by_tree: BTreeMap<MerkleTreeId, Vec<StoredKey>> = BTreeMap::new();
        for key in keys {
            let Some(sets) = sets_of(&view, key.as_bytes()) else { continue };
            let partition = key.partition(replica.partitions());
            by_tree.entry(MerkleTreeId { sets, partition }).or_default().push(key);
        }
        for (tree, keys) in by_tree {
            let keyspace =
                view.keyspaces.iter().find(|keyspace| view.replica_sets(keyspace) == tree.sets);
            let replicas = view.replicas(keyspace.ok_or(RepairError::Busy)?, tree.partition);
            if replicas.nodes.iter().any(|(node, _)| *node == self.cluster.own()) {
                let peers: Vec<NodeIndex> = sources(&view, self.cluster.own(), &replicas);
                self.overwrite_in_tree(tree, (&peers, &replicas), &keys, state).await?;
            }
        }
        Ok(())
    }

    async fn overwrite_in_tree(
        &self,
        MerkleTreeId { sets, partition }: MerkleTreeId,
        (peers, replicas): (&[NodeIndex], &Replicas),
        keys: &[StoredKey],
        state: &mut Uncovering,
    ) -> Result<(), RepairError> {
        let opening = peers.iter().map(|peer| self.open_scope(*peer, sets, vec![partition]));
        let opening: Vec<_> = opening.collect();
        let mut scopes = join_all(opening).await.into_iter().collect::<Result<Vec<_>, _>>()?;
        let mut known: VecMap<KeyspaceId, Vec<PeerFrontier>> = VecMap::new();
        for (&peer, scope) in peers.iter().zip(&scopes) {
            let is_complete = replicas.is_complete(peer) && !state.filling.contains(&peer);
            let wanted: BTreeSet<KeyspaceId> = keys.iter().map(keyspace_of).collect();
            for of in self.all_frontiers(scope, partition, wanted).await? {
                known.entry(of.keyspace).or_default().push(PeerFrontier {
                    peer,
                    is_complete,
                    frontier: of.frontier,
                });
            }
        }
        scopes.retain(|scope| !scope.peer_frontiers().is_empty());
        let authorities: VecMap<KeyspaceId, Authority> =
            known.into_iter().map(|(id, known)| (id, Authority::of(known))).collect();
        let mut left: &[StoredKey] = keys;
        while !left.is_empty() {
            let mut records: Vec<PeerRecord> = Vec::new();
            for key in left.iter().take(RECORDS_MAX) {
                let frontier =
                    authorities.get(&keyspace_of(key)).map(|authority| authority.frontier.clone());
                records.push(PeerRecord { key: key.clone(), frontier, held: None });
            }
            let has_frontier = |record: &PeerRecord| {
                record.frontier.is_some()
                    || state.forgotten.contains_key(&(keyspace_of(&record.key), partition))
            };
            if !peers.is_empty() && records.iter().any(has_frontier) {
                self.read_held(peers, &authorities, &mut records).await?;
                self.report_doubtful(partition, &records, state).await?;
                let checks = scopes.iter().map(|scope| self.confirmed(scope, vec![partition]));
                let checks: Vec<_> = checks.collect();
                for valid in join_all(checks).await {
                    if valid?.is_empty() {
                        return Err(RepairError::Busy);
                    }
                }
            }
            left = left.get(records.len()..).unwrap_or_default();
            let mut step = self.step(Purpose::Transfer);
            (step.work.reads, step.work.writes) = (records.len(), records.len());
            self.local.replica.overwrite_remains(records).await?;
            // The partition may have moved away meanwhile.
            self.local.received.lock().insert(partition);
            self.rest(self.cluster.own(), &mut step).await;
        }
        Ok(())
    }

    /// Logs and counts the keys for which no peer has a frontier, and which this node's frontier would have changed.
    async fn report_doubtful(
        &self,
        partition: Partition,
        records: &[PeerRecord],
        state: &mut Uncovering,
    ) -> Result<(), RepairError> {
        for PeerRecord { key, held, .. } in records.iter().filter(|entry| entry.frontier.is_none())
        {
            let Some(own) = state.forgotten.get(&(keyspace_of(key), partition)) else { continue };
            let record =
                PeerRecord { key: key.clone(), frontier: Some(own.clone()), held: held.clone() };
            let replica = self.local.replica.clone();
            if self.env.blocking(move || replica.has_purged_remains(&record)).await? {
                state.doubtful += 1;
                if state.doubtful <= LOGGED_KEYS_MAX {
                    let view = self.cluster.view();
                    let keyspace = view
                        .keyspaces
                        .by_id(keyspace_of(key))
                        .map(|keyspace| keyspace.name.as_str());
                    let key = view
                        .may_log_keys(keyspace_of(key))
                        .then(|| key.user_key().escape_ascii().to_string());
                    tracing::warn!(
                        keyspace,
                        key = key.map(tracing::field::display),
                        "kept a value that may have been deleted"
                    );
                }
            }
        }
        Ok(())
    }

    /// Fills in what `peers` hold, and truncates `records` to those that fit in every reply. At least one remains.
    async fn read_held(
        &self,
        peers: &[NodeIndex],
        authorities: &VecMap<KeyspaceId, Authority>,
        records: &mut Vec<PeerRecord>,
    ) -> Result<(), RepairError> {
        let keys: Vec<Bytes> = records.iter().map(|record| record.key.bytes().clone()).collect();
        let request = || RepairRequest::Fetch { keys: keys.clone() };
        let calls: Vec<_> = peers.iter().map(|to| self.ask(*to, request(), Bytes::new())).collect();
        let answers = join_all(calls).await;
        for (peer, answer) in peers.iter().zip(answers) {
            let (RepairReply::Records { lengths }, payload) = answer? else {
                return Err(unexpected());
            };
            let answered = keys.get(..lengths.len()).filter(|keys| !keys.is_empty());
            let theirs = split(answered.ok_or_else(unexpected)?, &lengths, payload);
            records.truncate(lengths.len());
            for (record, (_, bytes)) in records.iter_mut().zip(theirs.ok_or_else(malformed)?) {
                let authority = authorities.get(&keyspace_of(&record.key));
                if authority.is_none_or(|authority| authority.peers.contains(peer))
                    && let Some(theirs) = self.complete_record(*peer, &record.key, bytes).await?
                {
                    join_into(&mut record.held, &theirs)?;
                }
            }
        }
        Ok(())
    }
}

fn keyspace_of(key: &StoredKey) -> KeyspaceId {
    StoredKey::keyspace_in(key.as_bytes()).expect("a stored key has a keyspace")
}

#[cfg(test)]
mod tests {
    use atoll_protocol::ids::Incarnation;

    use super::*;

    /// The peers that count. Each is given by whether it is complete, and by the counters of two incarnations.
    fn counted(peers: &[(bool, [u64; 2])]) -> Vec<u16> {
        let known = (0..).zip(peers).map(|(number, &(is_complete, counters))| {
            let mut frontier = PurgeFrontier::default();
            (1..)
                .zip(counters)
                .for_each(|(actor, counter)| frontier.raise(Incarnation(actor), counter));
            PeerFrontier { peer: NodeIndex(number), is_complete, frontier }
        });
        Authority::of(known.collect()).peers.iter().map(|peer| peer.0).collect()
    }

    #[test]
    fn stale_and_refilling_peers_do_not_keep_a_purged_value() {
        assert_eq!(counted(&[(true, [5, 5]), (true, [5, 5])]), [0, 1]);
        assert_eq!(counted(&[(true, [5, 4]), (true, [4, 5])]), [0, 1]);
        assert_eq!(counted(&[(true, [5, 4]), (true, [5, 5])]), [1]);
        assert_eq!(counted(&[(true, [5, 5]), (false, [5, 5])]), [0]);
        assert_eq!(counted(&[(false, [5, 5])]), [0]);
    }
}
