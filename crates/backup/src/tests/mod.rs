//! Whole commands against a fake cluster, with a fault at every step of the store.

mod access;
mod coverage;
mod damage;
mod fake;
mod feed;
mod follow;
mod history;
mod whole;
mod newest;
mod residency;
mod losses;

use std::future::pending;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use atoll_protocol::record::Lock;
use futures_util::FutureExt;
use futures_util::future::join;

use crate::host::timeout;
use crate::*;
use fake::{Data, Fake, polls};

const SECOND: Duration = Duration::from_secs(1);

struct Lab {
    source: Arc<Fake>,
    store: MemoryStore,
    repository: Repository,
}

/// The lock of the group `id`.
pub(crate) fn lock(id: u64) -> Lock {
    let json = format!(r#"{{"id": {id}, "attempt": {{"time": 1, "incarnation": 1}}}}"#);
    serde_json::from_str(&json).unwrap()
}

fn cluster(fake: &Arc<Fake>) -> Cluster {
    Cluster::new(fake.clone(), fake.clone(), None, Duration::ZERO).unwrap()
}

async fn keep_last(repository: &Repository) -> Result<PruneReport, Error> {
    prune(
        repository,
        PruneOptions {
            series_of: None,
            retention: Retention::default(),
            lock_timeout: 1_000 * SECOND,
            mode: PruneMode::Delete,
        },
    )
    .await
}

impl Lab {
    fn new(keys: u64) -> Self {
        let source = Arc::new(Fake::default());
        let store = MemoryStore::new(source.clone());
        let lab = Self {
            repository: Repository::new(Arc::new(store.clone()), source.clone(), None, SECOND),
            source,
            store,
        };
        lab.write(0..keys);
        lab
    }

    fn write(&self, keys: Range<u64>) {
        self.source.data.lock().extend(
            keys.map(|key| (key.to_string().into(), self.source.random().to_string().into())),
        );
    }

    fn data(&self) -> Data {
        self.source.data.lock().clone()
    }

    /// The same repository, with `fault` before and after each call. It gets the number of the step.
    fn faulty<F: Future<Output = io::Result<()>> + Send + 'static>(
        &self,
        fault: impl Fn(u64) -> F + Send + Sync + 'static,
    ) -> Repository {
        let steps = AtomicU64::new(0);
        let store =
            self.store.with_fault(move || fault(steps.fetch_add(1, Ordering::Relaxed)).boxed());
        Repository::new(Arc::new(store), self.source.clone(), None, 10 * SECOND)
    }

    async fn create_in(&self, repository: &Repository) -> Result<Manifest, Error> {
        let options =
            CreateOptions { segment_bytes: 2_000, object_bytes: 600, ..CreateOptions::default() };
        create(&cluster(&self.source), repository, &options, Box::pin(pending())).await
    }

    async fn create(&self) -> Manifest {
        self.create_in(&self.repository).await.unwrap()
    }

    async fn restore_to(&self, target: &Arc<Fake>) -> Result<RestoreReport, Error> {
        restore(
            &cluster(target),
            &self.repository,
            &self.repository.latest(&[]).await?,
            &RestoreOptions::default(),
        )
        .await
    }

    async fn restored(&self) -> Result<Data, Error> {
        let target = Arc::default();
        let result = self.restore_to(&target).await;
        let data = target.data.lock().clone();
        assert!(
            result.is_ok() || data.is_empty() || target.marker.lock().is_some(),
            "a part was published"
        );
        result.map(|_| data)
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_long_series_stays_correct_and_its_size_bounded() {
    let (lab, mut runs, mut segments) = (Lab::new(10), Vec::new(), Vec::new());
    for round in 0..60 {
        lab.write(if round == 2 { 0..500 } else { round * 5..round * 5 + 5 });
        lab.source.data.lock().remove((round * 7).to_string().as_bytes());
        let manifest = lab.create().await;
        keep_last(&lab.repository).await.unwrap();
        assert_eq!(lab.restored().await.unwrap(), lab.data(), "round {round}");
        assert_eq!(
            lab.repository.inventory().await.unwrap().0.values().sum::<u64>(),
            manifest.stored_bytes()
        );
        runs.extend(manifest.keyspaces[0].segments.iter().map(|segment| segment.runs.len()));
        segments.push(manifest.keyspaces[0].segments.len());
    }
    assert_eq!((runs.iter().max(), segments[0], segments[59]), (Some(&16), 1, 8));
    lab.source.data.lock().clear();
    assert_eq!((lab.create().await.keys(), lab.create().await.stored_bytes()), (0, 0));
}

#[tokio::test]
#[ignore = "slow"]
async fn a_store_that_fails_or_stalls_at_any_step_leaves_no_partial_backup() {
    for stalls in [false, true] {
        let mut resumed = 0;
        for step in 0.. {
            let lab = Lab::new(100);
            let faulty = lab.faulty(move |number| async move {
                if number < step {
                    Ok(())
                } else if stalls {
                    pending().await
                } else {
                    Err(io::ErrorKind::StorageFull.into())
                }
            });
            let result = lab.create_in(&faulty).await;
            match lab.restored().await {
                Ok(data) => assert_eq!(data, lab.data()),
                Err(error) => {
                    assert!(error.kind == ErrorKind::NotFound && result.is_err(), "{error}")
                }
            }
            let Err(error) = result else { break };
            assert!(
                error.cause.contains(if stalls {
                    "no answer within 10s"
                } else {
                    "no storage space"
                }),
                "{error}"
            );
            lab.write(95..105);
            let manifest = lab.create().await;
            assert_eq!(lab.restored().await.unwrap(), lab.data(), "step {step}");
            resumed += usize::from(manifest.added_bytes < manifest.stored_bytes());
        }
        assert!(resumed > 20, "{resumed}");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_prune_that_pauses_anywhere_beside_a_backup_that_pauses_anywhere_removes_nothing_needed()
{
    let mut deferred = [0, 0];
    for (create_at, prune_at) in
        (0..32).flat_map(|first| (0..28).map(move |second| (first, second)))
    {
        for (create_for, prune_for) in [(2, 4), (4, 2)] {
            let lab = Lab::new(5);
            for _ in 0..2 {
                lab.create().await;
                lab.write(0..4);
            }
            let pausing = |at, count| {
                lab.faulty(move |step| polls(if step == at { count } else { 0 }).map(Ok))
            };
            let (created, pruned) = join(
                lab.create_in(&pausing(create_at, create_for)),
                keep_last(&pausing(prune_at, prune_for)),
            )
            .await;
            assert!(created.unwrap().warnings.is_empty());
            deferred[usize::from(pruned.unwrap().deferred.is_some())] += 1;
            assert!(verify(&lab.repository, None, 0).await.unwrap().problems.is_empty());
        }
    }
    assert!(!deferred.contains(&0), "{deferred:?}");
}

#[tokio::test]
async fn every_damaged_or_missing_object_is_named_and_never_restored() {
    for (index, is_missing) in (0..).flat_map(|index| [(index, false), (index, true)]) {
        let lab = Lab::new(100);
        let manifest = lab.create().await;
        let Some(name) = manifest.objects().nth(index).map(|object| &object.name) else {
            return assert!(index > 8);
        };
        let mut bytes = lab.store.get(name).await.unwrap().unwrap().to_vec();
        bytes[20] ^= 4;
        if is_missing { lab.store.delete(name) } else { lab.store.put(name, bytes.into()) }
            .await
            .unwrap();
        let report = verify(&lab.repository, None, 100).await.unwrap();
        assert!(
            report.intact.is_empty()
                && report.problems.iter().map(|problem| &problem.object).eq([name])
        );
        let restored = lab.restored().await;
        assert!(
            restored
                .as_ref()
                .map_or_else(|error| error.cause.contains(name), |data| *data == lab.data())
        );
        let next = lab.create().await;
        assert!(next.warnings[0].contains(name));
        assert_eq!(verify(&lab.repository, None, 100).await.unwrap().intact, [next.id]);
    }
}

#[tokio::test]
async fn a_damaged_manifest_stops_prune_and_the_choice_of_the_latest_but_not_the_next_backup() {
    let lab = Lab::new(5);
    lab.create().await;
    let name = format!("backups/{}.atoll", lab.create().await.id);
    lab.store.put(&name, "cut".into()).await.unwrap();
    assert!(lab.restored().await.unwrap_err().cause.contains(&name));
    assert!(lab.create().await.warnings[0].contains(&name));
    assert!(keep_last(&lab.repository).await.unwrap_err().cause.contains(&name));
    assert_eq!(verify(&lab.repository, None, 100).await.unwrap().intact.len(), 2);
    assert_eq!(lab.restored().await.unwrap(), lab.data());
}

#[tokio::test]
async fn a_stale_fetch_is_corrected_by_the_next_backup() {
    let lab = Lab::new(10);
    lab.create().await;
    *lab.source.stale.lock() = lab.data();
    lab.write(0..1);
    lab.create().await;
    lab.source.stale.lock().clear();
    lab.create().await;
    assert_eq!(lab.restored().await.unwrap(), lab.data());
}

#[tokio::test]
#[ignore = "slow"]
async fn a_resumed_restore_skips_only_complete_batches() {
    let (lab, target) = (Lab::new(3_000), Arc::new(Fake::default()));
    lab.create().await;
    for position in [700, 700, 1_300] {
        *target.stuck.lock() = lab.source.keys().into_values().nth(position).unwrap();
        assert!(timeout(&*target, SECOND, Box::pin(lab.restore_to(&target))).await.is_none());
    }
    target.stuck.lock().clear();
    assert_eq!(lab.restore_to(&target).await.unwrap().keyspaces[0].resumed_keys, 1_280);
    assert_eq!(*target.data.lock(), lab.data());
    assert!(lab.restore_to(&target).await.unwrap_err().cause.contains("is not empty"));
}

#[tokio::test]
async fn a_write_just_before_default_is_closed_stops_the_restore() {
    let (lab, target) = (Lab::new(5), Arc::new(Fake::default()));
    lab.create().await;
    target.racing.lock().insert("key".into(), "value".into());
    assert!(lab.restore_to(&target).await.unwrap_err().cause.contains("has just written"));
    assert_eq!((target.data.lock().len(), *target.marker.lock()), (1, None));
}

#[tokio::test]
async fn empty_backups_never_displace_the_last_one_with_data() {
    let lab = Lab::new(5);
    let with_data = lab.create().await.id;
    lab.source.data.lock().clear();
    let [_, empty] = [lab.create().await.id, lab.create().await.id];
    assert_eq!(keep_last(&lab.repository).await.unwrap().kept, [empty, with_data]);
}
