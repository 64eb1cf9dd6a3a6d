//! The engine's merge operator: joins records when they are read or compacted.
//!
//! Cost: nothing is copied if the newest record contains or supersedes all cells of the others.

use atoll_protocol::record::{Operand, Record};
use atoll_storage::{MergeError, MergeOperator};
use bytes::Bytes;

use crate::mutants::{Mutant, seeded_bug};

/// Joins encoded records.
#[derive(Clone, Copy, Debug)]
pub struct JoinRecords;

impl MergeOperator for JoinRecords {
    fn merge(
        &self,
        _key: &[u8],
        existing: Option<&Bytes>,
        operands: &[Bytes],
    ) -> Result<Bytes, MergeError> {
        let oldest_first = || existing.into_iter().chain(operands);
        if oldest_first().any(|entry| Operand::is_encoded(entry)) {
            return Operand::join(oldest_first())
                .map_err(|error| MergeError::new(error.to_string()));
        }
        // Start with the newest record. It usually covers the others, because its writer had read them, and then needs no copy.
        let mut newest_first = operands.iter().rev().chain(existing);
        let Some(newest) = newest_first.next() else {
            return Err(MergeError::new("nothing to merge"));
        };
        let mut joined = decoded(newest)?;
        let mut is_newest = true;
        for bytes in newest_first {
            let record = decoded(bytes)?;
            if seeded_bug(Mutant::MergeDropsSiblings) {
                is_newest = false;
                joined = [record, joined]
                    .into_iter()
                    .max_by_key(Record::timestamp_max)
                    .expect("two records");
                continue;
            }
            if joined.conflict() != record.conflict() {
                return Err(MergeError::new("records of one key differ in conflict mode"));
            }
            if !joined.absorbs(&record) {
                is_newest = false;
                joined.join(&record);
            }
        }
        Ok(if is_newest { newest.clone() } else { joined.encode() })
    }
}

fn decoded(bytes: &Bytes) -> Result<Record, MergeError> {
    Record::decode(bytes.clone()).map_err(|error| MergeError::new(error.to_string()))
}
