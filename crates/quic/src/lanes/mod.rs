//! Lanes: long-lived one-way streams that carry frames back to back.
//!
//! Each side opens its own lanes and reads the peer's. A lost packet stalls only one lane. Opening a stream per frame instead
//! would cost each side an extra 3.3 µs of CPU time per frame.
//!
//! ```text
//! offset size field
//!      0    1 version   LANE_VERSION
//!      1    … frames, back to back (frame.rs)
//! ```
//!
//! `writer.rs` drains the outboxes (`outbox.rs`) into our lanes, `reader.rs` reads the peer's lanes in the receiving task, and
//! `assemble.rs` splits bytes into frames. `gate.rs` meters channels between datacenters. This module holds their shared state.
//!
//! Invariants
//! - Partly received frames use at most [`COLLECTED_BYTES_MAX`]; further data stays in QUIC's receive window. Outboxes hold at
//!   most [`OUTBOX_BYTES_MAX`], not counting small frames ([`SMALL_FRAME_BYTES`]).
//! - Any malformed byte closes the connection with [`CloseCode::Frame`] and the reason, and no other connection.
//! - Frames are unordered, because bursts use the lanes round-robin. A channel has a single lane, so its frames stay in order.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use atoll_protocol::frame::HEADER_BYTES;
use atoll_protocol::limits::{META_BYTES_MAX, PAYLOAD_BYTES_MAX};
use futures_util::task::AtomicWaker;
use quinn::{SendStream, WriteError};
use tokio::sync::Semaphore;

use crate::close::{CloseCode, CloseReason, clip};

mod assemble;
pub(crate) mod gate;
pub(crate) mod outbox;
pub(crate) mod reader;
pub(crate) mod writer;

#[cfg(test)]
mod tests;

/// The format version, sent as the first byte of every lane.
pub(crate) const LANE_VERSION: u8 = 1;

/// Memory limit for partly received frames, per connection: one frame of the maximum size, plus 15 MiB.
pub(crate) const COLLECTED_BYTES_MAX: usize = 32 * 1_024 * 1_024;

/// Maximum bytes queued in all outboxes of a connection, not counting small frames.
pub const OUTBOX_BYTES_MAX: usize = 32 * 1_024 * 1_024;

/// Frames up to this size do not count towards the byte limit of the send queues, so one can always be queued if a slot is free.
/// Their memory is still bounded: 4 096 in a queue and 4 096 held by its writer total 16 MiB.
pub const SMALL_FRAME_BYTES: usize = 2 * 1_024;

/// Payloads of at least this size (45 packets) use a separate lane, so that they do not delay small frames.
pub(crate) const LARGE_PAYLOAD_BYTES: usize = 64 * 1_024;

const _: () = assert!(HEADER_BYTES + META_BYTES_MAX + PAYLOAD_BYTES_MAX <= COLLECTED_BYTES_MAX);

/// State shared by a connection's handles and tasks.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) quinn: quinn::Connection,
    /// The close reason, if this side closed the connection.
    pub(crate) local: OnceLock<CloseReason>,
    /// Bytes that still fit in the outboxes.
    pub(crate) outbox_room: Semaphore,
    /// Woken when a writer has taken frames from its outbox, and when the connection ends.
    pub(crate) drained: AtomicWaker,
    /// A cached copy of QUIC's RTT estimate.
    rtt_nanos: AtomicU64,
}

impl Link {
    pub(crate) fn new(quinn: quinn::Connection) -> Self {
        let rtt_nanos = AtomicU64::new(nanos(quinn.rtt()));
        Self {
            quinn,
            rtt_nanos,
            local: OnceLock::new(),
            outbox_room: Semaphore::new(OUTBOX_BYTES_MAX),
            drained: AtomicWaker::new(),
        }
    }

    /// Refreshes the cached RTT estimate.
    fn refresh_rtt(&self) {
        self.rtt_nanos.store(nanos(self.quinn.rtt()), Ordering::Relaxed);
    }

    /// The cached RTT estimate.
    #[inline]
    pub(crate) fn rtt(&self) -> Duration {
        Duration::from_nanos(self.rtt_nanos.load(Ordering::Relaxed))
    }

    /// Closes the connection; the first call decides the code and the reason.
    pub(crate) fn close(&self, code: CloseCode, reason: &str) {
        if self.local.set(CloseReason::local(code, reason)).is_ok() {
            self.quinn.close(code.to_varint(), clip(reason).as_bytes());
        }
        self.end_sending();
    }

    /// Rejects further sends, and wakes the senders that are waiting for outbox space.
    fn end_sending(&self) {
        self.outbox_room.close();
        self.drained.wake();
    }
}

/// The bytes that a frame of this length counts against the outbox limit.
pub(crate) fn room_of(encoded_len: usize) -> usize {
    if encoded_len <= SMALL_FRAME_BYTES { 0 } else { encoded_len }
}

fn nanos(span: Duration) -> u64 {
    u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)
}

/// Opens a lane and writes its version byte.
pub(crate) async fn open_lane(quinn: &quinn::Connection) -> Result<SendStream, WriteError> {
    let mut stream = quinn.open_uni().await?;
    stream.write_all(&[LANE_VERSION]).await?;
    Ok(stream)
}
