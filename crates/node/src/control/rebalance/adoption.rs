//! Removes a keyspace from the files of a node that its new residency rule excludes.
//!
//! 1. Wait until the keyspace has no replica in this datacenter, and no request for one is in flight.
//! 2. Wait until its hints are delivered. Drop its records, clear the caches that have its keys, and rewrite the index store.
//! 3. Rewrite all files of the main store and of the hint store ([`Engine::begin_expunge`]). The progress is stored.
//! 4. Record in the topology that this node is clean.
//!
//! Invariant: a rewrite counts only for the adoptions that had completed step 2 when it began.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::ids::{Epoch, KeyspaceId};
use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Partition;
use atoll_protocol::topology::ResidencyEdit;
use atoll_storage::{Budget, Engine, Expunge};

use super::Moves;
use super::cleanup::Strays;
use super::pending_cleanup::KEPT_FOR;
use super::release::wait_for_writes;
use crate::deps::Deps;
use crate::healing::handoff::Handoff;
use crate::mutants::{Mutant, seeded_bug};

use crate::runtime::workers::{Next, Report, Worker};
use crate::store::meta::{Cleaning, Meta, MetaError};

/// How often the topology and the progress of a rewrite are checked.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The pause after a step has failed or has found hints.
const RETRY_INTERVAL: Duration = Duration::from_secs(3);

/// How long to wait for the voters to record that this node is clean.
const DECISION_MAX: Duration = Duration::from_secs(5);

/// The most units of maintenance that the hint store gets in one poll. It has no worker that runs without new hints.
const HINT_UNITS_MAX: usize = 8;

type Adoptions = Vec<(KeyspaceId, Epoch)>;

/// The main store and the hint store.
type Engines = [Arc<Engine>; 2];

/// The worker that cleans this node.
pub(crate) struct Adopter {
    moves: Moves,
    handoff: Handoff,
    clear_delta_bases: Box<dyn Fn() + Send + Sync>,
    engines: Engines,
    dropping: Option<Dropping>,
}

/// The progress of steps 1 and 2, which start again after a restart.
struct Dropping {
    adoptions: Adoptions,
    not_before: MonoTime,
    next: Partition,
    is_erasing_indexes: bool,
}

/// Continues a rewrite after a restart. Call it before any maintenance, which could otherwise copy an old dictionary.
pub(crate) fn resume_cleaning(meta: &Meta, engines: [&Engine; 2]) -> Result<(), MetaError> {
    for (engine, pass) in
        engines.into_iter().zip(meta.cleaning()?.into_iter().flat_map(|cleaning| cleaning.passes))
    {
        engine.resume_expunge(Expunge::from_words(pass));
    }
    Ok(())
}

impl Adopter {
    pub(crate) fn start(
        moves: &Moves,
        handoff: &Handoff,
        clear_delta_bases: impl Fn() + Send + Sync + 'static,
        engines: [&Arc<Engine>; 2],
    ) {
        let Deps { workers, tasks, .. } = &moves.inner.deps;
        let adopter = Self {
            moves: moves.clone(),
            handoff: handoff.clone(),
            clear_delta_bases: Box::new(clear_delta_bases),
            engines: engines.map(Arc::clone),
            dropping: None,
        };
        workers.start(tasks, "residency", adopter);
    }

    /// The adoptions that wait for this node, and whose keyspaces have left its datacenter.
    fn due(&self) -> Adoptions {
        let cluster = &self.moves.inner.deps.cluster;
        let view = cluster.view();
        let is_due = |id| {
            self.moves.excluded(&view, id)
                && view.topology.unclean_nodes(id).any(|node| node == cluster.own())
        };
        view.topology.adoptions().filter(|(id, _)| is_due(*id)).collect()
    }

    async fn advance(&mut self, due: Adoptions) -> Result<Next, String> {
        let Deps { env, meta, .. } = &self.moves.inner.deps;
        let meta = meta.clone();
        let stored =
            env.blocking(move || meta.cleaning()).await.map_err(|error| error.to_string())?;
        match stored.filter(|stored| stored.adoptions.iter().any(|adoption| due.contains(adoption)))
        {
            Some(stored) => self.rewrite(stored).await,
            None => self.drop_next(due).await,
        }
    }

    /// Does the next part of steps 1 and 2, and begins the rewrite after the last.
    async fn drop_next(&mut self, due: Adoptions) -> Result<Next, String> {
        let Deps { env, replica, cluster, indexes, .. } = &self.moves.inner.deps;
        let keyspaces: BTreeSet<KeyspaceId> = due.iter().map(|(id, _)| *id).collect();
        // Writes that failed on a full disk are retried later, and could put records back.
        self.dropping.take_if(|dropping| dropping.adoptions != due || replica.has_unwritten());
        let dropping = self.dropping.get_or_insert_with(|| Dropping {
            adoptions: due.clone(),
            not_before: env.mono().after(KEPT_FOR),
            next: Partition(0),
            is_erasing_indexes: false,
        });
        if env.mono() < dropping.not_before {
            return Ok(Next::Wait(POLL_INTERVAL));
        }
        let (partition, end) = (dropping.next, Partition(replica.partitions().count()));
        if (partition == Partition(0) || partition == end)
            && let Some(target) = self.handoff.target_of_any(&keyspaces).await?
        {
            let name =
                cluster.view().node_name(target).map_or_else(String::new, ToString::to_string);
            return Err(format!("its hints for `{name}` are not delivered yet"));
        }
        if partition < end {
            wait_for_writes(replica, &[partition]).await;
            self.moves.drop_strays(partition, Strays::Excluded).await?;
            replica.forget_keys(partition, &keyspaces);
            dropping.next = Partition(partition.0 + 1);
            return Ok(Next::Step);
        }
        if indexes.has_files() && !seeded_bug(Mutant::IndexKeptAbroad) {
            let (erasing, polled) = (indexes.clone(), indexes.clone());
            if !dropping.is_erasing_indexes {
                env.blocking(move || erasing.begin_erasure(&keyspaces)).await?;
                dropping.is_erasing_indexes = true;
            }
            if !env.blocking(move || polled.is_erased()).await? {
                return Ok(Next::Wait(POLL_INTERVAL));
            }
        }
        (self.clear_delta_bases)();
        let [main, hints] = self.engines.clone();
        let begin =
            move || Ok::<_, atoll_storage::Error>([main.begin_expunge()?, hints.begin_expunge()?]);
        let passes = env.blocking(begin).await.map_err(|error| error.to_string())?;
        self.store(Cleaning { adoptions: due, passes: passes.map(Expunge::to_words) }).await?;
        self.dropping = None;
        tracing::info!("rewriting all files, because a residency rule excludes this datacenter");
        Ok(Next::Step)
    }

    /// Stores the progress of the rewrite, and reports its end to the voters.
    async fn rewrite(&self, stored: Cleaning) -> Result<Next, String> {
        let Deps { env, cluster, .. } = &self.moves.inner.deps;
        let (engines, mut passes) = (self.engines.clone(), stored.passes);
        let passes = env
            .blocking(move || poll(&engines, &mut passes).map(|()| passes))
            .await
            .map_err(|error| error.to_string())?;
        if passes != stored.passes {
            self.store(Cleaning { passes, ..stored.clone() }).await?;
        }
        let [main, hints] = passes.map(|pass| Expunge::from_words(pass).is_done());
        if main && (hints || seeded_bug(Mutant::HintStoreSkipped))
            || seeded_bug(Mutant::HoldsBeforeRewrite)
        {
            let edit = ResidencyEdit::Cleaned { node: cluster.own(), adoptions: stored.adoptions };
            let (topology, deadline) =
                (cluster.view().topology.clone(), env.mono().after(DECISION_MAX));
            self.moves
                .inner
                .epochs
                .change_keyspaces(&topology, vec![edit.into()], deadline)
                .await
                .map_err(|error| error.to_string())?;
        }
        Ok(Next::Wait(POLL_INTERVAL))
    }

    async fn store(&self, cleaning: Cleaning) -> Result<(), String> {
        let Deps { env, meta, .. } = &self.moves.inner.deps;
        let meta = meta.clone();
        env.blocking(move || meta.store_cleaning(&cleaning))
            .await
            .map_err(|error| error.to_string())
    }
}

/// Advances both passes. Blocks on disk.
fn poll(
    [main, hints]: &Engines,
    [of_main, of_hints]: &mut [[u64; 3]; 2],
) -> Result<(), atoll_storage::Error> {
    *of_main = main.poll_expunge()?.map_or(*of_main, Expunge::to_words);
    for _ in (0..HINT_UNITS_MAX).filter(|_| !seeded_bug(Mutant::HintStoreSkipped)) {
        hints.maintain(Budget::default())?;
        *of_hints = hints.poll_expunge()?.map_or(*of_hints, Expunge::to_words);
    }
    Ok(())
}

impl Worker for Adopter {
    async fn step(&mut self, report: &Report) -> Next {
        let due = self.due();
        report.pending(due.len() as u64);
        if due.is_empty() {
            self.dropping = None;
            return Next::Wait(POLL_INTERVAL);
        }
        self.advance(due).await.unwrap_or_else(|error| {
            report.error(format!(
                "a keyspace with a residency rule is not removed from this node yet: {error}"
            ));
            Next::Wait(RETRY_INTERVAL)
        })
    }
}
