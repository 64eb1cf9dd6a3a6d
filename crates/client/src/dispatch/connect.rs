//! Bootstraps a dispatcher from the seed nodes.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use arc_swap::ArcSwap;
use atoll_protocol::dispatch::RetryBudget;
use atoll_protocol::ids::Name;
use atoll_protocol::topology::Topology;
use tokio::sync::{Mutex, Notify};

use super::discovery::Discovery;
use super::last_view::LastView;
use super::seeds::{self, Choice};
use super::{Counts, Dispatcher, refresh};
use crate::cluster::Snapshot;
use crate::error::Error;
use crate::link::Dialer;
use crate::runtime;

/// The dependencies and settings of a dispatcher.
#[derive(Debug)]
pub(crate) struct Deps {
    pub(crate) dialer: Dialer,
    pub(crate) seeds: Vec<String>,
    /// The datacenter that was configured.
    pub(crate) dc: Option<Name>,
    pub(crate) connect_timeout: Duration,
    pub(crate) budget_percent: u32,
    /// Trace sampling probability, scaled to 2^64.
    pub(crate) trace_share: u64,
}

impl Dispatcher {
    /// Reaches a seed, learns the cluster from it, and starts the refresher.
    pub(crate) async fn connect(deps: Deps) -> Result<Arc<Self>, Error> {
        let Deps { dialer, seeds, dc, connect_timeout, budget_percent, trace_share } = deps;
        let choice = if dc.is_some() { Choice::First } else { Choice::Nearest };
        let (Discovery { link, view, claim }, links) =
            Box::pin(seeds::discover(&dialer, &seeds, choice, connect_timeout)).await?;
        let own_dc = dc.unwrap_or_else(|| links.first().unwrap_or(&link).dc().clone());
        if view.topology.dc_by_name(&own_dc).is_none() {
            return Err(unknown_dc(&own_dc, &view.topology));
        }
        let is_outdated = refresh::is_of_removed_node(&view);
        let last_view = ArcSwap::from_pointee(LastView::new(view.clone()));
        let own = own_dc.clone();
        let snapshot = runtime::compute(move || Snapshot::new(view, claim, None, &own)).await;
        links.iter().for_each(|link| snapshot.adopt(link));
        tracing::debug!(%own_dc, epoch = %snapshot.epoch(), "connected");
        let stale = Arc::new(Notify::new());
        let dispatcher = Arc::new(Self {
            dialer,
            seeds,
            own_dc,
            snapshot: ArcSwap::from_pointee(snapshot),
            last_view,
            budget: RetryBudget::new(budget_percent),
            counts: Counts::default(),
            prng: runtime::prng(),
            trace_share,
            stale: Arc::clone(&stale),
            gate: Mutex::new(()),
            moved: tokio::sync::watch::Sender::new(()),
            is_closed: AtomicBool::new(false),
            releases: tokio::sync::watch::Sender::new(()),
        });
        Box::pin(dispatcher.refresh_local_addresses(Some(link))).await;
        if is_outdated {
            dispatcher.refresh_from_member().await;
        }
        runtime::spawn(refresh::keep_fresh(Arc::downgrade(&dispatcher), stale));
        Ok(dispatcher)
    }
}

fn unknown_dc(dc: &Name, topology: &Topology) -> Error {
    let known: Vec<String> = topology.dcs().iter().map(|dc| format!("`{}`", dc.name)).collect();
    let problem = format!(
        "dc: cluster `{}` has no datacenter `{dc}`; it has {}",
        topology.cluster(),
        known.join(", ")
    );
    Error::Configuration { problems: vec![problem] }
}
