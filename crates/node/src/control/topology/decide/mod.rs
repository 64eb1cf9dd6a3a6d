//! The proposer: asks the voters to agree on a topology change.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::ballot::{Ballot, BallotReply, BallotRequest, Proposal, Step};
use atoll_protocol::change::{Reason, Rejection};
use atoll_protocol::ids::{Epoch, NodeIndex};
use atoll_protocol::quorum::Level;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::{Edit, InternalEdit, Refusal, Topology};
use atoll_protocol::wire::{Failure, Invalid, PeerReply, PeerRequest};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::Epochs;
use crate::deps::Deps;
use crate::mutants::{Mutant, seeded_bug};
use crate::store::meta::MetaError;

/// The maximum wait for the voters in one attempt: two round trips of 300 ms and their syncs, and as much again for busy
/// machines.
const ATTEMPT_MAX: Duration = Duration::from_secs(2);

/// The delay before a retry. Jitter is added so that one of two competing proposers wins.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Why the topology was not changed.
#[derive(Debug, thiserror::Error)]
pub enum ChangeError {
    /// The change is invalid for this topology.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The change was rejected, with a machine-readable reason.
    #[error(transparent)]
    Rejected(#[from] Rejection),
    /// The request is invalid or not permitted.
    #[error(transparent)]
    Failed(#[from] Failure),
    /// Too few voters replied in time. The change may still take effect if they accepted it.
    #[error(
        "no majority of the voters agreed in time ({answered} of the {needed} needed). The change may still be made, and is safe to \
         repeat. Start the voters that are down (`atoll topology show` lists them); if they are permanently gone, run `atoll topology \
         force --lost NODE,…`"
    )]
    Undecided {
        /// The number of voters that agreed in the last attempt.
        answered: usize,
        /// The number of votes needed for a majority.
        needed: usize,
    },
    /// A concurrent change was decided first, and may have invalidated this one.
    #[error("another change came first; repeat this one")]
    Overtaken,
    /// This node could not store the change, and has not sent it to any other node.
    #[error(transparent)]
    NotStored(#[from] MetaError),
}

impl ChangeError {
    /// Converts the error to a typed rejection, for clients that support them.
    ///
    /// # Errors
    /// Returns a `Failure` instead if that already describes the error.
    pub fn into_rejection(self) -> Result<Rejection, Failure> {
        let reason = match self {
            Self::Rejected(rejection) => return Ok(rejection),
            Self::Failed(_) | Self::NotStored(_) => return Err(self.into()),
            Self::Refused(_) => Reason::Invalid,
            Self::Overtaken => Reason::Overtaken,
            Self::Undecided { .. } => Reason::Undecided,
        };
        Ok(Rejection::new(reason, self.to_string()))
    }
}

impl From<ChangeError> for Failure {
    fn from(error: ChangeError) -> Self {
        let count = |voters| u16::try_from(voters).unwrap_or(u16::MAX);
        match error {
            ChangeError::Failed(failure) => failure,
            ChangeError::Rejected(Rejection { reason: Reason::Undecided, .. }) => {
                Self::nothing_acked(Level::One)
            }
            ChangeError::Refused(_) | ChangeError::Rejected(_) | ChangeError::Overtaken => {
                Invalid::Message { detail: error.to_string() }.into()
            }
            ChangeError::Undecided { answered, needed } => Self::Unknown {
                level: Level::Quorum,
                dc: None,
                needed: count(needed),
                acked: count(answered),
            },
            // The local write may have succeeded, so report an unknown outcome with one missing acknowledgement: this node's own.
            ChangeError::NotStored(error) if error.may_have_applied() => {
                Self::Unknown { level: Level::One, dc: None, needed: 1, acked: 0 }
            }
            ChangeError::NotStored(error) => Self::Storage { detail: error.to_string() },
        }
    }
}

/// Where the edits of a proposal come from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    /// This node is proposing the edits for the first time, so they are validated first.
    New,
    /// A voter has already accepted the edits. They may be decided, so they must be completed even if they exceed the size
    /// limits.
    Accepted,
}

/// How an attempt ended.
enum Attempt {
    /// These edits are decided.
    Decided(Vec<Edit>),
    /// A competing proposal has a higher ballot.
    Outbid(Ballot),
    /// This voter has a later topology.
    Outdated(NodeIndex),
    /// Enough voters are up, but some do not have this topology yet.
    VotersBehind,
    /// Only this many voters agreed, which is not a majority.
    Unanswered(usize),
}

/// The condition under which edits that were derived from `planned` are still valid.
pub(super) fn has_epoch_of(planned: &Topology) -> impl Fn(&Topology) -> bool {
    |topology| topology.epoch() == planned.epoch() || seeded_bug(Mutant::OldPlanCounts)
}

/// The error for a change whose outcome is unknown because of competing changes. It does not suggest replacing any voters.
fn contended() -> ChangeError {
    let detail = "concurrent topology changes kept this one from being confirmed in time. It may have been made, or may still be, \
                  and is safe to repeat";
    Rejection::new(Reason::Undecided, detail).into()
}

fn is_stored(stored: Result<(), MetaError>) -> bool {
    if let Err(error) = &stored {
        tracing::warn!(%error, "the next topology is decided, and this node cannot store it yet");
    }
    stored.is_ok()
}

/// The topologies, by epoch and digest, that were proposed for one change and that a voter may have accepted. There can be
/// several, because each retry may add different housekeeping edits.
#[derive(Default)]
struct Proposals(Vec<(Epoch, u64)>);

impl Proposals {
    fn add(&mut self, proposed: &Topology) {
        if seeded_bug(Mutant::EarlierProposalForgotten) {
            self.0.clear();
        }
        self.0.push((proposed.epoch(), proposed.digest()));
    }

    /// Applies [`was_decided`] to each proposal, to find whether one led to `topology`. Forgets the proposals for past epochs.
    fn led_to(&mut self, topology: &Topology) -> Option<bool> {
        let mut outcomes = self.0.iter().map(|next| was_decided(*next, topology));
        let outcome = outcomes.find(|outcome| *outcome != Some(false));
        self.0.retain(|(epoch, _)| *epoch > topology.epoch());
        outcome.unwrap_or(Some(false))
    }
}

/// Whether the epoch with this number and digest is `topology` or its ancestor; `None` if it is too old to tell. A change that
/// was decided and later reverted must not be applied again.
fn was_decided((epoch, digest): (Epoch, u64), topology: &Topology) -> Option<bool> {
    match topology.epoch().0.checked_sub(epoch.0) {
        None => Some(false),
        Some(_) if seeded_bug(Mutant::DecidedAgain) => Some(false),
        Some(0) => Some(topology.digest() == digest),
        Some(1) => Some(topology.parent() == digest),
        Some(_) => None,
    }
}

/// Whether `edits` go to the voters even if they change nothing in this node's topology. That topology may be outdated, and lack
/// the very grant or password that is being revoked.
fn always_needs_vote(edits: &[Edit]) -> bool {
    let changes_keyspace = |edit: &Edit| {
        matches!(edit, Edit::Keyspace { .. } | Edit::Internal(InternalEdit::Settings { .. }))
    };
    (edits.iter().any(changes_keyspace) && !seeded_bug(Mutant::StaleNodeSkipsChange))
        || edits.iter().any(Edit::changes_databases)
        || edits.iter().any(|edit| matches!(edit, Edit::Internal(InternalEdit::Section { .. })))
        || (edits.iter().any(Edit::changes_passwords) && !seeded_bug(Mutant::StaleNodeSkipsRevoke))
}

fn removes_voter(topology: &Topology, edits: &[Edit]) -> bool {
    let mut voters = topology.voters().iter().filter_map(|voter| topology.node(*voter));
    voters.any(|voter| edits.contains(&Edit::Remove { node: voter.name.clone() }))
}

impl Epochs {
    /// Commits `edits` and returns the resulting topology. The decision is durable at the voters, so this succeeds even if this
    /// node cannot store the result; it then fetches it later.
    ///
    /// # Errors
    /// [`ChangeError`].
    pub async fn change(
        &self,
        edits: Vec<Edit>,
        deadline: MonoTime,
    ) -> Result<Arc<Topology>, ChangeError> {
        self.decide(edits, Source::New, deadline, &|_| true).await
    }

    /// Commits `edits`, which were derived from `planned`. If another change is decided first, they may be stale and are silently
    /// dropped.
    ///
    /// # Errors
    /// [`ChangeError`].
    pub async fn change_planned(
        &self,
        planned: &Topology,
        edits: Vec<Edit>,
        deadline: MonoTime,
    ) -> Result<(), ChangeError> {
        self.change_if(edits, Source::New, deadline, has_epoch_of(planned)).await
    }

    /// Commits `edits` if the current topology satisfies `may_change`, and otherwise drops them without an error.
    pub(crate) async fn change_if(
        &self,
        edits: Vec<Edit>,
        source: Source,
        deadline: MonoTime,
        may_change: impl Fn(&Topology) -> bool + Sync,
    ) -> Result<(), ChangeError> {
        match self.decide(edits, source, deadline, &may_change).await {
            Ok(_) | Err(ChangeError::Overtaken) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Commits `edits` only if the topology is still `planned`. Returns the resulting topology.
    ///
    /// # Errors
    /// [`ChangeError::Overtaken`] if another change came first, and the other [`ChangeError`]s.
    pub async fn change_exactly(
        &self,
        planned: &Topology,
        edits: Vec<Edit>,
        deadline: MonoTime,
    ) -> Result<Arc<Topology>, ChangeError> {
        self.decide(edits, Source::New, deadline, &|topology| topology.epoch() == planned.epoch())
            .await
    }

    /// Commits `edits` only if the keyspaces are still as in `planned`.
    ///
    /// # Errors
    /// [`ChangeError::Overtaken`] if another change of keyspaces came first, and the other [`ChangeError`]s.
    pub async fn change_keyspaces(
        &self,
        planned: &Topology,
        edits: Vec<Edit>,
        deadline: MonoTime,
    ) -> Result<Arc<Topology>, ChangeError> {
        self.decide(edits, Source::New, deadline, &|topology| topology.has_same_keyspaces(planned))
            .await
    }

    /// Checks that `edits` could be proposed for `topology`.
    pub(crate) async fn check(
        &self,
        topology: &Arc<Topology>,
        edits: Vec<Edit>,
    ) -> Result<(), Refusal> {
        let edits = self.completed(topology, edits, &self.alive(topology));
        self.after(topology, edits, Source::New).await.map(drop)
    }

    /// Commits `edits` if the current topology satisfies `may_change`. Returns the resulting topology.
    async fn decide(
        &self,
        edits: Vec<Edit>,
        source: Source,
        deadline: MonoTime,
        may_change: &(dyn Fn(&Topology) -> bool + Sync),
    ) -> Result<Arc<Topology>, ChangeError> {
        let Deps { env, cluster, .. } = &self.inner.deps;
        let (asked, mut round) = (edits, 0);
        let mut proposed = Proposals::default();
        loop {
            // Wait only briefly for the lock, so that time is left for an attempt. Its error is more useful than a timeout here.
            let patience = ATTEMPT_MAX.min(deadline.since(env.mono()) / 2);
            let turn = env.until(env.mono().after(patience), self.inner.proposing.lock()).await;
            let topology = cluster.view().topology.clone();
            match self.outcome(&mut proposed, &topology, deadline).await {
                Some(false) => {}
                Some(true) => return Ok(topology),
                None => return Err(contended()),
            }
            if !may_change(&topology) {
                return Err(ChangeError::Overtaken);
            }
            let (edits, wanted) = self.proposal(&topology, &asked, source).await?;
            let is_same = wanted.has_same_nodes(&topology) && wanted.voters() == topology.voters();
            if is_same && !always_needs_vote(&edits) {
                return Ok(topology);
            }
            // There may be time for only one ballot, so start above the round that this voter has already promised.
            if source == Source::Accepted {
                round = self.last_vote().await.map_or(round, |vote| round.max(vote.promised.round));
            }
            round += 1;
            let ballot = Ballot { round, nonce: env.random_u64() };
            let mut error = contended();
            match self.attempt(&topology, ballot, &edits, || proposed.add(&wanted)).await {
                Attempt::Decided(decided) => {
                    let next = if decided == edits && source == Source::New {
                        wanted
                    } else {
                        self.after_decided(&topology, decided).await?
                    };
                    let is_stored = is_stored(self.install(next.clone()).await.map(drop));
                    if proposed.0.contains(&(next.epoch(), next.digest())) {
                        return Ok(Arc::new(next));
                    }
                    proposed.0.clear();
                    if is_stored {
                        continue;
                    }
                }
                Attempt::Outbid(greater) => round = greater.round,
                Attempt::Outdated(voter) => _ = is_stored(self.follow(voter).await),
                Attempt::VotersBehind => {}
                Attempt::Unanswered(answered) => {
                    error = ChangeError::Undecided { answered, needed: topology.votes_needed() };
                }
            }
            drop(turn);
            if env.mono() >= deadline {
                return Err(error);
            }
            if cluster.view().topology.epoch() == topology.epoch() {
                env.sleep(env.jitter(RETRY_DELAY)).await;
            }
        }
    }

    /// Whether one of the `proposed` topologies led to `current`; `None` if no node can tell.
    async fn outcome(
        &self,
        proposed: &mut Proposals,
        current: &Topology,
        deadline: MonoTime,
    ) -> Option<bool> {
        let pending = proposed.0.clone();
        if let Some(is_decided) = proposed.led_to(current) {
            return Some(is_decided);
        }
        let &(epoch, _) = pending.first()?;
        debug_assert!(
            pending.iter().all(|(base, _)| *base == epoch),
            "lost proposals are forgotten"
        );
        let until = deadline.min(self.inner.deps.env.mono().after(ATTEMPT_MAX));
        let digest = self.ancestor_digest(current, epoch, until).await?;
        Some(pending.contains(&(epoch, digest)))
    }

    /// The complete edits for the `asked` ones, and their result. If the voters change, each must confirm that it can vote.
    async fn proposal(
        &self,
        topology: &Arc<Topology>,
        asked: &[Edit],
        source: Source,
    ) -> Result<(Vec<Edit>, Topology), Refusal> {
        let (mut asked, mut alive) = (asked.to_vec(), self.alive(topology));
        if source == Source::New
            && topology.chooses_serving_voters()
            && removes_voter(topology, &asked)
        {
            // With little data, the successor may not have recorded its directory yet, which it needs for the vote.
            asked.push(Edit::Directories(self.unrecorded_directories(topology)));
        }
        // Each repetition has fewer live nodes.
        loop {
            let edits = self.completed(topology, asked.clone(), &alive);
            let next = self.after(topology, edits.clone(), source).await?;
            if source == Source::Accepted
                || next.voters() == topology.voters()
                || !next.chooses_serving_voters()
            {
                return Ok((edits, next));
            }
            let counted = next.voters().iter().filter(|voter| alive.contains(voter));
            let counted: Vec<_> =
                counted.filter_map(|node| Some((*node, next.member(*node).directory?))).collect();
            let unable = self.unable_to_vote(&counted).await;
            if unable.is_empty() {
                return Ok((edits, next));
            }
            alive.retain(|node| !unable.contains(node));
        }
    }

    /// Extends `edits` with the housekeeping edits that accompany every change of `topology`.
    fn completed(
        &self,
        topology: &Topology,
        mut edits: Vec<Edit>,
        alive: &[NodeIndex],
    ) -> Vec<Edit> {
        if !topology.has_known_voters()
            && let Some(directories) = self.first_directories(topology)
        {
            let first = [Some(Edit::Directories(directories)), self.closing_at_founding(topology)];
            edits.splice(..0, first.into_iter().flatten());
            if self.is_founding(topology) {
                edits.extend(self.founding_edits());
            }
        }
        if edits.iter().any(Edit::moves_data) {
            edits.push(Edit::Scatter);
        }
        if topology.is_out_of_numbers(&edits) {
            edits.push(Edit::Internal(InternalEdit::IgnoreRemoved));
        }
        edits.push(Edit::Internal(InternalEdit::Electorate(alive.to_vec())));
        edits
    }

    /// The nodes of `topology` that could vote now. After voters were replaced by force, a node must have been heard since: the lost
    /// ones may not be marked down yet.
    pub(super) fn alive(&self, topology: &Topology) -> Vec<NodeIndex> {
        let super::Inner { deps, directory, era, .. } = &*self.inner;
        let since = {
            let mut era = era.lock();
            if era.0 != topology.epoch().era() {
                *era = (topology.epoch().era(), deps.env.mono());
            }
            era.1
        };
        let is_heard = |node| node == deps.cluster.own() || deps.peers.last_heard(node) > since;
        topology
            .node_indices()
            .filter(|node| deps.lives(*node) && is_heard(*node) && directory.serves(*node))
            .collect()
    }

    /// Computes the next topology on a blocking thread, because that takes seconds with many nodes and partitions.
    async fn after(
        &self,
        topology: &Arc<Topology>,
        edits: Vec<Edit>,
        source: Source,
    ) -> Result<Topology, Refusal> {
        let (topology, view) = (topology.clone(), self.inner.deps.cluster.view());
        let compute = move || {
            if source == Source::Accepted {
                return topology.after_accepted(&edits);
            }
            let next = topology.after(&edits)?;
            next.check_size(&topology, &edits)?;
            if view.keyspaces.encoded_bytes(&next) > view.keyspaces.encoded_bytes(&topology) {
                view.keyspaces.check_size(None, &next)?;
            }
            Ok(next)
        };
        self.inner.deps.env.blocking(compute).await
    }

    /// Computes and checks the topology that follows from `edits`, which the voters have already decided. Raises a condition if
    /// it cannot be applied.
    async fn after_decided(
        &self,
        topology: &Arc<Topology>,
        edits: Vec<Edit>,
    ) -> Result<Topology, Refusal> {
        let next = self.after(topology, edits, Source::Accepted);
        next.await.inspect_err(|why| self.report_unapplied(Epoch(topology.epoch().0 + 1), why))
    }

    /// Runs one ballot. Calls `on_offer` before the voters are asked to accept `edits`, which cannot be decided until then.
    async fn attempt(
        &self,
        topology: &Topology,
        ballot: Ballot,
        edits: &[Edit],
        mut on_offer: impl FnMut(),
    ) -> Attempt {
        let until = self.inner.deps.env.mono().after(ATTEMPT_MAX);
        let (mut proposal, mut request) = Proposal::new(topology, ballot, edits.to_vec());
        'asking: loop {
            let voters = topology.voters().iter();
            let mut answers: FuturesUnordered<_> =
                voters.map(|&voter| self.ask(voter, request.clone(), until)).collect();
            let mut answered = 0;
            let mut behind = 0;
            while let Some((voter, reply)) = answers.next().await {
                let Some(reply) = reply else { continue };
                answered += usize::from(matches!(
                    reply,
                    BallotReply::Promised { .. } | BallotReply::Accepted
                ));
                // Count the voters that have an older topology. Epoch 0 is excluded: it means that the vote could not be stored.
                behind += usize::from(
                    matches!(reply, BallotReply::NoVote { epoch } if (Epoch(1)..topology.epoch()).contains(&epoch)),
                );
                match proposal.take(voter, reply) {
                    Step::Wait => {}
                    Step::Ask(next) => {
                        if matches!(&next, BallotRequest::Accept { accepted, .. } if accepted.edits == edits)
                        {
                            on_offer();
                        }
                        request = next;
                        continue 'asking;
                    }
                    Step::Decided(edits) => return Attempt::Decided(edits),
                    Step::Outbid(ballot) => return Attempt::Outbid(ballot),
                    Step::Outdated => return Attempt::Outdated(voter),
                }
            }
            let has_majority = answered + behind >= topology.votes_needed();
            return if has_majority {
                Attempt::VotersBehind
            } else {
                Attempt::Unanswered(answered)
            };
        }
    }

    /// Sends `request` to a voter. The reply is `None` on a failure or timeout.
    pub(super) async fn ask(
        &self,
        voter: NodeIndex,
        request: BallotRequest,
        until: MonoTime,
    ) -> (NodeIndex, Option<BallotReply>) {
        let Deps { cluster, peers, .. } = &self.inner.deps;
        if voter == cluster.own() {
            return (voter, Some(self.vote(request).await));
        }
        let request = PeerRequest::Ballot(request);
        match peers.invoke(voter, &request, until).await {
            Ok((PeerReply::Ballot(reply), _)) => (voter, Some(reply)),
            Ok(_) | Err(_) => (voter, None),
        }
    }
}

#[cfg(test)]
mod tests;
