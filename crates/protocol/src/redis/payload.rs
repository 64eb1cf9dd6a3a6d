//! Operations as the payload of a frame, in the format of [`codec`].

use bytes::{Buf, Bytes};

use super::{Operation, Step};
use crate::codec::{self, CodecError};

/// The variant tags of [`Operation::Single`] and [`Step::Command`], four bytes each.
const SINGLE_COMMAND: [u8; 8] = [0; 8];

/// Encodes `operations`.
///
/// # Errors
/// [`CodecError::TooLarge`] if they do not fit the payload of a frame.
pub fn encode_operations(operations: &[Operation]) -> Result<Bytes, CodecError> {
    codec::encode_payload_with_capacity(operations, operations.iter().map(Operation::size).sum())
}

/// Decodes the result of [`encode_operations`]. The operations may share the memory of `payload`.
///
/// # Errors
/// [`CodecError`] if `payload` is malformed.
pub fn decode_operations(payload: &Bytes) -> Result<Vec<Operation>, CodecError> {
    slice_commands(payload).map_or_else(|| codec::decode_payload(payload), Ok)
}

/// Decodes the usual payload, which has only single commands, without copying their words. Returns `None` for any other.
fn slice_commands(payload: &Bytes) -> Option<Vec<Operation>> {
    let mut rest: &[u8] = payload;
    let mut operations: Vec<Operation> = Vec::with_capacity(1);
    for _ in 0..take_length(&mut rest)? {
        rest = rest.strip_prefix(&SINGLE_COMMAND)?;
        let mut words: Vec<Bytes> = Vec::new();
        for _ in 0..take_length(&mut rest)? {
            let length = take_length(&mut rest)?;
            words.push(payload.slice_ref(rest.split_off(..length)?));
        }
        operations.push(Operation::Single(Step::Command(words)));
    }
    rest.is_empty().then_some(operations)
}

fn take_length(rest: &mut &[u8]) -> Option<usize> {
    usize::try_from(rest.try_get_u64_le().ok()?).ok()
}
