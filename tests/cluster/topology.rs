//! Nodes join, move and leave while the cluster serves.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;

use atoll_client::Client;
use atoll_launcher::Process;
use atoll_protocol::identity::Role;
use atoll_protocol::ids::{DcIndex, Incarnation};
use atoll_protocol::topology::Placement;
use atoll_protocol::version::Context;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use crate::harness::{
    Cli, Cluster, Load, Seats, free_address, name, replicas_equal, spawn_node, until,
};

/// A node that is not in the founding file.
pub(crate) struct Newcomer {
    pub(crate) address: SocketAddr,
    config: PathBuf,
    log: PathBuf,
}

impl Newcomer {
    /// Its certificate and its configuration: that of the first node, with `join = true`.
    pub(crate) fn prepare(cluster: &Cluster, [dc, rack, node]: [&str; 3]) -> Self {
        let first = &cluster.members[0];
        let role = Role::Node { dc: name(dc), rack: name(rack), node: name(node) };
        let issued = cluster.issue(role);
        let address = free_address();
        let config = cluster.vary_config(&first.id, |raw| {
            (raw.node.id, raw.node.rack) = (node.to_owned(), rack.to_owned());
            raw.node.dc = dc.to_owned();
            raw.node.data_dir = cluster.path(node);
            raw.node.join = true;
            raw.listen.quic = address.to_string();
            (raw.tls.certificate, raw.tls.key) = (issued.certificate, issued.key);
        });
        let own = cluster.path(&format!("{node}.toml"));
        fs::rename(config, &own).unwrap();
        Self { address, config: own, log: cluster.log(node) }
    }

    pub(crate) fn start(&self) -> Process {
        spawn_node(&self.config, &self.log, &[])
    }

    /// Has it listen elsewhere from its next start on.
    fn change_address(&mut self) {
        let text = fs::read_to_string(&self.config).unwrap();
        let (before, now) = (self.address, free_address());
        fs::write(&self.config, text.replace(&before.to_string(), &now.to_string())).unwrap();
        self.address = now;
    }

    /// The binary with a profile that knows no other node.
    fn cli(&self, cluster: &Cluster) -> Cli {
        cluster.cli_with(|profile| profile.seeds = vec![self.address.to_string()])
    }
}

/// Waits until the nodes have taken their first decision.
pub(crate) async fn decided(cli: &Cli) {
    until("the voters are known", async || {
        let topology = cli.ok(&["topology", "show", "-o", "json"]).await.json();
        if topology["epoch"] == 1 { Err(topology.to_string()) } else { Ok(()) }
    })
    .await;
}

/// Waits until a command succeeds.
pub(crate) async fn succeeds(cli: &Cli, arguments: &[&str]) {
    until(&format!("{arguments:?} succeeds"), async || {
        let outcome = cli.run(arguments).await;
        if outcome.code == Some(0) { Ok(()) } else { Err(outcome.to_string()) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_node_joins_moves_and_leaves_under_load() {
    let cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    let (client, cli) = (cluster.client().await, cluster.cli());
    let load = Load::start(&client);
    decided(&cli).await;

    let mut newcomer = Newcomer::prepare(&cluster, ["eu", "edge", "edge-1"]);
    let mut process = newcomer.start();
    process.prints(&["waiting to join", "atoll topology add eu/edge/edge-1"]).await;
    let address = newcomer.address.to_string();
    let add = ["topology", "add", "eu/edge/edge-1", &address, "--capacity", "0"];
    assert!(cli.ok(&add).await.text().contains("epoch 3"));
    succeeds(&newcomer.cli(&cluster), &["set", "k", "through the newcomer"]).await;
    assert!(cli.ok(&["get", "k"]).await.text().contains("through the newcomer"));
    assert!(cli.ok(&add).await.text().contains("epoch 3"), "a repeated change is none");

    // It returns by itself, elsewhere and without the topology file that it joined with.
    assert!(process.terminate().await.success());
    newcomer.change_address();
    let file = fs::read(cluster.topology()).unwrap();
    fs::remove_file(cluster.topology()).unwrap();
    let mut process = newcomer.start();
    let address = newcomer.address.to_string();
    let moved = cli.ok(&["topology", "address", "edge-1", &address]).await;
    assert!(moved.text().contains(&address), "{moved}");
    succeeds(&newcomer.cli(&cluster), &["get", "k"]).await;
    fs::write(cluster.topology(), file).unwrap();

    cli.ok(&["topology", "remove", "edge-1"]).await;
    process.prints(&["this node was removed from the cluster"]).await;
    assert!(process.terminate().await.success());
    let refused = cluster.refused(&newcomer.config).await.expect_code(2);
    refused.expect_words(&["edge-1 was removed", "empty its data directory"]);

    load.goes_on().await;
    assert_eq!(load.failures().await, Vec::<String>::new());
    client.close().await;
}

/// Waits until no partition moves any more, and tells how much each node holds.
pub(crate) async fn settled(cli: &Cli) -> Vec<(String, bool)> {
    let mut held = Vec::new();
    until("all data has moved", async || {
        let topology = cli.ok(&["topology", "show", "-o", "json"]).await.json();
        let nodes = topology["nodes"].as_array().unwrap().clone();
        let node = |node: &serde_json::Value| {
            Some((node["node"].as_str()?.to_owned(), node["data"] == "some"))
        };
        held = nodes.iter().filter_map(node).collect();
        if topology["moving"] == 0 { Ok(()) } else { Err(topology["moving"].to_string()) }
    })
    .await;
    held
}

fn keys() -> impl Iterator<Item = String> {
    (0..300).map(|number| format!("key-{number}"))
}

/// Writes all keys.
pub(crate) async fn write_all(client: &Client) {
    for key in keys() {
        client.keyspace("default").set(&key, key.clone()).await.unwrap();
    }
}

/// Bytes that the nodes called `prefix…` copied, and how many of them came from other datacenters.
async fn copied(client: &Client, prefix: &str) -> (u64, u64) {
    let reports = client.activity().await.unwrap();
    let told = reports.iter().filter(|report| report.node.as_str().starts_with(prefix));
    let sum = |counter| {
        let nodes = told.clone().filter_map(|report| report.told.as_ref().ok());
        nodes.filter_map(|activity| activity.counter(counter)).sum()
    };
    (sum("repair_bytes"), sum("repair_bytes_between_datacenters"))
}

/// Finds all of them.
pub(crate) async fn read_all(client: &Client) {
    for key in keys() {
        let found = client.keyspace("default").get(&key).await.unwrap();
        assert_eq!(found.bytes().map(|value| &value[..]), Some(key.as_bytes()), "{key}");
    }
}

/// Writes new keys, and tells under which incarnations nodes have minted that.
async fn minted(client: &Client, prefix: &str) -> BTreeSet<Incarnation> {
    let mut minted = BTreeSet::new();
    for key in keys() {
        let put = client.keyspace("default").put(format!("{prefix}{key}"), key).await.unwrap();
        let bytes = URL_SAFE_NO_PAD.decode(put.context().to_base64url()).unwrap();
        let context = Context::decode_any(&bytes).unwrap();
        minted.extend(context.entries().map(|(incarnation, _)| incarnation));
    }
    minted
}

/// What a node minted before it lost a partition may be missing in its new copy.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_node_that_owns_a_partition_again_mints_under_another_incarnation() {
    let cluster = Cluster::start(Seats::one().await, &[("eu", 1)], &[]).await;
    let (client, cli) = (cluster.client().await, cluster.cli());
    let before = minted(&client, "before-").await;
    decided(&cli).await;
    let newcomer = Newcomer::prepare(&cluster, ["eu", "b", "eu-1"]);
    let _process = newcomer.start();
    succeeds(&cli, &["topology", "pause"]).await;
    let added = cli.ok(&["topology", "add", "eu/b/eu-1", &newcomer.address.to_string()]).await;
    assert!(added.text().contains("no data is copied until `atoll topology resume`"), "{added}");
    cli.ok(&["topology", "resume"]).await;
    let held = settled(&cli).await;
    assert_eq!(held, ["eu-0", "eu-1"].map(|node| (node.to_owned(), true)));
    cli.ok(&["topology", "revert"]).await;
    let held = settled(&cli).await;
    assert_eq!(held, [("eu-0".to_owned(), true), ("eu-1".to_owned(), false)]);
    let after = minted(&client, "after-").await;
    assert!(before.is_disjoint(&after), "{before:?} and {after:?}");
    client.close().await;
}

/// How many partitions have owners both among the first three nodes and among later ones, and how many there are.
async fn partitions_of_founders_and_newcomers(client: &Client) -> (usize, usize) {
    let topology = client.topology().await.unwrap();
    let placement = Placement::compute(&topology, [(DcIndex(0), 3)]);
    let founders = |partition| {
        let owners = placement.replicas(partition, DcIndex(0), 3).unwrap();
        owners.iter().filter(|owner| owner.0 < 3).count()
    };
    let founders: Vec<usize> = topology.partitions().iter().map(founders).collect();
    (founders.iter().filter(|count| (1..3).contains(*count)).count(), founders.len())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn data_moves_to_new_nodes_under_load_and_is_all_there() {
    let cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    let (client, cli) = (cluster.client().await, cluster.cli());
    write_all(&client).await;
    let load = Load::start(&client);
    decided(&cli).await;

    let mut processes = Vec::new();
    for (rack, node) in [("a", "eu-4"), ("b", "eu-5"), ("c", "eu-6")] {
        let newcomer = Newcomer::prepare(&cluster, ["eu", rack, node]);
        processes.push(newcomer.start());
        let (place, address) = (format!("eu/{rack}/{node}"), newcomer.address.to_string());
        succeeds(&cli, &["topology", "add", &place, &address]).await;
    }
    let held = settled(&cli).await;
    assert!(held.len() == 6 && held.iter().all(|(_, holds_data)| *holds_data), "{held:?}");
    let (mixed, all) = partitions_of_founders_and_newcomers(&client).await;
    assert!(4 * mixed > all, "newcomers share only {mixed} of {all} partitions with founders");

    // The founders leave, but for one.
    cli.ok(&["topology", "drain", "eu-1"]).await;
    until("the drained node is a member without data", async || {
        let held = settled(&cli).await;
        if held.contains(&("eu-1".to_owned(), false)) { Ok(()) } else { Err(format!("{held:?}")) }
    })
    .await;
    cli.ok(&["topology", "apply", "--remove", "eu-1", "--remove", "eu-2"]).await;
    let held = settled(&cli).await;
    assert_eq!(held.len(), 4);
    read_all(&client).await;
    load.goes_on().await;
    assert_eq!(load.failures().await, Vec::<String>::new());
    client.close().await;
}

/// The first of them still takes the second for an owner, and neither hears of later changes.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn removed_nodes_that_are_still_seeds_lead_to_the_members() {
    let cluster = Cluster::start(Seats::one().await, &[("eu", 5)], &[]).await;
    let cli = cluster.cli();
    cli.ok(&["set", "k", "v"]).await;
    decided(&cli).await;
    for removed in [3, 4] {
        cli.ok(&["topology", "remove", &cluster.members[removed].id]).await;
        cluster.node(removed).prints(&["this node was removed from the cluster"]).await;
    }
    until("the members have closed their links", async || {
        let log = fs::read_to_string(cluster.log("eu-4")).unwrap();
        let closed = log.matches("the node was removed from the cluster").count();
        if closed >= 3 { Ok(()) } else { Err(log) }
    })
    .await;
    let seeds = cluster.members[3..].iter().map(|member| member.address.to_string());
    let outdated = cluster.cli_with(|profile| profile.seeds = seeds.clone().collect());
    // Which seed answers first is chance.
    for _ in 0..10 {
        let status = outdated.ok(&["status", "-o", "json"]).await;
        let nodes = status.json()["nodes"].as_array().unwrap().clone();
        assert!(nodes.len() == 3 && nodes.iter().all(|node| node["epoch"].is_u64()), "{status}");
        assert_eq!(outdated.ok(&["get", "k", "-o", "raw"]).await.stdout, b"v");
    }
}

/// Finds all keys, and some of them at each of so many replicas.
async fn replicated(client: &Client, replicas: usize) {
    for key in keys().step_by(10) {
        replicas_equal(client, &key, replicas).await;
    }
    read_all(client).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_keyspace_gets_other_replicas_under_load() {
    let cluster = Cluster::start(Seats::one().await, &[("eu", 3), ("us", 2)], &[]).await;
    let (client, cli) = (cluster.client().await, cluster.cli());
    write_all(&client).await;
    let load = Load::start(&client);
    decided(&cli).await;
    replicated(&client, 5).await;
    for (factors, expected) in [(["eu=1", "us=0"], 1), (["eu=3", "us=2"], 5)] {
        let changed = cli.ok(&[&["topology", "factor", "default"], &factors[..]].concat()).await;
        changed.expect_words(&["`default`: its new replicas copy the data"]);
        replicated(&client, expected).await;
    }
    let shown = cli.ok(&["keyspace", "show", "default", "-o", "json"]).await.json();
    assert_eq!(shown["replication_factor"], serde_json::json!({ "eu": 3, "us": 2 }));
    let refused = cli.run(&["topology", "factor", "default", "us=3"]).await.expect_code(2);
    refused.expect_words(&["`us` has 2 nodes with data for 3 replicas", "add nodes first"]);
    load.goes_on().await;
    assert_eq!(load.failures().await, Vec::<String>::new());
    client.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_datacenter_comes_and_another_one_goes_under_load() {
    let cluster = Cluster::start(Seats::one().await, &[("eu", 3), ("us", 2)], &[]).await;
    let (client, cli) = (cluster.client().await, cluster.cli());
    write_all(&client).await;
    for number in 0..400 {
        let large = vec![7; 8 * 1_024];
        client.keyspace("default").set(format!("large-{number}"), large).await.unwrap();
    }
    let load = Load::start(&client);
    decided(&cli).await;
    let unknown = cli.run(&["topology", "add", "ap/a/ap-1", "127.0.0.1:1"]).await.expect_code(2);
    unknown.expect_words(&["there is no datacenter `ap`", "atoll topology add-dc ap"]);
    cli.ok(&["topology", "add-dc", "ap"]).await;
    let mut processes = Vec::new();
    let mut additions = Vec::new();
    for node in ["ap-1", "ap-2"] {
        let newcomer = Newcomer::prepare(&cluster, ["ap", "a", node]);
        let process = newcomer.start();
        // By then it has read its configuration, which the next one overwrites.
        process.prints(&["waiting to join"]).await;
        processes.push(process);
        additions.push(format!("ap/a/{node}={}", newcomer.address));
    }
    let mut plan = vec!["topology", "plan", "-o", "json", "--factor", "default:ap=2"];
    additions.iter().for_each(|addition| plan.extend(["--add", addition]));
    let planned = cli.ok(&plan).await.json();
    let bytes = |member| planned[member].as_u64().unwrap();
    assert!(bytes("bytes") > 0, "{planned}");
    assert_eq!(bytes("bytes_between_dcs") * 2, bytes("bytes"), "one of two copies is local");
    plan.push("--apply");
    succeeds(&cli, &plan).await;
    let filled = cli.ok(&["topology", "show", "--wait", "-o", "json"]).await;
    assert_eq!(filled.json()["moving"], 0, "{filled}");
    let (all, far) = copied(&client, "ap-").await;
    assert!(far > 0 && far * 4 < all * 3, "{far} of {all} bytes came from afar, not half");
    replicated(&client, 7).await;

    let removed = cli.ok(&["topology", "remove-dc", "us", "-o", "json"]).await.json();
    let nodes = removed["nodes"].as_array().unwrap();
    assert_eq!(nodes.iter().filter(|node| node["dc"] == "us").count(), 0, "{removed}");
    for arguments in [&["later"][..], &["local", "--rf", "eu=3,ap=2,us=0"]] {
        let created =
            cli.ok(&[&["keyspace", "create", "-o", "json"], arguments].concat()).await.json();
        assert_eq!(created["replication_factor"].get("us"), None, "{created}");
    }
    replicated(&client, 5).await;
    load.goes_on().await;
    assert_eq!(load.failures().await, Vec::<String>::new());
    client.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_majority_of_voters_is_enough_and_lost_ones_are_replaced() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    let cli = cluster.cli();
    decided(&cli).await;
    cluster.kill(2);
    let add = |node, address| ["topology", "add", node, address, "--capacity", "0"];
    succeeds(&cli, &add("eu/edge/edge-1", "127.0.0.1:1")).await;
    cluster.kill(1);
    let second = add("eu/edge/edge-2", "127.0.0.1:2");
    let refused = cli.run(&[&second[..], &["--deadline", "3s"]].concat()).await;
    refused.expect_code(5);
    // Voters that are named as lost are replaced. The others must answer, and those that return follow.
    let force = |lost| ["topology", "force", "--lost", lost];
    let refused = cli.run(&force("eu-1")).await.expect_code(2);
    refused.expect_words(&["node `eu-2` does not answer", "name it if it is gone for good"]);
    let forced = cli.ok(&force("eu-1,eu-2")).await;
    assert!(forced.text().contains("1 of 1 voters decide"), "{forced}");
    cli.ok(&["topology", "remove", "edge-1"]).await;
    cluster.restart(2).await;
    cluster.restart(1).await;
    until("all nodes have one topology", async || {
        let status = cli.ok(&["status", "-o", "json"]).await;
        let nodes = status.json()["nodes"].as_array().unwrap().clone();
        let mut epochs: Vec<_> = nodes.iter().map(|node| node["epoch"].as_u64()).collect();
        epochs.dedup();
        if epochs.len() == 1 && epochs[0].is_some() { Ok(()) } else { Err(format!("{epochs:?}")) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_topology_file_does_not_count_once_the_cluster_runs() {
    let mut cluster = Cluster::single().await;
    cluster.cli().ok(&["set", "k", "v"]).await;
    assert!(cluster.stop(0).await.success());
    fs::write(cluster.topology(), "what a deploy tool made of it").unwrap();
    cluster.restart(0).await;
    assert_eq!(cluster.cli().ok(&["get", "k", "-o", "raw"]).await.stdout, b"v");
}
