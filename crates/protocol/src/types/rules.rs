//! The commands that a database allows, and the errors for the others.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Reply;
use crate::keyspace::{Conflict, Keyspace};
use crate::limits::{RECORD_BYTES_MAX_CEILING, SIBLINGS_MAX};
use crate::quorum::Level;
use crate::record::PIECE_BYTES_MIN;
use crate::topology::IfAbsent;

const NOT_ATOMIC: &str = "as given, it would not be atomic across regions";

/// How a database treats concurrent writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    /// Writes are ordered by consensus among a majority of all replicas.
    Serial,
    /// Each datacenter accepts writes on its own, and concurrent ones are merged.
    Available,
    /// Each datacenter accepts writes on its own, and the one with the latest timestamp wins.
    Lww,
    /// Like `Available`, and additions, sorted sets and HyperLogLogs are merged too.
    DataTypes,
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
    /// The command needs either a serial database, or one with data types, which merges its concurrent effects.
    DataTypes,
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
    /// The kind of a database on `keyspace`, ignoring its [data types](Self::with_data_types).
    pub fn of(keyspace: &Keyspace) -> Self {
        match keyspace.conflict {
            _ if keyspace.id.is_serial() => Self::Serial,
            Conflict::Siblings => Self::Available,
            Conflict::Lww => Self::Lww,
        }
    }

    /// Applies the keyspace's `data_types` setting.
    #[must_use]
    #[expect(clippy::fn_params_excessive_bools, reason = "the setting is a boolean")]
    pub fn with_data_types(self, is_set: bool) -> Self {
        if is_set && self == Self::Available { Self::DataTypes } else { self }
    }

    /// Whether concurrent writes are merged.
    pub fn is_available(self) -> bool {
        matches!(self, Self::Available | Self::DataTypes)
    }

    /// Its name in JSON, which does not distinguish data types.
    pub fn name(self) -> &'static str {
        match self {
            Self::Serial => "serial",
            Self::Available | Self::DataTypes => "available",
            Self::Lww => "lww",
        }
    }

    /// The name of a keyspace of this kind, as `--kind` takes it.
    pub fn keyspace_label(self) -> &'static str {
        if self == Self::Available { "siblings" } else { self.database_label() }
    }

    /// The name of a Redis database of this kind in tables and messages.
    pub fn database_label(self) -> &'static str {
        if self == Self::DataTypes { "merged" } else { self.name() }
    }

    /// Whether a put may store a mergeable collection of `bytes`, even if that exceeds `record_bytes_max`. A merge can be as large
    /// as all its siblings together, and its export or backup must still load.
    pub fn accepts_merged(self, bytes: usize, record_bytes_max: usize) -> bool {
        bytes < PIECE_BYTES_MIN
            && (record_bytes_max == RECORD_BYTES_MAX_CEILING
                || self == Self::DataTypes
                    && bytes <= record_bytes_max.saturating_mul(SIBLINGS_MAX))
    }

    /// The default level of reads and writes.
    pub fn level(self) -> Level {
        if self == Self::Serial { Level::Quorum } else { Level::LocalQuorum }
    }
}

impl Rules {
    /// The rules for `key` in `keyspace`.
    pub fn new(keyspace: &Keyspace, if_absent: IfAbsent, key: &[u8]) -> Self {
        let bytes_max = (keyspace.record_bytes_max as usize).saturating_sub(key.len());
        Self { kind: Kind::of(keyspace), if_absent, bytes_max, default_ttl: keyspace.ttl }
    }

    /// The rules for scripts in a full keyspace. A script that stores a string or enlarges a collection exceeds the size limit,
    /// and so has no effect.
    #[must_use]
    pub fn without_growth(self) -> Self {
        Self { bytes_max: 0, ..self }
    }

    /// Applies the keyspace's `data_types` setting.
    #[must_use]
    #[expect(clippy::fn_params_excessive_bools, reason = "the setting is a boolean")]
    pub fn with_data_types(self, is_set: bool) -> Self {
        Self { kind: self.kind.with_data_types(is_set), ..self }
    }

    /// Checks that the database can run scripts. Outside a serial database, their conditions see only one region's writes.
    ///
    /// # Errors
    /// An error reply with the cause and the fix.
    pub fn require_scripts(&self, command: &str) -> Result<(), Reply> {
        self.require(Requirement::DataTypes, command)?;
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
            Requirement::DataTypes if self.kind == Kind::DataTypes => return Ok(()),
            Requirement::Serial if self.kind == Kind::DataTypes => (why_unmergeable(command), ""),
            Requirement::Serial => (NOT_ATOMIC, ""),
            Requirement::DataTypes => (NOT_ATOMIC, ", or one with --kind merged"),
            Requirement::Any | Requirement::Fields | Requirement::Existence => return Ok(()),
        };
        let article = if self.kind == Kind::DataTypes { "a" } else { "an" };
        Err(Reply::error(format_args!(
            "'{command}' is refused in {article} {} database: {reason}; use a serial database (atoll redis create NUMBER KEYSPACE){alternative}",
            self.kind.database_label()
        )))
    }
}

/// Why a command needs a serial database even with data types.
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
