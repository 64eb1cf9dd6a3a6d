//! Lanes: long-lived one-way streams that carry frames back to back.
//!
//! Each side opens its own lanes and reads the peer's; a lost packet holds up one lane, not all. A stream per frame
//! would cost 3.3 µs of CPU a side more than a frame on a lane.
//!
//! ```text
//! offset size field
//!      0    1 version   LANE_VERSION
//!      1    … frames, back to back (frame.rs)
//! ```
//!
//! `writer.rs` has the tasks that empty our outboxes into our lanes, `reader.rs` reads the peer's lanes for the task that
//! receives, and `assemble.rs` cuts bytes into frames. `gate.rs` meters channels between datacenters. Here is what they share.
//!
//! Invariants
//! - Frames that are being collected take at most [`COLLECTED_BYTES_MAX`], outboxes at most [`OUTBOX_BYTES_MAX`] and what
//!   their small frames take ([`SMALL_FRAME_BYTES`]); what is not collected stays in QUIC's window.
//! - Any malformed byte closes the connection with [`CloseCode::Frame`] and the reason, and no other connection.
//! - Frames keep no order: bursts take turns on the lanes. A channel has a single lane, so its frames stay in order.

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
pub(crate) mod reader;
pub(crate) mod writer;

#[cfg(test)]
mod tests;

/// First byte of every lane.
pub(crate) const LANE_VERSION: u8 = 1;

/// Most bytes of frames that are being collected on one connection: one frame of the largest size, and 15 MiB beside it.
pub(crate) const COLLECTED_BYTES_MAX: usize = 32 * 1_024 * 1_024;

/// Most bytes that wait to be sent on one connection, over all lanes, in frames that are not small.
pub const OUTBOX_BYTES_MAX: usize = 32 * 1_024 * 1_024;

/// Frames up to so many bytes need a slot of the outbox and no room in bytes, so that a sender that sees a free slot can rely on
/// it. Twice 4 096 of them, in the outbox and with its writer, are 16 MiB.
pub const SMALL_FRAME_BYTES: usize = 2 * 1_024;

/// Payloads from this length on have lanes of their own: 45 packets, behind which nothing small should wait.
pub(crate) const LARGE_PAYLOAD_BYTES: usize = 64 * 1_024;

const _: () = assert!(HEADER_BYTES + META_BYTES_MAX + PAYLOAD_BYTES_MAX <= COLLECTED_BYTES_MAX);

/// What the handle and the tasks of one connection share.
#[derive(Debug)]
pub(crate) struct Link {
    /// quinn's side of it.
    pub(crate) quinn: quinn::Connection,
    /// Why this side closed it, if it did.
    pub(crate) local: OnceLock<CloseReason>,
    /// Bytes that still fit in the outboxes.
    pub(crate) outbox_room: Semaphore,
    /// Told when the writer has taken frames from the outbox of small frames, and when the connection ends.
    pub(crate) drained: AtomicWaker,
    /// What QUIC last said of the round trip.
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

    /// Asks QUIC for the round trip.
    fn look_at_rtt(&self) {
        self.rtt_nanos.store(nanos(self.quinn.rtt()), Ordering::Relaxed);
    }

    /// What it was at the last look.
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

    /// Nothing will be sent any more; no sender waits for room.
    fn end_sending(&self) {
        self.outbox_room.close();
        self.drained.wake();
    }
}

/// Room in bytes that a frame of this length takes in an outbox.
pub(crate) fn room_of(encoded_len: usize) -> usize {
    if encoded_len <= SMALL_FRAME_BYTES { 0 } else { encoded_len }
}

fn nanos(span: Duration) -> u64 {
    u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)
}

/// Opens a lane and says its version.
pub(crate) async fn open_lane(quinn: &quinn::Connection) -> Result<SendStream, WriteError> {
    let mut stream = quinn.open_uni().await?;
    stream.write_all(&[LANE_VERSION]).await?;
    Ok(stream)
}
