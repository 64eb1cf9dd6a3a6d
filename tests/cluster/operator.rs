//! Operator commands are checked as a whole, never lose data silently, and lead out of every state.

use std::fs;
use std::net::TcpStream;

use atoll_client::Role;
use atoll_client::admin::Change;
use futures_util::future::join_all;

use crate::harness::{
    Cli, Cluster, Outcome, Process, Seats, admin_port, connect, http, name, until,
};
use crate::topology::{Newcomer, decided, read_all, settled, succeeds, write_all};

async fn run(cli: &Cli, line: &str) -> Outcome {
    cli.run(&line.split(' ').collect::<Vec<_>>()).await
}

/// Repeats a command while a node that was killed a moment ago still counts as up.
async fn insist(cli: &Cli, line: &str) {
    succeeds(cli, &line.split(' ').collect::<Vec<_>>()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_last_replicas_go_only_with_consent_and_the_loss_is_shown_until_acknowledged() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    let (client, cli) = (cluster.client().await, cluster.cli());
    write_all(&client).await;
    decided(&cli).await;
    let running = run(&cli, "topology lost eu-2").await.expect_code(2);
    running.expect_words(&["answer", "nothing was changed"]);

    run(&cli, "keyspace create single --rf eu=1").await.expect_code(0);
    cluster.kill(2);
    let refused = run(&cli, "topology lost eu-2").await.expect_code(2);
    refused.expect_words(&["`single`", "--accept-data-loss"]);
    insist(&cli, "topology lost eu-2 --accept-data-loss").await;
    assert_eq!(settled(&cli).await.len(), 2, "there is no spare, so the factor is lowered");
    read_all(&client).await;

    until("status shows the loss", async || {
        let status = run(&cli, "status --check").await;
        let is_shown = status.code == Some(8)
            && status.stderr.contains("data-lost")
            && status.stderr.contains("`single`");
        if is_shown { Ok(()) } else { Err(status.to_string()) }
    })
    .await;
    run(&cli, "topology acknowledge-loss").await.expect_code(0);
    insist(&cli, "status --check").await;
    client.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_datacenter_is_removed_with_one_command() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 3), ("us", 1)], &[]).await;
    let (client, cli) = (cluster.client().await, cluster.cli());
    write_all(&client).await;
    decided(&cli).await;
    cluster.kill(3);
    insist(&cli, "topology remove-dc us --lost").await;
    run(&cli, "topology remove-dc us --lost").await.expect_code(0);
    assert_eq!(settled(&cli).await.len(), 3);
    insist(&cli, "set k v --level ALL").await;
    read_all(&client).await;
    client.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_emptied_founder_rejoins_the_cluster_that_has_grown() {
    let mut cluster = Cluster::single().await;
    let (client, cli) = (cluster.client().await, cluster.cli());
    write_all(&client).await;
    client.close().await;
    let newcomers =
        ["eu-4", "eu-5"].map(|node| (node, Newcomer::prepare(&cluster, ["eu", "a", node])));
    let mut processes = Vec::new();
    for (node, newcomer) in &newcomers {
        insist(&cli, &format!("topology add eu/a/{node} {}", newcomer.address)).await;
        processes.push(newcomer.start());
    }
    insist(&cli, "topology factor default eu=3").await;
    settled(&cli).await;
    let epoch = run(&cli, "topology show -o json").await.json()["epoch"].as_u64();

    cluster.kill(0);
    fs::remove_dir_all(cluster.path(&cluster.members[0].id)).unwrap();
    cluster.restart(0).await;
    insist(&cli, "status --check").await;
    assert!(run(&cli, "topology show -o json").await.json()["epoch"].as_u64() >= epoch);
    let client = cluster.client().await;
    read_all(&client).await;
    client.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_refused_command_changes_nothing_and_a_pending_one_is_shown() {
    let cluster = Cluster::start(Seats::one().await, &[("eu", 2)], &[]).await;
    let cli = cluster.cli();
    decided(&cli).await;
    run(&cli, "keyspace create carts --rf eu=1").await.expect_code(0);
    let refused = run(&cli, "keyspace alter carts --ttl 1s --rf eu=7").await.expect_code(2);
    refused.expect_words(&["nothing was changed"]);
    assert!(run(&cli, "keyspace show carts -o json").await.json()["ttl_seconds"].is_null());

    run(&cli, "keyspace grant carts reports read").await.expect_code(0);
    run(&cli, "keyspace revoke carts reprots")
        .await
        .expect_code(2)
        .expect_words(&["reprots", "reports"]);
    run(&cli, "set k v --keyspace carts").await.expect_code(0);
    run(&cli, "keyspace drop carts --confirm carts").await.expect_code(0);
    let again = run(&cli, "keyspace create carts --rf eu=1 -o json").await.expect_code(0);
    assert_eq!(again.json()["clients"]["reports"], "read", "it stays closed");

    run(&cli, "topology pause").await.expect_code(0);
    let admin = connect(&cluster.profile(), Role::Admin).await;
    let (keyspace, factors) = (name("carts"), vec![(name("eu"), 2)]);
    admin.change(Change::Keyspace { keyspace, edits: Vec::new(), factors }).await.unwrap();
    admin.close().await;
    for command in ["topology show", "status", "keyspace list"] {
        let shown = run(&cli, command).await.to_string();
        assert!(shown.contains("`carts` is changing its replicas to eu=2: paused"), "{shown}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn health_probes_answer_beside_any_number_of_idle_connections() {
    let cluster = Cluster::single().await;
    let address = admin_port(&cluster.cli(), 0).await;
    let idle: Vec<TcpStream> = (0..300).map(|_| TcpStream::connect(&address).unwrap()).collect();
    assert_eq!(http(&address, "GET /livez").await.0, 200);
    drop(idle);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_overtaken_factor_change_fails() {
    let cluster = Cluster::start(Seats::one().await, &[("eu", 2)], &[]).await;
    let cli = cluster.cli();
    decided(&cli).await;
    run(&cli, "keyspace create carts --rf eu=1").await.expect_code(0);
    run(&cli, "topology pause").await.expect_code(0);
    let mut command = cli.command(&["topology", "factor", "carts", "eu=2"]);
    let mut first = Process::spawn(command.as_std_mut(), &cluster.path("first.log")).unwrap();
    first.prints(&["paused"]).await;
    run(&cli, "topology apply --factor carts:eu=1").await.expect_code(0);
    let (status, output) = first.ended().await;
    assert!(!status.success() && output.contains("replaced eu=2 with eu=1"), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn concurrent_edits_at_several_nodes_all_succeed() {
    let cluster = Cluster::start(Seats::one().await, &[("eu", 1), ("us", 1), ("ap", 1)], &[]).await;
    let cli = cluster.cli();
    decided(&cli).await;
    let grant = async |(worker, dc)| {
        for round in 0..4 {
            let line = format!(
                "keyspace grant default app-{worker}-{round} read --dc {dc} --deadline 60s"
            );
            run(&cli, &line).await.expect_code(0);
        }
    };
    join_all((0..9).zip(["eu", "us", "ap"].repeat(3)).map(grant)).await;
    until("all grants are listed", async || {
        let shown = run(&cli, "keyspace show default -o json").await;
        if shown.text().matches("app-").count() == 36 { Ok(()) } else { Err(shown.to_string()) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_serial_outage_is_reported_where_local_quorums_work() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 1), ("us", 1)], &[]).await;
    let cli = crate::serial::serial(&cluster).await;
    assert!(run(&cli, "status").await.text().contains("ALL ok   serial ok"));
    cluster.kill(1);
    let status = until("status shows the outage", async || {
        let status = run(&cli, "status").await.to_string();
        if status.contains("serial keyspaces fail in eu") { Ok(status) } else { Err(status) }
    })
    .await;
    assert!(status.contains("LOCAL_QUORUM ok   ALL 0/16 partitions   serial 0/16"), "{status}");
    for line in ["set k v", "get k", "add k 1"] {
        let failed = run(&cli, line).await.expect_code(4);
        assert!(!failed.stderr.contains("--level"), "{failed}");
    }
}
