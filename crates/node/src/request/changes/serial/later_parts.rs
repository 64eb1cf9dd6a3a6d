//! The later keyspaces of a group that has several: the driver stores a prepared part in each, and gives up if one is lost.
//!
//! Invariant: one replica proposes a part, at most once. It skips the prepare phase, so a second one could undo a later step.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use atoll_protocol::forward::Resend;
use atoll_protocol::ids::{KeyspaceId, NodeIndex};
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::put::Liveness;
use atoll_protocol::quorum::Level;
use atoll_protocol::record::{Lock, Term, Verdict};
use atoll_protocol::serial::{Found, Proposal};
use atoll_protocol::time::MonoTime;
use atoll_protocol::transaction::decision_key;
use atoll_protocol::version::Timestamp;
use atoll_protocol::wire::{Failure, QuorumKind};
use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::attempt::OwnAttempt;
use super::sending::TransactionRequest;
use crate::cluster::net::PeerMethod;
use crate::request::changes::KeyChanges;
use crate::request::coordinator::{PutParams, Reached, Route, Source, Target, not_applied};
use crate::runtime::env::BoxFuture;
use crate::telemetry::Arrival;

/// How long a driver keeps the keys of the other keyspaces locked for one whose nodes are all silent: many round trips between regions.
const SILENCE_MAX: Duration = Duration::from_secs(1);

/// How often it probes them meanwhile. A lock that waits for another sends nothing.
const PROBE_PAUSE: Duration = Duration::from_millis(250);

/// Asks a replica to propose the prepared part in the payload.
#[derive(Serialize, Deserialize)]
pub(crate) struct StorePart {
    keyspace: KeyspaceId,
    /// The hidden key of the group.
    key: Bytes,
}

/// Why a part that may have been offered is not known to be chosen.
#[derive(Serialize, Deserialize)]
pub(crate) struct Unstored {
    failure: Failure,
    /// The time that the term of the next attempt must exceed.
    above: Timestamp,
}

impl PeerMethod for StorePart {
    const NAME: &'static str = "transaction.prepare";
    /// A failure means that nothing was offered.
    type Reply = Result<Option<Unstored>, Failure>;
}

impl KeyChanges {
    /// Refuses a transaction that would lock keys of its first keyspace, and then find no majority in a later one.
    pub(super) fn check_later_keyspaces(
        &self,
        request: &TransactionRequest,
    ) -> Result<(), Failure> {
        let first = request.transaction.first_keyspace();
        for (address, _) in request.transaction.keys.iter().filter(|(key, _)| key.keyspace != first)
        {
            let target =
                self.locate_in(request.keyspace_by_id(address.keyspace), address.key.clone())?;
            let replicas = || target.replicas.complete();
            if replicas().filter(|(node, _)| !self.is_lost(*node)).count() * 2 <= replicas().count()
            {
                return Err(self.coordinator.no_coordinator(&target, Level::Quorum));
            }
        }
        Ok(())
    }

    /// Ends once a later keyspace of `own` has been silent for too long. `None` if it has only one keyspace.
    pub(super) fn watch_later_keyspaces<'a>(
        &'a self,
        own: &'a OwnAttempt,
    ) -> Option<BoxFuture<'a, Failure>> {
        let (request, began) = (own.first(), self.env.mono());
        let later = request.transaction.keyspaces.get(1..).filter(|later| !later.is_empty())?;
        Some(Box::pin(async move {
            loop {
                self.env.sleep(PROBE_PAUSE).await;
                for keyspace in later.iter().map(|id| request.keyspace_by_id(*id)) {
                    if let Err(failure) = self.check_heard(keyspace, own.lock, began) {
                        return failure;
                    }
                }
            }
        }))
    }

    /// Stores the prepared `part` of `own` in `keyspace`.
    pub(super) async fn store_part(
        &self,
        own: &OwnAttempt,
        keyspace: KeyspaceId,
        part: Arc<Verdict>,
        deadline: MonoTime,
    ) -> Result<(), Failure> {
        let target =
            self.locate_in(own.first().keyspace_by_id(keyspace), decision_key(own.lock.id()))?;
        let unstored = if self.check_driver(&target, Source::Client).is_ok() {
            self.propose_part(&target, part, deadline).await
        } else {
            let mut proposers = self.proposers(&target, Level::Quorum, self.env.mono()).into_vec();
            proposers.retain(|node| *node != self.cluster.own());
            let (call, route) = (
                StorePart { keyspace, key: target.key.clone() },
                Route::new(proposers, Resend::Never, None),
            );
            match self
                .coordinator
                .forward_call(&call, part.to_bytes(), &target, route, deadline)
                .await
            {
                Reached::Peer(_, unstored) => unstored,
                Reached::Failed(failure) => return Err(failure),
                Reached::Own(_) => unreachable!("this node is no candidate"),
            }
        };
        let Some(Unstored { failure, above }) = unstored else { return Ok(()) };
        for member in own.members.iter() {
            member.sending.above.fetch_max(above.0, Ordering::Relaxed);
        }
        Err(failure)
    }

    /// Proposes the part that a driver has sent.
    pub(crate) async fn store_for_peer(
        &self,
        StorePart { keyspace, key }: StorePart,
        payload: Bytes,
        deadline: MonoTime,
    ) -> Result<Option<Unstored>, Failure> {
        let malformed = || Failure::Internal { detail: "the part is malformed".to_owned() };
        let part = Verdict::from_bytes(payload).ok_or_else(malformed)?;
        let view = self.cluster.view();
        let unknown = || self.coordinator.not_serving("its topology differs from the sender's");
        let target = self.locate_in(view.in_use.by_id(keyspace).ok_or_else(unknown)?, key)?;
        self.check_driver(&target, Source::Peer)?;
        Ok(self.propose_part(&target, part, deadline).await)
    }

    /// Proposes `part` under a term with the time of its attempt, which is before that of any resolver.
    async fn propose_part(
        &self,
        target: &Target,
        part: Arc<Verdict>,
        deadline: MonoTime,
    ) -> Option<Unstored> {
        let attempt = part.attempt;
        let mut proposal =
            Proposal::for_group(Term { incarnation: self.replica.incarnation(), ..attempt });
        proposal.decide(Some(part));
        let (proposal, arrival) =
            (Arc::new(Mutex::new(proposal)), Arrival { at: self.env.mono(), trace: None });
        let (level, local, quorum) = (Level::Quorum, self.cluster.own_dc(), QuorumKind::Strict);
        let params = PutParams { level, local, quorum, deadline, arrival };
        let proposed = self.run_proposal(&proposal, target, params, None).await;
        let mut proposal = proposal.lock();
        let failure = match (proposed, proposal.take_ending().found(attempt)) {
            (Ok(_), Found::Verdict(found)) if found.attempt == attempt => return None,
            (Ok(_), _) => self.coordinator.unknown_outcome(target, level),
            (Err(failure), _) => failure,
        };
        Some(Unstored { failure, above: proposal.refused_until() })
    }

    /// Whether `node` is down, or has been silent for too long in spite of a probe. The failure detector takes several seconds more.
    fn is_lost(&self, node: NodeIndex) -> bool {
        let (peers, now) = (&self.peers, self.env.mono());
        node != self.cluster.own()
            && (peers.liveness(node) == Liveness::Down
                || now.since(peers.last_heard(node)) >= SILENCE_MAX
                    && peers.is_doubted(node)
                    && peers.is_unresponsive(node, now))
    }

    /// Probes the replicas of the part of `lock` in `keyspace`, and fails if none has been heard for too long after `began`.
    fn check_heard(&self, keyspace: &Keyspace, lock: Lock, began: MonoTime) -> Result<(), Failure> {
        let target = self.locate_in(keyspace, decision_key(lock.id()))?;
        let (now, mut last) = (self.env.mono(), began);
        let heard = |node: NodeIndex| {
            if node == self.cluster.own() { now } else { self.peers.last_heard(node) }
        };
        for (node, _) in target.replicas.complete() {
            last = last.max(heard(node));
            if now.since(heard(node)) >= PROBE_PAUSE {
                self.peers.probe(node);
            }
        }
        if now.since(last) < SILENCE_MAX.max(self.round_trip(&target) * 2 + PROBE_PAUSE) {
            return Ok(());
        }
        // The next transactions have other replicas, and then fail before they lock.
        let topology = &target.view.topology;
        let datacenters = keyspace.pairs(topology).filter(|(_, factor)| *factor > 0);
        datacenters
            .flat_map(|(dc, _)| topology.nodes_in(dc))
            .for_each(|node| self.peers.probe(node));
        Err(not_applied(self.coordinator.no_coordinator(&target, Level::Quorum)))
    }
}
