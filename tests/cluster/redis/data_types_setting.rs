//! Which keyspaces can have data types, and how the command line shows them.

use super::{atoll, run, single_with_data_types};

#[tokio::test(flavor = "multi_thread")]
async fn only_a_new_siblings_keyspace_gets_data_types() {
    let (cluster, _gateways) = single_with_data_types().await;
    let cli = cluster.cli();
    assert!(atoll(&cli, "redis list").await.text().contains("available, data types"));
    assert!(atoll(&cli, "keyspace show app").await.text().contains("data_types: true"));
    for (line, reason) in [
        ("keyspace create other --data-types --conflict lww", "conflict mode siblings"),
        ("keyspace create other --data-types --conflict serial", "conflict mode siblings"),
        ("redis create 1 default --available --data-types", "has no data types"),
        ("redis create 1 other --data-types", "--available"),
    ] {
        run(&cli, line).await.expect_code(2).expect_words(&[reason]);
    }
}
