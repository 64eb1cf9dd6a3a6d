//! The causal context of a put or delete, as a condition on a serial key.
//!
//! Invariant: a write with a context replaces only the value that its client has seen.

use super::change::{Precondition, Version};
use crate::mutants::{Mutant, seeded_bug};
use crate::outcome::{ErrorCode, Failure};
use crate::record::Cell;
use crate::version::Context;

/// The condition that the key is as the holder of `context` saw it. An empty context has seen nothing, and sets none.
pub fn condition_of(context: &Context) -> Precondition {
    if context.is_empty() || seeded_bug(Mutant::SerialContextIgnored) {
        Precondition::Always
    } else if context.is_serial_missing() {
        Precondition::Absent
    } else {
        Precondition::Version(Version(context.timestamp().0))
    }
}

/// The context of the key with `token`, for a client that has read or written `cell`.
pub fn context_of(token: u64, cell: &Cell) -> Context {
    if cell.body.is_deletion() {
        Context::serial_missing(token, cell.timestamp)
    } else {
        Context::serial(token, cell.timestamp)
    }
}

/// The failure of a write whose [condition](condition_of) does not hold.
pub fn stale_context() -> Failure {
    let detail = "the key was written, deleted or has expired after it was read; read it again, or write without a context to overwrite it";
    Failure::coded(ErrorCode::StaleContext, detail)
}
