//! The reading half: the caller of `recv` reads the peer's lanes itself, with no task and no queue in between.
//!
//! 1. Accept lanes as the peer opens them, and read the version byte of each.
//! 2. Read the lanes that are ready (tracked by [`ReadySet`]), and split their chunks into frames (`assemble.rs`).
//! 3. After each header, reserve memory for the body before allocating it.
//! 4. Return the frames. While no caller receives, QUIC's flow control blocks the peer's writers.
//!
//! Invariants
//! - Partly received frames use at most [`COLLECTED_BYTES_MAX`]. A lane reserves the memory for a whole frame at once, so every
//!   started frame can be completed.
//! - A lane ends at a frame boundary or the connection is closed with [`CloseCode::Frame`].
//! - Data that was read but not yet returned stays buffered in its lane, so receiving is cancel safe.

use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Context, Poll, Wake, Waker, ready};

use atoll_protocol::frame::{Frame, FrameError, HEADER_BYTES};
use bytes::{Buf, Bytes};
use futures_util::task::AtomicWaker;
use quinn::{ConnectionError, ReadError, RecvStream};

use crate::close::CloseCode;
use crate::lanes::assemble::{Assembled, Assembler};
use crate::lanes::{COLLECTED_BYTES_MAX, LANE_VERSION, Link};
use crate::transport::LANES_MAX;

/// Maximum chunks per read, one per packet. Kept small because idle lanes also hold an array of this size.
const READ_CHUNKS: usize = 8;

/// The cached RTT is refreshed only once per this many stream reads, because a refresh takes the connection's lock.
const READS_PER_RTT_REFRESH: u32 = 8;

/// Maximum open incoming lanes. Equals the QUIC stream limit, so a peer cannot open more.
const LANES_READ_MAX: usize = 2 * LANES_MAX as usize;

/// The bit of [`ReadySet::bits`] that signals a newly opened lane. Each lower bit stands for one lane.
const OPENED: u32 = 1 << 31;

const _: () = assert!(LANES_READ_MAX < 31);

/// Whether the version byte of a lane is still to be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Preamble {
    Expected,
    Consumed,
}

/// Why a lane cannot be read any further.
#[derive(Debug, thiserror::Error)]
enum ReadEnd {
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error("lane version {got} is not supported (this side speaks {LANE_VERSION})")]
    Version { got: u8 },
    #[error("a lane ended within a frame")]
    Truncated,
    #[error("a lane was reset")]
    Reset,
    #[error("more than {LANES_READ_MAX} lanes are open")]
    TooMany,
    #[error("the connection is gone")]
    Gone,
}

/// The peer's lanes and their read state.
pub(crate) struct Inbound {
    ready_set: Arc<ReadySet>,
    /// Bit mask of the lanes that may have data to read. The `OPENED` bit means that a new lane may be waiting to be accepted.
    due: u32,
    /// Bit mask of the lanes that are waiting for memory for their next frame.
    without_room: u32,
    /// The next lane in round-robin order, which prevents starvation.
    turn: u32,
    /// The next lane that the peer opens; `None` once the connection has ended.
    opening: Option<Opening>,
    lanes: Vec<Option<Lane>>,
    room: usize,
    reads: u32,
}

/// A pending accept of the peer's next lane.
struct Opening {
    lane: Pin<Box<dyn Future<Output = Result<RecvStream, ConnectionError>> + Send>>,
    waker: Waker,
}

/// The set of ready lanes, and the task to wake. Each wake-up sets its lane's bit, so idle lanes are not polled.
#[derive(Default)]
struct ReadySet {
    bits: AtomicU32,
    receiver: AtomicWaker,
}

/// A waker that marks one lane as ready.
struct LaneWaker {
    ready_set: Arc<ReadySet>,
    bit: u32,
}

/// An incoming one-way stream of frames, with its buffered data and decoding state.
struct Lane {
    stream: RecvStream,
    waker: Waker,
    preamble: Preamble,
    assembler: Assembler,
    /// The chunks of the last read. Those in `at..filled` are not fully consumed.
    chunks: [Bytes; READ_CHUNKS],
    at: usize,
    filled: usize,
    /// Bytes that must still be reserved for the frame whose header was just read.
    wanted: Option<usize>,
    /// Bytes reserved for the frame being assembled.
    reserved: usize,
}

/// Why a lane stopped decoding frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DecodeStop {
    /// All buffered chunks are consumed.
    Incomplete,
    /// The requested number of frames is reached.
    Enough,
    /// The next frame would exceed the memory limit.
    NoRoom,
}

impl Inbound {
    /// Creates the reader for `quinn`. `first` is an already accepted lane whose version byte has been read.
    pub(crate) fn new(quinn: &quinn::Connection, first: Option<RecvStream>) -> Self {
        let ready_set = Arc::new(ReadySet::default());
        let waker = lane_waker(&ready_set, OPENED);
        let mut inbound = Self {
            opening: Some(Opening { lane: opening(quinn.clone()), waker }),
            ready_set,
            due: OPENED,
            without_room: 0,
            turn: 0,
            lanes: Vec::with_capacity(1),
            room: COLLECTED_BYTES_MAX,
            reads: 0,
        };
        if let Some(stream) = first {
            let added = inbound.add(stream, Preamble::Consumed);
            debug_assert!(added.is_ok(), "it is the first");
        }
        inbound
    }

    /// Appends 1 to `limit` received frames to `frames` and returns their number. Returns 0 once the connection has ended and no
    /// frames remain.
    pub(crate) fn poll_frames(
        &mut self,
        context: &mut Context<'_>,
        link: &Link,
        (frames, limit): (&mut Vec<Frame>, usize),
    ) -> Poll<usize> {
        let turn_taken = ready!(tokio::task::coop::poll_proceed(context));
        self.ready_set.receiver.register(context.waker());
        self.due |= self.ready_set.bits.swap(0, Ordering::Acquire);
        let before = frames.len();
        let until = before + limit.max(1);
        if let Err(broken) = self.fill(link, frames, until) {
            link.close(CloseCode::Frame, &broken.to_string());
            self.opening = None;
            self.lanes.clear();
        }
        let count = frames.len() - before;
        let is_over = self.opening.is_none() && self.lanes.iter().all(Option::is_none);
        if count == 0 && !is_over {
            return Poll::Pending;
        }
        turn_taken.made_progress();
        Poll::Ready(count)
    }

    /// Reads ready lanes until none is left or `frames` has `until` entries.
    fn fill(&mut self, link: &Link, frames: &mut Vec<Frame>, until: usize) -> Result<(), ReadEnd> {
        if self.due & OPENED != 0 {
            self.due &= !OPENED;
            self.accept(link)?;
        }
        while self.due != 0 && frames.len() < until {
            let at = (self.due.rotate_right(self.turn).trailing_zeros() + self.turn) % 32;
            self.turn = (at + 1) % 32;
            self.read(at, link, frames, until)?;
        }
        Ok(())
    }

    /// Accepts the lanes that the peer has opened.
    fn accept(&mut self, link: &Link) -> Result<(), ReadEnd> {
        while let Some(Opening { lane, waker }) = &mut self.opening {
            match lane.as_mut().poll(&mut Context::from_waker(waker)) {
                Poll::Pending => break,
                Poll::Ready(Err(_)) => self.opening = None,
                Poll::Ready(Ok(stream)) => {
                    *lane = opening(link.quinn.clone());
                    self.add(stream, Preamble::Expected)?;
                }
            }
        }
        Ok(())
    }

    fn add(&mut self, stream: RecvStream, preamble: Preamble) -> Result<(), ReadEnd> {
        let free = self.lanes.iter().position(Option::is_none).unwrap_or(self.lanes.len());
        if free >= LANES_READ_MAX {
            return Err(ReadEnd::TooMany);
        }
        let bit = 1 << free;
        let lane = Some(Lane::new(stream, preamble, lane_waker(&self.ready_set, bit)));
        match self.lanes.get_mut(free) {
            Some(slot) => *slot = lane,
            None => self.lanes.push(lane),
        }
        self.due |= bit;
        Ok(())
    }

    /// Decodes frames from the buffered chunks of lane `at`, then reads its stream once.
    fn read(
        &mut self,
        at: u32,
        link: &Link,
        frames: &mut Vec<Frame>,
        until: usize,
    ) -> Result<(), ReadEnd> {
        let bit = 1 << at;
        let slot = self.lanes.get_mut(at as usize);
        let Some(slot @ Some(_)) = slot else {
            // A stale wake-up for a lane that has ended.
            self.due &= !bit;
            return Ok(());
        };
        let lane = slot.as_mut().ok_or(ReadEnd::Gone)?;
        let before = frames.len();
        let cut = lane.cut(&mut self.room, frames, until)?;
        if frames.len() > before {
            // Completed frames have released memory, so retry the lanes that were waiting for it.
            self.due |= std::mem::take(&mut self.without_room);
        }
        match cut {
            DecodeStop::Enough => return Ok(()),
            DecodeStop::NoRoom => {
                self.due &= !bit;
                self.without_room |= bit;
                return Ok(());
            }
            DecodeStop::Incomplete => {}
        }
        match lane.read() {
            Poll::Pending => self.due &= !bit,
            Poll::Ready(Ok(true)) => {
                if self.reads.is_multiple_of(READS_PER_RTT_REFRESH) {
                    link.refresh_rtt();
                }
                self.reads = self.reads.wrapping_add(1);
            }
            Poll::Ready(Ok(false)) if !lane.is_between_frames() => return Err(ReadEnd::Truncated),
            Poll::Ready(Ok(false) | Err(ReadEnd::Gone)) => {
                self.room += lane.reserved;
                *slot = None;
                self.due &= !bit;
                self.due |= std::mem::take(&mut self.without_room);
            }
            Poll::Ready(Err(broken)) => return Err(broken),
        }
        Ok(())
    }
}

impl Lane {
    fn new(stream: RecvStream, preamble: Preamble, waker: Waker) -> Self {
        Self {
            stream,
            waker,
            preamble,
            assembler: Assembler::default(),
            chunks: std::array::from_fn(|_| Bytes::new()),
            at: 0,
            filled: 0,
            wanted: None,
            reserved: 0,
        }
    }

    /// Refills the chunks, which must all be consumed. Returns false at the end of the stream.
    fn read(&mut self) -> Poll<Result<bool, ReadEnd>> {
        debug_assert!(self.at == self.filled, "what was read is used up");
        let read = pin!(self.stream.read_chunks(&mut self.chunks));
        let filled = ready!(read.poll(&mut Context::from_waker(&self.waker)))?;
        (self.at, self.filled) = (0, filled.unwrap_or(0));
        Poll::Ready(Ok(filled.is_some()))
    }

    /// Decodes frames from the buffered chunks.
    fn cut(
        &mut self,
        room: &mut usize,
        frames: &mut Vec<Frame>,
        until: usize,
    ) -> Result<DecodeStop, ReadEnd> {
        let held = self.chunks.get_mut(..self.filled).unwrap_or_default();
        while let Some(chunk) = held.get_mut(self.at) {
            if self.preamble == Preamble::Expected && chunk.has_remaining() {
                check_version(chunk.get_u8())?;
                self.preamble = Preamble::Consumed;
            }
            loop {
                if frames.len() >= until {
                    return Ok(DecodeStop::Enough);
                }
                if let Some(wanted) = self.wanted {
                    let Some(left) = room.checked_sub(wanted) else {
                        return Ok(DecodeStop::NoRoom);
                    };
                    *room = left;
                    (self.wanted, self.reserved) = (None, wanted);
                }
                match self.assembler.advance(chunk)? {
                    Assembled::Incomplete => break,
                    Assembled::Announced(body) => self.wanted = Some(HEADER_BYTES + body),
                    Assembled::Complete(frame) => {
                        *room += std::mem::take(&mut self.reserved);
                        frames.push(frame);
                    }
                }
            }
            *chunk = Bytes::new();
            self.at += 1;
        }
        Ok(DecodeStop::Incomplete)
    }

    /// Whether the stream is at a frame boundary, which is the only place where the peer may end it.
    fn is_between_frames(&self) -> bool {
        self.preamble == Preamble::Consumed
            && self.wanted.is_none()
            && self.assembler.is_between_frames()
    }
}

impl Wake for LaneWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.ready_set.bits.fetch_or(self.bit, Ordering::Release);
        self.ready_set.receiver.wake();
    }
}

/// Creates a waker that sets `bit` in `ready_set` and wakes the receiver.
fn lane_waker(ready_set: &Arc<ReadySet>, bit: u32) -> Waker {
    Waker::from(Arc::new(LaneWaker { ready_set: Arc::clone(ready_set), bit }))
}

fn opening(
    quinn: quinn::Connection,
) -> Pin<Box<dyn Future<Output = Result<RecvStream, ConnectionError>> + Send>> {
    Box::pin(async move { quinn.accept_uni().await })
}

/// Reads the version byte of a lane; `None` when the lane or the connection ends before it.
pub(crate) async fn read_preamble(stream: &mut RecvStream) -> Option<u8> {
    let mut version = [0];
    stream.read_exact(&mut version).await.ok()?;
    let [version] = version;
    Some(version)
}

fn check_version(got: u8) -> Result<(), ReadEnd> {
    if got == LANE_VERSION { Ok(()) } else { Err(ReadEnd::Version { got }) }
}

impl From<ReadError> for ReadEnd {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Reset(_) => Self::Reset,
            ReadError::ConnectionLost(_)
            | ReadError::ClosedStream
            | ReadError::IllegalOrderedRead
            | ReadError::ZeroRttRejected => Self::Gone,
        }
    }
}
