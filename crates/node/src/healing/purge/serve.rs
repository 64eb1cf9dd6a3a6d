//! Purge request handlers: an owner reports a cut (its last minted counters), adopts a frontier, or sweeps keys for the leader.
//!
//! Invariants
//! - A cut is reported only after every write that it covers is durable.
//! - A frontier is first stored durably, then enforced, and only then acknowledged.
//! - Nothing is deleted under a frontier that this owner has not stored.
//! - An owner whose data directory is being refilled agrees to nothing.
//! - A leader with a different topology epoch gets no cut. It might treat former owners as current ones, or compare Merkle trees
//!   that cover different keyspaces on this node.

use std::sync::Arc;

use atoll_protocol::ids::{Epoch, KeyspaceId};
use atoll_protocol::purge::{PurgeFrontier, Trimmed};
use atoll_protocol::token::Partition;
use atoll_protocol::version::Timestamp;
use atoll_protocol::wire::{Cut, PURGE_PARTITIONS_MAX, PurgeReply, PurgeRequest, RECORDS_MAX};
use bytes::Bytes;

use super::{CHANGED, MOVING, Purge, is_moving};
use crate::runtime::join::join_all;
use crate::store::replica::{ReadSource, StoredKey};

impl Purge {
    /// Answers the leader of a partition, whose topology has the epoch `planned`.
    pub async fn answer(&self, request: PurgeRequest, planned: Epoch) -> PurgeReply {
        let is_other_epoch = planned != self.deps().cluster.view().topology.epoch();
        let answered = match request {
            PurgeRequest::Cut { .. } if is_other_epoch => Err(CHANGED.to_owned()),
            PurgeRequest::Cut { partitions } => self.cut(&partitions).await.map(PurgeReply::Cut),
            PurgeRequest::Adopt { cut, keyspaces, frontiers } => {
                self.adopt(cut, &keyspaces, &frontiers).await.map(|()| PurgeReply::Adopted)
            }
            PurgeRequest::Sweep { frontier, keys } => self.sweep(frontier, keys).await,
        };
        answered.unwrap_or_else(PurgeReply::Refused)
    }

    async fn cut(&self, partitions: &[Partition]) -> Result<Cut, String> {
        if partitions.len() > PURGE_PARTITIONS_MAX {
            return Err("too many partitions at once".to_owned());
        }
        let (env, replica) = (&self.deps().env, &self.deps().replica);
        // Refuse if this replica does not serve reads, because it may still hold purged records, and may lack live ones.
        replica.check_standing(ReadSource::Disk).map_err(|error| error.to_string())?;
        let id = env.random_u64();
        // Start tracking the timestamps of new writes before reading the clock, so that `check_cut` sees every later write.
        replica.frontiers().begin_cut(id, partitions);
        let bounds = env.wall_bounds().ok_or("it has not compared its clock with a peer yet")?;
        let (wall, incarnation) = (*bounds.start(), replica.incarnation());
        for partition in partitions {
            replica.frontiers().end_terms(*partition, Timestamp(env.wall().max(wall).as_micros()));
        }
        let minted = partitions.iter().map(|partition| replica.minted_durably(*partition));
        let minted = join_all(minted).await.into_iter().collect::<Result<_, _>>();
        let minted = minted.map_err(|error| error.to_string())?;
        let keyspaces = self.deps().cluster.view().keyspaces_digest();
        Ok(Cut { id, incarnation, minted, wall, keyspaces })
    }

    async fn adopt(
        &self,
        cut: u64,
        keyspaces: &[KeyspaceId],
        frontiers: &[(Partition, PurgeFrontier)],
    ) -> Result<(), String> {
        if frontiers.len() > PURGE_PARTITIONS_MAX {
            return Err("too many partitions at once".to_owned());
        }
        let of = |keyspace: &KeyspaceId| {
            let keyspace = *keyspace;
            frontiers
                .iter()
                .map(move |(partition, frontier)| ((keyspace, *partition), frontier.clone()))
        };
        let adopted = keyspaces.iter().flat_map(of).collect();
        self.deps().frontiers.adopt(adopted, || self.check_cut(cut, frontiers)).await
    }

    /// Checks that the cut (counter snapshot) `id` is still valid, and that all writes minted since are later than `frontiers`.
    fn check_cut(&self, id: u64, frontiers: &[(Partition, PurgeFrontier)]) -> Result<(), String> {
        for (partition, frontier) in frontiers {
            let stored = self.deps().replica.frontiers();
            match stored.is_later(id, *partition, frontier.timestamp()) {
                Some(true) => {}
                Some(false) => return Err("its clock was set back meanwhile".to_owned()),
                None => return Err("it was restarted or repaired meanwhile".to_owned()),
            }
        }
        Ok(())
    }

    async fn sweep(&self, frontier: PurgeFrontier, keys: Vec<Bytes>) -> Result<PurgeReply, String> {
        if keys.len() > RECORDS_MAX {
            return Err("too many keys at once".to_owned());
        }
        let replica = &self.deps().replica;
        let frontier = Arc::new(frontier);
        let keys = keys.into_iter().map(StoredKey::parse).collect::<Option<Vec<_>>>();
        let keys = keys.ok_or("a key is malformed")?;
        let view = self.deps().cluster.view();
        if keys.iter().any(|key| is_moving(&view, key.partition(replica.partitions()))) {
            return Err(MOVING.to_owned());
        }
        let has_stored = |key: &StoredKey| {
            let stored = replica.frontiers().of(key, replica.partitions());
            stored.is_some_and(|stored| stored.includes(&frontier))
        };
        if !keys.iter().all(has_stored) {
            return Err("it does not know what was agreed any more".to_owned());
        }
        let purges = keys.into_iter().map(|key| replica.purge(key, &frontier, None));
        let purged = join_all(purges).await.into_iter().collect::<Result<Vec<_>, _>>();
        let purged = purged.map_err(|error| error.to_string())?;
        let count = purged.into_iter().filter(|trimmed| *trimmed == Trimmed::All).count();
        Ok(PurgeReply::Swept { purged: u32::try_from(count).unwrap_or(u32::MAX) })
    }
}
