//! The share of one connection or peer, and its reservations.

use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicU32, AtomicUsize};
use std::time::Duration;

use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::limits::{Limit, PAYLOAD_BYTES_MAX, RECORD_BYTES_MAX_CEILING};
use atoll_protocol::time::MonoTime;
use atoll_protocol::wire::Failure;
use bytes::Bytes;

use super::SMALL_BYTES;
use super::pool::Pool;
use crate::mutants::{Mutant, seeded_bug};
use crate::runtime::env::Env;

/// Keys and pages, each from this datacenter and from others. Reads wait only for those of their own lane.
const LANES: usize = 4;

/// A lane may hold one part in this many of what remains free: alone, a fifth of the pool.
const LANE_DIVISOR: usize = 4;

/// It may also hold only this multiple of what its reader may still add to an outbox: alone, four fifths.
const OUTBOX_FACTOR: usize = 4;

/// The readers of one client name may hold this multiple of what remains free: two thirds of the pool.
const NAME_FACTOR: usize = 2;

/// The same for a lane that holds nothing, so that stalled connections do not lock out the others of their name.
const IDLE_NAME_FACTOR: usize = 8;

/// The size estimates of a reader. Keyspaces whose IDs are equal modulo half of this number share theirs.
const ESTIMATES: usize = 64;

/// The failure of a read that found no room in time.
const NO_ROOM: Failure =
    Failure::Overloaded { what: Limit::ReadMemory, retry_after: Duration::from_millis(100) };

/// A connection or peer that reads.
pub(crate) struct Reader {
    pool: Arc<Pool>,
    lanes: [Lane; LANES],
    held_by_name: Arc<AtomicUsize>,
    /// Moving averages of the replies' sizes; 0 before the first reply.
    estimates: [AtomicU32; ESTIMATES],
}

#[derive(Default)]
struct Lane {
    held: AtomicUsize,
    /// Held by the first read that waits.
    queue: tokio::sync::Mutex<()>,
}

/// The reads of one gateway connection that wait for memory.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct ReadQueue([tokio::sync::Mutex<()>; LANES]);

/// Reads whose replies probably have similar sizes.
#[derive(Clone, Copy)]
pub(crate) struct ReadKind {
    index: usize,
    is_remote: bool,
    /// The estimate before the first reply.
    first_bytes: usize,
    /// The size of an earlier result of this very read.
    known_bytes: usize,
}

/// The memory of one read; returned on drop.
pub(crate) struct Reservation {
    reader: Arc<Reader>,
    kind: ReadKind,
    bytes: usize,
}

struct ReservedBytes {
    bytes: Bytes,
    _reservation: Reservation,
}

impl ReadKind {
    /// The read of one key.
    pub(crate) fn key(keyspace: &Keyspace) -> Self {
        Self { first_bytes: keyspace.record_bytes_max as usize, ..Self::any_key(keyspace.id) }
    }

    /// The same, if the keyspace's size limit is not known.
    pub(crate) fn any_key(keyspace: KeyspaceId) -> Self {
        let index = usize::from(keyspace.0.to_le_bytes()[0]) * 2 % ESTIMATES;
        Self { index, is_remote: false, first_bytes: RECORD_BYTES_MAX_CEILING, known_bytes: 0 }
    }

    /// A page of a scan or feed.
    pub(crate) fn page(keyspace: KeyspaceId) -> Self {
        let key = Self::any_key(keyspace);
        Self { index: key.index + 1, ..key }
    }

    /// The same for a read that waits for another datacenter.
    pub(crate) fn remote(self) -> Self {
        Self { is_remote: true, ..self }
    }

    /// The repetition of a read whose result had `bytes`.
    pub(crate) fn at_least(self, bytes: usize) -> Self {
        Self { known_bytes: bytes, ..self }
    }

    fn lane_in<T>(self, lanes: &[T; LANES]) -> &T {
        lanes.get(self.index % 2 * 2 + usize::from(self.is_remote)).expect("every kind has a lane")
    }
}

impl Reader {
    pub(super) fn new(pool: &Arc<Pool>) -> Arc<Self> {
        Self::with_name(pool, Arc::default())
    }

    /// Another reader of the same client name.
    pub(crate) fn sibling(&self) -> Arc<Self> {
        Self::with_name(&self.pool, self.held_by_name.clone())
    }

    fn with_name(pool: &Arc<Pool>, held_by_name: Arc<AtomicUsize>) -> Arc<Self> {
        let estimates = [const { AtomicU32::new(0) }; ESTIMATES];
        Arc::new(Self { pool: pool.clone(), lanes: Default::default(), held_by_name, estimates })
    }

    pub(super) fn is_in_use(self: &Arc<Self>) -> bool {
        Arc::strong_count(self) > 1 || Arc::strong_count(&self.held_by_name) > 1
    }

    /// Reserves memory for a read, unless it has to wait.
    pub(crate) fn try_reserve(self: &Arc<Self>, kind: ReadKind) -> Option<Reservation> {
        let bytes = self.expected(kind);
        (bytes <= SMALL_BYTES
            || kind.lane_in(&self.lanes).queue.try_lock().is_ok() && self.has_room(kind))
        .then(|| self.take(kind, bytes))
    }

    /// Waits for memory, in the order of arrival. Fails while a quarter of the time is left, which the read itself needs.
    pub(crate) async fn reserve(
        self: &Arc<Self>,
        env: &Env,
        kind: ReadKind,
        deadline: MonoTime,
    ) -> Result<Reservation, Failure> {
        self.reserve_in(&ReadQueue::default(), env, kind, deadline).await
    }

    /// The same for one of several connections that share this reader. They take turns.
    pub(crate) async fn reserve_in(
        self: &Arc<Self>,
        connection: &ReadQueue,
        env: &Env,
        kind: ReadKind,
        deadline: MonoTime,
    ) -> Result<Reservation, Failure> {
        if let Some(reservation) = self.try_reserve(kind) {
            return Ok(reservation);
        }
        let _waiting = self.pool.begin_wait().ok_or(NO_ROOM)?;
        let in_turn = async {
            let _turn = kind.lane_in(&connection.0).lock().await;
            let _first = kind.lane_in(&self.lanes).queue.lock().await;
            loop {
                let (freed, bytes) = (self.pool.freed.notified(), self.expected(kind));
                if bytes <= SMALL_BYTES || self.has_room(kind) {
                    return self.take(kind, bytes);
                }
                freed.await;
            }
        };
        let now: MonoTime = env.mono();
        Box::pin(env.until(now.after(deadline.since(now) / 4 * 3), in_turn)).await.ok_or(NO_ROOM)
    }

    /// Runs `read` once there is memory for it, and again if its result, whose bytes `size` counts, does not fit.
    pub(crate) async fn read<T, F: Future<Output = Result<T, Failure>>>(
        self: &Arc<Self>,
        env: &Env,
        mut kind: ReadKind,
        deadline: MonoTime,
        read: impl Fn() -> F,
        size: fn(&T) -> usize,
    ) -> Result<(T, Reservation), Failure> {
        loop {
            let mut reservation: Reservation = self.reserve(env, kind, deadline).await?;
            let result: T = read().await?;
            if reservation.settle(size(&result)) {
                return Ok((result, reservation));
            }
            kind = kind.at_least(size(&result));
        }
    }

    /// Reserves `bytes`, even if there is no room.
    pub(crate) fn take(self: &Arc<Self>, kind: ReadKind, bytes: usize) -> Reservation {
        let mut reservation = Reservation { reader: self.clone(), kind, bytes: 0 };
        reservation.resize(bytes);
        reservation
    }

    /// Whether the lane of `kind` is within its share. All lanes take about half of a connection's outbox, so that more replies fit.
    pub(crate) fn has_room(&self, kind: ReadKind) -> bool {
        let (free, held) = (self.pool.free(), kind.lane_in(&self.lanes).held.load(SeqCst));
        if seeded_bug(Mutant::ReaderTakesAllMemory) {
            return free > 0;
        }
        let factor = if held == 0 { IDLE_NAME_FACTOR } else { NAME_FACTOR };
        let all = self.lanes.iter().map(|lane| lane.held.load(SeqCst)).sum();
        held <= (free / LANE_DIVISOR).min(PAYLOAD_BYTES_MAX.saturating_sub(all) * OUTBOX_FACTOR)
            && self.held_by_name.load(SeqCst) < free * factor
    }

    fn expected(&self, kind: ReadKind) -> usize {
        match self.estimate(kind).load(Relaxed) {
            _ if kind.known_bytes > 0 => kind.known_bytes,
            0 => kind.first_bytes,
            average => (average as usize).max(self.pool.reservation_min(kind.first_bytes)),
        }
    }

    fn estimate(&self, kind: ReadKind) -> &AtomicU32 {
        self.estimates.get(kind.index).expect("every kind has an estimate")
    }
}

impl Reservation {
    /// Takes the size of the result. Returns false if that is over twice the reserved size and has no room, so it must be dropped.
    pub(crate) fn settle(&mut self, bytes: usize) -> bool {
        let estimate: &AtomicU32 = self.reader.estimate(self.kind);
        let old = estimate.load(Relaxed) as usize;
        // Small reads do not write, so that threads do not contend for the estimate.
        if old == 0 || old.max(bytes) > SMALL_BYTES {
            let average = if old == 0 { bytes.max(1) } else { (old * 3 + bytes) / 4 };
            estimate.store(u32::try_from(average).unwrap_or(u32::MAX), Relaxed);
        }
        let fits = bytes <= SMALL_BYTES.max(self.bytes * 2) || self.reader.has_room(self.kind);
        self.resize(if fits { bytes } else { 0 });
        fits
    }

    /// Counts `payload` until its last part has been dropped.
    pub(crate) fn attach(mut self, payload: Bytes) -> Bytes {
        self.resize(payload.len());
        match self.bytes {
            0 => payload,
            _ => Bytes::from_owner(ReservedBytes { bytes: payload, _reservation: self }),
        }
    }

    fn resize(&mut self, bytes: usize) {
        let Reader { pool, lanes, held_by_name, .. } = &*self.reader;
        let held = &self.kind.lane_in(lanes).held;
        let bytes = if bytes > SMALL_BYTES { bytes } else { 0 };
        let before = std::mem::replace(&mut self.bytes, bytes);
        if bytes > before {
            held.fetch_add(bytes - before, SeqCst);
            held_by_name.fetch_add(bytes - before, SeqCst);
            pool.take(bytes - before);
        } else if bytes < before {
            held.fetch_sub(before - bytes, SeqCst);
            held_by_name.fetch_sub(before - bytes, SeqCst);
            pool.give_back(before - bytes);
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.resize(0);
    }
}

impl AsRef<[u8]> for ReservedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
