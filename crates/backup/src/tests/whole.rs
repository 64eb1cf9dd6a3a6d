//! Whole points in backups and restores. The serial keyspaces are scanned empty, and their feeds follow a script.

use std::collections::BTreeMap;
use std::future::pending;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use atoll_protocol::feed::{FeedPart, PartKeys};
use atoll_protocol::ids::{KeyspaceId, Name};
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::quorum::Level;
use atoll_protocol::record::{Cell, CellBody};
use atoll_protocol::time::WallTime;
use atoll_protocol::version::Timestamp;
use atoll_protocol::wire::Failure;

use super::fake::Fake;
use super::feed::Scripted;
use super::follow::Followed;
use super::{SECOND, keep_last, lock};
use crate::format::{Part, Totals};
use crate::repository::Folder;
use crate::restore::replay::Replay;
use crate::runs::Merged;
use crate::*;

/// The version of each key, which is also its value.
type Versions = BTreeMap<String, u64>;

/// A cluster with the serial keyspaces `shop` and `stock`.
struct Market {
    followed: Followed,
    shop: KeyspaceId,
    stock: KeyspaceId,
}

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

fn versions(pairs: &[(&str, u64)]) -> Versions {
    pairs.iter().map(|(key, version)| ((*key).to_owned(), *version)).collect()
}

/// The part of the group that has written `version` of `keys`.
fn part(keys: &[&'static str], version: u64, keyspaces: &[KeyspaceId]) -> FeedPart {
    let body = CellBody::Value(version.to_string().into());
    let cell = Cell { timestamp: Timestamp(version), expires_at: None, body };
    let written = keys.iter().map(|key| ((*key).into(), cell.clone())).collect();
    FeedPart::new(
        lock(version),
        keyspaces.to_vec(),
        PartKeys::Known { written, checked: Vec::new() },
    )
}

fn unknown(group: u64) -> FeedPart {
    FeedPart::new(lock(group), Vec::new(), PartKeys::Done)
}

/// What `point` restores in `keyspace`.
async fn contents(repository: &Repository, point: &RestorePoint, keyspace: &str) -> Versions {
    let backup = point.choice.manifest.keyspace(&name(keyspace)).unwrap();
    let (id, scratch) = (backup.definition.id, Scratch::temporary());
    let replay = Replay::sort(repository, point, &[], scratch).await.unwrap();
    let runs =
        backup.segments.iter().map(|own| Merged::new(repository, id, &own.runs, Part::Values));
    let mut found = Versions::new();
    for mut entries in runs.chain(replay.changes(id)) {
        while let Some((_, entry)) = entries.next().await.unwrap() {
            let version = str::from_utf8(&entry.values[0].bytes).unwrap().parse().unwrap();
            found.insert(str::from_utf8(&entry.key).unwrap().to_owned(), version);
        }
    }
    found
}

impl Market {
    fn new() -> Self {
        let followed = Followed::new(3);
        let first = followed.feed.keyspaces.lock()[0].clone();
        let [shop, stock] = [("shop", 7 << 40), ("stock", 8 << 40)].map(|(text, id)| {
            let id = KeyspaceId(id).to_serial();
            followed.feed.keyspaces.lock().push(Keyspace { id, name: name(text), ..first.clone() });
            id
        });
        Self { followed, shop, stock }
    }

    fn repository(&self) -> &Repository {
        &self.followed.lab.repository
    }

    /// Adds a pass of a reader.
    fn script(&self, keyspace: KeyspaceId, states: &[(&'static str, u64)], parts: &[FeedPart]) {
        let pass = Scripted { states: states.to_vec(), parts: parts.to_vec() };
        self.followed.feed.script.lock().entry(keyspace).or_default().push_back(pass);
    }

    /// Adds three passes. The second has a part of a transfer, and the third has a later one.
    fn script_transfers(&self) {
        self.script(self.shop, &[("a", 1), ("b", 1)], &[]);
        self.script(self.shop, &[("a", 2)], &[]);
        let parts = [2, 3].map(|version| part(&["a", "b"], version, &[]));
        self.script(self.shop, &[("a", 3), ("b", 3)], &parts);
    }

    async fn create(&self, retry_for: Duration, keyspaces: &[&str]) -> Manifest {
        let Followed { feed, lab, .. } = &self.followed;
        let cluster = Cluster::new(feed.clone(), lab.source.clone(), None, retry_for).unwrap();
        let keyspaces = keyspaces.iter().copied().map(name).collect();
        let options = CreateOptions { keyspaces, ..CreateOptions::default() };
        create(&cluster, self.repository(), &options, Box::pin(pending())).await.unwrap()
    }

    async fn resume(&self) -> Follower<'_> {
        let follower = Follower::new(self.repository(), self.followed.options.clone());
        follower.open(&self.followed.cluster).await.unwrap();
        follower
    }

    /// A follower with a backup, and with its keyspaces in step.
    async fn follow(&self) -> Follower<'_> {
        let follower = self.resume().await;
        self.passes(&follower, 2).await;
        self.followed.back_up(&follower).await;
        self.passes(&follower, 2).await;
        follower
    }

    /// Stores passes of each keyspace, a second apart. Returns a time after the last one.
    async fn passes(&self, follower: &Follower<'_>, count: usize) -> WallTime {
        self.passes_without(follower, count, "").await
    }

    async fn passes_without(&self, follower: &Follower<'_>, count: usize, down: &str) -> WallTime {
        for _ in 0..count {
            for (id, _) in follower.feeds().into_iter().filter(|(_, own)| own.as_str() != down) {
                follower.read_page(&self.followed.cluster, id).await.unwrap();
            }
            follower.flush().await.unwrap();
            self.followed.lab.source.skip_seconds(1);
            self.followed.lab.source.skip_mono(SECOND);
        }
        self.followed.lab.source.wall()
    }

    async fn latest(&self, keyspaces: &[&str]) -> RestorePoint {
        let keyspaces: Vec<_> = keyspaces.iter().copied().map(name).collect();
        self.repository().choose_newest(&keyspaces).await.unwrap()
    }
}

#[tokio::test]
async fn a_backup_is_completed_to_a_whole_point() {
    let market = Market::new();
    market.script_transfers();
    let manifest = market.create(Duration::ZERO, &[]).await;
    let point = market.latest(&[]).await;
    assert_eq!(
        contents(market.repository(), &point, "shop").await,
        versions(&[("a", 2), ("b", 2)])
    );
    assert_eq!((point.may_be_torn(), manifest.warnings.clone()), (Vec::new(), Vec::new()));
    assert!(verify(market.repository(), None, 100).await.unwrap().problems.is_empty());

    let segment = &manifest.keyspace(&name("shop")).unwrap().segments[0];
    assert_eq!(segment.totals, Totals { keys: 2, bytes: 4 });
    let mut listed = Merged::new(market.repository(), market.shop, &segment.runs, Part::Keys);
    while let Some((_, entry)) = listed.next().await.unwrap() {
        assert_eq!(entry.digest, if entry.key == "b" { 0 } else { 2 }, "the patched key has none");
    }
}

#[tokio::test]
async fn a_backup_waits_for_a_whole_point_and_marks_a_keyspace_without_one() {
    for (retry_for, tears) in [(SECOND, 0), (Duration::ZERO, 1)] {
        let market = Market::new();
        let whole = market.create(retry_for, &[]).await;
        (1..=5).for_each(|group| market.script(market.shop, &[], &[unknown(group)]));
        let manifest = market.create(retry_for, &[]).await;
        let (point, shop) = (market.latest(&[]).await, name("shop"));
        assert_eq!(point.may_be_torn(), [(&shop, Tear::NoPoint)][..tears]);
        assert_eq!(manifest.warnings.len(), tears);
        assert_eq!(manifest.keyspaces.iter().filter(|own| own.may_be_torn()).count(), tears);
        let kept = keep_last(market.repository()).await.unwrap().kept;
        assert_eq!(kept.contains(&whole.id), tears == 1, "a torn backup displaces no whole one");
    }
}

#[tokio::test]
async fn before_finalization_a_restore_says_that_it_may_be_torn() {
    let market = Market::new();
    *market.followed.feed.version.lock() = 7;
    market.follow().await;
    let point = market.latest(&["shop"]).await;
    assert_eq!(point.may_be_torn(), [(&name("shop"), Tear::NotRecorded)]);
    let refused = market.repository().choose_whole(RestoreTime::Latest, None, &[]).await;
    assert!(refused.unwrap_err().cause.contains("`shop` has no whole point"));
}

#[tokio::test]
async fn a_recording_from_before_finalization_restores_as_before_until_its_first_point() {
    let market = Market::new();
    *market.followed.feed.version.lock() = 7;
    let stock = market.followed.feed.keyspaces.lock().pop().unwrap();
    let follower = market.follow().await;
    let saved = market.repository().choose(None, &[]).await.unwrap().manifest;
    let listed = saved.keyspaces.iter().filter(|own| own.may_be_torn());
    assert_eq!(listed.map(|own| own.definition.id).collect::<Vec<_>>(), [market.shop]);

    // This one is younger than the backup.
    market.followed.feed.keyspaces.lock().push(stock);
    follower.open(&market.followed.cluster).await.unwrap();
    let mut times = vec![market.passes(&follower, 2).await];
    market.followed.lab.source.skip_seconds(1);
    *market.followed.feed.version.lock() = 8;
    follower.open(&market.followed.cluster).await.unwrap();
    times.push(market.passes(&follower, 1).await);
    let whole = market.passes(&follower, 4).await;
    market.passes(&follower, 1).await;
    let tears = async |time| {
        let point = market.repository().choose_at(RestoreTime::At(time), None, &[]).await.unwrap();
        point.may_be_torn().into_iter().map(|(_, tear)| tear).collect::<Vec<_>>()
    };
    for time in times {
        assert_eq!(tears(time).await, [Tear::NotRecorded; 2]);
    }
    assert_eq!(tears(whole).await, []);
}

#[tokio::test]
async fn a_recording_that_has_looked_for_a_point_in_vain_is_evidently_torn() {
    let market = Market::new();
    (1..=20).for_each(|group| market.script(market.shop, &[], &[unknown(group)]));
    market.follow().await;
    assert_eq!(market.latest(&["shop"]).await.may_be_torn(), [(&name("shop"), Tear::NoPoint)]);
}

#[tokio::test]
async fn a_follower_names_a_linked_keyspace_that_it_does_not_record() {
    let mut market = Market::new();
    market.followed.options.backups.keyspaces = vec![name("shop")];
    let follower = market.follow().await;
    market.script(market.shop, &[("a", 1)], &[part(&["a"], 1, &[market.shop, market.stock])]);
    market.passes(&follower, 1).await;
    follower.open(&market.followed.cluster).await.unwrap();
    market.passes(&follower, 3).await;
    assert_eq!(market.latest(&["shop"]).await.left_behind(), [(&name("shop"), "stock")]);
}

#[tokio::test]
async fn an_erased_keyspace_is_not_named_as_left_behind() {
    let market = Market::new();
    let follower = market.follow().await;
    market.script(market.shop, &[("a", 1)], &[part(&["a"], 1, &[market.shop, market.stock])]);
    market.passes(&follower, 4).await;
    assert_eq!(market.latest(&["shop"]).await.left_behind(), [(&name("shop"), "stock")]);
    market.followed.feed.keyspaces.lock().last_mut().unwrap().id = KeyspaceId(9 << 40).to_serial();
    follower.open(&market.followed.cluster).await.unwrap();
    market.passes(&follower, 4).await;
    assert_eq!(market.latest(&[]).await.left_behind(), []);
    let backup = market.followed.back_up(&follower).await;
    let saved = market.repository().choose(Some(&backup.id), &[]).await.unwrap();
    assert_eq!(RestorePoint::from(saved).left_behind(), []);
}

#[tokio::test]
async fn a_restore_applies_the_patch_of_its_whole_point_and_no_other() {
    let market = Market::new();
    let follower = market.follow().await;
    market.script_transfers();
    let mut times = Vec::new();
    for _ in 0..4 {
        times.push(market.passes(&follower, 1).await);
    }
    for (time, version) in times.into_iter().zip(1..=3) {
        let point = market.repository().choose_at(RestoreTime::At(time), None, &[]).await.unwrap();
        let found = contents(market.repository(), &point, "shop").await;
        assert_eq!(found, versions(&[("a", version), ("b", version)]));
        assert!(point.may_be_torn().is_empty() && point.left_out.is_empty());
    }
    let point = market.latest(&["shop"]).await;
    assert!(point.keyspaces[0].is_whole && Some(point.keyspaces[0].mark) >= follower.mark());
}

#[tokio::test]
async fn a_whole_point_is_never_applied_to_a_later_backup() {
    let market = Market::new();
    let follower = market.follow().await;
    market.script(market.shop, &[("a", 1)], &[]);
    market.passes(&follower, 1).await;
    market.script(market.shop, &[("a", 2), ("b", 2)], &[]);
    let backup = market.followed.back_up(&follower).await;
    market.passes(&follower, 1).await;
    let point = market.repository().choose_at(RestoreTime::Latest, None, &[]).await.unwrap();
    assert_eq!(
        contents(market.repository(), &point, "shop").await,
        versions(&[("a", 2), ("b", 2)])
    );
    let shop = point.keyspaces.iter().find(|own| own.id == market.shop).unwrap();
    assert!(shop.is_whole && shop.mark >= backup.started);

    // This backup has no point of its own.
    (1..=3).for_each(|group| market.script(market.shop, &[], &[unknown(group)]));
    market.followed.back_up(&follower).await;
    market.passes(&follower, 1).await;
    let point = market.repository().choose_at(RestoreTime::Latest, None, &[]).await.unwrap();
    let source = point.choice.sources.iter().find(|source| source.keyspace == shop.name);
    assert_eq!((&source.unwrap().backup, point.may_be_torn().len()), (&backup.id, 0));
}

#[tokio::test]
async fn a_new_keyspace_becomes_restorable_with_its_first_whole_point() {
    let market = Market::new();
    let stock = market.followed.feed.keyspaces.lock().pop().unwrap();
    let follower = market.follow().await;
    market.followed.feed.keyspaces.lock().push(stock);
    follower.open(&market.followed.cluster).await.unwrap();
    for unavailable in [1, 1, 0] {
        market.passes(&follower, 1).await;
        let point = market.latest(&[]).await;
        assert_eq!((point.choice.unavailable.len(), point.may_be_torn().len()), (unavailable, 0));
    }
}

#[tokio::test]
async fn changes_long_after_the_last_whole_point_are_named_or_applied_on_request() {
    let market = Market::new();
    let follower = market.follow().await;
    market.passes(&follower, 1).await;
    let mark = follower.mark();
    for (groups, left_out) in [(1..10, 0), (10..20, 1)] {
        for group in groups {
            market.script(market.shop, &[("a", group)], &[unknown(group)]);
            market.passes(&follower, 1).await;
        }
        let point = market.latest(&[]).await;
        assert_eq!(contents(market.repository(), &point, "shop").await, Versions::new());
        assert_eq!((point.left_out.len(), point.may_be_torn().len()), (left_out, 0));
    }
    assert_eq!(follower.mark(), mark);
    let shop = [name("shop")];
    let point = market.repository().choose_torn(None, None, &shop).await.unwrap();
    assert_eq!(contents(market.repository(), &point, "shop").await, versions(&[("a", 19)]));
    assert_eq!(point.may_be_torn(), [(&shop[0], Tear::NoPoint)]);
}

#[tokio::test]
async fn linked_keyspaces_get_their_latest_common_whole_point() {
    let market = Market::new();
    let (both, repository) = ([market.shop, market.stock], market.repository());
    let mut follower = market.follow().await;
    for version in [1, 2] {
        market.script(market.shop, &[("order", version)], &[part(&["order"], version, &both)]);
        market.script(market.stock, &[], &[]);
        market.script(market.stock, &[("tea", version)], &[part(&["tea"], version, &both)]);
        for _ in 0..5 {
            market.passes(&follower, 1).await;
            let point = market.latest(&[]).await;
            let order = contents(repository, &point, "shop").await.pop_first();
            let tea = contents(repository, &point, "stock").await.pop_first();
            assert_eq!(order.map(|(_, version)| version), tea.map(|(_, version)| version));
            assert!(point.may_be_torn().is_empty() && point.left_behind().is_empty());
        }
        follower = market.resume().await;
    }
    market.passes(&follower, 5).await;
    market.script(market.shop, &[("order", 3)], &[part(&["order"], 3, &[])]);
    market.passes_without(&follower, 30, "stock").await;

    let together = market.latest(&[]).await;
    assert_eq!(contents(repository, &together, "shop").await, versions(&[("order", 2)]));
    assert!(together.left_out[&name("shop")].contains("last common point"));
    assert!(together.may_be_torn().is_empty());
    let alone = market.latest(&["shop"]).await;
    assert_eq!(contents(repository, &alone, "shop").await, versions(&[("order", 3)]));
    assert_eq!((alone.left_behind(), alone.left_out.len()), (vec![(&name("shop"), "stock")], 0));

    market.passes(&follower, 6).await;
    let together = market.latest(&[]).await;
    assert_eq!(contents(repository, &together, "shop").await, versions(&[("order", 3)]));
    assert!(together.left_out.is_empty());
}

#[tokio::test]
async fn a_whole_backup_names_the_linked_keyspaces_that_it_lacks() {
    let market = Market::new();
    market.script(
        market.shop,
        &[("order", 1)],
        &[part(&["order"], 1, &[market.shop, market.stock])],
    );
    // The second one knows the link from the first.
    for _ in 0..2 {
        let warnings = market.create(Duration::ZERO, &["shop"]).await.warnings;
        assert!(warnings[0].contains("with `stock`, which this backup lacks"), "{warnings:?}");
    }
    assert!(market.create(Duration::ZERO, &[]).await.warnings.is_empty());
    assert_eq!(market.latest(&["shop"]).await.left_behind(), [(&name("shop"), "stock")]);
}

fn fixture(folder: &str) -> Repository {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures");
    let store = Location::Folder(fixtures.join(folder).join("repository")).open(None, SECOND);
    let host = Arc::new(Fake::default());
    host.skip_seconds(2_000_000_000);
    Repository::new(store.unwrap(), host, None, 1_000 * SECOND)
}

#[tokio::test]
async fn the_stored_whole_points_of_release_0_1_5_are_restored() {
    let repository = fixture("changes-points");
    let point = repository.choose_newest(&[]).await.unwrap();
    assert_eq!(
        contents(&repository, &point, "shop").await,
        versions(&[("a", 2), ("b", 2), ("order", 4)])
    );
    assert_eq!(contents(&repository, &point, "stock").await, versions(&[("tea", 4)]));
    assert!(point.may_be_torn().is_empty());
    let saved = RestorePoint::from(repository.choose(None, &[name("shop")]).await.unwrap());
    assert_eq!(contents(&repository, &saved, "shop").await, versions(&[("a", 2), ("b", 2)]));
    assert_eq!((saved.may_be_torn().len(), saved.left_behind().len()), (0, 1));
}

#[tokio::test]
async fn the_whole_marks_of_release_0_1_4_are_restored() {
    let (repository, bank) = (fixture("changes-f64c48b9"), [name("bank")]);
    let plain = repository.choose_newest(&bank).await.unwrap();
    assert_eq!(plain.may_be_torn(), [(&bank[0], Tear::NotRecorded)]);
    assert!(contents(&repository, &plain, "bank").await["a"] > 2);
    let whole = repository.choose_whole(RestoreTime::Latest, None, &bank).await.unwrap();
    assert_eq!(contents(&repository, &whole, "bank").await, versions(&[("a", 2), ("b", 2)]));
    assert!(whole.may_be_torn().is_empty());
}

#[tokio::test]
async fn keyspaces_from_separate_backups_are_named() {
    let market = Market::new();
    market.create(60 * SECOND, &["shop", "stock"]).await;
    let newest = async || {
        RestorePoint::from(
            market.repository().choose(None, &[name("shop"), name("stock")]).await.unwrap(),
        )
    };
    assert_eq!(newest().await.may_be_torn(), []);
    market.followed.lab.source.skip_seconds(1);
    let mut later = market.create(60 * SECOND, &["stock"]).await;
    assert_eq!(newest().await.may_be_torn(), [], "the backup of both is chosen");

    // A partial backup is completed from the earlier one.
    let missing = vec![MissingKeyspace { name: name("shop"), reason: "unavailable".to_owned() }];
    later.partial = Some(PartialBackup { requested: vec![name("shop"), name("stock")], missing });
    market.repository().write_manifest(&Folder::Backups.name(&later.id), &later).await.unwrap();
    let tears: Vec<_> = newest().await.may_be_torn().into_iter().map(|(_, tear)| tear).collect();
    assert_eq!(tears, [Tear::RecordedApart; 2]);
}

#[test]
fn a_lock_that_stops_a_backup_is_not_blamed_on_the_level() {
    let error = Error::from(SendError::Failed(Failure::locked(Level::Quorum)));
    assert_eq!(error.kind, ErrorKind::Unavailable);
    assert!(matches!(error.fixes.as_slice(), [fix] if fix.contains("locks-stuck")), "{error}");
}
