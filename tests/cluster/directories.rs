//! Data directories that are emptied, go back to an older copy, or run twice.

use std::fs;
use std::path::Path;

use atoll_client::{Keyspace, Level};

use crate::harness::{Cluster, Seats, free_address, spawn_node, until};

/// Copies what a snapshot would hold.
fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).unwrap();
        }
    }
}

async fn put(keyspace: &Keyspace, key: &str, level: Level) {
    keyspace.put(key, "value").level(level).await.unwrap();
}

/// Waits until no node finds anything wrong.
async fn content(cluster: &Cluster) {
    until("nothing is wrong", async || {
        let status = cluster.cli().run(&["status", "--check"]).await;
        if status.code == Some(0) { Ok(()) } else { Err(status.to_string()) }
    })
    .await;
}

/// Waits until `node` has noted on disk which data directory `other` has. It does so when they first meet.
async fn remembers(cluster: &Cluster, node: &str, other: &str) {
    let (meta, fact) = (cluster.path(node).join("meta.redb"), format!("node/{other}"));
    until("the nodes have met", async || {
        let content = fs::read(&meta).map_err(|error| error.to_string())?;
        let is_there = content.windows(fact.len()).any(|bytes| bytes == fact.as_bytes());
        if is_there { Ok(()) } else { Err(format!("{fact} is missing in {}", meta.display())) }
    })
    .await;
}

/// P3: an emptied node and one that missed a write are no quorum that finds nothing.
#[tokio::test(flavor = "multi_thread")]
async fn an_emptied_node_answers_no_reads_before_it_has_caught_up() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    remembers(&cluster, "eu-0", "eu-1").await;
    cluster.kill(0);
    let client = cluster.client().await;
    put(&client.keyspace("default"), "k", Level::Quorum).await;
    client.close().await;
    cluster.kill(1);
    cluster.kill(2);
    fs::remove_dir_all(cluster.path("eu-1")).unwrap();
    // The node that has the write is away.
    cluster.restart(0).await;
    cluster.restart(1).await;
    let get = ["get", "k", "--level", "QUORUM", "-o", "raw", "--deadline", "5s"];
    until("the emptied node is known as such", async || {
        let status = cluster.cli().run(&["status", "-o", "json"]).await;
        if status.text().contains("\"filling\"") { Ok(()) } else { Err(status.to_string()) }
    })
    .await;
    cluster.cli().run(&get).await.expect_code(4);
    cluster.restart(2).await;
    content(&cluster).await;
    cluster.kill(2);
    assert_eq!(cluster.cli().ok(&get).await.stdout, b"value", "the emptied node has it again");
}

/// P3: an emptied node that reaches no other one cannot tell itself from one of a new cluster. It serves nothing, also after
/// another start.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_emptied_node_that_is_alone_serves_nothing() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    let client = cluster.client().await;
    put(&client.keyspace("default"), "k", Level::All).await;
    client.close().await;
    for index in 0..3 {
        cluster.kill(index);
    }
    fs::remove_dir_all(cluster.path("eu-0")).unwrap();
    let get = ["get", "k", "--level", "ONE", "-o", "raw", "--deadline", "5s"];
    for start in ["first", "second"] {
        let mut node = spawn_node(&cluster.config("eu-0"), &cluster.log(start), &[]);
        node.prints(&["waiting for the cluster"]).await;
        until("the node says why it serves nothing", async || {
            let status = cluster.cli().run(&["status"]).await;
            let is_told = status.to_string().contains("data directory is new");
            if is_told { Ok(()) } else { Err(status.to_string()) }
        })
        .await;
        cluster.cli().run(&get).await.expect_code(4);
        cluster
            .cli()
            .run(&["put", start, "value", "--level", "ONE", "--deadline", "2s"])
            .await
            .expect_code(4);
        node.kill();
    }
    for index in [1, 2, 0] {
        cluster.restart(index).await;
    }
    content(&cluster).await;
    assert_eq!(cluster.cli().ok(&get).await.stdout, b"value");
}

/// P1, P6: what was written since is there again, and what was deleted since stays deleted.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_older_copy_catches_up_before_it_is_read() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    let client = cluster.client().await;
    let keyspace = client.keyspace("default");
    put(&keyspace, "deleted", Level::All).await;
    assert!(cluster.stop(1).await.success());
    let (data, older) = (cluster.path("eu-1"), cluster.path("older"));
    copy(&data, &older);
    cluster.restart(1).await;
    cluster.connected().await;
    for number in 0..20 {
        put(&keyspace, &format!("later-{number}"), Level::All).await;
    }
    keyspace.delete("deleted").level(Level::All).await.unwrap();
    cluster.kill(1);
    fs::remove_dir_all(&data).unwrap();
    fs::rename(&older, &data).unwrap();
    cluster.restart(1).await;
    // A copy is noticed when another node is connected, which can be after the start.
    cluster.node(1).prints(&["it is filled from them"]).await;
    content(&cluster).await;
    // The copy and one other answer, and no third one. A killed node would be asked for some seconds.
    assert!(cluster.stop(2).await.success());
    for number in 0..20 {
        let found = keyspace.get(format!("later-{number}")).level(Level::Two).await.unwrap();
        assert_eq!(found.bytes().map(AsRef::as_ref), Some(&b"value"[..]), "later-{number}");
    }
    assert!(keyspace.get("deleted").level(Level::Two).await.unwrap().is_none());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_copied_machine_is_turned_away_and_both_say_so() {
    let cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    copy(&cluster.path("eu-1"), &cluster.path("copied"));
    let config = cluster.vary_config("eu-1", |raw| {
        raw.node.data_dir = "copied".into();
        raw.listen.quic = free_address().to_string();
    });
    let copied = spawn_node(&config, &cluster.log("copied"), &[]);
    copied.prints(&["another process is connected", "claimed-twice"]).await;
    cluster.node(1).prints(&["runs as this node", "claimed-twice"]).await;
    let client = cluster.client().await;
    for number in 0..20 {
        put(&client.keyspace("default"), &format!("key-{number}"), Level::All).await;
    }
    let told = cluster.node(1).output().matches("runs as this node").count();
    assert_eq!(told, 1, "once, and not for every attempt");
    drop(copied);
    content(&cluster).await;
}
