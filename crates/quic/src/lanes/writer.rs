//! The writing half: one task for small frames, and one each for large ones and for every channel, once they are used.
//!
//! 1. Wait for a frame. If other tasks are likely to add theirs, yield once ([`YieldPolicy`]). Then drain the outbox.
//! 2. Encode the frames into as few chunks as possible. Small payloads are coalesced, and large ones are not copied.
//! 3. Write the chunks to one lane in one call, and release their outbox space. The next burst uses the next lane.
//!
//! A burst on a single lane wakes the peer only once, and a lost packet stalls only that lane. Large frames use a separate lane
//! to avoid head-of-line blocking of small ones.
//!
//! While flow control blocks a write, the outbox fills up until `Connection::send` fails. Batching adapts to the load: the busier
//! the connection, the more frames share a write, and the fewer packets and wake-ups they cost.
//!
//! Invariants
//! - Outbox space is released only after QUIC has accepted the frames. No sender keeps waiting after the connection has ended.
//! - A lane is opened with its first frame.
//! - The writer takes at most the outbox's capacity at once, so memory stays bounded while senders refill the outbox.

use std::future::poll_fn;
use std::sync::Arc;

use atoll_protocol::burst::BURST_REQUESTS_MAX;
use atoll_protocol::frame::{Frame, HEADER_BYTES};
use bytes::{Bytes, BytesMut};
use quinn::{SendStream, WriteError};

use crate::close::CloseCode;
use crate::congestion::{Profile, profile_of};
use crate::lanes::gate::Gate;
use crate::lanes::outbox::{Drain, RETAINED_FRAMES};
use crate::lanes::{Link, open_lane, room_of};

/// Payloads up to this size are coalesced. Copying them (about 0.1 µs per KiB) is cheaper than a separate chunk in quinn's send
/// buffer.
const COALESCE_BYTES_MAX: usize = 4 * 1_024;

/// After this many consecutive writes of a single frame, the connection is assumed to carry one request at a time. The writer
/// then stops yielding to collect more frames.
const LONE_BURSTS_MIN: u64 = 32;

/// On a connection that carries one request at a time, the writer still yields once per this many writes, to notice when several
/// tasks start sending concurrently.
const LONE_BURSTS_PER_YIELD: u64 = 8;

/// Decides whether the writer yields, so that frames from other runnable tasks share the packet and the system call. A yield
/// makes the runtime poll for I/O, which is a wasted system call if no frame follows.
#[derive(Default)]
pub(super) struct YieldPolicy {
    /// The number of consecutive writes that contained only one frame.
    lone_bursts: u64,
}

impl YieldPolicy {
    /// Whether to let other tasks add frames before the `queued` ones are written. If at least half of `BURST_REQUESTS_MAX` are
    /// queued, they are sent immediately, so that the peer can process them while this side produces more.
    pub(super) fn should_yield(&self, queued: usize) -> bool {
        let is_lone = queued == 1
            && self.lone_bursts >= LONE_BURSTS_MIN
            && !self.lone_bursts.is_multiple_of(LONE_BURSTS_PER_YIELD);
        queued < BURST_REQUESTS_MAX / 2 && !is_lone
    }

    pub(super) fn on_burst(&mut self, frames: usize) {
        self.lone_bursts = if frames == 1 { self.lone_bursts + 1 } else { 0 };
    }
}

/// The writer task: sends the frames from `outbox` in bursts over `lanes`, until the connection ends.
pub(crate) async fn write_lanes(
    link: Arc<Link>,
    mut lanes: Vec<Option<SendStream>>,
    outbox: Drain,
    gate: Option<Arc<Gate>>,
) {
    let closed = link.quinn.closed();
    tokio::pin!(closed);
    let mut frames = Vec::new();
    let mut chunks = Vec::new();
    let mut turn = 0;
    let mut policy = YieldPolicy::default();
    let is_lan = profile_of(&link.quinn) == Profile::Lan;
    loop {
        let queued = tokio::select! {
            biased;
            queued = poll_fn(|context| outbox.poll_queued(context)) => queued,
            _ = &mut closed => break,
        };
        if policy.should_yield(queued) {
            tokio::task::yield_now().await;
        }
        outbox.take(&mut frames);
        // A WAN writer keeps yielding, because a shared packet saves more there than the system call costs.
        if is_lan {
            policy.on_burst(frames.len());
        }
        link.drained.wake();
        let room: usize = frames.iter().map(|frame| room_of(frame.encoded_len())).sum();
        encode(&mut frames, &mut chunks);
        frames.shrink_to(RETAINED_FRAMES);
        let Some(lane) = lanes.get_mut(turn) else { break };
        if let Err(problem) = write_chunks(&link.quinn, lane, &mut chunks, gate.as_deref()).await {
            if matches!(problem, WriteError::Stopped(_)) {
                link.close(CloseCode::Frame, "a lane was stopped by its reader");
            }
            break;
        }
        turn = (turn + 1) % lanes.len();
        chunks.clear();
        link.outbox_room.add_permits(room);
    }
    link.end_sending();
}

async fn write_chunks(
    quinn: &quinn::Connection,
    lane: &mut Option<SendStream>,
    chunks: &mut [Bytes],
    gate: Option<&Gate>,
) -> Result<(), WriteError> {
    let stream = match lane {
        Some(stream) => stream,
        None => lane.insert(open_lane(quinn).await?),
    };
    match gate {
        Some(gate) => gate.write(quinn, stream, chunks).await,
        None => stream.write_all_chunks(chunks).await,
    }
}

/// Encodes `frames` in order, appending to `chunks`; neighbours that are small share a chunk.
pub(crate) fn encode(frames: &mut Vec<Frame>, chunks: &mut Vec<Bytes>) {
    let copied = |frame: &Frame| match frame.payload.len() {
        large if large > COALESCE_BYTES_MAX => HEADER_BYTES + frame.meta.len(),
        _ => frame.encoded_len(),
    };
    let mut together = BytesMut::with_capacity(frames.iter().map(copied).sum());
    for frame in frames.drain(..) {
        together.extend_from_slice(&frame.encode_header());
        together.extend_from_slice(&frame.meta);
        if frame.payload.len() > COALESCE_BYTES_MAX {
            chunks.push(together.split().freeze());
            chunks.push(frame.payload);
        } else {
            together.extend_from_slice(&frame.payload);
        }
    }
    if !together.is_empty() {
        chunks.push(together.freeze());
    }
}
