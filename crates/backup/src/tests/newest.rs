//! What a restore chooses without a time or a backup.

use atoll_protocol::ids::{KeyspaceId, Name};
use atoll_protocol::keyspace::Keyspace;
use atoll_protocol::token::Grouping;

use super::follow::Followed;
use super::losses::name;
use super::*;

impl Followed {
    fn identified() -> Self {
        let followed = Self::new(10);
        followed.lab.source.directories.lock().insert(1);
        followed
    }

    fn add_keyspace(&self, text: &str) {
        let mut keyspaces = self.feed.keyspaces.lock();
        let id = KeyspaceId(keyspaces.last().unwrap().id.0 + 1);
        let created = self.lab.source.now().as_micros();
        let keyspace = Keyspace { id, name: name(text), created, ..keyspaces[0].clone() };
        keyspaces.push(keyspace);
    }

    /// A backup beside the follower.
    async fn back_up_apart(&self, keyspaces: &[Name]) -> String {
        let options = CreateOptions { keyspaces: keyspaces.to_vec(), ..CreateOptions::default() };
        create(&self.cluster, &self.lab.repository, &options, Box::pin(pending())).await.unwrap().id
    }

    async fn newest(&self, keyspaces: &[Name]) -> RestorePoint {
        self.lab.repository.choose_newest(keyspaces).await.unwrap()
    }

    async fn check_newest(&self) -> RestorePoint {
        let point = self.newest(&[]).await;
        assert_eq!(self.data_of(&point).await, self.lab.data());
        assert!(point.left_out.is_empty() && point.choice.unavailable.is_empty(), "{point:?}");
        point
    }
}

fn names(point: &RestorePoint) -> Vec<&str> {
    point.choice.manifest.names().map(Name::as_str).collect()
}

#[tokio::test]
async fn the_newer_of_the_latest_point_and_the_last_backup_is_restored() {
    let followed = Followed::identified();
    let follower = followed.start().await;
    followed.check_newest().await;
    for selection in [&[][..], &[name("default")]] {
        followed.record(&follower).await;
        assert_eq!(followed.check_newest().await.keyspaces.len(), 1);
        followed.lab.write(0..30);
        let id = followed.back_up_apart(selection).await;
        let point = followed.check_newest().await;
        assert!(point.keyspaces.is_empty() && point.choice.sources[0].backup == id);
    }
}

#[tokio::test]
async fn keyspaces_are_created_and_dropped_after_the_backup() {
    let followed = Followed::identified();
    let follower = followed.start().await;
    followed.add_keyspace("old");
    followed.record_all(&follower).await;
    followed.back_up(&follower).await;
    followed.add_keyspace("new");
    followed.record_all(&follower).await;
    followed.feed.keyspaces.lock().remove(1);
    followed.record_all(&follower).await;
    let point = followed.check_newest().await;
    assert_eq!(names(&point), ["default", "new"]);
    assert!(point.choice.warnings[0].contains("--keyspace old"));
    assert_eq!(names(&followed.newest(&[name("old"), name("new")]).await), ["old", "new"]);
    let unknown = followed.lab.repository.choose_newest(&[name("new"), name("none")]).await;
    assert_eq!(unknown.unwrap_err().kind, ErrorKind::NotFound);

    followed.feed.keyspaces.lock().remove(1);
    followed.back_up_apart(&[]).await;
    assert_eq!(names(&followed.check_newest().await), ["default"]);
}

#[tokio::test]
async fn a_keyspace_that_is_not_followed_comes_from_its_backup() {
    let mut followed = Followed::identified();
    followed.add_keyspace("other");
    let id = followed.back_up_apart(&[]).await;
    followed.feed.keyspaces.lock().pop();
    followed.options.backups.keyspaces = vec![name("default")];
    followed.record(&followed.start().await).await;
    let point = followed.check_newest().await;
    assert_eq!(names(&point), ["default", "other"]);
    assert!(point.choice.sources[1].backup == id && point.choice.manifest.requested().is_empty());
}

#[tokio::test]
async fn changes_that_no_backup_supports_are_named() {
    let followed = Followed::identified();
    let follower = followed.start().await;
    followed.feed.expire_cursors();
    followed.record_all(&follower).await;
    followed.back_up_apart(&[]).await;
    let saved = followed.lab.data();
    followed.record(&follower).await;
    let point = followed.newest(&[]).await;
    assert!(point.left_out[&name("default")].contains("cannot be applied"));
    assert_eq!(followed.data_of(&point).await, saved);
}

#[tokio::test]
async fn the_changes_of_a_rebuilt_cluster_need_a_choice_while_it_is_nearly_empty() {
    let followed = Followed::identified();
    followed.record(&followed.start().await).await;
    *followed.lab.source.directories.lock() = [2].into();
    followed.lab.source.data.lock().clear();
    let follower = Follower::new(&followed.lab.repository, followed.options.clone());
    followed.record_all(&follower).await;
    followed.back_up(&follower).await;
    followed.record_all(&follower).await;
    let refused = followed.lab.repository.choose_newest(&[]).await.unwrap_err();
    assert!(refused.cause.contains("another cluster") && refused.fixes[1].contains("--at latest"));
}

#[tokio::test]
async fn a_reused_name_needs_a_choice_unless_a_restore_has_reused_it() {
    for created_as in ["two", "two.2", "two.restoring-0123abcd"] {
        let followed = Followed::identified();
        let follower = followed.start().await;
        followed.add_keyspace("two");
        followed.record_all(&follower).await;
        let backup = followed.back_up(&follower).await.id;
        followed.record_all(&follower).await;
        let dropped = followed.feed.keyspaces.lock().pop().unwrap();
        let first = Keyspace { name: name(created_as), ..dropped.clone() };
        let id = first.derive_grouped_id(Grouping::WholeKey);
        let created = followed.lab.source.now().as_micros();
        followed.feed.keyspaces.lock().push(Keyspace { id, created, ..dropped.clone() });
        followed.record_all(&follower).await;
        let (repository, two) = (&followed.lab.repository, [name("two")]);
        let id_in =
            |point: RestorePoint| point.choice.manifest.keyspace(&two[0]).unwrap().definition.id;
        for wanted in [&two[..], &[]] {
            let chosen = repository.choose_newest(wanted).await;
            if created_as.contains("restoring") {
                assert_eq!(id_in(chosen.unwrap()), id);
                continue;
            }
            let refused = chosen.unwrap_err();
            assert!(refused.cause.contains("`two` was dropped"), "{refused}");
            assert!(refused.fixes[0].ends_with(&format!("--backup {backup}")));
            let time = refused.fixes[1].rsplit_once("--at ").unwrap().1.parse().unwrap();
            assert_eq!(id_in(repository.choose_at(time, None, wanted).await.unwrap()), dropped.id);
        }
    }
}
