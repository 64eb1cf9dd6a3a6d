//! Fetches newer topologies, and keeps this node's entry in the topology up to date.

use std::time::Duration;

use atoll_protocol::backoff::Backoff;
use atoll_protocol::ballot::Vote;
use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::difference::{self, KnownTopology};
use atoll_protocol::topology::{DirectoryVersion, Edit, Topology};
use atoll_protocol::wire::{Extensions, PeerReply, PeerRequest};

use super::decide::{ChangeError, Source, has_epoch_of};
use super::{Epochs, renumbers};
use crate::cluster::state::Audience;
use crate::deps::Deps;
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::workers::{Next, Report, Worker};
use crate::store::meta::MetaError;

mod newcomers;
#[cfg(test)]
mod tests;

/// How often this node checks whether it should make a proposal.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The delay after startup before this node makes its own proposals. By then it knows its peers, and any vote in progress has
/// ended.
const SETTLE: Duration = Duration::from_secs(5);

/// The timeout for fetching a topology, and for this node's own proposals.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// How often a fetch checks that its connection is still the current one: a quarter of a request's default deadline.
const LINK_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The delays between fetches that do not advance this node's epoch, as on a full disk. Each reply announces the newer epoch
/// again, so without them the node would fetch in a busy loop.
const REFETCH: Backoff = Backoff::new(Duration::from_millis(10), LINK_CHECK_INTERVAL);

/// How long a majority of voters must have had new data directories before the voters are replaced. It must outlast any proposal
/// that they answered with their old directories.
const FORGOTTEN: Duration = Duration::from_secs(10);

/// If the topology lacks the data directories of more nodes than this, one node proposes them all in a single change.
const SINGLE_DIRECTORIES_MAX: usize = 4;

/// How long after its start a new node waits for another node to record its data directory in a shared proposal. Autoscaling
/// waits at least five minutes for that record.
const SHARED_PROPOSAL_WAIT: Duration = Duration::from_secs(60);

/// The worker that fetches newer topologies from peers, and makes this node's automatic proposals.
pub(super) struct Follower {
    epochs: Epochs,
    started: MonoTime,
    /// This node's vote on a change that was still undecided at the last poll.
    unfinished: Option<Vote>,
    /// When this node noticed that a majority of voters may have lost their stored votes.
    forgotten: Option<MonoTime>,
    /// How often this node has left the recording of its data directory to others.
    turns_waited: usize,
    /// The number of fetches in a row that did not advance this node's epoch.
    failed_fetches: u32,
}

impl Follower {
    pub(super) fn new(epochs: Epochs) -> Self {
        let started = epochs.inner.deps.env.mono();
        Self {
            epochs,
            started,
            unfinished: None,
            forgotten: None,
            turns_waited: 0,
            failed_fetches: 0,
        }
    }
}

impl Worker for Follower {
    async fn step(&mut self, report: &Report) -> Next {
        let env = self.epochs.inner.deps.env.clone();
        let peers = self.epochs.inner.deps.peers.clone();
        let before = peers.epoch();
        // Compare the epochs again, because the last fetch has usually brought any epoch that was announced while it ran.
        let ahead = self.epochs.inner.ahead.lock().take().filter(|(_, epoch)| *epoch > before);
        if let Some((node, _)) = ahead
            && let Err(error) = self.fetch(node).await
        {
            report.error(format!("the newest topology is not stored: {error}"));
        }
        let has_failed = ahead.is_some()
            && peers.epoch() == before
            && !seeded_bug(Mutant::RefetchWithoutBackoff);
        self.failed_fetches = if has_failed { self.failed_fetches.saturating_add(1) } else { 0 };
        self.epochs.recheck_peers();
        self.epochs.report_vote();
        if env.mono().since(self.started) < SETTLE {
            return Next::Wait(POLL_INTERVAL);
        }
        let deadline = env.mono().after(REPLY_TIMEOUT);
        if self.have_voters_forgotten() {
            tracing::warn!(
                "most voters have new data directories: the topology names them without a vote"
            );
            if let Err(error) = self.epochs.replace_voters(&[], deadline).await {
                report.error(format!("most voters have new data directories: {error}"));
            }
        } else if let Err(error) = self.propose(deadline).await {
            report.error(format!("the topology is not changed: {error}"));
        }
        Next::Wait(POLL_INTERVAL)
    }

    async fn woken(&mut self) -> Duration {
        self.epochs.inner.heard.notified().await;
        self.failed_fetches.checked_sub(2).map_or(Duration::ZERO, |retries| REFETCH.delay(retries))
    }
}

impl Follower {
    /// Fetches the topology of `node`, unless the connection is replaced first. After a pause, the old one is dead but still open,
    /// and this node would miss all further epochs until the timeout.
    async fn fetch(&self, node: NodeIndex) -> Result<(), MetaError> {
        let Deps { env, peers, .. } = &self.epochs.inner.deps;
        let link = peers.newest_link(node);
        let mut fetching = Box::pin(self.epochs.fetch_later(node));
        loop {
            match env.until(env.mono().after(LINK_CHECK_INTERVAL), &mut fetching).await {
                Some(topology) => return self.epochs.install_from(node, topology).await,
                None if peers.newest_link(node) != link => return Ok(()),
                None => {}
            }
        }
    }

    /// Whether a majority of voters have had new data directories for long enough, and this node is responsible for recording
    /// them.
    fn have_voters_forgotten(&mut self) -> bool {
        let Deps { env, cluster, replica, .. } = &self.epochs.inner.deps;
        let topology = cluster.view().topology.clone();
        let first = topology.voters().iter().find(|voter| !topology.is_lost(**voter));
        let is_forgotten = first == Some(&cluster.own())
            && replica.standing() == ServingState::Serving
            && topology.has_forgotten(&self.epochs.inner.directory.directories());
        if !is_forgotten {
            self.forgotten = None;
            return false;
        }
        env.mono().since(*self.forgotten.get_or_insert(env.mono())) >= FORGOTTEN
    }

    /// Proposes the first of these that is due: a change that this node has accepted and no node has completed; data directories that
    /// the topology does not name yet; more voters.
    async fn propose(&mut self, deadline: MonoTime) -> Result<(), ChangeError> {
        let Deps { cluster, replica, .. } = &self.epochs.inner.deps;
        let topology = cluster.view().topology.clone();
        if replica.standing() != ServingState::Serving
            || !topology.has(cluster.own())
            || cluster.is_release_too_old()
        {
            return Ok(());
        }
        let vote = self.epochs.last_vote().await;
        let vote = vote.filter(|vote| vote.parent.epoch == topology.epoch());
        let before = std::mem::replace(&mut self.unfinished, vote.clone());
        if let Some(edits) = abandoned(before, vote) {
            // Complete the change only in this epoch. In a later one, it may already have been made and reverted.
            let is_current = |now: &Topology| {
                has_epoch_of(&topology)(now) || seeded_bug(Mutant::RevertedChangeRepeated)
            };
            return self.epochs.change_if(edits, Source::Accepted, deadline, is_current).await;
        }
        if topology.has_known_voters()
            && topology.member(cluster.own()).directory.is_none()
            && let unrecorded = self.epochs.unrecorded_directories(&topology)
            && unrecorded.len() > SINGLE_DIRECTORIES_MAX
        {
            // Wait one poll for each unrecorded node with a lower index. The first node thus proposes for all, and the next one
            // takes over if it cannot reach the voters.
            self.turns_waited += 1;
            if unrecorded.iter().filter(|(node, _)| *node < cluster.own()).count()
                >= self.turns_waited
            {
                return Ok(());
            }
            // Drop the proposal if the epoch changes, because a node may have recorded a newer directory by then.
            let edits = vec![Edit::Directories(unrecorded)];
            return self.epochs.change_planned(&topology, edits, deadline).await;
        }
        if self.epochs.inner.deps.env.mono().since(self.started) < SHARED_PROPOSAL_WAIT
            && let Some(newcomers) = self.epochs.joining_together(&topology)
        {
            return self.epochs.name_newcomers(&topology, &newcomers, deadline).await;
        }
        let unnamed = || Some(vec![Edit::Directories(self.epochs.unnamed_directories(&topology)?)]);
        // An empty proposal is enough, because every proposal updates the set of voters.
        let renewal = || self.epochs.lacks_voters(&topology).then(Vec::new);
        let Some(edits) = unnamed().or_else(renewal) else { return Ok(()) };
        self.epochs.change(edits, deadline).await.map(drop)
    }
}

/// The edits that this voter has accepted, if its vote has not changed since the last poll and their proposer seems to have
/// stopped. Returns `None` if the voter has only made a promise.
fn abandoned(before: Option<Vote>, now: Option<Vote>) -> Option<Vec<Edit>> {
    let accepted = (before == now).then_some(now)??.accepted?;
    Some(accepted.edits)
}

impl Epochs {
    /// Fetches the topology of `node` and installs it if it is newer. A failed fetch is ignored: the node will announce its epoch
    /// again.
    pub(super) async fn follow(&self, node: NodeIndex) -> Result<(), MetaError> {
        self.install_from(node, self.fetch_later(node).await).await
    }

    async fn fetch_later(&self, node: NodeIndex) -> Option<Topology> {
        let Deps { env, peers, cluster, .. } = &self.inner.deps;
        let (view, deadline) = (cluster.view(), env.mono().after(REPLY_TIMEOUT));
        let (epoch, base) = (view.topology.epoch(), view.document().clone());
        let mut extensions = Extensions::default();
        let known = KnownTopology::new(epoch, &base, view.keyspaces_digest());
        extensions.known_topology = Some(Box::new(known));
        let call = peers.invoke(node, &PeerRequest::Topology, deadline);
        let answer = call.planned(epoch).extensions(&extensions).await;
        let Ok((PeerReply::Topology, update)) = answer else { return None };
        let (epochs, latest) = (self.clone(), peers.latest_epoch());
        let decoded = cluster.with_documents(env, Audience::Peer, move |_| {
            epochs.read_topology(&difference::apply(&base, &update).unwrap_or_default(), latest)
        });
        decoded.await
    }

    async fn install_from(
        &self,
        node: NodeIndex,
        fetched: Option<Topology>,
    ) -> Result<(), MetaError> {
        let Some(topology) = fetched else { return Ok(()) };
        let theirs = topology.ancestry();
        let Deps { env, cluster, .. } = &self.inner.deps;
        let is_member =
            topology.has(cluster.own()) && !renumbers(&cluster.view().topology, &topology);
        // After a first failure the topology is fetched again, so a healthy node needs no copy.
        let copy = (is_member && cluster.has_failed_to_store()).then(|| topology.clone());
        let installed = self.install(topology).await;
        if let (Err(_), Some(topology)) = (&installed, copy) {
            let cluster = cluster.clone();
            env.blocking(move || cluster.use_for_gets(topology)).await;
        }
        if installed?.topology.ancestry().conflicts_with(theirs) {
            self.disconnect(node);
        }
        Ok(())
    }

    /// Whether voters could be added, and this node is responsible for proposing that.
    fn lacks_voters(&self, topology: &Topology) -> bool {
        self.inner.deps.is_first_live_voter(topology)
            && topology.lacks_voters(&self.alive(topology))
    }

    /// This node's latest stored vote.
    pub(super) async fn last_vote(&self) -> Option<Vote> {
        let meta = self.inner.deps.meta.clone();
        self.inner.deps.env.blocking(move || meta.vote()).await.ok().flatten()
    }

    /// The data directories of the serving nodes that `topology` has none for.
    pub(super) fn unrecorded_directories(
        &self,
        topology: &Topology,
    ) -> Vec<(NodeIndex, DirectoryVersion)> {
        let is_unrecorded = |node| topology.member(node).directory.is_none();
        let (alive, mut directories) = (self.alive(topology), self.inner.directory.directories());
        directories.retain(|(node, _)| is_unrecorded(*node) && alive.binary_search(node).is_ok());
        directories
    }

    /// The data directories that are missing from `topology` and that this node should propose.
    fn unnamed_directories(
        &self,
        topology: &Topology,
    ) -> Option<Vec<(NodeIndex, DirectoryVersion)>> {
        let (node, own) = (self.inner.deps.cluster.own(), self.inner.directory.own());
        if topology.has_known_voters() {
            (topology.member(node).directory != Some(own)).then(|| vec![(node, own)])
        } else if topology.voters().first() == Some(&node) {
            // Only the first voter proposes, to avoid competing ballots.
            self.first_directories(topology)
        } else {
            None
        }
    }

    /// The data directories to record in the cluster's first decision; `None` until all voters are known and support epochs.
    pub(super) fn first_directories(
        &self,
        topology: &Topology,
    ) -> Option<Vec<(NodeIndex, DirectoryVersion)>> {
        let directories = self.inner.directory.directories();
        let is_ready = |voter: &NodeIndex| directories.iter().any(|(node, _)| node == voter);
        let is_undetermined = self.is_founding(topology) && !self.have_voters_greeted(topology);
        (topology.voters().iter().all(is_ready) && !is_undetermined).then_some(directories)
    }
}
