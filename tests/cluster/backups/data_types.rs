//! Gets, scans, mirrors, exports and backups all have the merged values of a merged keyspace.

use std::collections::BTreeMap;

use atoll_client::{Client, Level, Versions};
use bytes::Bytes;

use super::point_in_time::{FOLLOW, caught_up};
use super::{Vault, run, run_all};
use crate::harness::{Cli, Cluster, PATIENCE, Seats, until};

/// The tagged value of each key.
type Contents = BTreeMap<Bytes, Bytes>;

fn contents(entries: impl IntoIterator<Item = (Bytes, Versions)>) -> Contents {
    let only_value = |(key, found): (Bytes, Versions)| {
        let [value] = found.values() else { panic!("{key:?} has siblings: {found:?}") };
        (key, value.value_type().tagged(value.bytes()))
    };
    entries.into_iter().map(only_value).collect()
}

async fn scan(client: &Client, keyspace: &str) -> Contents {
    until("all replicas answer a scan", async || {
        let mut items = client.keyspace(keyspace).scan().with_types().level(Level::All).items();
        let mut entries = Vec::new();
        while let Some(item) = items.next().await.map_err(|error| error.to_string())? {
            entries.push(item.into_parts());
        }
        Ok(contents(entries))
    })
    .await
}

/// Adds `amount` to a counter, a map and a sorted set.
async fn add(cli: &Cli, amount: u32, options: &str) {
    for line in [
        format!("add views {amount}"),
        format!("edit cart --add apples={amount}"),
        format!("edit scores --type zset --add ada={amount}"),
    ] {
        run(cli, &format!("{line} {options}")).await.expect_code(0);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn every_reader_has_the_sums_of_both_sides_of_a_partition() {
    let vault = Vault::new().await;
    let cluster =
        Cluster::start(Seats::one().await, &[("eu", 1), ("us", 1)], &["--allow-faults"]).await;
    let cli = vault.with(cluster.cli());
    run_all(&cli, &["keyspace create shop --data-types", "keyspace create loaded --data-types"])
        .await;
    let client = cluster.client().await;
    add(&cli, 11, "-k loaded --level ALL").await;
    let expected = scan(&client, "loaded").await;
    add(&cli, 1, "-k shop --level ALL").await;
    let mirror = client.keyspace("shop").mirror("", 1 << 20).await.unwrap();
    let mut follower = vault.spawn(&cli, &format!("{FOLLOW} -k shop"), "follower.log");
    follower.prints(&["created backup"]).await;

    // Both sides store equal sums, and the older additions reach the mirror in `eu` last.
    run_all(&cli, &["fault partition eu-0 us-0"]).await;
    add(&cli, 5, "-k shop --dc us").await;
    add(&cli, 5, "-k shop --dc eu").await;
    run_all(&cli, &["fault heal"]).await;
    cluster.connected().await;
    assert_eq!(scan(&client, "shop").await, expected);
    until("the mirror has the sums", async || {
        let found = contents(mirror.entries(PATIENCE).map_err(|error| error.to_string())?);
        if found == expected { Ok(()) } else { Err(format!("{found:?}")) }
    })
    .await;
    let views = client.keyspace("shop").get("views").await.unwrap();
    assert!(matches!(views.values(), [value] if value.bytes() == "11"), "{views:?}");
    caught_up(&follower).await;
    follower.kill();

    // A load sets the values, whatever the keys have counted before.
    add(&cli, 100, "-k loaded").await;
    run_all(
        &cli,
        &[
            "export -k shop --file shop.jsonl",
            "load --strict -k loaded shop.jsonl",
            "backup restore --at latest -k shop --as replayed",
            "backup create -k shop",
            "backup restore -k shop --as restored",
            "delete views -k shop",
            "delete scores -k shop",
            "backup restore -k shop --only-missing",
        ],
    )
    .await;
    for keyspace in ["loaded", "replayed", "restored", "shop"] {
        assert_eq!(scan(&client, keyspace).await, expected, "{keyspace}");
        assert_eq!(client.keyspace(keyspace).add("views", 1).await.unwrap().sum(), 12);
    }
    let again = run(&cli, "backup restore -k shop --only-missing").await;
    let again = again.expect_code(0).expect_words(&["kept: key `views`"]);
    assert!(!again.stderr.contains("`scores`"), "it has the value of the backup");
    for options in ["--as default", "--as default --only-missing"] {
        let refused = run(&cli, &format!("backup restore -k shop {options}")).await;
        refused.expect_code(2).expect_words(&["kind merged"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_replaces_a_temporary_keyspace_that_never_got_its_data_types() {
    let (vault, cluster) = (Vault::new().await, Cluster::single().await);
    let cli = vault.with(cluster.cli());
    let restore = "backup restore -k shop --as copy";
    run_all(
        &cli,
        &[
            "keyspace create shop --kind merged",
            "add views 3 -k shop",
            "backup create",
            restore,
            "keyspace drop copy --confirm copy",
        ],
    )
    .await;

    // The same command uses the same temporary name.
    let audit = run(&cli, "audit").await;
    let temporary =
        audit.text().split_whitespace().find(|word| word.starts_with("copy.restoring-")).unwrap();
    run_all(&cli, &[&format!("keyspace create {temporary}"), restore, "add views 1 -k copy"]).await;
    assert_eq!(run(&cli, "get views -k copy -o raw").await.text(), "4");
}
