//! The context of an acknowledgement covers the put and what that put had seen, and nothing that its client did not read (P2).

use std::collections::BTreeSet;

use atoll_client::{Context, Keyspace};

use crate::harness::{Cluster, Seats};

/// Writes values one after the other, each with the context of the last acknowledgement; never reads.
struct Writer {
    name: &'static str,
    count: usize,
    last: Option<Context>,
}

impl Writer {
    fn new(name: &'static str) -> Self {
        Self { name, count: 0, last: None }
    }

    fn value(&self) -> String {
        format!("{} {}", self.name, self.count)
    }

    async fn write(&mut self, keyspace: &Keyspace) {
        self.count += 1;
        let put = keyspace.put("cart", self.value());
        let put = match &self.last {
            Some(context) => put.after(context),
            None => put,
        };
        self.last = Some(put.await.unwrap().context().clone());
    }
}

async fn values(keyspace: &Keyspace) -> BTreeSet<String> {
    let found = keyspace.get("cart").await.unwrap();
    found.values().iter().map(|value| String::from_utf8(value.bytes().to_vec()).unwrap()).collect()
}

/// A client that never reads replaces only what it wrote itself, through whichever node, also after a stop and a kill of one.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn writers_that_follow_their_own_puts_leave_each_other_alone() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    let mut writers = ["ann", "bob", "cy"].map(Writer::new);
    for round in 0..3 {
        // Each has a client of its own, and so may have a coordinator of its own.
        for writer in &mut writers {
            let client = cluster.client().await;
            let keyspace = client.keyspace("default");
            for _ in 0..5 {
                writer.write(&keyspace).await;
            }
            client.close().await;
        }
        match round {
            0 => assert!(cluster.stop(0).await.success()),
            1 => cluster.kill(0),
            _ => break,
        }
        cluster.restart(0).await;
        cluster.connected().await;
    }
    let client = cluster.client().await;
    let keyspace = client.keyspace("default");
    let last: BTreeSet<String> = writers.iter().map(Writer::value).collect();
    assert_eq!(values(&keyspace).await, last);

    let [ann, bob, cy] = writers;
    keyspace.delete("cart").after(&bob.last.unwrap()).await.unwrap();
    assert_eq!(values(&keyspace).await, BTreeSet::from([ann.value(), cy.value()]));
    let found = keyspace.get("cart").await.unwrap();
    keyspace.put("cart", "all").resolves(&found).await.unwrap();
    assert_eq!(values(&keyspace).await, BTreeSet::from(["all".to_owned()]));
    client.close().await;
}

/// The command line hands the same context on; and it does not grow from put to put.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_context_stays_as_short_as_the_first() {
    let cluster = Cluster::single().await;
    let cli = cluster.cli();
    cli.ok(&["put", "cart", "unread"]).await;
    let first = cli.ok(&["put", "cart", "bob 0", "-o", "raw"]).await.text().trim().to_owned();
    let client = cluster.client().await;
    let keyspace = client.keyspace("default");
    let mut bob = Writer { name: "bob", count: 0, last: Some(first.parse().unwrap()) };
    for _ in 0..1_000 {
        bob.write(&keyspace).await;
    }
    let last = bob.last.as_ref().unwrap().to_base64url();
    assert_eq!(last.len(), first.len());
    assert_eq!(values(&keyspace).await, BTreeSet::from(["unread".to_owned(), bob.value()]));
    let read = keyspace.get("cart").await.unwrap().context().to_base64url();
    assert!(read.len() < 2 * first.len(), "a get names one writer more: {read}");
    client.close().await;
}
