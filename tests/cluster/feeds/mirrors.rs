//! Mirrors, and the example that serves feature flags.

use std::time::Duration;

use atoll_client::{Level, Mirror, MirrorError};
use serde_json::json;

use super::{create, values};
use crate::gateway::{Gateway, atoll};
use crate::grants::run;
use crate::harness::{
    Cluster, HAS_PYTHON_PACKAGE, PATIENCE, Process, ROOT, Seats, is_available, shell, until,
};

async fn holds(mirror: &Mirror, expected: &[&str]) {
    until("the mirror is current", async || {
        let entries = mirror.entries(PATIENCE).map_err(|error| error.to_string())?;
        let found: Vec<&str> = entries.iter().flat_map(|(_, found)| values(found)).collect();
        if found == expected { Ok(()) } else { Err(format!("{found:?}")) }
    })
    .await;
}

async fn stale_because(mirror: &Mirror) -> MirrorError {
    until("the mirror is stale", async || match mirror.entries(Duration::from_millis(500)) {
        Err(MirrorError::Stale { cause: Some(cause), .. }) => Ok(*cause),
        other => Err(format!("{other:?}")),
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mirror_reloads_after_a_cursor_error_and_keeps_its_size() {
    let cluster = Cluster::single().await;
    let client = cluster.client().await;
    let keys = create(&cluster, &client, "lww").await;
    keys.set("m/a", "old").await.unwrap();
    keys.set("other", "other").await.unwrap();
    assert!(matches!(keys.mirror("m/", 10).await, Err(MirrorError::TooLarge { .. })));
    let mirror = keys.mirror("m/", 2_000).await.unwrap();
    assert_eq!(values(&mirror.get("m/a", PATIENCE).unwrap().unwrap()), ["old"]);
    assert!(matches!(mirror.get("other", PATIENCE), Err(MirrorError::OutsidePrefix)));

    atoll(&cluster.cli(), "keyspace drop lww --confirm lww").await;
    create(&cluster, &client, "lww").await.set("m/b", "new").await.unwrap();
    holds(&mirror, &["new"]).await;
    keys.set("m/c", vec![0; 2_000]).await.unwrap();
    assert!(matches!(stale_because(&mirror).await, MirrorError::TooLarge { .. }));
    holds(&mirror, &["new"]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn feature_flags_are_served_through_the_loss_of_a_datacenter() {
    let mut cluster =
        Cluster::start(Seats::one().await, &[("eu", 1), ("us", 1), ("ap", 1)], &[]).await;
    let cli = cluster.cli();
    let keys = cluster.client().await.keyspace("default");
    keys.set("flags/checkout", "off").level(Level::All).await.unwrap();
    let local = keys.mirror("flags/", 1 << 20).await.unwrap();
    let global = keys.mirror("flags/", 1 << 20).level(Level::Quorum).await.unwrap();
    let example = start_example(&cluster).await;
    atoll(&cli, "changes --cursor c --until-caught-up").await;
    run(&cli, "changes --cursor c --dc us").await.expect_code(2).expect_words(&["--dc"]);

    cluster.kill(0);
    atoll(&cli, "set flags/checkout on --dc us --level QUORUM").await;
    if let Some((_, server)) = &example {
        until("the example serves the new flag", async || {
            let served = server.send("GET /", "").await.is(200).json();
            assert!(served["flags"]["checkout"].is_boolean(), "{served}");
            let is_current = served == json!({"flags": {"checkout": true}, "stale": false});
            if is_current { Ok(()) } else { Err(served.to_string()) }
        })
        .await;
    }
    holds(&global, &["on"]).await;
    assert!(matches!(stale_because(&local).await, MirrorError::Request(_)));
    assert_eq!(values(&local.get("flags/checkout", Duration::MAX).unwrap().unwrap()), ["off"]);
}

async fn start_example(cluster: &Cluster) -> Option<(Process, Gateway)> {
    if !is_available(HAS_PYTHON_PACKAGE, "the feature flag example") {
        return None;
    }
    let mut command = shell(&format!("exec python3 '{ROOT}/examples/python/feature_flags.py'"));
    command.env("ATOLL_PROFILE", cluster.write("example.toml", cluster.profile().to_toml()));
    let process = Process::spawn(&mut command, &cluster.path("example.log")).unwrap();
    let output = process.prints(&["serves the flags"]).await;
    let address = output.split_whitespace().find_map(|word| word.strip_prefix("http://")).unwrap();
    Some((process, Gateway { address: address.to_owned(), password: None }))
}
