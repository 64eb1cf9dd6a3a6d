//! Cluster bootstrap: a founding node with a new data directory may be creating a cluster, or may have lost its disk long after
//! the cluster has grown. This module tells the two cases apart.
//!
//! 1. The other founders may be missing, or just as empty. So the founder waits a few seconds to be contacted by a member, and
//!    serves no requests meanwhile. The wait ends early if it learns a later topology, or that its directory is outdated.
//! 2. A hello with a later epoch from a node outside the topology file proves that the cluster exists. The wait then has no time
//!    limit, however long it takes to fetch the topology.
//! 3. If a connecting peer has a topology that records a different data directory for this node, the node stops serving reads,
//!    adopts that topology, and is refilled from the other replicas. This also applies after the wait has ended.

use std::time::Duration;

use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::Epoch;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::DirectoryVersion;

use super::Directory;
use crate::deps::Deps;
use crate::mutants::{Mutant, seeded_bug};
use crate::store::meta::FirstStart;

/// How long a founder with a new data directory waits for incoming connections. After a quick restart, its peers' old
/// connections are reset within 1 s (`server/node/reset_secret.rs`), or time out after 4 s if its secret has changed. They then
/// redial after 0.1 s, and at least every 1.5 s.
pub const FOUNDING_WAIT: Duration = Duration::from_secs(5);

/// Why this node does not yet act on its peers' verdicts about its data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hold {
    None,
    /// A founder waits for incoming connections until this time.
    Founding(MonoTime),
    /// A founder knows that the cluster exists, and waits for its topology.
    Contacted,
    /// The topology is being replaced by that of the cluster.
    Rejoining,
}

impl Hold {
    /// The initial hold: a founder with a new data directory waits to be contacted if the cluster may already exist.
    pub(super) fn at_start(deps: &Deps, stored: ServingState, start: Option<FirstStart>) -> Self {
        let topology = &deps.cluster.view().topology;
        let may_exist =
            start.map_or(topology.nodes().len() == 1, |start| start == FirstStart::FromFile);
        match may_exist
            && topology.epoch() == Epoch(1)
            && stored == ServingState::Unconfirmed
            && !seeded_bug(Mutant::FounderServesAtOnce)
        {
            true => Self::Founding(deps.env.mono().after(FOUNDING_WAIT)),
            false => Self::None,
        }
    }

    pub(super) fn is_active(self, now: MonoTime) -> bool {
        match self {
            Self::None => false,
            Self::Founding(until) => now < until,
            Self::Contacted | Self::Rejoining => true,
        }
    }
}

impl Directory {
    /// Whether this node is founding a cluster: this release created its directory, and nothing shows that it had an earlier one.
    pub(crate) fn is_founding(&self) -> bool {
        let deps = &self.inner.deps;
        let start = *self.inner.first_start.lock();
        start.is_some_and(|start| start != FirstStart::WithOlderRelease)
            && deps.peers.latest_epoch() == Epoch(1)
            && deps.replica.standing() != ServingState::Filling
            && self.inner.own.lock().directory.is_original()
    }

    /// Durably records that a peer runs an older release, so the cluster no longer counts as new. By the time of the first
    /// topology decision, that peer may be down or wiped.
    pub(crate) async fn note_older_release(&self) {
        let start = FirstStart::WithOlderRelease;
        if self.is_founding() && self.has_stored(move |meta| meta.store_first_start(start)).await {
            *self.inner.first_start.lock() = Some(start);
        }
    }

    /// Whether the directory has never served as a replica.
    pub(crate) fn is_unused(&self) -> bool {
        let standing = self.inner.deps.replica.standing();
        matches!(standing, ServingState::Undecided | ServingState::Unconfirmed)
            && self.inner.own.lock().directory.is_unused()
    }

    /// Whether this node does not know yet which cluster it belongs to. It then takes no writes either.
    pub fn is_on_hold(&self) -> bool {
        let deps = &self.inner.deps;
        deps.replica.standing() == ServingState::Undecided
            && self.inner.hold.lock().is_active(deps.env.mono())
    }

    /// Records that the cluster has grown beyond the topology file. Returns whether this node is a new founder, which then neither
    /// serves nor votes until it has the cluster's topology.
    pub(crate) fn note_grown_cluster(&self) -> bool {
        let deps = &self.inner.deps;
        let mut hold = self.inner.hold.lock();
        let topology = &deps.cluster.view().topology;
        // Once the initial wait has ended, only a sole founder still counts as new. One of several founders may simply have
        // missed the later epochs, but no epoch can have been decided without a sole founder.
        let is_new = matches!(*hold, Hold::Founding(_) | Hold::Contacted)
            && topology.epoch() == Epoch(1)
            && (hold.is_active(deps.env.mono()) || topology.nodes().len() == 1);
        if is_new {
            *hold = Hold::Contacted;
            deps.replica.set_standing(ServingState::Undecided);
            self.inner.changed.notify_one();
        }
        is_new
    }

    /// Runs `install`, which adopts a topology that records `named` as this node's data directory. Returns `None` if it was
    /// skipped.
    pub async fn rejoin<T, E>(
        &self,
        named: Option<DirectoryVersion>,
        install: impl Future<Output = Result<T, E>>,
    ) -> Option<Result<T, E>> {
        let (replica, own) = (&self.inner.deps.replica, self.own());
        let is_outdated =
            named.is_some_and(|named| named.id != own.id && named.generation >= own.generation);
        if !is_outdated || replica.standing() == ServingState::Filling {
            return Some(install.await);
        }
        {
            let mut hold = self.inner.hold.lock();
            *hold = Hold::Rejoining;
            replica.set_standing(ServingState::Undecided);
        }
        // Store the directory as unconfirmed, so that after a crash the node waits for a peer to check it. If a step below fails,
        // the node stays on hold until `rejoin` is called again.
        let mut directory = self.inner.own.lock().directory;
        directory.standing = ServingState::Unconfirmed;
        if !self.has_stored(move |meta| meta.store_directory(&directory)).await {
            return None;
        }
        let installed = install.await;
        let mut hold = self.inner.hold.lock();
        if installed.is_ok() && *hold == Hold::Rejoining {
            tracing::warn!(
                "the cluster exists already, and this node had another data directory in it: rejoining"
            );
            replica.set_standing(ServingState::Filling);
            *hold = Hold::None;
            self.inner.changed.notify_one();
        }
        Some(installed)
    }
}
