//! Which datacenters get the data of a restore.
//!
//! Invariant: a datacenter that the saved keyspace excluded gets none, unless the command names it.

use std::collections::{BTreeMap, BTreeSet};

use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::wire::Catalog;

use super::Job;
use crate::error::Error;

impl Job<'_> {
    /// The factors for a new keyspace: the given ones, and otherwise the saved ones as far as there are nodes. A keyspace that was in
    /// every datacenter gets the cluster's defaults if none of their names matches.
    pub(super) fn factors(
        &self,
        source: &Keyspace,
        catalog: &Catalog,
    ) -> Result<Vec<(Name, u8)>, Error> {
        let mut factors = self.options.factors.clone();
        for (dc, nodes) in &catalog.datacenters {
            if factors.iter().all(|(named, _)| named != dc) {
                let saved = source.replication_factor.get(dc).copied().unwrap_or(0);
                factors.push((dc.clone(), saved.min(u8::try_from(*nodes).unwrap_or(u8::MAX))));
            }
        }
        if !self.options.factors.is_empty() || factors.iter().any(|(_, factor)| *factor > 0) {
            return Ok(factors);
        }
        if self.excluded(source).is_empty() {
            return Ok(Vec::new());
        }
        let cause = format!(
            "keyspace `{}` was restricted to {}, and this cluster has no node there; nothing was restored",
            source.name,
            describe(&source.replication_factor)
        );
        Err(Error::invalid(
            cause,
            format!("name the datacenters that may hold it: --keyspace {} --rf DC=N", source.name),
        ))
    }

    /// Checks that the data of `source` may go to the datacenters of an `existing` keyspace.
    pub(super) fn check_placement(
        &self,
        source: &Keyspace,
        existing: &Keyspace,
    ) -> Result<(), Error> {
        let excluded = self.excluded(source);
        let is_named = |dc: &Name| {
            self.options.factors.iter().any(|(named, factor)| named == dc && *factor > 0)
        };
        let mut factors = existing.replication_factor.iter();
        let Some((dc, factor)) =
            factors.find(|(dc, factor)| **factor > 0 && excluded.contains(dc) && !is_named(dc))
        else {
            return Ok(());
        };
        let cause = format!(
            "keyspace `{}` has replicas in `{dc}`, which the saved `{}` excluded; nothing was restored",
            existing.name, source.name
        );
        Err(Error::invalid(
            cause,
            format!("to allow that, add --rf {dc}={factor}; or restore it with --as NAME"),
        ))
    }

    /// The datacenters of the saved cluster without replicas of `source`. Older formats name only those that some keyspace used.
    fn excluded(&self, source: &Keyspace) -> BTreeSet<&Name> {
        let used = self
            .manifest
            .keyspaces
            .iter()
            .flat_map(|keyspace| keyspace.definition.replication_factor.keys());
        let all = self.manifest.origin.iter().flat_map(|origin| &origin.datacenters).chain(used);
        all.filter(|dc| source.replication_factor.get(dc).is_none_or(|factor| *factor == 0))
            .collect()
    }
}

/// Such as `eu=3,us=2`.
pub(super) fn describe(factors: &BTreeMap<Name, u8>) -> String {
    factors.iter().map(|(dc, factor)| format!("{dc}={factor}")).collect::<Vec<_>>().join(",")
}
