//! The SDK calls and commands that no other quick test reaches.

use std::time::Duration;

use atoll_client::admin::{
    CreateKeyspace, Grouping, KeyspaceEdit, KeyspaceRequest, Password, Right, TopologyEdit,
};
use atoll_client::{Conflict, Role};

use crate::harness::{Cluster, connect, name, until};

#[tokio::test(flavor = "multi_thread")]
async fn keyspaces_passwords_and_sessions_are_managed_through_the_sdk() {
    let cluster = Cluster::single().await;
    let admin = connect(&cluster.profile(), Role::Admin).await;
    let request = |keyspace| KeyspaceRequest {
        name: name(keyspace),
        replication_factor: Vec::new(),
        conflict: Conflict::Lww,
        ttl: None,
        record_bytes_max: None,
    };
    admin.create_keyspace(request("plain")).await.unwrap();
    let mut grouped = CreateKeyspace::from(request("grouped"));
    grouped.grouping = Grouping::First(2);
    let mut serial = CreateKeyspace::new(name("serial"));
    serial.serial = true;
    for params in [grouped, serial, CreateKeyspace::new(name("brief"))] {
        admin.create_keyspace(params).await.unwrap();
    }
    let grant = KeyspaceEdit::Grant(name("web"), Right::Read);
    let granted = admin.change_keyspace("plain", grant).await.unwrap();
    assert_eq!(granted.grants, Some([(name("web"), Right::Read)].into()));
    admin.drop_keyspace("brief", Duration::from_hours(1)).await.unwrap();
    let reports = admin.keyspace_reports().await.unwrap();
    assert_eq!(reports.iter().filter(|report| report.dropped_until.is_none()).count(), 4);

    admin.create_password(name("web"), &Password::generate()).await.unwrap();
    assert_eq!(admin.passwords().await.unwrap().len(), 1);
    assert_eq!(admin.databases().await.unwrap(), []);

    let keys = admin.keyspace("default");
    keys.batch().set("a", "1").set("b", "2").await.into_result().unwrap();
    let found = keys.get_many(["a", "c"]).await;
    assert_eq!(
        found.into_iter().map(|result| result.unwrap().is_none()).collect::<Vec<_>>(),
        [false, true]
    );

    let session = admin.session();
    session.keyspace("default").put("k", "v").trace(admin.begin_trace()).await.unwrap();
    let resumed = admin.session_from(session.token());
    assert_eq!(resumed.keys(), 1);
    resumed.forget("default", "k");
    assert_eq!(resumed.keys(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_topology_is_changed_and_reported() {
    let cluster = Cluster::single().await;
    let (admin, cli) = (connect(&cluster.profile(), Role::Admin).await, cluster.cli());
    assert_eq!(admin.cluster().await.unwrap().answered_by, name("eu-0"));
    cli.ok(&["scale", "set", "eu", "--min", "1", "--max", "1"]).await;
    until("the datacenter is reported", async || match admin.scaling().await.unwrap().len() {
        1 => Ok(()),
        count => Err(format!("{count} reports")),
    })
    .await;
    let changed = admin.change_topology(vec![TopologyEdit::AddDc { dc: name("us") }]).await;
    assert_eq!(changed.unwrap().dcs().len(), 2);
    assert!(admin.replace_voters(Vec::new()).await.unwrap().epoch().era() > 0);
    assert!(cli.ok(&["ring"]).await.text().contains("eu-0"));
    assert!(cli.ok(&["completions", "bash"]).await.text().contains("topology"));
}
