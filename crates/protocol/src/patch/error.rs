//! Why a patch is invalid, and why a valid one does not apply. Operations are numbered from 0.

use serde::{Deserialize, Serialize};

use super::{DEPTH_MAX, OPERATIONS_MAX, TEXT_BYTES_MAX};
use crate::outcome::{ErrorCode, Failure, Invalid};

/// Why a text is not a patch.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PatchError {
    /// It is not JSON.
    #[error("the patch is not JSON: {detail}")]
    Syntax {
        /// The problem and its position.
        detail: String,
    },
    /// It is a JSON scalar.
    #[error("a patch is a JSON object (merge patch) or an array of operations (JSON Patch)")]
    Scalar,
    /// It is an object that looks like one operation of a JSON Patch.
    #[error(
        "the patch looks like a JSON Patch operation without its array; put it in [ ], or set the members `op` and `path` in separate merge patches"
    )]
    LoneOperation,
    /// Its text is too long.
    #[error("the patch has {got} bytes, and the limit is {TEXT_BYTES_MAX}; split it")]
    TooLarge {
        /// Its length.
        got: usize,
    },
    /// It is nested too deeply.
    #[error("the patch is nested more than {DEPTH_MAX} levels deep")]
    TooDeep,
    /// It has too many operations.
    #[error("the patch has {got} operations, and the limit is {OPERATIONS_MAX}; split it")]
    TooManyOperations {
        /// Their number.
        got: usize,
    },
    /// An operation is malformed.
    #[error("operation {index} of the patch is invalid: {detail}")]
    Operation {
        /// Its index.
        index: usize,
        /// What is wrong with it.
        detail: String,
    },
}

/// Why a patch has not applied. The decisions of transactions store it, so variants can only be appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum Rejection {
    /// The key has no value, and the patch may not create it.
    #[error("the key has no value to patch; write one first, or patch with `create`")]
    KeyMissing,
    /// The value is not JSON, or is a Redis collection.
    #[error("the value is not JSON, so it cannot be patched; replace it with a put")]
    NotJson,
    /// The key has this many concurrent values.
    #[error(
        "the key has {0} concurrent values; read it, merge them, and put with the context of that get"
    )]
    Siblings(u16),
    /// Key plus value would exceed the keyspace's limit.
    #[error("key and value would have {got} bytes together, and the limit is {limit}")]
    TooLarge {
        /// The limit in bytes.
        limit: u32,
        /// Their length in bytes.
        got: u32,
    },
    /// The value is nested too deeply, or would be.
    #[error("the value is or would be nested more than {DEPTH_MAX} levels deep")]
    TooDeep,
    /// The text of the patch is invalid. Nodes refuse such a patch before it runs.
    #[error("the patch is invalid")]
    Malformed,
    /// The `path` or `from` of the operation with this index does not exist.
    #[error("operation {0} of the patch names a path that the value does not have")]
    PathMissing(u16),
    /// The `increment` with this index has found something else than a number.
    #[error("operation {0} of the patch increments something that is not a number")]
    NotANumber(u16),
    /// The sum of the `increment` with this index is outside its bounds.
    #[error("the sum of operation {0} of the patch would be below its `min` or above its `max`")]
    OutOfBounds(u16),
    /// The `increment` with this index has no exact sum.
    #[error(
        "operation {0} of the patch cannot add exactly; numbers need at most 21 digits before the point and 17 after it"
    )]
    Inexact(u16),
}

impl From<PatchError> for Invalid {
    fn from(error: PatchError) -> Self {
        Self::Message { detail: error.to_string() }
    }
}

impl From<Rejection> for Failure {
    fn from(rejection: Rejection) -> Self {
        let code = match rejection {
            Rejection::TooLarge { limit, got } => return Invalid::TooLarge { limit, got }.into(),
            Rejection::NotJson => ErrorCode::WrongType,
            Rejection::NotANumber(_) => ErrorCode::NotANumber,
            Rejection::OutOfBounds(_) | Rejection::Inexact(_) => ErrorCode::OutOfRange,
            Rejection::KeyMissing
            | Rejection::Siblings(_)
            | Rejection::TooDeep
            | Rejection::Malformed
            | Rejection::PathMissing(_) => ErrorCode::PatchFailed,
        };
        Self::coded(code, rejection)
    }
}
