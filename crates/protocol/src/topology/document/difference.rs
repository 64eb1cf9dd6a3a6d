//! Sends a topology document as its difference from one that the receiver has.
//!
//! An *update* is one of these:
//!
//! ```text
//! empty            the receiver's document is current
//! 0xff, a frame    one zstd frame, compressed with the receiver's document as its prefix
//! anything else    a whole document
//! ```
//!
//! Invariant: the result has the checksum of every document, so an update that is applied to another base is detected.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use zstd::zstd_safe::{CCtx, CParameter, DCtx, get_frame_content_size};

use super::DocumentError;
use crate::ids::Epoch;
use crate::limits::PAYLOAD_BYTES_MAX;

/// The first byte of an update that is a difference. A whole document starts with its version, which is never this value.
const DIFFERENCE: u8 = 0xff;

/// The base-2 logarithm of zstd's window size, which fits two documents of the largest size. zstd reduces it for smaller ones.
const WINDOW_LOG: u32 = PAYLOAD_BYTES_MAX.ilog2() + 1;

/// Identifies the topology document and keyspaces that the sender of a request already has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KnownTopology {
    /// The epoch of its document.
    pub epoch: Epoch,
    /// The [checksum] of its document.
    pub checksum: u64,
    /// The digest of its keyspaces.
    pub keyspaces: u64,
}

impl KnownTopology {
    /// Describes `document`, which is of `epoch`.
    pub fn new(epoch: Epoch, document: &[u8], keyspaces: u64) -> Self {
        Self { epoch, checksum: checksum(document), keyspaces }
    }
}

/// The checksum in the header of `document`, which identifies it.
pub fn checksum(document: &[u8]) -> u64 {
    document.get(1..).and_then(<[u8]>::first_chunk).map_or(0, |sum| u64::from_le_bytes(*sum))
}

/// The update that turns `base` into `target`.
pub fn encode(base: &[u8], target: &Bytes) -> Bytes {
    if base == target.as_ref() {
        return Bytes::new();
    }
    compress(base, target)
        .map_or_else(|| target.clone(), |frame| [&[DIFFERENCE], frame.as_slice()].concat().into())
}

/// Applies `update` to `base`, and returns the resulting document.
///
/// # Errors
/// [`DocumentError::Damaged`].
pub fn apply(base: &Bytes, update: &Bytes) -> Result<Bytes, DocumentError> {
    match update.split_first() {
        None => Ok(base.clone()),
        Some((&DIFFERENCE, frame)) => decompress(base, frame).ok_or(DocumentError::Damaged),
        Some(_) => Ok(update.clone()),
    }
}

/// Compresses `target` with `base` as zstd's prefix; `None` if the result would be longer than `target`.
fn compress(base: &[u8], target: &[u8]) -> Option<Vec<u8>> {
    // Copy both into one buffer to make the result deterministic: zstd's output depends on whether they are adjacent in memory.
    let both = [base, target].concat();
    let (base, target) = both.split_at(base.len());
    let mut context = CCtx::try_create()?;
    // Long-distance matching finds the unchanged parts of a placement table, whose two copies lie one document apart.
    context.set_parameter(CParameter::EnableLongDistanceMatching(true)).ok()?;
    context.set_parameter(CParameter::WindowLog(WINDOW_LOG)).ok()?;
    context.set_parameter(CParameter::ChecksumFlag(true)).ok()?;
    context.ref_prefix(base).ok()?;
    let mut frame = Vec::with_capacity(target.len());
    context.compress2(&mut frame, target).ok()?;
    Some(frame)
}

fn decompress(base: &[u8], frame: &[u8]) -> Option<Bytes> {
    let length = usize::try_from(get_frame_content_size(frame).ok()??).ok()?;
    let mut document = Vec::with_capacity((length <= PAYLOAD_BYTES_MAX).then_some(length)?);
    let mut context = DCtx::try_create()?;
    context.ref_prefix(base).ok()?;
    context.decompress(&mut document, frame).ok()?;
    Some(document.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topology::Edit;
    use crate::topology::tests::fixtures::{add, compact, settled};

    #[test]
    fn a_difference_omits_the_placement_and_fits_only_its_base() {
        let moving = compact(6, 512).after_proposal(&add(6..7, 100)).unwrap();
        let [base, target, other] =
            [&moving, &moving.after(&[Edit::Pause]).unwrap(), &settled(&moving)]
                .map(|topology| topology.to_document().unwrap());
        let update = encode(&base, &target);
        assert!(
            update.len() < 150 && target.len() > 10_000,
            "{} of {}",
            update.len(),
            target.len()
        );
        assert_eq!(apply(&base, &update).as_ref(), Ok(&target));
        assert_eq!(apply(&other, &update), Err(DocumentError::Damaged));
        assert_eq!(apply(&base, &update.slice(..update.len() - 1)), Err(DocumentError::Damaged));
        assert_eq!(apply(&other, &target).as_ref(), Ok(&target));
        assert!(encode(&base, &base).is_empty());
    }

    #[test]
    fn the_golden_difference_applies() {
        let base = Bytes::from_static(b"the owners of all partitions in epoch 1");
        let update = Bytes::from_static(
            b"\xff\x28\xb5\x2f\xfd\x24\x27\x3d\x00\x00\x08\x32\x01\x00\xd5\xa3\x80\x6b\x4a\x59\x7a",
        );
        assert_eq!(apply(&base, &update).unwrap(), "the owners of all partitions in epoch 2");
    }
}
