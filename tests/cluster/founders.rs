//! A cluster is founded once: a reinstalled founder joins it again, or is refused by its nodes and clients.

use std::fs;
use std::process::{Command, Stdio};

use atoll_client::Level;
use atoll_node::server::config::Config;

use crate::harness::{
    Cli, Cluster, Process, Seats, free_address, replicas_equal, spawn_node, until,
};
use crate::topology::{Newcomer, decided, settled, succeeds};

/// The binary with a profile whose only seed is the founder at `index`.
fn via(cluster: &Cluster, index: usize) -> Cli {
    let mut profile = cluster.profile();
    profile.seeds = vec![cluster.members[index].address.to_string()];
    cluster.cli().with_profile(cluster.write(&format!("via-{index}.toml"), profile.to_toml()))
}

/// Adds `eu-9`, and returns the binary with a profile that has all nodes as seeds.
async fn grow(cluster: &Cluster) -> (Newcomer, Process, Cli) {
    let cli = cluster.cli();
    decided(&cli).await;
    cli.ok(&["set", "k", "original", "--level", "ALL"]).await;
    let newcomer = Newcomer::prepare(cluster, ["eu", "z", "eu-9"]);
    let (process, address) = (newcomer.start(), newcomer.address.to_string());
    cli.ok(&["topology", "add", "eu/z/eu-9", &address]).await;
    settled(&cli).await;
    (newcomer, process, cluster.cli_with(|profile| profile.seeds.push(address)))
}

/// Removes all founders, and erases their data directories.
async fn retire_founders(cluster: &mut Cluster, cli: &Cli) {
    cli.ok(&["topology", "factor", "default", "eu=1"]).await;
    for index in 0..cluster.members.len() {
        cli.ok(&["topology", "remove", &cluster.members[index].id]).await;
        cluster.node(index).prints(&["this node was removed"]).await;
        erase(cluster, index).await;
    }
}

/// Reinstalls a founder's machine: it loses its data directory, and its record of the cluster.
async fn erase(cluster: &mut Cluster, index: usize) {
    assert!(cluster.stop(index).await.success());
    erase_machine(cluster, index);
}

fn erase_machine(cluster: &Cluster, index: usize) {
    let id = &cluster.members[index].id;
    fs::remove_dir_all(cluster.path(id)).unwrap();
    let record = cluster.path(&format!("state/{id}.cluster-exists"));
    if record.exists() {
        fs::remove_file(record).unwrap();
    }
}

/// Starts a founder from its original configuration.
fn start(cluster: &Cluster, index: usize) -> Process {
    let id = &cluster.members[index].id;
    spawn_node(&cluster.config(id), &cluster.log(id), &[])
}

async fn add_again(cluster: &Cluster, cli: &Cli, index: usize) {
    let member = &cluster.members[index];
    let (place, address) =
        (format!("eu/{}/{}", member.rack, member.id), member.address.to_string());
    cli.ok(&["topology", "add", &place, &address]).await;
}

async fn value(cli: &Cli, key: &str) -> String {
    cli.ok(&["get", key, "--level", "ALL", "-o", "raw"]).await.text().to_owned()
}

/// Writes with a reinstalled founder as the only seed. The first write that is acknowledged must be in the cluster.
async fn write_through(cluster: &Cluster, cli: &Cli, index: usize, founder: &Process) {
    let key = format!("through-{index}");
    succeeds(&via(cluster, index), &["set", &key, "v", "--level", "ONE"]).await;
    founder.prints(&["was removed from the cluster, and serves nothing"]).await;
    assert_eq!(value(cli, &key).await, "v");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_reinstalled_lone_founder_serves_nothing_until_it_is_added_again() {
    let mut cluster = Cluster::single().await;
    let (_newcomer, _process, cli) = grow(&cluster).await;
    retire_founders(&mut cluster, &cli).await;
    let mut founder = start(&cluster, 0);
    write_through(&cluster, &cli, 0, &founder).await;
    succeeds(&cli, &["status", "--check"]).await;

    let supervise = async {
        let (status, log) = founder.ended().await;
        assert!(!status.success() && log.contains("start the node again"), "{log}");
        start(&cluster, 0)
    };
    let ((), _founder) = tokio::join!(add_again(&cluster, &cli, 0), supervise);
    settled(&cli).await;
    succeeds(&cli, &["status", "--check"]).await;
    assert_eq!(value(&cli, "k").await, "original");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn founders_reinstalled_together_found_nothing_and_join_after_a_restart() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 2)], &[]).await;
    let (_newcomer, _process, cli) = grow(&cluster).await;
    retire_founders(&mut cluster, &cli).await;
    let mut founders = [0, 1].map(|index| start(&cluster, index));
    for (index, founder) in founders.iter().enumerate() {
        write_through(&cluster, &cli, index, founder).await;
    }

    assert!(founders[0].terminate().await.success());
    founders[0] = start(&cluster, 0);
    founders[0].prints(&["waiting to join"]).await;
    add_again(&cluster, &cli, 0).await;
    settled(&cli).await;
    cli.ok(&["topology", "factor", "default", "eu=2"]).await;
    replicas_equal(&cluster.client().await, "k", 2).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_second_cluster_is_refused_and_keeps_its_data() {
    let mut cluster = Cluster::single().await;
    let (newcomer, mut process, cli) = grow(&cluster).await;
    cli.ok(&["topology", "factor", "default", "eu=2"]).await;
    let client = cluster.client().await;
    let keys = client.keyspace("default");
    assert!(process.terminate().await.success());
    erase(&mut cluster, 0).await;
    cluster.restart(0).await;
    let second = via(&cluster, 0);
    decided(&second).await;
    second.ok(&["set", "k", "second"]).await;
    let error = keys.put("mine", "v").level(Level::One).await.unwrap_err();
    assert!(error.to_string().contains("eu-0: it belongs to another cluster"), "{error}");

    let _process = newcomer.start();
    until("the client writes again", async || {
        keys.put("mine", "v").level(Level::One).await.map_err(|error| error.to_string())
    })
    .await;
    for number in 0..20 {
        keys.put(format!("mine-{number}"), "v").level(Level::One).await.unwrap();
    }
    // The first cluster has lost its voter, so neither seed is authoritative.
    cli.run(&["get", "k"]).await.expect_words(&["different clusters", "eu-0 has cluster ID"]);
    let first = cluster.cli_with(|profile| profile.seeds = vec![newcomer.address.to_string()]);
    until("status names the node", async || {
        let status = first.run(&["status", "--check"]).await;
        let text = status.to_string().split_whitespace().collect::<Vec<_>>().join(" ");
        let parts = [
            "eu-0 and eu-9 belong to different clusters. Export both",
            "1 node, at least",
            "2 nodes, at least",
        ];
        let is_named = parts.iter().all(|part| text.contains(part));
        if is_named && status.code != Some(0) { Ok(()) } else { Err(status.to_string()) }
    })
    .await;
    assert_eq!(first.ok(&["get", "k", "--level", "ONE", "-o", "raw"]).await.text(), "original");
    assert_eq!(value(&second, "k").await, "second");
    assert!(!second.ok(&["scan"]).await.text().contains("mine"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_running_client_follows_a_rebuild_from_the_same_files() {
    let mut cluster = Cluster::single().await;
    let cli = cluster.cli();
    decided(&cli).await;
    let keys = cluster.client().await.keyspace("default");
    keys.put("k", "old").await.unwrap();
    erase(&mut cluster, 0).await;
    cluster.restart(0).await;
    decided(&cli).await;
    until("the client has moved", async || {
        keys.put("k", "new").await.map_err(|error| error.to_string())
    })
    .await;
    assert_eq!(value(&cli, "k").await, "new");
}

/// Starts the erased founder, and checks that it logs `reason` and acknowledges nothing.
async fn founds_nothing(cluster: &Cluster, reason: &str) {
    let mut founder = start(cluster, 0);
    founder.prints(&[reason]).await;
    let write = via(cluster, 0).run(&["set", "k", "lost", "--level", "ONE"]).await;
    assert_ne!(write.code, Some(0), "{write}");
    founder.kill();
    erase_machine(cluster, 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_founder_founds_nothing_at_its_former_address_or_with_a_revoked_certificate() {
    let mut cluster = Cluster::single().await;
    let (_newcomer, _process, cli) = grow(&cluster).await;
    cli.ok(&["topology", "address", "eu-0", &free_address().to_string()]).await;
    erase(&mut cluster, 0).await;
    founds_nothing(&cluster, "was removed from the cluster, and serves nothing").await;

    let certificate = Config::load(&cluster.config("eu-0")).unwrap().certificate;
    let revoked = cli.run(&["cert", "revoke", certificate.to_str().unwrap()]).await;
    revoked.expect_words(&["1 of 2 nodes refuse it now"]);
    founds_nothing(&cluster, "has revoked this node's certificate").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_second_cluster_serves_only_exports_once_the_first_one_reaches_it() {
    let mut cluster = Cluster::single().await;
    let (newcomer, mut process, cli) = grow(&cluster).await;
    retire_founders(&mut cluster, &cli).await;
    // The address is given to another node, which does not start.
    let address = cluster.members[0].address.to_string();
    cli.ok(&["topology", "add", "eu/z/eu-8", &address, "--capacity", "0"]).await;
    assert!(process.terminate().await.success());
    cluster.restart(0).await;
    let second = via(&cluster, 0);
    decided(&second).await;
    second.ok(&["set", "k", "second"]).await;

    let _process = newcomer.start();
    cluster.node(0).prints(&["belong to different clusters"]).await;
    second.run(&["set", "k", "lost"]).await.expect_words(&["has founded a second cluster"]);
    assert!(second.ok(&["export"]).await.text().contains("second"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_founder_of_an_existing_cluster_founds_another_only_on_request() {
    let mut cluster = Cluster::single().await;
    erase(&mut cluster, 0).await;
    let start = |arguments: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_atoll"));
        command.args(["node", "--watch-stdin", "--config"]).arg(cluster.config("eu-0"));
        command.args(arguments).env("ATOLL_CLUSTER_EXISTS", "true").stdin(Stdio::piped());
        Process::spawn(&mut command, &cluster.log("eu-0")).unwrap()
    };
    let mut founder = start(&[]);
    // This is logged after the default wait has passed.
    founder.prints(&["waiting for the cluster"]).await;
    let write = cluster.cli().run(&["set", "k", "lost", "--deadline", "1s"]).await;
    // A timeout would leave the outcome unknown, and no time for another node.
    write.expect_code(4);
    cluster.cli().run(&["status", "--check"]).await.expect_code(4);
    assert!(founder.terminate().await.success());

    let founder = start(&["--new-cluster"]);
    founder.prints(&["--new-cluster overrides ATOLL_CLUSTER_EXISTS"]).await;
    succeeds(&cluster.cli(), &["set", "k", "v"]).await;
}

/// Checks that the emptied `founders` neither report `k` as missing nor accept a write.
async fn serve_nothing(cluster: &Cluster, founders: &[Process]) {
    for founder in founders {
        founder.prints(&["waiting for the cluster"]).await;
    }
    for command in [&["get", "k"][..], &["set", "other", "lost"]] {
        let command = [command, &["--level", "ONE", "--deadline", "2s"]].concat();
        via(cluster, 0).run(&command).await.expect_code(4);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn two_emptied_founders_wait_for_the_third() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    let cli = cluster.cli();
    decided(&cli).await;
    cli.ok(&["set", "k", "original", "--level", "ALL"]).await;
    cluster.stop_all().await;
    let founders = [0, 1].map(|index| {
        erase_machine(&cluster, index);
        start(&cluster, index)
    });
    serve_nothing(&cluster, &founders).await;
    founders[0].prints(&["--new-cluster", "It waits for", "eu-2"]).await;

    cluster.restart(2).await;
    replicas_equal(&cluster.client().await, "k", 3).await;
    succeeds(&cli, &["get", "k", "--level", "ALL"]).await;
    assert_eq!(value(&cli, "k").await, "original");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_emptied_sole_founder_of_a_grown_cluster_starts_no_second_one() {
    let mut cluster = Cluster::single().await;
    let (newcomer, mut process, cli) = grow(&cluster).await;
    cli.ok(&["topology", "factor", "default", "eu=2"]).await;
    cluster.node(0).prints(&["recorded that the cluster exists"]).await;
    assert!(process.terminate().await.success());
    cluster.stop_all().await;
    fs::remove_dir_all(cluster.path("eu-0")).unwrap();
    let founder = [start(&cluster, 0)];
    serve_nothing(&cluster, &founder).await;

    let _process = newcomer.start();
    succeeds(&cli, &["get", "k", "--level", "ALL"]).await;
    assert_eq!(value(&cli, "k").await, "original");
}

/// The package's unit passes this option.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_formed_cluster_is_not_founded_again_when_all_its_volumes_are_missing() {
    let mut cluster =
        Cluster::start(Seats::one().await, &[("eu", 1)], &["--record-cluster", "formed"]).await;
    cluster.node(0).prints(&["recorded that the cluster exists"]).await;
    cluster.stop_all().await;
    fs::remove_dir_all(cluster.path("eu-0")).unwrap();
    let founder = [start(&cluster, 0)];
    serve_nothing(&cluster, &founder).await;
    founder[0].prints(&["state/eu-0.cluster-exists"]).await;
}
