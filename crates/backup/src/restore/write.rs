//! Puts the values of one keyspace.
//!
//! Entries are cut into batches that depend only on the backup, and batch `n + WINDOW` starts only when batch `n` is complete. So a key
//! of the later batch in the cluster proves that the earlier one is done. A resumed restore needs no other state, and can run on
//! another machine. A put that is repeated makes an equal sibling, which readers see once.

use std::collections::VecDeque;

use atoll_protocol::limits::SIBLINGS_MAX;
use atoll_protocol::record::PIECE_BYTES_MAX;
use atoll_protocol::scan::Segment;
use atoll_protocol::wire::{
    BatchRequest, BatchedPut, Failure, GetRequest, Invalid, PutBody, PutRequest, QuorumKind,
    RecordDetail, Reply, Request, TypedRead,
};
use bytes::Bytes;
use futures_util::stream::{self, FuturesUnordered, StreamExt, TryStreamExt};

use super::target::Target;
use super::{Job, RestoredCounts};
use crate::cluster::{SendError, Value};
use crate::error::{Error, ErrorKind};
use crate::format::{Entry, Part, SegmentBackup, State, Totals};
use crate::host::Event;
use crate::runs::Merged;

/// Batches in flight.
const WINDOW: usize = 8;

/// Entries at which a batch ends.
const BATCH_ENTRIES: usize = 128;

/// Size at which a batch ends. A full window stays below what a node accepts on one connection.
const BATCH_BYTES: u64 = 1 << 20;

/// An upper bound for what a sibling takes in a record beside its value.
const SIBLING_BYTES: usize = 64;

/// A restore can resume only with the same batches.
pub(super) const BATCHING: (usize, usize, u64) = (WINDOW, BATCH_ENTRIES, BATCH_BYTES);

/// The batches of one keyspace that still have to be written.
struct Batches<'a> {
    job: &'a Job<'a>,
    target: &'a Target<'a>,
    segments: std::slice::Iter<'a, SegmentBackup>,
    merged: Option<Merged<'a>>,
    /// The next batch, and up to [`WINDOW`] more while resuming.
    ahead: VecDeque<Vec<Entry>>,
    is_resuming: bool,
    /// Of all entries that were read.
    read: Totals,
    /// Restored keys with a value that does not expire.
    permanent_keys: u64,
    counts: RestoredCounts,
}

impl Job<'_> {
    /// Writes all values of `target`, and checks the counts.
    pub(super) async fn fill(&self, target: &Target<'_>) -> Result<RestoredCounts, Error> {
        let mut batches = Batches {
            job: self,
            target,
            segments: target.backup.segments.iter(),
            merged: None,
            ahead: VecDeque::new(),
            is_resuming: target.is_resumed(self.marker),
            read: Totals::default(),
            permanent_keys: 0,
            counts: RestoredCounts { name: target.name.to_string(), ..RestoredCounts::default() },
        };
        let writes = stream::try_unfold(&mut batches, |batches| async move {
            Ok(batches.next().await?.map(|batch| (self.write_batch(target, batch), batches)))
        })
        .try_buffered(WINDOW)
        .boxed();
        writes.try_collect::<()>().await?;
        let (name, expected) =
            (&target.name, Totals { keys: target.backup.keys(), bytes: target.backup.bytes() });
        if batches.read != expected {
            let cause = format!(
                "the objects of keyspace `{name}` have {:?}, and the manifest says {expected:?}",
                batches.read
            );
            return Err(Error::new(
                ErrorKind::Damaged,
                cause,
                "restore another backup, and report this as a defect",
            ));
        }
        let (mut pages, mut found) =
            (self.reader(&target.keyspace).pages(Segment::default(), RecordDetail::Digests), 0);
        while let Some(page) = pages.next().await? {
            found += page.len() as u64;
        }
        if found < batches.permanent_keys {
            let cause = format!(
                "{} keys without a TTL were restored to keyspace `{name}`, but the cluster has only {found}",
                batches.permanent_keys
            );
            return Err(Error::new(
                ErrorKind::Damaged,
                cause,
                "check `atoll status` for lost data; discard this restore, and start it again",
            ));
        }
        Ok(batches.counts)
    }

    async fn write_batch(&self, target: &Target<'_>, batch: Vec<Entry>) -> Result<(), Error> {
        let (host, bytes) = (&*self.repository.host, batch.iter().map(|entry| entry.size).sum());
        if self.options.bytes_per_second.is_some() {
            self.limiter.limit(host.mono());
            self.limiter.spend(host, bytes, host.mono()).await;
        }
        let (together, mut single) = batch
            .into_iter()
            .partition::<Vec<_>, _>(|entry| self.has_batches && entry.values.len() == 1);
        single.extend(self.put_together(target, together).await?);
        FuturesUnordered::from_iter(single.into_iter().map(|entry| self.write_key(target, entry)))
            .try_collect::<()>()
            .await?;
        host.report(Event::Advance { units: 0, bytes });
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
        let payload = Vec::from_iter(values().map(|value| &value.bytes[..])).concat();
        let mut results = match self.cluster.send(Request::Puts(batch), payload.into()).await {
            Ok((Reply::Puts(results), _)) => results.into_iter(),
            Ok(_) => return Err(Error::bad_reply()),
            // During an upgrade, the message can reach an older node.
            Err(SendError::Failed(Failure::Invalid(Invalid::Message { .. }))) => {
                return Ok(entries);
            }
            Err(error) => return Err(error.into()),
        };
        entries.retain(|_| !matches!(results.next(), Some(Ok(_))));
        Ok(entries)
    }

    /// Repeated puts count against the sibling limit. If they reach it, the key is written again over what it has.
    async fn write_key(&self, target: &Target<'_>, entry: Entry) -> Result<(), Error> {
        match self.put_values(target, &entry, None).await {
            Err(SendError::Failed(Failure::Invalid(Invalid::TooManySiblings { .. }))) => {}
            result => return Ok(result?),
        }
        let get = GetRequest {
            keyspace: target.keyspace.name.clone(),
            key: entry.key.clone(),
            level: self.cluster.level,
            at_least: None,
        };
        let (Reply::Get { context, .. }, ..) =
            self.cluster.read(get, Request::Get, TypedRead::Get).await?
        else {
            return Err(Error::bad_reply());
        };
        Ok(self.put_values(target, &entry, Some(context)).await?)
    }

    /// Puts the values as siblings. The first one replaces what `context` covers.
    async fn put_values(
        &self,
        target: &Target<'_>,
        entry: &Entry,
        mut context: Option<Bytes>,
    ) -> Result<(), SendError> {
        for value in &entry.values {
            let put = PutRequest {
                keyspace: target.keyspace.name.clone(),
                key: entry.key.clone(),
                level: self.cluster.level,
                context: context.take(),
                body: PutBody::value(value.value_type, value.expires_at),
                ttl: None,
                quorum: QuorumKind::Strict,
                at_least: None,
            };
            self.cluster.send(Request::Put(put), value.bytes.clone()).await?;
        }
        Ok(())
    }
}

impl Batches<'_> {
    /// The next batch to write; one that is already done is empty, and still takes its place in the window.
    async fn next(&mut self) -> Result<Option<Vec<Entry>>, Error> {
        let lookahead = if self.is_resuming { WINDOW } else { 0 };
        while self.ahead.len() <= lookahead
            && let Some(batch) = self.read_batch().await?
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
                self.counts.resumed_keys += batch.len() as u64;
                batch.clear();
            }
        }
        Ok(Some(batch))
    }

    async fn read_batch(&mut self) -> Result<Option<Vec<Entry>>, Error> {
        let (mut batch, mut entries, mut bytes) = (Vec::new(), 0, 0);
        while entries < BATCH_ENTRIES
            && bytes < BATCH_BYTES
            && let Some(entry) = self.read_entry().await?
        {
            (entries, bytes) = (entries + 1, bytes + entry.size);
            self.read.add(&entry);
            batch.extend(self.admit(entry));
        }
        self.job.repository.host.report(Event::Advance { units: bytes, bytes: 0 });
        Ok((entries > 0).then_some(batch))
    }

    async fn read_entry(&mut self) -> Result<Option<Entry>, Error> {
        loop {
            if let Some(merged) = &mut self.merged
                && let Some((_, entry)) = merged.next().await?
            {
                return Ok(Some(entry));
            }
            let Some(segment) = self.segments.next() else { return Ok(None) };
            self.merged = Some(Merged::new(
                self.job.repository,
                self.target.backup.definition.id,
                &segment.runs,
                Part::Values,
            ));
        }
    }

    /// Counts `entry`, and returns it with the values to put, if there are any.
    fn admit(&mut self, mut entry: Entry) -> Option<Entry> {
        if entry.state != State::Live || !entry.key.starts_with(&self.job.options.prefix) {
            return None;
        }
        entry.values.retain(|value| value.is_live(self.job.now));
        if entry.values.is_empty() {
            self.counts.expired_keys += 1;
            return None;
        }
        if let excess @ 1.. = excess_siblings(&entry.values) {
            entry.values.drain(..excess);
            self.counts.truncated_keys += 1;
            let notice = format!(
                "key `{}` exceeds the limit for siblings; its {excess} oldest values are not restored",
                entry.key.escape_ascii()
            );
            self.job.repository.host.report(Event::Notice(&notice));
        }
        self.counts.keys += 1;
        self.permanent_keys +=
            u64::from(entry.values.iter().any(|value| value.expires_at.is_none()));
        Some(entry)
    }
}

/// How many of the oldest values cannot be put. Replicas that were apart can merge more siblings than puts can create.
fn excess_siblings(values: &[Value]) -> usize {
    let fitting = values.iter().rev().take(SIBLINGS_MAX).scan(PIECE_BYTES_MAX, |left, value| {
        left.checked_sub(SIBLING_BYTES + value.bytes.len()).map(|rest| *left = rest)
    });
    values.len() - fitting.count()
}
