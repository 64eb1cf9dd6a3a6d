//! Reads one page of a keyspace's feed, and converts its states to the entries of a backup.

use atoll_protocol::feed::{FeedPage, FeedPart, FeedStart, FeedState, PartKeys, ReadFeed};
use atoll_protocol::ids::{Name, ReaderId};
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::quorum::Level;
use atoll_protocol::record::ValueType;
use atoll_protocol::time::WallTime;
use atoll_protocol::version::{Context, Timestamp};
use atoll_protocol::wire::{ErrorCode, Failure, Invalid};
use bytes::Bytes;

use crate::cluster::{Cluster, SendError};
use crate::error::Error;
use crate::format::Entry;
use crate::rate::RateLimiter;
use crate::reader::Reader;
use crate::record::{Record, Value, Values};

/// The keys in a page of a serial keyspace: the most that a node lists. Each page waits for the transactions in flight, and hidden
/// keys count too, so smaller pages fall behind a busy keyspace.
const SERIAL_PAGE_KEYS: u32 = 4_096;

/// A page of a feed.
pub(crate) struct Received {
    /// When it was requested.
    pub(crate) asked: WallTime,
    pub(crate) entries: Vec<Entry>,
    pub(crate) cursor: Bytes,
    pub(crate) ends_pass: bool,
    /// The datacenters whose `LOCAL_QUORUM` writes that pass may lack.
    pub(crate) uncovered: Vec<Name>,
    pub(crate) version_max: Option<u64>,
    /// For a reader: the version of each entry, and the parts of transactions.
    pub(crate) transactions: Option<(Vec<Timestamp>, Vec<FeedPart>)>,
}

/// Makes one attempt to read the page of `keyspace` at `start`.
pub(crate) async fn read(
    cluster: &Cluster,
    keyspace: &Keyspace,
    start: FeedStart,
    reader: Option<ReaderId>,
) -> Result<Received, SendError> {
    let asked = cluster.host.wall();
    let mut request = ReadFeed::new(keyspace.name.clone(), start);
    request.reader = reader;
    if keyspace.id.is_serial() {
        request.states_max = SERIAL_PAGE_KEYS;
    }
    let page = send(cluster, request).await?;
    if page.keyspace != keyspace.id {
        return Err(SendError::Transient("another keyspace has taken its name".to_owned()));
    }
    if reader.is_some() && page.versions.len() != page.states.len() {
        return Err(Error::bad_reply().into());
    }
    let mut version_max = keyspace.id.is_serial().then_some(page.now.as_micros());
    for part in &page.parts {
        if let PartKeys::Known { written, .. } = &part.keys {
            version_max = version_max.max(written.iter().map(|(_, cell)| cell.timestamp.0).max());
        }
    }
    let mut entries = Vec::with_capacity(page.states.len());
    for state in page.states {
        if let Some(highest) = &mut version_max {
            let version = Context::decode_any(&state.context).map_err(|_| Error::bad_reply())?;
            *highest = version.timestamp().0.max(*highest);
        }
        let record = if state.is_truncated {
            let limiter = RateLimiter::new(u64::MAX);
            Reader::new(cluster, keyspace, &limiter).fetch(&[state.key]).await?.pop()
        } else {
            record(state)
        };
        entries.push(record.ok_or_else(Error::bad_reply)?.into());
    }
    // A serial keyspace has no writes at `LOCAL_QUORUM`.
    let factors = keyspace
        .replication_factor
        .iter()
        .filter(|(_, factor)| **factor > 0 && !keyspace.id.is_serial());
    let mut uncovered: Vec<_> = factors.map(|(dc, _)| dc.clone()).collect();
    uncovered.retain(|dc| page.mark.as_ref().is_some_and(|mark| !mark.datacenters.contains(dc)));
    Ok(Received {
        asked,
        entries,
        cursor: page.cursor,
        ends_pass: page.mark.is_some(),
        uncovered,
        version_max,
        transactions: reader.map(|_| (page.versions, page.parts)),
    })
}

/// Why the cursor cannot be continued, if that is what `error` says.
pub(crate) fn gap_reason(error: &SendError) -> Option<&'static str> {
    let SendError::Failed(failure) = error else { return None };
    match failure.code()? {
        ErrorCode::CursorExpired => Some(
            "its cursor has expired after an interruption or a rollback of the cluster; to allow longer interruptions, use `atoll keyspace alter NAME --keep-deletions DURATION`",
        ),
        ErrorCode::CursorNotLocal => Some("it was followed at LOCAL_QUORUM in another datacenter"),
        ErrorCode::CursorInvalid => Some("it was replaced, or its cursor is no longer valid"),
        _ => None,
    }
}

/// As in a backup, a keyspace without local replicas is read at `QUORUM` instead of `LOCAL_QUORUM`.
async fn send(cluster: &Cluster, mut request: ReadFeed) -> Result<FeedPage, SendError> {
    request.level = Some(cluster.level);
    match cluster.transport.read_feed(&request).await {
        Err(SendError::Failed(Failure::Invalid(Invalid::Level { .. })))
            if cluster.level.is_local() =>
        {
            request.level = Some(Level::Quorum);
            cluster.transport.read_feed(&request).await
        }
        result => result,
    }
}

fn record(state: FeedState) -> Option<Record> {
    let mut values = Values::new();
    for (cell, tagged) in &state.values {
        let (value_type, bytes) = ValueType::untag(tagged)?;
        values.push(Value { bytes, value_type, expires_at: cell.expires_at });
    }
    Some(Record { key: state.key, digest: state.digest, values, is_truncated: false })
}
