//! Stores encoded messages once for all their recipients. A chunk has the messages that left the outbox together.
//!
//! Invariant: a chunk exists exactly while a recipient waits for it.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::Publication;
use crate::codec;

/// Counts of messages that no recipient waits for any more.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finished {
    /// The total number of finished messages.
    pub messages: u64,
    /// The messages that were abandoned for at least one recipient.
    pub unconfirmed: u64,
}

#[derive(Debug, Default)]
pub(super) struct Chunks {
    chunks: BTreeMap<u64, Chunk>,
    bytes: usize,
    pub(super) finished: Finished,
}

#[derive(Debug)]
struct Chunk {
    payload: Bytes,
    messages: u64,
    bytes: usize,
    recipients: usize,
    is_given_up: bool,
}

impl Chunks {
    pub(super) fn insert(&mut self, number: u64, publications: &[Publication], recipients: usize) {
        let chunk = Chunk {
            payload: encode(publications),
            messages: publications.len() as u64,
            bytes: publications.iter().map(Publication::charged_bytes).sum(),
            recipients,
            is_given_up: false,
        };
        self.bytes += chunk.bytes;
        self.chunks.insert(number, chunk);
    }

    /// The payload of a batch that consists of these chunks.
    pub(super) fn payload(&self, numbers: &[u64]) -> Bytes {
        if let [only] = numbers {
            return self.get(*only).payload.clone();
        }
        encode(
            &numbers
                .iter()
                .flat_map(|number| {
                    codec::decode_payload::<Vec<Publication>>(&self.get(*number).payload)
                        .expect("this node encoded it")
                })
                .collect::<Vec<_>>(),
        )
    }

    /// Records that one recipient no longer waits for a chunk.
    pub(super) fn release(&mut self, number: u64) {
        let chunk = self.chunks.get_mut(&number).expect("a recipient waits for it");
        chunk.recipients -= 1;
        if chunk.recipients == 0 {
            self.bytes -= chunk.bytes;
            self.finished.messages += chunk.messages;
            self.finished.unconfirmed += if chunk.is_given_up { chunk.messages } else { 0 };
            self.chunks.remove(&number);
        }
    }

    /// Like `release`, for a recipient that may not have received the chunk.
    pub(super) fn give_up(&mut self, number: u64) {
        self.chunks.entry(number).and_modify(|chunk| chunk.is_given_up = true);
        self.release(number);
    }

    /// The bytes that all chunks count against memory limits.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn bytes_of(&self, number: u64) -> usize {
        self.get(number).bytes
    }

    fn get(&self, number: u64) -> &Chunk {
        self.chunks.get(&number).expect("a recipient waits for it")
    }
}

fn encode(publications: &[Publication]) -> Bytes {
    codec::encode_payload(&publications).expect("a batch fits a frame")
}
