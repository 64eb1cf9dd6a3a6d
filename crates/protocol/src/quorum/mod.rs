//! Consistency levels as values: a predicate over acknowledgements per datacenter.
//!
//! 1. A request names a [`Level`].
//! 2. [`QuorumSpec::new`] turns it into clauses over the key's replicas: a minimum number of acks in total, a minimum per
//!    datacenter, and a minimum number of remote datacenters with at least one ack.
//! 3. A [`Tally`] counts acknowledgements and failures. [`Tally::verdict`] returns pending, met or unreachable.
//!
//! Put, get and read repair share this one type; `LOCAL_QUORUM+k` is only another spec.
//!
//! Invariants
//! - `Met` and `Unreachable` are final: further acknowledgements and failures do not change them.
//! - An ack from a datacenter that the level does not count is never needed ([`QuorumSpec::wants`]).
//!
//! Source: DeCandia et al., "Dynamo", SOSP 2007, §4.5; levels as in Cassandra, plus `LOCAL_QUORUM+k`.

mod joint;
mod level;

#[cfg(test)]
pub(crate) mod tests;

use smallvec::SmallVec;

use crate::ids::DcIndex;
use crate::limits::DCS_MAX;
use crate::mutants::{Mutant, seeded_bug};

pub use joint::{Membership, Responder};
pub use level::{Level, LevelParseError};

/// One value per datacenter, by `DcIndex`. Stored inline, because a request creates about a dozen and datacenters are usually
/// few.
type PerDc<T> = SmallVec<T, 8>;

/// The requirements of a consistency level for the replicas of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumSpec {
    level: Level,
    local: DcIndex,
    /// Replicas of the key in each datacenter, by `DcIndex`.
    replicas: PerDc<u8>,
    /// Acks needed in each datacenter.
    per_dc: PerDc<u8>,
    /// Acks needed in all datacenters together.
    total: u16,
    /// Datacenters other than the local one that must give at least one ack.
    other_dcs: u8,
    /// During a replication factor change, the requirements for the old and the new replica set, which apply instead of the
    /// fields above. Empty at all other times.
    sets: Vec<Self>,
}

/// The topology can never satisfy the level, even with all replicas alive. Nothing was written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{level} needs {needed} {what}, and the keyspace has {available}")]
pub struct Unsatisfiable {
    /// The requested consistency level.
    pub level: Level,
    /// The unit of `needed` and `available`, such as "replicas".
    pub what: &'static str,
    /// How many the level needs.
    pub needed: u16,
    /// The number available.
    pub available: u16,
}

/// Whether a request has met its consistency level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// More acknowledgements are needed and still possible.
    Pending,
    /// The level is satisfied.
    Met,
    /// Too many replicas failed: the level cannot be satisfied any more.
    Unreachable,
}

/// The requirement of a consistency level that the acknowledgements do not meet, for error messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shortfall {
    /// The datacenter that has too few acks; `None` if the requirement spans all datacenters.
    pub dc: Option<DcIndex>,
    /// The number of acks required.
    pub needed: u16,
    /// The acks received, or those still attainable, depending on the query.
    pub have: u16,
}

impl QuorumSpec {
    /// The requirements of `level` for a request in datacenter `local`, if the key has `replicas[d]` replicas in datacenter `d`.
    ///
    /// # Errors
    /// [`Unsatisfiable`] when not even all replicas together would satisfy the level.
    pub fn new(level: Level, replicas: &[u8], local: DcIndex) -> Result<Self, Unsatisfiable> {
        let majority = |count: u16| count / 2 + 1;
        let all: u16 = replicas.iter().map(|&count| u16::from(count)).sum();
        let here = replicas.get(usize::from(local.0)).copied().unwrap_or(0);
        let mut spec = Self {
            level,
            local,
            replicas: PerDc::from(replicas),
            per_dc: std::iter::repeat_n(0, replicas.len()).collect(),
            total: 0,
            other_dcs: 0,
            sets: Vec::new(),
        };
        match level {
            Level::One => spec.total = 1,
            Level::Two => spec.total = 2,
            Level::Three => spec.total = 3,
            Level::Quorum => spec.total = majority(all),
            Level::All => spec.total = all.max(1),
            Level::LocalOne => spec.need_local(1),
            Level::LocalQuorum => spec.need_local(majority_u8(here)),
            Level::LocalQuorumPlus(others) => {
                spec.need_local(majority_u8(here));
                spec.other_dcs = others;
            }
            Level::EachQuorum => {
                for (need, &count) in spec.per_dc.iter_mut().zip(replicas) {
                    *need = if count == 0 { 0 } else { majority_u8(count) };
                }
                spec.total = 1;
            }
        }
        spec.check(all, here)?;
        assert_eq!(spec.per_dc.len(), spec.replicas.len(), "one clause per datacenter");
        assert!(replicas.len() <= DCS_MAX, "a topology has few datacenters");
        debug_assert!(
            spec.shortfall(&Tally::new(&spec)).is_some(),
            "every level needs at least one ack"
        );
        debug_assert!(
            spec.impossibility(&Tally::new(&spec)).is_none(),
            "all replicas together satisfy the level"
        );
        Ok(spec)
    }

    /// The level that this spec was made from.
    pub fn level(&self) -> Level {
        self.level
    }

    /// The datacenter that `LOCAL` means.
    pub fn local(&self) -> DcIndex {
        self.local
    }

    /// Replicas of the key in datacenter `dc`.
    pub fn replicas_in(&self, dc: DcIndex) -> u8 {
        self.replicas.get(usize::from(dc.0)).copied().unwrap_or(0)
    }

    /// Datacenters that hold replicas.
    pub fn dcs(&self) -> impl Iterator<Item = DcIndex> + '_ {
        (0u8..).zip(&self.replicas).filter(|(_, count)| **count > 0).map(|(dc, _)| DcIndex(dc))
    }

    /// Whether an ack from `replica` helps to meet the consistency level, given the replies already counted in `tally`.
    pub fn wants(&self, tally: &Tally, replica: impl Into<Responder>) -> bool {
        let Responder { dc, membership } = replica.into();
        if !self.sets.is_empty() {
            return membership
                .select(self.each_set(tally))
                .any(|(set, tally)| set.wants(tally, dc));
        }
        debug_assert_eq!(membership, Membership::Staying, "only a joint quorum has two sets");
        let acked = tally.acked_in(dc);
        let for_dc = acked < u16::from(self.needed_in(dc));
        let for_total = tally.acked_total() < self.total && self.total > 0;
        let for_others =
            dc != self.local && acked == 0 && tally.other_dcs_acked(self.local) < self.other_dcs;
        // Ignore the required total if the level has per-datacenter minimums, because meeting those also meets the total.
        let total_stands_alone = self.per_dc.iter().all(|&need| need == 0);
        for_dc || for_others || (for_total && total_stands_alone)
    }

    /// Whether the replicas in `dc` can meet the level without any others.
    pub fn is_satisfiable_in(&self, dc: DcIndex) -> bool {
        let only_there = |set: &Self, _: &Tally, candidate: DcIndex| {
            if candidate == dc { u16::from(set.replicas_in(dc)) } else { 0 }
        };
        self.first_unmet_of_any_set(&Tally::new(self), only_there, only_there).is_none()
    }

    /// Whether the level is met if each datacenter gives `acks_in` acks. In a joint quorum they count in both sets.
    pub fn is_met_by(&self, acks_in: impl Fn(DcIndex) -> u16) -> bool {
        self.sets.iter().chain([self]).all(|set| set.first_unmet(&acks_in, |_| 0).is_none())
    }

    /// True if a get at this level must write its result back to a quorum before it replies (promise P3).
    pub fn demands_write_back(&self) -> bool {
        !matches!(self.level, Level::One | Level::LocalOne) && !seeded_bug(Mutant::NoReadWriteBack)
    }

    /// The first requirement of the consistency level that the acks in `tally` do not satisfy.
    pub fn shortfall(&self, tally: &Tally) -> Option<Shortfall> {
        self.first_unmet_of_any_set(tally, Self::acked_in, Self::acked_in)
    }

    /// The first requirement of the level that cannot be met even if every remaining replica acknowledges.
    pub fn impossibility(&self, tally: &Tally) -> Option<Shortfall> {
        self.first_unmet_of_any_set(tally, Self::possible_in, Self::possible_in)
    }

    /// The requirement to report for a failed request, with its ack count. One that can no longer be met is preferred to one that
    /// is merely unmet.
    pub fn failed_clause(&self, tally: &Tally) -> Option<Shortfall> {
        self.first_unmet_of_any_set(tally, Self::possible_in, Self::acked_in)
            .or_else(|| self.shortfall(tally))
    }

    fn first_unmet_of_any_set(
        &self,
        tally: &Tally,
        count_in: impl Fn(&Self, &Tally, DcIndex) -> u16,
        have_in: impl Fn(&Self, &Tally, DcIndex) -> u16,
    ) -> Option<Shortfall> {
        self.each_set(tally).find_map(|(set, tally)| {
            set.first_unmet(|dc| count_in(set, tally, dc), |dc| have_in(set, tally, dc))
        })
    }

    fn acked_in(&self, tally: &Tally, dc: DcIndex) -> u16 {
        tally.acked_in(dc)
    }

    fn possible_in(&self, tally: &Tally, dc: DcIndex) -> u16 {
        u16::from(self.replicas_in(dc)).saturating_sub(tally.failed_in(dc))
    }

    fn need_local(&mut self, count: u8) {
        if let Some(need) = self.per_dc.get_mut(usize::from(self.local.0)) {
            *need = count;
        }
        // Keep the requirement even if the local datacenter is not in the list. It then has no replicas, which `check` reports.
        self.total = u16::from(count);
    }

    fn needed_in(&self, dc: DcIndex) -> u8 {
        self.per_dc.get(usize::from(dc.0)).copied().unwrap_or(0)
    }

    fn check(&self, all: u16, here: u8) -> Result<(), Unsatisfiable> {
        let level = self.level;
        let unsatisfiable =
            |what, needed, available| Err(Unsatisfiable { level, what, needed, available });
        let is_local =
            matches!(level, Level::LocalOne | Level::LocalQuorum | Level::LocalQuorumPlus(_));
        if is_local && here == 0 {
            return unsatisfiable("replica in the local datacenter", 1, 0);
        }
        if self.total > all {
            return unsatisfiable("replicas", self.total, all);
        }
        let others = self.dcs().filter(|&dc| dc != self.local).count();
        if usize::from(self.other_dcs) > others {
            let available = u16::try_from(others).unwrap_or(u16::MAX);
            return unsatisfiable(
                "other datacenters with replicas",
                self.other_dcs.into(),
                available,
            );
        }
        Ok(())
    }

    /// The first requirement that is not met if each datacenter gives `count_in` acks. The result's `have` comes from `have_in`.
    fn first_unmet(
        &self,
        count_in: impl Fn(DcIndex) -> u16,
        have_in: impl Fn(DcIndex) -> u16,
    ) -> Option<Shortfall> {
        for dc in self.dcs() {
            let needed = u16::from(self.needed_in(dc));
            let waived = self.level.is_local() && seeded_bug(Mutant::LocalClauseAnyDc);
            if count_in(dc) < needed && !waived {
                return Some(Shortfall { dc: Some(dc), needed, have: have_in(dc) });
            }
        }
        if self.dcs().map(&count_in).sum::<u16>() < self.total {
            let have = self.dcs().map(have_in).sum();
            return Some(Shortfall { dc: None, needed: self.total, have });
        }
        if self.other_dcs > 0 && self.others_in(count_in) < u16::from(self.other_dcs) {
            let have = self.others_in(have_in);
            return Some(Shortfall { dc: None, needed: self.other_dcs.into(), have });
        }
        None
    }

    /// Datacenters other than the local one where `count_in` is above zero.
    fn others_in(&self, count_in: impl Fn(DcIndex) -> u16) -> u16 {
        let others = self.dcs().filter(|&dc| dc != self.local && count_in(dc) > 0).count();
        u16::try_from(others).unwrap_or(u16::MAX)
    }
}

fn majority_u8(count: u8) -> u8 {
    count / 2 + 1
}

/// Acknowledgements and failures per datacenter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tally {
    acked: [u16; DCS_MAX],
    failed: [u16; DCS_MAX],
    /// The number of datacenters in the topology.
    dcs: usize,
    /// Separate reply counts for the old and the new replica set of a joint quorum. Empty for any other quorum.
    sets: Vec<Self>,
}

impl Tally {
    /// Creates a tally with no acknowledgements or failures.
    pub fn new(spec: &QuorumSpec) -> Self {
        let sets = spec.sets.iter().map(Self::new).collect();
        Self { acked: [0; DCS_MAX], failed: [0; DCS_MAX], dcs: spec.replicas.len(), sets }
    }

    /// Counts an acknowledgement from `replica`. The caller counts each replica once.
    pub fn ack(&mut self, replica: impl Into<Responder>) {
        let Responder { dc, membership } = replica.into();
        for set in membership.select(self.sets.iter_mut()) {
            set.ack(dc);
        }
        debug_assert!(usize::from(dc.0) < self.dcs, "acks come from known datacenters");
        if let Some(count) = self.acked.get_mut(usize::from(dc.0)) {
            *count += 1;
        }
    }

    /// Counts a replica that will not acknowledge. The caller counts each replica once.
    pub fn fail(&mut self, replica: impl Into<Responder>) {
        let Responder { dc, membership } = replica.into();
        for set in membership.select(self.sets.iter_mut()) {
            set.fail(dc);
        }
        debug_assert!(usize::from(dc.0) < self.dcs, "failures happen in known datacenters");
        if let Some(count) = self.failed.get_mut(usize::from(dc.0)) {
            *count += 1;
        }
    }

    /// Turns an acknowledgement from `replica` into a failure, because the replica has lost the data.
    pub fn lose(&mut self, replica: impl Into<Responder>) {
        let Responder { dc, membership } = replica.into();
        for set in membership.select(self.sets.iter_mut()) {
            set.lose(dc);
        }
        debug_assert!(self.acked_in(dc) > 0, "only what was counted is taken back");
        if let Some(count) = self.acked.get_mut(usize::from(dc.0)) {
            *count = count.saturating_sub(1);
        }
        if let Some(count) = self.failed.get_mut(usize::from(dc.0)) {
            *count += 1;
        }
    }

    /// Acknowledgements from `dc`.
    pub fn acked_in(&self, dc: DcIndex) -> u16 {
        self.acked.get(usize::from(dc.0)).copied().unwrap_or(0)
    }

    /// Failures in `dc`.
    pub fn failed_in(&self, dc: DcIndex) -> u16 {
        self.failed.get(usize::from(dc.0)).copied().unwrap_or(0)
    }

    /// Acknowledgements from all datacenters.
    pub fn acked_total(&self) -> u16 {
        self.acked.iter().take(self.dcs).sum()
    }

    /// Whether the replies so far meet `spec`, may still meet it, or no longer can.
    pub fn verdict(&self, spec: &QuorumSpec) -> Verdict {
        debug_assert!(spec.dcs().all(|dc| {
            self.acked_in(dc) + self.failed_in(dc) <= u16::from(spec.replicas_in(dc))
        }));
        if spec.shortfall(self).is_none() {
            Verdict::Met
        } else if spec.impossibility(self).is_some() {
            Verdict::Unreachable
        } else {
            Verdict::Pending
        }
    }

    fn other_dcs_acked(&self, local: DcIndex) -> u8 {
        let acked = (0u8..).zip(&self.acked).filter(|(dc, count)| *dc != local.0 && **count > 0);
        u8::try_from(acked.count()).unwrap_or(u8::MAX)
    }
}
