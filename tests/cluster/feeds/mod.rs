//! Change feeds through the SDK.

mod commands;
mod load;
mod mirrors;

use std::collections::BTreeMap;
use std::time::Duration;

use atoll_client::{Client, Feed, Keyspace, Level, Precondition, Versions};
use bytes::Bytes;

use crate::gateway::atoll;
use crate::harness::{Cluster, PATIENCE, Seats, until};

/// The states up to the next mark.
async fn pass(feed: &mut Feed) -> BTreeMap<Bytes, Versions> {
    let mut states = BTreeMap::new();
    loop {
        let page =
            tokio::time::timeout(PATIENCE, feed.next_page_with_retries()).await.unwrap().unwrap();
        states.extend(page.states().iter().map(|state| state.clone().into_parts()));
        if page.mark().is_some() {
            return states;
        }
    }
}

/// Creates a keyspace that is named after its conflict mode.
async fn create(cluster: &Cluster, client: &Client, mode: &str) -> Keyspace {
    atoll(&cluster.cli(), &format!("keyspace create {mode} --conflict {mode}")).await;
    let keys = client.keyspace(mode);
    until("all nodes serve the keyspace", async || {
        keys.changes().level(Level::All).next_page().await.map_err(|error| error.to_string())
    })
    .await;
    keys
}

fn values(found: &Versions) -> Vec<&str> {
    let mut values: Vec<&str> =
        found.values().iter().map(|value| value.as_str().unwrap()).collect();
    values.sort_unstable();
    values
}

#[tokio::test(flavor = "multi_thread")]
async fn states_equal_gets_in_every_conflict_mode() {
    let cluster = Cluster::start(Seats::one().await, &[("eu", 3)], &[]).await;
    let client = cluster.client().await;
    for (mode, expected) in [("siblings", &["1", "2"][..]), ("lww", &["2"]), ("serial", &["2"])] {
        let keys = create(&cluster, &client, mode).await;
        for key in ["old", "deleted", "expired"] {
            keys.set(key, "0").level(Level::All).await.unwrap();
        }
        let mut feed = keys.changes().page_size(2);
        assert!(pass(&mut feed).await.is_empty());
        keys.set("expired", "1").ttl(Duration::from_millis(1)).await.unwrap();
        keys.delete("deleted").await.unwrap();
        for value in ["1", "2"] {
            keys.put("new", value).ttl(Duration::from_hours(1)).await.unwrap();
        }
        let states = pass(&mut feed).await;
        assert_eq!(states.keys().collect::<Vec<_>>(), ["deleted", "expired", "new"], "{mode}");
        assert!(states.values().take(2).all(Versions::is_none), "{mode}: {states:?}");
        let new = &states[&b"new"[..]];
        assert_eq!(values(new), expected);
        assert!(new.values()[0].expires_at().is_some());
        assert_eq!(new.version(), keys.get("new").await.unwrap().version());
        let put = keys.put("new", "3");
        if mode == "serial" { put.if_version(new.version()) } else { put.resolves(new) }
            .await
            .unwrap();
        assert_eq!(values(&pass(&mut feed).await[&b"new"[..]]), ["3"], "{mode}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_drops_repeats_and_survives_a_restart() {
    let mut cluster = Cluster::single().await;
    let keys = create(&cluster, &cluster.client().await, "serial").await;
    keys.set("k", "1").await.unwrap();
    let mut watch = keys.watch("k").from_start().wait(Duration::ZERO);
    assert_eq!(pass(&mut watch).await.len(), 1);
    keys.set("k", "no").only_if(Precondition::unchanged(None)).await.unwrap_err();
    keys.set("k2", "other").await.unwrap();
    assert!(pass(&mut watch).await.is_empty());
    keys.set("k", "1").await.unwrap();
    assert_eq!(pass(&mut watch).await.len(), 1, "a new version of the same value is a change");

    let mut states = watch.wait(PATIENCE).states();
    let (state, ()) = tokio::join!(tokio::time::timeout(PATIENCE, states.next()), async {
        assert!(cluster.stop(0).await.success());
        cluster.restart(0).await;
        atoll(&cluster.cli(), "set k 2 -k serial").await;
    });
    assert_eq!(values(state.unwrap().unwrap().versions()), ["2"]);
}
