//! What `atoll upgrade finalize` refuses, and what waits for it. `released_data.rs` finalizes the data of every release, and
//! `cargo xtask upgrade-test` covers clusters with older nodes.

use std::sync::Arc;

use atoll_node::store::meta::Meta;
use atoll_node::store::replica::{JoinRecords, StoredKey};
use atoll_protocol::ballot::{Accepted, Ballot, Parent, Vote};
use atoll_protocol::ids::{DEFAULT_KEYSPACE_ID, Epoch};
use atoll_protocol::topology::{Edit, InternalEdit, Topology};
use atoll_storage::{Batch, Engine, Options, RealDisk};
use serde_json::{Value, json};

use crate::corruption::{accept_loss, newest_table};
use crate::harness::{CLUSTER, Cli, Cluster, free_address, name, until};
use crate::topology::succeeds;

/// One node at cluster version 1.
const RELEASED: &str = "tests/fixtures/data-40105c18/data.tar.gz";

/// The same, with new keyspaces open to all clients.
const RELEASED_OPEN: &str = "tests/fixtures/data-e788ebc1/data.tar.gz";

const FINALIZE: [&str; 6] = ["upgrade", "finalize", "--confirm", CLUSTER, "-o", "json"];

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_is_finalized_only_when_confirmed_and_all_members_run() {
    let mut cluster = Cluster::unpack(RELEASED).await;
    start(&mut cluster).await;
    let cli = cluster.cli();
    let pending = status(&cli).await;
    assert_eq!(pending["state"], "ready", "{pending}");
    assert_eq!((&pending["version"], &pending["cluster_id"]), (&json!(1), &Value::Null));
    assert_eq!(pending["nodes"][0]["release"], env!("CARGO_PKG_VERSION"));
    assert!(cli.ok(&["upgrade", "status"]).await.text().contains("run `atoll upgrade finalize`"));

    cli.run(&FINALIZE[..2]).await.expect_code(2).expect_words(&["rolled back", "--confirm reef"]);
    let mistyped = ["upgrade", "finalize", "--confirm", "other"];
    cli.run(&mistyped).await.expect_code(2).expect_words(&["nothing was changed"]);
    let application = cluster.cli_with(|profile| profile.admin = None);
    application.run(&FINALIZE).await.expect_code(7);

    let address = free_address().to_string();
    cli.ok(&["topology", "add", "eu/r1/absent", &address, "--capacity", "0"]).await;
    cli.run(&FINALIZE).await.expect_code(2).expect_words(&["absent is not connected"]);
    assert_eq!(status(&cli).await["blockers"], json!(["absent"]));
    cli.ok(&["topology", "remove", "absent"]).await;
    assert_eq!(status(&application).await, pending);

    let finalized = cli.ok(&FINALIZE).await.json();
    assert_eq!(finalized["version"], pending["latest"]);
    assert!(finalized["cluster_id"].is_string(), "{finalized}");
    cluster.kill(0);
    start(&mut cluster).await;
    assert_eq!(cli.ok(&FINALIZE).await.expect_words(&["already finalized"]).json(), finalized);
    cli.run(&mistyped).await.expect_code(2);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_unreadable_topology_file_does_not_close_new_keyspaces() {
    let mut cluster = Cluster::unpack(RELEASED_OPEN).await;
    let open = std::fs::read_to_string(cluster.topology()).unwrap();
    cluster.write("topology.toml", format!("{open}[[node"));
    start(&mut cluster).await;
    let cli = cluster.cli();
    let refused = cli.run(&FINALIZE).await;
    refused.expect_code(2).expect_words(&["eu-0 could not read its topology file"]);
    assert_eq!(status(&cli).await["version"], 1);

    cluster.kill(0);
    cluster.write("topology.toml", open);
    start(&mut cluster).await;
    cli.ok(&FINALIZE).await;
    assert_eq!(cli.ok(&["keyspace", "default-access"]).await.text(), "new keyspaces are open\n");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_change_that_blocked_an_older_release_completes() {
    let mut cluster = Cluster::unpack(RELEASED).await;
    let epoch = accept_oversized_change(&Meta::open(&cluster.path("eu-0/meta.redb")).unwrap());
    start(&mut cluster).await;
    let cli = cluster.cli();
    until("the change completes", async || {
        let shown = cli.ok(&["topology", "show", "-o", "json"]).await.json();
        (shown["epoch"].as_u64() > Some(epoch.0)).then_some(()).ok_or(shown["epoch"].to_string())
    })
    .await;
    cluster.kill(0);
    start(&mut cluster).await;
    cli.ok(&["password", "create", "web"]).await;
    let address = free_address().to_string();
    let add = ["topology", "add", "eu/r1/absent", &address, "--capacity", "0"];
    cli.run(&add)
        .await
        .expect_code(2)
        .expect_words(&["nothing was changed", "atoll upgrade finalize"]);
    assert_eq!(cli.ok(&FINALIZE).await.json()["rollback_blocker"], Value::Null);
    cli.ok(&add).await;
}

/// Older releases cannot read a manifest with a quarantine.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_damaged_table_is_quarantined_only_after_finalization() {
    let mut cluster = Cluster::unpack(RELEASED).await;
    let (cli, store) = (cluster.cli(), cluster.path("eu-0/storage"));
    start(&mut cluster).await;
    cluster.stop_all().await;
    // Add enough tables for a compaction, with one key each.
    for number in 0..Options::default().tables_l0_trigger {
        let disk = Arc::new(RealDisk::new(&store));
        let engine = Engine::open(disk, Options::default(), Arc::new(JoinRecords)).unwrap();
        let mut batch = Batch::new();
        batch.delete(StoredKey::new(DEFAULT_KEYSPACE_ID, &number.to_le_bytes()).as_bytes());
        engine.write(batch).unwrap();
        engine.close().unwrap();
    }
    let table = newest_table(&store);
    let mut bytes = std::fs::read(&table).unwrap();
    bytes[10] ^= 1;
    std::fs::write(&table, bytes).unwrap();
    cluster.restart(0).await;
    let node = cluster.node(0);
    until("compaction has failed twice", async || {
        let log = node.output();
        (log.matches("storage maintenance failed").count() >= 2).then_some(()).ok_or(log)
    })
    .await;
    assert!(table.exists());
    cli.ok(&FINALIZE).await;
    node.prints(&["quarantined the unreadable ranges"]).await;
    accept_loss(&cli, "eu-0", "default").await;
    assert_eq!(cli.ok(&["get", "plain", "-o", "raw"]).await.text(), "new");
}

/// Stores a topology just below 1 MiB, and an accepted change that takes it above. Returns the stored epoch.
fn accept_oversized_change(meta: &Meta) -> Epoch {
    let node = name(&"n".repeat(48));
    let add = Edit::Add {
        node: node.clone(),
        dc: name("eu"),
        rack: node.clone(),
        address: "n:1".to_owned(),
        capacity: 0,
    };
    let mut edits = vec![Edit::Internal(InternalEdit::IgnoreRemoved)];
    edits.extend([add, Edit::Remove { node }].into_iter().cycle().take(2_000));
    let mut topology = meta.topology().unwrap().unwrap();
    let fits = |next: &Topology| next.to_document().unwrap().len() < 1 << 20;
    while let Some(next) = Some(topology.after(&edits).unwrap()).filter(fits) {
        topology = next;
    }
    meta.store_topology(&topology).unwrap();
    let (parent, ballot) = (
        Parent { epoch: topology.epoch(), digest: topology.digest() },
        Ballot { round: 50, nonce: 1 },
    );
    meta.store_vote(&Vote { parent, promised: ballot, accepted: Some(Accepted { ballot, edits }) })
        .unwrap();
    parent.epoch
}

async fn start(cluster: &mut Cluster) {
    cluster.restart(0).await;
    succeeds(&cluster.cli(), &["status", "--check"]).await;
}

async fn status(cli: &Cli) -> Value {
    cli.ok(&["upgrade", "status", "-o", "json"]).await.json()
}
