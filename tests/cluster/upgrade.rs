//! `atoll upgrade`, on the data directory of a release. `cargo xtask upgrade-test` covers clusters with older nodes.

use std::fs::File;
use std::sync::Arc;

use atoll_node::store::meta::Meta;
use atoll_node::store::replica::{JoinRecords, StoredKey};
use atoll_protocol::ballot::{Accepted, Ballot, Parent, Vote};
use atoll_protocol::ids::DEFAULT_KEYSPACE_ID;
use atoll_protocol::topology::{Edit, InternalEdit, Topology};
use atoll_storage::{Batch, Engine, Options, RealDisk};
use flate2::read::GzDecoder;
use serde_json::{Value, json};

use crate::corruption::{accept_loss, newest_table};
use crate::harness::{
    CLUSTER, Cli, Folder, Process, ROOT, Seats, Start, free_address, name, spawn_node, started,
    until,
};

const FINALIZE: [&str; 6] = ["upgrade", "finalize", "--confirm", CLUSTER, "-o", "json"];

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_is_finalized_only_when_confirmed_and_all_members_run() {
    let _seat = Seats::one().await;
    let folder = released_folder();
    let mut node = start(&folder).await;
    let cli = folder.cli();
    let pending = status(&cli).await;
    assert_eq!(pending["state"], "ready", "{pending}");
    assert_eq!((&pending["version"], &pending["cluster_id"]), (&json!(1), &Value::Null));
    assert_eq!(pending["nodes"][0]["release"], env!("CARGO_PKG_VERSION"));
    assert!(cli.ok(&["upgrade", "status"]).await.text().contains("run `atoll upgrade finalize`"));

    cli.run(&FINALIZE[..2]).await.expect_code(2).expect_words(&["rolled back", "--confirm reef"]);
    let mistyped = ["upgrade", "finalize", "--confirm", "other"];
    cli.run(&mistyped).await.expect_code(2).expect_words(&["nothing was changed"]);
    let application = folder.cli_with(|profile| profile.admin = None);
    application.run(&FINALIZE).await.expect_code(7);

    let address = free_address().to_string();
    cli.ok(&["topology", "add", "eu/r1/absent", &address, "--capacity", "0"]).await;
    cli.run(&FINALIZE).await.expect_code(2).expect_words(&["absent is not connected"]);
    assert_eq!(status(&cli).await["blockers"], json!(["absent"]));
    cli.ok(&["topology", "remove", "absent"]).await;
    assert_eq!(status(&application).await, pending);

    let finalized = cli.ok(&FINALIZE).await.json();
    assert_eq!(finalized["state"], "finalized", "{finalized}");
    assert_eq!(finalized["version"], pending["latest"]);
    assert!(finalized["cluster_id"].is_string(), "{finalized}");
    node.kill();
    let _node = start(&folder).await;
    assert_eq!(cli.ok(&FINALIZE).await.expect_words(&["already finalized"]).json(), finalized);
    cli.run(&mistyped).await.expect_code(2);
    assert_eq!(cli.ok(&["get", "plain", "-o", "raw"]).await.text(), "new");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_change_that_blocked_an_older_release_completes() {
    let _seat = Seats::one().await;
    let folder = released_folder();
    let parent = accept_oversized_change(&Meta::open(&folder.path("eu-0/meta.redb")).unwrap());
    let mut node = start(&folder).await;
    let cli = folder.cli();
    until("the change completes", async || {
        let epoch = cli.ok(&["topology", "show", "-o", "json"]).await.json()["epoch"].as_u64();
        (epoch > Some(parent)).then_some(()).ok_or_else(|| format!("the epoch is {epoch:?}"))
    })
    .await;
    node.kill();
    let _node = start(&folder).await;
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
    let _seat = Seats::one().await;
    let folder = released_folder();
    let (cli, store) = (folder.cli(), folder.path("eu-0/storage"));
    assert!(start(&folder).await.terminate().await.success());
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
    let node = spawn_node(&folder.config("eu-0"), &folder.log("eu-0"), &[]);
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

/// Stores a topology just below 1 MiB, and an accepted change that takes it above.
fn accept_oversized_change(meta: &Meta) -> u64 {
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
    topology.epoch().0
}

/// A node with the released data. Its stored address is replaced, because clients connect to it.
fn released_folder() -> Folder {
    let folder = Folder::create(&[("eu", 1)]);
    let archive = File::open(format!("{ROOT}/tests/fixtures/data-40105c18/data.tar.gz")).unwrap();
    tar::Archive::new(GzDecoder::new(archive)).unpack(folder.path("")).unwrap();
    let meta = Meta::open(&folder.path("eu-0/meta.redb")).unwrap();
    let edit = Edit::Move { node: name("eu-0"), address: folder.members[0].address.to_string() };
    meta.store_topology(&meta.topology().unwrap().unwrap().after(&[edit]).unwrap()).unwrap();
    folder
}

async fn start(folder: &Folder) -> Process {
    let mut node = spawn_node(&folder.config("eu-0"), &folder.log("eu-0"), &[]);
    let start = started(&mut node).await;
    assert!(matches!(start, Start::Serving), "{start:?}");
    until("the cluster is healthy", async || {
        let check = folder.cli().run(&["status", "--check"]).await;
        (check.code == Some(0)).then_some(()).ok_or_else(|| check.to_string())
    })
    .await;
    node
}

async fn status(cli: &Cli) -> Value {
    cli.ok(&["upgrade", "status", "-o", "json"]).await.json()
}
