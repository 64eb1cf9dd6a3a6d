//! Salvage, and retention beside damaged backups.

use super::*;
use crate::format::{Entry, ObjectRef, Part};

impl Lab {
    /// Flips one bit; a second call repairs it.
    async fn flip(&self, object: &ObjectRef) {
        let mut bytes = self.store.get(&object.name).await.unwrap().unwrap().to_vec();
        bytes[20] ^= 4;
        self.store.put(&object.name, bytes.into()).await.unwrap();
    }

    async fn salvage(&self, manifest: &Manifest, target: &Arc<Fake>) -> (Data, u64) {
        let options = RestoreOptions { on_damage: OnDamage::Salvage, ..RestoreOptions::default() };
        let report = restore(&cluster(target), &self.repository, manifest, &options).await.unwrap();
        assert!(target.marker.lock().is_none(), "it is published");
        (target.data.lock().clone(), report.keyspaces[0].lost_keys)
    }
}

#[tokio::test]
async fn salvage_continues_a_failed_restore_with_every_key_of_the_other_objects() {
    let lab = Lab::new(500);
    let options = CreateOptions { object_bytes: 4_500, ..CreateOptions::default() };
    let manifest = create(&cluster(&lab.source), &lab.repository, &options, Box::pin(pending()))
        .await
        .unwrap();
    let objects = &manifest.keyspaces[0].segments[0].runs[0].values;
    assert_eq!(objects.len(), 5);
    for object in objects {
        let mut content = lab.repository.read_data(object).await.unwrap();
        let lost: Vec<_> = std::iter::from_fn(|| Entry::decode(Part::Values, &mut content))
            .map(|entry| entry.key)
            .collect();
        let mut expected = lab.data();
        expected.retain(|key, _| !lost.contains(key));
        lab.flip(object).await;
        let target = Arc::default();
        assert!(lab.restore_to(&target).await.unwrap_err().fixes.concat().contains("--salvage"));
        assert_eq!(lab.salvage(&manifest, &target).await, (expected, lost.len() as u64));
        let notices = std::mem::take(&mut *lab.source.notices.lock()).concat();
        assert!(
            lost.iter().all(|key| notices.contains(&format!("lost: key `{}`", key.escape_ascii())))
        );
        lab.flip(object).await;
    }
}

#[tokio::test]
async fn salvage_revives_no_replaced_or_deleted_value_and_counts_every_loss() {
    let lab = Lab::new(40);
    lab.create().await;
    lab.write(20..50);
    lab.source.data.lock().retain(|key, _| key.len() > 1);
    let manifest = lab.create().await;
    assert!(manifest.keyspaces[0].segments.iter().all(|segment| segment.runs.len() == 2));
    let saved = lab.data();
    for first in manifest.objects() {
        lab.flip(first).await;
        for second in manifest.objects() {
            lab.flip(second).await;
            let (data, lost) = lab.salvage(&manifest, &Arc::default()).await;
            assert!(data.iter().all(|(key, value)| saved.get(key) == Some(value)));
            assert_eq!(data.len() as u64 + lost, saved.len() as u64);
            lab.flip(second).await;
        }
        lab.flip(first).await;
    }
}

#[tokio::test]
async fn a_damaged_backup_displaces_no_intact_one_until_it_is_repaired() {
    let lab = Lab::new(10);
    lab.create().await;
    lab.write(0..1);
    let newer = lab.create().await;
    for kept in [2, 1] {
        lab.flip(&newer.keyspaces[0].segments[0].runs[1].values[0]).await;
        verify(&lab.repository, None, 100).await.unwrap();
        assert_eq!(keep_last(&lab.repository).await.unwrap().kept.len(), kept);
    }
}
