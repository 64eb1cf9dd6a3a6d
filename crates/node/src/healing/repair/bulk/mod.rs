//! Bulk transfer: copies the token ranges that this node mostly lacks, before they are compared (decision 0045).
//!
//! 1. Both sides count their keys in each Merkle leaf. A leaf is copied if the peer has at least twice as many.
//! 2. The peer sends these ranges in checksummed pieces (`send.rs`). The next piece is fetched while the last one is written.
//! 3. Pieces are ingested as finished files. After a restart the counts show what is left, so there is no other progress record.
//! 4. An ingestion holds all writes for several syncs. If requests wait for a slow disk, pieces go through the log instead.
//!
//! Invariant: a copy is complete only after the comparison that follows. That also brings what a transfer has skipped or lost.

mod refill;
mod send;

use std::time::Duration;

use atoll_protocol::collections::sort;
use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::merkle::{LEAVES, Leaf, PlacementGroup};
use atoll_protocol::token::{Partition, Partitions, Token};
use atoll_protocol::wire::{RepairReply, RepairRequest, decode_piece};
use atoll_storage::{Packer, Unpacked, Unpacker};
use bytes::Bytes;
use futures_util::future::{OptionFuture, join};

use super::catch_up::CatchUp;
use super::claims::Side;
use super::error::{RepairError, unexpected};
use super::owned::MerkleTreeId;
use super::ranges::{runs_of, tokens_of};
use super::state::{Initiator, LocalReplica};
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::pacer::{Work, WorkClass};
use crate::store::replica::{RecordIngest, StoredKey};
use crate::telemetry::counters::Counter;

pub(super) use send::PieceRequest;

/// The maximum number of bulk transfers that a node receives at once. Each keeps two replies and one ingestion's keys in memory.
pub(super) const TRANSFERS_MAX: usize = 4;

/// The maximum size of a piece (one reply of a bulk transfer). At a round trip of 100 ms, this allows 40 MB/s per transfer.
const PIECE_BYTES_MAX: u32 = 4 << 20;

/// The size of the first reply of a transfer, small enough for a slow link to deliver in time.
const PIECE_BYTES_FIRST: u32 = 256 << 10;

/// The minimum size of a piece (one reply). Encrypting and sending this much delays client requests by about 0.1 ms.
const PIECE_BYTES_MIN: u32 = 32 << 10;

/// The target rate while the node serves requests: 25 MB/s. Multiplied by the round-trip time, it gives the size of a reply.
const BUSY_BYTES_PER_MICRO: u32 = 25;

/// The CPU time for encrypting or decrypting a piece, and for its packets.
const PIECE_NANOS_PER_BYTE: u64 = 3;

/// The requested reply size doubles if a fetch takes less than this, and is halved otherwise. This is far below the timeout of a
/// call.
const PIECE_TIME: Duration = Duration::from_millis(800);

/// The memtable size divided by this is the minimum number of keys for a bulk transfer: 256 by default. Fewer keys do not justify
/// a new SSTable and a flush.
const MEMTABLE_BYTES_PER_KEY: u64 = 128 << 10;

/// How missing data is fetched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Transfer {
    /// Records are fetched only by the Merkle tree comparison.
    Records,
    /// Whole token ranges are copied before the comparison. Within a datacenter, compressed values are sent as they are stored.
    Bulk,
}

/// The state of a transfer in progress.
struct Source {
    peer: NodeIndex,
    group: PlacementGroup,
    ranges: Vec<(Token, Token)>,
    /// The stored key at which the next reply starts.
    start: Bytes,
    piece_bytes: u32,
    /// Decodes values that the peer sends in their compressed form; `None` if records are fetched uncompressed.
    unpacker: Option<Unpacker>,
}

/// One reply of a bulk transfer whose records are not checked yet, with the bounds of its keys.
struct Piece {
    records: Vec<(Bytes, Bytes)>,
    unpacker: Option<Unpacker>,
    /// The size of its payload.
    bytes: usize,
    ranges: Vec<(Token, Token)>,
    start: Bytes,
    end: Option<Bytes>,
}

impl Initiator {
    /// Copies the ranges of `partitions` in which this node lacks most keys. Returns whether there were any.
    pub(super) async fn copy_in_bulk(
        &self,
        job: CatchUp<'_>,
        group: PlacementGroup,
        mut partitions: Vec<Partition>,
    ) -> Result<bool, RepairError> {
        let (replica, claim) = (&self.local.replica, (job.peer, Side::Bulk));
        // Do not ingest before the peers have checked the directory: a higher sequence number could hide that it is outdated.
        if partitions.is_empty() || replica.standing() == ServingState::Undecided {
            return Ok(false);
        }
        let _turn = self.transfers.acquire().await.map_err(|_| RepairError::Gone)?;
        if replica.is_refusing() {
            return Ok(false);
        }
        sort::ascending(&mut partitions);
        partitions.dedup();
        partitions.retain(|&partition| {
            !self.local.has_frontier(group, partition)
                && self.claims.claim(partition, claim, self.env.mono())
        });
        let copied = self.copy_claimed(job, group, &partitions).await;
        partitions.into_iter().for_each(|partition| self.claims.release(partition, claim));
        copied
    }

    async fn copy_claimed(
        &self,
        CatchUp { peer, progress, .. }: CatchUp<'_>,
        group: PlacementGroup,
        partitions: &[Partition],
    ) -> Result<bool, RepairError> {
        let (replica, ranges) =
            (&self.local.replica, self.lacking_ranges(peer, group, partitions).await?);
        let piece_bytes = PIECE_BYTES_FIRST.min(self.local.piece_bytes_max(self.peers.rtt(peer)));
        // Copy compressed values only within a datacenter, because their dictionary may contain data of any keyspace.
        let (topology, own_dc) = (self.cluster.view().topology.clone(), self.cluster.own_dc());
        let is_near = topology.node(peer).is_some_and(|node| node.dc == own_dc)
            && !topology.is_cleaning(own_dc);
        let unpacker = is_near.then(Unpacker::default);
        let mut source = Source { peer, group, ranges, start: Bytes::new(), piece_bytes, unpacker };
        if source.ranges.is_empty() {
            return Ok(false);
        }
        let (mut ingest, mut next) = (replica.ingest(), Some(self.fetch_piece(&mut source).await));
        while let Some(Ok(piece)) = next {
            partitions.iter().for_each(|&partition| {
                _ = self.claims.claim(partition, (peer, Side::Bulk), self.env.mono())
            });
            let (records, bytes) = (piece.records.len(), piece.bytes);
            let copied = piece.partitions_ended(replica.partitions());
            let fetching =
                OptionFuture::from(piece.end.is_some().then(|| self.fetch_piece(&mut source)));
            let (fetched, written) = join(fetching, self.write_piece(ingest, piece)).await;
            (ingest, next) = (written?, fetched);
            progress.note_page(records, bytes);
            progress.note_copied(copied.map(|partition| MerkleTreeId { sets: group, partition }));
        }
        // Commit the received records even if the peer has disconnected.
        self.commit(ingest).await?;
        next.transpose().map(|_| true)
    }

    /// The token ranges to copy, ascending; none if they have too few keys.
    async fn lacking_ranges(
        &self,
        peer: NodeIndex,
        group: PlacementGroup,
        partitions: &[Partition],
    ) -> Result<Vec<(Token, Token)>, RepairError> {
        if partitions.is_empty() {
            return Ok(Vec::new());
        }
        let request = RepairRequest::KeyCounts { sets: group, partitions: partitions.to_vec() };
        let (RepairReply::KeyCounts(theirs), _) = self.ask(peer, request, Bytes::new()).await?
        else {
            return Err(unexpected());
        };
        let (replica, ours) =
            (&self.local.replica, self.local.key_counts(group, partitions.to_vec()).await?);
        let (mut ranges, mut keys) = (Vec::new(), 0);
        for (&partition, (ours, theirs)) in
            partitions.iter().zip(ours.chunks(LEAVES).zip(theirs.chunks(LEAVES)))
        {
            let (leaves, count) = lacking_leaves(ours, theirs);
            keys += count;
            ranges.extend(
                runs_of(&leaves)
                    .filter(|_| count > 0)
                    .filter_map(|run| tokens_of(replica.partitions(), partition, run)),
            );
        }
        Ok(if keys >= replica.memtable_bytes() / MEMTABLE_BYTES_PER_KEY {
            ranges
        } else {
            Vec::new()
        })
    }

    async fn fetch_piece(&self, source: &mut Source) -> Result<Piece, RepairError> {
        let (began, start, ranges) = (self.env.mono(), source.start.clone(), source.ranges.clone());
        let request = RepairRequest::Piece {
            sets: source.group,
            ranges: ranges.clone(),
            start: start.clone(),
            bytes_max: source.piece_bytes,
        };
        // Values for the log are decompressed all at once, and compressed ones could exceed the size of a piece many times.
        source.unpacker.take_if(|_| self.local.replica.has_slow_syncs());
        let known = source.unpacker.as_mut().map(Unpacker::request).unwrap_or_default();
        let (RepairReply::Piece { next }, payload) = self.ask(source.peer, request, known).await?
        else {
            return Err(unexpected());
        };
        if let Some(next) = &next {
            let token = StoredKey::head(next).filter(|_| *next > start).ok_or_else(unexpected)?;
            source.ranges.retain(|(_, last)| *last >= token);
            source.start = next.clone();
        }
        let is_quick = self.env.mono().since(began) < PIECE_TIME;
        source.piece_bytes = if is_quick { source.piece_bytes * 2 } else { source.piece_bytes / 2 }
            .max(PIECE_BYTES_MIN)
            .min(self.local.piece_bytes_max(self.peers.rtt(source.peer)));
        let bytes = payload.len();
        let mut records = decode_piece(payload).ok_or_else(damaged)?;
        // A peer that is cleaning its files for a residency rule sends plain records, which have no header.
        source.unpacker.take_if(|_| records.first().is_none_or(|(key, _)| !key.is_empty()));
        if let Some((unpacker, ((_, header), rest))) =
            source.unpacker.as_mut().zip(records.split_first())
        {
            let packed = rest.iter().map(|(_, packed)| packed);
            unpacker.accept(header, packed.clone()).ok_or_else(damaged)?;
            let saved: usize = packed
                .map(|packed| Packer::unpacked_len(packed).saturating_sub(packed.len()))
                .sum();
            self.counters.add(Counter::RepairBytesSaved, saved as u64);

            records.remove(0);
        }
        Ok(Piece { records, unpacker: source.unpacker.clone(), bytes, ranges, start, end: next })
    }

    async fn write_piece(
        &self,
        mut ingest: RecordIngest,
        mut piece: Piece,
    ) -> Result<RecordIngest, RepairError> {
        let (topology, bytes) = (self.cluster.view().topology.clone(), piece.bytes);
        // Sync after each reply if either node is busy. Small replies indicate a busy peer, whose log may be on the same device.
        let is_busy = self.local.replica.pacer().is_busy(self.env.mono())
            || bytes < PIECE_BYTES_FIRST as usize;
        let is_logged = self.local.replica.has_slow_syncs() && !seeded_bug(Mutant::SlowDiskIngests);
        let write = move || {
            let mut logged: Vec<(Bytes, Bytes)> = Vec::new();
            for (key, record) in std::mem::take(&mut piece.records) {
                let key =
                    StoredKey::parse(key).filter(|key| piece.covers(key)).ok_or_else(unexpected)?;
                // Skip the records of erased keyspaces. The peer may not know of the erasure yet.
                if !StoredKey::keyspace_in(key.as_bytes()).is_some_and(|id| topology.is_erased(id))
                {
                    let record: Unpacked = match &piece.unpacker {
                        Some(unpacker) => unpacker.unpack(&record).ok_or_else(damaged)?,
                        None => record.into(),
                    };
                    if is_logged {
                        logged.push((key.bytes().clone(), record.value().clone()))
                    } else {
                        ingest.add(&key, record)?
                    }
                }
            }
            if is_busy {
                ingest.write_back()?;
            }
            Ok::<_, RepairError>((ingest, logged))
        };
        let (written, mut worked) = self.env.background(self.env.timed(write)).await;
        let (ingest, logged) = written?;
        if is_logged {
            let began = self.env.mono();
            let bytes = logged.iter().map(|(_, record)| record.len()).sum();
            let writes = self.local.join_records(logged).await?.records;
            self.counters.add(Counter::RecordsFetched, writes as u64);
            worked +=
                Work { writes, bytes, ..Work::default() }.share_of(self.env.mono().since(began));
        }
        self.local.replica.pace_work(WorkClass::Transfer, worked + piece_time(bytes)).await;
        if !ingest.is_full() {
            return Ok(ingest);
        }
        self.commit(ingest).await.map(|()| self.local.replica.ingest())
    }

    async fn commit(&self, ingest: RecordIngest) -> Result<(), RepairError> {
        let records = self.local.replica.commit_ingest(ingest).await?;
        self.counters.add(Counter::RecordsFetched, records);
        self.counters.add(Counter::RecordsIngested, records);
        Ok(())
    }
}

impl LocalReplica {
    /// The size limit of a piece (one reply) from a peer with the round-trip time `rtt`. Each piece takes a round trip, so
    /// distant peers need large ones. Small ones delay requests less, and fit the CPU's cache.
    fn piece_bytes_max(&self, rtt: Option<Duration>) -> u32 {
        let micros = u32::try_from(rtt.unwrap_or_default().as_micros()).unwrap_or(u32::MAX);
        let (rate, least, most) = match self.replica.pacer().step_bytes(self.env.mono()) {
            Some(step) => (BUSY_BYTES_PER_MICRO, step, PIECE_BYTES_MAX / 4),
            None => (8 * BUSY_BYTES_PER_MICRO, PIECE_BYTES_MAX / 4, PIECE_BYTES_MAX),
        };
        let limit = micros.saturating_mul(rate).clamp(least, most);
        u32::try_from(self.replica.memtable_bytes() / 8).unwrap_or(limit).clamp(1, limit)
    }
}

impl Piece {
    /// The partitions of which nothing is left to copy after this piece.
    fn partitions_ended(&self, all: Partitions) -> impl Iterator<Item = Partition> + use<> {
        let next = self.end.as_deref().and_then(StoredKey::head).map(|end| all.partition_of(end));
        let touched = self.ranges.iter().map(|(first, _)| all.partition_of(*first));
        let ended = touched.take_while(|partition| next.is_none_or(|next| *partition < next));
        ended.collect::<Vec<_>>().into_iter()
    }

    fn covers(&self, key: &StoredKey) -> bool {
        let range = self.ranges.get(self.ranges.partition_point(|(_, last)| *last < key.token()));
        range.is_some_and(|(first, _)| *first <= key.token())
            && *key.bytes() >= self.start
            && self.end.as_ref().is_none_or(|end| key.bytes() < end)
    }
}

/// The time that a request thread needs to send or receive a piece of `bytes`.
fn piece_time(bytes: usize) -> Duration {
    Duration::from_nanos(bytes as u64 * PIECE_NANOS_PER_BYTE)
}

fn damaged() -> RepairError {
    RepairError::Failed("a piece of a bulk transfer is damaged".to_owned())
}

/// Returns the leaves in which the peer has at least twice as many keys, and its number of keys in them. Leaves that are empty on
/// both sides are included, so that they do not split the ranges to copy.
fn lacking_leaves(ours: &[u32], theirs: &[u32]) -> (Vec<Leaf>, u64) {
    let lacking = Leaf::all()
        .zip(ours.iter().zip(theirs))
        .filter(|(_, (ours, theirs))| **theirs / 2 >= **ours);
    let (leaves, counts): (Vec<_>, Vec<_>) =
        lacking.map(|(leaf, (_, theirs))| (leaf, u64::from(*theirs))).unzip();
    (leaves, counts.into_iter().sum())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transfer_resumes_with_the_leaves_that_are_mostly_missing() {
        let (ours, theirs) = ([100, 70, 0, 0, 3, 1], [101, 100, 100, 0, 100, 1]);
        assert_eq!(lacking_leaves(&ours, &theirs), ([2, 3, 4].map(Leaf).to_vec(), 200));
    }
}
