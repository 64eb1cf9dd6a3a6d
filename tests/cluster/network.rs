//! Link settings, local addresses, emulated rates, and what status says about a cut link.

use std::fs;
use std::net::UdpSocket;

use atoll_admin::status::Status;
use atoll_client::admin::FaultCommand;
use atoll_client::{ErrorKind, Role};
use atoll_protocol::topology::LinkChange;
use serde_json::json;

use crate::grants::run;
use crate::harness::{
    Cli, Cluster, Folder, Seats, Start, admin_port, connect, connected, http, name, spawn_node,
    started, until,
};

/// Repeats a change until the nodes have exchanged their features.
async fn change(cli: &Cli, command: &str) {
    until(command, async || {
        let outcome = run(cli, command).await;
        (outcome.code == Some(0)).then_some(()).ok_or(outcome.to_string())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn link_settings_are_validated_reported_and_stored() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 1), ("us", 1)], &[]).await;
    let cli = cluster.cli();
    change(&cli, "topology link us eu --bandwidth 50Mbit/s").await;
    change(&cli, "topology link eu us --compression off").await;
    for (command, words) in [
        ("topology link eu us --bandwidth 50M", "50Mbit/s"),
        ("topology link eu us --bandwidth 499kbit/s", "500 kbit/s"),
        ("topology link eu eu --compression on", "two different"),
        ("topology link eu mars", "no datacenter `mars`"),
        ("fault rate 1Mbit/s eu us", "--allow-faults"),
    ] {
        run(&cli, command).await.expect_code(2).expect_words(&[words]);
    }
    let client = connect(&cluster.profile(), Role::Client).await;
    let denied = client.call(&LinkChange::new(name("eu"), name("us"))).await.unwrap_err();
    assert_eq!(denied.kind(), ErrorKind::Denied);

    let admin = admin_port(&cli, 0).await;
    until("the limit is a metric", async || {
        let (_, metrics) = http(&admin, "GET /metrics").await;
        let is_limit = |line: &str| {
            line.starts_with("atoll_replication_limit_bytes{") && line.ends_with(" 6250000")
        };
        metrics.lines().any(is_limit).then_some(()).ok_or(metrics)
    })
    .await;

    cluster.stop(1).await;
    cluster.stop(0).await;
    cluster.restart(0).await;
    let links =
        json!([{"between": ["eu", "us"], "bytes_per_second_max": 6_250_000, "compression": false}]);
    assert_eq!(run(&cli, "topology link -o json").await.json()["links"], links);
    let from_us = &run(&cli, "status -o json").await.json()["replication"][1];
    assert_eq!(from_us["bytes_per_second_max"], 6_250_000);
    assert_eq!(from_us["unknown_nodes"], json!(["us-0"]));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_datacenter_starts_and_serves_on_local_addresses_alone() {
    let _seats = Seats::one().await;
    let folder = Folder::create(&[("eu", 2)]);
    // These sockets never answer, like a NAT without hairpinning.
    let sockets = [(); 4].map(|()| UdpSocket::bind("127.0.0.1:0").unwrap());
    let silent = sockets.each_ref().map(|socket| socket.local_addr().unwrap());
    let mut text = fs::read_to_string(folder.topology()).unwrap();
    for (member, public) in folder.members.iter().zip(silent) {
        let real = format!("address = \"{}\"", member.address);
        text = text.replace(&real, &format!("address = \"{public}\"\nlocal_{real}"));
    }
    fs::write(folder.topology(), text).unwrap();
    let config = fs::read_to_string(folder.config("eu-0")).unwrap();
    folder.write("eu-0.toml", config + "[network]\nsegmentation_offload = false\n");
    let ids = ["eu-0", "eu-1"];
    let mut nodes = ids.map(|id| spawn_node(&folder.config(id), &folder.log(id), &[]));
    for node in &mut nodes {
        assert!(matches!(started(node).await, Start::Serving));
    }
    connected(&folder.profile(), &ids).await;
    let cli = folder.cli();
    run(&cli, "put k v --level ALL").await.expect_code(0);
    assert!(
        run(&cli, "config print eu-0.toml").await.text().contains("segmentation_offload = false")
    );

    let mut profile = folder.profile();
    profile.seeds.truncate(1);
    until("a client reaches the node that is not its seed", async || {
        let client = connect(&profile, Role::Admin).await;
        client.fault("eu-1", FaultCommand::Show).await.map_err(|error| error.to_string())
    })
    .await;

    let [.., public, local] = silent;
    change(&cli, &format!("topology add eu/a/edge {public} --local-address {local} --capacity 0"))
        .await;
    let shown = run(&cli, "topology show -o json").await.json();
    assert_eq!(shown["nodes"][2]["local_address"], local.to_string());
    run(&cli, &format!("topology local-address eu-0 {local}"))
        .await
        .expect_code(2)
        .expect_words(&["`edge`"]);
    let shown = run(&cli, "topology local-address edge none -o json").await.expect_code(0).json();
    assert_eq!(shown["nodes"][2].get("local_address"), None);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_rate_fault_lasts_until_it_is_healed() {
    let cluster =
        Cluster::start(Seats::one().await, &[("eu", 1), ("us", 1)], &["--allow-faults"]).await;
    let cli = cluster.cli();
    run(&cli, "fault rate 2Mbit/s eu us").await.expect_code(0);
    change(&cli, "topology link eu us --compression off").await;
    assert_eq!(
        run(&cli, "fault show").await.text(),
        "eu-0 → us-0: rate 2 Mbit/s\nus-0 → eu-0: rate 2 Mbit/s\n"
    );
    run(&cli, "fault rate 1B/s eu us").await.expect_code(2).expect_words(&["100 kbit/s"]);
    run(&cli, "fault rate 100kbit/s eu us").await.expect_code(0);
    // The value needs 800 ms at this rate, on any machine.
    let put = format!("put k {} --level ALL", "v".repeat(10_000));
    assert_ne!(run(&cli, &format!("{put} --deadline 400ms")).await.code, Some(0));
    assert!(!run(&cli, "fault heal").await.expect_code(0).text().contains("rate"));
    change(&cli, &put).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_datacenter_that_a_third_one_hears_has_not_lost_its_quorum() {
    let dcs = [("eu", 1), ("us", 1), ("ap", 1)];
    let cluster = Cluster::start(Seats::one().await, &dcs, &["--allow-faults"]).await;
    let client = cluster.client().await;
    run(&cluster.cli(), "fault partition eu us").await.expect_code(0);
    until("us is only unreachable", async || {
        // As behind a real cut, the command cannot contact us either.
        let status =
            Status::fetch(&client, async |_| None).await.map_err(|error| error.to_string())?;
        let verdict = status.verdict();
        verdict.contains("(0 nodes down, us unreachable from eu").then_some(()).ok_or(verdict)
    })
    .await;
}
