//! Cluster bootstrap: a founding node with a new data directory may be creating a cluster, or may have lost its disk long after
//! the cluster has grown. This module tells the two cases apart.
//!
//! 1. The other founders may be missing, or just as empty. So the founder waits a few seconds to be contacted by a member, and then
//!    until it has met every founder. It serves no requests meanwhile. The wait ends early if it learns a later topology, or if a
//!    member finds its directory outdated.
//! 2. A hello with a later epoch from a node outside the topology file proves that the cluster exists. The wait then has no time
//!    limit, however long it takes to fetch the topology.
//! 3. If a connecting peer has a topology that records a different data directory for this node, the node stops serving reads,
//!    adopts that topology, and is refilled from the other replicas. This also applies after the wait has ended.
//! 4. A peer whose release is too old is refused, and so cannot say whether the cluster exists. A founder that has met one waits for
//!    the cluster's topology, also after a restart. If that peer is at epoch 1, its upgrade ends the wait too.
//!
//! Invariants
//! - Unless the operator declares a new cluster, none is founded without a founder that may have the data of the existing one.
//! - Under [`Founding::Forbidden`] or beside a refused peer, neither time nor another waiting founder ends the wait.

use std::time::Duration;

use atoll_protocol::directory::{Opinion, ServingState, Verdict};
use atoll_protocol::ids::{Epoch, Name, NodeIndex};
use atoll_protocol::report::ConditionKind;
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::topology::DirectoryVersion;
use atoll_protocol::wire::Hello;

use super::Directory;
use crate::deps::{Closing, Deps};
use crate::mutants::{Mutant, seeded_bug};
use crate::store::meta::FirstStart;

/// How long a founder with a new data directory waits for incoming connections. After a quick restart, its peers' old
/// connections are reset within 1 s (`server/node/reset_secret.rs`), or time out after 4 s if its secret has changed. They then
/// redial after 0.1 s, and at least every 1.5 s.
pub const FOUNDING_WAIT: Duration = Duration::from_secs(5);

const MEETING: &str = "the data directory is new, and this node serves nothing until it has met a member or every founder. Start all \
                       nodes of the topology file. If no node has data, you can instead restart the running ones once with \
                       `atoll node --new-cluster`";

/// The maximum number of missing founders that are listed by name.
const NAMED_MAX: usize = 3;

const PEER_TOO_OLD: &str = "it has refused a node whose release is too old, and which may have the cluster's data (release-too-old). \
                            Upgrade that node. If its data is permanently lost, restart this one with --new-cluster";

/// Whether a founder with a new data directory may create a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Founding {
    /// The operator has declared that the cluster does not exist, so it does so at once.
    Declared,
    /// It does so after [`FOUNDING_WAIT`], once it has met every founder, unless a member contacts it.
    Allowed,
    /// The cluster exists already, so it waits for a member without a time limit.
    Forbidden,
}

/// Why this node does not yet act on its peers' verdicts about its data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hold {
    None,
    /// A sole founder waits for incoming connections until this time.
    Founding(MonoTime),
    /// One of several founders waits until this time, and until it has met all others.
    Meeting(MonoTime),
    /// A founder knows that the cluster exists, and waits for its topology.
    Contacted,
    /// The operator has declared that the cluster exists. The node waits for a member, and then continues in this state.
    Awaiting(ServingState),
    /// A founder has refused a peer as too old, and waits for its verdict or for the cluster's topology.
    PeerTooOld,
    /// The topology is being replaced by that of the cluster.
    Rejoining,
}

impl Hold {
    /// The initial hold: a founder with a new data directory waits to be contacted if the cluster may already exist.
    pub(super) fn at_start(
        deps: &Deps,
        stored: ServingState,
        start: Option<FirstStart>,
        founding: Founding,
    ) -> Self {
        let topology = &deps.cluster.view().topology;
        let may_exist =
            start.map_or(topology.nodes().len() == 1, |start| start != FirstStart::NewCluster);
        if may_exist
            && founding != Founding::Declared
            && topology.epoch() == Epoch(1)
            && stored == ServingState::Unconfirmed
            && !seeded_bug(Mutant::FounderServesAtOnce)
        {
            Self::since(deps, deps.env.mono())
        } else {
            Self::None
        }
    }

    /// The hold of an empty founder whose process has started at `started`.
    fn since(deps: &Deps, started: MonoTime) -> Self {
        let until = started.after(FOUNDING_WAIT);
        if deps.cluster.others().next().is_none() || seeded_bug(Mutant::FoundsWithoutAllFounders) {
            Self::Founding(until)
        } else {
            Self::Meeting(until)
        }
    }

    pub(super) fn is_active(self, now: MonoTime) -> bool {
        match self {
            Self::None => false,
            Self::Founding(until) => now < until,
            Self::Meeting(_)
            | Self::Contacted
            | Self::Awaiting(_)
            | Self::PeerTooOld
            | Self::Rejoining => true,
        }
    }
}

impl Directory {
    /// Sets the serving state at startup, or defers it if the node must wait for its cluster.
    pub(super) fn begin(&self, standing: ServingState, founding: Founding) {
        let deps = &self.inner.deps;
        let stored = self.inner.own.lock().directory.standing;
        let must_wait = founding == Founding::Forbidden
            && stored == ServingState::Unconfirmed
            && *self.inner.first_start.lock() != Some(FirstStart::NewCluster)
            && !seeded_bug(Mutant::ReinstalledFounderTimesOut);
        if !must_wait {
            deps.replica.set_standing(standing);
            if deps.peers.epoch() == Epoch(1)
                && standing != ServingState::Filling
                && !self.inner.too_old.lock().is_empty()
            {
                self.await_upgrade();
            }
            return;
        }
        *self.inner.hold.lock() = Hold::Awaiting(standing);
        deps.replica.set_standing(ServingState::Undecided);
        if deps.peers.epoch() == Epoch(1) {
            let detail = format!(
                "the data directory is new, and ATOLL_CLUSTER_EXISTS is set or state/{}.cluster-exists is present: waiting for \
                 a member. Check DNS and the network. If no node has data, start all founders once with `atoll node --new-cluster`",
                deps.cluster.view().label(deps.cluster.own())
            );
            deps.conditions.raise(ConditionKind::Filling, "", detail);
        }
    }

    /// Ends [`Hold::Awaiting`] or [`Hold::PeerTooOld`] if the node has heard from its cluster.
    pub(super) fn end_awaiting(&self, hold: &mut Hold) {
        let (standing, has_met_cluster, next) = match *hold {
            Hold::Awaiting(standing) => {
                (standing, self.is_remembered_by_member() || self.has_serving_peers(), Hold::None)
            }
            Hold::PeerTooOld => {
                (ServingState::Undecided, true, Hold::since(&self.inner.deps, self.inner.started))
            }
            _ => return,
        };
        let Deps { cluster, conditions, peers, replica, .. } = &self.inner.deps;
        let topology = &cluster.view().topology;
        let has_topology = topology.epoch().min(peers.epoch()) > Epoch(1);
        let has_met_cluster = has_met_cluster && self.inner.too_old.lock().is_empty();
        if !(has_topology || cluster.is_removed() || has_met_cluster) {
            return;
        }
        // The topology may come from another emptied founder, whose verdict cannot show that this directory was replaced.
        let is_replaced =
            !cluster.is_removed() && self.replaces(topology.member(cluster.own()).directory);
        conditions.clear(ConditionKind::Filling, "");
        replica.set_standing(if is_replaced { ServingState::Filling } else { standing });
        *hold = next;
    }

    /// Ends [`Hold::Meeting`] if the node has heard from its cluster, or if no founder can have that cluster's data.
    pub(super) fn end_meeting(&self, hold: &mut Hold) {
        let Hold::Meeting(until) = *hold else { return };
        let Deps { env, cluster, conditions, peers, replica, .. } = &self.inner.deps;
        let cluster_exists = peers.epoch() > Epoch(1)
            || replica.standing() == ServingState::Filling
            || self.is_remembered_by_member();
        if !cluster_exists && env.mono() < until {
            return;
        }
        let mut awaited = self.inner.others.opinions();
        awaited.retain(|(_, opinion)| {
            !matches!(opinion, Opinion::Said(Verdict::Confirmed | Verdict::Unknown))
        });
        if cluster_exists || awaited.is_empty() || self.has_serving_peers() || cluster.is_removed()
        {
            conditions.clear(ConditionKind::Filling, "");
            *hold = Hold::None;
            return;
        }
        let view = cluster.view();
        let names = awaited.iter().take(NAMED_MAX).map(|(node, _)| view.label(*node).to_string());
        let more = if awaited.len() > NAMED_MAX { " and others" } else { "" };
        let detail =
            format!("{MEETING}. It waits for {}{more}", names.collect::<Vec<_>>().join(", "));
        conditions.raise(ConditionKind::Filling, "", detail);
    }

    /// Whether this directory has never served, and the topology records another one. The peers' verdicts cannot show that if they
    /// are all as new.
    pub(super) fn is_unconfirmed_replacement(&self) -> bool {
        let cluster = &self.inner.deps.cluster;
        let stored = self.inner.own.lock().directory.standing;
        stored == ServingState::Unconfirmed
            && self.replaces(cluster.view().topology.member(cluster.own()).directory)
            && !seeded_bug(Mutant::EmptiedPeersConfirm)
    }

    /// Whether a peer knows an earlier directory of this node. A waiting founder does not count: it may have met only an empty one.
    fn is_remembered_by_member(&self) -> bool {
        let others = &self.inner.others;
        others.opinions().into_iter().any(|(node, opinion)| {
            matches!(opinion, Opinion::Said(Verdict::Outdated { .. } | Verdict::Rival))
                && others.standing(node) != ServingState::Undecided
        })
    }

    /// Whether the cluster has formed without this founder. It then stays at epoch 1 until this node votes. One serving peer is
    /// not enough: it may be an emptied founder that serves only because it has met this node.
    fn has_serving_peers(&self) -> bool {
        let others = &self.inner.others;
        let serving = others.opinions().into_iter().filter(|(node, opinion)| {
            matches!(opinion, Opinion::Said(_)) && others.standing(*node) == ServingState::Serving
        });
        serving.count() >= 2
    }

    /// Whether this directory has taken the place of `named`, and has not been refilled since.
    fn replaces(&self, named: Option<DirectoryVersion>) -> bool {
        let own = self.own();
        named.is_some_and(|named| named.id != own.id && named.generation >= own.generation)
    }

    /// Whether the node waits for other nodes without a time limit, because it must not found a cluster.
    pub(crate) fn awaits_cluster(&self) -> bool {
        match *self.inner.hold.lock() {
            // The node may have met all founders, and end the hold at its next poll.
            Hold::Meeting(_) => self.inner.deps.conditions.has(ConditionKind::Filling),
            hold => matches!(hold, Hold::Awaiting(_) | Hold::PeerTooOld),
        }
    }

    /// Records when the data directory was first used.
    pub(crate) fn note_first_use(&self, time: Option<WallTime>) {
        *self.inner.first_use.lock() = time;
    }

    /// A lower bound on the cluster's age: that of this directory or of the oldest keyspace. No founding time is stored.
    pub(crate) fn cluster_age(&self) -> Option<Duration> {
        let Deps { env, cluster, .. } = &self.inner.deps;
        let (view, first_use) = (cluster.view(), *self.inner.first_use.lock());
        // The keyspace `default` has no creation time.
        let created = view.in_use.iter().map(|keyspace| keyspace.created);
        let oldest =
            created.chain(first_use.map(WallTime::as_micros)).filter(|time| *time > 0).min()?;
        Some(Duration::from_micros(env.machine_wall().as_micros().saturating_sub(oldest)))
    }

    /// Whether this node is founding a cluster: this release created its directory, and nothing shows that it had an earlier one.
    pub(crate) fn is_founding(&self) -> bool {
        let deps = &self.inner.deps;
        let start = *self.inner.first_start.lock();
        start.is_some_and(|start| start != FirstStart::WithOlderRelease)
            && matches!(deps.closing, Closing::Never | Closing::AtFounding)
            && deps.peers.latest_epoch() == Epoch(1)
            && deps.replica.standing() != ServingState::Filling
            && self.inner.own.lock().directory.is_original()
    }

    /// Records that the peer `name` was refused as too old. Holds this node if that peer may have the data of an existing cluster.
    pub(crate) async fn note_too_old(&self, name: &Name, theirs: &Hello) {
        let Deps { peers, replica, .. } = &self.inner.deps;
        let (first_start, own) = (*self.inner.first_start.lock(), self.inner.own.lock().directory);
        let is_new = first_start.is_some() && own.is_original();
        // A late founder with an old release must not stop the new cluster that already serves without it.
        let is_late = theirs.is_founding && own.standing != ServingState::Unconfirmed;
        let epoch = theirs.ancestry.epoch;
        if peers.epoch() > Epoch(1)
            || replica.standing() == ServingState::Filling
            || epoch <= Epoch(1) && (!is_new || is_late)
            || seeded_bug(Mutant::FoundsBesideOldPeer)
        {
            return;
        }
        self.inner
            .too_old
            .lock()
            .entry(name.clone())
            .and_modify(|known| *known = epoch.max(*known))
            .or_insert(epoch);
        self.await_upgrade();
        self.store_too_old().await;
        let start = FirstStart::WithOlderRelease;
        if is_new
            && first_start != Some(start)
            && self.has_stored(move |meta| meta.store_first_start(start)).await
        {
            *self.inner.first_start.lock() = Some(start);
        }
    }

    /// Stops waiting for `peer`, which has a newer release now. If it was beyond epoch 1, only a topology ends the wait.
    pub(super) async fn note_upgraded(&self, peer: NodeIndex) {
        let Some(name) = self.inner.deps.cluster.view().node_name(peer).cloned() else { return };
        if self.inner.too_old.lock().get(&name).is_some_and(|epoch| *epoch <= Epoch(1)) {
            self.inner.too_old.lock().remove(&name);
            self.inner.changed.notify_one();
            self.store_too_old().await;
        }
    }

    async fn store_too_old(&self) {
        let this = self.clone();
        self.has_stored(move |meta| {
            let refused = this.inner.too_old.lock().clone();
            if meta.refused_peers()? == refused {
                Ok(())
            } else {
                meta.store_refused_peers(&refused)
            }
        })
        .await;
    }

    /// Why a node that is [on hold](Self::is_on_hold) serves nothing.
    pub(crate) fn hold_reason(&self) -> &'static str {
        if self.inner.too_old.lock().is_empty() {
            "its data directory is new, and it waits for other nodes. Start them; if no node has data, restart this one once with \
             `atoll node --new-cluster`"
        } else {
            PEER_TOO_OLD
        }
    }

    fn await_upgrade(&self) {
        let Deps { conditions, replica, .. } = &self.inner.deps;
        let mut hold = self.inner.hold.lock();
        if matches!(*hold, Hold::None | Hold::Founding(_) | Hold::Meeting(_)) {
            *hold = Hold::PeerTooOld;
            replica.set_standing(ServingState::Undecided);
            conditions.raise(ConditionKind::Filling, "", PEER_TOO_OLD);
            self.inner.changed.notify_one();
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
        let is_new = matches!(*hold, Hold::Founding(_) | Hold::Meeting(_) | Hold::Contacted)
            && topology.epoch() == Epoch(1)
            && (hold.is_active(deps.env.mono()) || topology.nodes().len() == 1);
        if is_new {
            *hold = Hold::Contacted;
            deps.conditions.clear(ConditionKind::Filling, "");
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
        let replica = &self.inner.deps.replica;
        if !self.replaces(named) || replica.standing() == ServingState::Filling {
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
