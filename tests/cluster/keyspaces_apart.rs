//! Keyspaces that are created while nodes cannot reach each other, or while the disk refuses them.

use crate::harness::{Cli, Cluster, Seats, Strace, until};

/// A command line that asks one node only.
fn at(cluster: &Cluster, index: usize) -> Cli {
    let address = cluster.members[index].address.to_string();
    cluster.cli_with(|profile| profile.seeds = vec![address])
}

async fn names(cli: &Cli) -> Vec<String> {
    let listed = cli.ok(&["keyspace", "list", "-o", "json"]).await.json();
    let name = |row: &serde_json::Value| row["name"].as_str().unwrap().to_owned();
    listed.as_array().unwrap().iter().map(name).collect()
}

/// Creates keyspaces on both sides of a cut and puts a value into each: `orders` is defined alike, `carts` is not.
async fn defined_apart() -> Cluster {
    let cluster = Cluster::start(Seats::one().await, &[("eu", 2)], &["--allow-faults"]).await;
    cluster.cli().ok(&["fault", "partition", "eu-0", "eu-1"]).await;
    for (index, conflict) in [(0, "siblings"), (1, "lww")] {
        let cli = at(&cluster, index);
        cli.ok(&["keyspace", "create", "orders"]).await;
        cli.ok(&["keyspace", "create", "carts", "--conflict", conflict]).await;
        for keyspace in ["orders", "carts"] {
            let put = ["put", conflict, "milk", "--keyspace", keyspace, "--level", "ONE"];
            cli.ok(&put).await;
        }
    }
    cluster.cli().ok(&["fault", "heal"]).await;
    cluster.connected().await;
    cluster
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn what_was_written_to_keyspaces_that_were_created_apart_is_there() {
    let mut cluster = defined_apart().await;
    let own = until("both nodes know every definition", async || {
        let (here, there) = (names(&at(&cluster, 0)).await, names(&at(&cluster, 1)).await);
        match here.as_slice() {
            [_, own, _, _] if here == there => Ok(own.clone()),
            _ => Err(format!("{here:?} and {there:?}")),
        }
    })
    .await;
    assert!(own.starts_with("carts."), "{own}");
    // The client that created the later definition is told where it is.
    let status = cluster.cli().ok(&["status", "-o", "json"]).await;
    let told = ["keyspace-defined-twice", &own].iter().all(|word| status.text().contains(word));
    assert!(told, "{status}");
    for index in [0, 1] {
        cluster.kill(index);
        cluster.restart(index).await;
    }
    cluster.connected().await;
    let cli = cluster.cli();
    for (keyspace, key) in
        [("orders", "siblings"), ("orders", "lww"), ("carts", "siblings"), (&own, "lww")]
    {
        let get = ["get", key, "--keyspace", keyspace, "--level", "ALL", "-o", "raw"];
        assert_eq!(cli.ok(&get).await.stdout, b"milk", "{key} in {keyspace}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn nothing_was_written_is_true_after_a_restart() {
    let Some(strace) = Strace::find() else {
        return;
    };
    let mut cluster = Cluster::single().await;
    for (number, call) in ["fdatasync", "pwrite64"].into_iter().enumerate() {
        let name = format!("orders-{number}");
        let failing = strace.fail(cluster.node(0), &[call], "EDQUOT", &cluster.path("")).await;
        let refused = cluster.cli().run(&["keyspace", "create", &name]).await;
        refused.expect_code(1).expect_words(&["nothing was written"]);
        failing.lift().await;
        cluster.kill(0);
        cluster.restart(0).await;
        assert_eq!(names(&cluster.cli()).await.len(), 1 + number, "after {call}");
        cluster.cli().ok(&["keyspace", "create", &name]).await;
    }
}
