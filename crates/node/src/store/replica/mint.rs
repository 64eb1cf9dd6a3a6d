//! Minting: adds a put to the local record as a new cell with a fresh dot.
//!
//! Does no I/O: the stripe passes in the local record and the counter to advance.

use std::time::Duration;

use atoll_protocol::ids::Incarnation;
use atoll_protocol::keyspace::Conflict;
use atoll_protocol::limits::{SIBLINGS_MAX, VERSION_ENTRIES_MAX};
use atoll_protocol::record::{Cell, CellBody, Record};
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::topology::ClusterVersion;
use atoll_protocol::types::{RequestHorizon, portable, replacement};
use atoll_protocol::version::{Context, Dot, Timestamp, is_of_life};
use atoll_protocol::wire::Failure;

use crate::mutants::{Mutant, seeded_bug};

/// How far a context may be ahead of this replica's counter. A rolled-back data directory loses at most a few years of writes
/// (2^40 writes at 10,000 per second take 3.5 years).
const ROLLBACK_COUNTERS_MAX: u64 = 1 << 40;

/// How far a context's timestamp may be ahead of the local clock. It may be further ahead if a stored record is too, because a
/// node's clock may have been wrong when that record was written.
pub const CLOCK_AHEAD_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// A put, as the coordinator hands it to its own replica.
#[derive(Clone, Debug)]
pub struct MintRequest {
    /// How concurrent writes of the keyspace are resolved.
    pub conflict: Conflict,
    /// Value or tombstone.
    pub body: CellBody,
    /// The versions that the client has seen; empty for a put without a prior read.
    pub context: Context,
    /// When the value expires.
    pub expiry: Option<Expiry>,
    /// When the client stops waiting; a request that is dequeued later is dropped.
    pub deadline: MonoTime,
}

/// When a value expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expiry {
    /// A TTL, counted from the time of minting.
    After(Duration),
    /// An absolute time, which may be in the past.
    At(WallTime),
    /// An absolute time, or the expiry of a value that the put replaces, whichever is later.
    AtLeast(WallTime),
}

/// Why nothing was minted. Nothing was written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MintError {
    /// The key has too many siblings, and the context covers none of them.
    #[error("too many siblings: {siblings}")]
    TooManySiblings {
        /// Live cells of the key.
        siblings: u16,
    },
    /// The context names writes that cannot have happened in this cluster.
    #[error("{detail}")]
    Context {
        /// Why the context is invalid.
        detail: String,
    },
    /// The deadline passed while the request waited.
    #[error("the deadline passed before the write began")]
    Expired,
    /// The write includes an edit whose request ID has expired, or may have been forgotten.
    #[error("a request ID expired before the write began")]
    RequestExpired,
    /// The put cannot replace the value of a merged key.
    #[error("{0}")]
    NotReplaced(Box<Failure>),
    /// The local record cannot be read, or the disk rejects writes.
    #[error("{detail}")]
    Storage {
        /// The storage error message.
        detail: String,
    },
}

/// Whether the counters that others have seen are consistent with this replica's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CounterHistory {
    /// Neither the record nor the context has a counter of this incarnation that this replica has not minted.
    Consistent,
    /// The record or the context has a counter of this incarnation that this replica has not reached, so its data directory was
    /// rolled back.
    RolledBack,
}

/// When a cell is minted.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct MintTime {
    pub(super) now: WallTime,
    /// An exclusive lower bound for the cell's timestamp, regardless of the clock.
    pub(super) later_than: Timestamp,
    /// How long `later_than` has been the timestamp of the purge frontier.
    pub(super) frontier_age: Duration,
}

/// Adds a cell to `record` under the partition's next dot, and advances `counter`. The dot's incarnation is the node's base
/// incarnation `life` or one derived from it; they all share the counter.
pub(super) fn mint(
    record: &mut Record,
    request: &MintRequest,
    life: Incarnation,
    counter: &mut u64,
    time: MintTime,
) -> Result<CounterHistory, MintError> {
    check_siblings(record, &request.context)?;
    check_context(&request.context, life, *counter)?;
    let timestamp = timestamp(record, request, time)?;
    let horizon = RequestHorizon::new(time.later_than, time.frontier_age);
    if !horizon.admits(&request.body, timestamp, time.now) {
        return Err(MintError::RequestExpired);
    }
    add_cell(record, request, life, counter, timestamp, time.now)
}

/// Like [`mint`], for a merged key. A plain put or delete replaces the whole of `record`, and cancels its additions.
pub(super) fn mint_mergeable(
    version: ClusterVersion,
    record: &mut Record,
    request: &MintRequest,
    life: Incarnation,
    counter: &mut u64,
    time: MintTime,
) -> Result<CounterHistory, MintError> {
    if request.body.is_mergeable() {
        return mint(record, request, life, counter, time);
    }
    check_context(&request.context, life, *counter)?;
    // Compute the timestamp before the context is replaced below: the client's own context decides whether a backfill (a put that
    // restores a missing value) is still allowed.
    let timestamp: Timestamp = timestamp(record, request, time)?;
    let expires_at: Option<WallTime> = expiry_of(record, request, time.now);
    let (body, context) =
        replacement(version, record, (&request.body, expires_at), &request.context, time.now)
            .map_err(|failure| MintError::NotReplaced(Box::new(failure)))?;
    let request = MintRequest { body, context, expiry: expires_at.map(Expiry::At), ..*request };
    add_cell(record, &request, life, counter, timestamp, time.now)
}

fn add_cell(
    record: &mut Record,
    request: &MintRequest,
    life: Incarnation,
    counter: &mut u64,
    timestamp: Timestamp,
    now: WallTime,
) -> Result<CounterHistory, MintError> {
    let incarnation: Option<Incarnation> = if request.body.is_mergeable() {
        record.informed_actor(life, &request.context)
    } else {
        record.actor_of(life, &request.context)
    };
    let incarnation = incarnation.ok_or_else(|| too_many(record))?;
    let seen = highest_counter(life, record.counters())
        .max(highest_counter(life, request.context.entries()));
    let history = if seen > *counter {
        *counter = seen;
        CounterHistory::RolledBack
    } else {
        CounterHistory::Consistent
    };
    *counter += 1;
    let cell =
        Cell { timestamp, expires_at: expiry_of(record, request, now), body: request.body.clone() };
    record.apply_put(Dot { incarnation, counter: *counter }, cell, &request.context);
    if record.incarnation_count() > VERSION_ENTRIES_MAX {
        let detail = format!("the context names more than {VERSION_ENTRIES_MAX} writers");
        return Err(MintError::Context { detail });
    }
    Ok(history)
}

/// When the value that `request` adds to `record` expires; `None` means never.
fn expiry_of(record: &Record, request: &MintRequest, now: WallTime) -> Option<WallTime> {
    let at: WallTime = match request.expiry? {
        Expiry::After(ttl) => return Some(now.after(ttl)),
        Expiry::At(at) => at,
        Expiry::AtLeast(at) => latest_expiry(record, &request.context, at, now)?,
    };
    // A record encodes "never expires" as 0, so the earliest usable expiry time is 1.
    Some(at.max(WallTime::from_micros(1)))
}

/// The latest of `at` and the expiries of the values that a put with `context` replaces; `None` if one of them is permanent.
///
/// A replica that is behind the context may hold values that were overwritten before the client's read. Their expiry must not return.
fn latest_expiry(
    record: &Record,
    context: &Context,
    at: WallTime,
    now: WallTime,
) -> Option<WallTime> {
    let later = |latest: WallTime, cell: &Cell| cell.expires_at.map(|own| own.max(latest));
    let is_current = record.has_seen(context);
    if record.is_mergeable() {
        let merged = portable(record, now);
        return merged.iter().filter(|_| is_current).map(|(_, cell)| cell).try_fold(at, later);
    }
    record
        .values(now)
        .filter(|(dot, _)| record.conflict() == Conflict::Lww || context.covers(*dot))
        .map(|(_, cell)| cell)
        .filter(|cell| is_current || cell.timestamp == context.timestamp())
        .try_fold(at, later)
}

fn timestamp(
    record: &Record,
    request: &MintRequest,
    time: MintTime,
) -> Result<Timestamp, MintError> {
    let MintRequest { body, context, .. } = request;
    let seen = seen_timestamp(record, context, time)?;
    if context.is_backfill() && !seeded_bug(Mutant::BackfillUsesClock) {
        let timestamp = record.backfill_timestamp(body, context, time.later_than);
        let detail = "the key has been written since it was read".to_owned();
        return timestamp
            .filter(|_| context.timestamp() <= seen)
            .ok_or(MintError::Context { detail });
    }
    Ok(timestamp_of_copy(record, request, time)
        .unwrap_or_else(|| record.write_timestamp(time.now, seen)))
}

/// The timestamp for a put that only changes the expiry of an `lww` value; `None` for any other put. It is as close as possible
/// to the timestamp of the value that was read, so that any newer value wins over this copy.
fn timestamp_of_copy(record: &Record, request: &MintRequest, time: MintTime) -> Option<Timestamp> {
    if record.conflict() != Conflict::Lww || !request.body.is_expiry_change() {
        return None;
    }
    let read = request.context.timestamp();
    let is_outdated = record.timestamp_max() > read;
    Some(if is_outdated { read } else { Timestamp(read.max(time.later_than).0.saturating_add(1)) })
}

/// Rejects a context whose counter is implausibly far ahead of this replica's. Contexts are not signed, so without this check a
/// forged one could exhaust the counter.
fn check_context(context: &Context, life: Incarnation, counter: u64) -> Result<(), MintError> {
    let seen = highest_counter(life, context.entries());
    if seen.saturating_sub(counter) > ROLLBACK_COUNTERS_MAX {
        let detail = "the context names a write that this node cannot have made".to_owned();
        return Err(MintError::Context { detail });
    }
    Ok(())
}

/// The timestamp that the new write must exceed. A context that a client made up must not push it into the far future; stored
/// timestamps are trusted.
fn seen_timestamp(
    record: &Record,
    context: &Context,
    MintTime { now, later_than, .. }: MintTime,
) -> Result<Timestamp, MintError> {
    let stored = record.timestamp_max().max(later_than);
    let mut bound = Timestamp(now.after(CLOCK_AHEAD_MAX).as_micros());
    if !seeded_bug(Mutant::StoredTimestampRefused) {
        bound = bound.max(stored);
    }
    if context.timestamp() <= bound {
        return Ok(stored.max(context.timestamp()));
    }
    match record.conflict() {
        // Timestamps do not decide which siblings are kept, so the context's implausible timestamp can be ignored.
        Conflict::Siblings if !seeded_bug(Mutant::StoredTimestampRefused) => Ok(stored),
        Conflict::Siblings | Conflict::Lww => {
            let detail = format!(
                "the context is from more than {CLOCK_AHEAD_MAX:?} in the future, and no replica holds such a write; use \
                 the context of a new get"
            );
            Err(MintError::Context { detail })
        }
    }
}

/// A put may leave at most `SIBLINGS_MAX` live cells, unless it leaves fewer than there were.
fn check_siblings(record: &Record, context: &Context) -> Result<(), MintError> {
    if record.conflict() == Conflict::Lww {
        return Ok(());
    }
    let before = record.sibling_count();
    let covered = record.cells().filter(|(dot, _)| context.covers(*dot)).count();
    let is_over = before - covered + 1 > SIBLINGS_MAX && covered <= 1;
    if is_over && !seeded_bug(Mutant::SiblingsUnbounded) {
        return Err(too_many(record));
    }
    Ok(())
}

fn too_many(record: &Record) -> MintError {
    let siblings = u16::try_from(record.sibling_count()).unwrap_or(u16::MAX);
    MintError::TooManySiblings { siblings }
}

/// The highest counter in `seen` of the incarnation `life` and those derived from it.
fn highest_counter(life: Incarnation, seen: impl Iterator<Item = (Incarnation, u64)>) -> u64 {
    let own = seen.filter(|(incarnation, _)| is_of_life(*incarnation, life));
    own.map(|(_, counter)| counter).max().unwrap_or(0)
}
