//! Whole points, as manifests and the change log store them. `crate::whole` finds them.

use std::collections::BTreeSet;

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::time::WallTime;
use serde::{Deserialize, Serialize};

/// A state of a serial keyspace that has all of each transaction, or none of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Point {
    /// It has the writes that were acknowledged before this time.
    pub(crate) mark: WallTime,
    /// It has no write that began after this time. The keyspaces of a common point have the same one.
    pub(crate) time: WallTime,
    /// The keyspaces that have shared transactions with this one, directly or through others.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) linked: BTreeSet<KeyspaceId>,
    /// Those of them that do not have this point.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) apart: BTreeSet<KeyspaceId>,
    /// In the change log, the time of the page with its patch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) patch: Option<WallTime>,
}

/// What a feed has found so far.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct FeedPoints {
    /// As in a [`Point`].
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) linked: BTreeSet<KeyspaceId>,
    /// The last point, preceded by the last ones that it had in common with other keyspaces.
    pub(crate) last: Vec<Point>,
}

impl Point {
    /// Whether no transaction of this point can be missing in the point `theirs` of the keyspace `other`, or the reverse.
    pub(crate) fn agrees_with(&self, other: KeyspaceId, theirs: &Self) -> bool {
        !self.linked.contains(&other) || (self.time == theirs.time && !self.apart.contains(&other))
    }

    /// Greater for later points.
    pub(crate) fn rank(&self) -> (WallTime, WallTime) {
        (self.mark, self.time)
    }
}

impl FeedPoints {
    pub(crate) fn add(&mut self, point: Point) {
        self.last.retain(|earlier| !earlier.apart.is_superset(&point.apart));
        self.last.push(point);
    }
}

/// How messages call a keyspace whose name is not known.
pub(crate) fn unnamed(id: KeyspaceId) -> String {
    format!("#{}", id.0)
}
