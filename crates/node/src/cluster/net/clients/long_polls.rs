//! The long polls of one client connection, which end when the client cancels them or disconnects.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

/// The polls in flight, by request ID. Each holds a request permit, which bounds their number.
#[derive(Default)]
pub(crate) struct LongPolls {
    closed: CancellationToken,
    waiting: Mutex<BTreeMap<u64, CancellationToken>>,
}

impl LongPolls {
    /// Registers a poll until [`end`](Self::end), and returns the token that tells it to stop.
    pub(crate) fn begin(&self, request: u64) -> CancellationToken {
        self.waiting.lock().entry(request).or_insert_with(|| self.closed.child_token()).clone()
    }

    /// Cancels and forgets a poll, if it is registered.
    pub(crate) fn end(&self, request: u64) {
        if let Some(token) = self.waiting.lock().remove(&request) {
            token.cancel();
        }
    }

    /// Cancels all polls, including later ones.
    pub(super) fn close(&self) {
        self.closed.cancel();
    }
}
