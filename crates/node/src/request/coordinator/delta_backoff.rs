//! Tracks the keys whose records are sent whole for a while, because a receiver lacked the base version of a delta.
//!
//! Without this pause, the next deltas of a busy key would be rejected too, since their bases are still being resent.
//! It does not apply to a delta to the last sent record that no client waits for (`copies.rs`).

use std::collections::VecDeque;
use std::time::Duration;

use atoll_protocol::time::MonoTime;
use atoll_protocol::token::Token;
use parking_lot::Mutex;

use crate::store::replica::StoredKey;

/// How long a key is sent whole after a rejected delta. It exceeds the round trip of the deltas that are still in flight.
const BACKOFF: Duration = Duration::from_millis(500);

/// The maximum number of keys for which deltas are paused at the same time. They take a few KiB in total.
const KEYS_MAX: usize = 256;

#[derive(Default)]
pub(super) struct DeltaBackoff(Mutex<VecDeque<(Token, MonoTime)>>);

impl DeltaBackoff {
    pub(super) fn start(&self, key: &StoredKey, now: MonoTime) {
        let mut keys = self.0.lock();
        keys.push_front((key.token(), now));
        keys.truncate(KEYS_MAX);
    }

    pub(super) fn is_active(&self, key: &StoredKey, now: MonoTime) -> bool {
        let keys = self.0.lock();
        keys.iter()
            .take_while(|(_, since)| now.since(*since) < BACKOFF)
            .any(|(token, _)| *token == key.token())
    }
}
