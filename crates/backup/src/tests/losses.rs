//! Change logs with lost objects, gaps, renamed keyspaces and wrong clocks.

use atoll_protocol::ids::{KeyspaceId, Name};
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::time::WallTime;

use super::follow::Followed;
use super::*;
use crate::follow::Next;
use crate::repository::Folder;

const ROUNDS: usize = 5;
const DAY_SECONDS: u64 = 86_400;

/// What happens in one round. Clocks step by this many seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Damage {
    Missing,
    Unreadable,
    Gap,
    Rename,
    ClockCorrected(i64),
    ClockBreaks(i64),
}

/// Some writes, and the object that has them.
struct Round {
    written: WallTime,
    /// By the follower's clock.
    recorded: WallTime,
    name: Name,
    data: Data,
}

pub(super) fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

impl Followed {
    /// Stores a pass of each keyspace, and replaces the feeds that have expired. Returns the new object's name.
    pub(super) async fn record_all(&self, follower: &Follower<'_>) -> String {
        let known = self.links().await;
        for _ in 0..2 {
            follower.open(&self.cluster).await.unwrap();
            for (id, _) in follower.feeds() {
                while follower.read_page(&self.cluster, id).await.unwrap() == Next::Page {}
            }
        }
        follower.flush().await.unwrap();
        self.links().await.iter().find(|link| !known.contains(link)).unwrap().name()
    }

    async fn latest(&self) -> RestorePoint {
        self.lab.repository.choose_at(RestoreTime::Latest, None, &[]).await.unwrap()
    }

    /// Restores the first keyspace of `point`.
    pub(super) async fn data_of(&self, point: &RestorePoint) -> Data {
        let target = Arc::default();
        let options = RestoreOptions {
            keyspaces: vec![point.choice.sources[0].keyspace.clone()],
            rename: Some(name("default")),
            ..RestoreOptions::default()
        };
        let scratch = Scratch::new(Arc::new(MemoryStore::new(self.lab.source.clone())), 1 << 20);
        restore_at(&cluster(&target), &self.lab.repository, point, &options, scratch)
            .await
            .unwrap();
        target.data.lock().clone()
    }

    /// Records with `damage` in the round `at`, and a backup after the round `backup`.
    async fn rounds(&self, damage: Damage, at: usize, backup: Option<usize>) -> Vec<Round> {
        let Lab { source, store, .. } = &self.lab;
        source.skip_seconds(DAY_SECONDS);
        if let Damage::ClockCorrected(lead) = damage {
            *source.lead.lock() = lead;
        }
        let follower = self.start().await;
        let mut rounds = Vec::new();
        for number in 0..ROUNDS {
            source.skip_seconds(if number == 0 { 0 } else { 5 });
            let damage_now = (number == at).then_some(damage);
            match damage_now {
                Some(Damage::Gap) => self.feed.expire_cursors(),
                Some(Damage::Rename) => self.feed.keyspaces.lock()[0].name = name("renamed"),
                Some(Damage::ClockCorrected(_)) => *source.lead.lock() = 0,
                Some(Damage::ClockBreaks(lead)) => *source.lead.lock() = lead,
                _ => {}
            }
            let first = source.random() % 20;
            self.lab.write(first..first + 12);
            source.data.lock().pop_first();
            let written = match damage {
                Damage::ClockBreaks(1..) => source.wall(),
                _ => source.now(),
            };
            let object = self.record_all(&follower).await;
            let recorded =
                self.links().await.iter().find(|link| link.name() == object).unwrap().time;
            rounds.push(Round {
                written,
                recorded,
                name: follower.feeds().remove(0).1,
                data: self.lab.data(),
            });
            match damage_now {
                Some(Damage::Missing) => store.delete(&object).await.unwrap(),
                Some(Damage::Unreadable) => store.put(&object, "cut".into()).await.unwrap(),
                _ => {}
            }
            if backup == Some(number) {
                self.back_up(&follower).await;
            }
        }
        self.problems().await;
        rounds
    }

    /// The round that `point` restores, which must be the last one before its mark, or a later one.
    async fn round_of(&self, point: &RestorePoint, rounds: &[Round], case: &str) -> usize {
        let data = self.data_of(point).await;
        let restored = rounds.iter().position(|round| round.data == data).expect(case);
        let keyspace = &point.keyspaces[0];
        assert!(rounds[restored + 1..].iter().all(|round| round.written > keyspace.mark), "{case}");
        assert_eq!(keyspace.name, rounds[restored].name, "{case}");
        restored
    }
}

async fn check_restores(damage: Damage, at: usize, backup: Option<usize>) {
    let case = format!("{damage:?} in round {at}, backup after {backup:?}");
    let followed = Followed::new(10);
    let rounds = followed.rounds(damage, at, backup).await;
    let is_lost = matches!(damage, Damage::Missing | Damage::Unreadable);
    let is_harmless =
        matches!(damage, Damage::Rename | Damage::ClockBreaks(1..) | Damage::ClockCorrected(..0));
    let repaired = backup.filter(|backup| *backup >= at + usize::from(is_lost));
    let is_restorable = |number| is_harmless || repaired.is_some_and(|repaired| number > repaired);

    let latest = followed.latest().await;
    let restored = followed.round_of(&latest, &rounds, &case).await;
    let last = ROUNDS - 1;
    assert_eq!(restored, if is_restorable(last) { last } else { at - 1 }, "{case}");
    // The loss of the last object leaves no trace, except for a later backup.
    let is_invisible = damage == Damage::Missing && at == last && backup != Some(last - 1);
    assert_eq!(latest.left_out.is_empty(), restored == last || is_invisible, "{case}");

    for (number, round) in rounds.iter().enumerate() {
        let case = format!("{case}, restore of {number}");
        let time = RestoreTime::At(round.recorded);
        match followed.lab.repository.choose_at(time, None, std::slice::from_ref(&round.name)).await
        {
            Ok(point) => {
                let restored = followed.round_of(&point, &rounds, &case).await;
                // Of two rounds with the same time, that with the correct clock is meant.
                let is_misdated = match damage {
                    Damage::ClockCorrected(1..) => number < at,
                    Damage::ClockBreaks(..0) => number >= at,
                    _ => false,
                };
                assert!(restored == number || is_misdated || !point.left_out.is_empty(), "{case}");
            }
            Err(error) => {
                assert_eq!(error.kind, ErrorKind::NotFound, "{case}");
                // A gap begins with the end of the last pass.
                let first = at - usize::from(damage == Damage::Gap);
                assert!(number >= first && !is_restorable(number), "{case}: {error}");
            }
        }
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn after_any_one_damage_a_restore_is_complete_up_to_its_mark_and_names_the_rest() {
    let mut damages = vec![Damage::Missing, Damage::Unreadable, Damage::Gap, Damage::Rename];
    damages.extend([17, 9_000, -9_000].map(Damage::ClockCorrected));
    damages.extend([-17, -9_000, 9_000].map(Damage::ClockBreaks));
    for damage in damages {
        for at in 1..ROUNDS {
            for backup in [None, Some(1), Some(3)] {
                Box::pin(check_restores(damage, at, backup)).await;
            }
        }
    }
}

#[tokio::test]
async fn each_keyspace_has_its_own_latest_point() {
    let followed = Followed::new(10);
    let first = followed.feed.keyspaces.lock()[0].clone();
    let other = Keyspace { id: KeyspaceId(first.id.0 + 1), name: name("other"), ..first };
    followed.feed.keyspaces.lock().push(other);
    let follower = followed.start().await;
    let (time, data) = followed.record(&follower).await;
    let point = followed.latest().await;
    assert_eq!(point.choice.unavailable, [name("other")]);
    assert_eq!(followed.data_of(&point).await, data);
    let refused = followed.lab.repository.choose_at(RestoreTime::At(time), None, &[]).await;
    assert!(refused.unwrap_err().fixes[0].contains("`other`"));

    followed.record_all(&follower).await;
    followed.back_up(&follower).await;
    followed.record_all(&follower).await;
    followed.feed.expire_last_cursor();
    followed.lab.write(0..30);
    followed.record_all(&follower).await;
    let point = followed.latest().await;
    assert!(point.left_out.keys().eq([&name("other")]));
    assert!(point.keyspaces[0].mark > point.keyspaces[1].time);
    assert_eq!(followed.data_of(&point).await, followed.lab.data());
}

#[tokio::test]
async fn a_former_name_has_its_own_window_and_latest_point() {
    let followed = Followed::new(10);
    let rounds = followed.rounds(Damage::Rename, 2, None).await;
    let repository = &followed.lab.repository;
    let names = [name("default"), name("renamed")];
    assert!(repository.windows().await.unwrap().iter().map(|window| &window.keyspace).eq(&names));
    let point = repository.choose_at(RestoreTime::Latest, None, &names[..1]).await.unwrap();
    assert!(point.left_out[&names[0]].contains("`renamed`"));
    assert_eq!(followed.data_of(&point).await, rounds[1].data);
    let both = repository.choose_at(RestoreTime::Latest, None, &names).await;
    assert_eq!(both.unwrap_err().kind, ErrorKind::Invalid);
}

#[tokio::test]
async fn a_later_backup_with_a_slow_clock_is_named() {
    let followed = Followed::new(10);
    let source = &followed.lab.source;
    source.skip_seconds(DAY_SECONDS);
    let follower = followed.start().await;
    followed.record(&follower).await;
    source.skip_seconds(30);
    *source.lead.lock() = -120;
    followed.lab.create().await;
    *source.lead.lock() = 0;
    assert!(followed.latest().await.left_out[&name("default")].contains("the newer backup"));
}

#[tokio::test]
async fn a_follower_withdraws_its_mark_and_replaces_a_broken_base() {
    for (index, is_missing) in (0..5).flat_map(|index| [(index, false), (index, true)]) {
        let followed = Followed::new(10);
        let Lab { repository, store, .. } = &followed.lab;
        let follower = followed.start().await;
        followed.record(&follower).await;
        followed.record(&follower).await;
        follower.audit().await.unwrap();
        assert!(follower.mark().is_some());
        let base = repository.latest(&[]).await.unwrap();
        let mut objects: Vec<_> = followed.links().await.iter().map(|link| link.name()).collect();
        objects.push(Folder::Backups.name(&base.id));
        objects.extend(base.objects().map(|object| object.name.clone()));
        let object = &objects[index];
        if is_missing {
            store.delete(object).await.unwrap();
        } else {
            store.put(object, "cut".into()).await.unwrap();
            followed.problems().await;
        }
        follower.audit().await.unwrap();
        followed.record(&follower).await;
        assert_eq!(follower.mark(), None, "{object}");
        follower.backup_needed().now_or_never().unwrap();
        followed.back_up(&follower).await;
        let (_, data) = followed.record(&follower).await;
        follower.audit().await.unwrap();
        let point = followed.latest().await;
        assert!(follower.mark().is_some() && point.left_out.is_empty(), "{object}");
        assert_eq!(followed.data_of(&point).await, data);
    }
}

#[tokio::test]
async fn a_datacenter_that_is_cut_off_keeps_its_last_mark() {
    let followed = Followed::new(10);
    followed.feed.keyspaces.lock()[0].replication_factor =
        [(name("ap"), 1), (name("us"), 0)].into();
    followed.feed.covered.lock().push(name("ap"));
    let follower = followed.start().await;
    followed.record_all(&follower).await;
    let expected = [(name("ap"), followed.latest().await.keyspaces[0].mark)].into();
    followed.feed.covered.lock().clear();
    followed.record_all(&follower).await;
    let (time, _) = followed.record(&follower).await;
    assert_eq!(follower.uncovered(), expected);
    followed.feed.covered.lock().push(name("ap"));
    followed.record(&follower).await;
    assert!(follower.uncovered().is_empty());
    let point = followed.lab.repository.choose_at(RestoreTime::At(time), None, &[]).await.unwrap();
    assert_eq!(point.keyspaces[0].uncovered, expected);
}

#[tokio::test]
async fn a_wrong_clock_prunes_no_recent_change_and_no_lock() {
    let days = 3 * DAY_SECONDS.cast_signed();
    for (before, after) in [(0, days), (-days, 0)] {
        let followed = Followed::new(10);
        let Lab { source, repository, .. } = &followed.lab;
        source.skip_seconds(10 * DAY_SECONDS);
        repository.write(&Folder::Locks.name("1"), &[]).await.unwrap();
        *source.lead.lock() = before;
        let follower = followed.start().await;
        let recent = [followed.record(&follower).await];
        for lead in [before, after, after] {
            *source.lead.lock() = lead;
            followed.record(&follower).await;
            followed.back_up(&follower).await;
            assert!(keep_last(repository).await.unwrap().deferred.is_some());
        }
        followed.check(&recent).await;

        source.skip_seconds(5 * DAY_SECONDS);
        followed.record(&follower).await;
        followed.back_up(&follower).await;
        assert!(keep_last(repository).await.unwrap().deferred.is_none());
        assert_eq!(followed.links().await.len(), 2);
    }
}

#[tokio::test]
async fn a_backup_with_a_doubtful_date_displaces_no_other() {
    let lab = Lab::new(3);
    let correct = lab.create().await.id;
    *lab.source.lead.lock() = DAY_SECONDS.cast_signed();
    lab.create().await;
    let doubtful = lab.create().await.id;
    assert_eq!(keep_last(&lab.repository).await.unwrap().kept, [doubtful, correct]);
}
