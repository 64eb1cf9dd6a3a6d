//! The cluster as this node knows it: topology, keyspaces, placement, as one immutable snapshot.
//!
//! A request takes its [`View`] once, at the top. Topology and keyspaces change by publishing a new view; no request waits for
//! a lock.
//!
//! Invariants
//! - The epoch of the topology never decreases.
//! - Topology and keyspaces are stored before they are published. If the outcome of a write is unknown, the stored state is
//!   published once the metadata is readable again.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use arc_swap::{ArcSwap, ArcSwapOption};
use atoll_protocol::ids::{DcIndex, Epoch, KeyspaceId, NodeIndex};
use atoll_protocol::keyspace::KeyspaceMap;
use atoll_protocol::token::Partition;
use atoll_protocol::topology::{Doubts, Topology};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::mutants::{Mutant, seeded_bug};
use crate::store::meta::{Meta, MetaError};

mod admit;
mod documents;
mod doubts;
mod quorums;
mod replicas;
mod removal;
mod seals;
mod view;
mod health;

#[cfg(test)]
mod tests;

pub(crate) use admit::admit_peer;
pub(crate) use documents::{Audience, DocumentForm, Documents};
pub(crate) use health::{Impairment, OwnHealth};
pub use removal::removal_reason;
pub use replicas::{NextReplicas, PerReplica, Replicas};
use seals::Seals;
pub(crate) use view::ReplicaSets;
pub use view::View;

/// The cluster as one node knows it.
pub struct Cluster {
    own: NodeIndex,
    own_dc: DcIndex,
    meta: Arc<Meta>,
    view: ArcSwap<View>,
    documents: Documents,
    /// Earlier views with a different placement, kept until cleanup fetches them with [`Self::take_replaced_views`].
    replaced: Mutex<Vec<Arc<View>>>,
    /// The topology epoch, for outgoing frames. Updated before waiters are notified.
    epoch: Arc<AtomicU64>,
    /// Notified after each attempt to store a topology.
    epoch_changed: Notify,
    /// Whether the last such attempt has failed, as on a full disk.
    has_failed_to_store: AtomicBool,
    /// A later view than `view`, whose topology came from a peer and could not be stored. Only gets are planned with it.
    unstored: ArcSwapOption<View>,
    /// Held while a part of the view is being changed; readers never take it.
    change: Mutex<()>,
    /// Whether the stored keyspaces may differ from the published ones. Written under `change`.
    in_doubt: AtomicBool,
    seals: Seals,
    /// The serial keys in doubt that the topology does not list yet.
    doubts: ArcSwapOption<Doubts>,
    /// The epoch in which this node was removed, according to a peer; 0 if none has reported a removal.
    removed_in: AtomicU64,
    /// The latest epoch whose topology this release cannot read; 0 if there is none.
    unreadable: AtomicU64,
    /// Whether this cluster was founded beside a running one with the same name. Its data can then only be exported.
    pub(crate) is_duplicate: AtomicBool,
    pub(crate) health: OwnHealth,
    /// Receives each stored topology before it is published.
    observer: OnceLock<Observer>,
}

type Observer = Box<dyn Fn(&Topology) + Send + Sync>;

impl Cluster {
    /// The cluster of `topology` as node `own` of datacenter `own_dc`.
    pub fn new(
        (own, own_dc): (NodeIndex, DcIndex),
        topology: Arc<Topology>,
        keyspaces: KeyspaceMap,
        meta: Arc<Meta>,
    ) -> Self {
        let epoch = Arc::new(AtomicU64::new(topology.epoch().0));
        let epoch_changed = Notify::new();
        let seals = Seals::of(&topology, own_dc);
        let view = ArcSwap::from_pointee(View::new(topology, keyspaces));
        let documents = Documents::default();
        documents.remember(&view.load());
        let (change, in_doubt) = (Mutex::new(()), AtomicBool::default());
        Self {
            own,
            own_dc,
            meta,
            view,
            documents,
            replaced: Mutex::default(),
            epoch,
            epoch_changed,
            has_failed_to_store: AtomicBool::default(),
            unstored: ArcSwapOption::empty(),
            change,
            in_doubt,
            seals,
            doubts: ArcSwapOption::empty(),
            removed_in: AtomicU64::default(),
            unreadable: AtomicU64::default(),
            is_duplicate: AtomicBool::default(),
            health: OwnHealth::default(),
            observer: OnceLock::new(),
        }
    }

    /// Calls `observe` with the current topology, and with each later one before any request can use it. It must not block.
    pub(crate) fn observe(&self, observe: impl Fn(&Topology) + Send + Sync + 'static) {
        let _alone = self.change.lock();
        observe(&self.view().topology);
        assert!(self.observer.set(Box::new(observe)).is_ok(), "there is one observer");
    }

    /// The current snapshot.
    pub fn view(&self) -> Arc<View> {
        self.view.load_full()
    }

    /// Whether leases for local reads of `keyspace` may exist.
    pub(crate) fn ever_had_local_reads(&self, keyspace: KeyspaceId) -> bool {
        keyspace.is_serial() && self.view.load().topology.ever_had_local_reads(keyspace)
    }

    /// All other members.
    pub(crate) fn others(&self) -> impl Iterator<Item = NodeIndex> + Clone {
        self.view().topology.node_indices().filter(|node| *node != self.own)
    }

    /// The current snapshot, unless the stored keyspaces may differ from it.
    pub(crate) fn settled_view(&self) -> Option<Arc<View>> {
        let _alone = self.change.try_lock()?;
        (!self.in_doubt()).then(|| self.view())
    }

    /// A shared handle to the current epoch.
    pub fn epoch(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.epoch)
    }

    /// Waits for an epoch later than `known`, and returns it.
    pub async fn later_epoch(&self, known: Epoch) -> Epoch {
        self.watch_epoch(|epoch| (epoch > known).then_some(epoch)).await
    }

    /// Like [`Self::later_epoch`], but returns false as soon as this node fails to store topologies.
    pub(crate) async fn can_store_later_epoch(&self, known: Epoch) -> bool {
        let has_failed = || self.has_failed_to_store();
        self.watch_epoch(|epoch| (epoch > known || has_failed()).then_some(epoch > known)).await
    }

    /// Whether the last attempt to store a topology has failed.
    pub(crate) fn has_failed_to_store(&self) -> bool {
        self.has_failed_to_store.load(Ordering::Acquire)
    }

    /// Waits for a view with a later epoch than `known`, even one that is not stored. The replicas check the epoch of a get, so
    /// its coordinator need not remember it.
    pub(crate) async fn later_view_for_gets(&self, known: Epoch) -> Arc<View> {
        self.watch_epoch(|_| {
            let views = [Some(self.view()), self.unstored.load_full()].into_iter().flatten();
            views
                .max_by_key(|view| view.topology.epoch())
                .filter(|view| view.topology.epoch() > known)
        })
        .await
    }

    /// Lets gets use a peer's `topology`, which this node could not store.
    pub(crate) fn use_for_gets(&self, topology: Topology) {
        let _alone = self.change.lock();
        let (stored, unstored) = (self.view.load_full(), self.unstored.load_full());
        if topology.epoch() > unstored.as_ref().unwrap_or(&stored).topology.epoch() {
            let view = stored.followed_by(Arc::new(topology), stored.gossiped.clone());
            self.unstored.store(Some(Arc::new(view)));
            self.epoch_changed.notify_waiters();
        }
    }

    /// Calls `check` now and after each attempt to store a topology, until it has a result.
    async fn watch_epoch<T>(&self, check: impl Fn(Epoch) -> Option<T>) -> T {
        loop {
            // Register before checking, so that no change is missed.
            let changed = self.epoch_changed.notified();
            if let Some(result) = check(Epoch(self.epoch.load(Ordering::Acquire))) {
                return result;
            }
            changed.await;
        }
    }

    /// Stores `topology` and publishes it, if it is newer than the present one. Blocks on disk.
    ///
    /// # Errors
    /// The metadata error; the current topology stays in use.
    pub fn change_topology(&self, topology: Topology) -> Result<Arc<View>, MetaError> {
        let _alone = self.change.lock();
        let before = self.view.load_full();
        if topology.epoch() <= before.topology.epoch()
            || topology.ancestry().conflicts_with(before.topology.ancestry())
        {
            return Ok(before);
        }
        let stored: Result<(), MetaError> = self.meta.store_topology(&topology);
        self.has_failed_to_store.store(stored.is_err(), Ordering::Release);
        stored.inspect_err(|_| self.epoch_changed.notify_waiters())?;
        let view = Arc::new(before.followed_by(Arc::new(topology), before.gossiped.clone()));
        self.documents.remember(&view);
        self.observer.get().inspect(|observe| observe(&view.topology));
        self.replace_view(&view);
        self.unstored.store(None);
        self.epoch.store(view.topology.epoch().0, Ordering::Release);
        self.epoch_changed.notify_waiters();
        Ok(view)
    }

    /// Whether this node may carry out a request for a partition of a keyspace that was planned in the epoch `planned`.
    pub fn admits(&self, keyspace: KeyspaceId, partition: Partition, planned: Epoch) -> bool {
        if keyspace.is_serial() && self.has_unrecorded_doubt(keyspace, Some(partition)) {
            return false;
        }
        let view = self.view.load();
        if view.topology.is_doubted_since(keyspace, partition, planned)
            && !seeded_bug(Mutant::PlanBeforeDoubtAccepted)
        {
            return false;
        }
        if view.topology.is_dropped_since(keyspace, planned) {
            return false;
        }
        // Reject a request that was planned before the partition's minimum epoch. That minimum never exceeds this node's epoch,
        // so a request from the current epoch skips the lookup and its lock.
        if planned < view.topology.epoch()
            && self.seals.floors.since(partition).is_some_and(|floor| planned < floor)
        {
            return false;
        }
        let mut sealed_keyspace = None;
        if view.topology.has_changed_factors() {
            sealed_keyspace = self.seals.keyspaces.since(keyspace);
            let floor =
                view.topology.factor_floor(keyspace).max(sealed_keyspace.unwrap_or_default());
            if planned < floor && !seeded_bug(atoll_protocol::mutants::Mutant::StalePlanAccepted) {
                return false;
            }
            if view.topology.next_factors(keyspace).is_some_and(|next| next.joint.is_some()) {
                return true;
            }
        }
        let Some(factor) = self.own_factor(&view, keyspace) else { return true };
        let place = (self.own_dc, partition);
        // A former replica still serves requests that were planned while it was a replica.
        let sealed = self.seals.partitions.since(partition).or(sealed_keyspace);
        view.topology.admits(self.own, (place, factor), planned, sealed)
    }

    /// Whether this node has handed over its replica of a partition, so that further writes here would not reach the new owner.
    pub fn has_handed_over(&self, keyspace: KeyspaceId, partition: Partition) -> bool {
        let view = self.view.load();
        let place = (self.own_dc, partition);
        let Some(definition) = view.keyspaces.by_id(keyspace).filter(|_| view.topology.has_moved())
        else {
            return false;
        };
        let replicas = view.replicas(definition, partition);
        if let Some(next) = &replicas.next {
            let is_sealed = self.seals.keyspaces.since(keyspace).is_some();
            return is_sealed && next.leaving.contains(&self.own);
        }
        if replicas.nodes.iter().all(|(node, _)| *node != self.own) {
            return !view.topology.newcomers(place).contains(&self.own);
        }
        let factor = view.factor_in(definition, self.own_dc);
        view.topology.has_handed_over(
            self.own,
            (place, factor),
            self.seals.partitions.since(partition),
        )
    }

    /// The keyspace's replication factor in this datacenter; `None` if it is zero or no partition has ever moved.
    fn own_factor(&self, view: &View, keyspace: KeyspaceId) -> Option<u8> {
        if !view.topology.has_moved() {
            return None;
        }
        let keyspace = view.keyspaces.by_id(keyspace)?;
        Some(view.factor_in(keyspace, self.own_dc)).filter(|factor| *factor > 0)
    }

    /// Starts rejecting requests for `keyspace` that were planned before epoch `since`, from which its quorums include both the
    /// old and the new replicas.
    pub fn seal_keyspace(&self, keyspace: KeyspaceId, since: Epoch) {
        self.seals.keyspaces.seal(keyspace, since);
    }

    /// Undoes `seal_keyspace`, once no request that was planned during the change of replicas is in flight.
    pub fn forget_keyspace_seal(&self, keyspace: KeyspaceId) {
        self.seals.keyspaces.forget(keyspace);
    }

    /// Starts rejecting requests for `partition` that were planned before epoch `since`, from which its quorums include both the
    /// old and the new owner.
    pub fn seal(&self, partition: Partition, since: Epoch) {
        self.seals.partitions.seal(partition, since);
    }

    /// Starts rejecting requests planned before epoch `since`, because a lost owner of `partition` is being replaced in another
    /// datacenter. This minimum epoch is never removed, unlike the one set for a handover (`seals.rs`), because this node hands
    /// nothing over.
    pub fn raise_floor(&self, partition: Partition, since: Epoch) {
        self.seals.floors.raise(partition, since);
    }

    /// Forgets the minimum request epoch that `seal` has set for `partition`, once this node has dropped its data.
    pub fn forget_seal(&self, partition: Partition) {
        self.seals.partitions.forget(partition);
    }

    /// This node.
    pub fn own(&self) -> NodeIndex {
        self.own
    }

    /// This node's datacenter.
    pub fn own_dc(&self) -> DcIndex {
        self.own_dc
    }

    /// Applies `edit` to the definitions that nodes exchange, then stores and publishes the result.
    ///
    /// Blocks on disk if anything changed.
    ///
    /// # Errors
    /// The error of `edit`, or a metadata error. Nothing was written, unless the error says that it [may have
    /// been](MetaError::may_have_applied).
    pub fn change_keyspaces<E>(
        &self,
        edit: impl FnOnce(&mut KeyspaceMap) -> Result<(), E>,
    ) -> Result<Arc<View>, ChangeError<E>> {
        let _alone = self.change.lock();
        if self.in_doubt() {
            // Resolve the earlier in-doubt change first. If that fails, this change was definitely not applied.
            self.read_again().map_err(|error| ChangeError::Meta(error.not_applied()))?;
        }
        let before = self.view.load_full();
        let mut keyspaces = before.gossiped.clone();
        edit(&mut keyspaces).map_err(ChangeError::Refused)?;
        if keyspaces == before.gossiped {
            return Ok(before);
        }
        if !seeded_bug(Mutant::KeyspaceNotStored)
            && let Err(error) = self.meta.store_keyspaces(&keyspaces)
        {
            return self.settle(error, &keyspaces).map_err(ChangeError::Meta);
        }
        Ok(self.publish(keyspaces))
    }

    /// Whether the outcome of the last keyspace change is unknown. The next change resolves it.
    pub fn in_doubt(&self) -> bool {
        self.in_doubt.load(Ordering::Relaxed)
    }

    /// Determines whether a change to `wanted` was stored despite `error`.
    fn settle(&self, error: MetaError, wanted: &KeyspaceMap) -> Result<Arc<View>, MetaError> {
        if !error.may_have_applied() {
            return Err(error);
        }
        self.in_doubt.store(true, Ordering::Relaxed);
        match self.read_again() {
            Ok(view) if view.gossiped == *wanted => Ok(view),
            Ok(_) => Err(error.not_applied()),
            Err(_) => Err(error),
        }
    }

    /// Publishes the stored keyspaces. Reading them reopens the database, which makes the recovered state durable.
    fn read_again(&self) -> Result<Arc<View>, MetaError> {
        let stored = self.meta.keyspaces()?;
        self.in_doubt.store(false, Ordering::Relaxed);
        Ok(match stored {
            Some(stored) if stored != self.view.load().gossiped => self.publish(stored),
            _ => self.view.load_full(),
        })
    }

    fn publish(&self, keyspaces: KeyspaceMap) -> Arc<View> {
        let before = self.view.load_full();
        let view = Arc::new(before.followed_by(before.topology.clone(), keyspaces));
        self.replace_view(&view);
        view
    }

    fn replace_view(&self, view: &Arc<View>) {
        let before = self.view.swap(view.clone());
        if before.placement_version() != view.placement_version() {
            self.replaced.lock().push(before);
        }
    }

    /// The views whose placement was replaced since the last call, oldest first. Cleanup needs each of them: a node receives
    /// records even if it owns a partition only briefly.
    pub(crate) fn take_replaced_views(&self) -> Vec<Arc<View>> {
        std::mem::take(&mut *self.replaced.lock())
    }
}

/// Why the keyspaces did not change.
#[derive(Debug)]
pub enum ChangeError<E> {
    /// The edit refused.
    Refused(E),
    /// The metadata could not be written.
    Meta(MetaError),
}
