//! Spreads the keyspace definitions from before cluster version 8. Later ones are part of the topology.
//!
//! 1. The node that creates a keyspace sends its definition to all live peers.
//! 2. Gossip carries a digest of the definitions. A node that sees a different digest starts an exchange with a few of the peers
//!    that have it. They send only the buckets of names that differ (`keyspace_digests.rs`).
//! 3. Equal definitions of one name are one keyspace. Of different ones the earliest keeps the name, and each also has a name of its own.
//! 4. If a full disk leaves it unknown whether a change was stored, a task retries until the metadata can be read again.
//!
//! Settings, grants and dropped keyspaces are part of the topology (`admin/alterations.rs`).

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::{KeyspaceId, NodeIndex};
use atoll_protocol::keyspace::{KeyspaceChange, KeyspaceMap};
use atoll_protocol::put::Liveness;
use atoll_protocol::quorum::Level;
use atoll_protocol::report::ConditionKind;
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::{Failure, Invalid, PeerReply, PeerRequest};
use bytes::Bytes;
use parking_lot::Mutex;

use super::ServiceParts;
use super::keyspace_digests::{BucketDigests, RecentExchanges};
use super::params::BUDGET_DEFAULT;
use crate::cluster::state::{ChangeError, View};
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::join::join_all;
use crate::store::meta::MetaError;

/// The interval between attempts to read the metadata after a write with an unknown outcome.
const SETTLE_PAUSE: Duration = Duration::from_secs(1);

/// The subject of the `disk-full` condition when keyspace definitions cannot be stored.
pub(super) const METADATA: &str = "metadata";

/// Exchanges keyspace definitions with peers.
pub(super) struct KeyspaceSync {
    parts: Arc<ServiceParts>,
    /// Exchanges in flight with peers whose definitions differ.
    exchanges: AtomicU32,
    recent: Mutex<RecentExchanges>,
    /// The bucket digests that were last computed, with the digest of all those definitions.
    buckets: Mutex<Option<(u64, BucketDigests)>>,
}

impl KeyspaceSync {
    pub(super) fn new(parts: Arc<ServiceParts>) -> Self {
        Self {
            parts,
            exchanges: AtomicU32::default(),
            recent: Mutex::default(),
            buckets: Mutex::default(),
        }
    }

    /// Exchanges definitions in the background with `peer`, which has gossiped `digest`.
    pub(super) fn start_exchange(self: &Arc<Self>, peer: NodeIndex, digest: u64) {
        if !self.recent.lock().admit(digest, self.parts.deps.env.mono()) {
            return;
        }
        let sync = self.clone();
        self.exchanges.fetch_add(1, Ordering::Relaxed);
        self.parts.deps.tasks.spawn("keyspace-exchange", async move {
            let deadline = sync.parts.deps.env.mono().after(BUDGET_DEFAULT);
            sync.exchange_keyspaces(peer, &KeyspaceMap::default(), deadline).await;
            sync.exchanges.fetch_sub(1, Ordering::Release);
        });
    }

    /// Replaces an unknown-keyspace `failure` with `NotServing` if this node may not have learned all keyspaces yet.
    pub(super) fn mask_unknown_keyspace(&self, failure: &Failure) -> Option<Failure> {
        let is_denial = matches!(failure, Failure::Invalid(Invalid::UnknownKeyspace { .. }));
        let may_lack = || {
            let view = self.parts.deps.cluster.view();
            self.parts.deps.replica.standing() != ServingState::Serving
                || view.awaits_tables()
                || self.parts.deps.peers.is_outdated(view.topology.epoch())
                || self.exchanges.load(Ordering::Acquire) > 0
        };
        (is_denial && may_lack() && !seeded_bug(Mutant::UnheardKeyspaceDenied))
            .then(|| self.parts.not_serving("it may not know all keyspaces yet"))
    }

    /// Merges a peer's keyspaces into ours, and replies with those that it may lack according to the digests in `payload`.
    pub(super) async fn answer(
        self: &Arc<Self>,
        theirs: KeyspaceMap,
        payload: &[u8],
    ) -> (PeerReply, Bytes) {
        let (ours, payload) =
            match (self.merge_keyspaces(theirs).await, BucketDigests::decode(payload)) {
                // The peer's definitions could not be stored, so send none back.
                (None, _) => (KeyspaceMap::default(), Bytes::new()),
                (Some(view), None) => (view.gossiped.clone(), Bytes::new()),
                (Some(view), Some(theirs)) => {
                    let digests = self.digests(&view);
                    (digests.differing(&view.gossiped, &theirs), digests.encode())
                }
            };
        (PeerReply::Keyspaces(ours), payload)
    }

    fn digests(&self, view: &View) -> BucketDigests {
        let (all, mut buckets) = (view.gossiped_digest(), self.buckets.lock());
        buckets.take_if(|(known, _)| *known != all);
        buckets.get_or_insert_with(|| (all, BucketDigests::of(&view.gossiped))).1.clone()
    }

    /// Merges a peer's keyspaces into ours. Returns the resulting view, or `None` if they cannot be stored.
    async fn merge_keyspaces(self: &Arc<Self>, theirs: KeyspaceMap) -> Option<Arc<View>> {
        let cluster = self.parts.deps.cluster.clone();
        let view = cluster.view();
        if !cluster.in_doubt()
            && theirs.iter().all(|keyspace| view.gossiped.by_name(&keyspace.name) == Some(keyspace))
        {
            return Some(view);
        }
        let merged = self.parts.deps.env.blocking(move || {
            let mut changes = Vec::new();
            let result = cluster.change_keyspaces(|keyspaces| {
                changes = keyspaces.merge(&theirs);
                Ok::<(), std::convert::Infallible>(())
            });
            (result, changes)
        });
        match merged.await {
            (Ok(view), changes) => {
                if !changes.is_empty() {
                    self.parts.deps.conditions.clear(ConditionKind::DiskFull, METADATA);
                }
                changes.into_iter().for_each(|change| self.report_change(change));
                Some(view)
            }
            (Err(ChangeError::Meta(error)), _) => {
                // Report the full disk. The next gossip retries the merge, and the first success clears the condition.
                self.parts.deps.conditions.raise(
                    ConditionKind::DiskFull,
                    METADATA,
                    error.to_string(),
                );
                self.not_stored(&error);
                None
            }
            (Err(ChangeError::Refused(never)), _) => match never {},
        }
    }

    fn report_change(&self, change: KeyspaceChange) {
        match change {
            KeyspaceChange::Added { keyspace } => {
                tracing::info!(keyspace = %keyspace.name, "keyspace learned from a peer");
            }
            KeyspaceChange::Backdated { keyspace } => {
                tracing::debug!(keyspace = %keyspace.name, "keyspace was created earlier elsewhere");
            }
            KeyspaceChange::Replaced { lost, .. } => {
                self.parts.deps.conditions.raise_defined_twice(&lost);
            }
        }
    }

    /// Converts a metadata error to a failure for the client. A full disk is temporary. Any other error leaves the file in an
    /// unknown state and stops the process, as for the write-ahead log.
    pub(super) fn not_stored(self: &Arc<Self>, error: &MetaError) -> Failure {
        if !error.is_full() {
            self.parts.deps.env.exit(&format!("cannot store keyspaces: {error}"));
        }
        if !error.may_have_applied() {
            return Failure::Storage { detail: format!("{error}; nothing was written") };
        }
        self.parts.deps.conditions.raise(ConditionKind::DiskFull, METADATA, error.to_string());
        let sync = self.clone();
        self.parts
            .deps
            .tasks
            .spawn("keyspaces-settle", async move { sync.settle_keyspaces().await });
        // Report an unknown outcome at level `ONE`, since the only acknowledgement needed was this node's own durable write.
        Failure::nothing_acked(Level::One)
    }

    /// Retries reading the stored keyspaces until the outcome of the failed write is known.
    async fn settle_keyspaces(&self) {
        while self.parts.deps.cluster.in_doubt() {
            self.parts.deps.env.sleep(SETTLE_PAUSE).await;
            let cluster = self.parts.deps.cluster.clone();
            let read = move || cluster.change_keyspaces(|_| Ok::<(), std::convert::Infallible>(()));
            match self.parts.deps.env.blocking(read).await {
                Err(ChangeError::Meta(error)) if !error.is_full() => {
                    self.parts.deps.env.exit(&format!("cannot read keyspaces: {error}"));
                }
                _ => {}
            }
        }
        self.parts.deps.conditions.clear(ConditionKind::DiskFull, METADATA);
    }

    /// Exchanges definitions with all live peers; returns those that answered.
    pub(super) async fn exchange_with_all(self: &Arc<Self>, deadline: MonoTime) -> Vec<NodeIndex> {
        self.send_to_all(&KeyspaceMap::default(), deadline).await
    }

    /// Like [`exchange_with_all`](Self::exchange_with_all), after this node has created `keyspace`.
    pub(super) async fn announce(
        self: &Arc<Self>,
        keyspace: KeyspaceId,
        deadline: MonoTime,
    ) -> Vec<NodeIndex> {
        let new =
            self.parts.deps.cluster.view().gossiped.only(|definition| definition.id == keyspace);
        self.send_to_all(&new, deadline).await
    }

    async fn send_to_all(
        self: &Arc<Self>,
        new: &KeyspaceMap,
        deadline: MonoTime,
    ) -> Vec<NodeIndex> {
        let view = self.parts.deps.cluster.view();
        let alive = view
            .topology
            .node_indices()
            .filter(|&node| self.parts.deps.peers.liveness(node) == Liveness::Alive);
        let exchange =
            |node| async move { self.exchange_keyspaces(node, new, deadline).await.map(|()| node) };
        join_all(alive.map(exchange)).await.into_iter().flatten().collect()
    }

    /// Synchronizes keyspace definitions with `peer`, which probably lacks `new`.
    async fn exchange_keyspaces(
        self: &Arc<Self>,
        peer: NodeIndex,
        new: &KeyspaceMap,
        deadline: MonoTime,
    ) -> Option<()> {
        let cluster = &self.parts.deps.cluster;
        let ours = self.digests(&cluster.view()).encode();
        let theirs = self.send_keyspaces(peer, new.clone(), ours, deadline).await?;
        let (theirs, view) = (BucketDigests::decode(&theirs)?, cluster.view());
        let ours = self.digests(&view);
        let lacking = ours.differing(&view.gossiped, &theirs);
        if !lacking.is_empty() {
            self.send_keyspaces(peer, lacking, ours.encode(), deadline).await?;
        }
        Some(())
    }

    /// Sends `keyspaces` to `peer`, and merges those in its reply. Returns the payload of the reply.
    async fn send_keyspaces(
        self: &Arc<Self>,
        peer: NodeIndex,
        keyspaces: KeyspaceMap,
        digests: Bytes,
        deadline: MonoTime,
    ) -> Option<Bytes> {
        let request = PeerRequest::Keyspaces(keyspaces);
        match self.parts.deps.peers.invoke(peer, &request, deadline).payload(digests).await {
            Ok((PeerReply::Keyspaces(theirs), payload)) => {
                self.merge_keyspaces(theirs).await.map(|_| payload)
            }
            Ok(_) => None,
            Err(error) => {
                tracing::debug!(%peer, %error, "keyspaces not exchanged");
                None
            }
        }
    }
}
