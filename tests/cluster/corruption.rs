//! P8: damage is never an answer, and a node repairs its damaged files from the others.

use std::fs;
use std::path::{Path, PathBuf};

use atoll_client::admin::ReplicaState;
use atoll_client::{Client, Level};
use serde_json::Value;

use crate::gateway::Gateway;
use crate::harness::{Cli, Cluster, Seats, replicas_equal, replicas_equal_in, until};
use crate::transactions::{atomic, checks, transactional};

const KEYS: usize = 240;

/// The node whose files are damaged.
const DAMAGED: usize = 2;

fn key(number: usize) -> String {
    format!("key-{number}")
}

/// Every fourth is larger than what tables keep.
fn value(number: usize) -> Vec<u8> {
    format!("value of {number} ")
        .repeat(if number.is_multiple_of(4) { 120 } else { 8 })
        .into_bytes()
}

async fn write(client: &Client, level: Level) {
    let keyspace = client.keyspace("default");
    for number in 0..KEYS {
        keyspace.put(key(number), value(number)).level(level).await.unwrap();
    }
}

/// Every key is read, and has its value; no replica that cannot read its own is believed.
async fn check_values(client: &Client, level: Level) {
    let keyspace = client.keyspace("default");
    for number in 0..KEYS {
        let got = keyspace.get(key(number)).level(level).await.unwrap();
        let values: Vec<_> = got.values().iter().map(|value| value.bytes().to_vec()).collect();
        assert_eq!(values, [value(number)], "key {number}");
    }
}

/// Flips a bit in a data block of every table of a stopped node, and in a large value in its log; returns how many files.
fn damage(cluster: &Cluster, index: usize, extensions: &[&str]) -> usize {
    damage_with_value(cluster, index, extensions, 120)
}

/// Like [`damage`], for the large value of the key `number`.
fn damage_with_value(cluster: &Cluster, index: usize, extensions: &[&str], number: usize) -> usize {
    let store = cluster.path(&format!("eu-{index}")).join("storage");
    let large = &value(number)[..100];
    let mut damaged = 0;
    let paths: Vec<PathBuf> =
        fs::read_dir(store).unwrap().map(|entry| entry.unwrap().path()).collect();
    for path in paths {
        let extension = path.extension().unwrap_or_default().to_str().unwrap();
        let mut bytes = fs::read(&path).unwrap();
        let position = match extension {
            _ if !extensions.contains(&extension) => None,
            // A table begins with its data.
            "sst" => Some(bytes.len() / 4),
            _ => find(&bytes, large),
        };
        if let Some(position) = position {
            bytes[position] ^= 8;
            fs::write(&path, bytes).unwrap();
            damaged += 1;
        }
    }
    damaged
}

async fn scrub_of(cluster: &Cluster, index: usize) -> Value {
    let document = cluster.cli().ok(&["status", "--storage", "-o", "json"]).await.json();
    let id = format!("eu-{index}");
    let nodes = document["nodes"].as_array().unwrap();
    let node = nodes.iter().find(|node| node["node"] == id.as_str()).unwrap();
    node["scrub"].clone()
}

async fn status_of(cluster: &Cluster) -> String {
    cluster.cli().run(&["status", "-o", "json"]).await.text().to_owned()
}

async fn repaired(cluster: &Cluster, files: usize) {
    until("the damaged files are repaired", async || {
        let scrub = scrub_of(cluster, DAMAGED).await;
        let is_repaired = scrub["found"].as_u64() >= Some(files as u64)
            && scrub["mended"] == scrub["found"]
            && scrub["damaged"] == 0;
        if is_repaired {
            Ok(())
        } else {
            Err(format!("{scrub}\n{}", cluster.node(DAMAGED).output()))
        }
    })
    .await;
}

/// Waits until each key can be read at every replica, and all have the same.
async fn equal(client: &Client, replicas: usize) {
    for number in 0..KEYS {
        replicas_equal(client, &key(number), replicas).await;
    }
}

/// The node stops properly, and nothing of its store is damaged.
async fn sound(mut cluster: Cluster) {
    assert!(cluster.stop(DAMAGED).await.success());
    let data = cluster.path(&format!("eu-{DAMAGED}"));
    cluster.cli().ok(&["storage", "verify", data.to_str().unwrap()]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn damaged_tables_and_values_are_found_and_repaired_from_the_others() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    let client = cluster.client().await;
    write(&client, Level::All).await;
    assert!(cluster.stop(DAMAGED).await.success());
    let files = damage(&cluster, DAMAGED, &["sst", "wal", "vlog"]);
    assert!(files >= 2, "a table and a file of values: {files}");
    cluster.restart(DAMAGED).await;
    check_values(&client, Level::One).await;
    repaired(&cluster, files).await;
    equal(&client, 3).await;
    check_values(&client, Level::All).await;
    let shown = cluster.cli().ok(&["status", "--storage"]).await;
    assert!(shown.text().contains("damaged file(s) repaired"), "{}", shown.text());
    for words in ["the scrub found damage", "new incarnation", "was repaired"] {
        cluster.node(DAMAGED).prints(&[words]).await;
    }
    sound(cluster).await;
}

/// Without a scrub, a read that fails is enough; and nothing is given up before the last replica has answered.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn what_a_read_finds_damaged_waits_for_every_replica() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    let client = cluster.client().await;
    write(&client, Level::All).await;
    assert!(cluster.stop(DAMAGED).await.success());
    let files = damage(&cluster, DAMAGED, &["sst"]);
    assert!(files >= 1);
    let varied = cluster.vary_config(&format!("eu-{DAMAGED}"), |raw| {
        raw.storage.scrub_bytes_per_second_max = Some(0);
    });
    fs::copy(varied, cluster.config(&format!("eu-{DAMAGED}"))).unwrap();
    client.close().await;
    cluster.kill(1);
    cluster.restart(DAMAGED).await;
    let client = cluster.client().await;
    // One of the two replicas that are up fails for some keys, and never says that they are absent.
    check_values(&client, Level::One).await;
    until("the damage is known and cannot be repaired", async || {
        // Anti-entropy hashes everything after a start, and meets it, too.
        let scrub = scrub_of(&cluster, DAMAGED).await;
        if scrub["damaged"].as_u64() >= Some(1) { Ok(()) } else { Err(scrub.to_string()) }
    })
    .await;
    cluster.node(DAMAGED).prints(&["cannot be repaired yet", "eu-1 is not connected"]).await;
    assert_eq!(scrub_of(&cluster, DAMAGED).await["mended"], 0);
    let mut lost = 0;
    for number in 0..KEYS {
        for replica in client.explain("default", key(number)).await.unwrap().replicas {
            assert!(!matches!(replica.state, ReplicaState::Absent), "key {number}: {replica:?}");
            let is_damaged = replica.node.as_str() == format!("eu-{DAMAGED}");
            let is_unread = matches!(replica.state, ReplicaState::Unreachable { .. });
            lost += usize::from(is_damaged && is_unread);
        }
    }
    assert!(lost > 0, "a block of keys cannot be read");
    cluster.restart(1).await;
    repaired(&cluster, files).await;
    equal(&client, 3).await;
    check_values(&client, Level::All).await;
    until("the condition has ended", async || {
        let status = status_of(&cluster).await;
        if status.contains("files-damaged") { Err(status) } else { Ok(()) }
    })
    .await;
    sound(cluster).await;
}

/// What no other replica has is an error until the operator accepts its loss.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn damage_without_another_replica_stays_an_error() {
    let mut cluster = Cluster::single().await;
    let client = cluster.client().await;
    write(&client, Level::One).await;
    client.close().await;
    assert!(cluster.stop(0).await.success());
    let files = damage(&cluster, 0, &["sst"]);
    assert!(files >= 1);
    cluster.restart(0).await;
    until("the damage is known", async || {
        let scrub = scrub_of(&cluster, 0).await;
        if scrub["unmendable"] == files { Ok(()) } else { Err(scrub.to_string()) }
    })
    .await;
    let client = cluster.client().await;
    let mut failed = 0;
    for number in 0..KEYS {
        match client.keyspace("default").get(key(number)).level(Level::One).await {
            Ok(got) => assert_eq!(got.values()[0].bytes(), &value(number)[..], "key {number}"),
            Err(_) => failed += 1,
        }
    }
    assert!(failed > 0 && failed < KEYS, "{failed}");
    assert_eq!(scrub_of(&cluster, 0).await["mended"], 0);
    let application = cluster.cli_with(|profile| profile.admin = None);
    application.run(&["repair", "accept-loss", "eu-0"]).await.expect_code(7);
    cluster.cli().run(&["repair", "accept-loss", "eu-9"]).await.expect_code(2);
    accept_loss(&cluster.cli(), "eu-0", "default").await;
    for number in 0..KEYS {
        client.keyspace("default").get(key(number)).level(Level::One).await.unwrap();
    }
}

/// Waits until status advises accepting the loss of `keyspace`, follows that advice, and waits for the condition to end.
pub(crate) async fn accept_loss(cli: &Cli, node: &str, keyspace: &str) {
    let status = async || cli.run(&["status", "-o", "json"]).await.text().to_owned();
    until("status names the command", async || {
        let status = status().await;
        status.contains(&format!("atoll repair accept-loss {node}")).then_some(()).ok_or(status)
    })
    .await;
    assert!(cli.ok(&["repair", "accept-loss", node]).await.text().contains(keyspace));
    until("the condition has ended", async || {
        let status = status().await;
        if status.contains("files-damaged") { Err(status) } else { Ok(()) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_keyspace_without_another_replica_holds_up_no_other() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    let cli = cluster.cli();
    cli.ok(&["keyspace", "create", "single", "--rf", "eu=1"]).await;
    write(&cluster.client().await, Level::All).await;
    assert!(cluster.stop(DAMAGED).await.success());
    // Damage many blocks, so that some lie in a partition that this node owns for `single`.
    let table: PathBuf = newest_table(&cluster.path("eu-2/storage"));
    let mut bytes = fs::read(&table).unwrap();
    (bytes.len() / 4..bytes.len() * 3 / 4).step_by(100).for_each(|at| bytes[at] ^= 8);
    fs::write(&table, bytes).unwrap();
    cluster.restart(DAMAGED).await;
    cluster.node(DAMAGED).prints(&["was repaired from other replicas"]).await;
    cluster.kill(DAMAGED);
    cluster.restart(DAMAGED).await;
    cluster.connected().await;
    check_values(&cluster.client().await, Level::All).await;
    cli.ok(&["scan", "--level", "ALL"]).await;
    // A replica that cannot list a range counts as failed, and this keyspace has no other.
    let refused = cli.run(&["scan", "-k", "single"]).await.expect_code(4);
    refused.expect_words(&["not enough live replicas", "1 needed, 0 alive"]);
    accept_loss(&cli, "eu-2", "single").await;
    cli.ok(&["scan", "-k", "single"]).await;
    sound(cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_table_keeps_its_filter_while_a_replica_is_down() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 3), ("us", 1)], &[]).await;
    let cli = cluster.cli();
    crate::topology::decided(&cli).await;
    cli.ok(&["keyspace", "create", "local", "--rf", "eu=3,us=0"]).await;
    write(&cluster.client().await, Level::All).await;
    cluster.kill(3);
    assert!(cluster.stop(DAMAGED).await.success());
    let table: PathBuf = newest_table(&cluster.path("eu-2/storage"));
    damage(&cluster, DAMAGED, &["sst"]);
    cluster.restart(DAMAGED).await;
    until("the repair has waited twice for the remote replica", async || {
        let log = cluster.node(DAMAGED).output();
        (log.matches("node us-0 is not connected").count() >= 2).then_some(()).ok_or(log)
    })
    .await;
    assert!(table.exists());
}

pub(crate) fn newest_table(store: &Path) -> PathBuf {
    let paths = fs::read_dir(store).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.extension().is_some_and(|extension| extension == "sst")).max().unwrap()
}

/// Two replicas have lost the same value, so neither can finish its repair.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_value_that_cannot_be_repaired_blocks_neither_writes_nor_other_repairs() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    let password: Option<String> = Gateway::enable(&mut cluster, "").await.password;
    let client = cluster.client().await;
    write(&client, Level::All).await;
    client.close().await;
    for index in [0, 1] {
        assert!(cluster.stop(index).await.success());
    }
    for (index, number) in [(0, 120), (0, 124), (1, 120)] {
        assert!(damage_with_value(&cluster, index, &["wal", "vlog"], number) >= 1);
    }
    for index in [0, 1] {
        cluster.restart(index).await;
    }
    cluster.connected().await;
    replicas_equal(&cluster.client().await, &key(124), 3).await;
    until("status reports the damage", async || {
        let status = status_of(&cluster).await;
        let is_named = status.contains("files-damaged") && status.contains("did not return 1 key");
        if is_named { Ok(()) } else { Err(status) }
    })
    .await;
    let gateway = Gateway::of(&cluster.cli(), 0).await.with_password(password.as_deref());
    gateway.answers(200).await;
    let request = "PUT /v1/keyspaces/default/keys/key-120\nAtoll-Context: none";
    let response = gateway.send(request, "new").await;
    assert!((200..300).contains(&response.status), "{response:?}");
}

/// A node has a value of 100 KB in its files, and later locks without the value in its log (decision 0110). Its files are then
/// damaged where `position` says, given their extension and content.
async fn a_locked_value_survives(position: fn(&str, &[u8]) -> Option<usize>) {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    let cli = transactional(&cluster).await;
    cli.ok(&["keyspace", "alter", "s", "--record-bytes-max", "1MiB"]).await;
    let (client, large) = (cluster.client().await, value(120).repeat(66));
    let check = async || atomic(&cli, &checks(&["large".to_owned()]), &[]).await.expect_code(0);
    let get = async |level| cli.run(&["get", "large", "--level", level, "-o", "raw"]).await;
    until("the new limit admits the value", async || {
        client.keyspace("s").set("large", large.clone()).await.map_err(|error| error.to_string())
    })
    .await;
    // These keys move the value's entry out of the block that has the store's format, without which no node starts.
    for number in 0..KEYS {
        client.keyspace("s").set(key(number), value(1)).await.unwrap();
    }
    replicas_equal_in(&client, "s", "large", 3).await;
    assert!(cluster.stop(DAMAGED).await.success());
    cluster.restart_all().await;
    // The lock of the second transaction follows the finish of the first.
    for _ in 0..2 {
        check().await;
    }
    replicas_equal_in(&client, "s", "large", 3).await;
    cluster.kill(DAMAGED);
    let mut damaged = 0;
    for entry in fs::read_dir(cluster.path("eu-2/storage")).unwrap() {
        let path = entry.unwrap().path();
        let Some(extension) = path.extension() else { continue };
        let mut bytes = fs::read(&path).unwrap();
        let Some(position) = position(extension.to_str().unwrap(), &bytes) else { continue };
        bytes[position] ^= 8;
        fs::write(path, bytes).unwrap();
        damaged += 1;
    }
    assert!(damaged > 0, "no file has the value");

    cluster.restart_all().await;

    for level in ["ONE", "QUORUM"].repeat(5) {
        assert!(get(level).await.expect_code(0).stdout == large, "another value at {level}");
    }
    check().await;
    repaired(&cluster, 1).await;
    check().await;
    replicas_equal_in(&client, "s", "large", 3).await;
    cli.ok(&["scan", "--level", "ALL"]).await;
    (0..DAMAGED).for_each(|node| cluster.kill(node));
    let alone = until("the repaired node answers alone", async || {
        let got = get("ONE").await;
        if got.code == Some(0) { Ok(got.stdout) } else { Err(got.to_string()) }
    });
    assert!(alone.await == large, "the repaired node has another value");
    sound(cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_locked_value_survives_the_loss_of_its_table() {
    a_locked_value_survives(|extension, file| find(file, b"large").filter(|_| extension == "sst"))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_locked_value_survives_the_loss_of_its_value_file() {
    // A flush either keeps the log as a value file, or copies its values to a compressed one.
    a_locked_value_survives(|extension, file| match extension {
        "wal" => find(file, &value(120)),
        "vlog" => Some(file.len() / 2),
        _ => None,
    })
    .await;
}

fn find(file: &[u8], bytes: &[u8]) -> Option<usize> {
    file.windows(bytes.len()).position(|window| window == bytes)
}
