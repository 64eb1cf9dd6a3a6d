//! Reads one page of a keyspace's feed, and converts its states to the entries of a backup.

use atoll_protocol::feed::{FeedPage, FeedStart, FeedState, ReadFeed};
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::quorum::Level;
use atoll_protocol::record::ValueType;
use atoll_protocol::version::Context;
use atoll_protocol::wire::{ErrorCode, Failure, Invalid};

use super::log::Received;
use crate::cluster::{Cluster, SendError};
use crate::error::Error;
use crate::format::changes::Feed;
use crate::format::{Entry, Part};
use crate::rate::RateLimiter;
use crate::reader::Reader;
use crate::record::{Record, Value, Values};

/// Makes one attempt to read the next page of `feed`.
pub(super) async fn read(
    cluster: &Cluster,
    keyspace: &Keyspace,
    feed: &Feed,
) -> Result<Received, SendError> {
    let asked = cluster.host.wall();
    let page = request(cluster, feed).await?;
    if page.keyspace != keyspace.id {
        return Err(SendError::Transient("another keyspace has taken its name".to_owned()));
    }
    let mut version_max = keyspace.id.is_serial().then_some(page.now.as_micros());
    let mut entries = Vec::new();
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
        Entry::from(record.ok_or_else(Error::bad_reply)?).encode(Part::Values, &mut entries);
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
        is_quiet: false,
        uncovered,
        version_max,
    })
}

/// Why the cursor cannot be continued, if that is what `error` says.
pub(super) fn gap_reason(error: &SendError) -> Option<&'static str> {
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
async fn request(cluster: &Cluster, feed: &Feed) -> Result<FeedPage, SendError> {
    let first = if feed.from_start { FeedStart::Beginning } else { FeedStart::Now };
    let mut request =
        ReadFeed::new(feed.name.clone(), feed.cursor.clone().map_or(first, FeedStart::Cursor));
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
