//! Restores of a keyspace with a residency rule.

use super::losses::name;
use super::*;

#[tokio::test]
async fn a_keyspace_without_a_rule_gets_no_keys_that_had_one() {
    let lab = Lab::new(3);
    *lab.source.factors.lock() = [(name("eu"), 1)].into();
    let mut manifest = lab.create().await;
    manifest.keyspaces[0].settings.residency = Some([name("eu")].into());
    let target = Arc::new(Fake::default());
    target.factors.lock().clone_from(&lab.source.factors.lock());
    for on_existing in [OnExisting::Fail, OnExisting::AddMissingKeys] {
        let options = RestoreOptions { on_existing, ..RestoreOptions::default() };
        let refused = restore(&cluster(&target), &lab.repository, &manifest, &options).await;
        assert!(refused.unwrap_err().cause.contains("has no residency rule"));
        assert!(target.data.lock().is_empty());
    }
}
