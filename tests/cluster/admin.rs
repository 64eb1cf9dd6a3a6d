//! The admin port: health and metrics, whatever port there is.

use std::net::TcpListener;

use crate::harness::{Cluster, Seats, admin_port, http, until};

/// The value of a metric without further labels.
fn value(metrics: &str, name: &str) -> f64 {
    let start = format!("{name}{{");
    let line = metrics.lines().find(|line| line.starts_with(&start));
    let line = line.unwrap_or_else(|| panic!("no {name} in {metrics}"));
    line.rsplit_once(' ').unwrap().1.parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_tells_its_health_and_what_it_has_counted() {
    let cluster = Cluster::single().await;
    let cli = cluster.cli();
    let admin = admin_port(&cli, 0).await;
    assert!(admin.starts_with("127.0.0.1:"), "others cannot reach it: {admin}");
    assert_eq!(http(&admin, "GET /livez").await, (200, "ok\n".to_owned()));
    assert_eq!(http(&admin, "GET /readyz").await, (200, "ok\n".to_owned()));

    let puts = "atoll_coordinator_puts_total";
    let before = value(&http(&admin, "GET /metrics").await.1, puts);
    cli.ok(&["put", "a-secret-key", "v"]).await;
    let (status, metrics) = http(&admin, "GET /metrics").await;
    assert_eq!(status, 200);
    assert_eq!(value(&metrics, puts), before + 1.0);
    assert!(!metrics.contains("a-secret-key"), "keys are no labels");

    let (status, paths) = http(&admin, "GET /metric").await;
    assert!(status == 404 && paths.contains("/metrics"), "{status}: {paths}");
    assert_eq!(http(&admin, "POST /readyz").await.0, 405);
    let (status, page) = http(&admin, "GET /status").await;
    assert!(status == 200 && page.contains("<td>QUORUM<td>all keys"), "{status}: {page}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_taken_port_keeps_no_node_from_serving() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let wanted = taken.local_addr().unwrap().to_string();
    let configured = wanted.clone();
    let cluster = Cluster::start_varied(Seats::one().await, &[("eu", 1)], &[], move |config| {
        config.listen.admin = Some(configured.clone());
    })
    .await;
    let cli = cluster.cli();
    let admin = admin_port(&cli, 0).await;
    assert_ne!(admin, wanted);
    assert_eq!(http(&admin, "GET /readyz").await.0, 200);
    let status = cli.ok(&["status", "--check"]).await;
    assert!(
        status.text().contains(&format!("the admin port {wanted} cannot be taken")),
        "{status}"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn readiness_speaks_of_the_node_alone() {
    let mut cluster = Cluster::start(Seats::one().await, &[("eu", 1), ("us", 1)], &[]).await;
    let admin = admin_port(&cluster.cli(), 0).await;
    cluster.kill(1);
    until("the other datacenter is marked down", async || {
        let status = cluster.cli().ok(&["status", "-o", "json"]).await.json();
        let is_down = status["nodes"][1]["state"] == "down";
        if is_down { Ok(()) } else { Err(status.to_string()) }
    })
    .await;
    assert_eq!(http(&admin, "GET /trafficz").await.0, 200);
    assert_eq!(http(&admin, "GET /readyz").await, (200, "ok\n".to_owned()));
}
