//! Error codes, and what nodes without extensions are sent.

use atoll_protocol::wire::{Features, Request};

use super::fake::{Act, FakeCluster};
use super::within;
use crate::ErrorCode;
use crate::admin::{AlterKeyspace, KeyspaceSettings};

#[tokio::test]
async fn a_typed_value_is_recognized_by_its_code() {
    let cluster = FakeCluster::three();
    let keyspace = within(cluster.client()).await.keyspace("default");
    cluster.script([Act::FailWithCode(ErrorCode::TypedValue)]);
    assert!(keyspace.get("k").await.unwrap_err().is_typed_value());
}

#[tokio::test]
async fn a_node_without_extensions_is_sent_no_call() {
    let cluster = FakeCluster::three();
    *cluster.shared.features.lock() = Some(Features(0xffff));
    let client = within(cluster.client()).await;
    assert!(client.builds().await.unwrap().is_empty());
    let (_, default) = client.keyspace_settings().await.unwrap().pop_first().unwrap();
    assert_eq!((default.ttl, default.record_bytes_max), (Some(None), Some(10_240)));
    let mut alter = AlterKeyspace::new("default".parse().unwrap(), KeyspaceSettings::default());
    alter.settings.comment = Some("c".to_owned());
    assert!(client.alter_keyspace(&alter).await.unwrap_err().is_not_understood());
    let log = cluster.shared.log.borrow();
    assert!(!log.iter().any(|(_, request)| matches!(request, Request::Call(_))));
}
