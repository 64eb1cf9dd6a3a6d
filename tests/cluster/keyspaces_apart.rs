//! Keyspaces that are created while nodes cannot reach each other, or while the disk refuses them.

use atoll_client::Role;
use atoll_client::admin::CreateKeyspace;
use atoll_protocol::keyspace::Conflict;

use crate::harness::{Cli, Cluster, Seats, Strace, connect, name, until};

/// The nodes `eu-0`, `eu-1` and `us-0` at cluster version 7, where a node creates a keyspace without the voters.
const UNFINALIZED: &str = "tests/fixtures/data-f64c48b9/data.tar.gz";

/// A command line that asks one node only, until the next call replaces its profile.
fn at(cluster: &Cluster, index: usize) -> Cli {
    let address = cluster.members[index].address.to_string();
    cluster.cli_with(|profile| profile.seeds = vec![address])
}

async fn names(cli: &Cli) -> Vec<String> {
    let listed = cli.ok(&["keyspace", "list", "-o", "json"]).await.json();
    let name = |row: &serde_json::Value| row["name"].as_str().unwrap().to_owned();
    listed.as_array().unwrap().iter().map(name).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn only_the_side_with_the_voters_creates_a_keyspace() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &["--allow-faults"]).await;
    cluster.cli().ok(&["keyspace", "create", "orders"]).await;
    for other in ["eu-1", "eu-2"] {
        cluster.cli().ok(&["fault", "partition", "eu-0", other]).await;
    }
    let majority = at(&cluster, 1);
    // The SDK would otherwise ask another node.
    let mut create = CreateKeyspace::new(name("carts"));
    let admin = connect(&cluster.profile(), Role::Admin).await;
    let refused = admin.call_node(&name("eu-0"), &create).await.unwrap_err();
    assert!(refused.to_string().contains("majority of the voters"), "{refused}");
    create.conflict = Conflict::Lww;
    admin.call_node(&name("eu-1"), &create).await.unwrap();
    cluster.cli().ok(&["fault", "heal"]).await;
    cluster.connected().await;
    until("the write reaches all nodes", async || {
        let put = majority.run(&["put", "ada", "milk", "-k", "carts", "--level", "ALL"]).await;
        (put.code == Some(0)).then_some(()).ok_or(put.to_string())
    })
    .await;
    for index in 0..3 {
        cluster.kill(index);
        cluster.restart(index).await;
    }
    cluster.connected().await;
    let minority = at(&cluster, 0);
    assert_eq!(names(&minority).await, ["carts", "default", "orders"]);
    assert_eq!(
        minority.ok(&["keyspace", "show", "carts", "-o", "json"]).await.json()["conflict"],
        "lww"
    );
    assert_eq!(minority.ok(&["get", "ada", "-k", "carts", "-o", "raw"]).await.stdout, b"milk");
}

/// Creates keyspaces on two nodes that never run together, and puts a value into each: `orders` is defined alike, `carts` is not.
async fn defined_apart() -> Cluster {
    let mut cluster = Cluster::unpack(UNFINALIZED).await;
    for (index, conflict) in [(0, "siblings"), (1, "lww")] {
        cluster.restart(index).await;
        let cli = at(&cluster, index);
        cli.ok(&["keyspace", "create", "orders"]).await;
        cli.ok(&["keyspace", "create", "carts", "--conflict", conflict]).await;
        for keyspace in ["orders", "carts"] {
            cli.ok(&["put", conflict, "milk", "--keyspace", keyspace, "--level", "ONE"]).await;
        }
        cluster.stop_all().await;
    }
    cluster.restart_all().await;
    cluster
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn before_finalization_a_rival_keyspace_is_renamed_and_keeps_its_values() {
    let mut cluster = defined_apart().await;
    let renamed = until("all nodes know every definition", async || {
        let mut lists = Vec::new();
        for index in 0..3 {
            lists.push(names(&at(&cluster, index)).await);
        }
        let renamed = lists[0].iter().find(|name| name.starts_with("carts.")).cloned();
        renamed.filter(|_| lists.iter().all(|list| *list == lists[0])).ok_or(format!("{lists:?}"))
    })
    .await;
    // The client that created the later definition is told where it is.
    let status = cluster.cli().ok(&["status", "-o", "json"]).await;
    let is_told =
        ["keyspace-defined-twice", &renamed].iter().all(|word| status.text().contains(word));
    assert!(is_told, "{status}");
    for index in 0..3 {
        cluster.kill(index);
        cluster.restart(index).await;
    }
    cluster.connected().await;
    let cli = cluster.cli();
    for (keyspace, key) in
        [("orders", "siblings"), ("orders", "lww"), ("carts", "siblings"), (&renamed, "lww")]
    {
        let get = ["get", key, "--keyspace", keyspace, "--level", "ALL", "-o", "raw"];
        assert_eq!(cli.ok(&get).await.stdout, b"milk", "{key} in {keyspace}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_keyspace_whose_vote_was_not_stored_is_absent_after_a_restart() {
    let Some(strace) = Strace::find() else {
        return;
    };
    let mut cluster = Cluster::single().await;
    for (number, call) in ["fdatasync", "pwrite64"].into_iter().enumerate() {
        let name = format!("orders-{number}");
        let failing = strace.fail(cluster.node(0), &[call], "EDQUOT", &cluster.path("")).await;
        let refused = cluster.cli().run(&["keyspace", "create", &name]).await;
        refused.expect_code(5).expect_words(&["majority of the voters", "safe to repeat"]);
        failing.lift().await;
        cluster.kill(0);
        cluster.restart(0).await;
        assert_eq!(names(&cluster.cli()).await.len(), 1 + number, "after {call}");
        cluster.cli().ok(&["keyspace", "create", &name]).await;
    }
}
