//! Error codes.

use super::fake::{Act, FakeCluster};
use super::within;
use crate::ErrorCode;

#[tokio::test]
async fn a_typed_value_is_recognized_by_its_code() {
    let cluster = FakeCluster::three();
    let keyspace = within(cluster.client()).await.keyspace("default");
    cluster.script([Act::FailWithCode(ErrorCode::TypedValue)]);
    assert!(keyspace.get("k").await.unwrap_err().is_typed_value());
}

#[tokio::test]
async fn a_request_that_is_not_understood_has_no_empty_result() {
    let cluster = FakeCluster::three();
    let client = within(cluster.client()).await;
    assert!(client.builds().await.unwrap_err().is_not_understood());
    assert!(client.databases().await.unwrap_err().is_not_understood());
    assert!(client.keyspace_settings().await.unwrap_err().is_not_understood());
    assert!(client.keyspace_sizes().await.unwrap_err().is_not_understood());
}
