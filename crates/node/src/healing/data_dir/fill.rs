//! Replica rebuild: refills an empty or outdated data directory from the other replicas, until the node may serve reads again.
//!
//! 1. The node persists that it is refilling. It deletes its purge frontiers, which cover writes that it may no longer have, and
//!    begins a new incarnation. Then it copies each partition in bulk from one owner.
//! 2. It waits until every coordinator knows the new directory, so that no put in flight counts an acknowledgement from the
//!    previous one. The puts of an unreachable coordinator have timed out after [`PUT_MAX`].
//! 3. It compares every partition twice with every other reachable owner. The first pass fetches their records and adopts their
//!    purge frontiers. The second is needed because records that arrived in between may have been purged elsewhere.
//! 4. Once every partition has been compared with enough owners (`protocol::directory::CaughtUp`), the node serves reads under
//!    the next generation of the directory, and notifies all nodes. Serial keys with too few intact owners stay in doubt (`doubts.rs`).
//!
//! Hinted handoff continues meanwhile. Regular anti-entropy (`healing/repair`) starts no comparison during the bulk copy or a pass.

use std::time::Duration;

use atoll_protocol::collections::{VecMap, VecSet};
use atoll_protocol::directory::{CaughtUp, Opinion, ServingState, Source, Verdict};
use atoll_protocol::ids::{Incarnation, NodeIndex};
use atoll_protocol::report::ConditionKind;
use atoll_protocol::topology::Doubts;

use super::Directory;
use crate::cluster::state::View;
use crate::deps::Deps;
use crate::healing::repair::{
    CatchUp, CopyProgress, MerkleTreeId, OwnedTree, REPORT_INTERVAL, Transfer, Urgency,
};
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::join::join_all;
use crate::store::meta::{Meta, MetaError};

/// The longest time that a put can be in flight: the maximum request timeout.
const PUT_MAX: Duration = Duration::from_secs(60);

/// How long after the start the bulk copy waits for all possible sources to connect.
const CONNECT_WAIT: Duration = Duration::from_secs(2);

/// How many times a refill must compare a partition with an owner before it counts as caught up with that owner.
const PASSES: u8 = 2;

/// The subject of a refill in the condition `copy-stalled`.
const REFILL: &str = "refill";

/// The delay before retrying an incomplete step.
const RETRY_DELAY: Duration = Duration::from_millis(300);

/// The interval between checks whether another process still runs as this node.
const RIVAL_ASKED_EVERY: Duration = Duration::from_secs(5);

impl Directory {
    /// Refills the directory, and returns once the node serves reads.
    pub(super) async fn fill(&self) {
        let (env, progress) = (&self.inner.deps.env, CopyProgress::default());
        self.begin_filling().await;
        let mut filling = Box::pin(self.catch_up(&progress));
        let (reached, doubts) = loop {
            match env.until(env.mono().after(REPORT_INTERVAL), &mut filling).await {
                Some(reached) => break reached,
                None => self.report_progress(&progress),
            }
        };
        self.raise_doubts(&doubts).await;
        self.end_filling(reached).await;
    }

    /// Copies and compares until the node has caught up with enough owners.
    async fn catch_up(&self, progress: &CopyProgress) -> (CaughtUp, Doubts) {
        self.copy_in_bulk(progress).await;
        let env = &self.inner.deps.env;
        let (mut introduced_at, mut incomplete) = (env.mono(), VecSet::new());
        loop {
            self.forget_claims();
            // If another process was running as this node, repeat the handshake. Only the peers' replies show whether it has
            // exited.
            if self.has_rival() && env.mono().since(introduced_at) >= RIVAL_ASKED_EVERY {
                self.introduce_again().await;
                introduced_at = env.mono();
            }
            if self.is_known_everywhere() {
                self.track_refilling_peers(&mut incomplete, progress);
                self.inner.repair.during_refill_pass(self.compare(progress)).await;
                self.track_refilling_peers(&mut incomplete, progress);
                let (reached, doubts) = self.caught_up(progress);
                if reached != CaughtUp::No
                    && !self.has_rival()
                    && !self.inner.deps.may_lack_doubts()
                {
                    return (reached, doubts);
                }
            }
            self.await_change(env.jitter(RETRY_DELAY)).await;
        }
    }

    /// Discards the comparisons with each `incomplete` peer that has ended its own refill: it may have fetched more since.
    fn track_refilling_peers(&self, incomplete: &mut VecSet<NodeIndex>, progress: &CopyProgress) {
        for peer in self.inner.deps.cluster.others() {
            match self.inner.others.standing(peer) {
                ServingState::Filling => _ = incomplete.insert(peer),
                ServingState::Serving if incomplete.remove(&peer) => {
                    progress.forget_comparisons(peer)
                }
                _ => {}
            }
        }
    }

    /// Whether `peer` last reported that it is being refilled.
    pub(crate) fn is_peer_filling(&self, peer: NodeIndex) -> bool {
        self.inner.others.standing(peer) == ServingState::Filling
    }

    /// Stops the current refill, if any, from waiting for the data of these `lost` nodes.
    pub(crate) fn refill_without(&self, lost: Vec<NodeIndex>) {
        if self.inner.deps.replica.standing() == ServingState::Filling {
            self.inner.own.lock().abandoned = lost;
        }
    }

    /// Waits for a batch of handshake messages from peers, or for `timeout`.
    async fn await_change(&self, timeout: Duration) {
        let env = &self.inner.deps.env;
        let changed = env.until(env.mono().after(timeout), self.inner.changed.notified()).await;
        if changed.is_some() && self.is_large() {
            env.sleep(self.batching_pause()).await;
        }
    }

    async fn copy_in_bulk(&self, progress: &CopyProgress) {
        let deps = &self.inner.deps;
        while !self.is_known_everywhere()
            && deps.env.mono().since(self.inner.started) < CONNECT_WAIT
        {
            self.await_change(RETRY_DELAY).await;
        }
        let is_source =
            |node| self.inner.others.standing(node) == ServingState::Serving && deps.lives(node);
        self.inner.repair.refill(is_source, progress).await;
    }

    async fn begin_filling(&self) {
        let deps = &self.inner.deps;
        self.report_filling();
        // Do this even if the directory is already marked as refilling: it may be a copy taken during an earlier refill.
        let generation = self.inner.own.lock().directory.generation;
        self.store(ServingState::Filling, generation).await;
        let of = deps.replica.frontiers().in_partitions(|_| true);
        deps.replica.frontiers().forget(&of);
        self.until_stored(move |meta| meta.forget_frontiers(&of)).await;
        let fresh = Incarnation(deps.env.random_u64());
        self.until_stored(move |meta| meta.replace_incarnation(fresh)).await;
        self.inner.own.lock().resumable = None;
        deps.replica.begin_incarnation(fresh);
        self.introduce_again().await;
    }

    /// Raises the refill condition with zero progress.
    pub(super) fn report_filling(&self) {
        self.report_progress(&CopyProgress::default());
    }

    /// Whether it is certain that no put in flight still counts an acknowledgement from the previous directory.
    fn is_known_everywhere(&self) -> bool {
        let now = self.inner.deps.env.mono();
        self.inner.others.have_met() || now.since(self.inner.started) > PUT_MAX
    }

    fn has_rival(&self) -> bool {
        self.inner
            .others
            .opinions()
            .iter()
            .any(|(_, opinion)| *opinion == Opinion::Said(Verdict::Rival))
    }

    /// Compares the trees that need another pass, with all other owners concurrently.
    async fn compare(&self, progress: &CopyProgress) {
        let mut left = VecMap::<NodeIndex, Vec<MerkleTreeId>>::new();
        for owned in self.inner.repair.owned_trees() {
            for (node, _) in owned.others {
                if progress.comparisons(node, owned.tree) < PASSES {
                    left.entry(node).or_default().push(owned.tree);
                }
            }
        }
        let nodes = left.len();
        let comparisons = left.into_iter().enumerate().map(|(position, (node, mut trees))| {
            // Start each peer at a different partition, so that they do not all send the same records.
            let first = trees.len() * position / nodes;
            trees.rotate_left(first);
            let job =
                CatchUp { peer: node, transfer: Transfer::Bulk, urgency: Urgency::Paced, progress };
            self.inner.repair.catch_up(job, trees)
        });
        join_all(comparisons).await;
    }

    /// Whether the refill must not wait for `node`.
    fn is_lost(&self, view: &View, node: NodeIndex) -> bool {
        view.topology.is_lost(node) || self.inner.own.lock().abandoned.contains(&node)
    }

    /// How far the partition that is furthest behind has caught up, and the serial keys that would be in doubt.
    fn caught_up(&self, progress: &CopyProgress) -> (CaughtUp, Doubts) {
        let cluster = &self.inner.deps.cluster;
        let (own_dc, view) = (cluster.own_dc(), cluster.view());
        let (mut least, mut short) = (CaughtUp::Fully, VecMap::<_, Vec<_>>::new());
        for OwnedTree { tree, others } in self.inner.repair.owned_trees() {
            let source = |(node, dc)| {
                if self.is_lost(&view, node) {
                    Source::lost(dc)
                } else {
                    Source {
                        dc,
                        standing: self.inner.others.standing(node),
                        is_repaired: progress.comparisons(node, tree) >= PASSES,
                    }
                }
            };
            let sources: Vec<Source> = others.into_iter().map(source).collect();
            // Wait for a node that has just started: it may turn out to have complete data.
            let is_undecided =
                sources.iter().any(|source| source.standing == ServingState::Undecided);
            match CaughtUp::of(own_dc, &sources) {
                CaughtUp::AsFarAsPossible if !is_undecided => {
                    least = CaughtUp::AsFarAsPossible;
                    short.entry(tree.sets).or_default().push(tree.partition);
                }
                CaughtUp::Fully => {}
                _ => return (CaughtUp::No, Doubts::default()),
            }
        }
        let mut doubts = Doubts::default();
        for (group, partitions) in
            short.into_iter().filter(|_| !seeded_bug(Mutant::RefillRaisesNoDoubt))
        {
            let is_intact = |node| {
                !self.is_lost(&view, node)
                    && self.inner.others.standing(node) == ServingState::Serving
            };
            doubts.join(view.doubts(
                cluster.own(),
                &view.keyspaces_of(group),
                partitions,
                is_intact,
            ));
        }
        (least, doubts)
    }

    async fn end_filling(&self, reached: CaughtUp) {
        let deps = &self.inner.deps;
        let generations =
            self.inner.others.opinions().into_iter().filter_map(|(_, opinion)| match opinion {
                Opinion::Said(Verdict::Outdated { generation }) => Some(generation),
                _ => None,
            });
        let own = self.inner.own.lock().directory.generation;
        self.store_filled(generations.fold(own + 1, u64::max)).await;
        self.inner.others.expect_opinions();
        deps.replica.set_standing(ServingState::Serving);
        self.inner.own.lock().abandoned.clear();
        deps.conditions.clear(ConditionKind::Filling, "");
        deps.conditions.clear(ConditionKind::CopyStalled, REFILL);
        if reached == CaughtUp::AsFarAsPossible {
            let detail = "the data directory was filled again where too few other replicas were complete. Writes that only \
                          lost or replaced directories had acknowledged may be missing: restore them from elsewhere if they \
                          matter. This line goes with the next restart";
            deps.conditions.raise(ConditionKind::DataMayBeLost, "", detail);
        }
    }

    /// Updates the condition `filling`, and raises or clears `copy-stalled`.
    fn report_progress(&self, progress: &CopyProgress) {
        let Deps { env, cluster, conditions, .. } = &self.inner.deps;
        let (view, trees) = (cluster.view(), self.inner.repair.owned_trees());
        let (mut needed, mut done) = (0, 0);
        for OwnedTree { tree, others } in &trees {
            for (node, _) in others.iter().filter(|(node, _)| !self.is_lost(&view, *node)) {
                needed += u64::from(PASSES);
                done += u64::from(progress.comparisons(*node, *tree).min(PASSES));
            }
        }
        let copied = trees.iter().filter(|owned| progress.is_copied(owned.tree)).count();
        let detail = format!(
            "the data directory is new, or older than what the other nodes remember. It takes writes, and answers reads once it \
             has caught up: {copied} of {} partitions copied ({} keys), {done} of {needed} comparisons done",
            trees.len(),
            progress.keys()
        );
        conditions.raise(ConditionKind::Filling, "", detail);
        if progress.is_stalled(env.mono()) {
            let detail = format!("the refill does not advance: {}", self.obstacle(&view, progress));
            conditions.raise(ConditionKind::CopyStalled, REFILL, detail);
        } else {
            conditions.clear(ConditionKind::CopyStalled, REFILL);
        }
    }

    /// What a stalled refill waits for.
    fn obstacle(&self, view: &View, progress: &CopyProgress) -> String {
        if self.has_rival() {
            "another process runs as this node; stop it".to_owned()
        } else if !self.is_known_everywhere() {
            let unmet: Vec<_> = self
                .inner
                .others
                .unmet()
                .into_iter()
                .map(|node| view.label(node).to_string())
                .collect();
            format!(
                "it waits for {}, which it has not reached since its start; check that these nodes run",
                unmet.join(", ")
            )
        } else {
            let waiting = || "it waits for a peer that is starting or slow to answer".to_owned();
            progress.describe_failures(view).unwrap_or_else(waiting)
        }
    }

    pub(super) async fn store(&self, standing: ServingState, generation: u64) {
        let mut directory = self.inner.own.lock().directory;
        (directory.standing, directory.generation) = (standing, generation);
        self.until_stored(move |meta| meta.store_directory(&directory)).await;
        self.inner.own.lock().directory = directory;
    }

    /// Retries `change` until it is durable, because a full disk is temporary.
    async fn until_stored(
        &self,
        change: impl Fn(&Meta) -> Result<(), MetaError> + Clone + Send + 'static,
    ) {
        while !self.has_stored(change.clone()).await {
            self.inner.deps.env.sleep(RETRY_DELAY).await;
        }
    }

    /// Applies `change`, and returns false if the disk is full. Any other failure stops the node, which must not act on state
    /// that is not durable. The next start checks the directory again.
    pub(super) async fn has_stored(
        &self,
        change: impl Fn(&Meta) -> Result<(), MetaError> + Send + 'static,
    ) -> bool {
        let (env, meta) = (&self.inner.deps.env, self.inner.deps.meta.clone());
        match env.blocking(move || change(&meta)).await {
            Ok(()) => true,
            Err(error) if error.is_full() => {
                tracing::debug!(%error, "how the data directory stands is not stored yet");
                false
            }
            Err(error) => env.exit(&format!("cannot store how the data directory stands: {error}")),
        }
    }
}
