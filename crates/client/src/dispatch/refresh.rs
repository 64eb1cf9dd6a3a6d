//! Refreshes the cluster snapshot in the background.
//!
//! 1. Every [`REFRESH_INTERVAL`], and whenever a request met a newer epoch, an unknown keyspace or a node that does not
//!    serve, ask any node how its view of the cluster differs from the last one.
//! 2. If no node of the topology can be reached, go back to the seeds (`rediscover.rs`).
//! 3. Join the view into the snapshot and publish it.
//!
//! Invariants
//! - One refresh at a time, and no two within [`REFRESH_PAUSE`] of each other, however many requests ask for one.
//! - The task holds the dispatcher weakly and ends with it.

use std::sync::{Arc, Weak};
use std::time::Duration;

use atoll_protocol::wire::{ClusterClaim, ClusterMismatch, ClusterView, Request};
use tokio::sync::Notify;

use super::discovery::claim_of;
use super::last_view::LastView;
use super::{Dispatcher, Job};
use crate::cluster::Snapshot;
use crate::error::{Error, Operation};
use crate::profile::Profile;
use crate::runtime;

/// Time between refreshes that no request asked for. Requests find new keyspaces and nodes when they need them; this finds
/// those that are idle.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);

/// Least time between two refreshes: five a second from each client stay unnoticed.
const REFRESH_PAUSE: Duration = Duration::from_millis(200);

/// The same while data moves: there is a new epoch every second, and an outdated view costs some requests a hop.
const MOVING_PAUSE: Duration = Duration::from_secs(5);

/// Refreshes until the client is gone.
pub(super) async fn keep_fresh(dispatcher: Weak<Dispatcher>, stale: Arc<Notify>) {
    loop {
        // Elapsed or asked for: the reason does not matter.
        let _ = tokio::time::timeout(REFRESH_INTERVAL, stale.notified()).await;
        {
            let Some(dispatcher) = dispatcher.upgrade() else { return };
            if dispatcher.is_closed() {
                return;
            }
            if let Err(error) = dispatcher.refresh().await {
                tracing::debug!(%error, "cannot refresh the view of the cluster");
            }
            dispatcher.refresh_local_addresses(None).await;
            dispatcher.close_idle_links(runtime::now(), super::idle::KEPT_MIN);
        }
        let is_moving = dispatcher
            .upgrade()
            .is_some_and(|dispatcher| dispatcher.snapshot().topology().moves().len() > 0);
        tokio::time::sleep(if is_moving { MOVING_PAUSE } else { REFRESH_PAUSE }).await;
    }
}

impl Dispatcher {
    /// Fetches a view of the cluster and publishes it.
    pub(crate) async fn refresh(&self) -> Result<ClusterView, Error> {
        match self.refresh_from_snapshot().await {
            Err(Error::Unreachable { .. } | Error::OlderRelease { .. }) => {
                Box::pin(self.rediscover()).await
            }
            refreshed => refreshed,
        }
    }

    /// Refreshes until a member of the cluster has answered, or nothing newer is learnt. Each removed node that answers drops out
    /// of the snapshot, so that another one is asked next.
    pub(super) async fn refresh_from_member(&self) {
        loop {
            let known = self.snapshot().epoch();
            match self.refresh().await {
                Ok(view) if is_of_removed_node(&view) && view.topology.epoch() > known => {}
                // If no member can be reached, the first request says so.
                Ok(_) | Err(_) => return,
            }
        }
    }

    async fn refresh_from_snapshot(&self) -> Result<ClusterView, Error> {
        let known = self.snapshot();
        let job = Job::control(Request::Cluster, Operation::Read, &Profile::new());
        let (answer, last) = self.run_for_topology(job).await?;
        let view = last.view_in(answer).await?;
        if !last.equals(&view) {
            self.last_view.store(Arc::new(LastView::new(view.clone())));
        }
        let link = known.peer_by_name(&view.answered_by).and_then(|(_, peer)| peer.open_link());
        // The link was verified, but a cluster without an ID may have got one since.
        let claim = match link.filter(|_| known.claim().id().is_none()) {
            Some(link) => claim_of(&link, view.topology.epoch()).await?,
            None => Arc::clone(known.claim()),
        };
        self.install(view.clone(), claim).await?;
        Ok(view)
    }

    /// Joins `view` into the snapshot, unless its `claim` is of another cluster.
    pub(super) async fn install(
        &self,
        view: ClusterView,
        claim: Arc<ClusterClaim>,
    ) -> Result<(), Error> {
        let _gate = self.gate.lock().await;
        let known = self.snapshot();
        let verdict = if view.topology.cluster() == known.topology().cluster() {
            known.claim().check(&claim)
        } else {
            Err(ClusterMismatch::OtherCluster)
        };
        verdict.map_err(|mismatch| Error::unreachable(view.answered_by.as_str(), &mismatch))?;
        let (previous, own) = (Arc::clone(&known), self.own_dc.clone());
        let join = move || Snapshot::new(view, claim, Some(&previous), &own);
        let snapshot = runtime::compute(join).await;
        assert!(snapshot.epoch() >= known.epoch(), "a snapshot never goes back");
        self.snapshot.store(Arc::new(snapshot));
        Ok(())
    }
}

/// Whether the node that sent `view` was removed: it has heard of no change since.
pub(super) fn is_of_removed_node(view: &ClusterView) -> bool {
    let ClusterView { topology, answered_by, .. } = view;
    topology.node_by_name(answered_by).is_none() && topology.was_removed(answered_by).is_some()
}
