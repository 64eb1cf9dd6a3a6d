//! Holds back the channels of a WAN connection until the congestion window has room; `congestion/allowance.rs` says why.
//!
//! Invariant: waiting channels take turns. Only a write that fits in one packet may skip the line.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quinn::{SendStream, WriteError};
use tokio::sync::Mutex;

use crate::congestion::allowance_of;
use crate::runtime::{SpawnerRuntime, timeout};

/// How often a writer that waits for its send budget checks whether the connection has closed, or has moved to a new network
/// path, which has its own budget.
const RECHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Makes the writers of a WAN connection's channels wait, in turn, until the congestion window has room.
#[derive(Debug)]
pub(crate) struct Gate {
    runtime: Arc<SpawnerRuntime>,
    turn: Mutex<()>,
}

impl Gate {
    pub(crate) fn new(runtime: Arc<SpawnerRuntime>) -> Self {
        Self { runtime, turn: Mutex::new(()) }
    }

    /// Writes `chunks` to `stream` as the window permits.
    pub(super) async fn write(
        &self,
        quinn: &quinn::Connection,
        stream: &mut SendStream,
        chunks: &mut [Bytes],
    ) -> Result<(), WriteError> {
        let mut remaining: u64 = chunks.iter().map(|chunk| chunk.len() as u64).sum();
        if allowance_of(quinn).is_none_or(|allowance| allowance.take_small(remaining)) {
            return stream.write_all_chunks(chunks).await;
        }
        let mut chunks = chunks.iter_mut().peekable();
        let mut slice = Vec::new();
        while remaining > 0 {
            let granted = self.acquire(quinn, remaining).await?;
            remaining -= granted;
            let mut room = usize::try_from(granted).unwrap_or(usize::MAX);
            while let Some(chunk) = chunks.next_if(|chunk| chunk.len() <= room) {
                room -= chunk.len();
                slice.push(std::mem::take(chunk));
            }
            slice.extend(chunks.peek_mut().filter(|_| room > 0).map(|chunk| chunk.split_to(room)));
            stream.write_all_chunks(&mut slice).await?;
            slice.clear();
        }
        Ok(())
    }

    /// Waits until the congestion window has room, and returns how many bytes may be written: 1 to `wanted`.
    async fn acquire(&self, quinn: &quinn::Connection, wanted: u64) -> Result<u64, WriteError> {
        let _turn = self.turn.lock().await;
        while let Some(allowance) = allowance_of(quinn) {
            let granted = allowance.take(wanted);
            if granted > 0 {
                return Ok(granted);
            }
            if let Some(reason) = quinn.close_reason() {
                return Err(reason.into());
            }
            timeout(&*self.runtime, RECHECK_INTERVAL, allowance.refilled()).await;
        }
        Ok(wanted)
    }
}
