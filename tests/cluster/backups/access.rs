//! A restore revives no access that its cluster has revoked.

use super::{Vault, pairs, run, run_all, shop};
use crate::harness::Cluster;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn revoked_grants_and_passwords_stay_revoked() {
    let (vault, cluster) = (Vault::new().await, Cluster::single().await);
    let (cli, shop) = (vault.with(cluster.cli()), shop(&cluster));
    let is_readable = async |keyspace: &str| {
        assert_eq!(pairs(&cli, keyspace).await, ["card=4111"]);
        run(&shop, &format!("get card -k {keyspace}")).await.code == Some(0)
    };
    let (grant, drop) = ("keyspace grant web shop read", "keyspace drop web --confirm web");
    run_all(&cli, &["keyspace create web", grant, "set card 4111 -k web"]).await;
    run_all(&cli, &["password create shop", "backup create", "password revoke shop"]).await;
    run_all(&cli, &["keyspace revoke web shop"]).await;
    let copy = run(&cli, "backup restore -k web --as copy").await.expect_code(0);
    copy.expect_words(&["atoll keyspace grant copy shop read"]);
    assert!(!is_readable("copy").await);

    // A dropped keyspace passes its grants on.
    run_all(&cli, &[grant, drop]).await;
    run(&cli, "backup restore").await.expect_code(0).expect_words(&["shop stay revoked"]);
    assert!(is_readable("web").await);
    assert!(!run(&cli, "password list").await.text().contains("shop"));

    // The dropped keyspace still has the grant that is now revoked from its successor.
    run_all(&cli, &["keyspace revoke web shop", "backup restore -k web --as second"]).await;
    assert!(!is_readable("second").await);

    run_all(&cli, &["keyspace erase web --confirm web", grant]).await;
    let erased = run(&cli, "backup restore -k web --as third --passwords").await.expect_code(0);
    erased.expect_words(&["atoll keyspace grant third shop read"]);
    assert!(!is_readable("third").await);
    assert!(run(&cli, "password list").await.text().contains("shop"));

    // A new cluster gets everything, and its own revocations last too.
    std::mem::drop(cluster);
    let rebuilt = Cluster::single().await;
    let (cli, shop) = (vault.with(rebuilt.cli()), super::shop(&rebuilt));
    run_all(&cli, &["backup restore"]).await;
    run(&shop, "get card -k web").await.expect_code(0);
    run_all(&cli, &["keyspace revoke web shop", "backup restore -k web --as copy"]).await;
    run(&shop, "get card -k copy").await.expect_code(2);
}
