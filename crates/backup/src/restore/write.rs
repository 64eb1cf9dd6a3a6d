//! Puts the values of one keyspace.
//!
//! Entries are cut into batches that depend only on the backup, and batch `n + WINDOW` starts only when batch `n` is complete. So a key
//! of the later batch in the cluster proves that the earlier one is done. A resumed restore needs no other state, and can run on
//! another machine. A put that is repeated makes an equal sibling, which readers see once.

use std::collections::VecDeque;

use atoll_protocol::scan::Segment;
use atoll_protocol::wire::{
    BatchRequest, BatchedPut, Failure, GetRequest, Invalid, PutBody, PutRequest, QuorumKind,
    RecordDetail, Reply, Request, TypedRead,
};
use bytes::Bytes;
use futures_util::stream::{self, FuturesUnordered, StreamExt, TryStreamExt};

use super::source::{BATCH_BYTES, BATCH_ENTRIES, Source};
use super::target::Target;
use super::{Job, OnDamage, RestoredCounts};
use crate::cluster::SendError;
use crate::error::{Error, ErrorKind};
use crate::format::Entry;
use crate::host::Event;
use crate::record::Value;

/// Batches in flight.
const WINDOW: usize = 8;

/// A restore can resume only with the same batches.
pub(super) const BATCHING: (usize, usize, u64) = (WINDOW, BATCH_ENTRIES, BATCH_BYTES);

/// The batches of one keyspace that still have to be written.
struct Batches<'a> {
    job: &'a Job<'a>,
    target: &'a Target<'a>,
    source: Source<'a>,
    /// The next batch, and up to [`WINDOW`] more while resuming.
    ahead: VecDeque<Vec<Entry>>,
    is_resuming: bool,
}

/// What a key holds, compared with the backup.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Held {
    Nothing,
    Saved,
    Other,
}

impl Job<'_> {
    /// Writes all values of `target`, and checks the counts.
    pub(super) async fn fill(&self, target: &Target<'_>) -> Result<RestoredCounts, Error> {
        let mut batches = Batches {
            job: self,
            target,
            source: Source::new(self, target),
            ahead: VecDeque::new(),
            // The batches of a salvage depend on the damage.
            is_resuming: target.is_resumed(self.marker) && self.options.on_damage == OnDamage::Fail,
        };
        let writes = stream::try_unfold(&mut batches, |batches| async move {
            Ok(batches.next().await?.map(|batch| (self.write_batch(target, batch), batches)))
        })
        .try_buffered(WINDOW)
        .boxed();
        writes.try_collect::<()>().await?;
        let name = &target.name;
        let permanent_keys = batches.source.permanent_keys;
        let counts = batches.source.finish()?;
        let (mut pages, mut found) =
            (self.reader(&target.keyspace).pages(Segment::default(), RecordDetail::Digests), 0);
        while let Some(page) = pages.next().await? {
            found += page.len() as u64;
        }
        if found < permanent_keys {
            let cause = format!(
                "{permanent_keys} keys without a TTL were restored to keyspace `{name}`, but the cluster has only {found}"
            );
            return Err(Error::new(
                ErrorKind::Damaged,
                cause,
                "check `atoll status` for lost data; discard this restore, and start it again",
            ));
        }
        Ok(counts)
    }

    async fn write_batch(&self, target: &Target<'_>, batch: Vec<Entry>) -> Result<(), Error> {
        let bytes = self.throttle(&batch).await;
        let (together, mut single) =
            batch.into_iter().partition::<Vec<_>, _>(|entry| entry.values.len() == 1);
        single.extend(self.put_together(target, together).await?);
        FuturesUnordered::from_iter(single.into_iter().map(|entry| self.write_key(target, entry)))
            .try_collect::<()>()
            .await?;
        self.repository.host.report(Event::Advance { units: 0, bytes });
        Ok(())
    }

    /// Puts entries with one value each in one message. Returns those that were not acknowledged.
    async fn put_together(
        &self,
        target: &Target<'_>,
        mut entries: Vec<Entry>,
    ) -> Result<Vec<Entry>, Error> {
        if entries.is_empty() {
            return Ok(entries);
        }
        let values = || entries.iter().flat_map(|entry| &entry.values);
        let items = entries.iter().zip(values()).map(|(entry, value)| BatchedPut {
            key: entry.key.clone(),
            context: None,
            body: PutBody::value(value.value_type, value.expires_at),
            ttl: None,
            length: value.bytes.len(),
        });
        let batch = BatchRequest {
            keyspace: target.keyspace.name.clone(),
            level: self.cluster.level,
            items: items.collect(),
        };
        let payload = values().map(|value| &value.bytes[..]).collect::<Vec<_>>().concat();
        let (reply, _) = self.cluster.send(Request::Puts(batch), payload.into()).await?;
        let Reply::Puts(results) = reply else { return Err(Error::bad_reply()) };
        let mut results = results.into_iter();
        entries.retain(|_| !matches!(results.next(), Some(Ok(_))));
        Ok(entries)
    }

    /// Repeated puts count against the sibling limit. If they reach it, the key is written again over what it has.
    async fn write_key(&self, target: &Target<'_>, entry: Entry) -> Result<(), Error> {
        match self.put_values(target, &entry, None).await {
            Err(SendError::Failed(Failure::Invalid(Invalid::TooManySiblings { .. }))) => {}
            result => return Ok(result?),
        }
        let (context, _) = self.get(target, &entry).await?;
        Ok(self.put_values(target, &entry, Some(context)).await?)
    }

    /// Puts the values as siblings. The first one replaces what `context` covers.
    async fn put_values(
        &self,
        target: &Target<'_>,
        entry: &Entry,
        mut context: Option<Bytes>,
    ) -> Result<(), SendError> {
        // Redis shows the newest sibling, so each one must be dated after the previous one, whatever its coordinator's clock.
        let mut at_least = None;
        for value in &entry.values {
            let put = PutRequest {
                context: context.take(),
                at_least,
                ..self.put_request(target, &entry.key, value)
            };
            at_least = Some(self.put(put, value).await?);
        }
        Ok(())
    }

    pub(super) fn put_request(
        &self,
        target: &Target<'_>,
        key: &Bytes,
        value: &Value,
    ) -> PutRequest {
        PutRequest {
            keyspace: target.keyspace.name.clone(),
            key: key.clone(),
            level: self.cluster.level,
            context: None,
            body: PutBody::value(value.value_type, value.expires_at),
            ttl: None,
            quorum: QuorumKind::Strict,
            at_least: None,
        }
    }

    /// Returns the context of the acknowledgement.
    pub(super) async fn put(&self, put: PutRequest, value: &Value) -> Result<Bytes, SendError> {
        match self.cluster.send(Request::Put(put), value.bytes.clone()).await? {
            (Reply::Put(acknowledged), _) => Ok(acknowledged.context),
            _ => Err(SendError::Permanent(Error::bad_reply())),
        }
    }

    /// The context of the key of `entry`, and what the key holds now.
    pub(super) async fn get(
        &self,
        target: &Target<'_>,
        entry: &Entry,
    ) -> Result<(Bytes, Held), Error> {
        let get = GetRequest {
            keyspace: target.keyspace.name.clone(),
            key: entry.key.clone(),
            level: self.cluster.level,
            at_least: None,
        };
        let (Reply::Get { context, cells, .. }, payload, is_tagged) =
            self.cluster.read(get, Request::Get, TypedRead::Get).await?
        else {
            return Err(Error::bad_reply());
        };
        let saved = entry.values.iter().flat_map(|value| {
            if is_tagged { value.value_type.tagged(&value.bytes) } else { value.bytes.clone() }
        });
        let held = match cells.len() {
            0 => Held::Nothing,
            count if count == entry.values.len() && saved.eq(payload) => Held::Saved,
            _ => Held::Other,
        };
        Ok((context, held))
    }

    /// Waits until the rate limit allows `batch`, and returns its size.
    pub(super) async fn throttle(&self, batch: &[Entry]) -> u64 {
        let host = &*self.repository.host;
        let bytes = batch.iter().map(|entry| entry.size).sum();
        if self.options.bytes_per_second.is_some() {
            self.limiter.limit(host.mono());
            self.limiter.spend(host, bytes, host.mono()).await;
        }
        bytes
    }
}

impl Batches<'_> {
    /// The next batch to write; one that is already done is empty, and still takes its place in the window.
    async fn next(&mut self) -> Result<Option<Vec<Entry>>, Error> {
        let lookahead = if self.is_resuming { WINDOW } else { 0 };
        while self.ahead.len() <= lookahead
            && let Some(batch) = self.source.next_batch().await?
        {
            self.ahead.push_back(batch);
        }
        let witness = self.ahead.get(WINDOW).and_then(|batch| Some(batch.first()?.key.clone()));
        let Some(mut batch) = self.ahead.pop_front() else { return Ok(None) };
        if let Some(key) = witness {
            let found = self.job.reader(&self.target.keyspace).fetch(&[key]).await?;
            self.is_resuming = found
                .iter()
                .flat_map(|record| &record.values)
                .any(|value| value.is_live(self.job.now));
            if self.is_resuming {
                self.source.counts.resumed_keys += batch.len() as u64;
                batch.clear();
            }
        }
        Ok(Some(batch))
    }
}
