//! Erasure of dropped keyspaces: the first live voter, which also coordinates moves, proposes it when the retention period ends.
//!
//! An erased keyspace has no replicas, so each node drops its records like any others that it does not own (`cleanup.rs`).
//! If its name has a residency rule, it adopts that too, so that the nodes outside the rule rewrite their files (`adoption.rs`).

use std::time::Duration;

use atoll_protocol::topology::{Edit, KeyspaceEdit};

use super::Moves;
use crate::runtime::workers::{Next, Report, Worker};

/// How often the retention periods of dropped keyspaces are checked.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// How long to wait for the voters to commit the erasure of a keyspace.
const DECISION_MAX: Duration = Duration::from_secs(5);

/// The worker that proposes erasures to the voters.
pub(super) struct Eraser {
    moves: Moves,
}

impl Eraser {
    pub(super) fn new(moves: Moves) -> Self {
        Self { moves }
    }
}

impl Worker for Eraser {
    async fn step(&mut self, report: &Report) -> Next {
        let view = self.moves.inner.deps.cluster.view();
        let topology = view.topology.clone();
        if !self.moves.inner.deps.is_first_live_voter(&topology) {
            return Next::Wait(POLL_INTERVAL);
        }
        let Some(bounds) = self.moves.inner.deps.env.wall_bounds() else {
            return Next::Wait(POLL_INTERVAL);
        };
        let now = *bounds.start();
        // A replication factor change in progress must finish first.
        let is_due = |id| topology.next_factors(id).is_none();
        let dropped = topology.dropped_keyspaces();
        let due = dropped.filter(|(id, dropped)| dropped.until <= now && is_due(*id));
        let mut edits: Vec<Edit> = due
            .map(|(keyspace, _)| Edit::Keyspace { keyspace, edit: KeyspaceEdit::Erase })
            .collect();
        edits.extend(view.keyspaces.due_expunges(&topology));
        if edits.is_empty() {
            return Next::Wait(POLL_INTERVAL);
        }
        // The proposal fails if the keyspace has been restored or its retention extended in the meantime.
        let deadline = self.moves.inner.deps.env.mono().after(DECISION_MAX);
        let erased = self.moves.inner.epochs.change_keyspaces(&topology, edits, deadline);
        if let Err(error) = erased.await {
            report.error(format!("a dropped keyspace is not erased yet: {error}"));
        }
        Next::Wait(POLL_INTERVAL)
    }
}
