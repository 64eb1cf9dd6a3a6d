//! Refreshes the cluster snapshot in the background.
//!
//! 1. Every [`REFRESH_INTERVAL`], and whenever a request met a newer epoch, an unknown keyspace or a node that does not
//!    serve, ask any node for its view of the cluster.
//! 2. If no node of the topology can be reached, go back to the seeds.
//! 3. Join the view into the snapshot and publish it.
//!
//! Invariants
//! - One refresh at a time, and no two within [`REFRESH_PAUSE`] of each other, however many requests ask for one.
//! - The task holds the dispatcher weakly and ends with it.

use std::sync::{Arc, Weak};
use std::time::Duration;

use atoll_protocol::ids::Epoch;
use atoll_protocol::topology::Topology;
use atoll_protocol::wire::{ClusterView, Reply, Request};
use tokio::sync::Notify;

use super::attempt::{self, Unanswered};
use super::seeds::{self, Choice};
use super::{Answer, Dispatcher, Job};
use crate::cluster::Snapshot;
use crate::error::{Error, Operation};
use crate::link::Link;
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
        let view = match self.fetch_view().await {
            Err(Error::Unreachable { .. }) => {
                let links = seeds::reach(&self.dialer, &self.seeds, Choice::First).await?;
                let view = first_view(&links, &Profile::new()).await?;
                self.install(view.clone()).await;
                let snapshot = self.snapshot();
                for link in &links {
                    if let Some((_, peer)) = snapshot.peer_by_name(link.node()) {
                        peer.adopt(link);
                    }
                }
                return Ok(view);
            }
            fetched => fetched?,
        };
        self.install(view.clone()).await;
        Ok(view)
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

    async fn fetch_view(&self) -> Result<ClusterView, Error> {
        let job = Job::control(Request::Cluster, Operation::Read, &Profile::new());
        view_in(self.run(&job).await?)
    }

    /// Joins `view` into the snapshot. A view of another cluster is ignored: TLS has made sure that there is none.
    async fn install(&self, view: ClusterView) {
        let _gate = self.gate.lock().await;
        let known = self.snapshot();
        if view.topology.cluster() != known.topology().cluster() {
            return;
        }
        let (previous, own) = (Arc::clone(&known), self.own_dc.clone());
        let join = move || Snapshot::new(view, Some(&previous), &own);
        let snapshot = runtime::compute(join).await;
        assert!(snapshot.epoch() >= known.epoch(), "a snapshot never goes back");
        self.snapshot.store(Arc::new(snapshot));
    }
}

/// Whether the node that sent `view` was removed: it has heard of no change since.
pub(super) fn is_of_removed_node(view: &ClusterView) -> bool {
    let ClusterView { topology, answered_by, .. } = view;
    topology.node_by_name(answered_by).is_none() && topology.was_removed(answered_by).is_some()
}

/// The view of the first of `links` that has one.
pub(super) async fn first_view(
    links: &[Arc<Link>],
    profile: &Profile,
) -> Result<ClusterView, Error> {
    let job = Job::control(Request::Cluster, Operation::Read, profile);
    let mut last = Error::from_dials(Vec::new(), None);
    for link in links {
        let until = job.limits.deadline;
        last = match attempt::once(link, &job, Epoch(0), until).await {
            Ok(answer) => return view_in(answer),
            Err(Unanswered::Hopeless(error)) => error,
            Err(Unanswered::Failed { failure, .. }) => {
                let (node, operation) = (link.node().clone(), Operation::Read);
                Error::Failed { node, operation, failure }
            }
            Err(Unanswered::NotSent(reason) | Unanswered::Lost(reason)) => {
                Error::unreachable(link.node().as_str(), &reason)
            }
            Err(Unanswered::TimedOut(_)) => {
                Error::unreachable(link.node().as_str(), &"no answer in time")
            }
        };
    }
    Err(last)
}

/// The view of an answer, with the whole topology if that has come, too.
fn view_in(answer: Answer) -> Result<ClusterView, Error> {
    match answer.reply {
        Reply::Cluster(mut view) => {
            if let Ok(topology) = Topology::from_document(&answer.payload) {
                view.topology = topology;
            }
            Ok(view)
        }
        _ => Err(answer.unexpected()),
    }
}
