//! Computes the cells that make the end of pass p whole, for keyspaces that were read in step.
//!
//! 1. Give up if p or p + 1 has an unknown part.
//! 2. Each key has the highest version that passes p − 1 and p delivered, or 0.
//! 3. Among the new groups of p and p + 1, find one with a written key that has the group's version or a later one. Raise all its keys,
//!    written or read, to its versions. Repeat until none is left.
//! 4. The patch has the cell of each raised key. Give up if one is missing. A touch keeps the version, so a key that was read at its
//!    delivered version is patched too if it may have been touched before that.
//!
//! A group that step 3 finds was decided before p ended, so p + 1 has delivered all its parts. Groups from before p are complete, because a
//! pass waits for locks.

use std::collections::BTreeMap;

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::record::Lock;
use atoll_protocol::version::Timestamp;
use bytes::Bytes;

use super::pass::{Part, Pass, Versioned};
use crate::format::Entry;
use crate::mutants::{Mutant, seeded_bug};

/// Passes p − 1, p and p + 1 of one keyspace.
#[derive(Clone, Copy)]
pub(super) struct Passes<'a> {
    pub(super) before: &'a Pass,
    pub(super) this: &'a Pass,
    pub(super) after: &'a Pass,
}

type Key<'a> = (KeyspaceId, &'a Bytes);

/// The patch of each keyspace; `None` if they have no point here.
pub(super) fn patches(
    in_step: &BTreeMap<KeyspaceId, Passes<'_>>,
) -> Option<BTreeMap<KeyspaceId, Vec<Entry>>> {
    let has_groups = in_step.values().any(|passes| passes.parts().next().is_some());
    if in_step.values().any(|passes| passes.has_unknown() || (has_groups && passes.is_overflowed()))
    {
        return None;
    }
    let mut patches: BTreeMap<_, _> = in_step.keys().map(|id| (*id, Vec::new())).collect();
    for ((keyspace, key), version) in raise(in_step) {
        let (passes, wanted) = (in_step.get(&keyspace)?, (key.clone(), version));
        match passes.cell(&wanted) {
            Some(_) if seeded_bug(Mutant::NoPatch) => {}
            Some(entry) => patches.get_mut(&keyspace)?.push(Entry { digest: 0, ..entry.clone() }),
            None if passes.copy_has(&wanted) || seeded_bug(Mutant::MissingCellIgnored) => {}
            None => return None,
        }
    }
    Some(patches)
}

/// The keys that step 3 raises, with their versions.
fn raise<'a>(in_step: &BTreeMap<KeyspaceId, Passes<'a>>) -> BTreeMap<Key<'a>, Timestamp> {
    let delivered = |(keyspace, key): Key<'_>| {
        in_step.get(&keyspace).map(|passes| passes.delivered(key)).unwrap_or_default()
    };
    let mut groups = BTreeMap::<Lock, Vec<_>>::new();
    // The groups that become visible once a key is raised to a version, by key and version.
    let mut hidden = BTreeMap::<_, Vec<_>>::new();
    let mut visible = Vec::new();
    for (&keyspace, passes) in in_step {
        for part in passes.parts() {
            groups.entry(part.group).or_default().push((keyspace, part));
            for (key, version) in &part.written {
                if delivered((keyspace, key)) >= *version || seeded_bug(Mutant::AllGroupsRaised) {
                    visible.push(part.group);
                } else if !seeded_bug(Mutant::RaisedOnlyOnce) {
                    hidden.entry(((keyspace, key), *version)).or_default().push(part.group);
                }
            }
        }
    }
    let mut raised = BTreeMap::new();
    while let Some(group) = visible.pop() {
        for (keyspace, part) in groups.remove(&group).unwrap_or_default() {
            let checked = part.checked.iter().filter(|_| !seeded_bug(Mutant::ReadsNotRaised));
            for (key, version) in part.written.iter().chain(checked) {
                let key = (keyspace, key);
                let had = raised.get(&key).copied().unwrap_or_else(|| delivered(key));
                let is_touched =
                    || in_step.get(&keyspace).is_some_and(|passes| passes.is_touched(key.1, had));
                if *version > had || *version == had && is_touched() {
                    raised.insert(key, *version);
                    let shown = hidden.range((key, had)..=(key, *version));
                    visible.extend(shown.flat_map(|(_, groups)| groups));
                }
            }
        }
    }
    raised
}

impl<'a> Passes<'a> {
    fn has_unknown(self) -> bool {
        self.this.has_unknown
            || (self.after.has_unknown && !seeded_bug(Mutant::LaterUnknownIgnored))
    }

    fn is_overflowed(self) -> bool {
        [self.before, self.this, self.after].into_iter().any(Pass::is_overflowed)
    }

    fn parts(self) -> impl Iterator<Item = &'a Part> {
        let later = self.after.groups.parts.iter();
        self.this.groups.parts.iter().chain(later.filter(|_| !seeded_bug(Mutant::NextPassIgnored)))
    }

    fn delivered(self, key: &Bytes) -> Timestamp {
        let before =
            self.before.versions.get(key).filter(|_| !seeded_bug(Mutant::OnePassOfVersions));
        let this = self.this.versions.get(key);
        let version =
            if seeded_bug(Mutant::PurgeLowersVersion) { this.or(before) } else { this.max(before) };
        version.copied().unwrap_or_default()
    }

    /// Whether pass p + 1 has the delivered `version` of `key` with another expiry, or a group has seen it with a later expiry before it was replaced.
    fn is_touched(self, key: &Bytes, version: Timestamp) -> bool {
        if !self.after.versions.contains_key(key) {
            return false;
        }
        let wanted = (key.clone(), version);
        let last = if self.this.versions.contains_key(key) { self.this } else { self.before };
        let (delivered, seen) = (
            last.expiries.get(key).copied(),
            self.cell(&wanted).and_then(|entry| entry.values.first()),
        );
        if self.after.states.entries.contains_key(&wanted) {
            return seen.map(|value| value.expires_at) != Some(delivered);
        }
        delivered
            .zip(seen)
            .is_some_and(|(at, value)| value.expires_at.is_none_or(|later| later > at))
    }

    fn cell(self, wanted: &Versioned) -> Option<&'a Entry> {
        // The latest expiry of a version comes first.
        let sources = [&self.after.states, &self.after.groups.cells, &self.this.groups.cells];
        sources.into_iter().find_map(|cells| cells.entries.get(wanted))
    }

    /// Whether the end of p has a version that was read, although neither p − 1 nor p delivered it, and no new group has its cell. So it
    /// is if the key has not changed since, or if a group before p had that cell.
    fn copy_has(self, wanted: &Versioned) -> bool {
        !self.after.versions.contains_key(&wanted.0)
            || [self.this, self.after].iter().any(|pass| pass.groups.earlier.contains(wanted))
    }
}
