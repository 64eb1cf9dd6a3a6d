//! Patches of JSON values: JSON Merge Patch (RFC 7396), and JSON Patch (RFC 6902) with the added operation `increment`.
//!
//! A client sends the [`Action::Patch`](crate::serial::Action::Patch) that `Action::from(&patch)` returns, with [`Patch::text`]
//! as the value. That needs cluster version 8.
//!
//! | use | request | result |
//! |---|---|---|
//! | alone, in a keyspace of any kind | `Request::Serial`, with the session's context as for an addition | `Reply::Serial` with `Outcome::Applied`. The payload is the new value, and the context is that of a get of it |
//! | in an atomic batch | a `KeyWrite` | `Outcome::Applied` without the value, or `Results::Aborted` with `Cause::Outcome` |
//!
//! The node decides by the keyspace's kind. A serial keyspace takes both forms and any condition. A siblings keyspace takes merge
//! patches without a condition, at the request's level, and its version is 0. Everything else is `Failure::Invalid`.
//!
//! A patch that does not apply has an empty payload. Its outcome is `Outcome::ConditionFailed` for a condition or a `test`, and
//! otherwise `Outcome::PatchFailed` with a [`Rejection`], which converts to a failure with an error code. A client must not repeat a
//! patch with an unknown outcome, except in an atomic batch.
//!
//! Invariants
//! - A patch applies whole or not at all, and keeps the key's expiry and flags.
//! - Scalars that it does not write keep their bytes, and members keep their order.
//! - No error or debug output contains a path or a value of a patch.
//!
//! Source: `docs/internals/decisions/0118-patches.md`.

mod apply;
mod operation;
mod tree;
mod decimal;
mod error;
#[cfg(test)]
mod tests;

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::keyspace::Keyspace;
use crate::limits::RECORD_BYTES_MAX_CEILING;
use operation::Parsed;

pub(crate) use apply::Unapplied;
pub use error::{PatchError, Rejection};

/// The most operations in one JSON Patch.
pub const OPERATIONS_MAX: usize = 1_000;

/// The longest text of a patch. Nodes validate it on a thread that serves other requests.
pub const TEXT_BYTES_MAX: usize = 2 * RECORD_BYTES_MAX_CEILING;

/// The deepest nesting of objects and arrays in a patched value. It bounds all recursion.
pub const DEPTH_MAX: usize = 128;

/// A valid change of a JSON value: an object (JSON Merge Patch, RFC 7396), or an array of operations (JSON Patch, RFC 6902).
///
/// A JSON Patch can also have the operation `{"op": "increment", "path": "/stock", "value": -2, "min": 0, "max": 99}`. Its bounds
/// are optional and inclusive, and a missing member counts as 0.
#[derive(Clone, PartialEq, Eq)]
pub struct Patch {
    text: Bytes,
    form: Form,
    create: bool,
}

/// The two forms of a patch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// An object: JSON Merge Patch.
    Merge,
    /// An array of operations: JSON Patch.
    Operations,
}

/// What applying a patch depends on, besides its text and the value. Its encoding is frozen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Options {
    /// Whether a missing key starts from `{}`.
    pub create: bool,
    /// The TTL if the patch creates the key. An existing key keeps its expiry.
    pub ttl: Option<Duration>,
    /// The limit of key plus value. Nodes replace this and the key's length, so clients send 0.
    record_bytes_max: u32,
    key_bytes: u32,
}

impl Patch {
    /// Validates the patch in `text`.
    ///
    /// # Errors
    /// It is not a JSON object or array, exceeds a limit, or has a malformed operation.
    pub fn json(text: impl AsRef<[u8]>) -> Result<Self, PatchError> {
        let text = text.as_ref();
        Ok(Self { form: Form::of(text)?, text: Bytes::copy_from_slice(text), create: false })
    }

    /// Lets the patch create a missing key, starting from `{}`. Without this, a missing key is an error.
    #[must_use]
    pub fn create(self) -> Self {
        Self { create: true, ..self }
    }

    /// Whether it [creates](Self::create) a missing key.
    pub fn creates(&self) -> bool {
        self.create
    }

    /// Whether it is a merge patch or a JSON Patch.
    pub fn form(&self) -> Form {
        self.form
    }

    /// Its JSON text.
    pub fn text(&self) -> &Bytes {
        &self.text
    }
}

impl fmt::Debug for Patch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { form, create, .. } = self;
        f.debug_struct("Patch").field("form", form).field("create", create).finish_non_exhaustive()
    }
}

impl Form {
    /// Validates the patch in `text`, and returns its form.
    ///
    /// # Errors
    /// As for [`Patch::json`].
    pub fn of(text: &[u8]) -> Result<Self, PatchError> {
        Ok(match Parsed::new(text)? {
            Parsed::Merge(_) => Self::Merge,
            Parsed::Operations(_) => Self::Operations,
        })
    }
}

impl Options {
    /// Returns a copy with the size limit and the default TTL that `key` has in `keyspace`.
    #[must_use]
    pub fn within(self, keyspace: &Keyspace, key: &[u8]) -> Self {
        Self {
            ttl: self.ttl.or(keyspace.ttl),
            record_bytes_max: keyspace.record_bytes_max,
            key_bytes: u32::try_from(key.len()).unwrap_or(u32::MAX),
            ..self
        }
    }
}

impl From<&Patch> for Options {
    fn from(patch: &Patch) -> Self {
        Self { create: patch.create, ..Self::default() }
    }
}

/// Estimates how often the patch in `text` traverses its value, without parsing it: once for each operation or nested object. A
/// `copy` can double the value, so a patch that may have one, even spelled with escapes, gets `usize::MAX`.
pub(crate) fn passes(text: &[u8]) -> usize {
    let may_copy = text.windows(5).any(|word| matches!(word, b"\"copy" | br"\u006" | br"\u007"));
    if may_copy { usize::MAX } else { text.iter().filter(|byte| **byte == b'{').count().max(1) }
}
