//! The cluster directory rebuilds its lost cluster, and its profiles follow the cluster.

use super::Desk;
use super::site::Site;
use crate::harness::{Seats, free_address};

const CHECKSUMS: &str = "find shop -type f -not -name .lock | sort | xargs cksum";
const REBUILD: &str = "init --out shop --rebuild --offline";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_cluster_without_its_founder_is_rebuilt_with_its_revocations() {
    let _seats = Seats::one().await;
    let mut site = Site::found().await;
    let first_profile = site.read("shop/client.toml");
    site.ok("app create worker --sdk --dc eu -k default").await;
    site.bash("cp -rp shop/apps/worker leaked").await;
    site.grow(&["us/a/us-1"]).await;
    let address = site.addresses["us-1"].to_string();
    assert!(site.read("shop/apps/worker/client.toml").contains(&address));
    site.ok("app rotate worker").await;
    site.ok("app rotate worker --finish").await;
    let revoked = site.read("shop/certs/revoked.crl");
    assert_eq!(site.read("shop/us-1/certs/revoked.crl"), revoked);

    // A directory that has followed neither the growth nor the revocation.
    site.write("shop/client.toml", &first_profile);
    site.bash("rm shop/members.toml; find shop -name revoked.crl -delete").await;
    site.ok("upgrade finalize --confirm shop").await;
    assert!(site.read("shop/client.toml").contains(&address));
    assert_eq!(site.read("shop/certs/revoked.crl"), revoked);
    site.ok("init --out adopted --adopt machines/eu-1 machines/us-1").await;
    assert_eq!(site.read("adopted/us-1/certs/revoked.crl"), revoked);

    site.ok("topology factor default us=1").await;
    site.ok("topology remove-dc eu").await.expect_words(&["names datacenter `eu`"]);
    site.erase("eu-1");
    site.ok("app create worker --sdk --dc us -k default").await;
    assert!(site.read("shop/apps/worker/client.toml").contains("dc = \"us\""));
    site.refused("init --out shop --rebuild", "still answers").await;

    site.erase("us-1");
    // Release 0.1.2 kept the list only beside the CA.
    site.bash("rm shop/*/certs/revoked.crl; cp shop/apps/worker/client.toml leaked").await;
    site.write("shop/client.toml", &site.read("shop/client.toml").replace("20s", "1s"));
    let set_up = format!("init --cluster shop --out shop --node us/a/us-1={address}");
    site.refused(&set_up, "--rebuild").await;
    site.ok("init --out shop --rebuild").await;
    site.write("shop/client.toml", &site.read("shop/client.toml").replace("1s", "20s"));
    site.ok("install shop/us-1 --config-dir machines/us-1 --replace-config").await;
    site.boot("us-1");
    site.settled().await;
    site.ok("app create worker --sdk -k default").await;
    site.ok("set k v --deadline 20s --profile shop/apps/worker/client.toml").await;
    site.run("get k --deadline 20s --profile leaked/client.toml").await.expect_code(7);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_rebuild_loses_nothing_and_can_be_repeated() {
    let desk = Desk::new(3).await;
    let config = desk.read("shop/eu-1/atoll.toml") + "# edited\n";
    desk.write("shop/eu-1/atoll.toml", &config);
    let keys = |folders: [&str; 3]| {
        let read = |(n, folder)| desk.read(&format!("shop/{folder}/certs/eu-{n}.key"));
        (1..).zip(folders).map(read).collect::<Vec<_>>()
    };
    let before = keys(["eu-1", "eu-2", "eu-3"]);
    let (moved, other) = (format!("127.0.0.2:{}", free_address().port()), free_address());
    let line = format!("{REBUILD} --node eu/r1/eu-1={moved} --node eu/other/eu-2={other}");

    // The first run ends halfway, with eu-1 done and without a folder for eu-2.
    desk.bash("mv shop/certs/ca.key .; touch shop/certs/ca.key").await;
    assert_ne!(desk.run(&line).await.code, Some(0));
    desk.bash("mv ca.key shop/certs").await;
    desk.ok(&line).await.expect_words(&["added 127.0.0.2"]);
    assert_eq!(keys(["eu-1", "removed-nodes/eu-2.1", "removed-nodes/eu-3.1"]), before);
    assert_eq!(desk.read("shop/eu-1/atoll.toml.old.1"), config);
    let config = desk.read("shop/eu-1/atoll.toml");
    assert!(config.contains(&moved) && config.contains("# edited"), "{config}");
    assert_eq!(desk.read("shop/eu-1/topology.toml"), desk.read("shop/eu-2/topology.toml"));
    assert!(desk.read("shop/client.toml").contains(&format!("[\"{moved}\", \"{other}\"]")));
    desk.ok("config check shop/eu-2/atoll.toml").await;

    desk.ok(&format!("init --out shop --offline --node eu/r4/eu-4={}", free_address())).await;
    assert!(desk.read("shop/eu-4/atoll.toml").contains("join = true"));
    let done = desk.bash(CHECKSUMS).await;
    for again in [line.as_str(), REBUILD] {
        desk.ok(again).await.expect_words(&["eu-4 was not a known member"]);
        assert_eq!(desk.bash(CHECKSUMS).await, done);
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_refused_rebuild_changes_nothing() {
    let desk = Desk::empty();
    desk.refused(REBUILD, "not a cluster directory").await;
    desk.init(2).await;
    desk.bash("cp -rp shop intact").await;
    for (damage, options, reason) in [
        ("true", "--cluster other", "belongs to cluster `shop`"),
        ("mkdir -p shop/eu-2/data/meta", "", "still has data"),
        ("echo x >shop/members.toml", "", "name the nodes with --node"),
        ("echo x >shop/eu-2/certs/revoked.crl", "", "eu-2/certs/revoked.crl away"),
        ("rm shop/certs/ca.key", "--node eu/a/new=127.0.0.1", "restore the key"),
    ] {
        let before = desk.bash(&format!("{damage}; {CHECKSUMS}")).await;
        desk.refused(&format!("{REBUILD} {options}"), reason).await;
        assert_eq!(
            desk.bash(&format!("{CHECKSUMS}; rm -r shop; cp -rp intact shop")).await,
            before
        );
    }

    // A damaged copy stops neither a revocation nor the other copies.
    desk.write("shop/eu-1/certs/revoked.crl", "x");
    let revoked = desk.ok("cert revoke shop/eu-2/certs/eu-2.crt --offline").await;
    revoked.expect_words(&["lacks the revocations"]);
    assert_eq!(desk.read("shop/eu-2/certs/revoked.crl"), desk.read("shop/certs/revoked.crl"));
    desk.bash("rm shop/eu-1/certs/revoked.crl").await;
    desk.ok("init --out shop --offline --topology shop/eu-1/topology.toml").await;
    assert_eq!(desk.read("shop/eu-1/certs/revoked.crl"), desk.read("shop/certs/revoked.crl"));

    let renew = "cert renew --offline --ca-dir shop/certs shop/eu-2/certs/eu-2.crt";
    desk.refused(REBUILD, renew).await;
    desk.ok(renew).await;
    desk.ok(REBUILD).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn only_a_rebuild_on_an_empty_disk_clears_join() {
    let desk = Desk::new(3).await;
    let install = async |node: &str| {
        desk.bash(&format!("mkdir -p {node}/certs {node}/data")).await;
        desk.ok(&format!("install shop/{node} --config-dir {node} --data-dir {node}/data")).await;
        desk.read(&format!("{node}/atoll.toml")).contains("join = true")
    };
    let set_join = async |node: &str| {
        desk.bash(&format!(
            "sed -i '/^join/d; s/^topology = .*/&\\njoin = true/' {node}/atoll.toml"
        ))
        .await;
    };
    for node in ["eu-1", "eu-2", "eu-3"] {
        install(node).await;
        set_join(node).await;
        assert!(install(node).await, "the folder is not from a rebuild");
    }
    desk.ok(REBUILD).await;

    assert!(!install("eu-1").await);
    set_join("eu-1").await;
    assert!(install("eu-1").await, "a rebuild counts once");

    desk.write("eu-2/data/meta.redb", "");
    assert!(install("eu-2").await, "the node has data");

    desk.ok("cert renew --offline --ca-dir shop/certs shop/eu-3/certs/eu-3.crt").await;
    assert!(install("eu-3").await, "this is a renewal");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_first_installation_names_the_record_of_an_earlier_cluster() {
    let desk = Desk::new(1).await;
    let record = "etc/state/eu-1.cluster-exists";
    desk.bash(&format!("mkdir -p etc/certs etc/state; touch {record}")).await;
    let install = "install shop/eu-1 --config-dir etc --data-dir data";
    desk.ok(install).await.expect_words(&[record, "delete the file"]);
    let repeated = desk.ok(install).await.to_string();
    assert!(!repeated.contains(record), "{repeated}");
}

#[tokio::test]
#[ignore = "slow"]
async fn only_the_first_installation_of_a_rebuilt_folder_clears_the_record_of_the_cluster() {
    let desk = Desk::new(1).await;
    let record = "etc/state/eu-1.cluster-exists";
    let keeps_record = async || {
        desk.bash(&format!("mkdir -p etc/certs etc/state; touch {record}")).await;
        desk.ok("install shop/eu-1 --config-dir etc --data-dir data").await;
        desk.path(record).exists()
    };
    assert!(keeps_record().await);
    desk.bash("cp -r etc/state shop/eu-1").await;
    desk.ok(REBUILD).await;
    assert!(
        !desk.path("shop/eu-1/state/eu-1.cluster-exists").exists(),
        "the folder can run in place"
    );
    assert!(!keeps_record().await);
    assert!(keeps_record().await, "a rebuild counts once");
}
