//! Deltas: a record for another datacenter, encoded as its difference to an earlier version.
//!
//! ```text
//! size
//!   16 digest of the base, little-endian
//!    … one zstd frame, compressed with the base as its prefix
//! ```
//!
//! The receiver rebuilds the whole record before anything else sees it. If it lacks the base, it is sent the whole record.
//! The base is the last record that it was sent (`bases.rs`), or else the one that the write replaced.

mod bases;
#[cfg(test)]
mod tests;

use atoll_protocol::limits::PAYLOAD_BYTES_MAX;
use atoll_protocol::record::Record;
use bytes::Bytes;
use zstd::zstd_safe::{CCtx, CParameter, DCtx, get_frame_content_size};

use crate::mutants::{Mutant, seeded_bug};

pub(super) use bases::{Chain, ReceivedRecords, SentRecord, SentRecords};

/// A delta is used only if the record is at least this many times as large.
const SAVING_MIN: usize = 3;

/// The length of the excerpts of a record that are searched for in the base, to skip the delta if the two are unrelated.
const SAMPLE_BYTES: usize = 64;

/// Above this size, a delta uses long-distance matching. The ordinary match finder does not cover a large base, and loses its
/// place among many similar fields.
const LONG_BYTES: usize = 8 * 1_024;

/// The delta from `base` to `record`, if it is much smaller than `record`.
pub(super) fn encode(base: &[u8], record: &[u8]) -> Option<Bytes> {
    let sample = |fifth: usize| record.get(record.len() / 5 * fifth..)?.get(..SAMPLE_BYTES);
    let shared =
        (1..5).filter_map(sample).filter(|sample| memchr::memmem::find(base, sample).is_some());
    if shared.take(2).count() < 2 {
        return None;
    }
    let mut context = CCtx::default();
    if base.len() > LONG_BYTES {
        context
            .set_parameter(CParameter::WindowLog((base.len() + record.len()).ilog2() + 1))
            .ok()?;
        context.set_parameter(CParameter::EnableLongDistanceMatching(true)).ok()?;
        // Use level 1. At the default level, the delta of an incompressible record grows by 1.5 bytes per 1,000 record bytes.
        context.set_parameter(CParameter::CompressionLevel(1)).ok()?;
    }
    context.ref_prefix(base).ok()?;
    let mut frame = Vec::with_capacity(record.len() / SAVING_MIN);
    context.compress2(&mut frame, record).ok()?;
    Some([&Record::digest_of(base).to_le_bytes()[..], &frame].concat().into())
}

/// The record that `delta` describes; `None` if it has another base or is malformed.
pub(super) fn apply(base: &[u8], delta: &[u8]) -> Option<Bytes> {
    let (digest, frame) = delta.split_first_chunk()?;
    if u128::from_le_bytes(*digest) != Record::digest_of(base)
        && !seeded_bug(Mutant::DeltaBaseUnchecked)
    {
        return None;
    }
    let size = usize::try_from(get_frame_content_size(frame).ok()??).ok();
    let mut record = Vec::with_capacity(size.filter(|size| *size <= PAYLOAD_BYTES_MAX)?);
    let mut context = DCtx::default();
    context.ref_prefix(base).ok()?;
    context.decompress(&mut record, frame).ok()?;
    Some(record.into())
}
