//! Changes to the replication factors of existing keyspaces.
//!
//! 1. An edit sets the target factors. The new replicas copy the data, but do not count toward quorums yet.
//! 2. The keyspace is *joint* for a few seconds: a request must meet its consistency level in both the current and the new
//!    replica set.
//! 3. The change is *settled*: only the new set counts. Until then it can be rolled back.
//!
//! A partition move has the same phases (`owners`), but keeps the number of replicas.
//!
//! Invariants
//! - While a keyspace is joint, no partition is: a request counts two sets of replicas at most.
//! - All joint keyspaces became so in the same epoch. Before cluster version 6, there is only one.
//! - Once a change has settled, requests planned before its joint phase are always rejected ([`Topology::factor_floor`]).

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::edit::Refusal;
use super::owners::MoveEnd;
use super::{ClusterVersion, Move, TableId, Topology, check_residency};
use crate::collections::VecMap;
use crate::ids::{DEFAULT_KEYSPACE_ID, DcIndex, Epoch, KeyspaceId, Name};
use crate::limits::REPLICATION_FACTOR_MAX;
use crate::mutants::{Mutant, seeded_bug};
use crate::topology::digest::Canonical;

/// Replication factors by datacenter. A datacenter without an entry has no replicas.
pub type Factors = BTreeMap<DcIndex, u8>;

/// A pending change of a keyspace's replication factors.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NextFactors {
    /// The target factors.
    pub factors: Factors,
    /// The epoch in which the joint phase began; `None` while data is being copied.
    pub joint: Option<Epoch>,
}

/// The factors of one keyspace.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct KeyspaceFactors {
    /// The factors in effect; `None` if those of the definition apply.
    now: Option<Factors>,
    next: Option<NextFactors>,
    /// Requests planned before this epoch are rejected.
    floor: Epoch,
}

/// The factors of every keyspace whose replication was ever changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FactorChanges(VecMap<KeyspaceId, KeyspaceFactors>);

impl FactorChanges {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The placement tables of all current and next factors.
    pub(super) fn tables(&self) -> impl Iterator<Item = TableId> {
        let all = self.0.values().flat_map(|factors| {
            factors.now.iter().chain(factors.next.as_ref().map(|next| &next.factors))
        });
        all.flatten().map(|(dc, factor)| (*dc, *factor))
    }

    /// Adds the changes to a digest. Adds nothing if there are none, so that the digest matches that of older releases.
    pub(super) fn describe(&self, canonical: &mut Canonical) {
        let describe_factors = |canonical: &mut Canonical, factors: Option<&Factors>| {
            canonical.number(factors.map_or(0, |factors| factors.len() as u64));
            for (dc, factor) in factors.into_iter().flatten() {
                canonical.number(u64::from(dc.0)).number(u64::from(*factor));
            }
        };
        for (id, KeyspaceFactors { now, next, floor }) in &self.0 {
            canonical.number(id.0).number(floor.0);
            describe_factors(canonical, now.as_ref());
            describe_factors(canonical, next.as_ref().map(|next| &next.factors));
            let joint = next.as_ref().and_then(|next| next.joint);
            canonical.maybe_number(joint.map(|epoch| epoch.0));
        }
    }
}

impl Topology {
    /// Whether the replication factors of any keyspace were ever changed.
    pub fn has_changed_factors(&self) -> bool {
        !self.factors.is_empty()
    }

    /// The keyspaces whose replication factors were ever changed.
    #[doc(hidden)]
    pub fn keyspaces_with_factors(&self) -> impl Iterator<Item = KeyspaceId> {
        self.factors.0.keys().copied()
    }

    /// The factors in effect for a keyspace, or `None` if those of its definition apply.
    pub fn factors_of(&self, keyspace: KeyspaceId) -> Option<&Factors> {
        self.factors.0.get(&keyspace)?.now.as_ref()
    }

    /// The pending replication change of a keyspace, if any.
    pub fn next_factors(&self, keyspace: KeyspaceId) -> Option<&NextFactors> {
        self.factors.0.get(&keyspace)?.next.as_ref()
    }

    /// All keyspaces with a pending replication change.
    pub fn factor_changes(&self) -> impl Iterator<Item = (KeyspaceId, &NextFactors)> {
        self.factors.0.iter().filter_map(|(id, factors)| Some((*id, factors.next.as_ref()?)))
    }

    /// Requests for `keyspace` are rejected if they were planned before the returned epoch.
    pub fn factor_floor(&self, keyspace: KeyspaceId) -> Epoch {
        self.factors.0.get(&keyspace).map_or(Epoch::default(), |factors| factors.floor)
    }

    /// The same topology without the replication factors of the keyspaces that `is_hidden` selects, for a client without a grant.
    #[must_use]
    pub fn without_factors_of(&self, is_hidden: impl Fn(KeyspaceId) -> bool) -> Self {
        let mut filtered = self.clone();
        Arc::make_mut(&mut filtered.factors).0.retain(|keyspace, _| !is_hidden(*keyspace));
        filtered
    }

    /// Sets a keyspace's target factors. Requesting the factors already in effect cancels a pending change.
    pub(super) fn replicate(
        &mut self,
        keyspace: KeyspaceId,
        wanted: &[(Name, u8)],
    ) -> Result<(), Refusal> {
        if let Some(rule) = self.residency_of(keyspace)
            && !seeded_bug(Mutant::LossUsesDefaultFactors)
        {
            check_residency(rule, wanted.iter().map(|(dc, factor)| (dc, *factor)))?;
        }
        let mut factors = Factors::new();
        for (name, factor) in wanted {
            let Some((dc, _)) = self.dc_by_name(name) else {
                return Err(self.unknown_dc(name));
            };
            let nodes = self.candidates(dc).len();
            if usize::from(*factor) > nodes.min(usize::from(REPLICATION_FACTOR_MAX)) {
                let found = format!("`{name}` has {nodes} nodes with data for {factor} replicas");
                let fix = if *factor > REPLICATION_FACTOR_MAX {
                    format!("write at most {REPLICATION_FACTOR_MAX}")
                } else {
                    "add nodes first".to_owned()
                };
                return Err(Refusal::new(found, fix));
            }
            if *factor > 0 {
                factors.insert(dc, *factor);
            }
        }
        if factors.is_empty() {
            let fix = "leave at least one replica in one datacenter";
            return Err(Refusal::new("the keyspace would have no replica", fix));
        }
        assert!(factors.values().all(|factor| *factor > 0), "no replica is no entry");
        self.open_tables(factors.clone());
        let entry = Arc::make_mut(&mut self.factors).0.entry(keyspace).or_default();
        let is_same = entry.next.as_ref().is_some_and(|next| next.factors == factors);
        if entry.now.as_ref() == Some(&factors) {
            entry.next = None;
        } else if !is_same {
            entry.next = Some(NextFactors { factors, joint: None });
        }
        Ok(())
    }

    pub(super) fn cancel_factor_change(&mut self, keyspace: KeyspaceId) {
        if let Some(entry) = Arc::make_mut(&mut self.factors).0.get_mut(&keyspace) {
            entry.next = None;
        }
    }

    /// Starts the joint phase of a keyspace, unless another joint phase is in progress.
    pub(super) fn join_keyspace(&mut self, keyspace: KeyspaceId) {
        let epoch = self.epoch;
        assert!(epoch > Epoch(1), "the founding file changes no factors");
        let may_join = match self.factor_changes().find_map(|(_, next)| next.joint) {
            Some(since) => since == epoch && self.cluster_version() >= ClusterVersion::V6,
            None => self.moves().all(|(_, next)| Move::joint(next).is_none()),
        };
        if !may_join {
            return;
        }
        let entry = Arc::make_mut(&mut self.factors).0.get_mut(&keyspace);
        if let Some(next) = entry.and_then(|entry| entry.next.as_mut()) {
            next.joint = Some(epoch);
        }
    }

    /// Ends the joint stage of a keyspace that began in the epoch `since`.
    pub(super) fn end_joint_keyspace(
        &mut self,
        (keyspace, since): (KeyspaceId, Epoch),
        end: MoveEnd,
    ) {
        let Some(entry) = Arc::make_mut(&mut self.factors).0.get_mut(&keyspace) else { return };
        let Some(next) = entry.next.take_if(|next| next.joint == Some(since)) else { return };
        assert!(
            entry.floor < since && since < self.epoch,
            "a keyspace is joint for an epoch or more"
        );
        match end {
            MoveEnd::Settled => {
                if keyspace == DEFAULT_KEYSPACE_ID {
                    let dcs = (0..).map(DcIndex).zip(&mut self.dcs);
                    dcs.for_each(|(index, dc)| {
                        dc.replication_factor = next.factors.get(&index).copied().unwrap_or(0);
                    });
                }
                (entry.now, entry.floor) = (Some(next.factors), since);
            }
            MoveEnd::TakenBack => entry.next = Some(NextFactors { joint: None, ..next }),
        }
    }

    pub(super) fn is_keyspace_joint(&self) -> bool {
        self.factor_changes().any(|(_, next)| next.joint.is_some())
    }

    /// Whether all factors are within bounds, in known datacenters.
    pub(super) fn has_legal_factors(&self) -> bool {
        let all = self.factors.0.values();
        let mut factors = all.flat_map(|factors| {
            factors.now.iter().chain(factors.next.as_ref().map(|next| &next.factors))
        });
        factors.all(|factors| {
            let is_legal = |(dc, factor): (&DcIndex, &u8)| {
                self.dc(*dc).is_some() && (1..=REPLICATION_FACTOR_MAX).contains(factor)
            };
            !factors.is_empty() && factors.iter().all(is_legal)
        })
    }
}

#[cfg(test)]
mod tests;
