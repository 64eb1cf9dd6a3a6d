//! I9/P1, P11: acknowledged keyspace definitions, and the values written to them, survive to the end of the run.
//!
//! Called by the run's phases, which query the nodes. Unlike the other checkers, it does not work per key.
//!
//! 1. [`Ledger`] has every creation and every acknowledged value.
//! 2. [`forgotten`]: a definition that a client saw still exists, and no later definition took its name.
//! 3. [`applied_though_refused`]: a definition is not there if every client that asked for it was told that nothing was written.
//! 4. [`unreachable()`]: every acknowledged value is found, under the name that it was written to or one that derives from it.

use std::collections::{BTreeMap, BTreeSet};

use atoll_protocol::ids::{KeyspaceId, Name};
use atoll_protocol::keyspace::{Keyspace, KeyspaceMap};
use bytes::Bytes;

/// A log of the administrators' operations.
#[derive(Clone, Debug, Default)]
pub struct Ledger {
    /// Whether the voters decide every creation, because the cluster starts at version 8.
    pub is_decided: bool,
    /// Every attempt to create a keyspace.
    pub creations: Vec<Creation>,
    /// Every value that was acknowledged.
    pub deposits: Vec<Deposit>,
}

/// One attempt to create a keyspace.
#[derive(Clone, Debug)]
pub struct Creation {
    /// The keyspace's ID, which is derived from its definition.
    pub id: KeyspaceId,
    /// The outcome reported to the client.
    pub outcome: Created,
}

/// The result returned to an administrator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Created {
    /// Nothing was written.
    Refused,
    /// The keyspace was created, or may have been.
    Maybe,
}

/// An acknowledged value.
#[derive(Clone, Debug)]
pub struct Deposit {
    /// The keyspace's name at the time of the write.
    pub keyspace: Name,
    /// The key, which is written only once.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
}

impl Deposit {
    /// Whether the value may be found in the keyspace that is called `name` now.
    pub fn may_be_in(&self, name: &Name) -> bool {
        let rest = name.as_str().strip_prefix(self.keyspace.as_str());
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    }
}

/// Describes the loss of the acknowledged definition `seen`, or returns `None` if it survives in `lasting`.
pub fn forgotten(seen: &Keyspace, lasting: &KeyspaceMap) -> Option<String> {
    let name = &seen.name;
    let Some(stands) = lasting.by_name(name) else {
        return Some(format!("keyspace {name} was acknowledged and is gone"));
    };
    if (stands.created, stands.id) > (seen.created, seen.id) {
        let (before, after) = (seen.created, stands.created);
        return Some(format!("keyspace {name} of {before} was replaced by a later one of {after}"));
    }
    let is_there = lasting.by_id(seen.id).is_some();
    (!is_there).then(|| format!("a definition of keyspace {name} was acknowledged and is gone"))
}

/// Finds definitions that exist although every request to create them was refused.
pub fn applied_though_refused(creations: &[Creation], lasting: &KeyspaceMap) -> Vec<String> {
    let with = |outcome: Created| -> BTreeSet<KeyspaceId> {
        creations.iter().filter(|one| one.outcome == outcome).map(|one| one.id).collect()
    };
    let refused = &with(Created::Refused) - &with(Created::Maybe);
    let applied = refused.into_iter().filter_map(|id| lasting.by_id(id));
    let problems =
        applied.map(|known| format!("keyspace {} was refused, and is there", known.name));
    problems.collect()
}

/// Describes each acknowledged value that is missing from `found`, which maps keys to the values read at the end.
pub fn unreachable(deposits: &[Deposit], found: &BTreeMap<Bytes, Vec<Bytes>>) -> Vec<String> {
    let is_found =
        |one: &&Deposit| found.get(&one.key).is_some_and(|values| values.contains(&one.value));
    let lost = deposits.iter().filter(|one| !is_found(one));
    let problems = lost.map(|Deposit { keyspace, key, .. }| {
        format!(
            "what was acknowledged for {key:?} in keyspace {keyspace} is under none of its names"
        )
    });
    problems.collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use atoll_protocol::topology::{Addresses, TopologyFile};

    use super::*;

    fn keyspace(id: u64, created: u64) -> Keyspace {
        let file = include_str!("../../../../topology/three-dcs.toml");
        let topology = TopologyFile::parse(file).unwrap().check(Addresses::Optional).unwrap();
        let name = Name::new("carts").unwrap();
        Keyspace { name, id: KeyspaceId(id << 32), created, ..Keyspace::default_for(&topology) }
    }

    fn map(keyspaces: &[Keyspace]) -> KeyspaceMap {
        keyspaces.iter().cloned().map(Arc::new).collect::<Vec<_>>().into()
    }

    #[test]
    fn a_lost_or_replaced_definition_is_reported() {
        let (first, second) = (keyspace(7, 1), keyspace(8, 2));
        let both = map(&[first.clone(), second.clone()]);
        assert_eq!(forgotten(&first, &both), None);
        assert_eq!(forgotten(&second, &both), None);
        let problems = |seen, lasting: &[Keyspace]| forgotten(seen, &map(lasting)).unwrap();
        assert!(problems(&first, &[]).contains("is gone"));
        assert!(problems(&second, std::slice::from_ref(&first)).contains("is gone"));
        assert!(problems(&first, std::slice::from_ref(&second)).contains("a later one"));
    }

    #[test]
    fn an_applied_but_refused_definition_is_reported() {
        let known = map(&[keyspace(7, 1)]);
        let of = |outcome| Creation { id: KeyspaceId(7 << 32), outcome };
        let refused = [of(Created::Refused)];
        assert_eq!(applied_though_refused(&refused, &known).len(), 1);
        assert!(applied_though_refused(&refused, &map(&[])).is_empty());
        let both = [of(Created::Refused), of(Created::Maybe)];
        assert!(applied_though_refused(&both, &known).is_empty());
    }

    #[test]
    fn a_missing_value_is_reported() {
        let name = |text| Name::new(text).unwrap();
        let (key, value) = (Bytes::from("k"), Bytes::from("v"));
        let one = Deposit { keyspace: name("extra-1"), key: key.clone(), value: value.clone() };
        let names = ["extra-1", "extra-1.00000007", "extra-10", "extra"];
        assert_eq!(names.map(|text| one.may_be_in(&name(text))), [true, true, false, false]);
        let found = |values| BTreeMap::from([(key.clone(), values)]);
        assert!(unreachable(std::slice::from_ref(&one), &found(vec![value])).is_empty());
        assert_eq!(unreachable(std::slice::from_ref(&one), &found(vec![key.clone()])).len(), 1);
        assert_eq!(unreachable(&[one], &BTreeMap::new()).len(), 1);
    }
}
