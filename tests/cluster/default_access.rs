//! Without `default_access` in the topology file, a new cluster is closed, and an upgraded one closes its new keyspaces.

use std::fs;

use crate::grants::{run, shop};
use crate::harness::{Cli, Cluster, Folder, Process, Seats, connected, spawn_node};
use crate::redis::connection::Connection;
use crate::topology::{decided, succeeds};

/// One node of release 0.1.0, with open keyspaces and Redis databases.
const RELEASED: &str = "tests/fixtures/data-e788ebc1/data.tar.gz";

async fn start(folder: &Folder, ids: &[&str]) -> Vec<Process> {
    let spawn = |id: &&str| spawn_node(&folder.config(id), &folder.log(id), &["--new-cluster"]);
    let nodes = ids.iter().map(spawn).collect();
    connected(&folder.profile(), ids).await;
    nodes
}

async fn has_no_access(client: &Cli, keyspace: &str) {
    for command in ["get ada", "delete ada"] {
        let refused = run(client, &format!("{command} -k {keyspace}")).await;
        refused.expect_code(2).expect_words(&["no grant"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_cluster_is_closed_with_its_default_keyspace() {
    let _seats = Seats::one().await;
    let folder = Folder::create(&[("eu", 1)]);
    folder.omit_default_access();
    let _node = start(&folder, &["eu-0"]).await;
    let (admin, blog) = (folder.cli(), folder.cli_with(|profile| profile.admin = None));
    // This change may be part of the first decision.
    for command in ["keyspace alter default --ttl 1d", "keyspace create payroll"] {
        run(&admin, command).await.expect_code(0);
    }
    for keyspace in ["default", "payroll"] {
        run(&admin, &format!("set ada 90000 -k {keyspace}")).await.expect_code(0);
        has_no_access(&blog, keyspace).await;
    }
    run(&admin, "keyspace grant payroll client read").await.expect_code(0);
    assert_eq!(run(&blog, "get ada -k payroll -o raw").await.text(), "90000");
}

/// One voter never starts, so the cluster keeps its first topology until that voter is replaced.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_new_cluster_is_closed_before_its_first_decision() {
    let _seats = Seats::one().await;
    let folder = Folder::create(&[("eu", 3)]);
    folder.omit_default_access();
    let (admin, blog) = (folder.cli(), folder.cli_with(|profile| profile.admin = None));
    let mut nodes = Vec::new();
    for _start in 0..2 {
        nodes.clear();
        nodes = start(&folder, &["eu-0", "eu-1"]).await;
        succeeds(&admin, &["set", "ada", "90000"]).await;
        has_no_access(&blog, "default").await;
        assert!(run(&admin, "keyspace list").await.text().contains("closed: admins only"));
        assert_eq!(run(&admin, "topology show -o json").await.json()["epoch"], 1);
    }
    succeeds(&admin, &["topology", "force", "--lost", "eu-2"]).await;
    has_no_access(&blog, "default").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_application_without_grants_works_through_the_finalization() {
    let mut cluster = Cluster::unpack(RELEASED).await;
    cluster.omit_default_access();
    let config = fs::read_to_string(cluster.config("eu-0")).unwrap();
    cluster
        .write("eu-0.toml", config + "[gateway]\nredis = '127.0.0.1:0'\nredis_client = 'shop'\n");
    cluster.restart_all().await;
    let (admin, shop) = (cluster.cli(), shop(&cluster));
    decided(&admin).await;
    for command in ["keyspace create carts", "redis create 9 cache"] {
        run(&admin, command).await.expect_code(0);
    }
    let line = cluster.node(0).prints(&["gateway open", "redis://"]).await;
    let mut redis = Connection::to(line.split_once("://").unwrap().1).await;
    redis.becomes("SELECT 9", "+OK").await;
    let mut works = async |visits: &str| {
        for command in ["set ada 1", "set ada 1 -k carts", "get ada -k carts"] {
            run(&shop, command).await.expect_code(0);
        }
        redis.becomes("INCR visits", visits).await;
        redis.becomes("PUBLISH news hello", ":0").await;
    };
    works(":1").await;

    let finalized = run(&admin, "upgrade finalize --confirm reef").await;
    finalized.expect_code(0).expect_words(&["new keyspaces are closed", "atoll keyspace grant"]);
    works(":2").await;
    run(&admin, "keyspace create payroll").await.expect_code(0);
    has_no_access(&shop, "payroll").await;

    // The switch happens once.
    for command in ["keyspace default-access open", "upgrade finalize", "keyspace create wiki"] {
        run(&admin, command).await.expect_code(0);
    }
    run(&shop, "set ada 1 -k wiki").await.expect_code(0);
}
