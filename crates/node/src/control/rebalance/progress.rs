//! Reports what this node has copied for moves and changes of factors (`copying`), and why it does not advance (`copy-stalled`).

use std::collections::BTreeSet;

use atoll_protocol::report::ConditionKind;
use atoll_protocol::token::Partition;
use parking_lot::Mutex;

use super::Moves;
use super::plan::Incoming;
use super::transfers::Transfers;
use crate::deps::Deps;
use crate::healing::repair::{CopyProgress, REPORT_INTERVAL};

/// The subject of moves in the condition `copy-stalled`.
const MOVES: &str = "moves";

/// The progress of all copies since this node last had none.
#[derive(Default)]
pub(super) struct Receiving {
    pub(super) progress: CopyProgress,
    counts: Mutex<Option<Counts>>,
}

/// The partitions that this node has to receive. One counts once for its move, and once for each keyspace that gets a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Backlog {
    /// Those that are not copied yet.
    pub(super) uncopied: usize,
    /// Those that are copied, but that this node is comparing again.
    pub(super) comparing: usize,
}

#[derive(Clone, Copy, Default)]
struct Counts {
    backlog: Backlog,
    copied: usize,
}

impl Moves {
    /// Awaits `copy`, and reports the progress meanwhile.
    pub(super) async fn reporting<T>(&self, copy: impl Future<Output = T>) -> T {
        let (env, mut copy) = (&self.inner.deps.env, Box::pin(copy));
        loop {
            if let Some(result) = env.until(env.mono().after(REPORT_INTERVAL), &mut copy).await {
                return result;
            }

            self.describe_progress();
        }
    }

    /// Counts what remains of `transfers`, and reports it.
    pub(super) fn report_progress(&self, transfers: &Transfers) {
        let Receiving { progress, counts } = &self.inner.receiving;
        let (moves, factors) = (self.move_backlog(transfers), self.factor_backlog(transfers));
        let backlog = Backlog {
            uncopied: moves.uncopied + factors.uncopied,
            comparing: moves.comparing + factors.comparing,
        };
        let has_copies = |incoming: &Incoming| !incoming.trees.is_empty();
        let is_changing = transfers.incoming.iter().any(has_copies)
            || transfers.shares.values().any(|shares| !shares.is_empty());
        if !is_changing {
            if counts.lock().take().is_some() {
                self.inner.deps.conditions.clear(ConditionKind::Copying, "");
                self.inner.deps.conditions.clear(ConditionKind::CopyStalled, MOVES);
            }
            return progress.reset();
        }
        let mut counts = counts.lock();
        let Counts { backlog: before, copied } = counts.unwrap_or_default();
        let copied = copied + before.uncopied.saturating_sub(backlog.uncopied);
        *counts = Some(Counts { backlog, copied });
        drop(counts);
        // A node whose copies are done waits for others, which report their own causes.
        if backlog != before || backlog == Backlog::default() || transfers.view.topology.is_paused()
        {
            progress.note_advance();
        }
        self.describe_progress();
    }

    fn describe_progress(&self) {
        let Deps { env, cluster, conditions, .. } = &self.inner.deps;
        let Receiving { progress, counts } = &self.inner.receiving;
        let Some(Counts { backlog, copied }) = *counts.lock() else { return };
        let (all, keys) = (copied + backlog.uncopied, progress.keys());
        if all + backlog.comparing == 0 {
            conditions.clear(ConditionKind::CopyStalled, MOVES);
            return conditions.clear(ConditionKind::Copying, "");
        }
        let mut detail = format!("{copied} of {all} new partitions copied ({keys} keys)");
        if backlog.comparing > 0 {
            detail += &format!(", {} being compared for recent writes", backlog.comparing);
        }
        conditions.raise(ConditionKind::Copying, "", detail);
        if progress.is_stalled(env.mono()) {
            let cause = progress.describe_failures(&cluster.view());
            let cause =
                cause.as_deref().unwrap_or("it waits for a source that is down or not ready");
            let detail = format!("the copy of new partitions does not advance: {cause}");
            conditions.raise(ConditionKind::CopyStalled, MOVES, detail);
        } else {
            conditions.clear(ConditionKind::CopyStalled, MOVES);
        }
    }

    fn move_backlog(&self, transfers: &Transfers) -> Backlog {
        let done =
            self.inner.taken_over.progress(self.inner.deps.cluster.own_dc(), &transfers.incoming);
        let copied: BTreeSet<Partition> = done.copied.into_iter().collect();
        let complete: BTreeSet<Partition> = done.complete.into_iter().map(|(at, _)| at).collect();
        let mut backlog = Backlog::default();
        for incoming in transfers.incoming.iter().filter(|incoming| !incoming.trees.is_empty()) {
            match incoming.joint {
                Some(_) => {
                    backlog.comparing += usize::from(!complete.contains(&incoming.partition))
                }
                None => backlog.uncopied += usize::from(!copied.contains(&incoming.partition)),
            }
        }
        backlog
    }
}
