//! Restores of a part of a backup: missing keys, undamaged keys, and passwords.

use super::{Vault, fill, pairs, run, run_all, values};
use crate::harness::Cluster;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn only_missing_keys_return_to_a_keyspace_in_use() {
    let vault = Vault::new().await;
    let cluster = Cluster::single().await;
    let cli = vault.with(cluster.cli());
    for mode in ["siblings", "lww", "serial"] {
        run_all(&cli, &[&format!("keyspace create {mode} --conflict {mode}")]).await;
        for line in [
            "set a/1 old",
            "set a/2 old",
            "set a/3 longer-than-the-later-limit",
            "set b/1 old",
            "backup create",
            "delete --prefix a/ --yes",
            "delete b/1",
            "set a/2 new",
        ] {
            run_all(&cli, &[&format!("{line} -k {mode}")]).await;
        }
        run_all(&cli, &[&format!("keyspace alter {mode} --ttl 1h --record-bytes-max 20")]).await;
        let restored =
            run(&cli, &format!("backup restore -k {mode} --prefix a/ --only-missing -o json"))
                .await;
        let report =
            restored.expect_code(8).expect_words(&["refused: key `a/3`", "kept: key `a/2`"]).json();
        assert_eq!(
            ["keys", "existing_keys", "refused_keys"].map(|count| &report["keyspaces"][0][count]),
            [1; 3]
        );
        assert_eq!(
            values(&cli, mode).await,
            ["a/1=old", "a/2=new"].map(|pair| (pair.to_owned(), None)).into()
        );
    }
    run(&cli, "backup restore -k lww --as serial --only-missing")
        .await
        .expect_code(2)
        .expect_words(&["conflict mode"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn salvage_restores_the_undamaged_keys_and_fails() {
    let vault = Vault::new().await;
    let cluster = Cluster::single().await;
    let cli = vault.with(cluster.cli());
    fill(&cluster, "default", 20).await;
    run_all(&cli, &["backup create"]).await;
    let damaged = vault.objects("data");
    run_all(&cli, &["set later value", "backup create"]).await;
    for path in damaged {
        let mut bytes = std::fs::read(&path).unwrap();
        bytes[60] ^= 1;
        std::fs::write(path, bytes).unwrap();
    }
    run(&cli, "backup restore --as copy").await.expect_code(8).expect_words(&["--salvage"]);
    run(&cli, "backup restore --as copy --salvage")
        .await
        .expect_code(8)
        .expect_words(&["20 damaged keys"]);
    assert_eq!(pairs(&cli, "copy").await, ["later=value"]);
    run(&cli, "backup verify").await.expect_code(8);
    assert_eq!(vault.objects("damaged").len(), 2);
    run_all(&cli, &["backup create --keep-last 1", "backup verify", "backup prune --keep-last 1"])
        .await;
    assert!(vault.objects("damaged").is_empty());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_restore_of_one_keyspace_says_how_to_add_the_passwords() {
    let vault = Vault::new().await;
    let source = Cluster::single().await;
    run_all(
        &vault.with(source.cli()),
        &["keyspace create mail", "password create shop", "backup create"],
    )
    .await;
    drop(source);
    let target = Cluster::single().await;
    let cli = vault.with(target.cli());
    run(&cli, "backup restore -k mail")
        .await
        .expect_code(0)
        .expect_words(&["--skip-existing --passwords"]);
    run_all(&cli, &["backup restore -k mail --skip-existing --passwords"; 2]).await;
    assert_eq!(run(&cli, "password list -o json").await.json()[0]["name"], "shop");
}
