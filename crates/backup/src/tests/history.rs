//! Retention and the choice of a backup, on manifests that differ in their keyspaces, dates and clusters.

use atoll_protocol::ids::Name;
use atoll_protocol::time::WallTime;

use super::*;
use crate::repository::Folder;

fn names(list: &str) -> Vec<Name> {
    list.split_whitespace().map(|name| Name::new(name).unwrap()).collect()
}

impl Lab {
    /// A backup that has the keyspaces `saved` and could not read `missing`, changed by `edit`.
    async fn add(&self, saved: &str, missing: &str, edit: impl FnOnce(&mut Manifest)) -> String {
        let mut manifest = self.create().await;
        remove(&self.repository, std::slice::from_ref(&manifest.id)).await.unwrap();
        let mut template = manifest.keyspaces.remove(0);
        for name in names(saved) {
            template.definition.name = name;
            manifest.keyspaces.push(template.clone());
        }
        if !missing.is_empty() {
            let missing = names(missing)
                .into_iter()
                .map(|name| MissingKeyspace { name, reason: String::new() });
            manifest.partial =
                Some(PartialBackup { requested: Vec::new(), missing: missing.collect() });
            manifest.selection = names(saved);
        }
        edit(&mut manifest);
        self.repository
            .write_manifest(&Folder::Backups.name(&manifest.id), &manifest)
            .await
            .unwrap();
        manifest.id
    }

    async fn kept(&self) -> Vec<String> {
        keep_last(&self.repository).await.unwrap().kept
    }
}

#[tokio::test]
async fn each_keyspace_keeps_its_newest_copy_until_it_is_dropped() {
    let lab = Lab::new(3);
    let complete = lab.add("ap eu us", "", |_| {}).await;
    let with_us = lab.add("eu us", "ap", |_| {}).await;
    lab.add("eu", "ap us", |_| {}).await;
    let newest = lab.add("eu", "ap new us", |_| {}).await;
    assert_eq!(lab.kept().await, [&*newest, &with_us, &complete]);
    let choice = lab.repository.choose(None, &[]).await.unwrap();
    assert!(choice.sources.iter().map(|source| &source.backup).eq([&newest, &complete, &with_us]));
    assert_eq!(choice.unavailable, names("new"));
    let choice = lab.repository.choose(Some(&complete), &names("eu")).await.unwrap();
    assert_eq!(choice.sources[0].passed_over, [newest, with_us]);
    let after_drops = lab.add("eu", "", |_| {}).await;
    assert_eq!(lab.kept().await, [after_drops]);
}

#[tokio::test]
async fn a_future_date_neither_displaces_nor_outranks_a_later_backup() {
    for is_old_format in [false, true] {
        let lab = Lab::new(3);
        let set_format = |manifest: &mut Manifest| _ = manifest.origin.take_if(|_| is_old_format);
        let postdate = |manifest: &mut Manifest| {
            set_format(manifest);
            manifest.id.replace_range(..4, "2099");
            manifest.started = WallTime::from_micros(1 << 52);
        };
        let future = lab.add("eu", "", postdate).await;
        let current = lab.add("eu", "", set_format).await;
        assert_eq!(lab.kept().await, [&*current, &future]);
        let choice = lab.repository.choose(None, &[]).await.unwrap();
        assert_eq!(choice.sources[0].backup, current);
        assert_eq!(choice.sources[0].passed_over, [future]);
        let scheduled = lab.repository.latest_of_series(&choice.manifest.cluster, &[]).await;
        assert_eq!(scheduled.unwrap().unwrap().id, current);
    }
}

#[tokio::test]
async fn the_backups_of_a_cluster_stay_one_series_while_its_nodes_are_replaced() {
    let lab = Lab::new(3);
    let mut ids = Vec::new();
    for directories in [[1, 2], [2, 3], [3, 4], [8, 9]] {
        let edit = |manifest: &mut Manifest| {
            manifest.origin.as_mut().unwrap().directories = directories.into()
        };
        ids.push(lab.add("eu", "", edit).await);
    }
    assert_eq!(lab.kept().await, [&*ids[3], &ids[2]]);
}
