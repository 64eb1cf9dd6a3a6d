//! The calls of atomic batches. The fake nodes know none of them, like those of an older release.

use atoll_protocol::topology::Right;
use atoll_protocol::transaction::{RunAcross, RunTransaction};
use atoll_protocol::wire::{Method, Request, from_json};

use super::fake::FakeCluster;
use super::{PATIENCE, name};
use crate::{Client, Error, ErrorKind, Precondition};

async fn connect(cluster: &FakeCluster) -> Client {
    cluster.builder().deadline(PATIENCE).connect().await.unwrap()
}

/// The calls of `M` that have arrived.
fn calls<M: Method + serde::de::DeserializeOwned>(cluster: &FakeCluster) -> Vec<M> {
    let decode = |(_, request): &(_, Request)| match request {
        Request::Call(call) if call.method == M::NAME => Some(from_json(&call.params).unwrap()),
        _ => None,
    };
    cluster.shared.log.borrow().iter().filter_map(decode).collect()
}

#[tokio::test]
async fn only_several_keyspaces_need_the_new_call_and_an_older_node_says_so() {
    let cluster = FakeCluster::three();
    let client = connect(&cluster).await;
    let [orders, stock, users] = ["orders", "stock", "users"].map(|name| client.keyspace(name));
    orders.batch().with(stock.add("k", 1)).atomic().await.unwrap_err();
    assert_eq!(calls::<RunTransaction>(&cluster)[0].keyspace, name("stock"));
    assert!(calls::<RunAcross>(&cluster).is_empty());

    let batch = orders.batch().with(users.check("k", Precondition::Present));
    let error = batch.with(stock.add("k", 1)).with(stock.delete("l")).atomic().await.unwrap_err();
    let call = calls::<RunAcross>(&cluster).remove(0);
    assert_eq!(call.keyspaces, [(name("users"), Right::Read), (name("stock"), Right::Write)]);
    assert_eq!(call.places, [0, 1, 1]);
    assert!(error.is_not_understood() && !error.may_have_applied());
    assert!(error.to_string().contains("atoll upgrade finalize"), "{error}");
}

#[tokio::test]
async fn a_fifth_keyspace_or_one_of_another_client_is_refused_unsent() {
    let cluster = FakeCluster::three();
    let (client, other) = (connect(&cluster).await, connect(&cluster).await);
    let (own, foreign) = (client.keyspace("a"), other.keyspace("a"));
    let sets = ["a", "b", "c", "d", "e"].map(|name| client.keyspace(name).set("k", "v"));
    let five = sets.into_iter().fold(own.batch(), crate::Batch::with).atomic().await.map(drop);
    let batch = own.batch().with(foreign.set("k", "v")).atomic().await.map(drop);
    let function = own.transact(|tx| {
        tx.keyspace(&foreign).set("k", "v");
        std::future::ready(Ok::<_, Error>(()))
    });
    for (result, cause) in
        [(five, "4 keyspaces"), (batch, "another client"), (function.await, "another client")]
    {
        let error = result.unwrap_err();
        assert!(error.kind() == ErrorKind::Invalid && error.to_string().contains(cause), "{error}");
    }
    assert!(calls::<RunAcross>(&cluster).is_empty());
    assert!(calls::<RunTransaction>(&cluster).is_empty());
}
