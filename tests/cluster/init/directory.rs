//! The cluster directory follows the running cluster, and can be rebuilt from it.

use super::Desk;
use super::site::Site;
use crate::harness::{Cluster, Seats, free_address};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_directory_follows_removals_returns_and_a_rebuilt_cluster() {
    let _seats = Seats::one().await;
    let mut site = Site::found().await;
    site.grow(&["eu/b/eu-2"]).await;

    // Without its record of the cluster, the same files and profile start a new one.
    site.erase("eu-1");
    site.erase("eu-2");
    site.bash("rm machines/eu-1/state/eu-1.cluster-exists").await;
    site.boot("eu-1");
    site.settled().await;
    site.prepare("eu/b/eu-2").await.expect_words(&["rebuilt cluster"]);
    let [first, second] = ["eu-1", "eu-2"].map(|node| site.addresses[node].to_string());
    site.ok(&format!("topology replace eu-1 eu/b/eu-2 {second}")).await;
    site.erase("eu-1");
    for file in ["shop/client.toml", "shop/eu-2/topology.toml"] {
        let text = site.read(file);
        assert!(text.contains(&second) && !text.contains(&first), "{text}");
    }
    assert!(site.read("shop/client.toml").contains("# edited"));

    site.bash("mv shop/eu-1 old").await;
    site.ok("init --out shop --topology old/topology.toml").await.expect_words(&["skipped eu-1"]);
    site.ok(&format!("init --out shop --offline --node eu/a/eu-3={first}")).await;
    assert!(!site.path("shop/eu-1").exists());

    site.bash("rm -r shop/eu-3; mv old shop/eu-1; mkdir -p shop/eu-1/data/meta").await;
    site.refused(&format!("init --out shop --node eu/a/eu-1={first}"), "still has data").await;
    site.bash("rm -r shop/eu-1/data").await;
    site.grow(&["eu/a/eu-1"]).await;
    assert!(site.read("machines/eu-1/atoll.toml").contains("join = true"));
    assert!(site.path("shop/removed-nodes/eu-1.1/certs/eu-1.key").exists());

    // A missing folder gets the gateway settings of a copied one.
    site.ok("init --out again --adopt machines/eu-1 shop/certs").await;
    assert_eq!(site.read("again/eu-1/certs/eu-1.key"), site.read("shop/eu-1/certs/eu-1.key"));
    assert!(site.read("again/init.toml").contains("gateway_hosts = [\"db.test\"]"));
    assert_eq!(site.read("again/eu-2/atoll.toml"), site.read("shop/eu-2/atoll.toml"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_without_a_directory_is_adopted() {
    let cluster = Cluster::start(Seats::one().await, &[("eu", 2)], &[]).await;
    let desk = Desk::empty();
    let adopt = format!("init --out shop --adopt {}", cluster.path("client.toml").display());
    desk.refused("init --out shop --adopt missing", "has no atoll.toml").await;
    desk.ok(&adopt).await;
    desk.refused(&adopt, "not empty").await;
    desk.ok("password list").await;
    desk.ok("config check shop/eu-1/atoll.toml").await;
    assert!(desk.read("shop/eu-1/atoll.toml").contains("join = true"));
    assert!(desk.ok("cert renew").await.text().contains("eu-1/certs/eu-1.crt"));
    let added = desk.ok(&format!("init --out shop --node eu/a/eu-2={}", free_address())).await;
    assert!(added.text().contains("atoll topology add eu/a/eu-2"), "{added}");

    // Topology commands take the address syntax of `init`, and the factor syntax of `--rf`.
    desk.ok("topology plan --add-dc us --add us/a/us-1=db.test --factor default:eu=1,us=1").await;
    desk.refused("topology address eu-1 7400", "not host:port").await;
}

#[tokio::test]
async fn init_says_when_it_works_offline() {
    let desk = Desk::new(1).await;
    let added = desk.ok(&format!("init --out shop --node eu/a/eu-2={}", free_address())).await;
    added.expect_words(&["working offline"]);
    assert!(desk.read("shop/eu-2/atoll.toml").contains("join = true"));
}
