//! The quorum rule of local reads: a request reveals a record only once no holder can return an older one alone.
//!
//! It begins when a majority has the record. For each holder that is named and was not part of that majority:
//! 1. It waits for the holder's *receipt*: its vote, or the digest of its record.
//! 2. If that is late or negative, it asks the holder to forget its mark. That needs no disk.
//! 3. If the holder is silent, it asks the grantors to stop renewing, and waits until the leases from a quorum have ended.
//! 4. If the holder is still silent then, the grantors leave it out, so that later requests do not stall.
//!
//! Invariant: the steps outlive their request. Otherwise clients with short timeouts would never get past a silent holder.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::codec::encode_payload;
use atoll_protocol::collections::{VecMap, VecSet};
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::local_reads::{KeyState, RENEWAL_INTERVAL, with_margin};
use atoll_protocol::quorum::Level;
use atoll_protocol::serial::{read_level, write_level};
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Partition;
use atoll_protocol::wire::Failure;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::oneshot;

use super::{Coordinator, Target, shortfall};
use crate::cluster::leases::{Exclude, Forget, Stop};
use crate::cluster::state::View;
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::env::BoxFuture;
use crate::runtime::join::join_all;
use crate::store::replica::StoredKey;

/// The least time that a holder has to forget a mark. One that is silent for much longer loses its leases anyway.
const FORGET_PATIENCE: Duration = Duration::from_millis(200);

/// The limit for all steps: four round trips of the 900 ms that leases allow, and the longest lease.
const CLEARING_MAX: Duration = Duration::from_secs(5);

/// Tells whether a holder has the record.
pub(super) type Receipt = BoxFuture<'static, bool>;

/// Ends when the holders of a page are cleared.
pub(in crate::request) type Clearing = BoxFuture<'static, Result<(), Failure>>;

/// A holder that may have older marks of some keys.
pub(in crate::request) struct Lagging {
    holder: NodeIndex,
    receipt: Receipt,
    keys: Vec<KeyState>,
    partitions: VecSet<Partition>,
}

/// The request that waits for holders.
pub(in crate::request) struct Revealing {
    pub(in crate::request) view: Arc<View>,
    pub(in crate::request) keyspace: Arc<Keyspace>,
    /// When it asked for the receipts.
    pub(in crate::request) began: MonoTime,
    pub(in crate::request) deadline: MonoTime,
}

impl Lagging {
    pub(super) fn new(
        holder: NodeIndex,
        receipt: Option<Receipt>,
        key: KeyState,
        partition: Partition,
    ) -> Self {
        let receipt = receipt.unwrap_or_else(|| Box::pin(async { false }));
        Self { holder, receipt, keys: vec![key], partitions: VecSet::from([partition]) }
    }

    /// All holders of the keys that a page reveals, because listings name none. `listed` has the stored keys with their digests.
    pub(in crate::request) fn of_page<'a>(
        view: &View,
        keyspace: &Keyspace,
        level: Level,
        listed: impl Iterator<Item = (&'a [u8], u64)>,
    ) -> Vec<Self> {
        if !view.topology.has_local_reads(keyspace.id)
            || read_level(level) != write_level(level)
            || seeded_bug(Mutant::PageSkipsHolder)
        {
            return Vec::new();
        }
        let mut lagging = VecMap::<NodeIndex, Self>::new();
        for (key, digest) in listed {
            let Some(token) = StoredKey::head(key) else { continue };
            let partition = view.topology.partitions().partition_of(token);
            let key = KeyState::new(key, Some(digest));
            for (holder, _) in view.replicas(keyspace, partition).holders() {
                let add = |known: &mut Self| {
                    known.keys.push(key);
                    known.partitions.insert(partition);
                };
                let first = || Self::new(holder, None, key, partition);
                lagging.entry(holder).and_modify(add).or_insert_with(first);
            }
        }
        lagging.into_values().collect()
    }
}

impl Revealing {
    pub(in crate::request) fn of(target: &Target, began: MonoTime, deadline: MonoTime) -> Self {
        Self { view: target.view.clone(), keyspace: target.keyspace.clone(), began, deadline }
    }
}

impl Coordinator {
    /// Begins to clear the `lagging` holders of a page of a scan or feed. The result is ready once they have no older marks.
    pub(in crate::request) fn clear_page(
        &self,
        request: Revealing,
        level: Level,
        lagging: Vec<Lagging>,
    ) -> Result<Option<Clearing>, Failure> {
        if lagging.is_empty() {
            return Ok(None);
        }
        let (slot, (sender, cleared)) = (self.enter()?, oneshot::channel());
        let missed = holders_missed(level, 0, lagging.len());
        let then = Box::new(move |is_clear| _ = sender.send(is_clear));
        self.clear(request, lagging, Box::new(slot), then);
        Ok(Some(Box::pin(async { if cleared.await == Ok(true) { Ok(()) } else { Err(missed) } })))
    }

    /// Calls `then` with whether the `lagging` holders were cleared by the deadline. `slot` is kept until all steps have ended.
    pub(super) fn clear(
        &self,
        request: Revealing,
        lagging: Vec<Lagging>,
        slot: Box<dyn Send>,
        then: Box<dyn FnOnce(bool) + Send>,
    ) {
        let this = self.clone();
        self.inner.tasks.spawn("clear-holders", async move {
            let each = lagging.into_iter().map(|lagging| this.clear_holder(&request, lagging));
            let mut all = pin!(join_all(each));
            let results = this.inner.env.until(request.deadline, &mut all).await;
            then(results.as_ref().is_some_and(|results| !results.contains(&false)));
            if results.is_none() {
                all.await;
            }
            drop(slot);
        });
    }

    async fn clear_holder(&self, request: &Revealing, lagging: Lagging) -> bool {
        let (inner, Lagging { holder, mut receipt, keys, partitions }) = (&self.inner, lagging);
        if holder == inner.cluster.own() {
            inner.leases.forget(&keys);
            return true;
        }
        // A grantor with a later topology has named it, so this node cannot reach it yet.
        if inner.cluster.view().topology.node(holder).is_none() {
            return false;
        }
        let end = inner.env.mono().after(CLEARING_MAX);
        // A holder that this node refuses has no lease, or should lose it. All steps then begin at once.
        let (patience, forget_patience) = if inner.leases.refuses(holder) {
            (Duration::ZERO, Duration::ZERO)
        } else {
            (Self::patience_with(inner.peers.rtt(holder)), FORGET_PATIENCE)
        };
        let receipt = match inner.env.until(request.began.after(patience), &mut receipt).await {
            Some(true) => return true,
            Some(false) => Box::pin(pending()),
            None => receipt,
        };
        let Ok(payload) = encode_payload(&keys) else { return false };
        let forget = inner.peers.invoke(holder, &Forget {}, end).payload(payload);
        let mut answer = pin!(async {
            tokio::select! {
                biased;
                true = receipt => true,
                reply = forget.into_future() => reply.is_ok(),
            }
        });
        let stop_at = inner.env.mono().after(patience.max(forget_patience));
        match inner.env.until(stop_at, &mut answer).await {
            Some(true) => true,
            Some(false) => self.end_leases(request, holder, &partitions, end).await,
            None => tokio::select! {
                biased;
                true = answer => true,
                true = self.end_leases(request, holder, &partitions, end) => true,
                else => false,
            },
        }
    }

    /// Stops the leases of `holder`. Returns whether those from a quorum of each of the `partitions` have ended by `end`.
    async fn end_leases(
        &self,
        Revealing { view, keyspace, .. }: &Revealing,
        holder: NodeIndex,
        partitions: &VecSet<Partition>,
        end: MonoTime,
    ) -> bool {
        let (inner, local) = (&self.inner, self.inner.cluster.own_dc());
        let sets: Vec<_> = partitions.iter().map(|it| view.replicas(keyspace, *it)).collect();
        let nodes = sets.iter().flat_map(|replicas| &replicas.nodes).map(|(node, _)| *node);
        let grantors: VecSet<_> = nodes.filter(|node| *node != holder).collect();
        let farthest = grantors.iter().filter_map(|node| inner.peers.rtt(*node)).max();
        let stop = &Stop { holder, grace: Self::patience_with(farthest) + RENEWAL_INTERVAL };
        let await_end = |grantor: NodeIndex| async move {
            let stopped = if grantor == inner.cluster.own() {
                inner.leases.stop(stop)
            } else {
                inner.peers.invoke(grantor, stop, end).await.ok()?
            };
            inner.env.until(end, inner.env.sleep(with_margin(stopped.left))).await?;
            Some((grantor, stopped))
        };
        let mut ends: FuturesUnordered<_> = grantors.iter().map(|it| await_end(*it)).collect();
        let (mut ended, mut has_waited, mut is_quorum) = (VecSet::new(), false, false);
        while !is_quorum && let Some(next) = ends.next().await {
            let Some((grantor, stopped)) = next else { continue };
            has_waited |= !stopped.left.is_zero();
            // A node with a later topology may no longer be a replica, so a quorum with it could miss the holder's grantors.
            ended.extend((stopped.epoch <= view.topology.epoch()).then_some(grantor));
            let counts = |node| ended.contains(&node);
            is_quorum =
                sets.iter().all(|it| shortfall(it, Level::Quorum, local, &counts).is_none());
        }
        if has_waited {
            grantors.iter().for_each(|grantor| self.exclude(holder, *grantor, end));
        }
        is_quorum
    }

    /// Tells `grantor` to leave `holder` out. A lost message costs one more stall.
    fn exclude(&self, holder: NodeIndex, grantor: NodeIndex, end: MonoTime) {
        let (inner, exclude) = (&self.inner, Exclude { holder });
        if grantor == inner.cluster.own() {
            return inner.leases.exclude(&exclude);
        }
        // The first poll sends the call, and its reply is not needed.
        drop(inner.peers.invoke(grantor, &exclude, end).into_future().now_or_never());
    }
}

/// The failure of a read that has `answered` replicas, but could not clear some of the `lagging` holders.
pub(super) fn holders_missed(level: Level, answered: u16, lagging: usize) -> Failure {
    let needed = answered.saturating_add(u16::try_from(lagging).unwrap_or(u16::MAX));
    Failure::Deadline { level, dc: None, needed, answered }
}
