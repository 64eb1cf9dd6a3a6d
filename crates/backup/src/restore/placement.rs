//! Which datacenters get the data of a restore.
//!
//! Invariants
//! - A datacenter that the saved keyspace excluded gets none, unless the command names it.
//! - One that a current residency rule excludes never gets any. Nor does one that the saved rule excludes, unless it was replaced.
//! - Data with a rule goes only to a keyspace whose own rule is at least as strict.

use std::collections::{BTreeMap, BTreeSet};

use atoll_protocol::ids::Name;
use atoll_protocol::keyspace::{DEFAULT_KEYSPACE_ID, Keyspace};
use atoll_protocol::topology::{Datacenters, check_residency, describe_datacenters};
use atoll_protocol::wire::Catalog;
use atoll_protocol::wire::methods::RecordsUse;

use super::Job;
use crate::error::Error;
use crate::format::KeyspaceBackup;
use crate::mutants::{Mutant, seeded_bug};

impl Job<'_> {
    /// The residency rules that bind `backup`: the saved one, and the current ones of the saved and the final name.
    fn rules_of<'a>(&'a self, backup: &'a KeyspaceBackup) -> Vec<&'a Datacenters> {
        let names = [&backup.definition.name, &self.final_name(backup)];
        let current = self
            .rules
            .iter()
            .filter(|rule| names.contains(&&rule.keyspace))
            .map(|rule| &rule.datacenters);
        // After the loss of its datacenters, an administrator can replace the saved rule: with a current one, and explicit factors.
        let is_replaced = |saved: &Datacenters| {
            !self.options.factors.is_empty() && current.clone().any(|rule| rule.is_disjoint(saved))
        };
        let saved = backup.settings.residency.as_ref().filter(|saved| !is_replaced(saved));
        saved.into_iter().chain(current).collect()
    }

    /// The datacenters with nodes that all [rules](Self::rules_of) permit.
    pub(super) fn rule(
        &self,
        backup: &KeyspaceBackup,
        catalog: &Catalog,
    ) -> Result<Option<Datacenters>, Error> {
        let rules = self.rules_of(backup);
        if rules.is_empty() {
            return Ok(None);
        }
        let existing = catalog.datacenters.iter().filter(|(_, nodes)| *nodes > 0).map(|(dc, _)| dc);
        let permitted: Datacenters =
            existing.filter(|dc| rules.iter().all(|rule| rule.contains(*dc))).cloned().collect();
        if permitted.is_empty() {
            let rules: BTreeSet<String> = rules.into_iter().map(describe_datacenters).collect();
            let rules: Vec<String> = rules.into_iter().collect();
            return Err(Error::invalid(
                format!(
                    "keyspace `{}` may be stored only in {}, and this cluster has no such node; nothing was restored",
                    backup.definition.name,
                    rules.join(" and only in ")
                ),
                "add nodes in a datacenter of that name. To change the rule instead, create the keyspace with another --residency, drop it, and restore it with --keyspace NAME --rf DC=N",
            ));
        }
        *self.cluster.records_use.lock() = RecordsUse::Comparison;
        Ok(Some(permitted))
    }

    /// The factors for a new keyspace: the given ones, and otherwise the saved ones as far as there are nodes. A keyspace that was in
    /// every datacenter gets the cluster's defaults if none of their names matches.
    pub(super) fn factors(
        &self,
        backup: &KeyspaceBackup,
        catalog: &Catalog,
    ) -> Result<Vec<(Name, u8)>, Error> {
        let (source, rule) = (&backup.definition, self.rule(backup, catalog)?);
        let mut factors = self.options.factors.clone();
        obeys(source, rule.as_ref(), factors.iter().map(|(dc, factor)| (dc, *factor)))?;
        for (dc, nodes) in &catalog.datacenters {
            if factors.iter().all(|(named, _)| named != dc) {
                let is_permitted = rule.as_ref().is_none_or(|rule| rule.contains(dc));
                let saved = source
                    .replication_factor
                    .get(dc)
                    .copied()
                    .filter(|_| is_permitted)
                    .unwrap_or(0);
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

    /// Checks that the data of `backup` may go to the datacenters of an `existing` keyspace.
    pub(super) fn check_placement(
        &self,
        backup: &KeyspaceBackup,
        existing: &Keyspace,
        catalog: &Catalog,
    ) -> Result<(), Error> {
        let source = &backup.definition;
        if let Some(permitted) = self.rule(backup, catalog)? {
            let factors = existing.replication_factor.iter().map(|(dc, factor)| (dc, *factor));
            obeys(source, Some(&permitted), factors)?;
            self.check_rule(backup, existing, &permitted)?;
        }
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

    /// Checks that a rule keeps `existing` from getting replicas later where `backup` may not be stored.
    fn check_rule(
        &self,
        backup: &KeyspaceBackup,
        existing: &Keyspace,
        permitted: &Datacenters,
    ) -> Result<(), Error> {
        let own = self.rules.iter().find(|rule| rule.id == existing.id && !rule.is_dropped);
        let rules = self.rules_of(backup);
        if own.is_some_and(|own| rules.iter().all(|rule| own.datacenters.is_subset(rule)))
            || seeded_bug(Mutant::RestoreDropsRule)
        {
            return Ok(());
        }
        let (saved, name) = (&backup.definition.name, &existing.name);
        let datacenters = permitted.iter().map(Name::as_str).collect::<Vec<_>>().join(",");
        let mut error = Error::invalid(
            format!(
                "keyspace `{saved}` may be stored only in {datacenters}, but `{name}` has {} residency rule; nothing was restored",
                if own.is_some() { "a wider" } else { "no" }
            ),
            format!("restore it into a new keyspace: --keyspace {saved} --as NAME"),
        );
        if existing.id != DEFAULT_KEYSPACE_ID {
            error = error.and_fix(format!(
                "or set the rule first: atoll keyspace alter {name} --residency {datacenters}"
            ));
        }
        Err(error)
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

fn obeys<'a>(
    source: &Keyspace,
    rule: Option<&Datacenters>,
    factors: impl Iterator<Item = (&'a Name, u8)>,
) -> Result<(), Error> {
    rule.map_or(Ok(()), |rule| check_residency(rule, factors)).map_err(|refusal| {
        Error::invalid(
            format!("keyspace `{}` was not restored: {}", source.name, refusal.found),
            "restore it into a new keyspace, without --rf: --keyspace NAME --as NAME",
        )
    })
}

/// Such as `eu=3,us=2`.
pub(super) fn describe(factors: &BTreeMap<Name, u8>) -> String {
    factors.iter().map(|(dc, factor)| format!("{dc}={factor}")).collect::<Vec<_>>().join(",")
}
