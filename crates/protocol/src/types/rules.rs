//! The commands that a database allows, and the errors for the others.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Reply;
use crate::keyspace::{Conflict, Keyspace};
use crate::limits::{RECORD_BYTES_MAX_CEILING, SIBLINGS_MAX};
use crate::quorum::Level;
use crate::record::PIECE_BYTES_MIN;
use crate::topology::{IfAbsent, KeyspaceSettings};

const NOT_ATOMIC: &str = "as given, it would not be atomic across regions";

/// How a keyspace treats concurrent writes. The order of the variants is part of the wire format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    /// Writes are ordered by consensus among a majority of all replicas.
    Serial,
    /// Each datacenter accepts writes on its own, and concurrent ones are all kept. Redis hashes and sets merge them.
    Siblings,
    /// Each datacenter accepts writes on its own, and the one with the latest timestamp wins.
    Lww,
    /// Like `Siblings`, and additions, sorted sets and HyperLogLogs are merged too.
    Merged,
}

/// The consistency guarantee that a command requires to behave as in Redis.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requirement {
    /// The command works in every kind of database.
    Any,
    /// The command needs concurrent writes of different fields to all survive.
    Fields,
    /// The command's effect depends on whether the key or field exists.
    Existence,
    /// The command needs all writes of the key to be applied in a single order.
    Serial,
    /// The command needs a serial or a merged database.
    Merged,
}

/// The settings that the operations on one key run under.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rules {
    /// The kind of the database.
    pub kind: Kind,
    /// Whether commands such as `SET NX` may check for the key in the local datacenter only.
    pub if_absent: IfAbsent,
    /// The size limit of the value.
    pub bytes_max: usize,
    /// The TTL of a new value that has none.
    pub default_ttl: Option<Duration>,
}

impl Kind {
    /// The kind of `keyspace`. It is stored in three places: a bit of the ID, the conflict mode, and one of the `settings`.
    pub fn of(keyspace: &Keyspace, settings: Option<&KeyspaceSettings>) -> Self {
        match keyspace.conflict {
            _ if keyspace.id.is_serial() => Self::Serial,
            Conflict::Lww => Self::Lww,
            Conflict::Siblings if settings.is_some_and(KeyspaceSettings::is_merged) => Self::Merged,
            Conflict::Siblings => Self::Siblings,
        }
    }

    /// Whether a record keeps all concurrent writes.
    pub fn has_siblings(self) -> bool {
        matches!(self, Self::Siblings | Self::Merged)
    }

    /// Its name, as `--kind` takes it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Serial => "serial",
            Self::Siblings => "siblings",
            Self::Lww => "lww",
            Self::Merged => "merged",
        }
    }

    /// The documented value of `kind` in `INFO` and in the JSON of a Redis database, where `data_types` marks a merged one.
    pub fn json_value(self) -> &'static str {
        if self.has_siblings() { "available" } else { self.name() }
    }

    /// Whether a put may store a mergeable collection of `bytes`, even if that exceeds `record_bytes_max`. A merge can be as large
    /// as all its siblings together, and its export or backup must still load.
    pub fn accepts_merged(self, bytes: usize, record_bytes_max: usize) -> bool {
        bytes < PIECE_BYTES_MIN
            && (record_bytes_max == RECORD_BYTES_MAX_CEILING
                || self == Self::Merged && bytes <= record_bytes_max.saturating_mul(SIBLINGS_MAX))
    }

    /// The default level of reads and writes.
    pub fn level(self) -> Level {
        if self == Self::Serial { Level::Quorum } else { Level::LocalQuorum }
    }
}

impl Rules {
    /// The rules for `key` in `keyspace`.
    pub fn new(keyspace: &Keyspace, kind: Kind, if_absent: IfAbsent, key: &[u8]) -> Self {
        let bytes_max = (keyspace.record_bytes_max as usize).saturating_sub(key.len());
        Self { kind, if_absent, bytes_max, default_ttl: keyspace.ttl }
    }

    /// The rules for scripts in a full keyspace. A script that stores a string or enlarges a collection exceeds the size limit,
    /// and so has no effect.
    #[must_use]
    pub fn without_growth(self) -> Self {
        Self { bytes_max: 0, ..self }
    }

    /// Checks that the database can run scripts. Outside a serial database, their conditions see only one region's writes.
    ///
    /// # Errors
    /// An error reply with the cause and the fix.
    pub fn require_scripts(&self, command: &str) -> Result<(), Reply> {
        self.require(Requirement::Merged, command)?;
        self.require(Requirement::Existence, command)
    }

    /// Checks that the database can run `command`.
    ///
    /// # Errors
    /// An error reply with the cause and the fix.
    pub fn require(&self, requirement: Requirement, command: &str) -> Result<(), Reply> {
        let (reason, alternative) = match requirement {
            _ if self.kind == Kind::Serial => return Ok(()),
            Requirement::Fields if self.kind == Kind::Lww => (
                "concurrent fields would be lost",
                ", or one with --kind merged or --kind siblings",
            ),
            Requirement::Existence if self.if_absent == IfAbsent::Refuse => (
                "callers in two regions could both pass its condition",
                ", or accept that by repeating the command for this one with --if-absent local",
            ),
            Requirement::Merged if self.kind == Kind::Merged => return Ok(()),
            Requirement::Serial if self.kind == Kind::Merged => (why_unmergeable(command), ""),
            Requirement::Serial => (NOT_ATOMIC, ""),
            Requirement::Merged => (NOT_ATOMIC, ", or one with --kind merged"),
            Requirement::Any | Requirement::Fields | Requirement::Existence => return Ok(()),
        };
        let article = if self.kind == Kind::Lww { "an" } else { "a" };
        Err(Reply::error(format_args!(
            "'{command}' is refused in {article} {} database: {reason}; use a serial database (atoll redis create NUMBER KEYSPACE){alternative}",
            self.kind.name()
        )))
    }
}

/// Why a command needs a serial database even in a merged one.
fn why_unmergeable(command: &str) -> &'static str {
    match command {
        "spop" | "zpopmin" | "zpopmax" | "zmpop" | "getdel" | "getset" | "set" => {
            "callers in two regions could both take the same value"
        }
        "append" | "prepend" | "setrange" | "setbit" | "bitfield" => {
            "concurrent changes to parts of a string cannot be merged"
        }
        "watch" | "cas" => "it would not notice a write in another region",
        // These prefixes match the name of the type and all of its commands.
        _ if command.starts_with('l') || command.starts_with("rp") => {
            "concurrent changes to a list cannot be merged"
        }
        _ => NOT_ATOMIC,
    }
}
