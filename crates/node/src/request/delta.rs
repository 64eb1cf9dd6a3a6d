//! Deltas: a record for another datacenter, encoded as its difference to an earlier version.
//!
//! ```text
//! size
//!   16 digest of the base, little-endian
//!    … one zstd frame, compressed with the base as its prefix
//! ```
//!
//! The receiver rebuilds the whole record before anything else sees it. If it lacks the base, it is sent the whole record.

use std::collections::VecDeque;

use atoll_protocol::limits::PAYLOAD_BYTES_MAX;
use atoll_protocol::record::Record;
use bytes::Bytes;
use parking_lot::Mutex;
use zstd::zstd_safe::{CCtx, CParameter, DCtx, get_frame_content_size};

use crate::mutants::{Mutant, seeded_bug};
use crate::store::replica::{DELTA_BASE_BYTES_MIN, StoredKey};

/// A delta is used only if the record is at least this many times as large.
const SAVING_MIN: usize = 3;

/// The length of the excerpts of a record that are searched for in the base, to skip the delta if the two are unrelated.
const SAMPLE_BYTES: usize = 64;

/// Above this size, the match finder needs long-distance matching to cover the base.
const LONG_BYTES: usize = 256 * 1_024;

/// The number of records in [`RecentRecords`], which is searched linearly.
const RECENT_RECORDS_MAX: usize = 64;
/// The total size of the recent records: 256 KiB each on average.
const RECENT_BYTES_MAX: usize = 16 * 1_024 * 1_024;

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

/// A cache of recent large records from other datacenters. It supplies the base of a delta if that is not stored yet.
#[derive(Default)]
pub(super) struct RecentRecords(Mutex<VecDeque<(StoredKey, Bytes)>>);

impl RecentRecords {
    pub(super) fn insert(&self, key: StoredKey, record: Bytes) {
        debug_assert!(record.len() >= DELTA_BASE_BYTES_MIN);
        let mut records = self.0.lock();
        records.retain(|(other, _)| *other != key);
        records.push_front((key, record));
        records.truncate(RECENT_RECORDS_MAX);
        let mut bytes = 0;
        records.retain(|(_, record)| {
            bytes += record.len();
            bytes <= RECENT_BYTES_MAX
        });
    }

    pub(super) fn get(&self, key: &StoredKey) -> Option<Bytes> {
        self.0.lock().iter().find(|(other, _)| other == key).map(|(_, record)| record.clone())
    }
}

#[cfg(test)]
mod tests {
    use atoll_prng::SplitMix64;

    use super::*;

    fn noise(seed: u64, bytes: usize) -> Vec<u8> {
        let prng = SplitMix64::new(seed);
        std::iter::repeat_with(|| prng.bits().to_le_bytes()).flatten().take(bytes).collect()
    }

    #[test]
    fn a_small_change_has_a_small_delta_that_needs_its_base() {
        for bytes in [500, 8_000, 100_000, 3_000_000] {
            let mut base = noise(1, bytes);
            let mut record = base.clone();
            record[20] ^= 1;
            record.splice(bytes / 2..bytes / 2, *b"a new field");
            let delta = encode(&base, &record).unwrap();
            assert!(delta.len() < 150 + bytes / 1_000, "{} of {bytes}", delta.len());
            assert!(apply(&base, &delta).unwrap() == record);
            assert_eq!(apply(&base, &delta[..delta.len() - 1]), None);
            base[bytes - 9] ^= 1;
            assert!(apply(&base, &delta).is_none());
        }
    }

    #[test]
    fn delta_format_1_is_read() {
        let frame = b"\x28\xb5\x2f\xfd\x20\x03\x19\x00\x00new";
        let delta = [&Record::digest_of(b"old").to_le_bytes()[..], frame].concat();
        assert_eq!(apply(b"old", &delta).unwrap(), "new");
    }

    #[test]
    fn an_unrelated_record_has_no_delta() {
        assert_eq!(encode(&noise(1, 8_000), &noise(2, 8_000)), None);
        assert_eq!(encode(&[], &[]), None);
    }
}
