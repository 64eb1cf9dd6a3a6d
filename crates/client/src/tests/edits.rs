//! Edits, request IDs, and overwrites of merged keys.

use atoll_protocol::types::{EditAction, FieldEdit};
use atoll_protocol::version;
use atoll_protocol::wire::Request;
use bytes::Bytes;

use super::PATIENCE;
use super::fake::{Act, FakeCluster};
use crate::{Client, Error, ErrorCode, ErrorKind, Failure, Level, RequestId, ValueType};

const UNKNOWN: Failure =
    Failure::Unknown { level: Level::LocalQuorum, dc: None, needed: 2, acked: 1 };

/// The client never hedges, so each request takes exactly one act of the script.
async fn start() -> (FakeCluster, Client) {
    let cluster = FakeCluster::three();
    let builder = cluster.builder().deadline(PATIENCE).attempt_timeout(PATIENCE);
    let client = builder.connect().await.unwrap();
    (cluster, client)
}

fn refuse(code: ErrorCode) -> Act {
    Act::Fail(Failure::coded(code, "scripted"))
}

/// Whether the context of the last put names the key and covers nothing.
fn last_put_covers_nothing(cluster: &FakeCluster) -> bool {
    let last = cluster
        .data_requests()
        .into_iter()
        .rfind(|(_, request)| matches!(request, Request::Put(_)));
    let Some((_, Request::Put(put))) = last else { panic!("no put") };
    let context = version::Context::decode_any(&put.context.unwrap()).unwrap();
    context.entries().next().is_none()
}

#[tokio::test]
async fn changes_are_sent_in_order() {
    let (cluster, client) = start().await;
    let edit = client.keyspace("default").edit_sorted_set("k");
    let edited = edit.set("b", 1e300).remove("a").add("b", -0.5).ttl(PATIENCE).await.unwrap();
    assert_eq!(
        (edited.sum("b"), edited.sum_float("b"), edited.sum("a")),
        (Some(7), Some(7.0), None)
    );
    assert_eq!(edited.sums(), ["7"]);
    let fields = vec![
        (Bytes::from("b"), FieldEdit::Set(Bytes::from("1e300"))),
        (Bytes::from("a"), FieldEdit::Remove),
        (Bytes::from("b"), FieldEdit::Add(Bytes::from("-0.5"))),
    ];
    let sent = cluster.shared.edits.lock().remove(0);
    assert_eq!(sent.action, EditAction::Fields(ValueType::SortedSet, fields));
    assert_eq!((sent.ttl, sent.request), (Some(PATIENCE), None));
}

#[tokio::test]
async fn an_unknown_outcome_is_retried_only_with_a_request_id() {
    let (cluster, client) = start().await;
    let (shop, id) = (client.keyspace("default"), RequestId::new());
    cluster.script([Act::Fail(UNKNOWN), Act::Fail(UNKNOWN)]);
    assert!(shop.edit_map("k").add("f", 1).await.unwrap_err().may_have_applied());
    assert_eq!(shop.add("k", 1).once(id).await.unwrap().sum(), 7);
    let sent: Vec<_> = cluster.shared.edits.lock().iter().map(|edit| edit.request).collect();
    assert_eq!(sent, [None, Some(id.0), Some(id.0)]);

    cluster.script([Act::Fail(UNKNOWN), refuse(ErrorCode::RequestExpired)]);
    let error = shop.edit_map("k").add("f", 1).once(id).await.unwrap_err();
    assert!(error.may_have_applied(), "a refused retry does not undo the first attempt");
}

#[tokio::test]
async fn an_addition_with_an_id_refuses_bounds_and_other_values() {
    let (cluster, client) = start().await;
    let add = client.keyspace("default").add("k", 1).once(RequestId::new());
    assert_eq!(add.clone().at_least(0).await.unwrap_err().kind(), ErrorKind::Invalid);
    assert!(cluster.shared.edits.lock().is_empty());
    cluster.script([refuse(ErrorCode::WrongType)]);
    assert!(matches!(add.await, Err(Error::NotAnInteger)));
}

#[tokio::test]
async fn a_stale_context_is_dropped_only_if_the_caller_has_not_seen_it() {
    let (cluster, client) = start().await;
    let (shop, stale) = (client.keyspace("default"), refuse(ErrorCode::StaleContext));
    let written = shop.set("k", "1").await.unwrap();
    cluster.script([Act::Serve, stale.clone()]);
    assert_eq!(shop.update("k", |_| "2").await.unwrap().rounds(), 1);
    assert!(!last_put_covers_nothing(&cluster));

    cluster.script([Act::Serve, stale.clone()]);
    shop.set("k", "0").await.unwrap();
    assert!(last_put_covers_nothing(&cluster));
    cluster.script([Act::Serve, stale.clone()]);
    shop.delete("k").await.unwrap();
    assert!(last_put_covers_nothing(&cluster));

    cluster.script([stale.clone()]);
    assert!(shop.delete("k").after(written.context()).await.unwrap_err().is_stale_context());
    // The first attempt may have reset the counter, and additions may have followed it.
    cluster.script([Act::Serve, Act::Fail(UNKNOWN), stale]);
    assert!(shop.set("k", "0").await.unwrap_err().may_have_applied());
}

#[tokio::test]
async fn a_set_completes_an_unknown_outcome_only_over_its_own_value() {
    let (cluster, client) = start().await;
    let shop = client.keyspace("default");
    shop.set("k", "1").await.unwrap();
    for (value, is_acknowledged) in [("1", true), ("2", false)] {
        cluster.script([Act::Serve, Act::Fail(UNKNOWN), refuse(ErrorCode::StaleContext)]);
        assert_eq!(shop.set("k", value).await.is_ok(), is_acknowledged);
        assert!(!last_put_covers_nothing(&cluster));
    }
}

#[tokio::test]
async fn a_delete_retries_an_unknown_outcome_with_its_context() {
    let (cluster, client) = start().await;
    let shop = client.keyspace("default");
    shop.set("k", "1").await.unwrap();
    cluster.script([Act::Serve, Act::Fail(UNKNOWN), refuse(ErrorCode::StaleContext)]);
    assert!(shop.delete("k").await.unwrap_err().may_have_applied());
    cluster.script([Act::Serve, Act::Fail(UNKNOWN)]);
    shop.delete("k").await.unwrap();
    assert!(!last_put_covers_nothing(&cluster));
}
