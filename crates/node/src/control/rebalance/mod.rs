//! Rebalancing: moves data to its new owners when nodes join, leave or change weight, and when the replication factors of a
//! keyspace change (`factors/mod.rs`).
//!
//! ```text
//! topology: moves ─▶ take_over.rs copies ─copied─▶ mover.rs: joint ─▶ take_over.rs seals the old owner, copies the rest
//!                                                                          │ complete
//!                    release.rs drops the data ◀─ settled ─ mover.rs ◀─────┘
//! ```
//!
//! 1. The topology lists the partitions that change owners (`protocol::topology::owners`). Each new owner copies its partitions
//!    from the owner that it replaces, and does not count towards quorums yet.
//! 2. One voter, the *mover*, polls the progress of the new owners and proposes each partition's next step to the voters, all
//!    in one epoch. It waits until the other nodes reach a new owner (`readiness.rs`).
//! 3. The partition is briefly *joint*: requests go to both the old and the new owner. The new owner asks the old one
//!    to *seal* it, that is, to reject requests planned under an earlier epoch. After one more comparison it has all the data.
//! 4. The move is *settled*: only the new owner counts. The old owner drops its copy once no request in flight needs it.
//!
//! Invariants
//! - A new owner counts, and an old owner drops data, only under a topology epoch that says so.
//! - The mover has no persistent state: it reads the topology and polls the nodes. Two concurrent movers are harmless.
//!
//! Source: `docs/internals/decisions/0022`.

mod adoption;
mod erase;
mod factors;
mod pending_cleanup;
mod progress;
mod mover;
mod readiness;
mod stand_in;
mod transfers;
mod plan;
mod release;
mod seal;
mod cleanup;
mod take_over;
mod step_size;
#[cfg(test)]
mod tests;
mod voters;

use std::sync::Arc;

use atoll_protocol::directory::ServingState;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::report::activity::REPLICAS_COPY;
use atoll_protocol::wire::{MoveProgress, MoveReply, MoveRequest};

use crate::control::topology::Epochs;
use crate::deps::Deps;
use crate::healing::data_dir::Directory;
use crate::healing::repair::{CatchUp, MerkleTreeId, Repair, Transfer, Urgency};
use crate::telemetry::counters::Counter;

pub(crate) use adoption::{Adopter, resume_cleaning};
use factors::KeyspaceCopies;
use progress::Receiving;
use take_over::TakenOver;
use transfers::Transfers;

/// The rebalancing state of one node. Cheap to clone.
#[derive(Clone)]
pub struct Moves {
    inner: Arc<Inner>,
}

struct Inner {
    deps: Deps,
    repair: Repair,
    epochs: Epochs,
    taken_over: TakenOver,
    keyspace_copies: KeyspaceCopies,
    receiving: Receiving,
    transfers: tokio::sync::Mutex<Option<Arc<Transfers>>>,
    /// Serializes dropping data with finishing a takeover, so that the later of the two wins.
    exclusive: tokio::sync::Mutex<()>,
}

impl Moves {
    fn new(deps: &Deps, repair: Repair, epochs: Epochs) -> Self {
        let inner = Inner {
            deps: deps.clone(),
            repair,
            epochs,
            taken_over: TakenOver::default(),
            keyspace_copies: KeyspaceCopies::default(),
            receiving: Receiving::default(),
            transfers: tokio::sync::Mutex::default(),
            exclusive: tokio::sync::Mutex::default(),
        };
        Self { inner: Arc::new(inner) }
    }

    /// Starts the workers that move data to and from this node.
    pub fn start(deps: &Deps, repair: Repair, epochs: Epochs, _directory: Directory) -> Self {
        let moves = Self::new(deps, repair, epochs);
        let Deps { workers, tasks, .. } = &moves.inner.deps;
        workers.start(tasks, "move-copy", take_over::Copier::new(moves.clone()));
        workers.start(tasks, "move-finish", take_over::Finisher::new(moves.clone()));
        workers.start(tasks, "move-decide", mover::Mover::new(moves.clone()));
        workers.start(tasks, "move-release", release::Releaser::new(moves.clone()));
        workers.start(tasks, REPLICAS_COPY, factors::KeyspaceCopier::new(moves.clone()));
        workers.start(tasks, "replicas-decide", factors::FactorDecider::new(moves.clone()));
        workers.start(tasks, "keyspace-erase", erase::Eraser::new(moves.clone()));
        moves
    }

    /// Answers a peer's request to report copy progress, or to start rejecting outdated requests for data that is moving.
    pub async fn answer(&self, request: MoveRequest) -> MoveReply {
        match request {
            MoveRequest::Progress => MoveReply::Progress(self.progress().await),
            MoveRequest::Seal(partitions) => {
                let sealed = seal::seal(&self.inner.deps, partitions).await;
                seal::outlast_leases(&self.inner.deps).await;
                MoveReply::Sealed(sealed)
            }
            MoveRequest::KeyspaceProgress => {
                MoveReply::KeyspaceProgress(self.with_transfers(Self::keyspace_progress).await)
            }
            MoveRequest::SealKeyspace(keyspace, since) => {
                let is_sealed = self.seal_keyspace(keyspace, since);
                seal::outlast_leases(&self.inner.deps).await;
                MoveReply::KeyspaceSealed(is_sealed)
            }
            MoveRequest::KeyspaceCopied(keyspace) => {
                MoveReply::KeyspaceCopied(self.inner.keyspace_copies.copied(keyspace))
            }
        }
    }

    /// Copies `trees` from another node, and returns those that were copied completely.
    async fn copy(
        &self,
        from: NodeIndex,
        trees: Vec<MerkleTreeId>,
        urgency: Urgency,
    ) -> Vec<MerkleTreeId> {
        let Inner { repair, receiving, .. } = &*self.inner;
        let (transfer, progress) = (Transfer::Bulk, &receiving.progress);
        repair.catch_up(CatchUp { peer: from, transfer, urgency, progress }, trees).await
    }

    /// Awaits a copy and records its bytes and duration, from which topology plans estimate how long a change will take.
    async fn measured<T>(&self, transfer: impl Future<Output = T>) -> T {
        let Deps { env, counters, replica, .. } = &self.inner.deps;
        let uncompressed =
            || counters.get(Counter::RepairBytes) + counters.get(Counter::RepairBytesSaved);
        let began = env.mono();
        let before = uncompressed();
        let copied = transfer.await;
        let took = env.mono().since(began).as_millis();
        let (bytes, time) = if replica.pacer().is_busy(env.mono()) {
            (Counter::MoveBytesBusy, Counter::MoveTimeBusy)
        } else {
            (Counter::MoveBytes, Counter::MoveTime)
        };
        counters.add(bytes, uncompressed() - before);
        counters.add(time, took.try_into().unwrap_or(0));
        copied
    }

    /// This node's progress on incoming partitions. It reports none until it serves reads after startup.
    async fn progress(&self) -> MoveProgress {
        let Deps { replica, cluster, .. } = &self.inner.deps;
        if matches!(replica.standing(), ServingState::Undecided | ServingState::Unconfirmed) {
            return MoveProgress::default();
        }
        let (dc, keyspaces) = (cluster.own_dc(), cluster.view().sets_digest());
        let progress = self
            .with_transfers(move |moves, transfers| {
                let mut progress: MoveProgress =
                    moves.inner.taken_over.progress(dc, &transfers.incoming);
                // A new owner could not answer queries before its indexes have the copy.
                progress
                    .copied
                    .retain(|copied| moves.inner.deps.indexes.is_built(Some(*copied), &|_| true));
                if moves.inner.deps.replica.is_refusing() {
                    // With a full disk this node would fail writes as a new owner, so report only the moves that carry no data.
                    let unused =
                        transfers.incoming.iter().filter(|incoming| incoming.trees.is_empty());
                    progress.copied = unused.map(|incoming| incoming.partition).collect();
                }
                progress
            })
            .await;
        // Report no progress if the keyspaces have changed meanwhile, because a new one may not have been copied.
        if cluster.view().sets_digest() == keyspaces { progress } else { MoveProgress::default() }
    }
}
