//! Keyspace settings: one type for create, alter, backup and display.
//!
//! The TTL and the record size limit are stored in the keyspace definition and in `keyspaces`, where every release reads them. All
//! other settings are *extended*. They are stored by name (`stored.rs`), so other code handles them without listing them.
//! Only the residency rule has its own section (`residency`).

mod stored;
mod indexes;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use super::{Datacenters, KeyspaceEdit, Refusal};
use crate::ids::Epoch;

pub use indexes::{
    FieldType, IndexDefinition, IndexDefinitions, IndexField, IndexScope, RequiredFields,
};
pub(super) use stored::StoredSettings;

/// The longest comment. Those of 1,024 keyspaces fit one message, even if every byte is escaped.
const COMMENT_BYTES_MAX: usize = 256;

/// The highest allowed `version_floor`. A key's version still fits a signed 64-bit integer after about 2^62 further writes.
const VERSION_FLOOR_MAX: u64 = 1 << 62;

/// The longest retention of deletions: a year.
const KEEP_DELETIONS_MAX: Duration = Duration::from_hours(365 * 24);

/// The settings of a keyspace. All except `data_types` can change after its creation.
///
/// A field that is `None` is not specified: creating a keyspace uses the default, and altering one keeps the current value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct KeyspaceSettings {
    /// The TTL of values that are written without one. `Some(None)` means no expiry, which is the default.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "specified")]
    pub ttl: Option<Option<Duration>>,
    /// The maximum size of key plus value in bytes: 10 KiB by default, and at most 1 MiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub record_bytes_max: Option<u32>,
    /// A description for operators: one line of at most 256 bytes. Empty by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
    /// How a Redis database on this keyspace runs the pipelined commands of a connection. Concurrent by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pipelines: Option<Pipelines>,
    /// Where a serial keyspace answers linearizable gets. At a quorum by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reads: Option<Reads>,
    /// In a serial keyspace, every write gets a version above this one. A restore sets it. 0 by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version_floor: Option<u64>,
    /// How long deletions and expired values are kept for change feeds. By default it is zero, and `repair.purge_after` applies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep_deletions: Option<Duration>,
    /// The size of one copy in bytes, from which writes that add data are refused. By default it is zero, which means no quota.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quota_bytes: Option<u64>,
    /// Whether counters, maps and sets merge across regions. Only for a `siblings` keyspace, and fixed at its creation. Off by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data_types: Option<bool>,
    /// The only datacenters that may store the keyspace. An empty set lifts the rule. A new keyspace defaults to the rule of the last
    /// keyspace of its name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub residency: Option<Datacenters>,
    /// The secondary indexes. `index.create` and `index.drop` change one, and keep the others. None by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub indexes: Option<IndexDefinitions>,
    /// Only in a topology: the last epoch that lowered `keep_deletions`, and the lowest value that it was ever lowered to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) keep_deletions_lowered: Option<(Epoch, Duration)>,
    /// Only in a topology: set if the keyspace has or ever had local reads. A restarted node may then have granted leases for it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) had_local_reads: Option<bool>,
    /// Settings of later releases. Tools display and back them up; a node refuses them.
    #[serde(flatten)]
    pub(crate) unknown: BTreeMap<String, Value>,
}

/// How a Redis database runs the commands that a connection sends without waiting for replies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Pipelines {
    /// They take effect in order, as in Redis.
    Ordered,
    /// Only those for the same key take effect in order.
    #[default]
    Concurrent,
}

impl Pipelines {
    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ordered => "ordered",
            Self::Concurrent => "concurrent",
        }
    }
}

/// Where a serial keyspace answers linearizable gets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Reads {
    /// Every get asks a majority of the replicas.
    #[default]
    Quorum,
    /// One replica in each datacenter answers alone while it has leases. Monotonic clocks must run within 2% of the true rate.
    Local,
}

impl Reads {
    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Quorum => "quorum",
            Self::Local => "local",
        }
    }
}

impl KeyspaceSettings {
    /// The defaults of all settings except the TTL and the record size limit. A default is not stored.
    fn extended_defaults() -> Self {
        Self {
            ttl: None,
            record_bytes_max: None,
            comment: Some(String::new()),
            pipelines: Some(Pipelines::default()),
            reads: Some(Reads::default()),
            version_floor: Some(0),
            keep_deletions: Some(Duration::ZERO),
            quota_bytes: Some(0),
            data_types: Some(false),
            residency: None,
            indexes: Some(IndexDefinitions::new()),
            keep_deletions_lowered: None,
            had_local_reads: None,
            unknown: BTreeMap::new(),
        }
    }

    /// Validates all settings except the TTL and the record size limit.
    ///
    /// # Errors
    /// The first one that is unknown or invalid.
    #[doc(hidden)]
    pub fn check_extended(&self) -> Result<(), Refusal> {
        if let Some(name) = self.unknown.keys().next() {
            let found = format!("this release has no keyspace setting `{}`", name.escape_debug());
            return Err(Refusal::new(found, "check the name, or upgrade the nodes"));
        }
        if self.version_floor > Some(VERSION_FLOOR_MAX) {
            let fix = format!("use at most {VERSION_FLOOR_MAX}");
            return Err(Refusal::new("the version floor is too high", fix));
        }
        if self.keep_deletions > Some(KEEP_DELETIONS_MAX) {
            return Err(Refusal::new("deletions cannot be kept that long", "use at most 365d"));
        }
        let comment = self.comment.as_deref().unwrap_or_default();
        if comment.len() > COMMENT_BYTES_MAX {
            let found = format!("the comment has {} bytes", comment.len());
            return Err(Refusal::new(found, format!("shorten it to {COMMENT_BYTES_MAX}")));
        }
        if comment.contains(char::is_control) {
            return Err(Refusal::new(
                "the comment has a control character",
                "write one line of text",
            ));
        }
        self.check_indexes()
    }

    /// Whether no setting is specified.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The settings that a keyspace definition has no field for.
    #[doc(hidden)]
    #[must_use]
    pub fn extended(&self) -> Self {
        Self {
            ttl: None,
            record_bytes_max: None,
            keep_deletions_lowered: None,
            had_local_reads: None,
            ..self.clone()
        }
    }

    /// The edits for the TTL and the record size limit, the two settings that every release reads.
    #[doc(hidden)]
    pub fn released_edits(&self) -> Vec<KeyspaceEdit> {
        let ttl = self.ttl.map(KeyspaceEdit::Ttl);
        ttl.into_iter().chain(self.record_bytes_max.map(KeyspaceEdit::RecordBytesMax)).collect()
    }

    /// The specified settings by name.
    #[doc(hidden)]
    pub fn members(&self) -> BTreeMap<String, Value> {
        match serde_json::to_value(self) {
            Ok(Value::Object(members)) => members.into_iter().collect(),
            _ => unreachable!("a struct is a JSON object"),
        }
    }
}

/// Distinguishes `null` from a missing member.
fn specified<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(deserializer).map(Some)
}
