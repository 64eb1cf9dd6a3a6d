//! Which keyspaces can have data types, and how the command line shows them.

use atoll_client::{AlterKeyspace, KeyspaceSettings, Name, Role};

use super::{atoll, run, single_with_data_types};
use crate::harness::connect;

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

    let client = connect(&cluster.profile(), Role::Admin).await;
    let alter = async |name: &str, wanted: bool| {
        let mut settings = KeyspaceSettings::default();
        settings.data_types = Some(wanted);
        client.alter_keyspace(&AlterKeyspace::new(Name::new(name).unwrap(), settings)).await
    };
    for (name, is_set) in [("app", true), ("default", false)] {
        let refusal: String = alter(name, !is_set).await.unwrap_err().to_string();
        assert!(refusal.contains("cannot be changed"), "{refusal}");
        alter(name, is_set).await.unwrap();
    }
}
