//! The checkers: pure functions that find the invariant violations in a history.
//!
//! | file | invariants |
//! |---|---|
//! | `durable` | I1/P1 no acked write is lost without a cause |
//! | `superseded` | I6/P2 a write removes the versions it had seen; siblings are concurrent; contexts are accurate |
//! | `fresh` | I5b/P3 reads are fresh and monotonic; I4/P6 deletes stay deleted |
//! | `phantom_values` | I5b, I7, I15/P8, P11 every cell comes from exactly one write that was not refused |
//! | `reply_claims` | I10/P1 acks count durable copies; P11 errors are accurate |
//! | `session` | I2/P4 session guarantees hold |
//! | `keyspaces` | I9/P1 definitions stay, and what they held is reachable; P11 a refused one is not there |
//! | `available` | I32 a request succeeds if enough replicas for its level serve |
//! | `applications` | I39 one sick node fails no request; I40 one wrong clock expires nothing; I51 a new value lives for its TTL |
//! | `pubsub` | I41 to I43, I56 published messages arrive once and in order, and cross once |
//! | `sums` | I65 to I69 counters count each addition once, until it is reset or expires |
//! | `documents` | I90, I91 queries return what matches, and all of it; I93 merge patches stay |
//! | `converged` | I3/P7 owners end with identical bytes |
//!
//! 1. [`check`] examines each key separately (`view`), using independent quorum arithmetic (`levels`), and includes the
//!    violations found during the run.
//! 2. [`account`] formats the timeline of a key with a violation.
//! 3. [`permitted_losses`] lists the acked writes that are gone because every replica that stored them lost its data. They are
//!    not violations, and a run that provokes them must find them here.
//!
//! Invariants
//! - Nothing but the history is looked at; equal histories give equal violations.
//! - A checker that lacks evidence (a dot that the recorder never saw, an unreadable record) reports nothing. If the missing
//!   evidence is itself a violation, another checker reports it.
//!
//! Cost: quadratic in the operations of a key.
//! Source: Preguiça et al., "Dotted Version Vectors", 2010, for the checks of contexts.

mod account;
pub(crate) mod applications;
pub mod available;
mod converged;
mod durable;
mod scans_and_expiry;
mod fresh;
mod phantom_values;
mod reply_claims;
pub mod keyspaces;
pub mod backups;
pub(crate) mod documents;
pub(crate) mod transactions;
pub(crate) mod snapshots;
pub(crate) mod sums;
pub mod fields;
pub mod serial;
pub(crate) mod pubsub;
pub(crate) mod releases;
mod session;
mod superseded;
mod view;
pub(crate) mod levels;
pub(crate) mod promise;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use atoll_protocol::ids::{Incarnation, NodeIndex};

use crate::history::{History, KeyId, OpId, Violation};
use view::KeyView;

pub use account::account;

/// The maximum number of violations reported per invariant and key. Further ones only repeat the first.
const VIOLATIONS_MAX: usize = 5;

/// A checker of one key.
type Checker = fn(&KeyView<'_>) -> Vec<Violation>;

const CHECKERS: [Checker; 15] = [
    durable::lost_writes,
    durable::outdated_writes,
    superseded::kept_by_owners,
    superseded::not_concurrent,
    superseded::dishonest_contexts,
    fresh::stale_reads,
    scans_and_expiry::missed_by_scans,
    scans_and_expiry::expired_early,
    phantom_values::wrong_answers,
    phantom_values::unwritten_cells,
    phantom_values::reused_dots,
    reply_claims::dishonest_counts,
    reply_claims::dishonest_failures,
    converged::diverged,
    session::backward_sessions,
];

/// Returns the violations in `history`, starting with those found during the run.
pub fn check(history: &History) -> Vec<Violation> {
    let mut violations = reminted(history);
    for view in views(history) {
        for checker in CHECKERS {
            violations.extend(checker(&view));
        }
    }
    for violation in &mut violations {
        if violation.ops.last().is_some_and(|op| history.items.contains(op)) {
            violation.detail = format!("{}: {}", violation.invariant, violation.detail);
            violation.invariant = promise::ITEM;
        }
    }
    history.findings.iter().cloned().chain(keep_first(violations)).collect()
}

/// Acknowledged writes that are gone because every node that stored them lost its data.
pub fn permitted_losses(history: &History) -> Vec<OpId> {
    views(history).flat_map(|view| durable::permitted_losses(&view)).collect()
}

fn views(history: &History) -> impl Iterator<Item = KeyView<'_>> {
    let keys = history.keys.iter().enumerate();
    keys.map(|(at, key)| KeyView::new(history, KeyId(at), key))
}

/// I7: finds dots used for two different cells, and incarnations shared by two nodes.
fn reminted(history: &History) -> Vec<Violation> {
    let conflicts = history.dot_conflicts.iter().map(|conflict| Violation {
        invariant: promise::DOT,
        key: Some(conflict.key),
        detail: format!("{} was bound before: {}", conflict.dot, conflict.detail),
        ops: Vec::new(),
    });
    let mut had: BTreeMap<Incarnation, BTreeSet<NodeIndex>> = BTreeMap::new();
    for (node, incarnations) in &history.incarnations {
        for incarnation in incarnations {
            had.entry(*incarnation).or_default().insert(*node);
        }
    }
    let shared = had.into_iter().filter(|(_, nodes)| nodes.len() > 1);
    let clones = shared.map(|(incarnation, nodes)| Violation {
        invariant: promise::CLONED,
        key: None,
        detail: format!("{incarnation} was of {} nodes: {nodes:?}", nodes.len()),
        ops: Vec::new(),
    });
    conflicts.chain(clones).collect()
}

/// Drops duplicate violations, and those beyond `VIOLATIONS_MAX` per invariant and key.
fn keep_first(mut violations: Vec<Violation>) -> Vec<Violation> {
    let mut kept: BTreeMap<(&str, Option<KeyId>), Vec<Vec<OpId>>> = BTreeMap::new();
    violations.retain(|violation| {
        let like_it = kept.entry((violation.invariant, violation.key)).or_default();
        let is_new = like_it.len() < VIOLATIONS_MAX && !like_it.contains(&violation.ops);
        if is_new {
            like_it.push(violation.ops.clone());
        }
        is_new
    });
    violations
}
