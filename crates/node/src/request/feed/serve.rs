//! Sends and answers the queries of a feed's coordinator.

use atoll_protocol::codec::{decode_payload, encode_payload};
use atoll_protocol::feed::Position;
use atoll_protocol::feed::peer::{self, Answer, List, Query};
use atoll_protocol::ids::{Epoch, NodeIndex};
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::Failure;

use super::Feeds;
use crate::cluster::net::{CallError, InvokeError, PeerMethod};
use crate::mutants::{Mutant, seeded_bug};
use crate::store::replica::{ReadSource, ReplicaError};

/// A call whose payload is a [`Query`]. The answer is the payload of the reply.
#[derive(serde::Serialize, serde::Deserialize)]
pub(crate) struct AskReplica {}

impl PeerMethod for AskReplica {
    const NAME: &'static str = peer::METHOD;
    type Reply = Answer;
    const HAS_BINARY_REPLY: bool = true;
}

impl Feeds<'_> {
    /// The answer of `node`, which may be this one; `None` if it fails or is too late.
    pub(super) async fn ask(
        &self,
        node: NodeIndex,
        query: Query,
        planned: Epoch,
        deadline: MonoTime,
    ) -> Option<Answer> {
        if node == self.deps.cluster.own() {
            return self
                .deps
                .env
                .until(deadline, self.answer(query, planned, deadline))
                .await?
                .ok();
        }
        let payload = encode_payload(&query).ok()?;
        let call = || self.deps.peers.invoke(node, &AskReplica {}, deadline).planned(planned);
        match call().payload(payload.clone()).await {
            // Retry once: if the peer has restarted, the call succeeds on its new connection.
            Err(InvokeError::Call(CallError::Lost)) => call().payload(payload).await.ok(),
            answer => answer.ok(),
        }
    }

    /// Like [`ask`](Self::ask), for a step that a page can do without. It is skipped unless it can end by `deadline`.
    pub(super) async fn ask_if_in_time(
        &self,
        node: NodeIndex,
        query: Query,
        planned: Epoch,
        deadline: MonoTime,
    ) -> Option<Answer> {
        if !self.can_answer_by(node, deadline) {
            return None;
        }
        self.ask(node, query, planned, deadline).await
    }

    /// Whether a round trip to `node` fits before `deadline`. If not, asking would only use up the time of the later steps.
    pub(super) fn can_answer_by(&self, node: NodeIndex, deadline: MonoTime) -> bool {
        let left = deadline.since(self.deps.env.mono());
        self.deps.peers.rtt(node).is_none_or(|rtt| rtt < left)
            || seeded_bug(Mutant::HopelessStepTried)
    }

    /// Answers the encoded query of a peer.
    pub(crate) async fn answer_peer(
        &self,
        query: &[u8],
        planned: Epoch,
        deadline: MonoTime,
    ) -> Result<Answer, Failure> {
        self.answer(decode_payload(query).map_err(failure)?, planned, deadline)
            .await
            .map_err(failure)
    }

    async fn answer(
        &self,
        query: Query,
        planned: Epoch,
        deadline: MonoTime,
    ) -> Result<Answer, ReplicaError> {
        let replica = &self.deps.replica;
        replica.decided(deadline).await;
        let start = self.serving_position(planned)?;
        let history = self.directory.history();
        let resolve =
            |since: Option<Position>| since.map_or(0, |since| history.resolve(&since, &start));
        let answer = match query {
            Query::List { selection, since, keys_max } => {
                let mut position = start;
                position.progress.sequence = replica.sequence();
                let keep_deletions =
                    self.deps.cluster.view().topology.keep_deletions(selection.keyspace);
                let since = resolve(since);
                let keyspace = selection.keyspace;
                let changed =
                    replica.changed_keys(selection, since, keys_max as usize, deadline).await?;
                if !self.deps.leases.confirm_listing(keyspace, planned).await {
                    return Err(ReplicaError::Moved);
                }
                Answer::List(List {
                    position,
                    since,
                    entries: changed.entries,
                    next: changed.next,
                    examined: changed.examined,
                    clock: self.deps.env.mono().as_nanos(),
                    purge_after: self.purge_after,
                    keep_deletions,
                })
            }
            Query::Revisions { listed, keys } => {
                if listed.generation != start.generation || listed.progress.boot != self.boot {
                    return Err(ReplicaError::Filling);
                }
                Answer::Revisions(replica.revisions(keys, deadline).await?)
            }
            Query::Records(keys) => Answer::Records(replica.first_records(keys, deadline).await?),
            Query::Continuity(seen) => Answer::Continuity(history.continuity(&seen, &start)),
            Query::EndWait(id) => {
                replica.end_wait(id);
                Answer::Woken
            }
            // This node has restarted since the cursor saw it. End the wait at once, so that the next pass checks the cursor.
            Query::Wait { since: Some(since), .. } if since.progress.boot != self.boot => {
                Answer::Woken
            }
            Query::Wait { selection, since, id, replaces } => {
                let wait =
                    replica.wait_for_change(selection, resolve(since), id, replaces, deadline);
                return tokio::select! {
                    biased;
                    () = self.deps.tasks.cancelled() => Err(ReplicaError::Stopping),
                    waited = wait => waited.map(|()| Answer::Woken),
                };
            }
        };
        // Check again, because this node may have handed over keys or found that it lost data during the query.
        (self.serving_position(planned)? == start).then_some(answer).ok_or(ReplicaError::Filling)
    }

    /// Returns the feed position at which this process started. Fails if the replica does not serve reads, or if this node's
    /// topology is newer than the epoch `planned`.
    fn serving_position(&self, planned: Epoch) -> Result<Position, ReplicaError> {
        self.deps.replica.check_standing(ReadSource::Disk)?;
        if self.deps.cluster.view().topology.epoch() > planned {
            return Err(ReplicaError::Moved);
        }
        Ok(self.directory.start_position())
    }
}

fn failure(error: impl std::error::Error) -> Failure {
    Failure::Storage { detail: error.to_string() }
}
