//! Brings the serial keyspaces of a backup from their scans to a whole point (`crate::whole`).
//!
//! 1. Before the scans, take a cursor of each one's feed. Read it now and then, so that it does not expire.
//! 2. After all scans, read rounds of passes as a reader, until all keyspaces have a point in the same round.
//! 3. Add the changes up to that point, and its patch, to the segments (`append.rs`).
//!
//! A keyspace without a point is saved as it was scanned, and marked.

use std::collections::BTreeMap;
use std::time::Duration;

use atoll_protocol::feed::FeedStart;
use atoll_protocol::ids::{KeyspaceId, ReaderId};
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::time::WallTime;
use atoll_protocol::wire::{Failure, Invalid};
use futures_util::future::{try_join, try_join_all};
use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, Notify};

use super::Job;
use crate::cluster::{STALE_FOR, SendError};
use crate::error::Error;
use crate::feed;
use crate::format::{Entry, Point};
use crate::host::{Event, timeout};
use crate::sorter::{Scratch, Sorter};
use crate::whole::{BYTES_MAX, Points, Whole};

/// The time between two passes during the scans. A cursor lasts ten minutes by default.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(60);

/// The pause after a round that could have given a point.
const ROUND_PAUSE: Duration = Duration::from_millis(250);

/// The rounds that a point needs.
const ROUNDS_MIN: u32 = 3;

/// The round after which the wait is reported.
const ROUNDS_BEFORE_NOTICE: u32 = 10;

/// Feeds that are read at once.
const FEEDS_IN_FLIGHT: usize = 16;

/// The feeds of the serial keyspaces of one backup.
pub(super) struct CatchUp<'a> {
    feeds: Vec<Feed>,
    shared: Shared<'a>,
}

struct Shared<'a> {
    job: &'a Job<'a>,
    sorter: AsyncMutex<Sorter>,
    points: Mutex<Points>,
}

struct Feed {
    /// The index of its keyspace in the manifest.
    index: usize,
    keyspace: Keyspace,
    start: FeedStart,
    /// The entries of the last pass, which is after the point that it completes. `None` if they are in the sorter.
    held: Option<Vec<Entry>>,
    version_max: Option<u64>,
    /// Why it is no longer read.
    failure: Option<SendError>,
}

/// What the passes of a round are for.
#[derive(Clone, Copy)]
enum Round {
    /// Only the changes.
    Plain,
    /// The first two passes of a reader.
    Early(ReaderId),
    /// A pass that can complete a point.
    Late(ReaderId),
}

impl<'a> CatchUp<'a> {
    pub(super) fn new(job: &'a Job<'a>) -> Self {
        let mut feeds = Vec::new();
        let state = job.state.lock();
        for (index, backup) in state.manifest.keyspaces.iter().enumerate() {
            if state.manifest.has_readers && backup.definition.id.is_serial() {
                feeds.push(Feed {
                    index,
                    keyspace: backup.definition.clone(),
                    start: FeedStart::Now,
                    held: None,
                    version_max: None,
                    failure: None,
                });
            }
        }
        let sorter = AsyncMutex::new(Sorter::new(job.repository, Scratch::temporary()));
        Self { feeds, shared: Shared { job, sorter, points: Mutex::default() } }
    }

    /// Runs `scans`, with the cursors taken before them.
    pub(super) async fn during(
        &mut self,
        scans: impl Future<Output = Result<(), Error>>,
    ) -> Result<(), Error> {
        if self.feeds.is_empty() {
            return scans.await;
        }
        self.read_round(Round::Plain).await?;
        let (host, ended) = (&*self.shared.job.repository.host, Notify::new());
        let scans = async {
            scans.await?;
            ended.notify_one();
            Ok(())
        };
        let keep_alive = async {
            while timeout(host, KEEP_ALIVE_INTERVAL, ended.notified()).await.is_none() {
                self.read_round(Round::Plain).await?;
            }
            Ok(())
        };
        try_join(scans, keep_alive).await.map(drop)
    }

    /// Finds the points, starting with what `points` knows, and completes the manifest.
    pub(super) async fn finish(mut self, mut points: Points) -> Result<(), Error> {
        if self.feeds.is_empty() {
            return Ok(());
        }
        let job = self.shared.job;
        let links = std::mem::take(&mut job.state.lock().links);
        links.into_iter().for_each(|keyspaces| points.link(keyspaces));
        *self.shared.points.lock() = points;
        let mut found = self.find_points().await?;
        let mut sorter = self.shared.sorter.into_inner();
        for Whole { keyspace, patch, .. } in found.values_mut() {
            patch.drain(..).for_each(|entry| sorter.add(*keyspace, entry));
        }
        sorter.stay_in_memory();
        sorter.finish().await?;
        for feed in self.feeds {
            let point = found.remove(&feed.keyspace.id).map(|whole| whole.point);
            if point.is_some() {
                job.append(feed.index, feed.keyspace.id, &sorter).await?;
            }
            feed.report(job, point);
        }
        Ok(())
    }

    /// The points of the last round. Some keyspaces lack one if the time for retries has passed after the third round.
    async fn find_points(&mut self) -> Result<BTreeMap<KeyspaceId, Whole>, Error> {
        let Job { cluster, repository, .. } = self.shared.job;
        let host = &repository.host;
        let reader = self.shared.points.lock().reader(|| host.random());
        let (mut rounds, mut deadline, mut time) = (0, None, WallTime::default());
        loop {
            rounds += 1;
            let round =
                if rounds < ROUNDS_MIN { Round::Early(reader) } else { Round::Late(reader) };
            let before = self.live().count();
            self.read_round(round).await?;
            let members: Vec<_> = self.live().map(|feed| feed.keyspace.id).collect();
            time = host.wall().max(time.after(Duration::from_micros(1)));
            let ended = self.shared.points.lock().end_round(&members, time, host.mono());
            let mut found: BTreeMap<_, _> =
                ended.into_iter().map(|whole| (whole.keyspace, whole)).collect();
            found.retain(|id, _| {
                self.live().any(|feed| feed.keyspace.id == *id && feed.held.is_some())
            });
            if members.len() < before {
                // The others have waited for its retries, and the nodes may have forgotten this reader.
                (rounds, deadline) = (0, None);
            }
            let is_late = rounds >= ROUNDS_MIN
                && host.mono() >= *deadline.get_or_insert(host.mono().after(cluster.retry_for));
            if found.len() == members.len() || is_late {
                return Ok(found);
            }
            if rounds == ROUNDS_BEFORE_NOTICE {
                host.report(Event::Notice("waiting for a point at which no transaction is torn; beside or after another backup, that takes about 20 s"));
            }
            if rounds >= ROUNDS_MIN {
                host.sleep(ROUND_PAUSE).await;
            }
        }
    }

    fn live(&self) -> impl Iterator<Item = &Feed> {
        self.feeds.iter().filter(|feed| feed.failure.is_none())
    }

    /// Reads one pass of each keyspace that has not failed.
    async fn read_round(&mut self, round: Round) -> Result<(), Error> {
        let shared = &self.shared;
        for feed in &mut self.feeds {
            let scan_failure = shared.job.state.lock().failed.get(&feed.index).cloned();
            feed.failure = feed.failure.take().or(scan_failure.map(SendError::from));
        }
        let mut live: Vec<_> =
            self.feeds.iter_mut().filter(|feed| feed.failure.is_none()).collect();
        for feeds in live.chunks_mut(FEEDS_IN_FLIGHT) {
            let mut passes = Vec::new();
            for feed in feeds {
                passes.push(feed.read_pass(shared, round));
            }
            try_join_all(passes).await?;
        }
        Ok(())
    }
}

impl Feed {
    /// Fails only if the changes cannot be sorted.
    async fn read_pass(&mut self, shared: &Shared<'_>, round: Round) -> Result<(), Error> {
        let (cluster, id) = (shared.job.cluster, self.keyspace.id);
        let (reader, held) = match round {
            Round::Plain => (None, None),
            Round::Early(reader) => (Some(reader), None),
            Round::Late(reader) => (Some(reader), Some(Vec::new())),
        };
        shared.sort(id, std::mem::replace(&mut self.held, held).unwrap_or_default()).await?;
        let (mut mark, mut bytes) = (None, 0);
        loop {
            let read = || feed::read(cluster, &self.keyspace, self.start.clone(), reader);
            let mut page = match Box::pin(cluster.retry(STALE_FOR, read)).await {
                Ok(page) => page,
                Err(error) => {
                    self.failure = Some(error);
                    return Ok(());
                }
            };
            let mark = *mark.get_or_insert(page.asked);
            if let Some((versions, parts)) = page.transactions {
                let mut points = shared.points.lock();
                points.add_page(id, page.entries.iter().zip(versions), parts, cluster.host.mono());
                if page.ends_pass {
                    points.end_pass(id, mark);
                }
            }
            self.start = FeedStart::Cursor(page.cursor);
            self.version_max = self.version_max.max(page.version_max);
            bytes += page.entries.iter().map(|entry| entry.size).sum::<u64>();
            if let Some(held) = &mut self.held {
                held.append(&mut page.entries);
            }
            let excess = self.held.take_if(|_| bytes > BYTES_MAX);
            shared.sort(id, excess.unwrap_or(page.entries)).await?;
            if page.ends_pass {
                return Ok(());
            }
        }
    }

    /// Notes in the manifest how its keyspace has ended.
    fn report(self, job: &Job<'_>, point: Option<Point>) {
        let state = &mut *job.state.lock();
        let Some(backup) = state.manifest.keyspaces.get_mut(self.index) else { return };
        backup.version_max = backup.version_max.map(|read| read.max(self.version_max.unwrap_or(0)));
        (backup.is_torn, backup.point) = (point.is_none(), point);
        if !backup.is_torn || state.failed.contains_key(&self.index) {
            return;
        }
        let reason = match self.failure {
            // As if it had been dropped during its scan.
            Some(error @ SendError::Failed(Failure::Invalid(Invalid::UnknownKeyspace { .. }))) => {
                state.failed.insert(self.index, error.into());
                return;
            }
            Some(error) => feed::gap_reason(&error)
                .map_or_else(|| format!("its changes cannot be read: {error}"), str::to_owned),
            None => "no whole point was found within --timeout".to_owned(),
        };
        let name = self.keyspace.name;
        let warning = format!("keyspace `{name}` may have torn transactions, because {reason}");
        state.manifest.warnings.push(warning);
    }
}

impl Shared<'_> {
    async fn sort(&self, keyspace: KeyspaceId, entries: Vec<Entry>) -> Result<(), Error> {
        let mut sorter = self.sorter.lock().await;
        entries.into_iter().for_each(|entry| sorter.add(keyspace, entry));
        sorter.spill_if_full().await
    }
}
