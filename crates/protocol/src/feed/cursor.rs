//! The state of a feed between two pages. The consumer stores it; nodes store nothing.
//!
//! ```text
//! offset size field
//!      0    1 kind       'F'
//!      1    1 version    1 or 2
//!      2    … cursor     the control-plane encoding of `Cursor`
//!      …    … latest     in version 2: the latest positions, in the same encoding
//!      …    8 checksum   xxh3 of everything before
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::client::ReadFeed;
use super::expiry::Stamp;
use super::peer::List;
use super::position::Position;
use crate::codec::{self, CodecError};
use crate::collections::VecMap;
use crate::ids::{DcIndex, KeyspaceId, NodeIndex};
use crate::mutants::{Mutant, seeded_bug};
use crate::quorum::Level;
use crate::topology::ClusterVersion;
use crate::topology::digest::Canonical;
use crate::wire::{ErrorCode, Failure, Invalid};

const KIND: u8 = b'F';

/// The feed that a cursor belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scope {
    keyspace: KeyspaceId,
    /// A digest of the filter, the segment and the level.
    query: u64,
    /// The datacenter in which the feed is read, if its consistency level is a local one.
    local: Option<DcIndex>,
}

/// The state of a feed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    scope: Scope,
    /// When the last complete pass over the keys began, or the first pass if none is complete. `None` before the first page.
    stamp: Option<Stamp>,
    positions: VecMap<NodeIndex, Position>,
    /// The nodes that answered every page of the last pass over the keys, and whose position was not lowered by `hold`.
    current: BTreeSet<NodeIndex>,
    pass: Option<Pass>,
    /// The ID of the last long poll, which may still be pending on some nodes.
    pub wait: u64,
    /// The highest sequence number that each node has reported, for detecting rollbacks. It is omitted if another field already
    /// stores it. Empty before cluster version 3.
    #[serde(skip)]
    latest: VecMap<NodeIndex, Position>,
}

/// The state of an unfinished pass: one walk over the feed's key range, page by page.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Pass {
    stamp: Stamp,
    /// The stored key at which the next page starts.
    place: Bytes,
    /// The sequence numbers from which the next pass will list changes, for the nodes that have answered every page so far.
    next: VecMap<NodeIndex, Position>,
    /// The nodes whose next position was lowered by `hold`, so that the next pass lists an undelivered write again.
    held: BTreeSet<NodeIndex>,
    /// The datacenters that every page has covered.
    covered: BTreeSet<DcIndex>,
}

/// Why a cursor cannot be continued.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CursorError {
    /// The cursor was altered, or is not a feed cursor.
    #[error(
        "it is damaged, or is not a feed cursor of this release; pass it exactly as it was returned"
    )]
    Damaged,
    /// The keyspace ID differs.
    #[error(
        "it belongs to another keyspace, or to a dropped one with the same name; start a new feed"
    )]
    OtherKeyspace,
    /// The request's options differ.
    #[error("it belongs to another feed; use the same keys, segment and level as before")]
    OtherFeed,
    /// The cursor's level is local to another datacenter.
    #[error(
        "it was read at LOCAL_QUORUM in another datacenter; continue there, or start a new feed. A feed at QUORUM can continue anywhere"
    )]
    OtherDatacenter,
    /// None of the cursor's data directories exists.
    #[error(
        "it belongs to another cluster, or all its nodes were replaced; discard your copy, and read from the start"
    )]
    OtherCluster,
    /// The cursor is so old that deletions which the consumer has not seen may have been purged.
    #[error(
        "deletions are kept for {} s, and its last pass began up to {} s ago; discard your copy, and read from the start. To allow more \
         time, use `atoll keyspace alter NAME --keep-deletions DURATION`, or split the feed with `--segment`",
        .retention.as_secs(), .age.as_secs().saturating_add(1)
    )]
    Expired {
        /// The age of the cursor.
        age: Duration,
        /// The shortest time for which deletions were retained since the cursor's last pass began.
        retention: Duration,
    },
    /// The replicas may lack states that were delivered.
    #[error(
        "the cluster's data was rolled back, or a quorum of replicas may have lost writes; discard your copy, and read from the start"
    )]
    RolledBack,
    /// It was read at `LOCAL_QUORUM` from replicas that no longer exist.
    #[error(
        "the keyspace no longer has replicas in this datacenter; discard your copy, and read from the start"
    )]
    ReplicasLeft,
}

impl Scope {
    /// The scope of `request`, which resolves to `keyspace` and `level` in the datacenter `local`.
    pub fn new(request: &ReadFeed, keyspace: KeyspaceId, level: Level, local: DcIndex) -> Self {
        let ReadFeed { keys, segment, .. } = request;
        let mut query = Canonical::new();
        query.bytes(&keys.prefix).bytes(&keys.from).bytes(&keys.to).text(&level.to_string());
        query.number(segment.index.into()).number(segment.of.into());
        Self { keyspace, query: query.finish(), local: level.is_local().then_some(local) }
    }
}

impl Cursor {
    /// The cursor before the first page.
    pub fn new(scope: Scope) -> Self {
        Self {
            scope,
            stamp: None,
            positions: VecMap::new(),
            current: BTreeSet::new(),
            pass: None,
            wait: 0,
            latest: VecMap::new(),
        }
    }

    /// Decodes a cursor of the feed `scope`.
    ///
    /// # Errors
    /// [`CursorError`] if it is damaged or belongs to another feed.
    pub fn decode(bytes: &[u8], scope: Scope) -> Result<Self, CursorError> {
        let intact =
            bytes.split_last_chunk().filter(|(body, sum)| xxh3_64(body).to_le_bytes() == **sum);
        let cursor = intact.and_then(|(body, _)| match body {
            [KIND, 1, rest @ ..] => codec::decode(rest).ok(),
            [KIND, 2, rest @ ..] => {
                let (cursor, latest): (Self, _) = codec::decode(rest).ok()?;
                Some(Self { latest, ..cursor })
            }
            _ => None,
        });
        let cursor: Self = cursor.ok_or(CursorError::Damaged)?;
        match cursor.scope {
            Scope { keyspace, .. } if keyspace != scope.keyspace => Err(CursorError::OtherKeyspace),
            Scope { query, .. } if query != scope.query => Err(CursorError::OtherFeed),
            Scope { local, .. } if local != scope.local => Err(CursorError::OtherDatacenter),
            _ => Ok(cursor),
        }
    }

    /// Encodes the cursor.
    ///
    /// # Errors
    /// [`CodecError::TooLarge`] if it has far more positions than a cluster has nodes.
    pub fn encode(&self) -> Result<Bytes, CodecError> {
        let (version, body) = if self.latest.is_empty() {
            (1, codec::encode(self)?)
        } else {
            (2, codec::encode(&(self, &self.latest))?)
        };
        let mut bytes = [&[KIND, version][..], &body].concat();
        bytes.extend(xxh3_64(&bytes).to_le_bytes());
        debug_assert_eq!(Self::decode(&bytes, self.scope).as_ref(), Ok(self));
        Ok(bytes.into())
    }

    /// The time from which the cursor's age counts.
    pub fn stamp(&self) -> Option<&Stamp> {
        self.stamp.as_ref()
    }

    /// Where the next page starts; `None` between passes.
    pub fn place(&self) -> Option<&Bytes> {
        self.pass.as_ref().map(|pass| &pass.place)
    }

    /// The point in the write sequence of `node` after which the feed lists that node's changes.
    pub fn position(&self, node: NodeIndex) -> Option<Position> {
        self.positions.get(&node).copied()
    }

    /// The highest known position of `node`. The consumer may have received that node's writes up to this position.
    pub fn latest(&self, node: NodeIndex) -> Option<Position> {
        let next = || self.pass.as_ref()?.next.get(&node);
        self.latest.get(&node).or_else(next).copied().or_else(|| self.position(node))
    }

    /// The nodes' current positions, followed by those that the pass in progress will advance to.
    pub fn all_positions(&self) -> impl Iterator<Item = &Position> {
        self.positions.values().chain(self.pass.iter().flat_map(|pass| pass.next.values()))
    }

    /// Whether the position of `node` advanced fully in the last pass, so that it lists only writes made since that pass began.
    pub fn is_current(&self, node: NodeIndex) -> bool {
        self.current.contains(&node)
    }

    /// Forgets the nodes that `exists` rejects.
    pub fn retain_nodes(&mut self, exists: impl Fn(NodeIndex) -> bool) {
        self.positions.retain(|node, _| exists(*node));
        self.latest.retain(|node, _| exists(*node));
    }

    /// Checks that the cursor's `age` is below `retention`, the shortest time for which deletions were kept in that period.
    ///
    /// # Errors
    /// [`CursorError::Expired`].
    pub fn check_age(&self, age: Duration, retention: Duration) -> Result<(), CursorError> {
        let retention = self.stamp().map_or(retention, |stamp| retention.min(stamp.retention));
        if age < retention || seeded_bug(Mutant::ExpiredCursorAccepted) {
            return Ok(());
        }
        Err(CursorError::Expired { age, retention })
    }

    /// Records the nodes and datacenters that have answered a page. If no pass is in progress, one begins at `stamp`.
    pub fn note_page(
        &mut self,
        lists: &BTreeMap<NodeIndex, List>,
        covered: &BTreeSet<DcIndex>,
        stamp: Stamp,
    ) {
        assert!(!lists.is_empty(), "a page has a quorum");
        let positions = lists.iter().map(|(node, list)| (*node, list.position));
        self.stamp.get_or_insert_with(|| stamp.clone());
        let pass = self.pass.get_or_insert_with(|| Pass {
            stamp,
            place: Bytes::new(),
            next: positions.clone().collect(),
            held: BTreeSet::new(),
            covered: covered.clone(),
        });
        if seeded_bug(Mutant::PositionFromLastPage) {
            pass.next.extend(positions);
        }
        pass.next
            .retain(|node, _| lists.contains_key(node) || seeded_bug(Mutant::SilentNodeMovesOn));
        pass.covered.retain(|dc| covered.contains(dc));
    }

    /// Makes the next pass list the write `sequence` of `node` again, because the consumer has not received a state that covers
    /// it.
    pub fn hold(&mut self, node: NodeIndex, sequence: u64) {
        debug_assert!(self.pass.is_some(), "the page was noted first");
        if let Some(pass) = &mut self.pass
            && let Some(next) = pass.next.get_mut(&node)
            && next.progress.sequence >= sequence
        {
            next.progress.sequence = sequence.saturating_sub(1);
            pass.held.insert(node);
        }
    }

    /// Finishes the current page. If `next` is a stored key, the following page starts there, and the result is `None`. If `next`
    /// is `None`, the pass over the key range is complete, and the result is the datacenters that all its pages covered.
    pub fn advance(&mut self, next: Option<Bytes>) -> Option<BTreeSet<DcIndex>> {
        debug_assert!(self.pass.is_some(), "the page was noted first");
        let pass = self.pass.take()?;
        if let Some(place) = next {
            debug_assert!(place > pass.place, "every page makes progress");
            self.pass = Some(Pass { place, ..pass });
            return None;
        }
        self.current = pass.next.keys().filter(|node| !pass.held.contains(node)).copied().collect();
        self.positions.extend(pass.next);
        self.stamp = Some(pass.stamp);
        Some(pass.covered)
    }

    /// Records the highest position of each node in `lists`, for detecting rollbacks. `before` is the cursor before this page.
    pub fn note_latest(
        &mut self,
        before: &Self,
        lists: &BTreeMap<NodeIndex, List>,
        version: ClusterVersion,
    ) {
        let mut latest = std::mem::take(&mut self.latest);
        if version < ClusterVersion::V3 {
            return;
        }
        for (node, next) in before.pass.iter().flat_map(|pass| &pass.next) {
            latest.entry(*node).or_insert(*next);
        }
        for (node, list) in lists {
            let mut reached = list.position;
            let listed = list.entries.iter().map(|(_, revision)| revision.sequence);
            reached.progress.sequence = listed.fold(reached.progress.sequence, u64::max);
            latest.insert(*node, reached);
        }
        latest.retain(|node, position| self.latest(*node) != Some(*position));
        self.latest = latest;
    }
}

impl From<CursorError> for Failure {
    fn from(error: CursorError) -> Self {
        let code = match error {
            CursorError::Expired { .. }
            | CursorError::OtherCluster
            | CursorError::RolledBack
            | CursorError::ReplicasLeft => ErrorCode::CursorExpired,
            CursorError::OtherDatacenter => ErrorCode::CursorNotLocal,
            _ => ErrorCode::CursorInvalid,
        };
        Self::from(Invalid::Message { detail: error.to_string() }).with_code(code)
    }
}
