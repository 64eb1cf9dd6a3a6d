//! Answers a feed request with one page, after waiting for a change if the client asks for that.

use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::collections::sort;
use atoll_protocol::feed::peer::{KEYS_MAX, Selection};
use atoll_protocol::feed::{
    CancelFeed, Cursor, CursorError, FeedPage, FeedPart, FeedStart, FeedState, READER_LIFETIME,
    ReadFeed, Scope, WAIT_MAX,
};
use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::limits::{KEY_BYTES_MAX, META_BYTES_MAX, PAYLOAD_BYTES_MAX};
use atoll_protocol::quorum::Level;
use atoll_protocol::scan::{KeyFilter, Segment};
use atoll_protocol::time::WallTime;
use atoll_protocol::topology::{ClusterVersion, Right};
use atoll_protocol::transaction::transaction_of;
use atoll_protocol::wire::{Failure, Invalid, Pace, Reply, ScanRequest, Wanted, to_json};
use bytes::Bytes;
use tokio_util::sync::CancellationToken;

use super::ClientService;
use crate::mutants::{Mutant, seeded_bug};
use crate::request::check::check_key;
use crate::request::feed::{Changed, Feed, Page as ChangePage};
use crate::request::grants::check_grant;
use crate::request::service::params::RequestParams;
use crate::request::service::reply::ReplyTo;
use crate::request::service::values::{ValueForm, values};
use crate::store::replica::StoredKey;
use crate::telemetry::counters::Counter;

/// The maximum total size of one key's values in a feed page. The rest of the payload is for their metadata and the context.
const VALUE_BYTES_MAX: usize = PAYLOAD_BYTES_MAX - META_BYTES_MAX;

/// The part of a request's timeout that is reserved for reading the page, and so is not spent waiting for changes.
const READ_TIME_MIN: Duration = Duration::from_millis(500);

/// The pause after a second empty pass, which stops a request from spinning while copies of old records arrive.
const EMPTY_PASS_PAUSE: Duration = Duration::from_millis(20);

impl ClientService {
    pub(super) fn feed(
        self: &Arc<Self>,
        request: Box<ReadFeed>,
        params: RequestParams,
        mut reply_to: ReplyTo,
    ) {
        // Release the slot of a long poll: waiting puts no load on the node, and its latency must not be taken for overload.
        reply_to.slot.take_if(|_| !request.wait.is_zero());
        let service = self.clone();
        let abandoned = reply_to.connection().long_polls.begin(reply_to.request);
        self.tasks.spawn("feed", async move {
            let page = service.read_feed(&request, &mut reply_to, params, &abandoned).await;
            reply_to.connection().long_polls.end(reply_to.request);
            match page.and_then(|page| page.encode().map_err(internal)) {
                Ok((json, states)) => reply_to.send(&Reply::Call(json), states),
                Err(failure) => reply_to.fail(failure),
            }
        });
    }

    async fn read_feed(
        &self,
        request: &ReadFeed,
        reply_to: &mut ReplyTo,
        params: RequestParams,
        abandoned: &CancellationToken,
    ) -> Result<FeedPage, Failure> {
        let feeds = self.parts.feeds();
        let mut feed = self.check_feed(request, params)?;
        let mut cursor = open_cursor(request, &mut feed)?;
        // Do not wait for changes in a new feed, or in the middle of a pass over the keys. The client first needs the `Mark` that
        // reports the end of the pass.
        let may_wait = cursor.stamp().is_some() && cursor.place().is_none();
        let spare = params.deadline.since(params.arrival.at).saturating_sub(READ_TIME_MIN);
        // Nodes would forget a reader during a longer wait.
        let wait_max = if feed.reader.is_some() { READER_LIFETIME / 3 } else { WAIT_MAX };
        let until =
            self.replica.poll_timeout(params.arrival.at, request.wait.min(wait_max).min(spare));
        let mut pause = Duration::ZERO;
        let page = loop {
            if let Some(reader) = feed.reader {
                self.key_changes.announce_reader(feed.keyspace.id, reader, feed.deadline).await;
            }
            tokio::select! {
                biased;
                () = self.draining() => return Err(self.is_stopping()),
                () = abandoned.cancelled() => {
                    Box::pin(feeds.end_wait(&feed, cursor.wait)).await;
                    return Err(Invalid::Message { detail: "the client cancelled the request".to_owned() }.into());
                }
                () = feeds.wait(&feed, &mut cursor, until) => {}
            }
            let read = || Box::pin(feeds.page(&feed, &cursor));
            let size = |page: &ChangePage| {
                page.changed.iter().map(|change| change.record.encoded_len()).sum()
            };
            let page = self
                .read_page(&request.keyspace, feed.level, params.deadline, reply_to, read, size)
                .await?;
            check_grant(&self.cluster.view(), reply_to.client(), &request.keyspace, Right::Read)?;
            // The client's stored cursor ages during the wait, so return a new one after an eighth of the retention period.
            let waited = self.env.mono().since(params.arrival.at);
            let is_fresh = page.cursor.stamp().is_some_and(|stamp| waited < stamp.retention / 8);
            if !(may_wait
                && is_fresh
                && page.changed.is_empty()
                && page.mark.is_some()
                && self.env.mono() < until)
            {
                break page;
            }
            cursor = page.cursor;
            if !pause.is_zero() {
                self.env.sleep(pause).await;
            }
            pause = EMPTY_PASS_PAUSE;
        };
        self.feed_reply(&feed, page)
    }

    fn feed_reply(&self, feed: &Feed, page: ChangePage) -> Result<FeedPage, Failure> {
        let mut reply = FeedPage::new(
            feed.keyspace.id,
            page.cursor.encode().map_err(internal)?,
            self.env.wall(),
        );
        for changed in &page.changed {
            let Changed { stored, record, .. } = changed;
            if let Some(reader) = feed.reader {
                let key = stored.user_key();
                if transaction_of(&key).is_some() {
                    reply.parts.extend(FeedPart::of(&key, record, reader));
                    continue;
                }
                let version = record.cells().next().map(|(_, cell)| cell.timestamp);
                reply.versions.push(version.unwrap_or_default());
            }
            reply.states.push(state(feed, changed, reply.now)?);
        }
        if seeded_bug(Mutant::ExpiredStateOmitted) {
            let is_live = |at: Option<WallTime>| at.is_none_or(|at| at > self.env.wall());
            reply
                .states
                .retain(|state| state.values.iter().all(|(cell, _)| is_live(cell.expires_at)));
        }
        reply.mark = page.mark;
        reply.examined = page.examined;
        self.counters.increment(Counter::FeedPages);
        self.counters.add(Counter::FeedStates, reply.states.len() as u64);
        Ok(reply)
    }

    fn check_feed(&self, request: &ReadFeed, params: RequestParams) -> Result<Feed, Failure> {
        let level = request.level.unwrap_or(Level::LocalQuorum);
        let invalid = |detail: String| Err(Invalid::Message { detail }.into());
        if !matches!(level, Level::LocalQuorum | Level::Quorum | Level::EachQuorum | Level::All) {
            return invalid(format!(
                "a change feed cannot be read at {level}; use LOCAL_QUORUM, QUORUM, EACH_QUORUM or ALL"
            ));
        }
        let view = self.cluster.view();
        // A cursor records its level, so a feed takes the cluster-wide one at once.
        let is_widened = view.level_from(params.local, &request.keyspace, level) != level;
        let level = if is_widened { Level::Quorum } else { level };
        let keys = request.keys.clone();
        if keys.prefix.len().max(keys.from.len()).max(keys.to.len().saturating_sub(1))
            > KEY_BYTES_MAX
        {
            return invalid(format!(
                "the key or prefix is too long; keys are at most {KEY_BYTES_MAX} bytes"
            ));
        }
        let as_scan = ScanRequest {
            keyspace: request.keyspace.clone(),
            keys,
            segment: request.segment,
            level,
            cursor: None,
            items_max: request.states_max,
            wanted: Wanted::Values,
            pace: Pace::Prompt,
        };
        let (scan, _) = self.begin_scan(as_scan, params)?;
        let id = scan.keyspace.id;
        if request.reader.is_some() {
            check_reader(request, id, view.topology.cluster_version())?;
        }
        let mut range = scan.range;
        if let Some(key) = request.single_key() {
            check_key(key)?;
            let own = StoredKey::group_range((StoredKey::new(id, key).token(), id), &scan.keys);
            range = range.start.max(own.start)..range.end.min(own.end);
        }
        let states_max =
            if request.start == FeedStart::Now { 0 } else { scan.items_max.min(KEYS_MAX) };
        Ok(Feed {
            checks: self.feed_checks.clone(),
            keyspace: scan.keyspace,
            selection: Selection {
                keyspace: id,
                range: range.start.into()..range.end.into(),
                keys: scan.keys,
            },
            level: scan.level,
            local: params.local,
            states_max: u32::try_from(states_max).map_err(internal)?,
            reader: request.reader,
            deadline: params.deadline,
        })
    }
}

/// The cursor of `request`. A feed that has begun at `QUORUM`, because its datacenter had no replica, stays at that level.
fn open_cursor(request: &ReadFeed, feed: &mut Feed) -> Result<Cursor, CursorError> {
    let scope = |level| Scope::new(request, feed.keyspace.id, level, feed.local);
    let FeedStart::Cursor(bytes) = &request.start else {
        return Ok(Cursor::new(scope(feed.level)));
    };
    match Cursor::decode(bytes, scope(feed.level)) {
        Err(CursorError::OtherFeed) if request.level.is_none_or(Level::is_local) => {}
        cursor => return cursor,
    }
    if feed.level.is_local() {
        let cursor = Cursor::decode(bytes, scope(Level::Quorum))?;
        feed.level = Level::Quorum;
        return Ok(cursor);
    }
    Cursor::decode(bytes, scope(Level::LocalQuorum)).and(Err(CursorError::ReplicasLeft))
}

/// Ends a long poll of the same connection.
pub(super) fn cancel(poll: CancelFeed, reply_to: ReplyTo) {
    reply_to.connection().long_polls.end(poll.request);
    reply_to.send(&Reply::Call(to_json(&())), Bytes::new());
}

fn state(feed: &Feed, changed: &Changed, now: WallTime) -> Result<FeedState, Failure> {
    let Changed { stored, record, digest } = changed;
    let mut state = FeedState::default();
    state.key = stored.user_key();
    state.digest = *digest;
    // Expiry is normally left to the consumer, but it cannot remove an expired sibling from a merged value, so that is done here.
    // A mergeable record does not need this, because it expires as a whole.
    let expires_in_parts =
        record.is_typed() && !record.is_mergeable() && record.sibling_count() > 1;
    let at = if expires_in_parts { now } else { WallTime::default() };
    state.values = values(stored, record, at, ValueForm::Tagged)?.into_vec();
    sort::by_key(&mut state.values, |(cell, _)| (cell.timestamp, cell.dot));
    let mut bytes = 0;
    state.values.retain(|(_, value)| {
        bytes += value.len();
        bytes <= VALUE_BYTES_MAX
    });
    state.is_truncated = bytes > VALUE_BYTES_MAX;
    if feed.keyspace.id.is_serial() {
        state.context = record.serial_context(stored.binding(), at).encode();
    } else if !state.is_truncated {
        state.context = record.context(stored.binding()).encode();
    }
    Ok(state)
}

fn internal(error: impl std::error::Error) -> Failure {
    Failure::Internal { detail: error.to_string() }
}

/// Checks that `request`, which has a reader, meets all hidden keys of a serial keyspace, and that all nodes know of readers.
fn check_reader(
    request: &ReadFeed,
    keyspace: KeyspaceId,
    version: ClusterVersion,
) -> Result<(), Failure> {
    if version < ClusterVersion::V8 {
        return Err(Failure::unsupported(
            "a feed with a reader needs cluster version 8; upgrade all nodes and finalize the upgrade, or omit the reader",
        ));
    }
    let is_whole = request.keys == KeyFilter::default() && request.segment == Segment::default();
    if is_whole && keyspace.is_serial() {
        return Ok(());
    }
    let detail = format!(
        "a feed with a reader must have all keys of a serial keyspace, and this one of `{}` does not; omit the reader",
        request.keyspace
    );
    Err(Invalid::Message { detail }.into())
}

#[cfg(test)]
mod tests {
    use atoll_protocol::wire::ErrorCode;

    use super::*;

    #[test]
    fn a_reader_needs_a_whole_serial_keyspace_and_cluster_version_8() {
        let mut request = ReadFeed::new("shop".parse().unwrap(), FeedStart::Now);
        let (plain, serial) = (KeyspaceId(7), KeyspaceId(7).to_serial());
        assert_eq!(check_reader(&request, serial, ClusterVersion::V8), Ok(()));
        let early = check_reader(&request, serial, ClusterVersion::V7).unwrap_err();
        assert_eq!(early.code(), Some(ErrorCode::Unsupported));
        assert!(check_reader(&request, plain, ClusterVersion::V8).is_err());
        request.select_key("key".into());
        assert!(check_reader(&request, serial, ClusterVersion::V8).is_err());
    }
}
