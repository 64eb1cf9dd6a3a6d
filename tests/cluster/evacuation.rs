//! After `atoll repair sync`, the source datacenter can be lost. Otherwise the command says what is missing.

use std::collections::BTreeSet;

use atoll_client::Level;
use atoll_protocol::wire::methods::{PollSync, StartSync};
use futures_util::future::join_all;
use serde_json::{Value, json};

use crate::harness::{Cli, Cluster, Outcome, Seats, counter, name, until};

/// Concurrent puts.
const BATCH: usize = 100;

/// Long keys fill the smallest hint store quickly.
fn key(number: usize) -> String {
    format!("{number:01000}")
}

async fn run(cli: &Cli, line: &str) -> Outcome {
    cli.run(&line.split(' ').collect::<Vec<&str>>()).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn no_key_is_missing_after_a_sync_and_the_loss_of_the_source() {
    let mut cluster = Cluster::start_varied(
        Seats::all().await,
        &[("eu", 3), ("us", 3)],
        &["--allow-faults"],
        |config| {
            config.handoff.hint_bytes_max = Some(1 << 20);
        },
    )
    .await;
    let cli = cluster.cli();
    let client = cluster.client().await;
    let keyspace = client.keyspace("default");
    keyspace.set("deleted", "value").level(Level::All).await.unwrap();
    // Only the sync can then bring the writes that have no hint.
    cli.ok(&["repair", "pause"]).await;
    cli.ok(&["fault", "partition", "eu", "us"]).await;
    let mut written: usize = 0;
    until("the hints overflow", async || {
        for _ in 0..5 {
            let puts = (written..written + BATCH).map(|number| {
                keyspace.put(key(number), "value").level(Level::LocalQuorum).into_future()
            });
            join_all(puts).await.into_iter().for_each(|put| drop(put.unwrap()));
            written += BATCH;
        }
        (counter(&client, "hints_overflowed").await > 0)
            .then_some(())
            .ok_or(format!("{written} keys"))
    })
    .await;
    keyspace.delete("deleted").level(Level::LocalQuorum).await.unwrap();
    run(&cli, "repair sync --from eu --timeout 1s")
        .await
        .expect_code(5)
        .expect_words(&["0 of 16", "waiting for us-0"]);

    cli.ok(&["fault", "heal"]).await;
    let synced = cli.ok(&["repair", "sync", "--from", "eu"]).await;
    assert_eq!(synced.text(), "synchronized 16 partitions from eu to us\n");
    // A majority in us has the writes, so one of its nodes can be lost too.
    for node in 0..4 {
        cluster.kill(node);
        std::fs::remove_dir_all(cluster.path(&cluster.members[node].id)).unwrap();
    }
    let survivor = cluster.cli_with(|profile| {
        profile.dc = Some(name("us"));
        profile.seeds = vec![cluster.members[4].address.to_string()];
    });
    let export = survivor.ok(&["export", "--level", "LOCAL_QUORUM"]).await;
    let rows = export.text().lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let found: BTreeSet<String> = rows.map(|row| row["key"].as_str().unwrap().to_owned()).collect();
    assert_eq!(
        (0..written).filter(|number| !found.contains(&key(*number))).count(),
        0,
        "missing of {written}"
    );
    assert_eq!(found.len(), written, "the deletion has arrived");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_sync_names_what_it_cannot_cover() {
    let mut cluster =
        Cluster::start(Seats::one().await, &[("eu", 1), ("us", 1), ("ap", 1)], &[]).await;
    let cli = cluster.cli();
    for (options, words) in [
        ("--from mars", "`mars`"),
        ("--from eu --to us,mars", "`mars`"),
        ("--from eu --to eu", "both"),
        ("--to us", "--from"),
    ] {
        run(&cli, &format!("repair sync {options}")).await.expect_code(2).expect_words(&[words]);
    }
    run(&cli, "keyspace create west --conflict serial --rf eu=1,us=1,ap=0").await.expect_code(0);
    run(&cli, "set -k west key value").await.expect_code(0);

    let partial: Value = run(&cli, "repair sync --from eu -o json")
        .await
        .expect_code(0)
        .expect_words(&["west has no replicas in ap"])
        .json();
    let expected: Value = json!({
        "from": "eu", "to": ["ap", "us"], "complete": true, "partitions": 48, "synchronized": 48,
        "blocked_by": {}, "not_replicated": {"west": ["ap"]},
    });
    assert_eq!(partial, expected);
    run(&cli, "repair sync --from eu --to ap")
        .await
        .expect_code(8)
        .expect_words(&["topology factor west"]);
    run(&cli, "repair sync --from ap").await.expect_code(0);

    assert!(cluster.stop(2).await.success());
    run(&cli, "repair sync --from eu --to us").await.expect_code(0);
    for from in ["eu", "ap"] {
        run(&cli, &format!("repair sync --from {from} --timeout 100ms"))
            .await
            .expect_code(5)
            .expect_words(&["waiting for ap-0"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sync_needs_an_admin_and_a_second_datacenter() {
    let cluster = Cluster::single().await;
    run(&cluster.cli(), "repair sync --from eu")
        .await
        .expect_code(2)
        .expect_words(&["no other datacenter", "repair start"]);
    let client = cluster.client().await;
    let start = StartSync::new(name("eu"), BTreeSet::new());
    let poll = PollSync::new(1, name("eu"), [name("us")].into());
    for error in [client.call(&start).await.unwrap_err(), client.call(&poll).await.unwrap_err()] {
        assert!(error.to_string().contains("admin"), "{error}");
    }
}
