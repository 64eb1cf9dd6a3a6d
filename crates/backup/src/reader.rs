//! Reads the records of one keyspace, by page or by key.

use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::quorum::Level;
use atoll_protocol::record::ValueType;
use atoll_protocol::scan::{Cursor, Segment};
use atoll_protocol::wire::{
    FETCH_KEYS_MAX, Failure, Invalid, Pace, RecordDetail, RecordSelection, RecordsRequest, Reply,
    Request, TypedRead,
};
use bytes::Bytes;

use crate::cluster::{Cluster, SendError};
use crate::coverage::Coverage;
use crate::error::Error;
use crate::rate::RateLimiter;
use crate::record::{Record, Value, size_of};

/// What a record costs a node beside its key and values, in bytes of a page.
const RECORD_BYTES: u64 = 64;

/// Keys in a request while their sizes are not known.
const FIRST_PAGE_KEYS: usize = 64;

/// Reads one keyspace.
#[derive(Clone, Copy)]
pub(crate) struct Reader<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) keyspace: &'a Keyspace,
    pub(crate) limiter: &'a RateLimiter,
    /// Present in the scan of a backup at the default level.
    pub(crate) coverage: Option<&'a Coverage>,
}

/// A scan of one segment.
pub(crate) struct Pages<'a> {
    reader: Reader<'a>,
    segment: Segment,
    detail: RecordDetail,
    cursor: Option<Bytes>,
    has_ended: bool,
    page_keys: usize,
}

impl<'a> Reader<'a> {
    /// Reads at the level of `cluster`.
    pub(crate) fn new(
        cluster: &'a Cluster,
        keyspace: &'a Keyspace,
        limiter: &'a RateLimiter,
    ) -> Self {
        Self { cluster, keyspace, limiter, coverage: None }
    }

    pub(crate) fn pages(self, segment: Segment, detail: RecordDetail) -> Pages<'a> {
        Pages {
            reader: self,
            segment,
            detail,
            cursor: None,
            has_ended: false,
            page_keys: FIRST_PAGE_KEYS,
        }
    }

    /// How many records like `sample` the next request may ask for.
    pub(crate) fn page_keys(self, sample: &[Record]) -> usize {
        let keys = (self.limiter.page_bytes(self.cluster.host.mono()) * sample.len() as u64)
            .checked_div(cost_of(sample));
        keys.and_then(|keys| usize::try_from(keys).ok()).map_or(FIRST_PAGE_KEYS, |keys| keys.max(1))
    }

    /// The records of the first of `keys`: at least one, and as many as fit into a reply.
    pub(crate) async fn fetch(self, keys: &[Bytes]) -> Result<Vec<Record>, Error> {
        let asked = keys.iter().take(FETCH_KEYS_MAX).cloned().collect();
        let (mut records, _) =
            self.read(RecordSelection::Keys { keys: asked, skip_values: 0 }).await?;
        if records.is_empty()
            || !records.iter().map(|record| &record.key).eq(keys.iter().take(records.len()))
        {
            return Err(Error::bad_reply());
        }
        self.complete(&mut records).await?;
        Ok(records)
    }

    /// Reads the siblings that did not fit into a reply. If the record changes meanwhile, it is read again from its first value.
    async fn complete(self, records: &mut [Record]) -> Result<(), Error> {
        for record in records {
            while record.is_truncated {
                let skip_values = u32::try_from(record.values.len()).unwrap_or(u32::MAX);
                let (mut rest, _) = self
                    .read(RecordSelection::Keys { keys: vec![record.key.clone()], skip_values })
                    .await?;
                let rest = rest.pop().ok_or_else(Error::bad_reply)?;
                if skip_values == 0 || rest.digest == record.digest {
                    record.values.extend(rest.values);
                    (record.digest, record.is_truncated) = (rest.digest, rest.is_truncated);
                } else {
                    record.values.clear();
                }
            }
        }
        Ok(())
    }

    /// A keyspace without local replicas is read at `QUORUM` instead of `LOCAL_QUORUM`.
    async fn request(self, selection: RecordSelection) -> Result<(Reply, Bytes, bool), SendError> {
        let Self { cluster, keyspace, .. } = self;
        let read = |level| {
            let request = RecordsRequest {
                keyspace: keyspace.name.clone(),
                id: keyspace.id,
                level,
                selection: selection.clone(),
            };
            cluster.read(request, Request::Records, TypedRead::Records)
        };
        if let Some(coverage) =
            self.coverage.filter(|coverage| coverage.needs_each_quorum(keyspace))
        {
            match read(Level::EachQuorum).await {
                Err(error) if !coverage.fall_back(cluster, keyspace, &error).await => {
                    return Err(error);
                }
                Err(_) => {}
                result => return result,
            }
        }
        match read(cluster.level).await {
            Err(SendError::Failed(Failure::Invalid(Invalid::Level { .. })))
                if cluster.level.is_local() =>
            {
                read(Level::Quorum).await
            }
            result => result,
        }
    }

    /// One request; the records, and the cursor of the next page.
    async fn read(self, selection: RecordSelection) -> Result<(Vec<Record>, Option<Bytes>), Error> {
        let Self { cluster, keyspace, limiter, .. } = self;
        let began = cluster.host.mono();
        let (reply, mut payload, is_tagged) = match self.request(selection).await {
            Ok((Reply::Records(reply), payload, is_tagged)) => (reply, payload, is_tagged),
            Ok(_) => return Err(Error::bad_reply()),
            Err(SendError::Failed(Failure::Invalid(Invalid::UnknownKeyspace { name }))) => {
                return Err(Error::invalid(
                    format!("keyspace `{name}` was dropped or replaced, or its grant was revoked"),
                    "see `atoll keyspace list`",
                ));
            }
            Err(error) => {
                let error = Error::from(error);
                return Err(Error {
                    cause: format!("cannot read keyspace `{}`: {error}", keyspace.name),
                    ..error
                });
            }
        };
        let mut records = Vec::with_capacity(reply.items.len());
        for item in reply.items {
            let value = |(length, expires_at): (u32, _)| {
                let bytes = (length as usize <= payload.len())
                    .then(|| payload.split_to(length as usize))?;
                let (value_type, bytes) =
                    if is_tagged { ValueType::untag(&bytes)? } else { (ValueType::PLAIN, bytes) };
                Some(Value { bytes, value_type, expires_at })
            };
            let values = item
                .values
                .into_iter()
                .map(value)
                .collect::<Option<_>>()
                .ok_or_else(Error::bad_reply)?;
            records.push(Record {
                key: item.key,
                digest: item.digest,
                values,
                is_truncated: item.is_truncated,
            });
        }
        if reply.is_busy {
            limiter.limit(cluster.host.mono());
        }
        limiter.spend(&*cluster.host, cost_of(&records), began).await;
        Ok((records, reply.cursor))
    }
}

impl Pages<'_> {
    /// The next page, which may be empty; `None` at the end.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<Record>>, Error> {
        if self.has_ended {
            return Ok(None);
        }
        let items_max = u32::try_from(self.page_keys).unwrap_or(u32::MAX);
        let page = RecordSelection::Page {
            segment: self.segment,
            cursor: self.cursor.clone(),
            items_max,
            detail: self.detail,
            pace: Pace::Prompt,
        };
        let (mut records, cursor) = self.reader.read(page).await?;
        self.reader.complete(&mut records).await?;
        self.page_keys = self.reader.page_keys(&records);
        (self.has_ended, self.cursor) = (cursor.is_none(), cursor);
        Ok(Some(records))
    }

    /// The share of the segment's tokens that has been read, in units of which the segment has `whole`.
    pub(crate) fn progress(&self, whole: u64) -> u64 {
        match self.cursor.as_deref().and_then(Cursor::token_in).zip(self.segment.tokens()) {
            Some((at, (first, last))) => {
                at.0.saturating_sub(first.0) / ((last.0 - first.0) / whole + 1)
            }
            None => whole * u64::from(self.has_ended),
        }
    }
}

/// What `records` count against the rate.
pub(crate) fn cost_of(records: &[Record]) -> u64 {
    records.iter().map(|record| RECORD_BYTES + size_of(&record.key, &record.values)).sum()
}
