//! Clusters with the same name, and nodes of older releases.

use std::collections::BTreeSet;
use std::sync::Arc;

use atoll_protocol::ids::{DirectoryId, Epoch};
use atoll_protocol::keyspace::{Conflict, Keyspace, KeyspaceMap};
use atoll_protocol::topology::ClusterVersion;
use atoll_protocol::wire::{ClusterClaim, Features};

use super::fake::{FakeCluster, claim, nowhere, up};
use super::{name, within};
use crate::admin::FaultCommand;
use crate::{Client, Error, ErrorKind};

const NODES: [&str; 3] = ["n1", "n2", "n3"];

fn emptied() -> ClusterClaim {
    let mut claim = claim(0, 1);
    claim.directory = Some(DirectoryId(8));
    claim
}

/// A member whose release supports cluster versions up to `latest`.
fn of_release(latest: ClusterVersion) -> ClusterClaim {
    let mut claim = claim(1, 2);
    claim.features = latest.features();
    claim
}

fn id_of(client: &Client) -> Option<u64> {
    client.dispatcher().snapshot().claim().id().map(|id| id.0.get())
}

fn set_epoch(cluster: &FakeCluster, epoch: u64) {
    let mut topology = cluster.shared.topology.lock();
    *topology = topology.clone().at_epoch(Epoch(epoch));
}

/// Restarts `node` with `claim`, and waits until `client` has lost its link.
async fn restart(cluster: &FakeCluster, client: &Client, node: &str, claim: Option<ClusterClaim>) {
    let link = client.dispatcher().snapshot().peer_by_name(&name(node)).unwrap().1.open_link();
    if let Some(link) = &link {
        // Only a link that has carried a reply is redialled without a backoff.
        link.probe(super::PATIENCE).await;
    }
    cluster.set_claim(node, claim);
    cluster.disconnect(node);
    within(async {
        while link.as_ref().is_some_and(|link| !link.is_closed()) {
            tokio::task::yield_now().await;
        }
    })
    .await;
}

/// Writes keys of all partitions, and returns the nodes that got them.
async fn writers(cluster: &FakeCluster, client: &Client) -> Vec<String> {
    for number in 0..40 {
        client.keyspace("default").put(format!("k{number}"), "v").await.unwrap();
    }
    let nodes = cluster.data_requests().into_iter().map(|(node, _)| node.to_string());
    BTreeSet::from_iter(nodes).into_iter().collect()
}

#[tokio::test]
async fn only_members_get_requests_even_if_they_lag() {
    for (ours, theirs, is_member) in [
        (claim(1, 5), Some(claim(0, 1)), true),
        (claim(1, 5), Some(claim(0, 4)), true),
        (claim(1, 5), Some(claim(0, 5)), false),
        (claim(1, 5), Some(claim(2, 2)), false),
        (claim(1, 5), Some(emptied()), false),
        (claim(1, 5), None, false),
        (claim(0, 5), Some(claim(1, 6)), true),
        (claim(0, 5), Some(claim(2, 2)), false),
        (claim(0, 5), None, false),
        (claim(1, 2), Some(of_release(ClusterVersion::V6)), false),
        (claim(1, 2), Some(of_release(ClusterVersion::V7)), true),
    ] {
        let cluster = FakeCluster::new(&NODES.map(|node| up("eu", node)), 1);
        NODES.iter().for_each(|node| cluster.set_claim(node, Some(ours.clone())));
        let client = within(cluster.client()).await;
        for node in ["n2", "n3"] {
            restart(&cluster, &client, node, theirs.clone()).await;
        }
        if is_member {
            restart(&cluster, &client, "n1", theirs.clone()).await;
        }
        let writers = writers(&cluster, &client).await;
        assert!(is_member || writers == ["n1"], "{theirs:?}: {writers:?}");
        assert_eq!(client.counters().retries, 0);
    }
}

#[tokio::test]
async fn older_nodes_are_named_with_the_fix_unless_another_seed_can_serve() {
    for older in [None, Some(of_release(ClusterVersion::V6))] {
        let cluster = FakeCluster::three();
        NODES.iter().for_each(|node| cluster.set_claim(node, older.clone()));
        let error = within(cluster.builder().connect()).await.unwrap_err();
        let Error::OlderRelease { node } = &error else { panic!("{error}") };
        let text = error.to_string();
        assert!(text.starts_with(&format!("node {node} runs an older release")), "{text}");
        assert!(text.contains("upgrade the node") && !error.is_retryable(), "{text}");

        cluster.set_claim("n3", Some(claim(1, 2)));
        let client = within(cluster.client()).await;
        assert_eq!(writers(&cluster, &client).await, ["n3"]);
        let error = client.fault("n1", FaultCommand::Show).await.unwrap_err();
        assert!(error.to_string().starts_with("node n1 runs an older release"), "{error}");
    }
}

#[test]
fn an_older_node_does_not_hide_those_that_may_return() {
    let errors = vec![Error::OlderRelease { node: name("n1") }, Error::unreachable("n2", &"down")];
    let error = Error::from_dials(errors, None);
    let text = error.to_string();
    assert!(text.contains("n1: it runs an older release") && text.contains("n2: down"), "{text}");
    assert!(error.is_retryable());
}

#[tokio::test]
async fn a_running_client_learns_the_id_at_finalization() {
    let cluster = FakeCluster::new(&[up("eu", "n1")], 1);
    cluster.set_claim("n1", Some(claim(0, 1)));
    let client = within(cluster.client()).await;
    assert_eq!(id_of(&client), None);
    cluster.set_claim("n1", Some(claim(1, 2)));
    set_epoch(&cluster, 2);
    client.cluster().await.unwrap();
    assert_eq!(id_of(&client), Some(1));
}

#[tokio::test]
async fn a_client_moves_only_to_a_cluster_that_replaces_a_majority() {
    let cluster = FakeCluster::three();
    set_epoch(&cluster, 9);
    let client = within(cluster.client()).await;
    set_epoch(&cluster, 2);
    restart(&cluster, &client, "n1", Some(claim(2, 2))).await;
    restart(&cluster, &client, "n2", Some(emptied())).await;
    restart(&cluster, &client, "n3", Some(emptied())).await;
    let error = client.keyspace("default").put("k", "v").await.unwrap_err();
    assert!(error.is_retryable() && !error.may_have_applied(), "{error}");
    for text in [error.to_string(), client.cluster().await.unwrap_err().to_string()] {
        assert!(text.contains("n1: it belongs to another cluster"), "{text}");
        assert!(text.contains("n2: its data directory is new"), "{text}");
    }
    assert!(cluster.data_requests().is_empty());

    cluster.set_claim("n2", Some(claim(2, 2)));
    client.cluster().await.unwrap();
    assert_eq!((id_of(&client), client.dispatcher().snapshot().epoch()), (Some(2), Epoch(2)));
}

#[tokio::test]
async fn the_first_request_after_a_rebuild_succeeds() {
    let cluster = FakeCluster::three();
    let client = within(cluster.client()).await;
    for node in NODES {
        restart(&cluster, &client, node, Some(claim(2, 2))).await;
    }
    client.keyspace("default").put("k", "v").deadline(super::PATIENCE).await.unwrap();
    assert_eq!(id_of(&client), Some(2));
}

fn define_carts(cluster: &FakeCluster, conflict: Conflict) {
    let default = Keyspace::default_for(&cluster.shared.topology.lock());
    let mut carts = Keyspace { name: name("carts"), conflict, ..default.clone() };
    carts.id = carts.derive_id();
    *cluster.shared.keyspaces.lock() = KeyspaceMap::from(vec![Arc::new(default), Arc::new(carts)]);
}

/// A cluster that was rolled back keeps its ID, and no refresh replaces the definitions of the higher epoch.
#[tokio::test]
async fn sets_and_deletes_take_effect_after_a_rollback_or_a_rebuild() {
    for id in [1, 2] {
        let cluster = FakeCluster::three();
        define_carts(&cluster, Conflict::Lww);
        set_epoch(&cluster, 9);
        let client = within(cluster.client()).await;
        define_carts(&cluster, Conflict::Siblings);
        set_epoch(&cluster, 2);
        for node in NODES {
            restart(&cluster, &client, node, Some(claim(id, 2))).await;
        }
        let other = within(cluster.client()).await.keyspace("carts");
        other.put("k", "old").deadline(super::PATIENCE).await.unwrap();
        let carts = client.keyspace("carts");
        assert_eq!(carts.set("k", "new").deadline(super::PATIENCE).await.unwrap().siblings(), 1);
        carts.delete("k").deadline(super::PATIENCE).await.unwrap();
        assert!(other.get("k").deadline(super::PATIENCE).await.unwrap().is_none());
    }
}

#[tokio::test]
async fn the_order_of_the_seeds_does_not_choose_the_cluster() {
    let mut leftover = claim(2, 2);
    leftover.is_isolated = true;
    for member in NODES {
        for other in [leftover.clone(), emptied()] {
            let cluster = FakeCluster::three();
            for node in NODES.iter().filter(|node| **node != member) {
                cluster.set_claim(node, Some(other.clone()));
            }
            let client = within(cluster.builder().dc("eu").connect()).await.unwrap();
            assert_eq!(writers(&cluster, &client).await, [member]);
        }
    }
}

#[tokio::test]
async fn seeds_of_two_clusters_are_an_error_if_neither_knows_them_all() {
    let cluster = FakeCluster::three();
    cluster.set_claim("n2", Some(claim(2, 2)));
    let seeds =
        cluster.endpoints.values().map(|endpoint| endpoint.local_addr().unwrap().to_string());
    let builder = cluster.builder().seeds(seeds.chain([nowhere(7_001)]));
    let error = within(builder.connect()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Invalid);
    assert!(error.to_string().contains("n2 has cluster ID 0000000000000002"), "{error}");
}

#[test]
fn a_claim_has_fixed_bytes_and_may_be_extended() {
    let n = u64::to_le_bytes;
    let bytes = [&n(2)[..], &[1], &n(5), &n(2), &n(0), &[0, 1], &n(7), &n(1), &n(7)].concat();
    assert_eq!(claim(5, 2).encode().unwrap(), bytes);
    let later = [bytes, vec![9]].concat();
    assert_eq!(ClusterClaim::decode(&later, Features::OWN), Ok(claim(5, 2)));
}
