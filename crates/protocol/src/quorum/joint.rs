//! Joint quorums: while a keyspace changes its replication factors, a level must be met in the old and in the new replica set.
//!
//! Each set has its own requirements and counts its own acks, so a replica in only one set is never needed for the other.
//!
//! Source: Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm", 2014, §6.

use super::{Level, PerDc, QuorumSpec, Tally, Unsatisfiable};
use crate::ids::DcIndex;
use crate::mutants::{Mutant, seeded_bug};

/// The replica sets of a joint quorum that a replica belongs to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Membership {
    /// Both sets. Outside a factor change, this applies to every replica.
    #[default]
    Staying,
    /// Only the old set.
    Leaving,
    /// Only the new set.
    Joining,
}

impl Membership {
    /// Given one item for the old replica set and one for the new, keeps those of the sets that this replica belongs to.
    pub(super) fn select<T>(self, old_and_new: impl Iterator<Item = T>) -> impl Iterator<Item = T> {
        let is_member = [self != Self::Joining, self != Self::Leaving];
        old_and_new.zip(is_member).filter_map(|(set, is_member)| is_member.then_some(set))
    }
}

/// The properties of a replica that decide how its reply counts toward a quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Responder {
    /// Its datacenter.
    pub dc: DcIndex,
    /// The replica sets that it counts in.
    pub membership: Membership,
}

impl From<DcIndex> for Responder {
    fn from(dc: DcIndex) -> Self {
        Self { dc, membership: Membership::Staying }
    }
}

impl QuorumSpec {
    /// The requirements of `level` for the replica sets `before` and `after` a factor change. `all` counts their union.
    ///
    /// # Errors
    /// [`Unsatisfiable`] when one of the two sets cannot satisfy the level.
    pub fn joint(
        level: Level,
        (before, after): (&[u8], &[u8]),
        all: &[u8],
        local: DcIndex,
    ) -> Result<Self, Unsatisfiable> {
        assert!(before.len() == all.len() && after.len() == all.len(), "one count per datacenter");
        for set in [before, after] {
            debug_assert!(set.iter().zip(all).all(|(part, all)| part <= all), "`all` is the union");
        }
        let sets = vec![Self::new(level, before, local)?, Self::new(level, after, local)?];
        if seeded_bug(Mutant::NextReplicasCountAlike) {
            return Self::new(level, all, local);
        }
        let (replicas, per_dc) = (PerDc::from(all), PerDc::new());
        let joint = Self { level, local, replicas, per_dc, total: 0, other_dcs: 0, sets };
        let none = Tally::new(&joint);
        assert!(joint.impossibility(&none).is_none(), "all replicas together satisfy both sets");
        Ok(joint)
    }

    /// Each replica set with its reply counts: the old and the new set of a joint quorum, otherwise the only one.
    pub(super) fn each_set<'a>(
        &'a self,
        tally: &'a Tally,
    ) -> impl Iterator<Item = (&'a Self, &'a Tally)> {
        debug_assert_eq!(self.sets.len(), tally.sets.len(), "the tally was made for this spec");
        let only = self.sets.is_empty().then_some((self, tally));
        only.into_iter().chain(self.sets.iter().zip(&tally.sets))
    }
}
