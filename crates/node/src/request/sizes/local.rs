//! Measures this node's share of each keyspace: its records in the partitions of which it is a complete replica.

use atoll_protocol::collections::VecMap;
use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::{Epoch, KeyspaceId};
use atoll_protocol::quota::{SizeCursor, SizeTable, SizeUpdate};
use atoll_protocol::token::{Partitions, Token};

use crate::deps::Deps;

/// How many sampled keys one measurement reads to verify their sizes, over all changed keyspaces. This takes a few milliseconds.
const LOOKUPS: usize = 256;

pub(super) struct LocalSizes {
    table: SizeTable,
    /// The epoch, the keyspaces and the number of unmeasured partitions that `owned` was computed for.
    basis: Option<(Epoch, u64, usize)>,
    /// By placement group: whether this node owns each partition, and how many it owns.
    owned: VecMap<u64, (Vec<bool>, u64)>,
    /// The revision of each keyspace's key sample at the last measurement. Unchanged keyspaces are not measured again.
    revisions: VecMap<KeyspaceId, u64>,
    /// The number of measurements so far. It rotates the stripe whose samples are verified first.
    round: usize,
}

impl LocalSizes {
    pub(super) fn new(boot: u64) -> Self {
        Self {
            table: SizeTable::new(boot),
            basis: None,
            owned: VecMap::new(),
            revisions: VecMap::new(),
            round: 0,
        }
    }

    /// Measures the local keyspace sizes, and returns those that have changed since `known`. Returns `None` while the replica is
    /// starting or being refilled. Blocks on disk.
    pub(super) fn measure(&mut self, deps: &Deps, known: SizeCursor) -> Option<SizeUpdate> {
        let (replica, view, own) = (&deps.replica, deps.cluster.view(), deps.cluster.own());
        if replica.standing() != ServingState::Serving {
            return None;
        }
        let revisions: VecMap<KeyspaceId, u64> = replica.size_revisions()?;
        // Damaged partitions are left out, as if this node did not own them.
        let unmeasured = replica.unmeasured_partitions();
        let basis = (view.topology.epoch(), view.sets_digest(), unmeasured.len());
        let changed: Vec<KeyspaceId> = if self.basis.replace(basis) == Some(basis) {
            let changed =
                revisions.iter().filter(|(id, now)| self.revisions.get(*id) != Some(*now));
            changed.map(|(id, _)| *id).collect()
        } else {
            self.owned.clear();
            view.in_use.iter().map(|keyspace| keyspace.id).collect()
        };
        self.revisions = revisions;
        self.round += 1;
        let partitions: Partitions = replica.partitions();
        for keyspace in changed.iter().filter_map(|id| view.in_use.by_id(*id)) {
            let (owned, count) =
                self.owned.entry(view.replica_sets(keyspace).0).or_insert_with(|| {
                    let owned: Vec<bool> = partitions
                        .iter()
                        .map(|partition| {
                            !unmeasured.contains(&partition)
                                && view.replicas(keyspace, partition).is_complete(own)
                        })
                        .collect();
                    let count: u64 = owned.iter().copied().map(u64::from).sum();
                    (owned, count)
                });
            let is_owned =
                |token: Token| owned.get(partitions.partition_of(token).0 as usize) == Some(&true);
            replica.verify_sizes(keyspace.id, LOOKUPS.div_ceil(changed.len()), self.round);
            self.table
                .set(keyspace.id, replica.estimate_size(keyspace.id, is_owned).to_share(*count));
        }
        Some(self.table.since(known))
    }
}
