//! Siblings that were written to replicas apart from each other, and together are longer than any message (P9).

use atoll_client::{Keyspace, Level, Versions};

use crate::harness::{Cluster, Seats, until};

/// Values at each replica. Both have 20 MiB together, and a message takes 16.
const VALUES: usize = 10;
const VALUE_BYTES: usize = 1_024 * 1_024 - 256;

/// Writes the values, which are all siblings, to the node that runs.
async fn write(cluster: &Cluster, node: &str) {
    let client = cluster.client().await;
    for key in ["merged", "deleted"] {
        for number in 0..VALUES {
            let mut value = format!("{node}-{number}").into_bytes();
            value.resize(VALUE_BYTES, b'.');
            client.keyspace("big").put(key, value).level(Level::One).await.unwrap();
        }
    }
    client.close().await;
}

/// Reads and merges until one value is left.
async fn merge(keyspace: &Keyspace) {
    until("one value is left", async || {
        let found = keyspace.get("merged").level(Level::All).await.map_err(|e| e.to_string())?;
        match &found {
            Versions::One { value, .. } if value.bytes().as_ref() == b"merged" => Ok(()),
            _ => {
                let put = keyspace.put("merged", "merged").resolves(&found).level(Level::All);
                put.await.map_err(|error| error.to_string())?;
                Err(format!("{} values", found.values().len()))
            }
        }
    })
    .await;
}

/// Two nodes, each of which took its siblings while the other was down.
pub(crate) async fn written_apart() -> Cluster {
    let mut cluster = Cluster::start(Seats::all().await, &[("eu", 2)], &[]).await;
    cluster.cli().ok(&["keyspace", "create", "big", "--record-bytes-max", "1048576"]).await;
    cluster.kill(1);
    write(&cluster, "eu-0").await;
    cluster.kill(0);
    cluster.restart(1).await;
    write(&cluster, "eu-1").await;
    cluster.restart(0).await;
    cluster.connected().await;
    cluster
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn siblings_beyond_a_message_are_read_merged_and_deleted() {
    let cluster = written_apart().await;
    let client = cluster.client().await;
    let keyspace = client.keyspace("big");
    merge(&keyspace).await;
    // What one replica has not been sent yet may show up later.
    until("every value is deleted", async || {
        keyspace.delete("deleted").level(Level::All).await.map_err(|error| error.to_string())?;
        let found = keyspace.get("deleted").level(Level::All).await.map_err(|e| e.to_string())?;
        if found.is_none() { Ok(()) } else { Err(format!("{} values", found.values().len())) }
    })
    .await;
}
