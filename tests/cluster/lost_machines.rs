//! Machines that are lost for good are replaced, and one that comes back serves nothing.

use std::fs;

use atoll_client::admin::NodeState;

use crate::harness::{Cluster, Seats, replicas_equal, until};
use crate::topology::{Newcomer, decided, read_all, settled, succeeds, write_all};

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_machine_is_replaced_with_one_command() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    let (client, cli) = (cluster.client().await, cluster.cli());
    write_all(&client).await;
    decided(&cli).await;
    cluster.kill(1);
    let newcomer = Newcomer::prepare(&cluster, ["eu", "b", "eu-4"]);
    let _process = newcomer.start();
    let address = newcomer.address.to_string();
    let replace = ["topology", "replace", "eu-1", "eu/b/eu-4", &address, "--lost", "-o", "json"];
    let epoch = cli.ok(&replace).await.json()["epoch"].as_u64().unwrap();
    for report in client.status().await.unwrap() {
        let is_behind = matches!(&report.state, NodeState::Up(node) if node.epoch.0 < epoch);
        assert!(!is_behind, "the command ended before all nodes had epoch {epoch}: {report:?}");
    }
    let held = settled(&cli).await;
    let expected = ["eu-0", "eu-2", "eu-4"].map(|node| (node.to_owned(), true));
    assert_eq!(held, expected);
    // What the new node has is needed from now on.
    cluster.kill(0);
    read_all(&client).await;
    client.close().await;
}

/// A quorum of all replicas may have counted the lost one, so that its successor needs the other datacenter, too.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_lost_machine_is_replaced_beside_another_datacenter() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 3), ("us", 1)], &[]).await;
    let (client, cli) = (cluster.client().await, cluster.cli());
    write_all(&client).await;
    decided(&cli).await;
    cluster.kill(3);
    let newcomer = Newcomer::prepare(&cluster, ["us", "a", "us-9"]);
    let _process = newcomer.start();
    let (lost, address) = (&cluster.members[3].id, newcomer.address.to_string());
    cli.ok(&["topology", "replace", lost, "us/a/us-9", &address, "--lost"]).await;
    for key in ["key-0", "key-150", "key-299"] {
        replicas_equal(&client, key, 4).await;
    }
    client.close().await;
}

/// The others refuse its connections, so that it never gets the topology without it.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_node_that_was_removed_while_it_was_down_takes_no_requests() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 4)], &[]).await;
    let cli = cluster.cli();
    decided(&cli).await;
    cluster.kill(3);
    cli.ok(&["topology", "lost", &cluster.members[3].id]).await;
    cluster.restart(3).await;
    cluster.node(3).prints(&["this node was removed from the cluster"]).await;
    let seed = cluster.members[3].address.to_string();
    let outdated = cluster.cli_with(|profile| profile.seeds = vec![seed.clone()]);
    // By its own topology it has most keys. It would keep them for itself.
    for key in ["a", "b", "c", "d", "e", "f"] {
        outdated.ok(&["set", key, "v", "--level", "ONE"]).await;
        assert_eq!(cli.ok(&["get", key, "--level", "ALL", "-o", "raw"]).await.stdout, b"v");
    }
}

/// The emptied node cannot catch up with the lost one, and the successor needs the emptied one.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_lost_machine_and_an_emptied_disk_do_not_wait_for_each_other() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    let cli = cluster.cli();
    cli.ok(&["set", "k", "v", "--level", "ALL"]).await;
    decided(&cli).await;
    cluster.kill(1);
    // The emptied node sorts first, so a choice by index would make it the only voter.
    cluster.kill(0);
    fs::remove_dir_all(cluster.path("eu-0")).unwrap();
    cluster.restart(0).await;
    cluster.node(0).prints(&["it is filled from them"]).await;
    // Only one of three voters has kept its data directory.
    until("the status counts neither the emptied replica nor its vote", async || {
        let status = cli.run(&["status", "-o", "json"]).await;
        let codes = ["no-quorum", "no-voter-majority", "cannot-vote"];
        let is_shown = codes.iter().all(|code| status.text().contains(code));
        if is_shown { Ok(()) } else { Err(status.to_string()) }
    })
    .await;
    succeeds(&cli, &["topology", "force", "--lost", "eu-1"]).await;
    let newcomer = Newcomer::prepare(&cluster, ["eu", "b", "eu-4"]);
    let _process = newcomer.start();
    let address = newcomer.address.to_string();
    // The emptied node has never met the lost one, and does not know its release.
    let emptied = cluster.members[0].address.to_string();
    let at_emptied = cluster.cli_with(|profile| profile.seeds = vec![emptied.clone()]);
    at_emptied.ok(&["topology", "replace", "eu-1", "eu/b/eu-4", &address, "--lost"]).await;
    let client = cluster.client().await;
    replicas_equal(&client, "k", 3).await;
    assert_eq!(cli.ok(&["get", "k", "--level", "ALL", "-o", "raw"]).await.stdout, b"v");
    client.close().await;
}

/// In the edited file the newcomer sorts first, so every founder has another index there.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_emptied_founder_with_an_edited_topology_file_does_not_mistake_its_peers() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    let cli = cluster.cli();
    cli.ok(&["set", "k", "v", "--level", "ALL"]).await;
    decided(&cli).await;
    let newcomer = Newcomer::prepare(&cluster, ["eu", "b", "a-1"]);
    let (_process, address) = (newcomer.start(), newcomer.address.to_string());
    cli.ok(&["topology", "add", "eu/b/a-1", &address, "--capacity", "0"]).await;
    let file = fs::read_to_string(cluster.topology()).unwrap();
    let entry = format!("[[node]]\nid = 'a-1'\ndc = 'eu'\nrack = 'b'\naddress = '{address}'\n");
    fs::write(cluster.topology(), format!("{file}\n{entry}")).unwrap();
    assert!(cluster.stop(2).await.success());
    fs::remove_dir_all(cluster.path("eu-2")).unwrap();

    let mut first =
        crate::harness::spawn_node(&cluster.config("eu-2"), &cluster.path("first.log"), &[]);
    let (status, log) = first.ended().await;
    assert!(!status.success() && log.contains("start the node again"), "{log}");
    cluster.restart(2).await;
    succeeds(&cli, &["status", "--check"]).await;
    replicas_equal(&cluster.client().await, "k", 3).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_serial_counter_waits_for_consent_after_two_disks_of_voters_are_replaced() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    let (cli, add) = (cluster.cli(), ["add", "invoice", "1", "-k", "ids"]);
    decided(&cli).await;
    cli.ok(&["keyspace", "create", "ids", "--kind", "serial"]).await;
    succeeds(&cli, &["add", "invoice", "1", "-k", "ids", "--level", "ALL"]).await;
    cluster.kill(2);
    succeeds(&cli, &add).await;
    for index in 0..2 {
        cluster.kill(index);
        fs::remove_dir_all(cluster.path(&format!("eu-{index}"))).unwrap();
    }
    // An emptied founder serves only once it has met a member.
    cluster.restart(2).await;
    cluster.restart_all().await;
    until("the doubts of both nodes are recorded", async || {
        let refused = cli.run(&add).await;
        assert_ne!(refused.code, Some(0), "{refused}");
        let status = cli.run(&["status", "--check"]).await.to_string();
        let is_recorded = status.contains("acknowledge-loss")
            && !status.contains("must record")
            && !status.contains("filling");
        if is_recorded { Ok(()) } else { Err(status) }
    })
    .await;
    cli.run(&add).await.expect_code(4).expect_words(&["`ids`", "atoll topology acknowledge-loss"]);
    cli.run(&["scan", "-k", "ids"]).await.expect_code(4).expect_words(&["acknowledge-loss"]);
    cli.ok(&["get", "invoice", "-k", "ids", "--level", "ONE"]).await;
    cli.ok(&["set", "key", "value"]).await;

    let acknowledged = cli.ok(&["topology", "acknowledge-loss"]).await.to_string();
    assert!(
        ["`ids`", "eu-0", "eu-1"].iter().all(|word| acknowledged.contains(word)),
        "{acknowledged}"
    );
    succeeds(&cli, &add).await;
}
