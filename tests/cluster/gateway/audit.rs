//! What the gateways add to the audit log.

use tokio::net::TcpStream;

use super::{CACHES, Gateway, atoll, command, listener};
use crate::harness::{Cluster, until};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn logins_flushes_and_admin_requests_are_recorded_with_their_address() {
    let mut cluster = Cluster::single().await;
    let app = Gateway::enable(&mut cluster, &format!("{CACHES}memcached_client = 'cache'")).await;
    let cli = cluster.cli();
    for line in [
        "redis create 0 app --available",
        "keyspace grant app app read",
        "keyspace grant app cache write",
    ] {
        atoll(&cli, line).await;
    }
    let redis = listener(&cluster, "redis").await;
    let wrong = app.with_password(Some("mistyped-secret"));
    wrong.get("/v1/status").await.is(401);
    wrong.redis(&redis).await.unwrap_err();
    assert!(
        command(&mut app.redis(&redis).await.unwrap(), "FLUSHALL").await.starts_with("-NOPERM")
    );
    let mut cache = TcpStream::connect(listener(&cluster, "memcached").await).await.unwrap();
    assert_eq!(command(&mut cache, "flush_all").await, "OK");

    let pause = "POST /v1/admin/repair/pause\nHost: localhost";
    app.send(pause, "").await.is(403);
    let link = atoll(&cli, "console --print-url").await;
    let link = app.with_password(link.text().trim().split("#login=").nth(1));
    let session = link.send("POST /v1/console/session\nHost: localhost", "").await.is(200).json();
    app.with_password(session["token"].as_str()).send(pause, "").await.is(200);

    let expected = [
        ["http", "", "login", "denied"],
        ["redis", "", "login", "denied"],
        ["redis", "app", "database.flush", "denied"],
        ["memcached", "cache", "database.flush", "ok"],
        ["http", "app", "admin.request", "denied"],
        ["http", "admin", "console.login", "ok"],
        ["http", "admin", "repair.pause", "ok"],
    ];
    until("all are recorded", async || {
        let log = atoll(&cli, "audit -o json").await.json();
        assert!(!log.to_string().contains("mistyped-secret"));
        let records = log["records"].as_array().unwrap().iter();
        let found: Vec<[&str; 4]> = records
            .filter(|record| {
                record["address"].as_str().is_some_and(|address| address.starts_with("127.0.0.1"))
            })
            .map(|record| {
                ["protocol", "caller", "action", "outcome"]
                    .map(|member| record[member].as_str().unwrap_or(""))
            })
            .collect();
        if expected.iter().all(|record| found.contains(record)) {
            Ok(())
        } else {
            Err(format!("{found:?}"))
        }
    })
    .await;
}
