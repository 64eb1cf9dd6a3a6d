//! Estimates how much of an unsorted value file is about to expire.

use super::file::ValueFile;
use super::verify::{RecordWalk, Section};
use crate::batch::operations;

/// Evenly spaced places at which a file is sampled.
const PLACES: u64 = 4;

/// The record bytes read at each sample position.
const PLACE_BYTES: u64 = 32 << 10;

/// Returns whether a value expires too soon to be worth rewriting.
pub(crate) type ExpiresSoon = dyn Fn(&bytes::Bytes) -> bool + Send + Sync;

impl ValueFile {
    /// The estimated bytes of the file that do not expire soon. Only values of at least `value_bytes_min` are sampled.
    pub(crate) fn lasting_bytes(&self, expires_soon: &ExpiresSoon, value_bytes_min: u64) -> u64 {
        let mut walk = RecordWalk::new(self.file(), self.file_id(), self.bytes());
        let mut read = 0;
        let mut sampled = 0;
        let mut expiring = 0;
        for place in 0..PLACES {
            walk.skip_to(self.bytes() / PLACES * place);
            let until = read + PLACE_BYTES;
            while read < until
                && let Ok(Some(section)) = walk.step()
            {
                let Section::Record { encoded, .. } = section else { continue };
                read += encoded.len() as u64;
                for operation in operations(encoded).flatten() {
                    let bytes = operation.value.len() as u64;
                    if bytes >= value_bytes_min {
                        sampled += bytes;
                        expiring += if expires_soon(&operation.value) { bytes } else { 0 };
                    }
                }
            }
        }
        if expiring == 0 {
            self.bytes()
        } else {
            self.bytes().saturating_mul(sampled - expiring) / read
        }
    }
}
