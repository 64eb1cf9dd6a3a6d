//! Followers and restores to a time, step by step.

use std::future::{pending, ready};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::time::WallTime;
use futures_util::FutureExt;

use super::fake::{Data, Fake};
use super::feed::WithFeed;
use super::{Lab, SECOND, cluster, keep_last};
use crate::follow::Next;
use crate::format::changes::{Changes, Link};
use crate::host::timeout;
use crate::*;

/// A time, and the keys that a restore to it must have.
type Moment = (WallTime, Data);

pub(super) struct Followed {
    pub(super) lab: Lab,
    pub(super) feed: Arc<WithFeed>,
    pub(super) cluster: Cluster,
    pub(super) options: FollowOptions,
}

impl Followed {
    pub(super) fn new(keys: u64) -> Self {
        let lab = Lab::new(keys);
        let feed = Arc::new(WithFeed::new(lab.source.clone()));
        let cluster = Cluster::new(feed.clone(), lab.source.clone(), None, Duration::ZERO).unwrap();
        let options =
            FollowOptions::new(CreateOptions { segment_bytes: 2_000, ..CreateOptions::default() });
        Self { lab, feed, cluster, options }
    }

    /// Starts a follower, and takes a backup if it needs one.
    pub(super) async fn start(&self) -> Follower<'_> {
        let follower = Follower::new(&self.lab.repository, self.options.clone());
        follower.open(&self.cluster).await.unwrap();
        self.record(&follower).await;
        if follower.backup_needed().now_or_never().is_some() {
            self.back_up(&follower).await;
        }
        follower
    }

    pub(super) async fn back_up(&self, follower: &Follower<'_>) -> Manifest {
        follower.back_up(&self.cluster, Box::pin(pending())).await.unwrap()
    }

    async fn page(&self, follower: &Follower<'_>) -> Next {
        follower.read_page(&self.cluster, follower.feeds()[0].0).await.unwrap()
    }

    async fn pass(&self, follower: &Follower<'_>) -> Moment {
        while self.page(follower).await == Next::Page {}
        (self.lab.source.wall(), self.lab.data())
    }

    /// Changes some keys, and stores a pass.
    pub(super) async fn record(&self, follower: &Follower<'_>) -> Moment {
        let first = self.lab.source.random() % 50;
        self.lab.write(first..first + 12);
        self.lab.source.data.lock().remove((self.lab.source.random() % 50).to_string().as_bytes());
        let moment = self.pass(follower).await;
        follower.flush().await.unwrap();
        moment
    }

    async fn restore(
        &self,
        time: RestoreTime,
        target: &Arc<Fake>,
        buffer_bytes: usize,
    ) -> Result<RestoreReport, Error> {
        let point = self.lab.repository.choose_at(time, None, &[]).await?;
        let scratch = Scratch::new(Arc::new(store::TemporaryStore::default()), buffer_bytes);
        restore_at(
            &cluster(target),
            &self.lab.repository,
            &point,
            &RestoreOptions::default(),
            scratch,
        )
        .await
    }

    async fn restored(&self, time: WallTime) -> Result<Data, Error> {
        let target = Arc::default();
        self.restore(RestoreTime::At(time), &target, 3_000).await?;
        Ok(target.data.lock().clone())
    }

    pub(super) async fn check(&self, moments: &[Moment]) {
        for (time, data) in moments {
            assert_eq!(self.restored(*time).await.unwrap(), *data, "{time:?}");
        }
    }

    pub(super) async fn links(&self) -> Vec<Link> {
        let chains = self.lab.repository.chains().await.unwrap();
        chains.values().flat_map(|chain| chain.links().cloned()).collect()
    }

    pub(super) async fn problems(&self) -> Vec<Problem> {
        verify(&self.lab.repository, None, 100).await.unwrap().problems
    }
}

#[tokio::test]
async fn every_pass_can_be_restored_across_backups_and_kills() {
    let followed = Followed::new(100);
    let mut moments = Vec::new();
    for round in 0..6 {
        let follower = followed.start().await;
        followed.lab.write(0..9);
        moments.push(followed.pass(&follower).await);
        if round == 3 {
            followed.back_up(&follower).await;
        }
        moments.push(followed.record(&follower).await);
        // The kill comes within a pass, whose last page is not stored.
        followed.lab.write(60..95);
        followed.page(&follower).await;
        follower.flush().await.unwrap();
        followed.page(&follower).await;
    }
    followed.check(&moments).await;
    assert_eq!(followed.lab.repository.backups().await.unwrap().len(), 2);
    let [window] = &followed.lab.repository.windows().await.unwrap()[..] else { panic!("a gap") };
    for (inside, step, words) in [(window.from, -1, "earliest"), (window.to, 1, "latest")] {
        followed.restored(inside).await.unwrap();
        let outside = WallTime::from_micros(inside.as_micros().saturating_add_signed(step));
        assert!(followed.restored(outside).await.unwrap_err().fixes[0].contains(words));
    }
}

#[tokio::test]
async fn an_open_pass_is_restored_only_up_to_the_time() {
    let followed = Followed::new(50);
    let follower = followed.start().await;
    let (_, mut before) = followed.record(&follower).await;
    followed.lab.write(10..40);
    let first_page = |key: &[u8]| key.len() == 2 && key[0] == b'1';
    before.extend(followed.lab.data().into_iter().filter(|(key, _)| first_page(key)));
    assert_eq!(followed.page(&follower).await, Next::Page);
    let time = followed.lab.source.wall();
    followed.lab.source.data.lock().clear();
    let after = followed.record(&follower).await;
    followed.check(&[(time, before), after]).await;
}

#[tokio::test]
async fn an_expired_cursor_leaves_a_gap_until_the_next_backup() {
    let followed = Followed::new(100);
    let follower = followed.start().await;
    let before = followed.record(&follower).await;
    let (lost, last) = followed.record(&follower).await;
    let mark = follower.mark();
    followed.lab.write(80..90);
    followed.feed.expire_cursors();
    assert_eq!(followed.page(&follower).await, Next::End);
    follower.open(&followed.cluster).await.unwrap();
    let (unsupported, _) = followed.record(&follower).await;
    assert_eq!(followed.restored(unsupported).await.unwrap_err().kind, ErrorKind::NotFound);
    assert!(mark.is_some() && follower.mark() == mark);
    let target = Arc::default();
    followed.restore(RestoreTime::Latest, &target, 3_000).await.unwrap();
    assert_eq!(*target.data.lock(), last);

    let follower = followed.start().await;
    followed.check(&[before, followed.record(&follower).await]).await;
    for time in [lost, unsupported] {
        assert!(followed.restored(time).await.unwrap_err().fixes[0].contains("has a gap"));
    }
    assert!(followed.problems().await.is_empty());
}

#[tokio::test]
async fn a_prune_that_fails_at_any_step_leaves_the_kept_period_restorable() {
    for step in (0..).step_by(2) {
        let mut followed = Followed::new(10);
        followed.options.keep = SECOND;
        let follower = followed.start().await;
        let (old, _) = followed.record(&follower).await;
        followed.record(&follower).await;
        let base = followed.back_up(&follower).await;
        while followed.lab.source.wall() < base.finished.after(SECOND) {}
        let kept = [followed.record(&follower).await, followed.record(&follower).await];
        followed.back_up(&follower).await;
        followed.lab.create().await;
        let failing = followed.lab.faulty(move |number| {
            ready(if number == step { Err(io::ErrorKind::Other.into()) } else { Ok(()) })
        });
        let result = keep_last(&failing).await;
        followed.check(&kept).await;
        assert!(followed.problems().await.is_empty());
        if let Ok(report) = result {
            assert_eq!(report.removed.len(), 1);
            assert_eq!(followed.links().await.len(), 3);
            assert_eq!(followed.restored(old).await.unwrap_err().kind, ErrorKind::NotFound);

            // Without a follower, the changes age out.
            while followed.lab.source.wall() < base.finished.after(4 * SECOND) {}
            let last = followed.lab.create().await;
            assert_eq!(keep_last(&followed.lab.repository).await.unwrap().kept, [last.id]);
            return assert!(followed.links().await.is_empty());
        }
    }
}

#[tokio::test]
async fn a_lost_object_is_reported_and_affects_only_the_time_until_the_next_backup() {
    for is_missing in [false, true] {
        let followed = Followed::new(20);
        let follower = followed.start().await;
        let before = followed.record(&follower).await;
        let lost = [followed.record(&follower).await, followed.record(&follower).await];
        followed.back_up(&follower).await;
        let after = followed.record(&follower).await;
        let name = followed.links().await[2].name();
        let store = &followed.lab.store;
        if is_missing { store.delete(&name) } else { store.put(&name, "cut".into()) }
            .await
            .unwrap();
        let [problem] = &followed.problems().await[..] else { panic!("one problem") };
        assert!(name.starts_with(problem.object.trim_end_matches('*')));
        for (time, _) in lost {
            followed.restored(time).await.unwrap_err();
        }
        followed.check(&[before, after]).await;
    }
}

#[tokio::test]
async fn two_followers_and_a_damaged_head_fork_the_chain_without_harm() {
    let followed = Followed::new(20);
    let followers = [followed.start().await, followed.start().await];
    let mut moments = Vec::new();
    for follower in followers.iter().cycle().take(5) {
        moments.push(followed.record(follower).await);
        followed.back_up(follower).await;
    }
    followed.record(&followers[0]).await;
    let head = followed.links().await.pop().unwrap();
    followed.lab.store.put(&head.name(), "cut".into()).await.unwrap();
    moments.push(followed.record(&followed.start().await).await);
    followed.check(&moments).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_restore_of_many_objects_resumes_only_with_the_same_time() {
    let followed = Followed::new(1_500);
    let follower = followed.start().await;
    let (other, _) = followed.record(&follower).await;
    for _ in 0..70 {
        followed.record(&follower).await;
    }
    let target = Arc::new(Fake::default());
    *target.stuck.lock() = followed.lab.source.keys().into_values().nth(400).unwrap();
    let stuck = followed.restore(RestoreTime::Latest, &target, 1 << 20);
    assert!(timeout(&*target, SECOND, Box::pin(stuck)).await.is_none());
    target.stuck.lock().clear();
    let refused = followed.restore(RestoreTime::At(other), &target, 3_000).await.unwrap_err();
    assert!(refused.cause.contains("another unfinished restore"), "{refused}");
    let report = followed.restore(RestoreTime::Latest, &target, 3_000).await.unwrap();
    assert!(report.keyspaces[0].resumed_keys > 0);
    assert_eq!(*target.data.lock(), followed.lab.data());
}

#[tokio::test]
async fn a_restore_resumes_after_passes_without_changes() {
    let followed = Followed::new(100);
    let follower = followed.start().await;
    followed.record(&follower).await;
    let target = Arc::new(Fake::default());
    *target.stuck.lock() = followed.lab.source.keys().into_values().nth(40).unwrap();
    let stuck = followed.restore(RestoreTime::Latest, &target, 1 << 20);
    assert!(timeout(&*target, SECOND, Box::pin(stuck)).await.is_none());
    assert!(target.marker.lock().is_some());
    target.stuck.lock().clear();
    followed.record_all(&follower).await;
    followed.restore(RestoreTime::Latest, &target, 1 << 20).await.unwrap();
    assert_eq!(*target.data.lock(), followed.lab.data());
}

#[tokio::test]
async fn keys_that_only_the_changes_have_are_not_skipped_as_an_unused_default() {
    let followed = Followed::new(0);
    let follower = followed.start().await;
    followed.lab.source.data.lock().clear();
    followed.back_up(&follower).await;
    followed.record(&follower).await;
    let refused = followed.restore(RestoreTime::Latest, &Lab::new(1).source, 3_000).await;
    assert!(refused.unwrap_err().cause.contains("is not empty"));
}

#[tokio::test]
async fn a_stalled_store_stops_the_reads_and_loses_nothing() {
    let mut followed = Followed::new(0);
    followed.start().await;
    followed.options.backups.object_bytes = 1_000;
    let gate = Arc::new(tokio::sync::Mutex::new(()));
    let passage = gate.clone();
    let repository = followed.lab.faulty(move |_| passage.clone().lock_owned().map(|_| Ok(())));
    let follower = Follower::new(&repository, followed.options.clone());
    follower.open(&followed.cluster).await.unwrap();
    followed.lab.write(0..300);
    let closed = gate.lock().await;
    assert_eq!(follower.run(&followed.cluster).await.unwrap_err().kind, ErrorKind::Store);
    assert!(followed.feed.pages() < 10, "{}", followed.feed.pages());
    drop(closed);
    while followed.feed.pages() < 40 {
        assert!(
            timeout(&*followed.lab.source, SECOND, follower.run(&followed.cluster)).await.is_none()
        );
    }
    let target = Arc::default();
    follower.flush().await.unwrap();
    followed.restore(RestoreTime::Latest, &target, 3_000).await.unwrap();
    assert_eq!(*target.data.lock(), followed.lab.data());
}

#[tokio::test]
async fn truncated_content_and_newer_formats_are_refused() {
    let followed = Followed::new(5);
    followed.record(&followed.start().await).await;
    let repository = &followed.lab.repository;
    let name = followed.links().await[1].name();
    let content = repository.read(&name).await.unwrap().unwrap();
    assert_eq!(Changes::decode(content.clone()).unwrap().encode(), content);
    assert!((0..content.len()).all(|length| Changes::decode(content.slice(..length)).is_none()));
    repository.write(&name, &[2]).await.unwrap();
    assert_eq!(repository.windows().await.unwrap_err().fixes, ["upgrade atoll"]);
}
