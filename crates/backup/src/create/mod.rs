//! Takes a backup.
//!
//! 1. Write a lock, which keeps `prune` from deleting data (`lock.rs`).
//! 2. Take each keyspace's segments from the newest backup or checkpoint that has it (`plan.rs`).
//! 3. Bring each segment up to date (`segment.rs`), and save a checkpoint from time to time.
//! 4. Bring the serial keyspaces to a point where no transaction is torn (`catch_up.rs`).
//! 5. Leave out the keyspaces that could not be read, and name the datacenters that lacked a quorum (`scope.rs`).
//! 6. Check that the lock and all objects still exist, and write the manifest.
//!
//! A checkpoint is only a base to compare with. So a resumed backup uploads no finished segment again, and yet has every write that
//! was acknowledged before it was resumed.

mod catch_up;
mod append;
mod segment;
mod plan;
mod scope;
mod lock;

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use atoll_protocol::ids::{KeyspaceId, Name};
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::time::{MonoTime, WallTime};
use atoll_protocol::units::{Precision, format_timestamp};
use futures_util::TryFutureExt;
use futures_util::future::{BoxFuture, try_join_all};
use parking_lot::Mutex;

use crate::cluster::Cluster;
use crate::coverage::Coverage;
use crate::error::{Error, ErrorKind};
use crate::format::{Anchor, Manifest, SegmentBackup};
use crate::host::{Event, race, timeout};
use crate::mutants::{Mutant, seeded_bug};
use crate::rate::RateLimiter;
use crate::reader::Reader;
use crate::repository::{Folder, Repository};
use crate::whole::Points;
use catch_up::CatchUp;
use lock::Lock;
pub(crate) use scope::{describe, names_of};

/// Segments in flight.
const WORKERS: usize = 4;

/// The time between checkpoints, as a multiple of the time that one takes.
const CHECKPOINT_SPACING: u32 = 20;

/// Time for each step of the cleanup after a failure, which may have been a stalled store.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(3);

/// How a backup is taken.
#[derive(Clone, Debug)]
pub struct CreateOptions {
    /// The keyspaces; empty for all, with the passwords.
    pub keyspaces: Vec<Name>,
    /// Share no object with earlier backups.
    pub is_full: bool,
    /// The rate while the cluster serves other requests.
    pub bytes_per_second: u64,
    /// The size of a segment to aim for.
    pub segment_bytes: u64,
    /// The uncompressed size at which an object ends.
    pub object_bytes: usize,
}

impl Default for CreateOptions {
    fn default() -> Self {
        Self {
            keyspaces: Vec::new(),
            is_full: false,
            bytes_per_second: 12 << 20,
            segment_bytes: 64 << 20,
            object_bytes: 4 << 20,
        }
    }
}

/// A backup in progress.
struct Job<'a> {
    cluster: &'a Cluster,
    repository: &'a Repository,
    options: &'a CreateOptions,
    limiter: RateLimiter,
    /// `None` if a level was chosen.
    coverage: Option<Coverage>,
    state: Mutex<State>,
}

struct State {
    /// The base, with the finished segments replaced.
    manifest: Manifest,
    /// Indices of keyspace and segment that no worker has taken.
    waiting: Vec<(usize, usize)>,
    /// The first error of each keyspace that cannot be read, by its index.
    failed: BTreeMap<usize, Error>,
    /// The sets of keyspaces that earlier backups have found linked.
    links: Vec<Vec<KeyspaceId>>,
    /// Checkpoints that the next checkpoint or the manifest makes obsolete.
    obsolete: Vec<String>,
    /// `None` while a checkpoint is being written.
    next_checkpoint: Option<MonoTime>,
    /// `manifest.added_bytes` at the last checkpoint.
    saved_bytes: u64,
}

/// Takes a backup, and returns its manifest. If `stop` resolves first, it saves a checkpoint and releases its lock.
/// If only some keyspaces can be read, the backup is [partial](Manifest::partial).
///
/// # Errors
/// No keyspace can be read, the store fails, or the key is not that of the repository.
pub fn create<'a>(
    cluster: &'a Cluster,
    repository: &'a Repository,
    options: &'a CreateOptions,
    stop: BoxFuture<'a, ()>,
) -> BoxFuture<'a, Result<Manifest, Error>> {
    create_anchored(cluster, repository, options, None, &Points::default, stop)
}

/// Like [`create`]. The backup gets the `anchor` if the catalog beside it is of the same cluster. After the scans, `known`
/// returns what a follower has seen of transactions.
pub(crate) fn create_anchored<'a>(
    cluster: &'a Cluster,
    repository: &'a Repository,
    options: &'a CreateOptions,
    anchor: Option<(Anchor, Manifest)>,
    known: &'a (dyn Fn() -> Points + Sync),
    stop: BoxFuture<'a, ()>,
) -> BoxFuture<'a, Result<Manifest, Error>> {
    Box::pin(async move {
        let (host, started) = (&*repository.host, repository.host.wall());
        let mut stopped = Box::pin(async {
            stop.await;
            Error {
                kind: ErrorKind::Interrupted,
                cause: "interrupted".to_owned(),
                fixes: Vec::new(),
            }
        });
        let id = backup_id(started, host.random());
        let lock = Lock::new(repository, &id);
        let mut manifest =
            race(Box::pin(describe(cluster, &options.keyspaces, id, started)), async {
                Err((&mut stopped).await)
            })
            .await?;
        manifest.anchor = anchor
            .and_then(|(anchor, catalog)| catalog.is_of_cluster_of(&manifest).then_some(anchor));
        let state = State {
            manifest,
            waiting: Vec::new(),
            failed: BTreeMap::new(),
            links: Vec::new(),
            obsolete: Vec::new(),
            next_checkpoint: Some(host.mono()),
            saved_bytes: 0,
        };
        let job = Job {
            cluster,
            repository,
            options,
            limiter: RateLimiter::new(options.bytes_per_second),
            coverage: cluster.has_default_level.then(Coverage::default),
            state: Mutex::new(state),
        };
        let ended = Box::pin(async { Err(race(stopped, lock.renew_forever()).await) });
        match race(Box::pin(job.upload(&lock, known)), ended).await {
            Ok(manifest) => job.commit(manifest, &lock).await,
            Err(error) => {
                // If either step fails, the next backup repeats more work, or the lock expires.
                timeout(host, CLEANUP_TIMEOUT, Box::pin(job.save_checkpoint())).await;
                timeout(host, CLEANUP_TIMEOUT, Box::pin(lock.release())).await;
                Err(error.and_fix(
                    "no backup was created; the next one reuses the segments that were finished",
                ))
            }
        }
    })
}

/// Such as `20261227T231500.123Z-7f3a`.
pub(crate) fn backup_id(started: WallTime, random: u64) -> String {
    let time = format_timestamp(
        UNIX_EPOCH + Duration::from_micros(started.as_micros()),
        Precision::Millis,
    );
    format!("{}-{:04x}", time.replace(['-', ':'], ""), random >> 48)
}

impl Job<'_> {
    /// Writes everything but the manifest.
    async fn upload(
        &self,
        lock: &Lock<'_>,
        known: &(dyn Fn() -> Points + Sync),
    ) -> Result<Manifest, Error> {
        let Self { repository, .. } = self;
        lock.write().await?;
        self.plan().await?;
        if seeded_bug(Mutant::ManifestFirst) {
            let manifest = self.manifest();
            repository.write_manifest(&Folder::Backups.name(&manifest.id), &manifest).await?;
        }
        repository
            .host
            .report(Event::Begin(self.state.lock().waiting.len() as u64 * segment::UNITS));
        let mut catch_up = CatchUp::new(self);
        let scans = try_join_all((0..WORKERS).map(|_| self.work())).map_ok(drop);
        Box::pin(catch_up.during(scans)).await?;
        Box::pin(catch_up.finish(known())).await?;
        let mut manifest = self.manifest();
        let failed = std::mem::take(&mut self.state.lock().failed);
        scope::remove_failed(self.cluster, &mut manifest, failed).await?;
        scope::name_links(self.cluster, &mut manifest).await;
        if let Some(coverage) = &self.coverage {
            manifest.set_uncovered(coverage.uncovered());
        }
        let inventory = repository.inventory().await?;
        manifest.objects().try_for_each(|object| inventory.check(object))?;
        lock.check().await?;
        Ok(manifest)
    }

    /// Writes the manifest. If that fails, the lock stays, because the write may still take effect.
    async fn commit(&self, manifest: Manifest, lock: &Lock<'_>) -> Result<Manifest, Error> {
        let name = Folder::Backups.name(&manifest.id);
        self.repository.write_manifest(&name, &manifest).await?;
        if let Err(error) = lock.check().await {
            self.repository.delete(&name).await?;
            return Err(error);
        }
        let obsolete = std::mem::take(&mut self.state.lock().obsolete);
        if let Err(error) = self.delete_all(obsolete).await.and(lock.release().await) {
            self.repository.host.report(Event::Notice(&format!(
                "the backup is complete, but its cleanup failed: {error}"
            )));
        }
        Ok(manifest)
    }

    async fn work(&self) -> Result<(), Error> {
        let host = &self.repository.host;
        while let Some((place, keyspace, base)) = self.next_segment() {
            let (segment, added_bytes) = match self.update(&keyspace, base).await {
                Err(error) if error.kind != ErrorKind::Store => {
                    let state = &mut *self.state.lock();
                    state.waiting.retain(|(keyspace, _)| *keyspace != place.0);
                    state.failed.entry(place.0).or_insert(error);
                    continue;
                }
                result => result?,
            };
            let now = host.mono();
            let is_due = {
                let state = &mut *self.state.lock();
                *state.segment(place) = segment;
                if let Some(backup) = state.manifest.keyspaces.get_mut(place.0) {
                    let bounds = backup.version_max.zip(self.cluster.version_max(keyspace.id));
                    backup.version_max = bounds.map(|(inherited, read)| inherited.max(read));
                }
                state.manifest.added_bytes += added_bytes;
                state.next_checkpoint.take_if(|at| *at <= now).is_some()
            };
            if is_due {
                self.save_checkpoint().await?;
                self.state.lock().next_checkpoint =
                    Some(now.after(host.mono().since(now) * CHECKPOINT_SPACING));
            }
        }
        Ok(())
    }

    fn next_segment(&self) -> Option<((usize, usize), Keyspace, SegmentBackup)> {
        let mut state = self.state.lock();
        let place = state.waiting.pop()?;
        Some((
            place,
            state.manifest.keyspaces.get(place.0)?.definition.clone(),
            state.segment(place).clone(),
        ))
    }

    /// Saves the progress, if there is any. Each checkpoint has a new name, by which `prune` notices it.
    async fn save_checkpoint(&self) -> Result<(), Error> {
        let manifest = {
            let state = self.state.lock();
            if state.manifest.added_bytes == state.saved_bytes {
                return Ok(());
            }
            state.manifest.clone()
        };
        let name =
            Folder::Checkpoints.name(&format!("{}-{:016x}", manifest.id, manifest.added_bytes));
        self.repository.write_manifest(&name, &manifest).await?;
        self.state.lock().saved_bytes = manifest.added_bytes;
        let obsolete = std::mem::replace(&mut self.state.lock().obsolete, vec![name]);
        self.delete_all(obsolete).await
    }

    async fn delete_all(&self, names: Vec<String>) -> Result<(), Error> {
        for name in names {
            self.repository.delete(&name).await?;
        }
        Ok(())
    }

    fn manifest(&self) -> Manifest {
        Manifest { finished: self.repository.host.wall(), ..self.state.lock().manifest.clone() }
    }

    fn reader<'a>(&'a self, keyspace: &'a Keyspace) -> Reader<'a> {
        Reader {
            coverage: self.coverage.as_ref(),
            ..Reader::new(self.cluster, keyspace, &self.limiter)
        }
    }

    fn warn(&self, warning: String) {
        self.state.lock().manifest.warnings.push(warning);
    }
}

impl State {
    fn segment(&mut self, (keyspace, segment): (usize, usize)) -> &mut SegmentBackup {
        let keyspace = self.manifest.keyspaces.get_mut(keyspace);
        keyspace
            .and_then(|keyspace| keyspace.segments.get_mut(segment))
            .expect("the plan does not change")
    }
}
