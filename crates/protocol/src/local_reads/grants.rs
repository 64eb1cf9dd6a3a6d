//! The leases that a node has granted, and the holders that it refuses.
//!
//! Invariants
//! - Once [`Grants::stop`] or [`Grants::close_before`] has reported when a lease ends, it does end then, even across a restart.
//! - A holder is left out for long only if a request has waited for the end of its lease.

use std::time::Duration;

use super::{LEASE_MAX, with_margin};
use crate::collections::VecMap;
use crate::ids::{Epoch, NodeIndex};
use crate::mutants::{Mutant, seeded_bug};
use crate::time::MonoTime;

/// How long a holder is left out at first.
const EXCLUSION_MIN: Duration = Duration::from_secs(10);

/// The longest exclusion, after five doublings. A lasting cut between a writer and a holder then stalls writes for 0.3% of the time.
const EXCLUSION_MAX: Duration = Duration::from_secs(320);

/// An exclusion that begins this soon after the last one has ended takes twice as long.
const RELAPSE: Duration = Duration::from_mins(1);

/// The state of a grantor.
#[derive(Debug)]
pub struct Grants {
    /// When each lease ends, by its holder and the topology epoch that it is for.
    ends: VecMap<(NodeIndex, Epoch), MonoTime>,
    refusals: VecMap<NodeIndex, Refusal>,
    /// No lease is granted for an earlier epoch.
    floor: Epoch,
    /// When the leases that an earlier process of this node has granted have ended.
    unknown_until: MonoTime,
}

#[derive(Clone, Copy, Debug, Default)]
struct Refusal {
    paused_until: MonoTime,
    excluded_until: MonoTime,
    /// The length of the last exclusion.
    exclusion: Duration,
}

impl Grants {
    /// The state of a process that has started at `now`.
    pub fn new(now: MonoTime) -> Self {
        let unknown =
            if seeded_bug(Mutant::RestartForgetsLeases) { Duration::ZERO } else { LEASE_MAX };
        Self {
            ends: VecMap::new(),
            refusals: VecMap::new(),
            floor: Epoch::default(),
            unknown_until: now.after(with_margin(unknown)),
        }
    }

    /// Grants or renews a lease, unless the holder or the epoch is refused. Returns whether it did.
    pub fn grant(
        &mut self,
        holder: NodeIndex,
        epoch: Epoch,
        length: Duration,
        now: MonoTime,
    ) -> bool {
        self.ends.retain(|_, end| now < *end);
        let refusal = self.refusals.get(&holder).copied().unwrap_or_default();
        // An earlier process may have promised that a lease ends.
        let refused_until =
            refusal.paused_until.max(refusal.excluded_until).max(self.unknown_until);
        let is_granted = now >= refused_until && epoch >= self.floor && length <= LEASE_MAX;
        if is_granted {
            let end = self.ends.entry((holder, epoch)).or_default();
            *end = now.after(with_margin(length)).max(*end);
        }
        is_granted
    }

    /// Stops renewing the lease of `holder` until `grace` after its end. Returns how long it still lasts.
    pub fn stop(&mut self, holder: NodeIndex, grace: Duration, now: MonoTime) -> Duration {
        let end = self.last_end(|node, _| node == holder);
        if now < end && !seeded_bug(Mutant::StoppedLeaseRenewed) {
            let refusal = self.refusals.entry(holder).or_default();
            refusal.paused_until = refusal.paused_until.max(end.after(grace.min(LEASE_MAX)));
        }
        end.max(self.unknown_until).since(now)
    }

    /// Leaves `holder` out, because a request has waited for the end of the lease that was just stopped.
    pub fn exclude(&mut self, holder: NodeIndex, now: MonoTime) {
        let Some(refusal) = self.refusals.get_mut(&holder) else { return };
        if now < refusal.excluded_until || now >= refusal.paused_until.after(LEASE_MAX) {
            return;
        }
        let is_relapse = now < refusal.excluded_until.after(RELAPSE);
        let doubled = if is_relapse { refusal.exclusion * 2 } else { Duration::ZERO };
        refusal.exclusion = doubled.clamp(EXCLUSION_MIN, EXCLUSION_MAX);
        refusal.excluded_until = now.after(refusal.exclusion);
    }

    /// Stops renewing the leases of the epochs before `epoch`. Returns when they have all ended.
    pub fn close_before(&mut self, epoch: Epoch) -> MonoTime {
        self.floor = self.floor.max(epoch);
        self.last_end(|_, of| of < epoch).max(self.unknown_until)
    }

    /// Whether `holder` has a lease for `epoch` from this process.
    pub fn has(&self, holder: NodeIndex, epoch: Epoch, now: MonoTime) -> bool {
        self.ends.get(&(holder, epoch)).is_some_and(|end| now < *end)
    }

    /// Whether any holder has a lease for `epoch` from this process.
    pub fn has_any(&self, epoch: Epoch, now: MonoTime) -> bool {
        now < self.last_end(|_, of| of == epoch)
    }

    /// Whether any node may still have a lease from an earlier process.
    pub fn may_have_forgotten(&self, now: MonoTime) -> bool {
        now < self.unknown_until
    }

    /// The holders that are left out.
    pub fn excluded(&self, now: MonoTime) -> impl Iterator<Item = NodeIndex> {
        let excluded = self.refusals.iter().filter(move |(_, its)| now < its.excluded_until);
        excluded.map(|(holder, _)| *holder)
    }

    fn last_end(&self, counts: impl Fn(NodeIndex, Epoch) -> bool) -> MonoTime {
        let ends = self.ends.iter().filter(|((holder, epoch), _)| counts(*holder, *epoch));
        ends.map(|(_, end)| *end).max().unwrap_or_default()
    }
}
