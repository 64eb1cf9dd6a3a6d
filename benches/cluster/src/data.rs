//! The data set of a benchmark: the keys of `loadgen`, with values that do not compress.
//!
//! The values of `loadgen load` are slices of one random block, so many of them compress well together. That would distort
//! the size of data directories, backups and moves.

use std::ops::Range;

use atoll_client::{Keyspace, Level};
use atoll_prng::Prng;
use tokio::task::JoinSet;

use crate::Failure;

/// What [`key`] puts before the number.
pub const KEY_PREFIX: &str = "user";

/// The key with this number, in the default format of `loadgen`.
pub fn key(number: u64) -> String {
    format!("{KEY_PREFIX}{number:012}")
}

/// A random value that no other key or version has.
pub fn value(number: u64, version: u32, bytes: usize) -> Vec<u8> {
    let mut prng = Prng::process_stream(1 + u64::from(version), number, 0);
    let mut value = vec![0; bytes];
    value.as_chunks_mut().0.fill_with(|| prng.bits().to_le_bytes());
    value
}

/// Writes the new `keys` at QUORUM, with `in_flight` puts at a time. It ends at the first failure.
pub async fn fill(
    keyspace: &Keyspace,
    keys: Range<u64>,
    value_bytes: usize,
    in_flight: usize,
) -> Result<(), Failure> {
    let mut writers = JoinSet::<Result<(), Failure>>::new();
    for first in keys.clone().take(in_flight) {
        let keyspace = keyspace.clone();
        let numbers = (first..keys.end).step_by(in_flight);
        writers.spawn(async move {
            for number in numbers {
                keyspace
                    .put(key(number), value(number, 0, value_bytes))
                    .level(Level::Quorum)
                    .await?;
            }
            Ok(())
        });
    }
    while let Some(result) = writers.join_next().await {
        result??;
    }
    Ok(())
}
