//! The leases that a holder has.
//!
//! Invariant: from a lease's `since` to its `until`, the grantor names this holder without a gap.

use std::ops::Range;

use super::Mark;
use crate::collections::VecMap;
use crate::ids::{Epoch, NodeIndex};
use crate::mutants::{Mutant, seeded_bug};
use crate::time::MonoTime;

/// A holder's leases, all of one topology epoch.
#[derive(Debug, Default)]
pub struct Held {
    epoch: Epoch,
    leases: VecMap<NodeIndex, Lease>,
}

#[derive(Clone, Copy, Debug)]
struct Lease {
    since: MonoTime,
    until: MonoTime,
}

impl Held {
    /// Takes the reply by which `grantor` has granted a lease for `epoch`. `term` starts with the sending of the request.
    pub fn on_granted(
        &mut self,
        grantor: NodeIndex,
        epoch: Epoch,
        term: Range<MonoTime>,
        now: MonoTime,
    ) {
        if epoch < self.epoch {
            return;
        }
        if epoch > self.epoch {
            *self = Self { epoch, leases: VecMap::new() };
        }
        let is_late = seeded_bug(Mutant::LeaseFromReply);
        let until = if is_late { now.after(term.end.since(term.start)) } else { term.end };
        let lease = self.leases.entry(grantor).or_insert(Lease { since: now, until });
        // The grantor has renewed the lease by now. If it has ended here, it may have ended there before that.
        if lease.until <= now && !seeded_bug(Mutant::MarkSurvivesLapse) {
            lease.since = now;
        }
        lease.until = lease.until.max(until);
    }

    /// Gives up the lease from `grantor`.
    pub fn end(&mut self, grantor: NodeIndex) {
        self.leases.remove(&grantor);
    }

    /// Whether the holder may rely on `mark`, for a key with this many `replicas` in `epoch`.
    pub fn backs(&self, mark: &Mark, epoch: Epoch, replicas: usize, now: MonoTime) -> bool {
        let is_unbroken = |lease: &&Lease| lease.since <= mark.began && now < lease.until;
        let backers = if seeded_bug(Mutant::MarkOfAnyGrantor) {
            self.leases.values().filter(is_unbroken).count()
        } else {
            let leases = mark.witnesses.iter().filter_map(|witness| self.leases.get(witness));
            leases.filter(is_unbroken).count()
        };
        mark.epoch == epoch && self.epoch == epoch && 2 * (1 + backers) > replicas
    }

    /// The nodes whose leases are valid.
    pub fn grantors(&self, now: MonoTime) -> impl Iterator<Item = NodeIndex> {
        self.leases.iter().filter(move |(_, lease)| now < lease.until).map(|(node, _)| *node)
    }
}
